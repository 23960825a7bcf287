//! The internal topics in which brokers store consumer groups, transactions and share groups.
//!
//! A broker creates such a topic when a client first looks for a coordinator, with a replication factor from
//! its own configuration (`DefaultAutoTopicCreationManager.creatableTopic`, 4.3.1). YAKt does so for clients
//! that send the request here ([`creatable_topic`]), but has that configuration only if it is set on the
//! controllers. Otherwise the topic gets three replicas if three brokers are registered, so that
//! `min.insync.replicas` protects it while some are down, or else as many as there are unfenced brokers. A topic
//! with fewer replicas than intended is marked, and gets the others when more brokers register
//! ([`complete`]). So a single-broker cluster works at once, and the first client of a starting cluster does
//! not fix the replication factor.

use std::collections::BTreeSet;

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, IncrementalAlterConfigsRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;

use super::WriteRequest;
use crate::ids::{ConfigKind, ConfigResource};
use crate::image::{BrokerRegistration, TopicView};
use crate::rules::placement::Racks;
use crate::rules::{Decision, DecisionContext, ReadContext, new_partitions};
use crate::settings::Settings;

/// The replication factor of internal topics if none is configured: Kafka's default.
const REPLICATION_FACTOR: i16 = 3;

/// If this topic configuration is set to an empty value, the topic was created with too few replicas. Brokers
/// never set it on such a topic, it has no effect, and operators can see it. `kafka-reassign-partitions
/// --verify` removes it after a manual reassignment, whose replicas are then final.
const MARKER_CONFIG: &str = "follower.replication.throttled.replicas";

const MIN_ISR: &str = "min.insync.replicas";

/// An internal topic, numbered by its `CoordinatorType`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum InternalTopic {
    Groups = 0,
    Transactions = 1,
    ShareGroups = 2,
}

impl InternalTopic {
    const ALL: [Self; 3] = [Self::Groups, Self::Transactions, Self::ShareGroups];

    /// The internal topic with this name.
    pub(super) fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|topic| topic.name() == name)
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Groups => "__consumer_offsets",
            Self::Transactions => "__transaction_state",
            Self::ShareGroups => "__share_group_state",
        }
    }

    /// The configured replication factor, if any.
    pub(super) fn configured_replication_factor(self, settings: &Settings) -> Option<i16> {
        InternalTopicSettings::new(self, settings).replication_factor
    }
}

/// The settings for an internal topic.
struct InternalTopicSettings {
    partition_count: i32,
    replication_factor: Option<i16>,
    min_isr: Option<i32>,
    segment_bytes: i32,
}

impl InternalTopicSettings {
    fn new(topic: InternalTopic, settings: &Settings) -> Self {
        match topic {
            InternalTopic::Groups => Self {
                partition_count: settings.offsets_topic_num_partitions,
                replication_factor: settings.offsets_topic_replication_factor,
                min_isr: None,
                segment_bytes: settings.offsets_topic_segment_bytes,
            },
            InternalTopic::Transactions => Self {
                partition_count: settings.transaction_state_log_num_partitions,
                replication_factor: settings.transaction_state_log_replication_factor,
                min_isr: settings.transaction_state_log_min_isr,
                segment_bytes: settings.transaction_state_log_segment_bytes,
            },
            InternalTopic::ShareGroups => Self {
                partition_count: settings.share_coordinator_state_topic_num_partitions,
                replication_factor: settings.share_coordinator_state_topic_replication_factor,
                min_isr: settings.share_coordinator_state_topic_min_isr,
                segment_bytes: settings.share_coordinator_state_topic_segment_bytes,
            },
        }
    }

    /// Kafka's default is two for its default of three replicas.
    fn min_isr(&self, replication_factor: i16) -> i32 {
        self.min_isr.unwrap_or_else(|| replication_factor.min(2).into())
    }
}

