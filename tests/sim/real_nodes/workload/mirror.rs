//! A client that keeps a copy of the metadata with `/v1/deltas`, as `examples/mirror.py` does. It sends each poll to a random node.
//!
//! The check `mirror` fails if a node refuses the cursor of another one, or if the copy differs from the full state at its cursor.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::http::{Method, StatusCode};
use serde_json::Value;

use super::sleep_up_to;
use crate::real_nodes_sim::cluster::Cluster;
use crate::real_nodes_sim::hosts::Host;

/// The quotas are left out, because bursts fill them with megabytes.
const ROUTE: &str = "/v1/deltas?kinds=broker,topic,partition,config,producer_ids";
const PAGE_SIZES: [usize; 3] = [2, 10, 10_000];
const PAUSE_MAX: Duration = Duration::from_secs(5);
const POLLS_PER_COMPARISON: usize = 4;

#[derive(Default)]
struct Mirror {
    cursor: Option<String>,
    objects: BTreeMap<String, Value>,
}

pub(super) async fn run(cluster: &Cluster) {
    let mut mirror = Mirror::default();
    for number in 0..=usize::MAX {
        sleep_up_to(PAUSE_MAX).await;
        let Some(node) = cluster.random_node() else { continue };
        let mut full = Mirror::default();
        if mirror.poll(cluster, node, PAGE_SIZES[number % PAGE_SIZES.len()]).await
            && number.is_multiple_of(POLLS_PER_COMPARISON)
            && full.poll(cluster, node, PAGE_SIZES[2]).await
            && full.cursor == mirror.cursor
        {
            let values = |key: &String| (mirror.objects.get(key), full.objects.get(key));
            let mut pairs = mirror.objects.keys().chain(full.objects.keys()).map(values);
            if let Some((copy, value)) = pairs.find(|(copy, value)| copy != value) {
                let text = format!("the copy has {copy:?}, and {node} has {value:?}");
                cluster.observed().fail_in_one_log("mirror", &text);
            }
        }
    }
}

impl Mirror {
    /// Reads one page. Returns whether the copy is a whole state afterwards.
    async fn poll(&mut self, cluster: &Cluster, node: Host, limit: usize) -> bool {
        let cursor = self.cursor.as_deref().unwrap_or("0");
        let path = format!("{ROUTE}&after={cursor}&limit={limit}&wait=1");
        let mut page = match cluster.send_http(node, Method::GET, &path).await {
            Some((StatusCode::OK, page)) => page,
            None | Some((StatusCode::SERVICE_UNAVAILABLE, _)) => return false,
            Some((status, body)) => {
                let text = format!("{node} answers the cursor {cursor} with {status}: {body}");
                cluster.observed().fail_in_one_log("mirror", &text);
                self.cursor = None;
                return false;
            }
        };
        if page["full"] == true {
            self.objects.clear();
        }
        for change in page["changes"].as_array_mut().unwrap() {
            let key = format!("{}:{}", change["kind"], change["key"]);
            if change["op"] == "set" {
                self.objects.insert(key, change["value"].take());
            } else {
                self.objects.remove(&key);
            }
        }
        self.cursor = Some(page["cursor"].as_str().unwrap().to_owned());
        page["more"] == false
    }
}
