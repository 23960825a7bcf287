//! Reads requests: bodies within their limits, and the fields of the original YAKt endpoints, whose clients
//! send numbers as strings and leave a field empty if it has no value.

use std::fmt;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::{FromRequest, FromRequestParts};
use axum::http::request::Parts;
use axum::http::{Method, Request, StatusCode};
use futures::StreamExt;
use serde_json::{Map, Value};
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};

use super::connections::{BODY_BYTES_MAX, BODY_TIMEOUT};
use super::response::HttpError;
use super::unsupported_query_params::is_dry_run;
use yakt_core::base::text::normalization;

/// The slowest transfer of a request body that counts as progress.
const BODY_BYTES_PER_SECOND_MIN: usize = 4 * 1024;
/// Bodies of more bytes are large.
const SMALL_BODY_BYTES_MAX: usize = 16 * 1024;
/// Most large bodies that are received at a time. The limit of connections alone would allow 16 GiB.
const LARGE_BODIES_MAX: usize = 1_024;
/// From this value on, a time is in milliseconds: it means March 1973, and not the year 5138.
const MILLIS_THRESHOLD: f64 = 1e11;

/// An extractor of axum, with the same errors as all other responses.
pub(super) struct CheckedExtractor<T>(pub(super) T);

impl<S, T> FromRequestParts<S> for CheckedExtractor<T>
where
    S: Send + Sync,
    T: FromRequestParts<S, Rejection: fmt::Display>,
{
    type Rejection = HttpError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, HttpError> {
        let extract_result = T::from_request_parts(parts, state).await;
        extract_result
            .map(Self)
            .map_err(|rejection| HttpError::bad_request(format!("{rejection}.")))
    }
}

/// The body of a request as a JSON object, whatever its content type; the query of a DELETE without a body.
pub(super) struct JsonObject(pub(super) LenientFields);

impl<S: Sync> FromRequest<S> for JsonObject {
    type Rejection = HttpError;

    async fn from_request(request: Request<Body>, _state: &S) -> Result<Self, HttpError> {
        let query = request.uri().query().filter(|_| *request.method() == Method::DELETE);
        let query = query.map(str::to_owned);
        let body = read_body(request).await?;
        if let Some(query) = query.filter(|_| body.is_empty()) {
            let fields = form_urlencoded::parse(query.as_bytes()).into_owned();
            return Ok(Self(LenientFields(
                fields.map(|(name, value)| (name, value.into())).collect(),
            )));
        }
        match parse_json(&body) {
            Ok(Value::Object(fields)) => Ok(Self(LenientFields(fields))),
            Ok(_) => Err(HttpError::bad_request("The body must be a JSON object.")),
            Err(error) => Err(HttpError::bad_request(format!("The body is not JSON: {error}"))),
        }
    }
}

/// The body of a request, within the limits of its size and of the time to receive it.
pub(super) async fn read_body(request: Request<Body>) -> Result<Bytes, HttpError> {
    static LARGE_BODIES: Semaphore = Semaphore::const_new(LARGE_BODIES_MAX);
    read_body_within(request.into_body(), BODY_TIMEOUT, &LARGE_BODIES).await
}

/// `idle_limit`: the longest time without data. A client that sends less than [`BODY_BYTES_PER_SECOND_MIN`] has only that
/// time in all, so that it cannot keep a connection with single bytes.
async fn read_body_within(
    body: Body,
    idle_limit: Duration,
    large_bodies: &Semaphore,
) -> Result<Bytes, HttpError> {
    let started_at = Instant::now();
    let mut chunks = body.into_data_stream();
    let mut bytes = Vec::new();
    let mut permit = None;
    loop {
        let transfer_time = Duration::from_secs((bytes.len() / BODY_BYTES_PER_SECOND_MIN) as u64);
        let deadline = Instant::now().min(started_at + transfer_time) + idle_limit;
        let Ok(chunk) = timeout_at(deadline, chunks.next()).await else {
            let text = "The request body was not received in time.";
            return Err(HttpError::new(StatusCode::REQUEST_TIMEOUT, text));
        };
        let Some(chunk) = chunk else { return Ok(bytes.into()) };
        let chunk = chunk.map_err(|error| {
            HttpError::bad_request(format!("The request body is incomplete: {error}"))
        })?;
        if bytes.len() + chunk.len() > BODY_BYTES_MAX {
            let text = format!("The body may have at most {BODY_BYTES_MAX} bytes.");
            return Err(HttpError::new(StatusCode::PAYLOAD_TOO_LARGE, text));
        }
        bytes.extend_from_slice(&chunk);
        if bytes.len() > SMALL_BODY_BYTES_MAX && permit.is_none() {
            permit = Some(large_bodies.try_acquire().map_err(|_| {
                let text = "This node receives too many large requests at once. Try again.";
                HttpError::new(StatusCode::SERVICE_UNAVAILABLE, text)
            })?);
        }
    }
}

