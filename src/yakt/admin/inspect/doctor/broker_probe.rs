//! Sends one broker the kinds of request with which the active controller asks for logs (`node/replica_log_client.rs`).
//!
//! The partitions can have leaders. No response contains records, since the fetch offset is beyond every log.

use std::collections::BTreeMap;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{DescribeClusterRequest, ListOffsetsRequest, TopicName};

use crate::client::broker_client::BrokerConnector;
use crate::client::broker_requests::{
    DEBUGGING_REPLICA_ID, LATEST_TIMESTAMP, LIST_OFFSETS_VERSION, WrongBroker, check_identity,
    send_checked, try_fetch,
};
use crate::client::kafka_client::KafkaClient;
use crate::client::login_backoff::RefusedOwnLogin;
use crate::security::{ConnectionSecurity, RefusedCertificate, Unreachable};
use yakt_core::api::message_schemas::{CLUSTER_RESPONSE, LIST_OFFSETS_RESPONSE};
use yakt_core::base::ids::{BrokerId, TopicId};
use yakt_core::image::{BrokerRegistration, Image, PartitionCursor, PartitionView};
use yakt_core::rules::maintenance::leader_transfer::has_online_directory;

/// Most topics that are checked on one broker. It logs each denial.
const TOPICS_PER_BROKER_MAX: usize = 1_000;
const DESCRIBE_CLUSTER_VERSION: i16 = 0;

/// Why a controller cannot ask a broker. Each kind has its own remedy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum FailureKind {
    NoListener,
    Unreachable,
    FailedLogin,
    RefusedOwnLogin,
    ExpiredCertificate,
    WrongAddress,
    NoClusterPermission,
    NoTopicPermission,
    UnusableResponse,
}

/// A kind of failure, with its cause on one broker.
#[derive(Debug)]
pub(super) struct ProbeFailure {
    pub(super) kind: FailureKind,
    pub(super) cause: String,
}

/// The topics for which a broker has shown that the controller may ask, or the failure.
pub(super) type ProbeResult = Result<Vec<TopicId>, ProbeFailure>;

/// What the probes of all brokers share.
pub(super) struct BrokerProbe<'a> {
    pub(super) connector: &'a BrokerConnector,
    pub(super) security: &'a ConnectionSecurity,
    pub(super) cluster_id: &'a str,
    pub(super) image: &'a Image,
}

impl FailureKind {
    pub(super) fn because(self, cause: impl std::fmt::Display) -> ProbeFailure {
        // The errors of connections name the option of commands.
        let cause = format!("{cause:#}").replace("--command-config", "yakt.moves.client.config");
        ProbeFailure { kind: self, cause }
    }
}

impl BrokerProbe<'_> {
    /// Connects as a controller does, and checks who answers and what it allows.
    pub(super) async fn run(&self, broker: &BrokerRegistration) -> ProbeResult {
        let mut client = self.connect(broker).await?;
        self.check_cluster_id(&mut client).await?;
        match check_identity(&mut client, broker.id).await {
            Ok(true) => {}
            Ok(false) => {
                return Err(FailureKind::NoClusterPermission.because("it denies DescribeConfigs"));
            }
            Err(error) if error.is::<WrongBroker>() => {
                return Err(FailureKind::WrongAddress.because(error));
            }
            Err(error) => return Err(FailureKind::UnusableResponse.because(error)),
        }
        let partitions = self.one_partition_per_topic(broker.id);
        if partitions.is_empty() {
            return Ok(Vec::new());
        }
        let error_codes = ask_for_logs(&mut client, &partitions).await;
        judge_topics(
            &partitions,
            &error_codes.map_err(|error| FailureKind::UnusableResponse.because(error))?,
        )
    }

    async fn connect(&self, broker: &BrokerRegistration) -> Result<KafkaClient, ProbeFailure> {
        let routes = self.connector.routes(&broker.end_points, self.security);
        routes.map_err(|error| FailureKind::NoListener.because(error))?;
        self.connector.connect(broker, self.security).await.map_err(|error| {
            if let Some(RefusedOwnLogin { cause, .. }) = error.downcast_ref() {
                return FailureKind::RefusedOwnLogin.because(cause);
            }
            if RefusedCertificate::is_expiry(&error) {
                return FailureKind::ExpiredCertificate
                    .because("its certificate or its CA has expired");
            }
            let is_unreachable = error.is::<Unreachable>();
            let kind =
                if is_unreachable { FailureKind::Unreachable } else { FailureKind::FailedLogin };
            kind.because(error)
        })
    }

    /// A broker of another cluster can have the same id. The request needs no permission.
    async fn check_cluster_id(&self, client: &mut KafkaClient) -> Result<(), ProbeFailure> {
        let request = DescribeClusterRequest::default();
        let response =
            send_checked(client, &CLUSTER_RESPONSE, DESCRIBE_CLUSTER_VERSION, &request).await;
        let response = response.map_err(|error| FailureKind::UnusableResponse.because(error))?;
        if let Some(error) = ResponseError::try_from_code(response.error_code) {
            return Err(
                FailureKind::UnusableResponse.because(format!("DescribeCluster failed: {error}"))
            );
        }
        if response.cluster_id.as_str() != self.cluster_id {
            let cause =
                format!("a node of cluster {} answers at {}", response.cluster_id, client.address);
            return Err(FailureKind::WrongAddress.because(cause));
        }
        Ok(())
    }

    fn one_partition_per_topic(&self, broker: BrokerId) -> Vec<PartitionView<'_>> {
        let mut partitions = BTreeMap::new();
        for partition in self.image.partitions_on_broker(broker, PartitionCursor::default()) {
            if partitions.len() == TOPICS_PER_BROKER_MAX {
                break;
            }
            if !partitions.contains_key(&partition.topic_id())
                && has_online_directory(self.image, partition, broker)
            {
                partitions.insert(partition.topic_id(), partition);
            }
        }
        partitions.into_values().collect()
    }
}

