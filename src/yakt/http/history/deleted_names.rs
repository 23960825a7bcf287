//! Finds the names of topics and ACLs whose tombstones are gone, in the stored log and its snapshots.
//!
//! An object that a record refers to was created in the log before it, or is in the last snapshot before it. A search reads
//! the log backwards until it has all names, and ends with that snapshot. It also looks for the names that the batches
//! nearby need, so a reader of the whole log searches at most once for each [`NEARBY_BYTES`], however many objects were
//! deleted. The results are in a cache of limited size.

use std::sync::{Arc, Mutex};

use anyhow::Result;
use rustc_hash::{FxHashMap, FxHashSet};

use super::committed_log::{CommittedLog, READ_BYTES};
use crate::feed::snapshot_file;
use yakt_core::base::ids::Offset;
use yakt_core::base::locks::lock;
use yakt_core::describe::resource_names::{NameSearch, ObjectId, ObjectName};
use yakt_core::records::batch::Batch;

/// A search is also for the batches within so many bytes before and after its own.
const NEARBY_BYTES: usize = 512 * 1024;
/// Most memory of the cache, approximately.
const CACHE_BYTES_MAX: usize = 32 * 1024 * 1024;
/// What an entry of the cache takes beside its name.
const ENTRY_BYTES: usize = 96;

/// The names that searches have found. Clones share them.
#[derive(Clone)]
pub(crate) struct DeletedNames(Arc<Mutex<NameCache>>);

struct NameCache {
    /// `None`: the history does not have this name.
    names: FxHashMap<ObjectId, Option<ObjectName>>,
    bytes: usize,
    bytes_max: usize,
}

impl Default for DeletedNames {
    fn default() -> Self {
        Self::with_limit(CACHE_BYTES_MAX)
    }
}

impl DeletedNames {
    fn with_limit(bytes_max: usize) -> Self {
        Self(Arc::new(Mutex::new(NameCache { names: FxHashMap::default(), bytes: 0, bytes_max })))
    }

    /// Looks for the names that the batch at this offset needs. Blocks, also while another request searches: that is mostly
    /// for the same names.
    pub(super) fn search(
        &self,
        log: &CommittedLog,
        offset: Offset,
        search: &mut NameSearch,
    ) -> Result<()> {
        let mut cache = lock(&self.0);
        search.look_up(|object| cache.names.get(&object)?.clone());
        if search.missing.iter().all(|object| cache.names.contains_key(object)) {
            return Ok(());
        }
        // Half of the cache is free for the results of each search.
        if cache.bytes > cache.bytes_max / 2 {
            (cache.names, cache.bytes) = (FxHashMap::default(), 0);
        }
        let start = log.offset_before(offset, NEARBY_BYTES as u64).min(offset);
        let mut nearby_batches = log.read_batches(start, offset)?;
        nearby_batches.extend(log.read_batches_with_limit(
            offset,
            log.end_offset(),
            NEARBY_BYTES,
        )?);
        let mut wanted = FxHashSet::default();
        for logged_batch in &nearby_batches {
            wanted.extend(logged_batch.batch.decode()?.iter().filter_map(ObjectId::referenced_by));
        }
        let is_deleted = |object| !log.resource_names.knows(object);
        wanted.retain(|object| is_deleted(*object) && !cache.names.contains_key(object));
        let end = nearby_batches.last().map_or(offset, |last| last.batch.next_offset());
        drop(nearby_batches);

        visit_earlier_batches(log, start, end, |batch| {
            for (object, name) in ObjectName::created_in(batch)? {
                search.offer(object, &name);
                // The other names of a snapshot save further passes over it.
                let has_spare_room = cache.bytes < cache.bytes_max / 4;
                if wanted.remove(&object) || (has_spare_room && is_deleted(object)) {
                    cache.insert(object, Some(name));
                }
            }
            Ok(wanted.is_empty())
        })?;
        wanted.into_iter().for_each(|object| cache.insert(object, None));
        Ok(())
    }
}

impl NameCache {
    /// Does nothing if the cache is full, which costs another search later.
    fn insert(&mut self, object: ObjectId, name: Option<ObjectName>) {
        let bytes = ENTRY_BYTES + name.as_ref().map_or(0, ObjectName::heap_bytes);
        if self.bytes + bytes <= self.bytes_max && self.names.insert(object, name).is_none() {
            self.bytes += bytes;
        }
    }
}

/// Visits the batches that may create an object of the records from `start` to `end`, until `is_done` returns true.
fn visit_earlier_batches(
    log: &CommittedLog,
    start: Offset,
    mut end: Offset,
    mut is_done: impl FnMut(&Batch) -> Result<bool>,
) -> Result<()> {
    let snapshots = log.snapshots();
    // The log can begin before its oldest snapshot, which then has the objects that still existed.
    let earlier_count = snapshots.partition_point(|snapshot| snapshot.id().end_offset <= start);
    let mut candidates = snapshots.iter().take(earlier_count.max(1)).rev();
    loop {
        let snapshot = candidates.next();
        let snapshot_end = snapshot.map(|snapshot| snapshot.id().end_offset);
        let floor =
            snapshot_end.filter(|offset| *offset <= start).unwrap_or_else(|| log.first_offset());
        while floor < end {
            let from = log.offset_before(end, READ_BYTES as u64).clamp(floor, end - 1);
            for logged_batch in log.read_batches(from, end)?.iter().rev() {
                if is_done(&logged_batch.batch)? {
                    return Ok(());
                }
            }
            end = from;
        }
        let Some(snapshot) = snapshot else { return Ok(()) };
        let mut visit_snapshot = || -> Result<()> {
            for batch in snapshot_file::read(snapshot.path())? {
                if is_done(&batch?)? {
                    break;
                }
            }
            Ok(())
        };
        match visit_snapshot() {
            Ok(()) => return Ok(()),
            // It was deleted meanwhile, or is damaged. The one before it and the log have the same names.
            Err(error) => tracing::debug!("a snapshot cannot be searched for names: {error:#}"),
        }
    }
}

#[cfg(test)]
mod tests;
