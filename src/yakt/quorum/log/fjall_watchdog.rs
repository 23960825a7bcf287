//! Ends the node if one of fjall's threads dies. These threads move data from the journal into tables. If one
//! of them dies, the thread that writes the log may wait for it indefinitely.

use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use fjall::{Database, PersistMode};

use crate::quorum::fault_handler::FaultHandler;
use crate::system::environment;

/// How often they are checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Checks until the thread that writes the log reports its end. `path` is the path of the store.
pub(crate) async fn watch_database(
    database: Database,
    path: String,
    mut done_receiver: Receiver<()>,
    fault: FaultHandler,
) {
    let mut has_failed = false;
    loop {
        match environment::receive(&mut done_receiver, CHECK_INTERVAL).await {
            Ok(()) => return,
            Err(RecvTimeoutError::Disconnected) => {
                return fault
                    .raise_fault(format!("writing the log in {path} panicked; see the log above"));
            }
            // Not at once, because the writer may know more about the failure and report it first.
            Err(RecvTimeoutError::Timeout) if has_failed => {
                return fault.raise_fault(format!(
                    "cannot write the log in {path}: a thread of the store panicked; see the log above"
                ));
            }
            // This writes nothing, because the writer syncs the journal, but it returns fjall's error.
            Err(RecvTimeoutError::Timeout) => {
                has_failed = database.persist(PersistMode::Buffer).is_err()
            }
        }
    }
}
