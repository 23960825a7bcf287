//! The routes of decommissions and rebalances. The brokers have no session, so they are never destinations.

use serde_json::json;

use super::client::Client;
use super::node::Node;
use super::users_fixture::settings_from_lines;

#[tokio::test]
async fn plan_is_no_write() {
    let node = Node::with_settings(|it| *it = settings_from_lines("yakt.http.writes=false")).await;
    let client = Client::connect(node.address()).await;
    let plan = client.get("/v1/moves/plan").await;
    assert_eq!((plan.status, plan.json().get("needs_force")), (200, None), "{plan:?}");
    assert_eq!(client.post("/v1/rebalance", "").await.status, 403);
}

#[tokio::test]
async fn decommission_is_planned_started_paused_and_cancelled() {
    let (node, client) = Node::start_with_client().await;
    tokio::spawn(node.context.leader.moves.clone().run(node.context.leader.local_controller()));
    let broker = json!({"name": "RegisterBrokerRecord", "fields": {"brokerId": 1}});
    assert_eq!(client.post("/register_broker", &broker.to_string()).await.status, 200);
    node.submit_write(crate::requests::create_topic_request("a", 2, 1), 7).await;
    let idle_response = client.get("/v1/moves").await;
    assert_eq!((idle_response.status, &idle_response.json()["state"]), (200, &json!("idle")));

    let plan = client.post("/v1/brokers/1/decommission?dry_run=true&throttle=2MB", "").await.json();
    assert_eq!(
        (&plan["state"], &plan["throttle"]),
        (&json!("blocked"), &json!(2_000_000)),
        "{plan}"
    );
    let fetched_plan = client.get("/v1/moves/plan?decommission=1").await.json();
    assert_eq!(
        (&fetched_plan["state"], &fetched_plan["brokers"]),
        (&plan["state"], &plan["brokers"])
    );
    assert_eq!(fetched_plan["needs_force"], true);
    for (method, path, status, expected) in [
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
        ("POST", "/v1/rebalance?topic=a", 400, "has no parameter"),
        ("POST", "/v1/rebalance?topics=", 400, "must name a topic"),
        ("POST", "/v1/rebalance?topics=b", 404, "Topic b does not exist"),
        ("POST", "/v1/rebalance?throttle=0", 400, "positive number"),
        ("DELETE", "/v1/rebalance", 400, "No rebalance"),
        ("POST", "/v1/rebalance?exclude=", 400, "exclude must name a topic"),
        ("POST", "/v1/rebalance?exclude=b", 404, "Topic b does not exist"),
        ("POST", "/v1/rebalance?topics=a&exclude=a", 400, "both rebalanced and excluded"),
        ("POST", "/v1/brokers/1/decommission?exclude=a", 400, "has no parameter"),
        ("POST", "/v1/replication-factor?factor=1", 400, "must have factor and topics"),
        ("POST", "/v1/replication-factor?factor=1&topic=b", 404, "Topic b does not exist"),
        ("POST", "/v1/replication-factor?factor=2&topics=a", 400, "registered brokers, which is 1"),
        ("DELETE", "/v1/replication-factor", 400, "No replication factor"),
        ("POST", "/v1/moves?paused=true", 400, "No decommission or rebalance"),
        ("POST", "/v1/moves", 400, "paused, throttle or"),
    ] {
        let response = client.send_and_validate(method, path, "").await;
        assert!(
            response.status == status && response.json()["error"].to_string().contains(expected),
            "{path}: {response:?}"
        );
    }
    assert_eq!(
        client.post("/v1/rebalance", r#"{"topics": "a"}"#).await.status,
        400,
        "a body is not ignored"
    );
    assert_eq!(
        client.get("/v1/moves").await.metadata_offset(),
        idle_response.metadata_offset(),
        "nothing was written"
    );

    assert_eq!(client.post("/v1/brokers/1/decommission?force=true", "").await.status, 200);
    let state = client.get("/v1/moves").await.json();
    assert_eq!(state["brokers"][0]["decommission"], "blocked", "{state}");
    tokio::spawn(node.context.health.clone().run(node.context.leader.clone()));
    while client.get("/v1/health").await.json()["moves"].is_null() {
        tokio::task::yield_now().await;
    }
    let health = client.get("/v1/health").await.json();
    assert!(health["problems"].to_string().contains("blocked_moves"), "{health}");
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
    let mut state = client.get("/v1/moves").await.json();
    let last_operation = state["last"].take();
    assert_eq!(
        (&last_operation["operation"], &last_operation["is_cancelled"]),
        (&json!("decommission of broker 1"), &json!(true))
    );
    assert_eq!(state, idle_response.json());
}

#[tokio::test]
async fn replication_factor_change_is_planned_and_cancelled() {
    let (node, client) = Node::start_with_client().await;
    tokio::spawn(node.context.leader.moves.clone().run(node.context.leader.local_controller()));
    for id in 1..=3 {
        let broker = json!({"name": "RegisterBrokerRecord", "fields": {"brokerId": id}});
        assert_eq!(client.post("/register_broker", &broker.to_string()).await.status, 200);
    }
    node.submit_write(crate::requests::create_topic_request("a", 2, 2), 7).await;
    let path = |query: &str| format!("/v1/replication-factor?topics=a&{query}");
    let plan = client.post(&path("factor=1&dry_run=true"), "").await.json();
    assert_eq!(
        (&plan["removals_left"], &plan["partitions_left"]),
        (&json!(2), &json!(2)),
        "{plan}"
    );
    let refused_response = client.post(&path("factor=3"), "").await;
    assert!(
        refused_response.status == 409
            && refused_response.json()["error"]
                .to_string()
                .contains("cannot get replication factor 3"),
        "{refused_response:?}"
    );
    assert_eq!(client.get("/v1/moves").await.json()["state"], "idle");

    let start_response = client.post(&path("factor=3&force=true"), "").await.json();
    assert_eq!(
        (&start_response["state"], &start_response["operations"][0]),
        (&json!("blocked"), &json!("change of the replication factor of a to 3"))
    );
    assert_eq!(client.delete("/v1/replication-factor?topics=a", "").await.json()["state"], "idle");

    assert_eq!(
        client.send_and_validate("PUT", "/v1/policy", "all.replication.factor=2").await.status,
        200
    );
    for query in ["factor=1", "factor=1&dry_run=true", "factor=3"] {
        let refused_response = client.post(&path(query), "").await;
        assert!(
            refused_response.json()["error"].to_string().contains("Rule all"),
            "{query}: {refused_response:?}"
        );
    }
}
