//! A server is killed, but requests and calls still reach it.

use tester::lab_test;

use super::{status, three_servers};
use crate::harness::{ms, random_command};
use crate::killed_3b::use_a_killed_server;

/// A leader adopts a later term from a candidate that it cannot vote for, and is killed with its
/// vote unused. A second candidate of that term then asks for it. Afterwards the two others elect a
/// leader, whose requests the killed server rejects. Catches: a killed server that ignores later
/// terms but votes in its own, and a `nextIndex` that falls to 0 after such a rejection.
#[test]
fn a_killed_server_casts_no_unused_vote_3b() {
    lab_test!(|| {
        let f = three_servers("Test (3B): a killed server is asked for its vote", false);
        f.one(&random_command(), 3, true);
        let killed = f.leader();
        let (behind, candidate) = ((killed + 1) % 3, (killed + 2) % 3);
        f.split(&[&[behind], &[killed, candidate]]);
        f.set_requests(candidate, killed, false);
        if let Some((index, term)) = f.start(killed, &random_command()) {
            let _ = f.soon(|| f.peers.last_applied(killed) >= index);
            f.set_requests(behind, killed, true);
            let _ = f.soon(|| status(&f, killed).term.get() > term);
        }
        f.peers.raft(killed).expect("it runs").kill();
        labrt::sleep(ms(100)); // for a save that was in progress
        let saved = || (f.disk(killed).raft_state_size(), f.disk(killed).header());
        let (before, old) = (saved(), status(&f, candidate).term);

        f.split(&[&[behind], &[killed, candidate]]);
        let is_elected = || f.peers.state(candidate).is_some_and(|it| it.1 && it.0 > old.get());
        assert!(
            (0..2).find_map(|_| f.soon(is_elected)).is_none(),
            "S{candidate} is elected, although it can reach only S{killed}, which is killed\n\
             hint: does a killed server grant a vote in its current term?"
        );
        assert!(saved() == before, "S{killed} writes to its disk after it was killed");
        f.split(&[&[0, 1, 2]]);
        f.one(&random_command(), 2, true);
        f.finish();
    });
}

/// A killed leader, and then a killed follower, gets a proposal, a snapshot from its service, and
/// entries and a snapshot from a leader. Catches: a method or a handler that saves after `kill`.
#[test]
fn a_killed_server_saves_nothing_3d() {
    lab_test!(|| {
        for offset in [0, 1] {
            let f = three_servers("Test (3D): a killed server is used", true);
            use_a_killed_server(&f, offset);
            f.finish();
        }
    });
}

/// A killed follower is sent a snapshot, and restarts under the same leader. The test belongs to no
/// part, because the reply of Figure 13 has no field that could reject a snapshot. Catches: a
/// leader that takes any reply to InstallSnapshot as a confirmation, and leaves the server behind.
#[test]
fn a_killed_server_confirms_no_snapshot() {
    lab_test!(|| {
        let f = three_servers("Test: a snapshot for a killed server", true);
        let (killed, last) = use_a_killed_server(&f, 1);
        f.down(killed);
        f.restart(killed);
        assert!(
            (0..10).find_map(|_| f.soon(|| f.peers.last_applied(killed) >= last)).is_some(),
            "S{killed} has not applied index {last} within 10 s of its restart; {}\n\
             hint: does the leader take a killed server's reply to InstallSnapshot for a success?",
            f.peers.applied_up_to()
        );
        f.finish();
    });
}

/// A killed follower still answers, and rejects every request. The test belongs to no part, because
/// 3B lets a leader retry immediately after a rejection. Catches: a leader that does so although
/// the rejection has not moved `nextIndex`.
#[test]
fn a_killed_follower_is_not_flooded() {
    /// Enough for the heartbeats and a retry every 10 ms.
    const MAX_RPCS: u64 = 400;
    lab_test!(|| {
        let f = three_servers("Test: a killed follower rejects everything", false);
        f.one(&random_command(), 3, true);
        let killed = (f.leader() + 1) % 3;
        f.peers.raft(killed).expect("it runs").kill();
        f.one(&random_command(), 2, true);

        let before = f.rpcs();
        labrt::sleep(ms(2000));
        let rpcs = f.rpcs() - before;
        assert!(
            rpcs <= MAX_RPCS,
            "too many RPCs ({rpcs}) in two idle seconds while S{killed} is killed, at most \
             {MAX_RPCS}\n\
             hint: is a request retried immediately, although `nextIndex` has not moved?"
        );
        f.finish();
    });
}
