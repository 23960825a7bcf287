//! Reads the cluster in each way, and brings the results into one form.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::{BrokerId, MetadataRequest};
use serde_json::{Value, json};
use yakt_core::base::ids::base64;

use super::{RandomQuorum, send};

/// One row of text for each object.
type View = BTreeSet<String>;

/// A kind of object, with the names of its fields in `/v1` and in its record.
struct ObjectFields {
    kind: &'static str,
    record: &'static str,
    names: &'static [(&'static str, &'static str)],
}

#[rustfmt::skip]
const KINDS: [ObjectFields; 4] = [
    ObjectFields { kind: "broker", record: "RegisterBrokerRecord", names: &[
        ("id", "brokerId"), ("incarnation_id", "internalUUID"), ("status", "brokerStatus"),
        ("epoch", "brokerEpoch"),
    ] },
    ObjectFields { kind: "topic", record: "TopicRecord", names: &[
        ("name", "name"), ("id", "topicUUID"),
    ] },
    ObjectFields { kind: "partition", record: "PartitionRecord", names: &[
        ("topic_id", "topicUUID"), ("partition", "partitionId"), ("leader", "leader"),
        ("replicas", "replicas"), ("isr", "ISR"), ("adding", "addingReplicas"),
        ("removing", "removingReplicas"), ("leader_epoch", "leaderEpoch"),
        ("partition_epoch", "partitionEpoch"),
    ] },
    ObjectFields { kind: "producer_ids", record: "ProducerIdsRecord", names: &[
        ("first", "producerId"), ("broker_epoch", "brokerEpoch"),
    ] },
];

/// What three programs have got by polling. They keep their cursors through all failovers.
#[derive(Default)]
pub(super) struct Mirrors {
    deltas: Mirror,
    broker_records: Mirror,
    client_records: Mirror,
}

impl Mirrors {
    /// The objects of a kind of `/v1/deltas`.
    pub(super) fn objects(&self, kind: &str) -> impl Iterator<Item = &Value> {
        self.deltas.entries.values().filter(move |it| it["kind"] == kind).map(|it| &it["value"])
    }
}

#[derive(Default)]
struct Mirror {
    cursor: Option<String>,
    entries: BTreeMap<String, Value>,
}

impl Mirror {
    /// Applies the changes since the last poll, and returns whether there were any.
    async fn poll(&mut self, quorum: &mut RandomQuorum, path: &str) -> bool {
        let (node, cursor) = (quorum.any_node(), self.cursor.as_deref().unwrap_or("0"));
        let response = match path {
            "/v1/deltas" => send(node, "GET", &format!("{path}?after={cursor}"), "").await,
            _ => send(node, "POST", path, &json!({"offset": cursor}).to_string()).await,
        };
        assert_eq!(
            response.header("YAKt-Full") == Some("true"),
            self.cursor.is_none(),
            "{response:?}"
        );
        self.cursor = Some(response.header("YAKt-Cursor").unwrap().to_owned());
        let body = response.json();
        let changes: Vec<_> = match body["changes"].as_array() {
            Some(changes) => {
                changes.iter().map(|it| (format!("{} {}", it["kind"], it["key"]), it)).collect()
            }
            None => body.as_object().unwrap().iter().map(|(key, it)| (key.clone(), it)).collect(),
        };
        for (key, change) in &changes {
            if change["op"] == "delete" || change["deleted"] == true {
                self.entries.remove(key);
            } else {
                self.entries.insert(key.clone(), (*change).clone());
            }
        }
        !changes.is_empty()
    }
}

/// Compares all views with the mirror of `/v1/deltas`.
pub(super) async fn assert_agreement(quorum: &mut RandomQuorum, mirrors: &mut Mirrors) {
    mirrors.deltas.poll(quorum, "/v1/deltas").await;
    loop {
        mirrors.broker_records.poll(quorum, "/broker_mgmt").await;
        mirrors.client_records.poll(quorum, "/client_mgmt").await;
        let (v1, metadata) = (read_v1(quorum).await, read_metadata(quorum).await);
        let single_records = read_single_records(quorum, mirrors).await;
        // The controller's own work, such as an election, can come between the reads.
        if mirrors.deltas.poll(quorum, "/v1/deltas").await {
            continue;
        }
        let changes = mirrors.deltas.entries.values();
        let mut expected: View =
            changes.filter_map(|it| v1_row(it["kind"].as_str()?, &it["value"])).collect();
        let view =
            |mirror: &Mirror| -> View { mirror.entries.values().filter_map(record_row).collect() };
        assert_eq!(view(&mirrors.broker_records), expected, "broker_mgmt");
        expected.retain(|row| !row.starts_with("producer_ids"));
        assert_eq!(view(&mirrors.client_records), expected, "client_mgmt");
        assert_eq!(v1, expected, "/v1");
        expected.retain(|row| row.starts_with("topic") || row.contains("\"ALIVE\""));
        assert_eq!(single_records, expected, "the original reads");
        assert_eq!(metadata, expected_metadata(mirrors), "Metadata");
        return;
    }
}

