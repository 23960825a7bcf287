//! Before a controller stops, it waits for brokers that are in controlled shutdown.
//!
//! A host that shuts down, or `docker compose down`, signals controllers and brokers at the same time. A broker that
//! stops first asks the active controller to move its leaderships. Without an answer it waits for minutes, until it is
//! killed with its log open. So the controller continues as a voter until these brokers have their answer. It cannot
//! know whether more brokers will ask. If the whole quorum is shutting down (`quorum/membership/detect_quorum_shutdown.rs`),
//! it waits for all brokers, within a limit. Otherwise it stops after a short time without such a request, and that
//! time is all that the restart of a controller costs.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::feed::PublishedState;
use crate::quorum::Quorum;
use yakt_core::base::ids::{BrokerId, listed};
use yakt_core::image::BrokerRegistration;

/// A broker that was signalled at the same time has sent its request by then. On an overloaded machine that
/// took half a second.
const QUIET_PERIOD: Duration = Duration::from_millis(1_500);
/// Longest time for which brokers are served. Container engines kill a process ten seconds after their
/// signal, and the log still has to be closed.
const WAIT_TIMEOUT: Duration = Duration::from_secs(7);
/// Interval between checks.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Interval between requests to the other controllers whether they stop, too.
const PEER_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Waits, within a limit, until no broker needs this node for its own shutdown.
pub(super) async fn wait_for_broker_shutdown(
    state_receiver: watch::Receiver<Arc<PublishedState>>,
    quorum: &Quorum,
) {
    let is_quorum_stopping = AtomicBool::new(false);
    let poll_peers = async {
        loop {
            is_quorum_stopping.store(quorum.stops_as_a_whole().await, Ordering::Relaxed);
            sleep(PEER_POLL_INTERVAL).await;
        }
    };
    tokio::select! {
        biased;
        () = poll_broker_shutdown(state_receiver, &is_quorum_stopping) => {}
        () = poll_peers => {}
    }
}

async fn poll_broker_shutdown(
    state_receiver: watch::Receiver<Arc<PublishedState>>,
    is_quorum_stopping: &AtomicBool,
) {
    let start = Instant::now();
    let mut wait = BrokerShutdownWait::default();
    let mut is_logged = false;
    while !wait.is_over(
        &state_receiver.borrow(),
        is_quorum_stopping.load(Ordering::Relaxed),
        start.elapsed(),
    ) {
        if !is_logged && !wait.stopping_brokers.is_empty() {
            is_logged = true;
            let timeout_secs = WAIT_TIMEOUT.as_secs();
            tracing::info!(
                "waiting up to {timeout_secs} s for brokers to finish their controlled shutdown (signal again to skip)"
            );
        }
        sleep(POLL_INTERVAL).await;
    }
    if !wait.stopping_brokers.is_empty() {
        tracing::warn!(
            "brokers that did not finish their controlled shutdown in time: {}",
            listed(wait.stopping_brokers)
        );
    }
}

/// What the last check found.
#[derive(Debug, Default)]
struct BrokerShutdownWait {
    /// Number of unfenced brokers, including those in controlled shutdown.
    running_count: usize,
    /// Brokers in controlled shutdown that may not stop yet.
    stopping_brokers: Vec<BrokerId>,
    /// Since when no broker has needed this node.
    idle_since: Duration,
}

