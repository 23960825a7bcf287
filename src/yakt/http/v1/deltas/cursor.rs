//! The cursors of deltas and of `/v1/watch`: what a response gives to its client, and whether one that comes back belongs to
//! this log.
//!
//! An offset alone does not show that, because a recovery uses offsets again. So the *exact* cursor is a text that also names
//! the state that the response was made from, by its end offset and epoch. No epoch occurs in two logs. For a reader
//! that does not see everything, a fifth number names its rights.
//!
//! Clients of earlier releases send a number back. It is the offset, with two exceptions:
//!
//! - For a day after a recovery, the number also names the recovery, and a bare offset counts as one of the lost log.
//! - Between the pages of a full state that is older than the oldest tombstone, the number is negative and also says when
//!   the first page was made: the client needs only the deletions since then.
//!
//! All numbers are exact as floats. An older node answers the first kind with 400, and the second with the full state.

use axum::http::{HeaderName, HeaderValue};
use axum::response::Response;
use imbl::Vector;

use crate::feed::PublishedState;
use crate::feed::metadata_log::EpochStart;
use crate::http::auth::reader_rights::ReaderRights;
use crate::http::response::OFFSET;
use yakt_core::base::ids::{Epoch, Millis, Offset};

/// The header with the exact cursor.
const CURSOR: HeaderName = HeaderName::from_static("yakt-cursor");
/// The numbers after a recovery: this one, plus the tag of the recovery times [`TAG_UNIT`], plus the offset.
const TAGGED_MIN: i64 = 1_000_000_000_000_000;
const TAG_UNIT: i64 = 100_000_000_000;
const TAG_COUNT: i64 = 70_000;
/// A negative number has this many bits for the offset. Above them is the start of the read, in units of [`START_UNIT`].
const OFFSET_BITS: u32 = 32;
const START_UNIT: Offset = 4_096;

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

/// The latest `read_start` that a number can hold, for a read that begins at this end offset.
pub(super) fn read_start_for(end_offset: Offset) -> Offset {
    if end_offset < 1 << OFFSET_BITS { end_offset - end_offset % START_UNIT } else { 0 }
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
    Unknown,
    /// The log after the recovery with this tag.
    Recovery(i64),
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

    /// Reads a number. A negative one that no response has given means the start.
    pub(in crate::http) fn from_number(number: i64) -> Self {
        let mut source = CursorSource::Unknown;
        let position = match number {
            TAGGED_MIN.. => {
                source = CursorSource::Recovery((number - TAGGED_MIN) / TAG_UNIT);
                DeltaPosition::at_offset(number % TAG_UNIT)
            }
            0.. => DeltaPosition::at_offset(number),
            _ => {
                let bits = number.saturating_neg();
                let offset = bits & ((1 << OFFSET_BITS) - 1);
                let read_start = (bits >> OFFSET_BITS) * START_UNIT;
                let is_given = offset < read_start && read_start < 1 << OFFSET_BITS;
                if is_given {
                    DeltaPosition { offset, read_start }
                } else {
                    DeltaPosition::default()
                }
            }
        };
        Self { position, source, rights_tag: None }
    }

    pub(in crate::http) fn is_exact(self) -> bool {
        matches!(self.source, CursorSource::State(..))
    }

    /// Whether it may have been issued under these rights. Only an exact cursor can deny that.
    pub(in crate::http) fn fits_rights(self, rights: &ReaderRights) -> bool {
        !self.is_exact() || self.rights_tag == rights.tag()
    }

    /// Whether it is an offset and nothing else.
    pub(super) fn is_bare_offset(self) -> bool {
        self.source == CursorSource::Unknown && self.position.read_start == 0
    }

    /// The end offset that a node must have reached to judge this cursor.
    pub(in crate::http) fn required_offset(self) -> Offset {
        match self.source {
            CursorSource::State(end_offset, _) => end_offset,
            _ => self.position.offset.max(self.position.read_start),
        }
    }

    /// Whether the client's copy of the state comes from this log. An offset from before a recovery is not enough for that: a
    /// page that ends there leaves out the objects that changed again in the lost part.
    pub(in crate::http) fn is_from_log(self, state: &PublishedState) -> bool {
        self.required_offset() <= state.image.end_offset()
            && match self.source {
                CursorSource::Unknown => state.image.recent_recovery().is_none(),
                CursorSource::Recovery(tag) => {
                    state.image.last_recovery_time().map(recovery_tag) == Some(tag)
                }
                CursorSource::State(end_offset, epoch) => state.log.holds(end_offset, epoch),
            }
    }

    /// Whether the records before this cursor are those of this log, which is enough for a client that reads records.
    pub(in crate::http) fn follows_records_of(self, state: &PublishedState) -> bool {
        let is_before_recovery = state.image.recent_recovery().is_some_and(|recovery| {
            let epoch = state.log.epochs().iter().rfind(|start| start.offset <= recovery.offset);
            epoch.is_some_and(|start| self.position.offset <= start.offset)
        });
        self.is_from_log(state) || (self.source == CursorSource::Unknown && is_before_recovery)
    }
}

fn recovery_tag(time: Millis) -> i64 {
    time.rem_euclid(TAG_COUNT)
}

/// Makes the cursors for positions up to the end of a state.
#[derive(Clone)]
pub(in crate::http) struct CursorWriter {
    epoch_starts: Vector<EpochStart>,
    /// The tag of a recent recovery.
    recovery_tag: Option<i64>,
    rights_tag: Option<i64>,
}

impl CursorWriter {
    pub(in crate::http) fn new(state: &PublishedState) -> Self {
        let recovery_tag = state.image.recent_recovery().map(|stamp| recovery_tag(stamp.time));
        Self { epoch_starts: state.log.epochs().clone(), recovery_tag, rights_tag: None }
    }

    /// A writer for a reader whose rights have this tag.
    pub(in crate::http) fn with_rights_tag(self, rights_tag: Option<i64>) -> Self {
        Self { rights_tag, ..self }
    }

    /// The cursor for clients that send a number back.
    pub(in crate::http) fn number(&self, position: DeltaPosition) -> i64 {
        let DeltaPosition { offset, read_start } = position;
        match self.recovery_tag {
            Some(tag) => TAGGED_MIN + tag * TAG_UNIT + offset,
            None if offset < read_start => -(((read_start / START_UNIT) << OFFSET_BITS) | offset),
            None => offset,
        }
    }

    /// The exact cursor of a response that was made from the state with this end offset.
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

    /// Puts both cursors into the headers of a response with changes.
    pub(in crate::http) fn set_headers(
        &self,
        response: &mut Response,
        position: DeltaPosition,
        end_offset: Offset,
    ) {
        response.headers_mut().insert(OFFSET, self.number(position).into());
        set_cursor_header(response, &self.text(position, end_offset));
    }
}

/// Puts an exact cursor into the headers of a response.
pub(in crate::http) fn set_cursor_header(response: &mut Response, cursor: &str) {
    let value = HeaderValue::from_str(cursor).expect("a cursor has only digits and hyphens");
    response.headers_mut().insert(CURSOR, value);
}
