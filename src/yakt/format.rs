//! Formats data directories like `kafka-storage format`, with the same files, and opens them at start.
//!
//! Every log directory gets `bootstrap.checkpoint` and `meta.properties`. The metadata directory also gets a
//! snapshot with the voters, if the options name voters. `meta.properties` is written last, so it shows that
//! the directory is complete. [`open`] reads the files at start: the ids of this node, and the first records
//! of an empty log.
//!
//! The Raft log is in the same directory, but this module does not use it.

pub(crate) mod bootstrap_checkpoint;
pub(crate) mod directory_locks;
pub(crate) mod initial_feature_levels;
pub(crate) mod kafka_start_guard;
pub(crate) mod lost_log_recovery;
pub(crate) mod meta_properties;
pub(crate) mod nearby;
pub(crate) mod add_scram_option;
pub(crate) mod initial_controllers_option;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};

use crate::system::sockets::{host_name, is_this_machine};
use directory_locks::LockedDirectory;
use initial_feature_levels::InitialFeatureLevels;
use meta_properties::MetaProperties;
use nearby::NearbyLog;
use yakt_core::base::features::{METADATA_VERSION, METADATA_VERSION_DEFAULT, find, gate};
use yakt_core::base::files;
use yakt_core::base::ids::{BrokerId, Endpoint, Millis, Uuid, Voter, base64};
use yakt_core::base::text::normalization;
use yakt_core::base::time_and_random::RandomSource;
use yakt_core::records::{FeatureLevelRecord, Record};
use yakt_core::settings::Settings;
use yakt_core::settings::listeners::LOCALHOST;

/// The voters of a new quorum.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum InitialControllers {
    /// Those of `controller.quorum.voters`.
    #[default]
    Configured,
    /// `--standalone`: this node alone.
    Standalone,
    /// `--initial-controllers`: these, each as id@host:port:directory-id.
    Initial(String),
    /// `--no-initial-controllers`: none; the node joins an existing quorum.
    None,
}

/// The options of the command line.
#[derive(Clone, Debug, Default)]
pub(crate) struct FormatOptions {
    /// `--cluster-id`: any text, the same for all nodes.
    pub cluster_id: String,
    /// The voters of the quorum.
    pub controllers: InitialControllers,
    /// `--release-version`.
    pub release_version: Option<String>,
    /// All `--feature name=level` options.
    pub features: Vec<String>,
    /// All `--add-scram` options.
    pub scram: Vec<String>,
    /// `--ignore-formatted`: leave formatted directories as they are.
    pub ignore_formatted: bool,
    /// Whatever is empty is formatted, although it may have held the log of the cluster before.
    pub is_unattended: bool,
}

/// Formats the directories of these settings and returns lines of text for the operator. Everything that can
/// be checked is checked before anything is written (`Formatter.run`, 4.3.1).
pub(crate) fn format(
    settings: &Settings,
    options: &FormatOptions,
    now: Millis,
    random: &RandomSource,
) -> anyhow::Result<Vec<String>> {
    check_formation_errors(settings)?;
    ensure!(
        meta_properties::is_cluster_id(&options.cluster_id),
        "--cluster-id {:?}: it must be text, for example what yakt random-uuid prints",
        options.cluster_id
    );
    let directory_id = random.uuid();
    let voters = initial_voters(settings, &options.controllers, directory_id)?;
    let kraft_version = i16::from(settings.controller_quorum_voters.is_empty());
    let levels = InitialFeatureLevels::choose(
        options.release_version.as_deref(),
        &options.features,
        kraft_version,
    )?;
    let mut records = levels.records();
    for option in &options.scram {
        ensure!(
            levels.metadata_version >= gate::SCRAM,
            "--add-scram: SCRAM needs metadata.version 3.5-IV2 or later, but this is {}",
            levels.version_name()
        );
        records.push(add_scram_option::parse(option, random)?.into());
    }
    let empty_dirs = unformatted_directories(settings, options)?;
    if empty_dirs.is_empty() {
        return Ok(vec!["All of the log directories are already formatted.".to_owned()]);
    }
    let content = FormatContent {
        settings,
        cluster_id: &options.cluster_id,
        bootstrap_checkpoint: bootstrap_checkpoint::bootstrap(
            &records,
            levels.metadata_version,
            now,
        )?,
        feature_levels: levels,
        voters,
        // Who is to join a quorum that is there has no part in beginning one.
        is_unattended: options.is_unattended
            || (options.controllers == InitialControllers::None
                && !settings.controller_quorum_voters.is_empty()),
        now,
    };
    let format_one = |directory: &PathBuf| {
        let id = if *directory == settings.metadata_log_dir {
            content.local_directory_id().unwrap_or(directory_id)
        } else {
            random.uuid()
        };
        content.write_directory(directory, id)
    };
    empty_dirs.iter().map(format_one).collect()
}

