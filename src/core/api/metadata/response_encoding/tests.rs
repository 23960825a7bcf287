//! Compares the encoded response with kafka-protocol's encoding of the structs, for random clusters and requests.

use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{select, subsequence};

use super::*;
use crate::api::metadata::{build_response, topic_name};
use crate::api::testing::{
    ReadFixture, acl_record, broker_directory, broker_record, partition_record,
    registration_record, topic_record,
};
use crate::base::ids::{COMMAND_CLIENT_ID, Uuid, directory};
use crate::records::{PartitionRecord, Record, RegisterBrokerRecord, RemoveTopicRecord};
use crate::rules::{Caller, CallerKind};

/// The last one has no registration.
const BROKER_IDS: [i32; 7] = [0, 1, 2, 3, 70_000, i32::MAX, 9];
const PRINCIPAL: &str = "User:ANONYMOUS";
const LITERAL: i8 = 3;

/// The names of the topics by their ids, from 1 on. The length of the last one takes two bytes.
fn topic_names() -> [String; 4] {
    ["a".into(), "__consumer_offsets".into(), "orders.v1".into(), "n".repeat(200)]
}

/// A broker that is unregistered or fenced, lacks a listener for the caller, or has another directory.
fn registration(id: i32) -> impl Strategy<Value = Option<Record>> {
    let listeners = select(vec![&[("PLAINTEXT", 0)][..], &[("PLAINTEXT", 0)], &[("SSL", 1)], &[]]);
    let directories =
        select(vec![vec![broker_directory(id)], vec![Uuid::from_u128(777)], Vec::new()]);
    let registration = (listeners, prop::bool::weighted(0.25), directories).prop_map(
        move |(listeners, fenced, log_dirs)| {
            RegisterBrokerRecord { fenced, log_dirs, ..registration_record(id, listeners) }.into()
        },
    );
    prop::option::weighted(0.9, registration)
}

/// A partition of any topic, so that topics have gaps and are split. Some do not fit into a row.
fn partition() -> impl Strategy<Value = Record> {
    let replicas = subsequence(&BROKER_IDS[..], 0..=5).prop_shuffle();
    let lists = replicas.prop_flat_map(|replicas| {
        let isr = subsequence(replicas.clone(), 0..=replicas.len()).prop_shuffle();
        (vec(0..7_usize, replicas.len()), Just(replicas), isr)
    });
    let leader = select([&BROKER_IDS[..], &[-1]].concat());
    (1..=4_u128, 0..12, lists, leader, any::<i32>(), prop::bool::weighted(0.1)).prop_map(
        |(topic, index, (directory_kinds, replicas, isr), leader, leader_epoch, is_reassigning)| {
            let special = [directory::LOST, directory::UNASSIGNED, directory::REPLACED];
            let directory = |(kind, id): (usize, &i32)| {
                special.get(kind).copied().unwrap_or_else(|| broker_directory(*id))
            };
            let ids = |list: &[i32]| list.iter().copied().map(BrokerId).collect::<Vec<_>>();
            Record::from(PartitionRecord {
                topic_id: Uuid::from_u128(topic),
                partition_id: index,
                directories: directory_kinds.into_iter().zip(&replicas).map(directory).collect(),
                adding_replicas: ids(&replicas[..usize::from(is_reassigning).min(replicas.len())]),
                replicas: ids(&replicas),
                isr: ids(&isr),
                leader: BrokerId(leader),
                leader_epoch,
                ..PartitionRecord::default()
            })
        },
    )
}

/// The records of a cluster, in which the caller may read some topics.
fn cluster() -> impl Strategy<Value = Vec<Record>> {
    let registrations: Vec<_> = BROKER_IDS[..6].iter().map(|id| registration(*id)).collect();
    let readable_topics = subsequence(topic_names().to_vec(), 0..=4);
    (registrations, vec(partition(), 0..50), readable_topics, any::<bool>()).prop_map(
        |(registrations, partitions, readable_topics, removes_topic)| {
            let topics = (1..).zip(topic_names()).map(|(id, name)| topic_record(&name, id));
            let acls = (100..).zip(readable_topics);
            let acls = acls.map(|(id, name)| acl_record(id, LITERAL, &name, PRINCIPAL).into());
            let removal = RemoveTopicRecord { topic_id: Uuid::from_u128(3) };
            (registrations.into_iter().flatten().chain(topics).chain(partitions).chain(acls))
                .chain(removes_topic.then(|| removal.into()))
                .collect()
        },
    )
}

