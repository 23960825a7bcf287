//! Reads an earlier state, the current one, and what a restore must know of the log between them.

use anyhow::{Context, Result, bail, ensure};

use super::deleted_topics::DeletedTopics;
use super::fetch_cluster_state::{ChangeObserver, ClusterState, ReadFrom};
use crate::client::bootstrap_controllers::BootstrapControllers;
use yakt_core::base::ids::{ConfigKind, ConfigResource, Millis, Offset, Stamp};
use yakt_core::base::time_and_random::utc;
use yakt_core::image::Image;
use yakt_core::records::batch::Batch;
use yakt_core::records::{ConfigRecord, Record};
use yakt_core::rules::stored_state::{OWN_RESOURCE, StoredFeature, StoredState};

/// A state in the history: the last one that ends at this offset or time, or before it.
#[derive(Clone, Copy, Debug)]
pub(crate) enum HistoryMoment {
    Offset(Offset),
    Time(Millis),
    /// The last one before this time, or the first state of a cluster that is younger.
    Before(Millis),
}

impl HistoryMoment {
    fn includes(self, state: Stamp) -> bool {
        match self {
            Self::Offset(offset) => state.offset <= offset,
            Self::Time(time) => state.time <= time,
            Self::Before(time) => state.time < time,
        }
    }
}

fn end_of(image: &Image) -> Stamp {
    Stamp { offset: image.end_offset(), time: image.last_time() }
}

/// An earlier state beside the current one.
pub(crate) struct Comparison {
    pub(crate) cluster_id: String,
    pub(crate) earlier: Image,
    pub(crate) current: Image,
    /// The state for which the plan of a confirmation code was made, if the log still has it.
    pub(crate) at_plan: Option<Image>,
    pub(crate) deleted_topics: DeletedTopics,
    /// The records about settings and topics since the earlier state, with their offsets. After a backup, the first
    /// ones can be missing.
    pub(crate) later_records: Vec<(Offset, Record)>,
}

impl Comparison {
    /// The comparison of a state with itself, for topics that return as they were at their deletion.
    pub(crate) fn of_deletions(state: ClusterState, deleted_topics: DeletedTopics) -> Self {
        let ClusterState { cluster_id, image, .. } = state;
        let (earlier, later_records) = (image.clone(), Vec::new());
        Self { cluster_id, earlier, current: image, at_plan: None, deleted_topics, later_records }
    }

    /// Each change of a key of brokers since the earlier state.
    pub(crate) fn changed_broker_keys(&self) -> impl Iterator<Item = (ConfigResource, &str)> {
        self.later_records.iter().filter_map(|(_, record)| {
            let Record::Config(config) = record else { return None };
            let kind = ConfigKind::from_code(config.resource_type)?;
            let resource = ConfigResource { kind, name: config.resource_name.clone() };
            (kind == ConfigKind::Broker && resource != *OWN_RESOURCE)
                .then_some((resource, &*config.name))
        })
    }

    /// Fetches only the changes since a backup. `plan_offset` is the end offset of [`Self::at_plan`].
    pub(crate) async fn with_backup(
        controllers: &BootstrapControllers,
        backup: &ClusterState,
        plan_offset: Option<Offset>,
    ) -> Result<Self> {
        let mut changes = LaterChanges { plan_offset, ..LaterChanges::default() };
        changes.begin_at(&backup.image);
        let current = changes.read(controllers, ReadFrom::Known(backup)).await?;
        Ok(changes.into_comparison(backup.image.clone(), current))
    }

    /// Reads the log after the newest snapshot, and the whole history only if the moment is older. `option` has named it.
    pub(crate) async fn with_moment(
        controllers: &BootstrapControllers,
        moment: HistoryMoment,
        option: &str,
        plan_offset: Option<Offset>,
    ) -> Result<Self> {
        let mut oldest = Stamp::default();
        for from in [ReadFrom::Newest, ReadFrom::Oldest] {
            let mut changes =
                LaterChanges { moment: Some(moment), plan_offset, ..LaterChanges::default() };
            let current = changes.read(controllers, from).await?;
            let end = end_of(&current.image);
            if let HistoryMoment::Offset(offset) = moment {
                ensure!(
                    offset <= end.offset,
                    "the metadata log has no offset {offset}: it ends at {}",
                    end.offset
                );
            }
            oldest = changes.oldest.unwrap_or(end);
            if moment.includes(oldest) || changes.earlier.is_some() {
                let earlier = changes.earlier.take().unwrap_or_else(|| current.image.clone());
                return Ok(changes.into_comparison(earlier, current));
            }
        }
        bail!(
            "the history does not have that moment: its oldest state at the active controller is at offset {} ({}). Use \
             {option} {0}, or name a backup with --from",
            oldest.offset,
            utc(oldest.time)
        )
    }
}

