//! The soft state of the leader: broker sessions, and other state that is not replicated. Every new leader
//! rebuilds it.
//!
//! Only brokers with a session are included. A broker that was registered over HTTP has none and is never
//! fenced for silence. Each heartbeat counts from its arrival, so a heartbeat that waited in the queue is not
//! late (`BrokerHeartbeatTracker`, `BrokerHeartbeatManager`, 4.3.1).

mod changes;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::block_registration_on_divergence::BrokerLogPositions;
use crate::base::ids::{BrokerEpoch, BrokerId, Offset, Uuid};
use crate::base::time_and_random::Ticks;
use crate::image::{BrokerRegistration, Image};
use crate::rules::PlanKind;
use crate::rules::access::mutation_quota::QuotaBuckets;
use crate::rules::cached_value::CachedValue;
use crate::rules::configs::created_topic_configs::{LayerMarks, TopicDefaults};
use crate::rules::policy::{BrokerDefaultsCache, PolicyCache};
use crate::rules::topics::new_partitions::RacksMark;
use crate::rules::topics::placement::Racks;

pub(crate) use changes::ProducerIdBlock;
pub use changes::{BrokerFetch, DisconnectedBroker, SoftStateChange};

/// The last contact of a broker that has sent no heartbeat.
const NO_CONTACT: Ticks = Ticks(i64::MIN);

/// No log is this long. Brokers that do not read the log report such an offset.
const SENTINEL_OFFSET_MIN: Offset = 1 << 50;

/// The state of the brokers that the records do not contain.
#[derive(Clone, Debug, Default)]
pub struct LeaderSoftState {
    /// When this node became the leader.
    began_at: Option<Ticks>,
    brokers: BTreeMap<BrokerId, BrokerSession>,
    /// Every broker with a session, the longest silent first. Times are as in [`BrokerSession::session_contact_at`].
    contact_times: BTreeSet<(Ticks, BrokerId)>,
    /// Brokers whose processes have ended, each with the end offset of the log at that time.
    crash_offsets: BTreeMap<BrokerId, Offset>,
    /// Total time in microseconds for which the controller was paused. Heartbeat times use a clock that
    /// excludes these pauses, so a pause extends all sessions without updating them.
    paused_us: i64,
    /// Brokers with an unfinished plan, with or without a session, and the failed directories if the plan is
    /// about those.
    plans: BTreeMap<BrokerId, (PlanKind, Vec<Uuid>)>,
    /// The end offset of the log with all proposed batches; `None` until the controller has noted it.
    log_end_offset: Option<Offset>,
    producer_id_block: Option<ProducerIdBlock>,
    mutation_buckets: QuotaBuckets,
    /// The log positions of brokers.
    pub broker_logs: BrokerLogPositions,
    /// The configurations of a topic without own settings, for CreateTopics responses.
    pub topic_defaults: CachedValue<LayerMarks, TopicDefaults>,
    /// The brokers that can get new replicas.
    pub racks: CachedValue<RacksMark, Racks>,
    /// The brokers whose preferred elections wait.
    pub catch_up_waits: crate::rules::elections::catch_up_wait::CatchUpWaits,
    /// The compiled rules for topics.
    pub policy_cache: PolicyCache,
    /// The defaults of the brokers that those rules have compared.
    pub broker_defaults: BrokerDefaultsCache,
    /// What brokers have answered about offline partitions; `None` if this node does not ask them.
    pub replica_logs: Option<std::sync::Arc<crate::rules::elections::replica_logs::ReplicaLogs>>,
    /// When Kafka would have read a changed `unclean.leader.election.enable`.
    pub unclean_checks: crate::rules::elections::offline_partitions::unclean_setting::UncleanChecks,
}

/// The part of the soft state that elections after an outage depend on. It is cheap to clone, so
/// the health can hold these elections beside the event loop.
#[derive(Clone, Debug)]
pub struct ElectionState {
    began_at: Option<Ticks>,
    replica_logs: Option<std::sync::Arc<crate::rules::elections::replica_logs::ReplicaLogs>>,
    unclean_checks: crate::rules::elections::offline_partitions::unclean_setting::UncleanChecks,
}

