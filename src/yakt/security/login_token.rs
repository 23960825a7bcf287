//! The token with which this node logs in to the other controllers. It is fetched when it is first needed,
//! and replaced before it expires, or when a server refuses it.
//!
//! Connections use the old token while it is valid, and wait only if there is none.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Result, bail};
use tokio::time::Instant;

use super::identity_provider;
use super::identity_provider::IdentityProviderClient;
use crate::security::sasl::{OwnToken, SigningKeys, TokenRequest};
use crate::system::clock::SystemClock;
use yakt_core::base::ids::Secret;
use yakt_core::base::locks::lock;
use yakt_core::base::time_and_random::Clock;
use yakt_core::settings::sasl::oauth_client::{OauthClientAuth, OauthClientKeys};

/// A token is replaced after this percentage of its remaining time (`sasl.login.refresh.window.factor`, 4.3.1).
const REFRESH_WINDOW_PERCENT: u32 = 80;
/// Minimum interval between two requests to the provider, whatever is configured.
const BACKOFF_MIN: Duration = Duration::from_millis(100);
/// A token is used for at least this time, even if it seems to have expired: the clock of this node may be wrong. So a
/// provider that repeats an old token is asked at most once in this time.
const REUSE_TIME_MIN: Duration = Duration::from_secs(1);
/// Minimum interval between two replacements of refused tokens, because a server may refuse every token.
const REFUSAL_INTERVAL_MIN: Duration = Duration::from_secs(10);

/// This node's token and its source.
pub struct LoginTokenSource {
    oauth_config: OauthClientKeys,
    provider: IdentityProviderClient,
    /// The signing keys of the same listener, which recognise tokens for the same user.
    signing_keys: Option<Arc<SigningKeys>>,
    current_token: Mutex<Option<CachedToken>>,
    /// When a refusal has last caused a request.
    last_refusal_at: Mutex<Option<Instant>>,
    /// Held while a token is requested.
    attempts: tokio::sync::Mutex<Attempts>,
}

#[derive(Clone)]
struct CachedToken {
    token: Secret,
    refresh_at: Instant,
    expires_at: Instant,
}

/// The last attempts.
#[derive(Default)]
struct Attempts {
    /// No new attempt before this time, and the last error.
    last_failure: Option<(Instant, String)>,
    backoff: Duration,
}

impl LoginTokenSource {
    /// Begins without a token. An error if the trust store cannot be read.
    pub(super) fn new(
        keys: OauthClientKeys,
        signing_keys: Option<Arc<SigningKeys>>,
    ) -> Result<Self> {
        let provider = IdentityProviderClient::load(keys.tls.as_ref())?;
        Ok(Self {
            oauth_config: keys,
            provider,
            signing_keys,
            current_token: Mutex::default(),
            last_refusal_at: Mutex::default(),
            attempts: tokio::sync::Mutex::default(),
        })
    }

    /// A valid token.
    pub(crate) async fn get(self: &Arc<Self>) -> Result<Secret> {
        let now = Instant::now();
        let current_token =
            lock(&self.current_token).clone().filter(|cached_token| now < cached_token.expires_at);
        if let Some(current_token) = &current_token
            && now < current_token.refresh_at
        {
            return Ok(current_token.token.clone());
        }
        let tokens = Arc::clone(self);
        // The request continues if the caller is dropped.
        let refresh_task = tokio::spawn(async move { tokens.replace_token().await });
        match current_token {
            Some(current_token) => Ok(current_token.token),
            None => refresh_task.await?,
        }
    }

    /// Requests a new token because a server has refused this one, as it does when the provider has withdrawn its
    /// signing key. The old token stays in use until then: other servers may accept it, and the provider may be down.
    pub(crate) fn replace_refused_token(self: &Arc<Self>, refused_token: &Secret) {
        let now = Instant::now();
        let mut last_refusal_at = lock(&self.last_refusal_at);
        if last_refusal_at.is_some_and(|time| now < time + REFUSAL_INTERVAL_MIN) {
            return;
        }
        match &mut *lock(&self.current_token) {
            Some(cached_token) if cached_token.token == *refused_token => {
                cached_token.refresh_at = now
            }
            _ => return,
        }
        *last_refusal_at = Some(now);
        let tokens = Arc::clone(self);
        tokio::spawn(async move { tokens.replace_token().await });
    }

