//! Reads a cluster whose controllers are Apache's. `yakt observe` follows their log for as long as it runs; the other
//! commands read it once.
//!
//! After its login, the observer sends controllers only ApiVersions, DescribeCluster, DescribeQuorum, Fetch and FetchSnapshot.
//! It has no node id, so the quorum does not list it. It deletes old history when it takes a snapshot, which is after 20 MiB of
//! records at the earliest.
//!
//! | file | contents |
//! |---|---|
//! | `quorum_observer` | applies the committed records, and lets the leader confirm the state |
//! | `observer_publisher` | the `PublishedState` of an observer, and its age |
//! | `observer_directory` | the directory of `yakt observe`: its owner, snapshots, gaps |
//! | `observed_log` | the segments in it, as the history for HTTP |

mod observed_log;
mod observer_directory;
mod observer_publisher;
mod quorum_observer;

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context, Result};

pub(crate) use self::observer_directory::ObserverDirectory;
pub(crate) use self::quorum_observer::QuorumObserver;
use super::status::{ClusterStatus, QuorumStatus, VoterStatus};
use crate::client::bootstrap_controllers::BootstrapControllers;
use crate::client::leader_search::NoLeader;
use crate::client::properties_file::read_properties;
use crate::client::quorum_description::voter_address;
use crate::controller::leader_router::LeaderRouter;
use crate::controller::read_context::view;
use crate::feed::PublishedState;
use crate::node::observer::start_read_only_router;
use yakt_core::base::ids::{NO_BROKER, Voter};
use yakt_core::base::locks::lock;
use yakt_core::health::{self, HealthAssessment, HealthEvidence};
use yakt_core::rules::Caller;
use yakt_core::rules::configs::MIN_INSYNC_REPLICAS;
use yakt_core::settings::NodeIdentity;
use yakt_core::settings::listeners::join;
use yakt_core::settings::{LOG_COMPARISON_KEY, Settings};

/// Stands for the cluster id where the controllers do not tell it.
pub(crate) const UNKNOWN_CLUSTER_ID: &str = "unknown";

/// The keys of a properties file that apply to what is read, too: the log does not have their values.
const INHERITED_KEYS: [&str; 2] = [MIN_INSYNC_REPLICAS, "unclean.leader.election.enable"];

/// The values of [`INHERITED_KEYS`] in the file that has named the controllers. A broker's file without `min.insync.replicas` shows that it is 1.
pub(crate) fn inherited_keys(
    controllers: &BootstrapControllers,
) -> Result<BTreeMap<String, String>> {
    let Some(file) = &controllers.file else { return Ok(BTreeMap::new()) };
    let mut keys = read_properties(file)?;
    if keys.get("process.roles").is_some_and(|roles| roles.contains("broker")) {
        keys.entry(MIN_INSYNC_REPLICAS.to_owned()).or_insert_with(|| "1".to_owned());
    }
    keys.retain(|key, _| INHERITED_KEYS.contains(&key.as_str()));
    Ok(keys)
}

/// The settings of a command that reads the log once.
fn command_settings(controllers: &BootstrapControllers) -> Result<Settings> {
    let cluster_id = UNKNOWN_CLUSTER_ID.to_owned();
    Ok(for_apache_controllers(Settings {
        identity: NodeIdentity { cluster_id, ..NodeIdentity::default() },
        given: inherited_keys(controllers)?,
        ..Settings::default()
    }))
}

/// These settings for a process that is not a node, and judges elections as Apache's controllers make them.
pub(crate) fn for_apache_controllers(mut settings: Settings) -> Settings {
    settings.given.insert(LOG_COMPARISON_KEY.to_owned(), "false".to_owned());
    Settings { node_id: NO_BROKER, compares_logs: false, ..settings }
}

/// Reads the state of these controllers, and keeps it current while `ask` uses a controller that cannot write.
pub(crate) async fn ask_read_only_controller<T>(
    controllers: &BootstrapControllers,
    ask: impl AsyncFnOnce(LeaderRouter) -> Result<T>,
) -> Result<T> {
    let mut follower = follower_after_last_state(controllers);
    follower.catch_up().await?;
    let publisher = follower.publisher().clone();
    let settings = Arc::new(command_settings(controllers)?);
    let (router, _) =
        start_read_only_router(publisher.subscribe(), settings, publisher.clock(), &Arc::default());
    let result = tokio::select! {
        result = Box::pin(ask(router)) => result,
        error = follower.follow() => Err(error),
        () = publisher.watch_age() => unreachable!("it has no end"),
    };
    *lock(&controllers.last_state) = Some(follower.image().clone());
    result
}

fn follower_after_last_state(controllers: &BootstrapControllers) -> Box<QuorumObserver> {
    let image = lock(&controllers.last_state).take().unwrap_or_default();
    Box::new(QuorumObserver::in_memory(controllers, image))
}

/// The status of a cluster from its log. Without a leader, only that is known.
pub(super) async fn status_from_log(controllers: &BootstrapControllers) -> Result<ClusterStatus> {
    let mut follower = follower_after_last_state(controllers);
    let result = follower.catch_up().await;
    if result.is_ok() {
        *lock(&controllers.last_state) = Some(follower.image().clone());
    }
    let (state, report) = (follower.publisher().current_state(), follower.publisher().report());
    let cluster_id = controllers.cluster_id_if_allowed().await.ok().flatten();
    let cluster_id = cluster_id.unwrap_or_else(|| UNKNOWN_CLUSTER_ID.to_owned());
    let observer = Some(report.clone());
    let status = ClusterStatus { cluster_id, observer, ..ClusterStatus::default() };
    match result {
        Err(error) if error.is::<NoLeader>() => {
            return Ok(status.with_health(HealthAssessment::without_leader()));
        }
        result => result?,
    }
    let now = report.confirmed_at.context("the leader has not confirmed the state")?;
    let settings = command_settings(controllers)?;
    let caller = Caller::internal();
    let assessment = health::assess(&HealthEvidence {
        replicas: &state.quorum.replicas,
        leading_ms: report.leading_ms(now),
        ..HealthEvidence::of(view(&state, &settings, &caller, 0), now, None)
    });
    let counts = state.image.counts();
    let status = ClusterStatus {
        quorum: quorum_status(&state),
        brokers: state.image.brokers().map(|broker| (broker.id, broker.fenced)).collect(),
        topics: counts.topics,
        partitions: counts.partitions,
        leaderless: counts.leaderless,
        under_replicated: counts.under_replicated,
        ..status
    };
    Ok(status.with_health(assessment))
}

fn quorum_status(state: &PublishedState) -> Option<QuorumStatus> {
    let quorum = &state.quorum;
    let leader = quorum.replicas.iter().find(|row| Some(row.id) == quorum.leader)?;
    let now = leader.last_fetch_ms;
    let voter_status = |voter: &Voter| {
        let row = quorum.replicas.iter().find(|row| voter.is_replica(row));
        let caught_up_time = row.map(|row| row.last_caught_up_ms).filter(|time| *time >= 0);
        VoterStatus {
            id: voter.id,
            address: voter_address(voter).ok().map(|(host, port)| join(&host, port)),
            lag: (leader.end_offset - row.map_or(0, |row| row.end_offset.max(0))).max(0),
            behind_ms: caught_up_time.map(|time| (now - time).max(0)),
        }
    };
    let voters = quorum.voters.iter().map(voter_status).collect();
    Some(QuorumStatus { leader: leader.id, epoch: quorum.epoch, is_by_leader: true, now, voters })
}
