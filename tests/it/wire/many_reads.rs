//! Many reads at the same moment delay neither a write nor a smaller read. The tests measure no time. Where they count
//! responses, server and clients share one thread, so all requests have arrived before the server sees the first one.

use std::sync::mpsc;

use bytes::BytesMut;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{DeleteTopicsRequest, EnvelopeRequest, MetadataRequest, TopicName};
use kafka_protocol::protocol::Encodable;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use yakt_core::base::ids::ApiKey;
use yakt_core::base::metrics::CloseReason;

use super::envelopes::ALICE;
use super::pipelining::sample_body;
use super::quotas::connect_as_broker;
use super::server::{Client, Server, request_frame, state_with_partitions};

const CLIENTS: u64 = 300;

fn metadata_frame(names: Option<Vec<String>>) -> Vec<u8> {
    let topic =
        |name: String| MetadataRequestTopic::default().with_name(Some(TopicName(name.into())));
    let topics = names.map(|names| names.into_iter().map(topic).collect());
    let mut body = BytesMut::new();
    MetadataRequest::default().with_topics(topics).encode(&mut body, 8).unwrap();
    request_frame(ApiKey::Metadata as i16, 8, 1, &body)
}

fn sample_frame(api: ApiKey) -> Vec<u8> {
    request_frame(api as i16, 0, 1, &sample_body(api, 0))
}

/// Sends `reads` on each of many connections, and then `other_request` on a further one. Returns how many requests of `api`
/// are answered before that one.
async fn reads_before(server: &Server, api: ApiKey, reads: &[u8], other_request: &[u8]) -> u64 {
    let mut clients: Vec<Client> = Vec::new();
    for _ in 0..=CLIENTS {
        clients.push(server.connect().await);
        assert!(clients.last_mut().unwrap().is_responsive().await);
    }
    let read_count = || server.metrics.api(api as i16).requests.get();
    let count_before = read_count();
    let mut other_client = clients.pop().unwrap();
    for client in &clients {
        assert_eq!(client.stream.try_write(reads).unwrap(), reads.len());
    }
    other_client.stream.try_write(other_request).unwrap();
    assert_eq!(other_client.receive_correlation_id().await, Some(1));
    let answered_count = read_count() - count_before;
    assert_eq!(clients[0].receive_correlation_id().await, Some(1));
    answered_count
}

async fn start_server(partition_count: usize) -> Server {
    Server::on_runtimes(
        state_with_partitions(partition_count),
        [Handle::current(), Handle::current()],
    )
    .await
}

/// The sizes are just below the limit of each line of reads, and above the last one.
#[tokio::test]
async fn write_and_small_read_pass_reads_of_every_size() {
    let all_topics = metadata_frame(None);
    for partition_count in [9, 99, 999, 9_999, 10_001] {
        for other_api in [ApiKey::AllocateProducerIds, ApiKey::ApiVersions] {
            let server = start_server(partition_count).await;
            let count =
                reads_before(&server, ApiKey::Metadata, &all_topics, &sample_frame(other_api))
                    .await;
            // The smallest reads are in one line with ApiVersions.
            let is_same_line = partition_count == 9 && other_api == ApiKey::ApiVersions;
            assert!(
                count < CLIENTS / 2 || is_same_line,
                "{other_api:?}, {partition_count}: {count}"
            );
        }
    }
}

/// A broker sends its next Envelope, which may have a write, only after this one.
#[tokio::test]
async fn forwarded_read_passes_the_reads_of_clients() {
    let inner_request = sample_frame(ApiKey::DescribeQuorum).split_off(4);
    let envelope = EnvelopeRequest::default()
        .with_request_data(inner_request.into())
        .with_request_principal(Some(ALICE.into()))
        .with_client_host_address([127, 0, 0, 1][..].into());
    let mut body = BytesMut::new();
    envelope.encode(&mut body, 0).unwrap();
    let frame = request_frame(ApiKey::Envelope as i16, 0, 1, &body);
    let count =
        reads_before(&start_server(9).await, ApiKey::Metadata, &metadata_frame(None), &frame).await;
    assert!(count < CLIENTS / 2, "{count}");
}

