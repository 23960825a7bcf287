//! Generates the tables of `request_bodies.rs` and `response_bodies.rs` from the schema files that Kafka's own
//! classes are generated from (`common/message/*.json` in the `kafka-clients` jar), and compares them.
//! `scripts/setup` unpacks the files, and `YAKT_KAFKA_SCHEMAS` names their folder.

use std::collections::BTreeMap;
use std::fs;
use std::ops::RangeInclusive;
use std::path::Path;

use expect_test::{ExpectFile, expect_file};
use serde_json::Value;

use super::{ANSWERS, ElementType, FieldType, MessageSchema, REQUEST_SCHEMAS, SchemaField, find};
use crate::base::ids::ApiKey;

const SCHEMAS_ENV_VAR: &str = "YAKT_KAFKA_SCHEMAS";

#[test]
#[ignore = "it needs Kafka's schemas from scripts/setup"]
fn schema_tables_match_kafka() {
    let folder = std::env::var(SCHEMAS_ENV_VAR).expect(SCHEMAS_ENV_VAR);
    let folder = Path::new(&folder).join("message");
    // The oldest supported versions need no `since`. Newer versions than the supported ones do no harm.
    assert_schema_file(
        expect_file!["request_bodies.rs"],
        REQUEST_SCHEMAS,
        &read_schemas(&folder, "request"),
        |key, valid_versions| {
            let supported_versions = crate::api::find(key as i16).map(|row| row.versions.clone());
            let supported_versions = supported_versions.unwrap_or_else(|| valid_versions.clone());
            assert!(
                valid_versions.contains(supported_versions.end()),
                "{key:?}: Kafka has no version {supported_versions:?}"
            );
            *supported_versions.start()..=*valid_versions.end()
        },
    );
    assert_schema_file(
        expect_file!["response_bodies.rs"],
        ANSWERS,
        &read_schemas(&folder, "response"),
        |key, _| newest_version(key)..=newest_version(key),
    );
}

/// Compares the file with the rows that Kafka's schemas lead to.
fn assert_schema_file(
    file: ExpectFile,
    table: &[MessageSchema],
    schemas: &BTreeMap<i64, Value>,
    versions: impl Fn(ApiKey, RangeInclusive<i16>) -> RangeInclusive<i16>,
) {
    let text = file.data();
    let (head, _) = text.split_once("= &[\n").expect("the file has a table");
    let rows = table.iter().map(|entry| {
        let schema = &schemas[&i64::from(entry.key as i16)];
        let valid_versions =
            parse_version_range(&schema["validVersions"]).expect("it has versions");
        render_schema_row(entry.key, schema, &versions(entry.key, valid_versions))
    });
    file.assert_eq(&format!("{head}= &[\n{}];\n", rows.collect::<String>()));
}

/// The JSON conversion supports only the newest version, without tagged fields in requests.
#[test]
fn dry_run_requests_have_no_tagged_fields() {
    fn has_tags(fields: &[SchemaField]) -> bool {
        fields.iter().any(|field| {
            field.tag.is_some()
                || matches!(field.kind, FieldType::Struct(inner) | FieldType::Array(ElementType::Struct(inner)) if has_tags(inner))
        })
    }
    for response in ANSWERS {
        let request = find(response.key).expect("it is a request");
        assert!(!has_tags(request.fields), "{:?}", response.key);
        assert!(
            request.flexible_since.max(response.flexible_since) <= newest_version(response.key)
        );
    }
}

fn newest_version(key: ApiKey) -> i16 {
    *crate::api::find(key as i16).expect("it is answered").versions.end()
}

/// Lists whose elements have no elements of their own in the response: the schemas do not tell that.
const WITHOUT_RESPONSE_ELEMENTS: [(&str, &str); 5] = [
    ("CreateTopicsRequest", "broker_ids"),
    ("CreatePartitionsRequest", "broker_ids"),
    ("AlterPartitionReassignmentsRequest", "replicas"),
    ("AlterPartitionRequest", "new_isr"),
    ("AlterPartitionRequest", "new_isr_with_epochs"),
];

/// The longest line of a generated table.
const LINE_MAX: usize = 100;

/// A row of [`MessageSchema`] with the fields that these versions have.
fn render_schema_row(key: ApiKey, schema: &Value, versions: &RangeInclusive<i16>) -> String {
    let flexible =
        schema["flexibleVersions"].as_str().and_then(|versions| versions.strip_suffix('+'));
    let fields = render_fields(schema, schema, versions, 8);
    let row = format!(
        "    MessageSchema::of(ApiKey::{key:?}, {}, &[{fields}",
        flexible.unwrap_or("NEVER")
    );
    let end = if fields.starts_with('\n') { "    ]),\n" } else { "]),\n" };
    row + end
}

