//! Part 5A: a Put is interrupted, and its clerk has to repeat it. If the first copy has taken
//! effect, the clerk must not return `ErrVersion`, which the witness checks.

use labrpc::LinkFaults;
use tester::kv::{Meanwhile, Scenarios};
use tester::lab_test;

use super::stage::{A_WHILE, MAX_RAFT_STATE, MOVING, Stage, options};
use crate::harness::{SERVERS, Setup, Sharded};

/// Runs scenarios of lab 4 on a single group.
fn run(title: &str, body: fn(&mut Scenarios)) {
    let max_raft_state = Some(MAX_RAFT_STATE);
    let setup = Setup { max_raft_state, is_strict: true, is_plain_raft: true, ..Setup::default() };
    let s = Sharded::set_up(title, setup).with_first_group();
    let (group, servers) = (s.kv.cluster().group(1), s.clone());
    body(&mut Scenarios::versioned(&s.kv, group, Box::new(move |i| servers.raft(1, i))));
    s.finish();
}

#[test]
fn a_put_is_retried_in_its_group_5a() {
    lab_test!(|| run("Test (5A): a Put is retried in its group ...", |it| {
        it.restart_with_an_empty_state(MAX_RAFT_STATE);
        it.reject_puts();
        it.lose_a_reply(Meanwhile::Nothing);
        it.lose_a_reply(Meanwhile::NewLeader);
        it.lose_a_reply(Meanwhile::RestartFromSnapshots(MAX_RAFT_STATE));
        it.lose_a_reply(Meanwhile::InstalledSnapshot(MAX_RAFT_STATE));
        it.follow_a_timeout();
    }));
}

#[test]
fn a_put_is_retried_at_the_next_leader_5a() {
    lab_test!(|| run("Test (5A): a Put is retried at the next leader ...", |it| {
        (0..6).for_each(|_| it.retry_at_the_next_leader());
    }));
}

#[test]
fn calls_wait_at_a_deposed_leader_5a() {
    lab_test!(|| run("Test (5A): stranded calls ...", Scenarios::strand_calls));
}

/// The old group executes a Put, its reply is lost, and the shard moves. The clerk's next request
/// gets `WrongGroup` or, in every other round, is lost as well. The first server that the clerk
/// then asks in the new group is its leader, so only the clerk's memory of the old group can tell
/// it that this is a retry. Catches: a clerk that starts afresh with each group.
#[test]
fn a_clerk_remembers_its_put_at_the_next_group_5a() {
    lab_test!(options(), || {
        let stage = Stage::new("Test (5A): a Put is retried at the next group ...");
        for is_retry_lost in [false, true, false, true] {
            let (put, new) = (stage.held_put(1), stage.back_or_forth());
            put.line.lose_replies();
            labrt::sleep(A_WHILE / 6);
            stage.change(&stage.sck, &new);
            let gids = if is_retry_lost { vec![stage.owner(MOVING)] } else { vec![1, 2] };
            put.line.redirect(gids.into_iter().map(|gid| stage.leader(gid)).collect());
            if is_retry_lost {
                put.line.open_and_lose();
            } else {
                put.line.open();
            }
            put.run_for(5 * A_WHILE);
            put.line.redirect(Vec::new()); // in case another server leads by now
            stage.wait(put);
            stage.check();
        }
        stage.s.finish();
    });
}

/// Catches: a clerk that takes `WrongLeader` to mean "not executed".
#[test]
fn a_put_outlives_its_leader_5a() {
    lab_test!(|| run("Test (5A): a Put outlives its leader ...", |it| {
        (0..3).for_each(|_| it.outlive_a_leader());
    }));
}

/// Catches the same mistake as the previous test, on a Raft with pre-vote, where a follower that
/// returns does not depose its leader. Here both followers store the Put, and then stop hearing
/// from the leader. The clocks of the group run fast, so that the election ends before the clerk
/// would time out.
#[test]
fn a_put_outlives_an_election_5a() {
    lab_test!(options(), || {
        tester::require_simulator("change a server's clock");
        let stage = Stage::new("Test (5A): a Put outlives an election ...");
        let gid = stage.owner(MOVING);
        let group = stage.s.kv.cluster().group(gid);
        let set_clocks = |percent| (0..SERVERS).for_each(|i| group.set_clock_rate(i, percent));
        for _ in 0..3 {
            let put = stage.held_put(1);
            set_clocks(400);
            labrt::sleep(4 * A_WHILE); // timers that were set at the normal rate expire
            let leader = stage.leader(gid).index;
            let set_links = |faults: LinkFaults| {
                let followers = (0..SERVERS).filter(|i| *i != leader);
                followers.for_each(|follower| group.set_link(leader, follower, faults.clone()));
            };
            set_links(LinkFaults { cut_replies: true, ..LinkFaults::default() });
            put.line.open();
            labrt::sleep(A_WHILE / 6);
            set_links(LinkFaults { cut_requests: true, ..LinkFaults::default() });
            labrt::sleep(2 * A_WHILE);
            set_links(LinkFaults::default());
            set_clocks(100);
            stage.wait(put);
            stage.check();
        }
        stage.s.finish();
    });
}
