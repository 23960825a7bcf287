//! Fuzz targets: one function over arbitrary bytes for each path that accepts untrusted input.
//!
//! A target must return for any input. It panics if it finds a defect: a panic in the tested code, a response that
//! cannot be encoded, a value that is not read back as it was written, or disproportionate memory use.
//! `tests/it/hostile.rs` runs the targets on recorded data and mutations of it; `scripts/suites/fuzz` runs them under
//! libFuzzer.

pub(crate) mod certificate_chains;
mod http;
mod login;

use std::cell::Cell;
use std::sync::{Arc, LazyLock};

use allocation_counter::measure;
use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{
    AddRaftVoterRequest, DescribeQuorumRequest, FetchRequest, FetchSnapshotRequest,
    RemoveRaftVoterRequest, UpdateRaftVoterRequest,
};
use yakt::internals::admin::log_files::kafka_quorum_state::KafkaQuorumState;
use yakt::internals::controller::forwarded_request_codec;
use yakt::internals::controller::leader_router::KafkaRequest;
use yakt::internals::feed::snapshot_file::next_batch;
use yakt::internals::security::tls::x509::CertificateInfo;
use yakt::internals::security::tls::{jks, pem};
use yakt::internals::wire::envelope;
use yakt::internals::wire::frame::{FRAME_BYTES_MAX, FrameBuffer, RequestFrameHeader};
use yakt_core::api::{self, AnyResponse, ApiHandler, message_schemas};
use yakt_core::base::ids::{ApiKey, BrokerId, QuorumView, Secret};
use yakt_core::base::time_and_random::{RandomSource, Ticks};
use yakt_core::image::{Image, SnapshotLoader};
use yakt_core::records::Record;
use yakt_core::records::batch::{Batch, CutTail};
use yakt_core::rules::{Caller, DecisionContext, LeaderSoftState, ReadContext};
use yakt_core::settings::split_combined_mode::NewNodeId;
use yakt_core::settings::tls::principal_mapping::PrincipalMappingRules;
use yakt_core::settings::{self, Settings, config_providers};

/// One way in.
pub(crate) struct Target {
    /// What it is called on the command line.
    pub(crate) name: &'static str,
    /// Goes the way with these bytes.
    run: fn(&[u8]),
    /// Most memory it may hold at once: so much, and so many times the bytes that came.
    memory_limit: (u64, u64),
}

/// All of them.
pub(crate) const TARGETS: &[Target] = &[
    // A few bytes may ask for a topic of 10,000 partitions, which is decided at once.
    new_target("requests", fuzz_requests, (32 << 20, 64)),
    new_target("batches", fuzz_batches, (1 << 20, 200)),
    new_target("records", fuzz_record, (64 << 10, 200)),
    new_target("snapshots", fuzz_snapshots, (1 << 20, 200)),
    new_target("peers", yakt::internals::quorum::fuzzing::read, (16 << 10, 50)),
    new_target("properties", fuzz_properties, (1 << 20, 200)),
    new_target("http", http::fuzz_http_request, (8 << 20, 200)),
    new_target("certificates", fuzz_certificates, (1 << 20, 200)),
    new_target("certificate_chains", certificate_chains::fuzz_chain_validation, (1 << 20, 200)),
    // A pattern may need that much when it is compiled.
    new_target("names", fuzz_principal_names, (64 << 20, 200)),
    new_target("rules", fuzz_policy_rules, (64 << 20, 200)),
    new_target("logins", login::fuzz_sasl_server, (1 << 20, 200)),
    new_target("peer_logins", login::fuzz_sasl_client, (1 << 20, 200)),
    new_target("jaas", login::fuzz_jaas_config, (64 << 10, 200)),
    new_target("apaches_directories", fuzz_kafka_directory, (1 << 20, 200)),
];

const fn new_target(name: &'static str, run: fn(&[u8]), memory_limit: (u64, u64)) -> Target {
    Target { name, run, memory_limit }
}

