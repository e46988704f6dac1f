//! Part 3D: a server that has a snapshot, or is sending one, enters a later term.
//!
//! A scenario returns `None` if it cannot set up its situation, which is not a failure.

use raft::Role;
use tester::safety::{Finding, Findings};
use tester::stalls::stall_tasks;
use tester::timeline::run_time;
use tester::{TestOptions, lab_test};

use super::evidence::{ServerEvidence, server_name};
use super::late_rivals::ask_after_a_refused_snapshot;
use super::{
    BACKGROUND_SAVE, commit_up_to_a_snapshot, play_scenario, replace_leader,
    three_servers_with_snapshots,
};
use crate::harness::{
    Fixture, NORMAL_CLOCK, heartbeats, holds_within, ms, secs, third_server, wait_up_to,
};
use crate::servers::SNAPSHOT_INTERVAL;

/// A leader is replaced. One server runs for election, one votes, and the deposed leader adopts the
/// new term from a heartbeat. None of them has anything else to save.
///
/// Catches: a `save` for a new term, for a candidacy or for a vote that passes no snapshot, and so
/// deletes it.
#[test]
fn a_new_term_is_saved_with_the_snapshot_3d() {
    lab_test!(|| {
        let fixture = three_servers_with_snapshots("Test (3D): a new term after a snapshot");
        fixture.try_scenario(2, change_term_after_snapshot);
        fixture.finish();
    });
}

/// Checks that all snapshots survive an election. Returns `None` if the leader has no snapshot, or
/// is not replaced in time.
fn change_term_after_snapshot(fixture: &Fixture) -> Option<()> {
    // Give every server a snapshot.
    for _ in 0..2 * SNAPSHOT_INTERVAL {
        fixture.commit_on_all();
    }
    labrt::sleep(BACKGROUND_SAVE);
    let old_leader = fixture.leader();
    let has_snapshot = |server: usize| fixture.disk(server).snapshot_size() > 0;
    let had_snapshot = [0, 1, 2].map(has_snapshot);
    if !had_snapshot[old_leader] {
        return None;
    }

    // The two followers hold an election, and the old leader hears of it afterwards.
    let new_leader = replace_leader(fixture, old_leader)?;
    let term = fixture.status(new_leader).term;
    fixture.allow_requests(new_leader, old_leader);
    wait_up_to(secs(1), || fixture.status(old_leader).term >= term)?;

    for server in [old_leader, new_leader, third_server(old_leader, new_leader)] {
        if !has_snapshot(server) && had_snapshot[server] {
            tester::safety::violation!(
                "S{server} had a snapshot on its disk, and has none after the election of T{}\n\
                 hint: does every `save` pass the current snapshot? `None` deletes it",
                term.get()
            );
        }
    }
    Some(())
}

/// Lets an isolated server start elections until it is several terms ahead of the leader, and then
/// all but stops its clock. Returns its term.
fn get_ahead(fixture: &Fixture, server: usize, leader: usize) -> Option<u64> {
    let wanted_term = fixture.term_of(leader) + 5;
    fixture.set_clock_rate(server, 20 * NORMAL_CLOCK);
    wait_up_to(secs(2), || fixture.term_of(server) >= wanted_term)?;
    fixture.set_clock_rate(server, NORMAL_CLOCK / 10);
    labrt::sleep(ms(60)); // until sleeps that began on the fast clock have ended
    Some(fixture.term_of(server))
}

/// The only server in a later term needs the leader's snapshot, so the leader learns of that term
/// from the reply to an InstallSnapshot (3A, requirement 4).
///
/// Catches: a leader that steps down for such a reply without adopting its term.
#[test]
fn a_reply_to_a_snapshot_brings_its_term_3d() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let fixture = three_servers_with_snapshots("Test (3D): a snapshot meets a later term");
        play_scenario(&fixture, send_snapshot_into_a_later_term);
        fixture.finish();
    });
}

