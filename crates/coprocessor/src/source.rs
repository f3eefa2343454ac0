//! Where rows come from.

use base::KeyRange;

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
}
