//! Tests plans without a controller.

use rand::SeedableRng;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;

use super::*;
use crate::admin::backup::DeletedTopics;
use yakt_core::base::ids::Uuid;
use yakt_core::records::{AccessControlEntryRecord, RemoveTopicRecord};
use yakt_core::rules::elections::leader_eligibility::LeaderEligibility;
use yakt_core::rules::test_cluster::{TestCluster, topic_id};

fn comparison(earlier: &Image, current: &Image) -> Comparison {
    Comparison {
        cluster_id: String::new(),
        earlier: earlier.clone(),
        current: current.clone(),
        at_plan: None,
        deleted_topics: DeletedTopics::default(),
        users_with_new_password: None,
    }
}

pub(super) fn plan_between(
    earlier: &Image,
    current: &Image,
    selection: &RestoreSelection,
) -> RestorePlan {
    RestorePlan::of_comparison(&comparison(earlier, current), selection, 0)
}

fn everything() -> RestoreSelection {
    RestoreSelection {
        acls: true,
        removes_acls: true,
        configs: true,
        users: true,
        ..RestoreSelection::default()
    }
}

#[test]
fn deleted_topics_are_restored_and_new_ones_kept() {
    let config = ConfigResource::topic;
    let fixture = || {
        TestCluster::new()
            .with_brokers(3)
            .with_topic("gone", &[&[1, 2], &[2, 3]])
            .with_topic("kept", &[&[1]])
    };
    let backup =
        fixture().with_topic("renewed", &[&[3]]).with_config(config("gone"), "retention.ms", "5");
    let backup = backup.with_config(config("kept"), "retention.ms", "5").image;
    let mut current_cluster = fixture().with_config(config("kept"), "retention.ms", "6");
    current_cluster.write_records([RemoveTopicRecord { topic_id: topic_id("gone") }]);
    let id = Uuid::from_u128(9_999);
    current_cluster.write_records([yakt_core::records::TopicRecord {
        name: "renewed".to_owned(),
        topic_id: id,
    }]);
    let plan =
        |selection: &RestoreSelection| plan_between(&backup, &current_cluster.image, selection);

    let full_plan = plan(&RestoreSelection { configs: true, ..RestoreSelection::default() });
    let [restored_topic] = &full_plan.topics[..] else { panic!("{full_plan:?}") };
    assert_eq!(
        (&*restored_topic.name, restored_topic.topic_id, restored_topic.partitions.len()),
        ("gone", topic_id("gone"), 2)
    );
    assert_eq!(restored_topic.partitions[1].replicas, [2, 3]);
    assert_eq!(restored_topic.configs["retention.ms"], "5");
    assert_eq!(full_plan.obstacles, ["another topic has the name renewed now: delete it first"]);
    assert_eq!(full_plan.config_steps(true).into_keys().collect::<Vec<_>>(), [&config("kept")]);

    let select_topic = |name: &str| RestoreSelection {
        topics: Some([name.to_owned()].into()),
        ..RestoreSelection::default()
    };
    assert!(!plan(&select_topic("kept")).has_steps(true));
}

#[test]
fn restore_without_history_assumes_fenced_brokers_hold_records() {
    let backup = TestCluster::new().with_brokers(2).with_topic("t", &[&[1, 2]]).image;
    let current_image = TestCluster::new().with_brokers(2).with_fenced_brokers(&[1]).image;
    let plan = plan_between(&backup, &current_image, &RestoreSelection::default());
    assert_eq!(plan.topics[0].partitions[0].holders, [1]);
    assert!(plan.holders[&BrokerId(1)].has_strays);
}

#[test]
fn reassigning_partition_keeps_replication_factor() {
    let mut cluster = TestCluster::new().with_brokers(3).with_topic("t", &[&[1, 2]]);
    let partition = cluster.image.partition(topic_id("t"), 0).unwrap();
    let reassign_replicas = |replicas| {
        LeaderEligibility::of(&cluster.decision_context(0)).reassign(
            partition.topic(),
            &partition.to_owned(),
            replicas,
        )
    };
    let record = reassign_replicas(&[BrokerId(3), BrokerId(2)]).unwrap();
    cluster.write_records([record]);
    let backup = cluster.image.clone();
    cluster.write_records([RemoveTopicRecord { topic_id: topic_id("t") }]);
    let plan = plan_between(&backup, &cluster.image, &RestoreSelection::default());
    assert_eq!(plan.topics[0].partitions[0].replicas, [3, 2]);
}

