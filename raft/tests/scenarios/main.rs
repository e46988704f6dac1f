//! Scenarios: short scripts for a group of servers on the pure core, with recorded output.
//!
//! Each file in `scripts/` is a scenario, and can be read without knowledge of Rust. `README.md`
//! lists the commands. After every command the runner checks the properties of Figure 3, so a
//! recorded output never contains an unsafe run. This command rewrites the recorded output; check
//! the diff afterwards:
//!
//! ```console
//! $ UPDATE_GOLDENFILES=1 cargo test -p raft --test scenarios
//! ```

mod commands;
mod group;
mod server;
mod setup;
mod show;

use std::collections::BTreeSet;
use std::path::PathBuf;

use commands::Script;

fn scripts_folder() -> PathBuf {
    PathBuf::from("tests/scenarios/scripts")
}

/// Declares one test for each script, and keeps a list of their names.
macro_rules! scenarios {
    ($($name:ident)*) => {
        const NAMES: &[&str] = &[$(stringify!($name)),*];

        $(#[test]
        fn $name() -> std::io::Result<()> {
            let script = scripts_folder().join(concat!(stringify!($name), ".txt"));
            goldenscript::run(&mut Script::default(), script)
        })*
    };
}

scenarios! {
    // Elections.
    election
    split_vote
    one_vote_a_term
    later_terms
    vote_needs_an_up_to_date_log

    // Replication.
    replication
    lost_messages
    duplicates_and_reordering

    // Partitions.
    deposed_leader
    old_leader_returns
    returning_server_starts_an_election
    pre_vote_spares_the_leader
    check_quorum_ends_a_leadership

    // Changes of leader.
    transfer
    transfer_to_a_lagging_server
    transfer_to_a_dead_server
    transfer_to_a_pre_candidate
    transfer_and_a_late_heartbeat
    transfer_and_check_quorum
    leader_that_cannot_receive
    rejoining_server_of_a_later_term

    // Lost disks.
    emptied_disk
    emptied_disk_and_an_old_leader

    // Conflicting logs.
    back_up_past_a_short_log
    back_up_over_an_unknown_term
    back_up_to_a_known_term
    earlier_terms_wait_for_the_own
    figure_7
    figure_8_commit_waits
    figure_8_entry_overwritten
    figure_8_own_term_commits

    // Snapshots.
    snapshot_for_a_slow_follower
    snapshot_while_an_answer_is_on_its_way
    snapshot_over_a_conflicting_log
    no_snapshot_for_a_lost_answer
    snapshot_that_is_not_newer

    // Membership changes.
    members_replace
    members_grow_from_one
    members_of_two_leaders
    members_rolled_back
    members_remove_the_leader
    members_remove_a_silent_server
    members_in_a_snapshot
    members_and_an_emptied_disk

    // Crashes during a save.
    crash_between_two_saves
    crash_before_a_vote_is_saved

    // Reads.
    read_confirmed_by_a_majority
    read_of_a_new_leader
    read_of_a_deposed_leader
    single_server
}

/// A script that is missing from the list above would silently never run.
#[test]
fn every_script_is_played() {
    let files = std::fs::read_dir(scripts_folder()).expect("the folder of the scripts");
    let names: BTreeSet<String> = files
        .map(|file| file.expect("a file").path())
        .map(|path| path.file_stem().expect("a name").to_string_lossy().into_owned())
        .collect();
    assert_eq!(names, NAMES.iter().map(|name| (*name).to_owned()).collect());
}
