//! Measures the CPU time of the secured path: TLS, SCRAM, and a user who is no super user among 100,000 ACLs.
//!
//! Apache's controller does not serve Metadata, so that row compares YAKt with a stock broker.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bytes::Bytes;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::{BrokerId, CreateAclsRequest, MetadataRequest, MetadataResponse};
use testkit::client::{Client, check_error_code, set_connector};
use testkit::cluster::{self, Cluster, Environment, Subject};

use super::load::Bench;
use super::scale::{LONG_SESSION_TIMEOUT, add_partitions};
use super::stock_broker::{start_broker, wait_for_brokers};
use super::topics::NAME_PREFIX;
use crate::catch_up::{FIRST_REPLICA, fetch_whole_log};
use crate::closed_loop::{Job, LoadConfig, run_load};
use crate::fake_brokers::FakeBrokers;
use crate::kafka_reader::PARTITION_BYTES_MIN;
use crate::plan::Workload;
use crate::process::{cpu_seconds, wait_until_idle};
use crate::results::Results;
use crate::tls_and_login::{KeyType, SCRAM_USERS, ScramSetup};
use crate::warm_up::measure_warm;

const ACLS: usize = 100_000;
const ACLS_PER_REQUEST: usize = 5_000;
const OTHER_USERS: usize = 1_000;
/// The partitions of a Metadata response, in topics of 100, and those of the snapshot.
const LISTED_PARTITIONS: usize = 10_000;
const SNAPSHOT_PARTITIONS: usize = 500_000;
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(30);
const FETCH_BYTES: i32 = 8 * 1024 * 1024;
const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=User:node\n";
/// Kafka's numbers in ACLs.
pub(super) const TOPIC: i8 = 2;
const CLUSTER: i8 = 4;
pub(super) const LITERAL: i8 = 3;
pub(super) const PREFIXED: i8 = 4;
const ALL: i8 = 2;
pub(super) const READ: i8 = 3;
const DESCRIBE: i8 = 8;
const CLUSTER_ACTION: i8 = 9;
const ALLOW: i8 = 3;

pub(super) async fn measure_secured_path(
    subject: Subject,
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) -> Result<()> {
    for (key_type, name) in [(KeyType::Rsa2048, "rsa"), (KeyType::P256, "ec")] {
        let setup = ScramSetup::create(env.work_dir(), key_type)?;
        set_connector(Some(setup.connector("node")?));
        let properties = format!("{}{AUTHORIZER}{LONG_SESSION_TIMEOUT}", setup.properties);
        let mut cluster = Cluster::start_standalone(env, subject, SCRAM_USERS, &properties).await?;
        let _brokers = FakeBrokers::register(&mut cluster, 1..=3).await?;
        add_acls(&mut cluster.connect().await?).await?;
        set_connector(Some(setup.connector("app")?));

        let (address, pid) = (cluster.nodes[0].address.clone(), cluster.nodes[0].pid());
        let connect = async || Client::connect(&address).await.map(|_| 1.0);
        for seconds in measure_warm(subject, workload, async || {
            cpu_per_unit(pid, workload.load_duration, &connect).await
        })
        .await?
        {
            results.record(subject, &format!("secured.connect.{name}"), seconds * 1e3);
        }
        if key_type == KeyType::P256 {
            let stage = RequestRows { subject, env, workload, setup: &setup };
            stage.measure_topic_creation(&mut cluster, results).await?;
            stage.measure_metadata(&mut cluster, results).await?;
            stage.measure_download(&mut cluster, results).await?;
        }
    }
    Ok(())
}

/// An ACL that allows a user an operation from all hosts.
pub(super) fn allow(
    resource_type: i8,
    name: &str,
    pattern_type: i8,
    user: &str,
    operation: i8,
) -> AclCreation {
    AclCreation::default()
        .with_resource_type(resource_type)
        .with_resource_name(name.to_owned().into())
        .with_resource_pattern_type(pattern_type)
        .with_principal(format!("User:{user}").into())
        .with_host("*".into())
        .with_operation(operation)
        .with_permission_type(ALLOW)
}

/// The user `app` may do everything with the topics of the benchmark, and read the metadata log.
async fn add_acls(client: &mut Client) -> Result<()> {
    let mut acls = vec![allow(TOPIC, NAME_PREFIX, PREFIXED, "app", ALL)];
    acls.extend(
        [DESCRIBE, CLUSTER_ACTION]
            .map(|operation| allow(CLUSTER, "kafka-cluster", LITERAL, "app", operation)),
    );
    acls.extend((acls.len()..ACLS).map(|number| {
        allow(
            TOPIC,
            &format!("other-{number}"),
            LITERAL,
            &format!("user-{}", number % OTHER_USERS),
            READ,
        )
    }));
    for part in acls.chunks(ACLS_PER_REQUEST) {
        let response =
            client.call_api(&CreateAclsRequest::default().with_creations(part.to_vec())).await?;
        response.results.iter().try_for_each(|result| check_error_code(result.error_code))?;
    }
    Ok(())
}

