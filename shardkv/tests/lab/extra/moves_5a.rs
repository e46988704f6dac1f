//! Part 5A: writes, lost replies and late requests at each step of a move.

use std::time::Duration;

use labrpc::LinkFaults;
use tester::kv::TestClerk;
use tester::lab_test;

use super::stage::{A_WHILE, GIDS, MOVING, Stage, key, options, some_of};
use crate::harness::SERVERS;
use crate::line::{Call, STORE_SERVER};

/// The latency of a message within a slow group. A commit takes twice as long.
const SLOW_LINK: Duration = Duration::from_millis(40);

/// Two servers have usually elected a leader after this time.
const ELECTION_TIME: Duration = Duration::from_millis(1500);

/// Sets the time that a message takes between the servers of a group.
fn set_latency(stage: &Stage, gid: u64, latency: Duration) {
    let group = stage.s.kv.cluster().group(gid);
    for (from, to) in (0..SERVERS).flat_map(|from| (0..SERVERS).map(move |to| (from, to))) {
        group.set_link(from, to, LinkFaults { latency, ..LinkFaults::default() });
    }
}

/// While a change is stopped, `writer` writes to the moving shard. If it succeeds, `reader` reads
/// the key. Both may have to wait for the change. The returned function waits for them.
pub fn use_shard<'a>(
    stage: &'a Stage,
    writer: &TestClerk,
    reader: &TestClerk,
) -> impl FnOnce() + use<'a> {
    let write = stage.start_write(writer, &key(MOVING, 0));
    write.run_for(A_WHILE);
    let read = write.has_returned().then(|| stage.start_read(reader, &key(MOVING, 0)));
    if let Some(read) = &read {
        read.run_for(A_WHILE);
    }
    move || {
        stage.wait(write);
        read.map(|read| stage.wait(read));
    }
}

/// Two groups swap two shards. At each point where the controller is stopped, the other shards of
/// both groups are served, and clerks use the moving shard. Then two Puts reach the old group, just
/// ahead of the controller's call and just behind it, so that all three are in the log together.
/// One more Put arrives after the move.
#[test]
fn writes_at_each_step_of_a_move_5a() {
    lab_test!(options(), || {
        let stage = Stage::new("Test (5A): writes at each step of a move ...");
        let all = stage.stops(&stage.swapped(), |_| true);
        // A Put just ahead of the call may delay it until the Put behind it has caught up, and then
        // both are committed together. So each call to a group is also tried without a Put ahead.
        let alone = stage.stops(&stage.swapped(), |call| !call.is_to_store());
        let cases = all.iter().map(|&stop| (stop, true));
        for (stop, has_put_ahead) in cases.chain(alone.iter().map(|&stop| (stop, false))) {
            let (from, [reader, outdated]) =
                (stage.owner(MOVING), [(); 2].map(|()| stage.informed_clerk()));
            let [ahead, behind, late] = [1, 2, 3].map(|nth| stage.held_put(nth));
            let change = stage.stop_change(&stage.sck, &stage.swapped(), stop);
            let what =
                format!("the test starts writes with the controller stopped {}", change.place());
            stage.situation(what.clone());
            stage.write_staying(&[1, 2]);
            let used = use_shard(&stage, &stage.s.kv.make_clerk(), &reader);

            stage.situation(what);
            set_latency(&stage, from, SLOW_LINK);
            let mut order = [&ahead.line, &change.line, &behind.line];
            order.rotate_left(usize::from(!has_put_ahead));
            for line in order {
                line.open();
                labrt::sleep(SLOW_LINK / 2);
            }
            labrt::sleep(2 * SLOW_LINK);
            set_latency(&stage, from, Duration::ZERO);

            stage.done(change);
            used();
            stage.wait(ahead);
            stage.wait(behind);
            stage.check_with(&outdated, late);
        }
        stage.s.finish();
    });
}

/// At each stop, the old or the new owner elects another leader, and clerks then use the moving
/// shard. Catches: a step that changes only the leader's state, because it bypasses the log.
#[test]
fn a_leader_changes_at_each_step_of_a_move_5a() {
    lab_test!(options(), || {
        let stage = Stage::new("Test (5A): a leader changes at each step of a move ...");
        let stops = stage.stops(&stage.back_or_forth(), |call| !call.is_to_store());
        for (stop, is_old_owner) in stops.into_iter().flat_map(|it| [(it, true), (it, false)]) {
            let gid = if is_old_owner { stage.owner(MOVING) } else { 3 - stage.owner(MOVING) };
            let [writer, reader] = [(); 2].map(|()| stage.informed_clerk());
            let change = stage.stop_change(&stage.sck, &stage.back_or_forth(), stop);
            let what = format!(
                "G{gid}'s leader was cut off with the controller stopped {}",
                change.place()
            );
            let (group, leader) = (stage.s.kv.cluster().group(gid), stage.leader(gid).index);
            group.disconnect_all(leader);
            labrt::sleep(ELECTION_TIME);
            group.connect_one(leader);
            labrt::sleep(A_WHILE);
            stage.situation(what.clone());
            let used = use_shard(&stage, &writer, &reader);
            stage.situation(what);
            change.line.open();
            stage.done(change);
            used();
            stage.check();
        }
        stage.s.finish();
    });
}

