//! DescribeQuorum (55): voters and observers with their log positions.
//!
//! Only the leader knows the positions, so every other node returns NOT_LEADER_OR_FOLLOWER and the client
//! looks for the leader (`KafkaRaftClient.handleDescribeQuorumRequest`, 4.3.1). Version 2 adds directory ids,
//! messages and the voters' listeners.

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::describe_quorum_response::{
    Listener, Node, PartitionData, ReplicaState, TopicData,
};
use kafka_protocol::messages::{
    DescribeQuorumRequest, DescribeQuorumResponse, TopicName, describe_quorum_request as request,
};

use crate::api::ReadRequest;
use crate::base::ids::{self, METADATA_TOPIC, NO_BROKER, QuorumView, Voter};
use crate::rules::ReadContext;

/// The request for the quorum of the metadata log.
pub fn describe_quorum_request() -> DescribeQuorumRequest {
    let topic = request::TopicData::default()
        .with_topic_name(TopicName(METADATA_TOPIC.into()))
        .with_partitions(vec![request::PartitionData::default()]);
    DescribeQuorumRequest::default().with_topics(vec![topic])
}

impl ReadRequest for DescribeQuorumRequest {
    fn answer(&self, view: &ReadContext<'_>) -> DescribeQuorumResponse {
        if !is_for_metadata_partition(self) {
            return error_response(self, ResponseError::UnknownTopicOrPartition);
        }
        let quorum = view.quorum;
        if !quorum.leads() {
            return error_response(self, ResponseError::NotLeaderOrFollower);
        }
        let (voters, observers) =
            voters_and_observers(quorum, view.image.end_offset(), view.version);
        let partition = PartitionData::default()
            .with_leader_id(quorum.leader.unwrap_or(NO_BROKER))
            .with_leader_epoch(quorum.epoch)
            .with_high_watermark(if quorum.active { view.image.end_offset() } else { -1 })
            .with_current_voters(voters)
            .with_observers(observers);
        let response = DescribeQuorumResponse::default().with_topics(vec![
            TopicData::default()
                .with_topic_name(TopicName(METADATA_TOPIC.into()))
                .with_partitions(vec![partition]),
        ]);
        if view.version < 2 {
            return response;
        }
        response.with_nodes(quorum.voters.iter().map(voter_node).collect())
    }
}

/// The only partition must be `__cluster_metadata`-0, as in Kafka.
fn is_for_metadata_partition(request: &DescribeQuorumRequest) -> bool {
    let [topic] = request.topics.as_slice() else {
        return false;
    };
    let [partition] = topic.partitions.as_slice() else {
        return false;
    };
    topic.topic_name.as_str() == METADATA_TOPIC && partition.partition_index == 0
}

/// The requested partitions, each with this error.
fn error_response(request: &DescribeQuorumRequest, error: ResponseError) -> DescribeQuorumResponse {
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            PartitionData::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(error.code())
        });
        TopicData::default()
            .with_topic_name(topic.topic_name.clone())
            .with_partitions(partitions.collect())
    });
    DescribeQuorumResponse::default().with_topics(topics.collect())
}

/// All voters in the order of the voter set, including those without known positions, then all observers.
fn voters_and_observers(
    quorum: &QuorumView,
    end_offset: ids::Offset,
    version: i16,
) -> (Vec<ReplicaState>, Vec<ReplicaState>) {
    let voters = quorum.voters.iter().map(|voter| {
        let known_state = quorum.replicas.iter().find(|state| voter.is_replica(state));
        let mut state = known_state.cloned().unwrap_or(ids::ReplicaState {
            id: voter.id,
            directory_id: voter.directory_id,
            end_offset: -1,
            last_fetch_ms: -1,
            last_caught_up_ms: -1,
        });
        if quorum.leader == Some(voter.id) {
            // The leader's log reaches at least to the end of its image.
            state.end_offset = state.end_offset.max(end_offset);
        }
        replica_row(&state, version)
    });
    let observers = quorum
        .replicas
        .iter()
        .filter(|state| !quorum.has_vote(state))
        .map(|state| replica_row(state, version));
    (voters.collect(), observers.collect())
}

fn replica_row(state: &ids::ReplicaState, version: i16) -> ReplicaState {
    let row =
        ReplicaState::default().with_replica_id(state.id).with_log_end_offset(state.end_offset);
    if version < 1 {
        return row;
    }
    let row = row
        .with_last_fetch_timestamp(state.last_fetch_ms)
        .with_last_caught_up_timestamp(state.last_caught_up_ms);
    if version < 2 {
        return row;
    }
    row.with_replica_directory_id(state.directory_id)
}

