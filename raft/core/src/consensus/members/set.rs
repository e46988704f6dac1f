//! Sets of servers, and majorities of the voters.
//!
//! Almost every step iterates over the members or counts a majority. A set is therefore a bit mask,
//! which can be copied without an allocation. Bit `n` stands for the server with id `n`, so `0b101`
//! is the set of S0 and S2.

use super::entry::{Member, MemberKind};
use crate::consensus::quorum::{majority, replicated_on_majority};
use crate::types::{Index, ServerId};

/// A set of servers with ids below [`MOST`](Servers::MOST).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Servers(u128);

impl Servers {
    /// The most servers that a set can hold, which is also the number of possible ids: 128.
    pub const MOST: u32 = u128::BITS;

    /// The first `count` servers, which have the ids 0 to `count - 1`.
    pub fn first(count: u32) -> Servers {
        if count >= Servers::MOST { Servers(u128::MAX) } else { Servers((1 << count) - 1) }
    }

    /// The number of servers.
    pub fn len(self) -> u32 {
        self.0.count_ones()
    }

    /// Whether there is no server.
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Whether there is exactly one server. Cheaper than [`len`](Servers::len).
    #[inline]
    pub fn is_single(self) -> bool {
        self.0.is_power_of_two()
    }

    /// Whether `id` is in the set.
    #[inline]
    pub fn contains(self, id: ServerId) -> bool {
        (self.0 & bit_of(id)) != 0
    }

    /// The servers in the order of their ids.
    #[inline]
    pub fn iter(self) -> impl Iterator<Item = ServerId> {
        Ids { word: self.0 as u64, first_id: 0, next_word: (self.0 >> u64::BITS) as u64 }
    }

    /// The servers that are in only one of the two sets.
    pub(super) fn differing(self, other: Servers) -> Servers {
        Servers(self.0 ^ other.0)
    }

    /// This set without `id`.
    #[must_use]
    pub fn without(self, id: ServerId) -> Servers {
        Servers(self.0 & !bit_of(id))
    }
}

impl FromIterator<ServerId> for Servers {
    /// Ignores ids of [`MOST`](Servers::MOST) and above.
    fn from_iter<I: IntoIterator<Item = ServerId>>(ids: I) -> Servers {
        Servers(ids.into_iter().fold(0, |mask, id| mask | bit_of(id)))
    }
}

/// The mask with only the bit of `id`, or 0 if the id is out of range.
#[inline]
fn bit_of(id: ServerId) -> u128 {
    1u128.checked_shl(id.get() as u32).unwrap_or(0)
}

/// Iterates over the ids in a mask. It takes one 64-bit half at a time, because that is the
/// processor's word size.
struct Ids {
    /// The bits of the current half that have not been visited.
    word: u64,
    /// The id for which the lowest bit of `word` stands.
    first_id: u32,
    /// The upper half, until it becomes the current one.
    next_word: u64,
}

impl Iterator for Ids {
    type Item = ServerId;

    #[inline]
    fn next(&mut self) -> Option<ServerId> {
        if self.word == 0 {
            if self.next_word == 0 {
                return None;
            }
            self.word = std::mem::take(&mut self.next_word);
            self.first_id = u64::BITS;
        }

        let id = ServerId::new(self.first_id + self.word.trailing_zeros());
        self.word &= self.word - 1; // clears the lowest set bit
        Some(id)
    }
}

/// The members of a group. No server is in both sets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Members {
    /// The servers that vote and count towards majorities.
    pub voters: Servers,
    /// The servers that only receive entries.
    pub learners: Servers,
}

impl Members {
    /// A group of the servers 0 to `count - 1`, which all vote.
    pub fn first(count: u32) -> Members {
        Members { voters: Servers::first(count), learners: Servers::default() }
    }

    /// Voters and learners.
    pub fn all(self) -> Servers {
        Servers(self.voters.0 | self.learners.0)
    }

    /// Whether the servers that agree are a majority of the voters.
    #[inline]
    pub fn are_majority(self, agrees: impl Fn(ServerId) -> bool) -> bool {
        // Count both in one pass, because a separate bit count would take as long as the pass.
        let mut voters = 0;
        let mut agreeing = 0;
        for id in self.voters.iter() {
            voters += 1;
            if agrees(id) {
                agreeing += 1;
            }
        }
        agreeing >= majority(voters)
    }

    /// The highest index that a majority of the voters has, if `matched` returns that of each.
    pub(in crate::consensus) fn replicated(self, matched: impl Fn(ServerId) -> Index) -> Index {
        replicated_on_majority(self.voters.iter().map(matched))
    }

    /// The voters and learners in a list.
    pub fn of(list: &[Member]) -> Members {
        let ids_of = |kind| {
            list.iter().filter(|member| member.kind == kind).map(|member| member.id).collect()
        };
        Members { voters: ids_of(MemberKind::Voter), learners: ids_of(MemberKind::Learner) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sets_have_up_to_128_ids() {
        for count in [0, 1, 3, 99, 127, 128] {
            let set = Servers::first(count);
            assert_eq!(set.len(), count);
            assert_eq!(set.iter().count(), count as usize);
            assert_eq!(set.iter().collect::<Servers>(), set);
        }
    }

    #[test]
    fn an_id_out_of_range_is_in_no_set() {
        let out_of_range = ServerId::new(Servers::MOST);
        assert!(!Servers::first(Servers::MOST).contains(out_of_range));
        assert!(Servers::from_iter([out_of_range]).is_empty());
    }
}
