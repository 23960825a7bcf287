//! The result of a request, and the body of its response.

use std::any::Any;

use bytes::{BufMut, Bytes, BytesMut};

use yakt_core::api::{AnyResponse, ApiResult, EncodedResponse};
use yakt_core::base::metrics::CloseReason;
use yakt_core::base::refusal::Refusal;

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
    /// Encodes a successful response. One that cannot be encoded stays as it is.
    pub(super) fn into_encoded(self, version: i16) -> Self {
        let Self::Answer(response) = &self else { return self };
        let untyped_response: &dyn Any = &**response;
        if let Some(EncodedResponse(Ok(body))) = untyped_response.downcast_ref() {
            return Self::Body(body.clone());
        }
        let mut body = BytesMut::new();
        if response.append_to(&mut body, version).is_ok() {
            Self::Body(body.freeze())
        } else {
            self
        }
    }

    /// The size of the body of a successful response.
    pub(super) fn body_bytes(&self, version: i16) -> usize {
        match self {
            Self::Answer(response) => response.encoded_bytes(version).unwrap_or_default(),
            Self::Body(body) => body.len(),
            Self::Refused(..) | Self::Close(_) => 0,
        }
    }

    /// Appends the body of the response.
    pub(super) fn encode_body(&self, version: i16, out: &mut BytesMut) -> anyhow::Result<()> {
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