impl ElectionState {
    pub fn of(state: &LeaderSoftState) -> Self {
        Self {
            began_at: state.began_at,
            replica_logs: state.replica_logs.clone(),
            unclean_checks: state.unclean_checks.clone(),
        }
    }

    pub(crate) fn into_soft_state(self) -> LeaderSoftState {
        let Self { began_at, replica_logs, unclean_checks } = self;
        LeaderSoftState { began_at, replica_logs, unclean_checks, ..LeaderSoftState::default() }
    }
}

/// The session of one broker.
#[derive(Clone, Debug)]
struct BrokerSession {
    epoch: BrokerEpoch,
    /// Its newest heartbeat, on the clock that excludes pauses of the controller.
    session_contact_at: Option<Ticks>,
    /// Its newest heartbeat, also after the session is over.
    last_contact_at: Ticks,
    metadata_offset: Offset,
    /// Its newest heartbeat that this leader has decided.
    last_report: Option<BrokerReport>,
    /// The offset of its newest Fetch that was reported. Fetches are reported only after a crash.
    fetch_offset: Offset,
    shutdown_offset: Option<Offset>,
    /// Since its newest heartbeat this leader has allowed the broker to end its process.
    is_shutdown_allowed: bool,
    /// It has closed its connections after it was allowed to stop. It may still be writing to its disks.
    is_stopping: bool,
    /// Its process has ended since its newest heartbeat, without a controlled shutdown.
    has_crashed: bool,
}

/// What a heartbeat shows of a broker's metadata.
#[derive(Clone, Copy, Debug)]
struct BrokerReport {
    received_at: Ticks,
    /// The last offset that the broker has applied. It is never beyond the log of that time.
    applied_offset: Offset,
    /// The first heartbeat that reported this offset although the log was longer, on the clock that excludes pauses.
    behind_since: Option<Ticks>,
    /// The time from that heartbeat to this one.
    standstill_ms: i64,
}

impl LeaderSoftState {
    /// The soft state of a new leader. Every unfenced broker gets a full session, so that a failover fences
    /// none of them. Fenced brokers have no session until they send a heartbeat. The exception are fenced
    /// brokers that lead partitions: the previous leader failed while it was unfencing them, and if they
    /// failed too, their new session must expire.
    pub fn begin(image: &Image, now: Ticks) -> Self {
        let mut state = Self { began_at: Some(now), ..Self::default() };
        for broker in image.brokers().filter(|broker| !image.is_sessionless(broker.id)) {
            state.register_broker(broker.id, broker.epoch);
            if !broker.fenced || image.leader_count(broker.id) > 0 {
                state.touch(broker.id, broker.epoch, now);
            }
        }
        state
    }

    /// The soft state after a resync. As [`begin`](Self::begin), but the times of the heartbeats remain. The
    /// session of a broker whose fencing had begun expires again, in the same order.
    pub fn resync(&self, image: &Image, now: Ticks) -> Self {
        let mut state = Self {
            began_at: self.began_at,
            paused_us: self.paused_us,
            ..Self::begin(image, Ticks(now.0 - self.paused_us))
        };
        for (broker, session) in &self.brokers {
            let new_session =
                state.brokers.get(broker).filter(|new_session| new_session.epoch == session.epoch);
            if new_session.is_some_and(|new_session| new_session.session_contact_at.is_some()) {
                state.set_last_contact(*broker, Some(session.last_contact_at));
                state.update_session(*broker, |new_session| {
                    new_session.has_crashed = session.has_crashed
                });
                if let Some(offset) = self.crash_offsets.get(broker) {
                    state.set_crash_offset(*broker, *offset);
                }
            }
        }
        state
    }

    /// For how long this node has been the leader.
    pub fn leadership_ms(&self, now: Ticks) -> i64 {
        self.began_at.map_or(i64::MAX, |began_at| now.ms_since(began_at))
    }

