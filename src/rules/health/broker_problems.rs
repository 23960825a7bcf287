//! The problems of brokers and their partitions, with hints that name the brokers and what to do with each.
//!
//! A hint names no topic, because not every caller may see it. Only [`BrokerProblems::advice_for_absent`] advises to start a broker.

use std::collections::{BTreeMap, BTreeSet};

use super::broker_faults::{BrokerEvidence, BrokerFaults};
use super::partition_problems::{MissingReplicas, NamedPartitions, PartitionProblems};
use super::{ClusterCondition, HealthProblem, NAMED_MAX, is_observer};
use crate::ids::BrokerId;
use crate::image::{BrokerRegistration, Image, PartitionCursor, PartitionView};
use crate::rules::moves::report::count_text;
use crate::text_escaping::escape_line;

/// Turns the faults of brokers into problems.
pub(super) struct BrokerProblems<'a> {
    image: &'a Image,
    partitions: &'a PartitionProblems,
    evidence: &'a BrokerEvidence,
    faults: BrokerFaults,
    /// Whether the controllers are YAKt's, which carry out the commands of `yakt`.
    has_commands: bool,
}

impl<'a> BrokerProblems<'a> {
    /// The problems of this cluster, in no particular order.
    pub(super) fn find(
        cluster: &'a ClusterCondition<'a>,
        partitions: &'a PartitionProblems,
        evidence: &'a BrokerEvidence,
    ) -> Vec<HealthProblem> {
        let faults = BrokerFaults::find(cluster, evidence, &partitions.under_replicated.links);
        let has_commands = !is_observer(&cluster.view);
        let this = Self { image: cluster.view.image, partitions, evidence, faults, has_commands };
        let problems = [
            this.brokers_without_metadata(),
            this.offline_partitions(),
            this.missing_replicas(
                "under_min_isr_partitions",
                "Producers with acks=all are refused.",
                &partitions.under_min_isr,
            ),
            this.partitions_of_dropped_brokers(),
            this.isolated_leaders(),
            this.dropped_brokers(),
            this.flapping_brokers(),
            this.unreachable_brokers(),
            this.offline_racks(),
            this.missing_replicas(
                "under_replicated_partitions",
                "Replicas are out of sync.",
                &partitions.under_replicated,
            ),
            this.fenced_brokers(),
            HealthProblem::from_nodes("unconfirmed_brokers", this.faults.unconfirmed.clone()),
            evidence.events.unclean_elections_problem(cluster.now),
        ];
        problems.into_iter().flatten().collect()
    }

    fn brokers_without_metadata(&self) -> Option<HealthProblem> {
        let brokers = &self.faults.without_metadata;
        let problem = HealthProblem::from_nodes("brokers_without_metadata", brokers.clone())?;
        let cause = "It serves outdated metadata, and does not know new topics or leaders.";
        Some(problem.with_hint([
            cause.to_owned(),
            self.advice_to_move_leaders(brokers.iter().copied()),
            "Check its disks and its log, and restart it.".to_owned(),
        ]))
    }

    fn offline_partitions(&self) -> Option<HealthProblem> {
        let PartitionProblems { offline_partitions, awaited_brokers, .. } = self.partitions;
        let problem = offline_partitions.to_problem("offline_partitions")?;
        let mut sentences = vec!["Clients can neither read nor write.".to_owned()];
        sentences.extend(awaited_brokers.iter().take(NAMED_MAX).map(|(broker, count)| {
            let verb = if *count == 1 { "waits" } else { "wait" };
            format!("{} {verb} for broker {}.", count_text(*count, "partition"), broker.0)
        }));
        sentences.extend(self.advice_for_absent(awaited_brokers.keys().copied()));
        let changed_brokers = &self.partitions.brokers_with_new_dirs;
        if self.has_commands && !changed_brokers.is_empty() {
            sentences.push(format!(
                "A log directory of {} has changed, so its replicas may be complete or empty. If the logs cannot be compared, \
                 you must name the broker that has the records: `yakt elect --topic TOPIC --partition N --broker ID`. The \
                 other replicas then delete what it lacks.",
                brokers_text(changed_brokers.iter().copied())
            ));
        }
        if self.has_commands {
            let condition = if awaited_brokers.is_empty() {
                "If this lasts"
            } else {
                "If a broker does not return"
            };
            sentences.push(format!(
                "{condition}, `yakt elect` shows the candidates and what an election could lose."
            ));
        }
        Some(problem.with_hint(sentences))
    }

