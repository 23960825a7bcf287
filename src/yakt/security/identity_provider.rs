//! Fetches documents from an identity provider: its signing keys, or a token for this node.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use hyper::body::Incoming;
use hyper::{Request, Uri, header};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use super::http_exchange::{next_chunk, send_request};
use super::name_resolver::NameResolver;
use super::tcp_connect::connect_to_host;
use crate::security::sasl::{TokenRequest, error_in_response};
use crate::security::tls::{Tls, TlsUse};
use yakt_core::base::files::read_bounded;
use yakt_core::base::text::normalization;
use yakt_core::settings::sasl::oauth::OauthEndpoint;
use yakt_core::settings::tls::TlsKeys;

/// Maximum size of a document.
const DOCUMENT_BYTES_MAX: usize = 1 << 20;
/// Time limit for a document, including the connection.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);

/// The trust store for https addresses.
#[derive(Clone, Debug)]
pub(crate) struct IdentityProviderClient(Option<Tls>, NameResolver);

impl IdentityProviderClient {
    /// Uses the trust store of these keys, otherwise the public authorities of the system. An error if the
    /// store cannot be read.
    pub(crate) fn load(tls: Option<&TlsKeys>) -> Result<Self> {
        let usage = TlsUse { dials: true, ..TlsUse::default() };
        let tls = tls.map(|tls| Tls::load(tls, usage)).transpose();
        Ok(Self(tls.context("the sasl.jaas.config of OAUTHBEARER")?, NameResolver::default()))
    }

    /// The document at this place, or the response to this request.
    pub(crate) async fn fetch(
        &self,
        endpoint: &OauthEndpoint,
        token_request: Option<&TokenRequest>,
    ) -> Result<Vec<u8>> {
        match endpoint {
            OauthEndpoint::File(path) => read_document_file(path).await.map(String::into_bytes),
            OauthEndpoint::Http(uri) => {
                let tls = self.0.as_ref().map(Tls::client);
                timeout(FETCH_TIMEOUT, connect_and_send(&self.1, uri, tls, token_request))
                    .await
                    .with_context(|| format!("it does not answer within {FETCH_TIMEOUT:?}"))?
            }
        }
    }
}

/// Reads a text file on a thread that may block.
pub(super) async fn read_document_file(path: &Path) -> Result<String> {
    let owned_path = path.to_owned();
    let read_file = move || -> Result<String> {
        Ok(normalization::decode(&read_bounded(owned_path, DOCUMENT_BYTES_MAX)?)?)
    };
    let text = tokio::task::spawn_blocking(read_file).await?;
    text.with_context(|| format!("{} cannot be read", path.display()))
}

fn check_document_length(document: &[u8]) -> Result<()> {
    ensure!(document.len() <= DOCUMENT_BYTES_MAX, "it is longer than {DOCUMENT_BYTES_MAX} bytes");
    Ok(())
}

async fn connect_and_send(
    resolver: &NameResolver,
    uri: &Uri,
    tls: Option<Arc<ClientConfig>>,
    token_request: Option<&TokenRequest>,
) -> Result<Vec<u8>> {
    let host = uri.host().context("it has no host")?.trim_matches(['[', ']']);
    let is_tls = uri.scheme_str() == Some("https");
    let port = uri.port_u16().unwrap_or(if is_tls { 443 } else { 80 });
    let stream = connect_to_host(resolver, (host, port), None, FETCH_TIMEOUT).await;
    let stream = stream.context("it cannot be reached")?;
    if !is_tls {
        return exchange_request(uri, stream, token_request).await;
    }
    let tls = tls.map_or_else(trust_public_authorities, Ok)?;
    let name = ServerName::try_from(host.to_owned()).context("its host name is invalid")?;
    let stream = TlsConnector::from(tls).connect(name, stream).await;
    exchange_request(uri, stream.context("its certificate is refused")?, token_request).await
}

/// Sends one request on a new connection.
async fn exchange_request(
    uri: &Uri,
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    token_request: Option<&TokenRequest>,
) -> Result<Vec<u8>> {
    let authority = uri.authority().context("it has no host")?;
    let path = uri.path_and_query().map_or("/", |path| path.as_str());
    let mut request = Request::get(path)
        .header(header::HOST, authority.as_str())
        // Some firewalls refuse a request without it.
        .header(header::USER_AGENT, format!("yakt/{}", crate::system::build_info::RELEASE))
        .header(header::ACCEPT, "application/json")
        .header(header::CONNECTION, "close");
    let mut form = String::new();
    if let Some(TokenRequest { authorization, body }) = token_request {
        request = request
            .method("POST")
            .header(header::CACHE_CONTROL, "no-cache")
            .header(header::CONTENT_TYPE, "application/x-www-form-urlencoded");
        if let Some(authorization) = authorization {
            request = request.header(header::AUTHORIZATION, authorization);
        }
        form.clone_from(body);
    }
    let response = send_request(stream, request.body(form)?).await?;
    let status = response.status();
    if status.is_redirection() {
        let location = response.headers().get(header::LOCATION);
        bail!("it redirects ({status}); the key must contain the new address, {location:?}");
    }
    let document = read_body(response.into_body()).await;
    if !status.is_success() {
        bail!("its status is {status} {}", error_in_response(&document.unwrap_or_default()));
    }
    document
}

