//! `meta.properties`: the owner of a directory. Each log directory has one, in Kafka's format
//! (`MetaProperties`, `PropertiesUtils.writePropertiesFile`, 4.3.1).

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use anyhow::{Context, bail};

use yakt_core::base::files;
use yakt_core::base::ids::{BrokerId, Millis, STRING_BYTES_MAX, Uuid, base64, parse_base64};
use yakt_core::base::time_and_random::format_time;
use yakt_core::settings::listeners::{join, parse_servers};
use yakt_core::settings::parse_properties;
use yakt_core::settings::properties::escape;

/// Name of the file.
pub(crate) const FILE: &str = "meta.properties";
/// YAKt's own key for [`MetaProperties::is_unattended`]. The only value is `unattended`.
const FORMATTED: &str = "yakt.formatted";
/// YAKt's own key for [`MetaProperties::host_names`].
const HOST_NAMES: &str = "yakt.host.names";
/// Host names only accumulate while there is no leader, because the leader replaces them in the voter set.
const HOST_NAMES_MAX: usize = 32;
/// YAKt's own key for [`MetaProperties::left_behind`].
const EXCLUDED_CONTROLLERS: &str = "yakt.left.behind";
/// More than the number of controllers that are ever excluded. The newest ones are kept.
const EXCLUDED_CONTROLLERS_MAX: usize = 100;
/// YAKt's own key for [`MetaProperties::earlier_controllers`].
const EARLIER_CONTROLLERS: &str = "yakt.earlier.controllers";

/// The owner of a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetaProperties {
    /// The cluster id, which can be any text.
    pub cluster_id: String,
    /// The node id.
    pub node_id: BrokerId,
    /// The directory id. Zero if the file of an older version has none.
    pub directory_id: Uuid,
    /// The state of the Raft log in the same directory. Stored in a key of YAKt's own, which Kafka ignores.
    pub log: LogPresence,
    /// The directory was formatted by a start or by a script that formats every empty directory, not by an
    /// administrator. A key of YAKt's own.
    pub is_unattended: bool,
    /// All host names that this machine has had, the newest last, if no address of the node is configured.
    /// The voter set may contain any of them. A key of YAKt's own.
    pub host_names: Vec<String>,
    /// Controllers that `yakt recover` excluded, each with its directory id. They must not return with that
    /// directory. A key of YAKt's own.
    pub left_behind: Vec<(BrokerId, Uuid)>,
    /// The addresses of the Kafka controllers from which this cluster was migrated. None of them may become
    /// active again. A key of YAKt's own.
    pub earlier_controllers: Vec<(String, u16)>,
}

/// What is known of the Raft log, which can be lost while `meta.properties` remains.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LogPresence {
    /// No log was created yet.
    #[default]
    None,
    /// A log was created, so this node may have voted and acknowledged entries.
    Begun,
    /// A log was created and lost. The directory has a new id since then.
    Lost,
}

impl LogPresence {
    const KEY: &str = "yakt.log";

    fn parse(text: Option<&str>) -> anyhow::Result<Self> {
        Ok(match text {
            None => Self::None,
            Some("begun") => Self::Begun,
            Some("lost") => Self::Lost,
            Some(invalid_value) => bail!("{}={invalid_value}: it must be begun or lost", Self::KEY),
        })
    }

    fn property_line(self) -> String {
        match self {
            Self::None => String::new(),
            Self::Begun => format!("{}=begun\n", Self::KEY),
            Self::Lost => format!("{}=lost\n", Self::KEY),
        }
    }
}

impl MetaProperties {
    /// The properties of a new directory.
    pub fn new(cluster_id: String, node_id: BrokerId, directory_id: Uuid) -> Self {
        Self {
            cluster_id,
            node_id,
            directory_id,
            log: LogPresence::None,
            is_unattended: false,
            host_names: Vec::new(),
            left_behind: Vec::new(),
            earlier_controllers: Vec::new(),
        }
    }

    /// Reads the file of this directory; `None` if there is none, which means that the directory is not
    /// formatted.
    pub fn read(directory: &Path) -> anyhow::Result<Option<Self>> {
        let path = directory.join(FILE);
        let text = match files::read_small_file(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => {
                return Err(error).with_context(|| format!("cannot read {}", path.display()));
            }
        };
        let meta =
            parse_properties(&text).and_then(|properties| Self::from_properties(&properties));
        meta.map(Some).with_context(|| format!("cannot read {}", path.display()))
    }

