//! The problems of brokers and their partitions, with what to do with each broker.
//!
//! A hint names no topic, because not every caller may see it.

use std::collections::{BTreeMap, BTreeSet};

use super::broker_faults::BrokerFaults;
use super::broker_notes::find_loopback_brokers;
use super::diagnosis::Diagnosis;
use super::partition_problems::{MissingReplicas, NamedPartitions, failed_log_dirs};
use super::problem_kinds::ProblemKind::{self, *};
use super::remedies::{Remedy, fill_template, sentence_about};
use super::remedy_actions::RemedyAction::{self, *};
use super::{HealthEvidence, NAMED_MAX, NodeReport, duplicate_brokers};
use crate::base::ids::{BrokerId, is_loopback};
use crate::base::text::escaping::escape_line;
use crate::base::text::phrases::{count_text, first_few};
use crate::image::{BrokerRegistration, Image, PartitionCursor, PartitionView};
use crate::rules::brokers::stand_in_brokers::is_stand_in;
use crate::settings::listeners::join;

/// Turns the faults of brokers into problems.
pub(super) struct BrokerProblems<'a> {
    pub(super) image: &'a Image,
    evidence: &'a HealthEvidence<'a>,
    pub(super) faults: BrokerFaults,
    pub(super) loopback_brokers: BTreeSet<BrokerId>,
    /// Whether the controllers are YAKt's, which carry out the commands of `yakt`.
    pub(super) has_commands: bool,
}

impl<'a> BrokerProblems<'a> {
    pub(super) fn new(evidence: &'a HealthEvidence<'a>) -> Self {
        let (view, faults) = (&evidence.view, BrokerFaults::find(evidence));
        let loopback_brokers = find_loopback_brokers(view.image);
        Self {
            image: view.image,
            evidence,
            faults,
            loopback_brokers,
            has_commands: !view.quorum.observes_apache(),
        }
    }

    /// Whether each unfenced broker has shown lately that it runs.
    pub(super) fn are_all_confirmed(&self) -> bool {
        (self.evidence.brokers.receives_heartbeats || !self.has_commands)
            && self.faults.unconfirmed.is_empty()
    }

    /// Whether a request of each registered broker has arrived lately.
    pub(super) fn do_all_run(&self) -> bool {
        self.image.brokers().all(|it| self.faults.running.contains(&it.id))
    }

    pub(super) fn diagnose(&self) -> Vec<Option<Diagnosis>> {
        let HealthEvidence { partitions, brokers, .. } = self.evidence;
        let unclean_elections = brokers.events.unclean_elections_problem(self.evidence.now);
        vec![
            duplicate_brokers::diagnose(self.evidence),
            self.brokers_without_metadata(),
            ExpiredBrokerCertificates
                .with_actions_at(&self.faults.expired_certificates, &[ReplaceBrokerCertificate]),
            self.offline_partitions(),
            self.missing_replicas(UnderMinIsrPartitions, &partitions.under_min_isr),
            self.partitions_of_dropped_brokers(),
            self.shared_addresses(),
            self.brokers_of_other_quorums(),
            self.unapplied_configs(),
            self.isolated_leaders(),
            self.dropped_brokers(),
            self.flapping_brokers(),
            self.unreachable_brokers(),
            self.offline_racks(),
            failed_log_dirs(&partitions.failed_dirs, &self.evidence.failed_dir_paths),
            self.missing_replicas(UnderReplicatedPartitions, &partitions.under_replicated),
            self.fenced_brokers(),
            self.unregistered_brokers(),
            UnconfirmedBrokers
                .with_actions_at(&Vec::from_iter(self.faults.unconfirmed.clone()), &[AskAgain]),
            unclean_elections.map(|it| it.advise(InformTopicOwners)),
        ]
    }

    fn brokers_without_metadata(&self) -> Option<Diagnosis> {
        let brokers = || self.faults.without_metadata.iter().copied();
        let problem =
            BrokersWithoutMetadata.of_nodes(brokers())?.advise(CheckBrokerHosts.at(brokers()));
        Some(problem.advise(self.move_leaders(brokers())).advise(RestartBrokers.at(brokers())))
    }

