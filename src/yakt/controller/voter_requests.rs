//! AddRaftVoter (80), RemoveRaftVoter (81) and UpdateRaftVoter (82): changes of the voter set.
//!
//! This file checks the request against the published state, in Kafka's order (`AddVoterHandler`,
//! `RemoveVoterHandler`, `UpdateVoterHandler`, 4.3.1). openraft changes the membership, through
//! [`RaftClient`]. One change runs at a time.

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::update_raft_voter_response::CurrentLeader;
use kafka_protocol::messages::{
    AddRaftVoterRequest, AddRaftVoterResponse, RemoveRaftVoterRequest, RemoveRaftVoterResponse,
    UpdateRaftVoterRequest, UpdateRaftVoterResponse,
};

use super::RaftClient;
use crate::feed::PublishedState;
use yakt_core::api::message;
use yakt_core::base::ids::{BrokerId, ENDPOINTS_MAX, Endpoint, Epoch, Uuid, Voter};
use yakt_core::base::refusal::{self, Refusal};
use yakt_core::base::text::normalization;
use yakt_core::settings::Settings;

/// The context for requests that change the voter set.
pub(crate) struct VoterRequests<'a> {
    /// The state for the checks.
    pub published: &'a PublishedState,
    /// This node's configuration: cluster id, the name of the default listener.
    pub settings: &'a Settings,
    /// Carries out the change.
    pub propose: &'a dyn RaftClient,
}

