//! Combines two successive disk writes into one, so that they need only one sync (group commit).
//!
//! A [`Write`] truncates the log to `keep_records`, removes `drop_front` records from its front,
//! and then appends. After the first write, the log has some *old* records followed by the appended
//! ones, and the second write may remove records of either kind:
//!
//! ```text
//!            keep   drop   append   the log, at first a b c
//!   first    3      1      X Y      b c X Y
//!   second   3      1      Z        c X Z
//!   merged   3      2      X Z      c X Z
//! ```

use labrt::Write;

/// Changes `first` so that it also has the effect of `second`. Neither may contain a snapshot, and
/// a write that changes records must state how many it keeps.
pub(super) fn merge(first: &mut Write, second: Write) {
    debug_assert!(first.snapshot.is_none() && second.snapshot.is_none());
    if second.header.is_some() {
        first.header = second.header;
    }

    // If only one of the writes changes the log, its change is the whole change.
    let Some(second_keep) = second.keep_records else { return };
    let Some(first_keep) = first.keep_records else {
        first.keep_records = Some(second_keep);
        first.drop_front = second.drop_front;
        first.append = second.append;
        return;
    };

    // The second truncation removes appended records before it reaches the old ones.
    let mut old_records = first_keep - first.drop_front;
    if second_keep < old_records {
        first.keep_records = Some(first.drop_front + second_keep);
        first.append.clear();
        old_records = second_keep;
    } else {
        first.append.truncate(second_keep - old_records);
    }

    // Dropping from the front removes old records before it reaches the appended ones.
    let dropped_old_records = second.drop_front.min(old_records);
    first.drop_front += dropped_old_records;
    first.append.drain(..second.drop_front - dropped_old_records);

    first.append.extend(second.append);
}

#[cfg(test)]
mod tests {
    use labrt::{Persister, Record};

    use super::*;

    /// `count` records that differ from each other, and from all records with another `tag`.
    fn records(tag: &str, count: u8) -> Vec<Record> {
        (0..count).map(|number| Record::from(format!("{tag} {number}").into_bytes())).collect()
    }

    /// Every write to the log on `disk` that appends at most two records.
    fn possible_writes(disk: &Persister, tag: &str) -> Vec<Write> {
        let mut writes = vec![Write::default()];
        for keep in 0..=disk.records().len() {
            for drop_front in 0..=keep {
                writes.extend((0..=2).map(|count| Write {
                    keep_records: Some(keep),
                    drop_front,
                    append: records(tag, count),
                    ..Write::default()
                }));
            }
        }
        writes
    }

    /// A copy of `disk` to which `write` has been applied.
    fn disk_after(disk: &Persister, write: &Write) -> Persister {
        let copy = disk.copy();
        copy.write(write.clone()).unwrap();
        copy
    }

    fn assert_merge_is_equivalent(disk: &Persister, first: &Write, second: &Write) {
        let mut merged = first.clone();
        merge(&mut merged, second.clone());

        let together = disk_after(disk, &merged);
        let apart = disk_after(&disk_after(disk, first), second);
        assert_eq!(together.header(), apart.header(), "{first:?}, then {second:?}");
        assert_eq!(together.records(), apart.records(), "{first:?}, then {second:?}");
    }

    /// Compares the effect of two successive writes with the effect of their merge, in all small
    /// cases.
    #[test]
    fn a_merged_write_leaves_what_the_two_would() {
        let mut cases = 0;
        for old_records in 0..4 {
            let disk = Persister::new();
            let append = records("old", old_records);
            disk.write(Write { keep_records: Some(0), append, ..Write::default() }).unwrap();

            for first in possible_writes(&disk, "first") {
                for mut second in possible_writes(&disk_after(&disk, &first), "second") {
                    second.header = Some(b"header".to_vec());
                    assert_merge_is_equivalent(&disk, &first, &second);
                    cases += 1;
                }
            }
        }
        assert!(cases > 1000, "{cases}");
    }
}
