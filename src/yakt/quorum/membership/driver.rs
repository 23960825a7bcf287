//! Runs the state machine of the membership: it gathers the facts, and carries out the tasks beside each other.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt};
use openraft::Raft;
use openraft::async_runtime::WatchReceiver;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::bootstrap_check::{WaitReason, initial_contact, query_voters};
use super::machine::{
    MemberFacts, MemberSetup, MemberTask, MembershipMachine, Stage, StartCondition, TaskOutcome,
};
use super::observers::{self, FetchedDataSink};
use super::{join, known_servers, quorum_bootstrap, reused_directory_id};
use crate::format::nearby::NearbyLog;
use crate::quorum::apply::state_machine::StateMachine;
use crate::quorum::log::raft_log_storage::RaftLog;
use crate::quorum::member_signs::MemberEvent;
use crate::quorum::openraft_types::{Member, TypeConfig, kafka_node_id};
use crate::quorum::peers::configured_addresses::local_member;
use crate::quorum::peers::connect::contact_after;
use crate::quorum::peers::quorum_context::QuorumContext;
use crate::quorum::publisher::Publisher;
use crate::system::environment::spawn_blocking;
use yakt_core::base::files::{read_small_text, write_durably};
use yakt_core::base::ids::Uuid;
use yakt_core::base::locks::lock;
use yakt_core::base::time_and_random::Clock;
use yakt_core::observations::quorum_observation::PeerContact;
use yakt_core::settings::Settings;

/// The file of a directory that has seen a log of its cluster. It has the id of the node with that log. Older releases ignore it.
pub(crate) const SIGHTING_FILE: &str = "log-seen-at";
/// How often the facts are read without a signal: by a voter that has a leader, and by any other node.
const STEP_INTERVALS: (Duration, Duration) =
    (Duration::from_millis(500), Duration::from_millis(50));

pub(crate) struct MembershipDriver {
    pub(crate) raft: Raft<TypeConfig, StateMachine>,
    pub(crate) context: QuorumContext,
    pub(crate) log: RaftLog,
    pub(crate) publisher: Publisher,
    pub(crate) settings: Arc<Settings>,
    pub(crate) initial_members: BTreeMap<u64, Member>,
    pub(crate) sink: Arc<dyn FetchedDataSink>,
    pub(crate) start_condition: watch::Sender<StartCondition>,
}

impl MembershipDriver {
    /// Reads what the directory has seen, before any request arrives. The future runs until the node stops.
    pub(crate) fn start(self) -> impl Future<Output = Result<()>> {
        let (settings, security) = (&self.settings, self.context.connection_security());
        let local_id = self.context.local_key().node_id;
        let is_initial = self.initial_members.contains_key(&local_id);
        let find_nearby_log = || NearbyLog::find(settings, Some(&settings.identity.cluster_id));
        let nearby_log = self.log.is_empty().then(find_nearby_log).flatten();
        let setup = MemberSetup {
            local_id,
            nearby_log: nearby_log.map(|log| log.describe()),
            initial_voter_count: if is_initial { self.initial_members.len() } else { 0 },
            is_formatted_by_administrator: settings.identity.is_formatted_by_administrator,
            is_expected_to_vote: self.log.last_log_id().is_none()
                && (is_initial || settings.identity.log_was_lost),
            joins_automatically: settings.controller_quorum_auto_join_enable,
            sends_secret: security.sends_secret(),
            leader_wait: quorum_bootstrap::leader_wait_time(settings, security.needs_handshake()),
        };
        let path = settings.metadata_log_dir.join(SIGHTING_FILE);
        if path.exists() {
            let id = read_small_text(&path).ok().and_then(|text| text.trim().parse().ok());
            self.context.note(MemberEvent::LogSeenAt(id.unwrap_or(local_id)));
        }
        self.context.note(MemberEvent::Started {
            initial_voter_count: setup.initial_voter_count,
            has_nearby_log: setup.nearby_log.is_some(),
        });
        self.run(MembershipMachine::new(setup, Instant::now()))
    }

    async fn run(self, mut machine: MembershipMachine) -> Result<()> {
        let (mut signs, mut wait_reason) = (self.context.watch_signs(), WaitReason::new());
        let (mut running, mut metrics) = (FuturesUnordered::new(), self.raft.server_metrics());
        loop {
            let (facts, now) = (self.facts(), Instant::now());
            for task in machine.step(&facts, now) {
                let work = self.begin_task(task, &machine);
                running.push(async move { (task, work.await) });
            }
            self.start_condition.send_replace(machine.start_condition(&facts, now));
            self.publish_observation(&machine, &facts);
            let is_calm = facts.status.votes() && facts.has_leader;
            tokio::select! {
                biased;
                Some((task, outcome)) = running.next() => {
                    if let Some(reason) = machine.finish(task, outcome?, &facts, Instant::now()) {
                        wait_reason.log_reason(reason);
                    }
                }
                _ = signs.changed() => {}
                // The health needs each new membership at once.
                Ok(()) = metrics.changed() => {}
                () = sleep(if is_calm { STEP_INTERVALS.0 } else { STEP_INTERVALS.1 }) => {}
            }
        }
    }

    fn facts(&self) -> MemberFacts {
        let (context, state) = (&self.context, self.publisher.current_state());
        let local_id = context.local_key().node_id;
        // openraft does not send a node the entry that removes it.
        let silence_max = Duration::from_millis(self.settings.raft_election_max_ms);
        let has_moved = context.membership().member(local_id).is_some_and(|entry| {
            local_member(&self.settings, Some(&entry))
                .is_some_and(|own| own.endpoints != entry.endpoints)
        });
        MemberFacts {
            signs: context.signs(),
            has_log: !self.log.is_empty(),
            status: context.membership().local().status(),
            leads: self.raft.is_leader(),
            has_leader: state.quorum.leader.is_some(),
            has_outdated_entry: has_moved || !context.membership().has_leader_contact(silence_max),
            knows_other_log: state.divergence.is_some(),
            is_migrated: state.is_transferred(),
        }
    }

