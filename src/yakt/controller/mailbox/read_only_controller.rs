//! Takes the place of the active controller where Apache's controllers lead: it decides on the state that was read from
//! them, and refuses each decision that has records. So reports, plans and dry runs are those of a node.
//!
//! It has no connection, and so cannot write. Apache's leader does not show heartbeats. The last Fetch of a broker counts as
//! its last heartbeat.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::error::ResponseError;
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;

use crate::controller::BoxedFuture;
use crate::controller::kafka_request::KafkaRequest;
use crate::controller::leader_router::{AsyncApiHandler, LeaderRouter, RemoteLeader};
use crate::controller::mailbox::{ControllerHandle, MAILBOX_MAX};
use crate::controller::move_service::{MoveService, SizeSource};
use crate::controller::quorum_controller::{QueuedRequest, RequestResult, RequestTimes};
use crate::controller::read_context::view;
use crate::feed::PublishedState;
use crate::system::entropy::random_source;
use yakt_core::api::{AnyResponse, ApiResult};
use yakt_core::base::ids::Millis;
use yakt_core::base::refusal::{self, Refusal};
use yakt_core::base::time_and_random::Clock;
use yakt_core::rules::{DecisionContext, LeaderSoftState, SoftStateChange};
use yakt_core::settings::Settings;

/// Longest wait until the leader confirms the state.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(10);

/// The response to every write.
pub(crate) fn write_refusal() -> Refusal {
    refusal::invalid_request(
        "Nothing was changed: Apache Kafka's controllers lead this cluster, and YAKt only reads from them. This request \
         needs YAKt's controllers: see docs/migrate.md.",
    )
}

/// Starts a controller that runs until its router and its handle are dropped.
pub(crate) fn start_read_only_controller(
    published: watch::Receiver<Arc<PublishedState>>,
    settings: Arc<Settings>,
    clock: Arc<dyn Clock>,
    size_source: Option<Box<dyn SizeSource>>,
) -> (LeaderRouter, ControllerHandle) {
    let (sender, requests) = mpsc::channel(MAILBOX_MAX);
    let handle = ControllerHandle {
        client_request_sender: sender.clone(),
        broker_request_sender: sender,
        heartbeats: Arc::default(),
        disconnect_sender: mpsc::channel(1).0,
        fetch_sender: mpsc::channel(1).0,
        clock: Arc::clone(&clock),
        mutation_quotas: Arc::default(),
    };
    let router = LeaderRouter {
        published: published.clone(),
        mailbox: Arc::new(handle.clone()),
        quorum: Arc::new(NoQuorum),
        remote_leader: Arc::new(NoQuorum),
        moves: MoveService::new(Arc::clone(&clock), size_source),
        settings: Arc::clone(&settings),
    };
    tokio::spawn(ReadOnlyController { published, settings, clock }.run(requests));
    (router, handle)
}

struct ReadOnlyController {
    published: watch::Receiver<Arc<PublishedState>>,
    settings: Arc<Settings>,
    clock: Arc<dyn Clock>,
}

impl ReadOnlyController {
    async fn run(mut self, mut requests: mpsc::Receiver<QueuedRequest>) {
        while let Some(queued) = requests.recv().await {
            let arrival_time = self.clock.now() - self.clock.ticks().ms_since(queued.arrived);
            let state = self.state_confirmed_since(arrival_time).await;
            let result = state.and_then(|state| self.decide(&state, &queued));
            let result = result.map_err(|refusal| {
                let response = queued.request.refuse(&refusal);
                (refusal, response)
            });
            (queued.reply)(RequestResult { result, offset: 0, times: RequestTimes::default() });
        }
    }

    /// A state with everything that was committed at this time. The leader's own row has the time of the confirmation.
    async fn state_confirmed_since(
        &mut self,
        time: Millis,
    ) -> Result<Arc<PublishedState>, Refusal> {
        let is_settled = |state: &Arc<PublishedState>| {
            let quorum = &state.quorum;
            let mut rows = quorum.replicas.iter();
            !quorum.active
                || rows.any(|row| Some(row.id) == quorum.leader && row.last_fetch_ms >= time)
        };
        let state = timeout(CONFIRMATION_TIMEOUT, self.published.wait_for(is_settled)).await;
        let state = state.ok().and_then(Result::ok).map(|state| Arc::clone(&state));
        state.filter(|state| state.quorum.active).ok_or_else(|| {
            let text = "The active controller has not confirmed the state that was read from it.";
            Refusal::new(ResponseError::NotController, text)
        })
    }

    fn decide(
        &self,
        state: &PublishedState,
        queued: &QueuedRequest,
    ) -> Result<Box<dyn AnyResponse>, Refusal> {
        let (now, ticks) = (self.clock.now(), self.clock.ticks());
        let mut soft_state = LeaderSoftState::default();
        // After its metadata directory was replaced, a broker has two rows for some minutes. The later Fetch counts.
        let mut rows: Vec<_> =
            state.quorum.replicas.iter().filter(|row| row.last_fetch_ms >= 0).collect();
        rows.sort_by_key(|row| row.last_fetch_ms);
        for row in rows {
            let Some(broker) = state.image.broker(row.id) else { continue };
            soft_state.apply(SoftStateChange::Heartbeat {
                broker: broker.id,
                epoch: broker.epoch,
                at: ticks.plus_ms(row.last_fetch_ms - now),
                metadata_offset: row.end_offset - 1,
            });
        }
        let decision = queued.request.decide(&DecisionContext {
            view: view(state, &self.settings, &queued.caller, queued.version),
            soft_state: &soft_state,
            now,
            ticks,
            random: &random_source(),
        })?;
        let writes = !decision.records.is_empty()
            || !decision.sessionless.is_empty()
            || !decision.new_controllers.is_empty()
            || decision.plan.is_some();
        if writes { Err(write_refusal()) } else { Ok(decision.response) }
    }
}

/// Nothing is forwarded, and no voter is changed.
struct NoQuorum;

impl RemoteLeader for NoQuorum {
    fn send(&self, _key: i16, _body: Bytes) -> BoxedFuture<anyhow::Result<Bytes>> {
        Box::pin(ready(Err(write_refusal().into())))
    }
}

impl AsyncApiHandler for NoQuorum {
    fn serve(&self, _kafka_request: KafkaRequest) -> BoxedFuture<Option<ApiResult>> {
        Box::pin(ready(None))
    }
}
