//! `/metrics`: the JMX metrics of Kafka's controllers, as far as they exist without a JVM, under the names
//! that dashboards use.
//!
//! There are two families of names, from the two configurations of the JMX exporter that most dashboards were
//! made for. Every value has both names:
//!
//! | Kafka's MBean | Strimzi's names (and the exporter's own example) | Bitnami's names |
//! |---|---|---|
//! | `kafka.controller:type=KafkaController,name=X` | `kafka_controller_kafkacontroller_x` | `…_x_value` |
//! | `…,name=XPerSec` (a meter) | `…_x_total` | `…_xpersec_count` |
//! | `…,name=X` (a histogram) | `…_x_count`, `…_x{quantile="0.99"}` | `…_x_count`, `…_x_99thpercentile` |
//! | `kafka.server:type=raft-metrics`, attribute `x-y` | `kafka_server_raftmetrics_x_y` | `kafka_server_raft_metrics_x_y` |
//!
//! YAKt's own metrics begin with `yakt_`. Some of Kafka's are missing, because they have no counterpart here:
//! idle ratios of threads that YAKt does not have, and queues of responses. Ids are missing, too, because
//! they are texts.

mod help_texts;
mod text_format;
mod process_metrics;
mod move_metrics;
mod policy_metrics;
mod quorum_metrics;

use std::sync::{Arc, Mutex};

use axum::Extension;
use axum::extract::State;
use axum::http::header;
use axum::response::IntoResponse;
use heck::ToLowerCamelCase;

use super::NodeContext;
use super::auth::authorization::HttpCaller;
use super::legacy::endpoints::quorum_role;
use crate::feed::PublishedState;
use crate::system::build_info;
use text_format::{MetricsPage, Series, label_pair, single_series};
use yakt_core::base::features::FEATURES;
use yakt_core::base::ids::{ApiKey, BrokerId, Offset};
use yakt_core::base::locks::lock;
use yakt_core::base::metrics::{ApiMetrics, CloseReason, LoginFailure, Metrics, Timer};
use yakt_core::base::time_and_random::Ticks;
use yakt_core::health;
use yakt_core::image::BrokerRegistration;
use yakt_core::rules::access::authorize::{AclOperation, AclResource, RequestAuthorizer};
use yakt_core::rules::access::mutation_quota::QuotaBalance;

/// Rates cover at least this time.
const RATE_WINDOW_MS: i64 = 1000;

