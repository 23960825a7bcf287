//! SASL: from the frames of a client that is not in yet to who it is, and the same from the other end, by which
//! controllers log in to each other (`SaslServerAuthenticator`, `SaslClientAuthenticator`, 4.3.1).
//!
//! Both ends are machines without socket and clock. Frames come and go without their length. [`SaslServer`] serves one
//! connection for all of its life: [`SaslServer::expected_frame`] says what to do with the next frame, [`SaslServer::take`] what to
//! send and who is in. [`SaslClient`] begins, and says after each answer what to send next.
//!
//! What Kafka cannot: controllers log in to each other by SCRAM at a cold start. No leader means no new passwords,
//! so a node also accepts the password of its own JAAS entry. Where Kafka would refuse that password, it admits at most to
//! the private requests between controllers ([`LoginRole::ControllerOnly`]).

mod sasl_client;
mod shared_state;
mod request_codec;
mod image_credentials;
mod oauth;
mod plain;
mod verify_credentials;
mod scram;
mod sasl_server;
mod signed_token;
mod signing_key;
mod signing_keys;
mod token_request;

#[cfg(test)]
mod tests;

use bytes::Bytes;

pub use image_credentials::ImageCredentials;
pub(crate) use oauth::{TokenRejection, verify_token};
pub use sasl_client::{SaslClient, SaslClientStep};
pub use sasl_server::{ExpectedFrame, SaslServer};
pub use shared_state::{PreAuthHandler, SaslSharedState};
pub use signing_keys::SigningKeys;
pub(crate) use token_request::TokenRequest;
pub use token_request::{OwnToken, error_in_response};

/// A user's SCRAM credential, as the metadata log has it.
pub(crate) use yakt_core::records::UserScramCredentialRecord as ScramCredential;
pub use yakt_core::settings::sasl::Mechanism;

use yakt_core::base::ids::{Millis, Secret};
use yakt_core::base::metrics::LoginFailure;
use yakt_core::base::time_and_random::{Clock, Ticks};
use yakt_core::rules;

/// Both clocks: tokens expire by wall-clock time, sessions by monotonic time.
#[derive(Clone, Copy, Debug)]
pub struct ClockReading {
    /// Wall-clock time.
    pub wall: Millis,
    /// Monotonic time.
    pub ticks: Ticks,
}

impl ClockReading {
    /// The current time of this clock.
    pub fn of(clock: &dyn Clock) -> Self {
        Self { wall: clock.now(), ticks: clock.ticks() }
    }
}

/// The users and tokens that are not in the configuration.
pub trait CredentialStore: Send + Sync {
    /// The user's credential for this mechanism.
    fn scram(
        &self,
        user: &str,
        mechanism: rules::access::derive_scram_keys::ScramHash,
    ) -> Option<ScramCredential>;
    /// The delegation token with this id.
    fn token(&self, id: &str) -> Option<DelegationTokenCredential>;
}

/// The parts of a delegation token that a login needs.
#[derive(Clone, Debug)]
pub struct DelegationTokenCredential {
    /// The principal that owns it: `User:alice`.
    pub owner: String,
    /// Its HMAC; the password is its base64 text.
    pub hmac: Secret,
    /// When it expires, unless it is renewed.
    pub ends: Millis,
}

/// An authenticated client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthenticatedPrincipal {
    /// As in ACLs: `User:alice`.
    pub principal: String,
    /// It authenticated with a delegation token.
    pub token_authenticated: bool,
    /// The mechanism of the login.
    pub mechanism: Mechanism,
    /// After this time only a re-authentication is accepted ([`SaslServer::expected_frame`]).
    pub session_ends: Option<Ticks>,
    /// Whether it is another controller.
    pub role: LoginRole,
}

/// Whether a login proves that the client is another controller. The rights for Kafka's requests depend only
/// on the principal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoginRole {
    /// It does not.
    User,
    /// Its token has the same user as this node's own. Other programs may have such tokens, so this alone
    /// proves nothing.
    SameUser,
    /// It has the user name and the password with which this node logs in to other controllers.
    Controller,
    /// It has the login of this node, but Kafka would refuse this password, because it is not, or no longer, the user's own.
    ControllerOnly,
}

/// What to do after a frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SaslServerStep {
    /// Send this response; the login continues.
    Send(Bytes),
    /// The token is signed with an unknown key. Pass the same frame again after the issuer's keys were
    /// fetched ([`SigningKeys::request_refresh`]). That happens at most once in a login.
    Again,
    /// Send this response, even if it is empty. The client is now authenticated.
    Authenticated(Bytes, AuthenticatedPrincipal),
    /// Close the connection.
    Close(DelayedAuthFailure),
}

/// How to close a connection after a failed login.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DelayedAuthFailure {
    /// Wait this long, and read nothing meanwhile.
    pub after_ms: i64,
    /// Then send this response, if there is one, and close the connection.
    pub answer: Option<Bytes>,
    /// The reason for the metrics.
    pub reason: LoginFailure,
    /// The reason for the log. Names in it are escaped and shortened.
    pub why: String,
}

/// The client id of YAKt's controllers, in every release.
const CONTROLLER_CLIENT_ID: &str = "yakt";
/// The client id of YAKt's commands, which log in like any client.
const COMMAND_CLIENT_ID: &str = "yakt-command";

/// Maximum length of a name in the log.
const LOGGED_NAME_CHARS_MAX: usize = 100;

/// A name that a client sent, escaped and shortened for the log.
fn name_for_log(name: &str) -> String {
    name.chars().take(LOGGED_NAME_CHARS_MAX).flat_map(char::escape_debug).collect()
}

/// Compares two secrets in constant time.
fn constant_time_eq(a: &[u8], b: &[u8]) -> bool {
    let hash = |bytes| rules::access::derive_scram_keys::ScramHash::Sha256.hash(bytes);
    aws_lc_rs::constant_time::verify_slices_are_equal(&hash(a), &hash(b)).is_ok()
}
