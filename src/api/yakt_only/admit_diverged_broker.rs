//! `yakt let-go`: lets a diverged broker register, after an operator has seen which replicas it would lose.
//!
//! The request carries all replicas on the broker's disks and the list that the operator saw. If the list has changed
//! since, the request is refused.

use kafka_protocol::error::ResponseError;
use serde::{Deserialize, Serialize};

use super::YaktResponse;
use crate::ids::{BrokerId, Uuid};
use crate::refusal::Refusal;
use crate::rules::find_stray_replicas::{ReplicasOnDisk, strays};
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
        let may_be_admitted = match &self.agreed {
            Some(agreed) if *agreed != strays => return Err(changed_since()),
            Some(_) => Some(SoftStateChange::DivergedBrokerAdmitted {
                broker,
                directory_id: self.directory_id,
            }),
            None => None,
        };
        let decision = Decision::answer(YaktResponse::StrayReplicas { strays });
        Ok(may_be_admitted.into_iter().fold(decision, Decision::with_live))
    }
}

/// The list of replicas has changed since the operator confirmed it.
fn changed_since() -> Refusal {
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
    fn a_broker_comes_in_with_what_was_shown_and_nothing_else() {
        let fixture = TestCluster::new().brokers(3).topic("a", &[&[1, 2], &[2, 3]]).begin();
        let id = fixture.image.topic_by_name("a").expect("the fixture has it").id();
        let held = |name: &str, topic_id, partitions: &[i32]| ReplicasOnDisk {
            name: name.to_owned(),
            topic_id,
            partitions: partitions.to_vec(),
        };
        let gone = held("b", Uuid::from_u128(99), &[0, 3]);
        let holds = vec![held("a", id, &[0, 1, 2]), gone.clone(), held("a", Uuid::nil(), &[0])];
        let ask = |agreed| AdmitDivergedBroker {
            broker_id: 1,
            directory_id: Uuid::from_u128(5),
            holds: holds.clone(),
            agreed,
        };
        let decide = |agreed| ask(agreed).decide(&fixture.ctx(0));
        // Of topic `a`, the broker keeps the partition that has it as a replica.
        let strays = vec![held("a", id, &[1, 2]), gone.clone(), held("a", Uuid::nil(), &[0])];
        let shown = decide(None).expect("it is only shown");
        assert_eq!(
            (&shown.response, shown.soft_state_changes.as_slice()),
            (&YaktResponse::StrayReplicas { strays: strays.clone() }, &[][..])
        );
        let agreed = decide(Some(strays)).expect("agreed");
        let let_in = SoftStateChange::DivergedBrokerAdmitted {
            broker: BrokerId(1),
            directory_id: Uuid::from_u128(5),
        };
        assert_eq!(agreed.soft_state_changes, [let_in]);
        let refused = decide(Some(vec![gone])).expect_err("something else was shown");
        assert_eq!(refused, changed_since());
    }
}
