//! Tests of each record: its effect, and when it is refused (Kafka's controller, 4.3.1).

use super::*;
use crate::records::batch::Batch;
use crate::records::control::ControlRecord;

/// An image with metadata.version 30 and a broker 1 of epoch 1.
fn image_with_broker() -> ImageBuilder {
    let mut builder = ImageBuilder::default();
    builder.apply_record(metadata_version_record(30));
    builder.apply_record(registration_record(1, 1));
    builder
}

/// Works like `image_with_broker`, but with a topic `t` of one partition on brokers 1 and 2.
fn image_with_topic() -> ImageBuilder {
    let mut builder = image_with_broker();
    builder.apply_record(TopicRecord { name: "t".to_owned(), topic_id: topic_id(0) });
    builder.apply_record(partition_record(0, 0, &[1, 2]));
    builder
}

fn broker_change(broker: i32, epoch: i64) -> BrokerRegistrationChangeRecord {
    BrokerRegistrationChangeRecord {
        broker_id: BrokerId(broker),
        broker_epoch: epoch,
        ..BrokerRegistrationChangeRecord::default()
    }
}

#[test]
fn broker_registers_changes_and_unregisters() {
    let mut builder = image_with_broker();
    let broker = builder.image.broker(BrokerId(1)).unwrap();
    assert_eq!((broker.fenced, broker.registered_at, broker.stamp.offset), (true, 1, 1));

    let dirs = [Uuid::from_u128(u128::MAX), Uuid::from_u128(5)].to_vec();
    let log_dirs = dirs.clone();
    builder.apply_record(BrokerRegistrationChangeRecord {
        fenced: -1,
        log_dirs,
        ..broker_change(1, 1)
    });
    let broker = builder.image.broker(BrokerId(1)).unwrap();
    assert!(broker.is_active());
    assert_eq!(broker.log_dirs, dirs, "sorted as signed numbers");
    assert_eq!((broker.registered_at, broker.stamp.offset), (1, 2));

    let cordoned_log_dirs = Some(vec![]);
    builder.apply_record(BrokerRegistrationChangeRecord {
        in_controlled_shutdown: 1,
        cordoned_log_dirs,
        ..broker_change(1, 1)
    });
    let broker = builder.image.broker(BrokerId(1)).unwrap();
    assert!(broker.in_controlled_shutdown && !broker.fenced && !broker.is_active());
    assert_eq!((&broker.log_dirs, &broker.cordoned_log_dirs), (&dirs, &Some(vec![])));

    builder.apply_record(FenceBrokerRecord { id: BrokerId(1), epoch: 1 });
    assert!(builder.image.broker(BrokerId(1)).unwrap().fenced);
    builder.apply_record(UnfenceBrokerRecord { id: BrokerId(1), epoch: 1 });
    assert!(!builder.image.broker(BrokerId(1)).unwrap().fenced);
    builder.apply_record(UnregisterBrokerRecord { broker_id: BrokerId(1), broker_epoch: 1 });
    assert_eq!(builder.image.brokers().count(), 0);
}

