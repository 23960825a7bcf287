//! ApiVersions (18): the supported APIs of this listener, from [`TABLE`], and the supported features.
//!
//! Version 3 omits features that may be off (level 0), because its clients cannot read a minimum level of 0
//! (KAFKA-17492). An unknown newer version is answered in version 0, so that the client can read the
//! supported versions (`ApiVersionsRequest.getErrorResponse`, 4.4.0).

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::ApiVersionsRequest;
use kafka_protocol::messages::api_versions_response::{
    ApiVersion, ApiVersionsResponse, FinalizedFeatureKey, SupportedFeatureKey,
};

use crate::api::{ReadRequest, RemovedVersion, SupportedApi, TABLE, find};
use crate::base::features::{FEATURES, KRAFT_VERSION};
use crate::base::ids::ApiKey;
use crate::image::Image;
use crate::rules::ReadContext;

/// From this version on, the minimum level of a feature may be 0.
const ZERO_LEVELS_SINCE: i16 = 4;
/// The first version in which the client names its software.
const SOFTWARE_SINCE: i16 = 3;

impl ReadRequest for ApiVersionsRequest {
    fn answer(&self, view: &ReadContext<'_>) -> ApiVersionsResponse {
        let software = [&self.client_software_name, &self.client_software_version];
        if view.version >= SOFTWARE_SINCE && !software.iter().all(|text| is_software_name(text)) {
            return error_response(ResponseError::InvalidRequest);
        }
        // A client names both the cluster and the node that it expects, or neither (KIP-1242,
        // `ApiVersionsRequest.isValid`, 4.4.0). Only a broker compares them with its own. Clients
        // often reach YAKt through a host name that stands for all its nodes.
        if self.cluster_id.is_some() != (self.node_id != -1) {
            return error_response(ResponseError::InvalidRequest);
        }
        let supported_features = FEATURES
            .iter()
            .filter(|feature| feature.min > 0 || view.version >= ZERO_LEVELS_SINCE)
            .map(|feature| {
                SupportedFeatureKey::default()
                    .with_name(feature.name.into())
                    .with_min_version(feature.min)
                    .with_max_version(feature.max)
            });
        let serves_removed = RemovedVersion::serves_removed_versions(view.image);
        let apis = TABLE.iter().map(|row| match RemovedVersion::find(row.key, 0) {
            Some(_) if serves_removed => advertised_versions(row).with_min_version(0),
            _ => advertised_versions(row),
        });
        ApiVersionsResponse::default()
            .with_api_keys(apis.collect())
            .with_supported_features(supported_features.collect())
            .with_finalized_features(finalized_features(view.image))
            .with_finalized_features_epoch(view.image.features().epoch().unwrap_or(-1))
    }
}

/// The response to an unsupported version.
pub fn unsupported_api_versions() -> ApiVersionsResponse {
    let own_api = find(ApiKey::ApiVersions as i16).map(advertised_versions);
    error_response(ResponseError::UnsupportedVersion).with_api_keys(own_api.into_iter().collect())
}

fn error_response(code: ResponseError) -> ApiVersionsResponse {
    ApiVersionsResponse::default().with_error_code(code.code())
}

fn advertised_versions(row: &SupportedApi) -> ApiVersion {
    ApiVersion::default()
        .with_api_key(row.key as i16)
        .with_min_version(*row.versions.start())
        .with_max_version(*row.versions.end())
}

/// The finalized levels, without features at level 0. None before the first metadata.version is committed, as
/// in Kafka from 4.4 on.
fn finalized_features(image: &Image) -> Vec<FinalizedFeatureKey> {
    let features = image.features();
    let levels = features.iter().map(|(name, level, _)| (name.to_owned(), level));
    let kraft = (KRAFT_VERSION.to_owned(), features.kraft_version());
    let is_initialized = features.metadata_version().is_some();
    let enabled_features = levels.chain([kraft]).filter(|(_, level)| is_initialized && *level > 0);
    enabled_features
        .map(|(name, level)| {
            FinalizedFeatureKey::default()
                .with_name(name.into())
                .with_max_version_level(level)
                .with_min_version_level(level)
        })
        .collect()
}

