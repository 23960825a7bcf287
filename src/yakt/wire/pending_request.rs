//! A request between its arrival and its response.
//!
//! Requests that read state begin when all earlier requests of the connection are answered, so that clients
//! can read their own writes. Writes and forwarded requests run meanwhile.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures::FutureExt;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use crate::controller::BoxedFuture;
use crate::controller::kafka_request::KafkaRequest;
use crate::controller::leader_router::{AsyncApiHandler, WriteReply};
use crate::controller::quorum_controller::{RequestResult, RequestTimes};
use crate::system::environment::spawn_on;
use yakt_core::api::{self, ApiFlag, RemovedVersion};
use yakt_core::base::ids::{ApiKey, Offset};
use yakt_core::base::metrics::{CloseReason, Metrics};
use yakt_core::base::refusal::Refusal;
use yakt_core::base::time_and_random::Ticks;

use super::connection::OUT_BYTES_MAX;
use super::dispatch::Dispatcher;
use super::envelope;
use super::frame::{ResponseFrameHeader, put_frame};
use super::memory_budget::{CLIENT_BYTES_MAX, SMALL_BYTES_MAX};
use super::metadata_fetch::SplitResponse;
use super::outcome::RequestOutcome;
use super::read_lines::ReadSender;
use super::read_requests::ReadBody;
use super::session::ClientSession;

/// A request in flight.
pub struct PendingRequest {
    /// The API key.
    pub(super) api_key: i16,
    /// The format of the response.
    pub(super) response_format: ResponseFormat,
    /// The progress of the request.
    pub(super) stage: RequestStage,
    /// When its frame was complete.
    pub(super) received_at: Ticks,
    /// The end offset from which an image holds the result of a write; 0 for other requests.
    pub(super) result_end_offset: Offset,
    /// Durations for the metrics.
    pub(super) timing: RequestTiming,
    /// Bytes that it takes of its connection's memory.
    pub(super) memory_bytes: usize,
}

/// How the time of a request is attributed in the metrics.
pub(super) enum RequestTiming {
    /// All of it is processing on this node.
    Working,
    /// The time in the mailbox and for the commit.
    InController(RequestTimes),
    /// Almost all of it is waiting, for another node or for new records.
    Waiting,
}

/// The progress of a request.
pub(super) enum RequestStage {
    /// To be answered from the published state when the earlier requests are answered.
    Read { request: ReadBody, kafka_request: KafkaRequest },
    /// A Fetch or FetchSnapshot, to be authorized and served when the earlier requests are answered.
    Fetch(QueuedFetch),
    /// A request about the quorum, to be passed to its handler when the earlier requests are answered.
    Quorum(KafkaRequest),
    /// Waits for the controller.
    Write(oneshot::Receiver<RequestResult>),
    /// Runs asynchronously.
    Async { response: BoxedFuture<RequestOutcome>, on_shutdown: ShutdownPolicy },
    /// The response is ready.
    Done(RequestOutcome),
    /// The response was taken.
    Taken,
}

/// A Fetch or FetchSnapshot that is not authorized yet.
pub(super) struct QueuedFetch {
    pub(super) kafka_request: KafkaRequest,
    /// When the first Fetch arrived on the connection; `None` if the crash detection ignores this request.
    pub(super) first_fetch_at: Option<Ticks>,
}

/// Whether a stop of the node waits for a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ShutdownPolicy {
    /// It comes soon and confirms a write.
    WaitFor,
    /// It can take long, and no information is lost without it: a waiting Fetch, or a read.
    Cancel,
}

/// The format of a response.
pub(crate) struct ResponseFormat {
    pub(super) header: ResponseFrameHeader,
    /// The version of the body.
    pub(super) version: i16,
    /// The version that the body is converted to afterwards, if the request had a removed one.
    pub(super) removed_version: Option<&'static RemovedVersion>,
    pub(super) wrapper: ResponseWrapper,
}

/// What precedes or surrounds the body of a response.
pub(super) enum ResponseWrapper {
    /// Only the response header.
    Plain,
    /// A broker forwarded the request for a client: the whole response is a field of the Envelope's response.
    Envelope(ResponseFrameHeader),
    /// A follower forwarded the request: the offset that its own image must reach precedes the body.
    Forwarded,
}

