//! Runs one history: a fixed setup, then randomly generated requests.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, bail};
use kafka_protocol::messages::BrokerId;
use testkit::cluster::{Environment, Subject};
use yakt_core::base::ids::ApiKey;
use yakt_core::image::PartitionView;
use yakt_core::records::Record;

use super::draw::{self, Draw, Generator};
use super::encoded_request::{EncodedRequest, Reply};
use super::normalize::{self, Mismatch, ValueMapping};
use super::options::{Findings, Plan};
use super::side::{Outcome, Side};
use super::tree::Node;
use super::{print_results, random_placement, snapshots};

/// Nothing may happen by itself while requests are compared: no session ends, no idle record is
/// written, no leadership is balanced. The brokers have no logs to compare, so elections are Kafka's.
const PROPERTIES: &str = "controller.quorum.append.linger.ms=0\n\
    broker.session.timeout.ms=86400000\n\
    broker.heartbeat.interval.ms=60000\n\
    metadata.max.idle.interval.ms=0\n\
    auto.leader.rebalance.enable=false\n\
    yakt.log.comparison.enable=false\n\
    metadata.log.max.snapshot.interval.ms=0\n\
    num.partitions=2\n\
    default.replication.factor=2\n";
/// A snapshot is made after a megabyte: each seed ends with one. The scenes of the epilogue write more than
/// that in one request, and their log must not be cut before it is read.
const SNAPSHOTS: &str = "metadata.log.max.record.bytes.between.snapshots=1000000\n";
/// What ACLs need; tokens need a secret beside it.
const SECURED: &str = "\
    authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
    super.users=User:ANONYMOUS;User:throttled\n";
/// Instead of all that: no topic can be deleted either.
const FEATURES_DISABLED: &str = "delete.topic.enable=false\n";
/// How the clusters of a seed are formatted, by turns: as 4.4 does, without eligible leader replicas,
/// and as older releases did.
const FORMATS: &[&str] = &[
    "--release-version 4.4",
    "--release-version 4.3 --feature eligible.leader.replicas.version=0",
    "--release-version 3.9",
    "--release-version 3.6",
    "--release-version 3.4",
];
/// Both controllers have this id.
const CONTROLLER: BrokerId = BrokerId(3000);
/// The first metadata.version at which controllers register themselves.
const CONTROLLER_REGISTRATION_VERSION: i16 = 15;
/// So many records of 32 kB make a megabyte, and then a snapshot.
const PADDING_MAX: u64 = 40;
/// Steps of the fixed setup have their own numbers, above those of all random steps.
const SETUP_STEP: u64 = 1 << 40;
/// And so have those of the end.
const PADDING_STEP: u64 = 2 << 40;
/// And those of the epilogue, whose clusters are formatted as those of the first seed.
const EPILOGUE_STEP: u64 = 3 << 40;
const EPILOGUE_SEED: u64 = 1;
/// Looks for the registration of a controller, and the time between two of them.
const REGISTRATION_POLLS_MAX: usize = 500;
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// What changes a broker, and with it the partitions that it leads or is in sync with.
const BROKER_CHANGE_APIS: [ApiKey; 3] =
    [ApiKey::BrokerHeartbeat, ApiKey::BrokerRegistration, ApiKey::UnregisterBroker];

/// What else can take a replica out of an ISR.
const PARTITION_CHANGE_APIS: [ApiKey; 3] =
    [ApiKey::AlterPartition, ApiKey::AlterPartitionReassignments, ApiKey::AssignReplicasToDirs];

/// What places replicas.
const PLACEMENT_APIS: [ApiKey; 2] = [ApiKey::CreateTopics, ApiKey::CreatePartitions];
/// Part of Kafka's sentence when its placer has chosen only brokers that are not active.
const NONE_ACTIVE: &str = "time(s): All brokers are currently fenced or in controlled shutdown.";

/// Answered by Kafka from what it has published of the log, a moment after it has written it.
const IMAGE_READ_APIS: [ApiKey; 6] = [
    ApiKey::ApiVersions,
    ApiKey::DescribeAcls,
    ApiKey::DescribeCluster,
    ApiKey::DescribeConfigs,
    ApiKey::RenewDelegationToken,
    ApiKey::ExpireDelegationToken,
];
/// So often it is asked, and again after so long: a loaded machine makes a long moment of it.
const ATTEMPTS_MAX: usize = 50;
const PUBLISH_DELAY: Duration = Duration::from_millis(100);

