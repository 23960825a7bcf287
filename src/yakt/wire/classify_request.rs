//! Parses a frame: its row in the API table, its caller, and the memory that the decoded request can need.
//! The body is not decoded yet.

use std::sync::Arc;

use bytes::Bytes;

use crate::controller::forwarded_request_codec::{self, CHANGE_KEY, COMMAND_VERSION};
use crate::controller::kafka_request::KafkaRequest;
use yakt_core::api;
use yakt_core::api::{RemovedVersion, SupportedApi, message_schemas};
use yakt_core::base::ids::ApiKey;
use yakt_core::base::metrics::CloseReason;
use yakt_core::base::refusal::{Refusal, unreadable_inner_request};
use yakt_core::rules::Caller;

use super::authorization;
use super::authorize_controller_requests::ControllerAccess;
use super::connection_limits::ConnectionClass;
use super::context::{PeerRequest, WireContext};
use super::envelope::{self, EmbeddedRequest};
use super::frame::{PEER_KEY_MIN, RequestFrameHeader, ResponseFrameHeader};
use super::outcome::RequestOutcome;
use super::pending_request::{ResponseFormat, ResponseWrapper};
use super::rejection_log::RejectionLog;
use super::session::ClientSession;

/// A command's JSON can take this many times its length when it is decoded.
const COMMAND_DECODED_FACTOR: usize = 32;

/// A parsed frame.
pub(super) struct ParsedRequest {
    pub(super) response_format: ResponseFormat,
    pub(super) target: RequestTarget,
    /// The memory that the decoded request can need, beyond the frame.
    pub(super) decoded_size: usize,
}

