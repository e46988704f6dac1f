//! Majorities: how many votes elect a leader (§5.2), and how far the log is stored on enough
//! servers to be committed (§5.3).

use crate::types::Index;

/// The number of servers in a majority. Any two majorities overlap in at least one server, which is
/// the basis of every safety argument in the paper.
pub(super) fn majority(servers: u32) -> usize {
    servers as usize / 2 + 1
}

/// The highest index that a majority of the servers has. `matched` contains the last known index of
/// each server, including the leader.
pub(super) fn replicated_on_majority(matched: impl Iterator<Item = Index>) -> Index {
    let mut matched: Vec<Index> = matched.collect();
    matched.sort_unstable_by(|a, b| b.cmp(a)); // the highest first
    matched[majority(matched.len() as u32) - 1]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn on_majority(matched: &[u64]) -> u64 {
        replicated_on_majority(matched.iter().map(|&n| Index::new(n))).get()
    }

    /// The middle value of an odd group, the lower middle of an even one.
    #[test]
    fn the_majority_index_is_the_median() {
        assert_eq!(on_majority(&[7]), 7);
        assert_eq!(on_majority(&[7, 3]), 3);
        assert_eq!(on_majority(&[7, 0, 5]), 5);
        assert_eq!(on_majority(&[9, 2, 8, 1]), 2);
        assert_eq!(on_majority(&[9, 2, 8, 1, 5]), 5);
        assert_eq!(on_majority(&[4, 4, 4, 0, 0]), 4);
    }

    #[test]
    fn two_majorities_share_a_server() {
        for servers in 1..=9 {
            assert!(2 * majority(servers) > servers as usize);
        }
    }
}
