//! When periodic tasks are due. `rules/periodic_tasks.rs` decides what they do.

use crate::controller::BackgroundTask;
use yakt_core::base::time_and_random::Ticks;
use yakt_core::image::{Image, PartitionCursor};
use yakt_core::rules::maintenance::demotions::Demotions;
use yakt_core::rules::maintenance::leader_transfer::TransferCursor;
use yakt_core::settings::Settings;

/// Pause before the next run of a task that had more work than one run may do (the immediate reschedule of
/// `PeriodicTaskFlag`, 4.3.1).
const RESCHEDULE_DELAY_MS: i64 = 10;

/// How often internal topics that need more replicas are checked. There are at most three.
const INTERNAL_TOPICS_INTERVAL_MS: i64 = 5_000;

/// How often the partitions of demoted and returning brokers are checked, while there are such brokers.
const DEMOTIONS_INTERVAL_MS: i64 = 500;

/// Partitions without a leader are checked when the wait of an election ends, but with a pause within these limits. The
/// waits of many partitions end at nearly the same time, and a wait can have no limit.
const WAIT_CHECK_MS_MIN: i64 = 200;
const WAIT_CHECK_MS_MAX: i64 = 60_000;

/// How soon the election of preferred leaders runs again if it has postponed one (`rules/elections/catch_up_wait.rs`).
const POSTPONED_ELECTIONS_INTERVAL_MS: i64 = 2_000;

/// A task that is due. Tasks that go through all partitions continue where the last run ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DueTask {
    /// Fence a broker that has crashed, or whose session has expired.
    Expiry,
    /// Elect leaders for partitions without one, where that has become possible, also under the previous
    /// controller.
    Leaderless(PartitionCursor),
    /// Elect preferred leaders.
    Balance(PartitionCursor),
    /// Elect leaders from outside the ISR where the topic allows it.
    Unclean(PartitionCursor),
    /// Move leadership off demoted brokers, and back to returning ones.
    Demotions(TransferCursor),
    /// Remove expired delegation tokens.
    Tokens,
    /// Add the replicas that internal topics could not have when they were created.
    InternalTopics,
    /// Write a NoOp record, because nothing else was written for some time.
    Idle,
}

impl DueTask {
    pub(super) fn background_task(self) -> BackgroundTask {
        match self {
            Self::Expiry => BackgroundTask::SilentBroker,
            Self::Leaderless(_) => BackgroundTask::Leaderless,
            Self::Balance(_) => BackgroundTask::PreferredLeaders,
            Self::Unclean(_) => BackgroundTask::UncleanElection,
            Self::Demotions(_) => BackgroundTask::Demotion,
            Self::Tokens => BackgroundTask::ExpiredTokens,
            Self::InternalTopics => BackgroundTask::InternalTopics,
            Self::Idle => BackgroundTask::Idle,
        }
    }

    /// Whether the task goes through all partitions, slice by slice.
    pub(super) fn scans_partitions(self) -> bool {
        matches!(
            self,
            Self::Leaderless(_) | Self::Balance(_) | Self::Unclean(_) | Self::Demotions(_)
        )
    }
}

/// When each periodic task is due next. Sessions are not included: `LeaderSoftState` knows when they expire.
pub(super) struct TaskSchedule {
    /// Due at the begin of leadership, and after a broker was unfenced.
    next_leaderless_election: Option<(Ticks, PartitionCursor)>,
    /// Whether that task begins again when it has reached the last partition.
    should_repeat_leaderless_election: bool,
    /// When that task is requested again, because the wait of an election may have ended.
    next_wait_check: Option<Ticks>,
    /// Whether a broker was unfenced in this step.
    has_unfenced_broker: bool,
    /// Due only while a broker is demoted or returning.
    next_demotion_check: Option<(Ticks, TransferCursor)>,
    leader_balance_task: PeriodicTask,
    unclean_election_task: PeriodicTask,
    token_expiry_task: PeriodicTask,
    internal_topics_task: PeriodicTask,
    no_op_task: PeriodicTask,
}

/// A periodic task. Without a period it never runs.
struct PeriodicTask {
    interval_ms: Option<i64>,
    due_at: Ticks,
    /// Where the last run ended, unless it reached the last partition.
    cursor: PartitionCursor,
}

