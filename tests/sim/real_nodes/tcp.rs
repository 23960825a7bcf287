//! TCP as Linux has it, as far as a controller can notice: handshakes, windows, buffers, retransmissions with their backoff,
//! resets, keepalive and `TCP_USER_TIMEOUT`. `calibration.rs` compares the results with measurements.
//!
//! A packet that a link drops is sent again after the retransmission timeout, with all that follows it. Random loss only delays a
//! packet, by the time that its recovery takes, and does not shrink the window, as with BBR.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::{Buf, Bytes};
use rustix::io::Errno;
use tokio::io::ReadBuf;
use tokio::time::{Instant, sleep, sleep_until};

use super::hosts::Host;
use super::world::{self, World};

/// The headers of IP and TCP.
pub(super) const HEADER_BYTES: usize = 52;
const SEGMENT_BYTES: usize = 1_448;
/// So many segments travel as one packet.
const PACKET_BYTES_MAX: usize = 44 * SEGMENT_BYTES;
const INITIAL_WINDOW_BYTES: usize = 10 * SEGMENT_BYTES;
/// `net.ipv4.tcp_wmem`: a send buffer grows with the window, within these limits.
const SEND_BUFFER_BYTES: (usize, usize) = (87_040, 4 << 20);
/// `net.ipv4.tcp_rmem`.
const RECEIVE_BUFFER_BYTES: usize = 6 << 20;
/// The retransmission timeout is this much longer than a round trip, and doubles up to the second time.
const RETRANSMISSION_TIMES: (Duration, Duration) =
    (Duration::from_millis(200), Duration::from_secs(120));
/// A SYN is sent so many times: first after a second, and then after twice the last time.
const SYN_COUNT_MAX: u32 = 7;
/// `net.ipv4.tcp_retries2` ends a connection without a user timeout after this time.
const DEFAULT_USER_TIMEOUT: Duration = Duration::from_secs(925);
/// The keepalive that YAKt sets: the time without traffic, the interval of the probes, and the time until the end.
const KEEPALIVE_TIMES: [Duration; 3] =
    [Duration::from_secs(30), Duration::from_secs(10), Duration::from_secs(60)];

/// The two ends of a connection differ in the lowest bit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SocketId(u64);

impl SocketId {
    fn peer(self) -> Self {
        Self(self.0 ^ 1)
    }
}

#[derive(Default)]
pub(super) struct Sockets {
    connected: BTreeMap<SocketId, Socket>,
    listening: BTreeMap<SocketAddr, AcceptQueue>,
    connection_count: u64,
}

#[derive(Default)]
struct AcceptQueue {
    connections: VecDeque<(SocketId, SocketAddr)>,
    waker: Option<Waker>,
}

