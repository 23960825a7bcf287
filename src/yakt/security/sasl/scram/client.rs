//! The client side of SCRAM. It also checks that the server knows the password (`ScramSaslClient`, 4.3.1).

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::{ServerFirst, auth_message, escape_name, xor_bytes};
use crate::security::sasl::constant_time_eq;
use yakt_core::rules::access::derive_scram_keys::{ITERATIONS, ScramHash};
use yakt_core::settings::sasl::LoginCredentials;

/// No channel binding: `n,,` in base64.
const NO_BINDING: &str = "c=biws";
/// A server could otherwise request hours of hashing.
const ITERATIONS_MAX: i32 = 1 << 16;

/// A login before the server's first message.
#[derive(Debug)]
pub(crate) struct ScramClientFirst {
    mechanism: ScramHash,
    nonce: String,
    client_first_bare: String,
}

impl ScramClientFirst {
    /// The nonce must be new and unpredictable.
    pub(crate) fn new(mechanism: ScramHash, login: &LoginCredentials, nonce: String) -> Self {
        let client_first_bare = format!("n={},r={nonce}", escape_name(&login.username));
        Self { mechanism, nonce, client_first_bare }
    }

    /// The first message.
    pub(crate) fn first_message(&self) -> Vec<u8> {
        format!("n,,{}", self.client_first_bare).into_bytes()
    }

    /// The second message, and the expected response of the server.
    pub(crate) fn final_message(
        &self,
        login: &LoginCredentials,
        response: &[u8],
    ) -> Result<(Vec<u8>, ScramServerSignature), String> {
        const INVALID_MESSAGE: &str = "its SCRAM message is invalid";
        let server_first = std::str::from_utf8(response).map_err(|_| INVALID_MESSAGE)?;
        let challenge = ServerFirst::parse(server_first).ok_or(INVALID_MESSAGE)?;
        if !challenge.nonce.starts_with(&self.nonce) || challenge.nonce.len() == self.nonce.len() {
            return Err("its nonce does not begin with this node's".to_owned());
        }
        let allowed_iterations = *ITERATIONS.start()..=ITERATIONS_MAX;
        if !allowed_iterations.contains(&challenge.iterations) {
            return Err(format!(
                "it requests {} iterations, more than the limit",
                challenge.iterations
            ));
        }
        let password = &login.password.0;
        let salted_password =
            self.mechanism.salted_password(password, &challenge.salt, challenge.iterations);
        let without_proof = format!("{NO_BINDING},r={}", challenge.nonce);
        let signed_bytes = auth_message(&self.client_first_bare, server_first, &without_proof);
        let client_key = self.mechanism.hmac(&salted_password, b"Client Key");
        let signature = self.mechanism.hmac(&self.mechanism.hash(&client_key), &signed_bytes);
        let proof = STANDARD.encode(xor_bytes(&client_key, &signature));
        let server_key = self.mechanism.hmac(&salted_password, b"Server Key");
        let expected = ScramServerSignature(self.mechanism.hmac(&server_key, &signed_bytes));
        Ok((format!("{without_proof},p={proof}").into_bytes(), expected))
    }
}

/// The signature of a server that knows the password.
pub(crate) struct ScramServerSignature(Vec<u8>);

impl ScramServerSignature {
    /// Whether the server's last message contains it.
    pub(crate) fn matches_response(&self, response: &[u8]) -> bool {
        let signature = response
            .strip_prefix(b"v=")
            .and_then(|encoded_signature| STANDARD.decode(encoded_signature).ok());
        signature.is_some_and(|signature| constant_time_eq(&signature, &self.0))
    }
}
