//! Tests handwritten files and arguments: input with a clear meaning is accepted, and other input is rejected with the
//! cause. There is one test for each mistake found in third-party files; `over_http.rs` covers input to a running node.
//! More such tests are next to the code: `settings/sources/tests.rs`, `http/extractors.rs`.

mod arguments;
mod over_http;

use std::path::Path;

use testkit::node::Node;
use testkit::process::Signal;

use crate::binary::{assert_refused, start_node, successful_stdout, temp_directory, yakt_command};

const CLUSTER: &str = "MkU3OEVBNTcwNTJENDM2Qk";
/// A controller that can be alone, on ports that the system chooses.
const STANDALONE: &str = "process.roles=controller\nnode.id=1\nlisteners=CONTROLLER://127.0.0.1:0\n\
                     controller.listener.names=CONTROLLER\nyakt.http.listeners=http://127.0.0.1:0\n";
/// One of three controllers, on ports where nothing listens.
const ONE_OF_THREE: &str = "process.roles=controller\nnode.id=1\n\
    controller.quorum.voters=1@127.0.0.1:19093,2@127.0.0.1:29093,3@127.0.0.1:39093\n\
    listeners=CONTROLLER://127.0.0.1:19093\ncontroller.listener.names=CONTROLLER\nlog.dirs=data\n";

fn write_file(directory: &Path, name: &str, text: impl AsRef<[u8]>) {
    std::fs::write(directory.join(name), text).expect("written");
}

/// One of three controllers with this slip in its file is refused by both commands that could form a cluster, and
/// nothing is made.
#[track_caller]
fn assert_config_rejected(from: &str, to: &str, expected: &str) {
    assert!(ONE_OF_THREE.contains(from), "{from}");
    let directory = temp_directory();
    write_file(directory.path(), "controller.properties", ONE_OF_THREE.replace(from, to));
    for args in [
        &["run", "controller.properties", "--cluster-id", CLUSTER][..],
        &["format", "-t", CLUSTER, "controller.properties"],
    ] {
        assert_refused(directory.path(), args, expected);
    }
    assert_eq!(std::fs::read_dir(directory.path()).expect("it is there").count(), 1);
}

#[test]
fn missing_voters_are_rejected() {
    assert_config_rejected(
        "voters=",
        "voter=",
        "controller.properties describes a controller without controller.quorum.voters or \
         controller.quorum.bootstrap.servers; it has controller.quorum.voter, which is not a key: \
         controller.quorum.voters is",
    );
}

#[test]
fn space_after_line_continuation_is_rejected() {
    assert_config_rejected(
        ",2@127.0.0.1:29093,3",
        ",\\ \n  2@127.0.0.1:29093,\\ \n  3",
        "controller.quorum.voters=1@127.0.0.1:19093,: it has an empty entry; if more was to follow in the next \
         line, the backslash must be the last character of this one",
    );
}

#[test]
fn non_controller_file_is_rejected() {
    let directory = temp_directory();
    let prefix = "is not the configuration of a controller: it";
    for (name, text, expected) in [
        ("empty.properties", "", "empty.properties has no keys".to_owned()),
        (
            "log4j.properties",
            "log4j.rootLogger=INFO, stdout\n",
            format!(
                "log4j.properties {prefix} has no key of a controller; log4j.rootLogger is none"
            ),
        ),
        (
            "controller.json",
            "{\"process.roles\": \"controller\", \"node.id\": \"7\"}\n",
            format!("controller.json {prefix} must have lines like node.id=1, not JSON"),
        ),
    ] {
        write_file(directory.path(), name, text);
        assert_refused(directory.path(), &["run", name], &expected);
    }
    assert!(!directory.path().join("yakt-data").exists(), "nothing is made");
}

#[test]
fn missing_listeners_are_rejected() {
    assert_config_rejected(
        "listeners=CONTROLLER:",
        "listener=CONTROLLER:",
        "controller.properties describes a controller without listeners; it has listener, which is not a key: \
         listeners is",
    );
}