fn voter_node(voter: &Voter) -> Node {
    let listeners = voter.endpoints.iter().map(|endpoint| {
        Listener::default()
            .with_name(endpoint.name.clone().into())
            .with_host(endpoint.host.clone().into())
            .with_port(endpoint.port)
    });
    Node::default().with_node_id(voter.id).with_listeners(listeners.collect())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use kafka_protocol::messages::describe_quorum_request;

    use super::*;
    use crate::api::testing::{ReadFixture, broker_record};
    use crate::base::ids::{BrokerId, Uuid};

    fn quorum_request(topic: &str, partitions: &[i32]) -> DescribeQuorumRequest {
        let partition = |index: &i32| {
            describe_quorum_request::PartitionData::default().with_partition_index(*index)
        };
        DescribeQuorumRequest::default().with_topics(vec![
            describe_quorum_request::TopicData::default()
                .with_topic_name(TopicName(topic.to_owned().into()))
                .with_partitions(partitions.iter().map(partition).collect()),
        ])
    }

    fn replica_state(id: i32, directory: u128, end_offset: i64) -> ids::ReplicaState {
        ids::ReplicaState {
            id: BrokerId(id),
            directory_id: Uuid::from_u128(directory),
            end_offset,
            last_fetch_ms: 50,
            last_caught_up_ms: 40,
        }
    }

    #[test]
    fn leader_describes_voters_and_observers() {
        let mut fixture = ReadFixture::from_records(vec![broker_record(1), broker_record(2)]);
        let response = fixture.respond(&quorum_request(METADATA_TOPIC, &[0]), 2);
        let partition = &response.topics[0].partitions[0];
        assert_eq!(
            (partition.leader_id.0, partition.leader_epoch, partition.high_watermark),
            (3000, 4, 2)
        );
        assert_eq!((partition.current_voters.len(), partition.observers.len()), (1, 0));
        assert_eq!(partition.current_voters[0].log_end_offset, 2);
        assert_eq!(partition.current_voters[0].last_fetch_timestamp, -1);
        assert_eq!(response.nodes.len(), 1);
        assert_eq!(response.nodes[0].listeners[0].port, 9093);

        // A node with a voter's id but another directory id is an observer.
        fixture.quorum.replicas = Arc::new(vec![
            replica_state(3000, 3000, 2),
            replica_state(1, 9, 1),
            replica_state(3000, 5, 0),
        ]);
        let response = fixture.respond(&quorum_request(METADATA_TOPIC, &[0]), 2);
        let partition = &response.topics[0].partitions[0];
        let end_offsets = |states: &[ReplicaState]| {
            states
                .iter()
                .map(|replica| (replica.replica_id.0, replica.log_end_offset))
                .collect::<Vec<_>>()
        };
        assert_eq!(end_offsets(&partition.current_voters), [(3000, 2)]);
        assert_eq!(end_offsets(&partition.observers), [(1, 1), (3000, 0)]);
        assert_eq!(partition.observers[0].last_caught_up_timestamp, 40);

        fixture.quorum.active = false;
        let response = fixture.respond(&quorum_request(METADATA_TOPIC, &[0]), 1);
        assert_eq!(response.topics[0].partitions[0].high_watermark, -1);
        fixture.respond(&quorum_request(METADATA_TOPIC, &[0]), 0);
    }

    #[test]
    fn non_leader_or_unknown_partition_is_rejected() {
        #[track_caller]
        fn assert_error(fixture: &ReadFixture, request: DescribeQuorumRequest, expected: &[i16]) {
            let response = fixture.respond(&request, 1);
            let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            assert_eq!(
                partitions.map(|partition| partition.error_code).collect::<Vec<_>>(),
                expected
            );
        }
        let mut fixture = ReadFixture::from_records(vec![]);
        assert_error(&fixture, quorum_request("orders", &[0]), &[3]);
        assert_error(&fixture, quorum_request(METADATA_TOPIC, &[0, 1]), &[3, 3]);
        assert_error(&fixture, DescribeQuorumRequest::default(), &[]);
        fixture.set_leader(3001, "10.0.0.7");
        assert_error(&fixture, quorum_request(METADATA_TOPIC, &[0]), &[6]);
        fixture.quorum.leader = None;
        assert_error(&fixture, quorum_request(METADATA_TOPIC, &[0]), &[6]);
    }
}
