//! What has been observed in a simulation, and the checks that must hold under any fault:
//!
//! - An epoch has one leader, a node's offset never falls, and no node ends with an error.
//! - A new leader's epoch is on the disks of a majority of its voters. It serves only when it has all records that brokers have read.
//! - No broker sees a record change, or a high watermark fall.
//! - At the end all nodes have the same state. It has every acknowledged write, and none that was rejected.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::cluster::{Cluster, NodeView, wait_for};
use super::hosts::Host;
use super::world;
use crate::feed::PublishedState;
use yakt_core::base::ids::{BrokerId, Epoch, Offset, Uuid, Voter};
use yakt_core::image::Image;
use yakt_core::records::batch::Batch;

/// The header of a batch has its offset, its epoch and the checksum of its records in so many bytes.
const BATCH_IDENTITY_BYTES: usize = 21;

#[derive(Default)]
pub(super) struct Observations {
    /// The nodes that run.
    pub(super) views: BTreeMap<Host, NodeView>,
    /// The directory with which each node has last started.
    pub(super) directory_ids: BTreeMap<Host, Uuid>,
    /// The errors with which nodes have ended, if the scenario expects some.
    pub(super) exits: Option<Vec<(Host, String)>>,
    /// An operator has begun another log of the cluster. The checks that compare nodes, or a node with the past, no longer apply.
    pub(super) has_several_logs: bool,
    pub(super) leaders: BTreeMap<Epoch, Leader>,
    /// Each epoch that was the highest, with the time at which a node first had it.
    pub(super) epochs: BTreeMap<Epoch, Duration>,
    /// The voters of the newest leader, and when they have changed.
    pub(super) voters: Arc<Vec<Voter>>,
    pub(super) voters_changed_at: Duration,
    pub(super) unfenced_brokers: BTreeSet<Host>,
    /// The fencings that `availability.rs` has not judged yet.
    pub(super) fenced_brokers: Vec<Host>,
    /// The end of the log that each broker has read.
    pub(super) broker_offsets: BTreeMap<Host, Offset>,
    pub(super) acknowledged_writes: Vec<String>,
    pub(super) rejected_writes: Vec<String>,
    /// When the newest of the acknowledged writes began, and when the last acknowledgement came.
    pub(super) last_write: (Duration, Duration),
    /// The size of all bursts that were sent.
    pub(super) burst_megabytes: u32,
    has_had_several_logs: bool,
    /// The highest epoch of a vote that each directory has had.
    stored_epochs: BTreeMap<Uuid, Epoch>,
    /// The newest epoch whose votes were counted.
    counted_epoch: Epoch,
    /// The identity of each batch that a broker has read.
    batches: BTreeMap<Offset, Vec<u8>>,
}

#[derive(Clone, Copy)]
pub(super) struct Leader {
    pub(super) host: Host,
    pub(super) since: Duration,
}

impl Observations {
    /// Notes a state that a node has published after one with this end offset.
    pub(super) fn note_state(&mut self, host: Host, state: &PublishedState, last_end: Offset) {
        let (quorum, end, now) = (&state.quorum, state.image.end_offset(), world::elapsed());
        let has_one_log = self.has_always_had_one_log();
        if end < last_end && !self.has_several_logs {
            world::fail(
                "offsets",
                format_args!("{host} goes back from offset {last_end} to {end}"),
            );
        }
        if self.epochs.last_key_value().is_none_or(|(epoch, _)| *epoch < quorum.epoch) {
            self.epochs.insert(quorum.epoch, now);
        }
        if has_one_log && quorum.leads() && quorum.epoch > self.counted_epoch {
            self.count_votes(host, quorum.epoch);
        }
        if !quorum.active {
            return;
        }
        let leader = self.leaders.entry(quorum.epoch).or_insert(Leader { host, since: now }).host;
        if leader != host && !self.has_several_logs {
            world::fail("one leader", format_args!("{leader} and {host} lead in {}", quorum.epoch));
        }
        if self.leaders.last_key_value().is_some_and(|(epoch, _)| *epoch > quorum.epoch) {
            return;
        }
        if let Some(read_end) = self.broker_offsets.values().find(|it| has_one_log && **it > end) {
            let text = format!("{host} leads at offset {end}, and a broker is at {read_end}");
            world::fail("complete leader", text);
        }
        if self.voters != quorum.voters {
            (self.voters, self.voters_changed_at) = (Arc::clone(&quorum.voters), now);
        }
        for broker in Host::BROKERS {
            if state.image.broker(BrokerId(broker.id())).is_some_and(|it| !it.fenced) {
                self.unfenced_brokers.insert(broker);
            } else if self.unfenced_brokers.remove(&broker) {
                self.fenced_brokers.push(broker);
            }
        }
    }

