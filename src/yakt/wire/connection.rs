//! One connection: reads bytes, queues requests, writes bytes.
//!
//! ```text
//!  socket ──read──▶ inbox ──frames──▶ dispatcher ──▶ turns ──in order──▶ out ──write──▶ socket
//!                                        │ writes enter the mailbox here
//! ```
//!
//! One task does everything, and makes all possible progress each time it is woken. It stops reading if too
//! many requests are in flight or too many response bytes wait, so backpressure slows down a client that does
//! not read its responses. It also stops reading while the client exceeds its mutation quota. An idle
//! connection holds no buffer.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::buf::Chain;
use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::task::yield_now;
use tokio::time::{Sleep, sleep};

use crate::security;
use crate::system::environment::spawn_on;
use crate::system::response_memory::{ReadRate, SMALL_RESPONSE_BYTES_MAX};
use crate::system::sockets::ConnectionStream;
use crate::system::turn_queue::{ConnectionTurn, ROUND_ITEMS_MAX};
use yakt_core::base::metrics::CloseReason;

use super::authentication;
use super::authentication::{AuthStep, ConnectionAuthenticator};
use super::connection_admission::ConnectionAdmission;
use super::connection_limits::{ConnectionClass, ConnectionCommand};
use super::connection_threads::{
    self, ConnectionThreads, NextRequest, SHORT_REQUEST_BYTES_MAX, ThreadGroup,
};
use super::context::WireContext;
use super::dispatch::Dispatcher;
use super::frame::{FrameBuffer, set_frame_length};
use super::memory_budget::{RequesterKind, memory_class};
use super::outcome::RequestOutcome;
use super::pending_request::PendingRequest;
use super::read_lines::request_items;
use super::session::ClientSession;

/// Most requests in flight on one connection.
pub const IN_FLIGHT_MAX: usize = 64;
/// With this many unsent bytes no further response is written. A client that never reads costs this much
/// memory and one response, which counts as memory of its connection.
pub(crate) const OUT_BYTES_MAX: usize = 64 * 1024;
/// After this many bytes of responses, the task yields to others, because a socket can take megabytes at
/// once.
const BYTES_PER_POLL_MAX: usize = 256 * 1024;
/// So many bytes of a response count as one item of a turn. One line sends about [`BYTES_PER_POLL_MAX`] in a round.
const SENT_BYTES_PER_ITEM: usize = BYTES_PER_POLL_MAX / ROUND_ITEMS_MAX;
/// A connection closes if it takes no byte of a fetch's records for this time, because other fetches need their memory.
/// Brokers give up much earlier.
const FETCH_STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Most bytes read at once.
const READ_BYTES: usize = 64 * 1024;
/// Each time that so many bytes of a request have arrived, the connection is not idle.
const PROGRESS_BYTES: usize = 16 * 1024;
/// Each thread keeps one buffer for responses up to this size.
const SPARE_BYTES_MAX: usize = 64 * 1024;
/// An idle connection keeps capacity for this many requests.
const IDLE_QUEUE_CAPACITY: usize = 4;

thread_local! {
    /// The read buffer, one per thread and not per connection, because the number of bytes is unknown before
    /// the read.
    static READ_BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; READ_BYTES]);
    /// The response buffer, for the next connection of this thread that needs one.
    static SPARE_BUFFER: RefCell<BytesMut> = RefCell::default();
}

/// A connection.
pub(crate) struct ConnectionTask {
    stream: ConnectionStream,
    /// TLS and SASL authentication; `None` if the listener requires none.
    authenticator: Option<ConnectionAuthenticator>,
    admission: ConnectionAdmission,
    session: ClientSession,
    dispatcher: Arc<Dispatcher>,
    threads: Arc<ConnectionThreads>,
    /// Where it runs, and where its next request must run.
    group: ThreadGroup,
    next_group: ThreadGroup,
    was_last_request_write: bool,
    /// Whether the first part of a TLS handshake has had its turn.
    has_begun_handshake: bool,
    read_buffer: FrameBuffer,
    in_flight: VecDeque<PendingRequest>,
    /// The bytes to send before `write_buffer`: earlier output that ends with a header, and the large body of that response.
    large_response: Option<Chain<Bytes, Bytes>>,
    /// Set if `large_response` is for a client, and is therefore sent in turns.
    read_rate: Option<ReadRate>,
    /// The turn for the next part of such a response, for a long request, or for the handshake.
    turn: ConnectionTurn,
    /// Runs while `large_response` holds the records of a fetch.
    stall_timer: Option<Pin<Box<Sleep>>>,
    write_buffer: BytesMut,
    /// Whether TLS has buffered bytes that the socket has not taken yet.
    has_unflushed_bytes: bool,
    /// Bytes of the memory budget for unsent responses.
    charged_bytes: usize,
    /// No further request is read until this completes.
    mute_future: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
    /// The connection closes after `mute_future`, with this last response if there is one.
    final_response: Option<Option<Bytes>>,
    /// Nothing more is read. When all responses are sent, the connection closes for this reason.
    close_reason: Option<CloseReason>,
}

