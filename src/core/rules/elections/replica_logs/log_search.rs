//! Finds the epochs of a log with Fetch requests, as a state machine without a socket.
//!
//! OffsetForLeaderEpoch is answered only by leaders, but a consumer's Fetch by any replica. If the fetch offset is beyond
//! the log, the response has no records. It has the *diverging epoch*: the highest epoch of the log up to the request's
//! `last_fetched_epoch`, with its end offset. If the log has neither that epoch nor a later one, the response is
//! OFFSET_OUT_OF_RANGE (`Partition.readRecords`, 3.9.2 and 4.4.0). So a binary search gives the last epoch.

use std::ops::Range;

use super::replica_log::EarlierEpoch;
use super::{LogQuery, ReplicaLog};
use crate::base::ids::Epoch;

/// What a Fetch response with a diverging epoch shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DivergingEpoch {
    pub epoch: Epoch,
    pub end_offset: i64,
    pub log_start_offset: i64,
    pub high_watermark: i64,
}

/// The search in one log. It takes at most 34 requests.
#[derive(Clone, Debug)]
pub struct LogSearch {
    log: ReplicaLog,
    /// The epochs that may still be the last one.
    open_epochs: Range<Epoch>,
    is_first_request: bool,
    /// The last epoch of another replica, until this broker has been asked for it.
    compared_epoch: Option<Epoch>,
}

impl LogSearch {
    /// The search in a log of which ListOffsets has reported the start, the epoch at the start, and the end. It sends at
    /// least one Fetch, which checks the topic id.
    pub fn new(query: &LogQuery, start: (i64, Option<Epoch>), end_offset: i64) -> Self {
        let log = ReplicaLog {
            start_offset: start.0.min(end_offset),
            has_epoch_at_start: start.1.is_some(),
            end_offset,
            ..ReplicaLog::default()
        };
        Self {
            log,
            // The current epoch has no leader, and so no records.
            open_epochs: 0..query.leader_epoch.max(1),
            is_first_request: true,
            compared_epoch: query.compared_epoch,
        }
    }

    /// The `last_fetched_epoch` of the next Fetch; `None` at the end of the search.
    pub fn next_epoch(&self) -> Option<Epoch> {
        let Range { start, end } = self.open_epochs;
        if start >= end {
            return self.compared_epoch;
        }
        // Most logs end in the epoch of the last leader.
        Some(if self.is_first_request { end - 1 } else { start + (end - start) / 2 })
    }

    /// Applies the response for [`next_epoch`](Self::next_epoch); `None` stands for OFFSET_OUT_OF_RANGE.
    pub fn note_response(&mut self, response: Option<DivergingEpoch>) {
        let Some(epoch) = self.next_epoch() else { return };
        self.is_first_request = false;
        if let Some(response) = response {
            // Retention goes on, and the end of an epoch is judged by the start of the same moment.
            self.log.start_offset = response.log_start_offset.clamp(0, self.log.end_offset);
            self.log.high_watermark = response.high_watermark;
        }
        if self.open_epochs.is_empty() {
            // A log that begins with a later epoch responds with the requested one, and with its own start as the end.
            let own_epoch =
                response.filter(|it| it.epoch == epoch && it.end_offset > self.log.start_offset);
            let earlier_epoch = EarlierEpoch {
                end_offset: own_epoch.map(|it| it.end_offset),
                has_committed_successor: response
                    .is_some_and(|it| it.end_offset < it.high_watermark),
            };
            self.log.earlier_epochs = [(epoch, earlier_epoch)].into();
            self.compared_epoch = None;
        } else if response.is_some() {
            self.log.last_epoch = Some(epoch);
            self.open_epochs.start = epoch + 1;
        } else {
            self.open_epochs.end = epoch;
        }
    }

    pub fn into_log(self) -> ReplicaLog {
        self.log
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::test_cluster::topic_id;

    /// Searches a log from offset 50 to 300, with the epochs 3, 7 and 20 from the offsets 50, 100 and 200 on. The
    /// records of epoch 20 are not committed.
    fn search(leader_epoch: Epoch, compared_epoch: Option<Epoch>) -> (ReplicaLog, usize) {
        let query = LogQuery { topic_id: topic_id("a"), index: 0, leader_epoch, compared_epoch };
        let (mut search, mut request_count) = (LogSearch::new(&query, (40, Some(3)), 300), 0);
        while let Some(requested) = search.next_epoch() {
            let epoch_and_end = match requested {
                ..3 => Some((requested, 50)),
                3..7 => Some((3, 100)),
                7..20 => Some((7, 200)),
                20 => Some((20, 300)),
                _ => None,
            };
            search.note_response(epoch_and_end.map(|(epoch, end_offset)| DivergingEpoch {
                epoch,
                end_offset,
                log_start_offset: 50,
                high_watermark: 200,
            }));
            request_count += 1;
        }
        (search.into_log(), request_count)
    }

    #[test]
    fn last_epoch_and_start_are_found() {
        for (leader_epoch, requests_max) in [(21, 1), (22, 6), (1_000, 11), (Epoch::MAX, 32)] {
            let (log, request_count) = search(leader_epoch, None);
            assert_eq!((log.start_offset, log.end_offset, log.last_epoch), (50, 300, Some(20)));
            assert!(request_count <= requests_max, "{request_count} in epoch {leader_epoch}");
        }
    }

    #[test]
    fn compared_epoch_has_an_end_only_if_the_log_has_its_records() {
        for (epoch, end) in [(2, None), (3, Some(100)), (5, None), (7, Some(200)), (21, None)] {
            let expected = EarlierEpoch { end_offset: end, has_committed_successor: epoch < 7 };
            assert_eq!(*search(30, Some(epoch)).0.earlier_epochs, [(epoch, expected)]);
        }
    }
}
