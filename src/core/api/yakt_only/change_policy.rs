//! `yakt policy` and `/v1/policy`: requests that change the rules and the protected topics of `rules/policy`.
//!
//! The decision only stores them. The response of a command, which lists topics, is made before the decision and on another
//! thread: see [`PolicyRequest::preview`].

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::error::ResponseError;
use serde::{Deserialize, Serialize};

use super::YaktResponse;
use crate::api::check_record_count;
use crate::base::ids::ConfigResource;
use crate::base::refusal::{self, Refusal, invalid_request};
use crate::records::Record;
use crate::rules::configs::alter::TEXT_BYTES_MAX;
use crate::rules::configs::config_keys::is_policy_key;
use crate::rules::policy::guard::PolicyGuard;
use crate::rules::policy::report::{PolicyListing, PolicyReport};
use crate::rules::policy::{self, PolicyEntries, RULE_PREFIX, TopicPolicy, file, protection_key};
use crate::rules::stored_state::StoredState;
use crate::rules::{Decision, DecisionContext, ReadContext};

/// Most topics that are protected by name. A rule protects any number.
const PROTECTED_MAX: usize = 5_000;

/// A request about the topic policy.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PolicyRequest {
    /// What to do.
    pub action: PolicyAction,
    /// Whether to return the result without changing anything.
    pub is_dry_run: bool,
    /// The lists that a command wants in its response. `None`: the HTTP API sends the request, and makes its own report.
    pub listing: Option<PolicyListing>,
}

/// What a [`PolicyRequest`] does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PolicyAction {
    /// Nothing.
    Show,
    /// Replaces all rules by those of a file with this text. Topics stay protected by name.
    Replace(String),
    /// Deletes all rules. Topics stay protected by name.
    Clear,
    /// Protects these topics by name.
    Protect(Vec<String>),
    /// Ends the protection by name of these topics.
    Unprotect(Vec<String>),
    /// Sets these keys of the policy to their values in a backup, and keeps the others.
    Restore(BTreeMap<String, String>),
}

impl PolicyRequest {
    /// The request of `yakt restore`, which shows no lists.
    pub fn restore(keys: BTreeMap<String, String>) -> Self {
        let listing = Some(PolicyListing::default());
        Self { action: PolicyAction::Restore(keys), is_dry_run: false, listing }
    }

    /// Whether it changes nothing.
    pub fn is_read(&self) -> bool {
        self.is_dry_run || self.action == PolicyAction::Show
    }

    /// The report of the state after this request. It reads all topics, so it must not run in a decision.
    pub fn preview(
        &self,
        view: &ReadContext<'_>,
        listing: &PolicyListing,
    ) -> Result<PolicyReport, Refusal> {
        let image_before = view.image;
        if self.action == PolicyAction::Show {
            return Ok(PolicyReport::of(view, None, image_before, listing));
        }
        let records = self.policy_records(view)?;
        let mut image_after = image_before.clone();
        if !records.is_empty() {
            let offset = image_before.end_offset();
            let epoch = image_before.last_epoch();
            let time = image_before.last_time();
            image_after
                .apply_records(offset, epoch, time, &records, &[])
                .map_err(|_| refusal::internal())?;
        }
        Ok(PolicyReport::of(view, Some(image_before), &image_after, listing))
    }

    /// Stores the request.
    pub fn decide(&self, ctx: &DecisionContext<'_>) -> Result<Decision<()>, Refusal> {
        let records = if self.is_read() { Vec::new() } else { self.policy_records(ctx)? };
        Ok(Decision::write(records, ()))
    }

    fn policy_records(&self, view: &ReadContext<'_>) -> Result<Vec<Record>, Refusal> {
        let changes = match &self.action {
            PolicyAction::Show => BTreeMap::new(),
            PolicyAction::Replace(text) => replace_policy(view, parse_policy(text)?),
            PolicyAction::Clear => replace_policy(view, PolicyEntries::new()),
            PolicyAction::Protect(topics) => protect_topics(view, topics)?,
            PolicyAction::Unprotect(topics) => unprotect_topics(view, topics)?,
            PolicyAction::Restore(keys) => restore_policy(keys)?,
        };
        let state = StoredState::of(view.image);
        let records: Vec<_> =
            changes.into_iter().filter_map(|(key, value)| state.change(&key, value)).collect();
        check_record_count(&records)?;
        Ok(records)
    }
}

