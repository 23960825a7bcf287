//! Starts Apache Kafka's brokers.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use kafka_protocol::messages::{BrokerId, MetadataRequest};
use testkit::client::Client;
use testkit::cluster::{self, Cluster, Environment};
use testkit::ports;

use crate::background_command::BackgroundCommand;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Formats and starts a broker. Returns it with its address.
pub(super) fn start_broker(
    env: &Environment,
    cluster: &Cluster<'_>,
    work_dir: &Path,
    id: BrokerId,
    extra_properties: &str,
) -> Result<(BackgroundCommand, String)> {
    let (id, address) = (id.0, ports::free_address());
    let properties = work_dir.join(format!("{id}.properties"));
    let text = format!(
        "process.roles=broker\n\
         node.id={id}\n\
         controller.quorum.bootstrap.servers={}\n\
         controller.listener.names=CONTROLLER\n\
         listeners=PLAINTEXT://{address}\n\
         log.dirs={}\n{extra_properties}",
        cluster.nodes[0].address,
        work_dir.join(id.to_string()).display(),
    );
    std::fs::write(&properties, text)?;
    let mut format = env.java_command(work_dir, "kafka.tools.StorageTool", &["-Xmx256m"]);
    cluster::command_output(format.args(["format", "-t", &cluster.id, "-c"]).arg(&properties))?;
    let mut broker = env.java_command(work_dir, "kafka.Kafka", cluster::JVM);
    Ok((
        BackgroundCommand::start(broker.arg(properties), &work_dir.join(format!("{id}.log")))?,
        address,
    ))
}

/// A connection to the broker at this address, as soon as it lists so many brokers.
pub(super) async fn wait_for_brokers(address: &str, count: usize) -> Client {
    loop {
        if let Ok(mut client) = Client::connect(address).await
            && let Ok(metadata) =
                client.call_api(&MetadataRequest::default().with_topics(Some(Vec::new()))).await
            && metadata.brokers.len() == count
        {
            return client;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
