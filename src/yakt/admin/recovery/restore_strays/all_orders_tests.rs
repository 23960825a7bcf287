//! Tests every order of `yakt restore`, `yakt strays`, and stops, kills and starts of brokers after a deletion.
//!
//! The brokers are a model of what Kafka does with the directories of one partition. The plans, the renames and the
//! decisions of the controller are the real ones. The search visits each distinct state once. In each state:
//!
//! * a leader has as many records as any broker still has, and no follower truncates any;
//! * an operator who follows the messages ends with all records that a broker still has.

use std::collections::{BTreeSet, VecDeque};
use std::fs;
use std::mem::discriminant;
use std::path::Path;

use futures::FutureExt;

use super::*;
use crate::admin::backup::fetch_cluster_state::ChangeObserver;
use crate::admin::backup::remaining_replicas::RemainingReplicas;
use crate::admin::backup::{RestorePlan, RestoreSelection};
use yakt_core::base::features;
use yakt_core::base::ids::{BrokerId, ConfigResource, Millis, Uuid, base64};
use yakt_core::image::{BrokerRegistration, Partition, PartitionCursor};
use yakt_core::records::{RegisterBrokerRecord, RemoveTopicRecord};
use yakt_core::rules::brokers::broker_changes;
use yakt_core::rules::configs::{MIN_INSYNC_REPLICAS, UNCLEAN_LEADER_ELECTION_ENABLE};
use yakt_core::rules::elections::leader_eligibility::LeaderEligibility;
use yakt_core::rules::policy::record_loss::NodeFiles;
use yakt_core::rules::test_cluster::{CLUSTER_ID, TestCluster, topic_id};
use yakt_core::rules::{BrokerChangePlan, Decision, periodic_tasks};

/// The records of the partition. A record is a byte of its segment.
const RECORDS: usize = 10;
/// Longer than the brokers' delay and all uncertainty about it.
const LONG_MS: Millis = 200_000;
const DIGITS: &str = "0123456789abcdef0123456789abcdef";

#[derive(Clone, Copy, Debug)]
enum Step {
    Restore,
    Strays(i32),
    Stop(i32),
    Kill(i32),
    /// A kill that loses records which were not flushed.
    PowerLoss(i32),
    Start(i32),
    /// As a decommission does with a stopped broker without replicas.
    Unregister(i32),
    /// Running brokers remove the directories that end in `-delete`.
    Wait,
}

/// A broker with the number of records in each of its directories.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct ModelBroker {
    is_running: bool,
    is_clean_shutdown: bool,
    served_record_count: Option<usize>,
    deleted_record_count: Option<usize>,
    stray_record_counts: Vec<usize>,
}

impl ModelBroker {
    fn record_count(&self) -> usize {
        self.served_record_count
            .into_iter()
            .chain(self.deleted_record_count)
            .chain(self.stray_record_counts.clone())
            .max()
            .unwrap_or(0)
    }
}

struct ModelCluster {
    controller: TestCluster,
    deleted_topics: DeletedTopics,
    brokers: BTreeMap<i32, ModelBroker>,
    /// The last registrations of the brokers that are unregistered.
    unregistered_brokers: BTreeMap<i32, RegisterBrokerRecord>,
    decommissioned_broker: Option<i32>,
    has_lost_power: bool,
    steps: Vec<Step>,
}

impl Clone for ModelCluster {
    fn clone(&self) -> Self {
        let mut controller = TestCluster::new();
        controller.image = self.controller.image.clone();
        controller.now = self.controller.now;
        let Self { deleted_topics: history, brokers, has_lost_power, steps, .. } = self;
        Self {
            controller,
            deleted_topics: history.clone(),
            brokers: brokers.clone(),
            unregistered_brokers: self.unregistered_brokers.clone(),
            decommissioned_broker: self.decommissioned_broker,
            has_lost_power: *has_lost_power,
            steps: steps.clone(),
        }
    }
}

