//! The links between hosts: how long a packet takes, and whether it arrives. `tcp.rs` decides what is sent.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::pin::pin;
use std::task::{Poll, Waker};
use std::time::Duration;

use rand::RngExt;
use tokio::time::{Instant, sleep_until};

use super::hosts::Host;
use super::tcp::{self, Event, Sockets};
use super::world::{self, World};

/// A link that drops large packets passes so many bytes of payload.
const SMALL_PACKET_BYTES_MAX: usize = 1_348;

/// What the faults have made of a link, in one direction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct LinkCondition {
    /// The time of a packet in this direction. It is at least a millisecond, which is the resolution of tokio's timers.
    pub(super) delay: Duration,
    pub(super) is_cut: bool,
    /// A firewall answers each packet with a reset.
    pub(super) is_refusing: bool,
    pub(super) drops_large_packets: bool,
    pub(super) loss_percent: u32,
    pub(super) bytes_per_second: Option<u32>,
}

#[derive(Default)]
pub(super) struct Network {
    /// By sender and receiver.
    pub(super) links: [[LinkCondition; Host::COUNT]; Host::COUNT],
    pub(super) sockets: Sockets,
    pub(super) traffic_hash: u64,
    /// Which host has tried to connect to which.
    pub(super) called_hosts: BTreeSet<(Host, Host)>,
    /// When a host has last received data, by sender and receiver.
    pub(super) data_received_at: [[Duration; Host::COUNT]; Host::COUNT],
    /// Until when each thin link transmits the packets in its queue.
    busy_until: BTreeMap<(Host, Host), Instant>,
    /// By time, and then in the order in which they were scheduled.
    events: BTreeMap<(Instant, u64), Event>,
    event_count: u64,
    waker: Option<Waker>,
}

impl Network {
    pub(super) fn link(&self, from: Host, to: Host) -> LinkCondition {
        self.links[from.0][to.0]
    }

    pub(super) fn round_trip(&self, from: Host, to: Host) -> Duration {
        self.link(from, to).delay + self.link(to, from).delay
    }

    pub(super) fn schedule(&mut self, time: Instant, event: Event) {
        let is_first = self.events.first_key_value().is_none_or(|((first, _), _)| time < *first);
        if let Some(waker) = self.waker.as_ref().filter(|_| is_first) {
            waker.wake_by_ref();
        }
        self.event_count += 1;
        self.events.insert((time, self.event_count), event);
    }
}

impl World {
    /// Sends a packet with so many bytes, and returns when it arrives; `None`: the link drops it.
    pub(super) fn arrival_time(&mut self, from: Host, to: Host, bytes: usize) -> Option<Instant> {
        let link = self.network.link(from, to);
        let is_too_large = link.drops_large_packets && bytes > SMALL_PACKET_BYTES_MAX;
        if link.is_cut || is_too_large || self.conditions[to.0].is_silent {
            return None;
        }
        let mut sent_at = Instant::now();
        if let Some(rate) = link.bytes_per_second {
            let busy_until = self.network.busy_until.entry((from, to)).or_insert(sent_at);
            let transmission = Duration::from_secs(1) * (bytes + tcp::HEADER_BYTES) as u32 / rate;
            sent_at = sent_at.max(*busy_until) + transmission;
            *busy_until = sent_at;
        }
        let jitter_ms = self.random.random_range(0..=link.delay.as_millis() as u64 / 20);
        Some(
            sent_at + (link.delay + Duration::from_millis(jitter_ms)).max(Duration::from_millis(1)),
        )
    }

    /// Whether a lossy link loses one of so many segments.
    pub(super) fn loses_segment(&mut self, from: Host, to: Host, segment_count: usize) -> bool {
        let loss_percent = self.network.link(from, to).loss_percent;
        loss_percent > 0 && (0..segment_count).any(|_| self.random.random_ratio(loss_percent, 100))
    }
}

/// Handles each event at its time, for as long as the simulation runs.
pub(super) async fn deliver_packets() {
    let mut timer = pin!(sleep_until(Instant::now()));
    world::with(|world| world.network.schedule(Instant::now(), Event::Keepalive));
    poll_fn(|cx| {
        loop {
            let next_time = world::with(|world| {
                let now = Instant::now();
                world.network.waker = None;
                while let Some(first) = world.network.events.first_entry()
                    && first.key().0 <= now
                {
                    let event = first.remove();
                    world.handle_event(event);
                }
                world.network.waker = Some(cx.waker().clone());
                world.network.events.first_key_value().expect("keepalive repeats").0.0
            });
            timer.as_mut().reset(next_time);
            if timer.as_mut().poll(cx).is_pending() {
                return Poll::Pending;
            }
        }
    })
    .await
}
