//! ListGroups (16): the response of a broker that coordinates no group.

use kafka_protocol::messages::{ListGroupsRequest, ListGroupsResponse};

use crate::api::ReadRequest;
use crate::rules::ReadContext;

impl ReadRequest for ListGroupsRequest {
    /// No error and no group: clients merge the responses of all nodes.
    fn answer(&self, _view: &ReadContext<'_>) -> ListGroupsResponse {
        ListGroupsResponse::default()
    }
}
