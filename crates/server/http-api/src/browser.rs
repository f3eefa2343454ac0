//! Keeps web pages of other sites from reading or writing keys through a user's browser.

use axum::http::header::{CACHE_CONTROL, ORIGIN, REFERER, USER_AGENT, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Request};
use connection::origin;

use crate::error::{ApiError, Code};

const FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");
const RESOURCE_POLICY: HeaderName = HeaderName::from_static("cross-origin-resource-policy");

pub(crate) fn check<B>(
    request: &Request<B>,
    advertise: &str,
    needs_login: impl FnOnce() -> bool,
) -> Result<(), ApiError> {
    let headers = request.headers();
    let is_foreign = |site: &HeaderValue| !origin::is_of_node(site, request, advertise);
    if headers.get(ORIGIN).is_some_and(is_foreign)
        || headers.get(FETCH_SITE).is_some_and(|site| site != "same-origin" && site != "none")
    {
        return Err(Code::Denied.because("a web page of another site may not use this API"));
    }
    // A site that makes its own name lead to this node sends neither of those headers with a GET.
    // It has no credentials, though.
    let is_browser = headers.contains_key(REFERER)
        || headers.get(USER_AGENT).is_some_and(|agent| agent.as_bytes().starts_with(b"Mozilla/"));
    if is_browser && !needs_login() && !origin::names_node(request, advertise) {
        return Err(Code::Denied.because(
            "while authentication is off, a browser must reach the node by an IP address, by \
             localhost or by its advertised name",
        ));
    }
    Ok(())
}

/// No response is cached, run as a page or script, or embedded in another site.
pub(crate) fn protect(headers: &mut HeaderMap) {
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(RESOURCE_POLICY, HeaderValue::from_static("same-origin"));
}
