//! The confirmation code of a restore.
//!
//! It names the offset of the state for which the plan was made, and has a digest of the steps and their harms. The
//! command makes that plan again from the log, and accepts the code if each step that is left is one of its steps. So
//! the code is void if a step has changed or was added, or now harms a topic in another way. It stays valid when the
//! restore is broken off. It takes no step twice, because the second time would undo a change that no plan has shown.

use std::collections::BTreeMap;
use std::fmt::{self, Write};
use std::str::FromStr;

use super::reverts::ChangedSince;
use super::{
    Difference, PlanEntry, RestoreOutcome, RestorePlan, RestoreSelection, Setting, SettingValue,
};
use crate::admin::backup::comparison::Comparison;
use yakt_core::base::ids::Offset;
use yakt_core::base::text::normalization::trim;
use yakt_core::rules::confirmation_code::confirmation_code;

/// `4711-9f3a02bc`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PlanCode {
    /// The end offset of the state at the time of the plan.
    pub offset: Offset,
    digest: String,
}

impl fmt::Display for PlanCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.offset, self.digest)
    }
}

impl FromStr for PlanCode {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let code = trim(text).split_once('-').and_then(|(offset, digest)| {
            Some(Self { offset: offset.parse().ok()?, digest: digest.to_owned() })
        });
        code.ok_or("it must be the code that the command prints without --confirm")
    }
}

impl RestorePlan {
    /// The code of this plan, which was made for the state that ends at `offset`.
    pub(crate) fn code(
        &self,
        cluster_id: &str,
        selection: &RestoreSelection,
        offset: Offset,
    ) -> PlanCode {
        let topics = self.chosen_topics.iter().filter(|(_, is_restored)| **is_restored);
        let topics = Vec::from_iter(topics.map(|(id, _)| id));
        let mut text = format!("{cluster_id} {offset} {topics:?} {}", selection.is_empty_accepted);
        for PlanEntry { difference, harms, .. } in self.entries.iter().filter(|it| it.is_step()) {
            let harms = Vec::from_iter(harms.keys());
            write!(text, " {:?} {} {harms:?}", difference.setting, public_identity(difference))
                .ok();
        }
        write!(text, " {:?}", self.topic_harms).ok();
        PlanCode { offset, digest: confirmation_code(&text) }
    }

    /// Whether this plan is that of the code, or what is left of it.
    pub(crate) fn is_confirmed_by(
        &self,
        code: &PlanCode,
        comparison: &Comparison,
        selection: &RestoreSelection,
    ) -> bool {
        let Some(image_at_plan) = &comparison.at_plan else { return false };
        let (mut shown, topics) = Self::of_settings(comparison, image_at_plan, selection);
        // The log does not have the answers of brokers and controllers. If they have changed, the digest differs.
        let outcomes: BTreeMap<_, _> =
            self.entries.iter().map(|it| (&it.difference.setting, &it.outcome)).collect();
        shown.leave_steps(|step| match outcomes.get(&step.setting) {
            Some(RestoreOutcome::Left(reason)) => Some(reason.clone()),
            _ => None,
        });
        let is_restored = |id| self.chosen_topics.get(&id).copied().unwrap_or(true);
        shown.chosen_topics =
            topics.iter().map(|topic| (topic.id, is_restored(topic.id))).collect();
        shown.node_files = self.node_files.clone();
        shown.judge_steps(image_at_plan);

        let shown_steps = shown.entries.iter().filter(|entry| entry.is_step());
        let shown_steps: BTreeMap<&Setting, _> =
            shown_steps.map(|it| (&it.difference.setting, it)).collect();
        let changed = ChangedSince::find(comparison, image_at_plan);
        let was_shown = |PlanEntry { difference, harms, .. }: &PlanEntry| {
            !changed.settings.contains(&difference.setting)
                && shown_steps.get(&difference.setting).is_some_and(|shown| {
                    (&shown.difference.earlier, &shown.difference.now)
                        == (&difference.earlier, &difference.now)
                        && harms.keys().all(|harm| shown.harms.contains_key(harm))
                })
        };
        shown.code(&comparison.cluster_id, selection, code.offset) == *code
            && self.topic_harms.is_subset(&shown.topic_harms)
            && self.entries.iter().filter(|entry| entry.is_step()).all(was_shown)
            && self.topics.iter().map(|topic| &topic.topic_id).all(|id| {
                shown.chosen_topics.contains_key(id) && !changed.deleted_topics.contains(id)
            })
    }
}

/// What tells the restored value from others. A digest of a secret could be used to guess it.
fn public_identity(difference: &Difference) -> String {
    match &difference.earlier {
        Some(SettingValue::Password(credential)) => format!("{:?}", credential.salt.0),
        Some(_) if difference.setting.is_secret() => difference.earlier_offset.to_string(),
        _ => format!("{:?}", difference.earlier_text()),
    }
}
