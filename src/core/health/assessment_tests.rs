//! The claims, and the remedies that follow from the evidence.

use std::sync::Arc;

use expect_test::expect;

use super::assessment::ClaimState;
use super::tests::{format_problems, healthy_cluster, replica_state};
use super::*;
use crate::base::ids::{BrokerId, ReplicaState};
use crate::observations::node_findings::NodeFinding;
use crate::observations::quorum_observation::{PeerContact, QuorumObservation};
use crate::rules::brokers::leader_soft_state::ElectionState;
use crate::rules::test_cluster::{TestCluster, broker_ids};

pub(super) struct Observed {
    pub(super) replicas: Vec<ReplicaState>,
    pub(super) reports: Vec<NodeReport>,
    pub(super) brokers: BrokerEvidence,
    pub(super) quorum: QuorumObservation,
    partitions: Option<Arc<PartitionProblems>>,
}

/// Assesses a cluster whose nodes have all just been heard, after an edit.
pub(super) fn assess_after(
    cluster: &TestCluster,
    edit: impl FnOnce(&mut Observed),
) -> HealthAssessment {
    let (now, voters) = (cluster.now, &cluster.quorum.voters);
    let report = |node_id| NodeReport {
        node_id,
        defaults: protective_defaults(&cluster.settings),
        ..NodeReport::default()
    };
    let heartbeat_times =
        cluster.image.brokers().filter(|it| !it.fenced).map(|it| (it.id, now)).collect();
    let mut observed = Observed {
        replicas: voters.iter().map(|voter| replica_state(voter, now, now)).collect(),
        reports: voters.iter().map(|voter| report(voter.id.0)).collect(),
        brokers: BrokerEvidence {
            heartbeat_times,
            receives_heartbeats: true,
            ..BrokerEvidence::default()
        },
        quorum: QuorumObservation {
            voter_sets: vec![broker_ids(&[3000, 3001, 3002])],
            ..QuorumObservation::default()
        },
        partitions: None,
    };
    edit(&mut observed);
    let Observed { replicas, reports, brokers, quorum, partitions } = observed;
    let result = assess(&HealthEvidence {
        reports: &reports,
        brokers,
        quorum,
        replicas: &replicas,
        leading_ms: 10_000,
        ..HealthEvidence::of(cluster.decision_context(0).view, now, partitions)
    });
    assert_eq!(open_claims(&result).is_empty(), result.status() == "healthy");
    result
}

/// The assessment of the active controller, which holds the elections, and its lines for the log.
pub(crate) fn assess_elections(cluster: &TestCluster) -> (HealthAssessment, Vec<String>) {
    let elections = Some((ElectionState::of(&cluster.soft_state), cluster.ticks));
    let view = cluster.decision_context(0).view;
    let partitions = PartitionProblems::from_context(&view, cluster.now, elections);
    let lines = partitions.waits.log_lines(cluster.now).into_iter().map(|it| it.text).collect();
    (assess_after(cluster, |it| it.partitions = Some(partitions.into())), lines)
}

pub(super) fn note_texts(assessment: &HealthAssessment) -> Vec<String> {
    assessment.notes.iter().map(HealthNote::full_text).collect()
}

fn open_claims(assessment: &HealthAssessment) -> Vec<String> {
    let claims = assessment.claims.iter().filter(|it| it.state != ClaimState::Confirmed);
    claims.map(|it| format!("{} {:?}", it.name, it.state)).collect()
}

pub(crate) fn actions(assessment: &HealthAssessment) -> String {
    let actions = assessment.remedies.iter().map(|it| format!("{} {:?}", it.action, it.targets));
    actions.collect::<Vec<_>>().join(", ")
}

#[test]
fn each_missing_piece_of_evidence_prevents_health() {
    let mut cluster = healthy_cluster();
    let claims = |edit: fn(&mut Observed)| open_claims(&assess_after(&cluster, edit)).join(", ");
    assert_eq!(claims(|_| {}), "");
    assert_eq!(claims(|it| it.reports.truncate(2)), "voters_have_no_fault Unknown");
    assert_eq!(claims(|it| it.replicas.truncate(2)), "voters_follow Refuted");
    assert_eq!(claims(|it| it.quorum.joining_members = broker_ids(&[4])), "voters_follow Refuted");
    let uncommitted_vote =
        claims(|it| it.quorum.voter_sets.push(broker_ids(&[3000, 3001, 3002, 4])));
    assert_eq!(uncommitted_vote, "voters_follow Refuted");
    assert_eq!(claims(|it| it.brokers.heartbeat_times.clear()), "brokers_work Unknown");
    assert_eq!(claims(|it| it.brokers = BrokerEvidence::default()), "brokers_work Unknown");
    (cluster.quorum.active, cluster.quorum.leader) = (false, Some(BrokerId(3001)));
    assert_eq!(open_claims(&assess_after(&cluster, |_| {})).len(), 6);
}

