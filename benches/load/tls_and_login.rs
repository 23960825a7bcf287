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
    /// TLS with PLAIN. The certificate is made in this directory.
    pub(crate) fn create(directory: &Path) -> Result<Self> {
        let stores = write_stores(directory, KeyType::P256)?;
        let properties = format!(
            "listener.security.protocol.map=CONTROLLER:SASL_SSL\n\
             sasl.enabled.mechanisms=PLAIN\n\
             sasl.mechanism.controller.protocol=PLAIN\n\
             listener.name.controller.plain.sasl.jaas.config=\
             org.apache.kafka.common.security.plain.PlainLoginModule required \
             username=\"node\" password=\"secret\" user_node=\"secret\";\n\
             {stores}"
        );
        Ok(Self { connector: connector_for(&properties)?, properties })
    }
}

/// The options of `format` for the users of a [`ScramSetup`].
pub(crate) const SCRAM_USERS: &str = "--add-scram SCRAM-SHA-512=[name=node,password=secret] --add-scram SCRAM-SHA-512=[name=app,password=secret]";

/// The key of a certificate.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyType {
    Rsa2048,
    P256,
}

/// TLS with SCRAM. Controllers and brokers log in as `node`.
pub(crate) struct ScramSetup {
    /// Further lines of a controller's properties.
    pub(crate) properties: String,
}

impl ScramSetup {
    pub(crate) fn create(directory: &Path, key_type: KeyType) -> Result<Self> {
        let properties = format!(
            "listener.security.protocol.map=CONTROLLER:SASL_SSL\n\
             sasl.enabled.mechanisms=SCRAM-SHA-512\n\
             sasl.mechanism.controller.protocol=SCRAM-SHA-512\n{}{}",
            scram_login("controller", "node"),
            write_stores(directory, key_type)?
        );
        Ok(Self { properties })
    }

    /// Further lines for a broker, whose listener `PLAINTEXT` is then secured in the same way.
    pub(crate) fn broker_properties(&self) -> String {
        format!(
            "{}inter.broker.listener.name=PLAINTEXT\nsasl.mechanism.inter.broker.protocol=SCRAM-SHA-512\n{}",
            self.properties
                .replace("CONTROLLER:SASL_SSL", "CONTROLLER:SASL_SSL,PLAINTEXT:SASL_SSL"),
            scram_login("plaintext", "node")
        )
    }

    pub(crate) fn connector(&self, user: &str) -> Result<Connector> {
        connector_for(
            &self
                .properties
                .replace(&scram_login("controller", "node"), &scram_login("controller", user)),
        )
    }
}

fn scram_login(listener: &str, user: &str) -> String {
    format!(
        "listener.name.{listener}.scram-sha-512.sasl.jaas.config=\
         org.apache.kafka.common.security.scram.ScramLoginModule required username=\"{user}\" password=\"secret\";\n"
    )
}

/// Makes a certificate in this directory, which stands in the trust store itself. Returns the properties that name both.
fn write_stores(directory: &Path, key_type: KeyType) -> Result<String> {
    let key = KeyPair::generate_for(match key_type {
        KeyType::Rsa2048 => &rcgen::PKCS_RSA_SHA256,
        KeyType::P256 => &rcgen::PKCS_ECDSA_P256_SHA256,
    })?;
    let names = vec!["localhost".to_owned(), "127.0.0.1".to_owned()];
    let certificate = CertificateParams::new(names)?.self_signed(&key)?.pem();
    let (key_store, trust_store) = (directory.join("locked.pem"), directory.join("locked.crt"));
    std::fs::write(&key_store, key.serialize_pem() + &certificate)?;
    std::fs::write(&trust_store, certificate)?;
    Ok(format!(
        "ssl.keystore.type=PEM\nssl.keystore.location={}\nssl.truststore.type=PEM\nssl.truststore.location={}\n",
        key_store.display(),
        trust_store.display()
    ))
}

/// Each connection is that of a new client, so none resumes a session of TLS.
fn connector_for(properties: &str) -> Result<Connector> {
    let parsed_properties = parse_properties(properties.as_bytes())?;
    let (listener, keys) =
        listener_security::of_broker(&parsed_properties).map_err(anyhow::Error::msg)?;
    Ok(Arc::new(move |address| {
        let security =
            ConnectionSecurity::to_dial(listener.clone(), &keys).context("a client's keys");
        Box::pin(async move { connect_secured(security?, address).await })
    }))
}

async fn connect_secured(security: ConnectionSecurity, address: String) -> Result<Box<dyn Stream>> {
    let (host, port) = address.rsplit_once(':').context("an address without port")?;
    let endpoint = Endpoint { name: String::new(), host: host.to_owned(), port: port.parse()? };
    Ok(Box::new(security.connect(&[endpoint], REQUEST_TIMEOUT).await?))
}
