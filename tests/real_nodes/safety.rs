//! What has been observed in a simulation, and the checks that must hold under any fault:
//!
//! - An epoch has one leader, a node's offset never falls, and no node ends with an error.
//! - No broker sees a record change, or a high watermark fall.
//! - At the end all nodes have the same state. It has every acknowledged write, and none that was rejected.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::cluster::{Cluster, NodeView, wait_for};
use super::hosts::Host;
use super::world;
use crate::feed::PublishedState;
use crate::ids::{BrokerId, Epoch, Offset, Uuid, Voter};
use crate::image::Image;
use crate::records::batch::Batch;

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
        if end < last_end {
            world::fail(
                "offsets",
                format_args!("{host} goes back from offset {last_end} to {end}"),
            );
        }
        if self.epochs.last_key_value().is_none_or(|(epoch, _)| *epoch < quorum.epoch) {
            self.epochs.insert(quorum.epoch, now);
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
            world::fail("records", format_args!("{broker} reads another batch at offset {offset}"));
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
