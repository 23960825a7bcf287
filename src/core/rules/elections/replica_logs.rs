//! What brokers have answered about their logs of partitions without a leader.
//!
//! A log gets no records while its partition has no leader. So an answer is valid as long as the leader epoch of the
//! partition and the epoch of the broker are the same. `node/replica_log_queries.rs` asks the brokers, and
//! [`offline_partitions`](super::offline_partitions) compares the answers.

mod broker_answers;
pub mod isr_history;
pub mod log_search;
mod packed_queries;
mod partition_map;
mod replica_log;
mod testing;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use self::broker_answers::BrokerAnswers;
pub(crate) use self::broker_answers::ReplicaAnswer;
use self::isr_history::IsrHistory;
pub use self::packed_queries::PackedQueries;
pub(crate) use self::replica_log::ReplicaLog;
use super::leader_eligibility::is_online;
use crate::base::ids::{BrokerEpoch, BrokerId, Epoch, PartitionIndex, PartitionKey, TopicId};
use crate::base::time_and_random::Ticks;
use crate::image::{Image, PartitionView};

/// An election waits this long for the answers of running replicas. A broker opens its listeners only after it is
/// unfenced. The rest of 30 seconds is left for the commit.
pub(crate) const ANSWER_WAIT_MS: i64 = 25_000;
/// Most partitions in one request to a broker.
const PARTITIONS_PER_REQUEST_MAX: usize = 5_000;

/// A partition whose log a broker is asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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

/// Why a broker has not reported a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueryFailure {
    pub reason: Arc<str>,
    pub kind: QueryFailureKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueryFailureKind {
    /// The broker has given no usable response, but may give one later.
    Failed,
    /// The same, because a quota of the broker limits the size of a response.
    Throttled,
    /// The configuration or the permissions do not allow the query, so that no election waits for it.
    Refused,
}

/// The result of a [`LogQuery`], with all that a comparison needs.
pub type QueryResult = Result<ReplicaLog, QueryFailure>;

/// The answers of all brokers. A clone shares them.
#[derive(Clone, Debug, Default)]
pub struct ReplicaLogs {
    brokers: BTreeMap<BrokerId, Arc<BrokerAnswers>>,
    pub history: Arc<IsrHistory>,
}

impl ReplicaLogs {
    /// The queries that are due, without those for brokers that are being asked already. Each
    /// part fits into one request.
    pub fn due_queries(
        &self,
        image: &Image,
        busy_brokers: &BTreeSet<BrokerId>,
        now: Ticks,
    ) -> BTreeMap<BrokerId, Vec<PackedQueries>> {
        let mut queries: BTreeMap<BrokerId, Vec<PackedQueries>> = BTreeMap::new();
        if image.brokers().all(|broker| !broker.is_active() || busy_brokers.contains(&broker.id)) {
            return queries;
        }
        let offline_partitions = image.partitions().filter(|view| view.leader().is_none());
        for view in offline_partitions.take(image.counts().leaderless) {
            if view.replica_count() == 1 {
                continue;
            }
            let (key, leader_epoch) = ((view.topic_id(), view.index()), view.leader_epoch());
            let answer = |id: &BrokerId| self.answer(image, *id, key, leader_epoch);
            let answers: Vec<_> = view.replicas().iter().map(answer).collect();
            for (place, id) in running_replicas(view).filter(|(_, id)| !busy_brokers.contains(id)) {
                let log = answers[place].log();
                let mut last_logs = answers.iter().filter_map(|answer| answer.last_log.as_ref());
                let compared_epoch = last_logs.find_map(|other| log?.epoch_to_query(other));
                let must_pause = answers[place].failure.is_some()
                    && self.brokers.get(&id).is_some_and(|it| now < it.retry_at);
                if (log.is_none() || compared_epoch.is_some()) && !must_pause {
                    let (topic_id, index) = key;
                    let query = LogQuery { topic_id, index, leader_epoch, compared_epoch };
                    add_to_last_part(queries.entry(id).or_default(), query);
                }
            }
        }
        queries
    }

    /// Stores results of this process of a broker. It does not visit the other answers, of which
    /// there can be a million; [`Self::finish_round`] does so after the last part.
    pub fn add_partial_results(
        &mut self,
        (broker, broker_epoch): (BrokerId, BrokerEpoch),
        results: impl IntoIterator<Item = (LogQuery, QueryResult)>,
        now: Ticks,
    ) -> bool {
        let answers = Arc::make_mut(self.brokers.entry(broker).or_default());
        answers.set_process(broker_epoch);
        let mut has_changed = false;
        for (query, result) in results {
            has_changed |= answers.add_result(query, result, now);
        }
        has_changed
    }

    /// Frees the answers of this broker for partitions that have been elected or deleted, and
    /// decides when its failed queries are repeated.
    pub fn finish_round(&mut self, image: &Image, broker: BrokerId, now: Ticks) {
        if let Some(answers) = self.brokers.get_mut(&broker) {
            Arc::make_mut(answers).finish_round(image, now);
        }
    }

