//! The processes of brokers that this node has seen end on a running host. Their unflushed records are still in the page
//! cache, so no election waits for other copies of them.

use std::collections::BTreeSet;
use std::sync::Mutex;

use crate::base::ids::{BrokerEpoch, BrokerId};
use crate::base::locks::lock;

/// Most processes that are kept. The oldest is forgotten first, which can only make an election wait within its limit.
const PROCESSES_MAX: usize = 10_000;

#[derive(Debug, Default)]
pub struct EndedProcesses(Mutex<BTreeSet<(BrokerEpoch, BrokerId)>>);

impl EndedProcesses {
    pub fn note(&self, broker: BrokerId, epoch: BrokerEpoch) {
        let mut processes = lock(&self.0);
        processes.insert((epoch, broker));
        if processes.len() > PROCESSES_MAX {
            processes.pop_first();
        }
    }

    pub fn all(&self) -> BTreeSet<(BrokerId, BrokerEpoch)> {
        lock(&self.0).iter().map(|(epoch, broker)| (*broker, *epoch)).collect()
    }
}
