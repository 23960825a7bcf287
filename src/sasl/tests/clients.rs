//! A client machine against a server machine, and SCRAM's messages by hand.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::*;
use crate::sasl::scram::client::ScramClientFirst;
use crate::settings::sasl::LoginCredentials;

/// Lets them talk until the client is in or one of them gives up.
fn talk(
    client: &mut SaslClient,
    server: &mut SaslServer,
    people: &People,
) -> Result<AuthenticatedPrincipal, String> {
    let mut request = client.begin();
    for _ in 0..5 {
        let (answer, who) = match server.take(request, people, at(0)) {
            SaslServerStep::Send(answer) => (answer, None),
            SaslServerStep::Authenticated(answer, who) => (answer, Some(who)),
            SaslServerStep::Close(DelayedAuthFailure { answer: Some(answer), .. }) => {
                (answer, None)
            }
            SaslServerStep::Again => panic!("there are no tokens"),
            SaslServerStep::Close(_) => return Err(client.closed()),
        };
        match client.next(answer)? {
            SaslClientStep::Send(next) => request = next,
            SaslClientStep::Authenticated { renew_after_ms } => {
                let who = who.expect("both know it");
                let end = who.session_ends.map(|end| end.ms_since(at(0).ticks));
                assert_eq!(end.is_some(), renew_after_ms.is_some());
                if let (Some(end), Some(renewed)) = (end, renew_after_ms) {
                    assert!((end * 85 / 100..=end * 95 / 100).contains(&renewed), "{renewed}");
                }
                return Ok(who);
            }
        }
    }
    panic!("a login has no end");
}

fn meet(
    dialled: Mechanism,
    people: &People,
    more: &[(&str, &str)],
) -> Result<AuthenticatedPrincipal, String> {
    let mut client = SaslClient::new(&keys(dialled, &[]), [3; 32]).expect("it dials");
    let mut server = server(more);
    let first = talk(&mut client, &mut server, people)?;
    if first.session_ends.is_some() {
        assert_eq!(talk(&mut client, &mut server, people), Ok(first.clone()), "renewed");
    }
    Ok(first)
}

#[test]
fn controllers_get_in_by_each_mechanism() {
    for mechanism in [Mechanism::Plain, Mechanism::ScramSha256, Mechanism::ScramSha512] {
        for more in [&[][..], &[("connections.max.reauth.ms", "70003")]] {
            // Nobody leads yet, and no password was ever committed.
            let who = meet(mechanism, &People::default(), more).expect("it is this node's own");
            assert_eq!((who.principal.as_str(), who.mechanism), ("User:c", mechanism));
            // With SCRAM, Kafka would refuse a user without a credential.
            let is_user = mechanism == Mechanism::Plain;
            let role = if is_user { LoginRole::Controller } else { LoginRole::ControllerOnly };
            assert_eq!((who.role, who.token_authenticated), (role, false));
        }
    }
}

