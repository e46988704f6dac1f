//! Sets of servers, and majorities of the voters.

use super::entry::{Member, MemberKind};
use crate::consensus::quorum::{majority, replicated_on_majority};
use crate::types::{Index, ServerId};

/// A set of servers with ids below [`MOST`](Servers::MOST).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Servers(u128);

impl Servers {
    /// The number of possible server ids: 128.
    pub const MOST: u32 = u128::BITS;

    /// The servers 0 to `count - 1`.
    pub fn first(count: u32) -> Servers {
        Servers(u128::MAX.checked_shr(Servers::MOST.saturating_sub(count)).unwrap_or(0))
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
        self.0 != 0 && self.0 & (self.0 - 1) == 0
    }

    /// Whether `id` is in the set.
    #[inline]
    pub fn contains(self, id: ServerId) -> bool {
        id.get() < Servers::MOST as usize && self.0 >> id.get() & 1 == 1
    }

    /// The servers in the order of their ids.
    #[inline]
    pub fn iter(self) -> impl Iterator<Item = ServerId> {
        // Work on two 64-bit halves, which is the processor's word size.
        let (mut rest, mut upper, mut first) = (self.0 as u64, (self.0 >> 64) as u64, 0);
        std::iter::from_fn(move || {
            if rest == 0 {
                (rest, upper, first) = (upper, 0, 64);
            }
            let id = (rest != 0).then(|| ServerId::new(first + rest.trailing_zeros()));
            rest &= rest.wrapping_sub(1);
            id
        })
    }

    /// The servers that are in only one of the two sets.
    pub(super) fn differing(self, other: Servers) -> Servers {
        Servers(self.0 ^ other.0)
    }

    /// This set without `id`.
    #[must_use]
    pub fn without(self, id: ServerId) -> Servers {
        Servers(self.0 & !Servers::from_iter([id]).0)
    }
}

impl FromIterator<ServerId> for Servers {
    /// Ignores ids of [`MOST`](Servers::MOST) and above.
    fn from_iter<I: IntoIterator<Item = ServerId>>(ids: I) -> Servers {
        let bit = |id: ServerId| 1u128.checked_shl(id.get() as u32).unwrap_or(0);
        Servers(ids.into_iter().fold(0, |set, id| set | bit(id)))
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
        let count = |(all, agree), id| (all + 1, agree + usize::from(agrees(id)));
        let (all, agree) = self.voters.iter().fold((0, 0), count);
        agree >= majority(all)
    }

    /// The highest index that a majority of the voters has.
    pub(in crate::consensus) fn replicated(self, matched: impl Fn(ServerId) -> Index) -> Index {
        replicated_on_majority(self.voters.iter().map(matched))
    }

    /// The voters and learners in a list.
    pub fn of(list: &[Member]) -> Members {
        let of = |kind| list.iter().filter(move |it| it.kind == kind).map(|it| it.id).collect();
        Members { voters: of(MemberKind::Voter), learners: of(MemberKind::Learner) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sets_have_up_to_128_ids() {
        for count in [0, 1, 3, 99, 127, 128] {
            let set = Servers::first(count);
            assert_eq!((set.len(), set.iter().count()), (count, count as usize));
            assert_eq!(set.iter().collect::<Servers>(), set);
        }
        assert!(!Servers::first(128).contains(ServerId::new(128)));
        assert!(Servers::from_iter([ServerId::new(128)]).is_empty());
    }
}
