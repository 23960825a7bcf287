//! Whether this node may answer a Fetch as the leader, and which leader it names.
//!
//! A leader is named only after its first record. Before that its log may hold, unapplied, the record that transferred
//! the quorum to Kafka's controllers (`api/yakt_only/migrate_to_kafka.rs`). Then the next epoch belongs to one of
//! those, and brokers must not connect it with a leader of this quorum.
//!
//! Nor is a leader named to brokers while the voters have its former address. On cloned disks, that is the address of the
//! original cluster.
//!
//! After a transfer, and until the new controllers have a leader, each node answers for the last leader, in its
//! epoch: nothing follows in that log.

use std::borrow::Cow;
use std::cmp::Ordering;

use kafka_protocol::error::ResponseError;

use super::PublishedState;
use yakt_core::base::ids::{BrokerId, Endpoint, Epoch, NO_BROKER, Voter};
use yakt_core::base::time_and_random::Ticks;
use yakt_core::settings::listeners::join;

/// Longest wait before a response without new information, and before that of a leader that has not passed
/// its barrier. Well below the two seconds after which a broker's request times out.
pub(super) const HOLD_MS: i64 = 500;
/// The longest wait for a response that names another leader, which the broker may or may not know already.
pub(super) const HOLD_KNOWN_LEADER_MS: i64 = 50;

/// Whether this node can answer a request with a given leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LeaderCheck {
    /// It leads that epoch and can answer fully.
    Leads,
    /// It leads, but has not applied the first entry of its own term. Its published state may be older than
    /// what the broker has already seen.
    BeforeBarrier,
    /// The connection must be closed, so that the broker finds another controller. Either this node leads
    /// without a recent response of a majority, so that another node may lead. Or it is not a voter and knows no
    /// leader; a broker that got such a response would stay with it forever. Or it leads and cannot be named.
    OutOfContact,
    /// It refuses after this wait. Without the wait, a broker that learns nothing new from an error would
    /// retry thousands of times a second.
    Refuses { error: ResponseError, delay_ms: i64 },
}

/// The state by which this sender is answered. For a broker, it has no leader while the leader's address is outdated.
pub(super) fn state_for_sender(
    published_state: &PublishedState,
    sender: BrokerId,
) -> Cow<'_, PublishedState> {
    let outdated = &published_state.outdated_addresses;
    let is_outdated = |voter: &Voter| {
        let endpoint = voter.endpoints.first();
        endpoint.is_some_and(|it| outdated.contains(&(voter.id, join(&it.host, it.port))))
    };
    let mut state = Cow::Borrowed(published_state);
    if sender.0 >= 0
        && !outdated.is_empty()
        && !published_state.is_transferred()
        && published_state.quorum.leader_voter().is_some_and(is_outdated)
    {
        let quorum = &mut state.to_mut().quorum;
        (quorum.leader, quorum.active) = (None, false);
    }
    state
}

