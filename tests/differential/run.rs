//! Runs one history: a fixed setup, then randomly generated requests.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, bail};
use kafka_protocol::messages::BrokerId;
use yakt::ids::ApiKey;
use yakt::records::Record;

use super::draw::{self, Ask, Draw};
use super::encoded_request::{Question, Reply};
use super::normalize::{self, Mismatch, Pairs};
use super::options::{Findings, Plan};
use super::side::{Outcome, Side};
use super::tree::Node;
use super::{print_results, random_placement, snapshots};
use crate::subject::{Site, Subject};

/// Nothing may happen by itself while requests are compared: no session ends, no idle record is
/// written, no leadership is balanced.
const PROPERTIES: &str = "controller.quorum.append.linger.ms=0\n\
    broker.session.timeout.ms=86400000\n\
    broker.heartbeat.interval.ms=60000\n\
    metadata.max.idle.interval.ms=0\n\
    auto.leader.rebalance.enable=false\n\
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
const SWITCHED_OFF: &str = "delete.topic.enable=false\n";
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
const CONTROLLERS_REGISTER: i16 = 15;
/// So many records of 32 kB make a megabyte, and then a snapshot.
const PADDING_MAX: u64 = 40;
/// Steps of the fixed setup have their own numbers, above those of all random steps.
const BEGINNING: u64 = 1 << 40;
/// And so have those of the end.
const ENDING: u64 = 2 << 40;
/// And those of the epilogue, whose clusters are formatted as those of the first seed.
const EPILOGUE: u64 = 3 << 40;
const EPILOGUE_SEED: u64 = 1;
/// Looks for the registration of a controller, and the time between two of them.
const REGISTRATION_LOOKS_MAX: usize = 500;
const LOOK_AGAIN: Duration = Duration::from_millis(20);

/// What changes a broker, and with it the partitions that it leads or is in sync with.
const OF_A_BROKER: [ApiKey; 3] =
    [ApiKey::BrokerHeartbeat, ApiKey::BrokerRegistration, ApiKey::UnregisterBroker];

/// What places replicas.
const OF_NEW_PARTITIONS: [ApiKey; 2] = [ApiKey::CreateTopics, ApiKey::CreatePartitions];
/// Part of Kafka's sentence when its placer has chosen only brokers that are not active.
const NONE_ACTIVE: &str = "time(s): All brokers are currently fenced or in controlled shutdown.";

/// Answered by Kafka from what it has published of the log, a moment after it has written it.
const FROM_THE_IMAGE: [ApiKey; 6] = [
    ApiKey::ApiVersions,
    ApiKey::DescribeAcls,
    ApiKey::DescribeCluster,
    ApiKey::DescribeConfigs,
    ApiKey::RenewDelegationToken,
    ApiKey::ExpireDelegationToken,
];
/// So often it is asked, and again after so long: a loaded machine makes a long moment of it.
const LOOKS_MAX: usize = 50;
const PUBLISHED: Duration = Duration::from_millis(100);

/// Kafka knows a token by its proof, and for how long it is good, only a moment after it has written it, and heeds an
/// ACL only then. Who asks too soon may change what should be refused, and that cannot be asked again.
const SETTLED: Duration = Duration::from_millis(500);

/// Two clusters with the same history. Without Kafka there is nothing to compare.
struct Arena<'a> {
    plan: &'a Plan,
    seed: u64,
    yakt: Side<'a>,
    kafka: Option<Side<'a>>,
    pairs: Pairs,
}

/// Runs one seed.
pub(crate) async fn run(
    plan: &Plan,
    site: &Site,
    seed: u64,
    findings: &mut Findings,
) -> Result<()> {
    let mut arena = Arena::start(plan, site, seed, findings).await?;
    for step in 0..plan.requests {
        let draw = if plan.rights { draw::rights::draw } else { draw::draw };
        let alike = arena.step(step, draw, findings).await?;
        findings.requests += 1;
        if !alike {
            println!("the clusters have parted: new ones\n");
            arena = Arena::start(plan, site, seed, findings).await?;
        }
    }
    arena.compare_snapshots(findings).await
}

/// Runs the scenarios that the random generator never produces, each with new clusters.
pub(crate) async fn epilogue(plan: &Plan, site: &Site, findings: &mut Findings) -> Result<()> {
    for scene in draw::epilogue::SCENES {
        let arena = Arena::start_with(plan, site, EPILOGUE_SEED, &secured(), findings).await?;
        arena.play(scene, findings).await?;
    }
    let arena = Arena::start_with(plan, site, EPILOGUE_SEED, SWITCHED_OFF, findings).await?;
    arena.play(draw::epilogue::SWITCHED_OFF, findings).await
}

