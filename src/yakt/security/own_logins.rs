//! The logins of this node that it may try at a broker.
//!
//! A broker names its address itself, so it gets nothing that it could use again: no PLAIN password and no token. SCRAM and a
//! certificate only prove a secret. They keep the TLS of the controllers' listener, with its trust store and its check of host
//! names, and follow its reloads.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{ConnectionSecurity, ListenerSecurity};
use yakt_core::settings::sasl::SaslKeys;

impl ConnectionSecurity {
    /// SCRAM comes first, because its user is the one that the ACLs know as a controller.
    pub(crate) fn own_logins(&self) -> Vec<Self> {
        let ListenerSecurity { tls, sasl, .. } = self.at(&self.0.default_listener);
        let scram = sasl.filter(|keys| keys.logs_in_by_scram()).map(|keys| ListenerSecurity {
            tls: tls.clone(),
            sasl: Some(Arc::new(SaslKeys { enabled: Vec::new(), ..SaslKeys::clone(&keys) })),
            ..ListenerSecurity::default()
        });
        let certificate =
            tls.map(|tls| ListenerSecurity { tls: Some(tls), ..ListenerSecurity::default() });
        // Each is a value of its own, so that the key of a broker is never recorded as that of a controller.
        let to_dial = |listener| {
            Self::new(BTreeMap::from([(String::new(), listener)]), None, String::new(), None)
        };
        scram.into_iter().chain(certificate).map(to_dial).collect()
    }
}
