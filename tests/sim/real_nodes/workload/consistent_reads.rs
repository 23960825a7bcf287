//! Clients that read over HTTP, each time at a random node.
//!
//! The check `stale read` fails if a node answers although it lacks records that any node had shown before the request.

use std::time::Duration;

use axum::http::{Method, StatusCode};
use futures::future::join_all;

use super::sleep_up_to;
use crate::real_nodes_sim::cluster::Cluster;

/// One client goes on while the other waits for a paused node.
const CLIENT_COUNT: usize = 2;
const PAUSE_MAX: Duration = Duration::from_secs(4);

pub(super) async fn run(cluster: &Cluster) {
    join_all((0..CLIENT_COUNT).map(|_| keep_reading(cluster))).await;
}

async fn keep_reading(cluster: &Cluster) {
    let end_offset = |host| cluster.state(host).map(|state| state.image.end_offset());
    loop {
        sleep_up_to(PAUSE_MAX).await;
        let Some(node) = cluster.random_node() else { continue };
        let shown_offset = cluster.hosts().into_iter().filter_map(end_offset).max().unwrap_or(0);
        let response = cluster.send_http(node, Method::GET, "/v1/acls").await;
        if let Some((StatusCode::OK, _)) = response
            && let Some(offset) = end_offset(node).filter(|offset| *offset < shown_offset)
        {
            let text = format!("{node} answers at offset {offset}, after {shown_offset} was shown");
            cluster.observed().fail_in_one_log("stale read", &text);
        }
    }
}
