//! The requests of a restore: the validation of its configurations, and the writes.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use futures::{StreamExt, TryStreamExt, stream};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    AlterClientQuotasRequest, CreateAclsRequest, DeleteAclsRequest, IncrementalAlterConfigsRequest,
};
use kafka_protocol::protocol::StrBytes;

use super::{ConfigSteps, Difference, RestoreOutcome, RestorePlan};
use crate::admin::send_to_leader::{send_to_leader, with_leader_first};
use crate::client::kafka_client::{BootstrapControllers, KafkaClient};
use yakt_core::api::yakt_only::{PolicyRequest, RestoreScramCredential, RestoreTopic, YaktRequest};
use yakt_core::base::ids::ConfigResource;
use yakt_core::describe::resource_name_format::resource_type;
use yakt_core::image::{Image, QuotaEntity};
use yakt_core::records::AccessControlEntryRecord;

/// Most partitions, keys or other entries in one request. One decision writes them all, and at most one more record for each.
const REQUEST_ENTRIES_MAX: usize = 4_000;
/// A value counts as one more entry for this many bytes, which limits the size of a request.
const BYTES_PER_ENTRY: usize = 1_024;
/// Each password is a request on a connection of its own. This many run at once, and share commits.
const CONCURRENT_PASSWORDS_MAX: usize = 16;
/// The operations of IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;

/// The errors with which the controller refuses one resource, whoever asks.
const REFUSALS: [ResponseError; 3] = [
    ResponseError::PolicyViolation,
    ResponseError::InvalidConfig,
    ResponseError::BrokerIdNotRegistered,
];

/// The error code and the message for each resource that was not changed.
type ConfigErrors<'a> = BTreeMap<&'a ConfigResource, (ResponseError, String)>;

impl RestorePlan {
    /// Lets the controller validate the configurations, and marks each value that it refuses. A user who may not alter
    /// configurations can still see a plan, so other errors are left for the change.
    pub(crate) async fn mark_refused_configs(
        &mut self,
        controllers: &BootstrapControllers,
    ) -> Result<()> {
        let mut untried = self.config_steps(true);
        if untried.is_empty() {
            return Ok(());
        }
        let mut client = controllers.send_to_any_controller(async |client| Ok(client)).await?;
        let refusals = find_refusals(&mut client, &untried).await?;
        untried.retain(|resource, _| refusals.contains_key(resource));
        // Each round tries one more key of every refused resource, beside those that were accepted.
        let mut accepted = ConfigSteps::new();
        let mut reasons = BTreeMap::new();
        while !untried.is_empty() {
            let tried: Vec<_> = untried
                .iter_mut()
                .filter_map(|(resource, values)| Some((*resource, values.pop_first()?)))
                .collect();
            accepted.retain(|resource, _| untried.contains_key(resource));
            untried.retain(|_, values| !values.is_empty());
            for (resource, (key, value)) in &tried {
                accepted.entry(resource).or_default().insert(key, *value);
            }
            let refusals = find_refusals(&mut client, &accepted).await?;
            for (resource, (key, _)) in tried {
                let Some((_, reason)) = refusals.get(resource) else { continue };
                accepted.entry(resource).or_default().remove(key);
                reasons.insert(
                    (resource.clone(), key.to_owned()),
                    format!("{key} of {}: {reason}", resource_text(resource)),
                );
            }
        }
        for entry in &mut self.entries {
            if let Difference::Config(resource, change) = &entry.difference
                && let Some(reason) = reasons.remove(&(resource.clone(), change.key.clone()))
            {
                entry.outcome = RestoreOutcome::Refused(reason);
            }
        }
        Ok(())
    }

