//! Tests recovery after the majority is lost: one node continues alone from the newest remaining copy.

use std::path::PathBuf;

use tokio::runtime::Runtime;
use yakt::admin::recovery::RecoveryPlan;
use yakt::controller::RaftClient;
use yakt::format::meta_properties::MetaProperties;
use yakt::records::FeatureLevelRecord;
use yakt::settings::Settings;

use super::cluster::{Cluster, topic_names};
use super::node::Decider;

/// What a start reads of it.
fn read_meta_properties(settings: &mut Settings) {
    let meta = MetaProperties::read(&settings.metadata_log_dir).unwrap().unwrap();
    settings.directory_id = meta.directory_id;
    settings.left_behind = meta.left_behind;
}

#[test]
fn recovery_uses_newest_copy_and_ignores_old_voters() {
    let mut cluster = Cluster::start_all(3);
    let (lost_node, epoch, image) = cluster.wait_for_newer_leader(0);
    let mut decider = Decider::new(epoch, image);
    let level = FeatureLevelRecord { name: "metadata.version".to_owned(), feature_level: 30 };
    let (runtime, node) = cluster.node(lost_node);
    node.quorum.propose(decider.decide(&[level.into()]));
    runtime.block_on(node.wait_for_outcomes(1));
    cluster.commit_topics(lost_node, &mut decider, &topic_names("a", 10));
    cluster.assert_converged(11);
    let (survivor, other_node) = ((lost_node + 1) % 3, (lost_node + 2) % 3);
    cluster.kill_node(survivor);
    cluster.commit_topics(lost_node, &mut decider, &topic_names("b", 10));
    [lost_node, other_node].into_iter().for_each(|index| cluster.kill_node(index));
    for slot in &cluster.nodes {
        let settings = &slot.settings;
        let id = (settings.node_id, settings.directory_id);
        let meta = MetaProperties::new(settings.cluster_id.clone(), id.0, id.1);
        meta.write(&settings.metadata_log_dir, 0).unwrap();
    }

    let runtime = Runtime::new().unwrap();
    let settings = cluster.nodes[survivor].settings.clone();
    let from = [cluster.nodes[lost_node].settings.metadata_log_dir.clone()];
    let plan = |from: &[PathBuf]| {
        runtime.block_on(RecoveryPlan::plan(settings.clone(), from, None)).unwrap()
    };
    let local_plan = plan(&[]);
    assert_eq!(
        (local_plan.best().image().counts().topics, local_plan.found_voters().count()),
        (10, 1)
    );
    let code = local_plan.code();
    drop(local_plan);
    let merged_plan = plan(&from);
    assert_eq!(
        (merged_plan.best().image().counts().topics, merged_plan.found_voters().count()),
        (20, 2)
    );
    assert_ne!(merged_plan.code(), code);
    assert!(merged_plan.lacks.is_empty());
    let old_data = runtime.block_on(merged_plan.execute()).unwrap().expect("it had a log");
    assert!(old_data.join("raft").exists());
    read_meta_properties(&mut cluster.nodes[survivor].settings);

    // The old ones are a majority of their own.
    [lost_node, other_node].into_iter().for_each(|index| cluster.start_node(index));
    let (old_leader, old_epoch, image) = cluster.wait_for_newer_leader(epoch);
    cluster.start_node(survivor);
    let (new_leader, new_epoch, ahead) = cluster.wait_for_newer_leader(old_epoch + 900);
    assert_eq!(new_leader, survivor);
    cluster.commit_topics(old_leader, &mut Decider::new(old_epoch, image), &topic_names("old", 10));
    let mut decider = Decider::new(new_epoch, ahead);
    cluster.commit_topics(survivor, &mut decider, &topic_names("c", 10));
    assert_eq!(cluster.node(survivor).1.state_receiver.borrow().quorum.voters.len(), 1);

    // On empty directories they join.
    for index in [lost_node, other_node] {
        cluster.kill_node(index);
        cluster.wipe_directory(index);
        cluster.start_node(index);
    }
    let (runtime, node) = cluster.node(survivor);
    let published_state = runtime.block_on(node.wait_until(|state| state.quorum.voters.len() == 3));
    assert_eq!(published_state.image.counts().topics, 30);
    cluster.assert_converged(31);
}
