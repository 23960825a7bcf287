//! Explains the refused creation of an internal topic. The broker that sent it only tries again, and its clients wait.

use std::any::Any;

use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;

use super::response_encoding::SharedDefaultsResponse;
use crate::api::AnyResponse;
use crate::api::internal_topics::InternalTopic;
use crate::text_escaping::escape_line;

/// The internal topics that this response to CreateTopics refuses, each with the effect, the cause and the remedy. `principal`
/// has sent the request.
pub(crate) fn refused_internal_topics(
    response: &dyn AnyResponse,
    principal: &str,
) -> Vec<(&'static str, String)> {
    let response: &dyn Any = response;
    let response = response.downcast_ref::<SharedDefaultsResponse>();
    let results = response.into_iter().flat_map(|response| &response.response.topics);
    results.filter_map(|result| explain_refusal(result, principal)).collect()
}

fn explain_refusal(
    result: &CreatableTopicResult,
    principal: &str,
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
        ResponseError::InvalidReplicationFactor => format!(
            " Start more brokers, or lower {key} in the files of all brokers, and of the controllers that have this key, and \
             restart them."
        ),
        ResponseError::TopicAuthorizationFailed => {
            format!(" If {principal} is the user of a broker, allow it Create on the cluster.")
        }
        _ => String::new(),
    };
    let text = format!("{users} cannot work without {}: {reason}.{remedy}", topic.name());
    Some((topic.name(), escape_line(&text).into_owned()))
}
