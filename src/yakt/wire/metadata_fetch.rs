//! Fetch and FetchSnapshot of the metadata log: decodes the request and encodes the response of `feed`.

use std::any::Any;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{
    FetchRequest, FetchResponse, FetchSnapshotRequest, FetchSnapshotResponse,
};
use kafka_protocol::protocol::StrBytes;

use crate::controller::BoxedFuture;
use crate::controller::kafka_request::KafkaRequest;
use crate::controller::leader_router::AsyncApiHandler;
use crate::feed::delayed_fetch::FetchServer;
use crate::feed::fetch::{self, FetchError};
use crate::feed::fetch_reader::SMALL_READ_BYTES;
use yakt_core::api::broker_registration::voter_id_conflict;
use yakt_core::api::{AnyResponse, ApiResult};
use yakt_core::base::ids::{ApiKey, BrokerId, varint};
use yakt_core::base::refusal;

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
            let response = split_if_large(response, version, fetch_records)?;
            to_api_result(server, replica_id, request.cluster_id.as_ref(), error, response)
        }
        ApiKey::FetchSnapshot => {
            let request: FetchSnapshotRequest = kafka_request.request()?;
            let (response, error) =
                server.handle_fetch_snapshot(&request, version, listener).await?;
            let response = split_if_large(response, version, snapshot_chunk)?;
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
    response: Box<dyn AnyResponse>,
) -> ApiResult {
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

/// An encoded response in three parts, so that a connection can send its records without a copy.
pub(super) struct SplitResponse {
    head: Bytes,
    /// Other responses share these bytes, and `feed` counts them until they are dropped.
    records: Bytes,
    tail: Bytes,
}

impl SplitResponse {
    /// Takes the records and the tail out of a response of this kind. Only its head is encoded then.
    pub(super) fn take_records_and_tail(response: &mut dyn AnyResponse) -> Option<(Bytes, Bytes)> {
        let response: &mut dyn Any = response;
        let Self { records, tail, .. } = response.downcast_mut()?;
        Some((std::mem::take(records), std::mem::take(tail)))
    }
}

impl AnyResponse for SplitResponse {
    fn append_to(&self, out: &mut BytesMut, _version: i16) -> anyhow::Result<()> {
        out.reserve([self.head.len(), self.records.len(), self.tail.len()].into_iter().sum());
        [&self.head, &self.records, &self.tail].iter().for_each(|part| out.extend_from_slice(part));
        Ok(())
    }
    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}

/// The response, as a [`SplitResponse`] if its records are large. `None` if it cannot be encoded.
fn split_if_large<R: AnyResponse>(
    mut response: R,
    version: i16,
    records_of: fn(&mut R) -> Option<&mut Bytes>,
) -> Option<Box<dyn AnyResponse>> {
    let large_records = records_of(&mut response).filter(|bytes| bytes.len() > SMALL_READ_BYTES);
    let Some(records) = large_records.map(std::mem::take) else {
        return Some(Box::new(response));
    };
    let mut encode_with = |placeholder: &'static [u8]| {
        *records_of(&mut response)? = Bytes::from_static(placeholder);
        let mut body = BytesMut::new();
        response.append_to(&mut body, version).ok().map(|()| body)
    };
    // The two encodings first differ in the length of the records. It is a varint in all versions that can carry
    // the metadata log, because a Fetch names it by its topic id.
    let (mut head, longer_body) = (encode_with(b"")?, encode_with(b"x")?);
    let length_position = head.iter().zip(&longer_body).position(|(left, right)| left != right)?;
    let tail = Bytes::copy_from_slice(head.get(length_position.checked_add(1)?..)?);
    head.truncate(length_position);
    varint::put(&mut head, (records.len() as u64).saturating_add(1));
    Some(Box::new(SplitResponse { head: head.freeze(), records, tail }))
}

fn fetch_records(response: &mut FetchResponse) -> Option<&mut Bytes> {
    response.responses.first_mut()?.partitions.first_mut()?.records.as_mut()
}

fn snapshot_chunk(response: &mut FetchSnapshotResponse) -> Option<&mut Bytes> {
    Some(&mut response.topics.first_mut()?.partitions.first_mut()?.unaligned_records)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use kafka_protocol::messages::{fetch_response, fetch_snapshot_response};
    use kafka_protocol::protocol::Encodable;
    use tokio::sync::watch;

    use super::*;
    use crate::feed::PublishedState;
    use crate::system::clock::SystemClock;
    use yakt_core::rules::Caller;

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

    fn assert_split_keeps_encoding<R: AnyResponse + Encodable + Clone>(
        mut response: R,
        version: i16,
        records_of: fn(&mut R) -> Option<&mut Bytes>,
    ) {
        let records = Bytes::from(vec![7; SMALL_READ_BYTES + 1]);
        *records_of(&mut response).unwrap() = records.clone();
        let split_response = split_if_large(response.clone(), version, records_of).unwrap();
        let mut body = BytesMut::new();
        split_response.append_to(&mut body, version).unwrap();
        assert!(body == encode_body(&response, version), "version {version}");
        let split_response = split_response.into_any().downcast::<SplitResponse>().unwrap();
        assert_eq!(split_response.records.as_ptr(), records.as_ptr());
    }

    #[test]
    fn split_response_has_the_same_bytes_without_a_copy() {
        for version in 13..=18 {
            let leader = fetch_response::LeaderIdAndEpoch::default().with_leader_epoch(5);
            let partition = fetch_response::PartitionData::default().with_current_leader(leader);
            let topic =
                fetch_response::FetchableTopicResponse::default().with_partitions(vec![partition]);
            let response = FetchResponse::default().with_responses(vec![topic]);
            assert_split_keeps_encoding(response, version, fetch_records);
        }
        for version in 0..=1 {
            let leader = fetch_snapshot_response::LeaderIdAndEpoch::default().with_leader_epoch(5);
            let partition =
                fetch_snapshot_response::PartitionSnapshot::default().with_current_leader(leader);
            let topic =
                fetch_snapshot_response::TopicSnapshot::default().with_partitions(vec![partition]);
            let response = FetchSnapshotResponse::default().with_topics(vec![topic]);
            assert_split_keeps_encoding(response, version, snapshot_chunk);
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
