//! Validates the reads of a serializable commit. It is a read at the commit timestamp: it raises
//! `max_ts`, and meets the locks in memory.

use base::rule::{Rule, keep};
use base::{KeyRange, TimeStamp, VALIDATE_PLUGIN};
use bytes::{Buf, Bytes};
use node::errors::{Refusal, to_response};
use prost::Message;
use proto::kvrpcpb::{self, RawCoprocessorRequest, RawCoprocessorResponse};
use tonic::Status;
use txn::mvcc::{Key, Reader};

use super::TxnService;
use super::reads::ReadKeys;

/// Each range is compared with all locks in memory, under the scheduler's mutex.
const RANGES_MAX: usize = 1_024;

impl TxnService {
    /// `RawCoprocessor` with the plug-in [`VALIDATE_PLUGIN`].
    pub(crate) async fn validate(
        &self,
        request: RawCoprocessorRequest,
    ) -> Result<RawCoprocessorResponse, Status> {
        self.store().metrics().txn_reads(1);
        let data = match self.try_validate(request).await {
            Ok(()) => Bytes::new(),
            Err(Refusal::Key(error)) => {
                if error.conflict.is_some() {
                    self.store().metrics().txn_conflict();
                }
                error.encode_to_vec().into()
            }
            Err(other) => return to_response(Err(other)),
        };
        Ok(RawCoprocessorResponse { data, ..Default::default() })
    }

    async fn try_validate(&self, request: RawCoprocessorRequest) -> Result<(), Refusal> {
        let RawCoprocessorRequest { context, ranges: asked, mut data, .. } = request;
        if data.len() != 16 || !(1..=RANGES_MAX).contains(&asked.len()) {
            let needs = format!("two timestamps and 1 to {RANGES_MAX} ranges");
            return Err(Refusal::Text(format!("{VALIDATE_PLUGIN} needs {needs}")));
        }
        let (since, until) = (TimeStamp(data.get_u64()), TimeStamp(data.get_u64()));
        let context = context.unwrap_or_default();
        let ranges =
            asked.iter().map(|it| self.requests().range(&context, &it.start_key, &it.end_key));
        let ranges: Vec<KeyRange> = ranges.collect::<Result<_, _>>()?;

        let target = self.read_target(&context, until)?;
        let read = self.read_options(&context, until.0, true);
        let mut announced = read.clone();
        if !keep(Rule::ValidationRaisesMaxTs) {
            announced.ts = TimeStamp::MAX;
        }
        let guard = self.guard(&target, &mut announced, &ReadKeys::Ranges(&ranges)).await?;
        let first = ranges[0].start.clone();
        let validate = move |reader: &mut Reader<'_>| {
            asked.iter().zip(&ranges).try_for_each(|(asked, range)| match single_key(asked) {
                Some(key) => reader.validate_key(&key, since, &read),
                None => reader.validate_range(range, since, &read),
            })
        };
        let validated = self.read_little(&target, guard, validate).await;
        // Deletions up to the safe point leave nothing behind.
        self.store().gc().check_range(&first, since).and(validated)
    }
}

/// A single key needs no iterators of its own.
fn single_key(range: &kvrpcpb::KeyRange) -> Option<Key> {
    let is_single = range.end_key.strip_suffix(&[0]) == Some(&range.start_key);
    is_single.then(|| Key::new(range.start_key.clone()))
}
