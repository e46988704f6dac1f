//! Part 5A: a Put is interrupted, and its clerk has to repeat it.
//!
//! If the first copy has taken effect, the repetition is rejected, because its version is out of
//! date. The clerk must not pass that `ErrVersion` on, since it would tell the application that the
//! Put had no effect. The fixture checks this for every Put, so the tests need no assertions.
//!
//! A solution has new clerks and handlers in this lab, and may repeat the mistakes of lab 4 in
//! them. So the first tests run the [`Scenarios`] of lab 4 on a single group. The others hold a Put
//! back at its clerk's proxy, and release it into an election or a move.

use std::time::Duration;

use labrpc::LinkFaults;
use tester::kv::{Meanwhile, Scenarios};
use tester::{Group, lab_test};

use super::move_fixture::{
    BOTH_OWNERS, DELIVERY_TIME, MAX_RAFT_STATE, MOVING_SHARD, MoveFixture, NORMAL_CLOCK_RATE,
    long_test,
};
use crate::harness::{FIRST_GID, Fixture, SERVERS, Setup};

/// How often a test lets a Put outlive its leader. Whether the clerk then gets `WrongLeader` or a
/// timeout depends on the timing of the election.
const ELECTION_ROUNDS: usize = 3;

// ---- the scenarios of lab 4 ----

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
        Box::new(move |server| fixture.raft(FIRST_GID, server))
    };

    body(&mut Scenarios::versioned(&fixture.kv, fixture.group(FIRST_GID), raft_of));
    fixture.finish();
}

/// Puts are rejected, time out, or lose their reply while the group goes through an election, a
/// restart or a snapshot. Catches: a clerk that confuses first requests and retries.
#[test]
fn a_put_is_retried_in_its_group_5a() {
    lab_test!(|| run_scenarios("Test (5A): a Put is retried in its group ...", |scenarios| {
        // This comes first, because it needs a group without keys.
        scenarios.restart_with_an_empty_state(MAX_RAFT_STATE);

        // Puts with a wrong version must fail, both as first requests and as retries.
        scenarios.reject_puts();

        // A Put is executed, and its retry arrives only after each of these events.
        scenarios.lose_a_reply(Meanwhile::Nothing);
        scenarios.lose_a_reply(Meanwhile::NewLeader);
        scenarios.lose_a_reply(Meanwhile::RestartFromSnapshots(MAX_RAFT_STATE));
        scenarios.lose_a_reply(Meanwhile::InstalledSnapshot(MAX_RAFT_STATE));

        // A Put that has timed out must not confuse the clerk's next one.
        scenarios.follow_a_timeout();
    }));
}

/// A leader replicates a Put and is cut off, and its successor rejects the retry. Catches: a clerk
/// that notices a retry only after it has tried every server.
#[test]
fn a_put_is_retried_at_the_next_leader_5a() {
    /// Enough for the leader to move both forwards and backwards in the clerk's list.
    const ROUNDS: usize = 6;

    let title = "Test (5A): a Put is retried at the next leader ...";
    lab_test!(move || run_scenarios(title, |scenarios| {
        for _ in 0..ROUNDS {
            scenarios.retry_at_the_next_leader();
        }
    }));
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

// ---- a Put that is released into an election ----

/// Catches the same mistake as the previous test, on a Raft with pre-vote, where a follower that
/// returns does not depose its leader. Here both followers store the Put, and then stop hearing
/// from the leader.
#[test]
fn a_put_outlives_an_election_5a() {
    lab_test!(long_test(), || {
        tester::verdicts::require_simulator("change a server's clock");
        let fixture = MoveFixture::new("Test (5A): a Put outlives an election ...");
        let gid = fixture.owner_of(MOVING_SHARD);
        let group = fixture.group(gid);
        for _ in 0..ELECTION_ROUNDS {
            replace_leader_during_put(&fixture, gid, &group);
        }
        fixture.finish();
    });
}

/// Lets one leader of the group replicate a Put, and its successor commit it.
fn replace_leader_during_put(fixture: &MoveFixture, gid: u64, group: &Group) {
    /// At this rate, in percent, the election ends before the clerk would time out.
    const FAST_CLOCK_RATE: u32 = 400;
    /// The time in which the timers that were set at the normal rate expire.
    const OLD_TIMERS_EXPIRE: Duration = Duration::from_millis(1200);
    /// Enough for an election at the fast rate.
    const ELECTION_TIME: Duration = Duration::from_millis(600);

    let lost_replies = LinkFaults { cut_replies: true, ..LinkFaults::default() };
    let lost_requests = LinkFaults { cut_requests: true, ..LinkFaults::default() };

    // The Put waits at its proxy until the servers' timers run fast.
    let put = fixture.hold_put();
    set_clock_rates(group, FAST_CLOCK_RATE);
    labrt::sleep(OLD_TIMERS_EXPIRE);
    let leader = fixture.wait_for_leader(gid).index;

    // The followers store the Put, but the leader cannot commit it.
    set_links_to_followers(group, leader, &lost_replies);
    put.proxy.open();
    labrt::sleep(DELIVERY_TIME);

    // They miss its heartbeats, and elect a successor that has the Put.
    set_links_to_followers(group, leader, &lost_requests);
    labrt::sleep(ELECTION_TIME);

    // The network heals, and the clerk's result must agree with what the key holds.
    set_links_to_followers(group, leader, &LinkFaults::default());
    set_clock_rates(group, NORMAL_CLOCK_RATE);
    fixture.wait_for(put);
    fixture.check_data();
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

// ---- a Put that is released into a move ----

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
    /// Each round moves the shard there and back.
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

/// Makes one move between the execution of a Put and its retry.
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
