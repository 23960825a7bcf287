//! AlterConfigs (33), v0 to v2, the older API for changing configurations: the given keys replace all keys
//! that were set before (`ControllerApis.handleLegacyAlterConfigs`,
//! `ConfigurationControlManager.legacyAlterConfigs`, 4.3.1).

use std::collections::BTreeMap;

use kafka_protocol::messages::alter_configs_request::AlterConfigsResource;
use kafka_protocol::messages::alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{AlterConfigsRequest, AlterConfigsResponse};
use kafka_protocol::protocol::StrBytes;

use super::WriteRequest;
use super::alter_configs_shared::{
    AlteredResource, alter_resources, refuse_resources, spelled_alike,
};
use crate::base::ids::{ApiKey, ConfigKind};
use crate::base::refusal::{self, Refusal};
use crate::rules::configs::Overrides;
use crate::rules::configs::alter::ConfigChanges;
use crate::rules::{Decision, DecisionContext};

impl WriteRequest for AlterConfigsRequest {
    fn decide(&self, ctx: &DecisionContext<'_>) -> Result<Decision<Self::Response>, Refusal> {
        Ok(alter_resources(ctx, &self.resources, self.validate_only)?.map(build_response))
    }

    fn refuse(&self, refusal: &Refusal) -> Self::Response {
        build_response(refuse_resources(&self.resources, refusal))
    }
}

fn build_response(rows: Vec<AlterConfigsResourceResponse>) -> AlterConfigsResponse {
    AlterConfigsResponse::default().with_responses(rows)
}

impl AlteredResource for AlterConfigsResource {
    type Row = AlterConfigsResourceResponse;
    const API: ApiKey = ApiKey::AlterConfigs;
    const LOGGERS_MAY_REPEAT: bool = false;

    spelled_alike!();

    fn requested_changes<'a>(
        &'a self,
        _kind: ConfigKind,
        existing_configs: &Overrides<'a>,
    ) -> Result<ConfigChanges<'a>, Refusal> {
        let configs = self.configs.iter();
        let named_configs: BTreeMap<&str, Option<String>> = configs
            .map(|config| (&*config.name, config.value.as_ref().map(|value| value.to_string())))
            .collect();
        let omitted_keys = existing_configs
            .keys()
            .copied()
            .filter(|key| !named_configs.contains_key(key))
            .collect();
        Ok(ConfigChanges { named: named_configs, unnamed: omitted_keys })
    }
    fn check_logger(&self, _ctx: &DecisionContext<'_>) -> Result<(), Refusal> {
        Err(refusal::invalid_request("Unexpected resource type BROKER_LOGGER."))
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::alter_configs_request::AlterableConfig;

    use super::*;
    use crate::base::ids::{BrokerId, ConfigResource};
    use crate::records::Record;
    use crate::rules::test_cluster::TestCluster;

    /// Alters one resource of a cluster in which topic `t` and broker 1 have configurations.
    #[track_caller]
    fn assert_alter_configs(
        kind: i8,
        name: &str,
        configs: &[(&str, Option<&str>)],
        code: i16,
        expected_records: &[&str],
    ) {
        let topic = ConfigResource::topic("t");
        let fixture = TestCluster::new()
            .with_brokers(1)
            .with_topic("t", &[&[1]])
            .with_config(topic.clone(), "flush.ms", "5")
            .with_config(topic, "min.insync.replicas", "2")
            .with_config(ConfigResource::broker(BrokerId(1)), "background.threads", "5");
        let text = |text: &str| StrBytes::from_string(text.to_owned());
        let config = |(key, value): &(&str, Option<&str>)| {
            AlterableConfig::default().with_name(text(key)).with_value(value.map(text))
        };
        let resource = AlterConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(text(name))
            .with_configs(configs.iter().map(config).collect());
        let request = AlterConfigsRequest::default().with_resources(vec![resource]);
        let decision = request.decide(&fixture.decision_context(2)).unwrap();
        let response = &decision.response.responses[0];
        assert_eq!(response.error_code, code, "{response:?}");
        let line = |record: &Record| match record {
            Record::Config(config) => {
                format!("{}={}", config.name, config.value.as_deref().unwrap_or("!"))
            }
            Record::ClearElr(clear_elr) => format!("clear {}", clear_elr.topic_name),
            other => panic!("{other:?}"),
        };
        assert_eq!(decision.records.iter().map(line).collect::<Vec<_>>(), expected_records);
    }

    #[test]
    fn omitted_configs_are_deleted() {
        let isr = ("min.insync.replicas", Some("2"));
        assert_alter_configs(2, "t", &[isr, ("flush.ms", Some("5"))], 0, &[]);
        assert_alter_configs(2, "t", &[isr, ("flush.ms", Some("6"))], 0, &["flush.ms=6"]);
        assert_alter_configs(2, "t", &[isr, ("flush.ms", None)], 0, &["flush.ms=!"]);
        assert_alter_configs(
            2,
            "t",
            &[isr, ("retention.ms", Some("7"))],
            0,
            &["retention.ms=7", "flush.ms=!"],
        );
        assert_alter_configs(2, "t", &[], 0, &["flush.ms=!", "min.insync.replicas=!", "clear t"]);
        assert_alter_configs(
            4,
            "1",
            &[("background.threads", Some("5"))],
            0,
            &["background.threads=5"],
        );
    }

    #[test]
    fn invalid_alterations_are_rejected() {
        // The cluster has its own min.insync.replicas, which must stay while ELRs are enabled.
        assert_alter_configs(4, "", &[("a", Some("1"))], 40, &[]);
        assert_alter_configs(2, "t", &[("no.such.key", Some("1"))], 40, &[]);
        assert_alter_configs(2, "nosuch", &[], 3, &[]);
        assert_alter_configs(4, "99", &[], 102, &[]);
        assert_alter_configs(8, "3000", &[], 42, &[]);
        assert_alter_configs(77, "t", &[], 35, &[]);
    }

    #[test]
    fn duplicate_loggers_get_duplicate_resource_error() {
        let logger =
            AlterConfigsResource::default().with_resource_type(8).with_resource_name("3000".into());
        let request = AlterConfigsRequest::default().with_resources(vec![logger.clone(), logger]);
        let response = request.decide(&TestCluster::new().decision_context(2)).unwrap().response;
        let [row] = &response.responses[..] else { panic!("{response:?}") };
        assert_eq!(row.error_message.as_deref(), Some("Duplicate resource."));
    }
}
