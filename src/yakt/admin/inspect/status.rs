//! The state of a cluster, as its controllers describe it.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use bytes::Bytes;
use futures::stream::{FuturesUnordered, StreamExt};
use hyper::Method;
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::describe_topic_partitions_request::Cursor;
use kafka_protocol::messages::{
    DescribeClusterRequest, DescribeQuorumResponse, DescribeTopicPartitionsRequest,
};
use serde_json::Value;
use tokio::time::{Instant, timeout_at};

use super::observe::status_from_log;
use super::probe_voters::PROBE_TIMEOUT;
use crate::client::bootstrap_controllers::BootstrapControllers;
use crate::client::http_client::HttpClient;
use crate::client::kafka_client::{HostAndPort, KafkaClient};
use crate::client::leader_search::{LeaderAnswer, find_leader};
use crate::controller::cluster_health_monitor::{
    self, ControllerVersions, DESCRIBE_QUORUM_VERSION, HEALTH_TAG, HealthAnswer, VoterAddresses,
    wait_for_evidence,
};
use crate::system::build_info::TOO_OLD;
use yakt_core::api::{COUNTS_TAG, decode_counts};
use yakt_core::base::ids::{BrokerId, Epoch, Millis, NO_BROKER, Offset};
use yakt_core::health::{
    HealthAssessment, NoteKind, ProblemKind, RemedyAction, correct_advice_for_moved_controller,
};
use yakt_core::observations::observer_report::ObserverReport;
use yakt_core::settings::listeners::join;

/// A voter that lacks records for longer than this is behind.
const LAG_TIME_MAX_MS: Millis = 5_000;
/// Maximum number of responses to request for partitions, of 2,000 partitions each.
const PAGES_MAX: usize = 10_000;
const UNKNOWN_HEALTH: &str = "the health of the cluster is unknown";

/// The state of a cluster.
#[derive(Debug, Default)]
pub(crate) struct ClusterStatus {
    /// Its id.
    pub cluster_id: String,
    /// The quorum as its leader describes it; `None`: there is no leader.
    pub quorum: Option<QuorumStatus>,
    /// The registered brokers by id, and whether each is fenced.
    pub brokers: Vec<(BrokerId, bool)>,
    /// Topics that the caller may see.
    pub topics: usize,
    /// Their partitions.
    pub partitions: usize,
    /// Partitions without a leader.
    pub leaderless: usize,
    /// Partitions with replicas that are not in sync.
    pub under_replicated: usize,
    /// The problems.
    pub health: HealthAssessment,
    /// Present if the controllers are Apache's.
    pub(crate) observer: Option<ObserverReport>,
    /// The release of each controller that has reported one.
    pub versions: ControllerVersions,
    /// The addresses of the voters, which are also known without a leader.
    pub voters: VoterAddresses,
}

/// The quorum as its leader describes it.
#[derive(Debug)]
pub(crate) struct QuorumStatus {
    /// Id of the leader.
    pub leader: BrokerId,
    /// Its epoch.
    pub epoch: Epoch,
    /// Whether the leader itself reported the positions of the voters. Other nodes do not know them.
    pub is_by_leader: bool,
    /// Time of the report, by the leader's clock.
    pub now: Millis,
    /// The voters.
    pub voters: Vec<VoterStatus>,
}

/// The position of a voter.
#[derive(Debug)]
pub(crate) struct VoterStatus {
    /// Its node id.
    pub id: BrokerId,
    /// Its address, if the leader knows it.
    pub address: Option<String>,
    /// Number of records that it lacks.
    pub lag: Offset,
    /// Time since it last had the leader's whole log; `None`: it never had.
    pub behind_ms: Option<Millis>,
}

impl VoterStatus {
    /// Whether it has lacked records for a while.
    pub(crate) fn is_behind(&self) -> bool {
        self.behind_ms.is_none_or(|ms| ms > LAG_TIME_MAX_MS)
    }
}

impl ClusterStatus {
    /// Whether the node has no log of its own to judge the quorum by, and knows one that has.
    fn refers_to_other_node(&self) -> bool {
        self.health.remedies.iter().any(|it| it.action == RemedyAction::AskController.name())
    }

    /// Sets the health that the controllers report.
    pub(crate) fn with_health(self, health: HealthAssessment) -> Self {
        // Kafka's responses do not say which replicas a reassignment is adding, and those do not count.
        let problem = health.problem(ProblemKind::UnderReplicatedPartitions);
        let under_replicated = self.under_replicated.min(problem.map_or(0, |it| it.count));
        Self { health, under_replicated, ..self }
    }
}

