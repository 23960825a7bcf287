use std::sync::Arc;

use futures::FutureExt;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, EncodingKey, Header};
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_RSA_SHA256, SignatureAlgorithm};
use serde_json::json;

use super::*;
use crate::security::sasl::tests::{TestConnection, clock_at, sasl_server};
use yakt_core::base::time_and_random::Ticks;

/// In seconds, as tokens have it.
const NOW: i64 = 1_000_000;

/// A listener that takes tokens.
const OPTIONS: &[(&str, &str)] = &[
    (
        "listener.name.c.oauthbearer.sasl.server.callback.handler.class",
        "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
    ),
    ("sasl.enabled.mechanisms", "OAUTHBEARER"),
    ("listener.name.c.sasl.oauthbearer.jwks.endpoint.url", "file:/keys"),
    ("sasl.oauthbearer.allow.unverified.issuer", "true"),
    ("sasl.oauthbearer.allow.unverified.audience", "true"),
];

/// An issuer with one key.
struct Issuer {
    algorithm: Algorithm,
    id: &'static str,
    key: EncodingKey,
}

impl Issuer {
    fn new(algorithm: Algorithm, id: &'static str) -> Self {
        let generate_key = |kind: &'static SignatureAlgorithm| {
            KeyPair::generate_for(kind).expect("a key").serialize_der()
        };
        let key = match algorithm {
            Algorithm::ES256 => EncodingKey::from_ec_der(&generate_key(&PKCS_ECDSA_P256_SHA256)),
            // The key itself, without the header of PKCS#8.
            _ => EncodingKey::from_rsa_der(&generate_key(&PKCS_RSA_SHA256)[26..]),
        };
        Self { algorithm, id, key }
    }

    fn jwk(&self) -> Value {
        let key = Jwk::from_encoding_key(&self.key, self.algorithm).expect("a public key");
        let mut key = serde_json::to_value(key).expect("JSON");
        key["kid"] = self.id.into();
        key
    }

    fn sign_token(&self, id: Option<&str>, claims: &Value) -> String {
        let mut header = Header::new(self.algorithm);
        header.kid = id.map(str::to_owned);
        jsonwebtoken::encode(&header, claims, &self.key).expect("signed")
    }
}

fn signing_keys(keys: &[Value]) -> SigningKeys {
    let signing_keys = SigningKeys::default();
    let document = json!({ "keys": keys }).to_string();
    assert_eq!(signing_keys.replace(document.as_bytes()), Ok(keys.len()));
    signing_keys
}

fn oauth_config(overrides: &[(&str, &str)]) -> OauthKeys {
    use yakt_core::settings::per_listener_keys::PerListenerKeys;
    use yakt_core::settings::sasl::{Mechanism, SaslKeys};
    let overrides =
        overrides.iter().map(|(key, value)| (format!("sasl.oauthbearer.{key}"), *value));
    let defaults = OPTIONS.iter().map(|(key, value)| ((*key).to_owned(), *value));
    let properties =
        defaults.chain(overrides).map(|(key, value)| (key, value.to_owned())).collect();
    let keys = SaslKeys::read(&PerListenerKeys::new(&properties, "C"), false).expect("valid");
    keys.of(Mechanism::OauthBearer).expect("enabled").oauth.clone().expect("there")
}

/// `Ok`: who is in until when; else why not.
fn verify_login(
    message: &[u8],
    config: &OauthKeys,
    keys: &SigningKeys,
) -> Result<(String, i64), String> {
    let now = ClockReading { wall: NOW * 1000, ticks: Ticks(0) };
    match verify_message(message, Some(config), Some(keys), now) {
        Ok(proof) => Ok((proof.principal, proof.expiry_ms.expect("an end") / 1000 - NOW)),
        Err(rejection) => Err(rejection.detail),
    }
}

fn bearer_message(token: &str) -> Vec<u8> {
    encode_message(&LoginCredentials {
        username: String::new(),
        password: token.as_bytes().to_vec().into(),
    })
}

fn valid_claims() -> Value {
    json!({ "sub": "a", "iat": NOW - 10, "exp": NOW + 60 })
}

