//! The first start of a store that joins a cluster: who it will be.
//!
//! ```text
//!   --join A,B ──> who are the members? ──> stores: same API version, address not taken?
//!               ──> AllocID ──> StoreIdent, synced           from here on it is a store
//!               ──> PutStore, heartbeats (node.rs)
//! ```
//!
//! A node that is told to join never founds a cluster: while nobody answers it waits, says so, and
//! gives up after a time. Every step may be the last one before a crash. Before the ident is synced
//! the next start does all of it again and an id is wasted; after that it is an ordinary restart.

use std::future::Future;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use base::{ClusterId, StoreId};
use futures_util::future::join_all;
use net::Dialer;
use placement::{PlacementError, api_version};
use proto::{metapb, pdpb};
use store::StoreIdent;
use tonic::{Response, Status};
use txn::ApiVersion;

use crate::remote_pd::{CALL_TIMEOUT, Failure, Pd, Remote, addresses_of, ask_members, cluster_of};

/// A name that no store advertises must lead to one cluster for so long.
const ALIAS_WAIT: Duration = Duration::from_secs(30);

/// Time between two rounds of asking.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// How often a node that waits says so.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

/// The reason for which a store does not join. Its data folder is unchanged.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// `--join` leads nowhere else.
    #[error("--join {0} is this node itself: name another node, or none to found a cluster")]
    Itself(String),
    /// No member answered in time.
    #[error("no member of a cluster answered at {targets} within {seconds} s: {last}")]
    Nobody {
        /// The node that was asked.
        targets: String,
        /// How long.
        seconds: u64,
        /// The error of the last attempt.
        last: String,
    },
    /// The cluster's raw data is of another API version.
    #[error(
        "the cluster at {target} holds data of API version {found}, this node is to hold \
         {asked}: start it with --api-version {}",
        found.trim_start_matches('V').to_lowercase()
    )]
    ApiVersion {
        /// The node that was asked.
        target: String,
        /// The API version that the cluster's stores report.
        found: String,
        /// The configured API version.
        asked: &'static str,
    },
    /// Another store is reached under our address, or was and has not left.
    #[error(
        "address {address} is that of store {store} of the cluster: advertise another one, or if \
         the disk of that store is gone: pontoon ctl remove-store {store} --destroyed"
    )]
    Address {
        /// The address.
        address: String,
        /// The store at this address.
        store: u64,
    },
    /// The data folder belongs to another cluster.
    #[error(
        "the data folder is that of store {store} of cluster {ours}, but {target} is of cluster \
         {theirs}: a store does not change its cluster"
    )]
    OtherCluster {
        /// The store in the folder.
        store: StoreId,
        /// Its cluster.
        ours: ClusterId,
        /// The node that was asked.
        target: String,
        /// The cluster there.
        theirs: ClusterId,
    },
    /// The placement driver said no.
    #[error("the cluster at {target} refuses: {cause}")]
    Refused {
        /// The node that was asked.
        target: String,
        /// Why.
        cause: PlacementError,
    },
}

/// A store that joins.
pub struct Joiner<'a> {
    /// Nodes to ask.
    pub targets: &'a [String],
    /// How long to wait for them.
    pub timeout: Duration,
    /// Where this node listens.
    pub listen: SocketAddr,
    /// The address for other nodes, `host:port`.
    pub advertise: &'a str,
    /// Opens connections to other nodes.
    pub dialer: &'a Dialer,
    /// The mode of the store's raw data.
    pub api_version: ApiVersion,
}

