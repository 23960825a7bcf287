//! Collects the decisions of one step into one record batch, which becomes one proposal and one log entry.
//!
//! Each decision is applied to `ahead` at once, so that the next one sees it. It is applied from the encoded
//! bytes, because a record that cannot be decoded would end every broker process. `ahead` is copied once per
//! batch and not once per request, which keeps many concurrent requests cheap.

use crate::controller::{BackgroundTask, RecordOrigin};
use yakt_core::base::features;
use yakt_core::base::ids::{BrokerId, Epoch, Millis};
use yakt_core::image::Image;
use yakt_core::records::Record;
use yakt_core::records::batch::{Batch, BatchBuilder};
use yakt_core::records::control::ControlRecord;

/// A batch of at least this size takes no further decision.
const BYTES_MAX: usize = 64 * 1024;
/// A batch with this many decisions takes no further one.
const DECISIONS_MAX: usize = 256;

pub(super) struct BatchAccumulator {
    builder: BatchBuilder,
    sessionless_brokers: Vec<BrokerId>,
    origins: Vec<(u32, RecordOrigin)>,
    decision_count: usize,
    is_complete: bool,
}

pub(super) struct AccumulatedBatch {
    pub(super) batch: Batch,
    pub(super) sessionless_brokers: Vec<BrokerId>,
    pub(super) origins: Vec<(u32, RecordOrigin)>,
}

/// Why a decision was not added to the batch.
pub(super) enum Rejected {
    /// It cannot be encoded. The batch and `ahead` are unchanged.
    Unencodable(String),
    /// It was encoded but cannot be applied. `ahead` is partly changed, so it must be discarded with the
    /// batch.
    BatchAborted(String),
}

impl BatchAccumulator {
    /// Begins a batch at the end offset of `ahead`.
    pub(super) fn begin(ahead: &Image, epoch: Epoch, now: Millis) -> Self {
        Self::begin_at_time(ahead, epoch, now.max(ahead.last_time()))
    }

    /// Works like `begin`, but with exactly this time, even if the log is beyond it.
    pub(super) fn begin_at_time(ahead: &Image, epoch: Epoch, time: Millis) -> Self {
        Self {
            builder: BatchBuilder::new(ahead.end_offset(), epoch, time),
            sessionless_brokers: Vec::new(),
            origins: Vec::new(),
            decision_count: 0,
            is_complete: false,
        }
    }

    /// Whether the batch takes no further decision.
    pub(super) fn is_complete(&self) -> bool {
        self.is_complete || self.builder.len() >= BYTES_MAX || self.decision_count >= DECISIONS_MAX
    }

    pub(super) fn is_empty(&self) -> bool {
        self.decision_count == 0
    }

    /// Adds all records of one decision, or none, and applies them to `ahead`.
    pub(super) fn add(
        &mut self,
        records: &[Record],
        sessionless_brokers: &[BrokerId],
        origin: &RecordOrigin,
        ahead: &mut Image,
    ) -> Result<(), Rejected> {
        let mark = self.builder.mark();
        let version = metadata_version(ahead, records);
        for record in records {
            if let Err(error) = self.builder.push(record, version) {
                self.builder.undo(mark);
                return Err(Rejected::Unencodable(error.to_string()));
            }
        }
        let records_read = self.builder.read_since(mark);
        let epoch = self.builder.epoch();
        let time = self.builder.time();
        let offset = ahead.end_offset();
        let features_before = ahead.features().epoch();
        let result = ahead.apply_decoded(offset, epoch, time, records_read, sessionless_brokers);
        result.map_err(|error| Rejected::BatchAborted(error.to_string()))?;
        // Sessionless brokers and the epoch of the features take the last offset of the batch, so these
        // records must be the last ones.
        self.is_complete |=
            !sessionless_brokers.is_empty() || ahead.features().epoch() != features_before;
        self.sessionless_brokers.extend_from_slice(sessionless_brokers);
        let count = records.len() as u32;
        match self.origins.last_mut() {
            Some((records, last_origin)) if last_origin == origin => *records += count,
            _ => self.origins.push((count, origin.clone())),
        }
        self.decision_count += 1;
        Ok(())
    }

