//! Two controllers that answer like Apache's, from a log that the test writes. They record every request.

use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{
    ApiKey, ApiVersionsResponse, BrokerId, DescribeClusterResponse, DescribeQuorumResponse,
    FetchRequest, FetchResponse, FetchSnapshotRequest, FetchSnapshotResponse, ResponseHeader,
    api_versions_response, describe_quorum_response, fetch_response, fetch_snapshot_response,
};
use kafka_protocol::protocol::{Decodable, Encodable, decode_request_header_from_buffer};
use yakt::internals::feed::metadata_log::join;
use yakt::internals::feed::snapshot_file::{self, SnapshotHeader, SnapshotId};
use yakt::internals::system::clock::SystemClock;
use yakt_core::base::time_and_random::Clock;
use yakt_core::image::Image;
use yakt_core::records::Record;
use yakt_core::records::batch::Batch;

pub(super) const CLUSTER_ID: &str = "observed";
/// That of Kafka 3.9.
pub(super) const METADATA_VERSION: i16 = 21;
const VOTERS: [i32; 2] = [3001, 3002];
/// A snapshot is sent in several parts.
const CHUNK_BYTES: usize = 200;

/// The APIs that it answers. It offers Vote and CreateTopics as well, and like Apache's controller no Metadata.
pub(super) const READS: [(ApiKey, i16); 5] = [
    (ApiKey::Fetch, 17),
    (ApiKey::ApiVersions, 0),
    (ApiKey::DescribeQuorum, 2),
    (ApiKey::FetchSnapshot, 1),
    (ApiKey::DescribeCluster, 1),
];

pub(super) struct MockQuorum {
    pub(super) addresses: Vec<String>,
    state: Arc<Mutex<MockState>>,
}

#[derive(Default)]
pub(super) struct MockState {
    pub(super) batches: Vec<Batch>,
    pub(super) high_watermark: i64,
    /// The log before it is deleted.
    snapshot: Option<(SnapshotId, Bytes)>,
    epoch: i32,
    /// An index of [`VOTERS`].
    leader: usize,
    ports: Vec<u16>,
    /// The controllers, by index, that close each connection.
    pub(super) stopped: BTreeSet<usize>,
    /// They answer only ApiVersions, as before a login.
    pub(super) requires_login: bool,
    /// The error code of each Fetch.
    pub(super) fetch_error: i16,
    /// The brokers that fetch.
    pub(super) brokers: Vec<i32>,
    /// Those that have fetched last ten seconds ago. A broker that is in both lists has replaced its directory.
    pub(super) silent_brokers: Vec<i32>,
    /// How far the times of new records are in the past.
    pub(super) record_age_ms: i64,
    /// The API key and the version of all requests, and the replica ids in them.
    pub(super) requests: BTreeSet<(i16, i16)>,
    pub(super) replica_ids: BTreeSet<i32>,
    pub(super) fetch_count: usize,
}

impl MockQuorum {
    pub(super) fn start() -> Self {
        let listeners = VOTERS.map(|_| TcpListener::bind("127.0.0.1:0").unwrap());
        let ports: Vec<_> = listeners.iter().map(|it| it.local_addr().unwrap().port()).collect();
        let addresses = ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
        let state = Arc::new(Mutex::new(MockState { epoch: 1, ports, ..MockState::default() }));
        for (index, listener) in listeners.into_iter().enumerate() {
            let state = Arc::clone(&state);
            thread::spawn(move || {
                for stream in listener.incoming().flatten() {
                    let state = Arc::clone(&state);
                    thread::spawn(move || serve(index, stream, &state));
                }
            });
        }
        Self { addresses, state }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, MockState> {
        self.state.lock().unwrap()
    }

    /// Returns the new high watermark.
    pub(super) fn commit(&self, records: &[Record]) -> i64 {
        let mut state = self.state();
        state.append(records);
        state.high_watermark = state.end_offset();
        state.high_watermark
    }
}

impl MockState {
    pub(super) fn end_offset(&self) -> i64 {
        self.batches.last().map_or(0, Batch::next_offset)
    }

