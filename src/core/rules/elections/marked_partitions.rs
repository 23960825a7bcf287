//! Finds the partitions with a mark that Kafka reads differently (`image/partition_marks.rs`), and says what to do about
//! them in a migration to Kafka's controllers.
//!
//! No migration clears a mark, because it keeps Kafka's controller from electing a replica that may be empty. A broker
//! ends a mark when it reports the directory again: at its start, and after any record with the directories of the
//! partition, such as that of a reassignment (`TopicDelta.localChanges`, 4.4.0). So the steps first stop such a broker.
//! `compat/cases/hand-back-outage` performs the printed steps.
//!
//! A migration with marks needs the operator's confirmation. Its code is the same on every node that has the same marks.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::image::partition_marks::{LastKnownElr, contains_replaced_directory};
use crate::image::{Image, PartitionView};
use crate::rules::confirmation_code::confirmation_code;

/// The default of `--confirm`, for start scripts.
pub const CONFIRMATION_VARIABLE: &str = "YAKT_CONFIRM_MARKS";
/// Most partitions that are named for one broker. The steps need only the brokers.
const NAMED_PER_BROKER_MAX: usize = 50;

const REPLACED_DIRECTORIES: &str =
    "They do not elect these replicas, whose log directories YAKt has marked as changed:";
const DEFERRED_ELECTIONS: &str =
    "They do not elect these last leaders, because the last known ELR has a second broker:";
const STEPS: &str = "\
If you can postpone the migration, follow `yakt status` until these partitions have leaders and all replicas in sync.
Otherwise confirm it, and do this after the migration:
  1. Stop each broker whose marked replicas may have lost their records, as with a new disk. A running broker can end a \
mark, and Kafka could then elect the empty replica.
  2. Restart the other brokers with marked replicas, and start all remaining brokers of these partitions.
  3. If a partition gets no leader, choose its replica with the most records. Stop the brokers that come before it in \
the list of replicas, run kafka-leader-election.sh --election-type unclean with the --topic and --partition of this \
partition only, and start them again. This loses any record that the chosen replica lacks. Skip the partition if that \
replica is on a broker of step 1.
  4. Start the brokers of step 1, which ends their marks. If a skipped partition gets no leader, request a \
preferred election. Only if that fails, repeat step 3.
The commands are under \"Migrate back during an outage\" in docs/migrate.md";

/// The marked partitions of a cluster.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct MarkedPartitions {
    /// By the broker of the replica whose directory has changed.
    replaced_directories: BTreeMap<i32, PartitionNames>,
    /// By the last leader, where the election of another replica is deferred.
    deferred_elections: BTreeMap<i32, PartitionNames>,
    /// The sum of the hashes of all marks, because nodes store their partitions in different orders. A leader of 0.7.0
    /// sends none.
    #[serde(default)]
    checksum: Option<u64>,
}

/// What the operator has to confirm before a migration to Kafka's controllers.
#[derive(Debug)]
pub struct MarksWarning {
    /// The warning, without its last period.
    pub text: String,
    /// The code that confirms exactly this warning.
    pub code: String,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct PartitionNames {
    named: Vec<String>,
    unnamed_count: usize,
}

impl MarkedPartitions {
    /// It reads every partition. One that has come back from Kafka's controllers can be in sync, and still be marked.
    pub fn of(image: &Image) -> Self {
        let mut marked = Self::default();
        let mut checksum = 0_u64;
        for view in image.partitions() {
            let mut replaced_brokers = Vec::new();
            if contains_replaced_directory(&view.directories()) {
                replaced_brokers.extend(
                    view.replicas()
                        .iter()
                        .filter(|id| view.has_replaced_directory(**id))
                        .map(|id| id.0),
                );
            }
            let deferral = LastKnownElr::from_list(&view.last_known_elr())
                .and_then(|elr| Some((elr.last_leader.0, elr.deferred?.0)));
            if replaced_brokers.is_empty() && deferral.is_none() {
                continue;
            }
            for broker in &replaced_brokers {
                marked.replaced_directories.entry(*broker).or_default().add(view);
            }
            if let Some((last_leader, _)) = deferral {
                marked.deferred_elections.entry(last_leader).or_default().add(view);
            }
            // With the leader epoch, a code that stays in a variable does not confirm the same marks of a later outage.
            let partition = (view.topic_id(), view.index(), view.leader_epoch());
            let text = format!("{partition:?} {replaced_brokers:?} {deferral:?}");
            checksum = checksum.wrapping_add(xxh3_64(text.as_bytes()));
        }
        Self { checksum: Some(checksum), ..marked }
    }

    /// The warning of a command that migrates to Kafka. `None` if no partition is marked.
    pub fn migration_warning(&self) -> Option<MarksWarning> {
        let mut lines = Vec::new();
        for (heading, brokers) in [
            (REPLACED_DIRECTORIES, &self.replaced_directories),
            (DEFERRED_ELECTIONS, &self.deferred_elections),
        ] {
            if !brokers.is_empty() {
                lines.push(heading.to_owned());
                lines
                    .extend(brokers.iter().map(|(id, it)| format!("  broker {id}: {}", it.text())));
            }
        }
        if lines.is_empty() {
            return None;
        }
        let text = format!(
            "some partitions have not recovered from an outage, and can stay offline with Kafka's controllers.\n{}\n{STEPS}",
            lines.join("\n")
        );
        let plan = self.checksum.map_or_else(|| text.clone(), |checksum| checksum.to_string());
        Some(MarksWarning { code: confirmation_code(&plan), text })
    }
}

impl MarksWarning {
    /// Why the migration stops, unless `confirmation` is the code. The sentence ends with the code.
    pub fn obstacle(&self, confirmation: Option<&str>) -> Option<String> {
        let cause = match confirmation {
            Some(code) if code == self.code => return None,
            Some(_) => "the code does not match the current marked partitions",
            None => "marked partitions are left to Kafka's controllers only after a confirmation",
        };
        Some(format!(
            "{cause}. To migrate in spite of the warning, set {CONFIRMATION_VARIABLE}={0}, or repeat the command with \
             --confirm {0}",
            self.code
        ))
    }
}

impl PartitionNames {
    fn add(&mut self, view: PartitionView<'_>) {
        if self.named.len() < NAMED_PER_BROKER_MAX {
            self.named.push(format!("{}-{}", view.topic_name(), view.index()));
        } else {
            self.unnamed_count += 1;
        }
    }

