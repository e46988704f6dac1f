//! Parts 3C and 3D: scenarios of other tests, in a form that does not depend on the seed.
//!
//! Those tests make only one or two attempts, which an unplanned election can spoil. They count
//! towards every grade, so their runs stay as they are, and the tests here try harder.

use tester::safety::{Finding, Findings};
use tester::{TestOptions, lab_test};

use super::evidence::{ServerEvidence, server_name};
use super::unopposed_candidates::run_unopposed;
use super::{BACKGROUND_SAVE, commit_up_to_a_snapshot, play_scenario, restart_once};
use crate::causes::has_saved;
use crate::conflicts_3b::check_stays_a_follower;
use crate::harness::{Fixture, Proposal, heartbeats, random_command, secs, wait_up_to};
use crate::servers::Cmd;
use crate::snapshots_late_3d::{restart_ahead_of_the_leader, start_with_a_late_leader};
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
            play_scenario(&fixture, catch_up_after_an_old_snapshot);
        }
        fixture.finish();
    });
}

fn catch_up_after_an_old_snapshot(fixture: &Fixture) -> Option<()> {
    let Proposal { index, term } = restart_ahead_of_the_leader(fixture)?;
    fixture.poll_until_applied(index, 3, || fixture.any_in_later_term(term))?;
    let (count, command) = fixture.peers.committed(index);
    if count == 3 {
        return Some(());
    }

    let progress = fixture.describe_progress(index, command.as_ref().map(Cmd::encode).as_deref());
    let observed = format!("only {count} servers have applied index {index}, not 3: {progress}");
    let finding = Finding::new("every connected server delivers a command", observed).not_safety();
    fixture.fail_after_playing_on(finding, commit_with_a_request_inside_a_snapshot)
}

/// A commit depends on a request that begins inside the follower's snapshot. A follower that stays
/// behind may be rejecting such requests, which is safe, or confirming them without their entries.
fn commit_with_a_request_inside_a_snapshot(fixture: &Fixture) -> Option<()> {
    // The follower takes a snapshot, of entries that the leader keeps sending.
    let leader = fixture.try_recover()?;
    let [follower, absent] = fixture.others(leader);
    fixture.drop_replies(leader, follower);
    fixture.propose_past_a_snapshot(leader)?;
    labrt::sleep(heartbeats(2) + BACKGROUND_SAVE);

    // Only the follower can confirm the next entry, which no snapshot will cover.
    fixture.partition(&[&[absent]]);
    let command = random_command();
    let index = fixture.propose(leader, &command)?.index;
    fixture.wait_until_saved(leader, &command)?;
    wait_up_to(secs(1), || fixture.applied_command(index).as_ref() == Some(&command))?;

    let is_saved = |server| has_saved(&fixture.disk(server), &command.encode());
    if is_saved(leader) && !is_saved(follower) && !is_saved(absent) {
        let observed = format!(
            "entry {index} is committed without a majority: only the disk of S{leader} has it"
        );
        let finding = Finding::new("a commit needs a majority", observed)
            .servers([leader, follower])
            .last_call(server_name(leader), server_name(follower))
            .hint(
                "if a request begins inside the follower's snapshot, does the follower still \
                 append the entries after that snapshot before it reports success?",
            );
        Findings::of_run().fail(finding);
    }
    Some(())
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
