//! Tests of the leader's behaviour when proposals or decisions fail. The simulator checks that no
//! acknowledged write is lost in any order of events.

use std::sync::{Arc, Mutex};

use kafka_protocol::messages::{
    AllocateProducerIdsRequest, BrokerHeartbeatRequest, UnregisterBrokerRequest,
};

use super::*;
use crate::controller::{ChangeSource, Proposal, ProposalOutcome};
use yakt_core::api::yakt_only::{MigrateToKafka, RegisterSessionlessBroker, YaktRequest};
use yakt_core::api::{AnyResponse, AnyWriteRequest, erase};
use yakt_core::base::ids::{ApiKey, ConfigResource, NO_BROKER, ReplicaState, Uuid, Voter};
use yakt_core::base::refusal::{self, Refusal};
use yakt_core::records::control::ControlRecord;
use yakt_core::records::{
    ControllerEndpoint, ControllerFeature, PartitionRecord, RegisterControllerRecord, TopicRecord,
};
use yakt_core::rules::Decision;
use yakt_core::rules::activation_records::default_seeds;
use yakt_core::rules::brokers::block_registration_on_divergence::BrokerLogPositions;
use yakt_core::rules::brokers::broker_changes::RECORDS_PER_SLICE_MAX;
use yakt_core::rules::configs::UNCLEAN_LEADER_ELECTION_ENABLE;
use yakt_core::rules::periodic_tasks::ELECTIONS_PER_RUN_MAX;
use yakt_core::rules::test_cluster::TestCluster;

const EPOCH: Epoch = 3;

/// A leader whose proposals are applied only when the test says so.
struct Leader {
    controller: QuorumController,
    now: StepTime,
    proposals: Vec<Proposal>,
    effects: StepEffects,
    results: Arc<Mutex<Vec<Result<(), Refusal>>>>,
}

impl Leader {
    /// Elected with this image and these voters. None of its proposals is applied yet.
    fn newly_elected(image: Image, voters: Vec<Voter>) -> Self {
        let settings = Settings::default();
        let now = StepTime { millis: 1_000, ticks: Ticks(1_000_000) };
        let mut leader = Self {
            controller: QuorumController::new(
                Arc::new(settings),
                default_seeds(30),
                RandomSource::seeded(1),
            ),
            now,
            proposals: Vec::new(),
            effects: StepEffects::default(),
            results: Arc::default(),
        };
        if !voters.is_empty() {
            leader.on_quorum_event(QuorumEvent::Voters(voters));
        }
        let epoch = EPOCH;
        leader.on_quorum_event(QuorumEvent::Leading { epoch, image });
        leader
    }

    fn on_quorum_event(&mut self, event: QuorumEvent) {
        self.step(ControllerEvent::Quorum(event));
    }

    fn step(&mut self, event: ControllerEvent) {
        let mut effects = self.controller.step(event, self.now);
        self.proposals.append(&mut effects.proposals);
        for (reply, response) in effects.replies.drain(..) {
            reply(response);
        }
        self.effects = effects;
    }

    fn report_outcome(&mut self, ticket: u64, outcome: ProposalOutcome) {
        self.on_quorum_event(QuorumEvent::Outcome { ticket, outcome });
    }

    /// Applies all proposals.
    fn apply_all_proposals(&mut self) {
        self.apply_oldest_proposals(self.proposals.len());
    }

    fn apply_oldest_proposals(&mut self, count: usize) {
        for proposal in self.proposals.drain(..count).collect::<Vec<_>>() {
            self.report_outcome(proposal.ticket, ProposalOutcome::Applied);
        }
    }

    fn advance_ms(&mut self, ms: i64) {
        self.now.millis += ms;
        self.now.ticks = self.now.ticks.plus_ms(ms);
    }

    /// Sends a request for producer ids, which writes a record.
    fn send_request(&mut self, request: Box<dyn AnyWriteRequest>) {
        let results = Arc::clone(&self.results);
        let reply = Box::new(move |response: RequestResult| {
            let result = response.result.map(drop).map_err(|(refusal, _response)| refusal);
            results.lock().unwrap().push(result);
        });
        self.step(ControllerEvent::Requests(
            [QueuedRequest {
                request,
                caller: Caller::internal().into(),
                source: ChangeSource::Kafka(ApiKey::AllocateProducerIds),
                version: 0,
                arrived: self.now.ticks,
                reply,
            }]
            .into(),
        ));
    }

