//! A request of the Kafka protocol on its way from a connection to its handler, on this node or on the leader.

use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::protocol::Request;

use yakt_core::api::decode;
use yakt_core::base::ids::ApiKey;
use yakt_core::rules::Caller;

/// A request of the Kafka protocol.
#[derive(Clone, Debug)]
pub struct KafkaRequest {
    /// The API.
    pub api: ApiKey,
    /// The version of the request.
    pub version: i16,
    /// The body. It was checked against its schema, so it is safe to decode.
    pub body: Bytes,
    /// The sender.
    pub caller: Arc<Caller>,
}

impl KafkaRequest {
    /// Decodes the body as the request type of the API. `None` if it cannot be decoded, which closes the
    /// connection, as in Kafka.
    pub fn request<R: Request>(&self) -> Option<R> {
        decode(self.body.clone(), self.version).ok()
    }
}
