use std::path::PathBuf;

use super::*;
use crate::rules::configs::config_keys;

/// A complete configuration of a controller.
const CONTROLLER_CONFIG: &str = "process.roles=controller\nnode.id=1\ncontroller.quorum.voters=1@a:1,2@b:1,3@c:1\n\
                     listeners=CONTROLLER://a:1\ncontroller.listener.names=CONTROLLER\nlog.dirs=data\n";

fn load_settings(
    file: Option<&[u8]>,
    environment: &[(&str, &str)],
    overrides: &[&str],
) -> Result<Settings, String> {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("server.properties");
    let file = file.map(|text| {
        std::fs::write(&path, text).expect("written");
        &*path
    });
    let environment = environment.iter().map(|(name, value)| ((*name).into(), (*value).into()));
    let overrides: Vec<String> = overrides.iter().map(|text| (*text).into()).collect();
    let kafka_keys: Vec<&str> = config_keys::BROKER.iter().map(|key| key.name).collect();
    let shorten = |text: String| text.replace(&format!("{}/", directory.path().display()), "");
    match Settings::load(file, environment, &overrides, KafkaKeys(&kafka_keys), &|_| {
        Err(String::new())
    }) {
        Ok(mut settings) => {
            settings.formation_errors =
                settings.formation_errors.into_iter().map(shorten).collect();
            Ok(settings)
        }
        Err(error) => Err(shorten(format!("{error:#}"))),
    }
}

#[track_caller]
fn assert_formation_errors(file: &str, expected: &[&str]) {
    assert_eq!(
        load_settings(Some(file.as_bytes()), &[], &[]).expect(file).formation_errors,
        expected,
        "{file}"
    );
}

#[track_caller]
fn assert_rejected(file: &str, expected: &str) {
    assert_eq!(load_settings(Some(file.as_bytes()), &[], &[]).expect_err(file), expected);
}

#[test]
fn valid_configurations_pass_new_cluster_checks() {
    assert_formation_errors(CONTROLLER_CONFIG, &[]);
    assert_formation_errors(
        "num.partitions=3\nyakt.http.listeners=http://127.0.0.1:0\nlog.dirs=/srv/yakt",
        &[],
    );
    assert_formation_errors(
        "process.roles=controller\nbroker.id=1\nlisteners=CONTROLLER://:0",
        &[],
    );
    let settings =
        load_settings(None, &[], &["listeners=CONTROLLER://127.0.0.1:19093", "node.id=5"]);
    assert_eq!(settings.expect("valid").formation_errors, Vec::<String>::new());
}

#[test]
fn missing_controller_keys_are_reported() {
    let edited_config = |from: &str, to: &str| CONTROLLER_CONFIG.replace(from, to);
    assert_formation_errors(
        &edited_config("voters=", "voter="),
        &["server.properties describes a controller without controller.quorum.voters or \
           controller.quorum.bootstrap.servers; it has controller.quorum.voter, which is not a key: \
           controller.quorum.voters is"],
    );
    assert_formation_errors(
        &edited_config("listeners=", "listener="),
        &[
            "server.properties describes a controller without listeners; it has listener, which is not a key: listeners \
           is",
        ],
    );
    // The default node id is not among the voters, but the missing keys are reported first.
    assert_rejected(
        &edited_config("node.id", "Node.Id"),
        "server.properties describes a controller without node.id; it has Node.Id, which is not a key: node.id is",
    );
    assert_formation_errors(
        "node.id=1\nnum.partitions=3",
        &["server.properties describes a controller without process.roles=controller, listeners, \
           controller.quorum.voters or controller.quorum.bootstrap.servers"],
    );
    assert_rejected(
        "broker.id=0\nlog.dirs=a\ncontroller.listener.names=CTRL\nzookeeper.connect=localhost:2181",
        "server.properties describes a controller without process.roles=controller, listeners, \
         controller.quorum.voters or controller.quorum.bootstrap.servers; with zookeeper.connect it is the file \
         of a broker before Kafka 4.0",
    );
    assert_formation_errors("", &["server.properties has no keys"]);
}

