//! `yakt report`: writes what the report of a fault needs to one file.
//!
//! It is needed most when something is broken, so each part can be missing. The causes go to standard error and not to the
//! file, because an error can quote a configuration.

use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, anyhow, ensure};
use clap::Args;
use hyper::Method;
use serde_json::Value;

use super::cluster_args::ClusterArgs;
use super::history_source::print_warning;
use super::status::status_text;
use super::{block_on, environment_variables, kafka_config_keys, load_settings, print_line};
use crate::admin::inspect::format_without_secrets;
use crate::build_info::RELEASE_AND_COMMIT;
use crate::client::http_client::HttpClient;
use crate::format::meta_properties;
use crate::settings::suggestions::KafkaKeys;
use crate::settings::{Settings, read_unresolved};
use crate::text_escaping::escape_lines;
use crate::time_and_random::{Clock, SystemClock, utc};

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

/// The parts with their titles.
fn collect_parts(cluster: &ClusterArgs) -> Vec<(&'static str, Result<String>)> {
    let status = status_text(cluster);
    // A broker's file, and an invalid one, can still name the controllers.
    let settings = match cluster.addresses() {
        None => load_settings(cluster.file().as_deref(), &[]).ok(),
        Some(_) => None,
    };
    let http = find_http_client(cluster, settings.as_ref());
    let client = || http.as_ref().map_err(|error| anyhow!("{error:#}"));
    let json = |path| block_on(client()?.request_json(Method::GET, path))?;
    let json_text = |path| anyhow::Ok(serde_json::to_string_pretty(&json(path)?)?);
    let metrics = || match (&http, &settings) {
        (Err(_), Some(settings @ Settings { yakt_http_metrics_listeners: listeners, .. }))
            if !listeners.is_empty() =>
        {
            let address = listeners[0].to_string();
            let client = HttpClient::at(Some(&address), cluster.command_config(), settings)?;
            block_on(client.request_text("/metrics"))?
        }
        _ => block_on(client()?.request_text("/metrics"))?,
    };
    vec![
        ("Versions", Ok(format_versions())),
        ("Configuration", format_configuration(cluster)),
        ("Status", status),
        ("Cluster", json_text("/v1/cluster")),
        ("Quorum", json_text("/v1/quorum")),
        ("Brokers", json_text("/v1/brokers")),
        (
            "Dynamic defaults",
            json("/v1/brokers/default/configs").map(|json| format_defaults(&json)),
        ),
        ("Metrics", metrics()),
    ]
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
        cluster.addresses().is_none(),
        "name the properties file of a controller instead of an address"
    );
    let (file, keys) = (cluster.file(), kafka_config_keys());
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
        && let Ok(client) = HttpClient::at(None, cluster.command_config(), settings)
        && block_on(client.get("/healthz"))?.is_ok()
    {
        return Ok(client);
    }
    let settings = settings.cloned().unwrap_or_default();
    block_on(
        cluster.bootstrap_controllers()?.find_http_client(cluster.command_config(), &settings),
    )?
}
