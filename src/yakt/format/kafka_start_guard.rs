//! Keeps Apache's controllers from starting on the directory of a YAKt node.
//!
//! The directory has Kafka's `meta.properties`. A Kafka controller that is started on it by mistake, by an old unit
//! file or a container image, would therefore begin an empty metadata log under the same cluster id. Brokers that
//! restart could follow it, and would mark their replicas as stray.
//!
//! The guard is a `leader-epoch-checkpoint` that Kafka cannot read. Kafka reads this file before it writes anything
//! into the folder of the log (`UnifiedLog.create`, 4.0 to 4.4), and prints the line that it does not understand. Other
//! releases of YAKt ignore the file.

use std::ffi::OsStr;
use std::fs;
use std::io;
use std::path::Path;

use anyhow::{Context, ensure};

use super::bootstrap_checkpoint::LOG_DIRECTORY;
use yakt_core::base::files::{create_directory, read_small_file, write_durably};

/// Name of the file, in the folder of the metadata log.
pub(crate) const FILE: &str = "leader-epoch-checkpoint";
/// The contents of the file, and so the end of Kafka's error message.
const TEXT: &str = "this directory belongs to a YAKt controller. Start YAKt on it, or set another log.dirs for Kafka\n";
/// A broker writes this file into each of its log directories.
const BROKERS_FILE: &str = "recovery-point-offset-checkpoint";

/// Writes the guard, unless the folder of the log belongs to a Kafka process.
pub(crate) fn write(directory: &Path) -> anyhow::Result<()> {
    let folder = directory.join(LOG_DIRECTORY);
    // A plain file in the place of the folder stops Kafka as well.
    if folder.is_file() || directory.join(BROKERS_FILE).exists() || holds_segments(&folder)? {
        return Ok(());
    }
    write_beside_log(directory)
}

/// Writes the guard, also into the log of a Kafka controller, which then cannot start again.
pub(crate) fn write_beside_log(directory: &Path) -> anyhow::Result<()> {
    let folder = directory.join(LOG_DIRECTORY);
    if is_guard_file(&folder.join(FILE)) {
        return Ok(());
    }
    create_directory(&folder)?;
    write_durably(&folder.join(FILE), TEXT.as_bytes())
}

/// Removes the guard, if it is there. Kafka makes its own file again from the log.
pub(crate) fn remove(directory: &Path) -> anyhow::Result<()> {
    let folder = directory.join(LOG_DIRECTORY);
    let path = folder.join(FILE);
    if !is_guard_file(&path) {
        return Ok(());
    }
    let remove_result = fs::remove_file(&path).and_then(|()| fs::File::open(&folder)?.sync_all());
    remove_result.with_context(|| format!("cannot remove {}", path.display()))
}

pub(super) fn is_guard_file(path: &Path) -> bool {
    read_small_file(path).is_ok_and(|text| text == TEXT.as_bytes())
}

/// Whether the folder of a metadata log holds segments. Only Kafka writes them.
pub(crate) fn holds_segments(folder: &Path) -> anyhow::Result<bool> {
    let entries = match fs::read_dir(folder) {
        Err(error)
            if [io::ErrorKind::NotFound, io::ErrorKind::NotADirectory].contains(&error.kind()) =>
        {
            return Ok(false);
        }
        entries => entries.with_context(|| format!("cannot list {}", folder.display()))?,
    };
    for entry in entries {
        let name = entry.with_context(|| format!("cannot list {}", folder.display()))?.file_name();
        if Path::new(&name).extension() == Some(OsStr::new("log")) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Refuses the directory of a Kafka controller that has run, because YAKt cannot use its log.
pub(crate) fn refuse_kafka_log(directory: &Path) -> anyhow::Result<()> {
    let folder = directory.join(LOG_DIRECTORY);
    ensure!(
        !holds_segments(&folder)?,
        "{} holds the log of an Apache Kafka controller; give YAKt another directory, and migrate that cluster with \
         yakt take-over, or convert the directories of all controllers with yakt migrate-in-place",
        folder.display()
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_blocking_kafka_startup_is_written_only_without_kafka_log() {
        let is_guarded = |prepare: &dyn Fn(&Path)| {
            let root = tempfile::tempdir().unwrap();
            prepare(root.path());
            write(root.path()).unwrap();
            let text = fs::read_to_string(root.path().join(LOG_DIRECTORY).join(FILE));
            text.is_ok_and(|text| text.contains("belongs to a YAKt controller"))
        };
        let folder = |root: &Path| {
            let folder = root.join(LOG_DIRECTORY);
            fs::create_dir(&folder).unwrap();
            folder
        };
        assert!(is_guarded(&|_| {}));
        assert!(is_guarded(&|root| fs::write(folder(root).join(FILE), "0\n0\n").unwrap()));
        assert!(!is_guarded(&|root| fs::write(folder(root).join("0.log"), "").unwrap()));
        assert!(!is_guarded(&|root| fs::write(root.join(BROKERS_FILE), "0\n0\n").unwrap()));
        assert!(!is_guarded(&|root| fs::write(root.join(LOG_DIRECTORY), "").unwrap()));
    }
}