    fn take_results(&self) -> Vec<Result<(), Refusal>> {
        std::mem::take(&mut *self.results.lock().unwrap())
    }

    /// The control records of each proposed batch.
    fn control_records(&self) -> Vec<Vec<ControlRecord>> {
        let batches = self.proposals.iter().filter(|proposal| proposal.batch.is_control());
        batches.map(|proposal| proposal.batch.decode_control().unwrap()).collect()
    }
}

fn test_voters() -> Vec<Voter> {
    vec![Voter {
        id: Settings::default().node_id,
        directory_id: Uuid::from_u128(7),
        endpoints: Vec::new(),
    }]
}

/// A cluster with one broker, which requests producer ids.
fn cluster_fixture() -> TestCluster {
    TestCluster::new().with_brokers(1)
}

fn producer_ids_request(fixture: &TestCluster) -> Box<dyn AnyWriteRequest> {
    let broker = fixture.image.broker(BrokerId(1)).unwrap();
    erase(
        AllocateProducerIdsRequest::default()
            .with_broker_id(broker.id)
            .with_broker_epoch(broker.epoch),
    )
}

#[test]
fn term_begins_with_leader_change_and_voters() {
    let leader = Leader::newly_elected(Image::default(), test_voters());
    let [first_batch] = leader.control_records().try_into().unwrap();
    assert!(matches!(
        &first_batch[..],
        [
            ControlRecord::LeaderChange { .. },
            ControlRecord::KRaftVersion(1),
            ControlRecord::KRaftVoters(written)
        ] if *written == test_voters()
    ));
    assert!(leader.proposals[0].batch.is_control(), "it comes first");
}

/// An empty voter set in the log would tell brokers that there are no controllers.
#[test]
fn unknown_voter_set_is_not_written() {
    let mut leader = Leader::newly_elected(Image::default(), Vec::new());
    assert_eq!(leader.control_records()[0].len(), 1);
    leader.proposals.clear();
    leader.on_quorum_event(QuorumEvent::Voters(test_voters()));
    let expected = [ControlRecord::KRaftVersion(1), ControlRecord::KRaftVoters(test_voters())];
    assert_eq!(leader.control_records(), [expected]);
}

#[test]
fn lost_first_batch_is_proposed_again() {
    let mut leader = Leader::newly_elected(Image::default(), test_voters());
    for proposal in std::mem::take(&mut leader.proposals) {
        leader.report_outcome(proposal.ticket, ProposalOutcome::NotAppended);
    }
    assert_eq!(leader.effects.barrier, Some(EPOCH));
    let image = Some(Image::default());
    let epoch = EPOCH;
    leader.on_quorum_event(QuorumEvent::Barrier { epoch, image });
    assert_eq!(leader.control_records()[0].len(), 3);
    assert_eq!(leader.proposals[0].run, 2);
    assert_eq!(leader.proposals[0].batch.base_offset(), 0);
}

#[test]
fn resync_timeout_fails_waiting_requests() {
    let fixture = cluster_fixture();
    let mut leader = Leader::newly_elected(fixture.image.clone(), test_voters());
    leader.apply_all_proposals();
    for _ in 0..2 {
        leader.send_request(producer_ids_request(&fixture));
    }
    let [stuck_proposal, lost_proposal] = std::mem::take(&mut leader.proposals).try_into().unwrap();
    leader.report_outcome(lost_proposal.ticket, ProposalOutcome::NotAppended);
    assert_eq!(leader.take_results().len(), 1, "the lost one is answered");
    assert!(!leader.controller.takes_requests(), "others wait");
    leader.advance_ms(2 * Settings::default().raft_election_max_ms as i64);
    assert!(leader.controller.wake_at().is_some_and(|deadline| deadline <= leader.now.ticks));
    leader.step(ControllerEvent::Tick);
    assert_eq!(leader.effects.resign, Some(EPOCH));
    assert_eq!(leader.take_results(), [Err(refusal::outcome_unknown())]);
    assert!(leader.controller.takes_requests(), "to send them elsewhere");
    leader.send_request(producer_ids_request(&fixture));
    assert_eq!(leader.take_results(), [Err(refusal::not_controller(None))]);

    // No other leader was elected and the majority responds again, so this leader continues with the log.
    leader.report_outcome(stuck_proposal.ticket, ProposalOutcome::Applied);
    assert_eq!(leader.effects.barrier, Some(EPOCH));
    let epoch = EPOCH;
    let image = Some(stuck_proposal.after);
    leader.on_quorum_event(QuorumEvent::Barrier { epoch, image });
    leader.send_request(producer_ids_request(&fixture));
    leader.apply_all_proposals();
    assert_eq!(leader.take_results(), [Ok(())]);
}

