//! The text format of Prometheus, with both spellings of each name.

use std::fmt::Write;

use super::help_texts::help_text;
use yakt_core::base::metrics::Timer;

/// The quantiles of Kafka's histograms.
const QUANTILES: [(&str, f64); 6] =
    [("50", 0.5), ("75", 0.75), ("95", 0.95), ("98", 0.98), ("99", 0.99), ("999", 0.999)];

/// A page that is being written.
#[derive(Default)]
pub(super) struct MetricsPage(String);

/// A label pair, as it is written between braces.
pub(super) fn label_pair(name: &str, value: &str) -> String {
    let value = value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
    format!("{name}=\"{value}\"")
}

/// Labels and value of one series.
pub(super) type Series = (String, f64);

/// The only series of a metric without labels.
pub(super) fn single_series<T>(value: T) -> [(String, T); 1] {
    [(String::new(), value)]
}

impl MetricsPage {
    pub(super) fn into_text(self) -> String {
        self.0
    }

    /// A gauge of an MBean `kafka.<domain>:type=<kind>,name=<name>`.
    pub(super) fn add_gauge(
        &mut self,
        domain: &str,
        kind: &str,
        name: &str,
        series: impl IntoIterator<Item = Series>,
    ) {
        let series: Vec<_> = series.into_iter().collect();
        let base = mbean_metric_name(domain, kind, name);
        self.add_metric(&base, "gauge", help_text(name), series.iter().cloned());
        self.add_metric(&format!("{base}_value"), "gauge", help_text(name), series);
    }

    /// A meter whose MBean is called `<name>PerSec`.
    pub(super) fn add_meter(
        &mut self,
        domain: &str,
        kind: &str,
        name: &str,
        series: impl IntoIterator<Item = Series>,
    ) {
        let series: Vec<_> = series.into_iter().collect();
        let base = mbean_metric_name(domain, kind, name);
        self.add_metric(
            &format!("{base}_total"),
            "counter",
            help_text(name),
            series.iter().cloned(),
        );
        self.add_metric(&format!("{base}persec_count"), "counter", help_text(name), series);
    }

    /// A histogram.
    pub(super) fn add_histogram(
        &mut self,
        domain: &str,
        kind: &str,
        name: &str,
        series: &[(String, &Timer)],
    ) {
        let base = mbean_metric_name(domain, kind, name);
        let map_series = |value: fn(&Timer) -> f64| {
            series.iter().map(move |(labels, timer)| (labels.clone(), value(timer)))
        };
        let help = |suffix: &str| format!("{}: {suffix}", help_text(name));
        let count = map_series(|timer| timer.count() as f64);
        self.add_metric(&format!("{base}_count"), "counter", &help("count"), count);
        let quantiles = series.iter().flat_map(|(labels, timer)| {
            QUANTILES.iter().map(move |(digits, fraction)| {
                let quantile = label_pair("quantile", &format!("0.{digits}"));
                let comma = if labels.is_empty() { "" } else { "," };
                (format!("{labels}{comma}{quantile}"), timer.quantile_ms(*fraction))
            })
        });
        self.add_metric(&base, "untyped", &help("quantiles, in ms"), quantiles);
        for (digits, fraction) in QUANTILES {
            let values =
                series.iter().map(|(labels, timer)| (labels.clone(), timer.quantile_ms(fraction)));
            let help = help(&format!("quantile 0.{digits}, in ms"));
            self.add_metric(&format!("{base}_{digits}thpercentile"), "gauge", &help, values);
        }
        self.add_metric(
            &format!("{base}_mean"),
            "gauge",
            &help("mean, in ms"),
            map_series(Timer::mean_ms),
        );
        self.add_metric(
            &format!("{base}_max"),
            "gauge",
            &help("maximum, in ms"),
            map_series(Timer::max_ms),
        );
    }

