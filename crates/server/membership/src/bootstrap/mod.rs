//! The first start with `--bootstrap-expect`: all nodes have the same command line, and find out
//! among themselves whether a cluster is to be founded.
//!
//! ```text
//!   ┌─▶ say "empty", ask all named nodes ─┬─ all are empty, and this is the first ──▶ found
//!   │                                     ├─ one is a store ──▶ join ──▶ a store
//!   │                                     │      └─ the address is on record: `replacement`
//!   └──────────── else, without a time limit ◀───┘
//! ```
//!
//! Nothing is written before the identity, so a node that is killed here begins anew. A founder
//! that is killed later has its identity, and goes on with the same cluster.
//!
//! Where to start: `decision`.

mod decision;
mod endpoint;
mod replacement;
#[cfg(test)]
mod tests;

use std::time::{Duration, Instant};

use base::ClusterId;
use connection::side_port;
use futures_util::future::{join, join_all};
use net::Acceptor;
use store::StoreIdent;
use tokio::sync::watch;

use self::decision::{Answer, DiscoveryRounds, Empty, Ticket, Verdict};
pub(crate) use self::endpoint::{refusal, request};
use crate::{JoinError, Joiner};

/// The pause between two rounds.
const ROUND_INTERVAL: Duration = Duration::from_millis(200);

/// The pause after a cluster has not taken the node. Each try makes the cluster probe all stores.
const JOIN_INTERVAL: Duration = Duration::from_secs(1);

/// When a node that waits first says why, and how often. A quick founding logs no warning.
const FIRST_LOG: Duration = Duration::from_secs(1);
const LOG_INTERVAL: Duration = Duration::from_secs(5);

/// Connections that may wait for an empty node.
const BACKLOG: u32 = 128;

/// An empty node among the nodes that its joiner names.
pub struct Discovery<'a> {
    joiner: &'a Joiner<'a>,
    next_log: Instant,
}

/// Why a node stops waiting.
pub enum Failure {
    /// The node's port cannot be opened.
    Listen(std::io::Error),
    /// The cluster refuses the node.
    Join(JoinError),
}

impl<'a> Discovery<'a> {
    /// Prepares the discovery; no node is asked yet.
    pub fn new(joiner: &'a Joiner<'a>) -> Self {
        Self { joiner, next_log: Instant::now() + FIRST_LOG }
    }

    /// The identity in the cluster that the node has joined, or `None` if the node is to found.
    pub async fn run(mut self, random: impl Fn() -> u64) -> Result<Option<StoreIdent>, Failure> {
        let Joiner { listen: address, dialer, .. } = *self.joiner;
        // The node's own socket is bound and does not listen yet, so this one can stand beside it.
        let port = connection::bind(address).and_then(|socket| socket.listen(BACKLOG));
        let port = port.map_err(Failure::Listen)?;
        let (own, shown) = watch::channel(None);
        let acceptor = Acceptor::new(dialer.certificates().cloned());
        tokio::select! {
            biased;
            decided = self.decide(random, &own) => decided.map_err(Failure::Join),
            never = side_port::serve(port, acceptor, endpoint::pages(shown)) => match never {},
        }
    }

    async fn decide(
        &mut self,
        random: impl Fn() -> u64,
        own: &watch::Sender<Option<Empty>>,
    ) -> Result<Option<StoreIdent>, JoinError> {
        let joiner = Joiner { timeout: LOG_INTERVAL, ..*self.joiner };
        loop {
            let (member, has_own_address) = self.call_roll(Ticket(random()), own).await;
            own.send_replace(None);
            let Some((cluster, member)) = member else {
                tracing::info!("all named nodes are empty: this node founds the cluster");
                self.tell_of_address(has_own_address);
                return Ok(None);
            };
            let reason = match joiner.run_into(Some(cluster)).await {
                Ok(ident) => {
                    tracing::info!(cluster = %ident.cluster_id, "joining the cluster of {member}");
                    self.tell_of_address(has_own_address);
                    return Ok(Some(ident));
                }
                Err(JoinError::Address { store, .. }) => {
                    let Err(why) = self.succeed((cluster, &member), has_own_address, store).await
                    else {
                        continue;
                    };
                    format!("store {store} is on record at this address, and {why}")
                }
                Err(JoinError::Nobody { last, .. }) => format!(
                    "the cluster of {member} takes no node ({last}). If it has lost its majority, \
                     bring a disk back, or see pontoon ctl --addr {member} health"
                ),
                Err(error) => return Err(error),
            };
            self.tell(&reason);
            tokio::time::sleep(JOIN_INTERVAL).await;
        }
    }

    /// The rounds of one ticket. Returns a member of the cluster to join, or `None` if the node is
    /// to found; and whether the advertised address led to this process.
    async fn call_roll(
        &mut self,
        ticket: Ticket,
        own: &watch::Sender<Option<Empty>>,
    ) -> (Option<(ClusterId, String)>, bool) {
        let Joiner { dialer, advertise, targets, api_version, .. } = *self.joiner;
        let mut call = DiscoveryRounds::new(ticket, targets, api_version.name());
        own.send_replace(Some(call.own().clone()));
        loop {
            let round = join_all(call.own().join.iter().map(|at| endpoint::ask(dialer, at)));
            let (answers, echo) = join(round, endpoint::ask(dialer, advertise)).await;
            let has_own_address = matches!(echo, Answer::Empty(it) if it.ticket == ticket);
            match call.judge(&answers) {
                Verdict::Found => return (None, has_own_address),
                Verdict::Join(cluster, member) => {
                    return (Some((cluster, member)), has_own_address);
                }
                Verdict::Wait(reason) => self.tell(&reason),
            }
            own.send_replace(Some(call.own().clone()));
            tokio::time::sleep(ROUND_INTERVAL).await;
        }
    }

    /// Only a warning: behind some gateways a node cannot reach its own public address.
    fn tell_of_address(&self, leads_here: bool) {
        if !leads_here {
            let address = self.joiner.advertise;
            tracing::warn!(
                "--advertise {address} does not lead here: other nodes may miss this one"
            );
        }
    }

    /// With `has_own_address`, no other store runs at the advertised address.
    async fn succeed(
        &self,
        member: (ClusterId, &str),
        has_own_address: bool,
        store: u64,
    ) -> Result<(), String> {
        if !has_own_address {
            return Err(format!("--advertise {} does not lead here", self.joiner.advertise));
        }
        let removed = replacement::remove(self.joiner.dialer, member, store).await;
        removed.map_err(|why| format!("stays for now: {why}"))?;
        tracing::warn!(store, "the data folder is empty: the old store at this address is removed");
        Ok(())
    }

    fn tell(&mut self, reason: &str) {
        if Instant::now() >= self.next_log {
            tracing::warn!(reason, "waiting to found or join a cluster");
            self.next_log = Instant::now() + LOG_INTERVAL;
        }
    }
}
