//! State that all logins of a node share: secrets, and credentials that take long to derive.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use bytes::Bytes;

use super::{ScramCredential, constant_time_eq};
use yakt_core::base::ids::Secret;
use yakt_core::base::ids::header::RequestFrameHeader;
use yakt_core::base::locks::lock;
use yakt_core::rules::access::derive_scram_keys::{ScramHash, text_salt};

/// Maximum number of derived credentials: controllers, and delegation tokens in use.
const CACHED_CREDENTIALS_MAX: usize = 1_000;
/// Length of a nonce in characters: 144 bits.
const NONCE_CHARS: usize = 24;

/// Responses of other modules to a client that is not authenticated yet, as frames without their length.
pub trait PreAuthHandler: Send + Sync {
    /// The response to ApiVersions in any version; `None` if the body is invalid.
    fn api_versions(&self, header: &RequestFrameHeader, body: Bytes) -> Option<Bytes>;
    /// The response of any other API with the error ILLEGAL_SASL_STATE, if it has one.
    fn illegal_sasl_state(&self, _header: &RequestFrameHeader, _body: Bytes) -> Option<Bytes> {
        None
    }
}

/// What all logins of a node share.
pub struct SaslSharedState {
    pub(super) pre_auth_handler: Box<dyn PreAuthHandler>,
    fake_salt_key: Vec<u8>,
    seed: [u8; 32],
    nonce_count: AtomicU64,
    credential_cache: Mutex<BTreeMap<(ScramHash, String), DerivedCredential>>,
}

/// A credential and the password that it was derived from.
struct DerivedCredential {
    password: Secret,
    credential: ScramCredential,
}

impl SaslSharedState {
    /// `cluster_secret` is a value that only the nodes of this cluster know, like its id: all of them must send the
    /// same salt for an unknown user. `seed` is [`crate::system::entropy::secure_random_bytes`], new at each
    /// start.
    pub fn new(
        pre_auth_handler: Box<dyn PreAuthHandler>,
        cluster_secret: &str,
        seed: [u8; 32],
    ) -> Self {
        let fake_salt_key = cluster_secret.as_bytes().to_vec();
        Self {
            pre_auth_handler,
            fake_salt_key,
            seed,
            nonce_count: AtomicU64::new(0),
            credential_cache: Mutex::default(),
        }
    }

    /// A new, unpredictable nonce.
    pub(super) fn generate_nonce(&self) -> String {
        let count = self.nonce_count.fetch_add(1, Ordering::Relaxed);
        let bytes = ScramHash::Sha256.hmac(&self.seed, &count.to_be_bytes());
        STANDARD_NO_PAD.encode(&bytes[..NONCE_CHARS / 4 * 3])
    }

    /// The salt for an unknown user. It looks like those of real users, and is always the same, so that it does
    /// not reveal which users exist.
    pub(super) fn fake_salt(&self, user: &str) -> Vec<u8> {
        text_salt(&ScramHash::Sha256.hmac(&self.fake_salt_key, user.as_bytes()))
    }

    /// The credential for this password. Deriving it takes milliseconds, so the last result for each user is
    /// kept.
    pub(super) fn derive_credential(
        &self,
        mechanism: ScramHash,
        user: &str,
        password: &Secret,
        salt: &[u8],
        iterations: i32,
    ) -> ScramCredential {
        let key = (mechanism, user.to_owned());
        let cached_credential =
            lock(&self.credential_cache).get(&key).and_then(|cached_credential| {
                let credential = &cached_credential.credential;
                let is_match = credential.salt.0 == salt
                    && credential.iterations == iterations
                    && constant_time_eq(&cached_credential.password.0, &password.0);
                is_match.then(|| credential.clone())
            });
        cached_credential.unwrap_or_else(|| {
            let salted_password = mechanism.salted_password(&password.0, salt, iterations);
            let credential =
                mechanism.credential(user, salt.to_vec(), &salted_password, iterations);
            let mut credential_cache = lock(&self.credential_cache);
            if credential_cache.len() >= CACHED_CREDENTIALS_MAX {
                credential_cache.clear();
            }
            let password = password.clone();
            credential_cache
                .insert(key, DerivedCredential { password, credential: credential.clone() });
            credential
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct NoopHandler;

    impl PreAuthHandler for NoopHandler {
        fn api_versions(&self, _: &RequestFrameHeader, _: Bytes) -> Option<Bytes> {
            None
        }
    }

    #[test]
    fn fake_salts_are_stable_and_in_kafka_format() {
        let new_state = |cluster_secret, seed| {
            SaslSharedState::new(Box::new(NoopHandler), cluster_secret, [seed; 32])
        };
        let (node, peer, other_cluster_node) =
            (new_state("q", 1), new_state("q", 2), new_state("r", 1));
        for user in 0..100 {
            let user = user.to_string();
            let salt = node.fake_salt(&user);
            assert!((20..=26).contains(&salt.len()), "{}", salt.escape_ascii());
            assert!(salt.iter().all(|byte| byte.is_ascii_digit() || byte.is_ascii_lowercase()));
            assert_eq!(salt, peer.fake_salt(&user));
            assert_ne!(salt, other_cluster_node.fake_salt(&user));
        }
        assert_ne!(node.fake_salt("a"), node.fake_salt("b"));
    }

    #[test]
    fn nonces_are_unique() {
        let shared_state = SaslSharedState::new(Box::new(NoopHandler), "q", [1; 32]);
        let nonces: std::collections::BTreeSet<_> =
            (0..100).map(|_| shared_state.generate_nonce()).collect();
        assert_eq!(nonces.len(), 100);
        assert!(nonces.iter().all(|nonce| nonce.len() == NONCE_CHARS && !nonce.contains(',')));
    }

    #[test]
    fn cached_credential_requires_same_password_and_salt() {
        let shared_state = SaslSharedState::new(Box::new(NoopHandler), "q", [1; 32]);
        let derive = |password: &str, salt: &[u8]| {
            let password = password.as_bytes().to_vec().into();
            shared_state.derive_credential(ScramHash::Sha256, "a", &password, salt, 2).stored_key
        };
        let first_credential = derive("p", b"s");
        assert_eq!(derive("p", b"s"), first_credential);
        assert!(derive("q", b"s") != first_credential && derive("p", b"t") != first_credential);
        for user in 0..CACHED_CREDENTIALS_MAX + 10 {
            shared_state.derive_credential(
                ScramHash::Sha256,
                &user.to_string(),
                &Secret::default(),
                b"s",
                1,
            );
        }
        assert!(lock(&shared_state.credential_cache).len() <= CACHED_CREDENTIALS_MAX);
    }
}
