//! The configurations and the topic policy in a restore: what the controller refuses, and which protections end.

use std::collections::BTreeMap;

use anyhow::Result;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::IncrementalAlterConfigsRequest;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};

use super::{RestorePlan, check_error_code, str_bytes};
use crate::client::kafka_client::{BootstrapControllers, KafkaClient};
use yakt_core::base::ids::ConfigResource;
use yakt_core::describe::resource_name_format::resource_type;
use yakt_core::image::{Image, TopicView};
use yakt_core::rules::policy::TopicPolicy;
use yakt_core::rules::stored_state::{StoredState, config_record};

/// The errors with which the controller refuses one resource, whoever asks.
const REFUSALS: [ResponseError; 3] = [
    ResponseError::PolicyViolation,
    ResponseError::InvalidConfig,
    ResponseError::BrokerIdNotRegistered,
];

impl RestorePlan {
    /// Lets the controller validate the configurations, and moves each value that it refuses to the obstacles.
    pub(crate) async fn skip_refused_configs(
        &mut self,
        controllers: &BootstrapControllers,
    ) -> Result<()> {
        if self.configs.is_empty() {
            return Ok(());
        }
        let mut client = controllers.send_to_any_controller(async |client| Ok(client)).await?;
        for (resource, values) in &mut self.configs {
            if alter_configs(&mut client, resource, values, true).await?.is_none() {
                continue;
            }
            for (key, value) in std::mem::take(values) {
                values.insert(key.clone(), value);
                if let Some(reason) = alter_configs(&mut client, resource, values, true).await? {
                    values.remove(&key);
                    self.obstacles.push(format!("{key} of {}: {reason}", resource_text(resource)));
                    self.has_refused_configs = true;
                }
            }
        }
        self.configs.retain(|_, values| !values.is_empty());
        Ok(())
    }

    /// The current image with the configurations and the policy of this plan.
    pub(crate) fn image_with_configs(&self, current_image: &Image) -> Image {
        let mut image = current_image.visible().clone();
        let mut records = Vec::new();
        for (resource, values) in &self.configs {
            records.extend(
                values.iter().map(|(key, value)| config_record(resource, key, Some(value.clone()))),
            );
        }
        let state = StoredState::of(&image);
        records.extend(
            self.stored_keys
                .iter()
                .filter_map(|(key, value)| state.change(key, Some(value.clone()))),
        );
        if !records.is_empty() {
            let (offset, epoch, time) = (image.end_offset(), image.last_epoch(), image.last_time());
            image
                .apply_records(offset, epoch, time, &records, &[])
                .expect("configuration records always apply at the end offset");
        }
        image
    }

    /// The topics that are protected now, and not under the restored rules.
    pub(crate) fn unprotected_topics(&self, current_image: &Image) -> Vec<String> {
        if self.stored_keys.is_empty() {
            return Vec::new();
        }
        let current_policy = TopicPolicy::of(current_image);
        let restored_policy = TopicPolicy::of(&self.image_with_configs(current_image));
        let names = current_image.topics().map(TopicView::name);
        names
            .filter(|name| current_policy.is_protected(name) && !restored_policy.is_protected(name))
            .map(str::to_owned)
            .collect()
    }
}

/// Sets these values, or only validates them. Returns the reason if the controller refuses them. A user who may not
/// alter configurations can still see a plan, so other errors of a validation are left for the change.
pub(super) async fn alter_configs(
    client: &mut KafkaClient,
    resource: &ConfigResource,
    values: &BTreeMap<String, String>,
    validate_only: bool,
) -> Result<Option<String>> {
    let configs = values.iter().map(|(key, value)| {
        AlterableConfig::default().with_name(str_bytes(key)).with_value(Some(str_bytes(value)))
    });
    let resource = AlterConfigsResource::default()
        .with_resource_type(resource.kind as i8)
        .with_resource_name(str_bytes(&resource.name))
        .with_configs(configs.collect());
    let request = IncrementalAlterConfigsRequest::default()
        .with_resources(vec![resource])
        .with_validate_only(validate_only);
    let Some(result) = client.send(1, &request).await?.responses.pop() else { return Ok(None) };
    let is_refusal = REFUSALS.iter().any(|error| error.code() == result.error_code);
    match check_error_code(result.error_code, result.error_message.as_ref()) {
        Err(error) if is_refusal => Ok(Some(error.to_string())),
        Err(error) if !validate_only => Err(error),
        _ => Ok(None),
    }
}

/// `topic orders`, or `all brokers`.
pub(super) fn resource_text(ConfigResource { kind, name }: &ConfigResource) -> String {
    let kind = resource_type(*kind);
    if name.is_empty() { format!("all {kind}s") } else { format!("{kind} {name}") }
}
