//! Metrics of the controller loop: queue and commit times of requests, the leader, and heartbeats. Recording
//! them does not affect the loop.

use std::collections::VecDeque;
use std::sync::Arc;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::BrokerRegistrationRequest;

use crate::controller::quorum_controller::{
    QueuedRequest, RequestTimes, SeenHeartbeat, StepEffects,
};
use crate::controller::{ChangeSource, QuorumEvent};
use yakt_core::api::BrokerRequest;
use yakt_core::api::refused_internal_topics;
use yakt_core::base::ids::{ApiKey, BrokerId};
use yakt_core::base::locks::lock;
use yakt_core::base::metrics::Metrics;
use yakt_core::base::text::escaping::escape_line;
use yakt_core::base::time_and_random::{Clock, Ticks};
use yakt_core::image::Image;
use yakt_core::observations::NodeObservations;
use yakt_core::observations::broker_processes::ProcessId;
use yakt_core::observations::refusals::{ClientIdentity, DeniedRequest};
use yakt_core::rules::LeaderSoftState;
use yakt_core::settings::listeners::join;

/// The errors for a process that may act as a broker, and is not the registered one.
const REFUSALS_OF_A_PROCESS: [ResponseError; 4] = [
    ResponseError::DuplicateBrokerRegistration,
    ResponseError::InvalidRegistration,
    ResponseError::InconsistentClusterId,
    ResponseError::StaleBrokerEpoch,
];

/// The longest host name of DNS.
const HOST_BYTES_MAX: usize = 253;

pub(super) struct ControllerMetrics {
    pub(super) metrics: Arc<Metrics>,
    observations: Arc<NodeObservations>,
    clock: Arc<dyn Clock>,
    /// Proposals in flight by ticket, with the time of each proposal.
    in_flight_proposals: VecDeque<(u64, Ticks)>,
    leader: Option<BrokerId>,
    /// Since when no leader has been known.
    leaderless_since: Option<Ticks>,
}

impl ControllerMetrics {
    pub(super) fn new(
        metrics: Arc<Metrics>,
        observations: Arc<NodeObservations>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let leaderless_since = Some(clock.ticks());
        Self {
            observations,
            metrics,
            clock,
            in_flight_proposals: VecDeque::new(),
            leader: None,
            leaderless_since,
        }
    }

