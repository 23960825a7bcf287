//! Encodes the response. Topics without configurations of their own all have the same list of configurations,
//! so its bytes are encoded once and inserted.

use std::any::Any;
use std::sync::Arc;

use bytes::{BufMut, BytesMut};
use kafka_protocol::messages::CreateTopicsResponse;
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::protocol::Encodable;

use super::refused_internal_topics::ClusterNeed;
use crate::api::AnyResponse;
use crate::rules::configs::created_topic_configs::{
    CONFIGS_SINCE_VERSION, TopicDefaults, put_length,
};

/// A response in which topics without a list of configurations have the default ones.
pub(super) struct SharedDefaultsResponse {
    pub(super) response: CreateTopicsResponse,
    pub(super) default_configs: Option<Arc<TopicDefaults>>,
    /// `None`: a refused internal topic is no problem of the cluster.
    pub(super) cluster_need: Option<ClusterNeed>,
}

impl SharedDefaultsResponse {
    /// The response with all lists of configurations.
    pub(super) fn into_response(self) -> CreateTopicsResponse {
        let Self { mut response, default_configs: defaults, .. } = self;
        for topic in response.topics.iter_mut() {
            if let Some(defaults) = &defaults
                && topic.configs.is_none()
            {
                topic.configs = Some(defaults.list.clone());
            }
        }
        response
    }

    fn put_topic(
        &self,
        out: &mut BytesMut,
        topic: &CreatableTopicResult,
        version: i16,
    ) -> anyhow::Result<()> {
        topic.encode(out, version)?;
        if let Some(defaults) = &self.default_configs
            && topic.configs.is_none()
        {
            // The last two bytes are the empty list of configurations and the empty tagged section.
            out.truncate(out.len() - 2);
            out.put_slice(&defaults.encoded);
            out.put_u8(0);
        }
        Ok(())
    }
}

impl AnyResponse for SharedDefaultsResponse {
    fn append_to(&self, out: &mut BytesMut, version: i16) -> anyhow::Result<()> {
        if version < CONFIGS_SINCE_VERSION {
            return self.response.encode(out, version);
        }
        out.put_i32(self.response.throttle_time_ms);
        put_length(out, self.response.topics.len());
        for topic in &self.response.topics {
            self.put_topic(out, topic, version)?;
        }
        out.put_u8(0);
        Ok(())
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        Box::new(self.into_response())
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::TopicName;
    use kafka_protocol::messages::create_topics_response::CreatableTopicConfigs;

    use super::*;
    use crate::rules::configs::ConfigLayers;

    /// The bytes must equal those of the fully encoded struct.
    #[test]
    fn response_with_shared_default_configs_encodes_to_same_bytes() {
        let topic = |name: &'static str| {
            CreatableTopicResult::default()
                .with_name(TopicName(name.into()))
                .with_error_message(None)
        };
        let custom_config = CreatableTopicConfigs::default().with_name("flush.ms".into());
        for version in 2..=7 {
            let has_configs = version >= CONFIGS_SINCE_VERSION;
            let default_configs = if has_configs { None } else { Some(Vec::new()) };
            let custom_configs = if has_configs { vec![custom_config.clone()] } else { Vec::new() };
            let topics = vec![
                topic("a").with_configs(default_configs),
                topic("b").with_configs(Some(custom_configs)),
            ];
            let response = CreateTopicsResponse::default().with_throttle_time_ms(7);
            let shared_response = SharedDefaultsResponse {
                cluster_need: None,
                response: response.with_topics(topics),
                default_configs: Some(Arc::new(TopicDefaults::of(&ConfigLayers::default()))),
            };
            let mut actual = BytesMut::new();
            let mut expected = BytesMut::new();
            shared_response.append_to(&mut actual, version).unwrap();
            let full_response = shared_response.into_response();
            assert!(
                !has_configs
                    || full_response.topics[0]
                        .configs
                        .as_ref()
                        .is_some_and(|configs| configs.len() > 30)
            );
            full_response.encode(&mut expected, version).unwrap();
            assert_eq!(actual, expected, "version {version}");
        }
    }
}
