//! Formats records and responses as lines of text.

use std::fmt::Write as _;

use kafka_protocol::error::{ParseResponseErrorCode, ResponseError};
use kafka_protocol::messages::{
    AllocateProducerIdsResponse, AlterClientQuotasResponse, AlterPartitionReassignmentsResponse,
    AlterPartitionResponse, AlterUserScramCredentialsResponse, BrokerHeartbeatResponse,
    CreateAclsResponse, CreateDelegationTokenResponse, CreatePartitionsResponse,
    CreateTopicsResponse, DeleteTopicsResponse, ExpireDelegationTokenResponse,
    IncrementalAlterConfigsResponse, RenewDelegationTokenResponse, UpdateFeaturesResponse,
};
use yakt::internals::controller::quorum_controller::RequestResult;
use yakt_core::base::ids::{BrokerId, TopicId};
use yakt_core::image::Image;
use yakt_core::records::batch::Batch;
use yakt_core::records::{EntityData, Record};

/// The records of a batch, a line each. `image_before` is the image that it meets: it knows the names.
pub(super) fn format_batch(image_before: &Image, batch: &Batch) -> Vec<String> {
    if batch.is_control() {
        return Vec::new();
    }
    let records = batch.decode().expect("a proposed batch is readable");
    let name = |id: TopicId| {
        let new_topic_name = records.iter().find_map(|record| match record {
            Record::Topic(topic) if topic.topic_id == id => Some(topic.name.clone()),
            _ => None,
        });
        new_topic_name
            .or_else(|| image_before.topic(id).map(|topic| topic.name().to_owned()))
            .unwrap_or_else(|| "?".to_owned())
    };
    records.iter().map(|record| format_record(record, &name)).collect()
}

fn format_record(record: &Record, name: &dyn Fn(TopicId) -> String) -> String {
    let mut out = record.name().to_owned();
    match record {
        Record::RegisterBroker(broker) => {
            let rack = broker.rack.as_deref().unwrap_or("-");
            write!(out, " {} rack={rack} fenced={}", broker.broker_id.0, broker.fenced)
        }
        Record::UnregisterBroker(broker) => write!(out, " {}", broker.broker_id.0),
        Record::BrokerRegistrationChange(change) => {
            let fenced_label = match change.fenced {
                -1 => " unfenced",
                1 => " fenced",
                _ => "",
            };
            let shutdown_label =
                if change.in_controlled_shutdown == 1 { " in-controlled-shutdown" } else { "" };
            write!(out, " {}{fenced_label}{shutdown_label}", change.broker_id.0)
        }
        Record::NoOp(_) => Ok(()),
        Record::Topic(topic) => write!(out, " {}", topic.name),
        Record::RemoveTopic(topic) => write!(out, " {}", name(topic.topic_id)),
        Record::Partition(partition) => write!(
            out,
            " {}-{} replicas={} isr={} leader={} epoch={}/{}",
            name(partition.topic_id),
            partition.partition_id,
            format_ids(&partition.replicas),
            format_ids(&partition.isr),
            partition.leader.0,
            partition.leader_epoch,
            partition.partition_epoch
        ),
        Record::PartitionChange(change) => {
            write!(out, " {}-{}", name(change.topic_id), change.partition_id).expect("memory");
            let lists = [
                ("replicas", &change.replicas),
                ("isr", &change.isr),
                ("adding", &change.adding_replicas),
                ("removing", &change.removing_replicas),
                ("elr", &change.eligible_leader_replicas),
                ("last-known-elr", &change.last_known_elr),
            ];
            for (label, list) in lists {
                if let Some(list) = list {
                    write!(out, " {label}={}", format_ids(list)).expect("memory");
                }
            }
            match change.leader {
                -2 => Ok(()),
                leader => write!(out, " leader={leader}"),
            }
        }
        Record::Config(config) => {
            let value = config.value.as_deref().unwrap_or("(removed)");
            let resource = match config.resource_type {
                2 => "topic",
                4 => "broker",
                _ => "other",
            };
            write!(out, " {resource} {:?} {}={value}", config.resource_name, config.name)
        }
        Record::ProducerIds(ids) => {
            write!(out, " broker={} next={}", ids.broker_id.0, ids.next_producer_id)
        }
        Record::ClearElr(clear) => write!(out, " {:?}", clear.topic_name),
        Record::ClientQuota(quota) => {
            let part = |part: &EntityData| {
                let name = part.entity_name.as_deref().unwrap_or("*");
                format!("{}={name}", part.entity_type)
            };
            let parts: Vec<String> = quota.entity.iter().map(part).collect();
            write!(out, " {} {}={}", parts.join(","), quota.key, quota.value)
        }
        Record::FeatureLevel(level) => write!(out, " {}={}", level.name, level.feature_level),
        Record::AccessControlEntry(acl) => {
            let permission = if acl.permission_type == 2 { "denied" } else { "allowed" };
            let operation = acl.operation;
            write!(
                out,
                " {:?} operation {operation} {permission} {}",
                acl.resource_name, acl.principal
            )
        }
        Record::RemoveAccessControlEntry(_) => Ok(()),
        Record::UserScramCredential(credential) => {
            write!(
                out,
                " {}/{} iterations={}",
                credential.name, credential.mechanism, credential.iterations
            )
        }
        Record::RemoveUserScramCredential(credential) => {
            write!(out, " {}/{}", credential.name, credential.mechanism)
        }
        Record::DelegationToken(token) => {
            let hours = |timestamp: i64| (timestamp - token.issue_timestamp) as f64 / 3_600_000.0;
            let (expiry_hours, max_hours) =
                (hours(token.expiration_timestamp), hours(token.max_timestamp));
            write!(out, " {} until {expiry_hours:.1} h, at most {max_hours:.1} h", token.owner)
        }
        Record::RemoveDelegationToken(_) => Ok(()),
        other => write!(out, " {other:?}"),
    }
    .expect("memory");
    out
}

