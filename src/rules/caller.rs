//! The sender of a request, and whether it is trusted.

use std::net::SocketAddr;
use std::sync::Arc;

/// The sender of a request. Every decision has one.
#[derive(Clone, Debug)]
pub struct Caller {
    /// `User:ANONYMOUS` if the listener does not authenticate; in an Envelope, the embedded principal.
    pub principal: Arc<str>,
    /// The address of the client; in an Envelope, that of the embedded client.
    pub host: String,
    /// The name of the listener in upper case, as all of Kafka's are, or [`Caller::HTTP`], [`Caller::WEB`] or
    /// [`Caller::NODE`]. A follower forwards it with the request.
    pub listener: String,
    /// The client id of the request header.
    pub client_id: Option<Arc<str>>,
    /// The address of this node that the client connected to; `None` for HTTP and within the node. It is
    /// returned as the node's address if none is advertised, because a wildcard listener has no address of
    /// its own.
    pub local_addr: Option<SocketAddr>,
    /// Whether a broker forwarded the request in an Envelope, on behalf of its client.
    pub forwarded: bool,
    /// Whether the client authenticated, with SASL or a client certificate.
    pub authenticated: bool,
    /// Whether the client authenticated with a delegation token.
    pub token_authenticated: bool,
}

impl Caller {
    /// The listener name for HTTP without authentication. Its callers are trusted.
    pub const HTTP: &str = "http";
    /// The listener name for HTTP with authorization by principal, including anonymous callers.
    pub const WEB: &str = "web";
    /// The listener name for the node's own work.
    pub const NODE: &str = "node";

    /// Whether this caller needs no authorization.
    pub fn is_trusted(&self) -> bool {
        [Self::HTTP, Self::NODE].contains(&&*self.listener)
    }

    /// The node itself, for background work and tests. With another listener name, it is an unauthenticated
    /// client of that listener.
    pub fn internal() -> Self {
        Self {
            principal: "User:ANONYMOUS".into(),
            host: "127.0.0.1".to_owned(),
            listener: Self::NODE.to_owned(),
            client_id: None,
            local_addr: None,
            forwarded: false,
            authenticated: false,
            token_authenticated: false,
        }
    }
}
