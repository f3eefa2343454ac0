//! Where rows come from.

use base::KeyRange;
use bytes::Bytes;

use crate::error::Result;

/// A key and its value, as of the timestamp of the request.
#[derive(Clone, Copy, Debug)]
pub struct Pair<'a> {
    /// Without any prefix of the store.
    pub key: &'a [u8],
    /// As it was written.
    pub value: &'a [u8],
    /// When this version was committed.
    pub commit_ts: u64,
}

/// A source of the pairs in key ranges. The implementation enforces the time limit, finds locks and
/// remembers why it gave up: a request then ends with [`crate::Error::Stopped`].
pub trait Source {
    /// Goes to the first pair of a range, in reverse to the last one.
    fn begin(&mut self, range: &KeyRange, reverse: bool) -> Result<()>;

    /// The next pair of the range, `None` behind the last one.
    fn next(&mut self) -> Result<Option<Pair<'_>>>;

    /// Gives the next pairs of the range to `take`, until that says that it has enough. Returns
    /// whether it did, so that there may be more. A source that can is faster this way.
    fn each(&mut self, take: &mut dyn FnMut(Pair<'_>) -> Result<bool>) -> Result<bool> {
        while let Some(pair) = self.next()? {
            if take(pair)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The same for the pair of one key in a range of the request, if there is a pair.
    fn get(&mut self, key: &Bytes, take: &mut dyn FnMut(Pair<'_>) -> Result<bool>) -> Result<bool> {
        self.begin(&KeyRange::new(key.clone(), [key, &[0][..]].concat()), false)?;
        self.next()?.map_or(Ok(false), take)
    }

    /// Gives `take` the pair of each key in turn, until that says that it has enough. The keys may
    /// lie outside of the request's ranges: `None` stands for a pair that is missing, or that this
    /// source cannot read.
    fn look_up(&mut self, keys: &[Bytes], take: &mut TakeFound<'_>) -> Result<()> {
        for _ in keys {
            if take(None)? {
                break;
            }
        }
        Ok(())
    }
}

/// Takes the outcomes of [`Source::look_up`].
pub type TakeFound<'a> = dyn FnMut(Option<Pair<'_>>) -> Result<bool> + 'a;

/// Whether a range holds exactly the keys that begin with its start. TiDB ends such a range with
/// the start plus one, as a number of as many bytes.
pub fn is_prefix_range(start: &[u8], end: &[u8]) -> bool {
    let Some(at) = start.iter().rposition(|byte| *byte != 0xff) else { return false };
    end.len() == start.len()
        && end[..at] == start[..at]
        && end[at] == start[at] + 1
        && end[at + 1..].iter().all(|byte| *byte == 0)
}