    /// Applies one change.
    pub fn apply(&mut self, change: SoftStateChange) {
        match change {
            SoftStateChange::Registered { broker, epoch } => self.register_broker(broker, epoch),
            SoftStateChange::Forgotten { broker } => self.remove_session(broker),
            SoftStateChange::Heartbeat { broker, epoch, at: received_at, metadata_offset } => {
                // The decision saw the registration, so an unknown broker is added.
                if self.brokers.get(&broker).is_none_or(|session| session.epoch != epoch) {
                    self.register_broker(broker, epoch);
                }
                self.note_report(broker, received_at, metadata_offset);
                self.touch(broker, epoch, received_at);
            }
            SoftStateChange::SessionOver { broker } => self.set_last_contact(broker, None),
            SoftStateChange::MayStop { broker } => {
                self.update_session(broker, |session| session.is_shutdown_allowed = true)
            }
            SoftStateChange::Fenced { broker } => {
                self.update_session(broker, |session| session.shutdown_offset = None);
            }
            SoftStateChange::ShuttingDown { broker, offset } => {
                self.update_session(broker, |session| {
                    session.shutdown_offset.get_or_insert(offset);
                });
            }
            SoftStateChange::PlanBegun { broker, kind, directories } => {
                self.plans.insert(broker, (kind, directories));
            }
            SoftStateChange::PlanOver { broker } => {
                self.plans.remove(&broker);
            }
            SoftStateChange::DivergedBrokerAdmitted { broker, .. } => {
                self.broker_logs
                    .diverged
                    .retain(|diverged_broker| diverged_broker.broker != broker);
            }
            SoftStateChange::ProducerIds(block) => self.producer_id_block = Some(block),
            SoftStateChange::PolicyViolated(_) => {}
            SoftStateChange::Mutations { owner, bucket } => {
                self.mutation_buckets.put(owner, bucket)
            }
        }
    }

    /// Records a heartbeat of this broker in this epoch that arrived at `time`. Ignored for unknown brokers and
    /// epochs, and if a newer one was recorded.
    pub fn touch(&mut self, broker: BrokerId, epoch: BrokerEpoch, time: Ticks) {
        let Some(session) = self.brokers.get(&broker) else {
            return;
        };
        let time = Ticks(time.0.saturating_sub(self.paused_us));
        if session.epoch == epoch && session.session_contact_at.is_none_or(|contact| contact < time)
        {
            self.set_last_contact(broker, Some(time));
            self.update_session(broker, |session| {
                session.is_shutdown_allowed = false;
                session.is_stopping = false;
                session.has_crashed = false;
            });
        }
    }

    /// Notes that a broker has closed its connections: after it was allowed to stop, or because its process has
    /// ended. Its session remains. Ignored if the broker has sent a heartbeat since.
    pub fn disconnect(&mut self, disconnected_broker: &DisconnectedBroker) {
        let time = Ticks(disconnected_broker.at.0.saturating_sub(self.paused_us));
        let session = self.brokers.get_mut(&disconnected_broker.broker).filter(|session| {
            session.epoch == disconnected_broker.epoch
                && session.session_contact_at.is_some_and(|contact| contact <= time)
        });
        if let Some(session) = session {
            session.is_stopping = session.is_shutdown_allowed;
            session.has_crashed |= disconnected_broker.refuses && !session.is_shutdown_allowed;
        }
    }

    /// Whether the process of this broker is known to have ended without a controlled shutdown.
    pub fn has_crashed(&self, broker: BrokerId) -> bool {
        self.brokers.get(&broker).is_some_and(|session| session.has_crashed)
    }

    /// Whether the process of this broker has crashed or is completing its shutdown.
    pub(crate) fn is_crashed_or_stopping(&self, broker: BrokerId) -> bool {
        self.brokers.get(&broker).is_some_and(|session| session.has_crashed || session.is_stopping)
    }

    /// Notes that the records from this offset on are written after the crash of this broker.
    pub fn set_crash_offset(&mut self, broker: BrokerId, offset: Offset) {
        self.crash_offsets.entry(broker).or_insert(offset);
    }

    /// The crashed brokers that still have a session, each with the first offset after its crash.
    pub(crate) fn crash_offsets(&self) -> &BTreeMap<BrokerId, Offset> {
        &self.crash_offsets
    }

