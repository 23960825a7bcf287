//! Orders the changes of configurations, so that no state in between loses a record that both ends keep.
//!
//! A topic's values come from its own keys, from those of each broker, and from the defaults of all brokers. These
//! change in separate requests, brokers act on each state, and a restore can break off in any of them. So a request
//! is sent only if the state after it loses no more than the state before it and the target together. A topic also
//! waits until its brokers apply the defaults on which its new value depends. What never gets its turn is left.

use std::collections::{BTreeMap, BTreeSet};

use super::{ConfigSteps, KeySteps, with_config_steps};
use yakt_core::base::ids::{BrokerId, ConfigKind, ConfigResource};
use yakt_core::image::Image;
use yakt_core::rules::configs::applied_configs::stored_value;
use yakt_core::rules::configs::config_keys::broker_key_behind;
use yakt_core::rules::policy::record_loss::{
    ConfigState, InheritedValues, NodeFiles, coupled_keys, loses_more_than_both,
    record_keeping_key, replica_brokers,
};

/// The keys that each broker is seen not to apply, or has not confirmed.
pub(super) type UnconfirmedKeys = BTreeMap<BrokerId, BTreeSet<String>>;

/// The resources of one layer are independent: a replica gets its values from at most one of them.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Layer {
    TopicsAndGroups,
    SingleBrokers,
    AllBrokers,
}

impl Layer {
    fn of(resource: &ConfigResource) -> Self {
        match resource.kind {
            ConfigKind::Broker if resource.name.is_empty() => Self::AllBrokers,
            ConfigKind::Broker => Self::SingleBrokers,
            _ => Self::TopicsAndGroups,
        }
    }
}

/// An image with what its brokers pass on to topics.
struct StoredConfigs {
    image: Image,
    inherited: InheritedValues,
}

impl StoredConfigs {
    fn state(&self) -> ConfigState<'_> {
        ConfigState { topics: &self.image, inherited: &self.inherited }
    }
}

/// The steps that are still to be sent.
pub(super) struct ConfigOrder<'a> {
    pending: ConfigSteps,
    stored: StoredConfigs,
    target: StoredConfigs,
    files: &'a NodeFiles,
    /// The brokers of each topic that the steps can affect.
    topic_brokers: BTreeMap<String, BTreeSet<BrokerId>>,
    pub(super) unconfirmed: UnconfirmedKeys,
}

impl<'a> ConfigOrder<'a> {
    /// `wanted` has the `steps`, and those that are left.
    pub(super) fn new(
        image: &Image,
        steps: ConfigSteps,
        wanted: &ConfigSteps,
        files: &'a NodeFiles,
        unconfirmed: UnconfirmedKeys,
    ) -> Self {
        let changes_defaults = steps.iter().any(|(resource, values)| {
            resource.kind == ConfigKind::Broker && keeps_records(resource, values)
        });
        let topics = image.topics().filter(|topic| {
            changes_defaults || steps.contains_key(&ConfigResource::topic(topic.name()))
        });
        let topic_brokers = topics.map(|it| (it.name().to_owned(), replica_brokers(it))).collect();
        let stored =
            StoredConfigs { image: image.clone(), inherited: InheritedValues::of(image, files) };
        let image = with_config_steps(image, wanted);
        let target = StoredConfigs { inherited: stored.inherited.under(&image, files), image };
        Self { pending: steps, stored, target, files, topic_brokers, unconfirmed }
    }

    /// The state after the steps that were written.
    pub(super) fn stored_image(&self) -> &Image {
        &self.stored.image
    }

    /// The steps that can be sent now, in any order; `None` if there are none. Each call takes at least one step.
    ///
    /// The keys of a resource stay together if they can, because some are valid only together.
    pub(super) fn take_round(&mut self) -> Option<ConfigSteps> {
        let layers = [Layer::TopicsAndGroups, Layer::SingleBrokers, Layer::AllBrokers];
        let attempts =
            [false, true].into_iter().flat_map(|may_split| layers.map(|it| (it, may_split)));
        let mut rounds = attempts.map(|(layer, may_split)| {
            let resources =
                self.pending.iter().filter(|(resource, _)| Layer::of(resource) == layer);
            ConfigSteps::from_iter(resources.filter_map(|(resource, values)| {
                Some((resource.clone(), self.safe_part(resource, values, may_split)?))
            }))
        });
        let round = rounds.find(|round| !round.is_empty())?;
        self.pending.retain(|resource, values| {
            values.retain(|key, _| round.get(resource).is_none_or(|it| !it.contains_key(key)));
            !values.is_empty()
        });
        Some(round)
    }

