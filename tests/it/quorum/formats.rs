//! Tests a rolling upgrade of a quorum to a release that supports another log format.

use std::io::{self, Write};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};

use tokio::runtime::Runtime;
use yakt::quorum::Quorum;
use yakt::security::ConnectionSecurity;
use yakt::settings::Settings;
use yakt::time_and_random::SystemClock;

use super::cluster::{Cluster, pause, steady};
use super::node::Decider;

const OLD: u8 = 2;
const NEW: u8 = 3;
/// Writing this many topics takes longer than a leader needs to get a response from every node.
const MANY: usize = 500;
/// A leader that could not reach every node retries.
const ROUNDS_MAX: usize = 20;

/// Looks for what comes by itself.
const LOOKS_MAX: usize = 12_000;

/// What nodes of this process said of formats and members.
static SAID: Mutex<Vec<u8>> = Mutex::new(Vec::new());

struct Ear;

impl Write for Ear {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        SAID.lock().unwrap_or_else(PoisonError::into_inner).extend(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn listen() {
    let of_interest = "yakt::quorum::encoding::log_format_version=error,yakt::quorum::membership::add_remove_voters=warn";
    let ear = tracing_subscriber::fmt().with_env_filter(of_interest).with_ansi(false);
    ear.with_writer(|| Ear).init();
}

fn said(what: &[&str]) -> bool {
    let said = SAID.lock().unwrap_or_else(PoisonError::into_inner).clone();
    let said = String::from_utf8(said).unwrap();
    said.lines().any(|line| what.iter().all(|what| line.contains(what)))
}

struct Upgrade {
    cluster: Cluster,
    written: usize,
}

impl Upgrade {
    /// Writes topics, one after another, through any leader.
    fn write(&mut self, count: usize) {
        let (leader, epoch) = self.cluster.anybody_leading();
        let (runtime, node) = self.cluster.node(leader);
        let image = runtime.block_on(node.barrier(epoch));
        let mut decider = Decider::new(epoch, image);
        decider.run = self.written as u32 + 1;
        for _ in 0..count {
            self.written += 1;
            let name = format!("topic-{}", self.written);
            self.cluster.commit(leader, &mut decider, &[name]);
            pause();
        }
        self.cluster.agree_on(decider.ahead.end_offset());
    }

    /// Stops a node in good order and starts it as this release.
    fn replace(&mut self, at: usize, format: u8) {
        self.cluster.stop(at);
        self.cluster.seats[at].settings.log_format = format;
        self.cluster.start(at);
        self.write(5);
    }

    /// Whether a node could go back to the old release; else why not.
    fn could_go_back(&mut self, at: usize) -> Result<(), String> {
        self.cluster.stop(at);
        let settings = Settings { log_format: OLD, ..self.cluster.seats[at].settings.clone() };
        let runtime = Runtime::new().unwrap();
        let opened = runtime.block_on(async {
            let clock = Arc::new(SystemClock::new());
            let start =
                Quorum::start(Arc::new(settings), ConnectionSecurity::none(), clock, Vec::new());
            let (quorum, ..) = start.await.map_err(|error| format!("{error:#}"))?;
            quorum.stop().await.unwrap();
            Ok::<(), String>(())
        });
        drop(runtime);
        self.cluster.start(at);
        self.write(5);
        opened
    }
}

#[test]
fn a_new_format_is_taken_up_when_the_last_node_reads_it() {
    listen();
    let cluster = Cluster::with(3, steady).start_every();
    let mut upgrade = Upgrade { cluster, written: 0 };
    upgrade.write(5);
    for (at, format) in [(0, NEW), (1, NEW), (0, OLD), (0, NEW)] {
        upgrade.replace(at, format);
    }
    upgrade.write(MANY);
    upgrade.could_go_back(0).unwrap();

    upgrade.replace(2, NEW);
    let mut refused = || {
        upgrade.write(MANY);
        upgrade.could_go_back(0).err()
    };
    let refusal = (0..ROUNDS_MAX).find_map(|_| refused()).expect("it is never taken up");
    assert!(refusal.contains("is of format 3, and this YAKt reads formats up to 2"), "{refusal}");
    assert!(refusal.contains("start the release that wrote it, or a newer one"), "{refusal}");

    // A node that closes a new connection once is not taken for one of the first release.
    let follower = (upgrade.cluster.anybody_leading().0 + 1) % 3;
    let way = upgrade.cluster.seats[follower].way.clone();
    way.closes_on_formats.store(true, Ordering::Relaxed);
    way.close_connections.notify_waiters();
    let is_closed = || {
        pause();
        !way.closes_on_formats.load(Ordering::Relaxed)
    };
    assert!((0..LOOKS_MAX).any(|_| is_closed()));
    upgrade.write(5);
    assert!(!said(&["cannot read the log"]));

    // If a node returns with an empty directory and the old release, both sides report it.
    upgrade.cluster.stop(2);
    let directory_id = upgrade.cluster.wipe(2);
    upgrade.cluster.seats[2].settings.log_format = OLD;
    upgrade.cluster.start(2);
    let why = "node 3 cannot read the log: it supports log formats 1 to 2";
    let on_both_sides = || {
        pause();
        said(&["ERROR", why]) && said(&["node 3 has a new directory and cannot rejoin", why])
    };
    assert!((0..LOOKS_MAX).any(|_| on_both_sides()), "nobody says why");
    upgrade.cluster.stop(2);
    upgrade.cluster.seats[2].settings.log_format = NEW;
    upgrade.cluster.start(2);
    let (leader, _) = upgrade.cluster.anybody_leading();
    let (runtime, node) = upgrade.cluster.node(leader);
    runtime.block_on(
        node.until(|now| now.quorum.voters.iter().any(|voter| voter.directory_id == directory_id)),
    );
    upgrade.write(5);
}
