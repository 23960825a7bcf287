//! Detects the metadata directory of another controller directly above or below one that is to be formatted.
//!
//! A changed environment variable of a container, or a changed `log.dirs`, may unintentionally name another
//! directory of the same volume. A new cluster there would have no topics, and brokers would mark their
//! replicas as stray.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{bail, ensure};

use super::bootstrap_checkpoint::LOG_DIRECTORY;
use super::kafka_start_guard;
use super::meta_properties::{LogPresence, MetaProperties};
use crate::ids::BrokerId;
use crate::text_normalization;

/// Refuses to format a directory if one directly above or below it holds the log of this node; without a
/// `cluster_id`, the log of any node.
pub(super) fn refuse_second_log(
    directory: &Path,
    cluster_id: Option<&str>,
    node_id: BrokerId,
) -> anyhow::Result<()> {
    let is_same = |meta: &MetaProperties| match cluster_id {
        None => true,
        Some(id) => text_normalization::is_same(id, &meta.cluster_id) && meta.node_id == node_id,
    };
    let existing_log =
        adjacent_log_directories(directory).into_iter().find(|(_, meta)| is_same(meta));
    if let Some((other_dir, MetaProperties { cluster_id, node_id, log, .. })) = existing_log {
        ensure!(
            log != LogPresence::None,
            "{} is not formatted, but {} holds the metadata log of Apache Kafka's node {}, of cluster {cluster_id}: migrate \
             that cluster with yakt take-over or yakt migrate-in-place; for another cluster, format {0} with yakt format",
            directory.display(),
            other_dir.display(),
            node_id.0
        );
        bail!(
            "{} is not formatted, but {other} holds the metadata of cluster {cluster_id}, node {id}: to use it, set \
             log.dirs={other} and node.id={id}; for another cluster, format {0} with yakt format",
            directory.display(),
            other = other_dir.display(),
            id = node_id.0
        );
    }
    Ok(())
}

/// Directories directly above or below this one that contain a log of YAKt, or one of Kafka that is not migrated. Unreadable ones are ignored.
fn adjacent_log_directories(directory: &Path) -> Vec<(PathBuf, MetaProperties)> {
    let parent =
        fs::canonicalize(directory).ok().and_then(|path| path.parent().map(Path::to_owned));
    let children =
        fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    let with_meta = |path: PathBuf| {
        let meta = MetaProperties::read(&path).ok().flatten()?;
        let folder = path.join(LOG_DIRECTORY);
        let is_kafkas = kafka_start_guard::holds_segments(&folder).unwrap_or(false)
            && !kafka_start_guard::is_guard_file(&folder.join(kafka_start_guard::FILE));
        (meta.log != LogPresence::None || is_kafkas).then_some((path, meta))
    };
    parent.into_iter().chain(children).filter_map(with_meta).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Uuid;

    #[test]
    fn format_next_to_existing_log_is_rejected() {
        let volume = tempfile::tempdir().unwrap();
        let parent = volume.path();
        let child = volume.path().join("yakt-data");
        fs::create_dir(&child).unwrap();
        let check = |cluster_id, node| refuse_second_log(&child, cluster_id, BrokerId(node));
        let mut meta = MetaProperties::new("x".to_owned(), BrokerId(1), Uuid::from_u128(1));
        meta.write(parent, 0).unwrap();
        assert!(check(None, 1).is_ok(), "no log was begun there");
        fs::create_dir(parent.join(LOG_DIRECTORY)).unwrap();
        fs::write(parent.join(LOG_DIRECTORY).join("00000000000000000000.log"), "").unwrap();
        assert!(check(Some("x"), 1).unwrap_err().to_string().contains("yakt take-over"));
        kafka_start_guard::write_beside_log(parent).unwrap();
        assert!(check(Some("x"), 1).is_ok(), "that log has been migrated");
        meta.log = LogPresence::Begun;
        meta.write(parent, 0).unwrap();
        let error = check(None, 3000).unwrap_err().to_string();
        assert!(error.contains("holds the metadata of cluster x, node 1"), "{error}");
        assert!(check(Some("x"), 1).is_err());
        assert!(check(Some("x"), 2).is_ok(), "several nodes of one cluster");
        assert!(check(Some("y"), 1).is_ok());

        meta.write(&child, 0).unwrap();
        fs::remove_file(parent.join("meta.properties")).unwrap();
        assert!(refuse_second_log(parent, None, BrokerId(1)).is_err());
    }
}
