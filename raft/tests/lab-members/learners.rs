//! Learners receive the log, but they count towards no majority and never lead (dissertation
//! §4.2.1).
//!
//! A `Group` begins with the voters S0 to S2. `SPARE` (S3) and `SECOND_SPARE` (S4) can join as
//! learners, which get the log but have no vote until they are promoted. The tests run
//! `without_pauses`, so the leader changes only when a test causes it.

use std::time::Duration;

use labrt::sleep;
use raft::membership::Change;
use tester::{assert_eq, lab_test};

use crate::group::{
    CATCH_UP_TIME, COMMIT_TIMEOUT, ELECTION_TIME, Group, RETRY_TIMEOUT, SPARE, SPARES, add_learner,
    id, other_voters, without_pauses,
};

// The members after `start_with_learners`.
const VOTERS: [usize; 3] = [0, 1, 2];
const LEARNERS: [usize; 2] = SPARES;

/// Three voters and two learners, all with the whole log.
fn start_with_learners(title: &str) -> Group {
    let group = Group::start(title);
    for learner in LEARNERS {
        group.change(&add_learner(learner));
        group.assert_catches_up(learner, "a new learner");
    }
    // A server that has begun with an empty disk counts for nothing until it has recovered.
    sleep(CATCH_UP_TIME);
    group.commit(group.leader());
    group
}

/// The leader reaches three of five servers, but is the only voter among them.
#[test]
fn a_leader_with_the_learners_is_a_minority() {
    lab_test!(without_pauses(), || {
        let group = start_with_learners("Test: a leader is cut off with the learners");
        let leader = group.leader();
        let raft = group.raft(leader);

        // The answers of the learners must not confirm a read.
        group.partition(&[leader, LEARNERS[0], LEARNERS[1]]);
        let proposed = raft.propose(b"x".to_vec()).unwrap();
        let read = raft.read_index(COMMIT_TIMEOUT);
        assert!(read.is_err(), "only learners answer S{leader}, and it has confirmed a read (§8)");

        // Nor may they commit the entry, or keep the leader in office beyond its election timeout.
        sleep(Duration::from_secs(2));
        let is_committed = raft.inspect(|node| node.commit() >= proposed.index);
        assert!(!is_committed, "only learners answer S{leader}, and it commits without a majority");
        let still_leads = raft.inspect(|node| node.is_leader() && node.config().rules.check_quorum);
        assert!(!still_leads, "only learners answer S{leader}, and it still leads (check-quorum)");

        group.heal();
        sleep(Duration::from_secs(2)); // without pre-vote, the old leader forces an election
        for server in LEARNERS {
            group.assert_catches_up(server, "a learner that was cut off");
        }
        group.cluster.end();
    });
}

/// The leader reaches only two of five servers, but they are a majority of the voters.
#[test]
fn two_voters_need_no_learner() {
    lab_test!(without_pauses(), || {
        let group = start_with_learners("Test: a voter and the learners are cut off");
        let leader = group.leader();
        let raft = group.raft(leader);
        let before = group.raft(leader).state();

        let [follower, _] = other_voters(leader);
        group.partition(&[leader, follower]);
        let read = raft.read_index(Duration::from_millis(250));
        assert!(read.is_ok(), "two of three voters answer, and a read is not confirmed: {read:?}");

        sleep(ELECTION_TIME);
        assert_eq!(raft.state(), before, "two of three voters answer, and S{leader} steps down");
        group.commit(leader);
        group.cluster.end();
    });
}

/// A transfer without a target must choose a voter, whether the learners answer first or last.
#[test]
fn leadership_is_transferred_to_a_voter() {
    lab_test!(without_pauses(), || {
        let group = start_with_learners("Test: transfers beside learners");
        for slow in [VOTERS.as_slice(), &LEARNERS] {
            for &server in slow {
                group.set_latency(server, Duration::from_millis(10));
            }
            let old_leader = group.leader();
            group.commit(old_leader);
            sleep(Duration::from_millis(50));

            let transfer = group.raft(old_leader).transfer_leadership(None);
            assert_eq!(transfer, Ok(()), "a transfer in a healthy group");

            for &server in slow {
                group.set_latency(server, Duration::ZERO);
            }
            group.commit(group.successor_of(old_leader));
        }

        // Naming a learner does not help either.
        let transfer = group.raft(group.leader()).transfer_leadership(Some(id(LEARNERS[0])));
        assert!(transfer.is_err(), "a transfer to a learner is accepted");
        group.cluster.end();
    });
}

/// An operator adds a learner with a mistyped address, and then corrects it.
#[test]
fn a_member_is_called_at_its_new_address() {
    lab_test!(without_pauses(), || {
        let group = Group::start("Test: a wrong address is corrected");
        group.change(&Change::Add { id: id(SPARE), address: "wrong".to_owned() });
        group.change(&Change::Move { id: id(SPARE), address: SPARE.to_string() });
        group.assert_catches_up(SPARE, "which has moved to another address");
        group.cluster.end();
    });
}

/// A promotion can be committed without the promoted server, which then still takes itself for a
/// learner. It must vote anyway: without the old leader, a majority of four needs all three others.
#[test]
fn a_server_that_has_missed_its_promotion_votes() {
    lab_test!(without_pauses(), || {
        let group = start_with_learners("Test: a new voter takes itself for a learner");
        let old_leader = group.leader();
        let knows_promotion =
            |server| group.raft(server).inspect(|node| node.members().voters.contains(id(SPARE)));

        // S3 must store the entry with which the leader first checks that it keeps up, but not the
        // promotion. A slow link leaves time to fill its disk while the promotion is in flight.
        group.set_latency(SPARE, Duration::from_millis(20));
        let operator = group.clone();
        let promotion = tester::spawn(move || operator.change(&Change::Promote(id(SPARE))));
        let deadline = labrt::now() + RETRY_TIMEOUT;
        while !knows_promotion(old_leader) && labrt::now() < deadline {
            sleep(Duration::from_millis(1));
        }
        group.fill_disk(SPARE);
        promotion.join().unwrap();

        group.partition(&[old_leader]);
        sleep(Duration::from_millis(50)); // the last messages of the old leader have arrived
        assert!(!knows_promotion(SPARE), "S3 has a full disk, and has accepted an entry");

        // By its own log, S3 is still a learner, but the election needs its vote.
        group.free_disk(SPARE);
        assert_elects_successor(&group, old_leader);
        group.assert_catches_up(SPARE, "which has missed its promotion");
        group.cluster.end();
    });
}

/// Waits until one of the four voters, including the promoted spare, has replaced `old_leader`.
fn assert_elects_successor(group: &Group, old_leader: usize) {
    let is_successor = |server| server != old_leader && group.raft(server).state().is_leader();
    let deadline = labrt::now() + RETRY_TIMEOUT;
    while !(0..=SPARE).any(is_successor) {
        assert!(
            labrt::now() < deadline,
            "three of four voters are connected, S3 has missed its promotion, and there is no \
             leader\n\
             hint: does a server answer every candidate, even as a learner by its own log?"
        );
        sleep(Duration::from_millis(20));
    }
}
