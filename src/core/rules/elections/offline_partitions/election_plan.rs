//! `yakt elect` and `/v1/elect`: elections that an operator requests for partitions without a leader, and their report.
//!
//! The candidates and the best of them are those of an unclean election. Only the active controller knows the ends of the logs,
//! so the plan is made in decisions too, a slice of the partitions in each.

use std::collections::BTreeSet;

use kafka_protocol::error::ResponseError;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::pending_election::PendingElection;
use super::possible_loss::PossibleLoss;
use super::{Candidate, Candidates, ElectionOutcome, UncleanElection, replica_answers};
use crate::base::ids::{ApiKey, BrokerId, Millis, PartitionIndex};
use crate::base::refusal::{self, Refusal, invalid_request};
use crate::image::{Image, PartitionView};
use crate::records::{PartitionChangeRecord, Record};
use crate::rules::access::authorize::{AclOperation, AclResource, RequestAuthorizer};
use crate::rules::elections::leader_eligibility::LeaderEligibility;
use crate::rules::elections::partition_change::Election;
use crate::rules::{Decision, DecisionContext, RECORDS_PER_DECISION_MAX};

/// Most partitions that a report lists. Its numbers count all.
const LISTED_MAX: usize = 1_000;
/// Most topics, and most partitions, that a request names.
const NAMED_MAX: usize = 1_000;
/// Most partitions that one decision looks at. Of these, at most [`RECORDS_PER_DECISION_MAX`] are offline.
const SCANNED_MAX: usize = 100_000;
/// The text of each partition begins so if a changed directory keeps it offline.
pub const CHANGED_DIRECTORY_TEXT: &str = "A replica with a new log directory has its records if its files were moved \
    there, and is empty otherwise. The others delete what the leader lacks, so find out which broker has the records.";

/// Selects partitions without a leader, and their new leader. A leader refuses an option that it does not know.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ElectRequest {
    /// The topics; all if there are none.
    pub topics: BTreeSet<String>,
    /// The partitions of the only topic; all if there are none.
    pub partitions: BTreeSet<PartitionIndex>,
    /// The broker to elect instead of the best running replica.
    pub broker: Option<i32>,
    /// Whether the leaders are elected, and not only planned.
    pub elects: bool,
}

/// The selected partitions that had no leader, and their elections.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ElectReport {
    /// Whether the leaders were elected; false for a plan.
    pub is_elected: bool,
    /// Number of selected partitions that had no leader.
    pub offline_count: usize,
    /// Number of those that get a leader.
    pub leader_count: usize,
    /// Number of those whose new leader may lack acknowledged records that another replica has.
    pub at_risk_count: usize,
    /// Up to 1,000 of the partitions, by name. Topics that the caller may not describe are left out.
    pub partitions: Vec<PartitionElection>,
}

/// The election of one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PartitionElection {
    /// The name of its topic.
    pub topic: String,
    /// Its index.
    pub partition: i32,
    /// Its replicas.
    pub candidates: Vec<ElectionCandidate>,
    /// The brokers that an automatic election waits for.
    pub waits_for: Vec<i32>,
    /// What it waits for: `answers`, `brokers`, `log_directories`, `unclean_election`, `decision`, or an `election` that is due.
    #[serde(default)]
    pub wait: String,
    /// The most milliseconds until that wait ends; null if it has no time limit.
    #[serde(default)]
    pub wait_ms: Option<i64>,
    /// That wait and its end, in sentences.
    #[serde(default)]
    pub wait_text: String,
    /// The new leader; null if the partition stays offline.
    pub leader: Option<i32>,
    /// Whether the new leader may lack acknowledged records that another replica has.
    pub is_at_risk: bool,
    /// The most offsets by which a better log that is known is longer than the leader's.
    pub offsets_lost: i64,
    /// What can be lost, or why the partition stays offline.
    pub text: String,
    /// Whether it stays offline until a broker is named, because a replica has a new log directory.
    #[serde(default)]
    pub needs_broker: bool,
}

/// A replica of a partition without a leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ElectionCandidate {
    /// The id of its broker.
    pub broker: i32,
    /// Whether the broker is up and the log directory online.
    pub is_running: bool,
    /// Whether the replica is in another log directory than before. Its log was moved there, or created again.
    pub has_new_directory: bool,
    /// Whether it is known to have all acknowledged records.
    pub is_complete: bool,
    /// Whether it was the last leader.
    pub is_last_leader: bool,
    /// The start offset of its log; null if it has not reported one.
    pub start_offset: Option<i64>,
    /// The end offset of its log; null if it has not reported one.
    pub end_offset: Option<i64>,
    /// The leader epoch of its last record; null if that is not known.
    pub last_epoch: Option<i32>,
    /// When it left the ISR at the latest, in milliseconds since 1970; null if it is in the ISR, or if that is not known.
    pub left_isr_ms: Option<Millis>,
    /// Why it has not reported its log although it runs.
    pub error: Option<String>,
}

