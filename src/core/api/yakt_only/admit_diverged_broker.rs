//! `yakt let-go`: lets a diverged broker register, after an operator has seen which replicas it would lose.
//!
//! The request carries all replicas on the broker's disks and the list that the operator saw. If the list has changed
//! since, the request is refused.

use kafka_protocol::error::ResponseError;
use serde::{Deserialize, Serialize};

use super::YaktResponse;
use crate::base::ids::{BrokerId, Uuid};
use crate::base::refusal::Refusal;
use crate::rules::brokers::find_stray_replicas::{ReplicasOnDisk, strays};
use crate::rules::{Decision, DecisionContext, SoftStateChange};

/// All replicas on a broker's disks, and those that the operator agreed to lose.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AdmitDivergedBroker {
    /// The id of the broker.
    pub broker_id: i32,
    /// Its metadata directory.
    pub directory_id: Uuid,
    /// All replicas on its disks.
    pub holds: Vec<ReplicasOnDisk>,
    /// The replicas that the operator saw and agreed to lose; `None` if nothing was confirmed yet.
    pub agreed: Option<Vec<ReplicasOnDisk>>,
}

impl AdmitDivergedBroker {
    pub(super) fn decide(
        &self,
        ctx: &DecisionContext<'_>,
    ) -> Result<Decision<YaktResponse>, Refusal> {
        let broker = BrokerId(self.broker_id);
        let strays = strays(ctx.image, broker, &self.holds);
        let admission = match &self.agreed {
            Some(confirmed_strays) if *confirmed_strays != strays => {
                return Err(stray_list_changed_error());
            }
            Some(_) => Some(SoftStateChange::DivergedBrokerAdmitted {
                broker,
                directory_id: self.directory_id,
            }),
            None => None,
        };
        let decision = Decision::answer(YaktResponse::StrayReplicas { strays });
        Ok(admission.into_iter().fold(decision, Decision::with_live))
    }
}

/// The list of replicas has changed since the operator confirmed it.
fn stray_list_changed_error() -> Refusal {
    Refusal::new(
        ResponseError::InvalidRequest,
        "The replicas that the broker would lose have changed since they were listed. Run `yakt \
         let-go` again.",
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::test_cluster::TestCluster;

    #[test]
    fn admitting_diverged_broker_requires_confirming_its_stray_replicas() {
        let fixture =
            TestCluster::new().with_brokers(3).with_topic("a", &[&[1, 2], &[2, 3]]).clear_records();
        let id = fixture.image.topic_by_name("a").expect("the fixture has it").id();
        let on_disk = |name: &str, topic_id, partitions: &[i32]| ReplicasOnDisk {
            name: name.to_owned(),
            topic_id,
            partitions: partitions.to_vec(),
        };
        let deleted_topic = on_disk("b", Uuid::from_u128(99), &[0, 3]);
        let replicas = vec![
            on_disk("a", id, &[0, 1, 2]),
            deleted_topic.clone(),
            on_disk("a", Uuid::nil(), &[0]),
        ];
        let request = |confirmed_strays| AdmitDivergedBroker {
            broker_id: 1,
            directory_id: Uuid::from_u128(5),
            holds: replicas.clone(),
            agreed: confirmed_strays,
        };
        let decide =
            |confirmed_strays| request(confirmed_strays).decide(&fixture.decision_context(0));
        // Of topic `a`, the broker keeps the partition that has it as a replica.
        let strays =
            vec![on_disk("a", id, &[1, 2]), deleted_topic.clone(), on_disk("a", Uuid::nil(), &[0])];
        let preview = decide(None).expect("it is only shown");
        assert_eq!(
            (&preview.response, preview.soft_state_changes.as_slice()),
            (&YaktResponse::StrayReplicas { strays: strays.clone() }, &[][..])
        );
        let confirmed_decision = decide(Some(strays)).expect("agreed");
        let admission_change = SoftStateChange::DivergedBrokerAdmitted {
            broker: BrokerId(1),
            directory_id: Uuid::from_u128(5),
        };
        assert_eq!(confirmed_decision.soft_state_changes, [admission_change]);
        let refusal = decide(Some(vec![deleted_topic])).expect_err("something else was shown");
        assert_eq!(refusal, stray_list_changed_error());
    }
}
