//! `yakt observe` and the commands that read, against a mock of Apache's controllers. `scripts/suites/observe` runs them
//! against real ones.

mod mock_quorum;

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::{Value, json};
use testkit::http::{Watcher, http_get, send_request};
use testkit::process::{Process, Signal};
use yakt_core::base::ids::{BrokerId, Secret, Uuid};
use yakt_core::records::batch::Batch;
use yakt_core::records::{
    BrokerFeature, BrokerRegistrationChangeRecord, ConfigRecord, FeatureLevelRecord, NoOpRecord,
    PartitionChangeRecord, PartitionRecord, Record, RegisterBrokerRecord, TopicRecord,
    UserScramCredentialRecord, ZkMigrationStateRecord,
};

use self::mock_quorum::{CLUSTER_ID, METADATA_VERSION, MockQuorum, READS};
use crate::binary::{temp_directory, yakt_command};
use crate::ports;

const TIMEOUT: Duration = Duration::from_secs(60);
const LOG: &str = "yakt-observer/__cluster_metadata-0";
const PASSWORD: &str = "hunter2hunter2";

/// A quorum with brokers 1 to 3, which have no listeners, the topic `orders`, and secrets.
struct Setup {
    quorum: MockQuorum,
    root: tempfile::TempDir,
    http: String,
}

