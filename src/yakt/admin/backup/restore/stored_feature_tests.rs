//! Asks each row of the table of stored features every question, with its state in either place.

use super::RestoreSelection;
use super::tests::plan_between;
use yakt_core::base::ids::Uuid;
use yakt_core::base::ids::{BrokerId, ConfigResource};
use yakt_core::describe::diff_states;
use yakt_core::image::Image;
use yakt_core::records::TopicRecord;
use yakt_core::rules::RECORDS_PER_DECISION_MAX;
use yakt_core::rules::configs::alter::{self, ConfigChanges};
use yakt_core::rules::configs::{ConfigLayers, overrides};
use yakt_core::rules::maintenance::demotions::Demotions;
use yakt_core::rules::policy::{PolicyCache, TopicPolicy};
use yakt_core::rules::stored_state::move_intent::MoveIntent;
use yakt_core::rules::stored_state::undersized_topics::UndersizedMark;
use yakt_core::rules::stored_state::{
    OWN_RESOURCE, StoredFeature, StoredState, config_record, is_relocation,
};
use yakt_core::rules::test_cluster::TestCluster;

const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// A key of a feature, and the expected answers.
struct Example {
    key: &'static str,
    value: &'static str,
    command: &'static str,
    is_described: bool,
    is_restored: bool,
    outlasts_migration: bool,
    is_in_effect: fn(&TestCluster) -> bool,
}

fn example(feature: StoredFeature) -> Example {
    match feature {
        StoredFeature::Moves => Example {
            key: "yakt.decommission",
            value: "1",
            command: "yakt decommission",
            is_described: true,
            is_restored: false,
            outlasts_migration: false,
            is_in_effect: |cluster| MoveIntent::of(&cluster.image).is_leaving(BrokerId(1)),
        },
        StoredFeature::Policy => Example {
            key: "yakt.protected.a",
            value: "true",
            command: "yakt policy",
            is_described: true,
            is_restored: true,
            outlasts_migration: true,
            is_in_effect: |cluster| TopicPolicy::of(&cluster.image).is_protected("a"),
        },
        StoredFeature::Demotions => Example {
            key: "yakt.demoted.1",
            value: "true",
            command: "yakt demote",
            is_described: true,
            is_restored: false,
            outlasts_migration: false,
            is_in_effect: |cluster| Demotions::of(&cluster.image).is_demoted(BrokerId(1)),
        },
        StoredFeature::UndersizedTopics => Example {
            key: "yakt.undersized.__consumer_offsets",
            value: "AAAAAAAAAAAAAAAAAAAD6A,1,false",
            command: "yakt replication-factor",
            is_described: false,
            is_restored: false,
            outlasts_migration: false,
            is_in_effect: |cluster| UndersizedMark::of(&cluster.image, OFFSETS_TOPIC).is_some(),
        },
    }
}

fn new_cluster() -> TestCluster {
    let mut cluster = TestCluster::new().with_brokers(2).with_topic("a", &[&[1, 2]]);
    let topic_id = Uuid::from_u128(1_000);
    cluster.write_records([TopicRecord { name: OFFSETS_TOPIC.to_owned(), topic_id }]);
    cluster
}

fn set(cluster: &mut TestCluster, key: &str, value: Option<&str>) {
    let record = StoredState::of(&cluster.image).change(key, value.map(str::to_owned));
    cluster.write_records(record);
}

/// Returns the number of batches.
fn relocate(cluster: &mut TestCluster) -> usize {
    let batches = std::iter::from_fn(|| {
        let records = StoredState::of(&cluster.image).relocation_records();
        assert!(records.len() <= RECORDS_PER_DECISION_MAX);
        let logged: Vec<_> = records.clone();
        assert_eq!(is_relocation(&logged), !records.is_empty());
        (!records.is_empty()).then(|| cluster.write_records(records))
    });
    batches.take(100).count()
}

/// The values of a key among the defaults, and in the place of its own.
fn places<'a>(image: &'a Image, key: &str) -> [Option<&'a str>; 2] {
    [&ConfigResource::cluster(), &*OWN_RESOURCE].map(|resource| image.config_value(resource, key))
}

