//! Bytes that Kafka 4.3.1's own classes produced, and invalid records.

use bytes::BytesMut;

use super::*;
use crate::base::ids::{BrokerId, STRING_BYTES_MAX, Uuid};

const SAMPLE_ID: Uuid = Uuid::from_u128(0x01020304050607081112131415161718);
const DIRECTORY_ID: Uuid = Uuid::from_u128(0x21222324252627283132333435363738);
const UNASSIGNED: Uuid = crate::base::ids::directory::UNASSIGNED;

pub(in crate::records) fn from_hex(text: &str) -> Vec<u8> {
    let digits: Vec<u8> = text.bytes().filter(u8::is_ascii_hexdigit).collect();
    let byte = |pair: &[u8]| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap();
    digits.chunks(2).map(byte).collect()
}

pub(in crate::records) fn broker_ids(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().copied().map(BrokerId).collect()
}

/// Checks that the record has exactly these bytes in this version, and that they decode to the record.
#[track_caller]
fn assert_record_bytes(record: impl Into<Record>, version: i16, bytes: &str) {
    let record = record.into();
    let mut out = BytesMut::new();
    record.encode_version(version, &mut out).unwrap();
    assert_eq!(out.as_ref(), from_hex(bytes), "{record:?}");
    assert_eq!(out.len(), record.clone().value_size(version));
    assert_eq!(Record::decode(&out), Ok(record));
    assert_eq!(Record::version_of(&out), Ok(version));
}

#[track_caller]
fn assert_decode_error(bytes: &str, reason: &str) {
    let error = Record::decode(&from_hex(bytes)).unwrap_err().to_string();
    assert!(error.contains(reason), "{error}");
}

fn register_broker_record() -> RegisterBrokerRecord {
    RegisterBrokerRecord {
        broker_id: BrokerId(5),
        incarnation_id: SAMPLE_ID,
        broker_epoch: 16,
        end_points: vec![BrokerEndpoint {
            name: "EXT".into(),
            host: "h".into(),
            port: 9092,
            security_protocol: 0,
        }],
        features: vec![BrokerFeature {
            name: "metadata.version".into(),
            min_supported_version: 7,
            max_supported_version: 30,
        }],
        rack: None,
        ..Default::default()
    }
}

pub(in crate::records) fn partition_record() -> PartitionRecord {
    PartitionRecord {
        partition_id: 0,
        topic_id: SAMPLE_ID,
        replicas: broker_ids(&[5, 6]),
        isr: broker_ids(&[5]),
        leader: BrokerId(5),
        leader_epoch: 3,
        partition_epoch: 4,
        ..Default::default()
    }
}

fn partition_change() -> PartitionChangeRecord {
    PartitionChangeRecord { partition_id: 0, topic_id: SAMPLE_ID, ..Default::default() }
}

fn registration_change() -> BrokerRegistrationChangeRecord {
    BrokerRegistrationChangeRecord {
        broker_id: BrokerId(5),
        broker_epoch: 16,
        ..Default::default()
    }
}

#[test]
fn broker_records_have_kafkas_bytes() {
    let body = "000000000000001002044558540268238400000002116d657461646174612e76657273696f6e0007001e00000100";
    let start = "000000050001020304050607081112131415161718";
    let expected_hex = |version: &str, tail: &str| format!("0100{version}{start}{body}{tail}");
    assert_record_bytes(
        register_broker_record(),
        1,
        &format!("0100010000000501020304050607081112131415161718{body}00"),
    );
    assert_record_bytes(register_broker_record(), 2, &expected_hex("02", "00"));
    let with_dirs =
        RegisterBrokerRecord { log_dirs: vec![DIRECTORY_ID], ..register_broker_record() };
    assert_record_bytes(
        with_dirs.clone(),
        3,
        &expected_hex("03", "0100110221222324252627283132333435363738"),
    );
    let cordoned_record = RegisterBrokerRecord { cordoned_log_dirs: Some(vec![]), ..with_dirs };
    assert_record_bytes(
        cordoned_record,
        4,
        &expected_hex("04", "0200110221222324252627283132333435363738010101"),
    );

    let unregister = UnregisterBrokerRecord { broker_id: BrokerId(5), broker_epoch: 16 };
    assert_record_bytes(unregister, 0, "01010000000005000000000000001000");
    let fence = FenceBrokerRecord { id: BrokerId(5), epoch: 16 };
    assert_record_bytes(fence, 0, "01070000000005000000000000001000");
    let unfence = UnfenceBrokerRecord { id: BrokerId(5), epoch: 16 };
    assert_record_bytes(unfence, 0, "01080000000005000000000000001000");

    let change = registration_change;
    assert_record_bytes(
        BrokerRegistrationChangeRecord { fenced: -1, ..change() },
        0,
        "011100000000050000000000000010010001ff",
    );
    assert_record_bytes(
        BrokerRegistrationChangeRecord { in_controlled_shutdown: 1, ..change() },
        1,
        "01110100000005000000000000001001010101",
    );
    assert_record_bytes(
        BrokerRegistrationChangeRecord { log_dirs: vec![DIRECTORY_ID], ..change() },
        2,
        "0111020000000500000000000000100102110221222324252627283132333435363738",
    );
    assert_record_bytes(
        BrokerRegistrationChangeRecord { cordoned_log_dirs: Some(vec![]), ..change() },
        3,
        "01110300000005000000000000001001030101",
    );
    let controller = RegisterControllerRecord {
        controller_id: BrokerId(1),
        incarnation_id: SAMPLE_ID,
        zk_migration_ready: false,
        end_points: vec![ControllerEndpoint {
            name: "CTL".into(),
            host: "h".into(),
            port: 9093,
            security_protocol: 0,
        }],
        features: vec![ControllerFeature {
            name: "kraft.version".into(),
            min_supported_version: 0,
            max_supported_version: 1,
        }],
    };
    assert_record_bytes(
        controller,
        0,
        "011b00000000010102030405060708111213141516171800020443544c02682385000000020e6b726166742e76657273696f6e000000010000",
    );
}