    /// Notes how far a broker has fetched the log. It does not extend the session.
    pub fn note_fetch(&mut self, fetch: &BrokerFetch) {
        let session = self.brokers.get_mut(&fetch.broker);
        if let Some(session) = session.filter(|session| session.epoch == fetch.epoch) {
            session.fetch_offset = fetch.offset;
        }
    }

    /// The offset in the newest heartbeat of this broker; -1 if this leader has decided none.
    pub fn metadata_offset(&self, broker: BrokerId) -> Option<Offset> {
        self.brokers.get(&broker).map(|session| session.metadata_offset)
    }

    /// Notes the end offset of the log, with which the following heartbeats are compared.
    pub fn note_log_end(&mut self, end_offset: Offset) {
        self.log_end_offset = Some(end_offset);
    }

    /// Whether a heartbeat of this broker shows that it has applied this offset, and has arrived at this time or later.
    pub(crate) fn has_reported_since(
        &self,
        broker: BrokerId,
        offset: Offset,
        time: Option<Ticks>,
    ) -> bool {
        self.last_report(broker).is_some_and(|report| {
            report.applied_offset >= offset && time.is_none_or(|time| report.received_at >= time)
        })
    }

    /// For how long the heartbeats of this broker have reported the same offset although the log was longer.
    pub fn metadata_standstill_ms(&self, broker: BrokerId) -> i64 {
        self.last_report(broker).map_or(0, |report| report.standstill_ms)
    }

    /// Whether a heartbeat or a Fetch shows that one of these records is the last that this broker has received.
    pub(crate) fn has_received(&self, broker: BrokerId, offsets: &Range<Offset>) -> bool {
        self.brokers.get(&broker).is_some_and(|session| {
            offsets.contains(&session.metadata_offset)
                || offsets.contains(&session.fetch_offset.saturating_sub(1))
        })
    }

    /// Extends all sessions, because the controller was paused for `ms`.
    pub fn extend_sessions(&mut self, ms: i64) {
        self.paused_us = self.paused_us.saturating_add(ms.saturating_mul(1000));
    }

    /// When the next session expires. Brokers with an unfinished plan are excluded, because they cannot be
    /// fenced now.
    pub fn next_expiry(&self, timeout_ms: i64) -> Option<Ticks> {
        let (contact, _) = self.contact_times.iter().find(|(_, broker)| !self.is_busy(*broker))?;
        // A session includes its last microsecond.
        Some(Ticks(contact.plus_ms(timeout_ms).0.saturating_add(self.paused_us).saturating_add(1)))
    }

    /// The broker that has been silent longest, with its epoch, if its session has expired.
    pub fn expired(&self, now: Ticks, timeout_ms: i64) -> Option<(BrokerId, BrokerEpoch)> {
        if self.next_expiry(timeout_ms)? > now {
            return None;
        }
        let (_, broker) = self.contact_times.iter().find(|(_, broker)| !self.is_busy(*broker))?;
        let session = self.brokers.get(broker)?;
        Some((*broker, session.epoch))
    }

    /// Whether this broker sent a heartbeat in this epoch within `timeout_ms`.
    pub fn has_session(
        &self,
        broker: BrokerId,
        epoch: BrokerEpoch,
        now: Ticks,
        timeout_ms: i64,
    ) -> bool {
        let session = self.brokers.get(&broker).filter(|session| session.epoch == epoch);
        session.and_then(|session| session.session_contact_at).is_some_and(|contact| {
            contact.plus_ms(timeout_ms).0.saturating_add(self.paused_us) >= now.0
        })
    }

    /// The offset of the last record that moved this broker's leaderships, if this leader granted its
    /// controlled shutdown.
    pub(crate) fn shutdown_offset(&self, broker: BrokerId) -> Option<Offset> {
        self.brokers.get(&broker)?.shutdown_offset
    }

