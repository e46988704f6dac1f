//! Linearizable reads without a log entry (`Rsm::read_then`). A leader first *confirms* with a
//! majority that it still leads, and then waits for its machine to catch up. Every read must end,
//! whatever happens to the server, and none may return stale data.
//!
//! The tests use the lab's counter: `inc` increments it at any server, and `one` submits a request
//! to the given servers until one of them executes it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use labrt::oneshot;
use rsm::{ReadError, Rsm};
use tester::{assert_eq, lab_test};

use crate::counter::{Counter, Reply, Request};
use crate::harness::{Fixture, SERVERS};

type Outcome = Result<u64, ReadError>;

/// Reads the counter. The result arrives on the channel.
fn start_read(server: &Rsm<Counter>, timeout: Duration) -> oneshot::Receiver<Outcome> {
    let (sender, outcome) = oneshot::channel();
    server.read_then(
        timeout,
        |counter: &Counter| counter.value,
        move |seen| sender.send(seen).expect("the test waits"),
    );
    outcome
}

/// A timeout that no test reaches.
const LONG_TIMEOUT: Duration = Duration::from_secs(60);

fn servers_except(leader: usize) -> Vec<usize> {
    (0..SERVERS).filter(|&server| server != leader).collect()
}

/// Makes the machine of a server take `millis` for each request.
fn slow_down(server: &Rsm<Counter>, millis: u64) {
    server.with_machine(|counter| counter.takes_millis.store(millis, Ordering::Relaxed));
}

/// Many reads at once on the leader see all earlier writes. Other servers reject reads at once.
#[test]
fn reads_at_once_see_what_was_executed() {
    lab_test!(|| {
        let fixture = Fixture::new("Test reads without tasks", None);
        for value in 1..=20 {
            assert_eq!(fixture.inc(), value);
            let leader = fixture.raft_leader();
            let reads: Vec<_> =
                (0..10).map(|_| start_read(&fixture.server(leader), LONG_TIMEOUT)).collect();
            for read in reads {
                assert_eq!(read.recv().unwrap(), Ok(value));
            }

            for other in servers_except(leader) {
                let refused = start_read(&fixture.server(other), LONG_TIMEOUT);
                assert_eq!(refused.try_recv(), Ok(Err(ReadError::NotLeader)));
            }
        }
        fixture.finish();
    });
}

/// On slow links, reads and writes come while the leader still confirms earlier reads. Each read
/// sees the writes that were answered before it. Catches: reads that join a confirmation under way.
#[test]
fn reads_see_writes_that_end_during_a_confirmation() {
    lab_test!(|| {
        let fixture = Fixture::new("Test reads during a confirmation", None);
        fixture.inc();
        fixture.cluster.network().set_latency(Duration::from_millis(3)..=Duration::from_millis(5));
        let server = fixture.server(fixture.raft_leader());

        // The writers record the highest value that any of them has got.
        let answered = Arc::new(AtomicU64::new(0));
        let writes = Arc::clone(&answered);
        let writers = fixture.spawn(4, move |fixture| {
            for _ in 0..15 {
                writes.fetch_max(fixture.inc(), Ordering::Relaxed);
            }
        });

        let mut reads = Vec::new();
        while !writers.iter().all(labrt::JoinHandle::is_finished) {
            reads.push((answered.load(Ordering::Relaxed), start_read(&server, LONG_TIMEOUT)));
            labrt::sleep(Duration::from_millis(1));
        }

        for (before, read) in reads {
            if let Ok(seen) = read.recv().unwrap() {
                assert!(seen >= before, "a read sees {seen}, but {before} was answered before it");
            }
        }
        fixture.finish();
    });
}