#[test]
fn topic_records_have_kafkas_bytes() {
    assert_record_bytes(
        TopicRecord { name: "t1".into(), topic_id: SAMPLE_ID },
        0,
        "0102000374310102030405060708111213141516171800",
    );
    assert_record_bytes(
        RemoveTopicRecord { topic_id: SAMPLE_ID },
        0,
        "0109000102030405060708111213141516171800",
    );
    let start = "00000000010203040506070811121314151617180300000005000000060200000005010100000005";
    assert_record_bytes(partition_record(), 0, &format!("010300{start}000000030000000400"));
    let record_v1 =
        PartitionRecord { directories: vec![DIRECTORY_ID, UNASSIGNED], ..partition_record() };
    let dirs = "032122232425262728313233343536373800000000000000000000000000000001";
    assert_record_bytes(record_v1.clone(), 1, &format!("010301{start}0000000300000004{dirs}00"));
    let record_v2 =
        PartitionRecord { eligible_leader_replicas: Some(broker_ids(&[6])), ..record_v1 };
    assert_record_bytes(
        record_v2,
        2,
        &format!("010302{start}0000000300000004{dirs}0101050200000006"),
    );

    let start = "0000000001020304050607081112131415161718";
    let record_v0 =
        PartitionChangeRecord { isr: Some(broker_ids(&[6])), leader: 6, ..partition_change() };
    assert_record_bytes(record_v0, 0, &format!("010500{start}0200050200000006010400000006"));
    let record_v1 = PartitionChangeRecord {
        directories: Some(vec![DIRECTORY_ID, DIRECTORY_ID]),
        ..partition_change()
    };
    let dirs_hex = "2122232425262728313233343536373821222324252627283132333435363738";
    assert_record_bytes(record_v1, 1, &format!("010501{start}01082103{dirs_hex}"));
    let record_v2 = PartitionChangeRecord {
        leader: -1,
        isr: Some(vec![]),
        eligible_leader_replicas: Some(broker_ids(&[5])),
        last_known_elr: Some(vec![]),
        ..partition_change()
    };
    assert_record_bytes(
        record_v2,
        2,
        &format!("010502{start}040001010104ffffffff06050200000005070101"),
    );
    assert_record_bytes(ClearElrRecord { topic_name: String::new() }, 0, "011c000100");
    assert_record_bytes(ClearElrRecord { topic_name: "t1".into() }, 0, "011c0003743100");
    let unregister = UnregisterControllerRecord { controller_id: BrokerId(3001) };
    assert_record_bytes(unregister, 0, "011d0000000bb900");
}

