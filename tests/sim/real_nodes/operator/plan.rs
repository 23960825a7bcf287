//! What an operator will do, and where they will slip.

use std::fmt;

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::outages::{OutageCause, random_outage};
use crate::real_nodes_sim::cluster::Setup;
use crate::real_nodes_sim::faults::FaultKind;

/// The steps after the set-up.
const STEP_COUNT: usize = 5;
const OUTAGE_COUNT: usize = 3;

#[derive(Clone, Debug)]
pub(super) struct Plan {
    pub(super) seed: u64,
    pub(super) setup: Setup,
    pub(super) style: Style,
    pub(super) joins_automatically: bool,
    pub(super) steps: Vec<Step>,
    /// They follow the steps. Each cause has a number.
    pub(super) outages: Vec<Vec<(usize, OutageCause)>>,
}

/// How the quorum is configured, and how its first directories are formatted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Style {
    /// `controller.quorum.voters`, and each start formats an empty directory.
    Unattended,
    /// `controller.quorum.voters` and `yakt format`.
    Static,
    InitialControllers,
    /// One node is formatted with `--standalone`, and the others are added.
    Standalone,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Procedure {
    SetUp,
    Add,
    Remove,
    Move,
    ReplaceDisk,
    ReplaceDisksInTurn,
    Restart,
    RestartInTurn,
    /// All voters stop, and start one at a time.
    RestartQuorum,
    /// A majority loses its disks first. With a slip, those hosts then run their start scripts.
    Recover,
    /// The disks of a static quorum are copied for a second cluster, which runs for a while on the same network.
    CloneQuorum,
}

/// The numbers choose an action of the procedure, in a circle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Slip {
    /// The rest of the procedure is typed on the next voter.
    WrongHost(usize),
    /// What the procedure does on its first host is done on all.
    AllHosts,
    /// The procedure is repeated from this action.
    Twice(usize),
    /// The operator waits for nothing.
    TooEarly,
    /// After so many milliseconds.
    BrokenOff(u64),
    /// A node first starts without its disk.
    EmptyDirectory(usize),
    /// A node first starts on a copy that was made before the step.
    OlderDirectory(usize),
    /// A further host starts with the unchanged file of a voter.
    CopiedFile,
}

/// What happens to a voter during a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Incident {
    /// It is down, and the operator has not noticed.
    Down(usize),
    Fault {
        kind: FaultKind,
        target: usize,
        at_ms: u64,
        ms: u64,
    },
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Step {
    pub(super) number: usize,
    pub(super) procedure: Procedure,
    /// The leader for 0, and the other voters in a circle.
    pub(super) target: usize,
    /// The time that the operator takes where a procedure allows any.
    pub(super) pause_ms: u64,
    pub(super) slip: Option<Slip>,
    pub(super) incident: Option<Incident>,
}

impl Step {
    pub(super) fn of(procedure: Procedure) -> Self {
        Self { number: 0, procedure, target: 0, pause_ms: 0, slip: None, incident: None }
    }

    /// Whether the step, or the way back from it, can rightly begin another log.
    pub(super) fn may_begin_a_log(&self) -> bool {
        self.procedure == Procedure::Recover
            || self.slip.is_some()
            || matches!(self.incident, Some(Incident::Down(_)))
    }

