//! CreateTopics (19), v2 to v7 (`ControllerApis.createTopics`,
//! `ReplicationControlManager.createTopics`, 4.3.1).
//!
//! Topics are checked one by one: some may be created and others refused. All created topics are one batch.
//! From v5 on, the response has the partition count, the replication factor and all configurations of the new
//! topic, from v7 on also its id. If the caller may not create a topic, the response does not show whether
//! the topic exists.

mod refused_internal_topics;
mod response_encoding;

use std::any::Any;
use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::create_topics_response::{
    CreatableTopicConfigs, CreatableTopicResult,
};
use kafka_protocol::messages::{CreateTopicsRequest, CreateTopicsResponse, TopicName};

use self::refused_internal_topics::ClusterNeed;
pub use self::refused_internal_topics::refused_internal_topics;
use self::response_encoding::SharedDefaultsResponse;
use super::{
    AnyResponse, WriteRequest, auto_topic_creation, check_element_count, check_record_count,
    count_names, has_unique_name, message,
};
use crate::base::ids::{ApiKey, BrokerId, ConfigResource, METADATA_TOPIC, PartitionIndex, TopicId};
use crate::base::refusal::{self, Refusal};
use crate::image::Image;
use crate::records::{Record, TopicRecord};
use crate::rules::access::authorize::{AclOperation, AclResource, RequestAuthorizer};
use crate::rules::access::mutation_quota::MutationQuota;
use crate::rules::configs::alter::{self, ConfigChanges};
use crate::rules::configs::created_topic_configs;
use crate::rules::configs::created_topic_configs::{
    CONFIGS_SINCE_VERSION, LayerMarks, TopicDefaults,
};
use crate::rules::configs::{ConfigLayers, Overrides};
use crate::rules::elections::leader_eligibility::is_active;
use crate::rules::policy::guard::{NewTopicShape, PolicyGuard};
use crate::rules::topics::placement::Racks;
use crate::rules::topics::{new_partitions, topic_names};
use crate::rules::{Decision, DecisionContext};

/// Most partitions that one request may ask for (`MAX_PARTITIONS_PER_BATCH`, 4.3.1).
const PARTITIONS_PER_REQUEST_MAX: i64 = 10_000;

/// The first version in which clients know THROTTLING_QUOTA_EXCEEDED.
const STRICT_QUOTA_SINCE: i16 = 6;

impl WriteRequest for CreateTopicsRequest {
    fn decide(&self, ctx: &DecisionContext<'_>) -> Result<Decision<Self::Response>, Refusal> {
        Ok(create_topics(self, ctx)?.map(SharedDefaultsResponse::into_response))
    }

    fn decide_untyped(
        &self,
        ctx: &DecisionContext<'_>,
    ) -> Result<Decision<Box<dyn AnyResponse>>, Refusal> {
        Ok(create_topics(self, ctx)?.map(|response| Box::new(response) as Box<dyn AnyResponse>))
    }

    fn refuse(&self, refusal: &Refusal) -> Self::Response {
        let results = self.topics.iter().map(|topic| error_result(&topic.name, refusal));
        CreateTopicsResponse::default().with_topics(results.collect())
    }

    fn timeout_ms(&self) -> Option<i32> {
        // An empty request cannot time out.
        (!self.topics.is_empty()).then_some(self.timeout_ms)
    }

    fn can_be_late(&self) -> bool {
        // Duplicate topics are refused at once, so they cannot time out.
        has_unique_name(self.topics.iter().map(|topic| &topic.name))
    }
}

