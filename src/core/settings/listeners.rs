//! Addresses in Kafka's formats: `NAME://host:port`, `host:port`, `id@host:port`, with IPv6 hosts in
//! brackets. The parsed hosts have no brackets. An entry that is repeated literally counts once.

use std::collections::BTreeMap;
use std::fmt;

use crate::base::ids::{
    BrokerId, ENDPOINTS_MAX, Endpoint, SECURITY_PROTOCOLS as PROTOCOLS, is_loopback,
};
use crate::base::text::input_grammar::host_names::{NAME_BYTES_MAX, is_host, is_ipv6};
use crate::base::text::normalization::{self, distinct_list, list};

/// The name of the local machine on every machine.
pub const LOCALHOST: &str = "localhost";

pub use crate::base::text::input_grammar::host_names::host_port;

/// Security protocol by listener name, both in upper case.
pub(crate) type ProtocolMap = BTreeMap<String, String>;

/// The default protocol of a listener.
const PLAINTEXT: &str = PROTOCOLS[0];
/// Most voters of a new quorum.
pub const VOTERS_MAX: usize = 100;

/// Parses `listeners`. An empty host means all interfaces. Names and ports must be unique, as in Kafka.
pub(crate) fn parse_listeners(text: &str) -> Result<Vec<Endpoint>, String> {
    let endpoints: Vec<Endpoint> =
        distinct_list(text).map(parse_endpoint).collect::<Result<_, _>>()?;
    if endpoints.is_empty() {
        return Err("it must name at least one listener as NAME://host:port".to_owned());
    }
    if endpoints.len() > ENDPOINTS_MAX {
        return Err(format!("it must name at most {ENDPOINTS_MAX} listeners"));
    }
    for (index, endpoint) in endpoints.iter().enumerate() {
        let earlier_endpoints = &endpoints[..index];
        if earlier_endpoints.iter().any(|other_endpoint| other_endpoint.name == endpoint.name) {
            return Err(format!("listener names must be unique: {} appears twice", endpoint.name));
        }
        if earlier_endpoints
            .iter()
            .any(|other_endpoint| other_endpoint.port == endpoint.port && endpoint.port != 0)
        {
            return Err(format!("listener ports must be unique: {} appears twice", endpoint.port));
        }
    }
    Ok(endpoints)
}

/// Parses `advertised.listeners`. The format is that of [`parse_listeners`], but wildcard hosts and port 0
/// are refused, because other nodes must be able to connect. An empty host is allowed, as in Kafka.
pub fn parse_advertised(text: &str) -> Result<Vec<Endpoint>, String> {
    let endpoints: Vec<Endpoint> =
        distinct_list(text).map(parse_endpoint).collect::<Result<_, _>>()?;
    for endpoint in &endpoints {
        if endpoint.is_wildcard() && !endpoint.host.is_empty() || endpoint.port == 0 {
            return Err("it must name a host and a port that others can connect to".to_owned());
        }
    }
    Ok(endpoints)
}

/// Parses `controller.quorum.voters`: `id@host:port,...`, with unique ids.
pub fn parse_voters(text: &str) -> Result<Vec<(BrokerId, String, u16)>, String> {
    let mut voters: Vec<(BrokerId, String, u16)> = Vec::new();
    for entry in distinct_list(text) {
        let format_error = || format!("it must be id@host:port,..., but {entry} is not");
        let (id, address) = entry.split_once('@').ok_or_else(format_error)?;
        let id =
            id.trim().parse().ok().filter(|id| *id >= 0).map(BrokerId).ok_or_else(format_error)?;
        let (host, port) = host_port(address).ok_or_else(format_error)?;
        if host.is_empty() || port == 0 {
            return Err(format_error());
        }
        if voters.iter().any(|(other_id, ..)| *other_id == id) {
            return Err(format!("voter ids must be unique: {} appears twice", id.0));
        }
        voters.push((id, host, port));
    }
    if voters.len() > VOTERS_MAX {
        return Err(format!("it must name at most {VOTERS_MAX} voters"));
    }
    Ok(voters)
}

