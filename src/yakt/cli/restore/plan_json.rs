//! The plan of `yakt restore` and its result, for scripts.

use serde_json::{Value, json};

use super::RestoreRun;
use super::plan_text::{
    EMPTY_TOPIC_TEXT, format_difference, format_notes, format_records_to_save,
    format_restored_topic, kept_heading, options_that_choose,
};
use crate::admin::backup::RestorePlan;
use crate::admin::backup::restore::{
    Harm, KeepReason, PlanCode, PlanEntry, RestoreOutcome, SettingValue,
};

/// `next_command` has the code and the command, if there are steps. `is_carried_out`: all `steps` were written.
pub(super) fn plan_json(
    plan: &RestorePlan,
    RestoreRun { source, selection, .. }: &RestoreRun<'_>,
    next_command: Option<(&PlanCode, &str)>,
    is_carried_out: bool,
) -> Value {
    let topic_steps = plan.topics.iter().map(|topic| {
        let harm =
            selection.is_empty_accepted.then(|| harm_json(Harm::LosesRecords, EMPTY_TOPIC_TEXT));
        let text = format_restored_topic(topic, &source.comparison.current);
        json!({"key": topic.name, "text": text, "harms": Vec::from_iter(harm)})
    });
    let mut steps = Vec::from_iter(topic_steps);
    let mut left: Vec<_> =
        plan.obstacles.iter().map(|text| json!({"text": text, "reason": text})).collect();
    let with_records =
        plan.records_to_save.iter().map(|it| &it.topic_name).chain(&plan.topics_with_unknown_delay);
    left.extend(with_records.map(|name| {
        json!({"key": name, "text": format!("deleted {name}"), "reason": "brokers may still have its records"})
    }));
    let reason_text = |reason| kept_heading(reason).trim_end_matches(':').to_owned();
    let others = plan.other_differences.iter();
    let mut not_chosen: Vec<_> = others
        .map(|(reason, text)| json!({"text": text, "reason": reason_text(*reason)}))
        .collect();
    for entry in &plan.entries {
        let mut object = entry_json(entry);
        match &entry.outcome {
            RestoreOutcome::Step => {
                object["harms"] =
                    entry.harms.iter().map(|(harm, text)| harm_json(*harm, text)).collect();
                steps.push(object);
            }
            RestoreOutcome::Left(reason) => {
                object["reason"] = reason.as_str().into();
                left.push(object);
            }
            RestoreOutcome::NotChosen(reason) => {
                object["reason"] = reason_text(*reason).into();
                if *reason == KeepReason::AffectsTopic {
                    object["options"] = options_that_choose(&entry.difference, source).into();
                }
                not_chosen.push(object);
            }
        }
    }
    json!({
        "code": next_command.map(|(code, _)| code.to_string()),
        "command": next_command.map(|(_, command)| command),
        "carried_out": is_carried_out,
        "steps": steps,
        "left": left,
        "not_chosen": not_chosen,
        "not_applied": plan.unapplied,
        "not_verified": plan.unverified,
        "notes": ([format_records_to_save(plan), format_notes(plan, source, selection)].concat()),
    })
}

fn entry_json(entry: &PlanEntry) -> Value {
    let difference = &entry.difference;
    let mut object = json!({"key": difference.history_key(), "text": format_difference(difference, entry.is_step())});
    if let Some(name) = difference.setting.name() {
        object["name"] = name.into();
        if !difference.setting.is_secret() {
            object["now"] = difference.now.as_ref().map(SettingValue::to_string).into();
            object["earlier"] = difference.earlier.as_ref().map(SettingValue::to_string).into();
        }
    }
    object
}

fn harm_json(harm: Harm, text: &str) -> Value {
    let kind = match harm {
        Harm::LosesRecords => "loses_records",
        Harm::StopsWrites => "stops_writes",
        Harm::ChangesAccess => "changes_access",
    };
    json!({"kind": kind, "text": text})
}
