//! The type of the rows in the table of routes, and the OpenAPI document that is made from these rows.

pub(super) mod schemas;

use std::sync::{Arc, LazyLock};

use axum::middleware;
use axum::response::Response;
use serde_json::{Map, Value, json};
use utoipa::openapi::RefOr;
use utoipa::openapi::schema::Schema;
use utoipa::{PartialSchema, ToSchema};

use super::auth::authorization::RouteAccess;
use super::auth::hidden_kinds::{HiddenJson, HiddenKind, RouteKinds};
use super::csv_format::CsvFormat;
use super::legacy::record_json::RecordShape;
use super::legacy::record_schemas;
use super::query_parameters::{Parameter, ParameterKind, QueryParameters};
use super::read_confirmation::{self, ReadRule};
use super::response::json_response;
use super::unsupported_query_params::QueryCheck;
use super::v1::deltas::delta_json;
use super::{MethodRouter, NodeContext, query_warnings};

use schemas::{Components, relax_union_schemas};

/// The tags of the operations, with their descriptions. Generators make a module or a class of each.
const TAGS: [(&str, &str); 3] = [
    ("v1", "The state of the cluster, its changes, and operations on it."),
    ("monitoring", "Health, metrics and this document."),
    ("original", "The original endpoints, which read and write single records."),
];

/// A route: its paths, its handler and its documentation.
pub(super) struct Route {
    pub(super) paths: Vec<&'static str>,
    pub(super) handler: MethodRouter<Arc<NodeContext>>,
    pub(super) access: RouteAccess,
    pub(super) method: &'static str,
    /// `None`: reads are confirmed, and writes are not.
    read_rule: Option<ReadRule>,
    description: &'static str,
    parameters: Vec<Parameter>,
    /// Parameters, or fields of the body, without which the request is refused. A dot leads into an object.
    required_names: &'static [&'static str],
    /// Whether it never changes anything.
    is_read_only: bool,
    /// Whether its response is also available as CSV.
    has_csv: bool,
    /// Whether its response can leave something out for lack of a right.
    has_hidden_kinds: bool,
    /// The schema of a body in JSON, and an example.
    json_body: Option<(Value, &'static str)>,
    /// An example of a body that is plain text.
    text_body_example: Option<&'static str>,
    response: RouteResponse,
}

