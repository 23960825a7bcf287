//! Proposes batches to Raft and reports exactly one outcome for each.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicUsize, Ordering};

use futures::FutureExt;
use openraft::Raft;
use openraft::error::ClientWriteError;
use openraft::raft::ClientWriteResult;

use super::images_awaiting_commit::{ProposalPosition, ProposedImages};
use super::leader_barrier::QuorumEventSender;
use super::state_machine::StateMachine;
use crate::controller::{Proposal, ProposalOutcome, QuorumEvent};
use crate::quorum::encoding::log_format_version::LogFormatVersion;
use crate::quorum::encoding::raft_values;
use crate::quorum::openraft_types::{
    ApplyResult, BatchEntry, CommittedLeaderId, TypeConfig, WriteResponder,
};

/// Maximum number of proposals without an outcome; further ones are refused. It is below the capacity of
/// raft's queue.
const PENDING_OUTCOMES_MAX: usize = 16_384;

/// Proposes batches for the controller.
pub(crate) struct Proposer {
    raft: Raft<TypeConfig, StateMachine>,
    proposed_images: ProposedImages,
    log_format: LogFormatVersion,
    /// The epoch in which no majority answers this leader. openraft would accept its entries until its long lease ends.
    lost_epoch: Arc<AtomicI32>,
    reporter: OutcomeReporter,
    is_closed: AtomicBool,
}

/// Counts the proposals in flight and reports their outcomes.
#[derive(Clone)]
struct OutcomeReporter {
    event_sender: QuorumEventSender,
    in_flight_count: Arc<AtomicUsize>,
}

impl Proposer {
    pub(crate) fn new(
        raft: Raft<TypeConfig, StateMachine>,
        proposed_images: ProposedImages,
        log_format: LogFormatVersion,
        lost_epoch: Arc<AtomicI32>,
        event_sender: QuorumEventSender,
    ) -> Self {
        let reporter = OutcomeReporter { event_sender, in_flight_count: Arc::default() };
        Self {
            raft,
            proposed_images,
            log_format,
            lost_epoch,
            reporter,
            is_closed: AtomicBool::new(false),
        }
    }

    /// Refuses all further proposals, because the node stops.
    pub(crate) fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
    }

    /// Whether the node stops.
    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Acquire)
    }

    /// Proposes a batch without blocking. There is one caller, and the log has the order of its calls.
    pub(crate) fn propose(&self, proposal: Proposal) {
        let Proposal {
            ticket,
            epoch,
            run,
            batch,
            sessionless: sessionless_brokers,
            origins,
            after: image_after,
        } = proposal;
        let is_full = self.reporter.in_flight_count.load(Ordering::Relaxed) >= PENDING_OUTCOMES_MAX;
        if is_full || self.is_closed() || epoch == self.lost_epoch.load(Ordering::Relaxed) {
            return self.reporter.report_outcome(ticket, ProposalOutcome::NotAppended);
        }
        #[cfg(test)]
        if let Some(rejection) = crate::system::environment::rejection_of_proposal() {
            let reporter = self.reporter.clone();
            let report = move |()| reporter.report_outcome(ticket, ProposalOutcome::NotAppended);
            return drop(crate::system::environment::spawn(rejection.map(report)));
        }
        // The state machine checks this again. A record that cannot be read would stop every broker.
        if let Err(error) = batch.verify() {
            tracing::error!("refused to propose a damaged batch: {error}");
            return self.reporter.report_outcome(ticket, ProposalOutcome::NotAppended);
        }
        let Ok(term) = u64::try_from(epoch) else {
            return self.reporter.report_outcome(ticket, ProposalOutcome::NotAppended);
        };
        let position =
            ProposalPosition { epoch, run_number: run, base_offset: batch.base_offset() };
        let format = self.log_format.next_entry_format();
        let change = BatchEntry {
            format,
            run,
            origins: raft_values::encode_origins(format, &origins),
            sessionless: raft_values::encode_sessionless_brokers(&sessionless_brokers),
            batch: batch.0,
        };
        self.reporter.in_flight_count.fetch_add(1, Ordering::Relaxed);
        self.proposed_images.push(ticket, position, image_after);
        let reporter = self.reporter.clone();
        let proposed_images = self.proposed_images.clone();
        let responder = WriteResponder::new(move |result| {
            let outcome = proposal_outcome(result);
            if matches!(outcome, ProposalOutcome::NotAppended | ProposalOutcome::Unknown) {
                proposed_images.discard_image(ticket);
            }
            reporter.in_flight_count.fetch_sub(1, Ordering::Relaxed);
            reporter.report_outcome(ticket, outcome);
        });
        let leader = CommittedLeaderId::new(term);
        let write = self.raft.write(change).with_leader(leader);
        // Raft's queue has space, so one poll is enough, and no task needs to be woken. If raft has ended, it
        // drops the reply, which reports that.
        let enqueue = tokio::task::unconstrained(write.responder(responder).into_future());
        if !matches!(enqueue.now_or_never(), Some(Ok(()))) {
            tracing::debug!(ticket, "not proposed");
        }
    }
}

impl OutcomeReporter {
    fn report_outcome(&self, ticket: u64, outcome: ProposalOutcome) {
        self.event_sender.send(QuorumEvent::Outcome { ticket, outcome }).ok();
    }
}

fn proposal_outcome(result: Option<ClientWriteResult<TypeConfig>>) -> ProposalOutcome {
    match result {
        Some(Ok(response)) => match response.data {
            ApplyResult::Done => ProposalOutcome::Applied,
            ApplyResult::Void => ProposalOutcome::Void,
        },
        // openraft returns this error only if it has not appended the entry.
        Some(Err(ClientWriteError::ForwardToLeader(_))) => ProposalOutcome::NotAppended,
        Some(Err(_)) | None => ProposalOutcome::Unknown,
    }
}
