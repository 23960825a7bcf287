//! Backups: the metadata of a cluster read over the network, as snapshots in a directory.

pub mod backup_directory;
pub mod fetch_cluster_state;
