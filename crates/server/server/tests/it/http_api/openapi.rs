//! Checks the OpenAPI file against what nodes accept and answer.

use std::sync::LazyLock;

use client::ApiVersion;
use serde_json::{Value, json};

use super::Server;
use super::api::{Event, Response};

const JSON: &str = "application/json";

static DESCRIPTION: LazyLock<Value> = LazyLock::new(|| {
    serde_json::from_str(include_str!("../../../../http-api/src/openapi.json")).unwrap()
});

fn resolve(item: &Value) -> &Value {
    item["$ref"].as_str().map_or(item, |path| resolve(DESCRIPTION.pointer(&path[1..]).unwrap()))
}

fn elements(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

fn fields(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

/// The part of JSON Schema that the file uses. Any other keyword panics, so none goes unchecked.
fn conforms(value: &Value, schema: &Value) -> bool {
    let schema = resolve(schema);
    schema.as_object().unwrap().iter().all(|(keyword, rule)| match keyword.as_str() {
        "description" | "default" => true,
        "type" => match value {
            Value::Null => rule == "null",
            Value::Bool(_) => rule == "boolean",
            Value::Number(number) => rule == "integer" && !number.is_f64(),
            Value::String(_) => rule == "string",
            Value::Array(_) => rule == "array",
            Value::Object(_) => rule == "object",
        },
        "oneOf" => elements(rule).filter(|choice| conforms(value, choice)).count() == 1,
        "enum" => elements(rule).any(|choice| choice == value),
        "minimum" => value.as_i64() >= rule.as_i64(),
        "maximum" => value.as_i64() <= rule.as_i64(),
        "pattern" if rule == "^[0-9]+$" => {
            value.as_str().is_some_and(|text| text.parse::<u64>().is_ok())
        }
        "items" => elements(value).all(|item| conforms(item, rule)),
        "maxItems" => elements(value).count() as u64 <= rule.as_u64().unwrap(),
        "required" => elements(rule).all(|name| value.get(name.as_str().unwrap()).is_some()),
        "properties" => fields(rule)
            .all(|(name, schema)| value.get(name).is_none_or(|field| conforms(field, schema))),
        "additionalProperties" => {
            fields(value).all(|(name, _)| schema["properties"][name].is_object())
        }
        _ => panic!("the keyword {keyword} is not checked"),
    })
}

#[track_caller]
fn check(value: &Value, schema: &Value) {
    assert!(conforms(value, schema), "{:.500} is no {schema}", value.to_string());
}

/// Null if the operation is not described.
fn operation(method: &str, target: &str) -> &'static Value {
    let path = target.split('?').next().unwrap();
    let path = if path.starts_with("/kv/") { "/kv/{key}" } else { path };
    &DESCRIPTION["paths"][format!("/api/v1{path}")][method.to_lowercase()]
}

/// The response must be described, and so must the query of a request that was accepted.
pub fn check_exchange(method: &str, target: &str, response: &Response) {
    let Response { request, status, headers, body } = response;
    let operation = operation(method, target);
    let described = match status {
        400.. if operation.is_null() => &DESCRIPTION["components"]["responses"]["Error"],
        400.. => resolve(&operation["responses"][format!("{}XX", status / 100)]),
        _ => &operation["responses"][status.to_string()],
    };
    assert!(described.is_object(), "{request}: {status} is not described");
    for (name, _) in fields(&described["headers"]) {
        assert!(headers.contains_key(name), "{request}: no {name}");
    }
    assert!(described["content"].is_object() || body.is_empty(), "{request}: {body:?}");
    for (media_type, content) in fields(&described["content"]) {
        let sent = headers.get("content-type").map(|sent| sent.to_str().unwrap());
        assert_eq!(sent, Some(media_type.as_str()), "{request}: {status} {body:?}");
        if media_type == JSON {
            check(&serde_json::from_slice(body).unwrap(), &content["schema"]);
        }
    }
    if let (..400, Some((_, query))) = (status, target.split_once('?')) {
        check_query(operation, query);
    }
}

fn check_query(operation: &Value, query: &str) {
    for (name, text) in query.split('&').filter_map(|pair| pair.split_once('=')) {
        let parameter = elements(&operation["parameters"])
            .map(resolve)
            .find(|parameter| parameter["in"] == "query" && parameter["name"] == name)
            .unwrap_or_else(|| panic!("{name} is no parameter of {}", operation["operationId"]));
        let schema = resolve(&parameter["schema"]);
        let value = if schema["type"] == "string" { json!(text) } else { text.parse().unwrap() };
        check(&value, schema);
    }
}

pub fn check_request_body(target: &str, body: &Value) {
    check(body, &operation("POST", target)["requestBody"]["content"][JSON]["schema"]);
}

pub fn check_event(event: &Event) {
    let stream = &operation("GET", "/watch")["responses"]["200"]["content"]["text/event-stream"];
    check(&event.data, &stream["x-events"][&event.kind]);
}

#[test]
fn the_check_notices_a_wrong_shape() {
    let schema = &DESCRIPTION["components"]["schemas"]["CommitEvent"];
    assert!(conforms(&json!({ "commit_ts": "1", "changes": [] }), schema));
    for wrong in [
        json!({ "commit_ts": "1" }),
        json!({ "commit_ts": 1, "changes": [] }),
        json!({ "commit_ts": "1", "changes": [], "more": true }),
        json!({ "commit_ts": "1", "changes": [{ "key": { "hex": "ff" }, "value": null }] }),
    ] {
        assert!(!conforms(&wrong, schema), "{wrong}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn exactly_the_described_operations_are_served() {
    let server = Server::start(ApiVersion::V1).await;
    assert_eq!(server.api.get("/openapi.json").await.json(), *DESCRIPTION);
    for (path, operations) in fields(&DESCRIPTION["paths"]) {
        let target = path.strip_prefix("/api/v1").unwrap().replace("{key}", "k") + "?colour=red";
        for method in ["GET", "PUT", "POST", "DELETE", "PATCH", "OPTIONS"] {
            let body = if method == "POST" { "{}" } else { "" };
            let response = server.api.send(method, &target, body).await;
            match operations.get(method.to_lowercase()) {
                Some(_) => response.fails(400, "invalid"),
                None => response.fails(405, "no_route"),
            };
        }
    }
    for target in ["/", "/kvs", "/read/more"] {
        server.api.get(target).await.fails(404, "no_route");
    }
    server.stop().await;
}
