//! Records that mean more to YAKt than to Kafka. ARCHITECTURE.md lists all such values.

use super::control::ControlRecord;
use super::record_table::ProducerIdsRecord;
use crate::base::ids::{BrokerId, Voter};

/// The last batch before a migration to Kafka, the only one with two voter sets. For Kafka, the second set replaces the first.
pub struct QuorumTransfer<'a> {
    /// YAKt's controllers, beginning with the leader that wrote the batch.
    pub old_voters: &'a [Voter],
    /// Kafka's controllers.
    pub new_voters: &'a [Voter],
}

impl<'a> QuorumTransfer<'a> {
    /// The transfer, if these are the records of such a batch.
    pub fn of(records: &'a [ControlRecord]) -> Option<Self> {
        match records {
            [ControlRecord::KRaftVoters(old_voters), ControlRecord::KRaftVoters(new_voters)] => {
                Some(Self { old_voters, new_voters })
            }
            _ => None,
        }
    }

    pub fn to_records(&self) -> [ControlRecord; 2] {
        [self.old_voters, self.new_voters].map(|voters| ControlRecord::KRaftVoters(voters.to_vec()))
    }
}

impl ProducerIdsRecord {
    /// A record that only sets the next id. Kafka writes one into each snapshot. In a log, it ends the records of a recovery
    /// (`rules/epoch_jump.rs`).
    pub(crate) fn without_broker(next_producer_id: i64) -> Self {
        Self { broker_id: BrokerId(-1), broker_epoch: -1, next_producer_id }
    }

    pub(crate) fn is_without_broker(&self) -> bool {
        self.broker_id.0 < 0
    }
}