impl PendingRequest {
    /// Polls the first request of the queue, and returns its end if it has finished. `read_threads`: where reads run, if not
    /// in this task.
    pub(super) fn poll(
        &mut self,
        dispatcher: &Dispatcher,
        session: &ClientSession,
        read_threads: Option<&Handle>,
        cx: &mut Context<'_>,
    ) -> Poll<RequestOutcome> {
        let sender = match self.response_format.wrapper {
            ResponseWrapper::Plain => ReadSender::Client,
            ResponseWrapper::Envelope(_) | ResponseWrapper::Forwarded => ReadSender::Forwarder,
        };
        loop {
            match std::mem::replace(&mut self.stage, RequestStage::Taken) {
                RequestStage::Read { request, kafka_request } => {
                    let (is_on_client_threads, memory) =
                        (read_threads.is_none(), &dispatcher.budget.responses);
                    self.stage = dispatcher
                        .reads
                        .begin_read(request, kafka_request, sender, is_on_client_threads, memory)
                        .moved_to(read_threads, self.response_format.version)
                }
                RequestStage::Fetch(queued_fetch) => {
                    self.stage = dispatcher.begin_fetch(session, queued_fetch)
                }
                RequestStage::Quorum(kafka_request) => {
                    let threads =
                        read_threads.filter(|_| kafka_request.api == ApiKey::DescribeQuorum);
                    let stage = dispatcher.begin_quorum_request(kafka_request, sender);
                    self.stage = stage.moved_to(threads, self.response_format.version);
                }
                RequestStage::Write(mut reply) => match reply.poll_unpin(cx) {
                    Poll::Ready(Ok(RequestResult { result, offset, times })) => {
                        self.result_end_offset = offset;
                        self.timing = RequestTiming::InController(times);
                        return Poll::Ready(RequestOutcome::from(result));
                    }
                    Poll::Ready(Err(_)) => {
                        return Poll::Ready(RequestOutcome::Close(CloseReason::Stopping));
                    }
                    Poll::Pending => {
                        self.stage = RequestStage::Write(reply);
                        return Poll::Pending;
                    }
                },
                RequestStage::Async { mut response, on_shutdown } => {
                    match response.poll_unpin(cx) {
                        Poll::Ready(outcome) => return Poll::Ready(outcome),
                        Poll::Pending => {
                            self.timing = RequestTiming::Waiting;
                            self.stage = RequestStage::Async { response, on_shutdown };
                            return Poll::Pending;
                        }
                    }
                }
                RequestStage::Done(outcome) => return Poll::Ready(outcome),
                RequestStage::Taken => {
                    return Poll::Ready(RequestOutcome::Close(CloseReason::Failed));
                }
            }
        }
    }

    /// Polls a request that is not the first of the queue, so that asynchronous work continues.
    pub(crate) fn poll_ahead(&mut self, cx: &mut Context<'_>) {
        if let RequestStage::Async { response, .. } = &mut self.stage {
            match response.poll_unpin(cx) {
                Poll::Ready(outcome) => self.stage = RequestStage::Done(outcome),
                Poll::Pending => self.timing = RequestTiming::Waiting,
            }
        }
    }

    /// Cancels a request that can take long, because the node stops.
    pub(crate) fn cancel_long_waits(&mut self) {
        if matches!(
            self.stage,
            RequestStage::Fetch(_)
                | RequestStage::Quorum(_)
                | RequestStage::Async { on_shutdown: ShutdownPolicy::Cancel, .. }
        ) {
            self.stage = RequestStage::Done(RequestOutcome::Close(CloseReason::Stopping));
        }
    }

    /// A refusal to log: the request came from a broker, or claimed to, and no broker of this cluster sends
    /// such a request. The controller logs refusals of its own decisions.
    pub(super) fn refusal_to_log(&self, outcome: &RequestOutcome) -> Option<Refusal> {
        match (&self.response_format.wrapper, outcome) {
            (ResponseWrapper::Plain, RequestOutcome::Refused(refusal, _)) => Some(refusal.clone()),
            (ResponseWrapper::Envelope(_), outcome) => envelope::error_reason(outcome),
            _ => None,
        }
    }

