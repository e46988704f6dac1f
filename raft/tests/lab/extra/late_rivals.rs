//! Parts 3A to 3D: whatever happens in a term, a server has exactly one vote in it (§5.2).
//!
//! One server, the rival, sits out the beginning of a term on a slow clock. After some event, it
//! runs for that term too. If a server has lost its vote in that event, the term gets a second
//! leader, which the tester reports.
//!
//! A scenario returns `None` if it cannot set up its situation, which is not a failure.

use tester::{Finding, Findings, TestOptions, lab_test, run_time, stall_tasks};

use super::evidence::{ServerEvidence, server_name};
use super::unopposed_candidates::run_unopposed;
use super::{
    commit_up_to_a_snapshot, play_scenario, replace_leader, restart_once, three_servers,
    three_servers_with_snapshots,
};
use crate::harness::{
    ELECTION_TIMEOUT, Fixture, NORMAL_CLOCK, SLOW_CLOCK, heartbeats, ms, secs, slow_link,
    third_server, wait_up_to,
};

/// At this clock rate, a server starts no election for at least 3 s.
const VERY_SLOW_CLOCK: u32 = NORMAL_CLOCK / 10;

/// Makes the rival run for `term` now. Returns `None` if it is in that term already.
fn run_late(fixture: &Fixture, rival: usize, term: u64) -> Option<()> {
    if fixture.term_of(rival) >= term {
        return None;
    }
    fixture.set_clock_rate(rival, NORMAL_CLOCK);
    fixture.group().jump_clock(rival, ELECTION_TIMEOUT);
    wait_up_to(secs(1), || fixture.term_of(rival) >= term)?;
    labrt::sleep(heartbeats(2)); // for the replies
    Some(())
}

/// Lets `winner` win the next term with the vote of `voter`, and returns that term.
fn elect_without_the_rival(fixture: &Fixture, winner: usize, voter: usize) -> Option<u64> {
    let next_term = fixture.term_of(winner) + 1;
    fixture.set_clock_rate(third_server(winner, voter), VERY_SLOW_CLOCK);
    run_unopposed(fixture, winner, voter).filter(|&term| term == next_term)
}

/// A server has just entered a new term as a candidate, and the tasks that it starts are stalled. A
/// rival asks for its vote meanwhile. The tester fails if both win that term.
///
/// Catches: a candidate that raises its term in one step, and votes for itself in a later one.
#[test]
fn a_stalled_candidate_has_used_its_vote_3a() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let fixture = three_servers("Test (3A): a rival asks a stalled candidate");
        for _ in 0..3 {
            let _ = ask_a_stalled_candidate(&fixture);
            fixture.reset_clocks();
            fixture.heal();
        }
        fixture.expect_leader();
        fixture.finish();
    });
}

fn ask_a_stalled_candidate(fixture: &Fixture) -> Option<()> {
    let voter = fixture.leader();
    let [candidate, rival] = fixture.others(voter);
    let next_term = fixture.term_of(voter) + 1;
    fixture.set_clock_rate(rival, SLOW_CLOCK);
    fixture.isolate_all();
    fixture.allow_requests(candidate, voter);
    fixture.allow_requests(rival, candidate);

    // The stalls end before the rival asks, so that the handler of its request is not delayed.
    let stalling = stall_tasks("raft/src", 1, heartbeats(1));
    wait_up_to(secs(2), || fixture.term_of(candidate) >= next_term)?;
    drop(stalling);
    run_late(fixture, rival, next_term)
}

/// The winner and its voter are cut off from each other for a while, and then asked by the rival.
///
/// Catches: a vote that is cleared when a server wins, or when it steps down in its own term
/// because it hears from nobody.
#[test]
fn a_winner_keeps_its_vote_3a() {
    lab_test!(|| {
        let fixture = three_servers("Test (3A): a rival asks the winner and its voter");
        for silence_ms in (0..1200).step_by(150) {
            let _ = ask_after_a_silence(&fixture, silence_ms);
            fixture.reset_clocks();
            fixture.heal();
        }
        fixture.expect_leader();
        fixture.finish();
    });
}

fn ask_after_a_silence(fixture: &Fixture, silence_ms: u64) -> Option<()> {
    let voter = fixture.leader();
    let [winner, rival] = fixture.others(voter);
    let term = elect_without_the_rival(fixture, winner, voter)?;
    fixture.isolate_all();
    labrt::sleep(ms(silence_ms));

    // The voter may be in a later term by now, so its reply comes second.
    fixture.allow_requests(rival, winner);
    fixture.set_link(rival, voter, slow_link(ms(30)));
    run_late(fixture, rival, term)
}

