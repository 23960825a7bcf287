//! Checks before a migration from Apache's controllers: what prevents it, and what the operator should know.

use super::{KafkaQuorumCopies, supported_clusters};
use crate::settings::Settings;
use crate::sockets::is_this_machine;

/// Messages for the operator.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MigrationFindings {
    /// Controllers that are running, and have to be stopped first.
    pub running: Vec<String>,
    /// Reasons that prevent the migration.
    pub obstacles: Vec<String>,
    /// Consequences that the operator may not expect.
    pub warnings: Vec<String>,
}

/// Compares the copies that were found with the settings of the new node. Blocks.
pub fn check_migration(found: &KafkaQuorumCopies, settings: &Settings) -> MigrationFindings {
    let running = found.copies.iter().filter(|it| it.unused.is_none() && !found.is_brokers(it));
    let running = running
        .map(|copy| format!("{} runs on {}", found.owner_name(copy), copy.directory.display()));
    MigrationFindings {
        running: running.collect(),
        obstacles: [too_few(found), has_brokers_id(found, settings), listener(found, settings)]
            .into_iter()
            .flatten()
            .chain(supported_clusters::obstacles(found))
            .collect(),
        warnings: [addresses(found, settings), rights(found, settings), tokens(found, settings)]
            .into_iter()
            .flatten()
            .collect(),
    }
}

/// Without the copies of a majority it is unknown what was committed.
fn too_few(found: &KafkaQuorumCopies) -> Option<String> {
    let voters = found.voters();
    if voters.is_empty() && !found.is_complete {
        return Some(
            "the voters are unknown: no directory has a quorum-state that names them".to_owned(),
        );
    }
    let is_voter = |id| voters.contains(id);
    let here =
        found.copies.iter().map(|copy| &copy.owner.node_id).filter(|id| is_voter(id)).count();
    let needed = voters.len() / 2 + 1;
    let names = || crate::ids::listed(voters.iter().copied());
    (here < needed && !found.is_complete).then(|| {
        format!(
            "the voters are {}, and {here} of their directories are named: {needed} are needed to find all committed \
             records. If too many are lost permanently, use yakt recover",
            names()
        )
    })
}

/// A broker stops itself if the leader has the broker's own id.
fn has_brokers_id(found: &KafkaQuorumCopies, settings: &Settings) -> Option<String> {
    let id = settings.node_id;
    found.image.broker(id).map(|_| {
        format!("node.id={}: a broker has this id; give YAKt one that no broker has", id.0)
    })
}

/// Brokers find the leader's address by the name of its listener.
fn listener(found: &KafkaQuorumCopies, settings: &Settings) -> Option<String> {
    let known = found.image.features().voters();
    let name = known.first()?.endpoints.first().map(|endpoint| &endpoint.name)?;
    let own = &settings.controller_listener_names;
    let is_known = own.iter().any(|own| own.eq_ignore_ascii_case(name));
    (!is_known).then(|| {
        format!(
            "controller.listener.names={}: brokers expect the listener name {name} of the old controllers",
            own.join(",")
        )
    })
}

/// Brokers find controllers by the addresses in their own configuration, which no record holds. The addresses
/// of the old voters are among them.
fn addresses(found: &KafkaQuorumCopies, settings: &Settings) -> Option<String> {
    // Combined servers start again as brokers, with another configuration.
    if found.voters().iter().any(|id| found.image.broker(*id).is_some()) {
        return None;
    }
    let configured = settings.controller_quorum_voters.iter();
    let mut configured = configured.filter(|(id, ..)| *id == settings.node_id);
    let old: Vec<(&str, u16)> =
        found.controllers.iter().map(|(host, port)| (host.as_str(), *port)).collect();
    let own = settings.listeners.iter().chain(&settings.advertised_listeners);
    let own: Vec<(&str, u16)> = own.map(|it| (it.host.as_str(), it.port)).collect();
    let has_own_place = match old.as_slice() {
        // The old addresses are unknown. But a node that is configured with the id of an old voter also has
        // its address.
        [] => configured.next().is_some() && found.voters().contains(&settings.node_id),
        old => {
            old.iter().any(|(host, port)| {
                own.iter().any(|own| own.1 == *port && (own.0 == *host || is_this_machine(host)))
            }) || configured.any(|(_, host, port)| old.contains(&(host, *port)))
        }
    };
    let known = old.iter().map(|(host, port)| format!("{host}:{port}")).collect::<Vec<_>>();
    let known = match known.as_slice() {
        [] => String::new(),
        known => format!("; the old controllers were at {}", known.join(", ")),
    };
    (!has_own_place).then(|| {
        format!(
            "brokers reconnect without a restart only if this node has an address from their \
             controller.quorum.bootstrap.servers or controller.quorum.voters{known}"
        )
    })
}

fn rights(found: &KafkaQuorumCopies, settings: &Settings) -> Option<String> {
    let count = found.image.acl_count();
    (count > 0 && !settings.authorizer_is_set).then(|| {
        format!("the cluster has {count} ACLs, and authorizer.class.name is not set for this node")
    })
}

fn tokens(found: &KafkaQuorumCopies, settings: &Settings) -> Option<String> {
    let has_tokens = found.image.delegation_tokens().next().is_some();
    (has_tokens && settings.delegation_token_secret_key.is_none()).then(|| {
        "the cluster has delegation tokens, and delegation.token.secret.key is not set for this node"
            .to_owned()
    })
}
