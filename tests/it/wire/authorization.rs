//! Tests authorization at each place where the `wire` module checks it.

use std::time::Duration;

use yakt::internals::feed::PublishedState;
use yakt_core::base::ids::{ApiKey, BrokerId, Uuid};
use yakt_core::base::metrics::CloseReason;
use yakt_core::image::Image;
use yakt_core::records::{AccessControlEntryRecord, Record, RegisterBrokerRecord};
use yakt_core::settings::Settings;

use super::apis::api;
use super::envelopes::{ALICE, V4, send_envelope, unregister_request};
use super::server::{PEER_KEY, Server, state_with_leader};

const ALTER: i8 = 7;
pub(super) const CLUSTER_ACTION: i8 = 9;

pub(super) fn settings_with_authorizer() -> Settings {
    Settings { authorizer_is_set: true, ..Settings::default() }
}

/// A state in which these users may do that with the cluster.
pub(super) fn state_with_acls(leader_id: i32, acls: &[(&str, i8)]) -> PublishedState {
    let entry = |(id, (user, operation)): (u128, &(&str, i8))| {
        Record::from(AccessControlEntryRecord {
            id: Uuid::from_u128(id),
            resource_type: 4,
            resource_name: "kafka-cluster".to_owned(),
            pattern_type: 3,
            principal: format!("User:{user}"),
            host: "*".to_owned(),
            operation: *operation,
            permission_type: 3,
        })
    };
    let entries: Vec<Record> = (1..).zip(acls).map(entry).collect();
    let mut published_state = state_with_leader(leader_id);
    let next_offset = published_state.image.end_offset();
    published_state.image.apply_records(next_offset, 1, 1, &entries, &[]).unwrap();
    published_state
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn envelope_authorizes_broker_and_inner_principal() {
    let broker = ("ANONYMOUS", CLUSTER_ACTION);
    for (acls, outer_error_code, expected_inner_text) in [
        (&[("alice", ALTER)][..], 31, None),
        (&[broker], 0, Some("error_code: 31")),
        // No broker has this id.
        (&[broker, ("alice", ALTER)], 0, Some("error_code: 102")),
    ] {
        let server =
            Server::with_state(settings_with_authorizer(), state_with_acls(3000, acls)).await;
        let mut client = server.connect().await;
        let response = send_envelope(&mut client, unregister_request(9), Some(ALICE), V4).await;
        assert_eq!(response.error_code, outer_error_code, "{acls:?}");
        let inner_text = response.response_data.map(|inner_response| {
            (api(ApiKey::UnregisterBroker).read_response)(inner_response.slice(5..), 0).unwrap()
        });
        assert_eq!(inner_text.is_some(), expected_inner_text.is_some());
        assert!(
            inner_text.unwrap_or_default().contains(expected_inner_text.unwrap_or_default()),
            "{acls:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unauthorized_request_is_refused_before_forwarding() {
    for leader_id in [3000, 3001] {
        let published_state = state_with_acls(leader_id, &[("somebody", ALTER)]);
        let server = Server::with_state(settings_with_authorizer(), published_state).await;
        let mut client = server.connect().await;
        for (key, version) in [
            (ApiKey::AllocateProducerIds, 0),
            (ApiKey::BrokerRegistration, 4),
            (ApiKey::Fetch, 17),
            (ApiKey::DescribeClientQuotas, 1),
        ] {
            let body = (api(key).sample_request)(version).unwrap();
            let response =
                client.send_and_receive(key, version, &body).await.expect("a refusal is an answer");
            let text = (api(key).read_response)(response, version).unwrap();
            assert!(text.contains("error_code: 31"), "{key:?} where {leader_id} leads: {text}");
        }
        assert!(server.fakes.forwarded_requests.lock().unwrap().is_empty());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_without_metadata_serves_only_super_users() {
    for (is_super, should_close) in [(false, true), (true, false)] {
        let mut settings = settings_with_authorizer();
        settings.allow_everyone_if_no_acl_found = true;
        if is_super {
            settings.super_users.insert("User:ANONYMOUS".to_owned());
        }
        let published_state = PublishedState { image: Image::default(), ..state_with_leader(3000) };
        let server = Server::with_state(settings, published_state).await;
        let mut client = server.connect().await;
        assert!(client.is_responsive().await);
        let body = (api(ApiKey::DescribeQuorum).sample_request)(0).unwrap();
        let response = client.send_and_receive(ApiKey::DescribeQuorum, 0, &body).await;
        assert_eq!(response.is_none(), should_close);
        server.wait_for_closed_connections(CloseReason::NotNow, u64::from(should_close)).await;
    }
}

/// If controllers cannot authenticate, the other voters are recognized by host. The first attempt resolves the hosts.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unauthenticated_peer_requests_need_voter_host() {
    let accepts_peer = async |settings: Settings| {
        let server = Server::with_state(settings, state_with_acls(3000, &[])).await;
        for attempt in 1.. {
            let mut client = server.connect().await;
            client.send_request(PEER_KEY, 0, 1, b"x").await;
            if client.receive_frame().await.is_some() {
                return true;
            }
            let closed_count = |reason| server.metrics.connections_closed(reason);
            while closed_count(CloseReason::Peer) == 0
                && closed_count(CloseReason::NotNow) < attempt
            {
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
            if closed_count(CloseReason::Peer) > 0 {
                return false;
            }
        }
        unreachable!("it tries for ever")
    };
    let with_voter = |id: i32, host: &str| {
        let voters = vec![(BrokerId(id), host.to_owned(), 9093)];
        Settings {
            node_id: BrokerId(3000),
            controller_quorum_voters: voters,
            ..settings_with_authorizer()
        }
    };
    assert!(accepts_peer(with_voter(3001, "localhost")).await);
    assert!(!accepts_peer(with_voter(3001, "192.0.2.1")).await, "it comes from elsewhere");
    assert!(
        !accepts_peer(with_voter(3000, "localhost")).await,
        "a node does not connect to itself"
    );
    let mut with_bootstrap_servers = settings_with_authorizer();
    with_bootstrap_servers.controller_quorum_bootstrap_servers =
        vec![("localhost".to_owned(), 9093)];
    assert!(!accepts_peer(with_bootstrap_servers).await, "anybody may come by a load balancer");
}

/// An Apache broker ends its process at such a refusal, and one line may be missing in one controller's file.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unauthorized_broker_fetch_is_closed_without_error() {
    let mut published_state = state_with_acls(3000, &[]);
    let broker = RegisterBrokerRecord { broker_id: BrokerId(1), ..RegisterBrokerRecord::default() };
    let next_offset = published_state.image.end_offset();
    published_state.image.apply_records(next_offset, 1, 1, &[broker.into()], &[]).unwrap();
    let server = Server::with_state(settings_with_authorizer(), published_state).await;
    let mut client = server.connect().await;
    let body = (api(ApiKey::Fetch).sample_request)(17).unwrap();
    assert_eq!(client.send_and_receive(ApiKey::Fetch, 17, &body).await, None);
}
