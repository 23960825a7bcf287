//! Allocates free ports for servers, never the same port twice.
//!
//! The ports are below the kernel's ephemeral range. An ephemeral port may be taken by the time the server starts or
//! restarts; and a client that retries while the server is down can connect to itself by chance and hold the server's
//! port.

use std::collections::BTreeSet;
use std::net::TcpListener;
use std::sync::{Mutex, PoisonError};

use rand::rngs::{SmallRng, SysRng};
use rand::{RngExt, SeedableRng};

const PORT_MIN: u16 = 10_000;
/// Default start of the ephemeral port range on Linux.
const EPHEMERAL_PORT_MIN: u16 = 32_768;

static ALLOCATED: Mutex<BTreeSet<u16>> = Mutex::new(BTreeSet::new());

/// A free port with its host, `127.0.0.1:PORT`.
pub fn free_address() -> String {
    format!("127.0.0.1:{}", allocate_port())
}

/// A free port of 127.0.0.1.
pub fn allocate_port() -> u16 {
    let mut allocated_ports = ALLOCATED.lock().unwrap_or_else(PoisonError::into_inner);
    let mut random =
        SmallRng::try_from_rng(&mut SysRng).expect("the operating system has random bytes");
    loop {
        let port = random.random_range(PORT_MIN..first_ephemeral_port());
        if !allocated_ports.contains(&port) && TcpListener::bind(("127.0.0.1", port)).is_ok() {
            allocated_ports.insert(port);
            return port;
        }
    }
}

fn first_ephemeral_port() -> u16 {
    let range = std::fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range");
    let first_port = range.ok().and_then(|range| range.split_whitespace().next()?.parse().ok());
    first_port.unwrap_or(EPHEMERAL_PORT_MIN).max(PORT_MIN + 1_000)
}
