//! Replica directories on the disks of a stopped broker: which replicas it has, and which of them are stray.

pub(crate) mod replicas_on_disk;
pub(crate) mod replica_dir_on_disk;
pub(crate) mod stray_partition_dir;
