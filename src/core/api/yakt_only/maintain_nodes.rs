//! `yakt can-stop`, `yakt demote` and their HTTP routes: requests for `rules/maintenance`.
//!
//! Reports read many partitions, so `controller/maintenance_command.rs` makes them on another thread. The decision gives it what
//! only the active controller knows, and stores demotions. Only [`MaintenanceAction::DemoteIfCanStop`] reads partitions here,
//! because its check and its records must be one decision.

use std::collections::BTreeSet;

use kafka_protocol::error::ResponseError;
use serde::{Deserialize, Serialize};

use crate::base::ids::{ApiKey, BrokerId, Millis, Uuid};
use crate::base::refusal::{self, Refusal, invalid_request};
use crate::image::Image;
use crate::records::Record;
use crate::rules::access::authorize::{AclOperation, AclResource, RequestAuthorizer};
use crate::rules::access::omitted_authorizer;
use crate::rules::maintenance::broker_reliability::{BrokerDoubts, RequestMark};
use crate::rules::maintenance::demotion_report::DemotionReport;
use crate::rules::maintenance::demotions::{DemotionState, Demotions};
use crate::rules::maintenance::doubts_for_stop;
use crate::rules::maintenance::stop_check::{StopCheck, StopReport, is_broker, is_controller};
use crate::rules::stored_state::move_intent::MoveIntent;
use crate::rules::topics::topic_names::check_topic_name;
use crate::rules::{Decision, DecisionContext, ReadContext};

/// Most nodes in one request.
const NODES_PER_REQUEST_MAX: usize = 1_000;
/// Most topics whose outage one request accepts.
const ACCEPTED_TOPICS_MAX: usize = 10_000;

const MOVES_WARNING: &str = "The controller is moving partitions, and its next moves can change this answer. `yakt demote \
    --if-can-stop` keeps them from doing so";
const OBSERVER_WARNING: &str = "This is advice: Apache Kafka's controllers do not show the heartbeats of brokers, and nothing \
    keeps another operation from stopping a node at the same time";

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
    /// Whether a warning refuses the stop. Requests of earlier releases omit it if it is false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_strict: bool,
    /// The topics whose outage does not prevent the stop. They need not exist.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub accepted_topics: Vec<String>,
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
    /// Cancels the demotion of the brokers. One that is not demoted is not an error, so that the request can be repeated.
    Cancel,
}

impl MaintenanceRequest {
    /// The request of a command without options. If its action has a check, that is strict.
    pub fn new(nodes: Vec<i32>, action: MaintenanceAction) -> Self {
        let is_strict =
            matches!(action, MaintenanceAction::CanStop | MaintenanceAction::DemoteIfCanStop(_));
        let accepted_topics = Vec::new();
        Self { nodes, action, is_dry_run: false, is_command: true, is_strict, accepted_topics }
    }

    /// This request with the options of its check.
    pub fn with_check(self, is_strict: Option<bool>, accepted_topics: Vec<String>) -> Self {
        Self { is_strict: is_strict.unwrap_or(self.is_strict), accepted_topics, ..self }
    }

    /// Whether its action only reads.
    pub fn is_read(&self) -> bool {
        matches!(self.action, MaintenanceAction::CanStop | MaintenanceAction::Show)
    }

    /// The nodes, each once.
    pub fn node_ids(&self) -> BTreeSet<BrokerId> {
        self.nodes.iter().copied().map(BrokerId).collect()
    }

    /// Whether this request needs a check. A conditional demotion that is repeated has passed it already.
    pub fn needs_stop_check(&self, image: &Image) -> bool {
        let demotions = Demotions::of(image);
        match self.action {
            MaintenanceAction::CanStop => true,
            MaintenanceAction::DemoteIfCanStop(request_id) => !self
                .nodes
                .iter()
                .all(|id| demotions.is_demoted_by_request(BrokerId(*id), request_id)),
            _ => false,
        }
    }

    /// The result of the check that this request needs, if it needs one. Voters count if they have caught up since `began`.
    pub fn stop_report(
        &self,
        view: &ReadContext<'_>,
        doubts: &BrokerDoubts,
        began: Millis,
    ) -> Option<StopReport> {
        if !self.needs_stop_check(view.image) {
            return None;
        }
        let takes_no_lock = self.action == MaintenanceAction::CanStop;
        let demoted_brokers =
            if takes_no_lock { Vec::new() } else { Demotions::of(view.image).demoted_brokers() };
        let unresponsive_ids: Vec<_> = doubts.keys().copied().collect();
        let check = StopCheck {
            nodes: &self.node_ids(),
            unresponsive_brokers: &unresponsive_ids,
            demoted_brokers: &demoted_brokers,
            accepted_topics: &self.accepted_topics,
            began,
        };
        let (mut report, permanent_reasons) = check.report(view, doubts);
        if takes_no_lock && !report.brokers.is_empty() && may_start_moves(view.image) {
            report.warnings.push(MOVES_WARNING.to_owned());
        }
        if self.is_strict {
            report.make_strict(permanent_reasons);
        }
        // `yakt observe` is not a member of the quorum.
        let is_observer = view.quorum.observes_apache();
        report.warnings.extend(is_observer.then(|| OBSERVER_WARNING.to_owned()));
        Some(report)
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

    /// Makes the change of a request that arrived at `request`. The response is the check that has refused it, if one has.
    pub fn change_demotions(
        &self,
        ctx: &DecisionContext<'_>,
        request: RequestMark,
    ) -> Result<Decision<Option<StopReport>>, Refusal> {
        self.validate(ctx)?;
        let report = self.stop_report(ctx, &doubts_for_stop(ctx, request), ctx.now);
        Ok(match report.filter(|report| !report.can_stop) {
            None => Decision::write(self.demotion_records(ctx.image), None),
            refusal => Decision::answer(refusal),
        })
    }

    /// Refuses ids that do not fit the action, and topics that the caller may not name.
    pub fn validate(&self, view: &ReadContext<'_>) -> Result<(), Refusal> {
        self.check_accepted_topics(view)?;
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

    /// An accepted topic changes the answer only if it exists, so the caller must be allowed to describe it.
    fn check_accepted_topics(&self, view: &ReadContext<'_>) -> Result<(), Refusal> {
        if self.accepted_topics.len() > ACCEPTED_TOPICS_MAX {
            return Err(invalid_request(format!(
                "A request can accept the outage of at most {ACCEPTED_TOPICS_MAX} topics."
            )));
        }
        let authorizer = RequestAuthorizer::of(view, ApiKey::Metadata);
        for name in &self.accepted_topics {
            check_topic_name(name)?;
            if !authorizer.may(AclOperation::Describe, AclResource::Topic(name)) {
                omitted_authorizer::check_caller(view)?;
                let text =
                    format!("To accept the outage of topic {name}, you need Describe on it.");
                return Err(Refusal::new(ResponseError::TopicAuthorizationFailed, text));
            }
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

/// Whether the controller may start further moves without a new request.
fn may_start_moves(image: &Image) -> bool {
    let intent = MoveIntent::of(image);
    intent.paused.is_none()
        && (intent.rebalance.is_some() || !intent.factors.is_empty() || intent.is_emptying(image))
}
