//! Splits a configuration with `process.roles=broker,controller`, as Apache ships it, into one for YAKt and
//! one for a broker on the same machine. Keys that both need stay in both, including comments.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;

use anyhow::{Context, ensure};

use super::listeners::{join, parse_listeners, parse_names, parse_servers, parse_voters};
use super::properties::{bytes, escape, letters, lines};
use crate::base::ids::{BrokerId, Endpoint};
use crate::base::text::normalization::distinct_list;
use crate::settings::listeners::LOCALHOST;

/// The default difference between the id of the broker and that of the controller. It keeps the ids unique if
/// the files of all nodes of a cluster are split separately.
const BROKER_ID_OFFSET: i32 = 100;
/// The default difference of the ids for the controllers, if the brokers keep their ids.
const CONTROLLER_ID_OFFSET: i32 = 1_000;
/// Kafka's default of `log.dir`.
const LOG_DIR: &str = "/tmp/kafka-logs";
/// Controllers that share a host cannot all have the default HTTP port. Each gets this one plus the last digits of its id.
const SHARED_HOST_HTTP_PORT: i32 = 15_000;
const SHARED_HOST_HTTP_PORT_COUNT: i32 = 1_000;
const AUTO_JOIN: &str = "controller.quorum.auto.join.enable";
const HTTP_LISTENERS: &str = "yakt.http.listeners";
/// Keys of brokers only.
const BROKER_ONLY_KEYS: [&str; 3] =
    ["inter.broker.listener.name", "security.inter.broker.protocol", "early.start.listeners"];

/// Which half gets another `node.id`. Both cannot have the same one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NewNodeId {
    /// The broker, for a new cluster: this id, or one above the controller's.
    Broker(Option<i32>),
    /// The controller, so that the broker can continue with its data.
    Controller,
}

/// The two configurations.
#[derive(Debug)]
pub struct SplitConfig {
    /// How a new cluster would start.
    pub first_start: FirstStart,
    /// The file for YAKt.
    pub controller: Vec<u8>,
    /// Its `node.id`.
    pub controller_id: i32,
    /// The file for the broker.
    pub broker: Vec<u8>,
    /// Its `node.id`.
    pub broker_id: i32,
    /// The data directories of the broker.
    pub log_dirs: Vec<PathBuf>,
    /// Its metadata directory.
    pub metadata_dir: PathBuf,
    /// The addresses of all controllers.
    pub controllers: String,
}

/// How the controller becomes a voter of a new cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FirstStart {
    /// `yakt run` needs no other step: the file lists the voters, or names no other controller.
    Run,
    /// The quorum begins with this controller, which is the first bootstrap server.
    Standalone,
    /// The quorum begins with the controller at this address. The file does not show that this is the same one.
    Join(String),
}

/// Changed keys with their new value; `None` removes the key.
type KeyReplacements = BTreeMap<&'static str, Option<String>>;

