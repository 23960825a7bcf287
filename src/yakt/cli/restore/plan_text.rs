//! The plan of `yakt restore` as text.

use std::collections::{BTreeMap, BTreeSet};

use crate::admin::backup::{RecordHolder, RecordsToSave, RestorePlan, RestoreSelection};
use yakt_core::api::yakt_only::RestoreTopic;
use yakt_core::base::ids::{BrokerId, Millis, base64};
use yakt_core::base::text::escaping::escape_line;
use yakt_core::base::text::phrases::{count_text, nodes_text};
use yakt_core::describe::{ChangeDescription, diff_states, diff_states_of_one_log};
use yakt_core::image::Image;

/// Maximum number of objects of one kind to list.
const SHOWN_MAX: usize = 50;

/// Which brokers still have records of deleted topics, for how long, and how to save them.
pub(super) fn format_records_to_save(topics: &[RecordsToSave]) -> Vec<String> {
    let mut topics: Vec<_> = topics.iter().collect();
    topics.sort_by_key(|topic| topic.until_removal_ms.unwrap_or(Millis::MAX));
    let mut lines = Vec::new();
    for RecordsToSave {
        topic_name: name,
        topic_id,
        running_brokers,
        stopped_brokers,
        until_removal_ms: left_ms,
        affected_partitions,
    } in topics.iter().take(SHOWN_MAX)
    {
        lines.push(match left_ms {
            Some(0) => format!("Brokers are deleting the records of {name} now. To save what is left:"),
            Some(ms) => format!(
                "Brokers still have the records of {name}, and delete them in {} (log.segment.delete.delay.ms). To \
                 save them:",
                format_time_left(*ms)
            ),
            None => format!("Brokers may still have records of {name}. To save them:"),
        });
        if !running_brokers.is_empty() {
            let urgency = if left_ms.is_some() { " now" } else { "" };
            lines.push(format!(
                "  Stop {}{urgency}.",
                nodes_text("broker", &Vec::from_iter(running_brokers.clone()))
            ));
        }
        for (count, effect) in [
            (affected_partitions.offline, "offline"),
            (affected_partitions.under_min_isr, "below min.insync.replicas"),
        ] {
            if count > 0 {
                let partitions = count_text(count, "partition");
                lines.push(format!(
                    "  During the stop, {partitions} of other topics will be {effect}."
                ));
            }
        }
        let is_unique = topics.iter().filter(|topic| topic.topic_name == *name).count() == 1;
        let topic = if is_unique { name.clone() } else { base64(*topic_id).to_string() };
        lines.push(format!(
            "  Before you start {}, run there: yakt strays -c server.properties --topic {topic}",
            nodes_text("broker", &Vec::from_iter(running_brokers | stopped_brokers))
        ));
    }
    if topics.len() > SHOWN_MAX {
        lines.push(format!(
            "Brokers may still have records of {} more.",
            count_text(topics.len() - SHOWN_MAX, "topic")
        ));
    }
    lines
}

/// Rounded down, in the largest unit of which there are two.
fn format_time_left(ms: Millis) -> String {
    let units = [("hour", 3_600_000), ("minute", 60_000)];
    let (unit, unit_ms) =
        units.into_iter().find(|(_, unit_ms)| ms >= 2 * unit_ms).unwrap_or(("second", 1_000));
    count_text(usize::try_from(ms / unit_ms).unwrap_or(0), unit)
}