/// Asks these controllers for the state of the cluster.
pub(crate) async fn status(controllers: &BootstrapControllers) -> Result<ClusterStatus> {
    match Box::pin(status_from_yakt(controllers)).await? {
        Some(status) => Ok(status),
        None => Box::pin(status_from_log(controllers)).await,
    }
}

/// `None`: the controllers are Apache's.
pub(super) async fn status_from_yakt(
    controllers: &BootstrapControllers,
) -> Result<Option<ClusterStatus>> {
    let status = controllers.send_to_any_controller(async |client| {
        if client.is_apache_controller().await? {
            return Ok(None);
        }
        fetch_status(client, controllers).await.map(Some)
    });
    let Some(status) = status.await? else { return Ok(None) };
    let Some(mut other_status) = Box::pin(status_of_other_node(controllers, &status)).await else {
        return Ok(Some(status));
    };
    let HealthAssessment { problems, remedies, causes, .. } = &mut other_status.health;
    correct_advice_for_moved_controller(&status.health.remedies, problems, remedies, causes);
    Ok(Some(other_status))
}

/// The status from a controller that knows a leader, if this one has none: its node may only be cut off. Otherwise a node with
/// the log knows more than an empty one. The given addresses and the voters are asked at the same time.
async fn status_of_other_node(
    controllers: &BootstrapControllers,
    status: &ClusterStatus,
) -> Option<ClusterStatus> {
    // The leader of another metadata log is no answer to that problem.
    if status.health.problem(ProblemKind::NoLeader).is_none()
        || status.health.problem(ProblemKind::DivergedControllers).is_some()
    {
        return None;
    }
    let servers: BTreeSet<_> =
        controllers.servers.iter().chain(status.voters.values().flatten()).collect();
    let attempts = servers.into_iter().map(|server| async move {
        let mut client = KafkaClient::connect(&controllers.security, server).await.ok()?;
        let (cluster_id, leader) = client.describe_cluster().await.ok()?;
        (cluster_id == status.cluster_id).then_some((client, leader.is_some()))
    });
    let mut clients = attempts.collect::<FuturesUnordered<_>>().filter_map(std::future::ready);
    let (deadline, mut leaderless_clients) = (Instant::now() + PROBE_TIMEOUT, Vec::new());
    while let Ok(Some((mut client, has_leader))) = timeout_at(deadline, clients.next()).await {
        if has_leader {
            return fetch_status(&mut client, controllers).await.ok();
        }
        leaderless_clients.extend(status.refers_to_other_node().then_some(client));
    }
    for mut client in leaderless_clients {
        if let Ok(other) = fetch_status(&mut client, controllers).await
            && !other.refers_to_other_node()
        {
            return Some(other);
        }
    }
    None
}

/// The observer and the voters in the responses of `/v1/cluster` and `/v1/quorum`.
fn parse_members(cluster: &Value, quorum: &Value) -> Result<ClusterStatus> {
    let observer = cluster.get("observer").cloned().map(serde_json::from_value);
    let version = |voter: &Value| {
        Some((i32::try_from(voter["id"].as_i64()?).ok()?, voter["version"].as_str()?.to_owned()))
    };
    let address =
        |voter: &Value| Some((i32::try_from(voter["id"].as_i64()?).ok()?, voter_endpoint(voter)));
    let voters = quorum["voters"].as_array().into_iter().flatten();
    Ok(ClusterStatus {
        observer: observer.transpose()?,
        versions: voters.clone().filter_map(version).collect(),
        voters: voters.filter_map(address).collect(),
        ..ClusterStatus::default()
    })
}

/// The host and port of a voter in `/v1/quorum`.
fn voter_endpoint(voter: &Value) -> Option<(String, u16)> {
    let endpoint = &voter["endpoint"];
    Some((endpoint["host"].as_str()?.to_owned(), endpoint["port"].as_u64()?.try_into().ok()?))
}

