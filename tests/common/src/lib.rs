//! Processes and clients that the integration tests, the crash test, the differential test and the load benchmark share.
//!
//! The kit reaches YAKt only through its command line and its listeners, so it can run the binary of any release.

#![expect(clippy::disallowed_methods, reason = "other processes are polled in real time")]

pub mod ports;
pub mod process;
pub mod client;
pub mod http;
pub mod broker;
pub mod controller;
pub mod node;
pub mod cluster;
pub mod outage;
pub mod foreground;
#[cfg(target_os = "linux")]
pub mod failing_syncs;
