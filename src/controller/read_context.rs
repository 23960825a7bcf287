//! What rules need to answer a read from the published state.

use crate::feed::PublishedState;
use crate::rules::{Caller, ReadContext};
use crate::settings::Settings;
use crate::time_and_random::RandomSource;

/// The context for reads of this caller in this request version.
pub fn view<'a>(
    published_state: &'a PublishedState,
    settings: &'a Settings,
    caller: &'a Caller,
    version: i16,
) -> ReadContext<'a> {
    let image = &published_state.image;
    let quorum = &published_state.quorum;
    ReadContext { image, quorum, caller, settings, version, random: RandomSource::from_entropy }
}
