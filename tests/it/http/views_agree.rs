//! A seeded mix of all original endpoints, Kafka's frames and failovers on three nodes. After each step,
//! Metadata, `/v1`, the original reads and three mirrors show the same cluster. Each read goes to a
//! random node. `YAKT_SEED` selects other steps.

mod views;

use std::collections::BTreeSet;
use std::time::Duration;

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::{
    AllocateProducerIdsRequest, AlterPartitionReassignmentsRequest, BrokerId, TopicName,
};
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, IteratorRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};
use tempfile::TempDir;
use testkit::http::{HttpResponse, TIMEOUT, send_request};
use testkit::node::{CLUSTER, Node, three_voter_configs};
use yakt_core::base::ids::Uuid;

use super::first_use::record_name;
use super::original::record_body;
use crate::binary::{YAKT, temp_directory};
use crate::requests::{broker_registration, create_topic_request, delete_topic_request, str_bytes};
use testkit::broker::heartbeat_request;
use views::Mirrors;

/// Each round has all these steps, in a random order.
const STEPS: [&str; 20] = [
    "/register_broker",
    "/register_broker",
    "/register_broker",
    "/register_broker_change",
    "/register_broker_change",
    "/unregister_broker",
    "/v1/topics",
    "/create_topic",
    "/create_partition",
    "/add_replica",
    "/remove_replica",
    "/alter_partition",
    "/record_producer",
    "BrokerRegistration",
    "BrokerHeartbeat",
    "AllocateProducerIds",
    "CreateTopics",
    "DeleteTopics",
    "AlterPartitionReassignments",
    "failover",
];
/// After so many rounds, the test ends as soon as each kind of step has succeeded.
const ROUNDS_MIN: usize = 5;
const ROUNDS_MAX: usize = 100;
const BROKER_IDS: [i32; 6] = [11, 12, 13, 14, 15, 16];
const TOPIC_NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];
/// No session ends during the test.
const SETTINGS: &str = "broker.session.timeout.ms=3600000\nyakt.moves.sizes=false\n";

#[tokio::test]
#[ignore = "three unoptimized nodes take up to a minute"]
async fn all_views_agree_after_each_step() {
    let seed = std::env::var("YAKT_SEED").map_or(1, |seed| seed.parse().unwrap());
    let (mut quorum, mut mirrors) = (RandomQuorum::start(seed), Mirrors::default());
    let mut never_succeeded = BTreeSet::from(STEPS);
    for round in 1..=ROUNDS_MAX {
        let mut steps = STEPS;
        steps.shuffle(&mut quorum.random);
        for step in steps {
            println!("seed {seed}, round {round}: {step}");
            if quorum.run_step(step, &mirrors).await == Some(true) {
                never_succeeded.remove(step);
            }
            views::assert_agreement(&mut quorum, &mut mirrors).await;
        }
        if round >= ROUNDS_MIN && never_succeeded.is_empty() {
            return;
        }
    }
    panic!("these steps never succeeded: {never_succeeded:?}");
}

struct RandomQuorum {
    /// `None`: killed by the last failover.
    nodes: [Option<Node>; 3],
    directories: [TempDir; 3],
    configs: [String; 3],
    addresses: [String; 3],
    /// An address at which nothing listens.
    unused_address: String,
    random: SmallRng,
}

impl RandomQuorum {
    fn start(seed: u64) -> Self {
        let (configs, addresses) = three_voter_configs();
        let mut quorum = Self {
            nodes: Default::default(),
            directories: [(); 3].map(|()| temp_directory()),
            configs: configs.map(|config| config + SETTINGS),
            addresses,
            unused_address: crate::ports::free_address(),
            random: SmallRng::seed_from_u64(seed),
        };
        quorum.start_missing_nodes();
        quorum
    }

    fn start_missing_nodes(&mut self) {
        for (index, node) in self.nodes.iter_mut().enumerate() {
            let (directory, config) = (self.directories[index].path(), &self.configs[index]);
            node.get_or_insert_with(|| Node::spawn(YAKT.as_ref(), directory, "warn", config));
        }
        self.nodes.iter().flatten().for_each(Node::wait_until_ready);
    }

    fn any_node(&mut self) -> &Node {
        let nodes: Vec<_> = self.nodes.iter().flatten().collect();
        nodes.choose(&mut self.random).unwrap()
    }

    async fn leader_index(&mut self) -> Option<usize> {
        let info = send(self.any_node(), "GET", "/get_node_info", "").await.json();
        Some(info["leader"].as_u64()? as usize - 1)
    }

    /// Returns whether the step was accepted; `None` if the cluster has nothing to apply it to.
    async fn run_step(&mut self, step: &str, mirrors: &Mirrors) -> Option<bool> {
        if step == "failover" {
            self.start_missing_nodes();
            let leader_index = self.leader_index().await?;
            self.nodes[leader_index].take()?.kill();
            self.nodes.iter().flatten().for_each(Node::wait_until_ready);
            return Some(true);
        }
        if !step.starts_with('/') {
            return Some(self.send_frame(step, mirrors).await? == 0);
        }
        let fields = self.random_fields(step, mirrors)?;
        let (method, body) = match step {
            "/unregister_broker" => ("DELETE", fields.to_string()),
            "/v1/topics" => ("POST", fields.to_string()),
            _ => ("POST", record_body(record_name(step), fields)),
        };
        let response = send(self.any_node(), method, step, &body).await;
        assert!([200, 400, 403, 404, 409, 504].contains(&response.status), "{body}: {response:?}");
        Some(response.status == 200)
    }

