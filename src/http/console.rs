//! The web console: static files in the binary, which use `/v1` like any other client.
//!
//! There is no build step, no inline script or style, and nothing from other sites. So the reviewed code is
//! the code that runs.

use axum::extract::{Path, State};
use axum::http::{HeaderMap, HeaderName, StatusCode, header};
use axum::response::{IntoResponse, Response};
use xxhash_rust::xxh3::xxh3_64;

use super::HttpContext;
use super::response::HttpError;

const HTML: &str = "text/html; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";

/// The page runs only files of this node, and no other page may show it in a frame.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

struct Asset {
    name: &'static str,
    kind: &'static str,
    bytes: &'static [u8],
}

macro_rules! assets {
    ($($name:literal $kind:expr,)*) => {
        &[$(Asset { name: $name, kind: $kind, bytes: include_bytes!(concat!("console/", $name)) },)*]
    };
}

const ASSETS: &[Asset] = assets! {
    "index.html" HTML,
    "console.css" "text/css; charset=utf-8",
    "icon.svg" "image/svg+xml",
    "access.js" SCRIPT,
    "address.js" SCRIPT,
    "brokers.js" SCRIPT,
    "changes.js" SCRIPT,
    "changes_list.js" SCRIPT,
    "controllers.js" SCRIPT,
    "difference.js" SCRIPT,
    "format.js" SCRIPT,
    "live.js" SCRIPT,
    "main.js" SCRIPT,
    "moves.js" SCRIPT,
    "observable.js" SCRIPT,
    "overview.js" SCRIPT,
    "partitions.js" SCRIPT,
    "parts.js" SCRIPT,
    "request.js" SCRIPT,
    "settings.js" SCRIPT,
    "time_bar.js" SCRIPT,
    "topic.js" SCRIPT,
    "topics.js" SCRIPT,
    "vendor/hooks.js" SCRIPT,
    "vendor/htm.js" SCRIPT,
    "vendor/preact.js" SCRIPT,
};

/// `GET /`.
pub(super) async fn page(State(context): State<HttpContext>, headers: HeaderMap) -> Response {
    serve(&context, "index.html", &headers)
}

/// `GET /console/…`.
pub(super) async fn asset(
    State(context): State<HttpContext>,
    Path(name): Path<String>,
    headers: HeaderMap,
) -> Response {
    serve(&context, &name, &headers)
}

fn serve(context: &HttpContext, name: &str, headers: &HeaderMap) -> Response {
    let found = ASSETS.iter().find(|asset| asset.name == name);
    let Some(asset) = found.filter(|_| context.settings.yakt_http_console) else {
        return HttpError::not_found("There is no such page.").into_response();
    };
    // After an upgrade of the node, browsers must not use old scripts.
    let tag = format!("\"{:016x}\"", xxh3_64(asset.bytes));
    let is_known = headers.get(header::IF_NONE_MATCH).is_some_and(|known| known == tag.as_str());
    let about: [(HeaderName, &str); 6] = [
        (header::CONTENT_TYPE, asset.kind),
        (header::ETAG, &tag),
        (header::CACHE_CONTROL, "no-cache"),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
    ];
    if is_known {
        return (StatusCode::NOT_MODIFIED, about).into_response();
    }
    (about, asset.bytes).into_response()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::fs;
    use std::path::Path;

    use super::*;

    /// Each script is served, and so are all its imports.
    #[test]
    fn nothing_is_missing_or_left_over() {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/http/console");
        let mut there = BTreeSet::new();
        for inner in ["", "vendor/"] {
            for file in fs::read_dir(folder.join(inner)).expect("it is there") {
                let name = file.expect("it is readable").file_name().into_string().expect("text");
                let for_us = ["LICENSE", ".md", ".json", ".d.ts"];
                if name.contains('.') && !for_us.iter().any(|ending| name.ends_with(ending)) {
                    there.insert(format!("{inner}{name}"));
                }
            }
        }
        let served: BTreeSet<_> = ASSETS.iter().map(|asset| asset.name.to_owned()).collect();
        assert_eq!(served, there);
        let page = std::str::from_utf8(ASSETS[0].bytes).expect("text");
        for asset in ASSETS.iter().filter(|asset| asset.kind == SCRIPT) {
            // The page names all scripts. Otherwise a browser would find each of them only through the one
            // that imports it.
            assert!(page.contains(&format!("=\"/console/{}\"", asset.name)), "{}", asset.name);
            let text = std::str::from_utf8(asset.bytes).expect("text");
            let own = if asset.name.starts_with("vendor/") { "vendor/" } else { "" };
            let imports = text.split(['"', '\'']).filter_map(|part| part.strip_prefix("./"));
            for import in imports.filter(|import| import.ends_with(".js")) {
                assert!(served.contains(&format!("{own}{import}")), "{}: {import}", asset.name);
            }
        }
    }
}