/// The content of a response.
enum RouteResponse {
    Json { schema: Value, component_schemas: Vec<(String, RefOr<Schema>)>, is_map: bool },
    Bytes(&'static str),
}

/// A parameter of every route that shows the state of the cluster.
const CONSISTENT: Parameter = Parameter {
    name: read_confirmation::CONSISTENT,
    description: "false: answer from this node's own state, with a warning, even if no leader confirms that it is current.",
    kind: ParameterKind::Schema(
        r#"{"anyOf": [{"type": "boolean"}, {"type": "string", "enum": ["0", "1", "yes", "no", ""]}]}"#,
    ),
};

/// The same parameter of all other routes.
const CONSISTENT_ON_REQUEST: Parameter = Parameter {
    description: "true: answer only after this node has caught up with the leader.",
    ..CONSISTENT
};

/// The parameter of routes that can respond in CSV.
const FORMAT: &[Parameter] = &[Parameter {
    name: "format",
    description: "json or csv. CSV has all rows; with limit, the header YAKt-Next has the start of the next page.",
    kind: ParameterKind::OneOf(&["json", "csv"]),
}];

impl Route {
    fn new(
        method: &'static str,
        path: &'static str,
        access: RouteAccess,
        handler: MethodRouter<Arc<NodeContext>>,
    ) -> Self {
        Self {
            paths: vec![path],
            handler,
            access,
            method,
            read_rule: None,
            description: "",
            parameters: Vec::new(),
            required_names: &[],
            is_read_only: method == "get",
            has_csv: false,
            has_hidden_kinds: false,
            json_body: None,
            text_body_example: None,
            response: RouteResponse::Bytes("text/plain"),
        }
    }
    pub(super) fn get(
        path: &'static str,
        access: RouteAccess,
        handler: MethodRouter<Arc<NodeContext>>,
    ) -> Self {
        Self::new("get", path, access, handler)
    }
    pub(super) fn post(
        path: &'static str,
        access: RouteAccess,
        handler: MethodRouter<Arc<NodeContext>>,
    ) -> Self {
        Self::new("post", path, access, handler)
    }
    pub(super) fn put(
        path: &'static str,
        access: RouteAccess,
        handler: MethodRouter<Arc<NodeContext>>,
    ) -> Self {
        Self::new("put", path, access, handler)
    }
    pub(super) fn delete(
        path: &'static str,
        access: RouteAccess,
        handler: MethodRouter<Arc<NodeContext>>,
    ) -> Self {
        Self::new("delete", path, access, handler)
    }
    /// Adds another path.
    pub(super) fn with_alias(mut self, path: &'static str) -> Self {
        self.paths.push(path);
        self
    }
    /// Sets the description, one sentence.
    pub(super) fn with_description(mut self, description: &'static str) -> Self {
        self.description = description;
        self
    }
    /// Adds the parameters of a query that the handler deserializes.
    pub(super) fn with_query<T: QueryParameters>(self) -> Self {
        self.with_parameters(&T::parameters())
    }
    /// Adds single query parameters.
    pub(super) fn with_parameters(mut self, parameters: &[Parameter]) -> Self {
        self.parameters.extend(parameters);
        self
    }
    /// Names what a request must have: parameters, or fields of its body.
    pub(super) fn with_required_names(mut self, required_names: &'static [&'static str]) -> Self {
        self.required_names = required_names;
        self
    }
    /// Marks a route that changes nothing, although its method could.
    pub(super) fn mark_read_only(mut self) -> Self {
        self.is_read_only = true;
        self
    }
    /// Sets whether the leader confirms the state before the route is answered.
    pub(super) fn with_read_rule(mut self, rule: ReadRule) -> Self {
        self.read_rule = Some(rule);
        self
    }
    pub(super) fn read_rule(&self) -> ReadRule {
        self.read_rule.unwrap_or(if self.is_read_only {
            ReadRule::Confirmed
        } else {
            ReadRule::Unconfirmed
        })
    }
    /// The check for unknown parameters in its queries.
    pub(super) fn query_check(&self) -> QueryCheck {
        QueryCheck {
            is_write_route: !self.is_read_only,
            is_v1_route: self.paths.iter().all(|path| path.starts_with("/v1/")),
            shows_cluster_state: self.read_rule() != ReadRule::Unconfirmed,
            parameters: self.parameters.clone(),
        }
    }
    /// Names the kinds that the response leaves out if the caller may not see them. It follows `with_csv_format`.
    pub(super) fn with_hidden(mut self, kinds: &'static [HiddenKind]) -> Self {
        let kinds = Arc::new(RouteKinds { kinds, shows_changes: self.access == super::CHANGES });
        self.handler = self
            .handler
            .layer(middleware::from_fn_with_state(kinds, RouteKinds::name_hidden_kinds));
        self.has_hidden_kinds = true;
        self
    }
    /// Adds CSV as a format of the response.
    pub(super) fn with_csv_format(mut self, format: &'static CsvFormat) -> Self {
        self.handler =
            self.handler.layer(middleware::from_fn_with_state(format, CsvFormat::csv_middleware));
        self.has_csv = true;
        self.with_parameters(FORMAT)
    }
    /// Sets the fields of the request body, and an example of it.
    pub(super) fn with_body(mut self, fields: &[Parameter], example: &'static str) -> Self {
        self.json_body = Some((schemas::object_with_fields(fields), example));
        self
    }
    /// Sets the record that the request body has, and an example of it.
    pub(super) fn with_record_body(mut self, shape: &RecordShape, example: &'static str) -> Self {
        self.json_body = Some((record_schemas::request_schema(shape), example));
        self
    }
    /// Sets an example of a request body that is plain text.
    pub(super) fn with_text_example(mut self, example: &'static str) -> Self {
        self.text_body_example = Some(example);
        self
    }
    /// Sets the type of the JSON response.
    pub(super) fn with_response_type<T: ToSchema>(self) -> Self {
        self.with_json_response::<T>(false)
    }
    /// Sets the response to a JSON object with values of this type.
    pub(super) fn with_map_response<T: ToSchema>(self) -> Self {
        self.with_json_response::<T>(true)
    }
    /// Sets the content type of a response that is not JSON.
    pub(super) fn with_bytes_response(mut self, content_type: &'static str) -> Self {
        self.response = RouteResponse::Bytes(content_type);
        self
    }