/// Parses `controller.quorum.bootstrap.servers`: `host:port,...`.
pub fn parse_servers(text: &str) -> Result<Vec<(String, u16)>, String> {
    let server = |entry| {
        let address = host_port(entry).filter(|(host, port)| !host.is_empty() && *port != 0);
        address.ok_or_else(|| format!("it must be host:port,..., but {entry} is not"))
    };
    distinct_list(text).map(server).collect()
}

/// Parses `controller.listener.names`.
pub(crate) fn parse_names(text: &str) -> Result<Vec<String>, String> {
    let names: Vec<String> = distinct_list(text).map(str::to_uppercase).collect();
    match names.len() {
        0 => Err("it must name at least one listener".to_owned()),
        1..=ENDPOINTS_MAX => Ok(names),
        _ => Err(format!("it must name at most {ENDPOINTS_MAX} listeners")),
    }
}

/// Parses `listener.security.protocol.map`: `NAME:PROTOCOL,...`.
pub fn parse_protocols(text: &str) -> Result<ProtocolMap, String> {
    let mut map = ProtocolMap::new();
    for entry in list(text) {
        let (name, protocol) = entry
            .rsplit_once(':')
            .ok_or_else(|| format!("it must be NAME:PROTOCOL,..., but {entry} is not"))?;
        let protocol = protocol.trim().to_uppercase();
        if !PROTOCOLS.contains(&protocol.as_str()) {
            return Err(format!(
                "{protocol} is not a protocol; there are {}",
                PROTOCOLS.join(", ")
            ));
        }
        map.insert(name.trim().to_uppercase(), protocol);
    }
    Ok(map)
}

/// The protocol of a controller listener. Without a configured map, Kafka uses PLAINTEXT for controller
/// listeners, unless the listener has the name of a secure protocol
/// (`KafkaConfig.effectiveListenerSecurityProtocolMap`, 4.3.1). `None` if it is undefined.
pub fn protocol_of<'a>(
    name: &'a str,
    map: Option<&'a ProtocolMap>,
    names: &[String],
) -> Option<&'a str> {
    match map {
        Some(map) => map.get(name).map(String::as_str),
        None if PROTOCOLS.contains(&name) => Some(name),
        None if names.iter().any(|name| PROTOCOLS[1..].contains(&name.as_str())) => None,
        None => Some(PLAINTEXT),
    }
}

/// Kafka's number for a protocol (`SecurityProtocol.id`, 4.3.1).
pub fn number_of(protocol: &str) -> Option<i16> {
    (0..)
        .zip(PROTOCOLS)
        .find(|(_, known_protocol)| *known_protocol == protocol)
        .map(|(number, _)| number)
}

/// One of `yakt.http.listeners`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpListener {
    /// Whether it begins with `https://`.
    pub is_tls: bool,
    /// The address to bind; empty for all interfaces.
    pub host: String,
    /// Its port.
    pub port: u16,
}

impl HttpListener {
    /// `http://host:port`.
    pub fn plain(host: &str, port: u16) -> Self {
        Self { is_tls: false, host: host.to_owned(), port }
    }

    /// Whether it is bound to all interfaces.
    pub fn is_wildcard(&self) -> bool {
        ["", "0.0.0.0", "::"].contains(&&*self.host)
    }

    /// Whether only clients on this machine can connect.
    pub fn is_loopback(&self) -> bool {
        is_loopback(&self.host)
    }
}

impl fmt::Display for HttpListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.is_tls { "https" } else { "http" };
        write!(f, "{scheme}://{}", join(&self.host, self.port))
    }
}

/// Parses `yakt.http.listeners`: `http://host:port,https://host:port,...`. An empty host means all
/// interfaces.
pub fn parse_http(text: &str) -> Result<Vec<HttpListener>, String> {
    let listener = |entry: &str| {
        let listener = entry.split_once("://").and_then(|(scheme, after_scheme)| {
            let is_tls =
                ["http", "https"].iter().position(|known_scheme| *known_scheme == scheme)? == 1;
            let (host, port) = host_port(after_scheme.trim_end_matches('/'))?;
            Some(HttpListener { is_tls, host, port })
        });
        listener.ok_or_else(|| {
            format!("it must be http://host:port or https://host:port,..., but {entry} is neither")
        })
    };
    distinct_list(text).map(listener).collect()
}

