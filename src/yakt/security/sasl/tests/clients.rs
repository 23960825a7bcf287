//! A client machine against a server machine, and SCRAM's messages by hand.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::*;
use crate::security::sasl::scram::client::ScramClientFirst;
use yakt_core::settings::sasl::LoginCredentials;

/// Lets them talk until the client is in or one of them gives up.
fn run_exchange(
    client: &mut SaslClient,
    server: &mut SaslServer,
    credentials: &TestCredentials,
) -> Result<AuthenticatedPrincipal, String> {
    let mut request = client.begin();
    for _ in 0..5 {
        let (response, identity) = match server.take(request, credentials, clock_at(0)) {
            SaslServerStep::Send(response) => (response, None),
            SaslServerStep::Authenticated(response, identity) => (response, Some(identity)),
            SaslServerStep::Close(DelayedAuthFailure { answer: Some(response), .. }) => {
                (response, None)
            }
            SaslServerStep::Again => panic!("there are no tokens"),
            SaslServerStep::Close(_) => return Err(client.closed()),
        };
        match client.next(response)? {
            SaslClientStep::Send(next_request) => request = next_request,
            SaslClientStep::Authenticated { renew_after_ms } => {
                let identity = identity.expect("both know it");
                let end = identity.session_ends.map(|end| end.ms_since(clock_at(0).ticks));
                assert_eq!(end.is_some(), renew_after_ms.is_some());
                if let (Some(end), Some(renewal_ms)) = (end, renew_after_ms) {
                    assert!(
                        (end * 85 / 100..=end * 95 / 100).contains(&renewal_ms),
                        "{renewal_ms}"
                    );
                }
                return Ok(identity);
            }
        }
    }
    panic!("a login has no end");
}

fn log_in(
    outbound: Mechanism,
    credentials: &TestCredentials,
    overrides: &[(&str, &str)],
) -> Result<AuthenticatedPrincipal, String> {
    let mut client = SaslClient::new(&sasl_keys(outbound, &[]), [3; 32]).expect("it dials");
    let mut server = sasl_server(overrides);
    let client_first = run_exchange(&mut client, &mut server, credentials)?;
    if client_first.session_ends.is_some() {
        assert_eq!(
            run_exchange(&mut client, &mut server, credentials),
            Ok(client_first.clone()),
            "renewed"
        );
    }
    Ok(client_first)
}

#[test]
fn controllers_authenticate_with_each_mechanism() {
    for mechanism in [Mechanism::Plain, Mechanism::ScramSha256, Mechanism::ScramSha512] {
        for overrides in [&[][..], &[("connections.max.reauth.ms", "70003")]] {
            // Nobody leads yet, and no password was ever committed.
            let identity = log_in(mechanism, &TestCredentials::default(), overrides)
                .expect("it is this node's own");
            assert_eq!((identity.principal.as_str(), identity.mechanism), ("User:c", mechanism));
            // With SCRAM, Kafka would refuse a user without a credential.
            let is_user = mechanism == Mechanism::Plain;
            let role = if is_user { LoginRole::Controller } else { LoginRole::ControllerOnly };
            assert_eq!((identity.role, identity.token_authenticated), (role, false));
        }
    }
}

/// The other side logs in as `c` with the password `s`, or `p` by PLAIN.
#[test]
fn controller_role_requires_the_jaas_entry_password() {
    use LoginRole::{Controller, ControllerOnly, User};
    const SCRAM_JAAS_KEY: &str = "listener.name.c.scram-sha-512.sasl.jaas.config";
    let scram = Mechanism::ScramSha512;
    for (committed_password, entry, role) in [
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
        let credentials =
            committed_password.iter().fold(TestCredentials::default(), |credentials, password| {
                credentials.with_user("c", ScramHash::Sha512, password)
            });
        let entry = format!("{SCRAM} {entry};");
        let actual =
            log_in(scram, &credentials, &[(SCRAM_JAAS_KEY, &entry)]).map(|identity| identity.role);
        assert_eq!(
            actual.as_ref().ok(),
            role.as_ref(),
            "{committed_password:?}, {entry}: {actual:?}"
        );
    }
    const PLAIN_JAAS_KEY: &str = "listener.name.c.plain.sasl.jaas.config";
    for (entry, role) in [
        ("username=c password=p user_c=p", Some(Controller)),
        ("username=c password=new user_c=p", Some(User)),
        ("username=other password=p user_c=p", Some(User)),
        ("username=c password=new user_c=new secondary_password=p", Some(ControllerOnly)),
        ("username=c password=new user_c=new", None),
        ("username=other password=new user_c=new secondary_password=p", None),
    ] {
        let entry = format!("{PLAIN} {entry};");
        let actual =
            log_in(Mechanism::Plain, &TestCredentials::default(), &[(PLAIN_JAAS_KEY, &entry)]);
        let actual = actual.map(|identity| identity.role);
        assert_eq!(actual.as_ref().ok(), role.as_ref(), "{entry}: {actual:?}");
    }
}