impl Target {
    /// Goes the way and counts what it takes.
    pub(crate) fn run_input(&self, bytes: &[u8]) {
        let peak_bytes = measure(|| (self.run)(bytes)).bytes_max;
        let (base, factor) = self.memory_limit;
        let allowed_bytes = base + factor * bytes.len() as u64;
        assert!(
            peak_bytes <= allowed_bytes,
            "{} bytes were held for {}, {allowed_bytes} are allowed",
            peak_bytes,
            bytes.len()
        );
    }
}

/// What `yakt take-over` reads: an Apache controller's `quorum-state`, and the segments of its log.
fn fuzz_kafka_directory(bytes: &[u8]) {
    drop(KafkaQuorumState::parse(bytes));
    let mut input = bytes;
    while let Ok(Some(batch)) = next_batch(&mut input) {
        assert!(batch.len() <= bytes.len());
    }
}

/// What the Kafka listener reads: frames, headers, shapes, bodies, envelopes, what a follower passes
/// on. What can be decoded is decided and answered, too.
fn fuzz_requests(bytes: &[u8]) {
    let mut buffer = FrameBuffer::default();
    buffer.extend(bytes);
    while let Ok(Some(frame)) = buffer.next_frame(FRAME_BYTES_MAX) {
        fuzz_request_frame(frame);
    }
    // The same bytes as one frame, so that the fuzzer does not have to find the length.
    fuzz_request_frame(Bytes::copy_from_slice(bytes));
}

fn fuzz_request_frame(mut frame: Bytes) {
    let Ok(head) = RequestFrameHeader::take(&mut frame) else {
        return;
    };
    if head.key == forwarded_request_codec::CALL_KEY {
        if let Ok(kafka_request) = forwarded_request_codec::take_call(frame, "") {
            fuzz_request_body(kafka_request.api, kafka_request.version, kafka_request.body);
        }
    } else if let Ok(api) = ApiKey::try_from(head.key) {
        fuzz_request_body(api, head.version, frame);
    }
}

/// Beyond what the walk allows, a decoded request may take its own struct, and a refusal its sentence
/// (with RUST_BACKTRACE, where it came from).
const OVERHEAD_BYTES_MAX: u64 = 16 << 10;

fn fuzz_request_body(api: ApiKey, version: i16, body: Bytes) {
    let Some(row) = api::find(api as i16).filter(|row| row.versions.contains(&version)) else {
        return;
    };
    let Ok(allowed_bytes) = message_schemas::check_body(api, version, &body) else {
        return;
    };
    let kafka_request =
        || KafkaRequest { api, version, body: body.clone(), caller: Arc::new(Caller::internal()) };
    let assert_bounded_memory = |decode: &mut dyn FnMut()| {
        let peak_bytes = measure(decode).bytes_max;
        assert!(
            peak_bytes <= allowed_bytes as u64 + OVERHEAD_BYTES_MAX,
            "{api:?} {version}: decoded it takes {peak_bytes} bytes, the walk allowed {allowed_bytes}"
        );
    };
    match row.kind {
        ApiHandler::Read(decode_read) => {
            let mut request = None;
            assert_bounded_memory(&mut || request = decode_read(body.clone(), version).ok());
            if let Some(request) = request {
                with_decision_context(version, |ctx| {
                    check_response(&*request.answer(&ctx.view), version)
                });
            }
        }
        ApiHandler::Write(write) => {
            let mut request = None;
            assert_bounded_memory(&mut || request = write(body.clone(), version).ok());
            if let Some(request) = request {
                with_decision_context(version, |ctx| match request.decide(ctx) {
                    Ok(decision) => {
                        check_records(&decision.records);
                        check_response(&*decision.response, version);
                    }
                    Err(refusal) => check_response(&*request.refuse(&refusal), version),
                });
            }
        }
        ApiHandler::Feed if api == ApiKey::Fetch => {
            assert_bounded_memory(&mut || drop(kafka_request().request::<FetchRequest>()));
        }
        ApiHandler::Feed => {
            assert_bounded_memory(&mut || drop(kafka_request().request::<FetchSnapshotRequest>()))
        }
        ApiHandler::Quorum => assert_bounded_memory(&mut || match api {
            ApiKey::DescribeQuorum => drop(kafka_request().request::<DescribeQuorumRequest>()),
            ApiKey::AddRaftVoter => drop(kafka_request().request::<AddRaftVoterRequest>()),
            ApiKey::RemoveRaftVoter => drop(kafka_request().request::<RemoveRaftVoterRequest>()),
            ApiKey::UpdateRaftVoter => drop(kafka_request().request::<UpdateRaftVoterRequest>()),
            other => panic!("{other:?} is not decoded here"),
        }),
        ApiHandler::Session => {
            if let Ok(embedded_request) = envelope::open(&kafka_request()) {
                run_nested(|| {
                    fuzz_request_body(
                        embedded_request.api,
                        embedded_request.version,
                        embedded_request.body.clone(),
                    )
                });
            }
        }
    }
}

