//! What each part of the log contains: origins, actions, topics, and the number of changes. A search skips the parts
//! that cannot match, such as those with a million new partitions or a day of no-op records. A part is indexed when a
//! request first needs it, and never changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use anyhow::{Context, Result};

use super::change_filter::ChangeFilter;
use super::committed_log::CommittedLog;
use super::group_by_origin::{OriginChanges, describe_by_origin};
use crate::controller::RecordOrigin;
use yakt_core::base::ids::{Millis, Offset};
use yakt_core::base::locks::lock;
use yakt_core::describe::ChangeDescription;

/// Approximate size of a part.
pub(super) const PART_BYTES: u64 = 1024 * 1024;
/// Most parts that one request indexes.
const INDEXED_MAX: usize = 256;
/// Most parts that one request searches.
const SEARCHED_MAX: usize = 128;
/// Most memory of the index, approximately. The oldest parts are removed first.
const INDEX_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Most origins that a part names. With more, it may match any origin.
const ORIGINS_MAX: usize = 32;

/// How much of the log one request has read. At the limits it ends, and says where to continue.
#[derive(Default)]
pub(super) struct ReadBudget {
    indexed_part_count: usize,
    searched_part_count: usize,
}

impl ReadBudget {
    pub(super) fn has_budget_left(&self) -> bool {
        self.indexed_part_count < INDEXED_MAX && self.searched_part_count < SEARCHED_MAX
    }

    pub(super) fn record_search(&mut self) {
        self.searched_part_count += 1;
    }
}

/// The indexed parts by their first offset. They do not overlap. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct LogIndex(Arc<Mutex<BTreeMap<Offset, Arc<LogPart>>>>);

/// Whole batches of the log.
pub(super) struct LogPart {
    pub(super) start_offset: Offset,
    pub(super) end_offset: Offset,
    /// Its entries without a filter.
    pub(super) change_counts: ChangeCounts,
    origins: Vec<RecordOrigin>,
    /// The topics of each action. An empty name stands for changes of other resources.
    topics_by_action: BTreeMap<&'static str, Vec<Box<str>>>,
    /// Whether a change has an id in place of its topic. Every search reads such a part, and warns of it.
    has_unknown_names: bool,
    memory_bytes: usize,
}