    fn random(random: &mut SmallRng, number: usize) -> Self {
        use Procedure::*;
        let procedures = [
            Add,
            Add,
            Remove,
            Remove,
            Move,
            ReplaceDisk,
            ReplaceDisksInTurn,
            Restart,
            Restart,
            RestartInTurn,
            RestartQuorum,
            Recover,
            Recover,
            CloneQuorum,
        ];
        let procedure = if number == 0 { SetUp } else { pick(random, &procedures) };
        let (action, target) = (random.random_range(0..60), pick(random, &[0, 0, 1, 2, 3]));
        let time_max = pick(random, &[40, 300, 3_000, 12_000]);
        let at_ms = random.random_range(0..time_max);
        let mut slips = vec![Slip::WrongHost(action), Slip::AllHosts, Slip::Twice(action)];
        slips.extend([Slip::TooEarly, Slip::BrokenOff(random.random_range(0..time_max))]);
        // Half of the slips are those that this kind of procedure invites.
        let (empty, older) = (Slip::EmptyDirectory(action), Slip::OlderDirectory(action));
        slips.extend(match procedure {
            SetUp | Recover => [Slip::AllHosts, Slip::AllHosts, Slip::AllHosts, empty, older],
            Restart | RestartInTurn | RestartQuorum | Move => [empty, empty, empty, older, older],
            _ => [Slip::CopiedFile, Slip::CopiedFile, Slip::CopiedFile, empty, older],
        });
        let slip = random.random_ratio(3, 5).then(|| pick(random, &slips));
        let slip = slip.filter(|_| procedure != CloneQuorum);
        let down = Some(Incident::Down(random.random_range(1..=3)));
        let slow_syncs = FaultKind::SlowSyncs { ms: 1_000 };
        let kinds =
            [FaultKind::Kill, FaultKind::Kill, FaultKind::Cut, FaultKind::Pause, slow_syncs];
        let (kind, ms) = (pick(random, &kinds), pick(random, &[100, 3_000, 15_000]));
        let fault = Some(Incident::Fault { kind, target, at_ms, ms });
        // An empty directory does the most harm while another voter is down.
        let if_empty = down.filter(|_| slip == Some(empty));
        let incident = pick(
            random,
            &[if_empty, if_empty, fault, fault, down, down.filter(|_| slip.is_some())],
        );
        Self {
            number,
            procedure,
            target: random.random_range(0..3),
            pause_ms: pick(random, &[0, 500, 7_000, 7_000, 20_000]),
            slip,
            incident,
        }
    }
}

impl Plan {
    pub(super) fn random(seed: u64) -> Self {
        use Style::*;
        let random = &mut SmallRng::seed_from_u64(seed);
        let mut setup = Setup {
            broker_count: pick(random, &[0, 0, 0, 0, 0, 3]),
            round_trip_ms: pick(random, &[2, 2, 2, 20, 70, 300]),
            sync_ms: pick(random, &[1, 1, 5, 30, 150]),
            ..Setup::voters(pick(random, &[1, 2, 3, 3, 3, 3, 3, 4, 5]))
        };
        if random.random_ratio(1, 3) {
            setup
                .properties
                .push("metadata.log.max.record.bytes.between.snapshots=4096".to_owned());
        }
        // The model brokers cannot follow a second log.
        let is_possible = |step: &Step| setup.broker_count == 0 || !step.may_begin_a_log();
        let step =
            |number| std::iter::repeat_with(|| Step::random(random, number)).find(is_possible);
        let steps = (0..=STEP_COUNT).filter_map(step).collect();
        let style = pick(random, &[Unattended, Static, InitialControllers, Standalone]);
        Self {
            seed,
            setup,
            style,
            joins_automatically: random.random(),
            steps,
            outages: Vec::new(),
        }
    }

    /// Half of these plans have brokers. The others have steps with slips before their outages.
    pub(super) fn random_with_outages(seed: u64) -> Self {
        let (mut plan, random) = (Self::random(seed), &mut SmallRng::seed_from_u64(!seed));
        let has_brokers = random.random();
        plan.setup.broker_count = if has_brokers { 3 } else { 0 };
        plan.steps.retain(|step| !has_brokers && step.number > 0 && step.may_begin_a_log());
        let mut numbers = STEP_COUNT + 1..;
        for _ in 0..OUTAGE_COUNT {
            plan.outages.push(numbers.by_ref().zip(random_outage(random, has_brokers)).collect());
        }
        plan
    }

    /// Whether the operator repairs slips by the status, too.
    pub(super) fn follows_advice(&self) -> bool {
        !self.outages.is_empty()
    }
}

pub(super) fn pick<T: Copy>(random: &mut SmallRng, values: &[T]) -> T {
    *values.choose(random).expect("there are values")
}

/// The values as `regressions.rs` writes them.
impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { setup, style, joins_automatically, .. } = self;
        write!(f, "{setup:?}, style: {style:?}, joins_automatically: {joins_automatically}")?;
        self.steps.iter().try_for_each(|step| write!(f, "\n  {step:?}"))?;
        self.outages.iter().try_for_each(|causes| write!(f, "\n  {causes:?}"))
    }
}
