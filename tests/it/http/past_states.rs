//! Tests `yakt.history.memory.bytes`. A response whose body is not read yet stands for a slow client.

use std::sync::Arc;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::{Request, StatusCode};
use axum::response::Response;
use serde_json::{Value, json};
use tokio::sync::Mutex;
use tower::ServiceExt;
use yakt::internals::http::NodeContext;
use yakt::internals::security::TokenValidator;
use yakt_core::base::ids::{BrokerId, Millis, Offset, Stamp, Uuid};
use yakt_core::base::time_and_random::{Clock, Ticks};
use yakt_core::image::Image;
use yakt_core::records::{ConfigRecord, PartitionRecord, Record, TopicRecord};
use yakt_core::settings::Settings;

use super::client::Client;
use super::node::Node;
use crate::requests::{self, TOPIC};

/// A node with ten topics, each created and then configured.
struct History {
    node: Node,
    router: Router,
    /// The end offset after the creation of each topic.
    topic_end_offsets: Vec<Offset>,
}

impl History {
    /// `bytes_max` gets the size of the newest state.
    async fn with_size_limit(bytes_max: impl FnOnce(usize) -> usize) -> Self {
        let node = Node::start().await;
        let client = Client::connect(node.address()).await;
        let mut offsets = Vec::new();
        for name in (0..10).map(|number| format!("t{number}")) {
            offsets.push(client.create_topic(&name).await.metadata_offset());
            node.submit_write(
                requests::set_config_request(TOPIC, &name, "retention.ms", "1000"),
                1,
            )
            .await;
        }
        let mut context = node.context.clone();
        let bytes_max = bytes_max(node.state_sender.borrow().image.estimated_bytes());
        let settings = Settings::clone(&context.settings);
        context.settings =
            Arc::new(Settings { yakt_history_memory_bytes: bytes_max as i64, ..settings });
        let router = yakt::internals::http::router(context, TokenValidator::default());
        Self { node, router, topic_end_offsets: offsets }
    }

    fn set_clock(&mut self, clock: TestClock) {
        let context = NodeContext { clock: Arc::new(clock), ..self.node.context.clone() };
        self.router = yakt::internals::http::router(context, TokenValidator::default());
    }

    fn get(&self, path: &str) -> impl Future<Output = Response> + use<> {
        let request = Request::get(path).header("Host", "localhost").body(Body::empty());
        let response = self.router.clone().oneshot(request.unwrap());
        async { response.await.unwrap() }
    }

    /// A stream that uses the state with this many topics.
    async fn open_stream(&self, topics: usize) -> Response {
        let response =
            self.get(&format!("/v1/deltas?at={}", self.topic_end_offsets[topics - 1])).await;
        assert_eq!(response.status(), StatusCode::OK);
        response
    }

    /// Requests the state with this many topics.
    fn list_topics(&self, topics: usize) -> impl Future<Output = Response> + use<> {
        self.get(&format!("/v1/topics?at={}", self.topic_end_offsets[topics - 1]))
    }
}

/// The node's clock, with a lag. The thread that builds past states cannot read it while `pause` is locked.
struct TestClock {
    node_clock: Arc<dyn Clock>,
    lag_ms: Millis,
    pause: Arc<Mutex<()>>,
}

impl Clock for TestClock {
    fn now(&self) -> Millis {
        self.node_clock.now() - self.lag_ms
    }

    fn ticks(&self) -> Ticks {
        if std::thread::current().name() == Some("past-states") {
            drop(self.pause.blocking_lock());
        }
        self.node_clock.ticks()
    }
}

async fn response_json(response: Response) -> Value {
    serde_json::from_slice(&to_bytes(response.into_body(), usize::MAX).await.unwrap()).unwrap()
}

#[tokio::test]
async fn single_history_request_may_exceed_memory_limit() {
    let history = History::with_size_limit(|_| 0).await;
    for topics in [5, 8, 2, 2] {
        assert_eq!(response_json(history.list_topics(topics).await).await["total"], topics);
    }
    let diff = format!(
        "/v1/diff?from={}&to={}&action=topic",
        history.topic_end_offsets[3], history.topic_end_offsets[6]
    );
    let diff = response_json(history.get(&diff).await).await;
    assert_eq!(diff["changes"].as_array().map(Vec::len), Some(3), "{diff}");
    let audit = response_json(history.get("/v1/audit?action=config&before=true").await).await;
    let entries = audit["entries"].as_array().unwrap().iter();
    let has_old_value =
        |entry: &&Value| entry["changes"][0]["defaults"] == json!({"retention.ms": null});
    assert_eq!(entries.filter(has_old_value).count(), 10, "{audit}");
}

