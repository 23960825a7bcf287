//! The server side of a login, for one connection.
//!
//! When a connection is closed, and whether there is a response first, is as in Kafka: clients stop after an
//! error response, but retry after a close.

use std::mem;
use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{
    ApiVersionsResponse, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
    SaslHandshakeResponse,
};
use kafka_protocol::protocol::{Decodable, StrBytes};

use super::shared_state::SaslSharedState;
use super::signing_keys::SigningKeys;
use super::verify_credentials::{
    LoginRejection, MechanismExchange, MechanismStep, VerificationContext, VerifiedProof,
};
use super::{
    AuthenticatedPrincipal, CONTROLLER_CLIENT_ID, ClockReading, CredentialStore,
    DelayedAuthFailure, LoginRole, Mechanism, SaslServerStep, name_for_log, request_codec,
};
use crate::ids::ApiKey;
use crate::ids::header::{PEER_KEY_MIN, RequestFrameHeader};
use crate::metrics::LoginFailure;
use crate::settings::sasl::SaslKeys;
use crate::time_and_random::Ticks;

/// Minimum interval between two re-authentications (`KafkaChannel.MIN_REAUTH_INTERVAL_ONE_SECOND_NANOS`,
/// 4.3.1).
const RENEWAL_MS_MIN: i64 = 1_000;

/// How to handle the next request of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpectedFrame {
    /// A step of the login for [`SaslServer::take`].
    Login,
    /// A normal request of an authenticated client.
    Request,
    /// The session has expired, and the connection is closed without a response.
    SessionExpired,
}

/// The login of one connection, with its re-authentications.
pub struct SaslServer {
    keys: Arc<SaslKeys>,
    common: Arc<SaslSharedState>,
    signing_keys: Option<Arc<SigningKeys>>,
    state: SaslServerState,
    who: Option<AuthenticatedPrincipal>,
    /// The client id is that of a YAKt controller.
    is_controller_client: bool,
    /// When the last re-authentication began.
    renewed: Option<Ticks>,
}

enum SaslServerState {
    /// ApiVersions or a mechanism may follow.
    New,
    /// ApiVersions was answered.
    ApiVersionsAnswered,
    /// The mechanism was chosen. Tokens have headers, or none after SaslHandshake v0.
    Proving {
        proving: MechanismExchange,
        is_raw: bool,
    },
    /// The re-authentication uses another mechanism than the login.
    MechanismMismatch,
    In,
    Ended,
}

/// The result of a token.
enum TokenOutcome {
    More(Vec<u8>, MechanismExchange),
    Again(MechanismExchange),
    In(Vec<u8>, AuthenticatedPrincipal, i64),
}

impl SaslServer {
    /// For a new connection.
    pub fn new(keys: Arc<SaslKeys>, common: Arc<SaslSharedState>) -> Self {
        let state = SaslServerState::New;
        Self {
            keys,
            common,
            signing_keys: None,
            state,
            who: None,
            is_controller_client: false,
            renewed: None,
        }
    }

    /// Also accepts tokens that these keys signed.
    pub fn with_signing_keys(self, signing_keys: Option<Arc<SigningKeys>>) -> Self {
        Self { signing_keys, ..self }
    }

    /// How to handle the next frame, by its API key. Call it before each frame; during the login the key does
    /// not matter.
    pub fn expected_frame(&self, key: i16, now: Ticks) -> ExpectedFrame {
        let (SaslServerState::In, Some(who)) = (&self.state, &self.who) else {
            return ExpectedFrame::Login;
        };
        let Some(end) = who.session_ends else {
            return ExpectedFrame::Request;
        };
        // Controllers would have to reconnect, and a leader must not pause for that.
        if key >= PEER_KEY_MIN && who.role != LoginRole::User {
            return ExpectedFrame::Request;
        }
        let is_early = self.renewed.is_some_and(|last| now.ms_since(last) < RENEWAL_MS_MIN);
        match key == ApiKey::SaslHandshake as i16 && !is_early {
            true => ExpectedFrame::Login,
            false if now > end => ExpectedFrame::SessionExpired,
            false => ExpectedFrame::Request,
        }
    }

    /// Maximum length of the next frame; `None` once the client is authenticated.
    pub fn frame_bytes_max(&self) -> Option<usize> {
        (!matches!(self.state, SaslServerState::In))
            .then_some(self.keys.sasl_server_max_receive_size)
    }