struct Socket {
    host: Host,
    peer_host: Host,
    /// The packets that are not acknowledged, or not sent. An empty one is the FIN.
    outgoing: VecDeque<Bytes>,
    outgoing_bytes: usize,
    /// The sequence number of the first of them. Sequence numbers count packets.
    first_sequence: u64,
    /// The number of the first ones that are sent, and their size.
    in_flight: (usize, usize),
    window_bytes: usize,
    /// Packets arrive in order.
    last_arrival: Instant,
    /// Since when packets are lost, and how often they were sent again.
    loss: Option<(Instant, u32)>,
    is_timer_set: bool,
    user_timeout: Duration,
    incoming: VecDeque<Bytes>,
    incoming_bytes: usize,
    next_incoming_sequence: u64,
    heard_at: Instant,
    has_received_fin: bool,
    is_shut_down: bool,
    /// The process has closed it.
    is_closed: bool,
    /// A NAT or a firewall drops the packets of this connection.
    is_forgotten: bool,
    error: Option<Errno>,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

pub(super) enum Event {
    Data { to: SocketId, hosts: (Host, Host), sequence: u64, bytes: Bytes },
    Acknowledgement { to: SocketId, next_sequence: u64 },
    Reset { to: SocketId },
    RetransmissionTimeout(SocketId),
    Keepalive,
}

impl Socket {
    fn new(host: Host, peer_host: Host) -> Self {
        Self {
            host,
            peer_host,
            outgoing: VecDeque::new(),
            outgoing_bytes: 0,
            first_sequence: 0,
            in_flight: (0, 0),
            window_bytes: INITIAL_WINDOW_BYTES,
            last_arrival: Instant::now(),
            loss: None,
            is_timer_set: false,
            user_timeout: DEFAULT_USER_TIMEOUT,
            incoming: VecDeque::new(),
            incoming_bytes: 0,
            next_incoming_sequence: 0,
            heard_at: Instant::now(),
            has_received_fin: false,
            is_shut_down: false,
            is_closed: false,
            is_forgotten: false,
            error: None,
            reader: None,
            writer: None,
        }
    }
}

fn wake(waker: &mut Option<Waker>) {
    if let Some(waker) = waker.take() {
        waker.wake();
    }
}

/// Opens a connection, and returns its socket and local address.
pub(super) async fn connect(from: Host, address: SocketAddr) -> io::Result<(SocketId, SocketAddr)> {
    let to = Host::with_address(address.ip()).ok_or(Errno::HOSTUNREACH)?;
    world::with(|world| world.network.called_hosts.insert((from, to)));
    let send = async |from, to| {
        let arrival = world::with(|world| {
            world.arrival_time(from, to, 0).filter(|_| !world.loses_segment(from, to, 1))
        });
        sleep_until(arrival?).await;
        Some(())
    };
    for attempt in 0..SYN_COUNT_MAX {
        let repeat_at = Instant::now() + Duration::from_secs(1 << attempt);
        if world::with(|world| world.network.link(from, to).is_refusing) {
            sleep(Duration::from_millis(1)).await;
            return Err(Errno::CONNREFUSED.into());
        }
        if send(from, to).await.is_some() {
            let is_open = world::with(|it| it.network.sockets.listening.contains_key(&address));
            let is_answered = world::with(|world| {
                !world.conditions[to.0].is_silent && !world.network.link(to, from).is_refusing
            });
            if is_answered && send(to, from).await.is_some() {
                return match is_open {
                    true => world::with(|it| it.network.sockets.establish(from, to, address)),
                    false => Err(Errno::CONNREFUSED.into()),
                };
            }
        }
        sleep_until(repeat_at).await;
    }
    Err(Errno::TIMEDOUT.into())
}

impl Sockets {
    pub(super) fn listen(&mut self, address: SocketAddr) -> io::Result<()> {
        if self.listening.contains_key(&address) {
            return Err(Errno::ADDRINUSE.into());
        }
        self.listening.insert(address, AcceptQueue::default());
        Ok(())
    }

    fn establish(
        &mut self,
        from: Host,
        to: Host,
        address: SocketAddr,
    ) -> io::Result<(SocketId, SocketAddr)> {
        let queue = self.listening.get_mut(&address).ok_or(Errno::CONNRESET)?;
        let id = SocketId(2 * self.connection_count);
        let port = 32_768 + (self.connection_count % 28_000) as u16;
        let local_address = SocketAddr::new(from.address().ip(), port);
        self.connection_count += 1;
        self.connected.insert(id, Socket::new(from, to));
        self.connected.insert(id.peer(), Socket::new(to, from));
        queue.connections.push_back((id.peer(), local_address));
        wake(&mut queue.waker);
        Ok((id, local_address))
    }

    pub(super) fn poll_accept(
        &mut self,
        address: SocketAddr,
        cx: &Context<'_>,
    ) -> Poll<(SocketId, SocketAddr)> {
        let Some(queue) = self.listening.get_mut(&address) else { return Poll::Pending };
        queue.waker = Some(cx.waker().clone());
        queue.connections.pop_front().map_or(Poll::Pending, Poll::Ready)
    }

    pub(super) fn set_user_timeout(&mut self, id: SocketId, time: Duration) {
        if let Some(socket) = self.connected.get_mut(&id) {
            socket.user_timeout = time;
        }
    }

    /// Makes the open connections between these hosts carry nothing more.
    pub(super) fn forget_connections(&mut self, first: Host, second: Host) {
        for socket in self.connected.values_mut() {
            let hosts = (socket.host, socket.peer_host);
            socket.is_forgotten |= hosts == (first, second) || hosts == (second, first);
        }
    }

