//! Checks the header `Authorization`. A Basic password is compared with the PLAIN users of the Kafka
//! listeners, and with the stored credentials of the enabled SCRAM mechanisms. A Bearer token is checked like one
//! for OAUTHBEARER. The operator's token can stand in either place.
//!
//! Deriving a SCRAM key takes milliseconds by design, and programs send their password with each request. So
//! a successful login is remembered until the credential changes. Keys are derived one at a time on a
//! blocking thread, so that guessing passwords takes no more than one thread.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use axum::http::{HeaderValue, StatusCode};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kafka_protocol::error::ResponseError;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::controller::refusal_log::RefusalLog;
use crate::http::NodeContext;
use crate::http::open_connections::CONNECTIONS_MAX;
use crate::http::response::HttpError;
use crate::security::TokenValidator;
use crate::security::operator_token::OperatorToken;
use crate::system::entropy::secure_random_bytes;
use yakt_core::base::ids::{ApiKey, Millis, Secret};
use yakt_core::base::locks::lock;
use yakt_core::base::metrics::LoginFailure;
use yakt_core::base::refusal::Refusal;
use yakt_core::image::Image;
use yakt_core::records::UserScramCredentialRecord;
use yakt_core::rules::access::derive_scram_keys::{ITERATIONS, ScramHash};
use yakt_core::settings::Settings;
use yakt_core::settings::sasl::Mechanism;

/// Maximum number of users whose logins are remembered: one for each connection of a listener.
const CACHED_LOGINS_MAX: usize = CONNECTIONS_MAX;
/// Maximum length of a user name in the log.
const LOGGED_NAME_LENGTH_MAX: usize = 100;
/// The salt for users that have none: a wrong name takes as long as a wrong password.
const DUMMY_SALT: &[u8] = b"whoever has no password has this";
const SCRAM_MECHANISMS: [(Mechanism, ScramHash); 2] =
    [(Mechanism::ScramSha256, ScramHash::Sha256), (Mechanism::ScramSha512, ScramHash::Sha512)];

/// Checks logins, remembers successful ones, and logs failures.
pub(crate) struct HttpAuthenticator {
    token_validator: TokenValidator,
    operator_token: OperatorToken,
    hmac_key: [u8; 32],
    login_cache: Mutex<BTreeMap<String, CachedLogin>>,
    hash_permits: Arc<Semaphore>,
    refusal_log: Mutex<RefusalLog<String>>,
}

/// A successful login.
struct CachedLogin {
    /// HMAC of the password with `seed`.
    password_hmac: Vec<u8>,
    credential: MatchedCredential,
}

/// A user who has logged in.
pub(crate) struct UserLogin {
    pub(crate) principal: String,
    pub(crate) credential: MatchedCredential,
}

/// The credential that has proved a login.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum MatchedCredential {
    /// A certificate, or `user_NAME` of the configuration. Neither changes while the node runs.
    Fixed,
    Scram(Arc<UserScramCredentialRecord>),
    /// A signed token that is refused from this time on.
    SignedToken(Millis),
}

impl MatchedCredential {
    /// Whether a new request with it would be accepted.
    pub(crate) fn is_current(&self, image: &Image, now: Millis) -> bool {
        match self {
            Self::Fixed => true,
            Self::Scram(credential) => image
                .scram_credential(credential.mechanism, &credential.name)
                .is_some_and(|current_credential| current_credential.value == **credential),
            Self::SignedToken(end) => now < *end,
        }
    }
}

/// The login in a header.
#[derive(Debug, PartialEq)]
enum AuthorizationHeader {
    Password { user: String, password: Secret },
    Token(String),
}

impl HttpAuthenticator {
    pub(crate) fn new(token_validator: TokenValidator, operator_token: OperatorToken) -> Self {
        Self {
            token_validator,
            operator_token,
            hmac_key: secure_random_bytes(),
            login_cache: Mutex::default(),
            hash_permits: Arc::new(Semaphore::new(1)),
            refusal_log: Mutex::default(),
        }
    }

    /// Whether this header has the operator's token; `None`: it is meant as another login.
    pub(crate) async fn check_operator_token(
        &self,
        context: &NodeContext,
        header: &HeaderValue,
        host: &str,
    ) -> Option<Result<(), HttpError>> {
        if self.operator_token.matches(&operator_token_text(header)?) {
            return Some(Ok(()));
        }
        let reason = "its token is not the one in the file http-token".to_owned();
        self.note_failure(context, host, LoginFailure::Credentials, reason, Instant::now()).await;
        let text = "The token is wrong. Each node has its own, and a new one after each start.";
        Some(Err(HttpError::new(StatusCode::UNAUTHORIZED, text)))
    }

