//! The page for people: `/` in a browser.
//!
//! ```text
//!   /                   a browser asks for text/html: the page; others get the index
//!   /page/NAME.css, .js the files of the page, in the program itself; `script.js` is the first
//!   /page/cluster       what it shows: answered where the placement driver runs (data, words)
//!   /page/regions       all regions in short, answered there too (regions)
//!   /page/slow          the slowest requests of this node, which that one asks all for (slow)
//!   /keys               the key browser (`browser.js`), which reads through the HTTP API alone
//!   /keys/NAME          the same files, for users who may not monitor the cluster
//! ```
//!
//! The page loads nothing from elsewhere, and its policy lets the browser run nothing but its own
//! script: whatever a key or a label holds, it stays text. The scripts are in `files`, each with a
//! header; the search for a key is in `details.js`.

mod data;
mod regions;
mod slow;
mod words;

use std::sync::Arc;

use axum::Router;
use axum::extract::Path;
use axum::http::header::{
    ACCEPT, CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HeaderMap, HeaderName,
    REFERRER_POLICY, VARY, X_CONTENT_TYPE_OPTIONS,
};
use axum::response::{IntoResponse, Response};
use axum::routing::get;

pub(crate) use self::slow::Gathered;
use crate::{HttpError, ShownNode, forward};

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
                      connect-src 'self'; img-src data:; base-uri 'none'; form-action 'none'; \
                      frame-ancestors 'none'";

const PAGE: &str = include_str!("files/page.html");
const KEY_BROWSER: &str = include_str!("files/browser.html");

const FILES: [(&str, &str); 15] = [
    ("style.css", include_str!("files/style.css")),
    ("script.js", include_str!("files/script.js")),
    ("api.js", include_str!("files/api.js")),
    ("browser.js", include_str!("files/browser.js")),
    ("cluster.js", include_str!("files/cluster.js")),
    ("curves.js", include_str!("files/curves.js")),
    ("details.js", include_str!("files/details.js")),
    ("elements.js", include_str!("files/elements.js")),
    ("grid.js", include_str!("files/grid.js")),
    ("heat.js", include_str!("files/heat.js")),
    ("keys.js", include_str!("files/keys.js")),
    ("overview.js", include_str!("files/overview.js")),
    ("readable.js", include_str!("files/readable.js")),
    ("text.js", include_str!("files/text.js")),
    ("values.js", include_str!("files/values.js")),
];

pub(crate) fn routes() -> Router<Arc<ShownNode>> {
    Router::new()
        .route(forward::PAGE_DATA, get(data::cluster))
        .route(forward::PAGE_REGIONS, get(regions::all))
        .route(slow::HERE, get(slow::here))
        .route("/page/{name}", get(named_file))
        .route("/keys", get(|| async { file("text/html", KEY_BROWSER) }))
        .route("/keys/{name}", get(named_file))
}

async fn named_file(Path(name): Path<String>) -> Result<Response, HttpError> {
    let found = FILES.iter().find(|(own, _)| *own == name);
    let (_, text) = found.ok_or_else(|| HttpError::not_found("the page has no such file"))?;
    Ok(file(if name.ends_with(".css") { "text/css" } else { "text/javascript" }, text))
}

/// Whether somebody with a browser asks.
pub(crate) fn is_wanted(headers: &HeaderMap) -> bool {
    let accepted = headers.get_all(ACCEPT).into_iter().filter_map(|value| value.to_str().ok());
    accepted.flat_map(|value| value.split(',')).any(|kind| {
        let kind = kind.split(';').next().unwrap_or_default();
        kind.trim().eq_ignore_ascii_case("text/html")
    })
}

pub(crate) fn page() -> Response {
    file("text/html", PAGE)
}

/// A new version of the program has new files, so a browser asks each time.
fn file(kind: &str, text: &'static str) -> Response {
    let kind = format!("{kind}; charset=utf-8");
    let heads: [(HeaderName, &str); 6] = [
        (CONTENT_TYPE, &kind),
        (CONTENT_SECURITY_POLICY, POLICY),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (REFERRER_POLICY, "no-referrer"),
        (CACHE_CONTROL, "no-cache"),
        (VARY, "accept"),
    ];
    (heads, text).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn browsers_get_the_page_and_tools_the_index() {
        let asks = |accept: &str| {
            let mut headers = HeaderMap::new();
            headers.insert(ACCEPT, accept.parse().unwrap());
            is_wanted(&headers)
        };
        assert!(asks("text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8"));
        assert!(asks("application/json, Text/HTML;q=0.5"));
        assert!(!asks("*/*") && !asks("text/*") && !asks("application/json"));
        assert!(!is_wanted(&HeaderMap::new()));
    }

    #[test]
    fn the_page_is_small_and_names_no_other_host() {
        let files = [&FILES.map(|(_, text)| text)[..], &[PAGE, KEY_BROWSER]].concat();
        assert!(files.iter().map(|file| file.len()).sum::<usize>() < 150_000);
        for file in files {
            for word in ["http:", "https:", "innerHTML", "insertAdjacentHTML", "eval("] {
                assert!(!file.contains(word), "{word}");
            }
        }
    }
}
