//! Restores a deleted topic under its old topic id.
//!
//! Brokers identify replicas by the topic id. Under the old id they use what they still have on disk. Under a new id
//! they would treat it as another topic and begin empty.
//!
//! A partition without known records comes back only if all its replicas are active. A broker that is away may still
//! have records, and would truncate them to follow a leader that has none.
//!
//! A partition with records waits for a replica that has them. Its topic therefore allows no unclean elections, which
//! would elect an empty replica.
//!
//! The broker with the records may be cordoned, or unregistered: a decommission does that to a stopped broker that the
//! deletion has emptied. The decommission then continues, and moves the restored replicas away.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::error::ResponseError;
use serde::{Deserialize, Serialize};

use super::{YaktResponse, broker_ids};
use crate::api::broker_registration::check_broker_id;
use crate::api::{check_record_count, create_topics};
use crate::base::ids::{
    BrokerId, ConfigResource, Epoch, METADATA_TOPIC_ID, NO_BROKER, PartitionIndex, TopicId, base64,
};
use crate::base::refusal::{self, Refusal};
use crate::records::{ConfigRecord, PartitionRecord, Record, TopicRecord};
use crate::rules::configs::alter::{self, ConfigChanges};
use crate::rules::configs::config_keys;
use crate::rules::configs::{ConfigLayers, Overrides, UNCLEAN_LEADER_ELECTION_ENABLE, overrides};
use crate::rules::elections::leader_eligibility::is_active;
use crate::rules::stored_state::move_intent::MoveIntent;
use crate::rules::topics::new_partitions;
use crate::rules::{Decision, DecisionContext};

/// The restored epochs are this much higher than the last known ones. The replicas may have seen later
/// epochs, and would refuse to replicate from a leader with an older epoch.
const EPOCH_GAP: Epoch = 1_000;

/// The topic to restore.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreTopic {
    /// The topic's name. If a topic with this id exists, it keeps its name and gets its missing partitions.
    pub name: String,
    /// The topic's old id.
    pub topic_id: TopicId,
    /// The topic's configuration. An existing topic keeps its own.
    pub configs: BTreeMap<String, String>,
    /// The topic's partitions, in any order.
    pub partitions: Vec<RestoredPartition>,
}

/// One partition of the topic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoredPartition {
    /// Its index.
    pub index: PartitionIndex,
    /// The preferred leader first. Those that are not `holders` must be registered.
    pub replicas: Vec<i32>,
    /// The replicas that have all remaining records, the intended leader first. They may be fenced: the first
    /// that becomes available leads. Empty if no records remain; then all replicas must be available, because
    /// an absent one might still have records and would truncate them to follow the others.
    pub holders: Vec<i32>,
    /// The last known leader epoch.
    pub leader_epoch: Epoch,
    /// The last known partition epoch.
    pub partition_epoch: i32,
}

impl RestoreTopic {
    pub(super) fn decide(
        &self,
        ctx: &DecisionContext<'_>,
    ) -> Result<Decision<YaktResponse>, Refusal> {
        let existing_topic = ctx.image.topic(self.topic_id);
        let is_missing = |partition: &&RestoredPartition| {
            existing_topic.is_none_or(|topic| topic.partition(partition.index).is_none())
        };
        let missing_partitions: Vec<_> = self.partitions.iter().filter(is_missing).collect();
        let has_records = missing_partitions.iter().any(|partition| !partition.holders.is_empty());
        let mut records = match existing_topic {
            Some(topic) if topic.name() == self.name => Vec::new(),
            Some(topic) => {
                return Err(refusal::invalid_request(format!(
                    "The id {} belongs to topic {} today.",
                    base64(self.topic_id),
                    topic.name()
                )));
            }
            None => self.topic_records(ctx)?,
        };
        if has_records {
            records.extend(self.disable_unclean_elections(ctx, existing_topic.is_some()));
        }
        records.extend(resume_decommissions(ctx, &missing_partitions));
        let mut created_indexes = BTreeSet::new();
        for partition in missing_partitions {
            if !created_indexes.insert(partition.index) {
                let text = format!("Partition {} is named twice.", partition.index);
                return Err(refusal::invalid_request(text));
            }
            records.push(partition.partition_record(ctx, self.topic_id)?.into());
        }
        check_record_count(&records)?;
        let partitions = created_indexes.into_iter().collect();
        Ok(Decision::write(records, YaktResponse::RestoredTopic { partitions }))
    }

