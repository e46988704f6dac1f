//! Faults that a Raft survives only with extensions of the paper: lost or slow disks, transfers of
//! the leadership, and faults that never heal.
//!
//! The parent module runs the clients and checks the result. Its *oracle* also limits how long
//! clients may wait during the faults, but only in the tests that pass it budgets.

use std::sync::atomic::Ordering;

use raft::ServerId;
use tester::nemesis::{self, Lasting, Limits, Target};
use tester::oracle::Budgets;
use tester::{Cluster, lab_test};

use super::{Context, Prepare, RunOptions, run, run_schedule};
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
        let schedule = nemesis::schedule(&Limits::harsh().empty_disks(true));
        let mut tuning = schedule.tuning();
        if schedule.seed.is_multiple_of(4) {
            tuning.rules.pre_vote = false;
        }
        let options = RunOptions { disturb: Some(transfer_to_restarted), ..RunOptions::default() };
        run(&schedule, tuning, options);
    });
}

/// Like `nemesis_raft`, while an operator transfers the leadership again and again. There is no
/// oracle, because each transfer is an election.
///
/// Catches: targets that lack committed entries, requests to take over that arrive late.
#[test]
fn nemesis_leadership_transfers_raft() {
    lab_test!(|| {
        let schedule = nemesis::schedule(&Limits::harsh());
        let options = RunOptions { disturb: Some(transfer_at_random), ..RunOptions::default() };
        run(&schedule, schedule.tuning(), options);
    });
}

/// Like `nemesis_raft`, with the rules for slow disks that real servers use.
#[test]
fn nemesis_rules_of_real_servers_raft() {
    lab_test!(|| {
        let schedule = nemesis::schedule(&Limits::harsh().stranded_leaders(true));
        let tuning = schedule.tuning();
        let budgets = Budgets::of(&schedule);
        let options = RunOptions {
            // Without pre-vote, Raft does not promise to stay available.
            budgets: tuning.rules.pre_vote.then_some(budgets),
            prepare: Some(|raft, _disk| raft.tolerate_slow_disks()),
            ..RunOptions::default()
        };
        run(&schedule, tuning, options);
    });
}

/// The same rules on disks that need them, one of which may be lost. There is no oracle, because
/// its budgets are for fast disks.
#[test]
fn nemesis_slow_disks_raft() {
    lab_test!(|| {
        let schedule = nemesis::schedule(&Limits::harsh().empty_disks(true));
        let prepare: Prepare = |raft, disk| {
            raft.tolerate_slow_disks();
            disk.set_write_time(ms(labrt::random_range(0..=500)));
        };
        let options = RunOptions { prepare: Some(prepare), ..RunOptions::default() };
        run(&schedule, schedule.tuning(), options);
    });
}

/// Asks a random server to transfer its leadership to a random target, several times a second,
/// until `stop` is set.
fn transfer_at_random(Context { cluster, peers, stop, .. }: &Context) {
    while !stop.load(Ordering::SeqCst) {
        labrt::sleep(ms(labrt::random_range(30..500)));
        let leader = labrt::random_range(0..cluster.n());
        request_transfer(cluster, peers, leader, labrt::random_range(0..cluster.n()));
    }
}

/// Asks for a transfer to each server that has just restarted, before its first heartbeat.
fn transfer_to_restarted(Context { cluster, peers, schedule, .. }: &Context) {
    let start = labrt::now();
    for (restarted_at, restarted) in schedule.restarts() {
        labrt::sleep_until(start + restarted_at + ms(1));
        if let Target::Server(target) = restarted {
            for leader in 0..cluster.n() {
                request_transfer(cluster, peers, leader, target);
            }
        }
    }
}

/// Asks a server to transfer its leadership. One that is not the leader rejects that.
fn request_transfer(cluster: &Cluster, peers: &Peers, leader: usize, target: usize) {
    let Some(raft) = peers.raft(leader) else { return };
    // The call runs on the server's node, so that it is stopped if the server crashes.
    cluster.group(0).node(leader).spawn_detached("operator", move || {
        let _ = raft.call(|raft| raft.transfer_leadership(Some(ServerId::new(target as u32))));
    });
}

/// Defines tests of three or five servers under a fault that lasts for the whole run. Raft must
/// continue to commit. The variants of [`Lasting`] describe the faults.
macro_rules! lasting {
    ($($name:ident: $kind:ident,)*) => {$(
        #[test]
        fn $name() {
            lab_test!(|| run_schedule(&nemesis::lasting(Lasting::$kind, &[3, 5]), None));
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
