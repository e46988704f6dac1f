//! The check of `Raft::persist_bytes`, which the tests of 3C and 3D share.

use tester::safety::{Finding, Findings};
use tester::timeline::run_time;

use super::BACKGROUND_SAVE;
use super::evidence::server_name;
use crate::harness::Fixture;
use crate::servers::Cmd;

/// Commits a large command, calls `prepare` with a server, and checks its `persist_bytes`.
pub fn check_persist_bytes(fixture: &Fixture, prepare: impl Fn(usize)) {
    const COMMAND_BYTES: usize = 1000;
    /// A server may count the headers of its records differently from the disk.
    const SLACK_BYTES: usize = COMMAND_BYTES / 4;

    let index = fixture.commit(&Cmd::Text(tester::randstring(COMMAND_BYTES)), 3);
    let server = fixture.leader();
    let applied_at = fixture.peers.delivered_at(server, index);
    prepare(server);
    labrt::sleep(BACKGROUND_SAVE);

    let disk = fixture.disk(server);
    let state = disk.raft_state_size();
    let snapshot = disk.snapshot_size();
    let reported = fixture.raft(server).call(raft::Raft::persist_bytes);
    if reported.abs_diff(state) > SLACK_BYTES {
        let observed = format!("S{server} has saved {state} bytes, and reports {reported}");
        let saved = format!("its disk has {state} bytes of Raft state and {snapshot} of snapshot");
        let nodes = [server_name(server)];

        let finding = Finding::new("`persist_bytes` is the size of the saved Raft state", observed)
            .not_safety()
            .nodes(nodes)
            .step(
                applied_at,
                nodes,
                format!("S{server} delivers a command of {COMMAND_BYTES} bytes"),
            )
            .step(run_time(), nodes, saved)
            .step(run_time(), nodes, format!("`persist_bytes` returns {reported}"));
        Findings::of_run().fail(finding);
    }
}