impl ModelCluster {
    /// A topic with a replica on each broker, with half of its records.
    fn new(controller: TestCluster, replicas: i32) -> Self {
        let ids: Vec<_> = (1..=replicas).collect();
        let controller = controller.with_brokers(replicas).with_topic("t", &[&ids]);
        let broker = ModelBroker {
            is_running: true,
            served_record_count: Some(RECORDS / 2),
            ..ModelBroker::default()
        };
        let brokers = ids.iter().map(|id| (*id, broker.clone())).collect();
        Self {
            controller,
            deleted_topics: DeletedTopics::default(),
            brokers,
            unregistered_brokers: BTreeMap::new(),
            decommissioned_broker: None,
            has_lost_power: false,
            steps: Vec::new(),
        }
    }

    /// Running brokers get the other records, and the topic is deleted.
    fn delete_topic(mut self) -> Self {
        for broker in self.brokers.values_mut().filter(|broker| broker.is_running) {
            (broker.served_record_count, broker.deleted_record_count) = (None, Some(RECORDS));
        }
        self.change_metadata(|cluster| {
            cluster.write_records([RemoveTopicRecord { topic_id: topic_id("t") }])
        });
        self
    }

    fn broker(&mut self, id: i32) -> &mut ModelBroker {
        self.brokers.get_mut(&id).unwrap()
    }

    fn partition(&self) -> Option<Partition> {
        self.controller.image.partition(topic_id("t"), 0).map(|partition| partition.to_owned())
    }

    fn max_record_count(&self) -> usize {
        self.brokers.values().map(ModelBroker::record_count).max().unwrap()
    }

    fn change_metadata(&mut self, write: impl FnOnce(&mut TestCluster)) {
        let image_before = self.controller.image.clone();
        write(&mut self.controller);
        self.deleted_topics.on_batch(&image_before, &self.controller.image);
    }

    fn change_broker(
        &mut self,
        id: i32,
        plan: impl FnOnce(&TestCluster, &BrokerRegistration) -> BrokerChangePlan,
    ) {
        self.change_metadata(|cluster| {
            let plan = plan(cluster, cluster.image.broker(BrokerId(id)).unwrap());
            let decision =
                broker_changes::add_plan(Decision::answer(()), &cluster.decision_context(0), plan);
            cluster.apply_decision(decision);
        });
    }

    fn send_restore_request(&mut self, request: RestoreTopic) -> Result<Vec<PartitionIndex>> {
        let decision =
            YaktRequest::RestoreTopic(request).decide(&self.controller.decision_context(0))?;
        let YaktResponse::RestoredTopic { partitions } = decision.response.clone() else {
            panic!()
        };
        self.change_metadata(|cluster| drop(cluster.apply_decision(decision)));
        Ok(partitions)
    }

    fn can_run_step(&self, step: Step) -> bool {
        match step {
            Step::Restore | Step::Wait => true,
            Step::Strays(id) | Step::Start(id) => !self.brokers[&id].is_running,
            Step::Stop(id) | Step::Kill(id) => self.brokers[&id].is_running,
            Step::Unregister(id) => {
                self.decommissioned_broker == Some(id)
                    && !self.brokers[&id].is_running
                    && !self.unregistered_brokers.contains_key(&id)
                    && self.controller.image.replica_count(BrokerId(id)) == 0
            }
            // After the restoration, a power loss is the same as for any other topic.
            Step::PowerLoss(id) => {
                self.brokers[&id].is_running && !self.has_lost_power && self.partition().is_none()
            }
        }
    }

