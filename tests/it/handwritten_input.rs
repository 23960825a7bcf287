//! Tests handwritten files and arguments: input with a clear meaning is accepted, and other input is rejected with the
//! cause. There is one test for each mistake found in third-party files; `over_http.rs` covers input to a running node.
//! More such tests are next to the code: `settings/sources/tests.rs`, `http/extractors.rs`.

mod over_http;

use std::path::Path;

use super::cli::{Node, directory, printed, refused, yakt};

const CLUSTER: &str = "MkU3OEVBNTcwNTJENDM2Qk";
/// A controller that can be alone, on ports that the system chooses.
const ALONE: &str = "process.roles=controller\nnode.id=1\nlisteners=CONTROLLER://127.0.0.1:0\n\
                     controller.listener.names=CONTROLLER\nyakt.http.listeners=http://127.0.0.1:0\n";
/// One of three controllers, on ports where nothing listens.
const ONE_OF_THREE: &str = "process.roles=controller\nnode.id=1\n\
    controller.quorum.voters=1@127.0.0.1:19093,2@127.0.0.1:29093,3@127.0.0.1:39093\n\
    listeners=CONTROLLER://127.0.0.1:19093\ncontroller.listener.names=CONTROLLER\nlog.dirs=data\n";

fn write(directory: &Path, name: &str, text: impl AsRef<[u8]>) {
    std::fs::write(directory.join(name), text).expect("written");
}

/// One of three controllers with this slip in its file is refused by both commands that could form a cluster, and
/// nothing is made.
#[track_caller]
fn no_cluster(from: &str, to: &str, expected: &str) {
    assert!(ONE_OF_THREE.contains(from), "{from}");
    let directory = directory();
    write(directory.path(), "controller.properties", ONE_OF_THREE.replace(from, to));
    for args in [
        &["run", "controller.properties", "--cluster-id", CLUSTER][..],
        &["format", "-t", CLUSTER, "controller.properties"],
    ] {
        refused(directory.path(), args, expected);
    }
    assert_eq!(std::fs::read_dir(directory.path()).expect("it is there").count(), 1);
}

#[test]
fn no_voters_each_its_own_cluster() {
    no_cluster(
        "voters=",
        "voter=",
        "controller.properties describes a controller without controller.quorum.voters or \
         controller.quorum.bootstrap.servers; it has controller.quorum.voter, which is no key: \
         controller.quorum.voters is",
    );
}

#[test]
fn voters_lost_behind_a_blank() {
    no_cluster(
        ",2@127.0.0.1:29093,3",
        ",\\ \n  2@127.0.0.1:29093,\\ \n  3",
        "controller.quorum.voters=1@127.0.0.1:19093,: it has an empty entry; if more was to follow in the next \
         line, the backslash must be the last character of this one",
    );
}

#[test]
fn file_without_a_controller() {
    let directory = directory();
    let no = "is not the configuration of a controller: it";
    for (name, text, expected) in [
        ("empty.properties", "", "empty.properties has no keys".to_owned()),
        (
            "log4j.properties",
            "log4j.rootLogger=INFO, stdout\n",
            format!("log4j.properties {no} has no key of a controller; log4j.rootLogger is none"),
        ),
        (
            "controller.json",
            "{\"process.roles\": \"controller\", \"node.id\": \"7\"}\n",
            format!("controller.json {no} must have lines like node.id=1, not JSON"),
        ),
    ] {
        write(directory.path(), name, text);
        refused(directory.path(), &["run", name], &expected);
    }
    assert!(!directory.path().join("yakt-data").exists(), "nothing is made");
}

#[test]
fn no_listeners_loopback() {
    no_cluster(
        "listeners=CONTROLLER:",
        "listener=CONTROLLER:",
        "controller.properties describes a controller without listeners; it has listener, which is no key: \
         listeners is",
    );
}

#[test]
fn no_node_id() {
    no_cluster(
        "node.id",
        "Node.Id",
        "controller.properties describes a controller without node.id; it has Node.Id, which is no key: node.id is",
    );
}

#[test]
fn bitnami_environment() {
    let directory = directory();
    let mut command = yakt(directory.path(), &[]);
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
    let node = Node::of(command);
    assert_eq!(node.told("YAKt node 1 of cluster"), "abcdefghijklmnopqrstuv is up.");
}

#[test]
fn log_dir_with_a_comma() {
    let directory = directory();
    write(directory.path(), "controller.properties", format!("{ALONE}log.dir=one,two\n"));
    let node = Node::start(directory.path(), &["run", "controller.properties"]);
    assert_eq!(node.told("Data"), "one");
    assert!(directory.path().join("two/meta.properties").exists());
    assert!(!directory.path().join("one,two").exists());
}

#[test]
fn wrong_key_named() {
    let directory = directory();
    let slip = "advertised.listeners=PLAINTEXT://127.0.0.1:19092";
    write(directory.path(), "controller.properties", format!("{ALONE}{slip}\n"));
    refused(
        directory.path(),
        &["run", "controller.properties"],
        "advertised.listeners=PLAINTEXT: a controller may only have listeners that controller.listener.names names",
    );
}

