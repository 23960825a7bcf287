//! Validates, writes and verifies the configurations of a plan.
//!
//! Only a broker validates the keys of brokers, so they go through one, as with Kafka's tools. If none answers, the
//! defaults of topics are written at the controller, because a short retention must not outlast an outage.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::IncrementalAlterConfigsRequest;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};

use super::brokers::{BrokerConfigClients, concurrently, gets_values};
use super::order::{ConfigOrder, UnconfirmedKeys};
use super::requests::{error_text, split_by_size, str_bytes};
use super::{ConfigSteps, KeySteps, RestoreOutcome, RestorePlan, Setting, config_steps_of};
use crate::admin::backup::comparison::Comparison;
use crate::client::bootstrap_controllers::BootstrapControllers;
use crate::client::kafka_client::KafkaClient;
use yakt_core::base::ids::{BrokerId, ConfigKind, ConfigResource};
use yakt_core::base::text::phrases::nodes_text;
use yakt_core::image::Image;
use yakt_core::rules::configs::applied_configs::KeyCheck;
use yakt_core::rules::configs::config_keys::topic_default_keys;
use yakt_core::rules::policy::record_loss::{NodeFiles, coupled_keys};

/// A value counts as one more entry of a request for this many bytes, which limits its size.
const BYTES_PER_ENTRY: usize = 1_024;
/// The operations of IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;

/// These validation errors do not depend on the user. The plan ignores other errors, so that a user without
/// AlterConfigs can see it. The write then reports them.
const REFUSALS: [ResponseError; 4] = [
    ResponseError::PolicyViolation,
    ResponseError::InvalidConfig,
    ResponseError::InvalidRequest,
    ResponseError::BrokerIdNotRegistered,
];

/// The error code and the message for each resource that was not changed.
type ConfigErrors = BTreeMap<ConfigResource, (ResponseError, String)>;
/// Why each key is left.
type KeyReasons = BTreeMap<Setting, String>;

impl RestorePlan {
    /// Leaves the configurations that are refused, that no broker can judge, or that have no safe place in the order.
    pub(crate) async fn validate_configs(
        &mut self,
        controllers: &BootstrapControllers,
        brokers: &mut BrokerConfigClients,
        comparison: &Comparison,
        node_files: NodeFiles,
    ) -> Result<()> {
        self.node_files = node_files;
        let steps = self.config_steps();
        if !self.chosen_broker_keys.is_empty() || steps.iter().any(concerns_brokers) {
            brokers.ask_all(&comparison.current).await;
        }
        self.leave_keys_without_broker(brokers);
        let (of_brokers, others) = split_by_route(self.config_steps(), brokers);
        let mut reasons = KeyReasons::new();
        if !others.is_empty() {
            let mut client = controllers.connect_to_any().await?;
            reasons = find_refused_keys(&mut client, others, "the controller").await?;
        }
        // The files of brokers differ, so each one judges the keys that it gets.
        let judges = brokers.reachable_for("").filter_map(|id| {
            let steps = of_brokers.iter().filter(|(resource, _)| gets_values(id, &resource.name));
            let steps: ConfigSteps =
                steps.map(|(it, values)| (it.clone(), values.clone())).collect();
            (!steps.is_empty()).then_some((id, steps))
        });
        let refusals = concurrently(judges, async |(id, steps): (BrokerId, ConfigSteps)| {
            find_refused_keys(&mut brokers.connect(id).await?, steps, &format!("broker {}", id.0))
                .await
        });
        for refused_keys in refusals.await {
            reasons.extend(refused_keys?);
        }
        self.leave_steps(|step| reasons.remove(&step.setting));
        self.leave_unordered_steps(comparison, brokers);
        self.unapplied = unapplied_texts(brokers, &comparison.current, &self.chosen_broker_keys);
        Ok(())
    }

