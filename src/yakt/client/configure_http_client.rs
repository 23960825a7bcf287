//! Configures an [`HttpClient`] for a command: the listener, TLS and the login, from the command's options or
//! the node's settings.
//!
//! HTTP carries a password or a token as it is. So without TLS a login is sent only if Kafka's protocol would send it
//! in the same way, and only to an address on loopback that the user or a controller has named.

use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::http_client::{HttpClient, HttpClientCredentials};
use super::properties_file;
use crate::security::ConnectionSecurity;
use crate::security::operator_token::OperatorToken;
use yakt_core::base::ids::is_loopback;
use yakt_core::settings::listener_security::ListenerSecurityKeys;
use yakt_core::settings::listeners::parse_http;
use yakt_core::settings::sasl::OutboundLogin;
use yakt_core::settings::{Settings, listener_security};

impl HttpClient {
    /// The listener at `http://host:port` (or `host:port`, or https), by default the first one of these
    /// settings. `command_config`: a file as Kafka's tools take it for `--command-config`, with the certificates that
    /// https needs, and the user or the token.
    pub(crate) fn at(
        address: Option<&str>,
        command_config: Option<&Path>,
        settings: &Settings,
    ) -> Result<Self> {
        let listeners = match address {
            Some(address) if address.contains("://") => parse_http(address),
            Some(address) => parse_http(&format!("http://{address}")),
            None => Ok(settings.yakt_http_listeners.clone()),
        };
        let listener = listeners.map_err(anyhow::Error::msg)?.into_iter().next();
        let mut listener = listener.context("this node has no HTTP listener")?;
        if listener.is_wildcard() {
            "localhost".clone_into(&mut listener.host);
        }
        let mut keys = match command_config {
            Some(command_config) => {
                properties_file::client_security(&properties_file::read_properties(
                    command_config,
                )?)?
                .1
            }
            None => ListenerSecurityKeys {
                tls: settings.yakt_http_tls.clone(),
                sasl: listener_security::of_broker(&settings.given)
                    .map_err(anyhow::Error::msg)?
                    .1
                    .sasl,
            },
        };
        let is_sent_in_clear =
            keys.tls.is_none() && !keys.sasl.as_ref().is_some_and(|sasl| sasl.logs_in_by_scram());
        let may_send_login = listener.is_tls
            || (is_sent_in_clear && address.is_some() && is_loopback(&listener.host));
        keys.tls = keys.tls.filter(|_| listener.is_tls);
        ensure!(
            keys.tls.is_some() || !listener.is_tls,
            "{listener} uses TLS: name a properties file as --command-config that has a trust store, and \
             security.protocol=SSL or SASL_SSL"
        );
        let credentials = match HttpClientCredentials::from_security_keys(&keys).transpose()? {
            Some(_) if !may_send_login => Some(HttpClientCredentials::Withheld),
            credentials => credentials,
        };
        let tls = ListenerSecurityKeys { tls: keys.tls, sasl: None };
        Ok(Self::new(listener, ConnectionSecurity::to_dial(String::new(), &tls)?, credentials))
    }

    /// The node or the observer that runs in this directory, with the operator's token. The caller must know that it runs
    /// on this machine.
    pub(crate) fn as_operator(directory: &Path) -> Result<Self> {
        let (_, listener) = OperatorToken::read_with_listener(directory)?;
        let credentials = HttpClientCredentials::Operator(directory.to_owned());
        Ok(Self::new(listener, ConnectionSecurity::none(), Some(credentials)))
    }
}

impl HttpClientCredentials {
    fn from_security_keys(keys: &ListenerSecurityKeys) -> Option<Result<Self>> {
        match keys.sasl.as_ref()?.outbound.as_ref()? {
            OutboundLogin::Password(_, credentials) => {
                Some(Ok(Self::Password(credentials.clone())))
            }
            OutboundLogin::Token(_) => {
                let load_result = ConnectionSecurity::to_dial(String::new(), keys);
                load_result.map(|security| security.at("").tokens.map(Self::Token)).transpose()
            }
        }
    }
}