thread_local! {
    static DEPTH: Cell<u32> = const { Cell::new(0) };
}

/// An envelope may hold another one's API only by mistake: it must not go deeper for ever.
fn run_nested(action: impl FnOnce()) {
    let depth = DEPTH.get() + 1;
    assert!(depth < 3, "envelopes are opened inside envelopes");
    DEPTH.set(depth);
    action();
    DEPTH.set(depth - 1);
}

/// A recorded cluster, in which requests are decided.
static IMAGE: LazyLock<Image> = LazyLock::new(|| {
    let recorded_bytes =
        include_bytes!("../../data/golden/snapshots/00000000000000003400-0000000005.checkpoint");
    let image = load_image(Bytes::from_static(recorded_bytes), 3_400, 5);
    image.expect("the recorded snapshot loads")
});

fn with_decision_context(version: i16, decide: impl FnOnce(&DecisionContext<'_>)) {
    let settings = Settings { node_id: BrokerId(3_000), ..Settings::default() };
    let quorum = QuorumView {
        node_id: 3_000,
        leader: Some(BrokerId(3_000)),
        active: true,
        ..QuorumView::default()
    };
    decide(&DecisionContext {
        view: ReadContext {
            image: &IMAGE,
            quorum: &quorum,
            caller: &Caller::internal(),
            settings: &settings,
            past_offset: None,
            broker_files: &Default::default(),
            version,
            random: || RandomSource::seeded(1),
        },
        soft_state: &LeaderSoftState::begin(&IMAGE, Ticks(0)),
        now: 1_000,
        ticks: Ticks(0),
        random: &RandomSource::seeded(1),
    });
}

/// A response that cannot be encoded closes the connection.
fn check_response(response: &dyn AnyResponse, version: i16) {
    response.append_to(&mut BytesMut::new(), version).expect("every answer can be encoded");
}

/// What is decided is written, and read by every broker: it must apply, or it would end the node.
fn check_records(records: &[Record]) {
    let mut image = Image::clone(&IMAGE);
    let Ok(batch) = Batch::build(image.end_offset(), 9, 1_000, 30, records) else {
        // Nothing to write, or too long a text: the request is refused for it.
        return;
    };
    batch.verify().expect("what is written can be read");
    image.apply_batch(&batch, &[]).expect("what is decided applies");
}

/// Record batches: consecutive batches, and one batch with a valid header and checksum but arbitrary records.
fn fuzz_batches(bytes: &[u8]) {
    let batch_bytes = Bytes::copy_from_slice(bytes);
    for cut_tail in [CutTail::Refuse, CutTail::Ignore] {
        let split_result = Batch::split(batch_bytes.clone(), cut_tail);
        split_result.iter().flatten().for_each(fuzz_batch);
    }
    if let Some(repaired_batch) = repair_header(bytes) {
        fuzz_batch(&repaired_batch);
    }
}

fn fuzz_batch(batch: &Batch) {
    if batch.verify().is_err() {
        return;
    }
    drop(batch.decode());
    drop(batch.decode_control());
    let _ = (batch.base_offset(), batch.next_offset(), batch.epoch());
    if let Ok(mut loader) = SnapshotLoader::new(0, 0, None) {
        drop(loader.batch(batch));
    }
}

/// Puts length, magic and checksum right.
fn repair_header(bytes: &[u8]) -> Option<Batch> {
    let mut bytes = bytes.to_vec();
    let length = i32::try_from(bytes.len()).ok()?.checked_sub(12)?;
    bytes.get_mut(8..12)?.copy_from_slice(&length.to_be_bytes());
    *bytes.get_mut(16)? = 2;
    let crc = crc32c::crc32c(bytes.get(21..)?);
    bytes.get_mut(17..21)?.copy_from_slice(&crc.to_be_bytes());
    Some(Batch(bytes.into()))
}

/// One metadata record. What is read is written again, and that is read as the same.
fn fuzz_record(bytes: &[u8]) {
    let (Ok(record), Ok(version)) = (Record::decode(bytes), Record::version_of(bytes)) else {
        return;
    };
    // One of a later version is read in the newest layout known.
    let version = version.min(record.version_max());
    let encode_record = |record: &Record| {
        let mut out = BytesMut::new();
        record.encode_version(version, &mut out).expect("what was read can be written");
        out.freeze()
    };
    let first_bytes = encode_record(&record);
    let decoded_record = Record::decode(&first_bytes).expect("what was written can be read");
    assert_eq!(encode_record(&decoded_record), first_bytes, "{record:?}");
}

/// Snapshots, as Kafka writes them and as a peer sends them, and the file stored next to YAKt's snapshots.
fn fuzz_snapshots(bytes: &[u8]) {
    let bytes = Bytes::copy_from_slice(bytes);
    drop(SnapshotLoader::new(5_000, 9, Some(bytes.clone())));
    let Some(image) = load_image(bytes, 5_000, 9) else {
        return;
    };
    let mut loader =
        SnapshotLoader::new(5_000, 9, Some(image.side_bytes().into())).expect("our own file");
    for record in image.snapshot_records() {
        loader.load_record(&record).expect("our own record");
    }
    drop(loader.finish().expect("our own snapshot"));
}

fn load_image(bytes: Bytes, end_offset: i64, epoch: i32) -> Option<Image> {
    let batches = Batch::split(bytes, CutTail::Ignore).ok()?;
    let mut loader = SnapshotLoader::new(end_offset, epoch, None).ok()?;
    for batch in &batches {
        let repaired_batch = repair_header(&batch.0)?;
        repaired_batch.verify().ok()?;
        loader.batch(&repaired_batch).ok()?;
    }
    loader.finish().ok()
}

/// A `controller.properties`.
fn fuzz_properties(bytes: &[u8]) {
    if let Ok(properties) = settings::parse_properties(bytes) {
        drop(Settings::from_given(properties));
    }
    for new_id in [NewNodeId::Broker(None), NewNodeId::Controller] {
        drop(settings::split_combined_mode::split(bytes, new_id));
    }
}

/// A file of rules for topics.
fn fuzz_policy_rules(bytes: &[u8]) {
    use yakt_core::rules::policy::file;
    drop(file::decode(bytes).and_then(|text| file::parse(&text)));
}

/// The contents of stores, and what peers present: PEM, Java keystores with their keys, certificates.
fn fuzz_certificates(bytes: &[u8]) {
    let password = Secret(b"secret".to_vec());
    for block in pem::blocks(&String::from_utf8_lossy(bytes)).into_iter().flatten() {
        drop(CertificateInfo::read(&block.der));
    }
    drop(CertificateInfo::read(bytes));
    drop(jks::read(bytes, Some(&password)));
    for entry in jks::read(bytes, None).into_iter().flatten() {
        drop(entry.key.map(|key| jks::unlock(&key, &password)));
    }
}

/// Rules for the names of certificates, then in a second line such a name, which is also a value with variables.
fn fuzz_principal_names(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let (rules, name) = text.split_once('\n').unwrap_or((&text, "CN=a"));
    // Without optimization each pattern takes milliseconds to compile.
    if bytes.iter().map(|byte| u32::from(*byte)).sum::<u32>().is_multiple_of(32) {
        drop(PrincipalMappingRules::parse(rules).map(|rules| rules.name_of(name)));
    }
    let class = "org.apache.kafka.common.config.provider.EnvVarConfigProvider";
    let properties =
        [("config.providers", "env"), ("config.providers.env.class", class), ("log.dirs", name)];
    let mut properties = properties.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    let environment = [("A".to_owned(), "${env:A}".to_owned())].into();
    drop(config_providers::resolve(&mut properties, &environment, &|_| Err(String::new())));
}