    fn leave_keys_without_broker(&mut self, brokers: &BrokerConfigClients) {
        self.leave_steps(|step| {
            let Setting::Config(resource, key) = &step.setting else { return None };
            let needs_broker =
                resource.kind == ConfigKind::Broker && topic_default_keys().all(|it| it != key);
            if !needs_broker || brokers.reachable_for(&resource.name).next().is_some() {
                return None;
            }
            let mut answers =
                brokers.answers.iter().filter(|(id, _)| gets_values(**id, &resource.name));
            let cause = answers
                .find_map(|(id, it)| Some(format!(" (broker {}: {})", id.0, it.as_ref().err()?)));
            Some(format!(
                "only a broker can judge this key, and none answers{}",
                cause.unwrap_or_default()
            ))
        });
    }

    /// Tries the order without requests. A step that is left changes the target, so this is repeated. Each round leaves
    /// a step, or is the last one.
    pub(super) fn leave_unordered_steps(
        &mut self,
        comparison: &Comparison,
        brokers: &BrokerConfigClients,
    ) {
        let chosen =
            self.entries.iter().filter(|it| !matches!(it.outcome, RestoreOutcome::NotChosen(_)));
        let mut wanted = config_steps_of(chosen.map(|entry| &entry.difference));
        while !self.config_steps().is_empty() {
            let (steps, files) = (self.config_steps(), self.node_files.clone());
            let unconfirmed = unconfirmed_keys(brokers, comparison);
            let mut order =
                ConfigOrder::new(&comparison.current, steps.clone(), &wanted, &files, unconfirmed);
            while let Some(round) = order.take_round() {
                order.note_written(&round);
                // A broker that has accepted a change applies all of its stored keys.
                for (id, keys) in keys_by_broker(brokers, &round) {
                    let unconfirmed = order.unconfirmed.entry(id).or_default();
                    match brokers.answers[&id] {
                        Ok(_) => unconfirmed.clear(),
                        Err(_) => unconfirmed.extend(keys),
                    }
                }
            }
            self.leave_waiting_steps(&order);
            if wanted == self.config_steps() {
                break;
            }
            wanted = self.config_steps();
        }
    }

    fn leave_waiting_steps(&mut self, order: &ConfigOrder<'_>) {
        self.leave_steps(|step| match &step.setting {
            Setting::Config(resource, key) => order.wait_reason(resource, key),
            _ => None,
        });
    }

    /// Writes the configurations round by round, and reads the keys of brokers back after each.
    pub(super) async fn write_configs(
        &mut self,
        controller: &mut KafkaClient,
        brokers: &mut BrokerConfigClients,
        comparison: &Comparison,
    ) -> Result<()> {
        let (steps, files) = (self.config_steps(), self.node_files.clone());
        if steps.is_empty() {
            return Ok(());
        }
        let unconfirmed = unconfirmed_keys(brokers, comparison);
        let mut order =
            ConfigOrder::new(&comparison.current, steps.clone(), &steps, &files, unconfirmed);
        let mut written = ConfigSteps::new();
        while let Some(mut round) = order.take_round() {
            let errors = write_round(controller, brokers, round.clone()).await?;
            self.leave_steps(|step| {
                let Setting::Config(resource, key) = &step.setting else { return None };
                let (_, reason) =
                    errors.get(resource).filter(|_| round[resource].contains_key(key))?;
                Some(format!("the change was refused: {reason}"))
            });
            round.retain(|resource, _| !errors.contains_key(resource));
            order.note_written(&round);
            let keys = keys_by_broker(brokers, &round);
            brokers.await_values(order.stored_image(), &keys).await;
            for (id, keys) in keys {
                let unconfirmed = order.unconfirmed.remove(&id).unwrap_or_default();
                let keys = unconfirmed_at(brokers, id, order.stored_image(), &unconfirmed | &keys);
                order.unconfirmed.insert(id, keys);
            }
            for (resource, values) in
                round.into_iter().filter(|(it, _)| it.kind == ConfigKind::Broker)
            {
                self.chosen_broker_keys.extend(values.keys().cloned());
                written.entry(resource).or_default().extend(values);
            }
        }
        self.leave_waiting_steps(&order);
        self.unapplied = unapplied_texts(brokers, order.stored_image(), &self.chosen_broker_keys);
        self.unverified = unverified_texts(brokers, order.stored_image(), &written);
        Ok(())
    }
}