    /// Whether the encoded response could never get its memory. That is checked beforehand for a long request, because its
    /// response can repeat one message for each element, and take a hundred times as much.
    pub(super) fn exceeds_memory_budget(&self, outcome: &RequestOutcome) -> bool {
        let (RequestOutcome::Answer(response) | RequestOutcome::Refused(_, response)) = outcome
        else {
            return false;
        };
        self.memory_bytes > SMALL_BYTES_MAX
            && response
                .encoded_bytes(self.response_format.version)
                .is_some_and(|bytes| bytes > CLIENT_BYTES_MAX + OUT_BYTES_MAX)
    }

    /// Takes an encoded body of more than `bytes_max`, or the large records of a fetch, out of `outcome`, if they go
    /// into the frame unchanged. The caller sends them after the output of [`Self::finish`], without a copy, and then
    /// the second value, which ends the frame.
    pub(super) fn take_large_body(
        &self,
        outcome: &mut RequestOutcome,
        bytes_max: usize,
    ) -> Option<(Bytes, Bytes)> {
        match (&self.response_format, outcome) {
            (
                ResponseFormat { wrapper: ResponseWrapper::Plain, removed_version: None, .. },
                RequestOutcome::Body(body),
            ) if body.len() > bytes_max => Some((std::mem::take(body), Bytes::new())),
            (
                ResponseFormat { wrapper: ResponseWrapper::Plain, removed_version: None, .. },
                RequestOutcome::Answer(response),
            ) => SplitResponse::take_records_and_tail(&mut **response),
            _ => None,
        }
    }

    /// Appends the response to `out`, and returns for how long the client is throttled. After an error the
    /// connection closes, and `out` is unchanged.
    pub fn finish(
        self,
        outcome: &RequestOutcome,
        metrics: &Metrics,
        now: Ticks,
        out: &mut BytesMut,
    ) -> Result<Duration, CloseReason> {
        if let RequestOutcome::Close(reason) = outcome
            && matches!(self.response_format.wrapper, ResponseWrapper::Plain)
        {
            return Err(*reason);
        }
        let api_metrics = metrics.api(self.api_key);
        api_metrics.requests.inc();
        let total_us = now.0.saturating_sub(self.received_at.0);
        let times = match self.timing {
            RequestTiming::Working => RequestTimes::default(),
            RequestTiming::InController(times) => times,
            RequestTiming::Waiting => RequestTimes { queue_us: 0, remote_us: total_us },
        };
        api_metrics.time.note_us(total_us);
        api_metrics.queue_time.note_us(times.queue_us);
        api_metrics.remote_time.note_us(times.remote_us);
        let non_local_us = times.queue_us.saturating_add(times.remote_us);
        api_metrics.local_time.note_us(total_us.saturating_sub(non_local_us));
        if matches!(outcome, RequestOutcome::Refused(..)) {
            api_metrics.errors.inc();
        }
        let length_before = out.len();
        let write_result = catch_unwind(AssertUnwindSafe(|| self.encode_response(outcome, out)));
        if let Ok(Ok(())) = write_result {
            return Ok(self.throttle_time(outcome, out.get(length_before..).unwrap_or_default()));
        }
        out.truncate(length_before);
        if let RequestOutcome::Close(reason) = outcome {
            return Err(*reason);
        }
        let error = write_result.ok().and_then(Result::err);
        tracing::error!(api = self.api_key, ?error, "an answer could not be encoded");
        Err(CloseReason::Failed)
    }

    /// The throttle time for the client's mutation quota in this response. If a broker forwarded the request,
    /// the broker throttles its client (`RequestHandlerHelper.sendResponseMaybeThrottleWithControllerQuota`,
    /// 4.3.1).
    fn throttle_time(&self, outcome: &RequestOutcome, frame: &[u8]) -> Duration {
        let is_direct = matches!(self.response_format.wrapper, ResponseWrapper::Plain);
        if !is_direct || !api::find(self.api_key).is_some_and(|row| row.is(ApiFlag::Throttled)) {
            return Duration::ZERO;
        }
        let wait_ms = match self.response_format.removed_version {
            None => self.response_format.header.body_of(frame).try_get_i32().ok(),
            // The removed versions have no such field, but their clients are throttled as well.
            Some(_) => {
                let mut body = BytesMut::new();
                outcome
                    .encode_body(self.response_format.version, &mut body)
                    .ok()
                    .and_then(|()| body.try_get_i32().ok())
            }
        };
        Duration::from_millis(wait_ms.map_or(0, |millis| millis.max(0) as u64))
    }

