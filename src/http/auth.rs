//! Authentication and authorization of HTTP requests.

pub(super) mod authentication;
pub(super) mod authorization;
