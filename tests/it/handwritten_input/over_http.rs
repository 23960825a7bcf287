//! Tests handwritten input to a running node, and how the node reports those values to clients.

use std::io::{Read, Write};
use std::net::TcpStream;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};
use serde_json::{Value, json};
use testkit::node::Node;

use super::{STANDALONE, write_file};
use crate::binary::{start_node, temp_directory, yakt_command};

/// The version of DescribeConfigs that is spoken.
const VERSION: i16 = 3;
const BROKER: i8 = 4;

/// Posts these bytes; the status and the answer. Over HTTP 1.0 that comes in one piece.
fn post_bytes(node: &Node, path: &str, body: &[u8]) -> (u16, Value) {
    let mut stream = TcpStream::connect(node.banner_value("HTTP")).expect("the listener is up");
    let length = body.len();
    let head =
        format!("POST {path} HTTP/1.0\r\nHost: localhost\r\nContent-Length: {length}\r\n\r\n");
    stream.write_all(&[head.as_bytes(), body].concat()).expect("sent");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("answered");
    let (head, body) = response.split_once("\r\n\r\n").expect("a head and a body");
    let status = head.split(' ').nth(1).and_then(|status| status.parse().ok());
    (status.expect(head), serde_json::from_str(body).expect(body))
}

/// A node that takes writes, in a directory that lives as long.
fn start_ready_node() -> (tempfile::TempDir, Node) {
    let directory = temp_directory();
    write_file(directory.path(), "controller.properties", STANDALONE);
    let node = start_node(directory.path(), &["run", "controller.properties"]);
    node.wait_until_ready();
    (directory, node)
}

#[test]
fn kafka_keys_from_environment_are_described() {
    let directory = temp_directory();
    write_file(directory.path(), "controller.properties", STANDALONE);
    let mut command = yakt_command(directory.path(), &["run", "controller.properties"]);
    command.envs([
        ("KAFKA_LOG_RETENTION_HOURS", "2"),
        ("KAFKA_MESSAGE_MAX_BYTES", "5000000"),
        ("KAFKA_GROUP_CONSUMER_MAX_SESSION_TIMEOUT_MS", "90000"),
    ]);
    let node = Node::from_command(command);
    node.wait_until_ready();
    let keys =
        ["log.retention.hours", "message.max.bytes", "group.consumer.max.session.timeout.ms"];
    let resource = DescribeConfigsResource::default()
        .with_resource_type(BROKER)
        .with_resource_name("1".into())
        .with_configuration_keys(Some(keys.map(StrBytes::from_static_str).to_vec()));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let mut body = BytesMut::new();
    body.put_slice(&[0, 32, 0, VERSION as u8, 0, 0, 0, 7, 0xff, 0xff]); // without a client id
    request.encode(&mut body, VERSION).expect("it can be said");
    let mut stream = TcpStream::connect(node.banner_value("Kafka")).expect("the listener is up");
    stream.write_all(&(body.len() as i32).to_be_bytes()).expect("sent");
    stream.write_all(&body).expect("sent");
    let mut head = [0; 8];
    stream.read_exact(&mut head).expect("answered");
    let mut response =
        vec![0; i32::from_be_bytes(head[..4].try_into().expect("four")) as usize - 4];
    stream.read_exact(&mut response).expect("answered");
    let response = DescribeConfigsResponse::decode(&mut Bytes::from(response), VERSION);
    let [result] = &response.expect("it can be read").results[..] else { panic!("not one result") };
    let config_value = |key: &str| {
        let entry = result.configs.iter().find(|entry| *entry.name == *key).expect(key);
        entry.value.as_deref().unwrap_or_default().to_owned()
    };
    assert_eq!(keys.map(config_value), ["2", "5000000", "90000"]);
}

#[test]
fn broker_host_is_validated_and_trimmed() {
    let (_directory, node) = start_ready_node();
    let register = |host: &str| {
        let fields = json!({"brokerId": 2, "brokerHost": host, "brokerPort": 9093});
        let record = json!({"type": "metadata", "name": "RegisterBrokerRecord", "fields": fields});
        post_bytes(&node, "/register_broker", record.to_string().as_bytes())
    };
    for bad_host in ["http://h", "127.0.0.1:9092", "0.0.0.0", "Büro-PC"] {
        let (status, response) = register(bad_host);
        assert_eq!(status, 400, "{bad_host}: {response}");
        assert!(
            response["error"].as_str().is_some_and(|error| error.contains(bad_host)),
            "{response}"
        );
    }
    let (status, registration) = register(" 127.0.0.1 ");
    assert_eq!(status, 200, "{registration}");
    let request = json!({"internalUUID": registration["internalUUID"]}).to_string();
    let (_, broker) = post_bytes(&node, "/get_broker_by_id", request.as_bytes());
    assert_eq!(broker["fields"]["brokerHost"], "127.0.0.1");
}

#[test]
fn timestamp_in_microseconds_is_rejected() {
    let (_directory, node) = start_ready_node();
    for (time, expected) in [
        ("1700000000", 200),
        ("1700000000000", 200),
        ("1700000000000000", 400),
        ("1700000000000000000", 400),
    ] {
        let body = format!("{{\"timestamp\": {time}}}");
        let (status, response) = post_bytes(&node, "/broker_mgmt", body.as_bytes());
        assert_eq!(status, expected, "{time}: {response}");
    }
}

#[test]
fn json_with_byte_order_mark_is_accepted() {
    let (_directory, node) = start_ready_node();
    let topic =
        |name: &str| format!("{{\"name\":\"TopicRecord\",\"fields\":{{\"name\":\"{name}\"}}}}");
    let utf_16 = format!("\u{feff}{}", topic("Likes"));
    let utf_16: Vec<u8> = utf_16.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let with_bom = format!("\u{feff}{}", topic("Orders"));
    for (path, body) in [
        ("/create_topic", with_bom.as_bytes()),
        ("/create_topic", &utf_16),
        (
            "/register_broker",
            b"{\"name\":\"RegisterBrokerRecord\",\"fields\":{\"brokerId\":2.0,\"brokerHost\":\"h\",\"brokerPort\":1}}",
        ),
    ] {
        let (status, response) = post_bytes(&node, path, body);
        assert_eq!(status, 200, "{path}: {response}");
    }
}
