//! Refuses changes that a web page of another site asks for.
//!
//! A browser sends any page's plain POST to any address, 127.0.0.1 included, and names the page's
//! site in `Origin`. Programs send no `Origin`.

use std::net::IpAddr;

use axum::Json;
use axum::http::header::{HOST, ORIGIN};
use axum::http::{HeaderValue, Request, StatusCode, Uri};
use axum::response::{IntoResponse, Response};

const REFUSAL: &str = "a web page of another site may change nothing here: send no Origin header";

/// The answer to a request that is refused. An accepted request loses its `Origin`, which the
/// leader would take for foreign if the request goes on.
pub fn refusal<B>(request: &mut Request<B>, advertise: &str) -> Option<Response> {
    if request.method().is_safe() {
        return None;
    }
    let origin = request.headers_mut().remove(ORIGIN)?;
    let is_own = is_of_node(&origin, request, advertise);
    (!is_own).then(|| (StatusCode::FORBIDDEN, Json(REFUSAL)).into_response())
}

/// Whether the page that an `Origin` header names was served by this node.
pub fn is_of_node<B>(origin: &HeaderValue, request: &Request<B>, advertise: &str) -> bool {
    origin.to_str().is_ok_and(|origin| is_own(origin, host(request), advertise))
}

/// Whether the request calls this node by a name that no foreign site can have.
pub fn names_node<B>(request: &Request<B>, advertise: &str) -> bool {
    host(request).is_some_and(|host| is_own(&format!("http://{host}"), Some(host), advertise))
}

fn host<B>(request: &Request<B>) -> Option<&str> {
    let host = request.headers().get(HOST).and_then(|host| host.to_str().ok());
    host.or(request.uri().authority().map(|authority| authority.as_str()))
}

/// `Host` proves nothing about a name: a foreign site can make its own name lead to this node.
fn is_own(origin: &str, host: Option<&str>, advertise: &str) -> bool {
    let Ok(origin) = origin.parse::<Uri>() else { return false };
    let (Some(site), Some(name)) = (origin.authority(), origin.host()) else { return false };
    let is_address = name == "localhost" || name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
    *site == *advertise || (is_address && host.is_some_and(|host| *site == *host))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_nodes_own_page_is_of_its_origin() {
        for (origin, host, own) in [
            ("https://DB-1:2379", "db-1:2379", true),
            ("http://localhost:9000", "localhost:9000", true),
            ("http://[::1]:2379", "[::1]:2379", true),
            ("http://127.0.0.1:8080", "127.0.0.1:2379", false),
            ("http://site.example:2379", "site.example:2379", false),
            ("http://db-1:8080", "db-1:2379", false),
            ("null", "127.0.0.1:2379", false),
            ("", "127.0.0.1:2379", false),
        ] {
            assert_eq!(is_own(origin, Some(host), "db-1:2379"), own, "{origin}");
        }
    }
}
