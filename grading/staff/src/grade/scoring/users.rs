//! Chooses the user ids under which tests run when root grades.
//!
//! Each test process gets a user who owns no files and no other processes, which matters because
//! the process limit is counted per user. In a container, only the ids in its id maps exist.

use std::ops::Range;
use std::sync::atomic::{AtomicU32, Ordering};

/// Our ids begin far above those of real users.
const FIRST_ID: u32 = 0x6000_0000;
/// A grader's process id selects one of this many blocks of ids, which keeps graders apart.
const ID_BLOCKS: u32 = 1 << 16;
/// The size of a block, through which its grader cycles.
const IDS_PER_GRADER: u32 = 1 << 12;

/// A fresh id for one test process, to be used for both its user and its group.
pub fn new_user() -> u32 {
    static ISSUED: AtomicU32 = AtomicU32::new(0);
    let counter = ISSUED.fetch_add(1, Ordering::Relaxed) % IDS_PER_GRADER;
    let block = std::process::id() % ID_BLOCKS;
    let number = FIRST_ID + block * IDS_PER_GRADER + counter;

    let maps = ["/proc/self/uid_map", "/proc/self/gid_map"];
    let maps = maps.map(|path| std::fs::read_to_string(path).unwrap_or_default());
    existing_user(number, &maps.each_ref().map(String::as_str))
}

/// Maps `number` to a user id that exists in this container; outside a container, that is `number`
/// itself. Each line of `maps` has the first id inside, the first id outside, and a count.
fn existing_user(number: u32, maps: &[&str]) -> u32 {
    // The id serves as both user and group, so it must lie in the ranges of all maps.
    let mut first = 0;
    let mut end = u64::from(u32::MAX);
    for range in maps.iter().filter_map(|map| largest_id_range(map)) {
        first = first.max(range.start);
        end = end.min(range.end);
    }

    let is_too_high = u64::from(number) >= end;
    let has_common_ids = first < end;
    if !is_too_high || !has_common_ids {
        return number;
    }

    // Use the upper half of the range, because the lower half contains the system's users.
    let half = (end - first).div_ceil(2);
    let highest = end - 1;
    let offset = u64::from(number) % half;
    u32::try_from(highest - offset).unwrap_or(number)
}

/// The ids inside the container on the line of a map that has the most: `1..65537` for the line
/// `1 100000 65536`.
fn largest_id_range(map: &str) -> Option<Range<u64>> {
    let ranges = map.lines().filter_map(|line| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let [inside, _outside, count, ..] = words[..] else { return None };
        let start: u64 = inside.parse().ok()?;
        Some(start..start + count.parse::<u64>().ok()?)
    });
    ranges.max_by_key(|range| range.end - range.start)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outside_a_container_every_id_exists() {
        let host = "         0          0 4294967295\n";
        assert_eq!(existing_user(FIRST_ID + 1, &[host, host]), FIRST_ID + 1);
        assert_eq!(existing_user(FIRST_ID + 1, &["", ""]), FIRST_ID + 1);
    }

    #[test]
    fn in_a_container_ids_are_distinct_and_in_the_upper_half() {
        let podman = "0 1000 1\n1 100000 65536\n";
        let users =
            (0..IDS_PER_GRADER).map(|counter| existing_user(FIRST_ID + counter, &[podman, podman]));
        let users: std::collections::BTreeSet<u32> = users.collect();
        assert_eq!(users.len(), IDS_PER_GRADER as usize);
        assert!(users.iter().all(|user| (32_768..65_537).contains(user)), "{users:?}");
    }

    #[test]
    fn a_container_without_other_users_yields_root() {
        assert_eq!(existing_user(5, &["0 1000 1", "0 1000 1"]), 0);
    }
}