impl Setup {
    fn new() -> Self {
        let quorum = MockQuorum::start();
        // The leader was elected an hour ago.
        quorum.state().record_age_ms = 3_600_000;
        let name = "metadata.version".to_owned();
        quorum.commit(&[FeatureLevelRecord {
            name: name.clone(),
            feature_level: METADATA_VERSION,
        }
        .into()]);
        quorum.state().record_age_ms = 0;
        for id in 1..=3 {
            let (min_supported_version, max_supported_version) = (1, METADATA_VERSION);
            quorum.commit(&[RegisterBrokerRecord {
                broker_id: BrokerId(id),
                incarnation_id: Uuid::from_u128(id as u128),
                features: vec![BrokerFeature {
                    name: name.clone(),
                    min_supported_version,
                    max_supported_version,
                }],
                fenced: false,
                ..Default::default()
            }
            .into()]);
        }
        quorum.state().brokers = vec![1, 2, 3];
        quorum.commit(&topic("orders"));
        let secret = || Secret(PASSWORD.into());
        let (salt, stored_key, server_key) = (secret(), secret(), secret());
        let name = "alice".to_owned();
        quorum.commit(&[
            UserScramCredentialRecord {
                name,
                mechanism: 1,
                salt,
                stored_key,
                server_key,
                iterations: 4096,
            }
            .into(),
            config(4, "1", "ssl.key.password", PASSWORD),
            config(2, "orders", "min.insync.replicas", "2"),
        ]);
        Self { quorum, root: temp_directory(), http: ports::free_address() }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    /// Starts a command at the first controller, with its output in a new file.
    fn spawn(&self, args: &[&str]) -> Process {
        let log = self.path(&format!("{}.out", args[0]));
        fs::write(&log, "").unwrap();
        let mut command = yakt_command(self.root.path(), args);
        command.arg(&self.quorum.addresses[0]).env("TMPDIR", self.root.path());
        Process::spawn_with_log(&mut command, &log).unwrap()
    }

    fn spawn_observer(&self, keys: &[&str]) -> Process {
        let listener = format!("yakt.http.listeners=http://{}", self.http);
        let mut args = vec!["observe", "--override", &listener];
        args.extend(keys.iter().flat_map(|key| ["--override", *key]));
        self.spawn(&args)
    }

    async fn start_observer(&self, keys: &[&str]) -> Process {
        let mut observer = self.spawn_observer(keys);
        wait_for_output(&mut observer, "Ready: ").await;
        observer
    }

    /// Runs a command to its end, and returns its output.
    async fn expect(&self, args: &[&str], status: i32, expected: &str) -> String {
        expect_exit(self.spawn(args), status, expected).await
    }

    async fn get(&self, path: &str) -> Value {
        http_get(&self.http, path).await.unwrap().json()
    }

    async fn topics(&self, query: &str) -> Vec<String> {
        let topics = self.get(&format!("/v1/topics?{query}")).await;
        topics["topics"]
            .as_array()
            .unwrap()
            .iter()
            .map(|topic| topic["name"].as_str().unwrap().to_owned())
            .collect()
    }

    async fn wait_for_offset(&self, offset: i64) {
        wait_until("the offset", async || {
            let quorum = self.get("/v1/quorum").await;
            quorum["high_watermark"] == offset && quorum["leader"].is_number()
        })
        .await;
    }

    async fn wait_for_stale_reason(&self, reason: &str) {
        let has_reason = async || {
            self.get("/v1/cluster?consistent=false").await["observer"]["stale_reason"]
                .to_string()
                .contains(reason)
        };
        wait_until(reason, has_reason).await;
    }

    #[track_caller]
    fn assert_only_reads(&self) {
        let state = self.quorum.state();
        let reads = BTreeSet::from(READS.map(|(api, version)| (api as i16, version)));
        assert_eq!(state.requests, reads);
        assert_eq!(state.replica_ids, BTreeSet::from([-1]));
    }
}

fn topic(name: &str) -> [Record; 2] {
    let topic_id = Uuid::from_u128(1 << 64 | u128::from(crc32c::crc32c(name.as_bytes())));
    let replicas = [1, 2, 3].map(BrokerId).to_vec();
    let partition = PartitionRecord {
        partition_id: 0,
        topic_id,
        isr: replicas.clone(),
        replicas,
        leader: BrokerId(1),
        leader_epoch: 0,
        partition_epoch: 0,
        directories: vec![Uuid::nil(); 3],
        ..Default::default()
    };
    [TopicRecord { name: name.to_owned(), topic_id }.into(), partition.into()]
}

fn config(resource_type: i8, resource: &str, name: &str, value: &str) -> Record {
    let (resource_name, name, value) =
        (resource.to_owned(), name.to_owned(), Some(value.to_owned()));
    ConfigRecord { resource_type, resource_name, name, value }.into()
}

async fn wait_until(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    let poll = async {
        while !condition().await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, poll).await.expect(what);
}

async fn wait_for_output(process: &mut Process, expected: &str) {
    wait_until(expected, async || {
        process.ensure_alive().unwrap();
        process.read_log().unwrap().contains(expected)
    })
    .await;
}

async fn expect_exit(mut process: Process, status: i32, expected: &str) -> String {
    let code = process.wait_for_exit(TIMEOUT).await.unwrap().code();
    let output = process.read_log().unwrap();
    assert!(
        code == Some(status) && output.contains(expected),
        "{code:?}, not {expected:?}: {output}"
    );
    output
}

/// A path and all below it.
fn paths_in(path: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(path).into_iter().flatten();
    let mut paths: Vec<_> = entries.flat_map(|entry| paths_in(&entry.unwrap().path())).collect();
    paths.push(path.to_owned());
    paths.sort();
    paths
}

fn files_with_extension(folder: &Path, extension: &str) -> Vec<PathBuf> {
    paths_in(folder)
        .into_iter()
        .filter(|path| path.extension().is_some_and(|it| it == extension))
        .collect()
}

#[tokio::test]
async fn observer_shows_only_committed_records_and_sends_only_reads() {
    let setup = Setup::new();
    let quorum = &setup.quorum;
    quorum.state().delete_log();
    quorum.commit(&[config(4, "2", "ssl.key.password", PASSWORD)]);
    quorum.state().append(&topic("never-committed"));
    let mut observer = setup.start_observer(&[]).await;
    observer.send_signal(Signal::QUIT).unwrap();
    wait_for_output(&mut observer, "role observer, leader 3001").await;
    let output = observer.read_log().unwrap();
    assert!(output.contains(&format!("Console  http://{}/\n", setup.http)), "{output}");
    assert!(
        output.contains("loading the snapshot")
            && output.contains("Ready: 3 brokers, 1 topic, 1 partition.")
    );
    assert_eq!(setup.topics("consistent=true").await, ["orders"]);
    let cluster = setup.get("/v1/cluster").await;
    assert_eq!(
        (&cluster["cluster_id"], &cluster["controller"]),
        (&json!(CLUSTER_ID), &json!(3001))
    );
    assert_eq!(setup.get("/v1/health").await["status"], "healthy");
    let metrics = http_get(&setup.http, "/metrics").await.unwrap().body.to_lowercase();
    let active: Vec<_> = metrics
        .lines()
        .filter(|line| !line.starts_with('#') && line.contains("activecontrollercount"))
        .collect();
    assert!(!active.is_empty() && active.iter().all(|line| line.ends_with(" 0")), "{active:?}");

    // The observer was given only the address of the controller that stops.
    let mut watcher = Watcher::connect(&setup.http).await.unwrap();
    let cursor = setup.get("/v1/deltas").await["cursor"].take();
    quorum.state().fail_over();
    let offset = quorum.commit(&topic("later"));
    watcher.wait_for_bytes(b"later").await.unwrap();
    setup.wait_for_offset(offset).await;
    assert_eq!(setup.topics("").await, ["later", "orders"]);
    let deltas = setup.get(&format!("/v1/deltas?after={}", cursor.as_str().unwrap())).await;
    let text = deltas.to_string();
    assert!(
        deltas["full"] == false && text.contains("later") && !text.contains("orders"),
        "{text}"
    );
    assert_eq!(setup.topics(&format!("at={}", offset - 2)).await, ["orders"]);
    let entry = &setup.get("/v1/audit?topic=later").await["entries"][0];
    assert_eq!(
        (&entry["principal"], &entry["changes"][0]["action"]),
        (&Value::Null, &json!("topic.create"))
    );
    let stop_report = setup.get("/v1/brokers/1/can-stop?accept_outage=later").await;
    assert!(
        stop_report["can_stop"] == true && stop_report["warnings"].to_string().contains("advice"),
        "{stop_report}"
    );

    let new_topic = r#"{"name": "TopicRecord", "fields": {"name": "written"}}"#;
    for (method, path, body, reason) in [
        ("POST", "/create_topic", new_topic, "docs/migrate.md"),
        ("POST", "/v1/brokers/1/demote", "", "docs/migrate.md"),
        ("POST", "/v1/rebalance", "", "docs/migrate.md"),
        ("POST", "/v1/elect", "", "docs/migrate.md"),
        ("PUT", "/v1/topics/orders/protection", "", "docs/migrate.md"),
        ("POST", "/v1/snapshots", "", "credentials"),
    ] {
        let response =
            send_request(&setup.http, method, path, &[("Content-Type", "application/json")], body)
                .await
                .unwrap();
        assert!(response.status == 400 && response.body.contains(reason), "{path}: {response:?}");
    }
    assert_eq!(setup.get("/v1/snapshots").await["snapshots"], json!([]));
    for path in ["/v1/deltas", "/v1/audit?before=true", "/v1/users", "/v1/brokers/1/configs"] {
        let text = setup.get(path).await.to_string();
        assert!(text.contains("ssl.key.password") || text.contains("alice"), "{path}: {text}");
        assert!(!text.contains(PASSWORD) && !text.contains("aHVudGVy"), "{path}: {text}");
    }
    for path in paths_in(&setup.path("yakt-observer")) {
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o077, 0, "{path:?}");
    }

