//! Each user follows the changes that it may describe, and no others.

mod cost;
mod hidden;
mod past;

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use yakt_core::base::time_and_random::RandomSource;
use yakt_core::rules::access::authorize::AclOperation::{
    self, Alter, Create, Describe, DescribeConfigs, Read,
};

use super::client::{HttpResponse, TIMEOUT, send_raw_request};
use super::node::Node;
use super::users_fixture::{
    AUTHORIZED, allow_operation, basic_auth, set_password, settings_from_lines,
};
use crate::requests::{self, ALLOW, CLUSTER, DENY, TOPIC, str_bytes};

const PREFIXED: i8 = 4;

/// A node with one broker. The password of each of these users, and of the super user `admin`, is its name.
async fn start_node(users: &[&str], lines: &str) -> Node {
    let entries: Vec<_> =
        users.iter().chain(&["admin"]).map(|user| format!("user_{user}={user}")).collect();
    let config = AUTHORIZED.replace("user_nobody=n", &entries.join(" "));
    let lines = format!("{config}super.users=User:root;User:admin\n{lines}");
    let node = Node::with_settings(|config| *config = settings_from_lines(&lines)).await;
    let broker = json!({"name": "RegisterBrokerRecord", "fields": {"brokerId": 1}}).to_string();
    let headers = [("Authorization", &*basic_auth("root", "r"))];
    assert_eq!(
        send_raw_request(node.address(), "POST", "/register_broker", &headers, &broker)
            .await
            .status,
        200
    );
    node
}

async fn send(node: &Node, user: &str, path: &str, body: &str) -> HttpResponse {
    let method = if body.is_empty() { "GET" } else { "POST" };
    send_raw_request(
        node.address(),
        method,
        path,
        &[("Authorization", &basic_auth(user, user))],
        body,
    )
    .await
}

async fn get(node: &Node, user: &str, path: &str) -> Value {
    let response = send(node, user, path, "").await;
    assert_eq!(response.status, 200, "{user} {path}: {response:?}");
    response.json()
}

/// Creates the topic with a configuration, unless it exists.
async fn create_topic(node: &Node, name: &str) {
    let body =
        json!({"name": name, "partitions": 2, "config": {"retention.ms": 4_711}}).to_string();
    let headers = [("Authorization", &*basic_auth("root", "r"))];
    let response = send_raw_request(node.address(), "POST", "/v1/topics", &headers, &body).await;
    assert!([200, 409].contains(&response.status), "{response:?}");
}

async fn delete_acls(node: &Node, principal: &str, name: Option<&str>) {
    let mut request = requests::delete_all_acls_request();
    request.filters[0].principal_filter = Some(str_bytes(principal));
    request.filters[0].resource_name_filter = name.map(str_bytes);
    node.submit_write(request, 3).await;
}

/// An open stream or poll.
struct Connection(TcpStream);

impl Connection {
    async fn open(node: &Node, user: &str, path: &str) -> Self {
        let mut stream = TcpStream::connect(node.address()).await.unwrap();
        let login = basic_auth(user, user);
        let head = format!(
            "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nAuthorization: {login}\r\n\r\n"
        );
        stream.write_all(head.as_bytes()).await.unwrap();
        Self(stream)
    }

    async fn watch(node: &Node, user: &str, query: &str) -> Self {
        let mut connection = Self::open(node, user, &format!("/v1/watch{query}")).await;
        assert!(connection.read_until("event: hello").await.ends_with("hello"));
        connection
    }

    /// What arrives up to this text, or up to the end.
    async fn read_until(&mut self, end: &str) -> String {
        let mut bytes = Vec::new();
        while !bytes.ends_with(end.as_bytes())
            && let Ok(byte) =
                timeout(TIMEOUT, self.0.read_u8()).await.expect("it continues or ends")
        {
            bytes.push(byte);
        }
        String::from_utf8(bytes).unwrap()
    }
}

/// A copy that follows one route with one kind of cursor.
struct Mirror {
    user: &'static str,
    /// The field of the cursor in `/v1/deltas`; `None`: it reads `client_mgmt`.
    cursor_field: Option<&'static str>,
    cursor: Value,
    objects: BTreeMap<String, Value>,
}

