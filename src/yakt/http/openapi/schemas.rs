//! The schemas of the OpenAPI document that utoipa does not derive: bodies of requests, and unions with a tag.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};
use utoipa::ToSchema;

use crate::http::query_parameters::Parameter;

/// The schemas of the document's components, by name.
pub(in crate::http) type Components = BTreeMap<String, Value>;

/// A variant of a union: an object in which some fields are more specific.
pub(in crate::http) struct UnionVariant {
    /// The name of its component.
    pub(in crate::http) name: String,
    /// What these fields have in place of their general schema, as an object by field.
    pub(in crate::http) fields: Value,
}

/// Replaces the component of `T`, an object, by a union. The fields of a [`UnionVariant`] are required in it, and its
/// [`constant`] fields tell it from the others.
pub(in crate::http) fn split_into_variants<T: ToSchema>(
    components: &mut Components,
    variants: impl IntoIterator<Item = UnionVariant>,
) {
    let object = components.remove(&*T::name()).expect("a route responds with this type");
    let mut references = Vec::new();
    for UnionVariant { name, fields } in variants {
        let mut schema = object.clone();
        for (field, field_schema) in fields.as_object().into_iter().flatten() {
            schema["properties"][field] = field_schema.clone();
            let required_fields = schema["required"].as_array_mut();
            if let Some(names) = required_fields.filter(|names| !names.contains(&json!(field))) {
                names.push(json!(field));
            }
        }
        references.push(reference(&name));
        components.insert(name, schema);
    }
    let union = json!({"description": object["description"], "oneOf": references});
    components.insert(T::name().into_owned(), union);
}

/// The schema of exactly this text.
pub(in crate::http) fn constant(text: &str) -> Value {
    json!({"type": "string", "const": text})
}

/// A reference to a component.
pub(in crate::http) fn reference(name: &str) -> Value {
    json!({"$ref": format!("#/components/schemas/{name}")})
}

/// The schema of an object with these fields.
pub(super) fn object_with_fields(fields: &[Parameter]) -> Value {
    let property = |field: &Parameter| {
        let mut schema = field.kind.schema();
        schema["description"] = json!(field.description);
        (field.name.to_owned(), schema)
    };
    json!({"type": "object", "properties": fields.iter().map(property).collect::<Map<_, _>>()})
}

/// Marks a field of an object as required. A dot in `path` leads into a nested object.
pub(super) fn mark_required(object: &mut Value, path: &str) {
    let (name, nested_path) = path.split_once('.').unwrap_or((path, ""));
    let mut names = object["required"].as_array().cloned().unwrap_or_default();
    if !names.contains(&json!(name)) {
        names.push(json!(name));
    }
    object["required"] = names.into();
    if !nested_path.is_empty() {
        mark_required(&mut object["properties"][name], nested_path);
    }
}

/// utoipa writes `oneOf` for an untagged enum, but a value may fit several of its variants.
pub(super) fn relax_union_schemas(schema: Value) -> Value {
    match schema {
        Value::Object(fields) => {
            let rename = |name: String| if name == "oneOf" { "anyOf".to_owned() } else { name };
            fields
                .into_iter()
                .map(|(name, value)| (rename(name), relax_union_schemas(value)))
                .collect()
        }
        Value::Array(items) => items.into_iter().map(relax_union_schemas).collect(),
        other => other,
    }
}
