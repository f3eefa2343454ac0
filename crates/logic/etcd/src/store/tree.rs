//! An ordered map that is copied in an instant, and that knows the weight of its ranges.
//!
//! ```text
//!   inner node    first key, weight and node of each child    up to 32
//!   leaf          keys and values in their order              up to 32
//! ```
//!
//! A copy has the same nodes. A change copies those on its way down which another map has too, and
//! changes the others in place: so a reader goes on with its copy while the owner writes, and
//! neither waits for the other.

use std::borrow::Borrow;
use std::mem::replace;
use std::sync::Arc;

/// A node is cut in two when it has more.
const ITEMS_MAX: usize = 32;

/// Two neighbours become one when together they have no more.
const JOINED_MAX: usize = ITEMS_MAX / 2;

/// A value's contribution to the weight of a range.
pub(crate) trait Weigh {
    fn weight(&self) -> usize {
        1
    }
}

#[derive(Debug)]
pub(crate) struct Tree<K, V> {
    /// `None` when there is nothing: most keys have no history.
    root: Option<Arc<Node<K, V>>>,
}

#[derive(Clone, Debug)]
enum Node<K, V> {
    Leaf(Vec<(K, V)>),
    Inner(Vec<Child<K, V>>),
}

#[derive(Debug)]
struct Child<K, V> {
    /// The first key below it.
    first: K,
    weight: usize,
    node: Arc<Node<K, V>>,
}

impl<K, V> Clone for Tree<K, V> {
    fn clone(&self) -> Self {
        Self { root: self.root.clone() }
    }
}

impl<K, V> Default for Tree<K, V> {
    fn default() -> Self {
        Self { root: None }
    }
}

impl<K: Clone, V> Clone for Child<K, V> {
    fn clone(&self) -> Self {
        Self { first: self.first.clone(), weight: self.weight, node: self.node.clone() }
    }
}

impl<K: Ord + Clone, V: Clone + Weigh> Tree<K, V> {
    pub(crate) fn is_empty(&self) -> bool {
        self.root.is_none()
    }

    /// The total weight of the tree.
    pub(crate) fn weight(&self) -> usize {
        self.root.as_ref().map_or(0, |root| root.weight())
    }

    /// The total weight of the entries below `key`.
    pub(crate) fn weight_below<Q: Ord + ?Sized>(&self, key: &Q) -> usize
    where
        K: Borrow<Q>,
    {
        let mut below = 0;
        let mut next = self.root.as_deref();
        while let Some(node) = next {
            next = match node {
                Node::Leaf(entries) => {
                    let place = entries.partition_point(|(other, _)| other.borrow() < key);
                    below +=
                        entries[..place].iter().map(|(_, value)| value.weight()).sum::<usize>();
                    None
                }
                Node::Inner(children) => {
                    let place = place_of(children, key);
                    below += children[..place].iter().map(|child| child.weight).sum::<usize>();
                    Some(&children[place].node)
                }
            };
        }
        below
    }

