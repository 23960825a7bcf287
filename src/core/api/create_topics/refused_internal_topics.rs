//! Explains the refused creation of an internal topic. The broker that sent it only tries again, and its clients wait.

use std::any::Any;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::CreateTopicsRequest;
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;

use super::response_encoding::SharedDefaultsResponse;
use crate::api::AnyResponse;
use crate::api::internal_topics::InternalTopic;
use crate::base::ids::{ApiKey, BrokerId};
use crate::base::text::escaping::escape_line;
use crate::rules::access::authorize::RequestAuthorizer;
use crate::rules::topics::new_partitions::has_uncordoned_dirs;
use crate::rules::{CallerKind, ReadContext};

/// What explains the refusal of an internal topic, apart from the response.
pub(super) struct ClusterNeed {
    /// The lowest id of a broker whose log directories are all cordoned.
    cordoned_broker: Option<BrokerId>,
}

impl ClusterNeed {
    /// `None`: the cluster does not depend on this request.
    pub(super) fn of(request: &CreateTopicsRequest, view: &ReadContext<'_>) -> Option<Self> {
        is_needed_by_cluster(request, view).then(|| Self {
            cordoned_broker: view
                .image
                .brokers()
                .find(|it| !has_uncordoned_dirs(it))
                .map(|it| it.id),
        })
    }
}

/// Whether a broker creates an internal topic for itself. The refusal of a client's request says nothing about
/// the cluster, because the client has chosen its contents.
fn is_needed_by_cluster(request: &CreateTopicsRequest, view: &ReadContext<'_>) -> bool {
    !request.validate_only
        && !view.caller.forwarded
        && matches!(view.caller.kind(), CallerKind::KafkaClient(_))
        && request.topics.iter().any(|topic| InternalTopic::from_name(&topic.name).is_some())
        && RequestAuthorizer::of(view, ApiKey::CreateTopics).may_act_as_broker()
}

/// The needed internal topics that this response to CreateTopics refuses, each with the effect, the cause and the remedy.
/// `broker_principal` returns the sender of the request, if it has acted as a broker.
pub fn refused_internal_topics<'a>(
    response: &dyn AnyResponse,
    broker_principal: impl FnOnce() -> Option<&'a str>,
) -> Vec<(&'static str, String)> {
    let response: &dyn Any = response;
    let response = response.downcast_ref::<SharedDefaultsResponse>();
    let Some(SharedDefaultsResponse { response, cluster_need: Some(need), .. }) = response else {
        return Vec::new();
    };
    let principal = broker_principal();
    response.topics.iter().filter_map(|it| explain_refusal(it, need, principal)).collect()
}

fn explain_refusal(
    result: &CreatableTopicResult,
    need: &ClusterNeed,
    broker_principal: Option<&str>,
) -> Option<(&'static str, String)> {
    let error = ResponseError::try_from_code(result.error_code)?;
    let topic = InternalTopic::from_name(&result.name)?;
    let (users, key) = match topic {
        InternalTopic::Groups => ("Consumer groups", "offsets.topic.replication.factor"),
        InternalTopic::Transactions => ("Transactions", "transaction.state.log.replication.factor"),
        InternalTopic::ShareGroups => {
            ("Share groups", "share.coordinator.state.topic.replication.factor")
        }
    };
    let reason = result.error_message.as_deref().unwrap_or_default().trim_end_matches('.');
    let remedy = match error {
        ResponseError::TopicAlreadyExists => return None,
        ResponseError::InvalidReplicationFactor => match need.cordoned_broker {
            Some(BrokerId(id)) => format!(
                " All log directories of broker {id} are cordoned: remove one from its \
                 cordoned.log.dirs, or start more brokers."
            ),
            None => format!(
                " Start more brokers, or lower {key} in the files of all brokers and \
                 restart them. Check each stop with yakt can-stop."
            ),
        },
        ResponseError::TopicAuthorizationFailed => {
            format!(
                " {} is the user of a broker: allow it Create on the cluster.",
                broker_principal?
            )
        }
        _ => String::new(),
    };
    let text = format!("{users} cannot work without {}: {reason}.{remedy}", topic.name());
    Some((topic.name(), escape_line(&text).into_owned()))
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::TopicName;
    use kafka_protocol::messages::create_topics_request::CreatableTopic;

    use super::*;
    use crate::api::WriteRequest;
    use crate::records::BrokerRegistrationChangeRecord;
    use crate::rules::test_cluster::TestCluster;

    fn offsets_topic_request(replication_factor: i16) -> CreateTopicsRequest {
        let topic = CreatableTopic::default()
            .with_name(TopicName("__consumer_offsets".into()))
            .with_num_partitions(1)
            .with_replication_factor(replication_factor);
        CreateTopicsRequest::default().with_topics(vec![topic])
    }

    #[test]
    fn remedy_names_a_cordoned_broker() {
        let mut cluster = TestCluster::new().with_brokers(1);
        cluster.caller.forwarded = false;
        let explain = |cluster: &TestCluster, replication_factor| {
            let request = offsets_topic_request(replication_factor);
            let response = request.decide_untyped(&cluster.decision_context(7)).unwrap().response;
            refused_internal_topics(&*response, || None).remove(0).1
        };
        let text = explain(&cluster, 3);
        assert!(text.contains("or lower offsets.topic.replication.factor"), "{text}");
        let broker = cluster.image.broker(BrokerId(1)).unwrap().clone();
        cluster.write_records([BrokerRegistrationChangeRecord {
            broker_id: broker.id,
            broker_epoch: broker.epoch,
            cordoned_log_dirs: Some(broker.log_dirs.clone()),
            ..BrokerRegistrationChangeRecord::default()
        }]);
        let text = explain(&cluster, 1);
        let remedy = "All log directories of broker 1 are cordoned: remove one from its \
                      cordoned.log.dirs, or start more brokers.";
        assert!(text.ends_with(remedy) && !text.contains("lower"), "{text}");
    }

    #[test]
    fn only_the_own_request_of_a_broker_is_reported() {
        let mut cluster = TestCluster::new().with_brokers(1);
        cluster.settings.authorizer_is_set = true;
        cluster.settings.super_users.insert("User:broker".to_owned());
        for (principal, is_forwarded, validate_only, count) in [
            ("User:broker", false, false, 1),
            ("User:broker", false, true, 0),
            ("User:broker", true, false, 0),
            ("User:guest", false, false, 0),
        ] {
            (cluster.caller.principal, cluster.caller.forwarded) = (principal.into(), is_forwarded);
            let request = offsets_topic_request(3).with_validate_only(validate_only);
            let response = request.decide_untyped(&cluster.decision_context(7)).unwrap().response;
            let topics = refused_internal_topics(&*response, || Some(principal));
            assert_eq!(topics.len(), count, "{principal} {is_forwarded} {validate_only}");
        }
    }
}