/// Splits the contents of a file.
pub fn split(text: &[u8], new_id: NewNodeId) -> anyhow::Result<SplitConfig> {
    let text = letters(text)?;
    let properties: BTreeMap<String, String> =
        lines(&text)?.into_iter().filter_map(|line| line.entry).collect();
    let get =
        |key: &str| properties.get(key).map(|value| value.trim()).filter(|value| !value.is_empty());
    let require = |key: &str| get(key).with_context(|| format!("it has no {key}"));

    let roles: Vec<&str> = require("process.roles")?.split(',').map(str::trim).collect();
    ensure!(
        roles.contains(&"broker") && roles.contains(&"controller"),
        "process.roles={}: it must be broker,controller",
        roles.join(",")
    );
    let node_id = get("node.id").or_else(|| get("broker.id")).context("it has no node.id")?;
    let node_id: i32 = node_id.parse().with_context(|| format!("node.id={node_id}"))?;
    let voters = parse_voters(get("controller.quorum.voters").unwrap_or_default())
        .map_err(|error| anyhow::anyhow!("controller.quorum.voters: {error}"))?;
    let is_free = |id: &i32| *id != node_id && voters.iter().all(|(voter, ..)| voter.0 != *id);
    let (controller_id, broker_id) = match new_id {
        NewNodeId::Broker(Some(id)) => {
            ensure!(is_free(&id), "{id} is a controller's node.id");
            (node_id, id)
        }
        NewNodeId::Broker(None) => {
            let first_candidate_id = node_id.saturating_add(BROKER_ID_OFFSET);
            let free_id = (first_candidate_id..i32::MAX).find(is_free);
            (node_id, free_id.context("set --broker-id")?)
        }
        NewNodeId::Controller => (yakt_node_id(node_id)?, node_id),
    };
    let names = parse_names(require("controller.listener.names")?)
        .map_err(|error| anyhow::anyhow!("controller.listener.names: {error}"))?;
    let (controller_listeners, broker_listeners) = split_listeners(require("listeners")?, &names);
    ensure!(controller_listeners.is_some(), "listeners has no {}", names[0]);
    let advertised_listeners =
        split_listeners(get("advertised.listeners").unwrap_or_default(), &names);
    let log_dirs = get("log.dirs").or_else(|| get("log.dir")).unwrap_or(LOG_DIR);
    let metadata =
        get("metadata.log.dir").or_else(|| log_dirs.split(',').next()).unwrap_or(LOG_DIR);
    let metadata_dir = metadata.trim().trim_end_matches('/');
    let controllers_dir = format!("{metadata_dir}-controller");

    let own_listeners = [&controller_listeners, &advertised_listeners.0].into_iter().flatten();
    let own_endpoints: Vec<Endpoint> = own_listeners
        .flat_map(|listeners| parse_listeners(listeners).unwrap_or_default())
        .collect();

    let id = |id: i32| Some(id.to_string());
    let mut controller_changes = KeyReplacements::from([
        ("process.roles", Some("controller".to_owned())),
        ("node.id", id(controller_id)),
        ("broker.id", None),
        ("listeners", controller_listeners),
        ("advertised.listeners", advertised_listeners.0),
        ("log.dirs", Some(controllers_dir)),
        ("log.dir", None),
        ("metadata.log.dir", None),
    ]);
    controller_changes.extend(BROKER_ONLY_KEYS.map(|key| (key, None)));
    let addresses = voters.iter().map(|(_, host, port)| join(host, *port)).collect::<Vec<_>>();
    let servers = get("controller.quorum.bootstrap.servers").map(str::to_owned);
    let servers = servers.unwrap_or_else(|| addresses.join(","));
    ensure!(
        !servers.is_empty(),
        "it has neither controller.quorum.voters nor controller.quorum.bootstrap.servers"
    );
    let quorum_addresses = match voters.as_slice() {
        // An address that is invalid, or comes from a config provider, counts as that of another host.
        [] => parse_servers(&servers).unwrap_or_else(|_| vec![(servers.clone(), 0)]),
        voters => voters.iter().map(|(_, host, port)| (host.clone(), *port)).collect(),
    };
    if get(HTTP_LISTENERS).is_none() && is_host_shared(&quorum_addresses, &own_endpoints) {
        let port = SHARED_HOST_HTTP_PORT + controller_id.rem_euclid(SHARED_HOST_HTTP_PORT_COUNT);
        controller_changes.insert(HTTP_LISTENERS, Some(format!("http://127.0.0.1:{port}")));
    }
    let first_start = match voters.as_slice() {
        [] => first_start_without_voters(&quorum_addresses, &own_endpoints),
        _ => FirstStart::Run,
    };
    if first_start != FirstStart::Run {
        controller_changes.insert(AUTO_JOIN, Some("true".to_owned()));
    }
    if new_id == NewNodeId::Controller {
        // The other servers are split in the same way.
        let voter = |(id, host, port): &(BrokerId, String, u16)| {
            anyhow::Ok(format!("{}@{}", yakt_node_id(id.0)?, join(host, *port)))
        };
        let voters = voters.iter().map(voter).collect::<anyhow::Result<Vec<_>>>()?;
        let (key, value) = match voters.as_slice() {
            // Without a list of voters, a node asks the others to add it.
            [] => (AUTO_JOIN, "true".to_owned()),
            voters => ("controller.quorum.voters", voters.join(",")),
        };
        controller_changes.insert(key, Some(value));
    }
    let broker_changes = KeyReplacements::from([
        ("process.roles", Some("broker".to_owned())),
        ("node.id", id(broker_id)),
        ("broker.id", None),
        ("listeners", broker_listeners),
        ("advertised.listeners", advertised_listeners.1),
        ("controller.quorum.voters", None),
        (AUTO_JOIN, None),
        ("controller.quorum.bootstrap.servers", Some(servers.clone())),
    ]);
    Ok(SplitConfig {
        first_start,
        controller: apply_changes(&text, &controller_changes)?,
        controller_id,
        broker: apply_changes(&text, &broker_changes)?,
        broker_id,
        log_dirs: distinct_list(log_dirs).map(PathBuf::from).collect(),
        metadata_dir: PathBuf::from(metadata_dir),
        controllers: servers,
    })
}

