//! Filters changes by their origin and by what was changed.

use axum::extract::Query;
use serde::Deserialize;

use super::audit_entry::{EntryJson, api};
use crate::controller::{BackgroundTask, ChangeSource, RecordOrigin};
use crate::describe::{ACTIONS, ChangeDescription, is_routine};
use crate::http::extractors::flag;
use crate::http::openapi::Parameter;
use crate::http::response::HttpError;
use crate::ids::ApiKey;

/// The APIs with which only brokers and controllers change metadata.
const NODE_APIS: [&str; 6] = [
    "AllocateProducerIds",
    "AlterPartition",
    "AssignReplicasToDirs",
    "BrokerHeartbeat",
    "BrokerRegistration",
    "ControllerRegistration",
];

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
    by: Option<String>,
}

/// What was changed.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub(crate) struct ActionFilter {
    action: Option<String>,
    topic: Option<String>,
    key: Option<String>,
    q: Option<String>,
    routine: Option<String>,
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
    Parameter {
        name: "by",
        about: "people: only changes by users and their programs; cluster: only those by brokers and controllers.",
        kind: r#"{"type": "string", "enum": ["people", "cluster"]}"#,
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
        name: "routine",
        about: "true: include ISR changes and other routine changes of brokers.",
        kind: "boolean",
    },
    Parameter { name: "chatter", about: "Another name of routine.", kind: "boolean" },
];

impl ChangeFilter {
    /// The filter of a query string, for a log that is not read over HTTP.
    pub(crate) fn from_query(query: &str) -> anyhow::Result<Self> {
        Ok(Query::try_from_uri(&format!("/?{query}").parse()?)?.0)
    }

    /// A warning if no change can have this value of a filter's parameter.
    pub(crate) fn unknown_value(name: &str, value: &str) -> Option<String> {
        match name {
            "action" => {
                let is_known = |wanted: &&str| ACTIONS.iter().any(|action| selects(wanted, action));
                let unknown = value.split(',').map(str::trim).find(|it| !is_known(it))?;
                let kind = unknown.split('.').next().filter(is_known);
                let mut known = match kind {
                    Some(kind) => ACTIONS.into_iter().filter(|it| selects(kind, it)).collect(),
                    None => {
                        ACTIONS.iter().filter_map(|it| it.split('.').next()).collect::<Vec<_>>()
                    }
                };
                known.dedup();
                Some(format!(
                    "Unknown action {unknown:?} matches nothing. Known: {}.",
                    known.join(", ")
                ))
            }
            "api" => {
                let kafka = (0..=i16::from(u8::MAX)).filter_map(|key| ApiKey::try_from(key).ok());
                let sources = kafka
                    .map(ChangeSource::Kafka)
                    .chain([ChangeSource::Http, ChangeSource::Command]);
                let pattern = Some(value.to_owned());
                let is_known = sources.filter_map(api).any(|it| matches_pattern(&pattern, &it));
                (!is_known && !value.bytes().all(|it| it.is_ascii_digit())).then(|| {
                    format!("Unknown api {value:?} matches nothing. Known: Kafka's names, like DeleteTopics; HTTP; yakt.")
                })
            }
            "principal" if !value.is_empty() && !value.contains([':', '*']) => Some(format!(
                "The principal {value:?} has no type, and matches nothing. Write User:{value}."
            )),
            "by" if !["people", "cluster"].contains(&value) => {
                Some(format!("Unknown value by={value:?} is ignored. Known: people, cluster."))
            }
            _ => None,
        }
    }

    /// An error names the invalid value.
    pub(crate) fn check(&self) -> Result<(), HttpError> {
        self.what.check()
    }

    /// Whether changes with this origin may match.
    pub(crate) fn matches_origin(&self, origin: &RecordOrigin) -> bool {
        let OriginFilter { principal, client, host, api: wanted_api, by } = &self.who;
        let api = api(origin.source);
        origin.source != ChangeSource::BackgroundTask(BackgroundTask::Idle)
            && matches_pattern(principal, &origin.principal)
            && matches_pattern(client, &origin.client_id)
            && matches_pattern(host, &origin.host)
            && matches_pattern(wanted_api, api.as_deref().unwrap_or_default())
            && !(by.as_deref() == Some("people") && is_of_nodes(api.as_deref()))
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

    /// Whether the entry has the wanted kind of author, and contains the search text.
    pub(crate) fn finds(&self, entry: &EntryJson) -> bool {
        match self.who.by.as_deref() {
            Some("people") if is_by_cluster(entry) => return false,
            Some("cluster") if !is_by_cluster(entry) => return false,
            _ => {}
        }
        let Some(words) = self.what.search_text() else { return true };
        let who = [&entry.principal, &entry.client_id, &entry.host, &entry.api];
        who.into_iter().flatten().any(|text| text.to_lowercase().contains(&words))
            || entry.changes.iter().any(|change| contains_text(change, &words))
    }
}

impl ActionFilter {
    /// An error names the invalid value.
    pub(crate) fn check(&self) -> Result<(), HttpError> {
        flag("routine", self.routine.clone())?;
        flag("chatter", self.chatter.clone()).map(drop)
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
            Some(wanted) => wanted.split(',').any(|wanted| selects(wanted.trim(), action)),
            None => {
                !is_routine(action)
                    || self.routine.as_deref().or(self.chatter.as_deref()) == Some("true")
            }
        }
    }
}

/// Whether this is the action, or its first word: `topic` selects all actions on topics.
fn selects(wanted: &str, action: &str) -> bool {
    action.strip_prefix(wanted).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// Whether only brokers and controllers use this API. `None`: the controller's own work.
fn is_of_nodes(api: Option<&str>) -> bool {
    api.is_none_or(|api| NODE_APIS.contains(&api))
}

/// Brokers also create internal topics, with their node id as the client id.
fn is_by_cluster(entry: &EntryJson) -> bool {
    let is_internal =
        |it: &ChangeDescription| it.action == "topic.create" && it.key.starts_with("__");
    let has_node_id = entry.client_id.as_deref().is_some_and(|id| id.parse::<u32>().is_ok());
    is_of_nodes(entry.api.as_deref()) || (has_node_id && entry.changes.iter().all(is_internal))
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