impl ConnectionTask {
    pub(super) fn new(
        stream: ConnectionStream,
        authenticator: ConnectionAuthenticator,
        admission: ConnectionAdmission,
        session: ClientSession,
        dispatcher: Arc<Dispatcher>,
        threads: Arc<ConnectionThreads>,
    ) -> Self {
        Self {
            stream,
            authenticator: (!authenticator.requires_no_authentication()).then_some(authenticator),
            admission,
            session,
            dispatcher,
            threads,
            group: ThreadGroup::Logins,
            next_group: ThreadGroup::Logins,
            was_last_request_write: false,
            has_begun_handshake: false,
            read_buffer: FrameBuffer::default(),
            in_flight: VecDeque::new(),
            large_response: None,
            read_rate: None,
            turn: ConnectionTurn::default(),
            stall_timer: None,
            write_buffer: BytesMut::new(),
            has_unflushed_bytes: false,
            charged_bytes: 0,
            mute_future: None,
            final_response: None,
            close_reason: None,
        }
    }

    /// Runs the connection in a task of its group of threads, until it moves on or ends.
    pub(super) fn spawn(mut self: Box<Self>) {
        let threads = self.threads.handle(self.next_group).clone();
        spawn_on(&threads, async move {
            if std::mem::replace(&mut self.group, self.next_group) != self.group {
                self.stream.move_to_current_runtime();
            }
            let Some(reason) = poll_fn(|cx| self.poll_end(cx)).await else { return self.spawn() };
            let (peer, metrics) =
                (self.session.peer_address, Arc::clone(&self.dispatcher.context.metrics));
            drop(self);
            tracing::debug!(%peer, why = ?reason, "connection closed");
            metrics.connection_closed(reason);
        });
    }

    /// Ready with the reason for the end of the connection; `None`: it moves to other threads.
    fn poll_end(&mut self, cx: &mut Context<'_>) -> Poll<Option<CloseReason>> {
        let Err(reason) = self.process_io(cx) else {
            return if self.next_group == self.group { Poll::Pending } else { Poll::Ready(None) };
        };
        if let ConnectionStream::Tls(stream) = &mut self.stream {
            // Sends TLS's close_notify if the socket takes it now.
            let _ = pin!(stream).poll_shutdown(cx);
        }
        if let Some(heartbeats) = &mut self.session.heartbeat_connection {
            heartbeats.set_close_reason(reason);
        }
        Poll::Ready(Some(reason))
    }

    /// Makes all possible progress. An error is the reason why the connection closes now.
    fn process_io(&mut self, cx: &mut Context<'_>) -> Result<(), CloseReason> {
        self.apply_command(cx)?;
        self.mute_future.take_if(|mute_future| mute_future.as_mut().poll(cx).is_ready());
        let mut sent_bytes = 0;
        loop {
            self.begin_requests(cx);
            if self.next_group != self.group {
                return Ok(());
            }
            let has_responded = self.finish_requests(cx);
            let written_bytes = self.write_to_socket(cx)?;
            if written_bytes > 0 {
                self.session.permit.note_request(self.dispatcher.context.clock.ticks());
            }
            self.check_stalled_fetch(written_bytes, cx)?;
            sent_bytes = written_bytes.saturating_add(sent_bytes);
            if let Some(reason) = self.close_reason
                && self.in_flight.is_empty()
                && self.unsent_bytes() == 0
                && !self.has_unflushed_bytes
            {
                return Err(reason);
            }
            if sent_bytes >= BYTES_PER_POLL_MAX {
                // Unlike a task that wakes itself, this one continues only after the runtime has polled the sockets.
                let _ = pin!(yield_now()).poll(cx);
                return Ok(());
            }
            let has_read = self.read_from_socket(cx)?;
            if !(has_responded || written_bytes > 0 || has_read) {
                // A client that does not read its responses does not count as waiting.
                let is_waiting = !self.in_flight.is_empty() && self.unsent_bytes() == 0;
                self.session.permit.set_waiting(is_waiting);
                return Ok(());
            }
        }
    }