    fn missing_replicas(
        &self,
        name: &str,
        effect: &str,
        missing: &MissingReplicas,
    ) -> Option<HealthProblem> {
        let problem = missing.partitions.to_problem(name)?;
        let faults = &self.faults;
        let (mut causes, mut catching_up) = (BTreeSet::new(), BTreeSet::new());
        let mut broken_links = Vec::new();
        for link @ (leader, follower) in &missing.links {
            if faults.isolated_leaders.get(leader).is_some_and(|it| it.contains(follower)) {
                causes.insert(*leader);
            } else if faults.dropped_followers.contains_key(follower)
                || faults.without_metadata.contains(follower)
            {
                causes.insert(*follower);
            } else if faults.broken_links.contains(link) {
                broken_links.push(format!("leader {} has dropped broker {}", leader.0, follower.0));
            } else {
                catching_up.insert(*follower);
            }
        }
        let mut sentences = vec![effect.to_owned()];
        sentences.extend(sentence_about(
            causes,
            "runs, but is at fault: see its own problem.",
            "run, but are at fault: see their own problems.",
        ));
        let absent_brokers: BTreeSet<_> = missing.absent_brokers.iter().copied().collect();
        sentences.extend(self.advice_for_absent(absent_brokers.into_iter()));
        if !broken_links.is_empty() {
            sentences.push(format!(
                "Replication fails between brokers that run: {}. Check the network between them, their disks and their load.",
                first_few(broken_links.iter().cloned())
            ));
        }
        sentences.extend(sentence_about(
            catching_up,
            "runs: wait until it has caught up. If it does not, see its log.",
            "run: wait until they have caught up. If they do not, see their logs.",
        ));
        sentences.extend(sentence_about(
            missing.brokers_with_failed_dirs.iter().copied(),
            "has replicas in a failed log directory.",
            "have replicas in failed log directories.",
        ));
        Some(problem.with_hint(sentences))
    }

    /// These partitions keep their ISRs while their leader hangs, so no other problem has them.
    fn partitions_of_dropped_brokers(&self) -> Option<HealthProblem> {
        let brokers = self.faults.dropped_followers.keys().copied();
        let mut partitions = NamedPartitions::default();
        brokers.clone().flat_map(|id| self.partitions_led_by(id)).for_each(|it| partitions.add(it));
        let problem = partitions.to_problem("partitions_of_dropped_brokers")?;
        let effect = "They may take no writes, although their replicas are in sync.".to_owned();
        Some(problem.with_hint([effect, self.advice_to_move_leaders(brokers)]))
    }

