//! `yakt grafana`: prints files for Grafana and Prometheus that match this release's `/metrics`.

use clap::Args;

#[derive(Debug, Args)]
#[group(multiple = false)]
pub(super) struct GrafanaArgs {
    /// Alerting rules, for rule_files of Prometheus.
    #[arg(long)]
    alerts: bool,
    /// A scrape configuration for Prometheus, with the labels that Strimzi's and Confluent's KRaft dashboards need.
    #[arg(long)]
    scrape: bool,
}

impl GrafanaArgs {
    /// The requested file, by default the dashboard.
    pub(super) fn requested_file(&self) -> &'static str {
        match self {
            Self { alerts: true, .. } => include_str!("../../../packaging/alerts.yml"),
            Self { scrape: true, .. } => include_str!("../../../packaging/scrape.yml"),
            _ => include_str!("../../../packaging/grafana.json"),
        }
    }
}
