//! Learners get entries. They count towards no majority, and never lead.
//!
//! A `Group` begins with the servers 0 to 2 as voters, and has 3 and 4 as spares. A spare joins as
//! a learner, which gets the log but has no vote until it is promoted.

use std::time::Duration;

use labrt::sleep;
use raft::Change;
use tester::{assert_eq, lab_test};

use crate::group::{COMMIT_TIMEOUT, Group, add_learner, id, without_pauses};

const LEARNERS: [usize; 2] = [3, 4];

/// Three voters and two learners, all with the whole log.
fn start_with_learners(title: &str) -> Group {
    let group = Group::start(title);
    for learner in LEARNERS {
        group.change(&add_learner(learner));
        group.assert_catches_up(learner, "a new learner");
    }
    // A server that has begun with an empty disk counts for nothing until it has recovered.
    sleep(Duration::from_secs(2));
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

        // It must neither confirm a read, nor commit, nor stay in office.
        group.partition(&[leader, LEARNERS[0], LEARNERS[1]]);
        let proposed = raft.propose(b"x".to_vec()).unwrap();
        let read = raft.read_index(COMMIT_TIMEOUT);
        assert!(read.is_err(), "only learners answer S{leader}, and it has confirmed a read (§8)");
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

        group.partition(&[leader, (leader + 1) % 3]);
        let read = raft.read_index(Duration::from_millis(250));
        assert!(read.is_ok(), "two of three voters answer, and a read is not confirmed: {read:?}");
        sleep(Duration::from_secs(3));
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
        for slow in [&[0, 1, 2][..], &LEARNERS] {
            for &server in slow {
                group.set_latency(server, Duration::from_millis(10));
            }
            let old = group.leader();
            group.commit(old);
            sleep(Duration::from_millis(50));

            let transfer = group.raft(old).transfer_leadership(None);
            assert_eq!(transfer, Ok(()), "a transfer in a healthy group");

            for &server in slow {
                group.set_latency(server, Duration::ZERO);
            }
            group.commit(group.successor_of(old));
        }

        // Naming a learner does not help either.
        let transfer = group.raft(group.leader()).transfer_leadership(Some(id(LEARNERS[0])));
        assert!(transfer.is_err(), "a transfer to a learner is accepted");
        group.cluster.end();
    });
}

#[test]
fn a_member_is_called_at_its_new_address() {
    lab_test!(without_pauses(), || {
        let group = Group::start("Test: a wrong address is corrected");
        group.change(&Change::Add { id: id(3), address: "wrong".to_owned() });
        group.change(&Change::Move { id: id(3), address: "3".to_owned() });
        group.assert_catches_up(3, "which has moved to another address");
        group.cluster.end();
    });
}

/// S3 stores the entry with which the leader tests it, and its disk is full when its promotion
/// arrives. Without the old leader, a candidate needs the votes of all three others.
#[test]
fn a_server_that_has_missed_its_promotion_votes() {
    lab_test!(without_pauses(), || {
        let group = start_with_learners("Test: a new voter takes itself for a learner");
        let old = group.leader();
        let knows_promotion =
            |server| group.raft(server).inspect(|node| node.members().voters.contains(id(3)));

        // Fill its disk as soon as the leader has appended the promotion, which is then in flight.
        group.set_latency(3, Duration::from_millis(20));
        let operator = group.clone();
        let promotion = tester::spawn(move || operator.change(&Change::Promote(id(3))));
        let deadline = labrt::now() + 5 * COMMIT_TIMEOUT;
        while !knows_promotion(old) && labrt::now() < deadline {
            sleep(Duration::from_millis(1));
        }
        group.fill_disk(3);
        promotion.join().unwrap();

        group.partition(&[old]);
        sleep(Duration::from_millis(50)); // the last messages of the old leader have arrived
        assert!(!knows_promotion(3), "S3 has a full disk, and has accepted an entry");

        // By its own log, S3 is still a learner, but the election needs its vote.
        group.free_disk(3);
        let deadline = labrt::now() + 5 * COMMIT_TIMEOUT;
        while !(0..4).any(|server| server != old && group.raft(server).state().is_leader()) {
            assert!(
                labrt::now() < deadline,
                "three of four voters are connected, S3 has missed its promotion, and there is no \
                 leader\n\
                 hint: does a server answer every candidate, even as a learner by its own log?"
            );
            sleep(Duration::from_millis(20));
        }
        group.assert_catches_up(3, "which has missed its promotion");
        group.cluster.end();
    });
}