#[test]
fn only_issuer_signatures_are_accepted() {
    let (ec, rsa) = (Issuer::new(Algorithm::ES256, "e"), Issuer::new(Algorithm::RS256, "r"));
    let keys = signing_keys(&[ec.jwk(), rsa.jwk()]);
    let unknown_issuer = Issuer::new(Algorithm::ES256, "e");
    let config = oauth_config(&[]);
    for (issuer, id, expected) in [
        (&ec, Some("e"), Ok(())),
        (&rsa, Some("r"), Ok(())),
        // Without a name, the type of the key decides.
        (&ec, None, Ok(())),
        (&ec, Some("new"), Err("the issuer does not publish")),
        (&ec, Some("r"), Err("the issuer does not publish")),
        (&unknown_issuer, Some("e"), Err("wrong signature")),
        (&unknown_issuer, None, Err("wrong signature")),
    ] {
        let token = issuer.sign_token(id, &valid_claims());
        let actual = verify_login(&bearer_message(&token), &config, &keys);
        match expected {
            Ok(()) => assert_eq!(actual, Ok(("User:a".to_owned(), 60))),
            Err(reason) => {
                assert!(actual.as_ref().is_err_and(|error| error.contains(reason)), "{actual:?}")
            }
        }
    }
    let token = ec.sign_token(None, &valid_claims());
    let mut parts = token.split('.');
    let (header, body) = (parts.next().unwrap(), parts.next().unwrap());
    // {"alg":"none"}
    for forged_token in
        [format!("eyJhbGciOiJub25lIn0.{body}."), format!("{header}.{body}."), body.into()]
    {
        verify_login(&bearer_message(&forged_token), &config, &keys).expect_err(&forged_token);
    }
    // The public key, which everybody has, as a password.
    let public_key = rsa.jwk()["n"].as_str().unwrap().as_bytes().to_vec();
    let secret = EncodingKey::from_secret(&public_key).expect("a secret");
    let mut header = Header::new(Algorithm::HS256);
    header.kid = Some("r".to_owned());
    let forged_token = jsonwebtoken::encode(&header, &valid_claims(), &secret).expect("signed");
    let reason = verify_login(&bearer_message(&forged_token), &config, &keys).expect_err("forged");
    assert!(reason.contains("HS256"), "{reason}");
}

/// `Judge.java` has written the cases, with the results of Kafka's validator.
#[test]
fn keys_are_accepted_in_the_forms_that_kafka_accepts() {
    const REFUSED_ONLY_BY_YAKT: [&str; 2] = ["Ed448", "HS256 with a published secret"];
    let cases = include_str!("../../../../../tests/data/signing-keys/judged.tsv");
    let config = oauth_config(&[]);
    let differences = cases.lines().filter_map(|line| {
        let [name, kafka_result, document, token] = line.split('\t').collect::<Vec<_>>()[..] else {
            panic!("{line}")
        };
        let keys = SigningKeys::default();
        let result = keys.replace(document.as_bytes());
        let result = result.and_then(|_| verify_login(&bearer_message(token), &config, &keys));
        let expected = kafka_result == "accepted" && !REFUSED_ONLY_BY_YAKT.contains(&name);
        (result.is_ok() != expected).then_some((name, result))
    });
    assert_eq!(differences.collect::<Vec<_>>(), []);
    assert!(cases.lines().count() > 60);
}

#[test]
fn wrong_signature_requests_the_keys_again() {
    let (old_issuer, new_issuer) =
        (Issuer::new(Algorithm::ES256, "same"), Issuer::new(Algorithm::ES256, "same"));
    let keys = signing_keys(&[old_issuer.jwk()]);
    let message = bearer_message(&new_issuer.sign_token(Some("same"), &valid_claims()));
    verify_login(&message, &oauth_config(&[]), &keys).expect_err("the key is not fetched yet");
    assert!(keys.refresh_requested().now_or_never().is_some());
}

