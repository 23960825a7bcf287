//! Normalizes trees by removing what may differ between two clusters with the same history: uuids, epochs, times,
//! addresses, and the order of unordered lists.

use std::collections::{BTreeMap, BTreeSet};

use super::tree::Node;

/// Values of one subject that stand for those of the other, learned where they first appear.
#[derive(Default)]
pub(crate) struct ValueMapping {
    yakt_to_kafka: BTreeMap<String, String>,
    kafka_values: BTreeSet<String>,
}

/// A place where two trees differ.
#[derive(Clone, Debug)]
pub(crate) struct Mismatch {
    /// Fields on the way, without indexes: `answer.responses[].error_code`.
    pub(crate) field_path: String,
    pub(crate) yakt_value: String,
    pub(crate) kafka_value: String,
}

/// Fields whose numbers each cluster counts by itself.
const COUNTER_FIELDS: &[&str] = &["broker_epoch", "previous_broker_epoch"];
/// Fields of texts and bytes that each cluster makes up.
const GENERATED_FIELDS: &[&str] = &["token_id", "hmac", "cluster_id"];
/// Fields that tell the time, or how far a log has come.
const TIME_AND_OFFSET_FIELDS: &[&str] = &[
    "issue_timestamp",
    "max_timestamp",
    "expiration_timestamp",
    "issue_timestamp_ms",
    "max_timestamp_ms",
    "expiry_timestamp_ms",
    "expiry_timestamp",
    "last_fetch_timestamp",
    "last_caught_up_timestamp",
    "log_end_offset",
    "fetch_offset",
    "high_watermark",
    "finalized_features_epoch",
];
/// Lists that Kafka fills in no order: a shuffle, or a hash map's.
const UNORDERED: &[(&str, &str)] = &[
    ("DeleteTopicsResponse", "responses"),
    ("CreateTopicsResponse", "topics"),
    ("CreatePartitionsResponse", "results"),
    ("AlterConfigsResponse", "responses"),
    ("IncrementalAlterConfigsResponse", "responses"),
    ("AlterClientQuotasResponse", "entries"),
    ("AlterUserScramCredentialsResponse", "results"),
    ("DescribeAclsResponse", "resources"),
    ("DescribeAclsResource", "acls"),
    ("DeleteAclsFilterResult", "matching_acls"),
    ("UpdateFeaturesResponse", "results"),
    ("ListPartitionReassignmentsResponse", "topics"),
    ("OngoingTopicReassignment", "partitions"),
    ("ElectLeadersResponse", "replica_election_results"),
    ("ReplicaElectionResult", "partition_result"),
    ("ClientQuotaRecord", "entity"),
    ("EntryData", "entity"),
    ("ApiVersionsResponse", "finalized_features"),
    ("ApiVersionsResponse", "supported_features"),
    ("DescribeConfigsResult", "configs"),
];

/// Records that come in no order where several of a kind come together: Kafka takes topics and keys
/// from hash maps.
const UNORDERED_RECORDS: &[&str] = &[
    "ConfigRecord",
    "PartitionChangeRecord",
    "RemoveTopicRecord",
    "ClearElrRecord",
    "ClientQuotaRecord",
    "FeatureLevelRecord",
    "RemoveAccessControlEntryRecord",
    "UserScramCredentialRecord",
    "RemoveUserScramCredentialRecord",
];

/// Takes out of one subject's tree what only it can know: `replacements` are texts with what they are.
pub(crate) fn mask_cluster_values(node: &mut Node, replacements: &[(String, String)]) {
    node.walk(&mut |_, field, node| match node {
        Node::Struct(_, fields) => fields.retain(|(name, _)| name != "unknown_tagged_fields"),
        Node::Leaf(text) if field == "error_message" && text != "null" => {
            "a sentence".clone_into(text);
        }
        Node::Leaf(text) if field == "throttle_time_ms" && text != "0" => {
            "a while".clone_into(text);
        }
        Node::Leaf(text)
            if TIME_AND_OFFSET_FIELDS.contains(&field)
                && text.parse().is_ok_and(|number: i64| number >= 0) =>
        {
            "a moment".clone_into(text);
        }
        Node::Leaf(text) => {
            for (value, placeholder) in replacements {
                if text == value
                    || text.contains(&format!(":{value}"))
                    || text.contains(&format!("/{value}"))
                {
                    *text = text.replace(value, placeholder);
                }
            }
        }
        Node::List(_) => {}
    });
}