    fn run_step(&mut self, step: Step) {
        self.steps.push(step);
        match step {
            Step::Restore => drop(self.run_restore_command()),
            Step::Strays(id) => drop(self.run_strays_command(id, false)),
            Step::Stop(id) => {
                self.change_broker(id, |_, broker| BrokerChangePlan::shut_down(broker));
                self.stop_broker(id, true);
            }
            Step::Kill(id) => self.stop_broker(id, false),
            Step::PowerLoss(id) => {
                self.has_lost_power = true;
                let broker = self.broker(id);
                broker.deleted_record_count = broker.deleted_record_count.map(|count| count - 2);
                self.stop_broker(id, false);
            }
            Step::Start(id) => self.start_broker(id),
            Step::Unregister(id) => {
                let record = self.controller.image.broker(BrokerId(id)).unwrap().to_record();
                self.unregistered_brokers.insert(id, record);
                self.change_broker(id, |_, broker| BrokerChangePlan::unregister(broker));
            }
            Step::Wait => {
                self.controller.advance_clocks(LONG_MS);
                self.brokers
                    .values_mut()
                    .filter(|broker| broker.is_running)
                    .for_each(|broker| broker.deleted_record_count = None);
            }
        }
        self.replicate();
    }

    fn stop_broker(&mut self, id: i32, is_clean: bool) {
        self.change_broker(id, |_, broker| BrokerChangePlan::fence(broker));
        let broker = self.broker(id);
        (broker.is_running, broker.is_clean_shutdown) = (false, is_clean);
    }

    fn start_broker(&mut self, id: i32) {
        let is_clean = self.broker(id).is_clean_shutdown;
        if let Some(record) = self.unregistered_brokers.remove(&id) {
            self.change_metadata(|cluster| {
                let broker_epoch = cluster.image.end_offset();
                cluster.write_records([RegisterBrokerRecord {
                    broker_epoch,
                    incarnation_id: Uuid::from_u128(1 << 64 | broker_epoch as u128),
                    in_controlled_shutdown: false,
                    ..record
                }]);
            });
        } else {
            self.change_broker(id, |cluster, broker| {
                let broker_epoch = cluster.image.end_offset();
                let incarnation_id = Uuid::from_u128(1 << 64 | broker_epoch as u128);
                let record = RegisterBrokerRecord {
                    broker_epoch,
                    incarnation_id,
                    in_controlled_shutdown: false,
                    ..broker.to_record()
                };
                BrokerChangePlan::restart(&cluster.decision_context(0), record, is_clean)
            });
        }
        self.change_broker(id, |_, broker| BrokerChangePlan::unfence(broker));
        let is_assigned =
            self.partition().is_some_and(|partition| partition.replicas.contains(&BrokerId(id)));
        let broker = self.broker(id);
        (broker.is_running, broker.is_clean_shutdown) = (true, false);
        if !is_assigned {
            broker.stray_record_counts.extend(broker.served_record_count.take());
        }
    }

    /// Elections, and replication from the leader.
    fn replicate(&mut self) {
        self.change_metadata(|cluster| {
            let ctx = cluster.decision_context(0);
            let eligibility = LeaderEligibility::of(&ctx);
            let decision =
                periodic_tasks::elect_unclean(&ctx, &eligibility, PartitionCursor::default());
            cluster.apply_decision(decision);
        });
        let Some(partition) = self.partition() else { return };
        let running_replicas =
            partition.replicas.iter().copied().filter(|id| self.brokers[&id.0].is_running);
        let running_replicas: Vec<_> = running_replicas.collect();
        for id in &running_replicas {
            self.broker(id.0).served_record_count.get_or_insert(0);
        }
        let Some(leader) = partition.leader else { return };
        let records = self.broker(leader.0).served_record_count.unwrap();
        assert_eq!(
            records,
            self.max_record_count(),
            "the leader lacks records after {:?}",
            self.steps
        );
        for id in &running_replicas {
            self.broker(id.0).served_record_count = Some(records);
        }
        self.change_metadata(|cluster| {
            let topic = cluster.image.topic(topic_id("t")).unwrap();
            let record = LeaderEligibility::of(&cluster.decision_context(0)).change(
                topic,
                &partition,
                |change| {
                    (change.isr, change.recovering) = (running_replicas.into(), false);
                },
            );
            cluster.write_records(record);
        });
    }

