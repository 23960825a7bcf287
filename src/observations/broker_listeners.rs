//! The listeners of brokers that have accepted connections of this node, and those among them that no longer do.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Mutex;

use crate::ids::{BrokerEpoch, BrokerId};
use crate::locks::lock;

/// For each broker whose listeners have all accepted a connection: its epoch at that time, and a listener that has
/// failed since. It has one entry for each registered broker at most.
#[derive(Debug, Default)]
pub(crate) struct BrokerListeners(Mutex<BTreeMap<BrokerId, (BrokerEpoch, Option<SocketAddr>)>>);

impl BrokerListeners {
    /// Notes the result of a check: a listener that accepts no connection, or none.
    pub(crate) fn note(&self, broker: BrokerId, epoch: BrokerEpoch, silent: Option<SocketAddr>) {
        lock(&self.0).insert(broker, (epoch, silent));
    }

    /// Whether the listeners of this process of the broker have ever accepted connections.
    pub(crate) fn have_accepted(&self, broker: BrokerId, epoch: BrokerEpoch) -> bool {
        lock(&self.0).get(&broker).is_some_and(|entry| entry.0 == epoch)
    }

    /// The listeners that no longer accept connections. Brokers that are not registered in their epoch are forgotten.
    pub(crate) fn silent_listeners(
        &self,
        is_registered: impl Fn(BrokerId, BrokerEpoch) -> bool,
    ) -> BTreeMap<BrokerId, SocketAddr> {
        let mut brokers = lock(&self.0);
        brokers.retain(|broker, (epoch, _)| is_registered(*broker, *epoch));
        brokers.iter().filter_map(|(broker, (_, silent))| Some((*broker, (*silent)?))).collect()
    }
}
