//! Which brokers can lead, in the current state of the cluster. All partition changes of one decision share
//! it.

use std::cell::{Cell, OnceCell};

use super::offline_partitions::pending_election::ReplicaComparison;
use super::offline_partitions::{Candidates, ElectionOutcome, UncleanElection, replica_answers};
use super::partition_change::{
    AddedRules, ChosenLeader, Election, ElectionContext, PartitionChange,
};
use crate::base::features;
use crate::base::ids::{BrokerId, ConfigResource, TopicId, Uuid, directory};
use crate::image::{BrokerRegistration, Image, Partition, PartitionView, TopicView};
use crate::records::PartitionChangeRecord;
use crate::rules::DecisionContext;
use crate::rules::brokers::stand_in_brokers::{self, BrokerHistories};
use crate::rules::configs::{ConfigLayers, overrides};
use crate::rules::maintenance::broker_reliability;
use crate::rules::maintenance::demotions::Demotions;
use crate::rules::maintenance::protected_replicas::ProtectedTopics;
use crate::rules::topics::placement::directory_of;
use crate::rules::topics::reassignment;

/// The brokers that can lead, with the exceptions of the current decision.
pub struct LeaderEligibility<'a> {
    ctx: &'a DecisionContext<'a>,
    metadata_version: i16,
    is_elr_enabled: bool,
    demotions: Demotions<'a>,
    pub(crate) protected_topics: ProtectedTopics<'a>,
    leaving_broker: Option<BrokerId>,
    unfencing_broker: Option<BrokerId>,
    /// The only broker that can lead, because an operator has chosen it.
    chosen_broker: Option<BrokerId>,
    /// Whether an ElectLeaders request asks for the elections.
    is_requested: bool,
    pub compares_logs: bool,
    pub log_comparison_wait_ms: Option<i64>,
    /// The shortest remaining time of the elections so far that wait until a time limit.
    remaining_wait_ms: Cell<Option<i64>>,
    /// Whether brokers and directories that wait for their removal from ISRs can still lead.
    should_ignore_plans: bool,
    /// The configuration layers below the topics, read when a first partition needs them.
    config_layers: OnceCell<ConfigLayers<'a>>,
    /// Read when a first partition with a sessionless broker or an unclean election needs them.
    broker_histories: OnceCell<BrokerHistories>,
    /// The last topic, because consecutive partitions often belong to the same one.
    last_topic: Cell<Option<(TopicId, TopicElectionConfig)>>,
}

/// The configuration of a topic for elections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicElectionConfig {
    /// Whether unclean elections are allowed.
    pub unclean: bool,
    /// `min.insync.replicas`. Each partition limits it to its own number of replicas.
    pub min_isr: usize,
}

impl<'a> LeaderEligibility<'a> {
    /// The brokers in their current state.
    pub fn of(ctx: &'a DecisionContext<'a>) -> Self {
        let (features, settings) = (ctx.image.features(), ctx.settings);
        Self {
            ctx,
            metadata_version: metadata_version(ctx.image),
            is_elr_enabled: features.elr_enabled(),
            demotions: Demotions::of(ctx.view.image),
            protected_topics: ProtectedTopics::of(ctx),
            leaving_broker: None,
            unfencing_broker: None,
            chosen_broker: None,
            is_requested: false,
            compares_logs: settings.compares_logs,
            log_comparison_wait_ms: Some(settings.log_comparison_wait_ms).filter(|ms| *ms >= 0),
            remaining_wait_ms: Cell::new(None),
            should_ignore_plans: false,
            config_layers: OnceCell::new(),
            broker_histories: OnceCell::new(),
            last_topic: Cell::new(None),
        }
    }

    /// Excludes this broker, although it is not fenced yet.
    pub fn without(mut self, broker: BrokerId) -> Self {
        self.leaving_broker = Some(broker);
        self
    }

    /// Includes brokers and directories that unfinished plans remove, for a plan that runs before all of those. They
    /// then lose their leaderships in their own turn, so the last one to fail is the last known leader.
    pub(crate) fn before_other_plans(mut self) -> Self {
        self.should_ignore_plans = true;
        self
    }

    /// Includes this broker, although it is still fenced.
    pub fn with(mut self, broker: BrokerId) -> Self {
        self.unfencing_broker = Some(broker);
        self
    }

    /// Elects this broker in a partition without a leader, whatever its log has, and no other.
    pub fn only(mut self, broker: BrokerId) -> Self {
        self.chosen_broker = Some(broker);
        self
    }

    /// For the elections of an ElectLeaders request.
    pub fn on_request(mut self) -> Self {
        self.is_requested = true;
        self
    }

