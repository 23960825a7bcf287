//! The web console: static files in the binary, which use `/v1` like any other client.
//!
//! There is no build step, no inline script or style, and nothing from other sites. At the first request the node joins
//! the scripts ([`console_script`]) and the styles, and compresses the files. The page names each file with its hash, so
//! browsers keep it until a node of another release serves the page. All URLs are relative to the page, so a proxy can serve it
//! under a path prefix.

use std::sync::Arc;
use std::sync::LazyLock;

use axum::extract::{Path, RawQuery, State};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use miniz_oxide::deflate::compress_to_vec_zlib;
use xxhash_rust::xxh3::xxh3_64;

use super::response::HttpError;
use super::{NodeContext, console_script};

const HTML: &str = "text/html; charset=utf-8";
const STYLE: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";

/// The page runs only files of this node, and no other page may show it in a frame.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

const PAGE: &str = "index.html";
/// zlib's default.
const COMPRESSION_LEVEL: u8 = 6;

/// A source file.
struct Asset {
    name: &'static str,
    content_type: &'static str,
    text: &'static str,
}

macro_rules! assets {
    ($($name:literal $content_type:expr,)*) => {
        &[$(Asset { name: $name, content_type: $content_type, text: include_str!(concat!("console/", $name)) },)*]
    };
}

/// The styles are joined in this order, which decides between rules of equal specificity.
const ASSETS: &[Asset] = assets! {
    "index.html" HTML,
    "icon.svg" "image/svg+xml",
    "styles/base.css" STYLE,
    "styles/header.css" STYLE,
    "styles/time_bar.css" STYLE,
    "styles/cards.css" STYLE,
    "styles/page.css" STYLE,
    "styles/lists.css" STYLE,
    "styles/controls.css" STYLE,
    "styles/media.css" STYLE,
    "access.js" SCRIPT,
    "address.js" SCRIPT,
    "brokers.js" SCRIPT,
    "changes.js" SCRIPT,
    "changes_list.js" SCRIPT,
    "column_widths.js" SCRIPT,
    "conditions.js" SCRIPT,
    "controllers.js" SCRIPT,
    "deleted_topics.js" SCRIPT,
    "difference.js" SCRIPT,
    "fetch_route.js" SCRIPT,
    "focus.js" SCRIPT,
    "format.js" SCRIPT,
    "freshness.js" SCRIPT,
    "hidden.js" SCRIPT,
    "icons.js" SCRIPT,
    "live.js" SCRIPT,
    "login.js" SCRIPT,
    "login_page.js" SCRIPT,
    "main.js" SCRIPT,
    "maintenance.js" SCRIPT,
    "moves.js" SCRIPT,
    "observable.js" SCRIPT,
    "overview.js" SCRIPT,
    "paging.js" SCRIPT,
    "partitions.js" SCRIPT,
    "parts.js" SCRIPT,
    "plan.js" SCRIPT,
    "policy.js" SCRIPT,
    "reading_position.js" SCRIPT,
    "request.js" SCRIPT,
    "settings.js" SCRIPT,
    "sizes.js" SCRIPT,
    "time_bar.js" SCRIPT,
    "time_field.js" SCRIPT,
    "topic.js" SCRIPT,
    "topics.js" SCRIPT,
    "undo.js" SCRIPT,
    "vendor/hooks.js" SCRIPT,
    "vendor/htm.js" SCRIPT,
    "vendor/preact.js" SCRIPT,
};

/// A file as browsers get it.
struct ServedFile {
    name: &'static str,
    content_type: &'static str,
    text: String,
    deflated_bytes: Vec<u8>,
    hash: String,
}

impl ServedFile {
    fn new(name: &'static str, content_type: &'static str, text: String) -> Self {
        let deflated_bytes = compress_to_vec_zlib(text.as_bytes(), COMPRESSION_LEVEL);
        let hash = format!("{:016x}", xxh3_64(text.as_bytes()));
        Self { name, content_type, text, deflated_bytes, hash }
    }
}

