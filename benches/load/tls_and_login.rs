//! Creates certificates, keys and client settings for controllers that require TLS and authentication.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result};
use rcgen::{CertificateParams, KeyPair};
use testkit::client::{Connector, REQUEST_TIMEOUT, Stream};
use yakt::internals::security::ConnectionSecurity;
use yakt_core::base::ids::Endpoint;
use yakt_core::settings::{listener_security, parse_properties};

/// What both sides have in their files.
pub(crate) struct SecuredSetup {
    /// Further lines of a controller's properties.
    pub(crate) properties: String,
    /// How clients connect and authenticate.
    pub(crate) connector: Connector,
}

impl SecuredSetup {
    /// Makes a certificate in this directory. It stands in the trust stores itself.
    pub(crate) fn create(directory: &Path) -> Result<Self> {
        let key = KeyPair::generate()?;
        let names = vec!["localhost".to_owned(), "127.0.0.1".to_owned()];
        let certificate = CertificateParams::new(names)?.self_signed(&key)?.pem();
        let (key_store, trust_store) = (directory.join("locked.pem"), directory.join("locked.crt"));
        std::fs::write(&key_store, key.serialize_pem() + &certificate)?;
        std::fs::write(&trust_store, certificate)?;
        let properties = format!(
            "listener.security.protocol.map=CONTROLLER:SASL_SSL\n\
             sasl.enabled.mechanisms=PLAIN\n\
             sasl.mechanism.controller.protocol=PLAIN\n\
             listener.name.controller.plain.sasl.jaas.config=\
             org.apache.kafka.common.security.plain.PlainLoginModule required \
             username=\"node\" password=\"secret\" user_node=\"secret\";\n\
             ssl.keystore.type=PEM\n\
             ssl.keystore.location={}\n\
             ssl.truststore.type=PEM\n\
             ssl.truststore.location={}\n",
            key_store.display(),
            trust_store.display()
        );
        let parsed_properties = parse_properties(properties.as_bytes())?;
        let (listener, keys) =
            listener_security::of_broker(&parsed_properties).map_err(anyhow::Error::msg)?;
        let security = ConnectionSecurity::to_dial(listener, &keys).context("a client's keys")?;
        let connector: Connector =
            Arc::new(move |address| Box::pin(connect_secured(security.clone(), address)));
        Ok(Self { properties, connector })
    }
}

async fn connect_secured(security: ConnectionSecurity, address: String) -> Result<Box<dyn Stream>> {
    let (host, port) = address.rsplit_once(':').context("an address without port")?;
    let endpoint = Endpoint { name: String::new(), host: host.to_owned(), port: port.parse()? };
    Ok(Box::new(security.connect(&[endpoint], REQUEST_TIMEOUT).await?))
}