    /// Elects Kafka's choice without a comparison of logs.
    pub(crate) fn without_comparison(mut self) -> Self {
        self.compares_logs = false;
        self
    }

    /// After how long the first of the elections so far ends its wait for replicas, so that it must be decided again.
    pub fn remaining_wait_ms(&self) -> Option<i64> {
        self.remaining_wait_ms.get()
    }

    /// The record for a change of a partition of this topic, or `None` if nothing changes. `edit` sets the
    /// target. An unclean election is possible if the topic allows it.
    pub fn change(
        &self,
        topic: TopicView<'_>,
        partition: &Partition,
        edit: impl FnOnce(&mut PartitionChange<'_>),
    ) -> Option<PartitionChangeRecord> {
        self.observed_change(topic, partition, edit, |_| {})
    }

    /// Works like `change`, and shows `observe` the comparison of the replicas, if there is one.
    pub(crate) fn observed_change(
        &self,
        topic: TopicView<'_>,
        partition: &Partition,
        edit: impl FnOnce(&mut PartitionChange<'_>),
        observe: impl Fn(&ReplicaComparison<'_>),
    ) -> Option<PartitionChangeRecord> {
        let config = self.topic(topic);
        let mut change = PartitionChange::of(partition);
        change.election = if config.unclean { Election::Unclean } else { Election::Online };
        edit(&mut change);
        let unclean = match change.election {
            Election::Unclean if self.is_requested => UncleanElection::Requested,
            Election::Unclean => UncleanElection::Configured,
            _ => UncleanElection::Forbidden,
        };
        let choose_leader = |target: &Partition, kafkas_choice| {
            if let Some(broker) = self.chosen_broker {
                let chosen = ChosenLeader { broker, is_intact: false };
                return self.is_running(broker, target).then_some(chosen);
            }
            let answers = replica_answers(self.ctx, target);
            let candidates = Candidates::of(self.ctx, self, target, &answers);
            let outcome = candidates.elect(kafkas_choice, unclean);
            observe(&ReplicaComparison {
                candidates: &candidates,
                kafkas_choice,
                unclean,
                outcome: &outcome,
            });
            match outcome {
                ElectionOutcome::Leader(broker) => {
                    return Some(ChosenLeader { broker, is_intact: candidates.is_intact(broker) });
                }
                ElectionOutcome::LimitedWait(wait) => {
                    let shortest_ms = self.remaining_wait_ms.get().unwrap_or(i64::MAX);
                    self.remaining_wait_ms.set(Some(shortest_ms.min(wait.remaining_ms)));
                }
                ElectionOutcome::UnlimitedWait(_) => {}
            }
            None
        };
        let has_choice =
            self.chosen_broker.is_some() || (self.compares_logs && change.replicas.len() > 1);
        let rules = AddedRules {
            may_complete_reassignment: self
                .protected_topics
                .may_complete_reassignment(topic, &change),
            is_stalled: &|broker| broker_reliability::is_metadata_stalled(self.ctx, broker),
            choose_leader: if has_choice { Some(&choose_leader) } else { None },
            is_known_complete: &|leader| {
                self.broker_histories().has_had_no_records(topic, partition, leader, self.ctx.image)
            },
        };
        let acceptable = |broker| {
            self.chosen_broker.is_none_or(|chosen| chosen == broker)
                && self.is_running(broker, partition)
        };
        let ctx = ElectionContext {
            metadata_version: self.metadata_version,
            elr: self.is_elr_enabled,
            min_isr: config.min_isr,
            acceptable: &acceptable,
            is_demoted: &|broker| self.demotions.is_demoted(broker),
            default_directory: &|broker| default_directory(self.ctx.image, broker),
        };
        change.record_with(&ctx, &rules)
    }

    /// The record for a reassignment to these replicas, or `None` if they are the current ones. It never
    /// holds an unclean election (`ReplicationControlManager.changePartitionReassignment`, 4.3.1).
    pub fn reassign(
        &self,
        topic: TopicView<'_>,
        partition: &Partition,
        target: &[BrokerId],
    ) -> Option<PartitionChangeRecord> {
        let start = reassignment::start(&partition.replicas, &partition.adding, target);
        self.change(topic, partition, |change| {
            change.replicas = start.replicas.into();
            change.adding = start.adding.clone().into();
            change.removing = start.removing.into();
            change.election = Election::Online;
            self.extend_isr_if_empty(topic, change, &start.adding);
        })
    }

    /// Adds these replicas to the ISR if the partition can have no records ([`stand_in_brokers`]).
    pub(crate) fn extend_isr_if_empty(
        &self,
        topic: TopicView<'_>,
        change: &mut PartitionChange<'_>,
        joining: &[BrokerId],
    ) {
        let has_sessionless_broker =
            change.replicas.iter().any(|id| self.ctx.image.is_sessionless(*id));
        if has_sessionless_broker && self.broker_histories().is_partition_empty(topic, change) {
            let partition = change.partition;
            stand_in_brokers::extend_isr(change, joining, |id| self.is_running(id, partition));
        }
    }

    fn broker_histories(&self) -> &BrokerHistories {
        self.broker_histories.get_or_init(|| BrokerHistories::of(self.ctx))
    }

    /// The configuration of this topic for elections.
    pub fn topic(&self, topic: TopicView<'_>) -> TopicElectionConfig {
        let id = topic.id();
        match self.last_topic.get() {
            Some((last_topic_id, config)) if last_topic_id == id => config,
            _ => {
                let layers = self.config_layers.get_or_init(|| ConfigLayers::of(&self.ctx.view));
                let config = TopicElectionConfig::from_topic(topic, self.ctx.image, layers);
                self.last_topic.set(Some((id, config)));
                config
            }
        }
    }

    /// Whether the broker of this replica is active, and its directory online.
    pub fn is_running(&self, broker: BrokerId, partition: &Partition) -> bool {
        if self.leaving_broker == Some(broker) {
            return false;
        }
        let Some(registration) = self.ctx.image.broker(broker) else {
            return false;
        };
        let soft_state = self.ctx.soft_state;
        let is_failing = |id| !self.should_ignore_plans && soft_state.is_failing(broker, id);
        let is_online = |id| {
            (is_online(registration, id) && !is_failing(id))
                || partition.has_replaced_directory(broker)
        };
        let is_active = if self.should_ignore_plans {
            registration.is_active()
        } else {
            is_registration_active(self.ctx, registration)
        };
        let is_being_unfenced =
            self.unfencing_broker == Some(broker) || soft_state.is_unfencing(broker);
        partition.directory(broker).is_none_or(is_online) && (is_being_unfenced || is_active)
    }
}

impl TopicElectionConfig {
    /// Reads the configuration of this topic.
    pub(crate) fn from_topic(
        topic: TopicView<'_>,
        image: &Image,
        layers: &ConfigLayers<'_>,
    ) -> Self {
        let resource = ConfigResource::topic(topic.name());
        let overrides = overrides(image, &resource);
        let min_isr = layers.min_insync_replicas(&overrides);
        Self {
            unclean: layers.unclean_leader_election_enable(&overrides),
            min_isr: usize::try_from(min_isr).unwrap_or(0),
        }
    }
}

/// The finalized metadata.version; before the bootstrap records the lowest one, so that brokers can read
/// every record.
pub fn metadata_version(image: &Image) -> i16 {
    image.features().metadata_version().unwrap_or(features::METADATA_VERSION_MIN)
}

/// Whether this broker can lead, join an ISR and get replicas: it is registered, not fenced, and not shutting
/// down or leaving.
pub fn is_active(ctx: &DecisionContext<'_>, broker: BrokerId) -> bool {
    ctx.image.broker(broker).is_some_and(|registration| is_registration_active(ctx, registration))
}

fn is_registration_active(ctx: &DecisionContext<'_>, registration: &BrokerRegistration) -> bool {
    registration.is_active() && !ctx.soft_state.is_leaving(registration.id)
}

/// The directory of a new replica on this broker.
pub(crate) fn default_directory(image: &Image, broker: BrokerId) -> Uuid {
    let log_dirs = image.broker(broker).map(|broker| &broker.log_dirs[..]);
    directory_of(log_dirs, metadata_version(image))
}

/// Whether a replica in this directory can be used (`DirectoryId.isOnline`, 4.3.1).
pub fn is_online(broker: &BrokerRegistration, id: Uuid) -> bool {
    match id {
        directory::UNASSIGNED | directory::MIGRATING => true,
        directory::LOST => false,
        id => broker.log_dirs.is_empty() || broker.log_dirs.contains(&id),
    }
}

/// The replicas in failed log directories of running brokers, each with the id of its directory.
pub(crate) fn offline_replicas<'a>(
    image: &'a Image,
    partition: PartitionView<'a>,
) -> impl Iterator<Item = (BrokerId, Uuid)> + 'a {
    offline_replicas_among(partition, |id| image.broker(id).filter(|broker| broker.is_active()))
}

/// Works like `offline_replicas`, but with a look-up of the running brokers, for scans of many partitions.
pub(crate) fn offline_replicas_among<'a>(
    partition: PartitionView<'a>,
    active_broker: impl Fn(BrokerId) -> Option<&'a BrokerRegistration> + Copy + 'a,
) -> impl Iterator<Item = (BrokerId, Uuid)> + 'a {
    let is_affected = partition.is_under_replicated() || partition.leader().is_none();
    let lists = is_affected.then(|| (partition.replicas(), partition.directories()));
    lists.into_iter().flat_map(move |(replicas, directories)| {
        (0..replicas.len()).filter_map(move |index| {
            let directory = *directories.get(index)?;
            let broker = active_broker(replicas[index])?;
            let is_offline =
                !is_online(broker, directory) && !partition.has_replaced_directory(broker.id);
            is_offline.then_some((broker.id, directory))
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::configs::{MIN_INSYNC_REPLICAS, UNCLEAN_LEADER_ELECTION_ENABLE};
    use crate::rules::test_cluster::{NODE, TestCluster, raw_ids, topic_id};

    #[test]
    fn most_specific_election_config_applies() {
        let fixture = |layers: usize| {
            let resources = [
                ConfigResource::cluster(),
                ConfigResource::broker(NODE),
                ConfigResource::topic("a"),
            ];
            let mut fixture =
                TestCluster::new().with_brokers(3).with_topic("a", &[&[1, 2, 3], &[1]]);
            let properties = [(MIN_INSYNC_REPLICAS.to_owned(), "2".to_owned())];
            fixture.settings.given = properties.into();
            for (resource, (min_isr, is_unclean)) in resources
                .into_iter()
                .zip([("1", "true"), ("3", "false"), ("9", "true")])
                .take(layers)
            {
                fixture = fixture
                    .with_config(resource.clone(), MIN_INSYNC_REPLICAS, min_isr)
                    .with_config(resource, UNCLEAN_LEADER_ELECTION_ENABLE, is_unclean);
            }
            fixture
        };
        // The cluster-wide setting of a new cluster takes precedence over the file.
        let expected = [(1, false), (1, true), (3, false), (9, true)];
        for (layers, (min_isr, is_unclean)) in expected.into_iter().enumerate() {
            let fixture = fixture(layers);
            let ctx = fixture.decision_context(0);
            let topic = fixture.image.topic(topic_id("a")).expect("the fixture has it");
            let config = LeaderEligibility::of(&ctx).topic(topic);
            assert_eq!(
                config,
                TopicElectionConfig { unclean: is_unclean, min_isr },
                "{layers} layers"
            );
        }
    }

    #[test]
    fn each_partition_has_its_own_minimum() {
        for (first_replicas, min_isr, expected) in [
            (&[1][..], "2", &[3][..]),
            (&[1, 2, 3], "2", &[3]),
            (&[1], "9", &[3, 4]),
            (&[1, 2, 3], "1", &[]),
        ] {
            let mut fixture = TestCluster::new()
                .with_brokers(4)
                .with_topic("a", &[first_replicas, &[2, 3, 4]])
                .with_config(ConfigResource::topic("a"), MIN_INSYNC_REPLICAS, min_isr);
            for broker in [4, 3].map(BrokerId) {
                let view = fixture.image.partition(topic_id("a"), 1).unwrap();
                let record = LeaderEligibility::of(&fixture.decision_context(0)).change(
                    view.topic(),
                    &view.to_owned(),
                    |change| change.leave_isr(broker),
                );
                fixture.write_records(record);
            }
            let elr = raw_ids(&fixture.image.partition(topic_id("a"), 1).unwrap().elr());
            assert_eq!(elr, expected, "{first_replicas:?}, minimum {min_isr}");
        }
    }

    #[test]
    fn only_active_brokers_with_online_directory_can_lead() {
        let fixture = TestCluster::new()
            .with_brokers(4)
            .with_topic("a", &[&[1, 2, 3]])
            .with_fenced_brokers(&[2]);
        let mut partition =
            fixture.image.partition(topic_id("a"), 0).expect("the fixture has it").to_owned();
        partition.directories[2] = Uuid::from_u128(777);
        let ctx = fixture.decision_context(0);
        let eligible_flags = |eligibility: &LeaderEligibility<'_>| {
            [1, 2, 3, 4, 9].map(|id| eligibility.is_running(BrokerId(id), &partition))
        };
        let default_flags = eligible_flags(&LeaderEligibility::of(&ctx));
        assert_eq!(default_flags, [true, false, false, true, false]);
        let unfencing_flags = eligible_flags(&LeaderEligibility::of(&ctx).with(BrokerId(2)));
        assert_eq!(unfencing_flags, [true, true, false, true, false]);
        let leaving_flags = eligible_flags(&LeaderEligibility::of(&ctx).without(BrokerId(1)));
        assert_eq!(leaving_flags, [false, false, false, true, false]);
    }
}