    /// Removes the sockets of a host without power.
    pub(super) fn remove_host(&mut self, host: Host) {
        self.connected.retain(|_, socket| socket.host != host);
        self.listening.retain(|address, _| address.ip() != host.address().ip());
    }
}

/// The calls of a process.
impl World {
    pub(super) fn poll_read(
        &mut self,
        id: SocketId,
        cx: &Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Some(socket) = self.socket(id) else { return Poll::Pending };
        if socket.incoming.is_empty() && !socket.has_received_fin {
            socket.reader = Some(cx.waker().clone());
            return socket.error.map_or(Poll::Pending, |error| Poll::Ready(Err(error.into())));
        }
        while let Some(bytes) = socket.incoming.front_mut().filter(|_| buffer.remaining() > 0) {
            let length = bytes.len().min(buffer.remaining());
            buffer.put_slice(&bytes[..length]);
            bytes.advance(length);
            socket.incoming_bytes -= length;
            socket.incoming.pop_front_if(|bytes| bytes.is_empty());
        }
        self.transmit(id.peer());
        Poll::Ready(Ok(()))
    }

    pub(super) fn poll_write(
        &mut self,
        id: SocketId,
        cx: &Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let Some(socket) = self.network.sockets.connected.get_mut(&id) else {
            return Poll::Pending;
        };
        if let Some(error) = socket.error.or_else(|| socket.is_shut_down.then_some(Errno::PIPE)) {
            return Poll::Ready(Err(error.into()));
        }
        let capacity = (2 * socket.window_bytes).clamp(SEND_BUFFER_BYTES.0, SEND_BUFFER_BYTES.1);
        let length = bytes.len().min(capacity.saturating_sub(socket.outgoing_bytes));
        if length == 0 && !bytes.is_empty() {
            socket.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let packet_bytes = (socket.window_bytes / 2).clamp(SEGMENT_BYTES, PACKET_BYTES_MAX);
        socket.outgoing.extend(bytes[..length].chunks(packet_bytes).map(Bytes::copy_from_slice));
        socket.outgoing_bytes += length;
        let time_and_socket = self.started_at.elapsed().as_millis() as u64 ^ (id.0 << 32);
        let seed = self.network.traffic_hash ^ time_and_socket;
        let checksum = crc32c::crc32c(&bytes[..length]).to_le_bytes();
        self.network.traffic_hash = xxhash_rust::xxh3::xxh3_64_with_seed(&checksum, seed);
        self.transmit(id);
        Poll::Ready(Ok(length))
    }

    pub(super) fn shut_down(&mut self, id: SocketId) {
        if let Some(socket) = self.socket(id).filter(|it| !it.is_shut_down && it.error.is_none()) {
            socket.is_shut_down = true;
            socket.outgoing.push_back(Bytes::new());
            self.transmit(id);
        }
    }

    /// A socket with unread data is reset. Any other one stays until its data and its FIN are acknowledged.
    pub(super) fn close(&mut self, id: SocketId) {
        let Some(socket) = self.socket(id) else { return };
        socket.is_closed = true;
        let (host, peer_host) = (socket.host, socket.peer_host);
        if socket.error.is_some() || socket.is_shut_down && socket.outgoing.is_empty() {
            self.network.sockets.connected.remove(&id);
        } else if socket.incoming.is_empty() {
            self.shut_down(id);
        } else {
            self.send_control(id.peer(), (host, peer_host), Event::Reset { to: id.peer() });
            self.network.sockets.connected.remove(&id);
        }
    }

    pub(super) fn close_listener(&mut self, address: SocketAddr) {
        let queue = self.network.sockets.listening.remove(&address).unwrap_or_default();
        queue.connections.into_iter().for_each(|(id, _)| self.close(id));
    }
}

/// What the kernels do.
impl World {
    fn socket(&mut self, id: SocketId) -> Option<&mut Socket> {
        self.network.sockets.connected.get_mut(&id)
    }

    pub(super) fn handle_event(&mut self, event: Event) {
        match event {
            Event::Data { to, hosts, sequence, bytes } => self.receive(to, hosts, sequence, bytes),
            Event::Acknowledgement { to, next_sequence } => self.acknowledge(to, next_sequence),
            Event::Reset { to } => self.end_connection(to, Errno::CONNRESET),
            Event::RetransmissionTimeout(id) => self.retransmit(id),
            Event::Keepalive => self.probe_idle_connections(),
        }
    }

