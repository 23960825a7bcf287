//! Tests that a build names its release and its commit wherever an operator looks.

use std::path::Path;
use std::time::Duration;

use testkit::node::{Node, three_voter_configs};

use crate::binary::{YAKT, successful_stdout, temp_directory, yakt_command};

#[tokio::test]
async fn command_log_metric_and_status_show_release_and_commit() {
    let directories = [(); 3].map(|()| temp_directory());
    let run = |args: &[&str]| yakt_command(directories[0].path(), args).output().unwrap();
    let (release, commit) = (env!("CARGO_PKG_VERSION"), env!("YAKT_BUILD_COMMIT"));
    let version = format!("{release} (commit {commit})");
    assert_eq!(successful_stdout(run(&["--version"])), format!("yakt {version}\n"));

    let (configs, _) = three_voter_configs();
    let spawn = |index: usize| {
        Node::spawn(Path::new(YAKT), directories[index].path(), "info", &configs[index])
    };
    let [first, second, _third] = [0, 1, 2].map(spawn);
    let metric = format!("yakt_build_info{{version=\"{release}\",commit=\"{commit}\"}} 1");
    assert!(first.http_get("/metrics").contains(&metric));
    // The leader learns the versions from the others, and a follower from its leader.
    for node in [&first, &second] {
        let has_all_versions = || node.http_get("/v1/quorum").matches(&version).count() == 3;
        let wait = async {
            while !has_all_versions() {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), wait).await.expect("all versions are known");
    }
    let status = String::from_utf8(run(&["status", first.kafka_address()]).stdout).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("Version     ")).unwrap();
    assert_eq!(line.strip_prefix(&format!("{version} on ")).unwrap().split(", ").count(), 3);
    let log = first.stop();
    assert!(log.lines().next().unwrap().ends_with(&format!("YAKt {version} starts")), "{log}");
}
