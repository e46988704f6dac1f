//! Membership changes while a server that lost its disk is recovering from the leader.
//!
//! Such a server replies and stores entries like any other, but it counts towards no majority until
//! its recovery is complete (`recovery.rs` in raft/core).
//!
//! A `Group` begins with the servers 0 to 2 as voters, and has 3 and 4 as spares. A spare joins as
//! a learner, which gets the log but has no vote until it is promoted.

use std::time::Duration;

use labrpc::LinkFaults;
use labrt::sleep;
use raft::consensus::{ChangeRejected, Past, Rules};
use raft::{Change, Tuning};
use tester::{assert_eq, lab_test};

use crate::group::{COMMIT_TIMEOUT, Group, add_learner, id, other_voters, without_pauses};

/// A recovery takes at least the maximum election timeout, which these tests set to this value.
const RECOVERY_TIME: Duration = Duration::from_millis(1500);

/// Starts a group without check-quorum, so that its leader stays in office when it lacks a
/// majority. Returns the group and that leader.
fn start(title: &str) -> (Group, usize) {
    let rules = Rules { pre_vote: true, check_quorum: false, recovery: true };
    let mut tuning = Tuning { rules, ..Tuning::default() };
    tuning.timing.election_max = RECOVERY_TIME.as_millis() as u64;
    let group = Group::with_tuning(title, tuning);
    let leader = group.leader();
    group.commit(leader);
    (group, leader)
}

/// Restarts a server with an empty disk. It is cut off until the test connects it.
fn lose_disk(group: &Group, server: usize) {
    let servers = group.cluster.group(0);
    servers.shutdown_server(server);
    servers.erase_disk(server);
    servers.start_server(server);
}

/// Whether a server is still recovering, or is a full member.
fn recovery_state(group: &Group, server: usize) -> Past {
    group.raft(server).inspect(|node| node.past())
}

/// Wipes a server's disk, and returns when it has the whole log again but is still recovering.
fn begin_recovery(group: &Group, server: usize) {
    lose_disk(group, server);
    group.connect(server);
    group.assert_catches_up(server, "which lost its disk");
    assert_eq!(recovery_state(group, server), Past::Recovering, "S{server} has just lost its disk");
}

#[track_caller]
fn assert_recovers(group: &Group, server: usize) {
    sleep(2 * RECOVERY_TIME);
    assert_eq!(
        recovery_state(group, server),
        Past::Member,
        "S{server} should have completed its recovery"
    );
}

/// The removal would leave the leader and the recovering server. They could not commit the change,
/// and a recovery does not complete during a change, so the group would stall for good.
#[test]
fn a_recovering_voter_does_not_allow_a_removal() {
    lab_test!(without_pauses(), || {
        let (group, leader) = start("Test: a removal during a recovery");
        let [wiped, healthy] = other_voters(leader);
        begin_recovery(&group, wiped);

        let remove =
            || group.raft(leader).change_members(&Change::Remove(id(healthy)), COMMIT_TIMEOUT);
        assert_eq!(
            remove(),
            Err(ChangeRejected::NoMajority.into()),
            "the removal of S{healthy} does not fail with NoMajority, although S{wiped}, one of \
             the two remaining voters, is recovering"
        );

        assert_recovers(&group, wiped);
        assert_eq!(
            remove(),
            Ok(()),
            "S{wiped} has recovered, but the removal of S{healthy} still fails"
        );
        group.commit(leader);
        group.cluster.end();
    });
}

/// A new voter that cannot vote yet would only make majorities harder to reach.
#[test]
fn a_recovering_learner_is_not_promoted() {
    lab_test!(without_pauses(), || {
        let (group, leader) = start("Test: a promotion during a recovery");
        group.change(&add_learner(3));
        assert_recovers(&group, 3); // a new server cannot be told from one that lost its disk
        begin_recovery(&group, 3);

        let promote = || group.raft(leader).change_members(&Change::Promote(id(3)), COMMIT_TIMEOUT);
        assert_eq!(
            promote(),
            Err(ChangeRejected::Behind { id: id(3), entries: 0 }.into()),
            "the wrong answer to the promotion of S3, which has the whole log but is recovering"
        );

        assert_recovers(&group, 3);
        assert_eq!(promote(), Ok(()), "S3 has recovered, but its promotion still fails");
        group.cluster.end();
    });
}