#[test]
fn findings_become_problems_also_those_of_a_later_release() {
    let finding = |problem: &str| NodeFinding {
        problem: problem.into(),
        observation: "seen".into(),
        command: None,
    };
    let result = assess_after(&healthy_cluster(), |it| {
        it.replicas.truncate(1);
        it.reports[0].findings = ["stalled_commits", "slow_disks", "notes"].map(finding).into();
        it.reports[1].findings = ["slow_disks", "new_kind"].map(finding).into();
    });
    let expected = [
        "stalled_commits 1: 3000",
        "slow_disks 2: 3000 3001",
        "offline_controllers 1: 3002",
        "new_kind 1: 3001",
    ];
    assert_eq!(format_problems(&result.problems), expected);
    let first = causes_first(&result.problems, &result.remedies)[0];
    assert!(
        first
            .hint
            .starts_with("Controller 3000: seen. Controller 3001: seen. Check the metadata disks"),
        "{first:?}"
    );
}

#[test]
fn remedy_without_a_leader_follows_from_the_answers_of_the_voters() {
    use PeerContact::*;
    let mut cluster = healthy_cluster();
    (cluster.quorum.active, cluster.quorum.leader) = (false, None);
    let with = |second, third| {
        assess_after(&cluster, |it| {
            it.quorum.contacts = [(BrokerId(3001), second), (BrokerId(3002), third)].into()
        })
    };
    assert_eq!(
        actions(&with(ClosedPort, Silent)),
        "start_controllers [3001], check_controllers [3002], recover_quorum []"
    );
    assert_eq!(
        actions(&with(LoginFailed, ClosedPort)),
        "correct_controller_login [3001], start_controllers [3002]"
    );
    assert!(!actions(&with(Answers, ClosedPort)).contains("recover"));
    expect!["A majority of the voters must run on their own directories, and reach each other. Controllers 3001, 3002 run on an empty or another data directory, and cannot vote. Controller 3000 has a copy of the metadata. If controllers 3001, 3002 still have their disks, stop all of them, mount these disks or correct log.dirs, and start them. Only if a majority of the voters has lost its disks permanently, use `yakt recover`: see docs/lost-quorum.md. That can lose the changes that the chosen copy of the metadata lacks."].assert_eq(&with(OtherDirectory, OtherDirectory).problems[0].hint);
}

#[test]
fn voter_that_answers_and_acknowledges_nothing_may_have_a_hanging_disk() {
    let result = assess_after(&healthy_cluster(), |it| {
        it.replicas.truncate(2);
        it.quorum.contacts.insert(BrokerId(3002), PeerContact::Answers);
    });
    assert_eq!(
        actions(&result),
        "read_controller_logs [3002], check_controller_disks [3002], check_controller_links [3002]"
    );
}

#[test]
fn broker_that_may_run_is_not_called_down() {
    let cluster =
        healthy_cluster().with_fenced_brokers(&[2]).with_partition_state("a-b", 0, &[1, 3], 1, &[]);
    let silent = assess_after(&cluster, |_| {});
    assert_eq!(actions(&silent), "check_brokers [2], check_brokers [2], replace_broker [2]");
    assert_eq!(silent.remedies[0].problem, "fenced_brokers", "the cause comes first");
    assert!(
        silent.remedies[2].can_lose.is_some() && silent.remedies[2].text.contains("That can lose")
    );
    let refused = assess_after(&cluster, |it| it.reports[1].failed_logins = vec![1, 2]);
    assert_eq!(
        actions(&refused),
        "correct_broker_login [2], correct_broker_login [2], replace_broker [2]"
    );
    assert_eq!(refused.problems[1].summary, "1 broker is fenced");
}

#[test]
fn refused_login_is_named_while_the_broker_fetches_and_sends_no_heartbeats() {
    let mut cluster =
        healthy_cluster().with_fenced_brokers(&[2]).with_partition_state("a-b", 0, &[1, 3], 1, &[]);
    cluster.now += 1_000;
    let actions_with = |failed_logins: &[i32], has_heartbeat: bool| {
        actions(&assess_after(&cluster, |it| {
            it.replicas.push(ReplicaState { id: BrokerId(2), ..it.replicas[0].clone() });
            it.reports[0].failed_logins = failed_logins.to_vec();
            it.brokers.heartbeat_times.extend(has_heartbeat.then_some((BrokerId(2), cluster.now)));
        }))
    };
    assert_eq!(actions_with(&[2], false), "correct_broker_login [2], correct_broker_login [2]");
    let waits = "wait_for_brokers [2], wait_for_brokers [2]";
    assert_eq!(actions_with(&[], false), waits);
    assert_eq!(actions_with(&[2], true), waits, "another client on its host has failed");
}

