//! Tests invalid requests of brokers and observers, and their requests during controller failures. The controller sends
//! Kafka's response and keeps serving other clients. If an operator should investigate, it logs one line with the sender
//! and the cause.
//!
//! For rows that name no test, `bad_requests_get_kafka_errors_and_log_once` sends the request to a running node
//! three times, while another broker keeps sending heartbeats.
//!
//! | bad input | response | in the log | tested by |
//! |---|---|---|---|
//! | wrong cluster id: registration, Fetch, FetchSnapshot | INCONSISTENT_CLUSTER_ID | both ids | |
//! | node id of a live broker | DUPLICATE_BROKER_REGISTRATION | the broker | |
//! | node id of a controller | INVALID_REGISTRATION; as a replica DUPLICATE_BROKER_REGISTRATION, and no leader | the id | |
//! | log directory of another broker | INVALID_REGISTRATION | both | |
//! | feature range without the finalized level, missing features | UNSUPPORTED_VERSION | feature and range | |
//! | stale broker epoch: heartbeat, AlterPartition, AllocateProducerIds, AssignReplicasToDirs | STALE_BROKER_EPOCH | both epochs | |
//! | heartbeat of a broker that is not registered | STALE_BROKER_EPOCH | the id | |
//! | stale leader epoch | FENCED_LEADER_EPOCH, and the leader | nothing: brokers recover by themselves | |
//! | future leader epoch | UNKNOWN_LEADER_EPOCH | nothing | |
//! | future fetch offset, or one of another history | no records; the fetch is delayed, because the broker would truncate records that the controller lacks | an error | `diverged_broker_gets_no_records` |
//! | … by a replica that an operator has admitted | the diverging epoch, only at its startup | | `admitted_broker_truncates_only_at_startup` |
//! | registrations of other brokers meanwhile | INVALID_REGISTRATION | the diverged broker | `registrations_are_refused_while_a_broker_has_diverged` |
//! | unknown directory, assigned | none: it counts as failed, the broker leaves the ISR | the batch, with its writer | `replica_is_assigned_to_reported_directory` |
//! | unknown directory, reported as failed | none | nothing | |
//! | envelope with a broken inner frame, an unknown API, no principal | UNSUPPORTED_VERSION, PRINCIPAL_DESERIALIZATION_FAILURE | the forwarding broker | `invalid_envelopes_return_error_codes` |
//! | observer that never reads | its connection waits, then is closed | | `non_reading_client_does_not_block_others`, `client_that_never_reads_is_closed`, `compat/cases/crowd` |
//! | ten thousand fetches at once | each gets its response | | `compat/cases/crowd` |
//! | newly elected leader | fetches are delayed, uncommitted records are not served | the leader | `leader_before_barrier_returns_empty_responses`, `delayed_fetch_resumes_after_leader_barrier`, `resync_timeout_fails_waiting_requests` |
//! | isolated leader | brokers' connections are closed, writes refused | out of contact | `leader_without_quorum_closes_connections`, `isolated_leader_closes_only_broker_connections`, `leader_without_majority_rejects_writes`, `lost_quorum_contact_fails_requests_immediately`, `compat/cases/brokers-three` |
//! | election in progress | NOT_LEADER_OR_FOLLOWER, NOT_CONTROLLER, after a delay; Metadata waits a second for a leader | the leader | `leadership_errors_are_delayed_except_fenced_epoch`, `delayed_error_completes_on_leader_election`, `metadata_waits_for_a_leader` |

use std::path::Path;

use bytes::Bytes;
use kafka_protocol::messages::alter_partition_request::TopicData;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_snapshot_request::{PartitionSnapshot, TopicSnapshot};
use kafka_protocol::messages::{
    AllocateProducerIdsRequest, AlterPartitionRequest, AssignReplicasToDirsRequest,
    BrokerHeartbeatRequest, BrokerId, BrokerRegistrationRequest, EnvelopeRequest, FetchRequest,
    FetchResponse, FetchSnapshotRequest, TopicName, UnregisterBrokerRequest,
};
use kafka_protocol::protocol::StrBytes;
use testkit::broker::heartbeat_request;
use testkit::node::{CLUSTER, Node, encode_request};
use yakt_core::base::ids::{METADATA_TOPIC, METADATA_TOPIC_ID, Uuid};

