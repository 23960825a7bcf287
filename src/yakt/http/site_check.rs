//! Prevents pages of other sites from reading this node, or writing to it, through the browsers of their
//! visitors.
//!
//! A browser separates sites by host name. A page whose own host name resolves to this node (DNS rebinding)
//! would have full access. So a browser has to call this node by a name that no other site can have. Other
//! programs may use any name, for example that of a proxy or of a Kubernetes service. With https, the browser
//! has compared the name with the certificate.
//!
//! A page cannot read a response of another site, but it can notice whether that is an error, and so probe for topics. So
//! such a request is refused where the browser marks it, and all responses forbid a browser to embed them.

use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::Request;
use axum::http::uri::Authority;
use axum::http::{Extensions, HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri, header};

use super::auth::authorization::ConnectionInfo;
use super::query_parameters::parameters_of;
use super::response::HttpError;
use crate::system::sockets::host_name;
use yakt_core::settings::Settings;

const LOCALHOST: &str = "localhost";
/// This page has no metadata, so alerts and dashboards may link to it.
const CONSOLE_PATH: &str = "/";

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
    if !is_browser(headers) {
        return Ok(());
    }
    if may_come_from_other_site(request) && request.uri().path() != CONSOLE_PATH {
        let text = "A page of another site may only link to the console. Type this address, or follow a link in the console.";
        return Err(HttpError::new(StatusCode::FORBIDDEN, text));
    }
    check_host_name(headers, request.extensions())
}

/// Browsers name the sender only to https and to loopback addresses. Elsewhere [`forbid_embedding`] leaves a page one
/// signal: whether a window that it has opened gets a download.
fn may_come_from_other_site(request: &Request) -> bool {
    let headers = request.headers();
    if let Some(site) = header_text(headers, "sec-fetch-site") {
        return !["same-origin", "none"].contains(&site);
    }
    let is_download =
        parameters_of(request.uri()).any(|(name, value)| name == "format" && value == "csv");
    let referrer = header_text(headers, "referer").and_then(|text| text.parse::<Uri>().ok());
    let referrer_host = referrer.as_ref().and_then(Uri::authority).map(Authority::as_str);
    is_download && referrer_host.is_none_or(|host| Some(host) != header_text(headers, "host"))
}

/// Adds the headers with which a browser keeps a response from the scripts, images and frames of other sites.
pub(super) fn forbid_embedding(headers: &mut HeaderMap) {
    const RESOURCE_POLICY: HeaderName = HeaderName::from_static("cross-origin-resource-policy");
    headers.insert(RESOURCE_POLICY, HeaderValue::from_static("same-origin"));
    headers.insert(header::X_FRAME_OPTIONS, HeaderValue::from_static("DENY"));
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
    fn page_of_another_site_reaches_only_the_console() {
        let (language, own_page) =
            (("accept-language", "de"), ("referer", "http://10.0.0.1:5012/"));
        let site = |value| vec![("sec-fetch-site", value)];
        for (path, headers, is_accepted) in [
            ("/v1/topics/a", site("cross-site"), false),
            ("/v1/topics/a", site("same-site"), false),
            ("/metrics", site("cross-site"), false),
            ("/", site("cross-site"), true),
            ("/v1/topics/a", site("same-origin"), true),
            ("/v1/topics/a?format=csv", site("none"), true),
            ("/v1/topics/a", vec![language], true),
            ("/v1/topics/a?format=csv", vec![language], false),
            ("/v1/topics/a?format=csv", vec![language, ("referer", "http://10.0.0.1/")], false),
            ("/v1/topics/a?format=csv", vec![language, own_page], true),
            ("/v1/topics/a?format=csv", vec![], true),
        ] {
            let request = Request::get(path).header("host", "10.0.0.1:5012");
            let request =
                headers.iter().fold(request, |it, (name, value)| it.header(*name, *value));
            let result = reject_cross_site_request(&request.body(Body::empty()).unwrap());
            assert_eq!(result.is_ok(), is_accepted, "{path} {headers:?}");
        }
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
