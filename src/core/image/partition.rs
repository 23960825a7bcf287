//! A partition as a plain struct, and how records change it (`PartitionRegistration`, 4.3.1).

use std::borrow::Cow;

use crate::base::ids::{BrokerId, Epoch, NO_BROKER, PartitionIndex, TopicId, Uuid, directory};
use crate::records::{PartitionChangeRecord, PartitionRecord};

use super::error::ApplyError;

/// `leader` of a PartitionChangeRecord that does not change the leader.
pub(crate) const NO_LEADER_CHANGE: i32 = -2;

/// A partition with all its lists, as `rules` uses it. The image stores a packed form.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Partition {
    /// Its topic.
    pub topic_id: TopicId,
    /// Its number within the topic.
    pub index: PartitionIndex,
    /// Replicas, the preferred leader first.
    pub replicas: Vec<BrokerId>,
    /// The log directory of each replica, in the order of `replicas`.
    pub directories: Vec<Uuid>,
    /// The in-sync replicas.
    pub isr: Vec<BrokerId>,
    /// The eligible leader replicas: outside the ISR, but may be elected without data loss.
    pub elr: Vec<BrokerId>,
    /// Former members of `elr` whose data may be incomplete, for example after an unclean shutdown.
    pub last_known_elr: Vec<BrokerId>,
    /// Replicas that a reassignment adds.
    pub adding: Vec<BrokerId>,
    /// Replicas that a reassignment will remove.
    pub removing: Vec<BrokerId>,
    /// The leader, if any.
    pub leader: Option<BrokerId>,
    /// Increases with each change of leader.
    pub leader_epoch: Epoch,
    /// Increases with each change of the partition.
    pub partition_epoch: i32,
    /// The leader was elected uncleanly and has not finished its recovery yet.
    pub recovering: bool,
}

impl Partition {
    /// The partition that this record defines, epochs included.
    pub fn from_record(record: &PartitionRecord) -> Result<Self, ApplyError> {
        Ok(PartitionRef::from_record(record)?.to_partition())
    }

    /// The partition after the change. Absent fields keep their values. A leader that is present increases
    /// the leader epoch even if it is the same; the partition epoch always increases
    /// (`PartitionRegistration.merge`, 4.3.1).
    pub(crate) fn merge(&self, record: &PartitionChangeRecord) -> Result<Self, ApplyError> {
        let list = |new_list: &Option<Vec<BrokerId>>, old_list: &Vec<BrokerId>| {
            new_list.as_ref().unwrap_or(old_list).clone()
        };
        let replicas = list(&record.replicas, &self.replicas);
        let directories = record.directories.as_ref().unwrap_or(&self.directories);
        let changes_leader = record.leader != NO_LEADER_CHANGE;
        let partition = Self {
            topic_id: self.topic_id,
            index: self.index,
            directories: directories_or_migrating(directories, replicas.len()).into_owned(),
            replicas,
            isr: list(&record.isr, &self.isr),
            elr: list(&record.eligible_leader_replicas, &self.elr),
            last_known_elr: list(&record.last_known_elr, &self.last_known_elr),
            adding: list(&record.adding_replicas, &self.adding),
            removing: list(&record.removing_replicas, &self.removing),
            leader: if changes_leader {
                optional_leader(BrokerId(record.leader))
            } else {
                self.leader
            },
            leader_epoch: self.leader_epoch + i32::from(changes_leader),
            partition_epoch: self.partition_epoch + 1,
            recovering: match record.leader_recovery_state {
                -1 => self.recovering,
                state => parse_recovery_state(state)?,
            },
        };
        if partition.directories.len() != partition.replicas.len() {
            return Err(ApplyError::BadPartition(self.topic_id, self.index));
        }
        Ok(partition)
    }

    /// The record that creates exactly this partition.
    pub fn to_record(&self) -> PartitionRecord {
        let non_empty_list = |list: &Vec<BrokerId>| (!list.is_empty()).then(|| list.clone());
        PartitionRecord {
            partition_id: self.index,
            topic_id: self.topic_id,
            replicas: self.replicas.clone(),
            isr: self.isr.clone(),
            removing_replicas: self.removing.clone(),
            adding_replicas: self.adding.clone(),
            leader: self.leader.unwrap_or(NO_BROKER),
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
            directories: self.directories.clone(),
            leader_recovery_state: i8::from(self.recovering),
            eligible_leader_replicas: non_empty_list(&self.elr),
            last_known_elr: non_empty_list(&self.last_known_elr),
        }
    }

    /// Whether a reassignment is in progress.
    pub fn is_reassigning(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }

    /// The replica that should lead: the first one.
    pub fn preferred_leader(&self) -> Option<BrokerId> {
        self.replicas.first().copied()
    }

    /// The log directory of this broker's replica; `None` if it has no replica.
    pub fn directory(&self, broker: BrokerId) -> Option<Uuid> {
        let position = self.replicas.iter().position(|replica| *replica == broker)?;
        self.directories.get(position).copied()
    }

