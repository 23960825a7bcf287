//! Kafka's requests and responses as JSON, with the fields of Kafka's schemas, like `{"topics": [{"name":
//! "orders", "count": 12}]}`.
//!
//! Requests may also write `numPartitions` as `num_partitions`. Fields with a default, fields that may be
//! null, and empty lists can be left out.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use heck::{ToLowerCamelCase, ToShoutySnakeCase};
use kafka_protocol::error::ResponseError;
use serde_json::{Map, Value, json};

use super::json_views;
use yakt_core::api::message_schemas::{ElementType, FieldType, MessageSchema, SchemaField};
use yakt_core::base::ids::{Uuid, parse_base64, varint};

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
pub(crate) fn encode_request(
    schema: &MessageSchema,
    version: i16,
    object: &Map<String, Value>,
) -> Result<Vec<u8>, String> {
    let mut writer = KafkaJsonEncoder { version, body: Vec::new() };
    writer.write_fields(schema.fields, object, "")?;
    Ok(writer.body)
}

struct KafkaJsonEncoder {
    version: i16,
    body: Vec<u8>,
}

impl KafkaJsonEncoder {
    fn write_fields(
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
                version_fields().map(|field| field.name.to_lower_camel_case()).collect();
            return Err(format!("{path}{name} is unknown: there are {}", known_names.join(", ")));
        }
        let version_fields: Vec<&SchemaField> = version_fields().collect();
        for field in version_fields {
            let value = object.iter().find(|(name, _)| has_name(field, name));
            let value = value.map(|(_, value)| value).filter(|value| !value.is_null());
            self.write_field(field, value, &format!("{path}{}", field.name.to_lower_camel_case()))?;
        }
        self.write_length(0); // no tagged fields
        Ok(())
    }

    fn write_field(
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
                self.write_length(0)
            }
            (FieldType::Array(_), None) => self.write_length(1),
            (FieldType::Fixed(16), None) => self.body.extend(Uuid::nil().as_bytes()),
            (FieldType::Fixed(width), None) => {
                let default = DEFAULTS.iter().find(|(name, _)| *name == field.name);
                let (_, default) = default.ok_or_else(|| format!("{path} is missing"))?;
                self.write_number(width, *default);
            }
            (_, None) => return Err(format!("{path} is missing")),
            (FieldType::Fixed(width), Some(value)) => self.write_fixed_width(width, value, path)?,
            (FieldType::Float, Some(value)) => {
                let value = value.as_f64().ok_or_else(|| format!("{path} must be a number"))?;
                self.body.extend(value.to_be_bytes());
            }
            (FieldType::String, Some(value)) => self.write_string(value, path)?,
            (FieldType::Bytes, Some(value)) => {
                let bytes = value.as_str().and_then(|text| STANDARD.decode(text).ok());
                let bytes = bytes.ok_or_else(|| format!("{path} must be bytes in base64"))?;
                self.write_length(bytes.len() + 1);
                self.body.extend(bytes);
            }
            (FieldType::Struct(fields), Some(value)) => {
                if is_nullable {
                    self.body.push(1);
                }
                self.write_struct(fields, value, path)?;
            }
            (FieldType::Array(item), Some(value)) => self.write_array(item, value, path)?,
        }
        Ok(())
    }

    fn write_array(&mut self, item: ElementType, value: &Value, path: &str) -> Result<(), String> {
        let items = value.as_array().ok_or_else(|| format!("{path} must be a list"))?;
        self.write_length(items.len() + 1);
        for (index, value) in items.iter().enumerate() {
            let path = format!("{path}[{index}]");
            match item {
                ElementType::Fixed(width) => self.write_fixed_width(width, value, &path)?,
                ElementType::String => self.write_string(value, &path)?,
                ElementType::Struct(fields) => self.write_struct(fields, value, &path)?,
            }
        }
        Ok(())
    }

    fn write_struct(
        &mut self,
        fields: &[SchemaField],
        value: &Value,
        path: &str,
    ) -> Result<(), String> {
        let object = value.as_object().ok_or_else(|| format!("{path} must be an object"))?;
        self.write_fields(fields, object, &format!("{path}."))
    }

    fn write_string(&mut self, value: &Value, path: &str) -> Result<(), String> {
        let text = value.as_str().ok_or_else(|| format!("{path} must be a string"))?;
        self.write_length(text.len() + 1);
        self.body.extend(text.as_bytes());
        Ok(())
    }

    fn write_fixed_width(&mut self, width: usize, value: &Value, path: &str) -> Result<(), String> {
        if width == 16 {
            let id = value.as_str().and_then(parse_base64);
            let id = id.ok_or_else(|| format!("{path} must be an id as Kafka writes it"))?;
            self.body.extend(id.as_bytes());
            return Ok(());
        }
        let max_value = i64::MAX >> (64 - 8 * width);
        let number = value.as_i64().filter(|number| (-max_value - 1..=max_value).contains(number));
        let number = number.ok_or_else(|| {
            format!("{path} must be a whole number from {} to {max_value}", -max_value - 1)
        })?;
        self.write_number(width, number);
        Ok(())
    }

    fn write_number(&mut self, width: usize, number: i64) {
        self.body.extend(&number.to_be_bytes()[8 - width..]);
    }

    /// A length or count: one more than there are, 0 for null.
    fn write_length(&mut self, length: usize) {
        varint::put(&mut self.body, length as u64);
    }
}

