//! A second cluster on copies of the controllers' disks, on the same network. Its files name only its own hosts.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use tokio::sync::oneshot;

use super::cluster::{Cluster, run_node};
use super::hosts::{Host, PORT};
use super::process::Process;
use super::safety::Observations;
use super::world;
use yakt_core::base::locks::lock;

pub(super) struct Clones {
    /// The configuration and the disk of each host.
    nodes: BTreeMap<Host, (Vec<String>, PathBuf)>,
    originals: Vec<Host>,
    processes: BTreeMap<Host, Arc<Process>>,
    /// The checks of `safety.rs` apply to the clones among themselves.
    observations: Arc<Mutex<Observations>>,
}

impl Clones {
    /// Copies the disks of these stopped voters, which are given by their ids, to as many new hosts.
    pub(super) fn copy(cluster: &Cluster, voters: &BTreeMap<u64, Host>, hosts: &[Host]) -> Self {
        let entries = voters.keys().zip(hosts).map(|(id, it)| format!("{id}@{}:{PORT}", it.name()));
        let list = format!("controller.quorum.voters={}", entries.collect::<Vec<_>>().join(","));
        let nodes = voters.iter().zip(hosts).map(|((id, original), host)| {
            let mut properties = cluster.properties_of(*host, &list);
            properties.push(format!("node.id={id}"));
            (*host, (properties, cluster.copy_disk(*original)))
        });
        let (nodes, originals) = (nodes.collect(), voters.values().copied().collect());
        world::with(|world| world.network.called_hosts.clear());
        Self { nodes, originals, processes: BTreeMap::new(), observations: Arc::default() }
    }

    pub(super) fn hosts(&self) -> Vec<Host> {
        self.nodes.keys().copied().collect()
    }

    pub(super) fn start(&mut self, host: Host) {
        let (properties, disk) = self.nodes[&host].clone();
        let (process, observations) = (Process::new(host), Arc::clone(&self.observations));
        world::note(host, "starts as a clone");
        process.spawn(async move {
            let (_stop_sender, stop_receiver) = oneshot::channel();
            let result = run_node(host, &properties, |_| {}, &disk, &observations, stop_receiver);
            if let Err(error) = Box::pin(result).await {
                lock(&observations).note_exit(host, format!("{error:#}"));
            }
        });
        self.processes.insert(host, process);
    }

    pub(super) fn kill(&mut self) {
        std::mem::take(&mut self.processes).values().for_each(|process| process.kill());
    }

    /// Whether the voters of the clones have the hosts of all that run.
    pub(super) fn have_own_quorum(&self) -> bool {
        let voters = Arc::clone(&lock(&self.observations).voters);
        let is_voter = |host: &Host| voters.iter().any(|it| it.endpoints[0].host == host.name());
        self.processes.keys().all(is_voter)
    }

    /// Fails the simulation if a clone has ever tried to connect to an original controller.
    pub(super) fn check_isolation(&self) {
        let is_crossing = |(from, to): &(Host, Host)| {
            self.nodes.contains_key(from) && self.originals.contains(to)
        };
        let call =
            world::with(|world| world.network.called_hosts.iter().copied().find(is_crossing));
        if let Some((clone, original)) = call {
            world::fail("clones", format_args!("the clone {clone} has called {original}"));
        }
    }
}
