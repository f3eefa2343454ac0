//! A set of key spans that finds the spans around a key, in time for the spans that it finds.
//!
//! A treap: a search tree by the start of the span, and a heap by a number that looks random, which
//! keeps the tree shallow. Each node knows the highest end below it.

use std::cmp::Ordering;

use bytes::Bytes;

use crate::span::Span;

/// The end of a span. A span without an end is above all others.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum End {
    Before(Bytes),
    Open,
}

impl End {
    fn is_above(&self, key: &[u8]) -> bool {
        match self {
            Self::Before(end) => key < &end[..],
            Self::Open => true,
        }
    }
}

type Link = Option<Box<Node>>;

#[derive(Debug)]
struct Node {
    start: Bytes,
    number: u64,
    end: End,
    /// The highest end in the subtree.
    highest: End,
    left: Link,
    right: Link,
}

/// Spans, each with a number of its own.
#[derive(Debug, Default)]
pub(crate) struct Intervals {
    root: Link,
}

impl Intervals {
    pub(crate) fn insert(&mut self, span: &Span, number: u64) {
        let (start, end) = (Bytes::copy_from_slice(span.start()), span.end());
        let end = end.map_or(End::Open, End::Before);
        let (below, _, above) = split(self.root.take(), &start, number);
        let node = Node { start, number, highest: end.clone(), end, left: None, right: None };
        self.root = join(join(below, Some(Box::new(node))), above);
    }

    pub(crate) fn remove(&mut self, span: &Span, number: u64) {
        let (below, found, above) = split(self.root.take(), span.start(), number);
        assert!(found, "span {number} is not in the set");
        self.root = join(below, above);
    }

    /// Gives the number of each span that contains the key.
    pub(crate) fn around(&self, key: &[u8], found: &mut impl FnMut(u64)) {
        around(&self.root, key, found);
    }
}

fn around(link: &Link, key: &[u8], found: &mut impl FnMut(u64)) {
    let Some(node) = link.as_ref().filter(|node| node.highest.is_above(key)) else { return };
    around(&node.left, key, found);
    if &node.start[..] <= key {
        if node.end.is_above(key) {
            found(node.number);
        }
        around(&node.right, key, found);
    }
}

/// The nodes below a node and those above it, and whether the node itself was there.
fn split(link: Link, start: &[u8], number: u64) -> (Link, bool, Link) {
    let Some(mut node) = link else { return (None, false, None) };
    match (&node.start[..], node.number).cmp(&(start, number)) {
        Ordering::Equal => (node.left.take(), true, node.right.take()),
        Ordering::Less => {
            let (below, found, above) = split(node.right.take(), start, number);
            node.right = below;
            (node.mended(), found, above)
        }
        Ordering::Greater => {
            let (below, found, above) = split(node.left.take(), start, number);
            node.left = above;
            (below, found, node.mended())
        }
    }
}

/// One tree of two, of which the first lies wholly below the second.
fn join(below: Link, above: Link) -> Link {
    match (below, above) {
        (None, only) | (only, None) => only,
        (Some(mut below), Some(above)) if below.rank() > above.rank() => {
            below.right = join(below.right.take(), Some(above));
            below.mended()
        }
        (below, Some(mut above)) => {
            above.left = join(below, above.left.take());
            above.mended()
        }
    }
}

impl Node {
    fn rank(&self) -> u64 {
        base::Prng::new(self.number).next_u64()
    }

    fn mended(mut self: Box<Self>) -> Link {
        let below = [&self.left, &self.right].into_iter().flatten().map(|node| &node.highest);
        self.highest = below.fold(&self.end, Ord::max).clone();
        Some(self)
    }
}

#[cfg(test)]
mod tests {
    use base::Prng;

    use super::*;

    fn depth(link: &Link) -> usize {
        link.as_ref().map_or(0, |node| 1 + depth(&node.left).max(depth(&node.right)))
    }

    #[test]
    fn the_spans_around_a_key_are_those_that_contain_it() {
        let mut prng = Prng::new(1);
        let key = |prng: &mut Prng| -> Bytes {
            (0..prng.below(3)).map(|_| prng.below(4) as u8).collect()
        };
        let (mut set, mut model) = (Intervals::default(), Vec::new());
        for number in 0..3_000 {
            let span = Span::new(&key(&mut prng), &key(&mut prng));
            set.insert(&span, number);
            model.push((span, number));
            while model.len() > prng.below(200) as usize + 20 {
                let (span, number) = model.remove(prng.below(model.len() as u64) as usize);
                set.remove(&span, number);
            }
            let (sought, mut found) = (key(&mut prng), Vec::new());
            set.around(&sought, &mut |number| found.push(number));
            found.sort_unstable();
            let wanted = model.iter().filter(|(span, _)| span.contains(&sought));
            assert_eq!(found, wanted.map(|(_, number)| *number).collect::<Vec<_>>());
        }
    }

    #[test]
    fn spans_that_come_in_order_make_a_shallow_tree() {
        let mut set = Intervals::default();
        (0..10_000).for_each(|i| set.insert(&Span::One(format!("{i:05}").into()), i));
        assert!(depth(&set.root) < 50, "{}", depth(&set.root));
    }
}
