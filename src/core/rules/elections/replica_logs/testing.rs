//! A round of queries in one step, for tests. A node makes the same calls in parts, between its requests.

use std::collections::{BTreeMap, BTreeSet};

use super::{LogQuery, PackedQueries, QueryResult, ReplicaLogs};
use crate::base::ids::BrokerId;
use crate::base::time_and_random::Ticks;
use crate::image::Image;

impl ReplicaLogs {
    /// All queries that are due, by broker.
    pub fn all_due_queries(&self, image: &Image, now: Ticks) -> BTreeMap<BrokerId, Vec<LogQuery>> {
        let parts = self.due_queries(image, &BTreeSet::new(), now);
        let unpack = |parts: Vec<_>| parts.into_iter().flat_map(PackedQueries::unpack).collect();
        parts.into_iter().map(|(broker, parts)| (broker, unpack(parts))).collect()
    }

    /// Stores the results of queries that were made from this image, and drops the outdated ones of this broker. Returns
    /// whether an election would see a difference.
    pub fn add_results(
        &mut self,
        image: &Image,
        broker: BrokerId,
        results: impl IntoIterator<Item = (LogQuery, QueryResult)>,
        now: Ticks,
    ) -> bool {
        let Some(registration) = image.broker(broker) else { return false };
        let has_changed = self.add_partial_results((broker, registration.epoch), results, now);
        self.finish_round(image, broker, now);
        has_changed
    }
}