/// What an answer says beyond "done": errors, and what a broker must know.
pub(super) fn response_lines(request_result: RequestResult) -> Vec<String> {
    let body = match request_result.result {
        Ok(body) => body.into_any(),
        Err((refusal, _)) => return vec![format!("! {:?}: {refusal}", refusal.code)],
    };
    let mut lines = Vec::new();
    let mut push_error = |label: &str, code: i16, text: Option<&str>| {
        if let Some(error) = code.err() {
            lines.push(error_line(label, error, text));
        }
    };
    if let Some(response) = body.downcast_ref::<CreateTopicsResponse>() {
        for topic in &response.topics {
            push_error(topic.name.as_str(), topic.error_code, topic.error_message.as_deref());
        }
    } else if let Some(response) = body.downcast_ref::<DeleteTopicsResponse>() {
        for topic in &response.responses {
            let name = topic.name.as_ref().map_or("?", |name| name.as_str());
            push_error(name, topic.error_code, topic.error_message.as_deref());
        }
    } else if let Some(response) = body.downcast_ref::<CreatePartitionsResponse>() {
        for topic in &response.results {
            push_error(topic.name.as_str(), topic.error_code, topic.error_message.as_deref());
        }
    } else if let Some(response) = body.downcast_ref::<IncrementalAlterConfigsResponse>() {
        for resource in &response.responses {
            push_error(
                &resource.resource_name,
                resource.error_code,
                resource.error_message.as_deref(),
            );
        }
    } else if let Some(response) = body.downcast_ref::<CreateAclsResponse>() {
        for result in &response.results {
            push_error("acl", result.error_code, result.error_message.as_deref());
        }
    } else if let Some(response) = body.downcast_ref::<AlterUserScramCredentialsResponse>() {
        for result in &response.results {
            push_error(&result.user, result.error_code, result.error_message.as_deref());
        }
    } else if let Some(response) = body.downcast_ref::<CreateDelegationTokenResponse>() {
        push_error("token", response.error_code, None);
    } else if let Some(response) = body.downcast_ref::<RenewDelegationTokenResponse>() {
        push_error("token", response.error_code, None);
    } else if let Some(response) = body.downcast_ref::<ExpireDelegationTokenResponse>() {
        push_error("token", response.error_code, None);
    } else if let Some(response) = body.downcast_ref::<AlterPartitionResponse>() {
        for partition in response.topics.iter().flat_map(|topic| &topic.partitions) {
            push_error(&partition.partition_index.to_string(), partition.error_code, None);
        }
    } else if let Some(response) = body.downcast_ref::<AlterPartitionReassignmentsResponse>() {
        for partition in response.responses.iter().flat_map(|topic| &topic.partitions) {
            push_error(
                &partition.partition_index.to_string(),
                partition.error_code,
                partition.error_message.as_deref(),
            );
        }
    } else if let Some(response) = body.downcast_ref::<UpdateFeaturesResponse>() {
        push_error("features", response.error_code, response.error_message.as_deref());
    } else if let Some(response) = body.downcast_ref::<AlterClientQuotasResponse>() {
        for entry in &response.entries {
            push_error("quota", entry.error_code, entry.error_message.as_deref());
        }
    } else if let Some(response) = body.downcast_ref::<AllocateProducerIdsResponse>() {
        lines.push(format!("> ids from {}", response.producer_id_start.0));
    } else if let Some(response) = body.downcast_ref::<BrokerHeartbeatResponse>()
        && response.should_shut_down
    {
        lines.push("> may stop".to_owned());
    }
    lines
}

/// A partition as it is now.
pub(super) fn format_partition(image: &Image, partition: &str) -> String {
    let (name, index) = partition.rsplit_once('-').expect("topic-index");
    let index = index.parse().expect("an index");
    let view = image.topic_by_name(name).and_then(|topic| topic.partition(index));
    let Some(current_partition) = view else {
        return format!("{partition} does not exist");
    };
    format!(
        "{partition} replicas={} isr={} leader={} elr={} epoch={}/{}",
        format_ids(&current_partition.replicas()),
        format_ids(&current_partition.isr()),
        current_partition.leader().map_or(-1, |leader| leader.0),
        format_ids(&current_partition.elr()),
        current_partition.leader_epoch(),
        current_partition.partition_epoch()
    )
}

fn error_line(label: &str, error: ResponseError, text: Option<&str>) -> String {
    match text {
        Some(text) => format!("! {label}: {error:?}: {text}"),
        None => format!("! {label}: {error:?}"),
    }
}

fn format_ids(list: &[BrokerId]) -> String {
    let list: Vec<String> = list.iter().map(|id| id.0.to_string()).collect();
    format!("[{}]", list.join(","))
}