impl TaskSchedule {
    pub(super) fn new(settings: &Settings, now: Ticks) -> Self {
        let balance_ms = settings.leader_imbalance_check_interval_seconds.saturating_mul(1000);
        let balance_ms = if settings.auto_leader_rebalance_enable { balance_ms } else { 0 };
        Self {
            next_leaderless_election: Some((now, PartitionCursor::default())),
            next_demotion_check: None,
            leader_balance_task: PeriodicTask::new(balance_ms, now),
            unclean_election_task: PeriodicTask::new(
                settings.unclean_leader_election_interval_ms,
                now,
            ),
            token_expiry_task: PeriodicTask::new(
                settings.delegation_token_expiry_check_interval_ms,
                now,
            ),
            internal_topics_task: PeriodicTask::new(INTERNAL_TOPICS_INTERVAL_MS, now),
            no_op_task: PeriodicTask::new(settings.metadata_max_idle_interval_ms, now),
            should_repeat_leaderless_election: false,
            next_wait_check: None,
            has_unfenced_broker: false,
        }
    }

    /// Notes that a batch was written, so that the log is not idle.
    pub(super) fn record_write(&mut self, now: Ticks) {
        self.no_op_task.postpone(now);
    }

    /// Notes that a broker was unfenced. Kafka then checks all partitions without a leader. Those of this
    /// broker are already done, but others may have become electable through a configuration or a directory
    /// that is online again.
    pub(super) fn on_broker_unfenced(&mut self, now: Ticks) {
        self.has_unfenced_broker = true;
        self.next_leaderless_election = Some((now, PartitionCursor::default()));
    }

    /// Checks all partitions without a leader soon. A check that has begun continues first, so that frequent calls do not
    /// keep it from the last partitions.
    pub(super) fn request_leaderless_elections(&mut self, now: Ticks) {
        let (_, cursor) =
            self.next_leaderless_election.get_or_insert_with(|| (now, PartitionCursor::default()));
        self.should_repeat_leaderless_election |= *cursor != PartitionCursor::default();
    }

    /// Notes that an election waits for a replica for at most this time.
    pub(super) fn note_limited_wait(&mut self, remaining_ms: i64, now: Ticks) {
        let due_at = now.plus_ms(remaining_ms.clamp(WAIT_CHECK_MS_MIN, WAIT_CHECK_MS_MAX));
        self.next_wait_check = Some(self.next_wait_check.map_or(due_at, |it| it.min(due_at)));
    }

    /// The task that a step runs at its end if it unfenced a broker, so that all elections are in one batch,
    /// as in Kafka. `may_scan` is as in [`next_due_time`](Self::next_due_time). If it is false, the task runs later.
    pub(super) fn take_task_after_unfencing(
        &mut self,
        may_scan: bool,
        now: Ticks,
    ) -> Option<DueTask> {
        let is_due = std::mem::take(&mut self.has_unfenced_broker) && may_scan;
        if is_due { self.take_due_leaderless_election(now) } else { None }
    }

    /// Notes that leaders were elected for partitions without one. `next_cursor`: where to continue.
    pub(super) fn note_leaderless_elections(
        &mut self,
        next_cursor: Option<PartitionCursor>,
        now: Ticks,
    ) {
        let next_cursor = next_cursor.or_else(|| {
            std::mem::take(&mut self.should_repeat_leaderless_election)
                .then(PartitionCursor::default)
        });
        self.next_leaderless_election =
            next_cursor.map(|cursor| (now.plus_ms(RESCHEDULE_DELAY_MS), cursor));
    }

    /// Notes that preferred leaders were elected. `next_cursor`: where to continue.
    pub(super) fn note_preferred_elections(
        &mut self,
        next_cursor: Option<PartitionCursor>,
        now: Ticks,
    ) {
        self.leader_balance_task.record_progress(next_cursor, now);
    }

    /// Notes that a finished run of preferred elections has postponed some.
    pub(super) fn note_postponed_elections(&mut self, now: Ticks) {
        let due_at = &mut self.leader_balance_task.due_at;
        *due_at = now.plus_ms(POSTPONED_ELECTIONS_INTERVAL_MS).min(*due_at);
    }

    /// Notes that unclean elections were held. `next_cursor`: where to continue.
    pub(super) fn note_unclean_elections(
        &mut self,
        next_cursor: Option<PartitionCursor>,
        now: Ticks,
    ) {
        self.unclean_election_task.record_progress(next_cursor, now);
    }

    /// Begins a check of all demotions now, or ends the checks if there are no demotions.
    pub(super) fn reschedule_demotion_check(&mut self, image: &Image, now: Ticks) {
        let has_demotions = !Demotions::of(image).brokers().is_empty();
        self.next_demotion_check = has_demotions.then(|| (now, TransferCursor::default()));
    }

    /// Notes that leaders were moved because of demotions. `next_cursor`: where to continue.
    pub(super) fn note_leader_transfers(
        &mut self,
        next_cursor: Option<TransferCursor>,
        now: Ticks,
    ) {
        if let Some(cursor) = next_cursor {
            self.next_demotion_check = Some((now.plus_ms(RESCHEDULE_DELAY_MS), cursor));
        }
    }

