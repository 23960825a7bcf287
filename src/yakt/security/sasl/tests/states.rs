//! What comes in which state, and what is answered: measured at Kafka 4.3.1.

use super::*;
use yakt_core::base::ids::header::PEER_KEY_MIN;

/// Each step is `what is sent: what comes of it`, one after another on one connection.
#[track_caller]
fn assert_steps(overrides: &[(&str, &str)], steps: &[&str]) -> TestConnection {
    let mut connection = TestConnection::new(sasl_server(overrides));
    for step in steps {
        let (command, expected) = step.split_once(": ").expect("what is sent: what comes");
        match command.strip_prefix("after ") {
            Some(ms) => connection.now_ms += ms.parse::<i64>().unwrap(),
            None => {
                assert_eq!(connection.send_command(command), expected, "{command} of {steps:?}")
            }
        }
    }
    connection
}

#[test]
fn requests_before_handshake_follow_kafka() {
    for steps in [
        &["versions 0: 0", "handshake 1 PLAIN: 0"][..],
        &["versions 9: 35", "nameless 3: 42", "versions 3: 0", "handshake 0 PLAIN: 0"],
        &["versions 3: 0", "versions 3: closed"],
        &["handshake 1 plain: 33 later"],
        &["versions 0: 0", "handshake 1 GSSAPI: 33 later"],
        &["handshake 2 PLAIN: closed"],
        &["metadata: closed"],
        &["versions 0: 0", "metadata: closed"],
        &["login 1 /c/p: closed"],
        &["bytes GET / HTTP/1.1: closed"],
        &["bytes x: closed"],
    ] {
        assert_steps(&[], steps);
    }
}

#[test]
fn requests_after_handshake_v1_follow_kafka() {
    for steps in [
        &["handshake 1 PLAIN: 0", "login 0 /c/p: 0 in User:c", "metadata: Request"][..],
        &["handshake 1 PLAIN: 0", "login 1 /b/q: 0 in User:b", "handshake 1 PLAIN: Request"],
        &["handshake 1 PLAIN: 0", "login 2 /b/q: 0 in User:b", "login 2 /b/q: Request"],
        &["handshake 1 PLAIN: 0", "login 2 /b/p: 58 later", "login 2 /b/q: closed"],
        &["handshake 1 PLAIN: 0", "login 3 /b/q: closed"],
        &["handshake 1 PLAIN: 0", "handshake 1 PLAIN: 34 later"],
        &["handshake 1 PLAIN: 0", "versions 3: 34 later"],
        &["handshake 1 PLAIN: 0", "versions 9: 34 later"],
        &["handshake 1 PLAIN: 0", "metadata: later"],
        &["handshake 1 PLAIN: 0", "bytes x: closed"],
    ] {
        assert_steps(&[], steps);
    }
}

#[test]
fn handshake_v0_uses_raw_tokens() {
    for steps in [
        &["handshake 0 PLAIN: 0", "raw /c/p: raw in User:c", "metadata: Request"][..],
        &["handshake 0 PLAIN: 0", "raw /c/x: later"],
        &["handshake 0 PLAIN: 0", "login 1 /c/p: later"],
    ] {
        let connection = assert_steps(&[], steps);
        assert_eq!(connection.last_server_token, "");
    }
}

#[test]
fn plain_tokens_are_validated() {
    for (token, expected) in [
        ("/b/q", "0 in User:b"),
        ("/b/", "58 later"),
        ("//q", "58 later"),
        ("/b/p", "58 later"),
        ("/nobody/q", "58 later"),
        ("/b", "58 later"),
        ("/b/q/", "58 later"),
    ] {
        assert_steps(&[], &["handshake 1 PLAIN: 0", &format!("login 1 {token}: {expected}")]);
    }
    for (token, expected) in [(&b"b\0b\0q"[..], "0 in User:b"), (b"c\0b\0q", "58 later")] {
        let mut connection = assert_steps(&[], &["handshake 1 PLAIN: 0"]);
        assert_eq!(connection.send_authenticate(1, token), expected, "{}", token.escape_ascii());
    }
}

const HOURLY_REAUTH: (&str, &str) = ("connections.max.reauth.ms", "3600000");