#[test]
fn controllers_recognize_each_other_while_the_provider_replaces_its_key() {
    let issuers = [Issuer::new(Algorithm::ES256, "old"), Issuer::new(Algorithm::ES256, "new")];
    let token = |index: usize| issuers[index].sign_token(Some(issuers[index].id), &valid_claims());
    let keys = SigningKeys::default();
    let now = ClockReading { wall: NOW * 1000, ticks: Ticks(0) };
    // The issuer of this node's token, and that of the known key and of the peer's token.
    for (own_issuer, known_issuer) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
        keys.set_own_token(token(own_issuer).into_bytes().into());
        let document = json!({ "keys": [issuers[known_issuer].jwk()] }).to_string();
        keys.replace(document.as_bytes()).expect("valid");
        let message = bearer_message(&token(known_issuer));
        let proof = verify_message(&message, Some(&oauth_config(&[])), Some(&keys), now);
        assert_eq!(proof.ok().map(|proof| proof.role), Some(LoginRole::SameUser));
    }
}

/// Both machines, as a listener and somebody who has a token.
#[test]
fn valid_token_authenticates_its_user() {
    let issuer = Issuer::new(Algorithm::ES256, "e");
    let keys = Arc::new(SigningKeys::default());
    let document = json!({ "keys": [issuer.jwk()] }).to_string();
    keys.replace(document.as_bytes()).expect("valid");
    let log_in = |token: String, keys: &Arc<SigningKeys>| {
        let mut connection =
            TestConnection::new(sasl_server(OPTIONS).with_signing_keys(Some(Arc::clone(keys))));
        let steps = [
            connection.send_command("handshake 1 OAUTHBEARER"),
            connection.send_authenticate(1, &bearer_message(&token)),
        ];
        (steps[1].clone(), connection)
    };
    let mut claims = valid_claims();
    claims["iat"] = json!(clock_at(0).wall / 1000);
    claims["exp"] = json!(clock_at(0).wall / 1000 + 60);
    let (outcome, connection) = log_in(issuer.sign_token(Some("e"), &claims), &keys);
    assert_eq!((outcome.as_str(), connection.session_lifetime_ms), ("0 in User:a", 60_000));
    assert!(keys.refresh_requested().now_or_never().is_none());
    let token = bearer_message(&issuer.sign_token(Some("new"), &claims));
    let mut connection =
        TestConnection::new(sasl_server(OPTIONS).with_signing_keys(Some(Arc::clone(&keys))));
    connection.send_command("handshake 1 OAUTHBEARER");
    assert_eq!(
        connection.send_authenticate(1, &token),
        "again",
        "its issuer may have taken another key"
    );
    let refresh = keys.request_refresh().expect("there is room");
    assert!(keys.refresh_requested().now_or_never().is_some());
    keys.refresh_done();
    assert!(refresh.now_or_never().is_some() && keys.refresh_requested().now_or_never().is_none());
    assert_eq!(connection.send_authenticate(1, &token), "0");
    assert_eq!(&*connection.last_server_token, INVALID_TOKEN_RESPONSE.as_bytes());
    // Whatever comes then: nobody guesses on without waiting.
    assert_eq!(connection.send_authenticate(1, b"\x01"), "58 later");
    let token = issuer.sign_token(None, &claims);
    let other_user_message = [&b"n,a=b,\x01auth=Bearer "[..], token.as_bytes(), &b"\x01\x01"[..]];
    let mut connection =
        TestConnection::new(sasl_server(OPTIONS).with_signing_keys(Some(Arc::clone(&keys))));
    connection.send_command("handshake 1 OAUTHBEARER");
    assert_eq!(connection.send_authenticate(1, &other_user_message.concat()), "58 later");
}

#[test]
fn waiting_login_uses_refreshed_key() {
    let (old_issuer, new_issuer) =
        (Issuer::new(Algorithm::ES256, "old"), Issuer::new(Algorithm::ES256, "new"));
    let keys = Arc::new(signing_keys(&[old_issuer.jwk()]));
    let now = clock_at(0).wall / 1000;
    let claims = json!({ "sub": "a", "iat": now, "exp": now + 60 });
    let token = bearer_message(&new_issuer.sign_token(Some("new"), &claims));
    for handshake in ["handshake 1 OAUTHBEARER", "handshake 0 OAUTHBEARER"] {
        keys.replace(json!({ "keys": [old_issuer.jwk()] }).to_string().as_bytes()).expect("valid");
        let mut connection =
            TestConnection::new(sasl_server(OPTIONS).with_signing_keys(Some(Arc::clone(&keys))));
        connection.send_command(handshake);
        let mut send_token = || {
            if handshake.contains(" 0 ") {
                connection.send_raw_token(&token)
            } else {
                connection.send_authenticate(1, &token)
            }
        };
        assert_eq!(send_token(), "again");
        let document = json!({ "keys": [old_issuer.jwk(), new_issuer.jwk()] }).to_string();
        keys.replace(document.as_bytes()).expect("valid");
        assert!(send_token().ends_with("in User:a"));
    }
}

