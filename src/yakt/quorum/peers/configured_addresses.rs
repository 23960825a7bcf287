//! The addresses of this node and of the configured voters.

use std::collections::BTreeMap;

use crate::quorum::openraft_types::{Member, raft_node_id};
use crate::system::sockets::host_name;
use yakt_core::base::ids::{BrokerId, Endpoint};
use yakt_core::settings::Settings;
use yakt_core::settings::listeners::LOCALHOST;

/// This node as a member, with its advertised listeners, otherwise with its address in
/// `controller.quorum.voters`, otherwise with its listeners. A wildcard address is replaced by the host that
/// the quorum knows, if an operator set it, otherwise by the current host name. `None` if none of these has a
/// port that others can use.
pub(crate) fn local_member(
    settings: &Settings,
    registered_member: Option<&Member>,
) -> Option<Member> {
    let directory_id = settings.identity.directory_id;
    let configured_voters = settings.controller_quorum_voters.iter();
    let mut configured_voters = configured_voters.filter(|(id, ..)| *id == settings.node_id);
    if settings.advertised_listeners.is_empty()
        && let Some((_, host, port)) = configured_voters.next()
    {
        let name = listener_name_for_port(settings, *port);
        // Brokers look the leader up by the name of their listener. Controllers prefer the first, so it must be the voter's.
        let is_first = settings.controller_listener_names.first() == Some(&name);
        let endpoints = vec![Endpoint { name, host: host.clone(), port: *port }];
        let endpoints = if is_first { all_endpoints(settings, endpoints) } else { endpoints };
        return Some(Member { directory_id, endpoints });
    }
    let listeners = settings.advertised_listeners.iter().chain(&settings.listeners);
    let names = settings.controller_listener_names.iter();
    let controller_listeners =
        names.filter_map(|name| listeners.clone().find(|listener| listener.name == *name));
    let resolve_wildcard = |endpoint: &Endpoint| {
        let registered_endpoint = registered_member.and_then(|registered_endpoint| {
            registered_endpoint.endpoints.iter().find(|candidate| candidate.name == endpoint.name)
        });
        // Only here, because a slow name server delays the lookup.
        let host =
            resolve_wildcard_host(registered_endpoint, &settings.identity.host_names, host_name());
        Endpoint { host: host.to_owned(), ..endpoint.clone() }
    };
    let reachable_listeners = controller_listeners.filter(|endpoint| endpoint.port != 0);
    let endpoints: Vec<_> = reachable_listeners
        .map(
            |endpoint| {
                if endpoint.is_wildcard() { resolve_wildcard(endpoint) } else { endpoint.clone() }
            },
        )
        .collect();
    (!endpoints.is_empty()).then_some(Member { directory_id, endpoints })
}

/// These endpoints, then this node's other controller listeners, which `controller.quorum.voters` does
/// not name. A wildcard address is replaced by the host of the first.
pub(crate) fn all_endpoints(settings: &Settings, mut endpoints: Vec<Endpoint>) -> Vec<Endpoint> {
    let Some(local_host) = endpoints.first().map(|endpoint| endpoint.host.clone()) else {
        return endpoints;
    };
    for listener in settings.listeners.iter().filter(|listener| listener.port != 0) {
        if endpoints.iter().all(|endpoint| endpoint.name != listener.name) {
            let host = if listener.is_wildcard() { &local_host } else { &listener.host };
            endpoints.push(Endpoint { host: host.clone(), ..listener.clone() });
        }
    }
    endpoints
}

/// The host for a wildcard address that the quorum knows as `registered_endpoint`, on a machine that had these names
/// `previous_names`.
fn resolve_wildcard_host<'a>(
    registered_endpoint: Option<&'a Endpoint>,
    previous_names: &[String],
    current_name: &'a str,
) -> &'a str {
    let registered_host = registered_endpoint
        .filter(|endpoint| !endpoint.is_wildcard())
        .map(|endpoint| &endpoint.host);
    // If no name server answers while the node starts, its current name is unknown.
    let is_still_valid = |host: &&String| {
        current_name == LOCALHOST || *host != LOCALHOST && !previous_names.contains(host)
    };
    registered_host.filter(is_still_valid).map_or(current_name, String::as_str)
}

/// The voters of `controller.quorum.voters`, which does not contain directory ids.
pub(crate) fn configured_members(settings: &Settings) -> BTreeMap<u64, Member> {
    let configured_voters = settings.controller_quorum_voters.iter();
    let member = |(id, host, port): &(BrokerId, String, u16)| {
        let name = listener_name_for_port(settings, *port);
        let endpoint = Endpoint { name, host: host.clone(), port: *port };
        (raft_node_id(*id), Member { endpoints: vec![endpoint], ..Member::default() })
    };
    configured_voters.map(member).collect()
}