use super::requests::{self, broker_directory_id};
use crate::binary::start_standalone;

const NODE: i32 = 3000;
/// A broker whose registration is rejected.
const REJECTED_BROKER: i32 = 7;
/// Lives through all of it.
const HEALTHY_BROKER: i32 = 1;
/// How often each is sent.
const REPETITIONS: usize = 3;

/// A running node with a broker.
struct Fixture {
    node: Node,
    /// The broker's.
    broker_epoch: i64,
    leader_epoch: i32,
}

impl Fixture {
    fn start(directory: &Path) -> Self {
        // A slow machine causes unrelated warnings about slow votes and controller pauses.
        let log_level =
            "info,openraft=error,yakt::quorum=error,yakt::controller::quorum_controller=error";
        let node = start_standalone(directory, log_level, "");
        let registration_response = node.send_request(&registration_request(HEALTHY_BROKER), 4);
        assert_eq!(registration_response.error_code, 0);
        let stale_response = node.send_request(&fetch_request(0, 0), 17);
        let fixture = Self {
            node,
            broker_epoch: registration_response.broker_epoch,
            leader_epoch: stale_response.responses[0].partitions[0].current_leader.leader_epoch,
        };
        fixture.assert_healthy();
        fixture
    }

    fn heartbeat_request(&self) -> BrokerHeartbeatRequest {
        heartbeat_request(HEALTHY_BROKER, self.broker_epoch)
    }

    /// The broker still works, and a correct request succeeds where the wrong one was refused.
    fn assert_healthy(&self) {
        let response = self.node.send_request(&self.heartbeat_request(), 1);
        assert_eq!((response.error_code, response.is_fenced), (0, false));
        assert_eq!(self.send_fetch(|_| {}), 0);
        let unregister =
            UnregisterBrokerRequest::default().with_broker_id(BrokerId(REJECTED_BROKER));
        assert_eq!(self.node.forward_request(&unregister, 0, "alice").error_code, 102);
    }

    fn send_registration(&self, corrupt: impl FnOnce(&mut BrokerRegistrationRequest)) -> i16 {
        let mut request = registration_request(REJECTED_BROKER);
        corrupt(&mut request);
        self.node.send_request(&request, 4).error_code
    }

    fn send_fetch(&self, corrupt: impl FnOnce(&mut FetchRequest)) -> i16 {
        let mut request = fetch_request(self.leader_epoch, 0);
        corrupt(&mut request);
        fetch_error_code(&self.node.send_request(&request, 17))
    }

    fn send_envelope(&self, request: Bytes) -> i16 {
        self.node.forward_bytes(request, "alice").error_code
    }
}

/// The error of the whole, or of its partition.
fn fetch_error_code(response: &FetchResponse) -> i16 {
    let partition = response.responses.first().map(|topic| &topic.partitions[0]);
    partition.map_or(response.error_code, |partition| partition.error_code)
}

pub(super) fn registration_request(id: i32) -> BrokerRegistrationRequest {
    requests::broker_registration(id, CLUSTER, Uuid::from_u128(id as u128))
}

fn fetch_request(epoch: i32, offset: i64) -> FetchRequest {
    let partition = FetchPartition::default()
        .with_current_leader_epoch(epoch)
        .with_fetch_offset(offset)
        .with_last_fetched_epoch(if offset == 0 { 0 } else { epoch });
    let topic =
        FetchTopic::default().with_topic_id(METADATA_TOPIC_ID).with_partitions(vec![partition]);
    let mut request = FetchRequest::default().with_max_bytes(1 << 20).with_topics(vec![topic]);
    request.replica_state.replica_id = BrokerId(REJECTED_BROKER);
    request
}

fn fetch_partition_mut(request: &mut FetchRequest) -> &mut FetchPartition {
    &mut request.topics[0].partitions[0]
}