/// Decodes a response in a flexible version; `None`: it is invalid. The name of an error is added to its
/// code.
pub(crate) fn decode_response(schema: &MessageSchema, version: i16, body: &[u8]) -> Option<Value> {
    KafkaJsonDecoder { version, remaining_bytes: body }.read_fields(schema.fields)
}

struct KafkaJsonDecoder<'a> {
    version: i16,
    remaining_bytes: &'a [u8],
}

impl<'a> KafkaJsonDecoder<'a> {
    fn read_fields(&mut self, fields: &[SchemaField]) -> Option<Value> {
        let mut object = Map::new();
        let version = self.version;
        for field in fields.iter().filter(|field| field.is_in(version) && field.tag.is_none()) {
            self.read_field(field, &mut object)?;
        }
        for _ in 0..self.read_length()? {
            let tag = self.read_length()?;
            let length = self.read_length()?;
            let body = self.take_bytes(length)?;
            if let Some(field) = fields.iter().find(|field| field.tag == u32::try_from(tag).ok()) {
                KafkaJsonDecoder { version, remaining_bytes: body }
                    .read_field(field, &mut object)?;
            }
        }
        Some(Value::Object(object))
    }

    fn read_field(&mut self, field: &SchemaField, object: &mut Map<String, Value>) -> Option<()> {
        let value = match field.kind {
            FieldType::Bool => json!(self.take_bytes(1)? != [0]),
            FieldType::Fixed(width) => self.read_fixed_width(width)?,
            FieldType::Float => json!(f64::from_be_bytes(self.take_bytes(8)?.try_into().ok()?)),
            FieldType::String => self.read_string()?,
            // The only bytes in responses are a secret: the HMAC of a token.
            FieldType::Bytes => {
                let length = self.read_length()?.saturating_sub(1);
                self.take_bytes(length).map(|_| Value::Null)?
            }
            FieldType::Struct(fields) => self.read_fields(fields)?,
            FieldType::Array(item) => match self.read_length()?.checked_sub(1) {
                Some(count) => {
                    (0..count).map(|_| self.read_element(item)).collect::<Option<_>>()?
                }
                None => Value::Null,
            },
        };
        if field.name == "error_code" && value != 0 {
            let code = value.as_i64().and_then(|code| i16::try_from(code).ok())?;
            object.insert("error".to_owned(), json!(error_name(code)));
        }
        object.insert(field.name.to_lower_camel_case(), value);
        Some(())
    }

    fn read_element(&mut self, item: ElementType) -> Option<Value> {
        match item {
            ElementType::Fixed(width) => self.read_fixed_width(width),
            ElementType::String => self.read_string(),
            ElementType::Struct(fields) => self.read_fields(fields),
        }
    }

    fn read_fixed_width(&mut self, width: usize) -> Option<Value> {
        let bytes = self.take_bytes(width)?;
        if width == 16 {
            return Some(json!(json_views::id(Uuid::from_slice(bytes).ok()?)));
        }
        let is_negative = bytes.first()? & 0x80 != 0;
        let sign = if is_negative { -1 } else { 0 };
        Some(json!(bytes.iter().fold(sign, |number: i64, byte| number << 8 | i64::from(*byte))))
    }

    fn read_string(&mut self) -> Option<Value> {
        let Some(length) = self.read_length()?.checked_sub(1) else { return Some(Value::Null) };
        std::str::from_utf8(self.take_bytes(length)?).ok().map(|text| json!(text))
    }

    fn read_length(&mut self) -> Option<usize> {
        let length = varint::take(&mut self.remaining_bytes, LENGTH_BYTES_MAX).ok()?;
        usize::try_from(length).ok()
    }

    fn take_bytes(&mut self, length: usize) -> Option<&'a [u8]> {
        let (bytes, remaining_bytes) = self.remaining_bytes.split_at_checked(length)?;
        self.remaining_bytes = remaining_bytes;
        Some(bytes)
    }
}

/// `UNKNOWN_TOPIC_OR_PARTITION`, as in Kafka's own tools.
fn error_name(code: i16) -> String {
    let Some(error) = ResponseError::try_from_code(code) else { return code.to_string() };
    format!("{error:?}").to_shouty_snake_case()
}

fn has_name(field: &SchemaField, name: &str) -> bool {
    let normalize = |name: &str| name.replace('_', "").to_ascii_lowercase();
    normalize(field.name) == normalize(name)
}
