//! Lists as CSV for spreadsheets (RFC 4180): `format=csv`, or `Accept: text/csv`.
//!
//! Client ids, users and topics can come from untrusted clients, and spreadsheets evaluate text that begins
//! like a formula. Such text gets an apostrophe in front. Where the comma is the decimal separator,
//! spreadsheets end a cell at a semicolon and ignore the quotes around it, so a formula can also begin in the
//! middle of a text.

use axum::Extension;
use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::response::Parts;
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use futures::{Stream, StreamExt};
use serde::Serialize;
use serde_json::Value;

use super::history::work_queue::ListQueue;
use super::response::HttpError;
use yakt_core::base::refusal;
use yakt_core::base::time_and_random::utc;

/// Maximum size of a response that is converted to CSV.
const RESPONSE_BYTES_MAX: usize = 256 * 1024 * 1024;
/// Converting this many bytes of JSON takes about as long as looking at one partition.
const BYTES_PER_ITEM: usize = 4;
/// The header that says where the next part begins, like `next` in JSON; absent: there is no more.
const NEXT: HeaderName = HeaderName::from_static("yakt-next");

const CONTENT_TYPE: HeaderValue =
    HeaderValue::from_static("text/csv; charset=utf-8; header=present");

/// Marks a request for CSV. Its handler may respond with [`CsvFormat::stream_pages`] instead of JSON.
#[derive(Clone, Copy)]
pub(crate) struct CsvRequested;

/// Columns that follow the others if the response has the field `sizes`.
const SIZE_COLUMNS: &[&str] = &["bytes", "disk_bytes"];

/// How to convert a JSON response to CSV.
#[derive(Debug)]
pub(super) struct CsvFormat {
    /// The list that has the rows.
    pub(super) rows_key: &'static str,
    /// A list in each row. Each of its elements gets a row of its own.
    pub(super) nested_list_key: Option<&'static str>,
    /// The fields that become columns, of a row or of its inner element.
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
    ],
};
/// `/v1/partitions`.
pub(super) const ALL_PARTITIONS: &CsvFormat = &CsvFormat {
    rows_key: "partitions",
    nested_list_key: None,
    columns: &["topic", "partition", "leader", "replicas", "isr", "adding", "removing", "states"],
};
/// `/v1/brokers`.
pub(super) const BROKERS: &CsvFormat = &CsvFormat {
    rows_key: "brokers",
    nested_list_key: None,
    columns: &["id", "status", "rack", "leader_count", "replica_count", "epoch"],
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
    /// Converts the response to CSV, if the client asked for that.
    pub(super) async fn csv_middleware(
        State(csv_table): State<&'static Self>,
        Extension(ListQueue(queue)): Extension<ListQueue>,
        mut request: Request,
        next_handler: Next,
    ) -> Response {
        let is_csv = match is_csv_requested(&request) {
            Ok(is_csv) => is_csv,
            Err(error) => return error.into_response(),
        };
        if is_csv {
            request.extensions_mut().insert(CsvRequested);
        }
        let mut response = next_handler.run(request).await;
        response.headers_mut().append(header::VARY, HeaderValue::from_static("accept"));
        let is_converted = response
            .headers()
            .get(header::CONTENT_TYPE)
            .is_some_and(|value| *value == CONTENT_TYPE);
        if !is_csv || is_converted || response.status() != StatusCode::OK {
            return response;
        }
        let (parts, body) = response.into_parts();
        let Ok(json) = to_bytes(body, RESPONSE_BYTES_MAX).await else {
            return HttpError::from(refusal::internal()).into_response();
        };
        queue
            .respond(json.len() / BYTES_PER_ITEM, move || csv_table.convert_response(parts, &json))
            .await
    }

    fn convert_response(&self, mut parts: Parts, json: &[u8]) -> Response {
        let json = serde_json::from_slice::<Value>(json).map_err(anyhow::Error::from);
        let csv_result = json.and_then(|json| Ok((self.write_csv(&json, true)?, json)));
        let Ok((text, json)) = csv_result else {
            return HttpError::from(refusal::internal()).into_response();
        };
        let next_cursor = match &json["next"] {
            Value::Null => None,
            Value::String(next_cursor) => HeaderValue::from_str(next_cursor).ok(),
            next => HeaderValue::from_str(&next.to_string()).ok(),
        };
        parts.headers.extend(next_cursor.map(|next_cursor| (NEXT, next_cursor)));
        parts.headers.remove(header::CONTENT_LENGTH);
        parts.headers.insert(header::CONTENT_TYPE, CONTENT_TYPE);
        Response::from_parts(parts, Body::from(text))
    }

    /// One file of all pages, each read when the client has taken the previous one. An error breaks the connection, so
    /// that clients do not take the file for complete.
    pub(super) fn stream_pages(
        &'static self,
        pages: impl Stream<Item = Result<impl Serialize, HttpError>> + Send + 'static,
    ) -> Response {
        let text = pages.enumerate().map(|(index, page)| {
            let page = page.map_err(|error| anyhow::anyhow!("{error}"))?;
            self.write_csv(&serde_json::to_value(page)?, index == 0)
        });
        ([(header::CONTENT_TYPE, CONTENT_TYPE)], Body::from_stream(text)).into_response()
    }

    fn write_csv(&self, json: &Value, has_header: bool) -> anyhow::Result<Vec<u8>> {
        let mut writer =
            csv::WriterBuilder::new().terminator(csv::Terminator::CRLF).from_writer(Vec::new());
        let size_columns = if json.get("sizes").is_some() { SIZE_COLUMNS } else { &[] };
        let columns = [self.columns, size_columns].concat();
        if has_header {
            writer.write_record(&columns)?;
        }
        for row in json[self.rows_key].as_array().into_iter().flatten() {
            let single_row = std::slice::from_ref(row);
            let nested_rows =
                self.nested_list_key.and_then(|nested_rows| row[nested_rows].as_array());
            for element in nested_rows.map_or(single_row, Vec::as_slice) {
                let column_value = |name: &&str| element.get(name).or_else(|| row.get(name));
                writer.write_record(
                    columns.iter().map(|name| format_cell(name, column_value(name))),
                )?;
            }
        }
        Ok(writer.into_inner()?)
    }
}

fn is_csv_requested(request: &Request) -> Result<bool, HttpError> {
    let query = form_urlencoded::parse(request.uri().query().unwrap_or_default().as_bytes());
    let format = query.into_iter().find(|(name, _)| name == "format");
    match format.as_ref().map(|(_, format)| &**format) {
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
        Some(Value::Number(time)) if column == "time" => utc(time.as_i64().unwrap_or_default()),
        Some(Value::Number(number)) => number.to_string(),
        Some(value) => escape_formulas(&format_value(value)),
    }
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
