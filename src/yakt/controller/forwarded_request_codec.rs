//! Encoding of requests that a follower forwards to the leader, and of their responses. Two private APIs
//! carry them.
//!
//! A Kafka request ([`CALL_KEY`]), with big-endian numbers:
//!
//! ```text
//! cluster id: string   principal: string   host: string   listener: string
//! client id: string, length 0xffff if none   api: i16   api version: i16   body: the rest
//! ```
//!
//! A string is its length as u16 and UTF-8. The listener name is in upper case. A suffix in lower case after
//! a blank tells how the client authenticated. The response is the end offset (i64) from which an image holds the
//! result, then the response body of that API and version. The body is missing where the leader would have
//! closed the client's connection.
//!
//! A `YaktRequest` or an operation ([`CHANGE_KEY`]) and its response are JSON. In version 0 a controller sends it for the
//! caller that the JSON names. In [`COMMAND_VERSION`] a command sends it, and the caller is the user of the connection.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::operation::Operation;
use yakt_core::api::yakt_only::YaktResponse;
use yakt_core::api::{ApiResult, EncodedResponse};
use yakt_core::base::ids::{ApiKey, Offset};
use yakt_core::base::metrics::CloseReason;
use yakt_core::base::refusal::{self, Refusal};
use yakt_core::base::text::normalization;
use yakt_core::rules::{Caller, CallerKind};

pub(crate) use super::kafka_request::KafkaRequest;

/// The private API that carries Kafka requests.
pub const CALL_KEY: i16 = 20_100;
/// The private API that carries changes from HTTP and from commands.
pub const CHANGE_KEY: i16 = 20_101;
/// The version of [`CHANGE_KEY`] in which commands send their own requests.
pub const COMMAND_VERSION: i16 = 1;
/// The message of every release for a `YaktRequest` that it does not know.
pub(crate) const UNKNOWN_REQUEST: &str =
    "The leader does not know this request: it runs an older version.";
const NO_CLIENT_ID: u16 = u16::MAX;

/// The JSON of a forwarded `YaktRequest`.
#[derive(Serialize, Deserialize)]
struct ForwardedChange<C> {
    cluster_id: String,
    principal: String,
    host: String,
    /// Whether the leader must check the principal's ACLs. If the field is missing, the follower trusts its
    /// HTTP clients.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_judged: bool,
    change: C,
}

/// The JSON of the response: the result, and the end offset from which an image holds it.
#[derive(Serialize, Deserialize)]
struct ForwardedChangeResult<R> {
    offset: Offset,
    done: R,
}

/// An operation as a change for [`encode_change`].
pub(crate) fn named_operation<O: Operation>(operation: &O) -> BTreeMap<&'static str, &O> {
    BTreeMap::from([(operation.name(), operation)])
}

/// Encodes a `YaktRequest` or a [`named_operation`].
pub fn encode_change(
    cluster_id: &str,
    caller: &Caller,
    change: &impl Serialize,
) -> Result<Bytes, Refusal> {
    let forwarded_change = ForwardedChange {
        cluster_id: cluster_id.to_owned(),
        principal: caller.principal.to_string(),
        host: caller.host.clone(),
        is_judged: !caller.is_trusted(),
        change,
    };
    serde_json::to_vec(&forwarded_change).map(Bytes::from).map_err(|_| refusal::internal())
}

/// Decodes what [`encode_change`] wrote. `None` if it is for another cluster.
pub(super) fn decode_change<C: DeserializeOwned>(
    body: &[u8],
    cluster_id: &str,
) -> Option<Result<(C, Caller), Refusal>> {
    let Ok(forwarded_change) = serde_json::from_slice::<ForwardedChange<C>>(body) else {
        // A newer follower can send changes that this node does not know. The connection stays open, because
        // it also carries other requests.
        return Some(Err(refusal::unsupported_version(UNKNOWN_REQUEST)));
    };
    let ForwardedChange { principal, host, is_judged: should_check_acls, change, .. } =
        forwarded_change;
    let kind = if should_check_acls { CallerKind::HttpClient } else { CallerKind::TrustedClient };
    let caller = Caller { principal: principal.into(), ..Caller::new(kind, host) };
    normalization::is_same(&forwarded_change.cluster_id, cluster_id).then_some(Ok((change, caller)))
}

