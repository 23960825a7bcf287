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

use crate::controller::leader_router::{KafkaRequest, LeaderRouter};
use crate::feed::PublishedState;
use crate::system::entropy::random_source;
use yakt_core::api::erase;
use yakt_core::base::features::{FEATURES, gate};
use yakt_core::base::ids::{ApiKey, BrokerId, Endpoint};
use yakt_core::rules::Caller;
use yakt_core::rules::elections::leader_eligibility::metadata_version;
use yakt_core::rules::stored_state::CONTROLLER_FEATURES;
use yakt_core::settings::{Settings, listeners};

/// The only version of ControllerRegistration.
const VERSION: i16 = 0;
/// Pause after the first failed attempt. It doubles with each further one.
const BACKOFF_INITIAL: Duration = Duration::from_millis(100);
/// Longest pause.
const BACKOFF_MAX: Duration = Duration::from_secs(30);

/// Keeps this controller registered for as long as the node runs.
pub(super) async fn run_registration_loop(leader: LeaderRouter, end_points: Vec<Endpoint>) {
    let request = registration_request(&leader.settings, &end_points);
    let leader = &leader;
    let request = &request;
    keep_registered(leader.published.clone(), leader.settings.node_id, || {
        send_registration(leader, request)
    })
    .await;
}

/// Registers whenever the registration is missing, and retries until it is committed. Waits while
/// metadata.version does not have such a record.
async fn keep_registered<F: Future<Output = Result<()>>>(
    mut state_receiver: watch::Receiver<Arc<PublishedState>>,
    id: BrokerId,
    register: impl Fn() -> F,
) {
    // Any registration under this id counts. Otherwise two nodes with the same id would replace each other's
    // registration permanently.
    let is_registered = |state: &Arc<PublishedState>| state.image.controller(id).is_some();
    let mut backoff = BACKOFF_INITIAL;
    // A registration that exists at the start is that of the previous process.
    let mut has_registered = false;
    while state_receiver
        .wait_for(|state| can_register(state) && !(has_registered && is_registered(state)))
        .await
        .is_ok()
    {
        match register().await {
            Ok(()) => {
                has_registered = true;
                backoff = BACKOFF_INITIAL;
                // This node may apply the record after the leader has answered.
                let registration_applied = state_receiver.wait_for(is_registered);
                let _ = tokio::time::timeout(BACKOFF_MAX, registration_applied).await;
            }
            Err(error) => {
                tracing::debug!("this controller is not registered yet: {error:#}");
                tokio::time::sleep(backoff).await;
                backoff = (backoff * 2).min(BACKOFF_MAX);
            }
        }
    }
}

/// An observer does not register, because its registration would outlast it, and block upgrades of the feature levels.
fn can_register(state: &PublishedState) -> bool {
    let is_observer = !state.quorum.voters.is_empty() && !state.quorum.votes();
    state.quorum.leader.is_some()
        && !is_observer
        && metadata_version(&state.image) >= gate::CONTROLLER_REGISTRATION
}

fn registration_request(
    settings: &Settings,
    end_points: &[Endpoint],
) -> ControllerRegistrationRequest {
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
    // Kafka ignores features that it does not know.
    let yakt_features = CONTROLLER_FEATURES
        .into_iter()
        .map(|name| Feature::default().with_name(name.into()).with_max_supported_version(1));
    ControllerRegistrationRequest::default()
        .with_controller_id(settings.node_id.0)
        .with_incarnation_id(random_source().uuid())
        .with_listeners(listeners.collect())
        .with_features(features.chain(yakt_features).collect())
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
    let kafka_request = KafkaRequest {
        api: ApiKey::ControllerRegistration,
        version: VERSION,
        body: body.split().freeze(),
        caller: Arc::new(Caller::internal()),
    };
    let write_result = leader.write(kafka_request, erase(request.clone())).await;
    let response =
        write_result.context("the node is stopping")?.result.map_err(|(refusal, _)| refusal)?;
    response.append_to(&mut body, VERSION)?;
    let response = ControllerRegistrationResponse::decode(&mut body.freeze(), VERSION)?;
    let text = response.error_message.unwrap_or_default();
    ensure!(response.error_code == 0, "error {} {text}", response.error_code);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use yakt_core::base::ids::QuorumView;
    use yakt_core::image::Image;
    use yakt_core::records::RegisterControllerRecord;

    #[test]
    fn request_has_listeners_and_features() {
        let map = listeners::parse_protocols("CONTROLLER:PLAINTEXT,SECURE:SASL_SSL").unwrap();
        let settings =
            Settings { listener_security_protocol_map: Some(map), ..Settings::default() };
        let end_points = listeners::parse_advertised("CONTROLLER://a:1,SECURE://b:2").unwrap();
        let request = registration_request(&settings, &end_points);
        assert_eq!(request.controller_id, settings.node_id.0);
        let listeners = request.listeners.iter();
        let listeners =
            listeners.map(|listener| format!("{} {}", listener.host, listener.security_protocol));
        assert_eq!(listeners.collect::<Vec<_>>(), ["a 0", "b 3"]);
        let metadata_version = &request.features[0];
        assert_eq!(&*metadata_version.name, "metadata.version");
        assert_eq!(metadata_version.max_supported_version, 33);
    }

    #[tokio::test]
    async fn unregistered_controller_registers_again() {
        let id = BrokerId(3001);
        let quorum = QuorumView { leader: Some(BrokerId(3000)), ..QuorumView::default() };
        let mut fixture = yakt_core::rules::test_cluster::TestCluster::at_version(
            gate::CONTROLLER_UNREGISTRATION,
        );
        let unregistered_image = fixture.image.clone();
        fixture
            .write_records([RegisterControllerRecord { controller_id: id, ..Default::default() }]);
        let state = |image: &Image| {
            Arc::new(PublishedState {
                image: image.clone(),
                quorum: quorum.clone(),
                ..PublishedState::default()
            })
        };
        // The registration of the previous process, which does not count.
        let (state_tx, state_receiver) = watch::channel(state(&fixture.image));
        let (attempts_tx, mut attempts_rx) = tokio::sync::mpsc::channel(1);
        let registration = keep_registered(state_receiver, id, || async {
            attempts_tx.send(()).await.expect("the test listens");
            state_tx.send_replace(state(&fixture.image));
            Ok(())
        });
        let unregister = async {
            attempts_rx.recv().await.expect("it registers at its start");
            state_tx.send_replace(state(&unregistered_image));
            attempts_rx.recv().await.expect("it registers again");
        };
        tokio::select! {
            () = registration => panic!("it gives up"),
            () = unregister => {}
        }
    }

    #[test]
    fn registration_needs_leader_and_metadata_version() {
        let may_register_at = |leader, level| {
            let quorum = QuorumView { leader, ..QuorumView::default() };
            let image = yakt_core::rules::test_cluster::TestCluster::at_version(level).image;
            can_register(&PublishedState { image, quorum, ..PublishedState::default() })
        };
        let leader = Some(BrokerId(1));
        assert!(may_register_at(leader, gate::CONTROLLER_REGISTRATION));
        assert!(!may_register_at(leader, gate::CONTROLLER_REGISTRATION - 1));
        assert!(!may_register_at(None, gate::CONTROLLER_REGISTRATION));
    }
}