#[test]
fn non_controller_file_is_rejected() {
    let prefix = "server.properties is not the configuration of a controller: ";
    assert_rejected(
        "log4j.rootLogger=INFO",
        &format!("{prefix}it has no key of a controller; log4j.rootLogger is none"),
    );
    assert_rejected(
        "{\"process.roles\": \"controller\", \"node.id\": \"7\"}",
        &format!("{prefix}it must have lines like node.id=1, not JSON"),
    );
    assert_rejected(
        "{\n  \"node.id\": 7,\n  \"listeners\": \"CONTROLLER://a:1\"\n}\n",
        &format!("{prefix}it must have lines like node.id=1, not JSON"),
    );
    assert_rejected(
        "bootstrap.servers=localhost:9092\ncompression.type=none",
        &format!("{prefix}with bootstrap.servers it is the file of a client"),
    );
}

#[test]
fn broker_role_is_rejected_with_a_hint() {
    assert_rejected(
        &CONTROLLER_CONFIG.replace("roles=controller", "roles=broker,controller"),
        "process.roles=broker,controller: YAKt is only the controller. `yakt split \
         server.properties` writes one file for it and one for the broker, which needs another node.id. \
         To keep the server as it is, and get YAKt's console and history for it while it runs, use \
         `yakt observe server.properties`",
    );
    assert_rejected(
        &CONTROLLER_CONFIG.replace("roles=controller", "roles=broker"),
        "process.roles=broker: this is the configuration of a broker, for kafka-server-start.sh; \
         YAKt needs that of a controller",
    );
}

#[test]
fn implausible_values_fail_new_cluster_checks() {
    let config_with_key = |key: &str, value: &str| format!("{CONTROLLER_CONFIG}{key}={value}");
    let settings = load_settings(
        Some(config_with_key("controller.quorum.voters", "1@a:1,\\ \n 2@b:1").as_bytes()),
        &[],
        &[],
    );
    assert_eq!(
        settings.expect("valid").formation_errors,
        [
            "controller.quorum.voters=1@a:1,: it has an empty entry; if more was to follow in the next line, the \
          backslash must be the last character of this one"
        ]
    );
    assert_formation_errors(
        &config_with_key("controller.quorum.voters", "1@a:1,2@a:1"),
        &["controller.quorum.voters: 1 and 2 have the same address, a:1"],
    );
    for (directory, reason) in [
        ("\"/srv/a\"", "quotes are part of the name; leave them out"),
        ("~/a", "no shell replaces ~ and $ here; write the whole path"),
        ("$HOME/a", "no shell replaces ~ and $ here; write the whole path"),
        (
            "/srv/a # data",
            "what follows the # is part of the name; give a comment a line of its own",
        ),
        ("file:///srv/a", "it must be a path, not a URL"),
        ("C:/kafka", "there are no drives here; write a path like /srv/kafka"),
    ] {
        assert_formation_errors(
            &config_with_key("log.dirs", directory),
            &[&format!("log.dirs={directory}: {reason}")],
        );
    }
    assert_formation_errors(
        &config_with_key("log.dirs", "/srv/für"),
        &[
            "log.dirs=/srv/fÃ¼r: Java's properties files are no UTF-8; for /srv/für write /srv/f\\u00FCr",
        ],
    );
    assert_formation_errors(&config_with_key("log.dirs", "/srv/f\\u00FCr,/srv/a b,/srv/a#b"), &[]);
}

#[test]
fn bom_and_utf_16_files_are_decoded() {
    let with_bom = format!("\u{feff}{}", CONTROLLER_CONFIG.replace('\n', "\r\n"));
    let utf_16: Vec<u8> = with_bom.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let expected =
        load_settings(Some(CONTROLLER_CONFIG.as_bytes()), &[], &[]).expect("valid").given;
    for text in [with_bom.as_bytes(), &utf_16] {
        assert_eq!(load_settings(Some(text), &[], &[]).expect("valid").given, expected);
    }
}

#[test]
fn login_in_a_variable_must_be_utf_8() {
    let login = "a.B required user_a=\"gr\u{fffd}n\";";
    let environment = [("KAFKA_LISTENER_NAME_CONTROLLER_PLAIN_SASL_JAAS_CONFIG", login)];
    let result = load_settings(Some(CONTROLLER_CONFIG.as_bytes()), &environment, &[]);
    assert_eq!(
        format!("{:#}", result.expect_err("the password is changed")),
        "listener.name.controller.plain.sasl.jaas.config in the environment: it is not in UTF-8"
    );
}

