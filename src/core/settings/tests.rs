use super::suggestions::KafkaKeys;
use super::*;

/// Some of Kafka's keys that YAKt does not use.
const KAFKA_KEYS: KafkaKeys<'static> =
    KafkaKeys(&["log.retention.hours", "num.io.threads", "ssl.key.password"]);

fn load_settings(
    file: &str,
    environment: &[(&str, &str)],
    overrides: &[&str],
) -> anyhow::Result<Settings> {
    let mut properties = parse_properties(file.as_bytes())?;
    let environment =
        environment.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    properties.extend(sources::properties_from_environment(environment, KAFKA_KEYS));
    for text in overrides {
        let (key, value) = text.split_once('=').expect("tests write key=value");
        properties.insert(key.to_owned(), value.to_owned());
    }
    let mut settings = Settings::parse(properties)?;
    settings.check_consistency(true)?;
    settings.add_startup_notes(KAFKA_KEYS);
    Ok(settings)
}

#[track_caller]
fn assert_rejected(file: &str, expected: &str) {
    let error = load_settings(file, &[], &[]).expect_err("must be refused");
    assert_eq!(format!("{error:#}"), expected);
}

#[test]
fn later_sources_take_precedence() {
    let file = "node.id=1\nnum.partitions = 2\ndefault.replication.factor: 3\n";
    let environment = [("KAFKA_NUM_PARTITIONS", "4"), ("KAFKA_DEFAULT_REPLICATION_FACTOR", "5")];
    let settings =
        load_settings(file, &environment, &["default.replication.factor=6"]).expect("valid");
    let actual = (settings.node_id.0, settings.num_partitions, settings.default_replication_factor);
    assert_eq!(actual, (1, 4, 6));
    assert_eq!(settings.given["default.replication.factor"], "6");
    assert_eq!(settings.notes, Vec::<String>::new());
}

#[test]
fn unknown_environment_variables_are_ignored() {
    let unrelated_variables =
        [("YAKT_PORT", "tcp://10.0.0.1:80"), ("KAFKA_HEAP_OPTS", "-Xmx1G"), ("NODE_ID", "5")];
    let settings = load_settings("", &unrelated_variables, &[]).expect("valid");
    assert_eq!(settings.given, BTreeMap::new());
}

#[test]
fn empty_configuration_equals_the_defaults() {
    let settings = load_settings("", &[], &[]).expect("valid");
    assert_eq!(format!("{settings:?}"), format!("{:?}", Settings::default()));
    assert_eq!(settings.bootstrap_server(), "127.0.0.1:9093");
}

#[test]
fn broker_id_is_an_alias_of_node_id() {
    for text in ["broker.id=7", "broker.id=7\nnode.id=7"] {
        let settings = load_settings(text, &[], &[]).expect("valid");
        assert_eq!((settings.node_id.0, settings.notes.len()), (7, 0), "{text}");
    }
}

