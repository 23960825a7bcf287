//! The OpenAPI schemas of the original records. They follow from the structs of the responses, because programs send whole
//! records back.

use serde_json::{Map, Value, json};
use utoipa::ToSchema;

use super::record_json::{FieldsJson, RecordJson, RecordShape, SHAPES};
use crate::http::openapi::schemas::{self, Components, UnionVariant};

/// The fields that only the controller sets.
const IGNORED_FIELDS: [&str; 5] =
    ["internalUUID", "epoch", "brokerEpoch", "leaderEpoch", "producerId"];

/// Makes the record of a response a union by its `name`.
pub(in crate::http) fn split_records_by_name(components: &mut Components) {
    let variants = SHAPES.map(|shape| UnionVariant {
        name: shape.names[0].to_owned(),
        fields: json!({
            "name": schemas::constant(shape.names[0]),
            "fields": schemas::reference(&(shape.schema_name)()),
        }),
    });
    schemas::split_into_variants::<RecordJson>(components, variants);
    components.remove(&*FieldsJson::name());
}

/// The schema of a request with this record in its envelope.
pub(in crate::http) fn request_schema(shape: &RecordShape) -> Value {
    let response_fields = json!((shape.schema)());
    let field = |name: &&str| {
        ((*name).to_owned(), request_field(name, &response_fields["properties"][*name]))
    };
    // An `enum` would make a generator fail on two names that differ only in their case.
    let names: Vec<_> = shape.names.iter().copied().map(schemas::constant).collect();
    json!({
        "type": "object",
        "properties": {
            "type": {"type": "string", "description": "The controller ignores it."},
            "name": {"anyOf": names, "default": shape.names[0]},
            "fields": {
                "type": "object",
                "properties": shape.fields.iter().map(field).collect::<Map<_, _>>(),
            },
            "timestamp": {"type": ["number", "string"], "description": "The controller ignores it."},
        },
    })
}

/// A request can have a number as text, one number in place of a list, and a broker's id in place of its incarnation id.
fn request_field(name: &str, response_field: &Value) -> Value {
    let types = &response_field["type"];
    let has_type =
        |name: &str| types == name || types.as_array().is_some_and(|it| it.contains(&json!(name)));
    let mut accepted_types = vec!["string"];
    accepted_types.extend((has_type("integer") || name == "brokerId").then_some("integer"));
    accepted_types.extend(has_type("null").then_some("null"));
    let number = json!({"type": ["integer", "string"]});
    let mut schema = match has_type("array") {
        true => json!({"anyOf": [{"type": "array", "items": number}, number]}),
        false => json!({"type": accepted_types}),
    };
    schema["description"] = match IGNORED_FIELDS.contains(&name) {
        true => json!("The controller ignores it."),
        false => response_field["description"].clone(),
    };
    schema
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn requests_and_responses_have_the_same_fields() {
        for shape in SHAPES {
            let schema = json!((shape.schema)());
            let names = schema["properties"].as_object().unwrap().keys().map(String::as_str);
            assert_eq!(BTreeSet::from_iter(names), shape.fields.iter().copied().collect());
        }
    }
}
