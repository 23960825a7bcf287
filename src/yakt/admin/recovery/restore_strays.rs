//! `yakt strays`: lists the stray replicas of a stopped broker, and restores them. `plan.rs` decides which.
//!
//! Directories are renamed first, then the metadata change. If the command ends between the two, the broker makes the
//! replica stray again when it starts, and nothing is lost.

mod plan;

#[cfg(test)]
mod all_orders_tests;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Result, bail, ensure};

use crate::admin::backup::deleted_topics::DeletedTopics;
use crate::admin::backup::remaining_replicas::{DELETE_DELAY, restore_request};
use crate::admin::replica_dirs::replicas_on_disk::BrokerLogDirs;
use crate::admin::replica_dirs::stray_partition_dir::{StrayReplica, set_aside};
use crate::admin::send_to_leader::send_to_leader;
use crate::client::bootstrap_controllers::BootstrapControllers;
use crate::client::properties_file;
use crate::format::meta_properties::MetaProperties;
use crate::system::clock::SystemClock;
use crate::system::entropy::random_source;
use plan::StrayPlanner;
pub(crate) use plan::{FoundStray, StrayOptions, StrayState};
use yakt_core::api::yakt_only::{RestoreTopic, RestoredPartition, YaktRequest, YaktResponse};
use yakt_core::base::ids::PartitionIndex;
use yakt_core::base::time_and_random::{Clock, RandomSource};
use yakt_core::image::Image;
use yakt_core::rules::confirmation_code::confirmation_code;
use yakt_core::settings::Settings;

/// Most empty partitions in one request, whose records must fit into one decision.
const GAP_PARTITIONS_PER_REQUEST_MAX: usize = 5_000;

/// The stray replicas of one broker.
pub(crate) struct StrayReplicas {
    /// The broker.
    pub owner: MetaProperties,
    /// The stray replicas, each with what can be done with it.
    pub found: Vec<FoundStray>,
    /// What the restored topics still lack afterwards, and how to add it.
    pub(crate) next_steps: Vec<String>,
    deleted_topics: DeletedTopics,
    controllers: BootstrapControllers,
    /// Prevents the start of the broker.
    log_dirs: BrokerLogDirs,
}

impl StrayReplicas {
    /// Reads the disks of the broker with this properties file, which must be stopped, and the metadata of its
    /// controllers. It changes nothing.
    pub(crate) async fn find(file: &Path, options: &StrayOptions) -> Result<Self> {
        let controllers = BootstrapControllers::find(None, Some(file), None, &Settings::default())?;
        let properties = properties_file::read_properties(file)?;
        let disks = BrokerLogDirs::read(&properties)?;
        let stray_replicas =
            disks.strays.iter().map(|stray| (&stray.name, stray.topic_id, stray.index));
        let regular_replicas = disks.topics.iter().flat_map(|((name, id), partitions)| {
            partitions.keys().map(move |index| (name, *id, *index))
        });
        let on_disk = stray_replicas
            .chain(regular_replicas)
            .filter(|(name, id, _)| options.includes_topic(name, *id));
        let on_disk: Vec<_> = on_disk.collect();
        let has_all = |image: &Image, history: &DeletedTopics| {
            let is_known =
                |id, index| image.partition(id, index).is_some() || history.get(id).is_some();
            on_disk.iter().all(|(_, id, index)| is_known(*id, *index))
        };
        let names = on_disk.iter().map(|(name, _, _)| (*name).clone()).collect();
        let (state, history) = DeletedTopics::read(&controllers, names, has_all).await?;
        let owner = disks.owner.clone();
        ensure!(
            state.cluster_id == owner.cluster_id,
            "the controllers belong to cluster {}, and the broker's directories to {}",
            state.cluster_id,
            owner.cluster_id
        );
        let planner = StrayPlanner {
            log_dirs: &disks,
            image: &state.image,
            deleted_topics: &history,
            options,
            now: SystemClock::new().now(),
            delete_delay_ms: properties
                .get(DELETE_DELAY)
                .and_then(|value| value.trim().parse().ok()),
        };
        let strays = planner.find_strays()?;
        let next_steps = planner.remaining_work_messages(&strays);
        Ok(Self {
            owner,
            found: strays,
            next_steps,
            deleted_topics: history,
            controllers,
            log_dirs: disks,
        })
    }

    /// A code for exactly this plan, with which the operator confirms it.
    pub(crate) fn code(&self) -> String {
        // Which other brokers run does not matter: it changes while the operator reads the plan.
        let actions =
            self.found.iter().map(|stray| (&stray.replica, stray.has_place(), &stray.new_topic));
        let text = format!("{:?} {:?}", self.owner.directory_id, actions.collect::<Vec<_>>());
        confirmation_code(&text)
    }

