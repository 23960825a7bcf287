//! Batches that Kafka wrote, damaged batches, limits, and round trips of random records.

use proptest::prelude::*;

use super::*;
use crate::base::ids::{BrokerId, Endpoint, STRING_BYTES_MAX, Uuid, Voter};
use crate::records::tests::{broker_ids, from_hex, partition_record};
use crate::records::{ConfigRecord, NoOpRecord, PartitionChangeRecord, PartitionRecord, Record};

#[test]
fn first_quorum_batch_matches_kafka_bytes() {
    let directory = Uuid::from_u128(0x49c9e847a951415c902fe53bf878f18c);
    let endpoint = Endpoint { name: "CONTROLLER".into(), host: "localhost".into(), port: 24001 };
    let voter = Voter { id: BrokerId(1), directory_id: directory, endpoints: vec![endpoint] };
    let records = [
        ControlRecord::LeaderChange {
            leader: BrokerId(1),
            voters: broker_ids(&[1]),
            granting_voters: broker_ids(&[1]),
        },
        ControlRecord::KRaftVersion(1),
        ControlRecord::KRaftVoters(vec![voter]),
    ];
    let batch = Batch::control(0, 1, 0x1a206055fbe, &records).unwrap();
    let expected = from_hex(
        "0000000000000000 000000a2 00000001 02 0a0fe562 0020 00000002
        000001a206055fbe 000001a206055fbe ffffffffffffffff ffff ffffffff 00000003
        3a 00 00 00 08 00000002 26 0000 00000001 02 00000001 00 02 00000001 00 00 00
        1e 00 00 02 08 00000005 0a 0000 0001 00 00
        8201 00 00 04 08 00000006 6e 0000 02 00000001 49c9e847a951415c902fe53bf878f18c
        02 0b434f4e54524f4c4c4552 0a6c6f63616c686f7374 5dc1 00 0000 0001 00 00 00 00",
    );
    assert_eq!(batch.0.as_ref(), expected);
    batch.verify().unwrap();
    assert_eq!(batch.decode_control().unwrap(), records);
    assert!(batch.decode().unwrap().is_empty());
    assert_eq!((batch.base_offset(), batch.next_offset(), batch.epoch()), (0, 3, 1));

    let footer = Batch::control(8, 0, 0x1a20604e49a, &[ControlRecord::SnapshotFooter]).unwrap();
    let expected = from_hex(
        "0000000000000008 0000003f 00000000 02 f303dd8c 0020 00000000
        000001a20604e49a 000001a20604e49a ffffffffffffffff ffff ffffffff 00000001
        1a 00 00 00 08 00000004 06 0000 00 00",
    );
    assert_eq!(footer.0.as_ref(), expected);
}

fn sample_batch() -> Batch {
    batch_at_offset(7)
}

fn batch_at_offset(offset: Offset) -> Batch {
    let records = [partition_record().into(), NoOpRecord {}.into()];
    Batch::build(offset, 3, 1_000, 30, &records).unwrap()
}

#[test]
fn corrupt_batch_is_detected() {
    let batch = sample_batch();
    batch.verify().unwrap();
    for position in (8..12).chain(16..batch.len()) {
        let mut bytes = batch.0.to_vec();
        bytes[position] ^= 1;
        assert!(Batch(bytes.into()).verify().is_err(), "byte {position}");
    }
    assert!(Batch(batch.0.slice(..batch.len() - 1)).verify().is_err());
    assert!(Batch(Default::default()).verify().is_err());
    assert_eq!(Batch(Default::default()).base_offset(), 0);
}

#[test]
fn concatenated_batches_are_split() {
    let batches = [sample_batch(), batch_at_offset(9)];
    let bytes: Vec<u8> = batches.iter().flat_map(|batch| batch.0.to_vec()).collect();
    assert_eq!(Batch::split(bytes.clone().into(), CutTail::Refuse).unwrap(), batches);
    for missing_bytes in [1, batches[1].len() - 1] {
        let truncated_bytes: Bytes = bytes[..bytes.len() - missing_bytes].to_vec().into();
        assert_eq!(Batch::split(truncated_bytes.clone(), CutTail::Ignore).unwrap(), batches[..1]);
        assert!(Batch::split(truncated_bytes, CutTail::Refuse).is_err());
    }
    let mut other_magic = bytes;
    other_magic[16] = 1;
    assert!(Batch::split(other_magic.into(), CutTail::Ignore).is_err());
}