impl VoterRequests<'_> {
    /// Makes an observer a voter.
    pub(crate) async fn add(&self, request: &AddRaftVoterRequest) -> AddRaftVoterResponse {
        let result = match self.validate_add_voter(request) {
            Ok(voter) => self.propose.add_voter(voter).await,
            Err(refusal) => Err(refusal),
        };
        let response = AddRaftVoterResponse::default();
        match result {
            Ok(()) => response,
            Err(refusal) => {
                response.with_error_code(refusal.code()).with_error_message(message(&refusal))
            }
        }
    }

    /// Removes a voter or a learner. [`RaftClient`] checks whether it is a member and can be removed, because
    /// the published state does not contain learners.
    pub(crate) async fn remove(&self, request: &RemoveRaftVoterRequest) -> RemoveRaftVoterResponse {
        let id = BrokerId(request.voter_id);
        let directory_id = request.voter_directory_id;
        let result =
            match self.validate_remove_voter(request.cluster_id.as_deref(), id, directory_id) {
                Ok(()) => self.propose.remove_voter(id, directory_id).await,
                Err(refusal) => Err(refusal),
            };
        let response = RemoveRaftVoterResponse::default();
        match result {
            Ok(()) => response,
            Err(refusal) => {
                response.with_error_code(refusal.code()).with_error_message(message(&refusal))
            }
        }
    }

    /// Replaces a voter's listeners.
    pub(crate) async fn update(&self, request: &UpdateRaftVoterRequest) -> UpdateRaftVoterResponse {
        let result = match self.validate_update_voter(request) {
            Ok(voter) => self.propose.update_voter(voter).await,
            Err(refusal) => Err(refusal),
        };
        let code = result.map_or_else(|refusal| refusal.code(), |()| 0);
        let response = UpdateRaftVoterResponse::default().with_error_code(code);
        let quorum = &self.published.quorum;
        let mut leader = CurrentLeader::default()
            .with_leader_id(quorum.leader.unwrap_or(BrokerId(-1)))
            .with_leader_epoch(quorum.epoch);
        if let Some(endpoint) = quorum.leader_voter().and_then(|voter| voter.endpoints.first()) {
            leader =
                leader.with_host(endpoint.host.clone().into()).with_port(i32::from(endpoint.port));
        }
        response.with_current_leader(leader)
    }

    fn validate_add_voter(&self, request: &AddRaftVoterRequest) -> Result<Voter, Refusal> {
        self.check_cluster_id(request.cluster_id.as_deref())?;
        self.check_leader()?;
        let id = BrokerId(request.voter_id);
        check_voter_key(id, request.voter_directory_id)?;
        let endpoints = request.listeners.iter().map(|listener| Endpoint {
            name: listener.name.to_string(),
            host: listener.host.to_string(),
            port: listener.port,
        });
        let endpoints = self.with_default_listener_first(endpoints.collect())?;
        self.check_ready()?;
        // Stricter than Kafka: a broker with the same id as the leader would end its process.
        if self.published.image.broker(id).is_some() {
            return Err(invalid_voter_error(
                "a broker is registered with the same id; each node needs its own",
            ));
        }
        Ok(Voter { id, directory_id: request.voter_directory_id, endpoints })
    }

    fn validate_remove_voter(
        &self,
        cluster_id: Option<&str>,
        id: BrokerId,
        directory_id: Uuid,
    ) -> Result<(), Refusal> {
        self.check_cluster_id(cluster_id)?;
        self.check_leader()?;
        check_voter_key(id, directory_id)?;
        self.check_ready()
    }

    fn validate_update_voter(&self, request: &UpdateRaftVoterRequest) -> Result<Voter, Refusal> {
        self.check_cluster_id(request.cluster_id.as_deref())?;
        self.check_epoch(request.current_leader_epoch)?;
        self.check_leader()?;
        check_voter_key(request.voter_id.into(), request.voter_directory_id)?;
        let endpoints = request.listeners.iter().map(|listener| Endpoint {
            name: listener.name.to_string(),
            host: listener.host.to_string(),
            port: listener.port,
        });
        let endpoints = self.with_default_listener_first(endpoints.collect())?;
        let range = &request.k_raft_version_feature;
        let min_version = range.min_supported_version;
        let max_version = range.max_supported_version;
        if min_version < 0 || max_version < min_version {
            return Err(invalid_voter_error("its supported range of kraft.version is invalid"));
        }
        self.check_ready()?;
        let finalized_version = self.published.image.features().kraft_version();
        if !(min_version..=max_version).contains(&finalized_version) {
            return Err(invalid_voter_error("it does not support the finalized kraft.version"));
        }
        let voter = Voter {
            id: request.voter_id.into(),
            directory_id: request.voter_directory_id,
            endpoints,
        };
        let voters = &self.published.quorum.voters;
        if voters.iter().any(|old_voter| {
            old_voter.id == voter.id && old_voter.directory_id == voter.directory_id
        }) {
            Ok(voter)
        } else {
            Err(refusal::voter_not_found(voter.id))
        }
    }

    fn check_cluster_id(&self, requested_id: Option<&str>) -> Result<(), Refusal> {
        match requested_id {
            Some(id) if !normalization::is_same(id, &self.settings.identity.cluster_id) => {
                Err(refusal::inconsistent_cluster_id(&self.settings.identity.cluster_id, id))
            }
            _ => Ok(()),
        }
    }

    fn check_leader(&self) -> Result<(), Refusal> {
        let quorum = &self.published.quorum;
        if quorum.leads() {
            return Ok(());
        }
        Err(refusal::not_leader(quorum.leader))
    }

    fn check_epoch(&self, requested_epoch: Epoch) -> Result<(), Refusal> {
        let epoch = self.published.quorum.epoch;
        match requested_epoch.cmp(&epoch) {
            std::cmp::Ordering::Less => Err(Refusal::new(
                ResponseError::FencedLeaderEpoch,
                format!("Epoch {requested_epoch} is over; the quorum is in epoch {epoch}."),
            )),
            std::cmp::Ordering::Greater => Err(Refusal::new(
                ResponseError::UnknownLeaderEpoch,
                format!(
                    "Epoch {requested_epoch} is not known here; the quorum is in epoch {epoch}."
                ),
            )),
            std::cmp::Ordering::Equal => Ok(()),
        }
    }

    /// Whether the leader has passed its barrier and the log contains the voter set.
    fn check_ready(&self) -> Result<(), Refusal> {
        let PublishedState { quorum, image, .. } = self.published;
        if !quorum.active || image.features().voters() != &quorum.voters {
            return Err(refusal::voters_not_ready());
        }
        Ok(())
    }

    /// The default listener must be among the endpoints, because all nodes use it. It goes first.
    fn with_default_listener_first(
        &self,
        mut endpoints: Vec<Endpoint>,
    ) -> Result<Vec<Endpoint>, Refusal> {
        let names = &self.settings.controller_listener_names;
        let default = names.first().map_or("CONTROLLER", String::as_str);
        let index =
            endpoints.iter().position(|endpoint| endpoint.name.eq_ignore_ascii_case(default));
        let Some(index) = index else {
            return Err(invalid_voter_error("it has no endpoint for the default listener"));
        };
        if endpoints.len() > ENDPOINTS_MAX {
            return Err(invalid_voter_error("it has more than 16 endpoints"));
        }
        endpoints.iter_mut().for_each(|endpoint| endpoint.name.make_ascii_uppercase());
        endpoints.swap(0, index);
        Ok(endpoints)
    }
}

fn check_voter_key(id: BrokerId, directory_id: Uuid) -> Result<(), Refusal> {
    if id.0 < 0 || directory_id.is_nil() {
        return Err(invalid_voter_error("it needs an id and a directory id"));
    }
    Ok(())
}

/// The error for an invalid voter.
fn invalid_voter_error(reason: &str) -> Refusal {
    refusal::invalid_request(format!("Invalid voter: {reason}."))
}

#[cfg(test)]
mod tests;
