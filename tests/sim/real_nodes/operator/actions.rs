//! What an operator types on a host. The commands run their real code on the simulated network.

use std::future::poll_fn;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::{Operator, sleep_ms};
use crate::admin::recovery::{RecoveryPlan, finish_recovery};
use crate::admin::voters::request_to_add;
use crate::cli::voters::VoterCommand;
use crate::client::bootstrap_controllers::BootstrapControllers;
use crate::format::{self, FormatOptions, InitialControllers};
use crate::real_nodes_sim::clones::Clones;
use crate::real_nodes_sim::cluster::CLUSTER_ID;
use crate::real_nodes_sim::hosts::{Host, PORT};
use crate::real_nodes_sim::process::Process;
use crate::real_nodes_sim::world;
use crate::system::clock::SystemClock;
use crate::system::entropy::random_source;
use yakt_core::base::ids::BrokerId;
use yakt_core::base::time_and_random::Clock;

/// The operator waits no longer than this for a node.
const PATIENCE: Duration = Duration::from_secs(40);
const NEW_RECORD_COUNT: i64 = 10;
/// How often an action is tried during a fault.
const ATTEMPTS_MAX: usize = 8;

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Action {
    /// The host gets a file with this node id, and an empty disk.
    Install(u64),
    /// It gets the file and the disk of another host.
    MoveFrom(Host),
    /// All files get its address, or lose it.
    List,
    Unlist,
    Format(InitialControllers),
    Start,
    Stop,
    Kill,
    LoseDisk,
    CopyTo(PathBuf),
    /// Another disk hides its own.
    Mount(PathBuf),
    Unmount,
    AddVoter,
    RemoveVoter,
    /// The command names the other controllers.
    RemoveAbsentVoter,
    Recover,
    /// Waits for "Kafka Server started".
    AwaitLine,
    /// Waits until the node has a leader and a vote.
    AwaitVote,
    AwaitObserver,
    /// Waits until it has some new records.
    AwaitRecords,
    Pause(u64),
    /// The disks of all voters are copied to these hosts.
    CloneDisks(Vec<Host>),
    /// So many of the clones start.
    StartClones(usize),
    /// Waits until the clones have a quorum, kills them, and checks that they have left the original alone.
    CheckClones,
}

impl Action {
    /// Whether it is a command that works on any host.
    pub(super) fn is_typed(&self) -> bool {
        use Action::*;
        matches!(
            self,
            Format(_)
                | Start
                | Stop
                | Kill
                | LoseDisk
                | AddVoter
                | RemoveVoter
                | Recover
                | AwaitLine
        )
    }
}

/// Runs a command as a process of a host, which ends with it.
pub(super) async fn run_command<T>(host: Host, command: impl Future<Output = T>) -> T {
    struct Running(Arc<Process>);
    impl Drop for Running {
        fn drop(&mut self) {
            self.0.kill();
        }
    }
    let (process, mut command) = (Running(Process::new(host)), Box::pin(command));
    let result = poll_fn(|cx| process.0.enter(|| command.as_mut().poll(cx))).await;
    // Its threads close their files.
    while Arc::strong_count(&process.0.threads) > 1 {
        sleep_ms(10).await;
    }
    result
}

pub(super) async fn wait_until(mut condition: impl FnMut() -> bool) -> Result<()> {
    let started_at = world::elapsed();
    while !condition() {
        let waited = world::elapsed() - started_at;
        ensure!(waited < PATIENCE, "it has not happened in {PATIENCE:?}");
        sleep_ms(2 + waited.as_millis() as u64 / 20).await;
    }
    Ok(())
}

fn start_line_count(host: Host) -> usize {
    world::logged_lines(&format!("{:9} Kafka Server started", host.to_string())).len()
}