/// Creates the topics one by one, in the order of the request; duplicate names are last in the response.
fn create_topics(
    request: &CreateTopicsRequest,
    ctx: &DecisionContext<'_>,
) -> Result<Decision<SharedDefaultsResponse>, Refusal> {
    check_element_count(request.topics.len())?;
    let name_counts = count_names(request.topics.iter().map(|topic| &topic.name));
    let is_candidate = |topic: &&CreatableTopic| {
        name_counts[&topic.name] == 1 && topic.name.as_str() != METADATA_TOPIC
    };
    let candidates: Vec<_> = request.topics.iter().filter(is_candidate).collect();
    let authorizer = RequestAuthorizer::of(ctx, ApiKey::CreateTopics);
    let may_create_all = authorizer.may_also(AclOperation::Create, AclResource::Cluster);
    let (candidates, denied_topics): (Vec<_>, Vec<_>) = candidates.into_iter().partition(|topic| {
        may_create_all || authorizer.may(AclOperation::Create, AclResource::Topic(&topic.name))
    });
    check_total_partitions(&candidates, ctx)?;
    auto_topic_creation::check_creation_allowed(request, ctx)?;

    let mut new_topics = NewTopics::new(ctx, authorizer);
    let mut results = Vec::with_capacity(request.topics.len());
    for topic in candidates {
        let create_result = auto_topic_creation::check_not_internal(request, topic)
            .and_then(|()| new_topics.create(topic));
        results.push(create_result.unwrap_or_else(|refusal| error_result(&topic.name, &refusal)));
        check_record_count(&new_topics.records)?;
    }
    results.extend(denied_topics.into_iter().map(|topic| {
        // `ControllerApis.createTopics` has a message of its own.
        let code = AclResource::Topic(&topic.name).refusal().code;
        error_result(&topic.name, &Refusal::new(code, "Authorization failed."))
    }));
    for (name, count) in name_counts {
        if count > 1 {
            results.push(error_result(name, &refusal::duplicate_topic_name()));
        } else if name.as_str() == METADATA_TOPIC {
            results.push(error_result(name, &internal_topic_error()));
        }
    }
    let records = if request.validate_only { Vec::new() } else { new_topics.records };
    let response = SharedDefaultsResponse {
        response: CreateTopicsResponse::default()
            .with_throttle_time_ms(new_topics.quota.throttle_time_ms())
            .with_topics(results),
        default_configs: new_topics.default_configs,
        cluster_need: ClusterNeed::of(request, ctx),
    };
    let decision = new_topics.quota.save_in(Decision::write(records, response));
    Ok(new_topics.policy_guard.save_unless_validate_only(request.validate_only, decision))
}

/// Whether this is a response to CreateTopics that refuses a topic because its replicas cannot be placed.
pub fn has_unplaced_topic(response: &dyn AnyResponse) -> bool {
    let codes = [
        ResponseError::InvalidReplicationFactor.code(),
        ResponseError::InvalidReplicaAssignment.code(),
    ];
    let response: &dyn Any = response;
    let response = response.downcast_ref::<SharedDefaultsResponse>();
    response
        .is_some_and(|it| it.response.topics.iter().any(|topic| codes.contains(&topic.error_code)))
}

/// Refuses very large requests before any replicas are placed.
fn check_total_partitions(
    topics: &[&CreatableTopic],
    ctx: &DecisionContext<'_>,
) -> Result<(), Refusal> {
    let partition_count = |topic: &&CreatableTopic| match topic.num_partitions {
        _ if !topic.assignments.is_empty() => topic.assignments.len() as i64,
        -1 => i64::from(ctx.settings.num_partitions),
        count => i64::from(count).max(0),
    };
    if topics.iter().map(partition_count).sum::<i64>() > PARTITIONS_PER_REQUEST_MAX {
        return Err(Refusal::new(
            ResponseError::PolicyViolation,
            "Excessively large number of partitions per request.",
        ));
    }
    Ok(())
}

