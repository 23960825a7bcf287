//! Stand-in brokers: sessionless brokers that have a controller's address, or none. No process stores
//! records for them, and none sends AlterPartition.
//!
//! A partition that only ever had such brokers is empty, so each of its running replicas is complete.
//! The controller then extends the ISR in the leader's place, in the record of the change that would
//! start a copy: a reassignment, or the return of a broker. No periodic task does so, and therefore
//! an ISR that a program has chosen stays.
//!
//! A Kafka broker that replaces a stand-in is elected as Kafka would elect it. That election is not reported as
//! unclean if the partition has never had a leader that could store a record.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use crate::base::ids::{BrokerId, Endpoint, Offset, Uuid, directory, is_loopback};
use crate::image::{BrokerRegistration, Image, Partition, TopicView};
use crate::rules::ReadContext;
use crate::rules::elections::partition_change::PartitionChange;
use crate::rules::topics::reassignment;

/// The controller that listens at the address of this broker, and its listener there.
pub fn controller_at_address<'a>(
    view: &ReadContext<'a>,
    broker: &BrokerRegistration,
) -> Option<(BrokerId, &'a Endpoint)> {
    let [address] = &broker.end_points[..] else { return None };
    let is_reached = |listener: &&Endpoint| {
        listener.port == address.port
            && (is_same_host(&listener.host, &address.host)
                || listener.is_wildcard() && is_loopback(&address.host))
    };
    let mut voters = view.quorum.voters.iter();
    let settings = view.settings;
    let mut own_listeners = settings.listeners.iter().chain(&settings.advertised_listeners);
    voters
        .find_map(|voter| Some((voter.id, voter.endpoints.iter().find(is_reached)?)))
        .or_else(|| Some((settings.node_id, own_listeners.find(is_reached)?)))
}

/// Whether a stand-in is registered with this id.
pub(crate) fn is_stand_in(view: &ReadContext<'_>, id: BrokerId) -> bool {
    view.image.is_sessionless(id)
        && view.image.broker(id).is_some_and(|broker| has_no_own_address(view, broker))
}

fn has_no_own_address(view: &ReadContext<'_>, broker: &BrokerRegistration) -> bool {
    broker.end_points.is_empty() || controller_at_address(view, broker).is_some()
}

/// Names are not resolved, because a decision does no I/O.
fn is_same_host(left: &str, right: &str) -> bool {
    let local_addresses: [IpAddr; 2] = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
    let is_name_of = |name: &str, address: &str| {
        name.eq_ignore_ascii_case("localhost")
            && address.parse().is_ok_and(|address| local_addresses.contains(&address))
    };
    left.eq_ignore_ascii_case(right) || is_name_of(left, right) || is_name_of(right, left)
}

/// What the known incarnations of each broker id show about records in its replicas.
pub(crate) struct BrokerHistories {
    by_id: BTreeMap<BrokerId, BrokerHistory>,
    /// All incarnations that have ended after this offset are known.
    complete_since: Offset,
}

#[derive(Default)]
struct BrokerHistory {
    /// The end of its last incarnation that was no stand-in; `Offset::MAX` while that is registered.
    had_process_until: Option<Offset>,
    /// The end of the last such incarnation that has ended.
    last_process_ended_at: Option<Offset>,
    has_had_stand_in: bool,
    /// The log directories of the incarnations that were stand-ins.
    stand_in_directories: Vec<Uuid>,
}

impl BrokerHistories {
    /// Reads all known incarnations.
    pub(crate) fn of(view: &ReadContext<'_>) -> Self {
        let image = view.image;
        let mut by_id: BTreeMap<_, BrokerHistory> = BTreeMap::new();
        let registered = image.brokers().map(|it| (it, image.is_sessionless(it.id), Offset::MAX));
        let closed =
            image.closed_brokers().map(|(it, broker)| (broker, it.sessionless, it.stamp().offset));
        for (broker, is_sessionless, end_offset) in registered.chain(closed) {
            let history = by_id.entry(broker.id).or_default();
            if is_sessionless && has_no_own_address(view, broker) {
                history.stand_in_directories.extend(&broker.log_dirs);
                history.has_had_stand_in = true;
            } else {
                let ended_at = (end_offset != Offset::MAX).then_some(end_offset);
                history.last_process_ended_at = history.last_process_ended_at.max(ended_at);
                history.had_process_until = history.had_process_until.max(Some(end_offset));
            }
        }
        Self { by_id, complete_since: image.complete_since() }
    }

