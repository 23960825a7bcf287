//! IncrementalAlterConfigs (44), v0 and v1: sets and deletes single keys, and appends to or subtracts from
//! list values (`ControllerApis.handleIncrementalAlterConfigs`,
//! `ConfigurationControlManager.incrementalAlterConfigs`, 4.3.1).

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse};
use kafka_protocol::protocol::StrBytes;

use super::WriteRequest;
use super::alter_configs_shared::{
    AlteredResource, alter_resources, refuse_resources, spelled_alike,
};
use crate::base::ids::{ApiKey, ConfigKind};
use crate::base::refusal::{self, Refusal};
use crate::rules::access::authorize::{self, AclOperation, RequestAuthorizer};
use crate::rules::configs::Overrides;
use crate::rules::configs::alter::ConfigChanges;
use crate::rules::configs::config_keys::{self, ConfigType};
use crate::rules::{Decision, DecisionContext};

impl WriteRequest for IncrementalAlterConfigsRequest {
    fn decide(&self, ctx: &DecisionContext<'_>) -> Result<Decision<Self::Response>, Refusal> {
        Ok(alter_resources(ctx, &self.resources, self.validate_only)?.map(build_response))
    }

    fn refuse(&self, refusal: &Refusal) -> Self::Response {
        build_response(refuse_resources(&self.resources, refusal))
    }
}

fn build_response(rows: Vec<AlterConfigsResourceResponse>) -> IncrementalAlterConfigsResponse {
    IncrementalAlterConfigsResponse::default().with_responses(rows)
}

impl AlteredResource for AlterConfigsResource {
    type Row = AlterConfigsResourceResponse;
    const API: ApiKey = ApiKey::IncrementalAlterConfigs;
    const LOGGERS_MAY_REPEAT: bool = true;

    spelled_alike!();

    fn requested_changes<'a>(
        &'a self,
        kind: ConfigKind,
        existing_configs: &Overrides<'a>,
    ) -> Result<ConfigChanges<'a>, Refusal> {
        // If a key is given twice, only the last operation counts, as in Kafka's controller. Brokers refuse
        // such a request before they forward it.
        let last_operations: BTreeMap<&str, &AlterableConfig> =
            self.configs.iter().map(|config| (&*config.name, config)).collect();
        let mut changes = ConfigChanges::default();
        for (key, config) in last_operations {
            changes.named.insert(
                key,
                updated_config_value(kind, config, existing_configs.get(key).copied())?,
            );
        }
        Ok(changes)
    }
    /// This node has no loggers with adjustable levels (`RuntimeLoggerManager.applyChangesForResource`,
    /// 4.3.1).
    fn check_logger(&self, ctx: &DecisionContext<'_>) -> Result<(), Refusal> {
        RequestAuthorizer::of(ctx, Self::API)
            .check(AclOperation::ClusterAction, authorize::AclResource::Cluster)?;
        let node_id = ctx.settings.node_id.0;
        match self.resource_name.parse::<i32>() {
            Err(_) => {
                let name = &self.resource_name;
                let text = format!("Node id must be an integer, but it is: {name}");
                return Err(refusal::invalid_request(text));
            }
            Ok(id) if id != node_id => {
                let text = format!("Unexpected node id. Expected {node_id}, but received {id}");
                return Err(refusal::invalid_request(text));
            }
            Ok(_) => {}
        }
        match self.configs.first() {
            None => Ok(()),
            Some(config) if matches!(config.config_operation, SET | DELETE) => {
                let name = &config.name;
                Err(refusal::invalid_config(format!("Logger {name} does not exist!")))
            }
            Some(config) => Err(refusal::invalid_request(format!(
                "Operation {} is not allowed for the BROKER_LOGGER resource",
                config.config_operation
            ))),
        }
    }
}

const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