    pub(super) fn append(&mut self, records: &[Record]) {
        let (offset, time) = (self.end_offset(), SystemClock::new().now() - self.record_age_ms);
        self.batches
            .push(Batch::build(offset, self.epoch, time, METADATA_VERSION, records).unwrap());
    }

    /// The leader stops, and the other controller leads without the records that were not committed.
    pub(super) fn fail_over(&mut self) {
        let high_watermark = self.high_watermark;
        self.batches.retain(|batch| batch.next_offset() <= high_watermark);
        self.stopped = BTreeSet::from([self.leader]);
        (self.leader, self.epoch) = (1 - self.leader, self.epoch + 1);
    }

    /// Replaces the whole log by a snapshot.
    pub(super) fn delete_log(&mut self) {
        let mut image = Image::default();
        self.batches.iter().for_each(|batch| image.apply_batch(batch, &[]).unwrap());
        let id = SnapshotId { epoch: image.last_epoch(), end_offset: image.end_offset() };
        let directory = tempfile::tempdir().unwrap();
        let (path, header) = (directory.path().join("snapshot"), SnapshotHeader::of(&image));
        snapshot_file::write(&path, id, &header, METADATA_VERSION, image.snapshot_records())
            .unwrap();
        self.snapshot = Some((id, std::fs::read(path).unwrap().into()));
    }

    fn fetch(&mut self, index: usize, request: &FetchRequest) -> FetchResponse {
        self.replica_ids.insert(request.replica_state.replica_id.0);
        self.fetch_count += 1;
        if request.cluster_id.as_ref().is_some_and(|id| id.as_str() != CLUSTER_ID) {
            return FetchResponse::default().with_error_code(104);
        }
        let (wanted, leader) = (&request.topics[0].partitions[0], BrokerId(VOTERS[self.leader]));
        let mut partition =
            fetch_response::PartitionData::default().with_high_watermark(self.high_watermark);
        (partition.current_leader.leader_id, partition.current_leader.leader_epoch) =
            (leader, self.epoch);
        let snapshot = self.snapshot.as_ref().filter(|(id, _)| wanted.fetch_offset < id.end_offset);
        if wanted.current_leader_epoch != self.epoch || index != self.leader {
            partition.error_code = if index == self.leader { 74 } else { 6 };
        } else if let Some((id, _)) = snapshot {
            (partition.snapshot_id.epoch, partition.snapshot_id.end_offset) =
                (id.epoch, id.end_offset);
        } else if wanted.fetch_offset > self.end_offset() {
            partition.diverging_epoch.epoch = self.epoch;
        } else {
            let first =
                self.batches.partition_point(|batch| batch.base_offset() < wanted.fetch_offset);
            partition.records = Some(join(&self.batches[first..]));
        }
        let endpoint = fetch_response::NodeEndpoint::default()
            .with_node_id(leader)
            .with_host("127.0.0.1".into())
            .with_port(self.ports[self.leader].into());
        let topic =
            fetch_response::FetchableTopicResponse::default().with_partitions(vec![partition]);
        let response = FetchResponse::default().with_error_code(self.fetch_error);
        response.with_responses(vec![topic]).with_node_endpoints(vec![endpoint])
    }

    fn fetch_snapshot(&mut self, request: &FetchSnapshotRequest) -> FetchSnapshotResponse {
        self.replica_ids.insert(request.replica_id.0);
        let (file, position) =
            (&self.snapshot.as_ref().unwrap().1, request.topics[0].partitions[0].position);
        let chunk = file.slice(position as usize..file.len().min(position as usize + CHUNK_BYTES));
        let partition = fetch_snapshot_response::PartitionSnapshot::default()
            .with_size(file.len() as i64)
            .with_position(position)
            .with_unaligned_records(chunk);
        let topic =
            fetch_snapshot_response::TopicSnapshot::default().with_partitions(vec![partition]);
        FetchSnapshotResponse::default().with_topics(vec![topic])
    }