fn send_snapshot_into_a_later_term(fixture: &Fixture) -> Option<()> {
    let leader = fixture.leader();
    let [ahead, follower] = fixture.others(leader);
    fixture.partition(&[&[leader, follower], &[ahead]]);
    commit_up_to_a_snapshot(fixture, leader)?;
    let later_term = get_ahead(fixture, ahead, leader)?;
    let led_term = fixture.led_term(leader)?;

    // Once it has stepped down, no other message can tell it the term.
    let connected_at = run_time();
    fixture.allow_requests(leader, ahead);
    wait_up_to(secs(2), || !fixture.is_leader(leader));
    fixture.isolate_all();
    if holds_within(heartbeats(2), || fixture.term_of(leader) >= later_term) {
        return Some(());
    }

    let observed = format!(
        "S{leader}, which led T{led_term}, has not entered T{later_term}, although it could call \
         S{ahead}, which is in that term and needs its snapshot"
    );
    let finding = Finding::new("a server adopts a higher term from any reply", observed)
        .not_safety()
        .servers([leader, ahead])
        .event(connected_at, leader, format!("the requests of S{leader} reach S{ahead} again"))
        .last_call(server_name(leader), server_name(ahead))
        .hint("does the reply to InstallSnapshot carry the term, and does the leader adopt it?");
    fixture.fail_after_playing_on(finding, ask_after_a_refused_snapshot)
}

/// A leader is deposed while its tasks are stalled, and one of them is about to send a snapshot.
/// That request must not go out with the new term, which the server has not won (3A, requirement
/// 5).
///
/// Catches: a task that reads the term for its InstallSnapshot without checking the role again.
#[test]
fn a_follower_sends_no_snapshot_3d() {
    /// About every other attempt finds a task at that point.
    const ATTEMPTS: usize = 6;
    lab_test!(TestOptions::default().without_pauses(), || {
        let fixture =
            three_servers_with_snapshots("Test (3D): a term ends while a snapshot stalls");
        fixture.try_scenario(ATTEMPTS, |fixture| {
            let outcome = depose_a_sender_of_snapshots(fixture);
            fixture.reset_clocks();
            outcome
        });
        fixture.finish();
    });
}

fn depose_a_sender_of_snapshots(fixture: &Fixture) -> Option<()> {
    // One follower keeps getting the snapshot, because its replies are lost. It hears nobody else.
    let leader = fixture.leader_now()?;
    let [behind, ahead] = fixture.others(leader);
    fixture.set_clock_rate(behind, NORMAL_CLOCK / 10);
    fixture.partition(&[&[leader, ahead], &[behind]]);
    commit_up_to_a_snapshot(fixture, leader)?;
    fixture.isolate_all();
    fixture.drop_replies(leader, behind);
    let later_term = get_ahead(fixture, ahead, leader)?;
    let led_term = fixture.led_term(leader)?;

    // With stalls as long as a heartbeat interval, some sender is nearly always in one.
    let stalling = stall_tasks("raft/src", 1, heartbeats(2));
    fixture.allow_requests(leader, ahead);
    wait_up_to(secs(2), || fixture.term_of(leader) != led_term)?;
    drop(stalling);
    let deposed = fixture.status(leader);
    let deposed_at = run_time();
    if deposed.role != Role::Follower || deposed.term.get() != later_term {
        return None;
    }

    if holds_within(heartbeats(5), || fixture.term_of(behind) == later_term) {
        let observed = format!(
            "S{leader} has sent S{behind} a request of T{later_term}, although it was only a \
             follower in that term"
        );
        let finding = Finding::new("a follower sends no requests", observed)
            .not_safety()
            .servers([leader, behind])
            .event(
                deposed_at,
                leader,
                format!("S{leader} has learnt of T{later_term} from a reply"),
            )
            .last_call(server_name(leader), server_name(behind))
            .hint("is an InstallSnapshot built under the same lock as the role is checked?");
        Findings::of_run().fail(finding);
    }
    Some(())
}
