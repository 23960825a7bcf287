//! The commands that `yakt split` prints start a quorum, also for three servers on one host.

use std::path::Path;
use std::process::Command;

use testkit::node::{CLUSTER, Node};
use testkit::ports;

use crate::binary::{YAKT, successful_stdout, temp_directory, yakt_command};

/// The HTTP ports of controllers that share a host, by their ids.
const HTTP_PORTS: std::ops::Range<u16> = 15_000..16_000;

/// An id whose HTTP port is free.
fn free_node_id() -> u16 {
    let mut free_ports = std::iter::repeat_with(ports::allocate_port);
    free_ports.find(|port| HTTP_PORTS.contains(port)).unwrap() - HTTP_PORTS.start
}

/// Splits the files of three servers with this quorum, and runs the printed commands of YAKt.
fn assert_printed_commands_form_quorum(quorum_line: impl Fn(&[(u16, String)]) -> String) {
    let root = temp_directory();
    let servers = [(); 3].map(|()| (free_node_id(), ports::free_address()));
    let quorum_line = quorum_line(&servers);
    let start = |(id, address): &(u16, String)| {
        let file = format!("{id}.properties");
        let text = format!(
            "process.roles=broker,controller\nnode.id={id}\n{quorum_line}\ncontroller.listener.names=CONTROLLER\n\
             listeners=PLAINTEXT://:9092,CONTROLLER://{address}\nlog.dirs=data-{id}\n"
        );
        std::fs::write(root.path().join(&file), text).unwrap();
        let output = yakt_command(root.path(), &["split", &file]).output().unwrap();
        let output = successful_stdout(output);
        let lines = output.lines().skip(1).filter(|line| !line.starts_with("  kafka-"));
        // The shell becomes the node, so that the test can stop it.
        let script = lines.collect::<Vec<_>>().join("\n").replace("yakt run", "exec yakt run");
        let mut shell = Command::new("/bin/sh");
        shell.args(["-ec", script.trim_end_matches('&')]).current_dir(root.path()).env_clear();
        shell.env("PATH", Path::new(YAKT).parent().unwrap()).env("CLUSTER_ID", CLUSTER);
        Node::from_command(shell)
    };
    let nodes = servers.each_ref().map(start);
    for (id, _) in &servers {
        nodes[0].wait_for_response_text("/v1/quorum", &format!(r#""id":{id},"#));
    }
    nodes.iter().for_each(Node::wait_until_ready);
}

#[test]
fn printed_commands_start_configured_voters() {
    assert_printed_commands_form_quorum(|servers| {
        let voters: Vec<_> =
            servers.iter().map(|(id, address)| format!("{id}@{address}")).collect();
        format!("controller.quorum.voters={}", voters.join(","))
    });
}

#[test]
fn printed_commands_start_a_quorum_of_bootstrap_servers() {
    assert_printed_commands_form_quorum(|servers| {
        let addresses: Vec<_> = servers.iter().map(|(_, address)| address.as_str()).collect();
        format!("controller.quorum.bootstrap.servers={}", addresses.join(","))
    });
}