#[tokio::test]
async fn history_request_over_memory_limit_waits_for_streaming_response() {
    let history = History::with_size_limit(|state_bytes| 2 * state_bytes).await;
    let first_stream = history.open_stream(9).await;
    let _second_stream = history.open_stream(8).await;
    let mut waiting = Box::pin(history.list_topics(7));
    // States in use, and the present, need no further memory, and do not wait behind that request.
    let others = async {
        for _ in 0..20 {
            assert_eq!(response_json(history.list_topics(8).await).await["total"], 8);
            assert_eq!(response_json(history.get("/v1/topics?at=now").await).await["total"], 10);
        }
    };
    tokio::select! {
        biased;
        response = &mut waiting => panic!("it did not wait: {response:?}"),
        () = others => {}
    }
    response_json(first_stream).await;
    assert_eq!(response_json(waiting.await).await["total"], 7);
}

#[tokio::test]
async fn history_requests_return_503_when_memory_limit_is_exhausted() {
    let history = History::with_size_limit(|_| 1).await;
    let stream = history.open_stream(9).await;
    let diff = history.get(&format!("/v1/diff?from={}", history.topic_end_offsets[3]));
    let audit = response_json(history.get("/v1/audit?action=config&before=true").await).await;
    assert_eq!(audit["entries"].as_array().map(Vec::len), Some(11), "{audit}");
    let warning = audit["query_warnings"][0].as_str().unwrap();
    assert!(warning.starts_with("Entries without old values: 10."), "{warning}");
    let responses = tokio::join!(history.list_topics(7), diff);
    for response in <[Response; 2]>::from(responses) {
        assert_eq!(response.status(), StatusCode::SERVICE_UNAVAILABLE);
        assert_eq!(
            response_json(response).await["error"],
            "Other requests use the memory for past states. Try again later, or raise yakt.history.memory.bytes (1)."
        );
    }
    drop(stream);
    assert_eq!(response_json(history.list_topics(7).await).await["total"], 7);
}

#[tokio::test]
async fn at_now_returns_current_state_despite_clock_lag() {
    let mut history = History::with_size_limit(|_| 1).await;
    let node_clock = Arc::clone(&history.node.context.clock);
    history.set_clock(TestClock { node_clock, lag_ms: 60_000, pause: Arc::default() });
    assert_eq!(response_json(history.get("/v1/topics?at=now").await).await["total"], 10);
    let diff = format!("/v1/diff?from={}&to=now&action=topic", history.topic_end_offsets[6]);
    let diff = response_json(history.get(&diff).await).await;
    assert_eq!(diff["changes"].as_array().map(Vec::len), Some(3), "{diff}");
}

#[tokio::test]
async fn many_queued_audit_requests_all_succeed_with_previous_values() {
    let mut history = History::with_size_limit(|_| 1).await;
    let node_clock = Arc::clone(&history.node.context.clock);
    let pause = Arc::new(Mutex::new(()));
    history.set_clock(TestClock { node_clock, lag_ms: 0, pause: Arc::clone(&pause) });
    let pause_guard = pause.lock().await;
    let request = |_| tokio::spawn(history.get("/v1/audit?action=config&before=true&limit=1"));
    let requests: Vec<_> = (0..100).map(request).collect();
    // Searches run in the order of arrival, so the other requests wait for their old values after this one.
    let last_search = tokio::spawn(history.get("/v1/audit?action=config")).await.unwrap();
    assert_eq!(last_search.status(), StatusCode::OK);
    drop(pause_guard);
    for request in requests {
        let audit = response_json(request.await.unwrap()).await;
        let defaults = &audit["entries"][0]["changes"][0]["defaults"];
        assert_eq!(*defaults, json!({"retention.ms": null}), "{audit}");
    }
}

#[test]
fn image_size_estimate_is_near_allocated_bytes() {
    for (topics, partitions, replicas, is_configured) in
        [(50, 100, 3, false), (2_000, 1, 3, false), (2_000, 1, 3, true), (20, 100, 9, false)]
    {
        let mut image = Image::default();
        let mut apply = |record: Record| {
            let stamp = Stamp { offset: image.end_offset(), time: 0 };
            image.apply(&record, stamp).unwrap();
        };
        let allocated = allocation_counter::measure(|| {
            for topic in 1..=topics {
                let topic_id = Uuid::from_u128(topic * 0x9e37_79b9_7f4a_7c15_f39c_c060_5ced);
                let name = format!("payments.orders.{topic}");
                apply(Record::Topic(TopicRecord { name: name.clone(), topic_id }));
                for partition_id in 0..partitions {
                    let replicas: Vec<_> = (0..replicas).map(BrokerId).collect();
                    apply(Record::Partition(PartitionRecord {
                        topic_id,
                        partition_id,
                        leader: replicas[0],
                        isr: replicas.clone(),
                        replicas,
                        ..PartitionRecord::default()
                    }));
                }
                if is_configured {
                    apply(Record::Config(ConfigRecord {
                        resource_type: TOPIC,
                        resource_name: name,
                        name: "retention.ms".to_owned(),
                        value: Some("3600000".to_owned()),
                    }));
                }
            }
        });
        let ratio = image.estimated_bytes() as f64 / allocated.bytes_current as f64;
        assert!((0.7..1.6).contains(&ratio), "{topics} × {partitions} × {replicas}: {ratio}");
    }
}
