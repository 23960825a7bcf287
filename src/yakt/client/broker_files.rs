//! Requests the configuration file of each broker once for each registration.
//!
//! A broker reads its file at the start, and registers after that. So a file is valid for one broker epoch, also in states
//! of the past.

mod broker_file;

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Context;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout, timeout_at};

pub(crate) use self::broker_file::BrokerFile;
use crate::client::broker_client::{BrokerConnector, NO_CONNECTIONS};
use crate::system::clock::SystemClock;
use crate::system::environment::spawn;
use crate::system::sockets::open_files::OpenFileBudget;
use yakt_core::base::ids::{BrokerEpoch, BrokerId};
use yakt_core::base::locks::lock;
use yakt_core::base::time_and_random::Clock;
use yakt_core::image::{BrokerRegistration, Image};
use yakt_core::settings::Settings;

/// The time for the connection to a broker, the login and its responses: up to ten round trips.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Requests of clients wait for a broker until this time after the start of the request to it.
const CALLER_TIMEOUT: Duration = Duration::from_secs(2);
/// A broker opens its port only when it has learned that it is unfenced. Until this time after that, a closed port is no
/// failure yet.
const PORT_OPENING_TIME: Duration = Duration::from_millis(1_500);
const PORT_RETRY_DELAY: Duration = Duration::from_millis(50);
/// The time between the first two attempts. It doubles with each attempt.
const RETRY_DELAY_MIN: Duration = Duration::from_secs(2);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(120);

/// Why a file is unknown while the request for it runs.
pub(crate) const NO_RESPONSE_YET: &str = "it has not responded yet";

/// The file of each broker, or the reason why it is unknown.
pub(crate) type BrokerFiles = BTreeMap<BrokerId, Result<Arc<BrokerFile>, String>>;

type FileResult = Result<Arc<BrokerFile>, String>;

/// The latest request to a broker.
#[derive(Clone)]
struct FileAttempt {
    broker_epoch: BrokerEpoch,
    started_at: Instant,
    /// Whether an earlier request to this registration has failed.
    is_retry: bool,
    retry_delay: Duration,
    result: Shared<BoxFuture<'static, FileResult>>,
}

/// The files of the registered brokers. Clones share them.
#[derive(Clone)]
pub(crate) struct BrokerFileCache {
    connector: Option<BrokerConnector>,
    connection_permits: Arc<Semaphore>,
    attempts: Arc<Mutex<BTreeMap<BrokerId, FileAttempt>>>,
}

impl BrokerFileCache {
    /// For a command; see [`BrokerConnector::from_settings`].
    pub(crate) fn new(settings: &Arc<Settings>) -> Self {
        Self::with_connector(BrokerConnector::from_settings(settings))
    }

    pub(crate) fn with_connector(connector: Option<BrokerConnector>) -> Self {
        Self {
            connector,
            connection_permits: Arc::new(Semaphore::new(
                OpenFileBudget::of_process().broker_requests,
            )),
            attempts: Arc::default(),
        }
    }

    /// The files of these brokers of `image`, which can be a past state.
    pub(crate) async fn broker_files(
        &self,
        image: &Image,
        latest_image: &Image,
        is_selected: impl Fn(&BrokerRegistration) -> bool,
    ) -> BrokerFiles {
        lock(&self.attempts).retain(|id, _| latest_image.broker(*id).is_some());
        let selected_brokers = image.brokers().filter(|broker| is_selected(broker));
        let attempts: Vec<_> = selected_brokers
            .map(|broker| (broker.id, self.get_or_start_attempt(broker, latest_image)))
            .collect();
        let mut files = BrokerFiles::new();
        for (id, attempt) in attempts {
            let file = match attempt {
                Err(reason) => Err(reason.to_owned()),
                Ok(attempt) => timeout_at(attempt.started_at + CALLER_TIMEOUT, attempt.result)
                    .await
                    .unwrap_or_else(|_| Err(NO_RESPONSE_YET.to_owned())),
            };
            files.insert(id, file);
        }
        files
    }

    /// The files of these registered brokers, without waiting for any. It starts the requests that are due.
    pub(crate) fn files_so_far(
        &self,
        image: &Image,
        is_selected: impl Fn(&BrokerRegistration) -> bool,
    ) -> BrokerFiles {
        lock(&self.attempts).retain(|id, _| image.broker(*id).is_some());
        let file = |broker: &BrokerRegistration| -> FileResult {
            let attempt = self.get_or_start_attempt(broker, image).map_err(str::to_owned)?;
            attempt.result.peek().cloned().unwrap_or_else(|| Err(NO_RESPONSE_YET.to_owned()))
        };
        let brokers = image.brokers().filter(|broker| is_selected(broker));
        brokers.map(|broker| (broker.id, file(broker))).collect()
    }

