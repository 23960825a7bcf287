//! Every route of a secured node is sent without credentials, and as a user without rights. None may reveal or change
//! anything. The routes come from `/openapi.json`, so a new one is included.

use serde_json::{Value, json};
use testkit::http::{HttpResponse, send_request};
use testkit::node::{CLUSTER, Node};

use crate::binary::{start_standalone, temp_directory};
use crate::http::users_fixture::{AUTHORIZED, basic_auth};

const OPEN_ROUTES: [&str; 4] = ["/healthz", "/readyz", "/metrics", "/openapi.json"];
/// The topic of the examples in the document, and the host of a broker.
const NAMES: [&str; 2] = ["Likes", "broker.example"];

/// A user without rights gets these routes, but with nothing in them except the broker that Metadata shows to every user.
fn is_empty_list(route: &str, body: &Value) -> bool {
    match route {
        "GET /v1/topics" => body["topics"] == json!([]),
        "GET /v1/partitions" => body["partitions"] == json!([]),
        "GET /v1/deltas" => body["changes"][0]["kind"] == "broker" && body["changes"][1].is_null(),
        "POST /broker_mgmt" | "POST /client_mgmt" => {
            body.as_object().is_some_and(|it| it.keys().eq(["RegisterBrokerRecord:1"]))
        }
        "GET /v1/login" | "GET /v1/time" => true,
        "POST /v1/plan" => {
            body["changes"] == json!([])
                && body["answer"]["results"][0]["error"] == "TOPIC_AUTHORIZATION_FAILED"
        }
        _ => false,
    }
}

async fn send_to_all_routes(
    node: &Node,
    authorization: Option<&str>,
) -> Vec<(String, HttpResponse)> {
    let headers: Vec<_> = authorization.iter().map(|value| ("Authorization", *value)).collect();
    let snapshot =
        node.get_json("/v1/snapshots")["snapshots"][0]["id"].as_str().unwrap().to_owned();
    let mut responses = Vec::new();
    for (path, operations) in node.get_json("/openapi.json")["paths"].as_object().unwrap() {
        for (method, operation) in operations.as_object().unwrap() {
            let body = &operation["requestBody"]["content"]["application/json"]["example"];
            let body = match body {
                _ if path.ends_with("_mgmt") => r#"{"offset": 0}"#.to_owned(),
                Value::Null => String::new(),
                body => body.to_string(),
            };
            let id = if path.starts_with("/v1/snapshots") { &snapshot } else { "1" };
            let url = path.replace("{name}", NAMES[0]).replace("{id}", id);
            let method = method.to_uppercase();
            let response = send_request(node.banner_value("HTTP"), &method, &url, &headers, &body);
            responses.push((format!("{method} {path}"), response.await.unwrap()));
        }
    }
    responses
}

/// `has_rights`: whether this caller is admitted at all, and so gets empty lists.
async fn assert_closed(config: &str, callers: &[(Option<&str>, bool)]) {
    let directory = temp_directory();
    let node = start_standalone(directory.path(), "info", config).with_token(directory.path());
    let broker = json!({"name": "RegisterBrokerRecord", "fields":
        {"brokerId": 1, "brokerHost": NAMES[1], "brokerPort": 9092}});
    for (path, body) in [
        ("/register_broker", broker),
        ("/v1/topics", json!({"name": NAMES[0]})),
        ("/v1/snapshots", json!({})),
    ] {
        let response = node.http_request("POST", path, &body.to_string());
        assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    }
    let read_state = || {
        let history =
            node.get_json("/v1/audit?action=topic,partition,broker,config,acl,producer_ids");
        (history["entries"].clone(), node.get_json("/v1/snapshots"))
    };
    let state_before = read_state();
    for (authorization, is_admitted) in callers {
        let responses = send_to_all_routes(&node, *authorization).await;
        assert!(responses.len() > 60, "{} routes", responses.len());
        for (route, response) in responses {
            let context = format!("{route} with {authorization:?}: {response:?}");
            let is_open = OPEN_ROUTES.iter().any(|path| route == format!("GET {path}"));
            match response.status {
                200 if route == "GET /openapi.json" => {}
                200 if is_open => {
                    assert!(NAMES.iter().all(|it| !response.body.contains(it)), "{context}")
                }
                200 => {
                    assert!(*is_admitted && is_empty_list(&route, &response.json()), "{context}");
                    assert!(!response.body.contains(CLUSTER), "{context}");
                }
                401 if authorization.is_none() && !is_open => {
                    assert!(response.body.contains("yakt token"), "{context}");
                    assert!(response.header("WWW-Authenticate").is_some(), "{context}");
                }
                403 if authorization.is_some() && !is_open => {
                    let parts = ["User:nobody may not", "an ACL that allows", "super.users"];
                    assert!(parts.iter().all(|part| response.body.contains(part)), "{context}");
                }
                _ => panic!("{context}"),
            }
        }
    }
    assert_eq!(read_state(), state_before);
}

#[tokio::test]
async fn no_route_serves_a_caller_without_credentials_or_a_user_without_rights() {
    let nobody = basic_auth("nobody", "n");
    assert_closed(AUTHORIZED, &[(None, false), (Some(&nobody), true)]).await;
}

#[tokio::test]
async fn logins_close_all_routes_whatever_the_authorizer_allows() {
    let open_authorizer = "allow.everyone.if.no.acl.found=true\nsuper.users=User:ANONYMOUS";
    for keys in ["authorizer.class.name=", open_authorizer] {
        assert_closed(&format!("{AUTHORIZED}{keys}"), &[(None, false)]).await;
    }
}

#[tokio::test]
async fn acls_apply_to_anonymous_callers_on_loopback() {
    assert_closed(AUTHORIZED.lines().next().unwrap(), &[(None, true)]).await;
}