    /// Writes the steps, and those that can do harm only if `is_confirmed`. What was written before an error stays.
    ///
    /// Topics return after the defaults that they inherit. ACLs and passwords come last, because they can end the caller's
    /// own rights.
    pub(crate) async fn execute(
        &self,
        controllers: &BootstrapControllers,
        current_image: &Image,
        cluster_id: &str,
        is_confirmed: bool,
    ) -> Result<()> {
        let mut client = controllers.send_to_any_controller(async |client| Ok(client)).await?;
        let order = self.config_order(current_image, is_confirmed);
        write_configs(&mut client, split_into_requests(&order.first), false).await?;
        // The controller would write the other resources of a request in which it refuses one.
        for validate_only in [true, false] {
            let request = Some(order.together.clone()).filter(|steps| !steps.is_empty());
            write_configs(&mut client, Vec::from_iter(request), validate_only).await?;
        }
        write_configs(&mut client, split_into_requests(&order.last), false).await?;
        self.write_quotas(&mut client).await?;

        let leader_first =
            with_leader_first(controllers).await?.map(|(controllers, _)| controllers);
        let controllers = leader_first.as_ref().unwrap_or(controllers);
        let send =
            async |request| send_to_leader(controllers, cluster_id, &request).await.map(drop);
        for topic in &self.topics {
            // A topic that was created over HTTP may have no partitions.
            let empty_part = topic.partitions.is_empty().then_some(&[][..]);
            for part in topic.partitions.chunks(REQUEST_ENTRIES_MAX).chain(empty_part) {
                let RestoreTopic { name, topic_id, configs, .. } = topic;
                let request = RestoreTopic {
                    name: name.clone(),
                    topic_id: *topic_id,
                    configs: configs.clone(),
                    partitions: part.to_vec(),
                };
                send(YaktRequest::RestoreTopic(request)).await?;
            }
        }
        if let Some(keys) = Some(self.policy_steps()).filter(|keys| !keys.is_empty()) {
            send(YaktRequest::Policy(PolicyRequest::restore(keys))).await?;
        }
        self.write_acls(&mut client, is_confirmed).await?;

        let passwords = self.steps(is_confirmed).filter_map(|step| match step {
            Difference::Password { earlier, .. } => earlier.clone(),
            _ => None,
        });
        let caller = controllers.security.password_user();
        let (own, others): (Vec<_>, Vec<_>) =
            passwords.partition(|password| Some(&password.name) == caller.as_ref());
        for passwords in [others, own] {
            let requests = passwords.into_iter().map(|password| {
                send(YaktRequest::RestoreScramCredential(RestoreScramCredential::from(password)))
            });
            stream::iter(requests)
                .buffer_unordered(CONCURRENT_PASSWORDS_MAX)
                .try_collect::<()>()
                .await?;
        }
        Ok(())
    }

    async fn write_quotas(&self, client: &mut KafkaClient) -> Result<()> {
        let mut operations: BTreeMap<&QuotaEntity, Vec<OpData>> = BTreeMap::new();
        for step in self.steps(false) {
            let Difference::Quota(entity, change) = step else { continue };
            let operation = OpData::default()
                .with_key(str_bytes(&change.key))
                .with_remove(change.earlier.is_none());
            operations
                .entry(entity)
                .or_default()
                .push(operation.with_value(change.earlier.unwrap_or_default()));
        }
        let entries = operations.into_iter().map(|(QuotaEntity(parts), operations)| {
            let parts = parts.iter().map(|(kind, name)| {
                EntityData::default()
                    .with_entity_type(str_bytes(kind))
                    .with_entity_name(name.as_deref().map(str_bytes))
            });
            EntryData::default().with_entity(parts.collect()).with_ops(operations)
        });
        for entries in split_by_size(entries, |entry| entry.ops.len()) {
            let response =
                client.send(1, &AlterClientQuotasRequest::default().with_entries(entries)).await?;
            response.entries.iter().try_for_each(|result| {
                check_error_code(result.error_code, result.error_message.as_ref())
            })?;
        }
        Ok(())
    }

    /// Creates ACLs before it removes any, so that a client with a right at both ends never lacks it.
    async fn write_acls(&self, client: &mut KafkaClient, is_confirmed: bool) -> Result<()> {
        let (mut creations, mut filters) = (Vec::new(), Vec::new());
        for step in self.steps(is_confirmed) {
            match step {
                Difference::DeletedAcl(entry) => creations.push(acl_creation(entry)),
                Difference::AddedAcl(entry) => filters.push(acl_filter(entry)),
                _ => {}
            }
        }
        for creations in split_by_size(creations, |_| 1) {
            let response =
                client.send(3, &CreateAclsRequest::default().with_creations(creations)).await?;
            response.results.iter().try_for_each(|result| {
                check_error_code(result.error_code, result.error_message.as_ref())
            })?;
        }
        for filters in split_by_size(filters, |_| 1) {
            let response =
                client.send(3, &DeleteAclsRequest::default().with_filters(filters)).await?;
            response.filter_results.iter().try_for_each(|result| {
                check_error_code(result.error_code, result.error_message.as_ref())
            })?;
        }
        Ok(())
    }
}

/// Groups items into requests of at most [`REQUEST_ENTRIES_MAX`] entries. A larger item is a request of its own.
fn split_by_size<T>(
    items: impl IntoIterator<Item = T>,
    entry_count: impl Fn(&T) -> usize,
) -> Vec<Vec<T>> {
    let (mut requests, mut total) = (Vec::<Vec<T>>::new(), 0);
    for item in items {
        let count = entry_count(&item);
        total += count;
        match requests.last_mut() {
            Some(request) if total <= REQUEST_ENTRIES_MAX => request.push(item),
            _ => {
                requests.push(vec![item]);
                total = count;
            }
        }
    }
    requests
}

