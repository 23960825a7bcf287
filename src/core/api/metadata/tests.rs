use bytes::Bytes;
use kafka_protocol::protocol::Decodable;

use super::*;
use crate::api::auto_topic_creation::CREATED_PARTITIONS_MAX;
use crate::api::testing::{
    ReadFixture, broker_record, fence_record, partition_record, registration_record, topic_record,
};
use crate::base::ids::{COMMAND_CLIENT_ID, directory};
use crate::base::time_and_random::RandomSource;
use crate::records::{PartitionRecord, Record, TopicRecord};

/// Requests these topics; `*` means all.
fn metadata_request(names: &[&str]) -> MetadataRequest {
    if names == ["*"] {
        return MetadataRequest::default().with_topics(None);
    }
    let by_name = |name: &&str| MetadataRequestTopic::default().with_name(Some(topic_name(name)));
    MetadataRequest::default().with_topics(Some(names.iter().map(by_name).collect()))
}

/// Nodes as `id@host:port`, then the controller, then each topic with its error and partitions:
/// `index:leader/replicas/isr/offline!error`.
fn response_text(fixture: &ReadFixture, request: &MetadataRequest, version: i16) -> String {
    let response = fixture.respond(request, version);
    let nodes = response
        .brokers
        .iter()
        .map(|broker| format!("{}@{}:{}", *broker.node_id, broker.host, broker.port));
    let mut lines = vec![nodes.collect::<Vec<_>>().join(" ")];
    lines.push(format!("controller {}", *response.controller_id));
    let ids = |ids: &[BrokerId]| ids.iter().map(|id| id.to_string()).collect::<Vec<_>>().join(",");
    for topic in &response.topics {
        let name = topic.name.as_ref().map_or("null", |name| name.as_str());
        let mut line = format!("{name}!{}", topic.error_code);
        for partition in &topic.partitions {
            line += &format!(
                " {}:{}/{}/{}/{}!{}",
                partition.partition_index,
                partition.leader_id.0,
                ids(&partition.replica_nodes),
                ids(&partition.isr_nodes),
                ids(&partition.offline_replicas),
                partition.error_code
            );
        }
        lines.push(line);
    }
    lines.join("\n")
}

#[track_caller]
fn assert_response(fixture: &ReadFixture, request: &MetadataRequest, version: i16, expected: &str) {
    assert_eq!(response_text(fixture, request, version), expected, "in version {version}");
}

/// Which of two brokers the random number of all tests chooses as the controller.
fn chosen_controller_id() -> usize {
    1 + RandomSource::seeded(1).below(2)
}

/// Both brokers of [`two_broker_fixture`], and the controller.
fn both_brokers_text() -> String {
    format!("1@host1:9092 2@host2:9092\ncontroller {}", chosen_controller_id())
}

fn two_broker_fixture() -> ReadFixture {
    ReadFixture::from_records(vec![
        broker_record(1),
        broker_record(2),
        topic_record("orders", 10),
        partition_record(10, 0, &[1, 2]),
        partition_record(10, 1, &[2, 1]),
        topic_record("__consumer_offsets", 11),
    ])
}

#[test]
fn brokers_and_sorted_topics_are_listed() {
    let fixture = two_broker_fixture();
    let topics = "__consumer_offsets!0\norders!0 0:1/1,2/1,2/!0 1:2/2,1/2,1/!0";
    let expected = format!("{}\n{topics}", both_brokers_text());
    assert_response(&fixture, &metadata_request(&["*"]), 12, &expected);
    // Version 0 requests all topics with an empty list, and its response has no controller and no offline
    // replicas.
    let expected_v0_text = format!("1@host1:9092 2@host2:9092\ncontroller -1\n{topics}");
    assert_response(&fixture, &metadata_request(&[]), 0, &expected_v0_text);
    assert_response(
        &fixture,
        &metadata_request(&["orders"]),
        13,
        &expected.replace("__consumer_offsets!0\n", ""),
    );
    assert_response(&fixture, &metadata_request(&[]), 1, &both_brokers_text());
    let response = fixture.respond(&metadata_request(&["*"]), 13);
    assert_eq!(response.brokers[0].rack.as_deref(), Some("r1"));
    assert_eq!(
        response.topics.iter().map(|topic| topic.is_internal).collect::<Vec<_>>(),
        [true, false]
    );
    assert_eq!(response.topics[1].topic_id, Uuid::from_u128(10));
    assert_eq!(response.topics[1].partitions[0].leader_epoch, 7);
}

