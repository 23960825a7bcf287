//! Lists as CSV for spreadsheets (RFC 4180): `format=csv`, or `Accept: text/csv`.
//!
//! Client ids, users and topics can come from untrusted clients, and spreadsheets evaluate text that begins
//! like a formula. Such text gets an apostrophe in front. Where the comma is the decimal separator,
//! spreadsheets end a cell at a semicolon and ignore the quotes around it, so a formula can also begin in the
//! middle of a text.

use std::borrow::Cow;

use anyhow::{anyhow, ensure};
use axum::Extension;
use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::{HeaderName, HeaderValue, StatusCode, Uri, header, request};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use futures::{FutureExt, Stream, StreamExt, stream};
use serde::Serialize;
use serde_json::Value;

use super::held_responses::HeldBytes;
use super::history::state_at::PinnedState;
use super::history::work_queue::{ListQueue, WorkQueue};
use super::query_parameters::parameters_of;
use super::response::HttpError;
use yakt_core::base::refusal;
use yakt_core::base::time_and_random::utc;

/// Maximum size of a response that is converted to CSV.
const RESPONSE_BYTES_MAX: usize = 256 * 1024 * 1024;
/// Converting this many bytes of JSON takes about as long as looking at one partition.
const BYTES_PER_ITEM: usize = 4;
/// The header that says where the next part begins, like `next` in JSON; absent: there is no more.
const NEXT: HeaderName = HeaderName::from_static("yakt-next");

/// What a page of the history counts as in the memory for responses, because its size is not known beforehand.
const STREAMED_PAGE_BYTES: usize = 2 * 1024 * 1024;

/// The end of a file that lacks rows.
const INCOMPLETE_ROW: &str = "ERROR: this file is incomplete\r\n";

const CONTENT_TYPE: HeaderValue =
    HeaderValue::from_static("text/csv; charset=utf-8; header=present");

/// Marks a request for CSV. Its handler may respond with [`CsvFormat::stream_pages`] instead of JSON.
#[derive(Clone, Copy)]
pub(crate) struct CsvRequested;

/// Columns that a file has only if the response has the field `sizes`.
const SIZE_COLUMNS: &[&str] = &["bytes", "disk_bytes", "fullest_disk_percent", "disks"];

/// How to convert a JSON response to CSV.
#[derive(Debug)]
pub(super) struct CsvFormat {
    /// The list that has the rows.
    pub(super) rows_key: &'static str,
    /// A list in each row. Each of its elements gets a row of its own.
    pub(super) nested_list_key: Option<&'static str>,
    /// The fields that become columns, of a row or of its inner element. Programs may count columns, so new ones go last.
    pub(super) columns: &'static [&'static str],
}

/// `/v1/audit`.
pub(super) const AUDIT: &CsvFormat = &CsvFormat {
    rows_key: "entries",
    nested_list_key: Some("changes"),
    columns: &[
        "time",
        "offset",
        "principal",
        "client_id",
        "host",
        "api",
        "because",
        "action",
        "key",
        "text",
    ],
};
/// `/v1/topics`.
pub(super) const TOPICS: &CsvFormat = &CsvFormat {
    rows_key: "topics",
    nested_list_key: None,
    columns: &[
        "name",
        "id",
        "partition_count",
        "replication_factor",
        "min_insync_replicas",
        "cleanup_policy",
        "retention_ms",
        "states",
        "config",
        "assumed",
        "bytes",
        "disk_bytes",
        "retention_bytes",
        "retention_limit",
        "protected",
    ],
};
/// `/v1/partitions`.
pub(super) const ALL_PARTITIONS: &CsvFormat = &CsvFormat {
    rows_key: "partitions",
    nested_list_key: None,
    columns: &[
        "topic",
        "partition",
        "leader",
        "replicas",
        "isr",
        "adding",
        "removing",
        "states",
        "bytes",
        "disk_bytes",
    ],
};
/// `/v1/brokers`.
pub(super) const BROKERS: &CsvFormat = &CsvFormat {
    rows_key: "brokers",
    nested_list_key: None,
    columns: &[
        "id",
        "status",
        "rack",
        "leader_count",
        "replica_count",
        "epoch",
        "endpoints",
        "out_of_sync_count",
        "in_controlled_shutdown",
        "demoted",
        "changed_at",
        "leader_skew_percent",
        "replica_skew_percent",
        "log_dirs",
        "bytes",
        "fullest_disk_percent",
        "disks",
    ],
};
/// `/v1/quotas`.
pub(super) const QUOTAS: &CsvFormat =
    &CsvFormat { rows_key: "quotas", nested_list_key: None, columns: &["entity", "quotas"] };
