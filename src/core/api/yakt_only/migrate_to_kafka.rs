//! `yakt hand-back`: transfers the quorum to Apache's controllers that follow it as observers. The transfer is final;
//! the way back is another migration (`admin/migration/from_kafka.rs`).
//!
//! One batch of control records names the voters that give the quorum and the voters that get it. It is the last batch
//! of this log:
//!
//! * Brokers and the new controllers read it like any other batch.
//! * A YAKt node that is elected afterwards finds it at the leader barrier and decides nothing
//!   (`controller/quorum_controller/leadership_change.rs`).
//! * Until the new controllers have a leader, each node answers Fetch requests for the last leader, in its
//!   epoch.
//! * A new controller that has the whole log gets no more responses, so that it becomes a candidate.
//! * Then the nodes redirect brokers to the new leader (`node/redirect_after_migration.rs`).
//!
//! So this file checks beforehand everything that could keep the new controllers from leading: their ids, whether they
//! have the whole log, their directory ids, listeners and supported features, and whether all YAKt nodes run a release
//! that never takes the quorum back. Marked partitions and moves are checked in the decision that transfers the quorum, so
//! none can appear after the check.

use serde::{Deserialize, Serialize};

use super::YaktResponse;
use crate::base::features::gate;
use crate::base::ids::{BrokerId, Endpoint, Millis, ReplicaState, Voter};
use crate::image::ControllerRegistration;
use crate::rules::elections::marked_partitions::MarkedPartitions;
use crate::rules::maintenance::demotions::Demotions;
use crate::rules::stored_state::{StoredState, move_removal};
use crate::rules::{Decision, DecisionContext, policy};

/// Most controllers in a request.
const NEW_CONTROLLERS_MAX: usize = 15;
/// A controller is up to date if it had the whole log within this time; it fetches twice a second.
const CATCH_UP_TIMEOUT_MS: Millis = 3_000;
const REPEAT_ADVICE: &str = "run yakt hand-back again to see them and their code, with the release of the active controller";

/// The request: the new controllers.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct MigrateToKafka {
    /// The node ids of the controllers.
    pub to: Vec<i32>,
    /// Whether to migrate, and not only to run the checks.
    pub is_agreed: bool,
    /// The code of the marked partitions that the operator leaves to Kafka. Releases up to 0.7.0 neither send nor read it.
    #[serde(default)]
    pub confirmed_marks: Option<String>,
    /// Whether the operator has confirmed that running moves lose their throttles.
    #[serde(default)]
    pub ends_moves: bool,
}

/// A new controller.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewController {
    /// Its node id.
    pub id: i32,
    /// Its host; empty if unknown.
    pub host: String,
    /// Its port.
    pub port: u16,
    /// Number of records that it lacks; `None` if it does not fetch the log.
    pub lag: Option<i64>,
}

impl MigrateToKafka {
    pub(super) fn decide(&self, ctx: &DecisionContext<'_>) -> Decision<YaktResponse> {
        let mut obstacles = self.general_migration_blockers();
        let mut successors = Vec::new();
        let mut voters = Vec::new();
        for id in self.to.iter().copied().take(NEW_CONTROLLERS_MAX) {
            let candidate = ControllerCandidate::find(ctx, BrokerId(id));
            successors.push(candidate.describe(ctx));
            match candidate.to_voter(ctx) {
                Ok(voter) => voters.push(voter),
                Err(reason) => obstacles.push(format!("controller {id} {reason}")),
            }
        }
        // This reads every partition, so a mere check finds the marks beside the event loop.
        if self.is_agreed && obstacles.is_empty() {
            obstacles.extend(self.unconfirmed_marks(ctx));
        }
        let ends_moves = move_removal::has_operation(ctx.image);
        if self.is_agreed && ends_moves && !self.ends_moves {
            obstacles
                .push(format!("the end of the running moves is not confirmed: {REPEAT_ADVICE}"));
        }
        let is_done = self.is_agreed && obstacles.is_empty();
        let records = StoredState::of(ctx.image).migration_records();
        let decision = Decision::answer(YaktResponse::MigrationToKafka {
            successors,
            obstacles,
            is_done,
            ends_moves,
            has_policy: policy::has_policy(ctx.image),
            ends_demotions: !Demotions::of(ctx.image).demoted_brokers().is_empty(),
        });
        if is_done { Decision { records, new_controllers: voters, ..decision } } else { decision }
    }

