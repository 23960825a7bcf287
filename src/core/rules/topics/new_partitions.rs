//! Shared rules of CreateTopics and CreatePartitions: the brokers for new replicas, the check of manual
//! assignments, and the record of a partition.

use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_protocol::error::ResponseError;

use super::placement::{Racks, UsableBroker};
use crate::base::features::gate;
use crate::base::ids::{BrokerId, PartitionIndex, TopicId};
use crate::base::refusal::Refusal;
use crate::image::{BrokerRegistration, Image, Registrations};
use crate::records::PartitionRecord;
use crate::rules::DecisionContext;
use crate::rules::elections::leader_eligibility::{default_directory, is_active, metadata_version};
use crate::rules::maintenance::demotions::Demotions;
use crate::rules::stored_state::move_intent::{MoveIntent, stored_decommissions, stored_epochs};

/// The key of the cached [`racks`].
#[derive(PartialEq)]
pub struct RacksMark {
    registrations: Registrations,
    /// Leaving brokers.
    leaving_ids: BTreeSet<BrokerId>,
    fencing_ids: BTreeSet<BrokerId>,
    decommission_configs: [String; 2],
}

/// The brokers that can get new replicas: all registered ones, including fenced ones, except those that are
/// leaving or whose directories are all cordoned (`BrokerHeartbeatManager.usableBrokers`, 4.3.1). Kafka
/// considers only the heartbeats of leaving brokers. YAKt also considers the registration while the broker is
/// unfenced, because it remains after a change of leader, and leaves out brokers that are being decommissioned.
/// Kafka fences a broker at once, so one whose fencing takes several batches counts as fenced.
pub fn racks(ctx: &DecisionContext<'_>) -> Arc<Racks> {
    let fencing_ids = ctx.soft_state.brokers_being_fenced();
    let leaving_ids = &ctx.soft_state.leaving_brokers() - &fencing_ids;
    let cache_key = RacksMark {
        registrations: ctx.image.registrations(),
        leaving_ids: leaving_ids.clone(),
        fencing_ids: fencing_ids.clone(),
        decommission_configs: [stored_decommissions(ctx.image), stored_epochs(ctx.image)]
            .map(str::to_owned),
    };
    ctx.soft_state.racks.get(cache_key, || {
        brokers_by_rack(ctx.image, &fencing_ids, |broker| !leaving_ids.contains(&broker.id))
    })
}

/// The brokers whose new replicas are in sync at once: [`racks`] without fenced brokers.
pub(crate) fn unfenced_racks(image: &Image) -> Racks {
    brokers_by_rack(image, &BTreeSet::new(), |broker| !broker.fenced)
}

fn brokers_by_rack(
    image: &Image,
    fencing_ids: &BTreeSet<BrokerId>,
    is_included: impl Fn(&BrokerRegistration) -> bool,
) -> Racks {
    let intent = MoveIntent::of(image);
    let brokers = image
        .brokers()
        .filter(|broker| is_usable(broker) && is_included(broker) && !intent.is_leaving(broker.id));
    Racks::of(brokers.map(|broker| UsableBroker {
        id: broker.id,
        rack: broker.rack.as_deref(),
        fenced: broker.fenced || fencing_ids.contains(&broker.id),
        sessionless: image.is_sessionless(broker.id),
    }))
}

/// A broker that is shutting down gets no replicas. After the shutdown it is fenced and is treated like any
/// fenced broker (`BrokerHeartbeatManager.fence`, 4.3.1).
fn is_usable(broker: &BrokerRegistration) -> bool {
    let is_stopping = broker.in_controlled_shutdown && !broker.fenced;
    !is_stopping && has_uncordoned_dirs(broker)
}

/// Whether a directory of this broker takes new replicas.
pub fn has_uncordoned_dirs(broker: &BrokerRegistration) -> bool {
    let Some(cordoned_dirs) = &broker.cordoned_log_dirs else {
        return true;
    };
    broker.log_dirs.is_empty() || broker.log_dirs.iter().any(|dir| !cordoned_dirs.contains(dir))
}

/// Checks a manual assignment for one partition; INVALID_REPLICA_ASSIGNMENT. Fenced brokers are allowed
/// (`ReplicationControlManager.validateManualPartitionAssignment`, 4.4.0).
pub(crate) fn check_assignment(
    ctx: &DecisionContext<'_>,
    replicas: &[BrokerId],
    replication_factor: Option<usize>,
) -> Result<(), Refusal> {
    if replicas.is_empty() {
        return Err(assignment("The manual partition assignment includes an empty replica list."));
    }
    let mut seen_brokers = BTreeSet::new();
    for id in replicas {
        let Some(broker) = ctx.image.broker(*id) else {
            return Err(assignment(format!(
                "The manual partition assignment includes broker {}, but no such broker is \
                 registered.",
                id.0
            )));
        };
        if !has_uncordoned_dirs(broker) {
            return Err(assignment(format!(
                "The manual partition assignment includes broker {}, but all its log directories are \
                 cordoned.",
                id.0
            )));
        }
        if !seen_brokers.insert(*id) {
            return Err(assignment(format!(
                "The manual partition assignment includes the broker {} more than once.",
                id.0
            )));
        }
    }
    match replication_factor {
        Some(expected) if expected != replicas.len() => Err(assignment(format!(
            "The manual partition assignment includes a partition with {} replica(s), but this is \
             not consistent with previous partitions, which have {expected} replica(s).",
            replicas.len()
        ))),
        _ => Ok(()),
    }
}

/// INVALID_REPLICA_ASSIGNMENT.
pub fn assignment(text: impl Into<String>) -> Refusal {
    Refusal::new(ResponseError::InvalidReplicaAssignment, text.into())
}

