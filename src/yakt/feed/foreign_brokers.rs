//! The brokers that fetch with the id of another cluster. They never register, so only their fetches show them.

use std::collections::BTreeMap;
use std::sync::Mutex;

use yakt_core::base::ids::{BrokerId, Offset};
use yakt_core::base::locks::lock;
use yakt_core::base::time_and_random::Ticks;
use yakt_core::image::Image;

/// Most brokers that are remembered.
const BROKERS_MAX: usize = 100;
/// A broker that has not fetched for longer than this has given up. One that is restarted again and again stays known.
const AGE_MS_MAX: i64 = 60_000;
/// Most characters that are kept of a cluster id. Kafka's have 22.
const CLUSTER_ID_CHARS_MAX: usize = 64;

/// The newest refused Fetch of each such broker.
#[derive(Default)]
pub(crate) struct ForeignBrokers(Mutex<BTreeMap<BrokerId, ForeignFetch>>);

struct ForeignFetch {
    cluster_id: String,
    received_at: Ticks,
    /// The end of the log at that time.
    end_offset: Offset,
}

impl ForeignBrokers {
    /// Notes a Fetch with this cluster id.
    pub(super) fn note(&self, broker: BrokerId, cluster_id: &str, image: &Image, now: Ticks) {
        let mut brokers = lock(&self.0);
        if brokers.len() < BROKERS_MAX || brokers.contains_key(&broker) {
            let cluster_id = cluster_id.chars().take(CLUSTER_ID_CHARS_MAX).collect();
            let end_offset = image.end_offset();
            brokers.insert(broker, ForeignFetch { cluster_id, received_at: now, end_offset });
        }
    }

    /// The brokers with their cluster ids. Those that have given up, or have registered since, are forgotten.
    pub(crate) fn current(&self, image: &Image, now: Ticks) -> Vec<(BrokerId, String)> {
        let mut brokers = lock(&self.0);
        brokers.retain(|id, fetch| {
            now.ms_since(fetch.received_at) <= AGE_MS_MAX
                && image.broker(*id).is_none_or(|broker| broker.registered_at < fetch.end_offset)
        });
        brokers.iter().map(|(id, fetch)| (*id, fetch.cluster_id.clone())).collect()
    }
}