/// Fails if the directories of these settings cannot be formatted for a node of this cluster.
pub(crate) fn check_can_format(settings: &Settings, cluster_id: &str) -> anyhow::Result<()> {
    check_formation_errors(settings)?;
    let cluster_id = cluster_id.to_owned();
    let options = FormatOptions { cluster_id, ignore_formatted: true, ..FormatOptions::default() };
    unformatted_directories(settings, &options).map(drop)
}

/// Refuses to create a cluster with a configuration that has formation errors. An existing cluster continues
/// with a warning.
fn check_formation_errors(settings: &Settings) -> anyhow::Result<()> {
    let directory = &settings.metadata_log_dir;
    if settings.formation_errors.is_empty() {
        return Ok(());
    }
    let error_texts = settings.formation_errors.join(". And ");
    ensure!(MetaProperties::read(directory)?.is_some(), "{error_texts}");
    tracing::warn!(
        "{error_texts}. {} was formatted before and continues to work, but a new directory would be refused: correct the \
         configuration",
        directory.display()
    );
    Ok(())
}

/// The contents of the files.
struct FormatContent<'a> {
    settings: &'a Settings,
    cluster_id: &'a str,
    feature_levels: InitialFeatureLevels,
    /// The voters of the snapshot at offset 0, if it is written.
    voters: Option<Vec<Voter>>,
    /// `bootstrap.checkpoint`.
    bootstrap_checkpoint: Vec<u8>,
    is_unattended: bool,
    now: Millis,
}

impl FormatContent<'_> {
    /// The id of this node's metadata directory in the snapshot with the voters.
    fn local_directory_id(&self) -> Option<Uuid> {
        let mut voters = self.voters.iter().flatten();
        let voter = voters.find(|voter| voter.id == self.settings.node_id);
        voter.map(|voter| voter.directory_id)
    }

    /// Writes the files of one directory, and returns a line of text for the operator.
    fn write_directory(&self, directory: &Path, directory_id: Uuid) -> anyhow::Result<String> {
        let is_metadata = directory == self.settings.metadata_log_dir;
        let voters = self.voters.as_deref().filter(|_| is_metadata);
        files::create_directory(directory)?;
        files::write_durably(
            &directory.join(bootstrap_checkpoint::BOOTSTRAP_FILE),
            &self.bootstrap_checkpoint,
        )?;
        if let Some(voters) = voters {
            let log = directory.join(bootstrap_checkpoint::LOG_DIRECTORY);
            let snapshot = bootstrap_checkpoint::voters(voters, self.now)?;
            files::create_directory(&log)?;
            files::write_durably(&log.join(bootstrap_checkpoint::VOTERS_FILE), &snapshot)?;
        }
        let mut meta =
            MetaProperties::new(self.cluster_id.to_owned(), self.settings.node_id, directory_id);
        meta.is_unattended = self.is_unattended && is_metadata;
        meta.write(directory, self.now)?;
        let kind = match (is_metadata, voters) {
            (true, Some(_)) => "dynamic metadata voter directory",
            (true, None) => "metadata directory",
            (false, _) => "data directory",
        };
        Ok(format!(
            "Formatting {kind} {} with metadata.version {}.",
            directory.display(),
            self.feature_levels.version_name()
        ))
    }
}

