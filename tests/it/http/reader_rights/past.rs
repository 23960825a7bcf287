//! Who sees objects of the past, and how a request names a moment.

use kafka_protocol::messages::{CreateDelegationTokenRequest, ExpireDelegationTokenRequest};
use yakt_core::rules::Caller;
use yakt_core::rules::access::derive_scram_keys::ScramHash;

use super::*;

#[tokio::test]
async fn topic_that_had_acls_does_not_become_public_in_the_past() {
    for (acl_name, pattern_type) in [("secret", 3), ("sec", PREFIXED)] {
        let node = start_node(&["ann", "bob"], "allow.everyone.if.no.acl.found=true").await;
        // Without an ACL, the default allows everyone Alter on the cluster. The history then has all ACLs.
        let has_cluster_acl = pattern_type != PREFIXED;
        if has_cluster_acl {
            allow_operation(&node, "other", Create, None).await;
        }
        let mut acl =
            requests::create_acl_request((TOPIC, acl_name), "User:ann", Read as i8, ALLOW);
        acl.creations[0].resource_pattern_type = pattern_type;
        node.submit_write(acl, 3).await;
        let topics = ["secret", "public"];
        for topic in topics {
            create_topic(&node, topic).await;
        }
        assert!(!send(&node, "bob", "/v1/deltas", "").await.body.contains("secret"));
        let at = send(&node, "bob", "/v1/topics", "").await.metadata_offset();
        for topic in topics {
            node.submit_write(requests::delete_topic_request(topic), 6).await;
        }
        delete_acls(&node, "User:ann", None).await;
        let paths = [
            "/v1/audit?before=true&routine=true".to_owned(),
            "/v1/audit?format=csv".to_owned(),
            format!("/v1/diff?from={at}"),
            format!("/v1/diff?from=0&to={at}"),
            format!("/v1/topics?at={at}"),
            format!("/v1/topics?at={at}&format=csv"),
            format!("/v1/partitions?at={at}"),
            format!("/v1/deltas?at={at}"),
        ];
        for path in &paths {
            for (user, sees_secret) in [("bob", false), ("admin", true)] {
                let text = send(&node, user, path, "").await.body;
                let shown = topics.map(|topic| text.contains(topic));
                assert_eq!(shown, [sees_secret, true], "{user} {path}: {text}");
            }
        }
        for (topic, status) in [("secret", 403), ("public", 200)] {
            for path in [format!("/v1/topics/{topic}"), format!("/v1/topics/{topic}/configs")] {
                assert_eq!(send(&node, "bob", &format!("{path}?at={at}"), "").await.status, status);
            }
        }
        let mut stream = Connection::watch(&node, "bob", "?after=0").await;
        assert!(!stream.read_until("deleted public").await.contains("secret"));

        // Kafka shows a new topic of that name to everyone.
        create_topic(&node, "secret").await;
        let entries = get(&node, "bob", "/v1/audit?topic=secret").await["entries"].take();
        assert_eq!(entries.as_array().unwrap().len(), 1, "{entries}");
        let diff = get(&node, "bob", &format!("/v1/diff?from={at}&topic=secret")).await;
        let changes = &diff["changes"];
        assert_eq!((&changes[0]["action"], &changes[1]), (&json!("topic.create"), &Value::Null));
        // An ACL shows the past too.
        allow_operation(&node, "bob", Describe, Some("secret")).await;
        assert_eq!(send(&node, "bob", &format!("/v1/topics/secret?at={at}"), "").await.status, 200);
    }
}

#[tokio::test]
async fn cursor_names_the_same_moment_as_its_offset() {
    let node = start_node(&["ann"], "").await;
    allow_operation(&node, "ann", Describe, Some("*")).await;
    create_topic(&node, "a").await;
    let page = send(&node, "ann", "/v1/deltas", "").await;
    let (cursor, offset) = (page.header("YAKt-Cursor").unwrap(), page.metadata_offset());
    create_topic(&node, "b").await;
    for (path, expected) in [
        ("/v1/topics?at=@", [true, false]),
        ("/v1/audit?from=@", [false, true]),
        ("/v1/audit?to=@", [true, false]),
        ("/v1/diff?from=@", [false, true]),
        ("/v1/diff?from=0&to=@", [true, false]),
    ] {
        let text = get(&node, "ann", &path.replace('@', cursor)).await.to_string();
        assert_eq!(
            [r#":"a""#, r#":"b""#].map(|name| text.contains(name)),
            expected,
            "{path}: {text}"
        );
        let foreign_cursor = format!("{offset}-0-{offset}-987654");
        let refusal = send(&node, "ann", &path.replace('@', &foreign_cursor), "").await;
        assert!(refusal.status == 400 && refusal.body.contains("not from the log"), "{refusal:?}");
    }
    for (query, status) in [("from=999999", 400), ("to=20261226", 400), ("to=999999", 200)] {
        for route in ["audit", "timeline"] {
            let response = send(&node, "ann", &format!("/v1/{route}?{query}"), "").await;
            assert_eq!(response.status, status, "{route}?{query}: {response:?}");
        }
    }
}

#[tokio::test]
async fn owner_sees_its_token_in_the_history_after_the_deletion() {
    let node = start_node(&["ann", "bob"], "delegation.token.secret.key=key").await;
    allow_operation(&node, "bob", Describe, Some("a")).await;
    let ann = Caller { principal: "User:ann".into(), authenticated: true, ..Caller::internal() };
    node.submit_write_as(ann.clone(), CreateDelegationTokenRequest::default(), 3).await;
    let image = node.context.published.borrow().image.clone();
    let token_id = &image.delegation_tokens().next().unwrap().token_id;
    let hmac = ScramHash::Sha512.hmac(b"key", token_id.as_bytes());
    let deletion = ExpireDelegationTokenRequest::default()
        .with_hmac(hmac.into())
        .with_expiry_time_period_ms(-1);
    node.submit_write_as(ann, deletion, 2).await;
    for (user, expected) in [("ann", &["token.remove", "token.set"][..]), ("bob", &[])] {
        let entries = get(&node, user, "/v1/audit?action=token").await["entries"].take();
        let actions = entries.as_array().unwrap().iter().map(|it| &it["changes"][0]["action"]);
        assert_eq!(Vec::from_iter(actions.filter_map(Value::as_str)), expected, "{user}");
    }
}
