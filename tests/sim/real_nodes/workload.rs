//! What the users of a cluster do during a schedule, and what they may rely on. Each file names its checks.

mod committed_log;
mod consistent_reads;
mod decommission;
mod mirror;
mod producer_ids;
mod topics;

use std::time::Duration;

use futures::future::FutureExt;
use futures::stream::{FuturesUnordered, StreamExt};
use kafka_protocol::protocol::Request;
use rand::RngExt;
use rand::seq::IndexedRandom;
use tokio::time::sleep;

use super::brokers::ROUND_TIME;
use super::cluster::Cluster;
use super::hosts::Host;
use super::world;
use yakt_core::image::Image;

/// After the last fault, all replicas are in sync within this time.
const RECOVERY_TIME_MAX: Duration = Duration::from_secs(90);

/// Runs the clients and their checks for as long as it is polled. Topics can be created once a broker is unfenced.
pub(super) async fn run(cluster: &Cluster) {
    let clients = FuturesUnordered::from_iter([
        topics::run(cluster).boxed_local(),
        producer_ids::run(cluster).boxed_local(),
        mirror::run(cluster).boxed_local(),
        consistent_reads::run(cluster).boxed_local(),
        committed_log::run(cluster).boxed_local(),
    ]);
    clients.collect().await
}

/// Waits until all partitions have a leader and a full ISR, and until the logs of these leaders are checked. No fault is in force.
pub(super) async fn check_recovery(cluster: &Cluster) {
    let began_at = world::elapsed();
    while let Some(obstacle) = recovery_obstacle(cluster) {
        if world::elapsed() - began_at > RECOVERY_TIME_MAX {
            return world::fail("recovery", obstacle);
        }
        sleep(ROUND_TIME).await;
    }
    sleep(ROUND_TIME * 2).await;
    let (acknowledged, lost) = cluster.broker_states.record_counts();
    world::note("RECORDS", format_args!("{acknowledged} acknowledged, {lost} lost with disks"));
}

fn recovery_obstacle(cluster: &Cluster) -> Option<String> {
    let Some(image) = cluster.leader_image() else { return Some("no node leads".to_owned()) };
    if cluster.broker_states.record_counts().0 == 0 {
        return Some("no record was acknowledged".to_owned());
    }
    let partition =
        image.partitions().find(|it| it.leader().is_none() || it.is_under_replicated())?;
    Some(format!("{} has {:?}", partition.topic_name(), partition.to_owned()))
}

async fn sleep_up_to(time: Duration) {
    sleep(world::with(|it| it.random.random_range(Duration::ZERO..time))).await;
}

impl Cluster {
    /// The state of the active controller of the newest epoch. It has every write that was acknowledged so far.
    fn leader_image(&self) -> Option<Image> {
        let state = self.state(self.last_leader()).filter(|it| it.quorum.active)?;
        let is_newest = self.observed().epochs.keys().next_back() == Some(&state.quorum.epoch);
        is_newest.then(|| state.image.clone())
    }

    fn random_node(&self) -> Option<Host> {
        world::with(|it| self.hosts().choose(&mut it.random).copied())
    }

    /// `None`: there is no response.
    async fn send_to_any_node<R>(&self, version: i16, request: R) -> Option<R::Response>
    where
        R: Request<Response: Send> + Send + Sync + 'static,
    {
        self.clients.send(self.random_node()?, version, request, |it| it).await.unwrap()
    }
}
