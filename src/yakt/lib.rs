//! YAKt: a KRaft controller quorum for Apache Kafka.
//!
//! # A controller in a test
//!
//! [`Node`] runs a controller inside a Rust program. Brokers and admin clients connect to it as to Apache Kafka's controller.
//!
//! ```
//! #[tokio::main(flavor = "current_thread")]
//! async fn main() -> anyhow::Result<()> {
//!     let directory = tempfile::tempdir()?;
//!     let node = yakt::Node::builder(directory.path()).property("num.partitions", 3).start().await?;
//!     // The node is formatted and ready, on a free port.
//!     let connection = std::net::TcpStream::connect(node.kafka_address())?;
//!     println!("controller.quorum.bootstrap.servers={}", connection.peer_addr()?);
//!     node.stop().await
//! }
//! ```
//!
//! The node runs on a thread and a runtime of its own. So it works with any executor, it goes on while
//! its caller blocks, and the end of that runtime ends all its tasks.
//!
//! [`Node`] and [`NodeBuilder`] are the whole interface for Rust programs. ARCHITECTURE.md describes the
//! private modules, which have the I/O around the crate `yakt-core`.

#![warn(missing_docs)]
#![allow(
    rustdoc::private_intra_doc_links,
    reason = "the developers' book is built with --document-private-items"
)]

// A module may import only modules above it.
mod system;
mod security;
mod format;
mod feed;
mod client;
mod controller;
mod quorum;
mod wire;
mod http;
mod node;
mod admin;
mod cli;

#[doc(hidden)]
pub mod internals;

// Two simulations use items that are not public. That of what brokers store shares a file with the integration tests.
#[cfg(test)]
extern crate self as yakt;
#[cfg(test)]
#[path = "../../tests/sim/broker_data/sim.rs"]
mod broker_data_sim;
#[cfg(test)]
#[path = "../../tests/sim/real_nodes/sim.rs"]
mod real_nodes_sim;

use std::fs::{self, Permissions};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use tokio::net::TcpSocket;
use tokio::sync::oneshot;

use crate::admin::recovery::stopped_node;
use crate::client::read_kubernetes_secrets;
use crate::node::RunningNode;
use yakt_core::rules::configs::config_keys::broker_key_names;
use yakt_core::settings::Settings;
use yakt_core::settings::suggestions::KafkaKeys;

/// A node that is not ready after this time does not start, for example because the other voters do not run.
const READY_TIMEOUT: Duration = Duration::from_secs(120);
const READY_CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// A running controller. The [crate's documentation](crate) has an example.
///
/// It installs no signal handler, reads no configuration from the environment, and logs through the program's `tracing`
/// subscriber. Dropping it stops the controller, and blocks until that is done.
#[derive(Debug)]
pub struct Node {
    description: NodeDescription,
    node_thread: NodeThread,
}

/// The configuration of a [`Node`] that has not started yet.
#[derive(Clone)]
#[must_use = "a builder starts no node before `start` is called"]
pub struct NodeBuilder {
    directory: PathBuf,
    cluster_id: Option<String>,
    /// Each is `key=value`. They can hold passwords.
    properties: Vec<String>,
}

#[derive(Debug)]
struct NodeDescription {
    cluster_id: String,
    kafka_address: SocketAddr,
    http_address: Option<SocketAddr>,
}

#[derive(Debug)]
struct NodeThread {
    /// The node stops when this is dropped.
    stop_sender: Option<oneshot::Sender<()>>,
    /// The result of the node, sent when its runtime has ended.
    result_receiver: oneshot::Receiver<Result<()>>,
    handle: Option<JoinHandle<()>>,
}

impl Node {
    /// Begins the configuration of a controller that keeps its data in this directory. By default it is the only voter of its
    /// cluster, has the node id 3000, and listens on free ports of 127.0.0.1.
    pub fn builder(directory: impl Into<PathBuf>) -> NodeBuilder {
        NodeBuilder { directory: directory.into(), cluster_id: None, properties: Vec::new() }
    }

    /// The address of the first Kafka listener, for `controller.quorum.bootstrap.servers` of brokers and for admin clients.
    pub fn kafka_address(&self) -> SocketAddr {
        self.description.kafka_address
    }

    /// The address of the first HTTP listener; `None` if `yakt.http.listeners` is empty.
    pub fn http_address(&self) -> Option<SocketAddr> {
        self.description.http_address
    }

    /// The cluster id, with which the directories of brokers are formatted.
    pub fn cluster_id(&self) -> &str {
        &self.description.cluster_id
    }

    /// Stops the controller with all its tasks. Its ports and its directory are free when this returns.
    ///
    /// # Errors
    ///
    /// The controller had ended before because of a fault, such as a failed write, or could not close its log.
    pub async fn stop(self) -> Result<()> {
        self.node_thread.stop().await
    }
}

impl NodeBuilder {
    /// Sets a key of `controller.properties`. `log.dirs` and `metadata.log.dir` have no effect.
    pub fn property(mut self, key: &str, value: impl std::fmt::Display) -> Self {
        self.properties.push(format!("{key}={value}"));
        self
    }