    fn from_properties(properties: &BTreeMap<String, String>) -> anyhow::Result<Self> {
        let text = |key: &str| properties.get(key).with_context(|| format!("it has no {key}"));
        match properties.get("version").map_or("0", String::as_str) {
            "1" => {}
            version => bail!("version={version}: it must be 1"),
        }
        let node_id = text("node.id")?;
        let node_id =
            node_id.parse().with_context(|| format!("node.id={node_id} is not a number"))?;
        let directory_id = match properties.get("directory.id") {
            None => Uuid::nil(),
            Some(id) => {
                parse_base64(id).with_context(|| format!("directory.id={id} is not a uuid"))?
            }
        };
        let earlier_controllers = properties.get(EARLIER_CONTROLLERS).map_or("", String::as_str);
        let earlier_controllers = parse_servers(earlier_controllers).map_err(anyhow::Error::msg);
        let host_names = properties.get(HOST_NAMES);
        let host_names = host_names.map(|names| names.split(',').map(str::to_owned).collect());
        Ok(Self {
            cluster_id: text("cluster.id")?.clone(),
            node_id: BrokerId(node_id),
            directory_id,
            log: LogPresence::parse(properties.get(LogPresence::KEY).map(String::as_str))?,
            is_unattended: properties.contains_key(FORMATTED),
            host_names: host_names.unwrap_or_default(),
            left_behind: properties
                .get(EXCLUDED_CONTROLLERS)
                .map_or_else(|| Ok(Vec::new()), |value| parse_excluded_controllers(value))?,
            earlier_controllers: earlier_controllers.context(EARLIER_CONTROLLERS)?,
        })
    }

    /// Notes that this controller was excluded, with its directory id.
    pub(crate) fn exclude_controller(&mut self, node: BrokerId, directory_id: Uuid) {
        self.left_behind.retain(|known_voter| *known_voter != (node, directory_id));
        self.left_behind.push((node, directory_id));
        let excess = self.left_behind.len().saturating_sub(EXCLUDED_CONTROLLERS_MAX);
        self.left_behind.drain(..excess);
    }

    /// Adds the current host name.
    pub(super) fn add_host_name(&mut self, host_name: &str) {
        self.host_names.retain(|name| name != host_name);
        self.host_names.push(host_name.to_owned());
        let excess = self.host_names.len().saturating_sub(HOST_NAMES_MAX);
        self.host_names.drain(..excess);
    }

    /// Writes the file of this directory atomically.
    pub fn write(&self, directory: &Path, now: Millis) -> anyhow::Result<()> {
        files::write_durably(&directory.join(FILE), self.file_contents(now).as_bytes())
    }

    /// The contents of the file, with the keys in the iteration order of Java's hash table.
    fn file_contents(&self, now: Millis) -> String {
        let formatted_line =
            if self.is_unattended { format!("{FORMATTED}=unattended\n") } else { String::new() };
        let host_names = match self.host_names.as_slice() {
            [] => String::new(),
            names => format!("{HOST_NAMES}={}\n", escape(&names.join(","))),
        };
        let excluded_controllers = self
            .left_behind
            .iter()
            .map(|(id, directory)| format!("{}@{}", id.0, base64(*directory)));
        let excluded_line = match excluded_controllers.collect::<Vec<_>>().join(",") {
            text if text.is_empty() => text,
            text => format!("{EXCLUDED_CONTROLLERS}={text}\n"),
        };
        let earlier_controllers =
            self.earlier_controllers.iter().map(|(host, port)| join(host, *port));
        let earlier_controllers = match earlier_controllers.collect::<Vec<_>>().join(",") {
            text if text.is_empty() => text,
            text => format!("{EARLIER_CONTROLLERS}={}\n", escape(&text)),
        };
        format!(
            "#\n#{}\nnode.id={}\ndirectory.id={}\nversion=1\ncluster.id={}\n{}{formatted_line}{host_names}{excluded_line}{earlier_controllers}",
            date(now),
            self.node_id.0,
            base64(self.directory_id),
            escape(&self.cluster_id),
            self.log.property_line()
        )
    }
}

/// `1@directory-id,…`
fn parse_excluded_controllers(text: &str) -> anyhow::Result<Vec<(BrokerId, Uuid)>> {
    let parse_entry = |entry: &str| {
        let (id, directory) = entry.split_once('@')?;
        Some((BrokerId(id.parse().ok()?), parse_base64(directory)?))
    };
    let entries = text.split(',').map(parse_entry).collect::<Option<Vec<_>>>();
    entries.with_context(|| {
        format!("{EXCLUDED_CONTROLLERS}={text}: it must be node ids with directory ids")
    })
}

