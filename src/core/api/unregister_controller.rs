//! UnregisterController (94), from Kafka 4.4 on: removes the registration of a controller that was shut down
//! permanently, so that UpdateFeatures no longer checks its supported features
//! (`ClusterControlManager.unregisterController`, 4.4.0).
//!
//! A running controller notices and registers again. So an operator first removes the voter, then stops the
//! controller, and then unregisters it. A voter can be unregistered, as in Kafka 4.4. That lets no upgrade pass it,
//! because UpdateFeatures refuses every change while a voter has no registration.

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{UnregisterControllerRequest, UnregisterControllerResponse};

use crate::api::{WriteRequest, message};
use crate::base::features::gate;
use crate::base::ids::BrokerId;
use crate::base::refusal::{self, Refusal};
use crate::records::UnregisterControllerRecord;
use crate::rules::elections::leader_eligibility::metadata_version;
use crate::rules::{Decision, DecisionContext};

impl WriteRequest for UnregisterControllerRequest {
    fn decide(
        &self,
        ctx: &DecisionContext<'_>,
    ) -> Result<Decision<UnregisterControllerResponse>, Refusal> {
        let id = BrokerId(self.controller_id);
        if id == ctx.settings.node_id {
            return Err(refusal::invalid_request(
                "Controller cannot unregister itself while it is active.",
            ));
        }
        if metadata_version(ctx.image) < gate::CONTROLLER_UNREGISTRATION {
            return Err(refusal::unsupported_version(
                "The current MetadataVersion is too old to support controller unregistration.",
            ));
        }
        if ctx.image.controller(id).is_none() {
            return Err(Refusal::new(
                ResponseError::ControllerIdNotRegistered,
                format!("Controller ID {} is not currently registered.", id.0),
            ));
        }
        let record = UnregisterControllerRecord { controller_id: id };
        Ok(Decision::write(vec![record.into()], UnregisterControllerResponse::default()))
    }

    fn refuse(&self, refusal: &Refusal) -> UnregisterControllerResponse {
        UnregisterControllerResponse::default()
            .with_error_code(refusal.code())
            .with_error_message(message(refusal))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::RegisterControllerRecord;
    use crate::rules::test_cluster::TestCluster;

    #[test]
    fn controller_is_unregistered_once() {
        let check = |fixture: &mut TestCluster, id: i32, code: i16, expected_message: &str| {
            let request = UnregisterControllerRequest::default().with_controller_id(id);
            let response = fixture.send_request(&request, 0);
            let text = response.error_message.unwrap_or_default();
            assert!(
                response.error_code == code && text.contains(expected_message),
                "{} {text}",
                response.error_code
            );
        };
        for level in [32, 33] {
            let mut fixture = TestCluster::at_version(level);
            for controller_id in [3000, 3001].map(BrokerId) {
                fixture.write_records([RegisterControllerRecord {
                    controller_id,
                    ..Default::default()
                }]);
            }
            check(&mut fixture, 3000, 42, "Controller cannot unregister itself");
            if level == 32 {
                check(&mut fixture, 3001, 35, "MetadataVersion is too old");
                continue;
            }
            check(&mut fixture, 3001, 0, "");
            assert!(fixture.image.controller(BrokerId(3001)).is_none());
            check(&mut fixture, 3001, 136, "Controller ID 3001 is not currently registered.");
        }
    }
}