    /// Starts the requests to the running brokers that are due. The future ends when each broker has responded or failed once,
    /// or [`CALLER_TIMEOUT`] after the first request to it. So a broker that cannot be reached delays callers only once.
    pub(crate) fn wait_for_first_attempts(
        &self,
        image: &Image,
    ) -> impl Future<Output = ()> + use<> {
        let attempts = image.brokers().filter_map(|it| self.get_or_start_attempt(it, image).ok());
        let is_awaited = |it: &FileAttempt| !it.is_retry && it.result.peek().is_none();
        let attempts: Vec<_> = attempts.filter(is_awaited).collect();
        async move {
            for attempt in attempts {
                let _ = timeout_at(attempt.started_at + CALLER_TIMEOUT, attempt.result).await;
            }
        }
    }

    /// The files of all running brokers, however long that takes.
    pub(crate) async fn wait_for_files(&self, image: &Image) -> BrokerFiles {
        let attempt = |broker| self.get_or_start_attempt(broker, image).ok();
        let attempts: Vec<_> =
            image.brokers().filter_map(|broker| Some((broker.id, attempt(broker)?))).collect();
        let mut files = BrokerFiles::new();
        for (id, attempt) in attempts {
            files.insert(id, attempt.result.await);
        }
        files
    }

    /// The request for this registration, which starts if it is due; or the reason why there is none.
    fn get_or_start_attempt(
        &self,
        broker: &BrokerRegistration,
        latest_image: &Image,
    ) -> Result<FileAttempt, &'static str> {
        let connector = self.connector.clone().ok_or(NO_CONNECTIONS)?;
        let mut attempts = lock(&self.attempts);
        let last_attempt =
            attempts.get(&broker.id).filter(|attempt| attempt.broker_epoch == broker.epoch);
        if let Some(last_attempt) = last_attempt {
            let has_failed = matches!(last_attempt.result.peek(), Some(Err(_)));
            if !has_failed || last_attempt.started_at.elapsed() < last_attempt.retry_delay {
                return Ok(last_attempt.clone());
            }
        }
        let current_broker = latest_image
            .broker(broker.id)
            .filter(|registration| registration.epoch == broker.epoch);
        let current_broker = current_broker.ok_or("it has been restarted or unregistered since")?;
        if latest_image.is_sessionless(broker.id) {
            return Err("it was registered over HTTP");
        }
        if current_broker.fenced {
            return Err("it is down");
        }
        let retry_delay = last_attempt
            .map_or(RETRY_DELAY_MIN, |attempt| (attempt.retry_delay * 2).min(RETRY_DELAY_MAX));
        let is_retry = last_attempt.is_some();
        let id = broker.id;
        let unfenced_ms = SystemClock::new().now().saturating_sub(current_broker.stamp.time);
        let unfenced_time = Duration::from_millis(unfenced_ms.max(0).unsigned_abs());
        let port_deadline = Instant::now() + PORT_OPENING_TIME.saturating_sub(unfenced_time);
        let registration = BrokerRegistration::clone(current_broker);
        let connections = Arc::clone(&self.connection_permits);
        let request = async move {
            let _permit = connections.acquire().await?;
            let exchange = async {
                let security = connector.security_with_public_error().await?;
                let mut client = loop {
                    match connector.connect(&registration, &security).await {
                        Err(error) if is_port_closed(&error) && Instant::now() < port_deadline => {
                            sleep(PORT_RETRY_DELAY).await;
                        }
                        result => break result?,
                    }
                };
                BrokerFile::fetch_from_broker(&mut client, id).await
            };
            timeout(RESPONSE_TIMEOUT, exchange).await.context("it did not respond in time")?
        };
        let result =
            request.map(|result| result.map(Arc::new).map_err(|error| format!("{error:#}")));
        let result = result.boxed().shared();
        spawn(result.clone());
        let attempt = FileAttempt {
            broker_epoch: broker.epoch,
            started_at: Instant::now(),
            is_retry,
            retry_delay,
            result,
        };
        attempts.insert(id, attempt.clone());
        Ok(attempt)
    }
}

fn is_port_closed(error: &anyhow::Error) -> bool {
    error.downcast_ref().map(io::Error::kind) == Some(io::ErrorKind::ConnectionRefused)
}
