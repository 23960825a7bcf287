//! Responses to clients before they are authenticated.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use kafka_protocol::error::ResponseError;

use crate::controller::kafka_request::KafkaRequest;
use crate::security::sasl::{PreAuthHandler, SaslSharedState};
use crate::system::entropy::secure_random_bytes;
use yakt_core::api;
use yakt_core::api::{AnyResponse as _, message_schemas};
use yakt_core::base::ids::ApiKey;
use yakt_core::base::refusal::Refusal;
use yakt_core::rules::{Caller, CallerKind};

use super::context::{WireContext, read_context};
use super::frame::{RequestFrameHeader, ResponseFrameHeader};

/// The state that all SASL logins of a node share.
pub(super) fn sasl_shared_state(context: &WireContext) -> Arc<SaslSharedState> {
    let handler = Box::new(PreAuthApis(context.clone()));
    Arc::new(SaslSharedState::new(
        handler,
        &context.settings.identity.cluster_id,
        secure_random_bytes(),
    ))
}

/// Answers requests of clients that are not authenticated yet.
struct PreAuthApis(WireContext);

/// Most bytes that are decoded for an unauthenticated client.
const DECODED_BYTES_MAX: usize = 1 << 20;

impl PreAuthHandler for PreAuthApis {
    fn api_versions(&self, header: &RequestFrameHeader, body: Bytes) -> Option<Bytes> {
        let api = ApiKey::ApiVersions;
        let row = api::find(api as i16)?;
        let mut out = BytesMut::new();
        ResponseFrameHeader::request(header, api).put(&mut out);
        if !row.versions.contains(&header.version) {
            api::unsupported_api_versions().append_to(&mut out, 0).ok()?;
            return Some(out.freeze());
        }
        message_schemas::check_body(api, header.version, &body).ok()?;
        let api::ApiHandler::Read(decode) = row.kind else { return None };
        let read_request = decode(body.clone(), header.version).ok()?;
        let published_state = Arc::clone(&self.0.published.borrow());
        let kafka_request = KafkaRequest {
            api,
            version: header.version,
            body,
            // The response is the same on all listeners and for all hosts.
            caller: Arc::new(Caller::new(CallerKind::KafkaClient(""), "")),
        };
        read_request
            .answer(&read_context(&self.0, &published_state, &kafka_request))
            .append_to(&mut out, header.version)
            .ok()?;
        Some(out.freeze())
    }
    fn illegal_sasl_state(&self, header: &RequestFrameHeader, body: Bytes) -> Option<Bytes> {
        let row = api::find(header.key).filter(|row| row.versions.contains(&header.version))?;
        let decoded_size = message_schemas::check_body(row.key, header.version, &body).ok()?;
        if decoded_size > DECODED_BYTES_MAX {
            return None;
        }
        let reason = format!("{:?} is not allowed during authentication", row.key);
        let refusal = Refusal::new(ResponseError::IllegalSaslState, reason);
        let response = match row.kind {
            api::ApiHandler::Write(decode) => decode(body, header.version).ok()?.refuse(&refusal),
            _ => row.refuse(body, header.version, &refusal)?,
        };
        let mut out = BytesMut::new();
        ResponseFrameHeader::request(header, row.key).put(&mut out);
        response.append_to(&mut out, header.version).ok()?;
        Some(out.freeze())
    }
}
