//! Authorization and password authentication over HTTP.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, EncodingKey};
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256};
use serde_json::{Value, json};
use tokio::time::Instant;
use yakt::internals::controller::BoxedFuture;
use yakt::internals::controller::leader_router::RemoteLeader;
use yakt::internals::http;
use yakt::internals::security::ConnectionSecurity;
use yakt::internals::system::clock::SystemClock;
use yakt_core::base::ids::NO_BROKER;
use yakt_core::base::metrics::LoginFailure;
use yakt_core::base::refusal;
use yakt_core::base::time_and_random::Clock;
use yakt_core::rules::access::authorize::AclOperation;
use yakt_core::settings::Settings;

use super::client::{self, Client, HttpResponse, send_raw_request};
use super::metrics::consume_quota;
use super::node::{NoLeader, Node, follower_context_with_settings, leader_context, start_server};
use super::users_fixture::{
    AUTHORIZED, allow_operation, basic_auth, set_password, settings_from_lines,
};

async fn send_as_user(
    node: &Node,
    credentials: (&str, &str),
    method: &str,
    path: &str,
    body: &str,
) -> HttpResponse {
    let (user, password) = credentials;
    let header = basic_auth(user, password);
    send_raw_request(node.address(), method, path, &[("Authorization", &header)], body).await
}

async fn node_with_authorizer() -> Node {
    Node::with_settings(|config| *config = settings_from_lines(AUTHORIZED)).await
}

async fn send_as_operator(node: &Node, method: &str, path: &str, body: &str) -> HttpResponse {
    let header = format!("Bearer {}", node.http.operator_token());
    send_raw_request(node.address(), method, path, &[("Authorization", &header)], body).await
}

/// `tidy::secured_routes` has the callers that are refused. `127.1` is not taken for loopback.
#[tokio::test]
async fn token_opens_every_route_on_every_listener() {
    for listener in ["http://127.0.0.1:0", "http://127.1:0"] {
        let lines = format!("{AUTHORIZED}yakt.http.listeners={listener}\n");
        let node = Node::with_settings(|config| *config = settings_from_lines(&lines)).await;
        let document =
            send_raw_request(node.address(), "GET", "/openapi.json", &[], "").await.json();
        let mut public_paths = Vec::new();
        for (path, operations) in document["paths"].as_object().expect("paths") {
            for (method, operation) in operations.as_object().expect("methods") {
                let body = &operation["requestBody"]["content"]["application/json"]["example"];
                let body = if body.is_null() { String::new() } else { body.to_string() };
                // An answer that is as it should be has no end there.
                let query = if path == "/v1/watch" { "?after=x" } else { "" };
                let url = path.replace("{name}", "Likes").replace("{id}", "0-0") + query;
                let response = send_as_operator(&node, &method.to_uppercase(), &url, &body).await;
                assert!(![401, 403].contains(&response.status), "{method} {path}: {response:?}");
                public_paths.extend(operation["description"].is_null().then_some(path.as_str()));
            }
        }
        assert_eq!(public_paths, ["/healthz", "/readyz", "/metrics", "/openapi.json"]);
    }
}

#[tokio::test]
async fn token_is_a_password_for_browsers_but_opens_nothing_to_other_sites() {
    let lines = format!("{AUTHORIZED}yakt.http.listeners=http://127.1:0\n");
    let node = Node::with_settings(|config| *config = settings_from_lines(&lines)).await;
    let token = node.http.operator_token();
    for credentials in [("any", token), ("", token), (token, "")] {
        assert_eq!(send_as_user(&node, credentials, "GET", "/v1/acls", "").await.status, 200);
    }
    // After a restart, a browser must ask again.
    let other_node = node_with_authorizer().await;
    for wrong_token in [other_node.http.operator_token(), &token[..token.len() - 1]] {
        let response = send_as_user(&node, ("any", wrong_token), "GET", "/v1/acls", "").await;
        assert!(
            response.status == 401 && response.body.contains("after each start"),
            "{response:?}"
        );
        assert_eq!(response.header("WWW-Authenticate"), Some("Basic realm=\"yakt\""));
    }
    let in_url = format!("/v1/acls?token={token}&access_token={token}");
    assert_eq!(send_raw_request(node.address(), "GET", &in_url, &[], "").await.status, 401);
    let login = basic_auth("any", token);
    let other_site = [("Authorization", &*login), ("Origin", "http://page.example")];
    let rebound = [("Authorization", &*login), ("Host", "page.example"), ("Accept-Language", "en")];
    for headers in [&other_site[..], &rebound] {
        let response = send_raw_request(node.address(), "POST", "/v1/snapshots", headers, "").await;
        assert_eq!(response.status, 403, "{response:?}");
    }
}