/// The old group executes a Put, and the reply is lost. The clerk's next attempt arrives after the
/// move. The new group rejects that attempt because its version is out of date. The first attempt
/// took effect, so the clerk must not return `ErrVersion`.
#[test]
fn a_put_loses_its_reply_before_a_move_5a() {
    lab_test!(options(), || {
        let stage = Stage::new("Test (5A): a Put loses its reply before a move ...");
        for _ in 0..2 {
            let put = stage.held_put(1);
            put.line.lose_replies();
            labrt::sleep(A_WHILE);
            stage.change(&stage.sck, &stage.back_or_forth());
            stage.situation("the test dropped any reply to a Put before the move".to_owned());
            put.line.open();
            stage.wait(put);
            stage.check();
        }
        stage.s.finish();
    });
}

/// Each call of the controller is executed, and its reply is lost, once or twice in a row. Before
/// the controller repeats the call, a clerk that knows the new owner from an earlier configuration
/// makes a write.
#[test]
fn a_controller_loses_each_reply_5a() {
    lab_test!(options(), || {
        let stage = Stage::starting("Test (5A): a controller loses each reply ...", true);
        let mut writer = stage.informed_clerk();
        let stops = stage.stops(&stage.back_or_forth(), |_| true);
        for (stop, losses) in [1, 2].into_iter().flat_map(|n| stops.iter().map(move |&it| (it, n)))
        {
            let [reader, next_writer] = [(); 2].map(|()| stage.informed_clerk());
            let change = stage.stop_change(&stage.sck, &stage.back_or_forth(), stop);
            let what = format!(
                "the controller was stopped {}; the test lets that call pass and drops any reply{}",
                change.place(),
                if losses == 1 { "" } else { ", and does the same with a retry" }
            );
            stage.situation(what.clone());
            // Send each retry to the leader. The controller would usually try another server, which
            // would not execute the call.
            change.line.redirect(stage.leaders());
            for _ in 0..losses {
                change.line.lose_replies();
                labrt::sleep(A_WHILE);
            }
            change.line.redirect(Vec::new());
            let used = use_shard(&stage, &writer, &reader);
            stage.situation(what);
            change.line.open();
            stage.done(change);
            used();
            stage.check();
            writer = next_writer;
        }
        stage.s.finish();
    });
}

/// The leader of the old group sends a Put to its followers, and is cut off before it learns that
/// the Put is committed. The rest of the group hands the shard over. The cut-off leader is still
/// reachable by clerks. It must not return a stale value, and its `WrongLeader` does not mean that
/// the Put had no effect.
#[test]
fn a_leader_misses_a_move_5a() {
    lab_test!(options(), || {
        let stage = Stage::new("Test (5A): a leader misses a move ...");
        let cluster = stage.s.kv.cluster();
        for _ in 0..2 {
            let (reader, put, new) =
                (stage.informed_clerk(), stage.held_put(1), stage.back_or_forth());
            let leader = stage.leader(stage.owner(MOVING));
            let group = cluster.group(leader.group);
            let set_links = |faults: LinkFaults| {
                (0..SERVERS).for_each(|to| group.set_link(leader.index, to, faults.clone()));
            };
            set_links(LinkFaults { cut_replies: true, ..LinkFaults::default() });
            put.line.open();
            labrt::sleep(A_WHILE / 2);
            group.disconnect_all(leader.index);
            set_links(LinkFaults::default());

            // A call to the old leader may never return, so keep the controller and the writer away
            // from it.
            let servers = GIDS.iter().flat_map(|&gid| cluster.group(gid).server_names());
            let others: Vec<_> = servers.chain([STORE_SERVER]).filter(|it| *it != leader).collect();
            let writer = stage.s.kv.make_clerk();
            for client in [&stage.client, writer.client()] {
                client.disconnect_all();
                client.connect_to(&others);
            }
            let what =
                format!("{leader} was cut off from its group as the leader, before the move");
            stage.situation(what.clone());
            stage.done(stage.start_change(&stage.sck, &new));
            stage.write(&writer, &key(MOVING, 0));

            stage.situation(what.clone());
            let read = stage.start_read(&reader, &key(MOVING, 0));
            read.run_for(A_WHILE);
            stage.situation(what);
            group.connect_one(leader.index);
            stage.client.connect_all();
            stage.wait(read);
            stage.wait(put);
            stage.check();
        }
        stage.s.finish();
    });
}

