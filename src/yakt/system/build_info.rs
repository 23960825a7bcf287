//! The release and the commit of this build. `build.rs` finds the commit.

/// The number of the release.
pub(crate) const RELEASE: &str = env!("CARGO_PKG_VERSION");
/// The abbreviated commit, or "unknown" for a build without git.
pub(crate) const COMMIT: &str = env!("YAKT_BUILD_COMMIT");
/// Both, as operators see them: "0.7.0 (commit 13509a21)".
pub(crate) const RELEASE_AND_COMMIT: &str =
    concat!(env!("CARGO_PKG_VERSION"), " (commit ", env!("YAKT_BUILD_COMMIT"), ")");

/// The oldest release that can run in one quorum with this one, as major and minor version.
const PEER_RELEASE_MIN: (u32, u32) = (0, 7);

/// What an operator has to know about a controller of an older release, after "controller 3".
pub(crate) const TOO_OLD: &str = "runs a release before 0.7.0, which cannot be in one quorum with \
    this one. Upgrade all controllers to 0.7.0 first, and then to this release";

/// Whether a controller that reports this [`RELEASE_AND_COMMIT`] cannot be a peer.
pub(crate) fn is_too_old(release_and_commit: &str) -> bool {
    let mut numbers = release_and_commit.split('.').map_while(|number| number.parse().ok());
    numbers.next().zip(numbers.next()).is_some_and(|release| release < PEER_RELEASE_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_are_compared_by_their_numbers() {
        let releases =
            ["0.6.9 (commit a)", "0.7.0 (commit b)", "0.10.0", "1.0.0", RELEASE_AND_COMMIT];
        assert_eq!(releases.map(is_too_old), [true, false, false, false, false]);
    }
}