/// The lines of a cluster that has ACLs and tokens.
fn secured() -> String {
    format!("{SECURED}delegation.token.secret.key={}\n", draw::security::TOKEN_SECRET)
}

impl<'a> Arena<'a> {
    async fn start(
        plan: &'a Plan,
        site: &'a Site,
        seed: u64,
        findings: &mut Findings,
    ) -> Result<Self> {
        let further = format!("{SNAPSHOTS}{}", secured());
        Self::start_with(plan, site, seed, &further, findings).await
    }

    /// With these lines of configuration beside [`PROPERTIES`].
    async fn start_with(
        plan: &'a Plan,
        site: &'a Site,
        seed: u64,
        further: &str,
        findings: &mut Findings,
    ) -> Result<Self> {
        let format = FORMATS[(seed as usize).wrapping_sub(1) % FORMATS.len()];
        let properties = format!("{PROPERTIES}{further}");
        let yakt = Side::start(site, Subject::Yakt, format, &properties).await?;
        let kafka = if plan.subject_only {
            None
        } else {
            Some(Side::start(site, Subject::Apache, format, &properties).await?)
        };
        let mut arena = Self { plan, seed, yakt, kafka, pairs: Pairs::default() };
        arena.read_beginning(findings).await?;
        for (at, draw) in beginning().into_iter().enumerate() {
            arena.step(BEGINNING + at as u64, draw, findings).await?;
        }
        Ok(arena)
    }

    /// Runs one scenario of the epilogue.
    async fn play(mut self, scene: &[Draw], findings: &mut Findings) -> Result<()> {
        for (at, draw) in scene.iter().enumerate() {
            self.step(EPILOGUE + at as u64, *draw, findings).await?;
        }
        Ok(())
    }

    /// Compares what formatting and the first start brought into the logs.
    async fn read_beginning(&mut self, findings: &mut Findings) -> Result<()> {
        let yakt = until_registered(&mut self.yakt).await?;
        let Some(kafka) = &mut self.kafka else {
            return Ok(());
        };
        let kafka = until_registered(kafka).await?;
        let (ours, theirs) = (self.records(true, &yakt, &[]), self.records(false, &kafka, &[]));
        let mut mismatches = self.compare("records", ours?, theirs?);
        mismatches.retain(|it| !findings.known.explains("format", it));
        if !mismatches.is_empty() {
            findings.differences += 1;
            println!("the first records differ:");
            print_results::mismatches(&mismatches);
        }
        Ok(())
    }

    /// Draws a request for both, sends it and compares. Whether both still have the same history.
    async fn step(&mut self, step: u64, draw: Draw, findings: &mut Findings) -> Result<bool> {
        let ours = self.draw(step, draw, &self.yakt)?;
        let theirs = match &self.kafka {
            None => None,
            Some(kafka) => Some(self.draw(step, draw, kafka)?),
        };
        for (at, ours) in ours.before.iter().enumerate() {
            let theirs = theirs.as_ref().map(|it| &it.before[at]);
            if !self.send(step, ours, theirs, findings).await? {
                return Ok(false);
            }
        }
        let alike = self.send(step, &ours, theirs.as_ref(), findings).await?;
        if !alike || ours.placed_by_chance.is_empty() {
            return Ok(alike);
        }
        let clean_up = draw::topics::delete_by_name(&ours.placed_by_chance)?;
        self.send(step, &clean_up, Some(&clean_up), findings).await
    }

    fn draw(&self, step: u64, draw: Draw, side: &Side<'_>) -> Result<Question> {
        let range = |api_key| self.range(api_key);
        let mut ask = Ask {
            random: draw::random(self.seed, step),
            image: &side.image,
            cluster_id: &side.cluster.id,
            range: &range,
        };
        draw(&mut ask)
    }

    /// What both serve of an API, if both do.
    fn range(&self, api_key: i16) -> Option<(i16, i16)> {
        let (oldest, newest) = self.yakt.range(api_key)?;
        let Some(kafka) = &self.kafka else {
            return Some((oldest, newest));
        };
        let (other_oldest, other_newest) = kafka.range(api_key)?;
        Some((oldest.max(other_oldest), newest.min(other_newest)))
    }

