//! Checks before a migration from Apache's controllers: what prevents it, and what the operator should know.

use super::log_follower::FOLLOWED_VOTERS_MIN;
use super::supported_clusters;
use crate::admin::log_files::kafka_quorum_copies::KafkaQuorumCopies;
use crate::client::quorum_description::QuorumDescription;
use crate::system::sockets::is_this_machine;
use yakt_core::base::ids::listed;
use yakt_core::image::Image;
use yakt_core::rules::access::omitted_authorizer;
use yakt_core::rules::brokers::kafka_3_9;
use yakt_core::settings::Settings;

/// Messages for the operator.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct MigrationFindings {
    /// Controllers that are running, and have to be stopped first.
    pub running: Vec<String>,
    /// Reasons that prevent the migration.
    pub obstacles: Vec<String>,
    /// Consequences that the operator may not expect.
    pub warnings: Vec<String>,
}

/// Compares the copies that were found with the settings of the new node. Blocks.
pub(crate) fn check_migration(
    copies: &KafkaQuorumCopies,
    settings: &Settings,
) -> MigrationFindings {
    let running_copies =
        copies.copies.iter().filter(|copy| copy.unused.is_none() && !copies.is_brokers(copy));
    let running_messages = running_copies
        .map(|copy| format!("{} runs on {}", copies.owner_name(copy), copy.directory.display()));
    MigrationFindings {
        running: running_messages.collect(),
        obstacles: [
            check_majority(copies),
            check_node_id(copies, settings),
            check_listener_name(copies, settings),
            omitted_authorizer::obstacle(settings, &copies.image),
        ]
        .into_iter()
        .flatten()
        .chain(supported_clusters::unsupported_reasons(copies))
        .collect(),
        warnings: [check_addresses(copies, settings), check_token_secret(copies, settings)]
            .into_iter()
            .flatten()
            .collect(),
    }
}

/// The findings for a running cluster. There are no settings of a new node yet, so the warnings say what they need.
pub(crate) fn check_observed_cluster(
    image: &Image,
    zookeeper_state: Option<i8>,
    quorum: &QuorumDescription,
) -> MigrationFindings {
    let voter_ids = quorum.voters.iter().map(|voter| voter.id);
    let combined_ids: Vec<_> = voter_ids.filter(|id| image.broker(*id).is_some()).collect();
    let warnings = [
        (!combined_ids.is_empty()).then(|| {
            format!("these controllers are brokers, too, and need `yakt split` and a restart: {}", listed(combined_ids))
        }),
        (quorum.voters.len() < FOLLOWED_VOTERS_MIN).then(|| {
            "take-over --follow needs three or more controllers: name their directories with --from".to_owned()
        }),
        (image.acl_count() > 0).then(|| "the cluster has ACLs, so YAKt needs authorizer.class.name".to_owned()),
        image.delegation_tokens().next().map(|_| {
            "the cluster has delegation tokens, so YAKt needs delegation.token.secret.key".to_owned()
        }),
        kafka_3_9::upgrade_warning(image),
    ];
    MigrationFindings {
        running: Vec::new(),
        obstacles: supported_clusters::unsupported_reasons_in_state(image, Ok(zookeeper_state)),
        warnings: warnings.into_iter().flatten().collect(),
    }
}

/// Without the copies of a majority it is unknown what was committed.
fn check_majority(copies: &KafkaQuorumCopies) -> Option<String> {
    let voters = copies.voters();
    if voters.is_empty() && !copies.is_complete {
        return Some(
            "the voters are unknown: no directory has a quorum-state that names them".to_owned(),
        );
    }
    let is_voter = |id| voters.contains(id);
    let copy_count =
        copies.copies.iter().map(|copy| &copy.owner.node_id).filter(|id| is_voter(id)).count();
    let majority_size = voters.len() / 2 + 1;
    let names = || listed(voters.iter().copied());
    (copy_count < majority_size && !copies.is_complete).then(|| {
        format!(
            "the voters are {}, and {copy_count} of their directories are named: {majority_size} are needed to find all committed \
             records. If too many are lost permanently, use yakt recover",
            names()
        )
    })
}

/// A broker stops itself if the leader has the broker's own id.
fn check_node_id(copies: &KafkaQuorumCopies, settings: &Settings) -> Option<String> {
    let id = settings.node_id;
    copies.image.broker(id).map(|_| {
        format!("node.id={}: a broker has this id; give YAKt one that no broker has", id.0)
    })
}

/// Brokers find the leader's address by the name of its listener.
fn check_listener_name(copies: &KafkaQuorumCopies, settings: &Settings) -> Option<String> {
    let known_voters = copies.image.features().voters();
    let name = known_voters.first()?.endpoints.first().map(|endpoint| &endpoint.name)?;
    let listener_names = &settings.controller_listener_names;
    let is_known = listener_names.iter().any(|listener| listener.eq_ignore_ascii_case(name));
    (!is_known).then(|| {
        format!(
            "controller.listener.names={}: brokers expect the listener name {name} of the old controllers",
            listener_names.join(",")
        )
    })
}

/// Brokers find controllers by the addresses in their own configuration, which no record holds. The addresses
/// of the old voters are among them.
fn check_addresses(copies: &KafkaQuorumCopies, settings: &Settings) -> Option<String> {
    // Combined servers start again as brokers, with another configuration.
    if copies.voters().iter().any(|id| copies.image.broker(*id).is_some()) {
        return None;
    }
    let configured_voters = settings.controller_quorum_voters.iter();
    let mut configured_voters = configured_voters.filter(|(id, ..)| *id == settings.node_id);
    let old_addresses: Vec<(&str, u16)> =
        copies.controllers.iter().map(|(host, port)| (host.as_str(), *port)).collect();
    let endpoints = settings.listeners.iter().chain(&settings.advertised_listeners);
    let endpoints: Vec<(&str, u16)> =
        endpoints.map(|endpoint| (endpoint.host.as_str(), endpoint.port)).collect();
    let has_old_address = match old_addresses.as_slice() {
        // The old addresses are unknown. But a node that is configured with the id of an old voter also has
        // its address.
        [] => configured_voters.next().is_some() && copies.voters().contains(&settings.node_id),
        old_addresses => {
            old_addresses.iter().any(|(host, port)| {
                endpoints.iter().any(|endpoint| {
                    endpoint.1 == *port && (endpoint.0 == *host || is_this_machine(host))
                })
            }) || configured_voters.any(|(_, host, port)| old_addresses.contains(&(host, *port)))
        }
    };
    let known =
        old_addresses.iter().map(|(host, port)| format!("{host}:{port}")).collect::<Vec<_>>();
    let known = match known.as_slice() {
        [] => String::new(),
        known => format!("; the old controllers were at {}", known.join(", ")),
    };
    (!has_old_address).then(|| {
        format!(
            "brokers reconnect without a restart only if this node has an address from their \
             controller.quorum.bootstrap.servers or controller.quorum.voters{known}"
        )
    })
}

fn check_token_secret(copies: &KafkaQuorumCopies, settings: &Settings) -> Option<String> {
    let has_tokens = copies.image.delegation_tokens().next().is_some();
    (has_tokens && settings.delegation_token_secret_key.is_none()).then(|| {
        "the cluster has delegation tokens, and delegation.token.secret.key is not set for this node"
            .to_owned()
    })
}
