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

use crate::api::WriteRequest;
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
mod tests {
    use super::*;
    use crate::base::ids::{DivergedBroker, Uuid};
    use crate::rules::DisconnectedBroker;
    use crate::rules::test_cluster::{CLUSTER_ID, NODE, TestCluster, all_features, directory_id};
    use kafka_protocol::protocol::StrBytes;

    /// A valid registration of broker `id` with this incarnation.
    fn registration_request(id: i32, incarnation: u128) -> BrokerRegistrationRequest {
        let text = |text: &str| StrBytes::from_string(text.to_owned());
        let feature = |feature: &BrokerFeature| {
            Feature::default()
                .with_name(text(&feature.name))
                .with_min_supported_version(feature.min_supported_version)
                .with_max_supported_version(feature.max_supported_version)
        };
        let listener = Listener::default().with_name(text("PLAINTEXT")).with_host(text("h"));
        BrokerRegistrationRequest::default()
            .with_broker_id(BrokerId(id))
            .with_cluster_id(text(CLUSTER_ID))
            .with_incarnation_id(Uuid::from_u128(incarnation))
            .with_listeners(vec![listener.with_port(9092)])
            .with_features(all_features().iter().map(feature).collect())
            .with_log_dirs(vec![directory_id(id)])
            .with_previous_broker_epoch(-1)
    }

    #[track_caller]
    fn assert_registration(
        fixture: &mut TestCluster,
        request: &BrokerRegistrationRequest,
        code: i16,
        expected_records: &[&str],
    ) {
        assert_eq!(fixture.send_request(request, 4).error_code, code);
        assert_eq!(fixture.take_records(), expected_records);
    }

    /// Responses that Apache's controller gave, and YAKt's own rules.
    #[test]
    fn invalid_registration_gets_kafka_error_code() {
        #[track_caller]
        fn assert_rejected(code: i16, modify: impl FnOnce(&mut BrokerRegistrationRequest)) {
            let mut request = registration_request(3, 1);
            modify(&mut request);
            assert_registration(
                &mut TestCluster::new().with_brokers(2).clear_records(),
                &request,
                code,
                &[],
            );
        }
        let ids = |ids: &[u128]| ids.iter().copied().map(Uuid::from_u128).collect();
        assert_rejected(104, |request| request.cluster_id = StrBytes::from_static_str("other"));
        assert_rejected(101, |request| request.broker_id = BrokerId(1));
        assert_rejected(102, |request| request.is_migrating_zk_broker = true);
        assert_rejected(119, |request| request.log_dirs.clear());
        assert_rejected(119, |request| request.log_dirs = ids(&[2]));
        assert_rejected(119, |request| request.log_dirs = ids(&[700, 701, 700]));
        assert_rejected(119, |request| request.log_dirs = ids(&[101]));
        assert_rejected(42, |request| request.listeners[0].security_protocol = 7);
        assert_rejected(42, |request| request.listeners[0].name = StrBytes::default());
        assert_rejected(119, |request| {
            request.listeners[0].host = StrBytes::from_static_str("http://h:9092")
        });
        assert_rejected(42, |request| {
            request.listeners = vec![request.listeners[0].clone(); ENDPOINTS_MAX + 1]
        });
        assert_rejected(35, |request| request.features[0].max_supported_version = 29);
        assert_rejected(119, |request| {
            request.features.retain(|request| &*request.name != features::METADATA_VERSION)
        });
        assert_rejected(35, |request| {
            request.features.retain(|request| &*request.name != features::ELR_VERSION)
        });
        assert_rejected(35, |request| {
            request.features.retain(|request| &*request.name != features::KRAFT_VERSION)
        });
        assert_rejected(119, |request| request.broker_id = NODE);
        assert_rejected(119, |request| request.broker_id = BrokerId(-1));
    }

