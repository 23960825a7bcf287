//! Addresses of nodes, as they stand in configuration files, in output, and in a browser's address bar.

use super::host_names::host_port;
use crate::base::text::normalization::{list, trim};

/// An address of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TypedAddress {
    /// The protocol that its form names.
    pub scheme: AddressScheme,
    /// The host, without brackets.
    pub host: String,
    /// The port.
    pub port: u16,
}

/// The protocol that the form of an address names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AddressScheme {
    /// `host:port`.
    Unspecified,
    /// `NAME://host:port`, `id@host:port` or `id@host:port:directory`.
    Kafka,
    /// `http://host:port`, possibly with a path.
    Http,
    /// `https://host:port`, possibly with a path.
    Https,
}

/// Parses one or more addresses, separated by commas. An empty or wildcard host is this machine.
pub fn parse_addresses(text: &str) -> Result<Vec<TypedAddress>, String> {
    // The query and the fragment of a URL can contain commas.
    let text = trim(text).split(['?', '#']).next().unwrap_or_default();
    let invalid_address_error = |entry: &str| {
        format!(
            "{entry:?} is not an address: write host:port, http://host:port, NAME://host:port or id@host:port"
        )
    };
    let parsed_addresses =
        list(text).map(|entry| parse_address(entry).ok_or_else(|| invalid_address_error(entry)));
    let addresses = parsed_addresses.collect::<Result<Vec<_>, _>>()?;
    if addresses.is_empty() { Err(invalid_address_error(text)) } else { Ok(addresses) }
}

fn parse_address(entry: &str) -> Option<TypedAddress> {
    let (scheme, (host, port)) = if let Some((name, after_scheme)) = entry.split_once("://") {
        let authority = after_scheme.split('/').next()?;
        let with_default_port =
            |port: u16| host_port(authority).or_else(|| host_port(&format!("{authority}:{port}")));
        match &*name.to_ascii_lowercase() {
            "http" => (AddressScheme::Http, with_default_port(80)?),
            "https" => (AddressScheme::Https, with_default_port(443)?),
            _ => (AddressScheme::Kafka, host_port(authority)?),
        }
    } else if let Some((id, host_and_port)) = entry.split_once('@') {
        id.parse::<u32>().ok()?;
        (
            AddressScheme::Kafka,
            host_port(host_and_port).or_else(|| host_port(host_and_port.rsplit_once(':')?.0))?,
        )
    } else {
        (AddressScheme::Unspecified, host_port(entry)?)
    };
    let host = if ["", "0.0.0.0", "::"].contains(&&*host) { "localhost".to_owned() } else { host };
    (port != 0).then_some(TypedAddress { scheme, host, port })
}

#[cfg(test)]
mod tests {
    use super::AddressScheme::*;
    use super::*;

    #[test]
    fn all_address_forms_are_parsed() {
        for (text, scheme, host, port) in [
            ("c1:9093", Unspecified, "c1", 9093),
            ("[::1]:9093\r\n", Unspecified, "::1", 9093),
            ("CONTROLLER://:9093", Kafka, "localhost", 9093),
            ("1@c1:9093", Kafka, "c1", 9093),
            ("1@[::1]:9093:MkU3OEVBNTcwNTJENDM2Qk", Kafka, "::1", 9093),
            ("HTTP://c1:5012/#/changes?action=topic,acl", Http, "c1", 5012),
            ("https://c1.example/", Https, "c1.example", 443),
        ] {
            let expected = TypedAddress { scheme, host: host.to_owned(), port };
            assert_eq!(parse_addresses(text), Ok(vec![expected]), "{text}");
        }
        assert_eq!(parse_addresses("1@a:1, 2@b:2").map(|addresses| addresses.len()), Ok(2));
        for text in
            ["", ",", "c1", "c1:0", "c1:x", "me@c1:1", "http://c1:x", "CONTROLLER://c1", "a:1,b"]
        {
            assert!(parse_addresses(text).unwrap_err().contains("is not an address"), "{text}");
        }
    }
}
