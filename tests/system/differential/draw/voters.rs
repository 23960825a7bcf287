//! Generates `AddRaftVoter`, `RemoveRaftVoter` and `UpdateRaftVoter`. The only voter of a run is never removed, so only
//! the errors of the first two are compared.

use anyhow::Result;
use kafka_protocol::messages::update_raft_voter_request::KRaftVersionFeature;
use kafka_protocol::messages::{
    AddRaftVoterRequest, RemoveRaftVoterRequest, UpdateRaftVoterRequest,
    add_raft_voter_request as added, update_raft_voter_request as updated,
};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::{Generator, str_bytes};
use crate::encoded_request::EncodedRequest;

/// The listener that every voter must have, and one that nobody has.
const LISTENERS: [&str; 2] = ["CONTROLLER", "OTHER"];
/// Nobody listens on this port: a voter there cannot be reached.
const CLOSED_PORT: u16 = 1;

/// AddRaftVoter for an unreachable node: both subjects wait for seconds.
pub(crate) fn add_unreachable_voter(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let request = AddRaftVoterRequest::default()
        .with_cluster_id(Some(str_bytes(generator.cluster_id)))
        .with_voter_id(3001)
        .with_voter_directory_id(generator.random_uuid())
        .with_listeners(vec![voter_listener(LISTENERS[0])]);
    EncodedRequest::new(&request, 0)
}

fn voter_listener(name: &str) -> added::Listener {
    added::Listener::default()
        .with_name(str_bytes(name))
        .with_host(str_bytes("localhost"))
        .with_port(CLOSED_PORT)
}

/// AddRaftVoter.
pub(crate) fn draw_add_voter(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let mut request = AddRaftVoterRequest::default()
        .with_cluster_id(cluster_id(generator))
        .with_timeout_ms(generator.timeout_ms())
        .with_voter_id(generator.pick_one(&[3000, 3000, 3001, -1]))
        .with_voter_directory_id(directory_id(generator))
        .with_listeners(
            generator.pick_several(|generator| voter_listener(generator.pick_one(&LISTENERS))),
        );
    // Waiting for an unreachable node takes seconds, so this case is rare.
    if request.voter_id == 3001 && !generator.percent_chance(10) {
        request.listeners.retain(|listener| listener.name == *"OTHER");
    }
    EncodedRequest::new(&request, 0)
}

/// RemoveRaftVoter.
pub(crate) fn draw_remove_voter(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let request = RemoveRaftVoterRequest::default()
        .with_cluster_id(cluster_id(generator))
        .with_voter_id(generator.pick_one(&[3000, 3000, 3001, -1]))
        .with_voter_directory_id(directory_id(generator));
    EncodedRequest::new(&request, 0)
}

/// UpdateRaftVoter, never with the voter's own directory: Kafka's controller exits if the leader receives an update for
/// itself.
pub(crate) fn draw_update_voter(generator: &mut Generator<'_>) -> Result<EncodedRequest> {
    let voters = generator.image.features().voters();
    let endpoints = voters.iter().flat_map(|voter| &voter.endpoints);
    let endpoints = endpoints.map(|endpoint| {
        updated::Listener::default()
            .with_name(str_bytes(&endpoint.name))
            .with_host(str_bytes(&endpoint.host))
            .with_port(endpoint.port)
    });
    let mut listeners: Vec<updated::Listener> = endpoints.collect();
    if generator.percent_chance(10) {
        listeners.clear();
    }
    let (min_version, max_version) =
        generator.pick_one(&[(0, 1), (0, 1), (1, 1), (0, 0), (2, 3), (1, 0), (-1, 1)]);
    let range = KRaftVersionFeature::default()
        .with_min_supported_version(min_version)
        .with_max_supported_version(max_version);
    let epoch = generator.image.last_epoch();
    let request = UpdateRaftVoterRequest::default()
        .with_cluster_id(cluster_id(generator))
        .with_current_leader_epoch(if generator.percent_chance(15) {
            generator.pick_one(&[epoch - 1, epoch + 1_000])
        } else {
            epoch
        })
        .with_voter_id(generator.pick_one(&[3000, 3000, 3000, 3000, 3001, -1]))
        .with_voter_directory_id(if generator.percent_chance(20) {
            Uuid::nil()
        } else {
            generator.random_uuid()
        })
        .with_listeners(listeners)
        .with_k_raft_version_feature(range);
    EncodedRequest::new(&request, 0)
}

/// Mostly this cluster's, or none, which is any.
fn cluster_id(generator: &mut Generator<'_>) -> Option<StrBytes> {
    match generator.random_below(10) {
        0 => Some(str_bytes("another")),
        1 | 2 => None,
        _ => Some(str_bytes(generator.cluster_id)),
    }
}

/// Mostly that of the voter.
fn directory_id(generator: &mut Generator<'_>) -> Uuid {
    let voter = generator.image.features().voters().first();
    let voter_directory = voter.map_or(Uuid::nil(), |voter| voter.directory_id);
    let other_id = generator.random_uuid();
    generator.pick_one(&[voter_directory, voter_directory, voter_directory, other_id, Uuid::nil()])
}
