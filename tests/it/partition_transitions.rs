//! Replays the partition changes that Kafka 4.3.1's controller made when a broker was fenced, unfenced, stopped,
//! restarted or unregistered, or lost a directory. On the same state, YAKt must produce the same records.
//!
//! Kafka lingers, so one batch may hold the records of several decisions. Each decision is identified by the record
//! that changes the broker's state, which comes first (unfenced, stopping) or last (all others).

use std::fs;
use std::path::PathBuf;

use yakt_core::base::ids::{BrokerId, QuorumView, Stamp};
use yakt_core::base::time_and_random::{RandomSource, Ticks};
use yakt_core::image::Image;
use yakt_core::records::batch::{Batch, CutTail};
use yakt_core::records::{BrokerRegistrationChangeRecord, Record};
use yakt_core::rules::brokers::broker_changes::{PlanCursor, slice};
use yakt_core::rules::{BrokerChangePlan, Caller, DecisionContext, LeaderSoftState, ReadContext};
use yakt_core::settings::Settings;

#[test]
fn broker_state_changes_match_kafka() {
    let mut replay = Replay::default();
    for batch in recorded_batches("00000000000000000000.log") {
        replay.replay_batch(&batch);
    }
    let match_counts = MatchCounts {
        fenced_count: 21,
        unfenced_count: 19,
        shutdown_count: 4,
        failed_directory_count: 3,
        restarted_count: 21,
        unregistered_count: 4,
    };
    assert_eq!(replay.match_counts, match_counts);
}

/// How many decisions of each kind had Kafka's records.
#[derive(Debug, Default, PartialEq, Eq)]
struct MatchCounts {
    fenced_count: usize,
    unfenced_count: usize,
    shutdown_count: usize,
    failed_directory_count: usize,
    restarted_count: usize,
    unregistered_count: usize,
}

#[derive(Default)]
struct Replay {
    image: Image,
    match_counts: MatchCounts,
}

impl Replay {
    fn replay_batch(&mut self, batch: &Batch) {
        if batch.is_control() {
            self.image.apply_batch(batch, &[]).unwrap();
            return;
        }
        let records = batch.decode().unwrap();
        let mut index = 0;
        while index < records.len() {
            let remaining_records = &records[index..];
            let previous_record = index.checked_sub(1).map(|index| &records[index]);
            let length = self
                .match_by_first_record(remaining_records)
                .or_else(|| self.match_by_last_record(remaining_records, previous_record))
                .unwrap_or(1);
            for (offset, record) in
                (batch.base_offset() + index as i64..).zip(&remaining_records[..length])
            {
                self.image.apply(record, Stamp { offset, time: batch.time() }).unwrap();
            }
            index += length;
        }
    }

    /// The length of a decision whose first record makes it official.
    fn match_by_first_record(&mut self, records: &[Record]) -> Option<usize> {
        let Record::BrokerRegistrationChange(change) = &records[0] else {
            return None;
        };
        let broker = self.image.broker(change.broker_id).unwrap();
        let plan = match change {
            record if record.fenced == -1 => BrokerChangePlan::unfence(broker),
            record if record.in_controlled_shutdown == 1 => BrokerChangePlan::shut_down(broker),
            _ => return None,
        };
        let actual = self.decide(&plan);
        assert_eq!(sorted_lines(&actual), sorted_lines(&records[..actual.len()]), "{change:?}");
        match change.fenced {
            -1 => self.match_counts.unfenced_count += 1,
            _ => self.match_counts.shutdown_count += 1,
        }
        Some(actual.len())
    }

