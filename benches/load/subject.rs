//! Formats, starts and kills controller processes. YAKt and Kafka use the same properties file.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::describe_quorum_response::PartitionData as QuorumState;
use kafka_protocol::messages::{DescribeQuorumRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use rustix::process::{Pid, Signal, kill_process};

use crate::client::{Client, check_error_code};
use crate::{ports, process};

/// The node ids begin here.
const FIRST_ID: usize = 3000;
/// A controller that is not up after this is a failure.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// Between two looks at a controller that is not up yet.
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// After SIGTERM, before SIGKILL.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);
/// What kafka-server-start.sh gives a controller.
pub(crate) const JVM: &[&str] = &[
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

/// Who is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Subject {
    Yakt,
    /// Apache's controller with `controller.quorum.append.linger.ms=0`: as quick as it can be set.
    Tuned,
    /// Apache's controller with its defaults.
    Apache,
}

impl Subject {
    /// As the table calls it.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Yakt => "YAKt",
            Self::Tuned => "Apache, linger 0",
            Self::Apache => "Apache, defaults",
        }
    }

    fn properties(self) -> &'static str {
        match self {
            Self::Yakt => "yakt.http.listeners=http://127.0.0.1:0\n",
            Self::Tuned => "controller.quorum.append.linger.ms=0\n",
            Self::Apache => "",
        }
    }
}

/// Where the programs are, and where the data goes.
pub(crate) struct Environment {
    yakt: PathBuf,
    kafka_libs: PathBuf,
    work_dir: PathBuf,
}

impl Environment {
    pub(crate) fn new(yakt: &Path, kafka_libs: &Path) -> Result<Self> {
        let work_dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("target/bench");
        std::fs::create_dir_all(&work_dir).with_context(|| work_dir.display().to_string())?;
        Ok(Self { yakt: yakt.to_owned(), kafka_libs: kafka_libs.to_owned(), work_dir })
    }

    pub(crate) fn work_dir(&self) -> &Path {
        &self.work_dir
    }

    pub(crate) fn has_apache(&self) -> bool {
        self.kafka_libs.is_dir()
    }

    /// YAKt's command line.
    pub(crate) fn yakt(&self) -> Command {
        Command::new(&self.yakt)
    }

    /// A Java program with the jars of Apache Kafka. [`configure_logging`] must have prepared the directory.
    pub(crate) fn java(&self, directory: &Path, main_class: &str, flags: &[&str]) -> Command {
        let mut command = Command::new("java");
        let log4j =
            format!("-Dlog4j2.configurationFile={}", directory.join("log4j2.yaml").display());
        command.args(flags).arg(log4j).arg("-cp");
        command.arg(self.kafka_libs.join("*")).arg(main_class);
        command
    }
}

/// Controllers that form one quorum. Dropping it ends their processes and removes their data.
pub(crate) struct Cluster<'a> {
    env: &'a Environment,
    subject: Subject,
    /// Formatted as a quorum of one that is in the log, instead of one in the configuration.
    standalone: bool,
    /// Further arguments of `format`.
    format: String,
    /// Lines of the properties file that only this cluster has.
    extra_properties: String,
    pub(crate) id: String,
    pub(crate) nodes: Vec<Node>,
}

/// One controller.
pub(crate) struct Node {
    id: usize,
    pub(crate) address: String,
    directory: PathBuf,
    /// The name of its data directory.
    data_dir_name: &'static str,
    process: Option<Child>,
}

impl<'a> Cluster<'a> {
    /// Formats and starts so many controllers with these further properties, and waits until one of
    /// them leads.
    pub(crate) async fn start(
        env: &'a Environment,
        subject: Subject,
        nodes: usize,
        extra_properties: &str,
    ) -> Result<Self> {
        Self::start_with(env, subject, nodes, false, "", extra_properties).await
    }

    /// Formats one controller with `--standalone` and these further arguments, and starts it with
    /// these further properties.
    pub(crate) async fn start_standalone(
        env: &'a Environment,
        subject: Subject,
        format: &str,
        extra_properties: &str,
    ) -> Result<Self> {
        Self::start_with(env, subject, 1, true, format, extra_properties).await
    }

    async fn start_with(
        env: &'a Environment,
        subject: Subject,
        nodes: usize,
        standalone: bool,
        format: &str,
        extra_properties: &str,
    ) -> Result<Self> {
        let addresses = free_addresses(nodes);
        let id = cluster_id();
        let directory = |node| env.work_dir.join(format!("{id}-{node}"));
        let nodes = addresses.into_iter().enumerate().map(|(node, address)| Node {
            id: FIRST_ID + node,
            address,
            directory: directory(node),
            data_dir_name: "data",
            process: None,
        });
        let nodes = nodes.collect();
        let mut cluster = Self {
            env,
            subject,
            standalone,
            format: format.to_owned(),
            extra_properties: extra_properties.to_owned(),
            id,
            nodes,
        };
        for node in &cluster.nodes {
            cluster.format(node)?;
        }
        for node in 0..cluster.nodes.len() {
            cluster.start_node(node)?;
        }
        cluster.leader().await?;
        Ok(cluster)
    }

