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
use yakt_core::base::ids::ApiKey;
use yakt_core::base::ids::header::{PEER_KEY_MIN, RequestFrameHeader};
use yakt_core::base::metrics::LoginFailure;
use yakt_core::base::time_and_random::Ticks;
use yakt_core::settings::sasl::SaslKeys;

/// Minimum interval between two re-authentications (`KafkaChannel.MIN_REAUTH_INTERVAL_ONE_SECOND_NANOS`,
/// 4.3.1).
const REAUTH_INTERVAL_MS_MIN: i64 = 1_000;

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
    sasl_config: Arc<SaslKeys>,
    shared_state: Arc<SaslSharedState>,
    signing_keys: Option<Arc<SigningKeys>>,
    state: SaslServerState,
    identity: Option<AuthenticatedPrincipal>,
    /// The client id is that of a YAKt controller.
    is_controller_client: bool,
    /// When the last re-authentication began.
    last_reauth_at: Option<Ticks>,
}

enum SaslServerState {
    /// ApiVersions or a mechanism may follow.
    New,
    /// ApiVersions was answered.
    ApiVersionsAnswered,
    /// The mechanism was chosen. Tokens have headers, or none after SaslHandshake v0.
    Authenticating {
        exchange: MechanismExchange,
        is_raw: bool,
    },
    /// The re-authentication uses another mechanism than the login.
    MechanismMismatch,
    Authenticated,
    Closed,
}

/// The result of a token.
enum TokenOutcome {
    Challenge(Vec<u8>, MechanismExchange),
    Retry(MechanismExchange),
    Authenticated(Vec<u8>, AuthenticatedPrincipal, i64),
}

impl SaslServer {
    /// For a new connection.
    pub fn new(sasl_config: Arc<SaslKeys>, shared_state: Arc<SaslSharedState>) -> Self {
        let state = SaslServerState::New;
        Self {
            sasl_config,
            shared_state,
            signing_keys: None,
            state,
            identity: None,
            is_controller_client: false,
            last_reauth_at: None,
        }
    }

    /// Also accepts tokens that these keys signed.
    pub fn with_signing_keys(self, signing_keys: Option<Arc<SigningKeys>>) -> Self {
        Self { signing_keys, ..self }
    }

    /// How to handle the next frame, by its API key. Call it before each frame; during the login the key does
    /// not matter.
    pub fn expected_frame(&self, key: i16, now: Ticks) -> ExpectedFrame {
        let (SaslServerState::Authenticated, Some(identity)) = (&self.state, &self.identity) else {
            return ExpectedFrame::Login;
        };
        let Some(session_end) = identity.session_ends else {
            return ExpectedFrame::Request;
        };
        // Controllers would have to reconnect, and a leader must not pause for that.
        if key >= PEER_KEY_MIN && identity.role != LoginRole::User {
            return ExpectedFrame::Request;
        }
        let is_early = self
            .last_reauth_at
            .is_some_and(|last_reauth| now.ms_since(last_reauth) < REAUTH_INTERVAL_MS_MIN);
        if key == ApiKey::SaslHandshake as i16 && !is_early {
            ExpectedFrame::Login
        } else if now > session_end {
            ExpectedFrame::SessionExpired
        } else {
            ExpectedFrame::Request
        }
    }

    /// Maximum length of the next frame; `None` once the client is authenticated.
    pub(crate) fn frame_bytes_max(&self) -> Option<usize> {
        (!matches!(self.state, SaslServerState::Authenticated))
            .then_some(self.sasl_config.sasl_server_max_receive_size)
    }

    /// Handles a frame for which [`ExpectedFrame::Login`] was returned.
    pub fn take(
        &mut self,
        frame: Bytes,
        users: &dyn CredentialStore,
        now: ClockReading,
    ) -> SaslServerStep {
        if frame.len() > self.sasl_config.sasl_server_max_receive_size
            && !matches!(self.state, SaslServerState::Authenticated)
        {
            self.state = SaslServerState::Closed;
            return close_immediately(
                LoginFailure::Malformed,
                "its frame is too long for authentication",
            );
        }
        match mem::replace(&mut self.state, SaslServerState::Closed) {
            SaslServerState::Authenticating { exchange, is_raw: true } => {
                self.handle_raw_token(exchange, &frame, users, now)
            }
            SaslServerState::MechanismMismatch => self.close_after_delay(
                None,
                LoginFailure::Changed,
                "it re-authenticated with another mechanism".to_owned(),
            ),
            SaslServerState::Closed => close_immediately(
                LoginFailure::Malformed,
                "it continued after its authentication had failed",
            ),
            state => self.handle_request(state, frame, users, now),
        }
    }