    fn with_json_response<T: ToSchema>(mut self, is_map: bool) -> Self {
        let mut parts = vec![(T::name().into_owned(), T::schema())];
        T::schemas(&mut parts);
        let schema = schemas::reference(&T::name());
        self.response = RouteResponse::Json { schema, component_schemas: parts, is_map };
        self
    }

    fn tag(&self) -> &'static str {
        let [v1, monitoring, original] = TAGS.map(|(name, _)| name);
        match self.access {
            _ if self.query_check().is_v1_route => v1,
            RouteAccess::Nothing | RouteAccess::OptionalLogin => monitoring,
            RouteAccess::Login | RouteAccess::Cluster(..) | RouteAccess::Each(_) => original,
        }
    }

    fn openapi_operation(&self, path: &str) -> Value {
        let in_path =
            path.split('/').filter_map(|segment| segment.strip_prefix('{')?.strip_suffix('}'));
        let in_path = in_path.map(|name| {
            json!({"name": name, "in": "path", "required": true, "schema": {"type": "string"}})
        });
        let consistent = if self.read_rule() == ReadRule::Unconfirmed {
            CONSISTENT_ON_REQUEST
        } else {
            CONSISTENT
        };
        let in_query = self.parameters.iter().chain([&consistent]).map(|parameter| {
            let schema = parameter.kind.schema();
            let is_required = self.required_names.contains(&parameter.name);
            json!({"name": parameter.name, "in": "query", "required": is_required, "description": parameter.description, "schema": schema})
        });
        let mut content = match &self.response {
            RouteResponse::Json { schema, is_map: false, .. } => {
                json!({"application/json": {"schema": schema}})
            }
            RouteResponse::Json { schema, is_map: true, .. } => {
                let schema = json!({"type": "object", "additionalProperties": schema});
                json!({"application/json": {"schema": schema}})
            }
            RouteResponse::Bytes("application/json") => json!({"application/json": {"schema": {}}}),
            RouteResponse::Bytes(content_type) => {
                json!({*content_type: {"schema": {"type": "string"}}})
            }
        };
        if self.has_csv {
            content["text/csv"] = json!({"schema": {"type": "string"}});
        }
        let mut operation = json!({
            "operationId": operation_id(self.method, path),
            "tags": [self.tag()],
            "summary": self.description,
            "parameters": in_path.chain(in_query).collect::<Vec<_>>(),
            "responses": {
                "200": {"description": "Success.", "content": content},
                "default": {"$ref": "#/components/responses/Error"},
            },
        });
        match self.access.required_permission() {
            Some(permission) => operation["description"] = json!(permission),
            None => operation["security"] = json!([]),
        }
        if let Some((schema, example)) = &self.json_body {
            let example: Value = serde_json::from_str(example).expect("examples are JSON");
            let mut schema = schema.clone();
            self.required_names.iter().for_each(|path| schemas::mark_required(&mut schema, path));
            operation["requestBody"] = json!({
                "required": true,
                "content": {"application/json": {"schema": schema, "example": example}},
            });
        }
        if let Some(example) = self.text_body_example {
            // The route detects the encoding of the file. Some generators leave out an operation that takes text/plain.
            let schema = json!({"type": "string", "format": "binary"});
            operation["requestBody"] = json!({
                "required": true,
                "content": {"application/octet-stream": {"schema": schema, "example": example}},
            });
        }
        operation
    }
}