/// An operator who replaces a faulty machine need not wait for its recovery.
#[test]
fn a_recovering_voter_can_be_replaced() {
    lab_test!(without_pauses(), || {
        let (group, leader) = start("Test: a recovering voter is replaced");
        let wiped = (leader + 1) % 3;
        group.change(&add_learner(3));
        assert_recovers(&group, 3);
        begin_recovery(&group, wiped);

        for change in [Change::Promote(id(3)), Change::Remove(id(wiped))] {
            let outcome = group.raft(leader).change_members(&change, COMMIT_TIMEOUT);
            assert_eq!(
                outcome,
                Ok(()),
                "{change:?} fails, although it has a majority without the recovering S{wiped}"
            );
        }
        group.commit(leader);
        group.cluster.end();
    });
}

/// The leader of five voters has appended a removal, and is then cut off with one healthy voter and
/// the wiped one. The two healthy servers overlap every majority of the four new voters. But the
/// removal is not committed, so the wiped server may have elected another leader together with the
/// two that are out of reach.
#[test]
fn a_recovery_waits_for_an_uncommitted_removal() {
    lab_test!(without_pauses(), || {
        let (group, leader) = start("Test: a recovery during a removal");
        for new in [3, 4] {
            group.change(&add_learner(new));
            group.change(&Change::Promote(id(new)));
        }

        let [healthy, wiped] = other_voters(leader);
        lose_disk(&group, wiped);
        sleep(RECOVERY_TIME);

        // The leader first tests the remaining voters with an entry. That needs S3, whose slow link
        // then leaves time to cut it off before it acknowledges the change.
        group.set_latency(3, Duration::from_millis(30));
        let raft = group.raft(leader);
        let removal = tester::spawn(move || {
            raft.change_members(&Change::Remove(id(4)), Duration::from_secs(30))
        });
        let has_appended =
            || !group.raft(leader).inspect(|node| node.members().voters.contains(id(4)));
        while !has_appended() && !removal.is_finished() {
            sleep(Duration::from_millis(1));
        }

        // The wiped server returns while the removal cannot be committed.
        let cut = LinkFaults { cut_replies: true, ..LinkFaults::default() };
        let servers = group.cluster.group(0);
        servers.set_link(leader, 3, cut);
        group.partition(&[leader, healthy, wiped]);
        sleep(RECOVERY_TIME);
        assert_eq!(
            recovery_state(&group, wiped),
            Past::Recovering,
            "S{wiped} is not recovering, although it must not complete its recovery while a \
             membership change is uncommitted"
        );

        // Once the removal is committed, the recovery can complete.
        servers.set_link(leader, 3, LinkFaults::default());
        group.heal();
        assert_eq!(removal.join().unwrap(), Ok(()));
        assert_recovers(&group, wiped);
        group.cluster.end();
    });
}

/// The third server confirms the leader immediately after the loss, and is then cut off. It could
/// still have voted for a candidate that holds the wiped server's forgotten vote, so only a reply
/// from after the maximum election timeout proves that the leader has not been deposed.
#[test]
fn early_confirmations_do_not_complete_a_recovery() {
    lab_test!(without_pauses(), || {
        let (group, leader) = start("Test: early confirmations of a leader");
        let [wiped, third] = other_voters(leader);
        begin_recovery(&group, wiped);

        sleep(RECOVERY_TIME / 3);
        group.disconnect(third);
        sleep(2 * RECOVERY_TIME);
        assert_eq!(
            recovery_state(&group, wiped),
            Past::Recovering,
            "S{wiped} is no longer recovering, although S{third} last confirmed the leader before \
             the election timeout had passed"
        );

        group.connect(third);
        assert_recovers(&group, wiped);
        group.cluster.end();
    });
}