fn for_each_row_and_place(check: impl Fn(Example, TestCluster)) {
    for feature in StoredFeature::ALL {
        for resource in [&ConfigResource::cluster(), &*OWN_RESOURCE] {
            let (example, mut cluster) = (example(feature), new_cluster());
            assert!(!(example.is_in_effect)(&cluster), "{feature:?}");
            let value = Some(example.value.to_owned());
            cluster.write_records([config_record(resource, example.key, value)]);
            assert!((example.is_in_effect)(&cluster), "{feature:?}");
            check(example, cluster);
        }
    }
}

#[test]
fn configuration_requests_read_the_state_and_cannot_change_it() {
    for_each_row_and_place(|Example { key, value, command, is_described, .. }, cluster| {
        let ctx = cluster.decision_context(0);
        let alter = |resource: &ConfigResource, changes: ConfigChanges<'_>| {
            let old_config = overrides(&cluster.image, resource);
            alter::records(&ctx, resource, &old_config, &changes, &ConfigLayers::of(&ctx), false)
        };
        let named = |value: Option<&str>| ConfigChanges {
            named: [(key, value.map(str::to_owned))].into(),
            unnamed: Vec::new(),
        };
        let defaults = ConfigResource::cluster();
        let is_listed = is_described || places(&cluster.image, key)[0].is_some();
        assert_eq!(overrides(&cluster.image, &defaults).get(key), is_listed.then_some(&value));
        if !is_listed {
            let refusal = alter(&OWN_RESOURCE, named(None)).unwrap_err();
            assert!(refusal.text.contains(&format!("altered: use {command}")), "{refusal}");
            return;
        }
        for (resource, value) in
            [(&defaults, None), (&defaults, Some("2")), (&*OWN_RESOURCE, Some("2"))]
        {
            let refusal = alter(resource, named(value)).unwrap_err();
            assert!(refusal.text.contains(&format!("altered: use {command}")), "{refusal}");
        }
        assert!(alter(&defaults, named(Some(value))).unwrap().is_empty());
        let omitted = ConfigChanges { unnamed: vec![key], ..Default::default() };
        assert!(alter(&defaults, omitted).unwrap().is_empty());
    });
}

#[test]
fn restore_brings_back_only_the_policy() {
    let selection = RestoreSelection::default();
    for_each_row_and_place(|example, backup| {
        let mut cluster = new_cluster();
        let plan = plan_between(&backup.image, &cluster.image, &selection);
        assert!(plan.config_steps().is_empty(), "{plan:?}");
        assert_eq!(plan.has_steps(), example.is_restored, "{plan:?}");
        cluster.image = plan.image_after_steps(&cluster.image);
        assert_eq!((example.is_in_effect)(&cluster), example.is_restored, "{plan:?}");
        let plan = plan_between(&backup.image, &cluster.image, &selection);
        assert!(!plan.has_steps(), "{plan:?}");
    });
}

#[test]
fn migration_to_kafka_keeps_only_the_policy() {
    for_each_row_and_place(|example, mut cluster| {
        cluster.write_records(StoredState::of(&cluster.image).migration_records());
        assert_eq!((example.is_in_effect)(&cluster), example.outlasts_migration, "{}", example.key);
        assert_eq!(StoredState::of(&cluster.image).has_prefix("yakt."), example.outlasts_migration);
    });
}

#[test]
fn change_is_described_in_words_and_relocation_is_no_change() {
    for_each_row_and_place(|Example { key, .. }, mut cluster| {
        let image_with_state = cluster.image.clone();
        let mut other_cluster = new_cluster();
        let texts = |from: &Image, to: &Image| {
            let changes = diff_states(from, to).into_iter();
            let changes = changes.filter(|change| !change.action.starts_with("controller."));
            changes.map(|change| change.text).collect::<Vec<_>>()
        };
        let [text] = &texts(&other_cluster.image, &image_with_state)[..] else { panic!("{key}") };
        assert!(!text.contains(key) && !text.contains(&OWN_RESOURCE.name), "{text}");
        set(&mut other_cluster, key, StoredState::of(&image_with_state).get(key));
        assert_eq!(texts(&other_cluster.image, &image_with_state), [""; 0]);
        set(&mut cluster, key, None);
        assert_eq!(places(&cluster.image, key), [None, None]);
    });
}

