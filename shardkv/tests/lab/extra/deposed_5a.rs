//! Part 5A: clerks and the controller ask the leader of a group after it has been replaced.

use tester::kv::{Absence, DeposedLeader};
use tester::{Client, ServerName, lab_test, run_time};

use super::leaving_5a::Marker;
use super::stage::{A_WHILE, GIDS, MOVING, Running, Stage, key, options, staying};
use crate::harness::Sharded;
use crate::line::{Line, STORE_SERVER};

/// The old leader's clock is slow or stops, so it keeps its role even on a Raft with check-quorum.
/// Catches: a group whose leader answers a Get, or rejects a Put, from its own state.
#[test]
fn a_deposed_leader_gives_no_stale_answer_5a() {
    lab_test!(|| {
        let s = Sharded::new("Test (5A): a deposed leader ...", true, None);
        let group = s.kv.cluster().group(1);
        let leads = |i: usize| s.leading_among(1, |asked| asked == i).is_some();
        for (absence, puts_first) in [(Absence::Suspended, false), (Absence::SlowClock, true)] {
            DeposedLeader { absence, puts_first, max_raft_state: None }.run(&s.kv, &group, leads);
        }
        s.finish();
    });
}

/// Replaces the leaders of groups 1 and 2, and then calls `start`, whose caller uses `client` and
/// `line`. Of the caller's requests to the new leaders, the one with the index `stop` goes to the
/// old leader instead, just behind a copy of itself. That server proposes them, and then learns of
/// the later term, so the entries are never committed. The elections come first, so that the reply
/// arrives before the caller would time out. Returns the running call, and a description of the
/// fault.
fn send_to_old_leader<T>(
    stage: &Stage,
    client: &Client,
    line: &Line,
    stop: usize,
    start: impl FnOnce() -> Running<T>,
) -> (Running<T>, String) {
    let cluster = stage.s.kv.cluster();
    let old = [1, 2].map(|gid| stage.leader(gid));
    stage.situation(format!("the leaders {} and {} were paused and cut off", old[0], old[1]));
    for leader in old {
        // Its clock all but stops, so it keeps its role even on a Raft with check-quorum.
        let group = cluster.group(leader.group);
        group.pause(leader.index);
        group.set_clock_rate(leader.index, 1);
        group.disconnect_all(leader.index);
    }

    // A call to a paused server may never return, so keep the callers away from them.
    let servers = GIDS.iter().flat_map(|&gid| cluster.group(gid).server_names());
    let others: Vec<_> = servers.chain([STORE_SERVER]).filter(|it| !old.contains(it)).collect();
    let writer = stage.s.kv.make_clerk();
    for client in [client, writer.client()] {
        client.disconnect_all();
        client.connect_to(&others);
    }
    // Once the new leader has committed an entry, the old one cannot win another election.
    old.iter().for_each(|leader| stage.write(&writer, &key(staying(leader.group), 0)));
    let successor = |leader: &ServerName| {
        let index = stage.s.leading_among(leader.group, |i| i != leader.index)?;
        Some(ServerName::new(leader.group, index))
    };
    line.count(old.iter().filter_map(successor).collect(), Some(stop));
    let running = start().run_to_stop();

    let held = line.calls().pop();
    let fault = match &held {
        Some(call) => {
            format!("a deposed leader gets a call twice ({call}), and is then reconnected")
        }
        None => "the test cut off the leaders of G1 and G2, and reconnects them".to_owned(),
    };
    stage.situation(fault.clone());
    for leader in old {
        let group = cluster.group(leader.group);
        group.set_clock_rate(leader.index, 100);
        group.resume(leader.index);
    }
    if let Some(call) = held
        && let Some(&leader) = old.iter().find(|leader| leader.group == call.server.group)
    {
        stage.repeat_at(leader, &call, A_WHILE / 6);
    }
    client.connect_all();
    line.redirect(old.to_vec());
    line.open();
    line.redirect(Vec::new());
    labrt::sleep(A_WHILE / 6);
    old.iter().for_each(|leader| cluster.group(leader.group).connect_one(leader.index));
    (running, fault)
}

/// Each request of a move, a Get and a Put in turn reach a leader that cannot commit them, and the
/// caller gets its reply. Nothing may be lost or left behind. Catches: a handler that ignores an
/// error of `submit`, turns it into a final answer, or answers a repeated request from a note of
/// its arrival.
#[test]
fn a_leader_is_deposed_at_each_step_5a() {
    lab_test!(options(), || {
        tester::require_simulator("pause a server");
        let stage = Stage::new("Test (5A): a leader is deposed at each step ...");
        let (sck, clerk) = (&stage.sck, stage.s.kv.make_clerk());
        let requests = stage.stops(&stage.back_or_forth(), |call| !call.is_to_store()).len();
        for stop in 0..requests {
            let (marker, new) = (Marker::write(&stage, &clerk), stage.back_or_forth());
            let start = || stage.start_change(sck, &new);
            let (change, fault) = send_to_old_leader(&stage, &stage.client, &sck.line, stop, start);
            let fault_at = run_time();
            stage.done(change);
            let changed_at = run_time();
            stage.check();
            marker.check_deleted(&stage, &fault, fault_at, changed_at);
        }
        // A write consists of a Get and a Put.
        for stop in 0..2 {
            let writer = stage.informed_clerk();
            let line = stage.s.line_of(&writer);
            let start = || stage.start_write(&writer, &key(MOVING, 0));
            let (write, _) = send_to_old_leader(&stage, writer.client(), &line, stop, start);
            stage.wait(write);
            stage.check();
        }
        stage.s.finish();
    });
}

/// The leader that a clerk remembers is cut off from its group, but not from the clerk. The test
/// belongs to no part, because the lab does not require a timeout for one server's reply. Catches:
/// a clerk without one.
#[test]
fn a_clerk_leaves_a_deposed_leader() {
    lab_test!(options(), || {
        let stage = Stage::new("Test: a clerk leaves a deposed leader ...");
        let (reader, leader) = (stage.informed_clerk(), stage.leader(stage.owner(MOVING)));
        let group = stage.s.kv.cluster().group(leader.group);
        group.disconnect_all(leader.index);
        stage.situation(format!("the leader {leader} was cut off from its group, not from clerks"));
        stage.wait(stage.start_read(&reader, &key(MOVING, 0)));
        group.connect_one(leader.index);
        stage.s.finish();
    });
}
