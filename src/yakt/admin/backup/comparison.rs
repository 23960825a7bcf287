//! Reads an earlier state, the current one, and what a restore must know of the log between them.

use std::collections::BTreeSet;

use anyhow::{Context, Result, bail, ensure};

use super::deleted_topics::DeletedTopics;
use super::fetch_cluster_state::{ChangeObserver, ClusterState, ReadFrom};
use crate::client::kafka_client::BootstrapControllers;
use yakt_core::base::ids::{Epoch, Millis, Offset, Stamp};
use yakt_core::base::time_and_random::utc;
use yakt_core::image::{ChangedObject, Image, ObjectKinds};

/// A state in the history: the last one that ends at this offset or time, or before it.
#[derive(Clone, Copy, Debug)]
pub(crate) enum HistoryMoment {
    Offset(Offset),
    Time(Millis),
}

impl HistoryMoment {
    fn includes(self, state: Stamp) -> bool {
        match self {
            Self::Offset(offset) => state.offset <= offset,
            Self::Time(time) => state.time <= time,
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
    /// The users that have got another password since the earlier state. `None`: the log since then has a gap.
    pub(crate) users_with_new_password: Option<BTreeSet<String>>,
}

impl Comparison {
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

    /// Reads the log after the newest snapshot, and the whole history only if the moment is older.
    pub(crate) async fn with_moment(
        controllers: &BootstrapControllers,
        moment: HistoryMoment,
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
            if moment.includes(oldest) {
                let earlier = changes.earlier.take().unwrap_or_else(|| current.image.clone());
                return Ok(changes.into_comparison(earlier, current));
            }
        }
        bail!(
            "the history does not have that moment: its oldest state is at offset {} ({}). Use --at {0}, or name a \
             backup with --from",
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
    users_with_new_password: BTreeSet<String>,
    /// Up to here, every batch since the earlier state was seen.
    seen_end: Option<(Offset, Epoch)>,
}

fn log_position(image: &Image) -> (Offset, Epoch) {
    (image.end_offset(), image.last_epoch())
}

impl LaterChanges {
    fn begin_at(&mut self, earlier: &Image) {
        self.seen_end = Some(log_position(earlier));
        self.earlier = Some(earlier.visible().clone());
    }

    async fn read(
        &mut self,
        controllers: &BootstrapControllers,
        from: ReadFrom<'_>,
    ) -> Result<ClusterState> {
        let BootstrapControllers { servers, security, .. } = controllers;
        let state = ClusterState::read_with_observer(security, servers, from, Some(self)).await;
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
        let has_gap = self.seen_end.is_some_and(|(offset, epoch)| {
            offset < current.end_offset() || epoch < current.last_epoch()
        });
        Comparison {
            cluster_id,
            earlier,
            current,
            at_plan: self.at_plan,
            deleted_topics: self.deleted_topics,
            users_with_new_password: (!has_gap).then_some(self.users_with_new_password),
        }
    }
}

impl ChangeObserver for LaterChanges {
    fn on_batch(&mut self, image_before: &Image, image_after: &Image) {
        self.note_state(image_before);
        if let (Some(moment), None) = (self.moment, &self.earlier) {
            let mut states = [image_before, image_after].into_iter();
            let first_state =
                states.find(|image| image.visible().features().metadata_version().is_some());
            self.oldest = self.oldest.or_else(|| first_state.map(end_of));
            let Some(oldest) = self.oldest else { return };
            if moment.includes(oldest) && !moment.includes(end_of(image_after)) {
                self.begin_at(image_before);
            }
        }
        let Some(earlier) = &self.earlier else { return };
        self.deleted_topics.on_batch(image_before, image_after);
        if self.seen_end == Some(log_position(image_before)) {
            self.seen_end = Some(log_position(image_after));
        }
        for change in
            image_after.changed_since(image_before.end_offset() - 1, ObjectKinds::CREDENTIAL)
        {
            let ChangedObject::Credential(credential) = change.what else { continue };
            let old_credential = earlier.scram_credential(credential.mechanism, &credential.name);
            if old_credential.is_none_or(|old_credential| old_credential.value != *credential) {
                self.users_with_new_password.insert(credential.name.clone());
            }
        }
    }

    fn reset(&mut self) {
        let backup = self.earlier.take().filter(|_| self.moment.is_none());
        *self = Self { moment: self.moment, plan_offset: self.plan_offset, ..Self::default() };
        if let Some(backup) = backup {
            self.begin_at(&backup);
        }
    }
}
