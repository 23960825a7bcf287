//! Warnings of listener names and addresses with which brokers would not start again.

use std::fs;
use std::path::Path;

use testkit::node::{CLUSTER, Node};
use tokio::runtime::Runtime;
use yakt_core::base::ids::Uuid;

use crate::binary::{YAKT, start_standalone, successful_stdout, temp_directory, yakt_command};
use crate::http::broker_configs::{FILE, describe_configs_body, serve_bodies};
use crate::{ports, requests};

/// The brokers of these tests send one heartbeat, and answer only DescribeConfigs.
const NO_FENCING: &str = "broker.session.timeout.ms=600000\nyakt.crash.detection.enable=false";

fn controller_config(name: &str, port: u16) -> String {
    format!(
        "process.roles=controller\nnode.id=1\ncontroller.listener.names={name}\nlisteners={name}://127.0.0.1:{port}\n\
         controller.quorum.voters=1@127.0.0.1:{port}\n{NO_FENCING}\n"
    )
}

fn register_broker(node: &Node, id: i32, port: u16) {
    let mut request = requests::broker_registration(id, CLUSTER, Uuid::from_u128(port.into()));
    (request.listeners[0].host, request.listeners[0].port) = ("127.0.0.1".into(), port);
    node.start_broker(&request);
}

#[test]
fn take_over_names_the_brokers_whose_files_differ() {
    let (old_root, new_root) = (temp_directory(), temp_directory());
    let (runtime, port) = (Runtime::new().unwrap(), ports::allocate_port());
    let old_node = start_standalone(old_root.path(), "info", NO_FENCING);
    let (voters, servers) = ("controller.quorum.voters", "controller.quorum.bootstrap.servers");
    for (id, names, key, host) in [
        (101, "controller, OTHER", voters, "1@127.0.0.1"),
        (102, "CTRL,CONTROLLER", voters, "1@127.0.0.1"),
        (103, "CONTROLLER", voters, "1@c1"),
        (104, "CONTROLLER", servers, "c1"),
        (105, "CONTROLLER", servers, "localhost"),
    ] {
        let address = format!("{host}:{port}");
        let file = [("controller.listener.names", names, FILE), (key, address.as_str(), FILE)];
        let (broker_port, _) = runtime.block_on(serve_bodies(vec![describe_configs_body(&file)]));
        register_broker(&old_node, id, broker_port);
    }
    register_broker(&old_node, 106, ports::allocate_port());
    old_node.stop();
    let run = |root: &Path, line: &str| {
        let args: Vec<_> = line.split(' ').collect();
        successful_stdout(yakt_command(root, &args).output().unwrap())
    };
    let export =
        format!("export -c node.properties -o out --controllers 1@{}", ports::free_address());
    run(old_root.path(), &export);

    let (root, config) = (new_root.path(), controller_config("CONTROLLER", port));
    fs::rename(old_root.path().join("out/1"), root.join("kafka")).unwrap();
    fs::write(root.join("node.properties"), format!("{config}log.dirs=data")).unwrap();
    let check = run(root, "take-over -c node.properties --from kafka --check");
    assert!(check.contains("the configuration of broker 106 was not checked"), "{check}");
    run(root, "take-over -c node.properties --from kafka");
    let node = Node::spawn(Path::new(YAKT), root, "warn", &config);
    for warning in [
        "broker 102 will fail at the next restart, because a controller has no listener CTRL. Set \
         controller.listener.names=CONTROLLER",
        "broker 103 may fail at the next restart: the file there has 1@c1:",
        "broker 104 may fail at the next restart: the file there has c1:",
    ] {
        assert!(check.contains(warning), "{check}");
        node.wait_for_log(warning);
    }
    assert!(!check.contains("broker 101") && !check.contains("broker 105"), "{check}");
}

#[test]
fn renamed_listener_logs_the_remedy() {
    let (root, port) = (temp_directory(), ports::allocate_port());
    let start = |name, port| {
        let node =
            Node::spawn(Path::new(YAKT), root.path(), "warn", &controller_config(name, port));
        node.wait_until_ready();
        node
    };
    assert!(!start("CONTROLLER", port).stop().contains("quorum-state"));
    for (name, port) in [("RENAMED", port), ("MOVED", ports::allocate_port())] {
        start(name, port).wait_for_log(&format!(
            "controller.listener.names={name} and controller.quorum.bootstrap.servers=127.0.0.1:{port}, and delete its file \
             __cluster_metadata-0/quorum-state"
        ));
    }
}
