//! Tests plans without a controller.

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::order::ConfigOrder;
use super::*;
use crate::admin::backup::DeletedTopics;
use yakt_core::base::ids::Uuid;
use yakt_core::records::{PartitionChangeRecord, RemoveTopicRecord};
use yakt_core::rules::elections::leader_eligibility::LeaderEligibility;
use yakt_core::rules::test_cluster::{TestCluster, topic_id};

pub(super) fn comparison(earlier: &Image, current: &Image) -> Comparison {
    Comparison {
        cluster_id: String::new(),
        earlier: earlier.clone(),
        current: current.clone(),
        at_plan: None,
        deleted_topics: DeletedTopics::default(),
        later_records: Vec::new(),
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
    RestoreSelection::default()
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

    let full_plan = plan(&everything());
    let [restored_topic] = &full_plan.topics[..] else { panic!("{full_plan:?}") };
    assert_eq!(
        (&*restored_topic.name, restored_topic.topic_id, restored_topic.partitions.len()),
        ("gone", topic_id("gone"), 2)
    );
    assert_eq!(restored_topic.partitions[1].replicas, [2, 3]);
    assert_eq!(restored_topic.configs["retention.ms"], "5");
    assert_eq!(full_plan.obstacles, ["another topic has the name renewed now: delete it first"]);
    assert_eq!(full_plan.config_steps().into_keys().collect::<Vec<_>>(), [config("kept")]);

    let select_topic = |name: &str| RestoreSelection {
        topics: vec![name.to_owned().into()],
        ..RestoreSelection::default()
    };
    assert!(!plan(&select_topic("kept")).has_missing_topics());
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
    let left = |reason: &str| Some(RestoreOutcome::Left(reason.to_owned()));
    let access_key =
        || left("keys for listeners, TLS, SASL and log directories are never restored");
    let throttle = || left("a move of replicas uses this throttle");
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
        (broker(4), "num.io.threads", Some(RestoreOutcome::NotChosen(KeepReason::CreatedSince))),
        (broker(1), "listener.name.clients.ssl.keystore.location", access_key()),
        (broker(1), "listeners", access_key()),
        (broker(1), "cordoned.log.dirs", access_key()),
        (ConfigResource::cluster(), "sasl.enabled.mechanisms", access_key()),
        (broker(1), "leader.replication.throttled.rate", throttle()),
        (ConfigResource::topic("moving"), "leader.replication.throttled.replicas", throttle()),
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
        assert_eq!(plan.entries[0].outcome, expected.unwrap_or(RestoreOutcome::Step), "{key}");
    }
}

#[test]
fn changed_and_deleted_keys_for_listeners_are_left_too() {
    let key = "listener.name.ssl.ssl.keystore.location";
    let with_store = |path: Option<&str>| {
        let mut cluster = TestCluster::new().with_brokers(1);
        cluster.write_records([config_record(
            &ConfigResource::broker(BrokerId(1)),
            key,
            path.map(str::to_owned),
        )]);
        cluster.image
    };
    for now in [Some("/new"), None] {
        let plan = plan_between(&with_store(Some("/old")), &with_store(now), &everything());
        assert_eq!((plan.has_steps(), plan.left_count()), (false, 1), "{now:?}");
    }
}

