//! What rules need to answer a read from the published state.

use crate::feed::PublishedState;
use crate::system::entropy::random_source;
use yakt_core::rules::{Caller, ReadContext};
use yakt_core::settings::Settings;

/// The context for reads of this caller in this request version.
pub fn view<'a>(
    published_state: &'a PublishedState,
    settings: &'a Settings,
    caller: &'a Caller,
    version: i16,
) -> ReadContext<'a> {
    let PublishedState { image, quorum, broker_files, .. } = published_state;
    let random = random_source;
    ReadContext {
        image,
        quorum,
        caller,
        settings,
        broker_files,
        version,
        past_offset: None,
        random,
    }
}