#[test]
fn kafka_keys_are_read_from_the_environment() {
    let environment = [
        ("KAFKA_LOG_RETENTION_HOURS", "2"),
        ("KAFKA_MESSAGE_MAX_BYTES", "5000000 \r"),
        ("KAFKA_CFG_NUM_PARTITIONS", "4"),
        ("KAFKA_CFG_MIN_INSYNC_REPLICAS", "5"),
        ("KAFKA_MIN_INSYNC_REPLICAS", "2"),
    ];
    let settings =
        load_settings(Some(CONTROLLER_CONFIG.as_bytes()), &environment, &[]).expect("valid");
    assert_eq!(settings.given["log.retention.hours"], "2");
    assert_eq!(settings.given["message.max.bytes"], "5000000");
    assert_eq!((settings.num_partitions, settings.min_insync_replicas), (4, 2));
}

#[test]
fn empty_variable_does_not_remove_the_authorizer_of_the_file() {
    let line = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    for name in ["KAFKA_AUTHORIZER_CLASS_NAME", "KAFKA_CFG_AUTHORIZER_CLASS_NAME"] {
        let load = |line: &str, overrides: &[&str]| {
            let file = format!("{CONTROLLER_CONFIG}{line}");
            let settings = load_settings(Some(file.as_bytes()), &[(name, " ")], overrides).unwrap();
            let has_note = settings.notes.iter().any(|note| note.contains("is empty in the env"));
            (settings.authorizer_is_set, settings.authorizer_is_declined, has_note)
        };
        assert_eq!(load(line, &[]), (true, false, true));
        assert_eq!(load("", &[]), (false, true, false));
        assert!(load(line, &["authorizer.class.name="]).1);
    }
}

#[test]
fn environment_alone_can_configure_a_controller() {
    let variables = [
        ("KAFKA_CFG_NODE_ID", "1"),
        ("KAFKA_CFG_PROCESS_ROLES", "controller"),
        ("KAFKA_CFG_LISTENERS", "CONTROLLER://:9093"),
        ("KAFKA_CFG_CONTROLLER_LISTENER_NAMES", "CONTROLLER"),
        ("KAFKA_CFG_CONTROLLER_QUORUM_VOTERS", "0@kafka-0:9093,1@kafka-1:9093"),
    ];
    for prefix in ["KAFKA_CFG_", "KAFKA_"] {
        let environment =
            variables.map(|(name, value)| (name.replace("KAFKA_CFG_", prefix), value));
        let environment: Vec<(&str, &str)> =
            environment.iter().map(|(name, value)| (&**name, *value)).collect();
        let settings = load_settings(None, &environment, &[]).expect("valid");
        assert_eq!((settings.node_id.0, settings.controller_quorum_voters.len()), (1, 2));
        assert_eq!(settings.formation_errors, Vec::<String>::new());
        let settings = load_settings(None, &environment[..4], &[]).expect("valid");
        assert_eq!(
            settings.formation_errors,
            ["the environment describes a controller without controller.quorum.voters or \
              controller.quorum.bootstrap.servers"]
        );
    }
}

#[test]
fn misspelled_environment_variable_is_reported() {
    let environment = [
        ("YAKT_HTTP_LISTENER", "http://:80"),
        ("KAFKA_CONTROLLER_QUORUM_VOTER", "1@a:1"),
        ("KAFKA_CFG_NUM_PARTITIONS", "3"),
        ("KAFKA_HEAP_OPTS", "-Xmx1G"),
        ("KAFKA_JMX_PORT", "9999"),
    ];
    let note = |name: &str, suggestion: &str| {
        format!("{name} in the environment has no effect; the name must be {suggestion}")
    };
    let voter = note("KAFKA_CONTROLLER_QUORUM_VOTER", "KAFKA_CONTROLLER_QUORUM_VOTERS");
    let http = note("YAKT_HTTP_LISTENER", "YAKT_HTTP_LISTENERS");
    let settings = load_settings(None, &environment, &[]).expect("valid");
    assert_eq!((settings.notes, settings.formation_errors.len()), (vec![voter.clone(), http], 0));
    let node = [("KAFKA_PROCESS_ROLES", "controller"), ("KAFKA_NODE_ID", "1"), environment[1]];
    let errors = load_settings(None, &node, &[]).expect("valid").formation_errors;
    assert!(errors[0].ends_with(&voter), "{errors:?}");
}

