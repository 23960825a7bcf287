//! The brokers that have lately asked followers for the leader, as the followers report it.

use std::collections::BTreeMap;

use super::REPORT_AGE_MS_MAX;
use yakt_core::base::ids::BrokerId;
use yakt_core::base::time_and_random::Ticks;
use yakt_core::health::NodeReport;

/// Most pairs of a broker and a voter that are kept: far more than a cluster has.
const SEARCHES_MAX: usize = 100_000;

/// When each voter last reported a request of each broker.
#[derive(Clone, Debug, Default)]
pub(crate) struct LeaderSearches(BTreeMap<(BrokerId, BrokerId), Ticks>);

impl LeaderSearches {
    pub(super) fn note_report(&mut self, report: &NodeReport, now: Ticks) {
        for id in report.searching_brokers.iter().take(SEARCHES_MAX - self.0.len()) {
            self.0.insert((BrokerId(*id), BrokerId(report.node_id)), now);
        }
    }

    pub(super) fn remove_old(&mut self, now: Ticks) {
        self.0.retain(|_, time| now.ms_since(*time) <= REPORT_AGE_MS_MAX);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The voters that have reported this broker after this time, and when they last did.
    pub(crate) fn voters_asked_by(&self, id: BrokerId, since: Ticks) -> BTreeMap<BrokerId, Ticks> {
        let searches = self.0.range((id, BrokerId(0))..=(id, BrokerId(i32::MAX)));
        searches.filter(|(_, at)| **at > since).map(|((_, voter), at)| (*voter, *at)).collect()
    }
}