#[test]
fn invalid_broker_records_are_rejected() {
    let builder = image_with_broker();
    let check = |record: Record, expected: ApplyError| {
        let mut image = builder.image.clone();
        assert_eq!(image.apply_records(2, 1, 0, &[record], &[]), Err(expected));
    };
    let stale_epoch_error = ApplyError::BrokerEpoch { broker: BrokerId(1), expected: 1, found: 9 };
    let unknown_broker_error = ApplyError::UnknownBroker(BrokerId(7));
    check(broker_change(1, 9).into(), stale_epoch_error.clone());
    check(broker_change(7, 1).into(), unknown_broker_error.clone());
    check(
        UnregisterBrokerRecord { broker_id: BrokerId(1), broker_epoch: 9 }.into(),
        stale_epoch_error.clone(),
    );
    check(
        UnregisterBrokerRecord { broker_id: BrokerId(7), broker_epoch: 1 }.into(),
        unknown_broker_error.clone(),
    );
    check(FenceBrokerRecord { id: BrokerId(1), epoch: 9 }.into(), stale_epoch_error.clone());
    check(UnfenceBrokerRecord { id: BrokerId(7), epoch: 1 }.into(), unknown_broker_error);
    let invalid_record = BrokerRegistrationChangeRecord { fenced: 2, ..broker_change(1, 1) };
    check(invalid_record.into(), ApplyError::BadField("fenced", 2));
    let invalid_record =
        BrokerRegistrationChangeRecord { in_controlled_shutdown: -1, ..broker_change(1, 1) };
    check(invalid_record.into(), ApplyError::BadField("inControlledShutdown", -1));
    let mut nameless_listener_record = registration_record(2, 2);
    nameless_listener_record.end_points[0].name.clear();
    check(nameless_listener_record.into(), ApplyError::BadListener(BrokerId(2)));
    let end_point =
        ControllerEndpoint { name: "C".to_owned(), security_protocol: 4, ..Default::default() };
    let controller = RegisterControllerRecord {
        controller_id: BrokerId(3000),
        end_points: vec![end_point],
        ..Default::default()
    };
    check(controller.into(), ApplyError::BadListener(BrokerId(3000)));
}

#[test]
fn controller_registers_reregisters_and_unregisters() {
    let mut builder = image_with_broker();
    for incarnation in [1, 2] {
        builder.apply_record(RegisterControllerRecord {
            controller_id: BrokerId(3000),
            incarnation_id: Uuid::from_u128(incarnation),
            ..Default::default()
        });
    }
    let actual: Vec<_> =
        builder.image.controllers().map(|controller| controller.incarnation_id).collect();
    assert_eq!(actual, [Uuid::from_u128(2)]);

    let controller_id = BrokerId(3000);
    builder.apply_record(UnregisterControllerRecord { controller_id });
    assert_eq!(builder.image.controllers().count(), 0);
    assert!(
        builder
            .image
            .snapshot_records()
            .all(|record| !matches!(record, Record::RegisterController(_)))
    );
    let deletions: Vec<_> = builder.image.deleted_since(0, ObjectKinds::CONTROLLER).collect();
    assert!(matches!(
        deletions[..],
        [ObjectChange { what: ChangedObject::Deleted(DeletedObject::Controller(_)), .. }]
    ));
    let restored_image = reload_image(&builder.image, true);
    assert_eq!(restored_image.deleted_since(0, ObjectKinds::CONTROLLER).count(), 1);
    let second_result = builder.try_apply_record(UnregisterControllerRecord { controller_id });
    assert_eq!(second_result, Err(ApplyError::UnknownController(controller_id)));
}

#[test]
fn topic_removal_deletes_partitions_and_config() {
    let mut builder = image_with_topic();
    let config = ConfigRecord {
        resource_type: ConfigKind::Topic as i8,
        resource_name: "t".to_owned(),
        name: "retention.ms".to_owned(),
        value: Some("1".to_owned()),
    };
    builder.apply_record(config);
    let topic = builder.image.topic_by_name("t").unwrap();
    assert_eq!(
        (topic.id(), topic.partition_count(), topic.next_partition_index()),
        (topic_id(0), 1, 1)
    );
    assert_eq!(topic.partition(0).unwrap().leader(), Some(BrokerId(1)));
    assert_eq!(topic.partition(0).unwrap().stamp().time, 1_003_000);
    assert_eq!(builder.image.leader_count(BrokerId(1)), 1);
    assert_eq!(builder.image.replica_count(BrokerId(2)), 1);

    let removal_offset = builder.apply_record(RemoveTopicRecord { topic_id: topic_id(0) });
    let image = &builder.image;
    assert_eq!((image.counts(), image.configs().count()), (TopicCounts::default(), 0));
    assert_eq!((image.leader_count(BrokerId(1)), image.replica_count(BrokerId(2))), (0, 0));
    assert!(image.topic(topic_id(0)).is_none() && image.topic_by_name("t").is_none());
    let offsets = |changes: Vec<ObjectChange<'_>>| {
        changes.iter().map(|change| change.stamp.offset).collect::<Vec<_>>()
    };
    assert_eq!(
        offsets(image.changes(removal_offset - 1, ObjectKinds::ALL)),
        [removal_offset; 3],
        "partition, configuration, topic"
    );
    builder.apply_record(TopicRecord { name: "t".to_owned(), topic_id: topic_id(1) });
}

