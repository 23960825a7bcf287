//! Recorded Fetch and FetchSnapshot requests get the answers that Kafka 4.3.1 gave, byte for byte
//! where the answer can be the same.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{
    FetchRequest, FetchResponse, FetchSnapshotRequest, FetchSnapshotResponse, RequestHeader,
    ResponseHeader,
};
use kafka_protocol::protocol::{Decodable, Encodable};
use yakt::internals::feed::PublishedState;
use yakt::internals::feed::fetch::{self, DivergenceStatus, FetchContext, FetchDecision};
use yakt::internals::feed::fetch_snapshot;
use yakt::internals::feed::metadata_log::{self, EpochStart, MetadataLog};
use yakt::internals::feed::snapshot_file::{Snapshot, SnapshotId};
use yakt_core::base::ids::{ApiKey, BrokerId, Endpoint, QuorumView, Uuid, Voter};
use yakt_core::base::time_and_random::Ticks;
use yakt_core::records::batch::{Batch, CutTail};

/// The controller that answered, and how brokers reached it.
const CONTROLLER: i32 = 3000;
const PORT: u16 = 21193;
const CLUSTER: &str = "CNi-Mi4bQci9gi1TsXKryQ";

struct Frame {
    name: String,
    api_key: i16,
    version: i16,
    request: Bytes,
    response: Bytes,
}

fn recorded_frames() -> Vec<Frame> {
    let text = fs::read_to_string(data_path("fetches.jsonl")).unwrap();
    let frame = |(line, text): (usize, &str)| {
        let json: serde_json::Value = serde_json::from_str(text).unwrap();
        let read_i16 = |name: &str| i16::try_from(json[name].as_i64().unwrap()).unwrap();
        let bytes = |name: &str| {
            let hex = json[name].as_str().unwrap();
            let byte = |index| u8::from_str_radix(&hex[index..index + 2], 16).unwrap();
            Bytes::from_iter((0..hex.len()).step_by(2).map(byte))
        };
        let (api, version) = (read_i16("api_key"), read_i16("api_version"));
        let mut request = bytes("request_hex");
        let mut response = bytes("response_hex");
        let key = ApiKey::try_from(api).unwrap();
        RequestHeader::decode(&mut request, key.request_header_version(version)).unwrap();
        ResponseHeader::decode(&mut response, key.response_header_version(version)).unwrap();
        let name = format!("line {}, {}", line + 1, json["scenario"]);
        Frame { name, api_key: api, version, request, response }
    };
    text.lines().enumerate().map(frame).collect()
}

fn data_path(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/data/golden").join(name)
}

fn decode_message<M: Decodable>(mut bytes: Bytes, version: i16) -> M {
    let message = M::decode(&mut bytes, version).unwrap();
    assert!(!bytes.has_remaining());
    message
}

fn encode_message<M: Encodable>(message: &M, version: i16) -> Bytes {
    let mut out = BytesMut::new();
    message.encode(&mut out, version).unwrap();
    out.freeze()
}

/// The controller, leading this epoch, with the recorded log up to `end`.
fn leader_state(epoch: i32, end: i64) -> PublishedState {
    let endpoint = Endpoint { name: "CONTROLLER".into(), host: "127.0.0.1".into(), port: PORT };
    let (id, directory_id) = (BrokerId(CONTROLLER), Uuid::nil());
    let voter = Voter { id, directory_id, endpoints: vec![endpoint] };
    let quorum = QuorumView {
        node_id: CONTROLLER,
        epoch,
        leader: Some(id),
        active: true,
        voters: Arc::new(vec![voter]),
        ..QuorumView::default()
    };
    let mut published_state = PublishedState { quorum, ..PublishedState::default() };
    let log = fs::read(data_path("log/00000000000000000000.log")).unwrap();
    let batches = Batch::split(log.into(), CutTail::Refuse).unwrap();
    let committed_batches = batches.into_iter().take_while(|batch| batch.next_offset() <= end);
    committed_batches.for_each(|batch| published_state.log.push(batch));
    published_state
}

fn fetch_context(version: i16) -> FetchContext<'static> {
    FetchContext {
        version,
        listener: "CONTROLLER",
        cluster_id: CLUSTER,
        now: Ticks::default(),
        fetch_timeout_ms: 2_000,
        awaited_snapshot_end: None,
        fetched_before: false,
        // Kafka treats every replica as admitted.
        trust: DivergenceStatus::Admitted,
    }
}

#[test]
fn recorded_fetches_match_kafka() {
    let mut compared_count = 0;
    for frame in recorded_frames().into_iter().filter(|frame| frame.api_key == ApiKey::Fetch as i16)
    {
        let request: FetchRequest = decode_message(frame.request.clone(), frame.version);
        let expected = drop_partial_batch(decode_message(frame.response.clone(), frame.version));
        let partition = expected.responses.first().map(|topic| topic.partitions[0].clone());
        let partition = partition.unwrap_or_default();
        let state = state_from_response(&partition);
        let actual =
            match fetch::decide_fetch(&request, &state, &fetch_context(frame.version), None) {
                FetchDecision::Answer(response)
                | FetchDecision::Refuse(response, 0, _)
                | FetchDecision::Park(response, _)
                | FetchDecision::Hold(response, _) => response,
                FetchDecision::Records { response, offset, bytes_max, .. } => {
                    let batches = state.log.slice(offset, bytes_max).unwrap();
                    fetch::with_records(response, metadata_log::join(&batches))
                }
                other => panic!("{}: {other:?}", frame.name),
            };
        let actual = with_kafka_offsets(actual, &partition);
        assert_eq!(actual, expected, "{}", frame.name);
        assert_eq!(
            encode_message(&actual, frame.version),
            encode_message(&expected, frame.version),
            "{}",
            frame.name
        );
        compared_count += 1;
    }
    assert_eq!(compared_count, 56);
}

