//! Part 5A: a Put is interrupted, and its clerk has to repeat it. If the first copy has taken
//! effect, the clerk must not return `ErrVersion`, which the fixture checks for every Put.
//!
//! A solution has new clerks and handlers in this lab, and may repeat the mistakes of lab 4 in
//! them. So the first tests run the [`Scenarios`] of lab 4 on a single group. The others hold a Put
//! back at its clerk's proxy, and release it into a move or an election.

use std::time::Duration;

use labrpc::LinkFaults;
use tester::kv::{Meanwhile, Scenarios};
use tester::{Group, lab_test};

use super::move_fixture::{
    BOTH_OWNERS, DELIVERY_TIME, MAX_RAFT_STATE, MOVING_SHARD, MoveFixture, NORMAL_CLOCK_RATE,
    long_test,
};
use crate::harness::{Fixture, SERVERS, Setup};

/// How often a test lets a Put outlive its leader. Whether the clerk then gets `WrongLeader` or a
/// timeout depends on the timing of the election.
const ELECTION_ROUNDS: usize = 3;

/// Runs scenarios of lab 4 on group 1, which owns all shards.
fn run_scenarios(title: &str, body: fn(&mut Scenarios)) {
    let setup = Setup {
        max_raft_state: Some(MAX_RAFT_STATE),
        is_strict: true,
        is_plain_raft: true,
        ..Setup::default()
    };
    let fixture = Fixture::with_setup(title, setup);
    let raft_of = {
        let fixture = fixture.clone();
        Box::new(move |server| fixture.raft(1, server))
    };

    body(&mut Scenarios::versioned(&fixture.kv, fixture.group(1), raft_of));
    fixture.finish();
}

/// Puts are rejected, time out, or lose their reply while the group goes through an election, a
/// restart or a snapshot. Catches: a clerk that confuses first requests and retries.
#[test]
fn a_put_is_retried_in_its_group_5a() {
    lab_test!(|| run_scenarios("Test (5A): a Put is retried in its group ...", |scenarios| {
        scenarios.restart_with_an_empty_state(MAX_RAFT_STATE);
        scenarios.reject_puts();
        scenarios.lose_a_reply(Meanwhile::Nothing);
        scenarios.lose_a_reply(Meanwhile::NewLeader);
        scenarios.lose_a_reply(Meanwhile::RestartFromSnapshots(MAX_RAFT_STATE));
        scenarios.lose_a_reply(Meanwhile::InstalledSnapshot(MAX_RAFT_STATE));
        scenarios.follow_a_timeout();
    }));
}

/// A leader replicates a Put and is cut off, and its successor rejects the retry. Catches: a clerk
/// that notices a retry only after it has tried every server.
#[test]
fn a_put_is_retried_at_the_next_leader_5a() {
    /// Enough for the leader to move both forwards and backwards in the clerk's list.
    const ROUNDS: usize = 6;

    lab_test!(|| run_scenarios(
        "Test (5A): a Put is retried at the next leader ...",
        |scenarios| {
            for _ in 0..ROUNDS {
                scenarios.retry_at_the_next_leader();
            }
        }
    ));
}

/// Gets and Puts wait at a leader without a majority, until its successor replaces their entries.
/// Catches: a handler that turns an error of `submit` into an answer.
#[test]
fn calls_wait_at_a_deposed_leader_5a() {
    lab_test!(|| run_scenarios("Test (5A): stranded calls ...", Scenarios::strand_calls));
}

/// A leader replicates a Put, is deposed by a follower that returns, and replies `WrongLeader`. The
/// next leader commits the Put. Catches: a clerk that takes `WrongLeader` to mean "not executed".
#[test]
fn a_put_outlives_its_leader_5a() {
    lab_test!(|| run_scenarios("Test (5A): a Put outlives its leader ...", |scenarios| {
        for _ in 0..ELECTION_ROUNDS {
            scenarios.outlive_a_leader();
        }
    }));
}

