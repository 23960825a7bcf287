//! Dispatches a request: finds its row in the API table and its handler, and decides when it begins.
//!
//! The header is parsed and the memory is charged before the body is decoded. A write enters the controller's
//! mailbox at once, so that pipelined requests are decided together. Other requests wait until the earlier
//! ones of the connection are answered.

use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;

use crate::controller::BoxedFuture;
use crate::controller::kafka_request::KafkaRequest;
use crate::feed::PublishedState;
use crate::security::ConnectionSecurity;
use crate::security::sasl::SaslSharedState;
use yakt_core::api::{AnyResponse, AnyWriteRequest, ApiFlag, ApiHandler, SupportedApi};
use yakt_core::base::ids::ApiKey;
use yakt_core::base::metrics::CloseReason;

use super::authorization;
use super::authorize_controller_requests::ControllerAccess;
use super::auto_create_missing_topics::RunningBrokers;
use super::broker_watch::BrokerWatch;
use super::classify_request;
use super::classify_request::{ParsedRequest, RequestTarget};
use super::connection_limits::ConnectionClass;
use super::context::WireContext;
use super::envelope;
use super::frame::{FRAME_BYTES_MAX, PEER_FRAME_BYTES_MAX, RequestFrameHeader};
use super::memory_budget::{MemoryBudget, memory_class};
use super::misdirected_brokers::{ChannelRequest, RefusedFirstRequests};
use super::outcome::RequestOutcome;
use super::pending_request::{
    PendingRequest, QueuedFetch, RequestStage, RequestTiming, ResponseFormat, ResponseWrapper,
    ShutdownPolicy,
};
use super::pre_auth_responses;
use super::read_lines::ReadSender;
use super::read_requests::{ReadBody, ReadHandler};
use super::rejection_log::RejectionLog;
use super::session::ClientSession;

/// Dispatches the requests of all connections.
pub struct Dispatcher {
    /// The interfaces to other modules.
    pub context: WireContext,
    /// The memory budget that all connections share.
    pub budget: Arc<MemoryBudget>,
    /// `socket.request.max.bytes`.
    pub frame_bytes_max: usize,
    /// Logs rejected connections once.
    pub rejections: RejectionLog,
    /// Which connections may send private requests of controllers.
    pub controller_access: ControllerAccess,
    /// Answers reads from the published state.
    pub reads: ReadHandler,
    /// Notices brokers whose processes have ended, unless `yakt.crash.detection.enable` is off.
    pub broker_watch: Option<Arc<BrokerWatch>>,
    /// The requests that brokers have yet to repeat.
    pub refused_first_requests: RefusedFirstRequests,
    /// The TLS and SASL configuration of each listener.
    pub security: ConnectionSecurity,
    /// The state that all SASL logins share.
    pub logins: Arc<SaslSharedState>,
}

impl Dispatcher {
    /// A dispatcher with a new memory budget, and a source of the brokers' settings for the automatic creation of topics.
    pub fn new(
        context: WireContext,
        security: ConnectionSecurity,
        brokers: Option<Arc<dyn RunningBrokers>>,
    ) -> Self {
        let context = authorization::with_authorization(context);
        let frame_bytes_max = usize::try_from(context.settings.socket_request_max_bytes);
        let budget = MemoryBudget::of_node();
        let logins = pre_auth_responses::sasl_shared_state(&context);
        Self {
            reads: ReadHandler::new(context.clone(), brokers),
            broker_watch: context
                .settings
                .yakt_crash_detection_enable
                .then(|| BrokerWatch::new(context.clone())),
            controller_access: ControllerAccess::new(security.name_resolver().clone()),
            rejections: RejectionLog::new(
                Arc::clone(&context.observations),
                Arc::clone(&context.clock),
            ),
            refused_first_requests: RefusedFirstRequests::default(),
            context,
            security,
            logins,
            budget,
            frame_bytes_max: frame_bytes_max.unwrap_or(FRAME_BYTES_MAX).max(PEER_FRAME_BYTES_MAX),
        }
    }