    fn restore_plan(&self) -> RestorePlan {
        let selection =
            RestoreSelection { topics: vec!["t".to_owned().into()], ..RestoreSelection::default() };
        RestorePlan::of_deleted_topics(
            &self.controller.image,
            &self.deleted_topics,
            &selection,
            self.controller.now,
        )
        .unwrap()
    }

    /// `yakt restore --topic t --yes`.
    fn run_restore_command(&mut self) -> RestorePlan {
        let plan = self.restore_plan();
        for request in plan.topics.clone() {
            self.send_restore_request(request).unwrap();
        }
        let has_next_step = !plan.records_to_save.is_empty()
            || !plan.obstacles.is_empty()
            || !plan.topics_with_unknown_delay.is_empty();
        assert!(self.partition().is_some() || has_next_step, "no next step after {:?}", self.steps);
        plan
    }

    /// `yakt strays --topic t`, and its confirmation.
    fn run_strays_command(&mut self, id: i32, is_unclean_accepted: bool) -> Vec<FoundStray> {
        // Renames are synced, which takes long on a disk.
        let root = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
        write_directories(root.path(), id, self.broker(id));
        let properties =
            BTreeMap::from([("log.dirs".to_owned(), root.path().display().to_string())]);
        let disks = BrokerLogDirs::read(&properties).unwrap();
        let options = StrayOptions {
            topics: ["t".to_owned()].into(),
            should_restore_separately: false,
            is_unclean_accepted,
        };
        let image = self.controller.image.clone();
        let history = self.deleted_topics.clone();
        let now = self.controller.now;
        let planner = StrayPlanner {
            log_dirs: &disks,
            image: &image,
            deleted_topics: &history,
            options: &options,
            now,
            delete_delay_ms: None,
        };
        let strays = planner.find_strays().unwrap();
        let problems = execute_plan(&strays, &disks, &history, async |request| {
            self.send_restore_request(request)
        })
        .now_or_never();
        assert_eq!(problems, Some(Vec::new()), "{:?}", self.steps);
        read_directories(root.path(), self.broker(id));
        strays
    }

    /// Does what the commands say, starts all brokers, and checks the records.
    fn follow_command_instructions(mut self) {
        let expected = self.max_record_count();
        let mut to_visit: BTreeSet<_> = self
            .run_restore_command()
            .records_to_save
            .iter()
            .flat_map(|records| &records.running_brokers | &records.stopped_brokers)
            .collect();
        let mut compared_brokers = BTreeSet::new();
        while let Some(BrokerId(id)) = to_visit.pop_first().filter(|_| self.partition().is_none()) {
            compared_brokers.insert(BrokerId(id));
            if self.broker(id).is_running {
                self.run_step(Step::Stop(id));
            }
            if self.can_run_step(Step::Unregister(id)) {
                self.run_step(Step::Unregister(id));
            }
            self.steps.push(Step::Strays(id));
            let strays = self.run_strays_command(id, false);
            for stray in &strays {
                if let StrayState::Incomplete { others: other_brokers, .. } = &stray.state {
                    to_visit
                        .extend(other_brokers.iter().filter(|id| !compared_brokers.contains(*id)));
                }
            }
            // The manual says to try the other replicas if this one has nothing.
            if strays.is_empty() {
                to_visit.extend(
                    self.brokers
                        .keys()
                        .map(|id| BrokerId(*id))
                        .filter(|id| !compared_brokers.contains(id)),
                );
            }
        }
        if self.partition().is_none() && expected > 0 {
            let longest_replica =
                compared_brokers.iter().max_by_key(|id| self.brokers[&id.0].record_count());
            self.run_strays_command(
                longest_replica
                    .unwrap_or_else(|| panic!("no broker is named after {:?}", self.steps))
                    .0,
                true,
            );
        }
        for id in self
            .brokers
            .clone()
            .into_iter()
            .filter(|(_, broker)| !broker.is_running)
            .map(|(id, _)| id)
        {
            self.run_step(Step::Start(id));
        }
        self.run_step(Step::Wait);
        if expected > 0 {
            let leader = self.partition().and_then(|partition| partition.leader);
            let records = leader.and_then(|id| self.brokers[&id.0].served_record_count);
            assert_eq!(records, Some(expected), "{:?}", self.steps);
        }
    }

