//! The clients of a run. They act on the world, and compare what they saw with their models.

pub(crate) mod backups;
pub(crate) mod etcd;
pub(crate) mod raw;
pub(crate) mod txn;

use self::etcd::EtcdClients;
use self::raw::RawClients;
use self::txn::TxnClients;
use super::world::World;
use super::world::event::ClientEvent;

/// The clients of one cluster, except those of backups, which outlive it.
pub(crate) struct Workloads {
    pub(crate) raw: RawClients,
    pub(crate) txn: TxnClients,
    pub(crate) etcd: Option<EtcdClients>,
}

impl Workloads {
    /// The clients begin, once the nodes run.
    pub(crate) fn begin(&mut self, world: &mut World) {
        self.raw.wake(world, |id| 500 + 7 * id);
        self.txn.begin(world);
        self.etcd.iter_mut().for_each(|etcd| etcd.begin(world));
    }

    /// An event of a client is due.
    pub(crate) fn happen(&mut self, world: &mut World, event: ClientEvent) {
        match event {
            ClientEvent::Step(client) => self.raw.step(world, client),
            ClientEvent::Reply { client, step, from, reply } => {
                self.raw.reply(world, client, step, from, reply.map(|reply| *reply));
            }
            ClientEvent::Kill => self.txn.kill_one(world),
        }
    }

    /// The faults are over, and the clients finish their work.
    pub(crate) fn finish(&self, world: &mut World) {
        self.raw.wake(world, |_| 1);
        self.txn.finish();
        self.etcd.iter().for_each(EtcdClients::finish);
    }

    /// Whether every client is done.
    pub(crate) fn are_done(&self, world: &World) -> Result<(), String> {
        if let Some(client) = self.txn.busy(world) {
            return Err(format!("transactional client {client} is not done"));
        }
        self.etcd.iter().try_for_each(|etcd| etcd.are_done(world))?;
        self.raw.busy().map_or(Ok(()), |client| Err(format!("client {client} is not done")))
    }

    /// Checks all histories, and counts them.
    pub(crate) fn check(&mut self, world: &mut World) {
        let verdict = self.raw.history.check();
        self.txn.check(world);
        let totals = &mut world.totals;
        totals.etcd = self.etcd.as_ref().map(EtcdClients::check).unwrap_or_default();
        (totals.keys, totals.tangled) = (verdict.keys, verdict.unknown);
    }
}
