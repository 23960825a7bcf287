//! The decisions of the leader's periodic tasks.
//!
//! The controller calls them with a current [`DecisionContext`] and carries out their decisions. If a task
//! has more to do, it is called again soon, after other requests (`PeriodicTask`s of `QuorumController`,
//! 4.3.1). Elections check all partitions in parts, because a cluster can have millions.

use super::{BrokerChangePlan, Decision, DecisionContext, SoftStateChange};
use crate::base::ids::BrokerId;
use crate::image::{PartitionCursor, PartitionView};
use crate::records::{NoOpRecord, Record};
use crate::rules::access::delegation_tokens;
use crate::rules::brokers::broker_changes;
use crate::rules::brokers::broker_changes::PARTITIONS_PER_SLICE_MAX;
use crate::rules::elections::catch_up_wait::CatchUpCheck;
use crate::rules::elections::leader_eligibility::{LeaderEligibility, is_active};
use crate::rules::elections::offline_partitions::may_need_comparison;
use crate::rules::elections::offline_partitions::unclean_setting::postpone_until_check;
use crate::rules::elections::partition_change::{Election, PartitionChange};

/// Most elections in one run of an election task (`maxElectionsPerImbalance`, 4.3.1).
pub const ELECTIONS_PER_RUN_MAX: usize = 1_000;

/// Most partitions whose election one run decides, since an election that waits writes no record.
const ATTEMPTS_PER_RUN_MAX: usize = 2 * ELECTIONS_PER_RUN_MAX;

/// Most tokens removed in one run (`MAX_RECORDS_PER_EXPIRATION`, 4.3.1).
pub(crate) const EXPIRIES_PER_RUN_MAX: usize = 1_000;

/// Fences the broker that has been silent longest, if its session has expired. It fences one at a time, so
/// that each decision includes the effects of the previous one.
///
/// `None` if no session has expired. If the broker is already fenced and leads no partitions, only its
/// session ends; Kafka would write the fence again (`ReplicationControlManager.maybeFenceOneStaleBroker`,
/// 4.3.1).
pub fn fence_silent(ctx: &DecisionContext<'_>) -> Option<Decision<()>> {
    let timeout_ms = ctx.settings.broker_session_timeout_ms;
    let (broker, epoch) = ctx.soft_state.expired(ctx.ticks, timeout_ms)?;
    let decision = Decision::answer(()).with_live(SoftStateChange::SessionOver { broker });
    let registration = ctx.view.image.broker(broker);
    Some(match registration {
        Some(_) if ctx.image.is_sessionless(broker) => {
            decision.with_live(SoftStateChange::Forgotten { broker })
        }
        None => decision.with_live(SoftStateChange::Forgotten { broker }),
        Some(registration) if registration.fenced && ctx.image.leader_count(broker) == 0 => {
            decision
        }
        // The session belongs to an earlier epoch. The current one gets a full session.
        Some(registration) if registration.epoch != epoch => {
            decision.with_live(SoftStateChange::Heartbeat {
                broker,
                epoch: registration.epoch,
                at: ctx.ticks,
                metadata_offset: -1,
            })
        }
        Some(registration) => {
            broker_changes::add_plan(decision, ctx, BrokerChangePlan::fence(registration))
        }
    })
}

/// Elects leaders for partitions that have none but could have one. Kafka checks for them when a broker is
/// unfenced (`ReplicationControlManager.handleBrokerUnfenced`, 4.4.0), in a single event. Here unfencing can
/// be a [`BrokerChangePlan`] of many slices, and the leader may have failed between them. The response is
/// where to continue, or `None` at the end. The eligibility then tells whether an election waits until a time limit.
pub fn elect_leaderless(
    ctx: &DecisionContext<'_>,
    eligibility: &LeaderEligibility<'_>,
    from: PartitionCursor,
) -> Decision<Option<PartitionCursor>> {
    if ctx.image.counts().leaderless == 0 {
        return Decision::answer(None);
    }
    let needs_election = |eligibility: &LeaderEligibility<'_>, partition: PartitionView<'_>| {
        partition.leader().is_none()
            && (can_elect_clean_leader(ctx, partition)
                || can_elect_unclean_leader(ctx, eligibility, partition)
                || (may_need_comparison(partition)
                    && has_active_broker(ctx, &partition.replicas())))
    };
    let set_election = |change: &mut PartitionChange<'_>| postpone_until_check(ctx, change);
    elect_leaders(ctx, eligibility, from, set_election, needs_election)
}

