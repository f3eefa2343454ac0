//! Goes through rounds of GC while the placement driver runs here and no client does.
//!
//! ```text
//!   placement: is a round due? ── up to s ──> all regions: transactions from before s end
//!                                                               │ all of them answered
//!   placement: safe points <── s, or less if something holds it back by now
//! ```
//!
//! When a round is due, and which clusters are left alone, is on the page of
//! `placement::gc_round`. A round that fails moves nothing and begins anew later, under another
//! leader too. Two at a time, while a leadership moves, do no harm: a transaction that has ended
//! does not end otherwise.

use std::time::Duration;

use client::{ApiVersion, ClientError, Db, DbOptions};
use kv::node_link::NodeLink;
use kv::txn::TxnService;
use node::metrics::jobs::BackgroundJob;
use node::pd::host::HostError;
use node::{PlacementHost, PlacementLink};
use placement::{LifeTime, Placement};
use txn::ApiVersion as StoreApi;

/// How often it is looked whether a round is due: that costs microseconds.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// After a round that failed.
const RETRY_PAUSE: Duration = Duration::from_secs(30);

/// Why a round came to nothing.
#[derive(Debug, thiserror::Error)]
enum RoundError {
    /// The placement driver has left, or refuses.
    #[error(transparent)]
    Host(#[from] HostError),
    /// A region has locks that could not be ended.
    #[error(transparent)]
    Locks(#[from] ClientError),
}

/// The life time of versions, and the reason for which no round begins.
type Outlook = (Option<LifeTime>, Option<String>);

/// The task that runs GC rounds.
pub(crate) struct Rounds {
    host: PlacementHost,
    /// `None` if there are no transactions.
    db: Option<Db<NodeLink>>,
}

impl Rounds {
    pub(crate) fn new(link: PlacementLink, txn: TxnService) -> Self {
        let host = link.host().clone();
        let api_version = match host.store().api_version() {
            StoreApi::V1 => Some(ApiVersion::V1),
            StoreApi::V1Ttl => None,
            StoreApi::V2 => Some(ApiVersion::V2),
        };
        let db = api_version.map(|api_version| {
            let options = DbOptions { api_version, ..DbOptions::default() };
            Db::new(NodeLink::new(link, txn), options)
        });
        Self { host, db }
    }

    /// Runs until it is aborted. To be started when placement knows this store's life time.
    pub(crate) async fn run(self) {
        let Some(db) = &self.db else { return };
        let mut leads = self.host.leads();
        loop {
            leads.wait_for(|leads| *leads).await.expect("the sender lives as long as self");
            let mut told = None;
            tokio::select! {
                biased;
                () = Box::pin(self.collect(db, &mut told)) => {}
                _ = leads.wait_for(|leads| !*leads) => {}
            }
            self.host.store().metrics().jobs().forget(BackgroundJob::GcRound);
        }
    }

    /// While the placement driver runs here.
    async fn collect(&self, db: &Db<NodeLink>, told: &mut Option<Outlook>) {
        while let Ok(is_founded) = self.host.read(Placement::is_bootstrapped) {
            let began = self.host.now();
            let mut pause = LOOK_INTERVAL;
            if is_founded {
                self.tell(told);
                let round = self.round(db).await;
                // The error may hold a user's key.
                let cause = round.is_err().then_some("old versions stay; the log has the cause");
                let jobs = self.host.store().metrics().jobs();
                jobs.tried(BackgroundJob::GcRound, None, cause, self.host.store().runtime().now());
                if let Err(error) = round {
                    tracing::warn!(%error, "old versions stay for now");
                    pause = RETRY_PAUSE;
                }
            }
            // A cluster with very many regions is not asked for locks all the time.
            let pause = pause.max(self.host.now().since(began));
            self.host.store().runtime().sleep(pause).await;
        }
    }

    /// Says what becomes of old versions: once, and when that changes.
    fn tell(&self, told: &mut Option<Outlook>) {
        let outlook = |p: &Placement| (p.gc_life_time(), p.why_no_gc_rounds());
        let Ok(outlook) = self.host.read(outlook) else { return };
        if told.as_ref() == Some(&outlook) {
            return;
        }
        match &outlook {
            (None, _) => tracing::info!(
                "old versions stay until a client moves the safe point, as this cluster is from \
                 an earlier release: set gc.life-time to have them go by themselves"
            ),
            (Some(LifeTime::Forever), _) => {
                tracing::info!("old versions stay until a client moves the safe point");
            }
            (Some(LifeTime::After(_)), Some(held_by)) => {
                tracing::info!(held_by, "old versions do not go by themselves");
            }
            (Some(LifeTime::After(life_time)), None) => {
                tracing::info!(?life_time, "old versions go by themselves");
            }
        }
        *told = Some(outlook);
    }

    async fn round(&self, db: &Db<NodeLink>) -> Result<(), RoundError> {
        let time_ms = self.host.time_ms().await;
        let due = self.host.read(|placement| placement.due_gc_round(time_ms));
        let due = due.map_err(HostError::from)?.map_err(HostError::from)?;
        let Some(round) = due else { return Ok(()) };
        let began = self.host.now();
        let locks = db.end_transactions_before(round.safe_point, &round.spared).await?;
        let time_ms = self.host.time_ms().await;
        let finish = |placement: &Placement| placement.finish_gc_round(&round, time_ms);
        if let Some(safe_point) = self.host.write(finish).await? {
            let took_ms = self.host.now().since(began).as_millis() as u64;
            tracing::debug!(%safe_point, locks, took_ms, "the safe point has moved by itself");
        }
        Ok(())
    }
}
