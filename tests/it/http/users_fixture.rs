//! Fixtures for a node with users, and the credentials that they authenticate with.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use yakt_core::rules::access::authorize::AclOperation;
use yakt_core::rules::access::derive_scram_keys::ScramHash;
use yakt_core::settings::NodeIdentity;
use yakt_core::settings::Settings;

use super::node::Node;
use crate::requests::{self, ALLOW, CLUSTER, TOPIC};

/// This configuration enables the authorizer, SASL/PLAIN, and SCRAM for HTTP. The users are `root` (a super user) and `nobody`.
pub(crate) const AUTHORIZED: &str = "\
    authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
    super.users=User:root\n\
    listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\n\
    sasl.enabled.mechanisms=PLAIN\n\
    listener.name.https.sasl.enabled.mechanisms=SCRAM-SHA-256\n\
    sasl.mechanism.controller.protocol=PLAIN\n\
    listener.name.controller.plain.sasl.jaas.config=\
    org.apache.kafka.common.security.plain.PlainLoginModule required username=root password=r user_root=r user_nobody=n;\n";

/// Settings of these lines. HTTP listens on a port of loopback, if they say nothing else.
pub(super) fn settings_from_lines(lines: &str) -> Settings {
    let text = format!(
        "listeners=CONTROLLER://127.0.0.1:9093\ncontroller.listener.names=CONTROLLER\n\
         yakt.http.listeners=http://127.0.0.1:0\n{lines}"
    );
    let entries = text.lines().filter_map(|line| line.split_once('='));
    let properties = entries.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    let settings = Settings::from_given(properties).expect("valid");
    Settings {
        identity: NodeIdentity { cluster_id: "a cluster".to_owned(), ..settings.identity.clone() },
        ..settings
    }
}

/// A header's value.
pub(crate) fn basic_auth(user: &str, password: &str) -> String {
    format!("Basic {}", STANDARD.encode(format!("{user}:{password}")))
}

/// Gives a user a password, or another one.
pub(super) async fn set_password(node: &Node, user: &str, password: &str) {
    let salt = b"a salt";
    let salted_password = ScramHash::Sha256.salted_password(password.as_bytes(), salt, 4_096);
    node.submit_write(requests::set_password_request(user, salt, &salted_password), 0).await;
}

/// Allows a user something with a topic, or with the cluster.
pub(super) async fn allow_operation(
    node: &Node,
    user: &str,
    operation: AclOperation,
    topic: Option<&str>,
) {
    let resource = topic.map_or((CLUSTER, "kafka-cluster"), |topic| (TOPIC, topic));
    let principal = format!("User:{user}");
    let entry = requests::create_acl_request(resource, &principal, operation as i8, ALLOW);
    node.submit_write(entry, 3).await;
}