#[test]
fn remaining_record_types_match_kafka_bytes() {
    let config = ConfigRecord {
        resource_type: 2,
        resource_name: "t1".into(),
        name: "retention.ms".into(),
        value: Some("1".into()),
    };
    assert_record_bytes(config, 0, "010400020374310d726574656e74696f6e2e6d73023100");
    let config = ConfigRecord {
        resource_type: 4,
        resource_name: String::new(),
        name: "x".into(),
        value: None,
    };
    assert_record_bytes(config, 0, "010400040102780000");
    let token = DelegationTokenRecord {
        owner: "User:o".into(),
        requester: "User:r".into(),
        renewers: vec!["User:w".into()],
        issue_timestamp: 1,
        max_timestamp: 2,
        expiration_timestamp: 3,
        token_id: "k".into(),
    };
    assert_record_bytes(
        token,
        0,
        "010a0007557365723a6f07557365723a720207557365723a77000000000000000100000000000000020000000000000003026b00",
    );
    let scram = UserScramCredentialRecord {
        name: "u".into(),
        mechanism: 1,
        salt: vec![1].into(),
        stored_key: vec![2].into(),
        server_key: vec![3].into(),
        iterations: 4096,
    };
    let debug_text = format!("{scram:?}");
    assert!(
        debug_text.contains("salt: (hidden), stored_key: (hidden), server_key: (hidden)"),
        "{debug_text}"
    );
    assert_record_bytes(scram, 0, "010b000275010201020202030000100000");
    let feature = FeatureLevelRecord { name: "metadata.version".into(), feature_level: 30 };
    assert_record_bytes(feature, 0, "010c00116d657461646174612e76657273696f6e001e00");
    let user = |name: Option<&str>| EntityData {
        entity_type: "user".into(),
        entity_name: name.map(str::to_owned),
    };
    let quota = ClientQuotaRecord {
        entity: vec![user(Some("bob"))],
        key: "producer_byte_rate".into(),
        value: 1024.0,
        remove: false,
    };
    assert_record_bytes(
        quota,
        0,
        "010e0002057573657204626f62001370726f64756365725f627974655f7261746540900000000000000000",
    );
    let quota =
        ClientQuotaRecord { entity: vec![user(None)], key: "k".into(), value: 0.0, remove: true };
    assert_record_bytes(quota, 0, "010e000205757365720000026b00000000000000000100");
    let ids =
        ProducerIdsRecord { broker_id: BrokerId(5), broker_epoch: 16, next_producer_id: 1000 };
    assert_record_bytes(ids, 0, "010f0000000005000000000000001000000000000003e800");
    let acl = AccessControlEntryRecord {
        id: SAMPLE_ID,
        resource_type: 2,
        resource_name: "t1".into(),
        pattern_type: 3,
        principal: "User:a".into(),
        host: "*".into(),
        operation: 3,
        permission_type: 3,
    };
    assert_record_bytes(
        acl,
        0,
        "01120001020304050607081112131415161718020374310307557365723a61022a030300",
    );
    assert_record_bytes(
        RemoveAccessControlEntryRecord { id: SAMPLE_ID },
        0,
        "0113000102030405060708111213141516171800",
    );
    assert_record_bytes(NoOpRecord {}, 0, "01140000");
    assert_record_bytes(ZkMigrationStateRecord { zk_migration_state: 3 }, 0, "0115000300");
    let scram = RemoveUserScramCredentialRecord { name: "u".into(), mechanism: 2 };
    assert_record_bytes(scram, 0, "01160002750200");
    assert_record_bytes(BeginTransactionRecord { name: None }, 0, "01170000");
    assert_record_bytes(
        BeginTransactionRecord { name: Some("ab".into()) },
        0,
        "011700010003036162",
    );
    assert_record_bytes(EndTransactionRecord {}, 0, "01180000");
    assert_record_bytes(
        AbortTransactionRecord { reason: Some("ab".into()) },
        0,
        "011900010003036162",
    );
    assert_record_bytes(RemoveDelegationTokenRecord { token_id: "k".into() }, 0, "011a00026b00");
}

#[test]
fn malformed_records_are_rejected() {
    assert_decode_error("", "1 bytes wanted");
    assert_decode_error("00140000", "frame version 0");
    assert_decode_error("01060000", "number 6");
    assert_decode_error("010d0000", "number 13");
    assert_decode_error("01100000", "number 16");
    assert_decode_error("011e0000", "number 30");
    assert_decode_error("0114000000", "NoOpRecord: 1 bytes too many");
    assert_decode_error("0114808004 00", "too large");
    assert_decode_error(
        "01020000010203040506070811121314151617 1800",
        "TopicRecord v0: name: must not be null",
    );
    assert_decode_error("01020003 74", "TopicRecord v0: name: 2 bytes wanted, but 1 are left");
    assert_decode_error(
        "01020003 ffff 01020304050607081112131415161718 00",
        "TopicRecord v0: name: a string",
    );
    // PartitionChange v0 with directories, a field of version 1.
    assert_decode_error(
        "01050000000000010203040506070811121314151617180108010100",
        "tag 8 is not valid for version 0",
    );
    // A tagged field that is longer than its value.
    assert_decode_error("011700010004036162 00", "name: 1 bytes too many");
    // Elements of a version that is too high, as in RegisterBroker 5 with one endpoint.
    assert_decode_error(
        "010005000000050001020304050607081112131415161718000000000000001002044558540268238400000001000100 00",
        "can't read version 5 of BrokerEndpoint",
    );
}

