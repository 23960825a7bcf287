//! The hosts whose TLS handshakes or SASL logins have lately failed. Such a client has not said which broker it is.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use crate::base::locks::lock;
use crate::base::time_and_random::Ticks;

/// Most hosts that are remembered. Further ones are ignored until these have expired.
const HOSTS_MAX: usize = 2_000;
/// A broker that runs tries again within this time.
const AGE_MS_MAX: i64 = 30_000;

#[derive(Debug, Default)]
pub struct FailedLogins(Mutex<BTreeMap<String, Ticks>>);

impl FailedLogins {
    pub fn note(&self, host: &str, now: Ticks) {
        let mut hosts = lock(&self.0);
        if hosts.len() < HOSTS_MAX || hosts.contains_key(host) {
            hosts.insert(host.to_owned(), now);
        }
    }

    /// Lets the last failure from this address also count for a host name that has it.
    pub fn add_name(&self, address: &str, name: &str) {
        let hosts = lock(&self.0);
        let times = (hosts.get(address).copied(), hosts.get(name).copied());
        drop(hosts);
        if let (Some(time), earlier_time) = times {
            self.note(name, earlier_time.map_or(time, |it| it.max(time)));
        }
    }

    pub fn recent_hosts(&self, now: Ticks) -> BTreeSet<String> {
        let mut hosts = lock(&self.0);
        hosts.retain(|_, time| now.ms_since(*time) <= AGE_MS_MAX);
        hosts.keys().cloned().collect()
    }
}