/// The fields of a struct, in one line if they fit, otherwise indented by `indent` blanks.
fn render_fields(
    schema: &Value,
    parent: &Value,
    versions: &RangeInclusive<i16>,
    indent: usize,
) -> String {
    let rendered_fields = parent["fields"].as_array().expect("a struct has fields").iter();
    let rendered_fields =
        rendered_fields.filter_map(|definition| render_field(schema, definition, versions, indent));
    let rendered_fields: Vec<String> = rendered_fields.collect();
    let line = rendered_fields.join(", ");
    // The line also has the name of the struct and its versions.
    if !line.contains('\n') && line.len() + indent + 44 <= LINE_MAX {
        return line;
    }
    let blanks = " ".repeat(indent);
    let mut text = String::new();
    let mut length = LINE_MAX;
    for field in rendered_fields {
        let first_line_length = field.find('\n').unwrap_or(field.len());
        if length + first_line_length + 2 > LINE_MAX || field.contains('\n') {
            text += "\n";
            text += &blanks;
            length = indent;
        } else {
            text += " ";
        }
        length = if field.contains('\n') { LINE_MAX } else { length + field.len() + 2 };
        text += &field;
        text += ",";
    }
    text + "\n"
}

/// One field as an expression of Rust; `None` if no version has it.
fn render_field(
    schema: &Value,
    field: &Value,
    versions: &RangeInclusive<i16>,
    indent: usize,
) -> Option<String> {
    let first_version = *versions.start();
    let last_version = *versions.end();
    let clamped_range = |name: &str| {
        let range = parse_version_range(&field[name])?;
        let min_version = first_version.max(*range.start());
        let max_version = last_version.min(*range.end());
        (min_version <= max_version).then_some((min_version, max_version))
    };
    let (min_version, max_version) = clamped_range("versions")?;
    let name = snake_case(field["name"].as_str().expect("a name"));
    let (list, element) = match field["type"].as_str().expect("a type") {
        kind if kind.starts_with("[]") => (true, &kind[2..]),
        kind => (false, kind),
    };
    let common_struct = || {
        schema["commonStructs"].as_array()?.iter().find(|definition| definition["name"] == element)
    };
    let inner = if field["fields"].is_array() { Some(field) } else { common_struct() };
    let mut text = match (element, inner) {
        (_, Some(inner)) => {
            let inner = render_fields(schema, inner, &(min_version..=max_version), indent + 4);
            let end = if inner.starts_with('\n') { " ".repeat(indent) } else { String::new() };
            let kind = if list { "structs" } else { "structure" };
            format!("{kind}(\"{name}\", &[{inner}{end}])")
        }
        (_, None) if list => format!("array(\"{name}\", {})", element.to_uppercase()),
        ("bool", None) => format!("boolean(\"{name}\")"),
        ("records", None) => format!("bytes(\"{name}\")"),
        ("uint16", None) => format!("int16(\"{name}\")"),
        (element, None) => format!("{element}(\"{name}\")"),
    };
    let message_name = schema["name"].as_str().unwrap_or_default();
    if WITHOUT_RESPONSE_ELEMENTS.contains(&(message_name, &name)) {
        text += ".one()";
    }
    match clamped_range("nullableVersions") {
        None => {}
        Some((from, to)) => {
            assert!(to >= max_version, "{message_name}: {name} may be null in older versions only");
            text += &if from <= min_version {
                ".nullable()".to_owned()
            } else {
                format!(".nullable_since({from})")
            };
        }
    }
    text += &match (min_version > first_version, max_version < last_version) {
        (false, false) => String::new(),
        (true, false) => format!(".since({min_version})"),
        (false, true) => format!(".until({max_version})"),
        (true, true) => format!(".between({min_version}, {max_version})"),
    };
    if let Some(tagged_versions) = clamped_range("taggedVersions") {
        assert_eq!(
            tagged_versions,
            (min_version, max_version),
            "{message_name}: {name} is tagged in some versions only"
        );
        text += &format!(".tag({})", field["tag"]);
    }
    Some(text)
}

/// A version range of a schema: `2`, `2-7`, `5+`; `None` for `none`.
fn parse_version_range(text: &Value) -> Option<RangeInclusive<i16>> {
    let number = |text: &str| -> i16 { text.parse().expect("a version") };
    match text.as_str()? {
        "none" => None,
        text => Some(match (text.split_once('-'), text.strip_suffix('+')) {
            (Some((from, to)), _) => number(from)..=number(to),
            (_, Some(from)) => number(from)..=i16::MAX,
            _ => number(text)..=number(text),
        }),
    }
}

fn snake_case(name: &str) -> String {
    let mut out = String::new();
    for (index, character) in name.char_indices() {
        if character.is_ascii_uppercase() && index > 0 {
            out.push('_');
        }
        out.push(character.to_ascii_lowercase());
    }
    out
}

/// Kafka's schemas of requests or responses, by API key.
fn read_schemas(folder: &Path, message_type: &str) -> BTreeMap<i64, Value> {
    let mut by_api_key = BTreeMap::new();
    for entry in fs::read_dir(folder).expect("scripts/setup unpacks Kafka's message schemas") {
        let path = entry.expect("a file").path();
        if path.extension().is_none_or(|extension| extension != "json") {
            continue;
        }
        let text = fs::read_to_string(&path).expect("a text");
        let is_comment = |line: &&str| line.trim_start().starts_with("//");
        let json: String = text.lines().filter(|line| !is_comment(line)).collect();
        let schema: Value = serde_json::from_str(&json).expect("a schema is JSON");
        if schema["type"] == message_type {
            by_api_key.insert(schema["apiKey"].as_i64().expect("a key"), schema);
        }
    }
    by_api_key
}
