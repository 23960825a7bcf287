//! The nodes that metadata responses contain, and their addresses.
//!
//! A client that bootstraps at YAKt uses a controller listener. Brokers register endpoints under other
//! listener names: a standard broker has `PLAINTEXT://host:9092` and no `CONTROLLER`. A broker answers with
//! the endpoints of the *same* listener name (`KRaftMetadataCache.getAliveEndpoint`, 4.3.1). YAKt does too if
//! there is one, and otherwise takes the first endpoint with the security protocol of the client's listener,
//! because the client can use that one, or else the first PLAINTEXT endpoint. A broker with none of them (registered over HTTP for placement only, or
//! only with TLS) is not listed, and its partitions have no leader for this client.
//!
//! Clients refresh their metadata from brokers, which list only brokers. Most clients close the connection to a node
//! that is no longer listed, even with a request under way. So a controller lists only brokers as well, and names one
//! of them as the controller: it forwards what only the controller decides. While no Kafka broker runs, a stand-in at
//! a controller's address takes that place. Without one, the active controller lists itself: with its advertised
//! listener, or else with the address that the client connected to.
//! Wildcard addresses are never returned.
//!
//! Any controller can answer for a sessionless broker that has a controller's address. Some clients
//! fail if one listed node is down, so a node lists such a broker at its own address unless it knows
//! that the other controller runs.

use std::collections::BTreeMap;

use crate::base::ids::{BrokerId, Endpoint, is_loopback};
use crate::image::BrokerRegistration;
use crate::records::BrokerEndpoint;
use crate::rules::ReadContext;
use crate::rules::brokers::stand_in_brokers::controller_at_address;
use crate::settings::{Settings, listeners};

/// `SecurityProtocol.PLAINTEXT`.
const PLAINTEXT: i16 = 0;
/// Clients are not sent to a follower that has not answered its leader for longer than this.
const FOLLOWER_SILENCE_MS_MAX: i64 = 1_500;

/// A node in a metadata response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AdvertisedNode {
    /// Its id.
    pub id: BrokerId,
    /// Host name or address.
    pub host: String,
    /// Port.
    pub port: u16,
    /// Its rack, if it has one.
    pub rack: Option<String>,
    /// Whether it is a fenced broker, which cannot lead.
    pub fenced: bool,
}

/// This broker with its address for the caller; `None` if it has no endpoint for the caller's listener.
pub(crate) fn broker_node(
    view: &ReadContext<'_>,
    broker: &BrokerRegistration,
) -> Option<AdvertisedNode> {
    let is_reachable = |host: &str, port: u16| !host.is_empty() && port != 0;
    let mut end_points =
        broker.end_points.iter().filter(|endpoint| is_reachable(&endpoint.host, endpoint.port));
    let protocol = caller_security_protocol(view);
    let end_point = end_points
        .clone()
        .find(|endpoint| endpoint.name == view.caller.listener)
        .or_else(|| end_points.clone().find(|endpoint| endpoint.security_protocol == protocol))
        .or_else(|| end_points.clone().find(|endpoint| endpoint.security_protocol == PLAINTEXT));
    let address_of = |endpoint: &BrokerEndpoint| (endpoint.host.clone(), endpoint.port);
    let registered_address = match end_point {
        Some(endpoint) => address_of(endpoint),
        // `yakt status` counts all brokers and leaders, also those without an address, and connects to none.
        None if view.caller.is_command() => end_points.next().map(address_of).unwrap_or_default(),
        None => return None,
    };
    let may_be_down = view.image.is_sessionless(broker.id)
        && controller_at_address(view, broker).is_some_and(|(id, _)| !is_known_to_run(view, id));
    let substitute = if may_be_down { own_address(view) } else { None };
    let (host, port) = substitute.unwrap_or(registered_address);
    Some(AdvertisedNode {
        id: broker.id,
        host,
        port,
        rack: broker.rack.clone(),
        fenced: broker.fenced,
    })
}

/// A follower knows this only of itself and of its leader.
fn is_known_to_run(view: &ReadContext<'_>, controller: BrokerId) -> bool {
    let (quorum, own_id) = (view.quorum, view.settings.node_id);
    let last_answer_ms =
        |id| quorum.replicas.iter().find(|row| row.id == id).map(|row| row.last_fetch_ms);
    // The row of the leader has the time of all rows.
    let silence_ms = || Some(last_answer_ms(own_id)? - last_answer_ms(controller)?);
    controller == own_id
        || quorum.leader == Some(controller)
        || silence_ms().is_some_and(|ms| ms <= FOLLOWER_SILENCE_MS_MAX)
}

/// The security protocol of the listener that the caller uses.
fn caller_security_protocol(view: &ReadContext<'_>) -> i16 {
    let Settings { listener_security_protocol_map: map, controller_listener_names, .. } =
        view.settings;
    let protocol =
        listeners::protocol_of(&view.caller.listener, map.as_ref(), controller_listener_names);
    protocol.and_then(listeners::number_of).unwrap_or(PLAINTEXT)
}

/// What [`ReachableBrokers`] adds to the items of a read: it looks at every broker.
pub(crate) fn broker_items(view: &ReadContext<'_>) -> usize {
    view.image.brokers().len()
}

