//! Metrics of the controller loop: queue and commit times of requests, the leader, and heartbeats. Recording
//! them does not affect the loop.

use std::collections::VecDeque;
use std::sync::Arc;

use kafka_protocol::error::ResponseError;

use crate::api::refused_internal_topics;
use crate::controller::quorum_controller::{
    QueuedRequest, RequestTimes, SeenHeartbeat, StepEffects,
};
use crate::controller::{ChangeSource, QuorumEvent};
use crate::ids::{ApiKey, BrokerId};
use crate::image::Image;
use crate::locks::lock;
use crate::metrics::Metrics;
use crate::rules::LeaderSoftState;
use crate::time_and_random::{Clock, Ticks};

pub(super) struct ControllerMetrics {
    pub(super) metrics: Arc<Metrics>,
    clock: Arc<dyn Clock>,
    /// Proposals in flight by ticket, with the time of each proposal.
    in_flight_proposals: VecDeque<(u64, Ticks)>,
    leader: Option<BrokerId>,
    /// Since when no leader has been known.
    leaderless_since: Option<Ticks>,
}

impl ControllerMetrics {
    pub(super) fn new(metrics: Arc<Metrics>, clock: Arc<dyn Clock>) -> Self {
        let leaderless_since = Some(clock.ticks());
        Self {
            metrics,
            clock,
            in_flight_proposals: VecDeque::new(),
            leader: None,
            leaderless_since,
        }
    }

    /// Records that a request leaves the mailbox: its queue time ends and its processing time begins.
    pub(super) fn record_dequeue(&self, queued_request: &mut QueuedRequest) {
        let started_at = self.clock.ticks();
        self.metrics.operations_started.inc();
        self.metrics.queue_time.note(queued_request.arrived, started_at);
        let queue_us = started_at.0.saturating_sub(queued_request.arrived.0);
        let is_heartbeat = queued_request.request.heartbeat().is_some();
        let is_registration =
            queued_request.source == ChangeSource::Kafka(ApiKey::BrokerRegistration);
        let registering_broker = queued_request.request.broker().filter(|_| is_registration);
        let is_creation = queued_request.source == ChangeSource::Kafka(ApiKey::CreateTopics);
        let creator = is_creation.then(|| Arc::clone(&queued_request.caller.principal));
        let metrics = Arc::clone(&self.metrics);
        let clock = Arc::clone(&self.clock);
        let reply = std::mem::replace(&mut queued_request.reply, Box::new(|_| {}));
        queued_request.reply = Box::new(move |mut response| {
            let remote_us = clock.ticks().0.saturating_sub(started_at.0);
            metrics.processing_time.note_us(remote_us);
            response.times = RequestTimes { queue_us, remote_us };
            match response.result.as_ref().err().map(|(refusal, _)| refusal.code) {
                Some(ResponseError::RequestTimedOut) => {
                    metrics.operations_timed_out.inc();
                    metrics.heartbeats_timed_out.add(u64::from(is_heartbeat));
                }
                Some(ResponseError::UnknownServerError) => metrics.faults.inc(),
                _ => {}
            }
            match (registering_broker, response.result.as_ref().err()) {
                (Some(broker), None) => metrics.registration_accepted(broker),
                (Some(broker), Some((refusal, _)))
                    if !matches!(
                        refusal.code,
                        ResponseError::NotController | ResponseError::RequestTimedOut
                    ) =>
                {
                    metrics.registration_refused(broker, &refusal.text, clock.ticks());
                }
                _ => {}
            }
            if let (Some(creator), Ok(body)) = (&creator, &response.result) {
                for (topic, explanation) in refused_internal_topics(&**body, creator) {
                    if metrics.refused_topics.note(topic, explanation.clone(), clock.ticks()) {
                        tracing::warn!("an internal topic cannot be created. {explanation}");
                    }
                }
            }
            reply(response);
        });
    }

    /// Records heartbeats from the listener. They can claim any broker id, so only ids in this image count.
    pub(super) fn record_heartbeats(&self, heartbeats: &[SeenHeartbeat], image: &Image) {
        let is_registered = |broker| image.broker(broker).is_some();
        for heartbeat in heartbeats.iter().filter(|heartbeat| is_registered(heartbeat.broker)) {
            self.metrics.note_heartbeat(heartbeat.broker, heartbeat.at);
        }
        self.metrics.remove_unregistered(image.brokers().len(), is_registered);
    }