/// A leader with follower 41, which is asked to migrate to that controller after another client's write.
fn migrating_leader() -> Leader {
    let mut fixture = cluster_fixture();
    let features = fixture.image.features().iter().map(|(name, level, _)| ControllerFeature {
        name: name.to_owned(),
        min_supported_version: 0,
        max_supported_version: level,
    });
    let record = RegisterControllerRecord {
        controller_id: BrokerId(41),
        features: features.collect(),
        end_points: vec![ControllerEndpoint {
            name: "CONTROLLER".to_owned(),
            host: "c41".to_owned(),
            port: 9093,
            security_protocol: 0,
        }],
        ..RegisterControllerRecord::default()
    };
    fixture.write_records([record]);
    let mut leader = Leader::newly_elected(fixture.image.clone(), test_voters());
    leader.apply_all_proposals();
    let follower = ReplicaState {
        id: BrokerId(41),
        directory_id: Uuid::from_u128(41),
        end_offset: 0,
        last_fetch_ms: leader.now.millis,
        last_caught_up_ms: leader.now.millis,
    };
    let followers = vec![follower];
    leader.step(ControllerEvent::BrokerLogs(BrokerLogPositions {
        followers,
        ..BrokerLogPositions::default()
    }));
    leader.send_request(producer_ids_request(&fixture));
    leader.send_request(Box::new(YaktRequest::MigrateToKafka(MigrateToKafka {
        to: vec![41],
        is_agreed: true,
        ..MigrateToKafka::default()
    })));
    leader.send_request(producer_ids_request(&fixture));
    assert_eq!(
        leader.take_results(),
        [Err(refusal::not_controller(None))],
        "nothing comes behind it"
    );
    let [last_batch] = leader.control_records().try_into().unwrap();
    let [ControlRecord::KRaftVoters(old_voters), ControlRecord::KRaftVoters(new_controllers)] =
        &last_batch[..]
    else {
        panic!("{last_batch:?}")
    };
    assert_eq!(
        (old_voters, new_controllers[0].id, new_controllers.len()),
        (&test_voters(), BrokerId(41), 1)
    );
    leader
}

#[test]
fn controller_never_leads_after_migration_to_kafka() {
    let mut leader = migrating_leader();
    let migrated_image = leader.proposals.last().unwrap().after.clone();
    leader.apply_all_proposals();
    assert_eq!(leader.take_results(), [Ok(()), Ok(())]);
    assert_eq!(leader.effects.barrier, Some(EPOCH));
    leader.on_quorum_event(QuorumEvent::Barrier {
        epoch: EPOCH,
        image: Some(migrated_image.clone()),
    });
    assert!(leader.controller.ahead().is_none() && leader.controller.wake_at().is_none());
    let epoch = EPOCH + 1;
    leader.on_quorum_event(QuorumEvent::Leading { epoch, image: migrated_image });
    assert!(leader.controller.ahead().is_none() && leader.proposals.is_empty());
    leader.send_request(producer_ids_request(&cluster_fixture()));
    assert_eq!(leader.take_results(), [Err(refusal::not_controller(None))]);
}

#[test]
fn leader_keeps_serving_if_migration_batch_is_not_appended() {
    let mut leader = migrating_leader();
    let last_proposal = leader.proposals.pop().unwrap();
    let image_before = leader.proposals.last().unwrap().after.clone();
    leader.apply_all_proposals();
    leader.report_outcome(last_proposal.ticket, ProposalOutcome::NotAppended);
    leader.on_quorum_event(QuorumEvent::Barrier { epoch: EPOCH, image: Some(image_before) });
    assert_eq!(leader.take_results(), [Ok(()), Err(refusal::not_controller(None))]);
    leader.send_request(producer_ids_request(&cluster_fixture()));
    leader.apply_all_proposals();
    assert_eq!(leader.take_results(), [Ok(())]);
}