impl Mirror {
    /// Returns whether it got a full state.
    async fn update(&mut self, node: &Node) -> bool {
        let Some(cursor_field) = self.cursor_field else {
            let response =
                send(node, self.user, "/client_mgmt", &json!({"offset": self.cursor}).to_string())
                    .await;
            let is_full = response.header("YAKt-Full") == Some("true");
            self.cursor = response.header("YAKt-Cursor").into();
            self.objects.retain(|_, _| !is_full);
            self.objects.extend(response.json().as_object().unwrap().clone());
            self.objects.retain(|_, record| record["deleted"] != true);
            return is_full;
        };
        let mut full_count = 0;
        loop {
            let cursor = self.cursor.to_string().replace('"', "");
            let page = get(node, self.user, &format!("/v1/deltas?limit=5&after={cursor}")).await;
            full_count += usize::from(page["full"] == true);
            assert!(full_count <= 1, "a further page begins again");
            self.objects.retain(|_, _| page["full"] == false);
            for change in page["changes"].as_array().unwrap() {
                let key = format!("{}:{}", change["kind"], change["key"]).replace('"', "");
                match change["op"].as_str() {
                    Some("set") => self.objects.insert(key, change["value"].clone()),
                    _ => self.objects.remove(&key),
                };
            }
            self.cursor = page[cursor_field].clone();
            if page["more"] == false {
                return full_count > 0;
            }
        }
    }

    /// Its objects in the form of [`listed_objects`].
    fn contents(&self) -> Vec<String> {
        let describe = |(key, value): (&String, &Value)| match key.split_once(':')? {
            ("topic" | "TopicRecord", name) => Some(format!("topic {name}")),
            ("partition" | "PartitionRecord", name) => Some(format!("partition {name}")),
            ("broker" | "RegisterBrokerRecord", _) => Some("broker".to_owned()),
            ("config", name) if name.starts_with("topic:") => {
                Some(format!("config {name} {}", value["config"]["retention.ms"]))
            }
            ("acl", _) => Some("acl".to_owned()),
            ("quota", _) => Some("quota".to_owned()),
            _ => None,
        };
        let mut contents: Vec<_> = self.objects.iter().filter_map(describe).collect();
        contents.sort();
        contents
    }
}

/// What the lists show this user, sorted.
async fn listed_objects(node: &Node, user: &str, topics: &[&str]) -> Vec<String> {
    let rows = async |path: &str, field: &str| {
        send(node, user, path, "").await.json()[field].as_array().cloned().unwrap_or_default()
    };
    let mut objects = Vec::new();
    objects.extend(
        rows("/v1/topics", "topics")
            .await
            .iter()
            .map(|row| format!("topic {}", row["name"].as_str().unwrap())),
    );
    for row in rows("/v1/partitions", "partitions").await {
        objects.push(format!("partition {}-{}", row["topic"].as_str().unwrap(), row["partition"]));
    }
    // Metadata shows the broker to every user.
    objects.push("broker".to_owned());
    for kind in ["acl", "quota"] {
        let field = format!("{kind}s");
        objects.extend(rows(&format!("/v1/{field}"), &field).await.iter().map(|_| kind.to_owned()));
    }
    for topic in topics {
        let configs = rows(&format!("/v1/topics/{topic}/configs"), "configs").await;
        let retention = configs.iter().find(|row| row["name"] == "retention.ms");
        objects.extend(retention.map(|row| format!("config topic:{topic} {}", row["value"])));
    }
    objects.sort();
    objects
}

