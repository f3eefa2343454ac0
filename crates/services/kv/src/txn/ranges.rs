//! Reads of whole ranges at a timestamp, for backups.

use std::collections::BTreeMap;

use base::{KeyRange, TimeStamp};
use node::errors::Refusal;
use proto::kvrpcpb::Context;
use txn::TxnError;
use txn::mvcc::{ReadOptions, Reader};

use super::TxnService;
use super::reads::ReadKeys;
use super::source::Source;

impl TxnService {
    /// Runs `read` with leave to read `range` (region form) of the region that the context names.
    pub async fn read_range<T: Send + 'static>(
        &self,
        context: &Context,
        range: &KeyRange,
        ts: TimeStamp,
        read: impl FnOnce(&mut Reader<'_>, &ReadOptions) -> Result<T, TxnError> + Send + 'static,
    ) -> Result<T, Refusal> {
        let target = self.read_target(context, ts)?;
        // Values are taken from records alone, so every lock is in the way.
        let mut options = self.read_options(context, ts.0, true);
        let guard = self.guard(&target, &mut options, &ReadKeys::Range(range)).await?;
        let kept = options.clone();
        let run = move |reader: &mut Reader<'_>| read(reader, &options);
        let found = Source::new(&target, guard, BTreeMap::new())?.read_once(run).await?;
        self.check_safe_point(&kept, &ReadKeys::Range(range))?;
        Ok(found)
    }
}
