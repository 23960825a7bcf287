//! Random valid histories. After each, the image must equal the one loaded from its own snapshot, a simple
//! model without packed rows, and an older image plus its changes since then.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;

/// Random choices from proptest's numbers, so that proptest can shrink them.
struct Choices<'a>(std::slice::Iter<'a, u32>);

impl Choices<'_> {
    fn number_below(&mut self, upper_bound: usize) -> usize {
        let choice = self.0.next().copied().unwrap_or(0) as usize;
        if upper_bound == 0 { 0 } else { choice % upper_bound }
    }
    fn has_random_hit(&mut self, odds: usize) -> bool {
        self.number_below(odds) == 0
    }
    /// Distinct brokers from 0 to 9; sometimes more than a packed row holds.
    fn random_brokers(&mut self) -> Vec<i32> {
        let count = if self.has_random_hit(6) { 6 } else { 1 + self.number_below(4) };
        let first_broker = self.number_below(10);
        (0..count).map(|index| ((first_broker + index * 3) % 10) as i32).collect()
    }
    fn random_subset(&mut self, list: &[BrokerId]) -> Vec<BrokerId> {
        let mask = self.number_below(64);
        let mut subset: Vec<_> = list
            .iter()
            .enumerate()
            .filter(|(index, _)| mask >> index & 1 == 1)
            .map(|(_, id)| *id)
            .collect();
        if self.has_random_hit(3) {
            subset.reverse();
        }
        if self.has_random_hit(12) {
            subset.push(BrokerId(11));
        }
        subset
    }
}

/// The model of partitions: records applied to plain structs.
#[derive(Clone, Default)]
struct Model {
    topics: BTreeMap<String, Uuid>,
    partitions: BTreeMap<(Uuid, i32), Partition>,
}

impl Model {
    fn apply(&mut self, record: &Record) {
        match record {
            Record::Topic(entry) => drop(self.topics.insert(entry.name.clone(), entry.topic_id)),
            Record::RemoveTopic(entry) => {
                self.topics.retain(|_, id| *id != entry.topic_id);
                self.partitions.retain(|(id, _), _| *id != entry.topic_id);
            }
            Record::Partition(entry) => {
                let partition = Partition::from_record(entry).unwrap();
                self.partitions.insert((entry.topic_id, entry.partition_id), partition);
            }
            Record::PartitionChange(entry) => {
                let partition =
                    self.partitions.get_mut(&(entry.topic_id, entry.partition_id)).unwrap();
                *partition = partition.merge(entry).unwrap();
            }
            Record::ClearElr(entry) => {
                for ((id, _), partition) in &mut self.partitions {
                    let is_selected = entry.topic_name.is_empty()
                        || self.topics.get(&entry.topic_name) == Some(id);
                    if is_selected
                        && !(partition.elr.is_empty() && partition.last_known_elr.is_empty())
                    {
                        partition.elr.clear();
                        partition.last_known_elr.clear();
                        partition.partition_epoch += 1;
                    }
                }
            }
            _ => {}
        }
    }

    fn matching_keys(&self, predicate: impl Fn(&Partition) -> bool) -> Vec<(Uuid, i32)> {
        self.partitions
            .iter()
            .filter(|(_, partition)| predicate(partition))
            .map(|(key, _)| *key)
            .collect()
    }
}

