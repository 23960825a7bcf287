//! AllocateProducerIds (67): allocates the next block of a thousand producer ids to a broker. No id is ever
//! allocated twice (`ProducerIdControlManager.generateNextProducerId`, 4.3.1).

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{
    AllocateProducerIdsRequest, AllocateProducerIdsResponse, ProducerId,
};

use crate::api::WriteRequest;
use crate::base::ids::{BrokerEpoch, BrokerId};
use crate::base::refusal::Refusal;
use crate::image::extra_state::PRODUCER_BLOCK_SIZE;
use crate::records::ProducerIdsRecord;
use crate::rules::brokers::broker_changes;
use crate::rules::{Decision, DecisionContext, ReadContext};

impl WriteRequest for AllocateProducerIdsRequest {
    fn decide(
        &self,
        ctx: &DecisionContext<'_>,
    ) -> Result<Decision<AllocateProducerIdsResponse>, Refusal> {
        broker_changes::registered(ctx, self.broker_id, self.broker_epoch)?;
        let record = next_block_record(ctx, self.broker_id, self.broker_epoch)?;
        let first_producer_id = record.next_producer_id - PRODUCER_BLOCK_SIZE;
        let response = AllocateProducerIdsResponse::default()
            .with_producer_id_start(ProducerId(first_producer_id))
            .with_producer_id_len(PRODUCER_BLOCK_SIZE as i32);
        Ok(Decision::write(vec![record.into()], response))
    }

    fn refuse(&self, refusal: &Refusal) -> AllocateProducerIdsResponse {
        AllocateProducerIdsResponse::default().with_error_code(refusal.code())
    }

    fn broker(&self) -> Option<BrokerId> {
        Some(self.broker_id)
    }
}

/// The record that allocates the next block to this node; the block ends before the record's id. An error if
/// the 64-bit ids are exhausted.
pub(crate) fn next_block_record(
    view: &ReadContext<'_>,
    node: BrokerId,
    epoch: BrokerEpoch,
) -> Result<ProducerIdsRecord, Refusal> {
    let first_producer_id = view.image.next_producer_id().unwrap_or(0);
    let end = first_producer_id.checked_add(PRODUCER_BLOCK_SIZE).ok_or_else(|| {
        Refusal::new(ResponseError::UnknownServerError, "All producer ids have been allocated.")
    })?;
    Ok(ProducerIdsRecord { broker_id: node, broker_epoch: epoch, next_producer_id: end })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::test_cluster::TestCluster;

    #[test]
    fn producer_id_blocks_are_consecutive() {
        let mut fixture = TestCluster::new().with_brokers(2).clear_records();
        for (id, first_producer_id) in [(1, 0), (2, 1_000), (1, 2_000)] {
            let epoch = fixture.image.broker(BrokerId(id)).expect("the fixture has it").epoch;
            let request = AllocateProducerIdsRequest::default()
                .with_broker_id(BrokerId(id))
                .with_broker_epoch(epoch);
            let response = fixture.send_request(&request, 0);
            assert_eq!(
                (response.producer_id_start.0, response.producer_id_len),
                (first_producer_id, 1_000)
            );
            let expected_record =
                format!("producer ids of {id} below {}", first_producer_id + 1_000);
            assert_eq!(fixture.take_records(), [expected_record]);
            let stale_request = request.with_broker_epoch(epoch - 1);
            assert_eq!(fixture.send_request(&stale_request, 0).error_code, 77);
        }
    }

    #[test]
    fn exhausted_producer_ids_are_rejected() {
        let mut fixture = TestCluster::new().with_brokers(1);
        let next_producer_id = i64::MAX - 999;
        fixture.write_records([ProducerIdsRecord {
            next_producer_id,
            ..ProducerIdsRecord::default()
        }]);
        let epoch = fixture.image.broker(BrokerId(1)).expect("the fixture has it").epoch;
        let request = AllocateProducerIdsRequest::default()
            .with_broker_id(BrokerId(1))
            .with_broker_epoch(epoch);
        assert_eq!(fixture.send_request(&request, 0).error_code, -1);
    }
}