/// Where a slice begins: a topic and a partition.
pub type ElectCursor = (String, PartitionIndex);

/// The result of one decision.
#[derive(Debug, Default)]
pub struct ElectSlice {
    pub report: ElectReport,
    /// Whether a running replica has yet to report its log.
    pub is_pending: bool,
    /// `None` after the last slice.
    pub next: Option<ElectCursor>,
}

impl ElectReport {
    /// Adds the report of the next slice.
    pub fn append(&mut self, slice: Self) {
        self.offline_count += slice.offline_count;
        self.leader_count += slice.leader_count;
        self.at_risk_count += slice.at_risk_count;
        self.partitions.extend(slice.partitions);
        self.partitions.truncate(LISTED_MAX);
    }
}

impl ElectRequest {
    /// Plans the elections of one slice, and with `elects` also writes them.
    pub fn decide_slice(
        &self,
        ctx: &DecisionContext<'_>,
        from: &ElectCursor,
        elects: bool,
    ) -> Result<Decision<ElectSlice>, Refusal> {
        let authorizer = RequestAuthorizer::of(&ctx.view, ApiKey::ListOffsets);
        let may_describe =
            |topic: &str| authorizer.may_also(AclOperation::Describe, AclResource::Topic(topic));
        // A later slice must not fail because a topic was deleted meanwhile.
        if from.0.is_empty() {
            self.validate(ctx.image, &may_describe)?;
        }
        let (mut slice, mut records) = (ElectSlice::default(), Vec::new());
        for (scanned_count, view) in self.partitions_from(ctx.image, from).enumerate() {
            let report = &mut slice.report;
            if scanned_count == SCANNED_MAX || report.offline_count == RECORDS_PER_DECISION_MAX {
                slice.next = Some((view.topic_name().to_owned(), view.index()));
                break;
            }
            let is_selected = self.partitions.is_empty() || self.partitions.contains(&view.index());
            if view.leader().is_some() || !is_selected {
                continue;
            }
            let partition = view.to_owned();
            let answers = replica_answers(ctx, &partition);
            let candidates = Candidates::of(ctx, &LeaderEligibility::of(ctx), &partition, &answers);
            let kafkas_rules = LeaderEligibility::of(ctx).without_comparison();
            let record =
                kafkas_rules.change(view.topic(), &partition, |it| it.election = Election::Unclean);
            let outcome = match record.map(|it| BrokerId(it.leader)).filter(|it| it.0 >= 0) {
                Some(broker) if candidates.find(broker).is_some_and(|it| it.is_complete) => {
                    ElectionOutcome::Leader(broker)
                }
                broker => candidates.elect(broker, UncleanElection::Command),
            };
            slice.is_pending |= matches!(outcome, ElectionOutcome::LimitedWait(_));
            let choice = self.choose_leader(&candidates, &outcome).and_then(|leader| {
                let record =
                    elect_replica(ctx, view, leader).ok_or(Obstacle::NotRunning(leader))?;
                records.extend(elects.then(|| Record::from(record)));
                Ok((leader, PossibleLoss::of(&candidates, leader)))
            });
            report.offline_count += 1;
            report.leader_count += usize::from(choice.is_ok());
            report.at_risk_count += usize::from(is_at_risk(&choice));
            if report.partitions.len() < LISTED_MAX && may_describe(view.topic_name()) {
                let pending = PendingElection::of(ctx, &LeaderEligibility::of(ctx), view);
                report.partitions.push(describe_election(view, &candidates, &pending, &choice));
            }
        }
        Ok(Decision::write(records, slice))
    }

    fn validate(&self, image: &Image, may_describe: &dyn Fn(&str) -> bool) -> Result<(), Refusal> {
        if self.topics.len().max(self.partitions.len()) > NAMED_MAX {
            let text = format!("A request can name at most {NAMED_MAX} topics or partitions.");
            return Err(invalid_request(text));
        }
        if !self.partitions.is_empty() && self.topics.len() != 1 {
            return Err(invalid_request("A request that names partitions must name one topic."));
        }
        if let Some(id) = self.broker.filter(|id| image.broker(BrokerId(*id)).is_none()) {
            let text = format!("Broker {id} is not registered.");
            return Err(Refusal::new(ResponseError::BrokerIdNotRegistered, text));
        }
        for name in &self.topics {
            // ElectLeaders needs no permission on topics, but a plan must not show which of them exist.
            if !self.elects && !may_describe(name) {
                let text = format!("The plan needs the operation Describe on topic {name}.");
                return Err(Refusal::new(ResponseError::TopicAuthorizationFailed, text));
            }
            let Some(topic) = image.topic_by_name(name) else {
                let text = format!("Topic {name} does not exist.");
                return Err(Refusal::new(ResponseError::UnknownTopicOrPartition, text));
            };
            if let Some(index) = self.partitions.iter().find(|it| topic.partition(**it).is_none()) {
                return Err(refusal::no_such_partition(name, *index));
            }
        }
        Ok(())
    }

