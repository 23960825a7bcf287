//! What `yakt observe` knows beside the metadata: the age of its state, the gap in its history, and whether the cluster
//! could migrate.

use serde::{Deserialize, Serialize};

use crate::base::ids::{Millis, Offset};

/// The field `observer` of `/v1/cluster` and of `yakt status --json`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObserverReport {
    /// The state has everything that was committed at this time; `None`: no leader has confirmed it since the start.
    pub confirmed_at: Option<Millis>,
    /// Why the state may be outdated; `None`: it is current.
    pub stale_reason: Option<String>,
    /// The newest gap in the history.
    pub gap: Option<HistoryGap>,
    /// What prevents a migration to YAKt.
    pub migration_obstacles: Vec<String>,
    /// What a migration needs attention for.
    pub migration_warnings: Vec<String>,
    /// When the epoch of the last confirmation began. A leader is usually much older than its observer.
    #[serde(skip)]
    pub leader_since: Option<Millis>,
}

impl ObserverReport {
    /// For how long the leader has led; 0 if that is unknown.
    pub fn leading_ms(&self, now: Millis) -> Millis {
        self.leader_since.map_or(0, |time| now - time)
    }
}

/// Records that the controllers had deleted before the observer fetched them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryGap {
    /// The offset of the first missing record.
    pub from: Offset,
    /// The offset after the last one.
    pub to: Offset,
}