    /// Begins the request in a complete frame. After an error the connection closes once all earlier requests
    /// are answered.
    pub fn begin(
        &self,
        session: &mut ClientSession,
        mut frame: Bytes,
    ) -> Result<PendingRequest, CloseReason> {
        let received_at = self.context.clock.ticks();
        let size = frame.len();
        let header = RequestFrameHeader::take(&mut frame)?;
        let rejections = &self.rejections;
        let access = &self.controller_access;
        let parsed_request = classify_request::parse_frame(
            &self.context,
            rejections,
            access,
            session,
            &header,
            frame.clone(),
        )?;
        let ParsedRequest { response_format: format, target, decoded_size } = parsed_request;
        let memory = size.saturating_add(decoded_size);
        let class = memory_class(header.key, session.permit.class());
        let (memory_bytes, start_result) = if session.memory.take_for_class(memory, class) {
            let stage = match self.redirect_broker(&header, &frame, &target, session) {
                Some(outcome) => Ok(RequestStage::Done(outcome)),
                None => self.start_request(target, &format, session),
            };
            (memory, stage)
        } else {
            (0, Err(CloseReason::Memory))
        };
        let stage = match start_result {
            // Errors of an embedded request are reported on the outer one.
            Err(reason) if !matches!(format.wrapper, ResponseWrapper::Plain) => {
                RequestStage::Done(RequestOutcome::Close(reason))
            }
            stage => stage?,
        };
        let api_key = header.key;
        Ok(PendingRequest {
            api_key,
            response_format: format,
            stage,
            received_at,
            result_end_offset: 0,
            timing: RequestTiming::Working,
            memory_bytes,
        })
    }

    /// The response to a broker that must first show that it means this controller; `None` for any other request.
    fn redirect_broker(
        &self,
        header: &RequestFrameHeader,
        frame_body: &[u8],
        target: &RequestTarget,
        session: &mut ClientSession,
    ) -> Option<RequestOutcome> {
        let RequestTarget::Row { supported_api: row, request } = target else { return None };
        if session.is_broker_admitted {
            return None;
        }
        let (address, cluster_id) =
            (session.peer_address, &self.context.settings.identity.cluster_id);
        let first_request = ChannelRequest::of(header, request, frame_body, address, cluster_id)
            .filter(|_| authorization::has_cluster_action(&self.context, session))?;
        let now = self.context.clock.ticks();
        let Err(refusal) = self.refused_first_requests.admit(first_request, now) else {
            // A repeated registration gets its real error. The next one is sent back again, because a clone can return
            // before it has learned the address of its own controller.
            session.is_broker_admitted = row.key != ApiKey::BrokerRegistration;
            return None;
        };
        let response: Box<dyn AnyResponse> = match row.kind {
            ApiHandler::Write(decode) if header.key != ApiKey::Envelope as i16 => {
                // A malformed body changes nothing, and is refused as on any connection.
                decode(request.body.clone(), request.version).ok()?.refuse(&refusal)
            }
            _ => Box::new(envelope::refused(refusal.code)),
        };
        Some(RequestOutcome::Refused(refusal, response))
    }

    /// Passes a request to its handler.
    fn start_request(
        &self,
        target: RequestTarget,
        format: &ResponseFormat,
        session: &mut ClientSession,
    ) -> Result<RequestStage, CloseReason> {
        let (row, kafka_request) = match target {
            RequestTarget::Row { supported_api: row, request: kafka_request } => {
                (row, kafka_request)
            }
            RequestTarget::Peer(peer_request) => {
                return Ok(private_request_stage(self.context.peers.answer(peer_request)));
            }
            RequestTarget::Command { body, caller } => {
                let leader = self.context.leader.clone();
                let response =
                    async move { leader.decide_encoded_request(&body, Some(caller)).await };
                return Ok(private_request_stage(Box::pin(response)));
            }
            RequestTarget::Completed(outcome) => return Ok(RequestStage::Done(outcome)),
        };
        // Forwarded requests are not forwarded again, and brokers find the leader themselves.
        let may_forward = matches!(format.wrapper, ResponseWrapper::Plain);
        Ok(match row.kind {
            ApiHandler::Read(decode) => RequestStage::Read {
                request: ReadBody::new(decode, &kafka_request)?,
                kafka_request,
            },
            ApiHandler::Write(write) => {
                self.submit_write(row, write, kafka_request, may_forward, session)?
            }
            ApiHandler::Feed => {
                let is_watched = self.broker_watch.is_some()
                    && may_forward
                    && kafka_request.api == ApiKey::Fetch;
                let first_fetch_at = is_watched.then(|| {
                    *session.first_fetch_at.get_or_insert_with(|| self.context.clock.ticks())
                });
                RequestStage::Fetch(QueuedFetch { kafka_request, first_fetch_at })
            }
            ApiHandler::Quorum if may_forward && self.context.leader.is_leader_remote() => {
                let response =
                    self.context.leader.ask_leader(kafka_request).map(RequestOutcome::from);
                RequestStage::Async {
                    response: Box::pin(response),
                    on_shutdown: ShutdownPolicy::WaitFor,
                }
            }
            ApiHandler::Quorum => RequestStage::Quorum(kafka_request),
            // Envelope is the only such API, and it was unwrapped before.
            ApiHandler::Session => return Err(CloseReason::UnsupportedVersion),
        })
    }