    /// The lowest offset up to which all brokers have read the log that are `is_unfenced` and not shutting
    /// down; [`Offset::MAX`] if there are none. Brokers without a session do not count, because they never
    /// read it (`BrokerHeartbeatManager.lowestActiveOffset`, 4.3.1).
    pub(crate) fn lowest_active_offset(&self, is_unfenced: impl Fn(BrokerId) -> bool) -> Offset {
        self.brokers
            .iter()
            .filter(|(broker, session)| session.shutdown_offset.is_none() && is_unfenced(**broker))
            .map(|(_, session)| session.metadata_offset)
            .min()
            .unwrap_or(Offset::MAX)
    }

    /// Whether brokers follow this log, as far as this leader knows: at least one unfenced broker has
    /// reported its offset or has no session, and no broker has read more than the log contains.
    pub(crate) fn is_followed(&self, image: &Image) -> bool {
        let reported_offset = |id| self.brokers.get(&id).map(|session| session.metadata_offset);
        let follows = |broker: &BrokerRegistration| match reported_offset(broker.id) {
            Some(offset) => offset >= 0,
            None => image.is_sessionless(broker.id),
        };
        let is_ahead_of_leader = |session: &BrokerSession| {
            (image.end_offset()..SENTINEL_OFFSET_MIN).contains(&session.metadata_offset)
        };
        image.brokers().any(|broker| !broker.fenced && follows(broker))
            && !self.brokers.values().any(is_ahead_of_leader)
            && self.broker_logs.unresolved_divergence(image).is_none()
    }

    /// Whether this broker has or can have a session, because it registered over the Kafka protocol.
    #[cfg(test)]
    pub(crate) fn is_tracked(&self, broker: BrokerId) -> bool {
        self.brokers.contains_key(&broker)
    }

    /// Whether this broker has an unfinished plan. Its heartbeats and registrations wait meanwhile.
    pub fn is_busy(&self, broker: BrokerId) -> bool {
        self.plans.contains_key(&broker)
    }

    /// Whether this broker is being fenced, shut down or unregistered. It must not be elected or join an ISR,
    /// although its registration is still unfenced.
    pub fn is_leaving(&self, broker: BrokerId) -> bool {
        self.plans.get(&broker).is_some_and(|(kind, _)| kind.is_leaving())
    }

    /// Whether this broker is being unfenced. It can be elected although its registration is still fenced,
    /// because the plan does not return to partitions that it has already checked.
    pub(crate) fn is_unfencing(&self, broker: BrokerId) -> bool {
        self.plans.get(&broker).is_some_and(|(kind, _)| *kind == PlanKind::Unfence)
    }

    /// Whether this directory of the broker has failed, although the registration still contains it.
    pub(crate) fn is_failing(&self, broker: BrokerId, directory: Uuid) -> bool {
        self.plans.get(&broker).is_some_and(|(_, failed_dirs)| failed_dirs.contains(&directory))
    }

    /// All brokers that are leaving, or in a controlled shutdown that this leader granted.
    pub(crate) fn leaving_brokers(&self) -> BTreeSet<BrokerId> {
        let leaving_brokers =
            self.plans.iter().filter(|(_, (kind, _))| kind.is_leaving()).map(|(id, _)| *id);
        let stopping_brokers =
            self.brokers.iter().filter(|(_, session)| session.shutdown_offset.is_some());
        leaving_brokers.chain(stopping_brokers.map(|(id, _)| *id)).collect()
    }

    /// The leaving brokers that will be fenced at the end of their plans.
    pub fn brokers_being_fenced(&self) -> BTreeSet<BrokerId> {
        let is_fencing = |kind| matches!(kind, PlanKind::Fence | PlanKind::UncleanRestart);
        self.plans.iter().filter(|(_, (kind, _))| is_fencing(*kind)).map(|(id, _)| *id).collect()
    }

    /// The remaining producer ids of this node.
    pub fn producer_ids(&self) -> Option<ProducerIdBlock> {
        self.producer_id_block
    }

    /// The remaining controller mutation quotas of users and clients.
    pub fn mutations(&self) -> &QuotaBuckets {
        &self.mutation_buckets
    }

    fn last_report(&self, broker: BrokerId) -> Option<BrokerReport> {
        self.brokers.get(&broker)?.last_report
    }