/// `[a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])?`
fn is_software_name(text: &str) -> bool {
    let alphanumeric = |byte: Option<&u8>| byte.is_some_and(u8::is_ascii_alphanumeric);
    let bytes = text.as_bytes();
    let is_inner_byte = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.');
    alphanumeric(bytes.first()) && alphanumeric(bytes.last()) && bytes.iter().all(is_inner_byte)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::testing::{ReadFixture, respond_with_empty_image};
    use crate::base::features::METADATA_VERSION;
    use crate::base::ids::Stamp;
    use crate::records::{FeatureLevelRecord, Record};

    fn api_versions_request(name: &'static str, version: &'static str) -> ApiVersionsRequest {
        ApiVersionsRequest::default()
            .with_client_software_name(name.into())
            .with_client_software_version(version.into())
    }

    fn supported_features(response: &ApiVersionsResponse) -> Vec<(&str, i16, i16)> {
        let row = |feature: &SupportedFeatureKey| (feature.min_version, feature.max_version);
        let features = response.supported_features.iter();
        features.map(|feature| (feature.name.as_str(), row(feature).0, row(feature).1)).collect()
    }

    #[test]
    fn response_lists_all_supported_apis_sorted_by_key() {
        for version in 0..=4 {
            let response = respond_with_empty_image(&api_versions_request("a", "1"), version);
            assert_eq!(response.error_code, 0);
            let keys: Vec<_> = response.api_keys.iter().map(|api| api.api_key).collect();
            assert!(keys.iter().is_sorted(), "{keys:?}");
            let rows: Vec<_> = TABLE.iter().map(|row| row.key as i16).collect();
            assert_eq!(keys, rows);
        }
    }

    #[test]
    fn old_versions_omit_features_with_min_level_zero() {
        assert_eq!(
            supported_features(&respond_with_empty_image(&api_versions_request("a", "1"), 3)),
            [(METADATA_VERSION, 7, 33)]
        );
        let response = respond_with_empty_image(&api_versions_request("a", "1"), 4);
        assert_eq!(supported_features(&response).len(), 7);
        assert!(supported_features(&response).contains(&("transaction.version", 0, 2)));
        assert!(
            supported_features(&respond_with_empty_image(&api_versions_request("a", "1"), 2))
                .is_empty()
        );
    }

    #[test]
    fn finalized_features_come_from_the_image() {
        let levels = |response: &ApiVersionsResponse| {
            let features = response.finalized_features.iter();
            let rows =
                features.map(|feature| (feature.name.to_string(), feature.max_version_level));
            (response.finalized_features_epoch, rows.collect::<Vec<_>>())
        };
        let initial_response = respond_with_empty_image(&api_versions_request("a", "1"), 4);
        assert_eq!(levels(&initial_response), (-1, vec![]));
        let mut fixture = ReadFixture::default();
        for (offset, (name, feature_level)) in
            [(METADATA_VERSION, 30), ("group.version", 1)].into_iter().enumerate()
        {
            let record = FeatureLevelRecord { name: name.to_owned(), feature_level };
            let stamp = Stamp { offset: offset as i64, time: 0 };
            fixture.image.apply(&Record::FeatureLevel(record), stamp).unwrap();
        }
        let (_, rows) = levels(&fixture.respond(&api_versions_request("a", "1"), 4));
        assert_eq!(rows, [("group.version".to_owned(), 1), (METADATA_VERSION.to_owned(), 30)]);
    }

    #[test]
    fn software_name_is_validated_since_version_3() {
        let code = |name, software_version, version| {
            respond_with_empty_image(&api_versions_request(name, software_version), version)
                .error_code
        };
        assert_eq!(code("apache-kafka-java", "4.3.1", 3), 0);
        assert_eq!(code("k", "1", 4), 0);
        for (name, version) in [("", "1"), ("k", ""), ("-k", "1"), ("k.", "1"), ("k k", "1")] {
            assert_eq!(code(name, version, 4), ResponseError::InvalidRequest.code(), "{name}");
            assert_eq!(respond_with_empty_image(&ApiVersionsRequest::default(), 2).error_code, 0);
        }
    }

    #[test]
    fn unsupported_version_response_lists_supported_range() {
        let response = unsupported_api_versions();
        assert_eq!(response.error_code, 35);
        let expected =
            ApiVersion::default().with_api_key(18).with_min_version(0).with_max_version(5);
        assert_eq!(response.api_keys, [expected]);
    }

    #[test]
    fn version_5_needs_both_ids_or_neither() {
        let error_code = |ids: &[u8]| {
            let body = [b"\x02k\x024", ids, &[0]].concat();
            let request: ApiVersionsRequest = crate::api::decode(body.into(), 5).unwrap();
            respond_with_empty_image(&request, 5).error_code
        };
        assert_eq!(error_code(b"\0\xff\xff\xff\xff"), 0);
        assert_eq!(error_code(b"\x03id\0\0\0\x07"), 0);
        assert_eq!(error_code(b"\x03id\xff\xff\xff\xff"), 42);
        assert_eq!(error_code(b"\0\0\0\0\x07"), 42);
    }
}
