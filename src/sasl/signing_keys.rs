//! The keys with which an identity provider signs tokens: a JWKS document (RFC 7517). `node/jwks_refresh.rs`
//! fetches it periodically, and also when a token has an unknown key, because the provider may have a new
//! one. The login with that token waits for the result.

use std::future::poll_fn;
use std::sync::{Arc, Mutex};
use std::task::{Poll, Waker};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures::FutureExt;
use futures::channel::oneshot;
use jsonwebtoken::jwk::{Jwk, KeyAlgorithm, PublicKeyUse};
use jsonwebtoken::{Algorithm, DecodingKey};
use serde::Deserialize;
use serde_json::Value;

use crate::ids::Secret;
use crate::locks::lock;

/// Maximum number of keys in a document. Providers usually publish the current one, the next one and a few
/// more.
const KEYS_MAX: usize = 100;
/// Maximum number of logins that wait for new keys; further ones fail at once.
const WAITERS_MAX: usize = 1_000;

/// The known keys of one identity provider; none at first.
#[derive(Default)]
pub struct SigningKeys {
    keys: Mutex<Arc<Vec<SigningKey>>>,
    refresh: Mutex<RefreshState>,
    /// The token with which this node logs in to the other controllers.
    own_token: Mutex<Option<Secret>>,
}

/// Requests for a refresh, because a token has an unknown key.
#[derive(Default)]
struct RefreshState {
    is_requested: bool,
    /// The task that fetches the keys.
    fetcher: Option<Waker>,
    waiters: Vec<oneshot::Sender<()>>,
}

struct SigningKey {
    id: Option<String>,
    algorithm: Option<KeyAlgorithm>,
    key: DecodingKey,
}

#[derive(Deserialize)]
struct JwksDocument {
    keys: Vec<Value>,
}

impl SigningKeys {
    /// Replaces all keys by those of this document, and returns their number. After an error the old ones
    /// stay.
    pub fn replace(&self, document: &[u8]) -> Result<usize, String> {
        let document: JwksDocument =
            serde_json::from_slice(document).map_err(|_| "it is not a JWKS document".to_owned())?;
        if document.keys.len() > KEYS_MAX {
            return Err(format!("it has {} keys, more than {KEYS_MAX}", document.keys.len()));
        }
        // Keys of unknown types are ignored.
        let keys: Vec<SigningKey> =
            document.keys.into_iter().filter_map(SigningKey::from_jwk).collect();
        if keys.is_empty() {
            return Err("it has no key for signatures".to_owned());
        }
        let count = keys.len();
        *lock(&self.keys) = Arc::new(keys);
        Ok(count)
    }

    /// Requests a refresh, because a token has an unknown key. The returned future ends after the refresh;
    /// `None`: too many logins wait already.
    pub fn request_refresh(&self) -> Option<impl Future<Output = ()> + Send + Sync + use<>> {
        let mut refresh = lock(&self.refresh);
        refresh.is_requested = true;
        refresh.fetcher.take().into_iter().for_each(Waker::wake);
        refresh.waiters.retain(|waiter| !waiter.is_canceled());
        let (sender, receiver) = oneshot::channel();
        (refresh.waiters.len() < WAITERS_MAX).then(|| {
            refresh.waiters.push(sender);
            // The refresh drops the other end.
            receiver.map(|_| ())
        })
    }

    /// Ends when a refresh is requested. Only the task that fetches the keys may call it.
    pub async fn refresh_requested(&self) {
        poll_fn(|cx| {
            let mut refresh = lock(&self.refresh);
            if refresh.is_requested {
                return Poll::Ready(());
            }
            refresh.fetcher = Some(cx.waker().clone());
            Poll::Pending
        })
        .await;
    }

    /// Wakes all waiting logins after a refresh, whatever its result.
    pub fn refresh_done(&self) {
        let mut refresh = lock(&self.refresh);
        refresh.is_requested = false;
        refresh.waiters.clear();
    }

    /// Sets the token with which this node logs in to the other controllers. They log in with a token for the
    /// same user.
    pub fn set_own_token(&self, token: Secret) {
        *lock(&self.own_token) = Some(token);
    }

    /// The token with which this node logs in.
    pub(super) fn login_token(&self) -> Option<Secret> {
        lock(&self.own_token).clone()
    }

    /// The number of known keys.
    pub fn count(&self) -> usize {
        lock(&self.keys).len()
    }

    /// The keys that may have signed a token with this header; none if its key is unknown.
    pub(super) fn find_keys(&self, id: Option<&str>, algorithm: Algorithm) -> Vec<DecodingKey> {
        let keys = Arc::clone(&lock(&self.keys));
        let is_candidate = |key: &&SigningKey| {
            key.key.family() == algorithm.family()
                && key.algorithm.is_none_or(|key_algorithm| key_algorithm == algorithm.into())
                && (id.is_none() || key.id.as_deref() == id)
        };
        keys.iter().filter(is_candidate).map(|key| key.key.clone()).collect()
    }
}

impl SigningKey {
    fn from_jwk(mut value: Value) -> Option<Self> {
        correct_rsa_key(&mut value);
        let key: Jwk = serde_json::from_value(value).ok()?;
        let common_parameters = &key.common;
        if common_parameters
            .public_key_use
            .as_ref()
            .is_some_and(|key_use| *key_use != PublicKeyUse::Signature)
        {
            return None;
        }
        let id = common_parameters.key_id.clone();
        let algorithm = common_parameters.key_algorithm;
        let key = DecodingKey::from_jwk(&key).ok()?;
        Some(Self { id, algorithm, key })
    }
}

/// Gives an RSA key the form of RFC 7518. Some providers deviate from it in ways that Kafka accepts: their numbers are in
/// standard Base64, have padding or a leading zero byte, or the algorithm is the type of the key.
fn correct_rsa_key(key: &mut Value) {
    let Some(key) = key.as_object_mut().filter(|key| key.get("kty").is_some_and(|it| it == "RSA"))
    else {
        return;
    };
    key.retain(|name, value| name != "alg" || value != "RSA");
    for name in ["n", "e"] {
        let Some(Value::String(number)) = key.get_mut(name) else { continue };
        let url_safe_number = number.trim_end_matches('=').replace('+', "-").replace('/', "_");
        if let Ok(bytes) = URL_SAFE_NO_PAD.decode(url_safe_number) {
            let zero_count = bytes.iter().take_while(|byte| **byte == 0).count();
            *number = URL_SAFE_NO_PAD.encode(&bytes[zero_count..]);
        }
    }
}
