//! Pages equal those of a sort of all changes, also while the cluster changes between them, and cost what
//! they return.

use std::collections::BTreeMap;

use proptest::prelude::*;
use serde_json::Value;

use super::*;
use yakt_core::base::ids::{BrokerId, Uuid};
use yakt_core::image::SnapshotLoader;
use yakt_core::image::changes_since::in_order;
use yakt_core::records::*;
use yakt_core::rules::test_cluster::broker_ids;

/// The end of a page and its changes, by a sort of all changes.
fn expected_page(
    image: &Image,
    since: Since,
    kinds: ObjectKinds,
    limit: usize,
) -> (Stamp, Vec<ObjectChange<'_>>) {
    let changes = since.changes(image, kinds);
    let mut changes =
        in_order(changes.filter(|change| !matches!(change.what, ChangedObject::Closed(..))));
    let total = changes.len();
    if total > limit {
        let last_offset = changes[limit - 1].stamp.offset;
        changes.retain(|change| change.stamp.offset <= last_offset);
        if changes.len() < total {
            let time = changes[changes.len() - 1].stamp.time;
            return (Stamp { offset: last_offset + 1, time }, changes);
        }
    }
    (end_stamp(image), changes)
}

/// A program that follows the deltas.
#[derive(Default)]
struct Follower {
    position: DeltaPosition,
    /// The key of a deleted object is absent.
    objects: BTreeMap<String, Value>,
}

impl Follower {
    /// Reads a page, and compares it with [`expected_page`].
    fn read_page(&mut self, image: &Image, kinds: ObjectKinds, limit: usize) {
        let cursor = DeltaCursor::Page(self.position);
        let page = find_page(image, cursor, kinds, limit).expect("the offset exists");
        let to_json = |change| serde_json::to_value(change_to_json(image, &change)).expect("JSON");
        let changes: Vec<Value> = page.changes(image).flatten().map(to_json).collect();
        let (expected_end, expected_changes) = expected_page(image, page.start, kinds, limit);
        assert_eq!(changes, expected_changes.into_iter().map(to_json).collect::<Vec<_>>());
        assert_eq!(page.end_stamp, expected_end);
        if !page.start.is_full_state {
            assert!(
                changes.is_empty() || image.may_have_changed_since(page.start.after_offset, kinds)
            );
        }

        self.position = page.end_position();
        self.objects.retain(|_, _| !page.start.is_full_state);
        for change in changes {
            let key = format!("{} {}", change["kind"], change["key"]);
            if change["op"] == "set" {
                self.objects.insert(key, change["offset"].clone());
            } else {
                self.objects.remove(&key);
            }
        }
    }
}

