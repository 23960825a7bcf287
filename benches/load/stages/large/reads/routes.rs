//! Lists the HTTP reads: every GET route of the node's OpenAPI document, and the other routes that change nothing.

use anyhow::{Context, Result};
use testkit::http;

use super::{NamedRead, Read};
use crate::results::Results;
use crate::stages::large::LargeCluster;
use crate::stages::topics;

/// The queries of a GET route. One that is not listed is requested without a query.
#[rustfmt::skip]
const QUERIES: &[(&str, &[&str])] = &[
    ("/v1/audit", &["", "?topic={name}", "?q=no-such-text", "?order=asc&from={middle}&limit=100"]),
    ("/v1/deltas", &["", "?after={middle}&limit=100", "?after={end}", "?after=0&kinds=broker"]),
    ("/v1/diff", &["?from={middle}&limit=100", "?from={end}"]),
    ("/v1/moves/plan", &["", "?decommission=1"]),
    ("/v1/partitions", &[
        "?limit=100", "?limit=100&broker=1", "?limit=100&topic={name}", "?limit=100&state=offline", "?limit=100&counts=true",
    ]),
    ("/v1/topics", &[
        "", "?limit=100", "?limit=100&q=no-such-text", "?limit=100&state=offline", "?limit=100&sort=partitions",
        "?limit=100&sort=state",
    ]),
];

/// The POST requests that change nothing: route, query and body.
#[rustfmt::skip]
const POST_READS: &[(&str, &str, &str)] = &[
    ("/broker_mgmt", "", r#"{"offset": 0}"#),
    ("/broker_mgmt", "", r#"{"offset": {end}}"#),
    ("/client_mgmt", "", r#"{"offset": 0}"#),
    ("/client_mgmt", "", r#"{"offset": {end}}"#),
    ("/get_broker_by_id", "", r#"{"internalUUID": "{incarnation}"}"#),
    ("/get_topic_by_name", "", r#"{"topic_name": "{name}"}"#),
    ("/v1/plan", "", r#"{"api": "DeleteTopics", "request": {"topics": [{"name": "{name}"}]}}"#),
    ("/v1/brokers/{id}/demote", "?dry_run=true", ""),
    ("/v1/replication-factor", "?dry_run=true&factor=4&topics={name}", ""),
];

pub(super) async fn list_route_reads(
    node: &LargeCluster<'_>,
    results: &mut Results,
) -> Result<Vec<NamedRead>> {
    let values = placeholder_values(node).await?;
    let fill = |template: &str| {
        let fill_one = |text: String, (name, value): &(&str, String)| text.replace(name, value);
        values.iter().fold(template.to_owned(), fill_one)
    };
    let document = http::http_get(&node.http_address, "/openapi.json").await?.json();
    let mut reads = Vec::new();
    let mut write_routes = Vec::new();
    for (route, operations) in document["paths"].as_object().context("OpenAPI has no paths")? {
        if route == "/v1/watch" {
            reads.push((format!("GET {route}"), Read::Watch));
        } else if operations.get("get").is_some() {
            let queries = QUERIES.iter().find(|(listed_route, _)| listed_route == route);
            for query in queries.map_or(&[""][..], |(_, queries)| queries) {
                let path = fill(&format!("{route}{query}"));
                let read = Read::Http { method: "GET", path, body: String::new() };
                reads.push((format!("GET {route}{query}"), read));
            }
        } else if !POST_READS.iter().any(|(listed_route, ..)| listed_route == route) {
            write_routes.push(format!("`{route}`"));
        }
    }
    for (route, query, body) in POST_READS {
        let path = fill(&format!("{route}{query}"));
        let name = format!("POST {route}{query} {body}").trim_end().to_owned();
        reads.push((name, Read::Http { method: "POST", path, body: fill(body) }));
    }
    results
        .add_remark(format!("Routes that are not measured as reads: {}.", write_routes.join(", ")));
    Ok(reads)
}

/// The texts that replace placeholders, in the order in which they are replaced. `{end}` stays until the read begins.
async fn placeholder_values(node: &LargeCluster<'_>) -> Result<Vec<(&'static str, String)>> {
    let address = &node.http_address;
    let end_offset = node.end_offset().await?;
    let brokers = http::http_get(address, "/v1/brokers?limit=1").await?.json();
    let incarnation = brokers["brokers"][0]["incarnation_id"].as_str().context("no broker")?;
    let controller = http::http_get(address, "/v1/quorum").await?.json()["leader"].to_string();
    let snapshot = http::send_request(address, "POST", "/v1/snapshots", &[], "").await?;
    let snapshot_id = snapshot.json()["id"].as_str().map(str::to_owned);
    let snapshot_id = snapshot_id.with_context(|| format!("no snapshot: {}", snapshot.body))?;
    Ok(vec![
        ("/snapshots/{id}", format!("/snapshots/{snapshot_id}")),
        ("/controllers/{id}", format!("/controllers/{controller}")),
        ("{id}", "1".to_owned()),
        ("{name}", topics::topic_name(0, 0)),
        ("{incarnation}", incarnation.to_owned()),
        ("{middle}", (end_offset / 2).to_string()),
    ])
}