#[test]
fn invalid_value_error_names_key_and_constraint() {
    assert_rejected(
        "num.partitions=0",
        "num.partitions=0: it must be a whole number from 1 to 2147483647",
    );
    assert_rejected("node.id=-1", "node.id=-1: it must be a whole number from 0 to 2147483647");
    assert_rejected(
        "auto.leader.rebalance.enable=yes",
        "auto.leader.rebalance.enable=yes: it must be true or false",
    );
    assert_rejected(
        "process.roles=broker,controller",
        "process.roles=broker,controller: YAKt is a controller; it must be controller, and brokers run beside it",
    );
    assert_rejected(
        "yakt.histroy=1",
        "yakt.histroy=1: there is no such key; known are yakt.http.listeners, yakt.http.metrics.listeners, \
         yakt.http.writes, yakt.http.console, yakt.cluster.name, yakt.crash.detection.enable, \
         yakt.log.comparison.enable, yakt.log.comparison.wait.ms, yakt.moves.max, yakt.moves.max.per.broker, yakt.moves.disk.max.percent, yakt.moves.broker.timeout.ms, \
         yakt.moves.sizes, yakt.moves.client.config, yakt.moves.listener.name, yakt.log, \
         yakt.log.format, yakt.history.retention.ms, yakt.history.retention.bytes, yakt.history.memory.bytes",
    );
    assert_rejected(
        "yakt.history.retention.ms=-2",
        "yakt.history.retention.ms=-2: it must be a whole number of at least -1",
    );
    assert_rejected("node.id=1\nbroker.id=2", "broker.id=2: it must be the same as node.id=1");
    assert_rejected(
        "node.id=3\ncontroller.quorum.voters=1@a:1,2@b:2",
        "node.id=3: it must be one of controller.quorum.voters=1@a:1,2@b:2",
    );
    assert_rejected(
        "controller.listener.names=CTRL",
        "controller.listener.names=CTRL: its first name must be one of listeners",
    );
    assert_rejected(
        "listeners=CONTROLLER://:9093,PLAINTEXT://:9092",
        "listeners=PLAINTEXT: a controller may only have listeners that controller.listener.names names",
    );
    assert_rejected(
        "advertised.listeners=PLAINTEXT://a:9092",
        "advertised.listeners=PLAINTEXT: a controller may only have listeners that controller.listener.names names",
    );
    assert_rejected(
        "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\nsasl.enabled.mechanisms=PLAIN",
        "PLAIN needs a line listener.name.controller.plain.sasl.jaas.config=\
         org.apache.kafka.common.security.plain.PlainLoginModule required ...;",
    );
    assert_rejected(
        "listener.security.protocol.map=OTHER:PLAINTEXT",
        "listener.security.protocol.map: it must contain the protocol of CONTROLLER, like CONTROLLER:PLAINTEXT or \
         CONTROLLER:SASL_SSL",
    );
    assert_rejected(
        "controller.quorum.fetch.timeout.ms=100",
        "controller.quorum.fetch.timeout.ms=100: it must be at least 180, three heartbeats of the quorum",
    );
    assert_rejected(
        "process.roles=\"controller\"",
        "process.roles=\"controller\": YAKt is a controller; it must be controller, and brokers run beside it, \
         without quotes",
    );
    assert_rejected(
        "num.partitions=3 # three",
        "num.partitions=3 # three: it must be a whole number from 1 to 2147483647, and a comment needs a line of \
         its own",
    );
}

#[test]
fn election_timeout_determines_raft_timers() {
    let check = |file: &str, expected| {
        let settings = load_settings(file, &[], &[]).expect(file);
        assert_eq!(
            (
                settings.raft_heartbeat_ms,
                settings.raft_election_min_ms,
                settings.raft_election_max_ms
            ),
            expected
        );
        assert_eq!(settings.notes.len(), 1);
    };
    check("controller.quorum.election.timeout.ms=1000", (166, 500, 1000));
    // Three heartbeats fit into the fetch timeout, whether it is Kafka's default or configured.
    check("controller.quorum.election.timeout.ms=5000", (666, 2500, 5000));
    let fetch = "controller.quorum.fetch.timeout.ms";
    check(&format!("controller.quorum.election.timeout.ms=5000\n{fetch}=300"), (100, 2500, 5000));
}

#[test]
fn fetch_timeout_note_names_the_election_timeout() {
    let settings =
        load_settings("controller.quorum.fetch.timeout.ms=20000", &[], &[]).expect("valid");
    let expected = "controller.quorum.fetch.timeout.ms=20000: unlike in Kafka it does not delay \
     elections, which begin after 1000 ms without a heartbeat; see \
     controller.quorum.election.timeout.ms";
    assert_eq!(settings.notes, [expected]);
}

#[test]
fn http_writes_default_to_loopback_only() {
    let writes = |file: &str| load_settings(file, &[], &[]).expect("valid").yakt_http_writes;
    assert!(writes(""));
    assert!(writes("yakt.http.listeners="));
    assert!(writes("yakt.http.listeners=http://[::1]:80,http://localhost:81"));
    assert!(!writes("yakt.http.listeners=http://127.0.0.1:80,http://0.0.0.0:81"));
    assert!(!writes("yakt.http.listeners=http://:80"));
    assert!(writes("yakt.http.listeners=http://:80\nyakt.http.writes=true"));
    assert!(!writes("yakt.http.writes=false"));
}

