//! Replica directories on the disks of a stopped broker: which replicas it has, and which of them are stray.

pub mod replicas_on_disk;
pub mod replica_dir_on_disk;
pub mod stray_partition_dir;
