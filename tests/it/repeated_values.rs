//! A value that a list repeats counts once, in the file of a node and in dynamic configurations.

use std::path::Path;

use kafka_protocol::messages::alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::create_topics_request::CreatableTopicConfig;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::{AlterConfigsRequest, DescribeConfigsRequest};
use testkit::node::{CLUSTER, Node};
use testkit::ports::free_address;

use crate::binary::{YAKT, start_standalone, successful_stdout, temp_directory, yakt_command};
use crate::requests::{TOPIC, create_topic_request, set_config_request, str_bytes};

const CLIENT_METRICS: i8 = 16;

#[test]
fn node_is_formatted_and_runs_with_repeated_entries_in_its_file() {
    let (root, address) = (temp_directory(), free_address());
    let lists = [
        ("process.roles", "controller".to_owned()),
        ("listeners", format!("CONTROLLER://{address}")),
        ("advertised.listeners", format!("CONTROLLER://{address}")),
        ("controller.listener.names", "CONTROLLER".to_owned()),
        ("controller.quorum.voters", format!("1@{address}")),
        ("controller.quorum.bootstrap.servers", address.clone()),
        ("listener.security.protocol.map", "CONTROLLER:PLAINTEXT".to_owned()),
        ("log.dirs", "data".to_owned()),
    ];
    let text = lists.map(|(key, value)| format!("{key}={value}, {value}\n")).concat() + "node.id=1";
    std::fs::write(root.path().join("node.properties"), &text).unwrap();
    let format =
        yakt_command(root.path(), &["format", "-t", CLUSTER, "-c", "node.properties"]).output();
    let output = successful_stdout(format.unwrap());
    assert_eq!(output.matches("Formatting").count(), 1, "{output}");
    let node = Node::spawn(Path::new(YAKT), root.path(), "info", &text);
    node.wait_for_response_text("/v1/health", r#""status":"healthy""#);
    let voters = node.get_json("/v1/quorum")["voters"].clone();
    assert_eq!(voters.as_array().unwrap().len(), 1, "{voters}");
}

#[test]
fn each_api_accepts_a_repeated_value_and_describes_it_once() {
    let root = temp_directory();
    let node = start_standalone(root.path(), "info", "");
    let broker = r#"{"name":"RegisterBrokerRecord","fields":{"brokerId":1,"brokerHost":"127.0.0.1","brokerPort":PORT}}"#;
    let port = node.kafka_address().rsplit(':').next().unwrap();
    node.http_request("POST", "/register_broker", &broker.replace("PORT", port));
    let described = |kind: i8, name: &str, key: &str| {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(str_bytes(name))
            .with_configuration_keys(Some(vec![str_bytes(key)]));
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        node.send_request(&request, 4).results[0].configs[0].value.clone().unwrap().to_string()
    };
    let key = "cleanup.policy";

    let mut request = create_topic_request("t", 1, 1);
    let config = CreatableTopicConfig::default().with_name(key.into());
    request.topics[0].configs = vec![config.with_value(Some("compact,delete,compact".into()))];
    assert_eq!(node.send_request(&request, 7).topics[0].error_code, 0);
    assert_eq!(described(TOPIC, "t", key), "compact,delete");

    let config = AlterableConfig::default().with_name(key.into());
    let resource = AlterConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name("t".into())
        .with_configs(vec![config.with_value(Some("compact, compact".into()))]);
    let request = AlterConfigsRequest::default().with_resources(vec![resource]);
    assert_eq!(node.send_request(&request, 2).responses[0].error_code, 0);
    assert_eq!(described(TOPIC, "t", key), "compact");

    for (kind, key, value) in [
        (TOPIC, key, "delete"),
        (CLIENT_METRICS, "metrics", "a."),
        (CLIENT_METRICS, "match", "client_id=a"),
    ] {
        let request = set_config_request(kind, "t", key, &format!("{value},{value}"));
        assert_eq!(node.send_request(&request, 1).responses[0].error_code, 0);
        assert_eq!(described(kind, "t", key), value);
    }

    let topic = r#"{"name":"u","config":{"cleanup.policy":"compact,compact"}}"#;
    let response = node.http_request("POST", "/v1/topics", topic);
    assert!(response.starts_with("HTTP/1.1 20"), "{response}");
    assert_eq!(described(TOPIC, "u", key), "compact");
}
