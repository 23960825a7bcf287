//! Released functions that YAKt no longer calls. Each forwards to the function that has replaced it.

use std::path::{Path, PathBuf};

use anyhow::Result;
use serde_json::Value;

use crate::admin::backup::{DeletedTopics, RestorePlan, RestoreSelection};
use crate::admin::inspect::{
    ChangeQuery, ClusterStatus, Export, WatchEvent, export_with_warnings, status_with_details,
    status_with_details_over_http,
};
use crate::admin::recovery::{StrayOptions, StrayReplicas};
use crate::admin::send_to_leader::send_operation;
use crate::api::yakt_only::{MaintenanceAction, MaintenanceRequest, NodeLiveness};
use crate::client::http_client::HttpClient;
use crate::client::kafka_client::BootstrapControllers;
use crate::controller::cluster_health_monitor::HealthMonitor;
use crate::controller::leader_router::LeaderRouter;
use crate::controller::maintenance_command::Demote;
use crate::describe::{ChangeDescription, ResourceNames, describe_quorum_changes};
use crate::feed::record_origin::LoggedBatch;
use crate::http::{ChangeFilter, OFFSET_MAX, OffsetOrTime, matching_audit_entries};
use crate::ids::{BrokerId, ConfigResource, Millis};
use crate::image::Image;
use crate::metrics::Metrics;
use crate::records::control::ControlRecord;
use crate::rules::ReadContext;
use crate::rules::health::ClusterHealth;
use crate::rules::maintenance::broker_reliability::BrokerDoubt;
use crate::rules::maintenance::demotion_report::DemotionReport;
use crate::rules::maintenance::stop_check::StopReport;
use crate::rules::stored_features::StoredFeature;
use crate::settings::Settings;
use crate::settings::split_combined_mode::{NewNodeId, SplitConfig, split_with_first_start};
use crate::time_and_random::Ticks;

/// Whether only the controller may change this key. Otherwise AlterConfigs on the cluster would suffice to move
/// partitions, for which Kafka requires Alter.
pub fn is_managed_key(resource: &ConfigResource, key: &str) -> bool {
    StoredFeature::of(resource, key) == Some(StoredFeature::Moves)
}

/// Describes control records.
pub fn describe_control_records(records: &[ControlRecord]) -> Vec<ChangeDescription> {
    describe_quorum_changes(records, &[])
}

/// The entries of a batch, in the format of `/v1/audit`.
pub fn audit_entries(logged_batch: &LoggedBatch, names: &ResourceNames) -> Result<Vec<Value>> {
    matching_audit_entries(logged_batch, names, &ChangeFilter::default(), None)
}

/// Parses an offset or a time, for a log that may have any length.
pub fn parse_offset_or_time(text: &str, now: Millis) -> Option<OffsetOrTime> {
    OffsetOrTime::parse(text, now, OFFSET_MAX).ok().map(|(position, _)| position)
}

/// Shows or changes the demotion of these brokers.
pub async fn change_demotions(
    controllers: &BootstrapControllers,
    brokers: &[i32],
    action: MaintenanceAction,
    is_dry_run: bool,
) -> Result<DemotionReport> {
    let request =
        MaintenanceRequest { nodes: brokers.to_vec(), action, is_dry_run, is_command: true };
    send_operation(controllers, &Demote(request.into())).await
}

/// Asks these controllers for the state of the cluster.
pub async fn status(controllers: &BootstrapControllers) -> Result<ClusterStatus> {
    Ok(status_with_details(controllers).await?.0)
}

/// The state of the cluster from the HTTP listener of one node.
pub async fn status_over_http(client: &HttpClient) -> Result<ClusterStatus> {
    Ok(status_with_details_over_http(client).await?.0)
}

/// Writes Kafka's files from the store of a stopped node into `output`, and returns their paths. An existing
/// file is an error.
pub async fn export(settings: &Settings, kind: Export, output: &Path) -> Result<Vec<PathBuf>> {
    export_with_warnings(settings, kind, output, None, &|_| {}).await
}

impl Metrics {
    /// Stores the time of a registered broker's heartbeat.
    pub fn note_heartbeat(&self, broker: BrokerId, time: Ticks) {
        self.node_observations().note_heartbeat(broker, time);
    }

    /// Removes unregistered brokers, if more brokers are stored than registered.
    pub fn remove_unregistered(
        &self,
        registered_count: usize,
        is_registered: impl Fn(BrokerId) -> bool,
    ) {
        self.node_observations().remove_unregistered(registered_count, is_registered);
    }

    /// Stores that the registration of a broker was refused.
    pub fn registration_refused(&self, broker: BrokerId, reason: &str, now: Ticks) {
        self.node_observations().refused_registrations.note(broker, reason, now);
    }

    /// Stores that a broker has registered.
    pub fn registration_accepted(&self, broker: BrokerId) {
        self.node_observations().refused_registrations.forget(broker);
    }

    /// The brokers that have been refused for a while, with the last reason.
    pub fn refused_brokers(&self, now: Ticks) -> Vec<(BrokerId, String)> {
        self.node_observations().refused_registrations.current(now)
    }
}

impl MaintenanceRequest {
    /// The result of the check that this request needs, if it needs one.
    pub fn check_stop(
        &self,
        view: &ReadContext<'_>,
        liveness: &NodeLiveness,
    ) -> Option<StopReport> {
        let doubts = liveness.unresponsive.iter().map(|id| (BrokerId(*id), BrokerDoubt::Silent));
        self.stop_report(view, &doubts.collect(), liveness.now, false)
    }
}

impl HealthMonitor {
    /// The health of the cluster as the leader judges it, or as far as this node knows it if no leader answers.
    pub async fn ask(&self, leader: &LeaderRouter) -> ClusterHealth {
        self.assess(leader).await.health
    }
}

impl StrayReplicas {
    /// Reads the disks of the broker with this properties file, which must be stopped, and the metadata of its
    /// controllers. Changes nothing. With `should_restore_separately`, replicas without a place become topics of their own.
    pub async fn find(file: &Path, should_restore_separately: bool) -> Result<Self> {
        Self::find_with_options(
            file,
            &StrayOptions { should_restore_separately, ..StrayOptions::default() },
        )
        .await
    }
}

impl HttpClient {
    /// Passes the changes since that moment to `on_event`, then each new change when it is committed. Returns the
    /// first error of `on_event`, or an error if the first connection fails.
    pub async fn follow(
        &self,
        start_position: Option<&str>,
        on_event: &mut (dyn FnMut(WatchEvent) -> Result<()> + Send),
    ) -> Result<()> {
        self.read_changes(
            &ChangeQuery { since: start_position.map(str::to_owned), ..ChangeQuery::default() },
            on_event,
        )
        .await
    }
}

/// Splits the contents of a file.
pub fn split(text: &[u8], new_id: NewNodeId) -> Result<SplitConfig> {
    Ok(split_with_first_start(text, new_id)?.0)
}

impl RestorePlan {
    /// Compares both states, without the log between them.
    pub fn plan(
        backup: &Image,
        current_image: &Image,
        selection: &RestoreSelection,
    ) -> Result<Self> {
        Self::from_backup(
            backup,
            current_image,
            &DeletedTopics::default(),
            selection,
            current_image.last_time(),
        )
    }
}
