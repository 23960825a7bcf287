//! The plan of `yakt restore` as text.

use std::collections::{BTreeMap, BTreeSet};

use crate::api::yakt_only::RestoreTopic;
use crate::describe::{ChangeDescription, diff_states, many};
use crate::ids::{self, BrokerId, Millis, base64};
use crate::image::Image;
use crate::node::{RecordHolder, RecordsToSave, RestorePlan, RestoreSelection};
use crate::text_escaping::escape_line;

/// Maximum number of objects of one kind to list.
const SHOWN_MAX: usize = 50;

/// Which brokers still have records of deleted topics, for how long, and how to save them.
pub(super) fn records_to_save(topics: &[RecordsToSave]) -> Vec<String> {
    let mut topics: Vec<_> = topics.iter().collect();
    topics.sort_by_key(|it| it.left_ms.unwrap_or(Millis::MAX));
    let mut lines = Vec::new();
    for RecordsToSave { name, topic_id, running, stopped, left_ms } in topics.iter().take(SHOWN_MAX)
    {
        lines.push(match left_ms {
            Some(0) => format!("Brokers are deleting the records of {name} now. To save what is left:"),
            Some(ms) => format!(
                "Brokers still have the records of {name}, and delete them in {} (log.segment.delete.delay.ms). To \
                 save them:",
                time_left(*ms)
            ),
            None => format!("Brokers may still have records of {name}. To save them:"),
        });
        if !running.is_empty() {
            let now = if left_ms.is_some() { " now" } else { "" };
            lines.push(format!("  Stop {}{now}.", brokers(running)));
        }
        let is_unique = topics.iter().filter(|it| it.name == *name).count() == 1;
        let topic = if is_unique { name.clone() } else { base64(*topic_id).to_string() };
        lines.push(format!(
            "  Before you start {}, run there: yakt strays -c server.properties --topic {topic}",
            brokers(&(running | stopped))
        ));
    }
    if topics.len() > SHOWN_MAX {
        lines.push(format!(
            "Brokers may still have records of {} more.",
            many(topics.len() - SHOWN_MAX, "topic")
        ));
    }
    lines
}

fn brokers(ids: &BTreeSet<BrokerId>) -> String {
    format!("broker{} {}", if ids.len() == 1 { "" } else { "s" }, ids::listed(ids.iter().copied()))
}

/// Rounded down, in the largest unit of which there are two.
fn time_left(ms: Millis) -> String {
    let units = [("hour", 3_600_000), ("minute", 60_000)];
    let (unit, unit_ms) =
        units.into_iter().find(|(_, it)| ms >= 2 * it).unwrap_or(("second", 1_000));
    many(usize::try_from(ms / unit_ms).unwrap_or(0), unit)
}

/// The plan, and the other differences from a backup.
pub(super) fn format_plan(
    backup: Option<&Image>,
    now: &Image,
    wanted: &RestoreSelection,
    plan: &RestorePlan,
) -> Vec<String> {
    let mut restored: Vec<_> = plan.topics.iter().map(|it| topic_text(it, now)).collect();
    let (mut other, mut new) = (Vec::new(), Vec::new());
    let planned: BTreeSet<_> = plan.topics.iter().map(|it| &it.name).collect();
    let acls = backup.iter().flat_map(|it| it.acls()).filter(|it| wanted.has_acl(it));
    let acls: BTreeSet<_> = acls.map(|it| base64(it.id).to_string()).collect();
    let changes = backup.map(|then| diff_states(now, then)).unwrap_or_default();
    for change in changes.iter().filter(|it| wanted.covers(it.topic.as_deref())) {
        let ChangeDescription { action, key, text, .. } = change;
        let without = |prefix| text.strip_prefix(prefix).unwrap_or(text).to_owned();
        match *action {
            "topic.create" if planned.contains(key) => {}
            "topic.create" => other.push(without("created ")),
            "acl.add" if acls.contains(key) => restored.push(text.clone()),
            "config.set" if wanted.configs => restored.push(values_text(change, "becomes")),
            "quota.set" if wanted.users => restored.push(values_text(change, "becomes")),
            "credential.set" if wanted.users => restored.push(text.clone()),
            "config.set" | "quota.set" => other.push(values_text(change, "in the backup")),
            "topic.protect" if wanted.configs && wanted.covers(None) => restored.push(text.clone()),
            "acl.add" | "credential.set" | "topic.protect" | "broker.demote" => {
                other.push(text.clone())
            }
            "topic.delete" => new.push(without("deleted ")),
            "acl.remove" => new.push(without("deleted ACL: ")),
            _ => {}
        }
    }
    let mut lines = Vec::new();
    for (title, things) in [
        ("To be restored:", &restored),
        ("Different from the backup, and not restored:", &other),
        ("Not possible:", &plan.obstacles),
        ("Created since the backup, and kept:", &new),
    ] {
        if !things.is_empty() {
            lines.extend(listed(title, things));
        }
    }
    if plan.topics.iter().flat_map(|it| &it.partitions).any(|it| it.holders.is_empty()) {
        lines.push(empty_topics(wanted, plan).to_owned());
    }
    lines.extend(holders(&plan.holders));
    if plan.may_delete_records() {
        lines.push(
            "Brokers may delete records at once because retention or cleanup.policy changes."
                .to_owned(),
        );
    }
    lines
}