    /// Records for how long the metadata of the senders of these heartbeats has stood still.
    pub(super) fn record_standstills(
        &self,
        heartbeats: &[SeenHeartbeat],
        soft_state: &LeaderSoftState,
    ) {
        let mut standstills = lock(&self.metrics.metadata_standstill_ms);
        for heartbeat in heartbeats {
            match soft_state.metadata_standstill_ms(heartbeat.broker) {
                0 => standstills.remove(&heartbeat.broker),
                ms => standstills.insert(heartbeat.broker, ms),
            };
        }
    }

    /// Records a quorum event before `QuorumController` handles it.
    pub(super) fn record_quorum_event(&mut self, event: &QuorumEvent, node: BrokerId) {
        match event {
            QuorumEvent::Leading { .. } => self.record_leader_change(Some(node)),
            QuorumEvent::Following { leader, .. } => {
                self.in_flight_proposals.clear();
                self.record_leader_change(*leader);
            }
            QuorumEvent::Outcome { ticket, .. } => {
                while let Some((oldest_ticket, proposed_at)) =
                    self.in_flight_proposals.front().copied()
                    && oldest_ticket <= *ticket
                {
                    self.metrics.commit_latency.note(proposed_at, self.clock.ticks());
                    self.in_flight_proposals.pop_front();
                }
            }
            QuorumEvent::Barrier { .. }
            | QuorumEvent::OutOfContact { .. }
            | QuorumEvent::Voters(_) => {}
        }
    }

    fn record_leader_change(&mut self, leader: Option<BrokerId>) {
        if leader == self.leader {
            return;
        }
        self.leader = leader;
        let now = self.clock.ticks();
        if leader.is_none() {
            self.leaderless_since.get_or_insert(now);
            return;
        }
        self.metrics.leaders_seen.inc();
        if let Some(leaderless_since) = self.leaderless_since.take() {
            self.metrics.election_latency.note(leaderless_since, now);
        }
    }

    /// Records the effects and the duration of a step that began at `started_at`.
    pub(super) fn record_step(&mut self, started_at: Ticks, effects: &StepEffects) {
        let now = self.clock.ticks();
        self.metrics.busy_us.add(u64::try_from(now.0 - started_at.0).unwrap_or(0));
        self.metrics.unclean_elections.add(effects.elections.unclean);
        self.metrics.eligible_elections.add(effects.elections.eligible);
        self.metrics.fenced_session_timeout.add(effects.fences.session_timeout);
        self.metrics.fenced_process_ended.add(effects.fences.process_ended);
        self.in_flight_proposals
            .extend(effects.proposals.iter().map(|proposal| (proposal.ticket, now)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::{RegisterBrokerRecord, UnregisterBrokerRecord};
    use crate::time_and_random::SystemClock;

    #[test]
    fn heartbeat_metrics_track_only_registered_brokers() {
        let loop_metrics = ControllerMetrics::new(Arc::default(), Arc::new(SystemClock::new()));
        let tracked_ids =
            || loop_metrics.metrics.heartbeats().into_keys().map(|id| id.0).collect::<Vec<_>>();
        let heartbeats =
            [1, 2, 3].map(|id| SeenHeartbeat { broker: BrokerId(id), epoch: 0, at: Ticks(0) });
        let mut image = Image::default();
        for broker_id in [BrokerId(1), BrokerId(2)] {
            let record = RegisterBrokerRecord { broker_id, ..RegisterBrokerRecord::default() };
            image.apply_records(image.end_offset(), 1, 0, &[record.into()], &[]).unwrap();
        }
        loop_metrics.record_heartbeats(&heartbeats, &image);
        assert_eq!(tracked_ids(), [1, 2]);
        let unregister = UnregisterBrokerRecord { broker_id: BrokerId(1), broker_epoch: 0 };
        image.apply_records(image.end_offset(), 1, 0, &[unregister.into()], &[]).unwrap();
        loop_metrics.record_heartbeats(&heartbeats[1..], &image);
        assert_eq!(tracked_ids(), [2]);
    }
}