    /// The user that this header proves. The response to a failure does not tell what was wrong.
    pub(crate) async fn authenticate_header(
        &self,
        context: &NodeContext,
        header: &HeaderValue,
        host: &str,
    ) -> Result<UserLogin, HttpError> {
        let started_at = Instant::now();
        let (failure, message) = match parse_header(header, !self.token_validator.is_empty()) {
            Ok(AuthorizationHeader::Password { user, password }) => {
                if let Some(credential) = self.verify_password(context, &user, &password).await {
                    return Ok(UserLogin { principal: format!("User:{user}"), credential });
                }
                (LoginFailure::Credentials, describe_wrong_password(context, &user))
            }
            Ok(AuthorizationHeader::Token(token)) => {
                match self.token_validator.principal(&token, context.clock.now()).await {
                    Ok((principal, end)) => {
                        context.metrics.logins.inc();
                        let credential = MatchedCredential::SignedToken(end);
                        return Ok(UserLogin { principal, credential });
                    }
                    Err(reason) => (LoginFailure::Credentials, format!("its token {reason}")),
                }
            }
            Err(failure) => {
                (failure, "its Authorization header has no valid password or token".to_owned())
            }
        };
        self.note_failure(context, host, failure, message, started_at).await;
        let text = match (failure, self.token_validator.is_empty()) {
            (LoginFailure::Credentials, true) => "The user or the password is wrong.",
            (LoginFailure::Credentials, false) => "The user, the password or the token is wrong.",
            (_, true) => {
                "The token or the login is wrong. This listener takes the operator's token, or a user name and a \
                 password with Basic authentication."
            }
            (_, false) => {
                "Log in with Basic authentication (a user name and a password) or with a Bearer \
                 token."
            }
        };
        Err(HttpError::new(StatusCode::UNAUTHORIZED, text))
    }

    /// Counts a failed login, logs its reason once, and delays the response as the Kafka listeners do.
    async fn note_failure(
        &self,
        context: &NodeContext,
        host: &str,
        failure: LoginFailure,
        reason: String,
        started_at: Instant,
    ) {
        context.metrics.login_failed(failure);
        self.log_failure(host, reason);
        let delay = u64::try_from(context.settings.http_login_delay_ms()).unwrap_or_default();
        tokio::time::sleep(Duration::from_millis(delay).saturating_sub(started_at.elapsed())).await;
    }

    fn log_failure(&self, host: &str, reason: String) {
        let refusal = Refusal::new(ResponseError::SaslAuthenticationFailed, reason);
        let description = format_args!("an HTTP client at {host}");
        lock(&self.refusal_log).note(
            host.to_owned(),
            ApiKey::SaslAuthenticate as i16,
            description,
            &refusal,
        );
    }

    async fn verify_password(
        &self,
        context: &NodeContext,
        user: &str,
        password: &Secret,
    ) -> Option<MatchedCredential> {
        let password_hmac = ScramHash::Sha256.hmac(&self.hmac_key, &password.0);
        let find_cached = |image: &Image| {
            self.cached_credential(image, context.clock.now(), user, &password_hmac)
        };
        if let Some(credential) = find_cached(&context.current_state().image) {
            return Some(credential);
        }
        // The semaphore is never closed.
        let permit = Arc::clone(&self.hash_permits).acquire_owned().await;
        // Browsers send several requests at once. The first of them may have proved the password for all.
        let image = context.current_state().image.clone();
        if let Some(credential) = find_cached(&image) {
            return Some(credential);
        }
        let settings = Arc::clone(&context.settings);
        let (name, password) = (user.to_owned(), password.clone());
        let verify = move || {
            // Held until the work ends, even if the client does not wait for it.
            let _permit = permit;
            find_matching_credential(&image, &settings, &name, &password)
        };
        let task = tokio::task::spawn_blocking(verify);
        // If the task panics, the login fails.
        let credential = task.await.ok().flatten()?;
        context.metrics.logins.inc();
        let mut login_cache = lock(&self.login_cache);
        if login_cache.len() >= CACHED_LOGINS_MAX {
            // Programs poll in turn. If the longest unused login went, one user too many would make all logins miss.
            let [high, low, ..] = secure_random_bytes();
            let index = usize::from(u16::from_be_bytes([high, low])) % login_cache.len();
            if let Some(other_user) = login_cache.keys().nth(index).cloned() {
                login_cache.remove(&other_user);
            }
        }
        let cached_login = CachedLogin { password_hmac, credential: credential.clone() };
        login_cache.insert(user.to_owned(), cached_login);
        Some(credential)
    }