/// Kafka refuses it, too.
#[test]
fn controller_only_password_is_rejected_for_clients() {
    let keep_text = |text| text;
    for committed_password in [None, Some("new")] {
        let mut connection = TestConnection::new(sasl_server(&[]));
        if let Some(password) = committed_password {
            connection.credentials =
                TestCredentials::default().with_user("c", ScramHash::Sha256, password);
            assert_eq!(
                scram_login(&mut connection, "n,,n=c,r=x", password, keep_text),
                "0 in User:c"
            );
            connection.server = sasl_server(&[]);
        }
        assert_eq!(
            scram_login(&mut connection, "n,,n=c,r=x", "s", keep_text),
            "58 later",
            "{committed_password:?}"
        );
    }
    // A command says what to do instead.
    let mut command = SaslKeys::clone(&sasl_keys(Mechanism::ScramSha256, &[]));
    command.enabled.clear();
    let mut client = SaslClient::new(&command, [3; 32]).expect("it dials");
    let error = run_exchange(&mut client, &mut sasl_server(&[]), &TestCredentials::default())
        .expect_err("refused");
    assert!(error.contains("kafka-configs --alter --entity-type users --entity-name c"), "{error}");
}

#[test]
fn client_error_names_the_misconfiguration() {
    let entry = format!("{PLAIN} user_c=other;");
    for (outbound, overrides, expected) in [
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
        let outbound_setting = ("sasl.mechanism.controller.protocol", "SCRAM-SHA-512");
        let error = log_in(outbound, &TestCredentials::default(), &[outbound_setting, overrides])
            .expect_err(expected);
        assert!(error.contains(expected), "{error}");
    }
    let mut client = SaslClient::new(&sasl_keys(Mechanism::Plain, &[]), [3; 32]).expect("it dials");
    client.correlation = 6;
    client.begin();
    // What a listener without SASL answers.
    let response = Bytes::from_static(b"\0\0\0\x07\0\x22\0\0\0\0");
    let error = client.next(response).expect_err("no SASL");
    assert!(error.contains("does not use SASL"), "{error}");
    for response in ["", "\0\0\0\u{1}\0\0\0\0\0\0", "\0\0\0\n\0\0\u{7f}\0\0\0"] {
        client.begin();
        client.next(Bytes::from_static(response.as_bytes())).expect_err(response);
    }
}

#[test]
fn client_rejects_forged_server_signature() {
    let mut client =
        SaslClient::new(&sasl_keys(Mechanism::ScramSha256, &[]), [3; 32]).expect("it dials");
    let mut server = sasl_server(&[]);
    let mut frame = client.begin();
    for _ in 0..2 {
        let SaslServerStep::Send(response) =
            server.take(frame, &TestCredentials::default(), clock_at(0))
        else {
            panic!("a step is missing");
        };
        let SaslClientStep::Send(next_request) = client.next(response).expect("so far it is right")
        else {
            panic!("a step is missing");
        };
        frame = next_request;
    }
    let SaslServerStep::Authenticated(response, _) =
        server.take(frame, &TestCredentials::default(), clock_at(0))
    else {
        panic!("it is in");
    };
    let mut forged_response = response.to_vec();
    let index = forged_response.windows(2).position(|window| window == b"v=").expect("a signature");
    forged_response[index + 2] ^= 1;
    let error = client.next(forged_response.into()).expect_err("forged");
    assert!(error.contains("does not know the password itself"), "{error}");
}

