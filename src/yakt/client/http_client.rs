//! A client for a node's HTTP listener, with the login that the listener requires.

use std::fmt;
use std::io::Write;
use std::path::{Path, PathBuf};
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
pub(crate) use crate::security::http_exchange::next_chunk;
use crate::security::http_exchange::send_request;
use crate::security::operator_token::OperatorToken;
use crate::security::{ConnectionSecurity, LoginTokenSource, own_listener};
use crate::system::sockets::ConnectionStream;
use yakt_core::base::ids::Endpoint;
use yakt_core::settings::listeners::{HttpListener, join, parse_http};
use yakt_core::settings::sasl::LoginCredentials;

/// Timeout of a connection attempt.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for the start of a response, and for each further chunk.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum size of a JSON response, and of an event.
pub(crate) const TEXT_BYTES_MAX: usize = 64 * 1024 * 1024;
/// An error shows this much of a body that is not JSON.
const ERROR_CHARS_MAX: usize = 200;
/// What a command says about [`HttpClientCredentials::Withheld`].
pub(crate) const WITHHELD_LOGIN_TEXT: &str =
    "the login is not sent over HTTP, because it would be unencrypted";

/// A client for a node's HTTP listener.
pub(crate) struct HttpClient {
    listener: HttpListener,
    security: ConnectionSecurity,
    credentials: Option<HttpClientCredentials>,
    /// Whether each request has `consistent=false`.
    accepts_unconfirmed_state: bool,
    /// The client whose login other nodes get, if they do not accept this one's.
    user: Option<Box<Self>>,
}