    fn offline_partitions(&self) -> Option<Diagnosis> {
        let partitions = &self.evidence.partitions;
        let problem = partitions.offline_partitions.to_problem(OfflinePartitions)?;
        let waits = &partitions.waits;
        let awaited_brokers = || waits.absent_brokers.keys().copied();
        let single_replicas = &waits.absent_single_replicas;
        // An election needs another replica.
        let can_elect = single_replicas.values().sum::<usize>() < waits.examined_count;
        let changed_brokers = || partitions.brokers_with_new_dirs.iter().copied();

        // The short status shows only one fact in full, and needs all of these.
        let mut facts = waits.sentences(self.evidence.now);
        if self.has_commands && can_elect {
            let fact = "A log directory of {broker} has changed, so its replicas may be complete or empty.";
            facts.extend(sentence_about(fact, changed_brokers()));
        } else if self.has_commands {
            facts.push("No other replica exists.".to_owned());
        }
        let counts = waits.absent_brokers.iter().take(NAMED_MAX).map(|(broker, count)| {
            let verb = if *count == 1 { "waits" } else { "wait" };
            format!("{} {verb} for broker {}.", count_text(*count, "partition"), broker.0)
        });
        let counts = (waits.absent_brokers.len() > 1).then_some(counts).into_iter().flatten();
        let problem = problem
            .state([facts.join(" ")])
            .state_details(counts)
            .advise_all(self.remedies_for_absent(awaited_brokers()))
            .advise(RepairCause.at(partitions.failed_dirs.keys().copied()));
        if !self.has_commands {
            return Some(
                problem.advise(waits.absent_brokers.is_empty().then(|| CheckBrokerHosts.into())),
            );
        }
        let lost_brokers = awaited_brokers().filter(|id| self.can_be_given_up(*id));
        if !can_elect {
            return Some(problem.advise(ReplaceBroker.at(lost_brokers)));
        }
        let has_other_replicas =
            |id: &BrokerId| single_replicas.get(id) < waits.absent_brokers.get(id);
        Some(
            problem
                .advise(AllowLogQueries.at(waits.unanswering_brokers()))
                .advise(ShowElection)
                .advise(ElectNamedBroker.at(changed_brokers()))
                .advise(ElectLeaders.at(lost_brokers.filter(has_other_replicas))),
        )
    }

    fn missing_replicas(&self, kind: ProblemKind, missing: &MissingReplicas) -> Option<Diagnosis> {
        let problem = missing.partitions.to_problem(kind)?;
        let faults = &self.faults;
        let (mut causes, mut catching_up) =
            (missing.brokers_with_failed_dirs.clone(), BTreeSet::new());
        let (mut broken_links, mut linked_brokers) = (Vec::new(), BTreeSet::new());
        let (mut misaddressed_leaders, mut stand_ins) = (BTreeSet::new(), BTreeSet::new());
        let mut moved_leaders = BTreeSet::new();
        let is_stand_in = |id: &BrokerId| is_stand_in(&self.evidence.view, *id);
        for link @ (leader, follower) in &missing.links {
            if faults.expired_certificates.contains(leader)
                || faults.isolated_leaders.get(leader).is_some_and(|it| it.contains(follower))
            {
                causes.insert(*leader);
            } else if is_stand_in(leader) || is_stand_in(follower) {
                stand_ins.extend([*leader, *follower].into_iter().filter(is_stand_in));
            } else if faults.dropped_followers.contains_key(follower)
                || faults.without_metadata.contains(follower)
            {
                causes.insert(*follower);
            } else if self.advertises_only_loopback(*leader, *follower) {
                misaddressed_leaders.insert(*leader);
            } else if faults.broken_links.contains(link) && self.has_moved(*leader) {
                moved_leaders.insert(*leader);
            } else if faults.broken_links.contains(link) {
                broken_links.push(format!("leader {} has dropped broker {}", leader.0, follower.0));
                linked_brokers.extend([leader, follower]);
            } else {
                catching_up.insert(*follower);
            }
        }
        let fact = (!broken_links.is_empty()).then(|| {
            format!("Replication fails between brokers that run: {}.", first_few(broken_links))
        });
        let absent_brokers: BTreeSet<_> = missing.absent_brokers.iter().copied().collect();
        let mut remedies = Vec::from_iter(RepairCause.at(causes));
        remedies.extend(self.remedies_for_absent(absent_brokers.iter().copied()));
        // A registered broker has this remedy in its own problem.
        let is_gone = |id: &BrokerId| self.image.broker(*id).is_none() && self.can_be_given_up(*id);
        remedies.extend(ReplaceBroker.at(absent_brokers.into_iter().filter(is_gone)));
        remedies.extend(CorrectBrokerAddress.at(&misaddressed_leaders | &moved_leaders));
        remedies.extend(ReplaceStandIns.at(stand_ins));
        remedies.extend(CheckBrokerHosts.at(linked_brokers));
        remedies.extend(RaiseThrottle.at(missing.throttling_brokers.clone()));
        remedies.extend(FinishReassignment.at(missing.copying_brokers.clone()));
        remedies.extend(WaitForReplicas.at(catching_up));
        // All replicas of a partition without a leader can be running. They are in sync after its election.
        if remedies.is_empty() {
            remedies.push(if self.has_commands { ShowElection } else { CheckBrokerHosts }.into());
        }
        Some(problem.state(self.moves_text(moved_leaders)).state(fact).advise_all(remedies))
    }

