//! Partitions with the short numbers of their brokers and directories, for loops over very many of them.
//!
//! A [`PartitionView`](super::views::PartitionView) unpacks its lists at each call. A loop that needs one fact about
//! each broker is several times faster if it keeps these facts in a table, and looks them up by the numbers in the rows.

use crate::base::ids::{BrokerId, Epoch, PartitionIndex, Uuid};

use super::Image;
use super::broker_and_dir_numbers::BrokerNumber;
use super::packed_rows::{PACKED_MAX, PartitionRow};

/// A partition whose lists fit into its row. The numbers of brokers are small, and valid in its image only.
#[derive(Clone, Copy)]
pub struct NumberedPartition<'a>(pub(super) &'a PartitionRow);

/// A replica of a [`NumberedPartition`].
#[derive(Clone, Copy)]
pub(crate) struct NumberedReplica {
    pub broker: usize,
    /// The position in [`Image::numbered_directories`] of this broker.
    pub directory: u8,
}

impl NumberedPartition<'_> {
    /// Most replicas that it has.
    pub(crate) const REPLICAS_MAX: usize = PACKED_MAX;

    #[inline]
    pub(crate) fn index(self) -> PartitionIndex {
        self.0.index
    }

    #[inline]
    pub(crate) fn leader_epoch(self) -> Epoch {
        self.0.leader_epoch
    }

    /// The number of the leader, if there is one.
    #[inline]
    pub(crate) fn leader(self) -> Option<usize> {
        (self.0.leader != BrokerNumber::NONE).then_some(usize::from(self.0.leader.0))
    }

    /// The replica at this position; `None` after the last one.
    #[inline]
    pub(crate) fn replica(self, position: usize) -> Option<NumberedReplica> {
        let broker = *self.0.replicas.get(position)?;
        (broker != BrokerNumber::NONE).then(|| NumberedReplica {
            broker: usize::from(broker.0),
            directory: self.0.directory_numbers[position],
        })
    }

    /// The members of the ISR, as positions in the replicas.
    #[inline]
    pub(crate) fn isr_positions(self) -> impl Iterator<Item = u8> {
        self.0.isr.iter()
    }
}

impl Image {
    /// The broker with this number of a [`NumberedPartition`].
    pub(crate) fn numbered_broker(&self, number: usize) -> BrokerId {
        self.topics.partitions.interner().broker(BrokerNumber(number as u16))
    }

    /// The directories that replicas have on the broker with this number, in the order of their own numbers.
    pub(crate) fn numbered_directories(&self, number: usize) -> impl Iterator<Item = Uuid> {
        self.topics.partitions.interner().directories(BrokerNumber(number as u16))
    }
}