/// Checks the name of a new topic: it must be valid, unused, and distinct from all others in the names of
/// metrics.
pub(super) fn check_new_topic_name(image: &Image, name: &str) -> Result<(), Refusal> {
    if name == METADATA_TOPIC {
        return Err(internal_topic_error());
    }
    if image.topic_by_name(name).is_some() {
        let text = format!("Topic '{name}' already exists.");
        return Err(Refusal::new(ResponseError::TopicAlreadyExists, text));
    }
    topic_names::check_topic_name(name)?;
    if !topic_names::has_collision_chars(name) {
        return Ok(());
    }
    let first_topic_from = |start: &str| image.topics_from(start).next().map(|topic| topic.name());
    match topic_names::find_collision(name, first_topic_from) {
        Some(colliding_name) => Err(collision_error(name, colliding_name)),
        None => Ok(()),
    }
}

fn collision_error(name: &str, colliding_name: &str) -> Refusal {
    Refusal::new(
        ResponseError::InvalidTopicException,
        format!("Topic '{name}' collides with existing topic: {colliding_name}"),
    )
}

fn internal_topic_error() -> Refusal {
    refusal::invalid_request(format!("Creation of internal topic {METADATA_TOPIC} is prohibited."))
}

fn error_result(name: &TopicName, refusal: &Refusal) -> CreatableTopicResult {
    CreatableTopicResult::default()
        .with_name(name.clone())
        .with_error_code(refusal.code())
        .with_error_message(message(refusal))
}

/// The topics created so far, and what all topics of the request share.
struct NewTopics<'a> {
    ctx: &'a DecisionContext<'a>,
    authorizer: RequestAuthorizer<'a>,
    records: Vec<Record>,
    /// Created only if a topic sets configurations, or if a configuration layer has changed.
    config_layers: OnceCell<ConfigLayers<'a>>,
    /// Created for the first topic that needs automatic placement.
    racks: Option<Arc<Racks>>,
    /// The configurations in the response for topics that set none; created for the first such topic.
    default_configs: Option<Arc<TopicDefaults>>,
    /// Names of this request as they appear in metrics. The image has only earlier topics.
    metric_topic_names: BTreeSet<String>,
    quota: MutationQuota,
    policy_guard: PolicyGuard<'a>,
}

impl<'a> NewTopics<'a> {
    fn new(ctx: &'a DecisionContext<'a>, authorizer: RequestAuthorizer<'a>) -> Self {
        Self {
            ctx,
            authorizer,
            records: Vec::new(),
            config_layers: OnceCell::new(),
            racks: None,
            default_configs: None,
            metric_topic_names: BTreeSet::new(),
            quota: MutationQuota::of(ctx, STRICT_QUOTA_SINCE),
            policy_guard: PolicyGuard::of(ctx),
        }
    }

    /// Checks one topic and adds its records: topic, configurations, ELR and partitions.
    fn create(&mut self, topic: &CreatableTopic) -> Result<CreatableTopicResult, Refusal> {
        let name = topic.name.as_str();
        self.check_name(name)?;
        let overrides = creation_configs(topic)?;
        let configs = self.config_records(name, &overrides)?;
        let topic_id = self.ctx.random.uuid();
        let start_index = self.records.len();
        let record = TopicRecord { name: name.to_owned(), topic_id };
        self.records.push(record.into());
        self.records.extend(configs);
        let partitions = self.add_partition_records(topic, topic_id);
        let partitions = match partitions
            .and_then(|size| self.check_policy_and_quota(topic, &overrides, size))
        {
            Ok(partitions) => partitions,
            Err(refusal) => {
                self.records.truncate(start_index);
                return Err(refusal);
            }
        };
        if topic_names::has_collision_chars(name) {
            self.metric_topic_names.insert(name.replace('.', "_"));
        }
        let result = CreatableTopicResult::default()
            .with_name(topic.name.clone())
            .with_topic_id(topic_id)
            .with_error_message(None);
        if self.ctx.version < CONFIGS_SINCE_VERSION {
            return Ok(result);
        }
        let topic = AclResource::Topic(name);
        if !self.authorizer.may_also(AclOperation::DescribeConfigs, topic) {
            return Ok(result
                .with_topic_config_error_code(topic.refusal().code())
                .with_num_partitions(-1)
                .with_replication_factor(-1)
                .with_configs(Some(Vec::new())));
        }
        Ok(result
            .with_num_partitions(partitions.count)
            .with_replication_factor(partitions.replication_factor)
            .with_configs(self.effective_configs(&overrides)))
    }

