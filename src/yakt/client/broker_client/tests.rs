//! Which login goes to which listener.

use yakt_core::base::ids::SECURITY_PROTOCOLS;
use yakt_core::settings::parse_properties;

use super::*;

/// The routes of a controller with this listener and these further keys, to a broker with listeners like `A:SSL B:PLAINTEXT`.
fn routes(protocol_and_mechanism: &str, keys: &str, listeners: &str) -> String {
    let (controller_protocol, mechanism) =
        protocol_and_mechanism.split_once(' ').unwrap_or((protocol_and_mechanism, "PLAIN"));
    let folder = tempfile::tempdir().unwrap();
    let pem = folder.path().join("node.pem");
    let key = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    std::fs::write(&pem, key.signing_key.serialize_pem() + &key.cert.pem()).unwrap();
    let ca = folder.path().join("ca.pem");
    std::fs::write(&ca, key.cert.pem()).unwrap();
    let entry = match mechanism {
        "PLAIN" => r#"plain.PlainLoginModule required username="a" password="b" user_a="b""#,
        "OAUTHBEARER" => {
            r#"oauthbearer.OAuthBearerLoginModule required clientId="a" clientSecret="b""#
        }
        _ => r#"scram.ScramLoginModule required username="a" password="b""#,
    };
    let text = format!(
        "listener.security.protocol.map=CONTROLLER:{controller_protocol}\nsasl.mechanism.controller.protocol={mechanism}\n\
         listener.name.controller.{}.sasl.jaas.config=org.apache.kafka.common.security.{entry};\n\
         listener.name.controller.oauthbearer.sasl.login.callback.handler.class=\
         org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler\n\
         sasl.oauthbearer.token.endpoint.url=file:{pem}\nssl.keystore.location={pem}\nssl.truststore.location={}\n{keys}",
        mechanism.to_lowercase(),
        ca.display(),
        pem = pem.display(),
    );
    let given = parse_properties(text.as_bytes()).unwrap();
    let (name, security_keys) = client_security(&given).unwrap();
    let settings = Settings {
        yakt_moves_listener_name: given.get("yakt.moves.listener.name").cloned(),
        yakt_moves_client_config: given.get("yakt.moves.client.config").map(Into::into),
        given,
        ..Settings::default()
    };
    let quorum_security = ConnectionSecurity::to_dial(name, &security_keys).unwrap();
    let connector = BrokerConnector::new(&Arc::new(settings), &quorum_security).unwrap();
    let listener = |text: &str| {
        let (name, protocol) = text.split_once(':').unwrap();
        let code = SECURITY_PROTOCOLS.iter().position(|it| *it == protocol).unwrap();
        BrokerEndpoint {
            name: name.into(),
            host: "b".into(),
            port: 9092,
            security_protocol: code as i16,
        }
    };
    let listeners = Vec::from_iter(listeners.split(' ').map(listener));
    let plain_security = ConnectionSecurity::none();
    match connector.routes(&listeners, &plain_security) {
        Ok(routes) => {
            assert!(routes.iter().all(|route| !route.security.sends_secret()));
            Vec::from_iter(routes.iter().map(|route| route.listener.name.as_str())).join(" ")
        }
        Err(error) => error.to_string().split(';').next().unwrap().to_owned(),
    }
}

#[test]
fn own_login_goes_only_to_listeners_that_protect_it() {
    let secured = "A:SASL_PLAINTEXT B:SSL C:SASL_SSL D:SASL_PLAINTEXT E:SASL_SSL";
    for (controller, listeners, expected) in [
        ("SASL_SSL SCRAM-SHA-512", secured, "C E B"),
        ("SASL_SSL SCRAM-SHA-512", "A:SASL_SSL B:PLAINTEXT", "B"),
        (
            "SASL_SSL SCRAM-SHA-256",
            "A:SASL_PLAINTEXT",
            "it has no PLAINTEXT or SASL_SSL or SSL listener",
        ),
        ("SASL_PLAINTEXT SCRAM-SHA-256", secured, "A"),
        ("SASL_SSL PLAIN", secured, "B"),
        ("SASL_SSL OAUTHBEARER", secured, "B"),
        ("SASL_PLAINTEXT PLAIN", secured, "it has no PLAINTEXT listener"),
        ("SASL_PLAINTEXT OAUTHBEARER", secured, "it has no PLAINTEXT listener"),
        ("SSL", secured, "B"),
        ("SSL", "A:SSL B:SSL C:SSL D:SSL E:SSL", "A B C D"),
        ("PLAINTEXT", secured, "it has no PLAINTEXT listener"),
    ] {
        assert_eq!(routes(controller, "", listeners), expected, "{controller} at {listeners}");
    }
}

#[test]
fn keys_choose_the_listener() {
    let (plain, tls) = ("A:PLAINTEXT B:PLAINTEXT C:PLAINTEXT", "A:SSL B:SSL C:PLAINTEXT");
    for (keys, listeners, expected) in [
        ("", plain, "A"),
        ("inter.broker.listener.name=b", plain, "B"),
        ("inter.broker.listener.name=B\nyakt.moves.listener.name=c", plain, "C"),
        ("inter.broker.listener.name=B", "A:SSL B:SSL", "B A"),
        ("yakt.moves.listener.name=b", tls, "B"),
        ("yakt.moves.client.config=file", "A:SSL", "it has no PLAINTEXT listener"),
    ] {
        assert_eq!(routes("SSL", keys, listeners), expected, "{keys} at {listeners}");
    }
}
