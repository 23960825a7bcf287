//! The errors for an unknown path or method. They name what the listener has instead.

use std::sync::Arc;

use axum::Extension;
use axum::extract::MatchedPath;
use axum::http::{Method, StatusCode, Uri};

use super::openapi::Route;
use super::response::HttpError;

/// Each path of a listener with each of its methods, in the order of the routes.
#[derive(Clone)]
pub(super) struct KnownRoutes(Arc<[(&'static str, &'static str)]>);

impl KnownRoutes {
    pub(super) fn new(routes: &[Route]) -> Self {
        let pairs = routes.iter().flat_map(|it| it.paths.iter().map(|path| (*path, it.method)));
        Self(pairs.collect())
    }
}

/// 404.
pub(super) async fn refuse_path(Extension(routes): Extension<KnownRoutes>, uri: Uri) -> HttpError {
    let path = uri.path();
    let known_paths: Vec<_> = routes.0.iter().map(|(path, _)| *path).collect();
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
    Extension(routes): Extension<KnownRoutes>,
    route: MatchedPath,
    method: Method,
    uri: Uri,
) -> HttpError {
    let of_this_path = routes.0.iter().filter(|(path, _)| *path == route.as_str());
    let mut methods: Vec<_> = of_this_path.map(|(_, method)| method.to_uppercase()).collect();
    if methods.is_empty() {
        // The table of routes does not have the pages of the console.
        methods.push(Method::GET.to_string());
    }
    let mut text = format!("{} does not take {method}. Use {}.", uri.path(), methods.join(" or "));
    if let Some(request) = kafka_request(route.as_str(), &method) {
        text += &format!(
            " Only Kafka's protocol offers this change: send {request} with an admin client."
        );
    }
    HttpError::new(StatusCode::METHOD_NOT_ALLOWED, text)
}

/// The requests that make the change that a caller can mean by this method on this route.
fn kafka_request(route: &str, method: &Method) -> Option<&'static str> {
    let is_deletion = method == Method::DELETE;
    let is_write = is_deletion || [Method::POST, Method::PUT, Method::PATCH].contains(method);
    Some(match route {
        _ if !is_write => return None,
        "/v1/topics" | "/v1/topics/{name}" if is_deletion => "DeleteTopics",
        "/v1/topics" | "/v1/topics/{name}" => "CreatePartitions or IncrementalAlterConfigs",
        "/v1/topics/{name}/configs" | "/v1/brokers/{id}/configs" => "IncrementalAlterConfigs",
        "/v1/partitions" if !is_deletion => "CreatePartitions or AlterPartitionReassignments",
        "/v1/acls" if is_deletion => "DeleteAcls",
        "/v1/acls" => "CreateAcls",
        "/v1/users" => "AlterUserScramCredentials",
        "/v1/quotas" => "AlterClientQuotas",
        "/v1/quorum" if is_deletion => "RemoveRaftVoter",
        "/v1/quorum" => "AddRaftVoter",
        _ => return None,
    })
}