    /// These partitions keep their ISRs while their leader hangs, so no other problem has them.
    fn partitions_of_dropped_brokers(&self) -> Option<Diagnosis> {
        let brokers = self.faults.dropped_followers.keys().copied();
        let mut partitions = NamedPartitions::default();
        brokers.clone().flat_map(|id| self.partitions_led_by(id)).for_each(|it| partitions.add(it));
        Some(partitions.to_problem(PartitionsOfDroppedBrokers)?.advise(RepairCause.at(brokers)))
    }

    /// Running brokers on several hosts whose advertised addresses are all equal. A single shared listener can be that of a load
    /// balancer, or one for local tools.
    fn shared_addresses(&self) -> Option<Diagnosis> {
        let mut brokers_by_addresses = BTreeMap::<BTreeSet<_>, Vec<_>>::new();
        for broker in self.image.brokers().filter(|it| self.faults.running.contains(&it.id)) {
            let addresses = broker.end_points.iter().map(|it| (it.host.as_str(), it.port));
            brokers_by_addresses.entry(addresses.collect()).or_default().push(broker.id);
        }
        brokers_by_addresses.retain(|addresses, ids| {
            let hosts = ids.iter().filter_map(|id| self.evidence.brokers.hosts.get(id));
            !addresses.is_empty() && BTreeSet::from_iter(hosts).len() > 1
        });
        let facts = brokers_by_addresses.iter().take(NAMED_MAX).map(|(addresses, ids)| {
            let addresses = first_few(addresses.iter().map(|(host, port)| join(host, *port)));
            format!("{} advertise {}.", fill_template("{Broker}", ids), escape_line(&addresses))
        });
        let ids: Vec<_> = brokers_by_addresses.values().flatten().copied().collect();
        Some(SharedBrokerAddresses.with_actions_at(&ids, &[CorrectBrokerAddress])?.state(facts))
    }

    /// A broker on a cloned disk follows the voters in its copy of the metadata log, whatever its file says.
    fn brokers_of_other_quorums(&self) -> Option<Diagnosis> {
        let reported = self.evidence.reports.iter().flat_map(|it| &it.brokers_of_other_quorums);
        let is_active = |id: &BrokerId| self.image.broker(*id).is_some_and(|it| it.is_active());
        let ids: BTreeSet<_> = reported.map(|id| BrokerId(*id)).filter(is_active).collect();
        BrokersOfOtherQuorums.with_actions_at(&Vec::from_iter(ids), &[StopClonedBroker])
    }

    fn unapplied_configs(&self) -> Option<Diagnosis> {
        let reported = self.evidence.reports.iter().flat_map(|it| &it.unapplied_configs);
        let mut texts: BTreeMap<_, _> = reported.map(|(id, text)| (BrokerId(*id), text)).collect();
        texts.retain(|id, _| self.image.broker(*id).is_some_and(|it| !it.fenced));
        let ids = Vec::from_iter(texts.keys().copied());
        let problem = UnappliedConfigs.with_actions_at(&ids, &[CorrectStoredConfig])?;
        Some(problem.state(texts.into_values().take(NAMED_MAX).cloned()))
    }

