//! What brokers have answered about their logs of partitions without a leader.
//!
//! A log gets no records while its partition has no leader. So an answer is valid as long as the leader epoch of the
//! partition and the epoch of the broker are the same. `node/replica_log_queries.rs` asks the brokers, and
//! [`offline_partitions`](super::offline_partitions) compares the answers.

pub(crate) mod isr_history;
pub(crate) mod log_search;
mod partition_map;
mod replica_log;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use self::isr_history::IsrHistory;
use self::partition_map::PartitionMap;
pub(crate) use self::replica_log::ReplicaLog;
use super::leader_eligibility::is_online;
use crate::ids::{BrokerEpoch, BrokerId, Epoch, PartitionIndex, TopicId, directory};
use crate::image::{Image, PartitionView};
use crate::time_and_random::Ticks;

/// An election waits this long for the answers of running replicas. A broker opens its listeners only after it is
/// unfenced. The rest of 30 seconds is left for the commit.
pub(crate) const ANSWER_WAIT_MS: i64 = 25_000;
/// The pause before a broker is asked again is a quarter of the time without an answer, within these limits.
const RETRY_MS_MIN: i64 = 200;
const RETRY_MS_MAX: i64 = 10_000;

type PartitionKey = (TopicId, PartitionIndex);

/// The end of a replica's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReplicaLogEnd {
    /// The last leader epoch in the log. A log without records may have none.
    pub epoch: Option<Epoch>,
    /// The offset after the last record.
    pub offset: i64,
}

/// A partition whose log a broker is asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogQuery {
    /// Its topic.
    pub topic_id: TopicId,
    /// Its index.
    pub index: PartitionIndex,
    /// The epoch in which it has no leader. The broker answers only in this epoch.
    pub leader_epoch: Epoch,
    /// The last epoch of another replica, whose end in this log is needed to compare the two.
    pub(crate) compared_epoch: Option<Epoch>,
}

/// The result of a [`LogQuery`]. Each text is the reason.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LogAnswer {
    /// The end of the log.
    End(ReplicaLogEnd),
    /// The broker has responded, but cannot tell the end yet.
    NotReady(Arc<str>),
    /// The broker has not responded, or another one has.
    Failed(Arc<str>),
    /// The configuration or the permissions do not allow the query.
    Refused(Arc<str>),
}

/// Why a broker has not reported a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct QueryFailure {
    pub(crate) reason: Arc<str>,
    /// Whether the configuration or the permissions do not allow the query, so that no election waits for it.
    pub(crate) is_refused: bool,
}

/// The result of a [`LogQuery`], with all that a comparison needs.
pub(crate) type QueryResult = Result<ReplicaLog, QueryFailure>;

/// The answers of all brokers. A clone shares them.
#[derive(Clone, Debug, Default)]
pub struct ReplicaLogs {
    brokers: BTreeMap<BrokerId, Arc<BrokerAnswers>>,
    pub(crate) history: Arc<IsrHistory>,
}

#[derive(Clone, Debug, Default)]
struct BrokerAnswers {
    broker_epoch: BrokerEpoch,
    /// When the queries that have failed are repeated.
    retry_at: Ticks,
    /// Why the broker cannot be queried for some partition.
    unavailability: Option<Arc<str>>,
    partitions: PartitionMap<StoredAnswer>,
}

/// What one process of a broker has answered for one partition.
#[derive(Clone, Debug)]
pub(crate) struct StoredAnswer {
    leader_epoch: Epoch,
    last_log: Option<ReplicaLog>,
    /// Whether that log is from an earlier process of the broker.
    is_from_earlier_process: bool,
    /// Why the last query has failed, and since when queries have failed.
    pub(crate) failure: Option<Box<(QueryFailure, Ticks)>>,
    pub(crate) first_result_at: Ticks,
}

impl ReplicaLogs {
    /// The queries that are due, by broker: for the running replicas of partitions with several replicas and no leader.
    pub fn due_queries(&self, image: &Image, now: Ticks) -> BTreeMap<BrokerId, Vec<LogQuery>> {
        self.due_queries_except(image, &BTreeSet::new(), now)
    }

