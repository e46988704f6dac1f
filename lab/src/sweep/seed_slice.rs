//! `PART=2/8`: the seeds of a sweep that one of several machines runs.

use std::range::Range;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// Slice `number` of `of`, counted from 1.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SeedSlice {
    pub number: u64,
    pub of: u64,
}

impl SeedSlice {
    /// The seeds of this slice, out of `count` seeds starting at `first`. The slices are adjacent
    /// and cover all seeds, and their sizes differ by at most one.
    pub fn seeds(self, first: u64, count: u64) -> Range<u64> {
        let bound = |part: u64| {
            let offset = u128::from(count) * u128::from(part) / u128::from(self.of);
            first + u64::try_from(offset).expect("not more than count")
        };
        Range { start: bound(self.number - 1), end: bound(self.number) }
    }
}

impl FromStr for SeedSlice {
    type Err = String;

    fn from_str(text: &str) -> Result<SeedSlice, String> {
        let parsed = text.split_once('/').and_then(|(number, of)| {
            Some(SeedSlice { number: number.trim().parse().ok()?, of: of.trim().parse().ok()? })
        });
        parsed
            .filter(|slice| (1..=slice.of).contains(&slice.number))
            .ok_or_else(|| "must be like 2/8, from 1/8 to 8/8".to_owned())
    }
}
