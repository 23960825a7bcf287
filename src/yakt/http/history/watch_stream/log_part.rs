//! A part of the log, described once for all streams. The filter of each stream selects from these descriptions.

use std::sync::Mutex;

use anyhow::{Result, ensure};
use bytes::Bytes;

use super::{EventIds, encode_event};
use crate::http::history::audit_entry::EntryJson;
use crate::http::history::change_filter::ChangeFilter;
use crate::http::history::committed_log::CommittedLog;
use crate::http::history::event_summary::PartitionEffects;
use crate::http::history::group_by_origin::{EntryHead, OriginChanges, describe_by_origin};
use yakt_core::base::ids::Offset;
use yakt_core::base::locks::lock;
use yakt_core::describe::ChangeDescription;
use yakt_core::records::batch::Batch;

/// Bytes of the log to send at a time.
const PART_BYTES: usize = 16 * 1024;
/// Most texts that a part keeps for further streams with the same filter. The longest ones stay.
const TEXTS_MAX: usize = 16;

/// Whole batches of the log.
pub(super) struct DescribedPart {
    /// The position of its streams, which may be inside the first batch.
    pub(super) start_offset: Offset,
    pub(super) end_offset: Offset,
    /// Whether a change shows an id in place of a name.
    pub(super) has_unknown_names: bool,
    batches: Vec<(Batch, Vec<DescribedEntry>)>,
    /// With the filter, and whether the entries are folded.
    texts: Mutex<Vec<(ChangeFilter, bool, Bytes)>>,
}

/// All changes of one origin.
struct DescribedEntry {
    head: EntryHead,
    effects: PartitionEffects,
    changes: Vec<ChangeDescription>,
    /// The positions in `changes` in the order of their topics, and of their keys. One entry can change every topic, and a
    /// stream of one topic must not look at all of them.
    by_topic: Vec<usize>,
    by_key: Vec<usize>,
}

impl DescribedPart {
    /// Reads the part that begins here. Blocks.
    pub(super) fn read(log: &CommittedLog, from: Offset) -> Result<Self> {
        let logged_batches = log.read_batches_with_limit(from, log.end_offset(), PART_BYTES)?;
        ensure!(!logged_batches.is_empty(), "the log from offset {from} on is not available");
        let (batches, texts) = Default::default();
        let mut part =
            Self { start_offset: from, end_offset: from, has_unknown_names: false, batches, texts };
        let any_change = ChangeFilter::default();
        for logged_batch in logged_batches {
            let mut entries = Vec::new();
            let add = |OriginChanges { mut head, records, changes }: OriginChanges<'_>| {
                // The first batch may begin with entries that the streams have.
                if head.end_offset() > from {
                    head.reason = log.refine_reason(head.reason, head.offset);
                    entries.push(DescribedEntry {
                        head,
                        effects: PartitionEffects::from_records(records),
                        by_topic: sorted_positions(&changes, topic_of),
                        by_key: sorted_positions(&changes, key_of),
                        changes,
                    });
                }
            };
            let is_selected = |origin: &_| any_change.matches_origin(origin);
            part.has_unknown_names |=
                describe_by_origin(&logged_batch, log, None, is_selected, add)?;
            part.end_offset = logged_batch.batch.next_offset();
            part.batches.push((logged_batch.batch, entries));
        }
        Ok(part)
    }

    /// The events for a filter.
    pub(super) fn text(&self, filter: &ChangeFilter, folds: bool, ids: &EventIds) -> Bytes {
        let mut texts = lock(&self.texts);
        if let Some((.., text)) = texts.iter().find(|text| (&text.0, text.1) == (filter, folds)) {
            return text.clone();
        }
        let text = self.render_entries(&self.entries(filter, folds), ids);
        if texts.get(TEXTS_MAX - 1).is_none_or(|(.., shortest)| shortest.len() < text.len()) {
            let position = texts.partition_point(|(.., other)| other.len() >= text.len());
            texts.insert(position, (filter.clone(), folds, text.clone()));
            texts.truncate(TEXTS_MAX);
        }
        text
    }

    /// The entries for a filter, as in `/v1/audit`.
    pub(super) fn entries(&self, filter: &ChangeFilter, folds: bool) -> Vec<EntryJson> {
        let mut entries = Vec::new();
        for (batch, described_entries) in &self.batches {
            entries
                .extend(described_entries.iter().filter_map(|entry| entry.select(batch, filter)));
        }
        if folds {
            entries.iter_mut().for_each(EntryJson::truncate_changes);
        }
        entries
    }

    /// The events for entries of this part.
    pub(super) fn render_entries(&self, entries: &[EntryJson], ids: &EventIds) -> Bytes {
        let mut text = Vec::new();
        let mut entries = entries.iter().peekable();
        for (batch, _) in &self.batches {
            let next_offset = batch.next_offset();
            while let Some(entry) = entries.next_if(|entry| entry.offset < next_offset) {
                let is_last = entries.peek().is_none_or(|entry| entry.offset >= next_offset);
                let end_offset = if is_last { next_offset } else { entry.end_offset() };
                let id = ids.in_epoch(end_offset, batch.epoch());
                text.extend_from_slice(&encode_event("change", Some(&id), entry));
            }
        }
        text.into()
    }
}

impl DescribedEntry {
    /// The entry with the changes that match, if there are any.
    fn select(&self, batch: &Batch, filter: &ChangeFilter) -> Option<EntryJson> {
        if !filter.matches_origin(&self.head.origin) {
            return None;
        }
        let EntryHead { origin, offset, .. } = &self.head;
        let select = |position: &usize| {
            Some((*position, filter.select_change(origin, *offset, &self.changes[*position])?))
        };
        let mut changes: Vec<_> = self.candidates(filter).iter().filter_map(select).collect();
        changes.sort_unstable_by_key(|(position, _)| *position);
        let changes = changes.into_iter().map(|(_, change)| change.into_owned());
        self.head.to_entry(batch, changes.collect(), filter, || self.effects.clone())
    }

    /// The positions of the changes whose topic, or whose key, begins as the filter requires.
    fn candidates(&self, filter: &ChangeFilter) -> &[usize] {
        let (topic_prefix, key_prefix) = filter.required_prefixes();
        let of_topic = self.with_prefix(&self.by_topic, topic_of, topic_prefix);
        let of_key = self.with_prefix(&self.by_key, key_of, key_prefix);
        if of_topic.len() < of_key.len() { of_topic } else { of_key }
    }

    fn with_prefix<'a>(&self, positions: &'a [usize], field: Field, prefix: &str) -> &'a [usize] {
        let text = |position: &usize| field(&self.changes[*position]);
        let later = &positions[positions.partition_point(|position| text(position) < prefix)..];
        &later[..later.partition_point(|position| text(position).starts_with(prefix))]
    }
}

type Field = fn(&ChangeDescription) -> &str;

fn topic_of(change: &ChangeDescription) -> &str {
    change.topic.as_deref().unwrap_or_default()
}

fn key_of(change: &ChangeDescription) -> &str {
    &change.key
}

fn sorted_positions(changes: &[ChangeDescription], field: Field) -> Vec<usize> {
    let mut positions: Vec<_> = (0..changes.len()).collect();
    positions.sort_unstable_by_key(|position| field(&changes[*position]));
    positions
}

#[cfg(test)]
mod tests;