    /// Finishes the batch; fails if it cannot be encoded.
    pub(super) fn finish(self) -> Result<AccumulatedBatch, String> {
        Ok(AccumulatedBatch {
            batch: self.builder.finish().map_err(|error| error.to_string())?,
            sessionless_brokers: self.sessionless_brokers,
            origins: self.origins,
        })
    }
}

/// Encodes a batch of control records and applies it to `ahead`.
pub(super) fn encode_control_batch(
    ahead: &mut Image,
    epoch: Epoch,
    now: Millis,
    records: &[ControlRecord],
) -> Result<AccumulatedBatch, Rejected> {
    let time = now.max(ahead.last_time());
    let batch = Batch::control(ahead.end_offset(), epoch, time, records);
    let batch = batch.map_err(|error| Rejected::Unencodable(error.to_string()))?;
    let result = ahead.apply_batch(&batch, &[]);
    result.map_err(|error| Rejected::BatchAborted(error.to_string()))?;
    let origins = vec![(records.len() as u32, RecordOrigin::background_task(BackgroundTask::Term))];
    Ok(AccumulatedBatch { batch, sessionless_brokers: Vec::new(), origins })
}

/// The metadata.version for encoding the records: the finalized one, or, in an empty log, the one that these
/// records set.
fn metadata_version(image: &Image, records: &[Record]) -> i16 {
    let initial_version = || {
        records.iter().find_map(|record| match record {
            Record::FeatureLevel(level) if level.name == features::METADATA_VERSION => {
                Some(level.feature_level)
            }
            _ => None,
        })
    };
    image
        .features()
        .metadata_version()
        .or_else(initial_version)
        .unwrap_or(features::METADATA_VERSION_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;
    use yakt_core::base::ids::Uuid;
    use yakt_core::records::TopicRecord;

    fn topic_records(name: &str, id: u128) -> Vec<Record> {
        let topic_id = Uuid::from_u128(id);
        let name = name.to_owned();
        vec![TopicRecord { name, topic_id }.into()]
    }

    fn record_origin(client_id: &str) -> RecordOrigin {
        RecordOrigin {
            client_id: client_id.into(),
            ..RecordOrigin::background_task(BackgroundTask::Idle)
        }
    }

    #[test]
    fn several_decisions_share_one_batch() {
        let mut ahead = Image::default();
        let image_before = Image::default();
        let mut accumulator = BatchAccumulator::begin(&ahead, 3, 1_000);
        for (id, client) in [(1, "a"), (2, "a"), (3, "b")] {
            let records = topic_records(&format!("t{id}"), id);
            let result = accumulator.add(&records, &[], &record_origin(client), &mut ahead);
            assert!(result.is_ok() && ahead.topic_by_name(&format!("t{id}")).is_some());
        }
        let accumulated_batch = accumulator.finish().unwrap();
        assert_eq!(accumulated_batch.batch.record_count(), 3);
        assert_eq!(accumulated_batch.origins, [(2, record_origin("a")), (1, record_origin("b"))]);
        let mut follower_image = image_before;
        follower_image
            .apply_batch(&accumulated_batch.batch, &accumulated_batch.sessionless_brokers)
            .unwrap();
        assert_eq!(follower_image, ahead);
    }

    #[test]
    fn unencodable_decision_changes_nothing() {
        let mut ahead = Image::default();
        let mut accumulator = BatchAccumulator::begin(&ahead, 3, 1_000);
        let result =
            accumulator.add(&topic_records("good", 1), &[], &record_origin("a"), &mut ahead);
        assert!(result.is_ok());
        let mut bad_records = topic_records("half", 2);
        bad_records.extend(topic_records(&"x".repeat(100_000), 3));
        let result = accumulator.add(&bad_records, &[], &record_origin("a"), &mut ahead);
        assert!(matches!(result, Err(Rejected::Unencodable(_))));
        assert!(ahead.topic_by_name("half").is_none());
        assert_eq!(accumulator.finish().unwrap().batch.record_count(), 1);
    }

    #[test]
    fn inapplicable_decision_aborts_the_batch() {
        let mut ahead = Image::default();
        let mut accumulator = BatchAccumulator::begin(&ahead, 3, 1_000);
        let mut duplicates = topic_records("t", 1);
        duplicates.extend(topic_records("t", 1));
        let result = accumulator.add(&duplicates, &[], &record_origin("a"), &mut ahead);
        assert!(matches!(result, Err(Rejected::BatchAborted(_))));
    }
}
