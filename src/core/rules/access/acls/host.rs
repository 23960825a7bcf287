//! The host of an entry: one host, all hosts, or a range of addresses
//! (`AclControlManager.validateHostPattern` and `CidrUtils`, 4.4.0).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use crate::base::features::{self, gate};
use crate::base::refusal::{self, Refusal};

/// Checks the host of an entry. Only values with a `/` are parsed: brokers before 4.4 treat a range as a host
/// name that matches no client.
pub(super) fn check_host(host: &str, metadata_version: i16) -> Result<(), Refusal> {
    if host.is_empty() {
        return Err(refusal::invalid_request("Host pattern cannot be null or empty"));
    }
    let Some((address, length)) = host.split_once('/') else {
        return Ok(());
    };
    if metadata_version < gate::CIDR_ACLS {
        let required_version = features::metadata_version(gate::CIDR_ACLS);
        let required_version = required_version.map(ToString::to_string).unwrap_or_default();
        return Err(refusal::unsupported_version(format!(
            "CIDR-based ACL host patterns require metadata version {required_version} or higher."
        )));
    }
    let is_range = if address.contains(':') {
        is_ipv6(address) && prefix_length(length).is_some_and(|length| length <= 128)
    } else {
        is_ipv4(address) && is_bounded_number(length, 2, 32)
    };
    if is_range {
        return Ok(());
    }
    Err(refusal::invalid_request(format!(
        "Invalid CIDR notation '{host}': it must be an address, a slash and a prefix length"
    )))
}

/// Whether an entry with this `host` applies to a client with this address. Kafka compares texts, so an
/// unusual form such as `::1` matches no client there. YAKt accepts every form of an address. The zone of a
/// link-local address is ignored, because sockets do not report it.
pub fn matches_host(host: &str, address: IpAddr) -> bool {
    if host == "*" {
        return true;
    }
    let Some((network, length)) = host.split_once('/') else {
        return parse_address(host)
            .is_some_and(|parsed_address| parsed_address.to_canonical() == address);
    };
    let Some(length) = prefix_length(length) else {
        return false;
    };
    // In Rust a shift by the full width fails. A range without a prefix contains all addresses.
    match (parse_address(network), address) {
        (Some(IpAddr::V4(network)), IpAddr::V4(address)) if length <= 32 => {
            (network.to_bits() ^ address.to_bits()).checked_shr(32 - length).unwrap_or(0) == 0
        }
        (Some(IpAddr::V6(network)), IpAddr::V6(address)) if length <= 128 => {
            (network.to_bits() ^ address.to_bits()).checked_shr(128 - length).unwrap_or(0) == 0
        }
        _ => false,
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
fn parse_ipv6(address: &str) -> Option<Ipv6Addr> {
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
fn prefix_length(text: &str) -> Option<u32> {
    text.parse::<i32>().ok()?.try_into().ok()
}

/// An address in Java's format, which tools that read Kafka's log expect (`InetAddress.getHostAddress`).
pub(crate) fn format_java_address(address: IpAddr) -> String {
    match address {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => address.segments().map(|segment| format!("{segment:x}")).join(":"),
    }
}

/// Octets may have leading zeros, which Rust's own parser refuses.
fn is_ipv4(address: &str) -> bool {
    address.split('.').count() == 4
        && address.split('.').all(|octet| is_bounded_number(octet, 3, 255))
}

/// Java converts an IPv4-mapped IPv6 address to IPv4, and then refuses it as an IPv6 address.
fn is_ipv6(address: &str) -> bool {
    parse_ipv6(address).is_some_and(|parsed_address| parsed_address.to_ipv4_mapped().is_none())
}

/// Whether the text is a number with a limited number of digits, up to `max_value`.
fn is_bounded_number(text: &str, digits_max: usize, max_value: u32) -> bool {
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
            assert_eq!(matches_host(host, address), expected, "{host} {address}");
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
        assert_eq!(format_java_address("::1".parse().unwrap()), "0:0:0:0:0:0:0:1");
    }

    #[test]
    fn cidr_ranges_are_validated_like_kafka() {
        let error_code =
            |host: &str, level| check_host(host, level).err().map(|refusal| refusal.code());
        for host in [
            "*",
            "some.host",
            "192.168.0.0/24",
            "192.168.0.5/24",
            "10.0.0.0/0",
            "10.0.0.0/32",
            "010.0.0.1/8",
            "10.0.0.1/08",
            "2001:db8::/32",
            "2001:DB8::1/32",
            "::/0",
            "::1/128",
            "1:2:3:4:5:6:7::/16",
            "fe80::1%eth0/64",
            "[::1]/128",
            "[fe80::1%eth0]/64",
            "::000000001/128",
            "::0ffff/0128",
            "::1/+64",
            "1::0010.0.0.1/104",
        ] {
            assert_eq!(error_code(host, 32), None, "{host}");
        }
        for host in [
            "",
            "10.0.0.0/33",
            "10.0.0/8",
            "10.0.0.0/255.255.0.0",
            "10.0.0.0/",
            "/8",
            " 10.0.0.0/8",
            "10.0.0.0/8/8",
            "10.0.0.256/8",
            "0010.0.0.1/8",
            "10.0.0.1/008",
            "10.0.0.1/+8",
            "host/8",
            "::1/129",
            "::ffff:10.0.0.0/104",
            "::ffff:a00:0/104",
            "1:2/16",
            "1::3::4/16",
            "fe80::1%/64",
            "[::1/128",
            "[::1]:80/128",
            "[10.0.0.1]/8",
            "::fffff/128",
            "::1/-1",
            "::1/ 64",
            "fe80::1%e:h/64",
        ] {
            assert_eq!(error_code(host, 32), Some(42), "{host}");
        }
        assert_eq!(error_code("10.0.0.0/8", 31), Some(35));
        assert_eq!(error_code("host/8", 31), Some(35));
        assert_eq!(error_code("some.host", 7), None);
        let text = check_host("10.0.0.0/8", 31).expect_err("too early").text;
        assert!(text.contains("metadata version 4.4-IV1 or higher"), "{text}");
    }
}
