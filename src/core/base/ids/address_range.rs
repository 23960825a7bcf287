//! The addresses that the host of an ACL stands for (`CidrUtils`, 4.4.0).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// The host that matches all clients.
const ANY_HOST: &str = "*";

/// A range of addresses. In their order, the ranges of one size are together, and at most one of these has a given address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum AddressRange {
    /// All addresses.
    All,
    /// The length of the prefix, and the lowest address.
    V4(u8, Ipv4Addr),
    /// The same for IPv6.
    V6(u8, Ipv6Addr),
    /// No address: a host name, or a mistake.
    Empty,
}

impl AddressRange {
    /// Kafka compares texts, so an unusual form such as `::1` matches no client there. YAKt accepts every form of an address.
    /// The zone of a link-local address is ignored, because sockets do not report it.
    pub(crate) fn of_host(host: &str) -> Self {
        let (address, length) = match host.split_once('/') {
            None if host == ANY_HOST => return Self::All,
            None => {
                let address = parse_address(host).map(|address| address.to_canonical());
                (address, address.map(|address| if address.is_ipv4() { 32 } else { 128 }))
            }
            Some((network, length)) => (parse_address(network), prefix_length(length)),
        };
        match address.zip(length) {
            Some((IpAddr::V4(address), length @ ..=32)) => Self::v4(length as u8, address),
            Some((IpAddr::V6(address), length @ ..=128)) => Self::v6(length as u8, address),
            _ => Self::Empty,
        }
    }

    /// Whether this range has the address.
    pub(crate) fn contains(self, address: IpAddr) -> bool {
        self.next_containing(address) == Some(self)
    }

    /// The first range from this one on that has the address.
    pub(crate) fn next_containing(self, address: IpAddr) -> Option<Self> {
        let (first_length, length_max) = match (self, address) {
            (Self::All, _) => return Some(self),
            (Self::V4(length, _), IpAddr::V4(_)) => (length, 32),
            (Self::V4(..), IpAddr::V6(_)) => (0, 128),
            (Self::V6(length, _), IpAddr::V6(_)) => (length, 128),
            (Self::V6(..), IpAddr::V4(_)) | (Self::Empty, _) => return None,
        };
        let mut ranges = (first_length..=length_max).map(|length| match address {
            IpAddr::V4(address) => Self::v4(length, address),
            IpAddr::V6(address) => Self::v6(length, address),
        });
        ranges.find(|range| *range >= self)
    }

    fn v4(length: u8, address: Ipv4Addr) -> Self {
        let host_bits = u32::MAX.unbounded_shr(length.into());
        Self::V4(length, Ipv4Addr::from_bits(address.to_bits() & !host_bits))
    }

    fn v6(length: u8, address: Ipv6Addr) -> Self {
        let host_bits = u128::MAX.unbounded_shr(length.into());
        Self::V6(length, Ipv6Addr::from_bits(address.to_bits() & !host_bits))
    }
}

fn parse_address(address: &str) -> Option<IpAddr> {
    if !address.contains(':') {
        if !is_ipv4(address) {
            return None;
        }
        let octets = address.split('.').filter_map(|octet| octet.parse::<u8>().ok());
        let bits = octets.fold(0, |bits, octet| bits << 8 | u32::from(octet));
        return Some(Ipv4Addr::from_bits(bits).into());
    }
    parse_ipv6(address).map(IpAddr::V6)
}

/// Parsed like in Java: brackets, a zone and additional leading zeros are allowed, which Rust's parser
/// refuses.
pub(crate) fn parse_ipv6(address: &str) -> Option<Ipv6Addr> {
    let bracketed_text = address.strip_prefix('[').and_then(|tail| tail.strip_suffix(']'));
    let address = bracketed_text.unwrap_or(address);
    let (address, zone) = address.split_once('%').unwrap_or((address, "0"));
    if zone.is_empty() || zone.contains([':', '%']) {
        return None;
    }
    let mut normalized_text = String::with_capacity(address.len());
    let mut chars = address.chars().peekable();
    while let Some(c) = chars.next() {
        let is_group_start = normalized_text.is_empty() || normalized_text.ends_with([':', '.']);
        let has_next_digit = chars.peek().is_some_and(char::is_ascii_hexdigit);
        if c != '0' || !is_group_start || !has_next_digit {
            normalized_text.push(c);
        }
    }
    normalized_text.parse().ok()
}

/// The length of the prefix, parsed like in Java: a sign is allowed.
pub(crate) fn prefix_length(text: &str) -> Option<u32> {
    text.parse::<i32>().ok()?.try_into().ok()
}

/// Octets may have leading zeros, which Rust's own parser refuses.
pub(crate) fn is_ipv4(address: &str) -> bool {
    address.split('.').count() == 4
        && address.split('.').all(|octet| is_bounded_number(octet, 3, 255))
}

/// Whether the text is a number with a limited number of digits, up to `max_value`.
pub(crate) fn is_bounded_number(text: &str, digits_max: usize, max_value: u32) -> bool {
    (1..=digits_max).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_digit())
        && text.parse::<u32>().is_ok_and(|number| number <= max_value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_matches_any_address_notation() {
        let check = |host: &str, address: &str, expected: bool| {
            let address = address.parse::<IpAddr>().unwrap();
            assert_eq!(AddressRange::of_host(host).contains(address), expected, "{host} {address}");
        };
        for (host, matching_address, other_address) in [
            ("10.0.0.1", "10.0.0.1", "10.0.0.2"),
            ("::ffff:10.0.0.1", "10.0.0.1", "::1"),
            ("::1", "::1", "127.0.0.1"),
            ("0:0:0:0:0:0:0:1", "::1", "::2"),
            ("fe80::1%eth0", "fe80::1", "fe80::2"),
            ("10.1.0.0/16", "10.1.255.7", "10.2.0.0"),
            ("10.1.0.9/30", "10.1.0.11", "10.1.0.12"),
            ("010.0.0.1/32", "10.0.0.1", "10.0.0.0"),
            ("0.0.0.0/0", "255.0.0.1", "::1"),
            ("2001:db8::/33", "2001:db8:7fff::1", "2001:db8:8000::"),
            ("::/0", "ffff::", "1.2.3.4"),
            ("::1/128", "::1", "::"),
            ("[::00001]/0128", "::1", "::"),
        ] {
            check(host, matching_address, true);
            check(host, other_address, false);
            check("*", other_address, true);
        }
        for host in ["", "some.host", "some.host/8", "1.2.3", "1.2.3.4/33", "::/129", "1.2.3.4/x"] {
            check(host, "1.2.3.4", false);
        }
    }
}
