//! Remembers who has asked for a change of the voters, until the controller writes the new voters to the metadata log.
//!
//! Raft commits the change first, in an entry that has no origin. A change that the next leader completes gets none.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use super::RecordOrigin;
use yakt_core::base::ids::{BrokerId, Uuid, Voter};
use yakt_core::base::locks::lock;

/// The error message of a request whose change continues after the response.
pub(crate) const CHANGE_IN_PROGRESS: &str = "The change of the voters is still in progress.";
/// Most requests that are kept. Only one change runs at a time.
const REQUESTS_MAX: usize = 100;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RequestedVoterChange {
    pub(crate) voter: (BrokerId, Uuid),
    pub(crate) is_added: bool,
    pub(crate) origin: RecordOrigin,
}

/// Clones share one state.
#[derive(Clone, Default)]
pub(crate) struct VoterChangeOrigins(Arc<Mutex<VecDeque<RequestedVoterChange>>>);

impl VoterChangeOrigins {
    pub(crate) fn begin(&self, change: &RequestedVoterChange) {
        let mut requests = lock(&self.0);
        requests.push_front(change.clone());
        requests.truncate(REQUESTS_MAX);
    }

    /// Forgets the request if its response says that it has failed.
    pub(crate) fn end(
        &self,
        change: &RequestedVoterChange,
        error_code: i16,
        message: Option<&str>,
    ) {
        let mut requests = lock(&self.0);
        if error_code != 0
            && message != Some(CHANGE_IN_PROGRESS)
            && let Some(index) = requests.iter().position(|it| it == change)
        {
            requests.remove(index);
        }
    }

    /// The origin of the newest request that the step from `old` to `new` fulfils.
    pub(super) fn take(&self, old: &[Voter], new: &[Voter]) -> Option<RecordOrigin> {
        let is_fulfilled = |change: &RequestedVoterChange| {
            let (id, directory) = change.voter;
            let is_meant = |it: &Voter| {
                it.id == id && (it.directory_id.is_nil() || it.directory_id == directory)
            };
            old.iter().any(is_meant) != change.is_added
                && new.iter().any(is_meant) == change.is_added
        };
        let mut requests = lock(&self.0);
        let origin = requests.iter().find(|it| is_fulfilled(it))?.origin.clone();
        requests.retain(|it| !is_fulfilled(it));
        Some(origin)
    }

    pub(super) fn clear(&self) {
        lock(&self.0).clear();
    }
}