    /// Requests a new token, unless another task just did.
    async fn replace_token(&self) -> Result<Secret> {
        let mut attempts = self.attempts.lock().await;
        let now = Instant::now();
        if let Some(current_token) =
            lock(&self.current_token).as_ref().filter(|cached_token| now < cached_token.refresh_at)
        {
            return Ok(current_token.token.clone());
        }
        let endpoint = &self.oauth_config.token_endpoint_url;
        if let Some((retry_at, reason)) =
            attempts.last_failure.as_ref().filter(|(retry_at, _)| now < *retry_at)
        {
            let wait = retry_at.duration_since(now);
            bail!("cannot get a token from {endpoint}: {reason}; retrying in {wait:.1?}");
        }
        let own_token = match self.fetch_token().await {
            Ok(token) => token,
            Err(error) => {
                let millis = |ms: i64| Duration::from_millis(ms.unsigned_abs()).max(BACKOFF_MIN);
                let initial_backoff = millis(self.oauth_config.sasl_login_retry_backoff_ms);
                let max_backoff = millis(self.oauth_config.sasl_login_retry_backoff_max_ms);
                attempts.backoff = attempts
                    .backoff
                    .saturating_mul(2)
                    .clamp(initial_backoff, max_backoff.max(initial_backoff));
                attempts.last_failure =
                    Some((Instant::now() + attempts.backoff, format!("{error:#}")));
                return Err(error.context(format!("cannot get a token from {endpoint}")));
            }
        };
        *attempts = Attempts::default();
        let remaining_ms = own_token.remaining_ms(SystemClock::new().now());
        let token = own_token.token;
        if let Some(signing_keys) = &self.signing_keys {
            signing_keys.set_own_token(token.clone());
        }
        let remaining = Duration::from_millis(u64::try_from(remaining_ms).unwrap_or_default());
        let fetched_at = Instant::now();
        // A file can be replaced at any time, so it is read for each login.
        let (refresh_at, expires_at) = if matches!(self.oauth_config.proof, OauthClientAuth::None) {
            (fetched_at, fetched_at)
        } else {
            let refresh_delay = remaining / 100 * REFRESH_WINDOW_PERCENT;
            (
                fetched_at + refresh_delay.max(REUSE_TIME_MIN),
                fetched_at + remaining.max(REUSE_TIME_MIN),
            )
        };
        *lock(&self.current_token) =
            Some(CachedToken { token: token.clone(), refresh_at, expires_at });
        Ok(token)
    }

    async fn fetch_token(&self) -> Result<OwnToken> {
        let OauthClientKeys { token_endpoint_url: endpoint, proof: auth, .. } = &self.oauth_config;
        let assertion = match auth {
            OauthClientAuth::Assertion { file, .. } | OauthClientAuth::Exchange(file) => {
                identity_provider::read_document_file(file).await?
            }
            OauthClientAuth::Secret { .. } => String::new(),
            OauthClientAuth::None => {
                let token = String::from_utf8(self.provider.fetch(endpoint, None).await?)?;
                return OwnToken::read(&token).map_err(anyhow::Error::msg);
            }
        };
        let request = TokenRequest::new(&self.oauth_config, assertion.trim());
        let response = self.provider.fetch(endpoint, Some(&request)).await?;
        OwnToken::of_answer(&response).map_err(anyhow::Error::msg)
    }
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::engine::general_purpose::URL_SAFE_NO_PAD;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;
    use crate::client::http_client::HttpClient;
    use yakt_core::settings::Settings;
    use yakt_core::settings::sasl::oauth::OauthEndpoint;

    /// Answers one request and returns it.
    async fn respond_to_request(provider: &TcpListener, status: &str, body: &str) -> String {
        let (mut stream, _) = provider.accept().await.unwrap();
        let mut request = Vec::new();
        let mut part = [0; 4096];
        while !request.ends_with(b"grant_type=client_credentials") {
            let bytes_read = stream.read(&mut part).await.unwrap();
            request.extend_from_slice(&part[..bytes_read]);
        }
        let length = body.len();
        let response = format!("HTTP/1.1 {status}\r\nContent-Length: {length}\r\n\r\n{body}");
        stream.write_all(response.as_bytes()).await.unwrap();
        String::from_utf8(request).unwrap()
    }

