//! Both ends of a login: what a client may send and what it hears, and the two machines against each other.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{
    ApiVersionsRequest, MetadataRequest, RequestHeader, SaslAuthenticateRequest,
    SaslAuthenticateResponse, SaslHandshakeRequest,
};
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};

use super::*;
use yakt_core::base::ids::ApiKey;
use yakt_core::base::ids::header::{RequestFrameHeader, ResponseFrameHeader};
use yakt_core::rules::access::derive_scram_keys::ScramHash;
use yakt_core::settings::per_listener_keys::PerListenerKeys;
use yakt_core::settings::sasl::SaslKeys;

mod clients;
mod states;

/// Answers ApiVersions as the table of APIs does: 35 to a version to come, 42 to a client without a name.
struct TestPreAuthHandler;

impl PreAuthHandler for TestPreAuthHandler {
    fn api_versions(&self, header: &RequestFrameHeader, body: Bytes) -> Option<Bytes> {
        let code = match header.version {
            5.. => 35,
            3.. if body.first() == Some(&1) => 42,
            _ => 0,
        };
        let mut out = BytesMut::new();
        ResponseFrameHeader::request(header, ApiKey::ApiVersions).put(&mut out);
        out.put_i16(code);
        Some(out.freeze())
    }
}

#[derive(Default)]
struct TestCredentials {
    scram: BTreeMap<(String, ScramHash), ScramCredential>,
    tokens: BTreeMap<String, DelegationTokenCredential>,
}

impl TestCredentials {
    fn with_user(mut self, user: &str, hash: ScramHash, password: &str) -> Self {
        let salted_password = hash.salted_password(password.as_bytes(), b"salt", 4096);
        let credential = hash.credential(user, b"salt".to_vec(), &salted_password, 4096);
        self.scram.insert((user.to_owned(), hash), credential);
        self
    }
}

impl CredentialStore for TestCredentials {
    fn scram(&self, user: &str, mechanism: ScramHash) -> Option<ScramCredential> {
        self.scram.get(&(user.to_owned(), mechanism)).cloned()
    }
    fn token(&self, id: &str) -> Option<DelegationTokenCredential> {
        self.tokens.get(id).cloned()
    }
}

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required";

/// A listener with all mechanisms: PLAIN lets `c` in with `p`, `b` with `q`, and controllers log in as `c`, by
/// SCRAM with the password `s`.
fn sasl_keys(outbound: Mechanism, overrides: &[(&str, &str)]) -> Arc<SaslKeys> {
    let scram = format!("{SCRAM} username=c password=s;");
    let plain_entry = format!("{PLAIN} username=c password=p user_c=p user_b=q;");
    let mut properties: BTreeMap<String, String> = BTreeMap::new();
    let defaults = [
        ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512"),
        ("sasl.mechanism.controller.protocol", outbound.name()),
        ("listener.name.c.plain.sasl.jaas.config", &plain_entry),
        ("listener.name.c.scram-sha-256.sasl.jaas.config", &scram),
        ("listener.name.c.scram-sha-512.sasl.jaas.config", &scram),
    ];
    properties.extend(
        defaults.iter().chain(overrides).map(|(key, value)| ((*key).into(), (*value).into())),
    );
    Arc::new(SaslKeys::read(&PerListenerKeys::new(&properties, "C"), true).expect("valid"))
}

pub(super) fn sasl_server(overrides: &[(&str, &str)]) -> SaslServer {
    let shared_state = SaslSharedState::new(Box::new(TestPreAuthHandler), "cluster", [7; 32]);
    SaslServer::new(sasl_keys(Mechanism::Plain, overrides), Arc::new(shared_state))
}

pub(super) fn clock_at(ms: i64) -> ClockReading {
    ClockReading { wall: 1_000_000 + ms, ticks: Ticks(ms * 1_000) }
}

/// What a client sends to a listener, in words, and what becomes of it.
pub(super) struct TestConnection {
    server: SaslServer,
    credentials: TestCredentials,
    now_ms: i64,
    /// The last token that the server sent.
    pub(super) last_server_token: Bytes,
    pub(super) session_lifetime_ms: i64,
}

impl TestConnection {
    pub(super) fn new(server: SaslServer) -> Self {
        Self {
            server,
            credentials: TestCredentials::default(),
            now_ms: 0,
            last_server_token: Bytes::new(),
            session_lifetime_ms: 0,
        }
    }

