use super::*;
use crate::base::ids::{BrokerId, ConfigKind, Stamp, Uuid};
use crate::image::Image;
use crate::records::{
    BrokerEndpoint, BrokerRegistrationChangeRecord, ClientQuotaRecord, ConfigRecord, EntityData,
    NoOpRecord, PartitionChangeRecord, PartitionRecord, Record, RegisterBrokerRecord,
    RemoveTopicRecord, TopicRecord,
};
use crate::rules::test_cluster::{TestCluster, topic_id};

fn description_tuples(image: &Image, records: &[Record]) -> Vec<(&'static str, String, String)> {
    let descriptions = describe_changes(
        ChangeAuthor::Other,
        image.end_offset(),
        records,
        &ResourceNames::new(image.clone()),
        None,
    );
    descriptions.into_iter().map(|change| (change.action, change.key, change.text)).collect()
}

#[track_caller]
fn assert_descriptions(image: &Image, records: &[Record], expected: &[(&str, &str, &str)]) {
    let actual = description_tuples(image, records);
    let actual: Vec<_> = actual.iter().map(|change| (change.0, &*change.1, &*change.2)).collect();
    assert_eq!(actual, expected);
}

fn config_record(kind: ConfigKind, resource: &str, name: &str, value: Option<&str>) -> Record {
    let resource_name = resource.to_owned();
    let name = name.to_owned();
    let value = value.map(str::to_owned);
    ConfigRecord { resource_type: kind as i8, resource_name, name, value }.into()
}

#[test]
fn topic_creation_records_are_described_as_one_change() {
    let image = Image::default();
    let partition = |partition_id| {
        let replicas = vec![BrokerId(1), BrokerId(2)];
        PartitionRecord { partition_id, topic_id: topic_id("a"), replicas, ..Default::default() }
    };
    let records = [
        TopicRecord { name: "a".to_owned(), topic_id: topic_id("a") }.into(),
        config_record(ConfigKind::Topic, "a", "retention.ms", Some("5")),
        partition(0).into(),
        partition(1).into(),
        NoOpRecord {}.into(),
    ];
    let expected = "created a: 2 partitions, 2 replicas each, retention.ms = 5";
    assert_descriptions(&image, &records, &[("topic.create", "a", expected)]);
}

#[test]
fn deleted_topic_keeps_its_name() {
    let mut fixture = TestCluster::new().with_brokers(1).with_topic("a", &[&[1]]);
    let removal = RemoveTopicRecord { topic_id: topic_id("a") };
    fixture.write_records([removal.clone()]);
    assert_descriptions(&fixture.image, &[removal.into()], &[("topic.delete", "a", "deleted a")]);
}

#[test]
fn deleted_keys_of_a_deleted_topic_are_no_change_of_their_own() {
    let retention = |topic, value| config_record(ConfigKind::Topic, topic, "retention.ms", value);
    let mut fixture =
        TestCluster::new().with_brokers(1).with_topic("a", &[&[1]]).with_topic("b", &[&[1]]);
    fixture.write_records([retention("a", Some("5")), retention("b", Some("6"))]);
    let records = [
        RemoveTopicRecord { topic_id: topic_id("a") }.into(),
        retention("a", None),
        retention("b", None),
        TopicRecord { name: "a".to_owned(), topic_id: topic_id("new") }.into(),
        retention("a", Some("7")),
    ];
    let names = ResourceNames::new(fixture.image.clone());
    for mut state in [None, Some(PreviousState::new(&fixture.image))] {
        let changes = describe_changes(ChangeAuthor::Other, 0, &records, &names, state.as_mut());
        let actions: Vec<_> = changes.iter().map(|change| (change.action, &*change.key)).collect();
        assert_eq!(
            actions,
            [("topic.delete", "a"), ("config.unset", "topic:b"), ("topic.create", "a")]
        );
        let old_value = changes[0].before.get("retention.ms").and_then(Option::as_deref);
        assert_eq!(old_value, state.map(|_| "5"));
        assert_eq!(changes[2].values["retention.ms"].as_deref(), Some("7"));
    }
}

#[test]
fn partitions_are_reported_by_topic_and_reason() {
    let image =
        TestCluster::new().with_brokers(3).with_topic("a", &[&[1, 2], &[2, 3], &[3, 1]]).image;
    let change = |partition_id, leader, isr: Option<&[i32]>| {
        let isr = isr.map(|isr| isr.iter().copied().map(BrokerId).collect());
        let topic_id = topic_id("a");
        PartitionChangeRecord { partition_id, topic_id, leader, isr, ..Default::default() }
    };
    let records = [
        change(0, 2, Some(&[2])).into(),
        change(1, 3, Some(&[3])).into(),
        change(2, -2, Some(&[3])).into(),
    ];
    let expected = [
        ("partition.leader", "a", "a-{0,1} is led by several brokers"),
        ("partition.isr", "a-2", "a-2: ISR is 3"),
    ];
    assert_descriptions(&image, &records, &expected);
}

