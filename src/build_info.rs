//! The release and the commit of this build. `build.rs` finds the commit.

/// The number of the release.
pub(crate) const RELEASE: &str = env!("CARGO_PKG_VERSION");
/// The abbreviated commit, or "unknown" for a build without git.
pub(crate) const COMMIT: &str = env!("YAKT_BUILD_COMMIT");
/// Both, as operators see them: "0.3.0 (commit 54508c63)".
pub(crate) const RELEASE_AND_COMMIT: &str =
    concat!(env!("CARGO_PKG_VERSION"), " (commit ", env!("YAKT_BUILD_COMMIT"), ")");