    /// This partition, borrowed.
    pub(super) fn borrow(&self) -> PartitionRef<'_> {
        PartitionRef {
            topic_id: self.topic_id,
            index: self.index,
            replicas: &self.replicas,
            directories: &self.directories,
            isr: &self.isr,
            elr: &self.elr,
            last_known_elr: &self.last_known_elr,
            adding_replicas: &self.adding,
            removing_replicas: &self.removing,
            leader: self.leader,
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
            is_recovering: self.recovering,
        }
    }
}

/// A partition with borrowed lists: those of a record or of a [`Partition`].
pub(super) struct PartitionRef<'a> {
    pub(super) topic_id: TopicId,
    pub(super) index: PartitionIndex,
    pub(super) replicas: &'a [BrokerId],
    /// As many as replicas, or none, which means MIGRATING for each.
    directories: &'a [Uuid],
    pub(super) isr: &'a [BrokerId],
    pub(super) elr: &'a [BrokerId],
    pub(super) last_known_elr: &'a [BrokerId],
    pub(super) adding_replicas: &'a [BrokerId],
    pub(super) removing_replicas: &'a [BrokerId],
    pub(super) leader: Option<BrokerId>,
    pub(super) leader_epoch: Epoch,
    pub(super) partition_epoch: i32,
    pub(super) is_recovering: bool,
}

impl<'a> PartitionRef<'a> {
    /// The partition that this record defines. An error if the numbers of directories and replicas differ,
    /// the index is negative, or the recovery state is unknown.
    pub(super) fn from_record(record: &'a PartitionRecord) -> Result<Self, ApplyError> {
        let directories =
            if are_directories_migrating(&record.directories) { &[] } else { &*record.directories };
        let has_valid_directories =
            directories.is_empty() || directories.len() == record.replicas.len();
        if record.partition_id < 0 || !has_valid_directories {
            return Err(ApplyError::BadPartition(record.topic_id, record.partition_id));
        }
        Ok(Self {
            topic_id: record.topic_id,
            index: record.partition_id,
            replicas: &record.replicas,
            directories,
            isr: &record.isr,
            elr: record.eligible_leader_replicas.as_deref().unwrap_or_default(),
            last_known_elr: record.last_known_elr.as_deref().unwrap_or_default(),
            adding_replicas: &record.adding_replicas,
            removing_replicas: &record.removing_replicas,
            leader: optional_leader(record.leader),
            leader_epoch: record.leader_epoch,
            partition_epoch: record.partition_epoch,
            is_recovering: parse_recovery_state(record.leader_recovery_state)?,
        })
    }

    /// The directory of the replica at this position.
    pub(super) fn directory(&self, position: usize) -> Uuid {
        self.directories.get(position).copied().unwrap_or(directory::MIGRATING)
    }

    /// All brokers in any of the lists, without duplicates, ordered by id.
    pub(super) fn all_brokers(&self) -> Vec<BrokerId> {
        let lists = [self.replicas, self.isr, self.elr, self.last_known_elr];
        let mut members: Vec<BrokerId> = lists.concat();
        members.extend(self.leader);
        members.sort_unstable();
        members.dedup();
        members
    }

    /// This partition with owned lists.
    pub(super) fn to_partition(&self) -> Partition {
        Partition {
            topic_id: self.topic_id,
            index: self.index,
            replicas: self.replicas.to_vec(),
            directories: directories_or_migrating(self.directories, self.replicas.len())
                .into_owned(),
            isr: self.isr.to_vec(),
            elr: self.elr.to_vec(),
            last_known_elr: self.last_known_elr.to_vec(),
            adding: self.adding_replicas.to_vec(),
            removing: self.removing_replicas.to_vec(),
            leader: self.leader,
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
            recovering: self.is_recovering,
        }
    }
}

/// A list of zero ids, of any length, means MIGRATING for each replica.
fn directories_or_migrating(ids: &[Uuid], replicas: usize) -> Cow<'_, [Uuid]> {
    if are_directories_migrating(ids) {
        vec![directory::MIGRATING; replicas].into()
    } else {
        ids.into()
    }
}

fn are_directories_migrating(ids: &[Uuid]) -> bool {
    ids.iter().all(|id| *id == directory::MIGRATING)
}

pub(super) fn parse_recovery_state(state: i8) -> Result<bool, ApplyError> {
    match state {
        0 => Ok(false),
        1 => Ok(true),
        other => Err(ApplyError::BadField("leaderRecoveryState", i64::from(other))),
    }
}

