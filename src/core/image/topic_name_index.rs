//! Topic names: by position, by name, and in order.
//!
//! Names are stored in blocks of sixteen positions, so a name takes little more than its own bytes. The order
//! is a list of positions, divided into pieces. The key of a piece is a lower bound of its names; within a
//! piece, a binary search compares the names.

use std::ops::Bound;
use std::sync::Arc;

use imbl::OrdMap;

use crate::base::ids::Offset;

use super::persistent_vector::{PersistentVector, VectorRow};

/// Longest name kept, in bytes. Kafka's own limit for topics is 249.
pub(super) const NAME_BYTES_MAX: usize = 4_000;

const PER_BLOCK: usize = 16;
const PER_CHUNK: usize = 64;

/// The names of all topics. Clone is O(1).
#[derive(Clone, Default)]
pub(super) struct TopicNameIndex {
    blocks: PersistentVector<TopicNameBlock>,
    /// Positions ordered by name, in pieces. The key of a piece is not greater than any name in it, and
    /// greater than all names before it; the first key is empty.
    positions_by_name: OrdMap<Arc<str>, Arc<Vec<u32>>>,
}

/// The names of sixteen positions, concatenated.
#[derive(Clone)]
struct TopicNameBlock {
    concatenated_names: Arc<str>,
    /// Where each name ends.
    name_ends: [u16; PER_BLOCK],
    /// How many of the positions got a name so far.
    assigned_count: u8,
    /// Which of them still have one, one bit each.
    occupied_mask: u16,
}

impl VectorRow for TopicNameBlock {
    fn last_change_offset(&self) -> Offset {
        Offset::MIN
    }
    fn is_vacant(&self) -> bool {
        self.occupied_mask == 0 && usize::from(self.assigned_count) == PER_BLOCK
    }
}

impl TopicNameBlock {
    fn new(assigned_count: u8) -> Self {
        Self {
            concatenated_names: "".into(),
            name_ends: [0; PER_BLOCK],
            assigned_count,
            occupied_mask: 0,
        }
    }

    fn name(&self, index: usize) -> &str {
        let start = index.checked_sub(1).map_or(0, |previous_index| self.name_ends[previous_index]);
        &self.concatenated_names[usize::from(start)..usize::from(self.name_ends[index])]
    }

    fn push(&mut self, name: &str) {
        let index = usize::from(self.assigned_count);
        self.concatenated_names = [&*self.concatenated_names, name].concat().into();
        self.name_ends[index] = self.concatenated_names.len() as u16;
        self.occupied_mask |= 1 << index;
        self.assigned_count += 1;
    }
}

impl TopicNameIndex {
    /// The name of a position, which must have one.
    pub(super) fn name(&self, slot: u32) -> &str {
        let block = self.blocks.get(slot / PER_BLOCK as u32);
        block.map_or("", |block| block.name(slot as usize % PER_BLOCK))
    }

    /// The position of the topic with this name.
    pub(super) fn find(&self, name: &str) -> Option<u32> {
        let (_, chunk) = self.positions_by_name.get_prev(name)?;
        Some(chunk[self.search_chunk(chunk, name).ok()?])
    }