/// Follows the log to the earlier state, and then notes what changes.
#[derive(Default)]
struct LaterChanges {
    /// `None`: the earlier state is that of a backup.
    moment: Option<HistoryMoment>,
    /// The first state that was read. A cluster begins with its `metadata.version`.
    oldest: Option<Stamp>,
    earlier: Option<Image>,
    plan_offset: Option<Offset>,
    at_plan: Option<Image>,
    deleted_topics: DeletedTopics,
    later_records: Vec<(Offset, Record)>,
    /// Whether the first batch of the log was read.
    has_log_start: bool,
}

impl LaterChanges {
    fn begin_at(&mut self, earlier: &Image) {
        self.earlier = Some(earlier.visible().clone());
    }

    async fn read(
        &mut self,
        controllers: &BootstrapControllers,
        from: ReadFrom<'_>,
    ) -> Result<ClusterState> {
        let state = ClusterState::read_with_observer(controllers, from, Some(self)).await;
        state.context("cannot read the cluster metadata")
    }

    fn note_state(&mut self, image: &Image) {
        if self.plan_offset == Some(image.end_offset()) {
            self.at_plan = Some(image.visible().clone());
        }
    }

    fn into_comparison(mut self, earlier: Image, current: ClusterState) -> Comparison {
        let ClusterState { cluster_id, image: current, .. } = current;
        self.note_state(&current);
        self.deleted_topics.note_last_state(&current);
        Comparison {
            cluster_id,
            earlier,
            current,
            at_plan: self.at_plan,
            deleted_topics: self.deleted_topics,
            later_records: self.later_records,
        }
    }
}

impl ChangeObserver for LaterChanges {
    fn on_batch(&mut self, image_before: &Image, image_after: &Image) {
        self.note_state(image_before);
        self.has_log_start |= image_before.end_offset() == 0;
        if let (Some(moment), None) = (self.moment, &self.earlier) {
            let mut states = [image_before, image_after].into_iter();
            let first_state =
                states.find(|image| image.visible().features().metadata_version().is_some());
            self.oldest = self.oldest.or_else(|| first_state.map(end_of));
            let Some(oldest) = self.oldest else { return };
            let is_before_cluster =
                self.has_log_start && matches!(moment, HistoryMoment::Before(_));
            if moment.includes(oldest) && !moment.includes(end_of(image_after)) {
                self.begin_at(image_before);
            } else if !moment.includes(oldest) && is_before_cluster {
                return self.begin_at(image_after);
            }
        }
        if self.earlier.is_some() {
            self.deleted_topics.on_batch(image_before, image_after);
        }
    }

    fn on_records(&mut self, batch: &Batch, image_after: &Image) -> Result<()> {
        if self.earlier.as_ref().is_none_or(|it| it.end_offset() == image_after.end_offset()) {
            return Ok(());
        }
        for (offset, mut record) in (batch.base_offset()..).zip(batch.decode()?) {
            match &mut record {
                // Two records move a key of YAKt's own state to its place, and change nothing.
                Record::Config(config) if is_stored_state(config) => {
                    config.value =
                        StoredState::of(image_after).get(&config.name).map(str::to_owned);
                }
                Record::Config(_)
                | Record::Topic(_)
                | Record::RemoveTopic(_)
                | Record::AccessControlEntry(_)
                | Record::RemoveAccessControlEntry(_)
                | Record::ClientQuota(_)
                | Record::UserScramCredential(_)
                | Record::RemoveUserScramCredential(_) => {}
                _ => continue,
            }
            self.later_records.push((offset, record));
        }
        Ok(())
    }

    fn reset(&mut self) {
        let backup = self.earlier.take().filter(|_| self.moment.is_none());
        *self = Self { moment: self.moment, plan_offset: self.plan_offset, ..Self::default() };
        if let Some(backup) = backup {
            self.begin_at(&backup);
        }
    }
}

fn is_stored_state(config: &ConfigRecord) -> bool {
    config.resource_type == ConfigKind::Broker as i8
        && StoredFeature::of_key(&config.name).is_some()
}