#[tokio::test]
async fn logins_without_an_authorizer_admit_users_on_loopback() {
    let lines = format!("{AUTHORIZED}authorizer.class.name=\n");
    let node = Node::with_settings(|config| *config = settings_from_lines(&lines)).await;
    for (credentials, path, status) in [
        (("nobody", "n"), "/v1/acls", 200),
        (("nobody", "wrong"), "/v1/acls", 401),
        (("nobody", "n"), "/v1/snapshots/0-0", 403),
        (("root", "r"), "/v1/snapshots/0-0", 404),
    ] {
        assert_eq!(
            send_as_user(&node, credentials, "GET", path, "").await.status,
            status,
            "{path}"
        );
    }
}

#[tokio::test]
async fn stored_password_needs_an_enabled_mechanism() {
    let own_key = "listener.name.https.sasl.enabled.mechanisms";
    for (lines, status) in [
        (format!("{own_key}="), 401),
        (format!("{own_key}=SCRAM-SHA-512"), 401),
        (format!("{own_key}=SCRAM-SHA-256"), 200),
        (format!("{own_key}=\nsasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256"), 200),
    ] {
        let settings = settings_from_lines(&format!("{AUTHORIZED}{lines}"));
        let node = Node::with_settings(|config| *config = settings).await;
        set_password(&node, "root", "retired").await;
        for (password, status) in [("retired", status), ("r", 200)] {
            let response =
                send_as_user(&node, ("root", password), "GET", "/v1/snapshots", "").await;
            assert_eq!(response.status, status, "{lines} {password}");
        }
        assert_eq!(send_as_operator(&node, "GET", "/v1/snapshots", "").await.status, 200);
    }
}

#[tokio::test]
async fn observer_is_open_on_loopback_only_if_it_has_no_login() {
    for (observer_logs_in, status) in [(false, 200), (true, 401)] {
        let (context, _published) = follower_context_with_settings(Arc::new(NoLeader), |config| {
            *config = Settings {
                node_id: NO_BROKER,
                authorizer_is_set: true,
                observer_logs_in,
                ..config.clone()
            };
        });
        let observer = start_server(context).await;
        let response = send_raw_request(observer.addresses()[0], "GET", "/v1/time", &[], "").await;
        assert_eq!(response.status, status, "{response:?}");
    }
}

#[tokio::test]
async fn moves_need_the_permissions_for_reassignments_and_for_throttles() {
    for operations in [
        [AclOperation::Alter, AclOperation::AlterConfigs],
        [AclOperation::AlterConfigs, AclOperation::Alter],
    ] {
        let node = node_with_authorizer().await;
        set_password(&node, "alice", "a").await;
        for (operation, status) in operations.into_iter().zip([403, 200]) {
            allow_operation(&node, "alice", operation, None).await;
            assert_eq!(
                send_as_user(&node, ("alice", "a"), "POST", "/v1/rebalance", "").await.status,
                status
            );
        }
    }
}

/// As in Kafka, the counts of a new topic need DescribeConfigs, and a refusal does not show that a topic exists.
#[tokio::test]
async fn whole_topic_needs_create_on_the_topic_or_the_cluster() {
    let node = node_with_authorizer().await;
    let broker = json!({"name": "RegisterBrokerRecord", "fields": {"brokerId": 1}}).to_string();
    send_as_operator(&node, "POST", "/register_broker", &broker).await;
    let create = async |credentials, name: &str| {
        let body = json!({"name": name}).to_string();
        let response = send_as_user(&node, credentials, "POST", "/v1/topics", &body).await;
        (response.status, response.json()["partition_count"].as_i64())
    };
    let nobody = ("nobody", "n");
    assert_eq!(create(("root", "r"), "existing").await, (200, Some(1)));
    allow_operation(&node, "nobody", AclOperation::Create, Some("own")).await;
    assert_eq!(create(nobody, "existing").await, (403, None));
    assert_eq!(create(nobody, "other").await, (403, None));
    assert_eq!(create(nobody, "own").await, (200, None));
    allow_operation(&node, "nobody", AclOperation::Create, None).await;
    allow_operation(&node, "nobody", AclOperation::DescribeConfigs, Some("other")).await;
    assert_eq!(create(nobody, "other").await, (200, Some(1)));
}

