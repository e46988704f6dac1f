//! Part 5A: clerks and the controller ask the leader of a group after it has been replaced.
//!
//! Such a *deposed* leader does not know of its successor. Its state is stale, and the entries that
//! it appends are never committed, so it must not give a final answer to any request.
//!
//! To choose which request goes there, a test lets the caller's proxy hold back the request with a
//! certain index, the *stop*, and then redirects it. The fixture checks all answers of clerks.

use tester::kv::{Absence, DeposedLeader};
use tester::timeline::run_time;
use tester::{ServerName, lab_test};

use super::marker::{InjectedFault, Markers};
use super::move_fixture::{
    BOTH_OWNERS, DELIVERY_TIME, MOVING_SHARD, MoveFixture, NORMAL_CLOCK_RATE, connect_only_to,
    long_test, main_key, staying_shard,
};
use crate::harness::{FIRST_GID, Fixture};
use crate::proxy::{Call, Proxy};
use crate::witness::DELETION_HINT;

/// The old leader's clock is slow or stops, so it keeps its role even on a Raft with check-quorum.
/// Catches: a group whose leader answers a Get, or rejects a Put, from its own state.
#[test]
fn a_deposed_leader_gives_no_stale_answer_5a() {
    lab_test!(|| {
        let fixture = Fixture::new("Test (5A): a deposed leader ...");
        let group = fixture.group(FIRST_GID);
        let claims_to_lead =
            |server| fixture.leader_among(FIRST_GID, |index| index == server).is_some();

        // These are the scenarios of lab 4, on a group that owns all shards.
        for scenario in [
            DeposedLeader { absence: Absence::Suspended, puts_first: false, max_raft_state: None },
            DeposedLeader { absence: Absence::SlowClock, puts_first: true, max_raft_state: None },
        ] {
            scenario.run(&fixture.kv, &group, claims_to_lead);
        }
        fixture.finish();
    });
}

/// Each request of a move, a Get and a Put in turn reach a leader that cannot commit them, and the
/// caller gets its reply. Nothing may be lost or left behind. Catches: a handler that ignores an
/// error of `submit`, turns it into a final answer, or answers a repeated request from a note of
/// its arrival.
#[test]
fn a_leader_is_deposed_at_each_step_5a() {
    /// A write consists of a Get and a Put.
    const REQUESTS_PER_WRITE: usize = 2;

    lab_test!(long_test(), || {
        tester::verdicts::require_simulator("pause a server");
        let fixture = MoveFixture::new("Test (5A): a leader is deposed at each step ...");

        let requests_per_move = fixture.find_stops_at_groups().len();
        for stop in 0..requests_per_move {
            move_through_deposed_leader(&fixture, stop);
        }
        for stop in 0..REQUESTS_PER_WRITE {
            write_through_deposed_leader(&fixture, stop);
        }
        fixture.finish();
    });
}

/// The leader that a clerk remembers is cut off from its group, but not from the clerk. The test
/// belongs to no part, because the lab does not require a timeout for one server's reply. Catches:
/// a clerk without one.
#[test]
fn a_clerk_leaves_a_deposed_leader() {
    lab_test!(long_test(), || {
        let fixture = MoveFixture::new("Test: a clerk leaves a deposed leader ...");
        let reader = fixture.make_informed_clerk();
        let leader = fixture.wait_for_leader(fixture.owner_of(MOVING_SHARD));

        let group = fixture.group(leader.group);
        group.disconnect_all(leader.index);
        fixture
            .describe(format!("the leader {leader} was cut off from its group, not from clerks"));
        fixture.read(&reader, &main_key(MOVING_SHARD));

        group.connect_one(leader.index);
        fixture.finish();
    });
}

/// Moves a shard, and sends the controller's request number `stop` to a deposed leader.
fn move_through_deposed_leader(fixture: &MoveFixture, stop: usize) {
    // A marker is a random value in the shard, which shows whether the old copy is deleted.
    let config = fixture.config_after_move();
    let markers = Markers::write(fixture, &config);

    let controller = &fixture.mover;
    let deposed = depose_leaders(fixture, &controller.proxy);
    hold_call_to_successors(fixture, &controller.proxy, &deposed, stop);
    let change = fixture.start_change(controller, &config).run_to_stop();
    let fault = send_held_call_to_deposed(fixture, &change.proxy, &deposed);

    fixture.expect_done(change);
    fixture.check_data();
    markers.check_deleted(fixture, &fault);
}

