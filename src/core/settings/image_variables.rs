//! Variables that the scripts of Apache's, Confluent's and Bitnami's container images interpret, and YAKt does not.

use std::collections::BTreeMap;

use super::suggestions::{KafkaKeys, closest_name};
use super::supported_keys::name_in_environment;

/// The prefix with which Bitnami's image sets a key.
pub const BITNAMI_PREFIX: &str = "KAFKA_CFG_";

const JAAS: &str = "KAFKA_LISTENER_NAME_<LISTENER>_<MECHANISM>_SASL_JAAS_CONFIG";
const ADD_SCRAM: &str = "STORAGE_FORMAT_ARGS=--add-scram ...";

/// These variables have no effect, and each entry names the setting to use instead. The list omits options of the JVM and of
/// listeners for clients, because they do not apply to YAKt.
const REPLACEMENTS: &[(&str, &str)] = &[
    ("KAFKA_SSL_KEYSTORE_FILENAME", "KAFKA_SSL_KEYSTORE_LOCATION"),
    ("KAFKA_SSL_KEYSTORE_CREDENTIALS", "KAFKA_SSL_KEYSTORE_PASSWORD"),
    ("KAFKA_SSL_KEY_CREDENTIALS", "KAFKA_SSL_KEY_PASSWORD"),
    ("KAFKA_SSL_TRUSTSTORE_FILENAME", "KAFKA_SSL_TRUSTSTORE_LOCATION"),
    ("KAFKA_SSL_TRUSTSTORE_CREDENTIALS", "KAFKA_SSL_TRUSTSTORE_PASSWORD"),
    ("KAFKA_LOG4J_ROOT_LOGLEVEL", "YAKT_LOG"),
    ("KAFKA_LOG4J_LOGGERS", "YAKT_LOG"),
    // Only in Bitnami's image.
    ("KAFKA_INITIAL_CONTROLLERS", "STORAGE_FORMAT_ARGS=--initial-controllers ..."),
    ("KAFKA_KRAFT_VERSION", "STORAGE_FORMAT_ARGS=--feature kraft.version=..."),
    ("KAFKA_MOUNTED_CONF_DIR", "the option --mounted"),
    ("KAFKA_CONTROLLER_USER", JAAS),
    ("KAFKA_CONTROLLER_PASSWORD", JAAS),
    ("KAFKA_INTER_BROKER_USER", ADD_SCRAM),
    ("KAFKA_INTER_BROKER_PASSWORD", ADD_SCRAM),
    ("KAFKA_CLIENT_USERS", ADD_SCRAM),
    ("KAFKA_CLIENT_PASSWORDS", ADD_SCRAM),
    ("KAFKA_CERTIFICATE_PASSWORD", "KAFKA_SSL_KEYSTORE_PASSWORD"),
    ("KAFKA_TLS_TYPE", "KAFKA_SSL_KEYSTORE_LOCATION"),
    ("KAFKA_TLS_TRUSTSTORE_FILE", "KAFKA_SSL_TRUSTSTORE_LOCATION"),
    ("KAFKA_TLS_CLIENT_AUTH", "KAFKA_SSL_CLIENT_AUTH"),
];

/// Bitnami's variables for the cluster id, in descending precedence.
pub const BITNAMI_CLUSTER_IDS: [&str; 2] = ["KAFKA_CLUSTER_ID", "KAFKA_KRAFT_CLUSTER_ID"];

/// A note for each such variable that is set. It omits the value, which can be a password.
pub(super) fn unsupported_variables(
    environment: &BTreeMap<String, String>,
    kafka_keys: KafkaKeys<'_>,
) -> Vec<String> {
    let note = |name: &String| {
        Some(format!("{name} in the environment has no effect; {}", remedy(name, kafka_keys)?))
    };
    let set_variables = environment.iter().filter(|(_, value)| !value.trim().is_empty());
    set_variables.filter_map(|(name, _)| note(name)).collect()
}

fn remedy(name: &str, kafka_keys: KafkaKeys<'_>) -> Option<String> {
    // Bitnami's image reads a variable from the file that this suffix names.
    let base_name = name.strip_suffix("_FILE").unwrap_or(name);
    if let Some((_, replacement)) = REPLACEMENTS.iter().find(|it| [name, base_name].contains(&it.0))
    {
        return Some(format!("use {replacement}"));
    }
    if name != base_name && BITNAMI_CLUSTER_IDS.contains(&base_name) {
        return Some("use CLUSTER_ID".to_owned());
    }
    // Other programs use the prefix `KAFKA_`, too. A misspelt key has a note of its own.
    let key = name_in_environment(name.strip_prefix(BITNAMI_PREFIX)?);
    let is_unknown = !kafka_keys.contains(&key) && closest_name(name, kafka_keys.all()).is_none();
    is_unknown.then(|| format!("neither Kafka nor YAKt has the key {key}"))
}
