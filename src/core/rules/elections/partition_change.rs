//! Turns the target state of a partition into a record, or into none if nothing changes.
//!
//! Every change of a partition (a leader changes its ISR, an operator its replicas, the controller fences a
//! broker) sets the target in a [`PartitionChange`]. The rest follows from the same rules in the same order:
//! a reassignment completes if it can, replicas that leave a too small ISR become *eligible* (ELR), a new
//! leader is elected if the old one cannot stay, and epochs rise if brokers must react
//! (`PartitionChangeBuilder`, 4.3.1).
//!
//! Example: three replicas, `min.insync.replicas` is 2, ELR is enabled:
//!
//! | event | ISR | ELR | leader | last known |
//! |---|---|---|---|---|
//! | 3 fails | 1 2 | | 1 | |
//! | 2 fails | 1 | 2 | 1 | |
//! | 1 fails | | 1 2 | none | 1 |
//! | 2 returns | 2 | 1 | 2 | |
//! | 1 has caught up | 2 1 | | 2 | |

use std::borrow::Cow;

use crate::base::features::gate;
use crate::base::ids::{BrokerId, NO_BROKER, Uuid, directory};
use crate::image::Partition;
use crate::image::partition::NO_LEADER_CHANGE;
use crate::image::partition_marks::{LastKnownElr, contains_replaced_directory};
use crate::records::PartitionChangeRecord;
use crate::rules::topics::reassignment::{self, list_difference};

/// The allowed type of election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Election {
    /// The first replica if it is in sync and not demoted, otherwise as [`Election::Online`].
    Preferred,
    /// A preferred election for this replica.
    Replica(BrokerId),
    /// Keep the leader if it is in sync, otherwise the first replica that is. Demoted brokers come last.
    Online,
    /// As [`Election::Online`], but if no replica is in sync, the first one on an active broker. Records that
    /// it lacks are lost.
    Unclean,
}

/// The target state of a partition. It begins with the current state.
#[derive(Clone, Debug)]
pub struct PartitionChange<'a> {
    /// The current state.
    pub partition: &'a Partition,
    /// The new ISR.
    pub isr: Cow<'a, [BrokerId]>,
    /// The new replicas, including those that are being removed.
    pub replicas: Cow<'a, [BrokerId]>,
    /// Replicas to remove once others are in sync.
    pub removing: Cow<'a, [BrokerId]>,
    /// Replicas to add, which must get in sync first.
    pub adding: Cow<'a, [BrokerId]>,
    /// A replica that was moved to another directory.
    pub directory: Option<(BrokerId, Uuid)>,
    /// A replica that lost acknowledged records, so it leaves the ELR too.
    pub unclean_shutdown: Option<BrokerId>,
    /// The allowed type of election.
    pub election: Election,
    /// Whether the leader still has to recover from an unclean election.
    pub recovering: bool,
}

/// The state of the cluster that a change depends on.
#[derive(Clone, Copy)]
pub struct ElectionContext<'a> {
    /// The finalized `metadata.version`.
    pub metadata_version: i16,
    /// Whether ELR is enabled.
    pub elr: bool,
    /// `min.insync.replicas`. If the ISR is smaller, replicas that leave it stay eligible.
    pub min_isr: usize,
    /// Whether this replica can lead: its broker is active and its directory online.
    pub acceptable: &'a dyn Fn(BrokerId) -> bool,
    /// Whether this broker leads only if no other replica is in sync. It never makes a replica unacceptable.
    pub is_demoted: &'a dyn Fn(BrokerId) -> bool,
    /// The directory of a new replica on this broker.
    pub default_directory: &'a dyn Fn(BrokerId) -> Uuid,
}

