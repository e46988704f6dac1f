//! The state of a priority queue: a sorted multiset that is cheap to change, hash and compare.
//!
//! The search keeps the state before each step, and looks up the one after it in a hash table. With
//! a plain vector, each step would therefore cost as much as the queue is long. This is a
//! persistent *treap* instead: a search tree by value, and a heap by each value's hash. A change
//! copies only one path, and shares the rest with the earlier state. The contents alone decide the
//! shape, so equal multisets have equal trees, in whatever order they were built.

use std::cmp::Ordering;
use std::fmt::{self, Debug};
use std::hash::{BuildHasher as _, BuildHasherDefault, Hash, Hasher};
use std::sync::Arc;

use crate::hash::FoldHasher;

/// The values in a priority queue, with their duplicates. It is immutable.
#[derive(Clone, PartialEq, Eq)]
pub struct Multiset<V> {
    /// An `Arc` is equal to itself without a look at its content, so shared parts cost nothing.
    root: Option<Arc<Node<V>>>,
}

#[derive(PartialEq, Eq)]
struct Node<V> {
    /// The hash of the whole subtree. It comes first, so that most comparisons end here.
    digest: u64,
    /// The number of values in the subtree, with their duplicates.
    len: usize,
    entry: Entry<V>,
    smaller: Multiset<V>,
    larger: Multiset<V>,
}

#[derive(Clone, PartialEq, Eq)]
struct Entry<V> {
    value: V,
    /// How often the value occurs, at least 1.
    count: usize,
    /// The hash of the value. No entry below this one has a higher rank.
    rank: u64,
}

impl<V: Ord> Entry<V> {
    fn belongs_above(&self, other: &Entry<V>) -> bool {
        (self.rank, &self.value) > (other.rank, &other.value)
    }
}

impl<V> Multiset<V> {
    pub(super) const EMPTY: Self = Multiset { root: None };

    /// The number of values, with their duplicates.
    pub fn len(&self) -> usize {
        self.root.as_ref().map_or(0, |root| root.len)
    }

    /// Whether there is no value.
    pub fn is_empty(&self) -> bool {
        self.root.is_none()
    }

    /// The smallest value.
    pub fn first(&self) -> Option<&V> {
        let root = self.root.as_ref()?;
        root.smaller.first().or(Some(&root.entry.value))
    }

    /// The values in ascending order.
    pub(super) fn values(&self) -> impl ExactSizeIterator<Item = &V> {
        (0..self.len()).map(|position| self.value_at(position))
    }

    fn value_at(&self, position: usize) -> &V {
        let root = self.root.as_ref().expect("the position is less than the length");
        let Some(beyond_smaller) = position.checked_sub(root.smaller.len()) else {
            return root.smaller.value_at(position);
        };
        match beyond_smaller.checked_sub(root.entry.count) {
            Some(within_larger) => root.larger.value_at(within_larger),
            None => &root.entry.value,
        }
    }

    /// An estimate of the bytes that it does not share with the multiset from which it was made,
    /// which are those of one path.
    pub(super) fn own_bytes(&self) -> usize {
        let depth = 2 * (self.len() + 1).ilog2() as usize;
        depth * size_of::<Node<V>>()
    }

    fn digest(&self) -> u64 {
        self.root.as_ref().map_or(0, |root| root.digest)
    }

    fn join(smaller: Self, entry: Entry<V>, larger: Self) -> Self {
        let digest = hash_of(&(smaller.digest(), entry.rank, entry.count, larger.digest()));
        let len = smaller.len() + entry.count + larger.len();
        Multiset { root: Some(Arc::new(Node { digest, len, entry, smaller, larger })) }
    }
}

impl<V: Clone + Ord + Hash> Multiset<V> {
    /// The same values, and one more.
    pub(super) fn with(&self, value: &V) -> Self {
        self.with_entry(Entry { value: value.clone(), count: 1, rank: hash_of(value) })
    }

