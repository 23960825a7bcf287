//! The faults that requests for the sizes of brokers have shown. The health sends no such request:
//! it uses those of `/v1/disks`, of the lists with sizes, and of moves.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::base::ids::{BrokerEpoch, BrokerId, Millis};

/// A volume is nearly full if at most one part of this many is free.
const FREE_SPACE_DIVISOR: i64 = 20;

/// A broker that gives no result keeps its entries, because a full disk may be why it is down.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerMeasurement {
    /// The time of the last result of each broker.
    pub measured_at: BTreeMap<i32, Millis>,
    /// The brokers with this fault, each with the epoch of the process that has shown it.
    pub(crate) expired_certificates: BTreeMap<i32, BrokerEpoch>,
    pub(crate) full_disks: BTreeMap<i32, BrokerEpoch>,
}

impl BrokerMeasurement {
    /// Notes a response, with the total and the usable bytes of each volume. Unknown sizes are -1.
    pub fn note_volumes(
        &mut self,
        broker: BrokerId,
        epoch: BrokerEpoch,
        volumes: &[(i64, i64)],
        now: Millis,
    ) {
        self.expired_certificates.remove(&broker.0);
        let is_nearly_full = |&(total, usable): &(i64, i64)| {
            total > 0 && (0..=total / FREE_SPACE_DIVISOR).contains(&usable)
        };
        if volumes.iter().any(is_nearly_full) {
            self.full_disks.insert(broker.0, epoch);
        } else if volumes.iter().all(|(total, _)| *total >= 0) {
            self.full_disks.remove(&broker.0);
        } else {
            // A directory has no sizes after it has failed, which it does when its disk is full.
            return;
        }
        self.measured_at.insert(broker.0, now);
    }

    pub fn note_expired_certificate(&mut self, broker: BrokerId, epoch: BrokerEpoch, now: Millis) {
        self.expired_certificates.insert(broker.0, epoch);
        self.measured_at.insert(broker.0, now);
    }

    pub fn remove_unregistered(&mut self, is_registered: impl Fn(BrokerId) -> bool) {
        self.expired_certificates.retain(|id, _| is_registered(BrokerId(*id)));
        self.measured_at.retain(|id, _| is_registered(BrokerId(*id)));
        self.full_disks.retain(|id, _| is_registered(BrokerId(*id)));
    }
}
