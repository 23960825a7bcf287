//! Finds the brokers that do not apply their stored configuration. Kafka shows that only in the log of the broker.
//!
//! The leader asks a broker once for each process and for each change of its configuration, as soon as the broker's
//! heartbeats show that it has read that change. So a broker that is merely behind is not asked.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use futures::future::join_all;
use tokio::time::{Instant, sleep, timeout};

use crate::client::broker_client::BrokerConnector;
use crate::client::broker_requests::fetch_applied_configs;
use crate::http::NodeContext;
use yakt_core::base::ids::{BrokerEpoch, BrokerId, ConfigResource, Offset};
use yakt_core::base::locks::lock;
use yakt_core::base::text::phrases::count_text;
use yakt_core::image::{BrokerRegistration, Image};
use yakt_core::rules::configs::applied_configs::{AppliedConfigs, UnappliedKey};

const ROUND_INTERVAL: Duration = Duration::from_secs(1);
const BROKERS_PER_ROUND_MAX: usize = 16;
/// The time for the connection, the login and the response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// The time after a first failure. Each further one multiplies it by [`RETRY_FACTOR`], because brokers log each denial.
const RETRY_DELAY_MIN: Duration = Duration::from_secs(2);
const RETRY_FACTOR: u32 = 4;
const RETRY_DELAY_MAX: Duration = Duration::from_hours(24);
/// Most keys of one broker in the status.
const NAMED_KEYS_MAX: usize = 5;

/// The process of a broker, and the last changes of its own configuration and of that of all brokers.
type ConfigVersion = (BrokerEpoch, [Option<Offset>; 2]);

/// The check of one version of a broker's configuration.
struct ConfigCheck {
    version: ConfigVersion,
    /// A broker that has applied this offset has read that version.
    offset: Offset,
    /// `None`: the broker has answered.
    due_at: Option<Instant>,
    retry_delay: Duration,
    /// The last answer of this process. It stands until the next one, so that an unrelated change hides no problem.
    unapplied_keys: Vec<UnappliedKey>,
}

/// The checks of the running brokers.
#[derive(Default)]
struct ConfigChecks(BTreeMap<BrokerId, ConfigCheck>);

/// Runs until the node stops.
pub(super) async fn find_unapplied_configs(context: NodeContext) {
    let Some(connector) = &context.broker_connector else { return std::future::pending().await };
    let observations = context.health.observations();
    let mut checks = ConfigChecks::default();
    loop {
        sleep(ROUND_INTERVAL).await;
        let due_brokers = {
            let state = context.published.borrow();
            if !state.quorum.leads() || state.is_transferred() {
                checks.0.clear();
                Vec::new()
            } else {
                checks.follow(&state.image, Instant::now());
                let ids = checks.due_brokers(&lock(&observations.applied_offsets), Instant::now());
                ids.into_iter().filter_map(|id| state.image.broker(id).cloned()).collect()
            }
        };
        let answers = join_all(due_brokers.iter().map(|it| ask_broker(connector, it))).await;
        let state = context.published.borrow();
        for (broker, answer) in due_brokers.iter().zip(answers) {
            checks.note_answer(broker.id, answer.ok(), &state.image, Instant::now());
        }
        *lock(&observations.unapplied_configs) = checks.findings();
    }
}

async fn ask_broker(
    connector: &BrokerConnector,
    broker: &BrokerRegistration,
) -> Result<AppliedConfigs> {
    let exchange = async {
        let mut client = connector.connect(broker, &connector.security().await?).await?;
        fetch_applied_configs(&mut client, broker.id).await
    };
    timeout(RESPONSE_TIMEOUT, exchange).await?
}

fn config_version(image: &Image, broker: &BrokerRegistration) -> ConfigVersion {
    let resources = [ConfigResource::broker(broker.id), ConfigResource::cluster()];
    (broker.epoch, resources.map(|it| image.config(&it).map(|config| config.stamp().offset)))
}

impl ConfigChecks {
    fn follow(&mut self, image: &Image, now: Instant) {
        let is_running = |it: &&BrokerRegistration| !it.fenced && !image.is_sessionless(it.id);
        self.0.retain(|id, check| {
            image.broker(*id).filter(is_running).is_some_and(|it| it.epoch == check.version.0)
        });
        for broker in image.brokers().filter(is_running) {
            let version = config_version(image, broker);
            if self.0.get(&broker.id).is_some_and(|check| check.version == version) {
                continue;
            }
            let unapplied_keys = self.0.remove(&broker.id).map(|check| check.unapplied_keys);
            let check = ConfigCheck {
                version,
                offset: image.end_offset() - 1,
                due_at: Some(now),
                retry_delay: RETRY_DELAY_MIN,
                unapplied_keys: unapplied_keys.unwrap_or_default(),
            };
            self.0.insert(broker.id, check);
        }
    }

