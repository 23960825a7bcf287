//! The simulated hosts, with their names, addresses and conditions.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

/// The port of each controller and broker.
pub(super) const PORT: u16 = 9093;

/// Host 0 has the clients, hosts 1 to 9 have the controllers with these ids, and the following ones have the brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Host(pub(super) usize);

impl Host {
    pub(super) const COUNT: usize = 16;
    pub(super) const CLIENTS: Self = Self(0);
    pub(super) const BROKERS: [Self; 5] = [Self(11), Self(12), Self(13), Self(14), Self(15)];

    /// The `node.id` of its controller or broker.
    pub(super) fn id(self) -> i32 {
        self.0 as i32
    }

    pub(super) fn name(self) -> String {
        format!("host{}.test", self.0)
    }

    pub(super) fn with_name(name: &str) -> Option<Self> {
        let number = name.strip_prefix("host")?.strip_suffix(".test")?.parse().ok()?;
        (number < Self::COUNT).then_some(Self(number))
    }

    /// An address for documentation (RFC 5737), so that the nodes do not take their quorum for one on a single machine.
    pub(super) fn address(self) -> SocketAddr {
        SocketAddr::new(Ipv4Addr::new(192, 0, 2, 100 + self.0 as u8).into(), PORT)
    }

    pub(super) fn with_address(address: IpAddr) -> Option<Self> {
        (0..Self::COUNT).map(Self).find(|host| host.address().ip() == address)
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            0 => write!(f, "client"),
            id @ 1..=9 => write!(f, "node {id}"),
            id => write!(f, "broker {id}"),
        }
    }
}

/// What the faults have made of a host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct HostCondition {
    /// The host has no power: it sends nothing, and has no sockets when it returns.
    pub(super) is_silent: bool,
    /// [`Duration::MAX`]: syncs hang.
    pub(super) sync_time: Duration,
    pub(super) lookup_time: Duration,
    pub(super) do_lookups_fail: bool,
    pub(super) clock_shift_ms: i64,
    pub(super) rejected_proposal_percent: u32,
}