fn v1_row(kind: &str, object: &Value) -> Option<String> {
    let names = KINDS.iter().find(|it| it.kind == kind)?.names.iter();
    Some(format!("{kind} {}", Value::from_iter(names.map(|(name, _)| object[name].clone()))))
}

/// Only the original endpoints keep closed brokers.
fn record_row(record: &Value) -> Option<String> {
    let ObjectFields { kind, names, .. } = KINDS.iter().find(|it| record["name"] == it.record)?;
    let fields = Some(&record["fields"]).filter(|fields| fields["brokerStatus"] != "CLOSED")?;
    Some(format!("{kind} {}", Value::from_iter(names.iter().map(|(_, name)| fields[name].clone()))))
}

async fn read_list(quorum: &mut RandomQuorum, path: &str, field: &str) -> Vec<Value> {
    send(quorum.any_node(), "GET", path, "").await.json()[field]
        .as_array()
        .cloned()
        .unwrap_or_default()
}

async fn read_v1(quorum: &mut RandomQuorum) -> View {
    let brokers = read_list(quorum, "/v1/brokers", "brokers").await;
    let mut view: View = brokers.iter().filter_map(|it| v1_row("broker", it)).collect();
    for topic in read_list(quorum, "/v1/topics", "topics").await {
        view.extend(v1_row("topic", &topic));
        let path = format!("/v1/topics/{}", topic["name"].as_str().unwrap());
        let partitions = read_list(quorum, &path, "partitions").await;
        view.extend(partitions.iter().filter_map(|it| v1_row("partition", it)));
    }
    view
}

/// The topics, and the brokers that are ALIVE.
async fn read_single_records(quorum: &mut RandomQuorum, mirrors: &Mirrors) -> View {
    let ids = read_list(quorum, "/get_active_brokers", "active_brokers_ids").await;
    let brokers = ids.iter().map(|id| ("/get_broker_by_id", json!({"internalUUID": id})));
    let topics = mirrors
        .objects("topic")
        .map(|it| ("/get_topic_by_name", json!({"topic_name": it["name"]})));
    let mut view = View::new();
    for (path, body) in brokers.chain(topics) {
        view.extend(record_row(
            &send(quorum.any_node(), "POST", path, &body.to_string()).await.json(),
        ));
    }
    view
}

/// Also checks that no client is sent to the killed controller.
async fn read_metadata(quorum: &mut RandomQuorum) -> View {
    let killed_address =
        quorum.nodes.iter().position(Option::is_none).map(|index| quorum.addresses[index].clone());
    let node = quorum.any_node();
    send(node, "GET", "/healthz", "").await;
    let response = node.send_request(&MetadataRequest::default().with_topics(None), 12);
    let mut view = View::new();
    for broker in &response.brokers {
        assert_ne!(Some(format!("{}:{}", broker.host, broker.port)), killed_address, "{broker:?}");
        if super::BROKER_IDS.contains(&broker.node_id) {
            view.insert(format!("broker {}", broker.node_id.0));
        }
    }
    let ids = |list: &[BrokerId]| list.iter().map(|id| id.0).collect::<Vec<_>>();
    for topic in &response.topics {
        let name = topic.name.as_ref().unwrap().as_str();
        view.extend(v1_row(
            "topic",
            &json!({"name": name, "id": base64(topic.topic_id).to_string()}),
        ));
        view.extend(topic.partitions.iter().map(|it| {
            let (replicas, isr) = (ids(&it.replica_nodes), ids(&it.isr_nodes));
            json!([name, it.partition_index, it.leader_id.0, it.leader_epoch, replicas, isr])
                .to_string()
        }));
    }
    view
}

/// Metadata omits brokers that are fenced or have no address, also as leaders.
fn expected_metadata(mirrors: &Mirrors) -> View {
    let is_listed = |broker: &&Value| broker["fenced"] == false && broker["endpoints"] != json!([]);
    let ids: Vec<_> = mirrors.objects("broker").filter(is_listed).map(|it| &it["id"]).collect();
    let partitions = mirrors.objects("partition").map(|it| {
        let leader = it["leader"].as_i64().filter(|_| ids.contains(&&it["leader"])).unwrap_or(-1);
        json!([it["topic"], it["partition"], leader, it["leader_epoch"], it["replicas"], it["isr"]])
            .to_string()
    });
    let topics = mirrors.objects("topic").filter_map(|it| v1_row("topic", it));
    ids.iter().map(|id| format!("broker {id}")).chain(topics).chain(partitions).collect()
}
