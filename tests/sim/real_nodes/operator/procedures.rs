//! The procedures of the manual as lists of actions, and what a slip makes of such a list.

use super::Operator;
use super::actions::Action::{self, *};
use super::plan::{Incident, Procedure, Slip, Step, Style};
use crate::format::InitialControllers;
use crate::real_nodes_sim::hosts::{Host, PORT};
use yakt_core::base::ids::{Uuid, base64};

/// A quorum grows no further, so that hosts are left.
const VOTERS_MAX: usize = 5;
const HOST_MAX: usize = 9;
/// The other voters learn within this time what a node has stored.
const AGEING_MS: u64 = 3_000;

pub(super) type Actions = Vec<(Host, Action)>;

pub(super) fn on(host: Host, actions: impl IntoIterator<Item = Action>) -> Actions {
    actions.into_iter().map(|action| (host, action)).collect()
}

/// Gives a host an empty disk, and makes it a voter.
pub(super) fn rejoin(host: Host) -> Actions {
    on(host, [Kill, LoseDisk, Format(InitialControllers::None), Start, AddVoter])
}

fn initial_directory(host: Host) -> Uuid {
    Uuid::from_u128(1_000 + host.0 as u128)
}

impl Operator<'_> {
    /// `None`: the quorum is too small or too large for the procedure.
    pub(super) fn actions_of(&self, step: Step) -> Option<Actions> {
        if step.procedure == Procedure::SetUp {
            self.listed
                .replace(self.cluster.initial_voters().map(|it| (it.0 as u64, it)).collect());
            self.cluster.initial_voters().for_each(|host| self.install(host, host.0 as u64));
        }
        let actions = self.correct_actions(step)?;
        Some(match step.slip {
            Some(slip) => self.with_slip(actions, step, slip),
            None => actions,
        })
    }

    fn correct_actions(&self, step: Step) -> Option<Actions> {
        let count = self.listed.borrow().len();
        let voters: Vec<_> = (0..count).map(|index| self.voter_at(step.target + index)).collect();
        let (host, spare, pause) =
            (voters[0], self.spare_host(step.target), || Pause(step.pause_ms));
        let each = |hosts: &[Host], actions: &dyn Fn(Host) -> Actions| -> Actions {
            hosts.iter().flat_map(|host| actions(*host)).collect()
        };
        let restart = |host| on(host, [Stop, Start, AwaitLine]);
        // A node that is cut off cannot know whether its quorum is new, so the manual asks for the whole line.
        let await_vote = if step.incident.is_some() { AwaitVote } else { AwaitLine };
        let replace_disk = |host| {
            let format = if self.is_static() || self.repeats_first_format(step) {
                self.first_format(host)
            } else {
                Format(InitialControllers::None)
            };
            on(host, [Kill, LoseDisk, format, Start, await_vote.clone()])
        };
        Some(match step.procedure {
            Procedure::SetUp => {
                let start = |host| on(host, [self.first_format(host), Start, AwaitLine]);
                let is_added =
                    self.plan.style == Style::Standalone && !self.plan.joins_automatically;
                let added = if is_added { &voters[..] } else { &[] };
                [each(&voters, &start), each(added, &|host| on(host, [AddVoter]))].concat()
            }
            Procedure::Add if count < VOTERS_MAX => {
                let id = (1..).find(|id| !self.listed.borrow().contains_key(id))?;
                let start =
                    [Install(id), Format(InitialControllers::None), Start, AwaitLine, pause()];
                let add = (!self.plan.joins_automatically).then_some([AwaitObserver, AddVoter]);
                on(spare, start.into_iter().chain(add.into_iter().flatten()).chain([List]))
            }
            Procedure::Remove if count > 1 => on(host, [RemoveVoter, pause(), Stop, Unlist]),
            Procedure::Move if count > 2 => {
                [on(host, [Stop, pause()]), on(spare, [MoveFrom(host), List, Start, AwaitLine])]
                    .concat()
            }
            Procedure::ReplaceDisk if count > 2 => replace_disk(host),
            Procedure::ReplaceDisksInTurn if count > 2 => each(&voters, &replace_disk),
            Procedure::Restart => restart(host),
            Procedure::RestartInTurn => each(&voters, &restart),
            Procedure::RestartQuorum => [
                each(&voters, &|it| on(it, [Stop])),
                each(&voters, &|it| on(it, [Start, AwaitLine])),
            ]
            .concat(),
            Procedure::Recover => {
                // If all hosts recover, each has a copy.
                let lost = if step.slip == Some(Slip::AllHosts) {
                    &[]
                } else {
                    &voters[(count / 2).max(1)..]
                };
                let restarted = if step.slip.is_some() { lost } else { &[] };
                [
                    on(host, [Pause(0)]),
                    each(lost, &|it| on(it, [Kill, LoseDisk])),
                    each(restarted, &|it| on(it, [self.script_format(it), Start, pause()])),
                    on(host, [Stop, pause()]),
                    each(&voters[1..], &|it| on(it, [Stop])),
                    on(host, [Recover, Start, AwaitLine]),
                    each(&voters[1..], &rejoin),
                ]
                .concat()
            }
            Procedure::CloneQuorum if self.is_static() => {
                // The files of brokers and controllers can still name a host that had a controller.
                let is_unused = |host: &Host| !self.node_ids.borrow().contains_key(host);
                let hosts: Vec<_> =
                    (1..=HOST_MAX).map(Host).filter(is_unused).take(count).collect();
                let started_count = if step.target == 0 { count / 2 + 1 } else { count };
                let run_clones = [StartClones(started_count), Pause(AGEING_MS), CheckClones];
                [
                    each(&voters, &|it| on(it, [Stop])),
                    on(Host::CLIENTS, [CloneDisks((hosts.len() == count).then_some(hosts)?)]),
                    each(&voters, &|it| on(it, [Start])),
                    on(Host::CLIENTS, [pause()]),
                    on(Host::CLIENTS, [run_clones.clone(), run_clones].concat()),
                ]
                .concat()
            }
            _ => return None,
        })
    }

    fn with_slip(&self, mut actions: Actions, step: Step, slip: Slip) -> Actions {
        let (count, pause) = (actions.len(), Pause(step.pause_ms.max(100)));
        let starts: Vec<_> = (0..count).filter(|index| actions[*index].1 == Start).collect();
        match slip {
            Slip::WrongHost(index) => {
                let (meant, wrong) = (actions[index % count].0, self.voter_at(step.target + 1));
                let rest = actions[index % count..].iter_mut().filter(|it| it.1.is_typed());
                rest.filter(|(host, _)| *host == meant).for_each(|action| action.0 = wrong);
            }
            Slip::AllHosts => {
                let first = if step.procedure == Procedure::SetUp { Host(1) } else { actions[0].0 };
                let mut hosts = self.listed_hosts();
                hosts.retain(|host| *host != first);
                let on_all = |(host, action): (Host, Action)| {
                    let others = hosts.iter().filter(|_| action.is_typed());
                    [host].iter().chain(others).map(|it| (*it, action.clone())).collect::<Vec<_>>()
                };
                actions = actions.into_iter().filter(|it| it.0 == first).flat_map(on_all).collect();
            }
            Slip::Twice(index) => {
                let again = actions[index % count..].iter().filter(|it| it.1.is_typed());
                actions.extend(again.cloned().collect::<Vec<_>>());
            }
            Slip::TooEarly => {
                actions.retain(|it| !matches!(it.1, AwaitLine | AwaitVote | AwaitObserver))
            }
            Slip::EmptyDirectory(index) | Slip::OlderDirectory(index) if !starts.is_empty() => {
                let position = starts[index % starts.len()];
                let host = actions[position].0;
                // One or two voters may continue on a copy, which then is their directory.
                let is_older = matches!(slip, Slip::OlderDirectory(_))
                    && self.cluster.is_running(host)
                    && self.listed.borrow().len() > 2;
                let disk = self.cluster.new_disk();
                let format = match self.repeats_first_format(step) {
                    true => self.first_format(host),
                    false => self.script_format(host),
                };
                let mount = [Mount(disk.clone()), format, Start, pause, Stop, Unmount];
                actions.splice(position..position, on(host, mount));
                if is_older {
                    actions.splice(
                        ..0,
                        on(host, [Stop, CopyTo(disk), Start, AwaitRecords, Pause(AGEING_MS)]),
                    );
                }
            }
            Slip::CopiedFile => {
                let id = self.node_ids.borrow()[&self.voter_at(step.target)];
                let copy = [Install(id), Format(InitialControllers::None), Start, pause];
                actions.splice(..0, on(self.spare_host(step.target + 1), copy));
            }
            Slip::BrokenOff(_) | Slip::EmptyDirectory(_) | Slip::OlderDirectory(_) => {}
        }
        actions
    }

    pub(super) fn is_static(&self) -> bool {
        matches!(self.plan.style, Style::Unattended | Style::Static)
    }

    fn spare_host(&self, index: usize) -> Host {
        let hosts = (1..=HOST_MAX).map(Host).filter(|host| !self.listed_hosts().contains(host));
        hosts.cycle().nth(index).expect("hosts are left")
    }

    /// Whether `--initial-controllers` names this directory id.
    pub(super) fn is_initial_directory(&self, id: Uuid) -> bool {
        self.cluster.initial_voters().any(|host| initial_directory(host) == id)
    }

    /// How this host is formatted in a new quorum.
    fn first_format(&self, host: Host) -> Action {
        let voter =
            |it: Host| format!("{}@{}:{PORT}:{}", it.0, it.name(), base64(initial_directory(it)));
        match self.plan.style {
            Style::Unattended => Pause(0),
            Style::Static => Format(InitialControllers::Configured),
            Style::InitialControllers => {
                let voters: Vec<_> = self.cluster.initial_voters().map(voter).collect();
                Format(InitialControllers::Initial(voters.join(",")))
            }
            Style::Standalone if host == Host(1) => Format(InitialControllers::Standalone),
            Style::Standalone => Format(InitialControllers::None),
        }
    }

    /// Whether a new disk gets the command of the installation, and with it the id of an earlier directory. The checks know
    /// directories by their ids, so this is left to the steps in which no second log can begin under these ids.
    fn repeats_first_format(&self, step: Step) -> bool {
        use Procedure::*;
        let empties_one_disk = match (step.procedure, step.slip) {
            (ReplaceDisk, None) => true,
            (ReplaceDisksInTurn, None) => !matches!(step.incident, Some(Incident::Down(_))),
            (Restart | RestartInTurn | RestartQuorum | Move, Some(Slip::EmptyDirectory(_))) => true,
            _ => false,
        };
        let voter_count = self.listed.borrow().len().min(self.cluster.setup.voter_count);
        self.plan.style == Style::InitialControllers && voter_count > 2 && empties_one_disk
    }

    /// How its start script formats an empty disk in all other steps.
    fn script_format(&self, host: Host) -> Action {
        match self.plan.style {
            Style::InitialControllers => Format(InitialControllers::None),
            _ => self.first_format(host),
        }
    }
}