    /// Positions in the order of their names, from the first name that is not less than `from`.
    pub(super) fn slots_from(&self, from: &str) -> impl Iterator<Item = u32> + use<'_> {
        let first_chunk = self.positions_by_name.get_prev(from).map(|(_, chunk)| {
            let index = self.search_chunk(chunk, from).unwrap_or_else(|index| index);
            chunk[index..].iter()
        });
        let later_chunks =
            self.positions_by_name.range::<_, str>((Bound::Excluded(from), Bound::Unbounded));
        first_chunk
            .into_iter()
            .flatten()
            .chain(later_chunks.flat_map(|(_, chunk)| chunk.iter()))
            .copied()
    }

    /// Number of names that are less than this one. It looks at the pieces, not at their names.
    pub(super) fn count_names_before(&self, name: &str) -> usize {
        let pieces =
            self.positions_by_name.range::<_, str>((Bound::Unbounded, Bound::Included(name)));
        let count_from_name = self.positions_by_name.get_prev(name).map_or(0, |(_, chunk)| {
            chunk.len() - self.search_chunk(chunk, name).unwrap_or_else(|index| index)
        });
        pieces.map(|(_, chunk)| chunk.len()).sum::<usize>() - count_from_name
    }

    /// Adds the name of the next position. Returns `false` and changes nothing if the name exists. The name
    /// must not be too long.
    pub(super) fn insert(&mut self, slot: u32, name: &str) -> bool {
        if !self.insert_ordered(slot, name) {
            return false;
        }
        let number = slot / PER_BLOCK as u32;
        if number == self.blocks.len() {
            self.blocks.push(TopicNameBlock::new(0));
        }
        let block = self.blocks.row_mut(number, Offset::MIN);
        block.expect("a block is kept until all its positions were named").push(name);
        true
    }

    /// Removes the name of a position.
    pub(super) fn remove(&mut self, slot: u32) {
        let name = self.name(slot).to_owned();
        self.remove_ordered(&name);
        let number = slot / PER_BLOCK as u32;
        let Some(block) = self.blocks.row_mut(number, Offset::MIN) else {
            return;
        };
        let occupied_mask = block.occupied_mask & !(1 << (slot as usize % PER_BLOCK));
        if occupied_mask == 0 && usize::from(block.assigned_count) == PER_BLOCK {
            self.blocks.vacate_slot(number, TopicNameBlock::new(PER_BLOCK as u8));
        } else {
            block.occupied_mask = occupied_mask;
        }
    }

    fn insert_ordered(&mut self, slot: u32, name: &str) -> bool {
        if self.positions_by_name.is_empty() {
            self.positions_by_name.insert("".into(), Arc::default());
        }
        let Some((lower_bound, chunk)) = self.positions_by_name.get_prev(name) else {
            return false;
        };
        let Err(index) = self.search_chunk(chunk, name) else {
            return false;
        };
        let is_last = index == chunk.len();
        let lower_bound = lower_bound.clone();
        let Some(chunk) = self.positions_by_name.get_mut(&lower_bound).map(Arc::make_mut) else {
            return false;
        };
        if chunk.len() < PER_CHUNK {
            chunk.insert(index, slot);
        } else if is_last {
            // Names that are added in order leave full pieces behind, so a new piece is started.
            self.positions_by_name.insert(name.into(), Arc::new(vec![slot]));
        } else {
            let mut upper = chunk.split_off(PER_CHUNK / 2);
            match index.checked_sub(PER_CHUNK / 2) {
                Some(index) if index > 0 => upper.insert(index, slot),
                _ => chunk.insert(index, slot),
            }
            let lower_bound = self.name(upper[0]).into();
            self.positions_by_name.insert(lower_bound, Arc::new(upper));
        }
        true
    }

    fn remove_ordered(&mut self, name: &str) {
        let Some((lower_bound, chunk)) = self.positions_by_name.get_prev(name) else {
            return;
        };
        let Ok(index) = self.search_chunk(chunk, name) else {
            return;
        };
        let lower_bound = lower_bound.clone();
        let Some(chunk) = self.positions_by_name.get_mut(&lower_bound).map(Arc::make_mut) else {
            return;
        };
        chunk.remove(index);
        if chunk.is_empty() && !lower_bound.is_empty() {
            self.positions_by_name.remove(&lower_bound);
        }
    }

    fn search_chunk(&self, chunk: &[u32], name: &str) -> Result<usize, usize> {
        match chunk.last() {
            // Fast path for names that are added in order.
            Some(last_slot) if self.name(*last_slot) < name => Err(chunk.len()),
            _ => chunk.binary_search_by(|slot| self.name(*slot).cmp(name)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[test]
    fn names_stay_ordered_across_inserts_and_removals() {
        let mut names = TopicNameIndex::default();
        let mut expected = BTreeMap::new();
        assert_eq!((names.find("a"), names.slots_from("").count()), (None, 0));
        let name = |number: u32| format!("{:x}", number.wrapping_mul(0x9e37_79b9) % 50_000);
        for slot in 0..5_000 {
            // Every other name is added in order, the others in random order.
            let name = if slot % 2 == 0 { format!("x{slot:05}") } else { name(slot) };
            if !expected.contains_key(&name) {
                assert!(names.insert(expected.len() as u32, &name));
                expected.insert(name, expected.len() as u32);
            } else {
                assert!(!names.insert(expected.len() as u32, &name));
            }
        }
        let names_before = names.clone();
        let all_names = expected.clone();
        for (name, slot) in &all_names {
            if slot % 3 != 0 || (600..700).contains(slot) {
                names.remove(*slot);
                expected.remove(name);
            }
        }
        for (names, expected) in [(&names_before, &all_names), (&names, &expected)] {
            assert!(names.slots_from("").eq(expected.values().copied()));
            for from in ["0", "7a", "x", "x00100", "y", "zz"] {
                let remaining_slots = expected.range(from.to_owned()..).map(|(_, slot)| *slot);
                assert!(names.slots_from(from).eq(remaining_slots), "{from}");
            }
            for (name, slot) in expected {
                assert_eq!((names.find(name), names.name(*slot)), (Some(*slot), name.as_str()));
            }
        }
        assert_eq!(names.find(&name(1)), expected.get(&name(1)).copied());
        assert!(names.blocks.get(650 / PER_BLOCK as u32).is_none(), "its text is given back");
    }
}