/// Kafka knows a token by its proof, and for how long it is good, only a moment after it has written it, and heeds an
/// ACL only then. Who asks too soon may change what should be refused, and that cannot be asked again.
const SETTLE_DELAY: Duration = Duration::from_millis(500);

/// Two clusters with the same history. Without Kafka there is nothing to compare.
struct ClusterPair<'a> {
    plan: &'a Plan,
    seed: u64,
    yakt_side: Side<'a>,
    kafka_side: Option<Side<'a>>,
    value_mapping: ValueMapping,
}

/// Runs one seed.
pub(crate) async fn run_seed(
    plan: &Plan,
    env: &Environment,
    seed: u64,
    findings: &mut Findings,
) -> Result<()> {
    let mut clusters = ClusterPair::start(plan, env, seed, findings).await?;
    for step in 0..plan.requests {
        let draw = if plan.rights { draw::rights::draw_user_request } else { draw::draw_request };
        let same_history = clusters.run_step(step, draw, findings).await?;
        findings.request_count += 1;
        if !same_history {
            println!("the clusters have parted: new ones\n");
            clusters = ClusterPair::start(plan, env, seed, findings).await?;
        }
    }
    clusters.compare_snapshots(findings).await
}

/// Runs the scenarios that the random generator never produces, each with new clusters.
pub(crate) async fn run_epilogue(
    plan: &Plan,
    env: &Environment,
    findings: &mut Findings,
) -> Result<()> {
    for scenario in draw::epilogue::SCENARIOS {
        let clusters = ClusterPair::start_with_properties(
            plan,
            env,
            EPILOGUE_SEED,
            &security_properties(),
            findings,
        )
        .await?;
        clusters.run_scenario(scenario, findings).await?;
    }
    let clusters =
        ClusterPair::start_with_properties(plan, env, EPILOGUE_SEED, FEATURES_DISABLED, findings)
            .await?;
    clusters.run_scenario(draw::epilogue::FEATURES_DISABLED, findings).await
}

/// The lines of a cluster that has ACLs and tokens.
fn security_properties() -> String {
    format!("{SECURED}delegation.token.secret.key={}\n", draw::security::TOKEN_SECRET)
}

impl<'a> ClusterPair<'a> {
    async fn start(
        plan: &'a Plan,
        env: &'a Environment,
        seed: u64,
        findings: &mut Findings,
    ) -> Result<Self> {
        let extra_properties = format!("{SNAPSHOTS}{}", security_properties());
        Self::start_with_properties(plan, env, seed, &extra_properties, findings).await
    }

    /// With these lines of configuration beside [`PROPERTIES`].
    async fn start_with_properties(
        plan: &'a Plan,
        env: &'a Environment,
        seed: u64,
        extra_properties: &str,
        findings: &mut Findings,
    ) -> Result<Self> {
        let format = FORMATS[(seed as usize).wrapping_sub(1) % FORMATS.len()];
        let properties = format!("{PROPERTIES}{extra_properties}");
        let yakt_side = Side::start(env, Subject::Yakt, format, &properties).await?;
        let kafka_side = if plan.subject_only {
            None
        } else {
            Some(Side::start(env, Subject::Apache, format, &properties).await?)
        };
        let mut clusters =
            Self { plan, seed, yakt_side, kafka_side, value_mapping: ValueMapping::default() };
        clusters.compare_initial_records(findings).await?;
        for (index, draw) in setup_requests().into_iter().enumerate() {
            clusters.run_step(SETUP_STEP + index as u64, draw, findings).await?;
        }
        Ok(clusters)
    }

    /// Runs one scenario of the epilogue.
    async fn run_scenario(mut self, scenario: &[Draw], findings: &mut Findings) -> Result<()> {
        for (index, draw) in scenario.iter().enumerate() {
            self.run_step(EPILOGUE_STEP + index as u64, *draw, findings).await?;
        }
        Ok(())
    }

    /// Compares what formatting and the first start brought into the logs.
    async fn compare_initial_records(&mut self, findings: &mut Findings) -> Result<()> {
        let yakt = wait_for_registration(&mut self.yakt_side).await?;
        let Some(kafka) = &mut self.kafka_side else {
            return Ok(());
        };
        let kafka = wait_for_registration(kafka).await?;
        let (yakt_records, kafka_records) =
            (self.records_tree(true, &yakt, &[]), self.records_tree(false, &kafka, &[]));
        let mut mismatches = self.compare_trees("records", yakt_records?, kafka_records?);
        mismatches
            .retain(|mismatch| !findings.known_differences.explains_mismatch("format", mismatch));
        if !mismatches.is_empty() {
            findings.unexplained_difference_count += 1;
            println!("the first records differ:");
            print_results::print_mismatches(&mismatches);
        }
        Ok(())
    }