#[test]
fn invalid_topic_records_are_rejected() {
    let builder = image_with_topic();
    let check = |record: Record, expected: ApplyError| {
        let mut image = builder.image.clone();
        assert_eq!(image.apply_records(4, 1, 0, &[record], &[]), Err(expected));
    };
    let exists = ApplyError::TopicExists("t".to_owned());
    check(TopicRecord { name: "t".to_owned(), topic_id: topic_id(9) }.into(), exists);
    let exists = ApplyError::TopicExists("u".to_owned());
    check(TopicRecord { name: "u".to_owned(), topic_id: topic_id(0) }.into(), exists);
    let unknown_topic_error = ApplyError::UnknownTopic(topic_id(9));
    check(partition_record(9, 0, &[1]).into(), unknown_topic_error.clone());
    check(RemoveTopicRecord { topic_id: topic_id(9) }.into(), unknown_topic_error.clone());
    let change = |topic, index| PartitionChangeRecord {
        partition_id: index,
        topic_id: topic_id(topic),
        ..Default::default()
    };
    check(change(9, 0).into(), unknown_topic_error);
    check(change(0, 1).into(), ApplyError::UnknownPartition(topic_id(0), 1));
    check(partition_record(0, -1, &[1]).into(), ApplyError::BadPartition(topic_id(0), -1));
    let mut short_dirs_record = partition_record(0, 1, &[1, 2]);
    short_dirs_record.directories.pop();
    check(short_dirs_record.into(), ApplyError::BadPartition(topic_id(0), 1));
    let invalid_record =
        PartitionRecord { leader_recovery_state: 2, ..partition_record(0, 1, &[1]) };
    check(invalid_record.into(), ApplyError::BadField("leaderRecoveryState", 2));
    let unknown_name = ApplyError::UnknownTopicName("u".to_owned());
    check(ClearElrRecord { topic_name: "u".to_owned() }.into(), unknown_name);
}

#[test]
fn partition_indexes_may_be_unordered_and_sparse() {
    let mut builder = image_with_topic();
    builder.apply_record(TopicRecord { name: "u".to_owned(), topic_id: topic_id(1) });
    for (topic, index) in [(1, 7), (0, 1), (1, 2), (1, 0), (1, 1), (0, 2), (1, 8)] {
        builder.apply_record(partition_record(topic, index, &[index]));
    }
    let topic = builder.image.topic(topic_id(1)).unwrap();
    let actual: Vec<_> = topic
        .partitions()
        .map(|partition| (partition.index(), partition.replicas()[0].0))
        .collect();
    assert_eq!(actual, [(0, 0), (1, 1), (2, 2), (7, 7), (8, 8)]);
    assert_eq!((topic.partition_count(), topic.next_partition_index()), (5, 9));
    assert!(
        topic.partition(3).is_none()
            && topic.partition(-1).is_none()
            && topic.partition(9).is_none()
    );
    assert_eq!(builder.image.topic(topic_id(0)).unwrap().next_partition_index(), 3);
    builder.apply_record(partition_record(1, 7, &[1, 2]));
    let replaced_partition = builder.image.partition(topic_id(1), 7).unwrap();
    assert_eq!(
        (replaced_partition.replicas().len(), replaced_partition.topic().partition_count()),
        (2, 5),
        "set, not added"
    );
}

