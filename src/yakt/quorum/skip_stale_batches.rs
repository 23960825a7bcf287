//! The fence against stale batches: whether a committed batch was decided on the state that it is applied to.
//!
//! The leader decides ahead of the log, on everything that it has proposed so far. If one of its batches is not
//! applied, all later ones of the same *run* (the time for which the leader uses one `ahead` without interruption) were
//! decided on a state that never existed. So a batch names its term, its run and its base offset, and every node checks
//! them against the same replicated values:
//!
//! * its term is the term of its entry;
//! * its base offset is the next offset;
//! * its run is newer than the last one in that term, or the same and not broken.
//!
//! The first void batch breaks its run. Base offset and term alone are not enough: after a void batch a later one can
//! fit the offset again by chance, and would be applied to a state that it was not decided on.

use anyhow::Result;
use bytes::BufMut;

use crate::quorum::encoding::byte_reader::ByteReader;
use yakt_core::base::ids::Offset;

/// What every node knows about the runs; part of the replicated state and of snapshots.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct StaleBatchFence {
    term: u64,
    run: u32,
    is_broken: bool,
}

/// The position at which a batch was decided.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchBase {
    /// The term in which it was decided.
    pub term: u64,
    /// The run in which it was decided.
    pub run: u32,
    /// Offset of its first record.
    pub base_offset: Offset,
}

impl StaleBatchFence {
    /// Checks the next committed batch, whose entry has the term `entry_term` and whose records begin at
    /// `next_offset`. `false`: it is void, and its run is broken.
    pub fn pass(&mut self, base: BatchBase, entry_term: u64, next_offset: Offset) -> bool {
        if base.term != entry_term {
            // The batch is of another term, so it says nothing about the runs of this one.
            return false;
        }
        let is_newer = (base.term, base.run) > (self.term, self.run);
        let is_same = (base.term, base.run) == (self.term, self.run);
        if !is_newer && (!is_same || self.is_broken) {
            return false;
        }
        let offset_matches = base.base_offset == next_offset;
        *self = Self { term: base.term, run: base.run, is_broken: !offset_matches };
        offset_matches
    }

    /// Appends it to the Raft state file of a snapshot.
    pub(crate) fn encode(&self, out: &mut impl BufMut) {
        out.put_u64(self.term);
        out.put_u32(self.run);
        out.put_u8(u8::from(self.is_broken));
    }

