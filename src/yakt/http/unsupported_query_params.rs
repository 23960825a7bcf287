//! Refuses unknown parameters and values in `/v1`, because a caller would misread a response that ignores them. The original
//! routes only warn of them, unless the caller asks for a dry run.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{Method, Uri};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use super::deferred_response;
use super::held_responses::HasNoEffect;
use super::history::change_filter::ChangeFilter;
use super::query_parameters::{Parameter, ParameterKind, parameters_of};
use super::query_warnings::QueryWarnings;
use super::read_confirmation::{CONSISTENT, ConfirmedRead, UNCONFIRMED_WARNING, parse_consistent};
use super::response::HttpError;
use yakt_core::base::text::input_grammar::rate_warning;
use yakt_core::base::text::phrases::nearest_name;
use yakt_core::describe::ACTIONS;
use yakt_core::rules::configs::config_keys;

const DRY_RUN: &str = "dry_run";
/// Programs add it to keep caches from answering.
const CACHE_BREAKER: &str = "_";
/// Names of a dry run in other APIs, in lowercase and without separators.
const DRY_RUNS: [&str; 2] = ["dryrun", "validateonly"];

/// What to check in the queries of a route.
#[derive(Clone)]
pub(super) struct QueryCheck {
    /// Whether the route may change something.
    pub(super) is_write_route: bool,
    /// Whether the route belongs to `/v1`.
    pub(super) is_v1_route: bool,
    /// Whether its response needs a warning if no leader has confirmed the state.
    pub(super) shows_cluster_state: bool,
    pub(super) parameters: Vec<Parameter>,
}

impl QueryCheck {
    /// Refuses such a request before anything is done.
    pub(super) async fn reject_unsupported_params(
        State(check): State<Arc<Self>>,
        mut request: Request,
        next_handler: Next,
    ) -> Response {
        let (uri, warnings) = (request.uri(), QueryWarnings::default());
        if let Err(error) = check.check(uri, &warnings) {
            return error.into_response();
        }
        let is_confirmed = request.extensions().get::<ConfirmedRead>().is_some();
        if check.shows_cluster_state
            && !is_confirmed
            && parameters_of(uri).any(|(name, _)| name == CONSISTENT)
        {
            warnings.add(UNCONFIRMED_WARNING.to_owned());
        }
        let is_dry_run =
            || parameters_of(uri).any(|(name, value)| name == DRY_RUN && value == "true");
        let has_no_effect =
            request.method() != Method::GET && (!check.is_write_route || is_dry_run());
        request.extensions_mut().insert(warnings.clone());
        deferred_response::map(next_handler.run(request).await, move |mut response| {
            if has_no_effect {
                response.extensions_mut().insert(HasNoEffect);
            }
            warnings.add_to_response(response, check.is_v1_route)
        })
    }

    fn check(&self, uri: &Uri, warnings: &QueryWarnings) -> Result<(), HttpError> {
        let path = uri.path();
        for (name, value) in parameters_of(uri) {
            let mistake =
                match (self.parameters.iter().find(|parameter| parameter.name == name), &*name) {
                    (Some(_), "throttle") => {
                        rate_warning(&value)
                            .into_iter()
                            .for_each(|warning| warnings.add(format!("The throttle {warning}.")));
                        None
                    }
                    (Some(parameter), _) => value_mistake(parameter, &value),
                    (None, CACHE_BREAKER) => None,
                    (None, CONSISTENT) => parse_consistent(&value)
                        .is_none()
                        .then(|| format!("{CONSISTENT} must be true or false.")),
                    (None, DRY_RUN) if value == "false" => None,
                    (None, _) if self.is_write_route && is_dry_run(&name) => {
                        return Err(self.dry_run_error(path, &name));
                    }
                    (None, _) => {
                        let names: Vec<_> = self
                            .parameters
                            .iter()
                            .map(|parameter| parameter.name)
                            .chain([CONSISTENT])
                            .collect();
                        let known = names.join(", ");
                        Some(format!(
                            "{path} has no parameter {name:?}.{} Known: {known}.",
                            nearest_text(&name, names)
                        ))
                    }
                };
            match mistake {
                Some(text) if self.is_v1_route => return Err(HttpError::bad_request(text)),
                Some(text) => warnings.add(format!("{text} It is ignored.")),
                None => {}
            }
        }
        Ok(())
    }

