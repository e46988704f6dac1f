//! Part 3B: a new leader must search a long way back for the last entry that a follower shares.

use labrpc::LinkFaults;
use tester::{fatal, lab_test};

use super::{status, three_servers};
use crate::harness::{Fixture, ms, random_command};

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

/// A follower has conflicting entries of two terms, and the leader's log ends among those of the
/// first. At the pace of the previous test, the leader would get past them in 9 s, and it has 10.
/// Catches: a search for the start of the conflicting term that works only for the log's last term.
#[test]
fn a_leader_backs_up_within_an_older_term_3b() {
    lab_test!(|| {
        let f = three_servers("Test (3B): a conflict of two terms", false);
        f.attempts(1, conflict_in_two_terms);
        f.finish();
    });
}

/// `None` if a different server than planned leads.
fn conflict_in_two_terms(f: &Fixture) -> Option<()> {
    const ENTRIES: usize = 300;
    let propose = |at, n| (0..n).try_for_each(|_| f.start(at, &random_command()).map(drop));
    let within = |seconds, done: &dyn Fn() -> bool| (0..seconds).find_map(|_| f.soon(done));
    let wrong = f.leader();
    let (voter, term) = ((wrong + 1) % 3, status(f, wrong).term);
    f.split(&[&[wrong]]);
    propose(wrong, ENTRIES)?;
    within(2, &|| status(f, voter).term > term)?;
    // It is elected again over a slow link, which is cut before it can send any entries.
    f.set_link(wrong, voter, LinkFaults { latency: ms(20), ..LinkFaults::default() });
    within(5, &|| f.peers.state(wrong).is_some_and(|it| it.1 && it.0 > term.get()))?;
    f.split(&[&[wrong]]);
    propose(wrong, ENTRIES + 10)?;

    f.cut(wrong);
    let right = f.leader();
    propose(right, ENTRIES - 1)?;
    let last = f.one(&random_command(), 2, true);
    f.cut(right);
    f.split(&[&[0, 1, 2]]);
    f.cluster.network().set_latency(ms(20)..=ms(20));
    f.join(wrong);
    let next = 3 - wrong - right;
    if within(5, &|| status(f, next).is_leader()).is_some()
        && within(10, &|| f.peers.last_applied(wrong) >= last).is_none()
    {
        fatal!(
            "S{wrong}, which the test gave wrong entries of two terms, has not applied index \
             {last} 10 s after the election of S{next}; that is time for 250 round trips\n\
             hint: does the leader back up by more than one entry if the conflict is not in the \
             last term of the follower's log?"
        );
    }
    f.join(right);
    Some(())
}