    /// Sends the packets that fit into the window, and into the buffer of the receiver.
    fn transmit(&mut self, id: SocketId) {
        let unread_bytes = self.socket(id.peer()).map_or(0, |peer| peer.incoming_bytes);
        while let Some(socket) = self.socket(id) {
            let (count, size) = socket.in_flight;
            let Some(bytes) = socket.outgoing.get(count).cloned() else { return };
            let is_full = count > 0 && size + bytes.len() > socket.window_bytes;
            if is_full || size + unread_bytes >= RECEIVE_BUFFER_BYTES {
                return;
            }
            socket.in_flight = (count + 1, size + bytes.len());
            let sequence = socket.first_sequence + count as u64;
            self.send_data(id, sequence, bytes);
        }
    }

    fn send_data(&mut self, id: SocketId, sequence: u64, bytes: Bytes) {
        let socket = &self.network.sockets.connected[&id];
        let (from, to, is_forgotten) = (socket.host, socket.peer_host, socket.is_forgotten);
        if self.network.link(from, to).is_refusing {
            let soon = Instant::now() + Duration::from_millis(1);
            return self.network.schedule(soon, Event::Reset { to: id });
        }
        let arrival = self.arrival_time(from, to, bytes.len()).filter(|_| !is_forgotten);
        let Some(arrival) = arrival else { return self.note_loss(id) };
        let arrival = arrival + self.recovery_time(from, to, bytes.len().div_ceil(SEGMENT_BYTES));
        let socket = self.socket(id).expect("it sends");
        socket.last_arrival = socket.last_arrival.max(arrival);
        let arrival = socket.last_arrival;
        let data = Event::Data { to: id.peer(), hosts: (from, to), sequence, bytes };
        self.network.schedule(arrival, data);
    }

    /// The delay by random loss. Later segments reveal a loss within a round trip, and a single one waits for the timeout.
    fn recovery_time(&mut self, from: Host, to: Host, segment_count: usize) -> Duration {
        let round_trip = self.network.round_trip(from, to);
        let mut time = Duration::ZERO;
        if segment_count > 1 {
            if !self.loses_segment(from, to, segment_count) {
                return time;
            }
            time = round_trip;
        }
        let mut timeout = RETRANSMISSION_TIMES.0 + round_trip;
        while self.loses_segment(from, to, 1) {
            (time, timeout) = (time + timeout, (timeout * 2).min(RETRANSMISSION_TIMES.1));
        }
        time
    }

    /// Sends an acknowledgement or a reset to this socket. If it is lost, that socket sends its data again.
    fn send_control(&mut self, id: SocketId, (from, to): (Host, Host), event: Event) {
        let is_blocked = self.socket(id).is_none_or(|socket| socket.is_forgotten)
            || self.conditions[from.0].is_silent
            || self.network.link(from, to).is_refusing;
        match self.arrival_time(from, to, 0).filter(|_| !is_blocked) {
            Some(arrival) => self.network.schedule(arrival, event),
            None => self.note_loss(id),
        }
    }

    fn receive(&mut self, id: SocketId, (from, to): (Host, Host), sequence: u64, bytes: Bytes) {
        let is_open = |it: &&mut Socket| it.error.is_none() && (!it.is_closed || bytes.is_empty());
        let Some(socket) = self.socket(id).filter(is_open) else {
            return self.send_control(id.peer(), (to, from), Event::Reset { to: id.peer() });
        };
        socket.heard_at = Instant::now();
        let has_new_data = sequence == socket.next_incoming_sequence && !bytes.is_empty();
        if sequence == socket.next_incoming_sequence {
            socket.next_incoming_sequence += 1;
            socket.has_received_fin = bytes.is_empty();
            socket.incoming_bytes += bytes.len();
            socket.incoming.extend(Some(bytes).filter(|bytes| !bytes.is_empty()));
            wake(&mut socket.reader);
        }
        let next_sequence = socket.next_incoming_sequence;
        if has_new_data {
            self.network.data_received_at[from.0][to.0] = self.started_at.elapsed();
        }
        let acknowledgement = Event::Acknowledgement { to: id.peer(), next_sequence };
        self.send_control(id.peer(), (to, from), acknowledgement);
    }