#[test]
fn clear_elr_bumps_only_partitions_with_elr() {
    let mut builder = image_with_topic();
    builder.apply_record(TopicRecord { name: "u".to_owned(), topic_id: topic_id(1) });
    let elr = |topic, list: &[i32]| PartitionRecord {
        eligible_leader_replicas: Some(broker_ids(list)),
        ..partition_record(topic, 1, &[1, 2, 3, 4, 5])
    };
    builder.apply_record(elr(0, &[2]));
    builder.apply_record(elr(1, &[3]));
    let state = |image: &Image| {
        let elr_and_epoch = |topic, index| {
            let partition = image.partition(topic_id(topic), index).unwrap();
            (partition.elr().len(), partition.partition_epoch())
        };
        [elr_and_epoch(0, 0), elr_and_epoch(0, 1), elr_and_epoch(1, 1)]
    };
    assert_eq!(state(&builder.image), [(0, 0), (1, 0), (1, 0)]);
    builder.apply_record(ClearElrRecord { topic_name: "t".to_owned() });
    assert_eq!(state(&builder.image), [(0, 0), (0, 1), (1, 0)]);
    builder.apply_record(ClearElrRecord { topic_name: String::new() });
    assert_eq!(state(&builder.image), [(0, 0), (0, 1), (0, 1)]);
}

#[test]
fn configurations_are_set_and_deleted_key_by_key() {
    let mut builder = ImageBuilder::default();
    let mut set_config = |kind: i8, name: &str, key: &str, value: Option<&str>| {
        builder.apply_record(ConfigRecord {
            resource_type: kind,
            resource_name: name.to_owned(),
            name: key.to_owned(),
            value: value.map(str::to_owned),
        });
        builder.image.clone()
    };
    set_config(4, "", "b", Some("1"));
    set_config(4, "", "a", Some("2"));
    set_config(4, "", "b", Some("3"));
    set_config(8, "1", "a logger", Some("DEBUG"));
    let image = set_config(4, "1", "a", Some("5"));
    let cluster: Vec<_> = image.config(&ConfigResource::cluster()).unwrap().iter().collect();
    assert_eq!(cluster, [("a", "2"), ("b", "3")]);
    assert_eq!(image.configs().count(), 2, "loggers are no configuration");
    assert_eq!(image.config_value(&ConfigResource::broker(BrokerId(1)), "a"), Some("5"));
    set_config(4, "1", "none", None);
    let image = set_config(4, "1", "a", None);
    assert_eq!(image.config(&ConfigResource::broker(BrokerId(1))), None);
    let deletions = image.changes(5, ObjectKinds::CONFIG);
    assert!(matches!(
        deletions[..],
        [ObjectChange { what: ChangedObject::Deleted(DeletedObject::Config(_)), .. }]
    ));
}

#[test]
fn quotas_are_set_and_removed_key_by_key() {
    let part = |kind: &str, name: Option<&str>| EntityData {
        entity_type: kind.to_owned(),
        entity_name: name.map(str::to_owned),
    };
    let quota = |entity: Vec<EntityData>, key: &str, value, remove| ClientQuotaRecord {
        entity,
        key: key.to_owned(),
        value,
        remove,
    };
    let parts = vec![part("user", None), part("client-id", Some("c"))];
    let mut builder = ImageBuilder::default();
    builder.apply_record(quota(parts.clone(), "rate", 1.5, false));
    builder.apply_record(quota(parts.iter().rev().cloned().collect(), "rate", 2.5, false));
    builder.apply_record(quota(parts.clone(), "other", 3.0, false));
    let entity = QuotaEntity::new(&parts);
    assert_eq!(builder.image.quotas().count(), 1, "the order of parts does not matter");
    assert_eq!(builder.image.quota(&entity).unwrap().get("rate"), Some(&2.5));
    builder.apply_record(quota(parts.clone(), "rate", 0.0, true));
    builder.apply_record(quota(parts.clone(), "other", 0.0, true));
    assert_eq!(builder.image.quota(&entity), None);
    builder.apply_record(quota(parts, "other", 0.0, true));
}