impl Joiner<'_> {
    /// The identity of the new store. The caller writes it down.
    pub async fn run(&self) -> Result<StoreIdent, JoinError> {
        self.run_into(None).await
    }

    /// The identity of a new store in `cluster`, and in no other.
    pub(crate) async fn run_into(
        &self,
        cluster: Option<ClusterId>,
    ) -> Result<StoreIdent, JoinError> {
        let targets = self.others().await?;
        let mut patience = Patience::new(targets.join(","), self.timeout);
        let mut doubted: Option<(ClusterId, Instant)> = None;
        let (remote, stores) = loop {
            let remote = self.find(&targets, cluster, &mut patience).await?;
            let (found, stores) = (remote.cluster_id(), self.stores(&remote, &mut patience).await?);
            if cluster.is_some() || !may_be_outdated(&targets, &stores) {
                break (remote, stores);
            }
            let wait = ALIAS_WAIT.min(self.timeout / 4);
            let (_, since) = *doubted.take().filter(|(it, _)| *it == found).get_or_insert_with(|| {
                tracing::warn!(
                    "no store of cluster {found} advertises {}: joining it in {wait:?}, unless the \
                     name was outdated and leads elsewhere by then",
                    patience.targets
                );
                (found, Instant::now())
            });
            if since.elapsed() >= wait {
                break (remote, stores);
            }
            doubted = Some((found, since));
            tokio::time::sleep(wait / 16).await;
        };
        let cluster_id = remote.cluster_id();
        self.check_stores(&stores, &patience)?;
        let request = &pdpb::AllocIdRequest { header: crate::header(cluster_id), count: 1 };
        let alloc = |mut pd: Pd| async move { pd.alloc_id(request.clone()).await };
        let answer = call(&remote, &mut patience, alloc, |answer| answer.header.as_ref()).await?;
        let api_version = i32::from(self.api_version.number());
        Ok(StoreIdent { cluster_id, store_id: StoreId(answer.id), api_version })
    }

    /// The placement driver of the cluster at the targets.
    async fn find(
        &self,
        targets: &[String],
        cluster: Option<ClusterId>,
        patience: &mut Patience,
    ) -> Result<Remote, JoinError> {
        let members = loop {
            match self.ask_all(targets, cluster).await {
                Ok(members) => break members,
                Err(cause) => patience.wait(cause).await?,
            }
        };
        let mut known: Vec<_> = addresses_of(&members).into_values().collect();
        known.extend_from_slice(targets);
        let known = Box::new(move || known.clone());
        Ok(Remote::new(cluster_of(&members), self.advertise, self.dialer, known))
    }

    /// For a store with an identity: refuses targets of another cluster. Targets that do not answer
    /// are skipped. So is a target among the `known` nodes of the store's own cluster: that node
    /// has changed its cluster, and stops only when a store calls there. So are all targets if one
    /// is of the store's own cluster: the names of the others may be outdated.
    pub async fn check_cluster(
        &self,
        ident: &StoreIdent,
        known: &[String],
    ) -> Result<(), JoinError> {
        let ask = async |target| match self.is_here(target).await {
            true => None,
            false => Some((target, ask_members(self.dialer, target).await.ok()?)),
        };
        let answers = join_all(self.targets.iter().map(String::as_str).map(ask)).await;
        let (answers, ours) = (Vec::from_iter(answers.into_iter().flatten()), ident.cluster_id);
        let finds_own = answers.iter().any(|(_, members)| cluster_of(members) == ours);
        for (target, members) in answers.into_iter().filter(|it| cluster_of(&it.1) != ours) {
            let (theirs, target) = (cluster_of(&members), target.to_owned());
            let mut addresses = addresses_of(&members).into_values().chain([target.clone()]);
            if !finds_own && !addresses.any(|address| known.contains(&address)) {
                return Err(JoinError::OtherCluster {
                    store: ident.store_id,
                    ours,
                    target,
                    theirs,
                });
            }
            tracing::error!("a node of another cluster ({theirs}) answers at {target}");
        }
        Ok(())
    }

    /// The targets without this node: one list may be given to all nodes.
    async fn others(&self) -> Result<Vec<String>, JoinError> {
        let mut others = Vec::new();
        for target in self.targets {
            if !self.is_here(target).await {
                others.push(target.clone());
            }
        }
        if others.is_empty() {
            return Err(JoinError::Itself(self.targets.join(",")));
        }
        Ok(others)
    }

    /// The first answer that names members of the `wanted` cluster. Without such a cluster, all
    /// targets that answer must agree: one of their names may be outdated.
    async fn ask_all(
        &self,
        targets: &[String],
        wanted: Option<ClusterId>,
    ) -> Result<pdpb::GetMembersResponse, String> {
        let answers = join_all(targets.iter().map(|it| ask_members(self.dialer, it))).await;
        let (mut found, mut last) = (None, "nobody to ask".to_owned());
        for (target, answer) in targets.iter().zip(answers) {
            match answer.map(|members| (cluster_of(&members), members)) {
                Err(cause) => last = cause,
                Ok((ClusterId(0), _)) => last = format!("{target}: no member of a cluster"),
                Ok((cluster, _)) if wanted.is_some_and(|wanted| wanted != cluster) => {
                    last = format!("{target}: a node of another cluster, {cluster}");
                }
                Ok((cluster, members)) => {
                    let (first, theirs, _) = found.get_or_insert((target, cluster, members));
                    if *theirs != cluster {
                        return Err(format!(
                            "{first} is of cluster {theirs}, but {target} of cluster {cluster}"
                        ));
                    }
                }
            }
        }
        found.map(|(_, _, members)| members).ok_or(last)
    }

    async fn is_here(&self, target: &str) -> bool {
        if target == self.advertise {
            return true;
        }
        // A name that is not known now may be later.
        let Ok(addresses) = net::lookup::addresses(target).await else { return false };
        let listen = self.listen;
        let is_listen = |address: SocketAddr| {
            let on_this_host = listen.ip().is_unspecified() && address.ip().is_loopback();
            address.port() == listen.port() && (address.ip() == listen.ip() || on_this_host)
        };
        addresses.into_iter().any(is_listen)
    }

    async fn stores(
        &self,
        remote: &Remote,
        patience: &mut Patience,
    ) -> Result<Vec<metapb::Store>, JoinError> {
        let header = crate::header(remote.cluster_id());
        let request = &pdpb::GetAllStoresRequest { header, exclude_tombstone_stores: true };
        let stores = |mut pd: Pd| async move { pd.get_all_stores(request.clone()).await };
        Ok(call(remote, patience, stores, |answer| answer.header.as_ref()).await?.stores)
    }

    fn check_stores(&self, stores: &[metapb::Store], patience: &Patience) -> Result<(), JoinError> {
        let asked = self.api_version.name();
        if let Some(found) = stores.iter().filter_map(api_version).find(|found| *found != asked) {
            let target = patience.targets.clone();
            let found = found.to_owned();
            return Err(JoinError::ApiVersion { target, found, asked });
        }
        let is_ours =
            |store: &&metapb::Store| store.address == self.advertise && !store.physically_destroyed;
        if let Some(store) = stores.iter().find(is_ours) {
            let address = self.advertise.to_owned();
            return Err(JoinError::Address { address, store: store.id });
        }
        Ok(())
    }
}