/// Numbers of entries by time and by kind of object, which is the first word of an action.
#[derive(Default)]
pub(super) struct ChangeCounts(BTreeMap<(Millis, &'static str), u32>);

impl ChangeCounts {
    /// Counts an entry with these changes.
    pub(super) fn add<'a>(
        &mut self,
        time: Millis,
        changes: impl Iterator<Item = &'a ChangeDescription>,
    ) {
        let kinds: BTreeSet<_> =
            changes.filter_map(|change| change.action.split('.').next()).collect();
        kinds.into_iter().for_each(|kind| *self.0.entry((time, kind)).or_default() += 1);
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (Millis, &'static str, u32)> {
        self.0.iter().map(|((time, kind), count)| (*time, *kind, *count))
    }
}

impl LogIndex {
    /// The part with this offset, if it is indexed.
    pub(super) fn cached_part(&self, log: &CommittedLog, offset: Offset) -> Option<Arc<LogPart>> {
        let parts = lock(&self.0);
        let (_, part) = parts.range(..=offset).next_back()?;
        (part.start_offset >= log.first_offset() && offset < part.end_offset)
            .then(|| Arc::clone(part))
    }

    /// The part with the last record before `to`. Blocks, also while another request indexes a part: that is mostly the
    /// same one.
    pub(super) fn part_before(
        &self,
        log: &CommittedLog,
        to: Offset,
        budget: &mut ReadBudget,
    ) -> Result<Arc<LogPart>> {
        let mut parts = lock(&self.0);
        *parts = parts.split_off(&log.first_offset());
        let previous_part = parts.range(..to).next_back().map(|(_, part)| part);
        if let Some(part) = previous_part.filter(|part| part.end_offset >= to) {
            return Ok(Arc::clone(part));
        }
        let full_start = log.offset_before(to, PART_BYTES);
        let gap_from = previous_part.map_or_else(|| log.first_offset(), |part| part.end_offset);
        let part = Arc::new(LogPart::read(log, full_start.max(gap_from), to)?);
        budget.indexed_part_count += 1;
        // The short end of the log is read again next time. Otherwise each request would add a part.
        if full_start > gap_from || parts.contains_key(&part.end_offset) {
            parts.insert(part.start_offset, Arc::clone(&part));
            let mut bytes: usize = parts.values().map(|part| part.memory_bytes).sum();
            while bytes > INDEX_BYTES_MAX
                && let Some((_, oldest_part)) = parts.pop_first()
            {
                bytes -= oldest_part.memory_bytes;
            }
        }
        Ok(part)
    }
}

impl LogPart {
    fn read(log: &CommittedLog, from: Offset, to: Offset) -> Result<Self> {
        let batches = log.read_batches(from, to)?;
        let ends = batches.first().zip(batches.last());
        let (first_batch, last_batch) =
            ends.with_context(|| format!("the log has no batch at offset {from}"))?;
        let mut counts = ChangeCounts::default();
        let mut origins = Vec::new();
        let mut topics: BTreeMap<_, BTreeSet<Box<str>>> = BTreeMap::new();
        let default_filter = ChangeFilter::default();
        let mut has_unknown_names = false;
        for logged_batch in &batches {
            let add = |OriginChanges { head, changes, .. }: OriginChanges<'_>| {
                let origin = &head.origin;
                counts.add(
                    logged_batch.batch.time(),
                    changes.iter().filter(|change| {
                        default_filter.select_change(origin, head.offset, change).is_some()
                    }),
                );
                if origins.len() <= ORIGINS_MAX && !origins.contains(origin) {
                    origins.push(origin.clone());
                }
                for change in changes {
                    let topic = change.topic.unwrap_or_default();
                    topics.entry(change.action).or_default().insert(topic.into());
                }
            };
            has_unknown_names |= describe_by_origin(
                logged_batch,
                log,
                None,
                |origin| default_filter.matches_origin(origin),
                add,
            )?;
        }
        /// What a count, a name or an origin takes beside its text.
        const ITEM_BYTES: usize = 48;
        let names = topics.values().flatten().map(|name| name.len());
        let callers = origins
            .iter()
            .map(|origin| origin.principal.len() + origin.client_id.len() + origin.host.len());
        let texts: usize = names.chain(callers).map(|bytes| bytes + ITEM_BYTES).sum();
        Ok(Self {
            start_offset: first_batch.batch.base_offset(),
            end_offset: last_batch.batch.next_offset(),
            memory_bytes: size_of::<Self>() + texts + counts.0.len() * ITEM_BYTES,
            change_counts: counts,
            origins,
            has_unknown_names,
            topics_by_action: topics
                .into_iter()
                .map(|(action, names)| (action, Vec::from_iter(names)))
                .collect(),
        })
    }

    /// False if it has no entry for this filter.
    pub(super) fn may_match(&self, filter: &ChangeFilter) -> bool {
        (self.origins.len() > ORIGINS_MAX
            || self.origins.iter().any(|origin| filter.matches_origin(origin)))
            && (self.has_unknown_names
                || self
                    .topics_by_action
                    .iter()
                    .any(|(action, topics)| filter.may_match(action, topics)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::feed::PublishedState;
    use crate::feed::metadata_log::MetadataLog;
    use crate::feed::metadata_log::tests::Store;
    use yakt_core::records::ConfigRecord;
    use yakt_core::records::batch::Batch;

    /// A log with this many batches. Each changes the configuration of the topic `tOFFSET`, and a part has about thirty of them.
    fn test_log(batches: Offset) -> CommittedLog {
        let value = "a".repeat(30_000);
        let batch = |offset: Offset| {
            let resource_name = format!("t{offset}");
            let name = "b".to_owned();
            let value = Some(value.clone());
            let record = ConfigRecord { resource_type: 2, resource_name, name, value };
            Batch::build(offset, 1, offset, 30, &[record.into()]).unwrap()
        };
        let store = Store((0..batches).map(batch).collect());
        CommittedLog::from_state(&PublishedState {
            log: MetadataLog::new(batches, [], Arc::new(store)),
            ..PublishedState::default()
        })
        .unwrap_or_else(|_| panic!("it has a log"))
    }

    /// The parts from the end of the log to its beginning, and how many of them had to be read.
    fn read_parts(
        index: &LogIndex,
        log: &CommittedLog,
        mut to: Offset,
    ) -> (Vec<Arc<LogPart>>, usize) {
        let mut log_parts = Vec::new();
        let mut budget = ReadBudget::default();
        while to > 0 {
            let part = index.part_before(log, to, &mut budget).unwrap();
            assert!((part.start_offset..part.end_offset).contains(&(to - 1)));
            to = part.start_offset;
            log_parts.push(part);
        }
        (log_parts, budget.indexed_part_count)
    }

    #[test]
    fn each_batch_is_indexed_exactly_once() {
        let index = LogIndex::default();
        for (end, to) in
            [(20, 20), (45, 45), (46, 46), (170, 100), (170, 170), (171, 171), (220, 220)]
        {
            let (log_parts, _) = read_parts(&index, &test_log(end), to);
            let counts = log_parts.iter().flat_map(|part| part.change_counts.iter());
            // The time of a batch is its offset.
            let sum: u32 = counts.filter(|(time, ..)| *time < to).map(|(.., count)| count).sum();
            assert_eq!(i64::from(sum), to, "up to {to} of {end}");
        }
        let (log_parts, indexed_count) = read_parts(&index, &test_log(221), 221);
        assert!(
            log_parts.len() > 5 && indexed_count == 1,
            "{indexed_count} of {} parts were read",
            log_parts.len()
        );
    }

    #[test]
    fn index_skips_log_ranges_that_cannot_match_filter() {
        let (log_parts, _) = read_parts(&LogIndex::default(), &test_log(100), 100);
        for (query, expected) in [
            (serde_json::json!({}), log_parts.len()),
            (serde_json::json!({"topic": "t50"}), 1),
            (serde_json::json!({"topic": "*T50*", "action": "broker,config"}), 1),
            (serde_json::json!({"topic": "t50", "action": "topic"}), 0),
            (serde_json::json!({"principal": "User:alice"}), 0),
        ] {
            let filter: ChangeFilter = serde_json::from_value(query.clone()).unwrap();
            assert_eq!(
                log_parts.iter().filter(|part| part.may_match(&filter)).count(),
                expected,
                "{query}"
            );
        }
    }
}
