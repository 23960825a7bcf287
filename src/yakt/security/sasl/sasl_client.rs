//! The client side of a login, with which controllers authenticate to each other.

use bytes::Bytes;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use kafka_protocol::protocol::StrBytes;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;

use super::request_codec::{
    AUTHENTICATE_VERSION, HANDSHAKE_VERSION, decode_response_body, encode_request,
};
use super::scram::client::{ScramClientFirst, ScramServerSignature};
use super::{COMMAND_CLIENT_ID, CONTROLLER_CLIENT_ID, Mechanism, oauth, plain};
use yakt_core::base::ids::{ApiKey, Secret};
use yakt_core::base::text::escaping::escape_line;
use yakt_core::rules::access::derive_scram_keys;
use yakt_core::settings::sasl::{LoginCredentials, OutboundLogin, SaslKeys};

/// A login is renewed after this percentage of its lifetime, plus up to ten more, so that the nodes of a
/// cluster do not renew at once (`SaslClientAuthenticator`, 4.3.1: 85 to 95).
const REAUTH_LIFETIME_PERCENT: i64 = 85;
/// Maximum length of a response text in an error message.
const LOGGED_TEXT_CHARS_MAX: usize = 1_000;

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
    login_count: u64,
    /// Correlation id of the last request. The caller sets it before [`Self::begin`]; each frame of the login
    /// has the next one.
    pub correlation: i32,
    state: SaslClientState,
    is_token_refused: bool,
}

enum SaslClientState {
    /// A mechanism was requested.
    AwaitingHandshake,
    /// The only message of the mechanism was sent.
    AwaitingResult,
    /// The token was refused, and the server may send the reason.
    AwaitingError,
    /// SCRAM's first message was sent.
    AwaitingServerFirst(ScramClientFirst),
    /// SCRAM's second message was sent.
    AwaitingServerFinal(ScramServerSignature),
    /// No response is expected.
    Idle,
}

impl SaslClient {
    /// A login with these keys; `None` if they have no password for it. `seed` is
    /// [`crate::system::entropy::secure_random_bytes`], new for each connection.
    pub fn new(keys: &SaslKeys, seed: [u8; 32]) -> Option<Self> {
        let Some(OutboundLogin::Password(mechanism, login)) = keys.outbound.clone() else {
            return None;
        };
        // A process without enabled mechanisms is not a controller.
        let is_command = keys.enabled.is_empty();
        let client_id = if is_command { COMMAND_CLIENT_ID } else { CONTROLLER_CLIENT_ID };
        Some(Self::with_credentials(client_id, mechanism, login, seed))
    }

    /// A login with a signed token.
    pub fn with_token(token: Secret, seed: [u8; 32]) -> Self {
        let login =
            LoginCredentials { username: "the user of its token".to_owned(), password: token };
        Self::with_credentials(CONTROLLER_CLIENT_ID, Mechanism::OauthBearer, login, seed)
    }

