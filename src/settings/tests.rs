use super::suggestions::KafkaKeys;
use super::*;

/// Some of Kafka's keys that YAKt does not use.
const KAFKAS: KafkaKeys<'static> =
    KafkaKeys(&["log.retention.hours", "num.io.threads", "ssl.key.password"]);

fn load(file: &str, environment: &[(&str, &str)], overrides: &[&str]) -> anyhow::Result<Settings> {
    let mut given = parse_properties(file.as_bytes())?;
    let environment =
        environment.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    given.extend(sources::from_environment(environment, KAFKAS));
    for text in overrides {
        let (key, value) = text.split_once('=').expect("tests write key=value");
        given.insert(key.to_owned(), value.to_owned());
    }
    let mut settings = Settings::typed(given)?;
    settings.check(true)?;
    settings.add_startup_notes(KAFKAS);
    Ok(settings)
}

#[track_caller]
fn refused(file: &str, expected: &str) {
    let error = load(file, &[], &[]).expect_err("must be refused");
    assert_eq!(format!("{error:#}"), expected);
}

#[test]
fn later_sources_win() {
    let file = "node.id=1\nnum.partitions = 2\ndefault.replication.factor: 3\n";
    let environment = [("KAFKA_NUM_PARTITIONS", "4"), ("KAFKA_DEFAULT_REPLICATION_FACTOR", "5")];
    let settings = load(file, &environment, &["default.replication.factor=6"]).expect("valid");
    let found = (settings.node_id.0, settings.num_partitions, settings.default_replication_factor);
    assert_eq!(found, (1, 4, 6));
    assert_eq!(settings.given["default.replication.factor"], "6");
    assert_eq!(settings.notes, Vec::<String>::new());
}

#[test]
fn only_known_names_of_the_environment_count() {
    let strange =
        [("YAKT_PORT", "tcp://10.0.0.1:80"), ("KAFKA_HEAP_OPTS", "-Xmx1G"), ("NODE_ID", "5")];
    let settings = load("", &strange, &[]).expect("valid");
    assert_eq!(settings.given, BTreeMap::new());
}

#[test]
fn nothing_given_is_the_embedded_default() {
    let settings = load("", &[], &[]).expect("valid");
    assert_eq!(format!("{settings:?}"), format!("{:?}", Settings::default()));
    assert_eq!(settings.bootstrap_server(), "127.0.0.1:9093");
}

#[test]
fn a_node_may_have_its_id_under_the_old_name() {
    for text in ["broker.id=7", "broker.id=7\nnode.id=7"] {
        let settings = load(text, &[], &[]).expect("valid");
        assert_eq!((settings.node_id.0, settings.notes.len()), (7, 0), "{text}");
    }
}

#[test]
fn a_wrong_value_stops_the_start_with_key_value_and_what_is_allowed() {
    refused("num.partitions=0", "num.partitions=0: it must be a whole number from 1 to 2147483647");
    refused("node.id=-1", "node.id=-1: it must be a whole number from 0 to 2147483647");
    refused(
        "auto.leader.rebalance.enable=yes",
        "auto.leader.rebalance.enable=yes: it must be true or false",
    );
    refused(
        "process.roles=broker,controller",
        "process.roles=broker,controller: YAKt is a controller; it must be controller, and brokers run beside it",
    );
    refused(
        "yakt.histroy=1",
        "yakt.histroy=1: there is no such key; known are yakt.http.listeners, yakt.http.metrics.listeners, \
         yakt.http.writes, yakt.http.console, yakt.cluster.name, yakt.crash.detection.enable, yakt.moves.max, \
         yakt.moves.max.per.broker, yakt.moves.disk.max.percent, yakt.moves.broker.timeout.ms, \
         yakt.moves.sizes, yakt.moves.client.config, yakt.moves.listener.name, yakt.log, \
         yakt.log.format, yakt.history.retention.ms, yakt.history.retention.bytes",
    );
    refused(
        "yakt.history.retention.ms=-2",
        "yakt.history.retention.ms=-2: it must be a whole number of at least -1",
    );
    refused("node.id=1\nbroker.id=2", "broker.id=2: it must be the same as node.id=1");
    refused(
        "node.id=3\ncontroller.quorum.voters=1@a:1,2@b:2",
        "node.id=3: it must be one of controller.quorum.voters=1@a:1,2@b:2",
    );
    refused(
        "controller.listener.names=CTRL",
        "controller.listener.names=CTRL: its first name must be one of listeners",
    );
    refused(
        "listeners=CONTROLLER://:9093,PLAINTEXT://:9092",
        "listeners=PLAINTEXT: a controller may only have listeners that controller.listener.names names",
    );
    refused(
        "advertised.listeners=PLAINTEXT://a:9092",
        "advertised.listeners=PLAINTEXT: a controller may only have listeners that controller.listener.names names",
    );
    refused(
        "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\nsasl.enabled.mechanisms=PLAIN",
        "PLAIN needs a line listener.name.controller.plain.sasl.jaas.config=\
         org.apache.kafka.common.security.plain.PlainLoginModule required ...;",
    );
    refused(
        "listener.security.protocol.map=OTHER:PLAINTEXT",
        "listener.security.protocol.map: it must contain the protocol of CONTROLLER, like CONTROLLER:PLAINTEXT or \
         CONTROLLER:SASL_SSL",
    );
    refused(
        "controller.quorum.fetch.timeout.ms=100",
        "controller.quorum.fetch.timeout.ms=100: it must be at least 180, three heartbeats of the quorum",
    );
    refused(
        "process.roles=\"controller\"",
        "process.roles=\"controller\": YAKt is a controller; it must be controller, and brokers run beside it, \
         without quotes",
    );
    refused(
        "num.partitions=3 # three",
        "num.partitions=3 # three: it must be a whole number from 1 to 2147483647, and a comment needs a line of \
         its own",
    );
}