    quorum.state().stopped.extend([0, 1]);
    setup.wait_for_stale_reason("does not answer").await;
    let problems = setup.get("/v1/health").await["problems"].take();
    assert_eq!(
        (problems.as_array().unwrap().len(), &problems[0]["name"]),
        (1, &json!("stale_observer"))
    );
    assert!(problems[0]["summary"].as_str().unwrap().contains(" s old: "), "{problems}");
    for path in ["/readyz", "/v1/brokers/1/can-stop", "/v1/topics"] {
        assert_eq!(
            send_request(&setup.http, "GET", path, &[], "").await.unwrap().status,
            503,
            "{path}"
        );
    }
    assert_eq!(setup.topics("consistent=false").await, ["later", "orders"]);
    setup.assert_only_reads();
}

#[tokio::test]
#[ignore = "it takes long"]
async fn observer_resumes_after_a_kill_and_marks_a_gap() {
    let setup = Setup::new();
    let quorum = &setup.quorum;
    let observer = setup.start_observer(&[]).await;
    let first_offset = quorum.commit(&topic("first"));
    setup.wait_for_offset(first_offset).await;
    drop(observer);

    // The last batch is incomplete, and no controller answers.
    let segment = fs::File::options()
        .write(true)
        .open(&files_with_extension(&setup.path(LOG), "log")[0])
        .unwrap();
    segment.set_len(segment.metadata().unwrap().len() - 5).unwrap();
    quorum.state().stopped.extend([0, 1]);
    let mut observer = setup.spawn_observer(&[]);
    wait_for_output(&mut observer, "cannot follow").await;
    assert_eq!(setup.topics("consistent=false").await, ["orders"]);
    quorum.state().stopped.clear();
    let end = quorum.commit(&topic("second"));
    setup.wait_for_offset(end).await;
    assert_eq!(setup.topics(&format!("at={first_offset}")).await, ["first", "orders"]);
    assert_eq!(setup.get("/v1/cluster").await["observer"]["gap"], Value::Null);
    let cursor = setup.get("/v1/deltas").await["cursor"].take();
    drop(observer);

    let snapshot_offset = quorum.commit(&topic("in-gap"));
    quorum.state().delete_log();
    quorum.commit(&topic("last"));
    for _ in 0..2 {
        let _observer = setup.start_observer(&[]).await;
        assert_eq!(setup.topics("").await, ["first", "in-gap", "last", "orders", "second"]);
        assert_eq!(
            setup.get("/v1/cluster").await["observer"]["gap"],
            json!({"from": end, "to": snapshot_offset})
        );
        assert_eq!(
            setup.get("/v1/audit?action=topic.create").await["entries"].as_array().unwrap().len(),
            1
        );
        for after in [&first_offset.to_string(), cursor.as_str().unwrap()] {
            assert_eq!(setup.get(&format!("/v1/deltas?after={after}")).await["full"], true);
        }
    }
    let before_gap =
        yakt_command(setup.root.path(), &["tail", "yakt-observer/before-gap"]).output().unwrap();
    assert!(String::from_utf8_lossy(&before_gap.stdout).contains("second"), "{before_gap:?}");
}

