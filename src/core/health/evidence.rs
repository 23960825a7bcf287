//! Everything from which the health of a cluster follows, as one value.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::NodeReport;
use super::broker_faults::BrokerEvidence;
use super::partition_problems::PartitionProblems;
use crate::base::ids::{BrokerId, DivergedBroker, Millis, ReplicaState};
use crate::image::Image;
use crate::moves::report::MovesReport;
use crate::moves::summary::OperationKind;
use crate::observations::quorum_observation::QuorumObservation;
use crate::rules::ReadContext;
use crate::rules::brokers::kafka_3_9;
use crate::rules::policy::TopicPolicy;

pub struct HealthEvidence<'a> {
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
    /// The time of the leader.
    pub now: Millis,
    /// For how long this node has known that it leads.
    pub leading_ms: Millis,
    pub partitions: Arc<PartitionProblems>,
    pub brokers: BrokerEvidence,
    pub quorum: QuorumObservation,
    /// This node has asked its leader for the health, and has got no response.
    pub is_leader_unreachable: bool,
    /// The report of this node, and on the leader the recent ones of the others.
    pub reports: &'a [NodeReport],
    /// For how long each voter without a report has responded to this leader.
    pub unreported_ms: BTreeMap<BrokerId, Millis>,
    /// The internal topics whose creation is refused, with the explanations.
    pub refused_topics: Vec<(&'static str, String)>,
    pub failed_dir_paths: BTreeMap<BrokerId, Vec<String>>,
    pub moves: Option<(&'a MovesReport, &'a [OperationKind])>,
    pub policy: Option<&'a TopicPolicy>,
}

impl<'a> HealthEvidence<'a> {
    /// The evidence without the observations of a running node. Without a recent `scan`, it looks at the partitions.
    pub fn of(view: ReadContext<'a>, now: Millis, scan: Option<Arc<PartitionProblems>>) -> Self {
        Self {
            partitions: scan
                .unwrap_or_else(|| PartitionProblems::from_context(&view, now, None).into()),
            view,
            replicas: &[],
            diverged_brokers: &[],
            refused_brokers: &[],
            divergence: None,
            now,
            leading_ms: 0,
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
