//! Tests nested requests: a broker's `Envelope`, and requests that a follower forwards.

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{
    AllocateProducerIdsResponse, DescribeQuorumRequest, EnvelopeRequest, EnvelopeResponse,
};
use kafka_protocol::protocol::{Decodable, Encodable};
use yakt::internals::controller::cluster_health_monitor::health_question;
use yakt::internals::controller::forwarded_request_codec::CALL_KEY;
use yakt_core::base::ids::ApiKey;
use yakt_core::base::metrics::CloseReason;
use yakt_core::base::refusal;
use yakt_core::settings::NodeIdentity;
use yakt_core::settings::Settings;

use super::apis::api;
use super::server::{Client, Server, request_frame, state_with_leader};

/// `User:alice` as a broker serializes it.
pub(super) const ALICE: &[u8] = b"\0\0\x05User\x06alice\0\0";
pub(super) const V4: &[u8] = &[10, 1, 2, 3];

pub(super) fn unregister_request(broker: u8) -> Vec<u8> {
    // Behind the length prefix: an envelope holds none.
    request_frame(ApiKey::UnregisterBroker as i16, 0, 501, &[0, 0, 0, broker, 0]).split_off(4)
}

pub(super) async fn send_envelope(
    client: &mut Client,
    request: Vec<u8>,
    principal: Option<&'static [u8]>,
    address: &'static [u8],
) -> EnvelopeResponse {
    let envelope = EnvelopeRequest::default()
        .with_request_data(request.into())
        .with_request_principal(principal.map(Bytes::from_static))
        .with_client_host_address(Bytes::from_static(address));
    let mut body = BytesMut::new();
    envelope.encode(&mut body, 0).unwrap();
    let mut response =
        client.send_and_receive(ApiKey::Envelope, 0, &body).await.expect("an envelope is answered");
    EnvelopeResponse::decode(&mut response, 0).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn envelope_is_handled_as_inner_principal() {
    let server = Server::start_leader().await;
    *server.fakes.should_hold_writes.lock().unwrap() = true;
    let mut client = server.connect().await;
    let task = tokio::spawn(async move {
        let response = send_envelope(&mut client, unregister_request(9), Some(ALICE), V4).await;
        (client, response)
    });
    let held_write = server.fakes.wait_for_held_writes(1).await.pop().unwrap();
    let caller = &held_write.caller;
    assert_eq!((&*caller.principal, caller.host.as_str()), ("User:alice", "10.1.2.3"));
    assert_eq!((caller.listener.as_str(), caller.forwarded), ("CONTROLLER", true));
    assert_eq!(held_write.api, ApiKey::UnregisterBroker);
    held_write.decide(&server.fakes);
    let (_, response) = task.await.unwrap();
    // No broker 9: the inner answer says so, the envelope says nothing of it.
    let inner_response = response.response_data.expect("an inner answer");
    assert_eq!((response.error_code, &inner_response[..5]), (0, &[0, 0, 1, 0xf5, 0][..]));
    let text = (api(ApiKey::UnregisterBroker).read_response)(inner_response.slice(5..), 0).unwrap();
    assert!(text.contains("error_code: 102"), "{text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_envelopes_return_error_codes() {
    let server = Server::start_leader().await;
    let mut client = server.connect().await;
    let inner_request = |key: ApiKey, version, body: &[u8]| {
        request_frame(key as i16, version, 1, body).split_off(4)
    };
    let valid_request = || unregister_request(1);
    let ipv6_address = &[0; 16];
    // One unknown tag of 70,000 bytes.
    let tagged_principal =
        [&ALICE[..ALICE.len() - 1], &[1, 0, 0xf0, 0xa2, 0x04], &[0; 70_000]].concat();
    let tagged_principal: &'static [u8] = tagged_principal.leak();
    for (name, request, principal, address, code) in [
        ("IPv6", valid_request(), Some(ALICE), &ipv6_address[..], 0),
        ("no principal", valid_request(), None, V4, 97),
        ("principal of a version to come", valid_request(), Some(&b"\0\x01\x05User"[..]), V4, 97),
        ("half a principal", valid_request(), Some(&ALICE[..9]), V4, 97),
        ("a principal that is too long", valid_request(), Some(tagged_principal), V4, 97),
        ("half an address", valid_request(), Some(ALICE), &V4[..3], 42),
        ("no request", vec![], Some(ALICE), V4, 35),
        ("unknown API", request_frame(999, 0, 1, &[]).split_off(4), Some(ALICE), V4, 35),
        ("not for envelopes", inner_request(ApiKey::ApiVersions, 0, &[]), Some(ALICE), V4, 42),
        ("an envelope", inner_request(ApiKey::Envelope, 0, &[1, 0, 1, 0]), Some(ALICE), V4, 42),
        (
            "unknown version",
            inner_request(ApiKey::UnregisterBroker, 9, &[0; 5]),
            Some(ALICE),
            V4,
            35,
        ),
        ("half a body", inner_request(ApiKey::UnregisterBroker, 0, &[0; 3]), Some(ALICE), V4, 35),
        (
            "no UTF-8",
            inner_request(ApiKey::DeleteTopics, 5, &[2, 2, 0xff, 0, 0, 0, 9, 0]),
            Some(ALICE),
            V4,
            35,
        ),
        (
            "bytes left over",
            inner_request(ApiKey::UnregisterBroker, 0, &[0; 6]),
            Some(ALICE),
            V4,
            0,
        ),
    ] {
        let response = send_envelope(&mut client, request, principal, address).await;
        assert_eq!(response.error_code, code, "{name}");
        assert_eq!(response.response_data.is_some(), code == 0, "{name}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn envelope_on_follower_returns_not_controller() {
    let server = Server::with_state(Settings::default(), state_with_leader(3001)).await;
    let mut client = server.connect().await;
    let mut body = BytesMut::new();
    DescribeQuorumRequest::default().encode(&mut body, 2).unwrap();
    let quorum = request_frame(ApiKey::DescribeQuorum as i16, 2, 1, &body).split_off(4);
    let response = send_envelope(&mut client, quorum, Some(ALICE), V4).await;
    assert_eq!((response.error_code, response.response_data), (41, None));
    assert!(
        server.fakes.forwarded_requests.lock().unwrap().is_empty(),
        "brokers find the leader themselves"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_forwards_request_and_relays_response() {
    let settings = Settings {
        identity: NodeIdentity { cluster_id: "one".to_owned(), ..NodeIdentity::default() },
        ..Settings::default()
    };
    let follower = Server::with_state(settings.clone(), state_with_leader(3001)).await;
    let leader_server = Server::with_state(settings, state_with_leader(3000)).await;
    // What the follower sends is what the leader understands: carried by hand here.
    let mut client = follower.connect().await;
    client.send_request(ApiKey::UnregisterBroker as i16, 0, 7, &[0, 0, 0, 9, 0]).await;
    let refused_response = client.receive_frame().await.unwrap();
    let text =
        (api(ApiKey::UnregisterBroker).read_response)(refused_response.slice(5..), 0).unwrap();
    assert!(text.contains("error_code: 41"), "the leader was not reached: {text}");
    let forwarded_request =
        follower.fakes.forwarded_requests.lock().unwrap().pop().expect("it was forwarded");

    let mut peer = leader_server.connect().await;
    peer.send_request(CALL_KEY, 0, 1, &forwarded_request).await;
    let response = peer.receive_frame().await.unwrap();
    assert_eq!(response[4..12], 7_i64.to_be_bytes(), "the offset it is true from");
    let text = (api(ApiKey::UnregisterBroker).read_response)(response.slice(12..), 0).unwrap();
    assert!(text.contains("error_code: 102"), "{text}");

    // The answer goes back unchanged, once this node is as far as the leader was.
    let leader_response = [&0_i64.to_be_bytes()[..], &response[12..]].concat();
    *follower.fakes.forward_response.lock().unwrap() = Some(leader_response.into());
    client.send_request(ApiKey::UnregisterBroker as i16, 0, 8, &[0, 0, 0, 9, 0]).await;
    assert_eq!(client.receive_frame().await.unwrap()[5..], response[12..]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forwarding_failure_is_reported_to_client() {
    let follower = Server::with_state(Settings::default(), state_with_leader(3001)).await;
    let mut client = follower.connect().await;
    let refusals = [(None, refusal::no_response_from_leader()), (Some(()), refusal::overloaded())];
    for (not_sent_marker, expected) in refusals {
        *follower.fakes.forward_refusal.lock().unwrap() =
            not_sent_marker.map(|()| expected.clone());
        let response =
            client.send_and_receive(ApiKey::UnregisterBroker, 0, &[0, 0, 0, 9, 0]).await.unwrap();
        let text = (api(ApiKey::UnregisterBroker).read_response)(response, 0).unwrap();
        assert!(text.contains(&*expected.text), "{text}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_voter_changes_use_separate_connections() {
    let follower = Server::with_state(Settings::default(), state_with_leader(3001)).await;
    let mut client = follower.connect().await;
    for (key, expected_count) in [(ApiKey::DescribeQuorum, 0), (ApiKey::RemoveRaftVoter, 1)] {
        let body = (api(key).sample_request)(0).unwrap();
        client.send_and_receive(key, 0, &body).await.unwrap();
        assert_eq!(
            *follower.fakes.unordered_forward_count.lock().unwrap(),
            expected_count,
            "{key:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn describe_quorum_is_forwarded_outside_ordered_write_queue() {
    let follower = Server::with_state(Settings::default(), state_with_leader(3001)).await;
    let mut client = follower.connect().await;
    let mut body = BytesMut::new();
    health_question().encode(&mut body, 0).unwrap();
    client.send_and_receive(ApiKey::DescribeQuorum, 0, &body).await.unwrap();
    assert_eq!(*follower.fakes.unordered_forward_count.lock().unwrap(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn broker_requests_are_not_forwarded() {
    let follower = Server::with_state(Settings::default(), state_with_leader(3001)).await;
    let mut client = follower.connect().await;
    let body = (api(ApiKey::AllocateProducerIds).sample_request)(0).unwrap();
    let mut response =
        client.send_and_receive(ApiKey::AllocateProducerIds, 0, &body).await.unwrap();
    // The fake decides it here; the controller of a follower refuses it.
    AllocateProducerIdsResponse::decode(&mut response, 0).unwrap();
    assert!(follower.fakes.forwarded_requests.lock().unwrap().is_empty());
}

/// Others' requests are on the same connection.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_forwarded_request_keeps_peer_connection() {
    let server = Server::start_leader().await;
    let mut peer = server.connect().await;
    // To cluster "", for an API with a version and a body.
    let forwarded_request = |api: i16, version: i16, body: &[u8]| {
        let head = [&[0; 8][..], &[0xff, 0xff], &api.to_be_bytes(), &version.to_be_bytes()];
        [&head.concat(), body].concat()
    };
    // A topic whose name is no UTF-8.
    let unreadable =
        forwarded_request(ApiKey::DeleteTopics as i16, 5, &[2, 2, 0xff, 0, 0, 0, 9, 0]);
    // What a newer node may know.
    let (later_version, later_api) = (ApiKey::DeleteTopics as i16, 9_999);
    for request in [
        unreadable,
        forwarded_request(later_version, 99, &[]),
        forwarded_request(later_api, 0, &[]),
    ] {
        peer.send_request(CALL_KEY, 0, 1, &request).await;
        assert_eq!(peer.receive_frame().await.unwrap().len(), 12, "an offset and no body");
    }
    let valid_request = forwarded_request(ApiKey::UnregisterBroker as i16, 0, &[0, 0, 0, 9, 0]);
    peer.send_request(CALL_KEY, 0, 2, &valid_request).await;
    assert!(peer.receive_frame().await.unwrap().len() > 12);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn empty_leader_response_becomes_unknown_outcome() {
    let follower = Server::with_state(Settings::default(), state_with_leader(3001)).await;
    *follower.fakes.forward_response.lock().unwrap() = Some(Bytes::from_static(&[0; 8]));
    let mut client = follower.connect().await;
    let response =
        client.send_and_receive(ApiKey::UnregisterBroker, 0, &[0, 0, 0, 9, 0]).await.unwrap();
    let text = (api(ApiKey::UnregisterBroker).read_response)(response, 0).unwrap();
    assert!(text.contains(&*refusal::no_response_from_leader().text), "{text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forwarded_garbage_closes_peer_connection() {
    let settings = Settings {
        identity: NodeIdentity { cluster_id: "one".to_owned(), ..NodeIdentity::default() },
        ..Settings::default()
    };
    let server = Server::with_state(settings, state_with_leader(3000)).await;
    let mut other_cluster = BytesMut::new();
    other_cluster.put_slice(b"\0\x03two\0\0\0\0\0\0\xff\xff\0\x40\0\0\0\0\0\x09\0");
    for (index, body) in [&[][..], &[0, 9], &other_cluster].into_iter().enumerate() {
        let mut peer = server.connect().await;
        peer.send_request(CALL_KEY, 0, 1, body).await;
        assert_eq!(peer.receive_frame().await, None);
        server.wait_for_closed_connections(CloseReason::Peer, index as u64 + 1).await;
    }
}
