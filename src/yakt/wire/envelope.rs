//! Envelope: a broker forwards a request of its client, with the principal that it authenticated.
//!
//! The embedded request is dispatched like any other, with its own caller. Its errors are in the embedded
//! response. Only NOT_CONTROLLER is an error of the envelope, so that the broker looks for the leader.
//! Follows `EnvelopeUtils` and `ControllerApis.handleEnvelopeRequest`, 4.3.1.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{DefaultPrincipalData, EnvelopeRequest, EnvelopeResponse};
use kafka_protocol::protocol::{Decodable, Encodable};

use crate::controller::kafka_request::KafkaRequest;
use yakt_core::api::{self, ApiFlag};
use yakt_core::base::ids::ApiKey;
use yakt_core::base::metrics::CloseReason;
use yakt_core::base::refusal::{self, Refusal, unreadable_inner_request};
use yakt_core::rules::Caller;

use super::frame::{RequestFrameHeader, ResponseFrameHeader};
use super::outcome::RequestOutcome;
use super::pending_request::ResponseFormat;

/// Longest principal: two of Kafka's longest strings and the encoding around them. Unknown tagged fields
/// could fill a longer one, and would need many times that memory when decoded.
const PRINCIPAL_BYTES_MAX: usize = 66 * 1024;

/// The contents of an envelope.
pub struct EmbeddedRequest {
    /// The API of the embedded request.
    pub api: ApiKey,
    /// Its version.
    pub version: i16,
    /// Its body, not checked yet.
    pub body: Bytes,
    /// The header of the embedded response.
    pub reply_to: ResponseFrameHeader,
    caller: Arc<Caller>,
}

impl EmbeddedRequest {
    /// The embedded request, to be dispatched.
    pub(crate) fn into_call(self) -> KafkaRequest {
        let Self { api, version, body, caller, .. } = self;
        KafkaRequest { api, version, body, caller }
    }
}

/// Opens an envelope whose body was checked against its schema. Checks in Kafka's order: principal, address,
/// header, API.
pub fn open(kafka_request: &KafkaRequest) -> Result<EmbeddedRequest, Refusal> {
    let mut body = kafka_request.body.clone();
    let envelope = EnvelopeRequest::decode(&mut body, kafka_request.version)
        .map_err(unreadable_inner_request)?;
    let principal = decode_principal(envelope.request_principal)?;
    let host = decode_address(&envelope.client_host_address)?;
    let mut body = envelope.request_data;
    let unknown_api = || unreadable_inner_request("its API is unknown");
    let header = RequestFrameHeader::take(&mut body).map_err(|reason| match reason {
        CloseReason::UnknownApi => unknown_api(),
        _ => unreadable_inner_request("its header is cut short"),
    })?;
    let api = ApiKey::try_from(header.key).map_err(|()| unknown_api())?;
    if !api::find(header.key).is_some_and(|row| row.is(ApiFlag::Forwarded)) {
        return Err(refusal::invalid_request(format!("{api:?} is not forwarded for clients.")));
    }
    let caller = Caller {
        principal: format!("{}:{}", principal._type.as_str(), principal.name.as_str()).into(),
        token_authenticated: principal.token_authenticated,
        host: host.to_string(),
        client_id: header.client_id.as_ref().map(|id| id.as_str().into()),
        forwarded: true,
        ..kafka_request.caller.as_ref().clone()
    };
    let response_header = ResponseFrameHeader::request(&header, api);
    Ok(EmbeddedRequest {
        api,
        version: header.version,
        body,
        reply_to: response_header,
        caller: Arc::new(caller),
    })
}

/// Reads the output of `DefaultKafkaPrincipalBuilder.serialize`: a version and the struct.
fn decode_principal(bytes: Option<Bytes>) -> Result<DefaultPrincipalData, Refusal> {
    let mut bytes = bytes.ok_or_else(|| unreadable_principal_error("there is none"))?;
    if bytes.len() > PRINCIPAL_BYTES_MAX {
        return Err(unreadable_principal_error("it is too long"));
    }
    let version = bytes.try_get_i16().map_err(unreadable_principal_error)?;
    DefaultPrincipalData::decode(&mut bytes, version).map_err(unreadable_principal_error)
}

/// The error for an unreadable principal in an envelope.
fn unreadable_principal_error(reason: impl fmt::Display) -> Refusal {
    Refusal::new(
        ResponseError::PrincipalDeserializationFailure,
        format!("The principal of the forwarded request is invalid: {reason}."),
    )
}

fn decode_address(bytes: &[u8]) -> Result<IpAddr, Refusal> {
    if let Ok(ipv4) = <[u8; 4]>::try_from(bytes) {
        return Ok(Ipv4Addr::from(ipv4).into());
    }
    let ipv6 = <[u8; 16]>::try_from(bytes).map_err(|_| {
        refusal::invalid_request(format!(
            "The client address has an invalid length of {} bytes.",
            bytes.len()
        ))
    })?;
    Ok(Ipv6Addr::from(ipv6).into())
}

/// The response to an envelope that cannot be opened or belongs to another controller.
pub(crate) fn refused(code: ResponseError) -> EnvelopeResponse {
    EnvelopeResponse::default().with_error_code(code.code())
}

/// Why the embedded request gets no response. This is an error of the envelope.
pub(crate) fn error_reason(outcome: &RequestOutcome) -> Option<Refusal> {
    match outcome {
        RequestOutcome::Close(CloseReason::Malformed) => {
            Some(unreadable_inner_request("its body does not match its API and version"))
        }
        RequestOutcome::Close(CloseReason::Failed) => Some(refusal::internal()),
        _ => None,
    }
}

/// Appends the envelope's response with the embedded one, also in a version that Kafka 4.0 has removed.
pub(crate) fn encode_versioned_response(
    inner_header: ResponseFrameHeader,
    outcome: &RequestOutcome,
    format: &ResponseFormat,
    out: &mut BytesMut,
) -> anyhow::Result<()> {
    let code = match outcome {
        RequestOutcome::Refused(refusal, _) if refusal.code == ResponseError::NotController => {
            Some(ResponseError::NotController)
        }
        other => error_reason(other).map(|refusal| refusal.code),
    };
    if let Some(code) = code {
        return refused(code).encode(out, 0);
    }
    let mut response = BytesMut::new();
    inner_header.put(&mut response);
    format.encode_body(outcome, &mut response)?;
    EnvelopeResponse::default().with_response_data(Some(response.freeze())).encode(out, 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn principal_decoding_ignores_strimzi_token_tagged_field() {
        let principal_data = DefaultPrincipalData::default()
            .with_type("User".into())
            .with_name("alice".into())
            .with_unknown_tagged_field(575, vec![b'x'; 20_000].into());
        let mut bytes = BytesMut::from(&[0, 0][..]);
        principal_data.encode(&mut bytes, 0).unwrap();
        assert_eq!(decode_principal(Some(bytes.freeze())).unwrap().name.as_str(), "alice");
    }
}
