//! Asks brokers for the sizes of their replicas and for their free space, with DescribeLogDirs.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use futures::{StreamExt, stream};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};
use kafka_protocol::protocol::Decodable;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout_at};

use super::broker_requests::{WrongBroker, check_identity};
use crate::api::message_schemas::{LOG_DIRS_RESPONSE, check_response};
use crate::client::broker_client::BrokerConnector;
use crate::client::kafka_client::KafkaClient;
use crate::controller::BoxedFuture;
use crate::controller::move_service::SizeSource;
use crate::image::{BrokerRegistration, Image};
use crate::rules::moves::sizes::ReplicaSizes;
use crate::settings::Settings;
use crate::sockets::open_files::OpenFileBudget;

/// The first version with the size of volumes. All brokers since 3.3 have it.
const VERSION: i16 = 4;
/// The time for all brokers together. A command waits for it, and a follower for 20 seconds in all.
const MEASURE_TIMEOUT: Duration = Duration::from_secs(15);
/// The measurement ends earlier if no request to any broker has ended for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
/// Most memory that one decoded response may take.
const DECODED_BYTES_MAX: usize = 256 << 20;

/// Asks brokers over their client listeners.
#[derive(Clone)]
pub(super) struct LogDirsClient(BrokerConnector);

impl SizeSource for LogDirsClient {
    fn measure(&self, image: Image, sizes: ReplicaSizes) -> BoxedFuture<ReplicaSizes> {
        Box::pin(self.clone().query_all_brokers(image, sizes))
    }
}

impl LogDirsClient {
    /// `None` if `yakt.moves.sizes` is false.
    pub(super) fn new_size_source(settings: &Arc<Settings>) -> Option<Box<dyn SizeSource>> {
        Some(Box::new(Self(BrokerConnector::from_settings(settings)?)))
    }

    async fn query_all_brokers(self, image: Image, mut sizes: ReplicaSizes) -> ReplicaSizes {
        let deadline = Instant::now() + MEASURE_TIMEOUT;
        let security = self.0.security().await.map_err(|error| format!("{error:#}"));
        let brokers =
            image.brokers().filter(|broker| broker.is_active() && !image.is_sessionless(broker.id));
        let brokers: Vec<_> = brokers.collect();
        let query = |broker: &BrokerRegistration| {
            let id = broker.id;
            let listeners = broker.end_points.clone();
            let connector = self.0.clone();
            let security = security.clone();
            async move {
                let request = async {
                    let security = security.map_err(anyhow::Error::msg)?;
                    let mut client = connector.connect(&listeners, &security).await?;
                    // Sizes are also taken from a broker that does not tell who it is.
                    match check_identity(&mut client, id).await {
                        Err(error) if error.is::<WrongBroker>() => return Err(error),
                        Err(_) => client = connector.connect(&listeners, &security).await?,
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
        while let Ok(Some((broker, response))) =
            timeout_at(deadline.min(Instant::now() + IDLE_TIMEOUT), responses.next()).await
        {
            pending_brokers.remove(&broker);
            match response {
                Err(error) => sizes.add_failure(broker, format!("{error:#}")),
                Ok(response) => {
                    let image = image.clone();
                    let measured_at = sizes.measured_at;
                    let task = spawn_blocking(move || {
                        sizes.add(&image, broker, &response);
                        sizes
                    });
                    sizes = task.await.unwrap_or_else(|_| ReplicaSizes::new(measured_at));
                }
            }
        }
        for broker in pending_brokers {
            sizes.add_failure(broker, "it did not respond in time".to_owned());
        }
        sizes
    }
}

async fn describe_log_dirs(mut client: KafkaClient) -> Result<DescribeLogDirsResponse> {
    let request = DescribeLogDirsRequest::default().with_topics(None);
    let mut body = client.send_without_decoding(VERSION, &request).await?;
    let task = spawn_blocking(move || {
        // The decoder reserves memory for any length that a response claims.
        let decoded_bytes = check_response(&LOG_DIRS_RESPONSE, VERSION, &body)
            .context("its response is invalid")?;
        ensure!(decoded_bytes <= DECODED_BYTES_MAX, "its response is too large");
        DescribeLogDirsResponse::decode(&mut body, VERSION)
    });
    let response = task.await??;
    match ResponseError::try_from_code(response.error_code) {
        None => Ok(response),
        Some(ResponseError::ClusterAuthorizationFailed) => {
            bail!("the controller's principal needs Describe on the cluster")
        }
        Some(error) => bail!("DescribeLogDirs failed: {error}"),
    }
}
