//! Pages that begin at a row number: each such route says how to get every row once, and its advice works.

use serde_json::{Value, json};

use super::client::Client;
use super::node::Node;
use super::original::{post_expecting_status, record_body};
use super::users_fixture::{AUTHORIZED, settings_from_lines};
use crate::requests::{self, ALLOW, READ, TOPIC};

/// The route, the parameter with the row number, and the field with the rows.
const LISTS: [(&str, &str, &str); 8] = [
    ("/v1/acls", "from", "acls"),
    ("/v1/brokers", "from", "brokers"),
    ("/v1/diff", "skip", "changes"),
    ("/v1/partitions", "from", "partitions"),
    ("/v1/policy", "skip", "violations"),
    ("/v1/quotas", "from", "quotas"),
    ("/v1/topics", "skip", "topics"),
    ("/v1/users", "from", "users"),
];

/// Adds a row to each list. Rows with lower numbers come first, except for ACLs, which are ordered by random ids.
async fn add_rows(node: &Node, client: &Client, number: i32) {
    let name = format!("row{number}");
    let broker = record_body("RegisterBrokerRecord", json!({"brokerId": number}));
    post_expecting_status(client, "/register_broker", broker, 200).await;
    post_expecting_status(client, "/v1/topics", json!({"name": name}), 200).await;
    node.submit_write(requests::create_acl_request((TOPIC, &name), "User:a", READ, ALLOW), 3).await;
    node.submit_write(requests::set_quota_request(Some(&name), "producer_byte_rate", 1.0), 1).await;
    node.submit_write(requests::set_password_request(&name, b"salt", &[0; 32]), 0).await;
}

#[tokio::test]
async fn every_route_with_row_numbers_gives_the_advice() {
    let (_node, client) = Node::start_with_client().await;
    let document = client.get("/openapi.json").await.json();
    let mut routes = Vec::new();
    for (path, operations) in document["paths"].as_object().unwrap() {
        for parameter in operations["get"]["parameters"].as_array().into_iter().flatten() {
            let (name, schema) = (parameter["name"].as_str().unwrap(), &parameter["schema"]);
            // Other values of `from` are names, times, and ids of partitions.
            if ["from", "skip"].contains(&name) && schema["minimum"] == 0 {
                let advice = match path.as_str() {
                    "/v1/diff" => "offsets of the first response as from and to",
                    _ => "YAKt-Offset of the first page as at",
                };
                assert!(parameter["description"].as_str().unwrap().contains(advice), "{path}");
                routes.push((path.as_str(), name));
            }
        }
    }
    routes.sort_unstable();
    assert_eq!(routes, LISTS.map(|(path, name, _)| (path, name)));
}

#[tokio::test]
async fn pages_at_the_first_offset_have_each_row_once() {
    let node = Node::with_settings(|config| *config = settings_from_lines(AUTHORIZED)).await;
    let client = Client::as_operator(&node.http).await;
    let rules = "all.partitions=2..\nall.mode=warn";
    assert_eq!(client.send_and_validate("PUT", "/v1/policy", rules).await.status, 200);
    for number in 2..7 {
        add_rows(&node, &client, number).await;
    }
    let get = async |path: &str, field: &str, query: &str| {
        let first_state = if path == "/v1/diff" { "from=0&" } else { "" };
        let response = client.get(&format!("{path}?{first_state}{query}")).await;
        assert_eq!(response.status, 200, "{path}?{query}: {response:?}");
        let page = response.json();
        let state = match path {
            "/v1/diff" => format!("to={}", page["to"]["offset"]),
            _ => format!("at={}", response.metadata_offset()),
        };
        (page[field].as_array().unwrap().clone(), page["next"].clone(), state)
    };
    let mut first_pages = Vec::new();
    for (path, _, field) in LISTS {
        first_pages.push((get(path, field, "").await.0, get(path, field, "limit=2").await));
    }

    // All ACLs go, and the other lists get a new first row.
    node.submit_write(requests::delete_all_acls_request(), 3).await;
    add_rows(&node, &client, 1).await;

    for ((path, parameter, field), (expected_rows, first_page)) in
        LISTS.into_iter().zip(first_pages)
    {
        let read_further_pages = async |state: &str| {
            let (mut rows, mut next, _) = first_page.clone();
            loop {
                let start = if parameter == "from" { next } else { json!(rows.len()) };
                if start == Value::Null {
                    return rows;
                }
                let page;
                (page, next, _) =
                    get(path, field, &format!("limit=2&{parameter}={start}&{state}")).await;
                if page.is_empty() {
                    return rows;
                }
                rows.extend(page);
            }
        };
        assert_eq!(read_further_pages(&first_page.2).await, expected_rows, "{path}");
        assert_ne!(read_further_pages("").await, expected_rows, "{path} has changed");
    }
}