#[tokio::test]
async fn history_is_read_across_snapshots_and_deleted_beyond_its_retention() {
    let setup = Setup::new();
    setup.quorum.commit(&[ZkMigrationStateRecord { zk_migration_state: 1 }.into()]);
    let small_segments = "metadata.log.max.record.bytes.between.snapshots=1";
    let mut offsets = Vec::new();
    let mut add_segment = async || {
        let mut records = topic(&format!("topic-{}", offsets.len())).to_vec();
        records.extend(vec![Record::from(NoOpRecord {}); 2_000]);
        let offset = setup.quorum.commit(&records);
        setup.wait_for_offset(offset).await;
        offsets.push(offset);
        offset
    };
    let snapshot_count = || files_with_extension(&setup.path(LOG), "checkpoint").len();
    let observer = setup.start_observer(&[small_segments]).await;
    let first_offset = add_segment().await;
    wait_until("four snapshots", async || add_segment().await > 0 && snapshot_count() >= 4).await;
    // A snapshot is written after its segment has begun. If it were missing, the retention would keep one more segment.
    let newest_offset = |extension| {
        let newest_file = files_with_extension(&setup.path(LOG), extension).into_iter().max()?;
        newest_file.file_name()?.to_str()?.split(['-', '.']).next().map(str::to_owned)
    };
    wait_until("the last snapshot", async || newest_offset("checkpoint") == newest_offset("log"))
        .await;
    drop(observer);

    let observer = setup.start_observer(&[small_segments]).await;
    assert_eq!(setup.topics(&format!("at={first_offset}")).await, ["orders", "topic-0"]);
    let entries = setup.get("/v1/audit?action=topic.create").await["entries"].take();
    assert_eq!(entries.as_array().unwrap().len(), setup.topics("").await.len());
    drop(observer);

    let observer = setup.start_observer(&[small_segments, "yakt.history.retention.bytes=1"]).await;
    let end = add_segment().await;
    wait_until("the deletion", async || snapshot_count() == 2).await;
    drop(observer);
    assert_eq!(files_with_extension(&setup.path(LOG), "log").len(), 2);
    let _observer = setup.start_observer(&[]).await;
    setup.wait_for_offset(end).await;
    assert_eq!(setup.topics("").await.len(), offsets.len() + 1);
    assert_eq!(
        setup.get("/v1/audit?action=topic.create").await["entries"].as_array().unwrap().len(),
        1
    );
    // Only its own snapshots have this state by now.
    let obstacles = setup.get("/v1/cluster").await["observer"]["migration_obstacles"].to_string();
    assert!(obstacles.contains("the migration from ZooKeeper is not finalized"), "{obstacles}");
}