    fn cached_credential(
        &self,
        image: &Image,
        now: Millis,
        user: &str,
        password_hmac: &[u8],
    ) -> Option<MatchedCredential> {
        let mut cache = lock(&self.login_cache);
        let cached_login = cache.get(user)?;
        if !cached_login.credential.is_current(image, now) {
            cache.remove(user);
            return None;
        }
        is_same_bytes(&cached_login.password_hmac, password_hmac)
            .then(|| cached_login.credential.clone())
    }
}

/// The reason for the log. A client learns less, because it must not find out which users exist.
fn describe_wrong_password(context: &NodeContext, user: &str) -> String {
    let state = context.current_state();
    let unused_mechanism = SCRAM_MECHANISMS.into_iter().find(|(mechanism, hash)| {
        !context.settings.http_mechanisms.contains(mechanism)
            && state.image.scram_credential(*hash as i8, user).is_some()
    });
    let hint = unused_mechanism.map(|(mechanism, _)| {
        format!(
            ". Its password for {} was not tried, because neither a controller listener nor \
             listener.name.https.sasl.enabled.mechanisms enables that mechanism",
            mechanism.name()
        )
    });
    let user: String = user.chars().take(LOGGED_NAME_LENGTH_MAX).collect();
    format!("unknown user {user:?} or wrong password{}", hint.unwrap_or_default())
}

/// The part of a header that is meant as the operator's token. It may also be the user name, which would otherwise be
/// logged as an unknown one.
fn operator_token_text(header: &HeaderValue) -> Option<String> {
    let (scheme, text) = header.to_str().ok()?.split_once(' ')?;
    if scheme.eq_ignore_ascii_case("Bearer") {
        return OperatorToken::is_meant_by(text).then(|| text.to_owned());
    }
    let bytes = STANDARD.decode(text.trim()).ok()?;
    let user_and_password = String::from_utf8_lossy(&bytes);
    user_and_password.rsplit(':').find(|part| OperatorToken::is_meant_by(part)).map(str::to_owned)
}

/// The login in a header, or the kind of failure.
fn parse_header(
    header: &HeaderValue,
    accepts_tokens: bool,
) -> Result<AuthorizationHeader, LoginFailure> {
    let (scheme, credentials_text) =
        header.to_str().unwrap_or_default().split_once(' ').unwrap_or_default();
    if accepts_tokens && scheme.eq_ignore_ascii_case("Bearer") {
        return Ok(AuthorizationHeader::Token(credentials_text.trim().to_owned()));
    }
    if !scheme.eq_ignore_ascii_case("Basic") {
        return Err(LoginFailure::Mechanism);
    }
    let bytes = STANDARD.decode(credentials_text.trim()).map_err(|_| LoginFailure::Malformed)?;
    let colon = bytes.iter().position(|byte| *byte == b':').ok_or(LoginFailure::Malformed)?;
    let (user, password) = (String::from_utf8(bytes[..colon].to_vec()), &bytes[colon + 1..]);
    match user {
        Ok(user) if !user.is_empty() && !password.is_empty() => {
            Ok(AuthorizationHeader::Password { user, password: password.to_vec().into() })
        }
        _ => Err(LoginFailure::Malformed),
    }
}

/// Searches everywhere, even for an unknown user, so that the time is the same for all users.
fn find_matching_credential(
    image: &Image,
    settings: &Settings,
    user: &str,
    password: &Secret,
) -> Option<MatchedCredential> {
    let logins = settings.listener_security.values().filter_map(|security| security.sasl.as_ref());
    let plain_logins = logins.filter_map(|keys| keys.of(Mechanism::Plain));
    let mut passwords = plain_logins.filter_map(|plain_login| plain_login.users.get(user));
    if passwords.any(|expected| is_same_password(expected, password)) {
        return Some(MatchedCredential::Fixed);
    }
    let credentials = SCRAM_MECHANISMS.map(|(mechanism, hash)| {
        let is_enabled = settings.http_mechanisms.contains(&mechanism);
        is_enabled.then(|| verify_scram_password(image, hash, user, password)).flatten()
    });
    credentials.into_iter().flatten().next().map(Arc::new).map(MatchedCredential::Scram)
}

