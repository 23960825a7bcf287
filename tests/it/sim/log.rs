//! Simulates Raft as the controllers see it. Only committed entries are shared. Consensus is left to openraft, and is
//! tested elsewhere with the real store.

use yakt::controller::Proposal;
use yakt::feed::metadata_log::MetadataLog;
use yakt::ids::BrokerId;
use yakt::image::Image;
use yakt::quorum::skip_stale_batches::{BatchBase, StaleBatchFence};
use yakt::records::batch::Batch;

/// An entry of the replicated log.
pub(super) struct Entry {
    pub(super) term: u64,
    pub(super) content: Content,
}

#[expect(clippy::large_enum_variant, reason = "nearly every entry is the large one")]
pub(super) enum Content {
    /// The first entry of a term.
    Blank,
    /// A proposal, with the process and the ticket that wait for its outcome.
    Batch {
        proposer: Process,
        proposal_id: u64,
        run: u32,
        batch: Batch,
        sessionless_brokers: Vec<BrokerId>,
        image_after: Image,
    },
}

/// A node's process, from one crash to the next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Process {
    pub(super) node: usize,
    pub(super) restart_count: u32,
}

/// The log of the quorum, and how much of it is committed.
#[derive(Default)]
pub(super) struct Log {
    pub(super) entries: Vec<Entry>,
    pub(super) committed_count: usize,
    pub(super) term: u64,
    /// The leader of the term.
    pub(super) leader: Option<usize>,
}

impl Log {
    /// Appends what a leader proposes. `false`: it does not lead that term any more.
    pub(super) fn append(&mut self, proposer: Process, proposal: Proposal) -> bool {
        if self.leader != Some(proposer.node) || proposal.epoch as u64 != self.term {
            return false;
        }
        let Proposal {
            ticket: proposal_id,
            epoch,
            run,
            batch,
            sessionless: sessionless_brokers,
            after: image_after,
            ..
        } = proposal;
        let content =
            Content::Batch { proposer, proposal_id, run, batch, sessionless_brokers, image_after };
        self.entries.push(Entry { term: epoch as u64, content });
        true
    }

    /// A new leader in a new term: of the entries that were not committed, it has the first `retained_count`;
    /// the rest is lost. Gives back whose proposals those were.
    pub(super) fn elect_leader(
        &mut self,
        node: usize,
        retained_count: usize,
    ) -> Vec<(Process, u64)> {
        let end = (self.committed_count + retained_count).min(self.entries.len());
        let lost_proposals = self.entries.drain(end..).filter_map(|entry| match entry.content {
            Content::Batch { proposer, proposal_id: ticket, .. } => Some((proposer, ticket)),
            Content::Blank => None,
        });
        let lost_proposals = lost_proposals.collect();
        self.term += 1;
        self.leader = Some(node);
        self.entries.push(Entry { term: self.term, content: Content::Blank });
        lost_proposals
    }

    /// What two runs of one seed must have in common.
    pub(super) fn entry_contents(&self) -> Vec<(u64, Vec<u8>)> {
        let bytes = |entry: &Entry| match &entry.content {
            Content::Blank => Vec::new(),
            Content::Batch { batch, .. } => batch.0.to_vec(),
        };
        self.entries.iter().map(|entry| (entry.term, bytes(entry))).collect()
    }
}

/// One node's applied state: what `quorum/apply/state_machine.rs` keeps, without disk and tasks.
#[derive(Clone, Default)]
pub(super) struct Applied {
    pub(super) entry_count: usize,
    pub(super) image: Image,
    pub(super) log_tail: MetadataLog,
    fence: StaleBatchFence,
}

/// What applying an entry meant.
pub(super) enum Effect {
    /// The first entry of a term.
    Term,
    /// A batch that passed the guard.
    Passed { proposer: Process, proposal_id: u64 },
    /// A batch that changed nothing.
    Void { proposer: Process, proposal_id: u64 },
}

impl Applied {
    /// Applies the next committed entry. `own`: this node proposed it and may take the image that
    /// came with it; it is compared with an independent apply all the same.
    pub(super) fn apply_entry(&mut self, entry: &Entry) -> Result<Effect, String> {
        self.entry_count += 1;
        let Content::Batch {
            proposer,
            proposal_id: ticket,
            run,
            batch,
            sessionless_brokers,
            image_after,
        } = &entry.content
        else {
            return Ok(Effect::Term);
        };
        let (proposer, ticket) = (*proposer, *ticket);
        let base =
            BatchBase { term: batch.epoch() as u64, run: *run, base_offset: batch.base_offset() };
        if !self.fence.pass(base, entry.term, self.image.end_offset()) {
            return Ok(Effect::Void { proposer, proposal_id: ticket });
        }
        self.image.apply_batch(batch, sessionless_brokers).map_err(|error| {
            format!("a committed batch does not apply at {}: {error}", batch.base_offset())
        })?;
        if image_after.end_offset() != self.image.end_offset()
            || !image_after.records().eq(self.image.records())
        {
            return Err(format!(
                "the image that the leader decided on differs from the one that its batch at {} makes",
                batch.base_offset()
            ));
        }
        self.log_tail.push(batch.clone());
        Ok(Effect::Passed { proposer, proposal_id: ticket })
    }
}