    fn dry_run_error(&self, path: &str, name: &str) -> HttpError {
        if self.parameters.iter().any(|parameter| parameter.name == DRY_RUN) {
            let text = format!("Nothing was done: the parameter is {DRY_RUN}, not {name}.");
            return HttpError::bad_request(text);
        }
        no_dry_run_error(path)
    }
}

/// The error of a route that has no dry run, and is asked for one.
pub(super) fn no_dry_run_error(path: &str) -> HttpError {
    HttpError::bad_request(format!(
        "Nothing was done: {path} has no dry run. /v1/plan says what a request of Kafka's would do."
    ))
}

/// Why this parameter has no such value. The handlers judge numbers, times and flags.
fn value_mistake(parameter: &Parameter, value: &str) -> Option<String> {
    let name = parameter.name;
    match (name, parameter.kind) {
        (_, ParameterKind::OneOf(values)) if !values.contains(&value) => Some(format!(
            "{name} must be one of {}.{}",
            values.join(", "),
            nearest_text(value, values.iter().copied())
        )),
        ("config", _)
            if !["", "*"].contains(&value)
                && config_keys::all_topic_key_names().all(|key| key != value) =>
        {
            Some(format!(
                "There is no topic configuration {value:?}.{}",
                nearest_text(value, config_keys::all_topic_key_names())
            ))
        }
        ("action", _) => value.split(',').find_map(|selector| {
            let kinds = ACTIONS.into_iter().filter_map(|action| action.split('.').next());
            Some(
                ChangeFilter::unknown_value_text(name, selector)?
                    + &nearest_text(selector, kinds.chain(ACTIONS)),
            )
        }),
        _ => ChangeFilter::unknown_value_text(name, value),
    }
}

/// A sentence, after a space.
pub(super) fn nearest_text<'a>(text: &str, names: impl IntoIterator<Item = &'a str>) -> String {
    nearest_name(text, names)
        .map(|name| format!(" The nearest name is {name}."))
        .unwrap_or_default()
}

/// Whether this is the name of a dry run in any spelling.
pub(super) fn is_dry_run(name: &str) -> bool {
    let chars = name.chars().filter(char::is_ascii_alphanumeric);
    let normalized_name: String = chars.map(|character| character.to_ascii_lowercase()).collect();
    DRY_RUNS.contains(&normalized_name.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsupported_dry_run_is_rejected() {
        let check = |known_names: &[&'static str], is_write_route, query: &str| {
            let parameters = known_names.iter().map(|name| Parameter {
                name,
                description: "",
                kind: ParameterKind::Text,
            });
            let check = QueryCheck {
                is_write_route,
                is_v1_route: false,
                shows_cluster_state: false,
                parameters: parameters.collect(),
            };
            let uri = format!("/x?{query}").parse().unwrap();
            check.check(&uri, &QueryWarnings::default()).map_err(|error| error.to_string())
        };
        for query in
            ["dry_run=true", "a=b&dry%5Frun", "dryRun=All", "dry-run=1", "validateOnly=true"]
        {
            assert!(check(&[], true, query).unwrap_err().contains("/x has no dry run"), "{query}");
            assert_eq!(check(&[], false, query), Ok(()), "it changes nothing");
        }
        assert!(check(&[DRY_RUN], true, "dryrun=true").unwrap_err().contains("is dry_run"));
        for query in ["", "dry_run=false", "_=1700000000", "timestamp=5&at=x"] {
            assert_eq!(check(&[], true, query), Ok(()), "{query}");
        }
        assert_eq!(check(&[DRY_RUN], true, "dry_run=perhaps"), Ok(()), "the route judges it");
    }
}
