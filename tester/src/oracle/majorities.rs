//! Tracks which majorities can serve, and since when.

use labrt::Instant;

/// A larger group has too many majorities, so its availability is not checked.
const MOST_SERVERS: usize = 9;

/// All minimal majorities of a group. Each is tracked separately: a majority that has just become
/// healthy may need an election, even if another one was healthy until now.
#[derive(Debug)]
pub(super) struct Majorities {
    /// The servers of each majority, and the time since which it has been able to serve.
    sets: Vec<(Vec<usize>, Option<Instant>)>,
}

impl Majorities {
    pub(super) fn new(servers: usize, now: Instant) -> Majorities {
        let size = servers / 2 + 1;
        let masks = if servers <= MOST_SERVERS { 0..1_u32 << servers } else { 0..0 };
        let sets = masks.filter(|mask| mask.count_ones() as usize == size);
        let members = |mask: u32| (0..servers).filter(|i| mask & (1 << i) != 0).collect();
        Majorities { sets: sets.map(|mask| (members(mask), Some(now))).collect() }
    }

    /// Updates all majorities. `can_serve` returns whether a majority can serve from now on.
    pub(super) fn update(&mut self, now: Instant, can_serve: impl Fn(&[usize]) -> bool) {
        for (servers, since) in &mut self.sets {
            *since = can_serve(servers).then(|| since.unwrap_or(now));
        }
    }

    /// The majority that has been able to serve for the longest time.
    pub(super) fn serving(&self) -> Option<(Instant, &[usize])> {
        let serving =
            self.sets.iter().filter_map(|(servers, since)| Some(((*since)?, &servers[..])));
        serving.min_by_key(|(since, _)| *since)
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
        assert_eq!(majorities.sets.len(), 10);
        majorities.update(at(1), |servers| !servers.contains(&0));
        majorities.update(at(2), |servers| !servers.contains(&1));
        assert_eq!(majorities.serving(), Some((at(0), &[2, 3, 4][..])));
        majorities.update(at(3), |servers| !servers.contains(&2));
        assert_eq!(majorities.serving().map(|(since, _)| since), Some(at(2)));
        majorities.update(at(4), |_| false);
        assert_eq!(majorities.serving(), None);
    }
}