    fn with_credentials(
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
            login_count: 0,
            correlation: 0,
            state: SaslClientState::Idle,
            is_token_refused: false,
        }
    }

    /// The first request of a login or a re-authentication.
    pub fn begin(&mut self) -> Bytes {
        self.login_count += 1;
        self.state = SaslClientState::AwaitingHandshake;
        self.correlation = self.correlation.wrapping_add(1);
        let name = StrBytes::from_static_str(self.mechanism.name());
        let body = SaslHandshakeRequest::default().with_mechanism(name);
        encode_request(
            self.client_id,
            ApiKey::SaslHandshake,
            HANDSHAKE_VERSION,
            self.correlation,
            &body,
        )
    }

    /// Handles the response to the last request. The error says what to change, and where.
    pub fn next(&mut self, frame: Bytes) -> Result<SaslClientStep, String> {
        let mechanism = self.mechanism.name();
        match std::mem::replace(&mut self.state, SaslClientState::Idle) {
            SaslClientState::AwaitingHandshake => {
                self.check_handshake_response(frame)?;
                let (token, state) = self.first_message();
                self.state = state;
                Ok(SaslClientStep::Send(self.encode_authenticate_request(token)))
            }
            SaslClientState::AwaitingResult => match self.decode_response(frame)? {
                (token, next_step) if token.is_empty() => Ok(next_step),
                // The server refuses with a text, waits for one byte, and logs the reason.
                _ => {
                    self.state = SaslClientState::AwaitingError;
                    self.is_token_refused = true;
                    Ok(SaslClientStep::Send(self.encode_authenticate_request(vec![1])))
                }
            },
            SaslClientState::AwaitingError => {
                self.decode_response(frame)?;
                Err("it refuses the token of this node but reports successful authentication"
                    .to_owned())
            }
            SaslClientState::AwaitingServerFirst(client_first) => {
                let (token, _) = self.decode_response(frame)?;
                let (token, expected) = client_first.final_message(&self.login, &token)?;
                self.state = SaslClientState::AwaitingServerFinal(expected);
                Ok(SaslClientStep::Send(self.encode_authenticate_request(token)))
            }
            SaslClientState::AwaitingServerFinal(expected) => {
                let (token, next_step) = self.decode_response(frame)?;
                if expected.matches_response(&token) {
                    Ok(next_step)
                } else {
                    Err(format!(
                        "it accepted authentication with {mechanism} but does not know the password \
                         itself, so it may not be a controller of this cluster"
                    ))
                }
            }
            SaslClientState::Idle => Err("it sent an unexpected response".to_owned()),
        }
    }

    /// The token of this login, if the server has refused it.
    pub(crate) fn refused_token(&self) -> Option<&Secret> {
        self.is_token_refused.then_some(&self.login.password)
    }

    /// The probable reason if the server closed the connection instead of a response.
    pub fn closed(&self) -> String {
        match self.state {
            SaslClientState::AwaitingHandshake => {
                "it closed the connection at the first authentication \
             request; its listener may use TLS, or may not be a Kafka listener"
                    .to_owned()
            }
            _ => format!("it closed the connection during authentication as {:?}", self.login),
        }
    }

    fn first_message(&self) -> (Vec<u8>, SaslClientState) {
        let mechanism = match self.mechanism {
            Mechanism::Plain => {
                return (plain::encode_message(&self.login), SaslClientState::AwaitingResult);
            }
            Mechanism::OauthBearer => {
                return (oauth::encode_message(&self.login), SaslClientState::AwaitingResult);
            }
            Mechanism::ScramSha256 => derive_scram_keys::ScramHash::Sha256,
            Mechanism::ScramSha512 => derive_scram_keys::ScramHash::Sha512,
        };
        let nonce =
            derive_scram_keys::ScramHash::Sha256.hmac(&self.seed, &self.login_count.to_be_bytes());
        let client_first =
            ScramClientFirst::new(mechanism, &self.login, STANDARD_NO_PAD.encode(nonce));
        (client_first.first_message(), SaslClientState::AwaitingServerFirst(client_first))
    }

    fn encode_authenticate_request(&mut self, token: Vec<u8>) -> Bytes {
        self.correlation = self.correlation.wrapping_add(1);
        let body = SaslAuthenticateRequest::default().with_auth_bytes(token.into());
        let correlation_id = self.correlation;
        encode_request(
            self.client_id,
            ApiKey::SaslAuthenticate,
            AUTHENTICATE_VERSION,
            correlation_id,
            &body,
        )
    }

    fn check_handshake_response(&self, frame: Bytes) -> Result<(), String> {
        // The decoder would allocate as many names as the response claims to have.
        let name_count = frame.get(6..10).and_then(|bytes| bytes.first_chunk()).copied();
        if name_count.is_none_or(|name_count| i32::from_be_bytes(name_count) as usize > frame.len())
        {
            return Err("its response is invalid".to_owned());
        }
        let response: SaslHandshakeResponse =
            decode_response_body(frame, self.correlation, HANDSHAKE_VERSION)?;
        let mechanism = self.mechanism.name();
        match ResponseError::try_from_code(response.error_code) {
            None => Ok(()),
            Some(ResponseError::IllegalSaslState) => Err(
                "its listener does not use SASL; listener.security.protocol.map must be the same \
                 on all controllers"
                    .to_owned(),
            ),
            Some(ResponseError::UnsupportedSaslMechanism) => {
                let names: Vec<&str> =
                    response.mechanisms.iter().map(|name| name.as_str()).collect();
                Err(format!(
                    "its sasl.enabled.mechanisms lack {mechanism}; they are {}",
                    text_for_log(&names.join(", "))
                ))
            }
            Some(error) => Err(format!("it refuses the mechanism {mechanism}: {error:?}")),
        }
    }

    /// The token of a response without an error, and the next step if it was the last one.
    fn decode_response(&mut self, frame: Bytes) -> Result<(Bytes, SaslClientStep), String> {
        let response: SaslAuthenticateResponse =
            decode_response_body(frame, self.correlation, AUTHENTICATE_VERSION)?;
        if response.error_code != 0 {
            let text = response.error_message.unwrap_or_default();
            if self.mechanism == Mechanism::OauthBearer {
                self.is_token_refused = true;
                let text = text_for_log(&text);
                return Err(format!(
                    "it refuses the token of this node; its log has the reason ({text})"
                ));
            }
            return Err(format!(
                "it refuses authentication as {:?} by {}: it does not have this user, or has another password ({})",
                self.login,
                self.mechanism.name(),
                text_for_log(&text)
            ));
        }
        let percent = REAUTH_LIFETIME_PERCENT + i64::from(self.seed[0] % 11);
        let lifetime = Some(response.session_lifetime_ms).filter(|ms| *ms > 0);
        let renew_after_ms = lifetime.map(|ms| ms / 100 * percent + ms % 100 * percent / 100);
        Ok((response.auth_bytes, SaslClientStep::Authenticated { renew_after_ms }))
    }
}

/// Shortens and escapes a text from the server for the log. Quotes stay, because it can contain a command.
fn text_for_log(text: &str) -> String {
    escape_line(text).chars().take(LOGGED_TEXT_CHARS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_at_the_end_of_a_long_text_is_unchanged() {
        let text = "x".repeat(500) + " --add-config 'SCRAM-SHA-512=[password=...]'";
        assert_eq!(text_for_log(&format!("\n{text}")), format!(r"\n{text}"));
    }
}
