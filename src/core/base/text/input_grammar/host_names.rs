//! Host names and `host:port`, as Kafka reads them.

use std::net::Ipv6Addr;

/// Longest host name in DNS, also used for listener names, in bytes.
pub const NAME_BYTES_MAX: usize = 255;

/// Splits `host:port`, `[v6]:port` or, as in Kafka, `v6:port`. The host can be empty, and is returned without
/// brackets.
pub fn host_port(text: &str) -> Option<(String, u16)> {
    let (host, port) = text.rsplit_once(':')?;
    let host = match host.strip_prefix('[') {
        Some(after_bracket) => after_bracket.strip_suffix(']').filter(|host| host.contains(':'))?,
        None if host.contains(':') => Some(host).filter(|host| is_ipv6(host))?,
        None => host,
    };
    let port = port.parse().ok()?;
    is_host(host).then(|| (host.to_owned(), port))
}

pub(crate) fn is_host(text: &str) -> bool {
    let is_host_char = |ch: char| ch.is_ascii_alphanumeric() || "-%._:".contains(ch);
    text.len() <= NAME_BYTES_MAX && text.chars().all(is_host_char)
}

/// Whether this is an IPv6 address, possibly with an interface: `fe80::1%eth0`.
pub fn is_ipv6(host: &str) -> bool {
    host.split('%').next().is_some_and(|address| address.parse::<Ipv6Addr>().is_ok())
}