#[test]
fn sessions_are_renewed() {
    let login_steps = ["handshake 1 PLAIN: 0", "login 1 /b/q: 0 in User:b"];
    let check =
        |steps: &[&str]| assert_steps(&[HOURLY_REAUTH], &[&login_steps[..], steps].concat());
    let reauth_steps = ["handshake 1 PLAIN: 0", "login 2 /b/q: 0 in User:b", "metadata: Request"];
    assert_eq!(check(&[]).session_lifetime_ms, 3_600_000);
    assert_eq!(check(&reauth_steps).session_lifetime_ms, 3_600_000);
    // Not twice within a second.
    check(&[&reauth_steps[..], &["after 999: ", "handshake 1 PLAIN: Request"]].concat());
    check(&[&reauth_steps[..], &["after 1000: "], &reauth_steps].concat());
    // In its middle nothing else is heard.
    check(&["handshake 1 PLAIN: 0", "metadata: later"]);
    check(&["handshake 1 PLAIN: 0", "login 1 /c/p: 58 later"]);
    check(&["handshake 1 PLAIN: 0", "login 1 /b/p: 58 later"]);
    check(&["handshake 1 SCRAM-SHA-256: 0", "login 1 /b/p: later"]);
    check(&["handshake 1 NONE: 33 later"]);
    // Afterwards only a renewal.
    check(&["after 3600000: ", "metadata: Request"]);
    check(&["after 3600001: ", "metadata: SessionExpired", "login 1 /b/q: SessionExpired"]);
    check(&[&["after 3600001: "], &reauth_steps[..]].concat());
}

#[test]
fn peer_requests_continue_after_session_expiry() {
    for (login, expected) in [
        ("/c/p: 0 in User:c", ExpectedFrame::Request),
        ("/b/q: 0 in User:b", ExpectedFrame::SessionExpired),
    ] {
        let steps = ["handshake 1 PLAIN: 0", &format!("login 1 {login}"), "after 3600001: "];
        let connection =
            assert_steps(&[HOURLY_REAUTH], &[&steps[..], &["metadata: SessionExpired"]].concat());
        assert_eq!(
            connection.server.expected_frame(PEER_KEY_MIN, clock_at(connection.now_ms).ticks),
            expected,
            "{login}"
        );
    }
}

#[test]
fn reauth_interval_is_per_mechanism() {
    let overrides = [HOURLY_REAUTH, ("listener.name.c.plain.connections.max.reauth.ms", "0")];
    let connection =
        assert_steps(&overrides, &["handshake 1 PLAIN: 0", "login 1 /b/q: 0 in User:b"]);
    assert_eq!(connection.session_lifetime_ms, 0);
}

#[test]
fn frame_limit_applies_only_before_authentication() {
    let overrides = [("sasl.server.max.receive.size", "40")];
    let mut connection = assert_steps(&overrides, &["handshake 1 PLAIN: 0"]);
    assert_eq!(connection.server.frame_bytes_max(), Some(40));
    assert_eq!(connection.send_authenticate(1, &[b'x'; 40]), "closed");
    let connection =
        assert_steps(&overrides, &["handshake 1 PLAIN: 0", "login 1 /c/p: 0 in User:c"]);
    assert_eq!(connection.server.frame_bytes_max(), None);
}

#[test]
fn failure_has_log_detail_and_metric_reason() {
    let failed_login = |steps: &[&str], token: &str| {
        let mut connection = assert_steps(&[], steps);
        let request = SaslAuthenticateRequest::default()
            .with_auth_bytes(Bytes::from(token.replace('/', "\0")));
        let frame = request_codec::encode_request("x", ApiKey::SaslAuthenticate, 1, 1, &request);
        match connection.server.take(frame, &connection.credentials, clock_at(0)) {
            SaslServerStep::Close(failure) => (failure.reason, failure.why),
            other => panic!("{other:?}"),
        }
    };
    let (reason, detail) = failed_login(&["handshake 1 PLAIN: 0"], "/c\n2026 INFO/x");
    assert_eq!(reason, LoginFailure::Credentials);
    assert_eq!(detail, "the JAAS entry of PLAIN has no user c\\n2026 INFO");
    let (_, detail) = failed_login(&["handshake 1 PLAIN: 0"], &format!("/{}/x", "ä".repeat(1_000)));
    assert!(detail.chars().count() < 150, "{detail}");
    let (reason, detail) = failed_login(&[], "/c/p");
    assert_eq!(reason, LoginFailure::NotTried);
    assert!(detail.contains("SaslAuthenticate") && detail.contains("SASL_SSL"), "{detail}");
}