/// A bad request and what becomes of it.
struct BadRequest {
    name: &'static str,
    send: fn(&Fixture) -> i16,
    error_code: i16,
    /// Words of the one line in the log; none: there is no line.
    log_fragments: &'static [&'static str],
}

const fn bad_request(
    name: &'static str,
    send: fn(&Fixture) -> i16,
    error_code: i16,
    log_fragments: &'static [&'static str],
) -> BadRequest {
    BadRequest { name, send, error_code, log_fragments }
}

const REGISTRATION_REFUSED: &str = "BrokerRegistration of broker 7 at 127.0.0.1 is refused";

const BAD_REQUESTS: &[BadRequest] = &[
    bad_request(
        "registration in another cluster",
        |fixture| {
            fixture.send_registration(|request| {
                request.cluster_id = StrBytes::from_static_str("another")
            })
        },
        104,
        &[REGISTRATION_REFUSED, "InconsistentClusterId", CLUSTER, "another"],
    ),
    bad_request(
        "fetch of another cluster",
        |fixture| fixture.send_fetch(|request| request.cluster_id = Some("another".into())),
        104,
        &[
            "Fetch of client \"broker\" at 127.0.0.1 is refused",
            "InconsistentClusterId",
            CLUSTER,
            "another",
        ],
    ),
    bad_request(
        "snapshot of another cluster",
        |fixture| {
            let other_cluster = Some("another".into());
            let request = FetchSnapshotRequest::default().with_cluster_id(other_cluster);
            fixture.node.send_request(&request, 1).error_code
        },
        104,
        &[
            "FetchSnapshot of client \"broker\" at 127.0.0.1 is refused",
            "InconsistentClusterId",
            "another",
        ],
    ),
    bad_request(
        "id of a live broker",
        |fixture| fixture.send_registration(|request| request.broker_id = BrokerId(HEALTHY_BROKER)),
        101,
        &["BrokerRegistration of broker 1 at 127.0.0.1 is refused", "DuplicateBrokerRegistration"],
    ),
    bad_request(
        "id of a controller",
        |fixture| fixture.send_registration(|request| request.broker_id = BrokerId(NODE)),
        119,
        &[
            "BrokerRegistration of broker 3000 at 127.0.0.1 is refused",
            "belongs to controller 3000",
        ],
    ),
    bad_request(
        "replica with the id of a controller",
        |fixture| fixture.send_fetch(|request| request.replica_state.replica_id = BrokerId(NODE)),
        101,
        &[
            "Fetch of client \"broker\" at 127.0.0.1 is refused",
            "Broker id 3000 belongs to controller",
        ],
    ),
    bad_request(
        "directory of another broker",
        |fixture| {
            fixture.send_registration(|request| {
                request.log_dirs = vec![broker_directory_id(HEALTHY_BROKER)]
            })
        },
        119,
        &[REGISTRATION_REFUSED, "Broker 1 is already registered with directory"],
    ),
    bad_request(
        "feature range without the finalized level",
        |fixture| {
            fixture.send_registration(|request| request.features[0].max_supported_version = 29)
        },
        35,
        &[REGISTRATION_REFUSED, "UnsupportedVersion", "metadata.version", "29"],
    ),
    bad_request(
        "feature that is finalized, and not named",
        |fixture| {
            fixture.send_registration(|request| {
                request.broker_id = BrokerId(REJECTED_BROKER + 1);
                request.features.retain(|feature| &*feature.name != "group.version");
            })
        },
        35,
        &[
            "BrokerRegistration of broker 8 at 127.0.0.1 is refused",
            "UnsupportedVersion",
            "group.version",
        ],
    ),
    bad_request(
        "stale epoch: heartbeat",
        |fixture| {
            let stale_heartbeat =
                fixture.heartbeat_request().with_broker_epoch(fixture.broker_epoch - 1);
            fixture.node.send_request(&stale_heartbeat, 1).error_code
        },
        77,
        &["BrokerHeartbeat of broker 1 at 127.0.0.1 is refused", "StaleBrokerEpoch"],
    ),
    bad_request(
        "stale epoch: ISR",
        |fixture| {
            let request = AlterPartitionRequest::default()
                .with_broker_id(BrokerId(HEALTHY_BROKER))
                .with_broker_epoch(fixture.broker_epoch - 1)
                .with_topics(vec![TopicData::default()]);
            fixture.node.send_request(&request, 3).error_code
        },
        77,
        &["AlterPartition of broker 1 at 127.0.0.1 is refused", "StaleBrokerEpoch"],
    ),
    bad_request(
        "stale epoch: producer ids",
        |fixture| {
            let request = AllocateProducerIdsRequest::default()
                .with_broker_id(BrokerId(HEALTHY_BROKER))
                .with_broker_epoch(fixture.broker_epoch - 1);
            fixture.node.send_request(&request, 0).error_code
        },
        77,
        &["AllocateProducerIds of broker 1 at 127.0.0.1 is refused", "StaleBrokerEpoch"],
    ),
    bad_request(
        "stale epoch: directories",
        |fixture| {
            let request = AssignReplicasToDirsRequest::default()
                .with_broker_id(BrokerId(HEALTHY_BROKER))
                .with_broker_epoch(fixture.broker_epoch - 1);
            fixture.node.send_request(&request, 0).error_code
        },
        77,
        &["AssignReplicasToDirs of broker 1 at 127.0.0.1 is refused", "StaleBrokerEpoch"],
    ),
    bad_request(
        "heartbeat of nobody",
        |fixture| {
            let request = fixture.heartbeat_request().with_broker_id(BrokerId(REJECTED_BROKER));
            fixture.node.send_request(&request, 1).error_code
        },
        77,
        &["BrokerHeartbeat of broker 7 at 127.0.0.1 is refused", "StaleBrokerEpoch"],
    ),
    bad_request(
        "stale leader epoch",
        |fixture| {
            fixture.send_fetch(|request| fetch_partition_mut(request).current_leader_epoch = 0)
        },
        74,
        &[],
    ),
    bad_request(
        "leader epoch to come",
        |fixture| {
            fixture.send_fetch(|request| fetch_partition_mut(request).current_leader_epoch += 1)
        },
        75,
        &[],
    ),
    bad_request(
        "future fetch offset",
        |fixture| {
            let mut request = fetch_request(fixture.leader_epoch, 1_000_000);
            request.replica_state.replica_id = BrokerId(REJECTED_BROKER + 1); // which has not fetched before
            let response = fixture.node.send_request(&request, 17);
            let partition = &response.responses[0].partitions[0];
            assert_eq!((partition.diverging_epoch.epoch, partition.high_watermark), (-1, -1));
            fetch_error_code(&response)
        },
        0,
        &["Broker 8 is ahead of the controllers", "offset 1000000"],
    ),
    bad_request(
        "negative fetch offset",
        |fixture| fixture.send_fetch(|request| fetch_partition_mut(request).fetch_offset = -1),
        42,
        &["Fetch of client \"broker\" at 127.0.0.1 is refused", "InvalidRequest"],
    ),
    bad_request(
        "another topic's fetch",
        |fixture| fixture.send_fetch(|request| request.topics[0].topic_id = Uuid::from_u128(5)),
        42,
        &["Fetch of client \"broker\" at 127.0.0.1 is refused", "InvalidRequest"],
    ),
    bad_request(
        "snapshot that is not there",
        |fixture| {
            let partition =
                PartitionSnapshot::default().with_current_leader_epoch(fixture.leader_epoch);
            let topic = TopicSnapshot::default()
                .with_name(TopicName(METADATA_TOPIC.into()))
                .with_partitions(vec![partition]);
            let request = FetchSnapshotRequest::default().with_topics(vec![topic]);
            fixture.node.send_request(&request, 1).topics[0].partitions[0].error_code
        },
        98,
        &[],
    ),
    bad_request(
        "unknown directory that failed",
        |fixture| {
            let heartbeat = fixture.heartbeat_request();
            let offline_dir_heartbeat = heartbeat.with_offline_log_dirs(vec![Uuid::from_u128(777)]);
            fixture.node.send_request(&offline_dir_heartbeat, 1).error_code
        },
        0,
        &[],
    ),
    bad_request(
        "envelope with an unknown API inside",
        |fixture| {
            fixture.send_envelope(Bytes::from_static(&[3, 0xe7, 0, 0, 0, 0, 0, 1, 0xff, 0xff]))
        },
        35,
        &["Envelope of client \"broker\" at 127.0.0.1 is refused", "its API is unknown"],
    ),
    bad_request(
        "envelope with half a request",
        |fixture| {
            let frame = encode_request(&UnregisterBrokerRequest::default(), 0);
            fixture.send_envelope(frame.slice(..frame.len() - 2))
        },
        35,
        &["Envelope of client \"broker\" at 127.0.0.1 is refused", "UnregisterBroker"],
    ),
    bad_request(
        "envelope without a request",
        |fixture| fixture.send_envelope(Bytes::new()),
        35,
        &["Envelope of client \"broker\" at 127.0.0.1 is refused", "header"],
    ),
    bad_request(
        "envelope without a principal",
        |fixture| {
            let request = encode_request(&UnregisterBrokerRequest::default(), 0);
            let envelope = EnvelopeRequest::default()
                .with_request_data(request)
                .with_client_host_address(Bytes::from_static(&[127, 0, 0, 1]));
            fixture.node.send_request(&envelope, 0).error_code
        },
        97,
        &[
            "Envelope of client \"broker\" at 127.0.0.1 is refused",
            "PrincipalDeserializationFailure",
        ],
    ),
    bad_request(
        "envelope around a request that no broker passes on",
        |fixture| fixture.send_envelope(encode_request(&fetch_request(0, 0), 17)),
        42,
        &["Envelope of client \"broker\" at 127.0.0.1 is refused", "Fetch is not forwarded"],
    ),
];