    fn due_brokers(
        &self,
        applied_offsets: &BTreeMap<BrokerId, Offset>,
        now: Instant,
    ) -> Vec<BrokerId> {
        let is_due = |(id, check): &(&BrokerId, &ConfigCheck)| {
            check.due_at.is_some_and(|time| time <= now)
                && applied_offsets.get(*id).is_some_and(|offset| *offset >= check.offset)
        };
        self.0.iter().filter(is_due).map(|(id, _)| *id).take(BROKERS_PER_ROUND_MAX).collect()
    }

    /// `image` is the state after the answer.
    fn note_answer(
        &mut self,
        id: BrokerId,
        answer: Option<AppliedConfigs>,
        image: &Image,
        now: Instant,
    ) {
        // After a change in between, the answer can be about either version.
        let version = image.broker(id).map(|broker| config_version(image, broker));
        let Some(check) = self.0.get_mut(&id).filter(|it| Some(it.version) == version) else {
            return;
        };
        check.due_at = answer.is_none().then(|| now + check.retry_delay);
        check.retry_delay = (check.retry_delay * RETRY_FACTOR).min(RETRY_DELAY_MAX);
        check.unapplied_keys = answer.map(|it| it.unapplied_keys(image)).unwrap_or_default();
    }

    fn findings(&self) -> Vec<(BrokerId, String)> {
        let text = |keys: &[UnappliedKey]| {
            let named = keys.iter().take(NAMED_KEYS_MAX).map(|key| format!("{key}."));
            let rest = keys.len().checked_sub(NAMED_KEYS_MAX).filter(|count| *count > 0);
            let rest = rest.map(|count| format!("It ignores {} more.", count_text(count, "key")));
            Vec::from_iter(named.chain(rest)).join(" ")
        };
        let checks = self.0.iter().filter(|(_, check)| !check.unapplied_keys.is_empty());
        checks.map(|(id, check)| (*id, text(&check.unapplied_keys))).collect()
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;

    use super::*;
    use yakt_core::rules::test_cluster::TestCluster;

    const BROKER: BrokerId = BrokerId(1);

    fn threads(value: &'static str) -> Option<AppliedConfigs> {
        let config = DescribeConfigsResourceResult::default()
            .with_name("num.io.threads".into())
            .with_value(Some(value.into()));
        Some(AppliedConfigs::new(BROKER, &[config]))
    }

    /// Runs a round in each second of an hour, and returns the number of requests.
    fn run_hour(
        checks: &mut ConfigChecks,
        image: &Image,
        applied_offset: Offset,
        answer: &Option<AppliedConfigs>,
    ) -> usize {
        let (start, offsets) = (Instant::now(), [(BROKER, applied_offset)].into());
        let mut count = 0;
        for now in (0..3_600).map(|second| start + Duration::from_secs(second)) {
            checks.follow(image, now);
            for id in checks.due_brokers(&offsets, now) {
                checks.note_answer(id, answer.clone(), image, now);
                count += 1;
            }
        }
        count
    }

    fn cluster_with_threads(cluster: TestCluster, value: &str) -> TestCluster {
        cluster.with_config(ConfigResource::cluster(), "num.io.threads", value)
    }

    #[test]
    fn broker_is_asked_once_for_each_change_that_it_has_read() {
        let mut checks = ConfigChecks::default();
        let cluster = cluster_with_threads(TestCluster::new().with_brokers(1), "64");
        let last_offset = cluster.image.end_offset() - 1;
        assert_eq!(run_hour(&mut checks, &cluster.image, last_offset - 1, &threads("8")), 0);
        assert_eq!(checks.findings(), []);
        let mut checks = ConfigChecks::default();
        assert_eq!(run_hour(&mut checks, &cluster.image, last_offset, &threads("8")), 1);
        let text = "Broker 1 applies 8 for num.io.threads, and should apply 64.";
        assert_eq!(checks.findings(), [(BROKER, text.to_owned())]);

        let cluster = cluster.with_config(ConfigResource::broker(BrokerId(2)), "a", "b");
        assert_eq!(run_hour(&mut checks, &cluster.image, Offset::MAX, &threads("8")), 0);
        let cluster = cluster_with_threads(cluster, "16");
        assert_eq!(run_hour(&mut checks, &cluster.image, Offset::MAX, &threads("16")), 1);
        assert_eq!(checks.findings(), []);
    }

    #[test]
    fn answer_during_a_change_and_silence_are_no_findings() {
        let mut checks = ConfigChecks::default();
        let cluster = cluster_with_threads(TestCluster::new().with_brokers(1), "8");
        checks.follow(&cluster.image, Instant::now());
        let cluster = cluster_with_threads(cluster, "16");
        checks.note_answer(BROKER, threads("8"), &cluster.image, Instant::now());
        assert_eq!(checks.findings(), []);
        assert_eq!(run_hour(&mut checks, &cluster.image, Offset::MAX, &None), 7);
        assert_eq!(checks.findings(), []);
    }
}
