//! The routes of decommissions and rebalances. The brokers have no session, so they are never destinations.

use serde_json::json;

use super::node::Node;

#[tokio::test]
async fn a_decommission_is_planned_begun_paused_and_cancelled() {
    let (node, client) = Node::with_client().await;
    tokio::spawn(node.context.leader.moves.clone().run(node.context.leader.local_controller()));
    let broker = json!({"name": "RegisterBrokerRecord", "fields": {"brokerId": 1}});
    assert_eq!(client.post("/register_broker", &broker.to_string()).await.status, 200);
    node.write(crate::requests::create_topic("a", 2, 1), 7).await;
    let idle = client.get("/v1/moves").await;
    assert_eq!((idle.status, &idle.json()["state"]), (200, &json!("idle")));

    let plan = client.post("/v1/brokers/1/decommission?dry_run=true&throttle=2MB", "").await.json();
    assert_eq!(
        (&plan["state"], &plan["throttle"]),
        (&json!("blocked"), &json!(2_000_000)),
        "{plan}"
    );
    let read = client.get("/v1/moves/plan?decommission=1").await.json();
    assert_eq!((&read["state"], &read["brokers"]), (&plan["state"], &plan["brokers"]));
    for (method, path, status, words) in [
        ("GET", "/v1/moves/plan?decommission=9", 404, "Broker 9 is not registered"),
        ("GET", "/v1/moves/plan?decommission=one", 400, "id of a broker"),
        (
            "POST",
            "/v1/brokers/1/decommission",
            409,
            "2 replicas of broker 1 cannot move (a-0, a-1)",
        ),
        ("POST", "/v1/brokers/1,9/decommission", 404, "Broker 9 is not registered"),
        ("POST", "/v1/brokers/one/decommission", 400, "broker ids"),
        ("POST", "/v1/brokers/1/decommission?to=1", 400, "cannot be the replacement"),
        (
            "POST",
            "/v1/brokers/1/decommission?force=true&dry_run=1",
            400,
            "dry_run must be true or false",
        ),
        ("DELETE", "/v1/brokers/1/decommission", 400, "not being decommissioned"),
        ("POST", "/v1/rebalance?topic=a", 400, "unknown field `topic`"),
        ("POST", "/v1/rebalance?topics=", 400, "must name a topic"),
        ("POST", "/v1/rebalance?topics=b", 404, "Topic b does not exist"),
        ("POST", "/v1/rebalance?throttle=0", 400, "positive number"),
        ("DELETE", "/v1/rebalance", 400, "No rebalance"),
        ("POST", "/v1/moves?paused=true", 400, "No decommission or rebalance"),
        ("POST", "/v1/moves", 400, "paused or throttle"),
    ] {
        let answer = client.call(method, path, "").await;
        assert!(
            answer.status == status && answer.json()["error"].to_string().contains(words),
            "{path}: {answer:?}"
        );
    }
    assert_eq!(
        client.post("/v1/rebalance", r#"{"topics": "a"}"#).await.status,
        400,
        "a body is not ignored"
    );
    assert_eq!(client.get("/v1/moves").await.offset(), idle.offset(), "nothing was written");

    assert_eq!(client.post("/v1/brokers/1/decommission?force=true", "").await.status, 200);
    let state = client.get("/v1/moves").await.json();
    assert_eq!(state["brokers"][0]["decommission"], "blocked", "{state}");
    assert_eq!(client.post("/v1/moves?paused=true", "").await.json()["state"], "paused");
    assert!(
        format!("{:?}", client.get("/metrics").await)
            .contains(r#"yakt_moves_state{state=\"paused\"} 1"#)
    );
    assert_eq!(
        client.delete("/v1/brokers/1/decommission?dry_run=true", "").await.json()["state"],
        "idle"
    );
    assert_eq!(client.get("/v1/moves").await.json()["state"], "paused");
    assert_eq!(client.delete("/v1/brokers/1/decommission", "").await.status, 200);
    assert_eq!(client.get("/v1/moves").await.json(), idle.json());
}
