//! The listener serves exactly the API versions that it advertises.

use kafka_protocol::messages::ApiVersionsResponse;
use kafka_protocol::protocol::Decodable;
use yakt_core::api::TABLE;
use yakt_core::base::features::METADATA_VERSION;
use yakt_core::base::ids::{ApiKey, BrokerId, Stamp};
use yakt_core::base::metrics::CloseReason;
use yakt_core::records::{BrokerFeature, FeatureLevelRecord, Record, RegisterBrokerRecord};
use yakt_core::settings::Settings;

use super::apis::api;
use super::envelopes::{ALICE, V4, send_envelope};
use super::server::{Server, request_frame, state_with_leader};

/// Grows with every row of the table.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_advertised_version_gets_a_response() {
    let server = Server::start_with_fetch_server().await;
    let mut client = server.connect().await;
    for row in TABLE {
        let api = api(row.key);
        for version in row.versions.clone() {
            let sample = (api.sample_request)(version).unwrap();
            let response = client.send_and_receive(row.key, version, &sample).await;
            let response = response.unwrap_or_else(|| panic!("{:?} {version}: closed", row.key));
            (api.read_response)(response, version)
                .unwrap_or_else(|error| panic!("{:?} {version}: {error}", row.key));
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unadvertised_version_closes_connection() {
    let server = Server::start_leader().await;
    let mut count = 0;
    for row in TABLE.iter().filter(|row| row.key != ApiKey::ApiVersions) {
        let lower_version = row.versions.start().checked_sub(1);
        for version in lower_version.into_iter().chain([row.versions.end() + 1, i16::MAX, i16::MIN])
        {
            let mut client = server.connect().await;
            client.send_request(row.key as i16, version, 1, &[0; 64]).await;
            assert_eq!(client.receive_frame().await, None, "{:?} {version}", row.key);
            count += 1;
        }
    }
    server.wait_for_closed_connections(CloseReason::UnsupportedVersion, count).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn api_versions_responds_in_every_version() {
    let server = Server::start_leader().await;
    let mut client = server.connect().await;
    let sample = |version| (api(ApiKey::ApiVersions).sample_request)(version).unwrap();
    for version in 0..=5 {
        let mut body =
            client.send_and_receive(ApiKey::ApiVersions, version, &sample(version)).await.unwrap();
        let response = ApiVersionsResponse::decode(&mut body, version.min(4)).unwrap();
        assert_eq!(response.error_code, 0);
        assert_eq!(response.api_keys.len(), TABLE.len());
        let only_kafka_keys = response.api_keys.iter().all(|api| api.api_key < 20_000);
        assert!(only_kafka_keys, "peers' keys are nobody else's business");
    }
    // Unknown versions are answered in version 0, whatever their body is; then the client tries again.
    for (version, body) in [(6, &[][..]), (99, &[1, 2, 3]), (i16::MAX, &[0xff; 40]), (-1, &[])] {
        let mut body = client.send_and_receive(ApiKey::ApiVersions, version, body).await.unwrap();
        let response = ApiVersionsResponse::decode(&mut body, 0).unwrap();
        assert!(body.is_empty());
        let range = &response.api_keys[0];
        assert_eq!((response.error_code, response.api_keys.len()), (35, 1));
        assert_eq!((range.api_key, range.min_version, range.max_version), (18, 0, 5));
        assert!(client.is_responsive().await);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_versions_are_served_for_3_9_brokers() {
    let name = METADATA_VERSION.to_owned();
    let level = FeatureLevelRecord { name: name.clone(), feature_level: 21 };
    let features =
        vec![BrokerFeature { name, min_supported_version: 1, max_supported_version: 21 }];
    let broker = RegisterBrokerRecord { broker_id: BrokerId(1), features, ..Default::default() };
    let mut published_state = state_with_leader(3000);
    for (offset, record) in (1..).zip([Record::from(level), Record::from(broker)]) {
        published_state.image.apply(&record, Stamp { offset, time: 0 }).unwrap();
    }
    let server = Server::with_state(Settings::default(), published_state).await;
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
        let direct = client.send_and_receive(key, version, &[0; 12]).await;
        assert_eq!(direct.map(|body| body.len()), Some(response_bytes), "{key:?} {version}");
        let request = request_frame(key as i16, version, 7, &[0; 12]).split_off(4);
        let forwarded_response =
            send_envelope(&mut client, request, Some(ALICE), V4).await.response_data.unwrap();
        assert_eq!(forwarded_response[..4], [0, 0, 0, 7], "{key:?} {version}");
        assert_eq!(forwarded_response.len(), 4 + response_bytes, "{key:?} {version}");
    }
    let token = client.send_and_receive(ApiKey::CreateDelegationToken, 0, &[0; 12]).await.unwrap();
    (api(ApiKey::CreateDelegationToken).read_response)(token, 1).unwrap();
    let truncated_request =
        request_frame(ApiKey::CreateAcls as i16, 0, 7, &[0, 0, 0, 1]).split_off(4);
    assert_eq!(send_envelope(&mut client, truncated_request, Some(ALICE), V4).await.error_code, 35);
    assert_eq!(client.send_and_receive(ApiKey::CreateAcls, 0, &[0, 0, 0, 1]).await, None);
    server.wait_for_closed_connections(CloseReason::Malformed, 1).await;
}
