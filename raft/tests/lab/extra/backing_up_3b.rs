//! Part 3B: a new leader must search a long way back for the last entry that a follower shares.

use tester::{fatal, lab_test};

use super::{status, three_servers};
use crate::harness::{ms, random_command};

/// A follower has a hundred conflicting entries. The new leader has as many entries in their place
/// when it is elected, so its `nextIndex` starts a hundred entries beyond the last match. At 40 ms
/// per round trip, it has no time to try them all (end of §5.3). Catches: `nextIndex` that falls by
/// one per rejection.
#[test]
fn a_new_leader_backs_up_quickly_3b() {
    const ENTRIES: usize = 100;
    lab_test!(|| {
        let f = three_servers("Test (3B): a new leader backs up", false);
        f.one(&random_command(), 3, true);
        let wrong = f.leader();
        f.cut(wrong);
        (0..ENTRIES).for_each(|_| _ = f.start(wrong, &random_command()));
        let right = f.leader();
        (0..ENTRIES).for_each(|_| _ = f.start(right, &random_command()));
        let last = f.one(&random_command(), 2, true);

        // Of the two that remain, only `next` has a log with which it can win.
        let next = 3 - wrong - right;
        f.cut(right);
        f.cluster.network().set_latency(ms(20)..=ms(20));
        f.join(wrong);
        let within =
            |seconds, done: &dyn Fn() -> bool| (0..seconds).any(|_| f.soon(done).is_some());
        let leads = || status(&f, next).is_leader();
        if within(5, &leads) && !within(3, &|| f.peers.last_applied(wrong) >= last) {
            fatal!(
                "S{wrong}, which the test gave {ENTRIES} wrong entries, has not applied the right \
                 ones 3 s after the election of S{next}; that is time for 75 round trips\n\
                 hint: does the leader back up by more than one entry per rejection (end of \
                 §5.3)?"
            );
        }
        f.join(right);
        f.one(&random_command(), 3, true);
        f.finish();
    });
}
