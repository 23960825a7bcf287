//! Authentication and authorization of HTTP requests.

pub(super) mod authentication;
pub(super) mod authorization;
pub(super) mod hidden_kinds;
pub(super) mod login;
pub(super) mod reader_rights;
mod rights_changes;
pub(super) mod visible_changes;