    #[test]
    fn registrations_are_refused_while_a_broker_has_diverged() {
        let mut fixture = TestCluster::new().with_brokers(1).clear_records();
        let broker = BrokerId(3);
        let directory_id = directory_id(3);
        let diverged_broker = DivergedBroker {
            broker,
            directory_id,
            end_offset: 900,
            last_epoch: 7,
            divergence_offset: 5,
        };
        fixture.soft_state.broker_logs.diverged = vec![diverged_broker];
        for id in [2, 3] {
            let refusal =
                fixture.decide(&registration_request(id, 1), 4).expect_err("it would cost records");
            assert_eq!(refusal, refusal::broker_has_diverged(&diverged_broker));
            assert!(
                refusal.text.contains("yakt let-go") && !refusal.text.contains('…'),
                "{refusal}"
            );
        }
        fixture.soft_state.apply(SoftStateChange::DivergedBrokerAdmitted { broker, directory_id });
        let expected_record = format!("register 3 epoch={} fenced", fixture.image.end_offset());
        assert_registration(&mut fixture, &registration_request(3, 1), 0, &[&expected_record]);
    }

    /// Each start of a broker leaves a registration in the extra state.
    #[test]
    fn oversized_registration_is_rejected() {
        let feature =
            |feature_index| Feature::default().with_name(format!("{feature_index:030}").into());
        for (features, code) in [(1_000, 0), (2_000, 42)] {
            let mut request = registration_request(3, 1);
            request.features.extend((0..features).map(feature));
            request.log_dirs = (1_000..2_000).map(Uuid::from_u128).collect();
            assert_eq!(
                TestCluster::new().clear_records().send_request(&request, 4).error_code,
                code,
                "{features}"
            );
        }
    }

    #[test]
    fn id_conflict_error_names_the_voter() {
        let refusal = TestCluster::new()
            .decide(&registration_request(NODE.0, 1), 4)
            .expect_err("a voter has it");
        assert!(refusal.text.contains("3000"), "{refusal}");
    }

    #[test]
    fn first_registration_is_fenced_with_offset_as_epoch() {
        let mut fixture = TestCluster::new().with_brokers(2).clear_records();
        let offset = fixture.image.end_offset();
        let response = fixture.send_request(&registration_request(3, 1), 4);
        assert_eq!(response.broker_epoch, offset);
        assert_eq!(fixture.take_records(), [format!("register 3 epoch={offset} fenced")]);
        let broker = fixture.image.broker(BrokerId(3)).expect("it is registered");
        assert_eq!((broker.registered_at, broker.log_dirs.len()), (offset, 1));
        // It has no session before its first heartbeat, so another process may take its id.
        assert_eq!(fixture.send_request(&registration_request(3, 2), 4).error_code, 0);
    }

    #[test]
    fn registrations_that_wait_for_an_earlier_plan_get_different_epochs() {
        let mut fixture = TestCluster::new().with_brokers(3).with_topic("t", &[&[1, 2, 3]]);
        fixture.advance_clocks(2 * fixture.settings.broker_session_timeout_ms);
        let (broker, kind) = (BrokerId(1), crate::rules::PlanKind::Fence);
        fixture.soft_state.apply(SoftStateChange::PlanBegun { broker, kind, directories: vec![] });
        let offset = fixture.image.end_offset();
        // Broker 4 has no replica, so it does not wait.
        let epochs = [2, 3, 4].map(|id| {
            let mut decision = fixture.decide(&registration_request(id, 77), 4).unwrap();
            assert_eq!(decision.plan.take().is_some(), id != 4);
            fixture.apply_decision(decision).broker_epoch
        });
        assert_eq!(epochs, [offset, offset + 1, offset + 2]);
        assert!(fixture.image.partitions().all(|it| it.isr_count() == 3));
    }

