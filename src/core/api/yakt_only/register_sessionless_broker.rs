//! Registers a sessionless broker. YAKt chooses its incarnation id, its directory id and its features, which
//! are all that this release supports.

use serde::{Deserialize, Serialize};

use super::{YaktResponse, broker_endpoints};
use crate::api::broker_registration::check_broker_id;
use crate::base::features::{FEATURES, gate};
use crate::base::ids::{BrokerId, Uuid, base64};
use crate::base::refusal::{self, Refusal};
use crate::image::BrokerRegistration;
use crate::records::{BrokerFeature, RegisterBrokerRecord};
use crate::rules::brokers::broker_changes;
use crate::rules::elections::leader_eligibility::metadata_version;
use crate::rules::{BrokerChangePlan, Decision, DecisionContext, ReadContext, SoftStateChange};

/// The request.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RegisterSessionlessBroker {
    /// The id, which no broker or voter may have.
    pub broker_id: i32,
    /// The host for clients; requires `port`.
    pub host: Option<String>,
    /// The port for clients; requires `host`.
    pub port: Option<u16>,
    /// Number of the listener's security protocol.
    pub security_protocol: i16,
    /// Its rack.
    pub rack: Option<String>,
    /// Whether it starts fenced.
    pub fenced: bool,
}

impl RegisterSessionlessBroker {
    pub(super) fn decide(
        &self,
        ctx: &DecisionContext<'_>,
    ) -> Result<Decision<YaktResponse>, Refusal> {
        let broker_id = BrokerId(self.broker_id);
        check_broker_id(&ctx.view, broker_id)?;
        if ctx.soft_state.is_busy(broker_id) {
            return Err(refusal::broker_is_busy(broker_id));
        }
        if let Some(broker) = ctx.image.broker(broker_id) {
            return Err(taken_id_error(ctx, broker));
        }
        let record = RegisterBrokerRecord {
            broker_id,
            incarnation_id: ctx.random.uuid(),
            broker_epoch: ctx.image.end_offset(),
            end_points: broker_endpoints(self.host.as_deref(), self.port, self.security_protocol)?,
            features: supported_features(),
            rack: self.rack.clone(),
            fenced: self.fenced,
            log_dirs: choose_log_dirs(ctx, broker_id),
            ..RegisterBrokerRecord::default()
        };
        let response =
            YaktResponse::Broker { incarnation_id: record.incarnation_id, broker_id: broker_id.0 };
        decide_registration(ctx, record, response)
    }
}

/// Unlike with Kafka's request, the end of a session does not free the id.
fn taken_id_error(ctx: &DecisionContext<'_>, broker: &BrokerRegistration) -> Refusal {
    let (id, uuid) = (broker.id.0, base64(broker.incarnation_id));
    let advice = if ctx.image.is_sessionless(broker.id) {
        "Use it as it is, change it with POST /register_broker_change, or remove it with DELETE /unregister_broker."
    } else {
        "It registered itself over Kafka's protocol, so choose another brokerId."
    };
    let text = format!("Broker {id} is already registered, with the internalUUID {uuid}. {advice}");
    Refusal::new(refusal::duplicate_broker_registration().code, text)
}

/// The directory of the last sessionless broker with this id, so that the broker keeps its replicas;
/// otherwise a new one.
fn choose_log_dirs(ctx: &DecisionContext<'_>, broker: BrokerId) -> Vec<Uuid> {
    if metadata_version(ctx.image) < gate::DIRECTORIES {
        return Vec::new();
    }
    let closed_brokers = ctx.image.closed_brokers();
    let previous_incarnation = closed_brokers
        .filter(|(incarnation, _)| incarnation.broker_id == broker && incarnation.sessionless)
        .last();
    match previous_incarnation {
        Some((_, registration)) if !registration.log_dirs.is_empty() => {
            registration.log_dirs.clone()
        }
        _ => vec![ctx.random.uuid()],
    }
}

/// All features of this release: a sessionless broker must not block an upgrade of features.
fn supported_features() -> Vec<BrokerFeature> {
    let broker_features = FEATURES.iter().map(|feature| BrokerFeature {
        name: feature.name.to_owned(),
        min_supported_version: feature.min,
        max_supported_version: feature.max,
    });
    broker_features.collect()
}

/// Writes the registration of a sessionless broker. If it unfences the broker, leaders for waiting partitions
/// are elected on the image after this record, because before it the broker cannot be elected.
pub(super) fn decide_registration(
    ctx: &DecisionContext<'_>,
    record: RegisterBrokerRecord,
    response: YaktResponse,
) -> Result<Decision<YaktResponse>, Refusal> {
    let broker = record.broker_id;
    let sessionless_brokers = vec![broker];
    let is_unfencing = !record.fenced && ctx.image.broker(broker).is_none_or(|it| it.fenced);
    let records = vec![record.into()];
    let mut image = ctx.image.clone();
    image
        .apply_records(
            image.end_offset(),
            image.last_epoch(),
            ctx.now,
            &records,
            &sessionless_brokers,
        )
        .map_err(|error| refusal::invalid_registration(error.to_string()))?;

    let mut decision =
        Decision { sessionless: sessionless_brokers, ..Decision::write(records, response) }
            .with_live(SoftStateChange::Forgotten { broker });
    if let Some(registration) = image.broker(broker).filter(|_| is_unfencing) {
        let mut plan = BrokerChangePlan::unfence(registration);
        plan.last.clear();
        let updated_ctx =
            DecisionContext { view: ReadContext { image: &image, ..ctx.view }, ..*ctx };
        decision = broker_changes::add_plan(decision, &updated_ctx, plan);
    }
    Ok(decision)
}
