//! The released form of a broker's answer about a log, which has only the end of that log.

use std::sync::Arc;

use crate::ids::{BrokerId, Epoch};
use crate::image::Image;
use crate::rules::replica_logs::{LogQuery, QueryFailure, ReplicaLog, ReplicaLogs};
use crate::time_and_random::Ticks;

/// The end of a replica's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReplicaLogEnd {
    /// The last leader epoch in the log. A log without records may have none.
    pub epoch: Option<Epoch>,
    /// The offset after the last record.
    pub offset: i64,
}

/// The result of a [`LogQuery`]. Each text is the reason.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LogAnswer {
    /// The end of the log.
    End(ReplicaLogEnd),
    /// The broker has responded, but cannot tell the end yet.
    NotReady(Arc<str>),
    /// The broker has not responded, or another one has.
    Failed(Arc<str>),
    /// The configuration or the permissions do not allow the query.
    Refused(Arc<str>),
}

impl ReplicaLogs {
    /// Stores the answers of a broker to queries that were made from this image, and drops its outdated ones. Returns
    /// whether an election would see a difference. An answer shows only the end of a log, so it proves less than the
    /// queries of a node do.
    pub fn add_answers(
        &mut self,
        image: &Image,
        broker: BrokerId,
        answers: impl IntoIterator<Item = (LogQuery, LogAnswer)>,
        now: Ticks,
    ) -> bool {
        let results = answers.into_iter().map(|(query, answer)| {
            let result = match answer {
                LogAnswer::End(ReplicaLogEnd { epoch, offset }) => Ok(ReplicaLog {
                    start_offset: if epoch.is_some() { 0 } else { offset },
                    end_offset: offset,
                    last_epoch: epoch,
                    earlier_epochs: query
                        .compared_epoch
                        .map(|it| (it, Default::default()))
                        .into_iter()
                        .collect(),
                    ..ReplicaLog::default()
                }),
                LogAnswer::NotReady(reason) | LogAnswer::Failed(reason) => {
                    Err(QueryFailure::failed(reason))
                }
                LogAnswer::Refused(reason) => Err(QueryFailure::refused(reason)),
            };
            (query, result)
        });
        self.add_results(image, broker, results, now)
    }
}
