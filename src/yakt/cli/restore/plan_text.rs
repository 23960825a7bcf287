//! The plan of `yakt restore` as text.

use std::collections::BTreeMap;

use super::sources::RestoreSource;
use crate::admin::backup::restore::{
    Difference, Harm, KeepReason, PlanEntry, RecordHolder, RestoreOutcome, Setting, SettingValue,
    resource_text, stored_state_texts,
};
use crate::admin::backup::{RecordsToSave, RestorePlan, RestoreSelection};
use yakt_core::api::yakt_only::RestoreTopic;
use yakt_core::base::ids::{BrokerId, ConfigKind, Millis, base64};
use yakt_core::base::text::escaping::{escape_line, quote_shell_argument};
use yakt_core::base::text::phrases::{count_text, nodes_text};
use yakt_core::describe::resource_name_format::{mechanism, quota_key};
use yakt_core::image::Image;
use yakt_core::rules::access::acls::ReadableAcl;

/// Most topics in the advice on their records. The lists of a plan have no limit.
const SHOWN_MAX: usize = 50;
const LEFT_HEADING: &str = "Chosen, but not restored:";
const UNAPPLIED_HEADING: &str = "Stored before this plan, but not applied:";
/// What `--empty` does to a restored topic.
pub(super) const EMPTY_TOPIC_TEXT: &str = "brokers delete the records that they still have";

