//! Keys and values that a test gives to a plan.

use base::KeyRange;
use bytes::Bytes;
use pontoon_coprocessor::{Pair, Result, Source, TakeFound};

/// Pairs; those of each range are in the order of their keys.
#[derive(Default)]
pub struct Pairs {
    pub pairs: Vec<(Vec<u8>, Vec<u8>)>,
    /// Places that are still to be read, the next one last.
    left: Vec<usize>,
}

impl Pairs {
    pub fn new(pairs: Vec<(Vec<u8>, Vec<u8>)>) -> Self {
        Self { pairs, left: Vec::new() }
    }
}

impl Source for Pairs {
    fn begin(&mut self, range: &KeyRange, reverse: bool) -> Result<()> {
        let all = 0..self.pairs.len();
        self.left = all.filter(|i| range.contains(&self.pairs[*i].0)).collect();
        if !reverse {
            self.left.reverse();
        }
        Ok(())
    }

    fn next(&mut self) -> Result<Option<Pair<'_>>> {
        let Some(place) = self.left.pop() else { return Ok(None) };
        let (key, value) = &self.pairs[place];
        Ok(Some(Pair { key, value, commit_ts: 1 }))
    }

    fn look_up(&mut self, keys: &[Bytes], take: &mut TakeFound<'_>) -> Result<()> {
        for key in keys {
            let found = self.pairs.iter().find(|(own, _)| own == key);
            if take(found.map(|(key, value)| Pair { key, value, commit_ts: 1 }))? {
                break;
            }
        }
        Ok(())
    }
}