    fn check_stalled_fetch(
        &mut self,
        written_bytes: usize,
        cx: &mut Context<'_>,
    ) -> Result<(), CloseReason> {
        self.stall_timer.take_if(|_| self.large_response.is_none());
        let Some(timer) = &mut self.stall_timer else { return Ok(()) };
        if written_bytes > 0 {
            timer.set(sleep(FETCH_STALL_TIMEOUT));
        }
        if timer.as_mut().poll(cx).is_ready() { Err(CloseReason::Memory) } else { Ok(()) }
    }

    fn unsent_bytes(&self) -> usize {
        self.large_response
            .as_ref()
            .map_or(0, Buf::remaining)
            .saturating_add(self.write_buffer.len())
    }

    /// Follows the command of the connection registry.
    fn apply_command(&mut self, cx: &Context<'_>) -> Result<(), CloseReason> {
        match self.session.permit.command(cx) {
            ConnectionCommand::Continue => Ok(()),
            ConnectionCommand::Finish => {
                self.close_reason.get_or_insert(CloseReason::Stopping);
                self.in_flight.iter_mut().for_each(PendingRequest::cancel_long_waits);
                Ok(())
            }
            ConnectionCommand::Close(reason) => Err(reason),
        }
    }

    /// Continues the authentication, and returns whether the next request can begin.
    fn continue_authentication(&mut self, cx: &mut Context<'_>) -> Result<bool, CloseReason> {
        let Some(authenticator) = &mut self.authenticator else { return Ok(true) };
        if let Some(final_response) = self.final_response.take() {
            final_response
                .iter()
                .for_each(|frame| authentication::append_frame(frame, &mut self.write_buffer));
            return Err(CloseReason::Login);
        }
        let Self {
            stream,
            read_buffer: inbox,
            write_buffer: out,
            session,
            dispatcher,
            in_flight,
            ..
        } = self;
        let next_step = authenticator.process_input(
            stream,
            inbox,
            out,
            session,
            dispatcher,
            in_flight.is_empty(),
        )?;
        match next_step {
            AuthStep::Request => Ok(true),
            AuthStep::Nothing => Ok(false),
            AuthStep::Wait(future) => {
                self.mute_until_ready(future, cx);
                if self.mute_future.is_some() {
                    Ok(false)
                } else {
                    self.continue_authentication(cx)
                }
            }
            AuthStep::Close { delay, final_response } => {
                self.final_response = Some(final_response);
                self.pause_reading(delay, cx);
                if self.mute_future.is_some() {
                    Ok(false)
                } else {
                    self.continue_authentication(cx)
                }
            }
        }
    }

    /// Applies the connection quotas if they are due, and returns whether the next request can begin.
    fn continue_admission(&mut self, cx: &mut Context<'_>) -> Result<bool, CloseReason> {
        let Self { admission, read_buffer: inbox, session, dispatcher, .. } = self;
        if let Some(delay) = admission.check_next_request(inbox, session, dispatcher, cx)? {
            self.mute_until_ready(delay, cx);
        }
        Ok(self.mute_future.is_none())
    }

    /// Begins all requests that have arrived completely.
    fn begin_requests(&mut self, cx: &mut Context<'_>) {
        while self.close_reason.is_none()
            && self.mute_future.is_none()
            && self.in_flight.len() < IN_FLIGHT_MAX
        {
            // A client that logs in again first leaves the threads of the quorum.
            if self.group == ThreadGroup::Quorum && self.must_move() {
                break;
            }
            let may_begin = match self.continue_authentication(cx) {
                Ok(true) => self.continue_admission(cx),
                authentication => authentication,
            };
            match may_begin {
                Ok(true) if !self.must_move() && self.take_turn_for_request(cx) => {}
                Ok(_) => break,
                Err(reason) => {
                    self.stop_reading_with_error(reason);
                    break;
                }
            }
            let buffered_bytes = self.read_buffer.len();
            let result =
                self.read_buffer.next_frame(self.dispatcher.frame_bytes_max).and_then(|frame| {
                    let Some(frame) = frame else { return Ok(None) };
                    let Self { session, dispatcher, read_buffer: inbox, .. } = self;
                    session.memory.release_bytes(buffered_bytes.saturating_sub(inbox.len()));
                    session.permit.note_request(dispatcher.context.clock.ticks());
                    catch_unwind(AssertUnwindSafe(|| dispatcher.begin(session, frame)))
                        .unwrap_or(Err(CloseReason::Failed))
                        .map(Some)
                });
            match result {
                Ok(Some(request)) => {
                    self.was_last_request_write = connection_threads::is_write(request.api_key);
                    self.in_flight.push_back(request);
                }
                Ok(None) => break,
                Err(reason) => self.stop_reading_with_error(reason),
            }
        }
    }