    /// Checks a valid topic against the topic policy, and then against the mutation quota.
    fn check_policy_and_quota(
        &mut self,
        topic: &CreatableTopic,
        configs: &Overrides<'_>,
        size: NewPartitionCount,
    ) -> Result<NewPartitionCount, Refusal> {
        let partitions = size.count as usize;
        let is_auto_assigned = topic.assignments.is_empty();
        self.policy_guard.check_creation(NewTopicShape {
            name: &topic.name,
            partitions,
            replication_factor: Some(size.replication_factor as usize),
            defaults: (
                is_auto_assigned && topic.num_partitions == -1,
                is_auto_assigned && topic.replication_factor == -1,
            ),
            configs,
        })?;
        self.quota.charge(partitions)?;
        self.policy_guard.add_partitions(partitions);
        Ok(size)
    }

    fn config_layers(&self) -> &ConfigLayers<'a> {
        self.config_layers.get_or_init(|| ConfigLayers::of(self.ctx))
    }

    fn check_name(&self, name: &str) -> Result<(), Refusal> {
        check_new_topic_name(self.ctx.image, name)?;
        if !topic_names::has_collision_chars(name) {
            return Ok(());
        }
        let metric_name = name.replace('.', "_");
        match self.metric_topic_names.get(&metric_name) {
            Some(colliding_name) => Err(collision_error(name, colliding_name)),
            None => Ok(()),
        }
    }

    /// The records of a topic's initial configurations.
    fn config_records(
        &self,
        name: &str,
        overrides: &Overrides<'_>,
    ) -> Result<Vec<Record>, Refusal> {
        if overrides.is_empty() {
            return Ok(Vec::new());
        }
        let entries = overrides.iter().map(|(key, value)| (*key, Some((*value).to_owned())));
        let changes = ConfigChanges { named: entries.collect(), unnamed: Vec::new() };
        let resource = ConfigResource::topic(name);
        let old_configs = Overrides::new();
        let layers = self.config_layers();
        let mut records =
            alter::records(self.ctx, &resource, &old_configs, &changes, layers, true)?;
        records.extend(alter::clear_elr(self.ctx, &records));
        Ok(records)
    }

    /// Adds the partitions' records.
    fn add_partition_records(
        &mut self,
        topic: &CreatableTopic,
        topic_id: TopicId,
    ) -> Result<NewPartitionCount, Refusal> {
        let is_manual = !topic.assignments.is_empty();
        let assignments = if is_manual {
            manual_assignments(self.ctx, topic)?
        } else {
            self.place_replicas(topic)?
        };
        let replication_factor = assignments.first().map_or(0, Vec::len);
        let count = assignments.len() as i32;
        self.records.reserve(assignments.len());
        for (index, replicas) in (0..).zip(assignments) {
            let record = new_partitions::record(self.ctx, topic_id, index, replicas);
            let record = record.ok_or_else(|| {
                if is_manual {
                    new_partitions::none_active_by_hand(index)
                } else {
                    new_partitions::none_active(replication_factor)
                }
            })?;
            self.records.push(record.into());
        }
        Ok(NewPartitionCount { count, replication_factor: replication_factor as i16 })
    }

    /// Automatic placement of replicas.
    fn place_replicas(&mut self, topic: &CreatableTopic) -> Result<Vec<Vec<BrokerId>>, Refusal> {
        let settings = self.ctx.settings;
        let replication_factor = match topic.replication_factor {
            -1 => settings.default_replication_factor,
            factor if factor < 1 => {
                return Err(Refusal::new(
                    ResponseError::InvalidReplicationFactor,
                    "Replication factor must be larger than 0, or -1 to use the default value.",
                ));
            }
            factor => factor,
        };
        let count = match topic.num_partitions {
            -1 => settings.num_partitions,
            count if count < 1 => {
                return Err(Refusal::new(
                    ResponseError::InvalidPartitions,
                    "Number of partitions was set to an invalid non-positive value.",
                ));
            }
            count => count,
        };
        let racks = self.racks.get_or_insert_with(|| new_partitions::racks(self.ctx));
        racks.place(count as usize, replication_factor, self.ctx.random).map_err(|refusal| {
            // Kafka says that all brokers are fenced, even if there is none.
            let reason = match self.ctx.image.brokers().next() {
                Some(_) => &refusal.text,
                None => "No broker is registered. Start a broker first.",
            };
            let text =
                format!("Unable to replicate the partition {replication_factor} time(s): {reason}");
            Refusal::new(refusal.code, text)
        })
    }

    /// All configurations of a new topic for the response; `None` means the default ones.
    fn effective_configs(
        &mut self,
        overrides: &Overrides<'_>,
    ) -> Option<Vec<CreatableTopicConfigs>> {
        if !overrides.is_empty() {
            return Some(created_topic_configs::of_topic(self.config_layers(), overrides));
        }
        if self.default_configs.is_none() {
            let cache = &self.ctx.soft_state.topic_defaults;
            let layer_marks = LayerMarks::of(self.ctx);
            self.default_configs =
                Some(cache.get(layer_marks, || TopicDefaults::of(self.config_layers())));
        }
        None
    }
}