#[tokio::test]
async fn acls_control_reads_and_writes() {
    let node = node_with_authorizer().await;
    set_password(&node, "alice", "a").await;
    for topic in ["Comments", "Likes"] {
        let body = client::create_topic_body(topic);
        assert_eq!(
            send_as_user(&node, ("root", "r"), "POST", "/create_topic", &body).await.status,
            200
        );
    }
    let alice = async |method, path, body: Value| {
        send_as_user(&node, ("alice", "a"), method, path, &body.to_string()).await
    };
    allow_operation(&node, "alice", AclOperation::Describe, Some("Likes")).await;
    let topics = alice("GET", "/v1/topics", json!({})).await.json();
    assert_eq!(
        (&topics["topics"][0]["name"], &topics["topics"][1]),
        (&json!("Likes"), &json!(null))
    );
    assert_eq!(alice("GET", "/v1/topics/Likes", json!({})).await.status, 200);
    // The response does not reveal whether the topic exists.
    for path in ["/v1/topics/Comments", "/v1/topics/None"] {
        assert_eq!(alice("GET", path, json!({})).await.status, 403);
    }
    let lookup = alice("POST", "/get_topic_by_name", json!({"topic_name": "Likes"})).await;
    let partition = json!({"name": "PartitionRecord", "fields":
        {"partitionId": 0, "topicUUID": lookup.json()["fields"]["topicUUID"], "replicas": [1]}});
    let refused_response = alice("POST", "/create_partition", partition.clone()).await;
    assert_eq!(refused_response.status, 403, "{refused_response:?}");
    assert!(refused_response.body.contains("Alter on topic Likes"), "{refused_response:?}");
    allow_operation(&node, "alice", AclOperation::Alter, Some("Likes")).await;
    let authorized_response = alice("POST", "/create_partition", partition).await;
    assert_eq!(authorized_response.status, 400, "there is no broker 1: {authorized_response:?}");

    let topic = json!({"name": "TopicRecord", "fields": {"name": "Shares"}});
    assert_eq!(alice("POST", "/create_topic", topic.clone()).await.status, 403);
    allow_operation(&node, "alice", AclOperation::Create, Some("Shares")).await;
    assert_eq!(alice("POST", "/create_topic", topic).await.status, 200);
    assert_eq!(alice("GET", "/v1/quorum", json!({})).await.status, 403);
    allow_operation(&node, "alice", AclOperation::Describe, None).await;
    assert_eq!(alice("GET", "/v1/quorum", json!({})).await.status, 200);
    assert_eq!(alice("GET", "/v1/snapshots", json!({})).await.status, 403);
}

/// Users and clients that have a quota appear in `/metrics`, which is open to all.
#[tokio::test]
async fn quota_metrics_require_describe_configs() {
    // `127.1` is not taken for loopback.
    let listeners =
        "yakt.http.listeners=http://127.0.0.1:0,http://127.1:0\nyakt.http.writes=true\n";
    let node = Node::with_settings(|config| {
        *config = settings_from_lines(&format!("{AUTHORIZED}{listeners}"))
    })
    .await;
    let broker = json!({"name": "RegisterBrokerRecord", "fields": {"brokerId": 1}}).to_string();
    let register_response = send_as_operator(&node, "POST", "/register_broker", &broker).await;
    assert_eq!(register_response.status, 200, "{register_response:?}");
    consume_quota(&node).await;
    let sees_quotas = async |credentials: Option<(&str, &str)>| {
        let page = match credentials {
            Some(credentials) => send_as_user(&node, credentials, "GET", "/metrics", "").await,
            None => send_raw_request(node.address(), "GET", "/metrics", &[], "").await,
        };
        assert!(page.status == 200 && page.body.contains("yakt_authorizations_total"), "{page:?}");
        page.body.contains("kafka_server_controllermutation_tokens")
    };
    assert!(!sees_quotas(None).await && sees_quotas(Some(("root", "r"))).await);
    assert!(!sees_quotas(Some(("root", "wrong"))).await, "as without a name");
    assert!(!sees_quotas(Some(("nobody", "n"))).await);
    allow_operation(&node, "nobody", AclOperation::DescribeConfigs, None).await;
    assert!(sees_quotas(Some(("nobody", "n"))).await);
    let page = send_raw_request(node.http.addresses()[1], "GET", "/metrics", &[], "").await.body;
    assert!(page.contains("yakt_logins_total") && !page.contains("controllermutation"), "{page}");
}

