//! The rows of an index look-up, in whichever regions this store leads.
//!
//! Each key is read as a get would read it: under a lease, made known to the scheduler, and then
//! from a snapshot. A key that meets any obstacle is left to the client, whose own read of that key
//! waits or reports the cause.

use std::collections::BTreeMap;

use base::RegionId;
use coprocessor::Error;
use node::local_store::ReadGuard;
use store::{ReadFrom, RequestHeader};
use txn::mvcc::{Key, ReadOptions, Reader, Value};

use crate::request::Target;
use crate::txn::TxnService;

/// The regions beside that of a plan.
#[derive(Clone, Copy)]
pub(super) struct Neighbours<'a> {
    pub(super) service: &'a TxnService,
    /// The plan's own.
    pub(super) target: &'a Target,
    pub(super) read: &'a ReadOptions,
}

impl Neighbours<'_> {
    /// Gives `take` each key in turn, with its value if that can be read here, until `take` says
    /// that it has enough. Returns how many versions were looked at.
    pub(super) fn get_each(
        self,
        keys: &[Key],
        mut take: impl FnMut(&Key, Option<&Value>) -> Result<bool, Error>,
    ) -> Result<u64, Error> {
        let mut guards = BTreeMap::new();
        let regions: Vec<_> = keys.iter().map(|key| self.begin_read(key, &mut guards)).collect();
        let store = self.service.store();
        let snapshot = store.engine().snapshot();
        guards.retain(|_, guard| guard.as_ref().is_some_and(|guard| guard.check().is_ok()));
        let mut reader = None;
        for (key, region) in keys.iter().zip(regions) {
            let guard = region.and_then(|region| guards.get(&region)?.as_ref());
            let found = guard.and_then(|guard| {
                let open = || {
                    Reader::new(&*snapshot, guard.region()).filling_cache(self.target.fills_cache)
                };
                let reader = reader.get_or_insert_with(open);
                reader.jump_to(guard.region());
                // The plan asks for the safe point when all its rows are read.
                reader.get(key, self.read).ok()?
            });
            if take(key, found.as_ref())? {
                break;
            }
        }
        Ok(reader.map_or(0, |mut reader| reader.take_seen()))
    }

    /// The region in which a key may be read, if there is one.
    fn begin_read(
        self,
        key: &Key,
        guards: &mut BTreeMap<RegionId, Option<ReadGuard>>,
    ) -> Option<RegionId> {
        let region = self.service.store().views().region_of(key.region_slice())?;
        guards.entry(region).or_insert_with(|| self.lease(region)).as_ref()?;
        self.service.state(region).scheduler.begin_read([key], self.read).ok()?;
        Some(region)
    }

    fn lease(self, region: RegionId) -> Option<ReadGuard> {
        let store = self.service.store();
        let view = store.views().get(region)?;
        let header =
            RequestHeader::new(region, *view.region.peer_on(store.store_id())?, view.region.epoch);
        let header = RequestHeader { purpose: self.target.header.purpose, ..header };
        store.read(&header, ReadFrom::Leader).ok()
    }
}
