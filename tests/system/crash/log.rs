//! Reads the committed log as an observer, and checks that a committed offset never changes under any leader.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{BrokerId, FetchRequest, TopicName};
use testkit::client::{Client, check_error_code};
use testkit::cluster::quorum_state;
use yakt_core::base::ids::{METADATA_TOPIC, METADATA_TOPIC_ID};
use yakt_core::records::batch::{Batch, CutTail};

/// Most bytes of one answer.
const BYTES_MAX: i32 = 1 << 20;
/// So many batches at the end of what is known are read again, and compared.
const REREAD_BATCHES: usize = 300;
/// NOT_LEADER_OR_FOLLOWER, FENCED_LEADER_EPOCH, UNKNOWN_LEADER_EPOCH: there was an election.
const LEADER_CHANGE_ERRORS: [i16; 3] = [6, 74, 75];
/// Fetches until an election is over.
const ATTEMPTS_MAX: usize = 400;
const RETRY_DELAY: Duration = Duration::from_millis(10);

#[derive(Clone, Copy, PartialEq)]
struct BatchSummary {
    next_offset: i64,
    epoch: i32,
    crc: u32,
}

/// What was read so far.
#[derive(Default)]
pub(crate) struct Log {
    /// By base offset.
    batches: BTreeMap<i64, BatchSummary>,
    /// Who led each term.
    leaders_by_term: BTreeMap<i32, i32>,
    /// Every leader of this term has ended: another election must have another term.
    ended_term: Option<i32>,
    pub(crate) compared_batch_count: u64,
}

impl Log {
    /// No node is running.
    pub(crate) fn mark_all_stopped(&mut self) {
        self.ended_term = self.leaders_by_term.keys().next_back().copied();
    }

    /// Reads on from the leader at this address, beginning a little before the end of what is known.
    /// Returns the invariant violations.
    pub(crate) async fn follow_leader(&mut self, address: &str) -> Result<Vec<String>> {
        let mut findings = Vec::new();
        let mut client = Client::connect(address).await?;
        let resume_from = self.batches.values().rev().nth(REREAD_BATCHES).copied();
        let (mut next_offset, mut epoch) =
            resume_from.map_or((0, 0), |summary| (summary.next_offset, summary.epoch));
        loop {
            let partition = self
                .fetch_partition(&mut client, address, (next_offset, epoch), &mut findings)
                .await?;
            let diverging_epoch = &partition.diverging_epoch;
            if diverging_epoch.end_offset >= 0 {
                findings.push(format!(
                    "offset {next_offset} of term {epoch} was committed; now term {} ends at {}",
                    diverging_epoch.epoch, diverging_epoch.end_offset
                ));
                return Ok(findings);
            }
            if partition.snapshot_id.end_offset >= 0 {
                (next_offset, epoch) =
                    (partition.snapshot_id.end_offset, partition.snapshot_id.epoch);
                continue;
            }
            let records = partition.records.unwrap_or_default();
            let batches = Batch::split(records, CutTail::Ignore)?;
            let Some(last_batch) = batches.last() else {
                return Ok(findings);
            };
            (next_offset, epoch) = (last_batch.next_offset(), last_batch.epoch());
            batches.iter().for_each(|batch| self.record_batch(batch, &mut findings));
        }
    }

    fn record_batch(&mut self, batch: &Batch, findings: &mut Vec<String>) {
        let base = batch.base_offset();
        let current_summary = BatchSummary {
            next_offset: batch.next_offset(),
            epoch: batch.epoch(),
            crc: crc32c::crc32c(&batch.0),
        };
        match self.batches.insert(base, current_summary) {
            None => {}
            Some(previous_summary) if previous_summary == current_summary => {
                self.compared_batch_count += 1
            }
            Some(previous_summary) => findings.push(format!(
                "another batch at offset {base}: once of term {}, now of term {}",
                previous_summary.epoch, current_summary.epoch
            )),
        }
    }

    async fn fetch_partition(
        &mut self,
        client: &mut Client,
        address: &str,
        (offset, last_epoch): (i64, i32),
        findings: &mut Vec<String>,
    ) -> Result<PartitionData> {
        for _ in 0..ATTEMPTS_MAX {
            let state = quorum_state(address).await?;
            let (term, leader) = (state.leader_epoch, state.leader_id.0);
            if self.ended_term.is_some_and(|ended_term| term <= ended_term) {
                findings.push(format!("a vote was forgotten: term {term} is led again"));
            }
            let known_leader = *self.leaders_by_term.entry(term).or_insert(leader);
            if known_leader != leader {
                findings.push(format!("term {term} was led by {known_leader}, and by {leader}"));
            }
            if let Some(newest_term) =
                self.leaders_by_term.keys().next_back().filter(|newest_term| **newest_term > term)
            {
                findings.push(format!("term {newest_term} was led, and now term {term} is"));
            }
            let partition = FetchPartition::default()
                .with_current_leader_epoch(term)
                .with_fetch_offset(offset)
                .with_last_fetched_epoch(last_epoch)
                .with_partition_max_bytes(BYTES_MAX);
            let topic = FetchTopic::default()
                .with_topic(TopicName(METADATA_TOPIC.into()))
                .with_topic_id(METADATA_TOPIC_ID)
                .with_partitions(vec![partition]);
            let replica_state =
                ReplicaState::default().with_replica_id(BrokerId(-1)).with_replica_epoch(-1);
            let request = FetchRequest::default()
                .with_replica_state(replica_state)
                .with_max_bytes(BYTES_MAX)
                .with_topics(vec![topic]);
            let response = client.call_api(&request).await?;
            check_error_code(response.error_code)?;
            let topic = response.responses.into_iter().next();
            let partition = topic.and_then(|topic| topic.partitions.into_iter().next());
            let partition = partition.context("an empty response to Fetch")?;
            // Before its barrier a new leader shows nothing, and what it has applied may be old.
            let has_progress = partition.high_watermark >= 0
                || partition.diverging_epoch.end_offset >= 0
                || partition.snapshot_id.end_offset >= 0;
            if !LEADER_CHANGE_ERRORS.contains(&partition.error_code) {
                check_error_code(partition.error_code)?;
                if has_progress {
                    return Ok(partition);
                }
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
        bail!("nobody leads for long")
    }
}