#[test]
fn topics_beyond_partition_limit_get_errors() {
    let fixture = two_broker_fixture();
    let request = metadata_request(&["*"]);
    let view = fixture.read_context(12);
    let summarize = |partitions_max| {
        let topics = build_response(&request, &view, partitions_max).topics;
        topics.iter().map(|topic| (topic.error_code, topic.partitions.len())).collect::<Vec<_>>()
    };
    assert_eq!(summarize(1), [(0, 0), (0, 2)]);
    assert_eq!(summarize(0), [(44, 0), (44, 0)]);
}

#[test]
fn unknown_topics_get_broker_error_codes() {
    let fixture = two_broker_fixture();
    let nodes = both_brokers_text() + "\n";
    let request = metadata_request(&["nosuch", "nosuch", "bad name", "orders"]);
    let topics = "bad name!17\nnosuch!3\norders!0 0:1/1,2/1,2/!0 1:2/2,1/2,1/!0";
    assert_response(
        &fixture,
        &request.with_allow_auto_topic_creation(true),
        12,
        &format!("{nodes}{topics}"),
    );

    let by_id = |id: u128| MetadataRequestTopic::default().with_topic_id(Uuid::from_u128(id));
    let request = MetadataRequest::default().with_topics(Some(vec![by_id(11), by_id(99)]));
    assert_response(&fixture, &request, 12, &format!("{nodes}__consumer_offsets!0\nnull!100"));
    // Before version 12, the request has a field for ids, but ids and null names are refused.
    assert_eq!(response_text(&fixture, &request, 10), "\ncontroller -1\n!42\n!42");
}

#[test]
fn fenced_broker_is_unlisted_with_offline_replicas() {
    let mut fixture = two_broker_fixture();
    fixture.apply_records(vec![fence_record(2)]);
    let nodes = "1@host1:9092\ncontroller 1\n";
    // The controller also removes the leadership when it fences a broker; until then, a broker's response
    // names the fenced leader.
    let topic = "orders!0 0:1/1,2/1,2/2!0 1:2/2,1/2,1/2!0";
    assert_response(&fixture, &metadata_request(&["orders"]), 9, &format!("{nodes}{topic}"));
    let nodes = nodes.replace("controller 1", "controller -1");
    let topic = "orders!0 0:1/1/1/!9 1:2/1/1/!9";
    assert_response(&fixture, &metadata_request(&["orders"]), 0, &format!("{nodes}{topic}"));
}

#[test]
fn missing_and_unreachable_leaders_get_distinct_errors() {
    let leaderless_partition = PartitionRecord {
        partition_id: 0,
        topic_id: Uuid::from_u128(10),
        replicas: vec![BrokerId(1)],
        leader: NO_BROKER,
        directories: vec![directory::LOST],
        ..PartitionRecord::default()
    };
    let ssl_broker = registration_record(3, &[("SSL", 1)]);
    let fixture = ReadFixture::from_records(vec![
        broker_record(1),
        crate::records::RegisterBrokerRecord { fenced: false, ..ssl_broker }.into(),
        topic_record("t", 10),
        leaderless_partition.into(),
        partition_record(10, 1, &[3]),
    ]);
    let nodes = "1@host1:9092\ncontroller 1\n";
    assert_response(
        &fixture,
        &metadata_request(&["t"]),
        6,
        &format!("{nodes}t!0 0:-1/1//1!5 1:-1/3/3/3!72"),
    );
    assert_response(
        &fixture,
        &metadata_request(&["t"]),
        5,
        &format!("{nodes}t!0 0:-1/1//1!5 1:-1/3/3/3!5"),
    );
}

