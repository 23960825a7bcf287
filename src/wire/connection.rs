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
use std::future::Future;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::sleep;

use crate::metrics::CloseReason;
use crate::security;
use crate::sockets::ConnectionStream;

use super::authentication;
use super::authentication::{AuthStep, ConnectionAuthenticator};
use super::connection_limits::ConnectionCommand;
use super::context::WireContext;
use super::dispatch::Dispatcher;
use super::frame::FrameBuffer;
use super::memory_budget::RequesterKind;
use super::pending_request::PendingRequest;
use super::session::ClientSession;

/// Most requests in flight on one connection.
pub const IN_FLIGHT_MAX: usize = 64;
/// With this many unsent bytes no further response is written. A client that never reads costs this much
/// memory and one response, which counts as memory of its connection.
pub const OUT_BYTES_MAX: usize = 64 * 1024;
/// After this many bytes of responses, the task yields to others, because a socket can take megabytes at
/// once.
const BYTES_A_TURN: usize = 256 * 1024;
/// Most bytes read at once.
const READ_BYTES: usize = 64 * 1024;
/// Each thread keeps one buffer for responses up to this size.
const SPARE_BYTES_MAX: usize = 64 * 1024;
/// An idle connection keeps capacity for this many requests.
const TURNS_KEPT: usize = 4;

thread_local! {
    /// The read buffer, one per thread and not per connection, because the number of bytes is unknown before
    /// the read.
    static READ_BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; READ_BYTES]);
    /// The response buffer, for the next connection of this thread that needs one.
    static SPARE: RefCell<BytesMut> = RefCell::default();
}

/// A connection. The future returns the reason for its end.
pub struct ConnectionTask {
    stream: ConnectionStream,
    /// TLS and SASL authentication; `None` if the listener requires none.
    arrival: Option<ConnectionAuthenticator>,
    session: ClientSession,
    dispatcher: Arc<Dispatcher>,
    inbox: FrameBuffer,
    turns: VecDeque<PendingRequest>,
    out: BytesMut,
    /// Whether TLS has buffered bytes that the socket has not taken yet.
    unflushed: bool,
    /// Bytes of the memory budget for unsent responses.
    charged: usize,
    /// No further request is read until this completes.
    muted: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
    /// The connection closes after `muted`, with this last response if there is one.
    last_words: Option<Option<Bytes>>,
    /// Nothing more is read. When all responses are sent, the connection closes for this reason.
    ending: Option<CloseReason>,
}

impl ConnectionTask {
    pub(super) fn new(
        stream: ConnectionStream,
        arrival: ConnectionAuthenticator,
        session: ClientSession,
        dispatcher: Arc<Dispatcher>,
    ) -> Self {
        Self {
            stream,
            arrival: (!arrival.is_open()).then_some(arrival),
            session,
            dispatcher,
            inbox: FrameBuffer::default(),
            turns: VecDeque::new(),
            out: BytesMut::new(),
            unflushed: false,
            charged: 0,
            muted: None,
            last_words: None,
            ending: None,
        }
    }

    /// Makes all possible progress. An error is the reason why the connection closes now.
    fn drive(&mut self, cx: &mut Context<'_>) -> Result<(), CloseReason> {
        self.follow_command(cx)?;
        self.muted.take_if(|muted| muted.as_mut().poll(cx).is_ready());
        let mut sent = 0;
        loop {
            self.begin_turns(cx);
            let answered = self.finish_turns(cx);
            let wrote = self.write(cx)?;
            sent = wrote.saturating_add(sent);
            if let Some(why) = self.ending
                && self.turns.is_empty()
                && self.out.is_empty()
                && !self.unflushed
            {
                return Err(why);
            }
            if sent > BYTES_A_TURN {
                cx.waker().wake_by_ref();
                return Ok(());
            }
            let read = self.read(cx)?;
            if !(answered || wrote > 0 || read) {
                // A client that does not read its responses does not count as waiting.
                let waiting = !self.turns.is_empty() && self.out.is_empty();
                self.session.permit.set_waiting(waiting);
                return Ok(());
            }
        }
    }

    /// Follows the command of the connection registry.
    fn follow_command(&mut self, cx: &Context<'_>) -> Result<(), CloseReason> {
        match self.session.permit.command(cx) {
            ConnectionCommand::Continue => Ok(()),
            ConnectionCommand::Finish => {
                self.ending.get_or_insert(CloseReason::Stopping);
                self.turns.iter_mut().for_each(PendingRequest::cancel_long_waits);
                Ok(())
            }
            ConnectionCommand::Close(why) => Err(why),
        }
    }

