//! Finds the class of a new connection from its requests, and applies the connection quotas once it shows itself a client.
//!
//! Nothing is known of a connection when it is accepted, so no quota applies then. It is a controller's or a broker's as
//! soon as it begins a request that only these send, and is authorized for it. Any other request shows a client, and so does
//! silence.
//!
//! Brokers begin with ApiVersions, like clients. That request is answered even beyond a quota, and the next one decides.

use std::pin::Pin;
use std::sync::Arc;
use std::task::Context;
use std::time::Duration;

use tokio::time::{Sleep, sleep};

use crate::controller::BoxedFuture;
use crate::controller::forwarded_request_codec::{CHANGE_KEY, COMMAND_VERSION};
use yakt_core::api;
use yakt_core::base::ids::ApiKey;
use yakt_core::base::metrics::CloseReason;

use super::authorization;
use super::connection_limits::{ConnectionClass, ConnectionOrigin};
use super::connection_quotas::QuotaEnforcer;
use super::dispatch::Dispatcher;
use super::frame::{FrameBuffer, PEER_KEY_MIN};
use super::session::ClientSession;

/// A connection that has shown no class for this time after its authentication is a client's.
const CLASSIFICATION_TIMEOUT: Duration = Duration::from_secs(10);
/// A broker repeats ApiVersions if its version is too new for this node.
const BROKER_API_VERSIONS_MAX: u8 = 2;

/// The way of one connection to its class.
pub(super) struct ConnectionAdmission {
    quotas: Arc<QuotaEnforcer>,
    origin: ConnectionOrigin,
    /// Whether it counts towards the quotas.
    is_admitted: bool,
    /// ApiVersions requests that were answered before it was admitted.
    api_versions_count: u8,
    classification_timer: Option<Pin<Box<Sleep>>>,
}

impl ConnectionAdmission {
    pub(super) fn new(quotas: Arc<QuotaEnforcer>, origin: ConnectionOrigin) -> Self {
        Self {
            quotas,
            origin,
            is_admitted: false,
            api_versions_count: 0,
            classification_timer: None,
        }
    }

    /// Whether the connection has shown itself a client's.
    pub(super) fn is_admitted(&self) -> bool {
        self.is_admitted
    }

    /// Called before each attempt to take a request from `inbox`. Returns what the request has to wait for. An error
    /// closes the connection.
    pub(super) fn check_next_request(
        &mut self,
        inbox: &FrameBuffer,
        session: &mut ClientSession,
        dispatcher: &Dispatcher,
        cx: &mut Context<'_>,
    ) -> Result<Option<BoxedFuture<()>>, CloseReason> {
        if session.permit.class() != ConnectionClass::Client {
            return Ok(None);
        }
        // The class is raised before the request is complete, because it decides how much memory the request may take.
        let claimed_class = inbox.key().zip(inbox.version()).map(class_of_request);
        let Dispatcher { context, controller_access: access, .. } = dispatcher;
        let authorized_class = claimed_class.filter(|class| match class {
            ConnectionClass::Client => false,
            ConnectionClass::Broker => authorization::has_cluster_action(context, session),
            ConnectionClass::Controller => access.is_authorized(context, session),
        });
        if let Some(class) = authorized_class {
            session.permit.raise_class(class);
            self.classification_timer = None;
            return Ok(None);
        }
        if self.is_admitted {
            return Ok(None);
        }
        if !inbox.has_frame() {
            let timer = self
                .classification_timer
                .get_or_insert_with(|| Box::pin(sleep(CLASSIFICATION_TIMEOUT)));
            let is_overdue = timer.as_mut().poll(cx).is_ready();
            return if is_overdue { self.admit_client(session, false) } else { Ok(None) };
        }
        if claimed_class == Some(ConnectionClass::Controller) {
            // The dispatcher closes the connection, and logs which permission is missing.
            return Ok(None);
        }
        if inbox.key() != Some(ApiKey::ApiVersions as i16) {
            return self.admit_client(session, false);
        }
        let earlier_count = self.api_versions_count;
        self.api_versions_count = earlier_count.saturating_add(1);
        if earlier_count < BROKER_API_VERSIONS_MAX && inbox.client_id().is_some_and(is_broker_id) {
            return Ok(None);
        }
        self.admit_client(session, earlier_count == 0)
    }

    /// Applies the quotas. `may_be_broker`: beyond a quota the connection stays open without a class.
    fn admit_client(
        &mut self,
        session: &ClientSession,
        may_be_broker: bool,
    ) -> Result<Option<BoxedFuture<()>>, CloseReason> {
        match self.quotas.count_client(&self.origin, &session.permit) {
            Ok(()) => {
                self.is_admitted = true;
                self.classification_timer = None;
                Ok(self.quotas.wait_for_creation_rate(&self.origin))
            }
            Err(_) if may_be_broker => Ok(None),
            Err(quota) => {
                self.quotas.log_once(quota, &self.origin, "is refused");
                Err(CloseReason::Evicted)
            }
        }
    }
}

/// The class of connections that send requests with this API key and version.
fn class_of_request((key, version): (i16, i16)) -> ConnectionClass {
    if key >= PEER_KEY_MIN && (key, version) != (CHANGE_KEY, COMMAND_VERSION) {
        ConnectionClass::Controller
    } else if api::find(key).is_some_and(|row| row.is_from_nodes() || row.key == ApiKey::Envelope) {
        ConnectionClass::Broker
    } else {
        ConnectionClass::Client
    }
}

/// Whether Kafka's brokers use this client id towards controllers: their node id, with a prefix when they fetch metadata.
/// It proves nothing, and only lets the request after ApiVersions decide.
fn is_broker_id(client_id: &[u8]) -> bool {
    let node_id = client_id.strip_prefix(b"raft-client-").unwrap_or(client_id);
    !node_id.is_empty() && node_id.iter().all(u8::is_ascii_digit)
}