/// Sorts records of a kind that have no order among themselves.
fn sort_records(records: &mut [Node]) {
    let kind = |node: &Node| match node {
        Node::Struct(name, _) => name.clone(),
        Node::Leaf(_) | Node::List(_) => String::new(),
    };
    for run in
        records.chunk_by_mut(|first_record, other_record| kind(first_record) == kind(other_record))
    {
        match kind(&run[0]).as_str() {
            // Those of one topic have an order, topics among themselves have none.
            "PartitionRecord" => run.sort_by_key(topic_id),
            kind if UNORDERED_RECORDS.contains(&kind) => run.sort(),
            _ => {}
        }
    }
}

fn topic_id(record: &Node) -> Option<Node> {
    let Node::Struct(_, fields) = record else {
        return None;
    };
    fields.iter().find(|(name, _)| name == "topic_id").map(|(_, id)| id.clone())
}

/// Sorts the lists that have no order; a list itself is one of records. YAKt's trees are translated first, so that both sort alike.
pub(crate) fn sort_unordered_lists(node: &mut Node) {
    if let Node::List(records) = node {
        sort_records(records);
    }
    node.walk(&mut |_, _, node| {
        let Node::Struct(owner, fields) = node else {
            return;
        };
        for (field, value) in fields {
            if let Node::List(items) = value
                && (UNORDERED.contains(&(owner, field)) || field == "features")
            {
                items.sort();
            }
        }
    });
}

impl ValueMapping {
    /// Puts Kafka's values in the places of YAKt's, as far as the pairs are known.
    pub(crate) fn translate_to_kafka(&self, yakt: &mut Node) {
        yakt.walk(&mut |_, field, node| {
            if let Node::Leaf(text) = node
                && let Some(kafka_value) = self.yakt_to_kafka.get(&mapping_key(field, text))
            {
                text.clone_from(kafka_value);
            }
        });
    }

    /// Compares trees, YAKt's translated already, and learns pairs on the way.
    pub(crate) fn compare_trees(&mut self, path: &str, yakt: &Node, kafka: &Node) -> Vec<Mismatch> {
        let mut mismatches = Vec::new();
        self.compare_nodes(path, "", yakt, kafka, &mut mismatches);
        mismatches
    }

    fn compare_nodes(
        &mut self,
        path: &str,
        field: &str,
        yakt: &Node,
        kafka: &Node,
        mismatches: &mut Vec<Mismatch>,
    ) {
        match (yakt, kafka) {
            (Node::Struct(name_a, yakt_part), Node::Struct(name_b, kafka_part))
                if name_a == name_b && yakt_part.len() == kafka_part.len() =>
            {
                for ((name, yakt_part), (_, kafka_part)) in yakt_part.iter().zip(kafka_part) {
                    self.compare_nodes(
                        &format!("{path}.{name}"),
                        name,
                        yakt_part,
                        kafka_part,
                        mismatches,
                    );
                }
            }
            (Node::List(yakt_items), Node::List(kafka_items))
                if yakt_items.len() == kafka_items.len() =>
            {
                for (yakt_part, kafka_part) in yakt_items.iter().zip(kafka_items) {
                    self.compare_nodes(
                        &format!("{path}[]"),
                        field,
                        yakt_part,
                        kafka_part,
                        mismatches,
                    );
                }
            }
            (Node::List(yakt_items), Node::List(kafka_items))
                if has_named_elements(yakt_items) && has_named_elements(kafka_items) =>
            {
                self.compare_by_name(path, yakt_items, kafka_items, mismatches);
            }
            (Node::Leaf(yakt_part), Node::Leaf(kafka_part))
                if self.is_equivalent(field, yakt_part, kafka_part) => {}
            _ => mismatches.push(Mismatch {
                field_path: path.to_owned(),
                yakt_value: yakt.to_string(),
                kafka_value: kafka.to_string(),
            }),
        }
    }