#[test]
fn missing_node_id_is_rejected() {
    assert_config_rejected(
        "node.id",
        "Node.Id",
        "controller.properties describes a controller without node.id; it has Node.Id, which is not a key: node.id is",
    );
}

#[test]
fn bitnami_environment_is_accepted() {
    let directory = temp_directory();
    let mut command = yakt_command(directory.path(), &[]);
    command.envs([
        ("KAFKA_CFG_NODE_ID", "1"),
        ("KAFKA_CFG_PROCESS_ROLES", "controller"),
        ("KAFKA_CFG_LISTENERS", "CONTROLLER://127.0.0.1:0"),
        ("KAFKA_CFG_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
        ("KAFKA_KRAFT_CLUSTER_ID", "abcdefghijklmnopqrstuv"),
        ("YAKT_HTTP_LISTENERS", "http://127.0.0.1:0"),
        ("KAFKA_PORT", "tcp://10.0.0.1:9093"),
        ("YAKT_PORT", "tcp://10.0.0.1:5012"),
    ]);
    let node = Node::from_command(command);
    assert_eq!(node.banner_value("YAKt node 1 of cluster"), "abcdefghijklmnopqrstuv is up.");
}

#[test]
fn container_gets_the_cluster_id_of_the_brokers_in_the_same_image() {
    let start = |directory: &Path, prefix: &str, variables: &[(&str, &str)]| {
        let mut command = yakt_command(directory, &["run", "--mounted", "none"]);
        let keys = [
            ("NODE_ID", "1"),
            ("PROCESS_ROLES", "controller"),
            ("LISTENERS", "CONTROLLER://127.0.0.1:0"),
        ];
        command.envs(keys.map(|(key, value)| (format!("{prefix}{key}"), value)));
        command.env("YAKT_HTTP_LISTENERS", "http://127.0.0.1:0").envs(variables.iter().copied());
        let node = Node::from_command(command);
        node.banner_value("YAKt node 1 of cluster").replace(" is up.", "")
    };
    let apache_default = "5L6g3nShT-eMCtK--X86sw";
    let bitnami_ids =
        [("CLUSTER_ID", ""), ("KAFKA_CLUSTER_ID", "new"), ("KAFKA_KRAFT_CLUSTER_ID", "old")];
    assert_eq!(start(temp_directory().path(), "KAFKA_", &[]), apache_default);
    assert_ne!(start(temp_directory().path(), "KAFKA_CFG_", &[]), apache_default);
    let directory = temp_directory();
    assert_eq!(start(directory.path(), "KAFKA_CFG_", &bitnami_ids), "new");
    assert_eq!(start(directory.path(), "KAFKA_", &[]), "new");
}

#[test]
fn log_dir_is_split_at_commas() {
    let directory = temp_directory();
    write_file(directory.path(), "controller.properties", format!("{STANDALONE}log.dir=one,two\n"));
    let node = start_node(directory.path(), &["run", "controller.properties"]);
    assert_eq!(node.banner_value("Data"), "one");
    assert!(directory.path().join("two/meta.properties").exists());
    assert!(!directory.path().join("one,two").exists());
}

#[test]
fn error_names_the_invalid_key() {
    let directory = temp_directory();
    let bad_line = "advertised.listeners=PLAINTEXT://127.0.0.1:19092";
    write_file(directory.path(), "controller.properties", format!("{STANDALONE}{bad_line}\n"));
    assert_refused(
        directory.path(),
        &["run", "controller.properties"],
        "advertised.listeners=PLAINTEXT: a controller may only have listeners that controller.listener.names names",
    );
}

#[test]
fn combined_mode_file_must_be_split() {
    let directory = temp_directory();
    let path = directory.path();
    let combined_config = "process.roles=broker,controller\nnode.id=1\n\
        controller.quorum.bootstrap.servers=127.0.0.1:19093\n\
        listeners=PLAINTEXT://:9092,CONTROLLER://127.0.0.1:19093\ncontroller.listener.names=CONTROLLER\n\
        advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:19093\nlog.dirs=logs\n";
    write_file(path, "server.properties", combined_config);
    let expected = "process.roles=broker,controller: YAKt is only the controller. `yakt split \
     server.properties` writes one file for it and one for the broker, which needs another node.id. \
     To keep the server as it is, and get YAKt's console and history for it while it runs, use \
     `yakt observe server.properties`";
    assert_refused(path, &["run", "server.properties"], expected);
    let stdout = successful_stdout(
        yakt_command(path, &["split", "server.properties"]).output().expect("yakt runs"),
    );
    assert!(stdout.contains("yakt run server-controller.properties"), "{stdout}");
    let format = ["format", "-t", CLUSTER, "-s", "server-controller.properties"];
    let stdout = successful_stdout(yakt_command(path, &format).output().expect("yakt runs"));
    assert!(stdout.contains("voter directory logs-controller "), "{stdout}");
    let read_file = |name: &str| std::fs::read_to_string(path.join(name)).expect("it is there");
    let broker = read_file("server-broker.properties");
    assert!(broker.contains("process.roles=broker\nnode.id=101\n"), "{broker}");
    assert_refused(
        path,
        &["split", "server.properties"],
        "server-controller.properties already exists; move it away first",
    );
    assert_eq!(read_file("server.properties"), combined_config, "no file is lost");
}

#[test]
fn cluster_id_ignores_trailing_newline() {
    let directory = temp_directory();
    write_file(directory.path(), "controller.properties", STANDALONE);
    let start = |id: &str| {
        let mut command = yakt_command(directory.path(), &["run", "controller.properties"]);
        command.env("CLUSTER_ID", id);
        let node = Node::from_command(command);
        assert_eq!(node.banner_value("YAKt node 1 of cluster"), format!("{CLUSTER} is up."));
        assert_eq!(node.stop_with_signal(Signal::TERM), Some(0));
    };
    start(&format!("{CLUSTER}\r\n"));
    start(CLUSTER);
    // A directory from before this was so.
    let meta = directory.path().join("yakt-data/meta.properties");
    let text = std::fs::read_to_string(&meta).expect("it is there");
    std::fs::write(&meta, text.replace(CLUSTER, &format!("{CLUSTER}\\n"))).expect("written");
    for id in [CLUSTER, &format!("{CLUSTER}\n")] {
        let mut command = yakt_command(directory.path(), &["run", "controller.properties"]);
        command.env("CLUSTER_ID", id);
        assert_eq!(Node::from_command(command).stop_with_signal(Signal::TERM), Some(0));
    }
}

#[test]
fn utf16_properties_file_is_accepted() {
    let directory = temp_directory();
    let text = format!("\u{feff}# für die Küche\r\n{}", STANDALONE.replace('\n', "\r\n"));
    let utf_16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    write_file(directory.path(), "controller.properties", utf_16);
    let node = start_node(directory.path(), &["run", "controller.properties"]);
    assert!(node.banner_value("YAKt node 1 of cluster").ends_with("is up."));
}

#[test]
fn config_errors_name_the_cause() {
    for (from, to, expected) in [
        (
            "=controller",
            "=\"controller\"",
            "process.roles=\"controller\": YAKt is a controller; it must be controller, and brokers run beside it, \
             without quotes",
        ),
        (
            "process.roles=controller\nnode.id=1\n",
            "broker.id=0\nzookeeper.connect=localhost:2181\n",
            "controller.properties describes a controller without process.roles=controller; with zookeeper.connect it \
             is the file of a broker before Kafka 4.0",
        ),
        (
            "=data",
            "=C:\\users\\kafka",
            "cannot read controller.properties: line 6: \\u must be followed by four hex digits, \
             as in \\u00fc; write a backslash itself as two, as in C:\\\\users",
        ),
        (
            "2@127.0.0.1:29093",
            "2@127.0.0.1:19093",
            "controller.quorum.voters: 1 and 2 have the same address, 127.0.0.1:19093",
        ),
    ] {
        assert_config_rejected(from, to, expected);
    }
}

#[test]
fn config_file_is_option_or_argument() {
    let directory = temp_directory();
    write_file(directory.path(), "controller.properties", STANDALONE);
    let run_yakt =
        |args: &[&str]| yakt_command(directory.path(), args).output().expect("yakt runs");
    let format_output =
        run_yakt(&["format", "controller.properties", "-t", CLUSTER, "--standalone"]);
    assert!(successful_stdout(format_output).contains("yakt-data"));
    assert!(successful_stdout(run_yakt(&["info", "controller.properties"])).contains(CLUSTER));
    for option in ["-c", "--config"] {
        let node = start_node(directory.path(), &["run", option, "controller.properties"]);
        assert_eq!(node.banner_value("YAKt node 1 of cluster"), format!("{CLUSTER} is up."));
        assert_eq!(node.stop_with_signal(Signal::TERM), Some(0));
    }
    let output = run_yakt(&["controller.properties"]);
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(
        stderr.ends_with("To start a node from a file: yakt run controller.properties\n"),
        "{stderr}"
    );
}

#[test]
fn mistyped_log_dirs_are_refused_with_the_cause() {
    for (input, reason) in [
        ("\"/var/lib/yakt\"", "quotes are part of the name; leave them out"),
        ("~/kafka-data", "no shell replaces ~ and $ here; write the whole path"),
        ("$HOME/kafka", "no shell replaces ~ and $ here; write the whole path"),
        ("${KAFKA_DATA}/x", "no shell replaces ~ and $ here; write the whole path"),
        (
            "/var/lib/yakt   # metadata",
            "what follows the # is part of the name; give a comment a line of its own",
        ),
        ("file:///var/lib/yakt", "it must be a path, not a URL"),
        (
            "/srv/für-kafka",
            "Java's properties files are no UTF-8; for /srv/für-kafka write /srv/f\\u00FCr-kafka",
        ),
    ] {
        // Letters beyond ASCII come as Java reads them, a byte each.
        let latin1_text: String = input.bytes().map(char::from).collect();
        assert_config_rejected(
            "dirs=data",
            &format!("dirs={input}"),
            &format!("log.dirs={latin1_text}: {reason}"),
        );
    }
}

#[test]
fn unfinished_zookeeper_migration_is_rejected() {
    assert_config_rejected(
        "process.roles=",
        "zookeeper.metadata.migration.enable=true\nprocess.roles=",
        "zookeeper.metadata.migration.enable=true: YAKt does not migrate from ZooKeeper. Finalize that \
         migration with Apache Kafka's controllers, remove the key, and use yakt take-over",
    );
}

#[test]
fn oversized_file_is_refused_with_its_name() {
    let directory = temp_directory();
    let root = directory.path();
    std::fs::create_dir(root.join("data")).unwrap();
    for name in ["large", "data/meta.properties"] {
        std::fs::File::create(root.join(name)).unwrap().set_len(3 << 30).unwrap();
    }
    write_file(root, "controller.properties", ONE_OF_THREE);
    let voter = crate::ports::free_address();
    for (args, name) in [
        (&["doctor", "large"][..], "large"),
        (&["run", "large"], "large"),
        (&["split", "large"], "large"),
        (&["status", "large"], "large"),
        (&["status", &voter, "--command-config", "large"], "large"),
        (&["policy", &voter, "--file", "large"], "large"),
        (&["format", "controller.properties", "-t", CLUSTER], "meta.properties"),
    ] {
        let output = yakt_command(root, args).output().unwrap();
        let error = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(1), "{args:?}: {error}");
        assert!(error.contains(&format!("{name}: it is larger than ")), "{args:?}: {error}");
    }
}
