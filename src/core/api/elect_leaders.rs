//! ElectLeaders (43): elects the preferred leader of partitions, or any replica in an unclean election.
//!
//! If all partitions are requested, those that need no election are omitted from the response. If a partition
//! is listed twice, both results are based on its state before the request. Version 0 supports only preferred
//! elections (`ReplicationControlManager.electLeaders`, 4.3.1).
//!
//! An unclean election takes the running replica with the best log (`rules/elections/offline_partitions.rs`).

use std::any::Any;

use bytes::BytesMut;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use kafka_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse, TopicName};

use crate::api::{AnyResponse, WriteRequest, message};
use crate::base::ids::PartitionIndex;
use crate::base::refusal::{self, Refusal};
use crate::image::PartitionView;
use crate::image::partition::NO_LEADER_CHANGE;
use crate::records::{PartitionChangeRecord, Record};
use crate::rules::elections::leader_eligibility::LeaderEligibility;
use crate::rules::elections::offline_partitions::logs_are_awaited;
use crate::rules::elections::partition_change::Election;
use crate::rules::{Decision, DecisionContext, RECORDS_PER_DECISION_MAX};

impl WriteRequest for ElectLeadersRequest {
    fn decide(&self, ctx: &DecisionContext<'_>) -> Result<Decision<ElectLeadersResponse>, Refusal> {
        // Kafka also answers this before it checks the election type.
        if self.topic_partitions.as_ref().is_some_and(Vec::is_empty) {
            return Ok(Decision::answer(ElectLeadersResponse::default()));
        }
        let mut elections = RequestedElections {
            ctx,
            eligibility: LeaderEligibility::of(ctx).on_request(),
            election_type: parse_election_type(self.election_type)?,
            records: Vec::new(),
        };
        let results = match &self.topic_partitions {
            Some(requested_topics) => requested_topics
                .iter()
                .map(|topic| elections.elect_requested_partitions(&topic.topic, &topic.partitions))
                .collect::<Result<_, _>>()?,
            None => elections.elect_all_partitions()?,
        };
        if elections.election_type == Election::Unclean
            && elections.eligibility.remaining_wait_ms().is_some()
        {
            return Err(logs_are_awaited());
        }
        let response = ElectLeadersResponse::default().with_replica_election_results(results);
        Ok(Decision::write(elections.records, response))
    }

    fn refuse(&self, refusal: &Refusal) -> ElectLeadersResponse {
        let topic_error =
            |topic: &kafka_protocol::messages::elect_leaders_request::TopicPartitions| {
                let results = same_result_per_partition(&topic.partitions, Err(refusal.clone()));
                topic_result(topic.topic.clone(), results)
            };
        let requested_topics = self.topic_partitions.iter().flatten();
        ElectLeadersResponse::default()
            .with_error_code(refusal.code())
            .with_replica_election_results(requested_topics.map(topic_error).collect())
    }

    fn refuse_untyped(&self, refusal: &Refusal) -> Box<dyn AnyResponse> {
        Box::new(RefusedElection(self.refuse(refusal)))
    }

    fn timeout_ms(&self) -> Option<i32> {
        // An empty request cannot time out.
        (self.topic_partitions != Some(Vec::new())).then_some(self.timeout_ms)
    }
}

/// The response to a request that is refused as a whole.
struct RefusedElection(ElectLeadersResponse);

impl AnyResponse for RefusedElection {
    fn append_to(&self, out: &mut BytesMut, version: i16) -> anyhow::Result<()> {
        match version {
            // Version 0 has error codes only in partitions.
            0 => self.0.clone().with_error_code(0).append_to(out, version),
            _ => self.0.append_to(out, version),
        }
    }
    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        Box::new(self.0)
    }
}

fn parse_election_type(code: i8) -> Result<Election, Refusal> {
    match code {
        0 => Ok(Election::Preferred),
        1 => Ok(Election::Unclean),
        other => Err(refusal::invalid_request(format!("Unknown election type {other}"))),
    }
}

