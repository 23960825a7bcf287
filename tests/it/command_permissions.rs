//! Commands that write act with the permissions and the name of their user.

use std::path::Path;
use std::process::Command;

use testkit::node::Node;
use yakt::internals::controller::forwarded_request_codec::{
    CHANGE_KEY, COMMAND_VERSION, encode_change, take_done,
};
use yakt_core::api::yakt_only::{YaktRequest, YaktResponse};
use yakt_core::rules::Caller;

use crate::binary::{YAKT, start_standalone, yakt_command};
use crate::requests;

const CLUSTER: (i8, &str) = (4, "kafka-cluster");
const ALLOW: i8 = 3;
const ALTER: i8 = 7;
const DESCRIBE: i8 = 8;
const CLUSTER_ACTION: i8 = 9;
const ALTER_CONFIGS: i8 = 11;

/// Each user with its operations on the cluster.
const USERS: [(&str, &[i8]); 5] = [
    ("guest", &[]),
    ("viewer", &[DESCRIBE]),
    ("alter", &[ALTER]),
    ("operator", &[ALTER, ALTER_CONFIGS]),
    ("broker", &[CLUSTER_ACTION, DESCRIBE]),
];

fn login_properties(user: &str) -> String {
    format!(
        "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"{user}\" password=\"test\""
    )
}

/// A controller on which the test is a super user, and the address of its listener for [`USERS`].
fn start_controller(directory: &Path) -> (Node, String) {
    let [voter, address] = [(); 2].map(|()| crate::ports::free_address());
    let passwords = USERS.map(|(user, _)| format!(" user_{user}=\"test\"")).concat();
    let keys = format!(
        "listeners=CONTROLLER://{voter},ADMIN://{address}\ncontroller.quorum.voters=3000@{voter}\n\
         controller.listener.names=CONTROLLER,ADMIN\n\
         listener.security.protocol.map=CONTROLLER:PLAINTEXT,ADMIN:SASL_PLAINTEXT\n\
         sasl.enabled.mechanisms=PLAIN\n\
         listener.name.admin.plain.sasl.jaas.config={}{passwords};\n\
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
         super.users=User:ANONYMOUS\nlog.retention.hours=168\nunclean.leader.election.enable=false",
        login_properties("controller")
    );
    let node = start_standalone(directory, "info", &keys);
    for (user, operations) in USERS {
        let file = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={};\n",
            login_properties(user)
        );
        std::fs::write(directory.join(user), file).unwrap();
        for operation in operations {
            let request =
                requests::create_acl_request(CLUSTER, &format!("User:{user}"), *operation, ALLOW);
            assert_eq!(node.send_request(&request, 3).results[0].error_code, 0);
        }
    }
    (node, address)
}

/// The operation that the refusal names; `None` if the command was authorized.
fn missing_operation(directory: &Path, address: &str, user: &str, command: &str) -> Option<String> {
    let output = Command::new(YAKT)
        .args(command.split(' '))
        .args([address, "--command-config", user])
        .current_dir(directory)
        .env_clear()
        .output()
        .unwrap();
    let error = String::from_utf8(output.stderr).unwrap();
    let Some((_, message_tail)) = error.split_once(&format!("allows User:{user} the operation "))
    else {
        // Other errors concern the empty cluster.
        assert!(
            !error.contains("no controller is active") && !error.contains("Usage:"),
            "{command}: {error}"
        );
        return None;
    };
    assert!(!output.status.success());
    Some(message_tail.split(' ').next().unwrap().to_owned())
}

