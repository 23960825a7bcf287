//! The inputs and the effects of a step of the controller.

use std::collections::VecDeque;
use std::sync::Arc;

use super::deferred_responses::WaitingRequest;
use crate::controller::RecordOrigin;
use crate::controller::{BackgroundTask, ChangeSource, Proposal, QuorumEvent};
use yakt_core::api::{AnyWriteRequest, ApiResult};
use yakt_core::base::ids::{BrokerEpoch, BrokerId, Epoch, Millis, Offset, Uuid};
use yakt_core::base::refusal::Refusal;
use yakt_core::base::time_and_random::Ticks;
use yakt_core::image::Image;
use yakt_core::records::Record;
use yakt_core::rules::access::mutation_quota::{QuotaBucket, QuotaOwner};
use yakt_core::rules::brokers::block_registration_on_divergence::BrokerLogPositions;
use yakt_core::rules::policy::guard::RuleViolations;
use yakt_core::rules::{BrokerFetch, Caller, DisconnectedBroker};

/// The inputs of a step.
#[expect(clippy::large_enum_variant, reason = "there is one at a time, and none is kept")]
pub enum ControllerEvent {
    /// Requests, in the order in which they are decided.
    Requests(VecDeque<QueuedRequest>),
    /// Heartbeats that arrived since the last step.
    Heartbeats(Vec<SeenHeartbeat>),
    /// A broker has closed its connections.
    Disconnected(DisconnectedBroker),
    /// Fetches of the metadata log that arrived shortly after a broker has crashed.
    Fetches(Vec<BrokerFetch>),
    /// The log positions of brokers, while some are diverged, or were until now.
    BrokerLogs(BrokerLogPositions),
    /// An event from the quorum.
    Quorum(QuorumEvent),
    /// The deadline of [`QuorumController::wake_at`](super::QuorumController::wake_at) has passed, and the
    /// queue of broker requests is empty.
    Tick,
}

/// A request in the mailbox.
pub struct QueuedRequest {
    /// The request.
    pub request: Box<dyn AnyWriteRequest>,
    /// The sender.
    pub caller: Arc<Caller>,
    /// The API or interface that it came through.
    pub source: ChangeSource,
    /// Version of the request.
    pub version: i16,
    /// When it arrived at the listener.
    pub arrived: Ticks,
    /// Receives the response.
    pub reply: ReplyCallback,
}

/// Passes the response on to the connection.
pub(crate) type ReplyCallback = Box<dyn FnOnce(RequestResult) + Send>;

/// The result of a request.
pub struct RequestResult {
    /// The response, or the refusal with its error response.
    pub result: ApiResult,
    /// The end offset from which an image holds the result; 0 if nothing was decided.
    pub offset: Offset,
    /// How long it took, measured by the controller loop.
    pub times: RequestTimes,
}

impl RequestResult {
    /// The result of a request for which nothing was decided.
    pub(crate) fn refused(request: &dyn AnyWriteRequest, refusal: Refusal) -> Self {
        let response = request.refuse(&refusal);
        Self { result: Err((refusal, response)), offset: 0, times: RequestTimes::default() }
    }
}

/// Durations of a request within the controller.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RequestTimes {
    /// Microseconds in the mailbox.
    pub queue_us: i64,
    /// Microseconds from the mailbox to the response, which is mostly the time of the commit.
    pub remote_us: i64,
}

/// A heartbeat, recorded when it arrived and before it was queued.
#[derive(Clone, Copy, Debug)]
pub struct SeenHeartbeat {
    /// The broker.
    pub broker: BrokerId,
    /// The epoch in the request. It counts only if it is the registered one.
    pub epoch: BrokerEpoch,
    /// When it arrived.
    pub at: Ticks,
}

/// The time at the begin of the step.
#[derive(Clone, Copy, Debug)]
pub struct StepTime {
    /// Wall clock.
    pub millis: Millis,
    /// Monotonic clock.
    pub ticks: Ticks,
}

/// The effects of a step. The loop carries them out in this order.
#[derive(Default)]
pub struct StepEffects {
    /// Batches to propose in this order.
    pub proposals: Vec<Proposal>,
    /// Responses to send.
    pub replies: Vec<(ReplyCallback, RequestResult)>,
    /// Request a barrier in this term.
    pub barrier: Option<Epoch>,
    /// Resign leadership of this term.
    pub resign: Option<Epoch>,
    /// Unclean elections and elections from the eligible leader replicas in the proposals.
    pub elections: ElectionCounts,
    /// Brokers that the proposals fence because of their silence or their end.
    pub fences: FenceCounts,
    /// The remaining mutation quotas of principals that used them.
    pub mutations: Vec<(QuotaOwner, QuotaBucket)>,
    /// Diverged brokers that an operator admitted: their ids and metadata directories.
    pub admitted_brokers: Vec<(BrokerId, Uuid)>,
    /// Violations of topic policies, each with the origin of its request.
    pub policy_violations: Vec<(RecordOrigin, RuleViolations)>,
    /// The requests for which the step had no time, in their order.
    pub undecided_requests: VecDeque<QueuedRequest>,
}

/// Elections of leaders from outside the ISR.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ElectionCounts {
    /// Unclean elections, which can lose data.
    pub unclean: u64,
    /// Elections from the eligible leader replicas.
    pub eligible: u64,
}

/// Brokers that the controller fenced without a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FenceCounts {
    /// Their sessions expired.
    pub session_timeout: u64,
    /// Their processes ended.
    pub process_ended: u64,
}

impl StepEffects {
    /// Answers this request with a refusal.
    pub(super) fn refuse_request(&mut self, waiting_request: WaitingRequest, refusal: Refusal) {
        self.replies.push(waiting_request.refuse(refusal));
    }
}

impl FenceCounts {
    /// Counts the record if it fences a broker.
    pub(super) fn count_fencing(&mut self, record: &Record, source: ChangeSource) {
        if !matches!(record, Record::BrokerRegistrationChange(change) if change.fenced == 1) {
            return;
        }
        match source {
            ChangeSource::BackgroundTask(BackgroundTask::SilentBroker) => self.session_timeout += 1,
            ChangeSource::BackgroundTask(BackgroundTask::CrashedBroker) => self.process_ended += 1,
            _ => {}
        }
    }
}

impl ElectionCounts {
    /// Counts the election in this record, if any.
    pub(super) fn count_election(&mut self, image: &Image, record: &Record) {
        let Record::PartitionChange(change) = record else {
            return;
        };
        let leader = BrokerId(change.leader);
        // A leader elected from the eligible leader replicas is removed from them, so the record contains
        // that field.
        let may_be_outside_isr =
            change.eligible_leader_replicas.is_some() || change.leader_recovery_state == 1;
        if leader.0 < 0 || !may_be_outside_isr {
            // The leader stays, there is none, or it comes from the ISR.
            return;
        }
        let Some(partition_before) = image.partition(change.topic_id, change.partition_id) else {
            // The same decision creates the partition, so it had no leader to replace.
            return;
        };
        if partition_before.elr().contains(&leader) {
            self.eligible += u64::from(!partition_before.isr().contains(&leader));
        } else if change.leader_recovery_state == 1 {
            // Without ELR, a last leader that may have lost records is still in the ISR.
            self.unclean += 1;
        }
    }
}
