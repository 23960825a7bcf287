//! Kafka's requests and responses as JSON, with the fields of Kafka's schemas, like `{"topics": [{"name":
//! "orders", "count": 12}]}`.
//!
//! Requests may also write `numPartitions` as `num_partitions`. Fields with a default, fields that may be
//! null, and empty lists can be left out.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kafka_protocol::error::ResponseError;
use serde_json::{Map, Value, json};

use super::json_views;
use crate::api::message_schemas::{ElementType, FieldType, MessageSchema, SchemaField};
use crate::ids::{Uuid, parse_base64, varint};
use crate::text_normalization::{camel_case, capitals};

/// Values of missing numbers: the defaults of Kafka's schemas, and those of the cluster for new topics.
const DEFAULTS: &[(&str, i64)] = &[
    ("timeout_ms", 60_000),
    ("num_partitions", -1),
    ("replication_factor", -1),
    ("resource_pattern_type", 3),
    ("pattern_type_filter", 3),
    ("upgrade_type", 1),
];

/// Maximum size of a varint with a 32-bit length.
const LENGTH_BYTES_MAX: u32 = 5;

/// Encodes a request with these fields in a flexible version. An error names the invalid field.
pub(crate) fn encode(
    schema: &MessageSchema,
    version: i16,
    object: &Map<String, Value>,
) -> Result<Vec<u8>, String> {
    let mut writer = KafkaJsonEncoder { version, body: Vec::new() };
    writer.fields(schema.fields, object, "")?;
    Ok(writer.body)
}

struct KafkaJsonEncoder {
    version: i16,
    body: Vec<u8>,
}

impl KafkaJsonEncoder {
    fn fields(
        &mut self,
        fields: &[SchemaField],
        object: &Map<String, Value>,
        path: &str,
    ) -> Result<(), String> {
        let version_fields = || fields.iter().filter(|field| field.is_in(self.version));
        if let Some(name) =
            object.keys().find(|name| !version_fields().any(|field| has_name(field, name)))
        {
            let known_names: Vec<_> =
                version_fields().map(|field| camel_case(field.name)).collect();
            return Err(format!("{path}{name} is unknown: there are {}", known_names.join(", ")));
        }
        let version_fields: Vec<&SchemaField> = version_fields().collect();
        for field in version_fields {
            let value = object.iter().find(|(name, _)| has_name(field, name));
            let value = value.map(|(_, value)| value).filter(|value| !value.is_null());
            self.field(field, value, &format!("{path}{}", camel_case(field.name)))?;
        }
        self.length(0); // no tagged fields
        Ok(())
    }

    fn field(
        &mut self,
        field: &SchemaField,
        value: Option<&Value>,
        path: &str,
    ) -> Result<(), String> {
        let is_nullable = field.may_be_null(self.version);
        match (field.kind, value) {
            // A dry run writes nothing anyway, and with `validate_only` there would be no records to
            // describe.
            (FieldType::Bool, _) if field.name == "validate_only" => self.body.push(0),
            (FieldType::Bool, None) => {
                self.body.push(u8::from(field.name == "allow_replication_factor_change"));
            }
            (FieldType::Bool, Some(value)) => {
                let value = value.as_bool().ok_or_else(|| format!("{path} must be true or false"));
                self.body.push(u8::from(value?));
            }
            (FieldType::String | FieldType::Bytes | FieldType::Array(_), None) if is_nullable => {
                self.length(0)
            }
            (FieldType::Array(_), None) => self.length(1),
            (FieldType::Fixed(16), None) => self.body.extend(Uuid::nil().as_bytes()),
            (FieldType::Fixed(width), None) => {
                let default = DEFAULTS.iter().find(|(name, _)| *name == field.name);
                let (_, default) = default.ok_or_else(|| format!("{path} is missing"))?;
                self.number(width, *default);
            }
            (_, None) => return Err(format!("{path} is missing")),
            (FieldType::Fixed(width), Some(value)) => self.fixed(width, value, path)?,
            (FieldType::Float, Some(value)) => {
                let value = value.as_f64().ok_or_else(|| format!("{path} must be a number"))?;
                self.body.extend(value.to_be_bytes());
            }
            (FieldType::String, Some(value)) => self.string(value, path)?,
            (FieldType::Bytes, Some(value)) => {
                let bytes = value.as_str().and_then(|text| STANDARD.decode(text).ok());
                let bytes = bytes.ok_or_else(|| format!("{path} must be bytes in base64"))?;
                self.length(bytes.len() + 1);
                self.body.extend(bytes);
            }
            (FieldType::Struct(fields), Some(value)) => {
                if is_nullable {
                    self.body.push(1);
                }
                self.structure(fields, value, path)?;
            }
            (FieldType::Array(item), Some(value)) => self.array(item, value, path)?,
        }
        Ok(())
    }

    fn array(&mut self, item: ElementType, value: &Value, path: &str) -> Result<(), String> {
        let items = value.as_array().ok_or_else(|| format!("{path} must be a list"))?;
        self.length(items.len() + 1);
        for (index, value) in items.iter().enumerate() {
            let path = format!("{path}[{index}]");
            match item {
                ElementType::Fixed(width) => self.fixed(width, value, &path)?,
                ElementType::String => self.string(value, &path)?,
                ElementType::Struct(fields) => self.structure(fields, value, &path)?,
            }
        }
        Ok(())
    }

