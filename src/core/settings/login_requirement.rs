//! Whether a client without credentials gets in at the Kafka listeners. HTTP gives it no more than they do.

use super::Settings;
use super::tls::ClientAuth;
use crate::base::ids::{Endpoint, is_loopback};

impl Settings {
    /// Whether a client at this address must log in at every Kafka listener. One on loopback does not count for a client
    /// on another machine, unless all are. An observer has no listeners: it requires a login if it uses one.
    pub fn requires_login(&self, client_host: &str) -> bool {
        let mut listeners = self.reachable_listeners(is_loopback(client_host));
        self.observer_logs_in || listeners.all(|listener| self.has_required_login(listener))
    }

    /// Whether `authorizer.class.name` is missing. An empty value says that no authorizer is intended.
    pub fn lacks_authorizer_key(&self) -> bool {
        !self.authorizer_is_set && !self.authorizer_is_declined
    }

    /// Whether a client on another machine needs SASL at every Kafka listener, so that a certificate alone is no login.
    pub(super) fn requires_sasl(&self) -> bool {
        let has_sasl = |listener: &Endpoint| {
            self.listener_security.get(&listener.name).is_some_and(|keys| keys.sasl.is_some())
        };
        self.reachable_listeners(false).all(has_sasl)
    }

    fn reachable_listeners(&self, is_local_client: bool) -> impl Iterator<Item = &Endpoint> {
        let counts_all = is_local_client || self.listeners.iter().all(Endpoint::is_loopback);
        self.listeners.iter().filter(move |listener| counts_all || !listener.is_loopback())
    }

    fn has_required_login(&self, listener: &Endpoint) -> bool {
        self.listener_security.get(&listener.name).is_some_and(|keys| {
            keys.sasl.is_some()
                || keys.tls.as_ref().is_some_and(|tls| tls.client_auth == ClientAuth::Required)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn login_is_required_unless_the_client_reaches_a_listener_without_one() {
        let keys = "listener.security.protocol.map=OPEN:PLAINTEXT,TLS:SSL,OPTIONAL:SSL,MUTUAL:SSL,SASL:SASL_PLAINTEXT\n\
            ssl.keystore.location=k\nssl.truststore.location=t\n\
            listener.name.optional.ssl.client.auth=requested\nlistener.name.mutual.ssl.client.auth=required\n\
            sasl.enabled.mechanisms=PLAIN\nsasl.mechanism.controller.protocol=PLAIN\n\
            listener.name.sasl.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule \
            required username=a password=a user_a=a;";
        // The expected values are for a client on loopback, and for one on another machine.
        for (listeners, expected) in [
            ("OPEN://127.0.0.1:1", [false, false]),
            ("TLS://:1", [false, false]),
            ("OPTIONAL://:1", [false, false]),
            ("MUTUAL://:1", [true, true]),
            ("SASL://127.0.0.1:1", [true, true]),
            ("SASL://:1,MUTUAL://:2", [true, true]),
            ("SASL://:1,OPEN://:2", [false, false]),
            ("SASL://:1,OPEN://localhost:2", [false, true]),
            ("SASL://localhost:1,OPEN://localhost:2", [false, false]),
        ] {
            let names: Vec<_> =
                listeners.split(',').filter_map(|it| it.split(':').next()).collect();
            let text = format!(
                "listeners={listeners}\ncontroller.listener.names={}\n{keys}",
                names.join(",")
            );
            let lines = text.lines().filter_map(|line| line.split_once('='));
            let given = lines.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
            let settings = Settings::from_given(given).expect("valid");
            let actual = ["127.0.0.1", "192.0.2.1"].map(|host| settings.requires_login(host));
            assert_eq!(actual, expected, "{listeners}");
        }
    }
}
