//! Closes the files with secrets that a release up to 0.7.0 has created with the umask of its user.
//!
//! The log keeps growing in such files, and a local user who can read it has the credentials that HTTP refuses to that user.
//! The rights of the group stay, because an operator or Kubernetes has given them on purpose.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use crate::format::bootstrap_checkpoint::LOG_DIRECTORY;
use crate::quorum::STORE_DIR;

/// The rights of users who are neither the owner nor in the group.
const RIGHTS_OF_OTHERS: u32 = 0o007;

/// Removes the rights of other users from the log and the snapshots. The directory itself may not be this node's alone.
pub(super) fn close_to_other_users(directory: &Path) {
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let path = entry.path();
        let has_secrets = path.ends_with(STORE_DIR)
            || path.ends_with(LOG_DIRECTORY)
            || path.extension().is_some_and(|it| it == "checkpoint");
        let mode = fs::metadata(&path).map_or(0, |metadata| metadata.permissions().mode());
        // Only the owner can change a mode, and some file systems have none. Neither is a reason to stop a controller.
        if has_secrets
            && mode & RIGHTS_OF_OTHERS != 0
            && let Err(error) =
                fs::set_permissions(&path, Permissions::from_mode(mode & !RIGHTS_OF_OTHERS))
        {
            tracing::warn!(%error, "all users of this host can read the secrets in {}", path.display());
        }
    }
}