    pub(super) fn note_written(&mut self, steps: &ConfigSteps) {
        let image = with_config_steps(&self.stored.image, steps);
        self.stored =
            StoredConfigs { inherited: self.stored.inherited.under(&image, self.files), image };
    }

    /// Why this step has not been sent, if that is so.
    pub(super) fn wait_reason(&self, resource: &ConfigResource, key: &str) -> Option<String> {
        let value = self.pending.get(resource)?.get(key)?;
        Some(match self.awaited_default(resource, key, value.is_none()) {
            Some((BrokerId(id), default)) => format!(
                "the new value depends on {default}, and broker {id} is not known to apply the right one"
            ),
            None => "without the other chosen keys, it would delete records that are kept before and after all of them"
                .to_owned(),
        })
    }

    fn safe_part(
        &self,
        resource: &ConfigResource,
        values: &KeySteps,
        may_split: bool,
    ) -> Option<KeySteps> {
        let mut ready = values.clone();
        ready.retain(|key, value| self.awaited_default(resource, key, value.is_none()).is_none());
        if ready.is_empty() || (ready.len() < values.len() && !may_split) {
            return None;
        }
        if self.is_safe(resource, &ready) {
            return Some(ready);
        }
        let single_keys = ready.into_iter().map(|step| KeySteps::from([step]));
        single_keys.filter(|_| may_split).find(|part| self.is_safe(resource, part))
    }

    /// A broker of this topic, and a key of brokers that must have its final value there before this key changes.
    fn awaited_default(
        &self,
        resource: &ConfigResource,
        key: &str,
        is_removed: bool,
    ) -> Option<(BrokerId, &'static str)> {
        let brokers = self
            .topic_brokers
            .get(&resource.name)
            .filter(|_| resource.kind == ConfigKind::Topic)?;
        let own_default = broker_key_behind(key).filter(|_| is_removed);
        let is_inherited = |name: &&str| {
            [&self.stored, &self.target]
                .iter()
                .any(|it| it.image.config_value(resource, name).is_none())
        };
        // `is_safe` orders the coupled keys, but it knows only their stored values.
        let coupled_defaults = coupled_keys(key).filter(is_inherited).filter_map(broker_key_behind);
        own_default.into_iter().chain(coupled_defaults).find_map(|default| {
            let is_awaited = |id: &&BrokerId| {
                let [stored, target] = [&self.stored, &self.target].map(|it| &it.image);
                self.unconfirmed.get(*id).is_some_and(|keys| keys.contains(default))
                    || (own_default == Some(default)
                        && stored_value(stored, **id, default)
                            != stored_value(target, **id, default))
            };
            Some((*brokers.iter().find(is_awaited)?, default))
        })
    }

    fn is_safe(&self, resource: &ConfigResource, values: &KeySteps) -> bool {
        if !keeps_records(resource, values) {
            return true;
        }
        let image = with_config_steps(&self.stored.image, [(resource, values)]);
        let references = [self.stored.state(), self.target.state()];
        if resource.kind == ConfigKind::Topic {
            let state = ConfigState { topics: &image, inherited: &self.stored.inherited };
            let brokers = self.topic_brokers.get(&resource.name).into_iter().flatten().copied();
            return !loses_more_than_both(&resource.name, brokers, state, references);
        }
        let inherited = self.stored.inherited.under(&image, self.files);
        let state = ConfigState { topics: &image, inherited: &inherited };
        // The keys of the active controller apply to all topics.
        let only_broker =
            resource.name.parse().map(BrokerId).ok().filter(|id| *id != self.files.controller);
        self.topic_brokers.iter().all(|(topic, brokers)| match only_broker {
            Some(id) => {
                !brokers.contains(&id) || !loses_more_than_both(topic, [id], state, references)
            }
            None => !loses_more_than_both(topic, brokers.iter().copied(), state, references),
        })
    }
}

fn keeps_records(resource: &ConfigResource, values: &KeySteps) -> bool {
    values.keys().any(|key| record_keeping_key(resource.kind, key).is_some())
}
