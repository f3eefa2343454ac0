//! The garbage rule that the engine and the comparison of replicas consult.

use std::sync::Arc;

use base::{KeyRange, TimeStamp};
use bytes::Bytes;
use storage::engine::{Engine, EngineError, GarbageRule, GarbageWalk, Removed};

use super::destroyed::Horizon;
use super::expired::Expired;
use super::{GcState, SafePoints, Walk};

/// In a horizon, the time stands where the safe point of this keyspace would. None has the id.
const TIME: u32 = u32::MAX;

/// The rule of a store with transactions.
#[derive(Clone, Debug)]
pub struct GcRule(Arc<GcState>);

impl GcRule {
    /// Goes by what `state` knows at each moment.
    pub fn new(state: Arc<GcState>) -> Self {
        Self(state)
    }
}

impl GarbageRule for GcRule {
    fn compaction(&self) -> Option<Box<dyn GarbageWalk>> {
        let used = self.0.used();
        let expired = self.0.expired();
        let some = !used.is_zero() || expired.is_some();
        some.then(|| Box::new(Walk::new(used).with_expired(expired)) as Box<dyn GarbageWalk>)
    }

    fn horizon(&self) -> Bytes {
        let mut points = SafePoints::clone(&self.0.told());
        if let Some(time) = self.0.time() {
            points.own.insert(TIME, TimeStamp(time.now_s));
        }
        points.encode()
    }

    fn horizon_of(&self, range: &KeyRange) -> Bytes {
        let points = self.horizon();
        self.0.destroyed(|destroyed| destroyed.horizon(points, range))
    }

    fn removed(&self, horizon: &[u8], range: &KeyRange) -> Option<Removed> {
        let horizon = Horizon::decode(horizon)?;
        Some(self.0.destroyed(|destroyed| destroyed.removed(horizon, range)))
    }

    fn beyond(&self, horizon: &[u8], _: &KeyRange) -> Option<Box<dyn GarbageWalk>> {
        let mut points = SafePoints::decode(Horizon::decode(horizon)?.points)?;
        let expired = match (points.own.remove(&TIME), self.0.time()) {
            (None, None) => None,
            (Some(TimeStamp(at_s)), Some(time)) if time.garbage().at_s <= at_s => {
                Some(Expired { api: time.api, at_s })
            }
            _ => return None,
        };
        if !points.covers(&self.0.collected()) {
            return None;
        }
        Some(Box::new(Walk::new(Arc::new(points)).with_expired(expired)))
    }

    fn collected(&self) -> Bytes {
        self.0.collected().encode()
    }

    fn take_over(&self, collected: &[u8], engine: &dyn Engine) -> Result<(), EngineError> {
        self.0.take_over(collected, engine)
    }
}
