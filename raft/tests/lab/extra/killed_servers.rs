//! A server is killed, but requests and calls still reach it.
//!
//! Figures and sections are those of the extended Raft paper.

use tester::{fatal, lab_test};

use super::{three_servers, three_servers_with_snapshots};
use crate::harness::{
    KilledDisk, Proposal, SavedStates, holds_within, random_command, secs, wait_up_to,
};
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
        fixture.partition(&[&[behind], &[killed, candidate]]);
        fixture.block_requests(candidate, killed);
        if let Some(Proposal { index, term }) = fixture.propose(killed, &random_command()) {
            wait_up_to(secs(1), || fixture.peers.last_applied(killed) >= index);
            fixture.allow_requests(behind, killed);
            wait_up_to(secs(1), || fixture.status(killed).term.get() > term);
        }

        let disk = KilledDisk::kill(&fixture, killed);
        let killed_state = SavedStates::read(&fixture, &[killed]);
        let old_term = fixture.status(candidate).term;

        // The other follower has the whole log, so a live server would vote for it.
        fixture.partition(&[&[behind], &[killed, candidate]]);
        let is_elected = || fixture.leads_after(candidate, old_term.get());
        if holds_within(secs(2), is_elected) {
            killed_state.mark_if_unchanged();
            fatal!(
                "S{candidate} is elected, although it can reach only S{killed}, which is killed\n\
                 hint: does a killed server grant a vote in its current term?"
            );
        }
        disk.check_unchanged();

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

        fixture.shut_down(killed);
        fixture.restart(killed);
        assert!(
            holds_within(secs(10), || fixture.peers.last_applied(killed) >= last_index),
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
        let killed = fixture.next_server(fixture.leader());
        fixture.raft(killed).kill();
        fixture.commit_on_majority();

        let before = fixture.total_requests();
        labrt::sleep(secs(2));
        let rpcs = fixture.total_requests() - before;
        assert!(
            rpcs <= MAX_RPCS,
            "too many RPCs ({rpcs}) in two idle seconds while S{killed} is killed, at most \
             {MAX_RPCS}\n\
             hint: is a request retried immediately, although `nextIndex` has not moved?"
        );
        fixture.finish();
    });
}
