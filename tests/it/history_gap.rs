//! A controller with a new disk sends readers of the earlier history to another voter.

use std::path::Path;
use std::time::Duration;

use testkit::cluster::{Cluster, Environment, Subject};
use testkit::http::{HttpResponse, TIMEOUT, send_request};
use tokio::time::Instant;

use crate::binary::{YAKT, successful_stdout};
use crate::ports;
use crate::requests;

const BROKER: i8 = 4;

async fn get(address: &str, path: &str) -> HttpResponse {
    send_request(address, "GET", path, &[], "").await.unwrap()
}

async fn wait_for_status(address: &str, path: &str, is_expected: impl Fn(&HttpResponse) -> bool) {
    let started_at = Instant::now();
    loop {
        let response = get(address, path).await;
        if is_expected(&response) {
            return;
        }
        assert!(started_at.elapsed() < TIMEOUT, "{path}: {response:?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Restarts a node with these further lines, and returns its HTTP listener when it is ready.
async fn restart(cluster: &mut Cluster<'_>, node: usize, lines: &str) -> String {
    let (address, path) = (ports::free_address(), cluster.nodes[node].properties_path());
    cluster.nodes[node].kill();
    let old_lines = std::fs::read_to_string(&path).unwrap();
    let text = format!("{old_lines}yakt.http.listeners=http://{address}\n{lines}");
    std::fs::write(path, text).unwrap();
    cluster.start_node(node).unwrap();
    cluster.nodes[node].http_address().await.unwrap();
    wait_for_status(&address, "/readyz", |it| it.status == 200).await;
    address
}

#[tokio::test]
#[ignore = "it restarts three controllers several times"]
async fn history_before_a_new_disk_is_read_at_another_voter() {
    let env = Environment::new(Path::new(YAKT), Path::new("")).unwrap();
    let properties = "metadata.log.max.record.bytes.between.snapshots=2000\n";
    let mut cluster = Cluster::start(&env, Subject::Yakt, 3, properties).await.unwrap();
    let mut addresses = Vec::new();
    for node in 0..3 {
        addresses.push(restart(&mut cluster, node, "").await);
    }
    let node = (cluster.wait_for_leader().await.unwrap() + 1) % 3;
    let mut client = cluster.connect().await.unwrap();
    let mut set_value = async |value: usize| {
        let value = value.to_string();
        let request = requests::set_config_request(BROKER, "", "log.retention.ms", &value);
        assert_eq!(client.call_api(&request).await.unwrap().responses[0].error_code, 0);
    };
    set_value(4_711).await;
    let cursor =
        get(&addresses[node], "/v1/deltas").await.header("YAKt-Cursor").unwrap().to_owned();
    // After these snapshots, the leader sends a snapshot in place of its first entries.
    for value in 100_000..100_005 {
        set_value(value).await;
        let leader = &addresses[(node + 2) % 3];
        assert_eq!(
            send_request(leader, "POST", "/v1/snapshots", &[], "").await.unwrap().status,
            200
        );
    }
    cluster.replace_disk(node).unwrap();
    let address = restart(&mut cluster, node, "").await;
    set_value(4_712).await;

    let paths = [
        "/v1/audit?from=-1h".to_owned(),
        "/v1/audit?order=asc".to_owned(),
        "/v1/audit?format=csv".to_owned(),
        "/v1/audit?q=4711".to_owned(),
        format!("/v1/topics?at={cursor}"),
        format!("/v1/diff?from={cursor}"),
        format!("/v1/watch?after={cursor}"),
        "/v1/timeline?from=-1h".to_owned(),
    ];
    for path in &paths {
        let response = get(&address, path).await;
        assert_eq!((response.status, response.header("Retry-After")), (503, Some("1")), "{path}");
        let other_node = response.json()["other_nodes"][0].as_str().unwrap().replace("http://", "");
        assert!(other_node != addresses[node] && addresses.contains(&other_node), "{response:?}");
    }
    // The newest changes are here, and only the page after them is refused.
    let page = get(&address, "/v1/audit?q=4712").await.json();
    assert_eq!(page["entries"].as_array().unwrap().len(), 1, "{page}");
    assert_eq!(get(&address, &format!("/v1/audit?to={}", page["next"])).await.status, 503);
    let cluster_now = get(&address, "/v1/cluster").await;
    let past =
        get(&address, &format!("/v1/cluster?at={}", page["entries"][0]["offset"])).await.json();
    assert!(past["controller"].is_i64() && past["controller"] == cluster_now.json()["controller"]);
    let own_history = get(&address, "/v1/audit?from=-1h&consistent=false").await;
    assert!(own_history.status == 200 && own_history.body.contains("no changes before offset"));

    let (url, file) = (format!("http://{address}"), cluster.nodes[node].properties_path());
    for location in [url.as_str(), file.to_str().unwrap()] {
        let tail = ["tail", location, "--since", "1h", "--until", "now"];
        let lines = successful_stdout(env.yakt_command().args(tail).output().unwrap());
        assert!(lines.contains("= 4711") && lines.contains("= 4712"), "{lines}");
    }

    // A restore reads the log of the leader.
    let restore =
        ["restore", &cluster.nodes[node].address, "--at", cursor.split('-').next().unwrap()];
    let plan = successful_stdout(env.yakt_command().args(restore).output().unwrap());
    assert!(plan.contains("4711"), "{plan}");

    // Under these limits the node would have deleted that part anyway.
    for limit in ["ms=0\n", "ms=-1\nyakt.history.retention.bytes=1\n"] {
        let address = restart(&mut cluster, node, &format!("yakt.history.retention.{limit}")).await;
        assert_eq!(get(&address, &paths[0]).await.status, 200, "{limit}");
        assert_eq!(get(&address, &paths[4]).await.status, 410, "{limit}");
    }
}