#[test]
fn metadata_dir_defaults_to_first_log_dir() {
    let dirs = |file: &str| {
        let settings = load_settings(file, &[], &[]).expect("valid");
        (settings.metadata_log_dir, settings.log_dirs.len())
    };
    assert_eq!(dirs(""), ("yakt-data".into(), 1));
    assert_eq!(dirs("log.dirs=a, b"), ("a".into(), 2));
    assert_eq!(dirs("log.dir=a"), ("a".into(), 1));
    assert_eq!(dirs("log.dir=a,b"), ("a".into(), 2));
    assert_eq!(dirs("log.dir=z\nlog.dirs=a"), ("a".into(), 1));
    assert_eq!(dirs("log.dirs=a\nmetadata.log.dir=m"), ("m".into(), 1));
}

#[test]
fn only_standard_authorizer_is_accepted() {
    let authorizer =
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let settings = load_settings(authorizer, &[], &[]).expect("valid");
    assert!(settings.authorizer_is_set);
    let settings = load_settings("authorizer.class.name=", &[], &[]).expect("valid");
    assert!(!settings.authorizer_is_set && settings.notes.is_empty());
    assert_rejected(
        "authorizer.class.name=com.example.Mine",
        "authorizer.class.name=com.example.Mine: it must be \
         org.apache.kafka.metadata.authorizer.StandardAuthorizer, or empty",
    );
}

#[test]
fn super_users_come_only_from_configuration() {
    let settings = |file: &str| {
        let file = format!(
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n{file}"
        );
        let properties = parse_properties(file.as_bytes()).expect("a file");
        Settings::from_given(properties).expect("valid")
    };
    let check = |file: &str, users: &[&str], refuses: bool, expected: &[&str]| {
        let settings = settings(file);
        assert!(settings.super_users.iter().eq(users), "{file}: {:?}", settings.super_users);
        assert_eq!(settings.refuses_all_brokers().is_some(), refuses, "{file}");
        let notes = settings.notes_on_authorization();
        assert_eq!(notes.len(), expected.len(), "{file}: {notes:?}");
        for (note, expected) in notes.iter().zip(expected) {
            assert!(note.contains(expected), "{file}: {notes:?}");
        }
    };
    let anonymous_principal = "User:ANONYMOUS";
    check("", &[], true, &["Set super.users=User:ANONYMOUS, or authenticate them"]);
    check(
        "super.users= User:a ;;User:CN=b,O=c",
        &["User:CN=b,O=c", "User:a"],
        true,
        &["Set super.users=User:CN=b,O=c;User:a;User:ANONYMOUS,"],
    );
    let open_note = "anyone who reaches the port has full access";
    check("super.users=User:ANONYMOUS", &[anonymous_principal], false, &[open_note]);
    check(
        "super.users=a;User:ANONYMOUS",
        &[anonymous_principal, "a"],
        false,
        &[open_note, "super.users has the invalid entry a"],
    );
    check("super.users=User:a,User:b", &["User:a,User:b"], true, &["Set", "has the invalid entry"]);
    let protocol = |protocol: &str, extra_lines: &str| {
        format!(
            "listener.security.protocol.map=CONTROLLER:{protocol}\nsasl.enabled.mechanisms=PLAIN\n\
             sasl.mechanism.controller.protocol=PLAIN\n\
             listener.name.controller.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule \
             required username=\"c\" password=\"p\" user_c=\"p\";\n{extra_lines}"
        )
    };
    for sasl in ["SASL_SSL", "SASL_PLAINTEXT"] {
        check(&protocol(sasl, "super.users=User:c"), &["User:c"], false, &[]);
        check(&protocol(sasl, ""), &[], false, &["Add User:c to super.users"]);
    }
    for no_client_auth in ["", "ssl.client.auth=none"] {
        check(
            &protocol("SSL", no_client_auth),
            &[],
            true,
            &["listener CONTROLLER has no authentic"],
        );
    }
    check(&protocol("SSL", "listener.name.controller.ssl.client.auth=required"), &[], false, &[]);
    // Kafka ignores it, too, and the listener stays open.
    let uppercase = protocol("SSL", "listener.name.CONTROLLER.ssl.client.auth=required");
    check(&uppercase, &[], true, &["listener CONTROLLER has no authentication"]);
    let notes = settings(&uppercase).notes.join("\n");
    assert!(notes.contains("in lower case, listener.name.controller.ssl.client.auth"), "{notes}");
}