    /// Whether the next request belongs to other threads, which are then `next_group`.
    fn must_move(&mut self) -> bool {
        let Some((key, length)) =
            self.read_buffer.key().zip(self.read_buffer.announced_frame_len())
        else {
            return false;
        };
        let class = self.session.permit.class();
        let request = NextRequest {
            key,
            is_short: length <= SHORT_REQUEST_BYTES_MAX,
            class,
            is_admitted_client: class == ConnectionClass::Client && self.admission.is_admitted(),
            follows_write: self.was_last_request_write,
        };
        let Some(group) = request.thread_group().filter(|group| *group != self.group) else {
            return false;
        };
        if group == ThreadGroup::Quorum {
            // A read that has begun ends here.
            let is_reading = self.large_response.is_some()
                || self
                    .in_flight
                    .iter()
                    .any(|request| connection_threads::is_read(request.api_key));
            if is_reading && self.group == ThreadGroup::Clients {
                return false;
            }
            if class != ConnectionClass::Client {
                self.threads.note_node_address(self.session.peer_address);
            }
        }
        self.next_group = group;
        true
    }

    /// Whether the socket may be read. The first part of a TLS handshake needs a turn.
    fn take_turn_for_handshake(&mut self, cx: &mut Context<'_>) -> bool {
        if !self.has_begun_handshake && self.stream.is_handshaking() {
            let line = self.threads.handshake_line(self.session.peer_address);
            self.has_begun_handshake =
                self.stream.has_handshake_input(cx) && self.turn.take(line, ROUND_ITEMS_MAX, cx);
            return self.has_begun_handshake;
        }
        true
    }

    /// Whether the next request may be decoded now. Only a long request needs a turn for that.
    fn take_turn_for_request(&mut self, cx: &mut Context<'_>) -> bool {
        match self.read_buffer.complete_frame_len().zip(self.read_buffer.key()) {
            Some((length, key)) if length > SHORT_REQUEST_BYTES_MAX => {
                let turns = self.dispatcher.reads.lines().line_for_long_request(key, self.group);
                turns.is_none_or(|turns| self.turn.take(turns, request_items(length), cx))
            }
            _ => true,
        }
    }

    /// Reads nothing more because of what has arrived.
    fn stop_reading_with_error(&mut self, reason: CloseReason) {
        if reason == CloseReason::FrameLength && self.read_buffer.is_tls() {
            self.dispatcher.rejections.log_failed_authentication(
                &self.session,
                "it uses TLS, and this listener does not: its security.protocol, or \
                 listener.security.protocol.map, must be the same as here",
            );
        }
        self.close_reason = Some(reason);
    }

