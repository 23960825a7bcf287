//! The text that a node prints at its start.

use std::net::SocketAddr;

use super::local_broker::{self, LocalBroker};
use crate::node::StartedNode;
use yakt_core::base::ids::Endpoint;
use yakt_core::base::text::escaping::quote_shell_argument;
use yakt_core::settings::listeners::join;

/// `cargo run` builds without optimization, and such a binary is many times slower.
const BUILD_LINE: &str = if cfg!(debug_assertions) {
    "  Build    unoptimized; real use and measurements need cargo run --release\n"
} else {
    ""
};

/// The addresses of the node, its cluster, and what brokers need. In an outage, advice to format a broker would be
/// dangerous, so only a new cluster gets it.
pub(super) fn format_banner(
    started_node: &StartedNode<'_>,
    broker: Option<&LocalBroker>,
    is_new_cluster: bool,
) -> String {
    let list = |addresses: &[SocketAddr]| {
        let texts: Vec<String> = addresses.iter().map(SocketAddr::to_string).collect();
        if texts.is_empty() { "off".to_owned() } else { texts.join(", ") }
    };
    let node = started_node.settings.node_id.0;
    let cluster = &started_node.settings.identity.cluster_id;
    // Earlier versions kept the line break at the end of a variable as part of the id. Brokers need the same
    // id.
    let cluster = quote_shell_argument(cluster);
    let servers =
        format!("controller.quorum.bootstrap.servers={}", bootstrap_servers(started_node));
    let commands = match broker {
        Some(broker) => local_broker_commands(broker, &cluster, &servers),
        None if !is_new_cluster => format!("Brokers find the controllers with {servers}."),
        None => format!(
            "A first broker needs {servers} in its broker.properties \
             (see \"Connect brokers\" in docs/install.md). Format it once:\n\
             \x20 kafka-storage.sh format -t {cluster} -c broker.properties --no-initial-controllers"
        ),
    };
    format!(
        "YAKt node {node} of cluster {cluster} is up.\n\
         \x20 Kafka    {}\n\
         \x20 HTTP     {}\n\
         \x20 Console  {}\n\
         \x20 Data     {}\n\
         {BUILD_LINE}{commands}",
        list(started_node.kafka),
        list(started_node.http),
        console_url(started_node).as_deref().unwrap_or("off"),
        started_node.settings.metadata_log_dir.display(),
    )
}

/// The commands that format and start the broker. They can be repeated after a restart.
fn local_broker_commands(broker: &LocalBroker, cluster: &str, servers: &str) -> String {
    let file = quote_shell_argument(broker.properties_path.display());
    let mut lines = Vec::new();
    if let Some(data) = &broker.foreign_data_dir {
        lines.push(format!(
            "{} belongs to another cluster: move it away first.",
            quote_shell_argument(data.display())
        ));
    }
    let address = if broker.is_changed {
        lines.push(format!("{file} differs from the default, and is kept. It needs {servers}."));
        String::new()
    } else {
        format!(" at {}", local_broker::ADDRESS)
    };
    lines.push(format!(
        "To start a broker{address}, run in another terminal, with Kafka's bin directory in PATH:\n\
         \x20 kafka-storage.sh format -t {cluster} -c {file} --no-initial-controllers --ignore-formatted\n\
         \x20 kafka-server-start.sh {file}"
    ));
    lines.join("\n")
}

/// The address of the console on the first HTTP listener; `None` if it is off.
pub(super) fn console_url(started_node: &StartedNode<'_>) -> Option<String> {
    let settings = started_node.settings;
    let listener = settings.yakt_http_listeners.first().filter(|_| settings.yakt_http_console)?;
    let address = started_node.http.first()?;
    let endpoint = settings.controller_endpoint();
    let host = if !address.ip().is_unspecified() {
        &listener.host
    } else if endpoint.is_wildcard() {
        "localhost"
    } else {
        &endpoint.host
    };
    let scheme = if listener.is_tls { "https" } else { "http" };
    Some(format!("{scheme}://{}/", join(host, address.port())))
}

