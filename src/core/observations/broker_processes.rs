//! The processes that are refused as a broker, and for how long the registered ones have run beside them.
//! `health/duplicate_brokers.rs` judges them.

use std::collections::BTreeMap;
use std::sync::Mutex;

use crate::base::ids::{BrokerEpoch, BrokerId, Uuid};
use crate::base::locks::lock;
use crate::base::time_and_random::Ticks;

/// Most refused processes that are remembered.
const REFUSED_MAX: usize = 1_000;
/// Most directories of one of them that are remembered.
const DIRECTORIES_MAX: usize = 100;
/// A process that is silent for longer has ended. By default a refused broker pauses for up to 9 s.
const SILENCE_MS_MAX: i64 = 20_000;

/// What tells the processes of one broker id apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProcessId {
    /// The incarnation id in a registration.
    Incarnation(Uuid),
    /// The broker epoch in a heartbeat.
    Epoch(BrokerEpoch),
}

/// When the first and the last request of a process arrived.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lifetime {
    pub(crate) first: Ticks,
    pub(crate) last: Ticks,
}

#[derive(Clone, Debug)]
pub(crate) struct RefusedProcess {
    pub(crate) lifetime: Lifetime,
    pub(crate) host: String,
    /// Heartbeats name none.
    pub(crate) directories: Vec<Uuid>,
}

#[derive(Clone, Debug, Default)]
pub struct RunningProcesses {
    pub(crate) refused: BTreeMap<(BrokerId, ProcessId), RefusedProcess>,
    /// The accepted heartbeats of each broker. They are noted only while some process is refused.
    pub(crate) accepted: BTreeMap<BrokerId, (BrokerEpoch, Lifetime)>,
}

impl RunningProcesses {
    fn remove_silent(&mut self, now: Ticks) {
        let is_alive = |lifetime: Lifetime| now.ms_since(lifetime.last) <= SILENCE_MS_MAX;
        self.refused.retain(|_, refused| is_alive(refused.lifetime));
        self.accepted.retain(|_, (_, lifetime)| is_alive(*lifetime));
    }
}

#[derive(Debug, Default)]
pub struct BrokerProcesses(Mutex<RunningProcesses>);

impl BrokerProcesses {
    /// Notes a refused registration with these directories, or a heartbeat with a former epoch.
    pub fn note_refused(
        &self,
        process: (BrokerId, ProcessId),
        host: &str,
        directories: &[Uuid],
        now: Ticks,
    ) {
        let mut processes = lock(&self.0);
        processes.remove_silent(now);
        if processes.refused.len() < REFUSED_MAX || processes.refused.contains_key(&process) {
            let first = processes.refused.get(&process).map_or(now, |it| it.lifetime.first);
            let directories = directories.iter().copied().take(DIRECTORIES_MAX).collect();
            let lifetime = Lifetime { first, last: now };
            let refused = RefusedProcess { lifetime, host: host.to_owned(), directories };
            processes.refused.insert(process, refused);
        }
    }

    pub fn note_accepted_heartbeat(&self, broker: BrokerId, epoch: BrokerEpoch, now: Ticks) {
        let mut processes = lock(&self.0);
        if !processes.refused.is_empty() {
            let earlier = processes.accepted.get(&broker).filter(|(it, _)| *it == epoch);
            let first = earlier.map_or(now, |(_, lifetime)| lifetime.first);
            processes.accepted.insert(broker, (epoch, Lifetime { first, last: now }));
        }
    }

    pub fn running(&self, now: Ticks) -> RunningProcesses {
        let mut processes = lock(&self.0);
        processes.remove_silent(now);
        processes.clone()
    }
}