#[test]
fn combined_file() {
    let directory = directory();
    let path = directory.path();
    let combined = "process.roles=broker,controller\nnode.id=1\n\
        controller.quorum.bootstrap.servers=127.0.0.1:19093\n\
        listeners=PLAINTEXT://:9092,CONTROLLER://127.0.0.1:19093\ncontroller.listener.names=CONTROLLER\n\
        advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:19093\nlog.dirs=logs\n";
    write(path, "server.properties", combined);
    let said = "process.roles=broker,controller: YAKt is only the controller. `yakt split \
     server.properties` writes one file for it and one for the broker, which needs another node.id";
    refused(path, &["run", "server.properties"], said);
    let told = printed(yakt(path, &["split", "server.properties"]).output().expect("yakt runs"));
    assert!(told.contains("yakt run server-controller.properties"), "{told}");
    let format = ["format", "-t", CLUSTER, "-s", "server-controller.properties"];
    let told = printed(yakt(path, &format).output().expect("yakt runs"));
    assert!(told.contains("voter directory logs-controller "), "{told}");
    let read = |name: &str| std::fs::read_to_string(path.join(name)).expect("it is there");
    let broker = read("server-broker.properties");
    assert!(broker.contains("process.roles=broker\nnode.id=101\n"), "{broker}");
    refused(
        path,
        &["split", "server.properties"],
        "server-controller.properties already exists; move it away first",
    );
    assert_eq!(read("server.properties"), combined, "no file is lost");
}

#[test]
fn cluster_id_with_a_line_end() {
    let directory = directory();
    write(directory.path(), "controller.properties", ALONE);
    let start = |id: &str| {
        let mut command = yakt(directory.path(), &["run", "controller.properties"]);
        command.env("CLUSTER_ID", id);
        let node = Node::of(command);
        assert_eq!(node.told("YAKt node 1 of cluster"), format!("{CLUSTER} is up."));
        assert_eq!(node.stop("TERM"), Some(0));
    };
    start(&format!("{CLUSTER}\r\n"));
    start(CLUSTER);
    // A directory from before this was so.
    let meta = directory.path().join("yakt-data/meta.properties");
    let text = std::fs::read_to_string(&meta).expect("it is there");
    std::fs::write(&meta, text.replace(CLUSTER, &format!("{CLUSTER}\\n"))).expect("written");
    for id in [CLUSTER, &format!("{CLUSTER}\n")] {
        let mut command = yakt(directory.path(), &["run", "controller.properties"]);
        command.env("CLUSTER_ID", id);
        assert_eq!(Node::of(command).stop("TERM"), Some(0));
    }
}

#[test]
fn utf16_from_powershell() {
    let directory = directory();
    let text = format!("\u{feff}# für die Küche\r\n{}", ALONE.replace('\n', "\r\n"));
    let utf_16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    write(directory.path(), "controller.properties", utf_16);
    let node = Node::start(directory.path(), &["run", "controller.properties"]);
    assert!(node.told("YAKt node 1 of cluster").ends_with("is up."));
}

#[test]
fn words_that_miss_the_cause() {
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
        no_cluster(from, to, expected);
    }
}

#[test]
fn run_with_c() {
    let directory = directory();
    write(directory.path(), "controller.properties", ALONE);
    let run = |args: &[&str]| yakt(directory.path(), args).output().expect("yakt runs");
    let formatted = run(&["format", "controller.properties", "-t", CLUSTER, "--standalone"]);
    assert!(printed(formatted).contains("yakt-data"));
    assert!(printed(run(&["info", "controller.properties"])).contains(CLUSTER));
    for option in ["-c", "--config"] {
        let node = Node::start(directory.path(), &["run", option, "controller.properties"]);
        assert_eq!(node.told("YAKt node 1 of cluster"), format!("{CLUSTER} is up."));
        assert_eq!(node.stop("TERM"), Some(0));
    }
    let alone = run(&["controller.properties"]);
    let said = String::from_utf8_lossy(&alone.stderr);
    assert!(
        said.ends_with("To start a node from a file: yakt run controller.properties\n"),
        "{said}"
    );
}

#[test]
fn mistyped_log_dirs_are_refused_with_the_cause() {
    for (typed, why) in [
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
        let read: String = typed.bytes().map(char::from).collect();
        no_cluster("dirs=data", &format!("dirs={typed}"), &format!("log.dirs={read}: {why}"));
    }
}

#[test]
fn file_of_an_unfinished_zookeeper_migration() {
    no_cluster(
        "process.roles=",
        "zookeeper.metadata.migration.enable=true\nprocess.roles=",
        "zookeeper.metadata.migration.enable=true: YAKt does not migrate from ZooKeeper. Finalize that \
         migration with Apache Kafka's controllers, remove the key, and use yakt take-over",
    );
}
