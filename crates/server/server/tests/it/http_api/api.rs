//! The tests' HTTP client. It sends paths as they are, and opens a connection for each request.

use std::collections::VecDeque;

use axum::body::{Body, BodyDataStream, to_bytes};
use bytes::Bytes;
use futures_util::StreamExt;
use hyper::HeaderMap;
use hyper_util::rt::TokioIo;
use net::Dialer;
use pontoon_server::Node;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::{openapi, timestamp};
use crate::patience::PATIENCE;

/// Targets are relative to `/api/v1`.
#[derive(Clone)]
pub struct Api {
    address: String,
    dialer: Dialer,
    headers: HeaderMap,
}

impl Api {
    pub fn new(node: &Node, dialer: Dialer) -> Self {
        let address = node.address().to_string();
        let mut headers = HeaderMap::new();
        headers.insert("host", address.parse().unwrap());
        if let Some(credential) = dialer.credential().get() {
            headers.insert("authorization", credential);
        }
        Self { address, dialer, headers }
    }

    /// A client that also sends this header.
    pub fn with(&self, name: &'static str, value: &str) -> Self {
        let mut api = self.clone();
        api.headers.insert(name, value.parse().unwrap());
        api
    }

    async fn open(&self, method: &str, target: &str, body: Body) -> hyper::Response<Body> {
        let stream =
            TokioIo::new(Box::new(Box::pin(self.dialer.stream(&self.address)).await.unwrap()));
        let (mut sender, connection) = hyper::client::conn::http1::handshake(stream).await.unwrap();
        tokio::spawn(connection);
        let request = hyper::Request::builder().method(method).uri(format!("/api/v1{target}"));
        let mut request = request.body(body).unwrap();
        request.headers_mut().clone_from(&self.headers);
        timeout(PATIENCE, sender.send_request(request)).await.unwrap().unwrap().map(Body::new)
    }

    pub async fn send(&self, method: &str, target: &str, body: impl Into<Body>) -> Response {
        let (head, body) = Box::pin(self.open(method, target, body.into())).await.into_parts();
        let request = format!("{method} {target:.200}");
        let body = timeout(PATIENCE, to_bytes(body, usize::MAX)).await.expect(&request).unwrap();
        let response =
            Response { request, status: head.status.as_u16(), headers: head.headers, body };
        openapi::check_exchange(method, target, &response);
        response
    }

    pub async fn get(&self, target: &str) -> Response {
        self.send("GET", target, "").await
    }

    pub async fn post(&self, target: &str, body: &Value) -> Response {
        let api = self.with("content-type", "application/json");
        let mut response = api.send("POST", target, body.to_string()).await;
        response.request += &format!(" {:.300}", body.to_string());
        if response.status == 200 {
            openapi::check_request_body(target, body);
        }
        response
    }

    /// Returns the commit timestamp.
    pub async fn put(&self, key: &str, value: &str) -> u64 {
        self.send("PUT", &format!("/kv/{key}"), value.to_owned()).await.has_status(204).etag()
    }

    /// Gives all keys this value in one commit, and returns its timestamp.
    pub async fn put_all(&self, keys: &[impl AsRef<str>], value: &str) -> u64 {
        let commit = json!({ "writes": writes(keys, value) });
        timestamp(&self.post("/commit", &commit).await.json()["commit_ts"])
    }

    pub async fn delete(&self, key: &str) {
        self.send("DELETE", &format!("/kv/{key}"), "").await.has_status(204);
    }

    pub async fn value(&self, key: &str) -> Bytes {
        self.get(&format!("/kv/{key}")).await.has_status(200).body.clone()
    }

    pub async fn values(&self, keys: &[&str]) -> Value {
        self.post("/read", &json!({ "keys": keys })).await.json()["values"].take()
    }

    /// The body of a commit with a new snapshot and id, which gives all keys this value.
    pub async fn prepare(&self, reads: Value, keys: &[&str], value: &str) -> Value {
        let read = self.post("/read", &json!({})).await.json();
        json!({
            "snapshot": read["snapshot"],
            "commit_id": read["commit_id"],
            "reads": reads,
            "writes": writes(keys, value),
        })
    }

