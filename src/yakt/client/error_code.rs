//! The error codes of Kafka's responses, as errors of a command.

use std::fmt;

use anyhow::Result;
use kafka_protocol::error::ResponseError;

/// A controller has answered with this error.
#[derive(Debug, thiserror::Error)]
pub(crate) struct ErrorResponse(pub(crate) ResponseError);

impl ErrorResponse {
    /// Whether this error has a cause that no other controller and no repetition would end.
    pub(crate) fn is_permanent(error: &anyhow::Error) -> bool {
        use ResponseError::{ClusterAuthorizationFailed, InconsistentClusterId};
        let response = error.downcast_ref::<Self>();
        matches!(response, Some(Self(ClusterAuthorizationFailed | InconsistentClusterId)))
    }
}

impl fmt::Display for ErrorResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cause = match self.0 {
            ResponseError::ClusterAuthorizationFailed => {
                ": this user lacks a permission on the cluster; reading the metadata log needs ClusterAction and \
                 Describe, and the cluster id needs Alter. A controller whose file lacks authorizer.class.name grants \
                 none while ACLs exist"
            }
            ResponseError::MismatchedEndpointType => {
                ": this is the listener of a broker; name that of a controller"
            }
            ResponseError::InconsistentClusterId => {
                ": it belongs to another cluster than the one that was read before"
            }
            _ => "",
        };
        write!(f, "{:?} ({}){cause}", self.0, self.0.code())
    }
}

pub(super) fn check_error_code(code: i16) -> Result<()> {
    ResponseError::try_from_code(code).map_or(Ok(()), |error| Err(ErrorResponse(error).into()))
}
