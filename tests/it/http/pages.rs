//! Pages of lists: a row that does not change is on exactly one page, whatever happens to the others.

use serde_json::{Value, json};

use super::client::Client;
use super::node::{Node, start_server};
use super::original::{post_expecting_status, record_body};
use super::users_fixture::{AUTHORIZED, settings_from_lines};
use crate::requests::{self, ALLOW, READ, TOPIC};

/// Each list with its filters, and the field with the rows. The orders of topics are taken from the OpenAPI document.
const LISTS: [(&str, &str); 11] = [
    ("/v1/acls?", "acls"),
    ("/v1/acls?principal=User:a&", "acls"),
    ("/v1/brokers?", "brokers"),
    ("/v1/partitions?", "partitions"),
    ("/v1/partitions?state=no_spare_replica&", "partitions"),
    ("/v1/policy?", "protected"),
    ("/v1/policy?", "violations"),
    ("/v1/quotas?", "quotas"),
    ("/v1/topics?q=row&", "topics"),
    ("/v1/users?", "users"),
    ("/v1/users?q=row&", "users"),
];

struct Lists {
    node: Node,
    client: Client,
}

impl Lists {
    /// The rows have the even numbers from 50 to 62.
    async fn start() -> Self {
        let node = Node::with_settings(|config| *config = settings_from_lines(AUTHORIZED)).await;
        let lists = Self { client: Client::as_operator(&node.http).await, node };
        let rules = "all.partitions=4..\nall.replication.factor=2..\nall.mode=warn";
        assert_eq!(lists.client.send_and_validate("PUT", "/v1/policy", rules).await.status, 200);
        for number in (50..=62).step_by(2) {
            lists.add_rows(number).await;
            let path = format!("/v1/topics/row{number}/protection");
            assert_eq!(lists.client.send_and_validate("PUT", &path, "").await.status, 200);
        }
        lists
    }

    /// Adds a row to each list.
    async fn add_rows(&self, number: i32) {
        let (Self { node, client }, name) = (self, format!("row{number}"));
        let broker = record_body("RegisterBrokerRecord", json!({"brokerId": number}));
        post_expecting_status(client, "/register_broker", broker, 200).await;
        let topic = json!({"name": name, "partitions": number % 3 + 1, "replication_factor": 1, "config": {"retention.ms": number % 5 + 1}});
        post_expecting_status(client, "/v1/topics", topic, 200).await;
        node.submit_write(requests::create_acl_request((TOPIC, &name), "User:a", READ, ALLOW), 3)
            .await;
        node.submit_write(requests::set_quota_request(Some(&name), "producer_byte_rate", 1.0), 1)
            .await;
        node.submit_write(requests::set_password_request(&name, b"salt", &[0; 32]), 0).await;
    }

    async fn all(&self) -> Vec<(String, &'static str)> {
        let document = self.client.get("/openapi.json").await.json();
        let parameters = document["paths"]["/v1/topics"]["get"]["parameters"].as_array().unwrap();
        let sort = parameters.iter().find(|parameter| parameter["name"] == "sort").unwrap();
        let orders = sort["schema"]["enum"].as_array().unwrap().iter().flat_map(|name| {
            ["asc", "desc"].map(|order| {
                (format!("/v1/topics?sort={}&order={order}&", name.as_str().unwrap()), "topics")
            })
        });
        LISTS.map(|(path, field)| (path.to_owned(), field)).into_iter().chain(orders).collect()
    }
}

/// What identifies each row, and `next`.
async fn read_page(client: &Client, path: &str, field: &str) -> (Vec<Value>, Option<String>) {
    let response = client.get(path).await;
    assert_eq!(response.status, 200, "{path}: {response:?}");
    let page = response.json();
    let key = |row: &Value| {
        json!(
            ["id", "name", "topic", "partition", "rule", "field", "entity", "resource_name"]
                .map(|name| &row[name])
        )
    };
    let next = page
        .get("next")
        .filter(|next| !next.is_null())
        .map(|next| next.as_str().unwrap().to_owned());
    (page[field].as_array().unwrap().iter().map(key).collect(), next)
}