/// All keys of a resource stay in one request, so that brokers see them change together.
fn split_into_requests<'a>(steps: &ConfigSteps<'a>) -> Vec<ConfigSteps<'a>> {
    let requests = split_by_size(steps.clone(), |(_, values)| {
        values.values().map(|value| 1 + value.map_or(0, str::len) / BYTES_PER_ENTRY).sum()
    });
    requests.into_iter().map(ConfigSteps::from_iter).collect()
}

async fn find_refusals<'a>(
    client: &mut KafkaClient,
    steps: &ConfigSteps<'a>,
) -> Result<ConfigErrors<'a>> {
    let mut refusals = ConfigErrors::new();
    for request in split_into_requests(steps) {
        let errors = alter_configs(client, &request, true).await?;
        refusals.extend(errors.into_iter().filter(|(_, (error, _))| REFUSALS.contains(error)));
    }
    Ok(refusals)
}

/// Stops at the first request with an error, because the order of the following ones counts on it.
async fn write_configs(
    client: &mut KafkaClient,
    requests: Vec<ConfigSteps<'_>>,
    validate_only: bool,
) -> Result<()> {
    for request in requests {
        if let Some((resource, (_, reason))) =
            alter_configs(client, &request, validate_only).await?.pop_first()
        {
            bail!("{}: {reason}", resource_text(resource));
        }
    }
    Ok(())
}

async fn alter_configs<'a>(
    client: &mut KafkaClient,
    steps: &ConfigSteps<'a>,
    validate_only: bool,
) -> Result<ConfigErrors<'a>> {
    let resources = steps.iter().map(|(resource, values)| {
        let configs = values.iter().map(|(key, value)| {
            AlterableConfig::default()
                .with_name(str_bytes(key))
                .with_config_operation(if value.is_some() { SET } else { DELETE })
                .with_value(value.map(str_bytes))
        });
        AlterConfigsResource::default()
            .with_resource_type(resource.kind as i8)
            .with_resource_name(str_bytes(&resource.name))
            .with_configs(configs.collect())
    });
    let request = IncrementalAlterConfigsRequest::default()
        .with_resources(resources.collect())
        .with_validate_only(validate_only);
    let resources: BTreeMap<_, _> =
        steps.keys().map(|resource| ((resource.kind as i8, &*resource.name), *resource)).collect();
    let mut errors = ConfigErrors::new();
    for result in client.send(1, &request).await?.responses {
        if let Some(error) = ResponseError::try_from_code(result.error_code)
            && let Some(resource) = resources.get(&(result.resource_type, &*result.resource_name))
        {
            errors.insert(resource, (error, error_text(error, result.error_message.as_ref())));
        }
    }
    Ok(errors)
}

/// `topic orders`, or `all brokers`.
pub(crate) fn resource_text(ConfigResource { kind, name }: &ConfigResource) -> String {
    let kind = resource_type(*kind);
    if name.is_empty() { format!("all {kind}s") } else { format!("{kind} {name}") }
}

fn error_text(error: ResponseError, message: Option<&StrBytes>) -> String {
    message.map_or_else(|| format!("{error:?}"), ToString::to_string)
}

fn check_error_code(code: i16, message: Option<&StrBytes>) -> Result<()> {
    ResponseError::try_from_code(code)
        .map_or(Ok(()), |error| bail!("{}", error_text(error, message)))
}

fn acl_creation(entry: &AccessControlEntryRecord) -> AclCreation {
    AclCreation::default()
        .with_resource_type(entry.resource_type)
        .with_resource_name(str_bytes(&entry.resource_name))
        .with_resource_pattern_type(entry.pattern_type)
        .with_principal(str_bytes(&entry.principal))
        .with_host(str_bytes(&entry.host))
        .with_operation(entry.operation)
        .with_permission_type(entry.permission_type)
}

/// The filter that matches only this entry.
fn acl_filter(entry: &AccessControlEntryRecord) -> DeleteAclsFilter {
    DeleteAclsFilter::default()
        .with_resource_type_filter(entry.resource_type)
        .with_resource_name_filter(Some(str_bytes(&entry.resource_name)))
        .with_pattern_type_filter(entry.pattern_type)
        .with_principal_filter(Some(str_bytes(&entry.principal)))
        .with_host_filter(Some(str_bytes(&entry.host)))
        .with_operation(entry.operation)
        .with_permission_type(entry.permission_type)
}

fn str_bytes(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}