#[test]
fn newer_versions_and_unknown_tags_are_tolerated() {
    for (bytes, version) in [("01140500", 5), ("0114000163021234", 0)] {
        assert_eq!(Record::decode(&from_hex(bytes)), Ok(NoOpRecord {}.into()));
        assert_eq!(Record::version_of(&from_hex(bytes)), Ok(version));
    }
}

#[test]
fn invalid_records_are_not_encoded() {
    let check_rejected = |record: Record, version: i16, reason: &str| {
        let mut out = BytesMut::new();
        let error = record.encode_version(version, &mut out).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
        assert!(out.is_empty());
    };
    let topic = TopicRecord { name: "x".repeat(STRING_BYTES_MAX + 1), topic_id: SAMPLE_ID };
    check_rejected(topic.into(), 0, "TopicRecord v0: name: a string of 32768 bytes is over 32767");
    let directories =
        PartitionRecord { directories: vec![DIRECTORY_ID, DIRECTORY_ID], ..partition_record() };
    check_rejected(directories.into(), 0, "directories is set, but needs version 1");
    check_rejected(NoOpRecord {}.into(), 1, "no such version");
    check_rejected(NoOpRecord {}.into(), -1, "no such version");
    let mut out = BytesMut::new();
    let error =
        Record::from(BeginTransactionRecord { name: None }).encode(12, &mut out).unwrap_err();
    assert!(
        error.to_string().contains("needs metadata.version 13, but 12 is finalized"),
        "{error}"
    );
}

#[test]
fn oversized_arrays_are_rejected() {
    let with_replicas = |replicas| PartitionRecord {
        replicas: broker_ids(&vec![1; replicas]),
        ..partition_record()
    };
    assert!(Record::from(with_replicas(1_000_000)).clone().check_encodable(0).is_ok());
    let error =
        Record::from(with_replicas(1_000_001)).clone().check_encodable(0).unwrap_err().to_string();
    assert!(error.contains("1000001 elements are over 1000000"), "{error}");
}

#[test]
fn records_require_their_metadata_version() {
    let log_dirs =
        BrokerRegistrationChangeRecord { log_dirs: vec![DIRECTORY_ID], ..registration_change() };
    let cordoned_log_dirs = Some(vec![]);
    let cordoned_record =
        BrokerRegistrationChangeRecord { cordoned_log_dirs, ..registration_change() };
    for (record, min_level) in [
        (Record::from(ZkMigrationStateRecord::default()), 8),
        (UserScramCredentialRecord::default().into(), 11),
        (RemoveUserScramCredentialRecord::default().into(), 11),
        (BeginTransactionRecord::default().into(), 13),
        (EndTransactionRecord::default().into(), 13),
        (AbortTransactionRecord::default().into(), 13),
        (DelegationTokenRecord::default().into(), 14),
        (RemoveDelegationTokenRecord::default().into(), 14),
        (RegisterControllerRecord::default().into(), 15),
        (log_dirs.into(), 17),
        (ClearElrRecord::default().into(), 23),
        (UnregisterControllerRecord::default().into(), 33),
        (cordoned_record.into(), 30),
    ] {
        assert!(record.version_at(min_level - 1).is_err(), "{record:?}");
        assert!(record.version_at(min_level).is_ok(), "{record:?}");
    }
}

#[test]
fn metadata_version_selects_record_version() {
    let version = |record: Record, metadata_version| record.version_at(metadata_version).unwrap();
    for (metadata_version, broker, partition_version) in [
        (7, 1, 0),
        (8, 2, 0),
        (16, 2, 0),
        (17, 3, 1),
        (22, 3, 1),
        (23, 3, 2),
        (29, 3, 2),
        (30, 4, 2),
    ] {
        assert_eq!(version(register_broker_record().into(), metadata_version), broker);
        assert_eq!(version(partition_record().into(), metadata_version), partition_version);
        assert_eq!(version(partition_change().into(), metadata_version), partition_version);
    }
    let change = |change: BrokerRegistrationChangeRecord| version(change.into(), 30);
    assert_eq!(change(BrokerRegistrationChangeRecord { fenced: 1, ..registration_change() }), 0);
    assert_eq!(change(registration_change()), 2);
    assert_eq!(
        change(BrokerRegistrationChangeRecord {
            in_controlled_shutdown: 1,
            ..registration_change()
        }),
        1
    );
    assert_eq!(
        change(BrokerRegistrationChangeRecord {
            log_dirs: vec![DIRECTORY_ID],
            ..registration_change()
        }),
        2
    );
    assert_eq!(
        change(BrokerRegistrationChangeRecord {
            cordoned_log_dirs: Some(vec![]),
            ..registration_change()
        }),
        3
    );
}
