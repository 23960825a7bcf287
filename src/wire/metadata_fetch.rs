//! Fetch and FetchSnapshot of the metadata log: decodes the request and encodes the response of `feed`.

use kafka_protocol::messages::{FetchRequest, FetchSnapshotRequest};
use kafka_protocol::protocol::StrBytes;

use crate::api::broker_registration::voter_id_conflict;
use crate::api::{AnyResponse, ApiResult};
use crate::controller::BoxedFuture;
use crate::controller::kafka_request::KafkaRequest;
use crate::controller::leader_router::AsyncApiHandler;
use crate::feed::delayed_fetch::FetchServer;
use crate::feed::fetch::{self, FetchError};
use crate::ids::{ApiKey, BrokerId};
use crate::refusal;

impl AsyncApiHandler for FetchServer {
    fn serve(&self, kafka_request: KafkaRequest) -> BoxedFuture<Option<ApiResult>> {
        let server = self.clone();
        Box::pin(async move { serve_fetch(&server, &kafka_request).await })
    }
}

async fn serve_fetch(server: &FetchServer, kafka_request: &KafkaRequest) -> Option<ApiResult> {
    let version = kafka_request.version;
    let listener = &kafka_request.caller.listener;
    Some(match kafka_request.api {
        ApiKey::Fetch => {
            let request: FetchRequest = kafka_request.request()?;
            let (response, error) = server.handle_fetch(&request, version, listener).await?;
            let replica_id = fetch::replica(&request, version).0;
            to_api_result(server, replica_id, request.cluster_id.as_ref(), error, response)
        }
        ApiKey::FetchSnapshot => {
            let request: FetchSnapshotRequest = kafka_request.request()?;
            let (response, error) =
                server.handle_fetch_snapshot(&request, version, listener).await?;
            to_api_result(server, request.replica_id, request.cluster_id.as_ref(), error, response)
        }
        _ => return None,
    })
}

/// The response, with the refusal for the log and the metrics if there is an error.
fn to_api_result(
    server: &FetchServer,
    replica_id: BrokerId,
    cluster_id: Option<&StrBytes>,
    error: Option<FetchError>,
    response: impl AnyResponse,
) -> ApiResult {
    let response = Box::new(response);
    let refusal = match error {
        Some(FetchError::OtherCluster) => {
            let request_cluster_id = cluster_id.map_or("", |id| id.as_str());
            refusal::inconsistent_cluster_id(server.cluster_id(), request_cluster_id)
        }
        Some(FetchError::InvalidRequest) => refusal::invalid_request(
            "The request is not a fetch of the metadata log as replicas send it.",
        ),
        Some(FetchError::ControllerId) => voter_id_conflict(replica_id),
        None => return Ok(response),
    };
    Err((refusal, response))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::{Bytes, BytesMut};
    use kafka_protocol::messages::{FetchRequest, FetchSnapshotRequest};
    use kafka_protocol::protocol::Encodable;
    use tokio::sync::watch;

    use super::*;
    use crate::feed::PublishedState;
    use crate::rules::Caller;
    use crate::time_and_random::SystemClock;

    /// Sends a body, and returns the top-level error code of the response; `None` if the connection closes.
    async fn response_error_code(api: ApiKey, version: i16, body: Bytes) -> Option<i16> {
        let (_publisher, published_state) = watch::channel(Arc::new(PublishedState::default()));
        let server =
            FetchServer::new(published_state, Arc::new(SystemClock::new()), "cluster", 2_000);
        let caller = Arc::new(Caller::internal());
        match server.serve(KafkaRequest { api, version, body, caller }).await {
            Some(Ok(response) | Err((_, response))) => {
                let mut bytes = BytesMut::new();
                response.append_to(&mut bytes, version).unwrap();
                Some(i16::from_be_bytes([bytes[4], bytes[5]]))
            }
            None => None,
        }
    }

    fn encode_body(request: &impl Encodable, version: i16) -> Bytes {
        let mut body = BytesMut::new();
        request.encode(&mut body, version).unwrap();
        body.freeze()
    }

    #[tokio::test]
    async fn all_fetch_versions_reach_fetch_server() {
        for version in 4..=18 {
            let fetch = encode_body(&FetchRequest::default(), version);
            let code = response_error_code(ApiKey::Fetch, version, fetch).await;
            // Versions below 7 have no error field, and the response is empty.
            assert_eq!(code, Some(if version < 7 { 0 } else { 42 }));
        }
        for version in 0..=1 {
            let fetch = encode_body(&FetchSnapshotRequest::default(), version);
            assert_eq!(response_error_code(ApiKey::FetchSnapshot, version, fetch).await, Some(42));
        }
    }

    #[tokio::test]
    async fn malformed_fetch_closes_connection() {
        let valid_body = encode_body(&FetchRequest::default(), 18);
        assert_eq!(response_error_code(ApiKey::Fetch, 18, valid_body.slice(1..)).await, None);
        let oversized_body = [&valid_body[..], &[0]].concat();
        assert_eq!(response_error_code(ApiKey::Fetch, 18, oversized_body.into()).await, Some(42));
        assert_eq!(response_error_code(ApiKey::Metadata, 0, Bytes::new()).await, None);
    }
}