    async fn send(
        &mut self,
        step: u64,
        ours: &Question,
        theirs: Option<&Question>,
        findings: &mut Findings,
    ) -> Result<bool> {
        let (Some(kafka), Some(theirs)) = (&mut self.kafka, theirs) else {
            let outcome = self.yakt.ask(ours).await?;
            print_results::request(ours);
            print_results::outcome("yakt", &outcome);
            return Ok(true);
        };
        let (yakt, mut kafka) = tokio::try_join!(self.yakt.ask(ours), kafka.ask(theirs))?;
        let settles = match kafka.records.last() {
            Some(Record::DelegationToken(_)) => true,
            Some(Record::AccessControlEntry(_) | Record::RemoveAccessControlEntry(_)) => {
                self.plan.rights
            }
            _ => false,
        };
        if settles {
            tokio::time::sleep(SETTLED).await;
        }
        let api = format!("{:?}", ours.api);
        let mut looks = 0;
        let (mismatches, alike) = loop {
            let mut mismatches = self.judge(ours, theirs, &yakt, &kafka)?;
            let alike = !mismatches.iter().any(|it| !it.path.starts_with("answer"));
            let fault = self.fault_of_kafka(ours.api, &kafka.reply);
            let known_as = fault.filter(|_| ours.known_as == api).unwrap_or(&ours.known_as);
            mismatches.retain(|it| !findings.known.explains(known_as, it));
            looks += 1;
            let may_come = FROM_THE_IMAGE.contains(&ours.api) && kafka.records.is_empty();
            match &mut self.kafka {
                Some(side) if may_come && !mismatches.is_empty() && looks < LOOKS_MAX => {
                    tokio::time::sleep(PUBLISHED).await;
                    kafka = side.ask(theirs).await?;
                }
                _ => break (mismatches, alike),
            }
        };
        if let Reply::Answer(answer) = &kafka.reply {
            findings.coverage.note(&api, answer);
        }
        if self.plan.verbose || !mismatches.is_empty() {
            print_results::request(ours);
            print_results::outcome("yakt", &yakt);
            print_results::outcome("kafka", &kafka);
        }
        if !mismatches.is_empty() {
            findings.differences += 1;
            print_results::mismatches(&mismatches);
            println!("  replay: scripts/suites/differential {}\n", self.replay(step));
        }
        Ok(alike)
    }