/// The voters of the snapshot at offset 0; `None` if it is not written.
fn initial_voters(
    settings: &Settings,
    controllers: &InitialControllers,
    directory_id: Uuid,
) -> anyhow::Result<Option<Vec<Voter>>> {
    let has_configured_voters = !settings.controller_quorum_voters.is_empty();
    match controllers {
        InitialControllers::Standalone | InitialControllers::Initial(_)
            if has_configured_voters =>
        {
            bail!(
                "controller.quorum.voters is set, so neither --standalone nor --initial-controllers may be; \
             for voters that can change set controller.quorum.bootstrap.servers instead"
            )
        }
        InitialControllers::Configured if !has_configured_voters => bail!(
            "controller.quorum.voters is not set, so one of --standalone, --initial-controllers and \
             --no-initial-controllers must be"
        ),
        InitialControllers::Configured | InitialControllers::None => Ok(None),
        InitialControllers::Standalone => Ok(Some(vec![local_voter(settings, directory_id)])),
        InitialControllers::Initial(text) => {
            initial_controllers_option::parse(text, &settings.controller_listener_names[0])
                .map(Some)
        }
    }
}

fn local_voter(settings: &Settings, directory_id: Uuid) -> Voter {
    let mut endpoint: Endpoint = settings.controller_endpoint().clone();
    if endpoint.host.is_empty() {
        endpoint.host = LOCALHOST.to_owned();
    }
    Voter { id: settings.node_id, directory_id, endpoints: vec![endpoint] }
}

/// All directories of these settings.
pub(crate) fn directories(settings: &Settings) -> BTreeSet<PathBuf> {
    settings.log_dirs.iter().chain([&settings.metadata_log_dir]).cloned().collect()
}

/// The directories to format. Those that are formatted already must belong to the same node.
fn unformatted_directories(
    settings: &Settings,
    options: &FormatOptions,
) -> anyhow::Result<Vec<PathBuf>> {
    let mut empty_dirs = Vec::new();
    for directory in directories(settings) {
        match MetaProperties::read(&directory)? {
            None => empty_dirs.push(directory),
            Some(meta) => {
                check_owner(&directory, &meta, Some(&options.cluster_id), settings.node_id)?;
                ensure!(
                    options.ignore_formatted,
                    "Log directory {} is already formatted. Use --ignore-formatted to ignore this \
                     directory and format the others.",
                    directory.display()
                );
            }
        }
    }
    Ok(empty_dirs)
}

/// Checks that a directory belongs to this node, and to this cluster if one is given.
pub(crate) fn check_owner(
    directory: &Path,
    meta: &MetaProperties,
    cluster_id: Option<&str>,
    node_id: BrokerId,
) -> anyhow::Result<()> {
    // Earlier versions stored the line end of an environment variable with the id.
    let is_other = |expected: &&str| !normalization::is_same(expected, &meta.cluster_id);
    if let Some(expected) = cluster_id.filter(is_other) {
        bail!(
            "{} belongs to cluster {}, but the cluster id given is {expected}",
            directory.display(),
            meta.cluster_id
        );
    }
    ensure!(
        meta.node_id == node_id,
        "{} belongs to node {}, but node.id is {}",
        directory.display(),
        meta.node_id.0,
        node_id.0
    );
    Ok(())
}

/// What a start reads from the directories.
#[derive(Debug)]
pub(crate) struct OpenedDirectory {
    /// Locks the metadata directory until it is dropped.
    #[allow(dead_code, reason = "it guards the directory")]
    pub lock: LockedDirectory,
    /// The first records of an empty log: feature levels, then SCRAM users.
    pub records: Vec<Record>,
    /// The voters of the snapshot at offset 0; empty if they are in `controller.quorum.voters`, or if this
    /// node joins an existing quorum.
    pub voters: Vec<Voter>,
    /// Lines of text for the operator if the directory was formatted now.
    pub lines: Vec<String>,
}

