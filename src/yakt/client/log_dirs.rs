//! Asks brokers for the sizes of their replicas and for their free space, with DescribeLogDirs.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, bail};
use futures::{StreamExt, stream};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};
use tokio::time::{Instant, timeout_at};

use super::broker_client::BrokerConnector;
use super::broker_requests::{WrongBroker, check_identity, decode_checked};
use super::kafka_client::KafkaClient;
use crate::security::RefusedCertificate;
use crate::system::environment::spawn_blocking;
use crate::system::sockets::open_files::OpenFileBudget;
use yakt_core::api::message_schemas::LOG_DIRS_RESPONSE;
use yakt_core::base::ids::BrokerId;
use yakt_core::base::locks::lock;
use yakt_core::image::{BrokerRegistration, Image};

/// The first version with the size of volumes. All brokers since 3.3 have it.
const VERSION: i16 = 4;
/// The time for all brokers together. A command waits for it, and a follower for 20 seconds in all.
const MEASURE_TIMEOUT: Duration = Duration::from_secs(15);
/// The measurement ends earlier if no request to any broker has ended for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
/// Most memory that one decoded response may take.
const DECODED_BYTES_MAX: usize = 256 << 20;

/// The response of a broker without an error code, or the reason why there is none.
pub(crate) type LogDirsResult = Result<DescribeLogDirsResponse, String>;

/// Asks the active brokers, and adds the result of each to `summary`. `add` may take long for a response.
pub(crate) async fn query_log_dirs<S: Default + Send + 'static>(
    connector: BrokerConnector,
    image: Image,
    mut summary: S,
    add: fn(&mut S, &Image, BrokerId, LogDirsResult),
) -> S {
    let deadline = Instant::now() + MEASURE_TIMEOUT;
    let security =
        connector.security_with_public_error().await.map_err(|error| format!("{error:#}"));
    let brokers =
        image.brokers().filter(|broker| broker.is_active() && !image.is_sessionless(broker.id));
    let brokers: Vec<_> = brokers.collect();
    let query = |broker: &BrokerRegistration| {
        let id = broker.id;
        let broker = broker.clone();
        let connector = connector.clone();
        let security = security.clone();
        async move {
            let request = async {
                let security = security.map_err(anyhow::Error::msg)?;
                let mut client = connector.connect(&broker, &security).await?;
                // Sizes are also taken from a broker that does not tell who it is.
                match check_identity(&mut client, id).await {
                    Err(error) if error.is::<WrongBroker>() => return Err(error),
                    Err(_) => client = connector.connect(&broker, &security).await?,
                    Ok(_) => {}
                }
                describe_log_dirs(client).await
            };
            (id, request.await)
        }
    };
    let mut pending_brokers: BTreeSet<_> = brokers.iter().map(|broker| broker.id).collect();
    let requests: Vec<_> = brokers.into_iter().map(query).collect();
    let connections_max = OpenFileBudget::of_process().broker_requests;
    let mut responses = stream::iter(requests).buffer_unordered(connections_max);
    while let Ok(Some((broker, result))) =
        timeout_at(deadline.min(Instant::now() + IDLE_TIMEOUT), responses.next()).await
    {
        pending_brokers.remove(&broker);
        note_faults(&connector, &image, broker, &result);
        let result = result.map_err(|error| format!("{error:#}"));
        let image = image.clone();
        let task = spawn_blocking(move || {
            add(&mut summary, &image, broker, result);
            summary
        });
        summary = task.await.unwrap_or_default();
    }
    if let Some((observations, _)) = &connector.observations
        && let Some(measurement) = &mut *lock(&observations.broker_measurement)
    {
        measurement.remove_unregistered(|id| image.broker(id).is_some());
    }
    for broker in pending_brokers {
        add(&mut summary, &image, broker, Err("it did not respond in time".to_owned()));
    }
    summary
}

/// Other failures than an expired certificate can concern only the controllers, and not clients.
fn note_faults(
    connector: &BrokerConnector,
    image: &Image,
    id: BrokerId,
    result: &Result<DescribeLogDirsResponse>,
) {
    let (Some((observations, clock)), Some(broker)) = (&connector.observations, image.broker(id))
    else {
        return;
    };
    if result.as_ref().is_err_and(|error| !RefusedCertificate::is_expiry(error)) {
        return;
    }
    let mut measurement = lock(&observations.broker_measurement);
    let measurement = measurement.get_or_insert_default();
    match result {
        Ok(response) => {
            let volumes = response.results.iter().map(|dir| (dir.total_bytes, dir.usable_bytes));
            measurement.note_volumes(id, broker.epoch, &Vec::from_iter(volumes), clock.now());
        }
        Err(_) => measurement.note_expired_certificate(id, broker.epoch, clock.now()),
    }
}

async fn describe_log_dirs(mut client: KafkaClient) -> Result<DescribeLogDirsResponse> {
    let request = DescribeLogDirsRequest::default().with_topics(None);
    let body = client.send_without_decoding(VERSION, &request).await?;
    let task = spawn_blocking(move || {
        decode_checked(body, &LOG_DIRS_RESPONSE, VERSION, DECODED_BYTES_MAX)
    });
    let response: DescribeLogDirsResponse = task.await??;
    match ResponseError::try_from_code(response.error_code) {
        None => Ok(response),
        Some(ResponseError::ClusterAuthorizationFailed) => {
            bail!("the controller's principal needs Describe on the cluster")
        }
        Some(error) => bail!("DescribeLogDirs failed: {error}"),
    }
}
