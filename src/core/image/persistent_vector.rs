//! A persistent vector: a radix tree whose leaves hold a few dozen consecutive rows.
//!
//! ```text
//! root: a vector of nodes ── 32 nodes ── 32 leaves ── 26 rows
//! ```
//!
//! A clone copies one pointer. A change copies only those nodes on its path that another clone still uses.
//! Every node has the newest stamp below it, so a search for changes since an offset visits only changed
//! nodes. Positions are never reused; a leaf without live rows is freed. 26 rows of 48 bytes fill an
//! allocator's size class of 1,280 bytes almost exactly.
//!
//! To list rows in the order of their stamps, a reader sorts each node once and merges the nodes. A node keeps
//! its order until it changes, in at most [`PER_NODE`] positions of two bytes. Changes never sort.

use std::cmp::Reverse;
use std::collections::binary_heap::{BinaryHeap, PeekMut};
use std::ops::Range;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU16, Ordering::Relaxed};

use arrayvec::ArrayVec;
use triomphe::Arc;

use crate::base::ids::Offset;

const ROWS_PER_LEAF: usize = 26;
const FANOUT: usize = 32;
const PER_NODE: usize = ROWS_PER_LEAF * FANOUT;
const PER_ROOT: usize = PER_NODE * FANOUT;
/// Most rows that can be added, removed ones included.
const POSITIONS_MAX: u32 = u32::MAX;

/// A row of a [`PersistentVector`].
pub(super) trait VectorRow: Clone {
    /// Offset of the row's last change.
    fn last_change_offset(&self) -> Offset;
    /// The row was removed; only its position remains.
    fn is_vacant(&self) -> bool;
}

#[derive(Clone)]
struct Branch<C> {
    last_change_offset: Offset,
    children: ArrayVec<Option<Arc<C>>, FANOUT>,
    /// Only a [`VectorNode`] uses it.
    stamp_order: StampOrder,
}

/// A node's live rows, ordered by stamp, then by position.
#[derive(Default)]
struct StampOrder {
    /// Their positions within the node.
    positions: OnceLock<Box<[u16]>>,
    /// Where the last search ended. For most nodes the search for the next page ends there, too.
    last_search_index: AtomicU16,
}

impl Clone for StampOrder {
    /// A node is copied only to be changed.
    fn clone(&self) -> Self {
        Self::default()
    }
}

#[derive(Clone)]
struct Leaf<T> {
    last_change_offset: Offset,
    rows: ArrayVec<T, ROWS_PER_LEAF>,
}

type VectorNode<T> = Branch<Leaf<T>>;
type Root<T> = Branch<VectorNode<T>>;

/// A persistent vector of rows, at most [`POSITIONS_MAX`] of them. Clone is O(1).
#[derive(Clone)]
pub(super) struct PersistentVector<T> {
    roots: Arc<Vec<Option<Arc<Root<T>>>>>,
    len: u32,
}

impl<T> Default for PersistentVector<T> {
    fn default() -> Self {
        Self { roots: Arc::new(Vec::new()), len: 0 }
    }
}

impl<T: VectorRow> PersistentVector<T> {
    /// Number of assigned positions, vacant ones included.
    pub(super) fn len(&self) -> u32 {
        self.len
    }

    /// The row at this position, unless it is vacant.
    pub(super) fn get(&self, slot: u32) -> Option<&T> {
        self.rest_of_leaf(slot)?.first().filter(|row| !row.is_vacant())
    }

    /// The rows at these positions, leaf by leaf, so that the tree is searched once for each leaf. None may be vacant.
    pub(super) fn slices(&self, mut slots: Range<u32>) -> impl Iterator<Item = &[T]> {
        std::iter::from_fn(move || {
            let rows = self.rest_of_leaf(slots.clone().next()?)?;
            let rows = &rows[..rows.len().min(slots.len())];
            slots.start += rows.len() as u32;
            (!rows.is_empty()).then_some(rows)
        })
    }

    /// The rows from this position to the end of its leaf.
    #[inline]
    fn rest_of_leaf(&self, slot: u32) -> Option<&[T]> {
        let index = slot as usize;
        let root = self.roots.get(index / PER_ROOT)?.as_ref()?;
        let node = root.children.get(index % PER_ROOT / PER_NODE)?.as_ref()?;
        let leaf = node.children.get(index % PER_NODE / ROWS_PER_LEAF)?.as_ref()?;
        leaf.rows.get(index % ROWS_PER_LEAF..)
    }