/// Locks the metadata directory, formats it if it is not formatted yet, and adds cluster id and directory id
/// to the settings.
///
/// `cluster_id` is the one given for this start; a directory of another cluster is refused. `release_version`
/// applies only if the directory is formatted now.
pub(crate) fn open(
    settings: &mut Settings,
    cluster_id: Option<&str>,
    release_version: Option<&str>,
    now: Millis,
    random: &RandomSource,
) -> anyhow::Result<OpenedDirectory> {
    let directory = settings.metadata_log_dir.clone();
    check_formation_errors(settings)?;
    let lock = LockedDirectory::take(&directory)?;
    let mut lines = Vec::new();
    if MetaProperties::read(&directory)?.is_none() {
        if !can_join_unformatted(settings, cluster_id) {
            check_no_log_nearby(settings, cluster_id)?;
        }
        let mut options = first_start_options(settings, cluster_id, random)?;
        options.release_version = release_version.map(str::to_owned);
        lines = format(settings, &options, now, random)?;
        settings.identity.cluster_is_new = cluster_id.is_none();
    }
    for other_dir in directories(settings) {
        if let Some(meta) = MetaProperties::read(&other_dir)? {
            check_owner(&other_dir, &meta, cluster_id, settings.node_id)?;
        }
    }
    let mut meta = MetaProperties::read(&directory)?.context("format has just written it")?;
    let original_meta = meta.clone();
    if meta.directory_id.is_nil() {
        meta.directory_id = random.uuid();
    }
    if settings.controller_quorum_voters.is_empty()
        && settings.controller_endpoint().is_wildcard()
        && host_name() != LOCALHOST
    {
        // Written before any other node can learn this name.
        meta.add_host_name(host_name());
    }
    if meta != original_meta {
        meta.write(&directory, now)?;
    }
    kafka_start_guard::refuse_kafka_log(&directory)?;
    settings.identity.cluster_id = meta.cluster_id;
    settings.identity.directory_id = meta.directory_id;
    settings.identity.is_formatted_by_administrator = !meta.is_unattended;
    settings.identity.host_names = meta.host_names;
    settings.identity.left_behind = meta.left_behind;
    settings.identity.earlier_controllers = meta.earlier_controllers;
    let bootstrap = bootstrap_checkpoint::read_beginning(&directory)?;
    settings.identity.initial_voters.clone_from(&bootstrap.voters);
    let records = bootstrap.records.unwrap_or_else(default_bootstrap_records);
    check_feature_levels(&directory, &records)?;
    Ok(OpenedDirectory { lock, records, voters: bootstrap.voters, lines })
}

/// Whether a start can format the directories, and then join the quorum of other controllers. It formats none if one is formatted.
fn can_join_unformatted(settings: &Settings, cluster_id: Option<&str>) -> bool {
    let Some(cluster_id) = cluster_id else { return false };
    let has_other_servers =
        settings.controller_quorum_voters.len() > 1 || !has_no_other_bootstrap_servers(settings);
    let options = FormatOptions { cluster_id: cluster_id.to_owned(), ..FormatOptions::default() };
    has_other_servers && unformatted_directories(settings, &options).is_ok()
}

/// Fails if the log of this node is in or near a configured directory; without a cluster id, that of any node.
pub(crate) fn check_no_log_nearby(
    settings: &Settings,
    cluster_id: Option<&str>,
) -> anyhow::Result<()> {
    match NearbyLog::find(settings, cluster_id) {
        Some(log) => bail!("{}", log.describe()),
        None => Ok(()),
    }
}

/// A newer `kafka-storage` may have set levels that this version does not support.
fn check_feature_levels(directory: &Path, records: &[Record]) -> anyhow::Result<()> {
    for record in records {
        let Record::FeatureLevel(FeatureLevelRecord { name, feature_level }) = record else {
            continue;
        };
        ensure!(
            find(name).is_some_and(|feature| feature.supports(*feature_level)),
            "{} was formatted with {name} {feature_level}, which this version of YAKt does not support",
            directory.display()
        );
    }
    Ok(())
}

/// Without bootstrap records a cluster begins with a metadata.version only, as in Kafka.
fn default_bootstrap_records() -> Vec<Record> {
    let level = FeatureLevelRecord {
        name: METADATA_VERSION.to_owned(),
        feature_level: METADATA_VERSION_DEFAULT,
    };
    vec![level.into()]
}