    /// The obstacle has no code, because the operator has not seen these marks, or has a command without `--confirm`.
    fn unconfirmed_marks(&self, ctx: &DecisionContext<'_>) -> Option<String> {
        let warning = MarkedPartitions::of(ctx.image).migration_warning()?;
        (warning.obstacle(self.confirmed_marks.as_deref()))
            .map(|_| format!("the current marked partitions are not confirmed: {REPEAT_ADVICE}"))
    }

    fn general_migration_blockers(&self) -> Vec<String> {
        let mut obstacles = Vec::new();
        let is_duplicate =
            |(index, id)| self.to.iter().take(index).any(|earlier_id| earlier_id == id);
        if self.to.is_empty() || self.to.len() > NEW_CONTROLLERS_MAX {
            obstacles.push(format!("1 to {NEW_CONTROLLERS_MAX} controllers have to be named"));
        }
        if self.to.iter().enumerate().any(is_duplicate) {
            obstacles.push("a controller is named twice".to_owned());
        }
        obstacles
    }
}

/// The known data of a possible new controller.
struct ControllerCandidate<'a> {
    id: BrokerId,
    registration: Option<&'a ControllerRegistration>,
    replica_state: Option<&'a ReplicaState>,
}

impl<'a> ControllerCandidate<'a> {
    fn find(ctx: &DecisionContext<'a>, id: BrokerId) -> Self {
        let followers =
            ctx.soft_state.broker_logs.followers.iter().filter(|replica| replica.id == id);
        // Another directory id belongs to a previous data directory of the controller.
        let replica_state = followers.max_by_key(|replica| replica.last_fetch_ms);
        Self { id, registration: ctx.image.controller(id), replica_state }
    }

    fn endpoints(&self, ctx: &DecisionContext<'_>) -> Vec<Endpoint> {
        let default = ctx.settings.controller_listener_names.first();
        let default = default.map_or("CONTROLLER", String::as_str);
        let registered_endpoints =
            self.registration.iter().flat_map(|registration| &registration.end_points);
        let endpoint = registered_endpoints.map(|listener| Endpoint {
            name: listener.name.to_ascii_uppercase(),
            host: listener.host.clone(),
            port: listener.port,
        });
        let mut endpoints: Vec<_> = endpoint.collect();
        endpoints.sort_by_key(|listener| !listener.name.eq_ignore_ascii_case(default));
        endpoints
    }

    fn describe(&self, ctx: &DecisionContext<'_>) -> NewController {
        let endpoint = self.endpoints(ctx).into_iter().next();
        let (host, port) =
            endpoint.map_or_else(Default::default, |listener| (listener.host, listener.port));
        let lag =
            self.replica_state.map(|replica| (ctx.image.end_offset() - replica.end_offset).max(0));
        NewController { id: self.id.0, host, port, lag }
    }

