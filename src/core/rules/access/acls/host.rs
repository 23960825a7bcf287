//! The host of an entry: one host, all hosts, or a range of addresses
//! (`AclControlManager.validateHostPattern` and `CidrUtils`, 4.4.0).

use std::net::IpAddr;

use crate::base::features::{self, gate};
use crate::base::ids::address_range::{is_bounded_number, is_ipv4, parse_ipv6, prefix_length};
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

/// An address in Java's format, which tools that read Kafka's log expect (`InetAddress.getHostAddress`).
pub(crate) fn format_java_address(address: IpAddr) -> String {
    match address {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => address.segments().map(|segment| format!("{segment:x}")).join(":"),
    }
}

/// Java converts an IPv4-mapped IPv6 address to IPv4, and then refuses it as an IPv6 address.
fn is_ipv6(address: &str) -> bool {
    parse_ipv6(address).is_some_and(|parsed_address| parsed_address.to_ipv4_mapped().is_none())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_has_the_format_of_java() {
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
