//! The settings of the brokers decide whether a Metadata request at a controller creates a missing topic, and only brokers
//! create the internal topics.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::describe_groups_response::DescribedGroup;
use kafka_protocol::messages::find_coordinator_response::Coordinator;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    DescribeGroupsResponse, FindCoordinatorRequest, FindCoordinatorResponse, MetadataRequest,
    TopicName,
};
use kafka_protocol::protocol::Encodable;
use tempfile::TempDir;
use testkit::node::{CLUSTER, Node};
use tokio::net::TcpSocket;
use tokio::runtime::Runtime;
use yakt_core::base::ids::Uuid;

use crate::binary::{start_standalone, successful_stdout, temp_directory, yakt_command};
use crate::http::broker_configs::{FILE, describe_configs_body, serve_bodies, serve_bodies_at};
use crate::remedies::wait_until;
use crate::requests::{self, str_bytes};

const KEY: &str = "auto.create.topics.enable";
const FORBIDS: &[(&str, &str, i8)] = &[(KEY, "false", FILE)];

/// One controller. Its brokers send one heartbeat, and answer each request with a prepared body.
struct Site {
    node: Node,
    directory: TempDir,
    runtime: Runtime,
}

impl Site {
    fn start(own_keys: &str) -> Self {
        let (directory, address) = (temp_directory(), testkit::ports::free_address());
        let keys = format!(
            "listeners=CONTROLLER://{address}\ncontroller.quorum.bootstrap.servers={address}\n\
             broker.session.timeout.ms=600000\nyakt.crash.detection.enable=false\nyakt.log.comparison.enable=false\n{own_keys}"
        );
        let node = start_standalone(directory.path(), "info", &keys);
        Self { node, directory, runtime: Runtime::new().unwrap() }
    }

    /// Starts a broker that responds with these bodies in turn. Returns the number of its requests.
    fn start_broker(&self, id: i32, bodies: Vec<Vec<u8>>) -> Arc<AtomicUsize> {
        let (port, request_count) = self.runtime.block_on(serve_bodies(bodies));
        self.register_broker(id, port);
        request_count
    }

    fn register_broker(&self, id: i32, port: u16) {
        let mut request = requests::broker_registration(id, CLUSTER, Uuid::from_u128(port.into()));
        (request.listeners[0].host, request.listeners[0].port) = ("127.0.0.1".into(), port);
        self.node.start_broker(&request);
    }

    /// Asks for this topic, and returns the error code.
    fn ask_for(&self, name: &str) -> i16 {
        let topic = MetadataRequestTopic::default().with_name(Some(TopicName(str_bytes(name))));
        let request = MetadataRequest::default().with_topics(Some(vec![topic]));
        self.node.send_request(&request, 12).topics[0].error_code
    }

    /// Asks for this missing topic. Returns its partitions and replicas if it exists afterwards.
    fn created_topic(&self, name: &str) -> Option<(usize, usize)> {
        assert_eq!(self.ask_for(name), ResponseError::UnknownTopicOrPartition.code());
        let topics =
            self.node.send_request(&MetadataRequest::default().with_topics(None), 12).topics;
        let topic =
            topics.iter().find(|topic| topic.name.as_ref().is_some_and(|it| &***it == name))?;
        Some((topic.partitions.len(), topic.partitions[0].replica_nodes.len()))
    }

    /// Asks for the coordinator of a group, and returns the error code.
    fn ask_for_coordinator(&self) -> i16 {
        let request =
            FindCoordinatorRequest::default().with_coordinator_keys(vec!["billing".into()]);
        self.node.send_request(&request, 4).coordinators[0].error_code
    }

    fn doctor_finding(&self, subject: &str) -> String {
        let output = yakt_command(self.directory.path(), &["doctor", "node.properties"]).output();
        let text = successful_stdout(output.unwrap());
        text.lines()
            .find(|line| line.contains(subject))
            .unwrap_or_else(|| panic!("{text}"))
            .to_owned()
    }
}

#[test]
fn topic_is_not_created_if_a_broker_forbids_that() {
    let site = Site::start("");
    let request_counts = [(1, &[][..]), (2, FORBIDS)]
        .map(|(id, file)| site.start_broker(id, vec![describe_configs_body(file)]));
    let request_counts = || request_counts.each_ref().map(|count| count.load(Ordering::SeqCst));
    site.node.send_request(&MetadataRequest::default().with_topics(None), 12);
    assert_eq!(request_counts(), [0, 0], "only a missing topic needs the settings");
    assert_eq!(["odrers", "oders"].map(|name| site.created_topic(name)), [None, None]);
    assert_eq!(request_counts(), [1, 1]);
    let finding = site.doctor_finding(KEY);
    assert!(finding.starts_with("OK") && finding.contains("does not create"), "{finding}");
}

