//! What the operator has chosen to undo. A change is chosen if it passes all filters, as in `yakt tail`.

use super::{ChosenRequests, Difference, Setting};
use yakt_core::base::text::name_pattern::NamePattern;

#[derive(Clone, Debug, Default)]
pub(crate) struct RestoreSelection {
    /// The changes that filters of the history have chosen. `None`: all changes since the earlier state.
    pub requests: Option<ChosenRequests>,
    /// The objects of any of these topics. Empty: all objects.
    pub topics: Vec<NamePattern>,
    /// The objects of any of these users. Empty: all objects.
    pub users: Vec<NamePattern>,
    /// The objects with this key in the history.
    pub key: Option<NamePattern>,
    pub kinds: ObjectKindOptions,
    /// Restore topics without records, even if a broker may still have some.
    pub is_empty_accepted: bool,
}

/// The options for kinds of objects. Without any, all kinds are chosen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ObjectKindOptions {
    /// Deleted topics.
    pub topics: bool,
    /// Deleted ACLs.
    pub acls: bool,
    /// Deleted and added ACLs.
    pub remove_acls: bool,
    /// Configurations, and the rules for topics.
    pub configs: bool,
    /// Passwords and quotas.
    pub users: bool,
}

impl ObjectKindOptions {
    pub(crate) fn has_all(self) -> bool {
        self == Self::default()
    }
}

impl RestoreSelection {
    /// Whether a filter chooses more narrowly than a moment does. Objects that were created since can then be chosen.
    pub(super) fn names_changes(&self) -> bool {
        self.requests.is_some() || !self.users.is_empty() || self.key.is_some()
    }

    /// Whether the filters for objects choose this difference.
    pub(super) fn includes(&self, difference: &Difference) -> bool {
        let setting = &difference.setting;
        // Quotas and passwords have no topic, so `--users` adds them to the objects of the named topics.
        let is_added_kind =
            self.kinds.users && matches!(setting, Setting::Quota(..) | Setting::Password(..));
        let is_of_user = |pattern: &NamePattern| {
            setting.user().is_some_and(|principal| pattern.matches_user(&principal))
        };
        (is_added_kind || self.has_topic(setting.topic().unwrap_or_default()))
            && (self.users.is_empty() || self.users.iter().any(is_of_user))
            && self.key.as_ref().is_none_or(|key| key.matches(&difference.history_key()))
    }

    /// Whether the filters for objects choose a change of no user, with this topic and this key in the history.
    pub(super) fn includes_object(&self, topic: Option<&str>, key: &str) -> bool {
        self.has_topic(topic.unwrap_or_default())
            && self.users.is_empty()
            && self.key.as_ref().is_none_or(|pattern| pattern.matches(key))
    }

    pub(super) fn has_topic(&self, name: &str) -> bool {
        self.topics.is_empty() || self.topics.iter().any(|pattern| pattern.matches(name))
    }

    /// The topics that are named without a pattern.
    pub(crate) fn topic_names(&self) -> impl Iterator<Item = &String> {
        self.topics.iter().filter_map(|pattern| match pattern {
            NamePattern::Whole(name) => Some(name),
            NamePattern::Prefix(_) | NamePattern::Part(_) => None,
        })
    }

    pub(super) fn restores_topics(&self) -> bool {
        self.kinds.has_all() || self.kinds.topics || !self.topics.is_empty()
    }

    /// The option that is missing to choose this kind of difference.
    pub(super) fn missing_option(&self, difference: &Difference) -> Option<&'static str> {
        let ObjectKindOptions { acls, remove_acls, configs, users, .. } = self.kinds;
        let (is_set, option) = match difference.setting {
            Setting::Config(..) | Setting::Policy(_) => (configs, "--configs"),
            Setting::Quota(..) | Setting::Password(..) => (users, "--users"),
            Setting::Acl(_) if difference.earlier.is_some() || self.names_changes() => {
                (acls || remove_acls, "--acls")
            }
            Setting::Acl(_) => (remove_acls, "--remove-acls"),
        };
        (!is_set && !self.kinds.has_all()).then_some(option)
    }
}