#[test]
fn state_moves_to_its_own_place() {
    for_each_row_and_place(|Example { key, value, is_in_effect, .. }, cluster| {
        let mut cluster = cluster.with_config(ConfigResource::cluster(), "yakt.other", "kept");
        relocate(&mut cluster);
        assert_eq!(places(&cluster.image, key), [None, Some(value)]);
        assert!(is_in_effect(&cluster), "{key}");
        assert_eq!(places(&cluster.image, "yakt.other"), [Some("kept"), None]);
    });
}

#[test]
fn value_that_was_set_under_apache_replaces_the_stored_one() {
    let (key, mut cluster) = ("yakt.policy.all.partitions", new_cluster());
    set(&mut cluster, key, Some("..1"));
    assert_eq!(places(&cluster.image, key), [None, Some("..1")]);
    cluster.write_records([config_record(&ConfigResource::cluster(), key, Some("..2".into()))]);
    assert_eq!(StoredState::of(&cluster.image).entries("")[key], "..2");
    assert_eq!(relocate(&mut cluster), 1);
    assert_eq!(places(&cluster.image, key), [None, Some("..2")]);
}

#[test]
fn large_state_is_moved_in_batches_and_stays_whole() {
    let mut cluster = new_cluster();
    let keys = (10_000..15_000).map(|index| format!("yakt.protected.t{index}"));
    let defaults = ConfigResource::cluster();
    cluster.write_records(keys.map(|key| config_record(&defaults, &key, Some("true".into()))));
    cluster.write_records(StoredState::of(&cluster.image).relocation_records());
    assert_eq!(places(&cluster.image, "yakt.protected.t10000"), [None, Some("true")]);
    assert_eq!(places(&cluster.image, "yakt.protected.t14999"), [Some("true"), None]);
    assert_eq!(StoredState::of(&cluster.image).entries("").len(), 5_000);
    assert_eq!(relocate(&mut cluster), 1);
    assert_eq!(cluster.image.config(&OWN_RESOURCE).unwrap().len(), 5_000);
}

#[test]
fn cached_policy_follows_both_places() {
    let mut cluster = new_cluster().with_config(ConfigResource::cluster(), "a.b", "c");
    let cache = PolicyCache::default();
    let is_protected = |cluster: &TestCluster, topic| {
        TopicPolicy::from_cache(&cluster.image, &cache).unwrap().is_protected(topic)
    };
    set(&mut cluster, "yakt.protected.a", Some("true"));
    assert!(is_protected(&cluster, "a") && !is_protected(&cluster, "b"));
    set(&mut cluster, "yakt.protected.b", Some("true"));
    set(&mut cluster, "yakt.protected.a", None);
    assert!(!is_protected(&cluster, "a") && is_protected(&cluster, "b"));
}

#[test]
fn plan_names_the_topics_that_lose_their_protection() {
    let cluster = |field: &str, value| {
        let mut cluster = new_cluster().with_topic("b", &[&[1]]).with_topic("c", &[&[1]]);
        for (key, value) in [("topics", "a|b"), ("protect", "true"), (field, value)] {
            set(&mut cluster, &format!("yakt.policy.p.{key}"), Some(value));
        }
        cluster
    };
    let mut current = cluster("protect", "true");
    set(&mut current, "yakt.protected.b", Some("true"));
    let selection = RestoreSelection::default();
    for (field, value, expected) in [
        ("mode", "warn", &["a"][..]),
        ("protect", "false", &["a"]),
        ("except", "a", &["a"]),
        ("topics", "c", &["a"]),
        ("topics", "a|c", &[]),
    ] {
        let backup = cluster(field, value).image;
        let mut plan = plan_between(&backup, &current.image, &selection);
        plan.judge_steps(&current.image);
        let text = plan.entries.iter().find_map(|entry| entry.harms.values().next());
        let topics = text.map(|text| Vec::from_iter(text.rsplit(": ").next().unwrap().split(", ")));
        assert_eq!(topics.unwrap_or_default(), expected, "{field}={value}");
    }
}
