//! Ends the node if its metadata directory is deleted while it runs.
//!
//! Open files continue to exist without a name: writes and syncs succeed, and the data is lost when the
//! process ends. So the node checks whether its log still has its name.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::store_layout::STORE_DIR;
use crate::quorum::fault_handler::FaultHandler;
use crate::system::environment::spawn_blocking;

/// How often the directory is checked. What is acknowledged in between is only as safe as on the other nodes.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// Checks until the node stops.
pub(crate) async fn watch_directory(directory: PathBuf, fault: FaultHandler) {
    let store = directory.join(STORE_DIR);
    let read_identity = |store: PathBuf| spawn_blocking(move || device_and_inode(&store));
    // Without the identity of the directory there is nothing to compare. A failing disk ends the node by its writes.
    let Ok(Ok(initial_inode)) = read_identity(store.clone()).await else { return };
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let is_deleted = match read_identity(store.clone()).await {
            Ok(Ok(current_inode)) => current_inode != initial_inode,
            // Other errors say nothing about the open files.
            Ok(Err(error)) => error.kind() == io::ErrorKind::NotFound,
            // The runtime stops.
            Err(_) => return,
        };
        if is_deleted {
            fault.raise_fault(fault_message(&directory));
            return;
        }
    }
}

/// Device and inode number, which identify a directory.
fn device_and_inode(directory: &Path) -> io::Result<(u64, u64)> {
    let metadata = std::fs::metadata(directory)?;
    Ok((metadata.dev(), metadata.ino()))
}

fn fault_message(directory: &Path) -> String {
    format!(
        "the log in {} was deleted or replaced while this node was running. It stops, since it \
         could not read again what it writes. Restore the directory before the next start. \
         Without it, a quorum of three or more controllers adds this one again if it has a \
         leader, and a single controller begins a new cluster",
        directory.display()
    )
}
