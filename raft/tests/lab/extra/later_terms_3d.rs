//! Part 3D: servers that have a snapshot enter a later term.

use tester::lab_test;

use super::{replace_leader, status, three_servers};
use crate::harness::{ms, random_command};
use crate::servers::SNAPSHOT_INTERVAL;

/// A leader is replaced. One server runs for election, one votes, and the deposed leader adopts the
/// new term from a heartbeat. None of them has anything else to save. Catches: a `save` for a new
/// term, for a candidacy or for a vote that passes no snapshot, and so deletes it.
#[test]
fn a_new_term_is_saved_with_the_snapshot_3d() {
    lab_test!(|| {
        let f = three_servers("Test (3D): a new term after a snapshot", true);
        f.attempts(2, |f| {
            for _ in 0..2 * SNAPSHOT_INTERVAL {
                f.one(&random_command(), 3, true);
            }
            labrt::sleep(ms(200)); // for the services to take their snapshots
            let old = f.leader();
            let has_snapshot = |i: usize| f.disk(i).snapshot_size() > 0;
            let had_snapshot = [0, 1, 2].map(has_snapshot);
            had_snapshot[old].then_some(())?;
            let new = replace_leader(f, old)?;
            let term = status(f, new).term;
            f.set_requests(new, old, true);
            f.soon(|| status(f, old).term >= term)?;
            for i in [old, new, 3 - old - new] {
                assert!(
                    has_snapshot(i) || !had_snapshot[i],
                    "S{i} had a snapshot on its disk, and has none after the election of T{}\n\
                     hint: does every `save` pass the current snapshot? `None` deletes it",
                    term.get()
                );
            }
            Some(())
        });
        f.finish();
    });
}
