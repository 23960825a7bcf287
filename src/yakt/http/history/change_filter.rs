//! Filters changes by their origin, by what was changed, and by the rights of their reader.

use std::borrow::Cow;
use std::sync::Arc;

use axum::extract::Query;
use serde::Deserialize;

use super::audit_entry::{EntryJson, api_name};
use crate::controller::{BackgroundTask, ChangeSource, RecordOrigin, change_author};
use crate::http::auth::reader_rights::ReaderRights;
use crate::http::extractors::parse_flag;
use crate::http::query_parameters::query_parameters;
use crate::http::response::HttpError;
use yakt_core::base::ids::ApiKey;
use yakt_core::base::ids::Offset;
use yakt_core::base::text::name_pattern::NamePattern;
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
        /// Only changes of this author, as the console names it: the principal, controller, or a node like broker 101.
        author: Option<NamePattern> = Text,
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
        /// Only changes of the ACLs, quotas and passwords of this user, like alice or User:alice.
        user: Option<NamePattern> = Text,
        /// Only changes of the resource with this key.
        key: Option<NamePattern> = Text,
        /// Only entries that contain this text. An amount like 30 days or 1 GiB also finds the settings with this value.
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

/// A text that is searched in any case. It also finds what the console shows in place of a value or an origin.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(from = "String")]
pub(crate) struct SearchText {
    /// In lowercase.
    text: Arc<str>,
    /// The text as a part of the name of a setting, which can be empty, and its value: `retention.ms = 30 days`.
    setting: Option<(Arc<str>, Amount)>,
}

impl From<String> for SearchText {
    fn from(text: String) -> Self {
        let text = text.to_lowercase();
        let has_name = text.starts_with(char::is_alphabetic) && text != NO_LIMIT;
        let (name, values) =
            text.split_once([' ', '=']).filter(|_| has_name).unwrap_or(("", &*text));
        let amount = values.rsplit(['=', '→']).next().and_then(Amount::parse);
        Self { setting: amount.map(|amount| (name.into(), amount)), text: text.into() }
    }
}

impl SearchText {
    /// Whether a setting or a quota contains the text, or has the amount that it names.
    pub(crate) fn is_in_setting(&self, name: &str, value: &str) -> bool {
        self.is_in(&format!("{name} = {value}")) || self.names_amount(name, value)
    }

    pub(super) fn is_in_change(&self, change: &ChangeDescription) -> bool {
        let is_in_value = |(name, value): (&String, &Option<String>)| {
            value
                .as_deref()
                .is_some_and(|value| *value == *self.text || self.names_amount(name, value))
        };
        self.is_in(&change.text)
            || self.is_in(&change.key)
            || (change.action == "acl.add" && self.is_in(&format!("created ACL: {}", change.text)))
            || change.values.iter().any(is_in_value)
    }

    fn is_in_origin(&self, entry: &EntryJson) -> bool {
        let fields = [&entry.principal, &entry.client_id, &entry.host, &entry.api];
        let mut texts = fields.into_iter().flatten().map(String::as_str).chain(entry.because);
        texts.any(|text| self.is_in(text)) || self.is_in(&author_name(entry))
    }

    fn is_in(&self, text: &str) -> bool {
        text.to_lowercase().contains(&*self.text)
    }

    fn names_amount(&self, name: &str, value: &str) -> bool {
        self.setting.as_ref().is_some_and(|(name_part, amount)| {
            name.contains(&**name_part) && amount.is_value_of(name, value)
        })
    }
}

/// The value of a setting as `setting` in `console/format.js` writes it.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Amount {
    Millis(f64),
    Bytes(f64),
    Count(f64),
    Unlimited,
}

const NO_LIMIT: &str = "no limit";
const DURATION_UNITS: [(&str, f64); 5] =
    [("ms", 1.0), ("second", 1e3), ("minute", 60e3), ("hour", 3_600e3), ("day", 86_400e3)];
/// Each is 1,024 times the one before.
const SIZE_UNITS: [&str; 5] = ["b", "kib", "mib", "gib", "tib"];

