//! The text that a node prints at its start.

use std::net::SocketAddr;

use crate::ids::Endpoint;
use crate::node::StartedNode;
use crate::settings::listeners::join;

/// The addresses of the node, its cluster, and the settings for a first broker.
pub(super) fn banner(up: &StartedNode<'_>) -> String {
    let list = |addresses: &[SocketAddr]| {
        let shown: Vec<String> = addresses.iter().map(SocketAddr::to_string).collect();
        if shown.is_empty() { "off".to_owned() } else { shown.join(", ") }
    };
    let (node, cluster) = (up.settings.node_id.0, &up.settings.cluster_id);
    // Earlier versions kept the line break at the end of a variable as part of the id. Brokers need the same
    // id.
    let cluster = match cluster.contains(char::is_control) {
        true => format!("$'{}'", cluster.escape_debug()),
        false => cluster.clone(),
    };
    format!(
        "YAKt node {node} of cluster {cluster} is up.\n\
         \x20 Kafka  {}\n\
         \x20 HTTP   {}\n\
         \x20 Data   {}\n\
         A first broker needs controller.quorum.bootstrap.servers={} and once\n\
         \x20 kafka-storage.sh format -t {cluster} -c broker.properties --no-initial-controllers",
        list(up.kafka),
        list(up.http),
        up.settings.metadata_log_dir.display(),
        bootstrap_servers(up),
    )
}

/// All known controllers. Brokers find the quorum through this list only, so a broker that knows a single
/// controller loses the quorum with it.
fn bootstrap_servers(up: &StartedNode<'_>) -> String {
    let settings = up.settings;
    let at = |(host, port): &(String, u16)| join(host, *port);
    let given: Vec<_> = settings.controller_quorum_bootstrap_servers.iter().map(at).collect();
    let configured = settings.controller_quorum_voters.iter();
    let configured: Vec<_> = configured.map(|(_, host, port)| join(host, *port)).collect();
    let known = up.voters.iter().filter_map(|voter| voter.endpoints.first());
    let known: Vec<_> = known.map(|Endpoint { host, port, .. }| join(host, *port)).collect();
    // A node that is no voter anywhere joins the quorum of the servers that it was given.
    let joins = configured.is_empty() && known.is_empty() && !given.is_empty();
    let lists = [&known, &given, &configured];
    match lists.into_iter().find(|list| list.len() > 1).or_else(|| joins.then_some(&given)) {
        Some(list) => list.join(","),
        None => bootstrap_server(up),
    }
}

/// A port that the system chose is not in the settings, only in the address of the socket.
fn bootstrap_server(up: &StartedNode<'_>) -> String {
    match (up.settings.controller_endpoint().port, up.kafka.first()) {
        (0, Some(address)) => address.to_string(),
        _ => up.settings.bootstrap_server(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{BrokerId, Uuid, Voter};
    use crate::settings::Settings;

    #[test]
    fn brokers_learn_of_all_controllers() {
        let place = |host: &str| (host.to_owned(), 9093);
        let servers = |hosts: &[&str]| hosts.iter().copied().map(place).collect();
        let told = |settings: &Settings, voters: &[Voter]| {
            bootstrap_servers(&StartedNode { settings, kafka: &[], http: &[], voters })
        };
        let configured = (1..).zip(["c1", "c2", "c3"]);
        let configured = configured.map(|(id, host)| (BrokerId(id), host.to_owned(), 9093));
        let three =
            Settings { controller_quorum_voters: configured.collect(), ..Settings::default() };
        assert_eq!(told(&three, &[]), "c1:9093,c2:9093,c3:9093");
        let joins = Settings {
            controller_quorum_bootstrap_servers: servers(&["c1"]),
            ..Settings::default()
        };
        assert_eq!(told(&joins, &[]), "c1:9093");
        // The quorum has grown since.
        let voter = |(id, host): (i32, &str)| Voter {
            id: BrokerId(id),
            directory_id: Uuid::nil(),
            endpoints: vec![Endpoint { name: String::new(), host: host.to_owned(), port: 9093 }],
        };
        let voters = [(1, "c1"), (2, "c2")].map(voter);
        assert_eq!(told(&joins, &voters), "c1:9093,c2:9093");
    }

    #[test]
    fn it_tells_what_a_first_broker_needs() {
        let settings = Settings { cluster_id: "abc".to_owned(), ..Settings::default() };
        let kafka = ["127.0.0.1:9093".parse().expect("an address")];
        let http = ["127.0.0.1:5012".parse().expect("an address")];
        expect_test::expect![[r#"
            YAKt node 3000 of cluster abc is up.
              Kafka  127.0.0.1:9093
              HTTP   127.0.0.1:5012
              Data   yakt-data
            A first broker needs controller.quorum.bootstrap.servers=127.0.0.1:9093 and once
              kafka-storage.sh format -t abc -c broker.properties --no-initial-controllers"#]]
        .assert_eq(&banner(&StartedNode {
            settings: &settings,
            kafka: &kafka,
            http: &http,
            voters: &[],
        }));
        let settings = Settings { cluster_id: "abc\n".to_owned(), ..Settings::default() };
        let told =
            banner(&StartedNode { settings: &settings, kafka: &kafka, http: &http, voters: &[] });
        assert!(
            told.ends_with("format -t $'abc\\n' -c broker.properties --no-initial-controllers"),
            "{told}"
        );
    }
}
