//! Prevents pages of other sites from reading this node, or writing to it, through the browsers of their
//! visitors.
//!
//! A browser separates sites by host name. A page whose own host name resolves to this node (DNS rebinding)
//! would have full access. So a browser has to call this node by a name that no other site can have. Other
//! programs may use any name, for example that of a proxy or of a Kubernetes service. With https, the browser
//! has compared the name with the certificate.

use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::Request;
use axum::http::uri::Authority;
use axum::http::{Extensions, HeaderMap, Method, StatusCode};

use super::auth::authorization::ConnectionInfo;
use super::response::HttpError;
use crate::system::sockets::host_name;
use yakt_core::settings::Settings;

const LOCALHOST: &str = "localhost";

/// Refuses a request that comes, or may come, from a page of another site.
pub(super) fn reject_cross_site_request(request: &Request) -> Result<(), HttpError> {
    let headers = request.headers();
    if !matches!(*request.method(), Method::GET | Method::HEAD)
        && let Some(origin) = header_text(headers, "origin")
    {
        // Bodies are read whatever their content type, so a browser may send such a request without a
        // preflight.
        let own_host = header_text(headers, "host").unwrap_or_default();
        if origin.split_once("://").is_none_or(|(_, host)| host != own_host) {
            let text = "A page of another site may not do this.";
            return Err(HttpError::new(StatusCode::FORBIDDEN, text));
        }
    }
    if is_browser(headers) { check_host_name(headers, request.extensions()) } else { Ok(()) }
}

/// Browsers always send the languages of their user, and no page can prevent that. Over plain HTTP they may
/// send no other typical header. Node.js sends languages as well, but also `sec-fetch-mode` without
/// `sec-fetch-site`, which browsers never do.
fn is_browser(headers: &HeaderMap) -> bool {
    let has_header = |name: &str| headers.contains_key(name);
    let is_node_js = has_header("sec-fetch-mode") && !has_header("sec-fetch-site");
    has_header("origin")
        || has_header("sec-fetch-site")
        || (has_header("accept-language") && !is_node_js)
}

/// Refuses a host name that may belong to another site. Addresses, `localhost`, and the names of this node in
/// its machine and configuration are safe.
pub(super) fn check_host_name(
    headers: &HeaderMap,
    extensions: &Extensions,
) -> Result<(), HttpError> {
    if extensions.get::<Arc<ConnectionInfo>>().is_some_and(|info| info.listener.is_tls) {
        return Ok(());
    }
    let requested_host =
        header_text(headers, "host").and_then(|host| host.parse::<Authority>().ok());
    let requested_host =
        requested_host.as_ref().map_or("", |authority| authority.host().trim_matches(['[', ']']));
    let requested_host = requested_host.strip_suffix('.').unwrap_or(requested_host);
    let settings = extensions.get::<Arc<Settings>>();
    if requested_host.parse::<IpAddr>().is_ok()
        || settings.is_some_and(|settings| is_own_name(settings, requested_host))
    {
        return Ok(());
    }
    let text = format!(
        "{requested_host:?} is not a known name of this node. Use an IP address, localhost or {}, or use https. \
         A proxy in front may send one of these names as Host.",
        host_name()
    );
    Err(HttpError::new(StatusCode::FORBIDDEN, text))
}

fn is_own_name(settings: &Settings, requested_host: &str) -> bool {
    let advertised_hosts = settings.advertised_listeners.iter().map(|listener| &listener.host);
    let http = settings.yakt_http_listeners.iter().map(|listener| &listener.host);
    let voters = settings.controller_quorum_voters.iter().map(|(_, host, _)| host);
    let servers = settings.controller_quorum_bootstrap_servers.iter().map(|(host, _)| host);
    let configured_hosts =
        advertised_hosts.chain(http).chain(voters).chain(servers).map(String::as_str);
    let mut own_names = [LOCALHOST, host_name()].into_iter().chain(configured_hosts);
    let is_below_localhost = requested_host
        .to_ascii_lowercase()
        .strip_suffix(LOCALHOST)
        .is_some_and(|prefix| prefix.ends_with('.'));
    is_below_localhost
        || own_names.any(|name| !name.is_empty() && name.eq_ignore_ascii_case(requested_host))
}

fn header_text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).and_then(|value| value.to_str().ok())
}

#[cfg(test)]
mod tests {
    use axum::body::Body;

    use super::*;
    use yakt_core::base::ids::BrokerId;

    #[track_caller]
    fn assert_host_accepted(host: &str, headers: &[(&str, &str)], is_accepted: bool) {
        let settings = Settings {
            controller_quorum_voters: vec![(BrokerId(1), "c1.example".to_owned(), 9093)],
            ..Settings::default()
        };
        let mut request = Request::get("/v1/acls").header("host", host);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let mut request = request.body(Body::empty()).unwrap();
        request.extensions_mut().insert(Arc::new(settings));
        assert_eq!(reject_cross_site_request(&request).is_ok(), is_accepted, "{host} {headers:?}");
    }

    #[test]
    fn browsers_must_use_known_host_name() {
        let browser = ("accept-language", "de");
        for host in ["127.0.0.1:5012", "[::1]:5012", "LocalHost", "yakt.localhost:1", "C1.example."]
        {
            assert_host_accepted(host, &[browser], true);
        }
        for foreign_host in ["a-page.example:5012", "xlocalhost", "c1.example.org", ""] {
            assert_host_accepted(foreign_host, &[browser], false);
        }
        let page = ("sec-fetch-site", "same-origin");
        assert_host_accepted("a-page.example", &[page, ("sec-fetch-mode", "cors")], false);
        assert_host_accepted("a-page.example", &[("origin", "http://a-page.example")], false);
    }

    #[test]
    fn non_browser_clients_may_use_any_host() {
        assert_host_accepted(
            "kafka-yakt.data.svc:5012",
            &[("user-agent", "Prometheus/3.5.0")],
            true,
        );
        let node_js = [("accept-language", "*"), ("sec-fetch-mode", "cors")];
        assert_host_accepted("kafka-yakt.data.svc:5012", &node_js, true);
    }
}