#[test]
fn policy_class_is_rejected() {
    for key in ["create.topic.policy.class.name", "alter.config.policy.class.name"] {
        assert_rejected(
            &format!("{key}=com.example.Mine"),
            &format!(
                "{key}=com.example.Mine: it must be empty, since YAKt cannot run Java classes. Rules of yakt policy \
                 replace it: see \"Replace a policy class\" in docs/policy.md"
            ),
        );
        let settings = load_settings(&format!("{key}="), &[], &[]).expect("valid");
        assert_eq!(settings.notes, Vec::<String>::new());
    }
}

#[test]
fn quota_callback_is_ignored_with_a_note() {
    let notes = |class: &str| {
        let text = format!("client.quota.callback.class={class}");
        load_settings(&text, &[], &[]).expect("valid").notes.concat()
    };
    assert!(notes("com.example.Mine").contains("com.example.Mine is ignored"));
    assert_eq!(notes("io.strimzi.kafka.quotas.StaticQuotaCallback"), "");
}

#[test]
fn utf_8_is_decoded_only_in_yakt_keys() {
    let settings =
        load_settings("yakt.cluster.name=Zürich\nsuper.users=User:jörg", &[], &[]).expect("valid");
    assert_eq!(settings.given["yakt.cluster.name"], "Zürich");
    assert_eq!(settings.given["super.users"], "User:jÃ¶rg");
    let note = "saved as UTF-8, but read as ISO-8859-1, as by Kafka: super.users. ";
    assert!(settings.notes.iter().any(|line| line.starts_with(note)), "{:?}", settings.notes);
}

#[test]
fn debug_output_and_notes_hide_secrets() {
    let settings =
        load_settings("delegation.token.secret.key=hush\nssl.key.password=hush", &[], &[]);
    let settings = settings.expect("valid");
    let secret_key = settings.delegation_token_secret_key.as_ref();
    assert_eq!(secret_key.map(|key| key.0.as_slice()), Some(&b"hush"[..]));
    assert!(!format!("{settings:?} {secret_key:?} {:?}", settings.notes).contains("hush"));
    assert_rejected(
        "delegation.token.secret.key=",
        "delegation.token.secret.key=: it must not be empty",
    );
}

#[test]
fn tiered_storage_is_enabled_by_file_or_environment() {
    for (file, environment) in [
        ("remote.log.storage.system.enable=true", &[][..]),
        ("", &[("KAFKA_REMOTE_LOG_STORAGE_SYSTEM_ENABLE", "true")]),
    ] {
        let settings = load_settings(file, environment, &[]).expect("valid");
        assert_eq!(settings.given["remote.log.storage.system.enable"], "true");
        assert_eq!(settings.notes, Vec::<String>::new());
    }
}

#[test]
fn unused_and_unknown_keys_are_reported_once() {
    let settings = load_settings(
        "log.retention.hours=2\nnum.io.threads=8\nnode.id=1\nnum.partition=3\nmine=4",
        &[],
        &[],
    );
    let settings = settings.expect("valid");
    let expected = [
        "ignored, except when configurations are described or checked: log.retention.hours, num.io.threads",
        "neither Kafka nor YAKt has these keys: mine, num.partition (is num.partitions meant?)",
    ];
    assert_eq!(settings.notes, expected);
    assert_eq!(settings.given["num.io.threads"], "8");
}

#[test]
fn bootstrap_server_uses_the_advertised_listener() {
    let file =
        "listeners=CONTROLLER://0.0.0.0:9093\nadvertised.listeners=CONTROLLER://[fe80::1]:9193";
    assert_eq!(load_settings(file, &[], &[]).expect("valid").bootstrap_server(), "[fe80::1]:9193");
    assert_eq!(
        load_settings("listeners=CONTROLLER://:9093", &[], &[]).expect("valid").bootstrap_server(),
        "localhost:9093"
    );
}
