//! The endpoints of the other voters, which decide whether a client can be a controller of this quorum.

use crate::feed::PublishedState;
use yakt_core::base::ids::Endpoint;
use yakt_core::settings::Settings;

/// Where the other controllers are. Of `controller.quorum.bootstrap.servers` none counts once a voter is known: one may be
/// a load balancer, which every client can come from.
pub(super) struct VoterEndpoints {
    pub(super) known_controllers: Vec<Vec<Endpoint>>,
    /// The configured controllers, as long as this node knows no voter. They may only add it to their quorum.
    pub(super) bootstrap_servers: Vec<Vec<Endpoint>>,
}

impl VoterEndpoints {
    /// The hosts of all of them.
    pub(super) fn hosts(&self) -> impl Iterator<Item = &str> {
        self.known_controllers
            .iter()
            .chain(&self.bootstrap_servers)
            .flatten()
            .map(|endpoint| &*endpoint.host)
    }

    pub(super) fn new(published_state: &PublishedState, settings: &Settings) -> Self {
        let committed_voters = &published_state.quorum.voters;
        let is_empty = committed_voters.is_empty();
        let voters = if is_empty { &settings.identity.initial_voters } else { &**committed_voters };
        let other_voters = voters.iter().filter(|voter| voter.id != settings.node_id);
        let mut known_controllers: Vec<Vec<Endpoint>> =
            other_voters.map(|voter| voter.endpoints.clone()).collect();
        let endpoints = |host: &String, port: u16| {
            vec![Endpoint { name: String::new(), host: host.clone(), port }]
        };
        let configured_voters = settings.controller_quorum_voters.iter();
        let configured_voters = configured_voters.filter(|(id, ..)| *id != settings.node_id);
        known_controllers.extend(configured_voters.map(|(_, host, port)| endpoints(host, *port)));
        let is_joining =
            is_empty && (known_controllers.is_empty() || settings.identity.log_was_lost);
        let servers = settings.controller_quorum_bootstrap_servers.iter().filter(|_| is_joining);
        Self {
            known_controllers,
            bootstrap_servers: servers.map(|(host, port)| endpoints(host, *port)).collect(),
        }
    }
}