    /// The name in `known.txt` of what only the whole history shows to be wrong on Kafka's side.
    fn fault_of_kafka(&self, api: ApiKey, reply: &Reply) -> Option<&'static str> {
        let Reply::Answer(answer) = reply else {
            return None;
        };
        let mut brokers = self.kafka.as_ref()?.image.brokers();
        if OF_A_BROKER.contains(&api) && is_unknown_server_error(answer) {
            Some("a failed change of a broker")
        } else if OF_NEW_PARTITIONS.contains(&api)
            && brokers.any(|it| it.in_controlled_shutdown && !it.fenced)
            && answer.to_string().contains(NONE_ACTIVE)
        {
            Some("a broker that is stopping registers again")
        } else {
            None
        }
    }

    /// The arguments that lead to this step again.
    fn replay(&self, step: u64) -> String {
        match step {
            EPILOGUE.. => "--epilogue".to_owned(),
            BEGINNING.. => format!("--seed {} --requests 0", self.seed),
            _ if self.plan.rights => {
                format!("--rights --seed {} --requests {}", self.seed, step + 1)
            }
            _ => format!("--seed {} --requests {}", self.seed, step + 1),
        }
    }

    /// The last comparison: the snapshots. Fills the log with one and the same record until Kafka
    /// makes one.
    async fn compare_snapshots(mut self, findings: &mut Findings) -> Result<()> {
        let Some(directory) = self.kafka.as_ref().map(Side::metadata_log) else {
            return Ok(());
        };
        let end = self.kafka.as_ref().map_or(0, |it| it.image.end_offset());
        for step in 0..PADDING_MAX {
            self.step(ENDING + step, draw::configs::pad, findings).await?;
            if let Some(file) = snapshots::newest_since(&directory, end + 1).await? {
                return self.compare_snapshot_with(&file, findings).await;
            }
        }
        bail!("Kafka makes no snapshot")
    }

    async fn compare_snapshot_with(mut self, file: &Path, findings: &mut Findings) -> Result<()> {
        let yakt = snapshots::of_yakt(&mut self.yakt).await?;
        let mut yakt = Node::List(snapshots::records(&self.yakt, &yakt)?);
        let Some(kafka) = &self.kafka else {
            return Ok(());
        };
        let mut kafka = Node::List(snapshots::records(kafka, file)?);
        self.make_alike(&mut yakt, &mut kafka);
        let mut mismatches = normalize::only_in_one("snapshot", &yakt, &kafka);
        mismatches.retain(|it| !findings.known.explains("snapshot", it));
        if !mismatches.is_empty() {
            findings.differences += 1;
            println!("seed {}: the snapshots differ:", self.seed);
            print_results::mismatches(&mismatches);
        }
        Ok(())
    }

    fn judge(
        &mut self,
        ours: &Question,
        theirs: &Question,
        yakt: &Outcome,
        kafka: &Outcome,
    ) -> Result<Vec<Mismatch>> {
        let asked = self.compare("request", ours.text.clone(), theirs.text.clone());
        let by_chance = &ours.placed_by_chance;
        let records = self.compare(
            "records",
            self.records(true, &yakt.records, by_chance)?,
            self.records(false, &kafka.records, by_chance)?,
        );
        let answers = self.compare(
            "answer",
            print_results::answer(&yakt.reply),
            print_results::answer(&kafka.reply),
        );
        Ok([asked, records, answers].concat())
    }

    fn compare(&mut self, path: &str, mut yakt: Node, mut kafka: Node) -> Vec<Mismatch> {
        self.make_alike(&mut yakt, &mut kafka);
        self.pairs.compare(path, &yakt, &kafka)
    }

    /// Takes out what only one of both can know, and the order where there is none.
    fn make_alike(&self, yakt: &mut Node, kafka: &mut Node) {
        let of_kafka = self.kafka.as_ref().map_or_else(Vec::new, Side::own_texts);
        let mut of_yakt = self.yakt.own_texts();
        of_yakt.extend(self.kafka.iter().flat_map(|kafka| self.yakt.epochs_as(kafka)));
        normalize::prepare(yakt, &of_yakt);
        normalize::prepare(kafka, &of_kafka);
        self.pairs.translate(yakt);
        normalize::sort(yakt);
        normalize::sort(kafka);
    }

    fn records(&self, of_yakt: bool, records: &[Record], by_chance: &[String]) -> Result<Node> {
        let image = match &self.kafka {
            Some(kafka) if !of_yakt => &kafka.image,
            _ => &self.yakt.image,
        };
        let mut nodes = Vec::new();
        for record in records {
            if is_own_registration(record) {
                continue;
            }
            let mut node = Node::of_record(record)?;
            if !by_chance.is_empty() {
                random_placement::leave_the_shape(&mut node, image, by_chance);
            }
            nodes.push(node);
        }
        Ok(Node::List(nodes))
    }
}

/// Each controller registers itself at a moment of its own, and with an address of its own.
fn is_own_registration(record: &Record) -> bool {
    matches!(record, Record::RegisterController(it) if it.controller_id == CONTROLLER)
}

fn is_unknown_server_error(answer: &Node) -> bool {
    answer.field("error_code").and_then(Node::text) == Some("-1")
}

/// Five brokers, four of them unfenced, a delegation token, and a throttled user.
fn beginning() -> Vec<Draw> {
    vec![
        |ask| draw::brokers::register_well(ask, BrokerId(1)),
        |ask| draw::brokers::register_well(ask, BrokerId(2)),
        |ask| draw::brokers::register_well(ask, BrokerId(3)),
        |ask| draw::brokers::register_well(ask, BrokerId(4)),
        |ask| draw::brokers::register_well(ask, BrokerId(5)),
        |ask| draw::brokers::beat_well(ask, BrokerId(1)),
        |ask| draw::brokers::beat_well(ask, BrokerId(2)),
        |ask| draw::brokers::beat_well(ask, BrokerId(3)),
        |ask| draw::brokers::beat_well(ask, BrokerId(4)),
        draw::security::create_first_token,
        draw::quotas::throttle,
    ]
}

/// What is in the log when the controller leads and has registered itself.
async fn until_registered(side: &mut Side<'_>) -> Result<Vec<Record>> {
    let mut records = Vec::new();
    for _ in 0..REGISTRATION_LOOKS_MAX {
        records.extend(side.read_log().await?);
        let version = side.image.features().metadata_version();
        let registers = version >= Some(CONTROLLERS_REGISTER);
        if version.is_some() && (!registers || side.image.controllers().next().is_some()) {
            return Ok(records);
        }
        tokio::time::sleep(LOOK_AGAIN).await;
    }
    bail!("the controller does not register itself")
}