    /// Draws a request for both, sends it and compares. Whether both still have the same history.
    async fn run_step(&mut self, step: u64, draw: Draw, findings: &mut Findings) -> Result<bool> {
        let yakt_request = self.draw_request(step, draw, &self.yakt_side)?;
        let kafka_request = match &self.kafka_side {
            None => None,
            Some(kafka) => Some(self.draw_request(step, draw, kafka)?),
        };
        for (index, yakt_request) in yakt_request.preceding_requests.iter().enumerate() {
            let kafka_request =
                kafka_request.as_ref().map(|request| &request.preceding_requests[index]);
            if !self.send_to_both(step, yakt_request, kafka_request, findings).await? {
                return Ok(false);
            }
        }
        let same_history =
            self.send_to_both(step, &yakt_request, kafka_request.as_ref(), findings).await?;
        if !same_history || yakt_request.randomly_placed_topics.is_empty() {
            return Ok(same_history);
        }
        let cleanup_request =
            draw::topics::delete_topics_request(&yakt_request.randomly_placed_topics)?;
        self.send_to_both(step, &cleanup_request, Some(&cleanup_request), findings).await
    }

    fn draw_request(&self, step: u64, draw: Draw, side: &Side<'_>) -> Result<EncodedRequest> {
        let range = |api_key| self.common_version_range(api_key);
        let mut generator = Generator {
            random: draw::step_rng(self.seed, step),
            image: &side.image,
            cluster_id: &side.cluster.id,
            version_range: &range,
        };
        draw(&mut generator)
    }

    /// What both serve of an API, if both do.
    fn common_version_range(&self, api_key: i16) -> Option<(i16, i16)> {
        let (yakt_oldest_version, yakt_newest_version) = self.yakt_side.version_range(api_key)?;
        let Some(kafka) = &self.kafka_side else {
            return Some((yakt_oldest_version, yakt_newest_version));
        };
        let (kafka_oldest_version, kafka_newest_version) = kafka.version_range(api_key)?;
        Some((
            yakt_oldest_version.max(kafka_oldest_version),
            yakt_newest_version.min(kafka_newest_version),
        ))
    }

    async fn send_to_both(
        &mut self,
        step: u64,
        yakt_request: &EncodedRequest,
        kafka_request: Option<&EncodedRequest>,
        findings: &mut Findings,
    ) -> Result<bool> {
        let (Some(kafka), Some(kafka_request)) = (&mut self.kafka_side, kafka_request) else {
            let outcome = self.yakt_side.send_request(yakt_request).await?;
            print_results::print_request(yakt_request);
            print_results::print_outcome("yakt", &outcome);
            return Ok(true);
        };
        let (yakt, mut kafka) = tokio::try_join!(
            self.yakt_side.send_request(yakt_request),
            kafka.send_request(kafka_request)
        )?;
        let needs_delay = match kafka.records.last() {
            Some(Record::DelegationToken(_)) => true,
            Some(Record::AccessControlEntry(_) | Record::RemoveAccessControlEntry(_)) => {
                self.plan.rights
            }
            _ => false,
        };
        if needs_delay {
            tokio::time::sleep(SETTLE_DELAY).await;
        }
        let api = format!("{:?}", yakt_request.api);
        let mut attempts = 0;
        let (mismatches, same_history) = loop {
            let mut mismatches =
                self.find_mismatches(yakt_request, kafka_request, &yakt, &kafka)?;
            let same_history =
                !mismatches.iter().any(|mismatch| !mismatch.field_path.starts_with("answer"));
            let fault = self.known_kafka_fault(yakt_request.api, &kafka.reply);
            let scenario =
                fault.filter(|_| yakt_request.scenario == api).unwrap_or(&yakt_request.scenario);
            mismatches.retain(|mismatch| {
                !findings.known_differences.explains_mismatch(scenario, mismatch)
            });
            attempts += 1;
            let can_be_stale =
                IMAGE_READ_APIS.contains(&yakt_request.api) && kafka.records.is_empty();
            match &mut self.kafka_side {
                Some(side) if can_be_stale && !mismatches.is_empty() && attempts < ATTEMPTS_MAX => {
                    tokio::time::sleep(PUBLISH_DELAY).await;
                    kafka = side.send_request(kafka_request).await?;
                }
                _ => break (mismatches, same_history),
            }
        };
        if let Reply::Response(response) = &kafka.reply {
            findings.coverage.record_response(&api, response);
        }
        if self.plan.verbose || !mismatches.is_empty() {
            print_results::print_request(yakt_request);
            print_results::print_outcome("yakt", &yakt);
            print_results::print_outcome("kafka", &kafka);
        }
        if !mismatches.is_empty() {
            findings.unexplained_difference_count += 1;
            print_results::print_mismatches(&mismatches);
            println!("  replay: scripts/suites/differential {}\n", self.replay_args(step));
        }
        Ok(same_history)
    }

