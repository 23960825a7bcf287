//! Where the replicas of new partitions go (`StripedReplicaPlacer`, 4.3.1).
//!
//! # Goals, the more important first
//!
//! 1. *Racks.* The replicas of a partition are in as many racks as possible. Brokers without a rack form one
//!    rack of their own. The operator is responsible for racks of equal size: the only broker of a small rack
//!    gets a replica of almost every partition.
//! 2. *Brokers.* Leaders and replicas are spread evenly, and in changing combinations, so that the leaders of
//!    a failed broker move to many others.
//! 3. *Unfenced brokers first.* Within a rack a fenced broker is used only if there is no unfenced one left.
//!
//! # Constraints
//!
//! - No broker has two replicas of one partition, so the replication factor is at most the number of brokers,
//!   including fenced ones.
//! - The first replica, which will lead, is unfenced. Without an unfenced broker the placement fails.
//!
//! # How
//!
//! Round robin over racks, and within each rack round robin over its brokers, from a random start. Every
//! partition starts one rack further and, in each rack that it uses, one broker further, which results in
//! stripes. With three racks of three brokers, starting at the first of each:
//!
//! ```text
//! partition 0:  A0 B0 C0
//! partition 1:  B1 C1 A1
//! partition 2:  C2 A2 B2
//! ```
//!
//! The stripes repeat. So after as many partitions as there are unfenced brokers, racks and brokers are
//! shuffled and the striping starts again.
//!
//! If a partition has more replicas than racks, it takes a further broker of each rack; a rack without unused
//! brokers is skipped. The leader is chosen first: from the first rack after the start that has an unfenced
//! broker. The other replicas then begin at the start again, and skip the leader's rack once, because it
//! already has a replica.
//!
//! Load, disk space and earlier placements are not considered, and neither are log directories (see
//! [`directory_of`]).

use kafka_protocol::error::ResponseError;

use crate::base::features::gate;
use crate::base::ids::{BrokerId, Uuid, directory};
use crate::base::refusal::Refusal;
use crate::base::time_and_random::RandomSource;

/// A broker that can get replicas.
#[derive(Clone, Copy, Debug)]
pub(crate) struct UsableBroker<'a> {
    /// Its id.
    pub id: BrokerId,
    /// Its rack, if it has one.
    pub rack: Option<&'a str>,
    /// Fenced brokers get replicas last, and never lead.
    pub fenced: bool,
    /// Registered over HTTP, so its failure is not detected.
    pub sessionless: bool,
}

/// The available brokers by rack. Created once per request. The placement of each topic has a new random
/// start.
#[derive(Clone, Debug)]
pub struct Racks {
    /// Ordered by name. The one for brokers without a rack is first.
    racks: Vec<Rack>,
    broker_count: usize,
    unfenced_count: usize,
}

impl Racks {
    /// Groups these brokers by rack. Sessionless ones are used only if there is no unfenced broker with a
    /// session.
    pub(crate) fn of<'a>(candidates: impl Iterator<Item = UsableBroker<'a>>) -> Self {
        let mut candidates: Vec<UsableBroker<'a>> = candidates.collect();
        if candidates.iter().any(|broker| !broker.fenced && !broker.sessionless) {
            candidates.retain(|broker| !broker.sessionless);
        }
        candidates.sort_unstable_by_key(|broker| (broker.rack, broker.id));
        let broker_count = candidates.len();
        let unfenced_count = candidates.iter().filter(|broker| !broker.fenced).count();
        let same_rack = |a: &UsableBroker<'a>, b: &UsableBroker<'a>| a.rack == b.rack;
        let racks = candidates.chunk_by(same_rack).map(Rack::new).collect();
        Self { racks, broker_count, unfenced_count }
    }

    /// The number of brokers, including fenced ones.
    #[cfg(test)]
    pub fn broker_count(&self) -> usize {
        self.broker_count
    }

    /// The number of brokers that can lead.
    pub(crate) fn unfenced(&self) -> usize {
        self.unfenced_count
    }

    /// The replicas of this number of partitions of one topic, with the preferred leader of each first.
    /// INVALID_REPLICATION_FACTOR if there are too few brokers, or none that can lead.
    pub(crate) fn place(
        &self,
        partitions: usize,
        replication_factor: i16,
        random: &RandomSource,
    ) -> Result<Vec<Vec<BrokerId>>, Refusal> {
        let replicas = self.check_replication_factor(replication_factor)?;
        let mut stripes = StripedPlacer::new(self, random);
        Ok((0..partitions).map(|_| stripes.next_replicas(replicas, random)).collect())
    }

    fn check_replication_factor(&self, replication_factor: i16) -> Result<usize, Refusal> {
        let message = match usize::try_from(replication_factor) {
            Err(_) | Ok(0) => {
                format!("Invalid replication factor {replication_factor}: it must be positive.")
            }
            Ok(_) if self.unfenced_count == 0 => {
                "All brokers are currently fenced, or have all their log directories cordoned."
                    .to_owned()
            }
            Ok(replica_count) if replica_count > self.broker_count => format!(
                "The target replication factor of {replica_count} cannot be reached because only {} \
                 broker(s) are registered or some brokers have all their log directories cordoned.",
                self.broker_count
            ),
            Ok(replica_count) => return Ok(replica_count),
        };
        Err(Refusal::new(ResponseError::InvalidReplicationFactor, message))
    }
}