    /// All that later steps depend on.
    fn state_key(&self) -> String {
        let image = &self.controller.image;
        if let Some(Partition { replicas, isr, elr, last_known_elr, leader, .. }) = self.partition()
        {
            return format!(
                "{:?} {replicas:?} {isr:?} {elr:?} {last_known_elr:?} {leader:?}",
                self.brokers
            );
        }
        let topic = self.deleted_topics.get(topic_id("t")).unwrap();
        let remaining_replicas =
            RemainingReplicas::new(topic, &self.deleted_topics, image, self.controller.now, None);
        let broker_states = image.brokers().map(|broker| {
            (
                discriminant(&remaining_replicas.replica_files(broker.id)),
                remaining_replicas.has_restarted(broker.id),
            )
        });
        format!(
            "{:?} {:?} {}",
            self.brokers,
            broker_states.collect::<Vec<_>>(),
            self.has_lost_power
        )
    }
}

fn write_directories(root: &Path, id: i32, broker: &ModelBroker) {
    let directory_id = base64(Uuid::from_u128(1_000));
    let meta =
        format!("version=1\ncluster.id={CLUSTER_ID}\nnode.id={id}\ndirectory.id={directory_id}\n");
    fs::write(root.join("meta.properties"), meta).unwrap();
    if broker.is_clean_shutdown {
        fs::write(root.join(".kafka_cleanshutdown"), "").unwrap();
    }
    let strays = broker
        .stray_record_counts
        .iter()
        .enumerate()
        .map(|(stray_index, count)| (format!("t-0.{stray_index:032}-stray"), *count));
    let served_dir = broker.served_record_count.map(|count| ("t-0".to_owned(), count));
    let deleted_dir =
        broker.deleted_record_count.map(|count| (format!("t-0.{DIGITS}-delete"), count));
    for (name, records) in strays.chain(served_dir).chain(deleted_dir) {
        let directory = root.join(name);
        fs::create_dir(&directory).unwrap();
        let metadata = format!("version: 0\ntopic_id: {}", base64(topic_id("t")));
        fs::write(directory.join("partition.metadata"), metadata).unwrap();
        fs::write(directory.join("00000000000000000000.log"), vec![0; records]).unwrap();
    }
}

fn read_directories(root: &Path, broker: &mut ModelBroker) {
    (broker.served_record_count, broker.deleted_record_count, broker.stray_record_counts) =
        (None, None, Vec::new());
    for path in fs::read_dir(root)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|entry| entry.is_dir())
    {
        let records = fs::read(path.join("00000000000000000000.log")).unwrap().len();
        match path.to_str().unwrap().rsplit('-').next().unwrap() {
            "delete" => broker.deleted_record_count = Some(records),
            "stray" => broker.stray_record_counts.push(records),
            _ => broker.served_record_count = Some(records),
        }
    }
    broker.stray_record_counts.sort_unstable();
}

/// Visits all states that up to `steps_max` steps lead to, and returns whether there are no others.
fn explore_states(cluster: ModelCluster, steps_max: usize) -> bool {
    let broker_steps = |id| {
        [Step::Strays(id), Step::Stop(id), Step::Kill(id), Step::PowerLoss(id), Step::Start(id)]
    };
    let steps =
        cluster.brokers.keys().copied().flat_map(broker_steps).chain([Step::Restore, Step::Wait]);
    let steps: Vec<_> = steps.chain(cluster.decommissioned_broker.map(Step::Unregister)).collect();
    let mut seen_states = BTreeSet::from([cluster.state_key()]);
    let mut is_exhausted = true;
    let mut queue = VecDeque::from([(cluster, 0)]);
    while let Some((cluster, depth)) = queue.pop_front() {
        is_exhausted &= depth < steps_max;
        for step in steps.iter().filter(|step| depth < steps_max && cluster.can_run_step(**step)) {
            let mut next_cluster = cluster.clone();
            next_cluster.run_step(*step);
            if seen_states.insert(next_cluster.state_key()) {
                queue.push_back((next_cluster, depth + 1));
            }
        }
        cluster.follow_command_instructions();
    }
    println!("{} states; no others: {is_exhausted}", seen_states.len());
    is_exhausted
}