#[test]
fn the_election_timeout_gives_rafts_three_times() {
    let check = |file: &str, times| {
        let it = load(file, &[], &[]).expect(file);
        assert_eq!((it.raft_heartbeat_ms, it.raft_election_min_ms, it.raft_election_max_ms), times);
        assert_eq!(it.notes.len(), 1);
    };
    check("controller.quorum.election.timeout.ms=1000", (166, 500, 1000));
    // Three heartbeats fit into the fetch timeout, whether it is Kafka's default or configured.
    check("controller.quorum.election.timeout.ms=5000", (666, 2500, 5000));
    let fetch = "controller.quorum.fetch.timeout.ms";
    check(&format!("controller.quorum.election.timeout.ms=5000\n{fetch}=300"), (100, 2500, 5000));
}

#[test]
fn a_long_fetch_timeout_gets_a_note_that_names_the_election_timeout() {
    let settings = load("controller.quorum.fetch.timeout.ms=20000", &[], &[]).expect("valid");
    let expected = "controller.quorum.fetch.timeout.ms=20000: unlike in Kafka it does not delay \
     elections, which begin after 200 to 350 ms without a heartbeat; see \
     controller.quorum.election.timeout.ms";
    assert_eq!(settings.notes, [expected]);
}

#[test]
fn http_may_write_by_default_only_on_loopback() {
    let writes = |file: &str| load(file, &[], &[]).expect("valid").yakt_http_writes;
    assert!(writes(""));
    assert!(writes("yakt.http.listeners="));
    assert!(writes("yakt.http.listeners=http://[::1]:80,http://localhost:81"));
    assert!(!writes("yakt.http.listeners=http://127.0.0.1:80,http://0.0.0.0:81"));
    assert!(!writes("yakt.http.listeners=http://:80"));
    assert!(writes("yakt.http.listeners=http://:80\nyakt.http.writes=true"));
    assert!(!writes("yakt.http.writes=false"));
}