    fn random_fields(&mut self, path: &str, mirrors: &Mirrors) -> Option<Value> {
        let random = &mut self.random;
        let broker = mirrors.objects("broker").choose(random);
        let broker_name = broker.map(|it| &it[["id", "incarnation_id"].choose(random).unwrap()]);
        Some(match path {
            "/register_broker" => {
                let addresses = self.addresses.iter().chain([&self.unused_address]);
                // Empty texts mean that the broker has no address.
                let (host, port) =
                    addresses.map(String::as_str).chain([":"]).choose(random)?.split_once(':')?;
                json!({"brokerId": BROKER_IDS.choose(random), "brokerHost": host, "brokerPort": port})
            }
            "/register_broker_change" => {
                let status = if broker?["fenced"] == true { "ALIVE" } else { "FENCED" };
                json!({"brokerId": broker_name?, "brokerStatus": status})
            }
            "/unregister_broker" | "/record_producer" => json!({"brokerId": broker_name?}),
            "/create_topic" | "/v1/topics" => json!({"name": TOPIC_NAMES.choose(random)}),
            "/create_partition" => json!({
                "topicUUID": mirrors.objects("topic").choose(random)?["id"],
                "partitionId": random.random_range(0..4),
                "replicas": mirrors.objects("broker").map(|it| &it["id"]).sample(random, 2),
            }),
            _ => {
                let partition = mirrors.objects("partition").choose(random)?;
                json!({
                    "topicUUID": partition["topic_id"],
                    "partitionId": partition["partition"],
                    "partitionEpoch": partition["partition_epoch"],
                    "addingReplicas": broker?["id"],
                    "removingReplicas": partition["replicas"].as_array()?.choose(random),
                    "ISR": partition[["replicas", "leader"].choose(random)?],
                })
            }
        })
    }

    /// Returns the error code.
    async fn send_frame(&mut self, api: &str, mirrors: &Mirrors) -> Option<i16> {
        let leader_index = self.leader_index().await?;
        let (leader, random) = (self.nodes[leader_index].as_ref()?, &mut self.random);
        let broker_id = |broker: &Value| BrokerId(broker["id"].as_i64().unwrap() as i32);
        let broker =
            mirrors.objects("broker").filter(|it| it["sessionless"] == false).choose(random);
        let topic = TOPIC_NAMES.choose(random)?;
        Some(match api {
            "BrokerRegistration" => {
                let id = *BROKER_IDS[..2].choose(random)?;
                let mut request =
                    broker_registration(id, CLUSTER, Uuid::from_u128(random.random()));
                request.listeners[0].port = self.unused_address.split_once(':')?.1.parse().unwrap();
                leader.send_request(&request, 4).error_code
            }
            "BrokerHeartbeat" => {
                let epoch = broker?["epoch"].as_i64()?;
                let request = heartbeat_request(broker_id(broker?), epoch)
                    .with_want_fence(broker?["fenced"] == false);
                leader.send_request(&request, 1).error_code
            }
            "AllocateProducerIds" => {
                let request = AllocateProducerIdsRequest::default()
                    .with_broker_id(broker_id(broker?))
                    .with_broker_epoch(broker?["epoch"].as_i64()?);
                leader.send_request(&request, 0).error_code
            }
            "CreateTopics" => {
                let request = create_topic_request(topic, 2, random.random_range(1..=2));
                self.any_node().send_request(&request, 7).topics[0].error_code
            }
            "DeleteTopics" => {
                self.any_node().send_request(&delete_topic_request(topic), 6).responses[0]
                    .error_code
            }
            _ => {
                let partition = mirrors.objects("partition").choose(random)?;
                let target = ReassignablePartition::default()
                    .with_partition_index(partition["partition"].as_i64()? as i32)
                    .with_replicas(Some(
                        mirrors.objects("broker").map(broker_id).sample(random, 3),
                    ));
                let topic = ReassignableTopic::default()
                    .with_name(TopicName(str_bytes(partition["topic"].as_str()?)))
                    .with_partitions(vec![target]);
                let request =
                    AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
                self.any_node().send_request(&request, 0).responses[0].partitions[0].error_code
            }
        })
    }
}

/// Sends a request with `consistent=true`, and again while there is no leader.
async fn send(node: &Node, method: &str, path: &str, body: &str) -> HttpResponse {
    let separator = if path.contains('?') { '&' } else { '?' };
    let path = format!("{path}{separator}consistent=true");
    let attempts = async {
        loop {
            let response =
                send_request(node.banner_value("HTTP"), method, &path, &[], body).await.unwrap();
            if response.status != 503 {
                return response;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, attempts).await.expect("a leader is elected")
}