/// A random next record that is valid for the image.
fn next_record(image: &Image, choices: &mut Choices<'_>) -> Record {
    let topic = {
        let position = choices.number_below(image.counts().topics);
        image.topics().nth(position)
    };
    let existing_partition = {
        let position = choices.number_below(image.counts().partitions);
        image.partitions().nth(position).map(PartitionView::to_owned)
    };
    let broker = {
        let position = choices.number_below(image.brokers().count());
        image.brokers().nth(position)
    };
    match (choices.number_below(20), topic, existing_partition, broker) {
        (0, ..) => {
            let mut record =
                registration_record(choices.number_below(10) as i32, image.end_offset());
            record.fenced = choices.has_random_hit(2);
            if choices.has_random_hit(3)
                && let Some(existing_broker) = image.broker(record.broker_id)
            {
                record.incarnation_id = existing_broker.incarnation_id;
            }
            record.into()
        }
        (1, .., Some(broker)) => {
            UnregisterBrokerRecord { broker_id: broker.id, broker_epoch: broker.epoch }.into()
        }
        (2 | 3, .., Some(broker)) => BrokerRegistrationChangeRecord {
            broker_id: broker.id,
            broker_epoch: broker.epoch,
            fenced: choices.number_below(3) as i8 - 1,
            in_controlled_shutdown: choices.number_below(2) as i8,
            cordoned_log_dirs: choices.has_random_hit(3).then(Vec::new),
            ..Default::default()
        }
        .into(),
        (4 | 5, ..) => {
            let topic_number = image.end_offset() as u32;
            TopicRecord {
                name: format!("t{}-{topic_number}", choices.number_below(9)),
                topic_id: topic_id(topic_number),
            }
            .into()
        }
        (6, Some(topic), ..) if choices.has_random_hit(2) => {
            RemoveTopicRecord { topic_id: topic.id() }.into()
        }
        (6..=9, Some(topic), ..) => {
            let index =
                topic.next_partition_index() + if choices.has_random_hit(8) { 3 } else { 0 };
            let index =
                if choices.has_random_hit(9) { choices.number_below(5) as i32 } else { index };
            let mut record = partition_record(0, index, &choices.random_brokers());
            record.topic_id = topic.id();
            record.isr = choices.random_subset(&record.replicas);
            record.leader = record.isr.first().copied().unwrap_or(BrokerId(-1));
            record.eligible_leader_replicas =
                choices.has_random_hit(3).then(|| choices.random_subset(&record.replicas));
            if choices.has_random_hit(6) {
                record.adding_replicas = choices.random_subset(&record.replicas);
            }
            if choices.has_random_hit(4) {
                record.directories.clear();
            }
            record.into()
        }
        (10..=15, _, Some(partition), _) => {
            let replicas = choices.has_random_hit(5).then(|| broker_ids(&choices.random_brokers()));
            let new_replicas = replicas.clone().unwrap_or_else(|| partition.replicas.clone());
            let directories = (replicas.is_some() || choices.has_random_hit(8)).then(|| {
                new_replicas.iter().map(|id| Uuid::from_u128(0xd100 + id.0 as u128)).collect()
            });
            PartitionChangeRecord {
                partition_id: partition.index,
                topic_id: partition.topic_id,
                isr: choices.has_random_hit(2).then(|| choices.random_subset(&new_replicas)),
                leader: [-2, -2, -1, new_replicas[0].0][choices.number_below(4)],
                removing_replicas: choices
                    .has_random_hit(6)
                    .then(|| choices.random_subset(&partition.replicas)),
                adding_replicas: choices.has_random_hit(6).then(Vec::new),
                leader_recovery_state: [-1, -1, 0, 1][choices.number_below(4)],
                eligible_leader_replicas: choices
                    .has_random_hit(3)
                    .then(|| choices.random_subset(&new_replicas)),
                last_known_elr: choices
                    .has_random_hit(4)
                    .then(|| choices.random_subset(&new_replicas)),
                replicas,
                directories,
            }
            .into()
        }
        (16, Some(topic), ..) => ClearElrRecord {
            topic_name: if choices.has_random_hit(2) {
                topic.name().to_owned()
            } else {
                String::new()
            },
        }
        .into(),
        (17, topic, ..) => ConfigRecord {
            resource_type: if topic.is_some() { 2 } else { 4 },
            resource_name: topic.map_or(String::new(), |topic| topic.name().to_owned()),
            name: format!("key{}", choices.number_below(3)),
            value: choices.has_random_hit(2).then(|| format!("{}", choices.number_below(100))),
        }
        .into(),
        (18, ..) => {
            let next_id = image.next_producer_id().unwrap_or(0) + 1000;
            let broker_id = BrokerId(choices.number_below(10) as i32);
            ProducerIdsRecord { broker_id, broker_epoch: 1, next_producer_id: next_id }.into()
        }
        (19, ..) => ClientQuotaRecord {
            entity: vec![EntityData { entity_type: "user".to_owned(), entity_name: None }],
            key: format!("key{}", choices.number_below(2)),
            value: choices.number_below(10) as f64,
            remove: choices.has_random_hit(2),
        }
        .into(),
        _ => NoOpRecord {}.into(),
    }
}

