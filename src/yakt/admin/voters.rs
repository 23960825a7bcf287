//! Adds and removes voters, and unregisters controllers, with the requests of `kafka-metadata-quorum`.

use std::time::Duration;

use anyhow::{Context, Result};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{AddRaftVoterRequest, RemoveRaftVoterRequest};
use kafka_protocol::protocol::StrBytes;

use crate::client::bootstrap_controllers::BootstrapControllers;
use crate::client::kafka_client::HostAndPort;
use crate::client::kafka_client::KafkaClient;
use crate::client::leader_search::LeaderAnswer;
use crate::client::quorum_description::{QuorumDescription, describe_quorum};
use crate::controller::mailbox::read_only_controller::write_refusal;
use crate::format::meta_properties::MetaProperties;
use crate::quorum;
use kafka_protocol::messages::UnregisterControllerRequest;
use yakt_core::base::ids::{BrokerId, Uuid, Voter};
use yakt_core::base::refusal::{self, Refusal};
use yakt_core::settings::NodeIdentity;
use yakt_core::settings::Settings;

/// A change of the controllers of a quorum.
pub(crate) enum ControllerChange {
    AddVoter(Box<AddRaftVoterRequest>),
    RemoveVoter(BrokerId),
    /// Removes a node with this directory that is being added, and has no vote yet.
    CancelAddition(BrokerId, Uuid),
    Unregister(BrokerId),
}

/// The result of one attempt at a change.
pub(crate) enum ChangeOutcome {
    Done,
    /// A later attempt can succeed. This is the reason why this one did not.
    Pending(String),
    Refused(Refusal),
}

/// The active controller, and its description of the quorum.
pub(crate) struct ActiveQuorum {
    pub(crate) cluster_id: String,
    pub(crate) description: QuorumDescription,
    leader_address: HostAndPort,
}

impl ActiveQuorum {
    /// These controllers and all voters, on the listener at which the leader has answered. The given ones may leave the quorum.
    pub(crate) fn all_controllers(&self, given: &BootstrapControllers) -> BootstrapControllers {
        let endpoints = || self.description.voters.iter().flat_map(|voter| &voter.endpoints);
        let listener = endpoints().find(|it| it.port == self.leader_address.1).map(|it| &it.name);
        let voters = endpoints().filter(|it| Some(&it.name) == listener);
        let voters = voters.map(|it| (it.host.clone(), it.port));
        let mut controllers = given.clone();
        controllers.servers.extend(voters.filter(|it| !given.servers.contains(it)));
        controllers
    }

    pub(crate) async fn find(controllers: &BootstrapControllers) -> Result<Self> {
        let ask = async |client: &mut KafkaClient| {
            if client.is_apache_controller().await? {
                return Ok(LeaderAnswer::Final(None));
            }
            let (cluster_id, leader) = client.describe_cluster().await?;
            Ok(match describe_quorum(client).await? {
                Some(description) => LeaderAnswer::Final(Some((cluster_id, description))),
                None => LeaderAnswer::NotLeader(leader),
            })
        };
        let (leader, quorum) = controllers.find_leader(Duration::ZERO, ask).await?;
        let (cluster_id, description) = quorum.ok_or_else(write_refusal)?;
        Ok(Self { cluster_id, description, leader_address: leader.server })
    }

    pub(crate) fn voter(&self, id: BrokerId) -> Option<&Voter> {
        self.description.voters.iter().find(|voter| voter.id == id)
    }

    /// The directory of a node that replicates without a vote. The description does not say whether it is being added.
    pub(crate) fn observer_directory(&self, id: BrokerId) -> Option<Uuid> {
        let observers = &self.description.replicas[self.description.voters.len()..];
        observers.iter().find(|row| row.id == id).map(|row| row.directory_id)
    }

    fn request_to_remove(&self, id: BrokerId, directory_id: Uuid) -> RemoveRaftVoterRequest {
        // A configured voter that has never answered has no directory id. The request needs one, and any matches.
        let directory_id = if directory_id.is_nil() { Uuid::max() } else { directory_id };
        RemoveRaftVoterRequest::default()
            .with_cluster_id(Some(self.cluster_id.clone().into()))
            .with_voter_id(id.0)
            .with_voter_directory_id(directory_id)
    }