    /// The record that turns unclean elections off, if the topic would allow them.
    fn disable_unclean_elections(&self, ctx: &DecisionContext<'_>, exists: bool) -> Option<Record> {
        let resource = ConfigResource::topic(&self.name);
        let configs = if exists {
            overrides(ctx.image, &resource)
        } else {
            self.configs.iter().map(|(key, value)| (&**key, &**value)).collect()
        };
        let record = ConfigRecord {
            resource_type: resource.kind as i8,
            resource_name: resource.name.clone(),
            name: UNCLEAN_LEADER_ELECTION_ENABLE.to_owned(),
            value: Some("false".to_owned()),
        };
        ConfigLayers::of(ctx).unclean_leader_election_enable(&configs).then(|| record.into())
    }

    /// The records for the topic itself.
    fn topic_records(&self, ctx: &DecisionContext<'_>) -> Result<Vec<Record>, Refusal> {
        let name = self.name.clone();
        let topic_id = self.topic_id;
        if topic_id.is_nil() || topic_id == METADATA_TOPIC_ID {
            return Err(refusal::invalid_request("No topic of a broker has this id."));
        }
        if let Some(other_topic) = ctx.image.topic_by_name(&name) {
            let text = format!(
                "A new topic {name} exists, with the id {}: delete it before you restore the old one.",
                base64(other_topic.id())
            );
            return Err(Refusal::new(ResponseError::TopicAlreadyExists, text));
        }
        create_topics::check_new_topic_name(ctx.image, &name)?;
        let resource = ConfigResource::topic(&name);
        let layers = ConfigLayers::of(ctx);
        // A topic from ZooKeeper or an older release can have keys that these brokers ignore.
        let is_known = |key: &str| config_keys::find(layers.topic_keys(), key).is_some();
        let configs = self.configs.iter().filter(|(key, _)| is_known(key));
        let configs = configs.map(|(key, value)| (&**key, Some(value.clone())));
        let changes = ConfigChanges { named: configs.collect(), unnamed: Vec::new() };
        let configs = alter::records(ctx, &resource, &Overrides::new(), &changes, &layers, true)?;
        let mut records = vec![TopicRecord { name, topic_id }.into()];
        let elr = alter::clear_elr(ctx, &configs);
        records.extend(configs);
        records.extend(elr);
        Ok(records)
    }
}

