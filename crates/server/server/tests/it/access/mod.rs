//! Users and permissions, on nodes with sockets.

mod gate;
mod keys;
mod logins;

use std::net::SocketAddr;
use std::path::PathBuf;

use net::authority::{Authority, Holder, files};
use net::{Certificates, Dialer, Use};
use pontoon_server::{Config, Node};
use proto::etcdserverpb::auth_client::AuthClient;
use proto::pdpb::pd_client::PdClient;
use proto::{SignedChannel, authpb, etcdserverpb as etcd, kvrpcpb, pdpb};
use tempfile::TempDir;
use tonic::transport::Channel;

use crate::patience::eventually;

/// A user is named after its role, and its password is its name.
const READY_MADE: [&str; 6] = ["monitor", "operator", "backup", "restore", "tidb", "node"];

pub struct Cluster {
    pub nodes: Vec<Node>,
    /// Without an authority the nodes speak plain text, and users have passwords.
    authority: Option<Authority>,
    folder: TempDir,
}

impl Cluster {
    /// Nodes whose logins are off. With TLS each node has a name of its own.
    pub async fn start(count: usize, has_tls: bool) -> Self {
        let folder = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let authority = has_tls.then(|| Authority::create(folder.path()).unwrap());
        let mut cluster = Self { nodes: Vec::new(), authority, folder };
        for number in 0..count {
            let node = Node::open(cluster.config(number, "")).await.unwrap();
            cluster.nodes.push(node);
        }
        cluster
    }

    fn data_dir(&self, number: usize) -> PathBuf {
        self.folder.path().join(number.to_string())
    }

    fn config(&self, number: usize, security: &str) -> Config {
        let mut config: Config = toml::from_str(&format!("[security]\n{security}")).unwrap();
        (config.data_dir, config.join_timeout_s) = (self.data_dir(number), 20);
        config.listen = SocketAddr::from(([127, 0, 0, 1], 0));
        config.join = self.nodes.iter().map(|node| node.address().to_string()).collect();
        if let Some(files) = self.sign(&format!("node-{number}")) {
            (config.security.cert_path, config.security.key_path) = files.own.unwrap();
            config.security.ca_path = files.ca;
        }
        config
    }

    fn sign(&self, name: &str) -> Option<net::CertificateFiles> {
        let (authority, known) = (self.authority.as_ref()?, files(self.folder.path(), name));
        let holder = Holder { name, hosts: &["127.0.0.1".to_owned()], expires: None };
        let is_signed = known.own.as_ref().unwrap().0.exists();
        Some(if is_signed { known } else { authority.sign(&holder).unwrap() })
    }

    pub fn dialer(&self, user: &str) -> Dialer {
        let files = self.sign(user).map(|files| Certificates::open(files, Use::Client).unwrap());
        let dialer = Dialer::new(files);
        if self.authority.is_none() && !user.is_empty() {
            dialer.log_in(user, user);
        }
        dialer
    }

    async fn channel(&self, user: &str, node: usize) -> SignedChannel {
        let address = self.nodes[node].address().to_string();
        self.dialer(user).signed_channel(&address, |endpoint| endpoint).await.unwrap()
    }

    /// Root's client, at the last node.
    pub async fn auth(&self) -> AuthClient<Channel> {
        AuthClient::new(self.channel("root", self.nodes.len() - 1).await)
    }

    async fn add_user(&self, name: &str, role: &str) {
        let options = Some(authpb::UserAddOptions { no_password: self.authority.is_some() });
        let (user, password) = (name.to_owned(), name.to_owned());
        let add =
            etcd::AuthUserAddRequest { name: name.into(), password, options, ..<_>::default() };
        let mut auth = self.auth().await;
        auth.user_add(add).await.unwrap();
        auth.user_grant_role(etcd::AuthUserGrantRoleRequest { user, role: role.into() })
            .await
            .unwrap();
    }

    /// A user with a role of the same name, which may use the keys from `key` up to `end`.
    pub async fn add_tenant(
        &self,
        name: &str,
        kind: authpb::permission::Type,
        key: &str,
        end: &str,
    ) {
        let mut auth = self.auth().await;
        auth.role_add(etcd::AuthRoleAddRequest { name: name.into() }).await.unwrap();
        let (key, range_end) = (key.to_owned().into(), end.to_owned().into());
        let perm = Some(authpb::Permission { perm_type: kind.into(), key, range_end });
        let grant = etcd::AuthRoleGrantPermissionRequest { name: name.into(), perm };
        auth.role_grant_permission(grant).await.unwrap();
        self.add_user(name, name).await;
    }

    /// Adds root, and `shop` with the keys that begin with "s", and switches logins on.
    pub async fn close(&self) {
        self.add_user("root", "root").await;
        self.add_tenant("shop", authpb::permission::Type::Readwrite, "s", "t").await;
        let mut auth = self.auth().await;
        eventually("logins go on", async || {
            auth.auth_enable(etcd::AuthEnableRequest {}).await.ok()
        })
        .await;
    }

    fn header(&self) -> Option<pdpb::RequestHeader> {
        Some(pdpb::RequestHeader { cluster_id: self.nodes[0].cluster_id().0, ..<_>::default() })
    }

    /// The node that leads the only region, and a context for the region.
    async fn region(&self) -> (usize, kvrpcpb::Context) {
        let request = pdpb::GetRegionRequest { header: self.header(), ..<_>::default() };
        eventually("a region with a leader", async || {
            for node in 0..self.nodes.len() {
                let mut pd = PdClient::new(self.channel("root", node).await);
                let Ok(found) = pd.get_region(request.clone()).await else { continue };
                let pdpb::GetRegionResponse { region, leader, .. } = found.into_inner();
                let (region, store) = (region?, leader?.store_id);
                let node = self.nodes.iter().position(|node| node.store_id().0 == store)?;
                let (region_id, region_epoch) = (region.id, region.region_epoch);
                let context = kvrpcpb::Context { region_id, region_epoch, ..<_>::default() };
                return Some((node, kvrpcpb::Context { peer: leader, ..context }));
            }
            None
        })
        .await
    }

    /// The status and the body of a page. A body that is sent is no JSON, so it changes nothing.
    pub async fn page(&self, dialer: &Dialer, node: usize, line: &str) -> (u16, String) {
        let head = format!("{line} HTTP/1.1\r\nhost: node\r\nconnection: close\r\n");
        let (head, address) = (head + "content-length: 1\r\n\r\n", self.nodes[node].address());
        let patience = crate::patience::PATIENCE;
        let answer = net::http::exchange(dialer, &address.to_string(), &head, b"x", patience).await;
        answer.map(|it| (it.status, String::from_utf8_lossy(&it.body).into_owned())).unwrap()
    }

    pub async fn stop(self) {
        for node in self.nodes {
            node.halt().await;
        }
    }
}
