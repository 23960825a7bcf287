//! APIs that only brokers support: data of partitions, and coordination of groups and transactions.
//!
//! A client that bootstraps at YAKt may send its first such request here. The error makes it refresh its
//! metadata and connect to the brokers: NOT_LEADER_OR_FOLLOWER for data, NOT_COORDINATOR for groups and
//! transactions, in the field where the clients of that API expect it (`KafkaApis` and the requests'
//! `getErrorResponse`, 4.3.1). Callers without permission get the same authorization error as from a broker.

mod data;
mod groups;
#[cfg(test)]
mod tests;
mod transactions;

use kafka_protocol::error::ResponseError;

use crate::rules::access::authorize::{AclOperation, AclResource, RequestAuthorizer};

pub(super) use data::{log_dirs_error_response, txn_markers_error_response};

const NOT_LEADER: i16 = ResponseError::NotLeaderOrFollower.code();
const NOT_COORDINATOR: i16 = ResponseError::NotCoordinator.code();

/// Fills a response that repeats the structure of the request, with an error for each item.
fn fill_response_rows<T, U: Default>(items: &[T], rows: &mut Vec<U>, fill: impl Fn(&T, &mut U)) {
    rows.extend(items.iter().map(|item| {
        let mut row = U::default();
        fill(item, &mut row);
        row
    }));
}

/// The error of an item: `redirect_code`, or an authorization error.
fn error_code(
    authorizer: &RequestAuthorizer<'_>,
    operation: AclOperation,
    resource: AclResource<'_>,
    redirect_code: i16,
) -> i16 {
    authorizer.check(operation, resource).map_or_else(|refusal| refusal.code(), |()| redirect_code)
}