    /// Handles a frame for which [`ExpectedFrame::Login`] was returned.
    pub fn take(
        &mut self,
        frame: Bytes,
        users: &dyn CredentialStore,
        now: ClockReading,
    ) -> SaslServerStep {
        if frame.len() > self.keys.sasl_server_max_receive_size
            && !matches!(self.state, SaslServerState::In)
        {
            self.state = SaslServerState::Ended;
            return at_once(LoginFailure::Malformed, "its frame is too long for authentication");
        }
        match mem::replace(&mut self.state, SaslServerState::Ended) {
            SaslServerState::Proving { proving, is_raw: true } => {
                self.take_raw(proving, &frame, users, now)
            }
            SaslServerState::MechanismMismatch => self.later(
                None,
                LoginFailure::Changed,
                "it re-authenticated with another mechanism".to_owned(),
            ),
            SaslServerState::Ended => {
                at_once(LoginFailure::Malformed, "it continued after its authentication had failed")
            }
            state => self.take_request(state, frame, users, now),
        }
    }

    fn take_request(
        &mut self,
        state: SaslServerState,
        frame: Bytes,
        users: &dyn CredentialStore,
        now: ClockReading,
    ) -> SaslServerStep {
        let mut body = frame;
        let Ok(head) = RequestFrameHeader::take(&mut body) else {
            let why = "it sent no Kafka request; it may use TLS, or may not be a Kafka client";
            return at_once(LoginFailure::Malformed, why);
        };
        let Ok(api) = ApiKey::try_from(head.key) else {
            let why = match head.key >= PEER_KEY_MIN {
                true => {
                    "a controller does not log in; its listener.security.protocol.map must be the \
                     same for this listener"
                }
                false => "it sent a request with an unknown API",
            };
            return at_once(LoginFailure::NotTried, why);
        };
        match (state, api) {
            (SaslServerState::Proving { proving, .. }, ApiKey::SaslAuthenticate) => {
                self.authenticate(&head, body, proving, users, now)
            }
            (SaslServerState::Proving { .. }, api) => {
                let why = format!("it sent {api:?} during authentication");
                self.later(self.out_of_turn(&head, api, body), LoginFailure::Malformed, why)
            }
            (SaslServerState::New, ApiKey::ApiVersions) => self.answer_api_versions(&head, body),
            (SaslServerState::ApiVersionsAnswered, ApiKey::ApiVersions) => {
                at_once(LoginFailure::Malformed, "it sent ApiVersions twice")
            }
            (_, ApiKey::SaslHandshake) => self.handshake(&head, body, now),
            (_, api) => SaslServerStep::Close(DelayedAuthFailure {
                after_ms: 0,
                answer: None,
                reason: LoginFailure::NotTried,
                why: format!(
                    "it sent {api:?} without authentication; its security.protocol must be SASL_SSL or \
                     SASL_PLAINTEXT, as on this listener"
                ),
            }),
        }
    }

    /// ApiVersions. After an error in it the client may repeat it.
    fn answer_api_versions(&mut self, head: &RequestFrameHeader, body: Bytes) -> SaslServerStep {
        let Some(answer) = self.common.front.api_versions(head, body) else {
            return at_once(LoginFailure::Malformed, "its ApiVersions is invalid");
        };
        // In every version the error code follows the correlation id.
        let is_good = answer.get(4..6) == Some(&[0, 0]);
        self.state =
            if is_good { SaslServerState::ApiVersionsAnswered } else { SaslServerState::New };
        SaslServerStep::Send(answer)
    }

