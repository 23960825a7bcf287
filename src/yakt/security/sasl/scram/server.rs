//! The server side of SCRAM (`ScramSaslServer`, 4.3.1).
//!
//! Kafka refuses an unknown user at once, which reveals which users exist. YAKt sends a salt for every name,
//! and the login fails later.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::{ClientFinal, ClientFirst, auth_message, recover_client_key};
use crate::security::sasl::verify_credentials::{
    LoginRejection, VerificationContext, VerifiedProof,
};
use crate::security::sasl::{
    DelegationTokenCredential, LoginRole, ScramCredential, constant_time_eq, name_for_log,
};
use yakt_core::base::ids::Secret;
use yakt_core::base::metrics::LoginFailure;
use yakt_core::base::text::escaping::quote_shell_argument;
use yakt_core::rules::access::derive_scram_keys::{ITERATIONS, ScramHash};
use yakt_core::settings::sasl::{EnabledMechanism, Mechanism};

/// A login after the server's first message.
#[derive(Debug)]
pub(crate) struct ScramChallenge {
    mechanism: ScramHash,
    user: String,
    /// The user's credential in the metadata log. For an unknown user it is a random one that no password
    /// matches.
    credential: ScramCredential,
    /// Whether the metadata log has one.
    is_credential_stored: bool,
    /// The passwords of other controllers, if this is the user with which this node logs in to them.
    controller_passwords: Vec<Secret>,
    token_credential: Option<DelegationTokenCredential>,
    is_token_auth: bool,
    /// The server's part of the nonce.
    nonce: String,
    client_first_bare: String,
    server_first: String,
}

impl ScramChallenge {
    /// Handles the client's first message.
    pub(crate) fn handle_client_first(
        mechanism: ScramHash,
        message: &[u8],
        enabled_mechanism: &EnabledMechanism,
        VerificationContext { credential_store: users, shared_state: shared, now, .. }: &VerificationContext<'_>,
    ) -> Result<(Self, Vec<u8>), LoginRejection> {
        let client_first = ClientFirst::parse(message).ok_or_else(malformed_message_rejection)?;
        let user = client_first.user;
        if client_first.authzid.is_some_and(|authzid| authzid != user) {
            return Err(LoginRejection::authzid_mismatch(&user));
        }
        let token = client_first.is_token_auth.then(|| users.token(&user)).flatten();
        let token_credential = token.filter(|token_credential| token_credential.ends > now.wall);
        let stored_credential = if client_first.is_token_auth {
            None
        } else {
            users
                .scram(&user, mechanism)
                .filter(|credential| credential.iterations >= *ITERATIONS.start())
        };
        let node_login = enabled_mechanism
            .own
            .as_ref()
            .filter(|node_login| !client_first.is_token_auth && node_login.username == user);
        let controller_passwords = node_login.into_iter().flat_map(|node_login| {
            [&node_login.password].into_iter().chain(&enabled_mechanism.secondary_password).cloned()
        });
        let is_credential_stored = stored_credential.is_some();
        let credential = stored_credential.unwrap_or_else(|| ScramCredential {
            salt: shared.fake_salt(&user).into(),
            iterations: *ITERATIONS.start(),
            ..ScramCredential::default()
        });
        let nonce = shared.generate_nonce();
        let salt = STANDARD.encode(&credential.salt.0);
        let server_first =
            format!("r={}{nonce},s={salt},i={}", client_first.nonce, credential.iterations);
        let response = server_first.clone().into_bytes();
        let challenge = Self {
            mechanism,
            credential,
            is_credential_stored,
            controller_passwords: controller_passwords.collect(),
            token_credential,
            is_token_auth: client_first.is_token_auth,
            nonce,
            client_first_bare: client_first.bare_message.to_owned(),
            server_first,
            user,
        };
        Ok((challenge, response))
    }

