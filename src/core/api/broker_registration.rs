//! BrokerRegistration (62): registers a broker at its start.
//!
//! The incarnation id identifies the broker's process. The same process may update its registration and keeps
//! its epoch. A new process gets a new epoch and starts fenced; before that, the broker is removed from all
//! ISRs and leaderships. Version 3 adds the previous epoch, which shows a clean shutdown; version 4 allows
//! features with level 0 (`ClusterControlManager.registerBroker`, 4.3.1).

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::broker_registration_request::{Feature, Listener};
use kafka_protocol::messages::{BrokerRegistrationRequest, BrokerRegistrationResponse};

use crate::api::{BrokerRequest, WriteRequest};
use crate::base::features::{self, gate};
use crate::base::ids::{BrokerId, ENDPOINTS_MAX, base64, directory, security_protocol};
use crate::base::refusal::{self, Refusal};
use crate::base::text::normalization;
use crate::image::BrokerRegistration;
use crate::records::{BrokerEndpoint, BrokerFeature, NoOpRecord, RegisterBrokerRecord};
use crate::rules::brokers::broker_changes;
use crate::rules::elections::leader_eligibility::metadata_version;
use crate::rules::{BrokerChangePlan, Decision, DecisionContext, ReadContext, SoftStateChange};
use crate::settings::listeners::host_alone;

/// The first version in which `previous_broker_epoch` is set.
const PREVIOUS_EPOCH_SINCE: i16 = 3;
/// Largest registration, as an encoded record, in bytes. Snapshots keep it long after this incarnation ended.
/// A thousand features and a thousand log directories fit, which is more than any broker has.
const REGISTRATION_BYTES_MAX: usize = 64 * 1024;

impl WriteRequest for BrokerRegistrationRequest {
    fn decide(
        &self,
        ctx: &DecisionContext<'_>,
    ) -> Result<Decision<BrokerRegistrationResponse>, Refusal> {
        if !normalization::is_same(&self.cluster_id, &ctx.settings.identity.cluster_id) {
            return Err(refusal::inconsistent_cluster_id(
                &ctx.settings.identity.cluster_id,
                &self.cluster_id,
            ));
        }
        check_broker_id(ctx, self.broker_id)?;
        if let Some(diverged_broker) = ctx.soft_state.broker_logs.registration_blocker(
            ctx.image,
            self.broker_id,
            &self.log_dirs,
        ) {
            return Err(refusal::broker_has_diverged(diverged_broker));
        }
        let existing_broker = ctx.view.image.broker(self.broker_id);
        let same_incarnation =
            existing_broker.is_some_and(|broker| broker.incarnation_id == self.incarnation_id);
        if existing_broker
            .is_some_and(|broker| !same_incarnation && !can_replace_registration(self, ctx, broker))
        {
            return Err(refusal::duplicate_broker_registration());
        }
        if self.is_migrating_zk_broker {
            let text = "Controller does not support registering ZK brokers.";
            return Err(Refusal::new(ResponseError::BrokerIdNotRegistered, text));
        }
        let metadata_version = metadata_version(ctx.image);
        if metadata_version >= gate::DIRECTORIES {
            check_directories(self, ctx)?;
        }
        let end_points = broker_endpoints(&self.listeners)?;
        check_features(self, ctx)?;

        let record = RegisterBrokerRecord {
            broker_id: self.broker_id,
            is_migrating_zk_broker: false,
            incarnation_id: self.incarnation_id,
            broker_epoch: ctx.image.end_offset(),
            end_points,
            features: self.features.iter().map(BrokerFeature::from).collect(),
            rack: self.rack.as_ref().map(|rack| rack.to_string()),
            fenced: true,
            in_controlled_shutdown: false,
            log_dirs: if metadata_version >= gate::DIRECTORIES {
                self.log_dirs.clone()
            } else {
                Vec::new()
            },
            cordoned_log_dirs: None,
        };
        check_record_size(&record)?;
        Ok(match existing_broker.filter(|_| same_incarnation) {
            Some(broker) => amend_registration(record, broker),
            None => register_new_incarnation(self, ctx, record, existing_broker),
        })
    }

    fn refuse(&self, refusal: &Refusal) -> BrokerRegistrationResponse {
        BrokerRegistrationResponse::default().with_error_code(refusal.code()).with_broker_epoch(-1)
    }

    fn broker_request(&self) -> Option<BrokerRequest<'_>> {
        Some(BrokerRequest::Registration(self))
    }

    fn broker(&self) -> Option<BrokerId> {
        Some(self.broker_id)
    }
}