#[derive(Clone, Debug)]
struct Rack {
    unfenced_ring: Ring,
    fenced_ring: Ring,
}

impl Rack {
    fn new(candidates: &[UsableBroker<'_>]) -> Self {
        let ring = |is_fenced| {
            let matching_brokers = candidates.iter().filter(|broker| broker.fenced == is_fenced);
            Ring {
                brokers: matching_brokers.map(|broker| broker.id).collect(),
                start_index: 0,
                used_count: 0,
                round: 0,
            }
        };
        Self { unfenced_ring: ring(false), fenced_ring: ring(true) }
    }

    fn next_broker(&mut self, round: usize) -> Option<BrokerId> {
        self.unfenced_ring.next_broker(round).or_else(|| self.fenced_ring.next_broker(round))
    }
}

/// The brokers of a rack in a ring. Each round (one partition) can use every broker once, and starts one
/// broker further than the last round that used the ring.
#[derive(Clone, Debug)]
struct Ring {
    brokers: Vec<BrokerId>,
    start_index: usize,
    used_count: usize,
    round: usize,
}

impl Ring {
    fn next_broker(&mut self, round: usize) -> Option<BrokerId> {
        if self.brokers.is_empty() {
            return None;
        }
        if self.round != round {
            self.round = round;
            self.used_count = 0;
            self.start_index = (self.start_index + 1) % self.brokers.len();
        }
        if self.used_count == self.brokers.len() {
            return None;
        }
        let broker = self.brokers[(self.start_index + self.used_count) % self.brokers.len()];
        self.used_count += 1;
        Some(broker)
    }
}

/// The state of the placement of one topic.
struct StripedPlacer {
    racks: Vec<Rack>,
    unfenced_count: usize,
    /// The number of partitions since the last shuffle.
    round: usize,
    /// The rack at which the next partition starts.
    start_rack_index: usize,
}

impl StripedPlacer {
    fn new(racks: &Racks, random: &RandomSource) -> Self {
        let unfenced_count = racks.unfenced_count;
        let mut racks = racks.racks.clone();
        for rack in &mut racks {
            rack.fenced_ring.start_index = random.below(rack.fenced_ring.brokers.len());
            rack.unfenced_ring.start_index = random.below(rack.unfenced_ring.brokers.len());
        }
        let start_rack_index = random.below(racks.len());
        Self { racks, unfenced_count, round: 0, start_rack_index }
    }

    /// The replicas of the next partition. The caller has checked that there are enough brokers and an
    /// unfenced one; otherwise the loops would not end.
    fn next_replicas(&mut self, replicas: usize, random: &RandomSource) -> Vec<BrokerId> {
        // With a single unfenced broker a shuffle changes nothing, but it would reset the round to 0 each
        // time, and in that round the ring is already used up.
        if self.round == self.unfenced_count && self.unfenced_count > 1 {
            self.shuffle_brokers(random);
            self.round = 0;
        }
        if self.start_rack_index == self.racks.len() {
            self.start_rack_index = 0;
        }
        let mut placed_replicas = Vec::with_capacity(replicas);
        let mut leaders_rack = self.start_rack_index;
        loop {
            if let Some(leader) = self.racks[leaders_rack].unfenced_ring.next_broker(self.round) {
                placed_replicas.push(leader);
                break;
            }
            leaders_rack = (leaders_rack + 1) % self.racks.len();
        }
        let mut skip_rack = Some(leaders_rack);
        let mut rack = self.start_rack_index;
        while placed_replicas.len() < replicas {
            if skip_rack == Some(rack) {
                skip_rack = None;
            } else if let Some(broker) = self.racks[rack].next_broker(self.round) {
                placed_replicas.push(broker);
            }
            rack = (rack + 1) % self.racks.len();
        }
        self.round += 1;
        self.start_rack_index += 1;
        placed_replicas
    }

