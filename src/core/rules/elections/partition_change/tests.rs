//! The rules of a partition change, each as (partition, active brokers, target) -> fields of the record.

use super::*;

fn broker_ids(list: &[i32]) -> Vec<BrokerId> {
    list.iter().copied().map(BrokerId).collect()
}

/// Three replicas in one directory each (1 in directory 101 and so on).
fn sample_partition(isr: &[i32], leader: i32) -> Partition {
    Partition {
        replicas: broker_ids(&[1, 2, 3]),
        directories: (101..104).map(Uuid::from_u128).collect(),
        isr: broker_ids(isr),
        leader: (leader >= 0).then_some(BrokerId(leader)),
        topic_id: Uuid::from_u128(7),
        index: 0,
        elr: Vec::new(),
        last_known_elr: Vec::new(),
        adding: Vec::new(),
        removing: Vec::new(),
        leader_epoch: 0,
        partition_epoch: 0,
        recovering: false,
    }
}

struct Case {
    partition: Partition,
    alive_brokers: &'static [i32],
    elr: bool,
    min_isr: usize,
    metadata_version: i16,
}

impl Case {
    fn new(partition: Partition) -> Self {
        Self { partition, alive_brokers: &[1, 2, 3], elr: true, min_isr: 2, metadata_version: 30 }
    }
    fn with_alive_brokers(mut self, alive_brokers: &'static [i32]) -> Self {
        self.alive_brokers = alive_brokers;
        self
    }
    fn without_elr(mut self) -> Self {
        self.elr = false;
        self
    }
    fn at_version(mut self, metadata_version: i16) -> Self {
        self.metadata_version = metadata_version;
        self
    }
    fn change_record(
        &self,
        target: impl FnOnce(&mut PartitionChange<'_>),
    ) -> Option<PartitionChangeRecord> {
        let ctx = ElectionContext {
            metadata_version: self.metadata_version,
            elr: self.elr,
            min_isr: self.min_isr,
            acceptable: &|broker| self.alive_brokers.contains(&broker.0),
            is_demoted: &|_| false,
            default_directory: &|broker| Uuid::from_u128(100 + broker.0 as u128),
        };
        let mut change = PartitionChange::of(&self.partition);
        target(&mut change);
        change.record(&ctx)
    }
    /// The fields of the record that change something, as text.
    #[track_caller]
    fn assert_change(&self, target: impl FnOnce(&mut PartitionChange<'_>), expected: &str) {
        assert_eq!(format_record(self.change_record(target)), expected);
    }
}

fn format_record(record: Option<PartitionChangeRecord>) -> String {
    let Some(record) = record else {
        return "nothing".to_owned();
    };
    let list = |name: &str, list: Option<Vec<BrokerId>>| {
        list.map(|list| {
            let list: Vec<i32> = list.iter().map(|broker| broker.0).collect();
            format!("{name}={list:?}")
        })
    };
    let fields = [
        list("isr", record.isr),
        (record.leader != NO_LEADER_CHANGE).then(|| format!("leader={}", record.leader)),
        list("replicas", record.replicas),
        list("removing", record.removing_replicas),
        list("adding", record.adding_replicas),
        (record.leader_recovery_state != -1)
            .then(|| format!("recovery={}", record.leader_recovery_state)),
        list("elr", record.eligible_leader_replicas),
        list("last", record.last_known_elr),
        record.directories.map(|directories| {
            let ids: Vec<u128> = directories.iter().map(Uuid::as_u128).collect();
            format!("directories={ids:?}")
        }),
    ];
    fields.into_iter().flatten().collect::<Vec<_>>().join(" ")
}

/// Kafka's own example of a cluster that loses its brokers one by one and gets them back.
#[test]
fn shrinking_isr_moves_replicas_to_elr() {
    let isr = |list: &'static [i32]| {
        move |change: &mut PartitionChange<'_>| change.isr = Cow::Owned(broker_ids(list))
    };
    Case::new(sample_partition(&[1, 2, 3], 1))
        .with_alive_brokers(&[1, 2])
        .assert_change(isr(&[1, 2]), "isr=[1, 2]");
    Case::new(sample_partition(&[1, 2], 1))
        .with_alive_brokers(&[1])
        .assert_change(isr(&[1]), "isr=[1] elr=[2]");
    let with_elr = |mut partition: Partition, elr: &[i32], last_known_elr: &[i32]| {
        partition.elr = broker_ids(elr);
        partition.last_known_elr = broker_ids(last_known_elr);
        partition
    };
    Case::new(with_elr(sample_partition(&[1], 1), &[2], &[]))
        .with_alive_brokers(&[])
        .assert_change(isr(&[]), "isr=[] leader=-1 elr=[1, 2] last=[1]");
    Case::new(with_elr(sample_partition(&[], -1), &[1, 2], &[1]))
        .with_alive_brokers(&[2])
        .assert_change(isr(&[]), "isr=[2] leader=2 elr=[1] last=[]");
    Case::new(with_elr(sample_partition(&[2], 2), &[1], &[]))
        .assert_change(isr(&[2, 1]), "isr=[2, 1] elr=[]");
    // All brokers returned without their data, so only the last leader can lead again.
    let lost_partition = with_elr(sample_partition(&[], -1), &[], &[1]);
    Case::new(lost_partition.clone()).with_alive_brokers(&[2]).assert_change(isr(&[]), "nothing");
    Case::new(lost_partition)
        .with_alive_brokers(&[1, 2])
        .assert_change(isr(&[]), "isr=[1] leader=1 recovery=1 last=[]");
}

#[test]
fn unclean_shutdown_removes_replica_from_elr() {
    let mut leaderless_partition = sample_partition(&[], -1);
    leaderless_partition.elr = broker_ids(&[1, 2]);
    leaderless_partition.last_known_elr = broker_ids(&[1]);
    Case::new(leaderless_partition)
        .with_alive_brokers(&[])
        .assert_change(|change| change.unclean_shutdown = Some(BrokerId(2)), "elr=[1]");
    Case::new(sample_partition(&[2], 2)).with_alive_brokers(&[]).assert_change(
        |change| {
            change.isr = Cow::Borrowed(&[]);
            change.unclean_shutdown = Some(BrokerId(2));
        },
        "isr=[] leader=-1 last=[2]",
    );
}

#[test]
fn without_elr_the_last_replica_stays_in_sync() {
    let leave = |change: &mut PartitionChange<'_>| change.isr = Cow::Borrowed(&[]);
    Case::new(sample_partition(&[1], 1))
        .without_elr()
        .with_alive_brokers(&[2])
        .assert_change(leave, "leader=-1");
    let mut leftover = sample_partition(&[1, 2], 1);
    leftover.elr = broker_ids(&[3]);
    Case::new(leftover)
        .without_elr()
        .assert_change(|change| change.isr = Cow::Owned(broker_ids(&[1])), "isr=[1] elr=[]");
}

#[test]
fn each_election_type_picks_expected_leader() {
    let with_election =
        |election| move |change: &mut PartitionChange<'_>| change.election = election;
    let leader_2_case = || Case::new(sample_partition(&[1, 2, 3], 2)).without_elr();
    leader_2_case().assert_change(with_election(Election::Online), "nothing");
    leader_2_case().assert_change(with_election(Election::Preferred), "leader=1");
    leader_2_case()
        .with_alive_brokers(&[2, 3])
        .assert_change(with_election(Election::Preferred), "nothing");
    leader_2_case()
        .with_alive_brokers(&[3])
        .assert_change(with_election(Election::Preferred), "leader=3");
    leader_2_case()
        .with_alive_brokers(&[])
        .assert_change(with_election(Election::Preferred), "leader=-1");
    // The order of the replicas matters, not that of the ISR.
    let out_of_order = || Case::new(sample_partition(&[3, 1], 2)).without_elr();
    out_of_order().assert_change(with_election(Election::Online), "leader=1");

    let lost_case =
        || Case::new(sample_partition(&[1], -1)).without_elr().with_alive_brokers(&[2, 3]);
    lost_case().assert_change(with_election(Election::Online), "nothing");
    lost_case().assert_change(with_election(Election::Preferred), "nothing");
    lost_case().assert_change(with_election(Election::Unclean), "isr=[2] leader=2 recovery=1");
}

#[test]
fn recovery_state_is_written_only_on_change() {
    let mut recovering_partition = sample_partition(&[1], 1);
    recovering_partition.recovering = true;
    Case::new(recovering_partition.clone())
        .with_alive_brokers(&[2])
        .assert_change(|change| change.election = Election::Unclean, "isr=[2] leader=2");
    Case::new(recovering_partition).assert_change(|change| change.recovering = false, "recovery=0");
}

#[test]
fn any_change_can_complete_reassignment() {
    let moving_partition = || {
        let mut moving_partition = sample_partition(&[1, 2], 1);
        moving_partition.replicas = broker_ids(&[3, 2, 1]);
        moving_partition.directories = [103, 102, 101].map(Uuid::from_u128).to_vec();
        moving_partition.adding = broker_ids(&[3]);
        moving_partition.removing = broker_ids(&[1]);
        Case::new(moving_partition)
    };
    moving_partition()
        .assert_change(|change| change.isr = Cow::Owned(broker_ids(&[1, 2])), "nothing");
    moving_partition().assert_change(
        |change| change.isr = Cow::Owned(broker_ids(&[1, 2, 3])),
        "isr=[2, 3] leader=3 replicas=[3, 2] removing=[] adding=[] directories=[103, 102]",
    );
    // Removed replicas must learn about it, even if the leader stays.
    let mut shrinking_partition = sample_partition(&[1, 2, 3], 1);
    shrinking_partition.removing = broker_ids(&[3]);
    Case::new(shrinking_partition).assert_change(
        |_| (),
        "isr=[1, 2] leader=1 replicas=[1, 2] removing=[] directories=[101, 102]",
    );
}

#[test]
fn partition_change_keeps_directories_aligned_with_replicas() {
    let start = |change: &mut PartitionChange<'_>| {
        change.replicas = Cow::Owned(broker_ids(&[4, 1, 2, 3]));
        change.adding = Cow::Owned(broker_ids(&[4]));
    };
    let case = || Case::new(sample_partition(&[1, 2, 3], 1));
    let fields = "replicas=[4, 1, 2, 3] adding=[4]";
    case().assert_change(start, &format!("{fields} directories=[104, 101, 102, 103]"));
    case().at_version(16).assert_change(start, fields);
    let report = |id| {
        move |change: &mut PartitionChange<'_>| {
            change.directory = Some((BrokerId(2), Uuid::from_u128(id)));
        }
    };
    case().assert_change(report(102), "nothing");
    case().assert_change(report(202), "directories=[101, 202, 103]");
}

