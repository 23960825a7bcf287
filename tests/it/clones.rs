//! Controllers on copied directories send no broker to the original cluster. A cloned broker does not change the
//! original, whose status names it.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;

use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use kafka_protocol::messages::{
    AllocateProducerIdsRequest, AlterPartitionRequest, AssignReplicasToDirsRequest,
    EnvelopeRequest, FetchRequest, FetchResponse, UnregisterBrokerRequest,
};
use kafka_protocol::protocol::Request;
use testkit::node::{CLUSTER, Node, decode_response_body, encode_request, three_voter_configs};
use testkit::ports::free_address;
use tokio::runtime::Runtime;
use yakt_core::base::ids::{BrokerId, METADATA_TOPIC_ID, Uuid, base64};

use crate::binary::{YAKT, start_standalone, successful_stdout, temp_directory, yakt_command};
use crate::http::broker_configs::{FILE, describe_configs_body, serve_bodies};
use crate::remedies::{wait_for_remedy, wait_until};
use crate::requests::{broker_registration, create_topic_request, delete_topic_request};

/// The first version whose response has the address of the leader.
const FETCH_VERSION: i16 = 17;

/// The response to a new broker that knows this epoch; `None` if the node closes the connection.
pub(crate) fn fetch(node: &Node, epoch: i32) -> Option<FetchResponse> {
    let partition = FetchPartition::default().with_current_leader_epoch(epoch);
    let topic = FetchTopic::default()
        .with_topic_id(METADATA_TOPIC_ID)
        .with_partitions(vec![partition.with_last_fetched_epoch(0)]);
    let request = FetchRequest::default()
        .with_replica_state(ReplicaState::default().with_replica_id(BrokerId(101)))
        .with_topics(vec![topic]);
    let frame = encode_request(&request, FETCH_VERSION);
    let mut socket = TcpStream::connect(node.kafka_address()).unwrap();
    socket.write_all(&[&(frame.len() as u32).to_be_bytes()[..], &frame].concat()).ok()?;
    let mut length = [0; 4];
    socket.read_exact(&mut length).ok()?;
    let mut response = vec![0; u32::from_be_bytes(length) as usize];
    socket.read_exact(&mut response).ok()?;
    Some(decode_response_body(response.into(), FETCH_VERSION))
}

/// Asks until each node has named a leader at one of these addresses, and the leader has served a broker.
fn assert_brokers_are_sent_only_to(nodes: &[Node], addresses: &[String]) {
    let (mut naming_nodes, mut is_served) = (BTreeSet::new(), false);
    wait_until(|| {
        for (index, node) in nodes.iter().enumerate() {
            let Some(response) = fetch(node, 0) else { continue };
            let Some(leader) = response.node_endpoints.first() else { continue };
            let address = format!("{}:{}", leader.host, leader.port);
            assert!(addresses.contains(&address), "a broker is sent to {address}");
            naming_nodes.insert(index);
            let epoch = response.responses[0].partitions[0].current_leader.leader_epoch;
            is_served |=
                fetch(node, epoch).is_some_and(|it| it.responses[0].partitions[0].error_code == 0);
        }
        is_served && naming_nodes.len() == nodes.len()
    });
}

#[test]
fn quorum_at_new_addresses_names_no_former_one() {
    let roots = [(); 3].map(|()| temp_directory());
    for _ in 0..2 {
        let (configs, addresses) = three_voter_configs();
        let start =
            |it: usize| Node::spawn(Path::new(YAKT), roots[it].path(), "info", &configs[it]);
        let nodes = [0, 1, 2].map(start);
        assert_brokers_are_sent_only_to(&nodes, &addresses);
        nodes.iter().for_each(Node::wait_until_ready);
        nodes.into_iter().for_each(Node::kill);
    }
}

#[test]
fn only_controller_at_a_new_address_does_not_name_its_former_one() {
    let root = temp_directory();
    for address in [free_address(), free_address()] {
        let nodes = [start_controller_at(root.path(), &address)];
        assert_brokers_are_sent_only_to(&nodes, &[address]);
        nodes.into_iter().for_each(Node::kill);
    }
}

fn start_controller_at(root: &Path, address: &str) -> Node {
    let keys = format!(
        "listeners=CONTROLLER://{address}\ncontroller.quorum.voters=3000@{address}\n\
         broker.session.timeout.ms=600000\nyakt.crash.detection.enable=false"
    );
    start_standalone(root, "info", &keys)
}

