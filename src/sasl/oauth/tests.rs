use std::sync::Arc;

use futures::FutureExt;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{EncodingKey, Header};
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_RSA_SHA256, SignatureAlgorithm};
use serde_json::json;

use super::*;
use crate::sasl::tests::{Line, at, server};
use crate::time_and_random::Ticks;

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
        let make = |kind: &'static SignatureAlgorithm| {
            KeyPair::generate_for(kind).expect("a key").serialize_der()
        };
        let key = match algorithm {
            Algorithm::ES256 => EncodingKey::from_ec_der(&make(&PKCS_ECDSA_P256_SHA256)),
            // The key itself, without the header of PKCS#8.
            _ => EncodingKey::from_rsa_der(&make(&PKCS_RSA_SHA256)[26..]),
        };
        Self { algorithm, id, key }
    }

    fn jwk(&self) -> Value {
        let key = Jwk::from_encoding_key(&self.key, self.algorithm).expect("a public key");
        let mut key = serde_json::to_value(key).expect("JSON");
        key["kid"] = self.id.into();
        key
    }

    fn sign(&self, id: Option<&str>, claims: &Value) -> String {
        let mut header = Header::new(self.algorithm);
        header.kid = id.map(str::to_owned);
        jsonwebtoken::encode(&header, claims, &self.key).expect("signed")
    }
}

fn known(keys: &[Value]) -> SigningKeys {
    let known = SigningKeys::default();
    let document = json!({ "keys": keys }).to_string();
    assert_eq!(known.replace(document.as_bytes()), Ok(keys.len()));
    known
}

fn rule(more: &[(&str, &str)]) -> OauthKeys {
    use crate::settings::per_listener_keys::PerListenerKeys;
    use crate::settings::sasl::{Mechanism, SaslKeys};
    let more = more.iter().map(|(key, value)| (format!("sasl.oauthbearer.{key}"), *value));
    let own = OPTIONS.iter().map(|(key, value)| ((*key).to_owned(), *value));
    let given = own.chain(more).map(|(key, value)| (key, value.to_owned())).collect();
    let keys = SaslKeys::read(&PerListenerKeys::new(&given, "C"), false).expect("valid");
    keys.of(Mechanism::OauthBearer).expect("enabled").oauth.clone().expect("there")
}

/// `Ok`: who is in until when; else why not.
fn login(message: &[u8], rule: &OauthKeys, keys: &SigningKeys) -> Result<(String, i64), String> {
    let now = ClockReading { wall: NOW * 1000, ticks: Ticks(0) };
    match check(message, Some(rule), Some(keys), now) {
        Ok(proven) => Ok((proven.principal, proven.ends.expect("an end") / 1000 - NOW)),
        Err(refused) => Err(refused.why),
    }
}

fn in_message(token: &str) -> Vec<u8> {
    message(&LoginCredentials {
        username: String::new(),
        password: token.as_bytes().to_vec().into(),
    })
}

fn claims() -> Value {
    json!({ "sub": "a", "iat": NOW - 10, "exp": NOW + 60 })
}

#[test]
fn signatures_of_the_issuers_keys_count() {
    let (ec, rsa) = (Issuer::new(Algorithm::ES256, "e"), Issuer::new(Algorithm::RS256, "r"));
    let keys = known(&[ec.jwk(), rsa.jwk()]);
    let unknown = Issuer::new(Algorithm::ES256, "e");
    let rule = rule(&[]);
    for (issuer, id, expected) in [
        (&ec, Some("e"), Ok(())),
        (&rsa, Some("r"), Ok(())),
        // Without a name the keys are tried.
        (&ec, None, Ok(())),
        (&ec, Some("new"), Err("the issuer does not publish")),
        (&ec, Some("r"), Err("the issuer does not publish")),
        (&unknown, Some("e"), Err("wrong signature")),
        (&unknown, None, Err("wrong signature")),
    ] {
        let token = issuer.sign(id, &claims());
        let found = login(&in_message(&token), &rule, &keys);
        match expected {
            Ok(()) => assert_eq!(found, Ok(("User:a".to_owned(), 60))),
            Err(why) => assert!(found.as_ref().is_err_and(|it| it.contains(why)), "{found:?}"),
        }
    }
    let token = ec.sign(None, &claims());
    let mut parts = token.split('.');
    let (head, body) = (parts.next().unwrap(), parts.next().unwrap());
    // {"alg":"none"}
    for forged in [format!("eyJhbGciOiJub25lIn0.{body}."), format!("{head}.{body}."), body.into()] {
        login(&in_message(&forged), &rule, &keys).expect_err(&forged);
    }
    // The public key, which everybody has, as a password.
    let public = rsa.jwk()["n"].as_str().unwrap().as_bytes().to_vec();
    let secret = EncodingKey::from_secret(&public).expect("a secret");
    let mut header = Header::new(Algorithm::HS256);
    header.kid = Some("r".to_owned());
    let forged = jsonwebtoken::encode(&header, &claims(), &secret).expect("signed");
    let why = login(&in_message(&forged), &rule, &keys).expect_err("forged");
    assert!(why.contains("HS256"), "{why}");
}