#[test]
fn producer_ids_increase_and_latest_blocks_remain() {
    let mut builder = image_with_broker();
    let block = |broker: i32, next_id| ProducerIdsRecord {
        broker_id: BrokerId(broker),
        broker_epoch: 1,
        next_producer_id: next_id,
    };
    builder.apply_record(block(1, 1000));
    builder.apply_record(block(2, 2000));
    builder.apply_record(block(1, 3000));
    let blocks: Vec<_> = builder
        .image
        .producer_blocks()
        .map(|block| (block.broker_id.0, block.first, block.next))
        .collect();
    assert_eq!(blocks, [(1, 2000, 3000), (2, 1000, 2000)]);
    assert_eq!(builder.image.next_producer_id(), Some(3000));
    let error = Err(ApplyError::ProducerIdNotRising { expected_above: 3000, found: 3000 });
    assert_eq!(builder.try_apply_record(block(2, 3000)), error);
}

#[test]
fn acls_credentials_and_tokens_are_added_and_removed() {
    let mut builder = ImageBuilder::default();
    let id = Uuid::from_u128(5);
    builder.apply_record(AccessControlEntryRecord { id, ..Default::default() });
    builder.apply_record(UserScramCredentialRecord {
        name: "u".to_owned(),
        mechanism: 1,
        salt: b"salt".to_vec().into(),
        stored_key: b"key".to_vec().into(),
        server_key: b"key".to_vec().into(),
        iterations: 4096,
    });
    builder.apply_record(DelegationTokenRecord { token_id: "k".to_owned(), ..Default::default() });
    builder.apply_record(DelegationTokenRecord {
        token_id: "k".to_owned(),
        expiration_timestamp: 7,
        ..Default::default()
    });
    let image = &builder.image;
    assert_eq!((image.acl(id).is_some(), image.acl_count()), (true, 1));
    assert!(image.scram_credential(1, "u").is_some() && image.scram_credential(2, "u").is_none());
    assert_eq!(image.delegation_token("k").unwrap().expiration_timestamp, 7);

    builder.apply_record(RemoveAccessControlEntryRecord { id });
    builder.apply_record(RemoveUserScramCredentialRecord { name: "u".to_owned(), mechanism: 1 });
    builder.apply_record(RemoveDelegationTokenRecord { token_id: "k".to_owned() });
    assert_eq!(builder.image.snapshot_records().count(), 0);
    assert_eq!(builder.image.changes(3, ObjectKinds::ALL).len(), 3, "three tombstones");
    let secrets = [&b"salt"[..], b"key"];
    let extra_state = builder.image.side_bytes();
    assert!(
        secrets
            .iter()
            .all(|secret| !extra_state.windows(secret.len()).any(|window| window == *secret))
    );
    assert_eq!(
        builder.try_apply_record(RemoveAccessControlEntryRecord { id }),
        Err(ApplyError::UnknownAcl(id))
    );
    let unknown_credential_error = Err(ApplyError::UnknownCredential("u".to_owned(), 1));
    let removal = RemoveUserScramCredentialRecord { name: "u".to_owned(), mechanism: 1 };
    assert_eq!(builder.try_apply_record(removal), unknown_credential_error);
    builder.apply_record(RemoveDelegationTokenRecord { token_id: "k".to_owned() });
}

#[test]
fn only_supported_feature_levels_are_finalized() {
    let mut builder = ImageBuilder::default();
    let level =
        |name: &str, feature_level| FeatureLevelRecord { name: name.to_owned(), feature_level };
    let elr = crate::base::features::ELR_VERSION;
    assert_eq!(builder.image.features().metadata_version(), None);
    builder.apply_record(metadata_version_record(25));
    builder.apply_record(level(elr, 1));
    builder.apply_record(level("kraft.version", 9));
    builder.apply_record(level("no.such.feature", 0));
    assert_eq!(builder.image.features().epoch(), Some(3));
    assert!(builder.image.features().elr_enabled());
    let actual: Vec<_> =
        builder.image.features().iter().map(|(name, level, _)| (name, level)).collect();
    assert_eq!(actual, [(elr, 1), ("metadata.version", 25)]);
    for (name, unsupported) in
        [("metadata.version", 34), ("metadata.version", 6), (elr, 2), ("new", 1)]
    {
        let error = Err(ApplyError::BadFeatureLevel(name.to_owned(), unsupported));
        assert_eq!(builder.try_apply_record(level(name, unsupported)), error);
    }
    builder.apply_record(level(elr, 0));
    assert_eq!(builder.image.features().level(elr), 0);
}

