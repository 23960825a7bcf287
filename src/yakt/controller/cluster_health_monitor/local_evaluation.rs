//! Collects what this node knows of itself, of the other controllers and of the brokers, and evaluates the health from it.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use super::{EXCHANGE_INTERVAL, HealthMonitor, REPORT_AGE_MS_MAX};
use crate::controller::read_context::view;
use crate::feed::PublishedState;
use crate::system::build_info::RELEASE_AND_COMMIT;
use yakt_core::base::locks::lock;
use yakt_core::base::text::escaping::escape_line;
use yakt_core::health::{
    self, BrokerEvidence, HealthAssessment, HealthEvidence, NodeReport, PartitionProblems,
};
use yakt_core::moves::summary::OperationKind;
use yakt_core::observations::node_findings::FindingKind;
use yakt_core::rules::access::omitted_authorizer::{CAUSE, REMEDY, is_omitted};
use yakt_core::rules::elections::offline_partitions::pending_election::WaitKind;
use yakt_core::rules::policy::TopicPolicy;
use yakt_core::rules::stored_state::move_intent::MoveIntent;
use yakt_core::rules::{Caller, ReadContext};

/// From this number of partitions on, a scan takes too long to repeat it for each report and each question.
const SHARED_SCAN_PARTITIONS_MIN: usize = 500_000;
/// So it does from this number of offline partitions on, because it holds their elections.
const SHARED_SCAN_OFFLINE_MIN: usize = 20_000;

impl HealthMonitor {
    /// The health as far as this node knows it. After a panic, the status must still be able to say so.
    pub(super) fn evaluate(&self, is_leader_unreachable: bool) -> HealthAssessment {
        let evaluation = AssertUnwindSafe(|| self.assess_evidence(is_leader_unreachable));
        catch_unwind(evaluation)
            .unwrap_or_else(|_| HealthAssessment::after_failure(self.settings.node_id))
    }

    fn assess_evidence(&self, is_leader_unreachable: bool) -> HealthAssessment {
        let published_state = self.current_state();
        let ticks = self.clock.ticks();
        let quorum = &published_state.quorum;
        let reports = self.current_reports(&published_state);
        let mut state = lock(&self.state);
        let mut leading_ms = 0;
        if quorum.active {
            let observed_ms = lock(&self.observations.observer).leading_ms(self.clock.now());
            leading_ms = state.leading_ms(quorum.epoch, ticks).max(observed_ms);
        }
        let now = self.clock.now();
        let unreported_voters = health::unreported_voters(quorum, &reports, now);
        let unreported_ms = state.note_unreported(unreported_voters, ticks);
        let events = Arc::clone(&state.events);
        drop(state);
        let mut replicas = quorum.replicas.as_ref().clone();
        replicas.extend(self.fetch_server.observer_rows(quorum.epoch));
        let caller = Caller::internal();
        let view = view(&published_state, &self.settings, &caller, 0);
        let diverged_brokers = self.fetch_server.observers().diverged_brokers().all();
        let refused_brokers = self.observations.refused_registrations.current(ticks);
        let image = &published_state.image;
        let moves = self.move_service.get().filter(|_| quorum.active);
        let move_report = moves.and_then(|moves| moves.current_report(&published_state));
        let operations = move_report
            .as_ref()
            .map(|_| OperationKind::requested_operations(&MoveIntent::of(image), image));
        let policy = TopicPolicy::from_cache(image, &lock(&self.policy_cache));
        let partitions = self.shared_partition_scan(&view);
        self.log_new_waits(&partitions, quorum.leads());
        let metadata = HealthEvidence::of(view, now, Some(partitions));
        let observed_quorum = lock(&self.observations.quorum).clone();
        health::assess(&HealthEvidence {
            replicas: &replicas,
            diverged_brokers: &diverged_brokers,
            refused_brokers: &refused_brokers,
            divergence: (published_state.divergence.as_deref())
                .or_else(|| reports.iter().find_map(|report| report.divergence.as_deref())),
            leading_ms,
            brokers: BrokerEvidence { events, ..self.evidence_of_leader(&published_state) },
            quorum: observed_quorum,
            is_leader_unreachable,
            reports: &reports,
            unreported_ms,
            refused_topics: self.observations.refused_topics.current(ticks),
            failed_dir_paths: moves
                .map(|it| it.failed_dir_paths(&metadata.partitions.failed_dirs))
                .unwrap_or_default(),
            moves: move_report.as_deref().zip(operations.as_deref()),
            policy: policy.as_deref(),
            ..metadata
        })
    }

