//! Finds the changes of one response of `/v1/deltas`, and where the next one begins.

use std::iter;

use super::cursor::DeltaPosition;
use super::poll_scheduler::{PollScheduler, SHORT_SEARCH_MAX, SHORT_SELECTION_MAX};
use super::{CHANGES_MAX, DeltaCursor, Since};
use crate::http::auth::reader_rights::ReaderRights;
use crate::http::auth::visible_changes::SELECTED_ITEMS_MAX;
use crate::http::response::{HttpError, end_stamp};
use yakt_core::base::ids::{Offset, Stamp};
use yakt_core::image::{ChangedObject, Image, ObjectChange, ObjectKinds, SelectedChanges};

/// After more deletions between two pages, a reader of the full state has to start again.
pub(super) const DELETIONS_BETWEEN_PAGES: usize = 1_000;

/// [`DeltaPage::new`], on another thread if it may take long.
pub(super) async fn compute_delta_page(
    scheduler: &PollScheduler,
    image: Image,
    rights: ReaderRights,
    cursor: DeltaCursor,
    kinds: ObjectKinds,
    limit: usize,
) -> Result<(Image, DeltaPage), HttpError> {
    let (start, kinds) = (Since::new(&image, cursor)?, rights.visible_kinds(kinds));
    let selection = rights.select_changes(&image, start.after_offset, SHORT_SELECTION_MAX);
    let selected_kinds = ObjectKinds::TOPIC | ObjectKinds::PARTITION | ObjectKinds::CONFIG;
    let other_kinds = if selection.is_some() { kinds.without(selected_kinds) } else { kinds };
    let searched_kinds =
        if rights.depends_on_acls() { other_kinds | ObjectKinds::ACL } else { other_kinds };
    let is_short =
        image.has_few_changes_since(start.after_offset, searched_kinds, SHORT_SEARCH_MAX)
            && (start.is_full_state || !start.for_reader(&image, &rights).is_full_state);
    let search = move || {
        let reader_start = start.for_reader(&image, &rights);
        let select =
            || rights.select_changes(&image, reader_start.after_offset, SELECTED_ITEMS_MAX);
        let selection = selection.filter(|_| reader_start.after_offset == start.after_offset);
        let selection = if is_short { selection } else { selection.or_else(select) };
        let page = DeltaPage::new(&image, rights, reader_start, kinds, selection, limit);
        (image, page)
    };
    scheduler.run_search(is_short, search).await
}

/// The changes in a response.
pub(super) struct DeltaPage {
    pub(super) rights: ReaderRights,
    pub(super) start: Since,
    kinds: ObjectKinds,
    /// `None`: all objects are searched.
    selection: Option<SelectedChanges>,
    /// Number of changes, in order.
    pub(super) change_count: usize,
    /// The state that the response covers.
    pub(super) end_stamp: Stamp,
    /// See [`DeltaPosition::read_start`].
    read_start: Offset,
}

impl DeltaPage {
    /// About `limit` changes. Those of one record stay together.
    pub(super) fn new(
        image: &Image,
        rights: ReaderRights,
        start: Since,
        kinds: ObjectKinds,
        selection: Option<SelectedChanges>,
        limit: usize,
    ) -> Self {
        let (mut end_stamp, mut change_count, mut read_start) = (end_stamp(image), 0, 0);
        let (mut last_offset, mut newest_stamp) = (Offset::MAX, None);
        for ObjectChange { stamp, .. } in changes_from(image, start, kinds, selection.as_ref())
            .filter(rights.object_filter(start.is_full_state))
        {
            if let Some(Stamp { time, .. }) = newest_stamp.filter(|_| stamp.offset > last_offset) {
                end_stamp = Stamp { offset: last_offset + 1, time };
                break;
            }
            newest_stamp = newest_stamp.max(Some(stamp));
            change_count += 1;
            if change_count == limit {
                (last_offset, read_start) = if start.is_full_state {
                    end_of_first_page(image, &rights, stamp.offset, limit)
                } else {
                    (stamp.offset, start.deleted_after + 1)
                };
            }
        }
        Self { rights, start, kinds, selection, change_count, end_stamp, read_start }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.change_count == 0 && !self.start.is_full_state
    }

    /// Where the next page begins.
    pub(super) fn end_position(&self) -> DeltaPosition {
        let offset = self.end_stamp.offset;
        DeltaPosition {
            offset,
            read_start: if offset < self.read_start { self.read_start } else { 0 },
        }
    }

    /// The changes in the response, with `None` for each that is left out. They are found while they are sent, because a
    /// slow reader would hold a list of them for long.
    pub(super) fn changes<'a>(
        &'a self,
        image: &'a Image,
    ) -> impl Iterator<Item = Option<ObjectChange<'a>>> {
        let (mut is_visible, mut remaining_count) =
            (self.rights.object_filter(self.start.is_full_state), self.change_count);
        let mut changes = changes_from(image, self.start, self.kinds, self.selection.as_ref());
        iter::from_fn(move || {
            let change = (remaining_count > 0)
                .then(|| changes.next())?
                .map(|it| Some(it).filter(&mut is_visible))?;
            remaining_count -= usize::from(change.is_some());
            Some(change)
        })
    }
}

/// All changes from this start on, in order.
fn changes_from<'a>(
    image: &'a Image,
    start: Since,
    kinds: ObjectKinds,
    selection: Option<&'a SelectedChanges>,
) -> impl Iterator<Item = ObjectChange<'a>> {
    let deleted_after = (!start.is_full_state).then_some(start.deleted_after);
    let changes =
        image.selected_changes_in_order(start.after_offset, kinds, deleted_after, selection);
    // The tombstone of a broker reports its end. A replaced incarnation is not a change here.
    changes.filter(|change| !matches!(change.what, ChangedObject::Closed(..)))
}

/// The last offset of the first page of a full state that has its `limit` changes at `offset`, and the start of the read.
///
/// The next request must not need a tombstone that is gone, nor seem older than the caller's rights. So its cursor says when
/// the read began. A caller without a limit may continue with a bare offset, so its page has all changes up to the oldest
/// tombstones, and up to the last change of the rights.
fn end_of_first_page(
    image: &Image,
    rights: &ReaderRights,
    offset: Offset,
    limit: usize,
) -> (Offset, Offset) {
    let complete_since =
        stable_complete_since(image).max(rights.last_change_after(image, -1).unwrap_or(-1));
    if offset < complete_since && limit < CHANGES_MAX {
        (offset, image.end_offset())
    } else {
        (offset.max(complete_since), 0)
    }
}

/// The offset from which differences will still be complete after [`DELETIONS_BETWEEN_PAGES`] more deletions.
/// Each of them may displace the oldest tombstone.
fn stable_complete_since(image: &Image) -> Offset {
    let complete_since = image.complete_since();
    if complete_since < 0 {
        return complete_since;
    }
    let oldest_deletions =
        image.deleted_since(complete_since, ObjectKinds::ALL).take(DELETIONS_BETWEEN_PAGES);
    oldest_deletions.last().map_or(complete_since, |change| change.stamp.offset)
}