    fn format(&self, node: &Node) -> Result<()> {
        let (directory, properties) = (&node.directory, node.properties());
        if directory.exists() {
            std::fs::remove_dir_all(directory)?;
        }
        std::fs::create_dir_all(directory)?;
        configure_logging(directory)?;
        std::fs::write(&properties, self.properties(node))?;
        let mut command = match self.subject {
            Subject::Yakt => {
                let mut command = self.env.yakt();
                command.arg("format");
                command
            }
            _ => {
                let mut java = self.env.java(directory, "kafka.tools.StorageTool", &["-Xmx256m"]);
                java.arg("format");
                java
            }
        };
        command
            .args(["-t", &self.id, "-c"])
            .arg(&properties)
            .args(self.standalone.then_some("--standalone"))
            .args(self.format.split_whitespace());
        output(&mut command).context("format").map(drop)
    }

    /// Writes YAKt's snapshot of a node that was stopped into a directory, as Kafka's own file.
    pub(crate) fn export_snapshot(&self, node: usize, path: &Path) -> Result<()> {
        let mut command = self.env.yakt();
        command.args(["export", "--snapshot", "-c"]);
        command.arg(self.nodes[node].properties()).arg("-o").arg(path);
        output(&mut command).context("export").map(drop)
    }

    /// What Kafka's kafka-dump-log says of a file of the metadata log.
    pub(crate) fn dump(&self, file: &Path) -> Result<String> {
        let directory = file.parent().context("a file without directory")?;
        configure_logging(directory)?;
        let main_class = "org.apache.kafka.tools.DumpLogSegments";
        let mut java = self.env.java(directory, main_class, &["-Xmx256m"]);
        java.args(["--cluster-metadata-decoder", "--files"]).arg(file);
        output(&mut java).context("kafka-dump-log")
    }

    fn properties(&self, node: &Node) -> String {
        let voters: Vec<String> =
            self.nodes.iter().map(|voter| format!("{}@{}", voter.id, voter.address)).collect();
        let quorum = if self.standalone {
            format!("controller.quorum.bootstrap.servers={}", node.address)
        } else {
            format!("controller.quorum.voters={}", voters.join(","))
        };
        format!(
            "process.roles=controller\n\
             node.id={}\n\
             {quorum}\n\
             controller.listener.names=CONTROLLER\n\
             listeners=CONTROLLER://{}\n\
             log.dirs={}\n\
             {}{}",
            node.id,
            node.address,
            node.directory.join(node.data_dir_name).display(),
            self.subject.properties(),
            self.extra_properties,
        )
    }

    /// From its next start on each node is YAKt's, with an empty directory and the same address.
    pub(crate) fn switch_to_yakt(&mut self) -> Result<()> {
        self.subject = Subject::Yakt;
        for node in &mut self.nodes {
            node.data_dir_name = "yakt";
        }
        for node in &self.nodes {
            std::fs::write(node.properties(), self.properties(node))?;
        }
        Ok(())
    }

    /// Starts the process of one node; it is not up yet when this returns.
    pub(crate) fn start_node(&mut self, node: usize) -> Result<()> {
        let node = &mut self.nodes[node];
        let mut command = match self.subject {
            Subject::Yakt => {
                let mut command = self.env.yakt();
                command.arg("run");
                command
            }
            _ => self.env.java(&node.directory, "kafka.Kafka", JVM),
        };
        let log = File::options().create(true).append(true).open(node.directory.join("log"))?;
        command.arg(node.properties()).stdin(Stdio::null());
        command.stdout(log.try_clone()?).stderr(log);
        let child = command.spawn();
        node.process =
            Some(child.with_context(|| format!("cannot start {}", self.subject.name()))?);
        Ok(())
    }