    #[test]
    fn reregistration_before_session_expiry_needs_fenced_broker_and_same_directory() {
        for (is_fenced, directory, code) in [(false, 1, 101), (true, 9, 101), (true, 1, 0)] {
            let fenced_brokers: &[i32] = if is_fenced { &[1] } else { &[] };
            let mut fixture = TestCluster::new()
                .with_brokers(2)
                .with_fenced_brokers(fenced_brokers)
                .clear_records();
            let broker = BrokerId(1);
            let epoch = fixture.image.broker(broker).expect("the fixture has it").epoch;
            let start_ticks = fixture.ticks;
            fixture.soft_state.touch(broker, epoch, start_ticks);
            let request = registration_request(1, 7).with_log_dirs(vec![directory_id(directory)]);
            assert_eq!(
                fixture.send_request(&request, 4).error_code,
                101,
                "its process may be alive"
            );
            fixture.soft_state.disconnect(&DisconnectedBroker {
                broker,
                epoch,
                at: start_ticks,
                refuses: true,
            });
            assert_eq!(
                fixture.send_request(&request, 4).error_code,
                code,
                "{is_fenced} {directory}"
            );
        }
    }

    #[test]
    fn same_incarnation_keeps_its_epoch() {
        let mut fixture = TestCluster::new().with_brokers(2).clear_records();
        let (incarnation, epoch) = {
            let broker = fixture.image.broker(BrokerId(2)).expect("the fixture has it");
            (broker.incarnation_id.as_u128(), broker.epoch)
        };
        let amended_request = registration_request(2, incarnation).with_rack(Some("r".into()));
        assert_registration(
            &mut fixture,
            &amended_request,
            0,
            &[&format!("register 2 epoch={epoch} unfenced")],
        );
        let broker = fixture.image.broker(BrokerId(2)).expect("it is registered");
        assert_eq!(broker.rack.as_deref(), Some("r"));
        let timeout_ms = fixture.settings.broker_session_timeout_ms;
        assert!(fixture.soft_state.has_session(BrokerId(2), epoch, fixture.ticks, timeout_ms));
    }

    /// The effect of a new process on the partitions of the previous one: (version, previous epoch) ->
    /// records.
    #[test]
    fn clean_shutdown_keeps_broker_in_elr() {
        #[track_caller]
        fn assert_restart(version: i16, knows_epoch: bool, expected: &str) {
            let fixture = TestCluster::new().with_brokers(2).with_topic("a", &[&[1, 2]]);
            let mut fixture = fixture.with_partition_state("a", 0, &[1], 1, &[]).clear_records();
            let epoch = fixture.image.broker(BrokerId(1)).expect("the fixture has it").epoch;
            fixture.advance_clocks(9_001);
            let mut request = registration_request(1, 7);
            request.previous_broker_epoch = if knows_epoch { epoch } else { -1 };
            let first_offset = fixture.image.end_offset();
            assert_eq!(fixture.send_request(&request, version).broker_epoch, first_offset);
            let register = format!("register 1 epoch={first_offset} fenced");
            assert_eq!(fixture.take_records(), [expected.to_owned(), register]);
        }
        assert_restart(4, true, "a-0 isr=[] leader=-1 elr=[1] last=[1]");
        assert_restart(4, false, "a-0 isr=[] leader=-1 last=[1]");
        assert_restart(2, true, "a-0 isr=[] leader=-1 last=[1]");
    }

    #[test]
    fn old_metadata_version_needs_no_directories() {
        let mut fixture = TestCluster::at_version(16).with_brokers(1);
        let mut request = registration_request(2, 1);
        request.log_dirs.clear();
        assert_eq!(fixture.send_request(&request, 1).error_code, 0);
    }

    #[test]
    fn size_of_a_registration_is_that_of_its_encoded_value() {
        let registration =
            RegisterBrokerRecord { rack: Some("a".repeat(200)), ..Default::default() };
        let (record, mut value) =
            (crate::records::Record::from(registration.clone()), bytes::BytesMut::new());
        record.encode_version(record.version_max(), &mut value).unwrap();
        assert_eq!(registration.value_size().unwrap(), value.len());
    }
}
