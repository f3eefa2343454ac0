//! The HTTP API of docs/http-api.md. Every exchange is also checked against the OpenAPI file.

mod api;
mod bad_input;
mod cluster;
mod commit_ids;
mod keys;
mod openapi;
mod permissions;
mod ranges;
mod transactions;
mod watches;

use std::net::SocketAddr;

use client::remote::{self, GrpcLink};
use client::{ApiVersion, Db, Keys};
use net::Dialer;
use pontoon_server::{Config, Node};
use serde_json::Value;
use tempfile::TempDir;

use self::api::Api;
use crate::patience::{PATIENCE, until};

const VERSIONS: [ApiVersion; 2] = [ApiVersion::V1, ApiVersion::V2];

/// A node, with an HTTP client and a gRPC client.
struct Server {
    api: Api,
    db: Db<GrpcLink>,
    node: Node,
    version: ApiVersion,
    _directory: TempDir,
}

impl Server {
    async fn start(version: ApiVersion) -> Self {
        Self::with_settings(version, "").await
    }

    async fn with_settings(version: ApiVersion, settings: &str) -> Self {
        let name = match version {
            ApiVersion::V1 => "1",
            ApiVersion::V1Ttl => "1ttl",
            ApiVersion::V2 => "2",
        };
        let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let mut config: Config =
            toml::from_str(&format!("storage.api-version = '{name}'\n{settings}")).unwrap();
        config.data_dir = directory.path().join("data");
        config.listen = SocketAddr::from(([127, 0, 0, 1], 0));
        let node = Box::pin(Node::open(config)).await.unwrap();
        let db = Box::pin(remote::connect(&node.address().to_string(), version, 1)).await.unwrap();
        Self { api: Api::new(&node, Dialer::default()), db, node, version, _directory: directory }
    }

    /// Starts another node of the same cluster.
    async fn add_node(&self) -> Self {
        Self::with_settings(self.version, &format!("join = ['{}']", self.node.address())).await
    }

    async fn split(&self, keys: &[&str]) {
        let form = Keys::of_transactions(self.version);
        let keys: Vec<_> =
            keys.iter().map(|key| form.placement_key(&form.data_key(key.as_bytes()))).collect();
        until("a split", async || self.db.link().placement().split(&keys).await.is_ok()).await;
    }

    /// Changes something through PD's HTTP API.
    async fn administer(&self, method: &str, path: &str, body: Value) {
        let address = self.node.address().to_string();
        let answer = remote::http::request(&address, method, path, Some(&body), PATIENCE);
        let answer = answer.await.unwrap();
        assert_eq!(answer.status, 200, "{}", answer.body);
    }

    async fn stop(self) {
        self.node.halt().await;
    }
}

fn timestamp(text: &Value) -> u64 {
    text.as_str().unwrap().parse().unwrap()
}

/// The keys of a list of items or changes.
fn keys_of(list: &Value) -> Vec<&str> {
    list.as_array().unwrap().iter().map(|item| item["key"].as_str().unwrap()).collect()
}
