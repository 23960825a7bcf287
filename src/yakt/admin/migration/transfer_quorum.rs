//! `yakt hand-back` on a running cluster: asks the leader to transfer the quorum to Apache's controllers, and waits for
//! their leader.

use std::time::Duration;

use anyhow::{Result, bail};
use tokio::time::{Instant, sleep};

use crate::admin::send_to_leader::{send_operation, send_to_leader};
use crate::client::bootstrap_controllers::BootstrapControllers;
use crate::client::end_quorum_epoch;
use crate::controller::marked_partitions_command::FindMarkedPartitions;
use yakt_core::api::yakt_only::{MigrateToKafka, NewController, YaktRequest, YaktResponse};
use yakt_core::base::ids::{BrokerId, Endpoint, Uuid, Voter};
use yakt_core::rules::confirmation_code::confirmation_code;
use yakt_core::rules::elections::marked_partitions::MarksWarning;

/// The new Kafka controllers elect a leader within this time, even on busy machines.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(60);
/// Interval between requests.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Result of a migration to Apache's controllers, or of its check.
#[derive(Debug)]
pub(crate) struct MigrationOutcome {
    /// The new Kafka controllers.
    pub successors: Vec<NewController>,
    /// What prevents the migration.
    pub obstacles: Vec<String>,
    /// Whether the quorum was transferred.
    pub is_done: bool,
    /// Whether the migration ends a decommission or a rebalance.
    pub ends_moves: bool,
    /// Whether the cluster has rules for topics, or protected topics.
    pub has_topic_policy: bool,
    /// Whether the migration ends the demotion of a broker.
    pub ends_demotions: bool,
}

/// Asks the leader what prevents a migration, and to transfer the quorum if the request says so.
pub(crate) async fn migrate_to_kafka(
    controllers: &BootstrapControllers,
    request: MigrateToKafka,
) -> Result<MigrationOutcome> {
    match send_to_leader(controllers, None, &YaktRequest::MigrateToKafka(request)).await? {
        YaktResponse::MigrationToKafka {
            successors,
            obstacles,
            is_done,
            ends_moves,
            has_policy: has_topic_policy,
            ends_demotions,
        } => Ok(MigrationOutcome {
            successors,
            obstacles,
            is_done,
            ends_moves,
            has_topic_policy,
            ends_demotions,
        }),
        other => bail!("unexpected response from the leader: {other:?}"),
    }
}

/// The warning about partitions whose marks Kafka's controllers do not understand. A failed check is a warning with a
/// code too, because an operator must be able to leave any release. A leader that checks the marks itself does not accept
/// that code for them.
pub(crate) async fn marked_partitions_warning(
    controllers: &BootstrapControllers,
) -> Option<MarksWarning> {
    match send_operation(controllers, &FindMarkedPartitions {}).await {
        Ok(marked_partitions) => marked_partitions.migration_warning(),
        Err(error) => Some(MarksWarning {
            text: format!(
                "cannot check for partitions that have not recovered from an outage, so migrate only while `yakt status` \
                 reports a healthy cluster. The check has failed with: {error:#}"
            ),
            code: confirmation_code("unknown marks"),
        }),
    }
}

/// Waits until these controllers have a leader, and returns its id.
pub(crate) async fn wait_for_leader(
    controllers: &BootstrapControllers,
    successors: &[NewController],
) -> Result<BrokerId> {
    let voter = |successor: &NewController| {
        let name = String::new();
        let host = successor.host.clone();
        let port = successor.port;
        let endpoints = vec![Endpoint { name, host, port }];
        Voter { id: BrokerId(successor.id), directory_id: Uuid::nil(), endpoints }
    };
    let voters: Vec<_> = successors.iter().map(voter).collect();
    let start = Instant::now();
    loop {
        match end_quorum_epoch::describe_successors(&controllers.security, &voters).await {
            Ok(successor) => return Ok(successor.leader),
            Err(error) if start.elapsed() > ELECTION_TIMEOUT => {
                return Err(error.context(
                    "migration done, but the new controllers have not elected a leader yet",
                ));
            }
            Err(_) => sleep(POLL_INTERVAL).await,
        }
    }
}
