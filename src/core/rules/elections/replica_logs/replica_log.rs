//! What a broker has reported of one log, and what that proves about another log of the same partition.
//!
//! Only one leader writes the records of a leader epoch, and a follower truncates its log before it copies from a new
//! leader. So two logs that have a record with the same epoch and offset are equal up to that record.

use serde::{Deserialize, Serialize};

use crate::base::ids::Epoch;

/// The offsets and epochs of a replica's log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaLog {
    /// All records before this offset are deleted.
    pub start_offset: i64,
    /// Whether the log knows the leader epoch of that offset. A broker stores the start of a log only once a minute, but
    /// its epochs at once. So a log without this epoch has forgotten a deletion at an unclean shutdown.
    pub(crate) has_epoch_at_start: bool,
    /// The offset after the last record.
    pub end_offset: i64,
    /// All records before this offset are committed.
    pub high_watermark: i64,
    /// The last leader epoch in the log. An epoch without records is forgotten at a restart, so a higher epoch does not
    /// show that a log has all acknowledged records.
    pub last_epoch: Option<Epoch>,
    /// The earlier epochs that the broker was asked for, each once.
    pub(crate) earlier_epochs: Box<[(Epoch, EarlierEpoch)]>,
}

/// What a log has of an epoch before its last one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EarlierEpoch {
    /// `None` if the log has no record of this epoch.
    pub end_offset: Option<i64>,
    /// Whether a record of a later epoch is below the high watermark.
    pub(crate) has_committed_successor: bool,
}

impl ReplicaLog {
    pub(crate) fn has_records(&self) -> bool {
        self.start_offset < self.end_offset
    }

    /// Whether every record of the other log is in this one, or was deleted from it.
    pub(crate) fn contains(&self, other: &Self) -> bool {
        let epoch_end = other.last_epoch.and_then(|epoch| self.end_of_epoch(epoch));
        !other.has_records() || epoch_end.is_some_and(|end| end >= other.end_offset)
    }

    /// Whether the other log has records before the start of this one.
    pub(crate) fn lacks_start_of(&self, other: &Self) -> bool {
        other.has_records() && other.start_offset < self.start_offset
    }

    /// Whether this log has a committed record of a later epoch than the other one has.
    pub(crate) fn has_committed_after(&self, other: &Self) -> bool {
        let epoch = other.last_epoch.and_then(|epoch| self.earlier_epoch(epoch));
        epoch.is_some_and(|it| it.has_committed_successor)
    }

    /// The epoch that the broker must be asked for before this log can be compared with the other one.
    pub(crate) fn epoch_to_query(&self, other: &Self) -> Option<Epoch> {
        other.last_epoch.filter(|epoch| {
            other.has_records()
                && self.has_records()
                && Some(*epoch) < self.last_epoch
                && self.earlier_epoch(*epoch).is_none()
        })
    }

    /// Adds what a previous answer of the same process has shown of earlier epochs.
    pub(super) fn keep_earlier_epochs(&mut self, previous: &Self) {
        let new_epochs = self
            .earlier_epochs
            .iter()
            .filter(|(epoch, _)| previous.earlier_epoch(*epoch).is_none());
        self.earlier_epochs = previous.earlier_epochs.iter().chain(new_epochs).copied().collect();
    }

    fn earlier_epoch(&self, epoch: Epoch) -> Option<EarlierEpoch> {
        self.earlier_epochs.iter().find(|it| it.0 == epoch).map(|it| it.1)
    }

    fn end_of_epoch(&self, epoch: Epoch) -> Option<i64> {
        if self.last_epoch == Some(epoch) {
            return Some(self.end_offset);
        }
        self.earlier_epoch(epoch)?.end_offset
    }
}