/// Whether a new process may replace the registered one. In Kafka it waits until the session is over. Here it need not
/// wait if the registered process is fenced, has closed its connections, and has released the lock of a log directory.
fn can_replace_registration(
    request: &BrokerRegistrationRequest,
    ctx: &DecisionContext<'_>,
    broker: &BrokerRegistration,
) -> bool {
    let timeout_ms = ctx.settings.broker_session_timeout_ms;
    if !ctx.soft_state.has_session(broker.id, broker.epoch, ctx.ticks, timeout_ms) {
        return true;
    }
    let shares_directory = is_clean_restart(request, ctx, broker)
        || broker.log_dirs.iter().any(|id| request.log_dirs.contains(id));
    broker.fenced && ctx.soft_state.is_crashed_or_stopping(broker.id) && shares_directory
}

/// Whether the registered process has flushed its logs, and left its epoch in the directories of the new one.
fn is_clean_restart(
    request: &BrokerRegistrationRequest,
    ctx: &DecisionContext<'_>,
    broker: &BrokerRegistration,
) -> bool {
    ctx.version >= PREVIOUS_EPOCH_SINCE && broker.epoch == request.previous_broker_epoch
}

/// Updates the registration of the same process.
fn amend_registration(
    record: RegisterBrokerRecord,
    broker: &BrokerRegistration,
) -> Decision<BrokerRegistrationResponse> {
    let record = RegisterBrokerRecord {
        broker_epoch: broker.epoch,
        fenced: broker.fenced,
        in_controlled_shutdown: broker.in_controlled_shutdown,
        ..record
    };
    Decision::write(vec![record.into()], success_response(broker.epoch))
        .with_live(SoftStateChange::Registered { broker: broker.id, epoch: broker.epoch })
}

fn success_response(epoch: i64) -> BrokerRegistrationResponse {
    BrokerRegistrationResponse::default().with_broker_epoch(epoch)
}

/// Whether a broker may have this id, for registrations over Kafka's protocol and HTTP.
pub(crate) fn check_broker_id(view: &ReadContext<'_>, id: BrokerId) -> Result<(), Refusal> {
    if view.quorum.is_voter(id) || view.settings.node_id == id {
        return Err(voter_id_conflict(id));
    }
    if id.0 < 0 {
        return Err(refusal::invalid_registration("A broker id cannot be negative."));
    }
    Ok(())
}

/// The id belongs to a voter. Node ids and broker ids share one range: a broker with the leader's id would
/// end its process.
pub fn voter_id_conflict(id: BrokerId) -> Refusal {
    let id = id.0;
    refusal::invalid_registration(format!(
        "Broker id {id} belongs to controller {id}; a broker needs an id that no controller has."
    ))
}

/// The listeners as in the record. If two have the same name, the later one counts.
fn broker_endpoints(listeners: &[Listener]) -> Result<Vec<BrokerEndpoint>, Refusal> {
    check_listeners(
        listeners.iter().map(|listener| (&*listener.name, listener.security_protocol)),
    )?;
    let mut end_points: Vec<BrokerEndpoint> = Vec::new();
    for listener in listeners {
        let end_point = BrokerEndpoint {
            name: listener.name.to_string(),
            host: parse_broker_host(&listener.host)?,
            port: listener.port,
            security_protocol: listener.security_protocol,
        };
        match end_points
            .iter_mut()
            .find(|existing_endpoint| existing_endpoint.name == end_point.name)
        {
            Some(existing_endpoint) => *existing_endpoint = end_point,
            None => end_points.push(end_point),
        }
    }
    Ok(end_points)
}

/// Checks the host that clients connect to, for registrations over Kafka's protocol and HTTP.
pub(super) fn parse_broker_host(text: &str) -> Result<String, Refusal> {
    host_alone(text).map_err(|error| refusal::invalid_registration(format!("{error}.")))
}

/// Checks the names and security protocols of listeners. Kafka's controller resigns if the protocol is
/// unknown; an invalid request is no reason for that.
pub(super) fn check_listeners<'a>(
    listeners: impl ExactSizeIterator<Item = (&'a str, i16)>,
) -> Result<(), Refusal> {
    if listeners.len() > ENDPOINTS_MAX {
        return Err(refusal::invalid_request(format!(
            "A node has at most {ENDPOINTS_MAX} listeners, not {}.",
            listeners.len()
        )));
    }
    for (name, protocol) in listeners {
        if name.is_empty() {
            return Err(refusal::invalid_request("A listener has no name."));
        }
        if security_protocol(protocol).is_none() {
            return Err(refusal::invalid_request(format!(
                "Listener {name} has the unknown security protocol {protocol}."
            )));
        }
    }
    Ok(())
}