#[test]
fn secrets_are_not_reported() {
    let image = Image::default();
    let records = [
        config_record(ConfigKind::Broker, "1", "ssl.keystore.password", Some("hunter2")),
        config_record(ConfigKind::Broker, "", "log.retention.ms", Some("7")),
        config_record(ConfigKind::Topic, "a", "retention.ms", None),
    ];
    let expected = [
        ("config.set", "broker:1", "broker 1: ssl.keystore.password (secret)"),
        ("config.set", "broker:", "all brokers: log.retention.ms = 7"),
        ("config.unset", "topic:a", "a: retention.ms reset to default"),
    ];
    assert_descriptions(&image, &records, &expected);
}

#[test]
fn broker_state_changes_are_reported() {
    let change = |fenced, in_controlled_shutdown| {
        let broker_id = BrokerId(4);
        let change = BrokerRegistrationChangeRecord { broker_id, ..Default::default() };
        BrokerRegistrationChangeRecord { fenced, in_controlled_shutdown, ..change }.into()
    };
    let expected = [
        ("broker.stop", "4", "broker 4 is shutting down"),
        ("broker.fence", "4", "broker 4 is down (fenced)"),
        ("broker.unfence", "4", "broker 4 is up"),
    ];
    assert_descriptions(&Image::default(), &[change(0, 1), change(1, 0), change(-1, 0)], &expected);
}

/// A record with the broker's current epoch changes its registration. A new epoch means that the broker was
/// started.
#[test]
fn reregistration_reports_current_broker_state() {
    let image = TestCluster::new().with_brokers(2).image;
    let broker = image.broker(BrokerId(2)).expect("there").to_record();
    let endpoint = broker.end_points[0].clone();
    let new_endpoint = BrokerEndpoint { host: "b".to_owned(), port: 9, ..endpoint };
    let fenced_record =
        RegisterBrokerRecord { fenced: true, end_points: vec![new_endpoint], ..broker.clone() };
    assert_descriptions(
        &image,
        &[fenced_record.into()],
        &[("broker.change", "2", "broker 2 is down (fenced), at b:9")],
    );
    let unfenced_record = RegisterBrokerRecord { end_points: Vec::new(), ..broker.clone() };
    assert_descriptions(
        &image,
        &[unfenced_record.into()],
        &[("broker.change", "2", "broker 2 is up")],
    );
    let broker_epoch = image.end_offset();
    let restart_record = RegisterBrokerRecord { broker_epoch, ..broker };
    assert_descriptions(
        &image,
        &[restart_record.into()],
        &[("broker.register", "2", "broker 2 started")],
    );
}

fn texts_with_old_values(image: &Image, records: &[Record]) -> Vec<String> {
    let names = ResourceNames::new(image.clone());
    let mut previous_state = PreviousState::new(image);
    describe_changes(ChangeAuthor::Other, 0, records, &names, Some(&mut previous_state))
        .into_iter()
        .map(|change| change.text)
        .collect()
}

#[test]
fn config_changes_include_previous_values() {
    let mut fixture = TestCluster::new().with_brokers(1).with_topic("a", &[&[1]]);
    fixture.write_records([config_record(
        ConfigKind::Broker,
        "1",
        "ssl.keystore.password",
        Some("hunter2"),
    )]);
    let retention = |value| config_record(ConfigKind::Topic, "a", "retention.ms", value);
    let records = [
        retention(Some("5")),
        retention(Some("7")),
        retention(None),
        config_record(ConfigKind::Broker, "1", "ssl.keystore.password", None),
    ];
    let expected = [
        "a: retention.ms = 5 (was not set)",
        "a: retention.ms = 7 (was 5)",
        "a: retention.ms (was 7) reset to default",
        "broker 1: ssl.keystore.password reset to default",
    ];
    assert_eq!(texts_with_old_values(&fixture.image, &records), expected);
}