    /// Sets the cluster id. A new directory is formatted with it, and an existing one must have it. The default is a random id.
    pub fn cluster_id(mut self, cluster_id: impl Into<String>) -> Self {
        self.cluster_id = Some(cluster_id.into());
        self
    }

    /// Formats the directory if it is new, starts the controller, and waits until it is ready for requests. The voters of one
    /// quorum must be started concurrently, because none is ready before there is a leader.
    ///
    /// # Errors
    ///
    /// A property is invalid, a port or the directory is in use, or the controller is not ready within two minutes.
    pub async fn start(self) -> Result<Node> {
        let (ready_sender, ready_receiver) = oneshot::channel();
        let (stop_sender, stop_receiver) = oneshot::channel();
        let (result_sender, result_receiver) = oneshot::channel();
        let run = move || {
            let runtime =
                tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
            let result = runtime.context("cannot start the worker threads").and_then(|runtime| {
                runtime.block_on(Box::pin(self.run(ready_sender, stop_receiver)))
            });
            // The caller may have dropped the node.
            result_sender.send(result).ok();
        };
        let handle = thread::Builder::new().name("yakt-node".to_owned()).spawn(run);
        let handle = Some(handle.context("cannot start the thread of the node")?);
        let node_thread = NodeThread { stop_sender: Some(stop_sender), result_receiver, handle };
        let Ok(description) = ready_receiver.await else {
            node_thread.stop().await?;
            bail!("the node ended before it was ready");
        };
        Ok(Node { description, node_thread })
    }

    /// Runs the node until the sender of `stop_receiver` is dropped.
    async fn run(
        self,
        ready_sender: oneshot::Sender<NodeDescription>,
        stop_receiver: oneshot::Receiver<()>,
    ) -> Result<()> {
        let (node, cluster_id) = Box::pin(self.start_node()).await?;
        let serve = async {
            let readiness = async {
                while !node.is_ready().await {
                    tokio::time::sleep(READY_CHECK_INTERVAL).await;
                }
            };
            tokio::time::timeout(READY_TIMEOUT, readiness).await.context(
                "the node is not ready: its quorum has no leader, or it is not a member",
            )?;
            let (kafka_addresses, http_addresses) = node.addresses();
            let kafka_address = *kafka_addresses.first().context("the node has no listener")?;
            let http_address = http_addresses.first().copied();
            ready_sender.send(NodeDescription { cluster_id, kafka_address, http_address }).ok();
            std::future::pending().await
        };
        let result = tokio::select! {
            // After a fault the store must not be written any more.
            message = node.fault() => bail!("{message}"),
            result = serve => result,
            _ = stop_receiver => Ok(()),
        };
        node.stop().await.and(result)
    }

    async fn start_node(self) -> Result<(RunningNode, String)> {
        // The node must know its port before it binds it, because it writes its address into the log. This socket keeps the
        // port from others meanwhile, and shares it with the listener.
        let free_port = TcpSocket::new_v4()?;
        free_port.set_reuseaddr(true)?;
        free_port.bind((Ipv4Addr::LOCALHOST, 0).into())?;
        let mut properties = vec![
            format!("listeners=CONTROLLER://{}", free_port.local_addr()?),
            "yakt.http.listeners=http://127.0.0.1:0".to_owned(),
        ];
        properties.extend(self.properties);
        let mut settings = load_settings_without_environment(&properties)?;
        settings.log_dirs = vec![self.directory.clone()];
        settings.metadata_log_dir = self.directory;
        stopped_node::check_log_is_owned(&settings)?;
        // A directory with other contents, such as `/tmp`, is not this node's to close.
        let is_new =
            !fs::read_dir(&settings.metadata_log_dir).is_ok_and(|mut it| it.next().is_some());
        let directory = node::open_directory(&mut settings, self.cluster_id.as_deref(), None)?;
        if is_new {
            // The log has secrets, and the umask belongs to the program. Only the owner of a directory can change its mode.
            fs::set_permissions(&settings.metadata_log_dir, Permissions::from_mode(0o700)).ok();
        }
        let cluster_id = settings.identity.cluster_id.clone();
        Ok((RunningNode::start(settings, directory).await?, cluster_id))
    }
}

impl NodeThread {
    async fn stop(mut self) -> Result<()> {
        self.stop_sender = None;
        (&mut self.result_receiver).await.context("the thread of the node panicked")?
    }
}

impl Drop for NodeThread {
    fn drop(&mut self) {
        self.stop_sender = None;
        if let Some(handle) = self.handle.take() {
            // A panic has been printed, and `stop` reports it.
            handle.join().ok();
        }
    }
}

/// The settings of a node inside another program: the built-in defaults, and these `key=value` pairs.
fn load_settings_without_environment(properties: &[String]) -> Result<Settings> {
    let keys = broker_key_names();
    Settings::load(None, [], properties, KafkaKeys(&keys), &read_kubernetes_secrets::read_object)
}