/// What YAKt adds to Kafka's rules for one change.
#[derive(Clone, Copy)]
pub(crate) struct AddedRules<'a> {
    /// Whether a reassignment completes as soon as Kafka's rule allows it.
    pub(crate) may_complete_reassignment: bool,
    /// Whether the metadata of this broker stands still. It then leads only if no other replica is in sync.
    pub(crate) is_stalled: &'a dyn Fn(BrokerId) -> bool,
    /// Chooses the leader of this target state, given Kafka's choice, if no complete replica can lead. `None`: Kafka's
    /// choice applies.
    pub(crate) choose_leader: Option<&'a LeaderChooser<'a>>,
    /// Whether no record can exist that this new leader lacks, so that its election is not reported as unclean.
    pub(crate) is_known_complete: &'a dyn Fn(BrokerId) -> bool,
}

/// See [`AddedRules::choose_leader`].
pub(crate) type LeaderChooser<'a> =
    dyn Fn(&Partition, Option<BrokerId>) -> Option<ChosenLeader> + 'a;

/// A leader that the ISR and the ELR do not show to be complete.
#[derive(Clone, Copy)]
pub(crate) struct ChosenLeader {
    pub broker: BrokerId,
    /// Whether other evidence shows that, so that its election is not reported as unclean.
    pub is_intact: bool,
}

impl<'a> PartitionChange<'a> {
    /// A target without changes.
    pub fn of(partition: &'a Partition) -> Self {
        Self {
            partition,
            isr: Cow::Borrowed(&partition.isr),
            replicas: Cow::Borrowed(&partition.replicas),
            removing: Cow::Borrowed(&partition.removing),
            adding: Cow::Borrowed(&partition.adding),
            directory: None,
            unclean_shutdown: None,
            election: Election::Online,
            recovering: partition.recovering,
        }
    }

    /// Removes this broker from the ISR.
    pub(crate) fn leave_isr(&mut self, broker: BrokerId) {
        if self.isr.contains(&broker) {
            self.isr.to_mut().retain(|replica| *replica != broker);
        }
    }

    /// Marks this replica, whose directory has changed. It stays eligible as in Kafka, because its log may have been moved.
    pub fn replace_directory(&mut self, broker: BrokerId) {
        self.leave_isr(broker);
        if self.partition.leader.is_none_or(|it| it == broker)
            || self.partition.elr.contains(&broker)
        {
            self.directory = Some((broker, directory::REPLACED));
        }
    }

    /// The record for this target; `None` if nothing changes.
    pub fn record(self, ctx: &ElectionContext<'_>) -> Option<PartitionChangeRecord> {
        let rules = AddedRules {
            may_complete_reassignment: true,
            is_stalled: &|_| false,
            choose_leader: None,
            is_known_complete: &|_| false,
        };
        self.record_with(ctx, &rules)
    }

