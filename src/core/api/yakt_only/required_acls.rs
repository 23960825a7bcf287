//! The ACLs that these requests need: the same as for the corresponding Kafka requests.

use super::{
    MaintenanceRequest, MovesRequest, PolicyAction, PolicyRequest, SessionlessStatus, YaktRequest,
};
use crate::base::ids::ApiKey;
use crate::base::refusal::Refusal;
use crate::rules::ReadContext;
use crate::rules::access::authorize::{AclOperation, AclResource, RequestAuthorizer};
use crate::rules::access::omitted_authorizer;

/// Operations on the cluster, each with the Kafka API that needs it.
pub type ClusterPermissions = &'static [(ApiKey, AclOperation)];

/// What reports need.
pub const DESCRIBE_CLUSTER: ClusterPermissions =
    &[(ApiKey::DescribeCluster, AclOperation::Describe)];
const ALTER_CONFIGS: (ApiKey, AclOperation) =
    (ApiKey::IncrementalAlterConfigs, AclOperation::AlterConfigs);
/// Moves are reassignments with throttles.
pub const CHANGE_MOVES: ClusterPermissions =
    &[(ApiKey::AlterPartitionReassignments, AclOperation::Alter), ALTER_CONFIGS];
/// AlterConfigs alone would let everyone who tunes brokers end a protection.
pub const CHANGE_POLICY: ClusterPermissions =
    &[(ApiKey::IncrementalAlterConfigs, AclOperation::Alter), ALTER_CONFIGS];
/// Kafka requires this for all elections, also for unclean ones.
pub const ELECT_LEADERS: ClusterPermissions = &[(ApiKey::ElectLeaders, AclOperation::Alter)];
/// A demotion is a configuration with elections.
pub const CHANGE_DEMOTIONS: ClusterPermissions =
    &[(ApiKey::ElectLeaders, AclOperation::Alter), ALTER_CONFIGS];
/// A migration changes the voters.
pub const MIGRATE_TO_KAFKA: ClusterPermissions = &[(ApiKey::AddRaftVoter, AclOperation::Alter)];

impl MovesRequest {
    pub fn required_acls(&self) -> ClusterPermissions {
        match self.is_read() {
            true => &[(ApiKey::ListPartitionReassignments, AclOperation::Describe)],
            false => CHANGE_MOVES,
        }
    }
}

impl PolicyRequest {
    pub fn required_acls(&self) -> ClusterPermissions {
        if self.action == PolicyAction::Show { DESCRIBE_CLUSTER } else { CHANGE_POLICY }
    }
}

impl MaintenanceRequest {
    pub fn required_acls(&self) -> ClusterPermissions {
        // The check belongs to the status: the restart that adds an omitted authorizer needs it.
        if self.is_read() {
            &[(ApiKey::DescribeQuorum, AclOperation::Describe)]
        } else {
            CHANGE_DEMOTIONS
        }
    }
}

impl YaktRequest {
    /// Checks the caller's permissions.
    pub fn check(&self, view: &ReadContext<'_>) -> Result<(), Refusal> {
        use AclOperation::{Alter, ClusterAction, Create, Describe};
        let cluster = |api, operation| check_permission(view, api, operation, AclResource::Cluster);
        match self {
            // A dry run is authorized like its request, when that is decided.
            Self::Nothing | Self::Ready | Self::DryRun(_) => Ok(()),
            Self::RegisterBroker(_) => cluster(ApiKey::BrokerRegistration, ClusterAction),
            Self::ChangeBroker(request) if request.status != Some(SessionlessStatus::Closed) => {
                cluster(ApiKey::BrokerRegistration, ClusterAction)
            }
            Self::AllocateProducerIds { .. } => cluster(ApiKey::AllocateProducerIds, ClusterAction),
            Self::ChangeBroker(_)
            | Self::UnregisterBroker { .. }
            | Self::AdmitDivergedBroker(_) => cluster(ApiKey::UnregisterBroker, Alter),
            // The same permission as for changing the voters one by one.
            Self::MigrateToKafka(_) => check_cluster_permissions(view, MIGRATE_TO_KAFKA),
            Self::MoveReplicas(_) => cluster(ApiKey::AlterPartitionReassignments, Alter),
            Self::RestoreTopic(_) => cluster(ApiKey::CreateTopics, Alter),
            Self::RestoreScramCredential(_) => cluster(ApiKey::AlterUserScramCredentials, Alter),
            Self::CreateTopic(request) => {
                let authorizer = RequestAuthorizer::of(view, ApiKey::CreateTopics);
                if authorizer.may_also(Create, AclResource::Cluster) {
                    Ok(())
                } else {
                    check_permission(
                        view,
                        ApiKey::CreateTopics,
                        Create,
                        AclResource::Topic(&request.name),
                    )
                }
            }
            Self::CreatePartition(request) => {
                let authorizer = RequestAuthorizer::of(view, ApiKey::CreatePartitions);
                let name = view.image.topic(request.topic_id).map_or("", |topic| topic.name());
                if authorizer.may(Alter, AclResource::Topic(name)) {
                    return Ok(());
                }
                // If the caller may not describe the topic, the error shows neither its name nor its
                // existence.
                let is_known = authorizer.may_also(Describe, AclResource::Topic(name));
                Err(missing_acl_error(
                    view,
                    Alter,
                    AclResource::Topic(if is_known { name } else { "" }),
                ))
            }
        }
    }
}

/// Refuses a caller that lacks one of these permissions, and names it.
pub fn check_cluster_permissions(
    view: &ReadContext<'_>,
    permissions: ClusterPermissions,
) -> Result<(), Refusal> {
    let mut permissions = permissions.iter().copied();
    permissions.try_for_each(|(api, operation)| {
        check_permission(view, api, operation, AclResource::Cluster)
    })
}

/// Refuses an operation that the caller may not perform, and names the missing permission.
pub fn check_permission(
    view: &ReadContext<'_>,
    api: ApiKey,
    operation: AclOperation,
    resource: AclResource<'_>,
) -> Result<(), Refusal> {
    if RequestAuthorizer::of(view, api).may(operation, resource) {
        Ok(())
    } else {
        Err(missing_acl_error(view, operation, resource))
    }
}

/// The refusal that names a missing permission.
pub fn missing_acl_error(
    view: &ReadContext<'_>,
    operation: AclOperation,
    resource: AclResource<'_>,
) -> Refusal {
    if let Err(refusal) = omitted_authorizer::check_caller(view) {
        return refusal;
    }
    let principal = &view.caller.principal;
    let resource_name = match resource {
        AclResource::Topic("") => "that topic".to_owned(),
        AclResource::Topic(name) => format!("topic {name}"),
        _ => "the cluster".to_owned(),
    };
    let text = format!(
        "{principal} may not do this: it takes an ACL that allows {principal} the operation {operation:?} on {resource_name}, or {principal} in \
         super.users of all controllers."
    );
    Refusal::new(resource.refusal().code, text)
}