    /// The partitions of the selected topics, in the order of their names. There are none while all partitions have leaders.
    fn partitions_from<'a>(
        &'a self,
        image: &'a Image,
        (name, index): &'a ElectCursor,
    ) -> impl Iterator<Item = PartitionView<'a>> {
        let named_topics =
            self.topics.range(name.clone()..).filter_map(|it| image.topic_by_name(it));
        let all_topics = self.topics.is_empty().then(|| image.topics_from(name));
        let topics = named_topics.chain(all_topics.into_iter().flatten());
        topics.take_while(|_| image.counts().leaderless > 0).flat_map(move |topic| {
            topic.partitions_from(if topic.name() == name { *index } else { 0 })
        })
    }

    fn choose_leader(
        &self,
        candidates: &Candidates<'_>,
        outcome: &ElectionOutcome,
    ) -> Result<BrokerId, Obstacle> {
        if let Some(id) = self.broker.map(BrokerId) {
            return candidates.find(id).map(|_| id).ok_or(Obstacle::NoReplica(id));
        }
        match *outcome {
            _ if !candidates.iter().any(|it| it.is_running) => Err(Obstacle::NoneRunning),
            ElectionOutcome::UnlimitedWait(_) => Err(Obstacle::ChangedDirectory),
            ElectionOutcome::LimitedWait(_) => Err(Obstacle::Pending),
            ElectionOutcome::Leader(id) => Ok(id),
        }
    }
}

/// The record that elects this replica. `None` if it does not run.
fn elect_replica(
    ctx: &DecisionContext<'_>,
    view: PartitionView<'_>,
    broker: BrokerId,
) -> Option<PartitionChangeRecord> {
    let eligibility = LeaderEligibility::of(ctx).only(broker);
    let record = eligibility.change(view.topic(), &view.to_owned(), |_| {});
    record.filter(|record| record.leader == broker.0)
}

/// Why a partition stays offline.
enum Obstacle {
    NoneRunning,
    Pending,
    ChangedDirectory,
    NoReplica(BrokerId),
    NotRunning(BrokerId),
}

type LeaderChoice = Result<(BrokerId, PossibleLoss), Obstacle>;

fn is_at_risk(choice: &LeaderChoice) -> bool {
    choice.as_ref().is_ok_and(|(_, loss)| *loss != PossibleLoss::default())
}

fn changed_directory_text(candidates: &Candidates<'_>) -> String {
    let text = format!("{CHANGED_DIRECTORY_TEXT} Then you must name that broker");
    match candidates.iter().find(|replica| replica.is_last_leader) {
        Some(Candidate { broker: BrokerId(id), .. }) => {
            format!("{text}. Broker {id} was the last leader, so name it if it has kept its files")
        }
        None => text,
    }
}

