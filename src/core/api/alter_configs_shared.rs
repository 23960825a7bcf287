//! Common code of AlterConfigs and IncrementalAlterConfigs: each resource is checked separately, and the
//! changes of all valid ones are written together.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::protocol::StrBytes;

use super::{check_element_count, check_record_count, message};
use crate::base::ids::{ApiKey, ConfigKind, ConfigResource};
use crate::base::refusal::{self, Refusal};
use crate::records::Record;
use crate::rules::access::authorize::{self, AclOperation, RequestAuthorizer};
use crate::rules::configs::alter::{self, ConfigChanges};
use crate::rules::configs::{ConfigLayers, Overrides, overrides};
use crate::rules::policy::guard::PolicyGuard;
use crate::rules::stored_state::undersized_topics;
use crate::rules::{Decision, DecisionContext};

/// The resource type of a node's loggers. Their levels are never stored.
pub(super) const BROKER_LOGGER: i8 = 8;

/// The resource whose ACLs apply to this configuration: the topic or the group, otherwise the cluster
/// (`ControllerApis.authorizeAlterResource`, 4.3.1).
pub(super) fn acl_resource(kind: i8, name: &str) -> authorize::AclResource<'_> {
    match ConfigKind::from_code(kind) {
        Some(ConfigKind::Topic) => authorize::AclResource::Topic(name),
        Some(ConfigKind::Group) => authorize::AclResource::Group(name),
        Some(ConfigKind::Broker | ConfigKind::ClientMetrics) | None => {
            authorize::AclResource::Cluster
        }
    }
}

/// A resource in either of the two requests.
pub(super) trait AlteredResource {
    /// The API of the request.
    const API: ApiKey;
    /// The resource's row in the response.
    type Row;
    /// Whether loggers may be listed more than once.
    const LOGGERS_MAY_REPEAT: bool;

    /// The row of the response, with Kafka's error code (0 for success) and message.
    fn response_row(&self, code: i16, message: Option<StrBytes>) -> Self::Row;
    /// The number of its type.
    fn resource_type(&self) -> i8;
    /// Its name.
    fn name(&self) -> &StrBytes;
    /// The requested changes, given the keys that are set now.
    fn requested_changes<'a>(
        &'a self,
        kind: ConfigKind,
        existing_configs: &Overrides<'a>,
    ) -> Result<ConfigChanges<'a>, Refusal>;
    /// The result for a node's loggers.
    fn check_logger(&self, ctx: &DecisionContext<'_>) -> Result<(), Refusal>;
}

/// The methods that are the same for both requests.
macro_rules! spelled_alike {
    () => {
        fn response_row(&self, code: i16, message: Option<StrBytes>) -> Self::Row {
            Self::Row::default()
                .with_error_code(code)
                .with_error_message(message)
                .with_resource_type(self.resource_type)
                .with_resource_name(self.resource_name.clone())
        }
        fn resource_type(&self) -> i8 {
            self.resource_type
        }
        fn name(&self) -> &StrBytes {
            &self.resource_name
        }
    };
}
pub(super) use spelled_alike;

/// How often the request lists a resource. If more than once, it is refused once and not changed.
#[derive(Clone, Copy)]
enum Occurrence {
    Once,
    Duplicate,
    /// More than once, and the error is in the response already.
    Refused,
}