    /// The length of a decision whose last record makes it official, if it begins right here.
    fn match_by_last_record(
        &mut self,
        records: &[Record],
        previous_record: Option<&Record>,
    ) -> Option<usize> {
        let last_index =
            records.iter().position(|record| !matches!(record, Record::PartitionChange(_)))?;
        let plans = self.candidate_plans(&records[last_index]);
        let expected = comparable_lines(&records[..=last_index]);
        let has_matching_plan =
            plans.iter().any(|plan| comparable_lines(&self.decide(plan)) == expected);
        let counter = match &records[last_index] {
            Record::BrokerRegistrationChange(change) if change.fenced == 1 => {
                &mut self.match_counts.fenced_count
            }
            Record::BrokerRegistrationChange(change) if !change.log_dirs.is_empty() => {
                &mut self.match_counts.failed_directory_count
            }
            Record::RegisterBroker(_) => &mut self.match_counts.restarted_count,
            Record::UnregisterBroker(_) => &mut self.match_counts.unregistered_count,
            _ => return None,
        };
        // The first changes may be another decision's. But what is ours is ours to the first: the
        // official record would match alone, too, once its changes are applied.
        let is_tail =
            last_index == 0 && matches!(previous_record, Some(Record::PartitionChange(_)));
        if has_matching_plan && !is_tail {
            *counter += 1;
            return Some(last_index + 1);
        }
        assert_ne!(last_index, 0, "{:?}: {:?}", records[0], sorted_lines(&self.decide(&plans[0])));
        None
    }

    /// What may have led to this record. A request said whether a broker stopped cleanly before.
    fn candidate_plans(&self, broker_record: &Record) -> Vec<BrokerChangePlan> {
        match broker_record {
            Record::BrokerRegistrationChange(BrokerRegistrationChangeRecord {
                broker_id,
                fenced: 1,
                ..
            }) => vec![BrokerChangePlan::fence(self.image.broker(*broker_id).unwrap())],
            Record::BrokerRegistrationChange(change) if !change.log_dirs.is_empty() => {
                let broker = self.image.broker(change.broker_id).unwrap();
                let mut failed_dirs = broker.log_dirs.clone();
                failed_dirs.retain(|id| !change.log_dirs.contains(id));
                BrokerChangePlan::directories_offline(broker, &failed_dirs).into_iter().collect()
            }
            Record::RegisterBroker(record) => self.with_decision_context(|ctx| {
                [true, false]
                    .map(|was_clean_shutdown| {
                        BrokerChangePlan::restart(ctx, record.clone(), was_clean_shutdown)
                    })
                    .into()
            }),
            Record::UnregisterBroker(record) => {
                vec![BrokerChangePlan::unregister(self.image.broker(record.broker_id).unwrap())]
            }
            _ => Vec::new(),
        }
    }

    fn decide(&self, plan: &BrokerChangePlan) -> Vec<Record> {
        self.with_decision_context(|ctx| {
            slice(ctx, plan, PlanCursor::default(), usize::MAX).records
        })
    }

    fn with_decision_context<T>(&self, decide: impl FnOnce(&DecisionContext<'_>) -> T) -> T {
        let (soft_state, random) = (LeaderSoftState::default(), RandomSource::seeded(1));
        let settings = Settings { node_id: BrokerId(3000), ..Settings::default() };
        let (quorum, caller) = (QuorumView::default(), Caller::internal());
        let view = ReadContext {
            image: &self.image,
            quorum: &quorum,
            caller: &caller,
            settings: &settings,
            broker_files: &Default::default(),
            version: 4,
            past_offset: None,
            random: || RandomSource::seeded(1),
        };
        decide(&DecisionContext {
            view,
            soft_state: &soft_state,
            now: 0,
            ticks: Ticks(0),
            random: &random,
        })
    }
}

/// Kafka leaves a broker eligible (ELR) that does not exist any more; here it loses that place. All
/// the rest of what happens to a removed replica is the same.
fn comparable_lines(records: &[Record]) -> Vec<String> {
    let mut records = records.to_vec();
    if let Some(Record::UnregisterBroker(_)) = records.last() {
        records.retain_mut(|record| match record {
            Record::PartitionChange(change) => {
                change.eligible_leader_replicas = None;
                change.isr.is_some()
            }
            _ => true,
        });
    }
    sorted_lines(&records)
}

/// The records in an order of their own: Kafka walks through partitions by a hash table.
fn sorted_lines(records: &[Record]) -> Vec<String> {
    let mut lines: Vec<String> = records.iter().map(|record| format!("{record:?}")).collect();
    lines.sort();
    lines
}

fn recorded_batches(name: &str) -> Vec<Batch> {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/data/golden/log").join(name);
    Batch::split(fs::read(path).unwrap().into(), CutTail::Refuse).unwrap()
}
