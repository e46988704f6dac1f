//! A bit set of fixed size, for the search's sets of open operations.
//!
//! Between its call and its return, an operation has a small, reusable number, its *slot*. The
//! search copies and compares sets of slots in its innermost loop, so they are plain arrays.
//!
//! Their size limits the number of *open* operations, not the length of the history. The search
//! starts with one word, and restarts with more only if more than 64 operations overlap.

const WORD_BITS: usize = u64::BITS as usize;

/// The `N` for which [`Bits`] has room for this many slots.
pub(crate) const fn words_for(slots: usize) -> usize {
    slots.div_ceil(WORD_BITS)
}

/// A set of numbers below `64 * N`. The lowest bit of the first word stands for 0.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Bits<const N: usize> {
    words: [u64; N],
}

impl<const N: usize> Default for Bits<N> {
    fn default() -> Self {
        Bits::EMPTY
    }
}

impl<const N: usize> Bits<N> {
    pub(crate) const EMPTY: Self = Bits { words: [0; N] };

    #[inline]
    pub(crate) fn contains(&self, slot: usize) -> bool {
        self.words[slot / WORD_BITS] & (1 << (slot % WORD_BITS)) != 0
    }

    #[inline]
    pub(crate) fn insert(&mut self, slot: usize) {
        self.words[slot / WORD_BITS] |= 1 << (slot % WORD_BITS);
    }

    #[inline]
    pub(crate) fn remove(&mut self, slot: usize) {
        self.words[slot / WORD_BITS] &= !(1 << (slot % WORD_BITS));
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.words.iter().all(|word| *word == 0)
    }

    pub(crate) fn len(&self) -> u32 {
        self.words.iter().map(|word| word.count_ones()).sum()
    }

    /// Combines two sets word by word.
    #[inline]
    fn combine(mut self, other: &Self, operator: impl Fn(u64, u64) -> u64) -> Self {
        for (word, other_word) in self.words.iter_mut().zip(&other.words) {
            *word = operator(*word, *other_word);
        }
        self
    }

    /// The intersection: the slots that are in both sets.
    #[inline]
    pub(crate) fn and(self, other: &Self) -> Self {
        self.combine(other, |a, b| a & b)
    }

    /// The union: the slots that are in either set.
    #[inline]
    pub(crate) fn or(self, other: &Self) -> Self {
        self.combine(other, |a, b| a | b)
    }

    /// The difference: the slots that are not in `other`.
    #[inline]
    pub(crate) fn without(self, other: &Self) -> Self {
        self.combine(other, |a, b| a & !b)
    }

    #[inline]
    pub(crate) fn intersects(&self, other: &Self) -> bool {
        self.words.iter().zip(&other.words).any(|(a, b)| a & b != 0)
    }

    #[inline]
    pub(crate) fn is_subset(&self, other: &Self) -> bool {
        self.words.iter().zip(&other.words).all(|(a, b)| a & !b == 0)
    }

    /// The smallest number that is not in the set, or `None` if the set is full.
    #[inline]
    pub(crate) fn first_free(&self) -> Option<usize> {
        let word = self.words.iter().position(|word| *word != u64::MAX)?;
        Some(word * WORD_BITS + self.words[word].trailing_ones() as usize)
    }

    /// The numbers in the set, smallest first.
    #[inline]
    pub(crate) fn iter(self) -> impl Iterator<Item = usize> {
        let mut words = self.words;
        let mut index = 0;
        std::iter::from_fn(move || {
            while index < N {
                let word = words[index];
                if word != 0 {
                    words[index] = word & (word - 1); // Clears the lowest set bit.
                    return Some(index * WORD_BITS + word.trailing_zeros() as usize);
                }
                index += 1;
            }
            None
        })
    }
}
