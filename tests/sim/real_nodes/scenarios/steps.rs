//! What an operator does with nodes, their disks and their configurations. Each step is complete when its method returns.

use std::fs;
use std::future::poll_fn;
use std::path::{Path, PathBuf};

use kafka_protocol::messages::add_raft_voter_request::Listener;
use kafka_protocol::messages::{AddRaftVoterRequest, ApiVersionsRequest};

use super::*;
use crate::feed::snapshot_file::SnapshotId;
use crate::format::meta_properties::MetaProperties;
use crate::format::{self, FormatOptions};
use crate::load_settings_without_environment;
use crate::quorum::Quorum;
use crate::real_nodes_sim::cluster::{CLUSTER_ID, Node};
use crate::real_nodes_sim::hosts::PORT;
use crate::real_nodes_sim::process::Process;
use crate::system::clock::SystemClock;
use crate::system::entropy::random_source;
use yakt_core::base::time_and_random::Clock;
use yakt_core::settings::Settings;

/// Does something with the clock, the network and the random numbers of a host.
pub(super) fn on_host<T>(host: Host, work: impl FnOnce() -> T) -> T {
    Process::new(host).enter(work)
}

/// The same for work that takes time.
pub(super) async fn run_on_host<T>(host: Host, work: impl AsyncFnOnce() -> T) -> T {
    let (process, mut work) = (Process::new(host), Box::pin(async { work().await }));
    poll_fn(|cx| process.enter(|| work.as_mut().poll(cx))).await
}

/// Processes.
impl Cluster {
    /// Starts all nodes, and returns the leader and its epoch when it knows them as its voters.
    pub(super) async fn form_quorum(&self) -> (Host, Epoch) {
        self.start_nodes(&self.hosts()).await;
        self.wait_for_voters(&self.hosts()).await;
        self.write(self.wait_for_leader().await.0, 3).await;
        check_final_states(self).await;
        self.wait_for_leader().await
    }

    pub(super) async fn start_nodes(&self, hosts: &[Host]) {
        hosts.iter().for_each(|host| self.start(*host));
        let has_started = |host: &Host| self.state(*host).is_some() || !self.is_running(*host);
        wait_for("the nodes have started", || hosts.iter().all(has_started).then_some(())).await;
    }

    pub(super) async fn kill_nodes(&self, hosts: &[Host]) {
        hosts.iter().for_each(|host| self.kill(*host));
        // They close their files at their next turn.
        sleep_ms(1).await;
    }

    pub(super) async fn stop_node(&self, host: Host) {
        self.terminate(host);
        wait_for("the node has stopped", || (!self.is_running(host)).then_some(())).await;
        self.kill_nodes(&[host]).await;
    }

    /// Starts a node, and returns the error with which it ends.
    pub(super) async fn start_until_error(&self, host: Host) -> String {
        self.observed().exits = Some(Vec::new());
        self.start(host);
        wait_for("the node has ended", || (!self.is_running(host)).then_some(())).await;
        self.kill_nodes(&[host]).await;
        let exits = self.observed().exits.take().unwrap();
        assert!(matches!(exits[..], [(ended, _)] if ended == host), "{exits:?}");
        exits[0].1.clone()
    }

    /// The quorum of a running node, for what has no Kafka request. It keeps the store open.
    pub(super) fn quorum(&self, host: Host) -> Quorum {
        self.observed().views[&host].quorum.clone()
    }

    pub(super) async fn take_snapshot(&self, host: Host) -> SnapshotId {
        run_on_host(host, async || self.quorum(host).take_snapshot().await.unwrap()).await
    }

    /// All nodes but this one.
    pub(super) fn others(&self, host: Host) -> Vec<Host> {
        self.hosts().into_iter().filter(|other| *other != host).collect()
    }
}

/// Configurations and disks.
impl Cluster {
    pub(crate) fn edit_node<T>(&self, host: Host, edit: impl FnOnce(&mut Node) -> T) -> T {
        edit(self.nodes.borrow_mut().get_mut(&host).unwrap())
    }

    pub(super) fn configure(&self, host: Host, property: &str) {
        self.edit_node(host, |node| node.properties.push(property.to_owned()));
    }

    /// Replaces the voters in a node's configuration by these bootstrap servers.
    pub(super) fn configure_bootstrap_servers(&self, host: Host, servers: &[Host]) {
        let is_kept = |line: &String| !line.starts_with("controller.quorum.voters=");
        self.edit_node(host, |node| node.properties.retain(is_kept));
        let servers: Vec<_> = servers.iter().map(|it| format!("{}:{PORT}", it.name())).collect();
        self.configure(host, &format!("controller.quorum.bootstrap.servers={}", servers.join(",")));
    }

    pub(crate) fn settings(&self, host: Host) -> Settings {
        let mut properties = self.edit_node(host, |node| node.properties.clone());
        properties.push(format!("log.dirs={}", self.disk(host).display()));
        on_host(host, || load_settings_without_environment(&properties)).unwrap()
    }

    pub(crate) fn disk(&self, host: Host) -> PathBuf {
        self.edit_node(host, |node| node.directory.clone())
    }

    pub(super) fn meta_properties(&self, host: Host) -> MetaProperties {
        MetaProperties::read(&self.disk(host)).unwrap().unwrap()
    }