/// Proposals in flight may never end, and no further requests arrive.
#[test]
fn lost_quorum_contact_fails_requests_immediately() {
    let fixture = cluster_fixture();
    let mut leader = Leader::newly_elected(fixture.image.clone(), test_voters());
    leader.apply_all_proposals();
    leader.send_request(producer_ids_request(&fixture));
    let epoch = EPOCH;
    leader.on_quorum_event(QuorumEvent::OutOfContact { epoch: epoch - 1 });
    assert_eq!(leader.take_results(), [], "that was another term");
    leader.on_quorum_event(QuorumEvent::OutOfContact { epoch });
    assert_eq!(leader.take_results(), [Err(refusal::outcome_unknown())]);
    assert_eq!(leader.effects.resign, Some(epoch));
    assert!(leader.controller.takes_requests());
    leader.send_request(producer_ids_request(&fixture));
    assert_eq!(leader.take_results(), [Err(refusal::not_controller(None))]);
    // The majority responds again.
    leader.apply_all_proposals();
    assert_eq!(leader.effects.barrier, Some(epoch));
}

/// A controller that was paused for almost a session timeout must not fence brokers whose heartbeats it could
/// not receive.
#[test]
fn controller_pause_extends_broker_sessions() {
    let mut fixture = cluster_fixture();
    fixture = fixture.with_topic("a", &[&[1]]);
    let mut leader = Leader::newly_elected(fixture.image.clone(), test_voters());
    leader.apply_all_proposals();
    let is_fenced =
        |leader: &Leader| leader.controller.ahead().unwrap().broker(BrokerId(1)).unwrap().fenced;
    let timeout_ms = Settings::default().broker_session_timeout_ms;
    leader.advance_ms(timeout_ms - 100);
    leader.step(ControllerEvent::Tick);
    leader.apply_all_proposals();
    for _ in 0..20 {
        leader.advance_ms(timeout_ms / 20 - 1);
        leader.step(ControllerEvent::Tick);
        leader.apply_all_proposals();
        assert!(!is_fenced(&leader), "it still has what it missed");
    }
    leader.advance_ms(200);
    leader.step(ControllerEvent::Tick);
    assert!(is_fenced(&leader), "now it has had its whole session");
}

/// All brokers are silent, but the controller wakes often enough to detect its own pause.
#[test]
fn leader_timer_fires_well_within_broker_session_timeout() {
    let leader = Leader::newly_elected(cluster_fixture().image, test_voters());
    let deadline = leader.controller.wake_at().unwrap();
    let timeout_ms = Settings::default().broker_session_timeout_ms;
    assert!(deadline.ms_since(leader.now.ticks) < timeout_ms / 8);
}

/// A request whose decision panics is refused, and the next one is decided normally.
#[test]
fn panic_fails_only_its_request() {
    struct Panics(Box<dyn AnyWriteRequest>);
    impl AnyWriteRequest for Panics {
        fn decide(
            &self,
            _: &DecisionContext<'_>,
        ) -> Result<Decision<Box<dyn AnyResponse>>, Refusal> {
            panic!("on purpose")
        }
        fn refuse(&self, refusal: &Refusal) -> Box<dyn AnyResponse> {
            self.0.refuse(refusal)
        }
        fn needs_confirmation(&self) -> bool {
            false
        }
    }
    let fixture = cluster_fixture();
    let mut leader = Leader::newly_elected(fixture.image.clone(), test_voters());
    leader.apply_all_proposals();
    leader.send_request(Box::new(Panics(erase(BrokerHeartbeatRequest::default()))));
    assert_eq!(leader.take_results(), [Err(refusal::internal())]);
    leader.send_request(producer_ids_request(&fixture));
    leader.apply_all_proposals();
    assert_eq!(leader.take_results(), [Ok(())]);
}

/// Constant client load does not block an operation of many slices, and the operation does not block clients.
#[test]
fn multi_batch_operation_interleaves_with_requests() {
    const SLICES: usize = 5;
    let replicas: Vec<&[i32]> = vec![&[1, 2]; SLICES * RECORDS_PER_SLICE_MAX];
    let fixture = TestCluster::new().with_brokers(2).with_topic("a", &replicas);
    let mut leader = Leader::newly_elected(fixture.image.clone(), test_voters());
    leader.apply_all_proposals();
    leader.send_request(erase(UnregisterBrokerRequest::default().with_broker_id(BrokerId(2))));
    for _ in 0..2 * SLICES {
        while leader.controller.takes_requests() {
            leader.send_request(producer_ids_request(&fixture));
        }
        if leader.controller.busy() {
            leader.step(ControllerEvent::Tick);
        }
        // There are always client proposals in flight.
        leader.apply_oldest_proposals(2);
        assert!(!leader.take_results().is_empty());
    }
    assert!(leader.controller.ahead().unwrap().broker(BrokerId(2)).is_none());
}

