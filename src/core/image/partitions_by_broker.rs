//! The partitions of each broker, as a set of row positions.
//!
//! The set has every partition with the broker in any list, so it changes only when replicas change, not with
//! leaders or ISRs; to find the partitions that a broker leads, filter by row. A set is divided into pages of
//! 65,536 positions, each a sorted list while it is short and a bitmap afterwards.

use triomphe::Arc;

use crate::base::ids::Offset;

use super::broker_and_dir_numbers::BrokerNumber;
use super::persistent_vector::{PersistentVector, VectorRow};

/// Above this length a page becomes a bitmap, which is then smaller than the list.
const LIST_MAX: usize = 4096;
const WORDS: usize = 1024;

/// The index over all brokers. Clone is O(1).
#[derive(Clone, Default)]
pub(super) struct PartitionsByBroker(PersistentVector<BrokerPartitions>);

/// The partitions of one broker.
#[derive(Clone, Default)]
pub(super) struct BrokerPartitions {
    /// Number of its replicas.
    pub(super) replica_count: u32,
    /// Number of partitions that it leads.
    pub(super) leader_count: u32,
    position_pages: Arc<PositionPages>,
}

/// Pages with their numbers, in order. New partitions go into the last one, whose change copies no other.
#[derive(Clone)]
struct PositionPages {
    /// None of these is empty.
    earlier: Arc<Vec<(u16, Arc<PositionPage>)>>,
    last: (u16, PositionPage),
}

impl Default for PositionPages {
    fn default() -> Self {
        Self { earlier: Arc::default(), last: (0, PositionPage::List(Vec::new())) }
    }
}

#[derive(Clone)]
enum PositionPage {
    List(Vec<u16>),
    Bits(Box<[u64; WORDS]>),
}

impl VectorRow for BrokerPartitions {
    fn last_change_offset(&self) -> Offset {
        Offset::MIN
    }
    fn is_vacant(&self) -> bool {
        false
    }
}

impl PartitionsByBroker {
    /// The partitions of this broker, if it ever had any.
    pub(super) fn get(&self, broker: BrokerNumber) -> Option<&BrokerPartitions> {
        self.0.get(u32::from(broker.0))
    }

    /// The partitions of this broker, for changes.
    pub(super) fn get_or_insert(&mut self, broker: BrokerNumber) -> &mut BrokerPartitions {
        let index = u32::from(broker.0);
        while self.0.len() <= index {
            self.0.push(BrokerPartitions::default());
        }
        self.0.row_mut(index, Offset::MIN).expect("it was just made")
    }
}

impl BrokerPartitions {
    /// Positions from `from` on, in order.
    pub(super) fn slots(&self, from: u32) -> impl Iterator<Item = u32> + use<'_> {
        let first_page = (from >> 16) as u16;
        let low_bits = from as u16;
        let PositionPages { earlier, last } = &*self.position_pages;
        let start = earlier.partition_point(|(page, _)| *page < first_page);
        let earlier = earlier[start..].iter().map(|(page, slots)| (page, &**slots));
        let last = (last.0 >= first_page).then_some((&last.0, &last.1));
        earlier.chain(last).flat_map(move |(page, slots)| {
            let base = u32::from(*page) << 16;
            let start_low = if *page == first_page { low_bits } else { 0 };
            slots.iter_from(start_low).map(move |low_bits| base | u32::from(low_bits))
        })
    }

    /// Adds a position; does nothing if it exists.
    pub(super) fn insert(&mut self, slot: u32) {
        let (high_bits, low_bits) = ((slot >> 16) as u16, slot as u16);
        let PositionPages { earlier, last } = Arc::make_mut(&mut self.position_pages);
        if high_bits > last.0 {
            let (number, page) =
                std::mem::replace(last, (high_bits, PositionPage::List(Vec::new())));
            Arc::make_mut(earlier).extend((!page.is_empty()).then(|| (number, Arc::new(page))));
        }
        if high_bits == last.0 {
            return last.1.insert(low_bits);
        }
        let pages = Arc::make_mut(earlier);
        match pages.binary_search_by_key(&high_bits, |(page, _)| *page) {
            Ok(index) => Arc::make_mut(&mut pages[index].1).insert(low_bits),
            Err(index) => {
                pages.insert(index, (high_bits, Arc::new(PositionPage::List(vec![low_bits]))))
            }
        }
    }

    /// Removes a position; does nothing if it is missing.
    pub(super) fn remove(&mut self, slot: u32) {
        let (high_bits, low_bits) = ((slot >> 16) as u16, slot as u16);
        let PositionPages { earlier, last } = Arc::make_mut(&mut self.position_pages);
        if high_bits == last.0 {
            return last.1.remove(low_bits);
        }
        let pages = Arc::make_mut(earlier);
        if let Ok(index) = pages.binary_search_by_key(&high_bits, |(page, _)| *page) {
            let page = Arc::make_mut(&mut pages[index].1);
            page.remove(low_bits);
            if page.is_empty() {
                pages.remove(index);
            }
        }
    }
}

