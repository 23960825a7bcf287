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
use crate::features;
use crate::ids::{BrokerId, ConfigResource, Millis, Uuid, base64};
use crate::image::{BrokerRegistration, Partition, PartitionCursor};
use crate::records::{RegisterBrokerRecord, RemoveTopicRecord};
use crate::rules::configs::{MIN_INSYNC_REPLICAS, UNCLEAN_LEADER_ELECTION_ENABLE};
use crate::rules::leader_eligibility::LeaderEligibility;
use crate::rules::test_cluster::{CLUSTER_ID, TestCluster, topic_id};
use crate::rules::{BrokerChangePlan, Decision, broker_changes, periodic_tasks};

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
    /// Running brokers remove the directories that end in `-delete`.
    Wait,
}

/// A broker with the number of records in each of its directories.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct ModelBroker {
    is_running: bool,
    is_clean: bool,
    served: Option<usize>,
    deleted: Option<usize>,
    strays: Vec<usize>,
}

impl ModelBroker {
    fn records(&self) -> usize {
        self.served.into_iter().chain(self.deleted).chain(self.strays.clone()).max().unwrap_or(0)
    }
}

struct ModelCluster {
    controller: TestCluster,
    history: DeletedTopics,
    brokers: BTreeMap<i32, ModelBroker>,
    has_lost_power: bool,
    steps: Vec<Step>,
}

impl Clone for ModelCluster {
    fn clone(&self) -> Self {
        let mut controller = TestCluster::new();
        controller.image = self.controller.image.clone();
        controller.now = self.controller.now;
        let Self { history, brokers, has_lost_power, steps, .. } = self;
        Self {
            controller,
            history: history.clone(),
            brokers: brokers.clone(),
            has_lost_power: *has_lost_power,
            steps: steps.clone(),
        }
    }
}

impl ModelCluster {
    /// A topic with a replica on each broker, with half of its records.
    fn new(controller: TestCluster, replicas: i32) -> Self {
        let ids: Vec<_> = (1..=replicas).collect();
        let controller = controller.brokers(replicas).topic("t", &[&ids]);
        let broker =
            ModelBroker { is_running: true, served: Some(RECORDS / 2), ..ModelBroker::default() };
        let brokers = ids.iter().map(|id| (*id, broker.clone())).collect();
        Self {
            controller,
            history: DeletedTopics::default(),
            brokers,
            has_lost_power: false,
            steps: Vec::new(),
        }
    }

    /// Running brokers get the other records, and the topic is deleted.
    fn delete(mut self) -> Self {
        for broker in self.brokers.values_mut().filter(|broker| broker.is_running) {
            (broker.served, broker.deleted) = (None, Some(RECORDS));
        }
        self.change(|cluster| cluster.write([RemoveTopicRecord { topic_id: topic_id("t") }]));
        self
    }

    fn broker(&mut self, id: i32) -> &mut ModelBroker {
        self.brokers.get_mut(&id).unwrap()
    }

    fn partition(&self) -> Option<Partition> {
        self.controller.image.partition(topic_id("t"), 0).map(|partition| partition.to_owned())
    }

    fn most_records(&self) -> usize {
        self.brokers.values().map(ModelBroker::records).max().unwrap()
    }

    fn change(&mut self, write: impl FnOnce(&mut TestCluster)) {
        let before = self.controller.image.clone();
        write(&mut self.controller);
        self.history.observe(&before, &self.controller.image);
    }

    fn change_broker(
        &mut self,
        id: i32,
        plan: impl FnOnce(&TestCluster, &BrokerRegistration) -> BrokerChangePlan,
    ) {
        self.change(|cluster| {
            let plan = plan(cluster, cluster.image.broker(BrokerId(id)).unwrap());
            let decision = broker_changes::add_plan(Decision::answer(()), &cluster.ctx(0), plan);
            cluster.apply(decision);
        });
    }

    fn send(&mut self, request: RestoreTopic) -> Result<Vec<PartitionIndex>> {
        let decision = YaktRequest::RestoreTopic(request).decide(&self.controller.ctx(0))?;
        let YaktResponse::RestoredTopic { partitions } = decision.response.clone() else {
            panic!()
        };
        self.change(|cluster| drop(cluster.apply(decision)));
        Ok(partitions)
    }

