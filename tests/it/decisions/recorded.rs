//! Reads recorded requests from a file, decides each on the state that the recorded log had reached, and compares the
//! result with Kafka's response and records.

use std::fmt::Debug;
use std::fs;
use std::path::PathBuf;

use bytes::{Bytes, BytesMut};
use kafka_protocol::protocol::{Decodable, Encodable, Request};
use serde_json::Value;
use yakt_core::api::{ReadRequest, WriteRequest};
use yakt_core::base::ids::{BrokerId, QuorumView};
use yakt_core::base::time_and_random::{RandomSource, Ticks};
use yakt_core::image::Image;
use yakt_core::records::Record;
use yakt_core::records::batch::{Batch, CutTail};
use yakt_core::rules::{Caller, DecisionContext, LeaderSoftState, ReadContext};
use yakt_core::settings::NodeIdentity;
use yakt_core::settings::Settings;

/// One recorded request.
pub(super) struct Step {
    pub(super) name: String,
    pub(super) api_key: i16,
    pub(super) version: i16,
    pub(super) is_forwarded: bool,
    /// The principal and the time of the request, where they affect the result.
    principal: String,
    now_ms: i64,
    /// Where the log ended when it came.
    end_offset: i64,
    request: Bytes,
    response: Bytes,
}

/// What comes of a step here, and what came of it there.
pub(super) struct Outcome {
    /// The request, to be shown where the two differ.
    pub(super) request: String,
    /// The answer, line by line.
    pub(super) response: Vec<String>,
    /// Kafka's.
    pub(super) recorded_response: Vec<String>,
    /// What is written.
    pub(super) records: Vec<Record>,
}

/// The recorded log, which follows the steps.
pub(super) struct History {
    /// The state that the log has come to.
    pub(super) image: Image,
    batches: std::iter::Peekable<std::vec::IntoIter<Batch>>,
}

impl History {
    /// The log from its beginning.
    pub(super) fn new() -> Self {
        let log = golden_file("log/00000000000000000000.log");
        let batches = Batch::split(log.into(), CutTail::Refuse).unwrap();
        Self { image: Image::default(), batches: batches.into_iter().peekable() }
    }

    /// Applies what was written before this step.
    pub(super) fn catch_up(&mut self, step: &Step) {
        while let Some(batch) = self.batches.next_if(|batch| batch.base_offset() < step.end_offset)
        {
            self.image.apply_batch(&batch, &[]).unwrap();
        }
    }

    /// The records of the next batch that a request caused. Kafka lingers, so it may also hold the records of
    /// neighbouring requests.
    pub(super) fn next_records(&self) -> Vec<Record> {
        let is_idle = |batch: &Batch| {
            batch.is_control() || matches!(batch.decode().unwrap()[..], [Record::NoOp(_)])
        };
        let next_batch = self.batches.clone().find(|batch| !is_idle(batch));
        next_batch.unwrap().decode().unwrap()
    }
}

impl Step {
    /// All steps of a file.
    pub(super) fn read_steps(file: &str) -> Vec<Self> {
        let text = String::from_utf8(golden_file(file)).unwrap();
        text.lines().map(Self::parse_line).collect()
    }

    fn parse_line(line: &str) -> Self {
        let line: Value = serde_json::from_str(line).unwrap();
        let number = |field: &str| line[field].as_i64().unwrap();
        let text = |field: &str| line[field].as_str().unwrap();
        Self {
            name: text("step").to_owned(),
            api_key: number("api") as i16,
            version: number("version") as i16,
            is_forwarded: line["forwarded"].as_bool().unwrap(),
            principal: line["principal"].as_str().unwrap_or("User:ANONYMOUS").to_owned(),
            now_ms: line["now"].as_i64().unwrap_or_default(),
            end_offset: number("end_offset"),
            request: decode_hex(text("request")),
            response: decode_hex(text("response")),
        }
    }

