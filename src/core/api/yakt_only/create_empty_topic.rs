//! Creates a topic without partitions, which Kafka's CreateTopics cannot do. Partitions are added one by one.

use serde::{Deserialize, Serialize};

use super::YaktResponse;
use super::change_policy::enforce_policy;
use crate::api::create_topics;
use crate::base::refusal::Refusal;
use crate::records::TopicRecord;
use crate::rules::configs::Overrides;
use crate::rules::policy::guard::NewTopicShape;
use crate::rules::{Decision, DecisionContext};

/// The request.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CreateEmptyTopic {
    /// A valid and unused topic name.
    pub name: String,
}

impl CreateEmptyTopic {
    pub(super) fn decide(
        &self,
        ctx: &DecisionContext<'_>,
    ) -> Result<Decision<YaktResponse>, Refusal> {
        create_topics::check_new_topic_name(ctx.image, &self.name)?;
        let topic_id = ctx.random.uuid();
        let record = TopicRecord { name: self.name.clone(), topic_id };
        let decision = Decision::write(vec![record.into()], YaktResponse::Topic { topic_id });
        let topic = NewTopicShape {
            name: &self.name,
            partitions: 0,
            replication_factor: None,
            defaults: (false, false),
            configs: &Overrides::new(),
        };
        Ok(enforce_policy(ctx, |guard| guard.check_creation(topic), decision))
    }
}
