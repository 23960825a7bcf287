//! An outage of one partition for tests: brokers fail, return and answer, and the history follows the records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kafka_protocol::messages::assign_replicas_to_dirs_request::{
    DirectoryData, PartitionData, TopicData,
};
use kafka_protocol::messages::{AssignReplicasToDirsRequest, ElectLeadersRequest};

use super::election_plan::{ElectCursor, ElectRequest, PartitionElection};
use super::pending_election::PendingElection;
use crate::base::features::{ELR_VERSION, METADATA_VERSION_DEFAULT};
use crate::base::ids::{BrokerEpoch, BrokerId, Epoch, Uuid};
use crate::image::{PartitionCursor, PartitionView};
use crate::records::RegisterBrokerRecord;
use crate::records::batch::Batch;
use crate::rules::brokers::broker_changes;
use crate::rules::elections::leader_eligibility::LeaderEligibility;
use crate::rules::elections::replica_logs::isr_history::IsrHistory;
use crate::rules::elections::replica_logs::log_search::{DivergingEpoch, LogSearch};
use crate::rules::elections::replica_logs::{LogQuery, QueryFailure, QueryResult};
use crate::rules::test_cluster::{TestCluster, directory_id, raw_ids, topic_id};
use crate::rules::{BrokerChangePlan, Decision, periodic_tasks};