    pub(crate) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let (found, value) = self.last_to(key)?;
        (found.borrow() == key).then_some(value)
    }

    /// The last entry that is not above a key.
    pub(crate) fn last_to<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        let mut node = self.root.as_deref()?;
        loop {
            match node {
                Node::Leaf(entries) => {
                    let place = entries.partition_point(|(other, _)| other.borrow() <= key);
                    let (key, value) = &entries[place.checked_sub(1)?];
                    return Some((key, value));
                }
                Node::Inner(children) => node = &children[place_of(children, key)].node,
            }
        }
    }

    /// All entries from a key on, in their order.
    pub(crate) fn from<Q: Ord + ?Sized>(&self, key: &Q) -> Entries<'_, K, V>
    where
        K: Borrow<Q>,
    {
        let mut entries = Entries { above: Vec::new(), leaf: [].iter() };
        let mut next = self.root.as_deref();
        while let Some(node) = next {
            next = match node {
                Node::Leaf(leaf) => {
                    let place = leaf.partition_point(|(other, _)| other.borrow() < key);
                    entries.leaf = leaf[place..].iter();
                    None
                }
                Node::Inner(children) => {
                    let place = place_of(children, key);
                    entries.above.push(children[place + 1..].iter());
                    Some(&children[place].node)
                }
            };
        }
        entries
    }

    /// Puts a value in the place of the one that the key has, if any.
    pub(crate) fn insert(&mut self, key: K, value: V) {
        let Some(root) = &mut self.root else {
            self.root = Some(Arc::new(Node::Leaf(vec![(key, value)])));
            return;
        };
        let sought = key.clone();
        let weight = value.weight();
        let edited = Arc::make_mut(root).edit(&sought, |entries, place| match place {
            Ok(place) => weight.wrapping_sub(replace(&mut entries[place].1, value).weight()),
            Err(place) => {
                entries.insert(place, (key, value));
                weight
            }
        });
        if let Some(right) = edited.right {
            let children = vec![Child::new(root.clone()), Child::new(Arc::new(right))];
            *root = Arc::new(Node::Inner(children));
        }
    }

    /// Changes the value of a key, if it has one.
    pub(crate) fn update<Q: Ord + ?Sized>(&mut self, key: &Q, change: impl FnOnce(&mut V))
    where
        K: Borrow<Q>,
    {
        if let Some(root) = &mut self.root {
            let edited = Arc::make_mut(root).edit(key, |entries, place| {
                let Ok(place) = place else { return 0 };
                let value = &mut entries[place].1;
                let before = value.weight();
                change(value);
                value.weight().wrapping_sub(before)
            });
            assert!(edited.right.is_none(), "a node has grown without a new key");
        }
    }

    /// Takes a key away, and returns its value.
    pub(crate) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        self.get(key)?;
        let root = self.root.as_mut()?;
        let mut removed = None;
        Arc::make_mut(root).edit(key, |entries, place| {
            let (_, value) = entries.remove(place.expect("it was found"));
            removed.insert(value).weight().wrapping_neg()
        });
        while let Node::Inner(children) = &**root
            && let [only] = &children[..]
        {
            *root = only.node.clone();
        }
        if root.len() == 0 {
            self.root = None;
        }
        removed
    }
}

/// The child below which a key is, or would be.
fn place_of<K: Borrow<Q>, V, Q: Ord + ?Sized>(children: &[Child<K, V>], key: &Q) -> usize {
    children.partition_point(|child| child.first.borrow() <= key).saturating_sub(1)
}

impl<K: Ord + Clone, V: Clone + Weigh> Child<K, V> {
    fn new(node: Arc<Node<K, V>>) -> Self {
        Self { first: node.first().clone(), weight: node.weight(), node }
    }
}

impl<K: Ord + Clone, V: Clone + Weigh> Node<K, V> {
    fn len(&self) -> usize {
        match self {
            Self::Leaf(entries) => entries.len(),
            Self::Inner(children) => children.len(),
        }
    }

    fn weight(&self) -> usize {
        match self {
            Self::Leaf(entries) => entries.iter().map(|(_, value)| value.weight()).sum(),
            Self::Inner(children) => children.iter().map(|child| child.weight).sum(),
        }
    }

    fn first(&self) -> &K {
        match self {
            Self::Leaf(entries) => &entries[0].0,
            Self::Inner(children) => &children[0].first,
        }
    }

    /// Changes the leaf that a key belongs to; `edit` gets its place there, as a search gives it,
    /// and returns what it added to the weight. Weights are added modulo their size, so that less
    /// is more, too.
    fn edit<Q: Ord + ?Sized>(
        &mut self,
        key: &Q,
        edit: impl FnOnce(&mut Vec<(K, V)>, Result<usize, usize>) -> usize,
    ) -> Edited<K, V>
    where
        K: Borrow<Q>,
    {
        match self {
            Self::Leaf(entries) => {
                let place = entries.binary_search_by(|(other, _)| other.borrow().cmp(key));
                let added = edit(entries, place);
                Edited { added, right: right_half(entries).map(Self::Leaf) }
            }
            Self::Inner(children) => {
                let place = place_of(children, key);
                let child = &mut children[place];
                let Edited { added, right } = Arc::make_mut(&mut child.node).edit(key, edit);
                if child.node.len() == 0 {
                    children.remove(place);
                    return Edited { added, right: None };
                }
                if child.first != *child.node.first() {
                    child.first = child.node.first().clone();
                }
                child.weight = child.weight.wrapping_add(added);
                match right.map(|right| Child::new(Arc::new(right))) {
                    Some(right) => {
                        child.weight -= right.weight;
                        children.insert(place + 1, right);
                    }
                    None => join(children, place),
                }
                Edited { added, right: right_half(children).map(Self::Inner) }
            }
        }
    }
}

/// The result of an edit below a node.
struct Edited<K, V> {
    /// The change in the node's weight, as a wrapping difference.
    added: usize,
    /// The node's right half, if the node had to be split.
    right: Option<Node<K, V>>,
}

