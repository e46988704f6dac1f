//! Divides the [`MemoryLimit`] of a sweep among its worker processes.
//!
//! Each worker starts with an equal share. A run that exceeds it has not failed, because a verdict
//! must not depend on the number of cores. It is made again with a larger share, beside fewer other
//! workers, and fails only if it exceeds the limit of a single run in a fresh process.

use std::collections::BTreeSet;

use runner::MemoryLimit;

/// The memory that the workers of each test get.
pub(super) struct MemoryShares {
    /// The shares of the running workers never add up to more.
    total_mb: u64,
    equal_share_mb: u64,
    one_run_mb: u64,
    /// From `equal_share_mb` to `one_run_mb`, by the index of the test.
    share_mb_by_test: Vec<u64>,
    /// The tests whose latest run has failed for memory. They keep the largest share, because
    /// their next run will probably exceed the smaller ones too.
    failing_tests: BTreeSet<usize>,
}

/// What becomes of a run whose worker has exceeded its share.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum Excess {
    Retry,
    Fail,
}

impl MemoryShares {
    pub(super) fn new(limit: MemoryLimit, jobs: usize, tests: usize) -> MemoryShares {
        let total_mb = limit.total_mb(jobs);
        // A share of 0 would mean no limit.
        let equal_share_mb = (total_mb / jobs.max(1) as u64).max(1);
        MemoryShares {
            total_mb,
            equal_share_mb,
            one_run_mb: limit.total_mb(1),
            share_mb_by_test: vec![equal_share_mb; tests],
            failing_tests: BTreeSet::new(),
        }
    }

    /// The share for a new worker of `test`, or `None` if it must wait for others to end.
    pub(super) fn available_share_mb(&self, test: usize, assigned_mb: u64) -> Option<u64> {
        let share_mb = self.share_mb_by_test[test];
        (share_mb <= self.total_mb - assigned_mb).then_some(share_mb)
    }

    /// Decides about a run of `test` that has exceeded `share_mb` as the first of its process.
    pub(super) fn on_excess(&mut self, test: usize, share_mb: u64) -> Excess {
        if share_mb >= self.one_run_mb {
            self.failing_tests.insert(test);
            return Excess::Fail;
        }

        // A share just below the limit is not worth an attempt of its own.
        let larger_mb = if share_mb > self.one_run_mb / 4 { self.one_run_mb } else { 2 * share_mb };
        self.share_mb_by_test[test] = self.share_mb_by_test[test].max(larger_mb);
        Excess::Retry
    }

    /// Records that a run of `test` has stayed within its share, so that one bad seed does not make
    /// all later ones run alone.
    pub(super) fn on_run_ended(&mut self, test: usize) {
        if self.failing_tests.remove(&test) {
            self.share_mb_by_test[test] = self.equal_share_mb;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_grows_to_the_limit_of_one_run_while_fewer_workers_fit() {
        let mut shares = MemoryShares::new(MemoryLimit::new(1024).unwrap(), 16, 2);
        for (share_mb, workers) in [(124, 16), (248, 8), (496, 4), (1024, 1)] {
            assert_eq!(shares.available_share_mb(0, (workers - 1) * share_mb), Some(share_mb));
            assert_eq!(shares.available_share_mb(0, workers * share_mb), None);
            assert_eq!(shares.available_share_mb(1, 0), Some(124), "another test keeps its share");

            let expected = if share_mb == 1024 { Excess::Fail } else { Excess::Retry };
            assert_eq!(shares.on_excess(0, share_mb), expected);
        }

        assert_eq!(shares.available_share_mb(0, 0), Some(1024));
        shares.on_run_ended(0);
        assert_eq!(shares.available_share_mb(0, 0), Some(124));
    }
}