    /// `versions N`, `handshake N MECHANISM`, `login N TOKEN`, `metadata`, `raw TOKEN`, `bytes HEX`; a slash in a
    /// token is a zero byte. Gives `CODE`, `CODE in PRINCIPAL`, `CODE later`, `later` or `closed`.
    pub(super) fn send_command(&mut self, command: &str) -> String {
        let (args, token) = match command.split_once(" /") {
            Some((args, token)) => (args, format!("/{token}").replace('/', "\0")),
            None => (command, String::new()),
        };
        let args: Vec<&str> = args.split(' ').collect();
        let version = args.get(1).and_then(|arg| arg.parse().ok()).unwrap_or_default();
        match args[0] {
            "versions" => {
                let request = ApiVersionsRequest::default()
                    .with_client_software_name("x".into())
                    .with_client_software_version("1".into());
                self.send_request(ApiKey::ApiVersions, version, &request)
            }
            "nameless" => {
                self.send_request(ApiKey::ApiVersions, version, &ApiVersionsRequest::default())
            }
            "handshake" => {
                let name = StrBytes::from_string(args[2].to_owned());
                let request = SaslHandshakeRequest::default().with_mechanism(name);
                self.send_request(ApiKey::SaslHandshake, version, &request)
            }
            "metadata" => self.send_request(ApiKey::Metadata, 1, &MetadataRequest::default()),
            "login" => self.send_authenticate(version, token.as_bytes()),
            "raw" => self.send_raw_token(token.as_bytes()),
            "bytes" => self.handle_frame(Bytes::copy_from_slice(args[1].as_bytes()), None),
            other => panic!("{other} is not a word of this"),
        }
    }

    pub(super) fn send_authenticate(&mut self, version: i16, token: &[u8]) -> String {
        let token = Bytes::copy_from_slice(token);
        let request = SaslAuthenticateRequest::default().with_auth_bytes(token);
        self.send_request(ApiKey::SaslAuthenticate, version, &request)
    }

    /// A token without headers.
    pub(super) fn send_raw_token(&mut self, token: &[u8]) -> String {
        self.handle_frame(Bytes::copy_from_slice(token), None)
    }

    fn send_request(&mut self, api: ApiKey, version: i16, body: &impl Encodable) -> String {
        let mut frame = BytesMut::new();
        let header = RequestHeader::default()
            .with_request_api_key(api as i16)
            .with_request_api_version(version)
            .with_correlation_id(9);
        header.encode(&mut frame, api.request_header_version(version)).unwrap();
        // A version that there is not has some body, too.
        body.encode(&mut frame, version).or_else(|_| body.encode(&mut frame, 0)).unwrap();
        self.handle_frame(frame.freeze(), Some((api, version)))
    }

    fn handle_frame(&mut self, frame: Bytes, request: Option<(ApiKey, i16)>) -> String {
        let now = clock_at(self.now_ms);
        let key = frame.first_chunk().map_or(-1, |key| i16::from_be_bytes(*key));
        match self.server.expected_frame(key, now.ticks) {
            ExpectedFrame::Login => {}
            other => return format!("{other:?}"),
        }
        let mut describe_response = |bytes: Bytes| {
            let Some((api, version)) = request else {
                self.last_server_token = bytes;
                return "raw".to_owned();
            };
            assert_eq!(bytes[..4], [0, 0, 0, 9]);
            let mut body = bytes.slice(4 + usize::from(api.response_header_version(version) > 0)..);
            let code = i16::from_be_bytes(*body.first_chunk().unwrap());
            if api == ApiKey::SaslAuthenticate {
                let response = SaslAuthenticateResponse::decode(&mut body, version).unwrap();
                let has_message = response.error_message.is_some_and(|text| !text.is_empty());
                assert_eq!(response.error_code != 0, has_message);
                self.last_server_token = response.auth_bytes;
                self.session_lifetime_ms = response.session_lifetime_ms;
            }
            code.to_string()
        };
        match self.server.take(frame, &self.credentials, now) {
            SaslServerStep::Send(bytes) => describe_response(bytes),
            SaslServerStep::Again => "again".to_owned(),
            SaslServerStep::Authenticated(bytes, identity) => {
                format!("{} in {}", describe_response(bytes), identity.principal)
            }
            SaslServerStep::Close(DelayedAuthFailure { after_ms: 0, answer: None, .. }) => {
                "closed".to_owned()
            }
            SaslServerStep::Close(DelayedAuthFailure { after_ms: 100, answer: None, .. }) => {
                "later".to_owned()
            }
            SaslServerStep::Close(DelayedAuthFailure {
                after_ms: 100,
                answer: Some(bytes),
                ..
            }) => {
                format!("{} later", describe_response(bytes))
            }
            SaslServerStep::Close(other) => panic!("{other:?}"),
        }
    }
}