/// A leader that is cut off cannot confirm reads. Each read ends with the first heartbeat after its
/// time limit. With the paper's rules such a leader continues to lead. With check-quorum it steps
/// down after an election timeout, and the remaining reads end then.
#[test]
fn reads_of_a_leader_that_is_cut_off_time_out() {
    lab_test!(|| {
        let fixture = Fixture::new("Test reads of a leader that is cut off", None);
        fixture.inc();
        let leader = fixture.raft_leader();
        fixture.group().disconnect_all(leader);

        let begun = labrt::now();
        let late = start_read(&fixture.server(leader), Duration::from_millis(700));
        let soon = start_read(&fixture.server(leader), Duration::from_millis(300));

        let steps_down = fixture.cluster.tuning().rules.check_quorum;
        let (late_error, late_millis) =
            if steps_down { (ReadError::NotLeader, 350) } else { (ReadError::TimedOut, 700) };
        let expectations = [(soon, ReadError::TimedOut, 300), (late, late_error, late_millis)];
        for (read, error, timeout) in expectations {
            let outcome = read.recv().unwrap();
            let cut_off = begun.elapsed();
            assert_eq!(
                outcome,
                Err(error),
                "a read, {cut_off:?} after its leader has lost its majority"
            );
            let took = begun.elapsed().as_millis();
            assert!((timeout..timeout + 250).contains(&took), "{timeout} ms became {took}");
        }
        fixture.finish();
    });
}

/// A read ends when its leader loses the leadership.
#[test]
fn reads_end_with_the_leadership() {
    lab_test!(|| {
        let fixture = Fixture::new("Test reads of a leader that is deposed", None);
        fixture.inc();
        let leader = fixture.raft_leader();
        let others = servers_except(leader);

        fixture.group().disconnect_all(leader);
        let waiting = start_read(&fixture.server(leader), LONG_TIMEOUT);
        assert!(fixture.one(Request::Inc, &others).is_some(), "the others go on");

        fixture.group().connect_one(leader);
        let outcome = waiting.recv().unwrap();
        assert!(
            outcome.is_err(),
            "a leader that was cut off and deposed has answered a read with {outcome:?}; this \
             breaks the rule \"a linearizable read needs a majority\""
        );
        assert_eq!(outcome, Err(ReadError::NotLeader));
        fixture.finish();
    });
}

/// When a server is killed, its waiting reads end with an error.
#[test]
fn reads_end_with_the_server() {
    lab_test!(|| {
        let fixture = Fixture::new("Test reads of a server that is killed", None);
        fixture.inc();
        let server = fixture.server(fixture.raft_leader());
        fixture.group().disconnect_all(fixture.raft_leader());
        let waiting = start_read(&server, LONG_TIMEOUT);

        server.kill();
        let answer = waiting.recv().unwrap();
        assert!(
            answer.is_err(),
            "a leader without a majority answers a read with {answer:?}; this breaks the rule \
             \"a linearizable read needs a majority\""
        );
        assert!(
            start_read(&server, LONG_TIMEOUT).recv().unwrap().is_err(),
            "a killed server answers a read"
        );
        fixture.finish();
    });
}

/// If the machine of a new leader lags behind, a read is answered only when the machine has caught
/// up. No read is answered before the leader knows which entries are committed. Catches: a machine
/// that lacks the last of them.
#[test]
fn reads_wait_for_a_machine_that_is_behind() {
    lab_test!(|| {
        let fixture = Fixture::new("Test reads of a leader whose machine is behind", None);
        fixture.inc();
        let leader = fixture.raft_leader();
        let others = servers_except(leader);

        // The followers fall about 2 s behind the leader.
        for &follower in &others {
            slow_down(&fixture.server(follower), 20);
        }
        let mut last = 0;
        for _ in 0..100 {
            match fixture.one(Request::Inc, &[leader]) {
                Some(Reply::Inc(value)) => last = value,
                other => panic!("an increment gave {other:?}"),
            }
        }

        // One of them is elected before its machine has caught up.
        fixture.group().disconnect_all(leader);
        let new_leader = loop {
            labrt::sleep(Duration::from_millis(10));
            let leads = |&&server: &&usize| fixture.server(server).raft().state().is_leader();
            if let Some(&server) = others.iter().find(leads) {
                break fixture.server(server);
            }
        };

        let seen = loop {
            match start_read(&new_leader, LONG_TIMEOUT).recv().unwrap() {
                Ok(value) => break value,
                // An entry of its own term must be committed first.
                Err(ReadError::NothingCommitted) => {
                    new_leader.submit_then(None, Request::Inc, drop)
                }
                Err(error) => panic!("the only leader refuses a read: {error}"),
            }
            labrt::sleep(Duration::from_millis(10));
        };
        assert!(seen > last, "a read sees {seen}, but {} was committed before it", last + 1);
        fixture.finish();
    });
}