#[test]
fn kubernetes_service_variables_are_ignored() {
    let mut environment = Vec::new();
    for service in
        ["YAKT", "KAFKA", "KAFKA_CONTROLLER", "KAFKA_LISTENERS", "KAFKA_LOG", "YAKT_HTTP"]
    {
        let port = "tcp://10.0.0.1:9093";
        environment.extend(
            ["PORT", "PORT_9093_TCP", "SERVICE_PORT_HTTP"]
                .map(|suffix| (format!("{service}_{suffix}"), port)),
        );
        environment.extend(
            ["SERVICE_HOST", "PORT_9093_TCP_ADDR"]
                .map(|suffix| (format!("{service}_{suffix}"), "10.0.0.1")),
        );
    }
    let environment: Vec<(&str, &str)> =
        environment.iter().map(|(name, value)| (&**name, *value)).collect();
    let settings = load_settings(None, &environment, &[]).expect("valid");
    assert_eq!(
        (settings.given.len(), settings.formation_errors.len(), settings.notes.len()),
        (0, 0, 0)
    );
    // No key has an environment variable with such a name.
    let kafka_keys: Vec<&str> = config_keys::BROKER.iter().map(|key| key.name).collect();
    for key in KafkaKeys(&kafka_keys).all() {
        let name = supported_keys::environment_name(key);
        let injected_suffixes = ["_PORT", "_SERVICE_HOST", "_ADDR", "_PROTO"];
        assert!(!injected_suffixes.iter().any(|suffix| name.ends_with(suffix)), "{name}");
    }
}

#[test]
fn existing_log_dir_with_comma_is_kept() {
    let root = tempfile::tempdir().expect("a directory");
    let name = format!("{}/one,two", root.path().display());
    let load = || {
        let file = format!("num.partitions=1\nlog.dir={name}");
        let settings = load_settings(Some(file.as_bytes()), &[], &[]).expect("valid");
        (settings.metadata_log_dir, settings.log_dirs.len())
    };
    assert_eq!(load(), (root.path().join("one"), 2));
    std::fs::create_dir(&name).expect("made");
    std::fs::write(Path::new(&name).join("meta.properties"), "").expect("written");
    assert_eq!(load(), (PathBuf::from(&name), 1));
}

#[test]
fn unresolved_provider_variable_is_rejected() {
    let assert_unresolved = |environment: &[(&str, &str)], file: &str| {
        let file = format!("{}{file}", CONTROLLER_CONFIG.replace("log.dirs=data\n", ""));
        let error =
            load_settings(Some(file.as_bytes()), environment, &[]).expect_err("must be refused");
        assert_eq!(
            error,
            "log.dirs: ${env:DATA} cannot be resolved: config.providers.env.class is not set; write the value \
             itself, or set KAFKA_LOG_DIRS"
        );
    };
    let directory = |environment: &[(&str, &str)], file: &str| {
        let file = format!("{}{file}", CONTROLLER_CONFIG.replace("log.dirs=data\n", ""));
        load_settings(Some(file.as_bytes()), environment, &[]).expect("valid").metadata_log_dir
    };
    assert_unresolved(&[], "config.providers=env\nlog.dirs=${env:DATA}");
    assert_unresolved(&[("KAFKA_CONFIG_PROVIDERS", "env")], "log.dirs=/a,${env:DATA}");
    let file = "config.providers=env\nlog.dirs=${env:DATA}\nssl.key.password=${env:KEY}";
    assert_eq!(directory(&[("KAFKA_LOG_DIRS", "/data")], file), PathBuf::from("/data"));
    // With its class the variable is looked up. Without a provider it is text, as in Kafka.
    let class = "org.apache.kafka.common.config.provider.EnvVarConfigProvider";
    let environment = [("KAFKA_CFG_CONFIG_PROVIDERS_ENV_CLASS", class), ("DATA", "/data")];
    assert_eq!(directory(&environment, file), PathBuf::from("/data"));
    for file in ["log.dirs=${a}", "config.providers=\nlog.dirs=${a}"] {
        assert_eq!(directory(&[], file), PathBuf::from("${a}"));
    }
}

