//! Reduces randomly placed partitions to the properties that do not depend on the random choice.

use std::collections::BTreeSet;

use kafka_protocol::messages::BrokerId;
use yakt_core::image::Image;

use super::tree::Node;

/// Replaces replicas, ISR and leader of a partition of these topics by their shape: how many, on how
/// many racks, and whether the active ones are in sync and the first of them leads.
pub(crate) fn mask_random_placement(node: &mut Node, image: &Image, random_topics: &[String]) {
    let topic = node.field("topic_id").and_then(|field| field.text()?.parse().ok());
    let name = topic.and_then(|id| Some(image.topic(id)?.name()));
    let is_random =
        name.is_some_and(|topic_name| random_topics.iter().any(|name| name == topic_name));
    let Node::Struct(kind, fields) = node else {
        return;
    };
    if kind != "PartitionRecord" || !is_random {
        return;
    }
    let ids = |fields: &[(String, Node)], field_name: &str| -> Vec<i32> {
        let field = fields.iter().find(|(name, _)| name == field_name);
        let Some((_, Node::List(items))) = field else {
            return Vec::new();
        };
        items.iter().filter_map(|item| item.text()?.parse().ok()).collect()
    };
    let (replicas, isr) = (ids(fields, "replicas"), ids(fields, "isr"));
    let is_active = |id: &i32| image.broker(BrokerId(*id)).is_some_and(|broker| broker.is_active());
    let active_replicas: Vec<i32> = replicas.iter().copied().filter(is_active).collect();
    let racks = replicas
        .iter()
        .map(|id| image.broker(BrokerId(*id)).and_then(|broker| broker.rack.clone()));
    let racks: BTreeSet<_> = racks.collect();
    for (name, value) in fields {
        *value = match name.as_str() {
            "replicas" => Node::leaf(format!("{} on {} racks", replicas.len(), racks.len())),
            "isr" => Node::leaf(format!("the active: {}", isr == active_replicas)),
            "leader" => {
                let first_in_isr = isr.first().map(ToString::to_string);
                Node::leaf(format!("the first: {}", first_in_isr.as_deref() == value.text()))
            }
            "directories" => Node::null(),
            _ => continue,
        };
    }
}