    /// The inverse of [`StaleBatchFence::encode`].
    pub(crate) fn decode(input: &mut ByteReader) -> Result<Self> {
        Ok(Self { term: input.read_u64()?, run: input.read_u32()?, is_broken: input.read_bool()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Batches as (term of the batch, run, base offset, term of the entry), with one record each, and which
    /// of them pass.
    #[track_caller]
    fn assert_passing_batches(batches: &[(u64, u32, Offset, u64)], expected: &str) {
        let mut fence = StaleBatchFence::default();
        let mut next_offset = 0;
        let pass_marks: String = batches
            .iter()
            .map(|&(term, run, base_offset, entry_term)| {
                let passes =
                    fence.pass(BatchBase { term, run, base_offset }, entry_term, next_offset);
                next_offset += Offset::from(passes);
                if passes { 'y' } else { 'n' }
            })
            .collect();
        assert_eq!(pass_marks, expected, "{batches:?}");
    }

    #[test]
    fn batches_with_contiguous_offsets_are_accepted() {
        assert_passing_batches(&[(1, 1, 0, 1), (1, 1, 1, 1), (1, 2, 2, 1), (2, 1, 3, 2)], "yyyy");
    }

    #[test]
    fn offset_gap_skips_batches_until_leader_resyncs() {
        assert_passing_batches(&[(1, 1, 0, 1), (1, 1, 2, 1), (1, 1, 1, 1), (1, 2, 1, 1)], "ynny");
    }

    #[test]
    fn batch_with_expected_offset_is_still_skipped_after_gap() {
        // The second batch was lost. The third one has its offset again, but belongs to a new run.
        assert_passing_batches(&[(1, 1, 0, 1), (1, 1, 9, 1), (1, 1, 1, 1), (1, 1, 2, 1)], "ynnn");
    }

    #[test]
    fn batch_from_before_resync_or_other_term_is_skipped() {
        assert_passing_batches(&[(1, 2, 0, 1), (1, 1, 1, 1), (1, 2, 1, 1)], "yny");
        assert_passing_batches(&[(1, 1, 0, 2), (2, 1, 0, 2), (1, 9, 1, 2), (2, 1, 1, 2)], "nyny");
    }

    #[test]
    fn stale_batch_filter_state_round_trips() {
        let fence = StaleBatchFence { term: 7, run: 3, is_broken: true };
        let mut bytes = Vec::new();
        fence.encode(&mut bytes);
        assert_eq!(bytes.len(), 13);
        assert_eq!(StaleBatchFence::decode(&mut ByteReader(bytes.into())).unwrap(), fence);
    }

    /// Explores a small model exhaustively. A leader decides batches ahead of the log, each on the history
    /// that it knows. A batch may be lost, or delayed and appended after later ones, even in another term.
    /// The leader begins a new run with the applied state whenever no batch is in flight. On every path:
    ///
    /// * a batch that passes was decided on exactly this history, in this term;
    /// * after a void batch no other batch of its run passes.
    #[test]
    fn accepted_batch_always_matches_applied_state() {
        let mut visited_count = 0;
        Model::default().explore_states(10, &mut visited_count);
        assert!(
            visited_count > 100_000,
            "the model is too small to mean anything: {visited_count}"
        );
    }

    #[derive(Clone)]
    struct ProposedBatch {
        base: BatchBase,
        entry_term: u64,
        batch_id: u32,
        base_batches: Vec<u32>,
    }

    #[derive(Clone, Default)]
    struct Model {
        fence: StaleBatchFence,
        /// The applied batches, in order.
        applied_batches: Vec<u32>,
        /// What the leader assumes: the applied batches and all that it has decided since.
        assumed_batches: Vec<u32>,
        term: u64,
        run: u32,
        next_batch_id: u32,
        /// In the log, not applied yet.
        unapplied_batches: Vec<ProposedBatch>,
        /// Delayed on its way into the log.
        delayed_batch: Option<ProposedBatch>,
        /// Terms and runs with a void batch.
        broken_runs: Vec<(u64, u32)>,
    }

    impl Model {
        const STEPS: [fn(&mut Self) -> bool; 7] = [
            Self::elect_leader,
            Self::decide,
            Self::lose_proposal,
            Self::delay_proposal,
            Self::append_delayed,
            Self::apply_next_batch,
            Self::restart_run,
        ];

        fn explore_states(&self, depth: u32, visited_count: &mut u64) {
            *visited_count += 1;
            if depth == 0 {
                return;
            }
            for step in Self::STEPS {
                let mut model = self.clone();
                if step(&mut model) {
                    model.explore_states(depth - 1, visited_count);
                }
            }
        }

        /// A new leader that has applied the whole log (the leader barrier).
        fn elect_leader(&mut self) -> bool {
            while self.apply_next_batch() {}
            (self.term, self.run) = (self.term + 1, 1);
            self.assumed_batches.clone_from(&self.applied_batches);
            true
        }

        fn decide(&mut self) -> bool {
            let base_offset = self.assumed_batches.len() as Offset;
            let base = BatchBase { term: self.term, run: self.run, base_offset };
            let base_batches = self.assumed_batches.clone();
            let batch = self.next_batch_id;
            self.unapplied_batches.push(ProposedBatch {
                base,
                entry_term: self.term,
                batch_id: batch,
                base_batches,
            });
            self.assumed_batches.push(batch);
            self.next_batch_id += 1;
            self.term > 0
        }

        /// The newest proposal is lost, and the leader does not know it yet.
        fn lose_proposal(&mut self) -> bool {
            self.unapplied_batches.pop().is_some()
        }

        /// The newest proposal is delayed.
        fn delay_proposal(&mut self) -> bool {
            if self.delayed_batch.is_none() {
                self.delayed_batch = self.unapplied_batches.pop();
                return self.delayed_batch.is_some();
            }
            false
        }

        /// The delayed proposal is appended, in the current term.
        fn append_delayed(&mut self) -> bool {
            let Some(mut delayed_batch) = self.delayed_batch.take() else {
                return false;
            };
            delayed_batch.entry_term = self.term;
            self.unapplied_batches.push(delayed_batch);
            true
        }

        fn apply_next_batch(&mut self) -> bool {
            if self.unapplied_batches.is_empty() {
                return false;
            }
            let ProposedBatch { base, entry_term, batch_id: batch, base_batches } =
                self.unapplied_batches.remove(0);
            let run = (base.term, base.run);
            if self.fence.pass(base, entry_term, self.applied_batches.len() as Offset) {
                assert_eq!(self.applied_batches, base_batches, "{base:?} met another state");
                assert_eq!(base.term, entry_term, "{base:?} passed in another term");
                assert!(!self.broken_runs.contains(&run), "{base:?} passed in a broken run");
                self.applied_batches.push(batch);
            } else if base.term == entry_term {
                self.broken_runs.push(run);
            }
            true
        }

        /// `ahead` is rebuilt from the applied state once every proposal of this term has an outcome. Without
        /// this wait the fence would not be sufficient: a batch of the old run could take the place of a lost
        /// one of the new run.
        fn restart_run(&mut self) -> bool {
            if self
                .delayed_batch
                .as_ref()
                .is_some_and(|delayed_batch| delayed_batch.base.term == self.term)
            {
                return false;
            }
            while self.apply_next_batch() {}
            self.run += 1;
            self.assumed_batches.clone_from(&self.applied_batches);
            self.term > 0
        }
    }
}
