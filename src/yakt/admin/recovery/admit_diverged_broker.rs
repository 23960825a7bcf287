//! `yakt let-go`: lists the replicas that a diverged broker would lose, and allows it to register. It runs on the
//! broker's machine, because only its disks tell what it has.

use std::path::Path;

use anyhow::{Result, bail, ensure};
use xxhash_rust::xxh3::xxh3_64;

use crate::admin::replica_dirs::replicas_on_disk::BrokerLogDirs;
use crate::admin::send_to_leader::send_to_leader;
use crate::client::bootstrap_controllers::BootstrapControllers;
use crate::client::properties_file;
use crate::format::meta_properties::MetaProperties;
use yakt_core::api::yakt_only::{AdmitDivergedBroker, YaktRequest, YaktResponse};
use yakt_core::rules::brokers::find_stray_replicas::ReplicasOnDisk;
use yakt_core::settings::Settings;

/// The replicas that a diverged broker would lose if it registered.
#[derive(Debug)]
pub(crate) struct AdmissionPlan {
    /// All replicas of the broker.
    pub disks: BrokerLogDirs,
    /// Those that the metadata does not know, or assigns to other brokers.
    pub strays: Vec<ReplicasOnDisk>,
    /// Whether the broker may register now.
    pub is_agreed: bool,
}

impl AdmissionPlan {
    /// A code for exactly this plan, with which the operator confirms it.
    pub(crate) fn code(&self) -> String {
        let text = format!("{:?} {:?}", self.disks.owner.directory_id, self.strays);
        format!("{:016x}", xxh3_64(text.as_bytes()))
    }
}

/// Asks the controllers which replicas the broker of this properties file would lose. It may register if
/// there are none, or if `confirmation` is the code of this plan.
pub(crate) async fn admit_diverged_broker(
    file: &Path,
    confirmation: Option<&str>,
) -> Result<AdmissionPlan> {
    let controllers = BootstrapControllers::find(None, Some(file), None, &Settings::default())?;
    let disks = BrokerLogDirs::read(&properties_file::read_properties(file)?)?;
    let strays = send_admission_request(&controllers, &disks, None).await?;
    let mut plan = AdmissionPlan { disks, strays, is_agreed: false };
    ensure!(
        confirmation.is_none_or(|code| code == plan.code()),
        "--confirm: the code does not match the current list of replicas; run the command without --confirm to see it"
    );
    if confirmation.is_some() || plan.strays.is_empty() {
        send_admission_request(&controllers, &plan.disks, Some(plan.strays.clone())).await?;
        plan.is_agreed = true;
    }
    Ok(plan)
}

/// The replicas that a broker with these disks would lose.
async fn send_admission_request(
    controllers: &BootstrapControllers,
    disks: &BrokerLogDirs,
    accepted_strays: Option<Vec<ReplicasOnDisk>>,
) -> Result<Vec<ReplicasOnDisk>> {
    let MetaProperties { cluster_id, node_id, directory_id, .. } = &disks.owner;
    let request = AdmitDivergedBroker {
        broker_id: node_id.0,
        directory_id: *directory_id,
        holds: disks.held(),
        agreed: accepted_strays,
    };
    match send_to_leader(controllers, Some(cluster_id), &YaktRequest::AdmitDivergedBroker(request))
        .await?
    {
        YaktResponse::StrayReplicas { strays } => Ok(strays),
        other => bail!("unexpected response from the leader: {other:?}"),
    }
}