    /// Whether no record can exist in any current or new replica. A stand-in may have taken the id of
    /// a real broker whose disk still has records, so its registration alone does not show that.
    pub(crate) fn is_partition_empty(
        &self,
        topic: TopicView<'_>,
        change: &PartitionChange<'_>,
    ) -> bool {
        let created_at = topic.stamp().offset;
        change.replicas.iter().all(|id| {
            let Some(history) = self.by_id.get(id) else { return false };
            if !change.partition.replicas.contains(id) {
                return history.had_process_until != Some(Offset::MAX);
            }
            // The directory still shows a real broker when its incarnation is no longer kept.
            let has_no_unknown_owner = match change.partition.directory(*id) {
                None | Some(directory::MIGRATING) => self.complete_since < created_at,
                Some(directory) => history.stand_in_directories.contains(&directory),
            };
            has_no_unknown_owner && history.had_process_until.is_none_or(|end| end < created_at)
        })
    }

    /// Whether `leader` is a process that lacks no record, because the partition has only had stand-ins, and the first
    /// processes that have replaced them.
    ///
    /// Such a process has entered outside the ISR and the ELR. If it had led or copied since, it would be in one of them,
    /// or another process would, until an unclean election of a stand-in, which leaves the partition recovering. A partition
    /// that was added later can begin with a process and a stand-in in its ISR, but then acknowledges nothing with `acks=all`.
    pub(crate) fn has_had_no_records(
        &self,
        topic: TopicView<'_>,
        partition: &Partition,
        leader: BrokerId,
        image: &Image,
    ) -> bool {
        let created_at = topic.stamp().offset;
        // A change of `min.insync.replicas` clears the ELR, together with the last known leader.
        let is_elr_intact = !partition.isr.is_empty() || !partition.last_known_elr.is_empty();
        // Without ELR, every unclean restart of the last replica in sync makes the partition recovering.
        let follows_unclean_election = partition.recovering && image.features().elr_enabled();
        let has_no_records = |id: &BrokerId| {
            let Some(history) = self.by_id.get(id) else { return false };
            let has_process = history.had_process_until == Some(Offset::MAX);
            let is_first_process = image.broker(*id).is_some_and(|it| it.epoch > created_at);
            let may_have_led = partition.isr.contains(id) || partition.elr.contains(id);
            history.has_had_stand_in
                && history.last_process_ended_at.is_none_or(|end| end < created_at)
                && (!has_process || is_first_process && (*id == leader || !may_have_led))
        };
        !image.is_sessionless(leader)
            && self.complete_since < created_at
            && is_elr_intact
            && !follows_unclean_election
            && partition.replicas.iter().all(has_no_records)
    }
}

/// Adds these replicas of an empty partition to its ISR, as far as they run. Further replicas join
/// only if that completes a reassignment.
pub(crate) fn extend_isr(
    change: &mut PartitionChange<'_>,
    joining: &[BrokerId],
    is_running: impl Fn(BrokerId) -> bool,
) {
    // Without ELR, the last member of an ISR stays in it while it is down.
    let isr_with = |replicas: &[BrokerId]| -> Vec<BrokerId> {
        let new_members = reassignment::list_difference(replicas, &change.isr);
        change.isr.iter().copied().chain(new_members).filter(|id| is_running(*id)).collect()
    };
    let completes = |isr: &[BrokerId]| {
        reassignment::complete(&change.replicas, &change.adding, &change.removing, isr).is_some()
    };
    let (small_isr, full_isr) = (isr_with(joining), isr_with(&change.replicas));
    let isr = if !completes(&small_isr) && completes(&full_isr) { full_isr } else { small_isr };
    if !isr.is_empty() {
        change.isr = isr.into();
        change.recovering = false;
    }
}