    /// Writes the responses that are ready, in order. Returns whether there was any.
    fn finish_requests(&mut self, cx: &mut Context<'_>) -> bool {
        let mut has_responded = false;
        while self.large_response.is_none()
            && self.write_buffer.len() < OUT_BYTES_MAX
            && let Some(first_request) = self.in_flight.front_mut()
        {
            let read_threads = (self.group != ThreadGroup::Clients)
                .then(|| self.threads.handle(ThreadGroup::Clients));
            let Poll::Ready(mut outcome) =
                first_request.poll(&self.dispatcher, &self.session, read_threads, cx)
            else {
                self.in_flight.iter_mut().skip(1).for_each(|request| request.poll_ahead(cx));
                break;
            };
            has_responded = true;
            let Some(request) = self.in_flight.pop_front() else {
                break;
            };
            if self.write_buffer.capacity() == 0 {
                self.write_buffer = SPARE_BUFFER.take();
            }
            self.session.memory.release_bytes(request.memory_bytes);
            let caller = self.session.identity();
            let Dispatcher { rejections, context, .. } = &*self.dispatcher;
            rejections.log_refusal(&request, &outcome, caller);
            rejections.stand_ins.note_request(context, request.api_key, &outcome, caller);
            let WireContext { metrics, clock, .. } = &self.dispatcher.context;
            let response_start = self.write_buffer.len();
            let requester = RequesterKind::from_api_key(request.api_key);
            if requester == RequesterKind::Client && request.exceeds_memory_budget(&outcome) {
                outcome = RequestOutcome::Close(CloseReason::Memory);
            }
            let large_body = request.take_large_body(&mut outcome, SMALL_RESPONSE_BYTES_MAX);
            let finish_result =
                request.finish(&outcome, metrics, clock.ticks(), &mut self.write_buffer);
            let queue_result = finish_result.and_then(|throttle_time| {
                self.charge_response_memory(response_start, requester)?;
                if let Some((body, tail)) = large_body {
                    let following_bytes = body.len().saturating_add(tail.len());
                    set_frame_length(&mut self.write_buffer, response_start, following_bytes);
                    self.large_response = Some(self.write_buffer.split().freeze().chain(body));
                    self.read_rate = (requester == RequesterKind::Client).then(ReadRate::default);
                    self.write_buffer.extend_from_slice(&tail);
                    // Only the records of a fetch have a tail.
                    self.stall_timer =
                        (!tail.is_empty()).then(|| Box::pin(sleep(FETCH_STALL_TIMEOUT)));
                }
                Ok(throttle_time)
            });
            match queue_result {
                Ok(Duration::ZERO) => {}
                Ok(throttle_time) => self.pause_reading(throttle_time, cx),
                Err(reason) => {
                    self.in_flight.clear();
                    self.close_reason = Some(reason);
                }
            }
        }
        if self.large_response.is_some() || self.write_buffer.len() >= OUT_BYTES_MAX {
            // A request may hold the place of a running read. Other clients wait until it is polled.
            self.in_flight.iter_mut().for_each(|request| request.poll_ahead(cx));
        }
        if self.in_flight.is_empty() {
            self.in_flight.shrink_to(IDLE_QUEUE_CAPACITY);
        }
        has_responded
    }

    /// Charges the buffered responses of a client to the memory budget; a large read has its memory already. If there is not enough memory, the
    /// response after `response_start` is dropped and the connection closes. Brokers and controllers are not charged:
    /// their responses are limited, and a thousand brokers that start together must all get one.
    fn charge_response_memory(
        &mut self,
        response_start: usize,
        requester: RequesterKind,
    ) -> Result<(), CloseReason> {
        if requester == RequesterKind::Node {
            return Ok(());
        }
        let excess = self.write_buffer.len().saturating_sub(OUT_BYTES_MAX);
        let additional = excess.saturating_sub(self.charged_bytes);
        if additional > 0 && !self.session.memory.take(additional, requester) {
            self.write_buffer.truncate(response_start);
            // Releases the large buffer, because the client may never read the rest.
            self.write_buffer = BytesMut::from(&*self.write_buffer);
            return Err(CloseReason::Memory);
        }
        self.charged_bytes = self.charged_bytes.saturating_add(additional);
        Ok(())
    }

    /// Reads no further request for this time.
    fn pause_reading(&mut self, duration: Duration, cx: &mut Context<'_>) {
        self.mute_until_ready(Box::pin(sleep(duration)), cx);
    }

    /// Reads no further request until this completes.
    fn mute_until_ready(
        &mut self,
        mut mute_future: Pin<Box<dyn Future<Output = ()> + Send>>,
        cx: &mut Context<'_>,
    ) {
        if mute_future.as_mut().poll(cx).is_pending() {
            self.mute_future = Some(mute_future);
        }
    }

