//! Every read that waits for a majority (§8) gets its result. These tests use callbacks, because
//! `read_index` has a timeout of its own, which would hide a forgotten read.

use std::time::Duration;

use labrpc::Network;
use labrt::oneshot::{self, Receiver};
use labrt::sleep;
use raft::{Index, Raft, ReadError};

use crate::support::{ANY_SEED, await_commit, simulate, start_group};

/// A timeout that no test reaches.
const LONG_TIMEOUT: Duration = Duration::from_secs(60);

/// A leader notices a timeout at its next heartbeat, and steps down only after several.
const OVER_ONE_HEARTBEAT: Duration = Duration::from_millis(120);

fn begin_read(leader: &Raft, timeout: Duration) -> Receiver<Result<Index, ReadError>> {
    let (sender, result) = oneshot::channel();
    let accepted = leader.read_index_then(timeout, sender, |sender, outcome| {
        let _ = sender.send(outcome); // the test may have ended
    });
    assert!(accepted.is_ok());
    result
}

/// Runs `test` on a leader that has committed an entry, and whose followers have just stopped.
fn with_lonely_leader(test: fn(&Raft)) {
    simulate(ANY_SEED, move || {
        let network = Network::new();
        let group = start_group(&network, &[0, 0, 0]);
        let leader = await_commit(&group);
        for follower in group.iter().filter(|server| !server.raft.state().is_leader()) {
            follower.raft.kill();
        }
        test(leader);
    });
}

#[test]
fn a_round_confirms_all_reads_that_have_waited_for_it() {
    simulate(ANY_SEED, || {
        let network = Network::new();
        let group = start_group(&network, &[0, 0, 0]);
        let leader = await_commit(&group);
        sleep(OVER_ONE_HEARTBEAT);
        let committed = leader.inspect(|node| node.commit());

        let reads: Vec<_> = (0..9).map(|_| begin_read(leader, LONG_TIMEOUT)).collect();
        sleep(OVER_ONE_HEARTBEAT);
        for read in reads {
            assert_eq!(read.try_recv(), Ok(Ok(committed)));
        }
    });
}

/// Ids start again in each term, so a read that stayed could be taken for a later one.
#[test]
fn a_read_fails_when_its_leader_steps_down() {
    with_lonely_leader(|leader| {
        let read = begin_read(leader, LONG_TIMEOUT);
        assert_eq!(read.recv_timeout(LONG_TIMEOUT / 2), Ok(Err(ReadError::NotLeader)));
    });
}

#[test]
fn a_read_fails_when_its_leader_is_killed() {
    with_lonely_leader(|leader| {
        let read = begin_read(leader, LONG_TIMEOUT);
        leader.kill();
        assert_eq!(read.try_recv(), Ok(Err(ReadError::ShutDown)));
    });
}

#[test]
fn a_read_times_out_before_an_earlier_one_with_a_longer_timeout() {
    with_lonely_leader(|leader| {
        let patient = begin_read(leader, LONG_TIMEOUT);
        let hasty = begin_read(leader, Duration::from_millis(10));
        sleep(OVER_ONE_HEARTBEAT);
        assert_eq!(hasty.try_recv(), Ok(Err(ReadError::TimedOut)));
        assert!(patient.try_recv().is_err());
    });
}
