//! What a command is waiting for, so that it can tell its user. Outside of [`AwaitedResponses::track`], as in a node, nothing
//! is recorded.

use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tokio::time::Instant;

use yakt_core::base::locks::lock;

tokio::task_local! {
    static CURRENT: AwaitedResponses;
}

/// The waits of one task. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct AwaitedResponses(Arc<Mutex<Vec<Weak<AwaitedResponse>>>>);

/// One wait. It ends when this is dropped.
pub(crate) struct AwaitedResponse {
    subject: String,
    started_at: Instant,
}

impl AwaitedResponse {
    /// Begins a wait. `subject` completes "waiting for".
    fn begin(subject: impl FnOnce() -> String) -> Option<Arc<Self>> {
        let add = |requests: &AwaitedResponses| {
            let request = Arc::new(Self { subject: subject(), started_at: Instant::now() });
            let mut requests = lock(&requests.0);
            requests.retain(|request| request.strong_count() > 0);
            requests.push(Arc::downgrade(&request));
            request
        };
        CURRENT.try_with(add).ok()
    }

    /// Begins a wait for a connection or a response.
    pub(crate) fn begin_at(address: impl std::fmt::Display) -> Option<Arc<Self>> {
        Self::begin(|| format!("a response from {address}"))
    }

    /// Begins a wait for the end of an election.
    pub(crate) fn begin_for_leader() -> Option<Arc<Self>> {
        Self::begin(|| "an active controller".to_owned())
    }
}

impl AwaitedResponses {
    /// Runs this future, and records its waits.
    pub(crate) fn track<F: Future>(&self, future: F) -> impl Future<Output = F::Output> + use<F> {
        CURRENT.scope(self.clone(), future)
    }

    /// The subjects of the waits that have lasted at least this long.
    pub(crate) fn older_than(&self, age: Duration) -> Vec<String> {
        let requests = lock(&self.0);
        let requests = requests.iter().filter_map(Weak::upgrade);
        let old_requests = requests.filter(|request| request.started_at.elapsed() >= age);
        old_requests.map(|request| request.subject.clone()).collect()
    }
}
