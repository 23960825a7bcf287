//! What the log says about one request, or about one piece of the controller's own work.

use std::collections::BTreeSet;

use serde::Serialize;
use utoipa::ToSchema;

use crate::controller::{BackgroundTask, ChangeSource, RecordOrigin};
use crate::describe::ChangeDescription;
use crate::ids::Stamp;

/// Maximum number of changes to describe in an entry.
const CHANGES_MAX: usize = 20;

/// Records that one request, or one piece of the controller's own work, wrote together.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub(crate) struct EntryJson {
    /// Offset of the first record.
    pub(crate) offset: i64,
    /// Log time, milliseconds since 1970.
    pub(crate) time: i64,
    /// Epoch of the leader that wrote it.
    epoch: i32,
    /// The principal of the request; null for a change by the controller itself.
    pub(crate) principal: Option<String>,
    /// The client id of the request.
    pub(crate) client_id: Option<String>,
    /// The address it came from; null where the log does not say.
    pub(crate) host: Option<String>,
    /// Kafka's name of the API, HTTP, or yakt for a command like `yakt restore`.
    pub(crate) api: Option<String>,
    /// The reason for a change by the controller itself.
    pub(crate) because: Option<&'static str>,
    /// The event in one line, if it changed many partitions.
    #[schema(required = true)]
    pub(crate) summary: Option<String>,
    /// How many records.
    records: u32,
    /// What they did.
    pub(crate) changes: Vec<ChangeDescription>,
    /// How many more things were changed.
    more: usize,
}

impl EntryJson {
    /// The kinds of objects that it changed: the first word of each action.
    pub(crate) fn kinds(&self) -> BTreeSet<&'static str> {
        let kind = |change: &ChangeDescription| change.action.split('.').next().unwrap_or_default();
        self.changes.iter().map(kind).collect()
    }

    pub(crate) fn new(
        at: Stamp,
        epoch: i32,
        records: u32,
        origin: &RecordOrigin,
        mut changes: Vec<ChangeDescription>,
    ) -> Self {
        let because = match origin.source {
            ChangeSource::BackgroundTask(task) => Some(reason(task)),
            _ => None,
        };
        let said = |text: &str| (!text.is_empty()).then(|| text.to_owned());
        let more = changes.len().saturating_sub(CHANGES_MAX);
        if more > 0 {
            // A broker's end comes after the changes of its partitions, and must not be cut off.
            changes.sort_by_key(|it| it.action.starts_with("partition."));
        }
        changes.truncate(CHANGES_MAX);
        Self {
            offset: at.offset,
            time: at.time,
            epoch,
            principal: said(&origin.principal),
            client_id: said(&origin.client_id),
            host: said(&origin.host),
            api: api(origin.source),
            because,
            summary: None,
            records,
            changes,
            more,
        }
    }
}

/// The name of the API; `None` for the controller's own work.
pub(crate) fn api(source: ChangeSource) -> Option<String> {
    match source {
        ChangeSource::Kafka(api) => Some(format!("{api:?}")),
        ChangeSource::Newer(api) => Some(api.to_string()),
        ChangeSource::Http => Some("HTTP".to_owned()),
        ChangeSource::Command => Some("yakt".to_owned()),
        ChangeSource::BackgroundTask(_) => None,
    }
}

fn reason(task: BackgroundTask) -> &'static str {
    match task {
        BackgroundTask::Unknown => "periodic task of the controller",
        BackgroundTask::Term => "controller failover",
        BackgroundTask::SilentBroker => "session timeout",
        BackgroundTask::CrashedBroker => "connection lost: process ended",
        BackgroundTask::Leaderless => "partitions had no leader",
        BackgroundTask::PreferredLeaders => "preferred leader election",
        BackgroundTask::UncleanElection => "no in-sync replica was left",
        BackgroundTask::ExpiredTokens => "delegation tokens expired",
        BackgroundTask::InternalTopics => "internal topics can have more replicas",
        BackgroundTask::PartitionMoves => "decommission or rebalance",
        BackgroundTask::Idle => "periodic no-op record",
    }
}