    /// Elements with names, some of which only one of the lists has.
    fn compare_by_name(
        &mut self,
        path: &str,
        yakt: &[Node],
        kafka: &[Node],
        mismatches: &mut Vec<Mismatch>,
    ) {
        let path = format!("{path}[]");
        let find_by_name = |list: &[Node], name: Option<&Node>| -> Option<Node> {
            list.iter().find(|item| element_name(item) == name).cloned()
        };
        for yakt_part in yakt {
            let kafka_part =
                find_by_name(kafka, element_name(yakt_part)).unwrap_or_else(Node::null);
            self.compare_nodes(&path, "", yakt_part, &kafka_part, mismatches);
        }
        for kafka_part in kafka {
            if find_by_name(yakt, element_name(kafka_part)).is_none() {
                self.compare_nodes(&path, "", &Node::null(), kafka_part, mismatches);
            }
        }
    }

    fn is_equivalent(&mut self, field: &str, yakt: &str, kafka: &str) -> bool {
        let (yakt_key, kafka_key) = (mapping_key(field, yakt), mapping_key(field, kafka));
        let is_mapped = self.kafka_values.contains(&kafka_key);
        if yakt == kafka && (is_mapped || !is_cluster_specific(field, yakt)) {
            return true;
        }
        if let Some(paired_value) = self.yakt_to_kafka.get(&yakt_key) {
            return paired_value == kafka;
        }
        if !is_cluster_specific(field, yakt) || !is_cluster_specific(field, kafka) || is_mapped {
            return false;
        }
        self.kafka_values.insert(kafka_key);
        self.yakt_to_kafka.insert(yakt_key, kafka.to_owned());
        true
    }
}

/// Elements that only one of two lists has, whatever their order.
pub(crate) fn symmetric_difference(path: &str, yakt: &Node, kafka: &Node) -> Vec<Mismatch> {
    let (Node::List(yakt_items), Node::List(kafka_items)) = (yakt, kafka) else {
        return Vec::new();
    };
    let mut missing_items = kafka_items.clone();
    let mut mismatches = Vec::new();
    let mut push = |yakt: &Node, kafka: &Node| {
        mismatches.push(Mismatch {
            field_path: path.to_owned(),
            yakt_value: yakt.to_string(),
            kafka_value: kafka.to_string(),
        });
    };
    for item in yakt_items {
        match missing_items.iter().position(|other_item| other_item == item) {
            Some(index) => drop(missing_items.swap_remove(index)),
            None => push(item, &Node::null()),
        }
    }
    missing_items.iter().for_each(|item| push(&Node::null(), item));
    mismatches
}

fn has_named_elements(list: &[Node]) -> bool {
    list.iter().all(|item| element_name(item).is_some())
}

/// By what an element of a list is known.
fn element_name(node: &Node) -> Option<&Node> {
    node.field("name").or_else(|| node.field("api_key"))
}

/// Uuids and counted numbers are the same in all fields, texts only in their own.
fn mapping_key(field: &str, text: &str) -> String {
    if is_uuid(text) || COUNTER_FIELDS.contains(&field) {
        return text.to_owned();
    }
    format!("{field} {text}")
}

/// Whether each cluster may have a value of its own here. Those that mean "none" are all clusters'.
fn is_cluster_specific(field: &str, text: &str) -> bool {
    is_uuid(text)
        || (COUNTER_FIELDS.contains(&field) && text.parse().is_ok_and(|number: i64| number >= 0))
        || (GENERATED_FIELDS.contains(&field)
            && text != "null"
            && text != "\"\""
            && text != "b\"\"")
}

fn is_uuid(text: &str) -> bool {
    text.len() == 36 && uuid::Uuid::try_parse(text).is_ok_and(|uuid| uuid.as_u128() >= 100)
}
