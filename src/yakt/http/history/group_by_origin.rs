//! Groups the log by origin: consecutive records with the same origin are one entry.

use std::borrow::Cow;

use anyhow::Result;
use serde_json::Value;

use super::audit_entry::{ELECTION, EntryJson, change_reason};
use super::change_filter::ChangeFilter;
use super::committed_log::CommittedLog;
use super::event_summary::PartitionEffects;
use crate::controller::{BackgroundTask, ChangeSource, RecordOrigin, change_author};
use crate::feed::record_origin::LoggedBatch;
use yakt_core::base::ids::{BrokerId, Offset};
use yakt_core::describe;
use yakt_core::describe::resource_names::NameSource;
use yakt_core::describe::{ChangeDescription, PreviousState};
use yakt_core::image::Image;
use yakt_core::records::Record;
use yakt_core::records::batch::Batch;
use yakt_core::records::control::ControlRecord;

impl CommittedLog {
    /// The entries of a batch that match the filter, in the order of the log.
    pub(crate) fn matching_entries(
        &self,
        logged_batch: &LoggedBatch,
        filter: &ChangeFilter,
    ) -> Result<Vec<EntryJson>> {
        let mut entries = batch_audit_entries(logged_batch, self, filter, None)?;
        for entry in &mut entries {
            entry.because = self.refine_reason(entry.because, entry.offset);
        }
        Ok(entries)
    }

    /// The reason for the entry at this offset. That of an election says whether the leader has changed.
    pub(super) fn refine_reason(
        &self,
        reason: Option<&'static str>,
        offset: Offset,
    ) -> Option<&'static str> {
        if reason != Some(ELECTION) {
            return reason;
        }
        Some(match self.leader_at(offset - 1).zip(self.leader_at(offset)) {
            Some((old_leader, leader)) if old_leader != leader => "controller failover",
            Some(_) => "same controller elected again",
            None => ELECTION,
        })
    }

    /// The controller that has written this offset, if the log still has the first record of its epoch, which names it.
    fn leader_at(&self, offset: Offset) -> Option<BrokerId> {
        let batch_at = |offset: Offset| {
            let offset = Some(offset).filter(|offset| *offset >= self.first_offset())?;
            Some(self.read_batches_with_limit(offset, offset + 1, 1).ok()?.pop()?.batch)
        };
        let first_batch = batch_at(self.epoch_start(batch_at(offset)?.epoch())?)?;
        first_batch.decode_control().ok()?.iter().find_map(|record| match record {
            ControlRecord::LeaderChange { leader, .. } => Some(*leader),
            _ => None,
        })
    }
}

/// The audit entries of a batch; with old values if the state before the batch is given.
pub(super) fn batch_audit_entries(
    logged_batch: &LoggedBatch,
    names: &impl NameSource,
    filter: &ChangeFilter,
    image_before: Option<&Image>,
) -> Result<Vec<EntryJson>> {
    let mut entries = Vec::new();
    let is_selected = |origin: &RecordOrigin| filter.matches_origin(origin);
    let add = |OriginChanges { head, records, changes }: OriginChanges<'_>| {
        let select = |change: ChangeDescription| {
            Some(match filter.select_change(&head.origin, head.offset, &change)? {
                Cow::Owned(part) => part,
                Cow::Borrowed(_) => change,
            })
        };
        let changes = changes.into_iter().filter_map(select).collect();
        let effects = || PartitionEffects::from_records(records);
        entries.extend(head.to_entry(&logged_batch.batch, changes, filter, effects));
    };
    describe_by_origin(logged_batch, names, image_before, is_selected, add)?;
    Ok(entries)
}

/// The consecutive records of one origin.
pub(super) struct OriginChanges<'a> {
    pub(super) head: EntryHead,
    pub(super) records: &'a [Record],
    pub(super) changes: Vec<ChangeDescription>,
}

/// What an entry has whatever the filter is.
pub(super) struct EntryHead {
    pub(super) offset: Offset,
    /// Number of records, with control records.
    record_count: u32,
    pub(super) origin: RecordOrigin,
    pub(super) reason: Option<&'static str>,
}