    fn note_report(&mut self, broker: BrokerId, received_at: Ticks, metadata_offset: Offset) {
        let last_offset = self.log_end_offset.map_or(metadata_offset, |end_offset| end_offset - 1);
        let time = Ticks(received_at.0.saturating_sub(self.paused_us));
        self.update_session(broker, |session| {
            let is_unchanged = session.metadata_offset == metadata_offset;
            let earlier_report = session.last_report.filter(|_| is_unchanged);
            let behind_since = (metadata_offset < last_offset)
                .then(|| earlier_report.and_then(|report| report.behind_since).unwrap_or(time));
            session.metadata_offset = metadata_offset;
            session.last_report = Some(BrokerReport {
                received_at,
                applied_offset: metadata_offset.min(last_offset),
                behind_since,
                standstill_ms: behind_since.map_or(0, |since| time.ms_since(since)),
            });
        });
    }

    fn register_broker(&mut self, broker: BrokerId, epoch: BrokerEpoch) {
        let same_epoch = self.brokers.get(&broker).is_some_and(|session| session.epoch == epoch);
        let contact = self.brokers.get(&broker).and_then(|session| session.session_contact_at);
        self.remove_session(broker);
        self.brokers.insert(broker, BrokerSession::new(epoch));
        if same_epoch {
            self.set_last_contact(broker, contact);
        }
    }

    fn remove_session(&mut self, broker: BrokerId) {
        self.set_last_contact(broker, None);
        self.brokers.remove(&broker);
    }

    fn set_last_contact(&mut self, broker: BrokerId, contact: Option<Ticks>) {
        let Some(session) = self.brokers.get_mut(&broker) else {
            return;
        };
        if let Some(old_contact) = std::mem::replace(&mut session.session_contact_at, contact) {
            self.contact_times.remove(&(old_contact, broker));
        }
        self.crash_offsets.remove(&broker);
        if let Some(new_contact) = contact {
            session.last_contact_at = new_contact;
            self.contact_times.insert((new_contact, broker));
        }
    }

    fn update_session(&mut self, broker: BrokerId, edit: impl FnOnce(&mut BrokerSession)) {
        if let Some(session) = self.brokers.get_mut(&broker) {
            edit(session);
        }
    }
}

