//! Partition moves that the controller plans itself: `yakt decommission`, `yakt rebalance` and `yakt replication-factor`.
//!
//! The metadata log holds the request (`rules/stored_state/move_intent.rs`) and Kafka's own reassignments, never a plan. The active controller plans
//! from the current state, starts a few reassignments at a time, and plans again when the state requires it. Planning
//! reads a published image on another thread. Only a [`round`] is decided by the controller, which checks each of its
//! moves again.
//!
//! | file | contents |
//! |---|---|
//! | [`sizes`] | sizes of replicas and free space, as brokers reported them |
//! | [`planner`] [`planned_move`] `model` | which replica moves where |
//! | `balance` `balance_topics` `balance_leaders` `unevenness` | the goals of a rebalance, and why one is missed |
//! | `replication_factor` | which replicas are added or removed |
//! | `rack_spread` | which moves make the failure of a rack worse |
//! | [`scheduler`] `wait_reasons` `stalled_copies` `refused_copies` [`unknown_disks`] | which moves start next, and why others wait |
//! | [`round`] | the records that start moves; `rules/stored_state/move_throttles.rs` has their throttles |
//! | [`other_tools`] | reassignments and cancellations of Kafka's tools |
//! | [`report`] `progress` `notes` | what commands, HTTP and metrics show |
//! | [`summary`] | the result of the last operation |

pub mod sizes;
pub mod planned_move;
pub mod planner;
mod model;
mod balance;
mod balance_topics;
mod balance_leaders;
mod unevenness;
mod replication_factor;
mod rack_spread;
pub mod scheduler;
mod wait_reasons;
mod stalled_copies;
mod refused_copies;
pub mod unknown_disks;
pub mod round;
pub(crate) mod other_tools;
pub mod report;
mod progress;
mod notes;
pub mod summary;
#[cfg(test)]
mod balance_tests;
#[cfg(test)]
mod factor_tests;
#[cfg(test)]
mod fault_tests;
#[cfg(test)]
mod limit_tests;
#[cfg(test)]
mod maintenance_tests;
#[cfg(test)]
mod planner_tests;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod unknown_disk_tests;
#[cfg(test)]
mod unknown_minimum_tests;

use std::collections::BTreeMap;

use crate::base::ids::{BrokerId, ConfigResource, Millis, PartitionKey};
use crate::image::{Image, PartitionView};
use crate::records::{ConfigRecord, Record};
use crate::rules::ReadContext;

use crate::rules::stored_state::move_intent::MoveIntent;
use crate::rules::stored_state::move_removal::removal_records;
use sizes::ReplicaSizes;

/// The input of planning and scheduling.
#[derive(Clone, Copy)]
pub struct MoveContext<'a> {
    /// The metadata and the configuration.
    pub view: ReadContext<'a>,
    /// The stored intent; in a dry run, the requested one.
    pub intent: &'a MoveIntent,
    /// The newest sizes.
    pub sizes: &'a ReplicaSizes,
    /// Wall clock.
    pub now: Millis,
}

impl MoveContext<'_> {
    /// Whether moves no longer wait for this broker: it is unregistered, sessionless, or has been down for
    /// `yakt.moves.broker.timeout.ms`. The time is that of its last record, so it survives a change of leader.
    fn is_broker_lost(&self, broker: BrokerId) -> bool {
        let timeout_ms = self.view.settings.yakt_moves_broker_timeout_ms;
        let registration = self.view.image.broker(broker);
        self.view.image.is_sessionless(broker)
            || registration.is_none_or(|broker| {
                !broker.is_active() && self.now - broker.stamp.time >= timeout_ms
            })
    }
}

/// The configurations of an image as they are after [`removal_records`]. A restore from a backup uses them, so that it
/// neither repeats a decommission nor brings back a throttle.
pub struct ConfigsWithoutMoves<'a> {
    image: &'a Image,
    changes: BTreeMap<(i8, String), Vec<ConfigRecord>>,
}

impl<'a> ConfigsWithoutMoves<'a> {
    /// Those of this image.
    pub fn of(image: &'a Image) -> Self {
        let mut changes = BTreeMap::<_, Vec<_>>::new();
        for record in removal_records(image) {
            if let Record::Config(config) = record {
                changes
                    .entry((config.resource_type, config.resource_name.clone()))
                    .or_default()
                    .push(config);
            }
        }
        Self { image, changes }
    }

    /// The value of one key.
    pub fn value(&self, resource: &ConfigResource, key: &str) -> Option<&str> {
        let changes = self.changes.get(&(resource.kind as i8, resource.name.clone()));
        match changes.into_iter().flatten().rfind(|change| change.name == key) {
            Some(change) => change.value.as_deref(),
            None => self.image.config_value(resource, key),
        }
    }

    /// The keys and values of this resource.
    pub fn get(&self, resource: &ConfigResource) -> BTreeMap<String, String> {
        let stored_configs =
            self.image.config(resource).into_iter().flat_map(|config| config.iter());
        let mut keys: BTreeMap<_, _> = stored_configs
            .map(|(key, stored_value)| (key.to_owned(), stored_value.to_owned()))
            .collect();
        let changes = self.changes.get(&(resource.kind as i8, resource.name.clone()));
        for ConfigRecord { name, value, .. } in changes.into_iter().flatten() {
            match value {
                Some(value) => keys.insert(name.clone(), value.clone()),
                None => keys.remove(name),
            };
        }
        keys
    }
}

fn partition_key(partition: PartitionView<'_>) -> PartitionKey {
    (partition.topic_id(), partition.index())
}

/// `orders-3`.
fn partition_name(partition: PartitionView<'_>) -> String {
    format!("{}-{}", partition.topic_name(), partition.index())
}