    /// Restores what can be restored, and returns messages about what failed.
    pub(crate) async fn restore(&self) -> Result<Vec<String>> {
        let send = async |request| {
            let request = YaktRequest::RestoreTopic(request);
            match send_to_leader(&self.controllers, Some(&self.owner.cluster_id), &request).await? {
                YaktResponse::RestoredTopic { partitions } => Ok(partitions),
                other => bail!("unexpected response from the leader: {other:?}"),
            }
        };
        Ok(execute_plan(&self.found, &self.log_dirs, &self.deleted_topics, send).await)
    }
}

/// Carries out a plan, and returns messages about what failed. `send` returns the partitions that it has added.
async fn execute_plan(
    planned_strays: &[FoundStray],
    disks: &BrokerLogDirs,
    history: &DeletedTopics,
    mut send: impl AsyncFnMut(RestoreTopic) -> Result<Vec<PartitionIndex>>,
) -> Vec<String> {
    let random = random_source();
    let mut problems = Vec::new();
    let mut topics = BTreeMap::<_, Vec<(&FoundStray, StrayReplica)>>::new();
    for stray in planned_strays {
        // From here on the broker deletes none of them, whatever fails.
        match stray.replica.protect_from_deletion() {
            Ok(replica) if stray.is_restored() => {
                let name = stray.new_topic.as_ref().unwrap_or(&stray.replica.name);
                // A new topic takes its replicas away before another one needs the name of their directory.
                let key = (stray.new_topic.is_none(), name, replica.topic_id);
                topics.entry(key).or_default().push((stray, replica));
            }
            Ok(_) => {}
            Err(error) => problems.push(format!("{error:#}")),
        }
    }
    for ((has_old_name, name, old_id), strays) in topics {
        let topic_id = if has_old_name { old_id } else { random.uuid() };
        let mut renamed_replicas = Vec::new();
        let mut partitions = Vec::new();
        for (stray, replica) in strays {
            let result = if has_old_name {
                restore_directory(disks, &replica, &random)
            } else {
                replica.restore_as(name, topic_id)
            };
            match (result, &stray.partition) {
                (Ok(()), Some(partition)) => {
                    renamed_replicas.push(replica);
                    partitions.push(partition.clone());
                }
                (Ok(()), None) => {}
                (Err(error), _) => problems.push(format!("{error:#}")),
            }
        }
        if partitions.is_empty() {
            continue;
        }
        let configs = history.get(topic_id).map(|topic| topic.configs.clone()).unwrap_or_default();
        let restore_result = send(restore_request(name, topic_id, configs, partitions)).await;
        let restored_partitions = restore_result.unwrap_or_else(|error| {
            problems.push(format!("{name}: {error:#}"));
            Vec::new()
        });
        let restored_partitions: BTreeSet<_> = restored_partitions.into_iter().collect();
        if !has_old_name {
            for partitions in
                gap_partitions(&restored_partitions, disks).chunks(GAP_PARTITIONS_PER_REQUEST_MAX)
            {
                let request = restore_request(name, topic_id, BTreeMap::new(), partitions.to_vec());
                problems
                    .extend(send(request).await.err().map(|error| format!("{name}: {error:#}")));
            }
        }
        // A replica of a new topic keeps its new name, under which the next run finds it.
        for replica in renamed_replicas
            .iter()
            .filter(|replica| has_old_name && !restored_partitions.contains(&replica.index))
        {
            problems.push(format!("{name}-{} was not restored", replica.index));
            problems.extend(replica.rename_back().err().map(|error| format!("{error:#}")));
        }
    }
    problems
}

/// Empty partitions on this broker for the ids that a new topic lacks, because Kafka's tools fail on a gap. A topic with
/// its old name keeps its gaps, since other brokers may have the records.
fn gap_partitions(
    indexes: &BTreeSet<PartitionIndex>,
    disks: &BrokerLogDirs,
) -> Vec<RestoredPartition> {
    let broker = vec![disks.owner.node_id.0];
    let empty_partition = |index| RestoredPartition {
        index,
        replicas: broker.clone(),
        // Only a holder may be stopped.
        holders: broker.clone(),
        ..RestoredPartition::default()
    };
    let lower_indexes = 0..indexes.last().copied().unwrap_or(0);
    lower_indexes.filter(|index| !indexes.contains(index)).map(empty_partition).collect()
}

/// Gives a replica its old name. A broker with two directories for one partition does not start, so the other one,
/// which is empty or stray itself, is renamed.
fn restore_directory(
    disks: &BrokerLogDirs,
    replica: &StrayReplica,
    random: &RandomSource,
) -> Result<()> {
    let other_directory = disks.directory(&replica.name, replica.index);
    if let Some(other_directory) =
        other_directory.filter(|path| *path != replica.directory && path.exists())
    {
        set_aside(other_directory, random.uuid())?;
    }
    replica.restore()
}