/// Kafka may cut the last batch where the bytes that were asked for end; whole ones come here.
fn drop_partial_batch(mut response: FetchResponse) -> FetchResponse {
    if let Some(topic) = response.responses.first_mut() {
        let records = topic.partitions[0].records.take().unwrap();
        let batches = Batch::split(records, CutTail::Ignore).unwrap();
        topic.partitions[0].records = Some(metadata_log::join(&batches));
    }
    response
}

/// The state in which Kafka gave this answer, as far as the answer shows it.
fn state_from_response(partition: &PartitionData) -> PublishedState {
    let records = partition.records.clone().unwrap_or_default();
    let last_batch = Batch::split(records, CutTail::Refuse).unwrap().pop();
    let end = last_batch.map_or(-1, |batch| batch.next_offset()).max(partition.high_watermark);
    let end = if end < 0 { i64::MAX } else { end };
    let epoch = partition.current_leader.leader_epoch.max(1);
    let mut state = leader_state(epoch, end);
    if partition.snapshot_id.epoch >= 0 {
        let id = SnapshotId {
            epoch: partition.snapshot_id.epoch,
            end_offset: partition.snapshot_id.end_offset,
        };
        state.snapshots = Arc::new(vec![Arc::new(snapshot_file(id, b"content"))]);
    }
    state
}

/// Kafka serves uncommitted records, and its log may begin before its oldest snapshot.
fn with_kafka_offsets(mut actual: FetchResponse, expected: &PartitionData) -> FetchResponse {
    if let Some(topic) = actual.responses.first_mut() {
        let partition = &mut topic.partitions[0];
        partition.log_start_offset = expected.log_start_offset;
        if expected.high_watermark < partition.high_watermark {
            partition.high_watermark = expected.high_watermark;
        }
    }
    actual
}

#[test]
fn recorded_snapshot_fetches_match_kafka() {
    let mut errors = Vec::new();
    for frame in
        recorded_frames().into_iter().filter(|frame| frame.api_key == ApiKey::FetchSnapshot as i16)
    {
        let request: FetchSnapshotRequest = decode_message(frame.request.clone(), frame.version);
        let expected: FetchSnapshotResponse = decode_message(frame.response.clone(), frame.version);
        let recorded_partition = expected.topics.first().map(|topic| topic.partitions[0].clone());
        let epoch = recorded_partition
            .as_ref()
            .map_or(3, |partition| partition.current_leader.leader_epoch);
        let mut state = leader_state(epoch, i64::MAX);
        // Not all of them were asked while the recorded log was written.
        state.log = MetadataLog::without_records(1, [EpochStart { epoch, offset: 0 }]);
        let content = recorded_partition.as_ref().map_or(Bytes::new(), |recorded_partition| {
            recorded_partition.unaligned_records.clone()
        });
        let requested_id = &request.topics[0].partitions[0].snapshot_id;
        let id = SnapshotId { epoch: requested_id.epoch, end_offset: requested_id.end_offset };
        if !frame.name.contains("unknown") {
            state.snapshots = Arc::new(vec![Arc::new(snapshot_file(id, &content))]);
        }
        match fetch_snapshot::decide_snapshot_fetch(&request, &state, &fetch_context(frame.version))
        {
            fetch_snapshot::FetchSnapshotDecision::Piece {
                response,
                snapshot,
                position,
                bytes_max,
            } => {
                let chunk = snapshot.read_at(position, bytes_max).unwrap();
                let actual = fetch_snapshot::with_piece(response, chunk);
                assert_eq!(
                    encode_message(&actual, frame.version),
                    frame.response,
                    "{}",
                    frame.name
                );
            }
            fetch_snapshot::FetchSnapshotDecision::Answer(actual)
            | fetch_snapshot::FetchSnapshotDecision::Refuse(actual, _)
                if expected.error_code > 0 =>
            {
                assert_eq!(
                    encode_message(&actual, frame.version),
                    frame.response,
                    "{}",
                    frame.name
                );
            }
            // Kafka cannot write these: its client gets -1 for all of them.
            fetch_snapshot::FetchSnapshotDecision::Answer(actual) => {
                assert_eq!(expected.error_code, -1, "{}", frame.name);
                errors.push(actual.topics[0].partitions[0].error_code);
            }
            other => panic!("{}: {other:?}", frame.name),
        }
    }
    // Unknown, bootstrap snapshot, unknown, bootstrap snapshot, position, old leader epoch.
    assert_eq!(errors, [98, 98, 98, 98, 99, 74]);
}

fn snapshot_file(id: SnapshotId, content: &[u8]) -> Snapshot {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join(id.file_name()), content).unwrap();
    Snapshot::open(folder.path(), id).unwrap()
}
