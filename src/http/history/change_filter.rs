//! Filters changes by their origin and by what was changed.

use serde::Deserialize;

use super::audit_entry::{EntryJson, api};
use crate::controller::{BackgroundTask, ChangeSource, RecordOrigin};
use crate::describe::{ChangeDescription, is_routine};
use crate::http::openapi::Parameter;
use crate::http::response::HttpError;

/// A filter for changes. Names match as a whole, by the prefix before a `*`, or by the text between two.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
pub(crate) struct ChangeFilter {
    #[serde(flatten)]
    who: OriginFilter,
    #[serde(flatten)]
    what: ActionFilter,
}

/// The origin of the changes.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
struct OriginFilter {
    principal: Option<String>,
    client: Option<String>,
    host: Option<String>,
    api: Option<String>,
}

/// What was changed.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub(crate) struct ActionFilter {
    action: Option<String>,
    topic: Option<String>,
    key: Option<String>,
    q: Option<String>,
    chatter: Option<String>,
}

/// The parameters of a [`ChangeFilter`] that select origins.
pub(crate) const WHO: &[Parameter] = &[
    Parameter {
        name: "principal",
        about: "Only changes of this principal; User:a* matches a prefix, and *a* a part in any case, here and below.",
        kind: "string",
    },
    Parameter { name: "client", about: "Only changes of this client id.", kind: "string" },
    Parameter { name: "host", about: "Only changes from this address.", kind: "string" },
    Parameter {
        name: "api",
        about: "Only changes by this API, like DeleteTopics; HTTP; or yakt, for commands like \
                yakt restore.",
        kind: "string",
    },
];

/// The parameters of an [`ActionFilter`].
pub(crate) const WHAT: &[Parameter] = &[
    Parameter {
        name: "action",
        about: "Only these actions, separated by commas, like topic.delete or config.",
        kind: "string",
    },
    Parameter { name: "topic", about: "Only changes of this topic.", kind: "string" },
    Parameter { name: "key", about: "Only changes of the resource with this key.", kind: "string" },
    Parameter { name: "q", about: "Only entries that contain this text.", kind: "string" },
    Parameter {
        name: "chatter",
        about: "true: include ISR changes and other routine changes of brokers.",
        kind: "boolean",
    },
];

impl ChangeFilter {
    /// An error names the invalid value.
    pub(crate) fn check(&self) -> Result<(), HttpError> {
        self.what.check()
    }

    /// Whether changes with this origin may match.
    pub(crate) fn matches_origin(&self, origin: &RecordOrigin) -> bool {
        let OriginFilter { principal, client, host, api: by } = &self.who;
        origin.source != ChangeSource::BackgroundTask(BackgroundTask::Idle)
            && matches_pattern(principal, &origin.principal)
            && matches_pattern(client, &origin.client_id)
            && matches_pattern(host, &origin.host)
            && matches_pattern(by, &api(origin.source).unwrap_or_default())
    }

    /// Whether this change matches, apart from the search text.
    pub(crate) fn takes(&self, change: &ChangeDescription) -> bool {
        self.what.takes(change)
    }

    /// Whether changes with this action, of any of these topics, may match. An empty name stands for no topic.
    pub(crate) fn may_take(&self, action: &str, topics: &[Box<str>]) -> bool {
        self.what.takes_action(action)
            && topics.iter().any(|it| matches_pattern(&self.what.topic, it))
    }

    /// Whether only changes of certain topics or resources match.
    pub(crate) fn selects_resource(&self) -> bool {
        self.what.topic.is_some() || self.what.key.is_some()
    }

    /// Whether the entry contains the search text.
    pub(crate) fn finds(&self, entry: &EntryJson) -> bool {
        let Some(words) = self.what.search_text() else { return true };
        let who = [&entry.principal, &entry.client_id, &entry.host, &entry.api];
        who.into_iter().flatten().any(|text| text.to_lowercase().contains(&words))
            || entry.changes.iter().any(|change| contains_text(change, &words))
    }
}

impl ActionFilter {
    /// An error names the invalid value.
    pub(crate) fn check(&self) -> Result<(), HttpError> {
        match self.chatter.as_deref() {
            None | Some("true" | "false") => Ok(()),
            Some(_) => Err(HttpError::bad("chatter must be true or false.")),
        }
    }

    /// Whether this change matches, including the search text.
    pub(crate) fn finds(&self, change: &ChangeDescription) -> bool {
        self.takes(change) && self.search_text().is_none_or(|words| contains_text(change, &words))
    }

    fn search_text(&self) -> Option<String> {
        self.q.as_ref().map(|words| words.to_lowercase())
    }

    fn takes(&self, change: &ChangeDescription) -> bool {
        self.takes_action(change.action)
            && matches_pattern(&self.key, &change.key)
            && matches_pattern(&self.topic, change.topic.as_deref().unwrap_or_default())
    }

    /// Whether changes with this action may match.
    pub(crate) fn takes_action(&self, action: &str) -> bool {
        match &self.action {
            // `topic` selects all actions on topics.
            Some(wanted) => wanted.split(',').map(str::trim).any(|wanted| {
                let rest = action.strip_prefix(wanted);
                rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
            }),
            None => !is_routine(action) || self.chatter.as_deref() == Some("true"),
        }
    }
}

/// Whether the change contains this text, which is in lowercase.
fn contains_text(change: &ChangeDescription, words: &str) -> bool {
    [&change.text, &change.key].into_iter().any(|text| text.to_lowercase().contains(words))
}

fn matches_pattern(wanted: &Option<String>, name: &str) -> bool {
    wanted.as_deref().is_none_or(|wanted| match wanted.strip_suffix('*') {
        Some(beginning) => match beginning.strip_prefix('*') {
            Some(part) => name.to_lowercase().contains(&part.to_lowercase()),
            None => name.starts_with(beginning),
        },
        None => name == wanted,
    })
}
