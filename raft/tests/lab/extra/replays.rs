//! Parts 3C and 3D: scenarios of other tests, repeated until they have been played to their end.
//!
//! Those tests make only one or two attempts, so under some seeds an unplanned election spoils them
//! all. They count towards every grade, which is why their runs stay as they are.

use tester::lab_test;

use super::{play_scenario, restart_once};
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
