//! The client side of a login, with which controllers authenticate to each other.

use bytes::Bytes;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use kafka_protocol::protocol::StrBytes;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;

use super::request_codec::{AUTHENTICATE_VERSION, HANDSHAKE_VERSION, body_of, request};
use super::scram::client::{ScramClientFirst, ScramServerSignature};
use super::{COMMAND_CLIENT_ID, CONTROLLER_CLIENT_ID, Mechanism, oauth, plain};
use crate::ids::{ApiKey, Secret};
use crate::rules::derive_scram_keys;
use crate::settings::sasl::{LoginCredentials, OutboundLogin, SaslKeys};

/// A login is renewed after this percentage of its lifetime, plus up to ten more, so that the nodes of a
/// cluster do not renew at once (`SaslClientAuthenticator`, 4.3.1: 85 to 95).
const RENEWED_AFTER_PERCENT: i64 = 85;
/// Maximum length of a response text in an error message.
const TEXT_SHOWN_MAX: usize = 400;

/// What to do after a response.
#[derive(Debug, PartialEq, Eq)]
pub enum SaslClientStep {
    /// Send this request.
    Send(Bytes),
    /// This node is authenticated. After this time in milliseconds, if there is one, it must re-authenticate
    /// on the same connection.
    Authenticated {
        /// `None`: the login is valid as long as the connection.
        renew_after_ms: Option<i64>,
    },
}

/// The logins of this node on one connection.
pub struct SaslClient {
    client_id: &'static str,
    mechanism: Mechanism,
    login: LoginCredentials,
    seed: [u8; 32],
    begun: u64,
    /// Correlation id of the last request. The caller sets it before [`Self::begin`]; each frame of the login
    /// has the next one.
    pub correlation: i32,
    stage: SaslClientState,
}

enum SaslClientState {
    /// A mechanism was requested.
    Choosing,
    /// The only message of the mechanism was sent.
    Told,
    /// The token was refused, and the server may send the reason.
    Refused,
    /// SCRAM's first message was sent.
    Proving(ScramClientFirst),
    /// SCRAM's second message was sent.
    Expecting(ScramServerSignature),
    /// No response is expected.
    Still,
}

impl SaslClient {
    /// A login with these keys; `None` if they have no password for it. `seed` is
    /// [`crate::time_and_random::secure_random_bytes`], new for each connection.
    pub fn new(keys: &SaslKeys, seed: [u8; 32]) -> Option<Self> {
        let Some(OutboundLogin::Password(mechanism, login)) = keys.outbound.clone() else {
            return None;
        };
        // A process without enabled mechanisms is no controller.
        let is_command = keys.enabled.is_empty();
        let client_id = if is_command { COMMAND_CLIENT_ID } else { CONTROLLER_CLIENT_ID };
        Some(Self::with(client_id, mechanism, login, seed))
    }

    /// A login with a signed token.
    pub fn with_token(token: Secret, seed: [u8; 32]) -> Self {
        let login =
            LoginCredentials { username: "the user of its token".to_owned(), password: token };
        Self::with(CONTROLLER_CLIENT_ID, Mechanism::OauthBearer, login, seed)
    }

    fn with(
        client_id: &'static str,
        mechanism: Mechanism,
        login: LoginCredentials,
        seed: [u8; 32],
    ) -> Self {
        Self {
            client_id,
            mechanism,
            login,
            seed,
            begun: 0,
            correlation: 0,
            stage: SaslClientState::Still,
        }
    }

    /// The first request of a login or a re-authentication.
    pub fn begin(&mut self) -> Bytes {
        self.begun += 1;
        self.stage = SaslClientState::Choosing;
        self.correlation = self.correlation.wrapping_add(1);
        let name = StrBytes::from_static_str(self.mechanism.name());
        let body = SaslHandshakeRequest::default().with_mechanism(name);
        request(self.client_id, ApiKey::SaslHandshake, HANDSHAKE_VERSION, self.correlation, &body)
    }

    /// Handles the response to the last request. The error says what to change, and where.
    pub fn next(&mut self, answer: Bytes) -> Result<SaslClientStep, String> {
        let mechanism = self.mechanism.name();
        match std::mem::replace(&mut self.stage, SaslClientState::Still) {
            SaslClientState::Choosing => {
                self.check_choice(answer)?;
                let (token, stage) = self.first_proof();
                self.stage = stage;
                Ok(SaslClientStep::Send(self.send(token)))
            }
            SaslClientState::Told => match self.decode_response(answer)? {
                (token, next) if token.is_empty() => Ok(next),
                // The server refuses with a text, waits for one byte, and logs the reason.
                _ => {
                    self.stage = SaslClientState::Refused;
                    Ok(SaslClientStep::Send(self.send(vec![1])))
                }
            },
            SaslClientState::Refused => {
                self.decode_response(answer)?;
                Err("it refuses the token of this node but reports successful authentication"
                    .to_owned())
            }
            SaslClientState::Proving(proof) => {
                let (token, _) = self.decode_response(answer)?;
                let (token, expected) = proof.second(&self.login, &token)?;
                self.stage = SaslClientState::Expecting(expected);
                Ok(SaslClientStep::Send(self.send(token)))
            }
            SaslClientState::Expecting(expected) => {
                let (token, next) = self.decode_response(answer)?;
                match expected.is(&token) {
                    true => Ok(next),
                    false => Err(format!(
                        "it accepted authentication with {mechanism} but does not know the password \
                         itself, so it may not be a controller of this cluster"
                    )),
                }
            }
            SaslClientState::Still => Err("it sent an unexpected response".to_owned()),
        }
    }