/// `/v1/users`.
pub(super) const USERS: &CsvFormat = &CsvFormat {
    rows_key: "users",
    nested_list_key: None,
    columns: &["user", "mechanism", "iterations"],
};
/// `/v1/topics/{name}`: its partitions.
pub(super) const PARTITIONS: &CsvFormat = &CsvFormat {
    rows_key: "partitions",
    nested_list_key: None,
    columns: &[
        "topic",
        "partition",
        "leader",
        "replicas",
        "isr",
        "elr",
        "adding",
        "removing",
        "recovering",
        "leader_epoch",
        "partition_epoch",
    ],
};
/// `/v1/acls`.
pub(super) const ACLS: &CsvFormat = &CsvFormat {
    rows_key: "acls",
    nested_list_key: None,
    columns: &[
        "text",
        "principal",
        "host",
        "operation",
        "permission",
        "resource",
        "name",
        "pattern",
        "id",
    ],
};

impl CsvFormat {
    /// Converts the response to CSV, if the client asked for that. Without `limit`, the further pages of the same state follow.
    pub(super) async fn csv_middleware(
        State(format): State<&'static Self>,
        Extension(ListQueue(queue)): Extension<ListQueue>,
        mut request: Request,
        next_handler: Next,
    ) -> Response {
        let result = match is_csv_requested(&request) {
            Ok(true) => {
                request.extensions_mut().insert(CsvRequested);
                request.extensions_mut().insert(PinnedState::default());
                Box::pin(format.respond(request.into_parts().0, next_handler, queue)).await
            }
            Ok(false) => Ok(next_handler.run(request).await),
            Err(error) => Err(error),
        };
        let mut response = result.into_response();
        response.headers_mut().append(header::VARY, HeaderValue::from_static("accept"));
        response
    }

    async fn respond(
        &'static self,
        mut request: request::Parts,
        handler: Next,
        queue: WorkQueue,
    ) -> Result<Response, HttpError> {
        let response =
            handler.clone().run(Request::from_parts(request.clone(), Body::empty())).await;
        let is_converted = response
            .headers()
            .get(header::CONTENT_TYPE)
            .is_some_and(|value| *value == CONTENT_TYPE);
        if is_converted || response.status() != StatusCode::OK {
            return Ok(response);
        }
        let (mut parts, body) = response.into_parts();
        let (text, next) = self.convert_page(body, true, &queue).await?;
        parts.headers.remove(header::CONTENT_LENGTH);
        parts.headers.insert(header::CONTENT_TYPE, CONTENT_TYPE);
        if next.is_none() || query_value(&request.uri, "limit").is_some() {
            parts
                .headers
                .extend(next.and_then(|next| Some((NEXT, HeaderValue::from_str(&next).ok()?))));
            return Ok(Response::from_parts(parts, Body::from(text)));
        }
        parts.extensions.insert(HeldBytes(text.len()));
        let queue = queue.for_download();
        request.extensions.insert(ListQueue(queue.clone()));
        let later_pages = stream::try_unfold(next, move |next| {
            let (mut request, handler, queue) = (request.clone(), handler.clone(), queue.clone());
            async move {
                let Some(next) = next else { return Ok(None) };
                request.uri = uri_of_page(&request.uri, &next)?;
                let response = handler.run(Request::from_parts(request, Body::empty())).await;
                ensure!(
                    response.status() == StatusCode::OK,
                    "a page has the status {}",
                    response.status()
                );
                self.convert_page(response.into_body(), false, &queue)
                    .await
                    .map(Some)
                    .map_err(|error| anyhow!("{error}"))
            }
        });
        Ok(Response::from_parts(parts, body_of_pages(stream::iter([Ok(text)]).chain(later_pages))))
    }

    /// The rows of a page in JSON, and its `next`.
    async fn convert_page(
        &'static self,
        body: Body,
        has_header: bool,
        queue: &WorkQueue,
    ) -> Result<(Vec<u8>, Option<String>), HttpError> {
        let json = to_bytes(body, RESPONSE_BYTES_MAX).await.map_err(|_| refusal::internal())?;
        let items = json.len() / BYTES_PER_ITEM;
        let convert = move || {
            let json: Value = serde_json::from_slice(&json)?;
            let next = Some(format_value(&json["next"])).filter(|next| !next.is_empty());
            Ok((self.write_csv(&json, has_header)?, next))
        };
        queue.run_if_large(items, convert).await
    }