    fn handle_request(
        &mut self,
        state: SaslServerState,
        frame: Bytes,
        users: &dyn CredentialStore,
        now: ClockReading,
    ) -> SaslServerStep {
        let mut body = frame;
        let Ok(header) = RequestFrameHeader::take(&mut body) else {
            let detail = "it sent no Kafka request; it may use TLS, or may not be a Kafka client";
            return close_immediately(LoginFailure::Malformed, detail);
        };
        let Ok(api) = ApiKey::try_from(header.key) else {
            let detail = if header.key >= PEER_KEY_MIN {
                "a controller does not log in; its listener.security.protocol.map must be the \
                     same for this listener"
            } else {
                "it sent a request with an unknown API"
            };
            return close_immediately(LoginFailure::NotTried, detail);
        };
        match (state, api) {
            (SaslServerState::Authenticating { exchange, .. }, ApiKey::SaslAuthenticate) => {
                self.handle_authenticate(&header, body, exchange, users, now)
            }
            (SaslServerState::Authenticating { .. }, api) => {
                let detail = format!("it sent {api:?} during authentication");
                self.close_after_delay(
                    self.illegal_state_response(&header, api, body),
                    LoginFailure::Malformed,
                    detail,
                )
            }
            (SaslServerState::New, ApiKey::ApiVersions) => self.handle_api_versions(&header, body),
            (SaslServerState::ApiVersionsAnswered, ApiKey::ApiVersions) => {
                close_immediately(LoginFailure::Malformed, "it sent ApiVersions twice")
            }
            (_, ApiKey::SaslHandshake) => self.handle_handshake(&header, body, now),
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
    fn handle_api_versions(&mut self, header: &RequestFrameHeader, body: Bytes) -> SaslServerStep {
        let Some(response) = self.shared_state.pre_auth_handler.api_versions(header, body) else {
            return close_immediately(LoginFailure::Malformed, "its ApiVersions is invalid");
        };
        // In every version the error code follows the correlation id.
        let is_success = response.get(4..6) == Some(&[0, 0]);
        self.state =
            if is_success { SaslServerState::ApiVersionsAnswered } else { SaslServerState::New };
        SaslServerStep::Send(response)
    }

    /// The choice of a mechanism.
    fn handle_handshake(
        &mut self,
        header: &RequestFrameHeader,
        mut body: Bytes,
        now: ClockReading,
    ) -> SaslServerStep {
        let is_supported_version = (0..=request_codec::HANDSHAKE_VERSION).contains(&header.version);
        let request = is_supported_version
            .then(|| SaslHandshakeRequest::decode(&mut body, header.version).ok());
        let Some(request) = request.flatten() else {
            return close_immediately(LoginFailure::Malformed, "its SaslHandshake is invalid");
        };
        let names = self
            .sasl_config
            .enabled
            .iter()
            .map(|enabled_mechanism| enabled_mechanism.mechanism.name());
        let encode = |code: i16| {
            let response = SaslHandshakeResponse::default()
                .with_error_code(code)
                .with_mechanisms(names.map(StrBytes::from_static_str).collect());
            request_codec::encode_response(header, ApiKey::SaslHandshake, header.version, &response)
        };
        let requested_mechanism = Mechanism::of_name(&request.mechanism);
        let Some(mechanism) = requested_mechanism
            .filter(|requested_mechanism| self.sasl_config.of(*requested_mechanism).is_some())
        else {
            let detail = format!(
                "it requested the mechanism {}, which is not enabled",
                name_for_log(&request.mechanism)
            );
            let response = encode(ResponseError::UnsupportedSaslMechanism.code());
            return self.close_after_delay(response, LoginFailure::Mechanism, detail);
        };
        let Some(response) = encode(0) else {
            return close_immediately(
                LoginFailure::Malformed,
                "its SaslHandshake cannot be answered",
            );
        };
        self.is_controller_client = header.client_id.as_deref() == Some(CONTROLLER_CLIENT_ID);
        if self.identity.is_some() {
            self.last_reauth_at = Some(now.ticks);
        }
        self.state = match &self.identity {
            Some(identity) if identity.mechanism != mechanism => SaslServerState::MechanismMismatch,
            _ => SaslServerState::Authenticating {
                exchange: MechanismExchange::new(mechanism),
                is_raw: header.version == 0,
            },
        };
        SaslServerStep::Send(response)
    }

    /// A token with headers.
    fn handle_authenticate(
        &mut self,
        header: &RequestFrameHeader,
        mut body: Bytes,
        exchange: MechanismExchange,
        users: &dyn CredentialStore,
        now: ClockReading,
    ) -> SaslServerStep {
        let is_supported_version = (0..=2).contains(&header.version);
        let request = is_supported_version
            .then(|| SaslAuthenticateRequest::decode(&mut body, header.version).ok());
        let Some(request) = request.flatten() else {
            return close_immediately(LoginFailure::Malformed, "its SaslAuthenticate is invalid");
        };
        let encode = |response: SaslAuthenticateResponse| {
            request_codec::encode_response(
                header,
                ApiKey::SaslAuthenticate,
                header.version,
                &response,
            )
        };
        let mechanism = exchange.mechanism;
        let (token, session) = match self.verify_token(exchange, &request.auth_bytes, users, now) {
            Ok(TokenOutcome::Challenge(token, exchange)) => {
                self.state = SaslServerState::Authenticating { exchange, is_raw: false };
                (token, None)
            }
            Ok(TokenOutcome::Retry(exchange)) => {
                self.state = SaslServerState::Authenticating { exchange, is_raw: false };
                return SaslServerStep::Again;
            }
            Ok(TokenOutcome::Authenticated(token, identity, lifetime)) => {
                (token, Some((identity, lifetime)))
            }
            Err(rejection) => {
                let text = rejection
                    .client_message
                    .unwrap_or_else(|| self.generic_error_message(mechanism));
                let response = SaslAuthenticateResponse::default()
                    .with_error_code(ResponseError::SaslAuthenticationFailed.code())
                    .with_error_message(Some(text.into()));
                return self.close_after_delay(
                    encode(response),
                    rejection.reason,
                    rejection.detail,
                );
            }
        };
        let mut response = SaslAuthenticateResponse::default().with_auth_bytes(token.into());
        if let Some((_, lifetime)) = &session
            && header.version >= 1
        {
            response.session_lifetime_ms = *lifetime;
        }
        match (encode(response), session) {
            (Some(frame), Some((identity, _))) => self.set_authenticated(frame, identity),
            (Some(frame), None) => SaslServerStep::Send(frame),
            (None, _) => close_immediately(
                LoginFailure::Malformed,
                "its authentication request cannot be answered",
            ),
        }
    }

    /// A token without headers.
    fn handle_raw_token(
        &mut self,
        exchange: MechanismExchange,
        token: &[u8],
        users: &dyn CredentialStore,
        now: ClockReading,
    ) -> SaslServerStep {
        match self.verify_token(exchange, token, users, now) {
            Ok(TokenOutcome::Challenge(token, exchange)) => {
                self.state = SaslServerState::Authenticating { exchange, is_raw: true };
                SaslServerStep::Send(token.into())
            }
            Ok(TokenOutcome::Retry(exchange)) => {
                self.state = SaslServerState::Authenticating { exchange, is_raw: true };
                SaslServerStep::Again
            }
            Ok(TokenOutcome::Authenticated(token, identity, _)) => {
                self.set_authenticated(token.into(), identity)
            }
            Err(rejection) => self.close_after_delay(None, rejection.reason, rejection.detail),
        }
    }

    fn verify_token(
        &self,
        exchange: MechanismExchange,
        token: &[u8],
        credential_store: &dyn CredentialStore,
        now: ClockReading,
    ) -> Result<TokenOutcome, LoginRejection> {
        let sasl_config = &self.sasl_config;
        let shared_state = &self.shared_state;
        let signing_keys = self.signing_keys.as_deref();
        let mechanism = exchange.mechanism;
        let is_controller_client = self.is_controller_client;
        let verification = VerificationContext {
            sasl_config,
            shared_state,
            signing_keys,
            credential_store,
            now,
            is_controller_client,
        };
        match exchange.evaluate_message(token, &verification)? {
            MechanismStep::Challenge(response, exchange) => {
                Ok(TokenOutcome::Challenge(response, exchange))
            }
            MechanismStep::Retry(exchange) => Ok(TokenOutcome::Retry(exchange)),
            MechanismStep::Done(response, proof) => {
                let (identity, lifetime) = self.create_session(mechanism, proof, now)?;
                Ok(TokenOutcome::Authenticated(response, identity, lifetime))
            }
        }
    }

    /// The client's principal, and the lifetime of its session in milliseconds; 0: as long as the connection.
    fn create_session(
        &self,
        mechanism: Mechanism,
        proof: VerifiedProof,
        now: ClockReading,
    ) -> Result<(AuthenticatedPrincipal, i64), LoginRejection> {
        if let Some(previous_identity) = &self.identity
            && previous_identity.principal != proof.principal
        {
            let text =
                "Authentication failed: the principal must not change in a re-authentication";
            let (previous_name, current_name) =
                (name_for_log(&previous_identity.principal), name_for_log(&proof.principal));
            let detail = format!("{previous_name} re-authenticated as {current_name}");
            return Err(LoginRejection::with_client_message(text, detail)
                .with_reason(LoginFailure::Changed));
        }
        let credential_lifetime =
            proof.expiry_ms.map(|expiry_ms| expiry_ms.saturating_sub(now.wall).max(0));
        let reauth_ms = self
            .sasl_config
            .of(mechanism)
            .map(|enabled_mechanism| enabled_mechanism.connections_max_reauth_ms);
        let limits = credential_lifetime.into_iter().chain(reauth_ms.filter(|ms| *ms > 0));
        let lifetime = limits.min();
        let identity = AuthenticatedPrincipal {
            principal: proof.principal,
            token_authenticated: proof.is_token_authenticated,
            mechanism,
            session_ends: lifetime.map(|ms| now.ticks.plus_ms(ms)),
            role: proof.role,
        };
        Ok((identity, lifetime.unwrap_or_default()))
    }

    fn set_authenticated(
        &mut self,
        response: Bytes,
        identity: AuthenticatedPrincipal,
    ) -> SaslServerStep {
        self.state = SaslServerState::Authenticated;
        self.identity = Some(identity.clone());
        SaslServerStep::Authenticated(response, identity)
    }

    /// The error text if the exact reason would help an attacker.
    fn generic_error_message(&self, mechanism: Mechanism) -> String {
        let phase = if self.identity.is_some() { "re-authentication" } else { "authentication" };
        format!(
            "Authentication failed during {phase} due to invalid credentials with SASL mechanism {}",
            mechanism.name()
        )
    }

    /// The error for an API that is not allowed during a login.
    fn illegal_state_response(
        &self,
        header: &RequestFrameHeader,
        api: ApiKey,
        body: Bytes,
    ) -> Option<Bytes> {
        let code = ResponseError::IllegalSaslState.code();
        match api {
            ApiKey::ApiVersions => {
                let response = ApiVersionsResponse::default().with_error_code(code);
                // Versions that are not supported yet get the oldest response, as everywhere.
                request_codec::encode_response(header, api, header.version, &response)
                    .or_else(|| request_codec::encode_response(header, api, 0, &response))
            }
            ApiKey::SaslHandshake => {
                let response = SaslHandshakeResponse::default().with_error_code(code);
                request_codec::encode_response(header, api, header.version, &response)
            }
            _ => self.shared_state.pre_auth_handler.illegal_sasl_state(header, body),
        }
    }

    /// Closes the connection after a delay, which slows down password guessing.
    fn close_after_delay(
        &self,
        response: Option<Bytes>,
        reason: LoginFailure,
        detail: String,
    ) -> SaslServerStep {
        let delay_ms = self.sasl_config.connection_failed_authentication_delay_ms;
        SaslServerStep::Close(DelayedAuthFailure {
            after_ms: delay_ms,
            answer: response,
            reason,
            why: detail,
        })
    }
}

fn close_immediately(reason: LoginFailure, detail: &str) -> SaslServerStep {
    SaslServerStep::Close(DelayedAuthFailure {
        after_ms: 0,
        answer: None,
        reason,
        why: detail.to_owned(),
    })
}
