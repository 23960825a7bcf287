//! The rule for a node whose metadata has ACLs, and whose configuration lacks `authorizer.class.name`.
//!
//! Only controllers with an authorizer create ACLs, so the key was probably forgotten, and without it every user could do
//! everything. The node cannot apply the ACLs instead: its file may lack `super.users` too, and a broker exits when it is
//! denied. So it serves what brokers and the status need, and grants nothing else.

use kafka_protocol::error::ResponseError;

use super::authorize::{AclOperation, AclResource};
use crate::base::ids::ApiKey;
use crate::base::refusal::Refusal;
use crate::image::Image;
use crate::rules::ReadContext;
use crate::settings::Settings;

/// What is wrong, as a sentence without its full stop.
pub const CAUSE: &str = "the metadata has ACLs, but authorizer.class.name is not set";
/// What to do, as a sentence without its full stop.
pub const REMEDY: &str = "Set authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer with the \
    super.users of the cluster. If every user is meant to do everything, set it to an empty value";

/// Whether a node with these settings and this metadata falls under the rule.
pub fn is_omitted(settings: &Settings, image: &Image) -> bool {
    settings.lacks_authorizer_key() && image.acl_count() > 0
}

/// Whether the node can deny a request at all: by its authorizer, or by this rule.
pub fn authorizes(settings: &Settings, image: &Image) -> bool {
    settings.authorizer_is_set || is_omitted(settings, image)
}

/// What a command reports before such a node starts, without its last full stop.
pub fn obstacle(settings: &Settings, image: &Image) -> Option<String> {
    is_omitted(settings, image)
        .then(|| format!("{CAUSE}, so this node would refuse all admin requests. {REMEDY}"))
}

/// Refuses the caller of such a node, unless it needs no authorization.
pub fn check_caller(view: &ReadContext<'_>) -> Result<(), Refusal> {
    if !is_omitted(view.settings, view.image) || view.caller.is_trusted() {
        return Ok(());
    }
    Err(refusal(view.settings))
}

pub(super) fn refusal(settings: &Settings) -> Refusal {
    let id = settings.node_id.0;
    let text = format!("Controller {id} refuses admin requests: {CAUSE}. {REMEDY}.");
    Refusal::new(ResponseError::ClusterAuthorizationFailed, text)
}

/// Whether such a node grants this operation in a request of this API.
pub(super) fn grants(api: ApiKey, operation: AclOperation, resource: AclResource<'_>) -> bool {
    use ApiKey::*;
    let needed_operation = match api {
        // The request in an Envelope is judged like any other, so that its client learns the reason.
        Fetch
        | FetchSnapshot
        | BrokerRegistration
        | BrokerHeartbeat
        | AlterPartition
        | AllocateProducerIds
        | AssignReplicasToDirs
        | ControllerRegistration
        | UpdateRaftVoter
        | Envelope => AclOperation::ClusterAction,
        // The status gets the voters, the problems and the numbers of partitions, but no name of a topic.
        DescribeQuorum | DescribeTopicPartitions => AclOperation::Describe,
        _ => return false,
    };
    resource == AclResource::Cluster && operation == needed_operation
}
