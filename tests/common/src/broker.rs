//! The requests with which a stand-in for a broker registers and keeps its session.

use std::time::{Duration, Instant};

use anyhow::Result;
use kafka_protocol::messages::broker_registration_request::{Feature, Listener};
use kafka_protocol::messages::{BrokerHeartbeatRequest, BrokerId, BrokerRegistrationRequest};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use crate::client::{Client, REQUEST_TIMEOUT, check_error_code};

/// A broker is unfenced only if it has read the metadata log, and no log reaches this offset.
const CAUGHT_UP_OFFSET: i64 = i64::MAX / 2;
const RETRY_DELAY: Duration = Duration::from_millis(5);

/// One process of a broker with one listener and one log directory.
pub struct BrokerIdentity {
    /// Its `node.id`.
    pub id: i32,
    /// The host that it advertises.
    pub host: &'static str,
    /// The port that it advertises.
    pub port: u16,
    /// The id of this process.
    pub incarnation_id: Uuid,
    /// The id of its log directory.
    pub directory: Uuid,
}

impl BrokerIdentity {
    /// A new process with a new directory, on loopback.
    pub fn random(id: i32, port: u16) -> Self {
        let (incarnation_id, directory) = (Uuid::new_v4(), Uuid::new_v4());
        Self { id, host: "127.0.0.1", port, incarnation_id, directory }
    }

    /// Its registration after an unclean shutdown. Each feature has its lowest and highest level.
    pub fn registration_request(
        &self,
        cluster_id: &str,
        features: impl Iterator<Item = (StrBytes, i16, i16)>,
    ) -> BrokerRegistrationRequest {
        let listener = Listener::default()
            .with_name("PLAINTEXT".into())
            .with_host(self.host.into())
            .with_port(self.port);
        let features = features.map(|(name, min, max)| {
            Feature::default()
                .with_name(name)
                .with_min_supported_version(min)
                .with_max_supported_version(max)
        });
        BrokerRegistrationRequest::default()
            .with_broker_id(BrokerId(self.id))
            .with_cluster_id(cluster_id.to_owned().into())
            .with_incarnation_id(self.incarnation_id)
            .with_listeners(vec![listener])
            .with_features(features.collect())
            .with_log_dirs(vec![self.directory])
            .with_previous_broker_epoch(-1)
    }
}

/// The heartbeat of a broker that has read all metadata, and wants to be unfenced.
pub fn heartbeat_request(id: impl Into<BrokerId>, epoch: i64) -> BrokerHeartbeatRequest {
    BrokerHeartbeatRequest::default()
        .with_broker_id(id.into())
        .with_broker_epoch(epoch)
        .with_current_metadata_offset(CAUGHT_UP_OFFSET)
}

/// Returns the broker epoch. It repeats the request, because a new leader refuses all for a moment.
pub async fn register(client: &mut Client, request: &BrokerRegistrationRequest) -> Result<i64> {
    let began = Instant::now();
    loop {
        let response = client.call_api(request).await?;
        if response.error_code == 0 || began.elapsed() > REQUEST_TIMEOUT {
            check_error_code(response.error_code)?;
            return Ok(response.broker_epoch);
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}
