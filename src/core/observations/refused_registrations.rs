//! The brokers whose registrations this node has refused.

use std::collections::BTreeMap;
use std::sync::Mutex;

use crate::base::ids::BrokerId;
use crate::base::locks::lock;
use crate::base::time_and_random::Ticks;

/// Most brokers whose refused registrations are remembered.
const REFUSED_MAX: usize = 1_000;
/// A broker that is refused for at least this long will not register without an operator's action. One that restarts is refused until its old
/// session ends.
const REFUSED_MS_MIN: i64 = 15_000;
/// A broker that has not tried to register for longer than this has given up.
const REFUSED_MS_MAX: i64 = 60_000;

/// The refused registrations of a broker.
#[derive(Debug)]
struct RefusedRegistration {
    first_refused_at: Ticks,
    last_refused_at: Ticks,
    reason: String,
}

#[derive(Debug, Default)]
pub struct RefusedRegistrations(Mutex<BTreeMap<BrokerId, RefusedRegistration>>);

impl RefusedRegistrations {
    pub fn note(&self, broker: BrokerId, reason: &str, now: Ticks) {
        let mut refused_brokers = lock(&self.0);
        refused_brokers
            .retain(|_, refusal| now.ms_since(refusal.last_refused_at) <= REFUSED_MS_MAX);
        if refused_brokers.len() < REFUSED_MAX || refused_brokers.contains_key(&broker) {
            let first_refused_at =
                refused_brokers.get(&broker).map_or(now, |refusal| refusal.first_refused_at);
            let reason = reason.to_owned();
            refused_brokers.insert(
                broker,
                RefusedRegistration { first_refused_at, last_refused_at: now, reason },
            );
        }
    }

    pub fn forget(&self, broker: BrokerId) {
        lock(&self.0).remove(&broker);
    }

    /// The brokers that have been refused for a while, with the last reason.
    pub fn current(&self, now: Ticks) -> Vec<(BrokerId, String)> {
        let refused_brokers = lock(&self.0);
        let persistent = refused_brokers.iter().filter(|(_, refusal)| {
            now.ms_since(refusal.first_refused_at) >= REFUSED_MS_MIN
                && now.ms_since(refusal.last_refused_at) <= REFUSED_MS_MAX
        });
        persistent.map(|(broker, refusal)| (*broker, refusal.reason.clone())).collect()
    }
}