#[test]
fn transaction_commits_or_rolls_back_on_abort() {
    let mut builder = image_with_broker();
    let begin = BeginTransactionRecord { name: Some("n".to_owned()) };
    builder.apply_record(begin.clone());
    assert_eq!(builder.image.open_transaction(), Some("n"));
    let nested_transaction_error = Err(ApplyError::TransactionOrder("BeginTransactionRecord"));
    assert_eq!(builder.try_apply_record(begin.clone()), nested_transaction_error);
    builder.apply_record(registration_record(2, 2));
    builder.apply_record(EndTransactionRecord {});
    assert_eq!((builder.image.open_transaction(), builder.image.brokers().count()), (None, 2));
    builder.apply_record(begin);
    builder.apply_record(registration_record(3, 3));
    builder.apply_record(AbortTransactionRecord { reason: None });
    assert_eq!((builder.image.open_transaction(), builder.image.brokers().count()), (None, 2));
    assert_eq!((builder.image.end_offset(), builder.image.last_time()), (8, 1_007_000));
    for record in
        [EndTransactionRecord {}.into(), Record::from(AbortTransactionRecord { reason: None })]
    {
        assert_eq!(
            builder.try_apply_record(record.clone()),
            Err(ApplyError::TransactionOrder(record.name()))
        );
    }
}

#[test]
fn no_op_records_advance_end_offset() {
    let mut builder = image_with_broker();
    let records_before: Vec<_> = builder.image.snapshot_records().collect();
    builder.apply_record(NoOpRecord {});
    builder.apply_record(ZkMigrationStateRecord { zk_migration_state: 3 });
    assert_eq!(builder.image.end_offset(), 4);
    assert!(builder.image.snapshot_records().eq(records_before));
}

#[test]
fn batches_are_contiguous_and_control_batches_set_voters() {
    let mut image = Image::default();
    let voter = Voter {
        id: BrokerId(3000),
        directory_id: Uuid::from_u128(9),
        endpoints: vec![Endpoint { name: "C".to_owned(), host: "h".to_owned(), port: 1 }],
    };
    let control = [ControlRecord::KRaftVersion(1), ControlRecord::KRaftVoters(vec![voter.clone()])];
    image.apply_batch(&Batch::control(0, 3, 50, &control).unwrap(), &[]).unwrap();
    assert_eq!((image.end_offset(), image.last_epoch(), image.last_time()), (2, 3, 50));
    assert_eq!(image.features().level("kraft.version"), 1);
    assert_eq!(**image.features().voters(), [voter]);
    let records = [metadata_version_record(30).into(), NoOpRecord {}.into()];
    let batch = Batch::build(2, 4, 60, 30, &records).unwrap();
    image.apply_batch(&batch, &[]).unwrap();
    assert_eq!((image.end_offset(), image.last_epoch(), image.last_time()), (4, 4, 60));
    assert_eq!(image.features().epoch(), Some(3), "the last offset of the batch");
    let gap = Err(ApplyError::NotNext { expected: 4, found: 2 });
    assert_eq!(image.apply_batch(&batch, &[]), gap);
    assert_eq!(reload_image(&image, true), image);
}

