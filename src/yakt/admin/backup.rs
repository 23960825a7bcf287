//! Backups: the metadata of a cluster read over the network, as snapshots in a directory. A restore writes what
//! the cluster lacks of an earlier state.

pub(crate) mod backup_directory;
mod directory_owner;
pub(crate) mod fetch_cluster_state;
pub(super) mod deleted_topics;
pub(super) mod remaining_replicas;
mod restore;
mod stop_effects;

pub(crate) use deleted_topics::DeletedTopics;
pub(crate) use remaining_replicas::RecordsToSave;
pub(crate) use restore::{RecordHolder, RestorePlan, RestoreSelection};