    /// The name in `known.txt` of what only the whole history shows to be wrong on Kafka's side.
    fn known_kafka_fault(&self, api: ApiKey, reply: &Reply) -> Option<&'static str> {
        let Reply::Response(response) = reply else {
            return None;
        };
        let image = &self.kafka_side.as_ref()?.image;
        let mut brokers = image.brokers();
        let has_more_replicas_than_first = |partition: PartitionView<'_>| {
            let first = partition.topic().partition(0);
            first.is_some_and(|first| first.replica_count() < partition.replica_count())
        };
        if BROKER_CHANGE_APIS.contains(&api) && is_unknown_server_error(response) {
            Some("a failed change of a broker")
        } else if PLACEMENT_APIS.contains(&api)
            && brokers.any(|broker| broker.in_controlled_shutdown && !broker.fenced)
            && response.to_string().contains(NONE_ACTIVE)
        {
            Some("a broker that is stopping registers again")
        } else if (BROKER_CHANGE_APIS.contains(&api) || PARTITION_CHANGE_APIS.contains(&api))
            && image.partitions().any(has_more_replicas_than_first)
        {
            Some(draw::epilogue::SMALL_FIRST_PARTITION)
        } else {
            None
        }
    }

    /// The arguments that lead to this step again.
    fn replay_args(&self, step: u64) -> String {
        match step {
            EPILOGUE_STEP.. => "--epilogue".to_owned(),
            SETUP_STEP.. => format!("--seed {} --requests 0", self.seed),
            _ if self.plan.rights => {
                format!("--rights --seed {} --requests {}", self.seed, step + 1)
            }
            _ => format!("--seed {} --requests {}", self.seed, step + 1),
        }
    }

    /// The last comparison: the snapshots. Fills the log with one and the same record until Kafka
    /// makes one.
    async fn compare_snapshots(mut self, findings: &mut Findings) -> Result<()> {
        let Some(directory) = self.kafka_side.as_ref().map(Side::metadata_log_dir) else {
            return Ok(());
        };
        let end = self.kafka_side.as_ref().map_or(0, |side| side.image.end_offset());
        for step in 0..PADDING_MAX {
            self.run_step(PADDING_STEP + step, draw::configs::padding_request, findings).await?;
            if let Some(file) = snapshots::wait_for_snapshot(&directory, end + 1).await? {
                return self.compare_with_snapshot_file(&file, findings).await;
            }
        }
        bail!("Kafka makes no snapshot")
    }

    async fn compare_with_snapshot_file(
        mut self,
        file: &Path,
        findings: &mut Findings,
    ) -> Result<()> {
        let yakt = snapshots::export_from_yakt(&mut self.yakt_side).await?;
        let mut yakt = Node::List(snapshots::snapshot_records(&self.yakt_side, &yakt)?);
        let Some(kafka) = &self.kafka_side else {
            return Ok(());
        };
        let mut kafka = Node::List(snapshots::snapshot_records(kafka, file)?);
        self.normalize_trees(&mut yakt, &mut kafka);
        let mut mismatches = normalize::symmetric_difference("snapshot", &yakt, &kafka);
        mismatches
            .retain(|mismatch| !findings.known_differences.explains_mismatch("snapshot", mismatch));
        if !mismatches.is_empty() {
            findings.unexplained_difference_count += 1;
            println!("seed {}: the snapshots differ:", self.seed);
            print_results::print_mismatches(&mismatches);
        }
        Ok(())
    }

    fn find_mismatches(
        &mut self,
        yakt_request: &EncodedRequest,
        kafka_request: &EncodedRequest,
        yakt: &Outcome,
        kafka: &Outcome,
    ) -> Result<Vec<Mismatch>> {
        let requests = self.compare_trees(
            "request",
            yakt_request.field_tree.clone(),
            kafka_request.field_tree.clone(),
        );
        let random_topics = &yakt_request.randomly_placed_topics;
        let records = self.compare_trees(
            "records",
            self.records_tree(true, &yakt.records, random_topics)?,
            self.records_tree(false, &kafka.records, random_topics)?,
        );
        let responses = self.compare_trees(
            "answer",
            print_results::response_tree(&yakt.reply),
            print_results::response_tree(&kafka.reply),
        );
        Ok([requests, records, responses].concat())
    }

    fn compare_trees(&mut self, path: &str, mut yakt: Node, mut kafka: Node) -> Vec<Mismatch> {
        self.normalize_trees(&mut yakt, &mut kafka);
        self.value_mapping.compare_trees(path, &yakt, &kafka)
    }

    /// Takes out what only one of both can know, and the order where there is none.
    fn normalize_trees(&self, yakt: &mut Node, kafka: &mut Node) {
        let kafka_replacements =
            self.kafka_side.as_ref().map_or_else(Vec::new, Side::cluster_specific_values);
        let mut yakt_replacements = self.yakt_side.cluster_specific_values();
        yakt_replacements
            .extend(self.kafka_side.iter().flat_map(|kafka| self.yakt_side.epoch_mapping(kafka)));
        normalize::mask_cluster_values(yakt, &yakt_replacements);
        normalize::mask_cluster_values(kafka, &kafka_replacements);
        self.value_mapping.translate_to_kafka(yakt);
        normalize::sort_unordered_lists(yakt);
        normalize::sort_unordered_lists(kafka);
    }

    fn records_tree(
        &self,
        is_yakt: bool,
        records: &[Record],
        random_topics: &[String],
    ) -> Result<Node> {
        let image = match &self.kafka_side {
            Some(kafka) if !is_yakt => &kafka.image,
            _ => &self.yakt_side.image,
        };
        let mut nodes = Vec::new();
        // YAKt also deletes the keys of a deleted topic (`api/delete_topics.rs`). The snapshots show that it deletes no others.
        let deletes_topics = is_yakt && matches!(records.first(), Some(Record::RemoveTopic(_)));
        for record in records {
            let is_key_deletion =
                matches!(record, Record::Config(config) if config.value.is_none());
            if is_self_registration(record) || (deletes_topics && is_key_deletion) {
                continue;
            }
            let mut node = Node::from_record(record)?;
            if !random_topics.is_empty() {
                random_placement::mask_random_placement(&mut node, image, random_topics);
            }
            nodes.push(node);
        }
        Ok(Node::List(nodes))
    }
}