fn empty_topics(wanted: &RestoreSelection, plan: &RestorePlan) -> &'static str {
    match (wanted.is_empty_accepted, plan.holders.is_empty()) {
        (true, _) => "Restored topics are empty.",
        (false, false) => "Partitions that none of these brokers has are restored empty.",
        (false, true) => {
            "Restored topics are empty: brokers have deleted their records. If server.properties sets a longer \
             log.segment.delete.delay.ms, look for directories that end in -delete first, and use `yakt strays`."
        }
    }
}

fn topic_text(
    RestoreTopic { name, topic_id, configs, partitions }: &RestoreTopic,
    now: &Image,
) -> String {
    let count = many(partitions.len(), "partition");
    if now.topic(*topic_id).is_some() {
        return format!("{name}: {count} that an earlier restore left out");
    }
    let replicas = partitions.iter().map(|it| it.replicas.len()).min().unwrap_or(0);
    let configs: String = configs.iter().map(|(key, value)| format!(", {key} = {value}")).collect();
    format!("{name}: {count}, {} each{configs}", many(replicas, "replica"))
}

/// `orders: retention.ms now 5, becomes 7`.
fn values_text(
    ChangeDescription { text, values, before, .. }: &ChangeDescription,
    verb: &str,
) -> String {
    let first = values.keys().next().and_then(|name| text.split_once(&format!(": {name}")));
    let Some((subject, _)) = first else { return text.clone() };
    let value = |(name, value): (&String, &Option<String>)| {
        let now = before.get(name).and_then(Option::as_deref).unwrap_or("not set");
        match value {
            Some(value) => format!("{name} now {now}, {verb} {value}"),
            None => format!("{name} (secret)"),
        }
    };
    format!("{subject}: {}", values.iter().map(value).collect::<Vec<_>>().join("; "))
}

/// Which brokers must start before restored topics have leaders.
fn holders(holders: &BTreeMap<BrokerId, RecordHolder>) -> Vec<String> {
    let line = |(broker, holder): (&BrokerId, &RecordHolder)| {
        let topics: Vec<_> = holder.topics.iter().take(SHOWN_MAX).map(String::as_str).collect();
        let before = match holder.has_strays {
            true => " Before you start it, run `yakt strays` on its host.",
            false => "",
        };
        format!(
            "Broker {} may still have records of {}: restored partitions have no leader until it starts.{before}",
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
pub(super) fn listed(title: &str, things: &[String]) -> Vec<String> {
    let mut lines = vec![title.to_owned()];
    lines.extend(things.iter().take(SHOWN_MAX).map(|thing| format!("  {}", escape_line(thing))));
    if things.len() > SHOWN_MAX {
        lines.push(format!("  and {} more", things.len() - SHOWN_MAX));
    }
    lines
}
