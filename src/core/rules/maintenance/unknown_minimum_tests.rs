//! Checks of stops while `min.insync.replicas` is only in the files of the brokers.

use super::broker_reliability::RequestMark;
use crate::api::yakt_only::{MaintenanceAction, MaintenanceRequest};
use crate::base::features::METADATA_VERSION_MIN;
use crate::base::ids::{ConfigResource, Uuid};
use crate::rules::configs::MIN_INSYNC_REPLICAS;
use crate::rules::test_cluster::TestCluster;

/// Three brokers with a replica each. With `is_third_down`, only two are in sync.
fn cluster(is_third_down: bool) -> TestCluster {
    let mut cluster = TestCluster::at_version(METADATA_VERSION_MIN)
        .with_brokers(3)
        .with_topic("a", &[&[1, 2, 3]]);
    // Kafka's default, which says nothing about the brokers.
    cluster.settings.given.insert(MIN_INSYNC_REPLICAS.to_owned(), "1".to_owned());
    if is_third_down {
        cluster = cluster.with_fenced_brokers(&[3]).with_partition_state("a", 0, &[1, 2], 1, &[]);
    }
    cluster
}

/// The first reason against the stop of broker 2, with `--strict=false` and without it.
fn refusals(cluster: &mut TestCluster) -> [Option<String>; 2] {
    (1..=3).for_each(|id| cluster.receive_heartbeat(id));
    let action = MaintenanceAction::DemoteIfCanStop(Uuid::from_u128(1));
    let request = MaintenanceRequest::new(vec![2], action);
    [false, true].map(|is_strict| {
        let ctx = cluster.decision_context(0);
        let request = MaintenanceRequest { is_strict, ..request.clone() };
        let decision = request.change_demotions(&ctx, RequestMark::NONE).unwrap();
        assert_eq!(decision.records.is_empty(), decision.response.is_some());
        decision.response.map(|report| report.reasons[0].clone())
    })
}

#[test]
fn files_of_the_brokers_decide_the_answer() {
    let below = "1 partition would be below min.insync.replicas";
    for (spec, is_third_down, expected) in [
        ("min.insync.replicas=2", true, Some(below)),
        ("min.insync.replicas=2", false, None),
        ("", true, None),
    ] {
        let mut cluster = cluster(is_third_down);
        let running_count = if is_third_down { 2 } else { 3 };
        (1..=running_count).for_each(|id| cluster.report_file(id, spec));
        assert_eq!(
            refusals(&mut cluster).each_ref().map(Option::as_deref),
            [expected; 2],
            "{spec}"
        );
    }
}

#[test]
fn answer_is_no_if_it_depends_on_an_unknown_file() {
    let is_explained = |reason: &Option<String>| {
        reason.as_ref().is_some_and(|text| {
            text.starts_with(
                "1 partition may be below min.insync.replicas, which is unknown because broker 1",
            ) && text.contains("That concerns a. ")
                && text.contains("--entity-default --add-config min.insync.replicas=")
        })
    };
    assert!(refusals(&mut cluster(true)).iter().all(is_explained));
    // With all replicas in sync, each value gives at most a warning.
    let [ordinary, strict] = refusals(&mut cluster(false));
    assert!(ordinary.is_none() && is_explained(&strict), "{ordinary:?}, {strict:?}");
}

#[test]
fn answer_needs_only_the_values_that_apply_after_the_stop() {
    let with_other_files = cluster(false);
    [1, 3].into_iter().for_each(|id| with_other_files.report_file(id, "min.insync.replicas=2"));
    let stored = |resource| cluster(false).with_config(resource, MIN_INSYNC_REPLICAS, "2");
    let clusters =
        [with_other_files, stored(ConfigResource::cluster()), stored(ConfigResource::topic("a"))];
    for mut cluster in clusters {
        assert_eq!(refusals(&mut cluster), [None, None]);
    }
}