/// Catches the same mistake as the previous test, on a Raft with pre-vote, where a follower that
/// returns does not depose its leader. Here both followers store the Put, and then stop hearing
/// from the leader.
#[test]
fn a_put_outlives_an_election_5a() {
    /// At this rate, in percent, the election ends before the clerk would time out.
    const FAST_CLOCK_RATE: u32 = 400;
    /// The time in which the timers that were set at the normal rate expire.
    const OLD_TIMERS_EXPIRE: Duration = Duration::from_millis(1200);
    /// Enough for an election at the fast rate.
    const ELECTION_TIME: Duration = Duration::from_millis(600);

    lab_test!(long_test(), || {
        tester::require_simulator("change a server's clock");
        let fixture = MoveFixture::new("Test (5A): a Put outlives an election ...");
        let gid = fixture.owner_of(MOVING_SHARD);
        let group = fixture.group(gid);
        let lost_replies = LinkFaults { cut_replies: true, ..LinkFaults::default() };
        let lost_requests = LinkFaults { cut_requests: true, ..LinkFaults::default() };

        for _ in 0..ELECTION_ROUNDS {
            let put = fixture.hold_put();
            set_clock_rates(&group, FAST_CLOCK_RATE);
            labrt::sleep(OLD_TIMERS_EXPIRE);
            let leader = fixture.wait_for_leader(gid).index;

            // The followers store the Put, but the leader cannot commit it.
            set_links_to_followers(&group, leader, &lost_replies);
            put.proxy.open();
            labrt::sleep(DELIVERY_TIME);

            // They miss its heartbeats, and elect a successor that has the Put.
            set_links_to_followers(&group, leader, &lost_requests);
            labrt::sleep(ELECTION_TIME);

            set_links_to_followers(&group, leader, &LinkFaults::default());
            set_clock_rates(&group, NORMAL_CLOCK_RATE);
            fixture.wait_for(put);
            fixture.check_data();
        }
        fixture.finish();
    });
}

fn set_clock_rates(group: &Group, percent: u32) {
    for server in 0..SERVERS {
        group.set_clock_rate(server, percent);
    }
}

/// Applies `faults` to the leader's RPCs. The RPCs of the followers are not affected.
fn set_links_to_followers(group: &Group, leader: usize, faults: &LinkFaults) {
    for follower in (0..SERVERS).filter(|&server| server != leader) {
        group.set_link(leader, follower, faults.clone());
    }
}

/// What becomes of the retry that a clerk sends to the old group after the shard has left.
#[derive(Clone, Copy)]
enum Retry {
    GetsWrongGroup,
    IsLost,
}

/// The old group executes a Put, its reply is lost, and the shard moves. The first server that the
/// clerk then asks in the new group is its leader, so only the clerk's memory of the old group can
/// tell it that this is a retry. Catches: a clerk that starts afresh with each group.
#[test]
fn a_clerk_remembers_its_put_at_the_next_group_5a() {
    const ROUNDS: usize = 2;

    lab_test!(long_test(), || {
        let fixture = MoveFixture::new("Test (5A): a Put is retried at the next group ...");
        for _ in 0..ROUNDS {
            retry_put_after_move(&fixture, Retry::GetsWrongGroup);
            retry_put_after_move(&fixture, Retry::IsLost);
        }
        fixture.finish();
    });
}

fn retry_put_after_move(fixture: &MoveFixture, retry: Retry) {
    /// The time in which a clerk usually gives up on the old group and asks the new one.
    const SEARCH_TIME: Duration = Duration::from_millis(1500);

    // The Put takes effect in the old group, and its retry is held until the shard has moved.
    let put = fixture.hold_put();
    let config = fixture.config_after_move();
    put.proxy.send_and_lose_replies();
    labrt::sleep(DELIVERY_TIME);
    fixture.change_to(&fixture.mover, &config);

    // The redirection spares the clerk a `WrongLeader`, which would also mark its Put as a retry.
    match retry {
        Retry::GetsWrongGroup => {
            put.proxy.redirect_to(BOTH_OWNERS.map(|gid| fixture.wait_for_leader(gid)).to_vec());
            put.proxy.open();
        }
        Retry::IsLost => {
            put.proxy.redirect_to(vec![fixture.wait_for_leader(fixture.owner_of(MOVING_SHARD))]);
            put.proxy.open_and_lose_requests();
        }
    }
    put.run_for(SEARCH_TIME);

    // Another server may lead by now, so the clerk must be free to find it.
    put.proxy.end_redirection();
    fixture.wait_for(put);
    fixture.check_data();
}