    fn count_votes(&mut self, leader: Host, epoch: Epoch) {
        self.counted_epoch = epoch;
        self.note_stored_votes();
        let Some(voters) = self.views[&leader].quorum.voters_in_effect() else { return };
        // The directories of a static quorum are unknown at its first election.
        let has_voted = |id: Uuid| id.is_nil() || self.stored_epochs.get(&id) >= Some(&epoch);
        let count = voters.iter().filter(|voter| has_voted(voter.directory_id)).count();
        if 2 * count <= voters.len() {
            world::fail(
                "votes",
                format_args!("{leader} leads in {epoch} with {count} stored votes"),
            );
        }
    }

    /// Notes that a running node has replaced the id of its directory.
    pub(super) fn note_directory_id(&mut self, host: Host, id: Uuid) {
        self.directory_ids.insert(host, id);
        self.views.entry(host).and_modify(|view| view.directory_id = id);
    }

    pub(super) fn note_stored_votes(&mut self) {
        for view in self.views.values() {
            let epoch = self.stored_epochs.entry(view.directory_id).or_default();
            *epoch = view.quorum.stored_epoch().max(*epoch);
        }
    }

    /// What brokers and clients remember stays invalid when only one of several logs is left.
    pub(super) fn has_always_had_one_log(&mut self) -> bool {
        self.has_had_several_logs |= self.has_several_logs;
        !self.has_had_several_logs
    }

    /// Fails a check that relies on what brokers or clients remember.
    pub(super) fn fail_in_one_log(&mut self, check: &'static str, text: &str) {
        if self.has_always_had_one_log() {
            world::fail(check, text);
        }
    }

    pub(super) fn note_exit(&mut self, host: Host, error: String) {
        match &mut self.exits {
            Some(exits) => exits.push((host, error)),
            None => world::fail("exit", format_args!("{host} ends with this error: {error}")),
        }
    }

    /// Notes a batch that a broker has read.
    pub(super) fn note_batch(&mut self, broker: Host, batch: &Batch) {
        let (offset, identity) = (batch.base_offset(), &batch.0[..BATCH_IDENTITY_BYTES]);
        if self.batches.entry(offset).or_insert_with(|| identity.to_vec()) != identity {
            self.fail_in_one_log(
                "records",
                &format!("{broker} reads another batch at offset {offset}"),
            );
        }
    }

    /// Whether the voter set has this node with the directory that it has now.
    pub(super) fn is_known_voter(&self, host: Host) -> bool {
        let directory_id = self.directory_ids.get(&host);
        self.voters.iter().any(|it| it.id.0 == host.id() && Some(&it.directory_id) == directory_id)
    }
}

/// Waits until all running nodes have the same offset, and checks their states.
pub(super) async fn check_final_states(cluster: &Cluster) {
    if cluster.observed().has_several_logs {
        return;
    }
    let (acknowledged_writes, rejected_writes) = {
        let observed = cluster.observed();
        (observed.acknowledged_writes.clone(), observed.rejected_writes.clone())
    };
    let running_hosts = || cluster.hosts().into_iter().filter(|host| cluster.is_running(*host));
    let images: Vec<Image> = wait_for("all nodes have the same offset", || {
        let states = running_hosts().map(|host| cluster.state(host)).collect::<Option<Vec<_>>>()?;
        let end = states.iter().find(|state| state.quorum.active)?.image.end_offset();
        let have_same_end = states.iter().all(|state| state.image.end_offset() == end);
        have_same_end.then(|| states.iter().map(|state| state.image.clone()).collect())
    })
    .await;
    if !images.iter().all(|image| *image == images[0]) {
        world::fail("equal states", "the nodes have different states at the same offset");
    }
    let names: BTreeSet<&str> =
        images[0].quotas().filter_map(|(entity, _)| entity.0[0].1.as_deref()).collect();
    if let Some(name) = acknowledged_writes.iter().find(|name| !names.contains(name.as_str())) {
        world::fail("lost write", format_args!("{name:.20} was acknowledged, and is missing"));
    }
    if let Some(name) = rejected_writes.iter().find(|name| names.contains(name.as_str())) {
        world::fail(
            "rejected write",
            format_args!("{name:.20} was rejected, and has taken effect"),
        );
    }
}