#[tokio::test]
async fn unknown_record_version_and_lost_records_stop_the_following() {
    let setup = Setup::new();
    let observer = setup.start_observer(&[]).await;
    let end = {
        let mut state = setup.quorum.state();
        state.append(&topic("readable"));
        let end = state.end_offset();
        state.append(&[NoOpRecord {}.into()]);
        // The version is followed by the numbers of tagged fields and of headers.
        let mut bytes = state.batches.pop().unwrap().0.to_vec();
        let version_index = bytes.len() - 3;
        bytes[version_index] = 99;
        let checksum = crc32c::crc32c(&bytes[21..]);
        bytes[17..21].copy_from_slice(&checksum.to_be_bytes());
        state.batches.push(Batch(bytes.into()));
        state.append(&topic("after-unknown"));
        state.high_watermark = state.end_offset();
        end
    };
    let message = format!("following has stopped at offset {end}");
    setup.wait_for_stale_reason(&message).await;
    let fetch_count = setup.quorum.state().fetch_count;
    assert_eq!(setup.topics("consistent=false").await, ["orders", "readable"]);
    assert_eq!(setup.get("/v1/health").await["status"], "critical");
    assert_eq!(setup.quorum.state().fetch_count, fetch_count);
    drop(observer);
    let output = expect_exit(setup.spawn_observer(&[]), 1, &message).await;
    assert!(output.contains("99") && output.contains("upgrade YAKt"), "{output}");

    setup.quorum.state().batches.truncate(2);
    setup.quorum.state().high_watermark = 2;
    expect_exit(setup.spawn_observer(&[]), 1, "the controllers lack records that were committed")
        .await;
}

#[tokio::test]
async fn refusal_of_a_combined_file_names_an_observer_that_works() {
    let setup = Setup::new();
    let (root, address) = (setup.root.path(), &setup.quorum.addresses[0]);
    let file = format!(
        "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.bootstrap.servers={address}\n\
         listeners=PLAINTEXT://:9092,CONTROLLER://{address}\ncontroller.listener.names=CONTROLLER\n\
         log.dirs=kraft-combined-logs\n"
    );
    fs::write(setup.path("server.properties"), &file).unwrap();
    let refusal = yakt_command(root, &["run", "server.properties"]).output().unwrap();
    let refusal = String::from_utf8(refusal.stderr).unwrap();
    let advice = refusal.rsplit('`').nth(1).unwrap();
    assert_eq!(advice, "yakt observe server.properties");

    let mut command = yakt_command(root, &advice.split(' ').skip(1).collect::<Vec<_>>());
    command.args(["--override", &format!("yakt.http.listeners=http://{}", setup.http)]);
    let mut observer = Process::spawn_with_log(&mut command, &setup.path("observe.out")).unwrap();
    wait_for_output(&mut observer, "Ready: ").await;
    setup.quorum.commit(&topic("payments"));
    wait_until("the new topic", async || setup.topics("").await == ["orders", "payments"]).await;
    let deltas = setup.get("/v1/deltas?kinds=topic").await;
    assert_eq!(deltas["changes"][1]["key"], "payments", "{deltas}");
    let history = setup.get("/v1/audit?action=topic.create&topic=payments").await;
    assert_eq!(history["entries"].as_array().unwrap().len(), 1, "{history}");

    assert_eq!(fs::read_to_string(setup.path("server.properties")).unwrap(), file);
    assert!(!setup.path("kraft-combined-logs").exists());
}

#[tokio::test]
async fn wrong_directories_clusters_and_permissions_are_refused() {
    let setup = Setup::new();
    fs::create_dir(setup.path("broker")).unwrap();
    fs::write(setup.path("broker/meta.properties"), "").unwrap();
    expect_exit(
        setup.spawn_observer(&["metadata.log.dir=broker"]),
        1,
        "broker has files that are not an observer's",
    )
    .await;
    assert_eq!(paths_in(&setup.path("broker")).len(), 2);
    let args = [
        "observe",
        "--cluster-id",
        "other",
        "--override",
        "log.dirs=other",
        "--override",
        "yakt.http.listeners=",
    ];
    setup.expect(&args, 1, "it belongs to another cluster").await;

    setup.quorum.state().fetch_error = 31;
    expect_exit(setup.spawn_observer(&[]), 1, "needs ClusterAction and Describe").await;
    let files = paths_in(&setup.path("yakt-observer"));
    let listener = format!("listeners=CONTROLLER://{}", ports::free_address());
    let args = [
        "run",
        "--override",
        "log.dirs=yakt-observer",
        "--override",
        "yakt.http.listeners=",
        "--override",
        &listener,
    ];
    let node = Process::spawn_with_log(
        &mut yakt_command(setup.root.path(), &args),
        &setup.path("run.out"),
    );
    expect_exit(node.unwrap(), 1, "yakt-observer holds the history of yakt observe").await;
    assert_eq!(paths_in(&setup.path("yakt-observer")), files);
}

