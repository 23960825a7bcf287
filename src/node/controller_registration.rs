//! Registers this controller with the active controller at each start, with the features that it supports and
//! its listeners. Registers it again if the registration is deleted while the node runs
//! (`ControllerRegistrationManager`, 4.4.0).

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::BytesMut;
use kafka_protocol::messages::controller_registration_request::{Feature, Listener};
use kafka_protocol::messages::{ControllerRegistrationRequest, ControllerRegistrationResponse};
use kafka_protocol::protocol::{Decodable, Encodable};
use tokio::sync::watch;

use crate::api::erase;
use crate::controller::leader_router::{KafkaRequest, LeaderRouter};
use crate::features::{FEATURES, gate};
use crate::feed::PublishedState;
use crate::ids::{ApiKey, BrokerId, Endpoint};
use crate::rules::Caller;
use crate::rules::leader_eligibility::metadata_version;
use crate::rules::maintenance::demotions::DEMOTION_FEATURE;
use crate::rules::policy::SUPPORT_FEATURE;
use crate::settings::{Settings, listeners};
use crate::time_and_random::RandomSource;

/// The only version of ControllerRegistration.
const VERSION: i16 = 0;
/// Pause after the first failed attempt. It doubles with each further one.
const PAUSE_FIRST: Duration = Duration::from_millis(100);
/// Longest pause.
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// Keeps this controller registered for as long as the node runs.
pub(super) async fn run(leader: LeaderRouter, end_points: Vec<Endpoint>) {
    let request = request(&leader.settings, &end_points);
    let (leader, request) = (&leader, &request);
    keep_registered(leader.published.clone(), leader.settings.node_id, || {
        send_registration(leader, request)
    })
    .await;
}

/// Registers whenever the registration is missing, and retries until it is committed. Waits while
/// metadata.version does not have such a record.
async fn keep_registered<F: Future<Output = Result<()>>>(
    mut published: watch::Receiver<Arc<PublishedState>>,
    id: BrokerId,
    tell: impl Fn() -> F,
) {
    // Any registration under this id counts. Otherwise two nodes with the same id would replace each other's
    // registration permanently.
    let is_registered = |now: &Arc<PublishedState>| now.image.controller(id).is_some();
    let mut pause = PAUSE_FIRST;
    // A registration that exists at the start is that of the previous process.
    let mut told = false;
    while published.wait_for(|now| may_register(now) && !(told && is_registered(now))).await.is_ok()
    {
        match tell().await {
            Ok(()) => {
                told = true;
                pause = PAUSE_FIRST;
                // This node may apply the record after the leader has answered.
                let applied = published.wait_for(is_registered);
                let _ = tokio::time::timeout(PAUSE_MAX, applied).await;
            }
            Err(error) => {
                tracing::debug!("this controller is not registered yet: {error:#}");
                tokio::time::sleep(pause).await;
                pause = (pause * 2).min(PAUSE_MAX);
            }
        }
    }
}

fn may_register(now: &PublishedState) -> bool {
    now.quorum.leader.is_some() && metadata_version(&now.image) >= gate::CONTROLLER_REGISTRATION
}

fn request(settings: &Settings, end_points: &[Endpoint]) -> ControllerRegistrationRequest {
    let listeners = end_points.iter().map(|end_point| {
        Listener::default()
            .with_name(end_point.name.clone().into())
            .with_host(end_point.host.clone().into())
            .with_port(end_point.port)
            .with_security_protocol(security_protocol(settings, &end_point.name))
    });
    let features = FEATURES.iter().map(|feature| {
        Feature::default()
            .with_name(feature.name.into())
            .with_min_supported_version(feature.min)
            .with_max_supported_version(feature.max)
    });
    // Other nodes see from this that the release enforces topic policies and demotions. Kafka ignores features that it
    // does not know.
    let own_features = [SUPPORT_FEATURE, DEMOTION_FEATURE]
        .map(|name| Feature::default().with_name(name.into()).with_max_supported_version(1));
    ControllerRegistrationRequest::default()
        .with_controller_id(settings.node_id.0)
        .with_incarnation_id(RandomSource::from_entropy().uuid())
        .with_listeners(listeners.collect())
        .with_features(features.chain(own_features).collect())
}

