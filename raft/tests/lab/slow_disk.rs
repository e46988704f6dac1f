//! Beyond the course: slow disks. While a write is in progress, a server has state that exists only
//! in memory, and other tasks may be waiting for its lock.
//!
//! A scenario returns `None` if it cannot set up its situation, which is not a failure. After each
//! attempt, `try_scenario` restores the links and checks that all servers can still commit. Server
//! numbers wrap around, so `leader + 1` is always another server.

use tester::lab_test;

use crate::harness::{Fixture, Proposal, ms, random_command};

/// The disk of a leader hangs, and one of the two other servers is cut off. An entry is then on one
/// disk of three. It is not committed, because the leader may still lose its copy (Ongaro's
/// dissertation §10.2.1).
///
/// Catches: a leader that counts its own copy before it is saved.
#[test]
fn a_copy_in_memory_does_not_count() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test: a leader whose disk hangs", 3);
        let last = fixture.commit_on_all();
        let leader = fixture.leader();
        fixture.disconnect(leader + 1);
        let disk = fixture.disk(leader);
        disk.set_hanging(true);

        // If a Raft holds its lock while it saves, the call returns only when the write completes.
        let proposing = {
            let fixture = fixture.clone();
            tester::spawn(move || fixture.propose(leader, &random_command()))
        };
        labrt::sleep(ms(250));
        if fixture.count_applied(last + 1) > 0 {
            tester::safety::violation!(
                "committed before it is saved: it can be on one disk of three only"
            );
        }

        // Once the write completes, the cluster must recover.
        disk.set_hanging(false);
        proposing.join().expect("the proposal has ended");
        fixture.reconnect(leader + 1);
        fixture.commit_on_all();
        fixture.finish();
    });
}

/// Many tasks propose to a leader while it learns that it is deposed. Its disk is slow, so they
/// queue up for its lock. It must accept no command once it has adopted the new term (§5.3).
///
/// Catches: a role that is checked before the lock is taken.
#[test]
fn a_deposed_leader_accepts_nothing_in_the_next_term() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test: proposals to a leader that is deposed", 3);
        fixture.try_scenario(4, propose_while_stepping_down);
        fixture.finish();
    });
}

/// Lets a deposed leader learn of its successor during many proposals. Returns `None` if another
/// server than planned is elected.
fn propose_while_stepping_down(fixture: &Fixture) -> Option<()> {
    const PROPOSERS: usize = 5;

    // The others elect a new leader, without the old one noticing.
    let old = fixture.leader();
    let old_term = fixture.term_if_up(old)?;
    let [successor, voter] = fixture.others(old);
    fixture.elect(successor, &[successor, voter])?;
    let new_term = fixture.led_term(successor)?;

    // The next heartbeat reaches the old leader while proposals are queued up for its lock.
    fixture.disk(old).set_write_time(ms(3));
    fixture.heal();
    let mut proposers = Vec::new();
    for _ in 0..PROPOSERS {
        let fixture = fixture.clone();
        proposers.push(tester::spawn(move || propose_until_rejected(&fixture, old)));
    }

    for proposer in proposers {
        let term = proposer.join().expect("a panic ends the run").unwrap_or(old_term);
        if term == new_term {
            tester::safety::violation!(
                "S{old} accepts a command in T{term}, which S{successor} leads\n\
                 hint: is the role of a leader checked under the same lock as the entry is \
                 appended?"
            );
        }
    }
    fixture.disk(old).set_write_time(ms(0));
    Some(())
}

/// Proposes commands at `server`, and returns the latest term in which it has accepted one.
fn propose_until_rejected(fixture: &Fixture, server: usize) -> Option<u64> {
    /// With five proposers and 3 ms for each write, this keeps the disk busy for two heartbeats.
    const MAX_PROPOSALS: usize = 15;

    let mut latest_term = None;
    for _ in 0..MAX_PROPOSALS {
        let Some(Proposal { term, .. }) = fixture.propose(server, &random_command()) else { break };
        latest_term = latest_term.max(Some(term));
    }
    latest_term
}