    /// The clock of the leader is far behind that of the observer.
    fn describe_quorum(&self, index: usize) -> DescribeQuorumResponse {
        use describe_quorum_response::{Listener, Node, PartitionData, ReplicaState, TopicData};
        let row = |id: &i32| {
            let is_stopped = self.stopped.iter().any(|index| VOTERS[*index] == *id);
            let time = if is_stopped { 1_000 } else { 100_000 };
            let row = ReplicaState::default().with_replica_id(BrokerId(*id));
            row.with_log_end_offset(self.end_offset())
                .with_last_fetch_timestamp(time)
                .with_last_caught_up_timestamp(time)
        };
        let silent_row = |id: &i32| row(id).with_last_fetch_timestamp(90_000);
        let partition = PartitionData::default()
            .with_error_code(if index == self.leader { 0 } else { 6 })
            .with_leader_id(BrokerId(VOTERS[self.leader]))
            .with_leader_epoch(self.epoch)
            .with_high_watermark(self.high_watermark)
            .with_current_voters(VOTERS.iter().map(row).collect())
            .with_observers(
                self.brokers
                    .iter()
                    .map(row)
                    .chain(self.silent_brokers.iter().map(silent_row))
                    .collect(),
            );
        let node = |(id, port): (&i32, &u16)| {
            let listener =
                Listener::default().with_name("CONTROLLER".into()).with_host("127.0.0.1".into());
            Node::default()
                .with_node_id(BrokerId(*id))
                .with_listeners(vec![listener.with_port(*port)])
        };
        DescribeQuorumResponse::default()
            .with_topics(vec![TopicData::default().with_partitions(vec![partition])])
            .with_nodes(VOTERS.iter().zip(&self.ports).map(node).collect())
    }
}

fn api_versions() -> ApiVersionsResponse {
    let apis = READS.into_iter().chain([(ApiKey::Vote, 1), (ApiKey::CreateTopics, 7)]);
    let row = |(key, version): (ApiKey, i16)| {
        api_versions_response::ApiVersion::default()
            .with_api_key(key as i16)
            .with_max_version(version)
    };
    ApiVersionsResponse::default().with_api_keys(apis.map(row).collect())
}

#[expect(clippy::disallowed_methods, reason = "a Fetch without records waits")]
fn serve(index: usize, mut stream: TcpStream, state: &Mutex<MockState>) -> io::Result<()> {
    loop {
        let mut length = [0; 4];
        stream.read_exact(&mut length)?;
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        stream.read_exact(&mut frame)?;
        let number = |at: usize| i16::from_be_bytes([frame[at], frame[at + 1]]);
        let (key, version) = (number(0), number(2));
        if key == ApiKey::Fetch as i16 {
            thread::sleep(Duration::from_millis(10));
        }
        let mut state = state.lock().unwrap();
        state.requests.insert((key, version));
        let api = READS.iter().find(|(api, _)| *api as i16 == key);
        let api = api.filter(|(api, _)| !state.requires_login || *api == ApiKey::ApiVersions);
        let Some((api, _)) = api.filter(|_| !state.stopped.contains(&index)) else { return Ok(()) };
        let (mut body, mut response) = (Bytes::from(frame), BytesMut::new());
        let header = decode_request_header_from_buffer(&mut body).unwrap();
        let header = ResponseHeader::default().with_correlation_id(header.correlation_id);
        header.encode(&mut response, api.response_header_version(version)).unwrap();
        let out = &mut response;
        match api {
            ApiKey::Fetch => state
                .fetch(index, &Decodable::decode(&mut body, version).unwrap())
                .encode(out, version),
            ApiKey::FetchSnapshot => state
                .fetch_snapshot(&Decodable::decode(&mut body, version).unwrap())
                .encode(out, version),
            ApiKey::DescribeQuorum => state.describe_quorum(index).encode(out, version),
            ApiKey::DescribeCluster => DescribeClusterResponse::default()
                .with_cluster_id(CLUSTER_ID.into())
                .encode(out, version),
            _ => api_versions().encode(out, version),
        }
        .unwrap();
        drop(state);
        stream.write_all(&[&(response.len() as u32).to_be_bytes(), &response[..]].concat())?;
    }
}