#[test]
fn token_with_controllers_own_subject_is_recognized_as_same_user() {
    let issuer = Issuer::new(Algorithm::ES256, "e");
    let other_issuer = Issuer::new(Algorithm::ES256, "e");
    let keys = Arc::new(signing_keys(&[issuer.jwk()]));
    let now = ClockReading { wall: NOW * 1000, ticks: Ticks(0) };
    let is_same_user = |user: &str| {
        let mut claims = valid_claims();
        claims["sub"] = json!(user);
        let message = bearer_message(&issuer.sign_token(None, &claims));
        verify_message(&message, Some(&oauth_config(&[])), Some(&keys), now)
            .map(|proof| proof.role == LoginRole::SameUser)
            .ok()
    };
    assert_eq!(is_same_user("a"), Some(false), "it has no token itself");
    let set_own_token = |issuer: &Issuer| {
        // A new one may be on its way.
        let expired_claims = json!({ "sub": "a", "iat": NOW - 99, "exp": NOW - 50 });
        keys.set_own_token(issuer.sign_token(None, &expired_claims).into_bytes().into());
    };
    set_own_token(&other_issuer);
    assert_eq!(is_same_user("a"), Some(false), "its issuer is not accepted here");
    set_own_token(&issuer);
    assert_eq!((is_same_user("a"), is_same_user("b")), (Some(true), Some(false)));
}

#[test]
fn claims_are_evaluated_as_kafka_does() {
    let issuer = Issuer::new(Algorithm::ES256, "e");
    let keys = signing_keys(&[issuer.jwk()]);
    let audience: &[(&str, &str)] = &[("expected.audience", "x, y")];
    let null = Value::Null;
    for (overrides, claim, value, expected) in [
        (&[][..], "exp", null.clone(), Some("has no expiry time")),
        (&[], "iat", null.clone(), Some("has no issue time")),
        (&[], "exp", json!("soon"), Some("has no valid time in exp")),
        (&[], "exp", json!(NOW - 11), Some("expires before its issue time")),
        (&[], "exp", json!(NOW), None),
        (&[("clock.skew.seconds", "0")], "exp", json!(NOW), Some("is over")),
        (&[], "nbf", json!(NOW + 30), None),
        (&[], "nbf", json!(NOW + 31), Some("is not valid yet")),
        (&[], "sub", null.clone(), Some("has no user in its claim sub")),
        (&[], "sub", json!(" "), Some("has no user")),
        (&[], "sub", json!(7), Some("has no text in sub")),
        (&[], "jti", json!(7), Some("has no text in jti")),
        (&[], "iss", json!(7), Some("has no text in iss")),
        (&[], "nbf", json!(NOW + 61), Some("expires before it is valid")),
        (&[], "scope", json!("a b"), None),
        (&[], "scope", json!(["a", "b"]), None),
        (&[], "scope", json!(7), None),
        (&[], "scope", json!(""), Some("has an empty or repeated name in scope")),
        (&[], "scope", json!(["a", 7]), Some("has an empty or repeated name in scope")),
        (&[], "scope", json!(["a", "a "]), Some("has an empty or repeated name in scope")),
        (&[("sub.claim.name", "user")], "user", json!("a"), None),
        (&[("sub.claim.name", "user")], "x", json!("a"), Some("has no user in its claim user")),
        (&[], "iss", json!("i"), None),
        (&[("expected.issuer", "i")], "iss", json!("i"), None),
        (
            &[("expected.issuer", "i")],
            "iss",
            json!("j"),
            Some("has the issuer j, not the expected"),
        ),
        (&[("expected.issuer", "i")], "iss", null.clone(), Some("has the issuer none")),
        (&[], "aud", json!("x"), None),
        (audience, "aud", json!("y"), None),
        (audience, "aud", json!(["z", "x"]), None),
        (audience, "aud", json!(["z"]), Some("has the audience z, none of expected")),
        (audience, "aud", null.clone(), Some("has the audience none")),
        (audience, "aud", json!(7), Some("has an invalid aud")),
        (audience, "aud", json!(["x", 7]), Some("has an invalid aud")),
    ] {
        let mut claims = valid_claims();
        claims[claim] = value.clone();
        if value.is_null() {
            claims.as_object_mut().unwrap().remove(claim);
        }
        let actual = verify_login(
            &bearer_message(&issuer.sign_token(None, &claims)),
            &oauth_config(overrides),
            &keys,
        );
        match (actual, expected) {
            (Ok((user, _)), None) => assert_eq!(user, "User:a"),
            (Err(reason), Some(expected)) => assert!(reason.contains(expected), "{reason}"),
            other => panic!("{overrides:?} {claim}: {value}: {other:?}"),
        }
    }
}

