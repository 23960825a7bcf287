//! Defines fixed scenarios: requests on which Kafka's controller fails or after which the clusters diverge, as listed
//! in `known.txt`, and responses that need more setup than the random generator provides. Each is a separate scenario,
//! except those that leave both clusters in the same state.

use std::ops::Range;

use anyhow::{Context, Result};
use bytes::Bytes;
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use kafka_protocol::messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsTopic,
};
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionRequest, AlterUserScramCredentialsRequest,
    BrokerId, CreateDelegationTokenRequest, CreatePartitionsRequest, CreateTopicsRequest,
    DescribeConfigsRequest, ElectLeadersRequest, ExpireDelegationTokenRequest,
    IncrementalAlterConfigsRequest, RenewDelegationTokenRequest, UnregisterBrokerRequest,
    describe_configs_request as described, incremental_alter_configs_request as incremental,
};

use super::limits::{self, RECORDS_MAX};
use super::{
    Draw, Generator, TIMEOUT_MS, brokers, cluster, connections, quotas, security, str_bytes,
    to_topic_name, topics, voters,
};
use crate::encoded_request::EncodedRequest;

/// A number that no enum of Kafka's has.
const UNKNOWN_ENUM_VALUE: i8 = 9;
/// One more than a batch has records.
const TOO_MANY: usize = RECORDS_MAX + 1;
/// Topics of one partition that fill a batch: two records each.
const TOPICS_MAX: usize = RECORDS_MAX / 2;
/// Who asks for tokens.
const TOKEN_OWNER: &str = "User:eve";
const RATE: &str = "producer_byte_rate";
const LIST: &str = "cleanup.policy";
const RATIO: &str = "min.cleanable.dirty.ratio";

/// The name in `known.txt` of a topic whose partition 0 has fewer replicas than another. Random requests cause that too.
pub(crate) const SMALL_FIRST_PARTITION: &str = "partition 0 has fewer replicas than another";