    fn text(&self) -> String {
        match self.unnamed_count {
            0 => self.named.join(", "),
            count => format!("{} and {count} more", self.named.join(", ")),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::base::ids::directory;
    use crate::records::PartitionChangeRecord;
    use crate::rules::test_cluster::{TestCluster, broker_ids, directory_id, topic_id};

    /// Each partition has its marked brokers and its last known ELR.
    fn marked_cluster(partitions: &[(&[i32], &[i32])]) -> TestCluster {
        let replicas = [3, 1, 2];
        let assignments = vec![&replicas[..]; partitions.len()];
        let mut cluster = TestCluster::new().with_brokers(3).with_topic("a", &assignments);
        for (partition_id, (marked, last_known_elr)) in (0..).zip(partitions) {
            let directory =
                |id| if marked.contains(&id) { directory::REPLACED } else { directory_id(id) };
            cluster.write_records([PartitionChangeRecord {
                topic_id: topic_id("a"),
                partition_id,
                directories: Some(replicas.map(directory).to_vec()),
                last_known_elr: Some(broker_ids(last_known_elr)),
                ..PartitionChangeRecord::default()
            }]);
        }
        cluster
    }

    fn warning(cluster: &TestCluster) -> Option<MarksWarning> {
        MarkedPartitions::of(&cluster.image).migration_warning()
    }

    /// The lines of the warning before its steps.
    fn listed_lines(partitions: &[(&[i32], &[i32])]) -> Option<Vec<String>> {
        let text = warning(&marked_cluster(partitions))?.text;
        Some(text.strip_suffix(STEPS).unwrap().lines().skip(1).map(str::to_owned).collect())
    }

    #[test]
    fn code_changes_with_each_mark_also_if_it_is_not_listed() {
        let code = |last_partitions: [(&[i32], &[i32]); 2]| {
            let mut partitions = vec![(&[1][..], &[1, 2][..]); NAMED_PER_BROKER_MAX];
            partitions.extend(last_partitions);
            warning(&marked_cluster(&partitions)).unwrap().code
        };
        let codes = BTreeSet::from([
            code([(&[], &[]), (&[], &[])]),
            code([(&[1], &[]), (&[], &[])]),
            code([(&[], &[]), (&[1], &[])]),
            code([(&[], &[]), (&[2], &[])]),
            code([(&[], &[]), (&[], &[1, 2])]),
            code([(&[], &[]), (&[], &[1, 3])]),
        ]);
        assert_eq!(codes.len(), 6);
    }

    #[test]
    fn code_outlasts_other_changes_but_not_a_new_leader() {
        let cluster = marked_cluster(&[(&[1], &[]), (&[], &[])]);
        let code = warning(&cluster).unwrap().code;
        let mut cluster = cluster.with_topic("b", &[&[1]]);
        for (partition_id, is_confirmed) in [(1, true), (0, false)] {
            cluster.write_records([PartitionChangeRecord {
                topic_id: topic_id("a"),
                partition_id,
                leader: 2,
                ..PartitionChangeRecord::default()
            }]);
            assert_eq!(warning(&cluster).unwrap().obstacle(Some(&code)).is_none(), is_confirmed);
        }
    }

    #[test]
    fn report_without_a_checksum_has_the_code_of_its_list() {
        let code = |broker| {
            let marked = MarkedPartitions::of(&marked_cluster(&[(&[broker], &[])]).image);
            MarkedPartitions { checksum: None, ..marked }.migration_warning().unwrap().code
        };
        assert_eq!(code(1), code(1));
        assert_ne!(code(1), code(2));
    }

    #[test]
    fn kafkas_own_last_leader_is_no_mark() {
        assert_eq!(listed_lines(&[(&[], &[]), (&[], &[2])]), None);
    }

    #[test]
    fn each_mark_is_listed_under_its_broker() {
        let lines = listed_lines(&[(&[1], &[1]), (&[], &[]), (&[1, 3], &[2, 3]), (&[3], &[])]);
        let expected = [
            REPLACED_DIRECTORIES,
            "  broker 1: a-0, a-2",
            "  broker 3: a-2, a-3",
            DEFERRED_ELECTIONS,
            "  broker 2: a-2",
        ];
        assert_eq!(lines.unwrap(), expected);
        assert_eq!(
            listed_lines(&[(&[], &[1, 2])]).unwrap(),
            [DEFERRED_ELECTIONS, "  broker 1: a-0"]
        );
    }

    #[test]
    fn long_list_is_cut_and_hides_no_broker() {
        let mut partitions = vec![(&[1][..], &[][..]); NAMED_PER_BROKER_MAX + 2];
        partitions.push((&[2], &[]));
        let lines = listed_lines(&partitions).unwrap();
        assert!(lines[1].ends_with("a-48, a-49 and 2 more"), "{lines:?}");
        assert_eq!(lines[2], "  broker 2: a-52");
    }
}