/// Makes the change that `choice` selects, to the object that `number` selects.
fn change_cluster(mut fixture: TestCluster, choice: u8, number: usize) -> TestCluster {
    let name = format!("n{}", number % 7);
    let (id, is_removal) = (Uuid::from_u128(1 + number as u128 % 7), number.is_multiple_of(3));
    let has_topic = fixture.image.topic_by_name(&name).is_some();
    match choice {
        0..=2 if !has_topic => return fixture.with_topic(&name, &vec![&[1, 2][..]; number % 400]),
        0 => fixture.write_records([RemoveTopicRecord { topic_id: topic_id(&name) }]),
        1..=4 => {
            let partitions = fixture.image.partitions().step_by(1 + number % 90);
            let mut records: Vec<_> = partitions.map(|view| view.to_owned().to_record()).collect();
            records.reverse();
            records
                .iter_mut()
                .for_each(|record| record.eligible_leader_replicas = Some(broker_ids(&[2])));
            fixture.write_records(records);
        }
        // One record changes many partitions.
        5 => fixture.write_records([ClearElrRecord { topic_name: String::new() }]),
        6 | 7 if has_topic => fixture.write_records([ConfigRecord {
            resource_type: 2,
            resource_name: name,
            name: "retention.ms".to_owned(),
            value: (!is_removal).then(|| number.to_string()),
        }]),
        8 => fixture.write_records([ClientQuotaRecord {
            entity: vec![EntityData { entity_type: "user".to_owned(), entity_name: Some(name) }],
            key: "producer_byte_rate".to_owned(),
            value: 1.0,
            remove: is_removal,
        }]),
        9 if fixture.image.acl(id).is_some() => {
            fixture.write_records([RemoveAccessControlEntryRecord { id }])
        }
        9 => fixture.write_records([AccessControlEntryRecord { id, ..Default::default() }]),
        10 if is_removal && fixture.image.scram_credential(1, &name).is_some() => {
            fixture.write_records([RemoveUserScramCredentialRecord { name, mechanism: 1 }]);
        }
        10 => fixture.write_records([UserScramCredentialRecord {
            name,
            mechanism: 1,
            ..Default::default()
        }]),
        11 if is_removal => fixture.write_records([RemoveDelegationTokenRecord { token_id: name }]),
        11 => {
            fixture.write_records([DelegationTokenRecord { token_id: name, ..Default::default() }])
        }
        12 => match fixture.image.broker(BrokerId(3)).map(|broker| broker.epoch) {
            Some(broker_epoch) => {
                fixture.write_records([UnregisterBrokerRecord {
                    broker_id: BrokerId(3),
                    broker_epoch,
                }]);
            }
            None => fixture.add_broker(3, None),
        },
        13 => {
            let next_producer_id = fixture.image.next_producer_id().unwrap_or(0) + 1_000;
            let broker_id = BrokerId(1 + number as i32 % 2);
            fixture.write_records([ProducerIdsRecord {
                broker_id,
                broker_epoch: 1,
                next_producer_id,
            }]);
        }
        14 => {
            // Without the extra state all objects get this offset, and older deletions are unknown.
            fixture.write_records([NoOpRecord {}]);
            fixture.image = reloaded_image(&fixture.image, !number.is_multiple_of(4));
        }
        _ => fixture.advance_clocks(1 + number as i64),
    }
    fixture
}

/// The image after a restart from a snapshot, which has the topics in the order of names.
fn reloaded_image(image: &Image, with_extra_state: bool) -> Image {
    let extra_state = with_extra_state.then(|| image.side_bytes().into());
    let mut loader =
        SnapshotLoader::new(image.end_offset(), image.last_epoch(), extra_state).expect("it reads");
    image
        .snapshot_records()
        .for_each(|record| loader.load_record(&record).expect("the record fits"));
    loader.finish().expect("nothing is left over")
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    #[ignore = "it takes long"]
    fn paging_during_concurrent_changes_converges_to_full_state(
        steps in proptest::collection::vec((0..18_u8, 0..10_000_usize), 60),
        limit in prop_oneof![1..5_usize, 5..300_usize],
        kind_index in 0..KINDS.len(),
    ) {
        let mut fixture = TestCluster::new().with_brokers(2);
        let mut followers = [ObjectKinds::ALL, KINDS[kind_index].1].map(|kinds| (kinds, Follower::default()));
        for (choice, number) in steps {
            fixture = change_cluster(fixture, choice, number);
            for (kinds, follower) in followers.iter_mut().filter(|_| number.is_multiple_of(2)) {
                follower.read_page(&fixture.image, *kinds, limit);
            }
        }
        for (kinds, mut follower) in followers {
            while follower.position.offset < fixture.image.end_offset() {
                follower.read_page(&fixture.image, kinds, 200 + limit);
            }
            let mut newcomer = Follower::default();
            newcomer.read_page(&fixture.image, kinds, CHANGES_MAX);
            prop_assert_eq!(follower.objects, newcomer.objects);
        }
    }
}

