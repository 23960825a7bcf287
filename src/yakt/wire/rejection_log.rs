//! Logs refused clients, once for each client and reason.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use kafka_protocol::error::ResponseError;

use crate::controller::refusal_log::RefusalLog;
use yakt_core::api::{self, ApiFlag};
use yakt_core::base::ids::ApiKey;
use yakt_core::base::locks::lock;
use yakt_core::base::refusal::Refusal;
use yakt_core::base::time_and_random::Clock;
use yakt_core::observations::NodeObservations;
use yakt_core::rules::Caller;
use yakt_core::settings::Settings;

use super::outcome::RequestOutcome;
use super::pending_request::PendingRequest;
use super::session::ClientSession;
use super::stand_in_log::StandInLog;

/// Maximum length of a client id that is remembered and logged.
const CLIENT_ID_LENGTH_MAX: usize = 100;
/// Maximum number of principals that are logged as controllers.
const LOGGED_CONTROLLERS_MAX: usize = 1_000;

/// Recently refused clients.
#[derive(Default)]
pub struct RejectionLog {
    /// Refused requests, by host and client id, or by host and principal for a controller.
    refused_requests: Mutex<RefusalLog<(String, String)>>,
    /// Failed authentications, by host.
    failed_authentications: Mutex<RefusalLog<String>>,
    /// Principals that were accepted as controllers.
    controller_principals: Mutex<BTreeSet<String>>,
    /// Producers and consumers that took this node for a broker.
    pub(super) stand_ins: StandInLog,
    /// Failed authentications are evidence for the health, too.
    evidence: Option<(Arc<NodeObservations>, Arc<dyn Clock>)>,
}

impl RejectionLog {
    pub(super) fn new(observations: Arc<NodeObservations>, clock: Arc<dyn Clock>) -> Self {
        Self { evidence: Some((observations, clock)), ..Self::default() }
    }

    /// Logs a refused request once.
    pub(super) fn log_refusal(
        &self,
        request: &PendingRequest,
        outcome: &RequestOutcome,
        caller: &Caller,
    ) {
        if !api::find(request.api_key).is_some_and(|row| row.is(ApiFlag::LogsDenials)) {
            return;
        }
        let mut refusals = lock(&self.refused_requests);
        let error_reason = request.refusal_to_log(outcome);
        if error_reason.is_none() && refusals.is_empty() {
            return;
        }
        let client = caller.client_id.as_deref().unwrap_or_default();
        let client: String = client.chars().take(CLIENT_ID_LENGTH_MAX).collect();
        let key = (caller.host.clone(), client.clone());
        match error_reason {
            Some(refusal) => {
                let description = format_args!("client {client:?} at {}", caller.host);
                refusals.note(key, request.api_key, description, &refusal);
            }
            None => refusals.forget(key, request.api_key),
        }
    }

    /// Logs a failed authentication once.
    pub(super) fn log_failed_authentication(&self, session: &ClientSession, reason: &str) {
        let Caller { host, listener, .. } = session.identity();
        if let Some((observations, clock)) = &self.evidence {
            observations.failed_logins.note(host, clock.ticks());
        }
        let refusal = Refusal::new(ResponseError::SaslAuthenticationFailed, reason.to_owned());
        let description = format_args!("a client at {host} by listener {listener}");
        let api = ApiKey::SaslAuthenticate as i16;
        lock(&self.failed_authentications).note(host.clone(), api, description, &refusal);
    }

    /// Logs once that a client sends requests of a controller without permission.
    pub(super) fn log_unauthorized_controller(&self, session: &ClientSession, refusal: &Refusal) {
        let Caller { host, listener, principal, .. } = session.identity();
        let key = (host.clone(), principal.to_string());
        let description = format_args!("a controller at {host} by listener {listener}");
        lock(&self.refused_requests).note(key, ApiKey::Envelope as i16, description, refusal);
    }

    /// Forgets the failures from this host after a successful authentication.
    pub(super) fn clear_failed_authentication(&self, session: &ClientSession) {
        let mut clients = lock(&self.failed_authentications);
        if !clients.is_empty() {
            clients.forget(session.identity().host.clone(), ApiKey::SaslAuthenticate as i16);
        }
    }

    /// Logs, once for each principal, that a client has all rights as a controller although `super.users`
    /// does not contain it, and whose key it has.
    pub(super) fn log_accepted_controller(
        &self,
        session: &ClientSession,
        key_holder: &str,
        settings: &Settings,
    ) {
        let Caller { principal, host, .. } = session.identity();
        if settings.super_users.contains(&**principal) {
            return;
        }
        let mut logged_principals = lock(&self.controller_principals);
        if logged_principals.len() < LOGGED_CONTROLLERS_MAX
            && logged_principals.insert(principal.to_string())
        {
            let principal = principal.escape_debug();
            tracing::info!(
                "{principal} at {host} is accepted as a controller without an entry in \
                 super.users, because its certificate has the key of {key_holder}"
            );
        }
    }

    /// Logs that a Kafka controller takes part in elections here. It gets no response.
    pub(super) fn log_foreign_controller(&self, session: &ClientSession, key: i16) {
        if key != ApiKey::Vote as i16 && key != ApiKey::BeginQuorumEpoch as i16 {
            return;
        }
        let host = &session.identity().host;
        let refusal = Refusal::new(
            ResponseError::UnsupportedVersion,
            "it belongs to a quorum of Kafka controllers. If the cluster was migrated from that \
             quorum, stop it and disable it",
        );
        let description = format_args!("a controller at {host}");
        let key = (host.clone(), String::new());
        lock(&self.refused_requests).note(key, ApiKey::Vote as i16, description, &refusal);
    }
}