/// Encodes the response to a forwarded `YaktRequest`.
pub(super) fn encode_result(
    result: Result<YaktResponse, Refusal>,
    offset: Offset,
) -> Option<Bytes> {
    let result = result.unwrap_or_else(|refusal| YaktResponse::refused(&refusal));
    serde_json::to_vec(&ForwardedChangeResult { offset, done: result }).ok().map(Bytes::from)
}

/// Decodes what [`encode_result`] wrote.
pub fn take_done(response: Bytes) -> anyhow::Result<(Offset, ApiResult)> {
    let ForwardedChangeResult::<YaktResponse> { offset, done } = serde_json::from_slice(&response)?;
    Ok((offset, Ok(Box::new(done))))
}

/// Encodes the report of an operation.
pub(super) fn encode_report(name: &str, report: &impl Serialize, offset: Offset) -> Option<Bytes> {
    let done = BTreeMap::from([(name, report)]);
    serde_json::to_vec(&ForwardedChangeResult { offset, done }).ok().map(Bytes::from)
}

/// Decodes the response to an operation. If the leader has refused it, the error is a [`Refusal`].
pub(crate) fn decode_report<O: Operation>(response: Bytes) -> anyhow::Result<(Offset, O::Report)> {
    if let Ok((_, result)) = take_done(response.clone()) {
        YaktResponse::of(result)?;
    }
    let ForwardedChangeResult::<BTreeMap<String, O::Report>> { offset, mut done } =
        serde_json::from_slice(&response)?;
    Ok((offset, done.remove(O::REPORT_NAME).ok_or_else(refusal::internal)?))
}

/// Encodes a forwarded Kafka request.
pub(crate) fn encode_kafka_request(kafka_request: &KafkaRequest, cluster_id: &str) -> Bytes {
    let Caller { principal, host, client_id, .. } = kafka_request.caller.as_ref();
    let listener = listener_with_auth_suffix(&kafka_request.caller);
    let mut out = BytesMut::with_capacity(kafka_request.body.len().saturating_add(128));
    for text in [cluster_id, &**principal, host, &listener] {
        put_text(&mut out, text);
    }
    match client_id {
        Some(id) => put_text(&mut out, id),
        None => out.put_u16(NO_CLIENT_ID),
    }
    out.put_i16(kafka_request.api as i16);
    out.put_i16(kafka_request.version);
    out.put_slice(&kafka_request.body);
    out.freeze()
}

/// Suffix of the listener name if the client authenticated.
const AUTHENTICATED_SUFFIX: &str = " proven";
/// Suffix if it authenticated with a delegation token.
const TOKEN_SUFFIX: &str = " token";

fn listener_with_auth_suffix(caller: &Caller) -> String {
    let suffix = match caller {
        Caller { token_authenticated: true, .. } => TOKEN_SUFFIX,
        Caller { authenticated: true, .. } => AUTHENTICATED_SUFFIX,
        _ => "",
    };
    format!("{}{suffix}", caller.listener)
}

/// Requests from an Envelope are never forwarded. So each text is at most one string of the Kafka protocol,
/// with the name of its type before it.
fn put_text(out: &mut BytesMut, text: &str) {
    let length = u16::try_from(text.len()).ok();
    let length = length.filter(|length| *length != NO_CLIENT_ID);
    out.put_u16(length.expect("Kafka's strings end at 32,767 bytes"));
    out.put_slice(text.as_bytes());
}

