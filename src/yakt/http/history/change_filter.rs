//! Filters changes by their origin, by what was changed, and by the rights of their reader.

use axum::extract::Query;
use serde::Deserialize;

use super::audit_entry::{EntryJson, api_name};
use crate::controller::{BackgroundTask, ChangeSource, RecordOrigin, change_author};
use crate::http::auth::reader_rights::ReaderRights;
use crate::http::extractors::parse_flag;
use crate::http::query_parameters::query_parameters;
use crate::http::response::HttpError;
use yakt_core::base::ids::ApiKey;
use yakt_core::describe::{ACTIONS, ChangeAuthor, ChangeDescription, is_bookkeeping, is_routine};

/// The APIs with which only brokers and controllers change metadata.
const NODE_APIS: [&str; 6] = [
    "AllocateProducerIds",
    "AlterPartition",
    "AssignReplicasToDirs",
    "BrokerHeartbeat",
    "BrokerRegistration",
    "ControllerRegistration",
];

query_parameters! {
    /// A filter for changes. Names match as a whole, by the prefix before a `*`, or by the text between two.
    #[derive(Clone, Debug, Default, PartialEq, Deserialize)]
    pub(crate) struct ChangeFilter {
        #[serde(flatten)]
        who: OriginFilter,
        #[serde(flatten)]
        what: ActionFilter,
        #[serde(skip)]
        rights: ReaderRights,
    }
}

query_parameters! {
    /// The origin of the changes.
    #[derive(Clone, Debug, Default, PartialEq, Deserialize)]
    #[serde(default)]
    struct OriginFilter {
        /// Only changes of this principal; User:a* matches a prefix, and *a* a part in any case, here and below.
        principal: Option<NamePattern> = Text,
        /// Only changes of this client id.
        client: Option<NamePattern> = Text,
        /// Only changes from this address.
        host: Option<NamePattern> = Text,
        /// Only changes by this API, like DeleteTopics; HTTP; or yakt, for commands like yakt restore.
        api: Option<NamePattern> = Text,
        /// people: only changes by users and their programs; cluster: only those by brokers and controllers.
        by: Option<String> = OneOf(&["people", "cluster"]),
    }
}

query_parameters! {
    /// What was changed.
    #[derive(Clone, Debug, Default, PartialEq, Deserialize)]
    #[serde(default)]
    pub(crate) struct ActionFilter {
        /// Only these actions, separated by commas, like topic.delete or config.
        action: Option<SelectedActions> = Text,
        /// Only changes of this topic.
        topic: Option<NamePattern> = Text,
        /// Only changes of the resource with this key.
        key: Option<NamePattern> = Text,
        /// Only entries that contain this text.
        q: Option<SearchText> = Text,
        /// true: include ISR changes and other routine changes of brokers.
        routine: Option<String> = Flag,
    }
}

// A filter is applied to each change of the log, so the following types read the text of a parameter only once.

