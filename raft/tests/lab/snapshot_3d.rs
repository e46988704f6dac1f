//! Part 3D: snapshots (§7).
//!
//! The service on each server takes a snapshot every ten commands. Raft must then discard the
//! entries that it covers, and send the snapshot to any follower that still needs them.
//!
//! `commit(command, n)` fails the test unless `n` servers apply the command.

use std::time::Duration;

use tester::lab_test;

use crate::harness::{Fixture, has_time_for_a_round, heartbeats, ms, random_command};
use crate::servers::SNAPSHOT_INTERVAL;

/// The limit for the size of the saved Raft state, in bytes.
const MAX_LOG_SIZE: usize = 2000;

/// A random number of commands, from half a snapshot interval to one and a half.
fn random_burst_size() -> u64 {
    SNAPSHOT_INTERVAL / 2 + labrt::random_range(0..SNAPSHOT_INTERVAL)
}

/// What happens to the victim in each round.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fault {
    Nothing,
    Disconnect,
    Crash,
}

/// Runs thirty rounds. In each, one server (the victim) suffers `fault` while the others commit a
/// burst of commands.
fn commit_bursts(fixture: &Fixture, fault: Fault) {
    fixture.commit_on_all();
    let mut leader = fixture.leader();
    for round in 0..30 {
        // In every third round, the victim is the leader itself.
        let follower = fixture.next_server(leader);
        let (victim, proposer) =
            if round % 3 == 1 { (leader, follower) } else { (follower, leader) };
        match fault {
            Fault::Nothing => {}
            Fault::Disconnect => fixture.disconnect(victim),
            Fault::Crash => fixture.shut_down(victim),
        }
        if fault != Fault::Nothing {
            fixture.commit(&random_command(), fixture.n - 1);
            // Wait until the leader considers the victim unreachable. Until then, a leader may keep
            // the entries that the victim needs, and would not have to send a snapshot.
            labrt::sleep(heartbeats(1));
        }

        // The burst usually causes a snapshot, which must keep the saved state small.
        fixture.propose_many(proposer, random_burst_size());
        // Without a victim, all servers must keep up, so that no snapshot needs to be sent.
        let reachable = if fault == Fault::Nothing { fixture.n } else { fixture.n - 1 };
        fixture.commit(&random_command(), reachable);
        let size = fixture.largest_saved_state();
        assert!(size < MAX_LOG_SIZE, "log size too large: {size} bytes, limit {MAX_LOG_SIZE}");

        // The victim returns, and may need a snapshot to catch up.
        match fault {
            Fault::Nothing => continue,
            Fault::Disconnect => fixture.reconnect(victim),
            Fault::Crash => fixture.restart(victim),
        }
        fixture.commit_on_all();
        leader = fixture.leader();
    }
    fixture.finish();
}

/// Snapshots keep the log small while nothing fails.
///
/// Catches: a log that is not trimmed, a deadlock between applying commands and taking snapshots.
#[test]
fn snapshot_basic_3d() {
    lab_test!(|| {
        let fixture = Fixture::reliable_with_snapshots("Test (3D): snapshots basic", 3);
        commit_bursts(&fixture, Fault::Nothing);
    });
}

/// A server that was disconnected catches up from the leader's snapshot.
///
/// Catches: a follower that lags behind and gets no snapshot, entries that are delivered again
/// after a snapshot.
#[test]
fn snapshot_install_3d() {
    lab_test!(|| {
        let title = "Test (3D): install snapshots (disconnect)";
        commit_bursts(&Fixture::reliable_with_snapshots(title, 3), Fault::Disconnect);
    });
}

/// Like `snapshot_install_3d`, while messages are delayed and lost.
///
/// Catches: the mistakes of that test. A snapshot hardly ever arrives late here, which
/// `a_late_snapshot_leads_nobody_back_3d` provokes.
#[test]
fn snapshot_install_unreliable_3d() {
    lab_test!(|| {
        let title = "Test (3D): install snapshots (disconnect)";
        commit_bursts(&Fixture::unreliable_with_snapshots(title, 3), Fault::Disconnect);
    });
}

