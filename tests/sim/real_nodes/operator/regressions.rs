//! Plans that have found faults, as their written steps.

use super::plan::Incident::*;
use super::plan::Procedure::*;
use super::plan::Slip::*;
use super::plan::{Plan, Step, Style};
use crate::real_nodes_sim::cluster::Setup;
use crate::real_nodes_sim::faults::FaultKind;
use crate::real_nodes_sim::search::SearchedSchedule;

fn plan(style: Style, step: Step) -> Plan {
    let setup = Setup { broker_count: 0, ..Setup::voters(3) };
    Plan {
        seed: 1,
        setup,
        style,
        joins_automatically: false,
        steps: vec![step],
        outages: Vec::new(),
    }
}

fn plan_of_four_joining_voters(seed: u64, round_trip_ms: u64, step: Step) -> Plan {
    let setup = Setup { broker_count: 0, round_trip_ms, ..Setup::voters(4) };
    Plan { seed, setup, joins_automatically: true, ..plan(Style::Standalone, step) }
}

fn slow(step: Step) -> Step {
    Step { pause_ms: 10_000, ..step }
}

#[track_caller]
fn assert_passes(plan: &Plan) {
    let outcome = plan.simulate();
    assert!(outcome.result.is_ok(), "{}", outcome.timeline);
}

#[test]
#[ignore = "it is a long simulation"]
fn start_on_an_empty_directory_does_not_cost_two_intact_voters_their_quorum() {
    let (slip, incident) = (Some(EmptyDirectory(0)), Some(Down(2)));
    let step = Step { target: 1, slip, incident, ..Step::of(Restart) };
    assert_passes(&plan(Style::Unattended, slow(step)));
}

#[test]
#[ignore = "it is a long simulation"]
fn recovery_on_all_hosts_is_not_healthy() {
    assert_passes(&plan(Style::Static, Step { slip: Some(AllHosts), ..Step::of(Recover) }));
}

#[test]
#[ignore = "it is a long simulation"]
fn disks_are_replaced_in_turn_after_the_start_line() {
    for style in [Style::Static, Style::Standalone] {
        assert_passes(&plan(style, Step::of(ReplaceDisksInTurn)));
    }
}

#[test]
#[ignore = "it is a long simulation"]
fn plan_gives_the_same_bytes_every_time() {
    let plan = plan(Style::Standalone, Step::of(Recover));
    let [first, second] = [plan.simulate(), plan.simulate()];
    assert!(first.result.is_ok(), "{}", first.timeline);
    assert_eq!(first.traffic_hash, second.traffic_hash);
}

#[test]
#[ignore = "it is a long simulation"]
fn copied_file_of_the_only_voter_begins_no_unnoticed_log() {
    let mut plan = plan(Style::Static, Step { slip: Some(CopiedFile), ..Step::of(Restart) });
    (plan.setup.voter_count, plan.steps[0]) = (1, slow(plan.steps[0]));
    assert_passes(&plan);
}

#[test]
#[ignore = "it is a long simulation"]
fn start_on_an_older_copy_leaves_the_current_directory_usable() {
    let (slip, incident) = (Some(OlderDirectory(0)), Some(Down(2)));
    let mut plan =
        plan(Style::Static, slow(Step { target: 1, slip, incident, ..Step::of(Restart) }));
    plan.setup.voter_count = 5;
    assert_passes(&plan);
}

/// The removal is refused, and the operator stops the controller anyway. Another host runs with its file.
#[test]
#[ignore = "it is a long simulation"]
fn advice_repairs_a_refused_removal_beside_a_host_with_the_same_id() {
    let step = Step { slip: Some(CopiedFile), incident: Some(Down(1)), ..Step::of(Remove) };
    assert_passes(&Plan { outages: vec![Vec::new()], ..plan(Style::InitialControllers, step) });
}

#[test]
#[ignore = "it is a long simulation"]
fn erased_node_may_lead_the_new_log_that_it_has_joined() {
    let (slip, incident) = (Some(EmptyDirectory(35)), Some(Down(3)));
    let step = Step { target: 1, pause_ms: 7_000, slip, incident, ..Step::of(ReplaceDisksInTurn) };
    assert_passes(&plan_of_four_joining_voters(974_222, 70, step));
}

#[test]
#[ignore = "it is a long simulation"]
fn logs_of_removed_controllers_name_the_last_voter() {
    let incident = Some(Fault { kind: FaultKind::Pause, target: 0, at_ms: 195, ms: 15_000 });
    let step = Step { pause_ms: 20_000, slip: Some(AllHosts), incident, ..Step::of(Remove) };
    let mut plan = plan_of_four_joining_voters(974_793, 300, step);
    (plan.setup.sync_ms, plan.outages) = (30, vec![Vec::new()]);
    assert_passes(&plan);
}

#[test]
#[ignore = "it is a long simulation"]
fn disks_are_replaced_in_turn_with_the_format_command_of_the_installation() {
    assert_passes(&plan(Style::InitialControllers, Step::of(ReplaceDisksInTurn)));
}

#[test]
#[ignore = "it is a long simulation"]
fn clones_leave_the_original_alone() {
    assert_passes(&plan(Style::Static, Step::of(CloneQuorum)));
}

#[test]
#[ignore = "it is a long simulation"]
fn clones_of_a_recovered_quorum_leave_the_original_alone() {
    let steps = vec![Step::of(Recover), Step { target: 2, ..slow(Step::of(CloneQuorum)) }];
    assert_passes(&Plan { steps, ..plan(Style::Static, Step::of(Recover)) });
}