/// Whether a broker must judge these steps, or apply a default for them.
fn concerns_brokers((resource, values): (&ConfigResource, &KeySteps)) -> bool {
    let needs_default = |(key, value): (&String, &Option<String>)| {
        value.is_none() || coupled_keys(key).next().is_some()
    };
    resource.kind == ConfigKind::Broker
        || (resource.kind == ConfigKind::Topic && values.iter().any(needs_default))
}

/// The steps that go through a broker, and those that go to the controller.
fn split_by_route(steps: ConfigSteps, brokers: &BrokerConfigClients) -> (ConfigSteps, ConfigSteps) {
    steps.into_iter().partition(|(resource, _)| {
        resource.kind == ConfigKind::Broker
            && brokers.reachable_for(&resource.name).next().is_some()
    })
}

/// The keys of these steps that each broker gets.
fn keys_by_broker(brokers: &BrokerConfigClients, steps: &ConfigSteps) -> UnconfirmedKeys {
    let mut keys = UnconfirmedKeys::new();
    for (resource, values) in steps.iter().filter(|(it, _)| it.kind == ConfigKind::Broker) {
        for id in brokers.answers.keys().filter(|id| gets_values(**id, &resource.name)) {
            keys.entry(*id).or_default().extend(values.keys().cloned());
        }
    }
    keys
}

/// The defaults that are in doubt before the first step. A silent broker may have rejected any recent change.
fn unconfirmed_keys(brokers: &BrokerConfigClients, comparison: &Comparison) -> UnconfirmedKeys {
    let changes: BTreeSet<_> = comparison.changed_broker_keys().collect();
    let of_broker = |id: &BrokerId| {
        let changes = changes.iter().filter(|(resource, _)| gets_values(*id, &resource.name));
        let keys = changes.map(|(_, key)| (*key).to_owned()).collect();
        (*id, unconfirmed_at(brokers, *id, &comparison.current, keys))
    };
    brokers.answers.keys().map(of_broker).collect()
}

/// The defaults of topics that this broker does not apply, or `changed_keys` if it has not answered.
fn unconfirmed_at(
    brokers: &BrokerConfigClients,
    id: BrokerId,
    image: &Image,
    changed_keys: BTreeSet<String>,
) -> BTreeSet<String> {
    let Ok(applied) = &brokers.answers[&id] else { return changed_keys };
    let keys = topic_default_keys()
        .filter(|key| matches!(applied.check(image, key), KeyCheck::Unapplied(_)));
    keys.map(str::to_owned).collect()
}

fn unapplied_texts(
    brokers: &BrokerConfigClients,
    image: &Image,
    keys: &BTreeSet<String>,
) -> Vec<String> {
    let answers = brokers.answers.values().flatten();
    let checks = answers.flat_map(|applied| keys.iter().map(|key| applied.check(image, key)));
    let texts = checks.filter_map(|check| match check {
        KeyCheck::Unapplied(key) => Some(key.to_string()),
        KeyCheck::Applied | KeyCheck::Unknown => None,
    });
    texts.collect()
}

fn unverified_texts(
    brokers: &BrokerConfigClients,
    image: &Image,
    written: &ConfigSteps,
) -> Vec<String> {
    let mut texts = Vec::new();
    for (resource, values) in written {
        let answers = || brokers.answers.iter().filter(|(id, _)| gets_values(**id, &resource.name));
        for key in values.keys() {
            let name = format!("{key} of {}", super::resource_text(resource));
            let mut brokers_by_reason: BTreeMap<&str, Vec<BrokerId>> = BTreeMap::new();
            for (id, answer) in answers() {
                let reason = match answer {
                    Ok(applied) if applied.check(image, key) != KeyCheck::Unknown => continue,
                    Ok(_) => "it does not show the value",
                    Err(reason) => reason,
                };
                brokers_by_reason.entry(reason).or_default().push(*id);
            }
            let at_brokers = brokers_by_reason.into_iter();
            texts.extend(at_brokers.map(|(reason, ids)| {
                format!("{name}, at {}: {reason}", nodes_text("broker", &ids))
            }));
            texts.extend(
                answers().next().is_none().then(|| format!("{name}: no broker can be asked")),
            );
        }
    }
    texts
}

