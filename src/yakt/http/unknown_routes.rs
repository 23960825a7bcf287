//! The errors for an unknown path or method. They name what the OpenAPI document has instead.

use std::sync::Arc;

use axum::Extension;
use axum::extract::MatchedPath;
use axum::http::{Method, StatusCode, Uri};
use serde_json::Value;

use super::response::HttpError;

/// 404.
pub(super) async fn refuse_path(Extension(document): Extension<Arc<Value>>, uri: Uri) -> HttpError {
    let path = uri.path();
    let known_paths = document["paths"].as_object().into_iter().flat_map(|paths| paths.keys());
    let known_paths: Vec<_> = known_paths.map(String::as_str).collect();
    let stem = path_stem(path);
    let advice = match known_paths.iter().find(|known_path| path_stem(known_path) == stem) {
        Some(similar_path) => format!("Use {similar_path}."),
        None if known_paths.contains(&"/openapi.json") => {
            "/openapi.json lists all routes.".to_owned()
        }
        None => format!("This listener has only {}.", known_paths.join(", ")),
    };
    HttpError::not_found(format!("There is no {path}. {advice}"))
}

/// A path without its version, its separators and a plural.
fn path_stem(path: &str) -> String {
    let letters = path.trim_start_matches("/v1/").replace(['/', '_', '-'], "").to_lowercase();
    letters.trim_end_matches('s').to_owned()
}

/// 405.
pub(super) async fn refuse_method(
    Extension(document): Extension<Arc<Value>>,
    route: MatchedPath,
    method: Method,
    uri: Uri,
) -> HttpError {
    let methods = match document["paths"][route.as_str()].as_object() {
        Some(operations) => operations.keys().map(|method| method.to_uppercase()).collect(),
        // The document does not have the pages of the console.
        None => vec![Method::GET.to_string()],
    };
    let text = format!("{} does not take {method}. Use {}.", uri.path(), methods.join(" or "));
    HttpError::new(StatusCode::METHOD_NOT_ALLOWED, text)
}