/// Kafka's check of the leader (`KafkaRaftClient.validateLeaderOnlyRequest`, 4.3.1), preceded by the checks
/// that an openraft leader needs.
pub(super) fn check_leader(
    published_state: &PublishedState,
    epoch: Epoch,
    now: Ticks,
    fetch_timeout_ms: i64,
) -> LeaderCheck {
    let quorum = &published_state.quorum;
    let reject = |error, delay_ms| LeaderCheck::Refuses { error, delay_ms };
    let visible_epoch = reported_epoch(published_state);
    if published_state.is_transferred() && published_state.successor.is_none() {
        // The log of this quorum has ended, so every node can answer for its last leader.
        return match epoch.cmp(&visible_epoch) {
            Ordering::Less => reject(ResponseError::FencedLeaderEpoch, 0),
            Ordering::Equal => LeaderCheck::Leads,
            Ordering::Greater => reject(ResponseError::UnknownLeaderEpoch, HOLD_MS),
        };
    }
    let is_leader = quorum.leads();
    // The leader is not a voter: before the first log entry, or after it removed itself. A broker that knows no
    // leader ends its process if a response has neither an error nor a leader.
    if is_leader && quorum.leader_voter().is_none() {
        return LeaderCheck::OutOfContact;
    }
    if is_leader && !quorum.active && visible_epoch == quorum.epoch {
        return LeaderCheck::BeforeBarrier;
    }
    let has_quorum = || published_state.leads_with_quorum(now, fetch_timeout_ms);
    if is_leader && quorum.active && !has_quorum() || quorum.leader.is_none() && !quorum.votes() {
        return LeaderCheck::OutOfContact;
    }
    if epoch < visible_epoch {
        reject(ResponseError::FencedLeaderEpoch, 0)
    } else if epoch > visible_epoch {
        reject(ResponseError::UnknownLeaderEpoch, HOLD_MS)
    } else if visible_epoch == quorum.epoch && is_leader {
        LeaderCheck::Leads
    } else if visible_epoch < quorum.epoch || quorum.leader.is_none() {
        reject(ResponseError::NotLeaderOrFollower, HOLD_MS)
    } else {
        reject(ResponseError::NotLeaderOrFollower, HOLD_KNOWN_LEADER_MS)
    }
}

/// Whether this replica is an observer of the controllers that the quorum was transferred to. It gets an empty
/// response that names their leader, instead of NOT_LEADER_OR_FOLLOWER.
///
/// After its fetch timeout, an observer of Kafka 3.9 to 4.1 fetches only from the addresses in its configuration, until
/// a fetch succeeds or the epoch changes (KAFKA-19354). These may all be nodes of this quorum, so after one pause a
/// broker would get no more metadata. The empty response restarts the timeout, and the broker returns to the leader.
/// Voters keep the error: their timeout has to expire if the leader fails.
pub(super) fn is_new_quorum_observer(published_state: &PublishedState, replica: BrokerId) -> bool {
    let successor = published_state.successor.as_ref().filter(|_| replica.0 >= 0);
    successor.is_some_and(|successor| successor.voters.iter().all(|voter| voter.id != replica))
}

/// The newest epoch that responses may contain. A leader is named only after its first record, because the
/// log before it may contain the migration to Kafka's controllers, and then the epoch belongs to one of
/// those.
fn reported_epoch(published_state: &PublishedState) -> Epoch {
    match published_state.successor {
        Some(_) => published_state.quorum.epoch,
        None => published_state.quorum.epoch.min(published_state.log.last_epoch()),
    }
}

/// The leader as responses name it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct AdvertisedLeader<'a> {
    /// The leader's id, -1 if unknown.
    pub(super) id: BrokerId,
    /// The newest epoch.
    pub(super) epoch: Epoch,
    /// The leader's endpoint for the listener of the connection.
    pub(super) endpoint: Option<&'a Endpoint>,
}

/// The leader with its endpoint for this listener, or its first endpoint if it has no such listener. A leader
/// without a known endpoint is not named, because a broker that gets an id without an address ends its
/// process.
pub(super) fn advertised_leader<'a>(
    published_state: &'a PublishedState,
    listener: &str,
) -> AdvertisedLeader<'a> {
    let epoch = reported_epoch(published_state);
    let leader =
        published_state.quorum.leader_voter().filter(|_| epoch == published_state.quorum.epoch);
    let endpoint = leader.and_then(|voter| {
        let matching_endpoint = voter.endpoints.iter().find(|endpoint| endpoint.name == listener);
        matching_endpoint.or_else(|| voter.endpoints.first()).map(|endpoint| (voter.id, endpoint))
    });
    match endpoint {
        Some((id, endpoint)) => AdvertisedLeader { id, epoch, endpoint: Some(endpoint) },
        None => AdvertisedLeader { id: NO_BROKER, epoch, endpoint: None },
    }
}