/// As Java's `String.trim`.
#[test]
fn user_name_is_trimmed_as_in_kafka() {
    let issuer = Issuer::new(Algorithm::ES256, "e");
    let keys = signing_keys(&[issuer.jwk()]);
    for (sub, user) in [
        (" a\t\n", "User:a"),
        ("\u{1}a", "User:a"),
        ("a\u{a0}", "User:a\u{a0}"),
        ("\u{3000}a", "User:\u{3000}a"),
        ("a\u{85}", "User:a\u{85}"),
    ] {
        let mut claims = valid_claims();
        claims["sub"] = json!(sub);
        let actual = verify_login(
            &bearer_message(&issuer.sign_token(None, &claims)),
            &oauth_config(&[]),
            &keys,
        );
        assert_eq!(actual.map(|(user, _)| user).as_deref(), Ok(user));
    }
}

#[test]
fn bearer_messages_are_parsed() {
    let parse_message = |text: &'static str| {
        OauthBearerMessage::parse(text.as_bytes()).map(|message| (message.authzid, message.token))
    };
    assert_eq!(parse_message("n,,\u{1}auth=Bearer t\u{1}\u{1}"), Some(("", "t")));
    assert_eq!(parse_message("n,a=u,\u{1}x=y\u{1}auth=bearer  t.u\u{1}\u{1}"), Some(("u", "t.u")));
    for invalid_message in [
        "",
        "\u{1}",
        "n,,\u{1}auth=Bearer t\u{1}",
        "n,,\u{1}auth=Basic t\u{1}\u{1}",
        "n,,\u{1}auth=Bearer \u{1}\u{1}",
        "n,,\u{1}x=y\u{1}\u{1}",
        "y,,\u{1}auth=Bearer t\u{1}\u{1}",
        "n,u,\u{1}auth=Bearer t\u{1}\u{1}",
    ] {
        assert_eq!(parse_message(invalid_message), None, "{invalid_message:?}");
    }
}

#[test]
fn jwks_keys_of_other_types_are_ignored() {
    let issuer = Issuer::new(Algorithm::ES256, "e");
    let mut encryption_key = issuer.jwk();
    encryption_key["use"] = "enc".into();
    let keys = json!({ "keys": [{ "kty": "new", "kid": 7 }, issuer.jwk(), encryption_key, 5] });
    let signing_keys = SigningKeys::default();
    assert_eq!(signing_keys.replace(keys.to_string().as_bytes()), Ok(1));
    for invalid_jwks in ["", "[]", "{}", "{\"keys\": []}", "{\"keys\": [{\"kty\": \"oct\"}]}"] {
        signing_keys.replace(invalid_jwks.as_bytes()).expect_err(invalid_jwks);
    }
    let too_many_keys = json!({ "keys": vec![issuer.jwk(); 101] }).to_string();
    signing_keys.replace(too_many_keys.as_bytes()).expect_err("too many");
    let token = issuer.sign_token(Some("e"), &valid_claims());
    assert!(
        verify_login(&bearer_message(&token), &oauth_config(&[]), &signing_keys).is_ok(),
        "the keys before stay"
    );
}