/// The name of an operation in generated clients. `GET /v1/topics` is `get_topics`, and `GET /v1/topics/{name}/configs` is
/// `get_topic_configs`. The paths of the original endpoints are such names already.
fn operation_id(method: &str, path: &str) -> String {
    if !path.starts_with("/v1/") {
        return path.trim_start_matches('/').replace('.', "_");
    }
    let segments = path.trim_start_matches("/v1/").split('/');
    segments.fold(method.to_owned(), |id, segment| match segment.starts_with('{') {
        true => id.strip_suffix('s').unwrap_or(&id).to_owned(),
        false => format!("{id}_{}", segment.replace('-', "_")),
    })
}

/// The OpenAPI document. It always has all routes, because its components refer to each other.
fn openapi_document() -> Value {
    let routes = &super::all_routes();
    let mut paths = Map::new();
    let mut schemas = Components::new();
    for route in routes {
        for path in &route.paths {
            let path_item = paths.entry(*path).or_insert_with(|| json!({}));
            path_item[route.method] = route.openapi_operation(path);
        }
        if let RouteResponse::Json { component_schemas: parts, .. } = &route.response {
            for (name, schema) in parts {
                schemas.insert(name.clone(), relax_union_schemas(json!(schema)));
            }
        }
    }
    schemas.insert("Error".to_owned(), error_schema());
    schemas.insert(HiddenJson::name().into_owned(), json!(HiddenJson::schema()));
    let hidden = json!({
        "type": "array",
        "items": schemas::reference(&HiddenJson::name()),
        "description": "The kinds that are left out where the user lacks a permission; absent if it sees everything.",
    });
    let query_warnings = json!({
        "type": "array",
        "items": {"type": "string"},
        "description": "What the response may lack, and how doubtful values of the query were read; absent if there are none.",
    });
    let write_warning = json!({
        "type": "string",
        "description": "Only after a write: what it has ignored, and what remains to be done.",
    });
    let mut add_property = |schema_name: &str, name: &str, property: &Value| {
        if let Some(schema) =
            schemas.get_mut(schema_name).filter(|schema| schema["properties"].is_object())
        {
            schema["properties"][name] = property.clone();
        }
    };
    add_property("Error", query_warnings::FIELD, &query_warnings);
    for route in routes {
        let RouteResponse::Json { component_schemas: parts, .. } = &route.response else {
            continue;
        };
        let (schema_name, _) = &parts[0];
        if route.query_check().is_v1_route {
            add_property(schema_name, query_warnings::FIELD, &query_warnings);
            if route.has_hidden_kinds {
                add_property(schema_name, query_warnings::HIDDEN_FIELD, &hidden);
            }
        } else if !route.is_read_only {
            add_property(schema_name, "warning", &write_warning);
        }
    }
    delta_json::split_deltas_by_kind_and_op(&mut schemas);
    record_schemas::split_records_by_name(&mut schemas);
    let error = json!({"schema": schemas::reference("Error")});
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "YAKt",
            "version": env!("CARGO_PKG_VERSION"),
            "description": "The Kafka control plane. Every answer carries YAKt-Offset, the end offset \
                it is true for, and YAKt-Time, the log time of the last change before it.",
        },
        "tags": TAGS.map(|(name, description)| json!({"name": name, "description": description})),
        // On an operation, some generators would take this optional login for a required one.
        "security": [{}, {"basic": []}, {"bearer": []}],
        "paths": paths,
        "components": {
            "schemas": schemas,
            "securitySchemes": {
                "basic": {"type": "http", "scheme": "basic"},
                "bearer": {"type": "http", "scheme": "bearer", "description": "A signed token (JWT), or the token that yakt token prints."},
            },
            "responses": {"Error": {
                "description": "The request failed. 503: nothing was written; 504: the change may \
                                have been written. With an outcome of written it was, and nodes \
                                have it from YAKt-Offset on.",
                "content": {"application/json": error},
            }},
        },
    })
}