/// All known controllers. Brokers find the quorum through this list only, so a broker that knows a single
/// controller loses the quorum with it.
pub(super) fn bootstrap_servers(started_node: &StartedNode<'_>) -> String {
    let settings = started_node.settings;
    let address = |(host, port): &(String, u16)| join(host, *port);
    let bootstrap: Vec<_> =
        settings.controller_quorum_bootstrap_servers.iter().map(address).collect();
    let configured_voters = settings.controller_quorum_voters.iter();
    let configured_addresses: Vec<_> =
        configured_voters.map(|(_, host, port)| join(host, *port)).collect();
    let known_endpoints = started_node.voters.iter().filter_map(|voter| voter.endpoints.first());
    let known_addresses: Vec<_> =
        known_endpoints.map(|Endpoint { host, port, .. }| join(host, *port)).collect();
    // A node that is not a voter anywhere joins the quorum of the servers that it was given.
    let is_joining =
        configured_addresses.is_empty() && known_addresses.is_empty() && !bootstrap.is_empty();
    let lists = [&known_addresses, &bootstrap, &configured_addresses];
    let list = lists.into_iter().find(|list| list.len() > 1);
    if let Some(list) = list.or_else(|| is_joining.then_some(&bootstrap)) {
        return list.join(",");
    }
    // A listener on all interfaces does not say how other hosts reach it, but the address of the quorum does.
    let endpoint = settings.controller_endpoint();
    let needs_host = endpoint.is_wildcard() && endpoint.port != 0;
    match configured_addresses.first().or_else(|| bootstrap.first()) {
        Some(address) if needs_host => address.clone(),
        _ => bootstrap_server(started_node),
    }
}

