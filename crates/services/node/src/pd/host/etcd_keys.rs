//! The host's part in reading and writing etcd's keys.

use std::sync::atomic::{AtomicBool, Ordering};

use base::rule::{Rule, keep};
use base::{RegionId, Term};
use placement::etcd::{EtcdKeys, Limits};
use placement::{Change, Placement};
use store::{ReadRequest, RegionError, RequestHeader, ShardInput};

use super::{HostError, NotPlacementLeader, PlacementHost};
use crate::pd::etcd_replica::EtcdReplica;

/// Says, for as long as it lives, that rows of etcd are on their way.
pub(super) struct WritingKeys<'a>(&'a AtomicBool);

impl Drop for WritingKeys<'_> {
    fn drop(&mut self) {
        self.0.store(false, Ordering::SeqCst);
    }
}

impl PlacementHost {
    /// etcd's keys at this node's replica, whether it leads or not.
    pub fn etcd(&self) -> &EtcdReplica {
        &self.0.etcd
    }

    /// Sets the bounds of etcd's keys. Those of the leader decide.
    pub fn limit_etcd(&self, limits: Limits) {
        self.0.etcd.set_limits(limits);
        let _ = self.update(|placement| placement.limit_etcd(limits));
    }

    /// As [`write`](Self::write), for etcd's keys. They change only in the turn of a write, so the
    /// plan is made on a copy, and may take its time: the placement driver is not held up by it.
    pub async fn write_keys<R, Plan: Future<Output = Result<Change<R>, HostError>>>(
        &self,
        plan: impl FnOnce(EtcdKeys) -> Plan,
    ) -> Result<R, HostError> {
        let turn = self.turn().await?;
        let (term, keys) = self.read_in_term(Placement::etcd)?;
        self.carry_out(turn, term, plan(keys).await?).await
    }

    pub(super) fn writing_keys(&self) -> WritingKeys<'_> {
        self.0.writes_keys.store(true, Ordering::SeqCst);
        WritingKeys(&self.0.writes_keys)
    }

    /// The keys for the placement driver, with the rows that were just applied.
    pub(super) async fn written_keys(&self, term: Term) -> Result<EtcdKeys, HostError> {
        let Ok(keys) = self.0.etcd.current().await else {
            self.leave(|led| led.term == term);
            return Err(RegionError::Undetermined.into());
        };
        Ok(self.0.etcd.unpinned(keys))
    }

    /// The keys of this replica, at least as new as all that any member has shown before the call.
    pub async fn newest_keys(&self) -> Result<EtcdKeys, HostError> {
        let view = self.0.store.views().get(RegionId::SYSTEM).ok_or(NotPlacementLeader)?;
        // A follower may show a write before the leader has applied it.
        let writes = self.0.writes_keys.load(Ordering::SeqCst) && keep(Rule::EtcdReadsFollowWrites);
        let is_ahead = view.region.peers.len() == 1 || !writes;
        let leads = is_ahead && self.term().is_some_and(|term| self.has_lease_in(term));
        if leads {
            return Ok(self.0.etcd.keys().map_err(|_| NotPlacementLeader)?);
        }
        let header = RequestHeader::new(RegionId::SYSTEM, view.peer, view.region.epoch);
        let question =
            |reply| ShardInput::ReadIndex(ReadRequest { header, any_replica: true, reply });
        self.0.store.ask(question).await?;
        let keys = match keep(Rule::EtcdReadsWaitForIndex) {
            true => self.0.etcd.current().await,
            false => self.0.etcd.keys(),
        };
        Ok(keys.map_err(|_| NotPlacementLeader)?)
    }

    /// Answers from memory, and tells whose term it is.
    pub fn read_in_term<R>(
        &self,
        read: impl FnOnce(&Placement) -> R,
    ) -> Result<(Term, R), NotPlacementLeader> {
        let led = self.led();
        let led = led.as_ref().ok_or(NotPlacementLeader)?;
        Ok((led.term, read(&led.placement)))
    }

    /// Converts the global config left by an older version, if any, into keys. Global config calls
    /// wait for the conversion.
    pub async fn move_old_config(&self) -> Result<(), HostError> {
        self.wait_until_loaded().await;
        while self.read(Placement::has_old_config)? {
            self.write(|placement| Ok(placement.plan_config_move())).await?;
        }
        Ok(())
    }

    /// Makes sure that this node still leads in `term`.
    pub async fn confirm_term(&self, term: Term) -> Result<(), HostError> {
        if !self.has_lease_in(term) {
            self.confirm().await?;
        }
        let (now, ()) = self.read_in_term(|_| ())?;
        if now == term { Ok(()) } else { Err(NotPlacementLeader.into()) }
    }
}
