//! Part 5A: the seed chooses the configurations, the clerks, their keys and values, and the
//! faults, and not only the timing.

use std::time::Duration;

use labrpc::LinkFaults;
use shardkv::SHARDS;
use tester::kv::AnyWorkload;
use tester::lab_test;

use super::stage::{GIDS, Running, Stage, options};

/// The guide gives a former owner a second to delete its shards.
const DELETE_TIME: Duration = Duration::from_millis(1200);
/// For how long the network may disturb a change. The time limit of the change begins afterwards.
const FAULT_TIME: Duration = Duration::from_secs(2);

/// Clerks write any text while each change picks any members, and any owner for any shard. So
/// several groups join or leave at once, a member may own nothing, and a shard may return. Groups
/// that have left are shut down, and rejoin with their old disks. During a change, messages may be
/// lost and requests may arrive very late. Outages come between the changes, because only part 5B
/// requires a change to wait for a group.
///
/// Catches: a controller that expects one group to join or leave at a time, and a format for a
/// shard's data, in a message or in a snapshot, that breaks on special characters.
#[test]
fn any_workload_5a() {
    lab_test!(options(), || {
        let stage = Stage::new("Test (5A): any workload ...");
        let workload = AnyWorkload::versioned(&stage.s.kv, labrt::random_range(1..=5));
        let mut members = GIDS.to_vec();
        let rounds: u32 = if labrt::is_simulated() { 5 } else { 2 };
        let long_one = labrt::random_range(1..rounds);
        for round in 0..rounds {
            let (next, moves) = any_change(&stage);
            let without = |these: &[u64], those: &[u64]| -> Vec<u64> {
                these.iter().copied().filter(|gid| !those.contains(gid)).collect()
            };
            let (joins, leaves) = (without(&next, &members), without(&members, &next));
            joins.iter().for_each(|&gid| stage.s.start_servers(gid));
            members.iter().chain(&joins).for_each(|&gid| _ = stage.leader(gid));
            let new = stage.next_config(&moves, &joins, &leaves);
            stage.situation(format!(
                "the latest change is to move {} shards, add groups {joins:?} and remove \
                 {leaves:?}; requests may be delayed for seconds",
                moves.len()
            ));
            stage.done(with_any_faults(&stage, || stage.start_change(&stage.sck, &new)));
            labrt::sleep(DELETE_TIME);
            if round == long_one {
                long_outage(&stage, &next);
            } else {
                any_outage(&stage, any_of(&next));
            }
            leaves.iter().for_each(|&gid| stage.s.shutdown(gid));
            members = next;
        }
        workload.finish();
        stage.check();
        stage.s.finish();
    });
}

fn any_of(gids: &[u64]) -> u64 {
    gids[labrt::random_range(0..gids.len())]
}

/// Starts a call, and disturbs the network until it returns, for at most [`FAULT_TIME`]. Some
/// requests of clerks and of the controller arrive long after a retry has been answered, perhaps
/// during a later change. The network duplicates nothing by itself, since a clerk could then get
/// `ErrVersion` for its only request although a copy has taken effect.
fn with_any_faults<T>(stage: &Stage, start: impl FnOnce() -> Running<T>) -> Running<T> {
    let (cluster, second) = (stage.s.kv.cluster(), Duration::from_secs(1));
    cluster.set_reliable(labrt::random_bool(0.5));
    cluster.set_client_links(LinkFaults {
        long_delay: 0.1,
        held_up: second..=10 * second,
        patience: Some(second),
        ..LinkFaults::default()
    });
    let running = start();
    running.run_for(FAULT_TIME);
    cluster.set_client_links(LinkFaults::default());
    cluster.set_reliable(true);
    running
}

/// All servers of these groups are down for several seconds, and restart from their disks.
fn long_outage(stage: &Stage, gids: &[u64]) {
    let millis = labrt::random_range(if labrt::is_simulated() { 3000..8000 } else { 0..1000 });
    gids.iter().for_each(|&gid| stage.s.shutdown(gid));
    labrt::sleep(Duration::from_millis(millis));
    gids.iter().for_each(|&gid| stage.s.start_servers(gid));
}

/// For a short time, the group or its leader is down, or its leader is cut off.
fn any_outage(stage: &Stage, gid: u64) {
    let (group, leader) = (stage.s.kv.cluster().group(gid), stage.leader(gid).index);
    let wait = || labrt::sleep(Duration::from_millis(labrt::random_range(0..1500)));
    match labrt::random_range(0..3) {
        0 => {
            group.shutdown();
            wait();
            group.start_servers();
        }
        1 => {
            group.shutdown_server(leader);
            wait();
            group.start_server(leader);
        }
        _ => {
            group.disconnect_all(leader);
            wait();
        }
    }
    group.connect_all();
}

/// The members of the next configuration, and the shards that move, each with its new owner.
pub fn any_change(stage: &Stage) -> (Vec<u64>, Vec<(usize, u64)>) {
    let certain = any_of(&GIDS);
    let is_member = |&gid: &u64| gid == certain || labrt::random_bool(0.5);
    let members: Vec<u64> = GIDS.into_iter().filter(is_member).collect();
    let (config, share) = (stage.config(), [0.0, 0.3, 1.0][labrt::random_range(0..3)]);
    let moves = (0..SHARDS).filter_map(|shard| {
        let old = config.shards()[shard].get();
        let may_move = !members.contains(&old) || labrt::random_bool(share);
        Some((shard, any_of(&members))).filter(|&(_, new)| may_move && new != old)
    });
    let moves = moves.collect();
    (members, moves)
}
