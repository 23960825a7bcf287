//! A deterministic simulation of real nodes: the quorum with openraft and fjall, the controller, the Kafka listener and the health,
//! with the shipped timeouts. README.md says what it covers.
//!
//! | part | files |
//! |---|---|
//! | what replaces the operating system | `world`, `hosts`, `process`, `network`, `tcp`, `environment` |
//! | who runs on it | `cluster`, `clones`, `clients`, `brokers`, `workload` |
//! | who changes the quorum | `operator` |
//! | what goes wrong | `faults`, `schedule` |
//! | what must hold | `safety`, `availability`, `hidden_problems`, and the files of `workload` |
//! | tests | `search` (random schedules), `regressions` (stored ones), `calibration`, `scenarios` (chosen cases) |
//!
//! A run is repeatable only with the flag `tokio_unstable` of `.cargo/config.toml`. A developer's own `RUSTFLAGS` replace that flag,
//! so the tests are left out without it.

#![cfg_attr(
    not(tokio_unstable),
    allow(dead_code, unused_imports, reason = "the tests are left out")
)]

mod availability;
mod brokers;
#[cfg(tokio_unstable)]
mod calibration;
mod clients;
mod clones;
mod cluster;
pub(crate) mod environment;
mod faults;
mod hidden_problems;
mod hosts;
mod network;
pub(crate) mod operator;
mod process;
#[cfg(tokio_unstable)]
mod regressions;
mod safety;
pub(crate) mod scenarios;
mod schedule;
mod search;
mod tcp;
mod workload;
mod world;

/// The allocator of the product, with which the simulation is faster too.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