/// Works like `parse_http`, but for listeners without TLS.
pub(crate) fn parse_plain_http(text: &str) -> Result<Vec<HttpListener>, String> {
    let listeners = parse_http(text)?;
    match listeners.iter().find(|listener| listener.is_tls) {
        None => Ok(listeners),
        Some(listener) => Err(format!("it must be http://host:port,..., but {listener} has TLS")),
    }
}

/// Formats an address, with brackets around an IPv6 host.
pub fn join(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

fn parse_endpoint(entry: &str) -> Result<Endpoint, String> {
    let format_error = || format!("it must be NAME://host:port,..., but {entry} is not");
    let (name, address) = entry.split_once("://").ok_or_else(format_error)?;
    let (host, port) = host_port(address).ok_or_else(format_error)?;
    let name = name.to_uppercase();
    if name.is_empty() || name.len() > NAME_BYTES_MAX {
        return Err(format_error());
    }
    Ok(Endpoint { name, host, port })
}

/// The host under which a node is advertised, from this text. It must be a host name or an address only,
/// because clients could not connect to one with a scheme or a port.
pub(crate) fn host_alone(text: &str) -> Result<String, String> {
    let host = normalization::trim(text);
    let host = host
        .strip_prefix('[')
        .and_then(|after_bracket| after_bracket.strip_suffix(']'))
        .unwrap_or(host);
    if is_host(host) && (!host.contains(':') || is_ipv6(host)) {
        return Ok(host.to_owned());
    }
    Err(format!(
        "{host:?} is not a host: it must be a name or an address alone, without scheme and port"
    ))
}

/// Parses `max.connections.per.ip.overrides`: `host:count,...`. The error says what is allowed.
pub fn parse_connection_overrides(text: &str) -> Result<Vec<(&str, usize)>, String> {
    let entries = text.split(',').map(str::trim).filter(|entry| !entry.is_empty());
    let entries = entries.map(|entry| {
        let (host, count) = entry.rsplit_once(':')?;
        Some((host.trim().trim_matches(['[', ']']), count.trim().parse().ok()?))
    });
    entries.collect::<Option<_>>().ok_or_else(|| "it must be host:count,host:count,...".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_and_port_are_parsed() {
        let check = |text: &str, expected: Option<(&str, u16)>| {
            let actual = host_port(text);
            assert_eq!(
                actual.as_ref().map(|(host, port)| (host.as_str(), *port)),
                expected,
                "{text}"
            );
        };
        check("localhost:9093", Some(("localhost", 9093)));
        check(":9093", Some(("", 9093)));
        check("[::1]:9093", Some(("::1", 9093)));
        check("[fe80::1%eth0]:1", Some(("fe80::1%eth0", 1)));
        check("::1:9093", Some(("::1", 9093)));
        check("fe80::1%eth0:9093", Some(("fe80::1%eth0", 9093)));
        check("fe80::1", None);
        check("a:b:9093", None);
        check("[localhost]:9093", None);
        check("localhost", None);
        check("localhost:65536", None);
        check("local host:1", None);
        check(&format!("{}:1", "h".repeat(256)), None);
        assert_eq!(join("::1", 9093), "[::1]:9093");
    }

    #[test]
    fn advertised_host_has_no_scheme_or_port() {
        for (input, host) in [
            (" 127.0.0.1\r\n", "127.0.0.1"),
            ("[::1]", "::1"),
            ("::1", "::1"),
            ("a_b-1.example.", "a_b-1.example."),
        ] {
            assert_eq!(host_alone(input).as_deref(), Ok(host));
        }
        for invalid_host in ["http://h", "127.0.0.1:9092", "h/", "a b", "Büro-PC", "[::1]:9092"] {
            host_alone(invalid_host).expect_err(invalid_host);
        }
    }

    #[test]
    fn listener_names_and_ports_must_be_unique() {
        let listeners = parse_listeners("controller://[::1]:9093, SECOND://:0").expect("valid");
        assert_eq!(
            listeners[0],
            Endpoint { name: "CONTROLLER".into(), host: "::1".into(), port: 9093 }
        );
        assert_eq!(listeners[1].host, "");
        let numbered_listeners = |count| {
            (0..count).map(|index| format!("N{index}://h:{}", 1 + index)).collect::<Vec<_>>()
        };
        let at_limit = numbered_listeners(ENDPOINTS_MAX).join(",");
        let too_many_listeners = numbered_listeners(ENDPOINTS_MAX + 1).join(",");
        parse_listeners(&at_limit).expect("valid");
        for invalid_listeners in [
            "",
            "CONTROLLER",
            "://h:1",
            "A://h:1,A://h:2",
            "A://h:1,B://h:1",
            "A://h",
            &format!("{}://h:1", "A".repeat(256)),
            &too_many_listeners,
        ] {
            parse_listeners(invalid_listeners).expect_err(invalid_listeners);
        }
    }

    #[test]
    fn repeated_entry_counts_once() {
        assert_eq!(parse_listeners("A://h:1, B://h:2,A://h:1"), parse_listeners("A://h:1,B://h:2"));
        assert_eq!(parse_advertised("A://h:1,A://h:1").expect("valid").len(), 1);
        assert_eq!(parse_voters("1@a:1,2@b:1, 1@a:1").expect("valid").len(), 2);
        assert_eq!(parse_servers("a:1,a:1").expect("valid").len(), 1);
        assert_eq!(parse_names("B,A,B").expect("valid"), ["B", "A"]);
        assert_eq!(parse_http("http://a:1,http://a:1").expect("valid").len(), 1);
        parse_listeners("A://h:1,a://h:1").expect_err("Kafka compares the texts");
    }

    #[test]
    fn advertised_listeners_must_be_reachable() {
        parse_advertised("CONTROLLER://example.org:9093").expect("valid");
        for invalid_listeners in ["A://0.0.0.0:1", "A://[::]:1", "A://:0", "A://h:0"] {
            parse_advertised(invalid_listeners).expect_err(invalid_listeners);
        }
    }

    #[test]
    fn voters_are_parsed_and_validated() {
        let voters = parse_voters("1@a:9093, 2@[::1]:9094").expect("valid");
        assert_eq!(voters[1], (BrokerId(2), "::1".to_owned(), 9094));
        let too_many_voters = (0..=VOTERS_MAX).map(|id| format!("{id}@h:1")).collect::<Vec<_>>();
        let invalid_voter_lists = [
            "a:9093",
            "1@a",
            "-1@a:1",
            "1@a:1,1@b:2",
            "1@:9093",
            "1@a:0",
            &too_many_voters.join(","),
        ];
        for invalid_voters in invalid_voter_lists {
            parse_voters(invalid_voters).expect_err(invalid_voters);
        }
    }

    #[test]
    fn protocols_follow_kafkas_default_rule() {
        let names =
            |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
        let map = parse_protocols("controller:plaintext,EXTERNAL:SSL").expect("valid");
        assert_eq!(
            protocol_of("CONTROLLER", Some(&map), &names(&["CONTROLLER"])),
            Some("PLAINTEXT")
        );
        assert_eq!(protocol_of("OTHER", Some(&map), &names(&["OTHER"])), None);
        assert_eq!(protocol_of("CONTROLLER", None, &names(&["CONTROLLER"])), Some("PLAINTEXT"));
        assert_eq!(protocol_of("SSL", None, &names(&["SSL"])), Some("SSL"));
        assert_eq!(protocol_of("CONTROLLER", None, &names(&["CONTROLLER", "SSL"])), None);
        parse_protocols("CONTROLLER:TLS").expect_err("TLS is not a protocol of Kafka's");
    }

    #[test]
    fn http_listeners_are_parsed() {
        let single_listener = |host: &str, port| Ok(vec![HttpListener::plain(host, port)]);
        assert_eq!(parse_http("http://127.0.0.1:5012"), single_listener("127.0.0.1", 5012));
        assert_eq!(parse_http(""), Ok(Vec::new()));
        assert_eq!(parse_http("http://:80/"), single_listener("", 80));
        let listeners = parse_http("http://[::1]:1, https://a:2").expect("valid");
        let urls: Vec<String> = listeners.iter().map(HttpListener::to_string).collect();
        assert_eq!(urls, ["http://[::1]:1", "https://a:2"]);
        for invalid_listeners in ["a:1", "ftp://a:1", "https://a", "https:/a:1"] {
            parse_http(invalid_listeners).expect_err(invalid_listeners);
        }
    }
}