/// For each partition, the error codes of ListOffsets and of Fetch. `None`: the response lacks it.
async fn ask_for_logs(
    client: &mut KafkaClient,
    partitions: &[PartitionView<'_>],
) -> anyhow::Result<Vec<[Option<i16>; 2]>> {
    let topics = partitions.iter().map(|it| {
        let partition = ListOffsetsPartition::default()
            .with_partition_index(it.index())
            .with_timestamp(LATEST_TIMESTAMP);
        ListOffsetsTopic::default()
            .with_name(TopicName(it.topic_name().to_owned().into()))
            .with_partitions(vec![partition])
    });
    let request = ListOffsetsRequest::default()
        .with_replica_id(DEBUGGING_REPLICA_ID)
        .with_topics(topics.collect());
    let offsets =
        send_checked(client, &LIST_OFFSETS_RESPONSE, LIST_OFFSETS_VERSION, &request).await?;
    let offset_codes: BTreeMap<_, _> = offsets
        .topics
        .iter()
        .filter_map(|it| Some((it.name.as_str(), it.partitions.first()?.error_code)))
        .collect();

    let keys = partitions.iter().map(|it| (it.topic_id(), it.index()));
    let fetch_codes = try_fetch(client, keys.collect()).await?;

    let codes = |it: &PartitionView<'_>| {
        [offset_codes.get(it.topic_name()).copied(), fetch_codes.get(&it.topic_id()).copied()]
    };
    Ok(partitions.iter().map(codes).collect())
}

/// A topic counts as checked if the broker has read its log for both requests. Other errors than a denial fail the probe only if
/// no topic is checked, because a topic may just have been created, moved or deleted.
fn judge_topics(partitions: &[PartitionView<'_>], error_codes: &[[Option<i16>; 2]]) -> ProbeResult {
    let results = || partitions.iter().zip(error_codes);
    let denial = Some(ResponseError::TopicAuthorizationFailed.code());
    let mut denied_topics = results().filter(|(_, codes)| codes.contains(&denial));
    if let Some((partition, [offset_code, fetch_code])) = denied_topics.next() {
        let operations = match (*offset_code == denial, *fetch_code == denial) {
            (true, true) => "Read and Describe",
            (true, false) => "Describe",
            (false, _) => "Read",
        };
        let others = match denied_topics.count() {
            0 => String::new(),
            count => format!(", and denies a request for {count} more"),
        };
        let cause =
            format!("it denies {operations} on the topic {}{others}", partition.topic_name());
        return Err(FailureKind::NoTopicPermission.because(cause));
    }
    let is_answered = |code: &Option<i16>| {
        matches!(
            code.map(ResponseError::try_from_code),
            Some(None | Some(ResponseError::OffsetOutOfRange))
        )
    };
    let answered_topics = results().filter(|(_, codes)| codes.iter().all(is_answered));
    let ids: Vec<_> = answered_topics.map(|(partition, _)| partition.topic_id()).collect();
    if !ids.is_empty() {
        return Ok(ids);
    }
    let first_code =
        error_codes.iter().flatten().find(|code| !is_answered(code)).copied().flatten();
    Err(FailureKind::UnusableResponse.because(
        match first_code.and_then(ResponseError::try_from_code) {
            Some(error) => format!("it responds with {error} for its replicas"),
            None => "its responses lack its replicas".to_owned(),
        },
    ))
}
