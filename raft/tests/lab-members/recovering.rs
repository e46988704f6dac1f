//! Membership changes while a server that lost its disk is recovering from the leader.
//!
//! Such a server replies and stores entries like any other, but it counts towards no majority until
//! its recovery is complete (`recovery.rs` in raft/core).
//!
//! A `Group` begins with the voters S0 to S2. `SPARE` (S3) and `SECOND_SPARE` (S4) can join as
//! learners, which get the log but have no vote until they are promoted. The tests run
//! `without_pauses`, so the leader changes only when a test causes it.

use std::time::Duration;

use labrpc::LinkFaults;
use labrt::sleep;
use raft::Tuning;
use raft::consensus::{ChangeRejected, Past, Rules};
use raft::membership::Change;
use tester::{assert_eq, lab_test};

use crate::group::{
    COMMIT_TIMEOUT, Group, SECOND_SPARE, SPARE, SPARES, add_learner, id, other_voters,
    without_pauses,
};

/// A recovery takes at least the maximum election timeout, which these tests set to this value.
const RECOVERY_TIME: Duration = Duration::from_millis(1500);

/// The timeout of a change that must still be pending when a partition heals.
const OPERATOR_TIMEOUT: Duration = Duration::from_secs(30);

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
    let servers = group.servers();
    servers.shutdown_server(server);
    servers.erase_disk(server);
    servers.start_server(server);
}

/// Whether a server is still recovering, or is a full member.
fn recovery_state(group: &Group, server: usize) -> Past {
    group.raft(server).inspect(|node| node.past())
}

/// Whether `server` is a voter according to the latest members in the log of `leader`.
fn counts_as_voter(group: &Group, leader: usize, server: usize) -> bool {
    group.raft(leader).inspect(|node| node.members().voters.contains(id(server)))
}

/// Wipes a server's disk, and returns when it has the whole log again but is still recovering.
fn begin_recovery(group: &Group, server: usize) {
    lose_disk(group, server);
    group.connect(server);
    group.assert_catches_up(server, "which lost its disk");
    assert_eq!(recovery_state(group, server), Past::Recovering, "S{server} has just lost its disk");
}

/// Gives a recovery ample time, and checks that the server is a full member afterwards.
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
        group.change(&add_learner(SPARE));
        assert_recovers(&group, 3); // a new server cannot be told from one that lost its disk
        begin_recovery(&group, 3);

        let promote =
            || group.raft(leader).change_members(&Change::Promote(id(SPARE)), COMMIT_TIMEOUT);
        assert_eq!(
            promote(),
            Err(ChangeRejected::Behind { id: id(SPARE), entries: 0 }.into()),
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
        let [wiped, _] = other_voters(leader);
        group.change(&add_learner(SPARE));
        assert_recovers(&group, 3);
        begin_recovery(&group, wiped);

        for change in [Change::Promote(id(SPARE)), Change::Remove(id(wiped))] {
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

/// A recovery completes only once the leader is sure that it has not been deposed. Here, a leader
/// of five voters appends the removal of S4, and is then partitioned:
///
/// ```text
///   leader  healthy  wiped  |  S3  S4
/// ```
///
/// Every majority of the four new voters includes `leader` or `healthy`, which seems to rule out
/// another leader. But the removal is not committed, so S3 and S4 may have elected one under the
/// old members, with a vote that `wiped` has forgotten.
#[test]
fn a_recovery_waits_for_an_uncommitted_removal() {
    lab_test!(without_pauses(), || {
        let (group, leader) = start("Test: a recovery during a removal");
        for spare in SPARES {
            group.change(&add_learner(spare));
            group.change(&Change::Promote(id(spare)));
        }

        let [healthy, wiped] = other_voters(leader);
        lose_disk(&group, wiped);
        sleep(RECOVERY_TIME);

        // Before a removal, the leader checks with an entry that the remaining voters can commit.
        // That needs S3, whose slow link then leaves time to cut it off before it acknowledges the
        // removal itself.
        group.set_latency(SPARE, Duration::from_millis(30));
        let raft = group.raft(leader);
        let removal = tester::spawn(move || {
            raft.change_members(&Change::Remove(id(SECOND_SPARE)), OPERATOR_TIMEOUT)
        });
        while counts_as_voter(&group, leader, SECOND_SPARE) && !removal.is_finished() {
            sleep(Duration::from_millis(1));
        }

        // The wiped server returns while the removal cannot be committed.
        let cut = LinkFaults { cut_replies: true, ..LinkFaults::default() };
        let servers = group.servers();
        servers.set_link(leader, SPARE, cut);
        group.partition(&[leader, healthy, wiped]);
        sleep(RECOVERY_TIME);
        assert_eq!(
            recovery_state(&group, wiped),
            Past::Recovering,
            "S{wiped} is not recovering, although it must not complete its recovery while a \
             membership change is uncommitted"
        );

        // Once the removal is committed, the recovery can complete.
        servers.set_link(leader, SPARE, LinkFaults::default());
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
