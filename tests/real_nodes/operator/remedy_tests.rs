//! Each remedy is performed by a test: in the simulation, or with real processes.

use super::outages::OutageCause::{self, *};
use super::plan::{Plan, Procedure, Slip, Step, Style};
use crate::real_nodes_sim::cluster::Setup;
use crate::real_nodes_sim::faults::FaultKind::*;
use crate::real_nodes_sim::search::SearchedSchedule;
use crate::rules::health::RemedyAction::{self, *};

enum RemedyTest {
    /// It repairs something in one of the plans below.
    Simulated,
    /// This file performs it with real processes, at this text. The pages of the manual run in `scripts/suites/manual`.
    RealProcesses(&'static str, &'static str),
    /// It has no command and no step: the operator waits, reads, or turns to another remedy.
    ChangesNothing,
}

/// A new action does not compile without its test.
fn test_of(action: RemedyAction) -> RemedyTest {
    use RemedyTest::*;
    let in_rust = |name| RealProcesses("tests/it/remedies.rs", name);
    let with_stock_brokers = |name| RealProcesses("tests/double_faults/sick_brokers.py", name);
    match action {
        AskAgain | WaitForControllers | ReadControllerLogs | CompareControllers
        | WaitForBrokers | RepairCause => ChangesNothing,
        AskController
        | StartControllers
        | CheckControllers
        | MountControllerDisks
        | ReplaceControllerDirectory
        | RemoveController
        | RecoverQuorum
        | KeepOneLog
        | CheckControllerDisks
        | CheckControllerLinks
        | CheckNameServers
        | SynchronizeClocks
        | StartBrokers
        | CheckBrokers
        | RestartUnregisteredBrokers
        | WaitForReplicas
        | EndDemotion
        | ReplaceBroker => Simulated,
        CorrectControllerLogin => in_rust("\"correct_controller_login\""),
        CorrectControllerIdentity => in_rust("\"correct_controller_identity\""),
        CorrectBrokerLogin => in_rust("\"correct_broker_login\""),
        CorrectRegistration => in_rust("\"correct_registration\""),
        RaiseSegmentBytes => in_rust("\"raise_segment_bytes\""),
        ShowMoves => in_rust("\"show_moves\""),
        StopOldControllers => RealProcesses("tests/it/recover.rs", "old_controller.stop()"),
        CorrectAdvertisedAddress => {
            RealProcesses("tests/it/health_evidence.rs", "until_the_address_is_corrected")
        }
        AllowInternalTopic => {
            RealProcesses("tests/it/health_evidence.rs", "is_a_problem_until_it_exists")
        }
        DemoteBroker | CheckBrokerHosts => with_stock_brokers("def hanging_disk"),
        CheckBrokerListeners => with_stock_brokers("def silent_listener"),
        RestartBrokers => with_stock_brokers("def stale_metadata"),
        StopFlappingBroker | StopBroker => with_stock_brokers("def flapping"),
        CheckRack => with_stock_brokers("def rack_down"),
        FormatBroker => with_stock_brokers("def other_cluster_id"),
        CorrectBrokersControllers => with_stock_brokers("def other_clusters_broker"),
        CorrectSetting => with_stock_brokers("def overridden_setting"),
        CheckLogDirs => RealProcesses("docs/lost-broker.md", "mv /var/lib/failed /var/lib/kafka2"),
        ElectNamedBroker => RealProcesses("tests/double_faults/table_stories.py", "--broker"),
        CheckControllerPauses => {
            RealProcesses("docs/operate.md", "$ echo controller.quorum.election.timeout.ms")
        }
        FreeDiskSpace => RealProcesses("docs/lost-controller.md", "rm /var/lib/yakt/other"),
        ReplaceCertificate => {
            RealProcesses("docs/authentication.md", "$ sh certificates.sh yakt c1")
        }
        UpgradeControllers => RealProcesses("docs/upgrade.md", "## Upgrade the controllers"),
        FinishMigration => RealProcesses("docs/migrate.md", "$ yakt hand-back"),
        ShowElection => RealProcesses("docs/lost-broker.md", "$ yakt elect c1:9093\n"),
        ElectLeaders => RealProcesses("docs/lost-broker.md", "$ yakt elect c1:9093 --yes"),
        ReplaceBrokerDisk => RealProcesses("docs/lost-broker.md", "grep failed_log_dirs"),
        AdmitDivergedBroker => RealProcesses("docs/recover.md", "yakt let-go -c"),
        GrantClusterAction => RealProcesses("docs/security.md", "eval \"$PRINTED\""),
        InformTopicOwners => RealProcesses("docs/history.md", "$ yakt tail"),
        CorrectPolicy => RealProcesses("docs/policy.md", "--file"),
    }
}

fn plan(broker_count: usize, steps: Vec<Step>, outages: &[&[OutageCause]]) -> Plan {
    let setup = Setup { broker_count, ..Setup::voters(3) };
    let outages = outages.iter().map(|it| it.iter().map(|cause| (0, *cause)).collect()).collect();
    Plan { seed: 1, setup, style: Style::Unattended, joins_automatically: false, steps, outages }
}

#[test]
fn each_remedy_is_performed_by_a_test() {
    let recovery_everywhere = Step { slip: Some(Slip::AllHosts), ..Step::of(Procedure::Recover) };
    let of_controllers: &[&[_]] = &[
        &[
            Controller(Kill, 0),
            UnmountedDisk(1),
            UnmountedDisk(0),
            Delay(2_000),
            Controller(Kill, 2),
        ],
        &[Controller(Kill, 0), Controller(Cut, 1), Controller(ClockStep { ms: 600_000 }, 2)],
        &[Controller(SlowSyncs { ms: 3_000 }, 1), Controller(LargePacketsDropped, 2)],
        &[Controller(LostDisk, 1), Controller(Kill, 2)],
        &[Controller(LostDisk, 0), Controller(LostDisk, 1)],
        &[Controller(FailingLookups, 0)],
        &[Retired(1)],
    ];
    let of_brokers: &[&[_]] = &[
        &[Demoted(0), Broker(Stop, 0), Unregistered(1), Broker(Pause, 2)],
        &[Broker(LostDisk, 0), BrokerLink(0)],
    ];
    let mut timelines = String::new();
    for plan in
        [plan(0, vec![recovery_everywhere], of_controllers), plan(3, Vec::new(), of_brokers)]
    {
        let outcome = plan.simulate();
        assert!(outcome.result.is_ok(), "{}", outcome.timeline);
        timelines += &outcome.timeline;
    }
    let is_untested = |action: &&RemedyAction| match test_of(**action) {
        RemedyTest::Simulated => !timelines.contains(&format!("has performed {}:", action.name())),
        RemedyTest::RealProcesses(file, text) => {
            !std::fs::read_to_string(format!("{}/{file}", env!("CARGO_MANIFEST_DIR")))
                .is_ok_and(|it| it.contains(text))
        }
        RemedyTest::ChangesNothing => false,
    };
    let untested: Vec<_> = RemedyAction::ALL.iter().filter(is_untested).collect();
    assert!(untested.is_empty(), "{timelines}\nno test performs {untested:?}");
}
