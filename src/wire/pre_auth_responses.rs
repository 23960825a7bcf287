//! Responses to clients before they are authenticated.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use kafka_protocol::error::ResponseError;

use crate::api;
use crate::api::{AnyResponse as _, message_schemas};
use crate::controller::leader_router::KafkaRequest;
use crate::ids::ApiKey;
use crate::refusal::Refusal;
use crate::rules::Caller;
use crate::sasl::{PreAuthHandler, SaslSharedState};
use crate::time_and_random::secure_random_bytes;

use super::context::{WireContext, view};
use super::frame::{RequestFrameHeader, ResponseFrameHeader};

/// The state that all SASL logins of a node share.
pub(super) fn logins(context: &WireContext) -> Arc<SaslSharedState> {
    let front = Box::new(PreAuthApis(context.clone()));
    Arc::new(SaslSharedState::new(front, &context.settings.cluster_id, secure_random_bytes()))
}

/// Answers requests of clients that are not authenticated yet.
struct PreAuthApis(WireContext);

/// Most bytes that are decoded for an unauthenticated client.
const DECODED_BYTES_MAX: usize = 1 << 20;

impl PreAuthHandler for PreAuthApis {
    fn api_versions(&self, head: &RequestFrameHeader, body: Bytes) -> Option<Bytes> {
        let api = ApiKey::ApiVersions;
        let row = api::find(api as i16)?;
        let mut out = BytesMut::new();
        ResponseFrameHeader::request(head, api).put(&mut out);
        if !row.versions.contains(&head.version) {
            api::unsupported_api_versions().append_to(&mut out, 0).ok()?;
            return Some(out.freeze());
        }
        message_schemas::check_body(api, head.version, &body).ok()?;
        let api::ApiHandler::Read(decode) = row.kind else { return None };
        let read = decode(body.clone(), head.version).ok()?;
        let published = Arc::clone(&self.0.published.borrow());
        let call =
            KafkaRequest { api, version: head.version, body, caller: Arc::new(Caller::internal()) };
        read.answer(&view(&self.0, &published, &call)).append_to(&mut out, head.version).ok()?;
        Some(out.freeze())
    }
    fn illegal_sasl_state(&self, head: &RequestFrameHeader, body: Bytes) -> Option<Bytes> {
        let row = api::find(head.key).filter(|row| row.versions.contains(&head.version))?;
        let decoded = message_schemas::check_body(row.key, head.version, &body).ok()?;
        if decoded > DECODED_BYTES_MAX {
            return None;
        }
        let why = format!("{:?} is not allowed during authentication", row.key);
        let refusal = Refusal::new(ResponseError::IllegalSaslState, why);
        let answer = match row.kind {
            api::ApiHandler::Write(decode) => decode(body, head.version).ok()?.refuse(&refusal),
            _ => row.refuse(body, head.version, &refusal)?,
        };
        let mut out = BytesMut::new();
        ResponseFrameHeader::request(head, row.key).put(&mut out);
        answer.append_to(&mut out, head.version).ok()?;
        Some(out.freeze())
    }
}
