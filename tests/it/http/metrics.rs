//! Tests the list of metrics that `/metrics` exposes, and the listener that serves only monitoring.

use serde_json::json;
use yakt_core::base::ids::BrokerId;
use yakt_core::settings::listeners::HttpListener;

use super::client::{Client, send_raw_request};
use super::node::Node;
use crate::requests;

/// Gauges of `kafka.<domain>:type=<kind>`: in Strimzi's spelling, and with `_value` in Bitnami's.
const GAUGES: &[&str] = &[
    "kafka_controller_kafkacontroller_activecontrollercount",
    "kafka_controller_kafkacontroller_activebrokercount",
    "kafka_controller_kafkacontroller_fencedbrokercount",
    "kafka_controller_kafkacontroller_controlledshutdownbrokercount",
    "kafka_controller_kafkacontroller_brokerregistrationstate",
    "kafka_controller_kafkacontroller_timesincelastheartbeatreceivedms",
    "kafka_controller_kafkacontroller_globaltopiccount",
    "kafka_controller_kafkacontroller_globalpartitioncount",
    "kafka_controller_kafkacontroller_offlinepartitionscount",
    "kafka_controller_kafkacontroller_preferredreplicaimbalancecount",
    "kafka_controller_kafkacontroller_metadataerrorcount",
    "kafka_controller_kafkacontroller_ignoredstaticvoters",
    "kafka_controller_kafkacontroller_lastappliedrecordoffset",
    "kafka_controller_kafkacontroller_lastcommittedrecordoffset",
    "kafka_controller_kafkacontroller_lastappliedrecordtimestamp",
    "kafka_controller_kafkacontroller_lastappliedrecordlagms",
    "kafka_controller_kafkacontroller_timedoutbrokerheartbeatcount",
    "kafka_controller_kafkacontroller_eventqueueoperationsstartedcount",
    "kafka_controller_kafkacontroller_eventqueueoperationstimedoutcount",
    "kafka_controller_kafkacontroller_newactivecontrollerscount",
    "kafka_controller_controllereventmanager_avgidleratio",
    "kafka_network_requestchannel_requestqueuesize",
    "kafka_server_metadataloader_currentmetadataversion",
    "kafka_server_metadataloader_currentcontrollerid",
    "kafka_server_metadataloader_handleloadsnapshotcount",
    "kafka_server_metadataloader_finalizedlevel",
    "kafka_server_snapshotemitter_latestsnapshotgeneratedbytes",
    "kafka_server_snapshotemitter_latestsnapshotgeneratedagems",
    "kafka_server_controllerserver_linux_disk_read_bytes",
    "kafka_server_controllerserver_linux_disk_write_bytes",
];

/// Meters: with `_total` in Strimzi's spelling, with `persec_count` in Bitnami's.
const METERS: &[&str] = &[
    "kafka_controller_controllerstats_uncleanleaderelections",
    "kafka_controller_controllerstats_electionfromeligibleleaderreplicas",
    "kafka_network_requestmetrics_requests",
    "kafka_network_requestmetrics_errors",
];

/// Histograms: with a `quantile` label in Strimzi's spelling, with `_99thpercentile` in Bitnami's.
const HISTOGRAMS: &[&str] = &[
    "kafka_controller_controllereventmanager_eventqueuetimems",
    "kafka_controller_controllereventmanager_eventqueueprocessingtimems",
    "kafka_network_requestmetrics_totaltimems",
    "kafka_network_requestmetrics_requestqueuetimems",
    "kafka_network_requestmetrics_localtimems",
    "kafka_network_requestmetrics_remotetimems",
];