/// What a broker does with a query.
#[derive(Clone, Copy, Debug)]
pub(super) enum Replica {
    /// It has a log with this start offset, and with these epochs, each with its end offset.
    Log(i64, &'static [(Epoch, i64)]),
    /// It has such a log, and it knows that all its records are committed.
    CommittedLog(i64, &'static [(Epoch, i64)]),
    /// It answers as `Log`, after it has forgotten a deletion of records.
    LogWithOldStart(i64, &'static [(Epoch, i64)]),
    /// It has a log without records and epochs at this offset.
    Empty(i64),
    Fails,
    Refuses,
    /// No response and no error arrives.
    Hangs,
}

/// The partition `a-0`.
pub(super) struct Outage {
    pub(super) cluster: TestCluster,
    replicas: BTreeMap<BrokerId, Replica>,
    batches: Vec<Batch>,
    ended_processes: BTreeSet<(BrokerId, BrokerEpoch)>,
}

/// Runs the test with and without ELR, on a partition that has these replicas and is still online.
pub(super) fn with_partition(replicas: &[i32], test: impl Fn(Outage)) {
    for elr in [0, 1] {
        let cluster = TestCluster::new().with_feature(ELR_VERSION, elr).with_brokers(3);
        let mut cluster = cluster.with_topic("a", &[replicas]);
        cluster.soft_state.replica_logs = Some(Arc::default());
        let (replicas, batches, ended_processes) = Default::default();
        test(Outage { cluster, replicas, batches, ended_processes });
    }
}

/// Works like `with_partition`, but after brokers 1, 2 and 3 have lost power in this order. They have led the epochs 0, 1 and 2.
pub(super) fn with_outage(test: impl Fn(Outage)) {
    with_partition(&[1, 2, 3], |mut outage| {
        (1..=3).for_each(|id| outage.fence(id));
        test(outage);
    });
}

impl Outage {
    pub(super) fn run_plan(&mut self, plan: BrokerChangePlan) {
        let ctx = self.cluster.decision_context(0);
        let decision = broker_changes::add_plan(Decision::answer(()), &ctx, plan);
        self.cluster.apply_decision(decision);
    }

    pub(super) fn fence(&mut self, id: i32) {
        self.run_plan(BrokerChangePlan::fence(self.cluster.image.broker(BrokerId(id)).unwrap()));
    }

    pub(super) fn unfence(&mut self, id: i32) {
        self.run_plan(BrokerChangePlan::unfence(self.cluster.image.broker(BrokerId(id)).unwrap()));
    }

    /// The process of the broker ends, and crash detection sees that its host runs.
    pub(super) fn kill(&mut self, id: i32) {
        self.kill_without_fence(id);
        self.fence(id);
    }

    pub(super) fn kill_without_fence(&mut self, id: i32) {
        let broker = self.cluster.image.broker(BrokerId(id)).unwrap();
        self.ended_processes.insert((broker.id, broker.epoch));
    }

    /// Registers a new process of the broker, which assigns its replica to this directory and is unfenced.
    pub(super) fn start_in(&mut self, id: i32, dir: Uuid, is_clean: bool, replica: Replica) {
        self.register(id, dir, is_clean);
        self.assign_directory(id, dir);
        self.unfence(id);
        self.set_replica(id, replica);
    }

    pub(super) fn register(&mut self, id: i32, dir: Uuid, is_clean: bool) {
        let epoch = self.cluster.image.end_offset();
        let record = RegisterBrokerRecord {
            broker_id: BrokerId(id),
            incarnation_id: Uuid::from_u128(50_000 + epoch as u128),
            broker_epoch: epoch,
            fenced: true,
            log_dirs: vec![dir],
            ..RegisterBrokerRecord::default()
        };
        self.run_plan(BrokerChangePlan::restart(
            &self.cluster.decision_context(0),
            record,
            is_clean,
        ));
    }

    /// The broker assigns its replica to this directory, in the epoch that is registered.
    pub(super) fn assign_directory(&mut self, id: i32, dir: Uuid) {
        let epoch = self.cluster.image.broker(BrokerId(id)).unwrap().epoch;
        let topic = TopicData::default()
            .with_topic_id(topic_id("a"))
            .with_partitions(vec![PartitionData::default()]);
        let request = AssignReplicasToDirsRequest::default()
            .with_broker_id(BrokerId(id))
            .with_broker_epoch(epoch)
            .with_directories(vec![DirectoryData::default().with_id(dir).with_topics(vec![topic])]);
        assert_eq!(self.cluster.send_request(&request, 0).error_code, 0);
    }

    pub(super) fn start(&mut self, id: i32, replica: Replica) {
        self.start_in(id, directory_id(id), false, replica);
    }

    pub(super) fn start_with_new_disk(&mut self, id: i32) {
        self.start_in(id, directory_id(id + 10), false, Replica::Empty(0));
    }

    pub(super) fn set_replica(&mut self, id: i32, replica: Replica) {
        self.replicas.insert(BrokerId(id), replica);
    }

    pub(super) fn view(&self) -> PartitionView<'_> {
        self.cluster.image.partition(topic_id("a"), 0).unwrap()
    }

    /// The leader after this time.
    pub(super) fn leader_after(&mut self, ms: i64) -> Option<i32> {
        self.query_brokers();
        self.cluster.advance_clocks(ms);
        self.leader()
    }

    /// The leader after the queries and the periodic task.
    pub(super) fn leader(&mut self) -> Option<i32> {
        self.query_brokers();
        let ctx = self.cluster.decision_context(0);
        let decision = periodic_tasks::elect_leaderless(
            &ctx,
            &LeaderEligibility::of(&ctx),
            PartitionCursor::default(),
        );
        self.cluster.apply_decision(decision);
        self.view().leader().map(|leader| leader.0)
    }

    /// The leader after Kafka's periodic check for unclean elections.
    pub(super) fn leader_after_periodic_check(&mut self) -> Option<i32> {
        let ctx = self.cluster.decision_context(0);
        let decision = periodic_tasks::elect_unclean(
            &ctx,
            &LeaderEligibility::of(&ctx),
            PartitionCursor::default(),
        );
        self.cluster.apply_decision(decision);
        self.cluster.soft_state.unclean_checks.note(&self.cluster.image, self.cluster.now);
        self.leader()
    }

    /// The brokers that the status names.
    pub(super) fn awaited_brokers(&self) -> Vec<i32> {
        let ctx = self.cluster.decision_context(0);
        raw_ids(&PendingElection::of(&ctx, &LeaderEligibility::of(&ctx), self.view()).named)
    }

    /// Returns the error code of the request.
    pub(super) fn request_unclean_election(&mut self) -> i16 {
        self.query_brokers();
        let request =
            ElectLeadersRequest::default().with_election_type(1).with_topic_partitions(None);
        self.cluster.send_request(&request, 2).error_code
    }

    /// `yakt elect`.
    pub(super) fn elect(&mut self, broker: Option<i32>, elects: bool) -> PartitionElection {
        self.query_brokers();
        let request = ElectRequest { broker, ..ElectRequest::default() };
        let ctx = self.cluster.decision_context(0);
        let decision = request.decide_slice(&ctx, &ElectCursor::default(), elects).unwrap();
        self.cluster.apply_decision(decision).report.partitions.remove(0)
    }

    /// Does the work of `node/replica_log_queries.rs`.
    fn query_brokers(&mut self) {
        let records = self.cluster.take_raw_records();
        let TestCluster { image, soft_state, quorum, now, ticks, .. } = &mut self.cluster;
        let offset = image.end_offset() - records.len() as i64;
        let batch = Batch::build(offset, quorum.epoch, *now, METADATA_VERSION_DEFAULT, &records);
        self.batches.extend((!records.is_empty()).then(|| batch.unwrap()));
        let Some(logs) = soft_state.replica_logs.as_mut().map(Arc::make_mut) else { return };
        let mut history = IsrHistory::new(image, 0);
        self.batches.iter().for_each(|batch| _ = history.add_batch(batch));
        history.set_ended_processes(self.ended_processes.clone());
        logs.history = Arc::new(history);
        for _ in 0..self.replicas.len() {
            for (broker, queries) in logs.all_due_queries(image, *ticks) {
                let result = self.replicas.get(&broker).and_then(|it| it.answer(&queries[0]));
                logs.add_results(image, broker, result.map(|it| (queries[0], it)), *ticks);
            }
        }
    }
}

impl Replica {
    fn answer(self, query: &LogQuery) -> Option<QueryResult> {
        let (log_start_offset, epochs) = match self {
            Self::Log(start, epochs)
            | Self::CommittedLog(start, epochs)
            | Self::LogWithOldStart(start, epochs) => (start, epochs),
            Self::Empty(offset) => (offset, &[][..]),
            Self::Fails => return Some(Err(QueryFailure::failed("it responds with an error"))),
            Self::Refuses => return Some(Err(QueryFailure::refused("it has no listener"))),
            Self::Hangs => return None,
        };
        let start_epoch =
            epochs.first().filter(|_| !matches!(self, Self::LogWithOldStart(..))).map(|it| it.0);
        let end_offset = epochs.last().map_or(log_start_offset, |it| it.1);
        let is_committed = matches!(self, Self::CommittedLog(..));
        let high_watermark = if is_committed { end_offset } else { log_start_offset };
        let mut search = LogSearch::new(query, (log_start_offset, start_epoch), end_offset);
        while let Some(requested) = search.next_epoch() {
            let (epoch, end_offset) = epochs
                .iter()
                .rfind(|(epoch, _)| *epoch <= requested)
                .map_or((requested, log_start_offset), |it| *it);
            let is_in_range = epochs.last().is_some_and(|(last, _)| requested <= *last);
            let response = DivergingEpoch { epoch, end_offset, log_start_offset, high_watermark };
            search.note_response(is_in_range.then_some(response));
        }
        Some(Ok(search.into_log()))
    }
}
