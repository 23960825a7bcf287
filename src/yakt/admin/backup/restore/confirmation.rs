//! The confirmation code of a restore.
//!
//! It names the offset of the state for which the plan was made. The command makes that plan again from the log, and
//! accepts the code if each step that is left is a step of that plan, with the same present value. So the code is void when
//! someone else changes one of its objects, and stays valid when the restore is broken off.

use std::collections::BTreeMap;
use std::fmt::{self, Write};
use std::str::FromStr;

use super::{Difference, RestoreOutcome, RestorePlan, RestoreSelection, differences};
use crate::admin::backup::comparison::Comparison;
use yakt_core::base::ids::{Offset, base64};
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

impl Difference {
    /// Text that only the same change of the same object has. It has secrets, so it is only compared.
    fn identity(&self) -> String {
        match self {
            Self::DeletedTopic { id, .. } => base64(*id).to_string(),
            Self::Password { earlier, now } => {
                let keys = [earlier, now].map(|credential| {
                    credential.as_ref().map(|it| (&it.name, it.mechanism, &it.salt, &it.stored_key))
                });
                format!("{keys:?}")
            }
            _ => format!("{self:?}"),
        }
    }
}

impl RestorePlan {
    /// The code of this plan, which was made for the state that ends at `offset`. The log has the values of that state, so
    /// the digest needs none of them, and reveals no secret.
    pub(crate) fn code(
        &self,
        comparison: &Comparison,
        selection: &RestoreSelection,
        offset: Offset,
    ) -> PlanCode {
        let Comparison { cluster_id, earlier, .. } = comparison;
        let mut text = format!(
            "{cluster_id} {} {} {offset} {selection:?}",
            earlier.end_offset(),
            earlier.last_time()
        );
        let steps =
            self.entries.iter().filter(|entry| !matches!(entry.outcome, RestoreOutcome::Kept(_)));
        for (index, entry) in steps.enumerate() {
            if matches!(entry.outcome, RestoreOutcome::NeedsCode(_)) {
                write!(text, " {index}").ok();
            }
        }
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
        let outcomes = |plan: &Self| -> BTreeMap<String, RestoreOutcome> {
            plan.entries
                .iter()
                .map(|entry| (entry.difference.identity(), entry.outcome.clone()))
                .collect()
        };
        let current_outcomes = outcomes(self);
        let entries = differences::of_restorable_objects(comparison, image_at_plan, selection);
        let mut shown_plan = Self { entries, ..Self::default() };
        for entry in &mut shown_plan.entries {
            if let Some(refusal @ RestoreOutcome::Refused(_)) =
                current_outcomes.get(&entry.difference.identity())
            {
                entry.outcome = refusal.clone();
            }
        }
        shown_plan.judge_configs(image_at_plan, self.node_files.clone());
        let shown_outcomes = outcomes(&shown_plan);
        let was_shown = |(identity, outcome): (&String, &RestoreOutcome)| {
            matches!(
                (outcome, shown_outcomes.get(identity)),
                (RestoreOutcome::Kept(_) | RestoreOutcome::Refused(_), _)
                    | (RestoreOutcome::Restored, Some(RestoreOutcome::Restored))
                    | (_, Some(RestoreOutcome::NeedsCode(_)))
            )
        };
        shown_plan.code(comparison, selection, code.offset) == *code
            && current_outcomes.iter().all(was_shown)
    }
}