#[test]
fn old_versions_bump_epoch_on_isr_shrink() {
    let shrink = |change: &mut PartitionChange<'_>| change.isr = Cow::Owned(broker_ids(&[1, 2]));
    let case = || Case::new(sample_partition(&[1, 2, 3], 1)).without_elr();
    case().at_version(11).assert_change(shrink, "isr=[1, 2] leader=1");
    case().at_version(12).assert_change(shrink, "isr=[1, 2]");
}

/// A replica that a reassignment removes deletes its log. If it is added again, it is empty.
#[test]
fn removed_replica_is_dropped_from_elr() {
    let reassign = |change: &mut PartitionChange<'_>| {
        change.isr = Cow::Owned(broker_ids(&[2, 3]));
        change.adding = Cow::Owned(broker_ids(&[3]));
        change.removing = Cow::Owned(broker_ids(&[2]));
    };
    let with_elr = |partition, elr: &[i32]| Partition { elr: broker_ids(elr), ..partition };
    let moving_partition = with_elr(sample_partition(&[2], 2), &[1]);
    let expected = "isr=[3] leader=3 replicas=[1, 3] directories=[101, 103]";
    Case::new(moving_partition).with_alive_brokers(&[2, 3]).assert_change(reassign, expected);
    // A log can still contain a removed replica in the ELR. It is not eligible when it is added again.
    let reduced_partition =
        Partition { replicas: broker_ids(&[1, 3]), ..with_elr(sample_partition(&[3], 3), &[1, 2]) };
    let add_again =
        |change: &mut PartitionChange<'_>| change.replicas = Cow::Owned(broker_ids(&[2, 3, 1]));
    let record = Case::new(reduced_partition)
        .with_alive_brokers(&[2, 3])
        .change_record(add_again)
        .expect("a change");
    assert_eq!(record.eligible_leader_replicas, Some(broker_ids(&[1])));
}

/// The last leader can lead again without being in sync, unless a reassignment removed it.
#[test]
fn removed_last_known_leader_is_not_elected() {
    let cancel = |change: &mut PartitionChange<'_>| {
        change.replicas = Cow::Owned(broker_ids(&[1]));
        change.isr = Cow::Owned(broker_ids(&[1]));
    };
    Case::new(sample_partition(&[2], 2))
        .with_alive_brokers(&[2, 3])
        .assert_change(cancel, "isr=[1] leader=-1 replicas=[1] directories=[101]");
    // The partition of a log that still contains such a last leader.
    let lost_case = || {
        let replicas = broker_ids(&[1, 3]);
        let last_known_elr = broker_ids(&[2]);
        Case::new(Partition { replicas, last_known_elr, ..sample_partition(&[], -1) })
            .with_alive_brokers(&[2])
    };
    lost_case().assert_change(|_| (), "last=[]");
    let add_again =
        |change: &mut PartitionChange<'_>| change.replicas = Cow::Owned(broker_ids(&[2, 1, 3]));
    let record = lost_case().change_record(add_again).expect("a change");
    assert_eq!((record.leader, record.last_known_elr), (NO_LEADER_CHANGE, Some(vec![])));
}