/// The first start of a controller with these bootstrap servers and listeners.
fn first_start_without_voters(servers: &[(String, u16)], own: &[Endpoint]) -> FirstStart {
    let is_own = |(host, port): &(String, u16)| {
        own.iter().any(|it| it.port == *port && (it.host == *host || is_wildcard_for(it, host)))
    };
    match servers {
        [only] if is_own(only) => FirstStart::Run,
        [first, ..] if is_own(first) => FirstStart::Standalone,
        [(host, port), ..] => FirstStart::Join(join(host, *port)),
        [] => FirstStart::Run,
    }
}

/// Whether this host is certainly an address of this listener, although the listener names another one.
fn is_wildcard_for(listener: &Endpoint, host: &str) -> bool {
    let is_localhost = |host: &str| [LOCALHOST, "127.0.0.1"].contains(&host);
    is_localhost(host) && (listener.is_wildcard() || is_localhost(&listener.host))
}

/// Whether the addresses of the quorum and the listeners of one controller show that several controllers are on one host.
fn is_host_shared(addresses: &[(String, u16)], own: &[Endpoint]) -> bool {
    let is_loopback =
        |host: &str| host == LOCALHOST || host.parse().is_ok_and(|it: IpAddr| it.is_loopback());
    let is_same =
        |left: &str, right: &str| left == right || is_loopback(left) && is_loopback(right);
    addresses.iter().enumerate().any(|(index, (host, port))| {
        let is_own_host = is_loopback(host) || own.iter().any(|it| it.host == *host);
        addresses[..index].iter().any(|(other, _)| is_same(host, other))
            || is_own_host && own.iter().all(|it| it.port != *port)
    })
}

/// The id of the YAKt node that replaces the controller of this combined server.
fn yakt_node_id(node_id: i32) -> anyhow::Result<i32> {
    node_id
        .checked_add(CONTROLLER_ID_OFFSET)
        .with_context(|| format!("node.id={node_id} is too large"))
}

/// Splits a list of listeners into those of the controller and those of the broker.
fn split_listeners(listeners: &str, names: &[String]) -> (Option<String>, Option<String>) {
    let is_controller_listener = |entry: &&str| {
        let name = entry.split_once("://").map_or("", |(name, _)| name);
        names.contains(&name.to_uppercase())
    };
    let entries = distinct_list(listeners);
    let (controller_listeners, broker_listeners): (Vec<&str>, Vec<&str>) =
        entries.partition(is_controller_listener);
    let list = |entries: Vec<&str>| (!entries.is_empty()).then(|| entries.join(","));
    (list(controller_listeners), list(broker_listeners))
}

