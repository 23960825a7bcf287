//! ControllerRegistration (70): a controller registers its supported features and its listeners. Every
//! request writes a record; it is not compared with the previous one
//! (`ClusterControlManager.registerController`, 4.3.1).

use kafka_protocol::messages::{ControllerRegistrationRequest, ControllerRegistrationResponse};

use super::broker_registration::check_listeners;
use crate::api::{WriteRequest, message};
use crate::base::features::gate;
use crate::base::ids::BrokerId;
use crate::base::refusal::{self, Refusal};
use crate::records::{ControllerEndpoint, ControllerFeature, RegisterControllerRecord};
use crate::rules::elections::leader_eligibility::metadata_version;
use crate::rules::{Decision, DecisionContext};

impl WriteRequest for ControllerRegistrationRequest {
    fn decide(
        &self,
        ctx: &DecisionContext<'_>,
    ) -> Result<Decision<ControllerRegistrationResponse>, Refusal> {
        if metadata_version(ctx.image) < gate::CONTROLLER_REGISTRATION {
            return Err(refusal::unsupported_version(
                "The current MetadataVersion is too old to support controller registrations.",
            ));
        }
        check_listeners(
            self.listeners.iter().map(|listener| (&*listener.name, listener.security_protocol)),
        )?;
        let end_points = self.listeners.iter().map(|listener| ControllerEndpoint {
            name: listener.name.to_string(),
            host: listener.host.to_string(),
            port: listener.port,
            security_protocol: listener.security_protocol,
        });
        let features = self.features.iter().map(|feature| ControllerFeature {
            name: feature.name.to_string(),
            min_supported_version: feature.min_supported_version,
            max_supported_version: feature.max_supported_version,
        });
        let record = RegisterControllerRecord {
            controller_id: BrokerId(self.controller_id),
            incarnation_id: self.incarnation_id,
            zk_migration_ready: false,
            end_points: end_points.collect(),
            features: features.collect(),
        };
        Ok(Decision::write(vec![record.into()], ControllerRegistrationResponse::default()))
    }

    fn refuse(&self, refusal: &Refusal) -> ControllerRegistrationResponse {
        ControllerRegistrationResponse::default()
            .with_error_code(refusal.code())
            .with_error_message(message(refusal))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::ENDPOINTS_MAX;
    use crate::rules::test_cluster::TestCluster;
    use kafka_protocol::messages::controller_registration_request::{Feature, Listener};
    use kafka_protocol::protocol::StrBytes;

    #[test]
    fn controller_registration_is_validated_and_stored() {
        let name = StrBytes::from_static_str;
        let listener = Listener::default().with_name(name("CONTROLLER")).with_port(9093);
        let feature = Feature::default().with_name(name("metadata.version"));
        let request = ControllerRegistrationRequest::default()
            .with_controller_id(3001)
            .with_listeners(vec![listener.clone()])
            .with_features(vec![feature.with_max_supported_version(30)]);
        let mut fixture = TestCluster::new();
        assert_eq!(fixture.send_request(&request, 0).error_code, 0);
        let controller = fixture.image.controller(BrokerId(3001)).expect("it is registered");
        assert_eq!(controller.supports("metadata.version"), Some((0, 30)));
        assert_eq!(controller.end_points[0].port, 9093);

        assert_eq!(TestCluster::at_version(14).send_request(&request, 0).error_code, 35);
        for listeners in [
            vec![listener.clone().with_security_protocol(-1)],
            vec![listener.clone().with_name(StrBytes::default())],
            vec![listener; ENDPOINTS_MAX + 1],
        ] {
            let invalid_request = request.clone().with_listeners(listeners);
            assert_eq!(TestCluster::new().send_request(&invalid_request, 0).error_code, 42);
        }
    }
}