/// `GET /metrics`.
pub(super) async fn get_metrics(
    State(context): State<Arc<NodeContext>>,
    Extension(rates): Extension<Arc<Rates>>,
    Extension(client): Extension<Arc<HttpCaller>>,
) -> impl IntoResponse {
    let health = context.health.latest_health_async().await;
    let published_state = context.user_visible_state();
    let mut page = MetricsPage::default();
    add_controller_metrics(&mut page, &context, &published_state);
    let rate = rates.rates_since_last_sample(&context, &published_state);
    add_event_manager_metrics(&mut page, &context.metrics, rate);
    add_raft_metrics(&mut page, &context, &published_state, rate);
    add_loader_and_snapshot_metrics(&mut page, &context, &published_state);
    add_request_metrics(&mut page, &context);
    let authorizer = RequestAuthorizer::of(
        &client.read_context(&published_state, &context.settings),
        ApiKey::DescribeClientQuotas,
    );
    // The names of users and clients need the same permission as DescribeClientQuotas.
    if !client.must_log_in
        && authorizer.may_also(AclOperation::DescribeConfigs, AclResource::Cluster)
    {
        add_mutation_metrics(&mut page, &context);
    }
    add_yakt_metrics(&mut page, &context);
    write_cluster_metrics(&mut page, &context, &published_state, &health);
    let moves = context
        .leader
        .moves
        .current_report(&published_state)
        .filter(|_| published_state.quorum.active);
    move_metrics::add_move_metrics(&mut page, moves.as_deref());
    policy_metrics::add_policy_metrics(&mut page, &context.metrics, &published_state.image);
    quorum_metrics::add_quorum_metrics(&mut page, &context.metrics.quorum);
    process_metrics::add_process_metrics(&mut page, &context.settings.metadata_log_dir);
    ([(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], page.into_text())
}

/// `kafka.controller:type=KafkaController` and `ControllerStats`.
fn add_controller_metrics(
    page: &mut MetricsPage,
    context: &NodeContext,
    published_state: &PublishedState,
) {
    let image = &published_state.image;
    let quorum = &published_state.quorum;
    let metrics = &context.metrics;
    let count = |predicate: fn(&BrokerRegistration) -> bool| {
        image.brokers().filter(|broker| predicate(broker)).count() as f64
    };
    let counts = image.counts();
    let end = image.end_offset() as f64;
    let static_voters_ignored = !context.settings.controller_quorum_voters.is_empty()
        && image.features().kraft_version() >= 1;
    let gauges = [
        // An observer has the view of the leader, and the node id -1.
        ("ActiveControllerCount", f64::from(u8::from(quorum.active && !quorum.observes_apache()))),
        ("ActiveBrokerCount", count(|broker| !broker.fenced)),
        ("FencedBrokerCount", count(|broker| broker.fenced)),
        ("ControlledShutdownBrokerCount", count(|broker| broker.in_controlled_shutdown)),
        ("GlobalTopicCount", counts.topics as f64),
        ("GlobalPartitionCount", counts.partitions as f64),
        ("OfflinePartitionsCount", counts.leaderless as f64),
        ("PreferredReplicaImbalanceCount", counts.not_preferred as f64),
        ("MetadataErrorCount", metrics.faults.get() as f64),
        ("IgnoredStaticVoters", f64::from(u8::from(static_voters_ignored))),
        ("LastAppliedRecordOffset", end - 1.0),
        ("LastCommittedRecordOffset", end - 1.0),
        ("LastAppliedRecordTimestamp", image.last_time() as f64),
        ("LastAppliedRecordLagMs", (context.clock.now() - image.last_time()).max(0) as f64),
        ("TimedOutBrokerHeartbeatCount", metrics.heartbeats_timed_out.get() as f64),
        ("EventQueueOperationsStartedCount", metrics.operations_started.get() as f64),
        ("EventQueueOperationsTimedOutCount", metrics.operations_timed_out.get() as f64),
        ("NewActiveControllersCount", metrics.leaders_seen.get() as f64),
    ];
    for (name, value) in gauges {
        page.add_gauge("controller", "KafkaController", name, single_series(value));
    }
    add_broker_metrics(page, context, published_state);
    let meters = [
        ("UncleanLeaderElections", &metrics.unclean_elections),
        ("ElectionFromEligibleLeaderReplicas", &metrics.eligible_elections),
    ];
    for (name, counter) in meters {
        page.add_meter("controller", "ControllerStats", name, single_series(counter.get() as f64));
    }
}

/// The metrics of `KafkaController` for each broker. Only the leader knows the times of the last heartbeats.
fn add_broker_metrics(
    page: &mut MetricsPage,
    context: &NodeContext,
    published_state: &PublishedState,
) {
    let image = &published_state.image;
    let mut gauge =
        |name, series: Vec<Series>| page.add_gauge("controller", "KafkaController", name, series);
    let states = image
        .brokers()
        .map(|broker| (broker_label(broker.id), f64::from(registration_state(broker))));
    gauge("BrokerRegistrationState", states.collect());
    if published_state.quorum.active {
        let last_heartbeats = context.health.observations().heartbeats();
        let ticks = context.clock.ticks();
        let timeout_ms = context.settings.broker_session_timeout_ms;
        let heartbeat_ages = image.brokers().filter_map(|broker| {
            let ms = ticks.ms_since(*last_heartbeats.get(&broker.id)?).clamp(0, timeout_ms);
            Some((broker_label(broker.id), ms as f64))
        });
        gauge("TimeSinceLastHeartbeatReceivedMs", heartbeat_ages.collect());
    }
}

/// `ControllerMetadataMetrics.BrokerRegistrationState`, 4.3.1.
fn registration_state(broker: &BrokerRegistration) -> u8 {
    match (broker.fenced, broker.in_controlled_shutdown) {
        (true, _) => 10,
        (false, true) => 20,
        (false, false) => 30,
    }
}

fn broker_label(id: BrokerId) -> String {
    label_pair("broker", &id.0.to_string())
}

/// `kafka.controller:type=ControllerEventManager`.
fn add_event_manager_metrics(page: &mut MetricsPage, metrics: &Metrics, rates: Rate) {
    let timers = [
        ("EventQueueTimeMs", &metrics.queue_time),
        ("EventQueueProcessingTimeMs", &metrics.processing_time),
    ];
    for (name, timer) in timers {
        page.add_histogram("controller", "ControllerEventManager", name, &single_series(timer));
    }
    let idle_ratio = single_series(rates.idle_ratio);
    page.add_gauge("controller", "ControllerEventManager", "AvgIdleRatio", idle_ratio);
}

/// `kafka.server:type=raft-metrics` and `raft-channel-metrics`.
fn add_raft_metrics(
    page: &mut MetricsPage,
    context: &NodeContext,
    published_state: &PublishedState,
    rates: Rate,
) {
    let image = &published_state.image;
    let quorum = &published_state.quorum;
    let metrics = &context.metrics;
    // Kafka's name for a node that does not vote (`KafkaRaftMetrics`, 4.3.1).
    let state = if quorum_role(published_state) == "learner" {
        "observer"
    } else {
        quorum_role(published_state)
    };
    page.add_attribute(
        "raft-metrics",
        "current-state",
        [(label_pair("current_state", state), 1.0)],
    );
    let mut attributes = vec![
        ("current-leader", quorum.leader.map_or(-1.0, |leader| f64::from(leader.0))),
        // A Raft vote names the leader that got it.
        ("current-vote", quorum.leader.map_or(-1.0, |leader| f64::from(leader.0))),
        ("current-epoch", f64::from(quorum.epoch)),
        ("high-watermark", image.end_offset() as f64),
        ("log-end-offset", image.end_offset() as f64),
        ("log-end-epoch", f64::from(image.last_epoch())),
        ("number-of-voters", quorum.voters.len() as f64),
        ("number-unknown-voter-connections", 0.0),
        ("commit-latency-avg", metrics.commit_latency.mean_ms()),
        ("commit-latency-max", metrics.commit_latency.max_ms()),
        ("election-latency-avg", metrics.election_latency.mean_ms()),
        ("election-latency-max", metrics.election_latency.max_ms()),
        // The log grows by records that a leader appends, and that all other nodes fetch.
        ("append-records-rate", if quorum.active { rates.records_per_second } else { 0.0 }),
        ("fetch-records-rate", if quorum.active { 0.0 } else { rates.records_per_second }),
    ];
    if quorum.active {
        let replicas = context.replica_states(published_state);
        let observers = replicas.iter().filter(|replica| !quorum.has_vote(replica)).count();
        attributes.push(("number-of-observers", observers as f64));
        // The voters in the log follow those that Raft has committed.
        let has_voter_change = image.features().voters() != &quorum.voters;
        attributes.push(("uncommitted-voter-change", f64::from(u8::from(has_voter_change))));
    }
    for (name, value) in attributes {
        page.add_attribute("raft-metrics", name, single_series(value));
    }
    let channel = &metrics.channel;
    for (name, counter) in [
        ("request-total", &channel.requests),
        ("response-total", &channel.responses),
        ("outgoing-byte-total", &channel.outgoing_bytes),
        ("incoming-byte-total", &channel.incoming_bytes),
    ] {
        page.add_attribute("raft-channel-metrics", name, single_series(counter.get() as f64));
    }
}

/// `kafka.server:type=MetadataLoader`, `SnapshotEmitter`, `node-metrics`, `ControllerServer`.
fn add_loader_and_snapshot_metrics(
    page: &mut MetricsPage,
    context: &NodeContext,
    published_state: &PublishedState,
) {
    let image = &published_state.image;
    let version = image.features().metadata_version().map_or(-1.0, f64::from);
    let leader = published_state.quorum.leader.map_or(-1.0, |leader| f64::from(leader.0));
    let (snapshot_bytes, snapshot_age) = snapshot_size_and_age(context, published_state);
    let gauges = [
        ("MetadataLoader", "CurrentMetadataVersion", version),
        ("MetadataLoader", "CurrentControllerId", leader),
        ("MetadataLoader", "HandleLoadSnapshotCount", published_state.snapshots_loaded as f64),
        ("SnapshotEmitter", "LatestSnapshotGeneratedBytes", snapshot_bytes),
        ("SnapshotEmitter", "LatestSnapshotGeneratedAgeMs", snapshot_age),
    ];
    for (kind, name, value) in gauges {
        page.add_gauge("server", kind, name, single_series(value));
    }
    let levels = image.features().iter();
    let levels = levels.map(|(name, level, _)| {
        (label_pair("featureName", &name.to_lower_camel_case()), f64::from(level))
    });
    page.add_gauge("server", "MetadataLoader", "FinalizedLevel", levels);
    let supported_levels = |level: fn(&yakt_core::base::features::Feature) -> i16| {
        let row = move |feature| {
            (label_pair("feature_name", &dashed_name(feature)), f64::from(level(feature)))
        };
        FEATURES.iter().map(row)
    };
    page.add_attribute(
        "node-metrics",
        "maximum-supported-level",
        supported_levels(|feature| feature.max),
    );
    page.add_attribute(
        "node-metrics",
        "minimum-supported-level",
        supported_levels(|feature| feature.min),
    );
    if let Some((read_bytes, written_bytes)) = disk_io_bytes() {
        page.add_gauge(
            "server",
            "ControllerServer",
            "linux-disk-read-bytes",
            single_series(read_bytes),
        );
        let written_bytes = single_series(written_bytes);
        page.add_gauge("server", "ControllerServer", "linux-disk-write-bytes", written_bytes);
    }
}

/// Size of the newest snapshot, and how many milliseconds ago it was finished; zeros before the first.
fn snapshot_size_and_age(context: &NodeContext, published_state: &PublishedState) -> (f64, f64) {
    let Some(snapshot) = published_state.snapshots.last() else {
        return (0.0, 0.0);
    };
    let modified_result = std::fs::metadata(snapshot.path()).and_then(|file| file.modified());
    let unix_time = modified_result
        .ok()
        .and_then(|modified_time| modified_time.duration_since(std::time::UNIX_EPOCH).ok());
    let age =
        unix_time.map_or(0, |finish_time| context.clock.now() - finish_time.as_millis() as i64);
    (snapshot.bytes() as f64, age.max(0) as f64)
}

/// `metadata.version` as `metadata-version`.
fn dashed_name(feature: &yakt_core::base::features::Feature) -> String {
    feature.name.replace('.', "-")
}

/// What this process read from and wrote to disks, as Linux counts it.
fn disk_io_bytes() -> Option<(f64, f64)> {
    let text = std::fs::read_to_string("/proc/self/io").ok()?;
    let value = |name: &str| -> Option<f64> {
        let line = text.lines().find_map(|line| line.strip_prefix(name))?;
        line.trim().parse().ok()
    };
    Some((value("read_bytes:")?, value("write_bytes:")?))
}

/// `kafka.network:type=RequestMetrics`, for the APIs that were used, and `RequestChannel`.
fn add_request_metrics(page: &mut MetricsPage, context: &NodeContext) {
    let queue_size = single_series(context.mailbox.waiting() as f64);
    page.add_gauge("network", "RequestChannel", "RequestQueueSize", queue_size);
    let metrics = &context.metrics;
    let used_apis: Vec<_> = (0..=i16::from(i8::MAX))
        .filter_map(|key| Some((ApiKey::try_from(key).ok()?, metrics.api(key))))
        .filter(|(_, api)| api.requests.get() > 0)
        .map(|(key, api)| (label_pair("request", &format!("{key:?}")), api))
        .collect();
    let requests = used_apis.iter().map(|(label, api)| (label.clone(), api.requests.get() as f64));
    page.add_meter("network", "RequestMetrics", "Requests", requests);
    let errors = used_apis.iter().map(|(label, api)| (label.clone(), api.errors.get() as f64));
    page.add_meter("network", "RequestMetrics", "Errors", errors);
    let mut times = |name: &str, timer: fn(&ApiMetrics) -> &Timer| {
        let times: Vec<_> =
            used_apis.iter().map(|(label, api)| (label.clone(), timer(api))).collect();
        page.add_histogram("network", "RequestMetrics", name, &times);
    };
    times("TotalTimeMs", |api| &api.time);
    times("RequestQueueTimeMs", |api| &api.queue_time);
    times("LocalTimeMs", |api| &api.local_time);
    times("RemoteTimeMs", |api| &api.remote_time);
}

/// `kafka.server:type=ControllerMutation`, on the leader.
fn add_mutation_metrics(page: &mut MetricsPage, context: &NodeContext) {
    let balances = context.mailbox.mutations();
    let mut gauge = |name: &str, help: &str, value: fn(&QuotaBalance) -> f64| {
        let series = balances.iter().map(|balance| {
            let client_id =
                label_pair("client_id", balance.client_id.as_deref().unwrap_or_default());
            let user = label_pair("user", balance.user.as_deref().unwrap_or_default());
            (format!("{client_id},{user}"), value(balance))
        });
        page.add_metric(&format!("kafka_server_controllermutation_{name}"), "gauge", help, series);
    };
    let tokens = "Partitions that a client can create or delete before it is throttled";
    gauge("tokens", tokens, |balance| balance.tokens);
    let wait = "Throttle time before the next partition change, in ms";
    gauge("throttle_time", wait, |balance| f64::from(balance.wait_ms));
    let rate = "Partitions that a client creates and deletes per second";
    gauge("mutation_rate", rate, |balance| balance.mutations_per_s);
}

/// YAKt's own metrics.
fn add_yakt_metrics(page: &mut MetricsPage, context: &NodeContext) {
    let metrics = &context.metrics;
    let open_connections = single_series(metrics.connections.get() as f64);
    page.add_metric(
        "yakt_connections",
        "gauge",
        "Open connections on the Kafka listeners",
        open_connections,
    );
    let accepted_connections = single_series(metrics.connections_accepted.get() as f64);
    let help = "Connections accepted by the Kafka listeners";
    page.add_metric("yakt_connections_accepted_total", "counter", help, accepted_connections);
    let closed_connections = CloseReason::ALL.map(|reason| {
        let reason_label = label_pair("reason", &format!("{reason:?}").to_ascii_lowercase());
        (reason_label, metrics.connections_closed(reason) as f64)
    });
    let help = "Closed connections of the Kafka listeners, by reason";
    page.add_metric("yakt_connections_closed_total", "counter", help, closed_connections);
    let http_connections = single_series(metrics.http.connections.get() as f64);
    let help = "Open connections on the HTTP listeners";
    page.add_metric("yakt_http_connections", "gauge", help, http_connections);
    let programs = [("poll", &metrics.http.polls), ("stream", &metrics.http.streams)]
        .map(|(kind, count)| (label_pair("kind", kind), count.get() as f64));
    let help = "Programs that wait for changes, in a poll of /v1/deltas or a stream of /v1/watch";
    page.add_metric("yakt_http_waiting_programs", "gauge", help, programs);
    let help = "Successful authentications, including reauthentications";
    page.add_metric(
        "yakt_logins_total",
        "counter",
        help,
        single_series(metrics.logins.get() as f64),
    );
    let failed_logins = LoginFailure::ALL.map(|reason| {
        let reason_label = label_pair("reason", &format!("{reason:?}").to_ascii_lowercase());
        (reason_label, metrics.logins_failed(reason) as f64)
    });
    let help = "Failed authentications, by reason";
    page.add_metric("yakt_logins_failed_total", "counter", help, failed_logins);
    page.add_attribute("socket-server-metrics", "successful-authentication-total", {
        single_series(metrics.logins.get() as f64)
    });
    let total_failed_logins =
        LoginFailure::ALL.iter().map(|reason| metrics.logins_failed(*reason)).sum::<u64>();
    let total_failed_logins = single_series(total_failed_logins as f64);
    page.add_attribute("socket-server-metrics", "failed-authentication-total", total_failed_logins);
    if context.settings.authorizer_is_set {
        let decisions = &context.settings.authorizations;
        let decisions = [("allowed", &decisions.allowed), ("denied", &decisions.denied)];
        let decisions =
            decisions.map(|(result, count)| (label_pair("answer", result), count.get() as f64));
        let help = "Authorization decisions of this node, by result";
        page.add_metric("yakt_authorizations_total", "counter", help, decisions);
        let entries = single_series(context.current_state().image.acl_count() as f64);
        page.add_metric("yakt_acls", "gauge", "Number of ACLs", entries);
    }
    let fence_counts = [
        ("session_timeout", &metrics.fenced_session_timeout),
        ("process_ended", &metrics.fenced_process_ended),
    ];
    let fence_counts =
        fence_counts.map(|(reason, count)| (label_pair("reason", reason), count.get() as f64));
    let help = "Brokers that this node fenced without a request, by reason";
    page.add_metric("yakt_brokers_fenced_total", "counter", help, fence_counts);
    let host = *lock(&context.health.observations().host);
    let expiry_ms = host.certificate_ends_ms;
    if expiry_ms > 0 {
        let help = "Earliest expiry of this node's certificates, in seconds since 1970";
        page.add_metric(
            "yakt_certificate_end_seconds",
            "gauge",
            help,
            single_series(expiry_ms as f64 / 1e3),
        );
    }
    let active_old_controllers = single_series(f64::from(host.old_controller_leads));
    let help = "1 if the replaced Kafka controllers are active again: see the log";
    page.add_metric("yakt_earlier_controllers_lead", "gauge", help, active_old_controllers);
    let diverged_count = context.feed.observers().diverged_brokers().all().len() as f64;
    let help = "Brokers whose metadata log has records that this quorum does not: see the log";
    page.add_metric("yakt_replicas_ahead", "gauge", help, single_series(diverged_count));
}

/// The state of the cluster in a few values.
fn write_cluster_metrics(
    page: &mut MetricsPage,
    context: &NodeContext,
    published_state: &PublishedState,
    health: &health::HealthAssessment,
) {
    let image = &published_state.image;
    let quorum = &published_state.quorum;
    let version = [("version", build_info::RELEASE), ("commit", build_info::COMMIT)];
    let version = version.map(|(name, value)| label_pair(name, value)).join(",");
    page.add_metric(
        "yakt_build_info",
        "gauge",
        "1, with the version and the commit of this node",
        [(version, 1.0)],
    );
    let states = [("fenced", 10), ("stopping", 20), ("alive", 30)];
    let brokers = states.map(|(state, number)| {
        let count = image.brokers().filter(|broker| registration_state(broker) == number).count();
        (label_pair("state", state), count as f64)
    });
    page.add_metric("yakt_brokers", "gauge", "Registered brokers, by state", brokers);
    let later_problems = health.problems.iter().filter(|it| {
        health::ProblemKind::from_name(&it.name) == health::ProblemKind::OfLaterRelease
    });
    let mut kinds: Vec<(&str, _)> = health::known_problems().collect();
    kinds.extend(later_problems.map(|problem| (&*problem.name, problem.severity)));
    let problems = kinds.into_iter().filter_map(|(name, severity)| {
        let severity = label_pair("severity", severity.name());
        let labels = format!("{},{severity}", label_pair("name", name));
        Some((labels, health.problem_count(name)? as f64))
    });
    let help = "Objects with a problem, by the name of the problem, as /v1/health lists them; absent while unknown";
    page.add_metric("yakt_problems", "gauge", help, problems);
    let broker_problems = health.problems.iter().filter(|problem| problem.object_type == "broker");
    let named_brokers = broker_problems.flat_map(|problem| {
        let name = label_pair("name", &problem.name);
        problem.objects.iter().map(move |id| (format!("{},{name}", label_pair("broker", id)), 1.0))
    });
    let help = "1 for each broker that a problem names, which are its first ten";
    page.add_metric("yakt_broker_problems", "gauge", help, named_brokers);
    let help = "Controllers that run and copy the metadata log, but are not voters";
    let count = context.health.controllers_without_vote() as f64;
    page.add_metric("yakt_controllers_without_vote", "gauge", help, single_series(count));
    let counts = image.counts();
    let partitions = [
        ("leaderless", counts.leaderless),
        ("not_preferred", counts.not_preferred),
        ("reassigning", image.reassigning().count()),
        ("under_replicated", counts.under_replicated),
    ];
    let partitions = partitions.map(|(state, count)| (label_pair("state", state), count as f64));
    let help = "Partitions with a problem, by state; a partition can have several states";
    page.add_metric("yakt_partitions", "gauge", help, partitions);
    if quorum.active {
        let replicas = context.replica_states(published_state);
        let end = image.end_offset();
        let lag = quorum.voters.iter().map(|voter| {
            let position = replicas.iter().find(|replica| voter.is_replica(replica));
            let is_local = voter.id.0 == quorum.node_id;
            let end_offset = if is_local {
                end
            } else {
                position.map_or(0, |replica| replica.end_offset.max(0))
            };
            (label_pair("voter", &voter.id.0.to_string()), (end - end_offset).max(0) as f64)
        });
        let help = "Records that a voter is behind; only the leader reports it";
        page.add_metric("yakt_voter_lag_records", "gauge", help, lag);
    }
}

/// Rates since the last request for the page, or for a slightly longer time.
#[derive(Default)]
pub(super) struct Rates(Mutex<Window>);

#[derive(Default)]
struct Window {
    start_sample: Option<CounterSample>,
    rate: Rate,
}

/// Counters at some moment.
#[derive(Clone, Copy)]
struct CounterSample {
    time: Ticks,
    busy_us: u64,
    end_offset: Offset,
}

/// Rates per second, and the share of the time in which the controller was idle.
#[derive(Clone, Copy)]
struct Rate {
    idle_ratio: f64,
    records_per_second: f64,
}

impl Default for Rate {
    fn default() -> Self {
        Self { idle_ratio: 1.0, records_per_second: 0.0 }
    }
}

impl Rates {
    fn rates_since_last_sample(
        &self,
        context: &NodeContext,
        published_state: &PublishedState,
    ) -> Rate {
        let sample = CounterSample {
            time: context.clock.ticks(),
            busy_us: context.metrics.busy_us.get(),
            end_offset: published_state.image.end_offset(),
        };
        let mut window = lock(&self.0);
        let from = *window.start_sample.get_or_insert(sample);
        let ms = sample.time.ms_since(from.time);
        if ms >= RATE_WINDOW_MS {
            let records_per_second =
                (sample.end_offset - from.end_offset).max(0) as f64 * 1000.0 / ms as f64;
            let busy_ratio =
                sample.busy_us.saturating_sub(from.busy_us) as f64 / (ms as f64 * 1000.0);
            window.rate =
                Rate { idle_ratio: (1.0 - busy_ratio).clamp(0.0, 1.0), records_per_second };
            window.start_sample = Some(sample);
        }
        window.rate
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn feature_names_use_kafka_spelling() {
        assert_eq!(dashed_name(&FEATURES[0]), "metadata-version");
    }
}
