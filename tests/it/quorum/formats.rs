//! Tests a rolling upgrade of a quorum to a release that supports another log format.

use std::io::{self, Write};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};

use tokio::runtime::Runtime;
use yakt::quorum::Quorum;
use yakt::security::ConnectionSecurity;
use yakt::settings::Settings;
use yakt::time_and_random::SystemClock;

use super::cluster::{Cluster, sleep_briefly, with_long_election_timeout};
use super::node::Decider;

const OLD: u8 = 3;
const NEW: u8 = 4;
/// Writing this many topics takes longer than a leader needs to get a response from every node.
const TOPIC_COUNT: usize = 500;
/// A leader that could not reach every node retries.
const ROUNDS_MAX: usize = 20;

/// Looks for what comes by itself.
const POLLS_MAX: usize = 12_000;

/// What nodes of this process said of formats and members.
static CAPTURED_LOG: Mutex<Vec<u8>> = Mutex::new(Vec::new());

struct LogCapture;

impl Write for LogCapture {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        CAPTURED_LOG.lock().unwrap_or_else(PoisonError::into_inner).extend(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn capture_logs() {
    let filter = "yakt::quorum::encoding::log_format_version=error,yakt::quorum::membership::add_remove_voters=warn";
    let subscriber = tracing_subscriber::fmt().with_env_filter(filter).with_ansi(false);
    subscriber.with_writer(|| LogCapture).init();
}

fn is_logged(fragments: &[&str]) -> bool {
    let log = CAPTURED_LOG.lock().unwrap_or_else(PoisonError::into_inner).clone();
    let log = String::from_utf8(log).unwrap();
    log.lines().any(|line| fragments.iter().all(|fragment| line.contains(fragment)))
}

struct Upgrade {
    cluster: Cluster,
    written_count: usize,
}

impl Upgrade {
    /// Writes topics, one after another, through any leader.
    fn write_topics(&mut self, count: usize) {
        let (leader, epoch) = self.cluster.wait_for_leader();
        let (runtime, node) = self.cluster.node(leader);
        let image = runtime.block_on(node.wait_for_barrier(epoch));
        let mut decider = Decider::new(epoch, image);
        decider.run = self.written_count as u32 + 1;
        for _ in 0..count {
            self.written_count += 1;
            let name = format!("topic-{}", self.written_count);
            self.cluster.commit_topics(leader, &mut decider, &[name]);
            sleep_briefly();
        }
        self.cluster.assert_converged(decider.ahead_image.end_offset());
    }

    /// Stops a node in good order and starts it as this release.
    fn restart_with_format(&mut self, index: usize, format: u8) {
        self.cluster.stop_node(index);
        self.cluster.nodes[index].settings.log_format = format;
        self.cluster.start_node(index);
        self.write_topics(5);
    }

    /// Whether a node could go back to the old release; else why not.
    fn try_downgrade(&mut self, index: usize) -> Result<(), String> {
        self.cluster.stop_node(index);
        let settings = Settings { log_format: OLD, ..self.cluster.nodes[index].settings.clone() };
        let runtime = Runtime::new().unwrap();
        let open_result = runtime.block_on(async {
            let clock = Arc::new(SystemClock::new());
            let start =
                Quorum::start(Arc::new(settings), ConnectionSecurity::none(), clock, Vec::new());
            let (quorum, ..) = start.await.map_err(|error| format!("{error:#}"))?;
            quorum.stop().await.unwrap();
            Ok::<(), String>(())
        });
        drop(runtime);
        self.cluster.start_node(index);
        self.write_topics(5);
        open_result
    }
}

#[test]
fn log_format_upgrades_once_all_nodes_support_it() {
    capture_logs();
    let cluster = Cluster::with_settings(3, with_long_election_timeout).start_nodes();
    let mut upgrade = Upgrade { cluster, written_count: 0 };
    upgrade.write_topics(5);
    for (index, format) in [(0, NEW), (1, NEW), (0, OLD), (0, NEW)] {
        upgrade.restart_with_format(index, format);
    }
    upgrade.write_topics(TOPIC_COUNT);
    upgrade.try_downgrade(0).unwrap();

    upgrade.restart_with_format(2, NEW);
    let mut downgrade_error = || {
        upgrade.write_topics(TOPIC_COUNT);
        upgrade.try_downgrade(0).err()
    };
    let refusal = (0..ROUNDS_MAX).find_map(|_| downgrade_error()).expect("it is never taken up");
    assert!(refusal.contains("is of format 4, and this YAKt reads formats up to 3"), "{refusal}");
    assert!(refusal.contains("start the release that wrote it, or a newer one"), "{refusal}");

    // A node that closes a new connection once is not taken for one of the first release.
    let follower = (upgrade.cluster.wait_for_leader().0 + 1) % 3;
    let link = upgrade.cluster.nodes[follower].link.clone();
    link.should_close_on_formats.store(true, Ordering::Relaxed);
    link.close_signal.notify_waiters();
    let is_closed = || {
        sleep_briefly();
        !link.should_close_on_formats.load(Ordering::Relaxed)
    };
    assert!((0..POLLS_MAX).any(|_| is_closed()));
    upgrade.write_topics(5);
    assert!(!is_logged(&["cannot read the log"]));

    // If a node returns with an empty directory and the old release, both sides report it.
    upgrade.cluster.stop_node(2);
    let directory_id = upgrade.cluster.wipe_directory(2);
    upgrade.cluster.nodes[2].settings.log_format = OLD;
    upgrade.cluster.start_node(2);
    let reason = "node 3 cannot read the log: it supports log formats 1 to 3";
    let is_logged_by_both = || {
        sleep_briefly();
        is_logged(&["ERROR", reason])
            && is_logged(&["node 3 has a new directory and cannot rejoin", reason])
    };
    assert!((0..POLLS_MAX).any(|_| is_logged_by_both()), "nobody says why");
    upgrade.cluster.stop_node(2);
    upgrade.cluster.nodes[2].settings.log_format = NEW;
    upgrade.cluster.start_node(2);
    let (leader, _) = upgrade.cluster.wait_for_leader();
    let (runtime, node) = upgrade.cluster.node(leader);
    runtime.block_on(node.wait_until(|state| {
        state.quorum.voters.iter().any(|voter| voter.directory_id == directory_id)
    }));
    upgrade.write_topics(5);
}