#[tokio::test]
async fn wrong_password_gets_delayed_uniform_error() {
    let node = node_with_authorizer().await;
    set_password(&node, "alice", "old").await;
    allow_operation(&node, "alice", AclOperation::Describe, None).await;
    let quorum =
        async |user, password| send_as_user(&node, (user, password), "GET", "/v1/quorum", "").await;
    let mut responses = Vec::new();
    for (user, password) in [("alice", "x"), ("nobody", "x"), ("stranger", "x")] {
        let start = Instant::now();
        let response = quorum(user, password).await;
        assert!(start.elapsed().as_millis() >= 100, "Kafka's delay by default");
        assert_eq!(response.header("WWW-Authenticate"), Some("Basic realm=\"yakt\""));
        responses.push((response.status, response.body));
    }
    assert!(
        responses[0].0 == 401 && responses.iter().all(|response| *response == responses[0]),
        "{responses:?}"
    );
    let metrics = &node.context.metrics;
    assert_eq!(metrics.logins_failed(LoginFailure::Credentials), 3);

    for _ in 0..3 {
        assert_eq!(quorum("alice", "old").await.status, 200);
    }
    assert_eq!(metrics.logins.get(), 1, "what was proved is remembered");
    set_password(&node, "alice", "new").await;
    assert_eq!(quorum("alice", "old").await.status, 401);
    assert_eq!(quorum("alice", "new").await.status, 200);
    let bearer = [("Authorization", "Bearer x")];
    assert_eq!(
        send_raw_request(node.address(), "GET", "/v1/quorum", &bearer, "").await.status,
        401
    );
}

/// A token issuer and its signing key.
struct Issuer {
    id: &'static str,
    key: EncodingKey,
}

impl Issuer {
    fn new(id: &'static str) -> Self {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).expect("a key").serialize_der();
        Self { id, key: EncodingKey::from_ec_der(&key) }
    }

    /// What it publishes.
    fn jwks_document(&self) -> Vec<u8> {
        let mut key = Jwk::from_encoding_key(&self.key, Algorithm::ES256).expect("a public key");
        key.common.key_id = Some(self.id.to_owned());
        json!({ "keys": [key] }).to_string().into_bytes()
    }

    /// A header with a token that lasts from a minute ago for so many seconds.
    fn bearer_header(&self, user: &str, seconds: i64) -> String {
        let issued_at = SystemClock::new().now() / 1_000 - 60;
        let claims = json!({ "sub": user, "iat": issued_at, "exp": issued_at + seconds });
        let mut header = jsonwebtoken::Header::new(Algorithm::ES256);
        header.kid = Some(self.id.to_owned());
        format!("Bearer {}", jsonwebtoken::encode(&header, &claims, &self.key).expect("signed"))
    }
}

