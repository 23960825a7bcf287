//! A remedy as a value: an action, its targets, and what it can lose. Its text and its command are made from that.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::remedy_actions::{ActionRisk, RemedyAction};
use crate::base::ids::BrokerId;
use crate::base::text::escaping::escape_line;
use crate::base::text::phrases::first_ids;

#[derive(Clone, Debug)]
pub(super) struct Remedy {
    action: RemedyAction,
    targets: Vec<BrokerId>,
    /// Takes the place of `{detail}` in the texts of the action.
    detail: String,
    /// The command of an action whose text has none of its own.
    reported_command: Option<String>,
    /// Whether the evidence makes an action a fallback that is otherwise none.
    is_last_resort: bool,
}

/// What to do about a problem.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct AdvisedRemedy {
    /// The name of the problem.
    pub problem: String,
    /// The stable name of the action, such as `start_brokers`.
    pub action: String,
    /// The node ids that it concerns; empty if it concerns the cluster, or if they are unknown.
    pub targets: Vec<i32>,
    /// The action in sentences, with its condition and what it can lose.
    pub text: String,
    /// Its first command, if it has one. Words in capitals are placeholders.
    pub command: Option<String>,
    /// Whether it applies only under the condition in its text, after the other remedies.
    pub is_fallback: bool,
    /// What it can lose; null if it loses nothing.
    pub can_lose: Option<String>,
    /// Whether it gives a user further rights.
    pub grants_rights: bool,
}

impl RemedyAction {
    /// The remedy for these nodes; `None` without any.
    pub(super) fn at(self, targets: impl IntoIterator<Item = BrokerId>) -> Option<Remedy> {
        let targets: Vec<_> = targets.into_iter().collect();
        (!targets.is_empty()).then(|| Remedy { targets, ..self.into() })
    }

    /// Works like `at`, but with a detail for its texts, which can quote a client.
    pub(super) fn with_detail(
        self,
        targets: impl IntoIterator<Item = BrokerId>,
        detail: &str,
    ) -> Remedy {
        let detail = escape_line(detail).into_owned();
        Remedy { targets: targets.into_iter().collect(), detail, ..self.into() }
    }
}

impl From<RemedyAction> for Remedy {
    fn from(action: RemedyAction) -> Self {
        Self {
            action,
            targets: Vec::new(),
            detail: String::new(),
            reported_command: None,
            is_last_resort: false,
        }
    }
}

impl From<RemedyAction> for Option<Remedy> {
    fn from(action: RemedyAction) -> Self {
        Some(action.into())
    }
}

impl Remedy {
    pub(super) fn last_resort_if(self, is_last_resort: bool) -> Self {
        Self { is_last_resort, ..self }
    }

    pub(super) fn with_command(self, command: Option<&String>) -> Self {
        Self { reported_command: command.map(|it| escape_line(it).into_owned()), ..self }
    }

    pub(super) fn to_advice(&self, problem: &str) -> AdvisedRemedy {
        self.to_advice_with_text(problem, self.action.row().text)
    }

    pub(super) fn to_advice_with_text(&self, problem: &str, template: &str) -> AdvisedRemedy {
        let row = self.action.row();
        let quoted_command = format!("`{}`", row.command.unwrap_or_default());
        let mut text = self.fill(&template.replace("{command}", &quoted_command));
        let loss = match row.risk {
            ActionRisk::MovesLeaders => Some("records that were written with acks=1"),
            ActionRisk::Loses(loss) => Some(loss),
            _ => None,
        };
        if self.is_last_resort {
            text += " Do this only if you cannot repair the cause.";
        }
        text.extend(loss.map(|loss| format!(" That can lose {loss}.")));
        AdvisedRemedy {
            problem: problem.to_owned(),
            action: row.name.to_owned(),
            targets: self.targets.iter().map(|id| id.0).collect(),
            text,
            command: row
                .command
                .map(|command| self.fill(command))
                .or_else(|| self.reported_command.clone()),
            is_fallback: self.is_last_resort
                || matches!(row.risk, ActionRisk::Fallback | ActionRisk::Loses(_)),
            can_lose: loss.map(str::to_owned),
            grants_rights: row.risk == ActionRisk::GrantsRights,
        }
    }

    fn fill(&self, template: &str) -> String {
        fill_template(template, &self.targets).replace("{detail}", &self.detail)
    }
}

/// `{broker}`, `{controller}` and their capitalized forms name these nodes, and `{id}` the only one. `{is|are}` is the form for
/// one node or for several.
pub(super) fn fill_template(template: &str, ids: &[BrokerId]) -> String {
    let fill = |(index, part): (usize, &str)| match (part, part.split_once('|'), ids) {
        _ if index % 2 == 0 => part.to_owned(),
        (_, Some((singular, _)), [_]) => singular.to_owned(),
        (_, Some((_, plural)), _) => plural.to_owned(),
        ("detail", ..) => "{detail}".to_owned(),
        ("id", _, [id]) => id.0.to_string(),
        ("id", ..) => "ID".to_owned(),
        (noun, _, []) => format!("the {noun}s"),
        (noun, _, [id]) => format!("{noun} {}", id.0),
        (noun, ..) => format!("{noun}s {}", first_ids(ids.iter().copied())),
    };
    template.split(['{', '}']).enumerate().map(fill).collect()
}

/// A sentence about these nodes; `None` without any.
pub(super) fn sentence_about(
    template: &str,
    ids: impl IntoIterator<Item = BrokerId>,
) -> Option<String> {
    let ids: Vec<_> = ids.into_iter().collect();
    (!ids.is_empty()).then(|| fill_template(template, &ids))
}
