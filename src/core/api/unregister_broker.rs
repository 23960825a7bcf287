//! UnregisterBroker (64): removes a broker's registration. The broker may be running; then it notices and
//! registers again (`ReplicationControlManager.unregisterBroker`, 4.3.1).
//!
//! Kafka leaves the broker in the ELR of its partitions. YAKt removes it there, too, because a partition
//! should not wait for a broker that does not exist.

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};

use crate::api::{WriteRequest, message};
use crate::base::ids::BrokerId;
use crate::base::refusal::{self, Refusal};
use crate::rules::brokers::broker_changes;
use crate::rules::{BrokerChangePlan, Decision, DecisionContext};

impl WriteRequest for UnregisterBrokerRequest {
    fn decide(
        &self,
        ctx: &DecisionContext<'_>,
    ) -> Result<Decision<UnregisterBrokerResponse>, Refusal> {
        let broker = ctx.image.broker(self.broker_id).ok_or_else(|| {
            let text = format!("Broker ID {} is not currently registered", self.broker_id.0);
            Refusal::new(ResponseError::BrokerIdNotRegistered, text)
        })?;
        if ctx.soft_state.is_busy(broker.id) {
            return Err(refusal::broker_is_busy(broker.id));
        }
        let decision = Decision::answer(UnregisterBrokerResponse::default());
        Ok(broker_changes::add_plan(decision, ctx, BrokerChangePlan::unregister(broker)))
    }

    fn refuse(&self, refusal: &Refusal) -> UnregisterBrokerResponse {
        UnregisterBrokerResponse::default()
            .with_error_code(refusal.code())
            .with_error_message(message(refusal))
    }

    fn broker(&self) -> Option<BrokerId> {
        Some(self.broker_id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::test_cluster::TestCluster;

    #[test]
    fn running_broker_can_be_unregistered_once() {
        let mut fixture =
            TestCluster::new().with_brokers(2).with_topic("a", &[&[1, 2]]).clear_records();
        let request = UnregisterBrokerRequest::default().with_broker_id(BrokerId(1));
        assert_eq!(fixture.send_request(&request, 0).error_code, 0);
        assert_eq!(fixture.take_records(), ["a-0 isr=[2] leader=2", "unregister 1"]);
        assert!(!fixture.soft_state.is_tracked(BrokerId(1)));

        let response = fixture.send_request(&request, 0);
        assert_eq!(response.error_code, 102);
        let text = response.error_message.expect("it says why");
        assert_eq!(&*text, "Broker ID 1 is not currently registered");
    }
}
