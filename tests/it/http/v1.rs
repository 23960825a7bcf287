//! Tests the `/v1` resources, health, and the responses that the router generates itself.

use std::sync::Arc;

use serde_json::{Value, json};
use yakt::internals::feed::snapshot_file::{self, Snapshot, SnapshotHeader, SnapshotId};
use yakt::internals::system::sockets::host_name;
use yakt_core::base::ids::{BrokerId, DivergedBroker, Endpoint, Uuid};
use yakt_core::rules::access::authorize::AclOperation;

use super::client::{Client, create_topic_body, send_raw_request};
use super::node::Node;
use super::users_fixture::{AUTHORIZED, allow_operation, set_password, settings_from_lines};

#[tokio::test]
async fn v1_routes_return_cluster_resources() {
    let (_node, client) = Node::start_with_client().await;
    let broker = json!({"name": "RegisterBrokerRecord", "fields":
        {"brokerId": 1, "brokerHost": "h", "brokerPort": 9092, "rackId": "r"}});
    assert_eq!(client.post("/register_broker", &broker.to_string()).await.status, 200);
    for name in ["a", "b.c"] {
        assert_eq!(client.create_topic(name).await.status, 200);
    }

    let quorum = client.get("/v1/quorum").await;
    assert_eq!(quorum.json()["leader"], 3000);
    assert_eq!(quorum.json()["high_watermark"], quorum.metadata_offset());
    let voter = quorum.json()["voters"][0].clone();
    assert_eq!(
        (&voter["id"], &voter["lag"], &voter["endpoint"]["port"]),
        (&json!(3000), &json!(0), &json!(9093))
    );

    let cluster = client.get("/v1/cluster").await.json();
    assert_eq!(
        (&cluster["cluster_id"], &cluster["controller"]),
        (&json!("a cluster"), &json!(3000))
    );
    assert_eq!(
        (&cluster["brokers"], &cluster["live_brokers"], &cluster["topics"]),
        (&json!(1), &json!(1), &json!(2))
    );
    let features = cluster["features"].as_array().expect("features");
    assert!(features.contains(&json!({"name": "metadata.version", "level": 30})));

    let brokers = client.get("/v1/brokers").await.json();
    let broker_json = &brokers["brokers"][0];
    assert_eq!(
        (&broker_json["id"], &broker_json["status"], &broker_json["sessionless"]),
        (&json!(1), &json!("ALIVE"), &json!(true))
    );
    let endpoint =
        json!({"name": "PLAINTEXT", "host": "h", "port": 9092, "security_protocol": "PLAINTEXT"});
    assert_eq!(
        (&broker_json["rack"], &broker_json["endpoints"]),
        (&json!("r"), &json!([endpoint]))
    );
    assert_eq!(brokers.as_object().map(|fields| fields.len()), Some(2), "{brokers}");

    let topics = client.get("/v1/topics?limit=1").await.json();
    assert_eq!((&topics["topics"][0]["name"], &topics["next"]), (&json!("a"), &json!("b.c")));
    let topics = client.get("/v1/topics?from=b.c").await.json();
    assert_eq!((&topics["topics"][0]["name"], &topics["next"]), (&json!("b.c"), &json!(null)));
    let topics = client.get("/v1/topics?q=B").await.json();
    assert_eq!(topics["topics"].as_array().map(Vec::len), Some(1), "{topics}");
    let topic = client.get("/v1/topics/b.c").await.json();
    assert_eq!((&topic["name"], &topic["partitions"]), (&json!("b.c"), &json!([])));
    assert_eq!(client.get("/v1/topics/nope").await.status, 404);
    assert_eq!(client.get("/v1/topics?limit=-1").await.status, 400);

    assert_eq!(client.get("/v1/snapshots").await.json(), json!({"snapshots": []}));
    let snapshot = client.post("/v1/snapshots", "").await.json();
    assert_eq!(
        (&snapshot["id"], &snapshot["end_offset"]),
        (&json!("00000000000000000005-0000000001"), &json!(5))
    );
    assert_eq!(client.get("/v1/snapshots/00000000000000000005-0000000001").await.status, 404);
    assert_eq!(client.get("/v1/snapshots/..%2Fetc").await.status, 404);
}

