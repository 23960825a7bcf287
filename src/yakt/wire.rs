//! The Kafka protocol: decodes requests, passes them on, and encodes responses.
//!
//! [`bind`] binds the ports, [`start`] serves them. A request passes through these files from top to bottom,
//! and its response back:
//!
//! | file | contents |
//! |---|---|
//! | [`listener`] | accepts connections, starts a task for each, stops |
//! | [`connection_limits`] | the open connections, and which one is closed at the limit |
//! | [`connection_admission`] | the class of a new connection, and when the quotas apply to it |
//! | [`connection_quotas`] | Kafka's limits for listeners and addresses, also from the dynamic configuration |
//! | `connection_threads` | the threads on which a connection runs |
//! | [`connection`] | bytes to frames, frames to requests, responses in order to bytes |
//! | [`authentication`] [`pre_auth_responses`] [`session`] | authentication, and the principal of the connection |
//! | [`identify_controller_by_certificate`] | whether the client is another controller, by the key of its certificate |
//! | [`possible_controller_hosts`] | the endpoints of the other voters, to recognize their connections |
//! | [`frame`] | length prefix, request and response headers |
//! | [`dispatch`] [`classify_request`] | finds the API and its handler |
//! | [`read_requests`] [`auto_create_missing_topics`] `internal_topic_requests` | answers from the published state; automatic creation of topics |
//! | `read_lines` | the lines in which reads of each size wait |
//! | [`authorization`] [`authorize_controller_requests`] | whether the caller may send the request, as a client or as a controller |
//! | [`pending_request`] [`outcome`] | a request in flight; the format of its response |
//! | [`broker_watch`] | notices that the process of a broker has ended |
//! | [`envelope`] | requests that brokers forward for their clients |
//! | `misdirected_brokers` | sends a broker of another cluster to its own controllers |
//! | [`context`] | the interfaces to other modules |
//! | [`metadata_fetch`] | Fetch and FetchSnapshot, answered by `feed` |
//! | [`memory_budget`] [`rejection_log`] | memory that connections share; the log of rejected connections |
//! | `stand_in_log` | the warning about producers and consumers that take this node for a broker |
//!
//! This module knows only the protocol; `api` decides what a request does.

#![cfg_attr(not(test), deny(clippy::indexing_slicing, clippy::arithmetic_side_effects))]

mod authentication;
pub(crate) mod memory_budget;
mod rejection_log;
pub(crate) mod connection;
pub(crate) mod broker_watch;
mod identify_controller_by_certificate;
mod possible_controller_hosts;
mod authorize_controller_requests;
pub(crate) mod dispatch;
pub(crate) mod context;
pub(crate) mod envelope;
pub(crate) mod frame;
mod pre_auth_responses;
mod authorization;
pub(crate) mod listener;
pub(crate) mod auto_create_missing_topics;
mod internal_topic_requests;
pub(crate) mod metadata_fetch;
mod misdirected_brokers;
mod classify_request;
pub(crate) mod outcome;
pub(crate) mod read_requests;
mod read_lines;
mod connection_threads;
pub(crate) mod connection_limits;
mod connection_admission;
mod connection_quotas;
pub(crate) mod session;
mod stand_in_log;
pub(crate) mod pending_request;

use std::sync::Arc;

use crate::security::ConnectionSecurity;
use crate::system::sockets::open_files::OpenFileBudget;
use yakt_core::base::ids::Endpoint;

pub(crate) use auto_create_missing_topics::RunningBrokers;
use connection_limits::ConnectionLimits;
pub(crate) use context::WireContext;
pub(crate) use listener::BoundListener;
pub use listener::KafkaListeners;

/// Binds the ports of these listeners. The error names the one that failed.
pub async fn bind(listeners: &[Endpoint]) -> anyhow::Result<Vec<BoundListener>> {
    let mut bound_listeners = Vec::new();
    for endpoint in listeners {
        bound_listeners.push(BoundListener::to(endpoint).await?);
    }
    Ok(bound_listeners)
}

/// Serves the listeners until [`KafkaListeners::stop`]. With `running_brokers`, the brokers decide on the automatic
/// creation of topics.
pub(crate) fn start(
    listeners: Vec<BoundListener>,
    context: WireContext,
    security: ConnectionSecurity,
    running_brokers: Option<Arc<dyn RunningBrokers>>,
) -> anyhow::Result<KafkaListeners> {
    let max_connections = usize::try_from(context.settings.max_connections).unwrap_or(usize::MAX);
    // A new connection may be a voter's, so only the open files limit their number. `max.connections` applies to clients
    // as a quota.
    let by_open_files = ConnectionLimits::allowed(usize::MAX);
    let ConnectionLimits { clients, brokers, controllers } = by_open_files;
    if clients < ConnectionLimits::MOST.clients || brokers < ConnectionLimits::MOST.brokers {
        tracing::info!(
            "the limit of open files allows {controllers} connections of controllers, {brokers} of brokers, \
             {clients} of clients and {} for HTTP; raise LimitNOFILE for more",
            OpenFileBudget::of_process().http
        );
    }
    let brokers = ConnectionLimits::allowed(max_connections).brokers;
    let class_limits = ConnectionLimits { brokers, ..by_open_files };
    let dispatcher = dispatch::Dispatcher::new(context, security, running_brokers);
    KafkaListeners::start(listeners, class_limits, dispatcher)
}