    /// Continues the authentication, and returns whether the next request can begin.
    fn continue_authentication(&mut self, cx: &mut Context<'_>) -> Result<bool, CloseReason> {
        let Some(arrival) = &mut self.arrival else { return Ok(true) };
        if let Some(last_words) = self.last_words.take() {
            last_words.iter().for_each(|frame| authentication::put(frame, &mut self.out));
            return Err(CloseReason::Login);
        }
        let Self { stream, inbox, out, session, dispatcher, turns, .. } = self;
        let next = arrival.next(stream, inbox, out, session, dispatcher, turns.is_empty())?;
        match next {
            AuthStep::Request => Ok(true),
            AuthStep::Nothing => Ok(false),
            AuthStep::Wait(future) => {
                self.wait(future, cx);
                if self.muted.is_some() { Ok(false) } else { self.continue_authentication(cx) }
            }
            AuthStep::Close(after, last_words) => {
                self.last_words = Some(last_words);
                self.pause_reading(after, cx);
                if self.muted.is_some() { Ok(false) } else { self.continue_authentication(cx) }
            }
        }
    }

    /// Begins all requests that have arrived completely.
    fn begin_turns(&mut self, cx: &mut Context<'_>) {
        while self.ending.is_none() && self.muted.is_none() && self.turns.len() < IN_FLIGHT_MAX {
            match self.continue_authentication(cx) {
                Ok(true) => {}
                Ok(false) => break,
                Err(why) => {
                    self.fail(why);
                    break;
                }
            }
            let arrived = self.inbox.len();
            let begun = self.inbox.next_frame(self.dispatcher.frame_bytes_max).and_then(|frame| {
                let Some(frame) = frame else { return Ok(None) };
                let Self { session, dispatcher, inbox, .. } = self;
                session.memory.release_bytes(arrived.saturating_sub(inbox.len()));
                session.permit.note_request(dispatcher.context.clock.ticks());
                catch_unwind(AssertUnwindSafe(|| dispatcher.begin(session, frame)))
                    .unwrap_or(Err(CloseReason::Failed))
                    .map(Some)
            });
            match begun {
                Ok(Some(turn)) => self.turns.push_back(turn),
                Ok(None) => break,
                Err(why) => self.fail(why),
            }
        }
    }

    /// Reads nothing more because of what has arrived.
    fn fail(&mut self, why: CloseReason) {
        if why == CloseReason::FrameLength && self.inbox.is_tls() {
            self.dispatcher.rejections.log_failed_authentication(
                &self.session,
                "it uses TLS, and this listener does not: its security.protocol, or \
                 listener.security.protocol.map, must be the same as here",
            );
        }
        self.ending = Some(why);
    }

    /// Writes the responses that are ready, in order. Returns whether there was any.
    fn finish_turns(&mut self, cx: &mut Context<'_>) -> bool {
        let mut any = false;
        while self.out.len() < OUT_BYTES_MAX
            && let Some(first) = self.turns.front_mut()
        {
            let dispatcher = &self.dispatcher;
            let read = |request, call| dispatcher.reads.begin(request, call);
            let Poll::Ready(outcome) = first.poll(read, cx) else {
                self.turns.iter_mut().skip(1).for_each(|turn| turn.poll_ahead(cx));
                break;
            };
            any = true;
            let Some(turn) = self.turns.pop_front() else {
                break;
            };
            if self.out.capacity() == 0 {
                self.out = SPARE.take();
            }
            self.session.memory.release_bytes(turn.memory);
            let caller = self.session.who();
            self.dispatcher.rejections.note(&turn, &outcome, caller);
            let WireContext { metrics, clock, .. } = &self.dispatcher.context;
            let (before, asker) = (self.out.len(), RequesterKind::of(turn.api));
            let finished = turn.finish(&outcome, metrics, clock.ticks(), &mut self.out);
            match finished.and_then(|muted| self.charge(before, asker).map(|()| muted)) {
                Ok(Duration::ZERO) => {}
                Ok(throttle_time) => self.pause_reading(throttle_time, cx),
                Err(why) => {
                    self.turns.clear();
                    self.ending = Some(why);
                }
            }
        }
        if self.turns.is_empty() {
            self.turns.shrink_to(TURNS_KEPT);
        }
        any
    }