    fn is_possible(&self, step: Step) -> bool {
        match step {
            Step::Restore | Step::Wait => true,
            Step::Strays(id) | Step::Start(id) => !self.brokers[&id].is_running,
            Step::Stop(id) | Step::Kill(id) => self.brokers[&id].is_running,
            // After the restoration, a power loss is the same as for any other topic.
            Step::PowerLoss(id) => {
                self.brokers[&id].is_running && !self.has_lost_power && self.partition().is_none()
            }
        }
    }

    fn run(&mut self, step: Step) {
        self.steps.push(step);
        match step {
            Step::Restore => drop(self.restore()),
            Step::Strays(id) => drop(self.strays(id, false)),
            Step::Stop(id) => {
                self.change_broker(id, |_, broker| BrokerChangePlan::shut_down(broker));
                self.stop_broker(id, true);
            }
            Step::Kill(id) => self.stop_broker(id, false),
            Step::PowerLoss(id) => {
                self.has_lost_power = true;
                let broker = self.broker(id);
                broker.deleted = broker.deleted.map(|count| count - 2);
                self.stop_broker(id, false);
            }
            Step::Start(id) => self.start(id),
            Step::Wait => {
                self.controller.advance_ms(LONG_MS);
                self.brokers
                    .values_mut()
                    .filter(|broker| broker.is_running)
                    .for_each(|broker| broker.deleted = None);
            }
        }
        self.replicate();
    }

    fn stop_broker(&mut self, id: i32, is_clean: bool) {
        self.change_broker(id, |_, broker| BrokerChangePlan::fence(broker));
        let broker = self.broker(id);
        (broker.is_running, broker.is_clean) = (false, is_clean);
    }

    fn start(&mut self, id: i32) {
        let is_clean = self.broker(id).is_clean;
        self.change_broker(id, |cluster, broker| {
            let broker_epoch = cluster.image.end_offset();
            let incarnation_id = Uuid::from_u128(1 << 64 | broker_epoch as u128);
            let record = RegisterBrokerRecord {
                broker_epoch,
                incarnation_id,
                in_controlled_shutdown: false,
                ..broker.to_record()
            };
            BrokerChangePlan::restart(&cluster.ctx(0), record, is_clean)
        });
        self.change_broker(id, |_, broker| BrokerChangePlan::unfence(broker));
        let is_assigned =
            self.partition().is_some_and(|partition| partition.replicas.contains(&BrokerId(id)));
        let broker = self.broker(id);
        (broker.is_running, broker.is_clean) = (true, false);
        if !is_assigned {
            broker.strays.extend(broker.served.take());
        }
    }

    /// Elections, and replication from the leader.
    fn replicate(&mut self) {
        self.change(|cluster| {
            let decision =
                periodic_tasks::elect_unclean(&cluster.ctx(0), PartitionCursor::default());
            cluster.apply(decision);
        });
        let Some(partition) = self.partition() else { return };
        let running =
            partition.replicas.iter().copied().filter(|id| self.brokers[&id.0].is_running);
        let running: Vec<_> = running.collect();
        for id in &running {
            self.broker(id.0).served.get_or_insert(0);
        }
        let Some(leader) = partition.leader else { return };
        let records = self.broker(leader.0).served.unwrap();
        assert_eq!(records, self.most_records(), "the leader lacks records after {:?}", self.steps);
        for id in &running {
            self.broker(id.0).served = Some(records);
        }
        self.change(|cluster| {
            let topic = cluster.image.topic(topic_id("t")).unwrap();
            let record =
                LeaderEligibility::of(&cluster.ctx(0)).change(topic, &partition, |change| {
                    (change.isr, change.recovering) = (running.into(), false);
                });
            cluster.write(record);
        });
    }

    fn restore_plan(&self) -> RestorePlan {
        let selection = RestoreSelection {
            topics: Some(["t".to_owned()].into()),
            ..RestoreSelection::default()
        };
        RestorePlan::from_history(
            &self.controller.image,
            &self.history,
            &selection,
            self.controller.now,
        )
        .unwrap()
    }

    /// `yakt restore --topic t --yes`.
    fn restore(&mut self) -> RestorePlan {
        let plan = self.restore_plan();
        for request in plan.topics.clone() {
            self.send(request).unwrap();
        }
        let has_next_step = !plan.to_save.is_empty() || !plan.obstacles.is_empty();
        assert!(self.partition().is_some() || has_next_step, "no next step after {:?}", self.steps);
        plan
    }

