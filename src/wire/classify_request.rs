//! Parses a frame: its row in the API table, its caller, and the memory that the decoded request can need.
//! The body is not decoded yet.

use bytes::Bytes;

use crate::api;
use crate::api::{ApiHandler, RemovedVersion, SupportedApi, message_schemas};
use crate::controller::forwarded_request_codec::{self, CHANGE_KEY, COMMAND_VERSION};
use crate::controller::leader_router::KafkaRequest;
use crate::ids::ApiKey;
use crate::metrics::CloseReason;
use crate::refusal::{Refusal, unreadable_inner_request};
use crate::rules::Caller;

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
    pub(super) form: ResponseFormat,
    pub(super) start: RequestTarget,
    /// The memory that the decoded request can need, beyond the frame.
    pub(super) decoded: usize,
}

/// What to do with a request.
pub(super) enum RequestTarget {
    /// Pass it to the handler of this row.
    Row(&'static SupportedApi, KafkaRequest),
    /// Pass it to the handler for other YAKt nodes.
    Peer(PeerRequest),
    /// Decide the request of a command for this caller.
    Command(Bytes, Caller),
    /// Send this response.
    Answered(RequestOutcome),
}

/// Parses a frame after its header. After an error the connection closes.
pub(super) fn open(
    context: &WireContext,
    rejection_logger: &RejectionLog,
    access: &ControllerAccess,
    session: &mut ClientSession,
    head: &RequestFrameHeader,
    body: Bytes,
) -> Result<ParsedRequest, CloseReason> {
    if head.key < PEER_KEY_MIN {
        if session.is_controller_only() && head.key != ApiKey::ApiVersions as i16 {
            rejection_logger.log_failed_authentication(
                session,
                "it logged in with a password that is only in the sasl.jaas.config of controllers, \
                 which is not sufficient for Kafka's requests",
            );
            return Err(CloseReason::Login);
        }
        rejection_logger.log_foreign_controller(session, head.key);
        return open_request(context, session, head, body);
    }
    if (head.key, head.version) == (CHANGE_KEY, COMMAND_VERSION) {
        let caller = access.command_caller(context, rejection_logger, session)?;
        return Ok(ParsedRequest {
            form: ResponseFormat::plain(peers_reply(head), head.version),
            decoded: body.len().saturating_mul(COMMAND_DECODED_FACTOR),
            start: RequestTarget::Command(body, caller),
        });
    }
    // A controller that adds this node to its quorum sends Raft requests only.
    if !(session.may_invite() && head.key < forwarded_request_codec::CALL_KEY) {
        access.check(context, rejection_logger, session)?;
    }
    match head.key {
        forwarded_request_codec::CALL_KEY => open_forwarded(context, session, head, body),
        _ => Ok(open_peers(session, head, body)),
    }
}

fn open_forwarded(
    context: &WireContext,
    session: &ClientSession,
    head: &RequestFrameHeader,
    body: Bytes,
) -> Result<ParsedRequest, CloseReason> {
    let call = forwarded_request_codec::take_call(body, &context.settings.cluster_id);
    let form = |version| ResponseFormat {
        wrap: ResponseWrapper::Forwarded,
        ..ResponseFormat::plain(peers_reply(head), version)
    };
    let known = call.and_then(|call| {
        let (row, decoded) = api::check_request(call.api, call.version, &call.body)?;
        session.permit.raise_class(ConnectionClass::Controller);
        Ok(ParsedRequest {
            form: form(call.version),
            start: RequestTarget::Row(row, call),
            decoded,
        })
    });
    match known {
        // A newer follower can forward requests that this node does not know. The connection stays open,
        // because it also carries other requests.
        Err(why @ (CloseReason::UnknownApi | CloseReason::UnsupportedVersion)) => {
            Ok(ParsedRequest {
                form: form(0),
                start: RequestTarget::Answered(RequestOutcome::Close(why)),
                decoded: 0,
            })
        }
        known => known,
    }
}

fn open_request(
    context: &WireContext,
    session: &mut ClientSession,
    head: &RequestFrameHeader,
    body: Bytes,
) -> Result<ParsedRequest, CloseReason> {
    let api = ApiKey::try_from(head.key).map_err(|()| CloseReason::UnknownApi)?;
    let to = ResponseFrameHeader::request(head, api);
    let converted = ConvertedRequest::of(context, api, head.version, body);
    let ConvertedRequest { removed, version, body } = converted.ok_or(CloseReason::Malformed)?;
    let (row, decoded) = match api::check_request(api, version, &body) {
        // Clients begin with their newest version. The response tells them the supported versions.
        Err(CloseReason::UnsupportedVersion) if api == ApiKey::ApiVersions => {
            let answer = Box::new(api::unsupported_api_versions());
            return Ok(answered(to, RequestOutcome::Answer(answer)));
        }
        checked => checked?,
    };
    let caller = session.caller(head.client_id.as_ref());
    let call = KafkaRequest { api, version, body, caller };
    let broker = matches!(api, ApiKey::BrokerRegistration | ApiKey::BrokerHeartbeat);
    if (broker || matches!(row.kind, ApiHandler::Feed))
        && authorization::check(context, row, &call, |_| true).is_ok()
    {
        session.permit.raise_class(ConnectionClass::Broker);
    }
    if api == ApiKey::Envelope {
        // A client that may send an Envelope can act as any principal.
        let may_send = authorization::check(context, row, &call, |_| true);
        let opened = may_send.and_then(|()| open_envelope(context, to, &call, decoded));
        return Ok(opened.unwrap_or_else(|refusal| {
            let answer = Box::new(envelope::refused(refusal.code));
            answered(to, RequestOutcome::Refused(refusal, answer))
        }));
    }
    Ok(ParsedRequest {
        form: ResponseFormat { removed, ..ResponseFormat::plain(to, version) },
        start: RequestTarget::Row(row, call),
        decoded,
    })
}

/// A request body in a version of the API table, if it came in one that Kafka 4.0 removed. Any other is unchanged.
struct ConvertedRequest {
    removed: Option<&'static RemovedVersion>,
    version: i16,
    body: Bytes,
}

impl ConvertedRequest {
    /// `None` if the body is malformed.
    fn of(context: &WireContext, api: ApiKey, version: i16, body: Bytes) -> Option<Self> {
        let removed = RemovedVersion::find(api, version)
            .filter(|_| RemovedVersion::are_served(&context.published.borrow().image));
        let (version, body) = match removed {
            Some(removed) => (removed.converted_version(), removed.convert_request(&body)?),
            None => (version, body),
        };
        Some(Self { removed, version, body })
    }
}

fn open_envelope(
    context: &WireContext,
    to: ResponseFrameHeader,
    call: &KafkaRequest,
    outer: usize,
) -> Result<ParsedRequest, Refusal> {
    let inner = envelope::open(call)?;
    let EmbeddedRequest { api, version, reply_to, .. } = inner;
    let call = inner.into_call();
    let ConvertedRequest { removed, version, body } =
        ConvertedRequest::of(context, api, version, call.body).ok_or_else(|| {
            unreadable_inner_request(format!("{api:?} of version {version} ends too early"))
        })?;
    let row = api::find(api as i16).filter(|row| row.versions.contains(&version));
    let row =
        row.ok_or_else(|| unreadable_inner_request(format!("{api:?} has no version {version}")))?;
    let decoded = message_schemas::check_body(api, version, &body);
    let decoded = decoded
        .map_err(|why| unreadable_inner_request(format!("{api:?} of version {version}, {why}")))?;
    let form = ResponseFormat { to, version, removed, wrap: ResponseWrapper::Envelope(reply_to) };
    let start = RequestTarget::Row(row, KafkaRequest { version, body, ..call });
    Ok(ParsedRequest { form, start, decoded: decoded.saturating_add(outer) })
}

fn open_peers(session: &ClientSession, head: &RequestFrameHeader, body: Bytes) -> ParsedRequest {
    session.permit.raise_class(ConnectionClass::Controller);
    let call = PeerRequest { key: head.key, version: head.version, body };
    let form = ResponseFormat::plain(peers_reply(head), head.version);
    ParsedRequest { form, start: RequestTarget::Peer(call), decoded: 0 }
}

fn peers_reply(head: &RequestFrameHeader) -> ResponseFrameHeader {
    ResponseFrameHeader { correlation_id: head.correlation_id, flexible: false }
}

/// A response that is known at once. Both kinds are encoded in version 0.
fn answered(to: ResponseFrameHeader, outcome: RequestOutcome) -> ParsedRequest {
    ParsedRequest {
        form: ResponseFormat::plain(to, 0),
        start: RequestTarget::Answered(outcome),
        decoded: 0,
    }
}