    fn shuffle_brokers(&mut self, random: &RandomSource) {
        shuffle(&mut self.racks, random);
        for rack in &mut self.racks {
            shuffle(&mut rack.fenced_ring.brokers, random);
            shuffle(&mut rack.unfenced_ring.brokers, random);
        }
    }
}

/// Shuffles the items.
pub(crate) fn shuffle<T>(items: &mut [T], random: &RandomSource) {
    for last_index in (1..items.len()).rev() {
        items.swap(last_index, random.below(last_index + 1));
    }
}

/// The log directory of a new replica, for the directories that its broker registered (`None`: no such
/// broker). It is known only if the broker has exactly one (`ClusterControlManager.defaultDir`, 4.3.1).
pub(crate) fn directory_of(log_dirs: Option<&[Uuid]>, metadata_version: i16) -> Uuid {
    match log_dirs {
        _ if metadata_version < gate::DIRECTORIES => directory::MIGRATING,
        None => directory::UNASSIGNED,
        Some([]) => directory::MIGRATING,
        Some([only]) => *only,
        Some(_) => directory::UNASSIGNED,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use proptest::prelude::*;

    use super::*;

    /// Brokers as `id` or `id@rack`, followed by `!` if fenced and `~` if sessionless.
    fn parse_racks(brokers: &str) -> Racks {
        Racks::of(brokers.split_whitespace().map(|text| {
            let name = text.trim_end_matches(['!', '~']);
            let (id, rack) =
                name.split_once('@').map_or((name, None), |(id, rack)| (id, Some(rack)));
            UsableBroker {
                id: BrokerId(id.parse().unwrap()),
                rack,
                fenced: text.contains('!'),
                sessionless: text.contains('~'),
            }
        }))
    }

    fn place_partitions(brokers: &str, partitions: usize, rf: i16, seed: u64) -> Vec<Vec<i32>> {
        let assignments =
            parse_racks(brokers).place(partitions, rf, &RandomSource::seeded(seed)).unwrap();
        assignments
            .into_iter()
            .map(|replicas| replicas.into_iter().map(|id| id.0).collect())
            .collect()
    }

    #[test]
    fn replicas_are_striped_across_racks() {
        let brokers = "0@a 1@a 2@a 10@b 11@b 12@b 20@c 21@c 22@c";
        for seed in 0..50 {
            for (partition, replicas) in place_partitions(brokers, 9, 3, seed).iter().enumerate() {
                let racks: Vec<i32> = replicas.iter().map(|id| id / 10).collect();
                assert_eq!(racks.iter().collect::<BTreeSet<_>>().len(), 3, "{replicas:?}");
                assert_eq!(racks[1], (racks[0] + 1) % 3, "the walk keeps its order");
                let first_rack = place_partitions(brokers, 1, 3, seed)[0][0] / 10;
                assert_eq!(
                    racks[0],
                    (first_rack + partition as i32) % 3,
                    "one rack further each time"
                );
            }
        }
    }

    #[test]
    fn single_rack_placement_is_round_robin() {
        for seed in 0..20 {
            let assignments = place_partitions("1 2 3", 3, 2, seed);
            let leaders: BTreeSet<i32> = assignments.iter().map(|replicas| replicas[0]).collect();
            assert_eq!(leaders.len(), 3, "every broker leads once in a round: {assignments:?}");
            for replicas in assignments {
                assert_eq!(replicas[1], replicas[0] % 3 + 1, "neighbours before the first shuffle");
            }
        }
    }

    #[test]
    fn fenced_brokers_come_last_and_never_lead() {
        for seed in 0..20 {
            for replicas in place_partitions("1@a 2@a! 3@b! 4@b!", 40, 3, seed) {
                assert_eq!(replicas[0], 1, "the only unfenced one leads: {replicas:?}");
            }
            for replicas in place_partitions("1 2 3 4! 5!", 40, 3, seed) {
                assert!(replicas.iter().all(|id| *id <= 3), "enough living: {replicas:?}");
            }
            for replicas in place_partitions("1 2 3 4! 5!", 40, 4, seed) {
                assert!(replicas[..3].iter().all(|id| *id <= 3), "fenced last: {replicas:?}");
            }
        }
    }

    #[test]
    fn sessionless_brokers_are_last_resort() {
        assert!(place_partitions("1 2~ 3~", 10, 1, 7).iter().all(|replicas| replicas == &[1]));
        assert!(
            place_partitions("1! 2~ 3~", 10, 2, 7).iter().all(|replicas| !replicas.contains(&1))
        );
        assert_eq!(place_partitions("2~ 3~", 1, 2, 7)[0].len(), 2);
    }

    #[test]
    fn invalid_replication_factor_is_refused() {
        let check = |brokers: &str, rf: i16, text: &str| {
            let refusal = parse_racks(brokers).place(1, rf, &RandomSource::seeded(1)).unwrap_err();
            assert_eq!(refusal.code, ResponseError::InvalidReplicationFactor);
            assert!(refusal.text.contains(text), "{}", refusal.text);
        };
        check("", 1, "All brokers are currently fenced");
        check("1! 2!", 1, "All brokers are currently fenced");
        check("1 2", 3, "only 2 broker(s)");
        check("1 2!", 3, "only 2 broker(s)");
        check("1 2", 0, "must be positive");
        check("1 2", -5, "must be positive");
        check("1 2~", 2, "only 1 broker(s)");
    }

    #[test]
    fn new_replicas_get_default_directory() {
        let (first_directory, second_directory) = (Uuid::from_u128(1000), Uuid::from_u128(2000));
        for (log_dirs, metadata_version, expected) in [
            (Some(&[first_directory][..]), 30, first_directory),
            (Some(&[first_directory, second_directory]), 30, directory::UNASSIGNED),
            (Some(&[]), 30, directory::MIGRATING),
            (None, 30, directory::UNASSIGNED),
            (Some(&[first_directory]), 16, directory::MIGRATING),
            (Some(&[first_directory]), 17, first_directory),
        ] {
            assert_eq!(directory_of(log_dirs, metadata_version), expected);
        }
    }

    proptest! {
        /// Checks the goals and constraints of the module documentation on random clusters.
        #[test]
        fn placement_invariants_hold_on_random_clusters(
            cluster in proptest::collection::btree_map(0..40_i32, (0..4_u8, any::<bool>()), 1..12),
            partitions in 1..40_usize,
            rf in 1..6_i16,
            seed: u64,
        ) {
            const NAMES: [Option<&str>; 4] = [None, Some("a"), Some("b"), Some("c")];
            let candidates = cluster.iter().map(|(id, (rack, is_fenced))| UsableBroker {
                id: BrokerId(*id),
                rack: NAMES[usize::from(*rack)],
                fenced: *is_fenced,
                sessionless: false,
            });
            let unfenced_count = cluster.values().filter(|(_, is_fenced)| !is_fenced).count();
            let assignments = Racks::of(candidates).place(partitions, rf, &RandomSource::seeded(seed));
            let Ok(assignments) = assignments else {
                prop_assert!(unfenced_count == 0 || cluster.len() < rf as usize);
                return Ok(());
            };
            let mut sizes = BTreeMap::new();
            for (rack, _) in cluster.values() {
                *sizes.entry(*rack).or_insert(0) += 1;
            }
            prop_assert_eq!(assignments.len(), partitions);
            for replicas in assignments {
                prop_assert_eq!(replicas.len(), rf as usize);
                prop_assert_eq!(replicas.iter().collect::<BTreeSet<_>>().len(), rf as usize);
                prop_assert!(!cluster[&replicas[0].0].1, "an unfenced leader");
                let used_racks: BTreeSet<u8> = replicas.iter().map(|id| cluster[&id.0].0).collect();
                prop_assert_eq!(used_racks.len(), sizes.len().min(rf as usize), "all racks are used");
            }
        }
    }
}
