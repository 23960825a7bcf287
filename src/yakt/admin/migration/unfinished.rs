//! The files that mark a directory as incomplete during a migration or a recovery, and the check for them.

use std::path::Path;

use anyhow::{Result, ensure};

use super::in_place::migration_directory::check_is_not_sealed;

/// Exists until `yakt take-over` has written the whole directory.
pub(super) const TAKE_OVER_MARKER: &str = "take-over.unfinished";
/// Exists while `yakt recover` exchanges files. It names the current step and the folder for the old files.
pub(crate) const RECOVERY_MARKER: &str = "recover.unfinished";
/// Marks the directory of `yakt observe`, whose log may lack committed records.
pub(crate) const OBSERVER_MARKER: &str = "observer.properties";

/// Refuses a directory in which a migration or a recovery was interrupted, and that of an observer.
pub(crate) fn check_no_unfinished_migration(directory: &Path) -> Result<()> {
    ensure!(
        !directory.join(OBSERVER_MARKER).exists(),
        "{} holds the history of yakt observe, from which no controller can start: name another directory. To replace \
         Apache's controllers, see docs/migrate.md",
        directory.display()
    );
    ensure!(
        !directory.join(TAKE_OVER_MARKER).exists(),
        "yakt take-over was interrupted in {}: remove that directory, and run it again",
        directory.display()
    );
    check_is_not_sealed(directory, None)?;
    ensure!(
        !directory.join(RECOVERY_MARKER).exists(),
        "yakt recover was interrupted in {}: run it again, with -c alone, to finish it",
        directory.display()
    );
    Ok(())
}
