//! Carries out a plan: the order of its kinds of steps, and the requests for topics, rules, quotas, ACLs and passwords.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use futures::{StreamExt, TryStreamExt, stream};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialDeletion;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterUserScramCredentialsRequest, CreateAclsRequest,
    DeleteAclsRequest,
};
use kafka_protocol::protocol::StrBytes;

use super::setting::AclBinding;
use super::{BrokerConfigClients, RestorePlan, Setting, SettingValue};
use crate::admin::backup::comparison::Comparison;
use crate::admin::send_to_leader::{send_operation, send_to_leader};
use crate::client::bootstrap_controllers::BootstrapControllers;
use crate::client::kafka_client::KafkaClient;
use yakt_core::api::yakt_only::{PolicyRequest, RestoreScramCredential, RestoreTopic, YaktRequest};
use yakt_core::image::QuotaEntity;
use yakt_core::rules::access::acls::DENY;

/// Most partitions, keys or other entries in one request. One decision writes them all, and at most one more record for each.
const REQUEST_ENTRIES_MAX: usize = 4_000;
/// Each password is a request on a connection of its own. This many run at once, and share commits.
const CONCURRENT_PASSWORDS_MAX: usize = 16;

impl RestorePlan {
    /// Writes the steps. A configuration that is refused now is left. What was written before an error stays.
    ///
    /// Topics return after the defaults that they inherit. A password returns after the ACLs that limit its user.
    pub(crate) async fn execute(
        &mut self,
        controllers: &BootstrapControllers,
        brokers: &mut BrokerConfigClients,
        comparison: &Comparison,
    ) -> Result<()> {
        let cluster_id = &comparison.cluster_id;
        let mut client = controllers.connect_to_any().await?;
        self.write_configs(&mut client, brokers, comparison).await?;
        self.write_quotas(&mut client).await?;

        let send =
            async |request| send_to_leader(controllers, Some(cluster_id), &request).await.map(drop);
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
            send_operation(controllers, &PolicyRequest::restore(keys)).await?;
        }
        self.delete_passwords(&mut client).await?;
        self.write_acls(&mut client).await?;

        let requests = self.steps().filter_map(|step| {
            let Some(SettingValue::Password(password)) = step.earlier.clone() else { return None };
            Some(send(YaktRequest::RestoreScramCredential(RestoreScramCredential::from(password))))
        });
        stream::iter(requests).buffer_unordered(CONCURRENT_PASSWORDS_MAX).try_collect().await
    }

    /// Kafka refuses a request that names a user twice, so each mechanism has its own.
    async fn delete_passwords(&self, client: &mut KafkaClient) -> Result<()> {
        let mut deletions: BTreeMap<i8, Vec<ScramCredentialDeletion>> = BTreeMap::new();
        for step in self.steps().filter(|step| step.earlier.is_none()) {
            let Setting::Password(user, mechanism) = &step.setting else { continue };
            let deletion = ScramCredentialDeletion::default().with_name(str_bytes(user));
            deletions.entry(*mechanism).or_default().push(deletion.with_mechanism(*mechanism));
        }
        for deletions in deletions.into_values().flat_map(|it| split_by_size(it, |_| 1)) {
            let request = AlterUserScramCredentialsRequest::default().with_deletions(deletions);
            client.send(0, &request).await?.results.iter().try_for_each(|result| {
                check_error_code(result.error_code, result.error_message.as_ref())
            })?;
        }
        Ok(())
    }

    async fn write_quotas(&self, client: &mut KafkaClient) -> Result<()> {
        let mut operations: BTreeMap<&QuotaEntity, Vec<OpData>> = BTreeMap::new();
        for step in self.steps() {
            let Setting::Quota(entity, key) = &step.setting else { continue };
            let operation = match step.earlier {
                Some(SettingValue::Rate(rate)) => OpData::default().with_value(rate),
                _ => OpData::default().with_remove(true),
            };
            operations.entry(entity).or_default().push(operation.with_key(str_bytes(key)));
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

    /// Creates ACLs before it removes any, so that a client with a right at both ends never lacks it. Denials are
    /// created first and removed last, so that no client gets a right that it has at neither end.
    async fn write_acls(&self, client: &mut KafkaClient) -> Result<()> {
        let (mut creations, mut filters) = (Vec::new(), Vec::new());
        for step in self.steps() {
            match &step.setting {
                Setting::Acl(acl) if step.earlier.is_some() => creations.push(acl_creation(acl)),
                Setting::Acl(acl) => filters.push(acl_filter(acl)),
                _ => {}
            }
        }
        creations.sort_by_key(|creation| creation.permission_type != DENY);
        filters.sort_by_key(|filter| filter.permission_type == DENY);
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
pub(super) fn split_by_size<T>(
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

pub(super) fn error_text(error: ResponseError, message: Option<&StrBytes>) -> String {
    let text = message.map_or_else(|| format!("{error:?}"), ToString::to_string);
    match error {
        ResponseError::ClusterAuthorizationFailed => {
            format!("{text} (--command-config names another user)")
        }
        _ => text,
    }
}

fn check_error_code(code: i16, message: Option<&StrBytes>) -> Result<()> {
    ResponseError::try_from_code(code)
        .map_or(Ok(()), |error| bail!("{}", error_text(error, message)))
}

fn acl_creation(entry: &AclBinding) -> AclCreation {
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
fn acl_filter(entry: &AclBinding) -> DeleteAclsFilter {
    DeleteAclsFilter::default()
        .with_resource_type_filter(entry.resource_type)
        .with_resource_name_filter(Some(str_bytes(&entry.resource_name)))
        .with_pattern_type_filter(entry.pattern_type)
        .with_principal_filter(Some(str_bytes(&entry.principal)))
        .with_host_filter(Some(str_bytes(&entry.host)))
        .with_operation(entry.operation)
        .with_permission_type(entry.permission_type)
}

pub(super) fn str_bytes(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}
