//! Part 3D: a leader that has a snapshot learns of a later term.

use tester::lab_test;

use super::{replace_leader, status, three_servers};
use crate::harness::{Fixture, ms, random_command};
use crate::servers::SNAPSHOT_INTERVAL;

/// Commits entries on this many servers until each of them has taken a new snapshot.
fn fill_logs(f: &Fixture, servers: usize) {
    for _ in 0..2 * SNAPSHOT_INTERVAL {
        f.one(&random_command(), servers, true);
    }
    labrt::sleep(ms(200)); // for the services to take their snapshots
}

/// A deposed leader adopts its successor's term from a heartbeat, and has nothing else to save.
/// Catches: a `save` for a new term that passes no snapshot, and so deletes it.
#[test]
fn a_new_term_is_saved_with_the_snapshot_3d() {
    lab_test!(|| {
        let f = three_servers("Test (3D): a new term after a snapshot", true);
        f.attempts(2, |f| {
            fill_logs(f, 3);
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

/// A follower that needs a snapshot is in a later term, and only its replies reach the leader.
/// Catches: a leader that does not look at the term in the reply to an InstallSnapshot.
#[test]
fn a_reply_to_a_snapshot_deposes_the_leader_3d() {
    lab_test!(|| {
        let f = three_servers("Test (3D): a later term in the reply to a snapshot", true);
        f.attempts(2, |f| {
            let leader = f.leader();
            let (term, away) = (status(f, leader).term, (leader + 1) % 3);
            f.split(&[&[away], &[leader, (leader + 2) % 3]]);
            fill_logs(f, 2);
            // With pre-vote, an isolated server stays in its term.
            (0..3).find_map(|_| f.soon(|| status(f, away).term > term))?;
            let leads = || status(f, leader).is_leader() && status(f, leader).term == term;
            leads().then_some(())?;
            let requests = f.group().rpc_count(away);
            f.set_requests(leader, away, true);
            let has_stepped_down = (0..3).find_map(|_| f.soon(|| !leads())).is_some();
            assert!(
                has_stepped_down || f.group().rpc_count(away) == requests,
                "S{leader} still leads T{}, although S{away} has answered it from a later term \
                 for 3 s: a later term counts in any reply, including that to an InstallSnapshot \
                 (Figure 2, All Servers)",
                term.get()
            );
            Some(())
        });
        f.finish();
    });
}