static FILES: LazyLock<Vec<ServedFile>> = LazyLock::new(|| {
    let scripts = ASSETS.iter().filter(|asset| asset.content_type == SCRIPT);
    let scripts: Vec<_> = scripts.map(|asset| (asset.name, asset.text)).collect();
    let script =
        console_script::bundle_modules("main.js", &scripts).expect("a test joins the same text");
    let style =
        ASSETS.iter().filter(|asset| asset.content_type == STYLE).map(|asset| asset.text).collect();
    let bundled_files =
        [ServedFile::new("main.js", SCRIPT, script), ServedFile::new("console.css", STYLE, style)];
    let other_assets =
        ASSETS.iter().filter(|asset| ![SCRIPT, STYLE, HTML].contains(&asset.content_type));
    let other_files = other_assets
        .map(|asset| ServedFile::new(asset.name, asset.content_type, asset.text.to_owned()));
    let mut files: Vec<_> = other_files.chain(bundled_files).collect();
    let page =
        files.iter().fold(ASSETS[0].text.to_owned(), |page, ServedFile { name, hash, .. }| {
            page.replace(&format!("console/{name}"), &format!("console/{name}?{hash}"))
        });
    files.push(ServedFile::new(PAGE, HTML, page));
    files
});

/// `GET /`.
pub(super) async fn get_console_page(
    State(context): State<Arc<NodeContext>>,
    headers: HeaderMap,
) -> Response {
    serve_file(&context, PAGE, None, &headers)
}

/// `GET /console/…`.
pub(super) async fn get_console_asset(
    State(context): State<Arc<NodeContext>>,
    Path(name): Path<String>,
    RawQuery(hash): RawQuery,
    headers: HeaderMap,
) -> Response {
    serve_file(&context, &name, hash.as_deref(), &headers)
}

fn serve_file(
    context: &NodeContext,
    name: &str,
    hash: Option<&str>,
    headers: &HeaderMap,
) -> Response {
    let is_enabled = context.settings.yakt_http_console;
    let Some(file) = is_enabled.then(|| FILES.iter().find(|file| file.name == name)).flatten()
    else {
        return HttpError::not_found("There is no such page.").into_response();
    };
    // Behind a load balancer, the page may have come from a node of another release.
    let is_immutable = hash == Some(&file.hash);
    let tag = format!("W/\"{}\"", file.hash);
    let response_headers: [(HeaderName, &str); 7] = [
        (header::CONTENT_TYPE, file.content_type),
        (header::ETAG, &tag),
        (
            header::CACHE_CONTROL,
            if is_immutable { "max-age=31536000, immutable" } else { "no-cache" },
        ),
        (header::VARY, "accept-encoding"),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "same-origin"),
    ];
    if headers.get(header::IF_NONE_MATCH).is_some_and(|etag| etag == tag.as_str()) {
        (StatusCode::NOT_MODIFIED, response_headers).into_response()
    } else if accepts_deflate(headers) {
        let encoding = [(header::CONTENT_ENCODING, HeaderValue::from_static("deflate"))];
        (response_headers, encoding, file.deflated_bytes.as_slice()).into_response()
    } else {
        (response_headers, file.text.as_str()).into_response()
    }
}

/// Browsers name it without a weight. Other clients get the plain text.
fn accepts_deflate(headers: &HeaderMap) -> bool {
    let accepted_encodings =
        headers.get(header::ACCEPT_ENCODING).and_then(|value| value.to_str().ok());
    accepted_encodings
        .is_some_and(|encodings| encodings.split(',').any(|encoding| encoding.trim() == "deflate"))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::fs;
    use std::path::Path;

    use super::*;

    /// Each file is in the binary, and each script is imported.
    #[test]
    fn all_assets_are_embedded_and_imported() {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/yakt/http/console");
        let mut on_disk = BTreeSet::new();
        for subfolder in ["", "styles/", "vendor/"] {
            for file in fs::read_dir(folder.join(subfolder)).expect("it is there") {
                let name = file.expect("it is readable").file_name().into_string().expect("text");
                let ignored_suffixes = ["LICENSE", ".md", ".json", ".d.ts"];
                if name.contains('.')
                    && !ignored_suffixes.iter().any(|suffix| name.ends_with(suffix))
                {
                    on_disk.insert(format!("{subfolder}{name}"));
                }
            }
        }
        let served_names: BTreeSet<_> = ASSETS.iter().map(|asset| asset.name.to_owned()).collect();
        assert_eq!(served_names, on_disk);
        let text = |name| &FILES.iter().find(|file| file.name == name).expect("it is served").text;
        for asset in ASSETS.iter().filter(|asset| asset.content_type == SCRIPT) {
            let definition = format!("modules[{:?}] = ", asset.name);
            assert!(text("main.js").contains(&definition), "{}", asset.name);
        }
        // The page names the joined script and no single module.
        for link in text(PAGE).split('"').filter_map(|part| part.strip_prefix("console/")) {
            assert!(
                FILES.iter().any(|file| link == format!("{}?{}", file.name, file.hash)),
                "{link}"
            );
        }
    }
}