    fn structure(
        &mut self,
        fields: &[SchemaField],
        value: &Value,
        path: &str,
    ) -> Result<(), String> {
        let object = value.as_object().ok_or_else(|| format!("{path} must be an object"))?;
        self.fields(fields, object, &format!("{path}."))
    }

    fn string(&mut self, value: &Value, path: &str) -> Result<(), String> {
        let text = value.as_str().ok_or_else(|| format!("{path} must be a string"))?;
        self.length(text.len() + 1);
        self.body.extend(text.as_bytes());
        Ok(())
    }

    fn fixed(&mut self, width: usize, value: &Value, path: &str) -> Result<(), String> {
        if width == 16 {
            let id = value.as_str().and_then(parse_base64);
            let id = id.ok_or_else(|| format!("{path} must be an id as Kafka writes it"))?;
            self.body.extend(id.as_bytes());
            return Ok(());
        }
        let largest = i64::MAX >> (64 - 8 * width);
        let number = value.as_i64().filter(|number| (-largest - 1..=largest).contains(number));
        let number = number.ok_or_else(|| {
            format!("{path} must be a whole number from {} to {largest}", -largest - 1)
        })?;
        self.number(width, number);
        Ok(())
    }

    fn number(&mut self, width: usize, number: i64) {
        self.body.extend(&number.to_be_bytes()[8 - width..]);
    }

    /// A length or count: one more than there are, 0 for null.
    fn length(&mut self, length: usize) {
        varint::put(&mut self.body, length as u64);
    }
}

/// Decodes a response in a flexible version; `None`: it is invalid. The name of an error is added to its
/// code.
pub(crate) fn decode(schema: &MessageSchema, version: i16, body: &[u8]) -> Option<Value> {
    KafkaJsonDecoder { version, rest: body }.fields(schema.fields)
}

struct KafkaJsonDecoder<'a> {
    version: i16,
    rest: &'a [u8],
}

impl<'a> KafkaJsonDecoder<'a> {
    fn fields(&mut self, fields: &[SchemaField]) -> Option<Value> {
        let mut object = Map::new();
        let version = self.version;
        for field in fields.iter().filter(|field| field.is_in(version) && field.tag.is_none()) {
            self.field(field, &mut object)?;
        }
        for _ in 0..self.length()? {
            let tag = self.length()?;
            let length = self.length()?;
            let body = self.take(length)?;
            if let Some(field) = fields.iter().find(|field| field.tag == u32::try_from(tag).ok()) {
                KafkaJsonDecoder { version, rest: body }.field(field, &mut object)?;
            }
        }
        Some(Value::Object(object))
    }

    fn field(&mut self, field: &SchemaField, object: &mut Map<String, Value>) -> Option<()> {
        let value = match field.kind {
            FieldType::Bool => json!(self.take(1)? != [0]),
            FieldType::Fixed(width) => self.fixed(width)?,
            FieldType::Float => json!(f64::from_be_bytes(self.take(8)?.try_into().ok()?)),
            FieldType::String => self.string()?,
            // The only bytes in responses are a secret: the HMAC of a token.
            FieldType::Bytes => {
                let length = self.length()?.saturating_sub(1);
                self.take(length).map(|_| Value::Null)?
            }
            FieldType::Struct(fields) => self.fields(fields)?,
            FieldType::Array(item) => match self.length()?.checked_sub(1) {
                Some(count) => (0..count).map(|_| self.item(item)).collect::<Option<_>>()?,
                None => Value::Null,
            },
        };
        if field.name == "error_code" && value != 0 {
            let code = value.as_i64().and_then(|code| i16::try_from(code).ok())?;
            object.insert("error".to_owned(), json!(error_name(code)));
        }
        object.insert(camel_case(field.name), value);
        Some(())
    }

    fn item(&mut self, item: ElementType) -> Option<Value> {
        match item {
            ElementType::Fixed(width) => self.fixed(width),
            ElementType::String => self.string(),
            ElementType::Struct(fields) => self.fields(fields),
        }
    }

    fn fixed(&mut self, width: usize) -> Option<Value> {
        let bytes = self.take(width)?;
        if width == 16 {
            return Some(json!(json_views::id(Uuid::from_slice(bytes).ok()?)));
        }
        let is_negative = bytes.first()? & 0x80 != 0;
        let sign = if is_negative { -1 } else { 0 };
        Some(json!(bytes.iter().fold(sign, |number: i64, byte| number << 8 | i64::from(*byte))))
    }

    fn string(&mut self) -> Option<Value> {
        let Some(length) = self.length()?.checked_sub(1) else { return Some(Value::Null) };
        std::str::from_utf8(self.take(length)?).ok().map(|text| json!(text))
    }

    fn length(&mut self) -> Option<usize> {
        let length = varint::take(&mut self.rest, LENGTH_BYTES_MAX).ok()?;
        usize::try_from(length).ok()
    }

    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        let (bytes, rest) = self.rest.split_at_checked(length)?;
        self.rest = rest;
        Some(bytes)
    }
}

/// `UNKNOWN_TOPIC_OR_PARTITION`, as in Kafka's own tools.
fn error_name(code: i16) -> String {
    let Some(error) = ResponseError::try_from_code(code) else { return code.to_string() };
    capitals(&format!("{error:?}"))
}

fn has_name(field: &SchemaField, name: &str) -> bool {
    let normalize = |name: &str| name.replace('_', "").to_ascii_lowercase();
    normalize(field.name) == normalize(name)
}