#[tokio::test]
async fn write_passes_long_requests_pipelined_reads_and_other_apis() {
    let names = (0..200).map(|number| format!("topic-with-a-long-name-{number}"));
    for (api, reads, reads_per_client) in [
        (ApiKey::Metadata, metadata_frame(Some(names.collect())), 1),
        (ApiKey::Metadata, metadata_frame(None).repeat(20), 20),
        (ApiKey::ApiVersions, sample_frame(ApiKey::ApiVersions), 1),
        (ApiKey::DescribeCluster, sample_frame(ApiKey::DescribeCluster), 1),
        (ApiKey::DescribeQuorum, sample_frame(ApiKey::DescribeQuorum), 1),
    ] {
        let write = sample_frame(ApiKey::AllocateProducerIds);
        let count = reads_before(&start_server(9).await, api, &reads, &write).await;
        assert!(count < CLIENTS / 2, "{api:?}, {reads_per_client} for each client: {count}");
    }
}

/// Keeps the only thread of this runtime busy until the result is dropped.
async fn occupy(runtime: &Handle) -> mpsc::Sender<()> {
    let ((release, released), (report_start, started)) = (mpsc::channel(), oneshot::channel());
    runtime.spawn(async move {
        report_start.send(()).unwrap();
        let _ = released.recv();
    });
    started.await.unwrap();
    release
}

#[test]
fn client_passes_all_logins_and_broker_passes_all_clients() {
    let [logins, clients, quorum] = [(); 3]
        .map(|()| Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap());
    let is_answered = async |client: &mut Client, api| {
        client.send_bytes(&sample_frame(api)).await;
        client.receive_correlation_id().await == Some(1)
    };
    quorum.block_on(async {
        let runtimes = [&logins, &clients].map(|runtime| runtime.handle().clone());
        let server = Server::on_runtimes(state_with_partitions(9), runtimes).await;
        let (mut client, mut broker) = (server.connect().await, server.connect().await);
        assert!(is_answered(&mut client, ApiKey::DescribeCluster).await);
        assert!(is_answered(&mut broker, ApiKey::AllocateProducerIds).await);
        let busy_logins = occupy(logins.handle()).await;
        assert!(is_answered(&mut client, ApiKey::ElectLeaders).await);
        let _busy_clients = occupy(clients.handle()).await;
        assert!(is_answered(&mut broker, ApiKey::AllocateProducerIds).await);
        drop(busy_logins);
        let mut new_broker = connect_as_broker(&server, "7").await;
        assert!(is_answered(&mut new_broker, ApiKey::AllocateProducerIds).await);
    });
}

#[tokio::test]
async fn request_of_a_broker_passes_long_writes() {
    let names = (0..200).map(|number| TopicName(format!("topic-with-a-long-name-{number}").into()));
    let mut body = BytesMut::new();
    DeleteTopicsRequest::default().with_topic_names(names.collect()).encode(&mut body, 5).unwrap();
    let writes = request_frame(ApiKey::DeleteTopics as i16, 5, 1, &body);
    let other_request = sample_frame(ApiKey::AllocateProducerIds);
    let server = start_server(9).await;
    let count = reads_before(&server, ApiKey::DeleteTopics, &writes, &other_request).await;
    assert!(count < CLIENTS / 2, "{count}");
}

/// Such a request is decoded on a thread. Only the decoder finds a name that is not UTF-8.
#[tokio::test]
async fn very_long_read_is_answered_or_closes_its_connection() {
    let server = start_server(9).await;
    let mut frame = metadata_frame(Some(vec!["x".repeat(200); 2_000]));
    let mut client = server.connect().await;
    client.send_bytes(&frame).await;
    assert_eq!(client.receive_correlation_id().await, Some(1));
    *frame.iter_mut().rfind(|byte| **byte == b'x').unwrap() = 0xff;
    client.send_bytes(&frame).await;
    assert_eq!(client.receive_correlation_id().await, None);
    server.wait_for_closed_connections(CloseReason::Malformed, 1).await;
}
