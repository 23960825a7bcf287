//! The state that results from the committed entries; it is the same on every node.

use super::log::offset_index::OffsetIndex;
use super::skip_stale_batches::StaleBatchFence;
use crate::quorum::openraft_types::{LogId, StoredMembership};
use yakt_core::base::ids::Offset;
use yakt_core::image::Image;

/// The state after one entry. A clone is O(1).
#[derive(Clone, Default)]
pub(crate) struct AppliedState {
    pub(crate) last_applied_id: Option<LogId>,
    pub(crate) membership: StoredMembership,
    pub(crate) image: Image,
    pub(crate) stale_batch_fence: StaleBatchFence,
    pub(crate) offset_index: OffsetIndex,
}

impl AppliedState {
    /// Offset of the next record.
    pub(crate) fn end_offset(&self) -> Offset {
        self.image.end_offset()
    }
}
