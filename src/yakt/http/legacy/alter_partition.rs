//! `POST alter_partition`: a sessionless leader reports its ISR. The route sends Kafka's AlterPartition
//! in that leader's name, so an active controller of any release decides it, by Kafka's rules.

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::AlterPartitionRequest;
use kafka_protocol::messages::alter_partition_request::{PartitionData, TopicData};

use super::endpoints::{LegacyReply, LegacyRequest, PartitionChanged, parse_topic_id};
use super::record_json;
use crate::http::extractors::require_field;
use crate::http::response::HttpError;
use yakt_core::api::yakt_only::unknown_topic_uuid;
use yakt_core::base::ids::{BrokerId, base64};
use yakt_core::base::refusal::{self, Refusal};
use yakt_core::image::PartitionView;

/// The last version whose ISR has no broker epochs.
const VERSION: i16 = 2;

pub(crate) const EXAMPLE: &str = r#"{"type": "metadata", "name": "PartitionRecord", "fields":
    {"partitionId": 0, "topicUUID": "j4i0V3LuRY2p8FRCoUra5Q", "partitionEpoch": 1, "ISR": [0, 1, 2]}}"#;

/// `POST alter_partition`.
pub(crate) async fn alter_partition(
    mut http_request: LegacyRequest,
) -> LegacyReply<PartitionChanged> {
    let fields = http_request.read_record(&record_json::PARTITION)?;
    let topic_id = require_field("topicUUID", parse_topic_id(&fields)?)?;
    let partition_id = require_field("partitionId", fields.get_number("partitionId")?)?;
    let epoch = require_field("partitionEpoch", fields.get_number("partitionEpoch")?)?;
    let isr = fields.get_numbers("ISR")?.into_iter().map(BrokerId).collect();

    let LegacyRequest { context, caller, .. } = &http_request;
    caller.check_may_write()?;
    context.check_observer(true)?;
    context.catch_up_with_leader().await?;
    let state = context.current_state();
    let topic = state.image.topic(topic_id).ok_or_else(|| unknown_topic_uuid(base64(topic_id)))?;
    let partition = topic
        .partition(partition_id)
        .ok_or_else(|| refusal::no_such_partition(topic.name(), partition_id))?;
    let request = request_of_leader(partition, epoch, isr)?;

    let (response, state) =
        context.submit_kafka_write(request, VERSION, caller.caller.clone()).await?;
    let result = response.topics.first().and_then(|topic| topic.partitions.first());
    check_error_code(result.map_or(response.error_code, |result| result.error_code))?;
    Ok(http_request.reply(&state.image, PartitionChanged { partition_id }))
}

/// The epochs in the request make it fail if the partition or its leader changes before the decision.
fn request_of_leader(
    partition: PartitionView<'_>,
    epoch: i32,
    isr: Vec<BrokerId>,
) -> Result<AlterPartitionRequest, HttpError> {
    let image = partition.image();
    let leader = partition.leader().and_then(|id| image.broker(id)).ok_or_else(|| {
        HttpError::bad_request("The partition has no leader. `yakt status` says what it waits for.")
    })?;
    if !image.is_sessionless(leader.id) {
        return Err(HttpError::bad_request(format!(
            "The leader, broker {}, was not registered over HTTP. It reports its ISR itself.",
            leader.id.0
        )));
    }
    let current_epoch = partition.partition_epoch();
    if epoch != current_epoch {
        return Err(HttpError::bad_request(format!(
            "The partitionEpoch is {current_epoch}, not {epoch}. Read the partition again."
        )));
    }
    let change = PartitionData::default()
        .with_partition_index(partition.index())
        .with_leader_epoch(partition.leader_epoch())
        .with_partition_epoch(epoch)
        .with_new_isr(isr);
    let topic =
        TopicData::default().with_topic_id(partition.topic_id()).with_partitions(vec![change]);
    Ok(AlterPartitionRequest::default()
        .with_broker_id(leader.id)
        .with_broker_epoch(leader.epoch)
        .with_topics(vec![topic]))
}

/// Kafka's response has no message.
fn check_error_code(code: i16) -> Result<(), Refusal> {
    use ResponseError::*;
    Err(match ResponseError::try_from_code(code) {
        // The second code says that the change has completed a reassignment which removes the leader.
        None | Some(NewLeaderElected) => return Ok(()),
        Some(InvalidRequest) => refusal::invalid_request(
            "The ISR must have the leader, and only replicas, each of them once.",
        ),
        Some(IneligibleReplica) => {
            refusal::invalid_request("The ISR has a broker that is not ALIVE. Leave it out.")
        }
        Some(FencedLeaderEpoch | InvalidUpdateVersion | StaleBrokerEpoch) => {
            refusal::invalid_request("The partition has changed meanwhile. Read it again.")
        }
        Some(NotController) => refusal::outcome_unknown(),
        Some(error) => {
            Refusal::new(error, format!("The active controller has refused the ISR: {error}."))
        }
    })
}