    /// A token with a lifetime of an hour, of which so many seconds remain.
    fn test_token(name: &str, seconds: i64) -> String {
        let expiry = SystemClock::new().now() / 1_000 + seconds;
        let claims =
            serde_json::json!({"sub": name, "iat": expiry - 3_600, "exp": expiry}).to_string();
        let parts = ["{\"alg\":\"ES256\"}", &claims].map(|part| URL_SAFE_NO_PAD.encode(part));
        format!("{}.{}.c2lnbmVk", parts[0], parts[1])
    }

    fn token_source(port: u16) -> Arc<LoginTokenSource> {
        let signing_keys = Arc::new(SigningKeys::default());
        let keys = OauthClientKeys {
            token_endpoint_url: OauthEndpoint::Http(
                format!("http://127.0.0.1:{port}/t").parse().unwrap(),
            ),
            proof: OauthClientAuth::Secret {
                id: "c".to_owned(),
                secret: b"s".to_vec().into(),
                is_encoded: false,
            },
            scope: None,
            sasl_login_retry_backoff_ms: 1,
            sasl_login_retry_backoff_max_ms: 1,
            tls: None,
        };
        Arc::new(LoginTokenSource::new(keys, Some(signing_keys)).unwrap())
    }

    #[tokio::test]
    async fn token_from_the_cache_of_the_provider_is_used_until_its_own_expiry() {
        let provider = TcpListener::bind("127.0.0.1:0").await.unwrap();
        // The seconds that remain, and the limits of the times until the refresh and until the expiry.
        for (seconds, refresh_range, expiry_range) in
            [(600, 400..=480, 500..=600), (-50, 1..=1, 1..=1)]
        {
            let tokens = token_source(provider.local_addr().unwrap().port());
            let token = test_token("cached", seconds);
            let response = format!("{{\"access_token\": \"{token}\"}}");
            let asked_at = Instant::now();
            let (result, _) =
                tokio::join!(tokens.get(), respond_to_request(&provider, "200 OK", &response));
            assert_eq!(result.unwrap().0, token.as_bytes(), "a fetched token is always tried");
            let cached_token = lock(&tokens.current_token).clone().unwrap();
            for (time, range) in
                [(cached_token.refresh_at, refresh_range), (cached_token.expires_at, expiry_range)]
            {
                assert!(time >= asked_at + Duration::from_secs(*range.start()), "{seconds} s");
                assert!(time <= Instant::now() + Duration::from_secs(*range.end()), "{seconds} s");
            }
        }
    }