    /// Works like `record`, but with YAKt's rules.
    pub(crate) fn record_with(
        mut self,
        ctx: &ElectionContext<'_>,
        rules: &AddedRules<'_>,
    ) -> Option<PartitionChangeRecord> {
        let current_partition = self.partition;
        let mut record = empty_change_record(current_partition);

        if rules.may_complete_reassignment {
            self.complete_reassignment();
        }
        let mut elr = self.target_elr(ctx);

        let mut election_result = self.elect_leader(&elr, ctx, rules);
        let mut is_intact = false;
        let mut deferred_leader = None;
        if let Some(choose_leader) = rules.choose_leader
            && self.needs_comparison(&election_result)
        {
            let target = self.target_without_leader(&elr, ctx);
            let chosen = choose_leader(&target, election_result.leader);
            is_intact = chosen.is_some_and(|chosen| chosen.is_intact);
            let leader = chosen.map(|chosen| chosen.broker);
            let is_deferred = leader.is_none() && !election_result.is_unclean;
            deferred_leader = election_result.leader.filter(|id| is_deferred && elr.contains(id));
            election_result = ElectionResult { leader, is_unclean: leader.is_some() };
        }
        let is_eligible = election_result.leader.is_some_and(|leader| elr.contains(&leader));
        if election_result.leader != current_partition.leader {
            let isr_of_one = election_result.leader.as_slice();
            if is_eligible {
                elr = list_difference(&elr, isr_of_one);
                self.isr = Cow::Owned(isr_of_one.to_vec());
            }
            record.leader = raw_leader_id(election_result.leader);
            if election_result.is_unclean {
                record.isr = Some(isr_of_one.to_vec());
                is_intact |= election_result.leader.is_some_and(rules.is_known_complete);
                // Kafka omits the field if it does not change. It is what marks and counts an unclean election, and a
                // partition can be recovering before it has a leader.
                if !is_intact && (!current_partition.recovering || rules.choose_leader.is_some()) {
                    record.leader_recovery_state = i8::from(true);
                }
            }
        }
        // Removed replicas must learn about it, even if the leader stays.
        if record.leader == NO_LEADER_CHANGE
            && !contains_all(&self.replicas, &current_partition.replicas)
        {
            record.leader = raw_leader_id(current_partition.leader);
        }
        if (record.isr.is_some() && !is_eligible) || !ctx.elr {
            elr.clear();
        }
        self.write_assignment(&mut record, election_result.leader.is_some(), &elr, ctx);
        if elr != current_partition.elr {
            record.eligible_leader_replicas = Some(elr);
        }
        // Without ELR the last replica stays in the ISR, so that only it can lead again.
        let may_write_isr = !self.isr.is_empty() || ctx.elr;
        if record.isr.is_none() && may_write_isr && *self.isr != *current_partition.isr {
            record.isr = Some(self.isr.to_vec());
        }
        if ctx.metadata_version < gate::NO_EPOCH_BUMP_ON_SHRINK
            && record.leader == NO_LEADER_CHANGE
            && record.isr.as_ref().is_some_and(|isr| !contains_all(isr, &current_partition.isr))
        {
            record.leader = raw_leader_id(current_partition.leader);
        }
        if ctx.elr {
            self.update_last_known_elr(&mut record);
        }
        if let Some(leader) = deferred_leader {
            self.store_deferred_leader(&mut record, leader, ctx);
        }
        if self.recovering != current_partition.recovering {
            record.leader_recovery_state = i8::from(self.recovering);
        }
        (record != empty_change_record(current_partition)).then_some(record)
    }

    fn complete_reassignment(&mut self) {
        let completed_reassignment =
            reassignment::complete(&self.replicas, &self.adding, &self.removing, &self.isr);
        if let Some(completed_reassignment) = completed_reassignment {
            self.isr = Cow::Owned(completed_reassignment.isr);
            self.replicas = Cow::Owned(completed_reassignment.replicas);
            self.removing = Cow::Borrowed(&[]);
            self.adding = Cow::Borrowed(&[]);
        }
    }

    /// The new ELR in ascending order: replicas that were in the ISR or the ELR, while the ISR is too small
    /// for newer records to have been acknowledged without them. Only replicas that stay are included. Kafka
    /// keeps those that a reassignment removed, and treats them as in sync if a later one adds them again
    /// without data (`maybePopulateTargetElr`, 4.3.1).
    fn target_elr(&self, ctx: &ElectionContext<'_>) -> Vec<BrokerId> {
        if !ctx.elr {
            return self.partition.elr.clone();
        }
        // The leader applies this minimum too. Kafka 4.4.0 counts the replicas of partition 0 instead (KAFKA-21266).
        if self.isr.len() >= ctx.min_isr.min(self.replicas.len()) {
            return Vec::new();
        }
        let previous_members = self.partition.elr.iter().chain(&self.partition.isr);
        let mut eligible_replicas: Vec<BrokerId> = previous_members
            .copied()
            .filter(|replica| !self.isr.contains(replica))
            .filter(|replica| self.is_replica_kept(*replica))
            .filter(|replica| self.unclean_shutdown != Some(*replica))
            .collect();
        eligible_replicas.sort_unstable();
        eligible_replicas.dedup();
        eligible_replicas
    }

    /// Whether this is a replica before and after the change. An added one has no log yet, and a removed one
    /// deletes it.
    fn is_replica_kept(&self, replica: BrokerId) -> bool {
        self.partition.replicas.contains(&replica) && self.replicas.contains(&replica)
    }

    /// Whether the directory of this replica has changed, and it has not caught up with a leader since.
    fn is_marked(&self, replica: BrokerId) -> bool {
        self.partition.has_replaced_directory(replica)
            && !(self.partition.leader.is_some() && self.isr.contains(&replica))
    }

