//! Groups the log by origin: consecutive records with the same origin are one entry.

use anyhow::Result;
use serde_json::Value;

use super::audit_entry::{ELECTION, EntryJson, change_reason};
use super::change_filter::ChangeFilter;
use super::committed_log::CommittedLog;
use super::event_summary::PartitionEffects;
use crate::controller::{BackgroundTask, ChangeSource, RecordOrigin, change_author};
use crate::describe;
use crate::describe::{ChangeDescription, PreviousState, ResourceNames};
use crate::feed::record_origin::LoggedBatch;
use crate::ids::{BrokerId, Offset};
use crate::image::Image;
use crate::records::Record;
use crate::records::control::ControlRecord;

impl CommittedLog {
    /// The entries of a batch that match the filter, in the order of the log.
    pub(crate) fn matching_entries(
        &self,
        logged_batch: &LoggedBatch,
        filter: &ChangeFilter,
    ) -> Result<Vec<EntryJson>> {
        let mut entries = batch_audit_entries(logged_batch, &self.resource_names, filter, None)?;
        for entry in entries.iter_mut().filter(|entry| entry.because == Some(ELECTION)) {
            let leaders = self.leader_at(entry.offset - 1).zip(self.leader_at(entry.offset));
            entry.because = Some(match leaders {
                Some((old_leader, leader)) if old_leader != leader => "controller failover",
                Some(_) => "same controller elected again",
                None => ELECTION,
            });
        }
        Ok(entries)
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
    names: &ResourceNames,
    filter: &ChangeFilter,
    image_before: Option<&Image>,
) -> Result<Vec<EntryJson>> {
    let mut entries = Vec::new();
    let is_selected = |origin: &RecordOrigin| filter.matches_origin(origin);
    describe_by_origin(
        logged_batch,
        names,
        image_before,
        is_selected,
        |OriginChanges { offset, record_count: count, origin, reason, records, mut changes }| {
            changes.retain(|change| filter.matches_change(origin, change));
            if !changes.is_empty() {
                let effects =
                    (!filter.selects_resource()).then(|| PartitionEffects::from_records(records));
                entries.push(EntryJson::new(
                    &logged_batch.batch,
                    offset,
                    count,
                    (origin, reason),
                    changes,
                    effects,
                ));
            }
        },
    )?;
    if logged_batch.origins.is_empty() {
        entries.iter_mut().for_each(|entry| entry.because = None);
    }
    entries.retain(|entry| filter.matches_entry(entry));
    Ok(entries)
}

/// The consecutive records of one origin.
pub(super) struct OriginChanges<'a> {
    offset: Offset,
    /// Number of records, with control records.
    record_count: u32,
    records: &'a [Record],
    reason: Option<&'static str>,
    pub(super) origin: &'a RecordOrigin,
    pub(super) changes: Vec<ChangeDescription>,
}

/// Describes the records of each wanted origin of a batch.
pub(super) fn describe_by_origin(
    logged_batch: &LoggedBatch,
    names: &ResourceNames,
    image_before: Option<&Image>,
    is_selected: impl Fn(&RecordOrigin) -> bool,
    mut visit: impl FnMut(OriginChanges<'_>),
) -> Result<()> {
    let LoggedBatch { batch, origins, .. } = logged_batch;
    // Apache's logs do not have origins.
    let unknown_origin = origins.is_empty().then(|| {
        let count = u32::try_from(batch.record_count()).unwrap_or(0);
        [(count, RecordOrigin::background_task(BackgroundTask::Unknown))]
    });
    let origins = unknown_origin.as_ref().map_or(origins.as_slice(), |origin| origin.as_slice());
    if !origins.iter().any(|(_, origin)| is_selected(origin)) {
        return Ok(());
    }
    let records = batch.decode()?;
    let control = batch.decode_control()?;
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
        let mut changes = describe::describe_quorum_changes(&control, old_voters);
        // The registration of a broker with many partitions takes several entries, and its epoch is as old as
        // the first of them.
        let is_http = matches!(origin.source, ChangeSource::Http);
        let since_offset = if is_http { first_offset } else { 0 };
        changes.extend(describe::describe_changes_by(
            change_author(origin),
            since_offset,
            origin_records,
            names,
            previous_state.as_mut(),
        ));
        if is_selected(origin) {
            visit(OriginChanges {
                offset: first_offset,
                record_count: *count,
                records: origin_records,
                reason: change_reason(origin, batch, origin_records, &control),
                origin,
                changes,
            });
        }
    }
    Ok(())
}

/// The entries of a batch, in the format of `/v1/audit`.
pub fn audit_entries(logged_batch: &LoggedBatch, names: &ResourceNames) -> Result<Vec<Value>> {
    matching_audit_entries(logged_batch, names, &ChangeFilter::default(), None)
}

/// Works like `audit_entries`, but with a filter, and with old values if the state before the batch is given.
pub(crate) fn matching_audit_entries(
    logged_batch: &LoggedBatch,
    names: &ResourceNames,
    filter: &ChangeFilter,
    image_before: Option<&Image>,
) -> Result<Vec<Value>> {
    let entries = batch_audit_entries(logged_batch, names, filter, image_before)?;
    entries.into_iter().map(|entry| Ok(serde_json::to_value(entry)?)).collect()
}
