//! Part 3D: servers that have a snapshot enter a later term.

use tester::lab_test;

use super::{BACKGROUND_SAVE, replace_leader, three_servers_with_snapshots};
use crate::harness::{Fixture, secs, third_server, wait_up_to};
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
        assert!(
            has_snapshot(server) || !had_snapshot[server],
            "S{server} had a snapshot on its disk, and has none after the election of T{}\n\
             hint: does every `save` pass the current snapshot? `None` deletes it",
            term.get()
        );
    }
    Some(())
}
