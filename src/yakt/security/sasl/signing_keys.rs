//! The keys with which an identity provider signs tokens: a JWKS document (RFC 7517). `node/jwks_refresh.rs`
//! fetches it periodically, and also when a token has an unknown key, because the provider may have a new
//! one. The login with that token waits for the result.

use std::future::poll_fn;
use std::sync::{Arc, Mutex};
use std::task::{Poll, Waker};

use futures::FutureExt;
use futures::channel::oneshot;
use serde::Deserialize;
use serde_json::{Map, Value};

use super::signed_token::SignedToken;
use super::signing_key::{SigningKey, key_family, select_key};
use super::{TokenRejection, name_for_log};
use yakt_core::base::ids::Secret;
use yakt_core::base::locks::lock;

/// Maximum number of keys in a document. Providers usually publish the current one, the next one and a few
/// more.
const KEYS_MAX: usize = 100;
/// Maximum number of logins that wait for new keys; further ones fail at once.
const WAITERS_MAX: usize = 1_000;

/// The known keys of one identity provider; none at first.
#[derive(Default)]
pub struct SigningKeys {
    keys: Mutex<Arc<Vec<SigningKey>>>,
    /// The keys of the last document that cannot be used, each with the reason. They are logged once.
    ignored_keys: Mutex<Vec<String>>,
    refresh: Mutex<RefreshState>,
    own_login: Mutex<OwnLogin>,
}

/// The login of this node to the other controllers.
#[derive(Default)]
struct OwnLogin {
    token: Option<Secret>,
    /// The claims of the last of its tokens that was signed with a known key. They stay while the provider replaces
    /// its key, because the token and the keys are not fetched at the same time.
    verified_claims: Option<Arc<Map<String, Value>>>,
}

/// Requests for a refresh, because a token has an unknown key.
#[derive(Default)]
struct RefreshState {
    is_requested: bool,
    /// The task that fetches the keys.
    fetcher: Option<Waker>,
    waiters: Vec<oneshot::Sender<()>>,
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
        let keys = self.usable_keys(&document.keys);
        if keys.is_empty() {
            return Err("it has no key for signatures".to_owned());
        }
        let count = keys.len();
        *lock(&self.keys) = Arc::new(keys);
        self.verify_own_token();
        Ok(count)
    }

    /// Logs the other keys, unless the last document had them too.
    fn usable_keys(&self, published_keys: &[Value]) -> Vec<SigningKey> {
        let (mut keys, mut ignored_keys) = (Vec::new(), Vec::new());
        for value in published_keys {
            match SigningKey::from_jwk(value) {
                Ok(key) => keys.push(key),
                Err(reason) => {
                    let id = value["kid"].as_str().unwrap_or("without kid");
                    ignored_keys.push(format!("{}: {reason}", name_for_log(id)));
                }
            }
        }
        let mut logged_keys = lock(&self.ignored_keys);
        for key in ignored_keys.iter().filter(|key| !logged_keys.contains(key)) {
            tracing::info!("ignored the identity provider's key {key}");
        }
        *logged_keys = ignored_keys;
        keys
    }

    /// Requests a refresh, because a token has an unknown key. The returned future ends after the refresh;
    /// `None`: too many logins wait already.
    pub(crate) fn request_refresh(&self) -> Option<impl Future<Output = ()> + Send + Sync + use<>> {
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
    pub(crate) fn set_own_token(&self, token: Secret) {
        lock(&self.own_login).token = Some(token);
        self.verify_own_token();
    }

    fn verify_own_token(&self) {
        let mut own_login = lock(&self.own_login);
        let token = own_login.token.as_ref().and_then(|token| std::str::from_utf8(&token.0).ok());
        if let Some(claims) = token.and_then(|token| self.verified_claims(token).ok()) {
            own_login.verified_claims = Some(Arc::new(claims));
        }
    }

    /// The claims with which this node logs in. They may have expired.
    pub(super) fn own_claims(&self) -> Option<Arc<Map<String, Value>>> {
        lock(&self.own_login).verified_claims.clone()
    }

    /// The number of known keys.
    pub fn count(&self) -> usize {
        lock(&self.keys).len()
    }

    /// The claims of a token that one of these keys has signed.
    pub(super) fn verified_claims(
        &self,
        token: &str,
    ) -> Result<Map<String, Value>, TokenRejection> {
        let unreadable = || TokenRejection::For("cannot be read".to_owned());
        let token = SignedToken::parse(token).ok_or_else(unreadable)?;
        if key_family(&token.header.alg).is_none() {
            let algorithm = name_for_log(&token.header.alg);
            return Err(TokenRejection::For(format!("has the unsupported algorithm {algorithm}")));
        }
        let keys = Arc::clone(&lock(&self.keys));
        if !select_key(&keys, &token.header).ok_or(TokenRejection::UnknownKey)?.has_signed(&token) {
            // The provider may have a new key with the same id, or without one. This login does not wait for it.
            drop(self.request_refresh());
            return Err(TokenRejection::For("has a wrong signature".to_owned()));
        }
        token.unverified_claims().ok_or_else(unreadable)
    }
}
