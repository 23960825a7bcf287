//! How long YAKt may wait once Kafka would elect, and for which replicas it must wait.
//!
//! | replica | longest wait |
//! |---|---|
//! | it runs | 30 s |
//! | it is down or starting, and was in sync in the last minute of Kafka's choice, which may have lost unflushed data | 5 minutes |
//! | it has not answered, and Kafka's choice, which it may be itself, has changed its directory and has reported no record | no limit |

use yakt_core::base::ids::BrokerId;
use yakt_core::image::Partition;

use super::checks::{Invariant, partition_name};
use super::cluster::{Cluster, ROUND_MS, SESSION_TIMEOUT_MS};
use super::election_checks::Election;
use super::kafka_election::{KafkaRule, is_acceptable};
use super::oracle::{KafkaLeader, Outage};
use super::replication::PartitionKey;

const RUNNING_REPLICA_WAIT_MS: i64 = 30_000;
pub(super) const STOPPED_REPLICA_WAIT_MS: i64 = 300_000;
const LAST_MINUTE_MS: i64 = 60_000;
/// The time that a new controller has for its queries.
const NEW_CONTROLLER_WAIT_MS: i64 = 10_000;
/// The shortest wait for a running replica, which is that of an unclean election.
const UNCLEAN_WAIT_MS: i64 = 5_000;
/// The longest pause before a broker is queried again, with the time that a query can hang.
pub(super) const QUERY_RETRY_MS_MAX: i64 = 20_000;
/// The margin of all limits.
const TOLERANCE_MS: i64 = ROUND_MS;

impl KafkaLeader {
    pub(super) fn has_waited_long(&self, now_ms: i64) -> bool {
        now_ms - self.since_ms > RUNNING_REPLICA_WAIT_MS + TOLERANCE_MS
    }
}

impl Cluster {
    /// Checks that no partition waits beyond its limit.
    pub(super) fn check_waits(&mut self) {
        let is_settled = self.now_ms > self.elected_at_ms + NEW_CONTROLLER_WAIT_MS + TOLERANCE_MS;
        for (key, outage) in self.oracle.outages.iter().filter(|_| is_settled) {
            let Some(leader) = outage.kafka_leader else { continue };
            let waited_ms = self.now_ms - leader.since_ms;
            if let Some(limit_ms) =
                self.wait_limit_ms(*key).filter(|ms| waited_ms > ms + TOLERANCE_MS)
            {
                let view = self.image.partition(key.0, key.1).expect("it is offline");
                let text = format!(
                    "at {} ms {} has waited for {waited_ms} ms, with a limit of {limit_ms} ms. Kafka's choice: {:?}",
                    self.now_ms,
                    partition_name(view),
                    leader.choice,
                );
                self.checks.violations.push((Invariant::WaitIsLimited, text));
            }
        }
    }

    /// How long the partition may be offline after Kafka would elect. `None` if Kafka would not, or if there is no limit.
    pub(super) fn wait_limit_ms(&self, key: PartitionKey) -> Option<i64> {
        let outage = self.oracle.outages.get(&key)?;
        let leader = outage.kafka_leader?;
        let view = self.image.partition(key.0, key.1)?;
        let (choice, replicas) = (leader.choice.broker, view.replicas());
        let others = || replicas.iter().filter(|id| **id != choice);
        let recently_ms = self.now_ms - RUNNING_REPLICA_WAIT_MS;
        let is_silent = |id: &BrokerId| {
            let broker = &self.brokers[id.0 as usize];
            !self.can_query
                || broker.inactive_at_ms.max(broker.unanswering_at_ms) > recently_ms
                || broker.disk.online_log(key).is_none()
        };
        let may_be_new = |id: &BrokerId| {
            let log = self.brokers[id.0 as usize].disk.logs.get(&key);
            self.has_new_directory(*id, key)
                && (is_silent(id) || log.is_none_or(|it| it.end_offset() == 0))
        };
        let is_unknown_choice = |id: &BrokerId| {
            let is_eligible = self.oracle.kafka_states[&key].elr.contains(id);
            (is_eligible || self.allows_unclean(view)) && may_be_new(id) && is_silent(id)
        };
        if may_be_new(&choice) && replicas.iter().any(is_silent)
            || replicas.iter().any(is_unknown_choice)
        {
            return None;
        }
        if leader.choice.rule == KafkaRule::Elr && !self.has_new_directory(choice, key) {
            return Some(0);
        }
        // The controller notices the failure of a leader up to a session later.
        let window_ms = LAST_MINUTE_MS + SESSION_TIMEOUT_MS + TOLERANCE_MS;
        let can_save_records = |id: &BrokerId| {
            self.image.broker(*id).is_some()
                && self.brokers[id.0 as usize].inactive_at_ms > recently_ms
                && outage.out_of_sync_ms[id.0 as usize].is_some_and(|ms| ms <= window_ms)
        };
        let mut sightings = self.crash_sightings(outage, choice);
        // A wait that has begun before unclean elections were switched on may end later.
        let was_unclean = self.allows_unclean(view) && !outage.has_changed_setting;
        let is_moved_elr = leader.choice.rule == KafkaRule::Elr && !was_unclean;
        let may_wait = is_moved_elr
            || leader.is_last_leader()
                && !was_unclean
                && sightings.any(|seen_at_ms| seen_at_ms.is_none_or(|ms| ms < self.elected_at_ms))
                && others().any(can_save_records);
        Some(if may_wait { STOPPED_REPLICA_WAIT_MS } else { RUNNING_REPLICA_WAIT_MS })
    }

