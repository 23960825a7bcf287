//! An operator empties a broker, stops it, and puts a new one with the same id in its place.
//!
//! The check `decommission` fails if a replica or a throttle remains after the controller has unregistered the broker.

use std::time::Duration;

use axum::http::Method;
use tokio::time::sleep;

use crate::real_nodes_sim::cluster::Cluster;
use crate::real_nodes_sim::faults::{FaultKind, Role, Scope};
use crate::real_nodes_sim::hosts::Host;
use crate::real_nodes_sim::world;
use yakt_core::base::ids::BrokerId;
use yakt_core::image::Image;
use yakt_core::rules::stored_state::move_intent::MoveIntent;
use yakt_core::rules::stored_state::move_throttles;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

impl Cluster {
    pub(crate) async fn decommission(&self, broker: Host) {
        world::note("OPERATOR", format_args!("decommissions {broker}"));
        let (id, path) = (
            BrokerId(broker.id()),
            format!("/v1/brokers/{}/decommission?force=true&allow_unknown_disks=true", broker.0),
        );
        while self.leader_image().is_none_or(|image| MoveIntent::of(&image).is_idle()) {
            let response = self.send_http(self.last_leader(), Method::POST, &path).await;
            if response.is_some_and(|(status, _)| status.is_success()) {
                break;
            }
            sleep(POLL_INTERVAL).await;
        }
        self.wait_for_image(|image| image.replica_count(id) == 0).await;
        let removal = self.begin(FaultKind::LostDisk.at(Scope::Node(Role::Node(broker))));
        let is_over = |image: &Image| {
            image.broker(id).is_none()
                && MoveIntent::of(image).is_idle()
                && !move_throttles::has_rates(image)
        };
        let image = self.wait_for_image(is_over).await;
        let mut keys = image.configs().flat_map(|(_, config)| config.iter()).map(|(key, _)| key);
        if let Some(key) = keys.find(|key| key.contains("throttled")) {
            world::fail("decommission", format_args!("{key} remains"));
        } else if image.replica_count(id) > 0 {
            world::fail("decommission", format_args!("{broker} has replicas again"));
        }
        self.end(removal);
    }

    async fn wait_for_image(&self, is_wanted: impl Fn(&Image) -> bool) -> Image {
        loop {
            if let Some(image) = self.leader_image().filter(&is_wanted) {
                return image;
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}