/// Kafka's id of the listener's security protocol. The start has checked that there is one.
fn security_protocol(settings: &Settings, listener: &str) -> i16 {
    let map = settings.listener_security_protocol_map.as_ref();
    listeners::protocol_of(listener, map, &settings.controller_listener_names)
        .and_then(listeners::number_of)
        .unwrap_or_default()
}

/// Sends one request to the current leader.
async fn send_registration(
    leader: &LeaderRouter,
    request: &ControllerRegistrationRequest,
) -> Result<()> {
    let mut body = BytesMut::new();
    request.encode(&mut body, VERSION)?;
    let call = KafkaRequest {
        api: ApiKey::ControllerRegistration,
        version: VERSION,
        body: body.split().freeze(),
        caller: Arc::new(Caller::internal()),
    };
    let replied = leader.write(call, erase(request.clone())).await;
    let answer = replied.context("the node is stopping")?.result.map_err(|(refusal, _)| refusal)?;
    answer.append_to(&mut body, VERSION)?;
    let answer = ControllerRegistrationResponse::decode(&mut body.freeze(), VERSION)?;
    let text = answer.error_message.unwrap_or_default();
    ensure!(answer.error_code == 0, "error {} {text}", answer.error_code);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::QuorumView;
    use crate::image::Image;
    use crate::records::RegisterControllerRecord;

    #[test]
    fn a_node_says_where_it_listens_and_what_it_supports() {
        let map = listeners::parse_protocols("CONTROLLER:PLAINTEXT,SECURE:SASL_SSL").unwrap();
        let settings =
            Settings { listener_security_protocol_map: Some(map), ..Settings::default() };
        let end_points = listeners::parse_advertised("CONTROLLER://a:1,SECURE://b:2").unwrap();
        let request = request(&settings, &end_points);
        assert_eq!(request.controller_id, settings.node_id.0);
        let listeners = request.listeners.iter();
        let listeners = listeners.map(|it| format!("{} {}", it.host, it.security_protocol));
        assert_eq!(listeners.collect::<Vec<_>>(), ["a 0", "b 3"]);
        let metadata_version = &request.features[0];
        assert_eq!(&*metadata_version.name, "metadata.version");
        assert_eq!(metadata_version.max_supported_version, 33);
    }

    #[tokio::test]
    async fn one_that_is_struck_off_while_it_runs_registers_again() {
        let id = BrokerId(3001);
        let quorum = QuorumView { leader: Some(BrokerId(3000)), ..QuorumView::default() };
        let mut fixture =
            crate::rules::test_cluster::TestCluster::at(gate::CONTROLLER_UNREGISTRATION);
        let gone = fixture.image.clone();
        fixture.write([RegisterControllerRecord { controller_id: id, ..Default::default() }]);
        let state = |image: &Image| {
            Arc::new(PublishedState {
                image: image.clone(),
                quorum: quorum.clone(),
                ..PublishedState::default()
            })
        };
        // The registration of the previous process, which does not count.
        let (now, published) = watch::channel(state(&fixture.image));
        let (tells, mut told) = tokio::sync::mpsc::channel(1);
        let keep = keep_registered(published, id, || async {
            tells.send(()).await.expect("the test listens");
            now.send_replace(state(&fixture.image));
            Ok(())
        });
        let strike_off = async {
            told.recv().await.expect("it registers at its start");
            now.send_replace(state(&gone));
            told.recv().await.expect("it registers again");
        };
        tokio::select! {
            () = keep => panic!("it gives up"),
            () = strike_off => {}
        }
    }

    #[test]
    fn it_waits_for_a_leader_and_for_a_metadata_version_that_has_the_record() {
        let at = |leader, level| {
            let quorum = QuorumView { leader, ..QuorumView::default() };
            let image = crate::rules::test_cluster::TestCluster::at(level).image;
            may_register(&PublishedState { image, quorum, ..PublishedState::default() })
        };
        let leader = Some(BrokerId(1));
        assert!(at(leader, gate::CONTROLLER_REGISTRATION));
        assert!(!at(leader, gate::CONTROLLER_REGISTRATION - 1));
        assert!(!at(None, gate::CONTROLLER_REGISTRATION));
    }
}
