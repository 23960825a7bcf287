//! Fetches the keys that an identity provider signs tokens with, and again from time to time
//! (`RefreshingHttpsJwks`, 4.3.1).
//!
//! If the provider cannot be reached, the node starts nevertheless, and known keys stay valid. Logins by
//! token fail until the provider has answered once.

use std::time::Duration;

use anyhow::Result;
use tokio::time::{Instant, sleep, sleep_until};

use crate::security::identity_provider::IdentityProviderClient;
use crate::security::{ConnectionSecurity, TokenIssuer};

/// Minimum interval between early refreshes. A token with an unknown key triggers one, and clients can send
/// as many such tokens as they like.
const EARLY_REFRESH_INTERVAL_MIN: Duration = Duration::from_secs(10);
/// Minimum interval between requests, whatever is configured.
const REFRESH_INTERVAL_MIN: Duration = Duration::from_millis(100);

/// One task for each listener that accepts tokens. Fails if a certificate store cannot be used.
pub(super) fn key_refresh_tasks(
    security: &ConnectionSecurity,
) -> Result<Vec<impl Future<Output = ()> + Send + use<>>> {
    let task = |issuer: TokenIssuer| {
        let provider = IdentityProviderClient::load(issuer.rule.tls.as_ref())?;
        Ok(refresh_keys(issuer, provider, EARLY_REFRESH_INTERVAL_MIN))
    };
    security.issuers().map(task).collect()
}

/// Keeps these keys up to date for as long as it is polled.
async fn refresh_keys(
    issuer: TokenIssuer,
    provider: IdentityProviderClient,
    early_interval: Duration,
) {
    let TokenIssuer { rule, keys, own: login_token } = issuer;
    if let Some(login_token) = login_token {
        // This node's own token comes first: logins wait for the keys, and by then the token must show which
        // logins are those of other controllers. Connections that need the token report its errors.
        let _ = login_token.get().await;
    }
    let endpoint = &rule.jwks_endpoint_url;
    let millis = |ms: i64| Duration::from_millis(ms.unsigned_abs()).max(REFRESH_INTERVAL_MIN);
    let initial_backoff = millis(rule.jwks_endpoint_retry_backoff_ms);
    let mut backoff = initial_backoff;
    // Each change is logged once.
    let mut has_last_fetch_succeeded = None;
    loop {
        let document = provider.fetch(endpoint, None).await;
        let replace_result =
            document.and_then(|document| keys.replace(&document).map_err(anyhow::Error::msg));
        keys.refresh_done();
        let fetched_at = Instant::now();
        let delay = match replace_result {
            Ok(count) => {
                if has_last_fetch_succeeded != Some(true) {
                    tracing::info!("loaded {count} token signing keys from {endpoint}");
                }
                has_last_fetch_succeeded = Some(true);
                backoff = initial_backoff;
                millis(rule.jwks_endpoint_refresh_ms)
            }
            Err(error) => {
                if has_last_fetch_succeeded != Some(false) {
                    tracing::warn!(
                        "cannot load token signing keys from {endpoint}: {error:#}; retrying"
                    );
                }
                has_last_fetch_succeeded = Some(false);
                let delay = backoff;
                backoff = (backoff * 2).min(millis(rule.jwks_endpoint_retry_backoff_max_ms));
                delay
            }
        };
        let early_refresh = async {
            keys.refresh_requested().await;
            sleep_until(fetched_at + early_interval).await;
        };
        tokio::select! {
            () = sleep(delay) => {}
            () = early_refresh => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::security::sasl::SigningKeys;
    use yakt_core::settings::sasl::oauth::{OauthEndpoint, OauthKeys};

    #[tokio::test]
    async fn unavailable_provider_is_retried() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("keys");
        let oauth = OauthKeys {
            jwks_endpoint_url: OauthEndpoint::File(path.clone()),
            jwks_endpoint_refresh_ms: 3_600_000,
            jwks_endpoint_retry_backoff_ms: 1,
            jwks_endpoint_retry_backoff_max_ms: 1,
            expected_audience: Vec::new(),
            scope_claim_name: "scope".to_owned(),
            expected_issuer: None,
            clock_skew_seconds: 0,
            sub_claim_name: String::new(),
            tls: None,
        };
        let keys = Arc::new(SigningKeys::default());
        let issuer = TokenIssuer { rule: oauth, keys: Arc::clone(&keys), own: None };
        let provider = IdentityProviderClient::load(None).unwrap();
        let early_interval = Duration::from_millis(100);
        let task = refresh_keys(issuer, provider, early_interval);
        let task = tokio::spawn(task);
        let write = |count: usize| {
            let key = r#"{"kty": "RSA", "n": "AQAB", "e": "AQAB"}"#;
            let temp_path = directory.path().join("new");
            std::fs::write(&temp_path, format!("{{\"keys\": [{}]}}", vec![key; count].join(",")))
                .unwrap();
            std::fs::rename(&temp_path, &path).unwrap();
        };
        let wait_for_keys = async |count| {
            while keys.count() != count {
                sleep(Duration::from_millis(5)).await;
            }
        };
        sleep(Duration::from_millis(50)).await;
        assert_eq!(keys.count(), 0);
        write(1);
        wait_for_keys(1).await;
        // An unknown key triggers a refresh before the regular one.
        write(2);
        sleep(early_interval + Duration::from_millis(50)).await;
        assert_eq!(keys.count(), 1);
        keys.request_refresh().unwrap().await;
        assert_eq!(keys.count(), 2);
        // Further unknown keys have to wait, so the provider gets few requests.
        let start = Instant::now();
        for _ in 0..3 {
            let refreshes = [(); 100].map(|()| keys.request_refresh().unwrap());
            futures::future::join_all(refreshes).await;
        }
        assert!(start.elapsed() >= early_interval * 2, "{:?}", start.elapsed());
        // A document without keys removes none. The first refresh may have read the previous document.
        write(0);
        keys.request_refresh().unwrap().await;
        keys.request_refresh().unwrap().await;
        assert_eq!(keys.count(), 2);
        task.abort();
    }
}
