//! Formats, starts and kills controller processes. YAKt and Kafka use the same properties file.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::describe_quorum_response::PartitionData as QuorumState;
use kafka_protocol::messages::{DescribeQuorumRequest, TopicName};
use kafka_protocol::protocol::StrBytes;

use crate::client::{Client, check_error_code};
use crate::controller::{Controller, POLL_INTERVAL, START_TIMEOUT, static_voters};
use crate::ports;

/// The node ids begin here.
const FIRST_ID: usize = 3000;
/// What kafka-server-start.sh gives a controller.
pub const JVM: &[&str] = &[
    "-Xmx1G",
    "-Xms1G",
    "-server",
    "-XX:+UseG1GC",
    "-XX:MaxGCPauseMillis=20",
    "-XX:InitiatingHeapOccupancyPercent=35",
    "-XX:+ExplicitGCInvokesConcurrent",
    "-Djava.awt.headless=true",
];
/// Logs only problems, which costs less than Kafka's default logging.
const LOG4J: &str = "Configuration:\n  Appenders:\n    Console: {name: C, PatternLayout: {pattern: \"%d %p %m%n\"}}\n  \
                     Loggers:\n    Root: {level: WARN, AppenderRef: {ref: C}}\n";

/// The controller that is tested or measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    /// YAKt with its defaults.
    Yakt,
    /// Apache's controller with `controller.quorum.append.linger.ms=0`: as quick as it can be set.
    Tuned,
    /// Apache's controller with its defaults.
    Apache,
}

impl Subject {
    /// The name in tables.
    pub fn name(self) -> &'static str {
        match self {
            Self::Yakt => "YAKt",
            Self::Tuned => "Apache, linger 0",
            Self::Apache => "Apache, defaults",
        }
    }

    fn extra_properties(self) -> &'static str {
        match self {
            Self::Yakt => "yakt.http.listeners=http://127.0.0.1:0\n",
            Self::Tuned => "controller.quorum.append.linger.ms=0\n",
            Self::Apache => "",
        }
    }
}

/// Where the programs are, and where the data goes.
#[derive(Clone)]
pub struct Environment {
    yakt_binary: PathBuf,
    kafka_libs: PathBuf,
    work_dir: PathBuf,
    /// An option that replaces the heap limit of [`JVM`] for controllers.
    heap_option: Option<&'static str>,
}

impl Environment {
    /// Uses this YAKt binary and the jars in this directory. Creates the work directory.
    pub fn new(yakt: &Path, kafka_libs: &Path) -> Result<Self> {
        let repository = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2);
        let work_dir = repository.context("no repository")?.join("target/bench");
        std::fs::create_dir_all(&work_dir).with_context(|| work_dir.display().to_string())?;
        Ok(Self {
            yakt_binary: yakt.to_owned(),
            kafka_libs: kafka_libs.to_owned(),
            work_dir,
            heap_option: None,
        })
    }

    /// This environment with another heap limit for Apache's controllers, such as `-Xmx4G`.
    pub fn with_heap(&self, option: &'static str) -> Self {
        Self { heap_option: Some(option), ..self.clone() }
    }

    /// The parent of the directories of all nodes.
    pub fn work_dir(&self) -> &Path {
        &self.work_dir
    }

    /// Whether Apache Kafka's jars are installed.
    pub fn has_apache(&self) -> bool {
        self.kafka_libs.is_dir()
    }

    /// YAKt's command line.
    pub fn yakt_command(&self) -> Command {
        Command::new(&self.yakt_binary)
    }

    /// A Java program with the jars of Apache Kafka. [`configure_logging`] must have prepared the directory.
    pub fn java_command(&self, directory: &Path, main_class: &str, flags: &[&str]) -> Command {
        let mut command = Command::new("java");
        let log4j =
            format!("-Dlog4j2.configurationFile={}", directory.join("log4j2.yaml").display());
        command.args(flags).arg(log4j).arg("-cp");
        command.arg(self.kafka_libs.join("*")).arg(main_class);
        command
    }
}