/// The content of an image by key, for comparing changes with the state.
fn apply_changes<'a>(
    changes: impl IntoIterator<Item = ObjectChange<'a>>,
    contents: &mut BTreeMap<String, String>,
) {
    for change in changes {
        let (key, value) = match change.what {
            ChangedObject::Deleted(DeletedObject::Topic { name, .. }) => {
                (format!("topic {name}"), None)
            }
            ChangedObject::Deleted(DeletedObject::Partition { topic, partition }) => {
                (format!("partition {topic}-{}", partition.index), None)
            }
            ChangedObject::Deleted(DeletedObject::Config(object)) => {
                (format!("config {object:?}"), None)
            }
            ChangedObject::Deleted(DeletedObject::Quota(object)) => {
                (format!("quota {object:?}"), None)
            }
            ChangedObject::Deleted(DeletedObject::Broker { id, .. }) => {
                (format!("broker {id:?}"), None)
            }
            ChangedObject::Deleted(other) => (format!("{other:?}"), None),
            ChangedObject::Feature(name, level) => {
                (format!("feature {name}"), Some(level.to_string()))
            }
            ChangedObject::Broker(object, incarnation) => {
                (format!("broker {:?}", object.id), Some(format!("{object:?} {incarnation:?}")))
            }
            ChangedObject::Closed(incarnation, object) => {
                (format!("life {}", incarnation.id), Some(format!("{incarnation:?} {object:?}")))
            }
            ChangedObject::Controller(object) => {
                (format!("controller {:?}", object.id), Some(format!("{object:?}")))
            }
            ChangedObject::Topic(object) => {
                (format!("topic {}", object.name()), Some(object.id().to_string()))
            }
            ChangedObject::Partition(object) => (
                format!("partition {}-{}", object.topic_name(), object.index()),
                Some(format!("{:?}", object.to_owned())),
            ),
            ChangedObject::Config(resource, object) => {
                (format!("config {resource:?}"), Some(format!("{object:?}")))
            }
            ChangedObject::Quota(entity, object) => {
                (format!("quota {entity:?}"), Some(format!("{object:?}")))
            }
            ChangedObject::ProducerBlock(object) => {
                (format!("block {:?}", object.broker_id), Some(format!("{object:?}")))
            }
            other => (format!("{other:?}"), Some(String::new())),
        };
        match value {
            Some(value) => drop(contents.insert(key, value)),
            None => drop(contents.remove(&key)),
        }
    }
}

fn image_contents(image: &Image) -> BTreeMap<String, String> {
    let mut contents = BTreeMap::new();
    apply_changes(image.changed_since(-1, ObjectKinds::ALL), &mut contents);
    contents
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(60))]

    #[test]
    fn replay_snapshot_and_deltas_give_same_image(
        numbers in proptest::collection::vec(any::<u32>(), 1500),
        pick in any::<proptest::sample::Index>(),
    ) {
        let mut choices = Choices(numbers.iter());
        let mut builder = ImageBuilder::default();
        builder.apply_record(metadata_version_record(30));
        let mut model = Model::default();
        let mut older_images = vec![builder.image.clone()];
        while !choices.0.as_slice().is_empty() {
            let record = next_record(&builder.image, &mut choices);
            let sessionless_brokers = match &record {
                Record::RegisterBroker(registration) if choices.has_random_hit(3) => {
                    vec![registration.broker_id]
                }
                _ => Vec::new(),
            };
            builder.try_apply_sessionless_record(record.clone(), &sessionless_brokers).expect("the record fits");
            model.apply(&record);
            older_images.push(builder.image.clone());
        }
        let image = builder.image;

        prop_assert_eq!(&reload_image(&image, true), &image);
        prop_assert!(reload_image(&image, false).snapshot_records().eq(image.snapshot_records()));
        let hashes = [&image, &reload_image(&image, true), &reload_image(&image, false)].map(|image| image.state_hash().unwrap());
        prop_assert_eq!(hashes, [hashes[0]; 3]);
        assert_matches_model(&image, &model);
        assert_matches_model(&reload_image(&image, true), &model);

        let old_image = pick.get(&older_images);
        let mut contents = image_contents(old_image);
        apply_changes(image.changes(old_image.end_offset() - 1, ObjectKinds::ALL), &mut contents);
        prop_assert_eq!(contents, image_contents(&image));

        // The older image shares its indexes with the newer one.
        for image in [&image, old_image, &reload_image(&image, true), &reload_image(&image, false)] {
            for after_offset in [-1, old_image.end_offset() / 2] {
                let merged_changes: Vec<_> = image.changes_in_order(after_offset, ObjectKinds::ALL, Some(after_offset)).collect();
                let sorted_changes = image.changes(after_offset, ObjectKinds::ALL);
                prop_assert_eq!(format!("{merged_changes:?}"), format!("{sorted_changes:?}"));
            }
        }
    }
}