fn describe_election(
    view: PartitionView<'_>,
    candidates: &Candidates<'_>,
    pending: &PendingElection,
    choice: &LeaderChoice,
) -> PartitionElection {
    let text = match choice {
        Ok((leader, loss)) => loss.text(*leader),
        Err(Obstacle::NoneRunning) => "No replica is running".to_owned(),
        Err(Obstacle::Pending) => "A running replica has not reported its log yet".to_owned(),
        Err(Obstacle::ChangedDirectory) => changed_directory_text(candidates),
        Err(Obstacle::NoReplica(BrokerId(id))) => format!("Broker {id} has no replica"),
        Err(Obstacle::NotRunning(BrokerId(id))) => format!("The replica on broker {id} is down"),
    };
    let candidate = |it: &Candidate<'_>| ElectionCandidate {
        broker: it.broker.0,
        is_running: it.is_running,
        has_new_directory: it.has_new_directory,
        is_complete: it.is_complete,
        is_last_leader: it.is_last_leader,
        start_offset: it.log.map(|log| log.start_offset),
        end_offset: it.log.map(|log| log.end_offset),
        last_epoch: it.log.and_then(|log| log.last_epoch),
        left_isr_ms: it.last_sync.left_at,
        error: it.failure.map(str::to_owned),
    };
    PartitionElection {
        topic: view.topic_name().to_owned(),
        partition: view.index(),
        candidates: candidates.iter().map(candidate).collect(),
        waits_for: pending.awaited.iter().map(|id| id.0).collect(),
        wait: pending.kind.name().to_owned(),
        wait_ms: pending.remaining_ms,
        wait_text: pending.text("It", 1),
        leader: choice.as_ref().ok().map(|(leader, _)| leader.0),
        is_at_risk: is_at_risk(choice),
        offsets_lost: choice.as_ref().map_or(0, |(_, loss)| loss.records),
        text,
        needs_broker: matches!(choice, Err(Obstacle::ChangedDirectory)),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::rules::elections::replica_logs::{ReplicaLog, ReplicaLogs};
    use crate::rules::test_cluster::TestCluster;

    /// Only broker 3 is in sync, and it is down. Brokers 1 and 2 report these ends, or nothing yet.
    fn cluster_with_logs(ends: [Option<i64>; 2]) -> TestCluster {
        let cluster = TestCluster::new().with_brokers(3).with_topic("a", &[&[1, 2, 3]]);
        let mut cluster =
            cluster.with_fenced_brokers(&[3]).with_partition_state("a", 0, &[3], -1, &[]);
        let mut logs = ReplicaLogs::default();
        for (broker, queries) in logs.all_due_queries(&cluster.image, cluster.ticks) {
            let Some(offset) = ends[broker.0 as usize - 1] else { continue };
            let last_epoch = (offset > 0).then_some(0);
            let log = ReplicaLog { end_offset: offset, last_epoch, ..ReplicaLog::default() };
            logs.add_results(&cluster.image, broker, [(queries[0], Ok(log))], cluster.ticks);
        }
        cluster.soft_state.replica_logs = Some(Arc::new(logs));
        cluster
    }

    #[test]
    fn best_replica_is_elected_unless_a_broker_is_named() {
        for (ends, broker, leader, offsets_lost, text) in [
            ([Some(100), Some(168)], None, Some(2), 0, "The log of broker 3 is not known"),
            ([Some(100), Some(168)], Some(1), Some(1), 68, "broker 2 is 68 offsets longer"),
            ([Some(100), Some(168)], Some(3), None, 0, "The replica on broker 3 is down"),
            ([Some(100), None], None, None, 0, "has not reported its log yet"),
            ([Some(0), Some(0)], None, Some(1), 0, "The log of broker 3 is not known"),
            ([Some(0), Some(0)], Some(2), Some(2), 0, "The log of broker 3 is not known"),
        ] {
            let mut cluster = cluster_with_logs(ends);
            let request = ElectRequest { broker, ..ElectRequest::default() };
            let decide = |elects| {
                request
                    .decide_slice(&cluster.decision_context(0), &ElectCursor::default(), elects)
                    .unwrap()
            };
            let (plan, election) = (decide(false), decide(true));
            assert!(plan.records.is_empty());
            let report = cluster.apply_decision(election).report;
            assert_eq!(report, plan.response.report);
            let partition = &report.partitions[0];
            assert_eq!(
                (partition.leader, partition.offsets_lost),
                (leader, offsets_lost),
                "{partition:?}"
            );
            assert!(partition.text.contains(text), "{partition:?}");
            let stored_leader = cluster.image.partitions().next().unwrap().leader();
            assert_eq!(stored_leader, leader.map(BrokerId));
        }
    }

    #[test]
    fn slices_cover_each_partition_once() {
        let count = RECORDS_PER_DECISION_MAX + 5;
        let replicas = vec![&[1, 2][..]; count];
        let cluster = TestCluster::new()
            .with_brokers(2)
            .with_topic("a", &replicas)
            .with_topic("b", &[&[1, 2]]);
        let mut cluster = cluster.with_fenced_brokers(&[1]);
        let offline_record = |view: PartitionView<'_>| {
            let mut record = view.to_owned().to_record();
            (record.isr, record.leader) = (vec![BrokerId(1)], BrokerId(-1));
            record
        };
        let records: Vec<_> = cluster.image.partitions().map(offline_record).collect();
        cluster.write_records(records);
        let (mut report, mut next) = (ElectReport::default(), Some(ElectCursor::default()));
        let mut slice_count = 0;
        while let Some(cursor) = next {
            let decision =
                ElectRequest::default().decide_slice(&cluster.decision_context(0), &cursor, true);
            let slice = cluster.apply_decision(decision.unwrap());
            report.append(slice.report);
            (next, slice_count) = (slice.next, slice_count + 1);
        }
        assert_eq!(
            (slice_count, report.leader_count, report.partitions.len()),
            (2, count + 1, LISTED_MAX)
        );
        assert_eq!(cluster.image.counts().leaderless, 0);
    }
}
