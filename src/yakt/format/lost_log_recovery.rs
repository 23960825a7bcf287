//! A data directory without its Raft log: the node gets a new directory id and rejoins as an observer.
//!
//! The log is beside `meta.properties`. If only the log is missing (deleted by hand, or not restored from a copy), the
//! node has also lost its votes. Under its old directory id it could vote a second time in the same term, or help to
//! elect a leader without entries that it had acknowledged. So `meta.properties` notes that a log was created. If the
//! note is there and the log is not, the node takes a new directory id, and the leader adds it again like a node with
//! an empty disk.
//!
//! A quorum of one or two voters cannot add a lost voter again, because the others are not a majority. There the start is
//! refused.

use std::path::Path;

use anyhow::{Context, bail};

use super::meta_properties::{LogPresence, MetaProperties};
use super::{OpenedDirectory, kafka_start_guard};
use yakt_core::base::ids::{Millis, Uuid};
use yakt_core::base::time_and_random::RandomSource;
use yakt_core::settings::Settings;

/// With so few voters, the remaining ones are not a majority and cannot add the lost voter again.
const TOO_FEW_VOTERS: usize = 2;

/// Called after [`open`](super::open) and before the node can vote. `has_log` tells whether the log exists.
/// If it was lost, the directory gets a new id. Fails if the quorum could not recover acknowledged entries.
pub(crate) fn check_lost_log(
    settings: &mut Settings,
    opened_directory: &OpenedDirectory,
    has_log: bool,
    now: Millis,
    random: &RandomSource,
) -> anyhow::Result<()> {
    let directory = &settings.metadata_log_dir;
    let mut meta = MetaProperties::read(directory)?.context("open has just read it")?;
    if meta.log != LogPresence::None && !has_log {
        let voter_count =
            opened_directory.voters.len().max(settings.controller_quorum_voters.len());
        if (1..=TOO_FEW_VOTERS).contains(&voter_count) {
            bail!(
                "the log of {} is missing, and a quorum of {voter_count} cannot restore it: restore the whole directory \
                 from a copy, or recover the cluster from the copies of its brokers (yakt recover). If the quorum has \
                 grown since, format an empty directory with --no-initial-controllers",
                directory.display()
            );
        }
        tracing::warn!(
            "the log of {} is missing: this node has a new directory id now, and waits for the leader to re-add it",
            directory.display()
        );
        meta = renew_directory_id(directory, random.uuid(), now)?;
    }
    settings.identity.directory_id = meta.directory_id;
    settings.identity.log_was_lost = meta.log == LogPresence::Lost;
    Ok(())
}

/// Stores that the log of this directory is lost, with the id under which its node rejoins.
pub(crate) fn renew_directory_id(
    directory: &Path,
    directory_id: Uuid,
    now: Millis,
) -> anyhow::Result<MetaProperties> {
    let meta =
        MetaProperties::read(directory)?.context("the directory is not formatted any more")?;
    let meta = MetaProperties { log: LogPresence::Lost, directory_id, ..meta };
    meta.write(directory, now)?;
    Ok(meta)
}

/// Called as soon as a log exists, at each start. From then on Kafka must not start on the directory.
pub(crate) fn note_log_created(settings: &Settings, now: Millis) -> anyhow::Result<()> {
    let directory = &settings.metadata_log_dir;
    kafka_start_guard::write(directory)?;
    let mut meta =
        MetaProperties::read(directory)?.context("the directory is not formatted any more")?;
    if meta.log == LogPresence::None {
        meta.log = LogPresence::Begun;
        meta.write(directory, now)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::{FormatOptions, InitialControllers, format, open};

    const NOW: Millis = 1_795_396_874_654;

    /// A directory that was formatted with these settings and started, and that then lost its log unless
    /// `has_log`.
    fn restart_node(
        lines: &str,
        options: &FormatOptions,
        has_log: bool,
    ) -> Result<(Uuid, Settings), String> {
        let root = tempfile::tempdir().expect("a directory");
        let text = format!("node.id=1\nlog.dirs={}\n{lines}", root.path().display());
        let properties =
            yakt_core::settings::parse_properties(text.as_bytes()).expect("properties");
        let settings = || Settings::from_given(properties.clone()).expect("settings");
        format(&settings(), options, NOW, &RandomSource::seeded(1)).expect("formatted");
        let start = |has_log, seed| -> Result<(Uuid, Settings), String> {
            let mut settings = settings();
            let opened_directory =
                open(&mut settings, None, None, NOW, &RandomSource::seeded(seed)).expect("open");
            let old_directory_id = settings.identity.directory_id;
            let result = check_lost_log(
                &mut settings,
                &opened_directory,
                has_log,
                NOW,
                &RandomSource::seeded(seed),
            );
            result.map_err(|error| format!("{error:#}"))?;
            note_log_created(&settings, NOW).expect("written");
            Ok((old_directory_id, settings))
        };
        // The first start has no log either, but did not lose one.
        let (old_directory_id, first_start) = start(false, 2)?;
        assert_eq!(
            (first_start.identity.directory_id, first_start.identity.log_was_lost),
            (old_directory_id, false)
        );
        let (_, second_start) = start(has_log, 3)?;
        // Further starts do not change the result.
        let (_, third_start) = start(true, 4)?;
        assert_eq!(third_start.identity.directory_id, second_start.identity.directory_id);
        assert_eq!(third_start.identity.log_was_lost, second_start.identity.log_was_lost);
        Ok((old_directory_id, second_start))
    }

    fn test_options(controllers: InitialControllers) -> FormatOptions {
        FormatOptions { cluster_id: "abc".to_owned(), controllers, ..FormatOptions::default() }
    }

    #[test]
    fn lost_log_gives_new_directory_id() {
        let three_voters = "controller.quorum.voters=1@a:1,2@b:1,3@c:1";
        for (lines, controllers) in
            [(three_voters, InitialControllers::Configured), ("", InitialControllers::None)]
        {
            let format_options = test_options(controllers);
            let (old_directory_id, with_log) =
                restart_node(lines, &format_options, true).expect("it starts");
            assert_eq!(
                (with_log.identity.directory_id, with_log.identity.log_was_lost),
                (old_directory_id, false)
            );
            let (old_directory_id, without_log) =
                restart_node(lines, &format_options, false).expect("it starts");
            assert_ne!(without_log.identity.directory_id, old_directory_id);
            assert!(without_log.identity.log_was_lost);
        }
    }

    #[test]
    fn lost_log_is_fatal_below_three_voters() {
        let two_voters = "controller.quorum.voters=1@a:1,2@b:1";
        for (lines, controllers) in
            [(two_voters, InitialControllers::Configured), ("", InitialControllers::Standalone)]
        {
            let error =
                restart_node(lines, &test_options(controllers), false).expect_err("it is lost");
            assert!(error.contains("cannot restore it"), "{error}");
        }
    }
}