    /// Whether Kafka's result may be a leader that lacks records, or none although a comparison could give one.
    fn needs_comparison(&self, result: &ElectionResult) -> bool {
        let is_offline = self.partition.leader.is_none();
        match result.leader {
            Some(_) if result.is_unclean => true,
            Some(leader) if self.is_marked(leader) => true,
            Some(_) => is_offline && self.recovering && !self.isr.is_empty(),
            None => is_offline,
        }
    }

    /// The partition as it is if this change elects no leader.
    fn target_without_leader(&self, elr: &[BrokerId], ctx: &ElectionContext<'_>) -> Partition {
        let isr = if self.isr.is_empty() && !ctx.elr { &self.partition.isr[..] } else { &self.isr };
        Partition {
            replicas: self.replicas.to_vec(),
            directories: self.replicas.iter().map(|id| self.replica_directory(*id, ctx)).collect(),
            isr: isr.to_vec(),
            elr: if ctx.elr { elr.to_vec() } else { Vec::new() },
            leader: None,
            recovering: self.recovering,
            ..self.partition.clone()
        }
    }

    fn elect_leader(
        &self,
        elr: &[BrokerId],
        ctx: &ElectionContext<'_>,
        rules: &AddedRules<'_>,
    ) -> ElectionResult {
        let rank = |replica: BrokerId| ((rules.is_stalled)(replica), (ctx.is_demoted)(replica));
        let in_sync = |replica: &BrokerId| {
            let candidates: &[BrokerId] = if self.isr.is_empty() { elr } else { &self.isr };
            candidates.contains(replica) && (ctx.acceptable)(*replica)
        };
        let clean_result =
            |leader: BrokerId| ElectionResult { leader: Some(leader), is_unclean: false };
        let unclean_result =
            |leader: BrokerId| ElectionResult { leader: Some(leader), is_unclean: true };

        let preferred_leader = match self.election {
            Election::Preferred => self.replicas.first().copied(),
            Election::Replica(replica) => Some(replica),
            Election::Online | Election::Unclean => None,
        };
        if let Some(leader) =
            preferred_leader.filter(|replica| in_sync(replica) && rank(*replica) == (false, false))
        {
            return clean_result(leader);
        }
        if let Some(leader) = self.partition.leader.filter(|leader| in_sync(leader)) {
            return clean_result(leader);
        }
        let candidates = self.replicas.iter().filter(|replica| in_sync(replica));
        if let Some(leader) = candidates.min_by_key(|id| (self.is_marked(**id), rank(**id))) {
            return clean_result(*leader);
        }
        // No remaining replica certainly has all records. The last leader has the most, so it can lead again
        // even if unclean elections are not allowed.
        if ctx.elr
            && self.isr.is_empty()
            && elr.is_empty()
            && let Some(last_leader) = last_known_leader(self.partition)
            && self.is_replica_kept(last_leader)
            && (ctx.acceptable)(last_leader)
        {
            return unclean_result(last_leader);
        }
        if self.election == Election::Unclean {
            let alive_replica = self.replicas.iter().find(|replica| (ctx.acceptable)(**replica));
            if let Some(leader) = alive_replica {
                return unclean_result(*leader);
            }
        }
        ElectionResult { leader: None, is_unclean: false }
    }

    fn update_last_known_elr(&self, record: &mut PartitionChangeRecord) {
        let current_partition = self.partition;
        let last_known_elr = &current_partition.last_known_elr;
        if record.leader == NO_BROKER.0 && last_known_elr.is_empty() {
            // Kafka would store "no leader" as the last leader if there was none before, and also a broker
            // that is no longer a replica.
            let leader = current_partition.leader.filter(|leader| self.is_replica_kept(*leader));
            record.last_known_elr = leader.map(|leader| vec![leader]);
        } else if record.leader >= 0 && !last_known_elr.is_empty()
            || last_known_elr.iter().any(|leader| !self.is_replica_kept(*leader))
        {
            record.last_known_elr = Some(Vec::new());
        }
    }