/// The new value of a key, given the current one; `None` if the key is deleted.
fn updated_config_value(
    kind: ConfigKind,
    config: &AlterableConfig,
    current_value: Option<&str>,
) -> Result<Option<String>, Refusal> {
    let operand = config.value.as_deref();
    let operation = match config.config_operation {
        SET => return Ok(operand.map(str::to_owned)),
        DELETE => return Ok(None),
        APPEND => "APPEND",
        SUBTRACT => "SUBTRACT",
        // Kafka 4.3.1 fails with an internal error here and its controller resigns; YAKt returns an error.
        unknown => {
            return Err(refusal::invalid_request(format!("Unknown config operation {unknown}.")));
        }
    };
    let name = &config.name;
    // Kafka's controller knows the types of topic and broker keys only (`KafkaConfigSchema`, 4.3.1).
    let is_typed = matches!(kind, ConfigKind::Topic | ConfigKind::Broker);
    let key = config_keys::find(config_keys::of(kind), &config.name);
    let Some(key) = key.filter(|key| is_typed && key.kind == ConfigType::List) else {
        let text = format!("Can't {operation} to key {name} because its type is not LIST.");
        return Err(refusal::invalid_config(text));
    };
    let operand = operand.ok_or_else(|| {
        refusal::invalid_request(format!("Null value not supported for {operation}: {name}"))
    })?;
    let base = current_value.or(key.default).unwrap_or_default();
    let mut elements: Vec<&str> = base.split(',').filter(|element| !element.is_empty()).collect();
    if config.config_operation == APPEND {
        let mut present_elements: BTreeSet<&str> = elements.iter().copied().collect();
        elements
            .extend(split_like_java(operand).filter(|element| present_elements.insert(element)));
    } else {
        // Each subtracted element removes one occurrence, the first that is left.
        let mut to_remove: BTreeMap<&str, usize> = BTreeMap::new();
        split_like_java(operand).for_each(|element| *to_remove.entry(element).or_default() += 1);
        elements.retain(|element| match to_remove.get_mut(element) {
            Some(remaining_count) if *remaining_count > 0 => {
                *remaining_count -= 1;
                false
            }
            _ => true,
        });
    }
    Ok(Some(elements.join(",")))
}

