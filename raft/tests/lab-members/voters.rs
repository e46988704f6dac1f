//! Voters come and go, and every server must count majorities with the latest ones (§6). Besides
//! the assertions here, `rules` checks every step, for example that changes are made one at a time.
//!
//! A `Group` begins with the voters S0 to S2. `SPARE` (S3) and `SECOND_SPARE` (S4) can join as
//! learners, which get the log but have no vote until they are promoted. The tests run
//! `without_pauses`, so the leader changes only when a test causes it.

use std::time::Duration;

use labrt::sleep;
use raft::consensus::ChangeRejected;
use raft::membership::{Change, ChangeError};
use tester::{assert_eq, lab_test};

use crate::group::{
    COMMIT_TIMEOUT, ELECTION_TIME, Group, SECOND_SPARE, SERVERS, SPARE, SPARES, add_learner, id,
    other_voters, without_pauses,
};

/// On slow links, the second promotion is requested before the first is committed. Both must
/// succeed, or `Group::change` fails the test, and they must not overlap, or `rules` does.
#[test]
fn two_promotions_at_once_are_made_in_turn() {
    lab_test!(without_pauses(), || {
        let group = Group::start("Test: two promotions at once");
        for spare in SPARES {
            group.change(&add_learner(spare));
        }
        group.assert_catches_up(SECOND_SPARE, "a new learner");

        for server in 0..SERVERS {
            group.set_latency(server, Duration::from_millis(20));
        }
        let operators = SPARES.map(|spare| {
            let group = group.clone();
            tester::spawn(move || group.change(&Change::Promote(id(spare))))
        });
        for operator in operators {
            operator.join().unwrap();
        }
        group.cluster.end();
    });
}

/// After the group has grown to five voters, two of the original three are cut off. If they still
/// counted with the original members, they would elect a second leader.
#[test]
fn a_majority_of_the_first_voters_elects_nobody() {
    lab_test!(without_pauses(), || {
        let group = Group::start("Test: a majority of former times");
        for spare in SPARES {
            group.change(&add_learner(spare));
            group.change(&Change::Promote(id(spare)));
        }

        // These two were a majority once, and know that they no longer are.
        let leader = group.leader();
        let minority = other_voters(leader);
        for server in minority {
            group.assert_catches_up(server, "a voter");
        }

        group.partition(&minority);
        sleep(ELECTION_TIME);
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
        let old_leader = group.leader();
        let [away, _] = other_voters(old_leader);

        // While it is away, server 3 joins and becomes the leader.
        group.disconnect(away);
        group.change(&add_learner(SPARE));
        group.change(&Change::Promote(id(SPARE)));
        assert_eq!(group.raft(old_leader).transfer_leadership(Some(id(SPARE))), Ok(()));
        group.successor_of(old_leader);

        group.connect(away);
        group.assert_catches_up(away, "which does not know the leader yet");
        group.cluster.end();
    });
}

/// A leader does not remove itself. It transfers its leadership, and answers `NotLeader` so that
/// the operator asks its successor.
#[test]
fn a_leader_hands_over_before_it_is_removed() {
    lab_test!(without_pauses(), || {
        let group = Group::start("Test: the leader is removed");
        let old_leader = group.leader();
        group.commit(old_leader);

        let answer =
            group.raft(old_leader).change_members(&Change::Remove(id(old_leader)), COMMIT_TIMEOUT);
        let not_leader = ChangeError::from(ChangeRejected::NotLeader);
        assert_eq!(answer, Err(not_leader), "S{old_leader} is asked to remove itself");

        group.change(&Change::Remove(id(old_leader)));
        group.commit(group.successor_of(old_leader));
        group.cluster.end();
    });
}

/// After each change, all servers restart from their logs, and then from new snapshots. At each
/// start, `rules` checks that the server has restored the right members.
#[test]
fn the_members_survive_restarts() {
    lab_test!(without_pauses(), || {
        let group = Group::start("Test: restarts after each change");
        let changes = [
            add_learner(SPARE),
            Change::Promote(id(SPARE)),
            add_learner(SECOND_SPARE),
            Change::Remove(id(0)),
        ];
        for change in changes {
            group.change(&change);
            group.restart_all();
            group.assert_catches_up(SPARE, "a member");

            for server in 0..SERVERS {
                group.take_snapshot(server);
            }
            sleep(Duration::from_millis(100)); // the snapshots are written in the background
            group.restart_all();
        }
        group.assert_catches_up(SECOND_SPARE, "a learner");
        group.cluster.end();
    });
}