    /// One file of all pages, each read when the client has taken the previous one.
    pub(super) fn stream_pages(
        &'static self,
        pages: impl Stream<Item = Result<impl Serialize, HttpError>> + Send + 'static,
    ) -> Response {
        let text = pages.enumerate().map(|(index, page)| {
            let page = page.map_err(|error| anyhow!("{error}"))?;
            self.write_csv(&serde_json::to_value(page)?, index == 0)
        });
        (
            [(header::CONTENT_TYPE, CONTENT_TYPE)],
            Extension(HeldBytes(STREAMED_PAGE_BYTES)),
            body_of_pages(text),
        )
            .into_response()
    }

    fn write_csv(&self, json: &Value, has_header: bool) -> anyhow::Result<Vec<u8>> {
        let mut writer =
            csv::WriterBuilder::new().terminator(csv::Terminator::CRLF).from_writer(Vec::new());
        let mut columns = self.columns.to_vec();
        columns.retain(|name| json.get("sizes").is_some() || !SIZE_COLUMNS.contains(name));
        if has_header {
            writer.write_record(&columns)?;
        }
        for row in json[self.rows_key].as_array().into_iter().flatten() {
            let single_row = std::slice::from_ref(row);
            let nested_rows =
                self.nested_list_key.and_then(|nested_rows| row[nested_rows].as_array());
            for element in nested_rows.map_or(single_row, Vec::as_slice) {
                let column_value = |name: &&str| {
                    [element, row, &row["disks"]].into_iter().find_map(|it| it.get(name))
                };
                writer.write_record(
                    columns.iter().map(|name| format_cell(name, column_value(name))),
                )?;
            }
        }
        Ok(writer.into_inner()?)
    }
}

/// An error breaks the connection, so that clients do not take the file for complete. A last row says so too, because a proxy
/// that speaks HTTP/1.0 cannot tell a broken connection from the end.
fn body_of_pages(pages: impl Stream<Item = anyhow::Result<Vec<u8>>> + Send + 'static) -> Body {
    Body::from_stream(pages.flat_map(|page| match page {
        Ok(text) => stream::iter([Ok(text)]).boxed(),
        Err(error) => {
            // hyper sends what it holds only while the body has nothing more.
            let error = stream::once(tokio::task::yield_now().map(|()| Err(error)));
            stream::iter([Ok(INCOMPLETE_ROW.into())]).chain(error).boxed()
        }
    }))
}

fn query_value<'a>(uri: &'a Uri, name: &str) -> Option<Cow<'a, str>> {
    parameters_of(uri).find(|(candidate, _)| candidate == name).map(|(_, value)| value)
}

/// The same query, but from this cursor on.
fn uri_of_page(uri: &Uri, next: &str) -> anyhow::Result<Uri> {
    let mut query = form_urlencoded::Serializer::new(String::new());
    query
        .extend_pairs(parameters_of(uri).filter(|(name, _)| name != "from" && name != "skip"))
        .append_pair("from", next);
    Ok(format!("{}?{}", uri.path(), query.finish()).parse()?)
}

fn is_csv_requested(request: &Request) -> Result<bool, HttpError> {
    match query_value(request.uri(), "format").as_deref() {
        Some("csv") => Ok(true),
        Some("json") => Ok(false),
        Some(_) => Err(HttpError::bad_request("format must be json or csv.")),
        None => {
            let accept =
                request.headers().get(header::ACCEPT).and_then(|value| value.to_str().ok());
            Ok(accept.is_some_and(|value| value.trim_start().starts_with("text/csv")))
        }
    }
}

fn format_cell(column: &str, value: Option<&Value>) -> String {
    match value {
        None => String::new(),
        Some(Value::Number(time)) if ["time", "changed_at"].contains(&column) => {
            utc(time.as_i64().unwrap_or_default())
        }
        Some(Value::Array(endpoints)) if column == "endpoints" => {
            escape_formulas(&endpoints.iter().map(format_address).collect::<Vec<_>>().join(" "))
        }
        Some(disks) if column == "disks" => escape_formulas(&format_value(&disks["log_dirs"])),
        Some(Value::Number(number)) => number.to_string(),
        Some(value) => escape_formulas(&format_value(value)),
    }
}