    /// Charges large unsent responses of a client to the memory budget. If there is not enough memory, the
    /// response after `before` is dropped and the connection closes. Brokers and controllers are not charged:
    /// their responses are limited, and a thousand brokers that start together must all get one.
    fn charge(&mut self, before: usize, asker: RequesterKind) -> Result<(), CloseReason> {
        if asker == RequesterKind::Node {
            return Ok(());
        }
        let much = self.out.len().saturating_sub(OUT_BYTES_MAX);
        let more = much.saturating_sub(self.charged);
        if more > 0 && !self.session.memory.take(more, asker) {
            self.out.truncate(before);
            // Releases the large buffer, because the client may never read the rest.
            self.out = BytesMut::from(&*self.out);
            return Err(CloseReason::Memory);
        }
        self.charged = self.charged.saturating_add(more);
        Ok(())
    }

    /// Reads no further request for this time.
    fn pause_reading(&mut self, time: Duration, cx: &mut Context<'_>) {
        self.wait(Box::pin(sleep(time)), cx);
    }

    /// Reads no further request until this completes.
    fn wait(&mut self, mut muted: Pin<Box<dyn Future<Output = ()> + Send>>, cx: &mut Context<'_>) {
        if muted.as_mut().poll(cx).is_pending() {
            self.muted = Some(muted);
        }
    }

    /// Writes as much as the socket takes, and returns the number of bytes.
    fn write(&mut self, cx: &mut Context<'_>) -> Result<usize, CloseReason> {
        let mut taken = 0;
        while !self.out.is_empty() {
            match pin!(&mut self.stream).poll_write(cx, &self.out) {
                Poll::Ready(Ok(sent)) if sent > 0 => {
                    self.out.advance(sent);
                    taken = sent.saturating_add(taken);
                }
                Poll::Ready(Err(error)) if is_closed_by_client(&error) => {
                    return Err(CloseReason::ByClient);
                }
                Poll::Ready(_) => return Err(CloseReason::Io),
                Poll::Pending => return Ok(taken),
            }
        }
        if taken > 0 || self.unflushed {
            self.unflushed = match pin!(&mut self.stream).poll_flush(cx) {
                Poll::Ready(Ok(())) => false,
                Poll::Ready(Err(_)) => return Err(CloseReason::Io),
                Poll::Pending => true,
            };
        }
        if taken > 0 {
            let now = self.dispatcher.context.clock.ticks();
            self.session.permit.note_request(now);
            release_bytes(std::mem::take(&mut self.out));
            self.session.memory.release_bytes(std::mem::take(&mut self.charged));
        }
        Ok(taken)
    }

    /// Reads once if there is capacity. Returns whether anything was read.
    fn read(&mut self, cx: &mut Context<'_>) -> Result<bool, CloseReason> {
        if self.ending.is_some()
            || self.muted.is_some()
            || self.turns.len() >= IN_FLIGHT_MAX
            || self.out.len() >= OUT_BYTES_MAX
        {
            return Ok(false);
        }
        READ_BUFFER.with_borrow_mut(|read_buffer| {
            let mut arrived = ReadBuf::new(read_buffer);
            match pin!(&mut self.stream).poll_read(cx, &mut arrived) {
                Poll::Ready(Ok(())) if arrived.filled().is_empty() => Err(CloseReason::ByClient),
                Poll::Ready(Ok(())) => {
                    self.inbox.extend(arrived.filled());
                    // An unauthenticated client could claim to be a broker.
                    let is_known =
                        self.arrival.as_ref().is_none_or(ConnectionAuthenticator::is_known);
                    let key = self.inbox.key().filter(|_| is_known);
                    let asker = key.map_or(RequesterKind::Client, RequesterKind::of);
                    let fits = self.session.memory.take(arrived.filled().len(), asker);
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
fn release_bytes(mut out: BytesMut) {
    if !out.try_reclaim(SPARE_BYTES_MAX + 1) {
        SPARE.set(out);
    }
}

impl Future for ConnectionTask {
    type Output = CloseReason;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<CloseReason> {
        let connection = self.get_mut();
        let Err(why) = connection.drive(cx) else { return Poll::Pending };
        if let ConnectionStream::Tls(stream) = &mut connection.stream {
            // Sends TLS's close_notify if the socket takes it now.
            let _ = pin!(stream).poll_shutdown(cx);
        }
        if let Some(heartbeats) = &mut connection.session.heartbeats {
            heartbeats.set_close_reason(why);
        }
        Poll::Ready(why)
    }
}
