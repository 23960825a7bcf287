//! The plan of `yakt restore` as text.

use std::collections::BTreeMap;
use std::fmt::Display;

use crate::admin::backup::restore::{
    Difference, KeepReason, RecordHolder, RestoreOutcome, ValueChange, resource_text,
    stored_state_texts,
};
use crate::admin::backup::{RecordsToSave, RestorePlan, RestoreSelection};
use yakt_core::api::yakt_only::RestoreTopic;
use yakt_core::base::ids::{BrokerId, ConfigKind, Millis, base64};
use yakt_core::base::text::escaping::escape_line;
use yakt_core::base::text::phrases::{count_text, nodes_text};
use yakt_core::describe::resource_name_format::{mechanism, quota_key};
use yakt_core::image::Image;
use yakt_core::rules::access::acls::ReadableAcl;
use yakt_core::rules::configs::config_keys::is_secret;

/// Most topics in the advice on their records. The lists of a plan have no limit.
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

/// Every difference, under the heading that says what happens to it. The steps that can do harm come last.
pub(super) fn format_plan(
    plan: &RestorePlan,
    current_image: &Image,
    selection: &RestoreSelection,
) -> Vec<String> {
    let mut steps = Vec::new();
    let mut harmful_lines = Vec::new();
    let mut kept: BTreeMap<KeepReason, Vec<&Difference>> = BTreeMap::new();
    for entry in &plan.entries {
        match (&entry.outcome, &entry.difference) {
            // These have lines of their own.
            (RestoreOutcome::Restored, Difference::DeletedTopic { .. })
            | (RestoreOutcome::Refused(_), _) => {}
            (RestoreOutcome::Restored, difference) => steps.push(difference),
            (RestoreOutcome::NeedsCode(reason), difference) => {
                let text = format_differences(&[difference], true).concat();
                harmful_lines.push(format!("{text}: {reason}"));
            }
            (RestoreOutcome::Kept(reason), difference) => {
                kept.entry(*reason).or_default().push(difference)
            }
        }
    }
    let mut restored_lines: Vec<_> =
        plan.topics.iter().map(|topic| format_restored_topic(topic, current_image)).collect();
    restored_lines.extend(format_differences(&steps, true));
    let mut sections = vec![("To be restored:".to_owned(), restored_lines)];
    sections.extend(kept.iter().map(|(reason, differences)| {
        (kept_heading(*reason), format_differences(differences, false))
    }));
    let obstacles = plan.obstacles.iter().cloned().chain(plan.refusals().map(str::to_owned));
    sections.extend([
        ("Not possible:".to_owned(), obstacles.collect()),
        (
            "These topics lose their protection, and can then be deleted:".to_owned(),
            plan.unprotected_topics(current_image),
        ),
        ("To be restored only with the confirmation code:".to_owned(), harmful_lines),
    ]);
    let sections = sections.iter().filter(|(_, items)| !items.is_empty());
    let mut lines: Vec<_> =
        sections.flat_map(|(heading, items)| format_list(heading, items)).collect();
    if plan
        .topics
        .iter()
        .flat_map(|partition| &partition.partitions)
        .any(|partition| partition.holders.is_empty())
    {
        lines.push(empty_topics_note(selection, plan));
    }
    lines.extend(format_brokers_to_start(&plan.holders));
    lines
}

fn kept_heading(reason: KeepReason) -> String {
    let text = match reason {
        KeepReason::NotSelected("--remove-acls") => "Added since, and kept without --remove-acls:",
        KeepReason::NotSelected(option) => {
            return format!("Different, and not restored without {option}:");
        }
        KeepReason::CreatedSince => "Created since, and kept with their settings and quotas:",
        KeepReason::LockoutRisk => {
            "Added since, and kept because brokers, controllers or this command may need them (kafka-acls.sh removes them):"
        }
        KeepReason::BrokerAccess => {
            "Added since, and kept because brokers may need them for their listeners or disks:"
        }
        KeepReason::RunningMove => "Different, and kept because replicas are being moved:",
        KeepReason::AddedPassword => "Added since, and kept because clients may log in with them:",
        KeepReason::AddedRule => {
            "Added since, and kept because only yakt policy removes rules and protections:"
        }
        KeepReason::NotRestorable => {
            "Changed since, and not restored because they are partitions, nodes, features, tokens or operations:"
        }
    };
    text.to_owned()
}

