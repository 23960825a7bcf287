//! An HTTP client that checks that every response matches `/openapi.json`.

use std::net::SocketAddr;

use serde_json::{Value, json};
use testkit::http;
pub(super) use testkit::http::{HttpResponse, TIMEOUT};
use yakt::internals::http::HttpServer;

use super::schema;

/// Talks to one node and knows its OpenAPI document.
pub(super) struct Client {
    address: SocketAddr,
    openapi_document: Value,
    authorization: Option<String>,
}

impl Client {
    pub(super) async fn connect(address: SocketAddr) -> Self {
        let openapi_document =
            send_raw_request(address, "GET", "/openapi.json", &[], "").await.json();
        Self { address, openapi_document, authorization: None }
    }

    /// A client with the operator's token.
    pub(super) async fn as_operator(server: &HttpServer) -> Self {
        let authorization = Some(format!("Bearer {}", server.operator_token()));
        Self { authorization, ..Self::connect(server.addresses()[0]).await }
    }

    pub(super) async fn get(&self, path: &str) -> HttpResponse {
        self.send_and_validate("GET", path, "").await
    }
    pub(super) async fn post(&self, path: &str, body: &str) -> HttpResponse {
        self.send_and_validate("POST", path, body).await
    }
    pub(super) async fn delete(&self, path: &str, body: &str) -> HttpResponse {
        self.send_and_validate("DELETE", path, body).await
    }

    /// The paths of the document that are asked by GET.
    pub(super) fn read_routes(&self) -> impl Iterator<Item = String> {
        let paths = self.openapi_document["paths"].as_object().expect("paths").iter();
        let get_paths = paths.filter(|(_, operations)| operations["get"].is_object());
        get_paths.map(|(path, _)| path.replace("{name}", "Likes").replace("{id}", "0-0"))
    }

    /// All others: method, path and the example of a body.
    pub(super) fn write_routes(&self) -> Vec<(String, String, String)> {
        let mut routes = Vec::new();
        for (path, operations) in self.openapi_document["paths"].as_object().expect("paths") {
            for (method, operation) in operations.as_object().expect("methods") {
                let body = &operation["requestBody"]["content"]["application/json"]["example"];
                if method != "get" {
                    routes.push((method.to_uppercase(), path.clone(), body.to_string()));
                }
            }
        }
        routes
    }

    /// Creates a topic by the original endpoint.
    pub(super) async fn create_topic(&self, name: &str) -> HttpResponse {
        self.post("/create_topic", &create_topic_body(name)).await
    }

    /// Asks, and checks the answer against the document.
    pub(super) async fn send_and_validate(
        &self,
        method: &str,
        path: &str,
        body: &str,
    ) -> HttpResponse {
        let headers: Vec<_> =
            self.authorization.iter().map(|it| ("Authorization", &**it)).collect();
        let response = send_raw_request(self.address, method, path, &headers, body).await;
        if response.header("Content-Type").is_none_or(|value| !value.starts_with("text/csv")) {
            schema::check_response(
                &self.openapi_document,
                method,
                path,
                response.status,
                &response.body,
            );
        }
        assert!(response.header("YAKt-Offset").is_some() && response.header("YAKt-Time").is_some());
        response
    }
}

/// What the original endpoint wants to know of a new topic.
pub(super) fn create_topic_body(name: &str) -> String {
    json!({"name": "TopicRecord", "fields": {"name": name}}).to_string()
}

/// One request on a connection of its own.
pub(super) async fn send_raw_request(
    address: SocketAddr,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> HttpResponse {
    http::send_request(&address.to_string(), method, path, headers, body).await.expect("a response")
}