/// The actions that a list with commas selects.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(from = "String")]
struct SelectedActions(Vec<&'static str>);

impl From<String> for SelectedActions {
    fn from(list: String) -> Self {
        let is_selected =
            |action: &&str| list.split(',').any(|selector| selects_action(selector.trim(), action));
        Self(ACTIONS.into_iter().filter(is_selected).collect())
    }
}

/// A text in lowercase.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(from = "String")]
struct SearchText(String);

impl From<String> for SearchText {
    fn from(text: String) -> Self {
        Self(text.to_lowercase())
    }
}

#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(from = "String")]
enum NamePattern {
    Whole(String),
    Prefix(String),
    /// In lowercase.
    Part(String),
}

impl From<String> for NamePattern {
    fn from(pattern: String) -> Self {
        let Some(prefix) = pattern.strip_suffix('*') else { return Self::Whole(pattern) };
        match prefix.strip_prefix('*') {
            Some(part) => Self::Part(part.to_lowercase()),
            None => Self::Prefix(prefix.to_owned()),
        }
    }
}

impl ChangeFilter {
    /// The filter of a query string, for a log that is not read over HTTP.
    pub(crate) fn from_query(query: &str) -> anyhow::Result<Self> {
        Ok(Query::try_from_uri(&format!("/?{query}").parse()?)?.0)
    }

    /// Why no change can have this value of a filter's parameter.
    pub(crate) fn unknown_value_text(name: &str, value: &str) -> Option<String> {
        match name {
            "action" => {
                let is_known =
                    |selector: &&str| ACTIONS.iter().any(|action| selects_action(selector, action));
                let unknown_selector =
                    value.split(',').map(str::trim).find(|selector| !is_known(selector))?;
                let kind = unknown_selector.split('.').next().filter(is_known);
                let mut known_actions = match kind {
                    Some(kind) => {
                        ACTIONS.into_iter().filter(|action| selects_action(kind, action)).collect()
                    }
                    None => ACTIONS
                        .iter()
                        .filter_map(|action| action.split('.').next())
                        .collect::<Vec<_>>(),
                };
                known_actions.dedup();
                Some(format!(
                    "There is no action {unknown_selector:?}. Known: {}.",
                    known_actions.join(", ")
                ))
            }
            "api" => {
                let kafka = (0..=i16::from(u8::MAX)).filter_map(|key| ApiKey::try_from(key).ok());
                let sources = kafka
                    .map(ChangeSource::Kafka)
                    .chain([ChangeSource::Http, ChangeSource::Command]);
                let pattern = Some(value.to_owned().into());
                let is_known =
                    sources.filter_map(api_name).any(|name| matches_pattern(&pattern, &name));
                (!is_known && !value.bytes().all(|byte| byte.is_ascii_digit())).then(|| {
                    format!("There is no api {value:?}. Known: Kafka's names, like DeleteTopics; HTTP; yakt.")
                })
            }
            "principal" if !value.is_empty() && !value.contains([':', '*']) => {
                Some(format!("The principal {value:?} has no type. Write User:{value}."))
            }
            _ => None,
        }
    }

    /// An error names the invalid value, or the permission that the reader lacks for this filter.
    pub(crate) fn validate(&self, rights: &ReaderRights) -> Result<(), HttpError> {
        rights.check_sees_history()?;
        if self.who != OriginFilter::default() {
            rights.check_describes_cluster()?;
        }
        self.what.validate()
    }

    /// This filter, but only for what these rights show.
    pub(crate) fn with_rights(self, rights: ReaderRights) -> Self {
        Self { rights, ..self }
    }

    pub(crate) fn rights(&self) -> &ReaderRights {
        &self.rights
    }

    /// Whether changes with this origin may match.
    pub(crate) fn matches_origin(&self, origin: &RecordOrigin) -> bool {
        let OriginFilter { principal, client, host, api: api_pattern, by } = &self.who;
        let api = api_name(origin.source);
        origin.source != ChangeSource::BackgroundTask(BackgroundTask::Idle)
            && matches_pattern(principal, &origin.principal)
            && matches_pattern(client, &origin.client_id)
            && matches_pattern(host, &origin.host)
            && matches_pattern(api_pattern, api.as_deref().unwrap_or_default())
            && !(by.as_deref() == Some("people") && is_node_api(api.as_deref()))
    }

    /// Whether this change matches, apart from the search text.
    pub(crate) fn matches_change(&self, origin: &RecordOrigin, change: &ChangeDescription) -> bool {
        self.what.matches_change(change_author(origin), change) && self.rights.sees_change(change)
    }

    /// Whether changes with this action, of any of these topics, may match. An empty name stands for no topic.
    pub(crate) fn may_match(&self, action: &str, topics: &[Box<str>]) -> bool {
        self.what.matches_action(action)
            && topics.iter().any(|topic| matches_pattern(&self.what.topic, topic))
    }

    /// The texts with which the topic and the key of each matching change begin.
    pub(crate) fn required_prefixes(&self) -> (&str, &str) {
        (required_prefix(&self.what.topic), required_prefix(&self.what.key))
    }

    /// Whether only changes of certain topics or resources match.
    pub(crate) fn selects_resource(&self) -> bool {
        self.what.topic.is_some() || self.what.key.is_some()
    }

    /// Whether the entry has the wanted kind of author, and contains the search text.
    pub(crate) fn matches_entry(&self, entry: &EntryJson) -> bool {
        match self.who.by.as_deref() {
            Some("people") if is_cluster_initiated(entry) => return false,
            Some("cluster") if !is_cluster_initiated(entry) => return false,
            _ => {}
        }
        let Some(search_text) = self.what.search_text() else { return true };
        let origin_fields = [&entry.principal, &entry.client_id, &entry.host, &entry.api];
        origin_fields.into_iter().flatten().any(|text| text.to_lowercase().contains(search_text))
            || entry.changes.iter().any(|change| contains_text(change, search_text))
    }
}

impl ActionFilter {
    /// An error names the invalid value.
    pub(crate) fn validate(&self) -> Result<(), HttpError> {
        parse_flag("routine", self.routine.clone()).map(drop)
    }

    /// Whether this change matches, including the search text.
    pub(crate) fn matches_change_and_text(&self, change: &ChangeDescription) -> bool {
        self.matches_change(ChangeAuthor::Other, change)
            && self.search_text().is_none_or(|search_text| contains_text(change, search_text))
    }

    fn search_text(&self) -> Option<&str> {
        self.q.as_ref().map(|SearchText(text)| text.as_str())
    }

    fn matches_change(&self, author: ChangeAuthor, change: &ChangeDescription) -> bool {
        self.matches_action(change.action)
            && (self.action.is_some() || self.shows_routine() || !is_bookkeeping(change, author))
            && matches_pattern(&self.key, &change.key)
            && matches_pattern(&self.topic, change.topic.as_deref().unwrap_or_default())
    }

    /// Whether changes with this action may match.
    pub(crate) fn matches_action(&self, action: &str) -> bool {
        match &self.action {
            Some(SelectedActions(actions)) => actions.contains(&action),
            None => !is_routine(action) || self.shows_routine(),
        }
    }

    fn shows_routine(&self) -> bool {
        self.routine.as_deref() == Some("true")
    }
}

/// Whether this is the action, or its first word: `topic` selects all actions on topics.
fn selects_action(selector: &str, action: &str) -> bool {
    action.strip_prefix(selector).is_some_and(|suffix| suffix.is_empty() || suffix.starts_with('.'))
}

/// Whether only brokers and controllers use this API. `None`: the controller's own work.
fn is_node_api(api: Option<&str>) -> bool {
    api.is_none_or(|api| NODE_APIS.contains(&api))
}

/// Brokers also create internal topics, with their node id as the client id.
fn is_cluster_initiated(entry: &EntryJson) -> bool {
    let is_internal = |change: &ChangeDescription| {
        change.action == "topic.create" && change.key.starts_with("__")
    };
    let has_node_id = entry.client_id.as_deref().is_some_and(|id| id.parse::<u32>().is_ok());
    is_node_api(entry.api.as_deref()) || (has_node_id && entry.changes.iter().all(is_internal))
}

/// Whether the change contains this text, which is in lowercase.
fn contains_text(change: &ChangeDescription, search_text: &str) -> bool {
    [&change.text, &change.key].into_iter().any(|text| text.to_lowercase().contains(search_text))
}

fn matches_pattern(pattern: &Option<NamePattern>, name: &str) -> bool {
    pattern.as_ref().is_none_or(|pattern| match pattern {
        NamePattern::Whole(whole_name) => name == whole_name,
        NamePattern::Prefix(prefix) => name.starts_with(prefix),
        NamePattern::Part(part) => name.to_lowercase().contains(part),
    })
}

/// The text with which all names begin that [`matches_pattern`] accepts.
fn required_prefix(pattern: &Option<NamePattern>) -> &str {
    match pattern {
        Some(NamePattern::Whole(text) | NamePattern::Prefix(text)) => text,
        Some(NamePattern::Part(_)) | None => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_parameters_are_reduced_when_they_are_read() {
        let filter = |query: &str| ChangeFilter::from_query(query).unwrap().what;
        let repeated_actions = format!("action={}+topic.delete", "acl,unknown,".repeat(2_000));
        let SelectedActions(actions) = filter(&repeated_actions).action.unwrap();
        assert_eq!(actions, ["acl.add", "acl.remove", "topic.delete"]);
        let ActionFilter { topic, key, q, .. } = filter("topic=*ORD*&key=Or*&q=ALICE");
        assert_eq!(topic, Some(NamePattern::Part("ord".to_owned())));
        assert_eq!(key, Some(NamePattern::Prefix("Or".to_owned())));
        assert_eq!(q, Some(SearchText("alice".to_owned())));
    }
}
