//! The cursors of deltas and of `/v1/watch`: what a response gives to its client, and whether one that comes back belongs to
//! this log.
//!
//! An offset alone does not show that, because a recovery uses offsets again. So a cursor is a text that also names the state
//! that the response was made from, by its end offset and epoch. No epoch occurs in two logs. For a reader that does not see
//! everything, a fifth number names its rights.
//!
//! A client can also send a bare offset, which counts only in a log that was never recovered.

use axum::http::{HeaderName, HeaderValue};
use axum::response::Response;
use imbl::Vector;

use crate::feed::PublishedState;
use crate::feed::metadata_log::EpochStart;
use crate::http::auth::reader_rights::ReaderRights;
use yakt_core::base::ids::{Epoch, Offset};

/// The header with the cursor.
const CURSOR: HeaderName = HeaderName::from_static("yakt-cursor");

/// A position in the changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::http) struct DeltaPosition {
    /// The client has the changes below this end offset.
    pub(in crate::http) offset: Offset,
    /// The client has no object that was deleted below this end offset; 0 if `offset` says so already.
    pub(in crate::http) read_start: Offset,
}

impl DeltaPosition {
    /// The position of a client that has all changes and deletions below this end offset.
    pub(in crate::http) fn at_offset(offset: Offset) -> Self {
        Self { offset, read_start: 0 }
    }
}

/// A cursor that a client has sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::http) struct ClientCursor {
    pub(in crate::http) position: DeltaPosition,
    source: CursorSource,
    rights_tag: Option<i64>,
}

/// What a cursor says about the log that it comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CursorSource {
    /// It is a bare offset.
    Unknown,
    /// The log that had this end offset and last epoch.
    State(Offset, Epoch),
}

impl ClientCursor {
    /// Reads a number or an exact cursor.
    pub(in crate::http) fn parse(text: &str) -> Option<Self> {
        if let Ok(number) = text.parse() {
            return Some(Self::from_number(number));
        }
        let numbers: Option<Vec<i64>> = text.split('-').map(|part| part.parse().ok()).collect();
        let mut numbers = numbers?;
        let rights_tag = (numbers.len() > 4).then(|| numbers.remove(4));
        let [offset, read_start, end_offset, epoch]: [i64; 4] = numbers.try_into().ok()?;
        let source = CursorSource::State(end_offset, Epoch::try_from(epoch).ok()?);
        let position = DeltaPosition { offset, read_start };
        (offset.max(read_start) <= end_offset).then_some(Self { position, source, rights_tag })
    }

    /// A negative number is before every record, as 0 is.
    pub(in crate::http) fn from_number(number: i64) -> Self {
        let position = DeltaPosition::at_offset(number.max(0));
        Self { position, source: CursorSource::Unknown, rights_tag: None }
    }

    pub(in crate::http) fn is_exact(self) -> bool {
        matches!(self.source, CursorSource::State(..))
    }

    /// Whether it may have been issued under these rights. Only an exact cursor can deny that.
    pub(in crate::http) fn fits_rights(self, rights: &ReaderRights) -> bool {
        !self.is_exact() || self.rights_tag == rights.tag()
    }

    /// Whether it is a bare offset, and this log was never recovered.
    pub(super) fn is_trusted_offset(self, state: &PublishedState) -> bool {
        self.source == CursorSource::Unknown && state.image.last_recovery_time().is_none()
    }

    /// The end offset that a node must have reached to judge this cursor.
    pub(in crate::http) fn required_offset(self) -> Offset {
        match self.source {
            CursorSource::State(end_offset, _) => end_offset,
            CursorSource::Unknown => self.position.offset,
        }
    }

    /// Whether the client's copy of the state comes from this log. An offset from before a recovery is not enough for that: a
    /// page that ends there leaves out the objects that changed again in the lost part.
    pub(in crate::http) fn is_from_log(self, state: &PublishedState) -> bool {
        self.required_offset() <= state.image.end_offset()
            && match self.source {
                CursorSource::Unknown => self.position.offset == 0 || self.is_trusted_offset(state),
                CursorSource::State(end_offset, epoch) => state.log.holds(end_offset, epoch),
            }
    }
}

/// Makes the cursors for positions up to the end of a state.
#[derive(Clone)]
pub(in crate::http) struct CursorWriter {
    epoch_starts: Vector<EpochStart>,
    rights_tag: Option<i64>,
}

impl CursorWriter {
    pub(in crate::http) fn new(state: &PublishedState) -> Self {
        Self { epoch_starts: state.log.epochs().clone(), rights_tag: None }
    }

    /// A writer for a reader whose rights have this tag.
    pub(in crate::http) fn with_rights_tag(self, rights_tag: Option<i64>) -> Self {
        Self { rights_tag, ..self }
    }

    /// The cursor of a response that was made from the state with this end offset.
    pub(in crate::http) fn text(&self, position: DeltaPosition, end_offset: Offset) -> String {
        let start = self.epoch_starts.iter().rfind(|start| start.offset < end_offset);
        self.text_in_epoch(position, end_offset, start.map_or(0, |start| start.epoch))
    }

    /// Works like `text`, but for a state with this last epoch.
    pub(in crate::http) fn text_in_epoch(
        &self,
        position: DeltaPosition,
        end_offset: Offset,
        epoch: Epoch,
    ) -> String {
        let rights = self.rights_tag.map(|tag| format!("-{tag}")).unwrap_or_default();
        format!("{}-{}-{end_offset}-{epoch}{rights}", position.offset, position.read_start)
    }
}

/// Puts a cursor into the headers of a response.
pub(in crate::http) fn set_cursor_header(response: &mut Response, cursor: &str) {
    let value = HeaderValue::from_str(cursor).expect("a cursor has only digits and hyphens");
    response.headers_mut().insert(CURSOR, value);
}