    /// Writes as much as the socket takes, but of a large response about [`BYTES_PER_POLL_MAX`]. Returns the number
    /// of bytes.
    fn write_to_socket(&mut self, cx: &mut Context<'_>) -> Result<usize, CloseReason> {
        let mut written_bytes = 0;
        while self.unsent_bytes() > 0 {
            let write_result = match &self.large_response {
                None => pin!(&mut self.stream).poll_write(cx, &self.write_buffer),
                Some(_) if written_bytes >= BYTES_PER_POLL_MAX => return Ok(written_bytes),
                Some(response) => {
                    let (head, body) = (response.first_ref(), response.last_ref());
                    let part = body.get(..BYTES_PER_POLL_MAX).unwrap_or(body);
                    let turns = &self.dispatcher.reads.lines().long_responses;
                    if self.read_rate.is_some()
                        && self.group == ThreadGroup::Clients
                        && !self.turn.take(turns, part.len() / SENT_BYTES_PER_ITEM, cx)
                    {
                        return Ok(written_bytes);
                    }
                    let parts = [IoSlice::new(head), IoSlice::new(part)];
                    pin!(&mut self.stream).poll_write_vectored(cx, &parts)
                }
            };
            self.check_read_rate(&write_result, cx)?;
            match write_result {
                Poll::Ready(Ok(sent_bytes)) if sent_bytes > 0 => {
                    match &mut self.large_response {
                        Some(response) => response.advance(sent_bytes),
                        None => self.write_buffer.advance(sent_bytes),
                    }
                    if self.large_response.take_if(|response| !response.has_remaining()).is_some() {
                        self.read_rate = None;
                    }
                    written_bytes = sent_bytes.saturating_add(written_bytes);
                }
                Poll::Ready(Err(error)) if is_closed_by_client(&error) => {
                    return Err(CloseReason::ByClient);
                }
                Poll::Ready(_) => return Err(CloseReason::Io),
                Poll::Pending => return Ok(written_bytes),
            }
        }
        if written_bytes > 0 || self.has_unflushed_bytes {
            self.has_unflushed_bytes = match pin!(&mut self.stream).poll_flush(cx) {
                Poll::Ready(Ok(())) => false,
                Poll::Ready(Err(_)) => return Err(CloseReason::Io),
                Poll::Pending => true,
            };
        }
        if written_bytes > 0 {
            recycle_buffer(std::mem::take(&mut self.write_buffer));
            self.session.memory.release_bytes(std::mem::take(&mut self.charged_bytes));
        }
        Ok(written_bytes)
    }

    /// Closes the connection of a client that takes its large response too slowly.
    fn check_read_rate(
        &mut self,
        write_result: &Poll<io::Result<usize>>,
        cx: &mut Context<'_>,
    ) -> Result<(), CloseReason> {
        let (memory, client) = (&self.dispatcher.budget.responses, self.session.peer_address);
        let is_too_slow = self
            .read_rate
            .as_mut()
            .is_some_and(|rate| rate.note_write(write_result, memory, client, cx));
        if is_too_slow { Err(CloseReason::Memory) } else { Ok(()) }
    }

    /// Reads once if there is capacity, and no complete request waits. Returns whether anything was read.
    fn read_from_socket(&mut self, cx: &mut Context<'_>) -> Result<bool, CloseReason> {
        if self.close_reason.is_some()
            || self.mute_future.is_some()
            || self.read_buffer.has_frame()
            || self.in_flight.len() >= IN_FLIGHT_MAX
            || self.unsent_bytes() >= OUT_BYTES_MAX
            || !self.take_turn_for_handshake(cx)
        {
            return Ok(false);
        }
        READ_BUFFER.with_borrow_mut(|read_buffer| {
            let mut received_bytes = ReadBuf::new(read_buffer);
            match pin!(&mut self.stream).poll_read(cx, &mut received_bytes) {
                Poll::Ready(Ok(())) if received_bytes.filled().is_empty() => {
                    Err(CloseReason::ByClient)
                }
                Poll::Ready(Ok(())) => {
                    let progress_before = self.read_buffer.len() / PROGRESS_BYTES;
                    self.read_buffer.extend(received_bytes.filled());
                    let ClientSession { permit, memory, .. } = &mut self.session;
                    if self.read_buffer.len() / PROGRESS_BYTES > progress_before {
                        permit.note_request(self.dispatcher.context.clock.ticks());
                    }
                    let class = self
                        .read_buffer
                        .key()
                        .map_or(ConnectionClass::Client, |key| memory_class(key, permit.class()));
                    let fits = memory.take_for_class(received_bytes.filled().len(), class);
                    fits.then_some(true).ok_or(CloseReason::Memory)
                }
                // A port check closes the connection without sending anything.
                Poll::Ready(Err(error)) if is_closed_by_client(&error) => {
                    Err(CloseReason::ByClient)
                }
                Poll::Ready(Err(error)) if self.stream.is_handshaking() => {
                    self.dispatcher.rejections.log_failed_authentication(
                        &self.session,
                        &security::describe_tls_error(&error),
                    );
                    Err(CloseReason::Tls)
                }
                Poll::Ready(Err(_)) => Err(CloseReason::Io),
                Poll::Pending => Ok(false),
            }
        })
    }
}

/// Whether the client has closed the connection, however it did.
fn is_closed_by_client(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe
    )
}

/// Keeps an empty buffer for the thread unless it is too large.
fn recycle_buffer(mut out: BytesMut) {
    if !out.try_reclaim(SPARE_BYTES_MAX + 1) {
        SPARE_BUFFER.set(out);
    }
}