/// The CreateTopics entry for an internal topic that is missing.
pub(super) fn creatable_topic(topic: InternalTopic, view: &ReadContext<'_>) -> CreatableTopic {
    let topic_settings = InternalTopicSettings::new(topic, view.settings);
    let unfenced_count = new_partitions::unfenced_racks(view.image).unfenced();
    let has_enough =
        new_partitions::count_usable_session_brokers(view.image) >= REPLICATION_FACTOR as usize;
    let available_brokers = if has_enough {
        REPLICATION_FACTOR
    } else {
        unfenced_count.min(REPLICATION_FACTOR as usize) as i16
    };
    let replication_factor = topic_settings.replication_factor.unwrap_or(available_brokers);
    let mut configs = internal_topic_configs(topic, &topic_settings, replication_factor);
    if topic_settings.replication_factor.is_none() && available_brokers < REPLICATION_FACTOR {
        configs.push((MARKER_CONFIG, String::new()));
    }
    let config = |(name, value): (&'static str, String)| {
        CreatableTopicConfig::default().with_name(name.into()).with_value(Some(value.into()))
    };
    CreatableTopic::default()
        .with_name(TopicName(topic.name().into()))
        .with_num_partitions(topic_settings.partition_count)
        .with_replication_factor(replication_factor)
        .with_configs(configs.into_iter().map(config).collect())
}

/// The configuration that the coordinators need (`groupMetadataTopicConfigs` and the like, 4.3.1).
fn internal_topic_configs(
    topic: InternalTopic,
    topic_settings: &InternalTopicSettings,
    replication_factor: i16,
) -> Vec<(&'static str, String)> {
    let min_isr = topic_settings.min_isr(replication_factor).to_string();
    let mut configs = match topic {
        InternalTopic::Groups => vec![
            ("cleanup.policy", "compact".to_owned()),
            ("compression.type", "producer".to_owned()),
        ],
        InternalTopic::Transactions => vec![
            ("unclean.leader.election.enable", "false".to_owned()),
            ("compression.type", "uncompressed".to_owned()),
            ("cleanup.policy", "compact".to_owned()),
            (MIN_ISR, min_isr),
        ],
        InternalTopic::ShareGroups => vec![
            ("cleanup.policy", "delete".to_owned()),
            ("compression.type", "producer".to_owned()),
            (MIN_ISR, min_isr),
            ("retention.ms", "-1".to_owned()),
        ],
    };
    configs.push(("segment.bytes", topic_settings.segment_bytes.to_string()));
    configs
}

/// The next step to add missing replicas to a marked internal topic; `None` if nothing can be done now.
/// Replicas are only added, so no broker deletes data.
pub fn complete(ctx: &DecisionContext<'_>) -> Option<Decision<()>> {
    // Sessionless brokers replicate nothing, so the reassignment would never end.
    let can_replicate =
        |broker: &BrokerRegistration| !broker.fenced && !ctx.image.is_sessionless(broker.id);
    if !ctx.soft_state.is_followed(ctx.image) || !ctx.image.brokers().any(can_replicate) {
        return None;
    }
    InternalTopic::ALL.into_iter().find_map(|topic| {
        let view = ctx.view.image.topic_by_name(topic.name())?;
        let resource = ConfigResource::topic(topic.name());
        let is_marked = ctx.image.config_value(&resource, MARKER_CONFIG) == Some("");
        if !is_marked || view.partitions().any(|partition| partition.is_reassigning()) {
            return None;
        }
        let topic_settings = InternalTopicSettings::new(topic, ctx.settings);
        let factor = topic_settings.replication_factor.unwrap_or(REPLICATION_FACTOR);
        let min_replicas = view.partitions().map(|partition| partition.replicas().len()).min()?;
        if min_replicas >= factor as usize {
            return Some(remove_undersized_marker(topic, &topic_settings, ctx));
        }
        let racks = new_partitions::unfenced_racks(ctx.image);
        let available_brokers = racks.unfenced().min(factor as usize);
        if available_brokers > min_replicas {
            add_replicas(view, &racks, available_brokers, ctx)
        } else {
            None
        }
    })
}

/// Adds replicas up to `factor` with a reassignment. The placement also chooses new preferred leaders, so
/// that the coordinators are distributed over all brokers.
fn add_replicas(
    topic: TopicView<'_>,
    racks: &Racks,
    factor: usize,
    ctx: &DecisionContext<'_>,
) -> Option<Decision<()>> {
    let placement = racks.place(topic.partition_count(), factor as i16, ctx.random).ok()?;
    let too_few_replicas = topic
        .partitions()
        .zip(placement)
        .filter(|(partition, _)| partition.replicas().len() < factor);
    let partitions = too_few_replicas.map(|(partition, placement)| {
        ReassignablePartition::default()
            .with_partition_index(partition.index())
            .with_replicas(Some(keep_current_replicas(placement, &partition.replicas())))
    });
    let topics = vec![
        ReassignableTopic::default()
            .with_name(TopicName(topic.name().to_owned().into()))
            .with_partitions(partitions.collect()),
    ];
    let request = AlterPartitionReassignmentsRequest::default().with_topics(topics);
    let decision = request.decide(ctx).ok()?.map(drop);
    (!decision.records.is_empty()).then_some(decision)
}