/// A port that the system chose is not in the settings, only in the address of the socket.
fn bootstrap_server(started_node: &StartedNode<'_>) -> String {
    match (started_node.settings.controller_endpoint().port, started_node.kafka.first()) {
        (0, Some(address)) => address.to_string(),
        _ => started_node.settings.bootstrap_server(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use yakt_core::base::ids::{BrokerId, Uuid, Voter};
    use yakt_core::settings::NodeIdentity;
    use yakt_core::settings::Settings;
    use yakt_core::settings::listeners::HttpListener;

    #[test]
    fn bootstrap_servers_list_all_controllers() {
        let server = |host: &str| (host.to_owned(), 9093);
        let servers = |hosts: &[&str]| hosts.iter().copied().map(server).collect();
        let server_list = |settings: &Settings, voters: &[Voter]| {
            bootstrap_servers(&StartedNode { settings, kafka: &[], http: &[], voters })
        };
        let configured_voters = (1..).zip(["c1", "c2", "c3"]);
        let configured_voters =
            configured_voters.map(|(id, host)| (BrokerId(id), host.to_owned(), 9093));
        let static_quorum = Settings {
            controller_quorum_voters: configured_voters.collect(),
            ..Settings::default()
        };
        assert_eq!(server_list(&static_quorum, &[]), "c1:9093,c2:9093,c3:9093");
        let joining_settings = Settings {
            controller_quorum_bootstrap_servers: servers(&["c1"]),
            ..Settings::default()
        };
        assert_eq!(server_list(&joining_settings, &[]), "c1:9093");
        // The quorum has grown since.
        let voter = |(id, host): (i32, &str)| Voter {
            id: BrokerId(id),
            directory_id: Uuid::nil(),
            endpoints: vec![Endpoint { name: String::new(), host: host.to_owned(), port: 9093 }],
        };
        let voters = [(1, "c1"), (2, "c2")].map(voter);
        assert_eq!(server_list(&joining_settings, &voters), "c1:9093,c2:9093");
    }

    #[test]
    fn single_controller_without_a_host_in_its_listener_has_the_address_in_its_file() {
        let server_with = |host: &str, port, settings: &Settings| {
            let endpoint = Endpoint { name: "CONTROLLER".into(), host: host.into(), port };
            let settings = &Settings { listeners: vec![endpoint], ..settings.clone() };
            let kafka = ["0.0.0.0:77".parse().unwrap()];
            bootstrap_servers(&StartedNode { settings, kafka: &kafka, http: &[], voters: &[] })
        };
        let settings = Settings {
            controller_quorum_voters: vec![(BrokerId(3000), "h1".to_owned(), 9093)],
            ..Settings::default()
        };
        assert_eq!(server_with("", 9093, &settings), "h1:9093");
        assert_eq!(server_with("0.0.0.0", 9093, &settings), "h1:9093");
        assert_eq!(server_with("10.0.0.1", 9093, &settings), "10.0.0.1:9093");
        assert_eq!(server_with("", 0, &settings), "0.0.0.0:77");
        assert_eq!(server_with("", 9093, &Settings::default()), "localhost:9093");
    }

    fn test_banner(settings: &Settings, http: &str, broker: Option<&LocalBroker>) -> String {
        let kafka = ["127.0.0.1:9093".parse().unwrap()];
        let http = [http.parse().unwrap()];
        format_banner(
            &StartedNode { settings, kafka: &kafka, http: &http, voters: &[] },
            broker,
            true,
        )
    }

    #[test]
    fn banner_names_bootstrap_servers_key() {
        let settings = Settings {
            identity: NodeIdentity { cluster_id: "abc".to_owned(), ..NodeIdentity::default() },
            ..Settings::default()
        };
        expect_test::expect![[r#"
            YAKt node 3000 of cluster abc is up.
              Kafka    127.0.0.1:9093
              HTTP     127.0.0.1:5012
              Console  http://127.0.0.1:5012/
              Data     yakt-data
            A first broker needs controller.quorum.bootstrap.servers=127.0.0.1:9093 in its broker.properties (see "Connect brokers" in docs/install.md). Format it once:
              kafka-storage.sh format -t abc -c broker.properties --no-initial-controllers"#]]
        .assert_eq(&test_banner(&settings, "127.0.0.1:5012", None).replace(BUILD_LINE, ""));
        let settings = Settings {
            identity: NodeIdentity { cluster_id: "abc\n".to_owned(), ..NodeIdentity::default() },
            ..Settings::default()
        };
        let text = test_banner(&settings, "127.0.0.1:5012", None);
        assert!(
            text.ends_with("format -t $'abc\\n' -c broker.properties --no-initial-controllers"),
            "{text}"
        );
    }

    #[test]
    fn banner_prints_warnings_before_shell_quoted_broker_commands() {
        let broker = LocalBroker {
            properties_path: "/a b/it's".into(),
            is_changed: true,
            foreign_data_dir: Some("/data".into()),
        };
        expect_test::expect![[r#"
            /data belongs to another cluster: move it away first.
            '/a b/it'\''s' differs from the default, and is kept. It needs servers=c:1.
            To start a broker, run in another terminal, with Kafka's bin directory in PATH:
              kafka-storage.sh format -t abc -c '/a b/it'\''s' --no-initial-controllers --ignore-formatted
              kafka-server-start.sh '/a b/it'\''s'"#]]
        .assert_eq(&local_broker_commands(&broker, "abc", "servers=c:1"));
    }

    #[test]
    fn console_url_follows_the_listener() {
        let endpoint = Endpoint { name: "CONTROLLER".into(), host: "c1".into(), port: 9093 };
        let mut settings = Settings {
            yakt_http_listeners: vec![HttpListener { is_tls: true, host: String::new(), port: 0 }],
            advertised_listeners: vec![endpoint],
            ..Settings::default()
        };
        assert!(test_banner(&settings, "[::]:77", None).contains("Console  https://c1:77/\n"));
        settings.yakt_http_console = false;
        assert!(test_banner(&settings, "[::]:77", None).contains("Console  off\n"));
    }
}