/// The scenarios: the setup requests, then the request under test.
pub(crate) const SCENARIOS: &[&[Draw]] = &[
    &[
        describe_broker_config,
        upsert_without_password,
        create_token_without_owner_type,
        create_acls_with_any_pattern,
        describe_all_users,
    ],
    &[
        voters::add_unreachable_voter,
        // A change of the ISR ends the move, and the leader is another.
        |_| create_topic_request("handed-over", &[&[1]], &[]),
        |_| reassignment_request("handed-over", &[2], 1),
        |generator| alter_partition_request(generator, "handed-over", 0, &[1, 2], 0),
        // As many ACLs as one request may create, one more, and then all at once.
        |_| limits::large_create_acls(RECORDS_MAX),
        |_| limits::large_create_acls(TOO_MANY),
        |_| security::delete_all_acls(),
        // Each time that the partition is named there is a record.
        |_| create_topic_request("named-often", &[&[1, 2, 3]], &[]),
        |_| reassignment_request("named-often", &[2, 1, 3], 1),
        |_| elect_leaders_request("named-often", TOO_MANY),
        |_| {
            Ok(reassignment_request("named-often", &[1, 2, 3], TOO_MANY)?
                .with_scenario("more moves than a batch holds"))
        },
    ],
    &[
        |_| create_numbered_topics(0..TOPICS_MAX),
        |_| create_numbered_topics(TOPICS_MAX..RECORDS_MAX),
        |_| create_numbered_topics(RECORDS_MAX..TOO_MANY),
        |_| {
            Ok(unregister_broker_request(1)?
                .with_scenario("a broker in more partitions than a batch holds"))
        },
        delete_too_many_topics,
    ],
    &[create_colliding_topics],
    &[
        |_| create_topic_request("moved", &[&[1, 2]], &[]),
        |_| reassignment_request("moved", &[3, 4], 1),
        |_| Ok(reassignment_request("moved", &[3, 5], 1)?.with_scenario("a second reassignment")),
    ],
    &[
        |_| create_topic_request("growing", &[&[1, 2]], &[]),
        |_| reassignment_request("growing", &[1, 3], 1),
        add_partition_during_move,
    ],
    &[
        |_| create_topic_request("listed", &[&[1, 2], &[3, 4]], &[]),
        |_| reassignment_request("listed", &[1], 1),
        // With this minimum during the reassignment, Kafka would keep the removed replica as an eligible one.
        |_| alter_topic_config("min.insync.replicas", 0, Some("2")),
        |generator| {
            Ok(alter_partition_request(generator, "listed", 1, &[3], 0)?
                .with_scenario(SMALL_FIRST_PARTITION))
        },
    ],
    &[|_| {
        Ok(quotas::set_quotas_request("eve", RATE, &[1_000.0, 2_000.0])?
            .with_scenario("quotas twice"))
    }],
    &[
        |_| create_topic_request("kept", &[&[1, 2]], &[("min.insync.replicas", "2")]),
        |_| Ok(unregister_broker_request(2)?.with_scenario("a broker in sync is unregistered")),
    ],
    &[|_| create_topic_request("wide", &[&[1]], &[]), create_too_many_partitions],
    &[|generator| {
        Ok(brokers::register_unknown_protocol(generator)?.with_scenario("an unknown protocol"))
    }],
    &[|generator| {
        Ok(cluster::register_unknown_protocol(generator)?.with_scenario("an unknown protocol"))
    }],
    &[|generator| {
        Ok(brokers::voter_id_registration(generator)?.with_scenario("a broker with a voter's id"))
    }],
    &[
        |_| create_topic_request("listed", &[&[1]], &[]),
        |_| Ok(alter_topic_config(LIST, 2, None)?.with_scenario("an operation without value")),
    ],
    &[
        |_| create_topic_request("listed", &[&[1]], &[]),
        |_| {
            Ok(alter_topic_config(LIST, UNKNOWN_ENUM_VALUE, Some("a"))?
                .with_scenario("an unknown operation"))
        },
    ],
    &[
        |_| create_topic_request("listed", &[&[1]], &[]),
        |_| {
            Ok(alter_topic_config(RATIO, 0, Some("NaN"))?
                .with_scenario("a ratio that is not a number"))
        },
    ],
    &[
        |_| create_topic_request("recovering", &[&[1]], &[]),
        |generator| {
            let encoded_request =
                alter_partition_request(generator, "recovering", 0, &[1], UNKNOWN_ENUM_VALUE)?;
            Ok(encoded_request.with_scenario("an unknown recovery state"))
        },
    ],
    &[
        |_| create_topic_request("everywhere", &[&[1, 2, 3, 4, 5]], &[]),
        // The one that is fenced.
        |_| unregister_broker_request(5),
        add_partition_on_all_brokers,
    ],
];

/// The scene of two controllers without authorizer and secret, where no topic may be deleted. The token
/// of the fixed beginning belongs to it.
pub(crate) const FEATURES_DISABLED: &[Draw] = &[
    |_| limits::large_create_acls(1),
    |_| security::describe_all_acls(),
    |_| security::delete_all_acls(),
    |_| {
        Ok(EncodedRequest::new(&RenewDelegationTokenRequest::default(), 2)?
            .with_forwarded_principal(TOKEN_OWNER))
    },
    |_| {
        Ok(EncodedRequest::new(&ExpireDelegationTokenRequest::default(), 2)?
            .with_forwarded_principal(TOKEN_OWNER))
    },
    |_| topics::delete_topics_request(&["any".to_owned()]),
];

fn describe_broker_config(_: &mut Generator<'_>) -> Result<EncodedRequest> {
    let resource = described::DescribeConfigsResource::default()
        .with_resource_type(4)
        .with_resource_name(str_bytes("1"))
        .with_configuration_keys(Some(vec![str_bytes("log.cleaner.threads")]));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    Ok(EncodedRequest::new(&request, 4)?.with_scenario("a broker's configuration"))
}

