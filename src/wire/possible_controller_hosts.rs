//! The endpoints of the other voters, which decide whether a client can be a controller of this quorum.

use crate::feed::PublishedState;
use crate::ids::Endpoint;
use crate::settings::Settings;

/// Where the other controllers are. Of `controller.quorum.bootstrap.servers` none counts once a voter is known: one may be
/// a load balancer, which every client can come from.
pub(super) struct VoterEndpoints {
    pub(super) known: Vec<Vec<Endpoint>>,
    /// The configured controllers, as long as this node knows no voter. They may only add it to their quorum.
    pub(super) bootstrap_servers: Vec<Vec<Endpoint>>,
}

impl VoterEndpoints {
    /// The hosts of all of them.
    pub(super) fn hosts(&self) -> impl Iterator<Item = &str> {
        self.known.iter().chain(&self.bootstrap_servers).flatten().map(|endpoint| &*endpoint.host)
    }

    pub(super) fn new(published: &PublishedState, settings: &Settings) -> Self {
        let committed = &published.quorum.voters;
        let is_empty = committed.is_empty();
        let voters = if is_empty { &settings.initial_voters } else { &**committed };
        let others = voters.iter().filter(|voter| voter.id != settings.node_id);
        let mut known: Vec<Vec<Endpoint>> = others.map(|voter| voter.endpoints.clone()).collect();
        let endpoints = |host: &String, port: u16| {
            vec![Endpoint { name: String::new(), host: host.clone(), port }]
        };
        let configured = settings.controller_quorum_voters.iter();
        let configured = configured.filter(|(id, ..)| *id != settings.node_id);
        known.extend(configured.map(|(_, host, port)| endpoints(host, *port)));
        let is_joining = is_empty && (known.is_empty() || settings.log_was_lost);
        let servers = settings.controller_quorum_bootstrap_servers.iter().filter(|_| is_joining);
        Self {
            known,
            bootstrap_servers: servers.map(|(host, port)| endpoints(host, *port)).collect(),
        }
    }
}
