//! Backups: the metadata of a cluster read over the network, as snapshots in a directory. A restore returns
//! objects to the state of a backup, or of a moment in the history.

pub(crate) mod backup_directory;
mod directory_owner;
pub(crate) mod fetch_cluster_state;
pub(crate) mod comparison;
pub(super) mod deleted_topics;
pub(super) mod remaining_replicas;
pub(crate) mod restore;
mod stop_effects;

pub(crate) use deleted_topics::DeletedTopics;
pub(crate) use remaining_replicas::RecordsToSave;
pub(crate) use restore::{RestorePlan, RestoreSelection};