/// One SCRAM login by hand. `change` is applied to the second message's text before its proof.
fn scram_login(
    connection: &mut TestConnection,
    client_first: &str,
    password: &str,
    change: fn(String) -> String,
) -> String {
    let mechanism = ScramHash::Sha256;
    assert_eq!(connection.send_command("handshake 1 SCRAM-SHA-256"), "0");
    let outcome = connection.send_authenticate(1, client_first.as_bytes());
    if outcome != "0" {
        return outcome;
    }
    let server_first = String::from_utf8(connection.last_server_token.to_vec()).unwrap();
    let challenge = scram::ServerFirst::parse(&server_first).expect("a challenge");
    let without_proof = change(format!("c=biws,r={}", challenge.nonce));
    let bare = client_first.splitn(3, ',').last().unwrap();
    let auth_message = [bare, &server_first, &without_proof].join(",");
    let salted_password =
        mechanism.salted_password(password.as_bytes(), &challenge.salt, challenge.iterations);
    let key = mechanism.hmac(&salted_password, b"Client Key");
    let signature = mechanism.hmac(&mechanism.hash(&key), auth_message.as_bytes());
    let proof: Vec<u8> = key.iter().zip(signature).map(|(a, b)| a ^ b).collect();
    connection
        .send_authenticate(1, format!("{without_proof},p={}", STANDARD.encode(proof)).as_bytes())
}

#[test]
fn scram_messages_are_validated_as_in_kafka() {
    let keep_text = |text| text;
    for (client_first, password, change, expected) in [
        ("n,,n=a,r=x", "pw", keep_text as fn(String) -> String, "0 in User:a"),
        ("n,a=a,n=a,r=x", "pw", keep_text, "0 in User:a"),
        ("n,a=b,n=a,r=x", "pw", keep_text, "58 later"),
        ("n,,n=a,r=x,ext=1", "pw", keep_text, "0 in User:a"),
        ("n,,n=a,r=x,tokenauth=false", "pw", keep_text, "0 in User:a"),
        ("n,,n=a,r=x,tokenauth=true", "pw", keep_text, "58 later"),
        ("n,,n=a=2C=3Dö,r=x", "pö", keep_text, "0 in User:a,=ö"),
        ("n,,n=a,r=x", "wrong", keep_text, "58 later"),
        ("n,,n=a,r=x", "", keep_text, "58 later"),
        ("n,,n=nobody,r=x", "pw", keep_text, "58 later"),
        ("y,,n=a,r=x", "pw", keep_text, "58 later"),
        ("p=tls-unique,,n=a,r=x", "pw", keep_text, "58 later"),
        ("n,,m=1,n=a,r=x", "pw", keep_text, "58 later"),
        ("n,,n=a=2,r=x", "pw", keep_text, "58 later"),
        ("n,,n=,r=x", "pw", keep_text, "58 later"),
        ("n,,n=a,r=", "pw", keep_text, "58 later"),
        ("n,,n=a", "pw", keep_text, "58 later"),
        // Lies about the channel do no harm, since nothing is bound to it.
        ("n,,n=a,r=x", "pw", |text| text.replace("biws", "eSws"), "0 in User:a"),
        ("n,,n=a,r=x", "pw", |text| text + ",ext=1", "0 in User:a"),
        ("n,,n=a,r=x", "pw", |text| text.replace("r=x", "r=xx"), "0 in User:a"),
        ("n,,n=a,r=x", "pw", |text| text + "x", "58 later"),
        ("n,,n=a,r=x", "pw", |text| text.replace("c=biws,", ""), "58 later"),
    ] {
        let mut connection = TestConnection::new(sasl_server(&[]));
        connection.credentials = TestCredentials::default()
            .with_user("a", ScramHash::Sha256, "pw")
            .with_user("a,=ö", ScramHash::Sha256, "pö");
        assert_eq!(
            scram_login(&mut connection, client_first, password, change),
            expected,
            "{client_first} {password}"
        );
    }
}