    /// Opens a watch, and reads the checkpoint that comes first.
    pub async fn watch(&self, query: &str) -> Watch {
        let target = format!("/watch?{query}");
        let (head, body) = Box::pin(self.open("GET", &target, Body::empty())).await.into_parts();
        let (status, headers) = (head.status.as_u16(), head.headers);
        let response = Response { request: target.clone(), status, headers, body: Bytes::new() };
        openapi::check_exchange("GET", &target, response.has_status(200));
        let mut watch = Watch { body: body.into_data_stream(), unread: VecDeque::new() };
        assert_eq!(watch.event().await.unwrap().kind, "checkpoint");
        watch
    }
}

pub fn writes(keys: &[impl AsRef<str>], value: &str) -> Value {
    keys.iter().map(|key| json!({ "key": key.as_ref(), "value": value })).collect()
}

pub struct Response {
    /// For the messages of assertions.
    pub request: String,
    pub status: u16,
    pub headers: HeaderMap,
    pub body: Bytes,
}

impl Response {
    #[track_caller]
    pub fn has_status(&self, status: u16) -> &Self {
        let body = String::from_utf8_lossy(&self.body);
        assert_eq!(self.status, status, "{}: {body:.500}", self.request);
        self
    }

    #[track_caller]
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.has_status(200).body).unwrap()
    }

    pub fn etag(&self) -> u64 {
        timestamp(&serde_json::from_slice(self.headers["etag"].as_bytes()).unwrap())
    }

    /// Returns the error's message.
    #[track_caller]
    pub fn fails(&self, status: u16, code: &str) -> String {
        let body: Value = serde_json::from_slice(&self.has_status(status).body).unwrap();
        let error = &body["error"];
        assert_eq!(error["code"], code, "{}: {error}", self.request);
        let is_retryable = ["conflict", "too_old", "unavailable"].contains(&code);
        assert_eq!(error["retryable"], is_retryable, "{error}");
        assert_ne!(error["message"], "");
        error["message"].as_str().unwrap().to_owned()
    }
}

pub struct Watch {
    body: BodyDataStream,
    unread: VecDeque<u8>,
}

#[derive(Debug, Default, PartialEq)]
pub struct Event {
    pub kind: String,
    pub id: Option<u64>,
    pub data: Value,
}

impl Watch {
    async fn line(&mut self) -> Option<String> {
        let mut line = Vec::new();
        loop {
            std::io::BufRead::read_until(&mut self.unread, b'\n', &mut line).unwrap();
            if line.pop_if(|last| *last == b'\n').is_some() {
                return Some(String::from_utf8(line).unwrap());
            }
            self.unread = Vec::from(self.body.next().await?.ok()?).into();
        }
    }

    /// `None` at the end of the stream.
    pub async fn event(&mut self) -> Option<Event> {
        let mut event = Event::default();
        while let Some(field) = timeout(PATIENCE, self.line()).await.unwrap()?.split_once(": ") {
            match field {
                ("event", kind) => event.kind = kind.to_owned(),
                ("id", id) => event.id = Some(id.parse().unwrap()),
                ("data", data) => event.data = serde_json::from_str(data).unwrap(),
                _ => panic!("an unknown field: {field:?}"),
            }
        }
        openapi::check_event(&event);
        Some(event)
    }

    /// The next event that is no checkpoint.
    pub async fn change(&mut self) -> Option<Event> {
        let change = async {
            loop {
                let event = self.event().await?;
                if event.kind != "checkpoint" {
                    return Some(event);
                }
            }
        };
        timeout(PATIENCE, change).await.unwrap()
    }

    /// The timestamps of the next commits.
    pub async fn commits(&mut self, count: usize) -> Vec<u64> {
        let mut commits = Vec::new();
        for _ in 0..count {
            let event = self.change().await.unwrap();
            assert_eq!(event.kind, "commit", "{event:?}");
            commits.push(timestamp(&event.data["commit_ts"]));
        }
        commits
    }
}
