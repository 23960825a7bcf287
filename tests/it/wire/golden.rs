//! Sends the listener the requests that real brokers, tools and clients sent to Apache Kafka 4.3.1.

use bytes::Bytes;
use yakt::internals::wire::frame::RequestFrameHeader;
use yakt_core::api::TABLE;
use yakt_core::api::message_schemas;
use yakt_core::base::ids::ApiKey;

use super::apis::api;
use super::server::Server;

/// One recorded request.
struct RecordedRequest {
    /// A broker's listener was asked, not a controller's.
    is_sent_to_broker: bool,
    /// Kafka answered it; else it closed the connection, or said nothing.
    has_response: bool,
    api_key: i16,
    version: i16,
    frame: Bytes,
}

fn recorded_requests() -> Vec<RecordedRequest> {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/golden/requests.txt");
    let text = std::fs::read_to_string(path).unwrap();
    text.lines().map(parse_recorded_request).collect()
}

fn parse_recorded_request(line: &str) -> RecordedRequest {
    let [listener, outcome, key, version, hex] = line.split(' ').collect::<Vec<_>>()[..] else {
        panic!("five words a line: {line}");
    };
    let byte = |index: usize| u8::from_str_radix(&hex[index..index + 2], 16).unwrap();
    RecordedRequest {
        is_sent_to_broker: listener == "broker",
        has_response: outcome == "answered",
        api_key: key.parse().unwrap(),
        version: version.parse().unwrap(),
        frame: (0..hex.len()).step_by(2).map(byte).collect(),
    }
}

/// Sent to see what is answered to a version to come; by now it has come, with another body.
fn is_version_probe(key: i16, version: i16) -> bool {
    key == ApiKey::ApiVersions as i16 && version > 4
}

/// The versions that Kafka answers and the wire crate cannot read.
const UNSUPPORTED_BY_CRATE: [(ApiKey, i16); 1] = [(ApiKey::AddRaftVoter, 1)];

#[test]
fn recorded_requests_decode_and_round_trip() {
    let mut count = 0;
    for RecordedRequest { api_key: key, version, mut frame, has_response, .. } in
        recorded_requests()
    {
        let head = RequestFrameHeader::take(&mut frame).unwrap();
        assert_eq!((head.key, head.version), (key, version));
        if !has_response || is_version_probe(key, version) {
            continue;
        }
        let key = ApiKey::try_from(key).unwrap();
        message_schemas::check_body(key, version, &frame)
            .unwrap_or_else(|error| panic!("{key:?} {version}: {error}: {frame:02x?}"));
        if UNSUPPORTED_BY_CRATE.contains(&(key, version)) {
            continue;
        }
        let encoded_body = (api(key).reencode_request)(frame.clone(), version);
        let encoded_body =
            encoded_body.unwrap_or_else(|error| panic!("{key:?} {version}: {error}"));
        assert_eq!(
            encoded_body, frame,
            "{key:?} {version} is not written as Kafka's client wrote it"
        );
        count += 1;
    }
    assert!(count > 350, "{count}");
}

/// Kafka's own clients read these answers; the records in them are other tests' business.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recorded_requests_get_valid_responses() {
    let server = Server::start_with_fetch_server().await;
    let mut client = server.connect().await;
    for RecordedRequest {
        api_key: key,
        version,
        frame,
        has_response,
        is_sent_to_broker: sent_to_broker,
    } in recorded_requests()
    {
        let row = TABLE.iter().find(|row| row.key as i16 == key);
        let Some(row) = row.filter(|row| row.versions.contains(&version)) else {
            continue;
        };
        if is_version_probe(key, version) || (!has_response && !sent_to_broker) {
            continue; // beyond Apache's controller, or one that Kafka has a bug in
        }
        // In one piece: the kernel holds a second one back until the first is acknowledged.
        client.send_bytes(&[&(frame.len() as i32).to_be_bytes(), &frame[..]].concat()).await;
        let mut response = client
            .receive_frame()
            .await
            .unwrap_or_else(|| panic!("{:?} {version} closed the connection", row.key));
        assert_eq!(response.split_to(4), frame.slice(4..8), "the correlation id comes back");
        if row.key.response_header_version(version) == 1 {
            assert_eq!(response.split_to(1), [0].as_slice());
        }
        (api(row.key).read_response)(response, version)
            .unwrap_or_else(|error| panic!("{:?} {version}: {error}", row.key));
    }
}