/// This holds for any disk latency and any number of elections.
#[test]
fn background_elections_do_not_block_requests() {
    let replicas: Vec<&[i32]> = vec![&[1]; 5 * ELECTIONS_PER_RUN_MAX];
    let mut fixture = TestCluster::new().with_brokers(1).with_topic("a", &replicas);
    let topic = fixture.image.topic_by_name("a").expect("the fixture has it");
    let leaderless_records = topic.partitions().map(|partition| {
        Record::from(PartitionRecord { leader: NO_BROKER, ..partition.to_owned().to_record() })
    });
    let leaderless_records: Vec<_> = leaderless_records.collect();
    fixture.write_records(leaderless_records);
    let mut leader = Leader::newly_elected(fixture.image, test_voters());
    for _ in 0..10 {
        leader.advance_ms(10);
        leader.step(ControllerEvent::Tick);
    }
    assert!(leader.controller.takes_requests());
    while leader.controller.ahead().unwrap().counts().leaderless > 0 {
        assert!(!leader.proposals.is_empty(), "it goes on when something is written");
        leader.apply_all_proposals();
        leader.advance_ms(10);
        leader.step(ControllerEvent::Tick);
    }
}

/// When any broker is unfenced, partitions that can have a leader again get one in the same batch. Here a
/// configuration and a directory that is online again make that possible.
#[test]
fn unfencing_elects_leaders_for_leaderless_partitions() {
    let fixture = TestCluster::new()
        .with_feature(yakt_core::base::features::ELR_VERSION, 0)
        .with_brokers(3)
        .with_topic("a", &[&[1, 3]])
        .with_topic("b", &[&[3]])
        .with_partition_state("a", 0, &[1], -1, &[])
        .with_partition_state("b", 0, &[3], -1, &[])
        .with_config(ConfigResource::topic("a"), UNCLEAN_LEADER_ELECTION_ENABLE, "true")
        .with_fenced_brokers(&[1, 2]);
    let mut leader = Leader::newly_elected(fixture.image.clone(), test_voters());
    leader.apply_all_proposals();
    let broker = fixture.image.broker(BrokerId(2)).expect("the fixture has it");
    let heartbeat = BrokerHeartbeatRequest::default()
        .with_broker_id(broker.id)
        .with_broker_epoch(broker.epoch)
        .with_current_metadata_offset(broker.registered_at);
    leader.send_request(erase(heartbeat));
    let [proposal] = std::mem::take(&mut leader.proposals).try_into().unwrap();
    let records = proposal.batch.decode().unwrap();
    let records: Vec<_> = records.iter().map(|record| fixture.record_text(record)).collect();
    assert_eq!(records, ["broker 2 fenced=-1", "a-0 isr=[3] leader=3 recovery=1", "b-0 leader=3"]);
}

/// The first slice ended the broker's session. Without a new one the broker would never be fenced.
#[test]
fn expired_broker_is_fenced_after_fencing_batch_fails() {
    let replicas: Vec<&[i32]> = vec![&[1]; RECORDS_PER_SLICE_MAX + 1];
    let fixture = TestCluster::new().with_brokers(1).with_topic("a", &replicas);
    let mut leader = Leader::newly_elected(fixture.image.clone(), test_voters());
    leader.apply_all_proposals();
    while !leader.controller.busy() {
        leader.advance_ms(500);
        leader.step(ControllerEvent::Tick);
        leader.apply_all_proposals();
    }
    let operations = &mut leader.controller.leader.as_mut().unwrap().operations;
    let mut operation = operations.take_oldest().unwrap();
    let name = "too long to write ".repeat(10_000);
    let topic_id = Uuid::from_u128(1);
    operation.plan.last = vec![TopicRecord { name, topic_id }.into()];
    operations.push(operation);
    let image = expire_sessions(&mut leader, fixture.image);
    assert!(image.broker(BrokerId(1)).unwrap().fenced);
}

