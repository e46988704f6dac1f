//! What a server reports about an entry that it has not executed itself.

use std::time::Duration;

use labrt::{TornWrite, WriteError, oneshot};

use crate::counter::{Counter, Request};
use crate::seeds::for_seeds;
use crate::support::{GROUP_SIZE, start_group, wait_for_leader};

/// The write reaches the disk although it reports an error, so a restart executes the request. A
/// clerk that had been promised "no effect" would take `ErrVersion` for its retry as certain.
#[test]
fn a_request_whose_write_has_failed_may_take_effect() {
    for_seeds(1, |_| {
        let group = labrpc::Group::new(1);
        let servers = start_group(&group, Counter::default);
        let server = &servers[wait_for_leader(&servers)];

        group.hosts()[0].disk().fail_write(1, WriteError::Io, TornWrite::Everything);
        let (sender, outcome) = oneshot::channel();
        server.submit_then(Request::Inc, move |reply| _ = sender.send(reply));
        let failure = outcome.recv().unwrap().expect_err("the write has failed");
        assert!(failure.may_take_effect);
        assert_eq!(failure.refusal(), None);

        let log = raft::offline::read_log(&group.hosts()[0].disk().copy()).unwrap();
        assert_eq!(log.len(), 1, "the entry is on the disk");
    });
}

/// No entry follows the snapshot, so only its installation can tell the server how far it has got.
/// Reads, upgrades and the readiness of a real server wait for that index.
#[test]
fn an_installed_snapshot_counts_as_executed() {
    const CATCH_UP_TIME: Duration = Duration::from_secs(3);

    for_seeds(3, |_| {
        let group = labrpc::Group::new(GROUP_SIZE);
        let servers = start_group(&group, Counter::default);
        let leader = wait_for_leader(&servers);
        let lagging = (leader + 1) % GROUP_SIZE;

        // The leader keeps the entries for a follower that has answered recently.
        group.partition(&[lagging]);
        servers[leader].submit(Request::Inc).unwrap();
        labrt::sleep(CATCH_UP_TIME);
        servers[leader].take_snapshot();
        servers[leader].submit(Request::Inc).unwrap();
        labrt::sleep(CATCH_UP_TIME);
        group.partition(&[]);
        labrt::sleep(CATCH_UP_TIME);

        let last = servers[leader].raft().inspect(|node| node.last());
        assert_eq!(servers[lagging].raft().inspect(|node| node.base()), last, "no snapshot came");
        assert_eq!(servers[lagging].executed_index(), last.index);
    });
}
