//! Notes what the checks need to know: which directories exist, which voter sets are in effect, and whether another log has begun.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Duration;

use super::plan::Style;
use super::{Operator, sleep_ms};
use crate::real_nodes_sim::hosts::Host;
use crate::real_nodes_sim::world;
use yakt_core::base::ids::{Epoch, Uuid};

const LOOK_INTERVAL_MS: u64 = 100;
/// A leader may not know yet that a node has stopped within this time.
const NOTICE_TIME: Duration = Duration::from_secs(6);
/// Two nodes that know and reach each other have met after this time.
const MEETING_TIME: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, Default)]
pub(crate) struct SeenMembership {
    /// The term and the index of its entry.
    pub(crate) position: Option<(u64, u64)>,
    pub(crate) voter_sets: Vec<BTreeSet<u64>>,
    /// By node id, also of learners.
    pub(crate) directories: BTreeMap<u64, Uuid>,
}

impl SeenMembership {
    pub(super) fn has_majorities(&self, is_there: impl Fn(&Uuid) -> bool) -> bool {
        let count =
            |set: &BTreeSet<u64>| set.iter().filter(|id| is_there(&self.directories[id])).count();
        self.voter_sets.iter().all(|set| 2 * count(set) > set.len())
    }
}

#[derive(Clone, Debug)]
pub(super) struct Directory {
    pub(super) path: PathBuf,
    pub(super) node_id: u64,
    /// Where it has last run, and when.
    pub(super) host: Host,
    ran_at: Duration,
    /// Since when it has run beside a node of its configuration that has the log.
    meets_log_since: Option<Duration>,
    has_met_log: bool,
}

pub(super) struct NodeStart {
    /// The hosts in its file.
    pub(super) known_hosts: Vec<Host>,
    /// The start lines of the earlier processes on its host.
    pub(super) line_count: usize,
}

#[derive(Default)]
pub(super) struct ObservedState {
    /// The directories on which a node has run and that are not lost, without their older copies.
    pub(super) directories: BTreeMap<Uuid, Directory>,
    pub(super) starts: BTreeMap<Host, NodeStart>,
    pub(super) hidden_disk: PathBuf,
    /// The operator does not want this controller back.
    pub(super) retired_host: Option<Host>,
    pub(super) has_fault: bool,
    pub(super) committed: SeenMembership,
    /// The later memberships. `None`: too few nodes ran when it was proposed, so it must not be needed.
    pub(super) proposed: BTreeMap<Option<(u64, u64)>, Option<SeenMembership>>,
    seen_leaders: BTreeSet<(Uuid, Epoch)>,

    // These describe the start of the step.
    pub(super) first_leader: Option<Host>,
    /// The writes that all voters had, and the directories of those voters.
    pub(super) settled_writes: Vec<String>,
    pub(super) settled_directories: Vec<Uuid>,
    /// Whether a recovery or an empty node has begun a log since then.
    pub(super) has_other_log: bool,
}

impl Operator<'_> {
    pub(super) async fn keep_watching(&self) {
        loop {
            sleep_ms(LOOK_INTERVAL_MS).await;
            self.look();
        }
    }

    pub(super) fn note_start(&self, host: Host, line_count: usize) {
        let start = NodeStart { known_hosts: self.listed_hosts(), line_count };
        self.observed.borrow_mut().starts.insert(host, start);
    }

    /// The names of the writes that a node has applied.
    pub(super) fn writes_at(&self, host: Host) -> BTreeSet<String> {
        let Some(state) = self.cluster.state(host) else { return BTreeSet::new() };
        state
            .image
            .quotas()
            .filter_map(|(entity, _)| entity.0[0].1.clone())
            .map(|it| it.to_string())
            .collect()
    }

    pub(super) fn look(&self) {
        let (observed, now) = (&mut *self.observed.borrow_mut(), world::elapsed());
        let mut hosts = self.running_hosts();
        hosts.retain(|host| self.cluster.is_running(*host));
        let directory_id = |host: Host| self.cluster.observed().directory_ids[&host];
        // An empty node can have the id of another directory, until it has met a node that remembers that.
        let has_reused_id = |host: &Host| {
            let [_, newest] = self.cluster.observed().views[host].quorum.memberships();
            let is_formatted_id = self.is_initial_directory(directory_id(*host));
            is_formatted_id && newest.position.is_none()
        };
        hosts.retain(|host| !has_reused_id(host));
        for &host in &hosts {
            let (id, path) = (directory_id(host), self.cluster.disk(host));
            let has_log = |it: &Host| {
                hosts.contains(it) && observed.settled_directories.contains(&directory_id(*it))
            };
            let meets_log =
                !observed.has_fault && observed.starts[&host].known_hosts.iter().any(has_log);
            let node_id = self.node_ids.borrow()[&host];
            if observed.settled_directories.contains(&id) && !observed.directories.contains_key(&id)
            {
                continue;
            }
            let new = Directory {
                path,
                node_id,
                host,
                ran_at: now,
                meets_log_since: None,
                has_met_log: false,
            };
            let directory = observed.directories.entry(id).or_insert(new);
            let has_run = now - directory.ran_at <= Duration::from_millis(LOOK_INTERVAL_MS + 1);
            let since = directory.meets_log_since.filter(|_| has_run).unwrap_or(now);
            (directory.host, directory.ran_at) = (host, now);
            directory.meets_log_since = meets_log.then_some(since);
            directory.has_met_log |= now - since > MEETING_TIME;
            let quorum = self.cluster.state(host).expect("it runs").quorum.clone();
            if quorum.active
                && observed.seen_leaders.insert((id, quorum.epoch))
                && observed
                    .settled_writes
                    .first()
                    .is_some_and(|it| !self.writes_at(host).contains(it))
            {
                // A node can join the log that another node has begun with `--standalone`, and lead it later.
                let has_joined = self.plan.style == Style::Standalone
                    && observed.has_other_log
                    && quorum.voters.len() > 1;
                observed.has_other_log = true;
                if directory.has_met_log && !has_joined {
                    world::fail(
                        "second log",
                        format_args!("{host} has met the log, and leads another"),
                    );
                }
            }
        }
        for host in hosts {
            let [committed, newest] = self.cluster.observed().views[&host].quorum.memberships();
            if committed.position > observed.committed.position {
                observed.committed = committed;
            }
            let has_run = |id: &Uuid| {
                observed.directories.get(id).is_none_or(|it| now - it.ran_at < NOTICE_TIME)
            };
            let is_known = |set| observed.committed.voter_sets.contains(set);
            let could_commit =
                newest.voter_sets.iter().all(is_known) || newest.has_majorities(has_run);
            observed
                .proposed
                .entry(newest.position)
                .or_insert_with(|| could_commit.then_some(newest));
        }
        observed.proposed.retain(|position, _| *position > observed.committed.position);
    }
}