/// Parses a body in UTF-8 or UTF-16, because editors and shells write either.
fn parse_json(body: &[u8]) -> Result<Value, String> {
    let text = normalization::decode(body).map_err(|error| error.to_string())?;
    let mut value = serde_json::from_str(&text).map_err(|error| error.to_string())?;
    make_numbers_whole(&mut value);
    Ok(value)
}

/// Replaces `12.0` by 12 everywhere. The parser has limited the depth.
fn make_numbers_whole(value: &mut Value) {
    match value {
        Value::Number(number) if number.is_f64() => {
            number.as_f64().and_then(exact_integer).into_iter().for_each(|it| *number = it.into());
        }
        Value::Array(items) => items.iter_mut().for_each(make_numbers_whole),
        Value::Object(fields) => fields.values_mut().for_each(make_numbers_whole),
        _ => {}
    }
}

/// The fields of a JSON object, with lenient conversions.
#[derive(Debug)]
pub(super) struct LenientFields(Map<String, Value>);

impl LenientFields {
    /// The fields of a record in an envelope, if the record has one of these names. Everything else in the
    /// envelope, such as the caller's timestamp, is ignored.
    pub(super) fn record_fields(&self, names: &[&str]) -> Result<Self, HttpError> {
        let name = self.0.get("name").and_then(Value::as_str).unwrap_or_default();
        if !names.contains(&normalization::trim(name)) {
            return Err(HttpError::bad_request(format!(
                "The record's name must be {}.",
                names.join(" or ")
            )));
        }
        match self.0.get("fields") {
            Some(Value::Object(fields)) => Ok(Self(fields.clone())),
            _ => Err(HttpError::bad_request("The record must have an object called fields.")),
        }
    }

    /// Whether a field of this object, or of an object in it, asks for a dry run.
    pub(super) fn asks_for_dry_run(&self) -> bool {
        let inner_fields = self.0.values().filter_map(Value::as_object).flatten();
        let is_off = |value: &Value| value.is_null() || *value == false || *value == "false";
        self.0.iter().chain(inner_fields).any(|(name, value)| is_dry_run(name) && !is_off(value))
    }

    /// The names of all fields.
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// The value of a field, unless it is absent, null or empty text.
    fn get(&self, name: &str) -> Option<&Value> {
        let is_empty =
            |value: &Value| value.as_str().is_some_and(|text| normalization::trim(text).is_empty());
        self.0.get(name).filter(|value| !value.is_null() && !is_empty(value))
    }

    /// The value of a field that is an object.
    pub(super) fn get_object(&self, name: &str) -> Result<Option<&Map<String, Value>>, HttpError> {
        let value = self.get(name);
        let object = value.map(|value| value.as_object().ok_or(value)).transpose();
        object.map_err(|_| HttpError::bad_request(format!("{name} must be a JSON object.")))
    }

    /// A text without surrounding blanks. A number becomes its digits.
    pub(super) fn get_text(&self, name: &str) -> Result<Option<String>, HttpError> {
        match self.get(name) {
            None => Ok(None),
            Some(Value::String(value)) => Ok(Some(normalization::trim(value).to_owned())),
            Some(Value::Number(number)) => Ok(Some(number.to_string())),
            Some(_) => Err(HttpError::bad_request(format!("{name} must be a string."))),
        }
    }

    /// A whole number, or a text with its digits.
    pub(super) fn get_number<N: TryFrom<i64>>(&self, name: &str) -> Result<Option<N>, HttpError> {
        self.get(name).map(|value| parse_integer(name, value)).transpose()
    }

    /// A list of numbers, or a single one.
    pub(super) fn get_numbers<N: TryFrom<i64>>(&self, name: &str) -> Result<Vec<N>, HttpError> {
        match self.get(name) {
            None => Ok(Vec::new()),
            Some(Value::Array(list)) => {
                list.iter().map(|value| parse_integer(name, value)).collect()
            }
            Some(value) => Ok(vec![parse_integer(name, value)?]),
        }
    }