fn error_schema() -> Value {
    json!({
        "type": "object",
        "required": ["error"],
        "properties": {
            "error": {"type": "string", "description": "The cause, as a sentence."},
            "outcome": {"type": "string", "enum": ["unknown", "written"]},
            "other_nodes": {
                "type": "array",
                "items": {"type": "string"},
                "description": "The listeners of a node that has the part of the history that this one lacks.",
            },
            "oldest": {
                "type": "object",
                "description": "The oldest available state of this node, if an older one was \
                                requested.",
                "properties": {"offset": {"type": "integer"}, "time": {"type": "integer"}},
            },
        },
    })
}

/// `GET /openapi.json`.
pub(super) async fn get_openapi_document() -> Response {
    static DOCUMENT: LazyLock<Value> = LazyLock::new(openapi_document);
    json_response(&*DOCUMENT)
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;

    fn all_operations() -> Vec<Value> {
        let document = openapi_document();
        let paths = document["paths"].as_object().unwrap().values();
        paths.flat_map(|path| path.as_object().unwrap().values().cloned()).collect()
    }

    #[test]
    fn every_operation_has_its_own_id_and_a_tag() {
        let operations = all_operations();
        let tags_by_id: BTreeMap<_, _> = operations
            .iter()
            .map(|it| (it["operationId"].as_str().unwrap(), it["tags"][0].as_str().unwrap()))
            .collect();
        assert_eq!(tags_by_id.len(), operations.len());
        for (id, tag) in [
            ("get_topics", "v1"),
            ("post_topics", "v1"),
            ("get_topic", "v1"),
            ("get_broker_can_stop", "v1"),
            ("readyz", "monitoring"),
            ("metrics", "monitoring"),
            ("get_node_info", "original"),
            ("register", "original"),
        ] {
            assert_eq!(tags_by_id.get(id), Some(&tag), "{id}");
        }
    }

    /// A component is stored under the name of its type, without the module.
    #[test]
    fn different_types_have_different_names() {
        let mut schemas = BTreeMap::<_, BTreeSet<_>>::new();
        for route in super::super::all_routes() {
            let RouteResponse::Json { component_schemas, .. } = route.response else { continue };
            for (name, schema) in component_schemas {
                schemas.entry(name).or_default().insert(json!(schema).to_string());
            }
        }
        schemas.retain(|_, variants| variants.len() > 1);
        assert_eq!(schemas, BTreeMap::new());
    }

    /// All names that a `$ref` in the document refers to.
    fn collect_references(value: &Value, targets: &mut Vec<String>) {
        match value {
            Value::Object(fields) => {
                if let Some(Value::String(target)) = fields.get("$ref") {
                    targets.push(target.clone());
                }
                fields.values().for_each(|value| collect_references(value, targets));
            }
            Value::Array(items) => {
                items.iter().for_each(|value| collect_references(value, targets))
            }
            _ => {}
        }
    }

    #[test]
    fn document_lists_all_routes_and_resolves_references() {
        let routes = super::super::all_routes();
        let document = openapi_document();
        let documented_paths: Vec<_> =
            document["paths"].as_object().expect("paths").keys().collect();
        let paths: Vec<_> = routes.iter().flat_map(|route| &route.paths).collect();
        assert!(paths.iter().all(|path| {
            documented_paths.iter().any(|documented_path| documented_path.as_str() == **path)
        }));
        assert!(routes.iter().all(|route| !route.description.is_empty()));
        let mut targets = Vec::new();
        collect_references(&document, &mut targets);
        assert!(!targets.is_empty());
        for target in targets {
            let pointer = target.strip_prefix('#').expect("a place in this document");
            assert!(document.pointer(pointer).is_some(), "{target}");
        }
    }
}