/// Elects the preferred leaders that are in sync, unless their brokers are catching up (`catch_up_wait.rs`). The response is
/// where to continue, or `None` at the end.
pub fn elect_preferred(
    ctx: &DecisionContext<'_>,
    from: PartitionCursor,
) -> Decision<Option<PartitionCursor>> {
    if ctx.image.counts().not_preferred == 0 {
        return Decision::answer(None);
    }
    let (eligibility, catch_up) = (LeaderEligibility::of(ctx), CatchUpCheck::of(ctx));
    let set_election = |change: &mut PartitionChange<'_>| change.election = Election::Preferred;
    elect_leaders(ctx, &eligibility, from, set_election, |_, partition| {
        can_change_leader(ctx, partition) && !catch_up.postpones(partition)
    })
}

/// Holds unclean elections for partitions without a leader where the topic allows it. The response is where
/// to continue, or `None` at the end. The eligibility then tells whether an election waits.
pub fn elect_unclean(
    ctx: &DecisionContext<'_>,
    eligibility: &LeaderEligibility<'_>,
    from: PartitionCursor,
) -> Decision<Option<PartitionCursor>> {
    if ctx.image.counts().leaderless == 0 {
        return Decision::answer(None);
    }
    elect_leaders(
        ctx,
        eligibility,
        from,
        |_| {},
        |eligibility, partition| {
            partition.leader().is_none() && can_elect_unclean_leader(ctx, eligibility, partition)
        },
    )
}

