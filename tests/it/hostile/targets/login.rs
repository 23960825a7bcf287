//! Fuzz targets for authentication: what an unauthenticated client sends to a listener, and what a listener responds to
//! a controller that authenticates.

use std::sync::{Arc, LazyLock};

use bytes::{BufMut, Bytes, BytesMut};
use yakt::internals::security::sasl::{
    ClockReading, ExpectedFrame, ImageCredentials, Mechanism, OwnToken, PreAuthHandler, SaslClient,
    SaslClientStep, SaslServer, SaslServerStep, SaslSharedState, SigningKeys, error_in_response,
};
use yakt::internals::wire::frame::FrameBuffer;
use yakt_core::base::ids::header::RequestFrameHeader;
use yakt_core::base::time_and_random::Ticks;
use yakt_core::settings::jaas::JaasEntry;
use yakt_core::settings::per_listener_keys::PerListenerKeys;
use yakt_core::settings::sasl::SaslKeys;

use super::IMAGE;

/// A listener with every mechanism, which knows `c` alone.
const LISTENER: &[(&str, &str)] = &[
    ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER"),
    ("sasl.mechanism.controller.protocol", "SCRAM-SHA-256"),
    ("connections.max.reauth.ms", "1"),
    (
        "listener.name.c.plain.sasl.jaas.config",
        "org.apache.kafka.common.security.plain.PlainLoginModule required username=c password=p user_c=p;",
    ),
    (
        "listener.name.c.scram-sha-256.sasl.jaas.config",
        "org.apache.kafka.common.security.scram.ScramLoginModule required username=c password=p;",
    ),
    (
        "listener.name.c.oauthbearer.sasl.server.callback.handler.class",
        "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
    ),
    ("sasl.oauthbearer.jwks.endpoint.url", "file:/keys"),
    ("sasl.oauthbearer.expected.issuer", "i"),
    ("sasl.oauthbearer.expected.audience", "a"),
];
const KEY: &[u8] = br#"{"keys": [{"kty": "RSA", "n": "AQAB", "e": "AQAB"}]}"#;
const NOW: ClockReading = ClockReading { wall: 1_000_000_000, ticks: Ticks(0) };

static KEYS: LazyLock<Arc<SaslKeys>> = LazyLock::new(|| {
    let properties = LISTENER.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
    Arc::new(
        SaslKeys::read(&PerListenerKeys::new(&properties.collect(), "C"), true).expect("valid"),
    )
});
static COMMON: LazyLock<Arc<SaslSharedState>> =
    LazyLock::new(|| Arc::new(SaslSharedState::new(Box::new(StubHandler), "cluster", [7; 32])));
static SIGNING_KEYS: LazyLock<Arc<SigningKeys>> = LazyLock::new(|| {
    let keys = SigningKeys::default();
    keys.replace(KEY).expect("valid");
    Arc::new(keys)
});

struct StubHandler;

impl PreAuthHandler for StubHandler {
    fn api_versions(&self, head: &RequestFrameHeader, _: Bytes) -> Option<Bytes> {
        let code = if head.version > 4 { [0, 35] } else { [0, 0] };
        Some([&head.correlation_id.to_be_bytes()[..], &code].concat().into())
    }
}