/// All manually assigned replicas are fenced or leaving.
pub(crate) fn none_active_by_hand(index: PartitionIndex) -> Refusal {
    assignment(format!(
        "All brokers specified in the manual partition assignment for partition {index} are fenced \
         or in controlled shutdown."
    ))
}

/// All replicas from the placement are fenced or leaving.
pub(crate) fn none_active(replication_factor: usize) -> Refusal {
    Refusal::new(
        ResponseError::InvalidReplicationFactor,
        format!(
            "Unable to replicate the partition {replication_factor} time(s): All brokers are \
             currently fenced or in controlled shutdown."
        ),
    )
}

/// The record of a new partition: the active replicas are the ISR, and the first of them leads, unless it is
/// demoted and another one is not. `None` if none is active.
pub fn record(
    ctx: &DecisionContext<'_>,
    topic_id: TopicId,
    partition_id: PartitionIndex,
    replicas: Vec<BrokerId>,
) -> Option<PartitionRecord> {
    let isr: Vec<BrokerId> =
        replicas.iter().copied().filter(|replica| is_active(ctx, *replica)).collect();
    let leader = Demotions::of(ctx.image).preferred_replica(&isr)?;
    let placed_partition = placed(ctx, topic_id, partition_id, replicas);
    Some(PartitionRecord { isr, leader, leader_epoch: 0, partition_epoch: 0, ..placed_partition })
}

/// A partition with these replicas, each in its broker's default directory, without ISR, leader and epochs.
pub(crate) fn placed(
    ctx: &DecisionContext<'_>,
    topic_id: TopicId,
    partition_id: PartitionIndex,
    replicas: Vec<BrokerId>,
) -> PartitionRecord {
    // Earlier versions of the record have no field for directories.
    let directories = if metadata_version(ctx.image) >= gate::DIRECTORIES {
        let directory = |id: &BrokerId| default_directory(ctx.image, *id);
        replicas.iter().map(directory).collect()
    } else {
        Vec::new()
    };
    PartitionRecord { partition_id, topic_id, directories, replicas, ..PartitionRecord::default() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::BrokerRegistrationChangeRecord;
    use crate::rules::test_cluster::TestCluster;
    use crate::rules::{PlanKind, SoftStateChange};

    #[test]
    fn manual_assignment_to_cordoned_broker_is_refused() {
        let mut fixture = TestCluster::new().with_brokers(2);
        let broker = fixture.image.broker(BrokerId(2)).expect("it is there").clone();
        let cordon_record = |cordoned_log_dirs| BrokerRegistrationChangeRecord {
            broker_id: BrokerId(2),
            broker_epoch: broker.epoch,
            cordoned_log_dirs,
            ..BrokerRegistrationChangeRecord::default()
        };
        let error_text = |fixture: &TestCluster, replicas: [i32; 2]| {
            let check_result =
                check_assignment(&fixture.decision_context(0), &replicas.map(BrokerId), None);
            check_result.err().map(|refusal| refusal.text.into_owned())
        };
        fixture.write_records([cordon_record(Some(vec![]))]);
        assert_eq!(error_text(&fixture, [1, 2]), None);
        assert!(!broker.log_dirs.is_empty());
        fixture.write_records([cordon_record(Some(broker.log_dirs.clone()))]);
        let text = "The manual partition assignment includes broker 2, but all its log directories are \
                    cordoned.";
        assert_eq!(error_text(&fixture, [1, 2]).as_deref(), Some(text));
        assert_eq!(error_text(&fixture, [2, 2]).as_deref(), Some(text));
    }

    #[test]
    fn stopping_broker_gets_no_replicas_until_fenced() {
        let mut fixture = TestCluster::new().with_brokers(3);
        let shutdown_record = BrokerRegistrationChangeRecord {
            broker_id: BrokerId(2),
            broker_epoch: fixture.image.broker(BrokerId(2)).expect("it is there").epoch,
            ..BrokerRegistrationChangeRecord::default()
        };
        let fence_record = BrokerRegistrationChangeRecord { fenced: 1, ..shutdown_record.clone() };
        let shutdown_record =
            BrokerRegistrationChangeRecord { in_controlled_shutdown: 1, ..shutdown_record };
        let can_place_three_replicas = |fixture: &TestCluster| {
            let ctx = fixture.decision_context(0);
            racks(&ctx).place(1, 3, ctx.random).is_ok()
        };
        assert!(can_place_three_replicas(&fixture));
        fixture.write_records([shutdown_record]);
        assert!(!can_place_three_replicas(&fixture));
        fixture.write_records([fence_record]);
        assert!(can_place_three_replicas(&fixture));
        fixture.soft_state.apply(SoftStateChange::ShuttingDown { broker: BrokerId(1), offset: 0 });
        assert!(!can_place_three_replicas(&fixture));
        fixture.soft_state.apply(SoftStateChange::Fenced { broker: BrokerId(1) });
        assert!(can_place_three_replicas(&fixture));
    }

    #[test]
    fn broker_counts_as_fenced_while_it_is_being_fenced() {
        let mut fixture = TestCluster::new().with_brokers(3);
        for (kind, expected_counts) in [
            (PlanKind::DirectoriesOffline, (3, 3)),
            (PlanKind::Fence, (3, 2)),
            (PlanKind::Shutdown, (2, 2)),
            (PlanKind::UncleanRestart, (3, 2)),
            (PlanKind::Unregister, (2, 2)),
        ] {
            let (broker, directories) = (BrokerId(3), Vec::new());
            fixture.soft_state.apply(SoftStateChange::PlanBegun { broker, kind, directories });
            let racks = racks(&fixture.decision_context(0));
            assert_eq!((racks.broker_count(), racks.unfenced()), expected_counts, "{kind:?}");
        }
    }
}