    /// The choice of a mechanism.
    fn handshake(
        &mut self,
        head: &RequestFrameHeader,
        mut body: Bytes,
        now: ClockReading,
    ) -> SaslServerStep {
        let is_known = (0..=request_codec::HANDSHAKE_VERSION).contains(&head.version);
        let request = is_known.then(|| SaslHandshakeRequest::decode(&mut body, head.version).ok());
        let Some(request) = request.flatten() else {
            return at_once(LoginFailure::Malformed, "its SaslHandshake is invalid");
        };
        let names = self.keys.enabled.iter().map(|it| it.mechanism.name());
        let answer = |code: i16| {
            let response = SaslHandshakeResponse::default()
                .with_error_code(code)
                .with_mechanisms(names.map(StrBytes::from_static_str).collect());
            request_codec::answer(head, ApiKey::SaslHandshake, head.version, &response)
        };
        let chosen = Mechanism::of_name(&request.mechanism);
        let Some(mechanism) = chosen.filter(|chosen| self.keys.of(*chosen).is_some()) else {
            let why = format!(
                "it requested the mechanism {}, which is not enabled",
                name_for_log(&request.mechanism)
            );
            let answer = answer(ResponseError::UnsupportedSaslMechanism.code());
            return self.later(answer, LoginFailure::Mechanism, why);
        };
        let Some(answer) = answer(0) else {
            return at_once(LoginFailure::Malformed, "its SaslHandshake cannot be answered");
        };
        self.is_controller_client = head.client_id.as_deref() == Some(CONTROLLER_CLIENT_ID);
        if self.who.is_some() {
            self.renewed = Some(now.ticks);
        }
        self.state = match &self.who {
            Some(who) if who.mechanism != mechanism => SaslServerState::MechanismMismatch,
            _ => SaslServerState::Proving {
                proving: MechanismExchange::new(mechanism),
                is_raw: head.version == 0,
            },
        };
        SaslServerStep::Send(answer)
    }

    /// A token with headers.
    fn authenticate(
        &mut self,
        head: &RequestFrameHeader,
        mut body: Bytes,
        proving: MechanismExchange,
        users: &dyn CredentialStore,
        now: ClockReading,
    ) -> SaslServerStep {
        let is_known = (0..=2).contains(&head.version);
        let request =
            is_known.then(|| SaslAuthenticateRequest::decode(&mut body, head.version).ok());
        let Some(request) = request.flatten() else {
            return at_once(LoginFailure::Malformed, "its SaslAuthenticate is invalid");
        };
        let answer = |response: SaslAuthenticateResponse| {
            request_codec::answer(head, ApiKey::SaslAuthenticate, head.version, &response)
        };
        let mechanism = proving.mechanism;
        let (token, admitted) = match self.verify(proving, &request.auth_bytes, users, now) {
            Ok(TokenOutcome::More(token, proving)) => {
                self.state = SaslServerState::Proving { proving, is_raw: false };
                (token, None)
            }
            Ok(TokenOutcome::Again(proving)) => {
                self.state = SaslServerState::Proving { proving, is_raw: false };
                return SaslServerStep::Again;
            }
            Ok(TokenOutcome::In(token, identity, lifetime)) => (token, Some((identity, lifetime))),
            Err(refused) => {
                let text = refused.text.unwrap_or_else(|| self.failed(mechanism));
                let response = SaslAuthenticateResponse::default()
                    .with_error_code(ResponseError::SaslAuthenticationFailed.code())
                    .with_error_message(Some(text.into()));
                return self.later(answer(response), refused.reason, refused.why);
            }
        };
        let mut response = SaslAuthenticateResponse::default().with_auth_bytes(token.into());
        if let Some((_, lifetime)) = &admitted
            && head.version >= 1
        {
            response.session_lifetime_ms = *lifetime;
        }
        match (answer(response), admitted) {
            (Some(answer), Some((identity, _))) => self.set_authenticated(answer, identity),
            (Some(answer), None) => SaslServerStep::Send(answer),
            (None, _) => {
                at_once(LoginFailure::Malformed, "its authentication request cannot be answered")
            }
        }
    }

    /// A token without headers.
    fn take_raw(
        &mut self,
        proving: MechanismExchange,
        token: &[u8],
        users: &dyn CredentialStore,
        now: ClockReading,
    ) -> SaslServerStep {
        match self.verify(proving, token, users, now) {
            Ok(TokenOutcome::More(token, proving)) => {
                self.state = SaslServerState::Proving { proving, is_raw: true };
                SaslServerStep::Send(token.into())
            }
            Ok(TokenOutcome::Again(proving)) => {
                self.state = SaslServerState::Proving { proving, is_raw: true };
                SaslServerStep::Again
            }
            Ok(TokenOutcome::In(token, identity, _)) => {
                self.set_authenticated(token.into(), identity)
            }
            Err(refused) => self.later(None, refused.reason, refused.why),
        }
    }

