//! Part 3D: a leader that has a snapshot learns of a later term.

use tester::lab_test;

use super::{replace_leader, status, three_servers};
use crate::harness::{ms, random_command};
use crate::servers::SNAPSHOT_INTERVAL;

/// A deposed leader adopts its successor's term from a heartbeat, and has nothing else to save.
/// Catches: a `save` for a new term that passes no snapshot, and so deletes it.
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
            (f.disk(old).snapshot_size() > 0).then_some(())?;
            let new = replace_leader(f, old)?;
            let term = status(f, new).term;
            f.set_requests(new, old, true);
            f.soon(|| status(f, old).term >= term)?;
            assert!(
                f.disk(old).snapshot_size() > 0,
                "S{old} had a snapshot on its disk, and has none since it adopted T{}\n\
                 hint: does every `save` pass the current snapshot? `None` deletes it",
                term.get()
            );
            Some(())
        });
        f.finish();
    });
}