/// The state of the cluster from the HTTP listener of one node.
pub(crate) async fn status_over_http(client: &HttpClient) -> Result<ClusterStatus> {
    let cluster = client.request_json(Method::GET, "/v1/cluster?consistent=false").await?;
    let quorum = client.request_json(Method::GET, "/v1/quorum").await?;
    let members = parse_members(&cluster, &quorum)?;
    // A node or an observer without a log refuses lists, and its status says why it has none.
    let brokers = match cluster["metadata_version"] {
        Value::Null if cluster["brokers"] == 0 => Value::Null,
        _ => client.request_json(Method::GET, "/v1/brokers?consistent=false").await?,
    };
    let number = |object: &Value, name: &str| {
        object[name].as_i64().with_context(|| format!("the response of {client} has no {name}"))
    };
    let count = |name: &str| Ok::<_, anyhow::Error>(usize::try_from(number(&cluster, name)?)?);
    let id =
        |object: &Value| Ok::<_, anyhow::Error>(BrokerId(i32::try_from(number(object, "id")?)?));
    let list = |object: &Value, name: &str| object[name].as_array().cloned().unwrap_or_default();
    let voter = |voter: &Value| {
        let address = voter_endpoint(voter).map(|(host, port)| join(&host, port));
        let lag = voter["lag"].as_i64().unwrap_or_default();
        let behind_ms = voter["behind_ms"].as_i64();
        Ok(VoterStatus { id: id(voter)?, address, lag, behind_ms })
    };
    let quorum = match quorum["leader"].as_i64() {
        None => None,
        Some(leader) => Some(QuorumStatus {
            leader: BrokerId(leader.try_into()?),
            epoch: number(&quorum, "term")?.try_into()?,
            is_by_leader: quorum["role"] == "leader" || cluster["observer"].is_object(),
            now: 0,
            voters: list(&quorum, "voters").iter().map(voter).collect::<Result<_>>()?,
        }),
    };
    let broker = |broker: &Value| Ok((id(broker)?, broker["fenced"] == true));
    let health = client.request_json(Method::GET, "/v1/health").await.context(UNKNOWN_HEALTH)?;
    let notes = list(&health, "notes");
    let notes = notes.iter().filter_map(Value::as_str).map(|it| NoteKind::Unknown.with_text(it));
    let health = serde_json::from_value(health).context(UNKNOWN_HEALTH)?;
    let health = HealthAssessment { notes: notes.collect(), ..health };
    let status = ClusterStatus {
        cluster_id: cluster["cluster_id"].as_str().unwrap_or_default().to_owned(),
        quorum,
        brokers: list(&brokers, "brokers").iter().map(broker).collect::<Result<_>>()?,
        topics: count("topics")?,
        partitions: count("partitions")?,
        leaderless: count("leaderless_partitions")?,
        under_replicated: count("under_replicated_partitions")?,
        ..members
    };
    Ok(status.with_health(health))
}

async fn fetch_status(
    client: &mut KafkaClient,
    controllers: &BootstrapControllers,
) -> Result<ClusterStatus> {
    let (cluster_id, leader) = client.describe_cluster().await?;
    let mut status = ClusterStatus { cluster_id, ..ClusterStatus::default() };
    let health = match leader {
        Some(leader) => {
            let started_at = Instant::now();
            loop {
                let (quorum, health) = describe_at_leader(controllers, client, &leader).await?;
                status.quorum = Some(quorum);
                if !wait_for_evidence(health.as_ref().map(|it| &it.assessment), started_at).await {
                    break health;
                }
            }
        }
        None => describe_quorum_and_health(client).await?.1,
    };
    let voters = status.quorum.iter().flat_map(|voter| &voter.voters).map(|voter| voter.id);
    let voters: Vec<BrokerId> = voters.collect();
    let brokers = DescribeClusterRequest::default().with_endpoint_type(1);
    let brokers = client.send(2, &brokers.with_include_fenced_brokers(true)).await?;
    check_error_code(brokers.error_code)?;
    // If no broker is alive, the response names a controller in place of the brokers.
    let brokers = brokers.brokers.iter().filter(|broker| !voters.contains(&broker.broker_id));
    status.brokers = brokers.map(|broker| (broker.broker_id, broker.is_fenced)).collect();
    count_partitions(client, &mut status).await?;
    let HealthAnswer { assessment, versions, voters, .. } =
        health.with_context(|| format!("{UNKNOWN_HEALTH}: the controller {TOO_OLD}"))?;
    Ok(ClusterStatus { versions, voters, ..status }.with_health(assessment))
}

/// Asks the leader, because only it knows the positions of the voters. Also tries the other addresses,
/// because the one that the leader advertises may not work from here.
async fn describe_at_leader(
    controllers: &BootstrapControllers,
    client: &mut KafkaClient,
    leader: &HostAndPort,
) -> Result<(QuorumStatus, Option<HealthAnswer>)> {
    if let (Some(quorum), health) = describe_quorum_and_health(client).await? {
        return Ok((quorum, health));
    }
    let ask = async |client: &mut KafkaClient| {
        Ok(match describe_quorum_and_health(client).await? {
            (Some(quorum), health) => LeaderAnswer::Final((quorum, health)),
            (None, _) => LeaderAnswer::NotLeader(None),
        })
    };
    let servers = [leader].into_iter().chain(&controllers.servers).cloned().collect();
    let answer = find_leader(&controllers.security, servers, Duration::ZERO, ask).await;
    let context = || format!("the leader, {}, does not answer", join(&leader.0, leader.1));
    Ok(answer.with_context(context)?.1)
}