/// How to log in, besides a certificate.
pub(super) enum HttpClientCredentials {
    Password(LoginCredentials),
    Token(Arc<LoginTokenSource>),
    /// The token of a service account.
    ServiceAccount(Vec<u8>),
    /// The token in this directory. It is read for each request, because a restart replaces it.
    Operator(PathBuf),
    /// A login that this listener must not get.
    Withheld,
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
    /// The listeners of a node that can answer the request.
    other_nodes: Vec<HttpListener>,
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
        Self { listener, security, credentials, accepts_unconfirmed_state: false, user: None }
    }

    /// This client of an operator, with the login for other nodes. Each node accepts only its own token.
    pub(crate) fn with_user(self, user: Option<Self>) -> Self {
        Self { user: user.map(Box::new), ..self }
    }

    /// This client, but if `is_consistent` is false, its reads need no leader, and may be outdated.
    pub(crate) fn with_consistency(self, is_consistent: bool) -> Self {
        Self { accepts_unconfirmed_state: !is_consistent, ..self }
    }

    /// A copy of this client without user and token.
    pub(super) fn without_login(self) -> Self {
        Self { credentials: None, ..self }
    }

    /// Whether the client's settings have a login that is not sent, because the connection does not protect it.
    pub(crate) fn withholds_login(&self) -> bool {
        matches!(self.credentials, Some(HttpClientCredentials::Withheld))
    }

    /// Whether the listener answers, and asks for no other login. The user may still lack permissions.
    pub(crate) async fn is_admitted(&self) -> bool {
        let refusal = self.get("/v1/time").await.err().map(anyhow::Error::downcast);
        refusal.is_none_or(|refusal| {
            refusal.is_ok_and(|it: HttpStatusError| it.status != StatusCode::UNAUTHORIZED)
        })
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

    /// Repeats the request at another node if the refusal names one.
    async fn send(&self, method: Method, path: &str) -> Result<Response<Incoming>> {
        let error = match self.send_to(None, method.clone(), path).await {
            Ok(response) => return Ok(response),
            Err(error) => error,
        };
        let client = self.user.as_deref().unwrap_or(self);
        let other_nodes =
            error.downcast_ref().map_or(&[][..], |it: &HttpStatusError| &it.other_nodes);
        let Some(listener) = other_nodes.iter().find(|it| client.may_follow_to(it)) else {
            return Err(error);
        };
        let result = client.send_to(Some(listener), method, path).await;
        result.with_context(|| format!("{error:#} The request at {listener} has failed too"))
    }

    /// Whether this listener protects a login as well as the client's own does, and is reached from the same machines.
    fn may_follow_to(&self, listener: &HttpListener) -> bool {
        let sends_login = !matches!(
            self.credentials,
            None | Some(HttpClientCredentials::Withheld | HttpClientCredentials::Operator(_))
        );
        // The operator's client trusts only the process in its directory, and has no trust store for other nodes.
        let is_operator = matches!(self.credentials, Some(HttpClientCredentials::Operator(_)));
        listener.is_tls == (self.listener.is_tls && !is_operator)
            && match listener.is_loopback() {
                true => self.listener.is_loopback(),
                false => listener.is_tls || !sends_login,
            }
    }

    /// `other_node`: a listener in place of this client's own.
    async fn send_to(
        &self,
        other_node: Option<&HttpListener>,
        method: Method,
        path: &str,
    ) -> Result<Response<Incoming>> {
        let listener = other_node.unwrap_or(&self.listener);
        let _pending = AwaitedResponse::begin_at(listener);
        let separator = if path.contains('?') { '&' } else { '?' };
        let path = &if self.accepts_unconfirmed_state {
            format!("{path}{separator}consistent=false")
        } else {
            path.to_owned()
        };
        let response = match &self.credentials {
            Some(HttpClientCredentials::Operator(directory)) if other_node.is_none() => {
                self.send_as_operator(directory, method, path).await?
            }
            _ => self.send_as_user(listener, method, path).await?,
        };
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        let retry_after = response.headers().get(header::RETRY_AFTER);
        let retry_after = retry_after.and_then(|value| value.to_str().ok()?.trim().parse().ok());
        let body = read_body(response).await?;
        let mut why = error_message(&body);
        if status == StatusCode::UNAUTHORIZED && self.withholds_login() {
            why = format!(
                "{WITHHELD_LOGIN_TEXT}. Use an https:// listener, or name the node's properties file on its host"
            );
        }
        bail!(HttpStatusError {
            server: listener.to_string(),
            other_nodes: other_nodes(&body),
            status,
            retry_after: retry_after.map(Duration::from_secs),
            why,
        })
    }

    async fn send_as_user(
        &self,
        listener: &HttpListener,
        method: Method,
        path: &str,
    ) -> Result<Response<Incoming>> {
        let stream = self.connect(listener).await?;
        let authorization = match &self.credentials {
            Some(credentials) => credentials.authorization_header().await?,
            None => None,
        };
        let request = build_request(listener, method, path, authorization.as_deref())?;
        let response = self.await_response(send_request(stream, request)).await?;
        if response.status() == StatusCode::UNAUTHORIZED
            && let Some(HttpClientCredentials::Token(tokens)) = &self.credentials
            && let Some(token) = authorization.as_ref().and_then(|it| it.strip_prefix(b"Bearer "))
        {
            tokens.replace_refused_token(&token.to_vec().into());
        }
        Ok(response)
    }

    async fn send_as_operator(
        &self,
        directory: &Path,
        method: Method,
        path: &str,
    ) -> Result<Response<Incoming>> {
        // The token is read first. If another program then accepts the connection, the node of that token has stopped.
        let (token, listener) = OperatorToken::read_with_listener(directory)?;
        let stream = self.connect(&listener).await?;
        let authorization = format!("Bearer {}", token.secret_text());
        let request = build_request(&listener, method, path, Some(authorization.as_bytes()))?;
        self.await_response(async {
            match listener.is_tls {
                true => send_request(own_listener::start_tls(stream).await?, request).await,
                false => send_request(stream, request).await,
            }
        })
        .await
    }

    async fn connect(
        &self,
        HttpListener { host, port, .. }: &HttpListener,
    ) -> Result<ConnectionStream> {
        let endpoint = Endpoint { name: String::new(), host: host.clone(), port: *port };
        self.security.connect(&[endpoint], CONNECT_TIMEOUT).await
    }

    async fn await_response(
        &self,
        response: impl Future<Output = Result<Response<Incoming>>>,
    ) -> Result<Response<Incoming>> {
        timeout(RESPONSE_TIMEOUT, response)
            .await
            .with_context(|| format!("{self} does not answer"))?
    }
}

fn build_request(
    listener: &HttpListener,
    method: Method,
    path: &str,
    authorization: Option<&[u8]>,
) -> Result<Request<String>> {
    let authority = join(&listener.host, listener.port);
    let mut request = Request::builder().method(method).uri(path).header(header::HOST, authority);
    if let Some(authorization) = authorization {
        request = request.header(header::AUTHORIZATION, authorization);
    }
    Ok(request.body(String::new())?)
}

impl HttpClientCredentials {
    async fn authorization_header(&self) -> Result<Option<Vec<u8>>> {
        Ok(Some(match self {
            Self::Password(LoginCredentials { username, password }) => {
                let user_and_password = [username.as_bytes(), b":", &password.0].concat();
                format!("Basic {}", STANDARD.encode(user_and_password)).into_bytes()
            }
            Self::Token(tokens) => [b"Bearer ", &*tokens.get().await?.0].concat(),
            Self::ServiceAccount(token) => [b"Bearer ", &**token].concat(),
            Self::Operator(_) | Self::Withheld => return Ok(None),
        }))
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

/// The listeners that the body of an error names.
fn other_nodes(body: &[u8]) -> Vec<HttpListener> {
    let json: Value = serde_json::from_slice(body).unwrap_or_default();
    let addresses = json["other_nodes"].as_array().into_iter().flatten();
    addresses.filter_map(|address| parse_http(address.as_str()?).ok()?.pop()).collect()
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