impl Operator<'_> {
    /// An action of a correct procedure must succeed: at once, or during a fault after some attempts.
    pub(super) async fn insist(&self, action: &(Host, Action), has_fault: bool) {
        for attempt in 1.. {
            let Err(error) = self.attempt(action).await else { return };
            if attempt > 1 && error.to_string().contains("is not a voter") {
                return;
            } else if !has_fault || attempt == ATTEMPTS_MAX {
                return world::fail("procedure", format_args!("{action:?} fails: {error:#}"));
            }
            sleep_ms(3_000).await;
        }
    }

    pub(super) async fn attempt(&self, (host, action): &(Host, Action)) -> Result<()> {
        world::note("OPERATOR", format_args!("{}: {action:?}", host.name()));
        let result = Box::pin(self.perform(*host, action.clone())).await;
        result.inspect_err(|error| {
            world::note("OPERATOR", format_args!("gets this error: {error:#}"))
        })
    }

    async fn perform(&self, host: Host, action: Action) -> Result<()> {
        let cluster = self.cluster;
        let id = || self.node_ids.borrow().get(&host).copied().context("YAKt is not installed");
        if host != Host::CLIENTS && !matches!(action, Action::Install(_) | Action::MoveFrom(_)) {
            self.write_file(host, id()?);
        }
        match action {
            Action::Install(id) => self.install(host, id),
            Action::MoveFrom(old_host) => {
                self.kill(old_host).await;
                let id = self.node_ids.borrow()[&old_host];
                self.install(host, id);
                self.mount(host, self.mount(old_host, cluster.new_disk()));
            }
            Action::List => drop(self.listed.borrow_mut().insert(id()?, host)),
            Action::Unlist => self.listed.borrow_mut().retain(|_, listed| *listed != host),
            Action::Start if cluster.is_running(host) => {}
            Action::Start => {
                self.kill(host).await;
                self.note_start(host, start_line_count(host));
                cluster.start(host);
                wait_until(|| cluster.state(host).is_some() || !cluster.is_running(host)).await?;
            }
            Action::Stop => {
                self.crashed_host.borrow_mut().take_if(|crashed| *crashed == host);
                cluster.terminate(host);
                let result = wait_until(|| {
                    self.look();
                    !cluster.is_running(host)
                });
                let result = result.await;
                self.kill(host).await;
                result?;
            }
            Action::Kill => self.kill(host).await,
            Action::LoseDisk => {
                self.kill(host).await;
                let lost_disk = self.mount(host, cluster.new_disk());
                self.observed.borrow_mut().directories.retain(|_, it| it.path != lost_disk);
            }
            Action::CopyTo(disk) => {
                std::fs::create_dir_all(disk.parent().context("it has a parent")?)?;
                std::fs::rename(cluster.copy_disk(host), disk)?;
            }
            Action::Mount(disk) => self.observed.borrow_mut().hidden_disk = self.mount(host, disk),
            Action::Unmount => drop(self.mount(host, self.observed.borrow().hidden_disk.clone())),
            Action::AwaitLine => {
                let count = self.observed.borrow().starts.get(&host).map_or(0, |it| it.line_count);
                let has_ended =
                    || !cluster.is_running(host) && self.crashed_host.borrow().is_none();
                wait_until(|| start_line_count(host) > count || has_ended()).await?;
            }
            Action::AwaitVote => {
                let has_leader =
                    || cluster.state(host).is_some_and(|it| it.quorum.leader.is_some());
                wait_until(|| has_leader() && self.has_vote_at(host, host)).await?;
            }
            Action::AwaitObserver => {
                let (id, state) = (id()? as i32, |leader: Host| cluster.state(leader));
                let is_listed = || {
                    self.leaders().into_iter().filter_map(state).any(|it| {
                        it.quorum
                            .replicas
                            .iter()
                            .any(|row| row.id.0 == id && !it.quorum.has_vote(row))
                    })
                };
                wait_until(is_listed).await?;
            }
            Action::AwaitRecords => {
                let end = || cluster.state(host).map_or(0, |state| state.image.end_offset());
                let goal = end() + NEW_RECORD_COUNT;
                wait_until(|| end() >= goal).await?;
            }
            Action::Pause(ms) => sleep_ms(ms).await,
            Action::CloneDisks(hosts) => {
                self.clones.replace(Some(Clones::copy(cluster, &self.listed.borrow(), &hosts)));
            }
            Action::StartClones(count) => self.with_clones(|clones| {
                clones.hosts().into_iter().take(count).for_each(|host| clones.start(host));
            }),
            Action::CheckClones => {
                let result = wait_until(|| self.with_clones(|it| it.have_own_quorum())).await;
                self.with_clones(|clones| {
                    clones.kill();
                    clones.check_isolation();
                });
                sleep_ms(1).await;
                result?;
            }
            command => run_command(host, self.run_yakt(host, command)).await?,
        }
        Ok(())
    }

    fn with_clones<T>(&self, access: impl FnOnce(&mut Clones) -> T) -> T {
        access(self.clones.borrow_mut().as_mut().expect("the disks are cloned"))
    }

    async fn run_yakt(&self, host: Host, command: Action) -> Result<()> {
        let settings = self.cluster.settings(host);
        let (id, report) = (settings.node_id, |text: &str| world::note("OPERATOR", text));
        match command {
            Action::Format(controllers) => {
                let cluster_id = CLUSTER_ID.to_owned();
                let options = FormatOptions { cluster_id, controllers, ..FormatOptions::default() };
                let (now, random) = (SystemClock::new().now(), random_source());
                format::format(&settings, &options, now, &random)?;
            }
            Action::AddVoter => {
                let controllers = BootstrapControllers::find(None, None, None, &settings)?;
                let request = request_to_add(settings)?;
                report(&VoterCommand::begin(&controllers, true, report).await?.add(request).await?);
                self.check_result(id, true);
            }
            Action::RemoveVoter | Action::RemoveAbsentVoter => {
                let own_address =
                    (command == Action::RemoveVoter).then(|| vec![(host.name(), PORT)]);
                let controllers = BootstrapControllers::find(own_address, None, None, &settings)?;
                let result =
                    VoterCommand::begin(&controllers, true, report).await?.remove(id).await?;
                report(&result.map_err(anyhow::Error::msg)?);
                self.check_result(id, false);
            }
            Action::Recover if finish_recovery(&settings)? => {}
            Action::Recover => {
                let plan = RecoveryPlan::plan(settings, &[], None).await?;
                self.observed.borrow_mut().has_other_log = true;
                Box::pin(plan.execute()).await?;
            }
            other => unreachable!("{other:?} is no command of YAKt"),
        }
        Ok(())
    }

    /// A command of a correct procedure reports success only for a committed change.
    fn check_result(&self, id: BrokerId, is_added: bool) {
        self.look();
        let observed = self.observed.borrow();
        let sets = &observed.committed.voter_sets;
        let is_wrong = sets.iter().any(|set| set.contains(&(id.0 as u64)) != is_added);
        if is_wrong && self.cluster.observed().exits.is_none() {
            world::fail("command result", format_args!("the committed voters are {sets:?}"));
        }
    }

    /// Whether the node on `at` has the one on `host` among its voters.
    pub(super) fn has_vote_at(&self, host: Host, at: Host) -> bool {
        let directory_id = self.cluster.observed().directory_ids.get(&host).copied();
        let voters = self.cluster.state(at).map(|it| Arc::clone(&it.quorum.voters));
        (voters.unwrap_or_default().iter())
            .any(|it| Some(it.directory_id) == directory_id && it.endpoints[0].host == host.name())
    }

    pub(super) async fn kill(&self, host: Host) {
        self.look();
        self.crashed_host.borrow_mut().take_if(|crashed| *crashed == host);
        self.cluster.kill(host);
        // The process closes its files at its next turn.
        sleep_ms(1).await;
    }

    pub(super) fn install(&self, host: Host, id: u64) {
        self.cluster.kill(host);
        self.cluster.add_node(host, &format!("node.id={id}"));
        self.node_ids.borrow_mut().insert(host, id);
    }

    /// Returns the disk that the host had.
    pub(super) fn mount(&self, host: Host, disk: PathBuf) -> PathBuf {
        self.cluster.edit_node(host, |node| std::mem::replace(&mut node.directory, disk))
    }

    fn write_file(&self, host: Host, id: u64) {
        let listed = self.listed.borrow();
        let is_static = self.is_static() && listed.contains_key(&id);
        let entries = listed.iter().map(|(id, host)| match is_static {
            true => format!("{id}@{}:{PORT}", host.name()),
            false => format!("{}:{PORT}", host.name()),
        });
        let key = if is_static { "voters" } else { "bootstrap.servers" };
        let lines = [
            format!("controller.quorum.{key}={}", entries.collect::<Vec<_>>().join(",")),
            format!("controller.quorum.auto.join.enable={}", self.plan.joins_automatically),
        ];
        self.cluster.edit_node(host, |node| {
            node.properties.retain(|line| !line.starts_with("controller.quorum."));
            node.properties.extend(lines);
        });
    }
}