    pub(super) fn edit_meta_properties(&self, host: Host, edit: impl FnOnce(&mut MetaProperties)) {
        let mut meta = self.meta_properties(host);
        edit(&mut meta);
        meta.write(&self.disk(host), 0).unwrap();
    }

    pub(super) fn directory_id(&self, host: Host) -> Uuid {
        self.meta_properties(host).directory_id
    }

    /// `yakt format`. Without it, a node formats an empty disk when it starts.
    pub(super) fn format(&self, host: Host, controllers: InitialControllers) {
        let (settings, cluster_id) = (self.settings(host), CLUSTER_ID.to_owned());
        let options = FormatOptions { cluster_id, controllers, ..FormatOptions::default() };
        on_host(host, || {
            let (now, random) = (SystemClock::new().now(), random_source());
            format::format(&settings, &options, now, &random).unwrap();
        });
    }

    /// Prepares a node that waits until it is added to the quorum.
    pub(crate) fn add_spare_node(&self, host: Host) {
        self.add_node(host, &self.bootstrap_servers());
        self.format(host, InitialControllers::None);
    }

    pub(super) fn wipe_disk(&self, host: Host) {
        self.replace_disk(host, self.new_disk());
    }

    pub(super) fn replace_disk(&self, host: Host, disk: PathBuf) {
        world::note("OPERATOR", format_args!("replaces the disk of {host}"));
        self.edit_node(host, |node| node.directory = disk);
    }

    pub(crate) fn copy_disk(&self, host: Host) -> PathBuf {
        let (disk, copy) = (self.disk(host), self.new_disk());
        for file in files_below(&disk) {
            let target = copy.join(file.strip_prefix(&disk).unwrap());
            fs::create_dir_all(target.parent().unwrap()).unwrap();
            fs::copy(file, target).unwrap();
        }
        copy
    }

    /// Sets up a node on another host, with its id and this disk. The other nodes keep its old address.
    pub(super) fn clone_node(&self, from: Host, to: Host, directory: PathBuf) {
        world::note("OPERATOR", format_args!("sets up {from} on {}", to.name()));
        let (properties, adjust) = self.edit_node(from, |it| (it.properties.clone(), it.adjust));
        self.nodes.borrow_mut().insert(to, Node { properties, adjust, directory, process: None });
        self.configure(to, &format!("listeners=CONTROLLER://{}", to.address()));
        self.rename_host(to, from, to);
    }

    /// Moves a node that does not run to another host. The timeline calls it by the number of that host from then on.
    pub(super) fn move_node(&self, from: Host, to: Host) {
        self.clone_node(from, to, self.disk(from));
        self.nodes.borrow_mut().remove(&from);
    }

    /// The same, and all configurations get the new address.
    pub(super) fn move_node_and_tell_all(&self, from: Host, to: Host) {
        self.move_node(from, to);
        self.others(to).into_iter().for_each(|host| self.rename_host(host, from, to));
    }

    fn rename_host(&self, configured_node: Host, from: Host, to: Host) {
        let rename = |line: &mut String| *line = line.replace(&from.name(), &to.name());
        self.edit_node(configured_node, |node| node.properties.iter_mut().for_each(rename));
    }
}

/// Requests.
impl Cluster {
    /// A client notices only at its next request that a node has closed an idle connection.
    pub(super) async fn drop_closed_connections(&self, host: Host) {
        self.clients.send(host, 0, ApiVersionsRequest::default(), drop).await.unwrap();
    }

    /// The error code of one write; `None`: there is no response.
    pub(super) async fn try_write(&self, host: Host, bytes: usize) -> Option<i16> {
        self.drop_closed_connections(host).await;
        self.clients.write(host, bytes).await.unwrap()
    }

    /// Writes so many times, one after another. Each write must succeed.
    pub(super) async fn write(&self, host: Host, count: usize) {
        for _ in 0..count {
            assert_eq!(self.try_write(host, 0).await, Some(0), "a write at {host}");
        }
    }

    /// Asks the leader to add the node on this host. The error has the code and the message.
    pub(super) async fn add_voter(&self, leader: Host, voter: Host) -> Result<(), (i16, String)> {
        let MetaProperties { node_id, directory_id, .. } = self.meta_properties(voter);
        let listener = Listener::default()
            .with_name("CONTROLLER".into())
            .with_host(voter.name().into())
            .with_port(PORT);
        let request = AddRaftVoterRequest::default()
            .with_cluster_id(Some(CLUSTER_ID.into()))
            .with_timeout_ms(30_000)
            .with_voter_id(node_id.0)
            .with_voter_directory_id(directory_id)
            .with_listeners(vec![listener]);
        self.drop_closed_connections(leader).await;
        let response = self.clients.send(leader, 0, request, |it| it).await.unwrap().unwrap();
        match response.error_code {
            0 => Ok(()),
            code => Err((code, response.error_message.unwrap_or_default().to_string())),
        }
    }

    /// Asks the leader to remove a voter, and returns the error code.
    pub(super) async fn remove_voter(&self, leader: Host, voter: Host) -> i16 {
        self.drop_closed_connections(leader).await;
        self.clients.remove_voter(leader, voter, self.directory_id(voter)).await.unwrap().unwrap()
    }
}

pub(super) fn files_below(directory: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] }).collect()
}