#[test]
fn added_keys_are_removed_unless_brokers_need_them_or_their_object_is_new() {
    use KeepReason::{BrokerAccess, CreatedSince, RunningMove};
    let fixture = || {
        TestCluster::new()
            .with_brokers(3)
            .with_topic("moving", &[&[1, 2]])
            .with_topic("idle", &[&[1]])
    };
    let broker = |id| ConfigResource::broker(BrokerId(id));
    for (resource, key, expected) in [
        (ConfigResource::topic("idle"), "retention.ms", None),
        (ConfigResource::cluster(), "message.max.bytes", None),
        (broker(1), "num.io.threads", None),
        (broker(4), "num.io.threads", Some(CreatedSince)),
        (broker(1), "listener.name.clients.ssl.keystore.location", Some(BrokerAccess)),
        (broker(1), "listeners", Some(BrokerAccess)),
        (broker(1), "cordoned.log.dirs", Some(BrokerAccess)),
        (ConfigResource::cluster(), "sasl.enabled.mechanisms", Some(BrokerAccess)),
        (broker(1), "leader.replication.throttled.rate", Some(RunningMove)),
        (
            ConfigResource::topic("moving"),
            "leader.replication.throttled.replicas",
            Some(RunningMove),
        ),
        (ConfigResource::topic("idle"), "leader.replication.throttled.replicas", None),
    ] {
        let mut cluster = fixture().with_config(resource, key, "*");
        cluster.add_broker(4, None);
        let partition = cluster.image.partition(topic_id("moving"), 0).unwrap();
        let eligibility_context = cluster.decision_context(0);
        let record = LeaderEligibility::of(&eligibility_context).reassign(
            partition.topic(),
            &partition.to_owned(),
            &[BrokerId(3)],
        );
        cluster.write_records([record.unwrap()]);
        let plan = plan_between(&fixture().image, &cluster.image, &everything());
        let entry = plan
            .entries
            .iter()
            .find(|entry| matches!(entry.difference, Difference::Config(..)))
            .unwrap();
        assert_eq!(
            entry.outcome,
            expected.map_or(RestoreOutcome::Restored, RestoreOutcome::Kept),
            "{key}"
        );
    }
}

#[test]
fn acls_that_nodes_or_the_caller_may_need_are_not_removed() {
    const READ: i8 = 3;
    const ALTER: i8 = 7;
    const CLUSTER_ACTION: i8 = 9;
    let acl = |principal: &str, operation, (resource_type, name): (i8, &str), is_allowed: bool| {
        AccessControlEntryRecord {
            id: Uuid::from_u128(xxhash_rust::xxh3::xxh3_128(
                format!("{principal} {operation} {name}").as_bytes(),
            )),
            resource_type,
            resource_name: name.to_owned(),
            pattern_type: 3,
            principal: format!("User:{principal}"),
            host: "*".to_owned(),
            operation,
            permission_type: if is_allowed { 3 } else { 2 },
        }
    };
    let (cluster_resource, topic) = ((4, "kafka-cluster"), (2, "orders"));
    for (added, is_kept) in [
        (acl("broker", CLUSTER_ACTION, cluster_resource, true), true),
        (acl("admin", ALTER, cluster_resource, true), true),
        (acl("*", ALTER, cluster_resource, true), true),
        (acl("controllers", READ, topic, true), true),
        (acl("admin", ALTER, cluster_resource, false), false),
        (acl("app", ALTER, cluster_resource, true), false),
        (acl("*", READ, topic, true), false),
    ] {
        let mut cluster = TestCluster::new();
        cluster.write_records([
            acl("admin", CLUSTER_ACTION, cluster_resource, true),
            acl("controllers", READ, (3, "yakt"), true),
        ]);
        let earlier = cluster.image.clone();
        cluster.write_records([added.clone()]);
        let plan = plan_between(&earlier, &cluster.image, &everything());
        let outcome = &plan.entries[0].outcome;
        assert_eq!(*outcome == RestoreOutcome::Kept(KeepReason::LockoutRisk), is_kept, "{added:?}");
        assert_eq!(plan.needs_code(), !is_kept, "{added:?}");
    }
}

const TOPICS: [&str; 3] = ["a", "b", "c"];
/// Topic keys, their keys for brokers, and some values, of which the first is in the brokers' files.
const KEYS: [(&str, &str, [&str; 3]); 3] = [
    ("cleanup.policy", "log.cleanup.policy", ["delete", "compact", "compact,delete"]),
    ("retention.ms", "log.retention.ms", ["20", "10", "30"]),
    ("retention.bytes", "log.retention.bytes", ["20", "10", "30"]),
];

