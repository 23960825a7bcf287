//! Checks that both snapshots hold the same records after the same history. `kafka-dump-log` reads both.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use uuid::Uuid;

use super::side::Side;
use super::tree::Node;

/// How Kafka's dump begins what it says of a record.
const PAYLOAD: &str = "payload: ";
/// Looks for the snapshot that Kafka makes on a thread of its own, and the time between two.
const POLLS_MAX: usize = 20;
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Fields of uuids that are not called `…Id`.
const UUID_LISTS: &[&str] = &["id", "log_dirs", "directories", "cordoned_log_dirs"];

/// The end offset of Kafka's newest snapshot, if it has made one.
pub(crate) fn find_newest_snapshot(directory: &Path) -> Result<Option<(i64, PathBuf)>> {
    let mut newest_snapshot = None;
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        if let Some((offset, _)) =
            name.strip_suffix(".checkpoint").and_then(|stem| stem.split_once('-'))
        {
            newest_snapshot = newest_snapshot.max(Some((offset.parse()?, path.clone())));
        }
    }
    Ok(newest_snapshot)
}

/// Waits a moment for a snapshot of Kafka's that holds all up to this offset.
pub(crate) async fn wait_for_snapshot(directory: &Path, offset: i64) -> Result<Option<PathBuf>> {
    for _ in 0..POLLS_MAX {
        if let Some((end, path)) = find_newest_snapshot(directory)?
            && end >= offset
        {
            return Ok(Some(path));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(None)
}

/// Stops YAKt, and gives back the file of its snapshot.
pub(crate) async fn export_from_yakt(yakt: &mut Side<'_>) -> Result<PathBuf> {
    yakt.cluster.nodes[0].terminate()?;
    yakt.cluster.nodes[0].wait_for_exit().await;
    let directory = yakt.cluster.nodes[0].metadata_log_dir();
    yakt.cluster.export_snapshot(0, &directory)?;
    let (_, path) = find_newest_snapshot(&directory)?.context("nothing was exported")?;
    Ok(path)
}

/// The records in the dump of a snapshot. Registrations of controllers are left out: their addresses differ.
pub(crate) fn snapshot_records(side: &Side<'_>, file: &Path) -> Result<Vec<Node>> {
    let dump = side.cluster.dump_log_file(file)?;
    let mut records = Vec::new();
    for line in dump.lines() {
        let Some((_, payload)) = line.split_once(PAYLOAD) else {
            continue;
        };
        let json: serde_json::Value =
            serde_json::from_str(payload).with_context(|| line.to_owned())?;
        let kind = json["type"].as_str().unwrap_or_default();
        if kind != "REGISTER_CONTROLLER_RECORD" {
            records.push(Node::Struct(
                format!("{kind} v{}", json["version"]),
                fields_from_json(&json["data"]),
            ));
        }
    }
    if records.is_empty() {
        bail!("no records in the dump of {}: {dump}", file.display());
    }
    Ok(records)
}

fn fields_from_json(json: &serde_json::Value) -> Vec<(String, Node)> {
    let fields = json.as_object().into_iter().flatten();
    fields
        .map(|(name, value)| {
            let name = to_snake_case(name);
            let node = node_from_json(&name, value);
            (name, node)
        })
        .collect()
}

fn node_from_json(field: &str, json: &serde_json::Value) -> Node {
    match json {
        serde_json::Value::Array(items) => {
            Node::List(items.iter().map(|item| node_from_json(field, item)).collect())
        }
        serde_json::Value::Object(_) => Node::Struct(String::new(), fields_from_json(json)),
        serde_json::Value::String(text) => match parse_uuid(field, text) {
            Some(uuid) => Node::leaf(uuid.to_string()),
            None => Node::leaf(format!("{text:?}")),
        },
        other => Node::leaf(other.to_string()),
    }
}

/// Kafka writes uuids as base64.
fn parse_uuid(field: &str, text: &str) -> Option<Uuid> {
    if field == "token_id" || !field.ends_with("_id") && !UUID_LISTS.contains(&field) {
        return None;
    }
    let bytes = BASE64_URL_SAFE_NO_PAD.decode(text).ok()?;
    Uuid::from_slice(&bytes).ok()
}

fn to_snake_case(name: &str) -> String {
    let mut snake = String::new();
    for ch in name.chars() {
        if ch.is_ascii_uppercase() {
            snake.push('_');
        }
        snake.push(ch.to_ascii_lowercase());
    }
    snake
}