/// A server refuses a candidate with an outdated log, and adopts its term. It has not voted in that
/// term (3A, requirement 4), so it must elect the rival, whose log is up to date.
///
/// Catches: a vote that is recorded before the logs are compared.
#[test]
fn a_refusal_uses_up_no_vote_3b() {
    lab_test!(TestOptions::default().without_pauses(), || {
        let fixture = three_servers("Test (3B): a good candidate after an outdated one");
        play_scenario(&fixture, ask_after_a_refusal);
        fixture.finish();
    });
}

fn ask_after_a_refusal(fixture: &Fixture) -> Option<()> {
    let voter = fixture.leader();
    let [outdated, rival] = fixture.others(voter);
    let term = fixture.term_of(voter) + 1;
    fixture.partition(&[&[outdated]]);
    let index = fixture.propose_many(voter, 1)?;
    wait_up_to(secs(1), || fixture.peers.last_applied(rival) >= index)?;

    fixture.set_clock_rate(rival, VERY_SLOW_CLOCK);
    fixture.isolate_all();
    fixture.allow_requests(outdated, voter);
    wait_up_to(secs(2), || fixture.term_of(voter) >= term)?;
    let refused_at = run_time();

    fixture.set_clock_rate(voter, SLOW_CLOCK);
    fixture.block_requests(outdated, voter);
    fixture.allow_requests(rival, voter);
    run_late(fixture, rival, term)?;

    let is_follower = !fixture.peers.is_candidate(voter) && !fixture.is_leader(voter);
    if fixture.term_of(voter) != term || fixture.term_of(rival) != term || !is_follower {
        return None;
    }
    if fixture.peers.is_candidate(rival) {
        let observed = format!(
            "S{rival} is not elected in T{term}, although its log is up to date, and S{voter} has \
             only refused another candidate in that term"
        );
        let finding = Finding::new("a server that adopts a term has not voted in it", observed)
            .not_safety()
            .servers([rival, voter])
            .event(
                refused_at,
                voter,
                format!("S{outdated}, which lacks an entry, has asked S{voter}"),
            )
            .last_call(server_name(rival), server_name(voter))
            .hint(
                "is a vote recorded only if it is granted, and can it be granted in a known term?",
            );
        Findings::of_run().fail(finding);
    }
    Some(())
}

/// Each server in turn wins an election, and restarts together with its voter.
///
/// Catches: a saved vote that is lost for only one server, such as 0 if that also means "nobody".
#[test]
fn a_vote_for_any_server_survives_a_restart_3c() {
    lab_test!(|| {
        let fixture = three_servers("Test (3C): a restart after a vote for each server");
        restart_once(&fixture);
        for winner in 0..fixture.n {
            play_scenario(&fixture, |fixture| ask_after_a_restart(fixture, winner));
        }
        fixture.finish();
    });
}

fn ask_after_a_restart(fixture: &Fixture, winner: usize) -> Option<()> {
    let voter = fixture.leader();
    if voter == winner {
        replace_leader(fixture, winner); // for the next attempt
        return None;
    }
    let rival = third_server(winner, voter);
    let term = elect_without_the_rival(fixture, winner, voter)?;

    fixture.isolate_all();
    for server in [winner, voter] {
        fixture.shut_down(server);
        fixture.restart(server);
        fixture.set_clock_rate(server, SLOW_CLOCK);
        fixture.allow_requests(rival, server);
    }
    run_late(fixture, rival, term)
}

/// The voter lags behind, and gets a snapshot and an entry from the winner. The rival's log is as
/// good as the winner's.
///
/// Catches: a vote that is cleared when a snapshot is installed.
#[test]
fn a_snapshot_does_not_free_the_vote_3d() {
    lab_test!(|| {
        let fixture = three_servers_with_snapshots("Test (3D): a rival asks after a snapshot");
        play_scenario(&fixture, ask_after_a_snapshot);
        fixture.finish();
    });
}

fn ask_after_a_snapshot(fixture: &Fixture) -> Option<()> {
    let rival = fixture.leader();
    let [winner, voter] = fixture.others(rival);
    fixture.set_clock_rate(voter, VERY_SLOW_CLOCK);
    fixture.partition(&[&[voter]]);
    commit_up_to_a_snapshot(fixture, rival)?;
    let index = fixture.propose_many(rival, 1)?;
    wait_up_to(secs(1), || fixture.peers.last_applied(winner) >= index)?;

    // The restart makes the leader a follower of its own term.
    fixture.isolate_all();
    fixture.shut_down(rival);
    fixture.restart(rival);
    let term = elect_without_the_rival(fixture, winner, voter)?;
    wait_up_to(secs(1), || fixture.peers.last_applied(voter) >= index)?;

    fixture.allow_requests(rival, voter);
    run_late(fixture, rival, term)
}