    /// Seconds since 1970, with fractions, as milliseconds. Values that are too large for seconds are
    /// milliseconds: clients send a `YAKt-Time` back.
    pub(super) fn get_seconds_as_ms(&self, name: &str) -> Result<Option<i64>, HttpError> {
        let Some(value) = self.get(name) else {
            return Ok(None);
        };
        let seconds = match value {
            Value::Number(number) => number.as_f64(),
            Value::String(value) => normalization::trim(value).parse().ok(),
            _ => None,
        };
        match seconds.filter(|seconds| seconds.is_finite()) {
            Some(millis) if millis >= MILLIS_THRESHOLD => Ok(Some(millis as i64)),
            Some(seconds) => Ok(Some((seconds * 1000.0) as i64)),
            None => Err(HttpError::bad_request(format!("{name} must be a number of seconds."))),
        }
    }
}

/// The value of a parameter that is `true` or `false`.
pub(super) fn parse_flag(name: &str, text: Option<String>) -> Result<Option<bool>, HttpError> {
    let parse_result = text.map(|text| text.parse()).transpose();
    parse_result.map_err(|_| HttpError::bad_request(format!("{name} must be true or false.")))
}

/// The value of a required field.
pub(super) fn require_field<T>(name: &str, value: Option<T>) -> Result<T, HttpError> {
    value.ok_or_else(|| HttpError::bad_request(format!("{name} is missing.")))
}

fn parse_integer<N: TryFrom<i64>>(name: &str, value: &Value) -> Result<N, HttpError> {
    let number = match value {
        Value::Number(number) => number.as_i64(),
        Value::String(value) => {
            let digits = normalization::trim(value);
            digits.parse().ok().or_else(|| exact_integer(digits.parse().ok()?))
        }
        _ => None,
    };
    let converted_number = number.and_then(|number| N::try_from(number).ok());
    converted_number.ok_or_else(|| {
        HttpError::bad_request(format!("{name} must be a whole number in its range."))
    })
}