async fn compare_mirrors_with_lists(seed: u64, allows_everyone: bool, step_count: usize) {
    const USERS: [&str; 2] = ["ann", "bob"];
    const TOPICS: [&str; 4] = ["a", "a1", "a2", "b"];
    let node =
        start_node(&USERS, &format!("allow.everyone.if.no.acl.found={allows_everyone}")).await;
    node.submit_write(requests::set_quota_request(None, "producer_byte_rate", 1.0), 1).await;
    allow_operation(&node, "other", Create, None).await;
    let mirror = |user, cursor_field| Mirror {
        user,
        cursor_field,
        cursor: json!(0),
        objects: BTreeMap::new(),
    };
    let mirrors =
        USERS.map(|user| [Some("cursor"), Some("next"), None].map(|field| mirror(user, field)));
    let mut mirrors = mirrors.map(Vec::from);
    let random = RandomSource::seeded(seed);
    let pick = |texts: &[&'static str]| texts[random.below(texts.len())];
    for step in 0..step_count {
        let mut changed_principals = Vec::new();
        for _ in 0..=random.below(3) {
            let (topic, principal) = (
                pick(&TOPICS),
                pick(&["User:ann", "User:bob", "User:ann", "User:bob", "User:*", "User:other"]),
            );
            let name = pick(&["a", "a1", "b", "*", "kafka-cluster"]);
            let kind = random.below(10);
            changed_principals.extend((kind >= 5).then_some(principal));
            match kind {
                0..=2 => create_topic(&node, topic).await,
                3 => node.submit_write(requests::delete_topic_request(topic), 6).await,
                4 => {
                    node.submit_write(
                        requests::set_config_request(
                            TOPIC,
                            topic,
                            "retention.ms",
                            &format!("{step}"),
                        ),
                        1,
                    )
                    .await
                }
                5 | 6 => delete_acls(&node, principal, (kind == 5).then_some(name)).await,
                _ => {
                    let resource = (if name == "kafka-cluster" { CLUSTER } else { TOPIC }, name);
                    let operation = [Describe, DescribeConfigs, Read, Alter][random.below(4)];
                    let permission = if random.below(5) == 0 { DENY } else { ALLOW };
                    let mut request = requests::create_acl_request(
                        resource,
                        principal,
                        operation as i8,
                        permission,
                    );
                    if name == "a" && random.below(2) == 0 {
                        request.creations[0].resource_pattern_type = PREFIXED;
                    }
                    node.submit_write(request, 3).await;
                }
            }
        }
        for (user, mirrors) in USERS.into_iter().zip(&mut mirrors) {
            let context = format!("seed {seed}, step {step}, {user}");
            let mut expected = listed_objects(&node, user, &TOPICS).await;
            // A user with an ACL for Alter on the cluster sees everything.
            let image = node.context.published.borrow().image.clone();
            let has_cluster_acl = image.acls().any(|acl| acl.resource_type == CLUSTER);
            if has_cluster_acl && send(&node, user, "/v1/snapshots", "").await.status == 200 {
                expected = listed_objects(&node, "admin", &TOPICS).await;
            }
            let is_affected = |principal: &&str| {
                allows_everyone || principal.ends_with(user) || principal.ends_with('*')
            };
            for mirror in mirrors {
                let is_full = mirror.update(&node).await;
                assert!(
                    !is_full || step == 0 || changed_principals.iter().any(is_affected),
                    "{context}"
                );
                if mirror.cursor_field.is_none() {
                    expected.retain(|object| {
                        !["acl", "quota", "config"].iter().any(|kind| object.starts_with(kind))
                    });
                }
                assert_eq!(mirror.contents(), expected, "{context}, {:?}", mirror.cursor_field);
            }
        }
    }
}

#[tokio::test]
async fn mirrors_equal_the_lists_under_random_changes() {
    compare_mirrors_with_lists(1, false, 25).await;
    compare_mirrors_with_lists(2, true, 25).await;
}

#[tokio::test]
#[ignore = "it takes long"]
async fn mirrors_equal_the_lists_for_many_seeds() {
    for seed in 3..13 {
        compare_mirrors_with_lists(seed, seed % 2 == 0, 100).await;
    }
}

#[tokio::test]
async fn history_has_only_what_the_user_may_describe() {
    let node = start_node(&["ann"], "").await;
    for topic in ["seen", "secret"] {
        create_topic(&node, topic).await;
        node.submit_write(requests::set_config_request(TOPIC, topic, "retention.ms", "4712"), 1)
            .await;
    }
    let end = send(&node, "ann", "/v1/topics", "").await.metadata_offset();
    node.submit_write(requests::delete_topic_request("seen"), 6).await;
    assert_eq!(send(&node, "ann", "/v1/audit", "").await.status, 403);
    let paths = [
        "/v1/audit?routine=true&before=true".to_owned(),
        "/v1/audit?format=csv&before=true".to_owned(),
        format!("/v1/diff?from=0&to={end}"),
        format!("/v1/diff?from={end}"),
    ];
    let steps: [(AclOperation, Option<&str>, &[&str]); 4] = [
        (Describe, Some("seen"), &["seen"]),
        (DescribeConfigs, Some("seen"), &["seen", "retention.ms"]),
        (Describe, None, &["seen", "retention.ms", "User:root", "broker 1"]),
        (Alter, None, &["seen", "retention.ms", "User:root", "broker 1", "secret"]),
    ];
    for (operation, topic, expected_words) in steps {
        allow_operation(&node, "ann", operation, topic).await;
        let mut text = String::new();
        for path in &paths {
            text += &send(&node, "ann", path, "").await.body;
        }
        let mut stream = Connection::watch(&node, "ann", "?after=0&before=true").await;
        let events = stream.read_until("deleted seen").await;
        for word in steps[3].2 {
            let is_expected = expected_words.contains(word);
            assert_eq!(
                [text.contains(word), events.contains(word)],
                [is_expected; 2],
                "{word}: {text}\n{events}"
            );
            // A search must not reveal it either.
            let search =
                get(&node, "ann", &format!("/v1/audit?q={}", word.replace(' ', "+"))).await;
            assert_eq!(search["entries"] != json!([]), is_expected, "{word}");
        }
        let sees_authors = expected_words.contains(&"User:root");
        let by_author = send(&node, "ann", "/v1/audit?principal=User:root", "").await;
        assert_eq!(by_author.status, if sees_authors { 200 } else { 403 });
        assert_eq!(events.contains("\"leader\":3000"), sees_authors, "{events}");
        let slots = get(&node, "ann", "/v1/timeline?slots=1&to=now").await["slots"].to_string();
        assert_eq!(slots.contains("broker"), sees_authors, "{slots}");
    }
}

/// All that the routes with changes show this user of configurations.
async fn shown_configs(node: &Node, user: &str) -> String {
    let mut text = String::new();
    for path in [
        "/v1/deltas?kinds=config",
        "/v1/audit?action=config&before=true",
        "/v1/diff?from=0&action=config",
    ] {
        text += &send(node, user, path, "").await.body;
    }
    text
}

#[tokio::test]
async fn user_of_a_topic_gets_the_defaults_of_topics_and_no_other_key_of_brokers() {
    const BROKER: i8 = 4;
    let node = start_node(&["ann"], "").await;
    allow_operation(&node, "ann", Describe, Some("a")).await;
    let mut request = requests::set_config_request(BROKER, "", "log.retention.ms", "60000");
    let mut threads = requests::set_config_request(BROKER, "1", "num.io.threads", "12");
    request.resources[0].configs.push(threads.resources[0].configs[0].clone());
    node.submit_write(request, 1).await;
    node.submit_write(threads.clone(), 1).await;
    assert!(!shown_configs(&node, "ann").await.contains("broker:"));

    allow_operation(&node, "ann", DescribeConfigs, Some("a")).await;
    let text = shown_configs(&node, "ann").await;
    assert_eq!(text.matches(r#""log.retention.ms":"60000""#).count(), 3, "{text}");
    assert!(text.contains("all brokers: log.retention.ms = 60000"), "{text}");
    assert!(!text.contains("num.io") && !text.contains("broker:1"), "{text}");

    // A copy loses its last key of a resource, although the resource stays.
    let mut cursor = get(&node, "ann", "/v1/deltas").await["cursor"].clone();
    threads.resources[0].configs[0].name = str_bytes("log.retention.bytes");
    for (operation, expected) in [(0, "set"), (1, "delete")] {
        threads.resources[0].configs[0].config_operation = operation;
        node.submit_write(threads.clone(), 1).await;
        let page =
            get(&node, "ann", &format!("/v1/deltas?after={}", cursor.as_str().unwrap())).await;
        let change = &page["changes"][0];
        assert_eq!((&change["key"], &change["op"]), (&json!("broker:1"), &json!(expected)));
        cursor = page["cursor"].clone();
    }
}

#[tokio::test]
async fn stored_state_names_topics_only_to_a_user_who_may_describe_all() {
    let node = start_node(&["ann"], "").await;
    create_topic(&node, "covert").await;
    let headers = [("Authorization", &*basic_auth("root", "r"))];
    let rules = "keep.topics=covert\nkeep.protect=true\n";
    assert_eq!(
        send_raw_request(node.address(), "PUT", "/v1/policy", &headers, rules).await.status,
        200
    );
    let count_names = async || {
        let mut text = shown_configs(&node, "ann").await;
        for broker in ["default", "1"] {
            text += &get(&node, "ann", &format!("/v1/brokers/{broker}/configs")).await.to_string();
        }
        text.matches("covert").count()
    };
    allow_operation(&node, "ann", DescribeConfigs, None).await;
    assert_eq!(count_names().await, 0);
    allow_operation(&node, "ann", Describe, Some("*")).await;
    assert!(count_names().await >= 4);
    node.submit_write(
        requests::create_acl_request((TOPIC, "covert"), "User:ann", Describe as i8, DENY),
        3,
    )
    .await;
    assert_eq!(count_names().await, 0);
}

#[tokio::test]
async fn stream_and_cursor_outlast_only_the_acls_of_other_users() {
    for (lines, other_topic) in [("", "b"), ("allow.everyone.if.no.acl.found=true", "a")] {
        let node = start_node(&["ann", "bob"], lines).await;
        allow_operation(&node, "other", Create, None).await;
        allow_operation(&node, "ann", Describe, Some("a")).await;
        let page = send(&node, "ann", "/v1/deltas", "").await;
        let cursors = [
            page.json()["cursor"].as_str().unwrap().to_owned(),
            page.metadata_offset().to_string(),
        ];
        let is_outdated = async |user, cursor: &str| {
            let is_full =
                get(&node, user, &format!("/v1/deltas?after={cursor}")).await["full"] == true;
            let mut stream = Connection::watch(&node, user, &format!("?after={cursor}")).await;
            stream.read_until("event: ").await;
            assert_eq!(stream.read_until("\n").await, if is_full { "reset\n" } else { "change\n" });
            is_full
        };
        let mut stream = Connection::watch(&node, "ann", "").await;
        allow_operation(&node, "bob", Describe, Some(other_topic)).await;
        create_topic(&node, "a").await;
        assert!(stream.read_until("created a").await.ends_with("created a"));
        assert!(!is_outdated("ann", &cursors[0]).await && !is_outdated("ann", &cursors[1]).await);
        assert!(is_outdated("admin", &cursors[0]).await, "it is the cursor of another user");

        allow_operation(&node, "ann", Describe, Some("c")).await;
        create_topic(&node, "c").await;
        assert!(!stream.read_until("created c").await.contains("created c"), "the stream ends");
        assert!(is_outdated("ann", &cursors[0]).await && is_outdated("ann", &cursors[1]).await);
        for cursor in &cursors {
            let mut stream = Connection::watch(&node, "ann", &format!("?after={cursor}")).await;
            let events = stream.read_until("created c").await;
            let (_, after_reset) =
                events.split_once(r#""reason":"rights_changed""#).expect(&events);
            assert!(
                after_reset.contains("created a") && !after_reset.contains("event: reset"),
                "{events}"
            );
        }
    }
}

#[tokio::test]
async fn revoked_user_gets_nothing_from_an_open_stream_or_a_waiting_poll() {
    for revokes_password in [false, true] {
        let node = start_node(&[], "").await;
        set_password(&node, "ann", "ann").await;
        allow_operation(&node, "ann", Alter, None).await;
        let cursor = get(&node, "ann", "/v1/deltas").await["next"].as_str().unwrap().to_owned();
        let mut stream = Connection::watch(&node, "ann", "").await;
        let mut poll = Connection::open(
            &node,
            "ann",
            &format!("/v1/deltas?kinds=topic&wait=30&after={cursor}"),
        )
        .await;
        let is_waiting =
            async || send(&node, "admin", "/metrics", "").await.body.contains("{kind=\"poll\"} 1");
        timeout(TIMEOUT, async { while !is_waiting().await {} }).await.expect("the poll waits");
        match revokes_password {
            true => set_password(&node, "ann", "another").await,
            false => delete_acls(&node, "User:ann", None).await,
        }
        let response = poll.read_until("the end").await;
        let expected =
            if revokes_password { "HTTP/1.1 401" } else { r#""full":true,"more":false,"# };
        assert!(response.contains(expected) && !response.contains("\"key\""), "{response}");
        create_topic(&node, "later").await;
        assert!(!stream.read_until("later").await.contains("later"));
    }
}