/// Controllers that form one quorum. Dropping it ends their processes and removes their data.
pub struct Cluster<'a> {
    env: &'a Environment,
    subject: Subject,
    /// Formatted as a quorum of one that is in the log, instead of one in the configuration.
    is_standalone: bool,
    /// Further arguments of `format`.
    format_args: String,
    /// Lines of the properties file that only this cluster has.
    extra_properties: String,
    /// The cluster id.
    pub id: String,
    /// The controllers, in the order of their ids.
    pub nodes: Vec<Controller>,
}

impl<'a> Cluster<'a> {
    /// Formats and starts so many controllers with these further properties, and waits until one of
    /// them leads.
    pub async fn start(
        env: &'a Environment,
        subject: Subject,
        nodes: usize,
        extra_properties: &str,
    ) -> Result<Self> {
        Self::start_with_options(env, subject, nodes, false, "", extra_properties).await
    }

    /// Formats one controller with `--standalone` and these further arguments, and starts it with
    /// these further properties.
    pub async fn start_standalone(
        env: &'a Environment,
        subject: Subject,
        format: &str,
        extra_properties: &str,
    ) -> Result<Self> {
        Self::start_with_options(env, subject, 1, true, format, extra_properties).await
    }

    async fn start_with_options(
        env: &'a Environment,
        subject: Subject,
        nodes: usize,
        is_standalone: bool,
        format: &str,
        extra_properties: &str,
    ) -> Result<Self> {
        let id = random_cluster_id();
        let directory = |node| env.work_dir.join(format!("{id}-{node}"));
        let nodes = (0..nodes).map(|node| {
            Controller::new(FIRST_ID + node, ports::free_address(), directory(node), "data")
        });
        let nodes = nodes.collect();
        let mut cluster = Self {
            env,
            subject,
            is_standalone,
            format_args: format.to_owned(),
            extra_properties: extra_properties.to_owned(),
            id,
            nodes,
        };
        for node in &cluster.nodes {
            cluster.format_node(node)?;
        }
        for node in 0..cluster.nodes.len() {
            cluster.start_node(node)?;
        }
        cluster.wait_for_leader().await?;
        Ok(cluster)
    }

    fn format_node(&self, node: &Controller) -> Result<()> {
        let (directory, properties) = (&node.directory, node.properties_path());
        if directory.exists() {
            std::fs::remove_dir_all(directory)?;
        }
        std::fs::create_dir_all(directory)?;
        configure_logging(directory)?;
        std::fs::write(&properties, self.node_properties(node))?;
        let mut command = match self.subject {
            Subject::Yakt => {
                let mut command = self.env.yakt_command();
                command.arg("format");
                command
            }
            _ => {
                let mut java =
                    self.env.java_command(directory, "kafka.tools.StorageTool", &["-Xmx256m"]);
                java.arg("format");
                java
            }
        };
        command
            .args(["-t", &self.id, "-c"])
            .arg(&properties)
            .args(self.is_standalone.then_some("--standalone"))
            .args(self.format_args.split_whitespace());
        command_output(&mut command).context("format").map(drop)
    }

    /// Writes YAKt's snapshot of a node that was stopped into a directory, as Kafka's own file.
    pub fn export_snapshot(&self, node: usize, path: &Path) -> Result<()> {
        let mut command = self.env.yakt_command();
        command.args(["export", "--snapshot", "-c"]);
        command.arg(self.nodes[node].properties_path()).arg("-o").arg(path);
        command_output(&mut command).context("export").map(drop)
    }

    /// What Kafka's kafka-dump-log says of a file of the metadata log.
    pub fn dump_log_file(&self, file: &Path) -> Result<String> {
        let directory = file.parent().context("a file without directory")?;
        configure_logging(directory)?;
        let main_class = "org.apache.kafka.tools.DumpLogSegments";
        let mut java = self.env.java_command(directory, main_class, &["-Xmx256m"]);
        java.args(["--cluster-metadata-decoder", "--files"]).arg(file);
        command_output(&mut java).context("kafka-dump-log")
    }

    fn node_properties(&self, node: &Controller) -> String {
        let quorum = if self.is_standalone {
            format!("controller.quorum.bootstrap.servers={}", node.address)
        } else {
            static_voters(self.nodes.iter().map(|voter| (voter.id(), &voter.address)))
        };
        node.properties(&quorum) + self.subject.extra_properties() + &self.extra_properties
    }