#[test]
fn environment_sets_per_listener_keys() {
    let environment = [
        ("KAFKA_LISTENER_NAME_CONTROLLER_SCRAM___SHA___512_SASL_JAAS_CONFIG", "a"),
        ("KAFKA_CFG_LISTENER_NAME_PLANE__1_SSL_KEY_PASSWORD", "b"),
        ("KAFKA_LISTENER_NAME_PLANE__1_SSL_KEY_PASSWORD", "c"),
        ("KAFKA_LISTENERSNAME_X", "d"),
    ];
    let environment = environment.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let properties = properties_from_environment(environment, KafkaKeys::default());
    let expected = [
        ("listener.name.controller.scram-sha-512.sasl.jaas.config", "a"),
        ("listener.name.plane_1.ssl.key.password", "c"),
    ];
    assert_eq!(properties, expected.map(|(key, value)| (key.to_owned(), value.to_owned())).into());
}

fn notes_with(environment: &[(&str, &str)]) -> Vec<String> {
    load_settings(None, environment, &[]).unwrap().notes
}

#[test]
fn log_dir_is_said_to_have_no_effect_only_if_that_is_true() {
    assert_eq!(notes_with(&[("KAFKA_LOG_DIR", "a")]), [""; 0]);
    assert_eq!(notes_with(&[("KAFKA_CFG_LOG_DIR", "a")]), [""; 0]);
    assert_eq!(
        notes_with(&[("KAFKA_LOG_DIR", "a"), ("KAFKA_LOG_DIRS", "b")]),
        ["log.dir=a has no effect, because log.dirs=b takes precedence"]
    );
}

#[test]
fn variables_of_other_images_are_named_with_their_replacement() {
    for (name, remedy) in [
        ("KAFKA_SSL_KEYSTORE_FILENAME", "use KAFKA_SSL_KEYSTORE_LOCATION"),
        ("KAFKA_TLS_TRUSTSTORE_FILE", "use KAFKA_SSL_TRUSTSTORE_LOCATION"),
        ("KAFKA_CERTIFICATE_PASSWORD_FILE", "use KAFKA_SSL_KEYSTORE_PASSWORD"),
        ("KAFKA_CLUSTER_ID_FILE", "use CLUSTER_ID"),
        ("KAFKA_CFG_NO_SUCH_KEY", "neither Kafka nor YAKt has the key no.such.key"),
        ("KAFKA_CFG_NUM_PARTITION", "the name must be KAFKA_NUM_PARTITIONS"),
    ] {
        let expected = format!("{name} in the environment has no effect; {remedy}");
        assert_eq!(notes_with(&[(name, "1")]), [expected]);
    }
    for name in
        ["KAFKA_HEAP_OPTS", "KAFKA_SERVICE_HOST", "KAFKA_CLUSTER_ID", "KAFKA_CFG_NUM_PARTITIONS"]
    {
        assert_eq!(notes_with(&[(name, "1")]), [""; 0], "{name}");
    }
}

#[test]
fn times_of_own_keys_can_have_a_unit() {
    let overrides = ["yakt.history.retention.ms=2d", "yakt.log.comparison.wait.ms=1m30s"];
    let settings = load_settings(None, &[], &overrides).unwrap();
    assert_eq!(settings.yakt_history_retention_ms, 172_800_000);
    assert_eq!(settings.log_comparison_wait_ms, 90_000);
    let settings = load_settings(None, &[], &["yakt.history.retention.ms=-1"]).unwrap();
    assert_eq!(settings.yakt_history_retention_ms, -1);
    for refused in ["yakt.history.retention.ms=1M", "broker.session.timeout.ms=9s"] {
        assert!(load_settings(None, &[], &[refused]).unwrap_err().starts_with(refused));
    }
}

#[test]
fn file_of_kcat_is_refused_with_its_foreign_keys() {
    let text = b"security.protocol=SASL_PLAINTEXT\nsasl.mechanisms=PLAIN\nsasl.username=a\n";
    let properties = parse_properties(text).unwrap();
    let error = crate::settings::listener_security::of_client(&properties).unwrap_err();
    let remedy = "replace sasl.mechanisms by sasl.mechanism, sasl.username by sasl.jaas.config";
    assert!(error.ends_with(remedy), "{error}");
}