    /// Records that a request leaves the mailbox: its queue time ends and its processing time begins.
    pub(super) fn record_dequeue(&self, queued_request: &mut QueuedRequest, image: Option<&Image>) {
        let started_at = self.clock.ticks();
        self.metrics.operations_started.inc();
        self.metrics.queue_time.note(queued_request.arrived, started_at);
        let queue_us = started_at.0.saturating_sub(queued_request.arrived.0);
        let is_heartbeat = queued_request.request.heartbeat().is_some();
        let registration = match queued_request.request.broker_request() {
            Some(BrokerRequest::Registration(request)) => Some(request),
            _ => None,
        };
        let addresses = registration.zip(image).map(|(request, image)| {
            describe_addresses(request, &queued_request.caller.host, image)
        });
        let broker =
            queued_request.request.broker().filter(|_| is_heartbeat || addresses.is_some());
        let process = match registration {
            Some(it) => Some((ProcessId::Incarnation(it.incarnation_id), it.log_dirs.clone())),
            None => {
                queued_request.request.heartbeat().map(|it| (ProcessId::Epoch(it.1), Vec::new()))
            }
        };
        let end_offset = image.map_or(0, Image::end_offset);
        let is_creation = queued_request.source == ChangeSource::Kafka(ApiKey::CreateTopics);
        let caller = Arc::clone(&queued_request.caller);
        let metrics = Arc::clone(&self.metrics);
        let observations = Arc::clone(&self.observations);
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
            if let Some((broker, (process, directories))) = broker.zip(process) {
                let (processes, now) = (&observations.broker_processes, clock.ticks());
                match (response.result.as_ref().err().map(|(refusal, _)| refusal.code), process) {
                    (None, ProcessId::Epoch(epoch)) => {
                        processes.note_accepted_heartbeat(broker, epoch, now);
                    }
                    (Some(code), _) if REFUSALS_OF_A_PROCESS.contains(&code) => {
                        processes.note_refused((broker, process), &caller.host, &directories, now);
                    }
                    _ => {}
                }
            }
            let client = || ClientIdentity::new(&caller.principal, &caller.host);
            match (broker, &response.result, addresses) {
                (Some(broker), Ok(_), addresses) => {
                    observations.broker_logins.note_accepted(broker, client());
                    if addresses.is_some() {
                        observations.refused_registrations.forget(broker);
                    }
                }
                (Some(broker), Err((refusal, _)), Some(addresses)) => match refusal.code {
                    ResponseError::NotController | ResponseError::RequestTimedOut => {}
                    ResponseError::ClusterAuthorizationFailed => {
                        let request = DeniedRequest { denied_at: clock.ticks(), end_offset };
                        observations.broker_logins.note_denied(broker, client(), request);
                    }
                    ResponseError::DuplicateBrokerRegistration => {
                        let reason = format!("{} {addresses}", refusal.text);
                        observations.refused_registrations.note(broker, &reason, clock.ticks());
                    }
                    _ => observations.refused_registrations.note(
                        broker,
                        &refusal.text,
                        clock.ticks(),
                    ),
                },
                _ => {}
            }
            if is_creation && let Ok(body) = &response.result {
                let broker_principal = || {
                    Some(&*caller.principal)
                        .filter(|it| observations.broker_logins.is_broker_principal(it))
                };
                for (topic, explanation) in refused_internal_topics(&**body, broker_principal) {
                    if observations.refused_topics.note(topic, explanation.clone(), clock.ticks()) {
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
            self.observations.note_heartbeat(heartbeat.broker, heartbeat.at);
        }
        self.observations.remove_unregistered(image.brokers().len(), is_registered);
    }

    /// Records where the metadata of the senders of these heartbeats is, and for how long it has stood still.
    pub(super) fn record_standstills(
        &self,
        heartbeats: &[SeenHeartbeat],
        soft_state: &LeaderSoftState,
    ) {
        let mut standstills = lock(&self.observations.metadata_standstill_ms);
        let mut applied_offsets = lock(&self.observations.applied_offsets);
        for heartbeat in heartbeats {
            let offset = soft_state.metadata_offset(heartbeat.broker);
            applied_offsets.extend(offset.map(|offset| (heartbeat.broker, offset)));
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
            // A new term with the same leader is no change for operators.
            return;
        }
        self.leader = leader;
        let now = self.clock.ticks();
        if leader.is_none() {
            self.leaderless_since.get_or_insert(now);
            // The election ends with the next leader.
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

/// Where the registered process and the sender of this request are, in case it is refused as a duplicate.
fn describe_addresses(request: &BrokerRegistrationRequest, host: &str, image: &Image) -> String {
    let registered = image.broker(request.broker_id).and_then(|it| it.end_points.first());
    let addresses = [
        registered.map(|it| (it.host.as_str(), it.port)),
        request.listeners.first().map(|it| (it.host.as_str(), it.port)),
    ];
    let [registered, refused] = addresses.map(|address| match address {
        Some((host, port)) if host.len() <= HOST_BYTES_MAX => join(&escape_line(host), port),
        _ => "no valid address".to_owned(),
    });
    format!(
        "The registered broker advertises {registered}. The refused one advertises {refused}, and connects from {host}. If both \
         run, give the refused one another node.id."
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::quorum_controller::RequestResult;
    use crate::system::clock::SystemClock;
    use kafka_protocol::messages::broker_registration_request::Listener;
    use yakt_core::base::refusal;
    use yakt_core::records::{RegisterBrokerRecord, UnregisterBrokerRecord};
    use yakt_core::rules::Caller;
    use yakt_core::rules::access::authorize::AclResource;
    use yakt_core::rules::test_cluster::TestCluster;

    #[test]
    fn heartbeat_metrics_track_only_registered_brokers() {
        let loop_metrics =
            ControllerMetrics::new(Arc::default(), Arc::default(), Arc::new(SystemClock::new()));
        let tracked_ids = || {
            loop_metrics.observations.heartbeats().into_keys().map(|id| id.0).collect::<Vec<_>>()
        };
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

    #[test]
    fn duplicate_registration_is_reported_with_both_addresses_unless_it_is_denied() {
        let image = TestCluster::new().with_brokers(1).image;
        let reported = |refusal| {
            let loop_metrics = ControllerMetrics::new(
                Arc::default(),
                Arc::default(),
                Arc::new(SystemClock::new()),
            );
            let request = BrokerRegistrationRequest::default()
                .with_broker_id(BrokerId(1))
                .with_listeners(vec![Listener::default().with_host("second".into()).with_port(7)]);
            let mut queued_request = QueuedRequest {
                request: yakt_core::api::erase(request),
                caller: Arc::new(Caller::internal()),
                source: ChangeSource::Kafka(ApiKey::BrokerRegistration),
                version: 4,
                arrived: Ticks(0),
                reply: Box::new(|_| {}),
            };
            loop_metrics.record_dequeue(&mut queued_request, Some(&image));
            let response = queued_request.request.refuse(&refusal);
            let times = RequestTimes { queue_us: 0, remote_us: 0 };
            (queued_request.reply)(RequestResult {
                result: Err((refusal, response)),
                offset: 0,
                times,
            });
            loop_metrics
                .observations
                .refused_registrations
                .current(loop_metrics.clock.ticks().plus_ms(20_000))
        };
        assert_eq!(reported(AclResource::Cluster.refusal()), []);
        let (_, reason) = reported(refusal::duplicate_broker_registration()).remove(0);
        let first = &image.broker(BrokerId(1)).unwrap().end_points[0];
        let expected =
            format!("{}:{}. The refused one advertises second:7,", first.host, first.port);
        assert!(reason.contains(&expected), "{reason}");
    }
}
