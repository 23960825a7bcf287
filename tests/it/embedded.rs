//! Tests `yakt::Node`, the controller inside another program.

use std::process::Command;
use std::time::Duration;

use testkit::client::Client;
use testkit::http::{http_get, send_request};
use yakt::Node;

use crate::{ports, requests};

async fn create_topic_with_default_partitions(node: &Node, name: &'static str) {
    let http_address = node.http_address().unwrap().to_string();
    let broker = r#"{"type":"metadata","name":"RegisterBrokerRecord","fields":{"brokerId":1}}"#;
    let json = [("Content-Type", "application/json")];
    let response = send_request(&http_address, "POST", "/register_broker", &json, broker).await;
    assert_eq!(response.unwrap().status, 200);
    let mut client = Client::connect(&node.kafka_address().to_string()).await.unwrap();
    let response = client.call_api(&requests::create_topic_request(name, -1, 1)).await.unwrap();
    assert_eq!(response.topics[0].error_code, 0);
}

async fn get_json(node: &Node, path: &str) -> serde_json::Value {
    http_get(&node.http_address().unwrap().to_string(), path).await.unwrap().json()
}

#[tokio::test]
async fn node_restarts_on_its_directory_in_one_process() {
    let directory = tempfile::tempdir().unwrap();
    let builder = Node::builder(directory.path().join("a,b")).property("num.partitions", 3);
    let node = builder.clone().start().await.unwrap();
    let (cluster_id, address) = (node.cluster_id().to_owned(), node.kafka_address());
    create_topic_with_default_partitions(&node, "orders").await;
    assert_eq!(
        get_json(&node, "/v1/quorum").await["voters"][0]["endpoint"]["port"],
        address.port()
    );
    let error = builder.clone().start().await.unwrap_err();
    assert!(format!("{error:#}").contains("in use"), "{error:#}");
    node.stop().await.unwrap();

    let node = builder.clone().start().await.unwrap();
    assert_eq!(node.cluster_id(), cluster_id);
    assert_eq!(get_json(&node, "/v1/cluster").await["partitions"], 3);
    drop(node);

    let error = builder.cluster_id("another").start().await.unwrap_err();
    assert!(format!("{error:#}").contains("another"), "{error:#}");
}

#[tokio::test]
async fn invalid_property_is_named_and_formats_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let error = Node::builder(directory.path()).property("num.partitions", "many").start().await;
    assert!(format!("{:#}", error.unwrap_err()).contains("num.partitions=many"));
    assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0);
}

#[tokio::test]
async fn three_nodes_form_a_quorum() {
    let directory = tempfile::tempdir().unwrap();
    let addresses =
        [3001, 3002, 3003].map(|id| (id, format!("127.0.0.1:{}", ports::allocate_port())));
    let voters = addresses.each_ref().map(|(id, address)| format!("{id}@{address}")).join(",");
    let starts = addresses.map(|(id, address)| {
        Node::builder(directory.path().join(id.to_string()))
            .cluster_id("embedded")
            .property("node.id", id)
            .property("listeners", format!("CONTROLLER://{address}"))
            .property("controller.quorum.voters", &voters)
            .start()
    });
    let nodes = futures::future::try_join_all(starts).await.unwrap();
    create_topic_with_default_partitions(&nodes[1], "orders").await;
    for node in &nodes {
        assert_eq!(get_json(node, "/v1/cluster?consistent=true").await["topics"], 1);
    }
    futures::future::try_join_all(nodes.into_iter().map(Node::stop)).await.unwrap();
}

/// The names of the threads of this process, and the targets of its open files.
fn threads_and_files() -> (Vec<String>, Vec<String>) {
    let paths = |folder| std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let threads =
        paths("/proc/self/task").filter_map(|task| std::fs::read_to_string(task.join("comm")).ok());
    let files = paths("/proc/self/fd").filter_map(|file| std::fs::read_link(file).ok());
    (threads.collect(), files.map(|target| target.display().to_string()).collect())
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "it reads /proc")]
async fn stopped_node_leaves_no_thread_and_no_open_file() {
    // Other tests have threads and files as well, so this one repeats itself in a process of its own.
    const MARK: &str = "RUNS_ALONE";
    if std::env::var_os(MARK).is_none() {
        let name = "embedded::stopped_node_leaves_no_thread_and_no_open_file";
        let mut command = Command::new(std::env::current_exe().unwrap());
        let output = command.args(["--exact", name]).env(MARK, "yes").output().unwrap();
        let stdout = String::from_utf8_lossy(&output.stdout);
        return assert!(stdout.contains("ok. 1 passed"), "{stdout}");
    }
    let before = threads_and_files();
    let directory = tempfile::tempdir().unwrap();
    let node = Node::builder(directory.path()).start().await.unwrap();
    create_topic_with_default_partitions(&node, "orders").await;
    for path in ["/v1/health", "/v1/audit", "/v1/deltas?after=0"] {
        get_json(&node, path).await;
    }
    assert!(threads_and_files().0.len() > before.0.len());
    node.stop().await.unwrap();
    // The kernel lists a thread for a moment after it has ended.
    for _ in 0..1_000 {
        let after = threads_and_files();
        if (after.0.len(), after.1.len()) == (before.0.len(), before.1.len()) {
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("before: {before:?}, after: {:?}", threads_and_files());
}