    /// The queries that are due, without those for brokers that are being asked already.
    pub(crate) fn due_queries_except(
        &self,
        image: &Image,
        busy_brokers: &BTreeSet<BrokerId>,
        now: Ticks,
    ) -> BTreeMap<BrokerId, Vec<LogQuery>> {
        let mut queries: BTreeMap<BrokerId, Vec<LogQuery>> = BTreeMap::new();
        if image.brokers().all(|broker| !broker.is_active() || busy_brokers.contains(&broker.id)) {
            return queries;
        }
        let offline_partitions = image.partitions().filter(|view| view.leader().is_none());
        for view in offline_partitions.take(image.counts().leaderless) {
            if view.replica_count() == 1 {
                continue;
            }
            let (key, leader_epoch) = ((view.topic_id(), view.index()), view.leader_epoch());
            let last_log = |id: &BrokerId| self.last_log(*id, key, leader_epoch);
            let logs: Vec<_> = view.replicas().iter().filter_map(last_log).collect();
            for id in running_replicas(view).filter(|id| !busy_brokers.contains(id)) {
                let answer = self.find(image, id, key, leader_epoch);
                let log = answer.and_then(StoredAnswer::log);
                let compared_epoch =
                    log.and_then(|log| logs.iter().find_map(|it| log.epoch_to_query(it)));
                let must_pause = answer.is_some_and(|it| it.failure.is_some())
                    && self.brokers.get(&id).is_some_and(|it| now < it.retry_at);
                if (log.is_none() || compared_epoch.is_some()) && !must_pause {
                    let (topic_id, index) = key;
                    let query = LogQuery { topic_id, index, leader_epoch, compared_epoch };
                    queries.entry(id).or_default().push(query);
                }
            }
        }
        queries
    }

    /// Stores the answers of a broker to queries that were made from this image, and drops its outdated ones. Returns
    /// whether an election would see a difference. An answer shows only the end of a log, so it proves less than the
    /// queries of a node do.
    pub fn add_answers(
        &mut self,
        image: &Image,
        broker: BrokerId,
        answers: impl IntoIterator<Item = (LogQuery, LogAnswer)>,
        now: Ticks,
    ) -> bool {
        let results = answers.into_iter().map(|(query, answer)| {
            let result = match answer {
                LogAnswer::End(ReplicaLogEnd { epoch, offset }) => Ok(ReplicaLog {
                    start_offset: if epoch.is_some() { 0 } else { offset },
                    end_offset: offset,
                    last_epoch: epoch,
                    earlier_epochs: query
                        .compared_epoch
                        .map(|it| (it, Default::default()))
                        .into_iter()
                        .collect(),
                    ..ReplicaLog::default()
                }),
                LogAnswer::NotReady(reason) | LogAnswer::Failed(reason) => {
                    Err(QueryFailure::failed(reason))
                }
                LogAnswer::Refused(reason) => Err(QueryFailure::refused(reason)),
            };
            (query, result)
        });
        self.add_results(image, broker, results, now)
    }

    /// Stores the results of queries that were made from this image, and drops the outdated ones of this broker. Returns
    /// whether an election would see a difference.
    pub(crate) fn add_results(
        &mut self,
        image: &Image,
        broker: BrokerId,
        results: impl IntoIterator<Item = (LogQuery, QueryResult)>,
        now: Ticks,
    ) -> bool {
        if let Some(answers) = self.brokers.get_mut(&broker) {
            Arc::make_mut(answers).remove_outdated(image);
        }
        let has_changed = self.add_partial_results(image, broker, results, now);
        if let Some(answers) = self.brokers.get_mut(&broker) {
            Arc::make_mut(answers).summarize_failures(now);
        }
        has_changed
    }

