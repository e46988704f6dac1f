//! Beyond the course: state that a server has only in memory.

use tester::lab_test;

use crate::harness::{Fixture, ms, random_command};

/// The disk of a leader hangs, and one of the two other servers is cut off. An entry is then on one
/// disk of three. It is not committed, because the leader may still lose its copy (Ongaro's
/// dissertation §10.2.1). Catches: a leader that counts its own copy before it is saved.
#[test]
fn a_copy_in_memory_does_not_count() {
    lab_test!(|| {
        let f = Fixture::new("Test: a leader whose disk hangs", 3, true);
        let last = f.one(&random_command(), 3, true);
        let leader = f.leader();
        f.cut(leader + 1);
        let disk = f.disk(leader);
        disk.set_hanging(true);
        // If a Raft holds its lock while it saves, the call returns only when the write completes.
        let proposing = {
            let f = f.clone();
            tester::spawn(move || f.start(leader, &random_command()))
        };
        labrt::sleep(ms(250));
        let (copies, _) = f.peers.committed(last + 1);
        assert!(copies == 0, "committed before it is saved: it can be on one disk of three only");
        disk.set_hanging(false);
        proposing.join().expect("the proposal has ended");
        f.join(leader + 1);
        f.one(&random_command(), 3, true);
        f.finish();
    });
}

/// Many tasks propose to a leader while it learns that it is deposed. Its disk is slow, so they
/// queue up for its lock. It must accept no command once it has adopted the new term (§5.3).
/// Catches: a role that is checked before the lock is taken.
#[test]
fn a_deposed_leader_accepts_nothing_in_the_next_term() {
    lab_test!(|| {
        let f = Fixture::new("Test: proposals to a leader that is deposed", 3, true);
        f.attempts(4, |f| {
            let old = f.leader();
            let (led, _) = f.peers.state(old)?;
            let others = [(old + 1) % 3, (old + 2) % 3];
            f.elect(others[0], &others)?;
            let (next, _) = f.peers.state(others[0]).filter(|(_, leads)| *leads)?;
            f.disk(old).set_write_time(ms(3));
            f.split(&[&[0, 1, 2]]);
            let propose = |_| {
                let f = f.clone();
                let terms = (0..15).map_while(move |_| Some(f.start(old, &random_command())?.1));
                tester::spawn(move || terms.max())
            };
            for task in (0..5).map(propose).collect::<Vec<_>>() {
                let term = task.join().expect("it proposes").unwrap_or(led);
                assert!(
                    term != next,
                    "S{old} accepts a command in T{term}, which S{} leads\nhint: is the role of a \
                     leader checked under the same lock as the entry is appended?",
                    others[0]
                );
            }
            f.disk(old).set_write_time(ms(0));
            Some(())
        });
        f.finish();
    });
}
