//! The connections of a restore to the running brokers, which judge and apply the keys of brokers.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use futures::{StreamExt, stream};
use tokio::time::{Instant, sleep};

use crate::client::broker_client::BrokerConnector;
use crate::client::broker_requests::fetch_applied_configs;
use crate::client::kafka_client::KafkaClient;
use crate::system::sockets::open_files::OpenFileBudget;
use yakt_core::base::ids::BrokerId;
use yakt_core::image::{BrokerRegistration, Image};
use yakt_core::rules::configs::applied_configs::{AppliedConfigs, KeyCheck};
use yakt_core::settings::Settings;

/// A broker that has not applied a written value after this time counts as applying another one.
const APPLY_TIMEOUT: Duration = Duration::from_secs(10);
const APPLY_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The brokers that store records, and what each has last answered.
#[derive(Default)]
pub(crate) struct BrokerConfigClients {
    /// The logins to try, in this order.
    connectors: Vec<BrokerConnector>,
    /// The brokers that have answered the first request.
    reachable: BTreeMap<BrokerId, ReachableBroker>,
    /// The last answer of each broker, or why there is none.
    pub(super) answers: BTreeMap<BrokerId, Result<AppliedConfigs, String>>,
}

struct ReachableBroker {
    registration: BrokerRegistration,
    connector: BrokerConnector,
}

impl BrokerConfigClients {
    /// The command uses the login of `command_config` or no login. Only without that file does it use those of `node`.
    pub(crate) fn new(node: &Settings, command_config: Option<&Path>) -> Self {
        let with_file = |file: Option<&Path>, listener: Option<&String>| Settings {
            yakt_moves_client_config: file.map(Path::to_owned),
            yakt_moves_listener_name: listener.cloned(),
            yakt_moves_sizes: true,
            ..node.clone()
        };
        let (file, listener) =
            (node.yakt_moves_client_config.as_deref(), node.yakt_moves_listener_name.as_ref());
        let logins = match command_config {
            Some(_) => vec![
                listener.map(|_| with_file(command_config, listener)),
                Some(with_file(command_config, None)),
                Some(Settings::default()),
            ],
            // The user of the file often may only read.
            None => vec![Some(with_file(None, None)), file.map(|_| with_file(file, listener))],
        };
        let connectors = logins.into_iter().flatten().map(Arc::new);
        let connectors = connectors.filter_map(|it| BrokerConnector::from_settings(&it)).collect();
        Self { connectors, ..Self::default() }
    }

    /// Asks each broker for the values that it applies.
    pub(super) async fn ask_all(&mut self, image: &Image) {
        let brokers =
            image.brokers().filter(|it| !image.is_sessionless(it.id) && !it.end_points.is_empty());
        let connectors = &self.connectors;
        let results = concurrently(brokers, async |registration: &BrokerRegistration| {
            if registration.fenced {
                return (registration.id, Err("it is down".to_owned()));
            }
            let mut reasons = Vec::new();
            for connector in connectors {
                let broker = ReachableBroker {
                    registration: registration.clone(),
                    connector: connector.clone(),
                };
                match async {
                    fetch_applied_configs(&mut broker.connect().await?, registration.id).await
                }
                .await
                {
                    Ok(applied) => return (registration.id, Ok((broker, applied))),
                    Err(error) => reasons.push(format!("{error:#}")),
                }
            }
            reasons.dedup();
            (registration.id, Err(reasons.join("; ")))
        });
        for (id, result) in results.await {
            let answer = result.map(|(broker, applied)| {
                self.reachable.insert(id, broker);
                applied
            });
            self.answers.insert(id, answer);
        }
    }

    /// The brokers that have answered the first request, and that get the values of the resource with this name.
    pub(super) fn reachable_for(&self, resource_name: &str) -> impl Iterator<Item = BrokerId> {
        self.reachable.keys().copied().filter(move |id| gets_values(*id, resource_name))
    }

    pub(super) async fn connect(&self, id: BrokerId) -> Result<KafkaClient> {
        let broker = self.reachable.get(&id).context("it has not answered")?;
        broker.connect().await.with_context(|| format!("broker {}", id.0))
    }

    /// Asks these brokers again, until each applies the values that `image` has for its keys, or the time is over.
    pub(super) async fn await_values(
        &mut self,
        image: &Image,
        keys: &BTreeMap<BrokerId, BTreeSet<String>>,
    ) {
        let brokers = keys.iter().filter_map(|(id, keys)| Some((self.reachable.get(id)?, keys)));
        let answers =
            concurrently(brokers, async |(broker, keys): (&ReachableBroker, &BTreeSet<String>)| {
                let answer = broker.await_values(image, keys).await;
                (broker.registration.id, answer.map_err(|error| format!("{error:#}")))
            });
        let answers = answers.await;
        self.answers.extend(answers);
    }
}

impl ReachableBroker {
    async fn connect(&self) -> Result<KafkaClient> {
        self.connector.connect(&self.registration, &self.connector.security().await?).await
    }

    async fn await_values(&self, image: &Image, keys: &BTreeSet<String>) -> Result<AppliedConfigs> {
        let (mut client, deadline) = (self.connect().await?, Instant::now() + APPLY_TIMEOUT);
        loop {
            let applied = fetch_applied_configs(&mut client, self.registration.id).await?;
            let differs =
                |key: &String| matches!(applied.check(image, key), KeyCheck::Unapplied(_));
            if !keys.iter().any(differs) || Instant::now() >= deadline {
                return Ok(applied);
            }
            sleep(APPLY_POLL_INTERVAL).await;
        }
    }
}

/// Whether this broker gets the values of the resource of brokers with this name.
pub(super) fn gets_values(id: BrokerId, resource_name: &str) -> bool {
    resource_name.is_empty() || resource_name.parse() == Ok(id.0)
}

/// Runs a request for each item, with as many connections at once as the limit of open files allows.
pub(super) async fn concurrently<I, T>(
    items: impl IntoIterator<Item = I>,
    request: impl AsyncFn(I) -> T,
) -> Vec<T> {
    let requests = stream::iter(items).map(|item| request(item));
    requests.buffer_unordered(OpenFileBudget::of_process().broker_requests).collect().await
}