    fn isolated_leaders(&self) -> Option<Diagnosis> {
        let leaders = || self.faults.isolated_leaders.keys().copied();
        let drops =
            self.faults.isolated_leaders.iter().take(NAMED_MAX).map(|(leader, followers)| {
                format!(
                    "Broker {} has dropped {} from its ISRs.",
                    leader.0,
                    brokers_text(followers)
                )
            });
        let problem = IsolatedLeaders.of_nodes(leaders())?;
        let count = leaders().map(|id| self.count_only_complete_replicas(id)).sum();
        let warning = (count > 0).then(|| {
            format!(
                "Do not stop it: it has the only complete replica of {}.",
                count_text(count, "partition")
            )
        });
        let (misaddressed, others): (Vec<_>, Vec<_>) = leaders().partition(|leader| {
            let mut followers = self.faults.isolated_leaders[leader].iter();
            self.has_moved(*leader)
                || followers.any(|follower| self.advertises_only_loopback(*leader, *follower))
        });
        // Only a restart corrects an address, and its check names these partitions.
        let warning = warning.filter(|_| !others.is_empty());
        Some(
            problem
                .state(warning)
                .state(self.moves_text(leaders()))
                .state(drops)
                .advise(CorrectBrokerAddress.at(misaddressed))
                .advise(CheckBrokerListeners.at(others))
                .advise(self.move_leaders(leaders())),
        )
    }

    /// Whether its heartbeats come from an address that it should advertise, and does not. That
    /// explains why others cannot reach it, and is no fault on its own.
    fn has_moved(&self, id: BrokerId) -> bool {
        self.evidence.brokers.unadvertised_sources.contains_key(&id)
    }

    /// A sentence about each of these brokers that [has moved](Self::has_moved).
    fn moves_text(&self, brokers: impl IntoIterator<Item = BrokerId>) -> Vec<String> {
        let sentence = |id: BrokerId| {
            let source = self.evidence.brokers.unadvertised_sources.get(&id)?;
            let hosts = self.image.broker(id)?.end_points.iter().map(|it| it.host.clone());
            let hosts = first_few(BTreeSet::from_iter(hosts));
            Some(format!(
                "Broker {} sends its heartbeats from {source}, but advertises {hosts}.",
                id.0
            ))
        };
        brokers.into_iter().filter_map(sentence).take(NAMED_MAX).collect()
    }

    /// Whether the follower is on another host than this leader, which has no address for it.
    fn advertises_only_loopback(&self, leader: BrokerId, follower: BrokerId) -> bool {
        let hosts = &self.evidence.brokers.hosts;
        let listeners =
            || self.image.broker(leader).into_iter().flat_map(|it| it.end_points.iter());
        self.loopback_brokers.contains(&leader)
            && hosts.get(&leader) != hosts.get(&follower)
            && listeners().all(|listener| is_loopback(&listener.host))
    }