    fn acknowledge(&mut self, id: SocketId, next_sequence: u64) {
        let Some((from, to)) = self.socket(id).map(|it| (it.host, it.peer_host)) else { return };
        // On a thin link the window holds twice what the link carries in a round trip.
        let round_trip_ms = self.network.round_trip(from, to).as_millis() as usize;
        let rate = self.network.link(from, to).bytes_per_second;
        let window_max = rate.map_or(SEND_BUFFER_BYTES.1, |it| it as usize * round_trip_ms / 500);
        let socket = self.socket(id).expect("it exists");
        socket.heard_at = Instant::now();
        let is_limited_by_window = 2 * socket.outgoing_bytes > socket.window_bytes;
        while socket.first_sequence < next_sequence
            && let Some(bytes) = socket.outgoing.pop_front()
        {
            let (count, size) = socket.in_flight;
            socket.in_flight = (count.saturating_sub(1), size.saturating_sub(bytes.len()));
            socket.outgoing_bytes -= bytes.len();
            socket.window_bytes += if is_limited_by_window { bytes.len() } else { 0 };
            (socket.first_sequence, socket.loss) = (socket.first_sequence + 1, None);
        }
        socket.window_bytes = socket.window_bytes.min(window_max.max(INITIAL_WINDOW_BYTES));
        wake(&mut socket.writer);
        if socket.is_closed && socket.outgoing.is_empty() {
            self.network.sockets.connected.remove(&id);
        }
        self.transmit(id);
    }

    /// Sets the timer of a socket whose packet, or its acknowledgement, will not arrive.
    fn note_loss(&mut self, id: SocketId) {
        let Some(socket) = self.socket(id).filter(|socket| !socket.is_timer_set) else { return };
        socket.is_timer_set = true;
        let (since, count) = *socket.loss.get_or_insert_with(|| (Instant::now(), 0));
        let (from, to, deadline) = (socket.host, socket.peer_host, since + socket.user_timeout);
        let first_timeout = RETRANSMISSION_TIMES.0 + self.network.round_trip(from, to);
        let timeout = (first_timeout * (1 << count.min(10))).min(RETRANSMISSION_TIMES.1);
        self.network
            .schedule(deadline.min(Instant::now() + timeout), Event::RetransmissionTimeout(id));
    }

    fn retransmit(&mut self, id: SocketId) {
        let Some(socket) = self.socket(id) else { return };
        socket.is_timer_set = false;
        if socket.outgoing.is_empty() {
            socket.loss = None;
            return;
        }
        if let Some((since, count)) = &mut socket.loss {
            if since.elapsed() >= socket.user_timeout {
                return self.end_connection(id, Errno::TIMEDOUT);
            }
            *count += 1;
        }
        (socket.in_flight, socket.window_bytes) = ((0, 0), SEGMENT_BYTES);
        self.transmit(id);
    }

    fn probe_idle_connections(&mut self) {
        let [idle_time, interval, time_max] = KEEPALIVE_TIMES;
        let is_idle = |it: &Socket| it.outgoing.is_empty() && it.heard_at.elapsed() >= idle_time;
        let sockets = self.network.sockets.connected.iter();
        let idle_sockets = sockets.filter(|(_, socket)| socket.error.is_none() && is_idle(socket));
        for id in idle_sockets.map(|(id, _)| *id).collect::<Vec<_>>() {
            let socket = &self.network.sockets.connected[&id];
            let (from, to, silence) = (socket.host, socket.peer_host, socket.heard_at.elapsed());
            let is_answered = !socket.is_forgotten
                && self.arrival_time(from, to, 0).is_some()
                && self.arrival_time(to, from, 0).is_some();
            let has_peer = self.socket(id.peer()).is_some_and(|peer| peer.error.is_none());
            if self.network.link(from, to).is_refusing || is_answered && !has_peer {
                self.end_connection(id, Errno::CONNRESET);
            } else if is_answered {
                self.socket(id).expect("it exists").heard_at = Instant::now();
            } else if silence >= time_max {
                self.end_connection(id, Errno::TIMEDOUT);
            }
        }
        self.network.schedule(Instant::now() + interval, Event::Keepalive);
    }

    fn end_connection(&mut self, id: SocketId, error: Errno) {
        let Some(socket) = self.socket(id) else { return };
        socket.error.get_or_insert(error);
        socket.outgoing.clear();
        (socket.outgoing_bytes, socket.in_flight) = (0, (0, 0));
        wake(&mut socket.reader);
        wake(&mut socket.writer);
        if socket.is_closed {
            self.network.sockets.connected.remove(&id);
        }
    }
}