/// Java's `split`: trailing empty elements are dropped, but an empty string is one empty element.
fn split_like_java(text: &str) -> impl Iterator<Item = &str> {
    let trimmed_text = text.trim_end_matches(',');
    let count = if trimmed_text.is_empty() && !text.is_empty() { 0 } else { usize::MAX };
    trimmed_text.split(',').take(count)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::REQUEST_ELEMENTS_MAX;
    use crate::base::features::ELR_VERSION;
    use crate::base::ids::ConfigResource;
    use crate::records::Record;
    use crate::rules::test_cluster::TestCluster;

    /// `TYPE NAME` (`-` for the empty name), then `key=value` to set, `key+=value` to append, `key-=value` to
    /// subtract, `key!` to delete, `key` to set null, `key?` for an unknown operation.
    fn parse_resource(text: &str) -> AlterConfigsResource {
        let mut tokens = text.split(' ');
        let kind = tokens.next().unwrap_or_default().parse().unwrap();
        let name = tokens.next().unwrap_or_default().trim_start_matches('-');
        let config = |token: &str| {
            let (key, operation, value) = if let Some(key) = token.strip_suffix('!') {
                (key, DELETE, None)
            } else if let Some(key) = token.strip_suffix('?') {
                (key, 9, None)
            } else if let Some((key, value)) = token.split_once("+=") {
                (key, APPEND, Some(value))
            } else if let Some((key, value)) = token.split_once("-=") {
                (key, SUBTRACT, Some(value))
            } else {
                let (key, value) = token.split_once('=').unzip();
                (key.unwrap_or(token), SET, value)
            };
            AlterableConfig::default()
                .with_name(key.to_owned().into())
                .with_config_operation(operation)
                .with_value(value.map(|value| StrBytes::from_string(value.to_owned())))
        };
        AlterConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(name.to_owned().into())
            .with_configs(tokens.map(config).collect())
    }

    fn cluster_fixture() -> TestCluster {
        let topic = ConfigResource::topic("t");
        TestCluster::new()
            .with_brokers(1)
            .with_topic("t", &[&[1]])
            .with_config(topic.clone(), "cleanup.policy", "compact")
            .with_config(topic, "retention.ms", "5")
            .with_config(
                ConfigResource::broker(crate::base::ids::BrokerId(1)),
                "background.threads",
                "5",
            )
            .clear_records()
    }

    fn record_text(record: &Record) -> String {
        match record {
            Record::Config(config) => {
                let value = config.value.as_deref().unwrap_or("!");
                format!("{} {}={value}", config.resource_name, config.name)
            }
            Record::ClearElr(clear_elr) => format!("clear {}", clear_elr.topic_name),
            other => panic!("{other:?}"),
        }
    }

    /// Alters configurations, and checks the error code and the records.
    #[track_caller]
    fn assert_alter_resources(
        fixture: &TestCluster,
        resources: &[&str],
        codes: &[i16],
        expected_records: &[&str],
    ) {
        let resources: Vec<_> = resources.iter().map(|text| parse_resource(text)).collect();
        let request = IncrementalAlterConfigsRequest::default().with_resources(resources);
        let decision = request.decide(&fixture.decision_context(1)).unwrap();
        let responses = &decision.response.responses;
        let actual: Vec<i16> = responses.iter().map(|result| result.error_code).collect();
        assert_eq!(actual, codes, "{responses:?}");
        assert_eq!(decision.records.iter().map(record_text).collect::<Vec<_>>(), expected_records);
        let validate_only_decision =
            request.with_validate_only(true).decide(&fixture.decision_context(1)).unwrap();
        assert!(
            validate_only_decision.records.is_empty()
                && validate_only_decision.response == decision.response
        );
    }

    #[track_caller]
    fn assert_alter_resource(resource: &str, code: i16, expected_records: &[&str]) {
        assert_alter_resources(&cluster_fixture(), &[resource], &[code], expected_records);
    }

    #[test]
    fn each_operation_type_changes_config_value() {
        assert_alter_resource(
            "2 t flush.ms=7 retention.ms!",
            0,
            &["t flush.ms=7", "t retention.ms=!"],
        );
        assert_alter_resource(
            "2 t cleanup.policy+=delete",
            0,
            &["t cleanup.policy=compact,delete"],
        );
        assert_alter_resource("2 t cleanup.policy-=compact", 0, &["t cleanup.policy="]);
        let broker = ConfigResource::broker(crate::base::ids::BrokerId(1));
        let with_duplicates = cluster_fixture()
            .with_config(broker, "log.cleanup.policy", "a,b,a,c,a")
            .clear_records();
        let subtract = "4 1 log.cleanup.policy-=a,a,x,c";
        let append = "4 1 log.cleanup.policy+=d,a,d";
        assert_alter_resources(&with_duplicates, &[subtract], &[0], &["1 log.cleanup.policy=b,a"]);
        assert_alter_resources(
            &with_duplicates,
            &[append],
            &[0],
            &["1 log.cleanup.policy=a,b,a,c,a,d"],
        );
        assert_alter_resource(
            "2 t leader.replication.throttled.replicas+=0:1,1:1",
            0,
            &["t leader.replication.throttled.replicas=0:1,1:1"],
        );
        assert_alter_resource("2 t flush.ms=1 flush.ms=2", 0, &["t flush.ms=2"]);
        assert_alter_resource("2 t retention.ms", 0, &["t retention.ms=!"]);
        assert_alter_resource(
            "4 1 log.cleanup.policy+=compact",
            0,
            &["1 log.cleanup.policy=delete,compact"],
        );
        assert_alter_resource("2 t retention.ms+=5", 40, &[]);
        assert_alter_resource("2 t no.such.key+=5", 40, &[]);
        assert_alter_resource("2 t retention.ms?", 42, &[]);
        // Unchanged values are not written, except for brokers.
        assert_alter_resource("2 t retention.ms=5 flush.ms! cleanup.policy+=compact", 0, &[]);
        assert_alter_resource("4 1 background.threads=5", 0, &["1 background.threads=5"]);
        assert_alter_resource("4 1 num.io.threads!", 0, &["1 num.io.threads=!"]);
    }

    #[test]
    fn only_the_last_operation_on_a_key_counts() {
        assert_alter_resource("2 t flush.ms+=1 flush.ms=2", 0, &["t flush.ms=2"]);
        assert_alter_resource("2 t flush.ms=2 flush.ms+=1", 40, &[]);
    }

    #[test]
    fn resource_types_and_names_are_validated() {
        assert_alter_resource("2 nosuch retention.ms=5", 3, &[]);
        assert_alter_resource("2 a/b retention.ms=5", 17, &[]);
        assert_alter_resource("2 - retention.ms=5", 42, &[]);
        assert_alter_resource("2 t no.such.key=5", 40, &[]);
        assert_alter_resource("4 - what.ever=5", 0, &[" what.ever=5"]);
        assert_alter_resource("4 99 what.ever=5", 102, &[]);
        assert_alter_resource("4 3000 what.ever=5", 0, &["3000 what.ever=5"]);
        assert_alter_resource("4 one what.ever=5", 42, &[]);
        assert_alter_resource("16 sub interval.ms=100", 0, &["sub interval.ms=100"]);
        assert_alter_resource("16 sub interval.ms=99", 42, &[]);
        assert_alter_resource(
            "32 group consumer.session.timeout.ms=50000",
            0,
            &["group consumer.session.timeout.ms=50000"],
        );
        assert_alter_resource("32 group consumer.session.timeout.ms=1", 40, &[]);
        assert_alter_resource("77 t retention.ms=5", 35, &[]);
        assert_alter_resource("0 t retention.ms=5", 35, &[]);
        assert_alter_resource("8 3000 root=INFO", 40, &[]);
        assert_alter_resource("8 3000 root+=INFO", 42, &[]);
        assert_alter_resource("8 1 root=INFO", 42, &[]);
    }

    #[test]
    fn too_many_resources_are_rejected_up_front() {
        let groups = vec![parse_resource("32 g"); REQUEST_ELEMENTS_MAX + 1];
        let request = IncrementalAlterConfigsRequest::default().with_resources(groups);
        let refusal = request
            .decide(&cluster_fixture().decision_context(1))
            .expect_err("it would write nothing");
        assert_eq!(refusal.code(), 44);
    }

    #[test]
    fn a_removed_config_key_does_not_block_other_changes() {
        let topic = ConfigResource::topic("t");
        let fixture =
            cluster_fixture().with_config(topic, "message.format.version", "2.8").clear_records();
        assert_alter_resources(&fixture, &["2 t flush.ms=7"], &[0], &["t flush.ms=7"]);
        assert_alter_resources(&fixture, &["2 t message.format.version=3.0"], &[40], &[]);
    }

    #[test]
    fn invalid_resource_does_not_block_others() {
        let texts = ["2 t flush.ms=x", "8 1 a=b", "4 - a=1", "77 x", "16 s interval.ms=1", "16 s"];
        assert_alter_resources(&cluster_fixture(), &texts, &[35, 42, 40, 0, 42], &[" a=1"]);
    }

    #[test]
    fn min_isr_changes_are_restricted_with_elr() {
        assert_alter_resource(
            "2 t min.insync.replicas=2",
            0,
            &["t min.insync.replicas=2", "clear t"],
        );
        assert_alter_resource(
            "4 - min.insync.replicas=2",
            0,
            &[" min.insync.replicas=2", "clear "],
        );
        assert_alter_resource("4 - min.insync.replicas!", 40, &[]);
        assert_alter_resource("4 1 min.insync.replicas=2", 40, &[]);
        let without_elr = cluster_fixture().with_feature(ELR_VERSION, 0);
        assert_alter_resources(
            &without_elr,
            &["4 1 min.insync.replicas=2"],
            &[0],
            &["1 min.insync.replicas=2"],
        );
        assert_alter_resources(
            &without_elr,
            &["4 - min.insync.replicas!"],
            &[0],
            &[" min.insync.replicas=!"],
        );
    }

    #[test]
    fn cordoning_requires_forwarded_request() {
        let broker = ConfigResource::broker(crate::base::ids::BrokerId(1));
        let mut fixture =
            cluster_fixture().with_config(broker, "cordoned.log.dirs", "/a,/b").clear_records();
        let check = |fixture: &TestCluster, text: &str, code: i16| {
            let request = IncrementalAlterConfigsRequest::default();
            let request = request.with_resources(vec![parse_resource(text)]);
            let decision = request.decide(&fixture.decision_context(1)).unwrap();
            assert_eq!(decision.response.responses[0].error_code, code, "{text}");
        };
        check(&fixture, "4 1 cordoned.log.dirs=/b", 0);
        check(&fixture, "4 1 cordoned.log.dirs=", 0);
        check(&fixture, "4 1 cordoned.log.dirs!", 0);
        check(&fixture, "4 1 cordoned.log.dirs=/b,/c", 40);
        fixture.caller.forwarded = true;
        check(&fixture, "4 1 cordoned.log.dirs=/b,/c", 0);
        check(&TestCluster::at_version(29).with_brokers(1), "4 1 cordoned.log.dirs=", 40);
    }

    #[test]
    fn oversized_names_and_values_are_rejected() {
        let oversized_text = "x".repeat(32_768);
        assert_alter_resource(&format!("4 - a={oversized_text}"), 40, &[]);
        assert_alter_resource(&format!("4 - {oversized_text}=a"), 40, &[]);
        assert_alter_resource(
            &format!("32 {oversized_text} share.isolation.level=read_committed"),
            40,
            &[],
        );
        assert_alter_resource(&format!("4 - a={}", "é".repeat(20_000)), 40, &[]);
        let max_length_text = "x".repeat(32_767);
        assert_alter_resource(
            &format!("4 - a={max_length_text}"),
            0,
            &[&format!(" a={max_length_text}")],
        );
    }
}
