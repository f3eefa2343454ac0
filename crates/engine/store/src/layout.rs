//! Which shard and which applier have a region.
//!
//! The place follows from the region's id and the count alone. So no table is kept, nothing of the
//! layout is on disk, and a store may start with another layout each time.

use std::collections::BTreeMap;
use std::ops::Index;

use base::RegionId;

/// 2^64 divided by the golden ratio. Ids of regions come in steps, since peers take ids too; their
/// multiples of this number spread evenly for any small step (Knuth, volume 3, section 6.4).
const SPREAD: u64 = 0x9E37_79B9_7F4A_7C15;

/// The place of a region among `count`.
pub fn place_of(region: RegionId, count: usize) -> usize {
    ((u128::from(region.0.wrapping_mul(SPREAD)) * count as u128) >> 64) as usize
}

/// Divides items by the places of their regions, and keeps the order within a place.
pub fn parts<T>(
    items: Vec<T>,
    count: usize,
    region: impl Fn(&T) -> RegionId,
) -> impl Iterator<Item = (usize, Vec<T>)> {
    let place = |item: &T| place_of(region(item), count);
    let mut parts = BTreeMap::<usize, Vec<T>>::new();
    match items.first().map(place) {
        Some(first) if items.iter().all(|item| place(item) == first) => {
            return Some((first, items)).into_iter().chain(parts);
        }
        _ => items.into_iter().for_each(|item| parts.entry(place(&item)).or_default().push(item)),
    }
    None.into_iter().chain(parts)
}

/// The regions of one place.
pub(crate) type Part<T> = BTreeMap<RegionId, T>;

/// A map by region that consists of the parts lent to it, one for each place.
pub(crate) struct Divided<T>(Vec<Part<T>>);

impl<T> Default for Divided<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T> Divided<T> {
    /// Takes the part of the next place.
    pub(crate) fn borrow(&mut self, part: &mut Part<T>) {
        self.0.push(std::mem::take(part));
    }

    /// Gives the part of the last place back.
    pub(crate) fn give_back(&mut self, part: &mut Part<T>) {
        *part = self.0.pop().expect("the part was lent");
    }

    fn part(&mut self, id: RegionId) -> &mut Part<T> {
        let at = place_of(id, self.0.len());
        &mut self.0[at]
    }

    pub(crate) fn get(&self, id: &RegionId) -> Option<&T> {
        self.0[place_of(*id, self.0.len())].get(id)
    }

    pub(crate) fn get_mut(&mut self, id: &RegionId) -> Option<&mut T> {
        self.part(*id).get_mut(id)
    }

    pub(crate) fn contains_key(&self, id: &RegionId) -> bool {
        self.get(id).is_some()
    }

    pub(crate) fn insert(&mut self, id: RegionId, value: T) -> Option<T> {
        self.part(id).insert(id, value)
    }

    pub(crate) fn remove(&mut self, id: &RegionId) -> Option<T> {
        self.part(*id).remove(id)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&RegionId, &T)> {
        self.0.iter().flatten()
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (&RegionId, &mut T)> {
        self.0.iter_mut().flatten()
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &T> {
        self.iter().map(|(_, value)| value)
    }

    pub(crate) fn values_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.iter_mut().map(|(_, value)| value)
    }
}

impl<T> Index<&RegionId> for Divided<T> {
    type Output = T;

    fn index(&self, id: &RegionId) -> &T {
        self.get(id).expect("the region is here")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn regions_spread_evenly_whatever_the_step_between_their_ids() {
        for (step, count) in (1..=8).flat_map(|step| [2, 3, 8, 32].map(|count| (step, count))) {
            let mut regions = vec![0; count];
            (0..16 * count as u64)
                .for_each(|at| regions[place_of(RegionId(2 + at * step), count)] += 1);
            assert!(regions.iter().all(|of| (12..=20).contains(of)), "step {step}: {regions:?}");
        }
    }

    #[test]
    fn parts_keep_the_order_of_their_items() {
        let items: Vec<_> = (0..40).map(|at| (RegionId(at % 5), at)).collect();
        let parts: Vec<_> = parts(items, 3, |(region, _)| *region).collect();
        assert_eq!(parts.iter().map(|(_, part)| part.len()).sum::<usize>(), 40);
        for (at, part) in parts {
            assert!(part.iter().all(|(region, _)| place_of(*region, 3) == at));
            assert!(part.is_sorted_by_key(|(_, number)| *number));
        }
    }
}
