//! Learners get entries. They count towards no majority, and never lead.

use std::time::Duration;

use labrt::sleep;
use raft::Change;
use tester::{assert_eq, lab_test};

use crate::group::{COMMIT_TIMEOUT, Group, add, calm, id};

const LEARNERS: [usize; 2] = [3, 4];

/// Three voters and two learners, all with the whole log.
fn start(title: &str) -> Group {
    let group = Group::start(title);
    for learner in LEARNERS {
        group.change(&add(learner));
        group.catches_up(learner, "a new learner");
    }
    // A server that has begun with an empty disk counts for nothing until it is refilled.
    sleep(Duration::from_secs(2));
    group.commit(group.leader(None));
    group
}

#[test]
fn a_leader_with_the_learners_is_a_minority() {
    lab_test!(calm(), || {
        let group = start("Test: a leader is cut off with the learners");
        let leader = group.leader(None);
        let raft = group.raft(leader);
        group.separate(&[leader, LEARNERS[0], LEARNERS[1]]);
        let at = raft.propose(b"x".to_vec()).unwrap();
        let read = raft.read_index(COMMIT_TIMEOUT);
        assert!(read.is_err(), "only learners answer S{leader}, and it has confirmed a read (§8)");
        sleep(Duration::from_secs(2));
        let is_committed = raft.inspect(|node| node.commit() >= at.index);
        assert!(!is_committed, "only learners answer S{leader}, and it commits without a majority");
        let stays = raft.inspect(|node| node.is_leader() && node.config().rules.check_quorum);
        assert!(!stays, "only learners answer S{leader}, and it still leads (check-quorum)");
        group.separate(&[]);
        sleep(Duration::from_secs(2)); // without pre-vote, the old leader forces an election
        LEARNERS.into_iter().for_each(|at| group.catches_up(at, "a learner that was cut off"));
        group.cluster.end();
    });
}

#[test]
fn two_voters_need_no_learner() {
    lab_test!(calm(), || {
        let group = start("Test: a voter and the learners are cut off");
        let leader = group.leader(None);
        let (raft, before) = (group.raft(leader), group.raft(leader).state());
        group.separate(&[leader, (leader + 1) % 3]);
        let read = raft.read_index(Duration::from_millis(250));
        assert!(read.is_ok(), "two of three voters answer, and a read is not confirmed: {read:?}");
        sleep(Duration::from_secs(3));
        assert_eq!(raft.state(), before, "two of three voters answer, and S{leader} steps down");
        group.commit(leader);
        group.cluster.end();
    });
}

/// The learners answer first, and then last.
#[test]
fn leadership_is_transferred_to_a_voter() {
    lab_test!(calm(), || {
        let group = start("Test: transfers beside learners");
        for slow in [&[0, 1, 2][..], &LEARNERS] {
            slow.iter().for_each(|at| group.set_latency(*at, Duration::from_millis(10)));
            let old = group.leader(None);
            group.commit(old);
            sleep(Duration::from_millis(50));
            let transfer = group.raft(old).transfer_leadership(None);
            assert_eq!(transfer, Ok(()), "a transfer in a healthy group");
            slow.iter().for_each(|at| group.set_latency(*at, Duration::ZERO));
            group.commit(group.leader(Some(old)));
        }
        let transfer = group.raft(group.leader(None)).transfer_leadership(Some(id(LEARNERS[0])));
        assert!(transfer.is_err(), "a transfer to a learner is accepted");
        group.cluster.end();
    });
}

#[test]
fn a_member_is_called_at_its_new_address() {
    lab_test!(calm(), || {
        let group = Group::start("Test: a wrong address is corrected");
        group.change(&Change::Add { id: id(3), address: "wrong".to_owned() });
        group.change(&Change::Move { id: id(3), address: "3".to_owned() });
        group.catches_up(3, "which has moved to another address");
        group.cluster.end();
    });
}

/// S3 stores the probe, and its disk is full when its promotion arrives. Without the old leader, a
/// candidate needs the votes of all three others.
#[test]
fn a_server_that_has_missed_its_promotion_votes() {
    lab_test!(calm(), || {
        let group = start("Test: a new voter takes itself for a learner");
        let old = group.leader(None);
        let knows = |at| group.raft(at).inspect(|node| node.members().voters.contains(id(3)));
        group.set_latency(3, Duration::from_millis(20));
        let operator = group.clone();
        let promotion = tester::spawn(move || operator.change(&Change::Promote(id(3))));
        let until = labrt::now() + 5 * COMMIT_TIMEOUT;
        while !knows(old) && labrt::now() < until {
            sleep(Duration::from_millis(1));
        }
        group.set_full(3, true);
        promotion.join().unwrap();
        group.separate(&[old]);
        sleep(Duration::from_millis(50)); // the last messages of the old leader have arrived
        assert!(!knows(3), "S3 has a full disk, and has accepted an entry");
        group.set_full(3, false);
        let until = labrt::now() + 5 * COMMIT_TIMEOUT;
        while !(0..4).any(|at| at != old && group.raft(at).state().is_leader()) {
            assert!(
                labrt::now() < until,
                "three of four voters are connected, S3 has missed its promotion, and there is no \
                 leader\n\
                 hint: does a server answer every candidate, even as a learner by its own log?"
            );
            sleep(Duration::from_millis(20));
        }
        group.catches_up(3, "which has missed its promotion");
        group.cluster.end();
    });
}
