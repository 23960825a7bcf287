//! Reads Secrets and ConfigMaps from the Kubernetes API with the token of this pod's service account.
//!
//! The variables and files are those of Strimzi's provider: `KUBERNETES_SERVICE_HOST` and `_PORT`, which Kubernetes sets, and
//! the service account's folder. `KUBERNETES_AUTH_SERVICEACCOUNT_TOKEN`, `KUBERNETES_CERTS_CA_FILE` and `KUBERNETES_NAMESPACE`
//! name another token file, another file of CA certificates and another namespace.

use std::collections::BTreeMap;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::{Method, StatusCode};
use serde_json::Value;

use super::http_client::{HttpClient, HttpClientCredentials, HttpStatusError};
use crate::security::ConnectionSecurity;
use yakt_core::base::files::read_small_text;
use yakt_core::base::text::normalization;
use yakt_core::settings::config_providers::kubernetes::{ObjectKind, ObjectReference};
use yakt_core::settings::listener_security;
use yakt_core::settings::listeners::HttpListener;

/// Where Kubernetes mounts the token, the CA certificates and the namespace.
const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// Attempts to reach the API, which may restart at the same time as this pod.
const ATTEMPTS: u32 = 5;
/// The pause after the first attempt; it doubles each time.
const INITIAL_BACKOFF: Duration = Duration::from_millis(200);
/// The longest pause that the API can request with `Retry-After`.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(30);

/// Reads the entries of an object. An error is a clause that names the object and the cause.
pub(crate) fn read_object(object: &ObjectReference) -> Result<BTreeMap<String, String>, String> {
    // Configurations are also read on threads that run a runtime already.
    let join_result = thread::scope(|scope| scope.spawn(|| read_object_blocking(object)).join());
    let read_result = join_result.unwrap_or_else(|_| Err(anyhow::anyhow!("the request panicked")));
    read_result.map_err(|error| format!("{object} cannot be read: {error:#}"))
}

fn read_object_blocking(object: &ObjectReference) -> Result<BTreeMap<String, String>> {
    let api = KubernetesApi::from_environment(|name| {
        std::env::var(name).ok().filter(|value| !value.is_empty())
    })?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(api.get_object_data(object))
}

struct KubernetesApi {
    client: HttpClient,
    /// The namespace of this pod.
    namespace: String,
}

impl KubernetesApi {
    fn from_environment(variable: impl Fn(&str) -> Option<String>) -> Result<Self> {
        let host = variable("KUBERNETES_SERVICE_HOST");
        let host =
            host.context("KUBERNETES_SERVICE_HOST is not set: this is not a pod of Kubernetes")?;
        let port = variable("KUBERNETES_SERVICE_PORT").unwrap_or_else(|| "443".to_owned());
        let port = port.parse().with_context(|| format!("KUBERNETES_SERVICE_PORT={port}"))?;
        let file = |name: &str, default_name: &str| {
            variable(name).unwrap_or_else(|| format!("{SERVICE_ACCOUNT}/{default_name}"))
        };
        let token = read_text(&file("KUBERNETES_AUTH_SERVICEACCOUNT_TOKEN", "token"))?;
        let namespace = match variable("KUBERNETES_NAMESPACE") {
            Some(namespace) => namespace,
            None => read_text(&format!("{SERVICE_ACCOUNT}/namespace")).unwrap_or_default(),
        };
        let keys = [
            ("security.protocol", "SSL".to_owned()),
            ("ssl.truststore.type", "PEM".to_owned()),
            ("ssl.truststore.location", file("KUBERNETES_CERTS_CA_FILE", "ca.crt")),
        ];
        let keys = BTreeMap::from(keys.map(|(key, value)| (key.to_owned(), value)));
        let listener = HttpListener { is_tls: true, ..HttpListener::plain(&host, port) };
        let (name, keys) = listener_security::of_client(&keys).map_err(anyhow::Error::msg)?;
        let security = ConnectionSecurity::to_dial(name, &keys)?;
        let token = HttpClientCredentials::ServiceAccount(token.into_bytes());
        Ok(Self { client: HttpClient::new(listener, security, Some(token)), namespace })
    }