    /// The replicated partitions of this leader for which no other broker could take over.
    fn count_only_complete_replicas(&self, leader: BrokerId) -> usize {
        let is_active = |id: &BrokerId| self.image.broker(*id).is_some_and(|it| it.is_active());
        let has_no_successor = |it: &PartitionView<'_>| {
            it.isr_count() == 1 && it.replica_count() > 1 && !it.elr().iter().any(is_active)
        };
        self.partitions_led_by(leader).filter(has_no_successor).count()
    }

    fn dropped_brokers(&self) -> Option<Diagnosis> {
        let brokers = || self.faults.dropped_followers.keys().copied();
        let drops =
            self.faults.dropped_followers.iter().take(NAMED_MAX).map(|(follower, leaders)| {
                let partitions = count_text(self.image.leader_count(*follower), "partition");
                format!(
                    "Broker {} was dropped by {}, and leads {partitions}.",
                    follower.0,
                    brokers_text(leaders)
                )
            });
        let problem = DroppedBrokers.of_nodes(brokers())?.state(drops);
        Some(problem.advise(CheckBrokerHosts.at(brokers())).advise(self.move_leaders(brokers())))
    }

    fn flapping_brokers(&self) -> Option<Diagnosis> {
        let brokers = Vec::from_iter(self.faults.flapping.clone());
        // Several brokers at once point to a common cause, and stopping them all would be an outage.
        let has_other_broker =
            self.image.brokers().any(|it| it.is_active() && !brokers.contains(&it.id));
        let action = if brokers.len() == 1 && has_other_broker && self.has_commands {
            StopFlappingBroker
        } else {
            CheckBrokerHosts
        };
        FlappingBrokers.with_actions_at(&brokers, &[action])
    }

    fn unreachable_brokers(&self) -> Option<Diagnosis> {
        let is_active = |id: BrokerId| self.image.broker(id).is_some_and(|it| it.is_active());
        let listeners =
            self.evidence.brokers.silent_listeners.iter().filter(|(id, _)| is_active(**id));
        let brokers = listeners.clone().map(|(id, _)| *id);
        let addresses =
            listeners.take(NAMED_MAX).map(|(id, address)| format!("Broker {}: {address}.", id.0));
        let problem = UnreachableBrokers.of_nodes(brokers.clone())?.state(addresses);
        Some(
            problem
                .advise(CheckBrokerListeners.at(brokers.clone()))
                .advise(self.move_leaders(brokers)),
        )
    }

    /// Racks of several brokers that are all down, while other brokers are not.
    fn offline_racks(&self) -> Option<Diagnosis> {
        let is_down = |it: &BrokerRegistration| self.seems_down(it.id);
        if self.image.brokers().all(is_down) {
            return None;
        }
        let mut racks: BTreeMap<&str, Vec<&BrokerRegistration>> = BTreeMap::new();
        for broker in self.image.brokers().filter(|it| !self.is_drained(it.id)) {
            if let Some(rack) = &broker.rack {
                racks.entry(rack.as_str()).or_default().push(broker);
            }
        }
        racks.retain(|_, brokers| brokers.len() > 1 && brokers.iter().all(|it| is_down(it)));
        let problem = OfflineRacks.of_names(racks.keys().map(|rack| escape_line(rack)))?;
        Some(problem.advise(CheckRack.at(racks.values().flatten().map(|broker| broker.id))))
    }

    fn fenced_brokers(&self) -> Option<Diagnosis> {
        let brokers = || {
            self.image
                .brokers()
                .filter(|it| it.fenced && !self.is_drained(it.id))
                .map(|broker| broker.id)
        };
        let mut problem = FencedBrokers.of_nodes(brokers())?;
        if !brokers().all(|id| self.seems_down(id)) {
            problem = problem.edit(|it| it.summary = it.summary.replace("down (fenced)", "fenced"));
        }
        // A broker may have changed its login.
        let claims = NodeReport::claims(self.evidence.reports, self.image, true);
        let lost_brokers =
            brokers().filter(|id| self.can_be_given_up(*id) && self.image.replica_count(*id) > 0);
        let stranded = sentence_about(
            "{Broker} {has|have} not registered since the addresses of the controllers changed.",
            brokers().filter(|id| self.action_for(*id) == SetBootstrapServers),
        );
        let problem =
            problem.state(claims).state(stranded).advise_all(self.remedies_for_absent(brokers()));
        Some(problem.advise(ReplaceBroker.at(lost_brokers)))
    }

    /// Those with replicas. A new broker fetches before it registers, and has none.
    fn unregistered_brokers(&self) -> Option<Diagnosis> {
        let partitions = &self.evidence.partitions;
        let absent = partitions
            .under_replicated
            .absent_brokers
            .iter()
            .chain(partitions.waits.absent_brokers.keys());
        let ids: BTreeSet<_> = absent
            .copied()
            .filter(|id| self.action_for(*id) == RestartUnregisteredBrokers)
            .collect();
        UnregisteredBrokers.with_actions_at(&Vec::from_iter(ids), &[RestartUnregisteredBrokers])
    }

    /// What to do with these brokers, which are fenced, shutting down or not registered.
    fn remedies_for_absent(&self, brokers: impl Iterator<Item = BrokerId>) -> Vec<Remedy> {
        let mut brokers_by_action = BTreeMap::<_, Vec<_>>::new();
        let mut full_disks = Vec::new();
        for id in brokers {
            brokers_by_action.entry(self.action_for(id)).or_default().push(id);
            // A broker exits when its only disk is full, and again at each start.
            if self.faults.full_disks.contains(&id) && self.may_be_down(id) {
                full_disks.push(id);
            }
        }
        let remedies = brokers_by_action.into_iter().filter_map(|(action, ids)| match action {
            SetBootstrapServers => Some(action.with_detail(ids, &self.voter_addresses())),
            _ => action.at(ids),
        });
        FreeBrokerDiskSpace.at(full_disks).into_iter().chain(remedies).collect()
    }

    fn voter_addresses(&self) -> String {
        let endpoints = self.image.features().voters().iter().filter_map(|it| it.endpoints.first());
        endpoints.map(|it| join(&it.host, it.port)).collect::<Vec<_>>().join(",")
    }

    /// Whether this fenced broker has been silent since before any voter had its present address. It
    /// prefers the addresses in its own copy of the log to its `controller.quorum.voters`.
    fn knows_only_former_addresses(&self, broker: &BrokerRegistration) -> bool {
        let Some(moved) = self.image.features().all_voters_moved_since() else { return false };
        let heartbeat_time = self.evidence.brokers.heartbeat_times.get(&broker.id);
        // After a failover, only its fencing shows whether it has outlived the move by more than a session.
        let session_ms = self.evidence.view.settings.broker_session_timeout_ms;
        let has_run_since = heartbeat_time.is_some_and(|time| *time >= moved.time)
            || (broker.stamp.offset > moved.offset && broker.in_controlled_shutdown)
            || broker.stamp.time - moved.time > 2 * session_ms;
        broker.registered_at < moved.offset && !has_run_since
    }

    /// Silence does not show that a process has ended, so it leads to a check.
    fn action_for(&self, id: BrokerId) -> RemedyAction {
        let has_ended = |it: &BrokerRegistration| {
            it.in_controlled_shutdown
                || self.evidence.brokers.ended_processes.contains(&(id, it.epoch))
        };
        let is_running = self.faults.running.contains(&id);
        match self.image.broker(id) {
            _ if self.faults.refused.contains(&id) => RepairCause,
            None if is_running => RestartUnregisteredBrokers,
            Some(broker) if !broker.fenced => WaitForBrokers,
            _ if self.faults.failed_logins.contains(&id) => CorrectBrokerLogin,
            Some(_) if is_running => WaitForBrokers,
            Some(broker) if self.has_commands && self.knows_only_former_addresses(broker) => {
                SetBootstrapServers
            }
            // Without a leader, a broker that was started again cannot register.
            Some(broker) if has_ended(broker) && self.evidence.view.quorum.active => StartBrokers,
            _ => CheckBrokers,
        }
    }

    /// Whether nothing proves that a process of this broker runs. Any client on its host can cause a failed login.
    fn may_be_down(&self, id: BrokerId) -> bool {
        match self.action_for(id) {
            CorrectBrokerLogin => !self.faults.running.contains(&id),
            action => matches!(action, StartBrokers | CheckBrokers | SetBootstrapServers),
        }
    }

    /// Whether the remedies for a lost broker apply. Only the active controller would see that the broker runs.
    fn can_be_given_up(&self, id: BrokerId) -> bool {
        self.has_commands && self.evidence.view.quorum.active && self.may_be_down(id)
    }

    /// Whether nothing even suggests that it runs.
    fn seems_down(&self, id: BrokerId) -> bool {
        self.may_be_down(id) && !self.faults.failed_logins.contains(&id)
    }

    /// Whether it is down, and all replicas are on other brokers, as after a scale-down. In a cluster
    /// without partitions, nothing shows that a broker is not needed. A broker that has just crashed may be a new one that
    /// was to get replicas.
    pub(super) fn is_drained(&self, id: BrokerId) -> bool {
        self.image.replica_count(id) == 0
            && self.image.counts().partitions > 0
            && self.seems_down(id)
            && !self.evidence.brokers.events.has_failed_lately(id, self.evidence.now)
    }

    /// Moves the leaders away from the first of these brokers that has any, and that others can replace.
    fn move_leaders(&self, mut brokers: impl Iterator<Item = BrokerId>) -> Option<Remedy> {
        let is_isolated = |id| self.faults.isolated_leaders.contains_key(&id);
        let id = brokers.find(|id| {
            self.image.leader_count(*id) > 0
                && !(is_isolated(*id) && self.count_only_complete_replicas(*id) > 0)
        })?;
        let action = if self.has_commands { DemoteBroker } else { StopBroker };
        Some(action.at([id])?.last_resort_if(is_isolated(id)))
    }

    fn partitions_led_by(
        &self,
        broker: BrokerId,
    ) -> impl Iterator<Item = PartitionView<'a>> + use<'a> {
        let partitions = self.image.partitions_on_broker(broker, PartitionCursor::default());
        partitions.filter(move |partition| partition.leader() == Some(broker))
    }
}

fn brokers_text(brokers: &BTreeSet<BrokerId>) -> String {
    fill_template("{broker}", &Vec::from_iter(brokers.clone()))
}