#[tokio::test]
async fn signed_bearer_token_authenticates() {
    let oauth_config = AUTHORIZED.replace("mechanisms=PLAIN", "mechanisms=PLAIN,OAUTHBEARER");
    let lines = format!(
        "{oauth_config}sasl.oauthbearer.jwks.endpoint.url=file:/keys\n\
         sasl.oauthbearer.allow.unverified.issuer=true\nsasl.oauthbearer.allow.unverified.audience=true\n\
         listener.name.controller.oauthbearer.sasl.server.callback.handler.class=\
         org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler\n"
    );
    let (context, state_sender) =
        leader_context(|config| *config = settings_from_lines(&lines)).await;
    let security = ConnectionSecurity::load(&context.settings).expect("valid");
    let keys = security.issuers().next().expect("one").keys;
    let (old_issuer, new_issuer, forger) =
        (Issuer::new("old"), Issuer::new("new"), Issuer::new("old"));
    keys.replace(&old_issuer.jwks_document()).expect("valid");
    let ports = http::bind(&context.settings).await.expect("free ports");
    let http = http::start(ports, context.clone(), security.web()).await.expect("it listens");
    let node = Node { http, context, state_sender };
    allow_operation(&node, "alice", AclOperation::Describe, None).await;
    let quorum = async |header: &str| {
        send_raw_request(node.address(), "GET", "/v1/quorum", &[("Authorization", header)], "")
            .await
    };
    assert_eq!(quorum(&old_issuer.bearer_header("alice", 600)).await.status, 200);
    assert_eq!(quorum(&old_issuer.bearer_header("bob", 600)).await.status, 403);
    assert_eq!(quorum(&basic_auth("root", "r")).await.status, 200);
    let metrics = &node.context.metrics;
    let bad_tokens = [
        forger.bearer_header("alice", 600),
        old_issuer.bearer_header("alice", 10),
        "Bearer x".to_owned(),
    ];
    for (failure_count, header) in (1..).zip(&bad_tokens) {
        let start = Instant::now();
        let response = quorum(header).await;
        assert!(response.status == 401 && start.elapsed().as_millis() >= 100, "{response:?}");
        assert!(response.header("WWW-Authenticate").is_some(), "{response:?}");
        assert_eq!(metrics.logins_failed(LoginFailure::Credentials), failure_count);
    }
    // The first request after the issuer took another key waits until it was asked for that.
    let provider = async {
        keys.refresh_requested().await;
        keys.replace(&new_issuer.jwks_document()).expect("valid");
        keys.refresh_done();
    };
    let header = new_issuer.bearer_header("alice", 600);
    let (response, ()) = tokio::join!(quorum(&header), provider);
    assert_eq!(response.status, 200, "{response:?}");
}

/// `127.1` is an address of this machine, and none that its rule knows as one.
#[tokio::test]
async fn plain_http_rejects_passwords_outside_loopback() {
    let lines = format!("{AUTHORIZED}yakt.http.listeners=http://127.1:0\n");
    let node = Node::with_settings(|config| *config = settings_from_lines(&lines)).await;
    let refused_response = send_as_user(&node, ("root", "r"), "GET", "/v1/quorum", "").await;
    assert!(
        refused_response.status == 403 && refused_response.body.contains("use https"),
        "{refused_response:?}"
    );
    // Only through a tunnel does a browser ask for a password, because it would send it unencrypted.
    for (host, scheme) in
        [("192.0.2.1:5012", "Bearer"), ("localhost:5012", "Basic"), ("[::1]:1", "Basic")]
    {
        let response =
            send_raw_request(node.address(), "GET", "/v1/quorum", &[("Host", host)], "").await;
        assert!(
            response.status == 401 && response.body.contains("only at an https://"),
            "{response:?}"
        );
        assert_eq!(response.header("WWW-Authenticate"), Some(&*format!("{scheme} realm=\"yakt\"")));
    }
    assert_eq!(send_raw_request(node.address(), "GET", "/metrics", &[], "").await.status, 200);
}

/// A proxy in front may pass on what was meant for itself.
#[tokio::test]
async fn plain_http_ignores_passwords_without_authorizer() {
    for listener in ["http://127.0.0.1:0", "http://127.1:0"] {
        let lines = format!("yakt.http.listeners={listener}");
        let node = Node::with_settings(|config| *config = settings_from_lines(&lines)).await;
        assert_eq!(
            send_as_user(&node, ("whoever", "x"), "GET", "/v1/quorum", "").await.status,
            200
        );
    }
}

/// Keeps what a follower sends.
#[derive(Default)]
struct RecordingLeader(Mutex<Vec<Value>>);

impl RemoteLeader for RecordingLeader {
    fn send(&self, _key: i16, body: Bytes) -> BoxedFuture<anyhow::Result<Bytes>> {
        self.0.lock().unwrap().push(serde_json::from_slice(&body).expect("JSON"));
        Box::pin(async { Err(refusal::not_controller(None).into()) })
    }
}

