//! Publishes what an observer has read, and says how old it is.
//!
//! The node id in its `QuorumView` is -1. While the leader confirms the state, the view is that of the leader, and is
//! `active`. Otherwise it has no leader, and `divergence` has the age of the state with the cause.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;

use crate::client::quorum_description::QuorumDescription;
use crate::feed::PublishedState;
use crate::feed::metadata_log::MetadataLog;
use crate::system::clock::SystemClock;
use yakt_core::base::ids::{Millis, NO_BROKER, QuorumView, ReplicaState};
use yakt_core::base::locks::lock;
use yakt_core::base::time_and_random::Clock;
use yakt_core::image::Image;
use yakt_core::observations::NodeObservations;
use yakt_core::observations::observer_report::ObserverReport;

/// A state that was not confirmed for longer is outdated. It is below the time after which a silent voter is a problem.
const AGE_MS_MAX: Millis = 3_000;
const AGE_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The reason for an outdated state while records arrive.
pub(super) const LOADING: &str = "it is loading the metadata";

/// Clones share one state.
#[derive(Clone)]
pub(crate) struct ObserverPublisher {
    sender: Arc<watch::Sender<Arc<PublishedState>>>,
    /// They hold the report.
    observations: Arc<NodeObservations>,
    clock: Arc<dyn Clock>,
}

impl ObserverPublisher {
    /// Begins with a state that is not confirmed.
    pub(super) fn new(image: &Image, log: MetadataLog) -> Self {
        let (epoch, voters) = (image.last_epoch(), Arc::clone(image.features().voters()));
        let quorum = QuorumView { node_id: NO_BROKER.0, epoch, voters, ..QuorumView::default() };
        let image = image.visible().clone();
        let state = PublishedState { image, log, quorum, ..PublishedState::default() };
        let publisher = Self {
            sender: Arc::new(watch::Sender::new(Arc::new(state))),
            observations: Arc::default(),
            clock: Arc::new(SystemClock::new()),
        };
        publisher.mark_stale(LOADING.to_owned());
        publisher
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Arc<PublishedState>> {
        self.sender.subscribe()
    }

    pub(crate) fn current_state(&self) -> Arc<PublishedState> {
        Arc::clone(&self.sender.borrow())
    }

    pub(crate) fn clock(&self) -> Arc<dyn Clock> {
        Arc::clone(&self.clock)
    }

    pub(crate) fn observations(&self) -> Arc<NodeObservations> {
        Arc::clone(&self.observations)
    }

    pub(crate) fn report(&self) -> ObserverReport {
        lock(&self.observations.observer).clone()
    }

    pub(super) fn edit_report(&self, edit: impl FnOnce(&mut ObserverReport)) {
        edit(&mut lock(&self.observations.observer));
    }

    /// Readers see a metadata transaction only after its end.
    pub(super) fn publish_commit(&self, image: &Image, log: MetadataLog) {
        self.edit_state(|state| (state.image, state.log) = (image.visible().clone(), log));
    }

    /// Publishes a description that was requested at `requested_at`, once the image has reached its high watermark. Its
    /// times are moved to this machine's clock. `leading_ms` is the age of its epoch. Returns whether it is recent enough.
    pub(super) fn confirm(
        &self,
        description: QuorumDescription,
        requested_at: Millis,
        leading_ms: Millis,
    ) -> bool {
        if self.clock.now() - requested_at > AGE_MS_MAX {
            return false;
        }
        let QuorumDescription { leader, epoch, voters, replicas, leader_time, .. } = description;
        let local_time = |time: Millis| {
            if time < 0 { time } else { requested_at - leader_time.saturating_sub(time).max(0) }
        };
        let replicas = replicas.into_iter().map(|row| ReplicaState {
            last_fetch_ms: local_time(row.last_fetch_ms),
            last_caught_up_ms: local_time(row.last_caught_up_ms),
            ..row
        });
        let quorum = QuorumView {
            node_id: NO_BROKER.0,
            epoch,
            leader: Some(leader),
            active: true,
            voters: Arc::new(voters),
            replicas: Arc::new(replicas.collect()),
        };
        self.edit_report(|report| {
            (report.confirmed_at, report.stale_reason) = (Some(requested_at), None);
            report.leader_since = Some(requested_at - leading_ms);
            self.edit_state(|state| (state.quorum, state.divergence) = (quorum, None));
        });
        true
    }

    pub(super) fn mark_stale(&self, reason: String) {
        self.edit_report(|report| report.stale_reason = Some(reason));
        self.publish_age();
    }

    /// Notices a leader that does not answer, and keeps the age of an outdated state current. It has no end.
    pub(crate) async fn watch_age(&self) {
        loop {
            sleep(AGE_CHECK_INTERVAL).await;
            self.publish_age();
        }
    }

    fn publish_age(&self) {
        let now = self.clock.now();
        let mut report = lock(&self.observations.observer);
        let confirmed_at = report.confirmed_at;
        if confirmed_at.is_some_and(|time| (now - time).abs() > AGE_MS_MAX) {
            let reason = || "the active controller does not answer in time".to_owned();
            report.stale_reason.get_or_insert_with(reason);
        }
        let Some(reason) = &report.stale_reason else { return };
        self.edit_state(|state| {
            let sentence = match confirmed_at.unwrap_or_else(|| state.image.last_time()) {
                ..=0 => format!("The observer has no state yet: {reason}"),
                time => {
                    let seconds = (now - time).max(0) / 1_000;
                    format!("The state of the observer is {seconds} s old: {reason}")
                }
            };
            state.divergence = Some(sentence.into());
            (state.quorum.leader, state.quorum.active) = (None, false);
            state.quorum.replicas = Arc::default();
        });
    }

    fn edit_state(&self, edit: impl FnOnce(&mut PublishedState)) {
        self.sender.send_modify(|state| edit(Arc::make_mut(state)));
    }
}
