//! Finds reasons for which other controllers would refuse this node's certificates.

use std::time::Duration;

use rustls::pki_types::UnixTime;

use super::ConnectionSecurity;
use yakt_core::base::ids::Millis;
use yakt_core::settings::Settings;
use yakt_core::settings::listeners::join;
use yakt_core::settings::tls::ClientAuth;

impl ConnectionSecurity {
    /// Why the other controllers refuse this node's certificate, if they have the same trust store, and which
    /// certificates are not valid yet.
    pub(crate) fn objections(&self, settings: &Settings, now: Millis) -> Vec<String> {
        let mut problems = Vec::new();
        for (listener, tls) in self.certificates() {
            if tls.begins_at().is_some_and(|valid_from| valid_from > now) {
                problems.push(format!(
                    "the certificate of listener {listener} is not valid yet: check this machine's \
                     clock, or replace the certificate"
                ));
            }
        }
        let Some(tls) = self
            .at(&self.0.default_listener)
            .tls
            .filter(|_| problems.is_empty() && has_peers(settings))
        else {
            return problems;
        };
        let now = UnixTime::since_unix_epoch(Duration::from_millis(now.max(0).unsigned_abs()));
        let tls_keys = settings
            .listener_security
            .get(&self.0.default_listener)
            .and_then(|keys| keys.tls.as_ref());
        let requests_client_cert =
            tls_keys.is_some_and(|keys| keys.client_auth != ClientAuth::None);
        let reason = tls.objections(advertised_host(settings), requests_client_cert, now);
        problems.extend(reason.into_iter().map(|reason| {
            format!(
                "other controllers with the same trust store refuse the certificate of listener {}: {reason}",
                self.0.default_listener
            )
        }));
        problems
    }

    /// Why other controllers take this node for a client, if they do: they recognise only voters by their
    /// certificate.
    pub(crate) fn needs_super_user(&self, settings: &Settings) -> Option<String> {
        let security = self.at(&self.0.default_listener);
        let is_voter = settings
            .controller_quorum_voters
            .iter()
            .any(|voter| voter.0 == settings.node_id)
            || settings.identity.initial_voters.iter().any(|voter| voter.id == settings.node_id);
        if is_voter
            || !settings.authorizer_is_set
            || security.sasl.is_some()
            || !security.authenticates
        {
            return None;
        }
        let principal = security.tls?.own_principal()?;
        (!settings.super_users.contains(&principal)).then(|| {
            format!(
                "other controllers know this node as {principal}, and accept it without an entry \
                 in super.users only while it is a voter. Before it joins, add {principal} to \
                 super.users of all controllers"
            )
        })
    }
}

/// Whether this node connects to other controllers.
fn has_peers(settings: &Settings) -> bool {
    let endpoint = settings.controller_endpoint();
    let voters = settings.controller_quorum_voters.iter();
    let servers = settings.controller_quorum_bootstrap_servers.iter();
    voters.clone().any(|voter| voter.0 != settings.node_id)
        || settings.identity.initial_voters.iter().any(|voter| voter.id != settings.node_id)
        || servers
            .map(|(host, port)| join(host, *port))
            .any(|address| address != join(&endpoint.host, endpoint.port))
}

/// The host name under which others know this node, if it is configured.
fn advertised_host(settings: &Settings) -> Option<&str> {
    let mut voters = settings.controller_quorum_voters.iter();
    let configured_host =
        voters.find(|voter| voter.0 == settings.node_id).map(|(_, host, _)| host.as_str());
    configured_host.or_else(|| {
        let endpoint = settings.controller_endpoint();
        (!endpoint.is_wildcard()).then_some(endpoint.host.as_str())
    })
}
