//! Reports the first fault after which this node must not continue.

use std::io;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use futures::FutureExt;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::system::environment::spawn;

/// The remedy for a committed batch that does not fit the state, which every restart would meet again.
pub(super) const APPLY_ADVICE: &str = "Keep this directory. If a majority of the other controllers has a \
 leader (yakt status), rename it, format a new one with the same cluster id and \
 --no-initial-controllers, and start this node. Otherwise stop all controllers and run `yakt \
 recover` with the properties file of one: it tries the older snapshots, and shows what would be \
 left out before it changes anything. `yakt dump --log` prints the records.";

/// Raised if the node could lose acknowledged data when it continues: after a failed write, or if the log
/// cannot be applied. Only the first message is kept. The process ends with it.
#[derive(Clone, Debug)]
pub struct FaultHandler(Arc<watch::Sender<Option<Arc<str>>>>);

impl FaultHandler {
    pub(super) fn new() -> Self {
        Self(Arc::new(watch::Sender::new(None)))
    }

    pub(super) fn raise_fault(&self, message: String) {
        let is_first = self.0.send_if_modified(|fault| {
            let is_first = fault.is_none();
            if is_first {
                *fault = Some(message.as_str().into());
            }
            is_first
        });
        if is_first {
            tracing::error!("{message}");
        }
    }

    /// The message of the fault, if there was one.
    pub fn sentence(&self) -> Option<Arc<str>> {
        self.0.borrow().clone()
    }

    /// Waits for a fault. The message names the path and the operation; the exit status is 1.
    pub async fn raised(&self) -> Arc<str> {
        let mut watch = self.0.subscribe();
        let fault = watch.wait_for(Option::is_some).await.map(|fault| fault.clone());
        match fault {
            Ok(fault) => fault.unwrap_or_else(|| "unknown".into()),
            // The sender lives as long as self.
            Err(_) => std::future::pending().await,
        }
    }

    /// Spawns a task that the node needs. A panic in it is a fault: without its controller, for example, a
    /// leader would never answer.
    pub(crate) fn spawn_vital(
        &self,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> JoinHandle<()> {
        let fault = self.clone();
        spawn(async move {
            if AssertUnwindSafe(task).catch_unwind().await.is_err() {
                fault.raise_fault(format!("{name} panicked; see the log above"));
            }
        })
    }

    pub(super) fn to_io_error(&self) -> io::Error {
        match self.sentence() {
            Some(message) => io::Error::other(message.to_string()),
            None => io::Error::other("the thread that writes the log has ended"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn task_panic_raises_fault_but_completion_does_not() {
        let fault = FaultHandler::new();
        fault.spawn_vital("the proposer", async {}).await.unwrap();
        assert_eq!(fault.sentence(), None);
        fault.spawn_vital("the controller", async { panic!("on purpose") }).await.unwrap();
        assert!(fault.raised().await.contains("the controller panicked"));
    }
}