fn upsert_without_password(_: &mut Generator<'_>) -> Result<EncodedRequest> {
    let upsertion = ScramCredentialUpsertion::default()
        .with_name(str_bytes("eve"))
        .with_mechanism(1)
        .with_iterations(4_096)
        .with_salt(Bytes::from_static(b"salt"));
    let request = AlterUserScramCredentialsRequest::default().with_upsertions(vec![upsertion]);
    Ok(EncodedRequest::new(&request, 0)?.with_scenario("a user without password"))
}

fn create_token_without_owner_type(_: &mut Generator<'_>) -> Result<EncodedRequest> {
    let request = CreateDelegationTokenRequest::default()
        .with_owner_principal_type(None)
        .with_owner_principal_name(Some(str_bytes("eve")));
    let encoded_request =
        EncodedRequest::new(&request, 3)?.with_forwarded_principal("User:ANONYMOUS");
    Ok(encoded_request.with_scenario("an owner without type"))
}

fn create_acls_with_any_pattern(_: &mut Generator<'_>) -> Result<EncodedRequest> {
    Ok(security::create_valid_and_any_pattern()?
        .with_scenario("an ACL of any pattern among others"))
}

fn describe_all_users(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    Ok(connections::describe_all_scram(generator)?.with_scenario("all users' credentials"))
}

fn create_colliding_topics(_: &mut Generator<'_>) -> Result<EncodedRequest> {
    Ok(create_named_topics(&["x.y", "x_y"])?.with_scenario("two topics that collide"))
}

fn create_numbered_topics(numbers: Range<usize>) -> Result<EncodedRequest> {
    create_named_topics(&topic_names(numbers))
}

fn topic_names(numbers: Range<usize>) -> Vec<String> {
    numbers.map(|number| format!("many{number}")).collect()
}

/// CreateTopics of a partition each, in a version that does not tell their configurations.
fn create_named_topics(names: &[impl AsRef<str>]) -> Result<EncodedRequest> {
    let topics = names.iter().map(|name| creatable_topic(name.as_ref(), &[&[1]]));
    let request =
        CreateTopicsRequest::default().with_topics(topics.collect()).with_timeout_ms(TIMEOUT_MS);
    EncodedRequest::new(&request, 4)
}

fn delete_too_many_topics(_: &mut Generator<'_>) -> Result<EncodedRequest> {
    let encoded_request = topics::delete_topics_request(&topic_names(0..TOO_MANY))?;
    Ok(encoded_request.with_scenario("more topics than a batch holds"))
}

fn unregister_broker_request(broker: i32) -> Result<EncodedRequest> {
    let request = UnregisterBrokerRequest::default().with_broker_id(BrokerId(broker));
    EncodedRequest::new(&request, 0)
}

/// ElectLeaders that names the only partition of a topic so many times.
fn elect_leaders_request(name: &str, times: usize) -> Result<EncodedRequest> {
    let topic = TopicPartitions::default()
        .with_topic(to_topic_name(str_bytes(name)))
        .with_partitions(vec![0; times]);
    let request = ElectLeadersRequest::default()
        .with_topic_partitions(Some(vec![topic]))
        .with_timeout_ms(TIMEOUT_MS);
    EncodedRequest::new(&request, 2)
}

fn create_too_many_partitions(_: &mut Generator<'_>) -> Result<EncodedRequest> {
    let assignment = CreatePartitionsAssignment::default().with_broker_ids(broker_ids(&[1]));
    let topic = CreatePartitionsTopic::default()
        .with_name(to_topic_name(str_bytes("wide")))
        .with_count(1 + TOO_MANY as i32)
        .with_assignments(Some(vec![assignment; TOO_MANY]));
    let request =
        CreatePartitionsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
    Ok(EncodedRequest::new(&request, 3)?.with_scenario("more partitions than a batch holds"))
}

