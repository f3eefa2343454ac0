//! The first start with `--bootstrap-expect`: all nodes have the same command line, and find out
//! among themselves whether a cluster is to be founded.
//!
//! ```text
//!   ┌─▶ say "empty", ask all named nodes ─┬─ all are empty, and this is the first ──▶ found
//!   │                                     ├─ one is a store ──▶ join ──▶ a store
//!   │                                     │      └─ the address is on record: `succession`
//!   └──────────── else, without a time limit ◀───┘
//! ```
//!
//! Nothing is written before the identity, so a node that is killed here begins anew. A founder
//! that is killed later has its identity, and goes on with the same cluster.
//!
//! Where to start: `roll_call`, which decides.

mod lobby;
mod roll_call;
mod succession;
#[cfg(test)]
mod tests;

use std::time::{Duration, Instant};

use futures_util::future::{join, join_all};
use net::Acceptor;
use store::StoreIdent;
use tokio::sync::watch;

use self::roll_call::{Answer, Empty, RollCall, Ticket, Verdict};
use crate::placement_link::{JoinError, Joiner};
use crate::{listener, side_port};

/// The pause between two rounds.
const ROUND_INTERVAL: Duration = Duration::from_millis(200);

/// The pause after a cluster has not taken the node. Each try makes the cluster probe all stores.
const JOIN_INTERVAL: Duration = Duration::from_secs(1);

/// How often a node that waits says why.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

/// Connections that may wait for an empty node.
const BACKLOG: u32 = 128;

/// An empty node among the nodes that its joiner names.
pub(crate) struct Gathering<'a> {
    joiner: &'a Joiner<'a>,
    logged: Option<Instant>,
}

/// Why a node stops waiting.
pub(crate) enum Failure {
    /// The node's port cannot be opened.
    Listen(std::io::Error),
    /// The cluster refuses the node.
    Join(JoinError),
}

/// A cluster to join.
struct Sighting {
    member: String,
    /// The advertised address led to this process, so no other store runs there.
    has_own_address: bool,
}

impl<'a> Gathering<'a> {
    pub(crate) fn new(joiner: &'a Joiner<'a>) -> Self {
        Self { joiner, logged: None }
    }

    /// The identity in the cluster that the node has joined, or `None` if the node is to found.
    pub(crate) async fn run(
        mut self,
        random: impl Fn() -> u64,
    ) -> Result<Option<StoreIdent>, Failure> {
        loop {
            let Some(sighting) = self.wait_in_lobby(Ticket(random())).await? else {
                tracing::info!("all named nodes are empty: this node founds the cluster");
                return Ok(None);
            };
            let reason = match self.joiner.run().await {
                Ok(ident) => return Ok(Some(ident)),
                Err(JoinError::Address { store, .. }) => match self.succeed(&sighting, store).await
                {
                    Ok(()) => continue,
                    Err(why) => format!("store {store} is on record at this address, and {why}"),
                },
                Err(error @ JoinError::Nobody { .. }) => error.to_string(),
                Err(error) => return Err(Failure::Join(error)),
            };
            self.tell(&reason);
            tokio::time::sleep(JOIN_INTERVAL).await;
        }
    }

    /// Takes the node's port for one ticket. `None`: the node is to found.
    async fn wait_in_lobby(&mut self, ticket: Ticket) -> Result<Option<Sighting>, Failure> {
        let Joiner { listen: address, dialer, targets, .. } = *self.joiner;
        // The node's own socket is bound and does not listen yet, so this one can stand beside it.
        let port = listener::bind(address).and_then(|socket| socket.listen(BACKLOG));
        let port = port.map_err(Failure::Listen)?;
        let call = RollCall::new(ticket, targets);
        let (own, shown) = watch::channel(call.own().clone());
        let acceptor = Acceptor::new(dialer.certificates().cloned());
        tokio::select! {
            sighting = self.call_roll(call, own) => Ok(sighting),
            never = side_port::serve(port, acceptor, lobby::pages(shown)) => match never {},
        }
    }

    async fn call_roll(
        &mut self,
        mut call: RollCall,
        own: watch::Sender<Empty>,
    ) -> Option<Sighting> {
        let Joiner { dialer, advertise, .. } = *self.joiner;
        loop {
            let round = join_all(call.own().join.iter().map(|at| lobby::ask(dialer, at)));
            let (answers, echo) = join(round, lobby::ask(dialer, advertise)).await;
            let has_own_address =
                matches!(echo, Answer::Empty(it) if it.ticket == call.own().ticket);
            match call.judge(&answers) {
                Verdict::Found => return None,
                Verdict::Join(member) => return Some(Sighting { member, has_own_address }),
                Verdict::Wait(reason) => self.tell(&reason),
            }
            own.send_replace(call.own().clone());
            tokio::time::sleep(ROUND_INTERVAL).await;
        }
    }

    async fn succeed(&self, sighting: &Sighting, store: u64) -> Result<(), String> {
        if !sighting.has_own_address {
            return Err(format!("--advertise {} does not lead here", self.joiner.advertise));
        }
        let removed = succession::remove(self.joiner.dialer, &sighting.member, store).await;
        removed.map_err(|why| format!("stays for now: {why}"))?;
        tracing::warn!(store, "the data folder is empty: the old store at this address is removed");
        Ok(())
    }

    fn tell(&mut self, reason: &str) {
        if self.logged.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
            tracing::warn!(reason, "waiting to found or join a cluster");
            self.logged = Some(Instant::now());
        }
    }
}