/// Which brokers still have records of deleted topics, for how long, and how to save them.
pub(super) fn format_records_to_save(plan: &RestorePlan) -> Vec<String> {
    let mut topics: Vec<_> = plan.records_to_save.iter().collect();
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
    if !plan.topics_with_unknown_delay.is_empty() {
        lines.push(format!(
            "It is unknown whether records remain of {}, because the log.segment.delete.delay.ms of {} is unknown. Look \
             there for directories that end in -delete, and use `yakt strays`. If there are none, add --empty.",
            plan.topics_with_unknown_delay.join(", "),
            nodes_text("broker", &Vec::from_iter(plan.brokers_with_unknown_delay.iter().copied()))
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

/// Every difference, under the heading that says what happens to it. The steps that can do harm come first.
pub(super) fn format_plan(
    plan: &RestorePlan,
    source: &RestoreSource,
    selection: &RestoreSelection,
) -> Vec<String> {
    let mut harmful: BTreeMap<Harm, Vec<String>> = BTreeMap::new();
    let (mut other_steps, mut left) = (Vec::new(), plan.obstacles.clone());
    let mut kept: BTreeMap<KeepReason, Vec<&Difference>> = BTreeMap::new();
    for PlanEntry { difference, outcome, harms } in &plan.entries {
        match (outcome, harms.keys().next()) {
            (RestoreOutcome::Step, None) => other_steps.push(difference),
            (RestoreOutcome::Step, Some(worst)) => {
                let texts = Vec::from_iter(harms.values().map(String::as_str)).join("; ");
                harmful
                    .entry(*worst)
                    .or_default()
                    .push(format!("{}: {texts}", format_difference(difference, true)));
            }
            (RestoreOutcome::Left(reason), _) => left.push(format_left(difference, reason)),
            (RestoreOutcome::NotChosen(reason), _) => {
                kept.entry(*reason).or_default().push(difference)
            }
        }
    }
    let mut restored = Vec::new();
    for topic in &plan.topics {
        let text = format_restored_topic(topic, &source.comparison.current);
        match selection.is_empty_accepted {
            true => harmful
                .entry(Harm::LosesRecords)
                .or_default()
                .push(format!("{text}: {EMPTY_TOPIC_TEXT}")),
            false => restored.push(text),
        }
    }
    restored.extend(format_differences(&other_steps, true));
    let mut not_chosen: BTreeMap<KeepReason, Vec<String>> = BTreeMap::new();
    for (reason, text) in &plan.other_differences {
        not_chosen.entry(*reason).or_default().push(text.clone());
    }
    for (reason, differences) in kept {
        let with_options = |it: &&Difference| {
            format!("{} ({})", format_difference(it, false), options_that_choose(it, source))
        };
        not_chosen.entry(reason).or_default().extend(match reason {
            KeepReason::AffectsTopic => differences.iter().map(with_options).collect(),
            _ => format_differences(&differences, false),
        });
    }
    let mut lines = Vec::from_iter(source.heading.clone());
    lines.extend(harmful.iter().flat_map(|(harm, items)| format_list(harm_heading(*harm), items)));
    lines.extend(format_list("To be restored:", &restored));
    lines.extend(format_list(LEFT_HEADING, &left));
    lines.extend(format_list(UNAPPLIED_HEADING, &plan.unapplied));
    lines.extend(
        not_chosen.iter().flat_map(|(reason, items)| format_list(&kept_heading(*reason), items)),
    );
    lines.extend(format_notes(plan, source, selection));
    lines
}

/// What the plan says beside its lists.
pub(super) fn format_notes(
    plan: &RestorePlan,
    source: &RestoreSource,
    selection: &RestoreSelection,
) -> Vec<String> {
    let mut partitions = plan.topics.iter().flat_map(|topic| &topic.partitions);
    let empty_note = match (selection.is_empty_accepted, plan.holders.is_empty()) {
        (true, _) => "Restored topics are empty.",
        (false, false) => "Partitions that none of these brokers has are restored empty.",
        (false, true) => "Restored topics are empty: brokers have deleted their records.",
    };
    let has_empty = partitions.any(|partition| partition.holders.is_empty());
    let lines = has_empty.then(|| empty_note.to_owned()).into_iter();
    lines
        .chain(format_brokers_to_start(&plan.holders))
        .chain(source.notes.iter().cloned())
        .collect()
}

/// What has turned out otherwise than planned. `shown_left` says of each entry whether the plan had no step for it.
pub(super) fn format_result(plan: &RestorePlan, shown_left: &[bool]) -> Vec<String> {
    let steps = plan.entries.iter().zip(shown_left).filter(|(_, was_left)| !**was_left);
    let left = steps.filter_map(|(entry, _)| match &entry.outcome {
        RestoreOutcome::Left(reason) => Some(format_left(&entry.difference, reason)),
        _ => None,
    });
    [
        format_list("Planned, but not restored:", &Vec::from_iter(left)),
        format_list("Written, but not verified:", &plan.unverified),
        format_list("Stored, and still not applied:", &plan.unapplied),
    ]
    .concat()
}

fn format_left(difference: &Difference, reason: &str) -> String {
    format!("{}: {reason}", format_difference(difference, false))
}

/// The options of a further command for a change that affects a chosen topic.
pub(super) fn options_that_choose(difference: &Difference, source: &RestoreSource) -> String {
    let key = quote_shell_argument(difference.history_key());
    format!("{} --key={key}", source.state_option.trim_start())
}

fn harm_heading(harm: Harm) -> &'static str {
    match harm {
        Harm::LosesRecords => "Steps that can lose records:",
        Harm::StopsWrites => "Steps that can stop writes:",
        Harm::ChangesAccess => "Steps that give or take access:",
    }
}

pub(super) fn kept_heading(reason: KeepReason) -> String {
    let text = match reason {
        KeepReason::AffectsTopic => {
            "Not chosen, but these changes affect the chosen topics too (a restore with the options in brackets chooses each):"
        }
        KeepReason::MissingOption("--remove-acls") => {
            "Added since, and kept without --remove-acls:"
        }
        KeepReason::MissingOption(option) => {
            return format!("Different, and not restored without {option}:");
        }
        KeepReason::CreatedSince => "Created since, and kept with their settings and quotas:",
        KeepReason::NotRestorable => {
            "Changed since, and not restored because they are partitions, nodes, features, tokens or operations:"
        }
    };
    text.to_owned()
}

/// One line for each object.
fn format_differences(differences: &[&Difference], is_step: bool) -> Vec<String> {
    let objects = differences
        .chunk_by(|left, right| subject(left).is_some() && subject(left) == subject(right));
    let line = |keys: &[&Difference]| {
        let further_keys = keys[1..].iter().map(|it| format!("; {}", format_value(it, is_step)));
        format_difference(keys[0], is_step) + &String::from_iter(further_keys)
    };
    objects.map(line).collect()
}

/// The object of a key or a quota.
fn subject(difference: &Difference) -> Option<String> {
    match &difference.setting {
        Setting::Config(resource, _) if resource.kind == ConfigKind::Topic => {
            Some(resource.name.clone())
        }
        Setting::Config(resource, _) => Some(resource_text(resource)),
        Setting::Quota(entity, _) => Some(format!("quota {}", quota_key(entity))),
        Setting::Policy(_) | Setting::Acl(_) | Setting::Password(..) => None,
    }
}

/// `is_step`: the text says what the restore does, and not only what differs.
pub(super) fn format_difference(difference: &Difference, is_step: bool) -> String {
    let Difference { setting, earlier, now, .. } = difference;
    match setting {
        Setting::Config(..) | Setting::Quota(..) => {
            format!(
                "{}: {}",
                subject(difference).unwrap_or_default(),
                format_value(difference, is_step)
            )
        }
        Setting::Policy(key) => {
            let [earlier, now] = [earlier, now].map(|it| it.as_ref().map(ToString::to_string));
            let change = if is_step { (&**key, now, earlier) } else { (&**key, earlier, now) };
            stored_state_texts([change].into_iter()).concat()
        }
        Setting::Acl(acl) => {
            let entry = acl.to_record();
            let entry = ReadableAcl(&entry);
            match (earlier.is_some(), is_step) {
                (true, true) => format!("{entry} returns"),
                (false, true) => format!("{entry} is removed"),
                (true, false) => format!("deleted ACL: {entry}"),
                (false, false) => entry.to_string(),
            }
        }
        Setting::Password(user, code) => {
            let mechanism = mechanism(*code);
            match (earlier, now) {
                (None, _) if is_step => format!("{user} loses its {mechanism} password"),
                _ if is_step => format!("{user} gets its old {mechanism} password back"),
                (None, _) => format!("user {user} with a {mechanism} password"),
                (_, None) => format!("deleted the {mechanism} password of {user}"),
                _ => format!("replaced the {mechanism} password of {user}"),
            }
        }
    }
}

/// `retention.ms now 5, becomes 7`.
fn format_value(Difference { setting, earlier, now, .. }: &Difference, is_step: bool) -> String {
    let text = |value: &Option<SettingValue>| match value {
        Some(_) if setting.is_secret() => "(secret)".to_owned(),
        Some(SettingValue::Text(text)) if text.is_empty() => "(empty)".to_owned(),
        Some(value) => value.to_string(),
        None => "not set".to_owned(),
    };
    let change = match earlier {
        None if is_step => "is removed".to_owned(),
        _ => format!("{} {}", if is_step { "becomes" } else { "was" }, text(earlier)),
    };
    format!("{} now {}, {change}", setting.name().unwrap_or_default(), text(now))
}

pub(super) fn format_restored_topic(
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

/// A heading with these lines below it, or nothing without lines.
pub(super) fn format_list(heading: &str, items: &[String]) -> Vec<String> {
    let heading = (!items.is_empty()).then(|| heading.to_owned());
    heading.into_iter().chain(items.iter().map(|item| format!("  {}", escape_line(item)))).collect()
}
