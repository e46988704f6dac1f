//! Groups whose members change (§6 of the Raft paper).
//!
//! A server joins as a *learner*, which receives the log but counts towards no majority, and is
//! then promoted to a *voter*. Each test begins with the voters S0, S1 and S2, while S3 and S4 run
//! and wait to be added. The machine is the counter of the lab's tests.

mod fixture;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use raft::consensus::{ChangeRejected, Member, MemberKind};
use raft::membership::{Change, ChangeError};
use raft::rpc::ListMembers;
use tester::{assert_eq, hosted, lab_test};

use crate::support::{GROUP_SIZE, add_learner, server_id};
use fixture::{Fixture, REQUEST_TIMEOUT, SERVERS, start_server};

/// Increments the counter until `should_stop` is set, and checks that each sum is larger than the
/// previous one, so that no entry is lost. Returns the last sum.
fn increment_until(fixture: &Fixture, should_stop: &AtomicBool) -> u64 {
    let mut last = 0;
    while !should_stop.load(Ordering::Relaxed) {
        let sum = fixture.increment();
        assert!(sum > last, "{last} was acknowledged, and then {sum}: an entry is lost");
        last = sum;
    }
    last
}

/// Three servers become five, and two of the first ones leave, while a client keeps incrementing.
/// The leader crashes after each step.
#[test]
fn a_group_grows_and_shrinks_while_leaders_crash() {
    lab_test!(|| {
        let fixture = Arc::new(Fixture::new("Test: members come and go while leaders crash"));
        let should_stop = Arc::new(AtomicBool::new(false));
        let client = tester::spawn({
            let fixture = Arc::clone(&fixture);
            let should_stop = Arc::clone(&should_stop);
            move || increment_until(&fixture, &should_stop)
        });

        let promote = |number| Change::Promote(server_id(number));
        let remove = |number| Change::Remove(server_id(number));
        for step in [add_learner(3), promote(3), add_learner(4), promote(4), remove(0), remove(1)] {
            fixture.commit_change(&step);
            fixture.restart(fixture.wait_for_leader());
        }

        should_stop.store(true, Ordering::Relaxed);
        let last = client.join().expect("all sums grow");
        let leader = fixture.wait_for_leader();
        assert_eq!(fixture.voters(leader), [2, 3, 4]);

        // S0 and S1 still run, and may not know of their removal. They must not depose the leader.
        let term = fixture.rsm(leader).raft().state().term;
        labrt::sleep(Duration::from_secs(10));
        assert_eq!(
            fixture.rsm(leader).raft().state().term,
            term,
            "a former member deposes the leader"
        );

        // Without the leader, the other two voters are a majority, and must have every entry.
        fixture.cluster.group(0).shutdown_server(leader);
        assert!(fixture.increment() > last, "an entry is lost");
        fixture.cluster.end();
    });
}

/// The leader is cut off, and appends a change. The others elect another leader, which replaces the
/// entry. So the members before the change count again.
#[test]
fn a_change_that_is_replaced_does_not_count() {
    lab_test!(|| {
        let fixture = Fixture::new("Test: a change of the members that is not committed");

        // Before a group's first change, the leader asks all others for their build, which it
        // cannot do once it is cut off. So begin with a change that has no effect.
        fixture.commit_change(&Change::Move { id: server_id(0), address: "0".to_owned() });

        let old_leader = fixture.wait_for_leader();
        let group = fixture.cluster.group(0);
        group.disconnect_all(old_leader);
        let member_count =
            || fixture.rsm(old_leader).raft().inspect(|node| node.members().all().len());
        let change = add_learner(3);
        let changed =
            fixture.rsm(old_leader).raft().change_members(&change, Duration::from_millis(100));
        assert_eq!(changed, Err(ChangeError::TimedOut));
        assert_eq!(member_count(), 4, "a server uses the latest members in its log");

        // The others elect a leader, whose first entry replaces the change.
        labrt::sleep(Duration::from_secs(2));
        fixture.increment();
        group.connect_one(old_leader);
        labrt::sleep(Duration::from_secs(1));
        assert_eq!(member_count(), 3, "the members of a change that was replaced");
        fixture.cluster.end();
    });
}