/// Checks every resource, and writes the changes unless the request only validates. In the response,
/// duplicates and unknown types come first and loggers last.
pub(super) fn alter_resources<R: AlteredResource>(
    ctx: &DecisionContext<'_>,
    resources: &[R],
    validate_only: bool,
) -> Result<Decision<Vec<R::Row>>, Refusal> {
    check_element_count(resources.len())?;
    let mut occurrences: BTreeMap<(i8, &str), Occurrence> = BTreeMap::new();
    for resource in resources {
        let may_repeat = resource.resource_type() == BROKER_LOGGER && R::LOGGERS_MAY_REPEAT;
        let on_repeat = if may_repeat { Occurrence::Once } else { Occurrence::Duplicate };
        let entry = occurrences.entry((resource.resource_type(), resource.name()));
        entry.and_modify(|occurrence| *occurrence = on_repeat).or_insert(Occurrence::Once);
    }
    let layers = ConfigLayers::of(ctx);
    let authorizer = RequestAuthorizer::of(ctx, R::API);
    let mut guard = PolicyGuard::of(ctx);
    let topics = occurrences.keys().filter(|(kind, _)| *kind == ConfigKind::Topic as i8);
    let topics: BTreeSet<&str> = topics.map(|(_, name)| *name).collect();
    let mut records = vec![];
    let mut malformed_rows = vec![];
    let mut checked_rows = vec![];
    let mut loggers = vec![];
    for resource in resources {
        let code = resource.resource_type();
        let kind = ConfigKind::from_code(code);
        if kind.is_none() && code != BROKER_LOGGER {
            let refusal = refusal::unsupported_version(format!("Unknown resource type {code}."));
            malformed_rows.push(response_row_from_outcome(resource, Err(refusal)));
            continue;
        }
        match occurrences.get_mut(&(code, &**resource.name())) {
            Some(Occurrence::Once) => match kind {
                Some(kind) => {
                    let may_alter = authorizer
                        .check(AclOperation::AlterConfigs, acl_resource(code, resource.name()));
                    let alter_result = may_alter.and_then(|()| {
                        alter_resource(ctx, resource, kind, &layers, &mut guard, &topics)
                    });
                    checked_rows.push(response_row_from_outcome(
                        resource,
                        alter_result.map(|new_records| records.extend(new_records)),
                    ));
                }
                None => {
                    loggers.push(response_row_from_outcome(resource, resource.check_logger(ctx)))
                }
            },
            Some(occurrence @ Occurrence::Duplicate) => {
                *occurrence = Occurrence::Refused;
                let refusal = refusal::invalid_request("Duplicate resource.");
                malformed_rows.push(response_row_from_outcome(resource, Err(refusal)));
            }
            Some(Occurrence::Refused) | None => {}
        }
        check_record_count(&records)?;
    }
    records.extend(alter::clear_elr(ctx, &records));
    check_record_count(&records)?;
    if validate_only {
        records.clear();
    }
    let rows = [malformed_rows, checked_rows, loggers].into_iter().flatten().collect();
    Ok(guard.save_unless_validate_only(validate_only, Decision::write(records, rows)))
}

/// The rows of the response if the whole request is refused.
pub(super) fn refuse_resources<R: AlteredResource>(
    resources: &[R],
    refusal: &Refusal,
) -> Vec<R::Row> {
    let error_row = |resource| response_row_from_outcome(resource, Err(refusal.clone()));
    resources.iter().map(error_row).collect()
}

fn response_row_from_outcome<R: AlteredResource>(
    resource: &R,
    outcome: Result<(), Refusal>,
) -> R::Row {
    let refusal = outcome.err();
    resource
        .response_row(refusal.as_ref().map_or(0, Refusal::code), refusal.as_ref().and_then(message))
}

fn alter_resource(
    ctx: &DecisionContext<'_>,
    resource: &impl AlteredResource,
    kind: ConfigKind,
    layers: &ConfigLayers<'_>,
    guard: &mut PolicyGuard<'_>,
    topics: &BTreeSet<&str>,
) -> Result<Vec<Record>, Refusal> {
    let config_resource = ConfigResource { kind, name: resource.name().to_string() };
    let existing_configs = overrides(ctx.image, &config_resource);
    let changes = resource.requested_changes(kind, &existing_configs)?;
    let mut records =
        alter::records(ctx, &config_resource, &existing_configs, &changes, layers, false)?;
    guard.check_configs(&config_resource, &existing_configs, &records, topics)?;
    records.extend(undersized_topics::min_isr_choice_record(ctx.image, &config_resource, &changes));
    Ok(records)
}
