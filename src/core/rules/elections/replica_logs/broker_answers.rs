//! What one broker has answered about its logs, and why queries to it have failed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::partition_map::PartitionMap;
use super::{
    ANSWER_WAIT_MS, LogQuery, PartitionKey, QueryFailure, QueryFailureKind, QueryResult, ReplicaLog,
};
use crate::base::ids::{BrokerEpoch, Epoch};
use crate::base::time_and_random::Ticks;
use crate::image::Image;

/// The pause before a broker is asked again is a quarter of the time without an answer, within
/// these limits.
const RETRY_MS_MIN: i64 = 200;
const RETRY_MS_MAX: i64 = 10_000;

/// What is known of one replica in the present leader epoch of its partition.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ReplicaAnswer {
    /// The last log that any process of the broker has reported.
    pub(crate) last_log: Option<ReplicaLog>,
    is_from_registered_process: bool,
    /// Why the last query to the registered process has failed, and since when queries have failed.
    pub failure: Option<(QueryFailure, Ticks)>,
    /// `None` until a query to the registered process has ended.
    pub(crate) first_result_at: Option<Ticks>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct BrokerAnswers {
    /// The process that was asked last.
    broker_epoch: BrokerEpoch,
    /// When the queries that have failed are repeated.
    pub(super) retry_at: Ticks,
    /// Why the broker cannot be queried for some partition.
    pub(super) unavailability: Option<Arc<str>>,
    partitions: PartitionMap<StoredAnswer>,
    /// The failures of that process by their ids. Thousands of partitions share each of them.
    failures: BTreeMap<u64, QueryFailure>,
    last_failure_id: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct StoredAnswer {
    leader_epoch: Epoch,
    /// The last log, and the process that has reported it.
    log: Option<(BrokerEpoch, ReplicaLog)>,
    /// The id of the last failure, and the ticks of the first one.
    failure: Option<(u64, i64)>,
    first_result_ticks: i64,
}

impl ReplicaAnswer {
    /// The log, if the registered process has reported it.
    pub(crate) fn log(&self) -> Option<&ReplicaLog> {
        self.last_log.as_ref().filter(|_| self.is_from_registered_process)
    }

    /// Whether no election waits for further answers.
    pub(crate) fn is_unavailable(&self, now: Ticks) -> bool {
        self.failure.as_ref().is_some_and(|(failure, since)| is_lasting(failure, *since, now))
    }
}

impl BrokerAnswers {
    pub(super) fn find(
        &self,
        key: PartitionKey,
        leader_epoch: Epoch,
        registered_epoch: Option<BrokerEpoch>,
    ) -> Option<ReplicaAnswer> {
        let stored = self.stored(key, leader_epoch)?;
        let was_asked = registered_epoch == Some(self.broker_epoch);
        let failure = self.failure(&stored).filter(|_| was_asked);
        let (reporting_epoch, last_log) = stored.log.unzip();
        Some(ReplicaAnswer {
            last_log,
            is_from_registered_process: was_asked && reporting_epoch == registered_epoch,
            failure: failure.map(|(failure, since)| (failure.clone(), since)),
            first_result_at: was_asked.then_some(Ticks(stored.first_result_ticks)),
        })
    }

    /// Notes which process the next results are from. After a restart the logs remain as the last
    /// known ones, but the new process has neither answered nor failed.
    pub(super) fn set_process(&mut self, broker_epoch: BrokerEpoch) {
        if self.broker_epoch != broker_epoch {
            (self.broker_epoch, self.unavailability) = (broker_epoch, None);
            self.failures.clear();
        }
    }

    /// Returns whether the log or the failure has changed.
    pub(super) fn add_result(&mut self, query: LogQuery, result: QueryResult, now: Ticks) -> bool {
        let (key, leader_epoch) = ((query.topic_id, query.index), query.leader_epoch);
        let unanswered =
            StoredAnswer { leader_epoch, log: None, failure: None, first_result_ticks: now.0 };
        let mut stored = self.stored(key, leader_epoch).unwrap_or(unanswered);
        let has_changed = match result {
            Ok(mut log) => {
                if let Some((reporting_epoch, previous)) = &stored.log
                    && *reporting_epoch == self.broker_epoch
                {
                    log.keep_earlier_epochs(previous);
                }
                (stored.log, stored.failure) = (Some((self.broker_epoch, log)), None);
                true
            }
            Err(failure) => {
                let (previous, since) = self.failure(&stored).unzip();
                let (has_changed, since) = (previous != Some(&failure), since.unwrap_or(now));
                if is_lasting(&failure, since, now) {
                    self.unavailability.get_or_insert_with(|| Arc::clone(&failure.reason));
                }
                stored.failure = Some((self.failure_id(failure), since.0));
                has_changed
            }
        };
        if has_changed {
            self.partitions.insert(key, &stored);
        }
        has_changed
    }

    /// Drops what no partition of this image needs, and decides when failed queries are repeated.
    pub(super) fn finish_round(&mut self, image: &Image, now: Ticks) {
        let (mut used_ids, mut newest_since, mut unavailability) = (BTreeSet::new(), None, None);
        for (key @ (topic_id, index), stored) in self.partitions.clone().iter() {
            let leader_epoch = image.partition(topic_id, index).map(|view| view.leader_epoch());
            if leader_epoch != Some(stored.leader_epoch) {
                self.partitions.remove(key);
            } else if let Some((failure, since)) = self.failure(&stored) {
                used_ids.extend(stored.failure.map(|(id, _)| id));
                newest_since = newest_since.max(Some(since));
                if is_lasting(failure, since, now) {
                    unavailability.get_or_insert_with(|| Arc::clone(&failure.reason));
                }
            }
        }
        self.failures.retain(|id, _| used_ids.contains(id));
        self.unavailability = unavailability;
        let retry_ms = newest_since.map_or(0, |since| now.ms_since(since) / 4);
        self.retry_at = now.plus_ms(retry_ms.clamp(RETRY_MS_MIN, RETRY_MS_MAX));
    }

    /// Frees most answers for partitions that have a leader or are deleted, much faster than [`Self::finish_round`].
    pub(super) fn free_elected(&mut self, image: &Image) {
        self.partitions.remove_unneeded_groups(|(topic_id, index)| {
            image.partition(topic_id, index).is_some_and(|view| view.leader().is_none())
        });
    }

    fn stored(&self, key: PartitionKey, leader_epoch: Epoch) -> Option<StoredAnswer> {
        self.partitions.get(key).filter(|stored| stored.leader_epoch == leader_epoch)
    }

    /// `None` also for the failure of an earlier process, whose id is no longer known.
    fn failure(&self, stored: &StoredAnswer) -> Option<(&QueryFailure, Ticks)> {
        let (id, since_ticks) = stored.failure?;
        Some((self.failures.get(&id)?, Ticks(since_ticks)))
    }

    fn failure_id(&mut self, failure: QueryFailure) -> u64 {
        if let Some((id, _)) = self.failures.iter().rfind(|(_, known)| **known == failure) {
            return *id;
        }
        self.last_failure_id += 1;
        self.failures.insert(self.last_failure_id, failure);
        self.last_failure_id
    }
}

/// Whether the query is refused, or has failed for [`ANSWER_WAIT_MS`].
fn is_lasting(failure: &QueryFailure, since: Ticks, now: Ticks) -> bool {
    failure.kind == QueryFailureKind::Refused || now.ms_since(since) >= ANSWER_WAIT_MS
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::test_cluster::{TestCluster, topic_id};

    fn query(index: i32) -> LogQuery {
        LogQuery { topic_id: topic_id("a"), index, leader_epoch: 0, compared_epoch: None }
    }

    #[test]
    fn new_process_has_neither_answered_nor_failed() {
        let mut answers = BrokerAnswers::default();
        answers.add_result(query(0), Ok(ReplicaLog::default()), Ticks(0));
        answers.add_result(query(0), Err(QueryFailure::refused("no")), Ticks(0));
        let state = |answers: &BrokerAnswers, registered_epoch| {
            let answer = answers.find((topic_id("a"), 0), 0, Some(registered_epoch)).unwrap();
            (answer.last_log.is_some(), answer.log().is_some(), answer.failure.is_some())
        };
        assert_eq!(state(&answers, 0), (true, true, true));
        assert_eq!(state(&answers, 7), (true, false, false));
        answers.set_process(7);
        answers.add_result(query(1), Err(QueryFailure::refused("no")), Ticks(0));
        assert_eq!(state(&answers, 7), (true, false, false));
    }

    #[test]
    fn answers_are_freed_unless_their_group_has_an_offline_partition() {
        let cluster = TestCluster::new().with_brokers(2).with_topic("a", &[&[1, 2][..]; 40]);
        let image = cluster.with_partition_state("a", 20, &[], -1, &[1]).image;
        let mut answers = BrokerAnswers::default();
        for index in 0..60 {
            answers.add_result(query(index), Ok(ReplicaLog::default()), Ticks(0));
        }
        answers.free_elected(&image);
        assert!(answers.partitions.iter().map(|((_, index), _)| index).eq(16..32));
    }

    #[test]
    fn changing_reasons_neither_pile_up_nor_extend_the_wait() {
        let image = TestCluster::new().with_brokers(2).with_topic("a", &[&[1, 2], &[1, 2]]).image;
        let mut answers = BrokerAnswers::default();
        for (elapsed_ms, unavailability) in [(0, None), (24_999, None), (25_000, Some("25000"))] {
            let now = Ticks(0).plus_ms(elapsed_ms);
            let failure = QueryFailure::failed(elapsed_ms.to_string());
            let add = |index| answers.add_result(query(index), Err(failure.clone()), now);
            assert_eq!([0, 1, 1].map(add), [true, true, false]);
            answers.finish_round(&image, now);
            assert_eq!(answers.failures.len(), 1);
            assert_eq!(answers.unavailability.as_deref(), unavailability);
        }
    }
}
