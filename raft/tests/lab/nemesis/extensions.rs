//! Faults that a Raft survives only with extensions of the paper: lost or slow disks, transfers of
//! the leadership, and faults that never heal.

use std::sync::atomic::{AtomicBool, Ordering};

use raft::ServerId;
use tester::nemesis::{self, Lasting, Limits, Schedule, Target};
use tester::oracle::Budgets;
use tester::{Cluster, lab_test};

use super::{Prepare, run, under};
use crate::harness::ms;
use crate::servers::Peers;

/// Like `nemesis_raft`, but one server may also lose its disk, and an operator transfers the
/// leadership to each server that restarts. One seed in four has no pre-vote. Acknowledged commands
/// must still be there.
///
/// Availability is not checked (there is no oracle), because that server must recover before it
/// votes, and in a group of three this needs both of the other servers.
#[test]
fn nemesis_emptied_disk_raft() {
    lab_test!(|| {
        let schedule = nemesis::schedule(&Limits::default().empty_disks(true));
        let mut tuning = schedule.tuning();
        tuning.rules.pre_vote &= !schedule.seed.is_multiple_of(4);
        run(&schedule, tuning, None, None, Some(transfer_to_restarted), None);
    });
}

/// Like `nemesis_raft`, while an operator transfers the leadership again and again. There is no
/// oracle, because each transfer is an election. Catches: targets that lack committed entries,
/// requests to take over that arrive late.
#[test]
fn nemesis_leadership_transfers_raft() {
    lab_test!(|| {
        let schedule = nemesis::schedule(&Limits::default());
        run(&schedule, schedule.tuning(), None, None, Some(transfer_leadership), None);
    });
}

/// Like `nemesis_raft`, with the rules for slow disks that real servers use.
#[test]
fn nemesis_rules_of_real_servers_raft() {
    lab_test!(|| {
        let schedule = nemesis::schedule(&Limits::default().stranded_leaders(true));
        let (tuning, budgets) = (schedule.tuning(), Budgets::of(&schedule));
        let budgets = tuning.rules.pre_vote.then_some(budgets);
        run(&schedule, tuning, budgets, None, None, Some(|raft, _| raft.tolerate_slow_disks()));
    });
}

/// The same rules on disks that need them, one of which may be lost. There is no oracle, because
/// its budgets are for fast disks.
#[test]
fn nemesis_slow_disks_raft() {
    lab_test!(|| {
        let schedule = nemesis::schedule(&Limits::default().empty_disks(true));
        let prepare: Prepare = |raft, disk| {
            raft.tolerate_slow_disks();
            disk.set_write_time(ms(labrt::random_range(0..=500)));
        };
        run(&schedule, schedule.tuning(), None, None, None, Some(prepare));
    });
}

/// Asks a random server to transfer its leadership to a random target, several times a second,
/// until `stop` is set.
fn transfer_leadership(cluster: &Cluster, peers: &Peers, _: &Schedule, stop: &AtomicBool) {
    while !stop.load(Ordering::SeqCst) {
        labrt::sleep(ms(labrt::random_range(30..500)));
        let leader = labrt::random_range(0..cluster.n());
        transfer(cluster, peers, leader, labrt::random_range(0..cluster.n()));
    }
}

/// Asks for a transfer to each server that has just restarted, before its first heartbeat.
fn transfer_to_restarted(cluster: &Cluster, peers: &Peers, schedule: &Schedule, _: &AtomicBool) {
    let start = labrt::now();
    for (at, who) in schedule.restarts() {
        labrt::sleep_until(start + at + ms(1));
        if let Target::Server(target) = who {
            (0..cluster.n()).for_each(|leader| transfer(cluster, peers, leader, target));
        }
    }
}

/// Asks a server to transfer its leadership. One that is not the leader rejects that.
fn transfer(cluster: &Cluster, peers: &Peers, leader: usize, target: usize) {
    let Some(raft) = peers.raft(leader) else { return };
    // The call runs on the server's node, so that it is stopped if the server crashes.
    cluster.group(0).node(leader).spawn_detached("operator", move || {
        let _ = raft.call(|raft| raft.transfer_leadership(Some(ServerId::new(target as u32))));
    });
}

/// Defines tests under a fault that lasts for the whole run. Raft must continue to commit.
macro_rules! lasting {
    ($($name:ident: $kind:ident,)*) => {$(
        #[test]
        fn $name() {
            lab_test!(|| under(&nemesis::lasting(Lasting::$kind, &[3, 5]), None));
        }
    )*};
}

lasting! {
    nemesis_lasting_dead_server: DeadServer,
    nemesis_lasting_deaf_server: DeafServer,
    nemesis_lasting_deaf_leader: DeafLeader,
    nemesis_lasting_mute_leader: MuteLeader,
    nemesis_lasting_star: Star,
    nemesis_lasting_chain: Chain,
    nemesis_lasting_missing_link: MissingLink,
    nemesis_lasting_flapping_server: FlappingServer,
    nemesis_lasting_slow_disk: SlowDisk,
    nemesis_lasting_hanging_disk: HangingDisk,
    nemesis_lasting_failed_disk: FailedDisk,
    nemesis_lasting_emptied_disks: EmptiedDisks,
    nemesis_lasting_power_cuts: PowerCuts,
    nemesis_lasting_frozen_leader: FrozenLeader,
    nemesis_lasting_fast_clock: FastClock,
    nemesis_lasting_hundred_days: HundredDays,
    nemesis_lasting_distant_servers: DistantServers,
    nemesis_lasting_corrupted_messages: CorruptedMessages,
    nemesis_lasting_large_snapshots: LargeSnapshots,
    nemesis_lasting_crowd: Crowd,
}