#[tokio::test]
async fn long_lists_are_paginated() {
    let (_node, client) = Node::start_with_client().await;
    let post = async |path: &str, name: &str, fields: Value| {
        let response =
            client.post(path, &json!({"name": name, "fields": fields}).to_string()).await;
        assert_eq!(response.status, 200, "{response:?}");
        response.json()
    };
    for (id, rack) in [(1, "north"), (2, "south"), (3, "north")] {
        let broker = json!({"brokerId": id, "brokerHost": "h", "brokerPort": 9092, "rackId": rack});
        post("/register_broker", "RegisterBrokerRecord", broker).await;
    }
    let brokers = async |query: &str| {
        let page = client.get(&format!("/v1/brokers?{query}")).await.json();
        let ids = page["brokers"].as_array().expect("brokers").iter();
        (
            ids.map(|broker| broker["id"].as_i64().expect("an id")).collect::<Vec<_>>(),
            page["next"].as_str().map(str::to_owned),
        )
    };
    let (first_ids, next) = brokers("q=NORTH&limit=1").await;
    assert_eq!(first_ids, [1]);
    assert_eq!(brokers(&format!("q=NORTH&limit=1&from={}", next.unwrap())).await, (vec![3], None));
    assert_eq!(brokers("q=fenced").await, (vec![], None));
    assert_eq!(client.get("/v1/brokers?limit=0").await.status, 400);

    post("/create_topic", "TopicRecord", json!({"name": "a"})).await;
    let topic = client.post("/get_topic_by_name", r#"{"topic_name": "a"}"#).await.json();
    let topic = &topic["fields"]["topicUUID"];
    for id in 0..3 {
        let partition = json!({"partitionId": id, "topicUUID": topic, "replicas": [1]});
        post("/create_partition", "PartitionRecord", partition).await;
    }
    let page = client.get("/v1/topics/a?from=1&limit=1").await.json();
    assert_eq!((&page["partitions"][0]["partition"], &page["next"]), (&json!(1), &json!(2)));
    assert_eq!((&page["partition_count"], &page["unwell_count"]), (&json!(3), &json!(0)));
    let unhealthy_page = client.get("/v1/topics/a?unhealthy=true").await.json();
    assert_eq!(
        (&unhealthy_page["partitions"], &unhealthy_page["next"]),
        (&json!([]), &json!(null))
    );
    assert_eq!(client.get("/v1/topics/a?unhealthy=yes").await.status, 400);
    let full_topic = client.get("/v1/topics/a").await.json();
    assert_eq!(full_topic["partitions"].as_array().map(Vec::len), Some(3));
    assert_eq!(full_topic["partition_count"], json!(null), "a full request returns the same");
}

#[tokio::test]
async fn readiness_fails_without_leader_while_liveness_succeeds() {
    let (node, client) = Node::start_with_client().await;
    for path in ["/healthz", "/readyz"] {
        assert_eq!(client.get(path).await.status, 200, "{path}");
    }
    node.state_sender.send_modify(|state| {
        let quorum = &mut Arc::make_mut(state).quorum;
        (quorum.leader, quorum.active) = (None, false);
    });
    let unready = client.get("/readyz").await;
    assert_eq!((unready.status, unready.header("Retry-After")), (503, Some("1")));
    assert_eq!(client.get("/healthz").await.status, 200);
    assert_eq!(client.get("/get_node_info").await.json()["leader"], json!(null));
    let refused_response = client.create_topic("x").await;
    assert_eq!(
        (refused_response.status, refused_response.header("Retry-After")),
        (503, Some("1")),
        "{refused_response:?}"
    );
}

#[tokio::test]
async fn health_problems_have_stable_names() {
    let (node, client) = Node::start_with_client().await;
    let mut healthy_report = client.get("/v1/health").await.json();
    let claims = healthy_report.as_object_mut().unwrap().remove("claims").unwrap();
    assert_eq!(claims[0], json!({"name": "active_leader", "state": "confirmed"}));
    let expected = json!({"status": "healthy", "node_id": 3000, "is_complete": true, "problems": [], "remedies": [], "steps": [], "causes": {}});
    assert_eq!(healthy_report, expected);

    let broker = json!({"name": "RegisterBrokerRecord", "fields": {"brokerId": 1}}).to_string();
    let registration = client.post("/register_broker", &broker).await.json();
    assert_eq!(client.create_topic("a").await.status, 200);
    let topic = client.post("/get_topic_by_name", r#"{"topic_name": "a"}"#).await.json();
    let partition = json!({"name": "PartitionRecord", "fields":
        {"partitionId": 0, "topicUUID": topic["fields"]["topicUUID"], "replicas": [1]}});
    assert_eq!(client.post("/create_partition", &partition.to_string()).await.status, 200);
    let fence = json!({"name": "RegistrationChangeBrokerRecord", "fields":
        {"brokerId": registration["internalUUID"], "brokerStatus": "FENCED"}});
    let fence_response = client.post("/register_broker_change", &fence.to_string()).await;
    assert_eq!(fence_response.status, 200, "{fence_response:?}");
    node.context.health.observations().host.lock().unwrap().disk_free_bytes = Some(1 << 20);
    let health = client.get("/v1/health").await.json();
    let problems = health["problems"].as_array().expect("problems");
    let summarize = |problem: &Value| {
        (problem["name"].clone(), problem["count"].clone(), problem["objects"].clone())
    };
    let expected = [
        (json!("offline_partitions"), json!(1), json!(["a-0"])),
        (json!("under_replicated_partitions"), json!(1), json!(["a-0"])),
        (json!("fenced_brokers"), json!(1), json!(["1"])),
        (json!("low_disk_space"), json!(1), json!(["3000"])),
    ];
    assert_eq!(problems.iter().map(summarize).collect::<Vec<_>>(), expected, "{health}");
    assert_eq!(
        (&health["status"], &problems[0]["severity"]),
        (&json!("critical"), &json!("critical"))
    );
}

#[tokio::test]
async fn unknown_routes_and_wrong_methods_are_reported_in_json() {
    let (_node, client) = Node::start_with_client().await;
    for (method, path, status) in [
        ("GET", "/nope", 404),
        ("POST", "/v1", 404),
        ("GET", "/register_broker", 405),
        ("DELETE", "/v1/deltas", 405),
        ("GET", "/v1/deltas?after=1&after=2", 400),
        ("GET", "/v1/topics?limit=1&limit=2", 400),
        ("GET", "/v1/topics/%FF", 400),
    ] {
        let response = client.send_and_validate(method, path, "").await;
        assert_eq!(response.status, status, "{method} {path}");
        assert!(response.json()["error"].is_string());
    }
}

#[tokio::test]
async fn cross_origin_requests_are_rejected() {
    let advertised_endpoint =
        Endpoint { name: "CONTROLLER".to_owned(), host: "node1.example".to_owned(), port: 9093 };
    let node =
        Node::with_settings(|settings| settings.advertised_listeners = vec![advertised_endpoint])
            .await;
    let address = node.address();
    let body = create_topic_body("x");
    let foreign_origin = [("Origin", "http://evil.example")];
    let response = send_raw_request(address, "POST", "/create_topic", &foreign_origin, &body).await;
    assert_eq!(response.status, 403, "{response:?}");
    let own_origin = format!("http://{address}");
    let response =
        send_raw_request(address, "POST", "/create_topic", &[("Origin", &own_origin)], &body).await;
    assert_eq!(response.status, 200, "{response:?}");

    // A site's own name may lead here: its pages are at home then. Programs are no pages.
    let port = address.port();
    for (host, status) in [
        (format!("evil.example:{port}"), 403),
        (format!("localhost:{port}"), 400),
        (format!("{}:{port}", host_name()), 400),
        // Behind a proxy.
        ("Node1.example".to_owned(), 400),
        (format!("[::1]:{port}"), 400),
    ] {
        let origin = format!("http://{host}");
        let page = [("Host", host.as_str()), ("Origin", &origin)];
        let response = send_raw_request(address, "POST", "/create_topic", &page, &body).await;
        assert_eq!(response.status, status, "{host}: {response:?}");
        assert_eq!(
            send_raw_request(address, "POST", "/create_topic", &page[..1], &body).await.status,
            400
        );
    }
    let page = [("Host", "evil.example")];
    assert_eq!(send_raw_request(address, "GET", "/v1/snapshots/x", &page, "").await.status, 403);
    assert_eq!(send_raw_request(address, "GET", "/v1/snapshots/x", &[], "").await.status, 404);
}

#[tokio::test]
async fn console_assets_are_cacheable() {
    let node = Node::start().await;
    let get = async |path: &str, headers: &[(&str, &str)]| {
        send_raw_request(node.address(), "GET", path, headers, "").await
    };
    let page = get("/", &[]).await;
    assert_eq!(page.header("cache-control"), Some("no-cache"));
    let if_none_match = [("If-None-Match", page.header("etag").expect("a tag"))];
    assert_eq!(get("/", &if_none_match).await.status, 304);
    let script =
        page.body.split('"').find(|part| part.starts_with("console/main.js")).expect("a link");
    assert!(!page.body.contains("=\"/"), "an absolute URL fails under a path prefix");
    let script = &format!("/{script}");
    let plain_response = get(script, &[("Accept-Encoding", "gzip, deflate;q=0")]).await;
    assert_eq!(plain_response.header("cache-control"), Some("max-age=31536000, immutable"));
    assert_eq!(plain_response.header("content-encoding"), None);
    let compressed_response = get(script, &[("Accept-Encoding", "gzip, deflate, br")]).await;
    assert_eq!(compressed_response.header("content-encoding"), Some("deflate"));
    let other_release_script = get("/console/main.js?0123", &[]).await;
    assert_eq!(other_release_script.header("cache-control"), Some("no-cache"));
}

/// A page whose site's name was made to lead here asks without an `Origin`: its browser takes it for this node's.
#[tokio::test]
async fn browser_request_with_unknown_host_is_rejected() {
    let (node, client) = Node::start_with_client().await;
    let mut paths = vec!["/".to_owned(), "/console/main.js".to_owned()];
    paths.extend(client.read_routes());
    assert!(paths.len() > 20, "{paths:?}");
    for path in paths {
        let page = [("Host", "a-page.example:5012"), ("Accept-Language", "de")];
        let refused_response = send_raw_request(node.address(), "GET", &path, &page, "").await;
        assert_eq!(refused_response.status, 403, "{path}: {refused_response:?}");
        assert!(
            refused_response.body.contains("is not a known name of this node"),
            "{refused_response:?}"
        );
    }
    // Prometheus calls it by the name of a service, and people in a browser by localhost.
    let scrape = [("Host", "kafka-yakt.data.svc:5012"), ("User-Agent", "Prometheus/3.5.0")];
    assert_eq!(send_raw_request(node.address(), "GET", "/metrics", &scrape, "").await.status, 200);
    let browser = [("Host", "localhost:5012"), ("Accept-Language", "de")];
    assert_eq!(send_raw_request(node.address(), "GET", "/v1/acls", &browser, "").await.status, 200);
}

/// The document has all routes: one that may write either knows the parameter or refuses it.
#[tokio::test]
async fn dry_run_changes_nothing_on_any_route() {
    let (node, client) = Node::start_with_client().await;
    let end = || node.state_sender.borrow().image.end_offset();
    let mut refused_count = 0;
    for (method, path, body) in client.write_routes() {
        let end_before = end();
        let path = path + "?dry_run=true";
        let response = send_raw_request(node.address(), &method, &path, &[], &body).await;
        assert_eq!(end(), end_before, "{method} {path}: {response:?}");
        match response.status {
            400 if response.body.contains("has no dry run") => refused_count += 1,
            _ => assert!(
                [
                    "/v1/snapshots",
                    "/v1/plan",
                    "/v1/moves",
                    "/v1/brokers/",
                    "/v1/rebalance",
                    "/v1/replication-factor",
                    "/v1/elect",
                    "/v1/policy",
                    "/v1/topics/"
                ]
                .iter()
                .any(|prefix| path.starts_with(prefix))
                    || ["/get_", "/broker_mgmt", "/client_mgmt"]
                        .iter()
                        .any(|prefix| path.starts_with(prefix)),
                "{method} {path}: {response:?}"
            ),
        }
    }
    assert_eq!(refused_count, 12, "/v1/topics, and the original writes in each spelling");
    assert_eq!(client.post("/create_topic?dryRun=true", &create_topic_body("x")).await.status, 400);
    assert_eq!(
        client.post("/create_topic?dry_run=false&_=1", &create_topic_body("x")).await.status,
        200
    );
    assert_eq!(client.get("/v1/snapshots?at=-2h").await.status, 400, "it has no past");
}

#[tokio::test]
async fn snapshot_download_reports_its_end_offset() {
    let node = Node::start().await;
    let folder = tempfile::tempdir().expect("a folder");
    let id = SnapshotId { end_offset: 5, epoch: 1 };
    let head = SnapshotHeader { last_contained_log_time: 1_234, ..SnapshotHeader::default() };
    let result = snapshot_file::write(&folder.path().join(id.file_name()), id, &head, 30, []);
    result.expect("it is written");
    let snapshot = Arc::new(Snapshot::open(folder.path(), id).expect("it is there"));
    node.state_sender
        .send_modify(|state| Arc::make_mut(state).snapshots = Arc::new(vec![snapshot]));
    // It may have been replaced since the client read the list.
    drop(folder);
    let path = format!("/v1/snapshots/{id}");
    let response = send_raw_request(node.address(), "GET", &path, &[], "").await;
    assert_eq!((response.status, response.metadata_offset()), (200, 5));
    assert_eq!(response.header("YAKt-Time"), Some("1234"));
    assert!(
        send_raw_request(node.address(), "GET", "/healthz", &[], "").await.metadata_offset() > 5
    );
}

#[tokio::test]
async fn voter_with_new_directory_id_is_unready() {
    let node = Node::with_settings(|config| {
        config.controller_quorum_voters = vec![(config.node_id, "h".to_owned(), 1)]
    })
    .await;
    let client = Client::connect(node.address()).await;
    for (directory_id, status) in
        [(Uuid::from_u128(99), 503), (node.context.settings.identity.directory_id, 200)]
    {
        node.state_sender.send_modify(|state| {
            Arc::make_mut(&mut Arc::make_mut(state).quorum.voters)[0].directory_id = directory_id;
        });
        let response = client.get("/readyz").await;
        assert_eq!(response.status, status, "{response:?}");
        assert_eq!(response.body.contains("not a voter"), status == 503);
    }
}

#[tokio::test]
async fn diverged_broker_makes_quorum_unready() {
    let (node, client) = Node::start_with_client().await;
    assert_eq!(client.get("/readyz").await.status, 200);
    let (broker, directory_id) = (BrokerId(1), Uuid::from_u128(1));
    let diverged_broker = DivergedBroker {
        broker,
        directory_id,
        end_offset: 99,
        last_epoch: 1,
        divergence_offset: 9,
    };
    let diverged_brokers = node.context.feed.observers().diverged_brokers();
    assert!(diverged_brokers.add(diverged_broker));
    let unready = client.get("/readyz").await;
    assert_eq!(unready.status, 503);
    assert!(unready.body.contains("offset 99"), "{unready:?}");
    assert!(unready.body.contains("yakt let-go"), "the next step is named: {unready:?}");
    assert_eq!(client.get("/healthz").await.status, 200);
    diverged_brokers.allow_registration((broker, directory_id));
    assert_eq!(client.get("/readyz").await.status, 200);
}

#[tokio::test]
async fn lists_support_search_paging_and_csv() {
    let node = Node::with_settings(|config| *config = settings_from_lines(AUTHORIZED)).await;
    let client = Client::as_operator(&node.http).await;
    for name in ["b", "=a"] {
        set_password(&node, name, "p").await;
        allow_operation(&node, name, AclOperation::Describe, None).await;
    }
    let first_page = client.get("/v1/users?limit=1").await.json();
    assert_eq!(
        (first_page["users"].as_array().map(Vec::len), first_page["next"].is_string()),
        (Some(1), true)
    );
    let users = client.get("/v1/users?q=%3DA").await.json();
    assert_eq!((&users["users"][0]["user"], &users["next"]), (&json!("=a"), &json!(null)));
    let acls = client.get("/v1/acls?q=user:b").await.json();
    assert_eq!(acls["acls"].as_array().map(Vec::len), Some(1), "{acls}");
    assert_eq!(acls["acls"][0]["permission"], "ALLOW");
    for bad_path in ["/v1/acls?limit=0", "/v1/users?from=x", "/v1/topics?format=xls"] {
        assert_eq!(client.get(bad_path).await.status, 400, "{bad_path}");
    }

    let token = format!("Bearer {}", node.http.operator_token());
    let get = async |path: &str, headers: &[(&str, &str)]| {
        let headers = [headers, &[("Authorization", &token)]].concat();
        send_raw_request(node.address(), "GET", path, &headers, "").await
    };
    let csv = get("/v1/acls?format=csv&limit=1", &[]).await;
    assert!(csv.header("content-type").is_some_and(|value| value.starts_with("text/csv")));
    assert_eq!((csv.header("YAKt-Next").is_some(), csv.body.lines().count()), (true, 2));
    let csv = get("/v1/audit?order=asc&action=credential", &[("Accept", "text/csv")]).await;
    assert!(csv.body.starts_with("time,offset,principal,"), "{csv:?}");
    assert!(csv.body.contains(",'=a has a new SCRAM"), "no formula: {csv:?}");
    assert_eq!(csv.header("Vary"), Some("accept"), "caches keep both forms apart");
    let document = get("/openapi.json", &[]).await.json();
    let content = &document["paths"]["/v1/audit"]["get"]["responses"]["200"]["content"];
    assert!(content["text/csv"].is_object() && content["application/json"].is_object());
}

/// Generated clients send none, and servers between may drop it.
#[tokio::test]
async fn delete_needs_no_body() {
    let (_node, client) = Node::start_with_client().await;
    let broker = json!({"name": "RegisterBrokerRecord", "fields": {"brokerId": 1}}).to_string();
    let id = client.post("/register_broker", &broker).await.json()["internalUUID"].clone();
    let path = format!("/unregister_broker?brokerId={}", id.as_str().expect("an id"));
    assert_eq!(client.delete(&path, "").await.status, 200);
    let missing_body_response = client.delete("/unregister_broker?x=1", "").await;
    assert!(
        missing_body_response.status == 400
            && missing_body_response.body.contains("brokerId is missing"),
        "{missing_body_response:?}"
    );
}