    /// Calls `decide` with this step's context. The log has no heartbeat times, so every unfenced broker counts as
    /// having just sent a heartbeat.
    fn with_decision_context<T>(
        &self,
        image: &Image,
        decide: impl FnOnce(&DecisionContext<'_>) -> T,
    ) -> T {
        let caller = Caller {
            forwarded: self.is_forwarded,
            principal: self.principal.as_str().into(),
            ..Caller::internal()
        };
        decide(&DecisionContext {
            view: ReadContext {
                image,
                quorum: &QuorumView::default(),
                caller: &caller,
                settings: &recorded_settings(),
                broker_files: &Default::default(),
                version: self.version,
                past_offset: None,
                random: || RandomSource::seeded(1),
            },
            soft_state: &LeaderSoftState::begin(image, Ticks(0)),
            now: self.now_ms,
            ticks: Ticks(0),
            random: &RandomSource::seeded(1),
        })
    }

    /// The request, read.
    fn read_request<R: Request>(&self) -> R {
        R::decode(&mut self.request.clone(), self.version).unwrap()
    }

    /// Decides a write; `lines` formats a response as lines.
    pub(super) fn handle_write<R: WriteRequest + Debug>(
        &self,
        image: &Image,
        lines: fn(R::Response) -> Vec<String>,
    ) -> Outcome {
        let request: R = self.read_request();
        let result = self.with_decision_context(image, |ctx| request.decide(ctx));
        let (records, response) = match result {
            Ok(decision) => (decision.records, decision.response),
            Err(refusal) => (Vec::new(), request.refuse(&refusal)),
        };
        self.pair_with_recorded(&request, &response, records, lines)
    }

    /// Answers a read.
    pub(super) fn handle_read<R: ReadRequest + Debug>(
        &self,
        image: &Image,
        lines: fn(R::Response) -> Vec<String>,
    ) -> Outcome {
        let request: R = self.read_request();
        let response = self.with_decision_context(image, |ctx| request.answer(&ctx.view));
        self.pair_with_recorded(&request, &response, Vec::new(), lines)
    }

    /// Puts an answer beside the recorded one.
    fn pair_with_recorded<R: Request + Debug>(
        &self,
        request: &R,
        response: &R::Response,
        records: Vec<Record>,
        lines: fn(R::Response) -> Vec<String>,
    ) -> Outcome {
        let version = self.version;
        let decode_lines =
            |mut bytes: Bytes| lines(R::Response::decode(&mut bytes, version).unwrap());
        let mut encoded_response = BytesMut::new();
        response.encode(&mut encoded_response, version).unwrap();
        Outcome {
            request: format!("{request:?}"),
            response: decode_lines(encoded_response.freeze()),
            recorded_response: decode_lines(self.response.clone()),
            records,
        }
    }
}

/// Sees that each of our records is among theirs, and gives back how many there are.
#[track_caller]
pub(super) fn assert_subset<T: PartialEq + Debug>(
    actual: Vec<T>,
    mut expected: Vec<T>,
    context: &str,
) -> usize {
    let count = actual.len();
    for record in actual {
        let index = expected.iter().position(|candidate| *candidate == record);
        let index = index.unwrap_or_else(|| panic!("{context}\n{record:?}, not {expected:#?}"));
        expected.remove(index);
    }
    count
}

/// An answer in one line.
pub(super) fn single_line_debug(response: impl Debug) -> Vec<String> {
    vec![format!("{response:?}")]
}

/// A line for each of these; they have no order that means anything.
pub(super) fn sorted_lines<T: Debug>(elements: impl IntoIterator<Item = T>) -> Vec<String> {
    let elements = elements.into_iter().map(|element| format!("{element:?}"));
    let mut lines: Vec<String> = elements.collect();
    lines.sort();
    lines
}

fn golden_file(name: &str) -> Vec<u8> {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/data/golden").join(name);
    fs::read(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn decode_hex(text: &str) -> Bytes {
    let byte = |index| u8::from_str_radix(&text[index..index + 2], 16).unwrap();
    (0..text.len()).step_by(2).map(byte).collect()
}

/// The controller's file, as it was when the frames were recorded.
fn recorded_settings() -> Settings {
    let properties = [
        ("process.roles", "controller"),
        ("node.id", "3000"),
        ("controller.quorum.bootstrap.servers", "127.0.0.1:21193"),
        ("controller.listener.names", "CONTROLLER"),
        ("listeners", "CONTROLLER://127.0.0.1:21093"),
        ("advertised.listeners", "CONTROLLER://127.0.0.1:21193"),
        ("log.dirs", "data/ctl"),
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:ANONYMOUS"),
        ("delegation.token.secret.key", "golden-secret"),
        ("metadata.log.max.record.bytes.between.snapshots", "20000"),
    ];
    let properties = properties.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    Settings {
        identity: NodeIdentity {
            cluster_id: "CNi-Mi4bQci9gi1TsXKryQ".to_owned(),
            ..NodeIdentity::default()
        },
        node_id: BrokerId(3000),
        ..Settings::from_given(properties).unwrap()
    }
}
