//! Connects to the listener of another controller: TCP, TLS and login.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use bytes::{Bytes, BytesMut};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;

use super::name_resolver::NameResolver;
use super::source_address::reconnect_from_own_host;
use super::tcp_connect::connect_to_host;
use super::{ListenerSecurity, describe_tls_error};
use crate::security::sasl::{SaslClient, SaslClientStep};
use crate::security::tls::Tls;
use crate::system::entropy::secure_random_bytes;
use crate::system::environment::TcpStream;
use crate::system::sockets::{self, ConnectionStream};
use yakt_core::base::ids::Endpoint;
use yakt_core::settings::listeners::join;

/// Time limit for TLS, which takes up to two round trips, and for each request of the login. A longer limit of the caller
/// for the connection applies to these steps, too.
const STEP_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum length of a response during the login.
const RESPONSE_BYTES_MAX: usize = 64 * 1024;

/// The connection to this address has failed before any handshake.
#[derive(Debug, thiserror::Error)]
#[error("{0} cannot be reached")]
pub(crate) struct Unreachable(String);

/// A step of TLS or of the login got no response in time.
#[derive(Debug, thiserror::Error)]
#[error("it accepts connections but does not answer")]
pub(crate) struct HandshakeTimeout;

/// TLS or the login has failed at this address, for a reason that one side has given.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct HandshakeRejection(String);

/// This node does not accept the certificate of the server.
#[derive(Debug, thiserror::Error)]
#[error("{text}")]
pub(crate) struct RefusedCertificate {
    text: String,
    has_expired: bool,
}

impl RefusedCertificate {
    /// Whether the cause of this error is that the server's certificate or its CA has expired.
    pub(crate) fn is_expiry(error: &anyhow::Error) -> bool {
        error.downcast_ref::<Self>().is_some_and(|refusal| refusal.has_expired)
    }
}

/// The connection has ended during the TLS handshake.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct TlsInterrupted(String);

pub(super) async fn connect_and_authenticate(
    security: &ListenerSecurity,
    resolver: &NameResolver,
    own_host: Option<&str>,
    endpoint: &Endpoint,
    address: Option<SocketAddr>,
    connect_timeout: Duration,
) -> Result<ConnectionStream> {
    let Endpoint { host, port, .. } = endpoint;
    let started_at = Instant::now();
    let socket = connect_to_host(resolver, (host, *port), address, connect_timeout).await;
    // After the connection, because a refused one shows that a process has ended.
    let socket = socket.and_then(|socket| {
        ensure!(
            !(reveals_secret_to_any_server(security) && resolver.is_missing(host)),
            io::Error::other(
                "its name no longer exists, so its last address gets no password or token"
            )
        );
        Ok(socket)
    });
    let mut socket = socket.with_context(|| Unreachable(join(host, *port)))?;
    if let Some(own_host) = own_host {
        socket = reconnect_from_own_host(socket, started_at.elapsed(), own_host, resolver).await;
    }
    sockets::set_stream_options(&socket)?;
    if security.tls.is_none() && security.sasl.is_none() {
        return Ok(ConnectionStream::Plain(socket));
    }
    let mut login = match (&security.tokens, &security.sasl) {
        // The identity provider has a time limit of its own.
        (Some(tokens), _) => {
            let rejection = || HandshakeRejection(format!("{} needs a token", join(host, *port)));
            Some(SaslClient::with_token(
                tokens.get().await.with_context(rejection)?,
                secure_random_bytes(),
            ))
        }
        (None, keys) => keys.as_ref().and_then(|keys| SaslClient::new(keys, secure_random_bytes())),
    };
    let step_timeout = connect_timeout.max(STEP_TIMEOUT);
    let stream = authenticate_stream(security, host, socket, login.as_mut(), step_timeout).await;
    if let Some(tokens) = &security.tokens
        && let Some(token) = login.as_ref().and_then(SaslClient::refused_token)
    {
        // The next connection gets the new token.
        tokens.replace_refused_token(token);
    }
    stream.map_err(|error| {
        if is_interruption(&error) {
            error.context(format!("{} did not complete the handshake", join(host, *port)))
        } else if error.is::<RefusedCertificate>() {
            error.context(HandshakeRejection(format!("{} is not trusted", join(host, *port))))
        } else {
            error.context(HandshakeRejection(format!("{} refuses this node", join(host, *port))))
        }
    })
}