/// The new values of keys; `None` deletes the key.
type KeyChanges = BTreeMap<String, Option<String>>;

/// An empty file is refused: it is more often the result of a failed command than the wish to delete all rules.
fn parse_policy(text: &str) -> Result<PolicyEntries, Refusal> {
    // The errors of a file have their own limits, and can be longer than other refusals.
    let invalid_config_error =
        |text: String| Refusal { code: ResponseError::InvalidConfig, text: text.into() };
    let entries = file::parse(text).map_err(invalid_config_error)?;
    if entries.is_empty() {
        return Err(invalid_config_error(
            "it has no rules. To delete all rules, use yakt policy --clear or DELETE /v1/policy"
                .to_owned(),
        ));
    }
    Ok(entries)
}

fn replace_policy(view: &ReadContext<'_>, entries: PolicyEntries) -> KeyChanges {
    let deleted_keys = policy::stored_entries(view.image).into_keys().map(|key| (key, None));
    let changes = deleted_keys.chain(entries.into_iter().map(|(key, value)| (key, Some(value))));
    changes.map(|(key, value)| (format!("{RULE_PREFIX}{key}"), value)).collect()
}

fn protect_topics(view: &ReadContext<'_>, topics: &[String]) -> Result<KeyChanges, Refusal> {
    if let Some(topic) = topics.iter().find(|name| view.image.topic_by_name(name).is_none()) {
        return Err(unknown_topic_error(topic));
    }
    let protected_topics =
        policy::topics_protected_by_name(view.image).chain(topics.iter().map(String::as_str));
    if protected_topics.collect::<BTreeSet<_>>().len() > PROTECTED_MAX {
        return Err(invalid_request(format!(
            "At most {PROTECTED_MAX} topics can be protected by name: use a rule with protect=true."
        )));
    }
    Ok(topics.iter().map(|topic| (protection_key(topic), Some("true".to_owned()))).collect())
}

/// A topic that is not protected at all is not an error, so that the request can be repeated.
fn unprotect_topics(view: &ReadContext<'_>, topics: &[String]) -> Result<KeyChanges, Refusal> {
    let policy = TopicPolicy::of(view.image);
    for topic in topics.iter().filter(|topic| !policy.is_protected_by_name(topic)) {
        if view.image.topic_by_name(topic).is_none() {
            return Err(unknown_topic_error(topic));
        }
        if let Some(rule) = policy.protecting_rules(topic).next() {
            return Err(invalid_request(format!(
                "Topic {topic} is protected by rule {rule}, not by name: add it to {rule}.except in the file of rules."
            )));
        }
    }
    Ok(topics.iter().map(|topic| (protection_key(topic), None)).collect())
}

fn restore_policy(keys: &BTreeMap<String, String>) -> Result<KeyChanges, Refusal> {
    let cluster = ConfigResource::cluster();
    let is_valid = |(key, value): &(&String, &String)| {
        is_policy_key(&cluster, key) && key.len().max(value.len()) <= TEXT_BYTES_MAX
    };
    match keys.iter().find(|entry| !is_valid(entry)) {
        Some((key, _)) => Err(invalid_request(format!("{key} is not an entry of a topic policy."))),
        None => Ok(keys.iter().map(|(key, value)| (key.clone(), Some(value.clone()))).collect()),
    }
}

fn unknown_topic_error(topic: &str) -> Refusal {
    Refusal::new(ResponseError::UnknownTopicOrPartition, format!("Topic {topic} does not exist."))
}

/// The decision of one of YAKt's own requests if the rules allow it. A refusal is a response here, not an error, so that
/// the controller logs and counts its violations.
pub(super) fn enforce_policy<'a>(
    ctx: &DecisionContext<'a>,
    check: impl FnOnce(&mut PolicyGuard<'a>) -> Result<(), Refusal>,
    decision: Decision<YaktResponse>,
) -> Decision<YaktResponse> {
    let mut guard = PolicyGuard::of(ctx);
    let decision = match check(&mut guard) {
        Ok(()) => decision,
        Err(refusal) => Decision::answer(YaktResponse::refused(&refusal)),
    };
    guard.save_in(decision)
}
