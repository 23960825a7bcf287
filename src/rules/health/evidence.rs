//! Everything from which the health of a cluster follows, as one value.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::NodeReport;
use super::broker_faults::BrokerEvidence;
use super::partition_problems::PartitionProblems;
use crate::ids::{BrokerId, DivergedBroker, Millis, ReplicaState};
use crate::image::Image;
use crate::observations::quorum_observation::QuorumObservation;
use crate::rules::moves::report::MovesReport;
use crate::rules::moves::summary::OperationKind;
use crate::rules::policy::TopicPolicy;
use crate::rules::{ReadContext, kafka_3_9};

pub(crate) struct HealthEvidence<'a> {
    pub(crate) cluster: &'a ClusterCondition<'a>,
    pub(crate) partitions: Arc<PartitionProblems>,
    pub(crate) brokers: BrokerEvidence,
    pub(crate) quorum: QuorumObservation,
    /// This node has asked its leader for the health, and has got no response.
    pub(crate) is_leader_unreachable: bool,
    /// The report of this node, and on the leader the recent ones of the others.
    pub(crate) reports: &'a [NodeReport],
    /// For how long each voter without a report has responded to this leader.
    pub(crate) unreported_ms: BTreeMap<BrokerId, Millis>,
    /// The internal topics whose creation is refused, with the explanations.
    pub(crate) refused_topics: Vec<(&'static str, String)>,
    pub(crate) failed_dir_paths: BTreeMap<BrokerId, Vec<String>>,
    pub(crate) moves: Option<(&'a MovesReport, &'a [OperationKind])>,
    pub(crate) policy: Option<&'a TopicPolicy>,
}

impl<'a> HealthEvidence<'a> {
    /// The evidence without the observations of a running node. Without a recent `scan`, it looks at the partitions.
    pub(crate) fn of(
        cluster: &'a ClusterCondition<'a>,
        scan: Option<Arc<PartitionProblems>>,
    ) -> Self {
        Self {
            cluster,
            partitions: scan.unwrap_or_else(|| {
                PartitionProblems::from_context(&cluster.view, cluster.now, None).into()
            }),
            brokers: BrokerEvidence::default(),
            quorum: QuorumObservation::default(),
            is_leader_unreachable: false,
            reports: &[],
            unreported_ms: BTreeMap::new(),
            refused_topics: Vec::new(),
            failed_dir_paths: BTreeMap::new(),
            moves: None,
            policy: None,
        }
    }
}

/// The state of one node that only this node can see.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeCondition {
    /// Its id.
    pub node_id: i32,
    /// Free bytes on the disk of its metadata log; `None`: unknown.
    pub disk_free_bytes: Option<u64>,
    /// Size of that disk; `None`: unknown.
    pub disk_size_bytes: Option<u64>,
    /// When the first of its certificates expires; 0: it has none.
    pub certificate_ends_ms: Millis,
    /// Whether it has seen a replaced Kafka controller lead.
    pub old_controller_leads: bool,
}

/// The metadata, the quorum and the nodes of a cluster.
pub struct ClusterCondition<'a> {
    /// The image, the leader and the voters.
    pub view: ReadContext<'a>,
    /// Voters and observers with their positions; only the leader has them.
    pub replicas: &'a [ReplicaState],
    /// Brokers whose metadata log has diverged.
    pub diverged_brokers: &'a [DivergedBroker],
    /// Brokers whose registration is refused, with the reason.
    pub refused_brokers: &'a [(BrokerId, String)],
    /// Which controllers have another metadata log, and what to do: a sentence without its full stop.
    pub divergence: Option<&'a str>,
    /// The known nodes.
    pub nodes: &'a [NodeCondition],
    /// The time of the leader.
    pub now: Millis,
    /// For how long this node has known that it leads.
    pub leading_ms: Millis,
}

/// Most partitions and configurations that an evaluation looks at.
pub fn max_items_evaluated(image: &Image) -> usize {
    let counts = image.counts();
    let partitions = if PartitionProblems::may_exist_in_image(image) {
        counts.partitions
    } else {
        image.reassigning().count()
    };
    let reads_topics = kafka_3_9::may_block_upgrade(image) || image.incomplete_topic_count() > 0;
    partitions + if reads_topics { counts.topics } else { 0 }
}