/// The other side logs in as `c` with the password `s`, or `p` by PLAIN.
#[test]
fn only_the_password_of_the_controllers_own_entry_makes_a_controller() {
    use LoginRole::{Controller, ControllerOnly, User};
    const AT: &str = "listener.name.c.scram-sha-512.sasl.jaas.config";
    let scram = Mechanism::ScramSha512;
    for (committed, entry, role) in [
        (Some("s"), "username=c password=s", Some(Controller)),
        // The user has another password by now: this one is for controllers alone.
        (Some("new"), "username=c password=s", Some(ControllerOnly)),
        (None, "username=c password=s", Some(ControllerOnly)),
        // This node has the new password already, and the other one does not.
        (Some("new"), "username=c password=new secondary_password=s", Some(ControllerOnly)),
        (Some("s"), "username=c password=new secondary_password=s", Some(Controller)),
        (Some("new"), "username=c password=new", None),
        // The user's own password, which controllers do not use.
        (Some("s"), "username=c password=other", Some(User)),
        (Some("s"), "username=other password=s", Some(User)),
        (None, "username=other password=s secondary_password=s", None),
    ] {
        let people = committed.iter().fold(People::default(), |people, password| {
            people.with("c", ScramHash::Sha512, password)
        });
        let entry = format!("{SCRAM} {entry};");
        let found = meet(scram, &people, &[(AT, &entry)]).map(|who| who.role);
        assert_eq!(found.as_ref().ok(), role.as_ref(), "{committed:?}, {entry}: {found:?}");
    }
    const PLAIN_AT: &str = "listener.name.c.plain.sasl.jaas.config";
    for (entry, role) in [
        ("username=c password=p user_c=p", Some(Controller)),
        ("username=c password=new user_c=p", Some(User)),
        ("username=other password=p user_c=p", Some(User)),
        ("username=c password=new user_c=new secondary_password=p", Some(ControllerOnly)),
        ("username=c password=new user_c=new", None),
        ("username=other password=new user_c=new secondary_password=p", None),
    ] {
        let entry = format!("{PLAIN} {entry};");
        let found = meet(Mechanism::Plain, &People::default(), &[(PLAIN_AT, &entry)]);
        let found = found.map(|who| who.role);
        assert_eq!(found.as_ref().ok(), role.as_ref(), "{entry}: {found:?}");
    }
}

/// Kafka refuses it, too.
#[test]
fn a_password_that_is_only_in_the_controllers_files_admits_no_client() {
    let same = |text| text;
    for committed in [None, Some("new")] {
        let mut line = Line::new(server(&[]));
        if let Some(password) = committed {
            line.people = People::default().with("c", ScramHash::Sha256, password);
            assert_eq!(scram(&mut line, "n,,n=c,r=x", password, same), "0 in User:c");
            line.server = server(&[]);
        }
        assert_eq!(scram(&mut line, "n,,n=c,r=x", "s", same), "58 later", "{committed:?}");
    }
    // A command says what to do instead.
    let mut command = SaslKeys::clone(&keys(Mechanism::ScramSha256, &[]));
    command.enabled.clear();
    let mut client = SaslClient::new(&command, [3; 32]).expect("it dials");
    let error = talk(&mut client, &mut server(&[]), &People::default()).expect_err("refused");
    assert!(error.contains("kafka-configs --alter --entity-type users --entity-name c"), "{error}");
}

#[test]
fn a_client_says_what_has_to_change() {
    let entry = format!("{PLAIN} user_c=other;");
    for (dialled, more, expected) in [
        (
            Mechanism::Plain,
            ("listener.name.c.plain.sasl.jaas.config", entry.as_str()),
            "it does not have this user, or has another password",
        ),
        (
            Mechanism::ScramSha256,
            ("sasl.enabled.mechanisms", "SCRAM-SHA-512,PLAIN"),
            "its sasl.enabled.mechanisms lack SCRAM-SHA-256; they are SCRAM-SHA-512, PLAIN",
        ),
    ] {
        let dials = ("sasl.mechanism.controller.protocol", "SCRAM-SHA-512");
        let error = meet(dialled, &People::default(), &[dials, more]).expect_err(expected);
        assert!(error.contains(expected), "{error}");
    }
    let mut client = SaslClient::new(&keys(Mechanism::Plain, &[]), [3; 32]).expect("it dials");
    client.correlation = 6;
    client.begin();
    // What a listener without SASL answers.
    let answer = Bytes::from_static(b"\0\0\0\x07\0\x22\0\0\0\0");
    let error = client.next(answer).expect_err("no SASL");
    assert!(error.contains("does not use SASL"), "{error}");
    for answer in ["", "\0\0\0\u{1}\0\0\0\0\0\0", "\0\0\0\n\0\0\u{7f}\0\0\0"] {
        client.begin();
        client.next(Bytes::from_static(answer.as_bytes())).expect_err(answer);
    }
}

