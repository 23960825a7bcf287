//! A read is confirmed by the leader, unless it asks for the node's own state.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use futures::future::join_all;
use tokio::sync::{Semaphore, watch};
use yakt::internals::controller::BoxedFuture;
use yakt::internals::controller::leader_router::RemoteLeader;
use yakt::internals::feed::PublishedState;
use yakt::internals::http::NodeContext;

use super::client::{Client, TIMEOUT};
use super::node::{NoLeader, Node, follower_context, start_server};

const LEADERLESS_ROUTES: [&str; 11] = [
    "/get_node_info",
    "/healthz",
    "/metrics",
    "/openapi.json",
    "/readyz",
    "/v1/health",
    "/v1/quorum",
    "/v1/snapshots",
    "/v1/snapshots/0-0",
    "/v1/login",
    "/v1/time",
];

/// Gives a follower all that the leader has.
fn replicate(leader: &Node, follower_state: &watch::Sender<Arc<PublishedState>>) {
    follower_state.send_modify(|state| {
        let quorum = state.quorum.clone();
        *state = Arc::new(PublishedState {
            quorum,
            ..PublishedState::clone(&leader.state_sender.borrow())
        });
    });
}

#[tokio::test]
async fn node_without_a_leader_shows_its_state_only_on_request() {
    let (leader, leader_client) = Node::start_with_client().await;
    leader_client.create_topic("Likes").await;
    let (follower, state_sender) = follower_context(Arc::new(NoLeader));
    replicate(&leader, &state_sender);
    let server = start_server(follower).await;
    let client = &Client::connect(server.addresses()[0]).await;
    let reads = client.read_routes().map(|path| ("GET", path, "")).chain(
        [
            ("/get_topic_by_name", r#"{"topic_name": "Likes"}"#),
            ("/client_mgmt", r#"{"offset": 0}"#),
            ("/broker_mgmt", r#"{"offset": 0}"#),
        ]
        .map(|(path, body)| ("POST", path.to_owned(), body)),
    );
    join_all(reads.map(async |(method, path, body)| {
        let response = client.send_and_validate(method, &path, body).await;
        let is_refused = response.status == 503 && response.body.contains("consistent=false");
        assert_eq!(is_refused, !LEADERLESS_ROUTES.contains(&path.as_str()), "{path}: {response:?}");
        // A stream does not end.
        if is_refused && path != "/v1/watch" {
            assert_eq!(response.header("Retry-After"), Some("1"), "{path}");
            let response =
                client.send_and_validate(method, &format!("{path}?consistent=false"), body).await;
            assert!(!response.body.contains("consistent=false"), "{path}: {response:?}");
            assert!(
                response.status != 200 || response.header("YAKt-Warning").is_some(),
                "{path}: {response:?}"
            );
        }
    }))
    .await;
    assert_eq!(client.get("/v1/topics/Likes?consistent=false").await.status, 200);
    assert_eq!(leader_client.get("/v1/topics/Likes").await.header("YAKt-Warning"), None);
}

#[tokio::test]
async fn node_with_a_wrong_image_answers_only_for_the_status() {
    let (node, client) = Node::start_with_client().await;
    client.create_topic("Likes").await;
    assert_eq!(client.get("/readyz").await.status, 200);
    node.state_sender.send_modify(|state| Arc::make_mut(state).has_wrong_image = true);
    for path in client.read_routes() {
        let response = client.send_and_validate("GET", &path, "").await;
        let is_refused = response.status == 503 && response.body.contains("differs from that of");
        let path = path.as_str();
        let depends_on_image =
            !LEADERLESS_ROUTES.contains(&path) || ["/readyz", "/v1/snapshots/0-0"].contains(&path);
        assert_eq!(is_refused, depends_on_image, "{path}: {response:?}");
    }
    for (path, status) in [("/v1/topics/Likes", 503), ("/v1/cluster", 200), ("/v1/brokers", 200)] {
        assert_eq!(client.get(&format!("{path}?consistent=false")).await.status, status, "{path}");
    }
}

/// A leader that decides each confirmation at once, and whose answers each wait for a permit.
struct DistantLeader {
    context: NodeContext,
    answers: Arc<Semaphore>,
    decided_count: Arc<AtomicUsize>,
}

impl RemoteLeader for DistantLeader {
    fn send(&self, _key: i16, body: Bytes) -> BoxedFuture<anyhow::Result<Bytes>> {
        let (leader, answers, count) = (
            self.context.leader.clone(),
            Arc::clone(&self.answers),
            Arc::clone(&self.decided_count),
        );
        Box::pin(async move {
            let response = leader.answer_follower(&body).await.unwrap();
            count.fetch_add(1, Ordering::SeqCst);
            answers.acquire().await?.forget();
            Ok(response)
        })
    }
}

#[tokio::test]
async fn reads_share_a_confirmation_but_none_that_began_before_them() {
    const READS: usize = 20;
    let (leader, leader_client) = Node::start_with_client().await;
    let (answers, decided_count) = (Arc::new(Semaphore::new(0)), Arc::new(AtomicUsize::new(0)));
    let (follower, state_sender) = follower_context(Arc::new(DistantLeader {
        context: leader.context.clone(),
        answers: Arc::clone(&answers),
        decided_count: Arc::clone(&decided_count),
    }));
    replicate(&leader, &state_sender);
    let server = start_server(follower).await;
    let client = Client::connect(server.addresses()[0]).await;
    let wait_for_decisions = async |count| {
        let deadline = tokio::time::Instant::now() + TIMEOUT;
        while decided_count.load(Ordering::SeqCst) < count {
            assert!(tokio::time::Instant::now() < deadline, "no confirmation {count}");
            tokio::task::yield_now().await;
        }
    };
    let later_reads = async {
        wait_for_decisions(1).await;
        leader_client.create_topic("Likes").await;
        let release = async {
            // The listener accepts connections in order, so this response comes after the reads have arrived.
            for _ in 0..READS {
                client.get("/healthz").await;
            }
            answers.add_permits(1);
            wait_for_decisions(2).await;
            replicate(&leader, &state_sender);
            answers.add_permits(READS);
        };
        tokio::join!(join_all((0..READS).map(|_| client.get("/v1/topics/Likes"))), release).0
    };
    let (first_read, later_reads) = tokio::join!(client.get("/v1/cluster"), later_reads);
    assert_eq!(first_read.status, 200);
    assert!(later_reads.iter().all(|response| response.status == 200), "{later_reads:?}");
    assert_eq!(decided_count.load(Ordering::SeqCst), 2);
}