fn right_half<T>(items: &mut Vec<T>) -> Option<Vec<T>> {
    if items.len() <= ITEMS_MAX {
        return None;
    }
    let right = items.split_off(items.len() / 2);
    items.shrink_to_fit();
    Some(right)
}

/// Makes one of a child and the next, or the one before, if there is little in both.
fn join<K: Ord + Clone, V: Clone + Weigh>(children: &mut Vec<Child<K, V>>, place: usize) {
    let left = if place + 1 < children.len() { place } else { place.saturating_sub(1) };
    let Some(right) = children.get(left + 1) else { return };
    if children[left].node.len() + right.node.len() > JOINED_MAX {
        return;
    }
    let Child { weight, node, .. } = children.remove(left + 1);
    let right = Arc::unwrap_or_clone(node);
    let child = &mut children[left];
    match (Arc::make_mut(&mut child.node), right) {
        (Node::Leaf(left), Node::Leaf(mut right)) => left.append(&mut right),
        (Node::Inner(left), Node::Inner(mut right)) => left.append(&mut right),
        _ => unreachable!("all leaves are equally deep"),
    }
    child.weight += weight;
}

/// Entries in their order.
pub(crate) struct Entries<'a, K, V> {
    /// The unvisited children on each level above the leaf.
    above: Vec<std::slice::Iter<'a, Child<K, V>>>,
    leaf: std::slice::Iter<'a, (K, V)>,
}

impl<'a, K, V> Iterator for Entries<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some((key, value)) = self.leaf.next() {
                return Some((key, value));
            }
            let Some(child) = self.above.last_mut()?.next() else {
                self.above.pop();
                continue;
            };
            let mut node = &*child.node;
            while let Node::Inner(children) = node {
                let mut children = children.iter();
                node = &children.next()?.node;
                self.above.push(children);
            }
            if let Node::Leaf(entries) = node {
                self.leaf = entries.iter();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use base::Prng;

    use super::*;

    impl Weigh for u64 {
        fn weight(&self) -> usize {
            (*self % 3) as usize
        }
    }

    fn check(tree: &Tree<u64, u64>, model: &BTreeMap<u64, u64>, key: u64) {
        assert_eq!(tree.get(&key), model.get(&key));
        assert_eq!(tree.last_to(&key), model.range(..=key).next_back());
        assert!(tree.from(&key).eq(model.range(key..)));
        let below: usize = model.range(..key).map(|(_, value)| value.weight()).sum();
        assert_eq!(tree.weight_below(&key), below);
        assert_eq!(tree.weight(), model.values().map(Weigh::weight).sum::<usize>());
        assert_eq!(tree.is_empty(), model.is_empty());
    }

    #[test]
    fn seeded_changes_match_an_ordinary_map_and_leave_copies_unchanged() {
        for seed in 0..20 {
            let mut prng = Prng::new(seed);
            let mut tree = Tree::default();
            let mut model = BTreeMap::new();
            let mut copies = Vec::new();
            for round in 0..6_000 {
                // Grows, then shrinks to nothing.
                let key = prng.below(4_000);
                let grows = round < 3_000;
                if prng.one_in(if grows { 8 } else { 2 }) {
                    assert_eq!(tree.remove(&key), model.remove(&key));
                } else if grows {
                    tree.insert(key, round);
                    model.insert(key, round);
                } else if let Some((&key, _)) = model.range(key..).next() {
                    assert_eq!(tree.remove(&key), model.remove(&key));
                } else {
                    tree.update(&key, |value| *value += 1);
                    model.entry(key).and_modify(|value| *value += 1);
                }
                if round % 500 == 0 {
                    copies.push((tree.clone(), model.clone()));
                    check(&tree, &model, key);
                }
            }
            for (key, value) in model {
                assert_eq!(tree.remove(&key), Some(value));
            }
            check(&tree, &BTreeMap::new(), 0);
            for (tree, model) in &copies {
                check(tree, model, prng.below(4_000));
            }
        }
    }

    #[test]
    fn keys_that_come_in_their_order_fill_the_nodes() {
        let mut tree = Tree::default();
        (0..100_000).for_each(|key| tree.insert(key, key));
        let mut node = tree.root.as_deref().expect("there are keys");
        let mut depth = 1;
        while let Node::Inner(children) = node {
            (node, depth) = (&children[0].node, depth + 1);
        }
        assert!(depth <= 4, "{depth} levels");
        assert!(tree.from(&0).map(|(key, _)| *key).eq(0..100_000));
    }
}
