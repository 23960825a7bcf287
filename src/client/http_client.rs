//! A client for a node's HTTP listener, with the login that the listener requires.

use std::fmt;
use std::io::Write;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::body::Incoming;
use hyper::{Method, Request, Response, StatusCode, header};
use serde_json::Value;
use tokio::time::timeout;

use super::awaited_responses::AwaitedResponse;
use crate::ids::Endpoint;
pub(crate) use crate::security::http_exchange::next_chunk;
use crate::security::http_exchange::send_request;
use crate::security::{ConnectionSecurity, LoginTokenSource};
use crate::settings::listeners::HttpListener;
use crate::settings::sasl::LoginCredentials;

/// Timeout of a connection attempt.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for the start of a response, and for each further chunk.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum size of a JSON response, and of an event.
pub(crate) const TEXT_BYTES_MAX: usize = 64 * 1024 * 1024;
/// An error shows this much of a body that is not JSON.
const ERROR_CHARS_MAX: usize = 200;

/// A client for a node's HTTP listener.
pub struct HttpClient {
    listener: HttpListener,
    security: ConnectionSecurity,
    credentials: Option<HttpClientCredentials>,
}

/// How to log in, besides a certificate.
pub(super) enum HttpClientCredentials {
    Password(LoginCredentials),
    Token(Arc<LoginTokenSource>),
    /// The token of a service account.
    ServiceAccount(Vec<u8>),
}

/// A response that refuses the request.
#[derive(Debug, thiserror::Error)]
#[error("{server} answers {status}: {why}")]
pub(crate) struct HttpStatusError {
    server: String,
    pub(crate) status: StatusCode,
    /// The header `Retry-After`, if it is a number of seconds.
    pub(crate) retry_after: Option<Duration>,
    why: String,
}

/// The address of the listener.
impl fmt::Display for HttpClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.listener.fmt(f)
    }
}

impl HttpClient {
    /// A client that connects with `security`, and logs in with `credentials`.
    pub(super) fn new(
        listener: HttpListener,
        security: ConnectionSecurity,
        credentials: Option<HttpClientCredentials>,
    ) -> Self {
        Self { listener, security, credentials }
    }

    /// A copy of this client without user and token.
    pub(super) fn without_login(self) -> Self {
        Self { credentials: None, ..self }
    }

    /// Sends a GET request. A refusal becomes an error with its reason.
    pub(crate) async fn get(&self, path: &str) -> Result<Response<Incoming>> {
        self.send(Method::GET, path).await
    }

    /// Sends a request and parses the response as JSON.
    pub(crate) async fn request_json(&self, method: Method, path: &str) -> Result<Value> {
        read_json(self.send(method, path).await?).await
    }

    /// Sends a GET request, and returns the response as text.
    pub(crate) async fn request_text(&self, path: &str) -> Result<String> {
        Ok(String::from_utf8(read_body(self.get(path).await?).await?)?)
    }

    /// Writes a response to a file.
    pub(crate) async fn save_response(&self, path: &str, writer: &mut impl Write) -> Result<()> {
        let mut body = self.get(path).await?.into_body();
        while let Some(chunk) = timeout(RESPONSE_TIMEOUT, next_chunk(&mut body)).await? {
            writer.write_all(&chunk?)?;
        }
        Ok(())
    }

    async fn send(&self, method: Method, path: &str) -> Result<Response<Incoming>> {
        let HttpListener { host, port, .. } = &self.listener;
        let endpoint = Endpoint { name: String::new(), host: host.clone(), port: *port };
        let _pending = AwaitedResponse::begin_at(self);
        let stream = self.security.connect(&[endpoint], CONNECT_TIMEOUT).await?;
        let authority = self.listener.to_string();
        let authority = authority.split_once("://").map_or("", |(_, authority)| authority);
        let mut request =
            Request::builder().method(method).uri(path).header(header::HOST, authority);
        let mut authorization = Vec::new();
        if let Some(credentials) = &self.credentials {
            authorization = credentials.authorization_header().await?;
            request = request.header(header::AUTHORIZATION, &*authorization);
        }
        let response =
            timeout(RESPONSE_TIMEOUT, send_request(stream, request.body(String::new())?));
        let response = response.await.with_context(|| format!("{self} does not answer"))??;
        if !response.status().is_success() {
            let status = response.status();
            if status == StatusCode::UNAUTHORIZED
                && let Some(HttpClientCredentials::Token(tokens)) = &self.credentials
                && let Some(token) = authorization.strip_prefix(b"Bearer ")
            {
                tokens.replace_refused_token(&token.to_vec().into());
            }
            let retry_after = response.headers().get(header::RETRY_AFTER);
            let retry_after =
                retry_after.and_then(|value| value.to_str().ok()?.trim().parse().ok());
            bail!(HttpStatusError {
                server: self.to_string(),
                status,
                retry_after: retry_after.map(Duration::from_secs),
                why: error_message(&read_body(response).await?),
            });
        }
        Ok(response)
    }
}

impl HttpClientCredentials {
    async fn authorization_header(&self) -> Result<Vec<u8>> {
        Ok(match self {
            Self::Password(LoginCredentials { username, password }) => {
                let user_and_password = [username.as_bytes(), b":", &password.0].concat();
                format!("Basic {}", STANDARD.encode(user_and_password)).into_bytes()
            }
            Self::Token(tokens) => [b"Bearer ", &*tokens.get().await?.0].concat(),
            Self::ServiceAccount(token) => [b"Bearer ", &**token].concat(),
        })
    }
}

/// The warnings of a response about its query.
pub(crate) fn response_warnings(response: &Response<Incoming>) -> Vec<String> {
    let headers = response.headers().get_all("yakt-warning");
    headers.iter().map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned()).collect()
}

/// Parses a response as JSON.
pub(crate) async fn read_json(response: Response<Incoming>) -> Result<Value> {
    Ok(serde_json::from_slice(&read_body(response).await?)?)
}

/// The message in the body of an error. The Kubernetes API calls it `message`, and proxies send plain text.
fn error_message(body: &[u8]) -> String {
    let Ok(json) = serde_json::from_slice::<Value>(body) else {
        let text = String::from_utf8_lossy(body);
        let mut chars = text.trim().chars();
        let start: String = chars.by_ref().take(ERROR_CHARS_MAX).collect();
        return if chars.next().is_some() { start + "…" } else { start };
    };
    json["error"].as_str().or_else(|| json["message"].as_str()).unwrap_or_default().to_owned()
}

async fn read_body(response: Response<Incoming>) -> Result<Vec<u8>> {
    let mut body = response.into_body();
    let mut text = Vec::new();
    while let Some(chunk) = timeout(RESPONSE_TIMEOUT, next_chunk(&mut body)).await? {
        text.extend_from_slice(&chunk?);
        ensure!(text.len() <= TEXT_BYTES_MAX, "an answer of more than {TEXT_BYTES_MAX} bytes");
    }
    Ok(text)
}