#[test]
fn a_server_must_know_the_password_too() {
    let mut client =
        SaslClient::new(&keys(Mechanism::ScramSha256, &[]), [3; 32]).expect("it dials");
    let mut server = server(&[]);
    let mut frame = client.begin();
    for _ in 0..2 {
        let SaslServerStep::Send(answer) = server.take(frame, &People::default(), at(0)) else {
            panic!("a step is missing");
        };
        let SaslClientStep::Send(next) = client.next(answer).expect("so far it is right") else {
            panic!("a step is missing");
        };
        frame = next;
    }
    let SaslServerStep::Authenticated(answer, _) = server.take(frame, &People::default(), at(0))
    else {
        panic!("it is in");
    };
    let mut forged = answer.to_vec();
    let place = forged.windows(2).position(|it| it == b"v=").expect("a signature");
    forged[place + 2] ^= 1;
    let error = client.next(forged.into()).expect_err("forged");
    assert!(error.contains("does not know the password itself"), "{error}");
}

/// One SCRAM login by hand. `change` is applied to the second message's text before its proof.
fn scram(line: &mut Line, first: &str, password: &str, change: fn(String) -> String) -> String {
    let mechanism = ScramHash::Sha256;
    assert_eq!(line.send("handshake 1 SCRAM-SHA-256"), "0");
    let begun = line.login(1, first.as_bytes());
    if begun != "0" {
        return begun;
    }
    let server_first = String::from_utf8(line.token.to_vec()).unwrap();
    let read = scram::ServerFirst::read(&server_first).expect("a challenge");
    let without_proof = change(format!("c=biws,r={}", read.nonce));
    let bare = first.splitn(3, ',').last().unwrap();
    let signed = [bare, &server_first, &without_proof].join(",");
    let salted = mechanism.salted_password(password.as_bytes(), &read.salt, read.iterations);
    let key = mechanism.hmac(&salted, b"Client Key");
    let signature = mechanism.hmac(&mechanism.hash(&key), signed.as_bytes());
    let proof: Vec<u8> = key.iter().zip(signature).map(|(a, b)| a ^ b).collect();
    line.login(1, format!("{without_proof},p={}", STANDARD.encode(proof)).as_bytes())
}

#[test]
fn scram_takes_and_refuses_what_kafka_does() {
    let same = |text| text;
    for (first, password, change, expected) in [
        ("n,,n=a,r=x", "pw", same as fn(String) -> String, "0 in User:a"),
        ("n,a=a,n=a,r=x", "pw", same, "0 in User:a"),
        ("n,a=b,n=a,r=x", "pw", same, "58 later"),
        ("n,,n=a,r=x,ext=1", "pw", same, "0 in User:a"),
        ("n,,n=a,r=x,tokenauth=false", "pw", same, "0 in User:a"),
        ("n,,n=a,r=x,tokenauth=true", "pw", same, "58 later"),
        ("n,,n=a=2C=3Dö,r=x", "pö", same, "0 in User:a,=ö"),
        ("n,,n=a,r=x", "wrong", same, "58 later"),
        ("n,,n=a,r=x", "", same, "58 later"),
        ("n,,n=nobody,r=x", "pw", same, "58 later"),
        ("y,,n=a,r=x", "pw", same, "58 later"),
        ("p=tls-unique,,n=a,r=x", "pw", same, "58 later"),
        ("n,,m=1,n=a,r=x", "pw", same, "58 later"),
        ("n,,n=a=2,r=x", "pw", same, "58 later"),
        ("n,,n=,r=x", "pw", same, "58 later"),
        ("n,,n=a,r=", "pw", same, "58 later"),
        ("n,,n=a", "pw", same, "58 later"),
        // Lies about the channel do no harm, since nothing is bound to it.
        ("n,,n=a,r=x", "pw", |text| text.replace("biws", "eSws"), "0 in User:a"),
        ("n,,n=a,r=x", "pw", |text| text + ",ext=1", "0 in User:a"),
        ("n,,n=a,r=x", "pw", |text| text.replace("r=x", "r=xx"), "0 in User:a"),
        ("n,,n=a,r=x", "pw", |text| text + "x", "58 later"),
        ("n,,n=a,r=x", "pw", |text| text.replace("c=biws,", ""), "58 later"),
    ] {
        let mut line = Line::new(server(&[]));
        line.people = People::default().with("a", ScramHash::Sha256, "pw").with(
            "a,=ö",
            ScramHash::Sha256,
            "pö",
        );
        assert_eq!(scram(&mut line, first, password, change), expected, "{first} {password}");
    }
}