/// The format options for `yakt run` with an unformatted directory. Several voters need the same cluster id.
/// With bootstrap servers of other nodes, this node cannot know whether it is a voter.
fn first_start_options(
    settings: &Settings,
    cluster_id: Option<&str>,
    random: &RandomSource,
) -> anyhow::Result<FormatOptions> {
    let directory = settings.metadata_log_dir.display();
    let voters = settings.controller_quorum_voters.len();
    let auto_joins = settings.controller_quorum_auto_join_enable && cluster_id.is_some();
    let controllers = match voters {
        1.. => InitialControllers::Configured,
        0 if has_no_other_bootstrap_servers(settings) => InitialControllers::Standalone,
        0 if auto_joins => InitialControllers::None,
        0 => bail!(
            "{directory} is not formatted, and controller.quorum.bootstrap.servers names other controllers. If this \
             node has run before, mount its disk, or correct log.dirs. Otherwise, to join their quorum, \
             set controller.quorum.auto.join.enable=true and give --cluster-id; for a new quorum, format it with \
             yakt format --initial-controllers ..."
        ),
    };
    let cluster_id = match cluster_id {
        Some(id) => id.to_owned(),
        None if voters <= 1 => base64(random.uuid()).to_string(),
        None => bail!(
            "{directory} is not formatted. If this node has run before, mount its disk, or correct log.dirs. In a new \
             cluster, all {voters} voters need the same cluster id: start each \
             with, for example, --cluster-id {}",
            base64(random.uuid())
        ),
    };
    Ok(FormatOptions { cluster_id, controllers, is_unattended: true, ..FormatOptions::default() })
}

/// Whether there are no bootstrap servers, or only this node.
fn has_no_other_bootstrap_servers(settings: &Settings) -> bool {
    let mut endpoints = settings.listeners.iter().chain(&settings.advertised_listeners);
    match settings.controller_quorum_bootstrap_servers.as_slice() {
        [] => true,
        [(host, port)] => endpoints.any(|endpoint| {
            endpoint.port == *port && (endpoint.host == *host || is_this_machine(host))
        }),
        _ => false,
    }
}

/// The output of `kafka-storage info`, and whether everything is correct.
pub(crate) fn info(settings: &Settings) -> (String, bool) {
    let mut existing_dirs = Vec::new();
    let mut problems = Vec::new();
    let mut metas = Vec::new();
    for directory in directories(settings) {
        let path = directory.display().to_string();
        match MetaProperties::read(&directory) {
            // A directory that this user may not enter gets the error of the read.
            _ if matches!(directory.try_exists(), Ok(false)) => {
                problems.push(format!("{path} does not exist"))
            }
            Ok(None) => {
                problems.push(format!("{path} is not formatted."));
                existing_dirs.push(path);
            }
            Ok(Some(meta)) => {
                existing_dirs.push(path);
                metas.push((directory, meta));
            }
            Err(error) => problems.push(format!("{error:#}")),
        }
    }
    for (directory, meta) in &metas {
        let first_cluster_id = &metas[0].1.cluster_id;
        if let Err(error) = check_owner(directory, meta, Some(first_cluster_id), settings.node_id) {
            problems.push(error.to_string());
        }
    }
    let mut text = String::new();
    text += &format_section(&existing_dirs, "Found log directory:", "Found log directories:");
    if let Some((_, meta)) = metas.first() {
        text += &format!("Found metadata: {meta}\n\n");
    }
    text += &format_section(&problems, "Found problem:", "Found problems:");
    (text, problems.is_empty())
}

fn format_section(entries: &[String], singular: &str, plural: &str) -> String {
    if entries.is_empty() {
        return String::new();
    }
    let title = if entries.len() == 1 { singular } else { plural };
    let entries: String = entries.iter().map(|entry| format!("  {entry}\n")).collect();
    format!("{title}\n{entries}\n")
}

#[cfg(test)]
mod tests;
