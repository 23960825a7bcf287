//! Checks a JSON value against the part of JSON Schema that the OpenAPI document uses.

use serde_json::Value;

/// Panics unless the document says that this route may answer so.
#[track_caller]
pub(super) fn check_response(document: &Value, method: &str, path: &str, status: u16, body: &str) {
    let path = path.split('?').next().unwrap_or_default();
    let operation = &find_path_entry(document, path)[method.to_ascii_lowercase()];
    let content = if status == 200 {
        &operation["responses"]["200"]["content"]
    } else {
        assert!(operation.is_null() || operation["responses"]["default"].is_object());
        &document["components"]["responses"]["Error"]["content"]
    };
    let Some(schema) =
        content.get("application/json").and_then(|media_type| media_type.get("schema"))
    else {
        assert!(content.is_object(), "{method} {path} is not in the document");
        return;
    };
    let value = serde_json::from_str(body).unwrap_or_else(|error| panic!("{error}: {body}"));
    if let Err(reason) = check_against_schema(document, schema, &value) {
        panic!("{method} {path} {status}: {reason} in {body}");
    }
}

/// The document's entry for a path, whose parameters are in braces.
fn find_path_entry<'a>(document: &'a Value, path: &str) -> &'a Value {
    let is_match = |pattern: &str| {
        let (parts, segments) = (pattern.split('/'), path.split('/'));
        parts.clone().count() == segments.clone().count()
            && parts.zip(segments).all(|(part, segment)| part.starts_with('{') || part == segment)
    };
    let paths = document["paths"].as_object().expect("paths");
    paths.iter().find(|(pattern, _)| is_match(pattern)).map_or(&Value::Null, |(_, entry)| entry)
}

pub(super) fn check_against_schema(
    document: &Value,
    schema: &Value,
    value: &Value,
) -> Result<(), String> {
    if let Some(target) = schema["$ref"].as_str() {
        let target = document.pointer(&target[1..]).expect("references lead somewhere");
        return check_against_schema(document, target, value);
    }
    for (keyword, needs_all) in [("oneOf", false), ("anyOf", false), ("allOf", true)] {
        let Some(choices) = schema[keyword].as_array() else {
            continue;
        };
        let match_count = choices
            .iter()
            .filter(|choice| check_against_schema(document, choice, value).is_ok())
            .count();
        if (needs_all && match_count < choices.len()) || match_count == 0 {
            return Err(format!("{value} fits {match_count} of {keyword} {schema}"));
        }
    }
    check_type(&schema["type"], value)?;
    if let Some(allowed_values) = schema["enum"].as_array()
        && !allowed_values.contains(value)
    {
        return Err(format!("{value} is none of {allowed_values:?}"));
    }
    if let Some(constant) = schema.get("const").filter(|constant| *constant != value) {
        return Err(format!("{value} is not {constant}"));
    }
    if let Some(items) = value.as_array() {
        items.iter().try_for_each(|item| check_against_schema(document, &schema["items"], item))?;
    }
    if let Some(fields) = value.as_object() {
        for name in schema["required"].as_array().into_iter().flatten() {
            if !fields.contains_key(name.as_str().expect("a name")) {
                return Err(format!("{name} is missing"));
            }
        }
        for (name, field) in fields {
            let field_schema =
                schema["properties"].get(name).or_else(|| schema.get("additionalProperties"));
            match field_schema {
                Some(field_schema) => check_against_schema(document, field_schema, field)
                    .map_err(|reason| format!("{name}: {reason}"))?,
                None if schema["properties"].is_object() => {
                    return Err(format!("{name} is not in the document"));
                }
                None => {}
            }
        }
    }
    Ok(())
}

fn check_type(expected_type: &Value, value: &Value) -> Result<(), String> {
    let has_type = |expected_type: &str| match expected_type {
        "object" => value.is_object(),
        "array" => value.is_array(),
        "string" => value.is_string(),
        "boolean" => value.is_boolean(),
        "integer" => value.is_i64() || value.is_u64(),
        "number" => value.is_number(),
        "null" => value.is_null(),
        _ => false,
    };
    let is_match = match expected_type {
        Value::String(expected_type) => has_type(expected_type),
        Value::Array(choices) => choices.iter().filter_map(Value::as_str).any(has_type),
        _ => true,
    };
    if is_match { Ok(()) } else { Err(format!("{value} is not {expected_type}")) }
}

#[test]
fn schema_check_rejects_invalid_values() {
    let document = serde_json::json!({"components": {"schemas": {"A": {
        "type": "object",
        "required": ["n"],
        "properties": {"n": {"type": "integer"}, "s": {"type": ["string", "null"], "enum": ["x", null]}},
    }}}});
    let schema = serde_json::json!({"type": "array", "items": {"$ref": "#/components/schemas/A"}});
    let valid_values = [r#"[]"#, r#"[{"n": 1}]"#, r#"[{"n": 1, "s": "x"}, {"n": 2, "s": null}]"#];
    let invalid_values =
        [r#"{}"#, r#"[{}]"#, r#"[{"n": 1.5}]"#, r#"[{"n": 1, "s": "y"}]"#, r#"[{"n": 1, "t": 1}]"#];
    for (text, is_valid) in valid_values
        .map(|text| (text, true))
        .into_iter()
        .chain(invalid_values.map(|text| (text, false)))
    {
        let value = serde_json::from_str(text).expect("JSON");
        assert_eq!(check_against_schema(&document, &schema, &value).is_ok(), is_valid, "{text}");
    }
}
