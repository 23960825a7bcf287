//! Authenticates a client with any mechanism.

use super::scram::server::ScramChallenge;
use super::shared_state::SaslSharedState;
use super::signing_keys::SigningKeys;
use super::{ClockReading, CredentialStore, LoginRole, Mechanism, name_for_log, oauth, plain};
use yakt_core::base::ids::Millis;
use yakt_core::base::metrics::LoginFailure;
use yakt_core::rules::access::derive_scram_keys;
use yakt_core::settings::sasl::SaslKeys;

/// The result of a successful login.
pub(super) struct VerifiedProof {
    /// `User:alice`.
    pub(super) principal: String,
    /// The client used a delegation token.
    pub(super) is_token_authenticated: bool,
    /// When the login expires.
    pub(super) expiry_ms: Option<Millis>,
    /// Whether the client is a controller.
    pub(super) role: LoginRole,
}

impl VerifiedProof {
    pub(super) fn for_user(name: &str, role: LoginRole) -> Self {
        let principal = format!("User:{name}");
        Self { principal, is_token_authenticated: false, expiry_ms: None, role }
    }
}

/// A failed login.
pub(super) struct LoginRejection {
    /// The error text for the client, if it may get a reason.
    pub(super) client_message: Option<String>,
    pub(super) detail: String,
    pub(super) reason: LoginFailure,
    /// The token is signed with an unknown key.
    pub(super) is_unknown_key: bool,
}

impl LoginRejection {
    pub(super) fn without_client_message(detail: String) -> Self {
        Self {
            client_message: None,
            detail,
            reason: LoginFailure::Credentials,
            is_unknown_key: false,
        }
    }

    pub(super) fn with_client_message(text: impl Into<String>, detail: String) -> Self {
        Self { client_message: Some(text.into()), ..Self::without_client_message(detail) }
    }

    pub(super) fn with_reason(self, reason: LoginFailure) -> Self {
        Self { reason, ..self }
    }

    /// The client authenticates as one user and requests another authorization id.
    pub(super) fn authzid_mismatch(user: &str) -> Self {
        let text = "Authentication failed: Client requested an authorization id that is different from username";
        Self::with_client_message(
            text,
            format!("user {} requested another authorization id", name_for_log(user)),
        )
    }
}

/// A login whose mechanism was chosen.
pub(super) struct MechanismExchange {
    pub(super) mechanism: Mechanism,
    state: MechanismState,
}

/// The state between two steps of a mechanism.
enum MechanismState {
    Initial,
    /// The unchanged token follows again after the issuer's keys were fetched.
    Retry,
    /// SCRAM's proof follows.
    AwaitingProof(Box<ScramChallenge>),
    /// The server has replied that its token is invalid, and must acknowledge that.
    AwaitingErrorAck(LoginRejection),
}

/// The result of a step.
pub(super) enum MechanismStep {
    /// Send this response and wait for the next message.
    Challenge(Vec<u8>, MechanismExchange),
    /// Repeat this step after the issuer's keys were fetched.
    Retry(MechanismExchange),
    /// Send this last response.
    Done(Vec<u8>, VerifiedProof),
}

/// Everything that is needed to check a message.
pub(super) struct VerificationContext<'a> {
    pub(super) sasl_config: &'a SaslKeys,
    pub(super) shared_state: &'a SaslSharedState,
    pub(super) signing_keys: Option<&'a SigningKeys>,
    pub(super) credential_store: &'a dyn CredentialStore,
    pub(super) now: ClockReading,
    /// The client id is that of a YAKt controller. That proves nothing. Others get Kafka's error if only a
    /// controller could be accepted.
    pub(super) is_controller_client: bool,
}

impl MechanismExchange {
    pub(super) fn new(mechanism: Mechanism) -> Self {
        Self { mechanism, state: MechanismState::Initial }
    }

    /// Handles the client's next message.
    pub(super) fn evaluate_message(
        self,
        token: &[u8],
        verification: &VerificationContext<'_>,
    ) -> Result<MechanismStep, LoginRejection> {
        let mechanism = self.mechanism;
        let enabled_mechanism = verification.sasl_config.of(mechanism);
        let enabled_mechanism = enabled_mechanism.ok_or_else(|| {
            LoginRejection::without_client_message("it is not enabled".to_owned())
        })?;
        let next_step =
            |response, state| Ok(MechanismStep::Challenge(response, Self { mechanism, state }));
        let challenge = |hash| {
            let (challenge, response) =
                ScramChallenge::handle_client_first(hash, token, enabled_mechanism, verification)?;
            next_step(response, MechanismState::AwaitingProof(Box::new(challenge)))
        };
        let is_first = matches!(self.state, MechanismState::Initial);
        match (self.state, mechanism) {
            (MechanismState::AwaitingErrorAck(rejection), _) => Err(rejection),
            (MechanismState::AwaitingProof(challenge), _) => {
                let (response, proof) = challenge.handle_client_final(token, verification)?;
                Ok(MechanismStep::Done(response, proof))
            }
            (_, Mechanism::Plain) => {
                plain::verify_message(token, enabled_mechanism, verification.is_controller_client)
                    .map(|proof| MechanismStep::Done(Vec::new(), proof))
            }
            (_, Mechanism::ScramSha256) => challenge(derive_scram_keys::ScramHash::Sha256),
            (_, Mechanism::ScramSha512) => challenge(derive_scram_keys::ScramHash::Sha512),
            (_, Mechanism::OauthBearer) => {
                match oauth::verify_message(
                    token,
                    enabled_mechanism.oauth.as_ref(),
                    verification.signing_keys,
                    verification.now,
                ) {
                    Ok(proof) => Ok(MechanismStep::Done(Vec::new(), proof)),
                    Err(rejection) if rejection.is_unknown_key && is_first => {
                        Ok(MechanismStep::Retry(Self { mechanism, state: MechanismState::Retry }))
                    }
                    Err(rejection)
                        if rejection.client_message.as_deref()
                            == Some(oauth::INVALID_TOKEN_RESPONSE) =>
                    {
                        next_step(
                            oauth::INVALID_TOKEN_RESPONSE.as_bytes().to_vec(),
                            MechanismState::AwaitingErrorAck(rejection),
                        )
                    }
                    Err(rejection) => Err(rejection),
                }
            }
        }
    }
}
