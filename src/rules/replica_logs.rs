//! What brokers have answered about their logs of partitions without a leader.
//!
//! A log does not change while its partition has no leader. So an answer is valid as long as the leader epoch of the
//! partition and the epoch of the broker are the same. `node/replica_log_queries.rs` asks the brokers, and
//! [`offline_partitions`](super::offline_partitions) compares the answers.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::leader_eligibility::is_online;
use crate::ids::{BrokerEpoch, BrokerId, Epoch, Millis, PartitionIndex, TopicId, directory};
use crate::image::{Image, Partition};
use crate::records::Record;
use crate::time_and_random::Ticks;

/// An unclean election waits this long for the answer of a running replica.
const LATE_AFTER_MS: i64 = 5_000;
/// A running broker counts as one that cannot be queried when all attempts have failed for this long. A broker opens its
/// listeners only after it is unfenced.
const UNAVAILABLE_AFTER_MS: i64 = 30_000;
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

/// What an election knows about the log of a running replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogStatus {
    Known(ReplicaLogEnd),
    /// The answer is expected soon.
    Pending,
    /// The answer is overdue, but may still come.
    Late,
    /// The replica cannot be queried.
    Unavailable,
}

/// The answers of all brokers. A clone shares them.
#[derive(Clone, Debug, Default)]
pub struct ReplicaLogs {
    brokers: BTreeMap<BrokerId, Arc<BrokerAnswers>>,
    pub(crate) isr_exits: Arc<IsrExits>,
}

#[derive(Clone, Debug)]
struct BrokerAnswers {
    broker_epoch: BrokerEpoch,
    /// When the queries without an answer are repeated.
    retry_at: Ticks,
    partitions: BTreeMap<PartitionKey, StoredAnswer>,
}

#[derive(Clone, Debug)]
struct StoredAnswer {
    leader_epoch: Epoch,
    status: LogStatus,
    reason: Option<Arc<str>>,
    first_attempt_at: Ticks,
    /// The last response of the broker, or the first attempt.
    last_contact_at: Ticks,
}

impl ReplicaLogs {
    /// The queries that are due, by broker: for the running replicas of partitions with several replicas and no leader.
    pub fn due_queries(&self, image: &Image, now: Ticks) -> BTreeMap<BrokerId, Vec<LogQuery>> {
        let mut queries: BTreeMap<BrokerId, Vec<LogQuery>> = BTreeMap::new();
        let offline_partitions = image.partitions().filter(|view| view.leader().is_none());
        for view in offline_partitions.take(image.counts().leaderless) {
            if view.replica_count() == 1 {
                continue;
            }
            let (topic_id, index, leader_epoch) =
                (view.topic_id(), view.index(), view.leader_epoch());
            for (id, dir) in view.replicas().iter().zip(view.directories().iter()) {
                let is_running = image.broker(*id).is_some_and(|broker| {
                    broker.is_active() && (*dir == directory::REPLACED || is_online(broker, *dir))
                });
                let is_due = match self.find(image, *id, (topic_id, index), leader_epoch) {
                    None => true,
                    Some((_, StoredAnswer { status: LogStatus::Known(_), .. })) => false,
                    Some((answers, _)) => answers.retry_at <= now,
                };
                if is_running && is_due && !image.is_sessionless(*id) {
                    queries.entry(*id).or_default().push(LogQuery {
                        topic_id,
                        index,
                        leader_epoch,
                    });
                }
            }
        }
        queries
    }

    /// Stores the answers of a broker to queries that were made from this image, and drops its outdated ones. Returns
    /// whether an election would see a difference.
    pub fn add_answers(
        &mut self,
        image: &Image,
        broker: BrokerId,
        answers: impl IntoIterator<Item = (LogQuery, LogAnswer)>,
        now: Ticks,
    ) -> bool {
        let Some(broker_epoch) = image.broker(broker).map(|broker| broker.epoch) else {
            return false;
        };
        let earlier = self.brokers.remove(&broker).filter(|old| old.broker_epoch == broker_epoch);
        let mut partitions =
            earlier.map(|old| Arc::unwrap_or_clone(old).partitions).unwrap_or_default();
        partitions.retain(|(topic_id, index), stored| {
            let partition = image.partition(*topic_id, *index);
            partition.is_some_and(|view| view.leader_epoch() == stored.leader_epoch)
        });
        let mut has_changed = false;
        let mut retry_ms = RETRY_MS_MAX;
        for (query, answer) in answers {
            let stored = partitions.entry((query.topic_id, query.index)).or_insert(StoredAnswer {
                leader_epoch: query.leader_epoch,
                status: LogStatus::Pending,
                reason: None,
                first_attempt_at: now,
                last_contact_at: now,
            });
            has_changed |= stored.update(answer, now);
        }
        for stored in partitions.values().filter(|stored| stored.reason.is_some()) {
            retry_ms = retry_ms.min(now.ms_since(stored.first_attempt_at) / 4);
        }
        let retry_at = now.plus_ms(retry_ms.max(RETRY_MS_MIN));
        self.brokers.insert(broker, Arc::new(BrokerAnswers { broker_epoch, retry_at, partitions }));
        has_changed
    }

