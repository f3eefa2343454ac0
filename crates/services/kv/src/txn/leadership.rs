//! Regions begin and cease to be led here: then `max_ts` is synced, and locks in memory are handed
//! over.
//!
//! Sets how long a request waits for that sync before it gets `MaxTimestampNotSynced`.

use std::time::Duration;

use base::{RegionId, Term};
use node::errors::{self, Refusal};
use store::{LeaderEvent, Proposal, ReplyTo, RequestHeader, ShardInput, Writes};
use tokio::sync::mpsc;
use txn::concurrency::SyncTicket;
use txn::scheduler::{Leadership, Ticket};

use super::run_command::under;
use super::{Job, TxnService};
use crate::request::add;

/// A command waits so long until `max_ts` is synced before its client is told to try again. Clients
/// give up their request after two seconds.
const SYNC_WAIT: Duration = Duration::from_secs(1);

/// One try to get a timestamp, and the pause after one that failed.
const SYNC_BUDGET: Duration = Duration::from_secs(1);
const SYNC_PAUSE: Duration = Duration::from_millis(50);

impl TxnService {
    /// Runs until the store has stopped.
    pub(super) async fn follow_leadership(self, mut events: mpsc::UnboundedReceiver<LeaderEvent>) {
        while let Some(event) = events.recv().await {
            match event {
                LeaderEvent::Leads { region, term, inherits } => {
                    let version = region.epoch.version;
                    self.leads(Leadership { region: region.id, term, version }, inherits);
                }
                LeaderEvent::HandOver { region_id, term, ticket } => {
                    self.hand_over(region_id, term, ticket);
                }
                LeaderEvent::Lost { region_id, .. } => self.lost(region_id),
            }
        }
    }

    fn leads(&self, under: Leadership, inherits: bool) {
        let held = self.store().views().held_records();
        // The region's keys may come from a region of another scheduler.
        let lost = self.states().map(|state| state.scheduler.lost_up_to()).max();
        let mut state = self.state(under.region);
        state.scheduler.may_have_lost_up_to(lost.unwrap_or_default());
        let ticket = state.scheduler.leads(under, inherits, held);
        if ticket.is_some() && self.shared.states.len() > 1 {
            // Keys may have gone to another scheduler, whose releases wake no waiter here.
            state.scheduler.drop_lines(under.region);
        }
        self.finish(state);
        if let Some(ticket) = ticket {
            let service = self.clone();
            self.runtime().spawn(async move { service.sync(under, ticket).await });
        }
    }

    async fn sync(&self, leads: Leadership, ticket: SyncTicket) {
        loop {
            let min_ts = async {
                let asked = self.shared.link.min_ts(SYNC_BUDGET).await;
                asked.inspect_err(|error| tracing::debug!(%error, "max_ts is not synced yet")).ok()
            };
            // Many regions may get a leader at the same moment.
            if let Some(ts) = self.shared.min_ts.ask(min_ts).await {
                self.state(leads.region).scheduler.synced(leads.region, ticket, ts);
                return self.shared.synced.notify_waiters();
            }
            self.runtime().sleep(SYNC_PAUSE).await;
            let view = self.store().views().get(leads.region);
            if self.store().has_stopped() || view.is_none_or(|view| under(&view) != leads) {
                return;
            }
        }
    }

    /// A command needs a synced `max_ts`: it gives its latches back, waits, and begins anew.
    pub(super) fn wait_for_sync(&self, job: Job, ticket: Ticket, under: Leadership) {
        if job.waited_for_sync {
            let error = errors::max_ts_not_synced(under.region);
            return self.refuse(job, ticket, Refusal::Region(Box::new(error)));
        }
        self.abandon(under.region, ticket);
        let service = self.clone();
        self.runtime().spawn(async move {
            let synced = async {
                loop {
                    let notified = service.shared.synced.notified();
                    if service.state(under.region).scheduler.is_synced(under) {
                        return;
                    }
                    notified.await;
                }
            };
            // The second try tells the client if that took too long.
            let _ = service.runtime().timeout(SYNC_WAIT, synced).await;
            service.take(Job { waited_for_sync: true, ..job });
        });
    }

    fn lost(&self, region: RegionId) {
        let mut state = self.state(region);
        state.scheduler.lost(region);
        self.finish(state);
    }

    /// The locks in memory are proposed: before anything that a command proposes which runs from
    /// now on, so while the scheduler is locked.
    fn hand_over(&self, region_id: RegionId, term: Term, ticket: u64) {
        let view = self.store().views().get(region_id);
        let mut state = self.state(region_id);
        let locks = state.scheduler.hand_over(region_id, term, ticket);
        let (Some(locks), Some(view)) = (locks, view) else {
            drop(state);
            return self.handed_over(region_id, term, ticket, false);
        };
        let mut writes = Writes::new();
        locks.iter().for_each(|lock| add(&mut writes, lock));
        // Allowed on a full disk, so that a full store can give leadership away.
        writes.allow_on_full_disk();
        let header = RequestHeader::new(region_id, view.peer, view.region.epoch);
        let service = self.clone();
        let reply = ReplyTo::new(move |result| {
            service.handed_over(region_id, term, ticket, result.is_ok());
        });
        let proposal = Proposal { header, writes, only_in_term: Some(term), reply };
        // A returned proposal replies when dropped, and the reply locks the scheduler.
        let stopped = self.store().tell(ShardInput::Propose(proposal));
        drop(state);
        drop(stopped);
    }

    fn handed_over(&self, region_id: RegionId, term: Term, ticket: u64, applied: bool) {
        self.state(region_id).scheduler.handed_over(region_id, term, ticket, applied);
        // A store that has stopped needs to know nothing more.
        let _ = self.store().tell(ShardInput::HandedOver { region_id, term, ticket });
    }
}
