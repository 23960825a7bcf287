//! What stood there before a configuration or a quota was changed. The log has new values only, so the states before
//! the changes are built.

use anyhow::Result;

use super::audit_entry::EntryJson;
use super::committed_log::CommittedLog;
use super::state_at::{PastStates, replay};
use crate::api::describe_configs::effective_layers;
use crate::describe::ChangeDescription;
use crate::describe::resource_name_format::{parse_config_key, quota_key};
use crate::feed::PublishedState;
use crate::ids::{ConfigKind, ConfigResource};
use crate::image::Image;
use crate::rules::config_keys::{self, BROKER, TOPIC, is_secret};
use crate::rules::{Caller, ReadContext};
use crate::settings::Settings;
use crate::time_and_random::{Clock, RandomSource};

/// After this time the remaining entries stay without previous values.
const LOOKUP_TIMEOUT_MS: i64 = 2_000;

/// What the states before the changes are read with.
pub(super) struct PreviousValues<'a> {
    pub(super) states: &'a PastStates,
    pub(super) log: &'a CommittedLog,
    pub(super) clock: &'a dyn Clock,
    pub(super) settings: &'a Settings,
    pub(super) now: &'a PublishedState,
}

impl PreviousValues<'_> {
    /// Adds them to all entries that this node still has a state for. Blocks.
    pub(super) fn add_to(&self, entries: &mut [EntryJson]) -> Result<()> {
        let oldest = self.log.oldest_state();
        let has_values = |it: &ChangeDescription| {
            it.action.starts_with("config.") || it.action.starts_with("quota.")
        };
        let is_wanted =
            |it: &&mut EntryJson| it.offset >= oldest && it.changes.iter().any(has_values);
        let mut wanted: Vec<&mut EntryJson> = entries.iter_mut().filter(is_wanted).collect();
        wanted.sort_by_key(|entry| entry.offset);
        let Some(first) = wanted.first() else { return Ok(()) };
        let begun = self.clock.ticks();
        let Some(past) = self.states.make(self.log, first.offset, self.clock)? else {
            return Ok(());
        };
        let mut image = past.image;
        for entry in wanted {
            let is_there;
            (image, is_there) = replay(self.log, image, entry.offset, self.clock)?;
            if !is_there || self.clock.ticks().ms_since(begun) > LOOKUP_TIMEOUT_MS {
                break;
            }
            for change in &mut entry.changes {
                self.add(image.visible(), change);
            }
        }
        Ok(())
    }

    fn add(&self, before: &Image, change: &mut ChangeDescription) {
        let names: Vec<String> = change.values.keys().cloned().collect();
        if change.action.starts_with("quota.") {
            let mut quotas = before.quotas();
            let Some((_, quotas)) = quotas.find(|(of, _)| quota_key(of) == change.key) else {
                return;
            };
            let were = names.into_iter().filter_map(|name| {
                let value = quotas.get(&name)?.to_string();
                Some((name, Some(value)))
            });
            change.before.extend(were);
            return;
        }
        let is_config = change.action.starts_with("config.");
        let Some(resource) = parse_config_key(&change.key).filter(|_| is_config) else { return };
        for name in names {
            let value = before.config_value(&resource, &name);
            if value.is_none() || change.action == "config.unset" {
                let default = self.default(before, &resource, &name);
                change.defaults.extend(default.map(|default| (name.clone(), default)));
            }
            if let Some(value) = value {
                let value = (!is_secret(resource.kind, &name)).then(|| value.to_owned());
                change.before.insert(name, value);
            }
        }
    }

    /// The value that applies where the resource sets none.
    fn default(&self, image: &Image, resource: &ConfigResource, name: &str) -> Option<String> {
        if is_secret(resource.kind, name) {
            return None;
        }
        let caller = Caller::internal();
        let quorum = &self.now.quorum;
        let random = RandomSource::from_entropy;
        let settings = self.settings;
        let view = ReadContext { image, quorum, caller: &caller, settings, version: 0, random };
        let default = |table| config_keys::find(table, name)?.default.map(str::to_owned);
        match resource.kind {
            ConfigKind::Topic => {
                let key = config_keys::find(TOPIC, name)?;
                effective_layers(&view).resolve(key).value.map(|value| value.into_owned())
            }
            ConfigKind::Broker if !resource.name.is_empty() => {
                let for_all = image.config_value(&ConfigResource::cluster(), name);
                for_all.map(str::to_owned).or_else(|| default(BROKER))
            }
            kind => default(config_keys::of(kind)),
        }
    }
}
