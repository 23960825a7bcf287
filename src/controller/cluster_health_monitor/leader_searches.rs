//! The brokers that have lately asked followers for the leader, as the followers report it.

use std::collections::BTreeMap;

use super::AGE_MS_MAX;
use crate::ids::{BrokerId, NO_BROKER};
use crate::rules::health::NodeReport;
use crate::time_and_random::Ticks;

/// When each broker last asked each voter. [`NO_BROKER`] stands for any broker: release 0.3.0 names none.
#[derive(Clone, Debug, Default)]
pub(crate) struct LeaderSearches(BTreeMap<(BrokerId, BrokerId), Ticks>);

impl LeaderSearches {
    pub(super) fn note_report(&mut self, report: &NodeReport, now: Ticks) {
        let is_unnamed = report.has_answered_fetch && report.searching_brokers.is_empty();
        let brokers = report.searching_brokers.iter().map(|id| BrokerId(*id));
        for broker in brokers.chain(is_unnamed.then_some(NO_BROKER)) {
            self.0.insert((broker, BrokerId(report.condition.node_id)), now);
        }
    }

    pub(super) fn remove_old(&mut self, now: Ticks) {
        self.0.retain(|_, time| now.ms_since(*time) <= AGE_MS_MAX);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The voters that this broker has asked after this time.
    pub(crate) fn voters_asked_by(&self, broker: BrokerId, since: Ticks) -> Vec<BrokerId> {
        let searches_of = |id| self.0.range((id, BrokerId(0))..=(id, BrokerId(i32::MAX)));
        let searches = searches_of(broker).chain(searches_of(NO_BROKER));
        searches.filter(|(_, time)| **time > since).map(|((_, voter), _)| *voter).collect()
    }
}