/// Whether the targets are DNS names that no store advertises: those of a load balancer, or names
/// that lag behind and lead to another cluster.
fn may_be_outdated(targets: &[String], stores: &[metapb::Store]) -> bool {
    let is_name = |it: &String| it.parse::<SocketAddr>().is_err() && !it.starts_with("localhost:");
    let is_known = |it: &String| stores.iter().any(|store| store.address.eq_ignore_ascii_case(it));
    targets.iter().any(is_name) && !targets.iter().any(is_known)
}

/// Calls until the placement driver answers.
async fn call<R, F>(
    remote: &Remote,
    patience: &mut Patience,
    send: impl Fn(Pd) -> F,
    header: fn(&R) -> Option<&pdpb::ResponseHeader>,
) -> Result<R, JoinError>
where
    F: Future<Output = Result<Response<R>, Status>>,
{
    loop {
        let cause = match remote.call(&send, header, CALL_TIMEOUT).await {
            Ok(answer) => return Ok(answer),
            Err(Failure::Refused(cause @ PlacementError::NotBootstrapped)) => cause.to_string(),
            Err(Failure::Refused(cause)) => {
                let target = patience.targets.clone();
                return Err(JoinError::Refused { target, cause: with_remedy(cause) });
            }
            Err(Failure::Passing(cause)) => cause,
        };
        patience.wait(cause).await?;
    }
}

/// The first calls of a join need less than the later calls, and their refusal names a wrong role.
fn with_remedy(cause: PlacementError) -> PlacementError {
    match cause {
        PlacementError::Invalid { message } if message.starts_with("permission denied") => {
            let role = access::Right::Node.role();
            let lack = match message.rsplit_once(" needs the role ") {
                Some((user, _)) => format!("{user} may not join"),
                None => message,
            };
            let message = format!(
                "{lack}; a node needs a user with the role {role}, by its certificate or by \
                 security.join-login-path"
            );
            PlacementError::Invalid { message }
        }
        cause => cause,
    }
}

/// Waits between tries, says what for, and ends.
struct Patience {
    targets: String,
    timeout: Duration,
    started: Instant,
    logged: Option<Instant>,
}

impl Patience {
    fn new(targets: String, timeout: Duration) -> Self {
        Self { targets, timeout, started: Instant::now(), logged: None }
    }

    async fn wait(&mut self, last: String) -> Result<(), JoinError> {
        if self.started.elapsed() >= self.timeout {
            let targets = self.targets.clone();
            let seconds = self.timeout.as_secs();
            return Err(JoinError::Nobody { targets, seconds, last });
        }
        // The error of a short wait comes as soon as a second line would.
        if self.timeout > LOG_INTERVAL && self.logged.is_none_or(|at| at.elapsed() >= LOG_INTERVAL)
        {
            let left = (self.timeout.saturating_sub(self.started.elapsed())).as_secs();
            tracing::warn!(join = self.targets, cause = last, left_s = left, "waiting to join");
            self.logged = Some(Instant::now());
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_that_no_store_advertises_are_doubted() {
        let stores = [metapb::Store { address: "A.example:1".to_owned(), ..<_>::default() }];
        let is_doubted = |list: &str| {
            may_be_outdated(&Vec::from_iter(list.split(',').map(str::to_owned)), &stores)
        };
        assert!(["b.example:1", "b.example:1,127.0.0.1:1"].into_iter().all(is_doubted));
        assert!(!["b.example:1,a.example:1", "[::1]:1", "localhost:1"].into_iter().any(is_doubted));
    }
}