/// The length of the orders with three replicas. The environment variable `YAKT_RESTORE_STEPS` raises it.
fn max_step_count() -> usize {
    std::env::var("YAKT_RESTORE_STEPS").ok().and_then(|value| value.parse().ok()).unwrap_or(4)
}

fn cluster_with_elr() -> TestCluster {
    TestCluster::new().with_config(ConfigResource::cluster(), MIN_INSYNC_REPLICAS, "2")
}

fn cluster_without_elr() -> TestCluster {
    TestCluster::at_version(features::METADATA_VERSION_MIN)
}

/// The cluster after a deletion that follows these steps.
fn cluster_after_deletion(controller: TestCluster, replicas: i32, steps: &[Step]) -> ModelCluster {
    let mut cluster = ModelCluster::new(controller, replicas);
    steps.iter().for_each(|step| cluster.run_step(*step));
    cluster.delete_topic()
}

#[test]
fn stray_restore_keeps_single_replica_records_in_every_interleaving() {
    for controller in [cluster_with_elr, cluster_without_elr] {
        for steps_before in [&[][..], &[Step::Stop(1)], &[Step::Kill(1)]] {
            assert!(explore_states(
                cluster_after_deletion(controller(), 1, steps_before),
                usize::MAX
            ));
        }
    }
}

#[test]
#[ignore = "it takes long"]
fn stray_restore_keeps_three_replicas_records_in_every_interleaving() {
    explore_states(cluster_after_deletion(cluster_with_elr(), 3, &[]), max_step_count());
}

#[test]
#[ignore = "it takes long"]
fn offline_replica_does_not_replace_longer_ones() {
    explore_states(
        cluster_after_deletion(cluster_without_elr(), 3, &[Step::Stop(1)]),
        max_step_count(),
    );
}

#[test]
fn stray_restore_keeps_offline_replica_records_in_every_interleaving() {
    let steps_before = [Step::Stop(1), Step::Kill(2), Step::Stop(3)];
    explore_states(cluster_after_deletion(cluster_with_elr(), 3, &steps_before), max_step_count());
}

#[test]
#[ignore = "it takes long"]
fn two_replicas_keep_records_with_unclean_elections() {
    let controller = cluster_with_elr().with_config(
        ConfigResource::cluster(),
        UNCLEAN_LEADER_ELECTION_ENABLE,
        "true",
    );
    assert!(explore_states(cluster_after_deletion(controller, 2, &[]), usize::MAX));
}

/// The replica on broker 1 moves to broker 2, which has half of the records, when the topic is deleted.
fn cluster_after_deletion_during_decommission(controller: TestCluster) -> ModelCluster {
    let mut cluster = ModelCluster::new(controller, 1);
    cluster.controller.add_broker(2, None);
    let partition = cluster.partition().unwrap();
    cluster.change_metadata(|cluster| {
        let topic = cluster.image.topic(topic_id("t")).unwrap();
        let record = LeaderEligibility::of(&cluster.decision_context(0)).reassign(
            topic,
            &partition,
            &[BrokerId(2)],
        );
        cluster.write_records(record);
    });
    cluster.decommissioned_broker = Some(1);
    let mut cluster = cluster.delete_topic();
    let copy = ModelBroker {
        is_running: true,
        deleted_record_count: Some(RECORDS / 2),
        ..ModelBroker::default()
    };
    cluster.brokers.insert(2, copy);
    cluster
}

