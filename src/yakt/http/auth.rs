//! Authentication and authorization of HTTP requests.

pub(super) mod authentication;
pub(super) mod authorization;
pub(super) mod reader_rights;
mod rights_changes;
mod visible_changes;