    /// The report of this node, and on the leader the recent ones of the others, ordered by node id.
    fn current_reports(&self, published_state: &PublishedState) -> Vec<NodeReport> {
        let now = self.clock.ticks();
        let mut reports = vec![self.local_report()];
        if published_state.quorum.active {
            let state = lock(&self.state);
            let recent =
                state.node_conditions.values().filter(|it| now.ms_since(it.0) <= REPORT_AGE_MS_MAX);
            reports.extend(recent.map(|(_, report)| report.clone()));
        }
        reports.sort_by_key(|report| report.node_id);
        reports.dedup_by_key(|report| report.node_id);
        let caller = Caller::internal();
        let view = view(published_state, &self.settings, &caller, 0);
        let (logins, heartbeats) =
            (&self.observations.broker_logins, self.observations.heartbeats());
        for report in &mut reports {
            report.remove_denials_of_running_brokers(&view, logins, &heartbeats, now);
        }
        reports
    }

    /// The problems of the partitions. In a large cluster they can be one exchange old. A scan without problems is never reused,
    /// so a healthy result is always fresh.
    fn shared_partition_scan(&self, view: &ReadContext<'_>) -> Arc<PartitionProblems> {
        let last_scan = lock(&self.state).partition_scan.take();
        let counts = view.image.counts();
        let is_long = counts.partitions >= SHARED_SCAN_PARTITIONS_MIN
            || counts.leaderless >= SHARED_SCAN_OFFLINE_MIN;
        if !is_long || !PartitionProblems::may_exist_in_image(view.image) {
            return self.scan_partitions(view);
        }
        let age_ms_max = EXCHANGE_INTERVAL.as_millis() as i64;
        let last_scan = last_scan.filter(|it| self.clock.ticks().ms_since(it.0) < age_ms_max);
        let (time, problems) = last_scan.unwrap_or_else(|| {
            let problems = self.scan_partitions(view);
            (self.clock.ticks(), problems)
        });
        lock(&self.state).partition_scan =
            (!problems.is_empty()).then(|| (time, Arc::clone(&problems)));
        problems
    }

    fn scan_partitions(&self, view: &ReadContext<'_>) -> Arc<PartitionProblems> {
        let elections = if view.quorum.active { lock(&self.election_state).clone() } else { None };
        let elections = elections.map(|state| (state, self.clock.ticks()));
        Arc::new(PartitionProblems::from_context(view, self.clock.now(), elections))
    }

    /// Logs each wait of offline partitions once.
    fn log_new_waits(&self, partitions: &PartitionProblems, is_leader: bool) {
        let lines =
            if is_leader { partitions.waits.log_lines(self.clock.now()) } else { Vec::new() };
        let keys = lines.iter().map(|line| line.key.clone()).collect();
        let logged_keys = std::mem::replace(&mut lock(&self.state).logged_waits, keys);
        for line in lines.iter().filter(|line| !logged_keys.contains(&line.key)) {
            let text = escape_line(&line.text);
            // Each orderly stop and start of all brokers has these waits.
            if matches!(line.key.0, WaitKind::Broker | WaitKind::Answers) {
                tracing::info!("partitions are offline: {text}");
            } else {
                tracing::warn!("partitions are offline: {text}");
            }
        }
    }

