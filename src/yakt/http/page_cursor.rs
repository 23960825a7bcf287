//! The `next` of a list: the sort key of the first row that was not returned, as opaque text.
//!
//! A key means the same in every state and on every node. So no row that stays is skipped or repeated, whatever happens to the
//! other rows between two pages.

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::response::HttpError;

pub(super) fn encode(key: &impl Serialize) -> String {
    BASE64_URL_SAFE_NO_PAD
        .encode(serde_json::to_vec(&[key]).expect("a key has only numbers and texts"))
}

/// The key in the parameter `from`; `None`: the list begins at its first row.
pub(super) fn decode<K: DeserializeOwned>(text: Option<&str>) -> Result<Option<K>, HttpError> {
    let Some(text) = text.filter(|text| !["", "0"].contains(text)) else { return Ok(None) };
    let key = BASE64_URL_SAFE_NO_PAD
        .decode(text)
        .ok()
        .and_then(|json| serde_json::from_slice(&json).ok());
    key.map(|[key]: [K; 1]| Some(key)).ok_or_else(|| {
        HttpError::bad_request(
            "from must be the next of the previous page of this list, in the same order.",
        )
    })
}

/// The parameter `skip`. A number of rows says where a page begins only in a state that cannot change.
pub(super) fn parse_skip(text: Option<&str>, is_state_fixed: bool) -> Result<usize, HttpError> {
    match text.map_or(Ok(0), str::parse::<u32>) {
        Ok(count) if count == 0 || is_state_fixed => Ok(count as usize),
        Ok(_) => Err(HttpError::bad_request(
            "skip needs an offset in at. To get the next page, pass next as from.",
        )),
        Err(_) => Err(HttpError::bad_request("skip must be a whole number.")),
    }
}
