//! Indents the answers of PD's API as PD does, because scripts search their text.

use axum::body::{Body, HttpBody, to_bytes};
use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

/// A longer answer is indented on a thread that may wait.
const HEAVY_BYTES: u64 = 64 << 10;

/// A streamed answer stays as it is.
pub(super) async fn answers(request: Request, next: Next) -> Response {
    let width = if request.uri().path().starts_with("/pd/api/v1/") { 2 } else { 4 };
    let response = next.run(request).await;
    let kind = response.headers().get(CONTENT_TYPE);
    let is_json = kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/json"));
    let Some(bytes) = response.body().size_hint().exact().filter(|_| is_json) else {
        return response;
    };
    let (mut head, body) = response.into_parts();
    head.headers.remove(CONTENT_LENGTH);
    let indented = match to_bytes(body, usize::MAX).await {
        Ok(json) if bytes <= HEAVY_BYTES => Some(indent(&json, width)),
        Ok(json) => tokio::task::spawn_blocking(move || indent(&json, width)).await.ok(),
        Err(_) => None,
    };
    match indented {
        Some(json) => Response::from_parts(head, Body::from(json)),
        None => StatusCode::SERVICE_UNAVAILABLE.into_response(),
    }
}

/// Changes only the white space, so that fields keep their order and numbers their form.
fn indent(json: &[u8], width: usize) -> Vec<u8> {
    let mut out = Vec::with_capacity(2 * json.len());
    let (mut depth, mut in_string, mut is_escaped, mut has_opened) = (0, false, false, false);
    let new_line = |out: &mut Vec<u8>, depth: usize| {
        out.push(b'\n');
        out.resize(out.len() + depth * width, b' ');
    };
    for &byte in json {
        if in_string {
            (in_string, is_escaped) = (is_escaped || byte != b'"', !is_escaped && byte == b'\\');
            out.push(byte);
            continue;
        }
        if byte.is_ascii_whitespace() {
            continue;
        }
        let closes = matches!(byte, b'}' | b']');
        depth -= usize::from(closes && depth > 0);
        // An empty object or array stays on its line.
        if std::mem::replace(&mut has_opened, matches!(byte, b'{' | b'[')) != closes {
            new_line(&mut out, depth);
        }
        out.push(byte);
        match byte {
            b'{' | b'[' => depth += 1,
            b',' => new_line(&mut out, depth),
            b':' => out.push(b' '),
            _ => in_string = byte == b'"',
        }
    }
    out.push(b'\n');
    out
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_text_is_that_of_a_library() {
        for value in [json!({ "a": [1, {}, [[]], { "b:": "\"[,\\" }], "id": 1.5 }), json!("x, y")] {
            let indented = indent(value.to_string().as_bytes(), 2);
            assert_eq!(String::from_utf8(indented).unwrap(), format!("{value:#}\n"));
        }
    }
}