#[tokio::test]
async fn forwarded_request_carries_the_caller() {
    let recorder = Arc::new(RecordingLeader::default());
    let leader = Arc::clone(&recorder) as Arc<dyn RemoteLeader>;
    let (context, _published) =
        follower_context_with_settings(leader, |config| *config = settings_from_lines(AUTHORIZED));
    let follower = start_server(context).await;
    let address = follower.addresses()[0];
    let body = client::create_topic_body("Likes");
    for (user, password, status) in [("root", "r", 503), ("nobody", "n", 403)] {
        let header = basic_auth(user, password);
        let headers = [("Authorization", header.as_str())];
        let response = send_raw_request(address, "POST", "/create_topic", &headers, &body).await;
        assert_eq!(response.status, status, "an older leader would not ask: {response:?}");
    }
    assert_eq!(send_raw_request(address, "POST", "/create_topic", &[], &body).await.status, 401);
    let token = format!("Bearer {}", follower.operator_token());
    send_raw_request(address, "POST", "/create_topic", &[("Authorization", &token)], &body).await;
    let forwarded_request = |principal: &str| {
        json!({"cluster_id": "a cluster", "principal": principal, "host": "127.0.0.1",
            "change": {"CreateTopic": {"name": "Likes"}}})
    };
    let mut root_request = forwarded_request("User:root");
    root_request["is_judged"] = json!(true);
    assert_eq!(*recorder.0.lock().unwrap(), [root_request, forwarded_request("Token:operator")]);

    let (leader, _published) =
        leader_context(|config| *config = settings_from_lines(AUTHORIZED)).await;
    let decide = async |body: &Value| {
        let response =
            leader.leader.answer_follower(body.to_string().as_bytes()).await.expect("an answer");
        serde_json::from_slice::<Value>(&response).expect("JSON")["done"].clone()
    };
    let mut unprivileged_request = forwarded_request("User:nobody");
    unprivileged_request["is_judged"] = json!(true);
    assert_eq!(decide(&unprivileged_request).await["Refused"]["code"], 29);
    let operator_result = decide(&forwarded_request("Token:operator")).await;
    assert!(operator_result["Topic"]["topic_id"].is_string(), "{operator_result}");
}

/// A follower of 0.7.0 says that its leader need not check a caller on loopback.
#[tokio::test]
async fn leader_applies_the_rule_to_anonymous_callers_of_older_followers() {
    let authorizer = AUTHORIZED.lines().next().unwrap();
    for (lines, is_served) in [
        (String::new(), true),
        (format!("{authorizer}\nsuper.users=User:ANONYMOUS"), true),
        (authorizer.to_owned(), false),
        (format!("{AUTHORIZED}authorizer.class.name="), false),
    ] {
        let (leader, _published) =
            leader_context(|config| *config = settings_from_lines(&lines)).await;
        let decide = async |change: Value| {
            let body = json!({"cluster_id": "a cluster", "principal": "User:ANONYMOUS", "host": "127.0.0.1", "change": change});
            let response = leader.leader.answer_follower(body.to_string().as_bytes()).await;
            serde_json::from_slice::<Value>(&response.expect("an answer")).expect("JSON")["done"]
                .clone()
        };
        let result = decide(json!({"CreateTopic": {"name": "Likes"}})).await;
        assert_eq!(result["Refused"].is_null(), is_served, "{lines}: {result}");
        assert_eq!(decide(json!("Ready")).await, "Nothing", "the follower's own request");
    }
}

#[tokio::test]
async fn anonymous_caller_on_loopback_has_the_acls_of_its_principal() {
    let lines = AUTHORIZED.lines().next().unwrap();
    let node = Node::with_settings(|config| *config = settings_from_lines(lines)).await;
    let client = Client::connect(node.address()).await;
    assert_eq!(client.get("/v1/quorum").await.status, 401);
    allow_operation(&node, "ANONYMOUS", AclOperation::Describe, None).await;
    allow_operation(&node, "ANONYMOUS", AclOperation::Create, Some("own")).await;
    assert_eq!(client.get("/v1/quorum").await.status, 200);
    assert_eq!(client.create_topic("own").await.status, 200);
    assert_eq!(client.create_topic("other").await.status, 401);
}
