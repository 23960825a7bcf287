//! A request with a mistake is refused, and the error says what was probably meant.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::client::send_raw_request;
use super::node::Node;

#[tokio::test]
async fn unknown_parameter_or_value_is_refused_with_the_nearest_name() {
    let (_node, client) = Node::start_with_client().await;
    for (path, nearest) in [
        ("/v1/partitions?stat=offline", "state"),
        ("/v1/partitions?state=under-replicated", "under_replicated"),
        ("/v1/topics?Limit=1", "limit"),
        ("/v1/topics?config=retension.ms", "retention.ms"),
        ("/v1/acls?principle=User:a", "principal"),
        ("/v1/audit?action=topic.create,topic.delte", "topic.delete"),
        ("/v1/audit?by=peoples", "people"),
        ("/v1/deltas?kinds=topics", "topic"),
        ("/v1/cluster?consistant=false", "consistent"),
    ] {
        let response = client.get(path).await;
        let names_it = response.body.contains(&format!("The nearest name is {nearest}."));
        assert!(response.status == 400 && names_it, "{path}: {response:?}");
    }
    for path in
        ["/v1/cluster?consistent=never", "/v1/watch?cursors=true", "/v1/audit?principal=alice"]
    {
        assert_eq!(client.get(path).await.status, 400, "{path}");
    }
    for path in client.read_routes().filter(|path| path.starts_with("/v1/")) {
        let response = client.get(&format!("{path}?colour=red")).await;
        assert!(response.status == 400 && response.body.contains("colour"), "{path}: {response:?}");
    }
    let response = client.get("/v1/topics?_=1700000000").await;
    assert_eq!((response.status, response.header("YAKt-Warning")), (200, None));
}

#[tokio::test]
async fn write_that_only_kafka_offers_is_named() {
    let (node, _client) = Node::start_with_client().await;
    for (method, path, request) in [
        ("DELETE", "/v1/topics/a", "DeleteTopics"),
        ("PUT", "/v1/topics/a/configs", "IncrementalAlterConfigs"),
        ("POST", "/v1/acls", "CreateAcls"),
        ("POST", "/v1/quotas", "AlterClientQuotas"),
    ] {
        let response = send_raw_request(node.address(), method, path, &[], "").await;
        assert!(response.status == 405 && response.body.contains(request), "{response:?}");
    }
}

#[tokio::test]
async fn dry_run_in_the_body_of_an_original_route_is_refused() {
    let (_node, client) = Node::start_with_client().await;
    for (in_envelope, in_record, status) in [
        (r#""dry_run": true,"#, "", 400),
        (r#""validateOnly": "yes","#, "", 400),
        ("", r#""Dry-Run": 1,"#, 400),
        (r#""dry_run": false,"#, "", 200),
    ] {
        let body = format!(
            r#"{{{in_envelope} "name": "TopicRecord", "fields": {{{in_record} "name": "a"}}}}"#
        );
        assert_eq!(client.post("/create_topic", &body).await.status, status, "{body}");
        assert_eq!(client.get("/v1/topics/a").await.status == 200, status == 200, "{body}");
    }
    let body = r#"{"brokerId": 1, "dry_run": true}"#;
    let response = client.send_and_validate("DELETE", "/unregister_broker", body).await;
    assert!(response.status == 400 && response.body.contains("has no dry run"), "{response:?}");
}

#[tokio::test]
async fn page_of_another_site_cannot_tell_whether_a_topic_exists() {
    let (node, client) = Node::start_with_client().await;
    client.create_topic("payroll").await;
    for path in ["/v1/topics/payroll", "/v1/topics/absent"] {
        let site = [("Sec-Fetch-Site", "cross-site")];
        assert_eq!(send_raw_request(node.address(), "GET", path, &site, "").await.status, 403);
        // A browser does not send that header to other addresses without TLS.
        let response = send_raw_request(node.address(), "GET", path, &[], "").await;
        let policies =
            ["Cross-Origin-Resource-Policy", "X-Frame-Options"].map(|it| response.header(it));
        assert_eq!(policies, [Some("same-origin"), Some("DENY")], "{path}");
    }
}

#[tokio::test]
async fn refusal_before_the_body_says_that_the_connection_ends() {
    let (node, _client) = Node::start_with_client().await;
    let body = vec![b' '; 300_000];
    for request_line in ["POST /v1/acls", "POST /v1/topics?colour=red", "POST /nowhere"] {
        let mut stream = TcpStream::connect(node.address()).await.unwrap();
        let head = format!(
            "{request_line} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {}\r\n\r\n",
            body.len()
        );
        stream.write_all(head.as_bytes()).await.unwrap();
        stream.write_all(&body).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        assert!(
            response.starts_with("HTTP/1.1 4") && response.contains("\r\nconnection: close\r\n"),
            "{response}"
        );
    }
}