/// AlterPartition of a partition, as its leader sends it.
fn alter_partition_request(
    generator: &Generator<'_>,
    name: &str,
    index: i32,
    isr: &[i32],
    recovery_state: i8,
) -> Result<EncodedRequest> {
    let topic = generator.image.topic_by_name(name).context("no such topic")?;
    let current_partition = topic.partition(index).context("no such partition")?;
    let broker_epoch = |id| generator.image.broker(id).map_or(-1, |broker| broker.epoch);
    let isr = broker_ids(isr)
        .into_iter()
        .map(|id| BrokerState::default().with_broker_id(id).with_broker_epoch(broker_epoch(id)));
    let partition = PartitionData::default()
        .with_partition_index(index)
        .with_leader_epoch(current_partition.leader_epoch())
        .with_partition_epoch(current_partition.partition_epoch())
        .with_new_isr_with_epochs(isr.collect())
        .with_leader_recovery_state(recovery_state);
    let topic = TopicData::default().with_topic_id(topic.id()).with_partitions(vec![partition]);
    let leader = current_partition.leader().context("a partition without leader")?;
    let request = AlterPartitionRequest::default()
        .with_broker_id(leader)
        .with_broker_epoch(broker_epoch(leader))
        .with_topics(vec![topic]);
    EncodedRequest::new(&request, 3)
}

fn add_partition_during_move(_: &mut Generator<'_>) -> Result<EncodedRequest> {
    let assignment = CreatePartitionsAssignment::default().with_broker_ids(broker_ids(&[2, 4]));
    let topic = CreatePartitionsTopic::default()
        .with_name(to_topic_name(str_bytes("growing")))
        .with_count(2)
        .with_assignments(Some(vec![assignment]));
    let request =
        CreatePartitionsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
    Ok(EncodedRequest::new(&request, 3)?.with_scenario("a partition is added during a move"))
}

/// As many replicas as there were brokers.
fn add_partition_on_all_brokers(_: &mut Generator<'_>) -> Result<EncodedRequest> {
    let topic = CreatePartitionsTopic::default()
        .with_name(to_topic_name(str_bytes("everywhere")))
        .with_count(2)
        .with_assignments(None);
    let request =
        CreatePartitionsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
    EncodedRequest::new(&request, 3)
}

fn alter_topic_config(key: &str, operation: i8, value: Option<&str>) -> Result<EncodedRequest> {
    let config = incremental::AlterableConfig::default()
        .with_name(str_bytes(key))
        .with_config_operation(operation)
        .with_value(value.map(str_bytes));
    let resource = incremental::AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(str_bytes("listed"))
        .with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    EncodedRequest::new(&request, 1)
}

fn create_topic_request(
    name: &str,
    replicas: &[&[i32]],
    configs: &[(&str, &str)],
) -> Result<EncodedRequest> {
    let configs = configs.iter().map(|(name, value)| {
        CreatableTopicConfig::default()
            .with_name(str_bytes(name))
            .with_value(Some(str_bytes(value)))
    });
    let topic = creatable_topic(name, replicas).with_configs(configs.collect());
    let request =
        CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(TIMEOUT_MS);
    EncodedRequest::new(&request, 7)
}

fn creatable_topic(name: &str, replicas: &[&[i32]]) -> CreatableTopic {
    let assignments = replicas.iter().zip(0..).map(|(replicas, index)| {
        CreatableReplicaAssignment::default()
            .with_partition_index(index)
            .with_broker_ids(broker_ids(replicas))
    });
    CreatableTopic::default()
        .with_name(to_topic_name(str_bytes(name)))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments(assignments.collect())
}

/// AlterPartitionReassignments that names the only partition of a topic so many times, every other time with
/// its replicas the other way round: YAKt judges it as the mention before left it.
fn reassignment_request(name: &str, replicas: &[i32], times: usize) -> Result<EncodedRequest> {
    let forward = broker_ids(replicas);
    let reversed_replicas = forward.iter().rev().copied().collect();
    let assignments = [forward, reversed_replicas]
        .map(|replicas| ReassignablePartition::default().with_replicas(Some(replicas)));
    let topic = ReassignableTopic::default()
        .with_name(to_topic_name(str_bytes(name)))
        .with_partitions(assignments.into_iter().cycle().take(times).collect());
    let request = AlterPartitionReassignmentsRequest::default()
        .with_timeout_ms(TIMEOUT_MS)
        .with_topics(vec![topic]);
    EncodedRequest::new(&request, 0)
}

fn broker_ids(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().map(|id| BrokerId(*id)).collect()
}
