//! The store of a stopped node: its committed state, its whole log, and the import of a log.

pub(super) mod committed_state;
pub(super) mod import_log;
pub(super) mod replay;
pub(super) mod unapplied_log;
pub(super) mod whole_log;