/// Holds an election in each partition for which `needs_election` is true. `needs_election` reads only the packed row, because
/// hundreds of thousands of partitions may wait for a failed broker. `set_election` can replace the type of
/// election that the topic allows. Stops at the limits of one run, and returns where to continue.
fn elect_leaders(
    ctx: &DecisionContext<'_>,
    eligibility: &LeaderEligibility<'_>,
    from: PartitionCursor,
    set_election: impl Fn(&mut PartitionChange<'_>),
    needs_election: impl Fn(&LeaderEligibility<'_>, PartitionView<'_>) -> bool,
) -> Decision<Option<PartitionCursor>> {
    let mut records: Vec<Record> = Vec::new();
    let (mut cursor, mut attempt_count) = (from, 0);
    for (scanned_count, view) in ctx.image.partitions_from(from).enumerate() {
        if records.len() >= ELECTIONS_PER_RUN_MAX
            || attempt_count >= ATTEMPTS_PER_RUN_MAX
            || scanned_count >= PARTITIONS_PER_SLICE_MAX
        {
            return Decision::write(records, Some(cursor));
        }
        cursor = view.next();
        if needs_election(eligibility, view) {
            attempt_count += 1;
            let partition = view.to_owned();
            let change = eligibility.change(view.topic(), &partition, &set_election);
            records.extend(change.map(Record::from));
        }
    }
    Decision::write(records, None)
}

/// Whether a preferred election could change this partition.
fn can_change_leader(ctx: &DecisionContext<'_>, partition: PartitionView<'_>) -> bool {
    let preferred_leader = partition.preferred_leader();
    match partition.leader() {
        None => can_elect_clean_leader(ctx, partition),
        leader if leader == preferred_leader => false,
        Some(_) => {
            preferred_leader.is_some_and(|id| partition.is_in_sync(id) && is_active(ctx, id))
        }
    }
}

/// Whether this partition can have a leader without an unclean election, or through its last leader.
fn can_elect_clean_leader(ctx: &DecisionContext<'_>, partition: PartitionView<'_>) -> bool {
    has_active_broker(ctx, &partition.isr())
        || has_active_broker(ctx, &partition.elr())
        || has_active_broker(ctx, &partition.last_known_elr())
}

/// Whether this partition can have a leader through an unclean election that its topic allows.
fn can_elect_unclean_leader(
    ctx: &DecisionContext<'_>,
    eligibility: &LeaderEligibility<'_>,
    partition: PartitionView<'_>,
) -> bool {
    has_active_broker(ctx, &partition.replicas()) && eligibility.topic(partition.topic()).unclean
}

fn has_active_broker(ctx: &DecisionContext<'_>, brokers: &[BrokerId]) -> bool {
    brokers.iter().any(|broker| is_active(ctx, *broker))
}

/// Removes expired delegation tokens. The response is whether the run reached its limit, so that there may be
/// more (`DelegationTokenControlManager.sweepExpiredDelegationTokens`, 4.3.1).
pub fn expire_tokens(ctx: &DecisionContext<'_>) -> Decision<bool> {
    let expired_tokens =
        ctx.image.delegation_tokens().filter(|token| delegation_tokens::is_expired(token, ctx.now));
    let records: Vec<Record> = expired_tokens
        .take(EXPIRIES_PER_RUN_MAX)
        .map(|token| delegation_tokens::remove(token))
        .collect();
    let is_full = records.len() == EXPIRIES_PER_RUN_MAX;
    Decision::write(records, is_full)
}

/// A NoOp record, so that observers see that the log is active.
pub fn no_op() -> Decision<()> {
    Decision::write(vec![NoOpRecord {}.into()], ())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::ids::ConfigResource;
    use crate::records::DelegationTokenRecord;
    use crate::rules::configs::UNCLEAN_LEADER_ELECTION_ENABLE;
    use crate::rules::test_cluster::TestCluster;

    type BackgroundTask =
        fn(&DecisionContext<'_>, PartitionCursor) -> Decision<Option<PartitionCursor>>;

    #[track_caller]
    fn leaderless_elections(
        ctx: &DecisionContext<'_>,
        from: PartitionCursor,
    ) -> Decision<Option<PartitionCursor>> {
        elect_leaderless(ctx, &LeaderEligibility::of(ctx), from)
    }

    fn unclean_elections(
        ctx: &DecisionContext<'_>,
        from: PartitionCursor,
    ) -> Decision<Option<PartitionCursor>> {
        elect_unclean(ctx, &LeaderEligibility::of(ctx), from)
    }

    fn assert_task_records(fixture: &mut TestCluster, task: BackgroundTask, expected: &[&str]) {
        let decision = task(&fixture.decision_context(0), PartitionCursor::default());
        assert_eq!(
            fixture.apply_decision(decision),
            None,
            "few partitions are looked at in one go"
        );
        assert_eq!(fixture.take_records(), expected);
    }

    #[test]
    fn oldest_expired_session_is_fenced_first() {
        let mut fixture = TestCluster::new()
            .with_brokers(3)
            .with_topic("a", &[&[1, 2, 3], &[2, 1]])
            .clear_records();
        fixture.advance_clocks(1);
        fixture.receive_heartbeat(1);
        fixture.advance_clocks(8_999);
        fixture.receive_heartbeat(3);
        assert!(
            fence_silent(&fixture.decision_context(0)).is_none(),
            "a session lasts nine seconds"
        );
        fixture.advance_clocks(10);
        let decision = fence_silent(&fixture.decision_context(0)).expect("broker 2 is silent");
        fixture.apply_decision(decision);
        let expected = ["a-0 isr=[1, 3]", "a-1 isr=[1] leader=1", "broker 2 fenced=1"];
        assert_eq!(fixture.take_records(), expected);
        let decision = fence_silent(&fixture.decision_context(0)).expect("broker 1 is silent");
        fixture.apply_decision(decision);
        let expected =
            ["a-0 isr=[3] leader=3", "a-1 isr=[] leader=-1 elr=[1] last=[1]", "broker 1 fenced=1"];
        assert_eq!(fixture.take_records(), expected);
        assert!(fence_silent(&fixture.decision_context(0)).is_none());
    }

    #[test]
    fn fenced_broker_session_expires_without_records() {
        let mut fixture =
            TestCluster::new().with_brokers(2).with_fenced_brokers(&[1]).clear_records();
        fixture.advance_clocks(9_001);
        let decision = fence_silent(&fixture.decision_context(0)).expect("its session is over");
        fixture.apply_decision(decision);
        assert_eq!(fixture.take_records(), [""; 0]);
        assert_eq!(
            fixture
                .soft_state
                .expired(fixture.ticks, 9_000)
                .map(|expired_session| expired_session.0),
            Some(BrokerId(2))
        );
    }

    /// The previous controller had already made the broker a leader while unfencing it, and then both failed.
    #[test]
    fn session_of_fenced_partition_leader_expires() {
        let fixture = TestCluster::new().with_brokers(2).with_topic("a", &[&[1, 2]]);
        let mut fixture = fixture
            .with_partition_state("a", 0, &[1], 1, &[2])
            .with_fenced_brokers(&[1])
            .clear_records();
        fixture.soft_state = crate::rules::LeaderSoftState::begin(&fixture.image, fixture.ticks);
        fixture.advance_clocks(9_001);
        let decision = fence_silent(&fixture.decision_context(0)).expect("its session is over");
        fixture.apply_decision(decision);
        assert_eq!(fixture.take_records(), ["a-0 isr=[2] leader=2 elr=[1]", "broker 1 fenced=1"]);
    }

    #[test]
    fn expired_tokens_are_removed() {
        let mut fixture = TestCluster::new();
        let now = fixture.now;
        let token = |token_id: String, expiration_timestamp, max_timestamp| DelegationTokenRecord {
            expiration_timestamp,
            max_timestamp,
            token_id,
            ..DelegationTokenRecord::default()
        };
        fixture.write_records([
            token("now".to_owned(), now, now),
            token("expired".to_owned(), now - 1, now),
            token("over".to_owned(), now, now - 1),
        ]);
        let decision = expire_tokens(&fixture.decision_context(0));
        assert!(!fixture.apply_decision(decision), "few are not a full run");
        let remaining_tokens: Vec<_> =
            fixture.image.delegation_tokens().map(|token| &*token.token_id).collect();
        assert_eq!(remaining_tokens, ["now"]);

        fixture.write_records((0..1_001).map(|i| token(format!("t{i}"), 0, 0)));
        let decision = expire_tokens(&fixture.decision_context(0));
        assert!(fixture.apply_decision(decision), "there are more");
        assert_eq!(fixture.image.delegation_tokens().count(), 2);
    }

    #[test]
    fn leaderless_partition_elects_eligible_replica() {
        let mut fixture = TestCluster::new()
            .with_brokers(3)
            .with_topic("a", &[&[1, 2], &[2, 3], &[1, 3]])
            .with_partition_state("a", 0, &[], -1, &[1, 2])
            .with_partition_state("a", 1, &[], -1, &[2])
            .with_partition_state("a", 2, &[3], 3, &[])
            .with_fenced_brokers(&[2])
            .clear_records();
        assert_task_records(&mut fixture, leaderless_elections, &["a-0 isr=[1] leader=1 elr=[2]"]);
        assert_task_records(&mut fixture, leaderless_elections, &[]);
    }

    /// The leader must remain responsive with any number of partitions.
    #[test]
    fn election_scans_partitions_in_slices() {
        let replicas: Vec<&[i32]> = vec![&[1]; PARTITIONS_PER_SLICE_MAX + 1];
        let last_index = PARTITIONS_PER_SLICE_MAX as i32;
        let mut fixture = TestCluster::new()
            .with_brokers(1)
            .with_topic("a", &replicas)
            .with_partition_state("a", 0, &[1], -1, &[])
            .with_partition_state("a", last_index, &[1], -1, &[])
            .clear_records();
        let decision =
            leaderless_elections(&fixture.decision_context(0), PartitionCursor::default());
        let next_cursor = fixture.apply_decision(decision).expect("one is left to look at");
        assert_eq!(fixture.take_records(), ["a-0 leader=1"]);
        let decision = leaderless_elections(&fixture.decision_context(0), next_cursor);
        assert_eq!(fixture.apply_decision(decision), None);
        assert_eq!(fixture.take_records(), [format!("a-{last_index} leader=1")]);
    }

    #[test]
    fn preferred_election_restores_first_replica() {
        let mut fixture = TestCluster::new()
            .with_brokers(3)
            .with_topic("a", &[&[1, 2], &[2, 3], &[3, 1], &[1, 3]])
            .with_partition_state("a", 0, &[2, 1], 2, &[])
            .with_partition_state("a", 2, &[1], 1, &[])
            .with_partition_state("a", 3, &[], -1, &[1])
            .clear_records();
        assert_task_records(
            &mut fixture,
            elect_preferred,
            &["a-0 leader=1", "a-3 isr=[1] leader=1 elr=[]"],
        );
        assert_task_records(&mut fixture, elect_preferred, &[]);
    }

    #[test]
    fn unclean_election_runs_only_where_enabled() {
        let fixture = || {
            TestCluster::new()
                .with_feature(crate::base::features::ELR_VERSION, 0)
                .with_brokers(2)
                .with_topic("a", &[&[1, 2]])
                .with_topic("b", &[&[1, 2]])
                .with_partition_state("a", 0, &[1], -1, &[])
                .with_partition_state("b", 0, &[1], -1, &[])
                .with_fenced_brokers(&[1])
        };
        assert_task_records(&mut fixture().clear_records(), unclean_elections, &[]);
        let mut unclean_fixture = fixture()
            .with_config(ConfigResource::topic("b"), UNCLEAN_LEADER_ELECTION_ENABLE, "true")
            .clear_records();
        assert_task_records(
            &mut unclean_fixture,
            unclean_elections,
            &["b-0 isr=[2] leader=2 recovery=1"],
        );
        let mut cluster_wide = fixture()
            .with_config(ConfigResource::cluster(), UNCLEAN_LEADER_ELECTION_ENABLE, "true")
            .with_config(ConfigResource::topic("b"), UNCLEAN_LEADER_ELECTION_ENABLE, "false")
            .clear_records();
        assert_task_records(
            &mut cluster_wide,
            unclean_elections,
            &["a-0 isr=[2] leader=2 recovery=1"],
        );
    }
}