/// The brokers that the caller can reach, including fenced ones. Computed once for each response, because
/// responses can contain a million partitions.
pub(crate) struct ReachableBrokers(BTreeMap<BrokerId, AdvertisedNode>);

impl ReachableBrokers {
    /// All brokers that this caller can reach.
    pub(crate) fn of(view: &ReadContext<'_>) -> Self {
        let reachable_nodes = view.image.brokers().filter_map(|broker| broker_node(view, broker));
        Self(reachable_nodes.map(|node| (node.id, node)).collect())
    }
    /// The broker of this id, fenced or not.
    pub(crate) fn get(&self, id: BrokerId) -> Option<&AdvertisedNode> {
        self.0.get(&id)
    }
    /// Whether the caller can reach this broker and it is not fenced.
    pub(crate) fn is_live(&self, id: BrokerId) -> bool {
        self.get(id).is_some_and(|node| !node.fenced)
    }
    /// All brokers ordered by id, including fenced ones.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = &AdvertisedNode> {
        self.0.values()
    }
}

/// The node that clients take for the controller: any running broker, as in a broker's response
/// (`KRaftMetadataCache.getRandomAliveBrokerId`, 4.3.1). A broker that was registered over HTTP does not count,
/// since it may not be a process that forwards requests, and neither does one without an endpoint of the caller's security
/// protocol. Without a running broker it is a stand-in at a controller's address, or else the active controller.
pub(crate) fn controller_for_clients(
    view: &ReadContext<'_>,
    brokers: &ReachableBrokers,
) -> Option<AdvertisedNode> {
    let protocol = caller_security_protocol(view);
    let has_protocol = |broker: &BrokerRegistration| {
        broker.end_points.iter().any(|endpoint| endpoint.security_protocol == protocol)
    };
    let is_running = |node: &&AdvertisedNode| {
        !node.fenced
            && !view.image.is_sessionless(node.id)
            && view.image.broker(node.id).is_some_and(has_protocol)
    };
    let running_nodes: Vec<_> = brokers.nodes().filter(is_running).collect();
    match running_nodes.len() {
        0 => stand_in_for_controller(view, brokers).or_else(|| controller_node(view)),
        1 => Some(running_nodes[0].clone()),
        count => Some(running_nodes[(view.random)().below(count)].clone()),
    }
}

/// An unfenced stand-in through which the caller reaches a controller, preferably the active one. A node that is added
/// instead would count as a broker, for example when a program chooses its replication factor.
fn stand_in_for_controller(
    view: &ReadContext<'_>,
    brokers: &ReachableBrokers,
) -> Option<AdvertisedNode> {
    // A listener on all interfaces also has a loopback address, but not for a client on another host.
    let is_local_caller =
        view.caller.local_addr.is_none_or(|it| it.ip().to_canonical().is_loopback())
            || own_address(view).is_some_and(|(host, _)| is_loopback(&host));
    let stand_ins = brokers.nodes().filter_map(|node| {
        let broker = view.image.broker(node.id).filter(|it| view.image.is_sessionless(it.id))?;
        let (controller, listener) = controller_at_address(view, broker)?;
        let is_usable = !node.fenced
            && listener.name == view.caller.listener
            && (is_local_caller || !is_loopback(&node.host));
        is_usable.then_some((node, controller))
    });
    let nearest = stand_ins.min_by_key(|(_, controller)| view.quorum.leader != Some(*controller));
    nearest.map(|(node, _)| node.clone())
}

/// The active controller, if one is known and has an address.
pub(crate) fn controller_node(view: &ReadContext<'_>) -> Option<AdvertisedNode> {
    let leader = view.quorum.leader?;
    let (host, port) = if view.quorum.leads() {
        own_address(view).or_else(|| voter_address(view, leader))?
    } else {
        voter_address(view, leader)?
    };
    Some(AdvertisedNode { id: leader, host, port, rack: None, fenced: false })
}

/// The address of this node: the advertised one, or the one that the caller connected to.
pub fn own_address(view: &ReadContext<'_>) -> Option<(String, u16)> {
    let advertised_address =
        select_endpoint(&view.settings.advertised_listeners, &view.caller.listener);
    let connection_address = || {
        let local_addr = view.caller.local_addr.filter(|address| !address.ip().is_unspecified())?;
        Some((local_addr.ip().to_canonical().to_string(), local_addr.port()))
    };
    let bound_address = || select_endpoint(&view.settings.listeners, &view.caller.listener);
    advertised_address.or_else(connection_address).or_else(bound_address)
}

/// The address of this voter in the voter set.
pub fn voter_address(view: &ReadContext<'_>, id: BrokerId) -> Option<(String, u16)> {
    let voter = view.quorum.voters.iter().find(|voter| voter.id == id)?;
    select_endpoint(&voter.endpoints, &view.caller.listener)
}

/// The endpoint of this listener name, or else the first one; none with a wildcard host.
fn select_endpoint(endpoints: &[Endpoint], listener: &str) -> Option<(String, u16)> {
    let mut usable =
        endpoints.iter().filter(|endpoint| !endpoint.is_wildcard() && endpoint.port != 0);
    let endpoint =
        usable.clone().find(|endpoint| endpoint.name == listener).or_else(|| usable.next())?;
    Some((endpoint.host.clone(), endpoint.port))
}