/// Whether the connection has ended or hangs without a reason from the peer, as it does when the peer stops.
fn is_interruption(error: &anyhow::Error) -> bool {
    error.is::<HandshakeTimeout>()
        || error.is::<TlsInterrupted>()
        || error.downcast_ref().is_some_and(|error| !is_error_of_tls(error))
}

fn classify_tls_error(error: &io::Error) -> anyhow::Error {
    use rustls::CertificateError::{Expired, ExpiredContext};
    let text = describe_tls_error(error);
    match error.get_ref().and_then(|inner_error| inner_error.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(cause)) => {
            let has_expired = matches!(cause, Expired | ExpiredContext { .. });
            RefusedCertificate { text, has_expired }.into()
        }
        _ if is_error_of_tls(error) => anyhow!(text),
        _ => TlsInterrupted(text).into(),
    }
}

/// rustls reports its own errors and the alerts of the peer with this kind. All others are those of the socket.
fn is_error_of_tls(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::InvalidData
}

/// Whether the login sends a password or a token to a server that has not proved its host name.
fn reveals_secret_to_any_server(security: &ListenerSecurity) -> bool {
    security.sasl.as_ref().is_some_and(|keys| keys.outbound.is_some() && !keys.logs_in_by_scram())
        && !security.tls.as_ref().is_some_and(Tls::checks_host_name)
}

async fn authenticate_stream(
    security: &ListenerSecurity,
    host: &str,
    socket: TcpStream,
    login: Option<&mut SaslClient>,
    step_timeout: Duration,
) -> Result<ConnectionStream> {
    let silence_error = |_| HandshakeTimeout;
    let mut stream = match &security.tls {
        None => ConnectionStream::Plain(socket),
        Some(tls) => {
            let name = ServerName::try_from(host.to_owned());
            let name =
                name.with_context(|| format!("{host} is not a valid host name for a certificate"))?;
            let handshake = TlsConnector::from(tls.client()).connect(name, socket);
            let connect_result = timeout(step_timeout, handshake).await.map_err(silence_error)?;
            let stream = connect_result.map_err(|error| classify_tls_error(&error))?;
            ConnectionStream::Tls(Box::new(stream.into()))
        }
    };
    if let Some(login) = login {
        let mut frame = login.begin();
        loop {
            let response = timeout(step_timeout, exchange_frame(&mut stream, &frame)).await;
            let Some(response) = response.map_err(silence_error)?? else {
                bail!("{}", login.closed())
            };
            match login.next(response).map_err(anyhow::Error::msg)? {
                SaslClientStep::Send(next_frame) => frame = next_frame,
                SaslClientStep::Authenticated { .. } => break,
            }
        }
    }
    Ok(stream)
}

/// Sends one frame and returns the response, both without their length; `None` if the server closes the
/// connection instead.
async fn exchange_frame(stream: &mut ConnectionStream, frame: &[u8]) -> Result<Option<Bytes>> {
    let length = i32::try_from(frame.len()).context("the authentication request is too long")?;
    let framed_request = [&length.to_be_bytes(), frame].concat();
    stream.write_all(&framed_request).await?;
    stream.flush().await?;
    let length = match stream.read_i32().await {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
        length => usize::try_from(length?).unwrap_or(usize::MAX),
    };
    ensure!(length <= RESPONSE_BYTES_MAX, "its authentication response has {length} bytes");
    let mut response = BytesMut::zeroed(length);
    stream.read_exact(&mut response).await?;
    Ok(Some(response.freeze()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expiry_is_told_from_other_refusals_of_a_certificate() {
        use rustls::CertificateError::{Expired, UnknownIssuer};
        for (cause, expected) in [(Expired, true), (UnknownIssuer, false)] {
            let error = io::Error::new(io::ErrorKind::InvalidData, rustls::Error::from(cause));
            let error = classify_tls_error(&error).context(HandshakeRejection(String::new()));
            assert_eq!(RefusedCertificate::is_expiry(&error), expected);
        }
    }

    #[test]
    fn only_a_reason_from_the_peer_is_a_refusal() {
        let io_error = |kind: io::ErrorKind| anyhow::Error::from(io::Error::from(kind));
        for (error, expected) in [
            (io_error(io::ErrorKind::BrokenPipe), true),
            (io_error(io::ErrorKind::ConnectionReset), true),
            (HandshakeTimeout.into(), true),
            (TlsInterrupted(String::new()).into(), true),
            (io_error(io::ErrorKind::InvalidData), false),
            (anyhow!("the password is wrong"), false),
        ] {
            assert_eq!(is_interruption(&error), expected, "{error}");
        }
    }
}