    fn publish_observation(&self, machine: &MembershipMachine, facts: &MemberFacts) {
        let stored = Arc::clone(&self.raft.server_metrics().borrow_watched().membership_config);
        let voter_sets = stored.membership().get_joint_config().iter();
        let do_members_agree = facts.has_leader && !self.has_diverged_member();
        let mut observed = lock(self.context.observation());
        observed.needs_vote = !machine.is_plain_observer();
        observed.do_members_agree = do_members_agree;
        observed.is_no_member = !facts.status.is_member();
        observed.log_holder = facts.signs.log_holder.map(kafka_node_id);
        observed.nearby_log = machine.setup.nearby_log.clone().filter(|_| !facts.has_log);
        let survey = machine.survey.iter().filter(|_| machine.stage == Stage::Forming);
        observed.initial_contacts = survey
            .flat_map(|survey| &survey.initial_voters)
            .map(|(id, response)| (kafka_node_id(*id), initial_contact(response)))
            .collect();
        observed.voter_sets =
            voter_sets.map(|set| set.iter().copied().map(kafka_node_id).collect()).collect();
        observed.joining_members =
            stored.membership().non_write_voter_ids().map(kafka_node_id).collect();
    }

    /// Whether a node with another log is a member, or answers in the place of one.
    fn has_diverged_member(&self) -> bool {
        self.context.membership().other_members().into_iter().any(|id| {
            let divergence = self.context.divergence();
            let directory = self.context.membership().member_directory(id).unwrap_or_default();
            // A node on another host may only have the id of a member that is down.
            let contact =
                lock(self.context.observation()).contacts.get(&kafka_node_id(id)).copied();
            let is_replaced = contact == Some(PeerContact::OtherDirectory);
            divergence.is_node_diverged(id, directory)
                || is_replaced && divergence.is_node_diverged(id, Uuid::nil())
        })
    }

    /// An error ends the node.
    fn begin_task<'a>(
        &'a self,
        task: MemberTask,
        machine: &MembershipMachine,
    ) -> BoxFuture<'a, Result<TaskOutcome>> {
        let Self { raft, context, log, settings, .. } = self;
        let (stage, own_address) =
            (machine.stage, machine.survey.as_ref().and_then(|it| it.own_address));
        match task {
            MemberTask::CompareLogs => {
                let work = Box::pin(self.compare_logs(stage, own_address));
                Box::pin(async move { Ok(context.divergence().time_comparison(work).await) })
            }
            MemberTask::BeginLog => {
                let responses = machine.survey.as_ref().map(|survey| &survey.initial_voters);
                let members = quorum_bootstrap::with_directories(&self.initial_members, responses);
                let work = quorum_bootstrap::begin_log(raft, members, context.clock().now());
                Box::pin(async move { work.await.map(|()| TaskOutcome::Done) })
            }
            MemberTask::ExitBesideLog => {
                let reason = machine.setup.nearby_log.clone().unwrap_or_default();
                Box::pin(async move { Err(anyhow!(reason)) })
            }
            MemberTask::RenewDirectoryId => Box::pin(async move {
                reused_directory_id::renew(context, settings).await.map(|()| TaskOutcome::Done)
            }),
            MemberTask::StoreSighting(id) => Box::pin(async move {
                let path = settings.metadata_log_dir.join(SIGHTING_FILE);
                let write = move || write_durably(&path, format!("{id}\n").as_bytes());
                spawn_blocking(write).await.context("the node is stopping")??;
                Ok(TaskOutcome::Done)
            }),
            MemberTask::AskToJoin => {
                Box::pin(async move { Ok(join::request_join(context, settings).await) })
            }
            MemberTask::Observe => Box::pin(async move {
                Ok(observers::observe(raft, context, log, settings, &*self.sink).await)
            }),
            MemberTask::ReportAddress => Box::pin(async move {
                join::announce_address(raft, context, settings).await;
                Ok(TaskOutcome::Done)
            }),
        }
    }

    async fn compare_logs(&self, stage: Stage, own_address: Option<SocketAddr>) -> TaskOutcome {
        let Self { context, log, settings, .. } = self;
        let no_voters = BTreeMap::new();
        let voters = if stage == Stage::Forming { &self.initial_members } else { &no_voters };
        // Members compare their logs anyway. But without a leader, all may have moved to each other's addresses.
        let has_leader = self.publisher.current_state().quorum.leader.is_some();
        let mut asked_members =
            if has_leader { context.membership().members() } else { Vec::new() };
        let own = own_address.filter(|_| has_leader);
        asked_members.extend(own.map(|it| Member::from_address(&it.ip().to_string(), it.port())));
        asked_members.extend(voters.values().filter(|_| voters.len() > 1).cloned());
        let text = quorum_bootstrap::voters_text(voters);
        let log_if_formatted = settings.identity.is_formatted_by_administrator.then_some(log);
        let (responses, mut survey) = tokio::join!(
            query_voters(context, voters, &text, log_if_formatted),
            known_servers::compare_logs(context, log, settings, &asked_members)
        );
        let mut errors = responses.values().filter_map(|it| it.as_ref().err());
        survey.has_silent_server |= errors.any(|it| contact_after(it) == PeerContact::Silent);
        survey.initial_voters = responses;
        survey.own_address = survey.own_address.or(own_address);
        TaskOutcome::Compared(survey)
    }
}
