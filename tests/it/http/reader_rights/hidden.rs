//! What a user without rights on the cluster gets of brokers and settings, and how a response names what it leaves out.

use super::*;

/// The hidden kinds of a response, which its header and its body must name alike.
async fn hidden_kinds(node: &Node, user: &str, path: &str) -> String {
    let response = send(node, user, path, "").await;
    assert_eq!(response.status, 200, "{path}: {response:?}");
    let list = response.json()["hidden"].as_array().cloned().unwrap_or_default();
    let kinds = Vec::from_iter(list.iter().map(|it| it["kind"].as_str().unwrap())).join(", ");
    assert_eq!(response.header("YAKt-Hidden").unwrap_or_default(), kinds, "{path}");
    kinds
}

#[tokio::test]
async fn response_names_the_hidden_kinds_whether_or_not_there_are_any() {
    const OF_CLUSTER: &str = "brokers, controllers, acls, users, producer_ids, authors";
    let node = start_node(&["ann"], "").await;
    allow_operation(&node, "ann", Describe, Some("a")).await;
    allow_operation(&node, "ann", DescribeConfigs, Some("a")).await;
    for topic in ["a", "b"] {
        create_topic(&node, topic).await;
        for path in ["/v1/deltas", "/v1/audit", "/v1/diff?from=0", "/v1/timeline"] {
            let expected = "topics, topic_configs, group_configs, broker_configs, quotas, tokens";
            assert_eq!(hidden_kinds(&node, "ann", path).await, format!("{expected}, {OF_CLUSTER}"));
            assert_eq!(hidden_kinds(&node, "admin", path).await, "");
        }
        assert_eq!(hidden_kinds(&node, "ann", "/v1/topics").await, "topics, topic_configs");
        assert_eq!(hidden_kinds(&node, "ann", "/v1/topics/a").await, "");
    }
    let csv = send(&node, "ann", "/v1/partitions?format=csv", "").await;
    assert!(csv.body.contains("topic,") && !csv.body.contains("hidden"), "{csv:?}");
    assert_eq!(csv.header("YAKt-Hidden"), Some("topics"));
    let records = send(&node, "ann", "/client_mgmt", r#"{"offset": 0}"#).await;
    assert_eq!(records.header("YAKt-Hidden"), Some("topics, brokers"));
    assert_eq!(records.json()["hidden"], Value::Null);

    allow_operation(&node, "ann", Describe, Some("*")).await;
    let hidden = json!([{"kind": "topic_configs", "permission": "DescribeConfigs on the topic"}]);
    assert_eq!(get(&node, "ann", "/v1/topics/b").await["hidden"], hidden);
    // This right shows all changes, but not the settings in a list.
    allow_operation(&node, "ann", Alter, None).await;
    assert_eq!(hidden_kinds(&node, "ann", "/v1/deltas").await, "");
    assert_eq!(hidden_kinds(&node, "ann", "/v1/topics").await, "topic_configs");
}

#[tokio::test]
async fn user_without_rights_gets_the_addresses_of_the_brokers_that_are_alive() {
    let node = start_node(&["ann"], "").await;
    let change_broker = async |path: &str, name: &str, fields: Value| {
        let body = json!({"name": name, "fields": fields}).to_string();
        assert_eq!(send(&node, "admin", path, &body).await.status, 200, "{body}");
    };
    let set_status = async |status: &str| {
        let fields = json!({"brokerId": 2, "brokerStatus": status});
        change_broker("/register_broker_change", "RegistrationChangeBrokerRecord", fields).await;
    };
    let fields = json!({"brokerId": 2, "brokerHost": "b2", "brokerPort": 9092, "rackId": "r"});
    change_broker("/register_broker", "RegisterBrokerRecord", fields).await;
    let mirror = |cursor_field| Mirror {
        user: "ann",
        cursor_field,
        cursor: json!(0),
        objects: BTreeMap::new(),
    };
    let endpoint =
        json!({"name": "PLAINTEXT", "host": "b2", "port": 9092, "security_protocol": null});
    let delta =
        json!({"id": 2, "status": "ALIVE", "fenced": false, "rack": "r", "endpoints": [endpoint]});
    let record = json!({
        "brokerId": 2, "brokerHost": "b2", "brokerPort": 9092, "rackId": "r", "brokerStatus": "ALIVE", "securityProtocol": null,
    });
    let mut mirrors = [mirror(Some("cursor")), mirror(None)];
    for status in ["ALIVE", "FENCED", "ALIVE", "CLOSED"] {
        set_status(status).await;
        let mut new_mirrors = [mirror(Some("cursor")), mirror(None)];
        for [deltas, records] in [&mut mirrors, &mut new_mirrors] {
            deltas.update(&node).await;
            records.update(&node).await;
            let fields = records.objects.get("RegisterBrokerRecord:2").map(|it| &it["fields"]);
            let is_alive = status == "ALIVE";
            assert_eq!(deltas.objects.get("broker:2"), is_alive.then_some(&delta), "{status}");
            assert_eq!(fields, is_alive.then_some(&record), "{status}");
            assert_eq!(
                [deltas.objects.len(), records.objects.len()],
                [1 + usize::from(is_alive); 2]
            );
        }
    }
}

#[tokio::test]
async fn history_has_the_first_settings_of_a_topic_for_a_user_who_may_not_describe_it() {
    let node = start_node(&["ann"], "").await;
    allow_operation(&node, "ann", DescribeConfigs, Some("a")).await;
    create_topic(&node, "b").await;
    create_topic(&node, "a").await;
    let expected = json!([{
        "action": "config.set", "key": "topic:a", "topic": "a", "text": "a: retention.ms = 4711", "values": {"retention.ms": "4711"},
    }]);
    for filter in ["topic=a", "topic=a&action=config", "key=topic:a", "q=4711"] {
        let entries = get(&node, "ann", &format!("/v1/audit?{filter}")).await["entries"].take();
        assert_eq!((&entries[0]["changes"], &entries[1]), (&expected, &Value::Null), "{filter}");
        assert_eq!(
            get(&node, "ann", &format!("/v1/diff?from=0&{filter}")).await["changes"],
            expected
        );
        let mut stream = Connection::watch(&node, "ann", &format!("?after=0&{filter}")).await;
        assert!(!stream.read_until("a: retention.ms = 4711").await.contains("created"));
    }
    assert_eq!(get(&node, "ann", "/v1/audit?action=topic").await["entries"], json!([]));
}

#[tokio::test]
async fn check_of_a_stop_and_dry_run_show_settings_only_with_describe_configs() {
    let node = start_node(&["ann"], "").await;
    let broker = json!({"name": "RegisterBrokerRecord", "fields": {"brokerId": 2}});
    let topic = json!({"name": "a", "replication_factor": 2, "config": {"min.insync.replicas": 2}});
    for (path, body) in [("/register_broker", broker), ("/v1/topics", topic)] {
        assert_eq!(send(&node, "admin", path, &body.to_string()).await.status, 200, "{path}");
    }
    allow_operation(&node, "ann", Describe, None).await;
    allow_operation(&node, "ann", Describe, Some("a")).await;
    allow_operation(&node, "ann", AclOperation::AlterConfigs, Some("a")).await;
    let config = json!({"name": "cleanup.policy", "configOperation": 2, "value": "compact"});
    let resources = json!([{"resourceType": TOPIC, "resourceName": "a", "configs": [config]}]);
    let plan = json!({"api": "IncrementalAlterConfigs", "request": {"resources": resources}});
    for is_visible in [true, false] {
        let report = send(&node, "ann", "/v1/brokers/1/can-stop", "").await.body;
        assert!(report.contains(r#""topic":"a""#), "{report}");
        assert_eq!(report.contains(r#""min_isr":2"#), is_visible, "{report}");
        assert_eq!(report.contains(r#""is_min_isr_unknown":true"#), !is_visible, "{report}");
        let plan = send(&node, "ann", "/v1/plan", &plan.to_string()).await.json();
        assert_eq!(plan["records"], 1, "{plan}");
        assert_eq!(plan["changes"].to_string().contains("delete,compact"), is_visible, "{plan}");
        let denial =
            requests::create_acl_request((TOPIC, "a"), "User:ann", DescribeConfigs as i8, DENY);
        node.submit_write(denial, 3).await;
    }
}

#[tokio::test]
async fn page_with_its_own_form_gets_no_challenge_that_a_browser_answers() {
    let node = start_node(&["ann"], "").await;
    let login = json!({"principal": "User:ann", "method": "password", "accepts_passwords": true});
    assert_eq!(get(&node, "ann", "/v1/login").await, login);
    assert!(get(&node, "ann", "/v1/time?text=-1m").await["time"].is_i64());
    for (headers, scheme) in [(&[][..], "Basic"), (&[("X-Requested-With", "page")], "Password")] {
        let response = send_raw_request(node.address(), "GET", "/v1/login", headers, "").await;
        assert_eq!(response.status, 401);
        assert_eq!(response.header("WWW-Authenticate"), Some(&*format!("{scheme} realm=\"yakt\"")));
    }
}