/// The requests that the controller has sent to groups, for each move so far.
#[derive(Default)]
pub struct Requests(Vec<(u64, Vec<Call>)>);

impl Requests {
    /// Moves the shard back or forth, and keeps the requests.
    pub fn make_move(&mut self, stage: &Stage) {
        stage.change(&stage.sck, &stage.back_or_forth());
        self.keep_last_move(stage);
    }

    fn keep_last_move(&mut self, stage: &Stage) {
        let mut calls = stage.sck.line.calls();
        calls.retain(|call| !call.is_to_store());
        self.0.push((stage.config().num().get(), calls));
    }

    /// Lists the requests of the last `moves` moves, or a sample if there are many. Each is a pair
    /// of how many moves ago it was sent (0 for the latest) and its index in that move.
    pub fn recent(&self, moves: usize) -> Vec<(usize, usize)> {
        let recent = self.0.iter().rev().take(moves).enumerate();
        some_of(recent.flat_map(|(ago, it)| (0..it.1.len()).map(move |at| (ago, at))).collect())
    }

    /// Delivers a request from [`Requests::recent`] again. `when` completes the description in
    /// reports.
    pub fn repeat(&self, stage: &Stage, (ago, at): (usize, usize), when: &str) {
        let (num, calls) = &self.0[self.0.len() - 1 - ago];
        if let Some(call) = calls.get(at) {
            stage.situation(format!("{call} of configuration {num} was sent again{when}"));
            stage.repeat(call);
        }
    }
}

/// A shard moves back and forth. After each move, one request of the last three moves arrives
/// again.
#[test]
fn requests_arrive_after_their_move_5a() {
    lab_test!(options(), || {
        let stage = Stage::new("Test (5A): requests arrive after their move ...");
        let mut requests = Requests::default();
        (0..3).for_each(|_| requests.make_move(&stage));
        for request in requests.recent(3) {
            let (outdated, late) = (stage.informed_clerk(), stage.held_put(1));
            requests.make_move(&stage);
            stage.check();
            requests.repeat(&stage, request, "");
            stage.check_with(&outdated, late);
        }
        stage.s.finish();
    });
}

/// The requests of the last two moves arrive again in the middle of the next one, between a call
/// whose reply is lost and its repetition.
#[test]
fn requests_arrive_during_a_later_move_5a() {
    lab_test!(options(), || {
        let stage = Stage::new("Test (5A): requests arrive during a later move ...");
        let stops = stage.stops(&stage.back_or_forth(), |call| !call.is_to_store());
        let mut requests = Requests::default();
        (0..2).for_each(|_| requests.make_move(&stage));
        for stop in stops {
            stage.check();
            let change = stage.stop_change(&stage.sck, &stage.back_or_forth(), stop);
            let what = format!(
                "the controller was stopped {}; the test let that call pass, dropped any reply, \
                 and repeated requests of two earlier moves",
                change.place()
            );
            change.line.lose_replies();
            labrt::sleep(A_WHILE);
            requests.recent(2).into_iter().for_each(|request| requests.repeat(&stage, request, ""));
            stage.situation(what);
            change.line.open();
            stage.done(change);
            requests.keep_last_move(&stage);
            stage.check();
        }
        stage.s.finish();
    });
}

/// A follower is cut off in the middle of a move, and stays there while the shard is written and
/// moves back. The next move asks that follower first. Catches: a server that answers a step of a
/// move from its own copy, without going through the log.
#[test]
fn a_follower_stays_in_an_old_move_5a() {
    lab_test!(options(), || {
        let stage = Stage::new("Test (5A): a follower stays in an old move ...");
        let clerk = stage.s.kv.make_clerk();
        for stop in stage.stops(&stage.back_or_forth(), |call| !call.is_to_store()) {
            let gid = stage.owner(MOVING);
            let group = stage.s.kv.cluster().group(gid);
            let change = stage.stop_change(&stage.sck, &stage.back_or_forth(), stop);
            labrt::sleep(Duration::from_millis(300)); // the followers execute the steps so far
            let behind = (stage.leader(gid).index + 1) % SERVERS;
            group.disconnect_all(behind);
            stage.situation(format!(
                "G{gid}.S{behind} was cut off with the controller stopped {}; two moves later, the \
                 test lets the controller reach only this server and the store for up to 3 s",
                change.place()
            ));
            change.line.open();
            stage.done(change);
            stage.write(&clerk, &key(MOVING, 0));
            stage.done(stage.start_change(&stage.sck, &stage.back_or_forth()));

            stage.client.disconnect_all();
            stage.client.connect_to(&[group.server_name(behind), STORE_SERVER]);
            let change = stage.start_change(&stage.sck, &stage.back_or_forth());
            change.run_for(Duration::from_secs(3));
            stage.client.connect_all();
            stage.done(change);
            group.connect_one(behind);
            stage.check();
        }
        stage.s.finish();
    });
}