/// Decodes a forwarded Kafka request. Its body is not yet checked against its schema.
pub fn take_call(mut body: Bytes, cluster_id: &str) -> Result<KafkaRequest, CloseReason> {
    if !read_text(&mut body)?
        .is_some_and(|sender_cluster_id| normalization::is_same(&sender_cluster_id, cluster_id))
    {
        return Err(CloseReason::Peer);
    }
    let mut text = || read_text(&mut body);
    let principal = text()?;
    let host = text()?;
    let listener = text()?;
    let client_id = text()?;
    let listener = listener.ok_or(CloseReason::Peer)?;
    let token_listener = listener.strip_suffix(TOKEN_SUFFIX);
    let auth_listener = token_listener.or_else(|| listener.strip_suffix(AUTHENTICATED_SUFFIX));
    let kind = CallerKind::decode(auth_listener.unwrap_or(&listener));
    let caller = Caller {
        principal: principal.ok_or(CloseReason::Peer)?.into(),
        authenticated: auth_listener.is_some(),
        token_authenticated: token_listener.is_some(),
        client_id: client_id.map(Into::into),
        ..Caller::new(kind, host.ok_or(CloseReason::Peer)?)
    };
    let api = body.try_get_i16().map_err(|_| CloseReason::Peer)?;
    let version = body.try_get_i16().map_err(|_| CloseReason::Peer)?;
    let api = ApiKey::try_from(api).map_err(|()| CloseReason::UnknownApi)?;
    Ok(KafkaRequest { api, version, body, caller: Arc::new(caller) })
}

fn read_text(body: &mut Bytes) -> Result<Option<String>, CloseReason> {
    let length = body.try_get_u16().map_err(|_| CloseReason::Peer)?;
    if length == NO_CLIENT_ID {
        return Ok(None);
    }
    if body.len() < usize::from(length) {
        return Err(CloseReason::Peer);
    }
    let text = body.split_to(usize::from(length));
    String::from_utf8(text.to_vec()).map(Some).map_err(|_| CloseReason::Peer)
}

/// Decodes the leader's response to [`encode_kafka_request`].
pub(super) fn decode_response(response: Bytes) -> anyhow::Result<(Offset, ApiResult)> {
    let (offset, body) = decode_response_body(response)?;
    Ok((offset, Ok(Box::new(EncodedResponse(Ok(body))))))
}

/// Works like `decode_response`, with the body as it was encoded.
pub(crate) fn decode_response_body(mut response: Bytes) -> anyhow::Result<(Offset, Bytes)> {
    let offset = response.try_get_i64()?;
    anyhow::ensure!(!response.is_empty(), "the leader does not answer it");
    Ok((offset, response))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forwarded_request_round_trips() {
        let auth_flags = [(false, false), (true, false), (true, true)];
        let client_ids = [None, Some("".into()), Some("kcat".into())];
        for ((authenticated, token_authenticated), client_id) in
            auth_flags.into_iter().zip(client_ids)
        {
            let caller = Caller {
                principal: "User:alice".into(),
                client_id,
                authenticated,
                token_authenticated,
                ..Caller::new(CallerKind::KafkaClient("SASL_SSL"), "::1")
            };
            let body = Bytes::from_static(b"body");
            let kafka_request = KafkaRequest {
                api: ApiKey::CreateTopics,
                version: 7,
                body,
                caller: Arc::new(caller),
            };
            let encoded_request = encode_kafka_request(&kafka_request, "a cluster");
            let decoded_request = take_call(encoded_request.clone(), "a cluster").unwrap();
            assert_eq!(format!("{decoded_request:?}"), format!("{kafka_request:?}"));
            assert_eq!(
                take_call(encoded_request.clone(), "another").unwrap_err(),
                CloseReason::Peer
            );
            for end in 0..encoded_request.len() - kafka_request.body.len() {
                let truncated_result = take_call(encoded_request.slice(..end), "a cluster");
                assert_eq!(truncated_result.unwrap_err(), CloseReason::Peer);
            }
        }
    }
}