/// Attributes of `kafka.server:type=<kind>`: `raftmetrics` is Strimzi's spelling, `raft_metrics`
/// Bitnami's.
const ATTRIBUTES: &[(&str, &str)] = &[
    ("raft_metrics", "current_state"),
    ("raft_metrics", "current_leader"),
    ("raft_metrics", "current_vote"),
    ("raft_metrics", "current_epoch"),
    ("raft_metrics", "high_watermark"),
    ("raft_metrics", "log_end_offset"),
    ("raft_metrics", "log_end_epoch"),
    ("raft_metrics", "number_of_voters"),
    ("raft_metrics", "number_of_observers"),
    ("raft_metrics", "number_unknown_voter_connections"),
    ("raft_metrics", "uncommitted_voter_change"),
    ("raft_metrics", "commit_latency_avg"),
    ("raft_metrics", "commit_latency_max"),
    ("raft_metrics", "election_latency_avg"),
    ("raft_metrics", "election_latency_max"),
    ("raft_metrics", "append_records_rate"),
    ("raft_metrics", "fetch_records_rate"),
    ("raft_channel_metrics", "request_total"),
    ("raft_channel_metrics", "response_total"),
    ("raft_channel_metrics", "outgoing_byte_total"),
    ("raft_channel_metrics", "incoming_byte_total"),
    ("socket_server_metrics", "successful_authentication_total"),
    ("socket_server_metrics", "failed_authentication_total"),
    ("node_metrics", "maximum_supported_level"),
    ("node_metrics", "minimum_supported_level"),
];

/// What an operator asks first.
const NODE_METRICS: &[&str] = &[
    "yakt_build_info",
    "yakt_disk_used_bytes",
    "process_cpu_seconds_total",
    "process_max_fds",
    "process_open_fds",
    "process_resident_memory_bytes",
    "process_start_time_seconds",
];

/// The remaining quota of a client for creating and deleting partitions.
const MUTATIONS: &[&str] = &[
    "kafka_server_controllermutation_tokens",
    "kafka_server_controllermutation_throttle_time",
    "kafka_server_controllermutation_mutation_rate",
];

/// Gives every user a quota, and has one take a partition.
pub(super) async fn consume_quota(node: &Node) {
    node.submit_write(requests::set_quota_request(None, "controller_mutation_rate", 1.0), 1).await;
    node.submit_write(requests::create_topic_request("t", 1, 1), 7).await;
}