#[test]
fn bad_requests_get_kafka_errors_and_log_once() {
    let directory = tempfile::tempdir().unwrap();
    let fixture = Fixture::start(directory.path());
    for BadRequest { name, send, error_code: code, .. } in BAD_REQUESTS {
        for _ in 0..REPETITIONS {
            assert_eq!(send(&fixture), *code, "{name}");
        }
        fixture.assert_healthy();
    }
    let log = fixture.node.stop();
    let mut warnings = log.lines().filter(|line| line.contains(" WARN ") || line.contains("ERROR"));
    let first_warning = warnings.next().unwrap_or_default();
    assert!(
        first_warning.contains("UnregisterBroker of broker 7"),
        "the request of assert_healthy that is refused: {first_warning}"
    );
    for BadRequest { name, log_fragments, .. } in
        BAD_REQUESTS.iter().filter(|case| !case.log_fragments.is_empty())
    {
        let line = warnings.next().unwrap_or_else(|| panic!("{name}: nothing is said"));
        for fragment in *log_fragments {
            assert!(line.contains(fragment), "{name}: {fragment} is not in {line}");
        }
    }
    assert_eq!(warnings.next(), None, "each is told once");
}

/// Every test that the table at the top of this file names must exist.
#[test]
fn doc_table_names_existing_tests() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let source = std::fs::read_to_string(root.join(file!())).unwrap();
    let rows = source.lines().filter(|line| line.starts_with("//! |"));
    let names = rows.flat_map(|row| row.split('`').skip(1).step_by(2));
    let code = read_sources(&root.join("src")) + &read_sources(&root.join("tests"));
    let mut count = 0;
    for name in names {
        let is_case = name.starts_with("compat/") && root.join(name).is_dir();
        assert!(is_case || code.contains(&format!("fn {name}(")), "{name}");
        count += 1;
    }
    assert!(count > 15, "{count}");
}

/// All Rust files below a folder, one behind the other.
fn read_sources(folder: &Path) -> String {
    let entries = std::fs::read_dir(folder).unwrap().map(Result::unwrap);
    let texts = entries.map(|entry| match entry.path() {
        path if path.is_dir() => read_sources(&path),
        path if path.extension().is_some_and(|extension| extension == "rs") => {
            std::fs::read_to_string(path).unwrap()
        }
        _ => String::new(),
    });
    texts.collect()
}