/// The endpoints that this node and the other configured voters will have in the log, if all have the same listeners.
pub(crate) fn configured_voter_endpoints(settings: &Settings) -> Vec<Vec<Endpoint>> {
    let own = local_member(settings, None).map(|member| member.endpoints).unwrap_or_default();
    let others =
        settings.controller_quorum_voters.iter().filter(|(id, ..)| *id != settings.node_id);
    let others = others.map(|(_, host, port)| {
        let name = listener_name_for_port(settings, *port);
        let at_host = |endpoint: &Endpoint| Endpoint {
            name: endpoint.name.clone(),
            host: host.clone(),
            port: if endpoint.name == name { *port } else { endpoint.port },
        };
        own.iter().map(at_host).collect()
    });
    std::iter::once(own.clone()).chain(others).collect()
}

/// The name of the listener that a port in `controller.quorum.voters` belongs to. It is looked up in this
/// node's own listeners, because all nodes have similar configurations. If the port is mapped to another one,
/// it is the first listener.
fn listener_name_for_port(settings: &Settings, port: u16) -> String {
    let own_listener = settings.listeners.iter().find(|listener| listener.port == port);
    let name = own_listener
        .map(|listener| &listener.name)
        .or_else(|| settings.controller_listener_names.first());
    name.cloned().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn configured_voter_has_all_its_listeners() {
        let listener = |name: &str, port| Endpoint { name: name.into(), host: "".into(), port };
        let settings = Settings {
            controller_quorum_voters: vec![(Settings::default().node_id, "c1".into(), 9094)],
            controller_listener_names: vec!["NEW".into(), "OLD".into()],
            listeners: vec![listener("OLD", 9093), listener("NEW", 9094)],
            ..Settings::default()
        };
        let at_host = |name, port| Endpoint { host: "c1".into(), ..listener(name, port) };
        let endpoints = local_member(&settings, None).unwrap().endpoints;
        assert_eq!(endpoints, [at_host("NEW", 9094), at_host("OLD", 9093)]);
    }

    #[test]
    fn wildcard_address_resolves_to_host_name() {
        let listener = |host: &str, port| Endpoint {
            name: "CONTROLLER".to_owned(),
            host: host.to_owned(),
            port,
        };
        let advertised_host = |listeners, advertised_listeners| {
            let settings = Settings { listeners, advertised_listeners, ..Settings::default() };
            local_member(&settings, None).map(|own_member| own_member.endpoints[0].host.clone())
        };
        for wildcard in ["", "0.0.0.0", "::"] {
            assert_eq!(
                advertised_host(vec![listener(wildcard, 9093)], vec![]).unwrap(),
                host_name()
            );
            let advertised_endpoints = vec![listener("yakt.example", 9093)];
            assert_eq!(
                advertised_host(vec![listener(wildcard, 9093)], advertised_endpoints).unwrap(),
                "yakt.example"
            );
        }
        assert_eq!(advertised_host(vec![listener("10.0.0.1", 9093)], vec![]).unwrap(), "10.0.0.1");
        assert_eq!(advertised_host(vec![listener("", 0)], vec![]), None);

        let settings = Settings { listeners: vec![listener("", 9093)], ..Settings::default() };
        let registered_member =
            Member { endpoints: vec![listener("10.0.0.1", 9093)], ..Member::default() };
        assert_eq!(
            local_member(&settings, Some(&registered_member)).unwrap().endpoints,
            registered_member.endpoints
        );
        let resolve = |current_name: &str, host| {
            let registered_endpoint = listener(host, 9093);
            resolve_wildcard_host(Some(&registered_endpoint), &["a1b2c3".to_owned()], current_name)
                .to_owned()
        };
        assert_eq!(resolve("d4e5f6", "10.0.0.1"), "10.0.0.1", "a guess replaces no given address");
        assert_eq!(resolve("d4e5f6", "a1b2c3"), "d4e5f6", "its machine was renamed");
        assert_eq!(resolve(LOCALHOST, "a1b2c3"), "a1b2c3", "nobody says that it was");
        assert_eq!(resolve("d4e5f6", LOCALHOST), "d4e5f6");
        assert_eq!(resolve("d4e5f6", "0.0.0.0"), "d4e5f6");
    }
}