    /// The probable reason if the server closed the connection instead of a response.
    pub fn closed(&self) -> String {
        match self.stage {
            SaslClientState::Choosing => "it closed the connection at the first authentication \
             request; its listener may use TLS, or may not be a Kafka listener"
                .to_owned(),
            _ => format!("it closed the connection during authentication as {:?}", self.login),
        }
    }

    fn first_proof(&self) -> (Vec<u8>, SaslClientState) {
        let mechanism = match self.mechanism {
            Mechanism::Plain => return (plain::token(&self.login), SaslClientState::Told),
            Mechanism::OauthBearer => return (oauth::message(&self.login), SaslClientState::Told),
            Mechanism::ScramSha256 => derive_scram_keys::ScramHash::Sha256,
            Mechanism::ScramSha512 => derive_scram_keys::ScramHash::Sha512,
        };
        let nonce =
            derive_scram_keys::ScramHash::Sha256.hmac(&self.seed, &self.begun.to_be_bytes());
        let proof = ScramClientFirst::new(mechanism, &self.login, STANDARD_NO_PAD.encode(nonce));
        (proof.first(), SaslClientState::Proving(proof))
    }

    fn send(&mut self, token: Vec<u8>) -> Bytes {
        self.correlation = self.correlation.wrapping_add(1);
        let body = SaslAuthenticateRequest::default().with_auth_bytes(token.into());
        let correlation = self.correlation;
        request(self.client_id, ApiKey::SaslAuthenticate, AUTHENTICATE_VERSION, correlation, &body)
    }

    fn check_choice(&self, answer: Bytes) -> Result<(), String> {
        // The decoder would allocate as many names as the response claims to have.
        let names = answer.get(6..10).and_then(|it| it.first_chunk()).copied();
        if names.is_none_or(|names| i32::from_be_bytes(names) as usize > answer.len()) {
            return Err("its response is invalid".to_owned());
        }
        let response: SaslHandshakeResponse = body_of(answer, self.correlation, HANDSHAKE_VERSION)?;
        let mechanism = self.mechanism.name();
        match ResponseError::try_from_code(response.error_code) {
            None => Ok(()),
            Some(ResponseError::IllegalSaslState) => Err(
                "its listener does not use SASL; listener.security.protocol.map must be the same \
                 on all controllers"
                    .to_owned(),
            ),
            Some(ResponseError::UnsupportedSaslMechanism) => {
                let names: Vec<&str> = response.mechanisms.iter().map(|it| it.as_str()).collect();
                Err(format!(
                    "its sasl.enabled.mechanisms lack {mechanism}; they are {}",
                    bounded(&names.join(", "))
                ))
            }
            Some(error) => Err(format!("it refuses the mechanism {mechanism}: {error:?}")),
        }
    }

    /// The token of a response without an error, and the next step if it was the last one.
    fn decode_response(&self, answer: Bytes) -> Result<(Bytes, SaslClientStep), String> {
        let response: SaslAuthenticateResponse =
            body_of(answer, self.correlation, AUTHENTICATE_VERSION)?;
        if response.error_code != 0 {
            let text = response.error_message.unwrap_or_default();
            if self.mechanism == Mechanism::OauthBearer {
                let text = bounded(&text);
                return Err(format!(
                    "it refuses the token of this node; its log has the reason ({text})"
                ));
            }
            return Err(format!(
                "it refuses authentication as {:?} by {}: it does not have this user, or has another password ({})",
                self.login,
                self.mechanism.name(),
                bounded(&text)
            ));
        }
        let percent = RENEWED_AFTER_PERCENT + i64::from(self.seed[0] % 11);
        let lifetime = Some(response.session_lifetime_ms).filter(|ms| *ms > 0);
        let renew_after_ms = lifetime.map(|ms| ms / 100 * percent + ms % 100 * percent / 100);
        Ok((response.auth_bytes, SaslClientStep::Authenticated { renew_after_ms }))
    }
}

/// Shortens and escapes a text from the server for the log.
fn bounded(text: &str) -> String {
    text.chars().take(TEXT_SHOWN_MAX).flat_map(char::escape_debug).collect()
}
