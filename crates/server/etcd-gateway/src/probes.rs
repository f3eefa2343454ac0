//! The paths at which clients ask for etcd's version, and probes for its health. The checks are
//! the calls that a client would make.

use std::time::Duration;

use axum::Json;
use axum::extract::Query;
use axum::http::header::ALLOW;
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use base::RegionId;
use etcd_api::COMPATIBLE_ETCD;
use node::StoreHandle;
use prost::Message;
use proto::etcdserverpb::{
    AlarmRequest, AlarmResponse, RangeRequest, RangeResponse, StatusRequest, StatusResponse,
};
use serde_json::json;

use crate::loopback::Loopback;

pub(crate) const PATHS: [&str; 7] = [
    "/version",
    "/health",
    "/livez",
    "/readyz",
    "/livez/serializable_read",
    "/readyz/serializable_read",
    "/readyz/linearizable_read",
];

/// A call that takes longer has failed its check. An election is over sooner.
const CHECK_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) async fn answer(request: &Parts, loopback: &Loopback, store: &StoreHandle) -> Response {
    if ![Method::GET, Method::HEAD].contains(&request.method) {
        let refusal = (StatusCode::METHOD_NOT_ALLOWED, [(ALLOW, "GET")], "Method Not Allowed\n");
        return refusal.into_response();
    }
    let query = Query::try_from_uri(&request.uri).map(|Query(pairs)| pairs).unwrap_or_default();
    let probe = Probe { loopback, query };
    // A node without a replica has nothing to read, and is alive even while the leader is away.
    let local = store.views().get(RegionId::SYSTEM).map(|_| Read::Serializable);
    match request.uri.path() {
        "/version" => version(),
        "/health" => probe.health().await,
        "/readyz" => probe.checks(local.into_iter().chain([Read::Linearizable]).collect()).await,
        "/readyz/linearizable_read" => probe.checks(vec![Read::Linearizable]).await,
        _ => probe.checks(local.into_iter().collect()).await,
    }
}

fn version() -> Response {
    let (line, _patch) = COMPATIBLE_ETCD.rsplit_once('.').expect("a version has three numbers");
    Json(json!({ "etcdserver": COMPATIBLE_ETCD, "etcdcluster": format!("{line}.0") }))
        .into_response()
}

#[derive(Clone, Copy, PartialEq)]
enum Read {
    Serializable,
    Linearizable,
}

struct Probe<'a> {
    loopback: &'a Loopback,
    query: Vec<(String, String)>,
}

impl Probe<'_> {
    async fn health(&self) -> Response {
        let (status, health, reason) = match self.ailment().await {
            Ok(()) => (StatusCode::OK, "true", String::new()),
            Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, "false", reason),
        };
        (status, Json(json!({ "health": health, "reason": reason }))).into_response()
    }

    async fn ailment(&self) -> Result<(), String> {
        let is_local = self.has("serializable", "true");
        if !is_local {
            let status = self.call("/etcdserverpb.Maintenance/Status", &StatusRequest {}).await;
            if !status.is_ok_and(|status: StatusResponse| status.leader != 0) {
                return Err("RAFT NO LEADER".to_owned());
            }
        }
        let listed = self.call("/etcdserverpb.Maintenance/Alarm", &AlarmRequest::default()).await;
        let listed: AlarmResponse = listed.map_err(|why| format!("ALARM ERROR:{why}"))?;
        let mut alarms = listed.alarms.iter().map(|member| member.alarm().as_str_name());
        if let Some(alarm) = alarms.find(|alarm| !self.has("exclude", alarm)) {
            return Err(format!("ALARM {alarm}"));
        }
        let read = if is_local { Read::Serializable } else { Read::Linearizable };
        self.read(read).await.map_err(|why| format!("RANGE ERROR:{why}"))
    }

    /// `/livez` and `/readyz`: a line for each check if any fails, or if the probe asks for them.
    async fn checks(&self, reads: Vec<Read>) -> Response {
        let (mut lines, mut is_well) = (String::new(), true);
        for read in reads {
            let name = match read {
                Read::Serializable => "serializable_read",
                Read::Linearizable => "linearizable_read",
            };
            if self.has("exclude", name) {
                continue;
            }
            let outcome = self.read(read).await;
            is_well &= outcome.is_ok();
            lines += &match outcome {
                Ok(()) => format!("[+]{name} ok\n"),
                Err(why) => format!("[-]{name} failed: {why}\n"),
            };
        }
        match (is_well, self.query.iter().any(|(name, _)| name == "verbose")) {
            (false, _) => (StatusCode::SERVICE_UNAVAILABLE, lines).into_response(),
            (true, true) => (lines + "ok\n").into_response(),
            (true, false) => "ok\n".into_response(),
        }
    }

    async fn read(&self, read: Read) -> Result<(), String> {
        let request = RangeRequest {
            key: "health".into(),
            count_only: true,
            serializable: read == Read::Serializable,
            ..Default::default()
        };
        self.call::<RangeResponse>("/etcdserverpb.KV/Range", &request).await.map(drop)
    }

    async fn call<R: Message + Default>(
        &self,
        path: &str,
        request: &impl Message,
    ) -> Result<R, String> {
        match tokio::time::timeout(CHECK_TIMEOUT, self.loopback.call(path, request)).await {
            Ok(answer) => answer.map_err(|status| status.message().to_owned()),
            Err(_) => Err("etcdserver: request timed out".to_owned()),
        }
    }

    fn has(&self, name: &str, value: &str) -> bool {
        self.query.iter().any(|pair| pair.0 == name && pair.1 == value)
    }
}