#[tokio::test]
async fn unchanged_rows_are_on_one_page_while_others_come_and_go() {
    let lists = Lists::start().await;
    // It shares nothing with the first listener but the metadata.
    let second_server = start_server(lists.node.context.clone()).await;
    let clients = [&lists.client, &Client::as_operator(&second_server).await];
    let mut readers = Vec::new();
    for (path, field) in lists.all().await {
        let (expected, _) = read_page(&lists.client, &path, field).await;
        assert!(expected.len() >= 7, "{path}: {expected:?}");
        readers.push((path, field, expected, Vec::new(), Some(String::new())));
    }
    let mut new_numbers = [11, 57, 13, 53, 99, 51].into_iter();
    let mut last_number = None;
    for client in clients.iter().cycle() {
        for (path, field, _, rows, next) in &mut readers {
            if let Some(from) = next.take() {
                let page;
                (page, *next) =
                    read_page(client, &format!("{path}limit=2&from={from}"), field).await;
                rows.extend(page);
            }
        }
        if readers.iter().all(|(.., next)| next.is_none()) {
            break;
        }
        if let Some(number) = last_number.take() {
            lists
                .node
                .submit_write(requests::delete_topic_request(&format!("row{number}")), 6)
                .await;
        } else if let Some(number) = new_numbers.next() {
            lists.add_rows(number).await;
            last_number = Some(number);
        }
    }
    for (path, _, expected, mut rows, _) in readers {
        rows.retain(|row| expected.contains(row));
        assert_eq!(rows, expected, "{path}");
    }
}

#[tokio::test]
async fn page_begins_after_its_deleted_first_row() {
    let lists = Lists::start().await;
    lists.add_rows(55).await;
    let path = "/v1/topics?order=desc&limit=4";
    let (_, next) = read_page(&lists.client, path, "topics").await;
    lists.node.submit_write(requests::delete_topic_request("row55"), 6).await;
    let page = lists.client.get(&format!("{path}&from={}", next.unwrap())).await.json();
    let names: Vec<_> =
        page["topics"].as_array().unwrap().iter().map(|topic| &topic["name"]).collect();
    assert_eq!(names, ["row54", "row52", "row50"]);
}

#[tokio::test]
async fn next_is_null_on_the_last_page() {
    let lists = Lists::start().await;
    for path in LISTS.map(|(path, _)| path).into_iter().chain(["/v1/topics/row50?limit=9"]) {
        assert_eq!(lists.client.get(path).await.json().get("next"), Some(&Value::Null), "{path}");
    }
}

#[tokio::test]
async fn page_can_begin_at_a_topic_whose_name_is_a_cursor() {
    let lists = Lists::start().await;
    let (_, name) = read_page(&lists.client, "/v1/topics?sort=partitions&limit=1", "topics").await;
    let name = name.unwrap();
    for name in ["A", &name] {
        lists.node.submit_write(requests::create_topic_request(name, 1, 1), 7).await;
    }
    let (_, next) = read_page(&lists.client, "/v1/topics?limit=1", "topics").await;
    let page = lists.client.get(&format!("/v1/topics?from={}", next.unwrap())).await.json();
    assert_eq!(page["topics"][0]["name"], name);
}

#[tokio::test]
async fn row_numbers_need_a_fixed_state() {
    let lists = Lists::start().await;
    let offset = lists.client.get("/v1/cluster").await.metadata_offset();
    lists.add_rows(11).await;
    let (_, next) = read_page(&lists.client, "/v1/topics?sort=partitions&limit=1", "topics").await;
    for path in [
        "/v1/topics?skip=2",
        "/v1/topics?skip=2&at=now",
        "/v1/policy?skip=2",
        "/v1/diff?from=0&skip=2",
        "/v1/partitions?from=2",
        "/v1/users?from=2",
        &format!("/v1/topics?sort=retention&from={}", next.as_ref().unwrap()),
        &format!("/v1/topics?from={}", next.unwrap()),
    ] {
        assert_eq!(lists.client.get(path).await.status, 400, "{path}");
    }
    let page = lists.client.get(&format!("/v1/topics?skip=2&at={offset}")).await.json();
    assert_eq!(page["topics"][0]["name"], "row54");
    assert_eq!(lists.client.get(&format!("/v1/diff?from=0&to={offset}&skip=2")).await.status, 200);
}

#[tokio::test]
async fn csv_without_a_limit_has_all_rows() {
    let lists = Lists::start().await;
    for name in ["large1", "large2", "large3"] {
        lists.node.submit_write(requests::create_topic_request(name, 7_000, 1), 7).await;
    }
    let total = lists.client.get("/v1/partitions?limit=1").await.json()["total"].as_u64().unwrap();
    let file = lists.client.get("/v1/partitions?format=csv").await;
    let rows: std::collections::BTreeSet<_> = file.body.lines().skip(1).collect();
    assert!(total > 21_000);
    assert_eq!((rows.len(), file.body.lines().count() - 1), (total as usize, total as usize));
    assert_eq!(file.header("YAKt-Next"), None);

    let page = lists.client.get("/v1/partitions?format=csv&limit=3").await;
    let path =
        format!("/v1/partitions?format=csv&limit=1&from={}", page.header("YAKt-Next").unwrap());
    assert_eq!(lists.client.get(&path).await.body.lines().nth(1), file.body.lines().nth(4));
}
