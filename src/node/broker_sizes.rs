//! Asks brokers for the sizes of their replicas and for their free space, with DescribeLogDirs.
//!
//! This is the only request that a controller sends to brokers. The security settings come from
//! `yakt.moves.client.config`, never from a registration, so a broker cannot make the controller log in without TLS.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use futures::{StreamExt, stream};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};
use kafka_protocol::protocol::Decodable;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout_at};

use crate::api::message_schemas::{LOG_DIRS_RESPONSE, check_response};
use crate::client::kafka_client::{KafkaClient, client_security, read_properties};
use crate::controller::BoxedFuture;
use crate::controller::move_service::SizeSource;
use crate::ids::security_protocol;
use crate::image::{BrokerRegistration, Image};
use crate::locks::lock;
use crate::records::BrokerEndpoint;
use crate::rules::moves::sizes::ReplicaSizes;
use crate::security::ConnectionSecurity;
use crate::settings::Settings;

/// The first version with the size of volumes. All brokers since 3.3 have it.
const VERSION: i16 = 4;
/// Most brokers that are asked at one time.
const CONNECTIONS_MAX: usize = 64;
/// The time for all brokers together. A command waits for it.
const MEASURED_WITHIN: Duration = Duration::from_secs(5);
/// The client configuration and its certificates are read again after this time.
const RELOAD_AFTER: Duration = Duration::from_secs(60);
/// Most memory that one decoded response may take.
const DECODED_BYTES_MAX: usize = 256 << 20;

/// Asks brokers over their client listeners.
#[derive(Clone)]
pub(super) struct LogDirsClient {
    settings: Arc<Settings>,
    security: Arc<Mutex<Option<(Instant, ConnectionSecurity)>>>,
}

impl SizeSource for LogDirsClient {
    fn measure(&self, image: Image, sizes: ReplicaSizes) -> BoxedFuture<ReplicaSizes> {
        Box::pin(self.clone().ask_all(image, sizes))
    }
}

impl LogDirsClient {
    /// `None` if `yakt.moves.sizes` is false.
    pub(super) fn source(settings: &Arc<Settings>) -> Option<Box<dyn SizeSource>> {
        let client = Self { settings: Arc::clone(settings), security: Arc::default() };
        settings.yakt_moves_sizes.then(|| Box::new(client) as Box<dyn SizeSource>)
    }

    async fn ask_all(self, image: Image, mut sizes: ReplicaSizes) -> ReplicaSizes {
        let deadline = Instant::now() + MEASURED_WITHIN;
        let security =
            self.security().await.map_err(|error| format!("yakt.moves.client.config: {error:#}"));
        let brokers = image.brokers().filter(|it| it.is_active() && !image.is_sessionless(it.id));
        let ask = |broker: &BrokerRegistration| {
            let (id, security) = (broker.id, security.clone());
            let server = security.and_then(|it| Ok((self.endpoint(broker, &it)?, it)));
            async move {
                let asking = async {
                    let (endpoint, security) = server.map_err(anyhow::Error::msg)?;
                    timeout_at(deadline, describe(&security, endpoint))
                        .await
                        .context("it did not respond in time")?
                };
                (id, asking.await)
            }
        };
        let requests: Vec<_> = brokers.map(ask).collect();
        let mut responses = stream::iter(requests).buffer_unordered(CONNECTIONS_MAX);
        while let Some((broker, response)) = responses.next().await {
            match response {
                Err(error) => sizes.add_failure(broker, format!("{error:#}")),
                Ok(response) => {
                    let (image, measured_at) = (image.clone(), sizes.measured_at);
                    let adding = spawn_blocking(move || {
                        sizes.add(&image, broker, &response);
                        sizes
                    });
                    sizes = adding.await.unwrap_or_else(|_| ReplicaSizes::new(measured_at));
                }
            }
        }
        sizes
    }

    async fn security(&self) -> Result<ConnectionSecurity> {
        let Some(file) = self.settings.yakt_moves_client_config.clone() else {
            return Ok(ConnectionSecurity::none());
        };
        if let Some((_, known)) =
            lock(&self.security).clone().filter(|it| it.0.elapsed() < RELOAD_AFTER)
        {
            return Ok(known);
        }
        let loading = spawn_blocking(move || {
            let (listener, keys) = client_security(&read_properties(&file)?)?;
            ConnectionSecurity::to_dial(listener, &keys)
        });
        let security = loading.await??;
        *lock(&self.security) = Some((Instant::now(), security.clone()));
        Ok(security)
    }

    /// The configured listener, or the first one with the protocol of the client configuration.
    fn endpoint(
        &self,
        broker: &BrokerRegistration,
        security: &ConnectionSecurity,
    ) -> Result<BrokerEndpoint, String> {
        let own = security.at("");
        let protocol = match (own.sasl.is_some(), own.tls.is_some()) {
            (false, false) => "PLAINTEXT",
            (false, true) => "SSL",
            (true, false) => "SASL_PLAINTEXT",
            (true, true) => "SASL_SSL",
        };
        let name = self.settings.yakt_moves_listener_name.as_deref();
        let found = broker.end_points.iter().find(|it| {
            security_protocol(it.security_protocol) == Some(protocol)
                && name.is_none_or(|name| it.name.eq_ignore_ascii_case(name))
        });
        found.cloned().ok_or_else(|| {
            let named = name.map(|name| format!(" named {name}")).unwrap_or_default();
            format!("it has no {protocol} listener{named}; name a client configuration in yakt.moves.client.config")
        })
    }
}

async fn describe(
    security: &ConnectionSecurity,
    at: BrokerEndpoint,
) -> Result<DescribeLogDirsResponse> {
    let mut client = KafkaClient::connect(security, &(at.host, at.port)).await?;
    let request = DescribeLogDirsRequest::default().with_topics(None);
    let mut body = client.send_for_body(VERSION, &request).await?;
    let decoding = spawn_blocking(move || {
        // The decoder reserves memory for any length that a response claims.
        let decoded = check_response(&LOG_DIRS_RESPONSE, VERSION, &body)
            .context("its response is invalid")?;
        ensure!(decoded <= DECODED_BYTES_MAX, "its response is too large");
        DescribeLogDirsResponse::decode(&mut body, VERSION)
    });
    let response = decoding.await??;
    match ResponseError::try_from_code(response.error_code) {
        None => Ok(response),
        Some(ResponseError::ClusterAuthorizationFailed) => {
            bail!("the controller's principal needs Describe on the cluster")
        }
        Some(error) => bail!("DescribeLogDirs failed: {error}"),
    }
}