/// The quorum as this node describes it; `None`: it is not the leader.
pub(crate) async fn describe_quorum(client: &mut KafkaClient) -> Result<Option<QuorumStatus>> {
    Ok(describe_quorum_and_health(client).await?.0)
}

/// The quorum if this node leads, and the health of the cluster if it is a YAKt node.
async fn describe_quorum_and_health(
    client: &mut KafkaClient,
) -> Result<(Option<QuorumStatus>, Option<HealthAnswer>)> {
    let request = cluster_health_monitor::health_question();
    let response = client.send(DESCRIBE_QUORUM_VERSION, &request).await?;
    let health = response.unknown_tagged_fields.get(&HEALTH_TAG);
    let health = health.map(|json| serde_json::from_slice(json)).transpose();
    Ok((parse_quorum(&response)?, health.context(UNKNOWN_HEALTH)?))
}

fn parse_quorum(response: &DescribeQuorumResponse) -> Result<Option<QuorumStatus>> {
    check_error_code(response.error_code)?;
    let partition = response.topics.first().and_then(|topic| topic.partitions.first());
    let partition = partition.context("the DescribeQuorum response is empty")?;
    if partition.error_code == ResponseError::NotLeaderOrFollower.code() {
        return Ok(None);
    }
    check_error_code(partition.error_code)?;
    let voters = &partition.current_voters;
    let leader = voters.iter().find(|voter| voter.replica_id == partition.leader_id);
    let now = leader.map_or(-1, |voter| voter.last_fetch_timestamp);
    let end = leader.map_or(0, |voter| voter.log_end_offset);
    let voters = voters.iter().map(|voter| {
        let node = response.nodes.iter().find(|node| node.node_id == voter.replica_id);
        let listener = node.and_then(|node| node.listeners.first());
        let caught_up = Some(voter.last_caught_up_timestamp).filter(|time| *time >= 0);
        VoterStatus {
            id: voter.replica_id,
            address: listener.map(|listener| join(&listener.host, listener.port)),
            lag: (end - voter.log_end_offset.max(0)).max(0),
            behind_ms: caught_up.map(|time| (now - time).max(0)),
        }
    });
    let voters = voters.collect();
    let leader = partition.leader_id;
    let epoch = partition.leader_epoch;
    Ok(Some(QuorumStatus { leader, epoch, is_by_leader: true, now, voters }))
}

async fn count_partitions(client: &mut KafkaClient, status: &mut ClusterStatus) -> Result<()> {
    let mut cursor = None;
    for _ in 0..PAGES_MAX {
        let starts_mid_topic =
            cursor.as_ref().is_some_and(|cursor: &Cursor| cursor.partition_index > 0);
        let mut request = DescribeTopicPartitionsRequest::default()
            .with_response_partition_limit(i32::MAX)
            .with_cursor(cursor);
        request.unknown_tagged_fields.insert(COUNTS_TAG, Bytes::new());
        let response = client.send(0, &request).await?;
        if let Some(counts) = decode_counts(&response) {
            status.topics = counts.topics;
            status.partitions = counts.partitions;
            status.leaderless = counts.leaderless;
            status.under_replicated = counts.under_replicated;
            return Ok(());
        }
        status.topics +=
            response.topics.len() - usize::from(starts_mid_topic && !response.topics.is_empty());
        for partition in response.topics.iter().flat_map(|topic| &topic.partitions) {
            status.partitions += 1;
            status.leaderless += usize::from(partition.leader_id == NO_BROKER);
            let is_behind = partition.isr_nodes.len() < partition.replica_nodes.len();
            status.under_replicated += usize::from(is_behind);
        }
        let Some(next_cursor) = response.next_cursor else { return Ok(()) };
        let next_cursor = Cursor::default()
            .with_topic_name(next_cursor.topic_name)
            .with_partition_index(next_cursor.partition_index);
        cursor = Some(next_cursor);
    }
    Err(anyhow!("the cluster has more partitions than this command can examine"))
}

fn check_error_code(code: i16) -> Result<()> {
    let error = ResponseError::try_from_code(code);
    ensure!(
        error != Some(ResponseError::ClusterAuthorizationFailed),
        "this user is not authorized: grant DESCRIBE on the cluster, or name a file with other credentials as \
         --command-config"
    );
    match error {
        None => Ok(()),
        Some(error) => Err(anyhow!("the controller returned {error:?}")),
    }
}