    /// An attribute of an MBean `kafka.server:type=<kind>`.
    pub(super) fn add_attribute(
        &mut self,
        kind: &str,
        name: &str,
        series: impl IntoIterator<Item = Series>,
    ) {
        let series: Vec<_> = series.into_iter().collect();
        let help = help_text(name);
        let name = name.replace('-', "_");
        let metric_type = if name.ends_with("_total") { "counter" } else { "gauge" };
        let joined_name = format!("kafka_server_{}_{name}", kind.replace('-', ""));
        self.add_metric(&joined_name, metric_type, help, series.iter().cloned());
        let underscored_name = format!("kafka_server_{}_{name}", kind.replace('-', "_"));
        self.add_metric(&underscored_name, metric_type, help, series);
    }

    /// A metric with a single name. `help` is one line without a backslash.
    ///
    /// Some names that dashboards use have an ending that Prometheus reserves for other types. These metrics
    /// are `untyped`, which changes no query.
    pub(super) fn add_metric(
        &mut self,
        name: &str,
        kind: &str,
        help: &str,
        series: impl IntoIterator<Item = Series>,
    ) {
        let is_misnamed =
            name.ends_with("_count") || (kind == "counter" && !name.ends_with("_total"));
        let kind = if is_misnamed { "untyped" } else { kind };
        let mut has_header = false;
        for (labels, value) in series {
            if !has_header {
                append_line(
                    &mut self.0,
                    format_args!("# HELP {name} {help}\n# TYPE {name} {kind}\n"),
                );
                has_header = true;
            }
            if labels.is_empty() {
                append_line(&mut self.0, format_args!("{name} {value}\n"))
            } else {
                append_line(&mut self.0, format_args!("{name}{{{labels}}} {value}\n"))
            }
        }
    }
}

fn mbean_metric_name(domain: &str, kind: &str, name: &str) -> String {
    format!("kafka_{domain}_{kind}_{name}").to_ascii_lowercase().replace('-', "_")
}

fn append_line(text: &mut String, line: std::fmt::Arguments<'_>) {
    text.write_fmt(line).expect("a string takes everything");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_are_exposed_in_both_naming_conventions() {
        let mut page = MetricsPage::default();
        let timer = Timer::default();
        timer.note_us(2000);
        page.add_gauge("controller", "KafkaController", "GlobalTopicCount", single_series(3.0));
        page.add_meter(
            "network",
            "RequestMetrics",
            "Errors",
            [(label_pair("request", "a\"b"), 1.0)],
        );
        page.add_histogram(
            "controller",
            "ControllerEventManager",
            "EventQueueTimeMs",
            &single_series(&timer),
        );
        page.add_attribute("raft-metrics", "current-leader", single_series(-1.0));
        page.add_gauge("server", "Nothing", "Empty", []);
        let text = page.into_text();
        for line in [
            "# HELP kafka_controller_kafkacontroller_globaltopiccount Topics",
            "# TYPE kafka_controller_kafkacontroller_globaltopiccount gauge",
            "kafka_controller_kafkacontroller_globaltopiccount 3",
            "kafka_controller_kafkacontroller_globaltopiccount_value 3",
            "kafka_network_requestmetrics_errors_total{request=\"a\\\"b\"} 1",
            "kafka_network_requestmetrics_errorspersec_count{request=\"a\\\"b\"} 1",
            "kafka_controller_controllereventmanager_eventqueuetimems_count 1",
            "kafka_controller_controllereventmanager_eventqueuetimems{quantile=\"0.99\"} 2",
            "kafka_controller_controllereventmanager_eventqueuetimems_99thpercentile 2",
            "kafka_controller_controllereventmanager_eventqueuetimems_max 2",
            "kafka_server_raftmetrics_current_leader -1",
            "kafka_server_raft_metrics_current_leader -1",
        ] {
            assert!(text.lines().any(|actual| actual == line), "{line} is not in\n{text}");
        }
        assert!(!text.contains("empty"));
    }
}