/// A cluster with this many partitions, in topics of `topic_size`. Every tenth topic has a configuration.
fn large_cluster(partition_count: usize, topic_size: usize) -> TestCluster {
    let mut fixture = TestCluster::new().with_brokers(1);
    for number in 0..partition_count / topic_size {
        let name = format!("t{number}");
        fixture = fixture.with_topic(&name, &vec![&[1][..]; topic_size]).clear_records();
        if number.is_multiple_of(10) {
            fixture = fixture.with_config(ConfigResource::topic(&name), "retention.ms", "1");
        }
    }
    fixture
}

/// Changes every third partition, in an order that jumps over the whole image.
fn scatter_offsets(fixture: &mut TestCluster) {
    let partitions = fixture.image.partitions().step_by(3).zip(0_u32..);
    let mut records: Vec<_> = partitions
        .map(|(view, number)| (number.wrapping_mul(0x9e37_79b9), view.to_owned().to_record()))
        .collect();
    records.sort_by_key(|(order, _)| *order);
    fixture.write_records(records.into_iter().map(|(_, record)| record));
}

/// Objects that the search and the sending of a page look at. Also returns the page.
fn count_page_visits(image: &Image, after_offset: Offset, limit: usize) -> (usize, DeltaPage) {
    let mut page = None;
    let visits = measure_visits(|| {
        let cursor = DeltaCursor::Offset(after_offset);
        page = find_page(image, cursor, ObjectKinds::ALL, limit).ok();
        page.iter().flat_map(|page| page.changes(image).flatten()).for_each(drop);
    });
    (visits, page.expect("the offset exists"))
}

/// Reads all pages. Only the first one sorts the image.
fn assert_page_cost_is_proportional(image: &Image) {
    const LIMIT: usize = 2_000;
    let object_count = image.changed_since(-1, ObjectKinds::ALL).count();
    let (first_visits, mut page) = count_page_visits(image, 0, LIMIT);
    assert!(first_visits < 2 * object_count, "{first_visits} for {object_count} objects");
    let mut change_count = page.change_count;
    while page.end_stamp.offset < image.end_offset() {
        let visits;
        (visits, page) = count_page_visits(image, page.end_stamp.offset, LIMIT);
        assert!(visits < 3 * LIMIT, "{visits} before offset {}", page.end_stamp.offset);
        change_count += page.change_count;
    }
    assert_eq!(change_count, object_count);
}

#[test]
#[ignore = "it takes long"]
fn page_cost_is_proportional_to_its_size() {
    for (partition_count, topic_size) in [(5_000, 100), (50_000, 100), (20_000, 1)] {
        let mut fixture = large_cluster(partition_count, topic_size);
        assert_page_cost_is_proportional(&fixture.image);
        scatter_offsets(&mut fixture);
        assert_page_cost_is_proportional(&fixture.image);
    }
}

#[test]
fn poll_near_log_end_costs_proportionally_to_change_count() {
    let fixture = large_cluster(20_000, 1);
    let after_offset = fixture.image.end_offset();
    let fixture = fixture.with_partition_state("t7000", 0, &[1], -1, &[]);
    let image = fixture.with_config(ConfigResource::topic("t10"), "retention.ms", "2").image;
    let is_short = |after_offset| {
        image.has_few_changes_since(after_offset - 1, ObjectKinds::ALL, SHORT_SEARCH_MAX)
    };
    assert!(!is_short(after_offset), "the configurations have no index yet");
    count_page_visits(&image, after_offset, CHANGES_MAX);
    assert!(is_short(after_offset) && !is_short(after_offset - 1_000));
    assert!(image.has_few_changes_since(-1, ObjectKinds::BROKER, SHORT_SEARCH_MAX));

    let (visits, page) = count_page_visits(&image, after_offset, CHANGES_MAX);
    assert!(page.change_count == 2 && visits < 50, "{visits} for {} changes", page.change_count);
    assert_eq!(count_page_visits(&image, image.end_offset(), CHANGES_MAX).0, 0);
}