    /// The row at this position for a change with this stamp; `None` if it is vacant or not assigned.
    pub(super) fn row_mut(&mut self, slot: u32, stamp: Offset) -> Option<&mut T> {
        self.get(slot)?;
        let index = slot as usize;
        let root = Arc::make_mut(Arc::make_mut(&mut self.roots)[index / PER_ROOT].as_mut()?);
        root.last_change_offset = root.last_change_offset.max(stamp);
        let node = Arc::make_mut(root.children[index % PER_ROOT / PER_NODE].as_mut()?);
        node.last_change_offset = node.last_change_offset.max(stamp);
        node.stamp_order.positions.take();
        let leaf = Arc::make_mut(node.children[index % PER_NODE / ROWS_PER_LEAF].as_mut()?);
        leaf.last_change_offset = leaf.last_change_offset.max(stamp);
        Some(&mut leaf.rows[index % ROWS_PER_LEAF])
    }

    /// Adds a row and returns its position.
    pub(super) fn push(&mut self, row: T) -> u32 {
        let slot = self.len;
        // A position that wrapped around would name another row. A start assigns all positions anew.
        assert!(
            slot < POSITIONS_MAX,
            "{POSITIONS_MAX} rows were added since this node started: restart it"
        );
        let index = slot as usize;
        let stamp = row.last_change_offset();
        let roots = Arc::make_mut(&mut self.roots);
        if roots.len() == index / PER_ROOT {
            roots.push(Some(Arc::new(Branch::new())));
        }
        let root = last_child_mut(roots.last_mut());
        root.last_change_offset = root.last_change_offset.max(stamp);
        if root.children.len() == index % PER_ROOT / PER_NODE {
            root.children.push(Some(Arc::new(Branch::new())));
        }
        let node = last_child_mut(root.children.last_mut());
        node.last_change_offset = node.last_change_offset.max(stamp);
        node.stamp_order.positions.take();
        if node.children.len() == index % PER_NODE / ROWS_PER_LEAF {
            node.children
                .push(Some(Arc::new(Leaf { last_change_offset: stamp, rows: ArrayVec::new() })));
        }
        let leaf = last_child_mut(node.children.last_mut());
        leaf.last_change_offset = leaf.last_change_offset.max(stamp);
        leaf.rows.push(row);
        self.len += 1;
        slot
    }

    /// Replaces a row with `vacant`, and frees its leaf if the leaf is full and has no live row left.
    pub(super) fn vacate_slot(&mut self, slot: u32, vacant: T) {
        let Some(row) = self.row_mut(slot, Offset::MIN) else {
            return;
        };
        *row = vacant;
        let index = slot as usize;
        let roots = Arc::make_mut(&mut self.roots);
        let root = last_child_mut(roots.get_mut(index / PER_ROOT));
        let node = last_child_mut(root.children.get_mut(index % PER_ROOT / PER_NODE));
        let leaf = &mut node.children[index % PER_NODE / ROWS_PER_LEAF];
        if leaf
            .as_ref()
            .is_some_and(|leaf| leaf.rows.is_full() && leaf.rows.iter().all(T::is_vacant))
        {
            *leaf = None;
        }
        if node.is_exhausted() {
            root.children[index % PER_ROOT / PER_NODE] = None;
        }
        if root.is_exhausted() {
            roots[index / PER_ROOT] = None;
        }
    }