async fn read_body(mut incoming_body: Incoming) -> Result<Vec<u8>> {
    let mut document = Vec::new();
    while let Some(chunk) = next_chunk(&mut incoming_body).await {
        document.extend_from_slice(&chunk?);
        check_document_length(&document)?;
    }
    Ok(document)
}

fn trust_public_authorities() -> Result<Arc<ClientConfig>> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    ensure!(!roots.is_empty(), "this machine has no list of public certificate authorities");
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    Ok(Arc::new(config.with_root_certificates(roots).with_no_client_auth()))
}

#[cfg(test)]
mod tests {
    use rcgen::{CertifiedKey, generate_simple_self_signed};
    use rustls::ServerConfig;
    use rustls::pki_types::PrivateKeyDer;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;
    use tokio_rustls::TlsAcceptor;

    use super::*;

    /// A local provider that sends one response. Returns the request that it got.
    async fn serve_once(
        response: &[u8],
        tls: Option<TlsAcceptor>,
        client: impl AsyncFnOnce(u16),
    ) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let serve = async {
            let (stream, _) = listener.accept().await.unwrap();
            match tls {
                None => respond_to_request(stream, response).await,
                Some(tls) => match tls.accept(stream).await {
                    Ok(stream) => respond_to_request(stream, response).await,
                    Err(error) => error.to_string(),
                },
            }
        };
        tokio::join!(serve, client(port)).0
    }

    async fn respond_to_request(
        mut stream: impl AsyncRead + AsyncWrite + Unpin,
        response: &[u8],
    ) -> String {
        let mut request = Vec::new();
        while !request.ends_with(b"\r\n\r\n") {
            request.push(stream.read_u8().await.unwrap());
        }
        // The client may close the connection early.
        let _ = stream.write_all(response).await;
        let _ = stream.shutdown().await;
        String::from_utf8(request).unwrap()
    }

    #[tokio::test]
    async fn document_is_fetched_over_http() {
        let response = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n\r\n";
        let request = serve_once(response, None, async |port| {
            let uri = format!("http://127.0.0.1:{port}/keys?a=b").parse().unwrap();
            assert_eq!(
                connect_and_send(&NameResolver::default(), &uri, None, None).await.unwrap(),
                b"{}"
            );
        });
        let request = request.await.to_lowercase();
        assert!(request.starts_with("get /keys?a=b http/1.1\r\n"), "{request}");
        assert!(request.contains("\r\nhost: 127.0.0.1:"), "{request}");
        assert!(request.contains("\r\nuser-agent: yakt/"), "{request}");
    }

    #[tokio::test]
    async fn file_is_read_without_its_byte_order_mark() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "\u{feff}{}").unwrap();
        assert_eq!(read_document_file(file.path()).await.unwrap(), "{}");
    }

    #[tokio::test]
    async fn invalid_responses_are_errors() {
        let long_response =
            [b"HTTP/1.1 200 OK\r\n\r\n", &vec![b' '; DOCUMENT_BYTES_MAX + 1][..]].concat();
        for (response, expected) in [
            (&b"HTTP/1.1 302 Found\r\nLocation: /there\r\n\r\n"[..], "\"/there\""),
            (b"HTTP/1.1 503 Away\r\n\r\n", "its status is 503"),
            (
                b"HTTP/1.1 401 No\r\n\r\n{\"error\": \"who?\"}",
                "its status is 401 Unauthorized who?",
            ),
            (b"SSH-2.0", "invalid HTTP"),
            (b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n{}", "end of file before"),
            (&long_response, "it is longer than 1048576 bytes"),
        ] {
            let exchange_task = serve_once(response, None, async |port| {
                let uri = format!("http://127.0.0.1:{port}").parse().unwrap();
                let error = format!(
                    "{:#}",
                    connect_and_send(&NameResolver::default(), &uri, None, None)
                        .await
                        .expect_err(expected)
                );
                assert!(error.contains(expected), "{error}");
            });
            exchange_task.await;
        }
    }

    #[tokio::test]
    async fn https_verifies_server_host_name() {
        let certified_key = generate_simple_self_signed(vec!["localhost".to_owned()]).unwrap();
        let CertifiedKey { cert, signing_key } = certified_key;
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let key = PrivateKeyDer::Pkcs8(signing_key.serialize_der().into());
        let server = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![cert.der().clone()], key)
            .unwrap();
        let server = TlsAcceptor::from(Arc::new(server));
        let mut roots = RootCertStore::empty();
        roots.add(cert.der().clone()).unwrap();
        let client_config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth();
        let client_config = Arc::new(client_config);
        let response = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}";
        let exchange_task = serve_once(response, Some(server.clone()), async |port| {
            let uri = format!("https://localhost:{port}/").parse().unwrap();
            assert_eq!(
                connect_and_send(&NameResolver::default(), &uri, Some(client_config.clone()), None)
                    .await
                    .unwrap(),
                b"{}"
            );
        });
        exchange_task.await;
        let exchange_task = serve_once(response, Some(server), async |port| {
            let uri = format!("https://127.0.0.1:{port}/").parse().unwrap();
            let error =
                connect_and_send(&NameResolver::default(), &uri, Some(client_config.clone()), None)
                    .await
                    .expect_err("another name");
            assert!(format!("{error:#}").contains("certificate is refused"), "{error:#}");
        });
        exchange_task.await;
    }
}