impl EntryHead {
    /// The offset behind its last record.
    pub(super) fn end_offset(&self) -> Offset {
        self.offset + Offset::from(self.record_count)
    }

    /// The entry with the `changes` that a filter has selected, if it matches as a whole.
    pub(super) fn to_entry(
        &self,
        batch: &Batch,
        changes: Vec<ChangeDescription>,
        filter: &ChangeFilter,
        effects: impl FnOnce() -> PartitionEffects,
    ) -> Option<EntryJson> {
        if changes.is_empty() {
            return None;
        }
        let rights = filter.rights();
        // The effects count the partitions of all topics.
        let effects = (!filter.selects_resource() && rights.describes_cluster()).then(effects);
        let cause = match rights.describes_cluster() {
            true => (&self.origin, self.reason),
            false => (&RecordOrigin::background_task(BackgroundTask::Unknown), None),
        };
        let entry = EntryJson::new(batch, self.offset, self.record_count, cause, changes, effects);
        filter.select_entry(entry)
    }
}

/// Describes the records of each wanted origin of a batch. Returns whether a name is unknown.
pub(super) fn describe_by_origin(
    logged_batch: &LoggedBatch,
    names: &impl NameSource,
    image_before: Option<&Image>,
    is_selected: impl Fn(&RecordOrigin) -> bool,
    mut visit: impl FnMut(OriginChanges<'_>),
) -> Result<bool> {
    let LoggedBatch { batch, origins, .. } = logged_batch;
    // Apache's logs do not have origins.
    let unknown_origin = origins.is_empty().then(|| {
        let count = u32::try_from(batch.record_count()).unwrap_or(0);
        [(count, RecordOrigin::background_task(BackgroundTask::Unknown))]
    });
    let origins = unknown_origin.as_ref().map_or(origins.as_slice(), |origin| origin.as_slice());
    if !origins.iter().any(|(_, origin)| is_selected(origin)) {
        return Ok(false);
    }
    let records = batch.decode()?;
    let control = batch.decode_control()?;
    let (names, has_unknown_names) = names.names_for(batch, &records, image_before)?;
    let mut previous_state = image_before.map(PreviousState::new);
    let old_voters = image_before.map_or(&[][..], |image| &image.features().voters()[..]);
    let mut remaining_records = &*records;
    let mut offset = batch.base_offset();
    for (count, origin) in origins {
        let origin_records = remaining_records.get(..*count as usize).unwrap_or(remaining_records);
        remaining_records = remaining_records.get(origin_records.len()..).unwrap_or_default();
        let first_offset = offset;
        offset += i64::from(*count);
        if !is_selected(origin) && previous_state.is_none() {
            continue;
        }
        let mut changes = describe::describe_control_records(&control, old_voters);
        // The registration of a broker with many partitions takes several entries, and its epoch is as old as
        // the first of them.
        let is_http = matches!(origin.source, ChangeSource::Http);
        let since_offset = if is_http { first_offset } else { 0 };
        changes.extend(describe::describe_changes(
            change_author(origin),
            since_offset,
            origin_records,
            &names,
            previous_state.as_mut(),
        ));
        if is_selected(origin) {
            let reason = change_reason(origin, batch, origin_records, &control);
            let head = EntryHead {
                offset: first_offset,
                record_count: *count,
                origin: origin.clone(),
                reason: reason.filter(|_| unknown_origin.is_none()),
            };
            visit(OriginChanges { head, records: origin_records, changes });
        }
    }
    Ok(has_unknown_names)
}

/// The entries of a batch that the filter selects, in the format of `/v1/audit`. They have old values if the state before the batch is given.
pub(crate) fn audit_entries(
    logged_batch: &LoggedBatch,
    names: &impl NameSource,
    filter: &ChangeFilter,
    image_before: Option<&Image>,
) -> Result<Vec<Value>> {
    let entries = batch_audit_entries(logged_batch, names, filter, image_before)?;
    entries.into_iter().map(|entry| Ok(serde_json::to_value(entry)?)).collect()
}