    /// Whether YAKt had the answer of this replica at the election, or had to wait for it.
    pub(super) fn must_consider(&self, election: &Election<'_>, id: BrokerId) -> bool {
        let Election { image, partition, outage, kafka_leader, .. } = *election;
        let broker = &self.brokers[id.0 as usize];
        let waited_ms = kafka_leader.map_or(0, |leader| self.now_ms - leader.since_ms);
        let is_awaited = kafka_leader.is_some_and(|leader| {
            leader.is_last_leader()
                && !election.allows_unclean
                && (outage.first_choice_at_ms)
                    .is_none_or(|ms| self.now_ms - ms < STOPPED_REPLICA_WAIT_MS - TOLERANCE_MS)
                && self.crash_sightings(outage, leader.choice.broker).all(|seen| seen.is_none())
                && outage.out_of_sync_ms[id.0 as usize].is_some_and(|ms| ms <= LAST_MINUTE_MS)
        });
        if is_acceptable(image, partition, id) {
            let is_expected = is_awaited || waited_ms < UNCLEAN_WAIT_MS - TOLERANCE_MS;
            self.answers_queries(partition, id) && is_expected || self.has_answered(election, id)
        } else {
            let is_down = image.broker(id).is_some_and(|registration| !registration.is_active());
            self.can_query && is_awaited && is_down && !broker.disk.has_failed_directory()
        }
    }

    /// Whether this replica has had the time to answer.
    pub(super) fn has_answered(&self, election: &Election<'_>, id: BrokerId) -> bool {
        let since_ms = self.brokers[id.0 as usize].inactive_at_ms.max(election.outage.began_at_ms);
        self.answers_queries(election.partition, id)
            && since_ms.max(self.elected_at_ms) < self.now_ms - 2 * ROUND_MS
    }

    pub(super) fn answers_queries(&self, partition: &Partition, id: BrokerId) -> bool {
        let broker = &self.brokers[id.0 as usize];
        self.can_query
            && broker.answers_queries(self.now_ms)
            && broker.unanswering_at_ms < self.now_ms - QUERY_RETRY_MS_MAX
            && broker.disk.online_log((partition.topic_id, partition.index)).is_some()
    }

    /// Whether the active controller has seen the host of the last leader alive after its crash.
    pub(super) fn has_seen_host(&self, outage: &Outage, id: BrokerId) -> bool {
        self.crash_sightings(outage, id).next().flatten().is_some_and(|ms| ms >= self.elected_at_ms)
    }

    /// For each process of the last leader that has ended in this outage: when crash detection saw its host alive afterwards.
    fn crash_sightings(&self, outage: &Outage, id: BrokerId) -> impl Iterator<Item = Option<i64>> {
        let current_epoch = self.image.broker(id).map_or(i64::MAX, |broker| broker.epoch);
        let epochs = outage.last_leader_epoch..current_epoch;
        let sightings = self.brokers[id.0 as usize].crash_sightings_ms.iter();
        sightings
            .filter(move |(epoch, _)| epochs.contains(epoch))
            .map(|(_, seen_at_ms)| *seen_at_ms)
    }
}
