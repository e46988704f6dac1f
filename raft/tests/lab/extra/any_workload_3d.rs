//! Part 3D: the seed chooses the number of servers, the commands and the outages, and not only the
//! timing.

use std::ops::Range;

use tester::{any_text, lab_test};

use crate::harness::{Fixture, ms, random_command};
use crate::servers::{Cmd, SNAPSHOT_INTERVAL};

/// Most outages last for about an election timeout at most.
const SHORT_OUTAGE_MS: Range<u64> = 0..700;
/// One outage outlasts every call, which fails after 7 s at the latest.
const LONG_OUTAGE_MS: Range<u64> = 8000..20_000;

/// A short text, a long one, or `Cmd::Int(0)`, which puts many equal commands into the log.
fn any_command() -> Cmd {
    match labrt::random_range(0..8) {
        0 => Cmd::Text(any_text(60)),
        1..4 => Cmd::Text(any_text(8)),
        _ => Cmd::Int(0),
    }
}

/// Again and again, a minority is cut off or shut down while the others commit a burst of commands.
/// The same server is in that minority every time.
///
/// Catches: a Raft that tells commands apart by their bytes, and one that recovers a server only
/// once, or only after a short outage.
#[test]
fn any_workload_3d() {
    lab_test!(|| {
        let servers = [3, 4, 5, 7][labrt::random_range(0..4)];
        let title = "Test (3D): any workload";
        let fixture = if labrt::random_bool(0.5) {
            Fixture::reliable_with_snapshots(title, servers)
        } else {
            Fixture::unreliable_with_snapshots(title, servers)
        };

        let rounds = if labrt::is_simulated() { 4 } else { 1 };
        let first_leader = fixture.leader();
        let long_round = labrt::random_range(0..rounds);
        for round in 0..rounds {
            let minority_size = labrt::random_range(1..=(servers - 1) / 2);
            let minority = first_leader..first_leader + minority_size;
            let is_long = round == long_round && labrt::is_simulated();
            let outage_ms = if is_long { LONG_OUTAGE_MS } else { SHORT_OUTAGE_MS };
            commit_during_outage(&fixture, minority, outage_ms);
        }
        fixture.finish();
    });
}

/// Takes the `minority` away while the others commit, and for a random time afterwards.
fn commit_during_outage(fixture: &Fixture, minority: Range<usize>, outage_ms: Range<u64>) {
    for server in minority.clone() {
        if labrt::random_bool(0.5) {
            fixture.disconnect(server);
        } else {
            fixture.shut_down(server);
        }
    }
    let remaining = fixture.n - minority.len();
    fixture.commit(&random_command(), remaining);

    // A leader that is cut off gets commands too. It cannot commit them, so they must be
    // overwritten later.
    for _ in 0..labrt::random_range(SNAPSHOT_INTERVAL..=3 * SNAPSHOT_INTERVAL) {
        for server in 0..fixture.n {
            fixture.propose(server, &any_command());
        }
    }
    fixture.commit(&random_command(), remaining);
    labrt::sleep(ms(labrt::random_range(outage_ms)));

    // The minority returns, and must catch up.
    for server in minority {
        if fixture.is_up(server) {
            fixture.reconnect(server);
        } else {
            fixture.restart(server);
        }
    }
    fixture.commit_on_all();
}