    /// Checks the proof, and returns the signature that proves the server's knowledge of the password.
    pub(crate) fn handle_client_final(
        self,
        message: &[u8],
        verification: &VerificationContext<'_>,
    ) -> Result<(Vec<u8>, VerifiedProof), LoginRejection> {
        let client_final = ClientFinal::parse(message).ok_or_else(malformed_message_rejection)?;
        // librdkafka up to 2.0 puts its own part before both. Kafka checks only the end as well
        // (`ScramSaslServer.evaluateResponse`, 4.3.1).
        if !client_final.nonce.ends_with(&self.nonce) {
            return Err(LoginRejection::without_client_message(
                "its nonce differs from the server's".to_owned(),
            )
            .with_reason(LoginFailure::Malformed));
        }
        let signed_bytes = auth_message(
            &self.client_first_bare,
            &self.server_first,
            client_final.message_without_proof,
        );
        let verify_proof = |credential: &ScramCredential| {
            let stored_key = &credential.stored_key.0;
            let key = recover_client_key(
                self.mechanism,
                stored_key,
                &signed_bytes,
                &client_final.client_proof,
            )?;
            let is_match = constant_time_eq(&self.mechanism.hash(&key), stored_key);
            is_match.then(|| self.mechanism.hmac(&credential.server_key.0, &signed_bytes))
        };
        let derive = |password: &Secret| {
            let ScramCredential { salt, iterations, .. } = &self.credential;
            verification.shared_state.derive_credential(
                self.mechanism,
                &self.user,
                password,
                &salt.0,
                *iterations,
            )
        };
        let (signature, proof) =
            if let Some(DelegationTokenCredential { owner, hmac, ends: expiry_ms }) =
                &self.token_credential
            {
                let password = STANDARD.encode(&hmac.0).into_bytes().into();
                let proof = VerifiedProof {
                    principal: owner.clone(),
                    is_token_authenticated: true,
                    expiry_ms: Some(*expiry_ms),
                    role: LoginRole::User,
                };
                (verify_proof(&derive(&password)), proof)
            } else if let Some(signature) = verify_proof(&self.credential) {
                let stored_key = &self.credential.stored_key.0;
                let matches_stored_key =
                    |password| constant_time_eq(&derive(password).stored_key.0, stored_key);
                let is_controller = self.controller_passwords.iter().any(matches_stored_key);
                let role = if is_controller { LoginRole::Controller } else { LoginRole::User };
                (Some(signature), VerifiedProof::for_user(&self.user, role))
            } else {
                let signature = self
                    .controller_passwords
                    .iter()
                    .find_map(|password| verify_proof(&derive(password)));
                if signature.is_some() && !verification.is_controller_client {
                    return Err(self.controller_only_rejection());
                }
                (signature, VerifiedProof::for_user(&self.user, LoginRole::ControllerOnly))
            };
        let signature = signature.ok_or_else(|| {
            LoginRejection::without_client_message(
                self.failure_reason(verification.is_controller_client),
            )
        })?;
        Ok((format!("v={}", STANDARD.encode(signature)).into_bytes(), proof))
    }

    /// Refuses a client that is not a controller but uses a password that is only valid between controllers.
    /// Kafka refuses it in the same way, because it is not in the metadata log.
    fn controller_only_rejection(&self) -> LoginRejection {
        let user = name_for_log(&self.user);
        if self.is_credential_stored {
            return LoginRejection::without_client_message(format!(
                "the password of user {user} was changed; this one is only in the sasl.jaas.config \
                 of controllers, and is valid only between them"
            ));
        }
        let mechanism = match self.mechanism {
            ScramHash::Sha256 => Mechanism::ScramSha256,
            ScramHash::Sha512 => Mechanism::ScramSha512,
        };
        let text = format!(
            "User {user} has no SCRAM credential: its password is only in the sasl.jaas.config of \
             controllers, and is valid only between them. A controller knows no credential until a \
             leader has reached it; the logs of the controllers say why none has. If the quorum has a \
             leader, create one with kafka-configs --alter --entity-type users --entity-name {} --add-config '{}=[password=...]'",
            quote_shell_argument(&self.user),
            mechanism.name()
        );
        LoginRejection::with_client_message(text.clone(), text)
    }

    /// The reason for the log, which may reveal whether the user exists.
    fn failure_reason(&self, is_controller_client: bool) -> String {
        let user = name_for_log(&self.user);
        let is_node_user = !self.controller_passwords.is_empty();
        match (self.is_token_auth, self.is_credential_stored || is_node_user) {
            (true, _) if self.token_credential.is_some() => {
                format!("the proof for delegation token {user} is wrong")
            }
            (true, _) => format!("delegation token {user} does not exist or has expired"),
            (false, true) if is_node_user && is_controller_client => format!(
                "the password of user {user} is wrong: another controller has a different one in its sasl.jaas.config. Until all \
                 have the same, add secondary_password=\"...\" with that one to the sasl.jaas.config of this node"
            ),
            (false, true) => format!("the password of user {user} is wrong"),
            (false, false) => format!("user {user} has no password for this mechanism"),
        }
    }
}

fn malformed_message_rejection() -> LoginRejection {
    let reason = "its SCRAM message is invalid".to_owned();
    LoginRejection::without_client_message(reason).with_reason(LoginFailure::Malformed)
}
