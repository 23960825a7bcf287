//! The state of a connection that its requests share: its class, its memory, and the client's principal.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use kafka_protocol::protocol::StrBytes;

use crate::security::sasl::{AuthenticatedPrincipal, LoginRole};
use yakt_core::base::time_and_random::Ticks;
use yakt_core::rules::{Caller, CallerKind};

use super::broker_watch::HeartbeatConnection;
use super::connection_limits::ConnectionPermit;
use super::memory_budget::MemoryReservation;

/// A connection as its requests see it.
pub struct ClientSession {
    /// Its place among all.
    pub permit: ConnectionPermit,
    /// The memory of its requests, from their first byte until the response is written; a long response
    /// counts until it is sent.
    pub memory: MemoryReservation,
    /// Set once a broker has sent a heartbeat on it.
    pub(super) heartbeat_connection: Option<HeartbeatConnection>,
    /// When the first Fetch arrived on it.
    pub(super) first_fetch_at: Option<Ticks>,
    /// Whether a broker has shown on it that it means this controller (`misdirected_brokers.rs`).
    pub(super) is_broker_admitted: bool,
    /// The address of the other side.
    pub(super) peer_address: IpAddr,
    caller: Arc<Caller>,
    /// Whether its login is that of a controller; `None` without a login.
    role: Option<LoginRole>,
    /// Its certificate is a controller's.
    has_controller_certificate: bool,
    /// Its connection comes from the host of another voter, and its login leaves it at that.
    has_voter_address: bool,
    can_add_voter: bool,
}

impl ClientSession {
    /// A client that has not sent anything.
    pub fn new(
        permit: ConnectionPermit,
        memory: MemoryReservation,
        listener: &str,
        peer: SocketAddr,
        local_address: SocketAddr,
    ) -> Self {
        let address = peer.ip().to_canonical();
        let caller = Caller {
            local_addr: Some(local_address),
            ..Caller::new(CallerKind::KafkaClient(listener), address.to_string())
        };
        let caller = Arc::new(caller);
        Self {
            permit,
            memory,
            heartbeat_connection: None,
            first_fetch_at: None,
            is_broker_admitted: false,
            peer_address: address,
            caller,
            role: None,
            has_controller_certificate: false,
            has_voter_address: false,
            can_add_voter: false,
        }
    }

    /// The other side has logged in.
    pub(super) fn set_login(&mut self, identity: &AuthenticatedPrincipal) {
        self.set_principal(&identity.principal, identity.token_authenticated);
        self.role = Some(identity.role);
        self.has_voter_address = false;
    }

    /// The client is authenticated as this principal.
    pub(super) fn set_principal(&mut self, principal: &str, token_authenticated: bool) {
        self.permit.set_authenticated();
        let caller = self.caller.as_ref().clone();
        let principal = principal.into();
        self.caller =
            Arc::new(Caller { principal, authenticated: true, token_authenticated, ..caller });
    }

    /// The client's certificate is a controller's.
    pub(super) fn mark_controller(&mut self) {
        self.has_controller_certificate = true;
    }

    /// The client comes from the host of another voter, and that is enough after its last login.
    pub(super) fn set_voter_address(&mut self) {
        self.has_voter_address = true;
    }

    /// Whether the client may add this node, which knows no voter yet, to the quorum that it was configured to join.
    pub(super) fn set_can_add_voter(&mut self, may_invite: bool) {
        self.can_add_voter = may_invite;
    }

    /// The last value of [`Self::set_can_add_voter`].
    pub(super) fn can_add_voter(&self) -> bool {
        self.can_add_voter
    }

    /// Accepts the client without an identity, since it did not authenticate.
    pub(super) fn mark_anonymous(&self) {
        self.permit.set_authenticated();
    }

    /// Whether it is known to be another controller, by its login, its certificate or its address.
    pub(super) fn is_controller(&self) -> bool {
        self.has_controller_certificate
            || self.has_voter_address
            || self.role == Some(LoginRole::Controller)
    }

    /// Whether it may speak as a controller at most.
    pub(super) fn is_controller_only(&self) -> bool {
        self.role == Some(LoginRole::ControllerOnly)
    }

    /// Whether its login is that of a controller; `None` without a login.
    pub(super) fn login_role(&self) -> Option<LoginRole> {
        self.role
    }

    /// The client as far as it is known, without the client id of a request.
    pub(super) fn identity(&self) -> &Caller {
        &self.caller
    }

    /// The client, with the client id of this request.
    pub fn caller(&mut self, client_id: Option<&StrBytes>) -> Arc<Caller> {
        if self.caller.client_id.as_deref() != client_id.map(StrBytes::as_str) {
            let client_id = client_id.map(|id| id.as_str().into());
            self.caller = Arc::new(Caller { client_id, ..self.caller.as_ref().clone() });
        }
        Arc::clone(&self.caller)
    }
}