struct RequestedElections<'a> {
    ctx: &'a DecisionContext<'a>,
    eligibility: LeaderEligibility<'a>,
    election_type: Election,
    records: Vec<Record>,
}

impl RequestedElections<'_> {
    /// The requested partitions, each with its result.
    fn elect_requested_partitions(
        &mut self,
        name: &TopicName,
        partitions: &[PartitionIndex],
    ) -> Result<ReplicaElectionResult, Refusal> {
        let Some(topic) = self.ctx.view.image.topic_by_name(name) else {
            let text = format!("No such topic as {}", name.as_str());
            let unknown_error = Refusal::new(ResponseError::UnknownTopicOrPartition, text);
            return Ok(topic_result(
                name.clone(),
                same_result_per_partition(partitions, Err(unknown_error)),
            ));
        };
        let mut results = Vec::with_capacity(partitions.len());
        for index in partitions {
            let partition =
                topic.partition(*index).ok_or_else(|| refusal::no_such_partition(name, *index));
            let outcome = partition.and_then(|partition| self.elect_leader(partition));
            results.push(partition_result(*index, self.add_election(outcome)?));
        }
        Ok(topic_result(name.clone(), results))
    }

    /// All topics, with the partitions that needed an election. Stops when all of these are found, which is
    /// often before the first partition.
    fn elect_all_partitions(&mut self) -> Result<Vec<ReplicaElectionResult>, Refusal> {
        let image = self.ctx.view.image;
        let election = self.election_type;
        let counts = image.counts();
        let mut remaining_count = match election {
            Election::Preferred => counts.not_preferred,
            _ => counts.leaderless,
        };
        let mut topics = Vec::new();
        for topic in image.topics() {
            let mut results = Vec::new();
            let candidates =
                topic.partitions().filter(|partition| needs_election(*partition, election));
            for partition in candidates.take(remaining_count) {
                let outcome = self.elect_leader(partition);
                results.push(partition_result(partition.index(), self.add_election(outcome)?));
            }
            remaining_count -= results.len();
            let name = TopicName(topic.name().to_owned().into());
            topics.push(topic_result(name, results));
        }
        Ok(topics)
    }

    fn elect_leader(&self, view: PartitionView<'_>) -> Result<PartitionChangeRecord, Refusal> {
        if !needs_election(view, self.election_type) {
            let text = "Leader election not needed for topic partition.";
            return Err(Refusal::new(ResponseError::ElectionNotNeeded, text));
        }
        let partition = view.to_owned();
        let record = self.eligibility.change(view.topic(), &partition, |change| {
            change.election = self.election_type;
        });
        let (code, text) = match self.election_type {
            Election::Preferred => (
                ResponseError::PreferredLeaderNotAvailable,
                "The preferred leader was not available.",
            ),
            _ => (
                ResponseError::EligibleLeadersNotAvailable,
                "Eligible topic partition leaders are not available.",
            ),
        };
        // A deferred election changes only the last known ELR. The next periodic check stores that.
        let is_deferred = |it: &PartitionChangeRecord| {
            it.leader == NO_LEADER_CHANGE && it.last_known_elr.is_some()
        };
        record.filter(|it| !is_deferred(it)).ok_or_else(|| Refusal::new(code, text))
    }

    /// Adds the record of an election; too many records fail the request.
    fn add_election(
        &mut self,
        outcome: Result<PartitionChangeRecord, Refusal>,
    ) -> Result<Result<(), Refusal>, Refusal> {
        match outcome {
            Err(refusal) => Ok(Err(refusal)),
            Ok(_) if self.records.len() >= RECORDS_PER_DECISION_MAX => {
                Err(refusal::too_many_records())
            }
            Ok(record) => {
                self.records.push(record.into());
                Ok(Ok(()))
            }
        }
    }
}