#[test]
#[ignore = "it takes long"]
fn deletion_during_a_decommission_is_undone_in_every_interleaving() {
    // The fixture's partitions have directories, which a reassignment updates only from this level on.
    let cluster_without_elr = TestCluster::at_version(features::gate::DIRECTORIES);
    for controller in [cluster_with_elr(), cluster_without_elr] {
        explore_states(cluster_after_deletion_during_decommission(controller), max_step_count());
    }
}

#[test]
fn unfinished_copy_is_not_preferred_to_an_unregistered_broker() {
    let mut cluster = cluster_after_deletion_during_decommission(cluster_with_elr());
    [Step::Stop(1), Step::Unregister(1), Step::Stop(2)]
        .into_iter()
        .for_each(|step| cluster.run_step(step));
    assert_eq!(cluster.restore_plan().records_to_save[0].stopped_brokers, [BrokerId(1)].into());
    let state = cluster.run_strays_command(2, false).remove(0).state;
    assert!(matches!(state, StrayState::Incomplete { others, .. } if others == [BrokerId(1)]));
    cluster.run_step(Step::Strays(1));
    assert_eq!(cluster.partition().unwrap().replicas, [BrokerId(1)]);
}

#[test]
fn restore_names_the_broker_whose_stop_affects_least() {
    let brokers_to_stop = |other_partitions: &[&[i32]], min_isr| {
        let mut cluster = ModelCluster::new(TestCluster::new(), 3);
        cluster.controller = cluster.controller.with_topic("other", other_partitions).with_config(
            ConfigResource::topic("other"),
            MIN_INSYNC_REPLICAS,
            min_isr,
        );
        let mut cluster = cluster.delete_topic();
        cluster.deleted_topics.note_last_state(&cluster.controller.image);
        let records = cluster.restore_plan().records_to_save.remove(0);
        let ids: Vec<_> = records.running_brokers.iter().map(|id| id.0).collect();
        (ids, records.affected_partitions.offline, records.affected_partitions.under_min_isr)
    };
    assert_eq!(brokers_to_stop(&[&[1, 2, 3]], "2"), (vec![1], 0, 0), "the leader");
    assert_eq!(brokers_to_stop(&[&[1], &[3]], "1"), (vec![2], 0, 0));
    assert_eq!(brokers_to_stop(&[&[1, 2]], "2"), (vec![3], 0, 0));
    assert_eq!(brokers_to_stop(&[&[1], &[3], &[2, 3], &[2, 1]], "2"), (vec![2], 0, 2));
    assert_eq!(brokers_to_stop(&[&[1], &[1], &[2], &[2], &[3]], "1"), (vec![3], 1, 0));
}

#[test]
fn restore_follows_the_delay_in_the_files_of_the_brokers() {
    let mut cluster = ModelCluster::new(TestCluster::new(), 2).delete_topic();
    cluster.controller.now += 10 * 60_000;
    let report_file = |cluster: &mut ModelCluster, id, delay_ms: &str| {
        let values = [(BrokerId(id), Ok([("file.delete.delay.ms", delay_ms.to_owned())].into()))];
        let files = NodeFiles { values: values.into(), ..NodeFiles::default() };
        cluster.deleted_topics.note_files(&files);
        cluster.restore_plan()
    };
    let plan = report_file(&mut cluster, 1, "60000");
    assert_eq!((plan.topics.len(), plan.brokers_with_unknown_delay), (0, [BrokerId(2)].into()));
    let plan = report_file(&mut cluster, 2, "60000");
    assert_eq!((plan.topics.len(), plan.brokers_with_unknown_delay), (1, [].into()));
    let plan = report_file(&mut cluster, 2, "3600000");
    assert!(plan.topics.is_empty(), "an empty topic would hide the records");
    assert_eq!(plan.records_to_save[0].running_brokers, [BrokerId(2)].into());
}
