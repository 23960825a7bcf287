//! The notes about brokers: drained ones that have stopped, loopback addresses, and full disks.

use std::collections::BTreeSet;

use super::broker_problems::BrokerProblems;
use super::notes::{HealthNote, NoteKind};
use crate::base::ids::{BrokerId, is_loopback};
use crate::image::Image;

impl BrokerProblems<'_> {
    pub(super) fn notes(&self) -> impl Iterator<Item = HealthNote> {
        let command = match self.has_commands {
            true => "yakt decommission {id}",
            false => "kafka-cluster.sh unregister --bootstrap-server BROKER --id {id}",
        };
        let drained_text = "{Broker} {is down, and has|are down, and have} no replicas. If {it|one} \
                            is no longer needed, unregister it with `{command}`.";
        let loopback_text = "{Broker} {advertises|advertise} a loopback address where other brokers do \
                             not, so clients on other hosts cannot reach {it|them}. Unless that is \
                             intended, correct advertised.listeners.";
        let disk_text = "{Broker} had a nearly full disk at the last measurement, which GET /v1/disks \
                         repeats. Free space or move replicas: see docs/balance.md.";

        let drained =
            self.image.brokers().map(|broker| broker.id).filter(|id| self.is_drained(*id));
        // The remedy for a broker that is down names its disk.
        let full_disks = self
            .faults
            .full_disks
            .iter()
            .copied()
            .filter(|id| self.image.broker(*id).is_some_and(|it| !it.fenced));
        let notes = [
            NoteKind::DrainedBroker.about(&drained_text.replace("{command}", command), drained),
            NoteKind::LoopbackAddress.about(loopback_text, self.loopback_brokers.clone()),
            NoteKind::FullBrokerDisk.about(disk_text, full_disks),
        ];
        notes.into_iter().flatten()
    }
}

/// The active brokers that advertise loopback for a listener for which another broker does not. If
/// all do so, the cluster is on one host, or the listener is for local tools.
pub(super) fn find_loopback_brokers(image: &Image) -> BTreeSet<BrokerId> {
    let brokers = || image.brokers().filter(|it| it.is_active() && !image.is_sessionless(it.id));
    let remote_listeners: BTreeSet<_> = brokers()
        .flat_map(|broker| broker.end_points.iter())
        .filter(|listener| !is_loopback(&listener.host))
        .map(|listener| &listener.name)
        .collect();
    let brokers = brokers().filter(|broker| {
        let mut listeners = broker.end_points.iter();
        listeners.any(|listener| {
            is_loopback(&listener.host) && remote_listeners.contains(&listener.name)
        })
    });
    brokers.map(|broker| broker.id).collect()
}