impl BrokerSession {
    fn new(epoch: BrokerEpoch) -> Self {
        Self {
            epoch,
            session_contact_at: None,
            last_contact_at: NO_CONTACT,
            metadata_offset: -1,
            last_report: None,
            fetch_offset: 0,
            shutdown_offset: None,
            is_shutdown_allowed: false,
            is_stopping: false,
            has_crashed: false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT_MS: i64 = 9_000;
    const A: BrokerId = BrokerId(1);
    const B: BrokerId = BrokerId(2);

    fn ticks_from_ms(ms: i64) -> Ticks {
        Ticks(ms * 1000)
    }

    /// Brokers 1 and 2 in epochs 10 and 20. Both sent a heartbeat at 0.
    fn two_broker_state() -> LeaderSoftState {
        let mut state = LeaderSoftState::default();
        state.apply(SoftStateChange::Registered { broker: A, epoch: 10 });
        state.apply(SoftStateChange::Registered { broker: B, epoch: 20 });
        state.touch(A, 10, ticks_from_ms(0));
        state.touch(B, 20, ticks_from_ms(0));
        state
    }

    #[test]
    fn session_expires_just_after_timeout() {
        let mut state = two_broker_state();
        state.touch(B, 20, ticks_from_ms(500));
        let expiry = Ticks(ticks_from_ms(9_000).0 + 1);
        assert_eq!(state.next_expiry(TIMEOUT_MS), Some(expiry));
        assert_eq!(state.expired(ticks_from_ms(9_000), TIMEOUT_MS), None);
        assert!(state.has_session(A, 10, ticks_from_ms(9_000), TIMEOUT_MS));
        assert_eq!(state.expired(expiry, TIMEOUT_MS), Some((A, 10)));
        assert!(!state.has_session(A, 10, expiry, TIMEOUT_MS));
        state.apply(SoftStateChange::SessionOver { broker: A });
        assert_eq!(state.expired(expiry, TIMEOUT_MS), None);
        assert_eq!(state.expired(ticks_from_ms(9_501), TIMEOUT_MS), Some((B, 20)));
    }

    #[test]
    fn only_newest_heartbeat_in_current_epoch_counts() {
        let mut state = two_broker_state();
        state.touch(A, 11, ticks_from_ms(8_000));
        state.touch(BrokerId(9), 1, ticks_from_ms(8_000));
        assert_eq!(state.expired(ticks_from_ms(9_001), TIMEOUT_MS), Some((A, 10)));
        state.touch(A, 10, ticks_from_ms(7_000));
        state.touch(A, 10, ticks_from_ms(6_000));
        assert!(state.has_session(A, 10, ticks_from_ms(16_000), TIMEOUT_MS));
        assert!(!state.is_tracked(BrokerId(9)));
    }

    #[test]
    fn crashed_broker_keeps_session_and_heartbeat_clears_crash() {
        let disconnected_broker = |time_ms, refuses| DisconnectedBroker {
            broker: A,
            epoch: 10,
            at: ticks_from_ms(time_ms),
            refuses,
        };
        let mut state = two_broker_state();
        state.disconnect(&disconnected_broker(1_000, false));
        state.disconnect(&DisconnectedBroker { epoch: 9, ..disconnected_broker(1_000, true) });
        assert!(!state.is_crashed_or_stopping(A), "its listener may accept connections");
        state.touch(A, 10, ticks_from_ms(1_500));
        state.disconnect(&disconnected_broker(1_000, true));
        assert!(!state.has_crashed(A), "it has sent a heartbeat since");
        state.disconnect(&disconnected_broker(1_600, true));
        state.set_crash_offset(A, 7);
        assert!(state.has_crashed(A) && state.has_session(A, 10, ticks_from_ms(2_000), TIMEOUT_MS));
        assert_eq!(
            state.expired(ticks_from_ms(60_000), TIMEOUT_MS),
            Some((B, 20)),
            "B was silent first"
        );
        state.touch(A, 10, ticks_from_ms(1_700));
        assert!(!state.has_crashed(A) && state.crash_offsets().is_empty(), "it is alive");
        state.extend_sessions(50_000);
        state.disconnect(&disconnected_broker(51_700, true));
        state.set_crash_offset(A, 8);
        assert!(state.has_crashed(A));
        state.apply(SoftStateChange::SessionOver { broker: A });
        assert!(state.crash_offsets().is_empty());
    }

    /// A broker closes its heartbeat connection before it stops its listeners and flushes its logs.
    #[test]
    fn stopping_broker_keeps_session_after_disconnect() {
        let disconnected_broker =
            DisconnectedBroker { broker: A, epoch: 10, at: ticks_from_ms(1_000), refuses: false };
        let mut state = two_broker_state();
        state.apply(SoftStateChange::MayStop { broker: A });
        assert!(!state.is_crashed_or_stopping(A));
        state.disconnect(&disconnected_broker);
        state.disconnect(&DisconnectedBroker { refuses: true, ..disconnected_broker });
        assert!(state.is_crashed_or_stopping(A) && !state.has_crashed(A));
        assert!(state.has_session(A, 10, ticks_from_ms(1_000), TIMEOUT_MS));
    }

    #[test]
    fn controller_pause_extends_all_sessions() {
        let mut state = two_broker_state();
        state.extend_sessions(5_000);
        assert_eq!(state.expired(ticks_from_ms(14_000), TIMEOUT_MS), None);
        state.touch(B, 20, ticks_from_ms(6_000));
        assert_eq!(state.expired(ticks_from_ms(14_001), TIMEOUT_MS), Some((A, 10)));
        state.apply(SoftStateChange::SessionOver { broker: A });
        assert_eq!(state.next_expiry(TIMEOUT_MS), Some(Ticks(ticks_from_ms(15_000).0 + 1)));
    }

    #[test]
    fn reregistration_keeps_session_only_in_same_epoch() {
        let mut state = two_broker_state();
        state.apply(SoftStateChange::Registered { broker: A, epoch: 10 });
        state.apply(SoftStateChange::Registered { broker: B, epoch: 21 });
        assert!(state.has_session(A, 10, ticks_from_ms(1), TIMEOUT_MS));
        assert!(!state.has_session(B, 21, ticks_from_ms(1), TIMEOUT_MS));
        state.apply(SoftStateChange::Forgotten { broker: A });
        assert_eq!(state.next_expiry(TIMEOUT_MS), None);
    }

    #[test]
    fn session_does_not_expire_while_broker_is_being_fenced() {
        let mut state = two_broker_state();
        state.touch(B, 20, ticks_from_ms(1_000));
        state.apply(SoftStateChange::PlanBegun {
            broker: A,
            kind: PlanKind::Fence,
            directories: vec![],
        });
        assert!(state.is_busy(A) && state.is_leaving(A) && !state.is_leaving(B));
        assert_eq!(state.expired(ticks_from_ms(60_000), TIMEOUT_MS), Some((B, 20)));
        state.apply(SoftStateChange::PlanOver { broker: A });
        assert_eq!(state.expired(ticks_from_ms(60_000), TIMEOUT_MS), Some((A, 10)));
        state.apply(SoftStateChange::PlanBegun {
            broker: A,
            kind: PlanKind::Unfence,
            directories: vec![],
        });
        assert!(state.is_busy(A) && !state.is_leaving(A));
    }

    #[test]
    fn lowest_active_offset_tracks_slowest_broker() {
        let mut state = two_broker_state();
        let heartbeat = |broker: BrokerId, metadata_offset| SoftStateChange::Heartbeat {
            broker,
            epoch: i64::from(broker.0) * 10,
            at: ticks_from_ms(1),
            metadata_offset,
        };
        state.apply(heartbeat(A, 100));
        assert_eq!(state.lowest_active_offset(|_| true), -1, "nothing heard from 2 yet");
        state.apply(heartbeat(B, 70));
        assert_eq!(state.lowest_active_offset(|_| true), 70);
        assert_eq!(state.lowest_active_offset(|broker| broker == A), 100);
        state.apply(SoftStateChange::ShuttingDown { broker: B, offset: 90 });
        state.apply(SoftStateChange::ShuttingDown { broker: B, offset: 95 });
        assert_eq!(state.shutdown_offset(B), Some(90), "set once, on entry");
        assert_eq!(state.lowest_active_offset(|_| true), 100);
        state.apply(SoftStateChange::Fenced { broker: B });
        assert_eq!(state.shutdown_offset(B), None);
        assert_eq!(state.lowest_active_offset(|_| false), Offset::MAX);
    }

    #[test]
    fn uncommitted_broker_fencing_is_retried_in_same_order() {
        let fixture = crate::rules::test_cluster::TestCluster::new().with_brokers(2);
        let epoch = |id| fixture.image.broker(id).expect("the fixture has it").epoch;
        let mut state = LeaderSoftState::begin(&fixture.image, ticks_from_ms(0));
        state.touch(A, epoch(A), ticks_from_ms(3_000));
        state.apply(SoftStateChange::SessionOver { broker: B });
        state.apply(SoftStateChange::SessionOver { broker: A });
        let state = state.resync(&fixture.image, ticks_from_ms(12_001));
        assert_eq!(state.expired(ticks_from_ms(12_001), TIMEOUT_MS), Some((B, epoch(B))));
    }

    /// After a failover every unfenced broker has a full session, and fenced ones have none.
    #[test]
    fn new_leader_fences_no_broker() {
        let fixture = crate::rules::test_cluster::TestCluster::new()
            .with_brokers(3)
            .with_fenced_brokers(&[2]);
        let state = LeaderSoftState::begin(&fixture.image, ticks_from_ms(100_000));
        let sessions = [1, 2, 3].map(|id| {
            let broker = fixture.image.broker(BrokerId(id)).expect("the fixture has it");
            state.has_session(broker.id, broker.epoch, ticks_from_ms(109_000), TIMEOUT_MS)
        });
        assert_eq!(sessions, [true, false, true]);
        assert!(state.is_tracked(BrokerId(2)), "its next heartbeat gives it one");
    }
}