    /// What the connections of the brokers show. Only the leader has them.
    fn evidence_of_leader(&self, published_state: &PublishedState) -> BrokerEvidence {
        let is_active = published_state.quorum.active;
        let (image, listeners) = (&published_state.image, &self.observations.broker_listeners);
        // What an earlier leadership has seen may be outdated.
        listeners.remove_unregistered(|id| is_active && image.broker(id).is_some());
        let is_current = |id, epoch| image.broker(id).is_some_and(|it| it.epoch == epoch);
        let (ticks, now) = (self.clock.ticks(), self.clock.now());
        let heartbeats = self.observations.heartbeats().into_iter();
        BrokerEvidence {
            heartbeat_times: heartbeats
                .map(|(id, time)| (id, now - ticks.ms_since(time)))
                .collect(),
            receives_heartbeats: published_state.quorum.leads(),
            standstill_ms: if is_active {
                lock(&self.observations.metadata_standstill_ms).clone()
            } else {
                BTreeMap::new()
            },
            silent_listeners: listeners.silent_listeners(is_current),
            unadvertised_sources: listeners.unadvertised_sources(is_current),
            hosts: self.observations.broker_logins.accepted_hosts(),
            processes: self.observations.broker_processes.running(ticks),
            ended_processes: self.observations.ended_processes.all(),
            ..BrokerEvidence::default()
        }
    }

    /// The host of a broker is the one from which it has last sent a request, or else the one that it advertises.
    fn brokers_with_failed_logins(&self, published_state: &PublishedState) -> Vec<i32> {
        let hosts = self.observations.failed_logins.recent_hosts(self.clock.ticks());
        let brokers = published_state.image.brokers().filter(|it| it.fenced).filter(|broker| {
            match self.observations.broker_logins.accepted_client(broker.id) {
                Some(client) => hosts.contains(&client.host),
                None => broker.end_points.iter().any(|it| hosts.contains(it.host.as_str())),
            }
        });
        brokers.map(|broker| broker.id.0).collect()
    }

    /// Reports and logs that this node refuses admin requests. ACLs can arrive, and be deleted, while it runs.
    pub(super) fn note_omitted_authorizer(&self) {
        let findings = &self.observations.findings;
        if !is_omitted(&self.settings, &self.published_state.borrow().image) {
            findings.clear(FindingKind::OmittedAuthorizer, "");
        } else if findings.set(FindingKind::OmittedAuthorizer, "", CAUSE.to_owned()) {
            tracing::error!("this node refuses admin requests and HTTP data: {CAUSE}. {REMEDY}");
        }
    }

    pub(super) fn local_report(&self) -> NodeReport {
        self.note_omitted_authorizer();
        let host = *lock(&self.observations.host);
        let published_state = Arc::clone(&self.published_state.borrow());
        let foreign_brokers =
            self.fetch_server.foreign_brokers().current(&published_state.image, self.clock.ticks());
        let caller = Caller::internal();
        let view = view(&published_state, &self.settings, &caller, 0);
        let measurement = lock(&self.observations.broker_measurement).clone();
        let brokers_of_other_quorums =
            lock(&self.observations.brokers_of_other_quorums).iter().map(|id| id.0).collect();
        let unapplied_configs = lock(&self.observations.unapplied_configs).clone();
        NodeReport {
            node_id: self.settings.node_id.0,
            disk_free_bytes: host.disk_free_bytes,
            disk_size_bytes: host.disk_size_bytes,
            certificate_ends_ms: host.certificate_ends_ms,
            old_controller_leads: host.old_controller_leads,
            denied_brokers: Vec::new(),
            lockout_commands: Vec::new(),
            claimed_brokers: Vec::new(),
            findings: self.observations.findings.all().into_iter().map(Into::into).collect(),
            divergence: published_state.divergence.as_deref().map(str::to_owned),
            failed_logins: self.brokers_with_failed_logins(&published_state),
            brokers_of_other_quorums,
            unapplied_configs: unapplied_configs.into_iter().map(|(id, it)| (id.0, it)).collect(),
            defaults: health::protective_defaults(&self.settings),
            measurement,
            has_answered_fetch: false,
            searching_brokers: Vec::new(),
            history: self.local_history(),
            version: RELEASE_AND_COMMIT.to_owned(),
            foreign_brokers: foreign_brokers.into_iter().map(|(id, name)| (id.0, name)).collect(),
        }
        .with_denials(&view, &self.observations.broker_logins, self.clock.ticks())
    }
}