/// A whole number that spreadsheets and JavaScript write as `2.0`, as far as a float is exact.
fn exact_integer(number: f64) -> Option<i64> {
    const EXACT_MAX: f64 = 9_007_199_254_740_992.0; // 2^53
    (number.fract() == 0.0 && number.abs() < EXACT_MAX).then_some(number as i64)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// The length of a body that arrives in 20 such chunks with a pause before each, or the status of the error.
    async fn read_slow_body(chunk_bytes: usize) -> Result<usize, StatusCode> {
        let chunks = futures::stream::iter(0..20).then(move |_| async move {
            tokio::time::sleep(Duration::from_millis(10)).await;
            Ok::<_, std::io::Error>(vec![0; chunk_bytes])
        });
        let body = read_body_within(
            Body::from_stream(chunks),
            Duration::from_millis(100),
            &Semaphore::new(1),
        )
        .await;
        let status = |error| axum::response::IntoResponse::into_response(error).status();
        body.map(|body| body.len()).map_err(status)
    }

    #[tokio::test]
    async fn body_may_take_long_while_it_makes_progress() {
        assert_eq!(read_slow_body(50_000).await, Ok(1_000_000));
        assert_eq!(read_slow_body(60_000).await, Err(StatusCode::PAYLOAD_TOO_LARGE));
        assert_eq!(read_slow_body(1).await, Err(StatusCode::REQUEST_TIMEOUT));
    }

    #[tokio::test]
    async fn only_large_bodies_need_a_permit() {
        let read = async |length| {
            read_body_within(vec![0; length].into(), BODY_TIMEOUT, &Semaphore::new(0)).await
        };
        assert_eq!(read(SMALL_BODY_BYTES_MAX).await.unwrap().len(), SMALL_BODY_BYTES_MAX);
        assert!(read(SMALL_BODY_BYTES_MAX + 1).await.unwrap_err().to_string().starts_with("503"));
    }

    proptest! {
        #[test]
        fn body_parses_equally_in_all_encodings(
            name in "[ -~äß€😀]{0,10}",
            number in -1_000_000_000i64..1_000_000_000,
            blank in "[ \t\r\n]{0,2}",
        ) {
            let value = serde_json::json!({"name": name, "number": number});
            let text = format!("{blank}{value}{blank}");
            let with_bom = format!("\u{feff}{text}");
            let utf_16 = |to_bytes: fn(u16) -> [u8; 2]| {
                with_bom.encode_utf16().flat_map(to_bytes).collect::<Vec<_>>()
            };
            for body in [
                text.clone().into_bytes(),
                with_bom.clone().into_bytes(),
                utf_16(u16::to_le_bytes),
                utf_16(u16::to_be_bytes),
            ] {
                prop_assert_eq!(parse_json(&body), Ok(value.clone()));
            }
            for literal in [format!("{number}"), format!("{number}.0"), format!("\" {number}\\r\\n\""), format!("\"{number}.0\"")] {
                let fields = parse_fields(&format!("{{\"number\": {literal}}}"));
                prop_assert_eq!(fields.get_number::<i64>("number").unwrap(), Some(number));
            }
        }
    }

    #[test]
    fn binary_body_is_rejected() {
        assert_eq!(parse_json(b"{\"name\": \"B\xfcro\"}").unwrap_err(), "it is not in UTF-8");
        assert!(parse_json(b"{}\0").unwrap_err().contains("trailing characters"));
    }

    #[test]
    fn whole_numbers_lose_their_fraction_at_any_depth() {
        let value = parse_json(br#"{"a": [{"b": 12.0}, 8.64e7, -1.0], "c": 0.5, "d": 1e300}"#);
        assert_eq!(
            value.unwrap().to_string(),
            r#"{"a":[{"b":12},86400000,-1],"c":0.5,"d":1e+300}"#
        );
    }

    fn parse_fields(text: &str) -> LenientFields {
        let Ok(Value::Object(fields)) = parse_json(text.as_bytes()) else { panic!("{text}") };
        LenientFields(fields)
    }

    #[test]
    fn fields_accept_numeric_and_empty_strings() {
        let parsed_fields = parse_fields(
            r#"{"a": 5, "b": "8005", "c": "", "d": null, "e": 1.5, "f": "x", "g": [1, "2"], "h": " \n", "i": " x\r\n"}"#,
        );
        assert_eq!(
            (parsed_fields.get_text("h").unwrap(), parsed_fields.get_text("i").unwrap()),
            (None, Some("x".to_owned()))
        );
        assert_eq!(parsed_fields.get_number("a").unwrap(), Some(5));
        assert_eq!(parsed_fields.get_number("b").unwrap(), Some(8005u16));
        assert_eq!(parsed_fields.get_number::<i32>("c").unwrap(), None);
        assert_eq!(parsed_fields.get_number::<i32>("d").unwrap(), None);
        assert_eq!(parsed_fields.get_text("b").unwrap().as_deref(), Some("8005"));
        assert_eq!(parsed_fields.get_text("a").unwrap().as_deref(), Some("5"));
        assert_eq!(parsed_fields.get_numbers::<i32>("g").unwrap(), vec![1, 2]);
        assert_eq!(parsed_fields.get_numbers::<i32>("a").unwrap(), vec![5]);
        assert_eq!(parsed_fields.get_numbers::<i32>("c").unwrap(), Vec::<i32>::new());
        assert_eq!(parsed_fields.get_seconds_as_ms("e").unwrap(), Some(1500));
        let times = parse_fields(r#"{"s": 1700000000.5, "ms": "1700000000500", "never": -1e300}"#);
        assert_eq!(times.get_seconds_as_ms("s").unwrap(), times.get_seconds_as_ms("ms").unwrap());
        assert_eq!(times.get_seconds_as_ms("never").unwrap(), Some(i64::MIN));
        for (invalid_field, text) in [("e", "e must be"), ("f", "f must be"), ("g", "g must be")] {
            assert!(
                parsed_fields
                    .get_number::<i32>(invalid_field)
                    .unwrap_err()
                    .to_string()
                    .contains(text)
            );
        }
        assert!(parsed_fields.get_number::<i8>("b").is_err(), "out of its range");
    }

    #[test]
    fn envelope_with_wrong_record_is_rejected() {
        let record = parse_fields(
            r#"{"type": "metadata", "name": "TopicRecord", "fields": {"name": "Likes"}}"#,
        );
        let parsed_fields = record.record_fields(&["TopicRecord"]).unwrap();
        assert_eq!(parsed_fields.get_text("name").unwrap().as_deref(), Some("Likes"));
        assert!(record.record_fields(&["PartitionRecord"]).is_err());
        assert!(
            parse_fields(r#"{"name": "TopicRecord"}"#).record_fields(&["TopicRecord"]).is_err()
        );
    }
}
