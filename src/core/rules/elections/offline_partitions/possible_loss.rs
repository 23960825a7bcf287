//! What the election of one replica can delete from the others, for the plan of `yakt elect`.

use super::Candidates;
use crate::base::ids::BrokerId;
use crate::base::text::phrases::nodes_text;

/// The default stands for an election that provably loses nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct PossibleLoss {
    /// The most offsets by which one of the `other_logs` is longer.
    pub(super) records: i64,
    /// The replicas that have reported records which the leader lacks, and which may have been acknowledged.
    pub(super) other_logs: Vec<BrokerId>,
    /// The replicas of which the leader lacks only records before the start of its own log.
    pub(super) older_logs: Vec<BrokerId>,
    /// The replicas that may have such records.
    pub(super) unknown_logs: Vec<BrokerId>,
}

impl PossibleLoss {
    pub(super) fn of(candidates: &Candidates<'_>, leader: BrokerId) -> Self {
        let mut loss = Self::default();
        let Some(leader) = candidates.find(leader).filter(|it| !it.is_complete) else {
            return loss;
        };
        for other in candidates.iter().filter(|it| it.broker != leader.broker) {
            match (leader.log, other.log) {
                _ if leader.has_records_of(other) => {}
                _ if leader.contains(other) || leader.supersedes(other) => {
                    loss.older_logs.push(other.broker);
                }
                (Some(log), Some(other_log)) => {
                    loss.records = loss.records.max(other_log.end_offset - log.end_offset);
                    loss.other_logs.push(other.broker);
                }
                _ => loss.unknown_logs.push(other.broker),
            }
        }
        loss
    }

    pub(super) fn text(&self, BrokerId(leader): BrokerId) -> String {
        let mut sentences = Vec::new();
        if !self.other_logs.is_empty() {
            let brokers = nodes_text("broker", &self.other_logs);
            sentences.push(match self.records {
                0 => format!("The log of {brokers} may have other records than that of broker {leader}. They are deleted"),
                count => format!("The log of {brokers} is {count} offsets longer. What broker {leader} lacks is deleted"),
            });
        }
        if !self.older_logs.is_empty() {
            let brokers = nodes_text("broker", &self.older_logs);
            sentences.push(format!("The log of {brokers} begins earlier, and its older records are deleted. They have expired, unless segments of broker {leader} were deleted by hand"));
        }
        if !self.unknown_logs.is_empty() {
            let brokers = nodes_text("broker", &self.unknown_logs);
            sentences.push(format!("The log of {brokers} is not known. If it has records that broker {leader} lacks, they are lost"));
        }
        if sentences.is_empty() {
            return format!("No other replica has acknowledged records that broker {leader} lacks");
        }
        sentences.join(". ")
    }
}