#[tokio::test]
async fn dump_of_the_log_warns_of_records_that_only_a_snapshot_has() {
    let setup = Setup::new();
    let whole_log = setup.expect(&["dump", "--log"], 0, r#"{"offset":0,"#).await;
    assert!(!whole_log.contains("no changes before"), "{whole_log}");

    setup.quorum.state().delete_log();
    let offset = setup.quorum.state().end_offset();
    let warning = format!("this log has no changes before offset {offset} (");
    let empty_log = setup.expect(&["dump", "--log"], 0, &warning).await;
    assert_eq!(empty_log.lines().count(), 1, "{empty_log}");

    setup.quorum.commit(&topic("second"));
    let later_log = setup.expect(&["dump", "--log"], 0, &format!(r#"{{"offset":{offset},"#)).await;
    assert_eq!(later_log.matches(&warning).count(), 1, "{later_log}");
}

#[tokio::test]
async fn commands_read_from_apache_controllers_and_refuse_to_write() {
    let setup = Setup::new();
    let quorum = &setup.quorum;
    quorum.state().delete_log();
    let offset = quorum.state().end_offset().to_string();
    quorum.commit(&topic("second"));
    quorum.state().append(&topic("never-committed"));
    let status = setup.expect(&["status"], 0, "Partitions  2 in 2 topics").await;
    for line in [
        "Cluster     observed\n",
        "2 of 2 voters are up to date",
        "Migration   no obstacles found",
        "is healthy.",
    ] {
        assert!(status.contains(line), "{status}");
    }
    for args in [&["dump"][..], &["dump", "--log"], &["tail", "--until", "now"]] {
        let output = setup.expect(args, 0, "second").await;
        assert!(!output.contains("never-committed") && !output.contains(PASSWORD), "{output}");
    }
    setup.expect(&["diff", "--since", &offset], 1, "second").await;
    setup.expect(&["can-stop", "1", "--accept-outage", "second"], 0, "This is advice").await;
    setup.expect(&["can-stop", "1,2"], 2, "1 partition would be below min.insync.replicas").await;
    fs::write(setup.path("rules"), "large.partitions=2..\n").unwrap();
    let output =
        setup.expect(&["policy", "--file", "rules"], 0, "Violations by existing topics: 2\n").await;
    assert!(output.contains("enforce neither rules nor protection"), "{output}");
    let plan =
        setup.expect(&["replication-factor", "2", "--topic", "orders", "--json"], 0, "{").await;
    assert_eq!(serde_json::from_str::<Value>(&plan).unwrap()["partitions_left"], 1);
    for args in [
        &["policy", "--file", "rules", "--yes"][..],
        &["rebalance", "--yes"],
        &["demote", "1", "--yes"],
        &["hand-back", "--to", "1"],
        &["elect", "--yes"],
    ] {
        setup.expect(args, 1, "Apache Kafka's controllers lead this cluster").await;
    }

    let mut tail = setup.spawn(&["tail"]);
    wait_for_output(&mut tail, "does not say who made a change").await;
    quorum.state().fail_over();
    quorum.commit(&topic("later"));
    wait_for_output(&mut tail, "later").await;
    let output = tail.read_log().unwrap();
    assert!(!output.contains("second") && !output.contains("never-committed"), "{output}");
    setup.assert_only_reads();
}

#[tokio::test]
async fn first_health_of_an_observer_has_the_faults_from_before_its_start() {
    let setup = Setup::new();
    setup.quorum.state().stopped.insert(1);
    setup.quorum.state().brokers = vec![1, 3];
    let _observer = setup.start_observer(&[]).await;
    let health = setup.get("/v1/health").await;
    let problems = health["problems"].as_array().unwrap().iter();
    let problems: BTreeSet<_> =
        problems.map(|it| format!("{} {}", it["name"], it["objects"])).collect();
    let expected = [r#""brokers_without_metadata" ["2"]"#, r#""offline_controllers" ["3002"]"#];
    assert_eq!(problems, expected.map(str::to_owned).into(), "{health}");
    setup.expect(&["status"], 2, "1 controller is down").await;
}

#[tokio::test]
async fn observer_without_a_state_says_why() {
    let setup = Setup::new();
    setup.quorum.state().fetch_error = 7;
    let mut observer = setup.spawn_observer(&[]);
    wait_for_output(&mut observer, "cannot follow").await;
    let mut status =
        yakt_command(setup.root.path(), &["status", &format!("http://{}", setup.http)]);
    let status = Process::spawn_with_log(&mut status, &setup.path("status.out")).unwrap();
    expect_exit(status, 2, "The observer has no state yet: ").await;
    for path in ["/v1/topics", "/v1/deltas"] {
        let response = send_request(&setup.http, "GET", path, &[], "").await.unwrap();
        assert_eq!(response.status, 503, "{path}");
    }
}

#[tokio::test]
async fn can_stop_names_what_it_does_not_know_and_counts_only_on_brokers_that_fetch() {
    let setup = Setup::new();
    let quorum = &setup.quorum;
    quorum.state().silent_brokers = vec![2];
    setup.expect(&["can-stop", "1"], 0, "This is advice").await;
    // Broker 2 has stopped fetching, and is still in the ISR.
    quorum.state().brokers = vec![1, 3];
    setup.expect(&["can-stop", "1"], 2, "Counted as stopped (no recent heartbeat): broker 2").await;

    let mut records = topic("second").to_vec();
    records.push(config(2, "orders", "min.insync.replicas", "1"));
    quorum.commit(&records);
    setup.expect(&["can-stop", "1"], 2, "min.insync.replicas, which is unknown").await;
    for (line, status, expected) in [
        ("", 0, "Yes"),
        ("min.insync.replicas=2", 2, "1 partition would be below min.insync.replicas"),
    ] {
        let servers = format!("controller.quorum.bootstrap.servers={}", quorum.addresses[0]);
        let file = format!(
            "process.roles=broker\ncontroller.listener.names=CONTROLLER\n{servers}\n{line}\n"
        );
        fs::write(setup.path("broker.properties"), file).unwrap();
        let mut command = yakt_command(setup.root.path(), &["can-stop", "1", "broker.properties"]);
        let log = setup.path(&format!("file-{status}.out"));
        expect_exit(Process::spawn_with_log(&mut command, &log).unwrap(), status, expected).await;
    }
}

#[tokio::test]
async fn plan_of_elect_says_that_the_logs_are_unknown() {
    let setup = Setup::new();
    let [Record::Topic(orders), _] = topic("orders") else { unreachable!() };
    let (topic_id, isr) = (orders.topic_id, Some(vec![BrokerId(1)]));
    setup.quorum.commit(&[
        PartitionChangeRecord { topic_id, partition_id: 0, isr, leader: -1, ..Default::default() }
            .into(),
        BrokerRegistrationChangeRecord { broker_id: BrokerId(1), fenced: 1, ..Default::default() }
            .into(),
    ]);
    setup.quorum.state().brokers = vec![2, 3];
    let plan = setup.expect(&["elect"], 0, "orders-0 waits for broker 1").await;
    assert!(plan.contains("is not known") && plan.contains("records can be lost in 1"), "{plan}");
    let status = setup.expect(&["status"], 2, "1 partition waits for broker 1").await;
    assert!(!status.contains("`yakt "), "{status}");
}

#[test]
fn commands_name_a_missing_login() {
    let (quorum, root) = (MockQuorum::start(), temp_directory());
    quorum.state().requires_login = true;
    for command in ["status", "can-stop 1", "tail", "dump", "policy", "backup -o backups"] {
        let args: Vec<_> = command.split(' ').chain([&*quorum.addresses[0]]).collect();
        let output = yakt_command(root.path(), &args).output().unwrap();
        let error = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(1), "{command}: {error}");
        // A command that has had a response to ApiVersions can rule out TLS.
        let causes = ["require TLS or authentication", "require authentication"];
        assert!(causes.iter().any(|cause| error.contains(cause)), "{command}: {error}");
        assert!(!error.contains("Waiting for an active controller"), "{command}: {error}");
    }
}