/// Starts a broker whose file has this value of `controller.quorum.KEY`.
fn start_broker(node: &Node, runtime: &Runtime, id: i32, key: &str, value: &str) {
    let key = format!("controller.quorum.{key}");
    let file = [("controller.listener.names", "CONTROLLER", FILE), (&key, value, FILE)];
    let (port, _) = runtime.block_on(serve_bodies(vec![describe_configs_body(&file)]));
    let mut request = broker_registration(id, CLUSTER, Uuid::from_u128(port.into()));
    (request.listeners[0].host, request.listeners[0].port) = ("127.0.0.1".into(), port);
    node.start_broker(&request);
}

/// The address of a proxy for this one.
fn start_load_balancer(runtime: &Runtime, target: String) -> String {
    let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
    let address = listener.local_addr().unwrap().to_string();
    runtime.spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let mut server = tokio::net::TcpStream::connect(&target).await.unwrap();
            tokio::io::copy_bidirectional(&mut client, &mut server).await.ok();
        }
    });
    address
}

#[test]
fn broker_whose_file_names_another_running_quorum_is_a_problem() {
    let (roots, runtime) = ([(); 2].map(|()| temp_directory()), Runtime::new().unwrap());
    let [address, clone_address] = [free_address(), free_address()];
    let node = start_controller_at(roots[0].path(), &address);
    let _clone = start_controller_at(roots[1].path(), &clone_address);
    start_broker(&node, &runtime, 1, "voters", &format!("3000@{clone_address}"));
    start_broker(&node, &runtime, 2, "bootstrap.servers", &clone_address);
    start_broker(&node, &runtime, 3, "bootstrap.servers", &address);
    wait_for_remedy(&node, "stop_cloned_broker", &[1, 2]);
    node.wait_for_log("Another quorum answers at the addresses in the file");
    let metrics = r#"yakt_problems{name="brokers_of_other_quorums",severity="warning"} 2"#;
    node.wait_for_response_text("/metrics", metrics);

    // The original brokers take the place of their clones.
    for id in [1, 2] {
        node.send_request(&UnregisterBrokerRequest::default().with_broker_id(BrokerId(id)), 0);
        start_broker(&node, &runtime, id, "voters", &format!("3000@{address}"));
    }
    node.wait_for_response_text("/v1/health", r#""status":"healthy""#);
    wait_until(|| !node.http_get("/v1/health").contains("another cluster"));
}

#[test]
fn other_addresses_in_the_file_of_a_broker_leave_the_cluster_healthy() {
    let (root, address, runtime) = (temp_directory(), free_address(), Runtime::new().unwrap());
    let node = start_controller_at(root.path(), &address);
    let load_balancer = start_load_balancer(&runtime, address.clone());
    let alias = address.replace("127.0.0.1", "localhost");
    start_broker(&node, &runtime, 1, "bootstrap.servers", &alias);
    start_broker(&node, &runtime, 2, "bootstrap.servers", &load_balancer);
    start_broker(&node, &runtime, 3, "voters", &format!("3000@{load_balancer}"));
    // The controller cannot reach this address, so it does not know where it leads.
    start_broker(&node, &runtime, 4, "bootstrap.servers", &free_address());
    let note = "broker 4 may belong to another cluster: the file there has";
    node.wait_for_response_text("/v1/health", note);
    let output = yakt_command(root.path(), &["status", &address]).output();
    let text = successful_stdout(output.unwrap()).split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(text.contains(note) && text.ends_with("Cluster is healthy."), "{text}");
    assert_eq!(node.stop().matches("does not match the voters").count(), 1);
}

const NOT_CONTROLLER: i16 = 41;

/// One connection of a client with an id of one character.
struct Channel(TcpStream, u8);

impl Channel {
    fn open(node: &Node, client_id: u8) -> Self {
        Self(TcpStream::connect(node.kafka_address()).unwrap(), client_id)
    }

    fn send<R: Request>(&mut self, request: &R, version: i16) -> R::Response {
        let frame = encode_request(request, version);
        let frame = [&frame[..8], &[0, 1, self.1], &frame[16..]].concat();
        self.0.write_all(&[&(frame.len() as u32).to_be_bytes()[..], &frame].concat()).unwrap();
        let mut length = [0; 4];
        self.0.read_exact(&mut length).unwrap();
        let mut response = vec![0; u32::from_be_bytes(length) as usize];
        self.0.read_exact(&mut response).unwrap();
        decode_response_body(response.into(), version)
    }

    fn forward_deletion(&mut self, topic: &str) -> i16 {
        let envelope = EnvelopeRequest::default()
            .with_request_data(encode_request(&delete_topic_request(topic), 6))
            .with_request_principal(Some(b"\0\0\x05User\x02a\0\0"[..].into()))
            .with_client_host_address(vec![127, 0, 0, 1].into());
        self.send(&envelope, 0).error_code
    }
}

#[test]
fn broker_changes_nothing_until_it_returns_with_a_refused_request() {
    let root = temp_directory();
    let node = start_controller_at(root.path(), &free_address());
    let epoch =
        node.start_broker(&broker_registration(1, CLUSTER, Uuid::from_u128(1))).broker_epoch;
    let create = |client_id, name| {
        let response = Channel::open(&node, client_id).send(&create_topic_request(name, 1, 1), 7);
        response.topics[0].error_code
    };
    // A client with a broker's id is no broker.
    assert_eq!(["a", "b", "c"].map(|name| create(b'1', name)), [0; 3]);
    let topic_count = || node.get_json("/v1/cluster")["topics"].clone();

    // A clone does not return, and a real broker returns with any of its requests.
    for (client_id, topic) in [(b'1', "a"), (b'1', "b"), (b'2', "a")] {
        assert_eq!(Channel::open(&node, client_id).forward_deletion(topic), NOT_CONTROLLER);
    }
    assert_eq!(topic_count(), 3);
    let mut channel = Channel::open(&node, b'1');
    assert_eq!(["a", "c"].map(|topic| channel.forward_deletion(topic)), [0, 0]);
    assert_eq!(topic_count(), 1);
    assert_eq!(Channel::open(&node, b'x').forward_deletion("b"), 0);

    let channel = || Channel::open(&node, b'1');
    let id = BrokerId(1);
    let producer_ids =
        AllocateProducerIdsRequest::default().with_broker_id(id).with_broker_epoch(epoch);
    let isr_change = AlterPartitionRequest::default().with_broker_id(id).with_broker_epoch(epoch);
    let directories =
        AssignReplicasToDirsRequest::default().with_broker_id(id).with_broker_epoch(epoch);
    for expected in [NOT_CONTROLLER, 0] {
        assert_eq!(create(b'1', "__consumer_offsets"), expected);
        assert_eq!(channel().send(&producer_ids, 0).error_code, expected);
        assert_eq!(channel().send(&isr_change, 3).error_code, expected);
        assert_eq!(channel().send(&directories, 0).error_code, expected);
    }
    let (mut channel, registration) =
        (channel(), broker_registration(1, "clone", Uuid::from_u128(2)));
    let inconsistent_cluster_id = 104;
    for expected in [NOT_CONTROLLER, inconsistent_cluster_id].repeat(2) {
        assert_eq!(channel.send(&registration, 4).error_code, expected);
    }
    assert!(!node.stop().contains("Look up the active controller"), "that is no fault to log");
}

#[test]
fn two_live_processes_with_one_directory_id_are_a_critical_problem() {
    let root = temp_directory();
    let node = start_controller_at(root.path(), &free_address());
    let [original, clone] = [1, 2].map(|it| broker_registration(1, CLUSTER, Uuid::from_u128(it)));
    let heartbeat = node.start_broker(&original);
    let problem = || {
        let problems = node.get_json("/v1/health")["problems"].as_array().unwrap().clone();
        problems.into_iter().find(|it| it["name"] == "duplicate_brokers")
    };
    wait_until(|| {
        assert_ne!(node.send_request(&clone, 4).error_code, 0);
        assert_eq!(node.send_request(&heartbeat, 1).error_code, 0, "the session continues");
        problem().is_some()
    });
    let problem = problem().unwrap();
    assert_eq!((&problem["severity"], &problem["objects"][0]), (&"critical".into(), &"1".into()));
    let directory = format!("directory id {}", base64(original.log_dirs[0]));
    assert!(problem["hint"].as_str().unwrap().contains(&directory), "{problem}");
}
