//! `yakt can-stop`, `yakt demote` and their HTTP routes: requests for `rules/maintenance`.
//!
//! Reports read many partitions, so `controller/maintenance_command.rs` makes them on another thread. The decision gives it what
//! only the active controller knows, and stores demotions. Only [`MaintenanceAction::DemoteIfCanStop`] reads partitions here,
//! because its check and its records must be one decision.

use std::collections::BTreeSet;

use kafka_protocol::error::ResponseError;
use serde::{Deserialize, Serialize};

use super::YaktResponse;
use crate::ids::{BrokerId, Millis, Uuid};
use crate::image::Image;
use crate::records::Record;
use crate::refusal::{self, Refusal, invalid_request};
use crate::rules::maintenance::demotion_report::DemotionReport;
use crate::rules::maintenance::demotions::{DemotionState, Demotions};
use crate::rules::maintenance::stop_check::{StopCheck, StopReport, is_broker, is_controller};
use crate::rules::maintenance::unresponsive_brokers;
use crate::rules::{Decision, DecisionContext, ReadContext};

/// Most nodes in one request.
const NODES_PER_REQUEST_MAX: usize = 1_000;

/// A request about the maintenance of nodes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MaintenanceRequest {
    /// The ids of brokers; for [`MaintenanceAction::CanStop`] also of controllers.
    pub nodes: Vec<i32>,
    /// What to do.
    pub action: MaintenanceAction,
    /// Whether to return the result without changing anything.
    pub is_dry_run: bool,
    /// Whether a command sends it, and not the HTTP API.
    pub is_command: bool,
}

/// What a [`MaintenanceRequest`] does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MaintenanceAction {
    /// Checks whether the nodes can be stopped.
    CanStop,
    /// Shows the demotion of the brokers.
    Show,
    /// Demotes the brokers.
    Demote,
    /// Demotes the brokers if none of them is demoted, and they can be stopped together with all demoted brokers. The id
    /// identifies the request, so that it succeeds again if it is repeated because its response was lost.
    DemoteIfCanStop(Uuid),
    /// Cancels the demotion of the brokers. One that is not demoted is no error, so that the request can be repeated.
    Cancel,
}

/// What only the active controller knows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeLiveness {
    /// The brokers that are down, or send no heartbeats.
    pub unresponsive: Vec<i32>,
    /// The time of the decision.
    pub now: Millis,
}

impl MaintenanceRequest {
    /// Whether its action only reads.
    pub fn is_read(&self) -> bool {
        matches!(self.action, MaintenanceAction::CanStop | MaintenanceAction::Show)
    }

    /// The nodes, each once.
    pub fn node_ids(&self) -> BTreeSet<BrokerId> {
        self.nodes.iter().copied().map(BrokerId).collect()
    }

    /// The result of the check that this request needs, if it needs one.
    pub fn check_stop(
        &self,
        view: &ReadContext<'_>,
        liveness: &NodeLiveness,
    ) -> Option<StopReport> {
        let nodes = self.node_ids();
        let demotions = Demotions::of(view.image);
        let demoted_brokers = match self.action {
            MaintenanceAction::CanStop => Vec::new(),
            MaintenanceAction::DemoteIfCanStop(request_id)
                if !nodes.iter().all(|id| demotions.is_demoted_by_request(*id, request_id)) =>
            {
                demotions.demoted_brokers()
            }
            _ => return None,
        };
        let unresponsive_ids = super::broker_ids(&liveness.unresponsive);
        let nodes = &nodes;
        let start_time = liveness.now;
        Some(
            StopCheck {
                nodes,
                unresponsive_brokers: &unresponsive_ids,
                demoted_brokers: &demoted_brokers,
                began: start_time,
            }
            .report(view),
        )
    }

    /// The demotions as they would be after this request.
    pub fn preview(&self, view: &ReadContext<'_>) -> Result<DemotionReport, Refusal> {
        let records = self.demotion_records(view.image);
        let mut image_after = view.image.clone();
        if !records.is_empty() {
            let offset = image_after.end_offset();
            let epoch = image_after.last_epoch();
            let time = image_after.last_time();
            let apply_result = image_after.apply_records(offset, epoch, time, &records, &[]);
            apply_result.map_err(|_| refusal::internal())?;
        }
        Ok(DemotionReport::of(&ReadContext { image: &image_after, ..*view }, &self.node_ids()))
    }

    /// The response is [`YaktResponse::StopCheck`] if a check refuses the demotion, and else [`YaktResponse::Liveness`].
    pub(super) fn decide(
        &self,
        ctx: &DecisionContext<'_>,
    ) -> Result<Decision<YaktResponse>, Refusal> {
        self.check_nodes(ctx)?;
        let unresponsive_ids = unresponsive_brokers(ctx).iter().map(|id| id.0).collect();
        let liveness = NodeLiveness { unresponsive: unresponsive_ids, now: ctx.now };
        if self.is_dry_run || self.is_read() {
            return Ok(Decision::answer(YaktResponse::Liveness(liveness)));
        }
        Ok(match self.check_stop(ctx, &liveness).filter(|report| !report.can_stop) {
            Some(report) => Decision::answer(YaktResponse::StopCheck(Box::new(report))),
            None => {
                Decision::write(self.demotion_records(ctx.image), YaktResponse::Liveness(liveness))
            }
        })
    }

    fn check_nodes(&self, view: &ReadContext<'_>) -> Result<(), Refusal> {
        if !(1..=NODES_PER_REQUEST_MAX).contains(&self.nodes.len()) {
            return Err(invalid_request(format!(
                "A request must name 1 to {NODES_PER_REQUEST_MAX} nodes."
            )));
        }
        let image = view.image;
        let demotions = Demotions::of(view.image);
        for id in self.node_ids() {
            let is_known = image.broker(id).is_some()
                || match self.action {
                    MaintenanceAction::CanStop => is_broker(image, id) || is_controller(view, id),
                    // An older release keeps the demotion when it unregisters the broker.
                    MaintenanceAction::Show | MaintenanceAction::Cancel => {
                        demotions.state(id) != DemotionState::None
                    }
                    MaintenanceAction::Demote | MaintenanceAction::DemoteIfCanStop(_) => false,
                };
            let text = match self.action {
                _ if is_known => continue,
                MaintenanceAction::CanStop => {
                    format!("Node {} is neither a registered broker nor a controller.", id.0)
                }
                _ if is_controller(view, id) => {
                    format!("Node {} is a controller: only brokers can be demoted.", id.0)
                }
                _ => format!("Broker {} is not registered.", id.0),
            };
            return Err(Refusal::new(ResponseError::BrokerIdNotRegistered, text));
        }
        Ok(())
    }

    fn demotion_records(&self, image: &Image) -> Vec<Record> {
        let demotions = Demotions::of(image);
        let record = |id| match self.action {
            MaintenanceAction::CanStop | MaintenanceAction::Show => None,
            MaintenanceAction::Demote => demotions.demotion_record(id, None),
            MaintenanceAction::DemoteIfCanStop(request_id) => {
                demotions.demotion_record(id, Some(request_id))
            }
            MaintenanceAction::Cancel if image.broker(id).is_none() => demotions.remove(id),
            MaintenanceAction::Cancel => demotions.cancel(id),
        };
        self.node_ids().into_iter().filter_map(record).collect()
    }
}