    fn encode_response(&self, outcome: &RequestOutcome, out: &mut BytesMut) -> anyhow::Result<()> {
        let ResponseFormat { header, version, wrapper, .. } = &self.response_format;
        put_frame(out, |out| {
            header.put(out);
            match wrapper {
                ResponseWrapper::Plain => self.response_format.encode_body(outcome, out),
                ResponseWrapper::Envelope(inner_header) => envelope::encode_versioned_response(
                    *inner_header,
                    outcome,
                    &self.response_format,
                    out,
                ),
                ResponseWrapper::Forwarded => {
                    out.put_i64(self.result_end_offset);
                    match outcome {
                        // The connection belongs to the other node and also carries requests of other
                        // clients, so it stays open.
                        RequestOutcome::Close(_) => Ok(()),
                        outcome => outcome.encode_body(*version, out),
                    }
                }
            }
        })
    }
}

impl RequestStage {
    /// Lets these threads do the asynchronous work of a read, and encode its response.
    fn moved_to(self, threads: Option<&Handle>, version: i16) -> Self {
        match (self, threads) {
            (Self::Async { response, on_shutdown }, Some(threads)) => {
                let task =
                    spawn_on(threads, response.map(move |outcome| outcome.into_encoded(version)));
                let response =
                    task.map(|result| result.unwrap_or(RequestOutcome::Close(CloseReason::Failed)));
                Self::Async { response: Box::pin(response), on_shutdown }
            }
            (stage, _) => stage,
        }
    }

    /// Passes a request to its handler.
    pub(super) fn from_handler(handler: &dyn AsyncApiHandler, kafka_request: KafkaRequest) -> Self {
        let response = Box::pin(handler.serve(kafka_request).map(RequestOutcome::from));
        Self::Async { response, on_shutdown: ShutdownPolicy::Cancel }
    }
}

impl From<WriteReply> for RequestStage {
    fn from(reply: WriteReply) -> Self {
        match reply {
            WriteReply::Local(reply) => Self::Write(reply),
            WriteReply::Remote(reply) => {
                let response = reply.map(|response| RequestOutcome::from(response.result));
                Self::Async { response: Box::pin(response), on_shutdown: ShutdownPolicy::WaitFor }
            }
        }
    }
}

impl ResponseFormat {
    /// A format without anything around the body.
    pub(crate) fn without_wrapper(header: ResponseFrameHeader, version: i16) -> Self {
        Self { header, version, removed_version: None, wrapper: ResponseWrapper::Plain }
    }

    /// Appends the body in the version of the request.
    pub(super) fn encode_body(
        &self,
        outcome: &RequestOutcome,
        out: &mut BytesMut,
    ) -> anyhow::Result<()> {
        let Some(removed_version) = self.removed_version else {
            return outcome.encode_body(self.version, out);
        };
        let mut body = BytesMut::new();
        outcome.encode_body(self.version, &mut body)?;
        removed_version.put_response(&body, out)
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::CreateAclsResponse;
    use kafka_protocol::messages::create_acls_response::AclCreationResult;

    use super::*;

    #[test]
    fn response_beyond_the_budget_is_found_without_encoding_it() {
        let header = ResponseFrameHeader { correlation_id: 1, flexible: true };
        let request = PendingRequest {
            api_key: 30,
            response_format: ResponseFormat::without_wrapper(header, 3),
            stage: RequestStage::Taken,
            received_at: Ticks(0),
            result_end_offset: 0,
            timing: RequestTiming::Working,
            memory_bytes: 1 << 20,
        };
        let result =
            AclCreationResult::default().with_error_message(Some("x".repeat(1 << 20).into()));
        for (megabytes, is_too_large) in [(383, false), (385, true)] {
            let response =
                CreateAclsResponse::default().with_results(vec![result.clone(); megabytes]);
            let outcome = RequestOutcome::Answer(Box::new(response));
            assert_eq!(request.exceeds_memory_budget(&outcome), is_too_large);
        }
    }
}