/// `kafka-1:9092`, `[::1]:9092`.
fn format_address(endpoint: &Value) -> String {
    let (host, port) = (format_value(&endpoint["host"]), &endpoint["port"]);
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// A value as text. Only the whole text is escaped, because a formula cannot begin after `=` or a space.
fn format_value(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Array(list) => list.iter().map(format_value).collect::<Vec<_>>().join(" "),
        Value::Object(fields) => {
            let pair = |(name, value)| format!("{name}={}", format_value(value));
            fields.iter().map(pair).collect::<Vec<_>>().join(" ")
        }
        value => value.to_string(),
    }
}

/// Characters that must not begin a cell, according to OWASP's page on CSV injection, and their full-width
/// forms.
const FORMULA_PREFIXES: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];
/// Characters that end a cell in place of the comma, or a row if quotes are ignored.
const CELL_SEPARATORS: [char; 4] = [';', '\t', '\r', '\n'];

fn escape_formulas(text: &str) -> String {
    let mut escaped_text = String::with_capacity(text.len() + 1);
    for part in text.split_inclusive(CELL_SEPARATORS) {
        // Some programs skip blanks, and quotes that open nothing.
        if part.trim_start_matches([' ', '"']).starts_with(FORMULA_PREFIXES) {
            escaped_text.push('\'');
        }
        escaped_text.push_str(part);
    }
    if text.starts_with(CELL_SEPARATORS) { format!("'{escaped_text}") } else { escaped_text }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[tokio::test]
    async fn broken_file_ends_with_a_row_and_an_error() {
        let mut chunks = body_of_pages(stream::iter([Ok(b"a\r\n".to_vec()), Err(anyhow!("lost"))]))
            .into_data_stream();
        for expected in ["a\r\n", INCOMPLETE_ROW] {
            assert_eq!(chunks.next().await.unwrap().unwrap(), expected);
        }
        assert!(chunks.next().await.unwrap().is_err());
    }

    #[test]
    fn formulas_are_escaped_after_every_separator() {
        for (text, expected) in [
            ("x;=HYPERLINK(1)", "x;'=HYPERLINK(1)"),
            ("x; \"=1+1\"", "x;' \"=1+1\""),
            ("a\n@b\t+c;-d", "a\n'@b\t'+c;'-d"),
            (" =1", "' =1"),
            ("＝1", "'＝1"),
            (";x", "';x"),
            ("a=b;c=d, e-f", "a=b;c=d, e-f"),
            ("", ""),
        ] {
            assert_eq!(escape_formulas(text), expected);
        }
    }

    #[test]
    fn lists_and_maps_are_escaped_as_a_whole() {
        for (value, expected) in [
            (json!({"retention.ms": "-1", "a": "b"}), "retention.ms=-1 a=b"),
            (json!({"a": "x;=1"}), "a=x;'=1"),
            (json!({"=a": "1"}), "'=a=1"),
            (json!(["=1", "-2"]), "'=1 -2"),
        ] {
            assert_eq!(format_cell("config", Some(&value)), expected);
        }
    }

    #[test]
    fn csv_has_one_escaped_row_per_change() {
        let change = |text: &str| json!({"action": "a", "key": "k", "text": text});
        let entry = json!({"time": 1_700_000_000_123_i64, "offset": 7, "principal": "User:a", "client_id": "=1+1",
            "host": null, "api": "CreateTopics", "because": null, "changes": [change("x, \"y\""), change("-2")]});
        let csv_bytes = AUDIT.write_csv(&json!({"entries": [entry]}), true).unwrap();
        let expected = "time,offset,principal,client_id,host,api,because,action,key,text\r\n\
            2023-11-14T22:13:20Z,7,User:a,'=1+1,,CreateTopics,,a,k,\"x, \"\"y\"\"\"\r\n\
            2023-11-14T22:13:20Z,7,User:a,'=1+1,,CreateTopics,,a,k,'-2\r\n";
        assert_eq!(String::from_utf8(csv_bytes).unwrap(), expected);
        let partition = json!({"topic": "t", "partition": 0, "leader": -1, "replicas": [1, 2], "recovering": false});
        let csv_bytes = PARTITIONS.write_csv(&json!({"partitions": [partition]}), true).unwrap();
        assert!(String::from_utf8(csv_bytes).unwrap().ends_with("\r\nt,0,-1,1 2,,,,,false,,\r\n"));
    }
}