fn random_configs(random: &mut SmallRng) -> Image {
    let mut cluster = TOPICS.iter().fold(TestCluster::new().with_brokers(2), |cluster, name| {
        cluster.with_topic(name, &[&[1, 2]])
    });
    let defaults = [ConfigResource::cluster(), ConfigResource::broker(BrokerId(2))];
    for (topic_key, broker_key, values) in KEYS {
        let topics = TOPICS.map(|name| (ConfigResource::topic(name), topic_key));
        for (resource, key) in
            topics.into_iter().chain(defaults.clone().map(|resource| (resource, broker_key)))
        {
            if let Some(value) = [values.map(Some), [None; 3]].concat().choose(random).unwrap() {
                cluster = cluster.with_config(resource, key, value);
            }
        }
    }
    cluster.image
}

/// The records that brokers delete, as topic, broker, age, distance from the end in bytes, and whether a later one has its key.
fn deleted_records(image: &Image) -> BTreeSet<(&'static str, i32, i32, i32, bool)> {
    let mut deleted = BTreeSet::new();
    for (topic, broker) in TOPICS.into_iter().flat_map(|topic| [(topic, 1), (topic, 2)]) {
        let [policy, ms, bytes] = KEYS.map(|(topic_key, broker_key, values)| {
            let layers = [
                (ConfigResource::topic(topic), topic_key),
                (ConfigResource::broker(BrokerId(broker)), broker_key),
                (ConfigResource::cluster(), broker_key),
            ];
            layers
                .iter()
                .find_map(|(resource, key)| image.config_value(resource, key))
                .unwrap_or(values[0])
        });
        for (age, distance) in [5, 15, 25, 35]
            .into_iter()
            .flat_map(|age| [5, 15, 25, 35].map(|distance| (age, distance)))
        {
            let is_expired = policy.contains("delete")
                && (age > ms.parse().unwrap() || distance > bytes.parse().unwrap());
            let is_deleted = |is_overwritten: &bool| {
                is_expired || (*is_overwritten && policy.contains("compact"))
            };
            deleted.extend(
                [false, true]
                    .into_iter()
                    .filter(is_deleted)
                    .map(|is_overwritten| (topic, broker, age, distance, is_overwritten)),
            );
        }
    }
    deleted
}

#[test]
fn no_state_of_a_restore_deletes_more_than_its_ends() {
    let mut file: BTreeMap<_, _> = KEYS.map(|(key, _, values)| (key, values[0].to_owned())).into();
    file.insert("min.insync.replicas", "1".to_owned());
    let files = NodeFiles {
        controller: BrokerId(9),
        values: [1, 2].map(|id| (BrokerId(id), Ok(file.clone()))).into(),
    };
    let mut group_sizes = [0; 3];
    for seed in 0..60 {
        let mut random = SmallRng::seed_from_u64(seed);
        let (earlier, current) = (random_configs(&mut random), random_configs(&mut random));
        let mut plan = plan_between(&earlier, &current, &everything());
        plan.judge_configs(&current, files.clone());
        for is_confirmed in [false, true] {
            let mut allowed = deleted_records(&current);
            allowed.extend(deleted_records(&earlier).into_iter().filter(|_| is_confirmed));
            let order = plan.config_order(&current, is_confirmed);
            for (size, group) in
                group_sizes.iter_mut().zip([&order.first, &order.together, &order.last])
            {
                *size += group.keys().filter(|resource| TOPICS.contains(&&*resource.name)).count();
            }
            let one_by_one =
                |steps| ConfigSteps::into_iter(steps).map(|step| ConfigSteps::from([step]));
            let mut image = current.clone();
            for request in
                one_by_one(order.first).chain([order.together]).chain(one_by_one(order.last))
            {
                let records = request.iter().flat_map(|(resource, values)| {
                    values
                        .iter()
                        .map(|(key, value)| config_record(resource, key, value.map(str::to_owned)))
                });
                image = with_config_records(&image, &records.collect::<Vec<_>>());
                assert!(
                    deleted_records(&image).is_subset(&allowed),
                    "seed {seed}, confirmed: {is_confirmed}, {request:?}"
                );
            }
            assert_eq!(
                plan_between(&earlier, &image, &everything()).has_steps(true),
                !is_confirmed && plan.needs_code(),
                "seed {seed}"
            );
        }
    }
    assert!(group_sizes.iter().all(|size| *size > 0), "{group_sizes:?}");
}
