//! The operations that the caller may perform on a resource, for the fields of several responses
//! (`AuthHelper.authorizedOperations`, 4.3.1).

use crate::rules::access::authorize::{AclOperation, AclResource, RequestAuthorizer};

/// The value of the field if the client did not request it.
const NOT_REQUESTED: i32 = i32::MIN;

/// Operations on the cluster; none if the caller may not describe the cluster.
pub(super) fn cluster_operations(authorizer: &RequestAuthorizer<'_>, is_requested: bool) -> i32 {
    if !is_requested {
        NOT_REQUESTED
    } else if authorizer.may(AclOperation::Describe, AclResource::Cluster) {
        authorizer.operations(AclResource::Cluster)
    } else {
        0
    }
}

/// Operations on the topic with this name.
pub(super) fn topic_operations(
    authorizer: &RequestAuthorizer<'_>,
    name: &str,
    is_requested: bool,
) -> i32 {
    if is_requested { authorizer.operations(AclResource::Topic(name)) } else { NOT_REQUESTED }
}