    /// All rows that are not vacant, with their positions, in order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (u32, &T)> {
        self.iter_from(0)
    }

    /// Works like `iter`, but from this position on, without reading earlier rows: long iterations are done in slices.
    pub(super) fn iter_from(&self, slot: u32) -> impl Iterator<Item = (u32, &T)> {
        self.walk_changed_rows(slot, Offset::MIN)
    }

    /// The rows with a stamp above `after_offset`, with their positions, in order.
    pub(super) fn rows_changed_since(
        &self,
        after_offset: Offset,
    ) -> impl Iterator<Item = (u32, &T)> {
        self.walk_changed_rows(0, after_offset)
    }

    /// Stamps and positions of the same rows, ordered by stamp, then by position. The start looks at two
    /// rows of each node with newer rows, or searches the node. Then each row costs O(log n).
    pub(super) fn sorted_changes_since(
        &self,
        after_offset: Offset,
    ) -> impl Iterator<Item = (Offset, u32)> {
        let newer_rows = |(base, node): (usize, _)| {
            VectorNode::sorted_changes_since(node, after_offset)
                .map(move |(stamp, position)| (stamp, (base + position) as u32))
        };
        let mut nodes: Vec<_> = self.nodes_changed_since(0, after_offset).map(newer_rows).collect();
        let first_rows = nodes.iter_mut().enumerate();
        let mut next_rows: BinaryHeap<_> =
            first_rows.filter_map(|(index, rows)| Some(Reverse((rows.next()?, index)))).collect();
        std::iter::from_fn(move || {
            let mut oldest_row = next_rows.peek_mut()?;
            let Reverse((row, index)) = *oldest_row;
            match nodes[index].next() {
                Some(next_row) => *oldest_row = Reverse((next_row, index)),
                None => _ = PeekMut::pop(oldest_row),
            }
            Some(row)
        })
    }

    /// The nodes from position `from` on that may have a stamp above `after_offset`, with their first positions.
    fn nodes_changed_since(
        &self,
        from: usize,
        after_offset: Offset,
    ) -> impl Iterator<Item = (usize, &VectorNode<T>)> {
        let is_newer =
            move |max_stamp: Offset| max_stamp > after_offset || after_offset == Offset::MIN;
        let roots = self.roots.iter().enumerate().skip(from / PER_ROOT);
        roots
            .filter_map(move |(i, root)| {
                Some((
                    i * PER_ROOT,
                    root.as_ref().filter(|branch| is_newer(branch.last_change_offset))?,
                ))
            })
            .flat_map(move |(base, root)| {
                let nodes = root.children.iter().enumerate();
                nodes.skip(from.saturating_sub(base) / PER_NODE).filter_map(
                    move |(node_index, node)| {
                        Some((
                            base + node_index * PER_NODE,
                            node.as_deref().filter(|branch| is_newer(branch.last_change_offset))?,
                        ))
                    },
                )
            })
    }

    fn walk_changed_rows(
        &self,
        from: u32,
        after_offset: Offset,
    ) -> impl Iterator<Item = (u32, &T)> {
        let from = from as usize;
        let is_newer =
            move |max_stamp: Offset| max_stamp > after_offset || after_offset == Offset::MIN;
        self.nodes_changed_since(from, after_offset)
            .flat_map(move |(base, node)| {
                let leaves = node.children.iter().enumerate();
                leaves.skip(from.saturating_sub(base) / ROWS_PER_LEAF).filter_map(
                    move |(leaf_index, leaf)| {
                        Some((
                            base + leaf_index * ROWS_PER_LEAF,
                            leaf.as_ref().filter(|leaf| is_newer(leaf.last_change_offset))?,
                        ))
                    },
                )
            })
            .flat_map(move |(base, leaf)| {
                let rows = leaf.rows.iter().enumerate().skip(from.saturating_sub(base));
                rows.filter(move |(_, row)| !row.is_vacant() && is_newer(row.last_change_offset()))
                    .map(move |(row_index, row)| ((base + row_index) as u32, row))
            })
    }
}

impl<T: VectorRow> VectorNode<T> {
    /// Stamps and positions of the rows with a stamp above `after_offset`, in the order of [`StampOrder`].
    fn sorted_changes_since(&self, after_offset: Offset) -> impl Iterator<Item = (Offset, usize)> {
        let order = self.stamp_order.positions.get_or_init(|| self.positions_by_stamp());
        let stamp_at_position = move |position: &u16| {
            let position = usize::from(*position);
            let leaf = self.children[position / ROWS_PER_LEAF].as_ref();
            leaf.expect("the order has only live rows").rows[position % ROWS_PER_LEAF]
                .last_change_offset()
        };
        let is_older = |position: &u16| stamp_at_position(position) <= after_offset;
        let mut older_count =
            order.len().min(self.stamp_order.last_search_index.load(Relaxed).into());
        let (older_positions, newer_positions) = order.split_at(older_count);
        if !older_positions.last().is_none_or(is_older)
            || newer_positions.first().is_some_and(is_older)
        {
            older_count = order.partition_point(is_older);
            self.stamp_order.last_search_index.store(older_count as u16, Relaxed);
        }
        order[older_count..]
            .iter()
            .map(move |position| (stamp_at_position(position), (*position).into()))
    }

    fn positions_by_stamp(&self) -> Box<[u16]> {
        let mut stamps = Vec::with_capacity(PER_NODE);
        for (base, leaf) in (0_u16..).step_by(ROWS_PER_LEAF).zip(&self.children) {
            let rows = (base..).zip(leaf.iter().flat_map(|leaf| &leaf.rows));
            let occupied_rows = rows.filter(|(_, row)| !row.is_vacant());
            stamps
                .extend(occupied_rows.map(|(position, row)| (row.last_change_offset(), position)));
        }
        stamps.sort();
        stamps.iter().map(|(_, position)| *position).collect()
    }
}

impl<C> Branch<C> {
    fn new() -> Self {
        Self {
            last_change_offset: Offset::MIN,
            children: ArrayVec::new(),
            stamp_order: StampOrder::default(),
        }
    }
    /// Whether every position was assigned and every child freed.
    fn is_exhausted(&self) -> bool {
        self.children.is_full() && self.children.iter().all(Option::is_none)
    }
}

