//! The queues of requests that this node decides as the leader.

pub(crate) mod read_only_controller;

use std::sync::{Arc, Mutex};

use tokio::sync::{mpsc, oneshot};

use crate::controller::ChangeSource;
use crate::controller::quorum_controller::{QueuedRequest, RequestResult, SeenHeartbeat};
use yakt_core::api::AnyWriteRequest;
use yakt_core::base::locks::lock;
use yakt_core::base::refusal;
use yakt_core::base::time_and_random::Clock;
use yakt_core::rules::access::mutation_quota::{QuotaBalance, QuotaBuckets};
use yakt_core::rules::{BrokerFetch, Caller, DisconnectedBroker};

/// Most client requests that wait for a decision. Further ones are refused with a retriable error.
pub(crate) const MAILBOX_MAX: usize = 16_384;
/// The limit of waiting requests for brokers' own requests. They have a separate queue, which goes first.
pub(crate) const BROKER_MAILBOX_MAX: usize = 16_384;
/// Most heartbeats that the listener records between two steps of the controller.
const HEARTBEATS_MAX: usize = 65_536;

/// Most closed connections of brokers that wait for the controller. Further ones are ignored, so that those
/// brokers keep their sessions.
pub(super) const DISCONNECTS_MAX: usize = 1_024;
/// Most reports of Fetches that wait for the controller. Further ones are ignored, which can only delay a fence.
pub(super) const FETCHES_MAX: usize = 16_384;

/// Queues requests for the controller. Clones are cheap. Calls from one task keep their order.
#[derive(Clone)]
pub struct ControllerHandle {
    pub(super) client_request_sender: mpsc::Sender<QueuedRequest>,
    pub(super) broker_request_sender: mpsc::Sender<QueuedRequest>,
    pub(super) heartbeats: Arc<Mutex<Vec<SeenHeartbeat>>>,
    pub(super) disconnect_sender: mpsc::Sender<DisconnectedBroker>,
    pub(super) fetch_sender: mpsc::Sender<BrokerFetch>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) mutation_quotas: Arc<Mutex<QuotaBuckets>>,
}

/// The queue of requests that this node decides.
pub trait Mailbox: Send + Sync {
    /// Queues a request and returns at once. Requests are decided in the order of the calls. If the queue is
    /// full, the response is a refusal. If the sender of the returned channel is dropped, the controller has
    /// stopped.
    fn submit(
        &self,
        request: Box<dyn AnyWriteRequest>,
        caller: Arc<Caller>,
        source: ChangeSource,
        version: i16,
    ) -> oneshot::Receiver<RequestResult>;

    /// Reports that a broker has closed its connections.
    fn disconnect(&self, disconnected_broker: DisconnectedBroker);

    /// Reports a Fetch of the metadata log. Without such reports a crashed broker is fenced when the others have
    /// sent their next heartbeats.
    fn report_fetch(&self, _fetch: BrokerFetch) {}
}

impl Mailbox for ControllerHandle {
    fn submit(
        &self,
        request: Box<dyn AnyWriteRequest>,
        caller: Arc<Caller>,
        source: ChangeSource,
        version: i16,
    ) -> oneshot::Receiver<RequestResult> {
        let (sender, receiver) = oneshot::channel();
        let arrival_time = self.clock.ticks();
        let broker = request.broker();
        if let Some((broker, epoch)) = request.heartbeat() {
            // Recorded before the request is queued, so that a slow controller does not fence a broker that
            // sends heartbeats.
            let mut heartbeats = lock(&self.heartbeats);
            if heartbeats.len() < HEARTBEATS_MAX {
                heartbeats.push(SeenHeartbeat { broker, epoch, at: arrival_time });
            }
        }
        let reply = Box::new(move |result| {
            // The client may have disconnected; then the response is discarded.
            let _ = sender.send(result);
        });
        let queued_request =
            QueuedRequest { request, caller, source, version, arrived: arrival_time, reply };
        let mailbox = if broker.is_some() {
            &self.broker_request_sender
        } else {
            &self.client_request_sender
        };
        if let Err(
            mpsc::error::TrySendError::Full(queued) | mpsc::error::TrySendError::Closed(queued),
        ) = mailbox.try_send(queued_request)
        {
            (queued.reply)(RequestResult::refused(&*queued.request, refusal::overloaded()));
        }
        receiver
    }

    fn disconnect(&self, disconnected_broker: DisconnectedBroker) {
        // Without this report the session of the broker expires as usual.
        let _ = self.disconnect_sender.try_send(disconnected_broker);
    }

    fn report_fetch(&self, fetch: BrokerFetch) {
        let _ = self.fetch_sender.try_send(fetch);
    }
}

impl ControllerHandle {
    /// The number of requests that wait for a decision.
    pub fn waiting(&self) -> usize {
        let mailboxes = [&self.client_request_sender, &self.broker_request_sender];
        let lengths = mailboxes.map(|mailbox| mailbox.max_capacity() - mailbox.capacity());
        lengths.into_iter().sum()
    }

    /// The remaining mutation quotas of all principals that have used them since this node became leader.
    pub fn mutations(&self) -> Vec<QuotaBalance> {
        lock(&self.mutation_quotas).balances(self.clock.ticks())
    }
}
