//! Part 5A: a snapshot contains all that a group knows about its shards.

use std::time::Duration;

use tester::lab_test;

use super::moves_5a::{Requests, use_shard};
use super::stage::{Stage, options, staying};
use crate::harness::SERVERS;

/// The groups between which the shard moves.
const BOTH: [u64; 2] = [1, 2];

fn take_snapshots(stage: &Stage) {
    stage.write_staying(&BOTH);
    stage.s.force_snapshots(&stage.s.kv.make_clerk(), &BOTH.map(staying));
}

/// Restarts both groups, after their snapshots have replaced all entries about the moving shard.
pub fn restart_from_snapshots(stage: &Stage) {
    take_snapshots(stage);
    BOTH.iter().for_each(|&gid| stage.s.shutdown(gid));
    BOTH.iter().for_each(|&gid| stage.s.start_servers(gid));
    stage.write_staying(&BOTH);
}

/// Each request of a move in turn is executed, its reply is lost, and both groups restart. At the
/// end they restart once more, and the requests of the last moves arrive again.
#[test]
fn groups_restart_from_snapshots_5a() {
    lab_test!(options(), || {
        let stage = Stage::new("Test (5A): groups restart from snapshots ...");
        for stop in stage.stops(&stage.back_or_forth(), |call| !call.is_to_store()) {
            let [reader, outdated] = [(); 2].map(|()| stage.informed_clerk());
            let late = stage.held_put(1);
            let change = stage.stop_change(&stage.sck, &stage.back_or_forth(), stop);
            stage.situation(format!(
                "the controller was stopped {}; the test lets that call pass, drops any reply, and \
                 restarts G1 and G2",
                change.place()
            ));
            change.line.lose_replies();
            restart_from_snapshots(&stage);
            // The controller may have the data already, so a write must not be accepted now.
            let used = use_shard(&stage, &stage.s.kv.make_clerk(), &reader);
            change.line.open();
            stage.done(change);
            used();
            stage.check_with(&outdated, late);
        }

        let mut requests = Requests::default();
        (0..2).for_each(|_| requests.make_move(&stage));
        let (outdated, late) = (stage.informed_clerk(), stage.held_put(1));
        requests.make_move(&stage);
        stage.check();
        restart_from_snapshots(&stage);
        for request in requests.recent(3) {
            requests.repeat(&stage, request, " after G1 and G2 had restarted");
            stage.check();
        }
        stage.check_with(&outdated, late);
        stage.s.finish();
    });
}

/// Reconnects a server that has missed entries, and makes it the leader. To do so, it commits an
/// entry without the third server and shuts the leader down. Of the two servers that remain, only
/// `server` has that entry, so only it can win the election. Returns the server that was shut down
/// for this, if any.
fn make_leader(stage: &Stage, gid: u64, server: usize) -> Option<usize> {
    let group = stage.s.kv.cluster().group(gid);
    group.connect_one(server);
    // Reconnecting the server may cause an election.
    labrt::sleep(Duration::from_secs(2));
    let leader = Some(stage.leader(gid).index).filter(|&leader| leader != server)?;
    let third = (0..SERVERS).find(|i| ![leader, server].contains(i)).expect("three servers");
    group.disconnect_all(third);
    stage.write_staying(&[gid]);
    group.shutdown_server(leader);
    group.connect_one(third);
    stage.write_staying(&[gid]);
    Some(leader)
}

/// One server of each group misses a move, receives a snapshot, and becomes the leader. Its state
/// machine is not empty when the snapshot arrives, so the snapshot must replace the old state,
/// including the numbers by which it then recognises the requests of earlier moves.
#[test]
fn servers_catch_up_from_snapshots_5a() {
    lab_test!(options(), || {
        let stage = Stage::new("Test (5A): servers catch up from snapshots ...");
        let group = |gid| stage.s.kv.cluster().group(gid);
        let mut requests = Requests::default();
        for _ in 0..2 {
            let (outdated, late) = (stage.informed_clerk(), stage.held_put(1));
            let behind = BOTH.map(|gid| (gid, (stage.leader(gid).index + 1) % SERVERS));
            behind.iter().for_each(|&(gid, server)| group(gid).disconnect_all(server));
            requests.make_move(&stage);
            stage.check();
            take_snapshots(&stage);
            stage.situation(
                "one server each of G1 and G2 was cut off during a move and enough writes for a \
                 snapshot; the test reconnects them and tries to make them the leaders"
                    .into(),
            );
            let down = behind.map(|(gid, server)| (gid, make_leader(&stage, gid, server)));
            stage.check_with(&outdated, late);
            for request in requests.recent(2) {
                requests.repeat(&stage, request, " after a server had missed a move");
            }
            stage.check();
            for (gid, server) in down {
                if let Some(server) = server {
                    group(gid).start_server(server);
                    group(gid).connect_one(server);
                }
            }
            stage.write_staying(&BOTH);
        }
        stage.s.finish();
    });
}
