//! Tests controllers that log in to each other with the tokens of an identity provider.

use std::sync::{Arc, Mutex};

use axum::Router;
use axum::extract::State;
use axum::routing::{get, post};
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, EncodingKey, Header};
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256};
use serde_json::json;
use testkit::node::Node;
use tokio::net::TcpListener;
use yakt::internals::system::clock::SystemClock;
use yakt_core::base::time_and_random::Clock;

use super::Quorum;

/// The only key that the provider publishes.
struct ProviderKey {
    id: &'static str,
    key: EncodingKey,
}

type SharedKey = State<Arc<Mutex<ProviderKey>>>;

impl ProviderKey {
    fn new(id: &'static str) -> Self {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap().serialize_der();
        Self { id, key: EncodingKey::from_ec_der(&key) }
    }
}

async fn publish_key(key: SharedKey) -> String {
    let key = key.lock().unwrap();
    let mut jwk = Jwk::from_encoding_key(&key.key, Algorithm::ES256).unwrap();
    jwk.common.key_id = Some(key.id.to_owned());
    json!({ "keys": [jwk, { "kid": "secret", "kty": "oct" }] }).to_string()
}

async fn issue_token(key: SharedKey, _request: String) -> String {
    let key = key.lock().unwrap();
    let now = SystemClock::new().now() / 1_000;
    let claims = json!({ "sub": "ctl", "iss": "i", "aud": "a", "iat": now, "exp": now + 3_600 });
    let header = Header { kid: Some(key.id.to_owned()), ..Header::new(Algorithm::ES256) };
    json!({ "access_token": jsonwebtoken::encode(&header, &claims, &key.key).unwrap() }).to_string()
}

/// As `docs/authentication.md` says it after a leak. The controllers are no super users, so they also have to
/// recognize their own user in the tokens of the others.
#[test]
fn restarted_controllers_rejoin_after_the_signing_key_is_withdrawn() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
    let address = listener.local_addr().unwrap();
    let key = Arc::new(Mutex::new(ProviderKey::new("old")));
    let routes = Router::new().route("/keys", get(publish_key)).route("/token", post(issue_token));
    runtime.spawn(axum::serve(listener, routes.with_state(Arc::clone(&key))).into_future());
    let prefix = "listener.name.controller.oauthbearer.sasl";
    let class = "org.apache.kafka.common.security.oauthbearer.OAuthBearer";
    let config = format!(
        "listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT\n\
         sasl.enabled.mechanisms=OAUTHBEARER\nsasl.mechanism.controller.protocol=OAUTHBEARER\n\
         {prefix}.jaas.config={class}LoginModule required clientId=c clientSecret=s;\n\
         {prefix}.server.callback.handler.class={class}ValidatorCallbackHandler\n\
         {prefix}.login.callback.handler.class={class}LoginCallbackHandler\n\
         sasl.oauthbearer.expected.issuer=i\nsasl.oauthbearer.expected.audience=a\n\
         sasl.oauthbearer.token.endpoint.url=http://{address}/token\n\
         sasl.oauthbearer.jwks.endpoint.url=http://{address}/keys\n\
         sasl.oauthbearer.jwks.endpoint.refresh.ms=100"
    );
    let mut quorum = Quorum::new();
    quorum.start_all_nodes(&config);

    *key.lock().unwrap() = ProviderKey::new("new");
    for id in 1..=3 {
        let log = quorum.nodes.remove(0).stop();
        let ignored_key =
            "ignored the identity provider's key secret: its type oct is not supported";
        assert_eq!(log.matches(ignored_key).count(), 1, "{log}");
        quorum.nodes.push(quorum.start_node(id, &config));
        quorum.nodes.iter().for_each(Node::wait_until_ready);
    }
}
