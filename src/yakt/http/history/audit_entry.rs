//! What the log says about one request, or about one piece of the controller's own work.

use serde::Serialize;
use utoipa::ToSchema;

use super::change_filter::SearchText;
use super::event_summary::PartitionEffects;
use super::offset_or_time::MomentJson;
use crate::controller::{BackgroundTask, ChangeSource, RecordOrigin};
use yakt_core::base::ids::{Millis, Offset, Stamp};
use yakt_core::describe::ChangeDescription;
use yakt_core::records::Record;
use yakt_core::records::batch::Batch;
use yakt_core::records::control::ControlRecord;
use yakt_core::records::special_meanings::QuorumTransfer;
use yakt_core::rules::stored_state::is_relocation;

/// The reason of a new leader epoch if the leader before it is not known.
pub(super) const ELECTION: &str = "controller election";
/// Maximum number of changes in a folded entry.
const CHANGES_MAX: usize = 20;
/// Time that may always pass between two batches of one event.
const EVENT_GAP_BASE_MS: Millis = 2_000;
/// That time grows with the earlier batch, because the next one waits until a busy quorum has committed it.
const EVENT_GAP_MS_PER_RECORD: Millis = 3;
/// An entry with fewer records is an event of its own.
const SLICE_RECORDS_MIN: u32 = 100;

/// Records that one request, or one piece of the controller's own work, wrote together.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub(crate) struct EntryJson {
    /// Offset of the first record.
    pub(crate) offset: i64,
    /// Log time, milliseconds since 1970.
    pub(crate) time: i64,
    /// Epoch of the leader that wrote it.
    epoch: i32,
    /// The principal of the request; null for a change by the controller itself. Without Describe on the cluster, this and
    /// the next four fields are always null.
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
    summary: Option<String>,
    /// How many records.
    pub(super) records: u32,
    /// What they did.
    pub(crate) changes: Vec<ChangeDescription>,
    /// true if `yakt restore --request OFFSET` can take back one of them; otherwise absent.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    can_be_undone: bool,
    /// How many changes `fold` has left out; 0 without it.
    pub(super) more: usize,
    /// With `fold`, if the event took several batches: where and when the first one was written. `offset`, `time` and
    /// `records` are those of the last one.
    #[serde(skip_serializing_if = "Option::is_none")]
    began: Option<MomentJson>,
    /// The base offset of its batch.
    #[serde(skip)]
    pub(super) batch_offset: Offset,
    /// `None`: the entry gets no summary.
    #[serde(skip)]
    effects: Option<PartitionEffects>,
    /// The text by which a search has found some of its changes.
    #[serde(skip)]
    pub(super) search_text: Option<SearchText>,
}

impl EntryJson {
    /// The offset behind its last record.
    pub(super) fn end_offset(&self) -> Offset {
        self.offset + Offset::from(self.records)
    }

    /// Whether a batch of this time and size may belong to the same event, and come before this entry.
    pub(super) fn can_merge_batch(&self, time: Millis, record_count: i64) -> bool {
        let start_time = self.began.map_or(self.time, |start| start.time);
        let is_event = |change: &ChangeDescription| {
            change.action.starts_with("broker.") || is_election(change)
        };
        self.effects.is_some()
            && start_time - time <= EVENT_GAP_BASE_MS + EVENT_GAP_MS_PER_RECORD * record_count
            && self.changes.iter().all(is_event)
    }

    /// Takes in the entry before this one, if that is a part of the same event: the controller changes the partitions
    /// of a broker in several batches, and the broker in the last one. Returns any other entry.
    pub(super) fn merge_older_entry(&mut self, older_entry: Self) -> Option<Self> {
        let is_part = self.can_merge_batch(older_entry.time, older_entry.records.into())
            && older_entry.records >= SLICE_RECORDS_MIN
            && older_entry.changes.iter().all(is_election)
            && (older_entry.epoch, &older_entry.host) == (self.epoch, &self.host)
            && (
                &older_entry.principal,
                &older_entry.client_id,
                &older_entry.api,
                older_entry.because,
            ) == (&self.principal, &self.client_id, &self.api, self.because);
        let Some(effects) = self.effects.as_mut().filter(|_| is_part) else {
            return Some(older_entry);
        };
        effects.add(older_entry.effects.unwrap_or_default());
        self.changes.extend(older_entry.changes);
        self.summary = effects.summary(&self.changes);
        self.truncate_changes();
        self.began = Some(Stamp { offset: older_entry.offset, time: older_entry.time }.into());
        None
    }

