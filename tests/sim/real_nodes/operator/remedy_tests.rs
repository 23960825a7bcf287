//! Each remedy is performed by a test: in the simulation, or with real processes.

use super::outages::OutageCause::{self, *};
use super::plan::{Plan, Procedure, Slip, Step, Style};
use crate::real_nodes_sim::cluster::Setup;
use crate::real_nodes_sim::faults::FaultKind::*;
use crate::real_nodes_sim::search::SearchedSchedule;
use yakt_core::health::RemedyAction::{self, *};

enum RemedyTest {
    /// It repairs something in one of the plans below.
    Simulated,
    /// This file waits until real processes advise it, and performs it with the printed command.
    RealProcesses(&'static str),
    /// It has no command and no step: the operator waits, reads, or turns to another remedy.
    ChangesNothing,
}

/// A new action does not compile without its test.
fn test_of(action: RemedyAction) -> RemedyTest {
    use RemedyTest::*;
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
        CorrectControllerLogin
        | CorrectControllerIdentity
        | CorrectBrokerLogin
        | CorrectVoters
        | CorrectMovedController
        | CorrectRegistration
        | RaiseSegmentBytes
        | ShowMoves
        | CheckControllerPauses
        | CorrectPolicy => RealProcesses("tests/it/remedies.rs"),
        CorrectLoginAtBrokers => RealProcesses("tests/it/logins_at_brokers.rs"),
        CorrectStoredConfig => RealProcesses("compat/cases/undo-deployment/story.py"),
        StopClonedBroker => RealProcesses("tests/it/clones.rs"),
        StopOldControllers => RealProcesses("tests/it/recover.rs"),
        CorrectAdvertisedAddress | AllowInternalTopic => {
            RealProcesses("tests/it/health_evidence.rs")
        }
        DemoteBroker
        | CheckBrokerHosts
        | CheckBrokerListeners
        | RestartBrokers
        | StopFlappingBroker
        | StopBroker
        | CorrectBrokerAddress
        | CheckRack
        | FormatBroker
        | CorrectBrokersControllers
        | CorrectSetting => RealProcesses("tests/system/double_faults/sick_brokers.py"),
        RaiseThrottle
        | FinishReassignment
        | ReplaceStandIns
        | AllowLogQueries
        | SetBootstrapServers
        | FreeBrokerDiskSpace
        | ReplaceBrokerCertificate => RealProcesses("tests/system/double_faults/outages.py"),
        ElectNamedBroker => RealProcesses("tests/system/double_faults/table_stories.py"),
        CheckLogDirs | ShowElection | ElectLeaders | ReplaceBrokerDisk | InformTopicOwners => {
            RealProcesses("docs/lost-broker.md")
        }
        FreeDiskSpace => RealProcesses("docs/lost-controller.md"),
        ReplaceCertificate => RealProcesses("docs/authentication.md"),
        FinishMigration => RealProcesses("docs/migrate.md"),
        AdmitDivergedBroker => RealProcesses("docs/recover.md"),
        GrantClusterAction => RealProcesses("docs/security.md"),
    }
}

/// Whether this file has a call or a mark that fails unless the status advises this action.
fn awaits_remedy(file: &str, action: RemedyAction) -> bool {
    let text = std::fs::read_to_string(format!("{}/{file}", env!("CARGO_MANIFEST_DIR"))).unwrap();
    let pattern = format!(r#"(_remedy\([^()"]*"|<!-- remedy: \w+: ){}[" ]"#, action.name());
    regex::Regex::new(&pattern).unwrap().is_match(&text)
}

fn plan(broker_count: usize, steps: Vec<Step>, outages: &[&[OutageCause]]) -> Plan {
    let setup = Setup { broker_count, ..Setup::voters(3) };
    let outages = outages.iter().map(|it| it.iter().map(|cause| (0, *cause)).collect()).collect();
    Plan { seed: 1, setup, style: Style::Unattended, joins_automatically: false, steps, outages }
}

#[test]
#[ignore = "it is a long simulation"]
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
        // The only controller with the right time differs from the majority.
        &[1, 2].map(|index| Controller(ClockStep { ms: 600_000 }, index)),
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
        RemedyTest::RealProcesses(file) => !awaits_remedy(file, **action),
        RemedyTest::ChangesNothing => false,
    };
    let untested: Vec<_> = RemedyAction::ALL.iter().filter(is_untested).collect();
    assert!(untested.is_empty(), "{timelines}\nno test performs {untested:?}");
}
