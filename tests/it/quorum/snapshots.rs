//! Tests nodes that start from a snapshot: their own, or one that a leader sent them.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use yakt::controller::{ProposalOutcome, RaftClient};
use yakt::ids::ConfigKind;
use yakt::records::{ConfigRecord, Record};
use yakt::settings::Settings;

use super::cluster::{
    Cluster, sleep_briefly, topic_names, with_long_election_timeout, with_many_snapshots,
};
use super::node::Decider;

#[test]
fn node_restarts_from_snapshot_and_log() {
    let mut cluster = Cluster::with_settings(1, with_many_snapshots).start_nodes();
    let (_, epoch, image) = cluster.wait_for_newer_leader(0);
    let mut decider = Decider::new(epoch, image);
    for round in 0..4 {
        cluster.commit_topics(0, &mut decider, &topic_names(&format!("r{round}-"), 100));
        let (runtime, node) = cluster.node(0);
        let snapshot_id = runtime.block_on(node.quorum.take_snapshot()).unwrap();
        assert_eq!((snapshot_id.end_offset, snapshot_id.epoch), (100 * (round + 1), epoch));
    }
    cluster.commit_topics(0, &mut decider, &topic_names("above", 10));
    let state_before = {
        let (_, node) = cluster.node(0);
        let published_state = node.state_receiver.borrow();
        assert_eq!(published_state.snapshots.len(), 2, "two are kept");
        assert_eq!(published_state.log_start(), 300);
        published_state.image.clone()
    };
    cluster.kill_node(0);

    cluster.start_node(0);
    let (_, _, image) = cluster.wait_for_newer_leader(epoch);
    assert!(image == state_before, "the image changed over a restart");
    let (_, node) = cluster.node(0);
    let published_state = node.state_receiver.borrow().clone();
    assert_eq!(published_state.log_start(), 300);
    assert_eq!(published_state.log.epochs().len(), 1, "a term without records has no start");
    // What lies before the snapshot comes from disk: raft has given it up, history has not.
    let old_batches = published_state.log.slice(5, 1).unwrap();
    assert_eq!((old_batches[0].base_offset(), old_batches[0].epoch()), (5, epoch));
    let record_count: i64 = published_state
        .log
        .slice(0, usize::MAX)
        .unwrap()
        .iter()
        .map(|batch| i64::from(batch.record_count()))
        .sum();
    assert_eq!(record_count, 410);
    // What was kept of the past, and what it was in the beginning.
    let history = published_state.log.history().unwrap();
    let ends = [(-1, 399), (-1, 299), (300, 399), (-1, 400)].map(|(after_offset, last_offset)| {
        history.state(after_offset, last_offset).unwrap().map(|image| image.end_offset())
    });
    assert_eq!((ends, history.oldest_state()), ([Some(300), Some(0), None, Some(400)], 0));
}

/// Three nodes, one of which is down and needs a snapshot to catch up: entries 0 to 614, snapshots up to 610. Returns
/// which node that is.
fn cluster_with_lagging_node() -> (Cluster, usize) {
    let adjust = |settings: &mut Settings| {
        with_many_snapshots(settings);
        with_long_election_timeout(settings);
    };
    let mut cluster = Cluster::with_settings(3, adjust).start_nodes();
    let (leader, epoch, image) = cluster.wait_for_newer_leader(0);
    let mut decider = Decider::new(epoch, image);
    cluster.commit_topics(leader, &mut decider, &topic_names("a", 10));
    let lagging_node = (leader + 1) % 3;
    cluster.kill_node(lagging_node);
    for round in 0..3 {
        cluster.commit_topics(leader, &mut decider, &topic_names(&format!("r{round}-"), 200));
        let (runtime, node) = cluster.node(leader);
        runtime.block_on(node.quorum.take_snapshot()).unwrap();
    }
    cluster.commit_topics(leader, &mut decider, &topic_names("z", 5));
    (cluster, lagging_node)
}

#[test]
fn lagging_node_catches_up_by_snapshot() {
    let (mut cluster, lagging_node) = cluster_with_lagging_node();
    cluster.start_node(lagging_node);
    cluster.assert_converged(615);
    let (runtime, node) = cluster.node(lagging_node);
    let published_state = node.state_receiver.borrow().clone();
    assert_eq!(published_state.snapshots_loaded, 1);
    assert_eq!(published_state.log_start(), 610, "it began at the snapshot that it was sent");
    assert!(published_state.log.slice(600, 1).is_err(), "it never had what lies before");
    let history = published_state.log.history().unwrap();
    assert_eq!((history.state(-1, 609).unwrap().is_some(), history.oldest_state()), (false, 610));
    assert_eq!(published_state.log.slice(610, 1).unwrap()[0].base_offset(), 610);
    runtime.block_on(node.quorum.take_snapshot()).unwrap();

    // What it was sent is its own now. (The log it shows keeps its store open.)
    drop(published_state);
    cluster.kill_node(lagging_node);
    cluster.start_node(lagging_node);
    cluster.assert_converged(615);
    let published_state = cluster.node(lagging_node).1.state_receiver.borrow().clone();
    assert_eq!(published_state.log_start(), 610);
    assert!(
        published_state.log.slice(600, 1).is_err(),
        "what it had never had is still no history"
    );
}