#[test]
fn commands_need_the_permissions_of_kafkas_requests() {
    let directory = tempfile::tempdir().unwrap();
    let (_node, address) = start_controller(directory.path());
    let for_reads = [Some("Describe"), None, None, None, None];
    let for_writes = [Some("Alter"), Some("Alter"), Some("AlterConfigs"), None, None];
    for (command, expected) in [
        ("moves", for_reads),
        ("policy", for_reads),
        ("can-stop 3000", for_reads),
        ("elect", for_reads),
        ("elect --yes", [Some("Alter"), Some("Alter"), None, None, None]),
        ("decommission 1 --yes", for_writes),
        ("demote 1 --yes", for_writes),
        ("replication-factor 3 --topic a --yes", for_writes),
        ("policy --protect a", for_writes),
        ("rebalance --yes", for_writes),
        ("moves --throttle 1000000", for_writes),
    ] {
        let missing_operations =
            USERS.map(|(user, _)| missing_operation(directory.path(), &address, user, command));
        assert_eq!(missing_operations.each_ref().map(Option::as_deref), expected, "{command}");
    }
}

#[test]
fn variable_names_the_login_unless_the_option_does() {
    let directory = tempfile::tempdir().unwrap();
    let (node, address) = start_controller(directory.path());
    node.http_request(
        "POST",
        "/create_topic",
        r#"{"name": "TopicRecord", "fields": {"name": "a"}}"#,
    );
    let status = |variable: &str, options: &[&str]| {
        let mut command = yakt_command(directory.path(), &["status", &address]);
        let output = command.args(options).env("YAKT_COMMAND_CONFIG", variable).output().unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    // The numbers include the topics that the user may not describe.
    for text in [status("viewer", &[]), status("guest", &["--command-config", "viewer"])] {
        assert!(text.contains(" in 1 topic; "), "{text}");
    }
    assert!(status("guest", &[]).contains("this user is not authorized"));
    assert!(status("", &[]).contains("authentication (--command-config)"));
}

#[test]
fn status_shows_values_of_settings_only_to_users_who_may_describe_them() {
    let directory = tempfile::tempdir().unwrap();
    let (node, address) = start_controller(directory.path());
    for (key, value) in [("log.retention.ms", "-1"), ("unclean.leader.election.enable", "true")] {
        node.send_request(&requests::set_config_request(requests::BROKER, "", key, value), 1);
        node.wait_for_log(&format!("{key}={value} is stored"));
    }
    for (user, may_describe) in [("viewer", false), ("operator", true)] {
        let status = |address: &str| {
            let args = ["status", address, "--command-config", user];
            let output = yakt_command(directory.path(), &args).output().unwrap();
            assert_eq!(output.status.code(), Some(2), "{output:?}");
            String::from_utf8(output.stdout).unwrap()
        };
        let text = status(&address);
        let shown = ["hours=168", "ms=-1", "enable=true"].map(|value| text.contains(value));
        assert_eq!(shown, [may_describe; 3], "{text}");
        let text = status(&format!("http://{}", node.banner_value("HTTP")));
        assert_eq!(text.contains("enable=true"), may_describe, "{text}");
    }
}

#[test]
fn audit_trail_names_the_user_of_a_command() {
    let directory = tempfile::tempdir().unwrap();
    let (node, address) = start_controller(directory.path());
    for user in ["operator", "broker"] {
        let command = format!("rebalance --yes --throttle 100000{}", user.len());
        assert_eq!(missing_operation(directory.path(), &address, user, &command), None);
        let entries = node.get_json(&format!("/v1/audit?principal=User:{user}")).to_string();
        assert!(entries.contains("\"host\":\"127.0.0.1\""), "{entries}");
        assert!(entries.contains(&format!("100000{}", user.len())), "{entries}");
    }
}

#[test]
fn http_only_request_sent_as_cli_command_requires_cluster_action() {
    let directory = tempfile::tempdir().unwrap();
    let keys = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=User:admin";
    let node = start_standalone(directory.path(), "info", keys);
    let body =
        encode_change(testkit::node::CLUSTER, &Caller::internal(), &YaktRequest::Nothing).unwrap();
    let header = [CHANGE_KEY, COMMAND_VERSION, 0, 1, -1].map(i16::to_be_bytes).concat();
    let response = node.send_frame([&header[..], &body].concat().into()).slice(4..);
    let refusal = YaktResponse::of(take_done(response).unwrap().1).unwrap_err();
    assert!(refusal.text.contains("needs the operation ClusterAction"), "{refusal}");
}