/// Prints the properties like `kafka-storage info`.
impl std::fmt::Display for MetaProperties {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "{{cluster.id={}, directory.id={}, node.id={}, version=1}}",
            self.cluster_id,
            base64(self.directory_id),
            self.node_id.0
        )
    }
}

/// Whether this text can be a cluster id: not empty, not longer than a string of the Kafka protocol, and
/// without characters beyond the basic multilingual plane, which the file format can only store as surrogate
/// pairs.
pub(super) fn is_cluster_id(text: &str) -> bool {
    let is_in_plane = |c| u32::from(c) <= 0xffff;
    (1..=STRING_BYTES_MAX).contains(&text.len()) && text.chars().all(is_in_plane)
}

/// A time as Java's `Date.toString` writes it, in UTC: `Mon Nov 23 01:21:15 UTC 2026`.
pub(crate) fn date(now: Millis) -> String {
    format_time(now, "%a %b %d %H:%M:%S UTC %Y")
}

/// A time for file names, in UTC: `20261123T012115Z`. The names sort by time.
pub(crate) fn compact(now: Millis) -> String {
    format_time(now, "%Y%m%dT%H%M%SZ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_matches_kafka_format() {
        let directory_id = parse_base64("2Qw-k9fZRgOOLIEHUcMsnQ").expect("a uuid");
        let meta =
            MetaProperties::new("CNi-Mi4bQci9gi1TsXKryQ".to_owned(), BrokerId(3000), directory_id);
        let recorded_text =
            include_str!("../../../tests/data/formatted/controller/meta.properties");
        assert_eq!(meta.file_contents(1_795_396_874_000), recorded_text);
        let parsed_properties = parse_properties(recorded_text.as_bytes()).expect("valid");
        assert_eq!(MetaProperties::from_properties(&parsed_properties).expect("valid"), meta);
    }

    #[test]
    fn all_properties_round_trip() {
        for (id, log) in [
            (" my:cluster = #1!", LogPresence::None),
            ("späť→", LogPresence::Begun),
            ("tab\tnewline\nback\\slash", LogPresence::Lost),
        ] {
            let meta = MetaProperties {
                cluster_id: id.to_owned(),
                node_id: BrokerId(1),
                directory_id: Uuid::nil(),
                log,
                is_unattended: log == LogPresence::None,
                host_names: vec!["a1".to_owned(), "b2.example".to_owned()],
                left_behind: vec![(BrokerId(2), Uuid::from_u128(7)), (BrokerId(3), Uuid::nil())],
                earlier_controllers: vec![("a1".to_owned(), 9093), ("::1".to_owned(), 9094)],
            };
            let parsed_properties =
                parse_properties(meta.file_contents(0).as_bytes()).expect("valid");
            assert_eq!(MetaProperties::from_properties(&parsed_properties).expect("valid"), meta);
        }
    }

    #[test]
    fn dates_match_java_format() {
        assert_eq!(date(0), "Thu Jan 01 00:00:00 UTC 1970");
        assert_eq!(date(951_827_696_789), "Tue Feb 29 12:34:56 UTC 2000");
        assert_eq!(date(4_107_542_399_000), "Sun Feb 28 23:59:59 UTC 2100");
        assert_eq!(date(-1), "Wed Dec 31 23:59:59 UTC 1969");
    }

    #[test]
    fn invalid_file_error_names_the_cause() {
        let directory = tempfile::tempdir().expect("a directory");
        let check = |text: &str, expected: &str| {
            std::fs::write(directory.path().join(FILE), text).expect("written");
            let error = format!("{:#}", MetaProperties::read(directory.path()).expect_err(text));
            assert!(error.starts_with("cannot read ") && error.ends_with(expected), "{error}");
        };
        check("version=1\nnode.id=1", "it has no cluster.id");
        check("version=1\ncluster.id=a", "it has no node.id");
        check("version=2", "version=2: it must be 1");
        check("broker.id=2", "version=0: it must be 1");
        check("version=1\nnode.id=1\ncluster.id=a\ndirectory.id=b", "directory.id=b is not a uuid");
        check(
            "version=1\nnode.id=x\ncluster.id=a",
            "node.id=x is not a number: invalid digit found in string",
        );
    }

    #[test]
    fn printed_times_parse_back() {
        let time = 1_798_266_240_000;
        for text in [date(time), compact(time)] {
            let zone = jiff::tz::offset(1).to_time_zone();
            let parsed = yakt_core::base::text::input_grammar::parse_time(&text, 0, &zone)
                .map(|parsed| parsed.time);
            assert_eq!(parsed, Ok(time), "{text}");
        }
    }
}
