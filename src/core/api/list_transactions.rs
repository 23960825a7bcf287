//! ListTransactions (66): the response of a broker that coordinates no transaction
//! (`TransactionStateManager.listTransactionStates`, 4.3.1).

use kafka_protocol::messages::{ListTransactionsRequest, ListTransactionsResponse};

use crate::api::ReadRequest;
use crate::rules::ReadContext;

/// The states of a transaction, as filters name them (`TransactionState`, 4.3.1).
const STATES: [&str; 8] = [
    "Empty",
    "Ongoing",
    "PrepareCommit",
    "PrepareAbort",
    "CompleteCommit",
    "CompleteAbort",
    "Dead",
    "PrepareEpochFence",
];

impl ReadRequest for ListTransactionsRequest {
    /// No transaction. Unknown states in the filter are listed in the response, as by a broker.
    fn answer(&self, _view: &ReadContext<'_>) -> ListTransactionsResponse {
        let unknown_states =
            self.state_filters.iter().filter(|state| !STATES.contains(&state.as_str()));
        ListTransactionsResponse::default()
            .with_unknown_state_filters(unknown_states.cloned().collect())
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::protocol::StrBytes;

    use super::*;
    use crate::api::testing::respond_with_empty_image;

    #[test]
    fn response_lists_unknown_state_filters() {
        let request = ListTransactionsRequest::default()
            .with_state_filters(vec!["Ongoing".into(), "Sleeping".into()]);
        let response = respond_with_empty_image(&request, 2);
        assert_eq!(response.error_code, 0);
        assert_eq!(response.unknown_state_filters, ["Sleeping"].map(StrBytes::from));
        assert!(response.transaction_states.is_empty());
    }
}