    fn isolated_leaders(&self) -> Option<HealthProblem> {
        let leaders = &self.faults.isolated_leaders;
        let problem = HealthProblem::from_nodes("isolated_leaders", leaders.keys().copied())?;
        let mut sentences = Vec::new();
        for (leader, followers) in leaders.iter().take(NAMED_MAX) {
            let followers = brokers_text(followers.iter().copied());
            sentences.push(format!("Broker {} has dropped {followers} from its ISRs.", leader.0));
        }
        sentences.push("Check the network to its listener for replication.".to_owned());
        let is_alone = |partition: &PartitionView<'_>| {
            partition.isr_count() == 1 && partition.replica_count() > 1
        };
        let has_successor = |partition: &PartitionView<'_>| {
            partition.elr().iter().any(|id| self.image.broker(*id).is_some_and(|it| it.is_active()))
        };
        let partitions = leaders.keys().flat_map(|id| self.partitions_led_by(*id));
        let stranded_count = partitions.filter(is_alone).filter(|it| !has_successor(it)).count();
        if stranded_count > 0 {
            sentences.push(format!(
                "Do not stop it: it has the only complete replica of {}.",
                count_text(stranded_count, "partition")
            ));
        } else {
            sentences.push(self.advice_to_move_leaders(leaders.keys().copied()));
            sentences.push("That can lose records that were written with acks=1.".to_owned());
        }
        Some(problem.with_hint(sentences))
    }

    fn dropped_brokers(&self) -> Option<HealthProblem> {
        let followers = &self.faults.dropped_followers;
        let problem = HealthProblem::from_nodes("dropped_brokers", followers.keys().copied())?;
        let mut sentences = Vec::new();
        for (follower, leaders) in followers.iter().take(NAMED_MAX) {
            sentences.push(format!(
                "Broker {} was dropped by {}, and leads {}.",
                follower.0,
                brokers_text(leaders.iter().copied()),
                count_text(self.image.leader_count(*follower), "partition")
            ));
        }
        sentences.push(self.advice_to_move_leaders(followers.keys().copied()));
        sentences.push("Check its disks, its network and its load.".to_owned());
        Some(problem.with_hint(sentences))
    }

    fn flapping_brokers(&self) -> Option<HealthProblem> {
        let brokers = &self.faults.flapping;
        let problem = HealthProblem::from_nodes("flapping_brokers", brokers.clone())?;
        let effect = "Each time, all partitions with a replica on it stall, also if it is demoted.";
        let advice = match brokers.first() {
            // Several brokers at once point to a common cause, and stopping them all would be an outage.
            Some(broker) if brokers.len() == 1 => {
                let condition = if self.has_commands {
                    format!(" if `yakt can-stop {}` agrees", broker.0)
                } else {
                    String::new()
                };
                format!(
                    "Stop broker {}{condition}, and keep it stopped until you have found the cause: pauses, crashes, or its network.",
                    broker.0
                )
            }
            _ => "Look for a common cause, such as the network to the controllers.".to_owned(),
        };
        Some(problem.with_hint([effect.to_owned(), advice]))
    }

    fn unreachable_brokers(&self) -> Option<HealthProblem> {
        let is_active = |id: BrokerId| self.image.broker(id).is_some_and(|it| it.is_active());
        let listeners = self.evidence.silent_listeners.iter().filter(|(id, _)| is_active(**id));
        let brokers = listeners.clone().map(|(id, _)| *id);
        let problem = HealthProblem::from_nodes("unreachable_brokers", brokers.clone())?;
        let mut sentences: Vec<_> = listeners
            .take(NAMED_MAX)
            .map(|(id, address)| format!("Broker {}: {address}.", id.0))
            .collect();
        sentences.push("Check the firewalls. Clients may be cut off, too.".to_owned());
        sentences.push(self.advice_to_move_leaders(brokers));
        Some(problem.with_hint(sentences))
    }

    /// Racks of several brokers that are all down, while other brokers are not.
    fn offline_racks(&self) -> Option<HealthProblem> {
        let is_down =
            |it: &BrokerRegistration| it.fenced && !self.faults.running_fenced.contains(&it.id);
        if self.image.brokers().all(is_down) {
            return None;
        }
        let mut racks: BTreeMap<&str, Vec<&BrokerRegistration>> = BTreeMap::new();
        for broker in self.image.brokers() {
            if let Some(rack) = &broker.rack {
                racks.entry(rack.as_str()).or_default().push(broker);
            }
        }
        racks.retain(|_, brokers| brokers.len() > 1 && brokers.iter().all(|it| is_down(it)));
        let names = racks.keys().map(|rack| escape_line(rack).into_owned());
        let problem = HealthProblem::new("offline_racks", racks.len(), names)?;
        let brokers = brokers_text(racks.values().flatten().map(|broker| broker.id));
        Some(problem.with_hint([format!(
            "Check the power and the network of {brokers}. Stop no broker of another rack meanwhile."
        )]))
    }

    fn fenced_brokers(&self) -> Option<HealthProblem> {
        let brokers = || self.image.brokers().filter(|it| it.fenced).map(|broker| broker.id);
        let problem = HealthProblem::from_nodes("fenced_brokers", brokers())?;
        let mut sentences = self.advice_for_absent(brokers());
        let has_offline_partitions = !self.partitions.awaited_brokers.is_empty();
        if self.has_commands && brokers().any(|id| !self.faults.running_fenced.contains(&id)) {
            let first_step =
                if has_offline_partitions { "run `yakt elect`, and then " } else { "" };
            sentences.push(format!(
                "If a broker is lost permanently, {first_step}replace its replicas with `yakt decommission`."
            ));
        }
        Some(problem.with_hint(sentences))
    }

    /// What to do with these brokers, which are fenced, shutting down or not registered.
    fn advice_for_absent(&self, brokers: impl Iterator<Item = BrokerId>) -> Vec<String> {
        let faults = &self.faults;
        let (mut at_fault, mut running, mut down) = (Vec::new(), Vec::new(), Vec::new());
        for id in brokers {
            if faults.refused.contains(&id) || faults.flapping.contains(&id) {
                at_fault.push(id);
            } else if faults.running_fenced.contains(&id)
                || self.image.broker(id).is_some_and(|broker| !broker.fenced)
            {
                running.push(id);
            } else {
                down.push(id);
            }
        }
        let advice_to_start = (!down.is_empty()).then(|| {
            let pronoun = if down.len() == 1 { "its" } else { "their" };
            format!(
                "Start {}, or restore {pronoun} connection to the controllers.",
                brokers_text(down)
            )
        });
        let sentences = [
            advice_to_start,
            sentence_about(
                running,
                "runs, and is starting or stopping. If that lasts, see its log.",
                "run, and are starting or stopping. If that lasts, see their logs.",
            ),
            sentence_about(at_fault, "has a problem of its own.", "have problems of their own."),
        ];
        sentences.into_iter().flatten().collect()
    }

    /// How to move the leaders away from the first of these brokers that has any. Empty if none has.
    fn advice_to_move_leaders(&self, mut brokers: impl Iterator<Item = BrokerId>) -> String {
        match brokers.find(|id| self.image.leader_count(*id) > 0) {
            None => String::new(),
            Some(BrokerId(id)) if self.has_commands => {
                format!("Move the leaders away from broker {id} with `yakt demote {id} --yes`.")
            }
            Some(BrokerId(id)) => {
                format!("Stop broker {id} with SIGTERM, which moves its leaders.")
            }
        }
    }

    fn partitions_led_by(
        &self,
        broker: BrokerId,
    ) -> impl Iterator<Item = PartitionView<'a>> + use<'a> {
        let partitions = self.image.partitions_on_broker(broker, PartitionCursor::default());
        partitions.filter(move |partition| partition.leader() == Some(broker))
    }
}