#[test]
fn the_metadata_directory() {
    let dirs = |file: &str| {
        let settings = load(file, &[], &[]).expect("valid");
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
fn an_authorizer_is_kafkas_own_or_none() {
    let authorizer =
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let settings = load(authorizer, &[], &[]).expect("valid");
    assert!(settings.authorizer_is_set);
    let settings = load("authorizer.class.name=", &[], &[]).expect("valid");
    assert!(!settings.authorizer_is_set && settings.notes.is_empty());
    refused(
        "authorizer.class.name=com.example.Mine",
        "authorizer.class.name=com.example.Mine: it must be \
         org.apache.kafka.metadata.authorizer.StandardAuthorizer, or empty",
    );
}

#[test]
fn super_users_are_only_those_in_the_file() {
    let settings = |file: &str| {
        let file = format!(
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n{file}"
        );
        let given = parse_properties(file.as_bytes()).expect("a file");
        Settings::from_given(given).expect("valid")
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
    let anonymous = "User:ANONYMOUS";
    check("", &[], true, &["Set super.users=User:ANONYMOUS, or authenticate them"]);
    check(
        "super.users= User:a ;;User:CN=b,O=c",
        &["User:CN=b,O=c", "User:a"],
        true,
        &["Set super.users=User:CN=b,O=c;User:a;User:ANONYMOUS,"],
    );
    let open = "anyone who reaches the port has full access";
    check("super.users=User:ANONYMOUS", &[anonymous], false, &[open]);
    check(
        "super.users=a;User:ANONYMOUS",
        &[anonymous, "a"],
        false,
        &[open, "super.users has the invalid entry a"],
    );
    check("super.users=User:a,User:b", &["User:a,User:b"], true, &["Set", "has the invalid entry"]);
    let protocol = |protocol: &str, more: &str| {
        format!(
            "listener.security.protocol.map=CONTROLLER:{protocol}\nsasl.enabled.mechanisms=PLAIN\n\
             sasl.mechanism.controller.protocol=PLAIN\n\
             listener.name.controller.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule \
             required username=\"c\" password=\"p\" user_c=\"p\";\n{more}"
        )
    };
    for sasl in ["SASL_SSL", "SASL_PLAINTEXT"] {
        check(&protocol(sasl, "super.users=User:c"), &["User:c"], false, &[]);
        check(&protocol(sasl, ""), &[], false, &["Add User:c to super.users"]);
    }
    for asks_nobody in ["", "ssl.client.auth=none"] {
        check(&protocol("SSL", asks_nobody), &[], true, &["listener CONTROLLER has no authentic"]);
    }
    check(&protocol("SSL", "listener.name.controller.ssl.client.auth=required"), &[], false, &[]);
    // Kafka ignores it, too, and the listener stays open.
    let capitals = protocol("SSL", "listener.name.CONTROLLER.ssl.client.auth=required");
    check(&capitals, &[], true, &["listener CONTROLLER has no authentication"]);
    let notes = settings(&capitals).notes.join("\n");
    assert!(notes.contains("in lower case, listener.name.controller.ssl.client.auth"), "{notes}");
}

#[test]
fn a_policy_that_would_not_be_asked_stops_the_start() {
    for key in ["create.topic.policy.class.name", "alter.config.policy.class.name"] {
        refused(
            &format!("{key}=com.example.Mine"),
            &format!(
                "{key}=com.example.Mine: it must be empty, since YAKt cannot run Java classes. Rules of yakt policy \
                 replace it: see \"Replace a policy class\" in docs/policy.md"
            ),
        );
        let settings = load(&format!("{key}="), &[], &[]).expect("valid");
        assert_eq!(settings.notes, Vec::<String>::new());
    }
}

#[test]
fn quota_callback_stops_the_start_unless_it_is_strimzis() {
    let error =
        load("client.quota.callback.class=com.example.Mine", &[], &[]).expect_err("refused");
    assert!(error.to_string().contains("com.example.Mine: it must be empty"), "{error}");
    load("client.quota.callback.class=io.strimzi.kafka.quotas.StaticQuotaCallback", &[], &[])
        .expect("valid");
}

#[test]
fn utf_8_is_decoded_in_own_keys_and_reported_in_kafkas() {
    let settings =
        load("yakt.cluster.name=Zürich\nsuper.users=User:jörg", &[], &[]).expect("valid");
    assert_eq!(settings.given["yakt.cluster.name"], "Zürich");
    assert_eq!(settings.given["super.users"], "User:jÃ¶rg");
    let note = "saved as UTF-8, but read as ISO-8859-1, as by Kafka: super.users. ";
    assert!(settings.notes.iter().any(|it| it.starts_with(note)), "{:?}", settings.notes);
}

#[test]
fn what_was_given_is_not_shown() {
    let settings = load("delegation.token.secret.key=hush\nssl.key.password=hush", &[], &[]);
    let settings = settings.expect("valid");
    let secret_key = settings.delegation_token_secret_key.as_ref();
    assert_eq!(secret_key.map(|key| key.0.as_slice()), Some(&b"hush"[..]));
    assert!(!format!("{settings:?} {secret_key:?} {:?}", settings.notes).contains("hush"));
    refused("delegation.token.secret.key=", "delegation.token.secret.key=: it must not be empty");
}

#[test]
fn tiered_storage_is_on_by_the_environment_as_by_the_file() {
    for (file, environment) in [
        ("remote.log.storage.system.enable=true", &[][..]),
        ("", &[("KAFKA_REMOTE_LOG_STORAGE_SYSTEM_ENABLE", "true")]),
    ] {
        let settings = load(file, environment, &[]).expect("valid");
        assert_eq!(settings.given["remote.log.storage.system.enable"], "true");
        assert_eq!(settings.notes, Vec::<String>::new());
    }
}

#[test]
fn keys_without_a_row_are_named_once() {
    let settings = load(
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
fn others_reach_this_node_by_its_advertised_listener() {
    let file =
        "listeners=CONTROLLER://0.0.0.0:9093\nadvertised.listeners=CONTROLLER://[fe80::1]:9193";
    assert_eq!(load(file, &[], &[]).expect("valid").bootstrap_server(), "[fe80::1]:9193");
    assert_eq!(
        load("listeners=CONTROLLER://:9093", &[], &[]).expect("valid").bootstrap_server(),
        "localhost:9093"
    );
}