/// Writes a key, and sends the clerk's request number `stop` to a deposed leader.
fn write_through_deposed_leader(fixture: &MoveFixture, stop: usize) {
    let writer = fixture.make_informed_clerk();
    let proxy = fixture.proxy_of(&writer);

    let deposed = depose_leaders(fixture, &proxy);
    hold_call_to_successors(fixture, &proxy, &deposed, stop);
    let write = fixture.start_write(&writer, &main_key(MOVING_SHARD)).run_to_stop();
    send_held_call_to_deposed(fixture, &proxy, &deposed);

    fixture.wait_for(write);
    fixture.check_data();
}

/// Pauses and cuts off the leaders of groups 1 and 2, and returns them once they are replaced.
///
/// This happens before `caller` sends the request under test. If the elections came afterwards, the
/// caller would time out before it got the deposed leader's reply.
fn depose_leaders(fixture: &MoveFixture, caller: &Proxy) -> [ServerName; 2] {
    /// At this rate, in percent, a leader keeps its role even on a Raft with check-quorum.
    const CRAWLING_CLOCK_RATE: u32 = 1;

    let deposed = BOTH_OWNERS.map(|gid| fixture.wait_for_leader(gid));
    let [first, second] = deposed;
    fixture.describe(format!("the leaders {first} and {second} were paused and cut off"));
    for leader in deposed {
        let group = fixture.group(leader.group);
        group.pause(leader.index);
        group.set_clock_rate(leader.index, CRAWLING_CLOCK_RATE);
        group.disconnect_all(leader.index);
    }

    // A call to a paused server may never return, so keep the callers away from them.
    let running_servers = fixture.servers_except(&deposed);
    let writer = fixture.make_clerk();
    connect_only_to(caller.client(), &running_servers);
    connect_only_to(writer.client(), &running_servers);

    // Once the new leader has committed an entry, the old one cannot win another election.
    for gid in BOTH_OWNERS {
        fixture.write(&writer, &main_key(staying_shard(gid)));
    }

    deposed
}

/// Makes `caller` hold back its request number `stop` to the successors of the `deposed` leaders.
fn hold_call_to_successors(
    fixture: &MoveFixture,
    caller: &Proxy,
    deposed: &[ServerName],
    stop: usize,
) {
    let successors = deposed.iter().filter_map(|leader| {
        let index = fixture.leader_among(leader.group, |index| index != leader.index)?;
        Some(ServerName::new(leader.group, index))
    });
    caller.close_after(stop, successors.collect());
}

/// Delivers the call that `caller` holds twice to the deposed leader of its group. That server
/// appends both requests to its log, and is then reconnected and learns that it was replaced.
///
/// If the caller has made too few requests to reach its stop, the only fault is the reconnection.
fn send_held_call_to_deposed(
    fixture: &MoveFixture,
    caller: &Proxy,
    deposed: &[ServerName],
) -> InjectedFault {
    let held_call = caller.counted_calls().pop();
    let description = describe_fault(held_call.as_ref());
    fixture.describe(&description);

    // The old leaders run again, but are still cut off from their groups.
    for leader in deposed {
        let group = fixture.group(leader.group);
        group.set_clock_rate(leader.index, NORMAL_CLOCK_RATE);
        group.resume(leader.index);
    }

    // A copy of the call arrives first, so that the original looks like a repetition.
    let delivered_at = run_time();
    if let Some(call) = &held_call
        && let Some(&leader) = deposed.iter().find(|leader| leader.group == call.server.group)
    {
        fixture.deliver_copy(call, leader, DELIVERY_TIME);
    }
    release_held_call_to(caller, deposed);

    for leader in deposed {
        fixture.group(leader.group).connect_one(leader.index);
    }
    let injected_at = if held_call.is_some() { delivered_at } else { run_time() };
    InjectedFault { description, injected_at, hint: DELETION_HINT }
}

/// Redirects the held call to one of `servers`. The caller's retries go wherever it sends them.
fn release_held_call_to(caller: &Proxy, servers: &[ServerName]) {
    caller.client().connect_all();
    caller.redirect_to(servers.to_vec());
    caller.open();
    caller.end_redirection();
    labrt::sleep(DELIVERY_TIME);
}

fn describe_fault(held_call: Option<&Call>) -> String {
    match held_call {
        Some(call) => {
            format!("a deposed leader gets a call twice ({call}), and is then reconnected")
        }
        None => "the test cut off the leaders of G1 and G2, and reconnects them".to_owned(),
    }
}