#[test]
fn scram_challenge_hides_which_users_exist() {
    let challenge = |user: &str| {
        let mut connection = TestConnection::new(sasl_server(&[]));
        connection.credentials = TestCredentials::default().with_user("a", ScramHash::Sha256, "pw");
        connection.send_command("handshake 1 SCRAM-SHA-256");
        assert_eq!(connection.send_authenticate(1, format!("n,,n={user},r=x").as_bytes()), "0");
        let text = String::from_utf8(connection.last_server_token.to_vec()).unwrap();
        text.split_once(",s=").expect("a salt").1.to_owned()
    };
    assert_eq!(challenge("nobody"), challenge("nobody"));
    assert_ne!(challenge("nobody"), challenge("somebody"));
    assert!(challenge("nobody").ends_with(",i=4096") && challenge("a").ends_with(",i=4096"));
}

#[test]
fn credential_with_too_few_iterations_is_rejected() {
    let mut connection = TestConnection::new(sasl_server(&[]));
    connection.credentials = TestCredentials::default().with_user("a", ScramHash::Sha256, "pw");
    let weak = ScramHash::Sha256.salted_password(b"pw", b"salt", 4095);
    let weak = ScramHash::Sha256.credential("a", b"salt".to_vec(), &weak, 4095);
    connection.credentials.scram.insert(("a".to_owned(), ScramHash::Sha256), weak);
    assert_eq!(scram_login(&mut connection, "n,,n=a,r=x", "pw", |text| text), "58 later");
}

#[test]
fn delegation_token_authenticates_as_its_owner() {
    let hmac = b"hmac of id".to_vec();
    let password = STANDARD.encode(&hmac);
    let token = |expiry_ms| DelegationTokenCredential {
        owner: "User:o".to_owned(),
        hmac: hmac.clone().into(),
        ends: expiry_ms,
    };
    for (client_first, expiry_ms, expected) in [
        ("n,,n=id,r=x,tokenauth=true", 5_000, "0 in User:o"),
        ("n,,n=id,r=x", 5_000, "58 later"),
        ("n,,n=id,r=x,tokenauth=true", 0, "58 later"),
        ("n,,n=other,r=x,tokenauth=true", 5_000, "58 later"),
        // This node's own name is not a token.
        ("n,,n=c,r=x,tokenauth=true", 5_000, "58 later"),
    ] {
        let mut connection =
            TestConnection::new(sasl_server(&[("connections.max.reauth.ms", "9000")]));
        connection.credentials.tokens.insert("id".to_owned(), token(clock_at(expiry_ms).wall));
        assert_eq!(
            scram_login(&mut connection, client_first, &password, |text| text),
            expected,
            "{client_first}"
        );
        if expected.starts_with("0 in") {
            assert_eq!(connection.session_lifetime_ms, 5_000);
        }
    }
}

/// The example of RFC 7677.
#[test]
fn scram_messages_match_rfc_7677() {
    let login =
        LoginCredentials { username: "user".to_owned(), password: b"pencil".to_vec().into() };
    let client =
        ScramClientFirst::new(ScramHash::Sha256, &login, "rOprNGfwEbeRWgbNEkqO".to_owned());
    assert_eq!(client.first_message(), b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO");
    let response =
        b"r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";
    let (client_final, expected) = client.final_message(&login, response).expect("valid");
    assert_eq!(
        String::from_utf8(client_final).unwrap(),
        "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
         p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="
    );
    assert!(expected.matches_response(b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="));
    assert!(!expected.matches_response(b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G5="));
    for invalid_challenge in
        ["r=rOprNGfwEbeRWgbNEkqO,s=YQ==,i=4096", "r=x,s=YQ==,i=4096", "e=other-error"]
    {
        assert!(
            client.final_message(&login, invalid_challenge.as_bytes()).is_err(),
            "{invalid_challenge}"
        );
    }
    for iterations in ["1", "4095", "65537", "99999999999"] {
        let response = format!("r=rOprNGfwEbeRWgbNEkqOx,s=YQ==,i={iterations}");
        assert!(client.final_message(&login, response.as_bytes()).is_err(), "{iterations}");
    }
}
