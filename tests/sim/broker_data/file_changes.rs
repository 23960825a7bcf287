//! What an operator does to the files of a stopped broker.

use super::disk::Disk;

/// It takes effect before the next start of the broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FileChange {
    /// The last directory is retired, and its replicas are moved to another one.
    MoveReplicas,
    /// It is retired with its replicas.
    RemoveDirectory,
    /// The older half of each log is deleted.
    TrimLogs,
    /// The folders of all replicas are deleted, and the directories stay.
    DeleteFolders,
}

impl FileChange {
    pub(super) fn apply(self, disk: &mut Disk) {
        match self {
            _ if disk.has_failed_directory() => {}
            Self::MoveReplicas => disk.retire_last_directory(true),
            Self::RemoveDirectory => disk.retire_last_directory(false),
            // No controller can notice these two after a clean shutdown.
            _ if disk.clean_shutdown_epoch.is_some() => {}
            Self::TrimLogs => {
                for log in disk.logs.values_mut() {
                    let offset = log.start_offset.midpoint(log.end_offset());
                    log.delete_segments(offset);
                }
            }
            Self::DeleteFolders => disk.delete_logs(),
        }
    }
}
