//! Lets a majority confirm the leader before it answers a read: `consistent=true`, `/readyz` or a dry run.
//!
//! A leader that was paused or cut off may have a successor without knowing it. The commit of its earlier proposals proves
//! nothing, because the voters may have acknowledged them before the election.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;

use crate::controller::ChangeSource;
use crate::controller::mailbox::{ControllerHandle, Mailbox};
use crate::controller::quorum_controller::RequestResult;
use crate::quorum::Quorum;
use crate::system::environment::spawn;
use yakt_core::api::AnyWriteRequest;
use yakt_core::api::yakt_only::YaktRequest;
use yakt_core::base::refusal;
use yakt_core::rules::{BrokerFetch, Caller, DisconnectedBroker};

/// The wait for a majority, beside this node's measured times. A follower responds only after its own syncs, which can take seconds.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(10);

/// The controller's mailbox, in which a [read](AnyWriteRequest::needs_confirmation) succeeds only with a confirmation.
pub(super) struct ConfirmingMailbox {
    pub(super) controller: ControllerHandle,
    pub(super) quorum: Quorum,
}

impl Mailbox for ConfirmingMailbox {
    fn submit(
        &self,
        request: Box<dyn AnyWriteRequest>,
        caller: Arc<Caller>,
        source: ChangeSource,
        version: i16,
    ) -> oneshot::Receiver<RequestResult> {
        let is_read = request.needs_confirmation();
        let reply = self.controller.submit(request, caller, source, version);
        if !is_read {
            return reply;
        }
        let (mut sender, receiver) = oneshot::channel();
        let quorum = self.quorum.clone();
        spawn(async move {
            let reply = tokio::select! {
                biased;
                () = sender.closed() => None,
                reply = confirm_reply(&quorum, reply) => reply,
            };
            if let Some(reply) = reply {
                // The client may have disconnected.
                sender.send(reply).ok();
            }
        });
        receiver
    }

    fn disconnect(&self, disconnected_broker: DisconnectedBroker) {
        self.controller.disconnect(disconnected_broker);
    }

    fn report_fetch(&self, fetch: BrokerFetch) {
        self.controller.report_fetch(fetch);
    }
}

/// Waits for the reply and for the majority at the same time. A refusal needs no majority. `None`: the controller has stopped.
async fn confirm_reply(
    quorum: &Quorum,
    reply: oneshot::Receiver<RequestResult>,
) -> Option<RequestResult> {
    let success = async {
        match reply.await {
            Ok(reply) if reply.result.is_ok() => Ok(reply),
            failure => Err(failure.ok()),
        }
    };
    let confirmation = async {
        Ok(quorum.confirmed_image(CONFIRMATION_TIMEOUT).await.map(|image| image.end_offset()))
    };
    match futures::future::try_join(success, confirmation).await {
        Ok((reply, Some(offset))) => {
            Some(RequestResult { offset: offset.max(reply.offset), ..reply })
        }
        Ok((_, None)) => {
            Some(RequestResult::refused(&YaktRequest::Nothing, refusal::not_controller(None)))
        }
        Err(failure) => failure,
    }
}