#[tokio::test]
async fn non_voter_reports_observer_state() {
    let node = Node::start().await;
    node.state_sender.send_modify(|state| {
        let quorum = &mut std::sync::Arc::make_mut(state).quorum;
        quorum.voters = Default::default();
        (quorum.leader, quorum.active) = (Some(BrokerId(3001)), false);
    });
    let client = Client::connect(node.address()).await;
    let page = client.get("/metrics").await.body;
    assert!(page.contains("current_state{current_state=\"observer\"} 1"), "{page}");
    assert_eq!(client.get("/get_node_info").await.json()["role"], "learner");
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "it reads /proc")]
async fn kafka_metrics_are_exposed_in_both_spellings() {
    let (node, client) = Node::start_with_client().await;
    let broker = json!({"name": "RegisterBrokerRecord", "fields": {"brokerId": 1}}).to_string();
    client.post("/register_broker", &broker).await;
    consume_quota(&node).await;
    let metrics = &node.context.metrics;
    node.context.health.observations().note_heartbeat(BrokerId(1), node.context.clock.ticks());
    metrics.api(3).requests.inc();
    metrics.api(3).time.note_us(1500);

    let page = client.get("/metrics").await;
    assert!(page.header("content-type").is_some_and(|value| value.starts_with("text/plain")));
    let names: Vec<_> = page
        .body
        .lines()
        .filter(|line| !line.starts_with('#'))
        .filter_map(|line| line.split(['{', ' ']).next())
        .collect();
    let mut expected: Vec<String> =
        MUTATIONS.iter().chain(NODE_METRICS).map(|name| (*name).to_owned()).collect();
    for name in GAUGES {
        expected.extend([(*name).to_owned(), format!("{name}_value")]);
    }
    for name in METERS {
        expected.extend([format!("{name}_total"), format!("{name}persec_count")]);
    }
    for name in HISTOGRAMS {
        expected.push((*name).to_owned());
        expected.extend(
            ["count", "99thpercentile", "mean", "max"].map(|suffix| format!("{name}_{suffix}")),
        );
    }
    for (kind, name) in ATTRIBUTES {
        expected.push(format!("kafka_server_{kind}_{name}"));
        expected.push(format!("kafka_server_{}_{name}", kind.replace('_', "")));
    }
    let missing_metrics: Vec<_> =
        expected.iter().filter(|name| !names.contains(&name.as_str())).collect();
    assert!(missing_metrics.is_empty(), "{missing_metrics:?} in\n{}", page.body);
    let dashboard = include_str!("../../../packaging/grafana.json");
    let name = regex::Regex::new("(?:kafka|yakt|process)_[a-z_]+").expect("a pattern");
    let mut queried_metrics =
        name.find_iter(dashboard).map(|name_match| name_match.as_str()).peekable();
    assert!(queried_metrics.peek().is_some());
    // This node has no disk.
    let is_exposed = |name: &&str| names.contains(name) || name.starts_with("yakt_disk_");
    let missing_metrics: Vec<_> = queried_metrics.filter(|name| !is_exposed(name)).collect();
    assert!(missing_metrics.is_empty(), "the dashboard asks for {missing_metrics:?}");

    for line in [
        "kafka_controller_kafkacontroller_activecontrollercount 1",
        "kafka_controller_kafkacontroller_activebrokercount_value 1",
        "kafka_controller_kafkacontroller_brokerregistrationstate{broker=\"1\"} 30",
        "kafka_server_raftmetrics_current_state{current_state=\"leader\"} 1",
        "kafka_server_metadataloader_finalizedlevel{featureName=\"metadataVersion\"} 30",
        "kafka_network_requestmetrics_requests_total{request=\"Metadata\"} 1",
        "yakt_brokers{state=\"alive\"} 1",
        "yakt_partitions{state=\"leaderless\"} 0",
        "yakt_problems{name=\"offline_partitions\",severity=\"critical\"} 0",
        "yakt_voter_lag_records{voter=\"3000\"} 0",
    ] {
        assert!(
            page.body.lines().any(|page_line| page_line == line),
            "{line} is not in\n{}",
            page.body
        );
    }
    // Every name says what it is.
    let help_texts = page.body.lines().filter_map(|line| line.strip_prefix("# HELP "));
    let help_texts: std::collections::BTreeMap<_, _> =
        help_texts.filter_map(|line| line.split_once(' ')).collect();
    let undocumented_metrics: Vec<_> = names
        .iter()
        .filter(|name| help_texts.get(*name).is_none_or(|help| help.len() < 5))
        .collect();
    assert!(undocumented_metrics.is_empty(), "{undocumented_metrics:?} have no HELP");
    // The format wants all series of a name together, behind one TYPE line.
    let types: Vec<_> = page.body.lines().filter(|line| line.starts_with("# TYPE")).collect();
    let distinct: std::collections::BTreeSet<_> = types.iter().collect();
    assert_eq!(types.len(), distinct.len());
}

#[tokio::test]
async fn listener_for_metrics_serves_only_metrics_and_health() {
    let node = Node::with_settings(|settings| {
        settings.yakt_http_metrics_listeners = vec![HttpListener::plain("127.0.0.1", 0)];
        settings.yakt_http_console = false;
    })
    .await;
    let &[api, monitoring] = node.http.addresses() else { panic!("two listeners are expected") };
    for (path, expected) in [
        ("/metrics", [200, 200]),
        ("/healthz", [200, 200]),
        ("/readyz", [200, 200]),
        ("/openapi.json", [200, 404]),
        ("/v1/topics", [200, 404]),
        ("/", [404, 404]),
    ] {
        let status = async |address| send_raw_request(address, "GET", path, &[], "").await.status;
        assert_eq!([status(api).await, status(monitoring).await], expected, "{path}");
    }
}