#[test]
fn listener_name_is_preferred_over_protocol() {
    let matching_name = registration_record(1, &[("SSL", 1), ("PLAINTEXT", 0), ("CONTROLLER", 0)]);
    let other_broker = registration_record(2, &[("SSL", 1), ("INSIDE", 0), ("OUTSIDE", 0)]);
    let no_endpoint = registration_record(3, &[]);
    let unfenced_records = [matching_name, other_broker, no_endpoint]
        .map(|record| crate::records::RegisterBrokerRecord { fenced: false, ..record }.into());
    let fixture = ReadFixture::from_records(unfenced_records.to_vec());
    let expected = format!("1@host1:9094 2@host2:9093\ncontroller {}", chosen_controller_id());
    assert_response(&fixture, &metadata_request(&[]), 12, &expected);
}

#[test]
fn controller_address_is_advertised_or_local_address() {
    let mut fixture = ReadFixture::from_records(vec![]);
    fixture.set_leader(3000, "0.0.0.0");
    fixture.settings.listeners[0].host = "0.0.0.0".to_owned();
    assert_response(&fixture, &metadata_request(&[]), 12, "\ncontroller -1");
    fixture.caller.local_addr = Some("[::ffff:192.168.1.5]:9093".parse().expect("an address"));
    assert_response(&fixture, &metadata_request(&[]), 12, "3000@192.168.1.5:9093\ncontroller 3000");
    let advertised_endpoint = crate::base::ids::Endpoint {
        name: "CONTROLLER".to_owned(),
        host: "yakt.example".to_owned(),
        port: 19093,
    };
    fixture.settings.advertised_listeners = vec![advertised_endpoint];
    assert_response(
        &fixture,
        &metadata_request(&[]),
        12,
        "3000@yakt.example:19093\ncontroller 3000",
    );
    // A follower returns the leader's address from the voter set, and no controller while the leader is
    // unknown.
    fixture.set_leader(3001, "10.0.0.7");
    assert_response(&fixture, &metadata_request(&[]), 12, "3001@10.0.0.7:9093\ncontroller 3001");
    fixture.quorum.leader = None;
    assert_response(&fixture, &metadata_request(&[]), 12, "\ncontroller -1");
}

/// Brokers do not list controllers either, and clients close connections to nodes that are gone from a list.
#[test]
fn controller_is_listed_only_without_usable_brokers() {
    let controller_only = "3000@127.0.0.1:9093\ncontroller 3000";
    let mut fixture =
        ReadFixture::from_records(vec![registration_record(1, &[("PLAINTEXT", 0)]).into()]);
    assert_response(&fixture, &metadata_request(&[]), 12, controller_only);
    let unreachable_broker =
        crate::records::RegisterBrokerRecord { fenced: false, ..registration_record(2, &[]) };
    fixture.apply_records(vec![unreachable_broker.into()]);
    assert_response(&fixture, &metadata_request(&[]), 12, controller_only);
    fixture.apply_records(vec![broker_record(1)]);
    assert_response(&fixture, &metadata_request(&[]), 12, "1@host1:9092\ncontroller 1");
    // YAKt's own commands look for the active controller, and also count a broker without an address.
    fixture.caller.client_id = Some(COMMAND_CLIENT_ID.into());
    assert_response(
        &fixture,
        &metadata_request(&[]),
        12,
        &format!("1@host1:9092 2@:0 {controller_only}"),
    );
}

#[test]
fn sasl_client_is_directed_to_sasl_broker() {
    let unfenced_broker = |id, end_points: &[(&str, i16)]| -> Record {
        let registration = registration_record(id, end_points);
        crate::records::RegisterBrokerRecord { fenced: false, ..registration }.into()
    };
    let mut fixture = ReadFixture::from_records(vec![unfenced_broker(1, &[("PLAINTEXT", 0)])]);
    let map = crate::settings::listeners::parse_protocols("CONTROLLER:SASL_SSL").expect("valid");
    fixture.settings.listener_security_protocol_map = Some(map);
    let nodes = "1@host1:9092 3000@127.0.0.1:9093\ncontroller 3000";
    assert_response(&fixture, &metadata_request(&[]), 12, nodes);
    fixture.apply_records(vec![unfenced_broker(2, &[("PLAINTEXT", 0), ("OUTSIDE", 3)])]);
    assert_response(
        &fixture,
        &metadata_request(&[]),
        12,
        "1@host1:9092 2@host2:9093\ncontroller 2",
    );
}