impl BrokerShutdownWait {
    /// Whether this node may stop, at this time after its signal. `is_quorum_stopping`: the whole quorum is shutting
    /// down.
    fn is_over(
        &mut self,
        state: &PublishedState,
        is_quorum_stopping: bool,
        elapsed_time: Duration,
    ) -> bool {
        // A fenced broker may stop without a request, or has stopped already.
        let is_running =
            |broker: &&BrokerRegistration| !broker.fenced && !state.image.is_sessionless(broker.id);
        let running_brokers: Vec<_> = state.image.brokers().filter(is_running).collect();
        let stopping_brokers =
            running_brokers.iter().filter(|broker| broker.in_controlled_shutdown);
        self.stopping_brokers = stopping_brokers.map(|broker| broker.id).collect();
        // Without a leader no leadership can move, and the other controllers may never come back.
        let is_needed = !self.stopping_brokers.is_empty() && state.quorum.leader.is_some();
        if is_needed || running_brokers.len() != self.running_count {
            self.idle_since = elapsed_time;
        }
        self.running_count = running_brokers.len();
        self.running_count == 0
            || !state.quorum.votes()
            || elapsed_time >= WAIT_TIMEOUT
            || (elapsed_time >= self.idle_since + QUIET_PERIOD
                && !(is_quorum_stopping && state.quorum.leader.is_some()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use yakt_core::base::ids::QuorumView;
    use yakt_core::records::BrokerRegistrationChangeRecord;
    use yakt_core::rules::brokers::broker_changes::change_of;
    use yakt_core::rules::test_cluster::TestCluster;

    /// `events`: what the brokers do; `expected_stop_ms`: when this node stops. Times are in milliseconds.
    #[track_caller]
    fn assert_stop_time(
        brokers: i32,
        (leader, is_quorum_stopping): (bool, bool),
        events: &[(u64, BrokerAction, i32)],
        expected_stop_ms: u64,
    ) {
        let mut fixture = TestCluster::new().with_brokers(brokers);
        let mut wait = BrokerShutdownWait::default();
        let mut events = events.iter().peekable();
        for ms in 0.. {
            while let Some((_, action, id)) = events.next_if(|(time, ..)| *time == ms) {
                let broker = fixture.image.broker(BrokerId(*id)).expect("the fixture has it");
                let change = match action {
                    RequestShutdown => BrokerRegistrationChangeRecord {
                        in_controlled_shutdown: 1,
                        ..change_of(broker)
                    },
                    Stop => BrokerRegistrationChangeRecord { fenced: 1, ..change_of(broker) },
                };
                fixture.write_records([change]);
            }
            let quorum = QuorumView {
                leader: fixture.quorum.leader.filter(|_| leader),
                ..fixture.quorum.clone()
            };
            let state = PublishedState {
                image: fixture.image.clone(),
                quorum,
                ..PublishedState::default()
            };
            if wait.is_over(&state, is_quorum_stopping, Duration::from_millis(ms)) {
                assert_eq!(ms, expected_stop_ms);
                return;
            }
        }
    }

    enum BrokerAction {
        /// It has asked to stop, and leads partitions.
        RequestShutdown,
        /// It may stop.
        Stop,
    }
    use BrokerAction::{RequestShutdown, Stop};

    /// There is a leader, and other controllers stay.
    const NODE_STOPS: (bool, bool) = (true, false);
    /// There is a leader, and all controllers stop.
    const QUORUM_STOPS: (bool, bool) = (true, true);

    #[test]
    fn wait_ends_when_no_broker_is_stopping() {
        assert_stop_time(0, NODE_STOPS, &[], 0);
        // A restart: the brokers stay.
        assert_stop_time(3, NODE_STOPS, &[], 1_500);
        // Everything stops.
        assert_stop_time(1, NODE_STOPS, &[(300, RequestShutdown, 1), (2_400, Stop, 1)], 2_400);
        let events = [
            (100, RequestShutdown, 1),
            (200, RequestShutdown, 2),
            (2_200, Stop, 1),
            (2_300, Stop, 2),
        ];
        assert_stop_time(2, NODE_STOPS, &events, 2_300);
        // A broker that leads nothing stops before a check sees its request. Others may follow.
        assert_stop_time(2, NODE_STOPS, &[(900, Stop, 1)], 2_400);
        assert_stop_time(2, NODE_STOPS, &[(900, Stop, 1), (1_800, Stop, 2)], 1_800);
    }

    #[test]
    fn quorum_shutdown_waits_for_late_brokers() {
        assert_stop_time(0, QUORUM_STOPS, &[], 0);
        assert_stop_time(1, QUORUM_STOPS, &[(4_000, RequestShutdown, 1), (6_100, Stop, 1)], 6_100);
        assert_stop_time(2, QUORUM_STOPS, &[(900, Stop, 1), (5_000, Stop, 2)], 5_000);
        assert_stop_time(3, QUORUM_STOPS, &[], 7_000);
    }

    #[test]
    fn wait_ends_on_timeout_or_without_leader() {
        assert_stop_time(2, NODE_STOPS, &[(300, RequestShutdown, 1)], 7_000);
        for is_quorum_stopping in [false, true] {
            assert_stop_time(2, (false, is_quorum_stopping), &[(300, RequestShutdown, 1)], 1_500);
        }
    }
}
