//! Whether the client of a stream still has the rights under which it got its earlier events.

use crate::http::auth::reader_rights::{ChangeReader, ReaderRights};
use crate::http::v1::deltas::cursor::ClientCursor;
use yakt_core::base::ids::Offset;
use yakt_core::image::Image;

/// The client of a stream, and its rights at the last check.
pub(super) struct StreamRights {
    client: ChangeReader,
    tag: Option<i64>,
    checked_end_offset: Offset,
}

impl StreamRights {
    /// For a stream that begins with these rights, in this state.
    pub(super) fn new(client: ChangeReader, rights: &ReaderRights, image: &Image) -> Self {
        Self { client, tag: rights.tag(), checked_end_offset: image.end_offset() }
    }

    /// The rights in the newest state; `None`: they have changed, or the login has ended.
    pub(super) fn check(&mut self) -> Option<ReaderRights> {
        let (rights, end_offset) = self.client.current_rights().ok()?;
        let is_unchanged = rights.are_unchanged_since(self.checked_end_offset, self.tag);
        self.checked_end_offset = end_offset;
        is_unchanged.then_some(rights)
    }
}

/// Whether a client that has the events up to this cursor got them under these rights.
pub(super) fn may_resume_at(cursor: ClientCursor, rights: &ReaderRights, image: &Image) -> bool {
    let after_offset = cursor.position.offset - 1;
    // Without its tombstone, only the tag shows that an ACL was deleted.
    let is_known =
        rights.sees_everything() || cursor.is_exact() || after_offset >= image.complete_since();
    let has_no_events = after_offset < 0;
    has_no_events
        || (is_known
            && cursor.fits_rights(rights)
            && rights.last_change_after(image, after_offset).is_none())
}