/// Both machines, as a listener and somebody who has a token.
#[test]
fn a_token_gets_its_user_in() {
    let issuer = Issuer::new(Algorithm::ES256, "e");
    let keys = Arc::new(SigningKeys::default());
    let document = json!({ "keys": [issuer.jwk()] }).to_string();
    keys.replace(document.as_bytes()).expect("valid");
    let said = |token: String, keys: &Arc<SigningKeys>| {
        let mut line = Line::new(server(OPTIONS).with_signing_keys(Some(Arc::clone(keys))));
        let steps = [line.send("handshake 1 OAUTHBEARER"), line.login(1, &in_message(&token))];
        (steps[1].clone(), line)
    };
    let mut claims = claims();
    claims["iat"] = json!(at(0).wall / 1000);
    claims["exp"] = json!(at(0).wall / 1000 + 60);
    let (heard, line) = said(issuer.sign(Some("e"), &claims), &keys);
    assert_eq!((heard.as_str(), line.lifetime), ("0 in User:a", 60_000));
    assert!(keys.refresh_requested().now_or_never().is_none());
    let token = in_message(&issuer.sign(Some("new"), &claims));
    let mut line = Line::new(server(OPTIONS).with_signing_keys(Some(Arc::clone(&keys))));
    line.send("handshake 1 OAUTHBEARER");
    assert_eq!(line.login(1, &token), "again", "its issuer may have taken another key");
    let waiting = keys.request_refresh().expect("there is room");
    assert!(keys.refresh_requested().now_or_never().is_some());
    keys.refresh_done();
    assert!(waiting.now_or_never().is_some() && keys.refresh_requested().now_or_never().is_none());
    assert_eq!(line.login(1, &token), "0");
    assert_eq!(&*line.token, INVALID.as_bytes());
    // Whatever comes then: nobody guesses on without waiting.
    assert_eq!(line.login(1, b"\x01"), "58 later");
    let token = issuer.sign(None, &claims);
    let other = [&b"n,a=b,\x01auth=Bearer "[..], token.as_bytes(), &b"\x01\x01"[..]];
    let mut line = Line::new(server(OPTIONS).with_signing_keys(Some(Arc::clone(&keys))));
    line.send("handshake 1 OAUTHBEARER");
    assert_eq!(line.login(1, &other.concat()), "58 later");
}

#[test]
fn a_new_key_counts_for_a_login_that_waits_for_it() {
    let (old, new) = (Issuer::new(Algorithm::ES256, "old"), Issuer::new(Algorithm::ES256, "new"));
    let keys = Arc::new(known(&[old.jwk()]));
    let now = at(0).wall / 1000;
    let claims = json!({ "sub": "a", "iat": now, "exp": now + 60 });
    let token = in_message(&new.sign(Some("new"), &claims));
    for handshake in ["handshake 1 OAUTHBEARER", "handshake 0 OAUTHBEARER"] {
        keys.replace(json!({ "keys": [old.jwk()] }).to_string().as_bytes()).expect("valid");
        let mut line = Line::new(server(OPTIONS).with_signing_keys(Some(Arc::clone(&keys))));
        line.send(handshake);
        let mut say = || match handshake.contains(" 0 ") {
            true => line.raw(&token),
            false => line.login(1, &token),
        };
        assert_eq!(say(), "again");
        let both = json!({ "keys": [old.jwk(), new.jwk()] }).to_string();
        keys.replace(both.as_bytes()).expect("valid");
        assert!(say().ends_with("in User:a"));
    }
}

#[test]
fn a_token_for_the_user_of_this_nodes_own_is_distinguished() {
    let (issuer, other) = (Issuer::new(Algorithm::ES256, "e"), Issuer::new(Algorithm::ES256, "e"));
    let keys = Arc::new(known(&[issuer.jwk()]));
    let now = ClockReading { wall: NOW * 1000, ticks: Ticks(0) };
    let is_same = |user: &str| {
        let mut claims = claims();
        claims["sub"] = json!(user);
        let message = in_message(&issuer.sign(None, &claims));
        check(&message, Some(&rule(&[])), Some(&keys), now)
            .map(|it| it.role == LoginRole::SameUser)
            .ok()
    };
    assert_eq!(is_same("a"), Some(false), "it has no token itself");
    let own = |issuer: &Issuer| {
        // A new one may be on its way.
        let over = json!({ "sub": "a", "iat": NOW - 99, "exp": NOW - 50 });
        keys.set_own_token(issuer.sign(None, &over).into_bytes().into());
    };
    own(&other);
    assert_eq!(is_same("a"), Some(false), "its issuer is not accepted here");
    own(&issuer);
    assert_eq!((is_same("a"), is_same("b")), (Some(true), Some(false)));
}