#[test]
fn incarnation_status_follows_broker_lifecycle() {
    let mut builder = ImageBuilder::default();
    builder.apply_record(metadata_version_record(30));
    let state = |builder: &ImageBuilder, epoch| {
        let incarnation =
            builder.image.incarnation(registration_record(1, epoch).incarnation_id).unwrap();
        (
            builder.image.status(incarnation),
            incarnation.changes,
            incarnation.sessionless,
            incarnation.stamp().offset,
        )
    };
    builder.apply_record(registration_record(1, 1));
    assert_eq!(state(&builder, 1), (BrokerStatus::Init, 0, false, 1));
    builder.apply_record(BrokerRegistrationChangeRecord { fenced: -1, ..broker_change(1, 1) });
    assert_eq!(state(&builder, 1), (BrokerStatus::Alive, 1, false, 2));
    builder.apply_record(BrokerRegistrationChangeRecord { fenced: 1, ..broker_change(1, 1) });
    assert_eq!(state(&builder, 1), (BrokerStatus::Fenced, 2, false, 3));

    // A new incarnation of the same broker, registered over HTTP.
    let sessionless_brokers = [BrokerId(1)];
    builder.try_apply_sessionless_record(registration_record(1, 4), &sessionless_brokers).unwrap();
    assert_eq!(state(&builder, 1), (BrokerStatus::Closed, 3, false, 4));
    assert_eq!(state(&builder, 4), (BrokerStatus::Fenced, 0, true, 4));
    assert!(builder.image.is_sessionless(BrokerId(1)));
    assert_eq!(builder.image.closed_brokers().next().unwrap().1.epoch, 1);

    // The same incarnation, registered with a BrokerRegistration request.
    builder.apply_record(registration_record(1, 4));
    assert_eq!(state(&builder, 4), (BrokerStatus::Init, 1, false, 5));
    builder.apply_record(UnregisterBrokerRecord { broker_id: BrokerId(1), broker_epoch: 4 });
    assert_eq!(state(&builder, 4), (BrokerStatus::Closed, 2, false, 6));
    let incarnation = builder.image.incarnation(registration_record(1, 4).incarnation_id).unwrap();
    assert_eq!(builder.image.broker_of(incarnation).unwrap().end_points[0].host, "broker-1");
    builder.apply_record(registration_record(1, 4));
    assert_eq!(state(&builder, 4), (BrokerStatus::Init, 3, false, 7));
    assert_eq!(builder.image.closed_brokers().count(), 1);

    let unknown_broker_error = Err(ApplyError::UnknownBroker(BrokerId(9)));
    let unregistered_brokers = [BrokerId(9)];
    assert_eq!(
        builder.try_apply_sessionless_record(NoOpRecord {}, &unregistered_brokers),
        unknown_broker_error
    );
}

#[test]
fn closed_incarnations_and_tombstones_are_bounded() {
    let mut builder = ImageBuilder::default();
    builder.apply_record(metadata_version_record(30));
    for epoch in 1..=extra_state::CLOSED_MAX as i64 + 5 {
        builder.apply_record(registration_record(1, epoch));
    }
    assert_eq!(builder.image.closed_brokers().count(), extra_state::CLOSED_MAX);
    assert_eq!(builder.image.incarnations().count(), extra_state::CLOSED_MAX + 1);
    // The fourth incarnation ended with the registration of the fifth. Readers with an older state must read
    // everything.
    assert_eq!(builder.image.complete_since(), 5);

    let mut image = builder.image;
    let create = TopicRecord { name: "t".to_owned(), topic_id: topic_id(0) };
    image.apply(&create.into(), Stamp { offset: 5000, time: 1 }).unwrap();
    for index in 0..changes_since::TOMBSTONES_MAX as i32 {
        let stamp = Stamp { offset: 5001 + i64::from(index), time: 1 };
        image.apply(&partition_record(0, index, &[1]).into(), stamp).unwrap();
    }
    let removal_stamp = Stamp { offset: 50_000, time: 2 };
    image.apply(&RemoveTopicRecord { topic_id: topic_id(0) }.into(), removal_stamp).unwrap();
    assert_eq!(image.complete_since(), 50_000, "one tombstone too many went");

    // Fewer tombstones are kept if their strings are long.
    let (id, name) = (Uuid::from_u128(5), "x".repeat(changes_since::TOMBSTONES_BYTES_MAX / 4));
    for offset in [60_000, 60_002, 60_004, 60_006, 60_008] {
        let entry =
            AccessControlEntryRecord { id, resource_name: name.clone(), ..Default::default() };
        image.apply(&entry.into(), Stamp { offset, time: 3 }).unwrap();
        let removal_stamp = Stamp { offset: offset + 1, time: 3 };
        image.apply(&RemoveAccessControlEntryRecord { id }.into(), removal_stamp).unwrap();
    }
    assert_eq!(image.complete_since(), 60_001);
}