#[test]
fn reassignment_lists_replicas_per_partition() {
    let image = TestCluster::new().with_brokers(3).with_topic("a", &[&[1], &[2], &[1]]).image;
    let ids = |ids: &[i32]| Some(ids.iter().copied().map(BrokerId).collect::<Vec<_>>());
    let change_record = |partition_id| PartitionChangeRecord {
        topic_id: topic_id("a"),
        partition_id,
        ..Default::default()
    };
    let add = |partition, replicas: &[i32]| PartitionChangeRecord {
        replicas: ids(replicas),
        directories: Some(vec![Uuid::default(); 2]),
        adding_replicas: ids(&[3]),
        ..change_record(partition)
    };
    let records = [
        add(0, &[1, 3]).into(),
        PartitionChangeRecord { removing_replicas: ids(&[2]), ..add(1, &[3, 2]) }.into(),
        add(2, &[1, 3]).into(),
        PartitionChangeRecord { adding_replicas: ids(&[]), ..change_record(0) }.into(),
    ];
    let expected = "a-{0,2}: reassigning, replicas 1,3 (was 1); a-1: reassigning, replicas 3,2 (was 2), removing 2; \
                    a-0: reassignment ended, replicas 1,3";
    assert_eq!(texts_with_old_values(&image, &records), [expected]);
    let expected = "a-{0,2}: reassigning, replicas 1,3; a-1: reassigning, replicas 3,2, removing 2; \
                    a-0: reassignment ended";
    assert_descriptions(&image, &records, &[("partition.move", "a", expected)]);
}

#[track_caller]
fn assert_diff(from: &Image, to: &Image, expected: &[(&str, &str, &str)]) {
    let actual = diff_states(from, to);
    let actual: Vec<_> =
        actual.iter().map(|change| (change.action, &*change.key, &*change.text)).collect();
    assert_eq!(actual, expected);
}

/// Also compares them as two states of one log.
#[track_caller]
fn assert_diff_within_log(from: &Image, to: &Image, expected: &[(&str, &str, &str)]) {
    assert_diff(from, to, expected);
    assert_eq!(
        diff_states_of_one_log(from, to, &|_| true),
        diff_states(from, to),
        "stamps leave out what is the same"
    );
}

#[test]
fn diff_omits_unchanged_and_transient_objects() {
    let mut fixture = TestCluster::new().with_brokers(2).with_topic("a", &[&[1, 2], &[2, 1]]);
    let image_before = fixture.image.clone();
    assert_diff_within_log(&image_before, &image_before, &[]);
    fixture = fixture.with_topic("b", &[&[1]]);
    fixture.write_records([RemoveTopicRecord { topic_id: topic_id("b") }]);
    fixture.write_records([config_record(ConfigKind::Topic, "a", "retention.ms", Some("5"))]);
    fixture.write_records([config_record(ConfigKind::Topic, "a", "retention.ms", None)]);
    assert_diff_within_log(&image_before, &fixture.image, &[]);
}

