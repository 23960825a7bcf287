//! Bytes that are not a valid request close the connection and are counted. Other connections are not affected.

use std::time::Duration;

use yakt_core::base::ids::ApiKey;
use yakt_core::base::metrics::CloseReason;
use yakt_core::settings::Settings;

use super::server::{Server, request_frame, state_with_leader};

const METADATA: i16 = ApiKey::Metadata as i16;

/// Each of these, on a connection of its own, ends that connection for this reason.
fn bad_frames() -> Vec<(&'static str, Vec<u8>, CloseReason)> {
    let with_length = |length: i32, payload: &[u8]| [&length.to_be_bytes(), payload].concat();
    let array_frame = |count: [u8; 4]| request_frame(METADATA, 1, 1, &count);
    let create = ApiKey::CreateTopics as i16;
    vec![
        ("negative length", with_length(-1, &[0; 20]), CloseReason::FrameLength),
        ("least length", with_length(i32::MIN, &[]), CloseReason::FrameLength),
        ("2 GB", with_length(i32::MAX, &[0; 100]), CloseReason::FrameLength),
        ("100 MiB and one", with_length(104_857_601, &[]), CloseReason::FrameLength),
        (
            "an HTTP request",
            b"GET / HTTP/1.1\r\nHost: x\r\n\r\n".to_vec(),
            CloseReason::FrameLength,
        ),
        ("a TLS hello", vec![0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc], CloseReason::FrameLength),
        ("zero length", with_length(0, &[]), CloseReason::Header),
        ("half a header", with_length(5, &[0, 3, 0, 1, 0]), CloseReason::Header),
        (
            "client id too long",
            with_length(10, &[0, 3, 0, 1, 0, 0, 0, 1, 0x7f, 0xff]),
            CloseReason::Header,
        ),
        ("unknown key", request_frame(999, 0, 1, &[]), CloseReason::UnknownApi),
        ("negative key", request_frame(-1, 0, 1, &[]), CloseReason::UnknownApi),
        ("a key that brokers dropped", request_frame(7, 1, 1, &[0; 8]), CloseReason::UnknownApi),
        (
            "unknown version",
            request_frame(METADATA, 14, 1, &[0; 9]),
            CloseReason::UnsupportedVersion,
        ),
        (
            "negative version",
            request_frame(METADATA, -1, 1, &[0; 9]),
            CloseReason::UnsupportedVersion,
        ),
        ("no body", request_frame(METADATA, 1, 1, &[]), CloseReason::Malformed),
        (
            "half a body",
            request_frame(METADATA, 4, 1, &[0, 0, 0, 1, 0, 4, b'n']),
            CloseReason::Malformed,
        ),
        ("2^31 - 1 topics", array_frame([0x7f, 0xff, 0xff, 0xff]), CloseReason::Malformed),
        ("-2 topics", array_frame([0xff, 0xff, 0xff, 0xfe]), CloseReason::Malformed),
        (
            "2^31 - 1 tags",
            { request_frame(METADATA, 12, 1, &[1, 0, 0, 0xff, 0xff, 0xff, 0xff, 0x07]) },
            CloseReason::Malformed,
        ),
        (
            "4 billion topics, compact",
            { request_frame(METADATA, 12, 1, &[0xff, 0xff, 0xff, 0xff, 0x0f, 0, 0, 0]) },
            CloseReason::Malformed,
        ),
        (
            "no UTF-8",
            request_frame(METADATA, 1, 1, &[0, 0, 0, 1, 0, 1, 0xff]),
            CloseReason::Malformed,
        ),
        (
            "null where a name must be",
            { request_frame(create, 4, 1, &[0, 0, 0, 1, 0xff, 0xff, 0, 0, 0, 1, 0, 1]) },
            CloseReason::Malformed,
        ),
        (
            "acks 0 and data",
            {
                request_frame(
                    ApiKey::Produce as i16,
                    3,
                    1,
                    &[0xff, 0xff, 0, 0, 0, 0, 0, 9, 0, 0, 0, 0],
                )
            },
            CloseReason::NoAnswerWanted,
        ),
    ]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bad_frames_close_connection_and_are_counted() {
    let server = Server::start_leader().await;
    let mut other_client = server.connect().await;
    for (name, bytes, reason) in bad_frames() {
        let closed_before = server.metrics.connections_closed(reason);
        let mut client = server.connect().await;
        client.send_bytes(&bytes).await;
        assert_eq!(client.receive_frame().await, None, "{name} was answered");
        server.wait_for_closed_connections(reason, closed_before + 1).await;
        assert!(other_client.is_responsive().await, "after {name}");
    }
    assert_eq!(server.metrics.connections.get(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn max_frame_size_is_configurable() {
    const LONGEST: usize = 17 * 1024 * 1024;
    let settings = Settings { socket_request_max_bytes: LONGEST as i32, ..Settings::default() };
    let server = Server::with_state(settings, state_with_leader(3000)).await;
    // Bytes behind the last field are ignored, so a request may have any length.
    let head = request_frame(ApiKey::ApiVersions as i16, 0, 1, &[]).len() - 4;
    let longest_body = vec![0; LONGEST - head];
    let mut client = server.connect().await;
    assert!(client.send_and_receive(ApiKey::ApiVersions, 0, &longest_body).await.is_some());
    client.send_bytes(&(LONGEST as i32 + 1).to_be_bytes()).await;
    assert_eq!(client.receive_frame().await, None);
    server.wait_for_closed_connections(CloseReason::FrameLength, 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_before_bad_frame_get_responses() {
    let server = Server::start_leader().await;
    for (name, bytes, _) in bad_frames() {
        let mut client = server.connect().await;
        let valid_frame = request_frame(ApiKey::ApiVersions as i16, 0, 5, &[]);
        client.send_bytes(&[valid_frame, bytes].concat()).await;
        assert_eq!(client.receive_correlation_id().await, Some(5), "before {name}");
        assert_eq!(client.receive_frame().await, None, "{name} was answered");
    }
}

/// librdkafka sends such, and Kafka does not look behind the last field.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bytes_after_the_last_field_are_ignored() {
    let server = Server::start_leader().await;
    let mut client = server.connect().await;
    let all_topics = [0xff, 0xff, 0xff, 0xff];
    let plain_response = client.send_and_receive(ApiKey::Metadata, 1, &all_topics).await.unwrap();
    let padded_body = [&all_topics[..], &[7; 100]].concat();
    let response = client.send_and_receive(ApiKey::Metadata, 1, &padded_body).await;
    assert_eq!(response, Some(plain_response));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_senders_are_waited_for() {
    let server = Server::start_leader().await;
    let mut slow_client = server.connect().await;
    for byte in request_frame(ApiKey::ApiVersions as i16, 0, 9, &[]) {
        slow_client.send_bytes(&[byte]).await;
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    assert_eq!(slow_client.receive_correlation_id().await, Some(9));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn random_bytes_never_crash_the_server() {
    let server = Server::start_leader().await;
    let mut state = 7_u32;
    let mut random = move || {
        state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        (state >> 16) as u8
    };
    for round in 0..300_u16 {
        let mut client = server.connect().await;
        // Mostly in a frame, with a key and version that exist, so that it comes as far as it can.
        let garbage: Vec<u8> = (0..random()).map(|_| random() & random()).collect();
        let row = &yakt_core::api::TABLE[usize::from(round) % yakt_core::api::TABLE.len()];
        match round % 4 {
            0 => client.send_bytes(&garbage).await,
            _ => client.send_request(row.key as i16, *row.versions.end(), 1, &garbage).await,
        }
    }
    assert!(server.connect().await.is_responsive().await);
    assert_eq!(server.metrics.connections_closed(CloseReason::Failed), 0);
}