    /// Stores that Kafka would elect this member of the ELR now, while YAKt waits. See [`LastKnownElr`].
    fn store_deferred_leader(
        &self,
        record: &mut PartitionChangeRecord,
        deferred_leader: BrokerId,
        ctx: &ElectionContext<'_>,
    ) {
        // A leader that Kafka would have elected earlier stays as long as it runs.
        let still_leads = |id: BrokerId| self.partition.elr.contains(&id) && (ctx.acceptable)(id);
        if last_known_leader(self.partition).is_some_and(still_leads) {
            return;
        }
        let stored = record.last_known_elr.as_ref().unwrap_or(&self.partition.last_known_elr);
        let last_leader =
            LastKnownElr::from_list(stored).map_or(deferred_leader, |elr| elr.last_leader);
        let deferred = (deferred_leader != last_leader).then_some(deferred_leader);
        let target = LastKnownElr { last_leader, deferred }.to_list();
        record.last_known_elr = (target != self.partition.last_known_elr).then_some(target);
    }

    fn write_assignment(
        &self,
        record: &mut PartitionChangeRecord,
        has_leader: bool,
        elr: &[BrokerId],
        ctx: &ElectionContext<'_>,
    ) {
        let current_partition = self.partition;
        // The mark ends when the replica can copy from a leader, and is not in the ELR. A broker with several directories
        // then reports the right one again, because it sees that the assignment has changed.
        let has_mark_to_clear =
            has_leader && contains_replaced_directory(&current_partition.directories);
        let target_directory = |replica: &BrokerId| match self.replica_directory(*replica, ctx) {
            directory::REPLACED if has_leader && !elr.contains(replica) => {
                (ctx.default_directory)(*replica)
            }
            directory => directory,
        };
        let replicas_change = *self.replicas != *current_partition.replicas;
        if ctx.metadata_version >= gate::DIRECTORIES
            && (replicas_change || self.directory.is_some() || has_mark_to_clear)
        {
            let directories: Vec<Uuid> = self.replicas.iter().map(target_directory).collect();
            if directories != current_partition.directories {
                record.directories = Some(directories);
            }
        }
        if replicas_change {
            record.replicas = Some(self.replicas.to_vec());
        }
        if *self.removing != *current_partition.removing {
            record.removing_replicas = Some(self.removing.to_vec());
        }
        if *self.adding != *current_partition.adding {
            record.adding_replicas = Some(self.adding.to_vec());
        }
    }

    fn replica_directory(&self, replica: BrokerId, ctx: &ElectionContext<'_>) -> Uuid {
        match self.directory {
            Some((reporter, directory)) if reporter == replica => directory,
            _ => self
                .partition
                .directory(replica)
                .unwrap_or_else(|| (ctx.default_directory)(replica)),
        }
    }
}

/// The result of an election.
struct ElectionResult {
    leader: Option<BrokerId>,
    is_unclean: bool,
}

/// The replica that Kafka elects if the ISR and the ELR are empty: the last one that it has elected.
pub(crate) fn last_known_leader(partition: &Partition) -> Option<BrokerId> {
    let elr = LastKnownElr::from_list(&partition.last_known_elr)?;
    // Without the mark, a second broker has Kafka's meaning: the last leader is not known.
    let is_known = elr.deferred.is_none_or(|broker| partition.has_replaced_directory(broker));
    is_known.then(|| elr.kafkas_last_leader())
}

fn raw_leader_id(leader: Option<BrokerId>) -> i32 {
    leader.unwrap_or(NO_BROKER).0
}

/// A record that changes nothing.
fn empty_change_record(partition: &Partition) -> PartitionChangeRecord {
    PartitionChangeRecord {
        topic_id: partition.topic_id,
        partition_id: partition.index,
        ..PartitionChangeRecord::default()
    }
}

fn contains_all(list: &[BrokerId], required_brokers: &[BrokerId]) -> bool {
    required_brokers.iter().all(|broker| list.contains(broker))
}

#[cfg(test)]
mod tests;