/// What to do with a request.
pub(super) enum RequestTarget {
    /// Pass it to the handler of this row.
    Row { supported_api: &'static SupportedApi, request: KafkaRequest },
    /// Pass it to the handler for other YAKt nodes.
    Peer(PeerRequest),
    /// Decide the request of a command for this caller.
    Command { body: Bytes, caller: Caller },
    /// Send this response.
    Completed(RequestOutcome),
}

/// Parses a frame after its header. After an error the connection closes.
pub(super) fn parse_frame(
    context: &WireContext,
    rejection_logger: &RejectionLog,
    access: &ControllerAccess,
    session: &mut ClientSession,
    header: &RequestFrameHeader,
    body: Bytes,
) -> Result<ParsedRequest, CloseReason> {
    if header.key < PEER_KEY_MIN {
        if session.is_controller_only() && header.key != ApiKey::ApiVersions as i16 {
            rejection_logger.log_failed_authentication(
                session,
                "it logged in with a password that is only in the sasl.jaas.config of controllers, \
                 which is not sufficient for Kafka's requests",
            );
            return Err(CloseReason::Login);
        }
        rejection_logger.log_foreign_controller(session, header.key);
        return parse_request(context, session, header, body);
    }
    if (header.key, header.version) == (CHANGE_KEY, COMMAND_VERSION) {
        let caller = access.command_caller(context, rejection_logger, session)?;
        return Ok(ParsedRequest {
            response_format: ResponseFormat::without_wrapper(
                peer_response_header(header),
                header.version,
            ),
            decoded_size: body.len().saturating_mul(COMMAND_DECODED_FACTOR),
            target: RequestTarget::Command { body, caller },
        });
    }
    // A controller that adds this node to its quorum sends Raft requests only.
    if !(session.can_add_voter() && header.key < forwarded_request_codec::CALL_KEY) {
        access.check_request(context, rejection_logger, session)?;
    }
    match header.key {
        forwarded_request_codec::CALL_KEY => {
            parse_forwarded_request(context, session, header, body)
        }
        _ => Ok(parse_peer_request(session, header, body)),
    }
}

fn parse_forwarded_request(
    context: &WireContext,
    session: &ClientSession,
    header: &RequestFrameHeader,
    body: Bytes,
) -> Result<ParsedRequest, CloseReason> {
    let kafka_request =
        forwarded_request_codec::take_call(body, &context.settings.identity.cluster_id);
    let format = |version| ResponseFormat {
        wrapper: ResponseWrapper::Forwarded,
        ..ResponseFormat::without_wrapper(peer_response_header(header), version)
    };
    let parse_result = kafka_request.and_then(|mut kafka_request| {
        // The follower has not asked for a login, so this API is not served to its client.
        let caller = Arc::unwrap_or_clone(kafka_request.caller);
        let caller = caller.without_loopback_trust(&context.settings);
        kafka_request.caller = Arc::new(caller.ok_or(CloseReason::UnknownApi)?);
        let (supported_api, decoded_size) =
            api::check_request(kafka_request.api, kafka_request.version, &kafka_request.body)?;
        session.permit.raise_class(ConnectionClass::Controller);
        Ok(ParsedRequest {
            response_format: format(kafka_request.version),
            target: RequestTarget::Row { supported_api, request: kafka_request },
            decoded_size,
        })
    });
    match parse_result {
        // A newer follower can forward requests that this node does not know. The connection stays open,
        // because it also carries other requests.
        Err(reason @ (CloseReason::UnknownApi | CloseReason::UnsupportedVersion)) => {
            Ok(ParsedRequest {
                response_format: format(0),
                target: RequestTarget::Completed(RequestOutcome::Close(reason)),
                decoded_size: 0,
            })
        }
        parsed => parsed,
    }
}

fn parse_request(
    context: &WireContext,
    session: &mut ClientSession,
    header: &RequestFrameHeader,
    body: Bytes,
) -> Result<ParsedRequest, CloseReason> {
    let api = ApiKey::try_from(header.key).map_err(|()| CloseReason::UnknownApi)?;
    let response_header = ResponseFrameHeader::request(header, api);
    let converted_request = ConvertedRequest::new(context, api, header.version, body);
    let ConvertedRequest { removed_version, version, body } =
        converted_request.ok_or(CloseReason::Malformed)?;
    let (row, decoded_size) = match api::check_request(api, version, &body) {
        // Clients begin with their newest version. The response tells them the supported versions.
        Err(CloseReason::UnsupportedVersion) if api == ApiKey::ApiVersions => {
            let response = Box::new(api::unsupported_api_versions());
            return Ok(completed_request(response_header, RequestOutcome::Answer(response)));
        }
        checked => checked?,
    };
    let caller = session.caller(header.client_id.as_ref());
    let kafka_request = KafkaRequest { api, version, body, caller };
    if api == ApiKey::Envelope {
        // A client that may send an Envelope can act as any principal.
        let may_send = authorization::check_authorization(context, row, &kafka_request, |_| true);
        let parse_result = may_send
            .and_then(|()| parse_envelope(context, response_header, &kafka_request, decoded_size));
        return Ok(parse_result.unwrap_or_else(|refusal| {
            let response = Box::new(envelope::refused(refusal.code));
            completed_request(response_header, RequestOutcome::Refused(refusal, response))
        }));
    }
    Ok(ParsedRequest {
        response_format: ResponseFormat {
            removed_version,
            ..ResponseFormat::without_wrapper(response_header, version)
        },
        target: RequestTarget::Row { supported_api: row, request: kafka_request },
        decoded_size,
    })
}

/// A request body in a version of the API table, if it came in one that Kafka 4.0 removed. Any other is unchanged.
struct ConvertedRequest {
    removed_version: Option<&'static RemovedVersion>,
    version: i16,
    body: Bytes,
}

impl ConvertedRequest {
    /// `None` if the body is malformed.
    fn new(context: &WireContext, api: ApiKey, version: i16, body: Bytes) -> Option<Self> {
        let removed_version = RemovedVersion::find(api, version)
            .filter(|_| RemovedVersion::serves_removed_versions(&context.published.borrow().image));
        let (version, body) = match removed_version {
            Some(removed_version) => {
                (removed_version.converted_version(), removed_version.convert_request(&body)?)
            }
            None => (version, body),
        };
        Some(Self { removed_version, version, body })
    }
}

fn parse_envelope(
    context: &WireContext,
    response_header: ResponseFrameHeader,
    kafka_request: &KafkaRequest,
    envelope_size: usize,
) -> Result<ParsedRequest, Refusal> {
    let embedded_request = envelope::open(kafka_request)?;
    let EmbeddedRequest { api, version, reply_to: inner_response_header, .. } = embedded_request;
    let kafka_request = embedded_request.into_call();
    let ConvertedRequest { removed_version, version, body } =
        ConvertedRequest::new(context, api, version, kafka_request.body).ok_or_else(|| {
            unreadable_inner_request(format!("{api:?} of version {version} ends too early"))
        })?;
    let row = api::find(api as i16).filter(|row| row.versions.contains(&version));
    let supported_api =
        row.ok_or_else(|| unreadable_inner_request(format!("{api:?} has no version {version}")))?;
    let decoded_size = message_schemas::check_body(api, version, &body);
    let decoded_size = decoded_size.map_err(|reason| {
        unreadable_inner_request(format!("{api:?} of version {version}, {reason}"))
    })?;
    let response_format = ResponseFormat {
        header: response_header,
        version,
        removed_version,
        wrapper: ResponseWrapper::Envelope(inner_response_header),
    };
    let target = RequestTarget::Row {
        supported_api,
        request: KafkaRequest { version, body, ..kafka_request },
    };
    Ok(ParsedRequest {
        response_format,
        target,
        decoded_size: decoded_size.saturating_add(envelope_size),
    })
}

fn parse_peer_request(
    session: &ClientSession,
    header: &RequestFrameHeader,
    body: Bytes,
) -> ParsedRequest {
    session.permit.raise_class(ConnectionClass::Controller);
    let peer_request = PeerRequest { key: header.key, version: header.version, body };
    let response_format =
        ResponseFormat::without_wrapper(peer_response_header(header), header.version);
    ParsedRequest { response_format, target: RequestTarget::Peer(peer_request), decoded_size: 0 }
}

fn peer_response_header(header: &RequestFrameHeader) -> ResponseFrameHeader {
    ResponseFrameHeader { correlation_id: header.correlation_id, flexible: false }
}

/// A response that is known at once. Both kinds are encoded in version 0.
fn completed_request(
    response_header: ResponseFrameHeader,
    outcome: RequestOutcome,
) -> ParsedRequest {
    ParsedRequest {
        response_format: ResponseFormat::without_wrapper(response_header, 0),
        target: RequestTarget::Completed(outcome),
        decoded_size: 0,
    }
}