#[test]
fn yakt_cli_gets_brokers_of_any_security_protocol() {
    let registration = registration_record(1, &[("OUTSIDE", 3)]);
    let record = crate::records::RegisterBrokerRecord { fenced: false, ..registration };
    let mut fixture = ReadFixture::from_records(vec![record.into()]);
    let controller = "3000@127.0.0.1:9093\ncontroller 3000";
    assert_response(&fixture, &metadata_request(&[]), 12, controller);
    fixture.caller.client_id = Some(COMMAND_CLIENT_ID.into());
    assert_response(&fixture, &metadata_request(&[]), 12, &format!("1@host1:9092 {controller}"));
}

#[test]
fn authorized_operations_are_reported_on_request() {
    let fixture = two_broker_fixture();
    let without_operations = fixture.respond(&metadata_request(&["orders"]), 9);
    assert_eq!(without_operations.topics[0].topic_authorized_operations, i32::MIN);
    let request = metadata_request(&["orders"])
        .with_include_topic_authorized_operations(true)
        .with_include_cluster_authorized_operations(true);
    let response = fixture.respond(&request, 9);
    assert_eq!(response.topics[0].topic_authorized_operations, 3576);
    assert_eq!(response.cluster_authorized_operations, 8096);
}

/// Recorded responses of a Kafka 4.3.1 broker, compared with YAKt's for a cluster that is built from them.
/// Only the order of topics, the controller and, in old versions, data that the response lacks may differ.
#[test]
fn responses_match_recorded_broker_responses() {
    let frames = include_str!("../../../../tests/data/clients/metadata.jsonl");
    for line in frames.lines() {
        let frame: serde_json::Value = serde_json::from_str(line).expect("JSON");
        let version = frame["api_version"].as_i64().expect("a version") as i16;
        let hex = |field: &str| decode_hex(frame[field].as_str().expect("hex"));
        let mut request = hex("request_hex");
        let header_version = frame["header_version"].as_i64().expect("a version") as i16;
        kafka_protocol::messages::RequestHeader::decode(&mut request, header_version)
            .expect("header");
        let request = MetadataRequest::decode(&mut request, version).expect("a request");
        let mut response = hex("response_hex");
        let header_version = if version >= 9 { 1 } else { 0 };
        kafka_protocol::messages::ResponseHeader::decode(&mut response, header_version)
            .expect("header");
        let mut expected = MetadataResponse::decode(&mut response, version).expect("a response");

        let mut fixture = fixture_from_response(&expected);
        fixture.settings.identity.cluster_id =
            expected.cluster_id.as_ref().expect("an id").to_string();
        fixture.quorum.leader = None;
        let mut actual = fixture.respond(&request, version);
        actual.controller_id = expected.controller_id;
        for response in [&mut actual, &mut expected] {
            response.topics.sort_by_key(|topic| topic.name.as_ref().map(|name| name.to_string()));
            response.topics.iter_mut().for_each(|topic| {
                // Kafka lists unavailable replicas first, in no defined order.
                topic.partitions.iter_mut().for_each(|partition| partition.offline_replicas.sort());
                if version < 10 {
                    topic.topic_id = Uuid::nil();
                }
            });
        }
        assert_eq!(actual, expected, "{}", frame["scenario"]);
    }
}