/// The node on the right edge. It always exists: only full nodes are freed, and the next push adds a new one.
fn last_child_mut<C: Clone>(child: Option<&mut Option<Arc<C>>>) -> &mut C {
    let child = child.and_then(Option::as_mut);
    Arc::make_mut(child.expect("a node with room left, or just edited, is never given back"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Clone, Debug, PartialEq)]
    struct Cell(Offset, u32);

    impl VectorRow for Cell {
        fn last_change_offset(&self) -> Offset {
            self.0
        }
        fn is_vacant(&self) -> bool {
            self.1 == u32::MAX
        }
    }

    const VACANT: Cell = Cell(0, u32::MAX);

    fn filled_vector(row_count: u32) -> PersistentVector<Cell> {
        let mut rows = PersistentVector::default();
        for i in 0..row_count {
            assert_eq!(rows.push(Cell(i64::from(i), i)), i);
        }
        rows
    }

    #[test]
    fn rows_keep_positions_across_tree_levels() {
        let row_count = (PER_ROOT * 2 + PER_NODE + ROWS_PER_LEAF + 3) as u32;
        let rows = filled_vector(row_count);
        for slot in [0, 25, 26, 831, 832, 26_623, 26_624, row_count - 1] {
            assert_eq!(rows.get(slot), Some(&Cell(i64::from(slot), slot)));
        }
        assert_eq!(rows.get(row_count), None);
        assert!(rows.iter().map(|(slot, _)| slot).eq(0..row_count));
        for from in [1, 26, 832, 26_623, 26_624, 53_250, row_count - 1, row_count, u32::MAX] {
            assert!(rows.iter_from(from).map(|(slot, _)| slot).eq(from..row_count), "from {from}");
        }
    }

    #[test]
    #[should_panic(expected = "rows were added since this node started")]
    fn positions_do_not_wrap_around() {
        PersistentVector { len: POSITIONS_MAX, ..filled_vector(1) }.push(Cell(1, 1));
    }

    #[test]
    fn clone_is_unaffected_by_later_changes() {
        let mut rows = filled_vector(1000);
        let rows_before = rows.clone();
        rows.row_mut(500, 5000).unwrap().1 = 7;
        rows.row_mut(500, 5000).unwrap().0 = 5000;
        rows.push(Cell(5001, 1));
        rows.vacate_slot(3, VACANT);
        assert_eq!(rows_before.get(500), Some(&Cell(500, 500)));
        assert_eq!((rows_before.len(), rows_before.get(3)), (1000, Some(&Cell(3, 3))));
        assert_eq!(rows.get(500), Some(&Cell(5000, 7)));
        assert_eq!((rows.len(), rows.get(3)), (1001, None));
    }

    #[test]
    fn rows_changed_since_offset_returns_only_newer_rows() {
        let mut rows = filled_vector(60_000);
        for slot in [7, 30_000, 59_999] {
            rows.row_mut(slot, 70_000).unwrap().0 = 70_000;
        }
        let newer_slots: Vec<u32> = rows.rows_changed_since(59_998).map(|(slot, _)| slot).collect();
        assert_eq!(newer_slots, [7, 30_000, 59_999]);
        assert_eq!(rows.rows_changed_since(70_000).count(), 0);
    }

    #[test]
    fn changed_rows_stay_sorted_by_offset_in_vector_and_clones() {
        let check = |rows: &PersistentVector<Cell>| {
            for after_offset in [-1, 0, 831, 20_000, 29_999, 40_003, 40_000, 50_000, 500] {
                let mut expected: Vec<_> = rows
                    .rows_changed_since(after_offset)
                    .map(|(slot, row)| (row.0, slot))
                    .collect();
                expected.sort_unstable();
                assert!(
                    rows.sorted_changes_since(after_offset).eq(expected),
                    "after {after_offset}"
                );
            }
        };
        let mut rows = filled_vector(30_000);
        check(&rows);
        let rows_before = rows.clone();
        // The first round copies the nodes, and the second one changes sorted nodes in place.
        for step in [97, 101] {
            for slot in (0..30_000).step_by(step) {
                let stamp = 40_000 + i64::from(slot % 7);
                rows.row_mut(slot, stamp).into_iter().for_each(|row| row.0 = stamp);
            }
            check(&rows);
            (step as u32 * 10..step as u32 * 11).for_each(|slot| rows.vacate_slot(slot, VACANT));
            check(&rows);
            // A snapshot adds rows in any order of stamps.
            rows.push(Cell(step as i64, 1));
            check(&rows);
        }
        check(&rows_before);
    }

    #[test]
    fn empty_nodes_are_freed_without_reusing_positions() {
        let row_count = (PER_ROOT + 5) as u32;
        let mut rows = filled_vector(row_count);
        for slot in 0..row_count {
            rows.vacate_slot(slot, VACANT);
        }
        assert!(rows.roots[0].is_none(), "a whole root node is empty");
        assert_eq!(rows.push(Cell(1, 1)), row_count);
        assert_eq!(rows.iter().count(), 1);
        rows.vacate_slot(0, VACANT); // twice is harmless
    }
}