#[test]
fn the_scram_challenge_does_not_reveal_which_users_exist() {
    let challenge = |user: &str| {
        let mut line = Line::new(server(&[]));
        line.people = People::default().with("a", ScramHash::Sha256, "pw");
        line.send("handshake 1 SCRAM-SHA-256");
        assert_eq!(line.login(1, format!("n,,n={user},r=x").as_bytes()), "0");
        let text = String::from_utf8(line.token.to_vec()).unwrap();
        text.split_once(",s=").expect("a salt").1.to_owned()
    };
    assert_eq!(challenge("nobody"), challenge("nobody"));
    assert_ne!(challenge("nobody"), challenge("somebody"));
    assert!(challenge("nobody").ends_with(",i=4096") && challenge("a").ends_with(",i=4096"));
}

#[test]
fn weak_hashes_prove_nothing() {
    let mut line = Line::new(server(&[]));
    line.people = People::default().with("a", ScramHash::Sha256, "pw");
    let weak = ScramHash::Sha256.salted_password(b"pw", b"salt", 4095);
    let weak = ScramHash::Sha256.credential("a", b"salt".to_vec(), &weak, 4095);
    line.people.scram.insert(("a".to_owned(), ScramHash::Sha256), weak);
    assert_eq!(scram(&mut line, "n,,n=a,r=x", "pw", |text| text), "58 later");
}

#[test]
fn a_delegation_token_speaks_for_its_owner() {
    let hmac = b"hmac of id".to_vec();
    let password = STANDARD.encode(&hmac);
    let token = |ends| DelegationTokenCredential {
        owner: "User:o".to_owned(),
        hmac: hmac.clone().into(),
        ends,
    };
    for (first, ends, expected) in [
        ("n,,n=id,r=x,tokenauth=true", 5_000, "0 in User:o"),
        ("n,,n=id,r=x", 5_000, "58 later"),
        ("n,,n=id,r=x,tokenauth=true", 0, "58 later"),
        ("n,,n=other,r=x,tokenauth=true", 5_000, "58 later"),
        // This node's own name is no token.
        ("n,,n=c,r=x,tokenauth=true", 5_000, "58 later"),
    ] {
        let mut line = Line::new(server(&[("connections.max.reauth.ms", "9000")]));
        line.people.tokens.insert("id".to_owned(), token(at(ends).wall));
        assert_eq!(scram(&mut line, first, &password, |text| text), expected, "{first}");
        if expected.starts_with("0 in") {
            assert_eq!(line.lifetime, 5_000);
        }
    }
}

/// The example of RFC 7677.
#[test]
fn the_messages_are_those_of_the_standard() {
    let login =
        LoginCredentials { username: "user".to_owned(), password: b"pencil".to_vec().into() };
    let proof = ScramClientFirst::new(ScramHash::Sha256, &login, "rOprNGfwEbeRWgbNEkqO".to_owned());
    assert_eq!(proof.first(), b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO");
    let answer =
        b"r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";
    let (second, expected) = proof.second(&login, answer).expect("valid");
    assert_eq!(
        String::from_utf8(second).unwrap(),
        "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
         p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="
    );
    assert!(expected.is(b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="));
    assert!(!expected.is(b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G5="));
    for wrong in ["r=rOprNGfwEbeRWgbNEkqO,s=YQ==,i=4096", "r=x,s=YQ==,i=4096", "e=other-error"] {
        assert!(proof.second(&login, wrong.as_bytes()).is_err(), "{wrong}");
    }
    for iterations in ["1", "4095", "65537", "99999999999"] {
        let answer = format!("r=rOprNGfwEbeRWgbNEkqOx,s=YQ==,i={iterations}");
        assert!(proof.second(&login, answer.as_bytes()).is_err(), "{iterations}");
    }
}
