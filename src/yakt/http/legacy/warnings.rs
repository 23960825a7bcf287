//! Warnings about writes that succeed, but may not do what their callers expect.

use serde::Serialize;
use serde_json::json;

use crate::http::extractors::LenientFields;
use crate::http::v1::json_views::{id, raw_broker_ids};
use yakt_core::image::{PartitionView, TopicView};
use yakt_core::rules::topics::reassignment::{list_difference, target_replicas};

/// The fields of an envelope.
const ENVELOPE_FIELDS: &[&str] = &["type", "name", "fields", "timestamp"];
/// Most unknown fields that a warning names.
const UNKNOWN_FIELDS_MAX: usize = 5;

/// The body of a response to a write. The warning comes last, because scripts cut fields by position.
#[derive(Serialize)]
pub(crate) struct WithWarning<T> {
    #[serde(flatten)]
    pub(super) result: T,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) warning: Option<String>,
}

/// The fields that neither the envelope nor its record has.
pub(super) fn unknown_fields(
    envelope: &LenientFields,
    record: &LenientFields,
    known_names: &[&str],
) -> Option<String> {
    let outer_names = envelope.names().filter(|name| !ENVELOPE_FIELDS.contains(name));
    let names = outer_names.chain(record.names().filter(|name| !known_names.contains(name)));
    let names: Vec<_> = names.take(UNKNOWN_FIELDS_MAX).collect();
    (!names.is_empty()).then(|| {
        format!(
            "Unknown fields are ignored: {}. The object fields can have {}.",
            names.join(", "),
            known_names.join(", ")
        )
    })
}

/// A topic without partitions, or with a gap in their ids.
pub(super) fn incomplete_topic(topic: TopicView<'_>) -> Option<String> {
    let (name, count) = (topic.name(), topic.partition_count());
    let fault = match count {
        0 => "has no partitions",
        _ if count == topic.next_partition_index() as usize => return None,
        _ => "has a gap in its partition ids",
    };
    let missing_index =
        (0..).zip(topic.partitions()).take_while(|(index, it)| it.index() == *index).count();
    Some(format!(
        "Topic {name} {fault}, and Kafka's tools and clients fail on such a topic. Add partition {missing_index} \
         with POST /create_partition. POST /v1/topics creates a topic with all its partitions."
    ))
}

/// A reassignment that no Kafka broker will complete, because the leader is sessionless.
pub(super) fn waiting_reassignment(partition: PartitionView<'_>) -> Option<String> {
    let image = partition.image();
    let leader =
        partition.leader().filter(|id| partition.is_reassigning() && image.is_sessionless(*id))?.0;
    let isr = partition.isr();
    let (running, down): (Vec<_>, Vec<_>) = list_difference(&target_replicas(partition), &isr)
        .into_iter()
        .partition(|id| image.broker(*id).is_some_and(|broker| broker.is_active()));
    if running.is_empty() {
        return Some(format!(
            "The reassignment waits until broker {} is ALIVE and in the ISR.",
            down.first()?.0
        ));
    }
    let report = json!({"name": "PartitionRecord", "fields": {
        "topicUUID": id(partition.topic_id()),
        "partitionId": partition.index(),
        "partitionEpoch": partition.partition_epoch(),
        "ISR": raw_broker_ids(&[&isr[..], &running].concat()),
    }});
    Some(format!(
        "The reassignment waits until the leader, broker {leader}, reports its ISR. When the replicas have all \
         records, send POST /alter_partition with {report}"
    ))
}