/// Frames one behind the other, as on a connection, and the same bytes as a token of each mechanism.
pub(super) fn fuzz_sasl_server(bytes: &[u8]) {
    let new_server = || {
        SaslServer::new(Arc::clone(&KEYS), Arc::clone(&COMMON))
            .with_signing_keys(Some(Arc::clone(&SIGNING_KEYS)))
    };
    let (mut server, mut buffer) = (new_server(), FrameBuffer::default());
    buffer.extend(bytes);
    while let Ok(Some(frame)) = buffer.next_frame(usize::MAX) {
        if !handle_frame(&mut server, frame) {
            break;
        }
    }
    for mechanism in Mechanism::ALL {
        let mut server = new_server();
        assert!(handle_frame(&mut server, handshake_frame(mechanism)));
        handle_frame(&mut server, Bytes::copy_from_slice(bytes));
        // What follows a challenge.
        let mut server = new_server();
        assert!(handle_frame(&mut server, handshake_frame(mechanism)));
        if handle_frame(&mut server, Bytes::from_static(b"n,,n=c,r=x")) {
            handle_frame(&mut server, Bytes::copy_from_slice(bytes));
        }
    }
    // What an identity provider may answer.
    drop(SigningKeys::default().replace(bytes));
    drop(OwnToken::of_answer(bytes));
    assert!(!error_in_response(bytes).contains(char::is_control));
}

/// Whether the connection does.
fn handle_frame(server: &mut SaslServer, frame: Bytes) -> bool {
    let key = frame.first_chunk().map_or(-1, |key| i16::from_be_bytes(*key));
    if server.expected_frame(key, NOW.ticks) != ExpectedFrame::Login {
        return true;
    }
    let users = ImageCredentials { image: &IMAGE, secret_key: None };
    match server.take(frame, &users, NOW) {
        SaslServerStep::Send(_) | SaslServerStep::Again => true,
        SaslServerStep::Authenticated(_, identity) => {
            assert_eq!(identity.principal, "User:c", "nobody else has a password");
            true
        }
        SaslServerStep::Close(auth_failure) => {
            assert!(!auth_failure.why.contains(char::is_control), "{:?}", auth_failure.why);
            assert!(auth_failure.why.len() < 2_000, "{}", auth_failure.why);
            false
        }
    }
}

/// SaslHandshake v0: tokens come without headers then.
fn handshake_frame(mechanism: Mechanism) -> Bytes {
    let mut frame = BytesMut::from(&[0, 17, 0, 0, 0, 0, 0, 1, 0xff, 0xff][..]);
    frame.put_i16(mechanism.name().len() as i16);
    frame.extend_from_slice(mechanism.name().as_bytes());
    frame.freeze()
}

/// The bytes as the answer to each step of a controller's login, behind the right correlation id.
pub(super) fn fuzz_sasl_client(bytes: &[u8]) {
    const HANDSHAKE_RESPONSE: &[u8] = &[0, 0, 0, 0, 0, 0];
    for responses in [&[bytes][..], &[HANDSHAKE_RESPONSE, bytes]] {
        let mut client = SaslClient::new(&KEYS, [7; 32]).expect("it dials");
        client.begin();
        for response in responses {
            let response = [&client.correlation.to_be_bytes()[..], response].concat();
            match client.next(response.into()) {
                Ok(SaslClientStep::Send(_)) => {}
                Ok(SaslClientStep::Authenticated { .. }) => {
                    panic!("nobody has proved that he knows the password")
                }
                Err(reason) => {
                    assert!(
                        reason.len() < 4_000 && !reason.contains(char::is_control),
                        "{reason:?}"
                    );
                    break;
                }
            }
        }
    }
}

/// A `sasl.jaas.config`. What is read is written again, and that is read as the same.
pub(super) fn fuzz_jaas_config(bytes: &[u8]) {
    let Ok(entry) = JaasEntry::parse(&String::from_utf8_lossy(bytes)) else { return };
    let quote_text = |text: &str| {
        let text = text.replace('\\', "\\\\").replace('"', "\\\"");
        format!("\"{}\"", text.replace('\n', "\\n").replace('\r', "\\r"))
    };
    let options =
        entry.options().map(|(key, value)| format!("{}={}", quote_text(key), quote_text(value)));
    let options = options.collect::<Vec<_>>().join(" ");
    let rendered_entry = format!("{} required {options};", quote_text(&entry.module));
    assert_eq!(JaasEntry::parse(&rendered_entry).as_ref(), Ok(&entry), "{rendered_entry}");
}