    /// Passes a request about the quorum to its handler. Only DescribeQuorum is a read, which needs a turn.
    pub(super) fn begin_quorum_request(
        &self,
        kafka_request: KafkaRequest,
        sender: ReadSender,
    ) -> RequestStage {
        if kafka_request.api == ApiKey::DescribeQuorum {
            self.reads.begin_quorum_description(kafka_request, sender)
        } else {
            RequestStage::from_handler(&*self.context.leader.quorum, kafka_request)
        }
    }

    /// Authorizes a Fetch or FetchSnapshot and passes it to `feed`.
    pub(super) fn begin_fetch(
        &self,
        session: &ClientSession,
        queued_fetch: QueuedFetch,
    ) -> RequestStage {
        let QueuedFetch { kafka_request, first_fetch_at } = queued_fetch;
        if let Some(outcome) =
            authorization::authorize_request(&self.context, &kafka_request).rejection_outcome()
        {
            return RequestStage::Done(outcome);
        }
        session.permit.raise_class(ConnectionClass::Broker);
        if let (Some(watch), Some(first_fetch_at)) = (&self.broker_watch, first_fetch_at) {
            watch.report_fetch(first_fetch_at, session.peer_address, &kafka_request);
        }
        RequestStage::from_handler(&*self.context.feed, kafka_request)
    }

    fn submit_write(
        &self,
        row: &SupportedApi,
        decode: fn(Bytes, i16) -> anyhow::Result<Box<dyn AnyWriteRequest>>,
        kafka_request: KafkaRequest,
        may_forward: bool,
        session: &mut ClientSession,
    ) -> Result<RequestStage, CloseReason> {
        if row.is(ApiFlag::ActiveLeaderOnly) && self.is_leader_without_quorum() {
            return Err(CloseReason::NotNow);
        }
        let write = decode(kafka_request.body.clone(), kafka_request.version)
            .map_err(|_| CloseReason::Malformed)?;
        let leader = &self.context.leader;
        if may_forward
            && !row.is(ApiFlag::SenderFindsLeader)
            && leader.is_leader_remote()
            && !authorization::is_authorizer_omitted(&self.context)
        {
            return Ok(leader.write(kafka_request, write).into());
        }
        // The leader checks ACLs when it decides. They are checked here if this node does not lead, so that
        // an unauthorized client is not redirected, and for heartbeats, which extend the session before the
        // decision.
        let is_authorized_first = |published_state: &PublishedState| {
            !published_state.quorum.active || kafka_request.api == ApiKey::BrokerHeartbeat
        };
        if let Err(refusal) = authorization::check_authorization(
            &self.context,
            row,
            &kafka_request,
            is_authorized_first,
        ) {
            let response = write.refuse(&refusal);
            return Ok(RequestStage::Done(RequestOutcome::Refused(refusal, response)));
        }
        if may_forward
            && let (Some(watch), Some((broker, epoch))) = (&self.broker_watch, write.heartbeat())
        {
            watch.note_heartbeat(
                &mut session.heartbeat_connection,
                session.peer_address,
                broker,
                epoch,
            );
        }
        Ok(leader.write_here(kafka_request, write).into())
    }

    /// Whether this node considers itself the leader, but no majority has responded recently. Another node
    /// may lead by now.
    fn is_leader_without_quorum(&self) -> bool {
        let published_state = self.context.published.borrow();
        let fetch_timeout_ms = self.context.settings.controller_quorum_fetch_timeout_ms;
        let now = self.context.clock.ticks();
        published_state.quorum.active && !published_state.leads_with_quorum(now, fetch_timeout_ms)
    }
}

/// A request of one of YAKt's private APIs. Without a response body the connection closes.
fn private_request_stage(response: BoxedFuture<Option<Bytes>>) -> RequestStage {
    let outcome = |body: Option<Bytes>| {
        body.map_or(RequestOutcome::Close(CloseReason::Peer), RequestOutcome::Body)
    };
    RequestStage::Async {
        response: Box::pin(response.map(outcome)),
        on_shutdown: ShutdownPolicy::Cancel,
    }
}