    fn verify(
        &self,
        proving: MechanismExchange,
        token: &[u8],
        users: &dyn CredentialStore,
        now: ClockReading,
    ) -> Result<TokenOutcome, LoginRejection> {
        let (keys, common) = (&self.keys, &self.common);
        let signing_keys = self.signing_keys.as_deref();
        let mechanism = proving.mechanism;
        let is_controller_client = self.is_controller_client;
        let verification =
            VerificationContext { keys, common, signing_keys, users, now, is_controller_client };
        match proving.take(token, &verification)? {
            MechanismStep::More(answer, proving) => Ok(TokenOutcome::More(answer, proving)),
            MechanismStep::Again(proving) => Ok(TokenOutcome::Again(proving)),
            MechanismStep::Done(answer, proven) => {
                let (identity, lifetime) = self.identify(mechanism, proven, now)?;
                Ok(TokenOutcome::In(answer, identity, lifetime))
            }
        }
    }

    /// The client's principal, and the lifetime of its session in milliseconds; 0: as long as the connection.
    fn identify(
        &self,
        mechanism: Mechanism,
        proven: VerifiedProof,
        now: ClockReading,
    ) -> Result<(AuthenticatedPrincipal, i64), LoginRejection> {
        if let Some(before) = &self.who
            && before.principal != proven.principal
        {
            let text =
                "Authentication failed: the principal must not change in a re-authentication";
            let (was, is) = (name_for_log(&before.principal), name_for_log(&proven.principal));
            let why = format!("{was} re-authenticated as {is}");
            return Err(LoginRejection::with_text(text, why).with_reason(LoginFailure::Changed));
        }
        let by_proof = proven.ends.map(|ends| ends.saturating_sub(now.wall).max(0));
        let by_rule = self.keys.of(mechanism).map(|it| it.connections_max_reauth_ms);
        let ends = by_proof.into_iter().chain(by_rule.filter(|ms| *ms > 0));
        let lifetime = ends.min();
        let identity = AuthenticatedPrincipal {
            principal: proven.principal,
            token_authenticated: proven.token_authenticated,
            mechanism,
            session_ends: lifetime.map(|ms| now.ticks.plus_ms(ms)),
            role: proven.role,
        };
        Ok((identity, lifetime.unwrap_or_default()))
    }

    fn set_authenticated(
        &mut self,
        answer: Bytes,
        identity: AuthenticatedPrincipal,
    ) -> SaslServerStep {
        self.state = SaslServerState::In;
        self.who = Some(identity.clone());
        SaslServerStep::Authenticated(answer, identity)
    }

    /// The error text if the exact reason would help an attacker.
    fn failed(&self, mechanism: Mechanism) -> String {
        let what = if self.who.is_some() { "re-authentication" } else { "authentication" };
        format!(
            "Authentication failed during {what} due to invalid credentials with SASL mechanism {}",
            mechanism.name()
        )
    }

    /// The error for an API that is not allowed during a login.
    fn out_of_turn(&self, head: &RequestFrameHeader, api: ApiKey, body: Bytes) -> Option<Bytes> {
        let code = ResponseError::IllegalSaslState.code();
        match api {
            ApiKey::ApiVersions => {
                let response = ApiVersionsResponse::default().with_error_code(code);
                // Versions that are not supported yet get the oldest response, as everywhere.
                request_codec::answer(head, api, head.version, &response)
                    .or_else(|| request_codec::answer(head, api, 0, &response))
            }
            ApiKey::SaslHandshake => {
                let response = SaslHandshakeResponse::default().with_error_code(code);
                request_codec::answer(head, api, head.version, &response)
            }
            _ => self.common.front.illegal_sasl_state(head, body),
        }
    }

    /// Closes the connection after a delay, which slows down password guessing.
    fn later(&self, answer: Option<Bytes>, reason: LoginFailure, why: String) -> SaslServerStep {
        let after_ms = self.keys.connection_failed_authentication_delay_ms;
        SaslServerStep::Close(DelayedAuthFailure { after_ms, answer, reason, why })
    }
}

fn at_once(reason: LoginFailure, why: &str) -> SaslServerStep {
    SaslServerStep::Close(DelayedAuthFailure {
        after_ms: 0,
        answer: None,
        reason,
        why: why.to_owned(),
    })
}