    /// The node that leads, waiting for one if need be.
    pub(crate) async fn leader(&mut self) -> Result<usize> {
        let start = Instant::now();
        while start.elapsed() < START_TIMEOUT {
            for index in 0..self.nodes.len() {
                self.nodes[index].ensure_alive()?;
                if let Ok(state) = quorum_state(&self.nodes[index].address).await {
                    let id = state.leader_id.0 as usize;
                    let leader = self.nodes.iter().position(|node| node.id == id);
                    return leader
                        .with_context(|| format!("node {id} leads, which is unknown here"));
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        bail!("nobody leads after {START_TIMEOUT:?}")
    }

    /// A connection to the leader.
    pub(crate) async fn connect(&mut self) -> Result<Client> {
        let leader = self.leader().await?;
        Client::connect(&self.nodes[leader].address).await
    }
}

impl Node {
    /// Where YAKt's HTTP listens, as it said at its start.
    pub(crate) fn http_address(&self) -> Result<String> {
        let log = std::fs::read_to_string(self.directory.join("log"))?;
        let mut lines = log.lines().rev();
        let address = lines.find_map(|line| line.trim().strip_prefix("HTTP "));
        Ok(address.context("no HTTP listener was told")?.trim().to_owned())
    }

    pub(crate) fn pid(&self) -> u32 {
        self.process.as_ref().map_or(0, Child::id)
    }

    /// What its data takes on the disk, in MB of a million bytes: blocks in use, not lengths.
    pub(crate) fn disk_mb(&self) -> f64 {
        process::disk_mb(&self.directory.join(self.data_dir_name))
    }

    /// The directory of its metadata log, as Kafka lays it out.
    pub(crate) fn metadata_log(&self) -> PathBuf {
        self.directory.join(self.data_dir_name).join("__cluster_metadata-0")
    }

    pub(crate) fn properties(&self) -> PathBuf {
        self.directory.join("controller.properties")
    }

    fn ensure_alive(&mut self) -> Result<()> {
        let Some(process) = &mut self.process else {
            return Ok(());
        };
        let Some(status) = process.try_wait()? else {
            return Ok(());
        };
        let log = std::fs::read_to_string(self.directory.join("log")).unwrap_or_default();
        let last_lines: Vec<&str> = log.lines().rev().take(3).collect();
        bail!("a controller ended with {status}: {}", last_lines.join(" / "))
    }

    /// Ends the process at once.
    pub(crate) fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            // It may have ended by itself.
            drop(process.kill());
            drop(process.wait());
        }
    }

    /// Asks the process to end; it has not when this returns.
    pub(crate) fn terminate(&self) -> Result<()> {
        let process = self.process.as_ref().context("it does not run")?;
        kill_process(Pid::from_child(process), Signal::TERM)?;
        Ok(())
    }

    /// Waits until the process has ended after [`Self::terminate`].
    pub(crate) async fn wait(&mut self) {
        let start = Instant::now();
        while start.elapsed() < STOP_TIMEOUT
            && let Some(process) = &mut self.process
            && matches!(process.try_wait(), Ok(None))
        {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        self.kill();
    }

    /// Waits until the node answers ApiVersions.
    pub(crate) async fn wait_until_serving(&mut self) -> Result<Client> {
        let start = Instant::now();
        loop {
            match Client::connect(&self.address).await {
                Ok(client) => return Ok(client),
                Err(error) if start.elapsed() > START_TIMEOUT => return Err(error),
                Err(_) => self.ensure_alive()?,
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
        // Files that cannot be removed stay in `target/bench`, which nothing else uses.
        drop(std::fs::remove_dir_all(&self.directory));
    }
}

/// The quorum as this node knows it; only a leader answers.
pub(crate) async fn quorum_state(address: &str) -> Result<QuorumState> {
    let topic = TopicData::default()
        .with_topic_name(TopicName(StrBytes::from_static_str("__cluster_metadata")))
        .with_partitions(vec![PartitionData::default()]);
    let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
    let response = Client::connect(address).await?.call(&request).await?;
    check_error_code(response.error_code)?;
    let topic = response.topics.into_iter().next();
    let state = topic.and_then(|topic| topic.partitions.into_iter().next());
    let state = state.context("an empty answer to DescribeQuorum")?;
    check_error_code(state.error_code)?;
    ensure!(state.leader_id.0 >= 0, "nobody leads");
    Ok(state)
}

/// A new cluster's id. One that begins with a hyphen is an option to command lines.
fn cluster_id() -> String {
    loop {
        let id = BASE64_URL_SAFE_NO_PAD.encode(uuid::Uuid::new_v4());
        if !id.starts_with('-') {
            return id;
        }
    }
}

/// Writes the file that makes Kafka's programs log only warnings and errors.
pub(crate) fn configure_logging(directory: &Path) -> Result<()> {
    Ok(std::fs::write(directory.join("log4j2.yaml"), LOG4J)?)
}

/// What a command prints that is over soon and must succeed.
pub(crate) fn output(command: &mut Command) -> Result<String> {
    let output = command.output()?;
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{stdout}{stderr}");
    Ok(stdout)
}

fn free_addresses(count: usize) -> Vec<String> {
    (0..count).map(|_| format!("127.0.0.1:{}", ports::allocate())).collect()
}
