//! InitProducerId (22): a producer id for an idempotent producer that bootstrapped here.
//!
//! Without a transactional id, any node may answer. The leader allocates a block for itself, as a broker
//! would, and returns one id after the other; a new leader allocates a new block, and the rest of the old one
//! stays unused. Transactions need their coordinator, which is a broker
//! (`TransactionCoordinator.handleInitProducerId`, 4.3.1).

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{InitProducerIdRequest, InitProducerIdResponse, ProducerId};

use super::allocate_producer_ids::next_block_record;
use crate::api::WriteRequest;
use crate::base::ids::ApiKey;
use crate::base::refusal::{self, Refusal};
use crate::image::extra_state::PRODUCER_BLOCK_SIZE;
use crate::rules::access::authorize::{AclOperation, AclResource, RequestAuthorizer};
use crate::rules::brokers::leader_soft_state::ProducerIdBlock;
use crate::rules::{Decision, DecisionContext, SoftStateChange};

impl WriteRequest for InitProducerIdRequest {
    fn decide(
        &self,
        ctx: &DecisionContext<'_>,
    ) -> Result<Decision<InitProducerIdResponse>, Refusal> {
        check_permissions(self, &RequestAuthorizer::of(ctx, ApiKey::InitProducerId))?;
        match self.transactional_id.as_ref() {
            Some(id) if id.is_empty() => {
                return Err(refusal::invalid_request("The transactional id is empty."));
            }
            Some(_) => return Err(not_coordinator_error()),
            None => (),
        }
        if (self.producer_id.0 == -1) != (self.producer_epoch == -1) {
            return Err(refusal::invalid_request(
                "A producer id and its epoch must be set together.",
            ));
        }
        let current_block = ctx.soft_state.producer_ids().filter(|block| block.next < block.end);
        let (block, records) = match current_block {
            Some(block) => (block, Vec::new()),
            None => {
                let epoch = i64::from(ctx.quorum.epoch);
                let record = next_block_record(ctx, ctx.settings.node_id, epoch)?;
                let end = record.next_producer_id;
                let block = ProducerIdBlock { next: end - PRODUCER_BLOCK_SIZE, end };
                (block, vec![record.into()])
            }
        };
        let response = InitProducerIdResponse::default()
            .with_producer_id(ProducerId(block.next))
            .with_producer_epoch(0);
        let remaining_block = ProducerIdBlock { next: block.next + 1, ..block };
        Ok(Decision::write(records, response)
            .with_live(SoftStateChange::ProducerIds(remaining_block)))
    }

    fn refuse(&self, refusal: &Refusal) -> InitProducerIdResponse {
        InitProducerIdResponse::default()
            .with_error_code(refusal.code())
            .with_producer_id(ProducerId(-1))
            .with_producer_epoch(-1)
    }
}

/// Checks the caller's permissions (`KafkaApis.handleInitProducerIdRequest`, 4.3.1).
fn check_permissions(
    request: &InitProducerIdRequest,
    authorizer: &RequestAuthorizer<'_>,
) -> Result<(), Refusal> {
    if let Some(id) = &request.transactional_id {
        return authorizer.check(AclOperation::Write, AclResource::TransactionalId(id));
    }
    let is_allowed = authorizer.may_also(AclOperation::IdempotentWrite, AclResource::Cluster)
        || authorizer.may_with_some_topic(AclOperation::Write);
    if is_allowed { Ok(()) } else { Err(AclResource::Cluster.refusal()) }
}

/// Groups and transactions are coordinated by brokers.
fn not_coordinator_error() -> Refusal {
    Refusal::new(ResponseError::NotCoordinator, "This node coordinates no group or transaction.")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::test_cluster::TestCluster;
    use kafka_protocol::messages::TransactionalId;

    fn producer_id_request() -> InitProducerIdRequest {
        InitProducerIdRequest::default()
            .with_transactional_id(None)
            .with_producer_id(ProducerId(-1))
            .with_producer_epoch(-1)
    }

    #[test]
    fn producer_ids_are_issued_from_allocated_block() {
        let mut fixture = TestCluster::new().clear_records();
        for id in 0..1_001 {
            let response = fixture.send_request(&producer_id_request(), 5);
            assert_eq!((response.producer_id.0, response.producer_epoch), (id, 0));
        }
        let expected = ["producer ids of 3000 below 1000", "producer ids of 3000 below 2000"];
        assert_eq!(fixture.take_records(), expected);
        // A new leader, on this node or another, does not know the rest of the block.
        fixture.soft_state = crate::rules::LeaderSoftState::begin(&fixture.image, fixture.ticks);
        assert_eq!(fixture.send_request(&producer_id_request(), 5).producer_id.0, 2_000);
    }

    #[test]
    fn transactional_and_invalid_requests_are_rejected() {
        #[track_caller]
        fn assert_rejected(request: &InitProducerIdRequest, code: i16) {
            let response = TestCluster::new().send_request(request, 5);
            assert_eq!((response.error_code, response.producer_id.0), (code, -1));
        }
        let id = |id: &'static str| Some(TransactionalId(id.into()));
        assert_rejected(&producer_id_request().with_transactional_id(id("t")), 16);
        assert_rejected(&producer_id_request().with_transactional_id(id("")), 42);
        assert_rejected(&producer_id_request().with_producer_epoch(3), 42);
    }
}