/// A server restarts from its own snapshot, and then catches up from the leader's.
///
/// Catches: a snapshot that is not saved together with the trimmed log.
#[test]
fn snapshot_install_crash_3d() {
    lab_test!(|| {
        let title = "Test (3D): install snapshots (crash)";
        commit_bursts(&Fixture::reliable_with_snapshots(title, 3), Fault::Crash);
    });
}

/// Crashes on an unreliable network. Catches the mistakes of the two tests above. For 3D, this is
/// also a test of leaked tasks, and of the term in an `ApplyMsg`.
#[test]
fn snapshot_install_un_crash_3d() {
    lab_test!(|| {
        tester::forbid_leaks();
        tester::safety::Findings::of_run().enforce(crate::history::TERM_RULE);
        let title = "Test (3D): install snapshots (crash)";
        commit_bursts(&Fixture::unreliable_with_snapshots(title, 3), Fault::Crash);
    });
}

/// All servers crash, five times.
///
/// Catches: a restart without the snapshot, or with a wrong base index.
#[test]
fn snapshot_all_crash_3d() {
    lab_test!(|| {
        let fixture =
            Fixture::unreliable_with_snapshots("Test (3D): crash and restart all servers", 3);
        fixture.commit_on_all();
        for _ in 0..5 {
            for _ in 0..random_burst_size() {
                fixture.commit_on_all();
            }

            // The log must continue where it ended before the crash.
            let before = fixture.commit_on_all();
            fixture.restart_all();
            let after = fixture.commit_on_all();
            if after <= before {
                tester::safety::violation!("index decreased from {before} to {after}");
            }
        }
        fixture.finish();
    });
}

/// A snapshot must survive two restarts with a save in between.
///
/// Catches: a restarted server that does not load its snapshot and erases it with its next save.
#[test]
fn snapshot_init_3d() {
    lab_test!(|| {
        let fixture =
            Fixture::unreliable_with_snapshots("Test (3D): snapshot initialization after crash", 3);
        fixture.commit_on_all();

        // Commit enough for a snapshot, and restart from it.
        for _ in 0..=SNAPSHOT_INTERVAL {
            fixture.commit_on_all();
        }
        fixture.restart_all();

        // A single command, which makes Raft save its state.
        fixture.commit_on_all();
        fixture.restart_all();
        fixture.commit_on_all();
        fixture.finish();
    });
}

/// Beyond the course: a snapshot is sent to a server that has just been cut off again, and its call
/// takes seconds to fail. A leader that doubles its pause after each failed attempt must not keep
/// doubling it while that call is blocked, or the server would wait up to half a minute for the
/// next snapshot (seed 6 of `snapshot_install_3d` with the paper's rules).
#[test]
fn a_snapshot_is_sent_again_once_its_server_is_back() {
    lab_test!(|| {
        let title = "Test: a snapshot for a server that comes and goes";
        let fixture = Fixture::reliable_with_snapshots(title, 3);
        fixture.commit_on_all();
        let server = fixture.next_server(fixture.leader());
        for _ in (0..8).take_while(|_| has_time_for_a_round()) {
            // The server misses more than a snapshot interval.
            fixture.disconnect(server);
            for _ in 0..SNAPSHOT_INTERVAL + 2 {
                fixture.commit_on_majority();
            }

            // It returns for about one heartbeat, so that the leader may begin to send the
            // snapshot.
            fixture.reconnect(server);
            labrt::sleep(Duration::from_micros(labrt::random_range(90_000..110_000)));
            fixture.disconnect(server);
            labrt::sleep(ms(1500));

            // A call to a disconnected server takes up to 7 s to fail. After that, it must catch
            // up.
            fixture.reconnect(server);
            labrt::sleep(ms(7500));
            fixture.commit_without_retry(&random_command(), 3);
        }
        fixture.finish();
    });
}