#[test]
fn diff_has_old_and_new_values() {
    let mut fixture = TestCluster::new()
        .with_brokers(3)
        .with_topic("a", &[&[1, 2], &[2, 3]])
        .with_topic("gone", &[&[1]]);
    fixture.write_records([
        config_record(ConfigKind::Topic, "a", "retention.ms", Some("5")),
        config_record(ConfigKind::Topic, "gone", "retention.ms", Some("6")),
        config_record(ConfigKind::Broker, "1", "ssl.keystore.password", Some("hunter2")),
    ]);
    let image_before = fixture.image.clone();
    let change = PartitionChangeRecord { topic_id: topic_id("a"), ..Default::default() };
    fixture.write_records([PartitionChangeRecord { partition_id: 1, leader: 3, ..change }]);
    fixture.write_records([RemoveTopicRecord { topic_id: topic_id("gone") }]);
    fixture.write_records([
        config_record(ConfigKind::Topic, "a", "retention.ms", Some("7")),
        config_record(ConfigKind::Broker, "1", "ssl.keystore.password", Some("hunter3")),
    ]);
    let image_after = fixture.with_topic("new", &[&[1, 2]]).image;
    let expected = [
        ("topic.delete", "gone", "deleted gone: 1 partition, 1 replica each"),
        ("partition.leader", "a-1", "a-1 is led by broker 3 (was broker 2)"),
        ("topic.create", "new", "created new: 1 partition, 2 replicas each"),
        ("config.set", "topic:a", "a: retention.ms = 7 (was 5)"),
        ("config.set", "broker:1", "broker 1: ssl.keystore.password (secret)"),
    ];
    assert_diff_within_log(&image_before, &image_after, &expected);
    let text = serde_json::to_string(&diff_states(&image_before, &image_after)).expect("JSON");
    assert!(
        text.contains(r#""before":{"retention.ms":"6"}"#) && !text.contains("hunter"),
        "{text}"
    );
    let reverse = [
        ("topic.delete", "new", "deleted new: 1 partition, 2 replicas each"),
        ("partition.leader", "a-1", "a-1 is led by broker 2 (was broker 3)"),
        ("topic.create", "gone", "created gone: 1 partition, 1 replica each, retention.ms = 6"),
        ("config.set", "topic:a", "a: retention.ms = 5 (was 7)"),
        ("config.set", "broker:1", "broker 1: ssl.keystore.password (secret)"),
    ];
    assert_diff_within_log(&image_after, &image_before, &reverse);
}

#[test]
fn diff_shows_ongoing_reassignment_and_empty_isr() {
    let mut fixture = TestCluster::new().with_brokers(2).with_topic("a", &[&[1], &[1]]);
    let image_before = fixture.image.clone();
    let change = PartitionChangeRecord { topic_id: topic_id("a"), ..Default::default() };
    fixture.write_records([
        PartitionChangeRecord {
            partition_id: 0,
            replicas: Some(vec![BrokerId(1), BrokerId(2)]),
            directories: Some(vec![Uuid::default(); 2]),
            adding_replicas: Some(vec![BrokerId(2)]),
            ..change.clone()
        },
        PartitionChangeRecord { partition_id: 1, leader: -1, isr: Some(Vec::new()), ..change },
    ]);
    let texts: Vec<_> =
        diff_states(&image_before, &fixture.image).into_iter().map(|change| change.text).collect();
    for text in ["a-0: reassigning, replicas 1,2 (was 1)", "a-1: ISR is empty (was 1)"] {
        assert!(texts.iter().any(|actual| actual == text), "{texts:?}");
    }
}

#[test]
fn diff_gives_a_moving_topic_the_factor_of_its_target() {
    let fixture = TestCluster::new().with_brokers(3);
    let image_before = fixture.image.clone();
    let mut fixture = fixture.with_topic("a", &[&[1, 2, 3]]);
    fixture.write_records([PartitionChangeRecord {
        topic_id: topic_id("a"),
        partition_id: 0,
        adding_replicas: Some(vec![BrokerId(2)]),
        removing_replicas: Some(vec![BrokerId(3)]),
        ..Default::default()
    }]);
    let changes = diff_states(&image_before, &fixture.image);
    assert!(changes[0].text.contains("2 replicas"), "{}", changes[0].text);
}

/// The data of the old topic is gone, although its name exists again.
#[test]
fn recreated_topic_is_deletion_and_creation() {
    let fixture = TestCluster::new().with_brokers(1);
    let image_with_topic = |id: &str, value| {
        let mut image = fixture.image.clone();
        let records = [
            TopicRecord { name: "a".to_owned(), topic_id: topic_id(id) }.into(),
            config_record(ConfigKind::Topic, "a", "retention.ms", Some(value)),
        ];
        for (record, offset) in records.iter().zip(image.end_offset()..) {
            image.apply(record, Stamp { offset, time: 0 }).expect("valid");
        }
        image
    };
    let expected =
        [("topic.delete", "a", "deleted a"), ("topic.create", "a", "created a, retention.ms = 5")];
    assert_diff(&image_with_topic("one", "5"), &image_with_topic("other", "5"), &expected);
}

#[test]
fn diff_has_one_change_for_all_quotas_of_an_entity() {
    let quota = |user: &str, key: &str, remove| ClientQuotaRecord {
        entity: vec![EntityData {
            entity_type: "user".to_owned(),
            entity_name: Some(user.to_owned()),
        }],
        key: key.to_owned(),
        value: 5.0,
        remove,
    };
    let keys = ["consumer_byte_rate", "producer_byte_rate"];
    let mut fixture = TestCluster::new();
    fixture.write_records(keys.map(|key| quota("a", key, false)));
    let image_before = fixture.image.clone();
    fixture.write_records(keys.map(|key| quota("a", key, true)));
    fixture.write_records(keys.map(|key| quota("b", key, false)));
    let removal = "user=a: consumer_byte_rate (was 5), producer_byte_rate (was 5) reset to default";
    let expected = [
        ("quota.set", "user=b", "user=b: consumer_byte_rate = 5, producer_byte_rate = 5"),
        ("quota.unset", "user=a", removal),
    ];
    assert_diff_within_log(&image_before, &fixture.image, &expected);
}

#[test]
fn diff_from_empty_image_lists_everything() {
    let actual = diff_states(&Image::default(), &TestCluster::new().with_brokers(2).image);
    let actions: Vec<_> = actual.iter().map(|change| change.action).collect();
    assert_eq!(
        actions.iter().filter(|action| **action == "broker.register").count(),
        2,
        "{actions:?}"
    );
    assert!(actions.starts_with(&["feature.set"]) && actions.contains(&"quorum.voters"));
}
