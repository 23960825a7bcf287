//! The listeners and the first start of controllers, where Apache's controller is the model.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use kafka_protocol::messages::DescribeClusterRequest;
use testkit::node::{CLUSTER, Node, decode_response_body, encode_request, three_voter_configs};

use crate::binary::{YAKT, start_standalone, write_properties};
use crate::{ports, requests};

const BROKER_RESOURCE: i8 = 4;

/// Sends a frame and returns the response; `None` if the connection is closed.
fn exchange_frame(stream: &mut TcpStream, frame: &[u8]) -> Option<Vec<u8>> {
    stream.write_all(&[&(frame.len() as u32).to_be_bytes(), frame].concat()).ok()?;
    let mut length = [0; 4];
    stream.read_exact(&mut length).ok()?;
    let mut response = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut response).ok().map(|()| response)
}

fn is_served(stream: &mut TcpStream) -> bool {
    const API_VERSIONS: [u8; 10] = [0, 18, 0, 0, 0, 0, 0, 1, 0xff, 0xff];
    exchange_frame(stream, &API_VERSIONS).is_some()
}

#[test]
fn client_of_the_second_listener_gets_its_port() {
    let directory = tempfile::tempdir().unwrap();
    let (first_port, second_port) = (ports::allocate_port(), ports::allocate_port());
    let keys = format!(
        "controller.quorum.voters=3000@localhost:{first_port}\ncontroller.listener.names=CONTROLLER,ADMIN\n\
         listeners=CONTROLLER://127.0.0.1:{first_port},ADMIN://127.0.0.1:{second_port}"
    );
    let node = start_standalone(directory.path(), "info", &keys);
    node.wait_for_response_text("/v1/audit", "controller.register");
    let request = encode_request(&DescribeClusterRequest::default().with_endpoint_type(2), 1);
    for port in [first_port, second_port] {
        let response =
            exchange_frame(&mut TcpStream::connect(("127.0.0.1", port)).unwrap(), &request)
                .unwrap();
        let response: kafka_protocol::messages::DescribeClusterResponse =
            decode_response_body(response.into(), 1);
        assert_eq!(response.brokers[0].port, i32::from(port));
    }
}

/// Sets a dynamic limit of 5. Returns which of 10 new connections are served once it applies.
fn served_connections(key: &str) -> [bool; 10] {
    let directory = tempfile::tempdir().unwrap();
    let node = start_standalone(directory.path(), "info", "");
    for (key, value) in [(key, "5"), ("num.io.threads", "9")] {
        let request = requests::set_config_request(BROKER_RESOURCE, "3000", key, value);
        assert_eq!(node.send_request(&request, 1).responses[0].error_code, 0);
    }
    node.wait_for_log("has no effect on this controller: num.io.threads\n");
    let mut streams = [(); 10].map(|()| {
        let mut stream = TcpStream::connect(node.kafka_address()).unwrap();
        is_served(&mut stream);
        stream
    });
    streams.each_mut().map(is_served)
}

#[test]
fn dynamic_limit_for_an_address_refuses_new_connections() {
    assert_eq!(
        served_connections("max.connections.per.ip"),
        std::array::from_fn(|index| index < 5)
    );
}

#[test]
fn dynamic_limit_for_the_node_closes_the_oldest_clients() {
    assert_eq!(served_connections("max.connections"), std::array::from_fn(|index| index >= 5));
}

/// The quotas are in the files, so they also apply to the first election.
#[test]
fn quorum_elects_a_leader_although_its_quotas_admit_no_client() {
    let quotas = "max.connections=1\nmax.connections.per.ip=0\nmax.connection.creation.rate=1\n";
    let directories = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let (configs, _) = three_voter_configs();
    let mut nodes: Vec<_> = (directories.iter().zip(configs))
        .map(|(directory, config)| {
            Node::spawn(Path::new(YAKT), directory.path(), "info", &(config + quotas))
        })
        .collect();
    nodes.iter().for_each(Node::wait_until_ready);
    let node = nodes.pop().unwrap();
    for _ in 0..2 {
        let mut stream = TcpStream::connect(node.kafka_address()).unwrap();
        let request = encode_request(&DescribeClusterRequest::default(), 1);
        assert_eq!(exchange_frame(&mut stream, &request), None);
    }
    let message = "is refused, because the connection quota max.connections.per.ip allows 0";
    assert_eq!(node.stop().matches(message).count(), 1);
}

