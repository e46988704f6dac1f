//! Part 3D: the seed chooses the number of servers, the commands and the outages, and not only the
//! timing.
//!
//! In the fixture (`harness.rs`), `start` proposes a command at one server without waiting, `cut`
//! and `join` disconnect and reconnect a server, and `down` shuts a server down.

use tester::{any_text, lab_test};

use crate::harness::{Fixture, ms, random_command};
use crate::servers::{Cmd, SNAPSHOT_INTERVAL};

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
            // Take a minority away, beginning with the first leader.
            let minority_size = labrt::random_range(1..=(servers - 1) / 2);
            for server in first_leader..first_leader + minority_size {
                if labrt::random_bool(0.5) { fixture.cut(server) } else { fixture.down(server) }
            }
            fixture.commit(&random_command(), servers - minority_size);

            // A leader that is cut off gets commands too. It cannot commit them, so they must be
            // overwritten later.
            for _ in 0..labrt::random_range(SNAPSHOT_INTERVAL..=3 * SNAPSHOT_INTERVAL) {
                for server in 0..servers {
                    let _ = fixture.start(server, &any_command());
                }
            }
            fixture.commit(&random_command(), servers - minority_size);

            // One outage lasts longer than any call, and the others about an election timeout at
            // most.
            let is_long = round == long_round && labrt::is_simulated();
            let outage_ms = if is_long { 8000..20_000 } else { 0..700 };
            labrt::sleep(ms(labrt::random_range(outage_ms)));

            // The minority returns, and must catch up.
            for server in first_leader..first_leader + minority_size {
                if fixture.is_up(server) { fixture.join(server) } else { fixture.restart(server) }
            }
            fixture.commit_on_all();
        }
        fixture.finish();
    });
}