/// The brokers, topics and partitions of a response as records.
fn fixture_from_response(response: &MetadataResponse) -> ReadFixture {
    let mut records: Vec<Record> = Vec::new();
    let mut unfenced_ids = Vec::new();
    for node in &response.brokers {
        let mut record = registration_record(node.node_id.0, &[("PLAINTEXT", 0)]);
        record.fenced = false;
        record.rack = node.rack.as_ref().map(|rack| rack.to_string());
        record.end_points[0].host = node.host.to_string();
        record.end_points[0].port = node.port as u16;
        records.push(record.into());
        unfenced_ids.push(node.node_id);
    }
    for (number, topic) in response.topics.iter().enumerate() {
        let name = topic.name.as_ref().expect("a name").to_string();
        let topic_id = if topic.topic_id.is_nil() {
            Uuid::from_u128(500 + number as u128)
        } else {
            topic.topic_id
        };
        records.push(TopicRecord { name, topic_id }.into());
        for partition in &topic.partitions {
            let directory = |id: &BrokerId| {
                let has_failed_dir =
                    unfenced_ids.contains(id) && partition.offline_replicas.contains(id);
                if has_failed_dir { directory::LOST } else { directory::UNASSIGNED }
            };
            let record = PartitionRecord {
                partition_id: partition.partition_index,
                topic_id,
                replicas: partition.replica_nodes.clone(),
                isr: partition.isr_nodes.clone(),
                leader: partition.leader_id,
                leader_epoch: partition.leader_epoch,
                directories: partition.replica_nodes.iter().map(directory).collect(),
                ..PartitionRecord::default()
            };
            records.push(record.into());
        }
    }
    ReadFixture::from_records(records)
}

fn decode_hex(text: &str) -> Bytes {
    let digit =
        |offset: usize| u8::from_str_radix(&text[offset..offset + 2], 16).expect("hex digits");
    (0..text.len()).step_by(2).map(digit).collect()
}

#[test]
fn metadata_request_creates_missing_topics() {
    let created_topics = |fixture: &ReadFixture, request: &MetadataRequest, version| {
        let missing_topics = request.topics_to_create(&fixture.read_context(version));
        let format_topic = |topic: &CreatableTopic| {
            format!("{}:{}x{}", *topic.name, topic.num_partitions, topic.replication_factor)
        };
        missing_topics.iter().map(format_topic).collect::<Vec<_>>().join(" ")
    };
    let mut fixture = two_broker_fixture();
    let mixed_request =
        metadata_request(&["new", "orders", "a b", "", "new", "__cluster_metadata"]);
    assert_eq!(created_topics(&fixture, &mixed_request, 12), "new:-1x-1");
    assert_eq!(created_topics(&fixture, &mixed_request, 0), "new:-1x-1");
    assert_eq!(created_topics(&fixture, &metadata_request(&["__transaction_state"]), 9), "");
    let many_topics: Vec<String> = (0..2_000).map(|index| format!("t{index}")).collect();
    let many_topics = metadata_request(&many_topics.iter().map(String::as_str).collect::<Vec<_>>());
    assert_eq!(
        created_topics(&fixture, &many_topics, 9).split(' ').count(),
        CREATED_PARTITIONS_MAX
    );
    fixture.settings.num_partitions = 300;
    assert_eq!(created_topics(&fixture, &many_topics, 9).split(' ').count(), 3);
    fixture.settings.num_partitions = 3_000;
    assert_eq!(created_topics(&fixture, &many_topics, 9), "t0:-1x-1");

    assert_eq!(created_topics(&fixture, &metadata_request(&["*"]), 12), "");
    assert_eq!(created_topics(&fixture, &metadata_request(&[]), 0), "");
    let no_auto_create = mixed_request.clone().with_allow_auto_topic_creation(false);
    assert_eq!(created_topics(&fixture, &no_auto_create, 12), "");
    let by_id = MetadataRequestTopic::default().with_topic_id(Uuid::from_u128(77));
    let by_id = MetadataRequest::default().with_topics(Some(vec![by_id]));
    assert_eq!(created_topics(&fixture, &by_id, 12), "");
    fixture.settings.auto_create_topics_enable = false;
    assert_eq!(created_topics(&fixture, &mixed_request, 12), "");
    let fenced_fixture =
        ReadFixture::from_records(vec![registration_record(1, &[("PLAINTEXT", 0)]).into()]);
    assert_eq!(created_topics(&fenced_fixture, &mixed_request, 12), "");
}
