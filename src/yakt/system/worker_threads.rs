//! A group of threads with a runtime of its own, whose tasks cannot delay those of other groups.

use anyhow::Context;
use tokio::runtime::{Handle, Runtime};

use super::environment::start_runtime;

/// Dropping it ends its threads and their tasks.
pub(crate) struct WorkerThreads(Option<Runtime>);

impl WorkerThreads {
    /// Linux shows the first 15 bytes of the name.
    pub(crate) fn start(name: &str, count: usize) -> anyhow::Result<Self> {
        let runtime = start_runtime(name, count)
            .with_context(|| format!("cannot start the thread {name}"))?;
        Ok(runtime.into())
    }

    pub(crate) fn handle(&self) -> &Handle {
        self.0.as_ref().expect("it is taken only when this is dropped").handle()
    }
}

impl From<Runtime> for WorkerThreads {
    fn from(runtime: Runtime) -> Self {
        Self(Some(runtime))
    }
}

impl Drop for WorkerThreads {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            // This is dropped in a task, which must not block.
            runtime.shutdown_background();
        }
    }
}
