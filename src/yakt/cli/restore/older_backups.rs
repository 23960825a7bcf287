//! What only the older backups of a directory still have.

use std::collections::BTreeSet;

use super::plan_text::format_list;
use crate::admin::backup::backup_directory::Backup;
use crate::admin::backup::comparison::Comparison;
use crate::format::meta_properties::date;
use yakt_core::base::text::escaping::quote_shell_argument;
use yakt_core::describe::{ChangeDescription, diff_states};
use yakt_core::image::{Image, TopicView};

/// The changes that delete an object.
const REMOVALS: [&str; 4] = ["topic.delete", "acl.remove", "quota.unset", "credential.remove"];

/// The newest backup that has all these topics, if that is an older one, and the topics were deleted since.
pub(super) fn newest_backup_with_topics<'a>(
    topics: &[String],
    backups: &'a [Backup],
    Comparison { earlier: backed_up, current, .. }: &Comparison,
) -> Option<&'a Backup> {
    let has_deleted = |backup_image: &Image| {
        let ids = topics.iter().map(|name| backup_image.topic_by_name(name).map(TopicView::id));
        { ids }.all(|id| id.is_some_and(|id| current.topic(id).is_none()))
    };
    let is_in_newest = |name: &String| backed_up.topic_by_name(name).is_some();
    if topics.iter().all(is_in_newest) {
        return None;
    }
    // A damaged backup has none.
    backups
        .iter()
        .skip(1)
        .find(|backup| backup.state().is_ok_and(|backup_state| has_deleted(&backup_state.image)))
}

/// What only an older backup has.
struct OlderObjects<'a> {
    backup: &'a Backup,
    topics: BTreeSet<String>,
    /// Everything in words.
    descriptions: Vec<String>,
}

impl OlderObjects<'_> {
    fn format_listing(&self) -> Vec<String> {
        let directory = self.backup.directory.display();
        let creation_date = date(self.backup.taken);
        let title = format!("Deleted earlier, and still in {directory}, taken {creation_date}:");
        let directory = quote_shell_argument(directory);
        let hint = match self.topics.first() {
            Some(topic) => format!(
                "  To restore them: --topic {topic}, or all of a kind with --from {directory}"
            ),
            None => format!("  To restore them: --from {directory}"),
        };
        let mut lines = format_list(&title, &self.descriptions);
        lines.push(hint);
        lines
    }
}

/// Lists what the backups before the newest have, and neither a newer one nor the cluster, the newest backup first.
pub(super) fn find_older_objects(backups: &[Backup], comparison: &Comparison) -> Vec<String> {
    let mut known_objects = BTreeSet::new();
    let mut lines = Vec::new();
    let mut newer_image = comparison.earlier.clone();
    for pair in backups.windows(2) {
        let backup = &pair[1];
        if pair[0].lacks_deleted == Some(false) {
            continue;
        }
        let backup_image = match backup.state() {
            Ok(state) => state.image,
            Err(error) => {
                lines.push(format!("Warning: skipped a backup: {error:#}."));
                continue;
            }
        };
        let mut topics = BTreeSet::new();
        let mut texts = Vec::new();
        let removals = diff_states(&backup_image, &newer_image)
            .into_iter()
            .map(|change| (change.action, change.key));
        let removals: BTreeSet<_> =
            removals.filter(|(action, _)| REMOVALS.contains(action)).collect();
        for ChangeDescription { action, key, text, .. } in
            diff_states(&backup_image, &comparison.current)
        {
            let change = (action, key);
            if !removals.contains(&change) || !known_objects.insert(change.clone()) {
                continue;
            }
            if action == "topic.delete" {
                topics.insert(change.1);
            }
            let acl = text.strip_prefix("deleted ACL: ");
            texts.push(acl.or_else(|| text.strip_prefix("deleted ")).unwrap_or(&text).to_owned());
        }
        if !texts.is_empty() {
            lines.extend(OlderObjects { backup, topics, descriptions: texts }.format_listing());
        }
        newer_image = backup_image;
    }
    lines
}