    /// `yakt strays --topic t`, and its confirmation.
    fn strays(&mut self, id: i32, is_unclean_accepted: bool) -> Vec<FoundStray> {
        // Renames are synced, which takes long on a disk.
        let root = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
        write_directories(root.path(), id, self.broker(id));
        let properties =
            BTreeMap::from([("log.dirs".to_owned(), root.path().display().to_string())]);
        let disks = BrokerLogDirs::read(&properties).unwrap();
        let options = StrayOptions {
            topics: ["t".to_owned()].into(),
            is_separate: false,
            is_unclean_accepted,
        };
        let image = self.controller.image.clone();
        let history = self.history.clone();
        let now = self.controller.now;
        let planner = StrayPlanner {
            disks: &disks,
            image: &image,
            history: &history,
            options: &options,
            now,
            delay_in_file: None,
        };
        let strays = planner.find().unwrap();
        let problems =
            execute(&strays, &disks, &history, async |request| self.send(request)).now_or_never();
        assert_eq!(problems, Some(Vec::new()), "{:?}", self.steps);
        read_directories(root.path(), self.broker(id));
        strays
    }

    /// Does what the commands say, starts all brokers, and checks the records.
    fn follow_messages(mut self) {
        let expected = self.most_records();
        let mut to_visit: BTreeSet<_> = self
            .restore()
            .to_save
            .iter()
            .flat_map(|records| &records.running | &records.stopped)
            .collect();
        let mut compared = BTreeSet::new();
        while let Some(BrokerId(id)) = to_visit.pop_first().filter(|_| self.partition().is_none()) {
            compared.insert(BrokerId(id));
            if self.broker(id).is_running {
                self.run(Step::Stop(id));
            }
            self.steps.push(Step::Strays(id));
            let strays = self.strays(id, false);
            for stray in &strays {
                if let StrayState::Incomplete { others, .. } = &stray.state {
                    to_visit.extend(others.iter().filter(|id| !compared.contains(*id)));
                }
            }
            // The manual says to try the other replicas if this one has nothing.
            if strays.is_empty() {
                to_visit.extend(
                    self.brokers.keys().map(|id| BrokerId(*id)).filter(|id| !compared.contains(id)),
                );
            }
        }
        if self.partition().is_none() && expected > 0 {
            let longest = compared.iter().max_by_key(|id| self.brokers[&id.0].records());
            self.strays(
                longest.unwrap_or_else(|| panic!("no broker is named after {:?}", self.steps)).0,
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
            self.run(Step::Start(id));
        }
        self.run(Step::Wait);
        if expected > 0 {
            let leader = self.partition().and_then(|partition| partition.leader);
            let records = leader.and_then(|id| self.brokers[&id.0].served);
            assert_eq!(records, Some(expected), "{:?}", self.steps);
        }
    }

    /// All that later steps depend on.
    fn key(&self) -> String {
        let image = &self.controller.image;
        if let Some(Partition { replicas, isr, elr, last_known_elr, leader, .. }) = self.partition()
        {
            return format!(
                "{:?} {replicas:?} {isr:?} {elr:?} {last_known_elr:?} {leader:?}",
                self.brokers
            );
        }
        let topic = self.history.get(topic_id("t")).unwrap();
        let remaining =
            RemainingReplicas::new(topic, &self.history, image, self.controller.now, None);
        let known = image.brokers().map(|broker| {
            (discriminant(&remaining.files(broker.id)), remaining.has_restarted(broker.id))
        });
        format!("{:?} {:?} {}", self.brokers, known.collect::<Vec<_>>(), self.has_lost_power)
    }
}

fn write_directories(root: &Path, id: i32, broker: &ModelBroker) {
    let directory_id = base64(Uuid::from_u128(1_000));
    let meta =
        format!("version=1\ncluster.id={CLUSTER_ID}\nnode.id={id}\ndirectory.id={directory_id}\n");
    fs::write(root.join("meta.properties"), meta).unwrap();
    if broker.is_clean {
        fs::write(root.join(".kafka_cleanshutdown"), "").unwrap();
    }
    let strays =
        broker.strays.iter().enumerate().map(|(n, count)| (format!("t-0.{n:032}-stray"), *count));
    let served = broker.served.map(|count| ("t-0".to_owned(), count));
    let deleted = broker.deleted.map(|count| (format!("t-0.{DIGITS}-delete"), count));
    for (name, records) in strays.chain(served).chain(deleted) {
        let directory = root.join(name);
        fs::create_dir(&directory).unwrap();
        let metadata = format!("version: 0\ntopic_id: {}", base64(topic_id("t")));
        fs::write(directory.join("partition.metadata"), metadata).unwrap();
        fs::write(directory.join("00000000000000000000.log"), vec![0; records]).unwrap();
    }
}

fn read_directories(root: &Path, broker: &mut ModelBroker) {
    (broker.served, broker.deleted, broker.strays) = (None, None, Vec::new());
    for path in fs::read_dir(root)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|entry| entry.is_dir())
    {
        let records = fs::read(path.join("00000000000000000000.log")).unwrap().len();
        match path.to_str().unwrap().rsplit('-').next().unwrap() {
            "delete" => broker.deleted = Some(records),
            "stray" => broker.strays.push(records),
            _ => broker.served = Some(records),
        }
    }
    broker.strays.sort_unstable();
}

