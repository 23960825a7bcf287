//! The result of a request, and the body of its response.

use bytes::{BufMut, Bytes, BytesMut};

use crate::api::{AnyResponse, ApiResult};
use crate::metrics::CloseReason;
use crate::refusal::Refusal;

/// The result of a request.
pub enum RequestOutcome {
    /// Successful, or with errors for single elements.
    Answer(Box<dyn AnyResponse>),
    /// Refused as a whole, with the error response.
    Refused(Refusal, Box<dyn AnyResponse>),
    /// A response that is already encoded.
    Body(Bytes),
    /// No response: the connection closes.
    Close(CloseReason),
}

impl RequestOutcome {
    /// Appends the body of the response.
    pub(super) fn put(&self, version: i16, out: &mut BytesMut) -> anyhow::Result<()> {
        match self {
            Self::Answer(response) | Self::Refused(_, response) => response.append_to(out, version),
            Self::Body(body) => {
                out.put_slice(body);
                Ok(())
            }
            Self::Close(_) => anyhow::bail!("a connection that ends has no answer"),
        }
    }
}

impl From<Option<ApiResult>> for RequestOutcome {
    fn from(result: Option<ApiResult>) -> Self {
        result.map_or(Self::Close(CloseReason::NotNow), Self::from)
    }
}

impl From<ApiResult> for RequestOutcome {
    fn from(result: ApiResult) -> Self {
        match result {
            Ok(response) => Self::Answer(response),
            Err((refusal, response)) => Self::Refused(refusal, response),
        }
    }
}