/// The plan, and the other differences from a backup.
pub(super) fn format_plan(
    backup: Option<&Image>,
    current_image: &Image,
    selection: &RestoreSelection,
    plan: &RestorePlan,
) -> Vec<String> {
    let mut restored_lines: Vec<_> =
        plan.topics.iter().map(|topic| format_restored_topic(topic, current_image)).collect();
    let mut other_lines = Vec::new();
    let mut new_object_lines = Vec::new();
    let planned_names: BTreeSet<_> = plan.topics.iter().map(|topic| &topic.name).collect();
    let acls =
        backup.iter().flat_map(|image| image.acls()).filter(|image| selection.includes_acl(image));
    let acls: BTreeSet<_> = acls.map(|acl| base64(acl.id).to_string()).collect();
    let restored_image = plan.image_with_configs(current_image);
    let config_changes = diff_states_of_one_log(current_image, &restored_image, &|_| true);
    restored_lines
        .extend(config_changes.iter().map(|change| format_value_changes(change, "becomes")));
    let changes = backup.map(|image| diff_states(&restored_image, image)).unwrap_or_default();
    for change in changes.iter().filter(|change| selection.includes_topic(change.topic.as_deref()))
    {
        let ChangeDescription { action, key, text, .. } = change;
        let strip_prefix = |prefix| text.strip_prefix(prefix).unwrap_or(text).to_owned();
        match *action {
            "topic.create" if planned_names.contains(key) => {}
            "topic.create" => other_lines.push(strip_prefix("created ")),
            "acl.add" if acls.contains(key) => restored_lines.push(text.clone()),
            "quota.set" if selection.users => {
                restored_lines.push(format_value_changes(change, "becomes"))
            }
            "credential.set" => {
                let (mechanism, user) = key.split_once(':').unwrap_or_default();
                if selection.users {
                    restored_lines.push(format!("{user} gets its old {mechanism} password back"));
                } else {
                    other_lines.push(format!("the {mechanism} password of {user}"));
                }
            }
            "config.set" | "quota.set" => {
                other_lines.push(format_value_changes(change, "in the backup"))
            }
            "acl.add" | "topic.protect" | "broker.demote" => other_lines.push(text.clone()),
            "topic.delete" => new_object_lines.push(strip_prefix("deleted ")),
            "acl.remove" => new_object_lines.push(strip_prefix("deleted ACL: ")),
            _ => {}
        }
    }
    let mut lines = Vec::new();
    for (title, items) in [
        ("To be restored:", &restored_lines),
        (
            "These topics lose their protection, and can then be deleted:",
            &plan.unprotected_topics(current_image),
        ),
        ("Different from the backup, and not restored:", &other_lines),
        ("Not possible:", &plan.obstacles),
        ("Created since the backup, and kept:", &new_object_lines),
    ] {
        if !items.is_empty() {
            lines.extend(format_list(title, items));
        }
    }
    if plan
        .topics
        .iter()
        .flat_map(|partition| &partition.partitions)
        .any(|partition| partition.holders.is_empty())
    {
        lines.push(empty_topics_note(selection, plan).to_owned());
    }
    lines.extend(format_brokers_to_start(&plan.holders));
    if plan.may_delete_records() {
        lines.push(
            "Brokers may delete records at once because retention or cleanup.policy changes."
                .to_owned(),
        );
    }
    lines
}

fn empty_topics_note(selection: &RestoreSelection, plan: &RestorePlan) -> &'static str {
    match (selection.is_empty_accepted, plan.holders.is_empty()) {
        (true, _) => "Restored topics are empty.",
        (false, false) => "Partitions that none of these brokers has are restored empty.",
        (false, true) => {
            "Restored topics are empty: brokers have deleted their records. If server.properties sets a longer \
             log.segment.delete.delay.ms, look for directories that end in -delete first, and use `yakt strays`."
        }
    }
}

fn format_restored_topic(
    RestoreTopic { name, topic_id, configs, partitions }: &RestoreTopic,
    current_image: &Image,
) -> String {
    let count = count_text(partitions.len(), "partition");
    if current_image.topic(*topic_id).is_some() {
        return format!("{name}: {count} that an earlier restore left out");
    }
    let replicas = partitions.iter().map(|partition| partition.replicas.len()).min().unwrap_or(0);
    let configs: String = configs.iter().map(|(key, value)| format!(", {key} = {value}")).collect();
    format!("{name}: {count}, {} each{configs}", count_text(replicas, "replica"))
}

/// `orders: retention.ms now 5, becomes 7`.
fn format_value_changes(
    ChangeDescription { text, values, before, .. }: &ChangeDescription,
    verb: &str,
) -> String {
    let split_text = values.keys().next().and_then(|name| text.split_once(&format!(": {name}")));
    let Some((subject, _)) = split_text else { return text.clone() };
    let value = |(name, value): (&String, &Option<String>)| {
        let current_value = before.get(name).and_then(Option::as_deref).unwrap_or("not set");
        match value {
            Some(value) => format!("{name} now {current_value}, {verb} {value}"),
            None => format!("{name} (secret)"),
        }
    };
    format!("{subject}: {}", values.iter().map(value).collect::<Vec<_>>().join("; "))
}

/// Which brokers must start before restored topics have leaders.
fn format_brokers_to_start(holders: &BTreeMap<BrokerId, RecordHolder>) -> Vec<String> {
    let line = |(broker, holder): (&BrokerId, &RecordHolder)| {
        let topics: Vec<_> = holder.topics.iter().take(SHOWN_MAX).map(String::as_str).collect();
        let hint = if holder.has_strays {
            " Before you start it, run `yakt strays` on its host."
        } else {
            ""
        };
        format!(
            "Broker {} may still have records of {}: restored partitions have no leader until it starts.{hint}",
            broker.0,
            topics.join(", ")
        )
    };
    let mut lines: Vec<_> = holders.iter().map(line).collect();
    if !lines.is_empty() {
        lines.push(
            "These topics get retention.ms=-1 (unlimited), so that no old records are deleted, and no tiered storage: \
             set both later."
                .to_owned(),
        );
    }
    lines
}

/// A title and the first of these lines below it.
pub(super) fn format_list(title: &str, items: &[String]) -> Vec<String> {
    let mut lines = vec![title.to_owned()];
    lines.extend(items.iter().take(SHOWN_MAX).map(|item| format!("  {}", escape_line(item))));
    if items.len() > SHOWN_MAX {
        lines.push(format!("  and {} more", items.len() - SHOWN_MAX));
    }
    lines
}