#[test]
fn sessionless_broker_never_expires() {
    let mut leader = Leader::newly_elected(cluster_fixture().image, test_voters());
    leader.apply_all_proposals();
    let request = RegisterSessionlessBroker {
        broker_id: 7,
        host: None,
        port: None,
        security_protocol: 0,
        rack: None,
        fenced: false,
    };
    leader.send_request(Box::new(YaktRequest::RegisterBroker(request)));
    let registered_image = leader.proposals.last().unwrap().after.clone();
    leader.apply_all_proposals();
    let image = expire_sessions(&mut leader, registered_image);
    let is_fenced = |image: &Image, id| image.broker(BrokerId(id)).unwrap().fenced;
    assert!(is_fenced(&image, 1) && !is_fenced(&image, 7));

    let mut next_leader = Leader::newly_elected(image.clone(), test_voters());
    next_leader.apply_all_proposals();
    let image = expire_sessions(&mut next_leader, image);
    assert!(!is_fenced(&image, 7), "the next leader knows it, too");
}

/// A lost proposal does not affect the heartbeats that were received.
#[test]
fn resync_keeps_broker_session_deadlines() {
    let session_ms = Settings::default().broker_session_timeout_ms;
    let fixture = cluster_fixture();
    let mut leader = Leader::newly_elected(fixture.image.clone(), test_voters());
    leader.apply_all_proposals();
    let image = run_without_heartbeats(&mut leader, fixture.image.clone(), session_ms * 2 / 3);
    leader.send_request(producer_ids_request(&fixture));
    let [lost_proposal] = std::mem::take(&mut leader.proposals).try_into().unwrap();
    leader.report_outcome(lost_proposal.ticket, ProposalOutcome::NotAppended);
    leader.on_quorum_event(QuorumEvent::Barrier { epoch: EPOCH, image: Some(image.clone()) });
    let image = run_without_heartbeats(&mut leader, image, session_ms / 4);
    assert!(!image.broker(BrokerId(1)).unwrap().fenced);
    let image = run_without_heartbeats(&mut leader, image, session_ms / 6);
    assert!(image.broker(BrokerId(1)).unwrap().fenced, "its session is no longer for that");
}

/// Each fence holds a copy of what it changed until it is committed.
#[test]
fn mass_fencing_limits_proposals_in_flight() {
    const BROKERS: usize = 20;
    let ids: Vec<[i32; 1]> = (1..=BROKERS as i32).map(|id| [id]).collect();
    let repeat_replica = |id| std::iter::repeat_n(id, RECORDS_PER_SLICE_MAX - 1);
    let replicas: Vec<&[i32]> = ids.iter().flat_map(|id| repeat_replica(&id[..])).collect();
    let fixture = TestCluster::new().with_brokers(BROKERS as i32).with_topic("a", &replicas);
    let mut leader = Leader::newly_elected(fixture.image, test_voters());
    leader.apply_all_proposals();
    let unfenced_count = |leader: &Leader| {
        let image = leader.controller.ahead().unwrap();
        image.brokers().filter(|broker| !broker.fenced).count()
    };
    while unfenced_count(&leader) == BROKERS {
        leader.apply_all_proposals();
        leader.advance_ms(500);
        leader.step(ControllerEvent::Tick);
    }
    leader.step(ControllerEvent::Tick);
    assert!(unfenced_count(&leader) > 0);
    assert_eq!(leader.proposals.len(), PROPOSALS_BEFORE_FENCES_MAX);
    while unfenced_count(&leader) > 0 {
        assert!(!leader.proposals.is_empty(), "it goes on when something is written");
        leader.apply_all_proposals();
        leader.step(ControllerEvent::Tick);
    }
}

/// Broker 1 falls silent, then broker 2, which has so few partitions that its plan could overtake that of broker 1.
/// As in Kafka, broker 2 must be the replica whose log counts, also if it restarts uncleanly and broker 1 loses its disk.
#[test]
fn brokers_leave_isr_in_failure_order() {
    for elr in [0, 1] {
        for own_partitions in [0, 2 * RECORDS_PER_SLICE_MAX] {
            let mut replicas: Vec<&[i32]> = vec![&[2]; own_partitions];
            replicas.extend(vec![&[1][..]; 5 * RECORDS_PER_SLICE_MAX]);
            replicas.extend([&[1, 2][..], &[2, 1]]);
            let fixture =
                TestCluster::new().with_feature(yakt_core::base::features::ELR_VERSION, elr);
            let fixture = fixture.with_brokers(2).with_topic("a", &replicas);
            let mut leader = Leader::newly_elected(fixture.image.clone(), test_voters());
            leader.apply_all_proposals();
            let image = expire_sessions(&mut leader, fixture.image);
            assert!(image.brokers().all(|broker| broker.fenced));
            for partition in image.partitions().filter(|partition| partition.replica_count() == 2) {
                let state = partition.to_owned();
                let last_replicas = vec![BrokerId(2)];
                let expected = match elr {
                    0 => (last_replicas, Vec::new(), Vec::new()),
                    _ => (Vec::new(), last_replicas.clone(), last_replicas),
                };
                assert_eq!((state.isr, state.elr, state.last_known_elr), expected);
            }
        }
    }
}

