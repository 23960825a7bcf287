//! Measures what streams of changes cost a stock broker without replicas, and when it shows a change.
//!
//! Apache's controller has its default linger here, because that is cheaper for brokers than its fastest setting.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use kafka_protocol::messages::BrokerId;
use testkit::client::Client;
use testkit::cluster::{self, Cluster, Environment, Subject};
use tokio::time::{sleep, sleep_until};

use super::change_streams::{ChangeKind, TopicWriter, create_topics};
use super::scale::LONG_SESSION_TIMEOUT;
use super::stock_broker::{start_broker, wait_for_brokers};
use crate::fake_brokers::FakeBrokers;
use crate::plan::Workload;
use crate::process;
use crate::results::Results;
use crate::stats::Samples;

const TOPICS: usize = 20_000;
const WRITERS: u32 = 64;
/// One in so many writers reads each of its changes at the broker.
const READER_STEP: u32 = 32;
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Each stream runs for so long before it is measured.
const LEAD_TIME: Duration = Duration::from_secs(3);
const AUTHORIZER: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=User:ANONYMOUS\n";

#[derive(Default)]
struct OwnReads {
    /// From a request until the broker has shown its change.
    delays: Samples,
    /// The changes that the broker lacked directly after their response.
    miss_count: usize,
}

pub(super) async fn measure_broker_cost(
    subject: Subject,
    env: &Environment,
    workload: &Workload,
    results: &mut Results,
) -> Result<()> {
    if !env.has_apache() {
        results.add_remark(
            "No broker was measured, because Apache Kafka's jars are missing.".to_owned(),
        );
        return Ok(());
    }
    let with_defaults = if subject == Subject::Yakt { subject } else { Subject::Apache };
    if with_defaults != subject {
        results.add_remark_about(subject, "Apache's controller had its default linger.".to_owned());
    }
    let keys = [AUTHORIZER, LONG_SESSION_TIMEOUT].concat();
    let mut cluster = Cluster::start_standalone(env, with_defaults, "", &keys).await?;
    let holders = FakeBrokers::register(&mut cluster, 1..=3).await?;
    let topics = create_topics(&mut cluster.connect().await?, TOPICS, holders.brokers()).await?;
    let work_dir = tempfile::tempdir_in(env.work_dir())?;
    cluster::configure_logging(work_dir.path())?;
    let (broker, address) = start_broker(env, &cluster, work_dir.path(), BrokerId(4), AUTHORIZER)?;
    wait_for_brokers(&address, 4).await;
    let mut writers = Vec::new();
    for topic in topics.into_iter().take(WRITERS as usize) {
        writers.push(TopicWriter::new(cluster.connect().await?, topic, holders.brokers()));
    }
    for (kind, name) in
        [(ChangeKind::Config, "config"), (ChangeKind::Isr, "isr"), (ChangeKind::Acl, "acl")]
    {
        run_stream(&mut writers, kind, 500, 5 * workload.load_duration, &address).await?;
        for rate in [100, 500] {
            let duration = 4 * workload.load_duration;
            let cores = async {
                sleep(LEAD_TIME).await;
                let cpu_before = process::cpu_seconds(broker.pid());
                sleep(duration).await;
                (process::cpu_seconds(broker.pid()) - cpu_before) / duration.as_secs_f64()
            };
            let (reads, cores) =
                tokio::join!(run_stream(&mut writers, kind, rate, duration, &address), cores);
            let OwnReads { delays, miss_count } = reads?;
            let missed_percent = 100.0 * miss_count as f64 / delays.len() as f64;
            for (figure, value) in
                [("cpu", cores), ("seen", delays.quantile_ms(0.5)), ("missed", missed_percent)]
            {
                results.record(subject, &format!("stream.{name}.{rate}.{figure}"), value);
            }
        }
    }
    Ok(())
}

/// The writers make `rate` changes a second in turn.
async fn run_stream(
    writers: &mut [TopicWriter],
    kind: ChangeKind,
    rate: u32,
    duration: Duration,
    broker_address: &str,
) -> Result<OwnReads> {
    let (start, interval) = (Instant::now(), Duration::from_secs(1) / rate);
    let end = start + LEAD_TIME + duration;
    let write = async |(index, writer): (u32, &mut TopicWriter)| {
        let mut reads = OwnReads::default();
        let mut broker = if index % READER_STEP == 0 {
            Some(Client::connect(broker_address).await?)
        } else {
            None
        };
        let times = (0..).map(|turn| start + interval * (turn * WRITERS + index));
        for time in times.take_while(|time| *time < end && Instant::now() < end) {
            sleep_until(time.into()).await;
            let sent_at = Instant::now();
            writer.change(kind).await?;
            let Some(broker) = broker.as_mut().filter(|_| time >= start + LEAD_TIME) else {
                continue;
            };
            let mut has_missed = false;
            while !writer.is_shown_by(broker, kind).await? {
                ensure!(sent_at.elapsed() < duration, "the broker does not show a change");
                has_missed = true;
                sleep(POLL_INTERVAL).await;
            }
            reads.delays.push(sent_at.elapsed());
            reads.miss_count += usize::from(has_missed);
        }
        Ok(reads)
    };
    let mut all_reads = OwnReads::default();
    for reads in try_join_all((0..).zip(writers).map(&write)).await? {
        all_reads.delays.append(reads.delays);
        all_reads.miss_count += reads.miss_count;
    }
    Ok(all_reads)
}
