//! The memory that the requests and answers of all connections may use together.
//!
//! Each request, or each connection, has a [`Share`] of one [`Budget`]. It enlarges the share
//! before it allocates. Three quarters of the budget are for large shares and one quarter is for
//! small ones, so clients that do not read their large answers cannot stop small requests.
//!
//! A share may grow as long as the *other* shares of its class, large or small, are within that
//! class's part of the budget. So the share that grew last can always grow again, requests never
//! deadlock waiting for each other, and each part is exceeded by at most one share.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

/// The largest share that counts as small, in bytes.
const SMALL_BYTES: usize = 256 << 10;

/// A number of bytes for requests and answers. Clones are handles to the same budget.
#[derive(Clone, Debug)]
pub struct Budget {
    parts: Arc<Parts>,
}

#[derive(Debug)]
struct Parts {
    small: Part,
    large: Part,
}

/// The part of a budget for small shares, or for large ones.
#[derive(Debug)]
struct Part {
    limit: usize,
    /// The sum of the shares in this part, in bytes.
    used: AtomicUsize,
}

impl Budget {
    /// A budget of this many bytes.
    pub fn new(bytes: usize) -> Budget {
        let part = |limit| Part { limit, used: AtomicUsize::new(0) };
        Budget { parts: Arc::new(Parts { small: part(bytes / 4), large: part(bytes - bytes / 4) }) }
    }

    /// A new share of 0 bytes.
    pub fn share(&self) -> Share {
        Share { charge: Arc::new(Charge { budget: self.clone(), bytes: AtomicUsize::new(0) }) }
    }

    /// The part to which a share of this size is charged.
    fn part_for(&self, bytes: usize) -> &Part {
        if bytes > SMALL_BYTES { &self.parts.large } else { &self.parts.small }
    }
}

/// Bytes of a [`Budget`]. Clones are handles to the same share, which is returned when the last one
/// is dropped. Only one handle at a time may change the size.
#[derive(Clone, Debug)]
pub struct Share {
    charge: Arc<Charge>,
}

/// What all handles of a share have in common.
#[derive(Debug)]
struct Charge {
    budget: Budget,
    bytes: AtomicUsize,
}

impl Share {
    /// The current size, in bytes.
    pub fn bytes(&self) -> usize {
        self.charge.bytes.load(Relaxed)
    }

    /// Enlarges the share to at least `bytes`. Returns `false`, and changes nothing, if the budget
    /// is exhausted.
    #[must_use]
    pub fn grow_to(&self, bytes: usize) -> bool {
        let before = self.bytes();
        if bytes <= before {
            return true;
        }

        // The share may move from the small part to the large one, where it has nothing yet.
        let old_part = self.charge.budget.part_for(before);
        let part = self.charge.budget.part_for(bytes);
        let own_bytes = if std::ptr::eq(old_part, part) { before } else { 0 };

        let add_if_others_fit =
            |used: usize| (used.saturating_sub(own_bytes) <= part.limit).then_some(used + bytes);
        let fits = part.used.try_update(Relaxed, Relaxed, add_if_others_fit).is_ok();
        if fits {
            self.charge.replace(bytes);
        }
        fits
    }

    /// Sets the size unconditionally, even beyond the budget. Use it for memory that is already
    /// allocated.
    pub fn set(&self, bytes: usize) {
        if bytes != self.bytes() {
            self.charge.budget.part_for(bytes).used.fetch_add(bytes, Relaxed);
            self.charge.replace(bytes);
        }
    }
}

impl Charge {
    /// Records the new size, and returns the previous one to the budget. The caller has already
    /// charged the new size to it.
    fn replace(&self, bytes: usize) {
        let before = self.bytes.swap(bytes, Relaxed);
        self.budget.part_for(before).used.fetch_sub(before, Relaxed);
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.replace(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_share_may_exceed_the_budget() {
        let budget = Budget::new(4 << 20);
        let [first, last, late, small] = [(); 4].map(|()| budget.share());

        // The part for large shares has 3 MiB, and `last` takes it beyond that.
        assert!(first.grow_to(2 << 20) && last.grow_to(10 << 20));
        assert!(!late.grow_to(1 << 20) && !first.grow_to(3 << 20));
        assert_eq!((late.bytes(), first.bytes()), (0, 2 << 20));
        assert!(last.grow_to(20 << 20), "the share that grew last can always grow");
        assert!(small.grow_to(SMALL_BYTES), "small shares have their own part");

        let clone = last.clone();
        drop(last);
        assert!(!late.grow_to(1 << 20), "a clone still holds the share");
        clone.set(1000);
        assert!(late.grow_to(1 << 20));

        drop((first, clone, late, small));
        assert_eq!(budget.parts.small.used.load(Relaxed), 0);
        assert_eq!(budget.parts.large.used.load(Relaxed), 0);
    }

    #[test]
    fn small_shares_are_limited_too() {
        // Ten shares fill the small part of 1,000 bytes, and one more may exceed it.
        let budget = Budget::new(4000);
        let shares: Vec<Share> = (0..20).map(|_| budget.share()).collect();
        assert_eq!(shares.iter().filter(|share| share.grow_to(100)).count(), 11);
    }
}