    /// Leaves out all but the first changes that were searched for, and counts the others.
    pub(super) fn truncate_changes(&mut self) {
        if let Some(text) = &self.search_text
            && self.changes.iter().any(|change| text.is_in_change(change))
        {
            self.more += self.changes.extract_if(.., |change| !text.is_in_change(change)).count();
            self.changes.shrink_to_fit();
        }
        if self.changes.len() > CHANGES_MAX {
            self.more += self.changes.drain(CHANGES_MAX..).count();
            self.changes.shrink_to_fit();
        }
    }

    pub(crate) fn new(
        batch: &Batch,
        offset: Offset,
        records: u32,
        (origin, cause): (&RecordOrigin, Option<&'static str>),
        mut changes: Vec<ChangeDescription>,
        effects: Option<PartitionEffects>,
    ) -> Self {
        let summary = effects.as_ref().and_then(|effects| effects.summary(&changes));
        let non_empty = |text: &str| (!text.is_empty()).then(|| text.to_owned());
        let is_request = !matches!(origin.source, ChangeSource::BackgroundTask(_));
        if changes.len() > CHANGES_MAX {
            // The log has the change of a broker after those of its partitions. It must not be cut off.
            changes.sort_by_key(|change| change.action.starts_with("partition."));
        }
        Self {
            offset,
            time: batch.time(),
            epoch: batch.epoch(),
            batch_offset: batch.base_offset(),
            principal: non_empty(&origin.principal),
            client_id: non_empty(&origin.client_id),
            host: non_empty(&origin.host),
            api: api_name(origin.source),
            because: cause,
            summary,
            records,
            can_be_undone: is_request && changes.iter().any(ChangeDescription::can_be_undone),
            changes,
            more: 0,
            began: None,
            effects,
            search_text: None,
        }
    }
}

/// Whether it is one of the changes that follow when a broker goes down or comes back.
fn is_election(change: &ChangeDescription) -> bool {
    ["partition.leader", "partition.isr", "partition.elr"].contains(&change.action)
}

/// The name of the API; `None` for the controller's own work.
pub(crate) fn api_name(source: ChangeSource) -> Option<String> {
    match source {
        ChangeSource::Kafka(api) => Some(format!("{api:?}")),
        ChangeSource::Newer(api) => Some(api.to_string()),
        ChangeSource::Http => Some("HTTP".to_owned()),
        ChangeSource::Command => Some("yakt".to_owned()),
        ChangeSource::BackgroundTask(_) => None,
    }
}

/// The reason for the records of a background task, or for a change of the voters. It is `None` for all other requests.
pub(super) fn change_reason(
    origin: &RecordOrigin,
    batch: &Batch,
    records: &[Record],
    control: &[ControlRecord],
) -> Option<&'static str> {
    let task = match origin.source {
        ChangeSource::BackgroundTask(task) => task,
        _ if batch.is_control() => BackgroundTask::Term,
        _ => return None,
    };
    Some(match task {
        BackgroundTask::Unknown if is_relocation(records) => "upgrade or downgrade of controllers",
        BackgroundTask::Term => match control {
            _ if batch.base_offset() == 0 => "cluster created",
            [] if records.iter().any(|record| matches!(record, Record::FeatureLevel(_))) => {
                "cluster created"
            }
            _ if QuorumTransfer::of(control).is_some() => "migration to Kafka's controllers",
            [] | [ControlRecord::LeaderChange { .. }, ..] => ELECTION,
            _ => "voters or their addresses changed",
        },
        BackgroundTask::Unknown => "periodic task of the controller",
        BackgroundTask::SilentBroker => "session timeout",
        BackgroundTask::CrashedBroker => "connection lost: process ended",
        BackgroundTask::Leaderless => "partitions had no leader",
        BackgroundTask::PreferredLeaders => "preferred leader election",
        BackgroundTask::UncleanElection => "no in-sync replica was left",
        BackgroundTask::ExpiredTokens => "delegation tokens expired",
        BackgroundTask::InternalTopics => "internal topics can have more replicas",
        BackgroundTask::PartitionMoves => "decommission, rebalance or replication factor",
        BackgroundTask::Demotion => "demotion of a broker",
        BackgroundTask::Idle => "periodic no-op record",
    })
}
