//! The sender of a request, and whether it is trusted.
//!
//! [`CallerKind`] decides about trust. It is stored as the listener name, because followers of all releases
//! forward it in that form. Only [`CallerKind`] converts between the two.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use crate::base::ids::COMMAND_CLIENT_ID;
use crate::settings::{ANONYMOUS, Settings};

/// How a request has reached this node, which decides whether ACLs apply to it. It has no default, so that no
/// caller is trusted by omission.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallerKind<'a> {
    /// The node's own work.
    Node,
    /// A client that needs no authorization: HTTP with the operator's token, or a command whose user may act
    /// as a controller.
    TrustedClient,
    /// An HTTP client to which ACLs apply, also an anonymous one.
    HttpClient,
    /// A client of the Kafka listener with this name.
    KafkaClient(&'a str),
}

impl<'a> CallerKind<'a> {
    /// Whether such a caller needs no authorization.
    pub fn is_trusted(self) -> bool {
        match self {
            Self::Node | Self::TrustedClient => true,
            Self::HttpClient | Self::KafkaClient(_) => false,
        }
    }

    /// Decodes a value of [`Caller::listener`]. Not for names from a configuration or from a client.
    pub fn decode(listener: &'a str) -> Self {
        match listener {
            Caller::NODE => Self::Node,
            Caller::HTTP => Self::TrustedClient,
            Caller::WEB => Self::HttpClient,
            name => Self::KafkaClient(name),
        }
    }

    fn encode(self) -> String {
        match self {
            Self::Node => Caller::NODE.to_owned(),
            Self::TrustedClient => Caller::HTTP.to_owned(),
            Self::HttpClient => Caller::WEB.to_owned(),
            // The other names are in lower case, so no Kafka listener can have one of them.
            Self::KafkaClient(name) => name.to_ascii_uppercase(),
        }
    }
}

/// The sender of a request. Every decision has one.
#[derive(Clone, Debug)]
pub struct Caller {
    /// `User:ANONYMOUS` if the listener does not authenticate; in an Envelope, the embedded principal.
    pub principal: Arc<str>,
    /// The address of the client; in an Envelope, that of the embedded client.
    pub host: String,
    /// The encoded [`CallerKind`]: the name of a Kafka listener in upper case, or [`Caller::HTTP`],
    /// [`Caller::WEB`] or [`Caller::NODE`]. A follower forwards it with the request.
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
    /// The listener name of [`CallerKind::TrustedClient`].
    pub const HTTP: &str = "http";
    /// The listener name of [`CallerKind::HttpClient`].
    pub const WEB: &str = "web";
    /// The listener name of [`CallerKind::Node`].
    pub const NODE: &str = "node";

    /// A caller at this host that has not authenticated.
    pub fn new(kind: CallerKind<'_>, host: impl Into<String>) -> Self {
        Self {
            principal: "User:ANONYMOUS".into(),
            host: host.into(),
            listener: kind.encode(),
            client_id: None,
            local_addr: None,
            forwarded: false,
            authenticated: false,
            token_authenticated: false,
        }
    }

    /// Whether the client says that it is one of YAKt's commands. That proves nothing, so it must give no right.
    pub fn is_command(&self) -> bool {
        self.client_id.as_deref() == Some(COMMAND_CLIENT_ID)
    }

    /// The node itself, for background work. It is trusted, so clients are made with [`Caller::new`].
    pub fn internal() -> Self {
        Self::new(CallerKind::Node, "127.0.0.1")
    }

    /// An HTTP client with the operator's token. No login gives a principal of this type.
    pub fn operator(host: &str) -> Self {
        Self { principal: "Token:operator".into(), ..Self::new(CallerKind::TrustedClient, host) }
    }

    /// The caller of a request that a follower has forwarded. Followers up to 0.7.0 trust HTTP clients on loopback
    /// without credentials; here these get the rights of `User:ANONYMOUS`. `None`: the client must log in.
    pub fn without_loopback_trust(self, settings: &Settings) -> Option<Self> {
        let is_trusted_for_its_address = self.kind() == CallerKind::TrustedClient
            && *self.principal == *ANONYMOUS
            // Commands of old releases are trusted, too. They send the name of their host.
            && self.host.parse().is_ok_and(|address: IpAddr| address.is_loopback());
        if !is_trusted_for_its_address {
            return Some(self);
        }
        (!settings.requires_login(&self.host)).then(|| self.with_kind(CallerKind::HttpClient))
    }

    /// A caller with this principal and host, with the trust of another kind.
    pub fn with_kind(self, kind: CallerKind<'_>) -> Self {
        Self { listener: kind.encode(), ..self }
    }

    /// How the request has reached this node, or the follower that forwarded it.
    pub fn kind(&self) -> CallerKind<'_> {
        CallerKind::decode(&self.listener)
    }

    /// Whether this caller needs no authorization.
    pub fn is_trusted(&self) -> bool {
        self.kind().is_trusted()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::listeners::parse_listeners;

    /// The name in every combination of upper and lower case.
    fn case_variants(name: &str) -> impl Iterator<Item = String> {
        (0..1_u32 << name.len()).map(move |upper| {
            let spell = |(index, c): (usize, char)| {
                if upper >> index & 1 == 1 { c.to_ascii_uppercase() } else { c }
            };
            name.char_indices().map(spell).collect()
        })
    }

    #[test]
    fn no_configured_listener_is_trusted() {
        let reserved_names =
            [Caller::HTTP, Caller::WEB, Caller::NODE].into_iter().flat_map(case_variants);
        let other_names = ["CONTROLLER", "http proven", "node token", "nöde"].map(str::to_owned);
        for name in reserved_names.chain(other_names) {
            let configured_name =
                parse_listeners(&format!("{name}://:9093")).unwrap().remove(0).name;
            assert_eq!(
                CallerKind::decode(&configured_name),
                CallerKind::KafkaClient(&configured_name)
            );
            let caller = Caller::new(CallerKind::KafkaClient(&configured_name), "127.0.0.1");
            assert_eq!(caller.listener, configured_name);
            assert!(!caller.is_trusted(), "{name}");
            // Trust does not depend on the conversion to upper case in the settings.
            assert!(
                !Caller::new(CallerKind::KafkaClient(&name), "127.0.0.1").is_trusted(),
                "{name}"
            );
        }
    }

    #[test]
    fn caller_types_map_to_backward_compatible_listener_names() {
        for (kind, listener, is_trusted) in [
            (CallerKind::Node, "node", true),
            (CallerKind::TrustedClient, "http", true),
            (CallerKind::HttpClient, "web", false),
            (CallerKind::KafkaClient("SASL_SSL"), "SASL_SSL", false),
        ] {
            let caller = Caller::new(kind, "::1");
            assert_eq!(caller.listener, listener);
            assert_eq!(caller.kind(), kind);
            assert_eq!(caller.is_trusted(), is_trusted);
        }
    }
}