#[test]
fn times_map_to_offsets_and_back() {
    let mut builder = image_with_topic();
    builder.apply_record(NoOpRecord {});
    assert_eq!(builder.image.stamp_at_offset(3).time, 1_003_000);
    assert_eq!(builder.image.offset_before(1_003_000), 2);
    assert_eq!(builder.image.offset_before(5), -1);
    assert_eq!(builder.image.offset_before(9_999_999), 4);
    let changes = builder.image.changes(builder.image.offset_before(1_003_000), ObjectKinds::ALL);
    assert!(matches!(changes[..], [ObjectChange { what: ChangedObject::Partition(_), .. }]));
}

#[test]
fn snapshots_omit_fields_above_metadata_version() {
    for (level, cordoned, directories, elr) in
        [(30, true, true, true), (17, false, true, false), (7, false, false, false)]
    {
        let mut builder = ImageBuilder::default();
        builder.apply_record(metadata_version_record(level));
        builder.apply_record(RegisterBrokerRecord {
            cordoned_log_dirs: Some(vec![]),
            ..registration_record(1, 1)
        });
        builder.apply_record(TopicRecord { name: "t".to_owned(), topic_id: topic_id(0) });
        let eligible_leader_replicas = Some(broker_ids(&[1]));
        builder.apply_record(PartitionRecord {
            eligible_leader_replicas,
            ..partition_record(0, 0, &[1])
        });
        let records: Vec<_> = builder.image.snapshot_records().collect();
        let Record::RegisterBroker(broker) = &records[1] else { panic!("{records:?}") };
        let Record::Partition(state) = &records[3] else { panic!("{records:?}") };
        assert_eq!(broker.cordoned_log_dirs.is_some(), cordoned);
        assert_eq!(!broker.log_dirs.is_empty(), directories);
        assert_eq!(!state.directories.is_empty(), directories);
        assert_eq!(state.eligible_leader_replicas.is_some(), elr);
        Batch::build(0, 1, 0, level, &records).expect("every record can be written");
    }
    assert_eq!(directory::MIGRATING, Uuid::nil());
}

#[test]
fn snapshot_loader_rejects_corrupt_auxiliary_state() {
    let mut builder = image_with_topic();
    builder.apply_record(RegisterBrokerRecord {
        cordoned_log_dirs: Some(vec![]),
        ..registration_record(1, 4)
    });
    builder.apply_record(RemoveTopicRecord { topic_id: topic_id(0) });
    builder.apply_record(ProducerIdsRecord {
        broker_id: BrokerId(1),
        broker_epoch: 4,
        next_producer_id: 1000,
    });
    let image = builder.image;
    let load_extra_state = |bytes: Vec<u8>| {
        let mut loader = SnapshotLoader::new(image.end_offset(), 1, Some(bytes.into()))?;
        image.snapshot_records().try_for_each(|record| loader.load_record(&record))?;
        loader.finish()
    };
    let valid_bytes = image.side_bytes();
    assert_eq!(load_extra_state(valid_bytes.clone()), Ok(image.clone()));
    for length in 0..valid_bytes.len() {
        assert!(load_extra_state(valid_bytes[..length].to_vec()).is_err(), "cut to {length} bytes");
    }
    assert!(load_extra_state([&*valid_bytes, &[0]].concat()).is_err(), "one byte too many");
    for index in 0..valid_bytes.len() {
        for damage in [1, 0x80, 0xff] {
            let mut damaged_bytes = valid_bytes.clone();
            damaged_bytes[index] ^= damage;
            // Damaged bytes give an error or another image, but never a panic.
            let _ = load_extra_state(damaged_bytes);
        }
    }
    let mismatched_loader =
        SnapshotLoader::new(image.end_offset() + 1, 1, Some(valid_bytes.into()));
    assert!(mismatched_loader.is_err(), "it belongs to another snapshot");
}