struct NewPartitionCount {
    count: i32,
    replication_factor: i16,
}

/// The initial configurations of a topic. If a key is given twice, the last value counts.
fn creation_configs(topic: &CreatableTopic) -> Result<Overrides<'_>, Refusal> {
    let without_value = topic.configs.iter().filter(|config| config.value.is_none());
    let without_value: Vec<&str> = without_value.map(|config| config.name.as_str()).collect();
    if !without_value.is_empty() {
        let names = without_value.join(",");
        return Err(refusal::invalid_config(format!(
            "Null value not supported for topic configs: {names}"
        )));
    }
    let configs = topic.configs.iter();
    Ok(configs.filter_map(|config| Some((&*config.name, &**config.value.as_ref()?))).collect())
}

/// Replicas from the request's assignments.
fn manual_assignments(
    ctx: &DecisionContext<'_>,
    topic: &CreatableTopic,
) -> Result<Vec<Vec<BrokerId>>, Refusal> {
    let non_default_field = if topic.replication_factor != -1 {
        Some("replication factor")
    } else if topic.num_partitions != -1 {
        Some("numPartitions")
    } else {
        None
    };
    if let Some(field) = non_default_field {
        return Err(refusal::invalid_request(format!(
            "A manual partition assignment was specified, but {field} was not set to -1."
        )));
    }
    let mut assignments: BTreeMap<PartitionIndex, &[BrokerId]> = BTreeMap::new();
    let mut replication_factor = None;
    for assignment in &topic.assignments {
        let index = assignment.partition_index;
        if assignments.insert(index, &assignment.broker_ids).is_some() {
            return Err(new_partitions::assignment(format!(
                "Found multiple manual partition assignments for partition {index}"
            )));
        }
        new_partitions::check_assignment(ctx, &assignment.broker_ids, replication_factor)?;
        replication_factor = Some(assignment.broker_ids.len());
        if !assignment.broker_ids.iter().any(|id| is_active(ctx, *id)) {
            return Err(new_partitions::none_active_by_hand(index));
        }
    }
    if !assignments.keys().copied().eq(0..assignments.len() as PartitionIndex) {
        return Err(new_partitions::assignment(
            "partitions should be a consecutive 0-based integer sequence",
        ));
    }
    Ok(assignments.into_values().map(<[BrokerId]>::to_vec).collect())
}

#[cfg(test)]
mod tests;
