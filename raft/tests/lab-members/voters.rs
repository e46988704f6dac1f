//! Voters come and go, and every server must count majorities with the latest ones (§6). Besides
//! the assertions here, `rules` checks every step, for example that changes are made one at a time.
//!
//! A `Group` begins with the servers 0 to 2 as voters, and has 3 and 4 as spares. A spare joins as
//! a learner, which gets the log but has no vote until it is promoted.

use std::time::Duration;

use labrt::sleep;
use raft::consensus::ChangeRejected;
use raft::{Change, ChangeError};
use tester::{assert_eq, lab_test};

use crate::group::{COMMIT_TIMEOUT, Group, SERVERS, add_learner, id, other_voters, without_pauses};

/// Messages take time, so the second operator arrives before the first change is committed.
#[test]
fn two_promotions_at_once_are_made_in_turn() {
    lab_test!(without_pauses(), || {
        let group = Group::start("Test: two promotions at once");
        for new in [3, 4] {
            group.change(&add_learner(new));
        }
        group.assert_catches_up(4, "a new learner");

        for server in 0..SERVERS {
            group.set_latency(server, Duration::from_millis(20));
        }
        let operators = [3, 4].map(|new| {
            let group = group.clone();
            tester::spawn(move || group.change(&Change::Promote(id(new))))
        });
        for operator in operators {
            operator.join().unwrap();
        }
        group.cluster.end();
    });
}

/// Two of the first three voters are cut off from a group of five.
#[test]
fn a_majority_of_the_first_voters_elects_nobody() {
    lab_test!(without_pauses(), || {
        let group = Group::start("Test: a majority of former times");
        for new in [3, 4] {
            group.change(&add_learner(new));
            group.change(&Change::Promote(id(new)));
        }

        // These two were a majority once, and know that they no longer are.
        let leader = group.leader();
        let minority = other_voters(leader);
        for server in minority {
            group.assert_catches_up(server, "a voter");
        }
        group.partition(&minority);
        sleep(Duration::from_secs(3));
        let has_leader = minority.iter().any(|server| group.raft(*server).state().is_leader());
        assert!(!has_leader, "two of five voters have elected a leader");
        group.commit(leader);
        group.cluster.end();
    });
}

/// A server learns of a new voter only from the log, so it must accept requests from unknown
/// servers.
#[test]
fn a_server_follows_a_leader_that_it_does_not_know() {
    lab_test!(without_pauses(), || {
        let group = Group::start("Test: a server misses a new voter");
        let old = group.leader();
        let away = (old + 1) % 3;

        // While it is away, server 3 joins and becomes the leader.
        group.disconnect(away);
        group.change(&add_learner(3));
        group.change(&Change::Promote(id(3)));
        assert_eq!(group.raft(old).transfer_leadership(Some(id(3))), Ok(()));
        group.successor_of(old);

        group.connect(away);
        group.assert_catches_up(away, "which does not know the leader yet");
        group.cluster.end();
    });
}

/// A leader does not remove itself. It transfers its leadership, and sends the operator on.
#[test]
fn a_leader_hands_over_before_it_is_removed() {
    lab_test!(without_pauses(), || {
        let group = Group::start("Test: the leader is removed");
        let old = group.leader();
        group.commit(old);

        let answer = group.raft(old).change_members(&Change::Remove(id(old)), COMMIT_TIMEOUT);
        let not_leader = ChangeError::from(ChangeRejected::NotLeader);
        assert_eq!(answer, Err(not_leader), "S{old} is asked to remove itself");

        group.change(&Change::Remove(id(old)));
        group.commit(group.successor_of(old));
        group.cluster.end();
    });
}

/// After each change, all servers restart from their logs, and then from new snapshots.
#[test]
fn the_members_survive_restarts() {
    lab_test!(without_pauses(), || {
        let group = Group::start("Test: restarts after each change");
        for change in
            [add_learner(3), Change::Promote(id(3)), add_learner(4), Change::Remove(id(0))]
        {
            group.change(&change);
            for server in 0..SERVERS {
                group.restart(server);
            }
            group.assert_catches_up(3, "a member");

            for server in 0..SERVERS {
                group.take_snapshot(server);
            }
            sleep(Duration::from_millis(100));
            for server in 0..SERVERS {
                group.restart(server);
            }
        }
        group.assert_catches_up(4, "a learner");
        group.cluster.end();
    });
}