#[test]
fn node_fails_if_snapshot_cannot_be_written() {
    let (mut cluster, lagging_node) = cluster_with_lagging_node();
    let blocked_path = cluster.nodes[lagging_node].directory.path().join("received-0.yakt.tmp");
    fs::create_dir(&blocked_path).unwrap();
    cluster.start_node(lagging_node);
    let (runtime, node) = cluster.node(lagging_node);
    let message = runtime.block_on(node.quorum.fault().raised());
    assert!(message.contains(blocked_path.to_str().unwrap()), "{message}");
}

fn files_below(directory: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] }).collect()
}

fn overwrite_bytes(path: &Path, position: usize) {
    File::options().write(true).open(path).unwrap().write_all_at(b"rot", position as u64).unwrap();
}

#[test]
fn lagging_node_gets_a_new_snapshot_instead_of_a_damaged_one() {
    for extension in ["checkpoint", "yakt"] {
        let (mut cluster, lagging_node) = cluster_with_lagging_node();
        let leader = cluster.wait_for_leader().0;
        let (runtime, node) = cluster.node(leader);
        let snapshot_id = runtime.block_on(node.quorum.take_snapshot()).unwrap();
        let directory = cluster.nodes[leader].directory.path().to_owned();
        let files = fs::read_dir(&directory).unwrap().map(|entry| entry.unwrap().path());
        let path = files.filter(|path| path.extension().is_some_and(|it| it == extension)).max();
        let path = path.unwrap();
        let intact_bytes = fs::read(&path).unwrap();
        overwrite_bytes(&path, intact_bytes.len() / 2);
        // Nothing is written any more, so the new snapshot has the id of the damaged one.
        cluster.start_node(lagging_node);
        cluster.assert_converged(615);
        let published_state = cluster.node(lagging_node).1.state_receiver.borrow().clone();
        assert_eq!(published_state.latest_snapshot(), Some(snapshot_id));
        assert!(fs::read(&path).unwrap() == intact_bytes, "{extension}");
    }
}

/// The table of this node's store that holds this text, and the position in it, as soon as there is one.
fn wait_for_table_with(directory: &Path, text: &str) -> (PathBuf, usize) {
    let find_in = |path: PathBuf| {
        let bytes = fs::read(&path).ok()?;
        // Each value repeats its text over many pages.
        let is_in_page = |page: &usize| {
            let start = bytes.get(*page..page + 2 * text.len()).unwrap_or_default();
            start.windows(text.len()).any(|window| window == text.as_bytes())
        };
        Some((path, (0..bytes.len()).step_by(4_096).find(is_in_page)?))
    };
    for _ in 0..12_000 {
        let mut tables = files_below(&directory.join("raft/keyspaces")).into_iter();
        if let Some(location) = tables.find_map(find_in) {
            return location;
        }
        sleep_briefly();
    }
    panic!("no table holds {text}");
}

#[test]
fn lagging_node_gets_a_snapshot_instead_of_an_unreadable_entry() {
    const BATCHES: usize = 40;
    const RECORDS: usize = 16;
    let adjust = |settings: &mut Settings| {
        settings.metadata_log_max_record_bytes_between_snapshots = 1 << 30;
        with_long_election_timeout(settings);
    };
    let mut cluster = Cluster::with_settings(3, adjust).start_nodes();
    let (leader, epoch, image) = cluster.wait_for_newer_leader(0);
    let mut decider = Decider::new(epoch, image);
    cluster.commit_topics(leader, &mut decider, &topic_names("a", 1));
    cluster.assert_converged(1);
    let lagging_node = (leader + 1) % 3;
    cluster.kill_node(lagging_node);
    // 19 MB: the store writes two tables, and the first entries leave the cache.
    let (runtime, node) = cluster.node(leader);
    for number in 0..BATCHES {
        let record = Record::from(ConfigRecord {
            resource_type: ConfigKind::Topic as i8,
            resource_name: "a0".to_owned(),
            name: "key".to_owned(),
            value: Some(format!("<batch {number:02}>").repeat(3_000)),
        });
        node.quorum.propose(decider.decide(&vec![record; RECORDS]));
        assert_eq!(runtime.block_on(node.wait_for_outcomes(1))[0].1, ProposalOutcome::Applied);
    }
    let directory = cluster.nodes[leader].directory.path().to_owned();
    // The first table is in use when the second one is written.
    wait_for_table_with(&directory, "<batch 25>");
    let (table, position) = wait_for_table_with(&directory, "<batch 10>");
    overwrite_bytes(&table, position);

    cluster.start_node(lagging_node);
    let end_offset = (1 + BATCHES * RECORDS) as i64;
    cluster.assert_converged(end_offset);
    let (runtime, node) = cluster.node(lagging_node);
    runtime.block_on(node.wait_until(|state| state.snapshots_loaded == 1));
    let leader_node = cluster.node(leader).1;
    assert_eq!(leader_node.quorum.fault().sentence(), None);
    let published_state = leader_node.state_receiver.borrow().clone();
    assert_eq!((published_state.quorum.epoch, published_state.log_start()), (epoch, end_offset));
    let history = published_state.log.history().unwrap();
    let error = history.read(1 + 10 * RECORDS as i64, 1).unwrap_err().to_string();
    assert!(
        error.contains(&format!("store {} cannot", directory.join("raft").display())),
        "{error}"
    );
}
