//! The active controller: decides requests one after another on `ahead`, the image with everything proposed
//! so far, and answers each when its own proposal is committed.
//!
//! Begin with [`quorum_controller`].
//!
//! | file | contents |
//! |---|---|
//! | [`quorum_controller`] | the leader as a state machine: events in, effects out |
//! | [`kafka_request`] | a request of the Kafka protocol with its caller |
//! | [`mailbox`] | the queues of requests |
//! | [`leader_router`] [`forwarded_request_codec`] | routes writes to the leader; their encoding |
//! | [`read_context`] | what rules need to answer a read |
//! | [`large_reads`] | the threads for reads whose cost grows with the cluster |
//! | [`cluster_health_monitor`] | the problems of the cluster, exchanged between the nodes |
//! | [`move_service`] | the task of decommissions and rebalances |
//! | [`operation`] | the one path of YAKt's own operations: authorize, preview, commit, report |
//! | [`maintenance_command`] | the responses to `yakt can-stop` and `yakt demote` |
//! | [`elect_command`] | the responses to `yakt elect` |
//! | [`policy_command`] [`policy_log`] | the responses to `yakt policy`; the log of violations |
//! | [`event_loop`] | waits for events, runs steps, carries out their effects |
//! | [`batch_accumulator`] | the record batch of a step |
//! | [`task_schedule`] | when periodic tasks are due |
//! | [`operator_log`] [`refusal_log`] [`event_loop_metrics`] | log lines for operators, and metrics |
//! | [`voter_requests`] | checks of AddRaftVoter, RemoveRaftVoter and UpdateRaftVoter |
//!
//! This module reaches the quorum only through the trait [`RaftClient`]. It does not use openraft, the disk,
//! sockets or HTTP.

pub(crate) mod quorum_controller;
pub(crate) mod kafka_request;
pub(crate) mod mailbox;
pub(crate) mod leader_router;
pub(crate) mod read_context;
pub(crate) mod large_reads;
pub(crate) mod cluster_health_monitor;
pub(crate) mod move_service;
pub(crate) mod forwarded_request_codec;
mod append_linger;
mod batch_accumulator;
mod event_loop_metrics;
mod operator_log;
pub(crate) mod operation;
pub(crate) mod maintenance_command;
mod elect_command;
pub(crate) mod marked_partitions_command;
mod policy_command;
mod policy_log;
pub(crate) mod refusal_log;
pub(crate) mod event_loop;
mod task_schedule;
pub(crate) mod voter_change_origins;
pub(crate) mod voter_requests;

use std::future::Future;
use std::pin::Pin;

use yakt_core::base::ids::{BrokerId, Epoch, Uuid, Voter};
use yakt_core::base::refusal::Refusal;
use yakt_core::describe::ChangeAuthor;
use yakt_core::image::Image;
use yakt_core::records::batch::Batch;
use yakt_core::rules::Caller;

pub use crate::feed::record_origin::ChangeSource;
pub(crate) use crate::feed::record_origin::{BackgroundTask, RecordOrigin};

/// The author of records with this origin, for their description.
pub(crate) fn change_author(origin: &RecordOrigin) -> ChangeAuthor {
    match origin.source {
        ChangeSource::Http | ChangeSource::Command => ChangeAuthor::Operator,
        ChangeSource::BackgroundTask(BackgroundTask::PartitionMoves) => ChangeAuthor::MoveTask,
        _ => ChangeAuthor::Other,
    }
}

/// The origin of the records that a request of this caller causes.
pub(crate) fn request_origin(caller: &Caller, source: ChangeSource) -> RecordOrigin {
    RecordOrigin {
        principal: caller.principal.clone(),
        client_id: caller.client_id.clone().unwrap_or_default(),
        host: caller.host.as_str().into(),
        source,
    }
}

/// A batch to append to the log, with the image after it.
#[derive(Clone, Debug)]
pub struct Proposal {
    /// Identifies this proposal in its [`ProposalOutcome`]. Rises by one with each proposal.
    pub ticket: u64,
    /// The term of the decision. In another term the batch is not appended.
    pub epoch: Epoch,
    /// The run in which it was decided: the time for which `ahead` was used without interruption. From 1 in
    /// each term.
    pub run: u32,
    /// The records, encoded as the log stores them and brokers receive them.
    pub batch: Batch,
    /// Brokers that become sessionless with this batch.
    pub sessionless: Vec<BrokerId>,
    /// The origins of the records in their order, each with the number of its records.
    pub origins: Vec<(u32, RecordOrigin)>,
    /// The image after the batch. The leader publishes it when the batch is committed and not stale.
    pub after: Image,
}

/// The result of a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProposalOutcome {
    /// Committed and applied.
    Applied,
    /// Committed, but stale: it was decided on a state that never existed, so it changed nothing.
    Void,
    /// Not appended to the log.
    NotAppended,
    /// Unknown: it may still be committed.
    Unknown,
}

/// Events from the quorum to the controller, in order.
#[derive(Clone, Debug)]
pub enum QuorumEvent {
    /// This node leads `epoch` and has applied the first entry of its own term (the leader barrier).
    Leading {
        /// The term.
        epoch: Epoch,
        /// The committed image to begin with.
        image: Image,
    },
    /// This node does not lead.
    Following {
        /// The newest known term.
        epoch: Epoch,
        /// Its leader, if known.
        leader: Option<BrokerId>,
    },
    /// The result of a proposal. Each proposal gets exactly one.
    Outcome {
        /// The ticket of the proposal.
        ticket: u64,
        /// The result.
        outcome: ProposalOutcome,
    },
    /// The response to [`RaftClient::barrier`]. With an image, this node still leads `epoch`, and the image
    /// holds everything committed. `None`: no majority responded, or leadership is lost.
    Barrier {
        /// The term of the request.
        epoch: Epoch,
        /// The committed image.
        image: Option<Image>,
    },
    /// This node leads `epoch`, but no majority has responded for so long that it must not answer brokers. It
    /// is unknown whether proposals in flight will be committed.
    OutOfContact {
        /// The term.
        epoch: Epoch,
    },
    /// The committed voter set changed, outside a joint configuration. Changes applied before the leader
    /// barrier are reported before [`QuorumEvent::Leading`].
    Voters(Vec<Voter>),
}

/// A boxed future, for the few slow calls of [`RaftClient`].
pub type BoxedFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The controller's interface to the quorum. `quorum` implements it with openraft.
/// It exposes no openraft types.
pub trait RaftClient: Send + Sync + 'static {
    /// Proposes a batch without blocking. The log has the order of the calls. The result arrives as
    /// [`QuorumEvent::Outcome`].
    fn propose(&self, proposal: Proposal);
    /// Requests a linearizable barrier. The response arrives as [`QuorumEvent::Barrier`].
    fn barrier(&self, epoch: Epoch);
    /// Resigns leadership as soon as another voter can take over: at once if one has the whole log, otherwise
    /// when no more entries are written. Can be called repeatedly in a term.
    fn resign(&self, epoch: Epoch);
    /// Makes this observer a voter, with AddRaftVoter's checks and its two membership steps.
    fn add_voter(&self, voter: Voter) -> BoxedFuture<Result<(), Refusal>>;
    /// Removes this voter.
    fn remove_voter(&self, id: BrokerId, directory_id: Uuid) -> BoxedFuture<Result<(), Refusal>>;
    /// Replaces a voter's endpoints.
    fn update_voter(&self, voter: Voter) -> BoxedFuture<Result<(), Refusal>>;
}
