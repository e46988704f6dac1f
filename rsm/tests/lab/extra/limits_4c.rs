//! Part 4C: the limit for the saved Raft state holds on every server, whatever it has been through.

use std::time::Duration;

use tester::{Finding, Findings, lab_test};

use super::{catch_up, strict};
use crate::harness::{Fixture, SERVERS};
use crate::snapshot_4c::MAX_RAFT_STATE;

/// So many entries fill the log more than twice.
const MANY: usize = 150;

/// Fills the log, and checks its size on each connected server. `after` describes the run so far.
fn fill_and_check(f: &Fixture, after: &str) {
    for _ in 0..MANY {
        f.inc();
    }
    labrt::sleep(Duration::from_secs(1)); // snapshots may have a task of their own
    for server in (0..SERVERS).filter(|server| f.group().is_connected(*server)) {
        let size = f.group().persister(server).raft_state_size();
        if size > 2 * MAX_RAFT_STATE {
            let observed = format!("S{server} has {size} bytes with a limit of {MAX_RAFT_STATE}");
            let finding = Finding::new("the saved Raft state is at most twice the limit", observed);
            let finding = finding.nodes([f.group().server_name(server)]);
            Findings::of_run().fail(finding.scenario(format!("after {after}")));
        }
    }
}

#[test]
fn snapshots_go_on_after_a_restore_4c() {
    lab_test!(|| {
        let f = Fixture::with("Test snapshots after a restore", strict(Some(MAX_RAFT_STATE)));
        catch_up(&f);
        let away = f.disconnect_leader();
        fill_and_check(&f, "a change of the leader");
        f.group().connect_one(away);
        catch_up(&f);
        fill_and_check(&f, &format!("S{away} has caught up from a snapshot"));
        f.group().shutdown();
        f.group().start_servers();
        fill_and_check(&f, "all servers have restarted from their snapshots");
        f.finish();
    });
}