/// Each controller registers itself at a moment of its own, and with an address of its own.
fn is_self_registration(record: &Record) -> bool {
    matches!(record, Record::RegisterController(registration) if registration.controller_id == CONTROLLER)
}

fn is_unknown_server_error(response: &Node) -> bool {
    response.field("error_code").and_then(Node::text) == Some("-1")
}

/// Five brokers, four of them unfenced, a delegation token, and a throttled user.
fn setup_requests() -> Vec<Draw> {
    vec![
        |generator| draw::brokers::valid_registration(generator, BrokerId(1)),
        |generator| draw::brokers::valid_registration(generator, BrokerId(2)),
        |generator| draw::brokers::valid_registration(generator, BrokerId(3)),
        |generator| draw::brokers::valid_registration(generator, BrokerId(4)),
        |generator| draw::brokers::valid_registration(generator, BrokerId(5)),
        |generator| draw::brokers::valid_heartbeat(generator, BrokerId(1)),
        |generator| draw::brokers::valid_heartbeat(generator, BrokerId(2)),
        |generator| draw::brokers::valid_heartbeat(generator, BrokerId(3)),
        |generator| draw::brokers::valid_heartbeat(generator, BrokerId(4)),
        draw::security::create_first_token,
        draw::quotas::throttle_user_request,
    ]
}

/// What is in the log when the controller leads and has registered itself.
async fn wait_for_registration(side: &mut Side<'_>) -> Result<Vec<Record>> {
    let mut records = Vec::new();
    for _ in 0..REGISTRATION_POLLS_MAX {
        records.extend(side.read_log().await?);
        let version = side.image.features().metadata_version();
        let registers = version >= Some(CONTROLLER_REGISTRATION_VERSION);
        if version.is_some() && (!registers || side.image.controllers().next().is_some()) {
            return Ok(records);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    bail!("the controller does not register itself")
}
