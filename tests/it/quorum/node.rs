//! An in-process test node, and a helper that decides batches as a leader does.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;
use yakt::internals::controller::{Proposal, ProposalOutcome, QuorumEvent};
use yakt::internals::feed::PublishedState;
use yakt::internals::quorum::{Quorum, QuorumEvents};
use yakt::internals::security::ConnectionSecurity;
use yakt::internals::system::clock::SystemClock;
use yakt_core::base::ids::{Epoch, Uuid};
use yakt_core::base::time_and_random::Clock;
use yakt_core::image::Image;
use yakt_core::records::batch::Batch;
use yakt_core::records::{Record, TopicRecord};
use yakt_core::settings::Settings;

pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);

/// A node and what it reports.
pub(crate) struct Node {
    pub(crate) quorum: Quorum,
    pub(crate) events: QuorumEvents,
    pub(crate) state_receiver: watch::Receiver<Arc<PublishedState>>,
    clock: Arc<SystemClock>,
    fetch_timeout_ms: i64,
}

impl Node {
    pub(crate) async fn start(settings: Settings) -> Self {
        let clock = Arc::new(SystemClock::new());
        let fetch_timeout_ms = settings.controller_quorum_fetch_timeout_ms;
        let start_result = Quorum::start(
            Arc::new(settings),
            ConnectionSecurity::none(),
            clock.clone(),
            Vec::new(),
        )
        .await;
        let (quorum, events, state_receiver) = start_result.unwrap();
        Self { quorum, events, state_receiver, clock, fetch_timeout_ms }
    }

    /// Whether it leads and may answer brokers.
    pub(crate) fn is_leader_with_quorum(&self) -> bool {
        self.state_receiver.borrow().leads_with_quorum(self.clock.ticks(), self.fetch_timeout_ms)
    }

    pub(crate) async fn next_event(&mut self) -> QuorumEvent {
        timeout(TIMEOUT, self.events.recv()).await.expect("no event").expect("no more events")
    }

    /// Waits until it leads.
    pub(crate) async fn wait_for_leadership(&mut self) -> (Epoch, Image) {
        loop {
            if let QuorumEvent::Leading { epoch, image } = self.next_event().await {
                return (epoch, image);
            }
        }
    }

    /// Waits for the next outcomes, in the order they come.
    pub(crate) async fn wait_for_outcomes(&mut self, count: usize) -> Vec<(u64, ProposalOutcome)> {
        let mut outcomes = Vec::new();
        while outcomes.len() < count {
            if let QuorumEvent::Outcome { ticket, outcome } = self.next_event().await {
                outcomes.push((ticket, outcome));
            }
        }
        outcomes
    }

    pub(crate) fn end_offset(&self) -> i64 {
        self.state_receiver.borrow().image.end_offset()
    }
}

/// Decides batches as the controller does: each on everything before it.
pub(crate) struct Decider {
    pub(crate) epoch: Epoch,
    pub(crate) run: u32,
    pub(crate) last_proposal_id: u64,
    pub(crate) ahead_image: Image,
}

impl Decider {
    pub(crate) fn new(epoch: Epoch, ahead_image: Image) -> Self {
        Self { epoch, run: 1, last_proposal_id: 0, ahead_image }
    }

    pub(crate) fn decide(&mut self, records: &[Record]) -> Proposal {
        let batch =
            Batch::build(self.ahead_image.end_offset(), self.epoch, 1_000, 30, records).unwrap();
        self.ahead_image.apply_batch(&batch, &[]).unwrap();
        self.last_proposal_id += 1;
        Proposal {
            ticket: self.last_proposal_id,
            epoch: self.epoch,
            run: self.run,
            batch,
            sessionless: Vec::new(),
            origins: Vec::new(),
            after: self.ahead_image.clone(),
        }
    }

    pub(crate) fn topic_proposal(&mut self, name: &str) -> Proposal {
        let topic_id = Uuid::from_u128(0x7000 + self.ahead_image.end_offset() as u128);
        self.decide(&[TopicRecord { name: name.to_owned(), topic_id }.into()])
    }
}
