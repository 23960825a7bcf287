//! `yakt report`: writes what the report of a fault needs to one file.
//!
//! It is needed most when something is broken, so each part can be missing. The causes go to standard error and not to the
//! file, because an error can quote a configuration.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, ensure};
use clap::Args;
use hyper::Method;
use serde_json::Value;

use super::cluster_args::ClusterArgs;
use super::history_source::{node_http_client, print_warning};
use super::location::Location;
use super::status::status_text;
use super::{block_on, environment_variables, print_line};
use crate::admin::inspect::format_without_secrets;
use crate::client::http_client::HttpClient;
use crate::format::meta_properties;
use crate::system::build_info::RELEASE_AND_COMMIT;
use crate::system::clock::SystemClock;
use yakt_core::base::text::escaping::escape_lines;
use yakt_core::base::time_and_random::{Clock, utc};
use yakt_core::settings::suggestions::KafkaKeys;
use yakt_core::settings::{Settings, read_unresolved};

#[derive(Debug, Args)]
pub(super) struct ReportArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// The file to create, or - for standard output; by default yakt-report-TIME.txt.
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
}

/// Writes the report. The exit status is 0 also if parts are missing.
pub(super) fn run_report(args: &ReportArgs) -> Result<()> {
    let now = SystemClock::new().now();
    let mut text = format!("Report of YAKt, written at {}\n", utc(now));
    let mut missing_by_cause = BTreeMap::<_, Vec<_>>::new();
    for (title, part) in collect_parts(&args.cluster) {
        let part = part.unwrap_or_else(|error| {
            missing_by_cause.entry(format!("{error:#}")).or_default().push(title);
            "Not available. The command has printed the cause.".to_owned()
        });
        text += &format!("\n== {title} ==\n{}\n", part.trim_end());
    }
    for (cause, titles) in missing_by_cause {
        print_warning(&format!("the report lacks {}: {cause}", titles.join(", ")));
    }
    let default_path = || format!("yakt-report-{}.txt", meta_properties::compact(now)).into();
    let path = args.output.clone().unwrap_or_else(default_path);
    if path == Path::new("-") {
        return print_line(text.trim_end());
    }
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path);
    file.and_then(|mut file| file.write_all(escape_lines(&text).as_bytes()))
        .with_context(|| format!("cannot create {}", path.display()))?;
    print_line(&format!(
        "Wrote {}. It has no passwords or keys, but names hosts, users and topics: read it before you send it.",
        path.display()
    ))
}

/// The parts with their titles. Each begins with its source.
fn collect_parts(cluster: &ClusterArgs) -> Vec<(&'static str, Result<String>)> {
    let status = status_text(cluster);
    // A broker's file, and an invalid one, can still name the controllers.
    let settings = cluster.location().node_settings().ok().flatten();
    let own_settings = settings.as_ref().filter(|it| it.given.contains_key("node.id"));
    let own_id = own_settings.map(|settings| i64::from(settings.node_id.0));
    let http = find_http_client(cluster, settings.as_ref()).map(HttpSource::identify);
    let other_node = http.as_ref().ok().and_then(|source| source.node_id).zip(own_id);
    let other_node = other_node.filter(|(id, own_id)| id != own_id);
    if let Some((id, own_id)) = other_node {
        print_warning(&format!(
            "node {own_id} does not answer over HTTP, so parts of the report describe node {id}; each part names its source"
        ));
    }
    let source = || http.as_ref().map_err(|error| anyhow!("{error:#}"));
    let json = |path, format: fn(&Value) -> String| {
        let source = source()?;
        let json = block_on(source.client.request_json(Method::GET, path))??;
        Ok(with_source(source, &format(&json)))
    };
    let json_text = |path| json(path, |json| format!("{json:#}"));
    let own_metrics = || {
        let settings = settings.as_ref().filter(|_| http.is_err() || other_node.is_some())?;
        let address = settings.yakt_http_metrics_listeners.first()?.to_string();
        let client = HttpClient::at(Some(&address), cluster.command_config(), settings).ok()?;
        let text = block_on(client.request_text("/metrics")).ok()?.ok()?;
        Some(Ok(with_source(client, &text)))
    };
    let metrics = own_metrics().unwrap_or_else(|| {
        let source = source()?;
        Ok(with_source(source, &block_on(source.client.request_text("/metrics"))??))
    });
    let file = cluster.file().map(|file| format!("{} and ", file.display())).unwrap_or_default();
    let local_source = format!("{file}the environment of this command");
    let status_source = match cluster.location() {
        Location::Addresses(addresses) => addresses,
        _ => format!("the controllers in {local_source}"),
    };
    vec![
        ("Versions", Ok(with_source("this command and its host", &format_versions()))),
        ("Configuration", format_configuration(cluster).map(|it| with_source(local_source, &it))),
        ("Status", status.map(|text| with_source(status_source, &text))),
        ("Cluster", json_text("/v1/cluster?consistent=false")),
        ("Quorum", json_text("/v1/quorum")),
        ("Brokers", json_text("/v1/brokers?consistent=false")),
        ("Dynamic defaults", json("/v1/brokers/default/configs?consistent=false", format_defaults)),
        ("Metrics", metrics),
    ]
}