    /// Whether the node of this request is a voter, with its present directory.
    pub(crate) fn has_added(&self, request: &AddRaftVoterRequest) -> bool {
        let voter = self.voter(BrokerId(request.voter_id));
        voter.is_some_and(|voter| voter.directory_id == request.voter_directory_id)
    }
}

/// The request that adds the node of these settings, from its formatted directory.
pub(crate) fn request_to_add(settings: Settings) -> Result<AddRaftVoterRequest> {
    let directory = &settings.metadata_log_dir;
    let owner = MetaProperties::read(directory)?.with_context(|| {
        format!(
            "{} is not formatted: run this command on the host of the new controller, with its properties file, after it has started",
            directory.display()
        )
    })?;
    let MetaProperties { cluster_id, directory_id, .. } = owner;
    quorum::request_to_add_node(&Settings {
        identity: NodeIdentity { cluster_id, directory_id, ..settings.identity.clone() },
        ..settings
    })
}

/// Sends the change to the leader, unless it has been made. So it can be repeated after any failure.
pub(crate) async fn attempt_change(
    controllers: &BootstrapControllers,
    change: &ControllerChange,
) -> Result<ChangeOutcome> {
    let quorum = ActiveQuorum::find(controllers).await?;
    let mut leader = KafkaClient::connect(&controllers.security, &quorum.leader_address).await?;
    let (code, message) = match change {
        ControllerChange::AddVoter(request) if quorum.has_added(request) => (0, None),
        ControllerChange::AddVoter(request) => {
            let response = leader.send(0, &**request).await?;
            // The description has only committed voters.
            let voter = quorum.voter(BrokerId(request.voter_id));
            if response.error_code == ResponseError::DuplicateVoter.code() && voter.is_none() {
                return Ok(ChangeOutcome::Pending("The change is not committed yet".to_owned()));
            }
            (response.error_code, response.error_message)
        }
        ControllerChange::RemoveVoter(id) => {
            // The next command needs a leader.
            let when_removed = if *id == quorum.description.leader {
                ChangeOutcome::Pending(format!("Controller {} hands over its leadership", id.0))
            } else {
                ChangeOutcome::Done
            };
            let Some(voter) = quorum.voter(*id) else { return Ok(when_removed) };
            let response =
                leader.send(0, &quorum.request_to_remove(*id, voter.directory_id)).await?;
            if response.error_code == 0 {
                return Ok(when_removed);
            }
            (response.error_code, response.error_message)
        }
        ControllerChange::CancelAddition(id, directory_id) => {
            let response = leader.send(0, &quorum.request_to_remove(*id, *directory_id)).await?;
            if response.error_code == ResponseError::VoterNotFound.code() {
                return Ok(ChangeOutcome::Refused(refusal::voter_not_found(*id)));
            }
            (response.error_code, response.error_message)
        }
        ControllerChange::Unregister(id) => {
            let request = UnregisterControllerRequest::default().with_controller_id(id.0);
            let response = leader.send(0, &request).await?;
            (response.error_code, response.error_message)
        }
    };
    Ok(outcome_of_response(code, message))
}

fn outcome_of_response(code: i16, message: Option<StrBytes>) -> ChangeOutcome {
    use ResponseError::{NotController, NotLeaderOrFollower, RequestTimedOut, VoterNotFound};
    let error = ResponseError::try_from_code(code);
    let Some(error) = error.filter(|error| *error != ResponseError::ControllerIdNotRegistered)
    else {
        return ChangeOutcome::Done;
    };
    let message = message.filter(|text| !text.is_empty());
    let text = message.map_or_else(|| format!("{error:?}"), |text| text.to_string());
    match error {
        RequestTimedOut | NotLeaderOrFollower | NotController | VoterNotFound => {
            ChangeOutcome::Pending(text)
        }
        _ => ChangeOutcome::Refused(Refusal::new(error, text)),
    }
}
