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
use yakt::admin::log_files::kafka_quorum_state::KafkaQuorumState;
use yakt::api::{self, AnyResponse, ApiHandler, message_schemas};
use yakt::controller::forwarded_request_codec;
use yakt::controller::leader_router::KafkaRequest;
use yakt::feed::snapshot_file::next_batch;
use yakt::ids::{ApiKey, BrokerId, QuorumView, Secret};
use yakt::image::{Image, SnapshotLoader};
use yakt::records::Record;
use yakt::records::batch::{Batch, CutTail};
use yakt::rules::{Caller, DecisionContext, LeaderSoftState, ReadContext};
use yakt::settings::split_combined_mode::NewNodeId;
use yakt::settings::tls::principal_mapping::PrincipalMappingRules;
use yakt::settings::{self, Settings, config_providers};
use yakt::time_and_random::{RandomSource, Ticks};
use yakt::tls::x509::CertificateInfo;
use yakt::tls::{jks, pem};
use yakt::wire::envelope;
use yakt::wire::frame::{FRAME_BYTES_MAX, FrameBuffer, RequestFrameHeader};

/// One way in.
pub(crate) struct Target {
    /// What it is called on the command line.
    pub(crate) name: &'static str,
    /// Goes the way with these bytes.
    run: fn(&[u8]),
    /// Most memory it may hold at once: so much, and so many times the bytes that came.
    memory: (u64, u64),
}

/// All of them.
pub(crate) const TARGETS: &[Target] = &[
    // A few bytes may ask for a topic of 10,000 partitions, which is decided at once.
    target("requests", requests, (32 << 20, 64)),
    target("batches", batches, (1 << 20, 200)),
    target("records", records, (64 << 10, 200)),
    target("snapshots", snapshots, (1 << 20, 200)),
    target("peers", yakt::quorum::fuzzing::read, (16 << 10, 50)),
    target("properties", properties, (1 << 20, 200)),
    target("http", http::request, (8 << 20, 200)),
    target("certificates", certificates, (1 << 20, 200)),
    target("certificate_chains", certificate_chains::validate, (1 << 20, 200)),
    // A pattern may need that much when it is compiled.
    target("names", names, (64 << 20, 200)),
    target("rules", rules, (64 << 20, 200)),
    target("logins", login::server, (1 << 20, 200)),
    target("peer_logins", login::client, (1 << 20, 200)),
    target("jaas", login::jaas, (64 << 10, 200)),
    target("apaches_directories", kafka_directory, (1 << 20, 200)),
];

const fn target(name: &'static str, run: fn(&[u8]), memory: (u64, u64)) -> Target {
    Target { name, run, memory }
}

impl Target {
    /// Goes the way and counts what it takes.
    pub(crate) fn feed(&self, bytes: &[u8]) {
        let peak_bytes = measure(|| (self.run)(bytes)).bytes_max;
        let (base, factor) = self.memory;
        let allowed = base + factor * bytes.len() as u64;
        assert!(
            peak_bytes <= allowed,
            "{} bytes were held for {}, {allowed} are allowed",
            peak_bytes,
            bytes.len()
        );
    }
}

/// What `yakt take-over` reads: an Apache controller's `quorum-state`, and the segments of its log.
fn kafka_directory(bytes: &[u8]) {
    drop(KafkaQuorumState::parse(bytes));
    let mut input = bytes;
    while let Ok(Some(batch)) = next_batch(&mut input) {
        assert!(batch.len() <= bytes.len());
    }
}

/// What the Kafka listener reads: frames, headers, shapes, bodies, envelopes, what a follower passes
/// on. What can be decoded is decided and answered, too.
fn requests(bytes: &[u8]) {
    let mut buffer = FrameBuffer::default();
    buffer.extend(bytes);
    while let Ok(Some(frame)) = buffer.next_frame(FRAME_BYTES_MAX) {
        request(frame);
    }
    // The same bytes as one frame, so that the fuzzer does not have to find the length.
    request(Bytes::copy_from_slice(bytes));
}

fn request(mut frame: Bytes) {
    let Ok(head) = RequestFrameHeader::take(&mut frame) else {
        return;
    };
    if head.key == forwarded_request_codec::CALL_KEY {
        if let Ok(call) = forwarded_request_codec::take_call(frame, "") {
            body(call.api, call.version, call.body);
        }
    } else if let Ok(api) = ApiKey::try_from(head.key) {
        body(api, head.version, frame);
    }
}

/// Beyond what the walk allows, a decoded request may take its own struct, and a refusal its sentence
/// (with RUST_BACKTRACE, where it came from).
const OVERHEAD_BYTES_MAX: u64 = 16 << 10;