/// Repeats the work, which returns how many units it has done. Returns the CPU seconds of the process for each.
async fn cpu_per_unit(
    pid: u32,
    duration: Duration,
    work: &impl AsyncFn() -> Result<f64>,
) -> Result<f64> {
    let (start, cpu_before, mut units) = (Instant::now(), cpu_seconds(pid), 0.0);
    while start.elapsed() < duration {
        units += work().await?;
    }
    Ok((cpu_seconds(pid) - cpu_before) / units)
}

/// The rows on open connections.
struct RequestRows<'a> {
    subject: Subject,
    env: &'a Environment,
    workload: &'a Workload,
    setup: &'a ScramSetup,
}

impl RequestRows<'_> {
    async fn measure_topic_creation(
        &self,
        cluster: &mut Cluster<'_>,
        results: &mut Results,
    ) -> Result<()> {
        let bench = Bench::new(cluster, self.workload).await?;
        let measure = async || Ok(bench.measure_topic_creation(64, 1).await?.cpu_seconds);
        for seconds in measure_warm(self.subject, self.workload, measure).await? {
            results.record(self.subject, "secured.create", seconds);
        }
        Ok(())
    }

    async fn measure_metadata(
        &self,
        cluster: &mut Cluster<'_>,
        results: &mut Results,
    ) -> Result<()> {
        add_partitions(cluster, 0..LISTED_PARTITIONS).await?;
        let (mut address, mut pid) = (cluster.nodes[0].address.clone(), cluster.nodes[0].pid());
        let work_dir = tempfile::tempdir_in(self.env.work_dir())?;
        let _broker = if self.subject == Subject::Yakt {
            None
        } else {
            cluster::configure_logging(work_dir.path())?;
            let properties =
                format!("{}{AUTHORIZER}cordoned.log.dirs=*\n", self.setup.broker_properties());
            let broker;
            (broker, address) =
                start_broker(self.env, cluster, work_dir.path(), BrokerId(4), &properties)?;
            wait_for_brokers(&address, 4).await;
            pid = broker.pid();
            Some(broker)
        };
        let (client, duration) = (Client::connect(&address).await?, self.workload.load_duration);
        let config = LoadConfig {
            connection_count: 8,
            pipeline_depth: 1,
            duration,
            requests_max: u32::MAX.into(),
        };
        let list = async || {
            Ok(run_load(&address, client.versions(), config, ListTopics, &Arc::default())
                .await?
                .latencies
                .len() as f64)
        };
        for seconds in measure_warm(self.subject, self.workload, async || {
            cpu_per_unit(pid, duration, &list).await
        })
        .await?
        {
            results.record(self.subject, "secured.metadata", seconds * 1e6);
        }
        Ok(())
    }

    async fn measure_download(
        &self,
        cluster: &mut Cluster<'_>,
        results: &mut Results,
    ) -> Result<()> {
        add_partitions(cluster, LISTED_PARTITIONS..SNAPSHOT_PARTITIONS).await?;
        let node = &cluster.nodes[0];
        // The controller writes its snapshot.
        wait_until_idle(node.pid(), SNAPSHOT_TIMEOUT).await;
        let download = async || {
            let stats =
                fetch_whole_log(&node.address, &cluster.id, FIRST_REPLICA, FETCH_BYTES, None)
                    .await?;
            ensure!(stats.snapshot_transfer.size_bytes > 0, "there is no snapshot");
            Ok((stats.snapshot_transfer.size_bytes + stats.log_transfer.size_bytes) as f64)
        };
        let measure =
            async || cpu_per_unit(node.pid(), self.workload.load_duration, &download).await;
        for seconds in measure_warm(self.subject, self.workload, measure).await? {
            results.record(self.subject, "secured.snapshot", seconds * 1e3 * 1e8);
        }
        Ok(())
    }
}

/// Lists all topics with their authorized operations.
#[derive(Clone, Copy)]
struct ListTopics;

impl Job for ListTopics {
    type Request = MetadataRequest;

    fn build_request(self, _: u64) -> MetadataRequest {
        MetadataRequest::default().with_topics(None).with_include_topic_authorized_operations(true)
    }

    fn check_response(self, response: &MetadataResponse) -> Result<()> {
        response.topics.iter().try_for_each(|topic| check_error_code(topic.error_code))
    }

    fn check_body(self, body: Bytes, _version: i16) -> Result<()> {
        ensure!(body.len() >= LISTED_PARTITIONS * PARTITION_BYTES_MIN, "a response lacks topics");
        Ok(())
    }
}