    /// Frees most answers for partitions that have been elected, while other partitions still wait.
    pub fn free_elected(&mut self, image: &Image) {
        self.brokers.values_mut().for_each(|answers| Arc::make_mut(answers).free_elected(image));
    }

    /// Whether nothing is stored.
    pub fn is_empty(&self) -> bool {
        self.brokers.is_empty() && self.history.is_empty()
    }

    /// Why this broker could not be queried for some partition at its last result.
    pub fn unavailability(&self, broker: BrokerId) -> Option<&str> {
        self.brokers.get(&broker)?.unavailability.as_deref()
    }

    /// What this broker has answered for a partition in this leader epoch.
    pub fn answer(
        &self,
        image: &Image,
        broker: BrokerId,
        key: PartitionKey,
        leader_epoch: Epoch,
    ) -> ReplicaAnswer {
        let registered_epoch = image.broker(broker).map(|registration| registration.epoch);
        let answers = self.brokers.get(&broker);
        answers.and_then(|it| it.find(key, leader_epoch, registered_epoch)).unwrap_or_default()
    }
}

fn add_to_last_part(parts: &mut Vec<PackedQueries>, query: LogQuery) {
    match parts.last_mut() {
        Some(part) if part.count() < PARTITIONS_PER_REQUEST_MAX => part.push(query),
        _ => parts.push_mut(PackedQueries::default()).push(query),
    }
}

/// The replicas that can be asked, with their places in the assignment.
fn running_replicas(view: PartitionView<'_>) -> impl Iterator<Item = (usize, BrokerId)> {
    let (image, replicas, directories) = (view.image(), view.replicas(), view.directories());
    (0..replicas.len()).filter_map(move |index| {
        let (id, dir) = (replicas[index], *directories.get(index)?);
        let broker = image.broker(id).filter(|it| it.is_active() && !image.is_sessionless(id))?;
        (is_online(broker, dir) || view.has_replaced_directory(id)).then_some((index, id))
    })
}

impl QueryFailure {
    pub fn failed(reason: impl Into<Arc<str>>) -> Self {
        Self { reason: reason.into(), kind: QueryFailureKind::Failed }
    }

    pub fn refused(reason: impl Into<Arc<str>>) -> Self {
        Self { reason: reason.into(), kind: QueryFailureKind::Refused }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::test_cluster::{TestCluster, topic_id};

    #[test]
    fn later_response_keeps_compared_epochs() {
        let image = TestCluster::new().with_brokers(2).with_topic("a", &[&[1, 2][..]; 2]).image;
        let (broker, topic_id) = (BrokerId(1), topic_id("a"));
        let add_answer = |logs: &mut ReplicaLogs, index, epoch| {
            let query = LogQuery { topic_id, index, leader_epoch: 0, compared_epoch: Some(epoch) };
            let earlier_epochs = [(epoch, Default::default())].into();
            let log = ReplicaLog {
                end_offset: 100,
                last_epoch: Some(9),
                earlier_epochs,
                ..ReplicaLog::default()
            };
            logs.add_results(&image, broker, [(query, Ok(log))], Ticks(0));
        };
        let mut before = ReplicaLogs::default();
        add_answer(&mut before, 1, 3);
        let mut after = before.clone();
        add_answer(&mut after, 1, 5);
        add_answer(&mut after, 1, 3);

        let epochs = [before, after].map(|logs| {
            let log = logs.answer(&image, broker, (topic_id, 1), 0).last_log.unwrap();
            Vec::from_iter(log.earlier_epochs.iter().map(|it| it.0))
        });
        assert_eq!(epochs, [vec![3], vec![3, 5]]);
    }

    #[test]
    fn partial_result_replaces_an_outdated_answer_and_shows_a_refusal_at_once() {
        let image = TestCluster::new().with_brokers(2).with_topic("a", &[&[1, 2]]).image;
        let (broker, key) = (BrokerId(1), (topic_id("a"), 0));
        let query = LogQuery { topic_id: key.0, index: 0, leader_epoch: 0, compared_epoch: None };
        let mut logs = ReplicaLogs::default();
        let process = (broker, image.broker(broker).unwrap().epoch);
        logs.add_partial_results(process, [(query, Ok(ReplicaLog::default()))], Ticks(0));
        assert!(logs.answer(&image, broker, key, 0).log().is_some());

        let refusal = (LogQuery { leader_epoch: 2, ..query }, Err(QueryFailure::refused("no")));
        logs.add_partial_results(process, [refusal], Ticks(0));
        assert_eq!(
            [0, 2].map(|epoch| logs.answer(&image, broker, key, epoch).last_log),
            [None, None]
        );
        assert_eq!(logs.unavailability(broker), Some("no"));
    }
}