/// The leader of this image, when the sessions of all brokers have just expired. Its commits take this long.
fn leader_with_expired_sessions(image: Image, commit_ms: i64) -> Leader {
    let mut leader = Leader::newly_elected(image, test_voters());
    while leader.controller.leader.as_ref().unwrap().operations.is_empty() {
        leader.advance_ms(commit_ms);
        leader.apply_all_proposals();
        leader.advance_ms(100);
        leader.step(ControllerEvent::Tick);
    }
    leader
}

/// Lets the leader finish its multi-batch operations. Returns the records of each round of commits.
fn finish_operations(leader: &mut Leader) -> Vec<Vec<Record>> {
    let mut rounds = Vec::new();
    while !leader.proposals.is_empty() {
        while leader.controller.busy() {
            leader.step(ControllerEvent::Tick);
        }
        rounds.push(leader.proposals.iter().flat_map(|it| it.batch.decode().unwrap()).collect());
        leader.apply_all_proposals();
        leader.step(ControllerEvent::Tick);
    }
    assert!(leader.controller.ahead().unwrap().brokers().all(|it| it.fenced));
    rounds
}

/// After the first slice, the partitions of all three brokers change in one pass. The brokers are still fenced in their order.
#[test]
fn fences_of_several_brokers_share_their_slices() {
    let replicas = [&[1, 99][..], &[2, 99], &[3, 99]].repeat(2 * RECORDS_PER_SLICE_MAX);
    let mut fixture = TestCluster::new().with_brokers(3);
    fixture.add_broker(99, None);
    let fixture = fixture.with_topic("a", &replicas);
    let mut leader = leader_with_expired_sessions(fixture.image, 0);
    let records = finish_operations(&mut leader).concat();
    let fence = |record: &Record| match record {
        Record::BrokerRegistrationChange(change) => Some(change.broker_id.0),
        _ => None,
    };
    assert_eq!(records.iter().filter_map(fence).collect::<Vec<_>>(), [1, 2, 3, 99]);
    let before_first_fence = records.iter().position(|it| fence(it).is_some()).unwrap();
    let last_changes = records[..before_first_fence].iter().rev().take(3).map(|it| match it {
        Record::PartitionChange(change) => (change.partition_id, change.leader),
        _ => panic!("{it:?}"),
    });
    assert_eq!(last_changes.collect::<Vec<_>>(), [(5_999, 99), (5_998, 99), (5_997, 99)]);
}

/// Apache's controller writes all changes at once, so long round trips must not multiply.
#[test]
fn slow_quorum_gets_larger_slices() {
    let replicas: Vec<&[i32]> = vec![&[1]; 21 * RECORDS_PER_SLICE_MAX];
    let fixture = TestCluster::new().with_brokers(1).with_topic("a", &replicas);
    for (commit_ms, expected_rounds) in [(5, 10), (100, 2), (300, 1)] {
        let mut leader = leader_with_expired_sessions(fixture.image.clone(), commit_ms);
        assert_eq!(finish_operations(&mut leader).len(), expected_rounds, "{commit_ms} ms");
    }
}

/// The state after two session timeouts without heartbeats.
fn expire_sessions(leader: &mut Leader, image: Image) -> Image {
    run_without_heartbeats(leader, image, 2 * Settings::default().broker_session_timeout_ms)
}

/// The state after this time without heartbeats. The leader steps often, so this is not taken for a pause of
/// the controller.
fn run_without_heartbeats(leader: &mut Leader, mut image: Image, ms: i64) -> Image {
    const STEPS: i64 = 100;
    for _ in 0..STEPS {
        leader.advance_ms(ms / STEPS);
        leader.step(ControllerEvent::Tick);
        if let Some(last_proposal) = leader.proposals.last() {
            image = last_proposal.after.clone();
        }
        leader.apply_all_proposals();
    }
    image
}