    /// Stores results while further queries to this broker are open. It does not visit the other
    /// answers, of which there can be a million; [`Self::add_results`] does so for the last part.
    pub(crate) fn add_partial_results(
        &mut self,
        image: &Image,
        broker: BrokerId,
        results: impl IntoIterator<Item = (LogQuery, QueryResult)>,
        now: Ticks,
    ) -> bool {
        let Some(registration) = image.broker(broker) else { return false };
        let answers = Arc::make_mut(self.brokers.entry(broker).or_default());
        if answers.broker_epoch != registration.epoch {
            answers.note_restart(registration.epoch);
        }
        let mut has_changed = false;
        for (query, result) in results {
            let unanswered = || StoredAnswer::new(query.leader_epoch, now);
            let stored =
                answers.partitions.get_or_insert_with((query.topic_id, query.index), unanswered);
            if stored.leader_epoch != query.leader_epoch {
                *stored = unanswered();
            }
            has_changed |= stored.update(result, now);
            if answers.unavailability.is_none() {
                answers.unavailability = stored.unavailability(now);
            }
        }
        has_changed
    }

    /// Whether nothing is stored.
    pub(crate) fn is_empty(&self) -> bool {
        self.brokers.is_empty() && self.history.is_empty()
    }

    /// Why this broker could not be queried for some partition at its last result.
    pub(crate) fn unavailability(&self, broker: BrokerId) -> Option<&str> {
        self.brokers.get(&broker)?.unavailability.as_deref()
    }

    /// The last log that any process of this broker has reported for a partition in this leader epoch.
    pub(crate) fn last_log(
        &self,
        broker: BrokerId,
        key: PartitionKey,
        epoch: Epoch,
    ) -> Option<&ReplicaLog> {
        let stored = self.brokers.get(&broker)?.partitions.get(key)?;
        stored.last_log.as_ref().filter(|_| stored.leader_epoch == epoch)
    }

    /// What the registered process of this broker has answered for a partition in this leader epoch.
    pub(crate) fn find(
        &self,
        image: &Image,
        broker: BrokerId,
        key: PartitionKey,
        leader_epoch: Epoch,
    ) -> Option<&StoredAnswer> {
        let answers = self.brokers.get(&broker)?;
        let stored = answers.partitions.get(key)?;
        let is_current = stored.leader_epoch == leader_epoch
            && image.broker(broker)?.epoch == answers.broker_epoch;
        is_current.then_some(stored)
    }
}

/// The replicas that can be asked.
fn running_replicas(view: PartitionView<'_>) -> impl Iterator<Item = BrokerId> {
    let (image, replicas, directories) = (view.image(), view.replicas(), view.directories());
    (0..replicas.len()).filter_map(move |index| {
        let (id, dir) = (replicas[index], *directories.get(index)?);
        let broker = image.broker(id).filter(|it| it.is_active() && !image.is_sessionless(id))?;
        (dir == directory::REPLACED || is_online(broker, dir)).then_some(id)
    })
}

impl QueryFailure {
    /// The broker has given no usable response, but may give one later.
    pub(crate) fn failed(reason: impl Into<Arc<str>>) -> Self {
        Self { reason: reason.into(), is_refused: false }
    }

    pub(crate) fn refused(reason: impl Into<Arc<str>>) -> Self {
        Self { reason: reason.into(), is_refused: true }
    }
}

impl BrokerAnswers {
    /// The logs remain as the last known ones, but the new process has neither answered nor failed.
    fn note_restart(&mut self, broker_epoch: BrokerEpoch) {
        (self.broker_epoch, self.unavailability) = (broker_epoch, None);
        for (key, _) in self.partitions.clone().iter() {
            if let Some(stored) = self.partitions.get_mut(key) {
                (stored.is_from_earlier_process, stored.failure) = (true, None);
            }
        }
    }

    fn remove_outdated(&mut self, image: &Image) {
        for ((topic_id, index), stored) in self.partitions.clone().iter() {
            let leader_epoch = image.partition(topic_id, index).map(|view| view.leader_epoch());
            if leader_epoch != Some(stored.leader_epoch) {
                self.partitions.remove((topic_id, index));
            }
        }
    }

    fn summarize_failures(&mut self, now: Ticks) {
        let answers = || self.partitions.iter().map(|(_, stored)| stored);
        let failures = answers().filter_map(|stored| stored.failure.as_deref());
        let retry_ms = failures.map(|(_, since)| now.ms_since(*since) / 4).min().unwrap_or(0);
        self.retry_at = now.plus_ms(retry_ms.clamp(RETRY_MS_MIN, RETRY_MS_MAX));
        self.unavailability = answers().find_map(|stored| stored.unavailability(now));
    }
}

