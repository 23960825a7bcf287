//! Finds out whether a controller that this quorum has replaced is active again.
//!
//! Brokers that have seen a later epoch ignore such a controller. A broker without metadata, new or with a lost disk,
//! would follow it, and would mark the replicas of all newer topics as stray.

use anyhow::Result;

use super::kafka_client::KafkaClient;
use super::{log_fetcher, quorum_description};
use crate::security::ConnectionSecurity;
use yakt_core::base::ids::{BrokerId, Epoch, SKIPPED_EPOCHS};
use yakt_core::settings::Settings;

/// The replaced controller that is active at this address, and its epoch. `None`: it has another cluster, or
/// was not replaced. `epoch`: the current epoch of this quorum.
pub(crate) async fn leader_at(
    security: &ConnectionSecurity,
    settings: &Settings,
    server: &(String, u16),
    epoch: Epoch,
) -> Result<Option<(BrokerId, Epoch)>> {
    let mut connection = KafkaClient::connect(security, server).await?;
    if log_fetcher::fetch_cluster_id(&mut connection).await? != settings.identity.cluster_id {
        return Ok(None);
    }
    let Some(quorum) = quorum_description::describe_quorum(&mut connection).await? else {
        return Ok(None);
    };
    let leader = quorum.voters.iter().find(|voter| voter.id == quorum.leader);
    let leader = leader.map(|voter| (voter.id, voter.directory_id));
    // A quorum of one takes an epoch from the clock at each start, which may be later than the current one.
    let is_excluded = leader.is_some_and(|leader| settings.identity.left_behind.contains(&leader));
    // A former leader of this quorum may not know yet that there is a new one. Its epoch is not so much
    // older.
    let is_earlier = quorum.epoch < epoch.saturating_sub(SKIPPED_EPOCHS / 2);
    Ok((is_excluded || is_earlier).then_some((quorum.leader, quorum.epoch)))
}
