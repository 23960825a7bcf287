//! The filters that `yakt tail` and `yakt restore` share, so that what the first prints is what the second undoes.

use clap::Args;

use yakt_core::base::text::escaping::quote_shell_argument;

pub(super) const FILTERS_HEADING: &str = "Filters (a* matches a prefix, *a* a part)";

/// The filters that only the history can apply, because they concern a request and not its objects.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = FILTERS_HEADING)]
pub(super) struct RequestFilterArgs {
    /// Only these actions, like topic.delete or config.
    #[arg(long, value_name = "ACTION,...")]
    action: Option<String>,
    /// Only changes by this principal, like User:alice.
    #[arg(long, value_name = "NAME")]
    principal: Option<String>,
    /// Only changes by this client id.
    #[arg(long, value_name = "ID")]
    client: Option<String>,
    /// Only changes from this address.
    #[arg(long, value_name = "ADDRESS")]
    host: Option<String>,
    /// Only changes by this API, like DeleteTopics; HTTP; or yakt.
    #[arg(long, value_name = "NAME")]
    api: Option<String>,
    /// Only changes by users and their programs, or only those by brokers and controllers.
    #[arg(long, value_name = "WHO", value_parser = ["people", "cluster"])]
    by: Option<String>,
    /// Only entries that contain this text.
    #[arg(short = 'q', long, value_name = "TEXT")]
    search: Option<String>,
}

impl RequestFilterArgs {
    /// The parameters of `/v1/audit`.
    pub(super) fn parameters(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let Self { action, principal, client, host, api, by, search } = self;
        let names = ["action", "principal", "client", "host", "api", "by", "q"];
        let values = [action, principal, client, host, api, by, search];
        names.into_iter().zip(values).filter_map(|(name, value)| Some((name, value.as_deref()?)))
    }

    /// These options for a printed command, each after a space.
    pub(super) fn arguments_text(&self) -> String {
        let argument = |(name, value)| {
            let option = if name == "q" { "search" } else { name };
            format!(" --{option}={}", quote_shell_argument(value))
        };
        self.parameters().map(argument).collect()
    }
}

pub(super) fn query_string<'a>(
    parameters: impl Iterator<Item = (&'static str, &'a str)>,
) -> String {
    form_urlencoded::Serializer::new(String::new()).extend_pairs(parameters).finish()
}
