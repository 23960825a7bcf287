//! Adds old values to audit entries. The log has new values only, so the states before the changes are built.

use std::sync::Arc;

use anyhow::Result;

use super::audit_entry::EntryJson;
use super::change_filter::ChangeFilter;
use super::committed_log::CommittedLog;
use super::group_by_origin::batch_audit_entries;
use super::state_at::{PastState, PastStates};
use super::state_builder::{NoMemoryForState, REPLAYED_RECORDS_MAX, StateBuilder, replay_batches};
use crate::http::NodeContext;
use crate::http::response::HttpError;
use yakt_core::base::ids::{ConfigKind, ConfigResource, Offset};
use yakt_core::describe::ChangeDescription;
use yakt_core::describe::resource_name_format::parse_config_key;
use yakt_core::image::Image;
use yakt_core::rules::configs::broker_values::dynamic_value;
use yakt_core::rules::configs::config_keys::{self, is_secret};

/// After this time the remaining entries stay without old values.
const LOOKUP_TIMEOUT_MS: i64 = 10_000;

/// Finds old values for the entries of one request or stream. It holds no past state between two pages.
#[derive(Clone)]
pub(super) struct PreviousValues {
    pub(super) context: Arc<NodeContext>,
    pub(super) past_states: PastStates,
    /// An image that this node has published, or the last state that was built from one. States shortly after it are
    /// built from it, and share its memory.
    pub(super) published_image: Option<Image>,
    /// The end of the last state that was built otherwise. The next one takes its place in the cache.
    pub(super) last_built_offset: Option<Offset>,
    /// Whether the entries are cut for the console.
    pub(super) should_fold_entries: bool,
}

impl PreviousValues {
    /// Adds old values to the entries of this filter. Also returns the number of entries for which this node has no
    /// state, or could not build it in time or within the memory limit.
    pub(super) async fn add_to_entries(
        &mut self,
        mut entries: Vec<EntryJson>,
        log: &Arc<CommittedLog>,
        filter: &ChangeFilter,
    ) -> Result<(Vec<EntryJson>, usize), HttpError> {
        if !entries.iter().any(|entry| self.needs_old_values(entry)) {
            return Ok((entries, 0));
        }
        let mut lookup = self.clone();
        let log = Arc::clone(log);
        let filter = filter.clone();
        let add = move |builder: &StateBuilder| {
            let missing_count = lookup.fill_old_values(builder, &mut entries, &log, &filter)?;
            Ok((entries, missing_count, lookup))
        };
        let (entries, missing_count, advanced_lookup) =
            self.past_states.run_without_limit(add).await?;
        *self = advanced_lookup;
        Ok((entries, missing_count))
    }

    fn needs_old_values(&self, entry: &EntryJson) -> bool {
        let has_old_value = |change: &ChangeDescription| match change.action {
            "config.set" | "config.unset" | "quota.set" | "quota.unset" | "partition.move" => true,
            "quorum.voters" => true,
            "topic.delete" | "feature.set" | "partition.leader" | "partition.isr" => {
                !self.should_fold_entries
            }
            _ => false,
        };
        entry.changes.iter().any(has_old_value)
    }

    /// Blocks.
    fn fill_old_values(
        &mut self,
        builder: &StateBuilder,
        entries: &mut [EntryJson],
        log: &CommittedLog,
        filter: &ChangeFilter,
    ) -> Result<usize> {
        let mut selected_entries: Vec<_> =
            entries.iter_mut().filter(|entry| self.needs_old_values(entry)).collect();
        selected_entries.sort_by_key(|entry| entry.offset);
        let clock = Arc::clone(&self.context.clock);
        let mut missing_count = selected_entries.len();
        let started_at = clock.ticks();
        for batch_entries in selected_entries.chunk_by_mut(|a, b| a.batch_offset == b.batch_offset)
        {
            let offset = batch_entries[0].batch_offset;
            if clock.ticks().ms_since(started_at) > LOOKUP_TIMEOUT_MS {
                break;
            }
            let state = self.state_at_offset(builder, log, offset)?;
            let Some(PastState { image: image_before, .. }) = &state else { continue };
            let Some(logged_batch) = log.read_batches_with_limit(offset, offset + 1, 1)?.pop()
            else {
                continue;
            };
            for described_entry in
                batch_audit_entries(&logged_batch, log, filter, Some(image_before))?
            {
                let Some(entry) =
                    batch_entries.iter_mut().find(|entry| entry.offset == described_entry.offset)
                else {
                    continue;
                };
                entry.changes = described_entry.changes;
                entry
                    .changes
                    .iter_mut()
                    .for_each(|change| add_defaults(image_before.visible(), change));
                if self.should_fold_entries {
                    entry.more = 0;
                    entry.truncate_changes();
                }
                missing_count -= 1;
            }
        }
        Ok(missing_count)
    }

    /// The state before the batch at this offset.
    fn state_at_offset(
        &mut self,
        builder: &StateBuilder,
        log: &CommittedLog,
        offset: Offset,
    ) -> Result<Option<PastState>> {
        let replay_range = log.first_offset().max(offset - REPLAYED_RECORDS_MAX)..=offset;
        let is_near = |image: &mut Image| replay_range.contains(&image.end_offset());
        let state = if let Some(base) = self.published_image.take_if(is_near) {
            let (image, _) = replay_batches(log, base, offset, builder.clock(), |_| Ok(()))?;
            self.published_image = Some(image.clone());
            Some(PastState::from_published_image(image, None))
        } else if offset < log.oldest_state_offset() {
            None
        } else {
            match builder.build(log, offset, self.last_built_offset.replace(offset)) {
                // Old values are optional: the entries themselves must not fail.
                Err(error) if error.is::<NoMemoryForState>() => None,
                result => result?,
            }
        };
        Ok(state.filter(|past| past.image.end_offset() == offset))
    }
}

fn add_defaults(image_before: &Image, change: &mut ChangeDescription) {
    let is_config = change.action.starts_with("config.");
    let Some(resource) = parse_config_key(&change.key).filter(|_| is_config) else { return };
    for name in change.values.keys().filter(|name| !is_secret(resource.kind, name)) {
        if !change.before.contains_key(name) || change.action == "config.unset" {
            let default = default_value(image_before, &resource, name);
            change.defaults.extend(default.map(|value| (name.clone(), value.map(str::to_owned))));
        }
    }
}

/// The value that applied where the resource set none; `Some(None)` if it was in the files of the brokers, which the history does
/// not have.
fn default_value<'a>(
    image: &'a Image,
    resource: &ConfigResource,
    name: &str,
) -> Option<Option<&'a str>> {
    let key = config_keys::find(config_keys::of(resource.kind), name)?;
    let cluster_value = |name: &str| image.config_value(&ConfigResource::cluster(), name);
    match resource.kind {
        ConfigKind::Topic if !key.behind.is_empty() => Some(dynamic_value(key, cluster_value)),
        ConfigKind::Broker => Some(cluster_value(name).filter(|_| !resource.name.is_empty())),
        // The brokers' files have the defaults of groups too.
        ConfigKind::Group => Some(None),
        ConfigKind::Topic | ConfigKind::ClientMetrics => key.default.map(Some),
    }
}