    /// Notes that expired tokens were removed. `has_more`: the run reached its limit.
    pub(super) fn note_expired_tokens(&mut self, has_more: bool, now: Ticks) {
        self.token_expiry_task.finish_run(has_more, now);
    }

    /// When the next periodic check for unclean elections is due.
    pub(super) fn next_unclean_check(&self) -> Option<Ticks> {
        self.unclean_election_task.next_due_time()
    }

    /// When the next task is due. `may_scan` includes those that go through all partitions.
    pub(super) fn next_due_time(&self, may_scan: bool) -> Option<Ticks> {
        let scans = [
            self.leader_balance_task.next_due_time(),
            self.unclean_election_task.next_due_time(),
            self.next_leaderless_election.map(|(due_at, _)| due_at),
            self.next_wait_check,
            self.next_demotion_check.map(|(due_at, _)| due_at),
        ];
        let scans = scans.into_iter().filter(|_| may_scan);
        let other_due_times = [
            self.token_expiry_task.next_due_time(),
            self.internal_topics_task.next_due_time(),
            self.no_op_task.next_due_time(),
        ];
        scans.chain(other_due_times).flatten().min()
    }

    /// A task that is due now. `expiry` is when the next session expires, and `may_scan` is as in
    /// [`next_due_time`](Self::next_due_time). A periodic task is scheduled for its next run.
    pub(super) fn take_due_task(
        &mut self,
        expiry: Option<Ticks>,
        may_scan: bool,
        now: Ticks,
    ) -> Option<DueTask> {
        if expiry.is_some_and(|due_at| due_at <= now) {
            return Some(DueTask::Expiry);
        }
        let scan = if may_scan { self.take_due_scan(now) } else { None };
        scan.or_else(|| self.token_expiry_task.take_if_due(now).map(|_| DueTask::Tokens))
            .or_else(|| self.internal_topics_task.take_if_due(now).map(|_| DueTask::InternalTopics))
            .or_else(|| self.no_op_task.take_if_due(now).map(|_| DueTask::Idle))
    }

    fn take_due_scan(&mut self, now: Ticks) -> Option<DueTask> {
        if self.next_wait_check.take_if(|due_at| *due_at <= now).is_some() {
            self.request_leaderless_elections(now);
        }
        if let Some(due_task) = self.take_due_leaderless_election(now) {
            return Some(due_task);
        }
        if let Some((_, cursor)) = self.next_demotion_check.filter(|(due_at, _)| *due_at <= now) {
            self.next_demotion_check =
                Some((now.plus_ms(DEMOTIONS_INTERVAL_MS), TransferCursor::default()));
            return Some(DueTask::Demotions(cursor));
        }
        let balance = self.leader_balance_task.take_if_due(now).map(DueTask::Balance);
        balance.or_else(|| self.unclean_election_task.take_if_due(now).map(DueTask::Unclean))
    }

    fn take_due_leaderless_election(&mut self, now: Ticks) -> Option<DueTask> {
        let entry = self.next_leaderless_election.take_if(|(due_at, _)| *due_at <= now);
        entry.map(|(_, cursor)| DueTask::Leaderless(cursor))
    }
}

impl PeriodicTask {
    /// A period of zero or less means never.
    fn new(interval_ms: i64, now: Ticks) -> Self {
        let interval = (interval_ms > 0).then_some(interval_ms);
        Self {
            interval_ms: interval,
            due_at: now.plus_ms(interval_ms),
            cursor: PartitionCursor::default(),
        }
    }

    fn next_due_time(&self) -> Option<Ticks> {
        self.interval_ms.map(|_| self.due_at)
    }

    /// Where to begin, if the task is due. If a run fails, the next one begins at the first partition.
    fn take_if_due(&mut self, now: Ticks) -> Option<PartitionCursor> {
        self.next_due_time().filter(|due_at| *due_at <= now)?;
        self.postpone(now);
        Some(std::mem::take(&mut self.cursor))
    }

    fn postpone(&mut self, now: Ticks) {
        self.due_at = now.plus_ms(self.interval_ms.unwrap_or(0));
    }

    fn record_progress(&mut self, next_cursor: Option<PartitionCursor>, now: Ticks) {
        self.cursor = next_cursor.unwrap_or_default();
        self.finish_run(next_cursor.is_some(), now);
    }

