//! A server is killed, but requests and calls still reach it.
//!
//! In the fixture (`harness.rs`), `start` proposes a command at one server without waiting, `split`
//! partitions the network, `down` shuts a server down, and `soon` waits up to a second for a
//! condition.

use tester::lab_test;

use super::{status, three_servers, three_servers_with_snapshots};
use crate::harness::{ms, random_command};
use crate::killed_3b::{Victim, use_a_killed_server};

/// A leader adopts a later term from a candidate that it cannot vote for, and is killed with its
/// vote unused. A second candidate of that term then asks for it. Afterwards the two others elect a
/// leader, whose requests the killed server rejects.
///
/// Catches: a killed server that ignores later terms but votes in its own, and a `nextIndex` that
/// falls to 0 after such a rejection.
#[test]
fn a_killed_server_casts_no_unused_vote_3b() {
    lab_test!(|| {
        let fixture = three_servers("Test (3B): a killed server is asked for its vote");
        fixture.commit_on_all();
        let killed = fixture.leader();
        let [behind, candidate] = fixture.others(killed);

        // One follower misses an entry, and then deposes the leader without getting its vote.
        fixture.split(&[&[behind], &[killed, candidate]]);
        fixture.block_requests(candidate, killed);
        if let Some((index, term)) = fixture.start(killed, &random_command()) {
            let _ = fixture.soon(|| fixture.peers.last_applied(killed) >= index);
            fixture.allow_requests(behind, killed);
            let _ = fixture.soon(|| status(&fixture, killed).term.get() > term);
        }

        fixture.peers.raft(killed).expect("the server is running").kill();
        labrt::sleep(ms(100)); // for a save that was in progress
        let disk_state = || (fixture.disk(killed).raft_state_size(), fixture.disk(killed).header());
        let before = disk_state();
        let old_term = status(&fixture, candidate).term;

        // The other follower has the whole log, so a live server would vote for it.
        fixture.split(&[&[behind], &[killed, candidate]]);
        let is_elected = || fixture.leads_after(candidate, old_term.get());
        assert!(
            fixture.within_secs(2, is_elected).is_none(),
            "S{candidate} is elected, although it can reach only S{killed}, which is killed\n\
             hint: does a killed server grant a vote in its current term?"
        );
        assert!(disk_state() == before, "S{killed} writes to its disk after it was killed");

        // The two live servers must make progress, although the killed one rejects every request.
        fixture.heal();
        fixture.commit_on_majority();
        fixture.finish();
    });
}

/// A killed leader, and then a killed follower, gets a proposal, a snapshot from its service, and
/// entries and a snapshot from a leader.
///
/// Catches: a method or a handler that saves after `kill`.
#[test]
fn a_killed_server_saves_nothing_3d() {
    lab_test!(|| {
        for victim in [Victim::Leader, Victim::Follower] {
            let fixture = three_servers_with_snapshots("Test (3D): a killed server is used");
            use_a_killed_server(&fixture, victim);
            fixture.finish();
        }
    });
}

/// A killed follower is sent a snapshot, and restarts under the same leader. The test belongs to no
/// part, because the reply of Figure 13 has no field that could reject a snapshot.
///
/// Catches: a leader that takes any reply to InstallSnapshot as a confirmation, and leaves the
/// server behind.
#[test]
fn a_killed_server_confirms_no_snapshot() {
    lab_test!(|| {
        let fixture = three_servers_with_snapshots("Test: a snapshot for a killed server");
        let (killed, last_index) = use_a_killed_server(&fixture, Victim::Follower);

        fixture.down(killed);
        fixture.restart(killed);
        assert!(
            fixture.within_secs(10, || fixture.peers.last_applied(killed) >= last_index).is_some(),
            "S{killed} has not applied index {last_index} within 10 s of its restart; {}\n\
             hint: does the leader take a killed server's reply to InstallSnapshot for a success?",
            fixture.peers.applied_up_to()
        );
        fixture.finish();
    });
}

/// A killed follower still answers, and rejects every request. The test belongs to no part, because
/// 3B lets a leader retry immediately after a rejection.
///
/// Catches: a leader that does so although the rejection has not moved `nextIndex`.
#[test]
fn a_killed_follower_is_not_flooded() {
    /// Enough for the heartbeats and a retry every 10 ms.
    const MAX_RPCS: u64 = 400;
    lab_test!(|| {
        let fixture = three_servers("Test: a killed follower rejects everything");
        fixture.commit_on_all();
        let killed = (fixture.leader() + 1) % 3;
        fixture.peers.raft(killed).expect("the server is running").kill();
        fixture.commit_on_majority();

        let before = fixture.rpcs();
        labrt::sleep(ms(2000));
        let rpcs = fixture.rpcs() - before;
        assert!(
            rpcs <= MAX_RPCS,
            "too many RPCs ({rpcs}) in two idle seconds while S{killed} is killed, at most \
             {MAX_RPCS}\n\
             hint: is a request retried immediately, although `nextIndex` has not moved?"
        );
        fixture.finish();
    });
}
