//! Warnings about a request that is answered all the same: an unconfirmed state, doubtful values, and incomplete results.
//! They, and the kinds that a response leaves out for lack of a right, are headers of the response, and a part of the
//! body where its format has room for them.

use std::sync::{Arc, Mutex};

use axum::body::{Body, HttpBody};
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::response::Response;
use bytes::Bytes;
use futures::StreamExt;

use super::auth::hidden_kinds::HiddenJson;
use super::held_responses::HeldBytes;
use yakt_core::base::locks::lock;
use yakt_core::base::text::escaping::escape_line;

/// The header; there is one for each warning.
const WARNING: HeaderName = HeaderName::from_static("yakt-warning");
/// The field in the JSON responses of `/v1`.
pub(super) const FIELD: &str = "query_warnings";
/// The header and the field with the hidden kinds.
const HIDDEN: HeaderName = HeaderName::from_static("yakt-hidden");
pub(super) const HIDDEN_FIELD: &str = "hidden";
/// Most warnings in a response, and characters in a warning: proxies limit the size of headers.
const WARNINGS_MAX: usize = 5;
const WARNING_CHARS_MAX: usize = 600;

/// The warnings of one request. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct QueryWarnings(Arc<Mutex<(Vec<String>, Vec<HiddenJson>)>>);

impl QueryWarnings {
    /// Adds a sentence.
    pub(crate) fn add(&self, warning: String) {
        let (warnings, _) = &mut *lock(&self.0);
        match warnings.len() {
            _ if warnings.contains(&warning) => {}
            ..WARNINGS_MAX => warnings.push(warning),
            WARNINGS_MAX => warnings.push("Further warnings are left out.".to_owned()),
            _ => {}
        }
    }

    pub(super) fn set_hidden(&self, hidden: Vec<HiddenJson>) {
        lock(&self.0).1 = hidden;
    }

    /// Adds the warnings to a response. The bodies of routes outside `/v1` stay as they are.
    pub(super) fn add_to_response(&self, mut response: Response, is_v1: bool) -> Response {
        let (warnings, hidden) = std::mem::take(&mut *lock(&self.0));
        // A refused request has ignored nothing, and its error names the parameter.
        if (warnings.is_empty() && hidden.is_empty())
            || response.status() == StatusCode::BAD_REQUEST
        {
            return response;
        }
        let length = response.body().size_hint().exact();
        let headers = response.headers_mut();
        for value in
            warnings.iter().filter_map(|warning| HeaderValue::from_str(&header_text(warning)).ok())
        {
            headers.append(WARNING, value);
        }
        let mut fields = String::new();
        if !warnings.is_empty() {
            fields += &format!("\"{FIELD}\":{},", serde_json::json!(warnings));
        }
        if !hidden.is_empty() {
            let kinds = Vec::from_iter(hidden.iter().map(|it| it.kind)).join(", ");
            headers.insert(HIDDEN, HeaderValue::from_str(&kinds).expect("kinds are ASCII words"));
            let list = serde_json::to_string(&hidden).expect("it has only texts");
            fields += &format!("\"{HIDDEN_FIELD}\":{list},");
        }
        let (prefix, skipped_bytes) = match headers
            .get(header::CONTENT_TYPE)
            .map(HeaderValue::as_bytes)
        {
            // The prefix replaces the opening brace. All these objects have a field.
            Some(b"application/json") if is_v1 => (format!("{{{fields}"), 1),
            Some(b"text/event-stream") if !warnings.is_empty() => (
                warnings.iter().map(|warning| format!(": {}\n", escape_line(warning))).collect(),
                0,
            ),
            _ => return response,
        };
        match length {
            Some(length) => {
                let length = (length + prefix.len() as u64).saturating_sub(skipped_bytes as u64);
                headers.insert(header::CONTENT_LENGTH, length.into())
            }
            None => headers.remove(header::CONTENT_LENGTH),
        };
        let held_bytes = response.body().size_hint().lower() as usize;
        response.extensions_mut().get_or_insert(HeldBytes(held_bytes));
        let mut prefix = Some(prefix);
        let prepend = move |chunk: Result<Bytes, axum::Error>| {
            chunk.map(|chunk| match prefix.take() {
                Some(prefix) => [prefix.as_bytes(), chunk.get(skipped_bytes..).unwrap_or_default()]
                    .concat()
                    .into(),
                None => chunk,
            })
        };
        response.map(|body| Body::from_stream(body.into_data_stream().map(prepend)))
    }
}

/// Printable ASCII of limited length.
fn header_text(warning: &str) -> String {
    let escaped_text = escape_line(warning);
    let ascii = |character: char| {
        if character.is_ascii() {
            character.to_string()
        } else {
            character.escape_unicode().to_string()
        }
    };
    let mut text: String = escaped_text.chars().map(ascii).collect();
    if text.len() > WARNING_CHARS_MAX {
        text.replace_range(WARNING_CHARS_MAX.., "...");
    }
    text
}