    fn finish_run(&mut self, has_more: bool, now: Ticks) {
        if has_more {
            self.due_at = now.plus_ms(RESCHEDULE_DELAY_MS);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use yakt_core::rules::test_cluster::TestCluster;

    fn ticks_at_ms(ms: i64) -> Ticks {
        Ticks(ms * 1000)
    }

    /// A cursor that is not at the first partition.
    fn midway_cursor() -> PartitionCursor {
        let fixture = TestCluster::new().with_brokers(1).with_topic("a", &[&[1]]);
        let first_partition = fixture.image.partitions().next().expect("the fixture has it");
        first_partition.next()
    }

    /// The schedule of a leader that has finished its initial tasks.
    fn started_schedule(settings: &Settings) -> TaskSchedule {
        let mut schedule = TaskSchedule::new(settings, ticks_at_ms(0));
        assert_eq!(schedule.next_due_time(true), Some(ticks_at_ms(0)));
        assert_eq!(
            schedule.take_due_task(None, true, ticks_at_ms(0)),
            Some(DueTask::Leaderless(PartitionCursor::default()))
        );
        schedule.note_leaderless_elections(Some(midway_cursor()), ticks_at_ms(0));
        assert_eq!(
            schedule.take_due_task(None, true, ticks_at_ms(RESCHEDULE_DELAY_MS)),
            Some(DueTask::Leaderless(midway_cursor()))
        );
        schedule.note_leaderless_elections(None, ticks_at_ms(RESCHEDULE_DELAY_MS));
        schedule
    }

    #[test]
    fn write_postpones_idle_task() {
        let settings = Settings { metadata_max_idle_interval_ms: 500, ..Settings::default() };
        let mut schedule = started_schedule(&settings);
        schedule.record_write(ticks_at_ms(400));
        assert_eq!(schedule.take_due_task(None, true, ticks_at_ms(899)), None);
        assert_eq!(schedule.take_due_task(None, true, ticks_at_ms(900)), Some(DueTask::Idle));
        assert_eq!(schedule.take_due_task(None, true, ticks_at_ms(900)), None, "it is put off");
        assert_eq!(schedule.next_due_time(true), Some(ticks_at_ms(1_400)));
    }

    #[test]
    fn expiry_runs_first_and_unfinished_scan_resumes() {
        let settings = Settings {
            leader_imbalance_check_interval_seconds: 2,
            metadata_max_idle_interval_ms: 0,
            ..Settings::default()
        };
        let mut schedule = started_schedule(&settings);
        let expired_at = Some(ticks_at_ms(1_999));
        assert_eq!(
            schedule.take_due_task(expired_at, true, ticks_at_ms(2_000)),
            Some(DueTask::Expiry)
        );
        let begin = PartitionCursor::default();
        assert_eq!(
            schedule.take_due_task(None, true, ticks_at_ms(2_000)),
            Some(DueTask::Balance(begin))
        );
        schedule.note_preferred_elections(Some(midway_cursor()), ticks_at_ms(2_000));
        assert_eq!(schedule.next_due_time(true), Some(ticks_at_ms(2_000 + RESCHEDULE_DELAY_MS)));
        assert_eq!(
            schedule.take_due_task(None, true, ticks_at_ms(2_010)),
            Some(DueTask::Balance(midway_cursor()))
        );
        assert_eq!(schedule.next_due_time(true), Some(ticks_at_ms(4_010)));
        assert_eq!(
            schedule.take_due_task(None, true, ticks_at_ms(4_010)),
            Some(DueTask::Balance(begin)),
            "that one failed"
        );
    }

    #[test]
    fn postponed_elections_are_repeated_soon() {
        for (interval_seconds, pause_ms) in [(300, 2_000), (1, 1_000)] {
            let settings = Settings {
                leader_imbalance_check_interval_seconds: interval_seconds,
                ..Settings::default()
            };
            let mut schedule = started_schedule(&settings);
            let now = ticks_at_ms(interval_seconds * 1_000);
            let balance = Some(DueTask::Balance(PartitionCursor::default()));
            assert_eq!(schedule.take_due_task(None, true, now), balance);
            schedule.note_postponed_elections(now);
            assert_eq!(schedule.leader_balance_task.next_due_time(), Some(now.plus_ms(pause_ms)));
        }
    }

    #[test]
    fn task_without_interval_is_never_due() {
        let settings = Settings {
            auto_leader_rebalance_enable: false,
            unclean_leader_election_interval_ms: 0,
            delegation_token_expiry_check_interval_ms: 0,
            metadata_max_idle_interval_ms: 0,
            ..Settings::default()
        };
        let mut schedule = started_schedule(&settings);
        let late_time = ticks_at_ms(1_000_000_000);
        assert_eq!(schedule.take_due_task(None, true, late_time), Some(DueTask::InternalTopics));
        assert_eq!(schedule.take_due_task(None, true, late_time), None);
        assert_eq!(
            schedule.next_due_time(true),
            Some(late_time.plus_ms(INTERNAL_TOPICS_INTERVAL_MS))
        );
    }
}