#[test]
fn higher_minimum_is_judged_by_the_state_of_the_partitions() {
    let with_minimum = |value| {
        let cluster = TestCluster::new().with_brokers(3).with_topic("t", &[&[1, 2, 3]]);
        cluster.with_config(ConfigResource::topic("t"), "min.insync.replicas", value)
    };
    let brokers = |ids: &[i32]| Some(ids.iter().copied().map(BrokerId).collect());
    for (isr, elr, expected) in [
        (&[1, 2, 3][..], &[][..], &[][..]),
        (&[1, 2], &[], &[]),
        (&[1], &[], &[Harm::StopsWrites]),
        (&[], &[1], &[Harm::LosesRecords, Harm::StopsWrites]),
    ] {
        let mut cluster = with_minimum("1");
        cluster.write_records([PartitionChangeRecord {
            topic_id: topic_id("t"),
            partition_id: 0,
            isr: brokers(isr),
            eligible_leader_replicas: brokers(elr),
            ..PartitionChangeRecord::default()
        }]);
        let mut plan = plan_between(&with_minimum("2").image, &cluster.image, &everything());
        plan.judge_steps(&cluster.image);
        assert_eq!(Vec::from_iter(plan.entries[0].harms.keys().copied()), expected, "{isr:?}");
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

/// The first value of each of the `KEYS`.
fn files() -> NodeFiles {
    let mut file: BTreeMap<_, _> = KEYS.map(|(key, _, values)| (key, values[0].to_owned())).into();
    file.extend(
        ["min.insync.replicas", "min.compaction.lag.ms", "delete.retention.ms"]
            .map(|key| (key, "1".to_owned())),
    );
    NodeFiles {
        controller: BrokerId(9),
        values: [1, 2].map(|id| (BrokerId(id), Ok(file.clone()))).into(),
    }
}

#[test]
fn no_state_of_a_restore_deletes_more_than_its_ends() {
    let files = files();
    let mut left_topic_keys = 0;
    for seed in 0..300 {
        let mut random = SmallRng::seed_from_u64(seed);
        let (earlier, current) = (random_configs(&mut random), random_configs(&mut random));
        let mut plan = plan_between(&earlier, &current, &everything());
        plan.node_files = files.clone();
        // In every second case some keys are refused, or are conflicts.
        let has_refusals = seed % 2 == 1;
        plan.leave_steps(|_| (has_refusals && random.random_bool(0.2)).then(String::new));
        let refused_count = plan.left_count();
        plan.leave_unordered_steps(
            &comparison(&earlier, &current),
            &BrokerConfigClients::default(),
        );
        left_topic_keys += plan.left_count() - refused_count;
        assert!(has_refusals || plan.left_count() == 0, "seed {seed}: {plan:?}");

        let allowed = &deleted_records(&current) | &deleted_records(&earlier);
        let steps = plan.config_steps();
        let mut order = ConfigOrder::new(&current, steps.clone(), &steps, &files, BTreeMap::new());
        while let Some(round) = order.take_round() {
            for request in round {
                order.note_written(&[request.clone()].into());
                assert!(
                    deleted_records(order.stored_image()).is_subset(&allowed),
                    "seed {seed}, {request:?}"
                );
            }
        }
        let rest = plan_between(&earlier, order.stored_image(), &everything());
        assert_eq!(rest.entries.len(), plan.left_count(), "seed {seed}");
    }
    assert!(left_topic_keys > 0);
}

#[test]
fn topic_waits_for_the_default_that_it_will_inherit() {
    let with_retention = |resource, key| {
        let cluster = TestCluster::new().with_brokers(2).with_topic("t", &[&[1]]);
        cluster.with_config(resource, key, "30").image
    };
    let earlier = with_retention(ConfigResource::cluster(), "log.retention.ms");
    let current = with_retention(ConfigResource::topic("t"), "retention.ms");
    let (steps, files) = (plan_between(&earlier, &current, &everything()).config_steps(), files());
    for (unconfirmed_broker, is_topic_changed) in [(1, false), (2, true)] {
        let mut order = ConfigOrder::new(&current, steps.clone(), &steps, &files, BTreeMap::new());
        let round = order.take_round().unwrap();
        assert_eq!(Vec::from_iter(round.keys()), [&ConfigResource::cluster()]);
        order.note_written(&round);
        order
            .unconfirmed
            .insert(BrokerId(unconfirmed_broker), ["log.retention.ms".to_owned()].into());
        assert_eq!(order.take_round().is_some(), is_topic_changed);
        let reason = order.wait_reason(&ConfigResource::topic("t"), "retention.ms");
        assert_eq!(
            reason.is_some_and(|it| it.contains("broker 1 is not known")),
            !is_topic_changed
        );
    }
}