fn with_source(source: impl fmt::Display, text: &str) -> String {
    format!("Source: {source}\n{text}")
}

/// The HTTP listener that the report reads, and its node.
struct HttpSource {
    client: HttpClient,
    /// `None`: it is an observer, or has not told its id.
    node_id: Option<i64>,
}

impl HttpSource {
    fn identify(client: HttpClient) -> Self {
        let cluster =
            block_on(client.request_json(Method::GET, "/v1/cluster?consistent=false")).flatten();
        let node_id = cluster.ok().and_then(|cluster| cluster["node_id"].as_i64());
        Self { client, node_id: node_id.filter(|id| *id >= 0) }
    }
}

impl fmt::Display for HttpSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.node_id {
            Some(id) => write!(f, "node {id} at {}", self.client),
            None => self.client.fmt(f),
        }
    }
}

/// Those of this command and this machine. The status has those of the controllers.
fn format_versions() -> String {
    let system = rustix::system::uname();
    let names = [system.sysname(), system.release(), system.machine()];
    let names = names.map(|name| name.to_string_lossy()).join(" ");
    format!("yakt {RELEASE_AND_COMMIT}\n{names}")
}

fn format_configuration(cluster: &ClusterArgs) -> Result<String> {
    ensure!(
        !cluster.has_addresses(),
        "name the properties file of a controller instead of an address"
    );
    let (file, keys) = (cluster.file(), yakt_core::rules::configs::config_keys::broker_key_names());
    let properties = read_unresolved(file.as_deref(), environment_variables(), KafkaKeys(&keys))?;
    Ok(format_without_secrets(&properties))
}

/// The dynamic defaults for all brokers, from the response of their route.
fn format_defaults(response: &Value) -> String {
    let configs = response["configs"].as_array().into_iter().flatten();
    let entries = configs.filter(|config| config["source"] == "DYNAMIC_DEFAULT_BROKER_CONFIG");
    let entry = |config: &Value| {
        // The node returns no value of a secret.
        let value = config["value"].as_str().unwrap_or("null");
        Some((config["name"].as_str()?.to_owned(), value.to_owned()))
    };
    format_without_secrets(&entries.filter_map(entry).collect())
}

/// The HTTP listener of the node that is named, or else that of any controller.
fn find_http_client(cluster: &ClusterArgs, settings: Option<&Settings>) -> Result<HttpClient> {
    if let Some(client) = cluster.http_client()? {
        return Ok(client);
    }
    if let Some(settings) = settings
        && let Some(client) = block_on(node_http_client(settings, cluster.command_config()))?
    {
        return Ok(client);
    }
    let settings = settings.cloned().unwrap_or_default();
    block_on(
        cluster.bootstrap_controllers()?.find_http_client(cluster.command_config(), &settings),
    )?
}