    async fn get_object_data(&self, object: &ObjectReference) -> Result<BTreeMap<String, String>> {
        let namespace = object.namespace.as_ref().unwrap_or(&self.namespace);
        ensure!(!namespace.is_empty(), "its namespace is unknown; write NAMESPACE/{}", object.name);
        let kind = match object.kind {
            ObjectKind::Secret => "secrets",
            ObjectKind::ConfigMap => "configmaps",
        };
        let path = format!("/api/v1/namespaces/{namespace}/{kind}/{}", object.name);
        let mut backoff = INITIAL_BACKOFF;
        let mut attempts_left = ATTEMPTS;
        loop {
            attempts_left -= 1;
            match self.client.request_json(Method::GET, &path).await {
                Err(error) if attempts_left > 0 && is_retriable(&error) => {
                    let status_error = error.downcast_ref::<HttpStatusError>();
                    let requested_delay =
                        status_error.and_then(|error| error.retry_after).unwrap_or_default();
                    tokio::time::sleep(backoff.max(requested_delay.min(RETRY_AFTER_MAX))).await;
                }
                response => return data_entries(object.kind, &response?),
            }
            backoff *= 2;
        }
    }
}

/// Whether a later attempt may succeed.
fn is_retriable(error: &anyhow::Error) -> bool {
    let status_error = error.downcast_ref::<HttpStatusError>();
    status_error.is_none_or(|error| {
        !error.status.is_client_error() || error.status == StatusCode::TOO_MANY_REQUESTS
    })
}

/// The `data` of an object. Secrets are encoded in base64.
fn data_entries(kind: ObjectKind, object: &Value) -> Result<BTreeMap<String, String>> {
    let data = object["data"].as_object().into_iter().flatten();
    let entry = |(name, value): (&String, &Value)| {
        let value = value.as_str().with_context(|| format!("{name} is not text"))?;
        let value = match kind {
            ObjectKind::ConfigMap => value.to_owned(),
            ObjectKind::Secret => {
                let bytes =
                    STANDARD.decode(value).with_context(|| format!("{name} is not base64"))?;
                String::from_utf8_lossy(&bytes).into_owned()
            }
        };
        Ok((name.clone(), value))
    };
    data.map(entry).collect()
}

fn read_text(path: &str) -> Result<String> {
    let text = read_small_text(path);
    Ok(normalization::trim(&text.with_context(|| format!("cannot read {path}"))?).to_owned())
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
    use tokio::net::TcpListener;
    use tokio::time::Instant;

    use super::*;

    /// Reads a ConfigMap from a server that sends these responses: status with headers, and body.
    async fn read_from_mock_server(
        responses: &'static [(&str, &str)],
    ) -> Result<BTreeMap<String, String>> {
        let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let listener = HttpListener::plain("127.0.0.1", server.local_addr().unwrap().port());
        tokio::spawn(async move {
            for (status, body) in responses {
                let mut lines = BufReader::new(server.accept().await.unwrap().0).lines();
                while lines.next_line().await.unwrap().is_some_and(|line| !line.is_empty()) {}
                let response =
                    format!("HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
                lines.get_mut().write_all(response.as_bytes()).await.unwrap();
            }
        });
        let client = HttpClient::new(listener, ConnectionSecurity::none(), None);
        let object =
            ObjectReference { kind: ObjectKind::ConfigMap, namespace: None, name: "a".to_owned() };
        KubernetesApi { client, namespace: "kafka".to_owned() }.get_object_data(&object).await
    }

    #[tokio::test]
    async fn status_429_is_retried_after_the_requested_time() {
        let start = Instant::now();
        let entries = read_from_mock_server(&[
            ("429 Too Many Requests\r\nRetry-After: 1", r#"{"message":"later"}"#),
            ("429 Too Many Requests", "later"),
            ("200 OK", r#"{"data":{"key":"value"}}"#),
        ]);
        assert_eq!(entries.await.unwrap()["key"], "value");
        assert!(start.elapsed() >= Duration::from_secs(1));
    }

    #[tokio::test]
    async fn error_in_plain_text_has_its_status() {
        let error = read_from_mock_server(&[("403 Forbidden", "no role\n")]).await.unwrap_err();
        assert!(error.to_string().ends_with("403 Forbidden: no role"), "{error}");
    }
}
