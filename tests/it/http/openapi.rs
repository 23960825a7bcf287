//! What generators of clients need of `/openapi.json`. The compat case `generated-clients` runs two of them.

use std::collections::BTreeSet;

use kafka_protocol::messages::AlterUserScramCredentialsRequest;
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialDeletion;
use serde_json::{Value, json};

use super::client::Client;
use super::node::Node;
use super::original::{post_expecting_status, record_body};
use super::schema::check_against_schema;
use super::users_fixture::{AUTHORIZED, settings_from_lines};
use crate::requests::{self, ALLOW, READ, TOPIC};

#[tokio::test]
async fn every_body_has_the_fields_of_its_example() {
    let (_node, client) = Node::start_with_client().await;
    let document = client.get("/openapi.json").await.json();
    let paths = document["paths"].as_object().unwrap();
    let bodies = paths.iter().filter_map(|(path, operations)| {
        Some((path, operations["post"]["requestBody"]["content"].get("application/json")?))
    });
    let mut body_count = 0;
    for (path, body) in bodies {
        assert!(body["schema"]["properties"].is_object(), "{path}");
        let result = check_against_schema(&document, &body["schema"], &body["example"]);
        assert_eq!(result, Ok(()), "{path}");
        body_count += 1;
    }
    assert_eq!(body_count, 16);
}

/// The variants of a union that a value fits.
fn variant_names<'a>(document: &'a Value, union: &str, value: &Value) -> Vec<&'a str> {
    let variants = document["components"]["schemas"][union]["oneOf"].as_array().unwrap().iter();
    let variants = variants.filter(|it| check_against_schema(document, it, value).is_ok());
    variants.map(|it| it["$ref"].as_str().unwrap().rsplit('/').next().unwrap()).collect()
}

#[tokio::test]
async fn each_change_and_record_fits_one_variant() {
    let node = Node::with_settings(|config| *config = settings_from_lines(AUTHORIZED)).await;
    let client = Client::as_operator(&node.http).await;
    let document = client.get("/openapi.json").await.json();
    for (path, name) in [
        ("/register_broker", "RegisterBrokerRecord"),
        ("/record_producer", "ProducerIdsRecord"),
        ("/register_broker_change", "RegistrationChangeBrokerRecord"),
    ] {
        let fields =
            json!({"brokerId": 1, "brokerHost": path[1..].replace('_', "-"), "brokerPort": 1});
        post_expecting_status(&client, path, record_body(name, fields), 200).await;
    }
    post_expecting_status(&client, "/v1/topics", json!({"name": "t"}), 200).await;
    node.submit_write(requests::set_config_request(TOPIC, "t", "retention.ms", "1"), 1).await;
    node.submit_write(requests::set_quota_request(None, "producer_byte_rate", 1.0), 1).await;
    node.submit_write(requests::set_password_request("alice", b"salt", &[0; 32]), 0).await;
    node.submit_write(requests::create_acl_request((TOPIC, "t"), "User:a", READ, ALLOW), 3).await;
    let acls = client.get("/v1/acls").await.json();

    let records = post_expecting_status(&client, "/broker_mgmt", json!({"offset": 0}), 200).await;
    assert_eq!(records.as_object().unwrap().len(), 5, "{records}");
    for record in records.as_object().unwrap().values() {
        assert_eq!(variant_names(&document, "RecordJson", record), [&record["name"]]);
    }

    let state = client.get("/v1/deltas?after=0").await.json();
    node.submit_write(requests::delete_topic_request("t"), 6).await;
    node.submit_write(requests::delete_all_acls_request(), 3).await;
    let user = ScramCredentialDeletion::default().with_name("alice".into()).with_mechanism(1);
    node.submit_write(AlterUserScramCredentialsRequest::default().with_deletions(vec![user]), 0)
        .await;
    client.delete("/unregister_broker?brokerId=1", "").await;
    let deletions =
        client.get(&format!("/v1/deltas?after={}", state["next"].as_str().unwrap())).await.json();
    let (mut names, acl_id) = (BTreeSet::new(), acls["acls"][0]["id"].as_str().unwrap());
    for change in [state, deletions].iter().flat_map(|page| page["changes"].as_array().unwrap()) {
        let [name] = variant_names(&document, "DeltaJson", change)[..] else { panic!("{change}") };
        names.insert(format!("{name} {}", change["key"].as_str().unwrap().replace(acl_id, "ID")));
    }
    names.retain(|name| !name.starts_with("FeatureSet") && !name.ends_with(" broker:"));
    assert_eq!(
        Vec::from_iter(names),
        [
            "AclDelete ID",
            "AclSet ID",
            "BrokerDelete 1",
            "BrokerSet 1",
            "ConfigDelete topic:t",
            "ConfigSet topic:t",
            "CredentialDelete SCRAM-SHA-256:alice",
            "CredentialSet SCRAM-SHA-256:alice",
            "PartitionDelete t-0",
            "PartitionSet t-0",
            "ProducerIdsSet 1",
            "QuotaSet user=<default>",
            "TopicDelete t",
            "TopicSet t",
        ]
    );
}