/// One line for each object. `is_step`: they say what the restore does, and not only what differs.
fn format_differences(differences: &[&Difference], is_step: bool) -> Vec<String> {
    let mut lines: Vec<(Option<String>, String)> = Vec::new();
    let mut policy_changes = Vec::new();
    for difference in differences {
        let (subject, text) = match difference {
            Difference::Config(resource, change) => {
                let subject = if resource.kind == ConfigKind::Topic {
                    resource.name.clone()
                } else {
                    resource_text(resource)
                };
                (
                    Some(subject),
                    format_value(change, is_secret(resource.kind, &change.key), is_step),
                )
            }
            Difference::Quota(entity, change) => {
                (Some(format!("quota {}", quota_key(entity))), format_value(change, false, is_step))
            }
            Difference::PolicyKey(ValueChange { key, earlier, now }) => {
                policy_changes.push(if is_step {
                    (&**key, now, earlier)
                } else {
                    (&**key, earlier, now)
                });
                continue;
            }
            Difference::DeletedTopic { name, .. } => (None, format!("deleted {name}")),
            Difference::DeletedAcl(entry) if !is_step => {
                (None, format!("deleted ACL: {}", ReadableAcl(entry)))
            }
            Difference::DeletedAcl(entry) | Difference::AddedAcl(entry) => {
                (None, ReadableAcl(entry).to_string())
            }
            Difference::Password { earlier, now } => {
                let Some(credential) = earlier.as_ref().or(now.as_ref()) else { continue };
                let (user, mechanism) = (&credential.name, mechanism(credential.mechanism));
                let text = match (earlier, now) {
                    _ if is_step => format!("{user} gets its old {mechanism} password back"),
                    (None, _) => format!("user {user} with a {mechanism} password"),
                    (_, None) => format!("deleted the {mechanism} password of {user}"),
                    _ => format!("replaced the {mechanism} password of {user}"),
                };
                (None, text)
            }
            Difference::Other(text) => (None, text.clone()),
        };
        match (lines.last_mut(), &subject) {
            (Some((last_subject, line)), Some(_)) if *last_subject == subject => {
                *line += &format!("; {text}")
            }
            (_, Some(name)) => lines.push((subject.clone(), format!("{name}: {text}"))),
            (_, None) => lines.push((None, text)),
        }
    }
    lines
        .into_iter()
        .map(|(_, line)| line)
        .chain(stored_state_texts(policy_changes.into_iter()))
        .collect()
}

/// `retention.ms now 5, becomes 7`.
fn format_value<T: Display>(
    ValueChange { key, earlier, now }: &ValueChange<T>,
    is_secret: bool,
    is_step: bool,
) -> String {
    let text = |value: &Option<T>| match value {
        Some(_) if is_secret => "(secret)".to_owned(),
        Some(value) => value.to_string(),
        None => "not set".to_owned(),
    };
    let change = match earlier {
        None if is_step => "is removed".to_owned(),
        _ => format!("{} {}", if is_step { "becomes" } else { "was" }, text(earlier)),
    };
    format!("{key} now {}, {change}", text(now))
}

fn empty_topics_note(selection: &RestoreSelection, plan: &RestorePlan) -> String {
    let unknown_brokers = Vec::from_iter(plan.brokers_with_unknown_delay.iter().copied());
    if selection.is_empty_accepted {
        "Restored topics are empty.".to_owned()
    } else if !plan.holders.is_empty() {
        "Partitions that none of these brokers has are restored empty.".to_owned()
    } else if unknown_brokers.is_empty() {
        "Restored topics are empty: brokers have deleted their records.".to_owned()
    } else {
        format!(
            "Restored topics are empty. It is unknown whether records remain, because the log.segment.delete.delay.ms \
             of {} is unknown. Look there for directories that end in -delete first, and use `yakt strays`.",
            nodes_text("broker", &unknown_brokers)
        )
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

/// A heading with these lines below it.
pub(super) fn format_list(heading: &str, items: &[String]) -> Vec<String> {
    let items = items.iter().map(|item| format!("  {}", escape_line(item)));
    [heading.to_owned()].into_iter().chain(items).collect()
}