fn needs_election(partition: PartitionView<'_>, election: Election) -> bool {
    match election {
        Election::Preferred => partition.leader() != partition.preferred_leader(),
        _ => partition.leader().is_none(),
    }
}

fn partition_result(index: PartitionIndex, outcome: Result<(), Refusal>) -> PartitionResult {
    let (code, text) = match outcome {
        Ok(()) => (0, None),
        Err(refusal) => (refusal.code(), message(&refusal)),
    };
    PartitionResult::default()
        .with_partition_id(index)
        .with_error_code(code)
        .with_error_message(text)
}

/// Repeats one result for each partition; all share one message.
fn same_result_per_partition(
    partitions: &[PartitionIndex],
    outcome: Result<(), Refusal>,
) -> Vec<PartitionResult> {
    let template = partition_result(0, outcome);
    partitions.iter().map(|index| template.clone().with_partition_id(*index)).collect()
}

fn topic_result(name: TopicName, results: Vec<PartitionResult>) -> ReplicaElectionResult {
    ReplicaElectionResult::default().with_topic(name).with_partition_result(results)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::test_cluster::TestCluster;
    use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
    use kafka_protocol::protocol::Decodable;

    /// a-0 has its preferred leader; a-1 could get it, a-2 cannot, and a-3 has no leader.
    fn cluster_fixture() -> TestCluster {
        TestCluster::new()
            .with_feature(crate::base::features::ELR_VERSION, 0)
            .with_brokers(3)
            .with_topic("a", &[&[1, 2], &[1, 2], &[3, 1], &[3, 2]])
            .with_partition_state("a", 1, &[2, 1], 2, &[])
            .with_partition_state("a", 2, &[3, 1], 1, &[])
            .with_partition_state("a", 3, &[3], -1, &[])
            .with_fenced_brokers(&[3])
            .clear_records()
    }

    fn topic_partitions(topic: &'static str, partitions: &[i32]) -> Option<Vec<TopicPartitions>> {
        let topic = TopicName(topic.into());
        let requested_topic = TopicPartitions::default().with_topic(topic);
        Some(vec![requested_topic.with_partitions(partitions.to_vec())])
    }

    /// The results as `partition: code`, and the written records.
    #[track_caller]
    fn assert_elections(
        election_type: i8,
        requested_topics: Option<Vec<TopicPartitions>>,
        results: &[(i32, i16)],
        expected_records: &[&str],
    ) {
        let mut fixture = cluster_fixture();
        let request = ElectLeadersRequest::default()
            .with_election_type(election_type)
            .with_topic_partitions(requested_topics);
        let response = fixture.send_request(&request, 2);
        let partitions =
            response.replica_election_results.iter().flat_map(|topic| &topic.partition_result);
        let actual: Vec<_> =
            partitions.map(|result| (result.partition_id, result.error_code)).collect();
        assert!(
            response
                .replica_election_results
                .iter()
                .flat_map(|topic| &topic.partition_result)
                .all(|result| (result.error_code == 0) == result.error_message.is_none()),
            "a success has no message"
        );
        assert_eq!(actual, results);
        assert_eq!(fixture.take_records(), expected_records);
    }

    #[test]
    fn preferred_election_elects_preferred_replica() {
        let results = [(0, 84), (1, 0), (2, 80), (3, 80), (9, 3)];
        assert_elections(0, topic_partitions("a", &[0, 1, 2, 3, 9]), &results, &["a-1 leader=1"]);
        assert_elections(0, None, &[(1, 0), (2, 80), (3, 80)], &["a-1 leader=1"]);
        assert_elections(0, topic_partitions("b", &[0]), &[(0, 3)], &[]);
        assert_elections(
            0,
            topic_partitions("a", &[1, 1]),
            &[(1, 0), (1, 0)],
            &["a-1 leader=1", "a-1 leader=1"],
        );
    }

    #[test]
    fn unclean_election_elects_replica_outside_isr() {
        let election_records = ["a-3 isr=[2] leader=2 recovery=1"];
        assert_elections(1, topic_partitions("a", &[0, 3]), &[(0, 84), (3, 0)], &election_records);
        assert_elections(1, None, &[(3, 0)], &election_records);
    }

    #[test]
    fn all_partitions_election_lists_every_topic_but_omits_unneeded_partitions() {
        let mut fixture = TestCluster::new().with_brokers(2);
        for topic in ["a", "b", "c", "d"] {
            fixture = fixture.with_topic(topic, &[&[1, 2], &[1, 2], &[1, 2]]);
        }
        fixture = fixture.with_partition_state("b", 1, &[1, 2], 2, &[]).with_partition_state(
            "c",
            2,
            &[1, 2],
            2,
            &[],
        );
        for expected in ["a[] b[1] c[2] d[]", "a[] b[] c[] d[]"] {
            let response = fixture
                .send_request(&ElectLeadersRequest::default().with_topic_partitions(None), 2);
            let format_topic = |topic: &ReplicaElectionResult| {
                let indexes = topic.partition_result.iter().map(|result| result.partition_id);
                format!("{}{:?}", topic.topic.as_str(), indexes.collect::<Vec<_>>())
            };
            let topics: Vec<_> =
                response.replica_election_results.iter().map(format_topic).collect();
            assert_eq!(topics.join(" "), expected);
        }
    }

    #[test]
    fn empty_request_ignores_election_type() {
        assert_elections(7, Some(Vec::new()), &[], &[]);
        let request = ElectLeadersRequest::default()
            .with_election_type(7)
            .with_topic_partitions(Some(Vec::new()));
        assert_eq!(cluster_fixture().send_request(&request, 2).error_code, 0);
    }

    #[test]
    fn unknown_election_type_fails_request_and_partitions() {
        let request = ElectLeadersRequest::default()
            .with_election_type(7)
            .with_topic_partitions(topic_partitions("a", &[0]));
        let response = cluster_fixture().send_request(&request, 2);
        assert_eq!(response.error_code, 42);
        let result = &response.replica_election_results[0].partition_result[0];
        assert_eq!(result.error_code, 42);
        assert_eq!(result.error_message.as_deref(), Some("Unknown election type 7"));
    }

    /// A request of one megabyte may list 250,000 partitions.
    #[test]
    fn unknown_topic_partitions_share_short_error_message() {
        let topic = TopicName("x".repeat(32_767).into());
        let requested_topic =
            TopicPartitions::default().with_topic(topic).with_partitions(vec![0, 1]);
        let request =
            ElectLeadersRequest::default().with_topic_partitions(Some(vec![requested_topic]));
        let decision = request.decide(&cluster_fixture().decision_context(2)).expect("an answer");
        let results = &decision.response.replica_election_results[0].partition_result;
        let texts = results.iter().filter_map(|result| result.error_message.as_ref());
        let texts: Vec<_> = texts.map(|text| (text.as_ptr(), text.len() < 1_000)).collect();
        assert_eq!(texts, [(texts[0].0, true); 2]);
        // Old versions cannot encode a long message.
        assert_eq!(
            cluster_fixture().send_request(&request, 0).replica_election_results[0]
                .partition_result
                .len(),
            2
        );
    }

    #[test]
    fn version_0_has_no_top_level_error() {
        let request =
            ElectLeadersRequest::default().with_topic_partitions(topic_partitions("a", &[0]));
        let error_response = crate::api::erase(request).refuse(&refusal::timed_out());
        for (version, code) in [(0, 0), (1, 7), (2, 7)] {
            let mut bytes = BytesMut::new();
            error_response.append_to(&mut bytes, version).expect("it can be said in this version");
            let response =
                ElectLeadersResponse::decode(&mut bytes.freeze(), version).expect("valid");
            let result = &response.replica_election_results[0].partition_result[0];
            assert_eq!((response.error_code, result.error_code), (code, 7));
        }
    }
}