impl From<&Feature> for BrokerFeature {
    fn from(feature: &Feature) -> Self {
        Self {
            name: feature.name.to_string(),
            min_supported_version: feature.min_supported_version,
            max_supported_version: feature.max_supported_version,
        }
    }
}

fn check_directories(
    request: &BrokerRegistrationRequest,
    ctx: &DecisionContext<'_>,
) -> Result<(), Refusal> {
    if request.log_dirs.is_empty() {
        return Err(refusal::invalid_registration("No directories specified in request"));
    }
    if request.log_dirs.iter().any(|id| directory::is_reserved(*id)) {
        return Err(refusal::invalid_registration("Reserved directory ID in request"));
    }
    let distinct: BTreeSet<_> = request.log_dirs.iter().collect();
    if distinct.len() != request.log_dirs.len() {
        return Err(refusal::invalid_registration("Duplicate directory ID in request"));
    }
    for other_broker in
        ctx.image.brokers().filter(|other_broker| other_broker.id != request.broker_id)
    {
        if let Some(duplicate) = other_broker.log_dirs.iter().find(|id| distinct.contains(id)) {
            return Err(refusal::invalid_registration(format!(
                "Broker {} is already registered with directory {}",
                other_broker.id.0,
                base64(*duplicate)
            )));
        }
    }
    Ok(())
}

fn check_features(
    request: &BrokerRegistrationRequest,
    ctx: &DecisionContext<'_>,
) -> Result<(), Refusal> {
    let finalized_level = |name: &str| match name {
        features::KRAFT_VERSION => ctx.image.features().kraft_version(),
        name => ctx.image.features().level(name),
    };
    for feature in &request.features {
        let range = feature.min_supported_version..=feature.max_supported_version;
        let level = finalized_level(&feature.name);
        if !range.contains(&level) {
            return Err(unsupported_level_error(&feature.name, level, &range));
        }
    }
    let has_feature = |name: &str| request.features.iter().any(|feature| &*feature.name == name);
    if !has_feature(features::METADATA_VERSION) {
        return Err(refusal::invalid_registration(
            "Request features do not contain 'metadata.version'",
        ));
    }
    for feature in features::FEATURES.iter().filter(|feature| !has_feature(feature.name)) {
        let level = finalized_level(feature.name);
        if level != 0 {
            return Err(unsupported_level_error(feature.name, level, &(0..=0)));
        }
    }
    Ok(())
}

/// The broker does not support the finalized level of a feature.
fn unsupported_level_error(name: &str, level: i16, range: &RangeInclusive<i16>) -> Refusal {
    refusal::unsupported_version(format!(
        "Unable to register because the broker does not support finalized version {level} of \
         {name}. The broker wants a version between {} and {}, inclusive.",
        range.start(),
        range.end()
    ))
}

fn check_record_size(record: &RegisterBrokerRecord) -> Result<(), Refusal> {
    if !record.value_size().is_ok_and(|size| size <= REGISTRATION_BYTES_MAX) {
        return Err(refusal::invalid_request(format!(
            "A registration has at most {REGISTRATION_BYTES_MAX} bytes in the log."
        )));
    }
    Ok(())
}

/// Registers a new process, after the records that remove the previous one from ISRs and leaderships. The
/// broker's epoch is the offset of the first of these records.
fn register_new_incarnation(
    request: &BrokerRegistrationRequest,
    ctx: &DecisionContext<'_>,
    record: RegisterBrokerRecord,
    existing_broker: Option<&BrokerRegistration>,
) -> Decision<BrokerRegistrationResponse> {
    let is_clean = existing_broker.is_some_and(|broker| is_clean_restart(request, ctx, broker));
    let decision = Decision::answer(success_response(record.broker_epoch));
    let plan = BrokerChangePlan::restart(ctx, record, is_clean);
    let mut decision = broker_changes::add_plan(decision, ctx, plan);
    if decision.records.is_empty() {
        // The records of the plan follow later. This one takes the offset, so that no other broker gets it as its epoch.
        decision.records.push(NoOpRecord {}.into());
    }
    decision
}

#[cfg(test)]
mod tests;