impl Amount {
    /// `text` is in lowercase.
    fn parse(text: &str) -> Option<Self> {
        let number = |word: &str| {
            word.replace(',', "").parse::<f64>().ok().filter(|number| number.is_finite())
        };
        let words: Vec<_> = text.trim().trim_end_matches("/s").split_whitespace().collect();
        let size_power = words.last().and_then(|unit| SIZE_UNITS.iter().position(|it| it == unit));
        match (&*words, size_power) {
            ([], _) => None,
            _ if text.trim() == NO_LIMIT => Some(Self::Unlimited),
            ([count], _) => number(count).map(Self::Count),
            ([count, _], Some(power)) => {
                Some(Self::Bytes(number(count)? * 1024_f64.powi(power as i32)))
            }
            _ => {
                let millis = |pair: &[&str]| {
                    let [count, unit] = pair else { return None };
                    let is_unit =
                        |name| [Some(*unit), unit.strip_suffix('s')].contains(&Some(name));
                    let (_, unit_ms) = DURATION_UNITS.iter().find(|(name, _)| is_unit(*name))?;
                    Some(number(count)? * unit_ms)
                };
                words.chunks(2).map(millis).sum::<Option<f64>>().map(Self::Millis)
            }
        }
    }

    fn is_value_of(self, name: &str, value: &str) -> bool {
        let equals = |amount: f64| value.trim().parse() == Ok(amount);
        match self {
            Self::Millis(ms) => name.ends_with("ms") && equals(ms),
            Self::Bytes(bytes) => name.contains("byte") && equals(bytes),
            Self::Count(count) => equals(count),
            Self::Unlimited => {
                value.trim().parse() == Ok(i64::MAX) || (name.contains("retention") && equals(-1.0))
            }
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
        let OriginFilter { principal, client, host, api: api_pattern, by, .. } = &self.who;
        let api = api_name(origin.source);
        origin.source != ChangeSource::BackgroundTask(BackgroundTask::Idle)
            && matches_pattern(principal, &origin.principal)
            && matches_pattern(client, &origin.client_id)
            && matches_pattern(host, &origin.host)
            && matches_pattern(api_pattern, api.as_deref().unwrap_or_default())
            && !(by.as_deref() == Some("people") && is_node_api(api.as_deref()))
    }

    /// The visible part of the change at this offset, if that matches, apart from the search text.
    pub(crate) fn select_change<'a>(
        &self,
        origin: &RecordOrigin,
        offset: Offset,
        change: &'a ChangeDescription,
    ) -> Option<Cow<'a, ChangeDescription>> {
        let matches = |it: &ChangeDescription| self.what.matches_change(change_author(origin), it);
        // The filter is cheaper than the ACLs.
        let may_match = matches(change) || self.rights.action_of_part(change.action).is_some();
        let part = may_match.then(|| self.rights.visible_part(change, offset))??;
        (self.rights.sees_everything() || matches(&part)).then_some(part)
    }

    /// Whether changes with this action, of any of these topics, may match. An empty name stands for no topic.
    pub(crate) fn may_match(&self, action: &str, topics: &[Box<str>]) -> bool {
        self.what.may_match_action(action, &self.rights)
            && topics.iter().any(|topic| matches_pattern(&self.what.topic, topic))
    }

    /// The texts with which the topic and the key of each matching change begin. The visible part of a topic's creation
    /// can have the key of its configuration.
    pub(crate) fn required_prefixes(&self) -> (&str, &str) {
        let (key, config_prefix) = (required_prefix(&self.what.key), "topic:");
        let may_be_part = !self.rights.sees_everything()
            && (key.starts_with(config_prefix) || config_prefix.starts_with(key));
        (required_prefix(&self.what.topic), if may_be_part { "" } else { key })
    }

    /// Whether only changes of certain topics or resources match.
    pub(crate) fn selects_resource(&self) -> bool {
        self.what.topic.is_some() || self.what.key.is_some() || self.what.user.is_some()
    }

    /// The entry, if it matches. If its changes contain the search text and its origin does not, it keeps that text, so
    /// that folding leaves out only the other changes.
    pub(crate) fn select_entry(&self, mut entry: EntryJson) -> Option<EntryJson> {
        if !self.matches_entry(&entry) {
            return None;
        }
        entry.search_text = self.what.q.clone().filter(|text| !text.is_in_origin(&entry));
        Some(entry)
    }

    /// Whether the entry has the wanted author, and contains the search text.
    pub(super) fn matches_entry(&self, entry: &EntryJson) -> bool {
        match self.who.by.as_deref() {
            Some("people") if is_cluster_initiated(entry) => return false,
            Some("cluster") if !is_cluster_initiated(entry) => return false,
            _ => {}
        }
        (self.who.author.is_none() || matches_pattern(&self.who.author, &author_name(entry)))
            && self.what.q.as_ref().is_none_or(|text| {
                text.is_in_origin(entry)
                    || entry.changes.iter().any(|change| text.is_in_change(change))
            })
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
            && self.q.as_ref().is_none_or(|text| text.is_in_change(change))
    }

    fn matches_change(&self, author: ChangeAuthor, change: &ChangeDescription) -> bool {
        self.matches_action(change.action)
            && (self.action.is_some() || self.shows_routine() || !is_bookkeeping(change, author))
            && matches_pattern(&self.key, &change.key)
            && matches_pattern(&self.topic, change.topic.as_deref().unwrap_or_default())
            && self.user.as_ref().is_none_or(|pattern| {
                change.user.as_deref().is_some_and(|user| pattern.matches_user(user))
            })
    }

    /// Whether the visible part of a change with this action may match.
    pub(crate) fn may_match_action(&self, action: &str, rights: &ReaderRights) -> bool {
        self.matches_action(action)
            || rights.action_of_part(action).is_some_and(|it| self.matches_action(it))
    }

    fn matches_action(&self, action: &str) -> bool {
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

/// Who made the change, as `who` in `console/format.js` writes it.
fn author_name(entry: &EntryJson) -> String {
    let node_id = entry.client_id.as_deref().unwrap_or_default();
    match entry.api.as_deref() {
        _ if entry.because.is_some() => "controller".to_owned(),
        Some("ControllerRegistration") => format!("controller {node_id}"),
        Some(api) if NODE_APIS.contains(&api) => format!("broker {node_id}"),
        _ => entry.principal.clone().unwrap_or_default(),
    }
}

fn matches_pattern(pattern: &Option<NamePattern>, name: &str) -> bool {
    pattern.as_ref().is_none_or(|pattern| pattern.matches(name))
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
        assert_eq!(&*q.unwrap().text, "alice");
    }

    #[test]
    fn settings_are_found_as_the_console_shows_them() {
        for (text, name, value, is_found) in [
            ("Retention", "retention.ms", "1", true),
            ("cleanup.policy = compact", "cleanup.policy", "compact", true),
            ("30 days", "retention.ms", "2592000000", true),
            ("30 days", "retention.ms", "25920000000", false),
            ("30 days", "retention.bytes", "2592000000", false),
            ("1 day 12 hours", "retention.ms", "129600000", true),
            ("1,500 ms", "flush.ms", "1500", true),
            ("retention.ms = 1 hour", "retention.ms", "3600000", true),
            ("retention.ms 1 day → 1 hour", "retention.ms", "3600000", true),
            ("retention 1 hour", "segment.ms", "3600000", false),
            ("1.5 GiB", "segment.bytes", "1610612736", true),
            ("1 MiB/s", "producer_byte_rate", "1048576", true),
            ("10,000", "flush.messages", "10000", true),
            ("no limit", "retention.bytes", "-1", true),
            ("no limit", "flush.ms", "9223372036854775807", true),
            ("no limit", "compression.gzip.level", "-1", false),
            ("1 day 1 GiB", "retention.ms", "86400000", false),
        ] {
            let search_text = SearchText::from(text.to_owned());
            assert_eq!(search_text.is_in_setting(name, value), is_found, "{text}: {name}={value}");
        }
    }
}