impl RestoredPartition {
    fn partition_record(
        &self,
        ctx: &DecisionContext<'_>,
        topic_id: TopicId,
    ) -> Result<PartitionRecord, Refusal> {
        let index = self.index;
        super::check_partition_index(index)?;
        let replicas = broker_ids(&self.replicas);
        let mut isr = broker_ids(&self.holders);
        // A holder needs no place for a new replica.
        isr.iter().try_for_each(|holder| check_broker_id(ctx, *holder))?;
        let new_replicas: Vec<_> =
            replicas.iter().copied().filter(|id| !isr.contains(id)).collect();
        if isr.is_empty() || !new_replicas.is_empty() {
            new_partitions::check_assignment(ctx, &new_replicas, None)?;
        }
        if [&replicas, &isr].iter().any(|ids| BTreeSet::from_iter(ids.iter()).len() < ids.len()) {
            return Err(new_partitions::assignment(format!(
                "A broker is named twice for partition {index}."
            )));
        }
        if let Some(non_replica) = isr.iter().find(|id| !replicas.contains(id)) {
            return Err(new_partitions::assignment(format!(
                "Broker {} is listed with records of partition {index}, but is not one of its \
                 replicas.",
                non_replica.0
            )));
        }
        if isr.is_empty() {
            if let Some(inactive_replica) = replicas.iter().find(|id| !is_active(ctx, **id)) {
                return Err(inactive_replica_error(*inactive_replica, index));
            }
            isr.clone_from(&replicas);
        }
        let active_replicas: Vec<BrokerId> =
            isr.iter().copied().filter(|id| is_active(ctx, *id)).collect();
        let leader = active_replicas.first().copied().unwrap_or(NO_BROKER);
        let bump_epoch = |epoch: i32| {
            let bumped_epoch = epoch.checked_add(EPOCH_GAP).filter(|_| epoch >= 0);
            bumped_epoch.ok_or_else(|| {
                refusal::invalid_request(format!("No partition is in epoch {epoch}."))
            })
        };
        // With ELR, a broker that was killed leaves the ISR when it registers. Only the last known leader is
        // elected then.
        let is_waiting = active_replicas.is_empty() && ctx.image.features().elr_enabled();
        Ok(PartitionRecord {
            last_known_elr: isr.first().filter(|_| is_waiting).map(|holder| vec![*holder]),
            isr: if active_replicas.is_empty() { isr } else { active_replicas },
            leader,
            leader_epoch: bump_epoch(self.leader_epoch)?,
            partition_epoch: bump_epoch(self.partition_epoch)?,
            ..new_partitions::placed(ctx, topic_id, index, replicas)
        })
    }
}

/// The records with which a finished decommission continues, if its broker has records of these partitions.
fn resume_decommissions(
    ctx: &DecisionContext<'_>,
    partitions: &[&RestoredPartition],
) -> Vec<Record> {
    let mut intent = MoveIntent::of(ctx.image);
    let removed_count = intent.removed_brokers.len();
    for holder in partitions.iter().flat_map(|partition| broker_ids(&partition.holders)) {
        if intent.removed_brokers.remove(&holder) {
            intent.decommissions.entry(holder).or_default();
        }
    }
    if intent.removed_brokers.len() < removed_count {
        intent.records(ctx.image)
    } else {
        Vec::new()
    }
}