/// Visits all states that up to `steps_max` steps lead to, and returns whether there are no others.
fn explore(cluster: ModelCluster, steps_max: usize) -> bool {
    let broker_steps = |id| {
        [Step::Strays(id), Step::Stop(id), Step::Kill(id), Step::PowerLoss(id), Step::Start(id)]
    };
    let steps =
        cluster.brokers.keys().copied().flat_map(broker_steps).chain([Step::Restore, Step::Wait]);
    let steps: Vec<_> = steps.collect();
    let mut seen = BTreeSet::from([cluster.key()]);
    let mut is_exhausted = true;
    let mut queue = VecDeque::from([(cluster, 0)]);
    while let Some((cluster, depth)) = queue.pop_front() {
        is_exhausted &= depth < steps_max;
        for step in steps.iter().filter(|step| depth < steps_max && cluster.is_possible(**step)) {
            let mut next = cluster.clone();
            next.run(*step);
            if seen.insert(next.key()) {
                queue.push_back((next, depth + 1));
            }
        }
        cluster.follow_messages();
    }
    println!("{} states; no others: {is_exhausted}", seen.len());
    is_exhausted
}

/// The length of the orders with three replicas. The environment variable `YAKT_RESTORE_STEPS` raises it.
fn steps_max() -> usize {
    std::env::var("YAKT_RESTORE_STEPS").ok().and_then(|value| value.parse().ok()).unwrap_or(4)
}

fn with_elr() -> TestCluster {
    TestCluster::new().config(ConfigResource::cluster(), MIN_INSYNC_REPLICAS, "2")
}

fn without_elr() -> TestCluster {
    TestCluster::at_version(features::METADATA_VERSION_MIN)
}

/// The cluster after a deletion that follows these steps.
fn deleted_after(controller: TestCluster, replicas: i32, steps: &[Step]) -> ModelCluster {
    let mut cluster = ModelCluster::new(controller, replicas);
    steps.iter().for_each(|step| cluster.run(*step));
    cluster.delete()
}

#[test]
fn one_replica_keeps_its_records_in_every_order() {
    for controller in [with_elr, without_elr] {
        for before in [&[][..], &[Step::Stop(1)], &[Step::Kill(1)]] {
            assert!(explore(deleted_after(controller(), 1, before), usize::MAX));
        }
    }
}

#[test]
fn three_replicas_keep_their_records_in_every_order() {
    explore(deleted_after(with_elr(), 3, &[]), steps_max());
}

#[test]
fn offline_replica_does_not_replace_longer_ones() {
    explore(deleted_after(without_elr(), 3, &[Step::Stop(1)]), steps_max());
}

#[test]
fn offline_replicas_keep_records_in_every_order() {
    let before = [Step::Stop(1), Step::Kill(2), Step::Stop(3)];
    explore(deleted_after(with_elr(), 3, &before), steps_max());
}

#[test]
fn two_replicas_keep_records_with_unclean_elections() {
    let controller =
        with_elr().config(ConfigResource::cluster(), UNCLEAN_LEADER_ELECTION_ENABLE, "true");
    assert!(explore(deleted_after(controller, 2, &[]), usize::MAX));
}