impl PositionPage {
    fn insert(&mut self, low_bits: u16) {
        match self {
            Self::List(list) => {
                // Positions are assigned in increasing order, so most are appended.
                if list.last().is_some_and(|last_entry| *last_entry < low_bits) {
                    list.push(low_bits);
                } else if let Err(index) = list.binary_search(&low_bits) {
                    list.insert(index, low_bits);
                }
                if list.len() > LIST_MAX {
                    let mut bits = Box::new([0; WORDS]);
                    list.iter().for_each(|low_bits| {
                        bits[usize::from(low_bits >> 6)] |= 1 << (low_bits & 63)
                    });
                    *self = Self::Bits(bits);
                }
            }
            Self::Bits(bits) => bits[usize::from(low_bits >> 6)] |= 1 << (low_bits & 63),
        }
    }

    fn remove(&mut self, low_bits: u16) {
        match self {
            Self::List(list) => {
                if let Ok(index) = list.binary_search(&low_bits) {
                    list.remove(index);
                }
            }
            Self::Bits(bits) => bits[usize::from(low_bits >> 6)] &= !(1 << (low_bits & 63)),
        }
    }

    fn is_empty(&self) -> bool {
        match self {
            Self::List(list) => list.is_empty(),
            Self::Bits(bits) => bits.iter().all(|word| *word == 0),
        }
    }

    /// Positions from `start` on, without reading earlier ones: long iterations are done in slices.
    fn iter_from(&self, start: u16) -> impl Iterator<Item = u16> + use<'_> {
        let (list, bits) = match self {
            Self::List(list) => (&list[list.partition_point(|low_bits| *low_bits < start)..], None),
            Self::Bits(bits) => (&[][..], Some(bits)),
        };
        let first_word = usize::from(start >> 6);
        let bitmap_words =
            bits.into_iter().flat_map(move |bits| bits.iter().enumerate().skip(first_word));
        let set_bits = bitmap_words.flat_map(move |(word_index, word)| {
            let mut remaining_bits =
                if word_index == first_word { *word & u64::MAX << (start & 63) } else { *word };
            std::iter::from_fn(move || {
                let bit =
                    (remaining_bits != 0).then(|| remaining_bits.trailing_zeros() as usize)?;
                remaining_bits &= remaining_bits - 1;
                Some((word_index * 64 + bit) as u16)
            })
        });
        list.iter().copied().chain(set_bits)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn list_and_bitmap_pages_behave_as_set() {
        let mut partitions = BrokerPartitions::default();
        let mut expected = BTreeSet::new();
        // A fixed stride visits several pages, upwards and downwards, sparse and dense.
        for step in 0..30_000_u32 {
            let slot = step.wrapping_mul(7919) % 200_000;
            partitions.insert(slot);
            expected.insert(slot);
        }
        for slot in (0..200_000).step_by(3) {
            partitions.remove(slot);
            expected.remove(&slot);
        }
        assert!(partitions.slots(0).eq(expected.iter().copied()));
        for from in [70_001, 196_609, 199_999, 262_144] {
            assert!(partitions.slots(from).eq(expected.range(from..).copied()), "{from}");
        }
        (0..200_000).for_each(|slot| partitions.remove(slot));
        assert!(partitions.position_pages.earlier.is_empty() && partitions.slots(0).count() == 0);
    }

    #[test]
    fn full_page_becomes_bitmap() {
        let mut partitions = BrokerPartitions::default();
        (0..10_000).for_each(|slot| partitions.insert(slot));
        assert!(matches!(partitions.position_pages.last.1, PositionPage::Bits(_)));
        for from in [0, 63, 64, 65, 9_990, 10_000] {
            assert!(partitions.slots(from).eq(from..10_000));
        }
    }
}