#[test]
fn empty_and_oversized_batches_are_rejected() {
    assert!(Batch::build(0, 1, 0, 30, &[]).is_err());
    let value = "x".repeat(STRING_BYTES_MAX);
    let config = ConfigRecord { resource_type: 2, value: Some(value), ..Default::default() };
    let config = Record::from(config);
    let mut builder = BatchBuilder::new(0, 1, 0);
    while builder.push(&config, 30).is_ok() {}
    let count = builder.record_count();
    let batch = builder.finish().unwrap();
    assert!(batch.len() <= BATCH_BYTES_MAX && batch.len() + 40_000 > BATCH_BYTES_MAX);
    assert_eq!(batch.decode().unwrap().len(), count);
}

fn any_uuids() -> impl Strategy<Value = Vec<Uuid>> {
    prop::collection::vec(any::<u128>().prop_map(Uuid::from_u128), 0..4)
}

fn any_brokers() -> impl Strategy<Value = Vec<BrokerId>> {
    prop::collection::vec(any::<i32>().prop_map(BrokerId), 0..5)
}

prop_compose! {
    fn any_partition()(
        partition_id in any::<i32>(), topic_id in any::<u128>(), replicas in any_brokers(), isr in any_brokers(),
        leader in any::<i32>(), leader_epoch in any::<i32>(), directories in any_uuids(),
        leader_recovery_state in any::<i8>(), elr in prop::option::of(any_brokers()),
        last_known_elr in prop::option::of(any_brokers()),
    ) -> Record {
        PartitionRecord {
            partition_id, topic_id: Uuid::from_u128(topic_id), replicas, isr, leader: BrokerId(leader),
            leader_epoch, directories, leader_recovery_state, eligible_leader_replicas: elr,
            last_known_elr, ..Default::default()
        }.into()
    }
}

prop_compose! {
    fn any_change()(
        partition_id in any::<i32>(), isr in prop::option::of(any_brokers()), leader in -2..3,
        replicas in prop::option::of(any_brokers()), directories in prop::option::of(any_uuids()),
        leader_recovery_state in -1..2_i8, last_known_elr in prop::option::of(any_brokers()),
    ) -> Record {
        PartitionChangeRecord {
            partition_id, isr, leader, replicas, directories, leader_recovery_state, last_known_elr,
            ..Default::default()
        }.into()
    }
}

prop_compose! {
    fn any_config()(resource_type in any::<i8>(), name in ".{0,40}", value in prop::option::of(".{0,200}"))
        -> Record {
        ConfigRecord { resource_type, resource_name: name.clone(), name, value }.into()
    }
}

proptest! {
    #[test]
    fn records_round_trip_through_batch(
        records in prop::collection::vec(prop_oneof![any_partition(), any_change(), any_config()], 1..40),
        base_offset in 0..i64::MAX / 2, epoch in 1..i32::MAX, time in any::<i64>(),
    ) {
        let batch = Batch::build(base_offset, epoch, time, 30, &records).unwrap();
        batch.verify().unwrap();
        prop_assert_eq!(batch.next_offset(), base_offset + records.len() as i64);
        prop_assert_eq!((batch.epoch(), batch.time()), (epoch, time));
        prop_assert_eq!(batch.decode().unwrap(), records);
    }

    #[test]
    fn random_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..300), key in 0..29_u8) {
        let mut bytes = bytes;
        let _ = Record::decode(&bytes);
        bytes.splice(0..0, [1, key, 2]);
        let _ = Record::decode(&bytes);
        let batch = Batch(bytes.into());
        let _ = batch.verify();
        let _ = batch.raw_records().count();
    }
}

#[test]
fn rolled_back_records_do_not_retain_batch_memory() {
    let mut builder = BatchBuilder::new(0, 1, 0);
    let record = Record::from(NoOpRecord {});
    builder.push(&record, 30).unwrap();
    let mark = builder.mark();
    (0..10_000).for_each(|_| builder.push(&record, 30).unwrap());
    builder.undo(mark);
    let bytes = builder.finish().unwrap().0.try_into_mut().unwrap();
    assert!(bytes.capacity() <= 2 * bytes.len(), "{} bytes", bytes.capacity());
}