fn body(api: ApiKey, version: i16, body: Bytes) {
    let Some(row) = api::find(api as i16).filter(|row| row.versions.contains(&version)) else {
        return;
    };
    let Ok(allowed) = message_schemas::check_body(api, version, &body) else {
        return;
    };
    let call =
        || KafkaRequest { api, version, body: body.clone(), caller: Arc::new(Caller::internal()) };
    let bounded = |decode: &mut dyn FnMut()| {
        let peak_bytes = measure(decode).bytes_max;
        assert!(
            peak_bytes <= allowed as u64 + OVERHEAD_BYTES_MAX,
            "{api:?} {version}: decoded it takes {peak_bytes} bytes, the walk allowed {allowed}"
        );
    };
    match row.kind {
        ApiHandler::Read(read) => {
            let mut request = None;
            bounded(&mut || request = read(body.clone(), version).ok());
            if let Some(request) = request {
                with_ctx(version, |ctx| check_response(&*request.answer(&ctx.view), version));
            }
        }
        ApiHandler::Write(write) => {
            let mut request = None;
            bounded(&mut || request = write(body.clone(), version).ok());
            if let Some(request) = request {
                with_ctx(version, |ctx| match request.decide(ctx) {
                    Ok(decision) => {
                        check_records(&decision.records);
                        check_response(&*decision.response, version);
                    }
                    Err(refusal) => check_response(&*request.refuse(&refusal), version),
                });
            }
        }
        ApiHandler::Feed if api == ApiKey::Fetch => {
            bounded(&mut || drop(call().request::<FetchRequest>()));
        }
        ApiHandler::Feed => bounded(&mut || drop(call().request::<FetchSnapshotRequest>())),
        ApiHandler::Quorum => bounded(&mut || match api {
            ApiKey::DescribeQuorum => drop(call().request::<DescribeQuorumRequest>()),
            ApiKey::AddRaftVoter => drop(call().request::<AddRaftVoterRequest>()),
            ApiKey::RemoveRaftVoter => drop(call().request::<RemoveRaftVoterRequest>()),
            ApiKey::UpdateRaftVoter => drop(call().request::<UpdateRaftVoterRequest>()),
            other => panic!("{other:?} is not decoded here"),
        }),
        ApiHandler::Session => {
            if let Ok(inner) = envelope::open(&call()) {
                nested(|| self::body(inner.api, inner.version, inner.body.clone()));
            }
        }
    }
}

thread_local! {
    static DEPTH: Cell<u32> = const { Cell::new(0) };
}

/// An envelope may hold another one's API only by mistake: it must not go deeper for ever.
fn nested(action: impl FnOnce()) {
    let depth = DEPTH.get() + 1;
    assert!(depth < 3, "envelopes are opened inside envelopes");
    DEPTH.set(depth);
    action();
    DEPTH.set(depth - 1);
}

/// A recorded cluster, in which requests are decided.
static IMAGE: LazyLock<Image> = LazyLock::new(|| {
    let recorded =
        include_bytes!("../../data/golden/snapshots/00000000000000003400-0000000005.checkpoint");
    let image = load_image(Bytes::from_static(recorded), 3_400, 5);
    image.expect("the recorded snapshot loads")
});

fn with_ctx(version: i16, decide: impl FnOnce(&DecisionContext<'_>)) {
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
fn batches(bytes: &[u8]) {
    let run = Bytes::copy_from_slice(bytes);
    for cut_tail in [CutTail::Refuse, CutTail::Ignore] {
        let split = Batch::split(run.clone(), cut_tail);
        split.iter().flatten().for_each(batch);
    }
    if let Some(repaired) = with_header(bytes) {
        batch(&repaired);
    }
}

fn batch(batch: &Batch) {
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
fn with_header(bytes: &[u8]) -> Option<Batch> {
    let mut bytes = bytes.to_vec();
    let length = i32::try_from(bytes.len()).ok()?.checked_sub(12)?;
    bytes.get_mut(8..12)?.copy_from_slice(&length.to_be_bytes());
    *bytes.get_mut(16)? = 2;
    let crc = crc32c::crc32c(bytes.get(21..)?);
    bytes.get_mut(17..21)?.copy_from_slice(&crc.to_be_bytes());
    Some(Batch(bytes.into()))
}

/// One metadata record. What is read is written again, and that is read as the same.
fn records(bytes: &[u8]) {
    let (Ok(record), Ok(version)) = (Record::decode(bytes), Record::version_of(bytes)) else {
        return;
    };
    // One of a later version is read in the newest layout known.
    let version = version.min(record.version_max());
    let encoded = |record: &Record| {
        let mut out = BytesMut::new();
        record.encode_version(version, &mut out).expect("what was read can be written");
        out.freeze()
    };
    let first_bytes = encoded(&record);
    let decoded = Record::decode(&first_bytes).expect("what was written can be read");
    assert_eq!(encoded(&decoded), first_bytes, "{record:?}");
}

/// Snapshots, as Kafka writes them and as a peer sends them, and the file stored next to YAKt's snapshots.
fn snapshots(bytes: &[u8]) {
    let bytes = Bytes::copy_from_slice(bytes);
    drop(SnapshotLoader::new(5_000, 9, Some(bytes.clone())));
    let Some(image) = load_image(bytes, 5_000, 9) else {
        return;
    };
    let mut loader =
        SnapshotLoader::new(5_000, 9, Some(image.side_bytes().into())).expect("our own file");
    for record in image.records() {
        loader.record(&record).expect("our own record");
    }
    drop(loader.finish().expect("our own snapshot"));
}

fn load_image(bytes: Bytes, end_offset: i64, epoch: i32) -> Option<Image> {
    let batches = Batch::split(bytes, CutTail::Ignore).ok()?;
    let mut loader = SnapshotLoader::new(end_offset, epoch, None).ok()?;
    for batch in &batches {
        let repaired = with_header(&batch.0)?;
        repaired.verify().ok()?;
        loader.batch(&repaired).ok()?;
    }
    loader.finish().ok()
}

/// A `controller.properties`.
fn properties(bytes: &[u8]) {
    if let Ok(properties) = settings::parse_properties(bytes) {
        drop(Settings::from_given(properties));
    }
    for new_id in [NewNodeId::Broker(None), NewNodeId::Controller] {
        drop(settings::split_combined_mode::split(bytes, new_id));
    }
}

/// A file of rules for topics.
fn rules(bytes: &[u8]) {
    use yakt::rules::policy::file;
    drop(file::decode(bytes).and_then(|text| file::parse(&text)));
}

/// The contents of stores, and what peers present: PEM, Java keystores with their keys, certificates.
fn certificates(bytes: &[u8]) {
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
fn names(bytes: &[u8]) {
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
