//! Chosen cases, by subject. Most run without brokers, and their time limits are in simulated time.

// What the scenarios use.
mod proxy;
pub(crate) mod quorum_access;
mod steps;
mod waiting;

#[cfg(tokio_unstable)]
mod acknowledged_writes;
#[cfg(tokio_unstable)]
mod bootstrap;
#[cfg(tokio_unstable)]
mod changed_directory_or_address;
#[cfg(tokio_unstable)]
mod clones;
#[cfg(tokio_unstable)]
mod crashed_leader;
#[cfg(tokio_unstable)]
mod formats;
#[cfg(tokio_unstable)]
mod handover;
#[cfg(tokio_unstable)]
mod leadership;
#[cfg(tokio_unstable)]
mod lost_majority_contact;
#[cfg(tokio_unstable)]
mod migrated_to_kafka;
#[cfg(tokio_unstable)]
mod observers;
#[cfg(tokio_unstable)]
mod recovery;
#[cfg(tokio_unstable)]
mod reused_directory_id;
#[cfg(tokio_unstable)]
mod slow_links;
#[cfg(tokio_unstable)]
mod snapshots;
#[cfg(tokio_unstable)]
mod two_logs;
#[cfg(tokio_unstable)]
mod unreached_leader;
#[cfg(tokio_unstable)]
mod voters;
#[cfg(tokio_unstable)]
mod wrong_clock;

use std::time::Duration;

use kafka_protocol::error::ResponseError;

use self::steps::{on_host, run_on_host};
use self::waiting::{sleep_ms, within_ms};
use super::clients::LARGE_PACKET_BYTES;
use super::cluster::{Cluster, Setup, simulate, wait_for};
use super::faults::FaultKind::*;
use super::faults::{Direction, Fault, Role, Scope};
use super::hosts::Host;
use super::safety::check_final_states;
use super::world;
use crate::format::InitialControllers;
use yakt_core::base::ids::{BrokerId, Epoch, Uuid};

/// A snapshot every few kilobytes, and little log behind it.
const MANY_SNAPSHOTS: &str = "metadata.log.max.record.bytes.between.snapshots=4096";
/// The log stands still while no client writes.
const NO_IDLE_RECORDS: &str = "metadata.max.idle.interval.ms=0";
const AUTO_JOIN: &str = "controller.quorum.auto.join.enable=true";

impl Setup {
    fn with(mut self, property: &str) -> Self {
        self.properties.push(property.to_owned());
        self
    }
}

fn node(host: Host) -> Scope {
    Scope::Node(Role::Node(host))
}

fn link(from: Host, to: Host) -> Scope {
    Scope::Link(Role::Node(from), Role::Node(to))
}