impl StoredAnswer {
    fn new(leader_epoch: Epoch, now: Ticks) -> Self {
        Self {
            leader_epoch,
            last_log: None,
            is_from_earlier_process: false,
            failure: None,
            first_result_at: now,
        }
    }

    /// The log, if this process has reported it.
    pub(crate) fn log(&self) -> Option<&ReplicaLog> {
        self.last_log.as_ref().filter(|_| !self.is_from_earlier_process)
    }

    fn unavailability(&self, now: Ticks) -> Option<Arc<str>> {
        let (failure, _) = self.failure.as_deref().filter(|_| self.is_unavailable(now))?;
        Some(Arc::clone(&failure.reason))
    }

    /// Whether no election waits for further answers: the query is refused, or has failed for [`ANSWER_WAIT_MS`].
    pub(crate) fn is_unavailable(&self, now: Ticks) -> bool {
        self.failure.as_deref().is_some_and(|(failure, since)| {
            failure.is_refused || now.ms_since(*since) >= ANSWER_WAIT_MS
        })
    }

    /// Returns whether the log or the failure has changed.
    fn update(&mut self, result: QueryResult, now: Ticks) -> bool {
        let earlier_failure = self.failure.take();
        match result {
            Ok(mut log) => {
                if let Some(previous) = self.log() {
                    log.keep_earlier_epochs(previous);
                }
                (self.last_log, self.is_from_earlier_process) = (Some(log), false);
                true
            }
            Err(failure) => {
                let has_changed = earlier_failure.as_ref().is_none_or(|it| it.0 != failure);
                self.failure = Some(Box::new((failure, earlier_failure.map_or(now, |it| it.1))));
                has_changed
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::test_cluster::{TestCluster, topic_id};

    #[test]
    fn later_response_keeps_compared_epochs_and_copies_no_other_group() {
        let image = TestCluster::new().with_brokers(2).with_topic("a", &[&[1, 2][..]; 33]).image;
        let (broker, topic_id) = (BrokerId(1), topic_id("a"));
        let add_answer = |logs: &mut ReplicaLogs, index, epoch| {
            let query = LogQuery { topic_id, index, leader_epoch: 0, compared_epoch: Some(epoch) };
            let answer = LogAnswer::End(ReplicaLogEnd { epoch: Some(9), offset: 100 });
            logs.add_answers(&image, broker, [(query, answer)], Ticks(0));
        };
        let mut before = ReplicaLogs::default();
        add_answer(&mut before, 32, 3);
        add_answer(&mut before, 1, 3);
        let mut after = before.clone();
        add_answer(&mut after, 1, 5);
        add_answer(&mut after, 1, 3);

        let logs_of =
            |index| [&before, &after].map(|it| it.last_log(broker, (topic_id, index), 0).unwrap());
        assert!(std::ptr::eq(logs_of(32)[0], logs_of(32)[1]));
        let epochs = logs_of(1).map(|log| Vec::from_iter(log.earlier_epochs.iter().map(|it| it.0)));
        assert_eq!(epochs, [vec![3], vec![3, 5]]);
    }

    #[test]
    fn partial_result_replaces_an_outdated_answer_and_shows_a_refusal_at_once() {
        let image = TestCluster::new().with_brokers(2).with_topic("a", &[&[1, 2]]).image;
        let (broker, key) = (BrokerId(1), (topic_id("a"), 0));
        let query = LogQuery { topic_id: key.0, index: 0, leader_epoch: 0, compared_epoch: None };
        let mut logs = ReplicaLogs::default();
        logs.add_partial_results(&image, broker, [(query, Ok(ReplicaLog::default()))], Ticks(0));
        assert!(logs.last_log(broker, key, 0).is_some());

        let refusal = (LogQuery { leader_epoch: 2, ..query }, Err(QueryFailure::refused("no")));
        logs.add_partial_results(&image, broker, [refusal], Ticks(0));
        assert_eq!([0, 2].map(|epoch| logs.last_log(broker, key, epoch)), [None, None]);
        assert_eq!(logs.unavailability(broker), Some("no"));
    }
}