async fn write_round(
    controller: &mut KafkaClient,
    brokers: &BrokerConfigClients,
    round: ConfigSteps,
) -> Result<ConfigErrors> {
    let (of_brokers, others) = split_by_route(round, brokers);
    let mut errors = alter_configs(controller, &others, false).await?;
    let results =
        concurrently(of_brokers, async |(resource, values): (ConfigResource, KeySteps)| {
            let id = brokers.reachable_for(&resource.name).next().expect("its route is a broker");
            alter_configs(&mut brokers.connect(id).await?, &[(resource, values)].into(), false)
                .await
        });
    for result in results.await {
        errors.extend(result?);
    }
    Ok(errors)
}

/// The keys that this node refuses. Each round tries one more key of every refused resource, beside the accepted ones.
async fn find_refused_keys(
    client: &mut KafkaClient,
    mut untried: ConfigSteps,
    node: &str,
) -> Result<KeyReasons> {
    let mut find_refusals = async |steps: &ConfigSteps| {
        let mut errors = alter_configs(client, steps, true).await?;
        errors.retain(|_, (error, _)| REFUSALS.contains(error));
        anyhow::Ok(errors)
    };
    let refusals = find_refusals(&untried).await?;
    untried.retain(|resource, _| refusals.contains_key(resource));
    let (mut accepted, mut reasons) = (ConfigSteps::new(), KeyReasons::new());
    while !untried.is_empty() {
        let tried: Vec<_> = (untried.iter_mut())
            .filter_map(|(resource, values)| Some((resource.clone(), values.pop_first()?)))
            .collect();
        accepted.retain(|resource, _| untried.contains_key(resource));
        untried.retain(|_, values| !values.is_empty());
        for (resource, step) in &tried {
            accepted.entry(resource.clone()).or_default().extend([step.clone()]);
        }
        let refusals = find_refusals(&accepted).await?;
        for (resource, (key, _)) in tried {
            let Some((_, reason)) = refusals.get(&resource) else { continue };
            accepted.entry(resource.clone()).or_default().remove(&key);
            reasons.insert(Setting::Config(resource, key), format!("{node} refuses it: {reason}"));
        }
    }
    Ok(reasons)
}

/// All keys of a resource stay in one request, so that brokers see them change together.
async fn alter_configs(
    client: &mut KafkaClient,
    steps: &ConfigSteps,
    validate_only: bool,
) -> Result<ConfigErrors> {
    let entry_count = |values: &KeySteps| {
        values
            .values()
            .map(|value| 1 + value.as_ref().map_or(0, String::len) / BYTES_PER_ENTRY)
            .sum()
    };
    let mut errors = ConfigErrors::new();
    for part in split_by_size(steps, |(_, values)| entry_count(values)) {
        let resources = part.into_iter().map(|(resource, values)| {
            let configs = values.iter().map(|(key, value)| {
                AlterableConfig::default()
                    .with_name(str_bytes(key))
                    .with_config_operation(if value.is_some() { SET } else { DELETE })
                    .with_value(value.as_deref().map(str_bytes))
            });
            AlterConfigsResource::default()
                .with_resource_type(resource.kind as i8)
                .with_resource_name(str_bytes(&resource.name))
                .with_configs(configs.collect())
        });
        let request = IncrementalAlterConfigsRequest::default()
            .with_resources(resources.collect())
            .with_validate_only(validate_only);
        for result in client.send(1, &request).await?.responses {
            let kind = ConfigKind::from_code(result.resource_type);
            let resource =
                kind.map(|kind| ConfigResource { kind, name: result.resource_name.to_string() });
            if let Some(error) = ResponseError::try_from_code(result.error_code)
                && let Some(resource) = resource.filter(|it| steps.contains_key(it))
            {
                errors.insert(resource, (error, error_text(error, result.error_message.as_ref())));
            }
        }
    }
    Ok(errors)
}