    /// Whether nothing is stored.
    pub(crate) fn is_empty(&self) -> bool {
        self.brokers.is_empty() && self.isr_exits.partitions.is_empty()
    }

    /// Whether this broker cannot be queried for some partition.
    pub(crate) fn is_unavailable(&self, broker: BrokerId) -> bool {
        self.brokers.get(&broker).is_some_and(|answers| {
            answers.partitions.values().any(|stored| stored.status == LogStatus::Unavailable)
        })
    }

    /// What is known of the log of this replica, and why it has not answered.
    pub(crate) fn status(
        &self,
        image: &Image,
        broker: BrokerId,
        partition: &Partition,
    ) -> (LogStatus, Option<&str>) {
        let key = (partition.topic_id, partition.index);
        self.find(image, broker, key, partition.leader_epoch)
            .map_or((LogStatus::Pending, None), |(_, it)| (it.status, it.reason.as_deref()))
    }

    fn find(
        &self,
        image: &Image,
        broker: BrokerId,
        key: PartitionKey,
        leader_epoch: Epoch,
    ) -> Option<(&BrokerAnswers, &StoredAnswer)> {
        let answers = self.brokers.get(&broker)?;
        let stored = answers.partitions.get(&key)?;
        let is_current = stored.leader_epoch == leader_epoch
            && image.broker(broker)?.epoch == answers.broker_epoch;
        is_current.then_some((&**answers, stored))
    }
}

impl StoredAnswer {
    /// Returns whether the status or the reason has changed.
    fn update(&mut self, answer: LogAnswer, now: Ticks) -> bool {
        let is_late = now.ms_since(self.first_attempt_at) >= LATE_AFTER_MS;
        let waiting = if is_late { LogStatus::Late } else { LogStatus::Pending };
        let is_silent = now.ms_since(self.last_contact_at) >= UNAVAILABLE_AFTER_MS;
        let (status, reason) = match answer {
            LogAnswer::End(end) => (LogStatus::Known(end), None),
            LogAnswer::NotReady(reason) => {
                self.last_contact_at = now;
                (waiting, Some(reason))
            }
            LogAnswer::Failed(reason) if !is_silent => (waiting, Some(reason)),
            LogAnswer::Failed(reason) | LogAnswer::Refused(reason) => {
                (LogStatus::Unavailable, Some(reason))
            }
        };
        let has_changed = self.status != status || self.reason != reason;
        (self.status, self.reason) = (status, reason);
        has_changed
    }
}

/// When the replicas of offline partitions left their ISRs, according to the newest part of the metadata log. Only
/// unclean elections use it, to choose among replicas that have not answered.
#[derive(Clone, Debug, Default)]
pub(crate) struct IsrExits {
    partitions: BTreeMap<PartitionKey, PartitionExits>,
}

#[derive(Clone, Debug)]
struct PartitionExits {
    leader_epoch: Epoch,
    /// For each replica the first of the consecutive records up to now whose ISR lacks it.
    replicas: Vec<(BrokerId, Option<Millis>)>,
}

impl IsrExits {
    /// The offline partitions of this image, without times.
    pub(crate) fn of(image: &Image) -> Self {
        let offline_partitions = image.partitions().filter(|view| view.leader().is_none());
        let partitions = offline_partitions.take(image.counts().leaderless).map(|view| {
            let replicas = view.replicas().iter().map(|replica| (*replica, None)).collect();
            let exits = PartitionExits { leader_epoch: view.leader_epoch(), replicas };
            ((view.topic_id(), view.index()), exits)
        });
        Self { partitions: partitions.collect() }
    }

    /// Whether this has all partitions of the other one, in the same leader epochs.
    pub(crate) fn covers(&self, other: &Self) -> bool {
        other.partitions.iter().all(|(key, exits)| {
            self.partitions.get(key).is_some_and(|own| own.leader_epoch == exits.leader_epoch)
        })
    }

    /// Notes a record that was written at this time. Records come in the order of the log.
    pub(crate) fn note(&mut self, record: &Record, time: Millis) {
        let (key, isr) = match record {
            Record::Partition(it) => ((it.topic_id, it.partition_id), Some(&it.isr)),
            Record::PartitionChange(it) => ((it.topic_id, it.partition_id), it.isr.as_ref()),
            _ => return,
        };
        let Some((exits, isr)) = self.partitions.get_mut(&key).zip(isr) else { return };
        for (replica, left_at) in &mut exits.replicas {
            *left_at = if isr.contains(replica) { None } else { left_at.or(Some(time)) };
        }
    }

    /// The latest time at which this replica can have left the ISR. It is the exact time unless that is before the records
    /// that were noted.
    pub(crate) fn left_at(&self, partition: &Partition, broker: BrokerId) -> Option<Millis> {
        let exits = self.partitions.get(&(partition.topic_id, partition.index))?;
        let (_, left_at) = exits.replicas.iter().find(|(replica, _)| *replica == broker)?;
        left_at.filter(|_| exits.leader_epoch == partition.leader_epoch)
    }
}
