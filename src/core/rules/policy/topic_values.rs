//! The effective configuration of a topic, as rules compare it: its own values, and the defaults of the brokers.

use std::cell::OnceCell;
use std::slice;
use std::sync::{Arc, OnceLock};

use super::values::{
    CLEANUP_POLICY, PolicyValue, SAME_AS_RETENTION, is_throttle_key, topic_key_index,
};
use crate::rules::cached_value::CachedValue;
use crate::rules::configs::UNCLEAN_LEADER_ELECTION_ENABLE;
use crate::rules::configs::broker_values::{
    BrokerValues, BrokerValuesMark, unfenced_kafka_brokers,
};
use crate::rules::configs::config_keys::{ConfigKey, TOPIC};
use crate::rules::{DecisionContext, ReadContext};

/// The defaults that earlier decisions have looked up. A look-up visits every broker, which a request must not do.
pub(crate) type BrokerDefaultsCache = CachedValue<BrokerValuesMark, DefaultsByKey>;

/// The distinct defaults of each key, by its position in [`TOPIC`].
pub struct DefaultsByKey(Vec<OnceLock<Vec<PolicyValue>>>);

impl Default for DefaultsByKey {
    fn default() -> Self {
        Self(vec![OnceLock::new(); TOPIC.len()])
    }
}

/// The values that the brokers apply to topics that do not set a key. Each key is looked up when it is first needed.
#[derive(Clone)]
pub(super) struct TopicDefaultValues<'a> {
    view: ReadContext<'a>,
    values: Arc<DefaultsByKey>,
}

impl<'a> TopicDefaultValues<'a> {
    pub(super) fn new(view: &ReadContext<'a>) -> Self {
        Self { view: *view, values: Arc::default() }
    }

    /// Works like `new`, but shares the look-ups with other decisions.
    pub(super) fn from_cache(ctx: &DecisionContext<'a>) -> Self {
        let mark = BrokerValuesMark::of(&ctx.view);
        let values = ctx.soft_state.broker_defaults.get(mark, DefaultsByKey::default);
        Self { view: ctx.view, values }
    }

    /// A broker that has not reported its file does not count while another one has, so a restart refuses no request.
    fn look_up(&self, key: &'static ConfigKey) -> Vec<PolicyValue> {
        let brokers = BrokerValues::of(&self.view);
        // The controller holds the elections, so its own value of that key applies.
        let applying_brokers = unfenced_kafka_brokers(brokers.image)
            .filter(|_| key.name != UNCLEAN_LEADER_ELECTION_ENABLE);
        let defaults: Vec<_> = applying_brokers.map(|it| brokers.default_on(key, it.id)).collect();
        let mut texts: Vec<_> = match defaults.as_slice() {
            [] => vec![
                brokers.cluster_value(key).map(Into::into).or_else(|| brokers.local_value(key)),
            ],
            defaults if defaults.iter().all(Result::is_err) => return vec![PolicyValue::Unknown],
            _ => defaults.into_iter().flatten().collect(),
        };
        texts.sort_unstable();
        texts.dedup();
        texts.iter().flatten().map(|text| PolicyValue::new(key, text)).collect()
    }

    /// The distinct values of the key at this position in [`TOPIC`].
    fn values_at(&self, key: usize) -> &[PolicyValue] {
        self.values.0[key].get_or_init(|| self.look_up(&TOPIC[key]))
    }
}

/// The effective configuration of one topic. Keys are positions in [`TOPIC`]. Each field of each rule asks for a value, so
/// no answer allocates.
pub(super) struct TopicValues<'a> {
    overrides: Vec<(usize, PolicyValue)>,
    defaults: &'a TopicDefaultValues<'a>,
    may_have_delete_policy: OnceCell<bool>,
}

impl<'a> TopicValues<'a> {
    pub(super) fn new<'k>(
        overrides: impl IntoIterator<Item = (&'k str, &'k str)>,
        defaults: &'a TopicDefaultValues<'a>,
    ) -> Self {
        let overrides = overrides.into_iter().filter(|(name, _)| !is_throttle_key(name));
        let overrides = overrides.filter_map(|(name, text)| {
            let key = topic_key_index(name)?;
            Some((key, PolicyValue::new(&TOPIC[key], text)))
        });
        Self { overrides: overrides.collect(), defaults, may_have_delete_policy: OnceCell::new() }
    }

    /// Whether the topic does not set this key.
    pub(super) fn is_default(&self, key: usize) -> bool {
        self.overrides.iter().all(|(override_key, _)| *override_key != key)
    }

    /// The first value of this key that meets a condition, among those that the brokers apply.
    pub(super) fn find_value(
        &self,
        key: usize,
        condition: impl Fn(&PolicyValue) -> bool,
    ) -> Option<&PolicyValue> {
        self.values_at(key).iter().find_map(|value| {
            let applied_values = match TOPIC[key].name.strip_prefix("local.") {
                Some(name) if *value == PolicyValue::Number(SAME_AS_RETENTION) => {
                    self.values_by_name(name)
                }
                _ => slice::from_ref(value),
            };
            applied_values.iter().find(|value| condition(value))
        })
    }

    /// Works like `values_at`, but takes the name of the key.
    pub(super) fn values_by_name(&self, name: &str) -> &[PolicyValue] {
        topic_key_index(name).map(|key| self.values_at(key)).unwrap_or_default()
    }

    /// Whether `cleanup.policy` can include `delete`. Otherwise the retention has no effect.
    pub(super) fn may_have_delete_policy(&self) -> bool {
        let may_delete = |it: &PolicyValue| it.has_element("delete") || *it == PolicyValue::Unknown;
        *self
            .may_have_delete_policy
            .get_or_init(|| self.values_by_name(CLEANUP_POLICY).iter().any(may_delete))
    }

    /// The configured values. There are several only if the topic inherits the key, and the brokers differ.
    fn values_at(&self, key: usize) -> &[PolicyValue] {
        let own_value = self.overrides.iter().find(|(override_key, _)| *override_key == key);
        own_value.map_or_else(|| self.defaults.values_at(key), |(_, value)| slice::from_ref(value))
    }
}