    #[tokio::test]
    async fn token_is_cached_and_refreshed_before_expiry() {
        let provider = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = provider.local_addr().unwrap().port();
        let tokens = token_source(port);
        let rejection = respond_to_request(&provider, "401 No", "{\"error\": \"invalid_client\"}");
        let (result, request) = tokio::join!(tokens.get(), rejection);
        let error = format!("{:#}", result.unwrap_err());
        assert!(error.contains(&format!("a token from 127.0.0.1:{port}/t")), "{error}");
        assert!(error.contains("401") && error.contains("invalid_client"), "{error}");
        assert!(request.to_lowercase().contains("authorization: basic yzpz"), "{request}");
        let retry_error = format!("{:#}", tokens.get().await.unwrap_err());
        assert!(retry_error.contains("retrying in"), "nobody hammers: {retry_error}");
        tokio::time::sleep(BACKOFF_MIN).await;

        let token_response = |token: &str| format!("{{\"access_token\": \"{token}\"}}");
        let text = |result: Result<Secret>| String::from_utf8(result.unwrap().0).unwrap();
        let (first_token, second_token) = (test_token("first", 600), test_token("second", 600));
        let first_response = token_response(&first_token);
        let concurrent_gets = async { tokio::join!(tokens.get(), tokens.get()) };
        let (result, _) =
            tokio::join!(concurrent_gets, respond_to_request(&provider, "200 OK", &first_response));
        assert_eq!((text(result.0), text(result.1)), (first_token.clone(), first_token.clone()));
        assert_eq!(text(tokens.get().await), first_token, "it is kept");
        lock(&tokens.current_token).as_mut().unwrap().refresh_at = Instant::now();
        let second_response = token_response(&second_token);
        let (result, _) =
            tokio::join!(tokens.get(), respond_to_request(&provider, "200 OK", &second_response));
        assert_eq!(text(result), first_token, "nobody waits for the next one");
        while text(tokens.get().await) != second_token {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    #[tokio::test]
    async fn refused_token_is_replaced_at_a_limited_rate() {
        let provider = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let tokens = token_source(provider.local_addr().unwrap().port());
        let [first, second, third] =
            ["first", "second", "third"].map(|name| Secret(test_token(name, 600).into_bytes()));
        let issue = async |token: &Secret| {
            let response = format!("{{\"access_token\": \"{}\"}}", token.0.escape_ascii());
            respond_to_request(&provider, "200 OK", &response).await;
            // The request holds this lock until it has stored its result.
            drop(tokens.attempts.lock().await);
        };
        let is_due = || lock(&tokens.current_token).as_ref().unwrap().refresh_at <= Instant::now();
        assert_eq!(tokio::join!(tokens.get(), issue(&first)).0.unwrap(), first);

        tokens.replace_refused_token(&first);
        issue(&second).await;
        assert_eq!(tokens.get().await.unwrap(), second);
        tokens.replace_refused_token(&second);
        assert!(!is_due(), "the last replacement is too recent");

        tokio::time::pause();
        tokio::time::advance(REFUSAL_INTERVAL_MIN).await;
        tokio::time::resume();
        tokens.replace_refused_token(&first);
        assert!(!is_due(), "that token is replaced already");
        tokens.replace_refused_token(&second);
        respond_to_request(&provider, "503 Away", "").await;
        drop(tokens.attempts.lock().await);
        tokio::time::sleep(BACKOFF_MIN).await;
        assert_eq!(tokens.get().await.unwrap(), second, "other servers may accept it");
        issue(&third).await;
        assert_eq!(tokens.get().await.unwrap(), third);
    }

    #[tokio::test]
    async fn http_client_replaces_a_refused_token() {
        let provider = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let node = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let package = "org.apache.kafka.common.security.oauthbearer";
        let config = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n\
             sasl.jaas.config={package}.OAuthBearerLoginModule required clientId=c clientSecret=s;\n\
             sasl.login.callback.handler.class={package}.OAuthBearerLoginCallbackHandler\n\
             sasl.oauthbearer.token.endpoint.url=http://{}/t",
            provider.local_addr().unwrap()
        );
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, config).unwrap();
        let address = node.local_addr().unwrap().to_string();
        let client =
            HttpClient::at(Some(&address), Some(file.path()), &Settings::default()).unwrap();
        let [first, second] = ["first", "second"].map(|name| test_token(name, 600));
        let issue_tokens = async {
            for token in [&first, &second] {
                let response = format!("{{\"access_token\": \"{token}\"}}");
                respond_to_request(&provider, "200 OK", &response).await;
            }
        };
        let accept_second_token = async {
            loop {
                let (mut stream, _) = node.accept().await.unwrap();
                let mut request = String::new();
                while !request.ends_with("\r\n\r\n") {
                    request.push(stream.read_u8().await.unwrap().into());
                }
                let status = if request.contains(&second) { "200 OK" } else { "401 No" };
                let response = format!("HTTP/1.1 {status}\r\nContent-Length: 0\r\n\r\n");
                stream.write_all(response.as_bytes()).await.unwrap();
                if request.contains(&second) {
                    break;
                }
            }
        };
        let repeat_request = async { while client.get("/").await.is_err() {} };
        let all = async { tokio::join!(issue_tokens, accept_second_token, repeat_request) };
        let result = tokio::time::timeout(Duration::from_secs(30), Box::pin(all)).await;
        assert!(result.is_ok(), "the client keeps its refused token");
    }
}
