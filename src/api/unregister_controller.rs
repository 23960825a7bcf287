//! UnregisterController (94), from Kafka 4.4 on: removes the registration of a controller that was shut down
//! permanently, so that UpdateFeatures no longer checks its supported features
//! (`ClusterControlManager.unregisterController`, 4.4.0).
//!
//! A running controller notices and registers again. So an operator first removes the voter, then stops the
//! controller, and then unregisters it. A voter can be unregistered, as in Kafka 4.4. That lets no upgrade pass it,
//! because UpdateFeatures refuses every change while a voter has no registration.

use kafka_protocol::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};
use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};
use kafka_protocol::protocol::{
    Decodable, Encodable, HeaderVersion, Message, Request, VersionRange,
};

use crate::api::{WriteRequest, message};
use crate::features::gate;
use crate::ids::{ApiKey, BrokerId};
use crate::records::UnregisterControllerRecord;
use crate::refusal::{self, CONTROLLER_ID_NOT_REGISTERED, Refusal};
use crate::rules::leader_eligibility::metadata_version;
use crate::rules::{Decision, DecisionContext};

/// The request, which kafka-protocol does not know yet. The encoding of request and response equals that of
/// UnregisterBroker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UnregisterControllerRequest {
    /// The controller to unregister.
    pub controller_id: BrokerId,
}

impl Request for UnregisterControllerRequest {
    const KEY: i16 = ApiKey::UnregisterController as i16;
    type Response = UnregisterBrokerResponse;
}

impl Message for UnregisterControllerRequest {
    const VERSIONS: VersionRange = VersionRange { min: 0, max: 0 };
    const DEPRECATED_VERSIONS: Option<VersionRange> = None;
}

impl HeaderVersion for UnregisterControllerRequest {
    fn header_version(version: i16) -> i16 {
        UnregisterBrokerRequest::header_version(version)
    }
}

impl Encodable for UnregisterControllerRequest {
    fn encode<B: ByteBufMut>(&self, buf: &mut B, version: i16) -> anyhow::Result<()> {
        self.as_broker_request().encode(buf, version)
    }
    fn compute_size(&self, version: i16) -> anyhow::Result<usize> {
        self.as_broker_request().compute_size(version)
    }
}

impl Decodable for UnregisterControllerRequest {
    fn decode<B: ByteBuf>(buf: &mut B, version: i16) -> anyhow::Result<Self> {
        let broker_request = UnregisterBrokerRequest::decode(buf, version)?;
        Ok(Self { controller_id: broker_request.broker_id })
    }
}

impl UnregisterControllerRequest {
    fn as_broker_request(&self) -> UnregisterBrokerRequest {
        UnregisterBrokerRequest::default().with_broker_id(self.controller_id)
    }
}

impl WriteRequest for UnregisterControllerRequest {
    fn decide(
        &self,
        ctx: &DecisionContext<'_>,
    ) -> Result<Decision<UnregisterBrokerResponse>, Refusal> {
        let id = self.controller_id;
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
                CONTROLLER_ID_NOT_REGISTERED,
                format!("Controller ID {} is not currently registered.", id.0),
            ));
        }
        let record = UnregisterControllerRecord { controller_id: id };
        Ok(Decision::write(vec![record.into()], UnregisterBrokerResponse::default()))
    }

    fn refuse(&self, refusal: &Refusal) -> UnregisterBrokerResponse {
        UnregisterBrokerResponse::default()
            .with_error_code(refusal.code())
            .with_error_message(message(refusal))
    }
}

#[cfg(test)]
mod tests {
    use bytes::{Bytes, BytesMut};

    use super::*;
    use crate::records::RegisterControllerRecord;
    use crate::rules::test_cluster::TestCluster;

    #[test]
    fn controller_is_unregistered_once() {
        let check = |fixture: &mut TestCluster, id: i32, code: i16, expected_message: &str| {
            let request = UnregisterControllerRequest { controller_id: BrokerId(id) };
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

    #[test]
    fn encoding_matches_kafka() {
        let request = UnregisterControllerRequest { controller_id: BrokerId(3001) };
        let mut body = BytesMut::new();
        request.encode(&mut body, 0).expect("it can be said");
        assert_eq!(&body[..], [0, 0, 0x0b, 0xb9, 0]);
        assert_eq!(UnregisterControllerRequest::decode(&mut body, 0).expect("it reads"), request);

        let response = request.refuse(&Refusal::new(CONTROLLER_ID_NOT_REGISTERED, "no"));
        response.encode(&mut body, 0).expect("it can be said");
        assert_eq!(Bytes::from(body), &b"\0\0\0\0\0\x88\x03no\0"[..]);
    }
}