    /// From its next start on each node is YAKt's, with an empty directory and the same address.
    pub fn switch_to_yakt(&mut self) -> Result<()> {
        self.subject = Subject::Yakt;
        for node in &mut self.nodes {
            node.data_dir_name = "yakt";
        }
        for node in &self.nodes {
            std::fs::write(node.properties_path(), self.node_properties(node))?;
        }
        Ok(())
    }

    /// Kills one node, and formats an empty directory for it.
    pub fn replace_disk(&mut self, node: usize) -> Result<()> {
        self.nodes[node].kill();
        self.format_node(&self.nodes[node])
    }

    /// Starts the process of one node; it is not up yet when this returns.
    pub fn start_node(&mut self, node: usize) -> Result<()> {
        let node = &mut self.nodes[node];
        let mut command = match self.subject {
            Subject::Yakt => {
                let mut command = self.env.yakt_command();
                command.arg("run");
                command
            }
            _ => {
                let flags: Vec<_> = JVM.iter().copied().chain(self.env.heap_option).collect();
                self.env.java_command(&node.directory, "kafka.Kafka", &flags)
            }
        };
        node.start(&mut command)
    }

    /// The node that leads, waiting for one if need be.
    pub async fn wait_for_leader(&mut self) -> Result<usize> {
        let addresses: Vec<String> = self.nodes.iter().map(|node| node.address.clone()).collect();
        let start = Instant::now();
        while start.elapsed() < START_TIMEOUT {
            self.nodes.iter_mut().try_for_each(Controller::ensure_alive)?;
            if let Some(id) = find_leader_id(&addresses).await {
                let leader = self.nodes.iter().position(|node| node.id() == id);
                return leader.with_context(|| format!("node {id} leads, which is unknown here"));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        bail!("nobody leads after {START_TIMEOUT:?}")
    }

    /// A connection to the leader.
    pub async fn connect(&mut self) -> Result<Client> {
        let leader = self.wait_for_leader().await?;
        Client::connect(&self.nodes[leader].address).await
    }
}

impl Drop for Cluster<'_> {
    fn drop(&mut self) {
        for node in &mut self.nodes {
            node.kill();
            // Files that cannot be removed stay in `target/bench`, which nothing else uses.
            drop(std::fs::remove_dir_all(&node.directory));
        }
    }
}

/// The id of the leader, from the first of these nodes that describes the quorum. That node can be a follower.
pub async fn find_leader_id(addresses: impl IntoIterator<Item = &String>) -> Option<i32> {
    for address in addresses {
        if let Ok(state) = quorum_state(address).await {
            return Some(state.leader_id.0);
        }
    }
    None
}

/// The quorum as its leader knows it. A follower of YAKt forwards the request, and one of Apache's rejects it.
pub async fn quorum_state(address: &str) -> Result<QuorumState> {
    let topic = TopicData::default()
        .with_topic_name(TopicName(StrBytes::from_static_str("__cluster_metadata")))
        .with_partitions(vec![PartitionData::default()]);
    let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
    let response = Client::connect(address).await?.call_api(&request).await?;
    check_error_code(response.error_code)?;
    let topic = response.topics.into_iter().next();
    let state = topic.and_then(|topic| topic.partitions.into_iter().next());
    let state = state.context("an empty answer to DescribeQuorum")?;
    check_error_code(state.error_code)?;
    ensure!(state.leader_id.0 >= 0, "nobody leads");
    Ok(state)
}

/// A new cluster's id. One that begins with a hyphen is an option to command lines.
fn random_cluster_id() -> String {
    loop {
        let id = BASE64_URL_SAFE_NO_PAD.encode(uuid::Uuid::new_v4());
        if !id.starts_with('-') {
            return id;
        }
    }
}

/// Writes the file that makes Kafka's programs log only warnings and errors.
pub fn configure_logging(directory: &Path) -> Result<()> {
    Ok(std::fs::write(directory.join("log4j2.yaml"), LOG4J)?)
}

/// What a command prints that is over soon and must succeed.
pub fn command_output(command: &mut Command) -> Result<String> {
    let output = command.output()?;
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{stdout}{stderr}");
    Ok(stdout)
}