/// A confirmed read waits for a slow machine, and no writer waits any more. It is answered when the
/// machine has caught up, or gets an error if the server is killed before. Catches: reads that only
/// writers wake, reads that a kill answers from the old state.
#[test]
fn a_read_behind_a_slow_machine_ends_with_the_state_or_an_error() {
    lab_test!(|| {
        let fixture = Fixture::new("Test reads behind a slow machine", None);
        let mut value = fixture.inc();
        let server = fixture.server(fixture.raft_leader());
        slow_down(&server, 100);

        // In the first round, the machine has caught up before the read comes.
        for (pause, is_killed) in [(1000, false), (50, false), (50, true)] {
            // The machine needs 500 ms for these writes, whose callers give up after 20 ms.
            for _ in 0..5 {
                server.submit_then(Some(Duration::from_millis(20)), Request::Inc, drop);
            }
            value += 5;

            labrt::sleep(Duration::from_millis(pause));
            let waiting = start_read(&server, LONG_TIMEOUT);
            labrt::sleep(Duration::from_millis(100));
            if is_killed {
                server.kill();
            }
            labrt::sleep(Duration::from_secs(1));

            match waiting.try_recv() {
                Ok(Ok(seen)) => assert_eq!(seen, value, "a read, and what was committed before it"),
                Ok(Err(error)) => assert!(is_killed, "a read behind a slow machine gets: {error}"),
                Err(_) => panic!("a read still waits, though the machine has caught up or ended"),
            }
        }
        fixture.finish();
    });
}

/// The machine of a leader is behind, and callers wait for it. The leader is cut off, and gets a
/// snapshot when it returns. The snapshot replaces the entries for which the callers wait, so it
/// ends all waits. Catches: callers who never get an answer.
#[test]
fn a_snapshot_ends_all_waits() {
    lab_test!(|| {
        let fixture = Fixture::new("Test callers of a server that gets a snapshot", Some(1000));
        fixture.inc();
        let leader = fixture.raft_leader();
        let server = fixture.server(leader);
        let others = [(leader + 1) % SERVERS, (leader + 2) % SERVERS];
        slow_down(&server, 100);

        // The machine needs 5 s for the writes, and the reads wait behind them.
        let ended = Arc::new(AtomicU64::new(0));
        for _ in 0..50 {
            let ended = Arc::clone(&ended);
            let count = move |_| _ = ended.fetch_add(1, Ordering::Relaxed);
            server.submit_then(None, Request::Inc, count);
        }
        labrt::sleep(Duration::from_millis(50));
        let reads = [(); 3].map(|()| start_read(&server, LONG_TIMEOUT));
        labrt::sleep(Duration::from_millis(50));

        // The others execute enough requests to take a snapshot.
        fixture.group().disconnect_all(leader);
        for _ in 0..100 {
            assert!(fixture.one(Request::Inc, &others).is_some(), "the others go on");
        }
        fixture.group().connect_one(leader);
        labrt::sleep(Duration::from_secs(2));

        let writes = ended.load(Ordering::Relaxed);
        let read_outcomes = reads.map(|read| read.try_recv());
        assert!(
            writes == 50 && read_outcomes.iter().all(Result::is_ok),
            "2 s after a snapshot has replaced their entries, callers still wait or were dropped: \
             {writes} of 50 writes have an answer, and the reads {read_outcomes:?}"
        );
        fixture.finish();
    });
}