    fn with_entry(&self, new: Entry<V>) -> Self {
        let Some(root) = self.root.as_ref().filter(|root| !new.belongs_above(&root.entry)) else {
            let (smaller, larger) = self.split_at(&new.value);
            return Multiset::join(smaller, new, larger);
        };

        let Node { entry, smaller, larger, .. } = &**root;
        match new.value.cmp(&entry.value) {
            Ordering::Less => Self::join(smaller.with_entry(new), entry.clone(), larger.clone()),
            Ordering::Greater => Self::join(smaller.clone(), entry.clone(), larger.with_entry(new)),
            Ordering::Equal => {
                Self::join(smaller.clone(), Entry { count: entry.count + 1, ..new }, larger.clone())
            }
        }
    }

    /// The values below `value` and those above it. It must not be in the multiset itself.
    fn split_at(&self, value: &V) -> (Self, Self) {
        let Some(root) = &self.root else { return (Self::EMPTY, Self::EMPTY) };
        let Node { entry, smaller, larger, .. } = &**root;
        if *value < entry.value {
            let (below, above) = smaller.split_at(value);
            (below, Self::join(above, entry.clone(), larger.clone()))
        } else {
            let (below, above) = larger.split_at(value);
            (Self::join(smaller.clone(), entry.clone(), below), above)
        }
    }

    /// The same values without one copy of the smallest, if there is any.
    pub(super) fn without_first(&self) -> Self {
        let Some(root) = &self.root else { return Self::EMPTY };
        let Node { entry, smaller, larger, .. } = &**root;
        if !smaller.is_empty() {
            Self::join(smaller.without_first(), entry.clone(), larger.clone())
        } else if entry.count > 1 {
            let fewer = Entry { count: entry.count - 1, ..entry.clone() };
            Self::join(Self::EMPTY, fewer, larger.clone())
        } else {
            larger.clone()
        }
    }
}

impl<V> Hash for Multiset<V> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.digest().hash(hasher);
    }
}

impl<V: Debug> Debug for Multiset<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.values()).finish()
    }
}

/// Hashes twice, because one round leaves patterns in the hashes of consecutive numbers.
fn hash_of(value: &impl Hash) -> u64 {
    let hasher = BuildHasherDefault::<FoldHasher>::default();
    hasher.hash_one(hasher.hash_one(value))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn multiset_of(values: impl IntoIterator<Item = u64>) -> Multiset<u64> {
        values.into_iter().fold(Multiset::EMPTY, |multiset, value| multiset.with(&value))
    }

    fn depth(multiset: &Multiset<u64>) -> usize {
        multiset.root.as_ref().map_or(0, |root| 1 + depth(&root.smaller).max(depth(&root.larger)))
    }

    /// Two steps in three insert one of 40 values, and the third removes the smallest.
    #[test]
    fn it_agrees_with_a_sorted_vector_and_forgets_the_order_of_changes() {
        let mut multiset = Multiset::EMPTY;
        let mut sorted = Vec::new();
        for step in 0..600_u64 {
            let before = multiset.clone();
            if step % 3 == 2 {
                multiset = multiset.without_first();
                sorted.remove(0);
            } else {
                let value = hash_of(&step) % 40;
                multiset = multiset.with(&value);
                sorted.push(value);
                sorted.sort_unstable();
            }

            assert!(multiset.values().eq(&sorted), "{multiset:?} in step {step}");
            assert_eq!(multiset.first(), sorted.first());
            assert_ne!(multiset, before);

            let rebuilt = multiset_of(sorted.iter().rev().copied());
            assert_eq!(multiset, rebuilt);
            assert_eq!(hash_of(&multiset), hash_of(&rebuilt));
        }
    }

    /// A step copies one path, so this bounds its cost.
    #[test]
    fn regular_values_give_a_shallow_tree() {
        const VALUES: u64 = 1 << 13;
        for stride in [1, 1000, 1 << 32] {
            let depth = depth(&multiset_of((0..VALUES).map(|number| number * stride)));
            assert!(depth <= 3 * VALUES.ilog2() as usize, "{depth} with a stride of {stride}");
        }
    }
}
