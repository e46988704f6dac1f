//! Parts 3C and 3D: scenarios of other tests, in a form that does not depend on the seed.
//!
//! Those tests make only one or two attempts, which an unplanned election can spoil. They count
//! towards every grade, so their runs stay as they are, and the tests here try harder.

use tester::{TestOptions, lab_test};

use super::unopposed_candidates::run_unopposed;
use super::{commit_up_to_a_snapshot, play_scenario, restart_once};
use crate::conflicts_3b::check_stays_a_follower;
use crate::harness::Fixture;
use crate::snapshots_late_3d::{send_old_snapshot_after_a_restart, start_with_a_late_leader};
use crate::votes_3c::restart_after_replacing_an_entry;

/// The scenario of `a_replaced_entry_survives_a_restart_3c`.
#[test]
fn a_replaced_entry_is_always_saved_3c() {
    lab_test!(|| {
        let fixture = Fixture::reliable("Test (3C): a restart after a conflict, once more", 3);
        restart_once(&fixture);
        for _ in 0..2 {
            play_scenario(&fixture, restart_after_replacing_an_entry);
        }
        fixture.finish();
    });
}

/// The scenario of `an_old_snapshot_after_a_restart_leads_nobody_back_3d`.
#[test]
fn an_old_snapshot_is_always_ignored_3d() {
    lab_test!(|| {
        let fixture = start_with_a_late_leader("Test (3D): an old snapshot, once more");
        for _ in 0..2 {
            play_scenario(&fixture, send_old_snapshot_after_a_restart);
        }
        fixture.finish();
    });
}

/// Like `rejected_entries_restart_the_timer_3b`. Here the follower is down while it falls behind,
/// so its timer needs no slow clock.
#[test]
fn rejected_entries_always_restart_the_timer_3c() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let fixture = Fixture::reliable("Test (3C): a restart before rejected entries", 3);
        play_scenario(&fixture, |fixture| {
            let old = fixture.leader();
            let [follower, leader] = fixture.others(old);
            fixture.shut_down(follower);
            fixture.commit_on_majority();
            run_unopposed(fixture, leader, old)?;

            fixture.restart(follower);
            let requests = "heartbeats that fail its consistency check";
            check_stays_a_follower(fixture, leader, follower, requests);
            Some(())
        });
        fixture.finish();
    });
}

/// Like the first half of `snapshots_restart_the_timer_3d`, with a follower that is down while it
/// falls behind.
#[test]
fn snapshots_always_restart_the_timer_3d() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let fixture = Fixture::reliable_with_snapshots("Test (3D): a restart before snapshots", 3);
        play_scenario(&fixture, |fixture| {
            let leader = fixture.leader();
            let follower = fixture.next_server(leader);
            fixture.shut_down(follower);
            commit_up_to_a_snapshot(fixture, leader)?;

            fixture.restart(follower);
            check_stays_a_follower(fixture, leader, follower, "its snapshot");
            Some(())
        });
        fixture.finish();
    });
}