/// A sentence whose subject are these brokers, with the predicate for one or for several; `None` without brokers.
fn sentence_about(
    brokers: impl IntoIterator<Item = BrokerId>,
    singular: &str,
    plural: &str,
) -> Option<String> {
    match *brokers.into_iter().collect::<Vec<_>>() {
        [] => None,
        [broker] => Some(format!("Broker {} {singular}", broker.0)),
        ref brokers => Some(format!("Brokers {} {plural}", ids_text(brokers))),
    }
}

/// "broker 1", or "brokers 1, 2".
fn brokers_text(brokers: impl IntoIterator<Item = BrokerId>) -> String {
    let brokers: Vec<_> = brokers.into_iter().collect();
    format!("{} {}", if brokers.len() == 1 { "broker" } else { "brokers" }, ids_text(&brokers))
}

fn ids_text(brokers: &[BrokerId]) -> String {
    first_few(brokers.iter().map(|broker| broker.0.to_string()))
}

/// The first items, and the number of the others.
fn first_few(items: impl ExactSizeIterator<Item = String>) -> String {
    let omitted_count = items.len().saturating_sub(NAMED_MAX);
    let text = items.take(NAMED_MAX).collect::<Vec<_>>().join(", ");
    if omitted_count > 0 { format!("{text} and {omitted_count} more") } else { text }
}
