//! What it costs to check the changes of waiting polls for each user.

use axum::body::{Body, to_bytes};
use axum::http::Request;
use futures::future::join_all;
use tower::ServiceExt;
use yakt::internals::security::TokenValidator;

use super::*;

const USER_COUNT: usize = 1_000;
const POLL_COUNT: usize = 10_000;

/// The CPU time of this thread, which also runs the node.
fn cpu_seconds() -> f64 {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap();
    text.split(' ').next().unwrap().parse::<f64>().unwrap() / 1e9
}

/// The CPU time for polls that all wait for one change and get it. Sockets would add the same time to each kind of user.
async fn measure_polls(operation: AclOperation, topic: Option<&str>) -> f64 {
    let users: Vec<_> = (0..USER_COUNT).map(|number| format!("u{number}")).collect();
    let node = start_node(&users.iter().map(String::as_str).collect::<Vec<_>>(), "").await;
    for user in &users {
        allow_operation(&node, user, operation, topic).await;
        allow_operation(&node, user, Read, Some(user)).await;
    }
    let router = yakt::internals::http::router(node.context.clone(), TokenValidator::default());
    let poll = |user: &String, query: &str| {
        let request = Request::get(format!("/v1/deltas?{query}"))
            .header("authorization", basic_auth(user, user));
        let response = router.clone().oneshot(request.body(Body::empty()).unwrap());
        tokio::spawn(async {
            to_bytes(response.await.unwrap().into_body(), usize::MAX).await.unwrap()
        })
    };
    let after = format!("after={}", node.context.published.borrow().image.end_offset());
    join_all(users.iter().map(|user| poll(user, &after))).await;

    let started_at = cpu_seconds();
    let polls: Vec<_> = users
        .iter()
        .cycle()
        .take(POLL_COUNT)
        .map(|user| poll(user, &format!("{after}&wait=45")))
        .collect();
    // Polls take turns, so this one is answered after the others have begun to wait.
    poll(&users[0], &after).await.unwrap();
    node.submit_write(requests::create_topic_request("news", 3, 1), 7).await;
    let bodies = join_all(polls).await;
    let seconds = cpu_seconds() - started_at;
    assert!(
        bodies.into_iter().all(|body| String::from_utf8_lossy(&body.unwrap()).contains("news-2"))
    );
    seconds
}

#[tokio::test]
#[ignore = "it takes long"]
async fn polls_of_limited_users_cost_less_than_twice_as_much() {
    let unlimited = measure_polls(Alter, None).await;
    let limited = measure_polls(Describe, Some("news")).await;
    println!(
        "{limited:.2} s with Describe on the topic, {unlimited:.2} s with Alter on the cluster"
    );
    assert!(limited < 2.0 * unlimited, "{limited} s and {unlimited} s");
}
