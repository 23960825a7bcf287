//! Declares the parameters of a query once: for the handler, the OpenAPI document and the refusal of unknown parameters.
//!
//! Values stay text until the handler parses them, because its errors name the accepted values and serde's do not.
//! `utoipa::IntoParams` derives a schema from the type of a field, so each field would need an attribute that replaces it.

use std::borrow::Cow;

use axum::http::Uri;
use serde_json::{Value, json};

use super::auth::reader_rights::ReaderRights;

/// The decoded names and values in the query of this URI.
pub(super) fn parameters_of(uri: &Uri) -> impl Iterator<Item = (Cow<'_, str>, Cow<'_, str>)> {
    form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes())
}

/// A parameter of a query, or a field of a body.
#[derive(Clone, Copy)]
pub(super) struct Parameter {
    /// Its name.
    pub(super) name: &'static str,
    /// Its description.
    pub(super) description: &'static str,
    /// The values that it takes.
    pub(super) kind: ParameterKind,
}

/// The values that a parameter takes.
#[derive(Clone, Copy)]
pub(super) enum ParameterKind {
    Text,
    /// `true` or `false`.
    Flag,
    Integer,
    /// An integer that is not negative.
    Unsigned,
    /// An integer within these bounds, inclusive.
    Range(i64, i64),
    /// The size of a page: from 1 to this number.
    Limit(usize),
    /// The `next` of the previous page.
    PageCursor,
    OneOf(&'static [&'static str]),
    /// An offset, a time, or how long ago.
    Position,
    /// The values of this JSON schema.
    Schema(&'static str),
}

impl ParameterKind {
    /// The JSON schema of the values.
    pub(super) fn schema(self) -> Value {
        match self {
            Self::Text => json!({"type": "string"}),
            Self::Flag => json!({"type": "boolean"}),
            Self::Integer => json!({"type": "integer"}),
            Self::Unsigned => json!({"type": "integer", "minimum": 0}),
            Self::Range(min_value, max_value) => {
                json!({"type": "integer", "minimum": min_value, "maximum": max_value})
            }
            Self::Limit(max_value) => {
                json!({"type": "integer", "minimum": 1, "maximum": max_value})
            }
            Self::PageCursor => json!({"type": "string", "format": "page-cursor"}),
            Self::OneOf(values) => json!({"type": "string", "enum": values}),
            Self::Position => json!({"anyOf": [
                {"type": "integer", "minimum": 0, "maximum": 99_999_999_999_i64},
                {"type": "string", "pattern": "^-[0-9]{1,9}[smhd]$"},
                {"type": "string", "format": "date-time"},
                {"type": "string", "examples": ["10 min ago", "yesterday", "2026-12-26 06:14", "@1798265640", "131-0-131-7"]},
            ]}),
            Self::Schema(schema) => serde_json::from_str(schema).expect("schemas are JSON"),
        }
    }
}

/// A struct into which a query is deserialized.
pub(super) trait QueryParameters {
    /// Its parameters, in the order of its fields.
    fn parameters() -> Vec<Parameter>;
}

/// A query has no say in the rights that a filter carries.
impl QueryParameters for ReaderRights {
    fn parameters() -> Vec<Parameter> {
        Vec::new()
    }
}

/// Defines a struct and its [`QueryParameters`]. The comment of a field is the description that users read, and
/// its [`ParameterKind`] follows `=`. A field with `#[serde(flatten)]` has neither, and adds the parameters of its type.
macro_rules! query_parameters {
    (
        $(#[$attribute:meta])*
        $visibility:vis struct $name:ident {
            $(
                $(#[doc = $doc:literal])*
                $(#[serde($flatten:ident)])?
                $field:ident: $ty:ty $(= $kind:ident $(($($argument:tt)*))?)?,
            )*
        }
    ) => {
        $(#[$attribute])*
        $visibility struct $name {
            $($(#[doc = $doc])* $(#[serde($flatten)])? $field: $ty,)*
        }

        impl $crate::http::query_parameters::QueryParameters for $name {
            fn parameters() -> Vec<$crate::http::query_parameters::Parameter> {
                [$(query_parameters!(@field $field, $ty, [$($doc)*] $($kind $(($($argument)*))?)?)),*].concat()
            }
        }
    };
    (@field $field:ident, $ty:ty, []) => {
        <$ty as $crate::http::query_parameters::QueryParameters>::parameters()
    };
    (@field $field:ident, $ty:ty, [$($doc:literal)+] $($kind:tt)+) => {
        vec![$crate::http::query_parameters::Parameter {
            name: stringify!($field),
            description: concat!($($doc),+).trim_start(),
            kind: $crate::http::query_parameters::ParameterKind::$($kind)+,
        }]
    };
}
pub(super) use query_parameters;

#[cfg(test)]
mod tests {
    use axum::extract::Query;
    use serde::Deserialize;

    use super::*;

    query_parameters! {
        #[derive(Deserialize)]
        struct PageQuery {
            /// Maximum number
            /// of entries.
            limit: Option<String> = Limit(10),
            #[serde(flatten)]
            search: SearchQuery,
        }
    }

    query_parameters! {
        #[derive(Deserialize)]
        struct SearchQuery {
            /// A text.
            q: Option<String> = Text,
        }
    }

    #[test]
    fn fields_are_documented_and_deserialized() {
        let documented_parameters: Vec<_> = PageQuery::parameters()
            .iter()
            .map(|parameter| (parameter.name, parameter.description, parameter.kind.schema()))
            .collect();
        let limit = json!({"type": "integer", "minimum": 1, "maximum": 10});
        assert_eq!(
            documented_parameters,
            [
                ("limit", "Maximum number of entries.", limit),
                ("q", "A text.", json!({"type": "string"}))
            ]
        );
        let uri = "/?q=a&limit=5".parse().unwrap();
        let Query(query) = Query::<PageQuery>::try_from_uri(&uri).unwrap();
        assert_eq!((query.limit.as_deref(), query.search.q.as_deref()), (Some("5"), Some("a")));
    }
}