/// All topics, or known, unknown and invalid names, or ids.
fn requested_topics() -> impl Strategy<Value = Option<Vec<MetadataRequestTopic>>> {
    let names = select([&topic_names()[..], &["missing".into(), "bad name".into()]].concat());
    let by_name =
        names.prop_map(|it| MetadataRequestTopic::default().with_name(Some(topic_name(&it))));
    let by_id = (1..=5_u128)
        .prop_map(|id| MetadataRequestTopic::default().with_topic_id(Uuid::from_u128(id)));
    prop_oneof![2 => Just(None), 2 => vec(by_name, 0..6).prop_map(Some), 1 => vec(by_id, 1..4).prop_map(Some)]
}

#[track_caller]
fn assert_equal_in_every_version(
    fixture: &ReadFixture,
    request: &MetadataRequest,
    partitions_max: usize,
) {
    for version in 0..=13 {
        let has_ids = request.topics.iter().flatten().any(|topic| !topic.topic_id.is_nil());
        if has_ids && version < 12 {
            continue;
        }
        // A request has these fields only in some versions.
        let mut request = request.clone();
        request.include_topic_authorized_operations &= version >= 8;
        request.include_cluster_authorized_operations &= (8..=10).contains(&version);
        let view = fixture.read_context(version);
        let mut expected = BytesMut::new();
        build_response(&request, &view, partitions_max).encode(&mut expected, version).unwrap();
        let actual = encode_response(&request, &view, partitions_max).unwrap();
        assert_eq!(actual, expected, "in version {version}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn bytes_equal_those_of_the_structs_in_every_version(
        records in cluster(),
        topics in requested_topics(),
        [has_authorizer, is_command, has_operations, allows_creation] in any::<[bool; 4]>(),
        partitions_max in select(vec![0, 10, usize::MAX, usize::MAX, usize::MAX]),
    ) {
        let mut fixture = ReadFixture::from_records(records);
        fixture.settings.authorizer_is_set = has_authorizer;
        fixture.caller = Caller::new(CallerKind::KafkaClient("CONTROLLER"), "127.0.0.1");
        fixture.caller.client_id = is_command.then(|| COMMAND_CLIENT_ID.into());
        let request = MetadataRequest::default()
            .with_topics(topics)
            .with_allow_auto_topic_creation(allows_creation)
            .with_include_topic_authorized_operations(has_operations)
            .with_include_cluster_authorized_operations(has_operations);
        assert_equal_in_every_version(&fixture, &request, partitions_max);
    }
}

/// The lengths take two bytes, a topic spans several nodes of the image, and a broker has used all numbers of directories.
#[test]
fn long_lists_equal_those_of_the_structs() {
    let directories: Vec<_> = (0..300).map(|number| Uuid::from_u128(5_000 + number)).collect();
    let log_dirs = directories.iter().copied().step_by(3).collect();
    let broker = registration_record(1, &[("PLAINTEXT", 0)]);
    let mut records = vec![RegisterBrokerRecord { fenced: false, log_dirs, ..broker }.into()];
    records.push(broker_record(2));
    records.extend((1..=130).map(|id| topic_record(&format!("t{id}"), id)));
    for (index, directory) in (0..900).zip(directories.into_iter().cycle()) {
        let Record::Partition(mut record) = partition_record(1, index, &[1, 2]) else { panic!() };
        record.directories[0] = directory;
        records.push(record.into());
    }
    let fixture = ReadFixture::from_records(records);
    let request = MetadataRequest::default().with_topics(None);
    assert_equal_in_every_version(&fixture, &request, usize::MAX);
}