#[test]
fn leaked_connections_stay_within_the_limit_of_open_files() {
    let directory = tempfile::tempdir().unwrap();
    write_properties(directory.path(), "");
    let mut command = Command::new("sh");
    let script = r#"ulimit -n 512 && exec "$0" run node.properties --cluster-id "$1" 2>log"#;
    command.args(["-c", script, YAKT, CLUSTER]).current_dir(directory.path()).env_clear();
    let node = Node::from_command(command);
    node.wait_until_ready();
    let addresses = [node.kafka_address(), node.banner_value("HTTP")].repeat(600);
    let _leaked: Vec<_> =
        addresses.iter().map(|address| TcpStream::connect(address).unwrap()).collect();
    node.http_get("/healthz");
    node.http_get("/readyz");
    let request = requests::set_config_request(BROKER_RESOURCE, "", "log.retention.ms", "1000");
    assert_eq!(node.send_request(&request, 1).responses[0].error_code, 0);
    assert!(node.http_request("POST", "/v1/snapshots", "").starts_with("HTTP/1.1 20"));
    let log = std::fs::read_to_string(directory.path().join("log")).unwrap();
    assert!(log.contains("48 for HTTP") && !log.contains("Too many open files"), "{log}");
}

#[test]
fn first_request_of_a_new_cluster_has_an_address_in_the_audit_trail() {
    let directory = tempfile::tempdir().unwrap();
    let node = start_standalone(directory.path(), "info", "");
    node.send_request(&requests::set_quota_request(Some("alice"), "producer_byte_rate", 1.0), 1);
    let entries = node.get_json("/v1/audit?principal=User:ANONYMOUS").to_string();
    assert!(entries.contains("alice") && !entries.contains("\"host\":null"), "{entries}");
}

/// Three controllers are formatted with `--initial-controllers`, which has another directory id for the first one.
#[test]
fn quorum_forms_and_replaces_an_initial_voter_with_another_directory() {
    const DIRECTORY_IDS: [&str; 3] =
        ["AAAAAAAAAAAAAAAAAAABAQ", "AAAAAAAAAAAAAAAAAAABAg", "AAAAAAAAAAAAAAAAAAABAw"];
    const REPLACEMENT: &str = "AAAAAAAAAAAAAAAAAAABBA";
    let directories = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let addresses = [(); 3].map(|()| ports::free_address());
    let voters: [_; 3] = std::array::from_fn(|index| {
        format!("{index}@{}:{}", addresses[index], DIRECTORY_IDS[index])
    });
    let nodes: [_; 3] = std::array::from_fn(|index| {
        let directory = directories[index].path();
        let keys = format!(
            "process.roles=controller\nnode.id={index}\nlisteners=CONTROLLER://{}\ncontroller.listener.names=CONTROLLER\n\
             controller.quorum.bootstrap.servers={}\nlog.dirs=data\n",
            addresses[index],
            addresses.join(",")
        );
        std::fs::write(directory.join("node.properties"), &keys).unwrap();
        let arguments = ["format", "node.properties", "-t", CLUSTER, "-I", &voters.join(",")];
        let output = Command::new(YAKT).args(arguments).current_dir(directory).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        let file = directory.join("data/meta.properties");
        std::fs::write(
            &file,
            std::fs::read_to_string(&file).unwrap().replace(DIRECTORY_IDS[0], REPLACEMENT),
        )
        .unwrap();
        Node::spawn(Path::new(YAKT), directory, "info", &keys)
    });
    nodes[1].wait_for_response_text("/v1/quorum", REPLACEMENT);
    nodes.iter().for_each(Node::wait_until_ready);
}