/// The absent broker might have records, and would truncate them to follow a leader without any.
fn inactive_replica_error(inactive_replica: BrokerId, index: PartitionIndex) -> Refusal {
    new_partitions::assignment(format!(
        "Broker {} is not running. It may still have records of partition {index}, and would \
         delete them: start it first, or unregister it.",
        inactive_replica.0
    ))
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::BrokerHeartbeatRequest;

    use super::*;
    use crate::api::WriteRequest;
    use crate::rules::test_cluster::{TestCluster, topic_id};

    fn restored_partition(index: i32, replicas: &[i32], holders: &[i32]) -> RestoredPartition {
        RestoredPartition {
            index,
            replicas: replicas.to_vec(),
            holders: holders.to_vec(),
            leader_epoch: 7,
            partition_epoch: 9,
        }
    }

    fn restore_request(name: &str, partitions: Vec<RestoredPartition>) -> RestoreTopic {
        let configs = BTreeMap::from([("retention.ms".to_owned(), "5".to_owned())]);
        RestoreTopic { name: name.to_owned(), topic_id: topic_id("old"), configs, partitions }
    }

    #[test]
    fn removed_config_keys_do_not_block_restore() {
        let mut fixture = TestCluster::new().with_brokers(1);
        let mut topic = restore_request("old", vec![restored_partition(0, &[1], &[])]);
        topic.configs.insert("message.format.version".to_owned(), "0.10.2".to_owned());
        let decision = topic.decide(&fixture.decision_context(0)).expect("the topic is restored");
        fixture.apply_decision(decision);
        let config = fixture.image.config(&ConfigResource::topic("old")).expect("it has one key");
        assert_eq!(config.iter().collect::<Vec<_>>(), [("retention.ms", "5")]);
    }

    /// Leader, ISR and both epochs of a partition.
    fn partition_state(fixture: &TestCluster, index: i32) -> (Option<i32>, Vec<i32>, i32, i32) {
        let partition =
            fixture.image.partition(topic_id("old"), index).expect("it is there").to_owned();
        let isr = partition.isr.iter().map(|id| id.0).collect();
        (partition.leader.map(|id| id.0), isr, partition.leader_epoch, partition.partition_epoch)
    }

    #[test]
    fn restored_topic_keeps_id_and_bumps_epochs() {
        let mut fixture = TestCluster::new().with_brokers(3).with_fenced_brokers(&[3]);
        let partitions = vec![
            restored_partition(0, &[1, 2], &[]),
            restored_partition(2, &[1, 2], &[2]),
            restored_partition(1, &[1, 3], &[3]),
        ];
        let decision = restore_request("old", partitions)
            .decide(&fixture.decision_context(0))
            .expect("it may");
        assert_eq!(
            fixture.apply_decision(decision),
            YaktResponse::RestoredTopic { partitions: vec![0, 1, 2] }
        );
        assert_eq!(partition_state(&fixture, 0), (Some(1), vec![1, 2], 1_007, 1_009));
        assert_eq!(partition_state(&fixture, 2), (Some(2), vec![2], 1_007, 1_009));
        // Only broker 3 has the partition's records, so there is no leader until it is available.
        assert_eq!(partition_state(&fixture, 1), (None, vec![3], 1_007, 1_009));
        let retention = ConfigResource::topic("old");
        assert_eq!(fixture.image.config_value(&retention, "retention.ms"), Some("5"));

        // Another broker has another partition of the topic.
        let more_partitions =
            vec![restored_partition(0, &[3], &[3]), restored_partition(5, &[2], &[])];
        let decision = restore_request("old", more_partitions)
            .decide(&fixture.decision_context(0))
            .expect("it may");
        assert_eq!(
            fixture.apply_decision(decision),
            YaktResponse::RestoredTopic { partitions: vec![5] }
        );
        assert_eq!(partition_state(&fixture, 0).1, [1, 2], "what is there stays as it is");
    }

    #[test]
    fn restore_validates_names_ids_and_brokers() {
        let fixture =
            TestCluster::new().with_brokers(2).with_topic("a", &[&[1]]).with_topic("old", &[&[1]]);
        let fenced_cluster = TestCluster::new().with_brokers(2).with_fenced_brokers(&[2]);
        let cluster_with_topic = TestCluster::new().with_brokers(2).with_topic("a", &[&[1]]);
        let one_partition = || vec![restored_partition(0, &[1], &[])];
        let epoch =
            |leader_epoch| RestoredPartition { leader_epoch, ..restored_partition(0, &[1], &[]) };
        let nil =
            RestoreTopic { topic_id: TopicId::nil(), ..restore_request("b", one_partition()) };
        let assignment = ResponseError::InvalidReplicaAssignment;
        for (fixture, request, code) in [
            (
                &cluster_with_topic,
                restore_request("a", one_partition()),
                ResponseError::TopicAlreadyExists,
            ),
            (
                &cluster_with_topic,
                restore_request("no name", one_partition()),
                ResponseError::InvalidTopicException,
            ),
            (&fixture, restore_request("b", one_partition()), ResponseError::InvalidRequest),
            (&cluster_with_topic, nil, ResponseError::InvalidRequest),
            (
                &cluster_with_topic,
                restore_request("b", [one_partition(), one_partition()].concat()),
                ResponseError::InvalidRequest,
            ),
            (
                &cluster_with_topic,
                restore_request("b", vec![restored_partition(-1, &[1], &[])]),
                ResponseError::InvalidRequest,
            ),
            (
                &cluster_with_topic,
                restore_request("b", vec![epoch(-1)]),
                ResponseError::InvalidRequest,
            ),
            (
                &cluster_with_topic,
                restore_request("b", vec![epoch(i32::MAX)]),
                ResponseError::InvalidRequest,
            ),
            (
                &cluster_with_topic,
                restore_request("b", vec![restored_partition(0, &[1, 9], &[])]),
                assignment,
            ),
            (
                &cluster_with_topic,
                restore_request("b", vec![restored_partition(0, &[1], &[2])]),
                assignment,
            ),
            (
                &fenced_cluster,
                restore_request("b", vec![restored_partition(0, &[1, 2], &[])]),
                assignment,
            ),
        ] {
            let refusal = request.decide(&fixture.decision_context(0)).expect_err("it is refused");
            assert_eq!(refusal.code, code, "{refusal}");
        }
    }

    #[test]
    fn holder_may_be_cordoned_or_unregistered_and_stays_decommissioned() {
        let mut fixture = TestCluster::new().with_brokers(2);
        let broker = fixture.image.broker(BrokerId(2)).expect("it is there");
        let cordon = crate::records::BrokerRegistrationChangeRecord {
            broker_id: broker.id,
            broker_epoch: broker.epoch,
            cordoned_log_dirs: Some(broker.log_dirs.clone()),
            ..Default::default()
        };
        fixture.write_records([cordon]);
        let intent = MoveIntent { removed_brokers: [BrokerId(7)].into(), ..MoveIntent::default() };
        fixture.write_records(intent.records(&fixture.image));
        let decide = |fixture: &TestCluster, partitions| {
            restore_request("old", partitions).decide(&fixture.decision_context(0))
        };
        for (replicas, holders) in [([1, 2], [1]), ([1, 7], [1]), ([7, 7], [7]), ([1, -1], [-1])] {
            assert!(decide(&fixture, vec![restored_partition(0, &replicas, &holders)]).is_err());
        }
        let partitions =
            vec![restored_partition(0, &[7, 1], &[7]), restored_partition(1, &[2], &[2])];
        let decision = decide(&fixture, partitions).expect("it may");
        fixture.apply_decision(decision);
        assert_eq!(partition_state(&fixture, 0), (None, vec![7], 1_007, 1_009));
        assert_eq!(partition_state(&fixture, 1).0, Some(2));
        let intent = MoveIntent::of(&fixture.image);
        assert!(intent.is_leaving(BrokerId(7)) && intent.paused.is_none(), "{intent:?}");
    }

    #[test]
    fn a_topic_with_records_allows_no_unclean_elections() {
        let key = UNCLEAN_LEADER_ELECTION_ENABLE;
        let restore = |cluster: &mut TestCluster, index, holders: &[i32]| {
            let decision =
                restore_request("old", vec![restored_partition(index, &[1, 2], holders)])
                    .decide(&cluster.decision_context(0));
            cluster.apply_decision(decision.expect("it may"));
            cluster.image.config_value(&ConfigResource::topic("old"), key).map(str::to_owned)
        };
        let unclean_cluster = || {
            TestCluster::new().with_brokers(2).with_config(ConfigResource::cluster(), key, "true")
        };
        assert_eq!(restore(&mut TestCluster::new().with_brokers(2), 0, &[1]), None);
        assert_eq!(restore(&mut unclean_cluster(), 0, &[1]).as_deref(), Some("false"));
        let mut cluster = unclean_cluster();
        assert_eq!(restore(&mut cluster, 0, &[]), None);
        assert_eq!(restore(&mut cluster, 1, &[1]).as_deref(), Some("false"));
    }

    #[test]
    fn replica_with_data_leads_once_unfenced() {
        let mut fixture = TestCluster::new().with_brokers(2).with_fenced_brokers(&[1]);
        let request = restore_request("old", vec![restored_partition(0, &[1, 2], &[1])]);
        let decision = request.decide(&fixture.decision_context(0)).expect("it may");
        fixture.apply_decision(decision);
        assert_eq!(partition_state(&fixture, 0).0, None);
        let broker = fixture.image.broker(BrokerId(1)).expect("it is there");
        let heartbeat = BrokerHeartbeatRequest::default()
            .with_broker_id(broker.id)
            .with_broker_epoch(broker.epoch)
            .with_current_metadata_offset(fixture.image.end_offset() - 1);
        let decision = heartbeat.decide(&fixture.decision_context(1)).expect("it may come");
        fixture.apply_decision(decision);
        assert_eq!(partition_state(&fixture, 0), (Some(1), vec![1], 1_008, 1_010));
    }
}
