//! Changes a sessionless broker: its address or its status, or unregisters it. Each change is one record of
//! that broker, so its number of changes increases by one.

use serde::{Deserialize, Serialize};

use super::register_sessionless_broker::decide_registration;
use super::{YaktResponse, broker_endpoints, registered_broker};
use crate::base::ids::Uuid;
use crate::base::refusal::{self, Refusal};
use crate::image::BrokerRegistration;
use crate::records::RegisterBrokerRecord;
use crate::rules::brokers::broker_changes;
use crate::rules::{BrokerChangePlan, Decision, DecisionContext};

/// The request. Absent fields keep their values.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct UpdateSessionlessBroker {
    /// The incarnation id of the broker.
    pub incarnation_id: Uuid,
    /// The new host.
    pub host: Option<String>,
    /// The new port.
    pub port: Option<u16>,
    /// Number of the new security protocol.
    pub security_protocol: Option<i16>,
    /// The new status.
    pub status: Option<SessionlessStatus>,
}

/// The new status of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SessionlessStatus {
    /// Fenced: it may neither lead nor be in an ISR.
    Fenced,
    /// Unfenced.
    Alive,
    /// Unregistered.
    Closed,
}

impl UpdateSessionlessBroker {
    pub(super) fn decide(
        &self,
        ctx: &DecisionContext<'_>,
    ) -> Result<Decision<YaktResponse>, Refusal> {
        let (incarnation, broker) = registered_broker(ctx, self.incarnation_id)?;
        if !incarnation.sessionless {
            return Err(refusal::invalid_request(
                "The broker registered itself and sends heartbeats: only these change its state.",
            ));
        }
        if ctx.soft_state.is_busy(broker.id) {
            return Err(refusal::broker_is_busy(broker.id));
        }
        let response =
            YaktResponse::Broker { incarnation_id: incarnation.id, broker_id: broker.id.0 };
        let is_fenced = match self.status {
            Some(SessionlessStatus::Closed) => {
                return Ok(broker_changes::add_plan(
                    Decision::answer(response),
                    ctx,
                    BrokerChangePlan::unregister(broker),
                ));
            }
            Some(status) => status == SessionlessStatus::Fenced,
            None => broker.fenced,
        };
        if self.host.is_none() && self.port.is_none() && self.security_protocol.is_none() {
            // A record is written even if the status is the same, so that the change is counted.
            let plan = if is_fenced {
                BrokerChangePlan::fence(broker)
            } else {
                BrokerChangePlan::unfence(broker)
            };
            return Ok(broker_changes::add_plan(Decision::answer(response), ctx, plan));
        }
        self.update_address_and_status(ctx, broker, is_fenced, response)
    }

    /// Only a whole registration can change the address, so one is written with the same incarnation and
    /// epoch.
    fn update_address_and_status(
        &self,
        ctx: &DecisionContext<'_>,
        broker: &BrokerRegistration,
        is_fenced: bool,
        response: YaktResponse,
    ) -> Result<Decision<YaktResponse>, Refusal> {
        let current_endpoint = broker.end_points.first();
        let host =
            self.host.as_deref().or_else(|| current_endpoint.map(|endpoint| &*endpoint.host));
        let port = self.port.or_else(|| current_endpoint.map(|endpoint| endpoint.port));
        let current_protocol = || current_endpoint.map(|endpoint| endpoint.security_protocol);
        let security_protocol =
            self.security_protocol.or_else(current_protocol).unwrap_or_default();
        let record = RegisterBrokerRecord {
            end_points: broker_endpoints(host, port, security_protocol)?,
            fenced: is_fenced,
            ..broker.to_record()
        };
        if broker.fenced || !is_fenced {
            return decide_registration(ctx, record, response);
        }
        // Fencing first moves its leaderships; the registration is the last record.
        let sessionless_brokers = vec![broker.id];
        let mut plan = BrokerChangePlan::fence(broker);
        plan.last = vec![record.clone().into()];
        let decision =
            Decision { sessionless: sessionless_brokers, ..Decision::answer(response.clone()) };
        let decision = broker_changes::add_plan(decision, ctx, plan);
        if decision.plan.is_none() {
            return Ok(decision);
        }
        // This is too much for one batch, and the extra state must change with the registration. So the
        // address changes first, and fencing follows as a separate change in several batches.
        let address_change =
            decide_registration(ctx, RegisterBrokerRecord { fenced: false, ..record }, response)?;
        Ok(broker_changes::add_plan(address_change, ctx, BrokerChangePlan::fence(broker)))
    }
}