#[test]
fn different_defaults_are_a_note_whose_values_need_describe_configs() {
    let mut cluster = healthy_cluster();
    let mut result = assess_after(&cluster, |it| {
        it.reports[2].defaults.insert("default.replication.factor".into(), "2".into());
        // An older release reports none.
        it.reports[1].defaults.clear();
    });
    assert_eq!(result.status(), "healthy");
    expect!["The voters differ in default.replication.factor: controller 3000 has 1; controller 3002 has 2. The leader applies its own file, so give all of them the same value."].assert_eq(&note_texts(&result).join("\n"));
    cluster.settings.authorizer_is_set = true;
    result.hide_from(&cluster.decision_context(0).view);
    assert!(matches!(&note_texts(&result)[..], [note] if !note.contains("factor")), "{result:?}");
}

#[test]
fn text_of_a_client_becomes_no_command_and_no_placeholder() {
    let result = assess_after(&healthy_cluster(), |it| {
        it.reports[1].denied_brokers = vec![(7, "`rm {id}`".into())]
    });
    let remedy = &result.remedies[0];
    assert_eq!(
        (&*remedy.text, &remedy.command, remedy.grants_rights),
        ("Broker 7: `rm {id}`", &None, true)
    );
}

#[test]
fn each_cause_of_refused_brokers_has_its_remedy() {
    let result = assess_after(&healthy_cluster(), |it| {
        it.reports[0].foreign_brokers = vec![(6, "other".into())];
        it.reports[1].denied_brokers =
            [(7, "a"), (8, "b"), (9, "a")].map(|(id, it)| (id, it.into())).into();
        it.reports[1].lockout_commands =
            [(7, "grant a"), (8, "grant b"), (9, "grant a")].map(|(id, it)| (id, it.into())).into();
    });
    expect!["grant_cluster_action [7, 9], grant_cluster_action [8], correct_brokers_controllers [6], format_broker [6]"].assert_eq(&actions(&result));
    assert_eq!(result.remedies[1].command.as_deref(), Some("grant b"));
    assert!(result.remedies[3].text.starts_with("If broker 6 has no data"));
}

#[test]
fn reported_text_has_no_control_characters_in_the_health() {
    let text = || "a\nb\x1b\u{202e}".to_owned();
    let result = assess_after(&healthy_cluster(), |it| {
        let report = &mut it.reports[1];
        for problem in ["ineffective_settings", "slow_disks", "notes"] {
            let (problem, command) = (problem.into(), Some(text()));
            report.findings.push(NodeFinding { problem, observation: text(), command });
        }
        (report.denied_brokers, report.claimed_brokers) = (vec![(7, text())], vec![(8, text())]);
    });
    let hints = result.problems.iter().map(|it| &*it.hint);
    let remedies = result.remedies.iter().flat_map(|it| it.command.iter().chain([&it.text]));
    let notes = note_texts(&result);
    let texts =
        hints.chain(remedies.chain(&notes).chain(result.causes.values()).map(String::as_str));
    assert_eq!(texts.filter(|it| it.contains(r"a\nb\u001b\u202e")).count(), 9, "{result:#?}");
}

#[test]
fn command_that_stores_a_setting_needs_describe_configs() {
    let mut cluster = healthy_cluster();
    let mut result = assess_after(&cluster, |it| {
        let (problem, command) = ("ineffective_settings".into(), Some("store a=2".into()));
        it.reports[1].findings.push(NodeFinding { problem, observation: "a=2".into(), command });
    });
    assert_eq!(result.remedies[0].command.as_deref(), Some("store a=2"));
    cluster.settings.authorizer_is_set = true;
    result.hide_from(&cluster.decision_context(0).view);
    assert!(!format!("{result:?}").contains("a=2"), "{result:?}");
}

#[test]
fn values_that_a_broker_does_not_apply_need_describe_configs() {
    let mut cluster = healthy_cluster();
    let mut result = assess_after(&cluster, |it| {
        it.reports[0].unapplied_configs =
            vec![(1, "a=2.".into()), (7, "It is not registered.".into())];
    });
    assert_eq!(actions(&result), "correct_stored_config [1]");
    assert!(result.problems[0].hint.contains("a=2"), "{result:?}");
    cluster.settings.authorizer_is_set = true;
    result.hide_from(&cluster.decision_context(0).view);
    assert!(
        !format!("{result:?}").contains("a=2") && result.problems[0].objects == ["1"],
        "{result:?}"
    );
}

#[test]
fn registered_broker_that_runs_is_never_advised_to_be_formatted() {
    let with_foreign = |id| {
        assess_after(&healthy_cluster(), |it| {
            it.reports[1].foreign_brokers = vec![(id, "other".into())]
        })
    };
    assert_eq!(actions(&with_foreign(1)), "correct_brokers_controllers [1]");
    assert_eq!(actions(&with_foreign(7)), "correct_brokers_controllers [7], format_broker [7]");
}