    /// The controller as a voter, or the reason why it cannot be one: the rest of a sentence that begins with
    /// its name.
    fn to_voter(&self, ctx: &DecisionContext<'_>) -> Result<Voter, String> {
        if ctx.image.broker(self.id).is_some() {
            return Err("has the id of a broker: each node needs its own".to_owned());
        }
        if ctx.quorum.is_voter(self.id) {
            return Err(
                "has the id of a node of this quorum: format it with another one".to_owned()
            );
        }
        let Some(follower) = self.replica_state else {
            return Err("does not follow this quorum: format it with --no-initial-controllers, name this quorum in its \
                        controller.quorum.bootstrap.servers, and start it"
                .to_owned());
        };
        if ctx.now - follower.last_caught_up_ms > CATCH_UP_TIMEOUT_MS {
            return Err("has not caught up yet: wait".to_owned());
        }
        if follower.directory_id.is_nil() {
            return Err("does not report its directory id: it needs Kafka 3.9 or newer".to_owned());
        }
        if ctx.image.features().metadata_version() < Some(gate::CONTROLLER_REGISTRATION) {
            return Err(
                "cannot register its listeners below metadata.version 3.7-IV0: raise the level \
                        (kafka-features.sh upgrade)"
                    .to_owned(),
            );
        }
        let Some(registration) = self.registration else {
            return Err("has not registered its listeners yet: wait".to_owned());
        };
        let finalized_levels = ctx.image.features().iter().map(|(name, level, _)| (name, level));
        for (feature, level) in finalized_levels.filter(|(_, level)| *level > 0) {
            let supports = registration.supports(feature);
            if !supports
                .is_some_and(|(min_level, max_level)| (min_level..=max_level).contains(&level))
            {
                return Err(format!(
                    "is too old for this cluster, whose {feature} is at level {level}: start it with a newer Kafka"
                ));
            }
        }
        let endpoints = self.endpoints(ctx);
        if endpoints.is_empty() {
            return Err("has no listener that brokers could reach".to_owned());
        }
        Ok(Voter { id: self.id, directory_id: follower.directory_id, endpoints })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::features::METADATA_VERSION;
    use crate::base::ids::{Uuid, directory};
    use crate::records::{
        ControllerEndpoint, ControllerFeature, PartitionChangeRecord, RegisterControllerRecord,
    };
    use crate::rules::test_cluster::{NODE, TestCluster, topic_id};

    /// A cluster with broker 1 and the observers 41 to 43.
    fn cluster_fixture() -> TestCluster {
        let mut fixture = TestCluster::new().with_brokers(1).clear_records();
        for id in [41, 42, 43] {
            register_controller(&mut fixture, id, 30);
            let end_offset = fixture.image.end_offset();
            fixture.soft_state.broker_logs.followers.push(ReplicaState {
                id: BrokerId(id),
                directory_id: Uuid::from_u128(id as u128),
                end_offset,
                last_fetch_ms: fixture.now,
                last_caught_up_ms: fixture.now,
            });
        }
        fixture
    }

    fn register_controller(fixture: &mut TestCluster, id: i32, metadata_version: i16) {
        let features = fixture.image.features().iter().map(|(name, level, _)| ControllerFeature {
            name: name.to_owned(),
            min_supported_version: 0,
            max_supported_version: if name == METADATA_VERSION { metadata_version } else { level },
        });
        let end_point = |name: &str, port| ControllerEndpoint {
            name: name.to_owned(),
            host: format!("c{id}"),
            port,
            security_protocol: 0,
        };
        let record = RegisterControllerRecord {
            controller_id: BrokerId(id),
            features: features.collect(),
            end_points: vec![end_point("OTHER", 1), end_point("CONTROLLER", 9093)],
            ..RegisterControllerRecord::default()
        };
        fixture.write_records(vec![record]);
    }

    /// The obstacles, and the new voters.
    fn decide(fixture: &TestCluster, to: &[i32], is_agreed: bool) -> (Vec<String>, Vec<Voter>) {
        decide_request(
            fixture,
            &MigrateToKafka { to: to.to_vec(), is_agreed, ..Default::default() },
        )
    }

    fn decide_request(
        fixture: &TestCluster,
        request: &MigrateToKafka,
    ) -> (Vec<String>, Vec<Voter>) {
        let decision = request.decide(&fixture.decision_context(0));
        let YaktResponse::MigrationToKafka { successors, obstacles, is_done, .. } =
            decision.response
        else {
            panic!("it answers something else")
        };
        assert_eq!(successors.len(), request.to.len());
        assert_eq!(is_done, !decision.new_controllers.is_empty());
        assert!(decision.records.is_empty());
        (obstacles, decision.new_controllers)
    }

    #[test]
    fn quorum_is_migrated_only_after_confirmation() {
        let fixture = cluster_fixture();
        assert_eq!(decide(&fixture, &[41, 42, 43], false), (Vec::new(), Vec::new()));
        let (obstacles, voters) = decide(&fixture, &[41, 42, 43], true);
        assert_eq!((obstacles.len(), voters.len()), (0, 3));
        let Voter { id, directory_id, endpoints } = &voters[0];
        assert_eq!((id.0, *directory_id), (41, Uuid::from_u128(41)));
        assert_eq!((&*endpoints[0].name, &*endpoints[0].host), ("CONTROLLER", "c41"));
    }

    #[test]
    fn leader_transfers_only_the_marks_that_are_confirmed() {
        let mut fixture = cluster_fixture().with_topic("a", &[&[1], &[1]]);
        let mark = |fixture: &mut TestCluster, partition_id| {
            fixture.write_records([PartitionChangeRecord {
                topic_id: topic_id("a"),
                partition_id,
                directories: Some(vec![directory::REPLACED]),
                ..PartitionChangeRecord::default()
            }]);
            MarkedPartitions::of(&fixture.image).migration_warning().unwrap().code
        };
        let is_transferred = |fixture: &TestCluster, code: Option<&str>| {
            let confirmed_marks = code.map(str::to_owned);
            let request = MigrateToKafka {
                to: vec![41],
                is_agreed: true,
                confirmed_marks,
                ends_moves: false,
            };
            let (obstacles, voters) = decide_request(fixture, &request);
            assert_eq!(obstacles.concat().contains("are not confirmed"), voters.is_empty());
            !voters.is_empty()
        };
        assert!(is_transferred(&fixture, Some("0000abcd")), "the marks of this code have ended");
        let first_code = mark(&mut fixture, 0);
        assert!(!is_transferred(&fixture, None));
        assert!(is_transferred(&fixture, Some(&first_code)));
        let second_code = mark(&mut fixture, 1);
        assert!(!is_transferred(&fixture, Some(&first_code)));
        assert!(is_transferred(&fixture, Some(&second_code)));
    }

    #[test]
    fn running_moves_need_a_confirmation() {
        let cluster = crate::base::ids::ConfigResource::cluster();
        let fixture = cluster_fixture().with_config(cluster, "yakt.decommission", "1");
        for ends_moves in [false, true] {
            let request =
                MigrateToKafka { to: vec![41], is_agreed: true, confirmed_marks: None, ends_moves };
            let decision = request.decide(&fixture.decision_context(0));
            let response = format!("{:?}", decision.response);
            assert_eq!(response.contains("moves is not confirmed"), !ends_moves);
            assert_eq!(decision.new_controllers.len(), usize::from(ends_moves));
        }
    }

    #[test]
    fn the_migration_ends_all_demotions() {
        let cluster = crate::base::ids::ConfigResource::cluster;
        let fixture = cluster_fixture().with_config(cluster(), "yakt.demoted.1", "true");
        let mut fixture = fixture.with_config(cluster(), "yakt.demoted.2", "returning");
        let decision = MigrateToKafka {
            to: vec![41],
            is_agreed: true,
            confirmed_marks: None,
            ends_moves: true,
        }
        .decide(&fixture.decision_context(0));
        let response = fixture.apply_decision(decision);
        assert!(matches!(response, YaktResponse::MigrationToKafka { ends_demotions: true, .. }));
        assert!(Demotions::of(&fixture.image).brokers().is_empty());
    }

    #[track_caller]
    fn assert_migration_blocked(to: &[i32], change: impl FnOnce(&mut TestCluster), expected: &str) {
        let mut fixture = cluster_fixture();
        change(&mut fixture);
        let (obstacles, voters) = decide(&fixture, to, true);
        assert!(obstacles.join("; ").contains(expected), "{obstacles:?}");
        assert!(voters.is_empty(), "nobody gets it");
    }

    #[test]
    fn failed_preconditions_are_reported_and_block_migration() {
        assert_migration_blocked(&[], |_| {}, "have to be named");
        assert_migration_blocked(&[41, 41], |_| {}, "named twice");
        assert_migration_blocked(&[41, 1], |_| {}, "controller 1 has the id of a broker");
        assert_migration_blocked(&[NODE.0], |_| {}, "the id of a node of this quorum");
        assert_migration_blocked(&[41, 44], |_| {}, "controller 44 does not follow");
        assert_migration_blocked(
            &[41],
            |fixture| fixture.now += 3_001,
            "controller 41 has not caught up yet",
        );
        assert_migration_blocked(
            &[42],
            |fixture| register_controller(fixture, 42, 29),
            "metadata.version is at level 30",
        );
        let without_directory = |fixture: &mut TestCluster| {
            fixture.soft_state.broker_logs.followers[0].directory_id = Uuid::nil()
        };
        assert_migration_blocked(&[41], without_directory, "Kafka 3.9");
        let use_version_3_6 =
            |fixture: &mut TestCluster| fixture.image = TestCluster::at_version(14).image;
        assert_migration_blocked(&[41], use_version_3_6, "below metadata.version 3.7-IV0");
    }
}