fn assert_matches_model(image: &Image, model: &Model) {
    let sorted_keys = |views: &mut dyn Iterator<Item = PartitionView<'_>>| {
        let mut keys: Vec<_> =
            views.map(|partition| (partition.topic_id(), partition.index())).collect();
        keys.sort();
        keys
    };
    let topics: Vec<_> =
        image.topics().map(|topic| (topic.name().to_owned(), topic.id())).collect();
    assert_eq!(topics, model.topics.clone().into_iter().collect::<Vec<_>>());
    assert_eq!(sorted_keys(&mut image.partitions()), model.matching_keys(|_| true));
    for ((id, index), expected) in &model.partitions {
        let view = image.partition(*id, *index).expect("the plain model has it");
        assert_eq!(view.to_owned(), *expected);
        assert_eq!(view.replicas(), expected.replicas);
        assert_eq!(view.directories(), expected.directories);
        assert_eq!(view.isr(), expected.isr);
        assert_eq!(view.elr(), expected.elr);
        assert_eq!(view.last_known_elr(), expected.last_known_elr);
        assert_eq!((view.adding(), view.removing()), (&*expected.adding, &*expected.removing));
        assert_eq!((view.leader(), view.recovering()), (expected.leader, expected.recovering));
        assert_eq!(view.preferred_leader(), expected.preferred_leader());
    }
    for broker in (0..12).map(BrokerId) {
        let start = PartitionCursor::default();
        let with_broker =
            model.matching_keys(|partition| partition.borrow().all_brokers().contains(&broker));
        assert_eq!(sorted_keys(&mut image.partitions_on_broker(broker, start)), with_broker);
        let hosted_partitions =
            model.matching_keys(|partition| partition.replicas.contains(&broker));
        assert_eq!(image.replica_count(broker), hosted_partitions.len());
        let led_partitions = model.matching_keys(|partition| partition.leader == Some(broker));
        assert_eq!(image.leader_count(broker), led_partitions.len());
        // In slices of one partition, each continuing after the previous one.
        let mut slices = Vec::new();
        let mut cursor = start;
        while let Some(partition) = image.partitions_on_broker(broker, cursor).next() {
            slices.push((partition.topic_id(), partition.index()));
            cursor = partition.next();
        }
        slices.sort();
        assert_eq!(slices, with_broker);
    }
    let counts = image.counts();
    assert_eq!((counts.topics, counts.partitions), (model.topics.len(), model.partitions.len()));
    assert_eq!(
        counts.leaderless,
        model.matching_keys(|partition| partition.leader.is_none()).len()
    );
    let non_preferred_partitions = model.matching_keys(|partition| {
        partition.leader.is_none() || partition.leader != partition.preferred_leader()
    });
    assert_eq!(counts.not_preferred, non_preferred_partitions.len());
    let under_replicated_partitions = model.matching_keys(|partition| {
        partition.isr.len() + partition.adding.len() < partition.replicas.len()
    });
    assert_eq!(counts.under_replicated, under_replicated_partitions.len());
}
