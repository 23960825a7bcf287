//! The listener serves exactly the API versions that it advertises.

use kafka_protocol::messages::ApiVersionsResponse;
use kafka_protocol::protocol::Decodable;
use yakt::api::TABLE;
use yakt::features::METADATA_VERSION;
use yakt::ids::{ApiKey, BrokerId, Stamp};
use yakt::metrics::CloseReason;
use yakt::records::{BrokerFeature, FeatureLevelRecord, Record, RegisterBrokerRecord};
use yakt::settings::Settings;

use super::apis::api;
use super::envelopes::{ALICE, V4, envelope};
use super::server::{Server, frame, leader};

/// Grows with every row of the table.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_advertised_pair_of_api_and_version_is_answered() {
    let server = Server::leading_with_feed().await;
    let mut client = server.connect().await;
    for row in TABLE {
        let api = api(row.key);
        for version in row.versions.clone() {
            let sample = (api.sample)(version).unwrap();
            let answer = client.ask(row.key, version, &sample).await;
            let answer = answer.unwrap_or_else(|| panic!("{:?} {version}: closed", row.key));
            (api.read_answer)(answer, version)
                .unwrap_or_else(|error| panic!("{:?} {version}: {error}", row.key));
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_not_advertised_closes_the_connection() {
    let server = Server::leading().await;
    let mut count = 0;
    for row in TABLE.iter().filter(|row| row.key != ApiKey::ApiVersions) {
        let below = row.versions.start().checked_sub(1);
        for version in below.into_iter().chain([row.versions.end() + 1, i16::MAX, i16::MIN]) {
            let mut client = server.connect().await;
            client.send(row.key as i16, version, 1, &[0; 64]).await;
            assert_eq!(client.receive().await, None, "{:?} {version}", row.key);
            count += 1;
        }
    }
    server.closed(CloseReason::UnsupportedVersion, count).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn api_versions_is_answered_in_every_version() {
    let server = Server::leading().await;
    let mut client = server.connect().await;
    let sample = |version| (api(ApiKey::ApiVersions).sample)(version).unwrap();
    for version in 0..=5 {
        let mut body = client.ask(ApiKey::ApiVersions, version, &sample(version)).await.unwrap();
        let answer = ApiVersionsResponse::decode(&mut body, version.min(4)).unwrap();
        assert_eq!(answer.error_code, 0);
        assert_eq!(answer.api_keys.len(), TABLE.len());
        let named = answer.api_keys.iter().all(|api| api.api_key < 20_000);
        assert!(named, "peers' keys are nobody else's business");
    }
    // Unknown versions are answered in version 0, whatever their body is; then the client tries again.
    for (version, body) in [(6, &[][..]), (99, &[1, 2, 3]), (i16::MAX, &[0xff; 40]), (-1, &[])] {
        let mut body = client.ask(ApiKey::ApiVersions, version, body).await.unwrap();
        let answer = ApiVersionsResponse::decode(&mut body, 0).unwrap();
        assert!(body.is_empty());
        let range = &answer.api_keys[0];
        assert_eq!((answer.error_code, answer.api_keys.len()), (35, 1));
        assert_eq!((range.api_key, range.min_version, range.max_version), (18, 0, 5));
        assert!(client.works().await);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn versions_that_kafka_4_removed_are_served_for_a_broker_of_3_9() {
    let name = METADATA_VERSION.to_owned();
    let level = FeatureLevelRecord { name: name.clone(), feature_level: 21 };
    let features =
        vec![BrokerFeature { name, min_supported_version: 1, max_supported_version: 21 }];
    let broker = RegisterBrokerRecord { broker_id: BrokerId(1), features, ..Default::default() };
    let mut published = leader(3000);
    for (offset, record) in (1..).zip([Record::from(level), Record::from(broker)]) {
        published.image.apply(&record, Stamp { offset, time: 0 }).unwrap();
    }
    let server = Server::with(Settings::default(), published).await;
    let mut client = server.connect().await;
    // Requests of zeros have empty lists, so the length of the response identifies its version.
    for (key, version, response_bytes) in [
        (ApiKey::CreateTopics, 0, 4),
        (ApiKey::CreateTopics, 1, 4),
        (ApiKey::DeleteTopics, 0, 4),
        (ApiKey::CreateAcls, 0, 8),
        (ApiKey::DeleteAcls, 0, 8),
        (ApiKey::RenewDelegationToken, 0, 14),
        (ApiKey::ExpireDelegationToken, 0, 14),
    ] {
        let direct = client.ask(key, version, &[0; 12]).await;
        assert_eq!(direct.map(|it| it.len()), Some(response_bytes), "{key:?} {version}");
        let request = frame(key as i16, version, 7, &[0; 12]).split_off(4);
        let forwarded =
            envelope(&mut client, request, Some(ALICE), V4).await.response_data.unwrap();
        assert_eq!(forwarded[..4], [0, 0, 0, 7], "{key:?} {version}");
        assert_eq!(forwarded.len(), 4 + response_bytes, "{key:?} {version}");
    }
    let token = client.ask(ApiKey::CreateDelegationToken, 0, &[0; 12]).await.unwrap();
    (api(ApiKey::CreateDelegationToken).read_answer)(token, 1).unwrap();
    let truncated = frame(ApiKey::CreateAcls as i16, 0, 7, &[0, 0, 0, 1]).split_off(4);
    assert_eq!(envelope(&mut client, truncated, Some(ALICE), V4).await.error_code, 35);
    assert_eq!(client.ask(ApiKey::CreateAcls, 0, &[0, 0, 0, 1]).await, None);
    server.closed(CloseReason::Malformed, 1).await;
}