#[test]
fn claims_are_evaluated_as_kafka_does() {
    let issuer = Issuer::new(Algorithm::ES256, "e");
    let keys = known(&[issuer.jwk()]);
    let audience: &[(&str, &str)] = &[("expected.audience", "x, y")];
    let nobody = Value::Null;
    for (more, claim, value, expected) in [
        (&[][..], "exp", nobody.clone(), Some("has no expiry time")),
        (&[], "iat", nobody.clone(), Some("has no issue time")),
        (&[], "exp", json!("soon"), Some("has no valid time in exp")),
        (&[], "exp", json!(NOW - 11), Some("expires before its issue time")),
        (&[], "exp", json!(NOW), None),
        (&[("clock.skew.seconds", "0")], "exp", json!(NOW), Some("is over")),
        (&[], "nbf", json!(NOW + 30), None),
        (&[], "nbf", json!(NOW + 31), Some("is not valid yet")),
        (&[], "sub", nobody.clone(), Some("has no user in its claim sub")),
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
        (&[("expected.issuer", "i")], "iss", nobody.clone(), Some("has the issuer none")),
        (&[], "aud", json!("x"), None),
        (audience, "aud", json!("y"), None),
        (audience, "aud", json!(["z", "x"]), None),
        (audience, "aud", json!(["z"]), Some("has the audience z, none of expected")),
        (audience, "aud", nobody.clone(), Some("has the audience none")),
        (audience, "aud", json!(7), Some("has an invalid aud")),
        (audience, "aud", json!(["x", 7]), Some("has an invalid aud")),
    ] {
        let mut claims = claims();
        claims[claim] = value.clone();
        if value.is_null() {
            claims.as_object_mut().unwrap().remove(claim);
        }
        let found = login(&in_message(&issuer.sign(None, &claims)), &rule(more), &keys);
        match (found, expected) {
            (Ok((user, _)), None) => assert_eq!(user, "User:a"),
            (Err(why), Some(expected)) => assert!(why.contains(expected), "{why}"),
            other => panic!("{more:?} {claim}: {value}: {other:?}"),
        }
    }
}

/// As Java's `String.trim`.
#[test]
fn a_user_name_loses_only_the_blanks_that_it_loses_in_kafka() {
    let issuer = Issuer::new(Algorithm::ES256, "e");
    let keys = known(&[issuer.jwk()]);
    for (sub, user) in [
        (" a\t\n", "User:a"),
        ("\u{1}a", "User:a"),
        ("a\u{a0}", "User:a\u{a0}"),
        ("\u{3000}a", "User:\u{3000}a"),
        ("a\u{85}", "User:a\u{85}"),
    ] {
        let mut claims = claims();
        claims["sub"] = json!(sub);
        let found = login(&in_message(&issuer.sign(None, &claims)), &rule(&[]), &keys);
        assert_eq!(found.map(|(user, _)| user).as_deref(), Ok(user));
    }
}

#[test]
fn messages() {
    let read = |text: &'static str| {
        OauthBearerMessage::read(text.as_bytes()).map(|it| (it.authzid, it.token))
    };
    assert_eq!(read("n,,\u{1}auth=Bearer t\u{1}\u{1}"), Some(("", "t")));
    assert_eq!(read("n,a=u,\u{1}x=y\u{1}auth=bearer  t.u\u{1}\u{1}"), Some(("u", "t.u")));
    for wrong in [
        "",
        "\u{1}",
        "n,,\u{1}auth=Bearer t\u{1}",
        "n,,\u{1}auth=Basic t\u{1}\u{1}",
        "n,,\u{1}auth=Bearer \u{1}\u{1}",
        "n,,\u{1}x=y\u{1}\u{1}",
        "y,,\u{1}auth=Bearer t\u{1}\u{1}",
        "n,u,\u{1}auth=Bearer t\u{1}\u{1}",
    ] {
        assert_eq!(read(wrong), None, "{wrong:?}");
    }
}

#[test]
fn a_document_may_have_keys_of_other_kinds() {
    let issuer = Issuer::new(Algorithm::ES256, "e");
    let mut sealing = issuer.jwk();
    sealing["use"] = "enc".into();
    let keys = json!({ "keys": [{ "kty": "new", "kid": 7 }, issuer.jwk(), sealing, 5] });
    let known = SigningKeys::default();
    assert_eq!(known.replace(keys.to_string().as_bytes()), Ok(1));
    for wrong in ["", "[]", "{}", "{\"keys\": []}", "{\"keys\": [{\"kty\": \"oct\"}]}"] {
        known.replace(wrong.as_bytes()).expect_err(wrong);
    }
    let many = json!({ "keys": vec![issuer.jwk(); 101] }).to_string();
    known.replace(many.as_bytes()).expect_err("too many");
    let token = issuer.sign(Some("e"), &claims());
    assert!(login(&in_message(&token), &rule(&[]), &known).is_ok(), "the keys before stay");
}