/// The placed brokers, with some replaced so that all current replicas are included; their number stays the
/// same.
fn keep_current_replicas(placement: Vec<BrokerId>, current_replicas: &[BrokerId]) -> Vec<BrokerId> {
    let missing_count =
        current_replicas.iter().filter(|broker| !placement.contains(broker)).count();
    let replaced_brokers: BTreeSet<BrokerId> = placement
        .iter()
        .rev()
        .filter(|broker| !current_replicas.contains(broker))
        .take(missing_count)
        .copied()
        .collect();
    let mut replicas: Vec<BrokerId> =
        placement.iter().filter(|broker| !replaced_brokers.contains(*broker)).copied().collect();
    replicas.extend(current_replicas.iter().filter(|broker| !placement.contains(broker)));
    replicas
}

/// All replicas exist: removes the mark, and sets min.insync.replicas as for a topic created with all
/// replicas.
fn remove_undersized_marker(
    topic: InternalTopic,
    topic_settings: &InternalTopicSettings,
    ctx: &DecisionContext<'_>,
) -> Decision<()> {
    const SET: i8 = 0;
    const DELETE: i8 = 1;
    let config = |name: &'static str, operation, value: Option<String>| {
        AlterableConfig::default()
            .with_name(name.into())
            .with_config_operation(operation)
            .with_value(value.map(StrBytes::from_string))
    };
    let resource = ConfigResource::topic(topic.name());
    let is_min_isr_one = ctx.image.config_value(&resource, MIN_ISR) == Some("1");
    let mut configs = vec![config(MARKER_CONFIG, DELETE, None)];
    if is_min_isr_one {
        let min_isr =
            topic_settings.min_isr(topic_settings.replication_factor.unwrap_or(REPLICATION_FACTOR));
        configs.push(config(MIN_ISR, SET, Some(min_isr.to_string())));
    }
    let resource = AlterConfigsResource::default()
        .with_resource_type(ConfigKind::Topic as i8)
        .with_resource_name(topic.name().into())
        .with_configs(configs);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    request.decide(ctx).map_or_else(|_| Decision::answer(()), |decision| decision.map(drop))
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::FindCoordinatorRequest;

    use super::*;
    use crate::api::testing::read_with_auto_creation;
    use crate::rules::test_cluster::TestCluster;

    /// A cluster of one broker in which a client has looked for a coordinator of this type.
    fn cluster_with_undersized_topic(key_type: i8) -> TestCluster {
        let mut fixture = TestCluster::new().with_brokers(1).clear_records();
        let request = FindCoordinatorRequest::default()
            .with_key_type(key_type)
            .with_coordinator_keys(vec!["a".into()]);
        read_with_auto_creation(&mut fixture, &request, 4);
        fixture
    }

    fn run_completion_step(fixture: &mut TestCluster) -> Vec<String> {
        fixture.take_records();
        if let Some(decision) = complete(&fixture.decision_context(0)) {
            fixture.apply_decision(decision);
        }
        fixture.take_records()
    }

    /// Completes all reassignments.
    fn complete_reassignments(fixture: &mut TestCluster, name: &str) {
        let topic = fixture.image.topic_by_name(name).expect("it is there");
        let completion_records = topic.partitions().map(|partition| {
            let mut record = partition.to_owned().to_record();
            record.isr = record.replicas.clone();
            (record.adding_replicas, record.removing_replicas) = (Vec::new(), Vec::new());
            record
        });
        let completion_records: Vec<_> = completion_records.collect();
        fixture.write_records(completion_records);
    }

    /// The number of partitions by number of replicas, the number of distinct preferred leaders, and the
    /// value of this key.
    fn topic_layout(
        fixture: &TestCluster,
        name: &str,
        key: &str,
    ) -> (Vec<usize>, usize, Option<String>) {
        let topic = fixture.image.topic_by_name(name).expect("it is there");
        let sizes: BTreeSet<usize> =
            topic.partitions().map(|partition| partition.replicas().len()).collect();
        let preferred_leaders: BTreeSet<_> =
            topic.partitions().filter_map(|partition| partition.preferred_leader()).collect();
        let value = fixture.image.config_value(&ConfigResource::topic(name), key);
        (sizes.into_iter().collect(), preferred_leaders.len(), value.map(str::to_owned))
    }

    #[test]
    fn undersized_topic_gains_replicas_as_brokers_join() {
        let name = "__transaction_state";
        let mut fixture = cluster_with_undersized_topic(1);
        assert_eq!(topic_layout(&fixture, name, MIN_ISR), (vec![1], 1, Some("1".to_owned())));
        assert_eq!(run_completion_step(&mut fixture), [""; 0], "there is nobody else");

        fixture.add_broker(2, None);
        let written_records = run_completion_step(&mut fixture);
        assert_eq!(written_records.len(), 50);
        assert!(
            written_records.iter().all(|record| record.contains("adding=[2]")),
            "{written_records:?}"
        );
        assert!(
            !written_records
                .iter()
                .any(|record| record.contains("isr=") || record.contains("leader="))
        );
        assert_eq!(run_completion_step(&mut fixture), [""; 0], "it is under way");
        complete_reassignments(&mut fixture, name);

        fixture.add_broker(3, None);
        fixture.add_broker(4, None);
        assert_eq!(run_completion_step(&mut fixture).len(), 50);
        complete_reassignments(&mut fixture, name);
        assert_eq!(topic_layout(&fixture, name, MIN_ISR), (vec![3], 4, Some("1".to_owned())));

        assert!(!run_completion_step(&mut fixture).is_empty());
        assert_eq!(topic_layout(&fixture, name, MIN_ISR), (vec![3], 4, Some("2".to_owned())));
        assert_eq!(topic_layout(&fixture, name, MARKER_CONFIG).2, None);
        assert_eq!(run_completion_step(&mut fixture), [""; 0]);
    }

    /// With one replica, a single broker would acknowledge transactions that Kafka rejects.
    #[test]
    fn offline_brokers_do_not_lower_replication_settings() {
        let name = "__transaction_state";
        let mut fixture =
            TestCluster::new().with_brokers(3).with_fenced_brokers(&[2, 3]).clear_records();
        let request = FindCoordinatorRequest::default().with_key_type(1);
        read_with_auto_creation(&mut fixture, &request.with_coordinator_keys(vec!["a".into()]), 4);
        assert_eq!(topic_layout(&fixture, name, MIN_ISR), (vec![3], 1, Some("2".to_owned())));
        assert_eq!(topic_layout(&fixture, name, MARKER_CONFIG).2, None);
    }

    #[test]
    fn explicitly_chosen_replication_factor_is_not_raised() {
        let mut fixture = cluster_with_undersized_topic(0);
        fixture.add_broker(2, None);
        fixture.settings.offsets_topic_replication_factor = Some(1);
        assert_eq!(run_completion_step(&mut fixture).len(), 1, "only the mark goes");
        fixture.settings.offsets_topic_replication_factor = None;
        assert_eq!(run_completion_step(&mut fixture), [""; 0]);

        // The topic as a broker or an operator creates it.
        let mut fixture = TestCluster::new()
            .with_brokers(3)
            .with_topic("__consumer_offsets", &[&[1], &[2]])
            .clear_records();
        assert_eq!(run_completion_step(&mut fixture), [""; 0]);
        let throttled_topic = ConfigResource::topic("__consumer_offsets");
        let mut fixture = fixture.with_config(throttled_topic, MARKER_CONFIG, "0:1");
        assert_eq!(run_completion_step(&mut fixture), [""; 0]);
    }

    #[test]
    fn current_replicas_are_kept() {
        #[track_caller]
        fn assert_kept_replicas(placement: &[i32], current_replicas: &[i32], expected: &[i32]) {
            use crate::rules::test_cluster::{broker_ids, raw_ids};
            assert_eq!(
                raw_ids(&keep_current_replicas(
                    broker_ids(placement),
                    &broker_ids(current_replicas)
                )),
                expected
            );
        }
        assert_kept_replicas(&[2, 1, 3], &[1], &[2, 1, 3]);
        assert_kept_replicas(&[2, 3, 4], &[1], &[2, 3, 1]);
        assert_kept_replicas(&[2, 3, 4], &[1, 5], &[2, 1, 5]);
        assert_kept_replicas(&[2, 3, 4], &[1, 3], &[2, 3, 1]);
    }
}
