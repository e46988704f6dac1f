//! Tracks which majorities can serve, and since when.

use labrt::Instant;

/// A larger group has too many majorities, so its availability is not checked.
const MAX_SERVERS: usize = 9;

/// All minimal majorities of a group. Each is tracked separately: a majority that has just become
/// healthy may need an election, even if another one was healthy until now.
#[derive(Debug)]
pub(super) struct Majorities {
    all: Vec<Majority>,
}

#[derive(Debug)]
struct Majority {
    servers: Vec<usize>,
    /// The time since which it has been able to serve, or `None` while it cannot.
    serving_since: Option<Instant>,
}

impl Majorities {
    /// The majorities of a healthy group of this size.
    pub(super) fn new(servers: usize, now: Instant) -> Majorities {
        if servers > MAX_SERVERS {
            return Majorities { all: Vec::new() };
        }

        // Go through all subsets of the group. Bit `i` stands for server `i`.
        let mut all = Vec::new();
        for subset in 0..(1_u32 << servers) {
            if subset.count_ones() as usize == servers / 2 + 1 {
                let members = (0..servers).filter(|i| subset & (1 << i) != 0).collect();
                all.push(Majority { servers: members, serving_since: Some(now) });
            }
        }
        Majorities { all }
    }

    /// Updates all majorities. `can_serve` returns whether a majority can serve from now on.
    pub(super) fn update(&mut self, now: Instant, can_serve: impl Fn(&[usize]) -> bool) {
        for majority in &mut self.all {
            if can_serve(&majority.servers) {
                majority.serving_since.get_or_insert(now);
            } else {
                majority.serving_since = None;
            }
        }
    }

    /// The majority that has been able to serve for the longest time, and since when.
    pub(super) fn serving(&self) -> Option<(Instant, &[usize])> {
        self.all
            .iter()
            .filter_map(|majority| Some((majority.serving_since?, majority.servers.as_slice())))
            .min_by_key(|(since, _)| *since)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(seconds: u64) -> Instant {
        Instant::from_nanos(seconds * 1_000_000_000)
    }

    /// First server 0 fails, then it returns and server 1 fails. Some majority is healthy at every
    /// moment, but only servers 2, 3 and 4 are healthy throughout.
    #[test]
    fn the_majority_that_stays_counts() {
        let mut majorities = Majorities::new(5, at(0));
        assert_eq!(majorities.all.len(), 10);

        majorities.update(at(1), |servers| !servers.contains(&0));
        majorities.update(at(2), |servers| !servers.contains(&1));
        assert_eq!(majorities.serving(), Some((at(0), &[2, 3, 4][..])));

        // Without server 2, the oldest majority is one that server 0 completed by its return.
        majorities.update(at(3), |servers| !servers.contains(&2));
        assert_eq!(majorities.serving().map(|(since, _)| since), Some(at(2)));

        majorities.update(at(4), |_| false);
        assert_eq!(majorities.serving(), None);
    }
}