/// A new server gets the members with the snapshot, because the log no longer has their entry.
/// Its promotion goes to a new leader, which must first commit an entry of its own term.
#[test]
fn a_snapshot_contains_the_members() {
    lab_test!(|| {
        let fixture = Fixture::new("Test: members in a snapshot");
        fixture.add_voter(3);

        // Enough entries for a snapshot to replace those changes.
        for _ in 0..50 {
            fixture.increment();
        }

        fixture.commit_change(&add_learner(4));
        fixture.restart(fixture.wait_for_leader()); // the next leader has no entry of its term
        fixture.commit_change(&Change::Promote(server_id(4)));

        for server in 0..SERVERS {
            fixture.restart(server);
            fixture.increment();
        }
        for server in 0..SERVERS {
            assert_eq!(fixture.voters(server), [0, 1, 2, 3, 4], "the members that S{server} knows");
        }
        fixture.cluster.end();
    });
}

/// All entries for the service are in the snapshot, and the only later one changes the members.
/// The machine never gets that entry, so a read must not wait for it.
#[test]
fn a_read_is_answered_after_a_restart_and_a_change() {
    lab_test!(|| {
        let fixture = Fixture::new("Test: a read after a restart and a change of the members");
        fixture.wait_for_leader();
        for server in 0..GROUP_SIZE {
            fixture.rsm(server).take_snapshot();
        }
        fixture.increment();
        labrt::sleep(Duration::from_secs(1));

        for server in 0..GROUP_SIZE {
            fixture.restart(server);
        }
        fixture.commit_change(&add_learner(3));
        assert_eq!(fixture.rsm(fixture.wait_for_leader()).read(REQUEST_TIMEOUT, |_| ()), Ok(()));
        fixture.cluster.end();
    });
}

/// A learner counts towards no majority, so a group of three voters survives the loss of a learner
/// and a voter together.
#[test]
fn a_learner_does_not_count() {
    lab_test!(|| {
        let fixture = Fixture::new("Test: a dead learner");
        fixture.cluster.group(0).shutdown_server(3);
        fixture.commit_change(&add_learner(3));
        fixture.cluster.group(0).shutdown_server((fixture.wait_for_leader() + 1) % GROUP_SIZE);
        fixture.increment();
        fixture.cluster.end();
    });
}

/// An impossible change fails with an error that names the server, and what is wrong with it.
#[test]
fn errors_name_the_obstacle() {
    lab_test!(|| {
        let fixture = Fixture::new("Test: errors of changes");
        fixture.increment();
        fixture.cluster.group(0).shutdown_server(3);
        fixture.commit_change(&add_learner(3));

        let leader_index = fixture.wait_for_leader();
        let leader = fixture.rsm(leader_index);
        let error_of = |change| {
            let changed = leader.raft().change_members(&change, Duration::from_millis(500));
            changed.expect_err("the change is not possible")
        };

        // S3 is a learner that is down, S4 is no member, and 128 is not a valid id.
        assert_eq!(
            error_of(Change::Promote(server_id(3))),
            ChangeRejected::Unreachable(server_id(3)).into()
        );
        assert_eq!(error_of(Change::Promote(server_id(4))), ChangeError::NoMember(server_id(4)));
        let elsewhere = Change::Add { id: server_id(3), address: "4".to_owned() };
        assert_eq!(error_of(elsewhere), ChangeError::Exists(server_id(3)));
        let beyond = Change::Add { id: server_id(128), address: String::new() };
        assert_eq!(error_of(beyond), ChangeRejected::Id(server_id(128)).into());

        // None of these attempts has changed the members.
        let list = fixture.ends[leader_index].call::<ListMembers>(&()).expect("it runs");
        let kinds = Member::decode(&list).expect("a list").into_iter().map(|member| member.kind);
        let voter = MemberKind::Voter;
        let learner = MemberKind::Learner;
        assert_eq!(kinds.collect::<Vec<_>>(), [voter, voter, voter, learner]);
        fixture.cluster.end();
    });
}

/// A server of an older build would mistake a change of the members for a request to its service.
/// The leader must therefore refuse all changes, and say which server needs an upgrade.
#[test]
fn an_older_build_is_named() {
    lab_test!(|| {
        // S2 stands for an older build: it answers, but knows none of Raft's methods.
        let title = "Test: an older build cannot change members";
        let fixture = Fixture::with_servers(title, |setup, servers| match setup.me {
            2 => vec![hosted([labrpc::Service::new("Raft")], || {})],
            _ => start_server(setup, servers),
        });
        let leader_index =
            fixture.wait_for_leader_among(&[0, 1]).expect("S0 and S1 are a majority");
        let leader = fixture.rsm(leader_index);

        let change = add_learner(3);
        let changed = leader.raft().change_members(&change, Duration::from_secs(1));
        assert_eq!(changed, Err(ChangeError::OlderBuild(server_id(2))));
        fixture.cluster.end();
    });
}
