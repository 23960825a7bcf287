//! Refuses unknown query parameters that must not be ignored: a caller that asks for a dry run, or for a past
//! state, would misread the response. Other unknown parameters and values cause a warning.

use std::borrow::Cow;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use super::deferred_response;
use super::history::change_filter::ChangeFilter;
use super::query_warnings::QueryWarnings;
use super::response::HttpError;
use yakt_core::base::text::input_grammar::rate_warning;
use yakt_core::rules::configs::config_keys::{self, TOPIC};

const DRY_RUN: &str = "dry_run";
const AT: &str = "at";
const CONSISTENT: &str = "consistent";
/// Names of a dry run in other APIs, in lowercase and without separators.
const DRY_RUNS: [&str; 2] = ["dryrun", "validateonly"];

/// What to check in the queries of a route.
#[derive(Clone, Debug)]
pub(super) struct QueryCheck {
    /// Whether the route may change something.
    pub(super) is_write_route: bool,
    /// Whether the route belongs to `/v1`.
    pub(super) is_v1_route: bool,
    /// The names of its parameters.
    pub(super) parameter_names: Vec<&'static str>,
}

impl QueryCheck {
    /// Refuses such a request before anything is done.
    pub(super) async fn reject_unsupported_params(
        State(check): State<Arc<Self>>,
        mut request: Request,
        next_handler: Next,
    ) -> Response {
        let (path, query) = (request.uri().path(), request.uri().query().unwrap_or_default());
        if let Err(error) = check.check(path, query) {
            return error.into_response();
        }
        let warnings = QueryWarnings::default();
        parse_parameters(query)
            .filter_map(|(name, value)| check.parameter_warning(&name, &value))
            .for_each(|warning| warnings.add(warning));
        request.extensions_mut().insert(warnings.clone());
        deferred_response::map(next_handler.run(request).await, move |response| {
            warnings.add_to_response(response, check.is_v1_route)
        })
    }

    fn parameter_warning(&self, name: &str, value: &str) -> Option<String> {
        match name {
            CONSISTENT => None,
            DRY_RUN if value == "false" => None,
            _ if !self.parameter_names.contains(&name) => {
                let known_names: Vec<_> =
                    self.parameter_names.iter().copied().chain([CONSISTENT]).collect();
                Some(format!(
                    "Unknown parameter {name:?} is ignored. Known: {}.",
                    known_names.join(", ")
                ))
            }
            "config"
                if !["", "*"].contains(&value) && config_keys::find(TOPIC, value).is_none() =>
            {
                Some(format!("Unknown topic configuration {value:?} matches nothing."))
            }
            "throttle" => rate_warning(value).map(|warning| format!("The throttle {warning}.")),
            _ => ChangeFilter::unknown_value_warning(name, value),
        }
    }

    fn check(&self, path: &str, query: &str) -> Result<(), HttpError> {
        for (name, value) in parse_parameters(query) {
            if self.parameter_names.contains(&&*name) {
                continue;
            }
            if self.is_v1_route && name == AT {
                return Err(HttpError::bad_request(format!(
                    "{path} does not know the parameter at."
                )));
            }
            let is_off = name == DRY_RUN && value == "false";
            if !self.is_write_route || is_off || !is_dry_run(&name) {
                continue;
            }
            let text = if self.parameter_names.contains(&DRY_RUN) {
                format!("Nothing was done: the parameter is {DRY_RUN}, not {name}.")
            } else {
                format!(
                    "Nothing was done: {path} has no dry run. /v1/plan says what a request of Kafka's would do."
                )
            };
            return Err(HttpError::bad_request(text));
        }
        Ok(())
    }
}

fn is_dry_run(name: &str) -> bool {
    let chars = name.chars().filter(char::is_ascii_alphanumeric);
    let normalized_name: String = chars.map(|character| character.to_ascii_lowercase()).collect();
    DRY_RUNS.contains(&normalized_name.as_str())
}

/// Whether `consistent` is requested. Every value but a negative one counts, because an ignored request would
/// promise what is not true.
pub(super) fn is_consistent_read_requested(query: &str) -> bool {
    let is_false = |value: &str| {
        ["false", "0", "no"].iter().any(|negative_value| value.eq_ignore_ascii_case(negative_value))
    };
    parse_parameters(query).any(|(name, value)| name == CONSISTENT && !is_false(&value))
}

fn parse_parameters(query: &str) -> impl Iterator<Item = (Cow<'_, str>, Cow<'_, str>)> {
    form_urlencoded::parse(query.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsupported_dry_run_is_rejected() {
        let check = |known_names: &[&'static str], is_write_route, query: &str| {
            let check = QueryCheck {
                is_write_route,
                is_v1_route: false,
                parameter_names: known_names.to_vec(),
            };
            check.check("/x", query).map_err(|error| error.to_string())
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

    #[test]
    fn consistent_parameter_accepts_all_spellings() {
        for (query, expected) in [
            ("consistent=true", true),
            ("a=b&consistent=True", true),
            ("consistent", true),
            ("consistent=1", true),
            ("consistent=false", false),
            ("inconsistent=true", false),
            ("", false),
        ] {
            assert_eq!(is_consistent_read_requested(query), expected, "{query}");
        }
    }
}