pub(super) fn optional_leader(id: BrokerId) -> Option<BrokerId> {
    (id != NO_BROKER).then_some(id)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn broker_ids(list: &[i32]) -> Vec<BrokerId> {
        list.iter().map(|id| BrokerId(*id)).collect()
    }

    fn base_partition() -> Partition {
        Partition {
            topic_id: Uuid::from_u128(7),
            index: 3,
            replicas: broker_ids(&[1, 2, 3]),
            directories: [101, 102, 103].map(Uuid::from_u128).to_vec(),
            isr: broker_ids(&[1, 2]),
            elr: broker_ids(&[3]),
            last_known_elr: broker_ids(&[]),
            adding: broker_ids(&[]),
            removing: broker_ids(&[]),
            leader: Some(BrokerId(1)),
            leader_epoch: 4,
            partition_epoch: 9,
            recovering: false,
        }
    }

    /// A change that only increases the partition epoch.
    fn empty_change() -> PartitionChangeRecord {
        PartitionChangeRecord {
            partition_id: 3,
            topic_id: Uuid::from_u128(7),
            leader: NO_LEADER_CHANGE,
            leader_recovery_state: -1,
            isr: None,
            replicas: None,
            removing_replicas: None,
            adding_replicas: None,
            eligible_leader_replicas: None,
            last_known_elr: None,
            directories: None,
        }
    }

    #[track_caller]
    fn assert_merge_result(
        change: impl FnOnce(&mut PartitionChangeRecord),
        expect: impl FnOnce(&mut Partition),
    ) {
        let mut record = empty_change();
        change(&mut record);
        let mut expected = Partition { partition_epoch: 10, ..base_partition() };
        expect(&mut expected);
        assert_eq!(base_partition().merge(&record), Ok(expected));
    }

    #[test]
    fn change_replaces_only_present_fields() {
        assert_merge_result(|_| {}, |_| {});
        assert_merge_result(
            |change| change.isr = Some(broker_ids(&[1])),
            |partition| partition.isr = broker_ids(&[1]),
        );
        assert_merge_result(
            |change| change.isr = Some(broker_ids(&[])),
            |partition| partition.isr = broker_ids(&[]),
        );
        assert_merge_result(
            |change| change.eligible_leader_replicas = Some(broker_ids(&[])),
            |partition| partition.elr = broker_ids(&[]),
        );
        assert_merge_result(
            |change| change.last_known_elr = Some(broker_ids(&[2])),
            |partition| partition.last_known_elr = broker_ids(&[2]),
        );
        assert_merge_result(
            |change| change.adding_replicas = Some(broker_ids(&[4])),
            |partition| partition.adding = broker_ids(&[4]),
        );
        assert_merge_result(
            |change| change.removing_replicas = Some(broker_ids(&[1])),
            |partition| partition.removing = broker_ids(&[1]),
        );
        assert_merge_result(
            |change| change.replicas = Some(broker_ids(&[3, 2, 1])),
            |partition| partition.replicas = broker_ids(&[3, 2, 1]),
        );
        assert_merge_result(
            |change| change.leader_recovery_state = 1,
            |partition| partition.recovering = true,
        );
        assert_merge_result(
            |change| change.leader_recovery_state = 0,
            |partition| partition.recovering = false,
        );
    }

    #[test]
    fn leader_field_always_bumps_leader_epoch() {
        for (leader_id, leader) in [(2, Some(BrokerId(2))), (1, Some(BrokerId(1))), (-1, None)] {
            assert_merge_result(
                |change| change.leader = leader_id,
                |partition| (partition.leader, partition.leader_epoch) = (leader, 5),
            );
        }
    }

    #[test]
    fn directory_count_must_match_replica_count() {
        let new_directories = [201, 202, 203].map(Uuid::from_u128).to_vec();
        assert_merge_result(
            |change| change.directories = Some(new_directories.clone()),
            |partition| partition.directories = new_directories.clone(),
        );
        assert_merge_result(
            |change| change.directories = Some(vec![]),
            |partition| partition.directories = vec![directory::MIGRATING; 3],
        );
        assert_merge_result(
            |change| {
                (change.replicas, change.directories) =
                    (Some(broker_ids(&[1, 2])), Some(new_directories[..2].to_vec()))
            },
            |partition| {
                (partition.replicas, partition.directories) =
                    (broker_ids(&[1, 2]), new_directories[..2].to_vec())
            },
        );
        let error = Err(ApplyError::BadPartition(Uuid::from_u128(7), 3));
        let fewer_replicas =
            PartitionChangeRecord { replicas: Some(broker_ids(&[1, 2])), ..empty_change() };
        assert_eq!(base_partition().merge(&fewer_replicas), error);
        let fewer_directories = PartitionChangeRecord {
            directories: Some(new_directories[..2].to_vec()),
            ..empty_change()
        };
        assert_eq!(base_partition().merge(&fewer_directories), error);
        let migrating_partition =
            Partition { directories: vec![directory::MIGRATING; 3], ..base_partition() };
        assert_eq!(
            migrating_partition.merge(&fewer_replicas).unwrap().directories,
            [directory::MIGRATING; 2]
        );
    }

    #[test]
    fn unknown_recovery_state_is_rejected() {
        let record = PartitionChangeRecord { leader_recovery_state: 2, ..empty_change() };
        assert_eq!(
            base_partition().merge(&record),
            Err(ApplyError::BadField("leaderRecoveryState", 2))
        );
    }

    #[test]
    fn partition_round_trips_through_record() {
        let partition = base_partition();
        assert_eq!(Partition::from_record(&partition.to_record()), Ok(partition));
    }
}