/// The user's credential, if the password matches it.
fn verify_scram_password(
    image: &Image,
    mechanism: ScramHash,
    user: &str,
    password: &Secret,
) -> Option<UserScramCredentialRecord> {
    let stored_credential =
        image.scram_credential(mechanism as i8, user).map(|credential| &credential.value);
    let stored_credential =
        stored_credential.filter(|credential| credential.iterations >= *ITERATIONS.start());
    let (salt, iterations) = match stored_credential {
        Some(stored_credential) => (&*stored_credential.salt.0, stored_credential.iterations),
        None => (DUMMY_SALT, *ITERATIONS.start()),
    };
    let salted_password = mechanism.salted_password(&password.0, salt, iterations);
    let derived_credential =
        mechanism.credential(user, salt.to_vec(), &salted_password, iterations);
    stored_credential
        .filter(|stored_credential| {
            is_same_bytes(&stored_credential.stored_key.0, &derived_credential.stored_key.0)
        })
        .cloned()
}

/// Compares hashes, so that the time does not even tell the length of a password.
fn is_same_password(a: &Secret, b: &Secret) -> bool {
    is_same_bytes(&ScramHash::Sha256.hash(&a.0), &ScramHash::Sha256.hash(&b.0))
}

fn is_same_bytes(a: &[u8], b: &[u8]) -> bool {
    verify_slices_are_equal(a, b).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use yakt_core::records::Record;
    use yakt_core::rules::test_cluster::TestCluster;

    #[test]
    fn basic_authorization_header_is_parsed() {
        let login = |text: &str| {
            let login = parse_header(&HeaderValue::from_str(text).expect("a header"), false)?;
            let AuthorizationHeader::Password { user, password } = login else {
                panic!("no tokens")
            };
            Ok((user, String::from_utf8(password.0).expect("text")))
        };
        let basic_header = |text: &str| format!("basic  {}", STANDARD.encode(text));
        let credentials = |user: &str, password: &str| Ok((user.to_owned(), password.to_owned()));
        assert_eq!(login(&basic_header("a:b:c")), credentials("a", "b:c"));
        assert_eq!(login(&basic_header("ä:ß")), credentials("ä", "ß"));
        for wrong in
            [&basic_header("a"), &basic_header("a:"), &basic_header(":b"), "Basic", "Basic ?"]
        {
            assert!(login(wrong).is_err(), "{wrong}");
        }
        for other_header in ["Digest x=y", "Bearer x"] {
            assert_eq!(login(other_header), Err(LoginFailure::Mechanism));
        }
    }

    #[test]
    fn cached_login_expires_when_credential_changes() {
        let scram_credential = |password: &str| {
            let salted_password =
                ScramHash::Sha512.salted_password(password.as_bytes(), b"salt", 4096);
            ScramHash::Sha512.credential("a", b"salt".to_vec(), &salted_password, 4096)
        };
        let mut fixture = TestCluster::new();
        let settings =
            Settings { http_mechanisms: [Mechanism::ScramSha512].into(), ..Settings::default() };
        fixture.write_records([Record::from(scram_credential("old"))]);
        let verify = |image: &Image, password: &str| {
            find_matching_credential(image, &settings, "a", &password.as_bytes().to_vec().into())
        };
        assert_eq!(verify(&fixture.image, "new"), None);
        let credential = verify(&fixture.image, "old").expect("it is the password");
        let authenticator =
            HttpAuthenticator::new(TokenValidator::default(), OperatorToken::generate());
        let is_cached = |image: &Image, hmac: &[u8]| {
            authenticator.cached_credential(image, 0, "a", hmac).is_some()
        };
        lock(&authenticator.login_cache)
            .insert("a".to_owned(), CachedLogin { password_hmac: b"seal".to_vec(), credential });
        assert!(is_cached(&fixture.image, b"seal"));
        assert!(!is_cached(&fixture.image, b"life"));
        assert!(is_cached(&fixture.image, b"seal"), "another's mistake is nobody else's");
        fixture.write_records([Record::from(scram_credential("new"))]);
        assert!(!is_cached(&fixture.image, b"seal"));
        assert!(lock(&authenticator.login_cache).is_empty());
    }
}