#[test]
fn controller_can_decide_the_creation_but_not_the_numbers() {
    let defaults = [("num.partitions", "4", FILE), ("default.replication.factor", "2", FILE)];
    let forbids = [&defaults, FORBIDS].concat();
    for (own_keys, file, expected) in [
        ("", &defaults[..], Some((4, 2))),
        ("num.partitions=1\ndefault.replication.factor=1", &defaults, Some((4, 2))),
        ("num.partitions=3", &[], Some((3, 1))),
        ("auto.create.topics.enable=true", &forbids, Some((4, 2))),
        ("auto.create.topics.enable=false", &defaults, None),
    ] {
        let site = Site::start(own_keys);
        (1..=2).for_each(|id| drop(site.start_broker(id, vec![describe_configs_body(file)])));
        assert_eq!(site.created_topic("orders"), expected, "{own_keys}");
    }
}

#[test]
fn nothing_is_created_until_a_broker_answers() {
    let site = Site::start("");
    assert!(site.doctor_finding(KEY).contains("no Kafka broker runs"));
    let invalid_body = vec![0xff];
    // The doctor sends three requests, and the node one.
    let bodies = [vec![invalid_body; 4], vec![describe_configs_body(&[])]].concat();
    site.start_broker(1, bodies);
    let finding = site.doctor_finding(KEY);
    assert!(
        finding.starts_with("WARN") && finding.contains("broker 1: its response is invalid"),
        "{finding}"
    );
    assert_eq!(site.created_topic("first"), None);
    site.node.wait_for_log("the settings of the brokers are unknown (broker 1: its");
    // The node asks again after two seconds.
    let mut names = (0..).map(|number| format!("later-{number}"));
    wait_until(|| site.created_topic(&names.next().unwrap()).is_some());
}

#[test]
fn broker_that_opens_its_port_after_it_is_unfenced_is_asked() {
    let site = Site::start("");
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    site.register_broker(1, socket.local_addr().unwrap().port());
    site.runtime.spawn(async move {
        tokio::time::sleep(Duration::from_millis(200)).await;
        serve_bodies_at(socket.listen(8).unwrap(), vec![describe_configs_body(&[])]);
    });
    assert_eq!(site.created_topic("orders"), Some((1, 1)));
}

#[test]
fn key_of_the_controller_allows_the_creation_beside_a_silent_broker() {
    let site = Site::start("auto.create.topics.enable=true");
    let request_count = site.start_broker(1, Vec::new());
    assert_eq!(["first", "second"].map(|name| site.created_topic(name)), [Some((1, 1)); 2]);
    assert_eq!(request_count.load(Ordering::SeqCst), 1);
}

fn encoded(response: &impl Encodable, version: i16) -> Vec<u8> {
    let mut body = Vec::new();
    response.encode(&mut body, version).unwrap();
    body
}

fn coordinator_body(error: ResponseError) -> Vec<u8> {
    let coordinator = Coordinator::default().with_error_code(error.code());
    encoded(&FindCoordinatorResponse::default().with_coordinators(vec![coordinator]), 4)
}

#[test]
fn internal_topics_are_left_to_a_broker() {
    let site = Site::start("auto.create.topics.enable=true\noffsets.topic.replication.factor=1");
    let not_available = ResponseError::CoordinatorNotAvailable;
    let failed_count = site.start_broker(1, vec![vec![0xff]]);
    let asked_count = site.start_broker(2, vec![coordinator_body(not_available)]);
    std::thread::scope(|scope| {
        let first_client = scope.spawn(|| site.ask_for_coordinator());
        wait_until(|| asked_count.load(Ordering::SeqCst) == 1);
        assert_eq!(failed_count.load(Ordering::SeqCst), 1, "the next broker is tried");
        // This broker creates nothing.
        assert_eq!(first_client.join().unwrap(), not_available.code());
    });
    for name in ["__consumer_offsets", "__transaction_state", "__share_group_state"] {
        assert_eq!(site.created_topic(name), None);
    }
    let request = requests::create_topic_request("__consumer_offsets", 3, 2);
    assert_eq!(site.node.send_request(&request, 7).topics[0].error_code, 0);
    assert_eq!(site.ask_for_coordinator(), 0);
}

#[test]
fn log_and_doctor_name_the_missing_acl() {
    let site = Site::start("");
    let denied = ResponseError::GroupAuthorizationFailed;
    let group = DescribedGroup::default().with_error_code(denied.code());
    let groups_body = encoded(&DescribeGroupsResponse::default().with_groups(vec![group]), 5);
    site.start_broker(1, vec![coordinator_body(denied), describe_configs_body(&[]), groups_body]);
    assert_eq!(site.ask_for_coordinator(), ResponseError::CoordinatorNotAvailable.code());
    let cause = "cannot ask a broker to create __consumer_offsets (broker 1: the user of the controller's login, or \
        User:ANONYMOUS without a login, needs Describe on the group yakt)";
    site.node.wait_for_log(cause);
    assert!(site.doctor_finding(cause).starts_with("WARN"));
}