/// Applies these changes to a file. New keys are appended. Removing an entry removes its whole line.
fn apply_changes(text: &str, changes: &KeyReplacements) -> anyhow::Result<Vec<u8>> {
    let mut pending_changes = changes.clone();
    let mut out = String::with_capacity(text.len());
    let line_end = if text.contains("\r\n") { "\r\n" } else { "\n" };
    let write = |out: &mut String, key: &str, value: &str| {
        // Java escapes colons and equals signs, but they are more readable without, and valid.
        let value = escape(value).replace("\\:", ":").replace("\\=", "=");
        out.push_str(&format!("{key}={value}{line_end}"));
    };
    for line in lines(text)? {
        match line.entry.as_ref().and_then(|(key, _)| changes.get_key_value(key.as_str())) {
            None => out.push_str(line.text),
            // The key is already written, so a duplicate is removed.
            Some((key, _)) => {
                if let Some(Some(value)) = pending_changes.remove(key) {
                    write(&mut out, key, &value);
                }
            }
        }
    }
    if !out.is_empty() && !out.ends_with(['\r', '\n']) {
        out.push_str(line_end);
    }
    for (key, value) in pending_changes {
        if let Some(value) = value {
            write(&mut out, key, &value);
        }
    }
    Ok(bytes(&out))
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    const COMBINED: &str = "\
# A server of the shop.\r
process.roles=broker,controller\r
node.id=1\r
controller.quorum.bootstrap.servers=localhost:9093\r
listeners=PLAINTEXT://:9092,\\\r
  CONTROLLER://:9093\r
inter.broker.listener.name=PLAINTEXT\r
advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093\r
controller.listener.names=CONTROLLER\r
# Where the data is.\r
log.dirs=/srv/kafka,/srv/more\r
num.partitions=3";

    fn bytes_to_text(bytes: &[u8]) -> String {
        String::from_utf8(bytes.to_vec()).expect("ASCII").replace("\r\n", "\n")
    }

    #[test]
    fn combined_file_splits_into_controller_and_broker() {
        let configs = split(COMBINED.as_bytes(), NewNodeId::Broker(None)).expect("it can be split");
        expect![[r#"
            # A server of the shop.
            process.roles=controller
            node.id=1
            controller.quorum.bootstrap.servers=localhost:9093
            listeners=CONTROLLER://:9093
            advertised.listeners=CONTROLLER://localhost:9093
            controller.listener.names=CONTROLLER
            # Where the data is.
            log.dirs=/srv/kafka-controller
            num.partitions=3
        "#]]
        .assert_eq(&bytes_to_text(&configs.controller));
        expect![[r#"
            # A server of the shop.
            process.roles=broker
            node.id=101
            controller.quorum.bootstrap.servers=localhost:9093
            listeners=PLAINTEXT://:9092
            inter.broker.listener.name=PLAINTEXT
            advertised.listeners=PLAINTEXT://localhost:9092
            controller.listener.names=CONTROLLER
            # Where the data is.
            log.dirs=/srv/kafka,/srv/more
            num.partitions=3
        "#]]
        .assert_eq(&bytes_to_text(&configs.broker));
        assert_eq!(configs.log_dirs, ["/srv/kafka", "/srv/more"].map(PathBuf::from));
    }

    #[test]
    fn voters_become_broker_bootstrap_servers() {
        let voters = "controller.quorum.voters=1@a:9093,101@b:9093";
        let file = COMBINED.replace("controller.quorum.bootstrap.servers=localhost:9093", voters);
        let configs = split(file.as_bytes(), NewNodeId::Broker(None)).expect("it can be split");
        assert!(bytes_to_text(&configs.controller).contains(voters));
        let broker = bytes_to_text(&configs.broker);
        assert!(broker.contains("node.id=102\n"), "{broker}");
        assert!(
            broker.ends_with("controller.quorum.bootstrap.servers=a:9093,b:9093\n"),
            "{broker}"
        );
        assert!(!broker.contains("voters"), "{broker}");
        split(file.as_bytes(), NewNodeId::Broker(Some(101))).expect_err("a controller has it");
        let with_id_7 = split(file.as_bytes(), NewNodeId::Broker(Some(7)));
        assert_eq!(with_id_7.expect("it is free").broker_id, 7);
    }

    #[test]
    fn broker_with_data_keeps_its_id() {
        let split_file = |file: &str| split(file.as_bytes(), NewNodeId::Controller).expect("split");
        let configs = split_file(COMBINED);
        let controller = bytes_to_text(&configs.controller);
        let broker = bytes_to_text(&configs.broker);
        assert!(controller.contains("node.id=1001\n"), "{controller}");
        assert!(controller.contains("controller.quorum.auto.join.enable=true\n"), "{controller}");
        assert!(controller.contains("log.dirs=/srv/kafka-controller\n"), "{controller}");
        assert!(
            broker.contains("node.id=1\n") && broker.contains("log.dirs=/srv/kafka,/srv/more\n")
        );
        assert!(!broker.contains("auto.join"), "{broker}");

        let voters = "controller.quorum.voters=1@a:9093,2@b:9093";
        let file = COMBINED.replace("controller.quorum.bootstrap.servers=localhost:9093", voters);
        let configs = split_file(&file);
        let controller = bytes_to_text(&configs.controller);
        assert!(controller.contains("quorum.voters=1001@a:9093,1002@b:9093\n"), "{controller}");
        assert_eq!(configs.controllers, "a:9093,b:9093");
    }

    #[test]
    fn quorum_decides_the_first_start_and_the_http_port() {
        use FirstStart::{Join, Run, Standalone};
        let join = |address: &str| Join(address.to_owned());
        for (quorum, listener, first_start, has_port) in [
            ("voters=1@a:1,2@b:1", ":1", Run, false),
            ("voters=1@localhost:1,2@127.0.0.1:2", ":2", Run, true),
            ("voters=1@127.0.0.51:1,2@127.0.0.52:1", "127.0.0.52:1", Run, true),
            ("bootstrap.servers=localhost:1", ":1", Run, false),
            ("bootstrap.servers=localhost:1", ":2", join("localhost:1"), true),
            ("bootstrap.servers=a:1,a:2", "a:1", Standalone, true),
            ("bootstrap.servers=a:1,b:1", "b:1", join("a:1"), false),
            ("bootstrap.servers=a:1", ":1", join("a:1"), false),
        ] {
            let file = format!(
                "process.roles=broker,controller\nnode.id=2\ncontroller.quorum.{quorum}\n\
                 listeners=PLAINTEXT://:9092,C://{listener}\ncontroller.listener.names=C\n"
            );
            let configs = split(file.as_bytes(), NewNodeId::Broker(None)).expect(quorum);
            let controller = bytes_to_text(&configs.controller);
            assert_eq!(configs.first_start, first_start, "{file}");
            assert_eq!(controller.contains("=http://127.0.0.1:15002\n"), has_port, "{file}");
            assert_eq!(controller.contains(AUTO_JOIN), first_start != Run, "{file}");
        }
    }

    #[test]
    fn broker_does_not_get_the_key_that_kafka_allows_only_for_controllers() {
        let file = format!("{COMBINED}\n{AUTO_JOIN}=true");
        let configs = split(file.as_bytes(), NewNodeId::Broker(None)).expect("it can be split");
        assert!(bytes_to_text(&configs.controller).contains(AUTO_JOIN));
        assert!(!bytes_to_text(&configs.broker).contains(AUTO_JOIN));
    }

    #[test]
    fn unsplittable_file_is_rejected_with_reason() {
        for (from, to, expected) in [
            (
                "broker,controller",
                "controller",
                "process.roles=controller: it must be broker,controller",
            ),
            ("node.id=1", "", "it has no node.id"),
            ("CONTROLLER://:9093", "", "listeners has no CONTROLLER"),
        ] {
            let error = split(COMBINED.replace(from, to).as_bytes(), NewNodeId::Broker(None))
                .expect_err(expected);
            assert_eq!(format!("{error:#}"), expected);
        }
    }
}
