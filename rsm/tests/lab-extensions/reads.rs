//! Reads that wait without a task. They end whatever happens to the server, and never return old
//! data.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use labrt::oneshot;
use rsm::{ReadError, Rsm};
use tester::{assert_eq, lab_test};

use crate::counter::{Counter, Reply, Request};
use crate::harness::Fixture;

type Outcome = Result<u64, ReadError>;

/// Reads the counter. The result arrives on the channel.
fn read(server: &Rsm<Counter>, timeout: Duration) -> oneshot::Receiver<Outcome> {
    let (reader, outcome) = oneshot::channel();
    server.read_then(
        timeout,
        |counter: &Counter| counter.value,
        move |seen| reader.send(seen).expect("the test waits"),
    );
    outcome
}

const LONG: Duration = Duration::from_secs(60);

/// Many reads at once on the leader see all earlier writes. Other servers reject reads at once.
#[test]
fn reads_at_once_see_what_was_executed() {
    lab_test!(|| {
        let f = Fixture::new("Test reads without tasks", None);
        for value in 1..=20 {
            assert_eq!(f.inc(), value);
            let leader = f.raft_leader();
            let reads: Vec<_> = (0..10).map(|_| read(&f.server(leader), LONG)).collect();
            for read in reads {
                assert_eq!(read.recv().unwrap(), Ok(value));
            }
            for other in (0..3).filter(|&i| i != leader) {
                let refused = read(&f.server(other), LONG);
                assert_eq!(refused.try_recv(), Ok(Err(ReadError::NotLeader)));
            }
        }
        f.finish();
    });
}

/// On slow links, reads and writes come while the leader still confirms earlier reads. Each read
/// sees the writes that were answered before it. Catches: reads that join a confirmation under way.
#[test]
fn reads_see_writes_that_end_during_a_confirmation() {
    lab_test!(|| {
        let f = Fixture::new("Test reads during a confirmation", None);
        f.inc();
        f.cluster.network().set_latency(Duration::from_millis(3)..=Duration::from_millis(5));
        let (server, answered) = (f.server(f.raft_leader()), Arc::new(AtomicU64::new(0)));
        let writes = Arc::clone(&answered);
        let writers = f.spawn(4, move |f| {
            (0..15).for_each(|_| _ = writes.fetch_max(f.inc(), Ordering::Relaxed));
        });
        let mut reads = Vec::new();
        while !writers.iter().all(labrt::JoinHandle::is_finished) {
            reads.push((answered.load(Ordering::Relaxed), read(&server, LONG)));
            labrt::sleep(Duration::from_millis(1));
        }
        for (before, read) in reads {
            if let Ok(seen) = read.recv().unwrap() {
                assert!(seen >= before, "a read sees {seen}, but {before} was answered before it");
            }
        }
        f.finish();
    });
}

/// A leader that is cut off cannot confirm reads. Each read ends with the first heartbeat after its
/// time limit. With the paper's rules such a leader continues to lead. With check-quorum it steps
/// down after an election timeout, and the remaining reads end then.
#[test]
fn reads_of_a_leader_that_is_cut_off_time_out() {
    lab_test!(|| {
        let f = Fixture::new("Test reads of a leader that is cut off", None);
        f.inc();
        let leader = f.raft_leader();
        f.group().disconnect_all(leader);
        let begun = labrt::now();
        let late = read(&f.server(leader), Duration::from_millis(700));
        let soon = read(&f.server(leader), Duration::from_millis(300));
        let steps_down = f.cluster.tuning().rules.check_quorum;
        let (end, timeout) =
            if steps_down { (ReadError::NotLeader, 350) } else { (ReadError::TimedOut, 700) };
        for (read, error, timeout) in [(soon, ReadError::TimedOut, 300), (late, end, timeout)] {
            let got = read.recv().unwrap();
            let cut_off = begun.elapsed();
            assert_eq!(
                got,
                Err(error),
                "a read, {cut_off:?} after its leader has lost its majority"
            );
            let took = begun.elapsed().as_millis();
            assert!((timeout..timeout + 250).contains(&took), "{timeout} ms became {took}");
        }
        f.finish();
    });
}

/// A read ends when its leader loses the leadership.
#[test]
fn reads_end_with_the_leadership() {
    lab_test!(|| {
        let f = Fixture::new("Test reads of a leader that is deposed", None);
        f.inc();
        let leader = f.raft_leader();
        let others: Vec<_> = (0..3).filter(|&i| i != leader).collect();
        f.group().disconnect_all(leader);
        let waiting = read(&f.server(leader), LONG);
        assert!(f.one(Request::Inc, &others).is_some(), "the others go on");
        f.group().connect_one(leader);
        let outcome = waiting.recv().unwrap();
        assert!(
            outcome.is_err(),
            "a leader that was cut off and deposed has answered a read with {outcome:?}; this \
             breaks the rule \"a linearizable read needs a majority\""
        );
        assert_eq!(outcome, Err(ReadError::NotLeader));
        f.finish();
    });
}

/// When a server is killed, its waiting reads end with an error.
#[test]
fn reads_end_with_the_server() {
    lab_test!(|| {
        let f = Fixture::new("Test reads of a server that is killed", None);
        f.inc();
        let server = f.server(f.raft_leader());
        f.group().disconnect_all(f.raft_leader());
        let waiting = read(&server, LONG);
        server.kill();
        let answer = waiting.recv().unwrap();
        assert!(
            answer.is_err(),
            "a leader without a majority answers a read with {answer:?}; this breaks the rule \
             \"a linearizable read needs a majority\""
        );
        assert!(read(&server, LONG).recv().unwrap().is_err(), "a killed server answers a read");
        f.finish();
    });
}

/// If the machine of a new leader lags behind, a read is answered only when the machine has caught
/// up. No read is answered before the leader knows which entries are committed. Catches: a machine
/// that lacks the last of them.
#[test]
fn reads_wait_for_a_machine_that_is_behind() {
    lab_test!(|| {
        let f = Fixture::new("Test reads of a leader whose machine is behind", None);
        f.inc();
        let leader = f.raft_leader();
        let others: Vec<_> = (0..3).filter(|&i| i != leader).collect();
        for &i in &others {
            f.server(i).with_machine(|counter| counter.takes_millis.store(20, Ordering::Relaxed));
        }
        let mut last = 0;
        for _ in 0..100 {
            match f.one(Request::Inc, &[leader]) {
                Some(Reply::Inc(value)) => last = value,
                other => panic!("an increment gave {other:?}"),
            }
        }
        f.group().disconnect_all(leader);
        let newer = loop {
            labrt::sleep(Duration::from_millis(10));
            if let Some(&i) = others.iter().find(|&&i| f.server(i).raft().state().is_leader()) {
                break f.server(i);
            }
        };
        let seen = loop {
            match read(&newer, LONG).recv().unwrap() {
                Ok(value) => break value,
                // An entry of its own term must be committed first.
                Err(ReadError::NothingCommitted) => newer.submit_then(None, Request::Inc, drop),
                Err(error) => panic!("the only leader refuses a read: {error}"),
            }
            labrt::sleep(Duration::from_millis(10));
        };
        assert!(seen > last, "a read sees {seen}, but {} was committed before it", last + 1);
        f.finish();
    });
}

/// A confirmed read waits for a slow machine, and no writer waits any more. It is answered when the
/// machine has caught up, or gets an error if the server is killed before. Catches: reads that only
/// writers wake, reads that a kill answers from the old state.
#[test]
fn a_read_behind_a_slow_machine_ends_with_the_state_or_an_error() {
    lab_test!(|| {
        let f = Fixture::new("Test reads behind a slow machine", None);
        let mut value = f.inc();
        let server = f.server(f.raft_leader());
        server.with_machine(|counter| counter.takes_millis.store(100, Ordering::Relaxed));
        // In the first round, the machine has caught up before the read comes.
        for (pause, is_killed) in [(1000, false), (50, false), (50, true)] {
            for _ in 0..5 {
                server.submit_then(Some(Duration::from_millis(20)), Request::Inc, drop);
            }
            value += 5;
            labrt::sleep(Duration::from_millis(pause));
            let waiting = read(&server, LONG);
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
        f.finish();
    });
}

/// The machine of a leader is behind, and callers wait for it. The leader is cut off, and gets a
/// snapshot when it returns. The snapshot replaces the entries for which the callers wait, so it
/// ends all waits. Catches: callers who never get an answer.
#[test]
fn a_snapshot_ends_all_waits() {
    lab_test!(|| {
        let f = Fixture::new("Test callers of a server that gets a snapshot", Some(1000));
        f.inc();
        let leader = f.raft_leader();
        let (server, others) = (f.server(leader), [(leader + 1) % 3, (leader + 2) % 3]);
        server.with_machine(|counter| counter.takes_millis.store(100, Ordering::Relaxed));
        let ended = Arc::new(AtomicU64::new(0));
        for _ in 0..50 {
            let ended = Arc::clone(&ended);
            let count = move |_| _ = ended.fetch_add(1, Ordering::Relaxed);
            server.submit_then(None, Request::Inc, count);
        }
        labrt::sleep(Duration::from_millis(50));
        let reads = [(); 3].map(|()| read(&server, LONG));
        labrt::sleep(Duration::from_millis(50));
        f.group().disconnect_all(leader);
        for _ in 0..100 {
            assert!(f.one(Request::Inc, &others).is_some(), "the others go on");
        }
        f.group().connect_one(leader);
        labrt::sleep(Duration::from_secs(2));
        let (writes, wait) = (ended.load(Ordering::Relaxed), reads.map(|read| read.try_recv()));
        assert!(
            writes == 50 && wait.iter().all(Result::is_ok),
            "2 s after a snapshot has replaced their entries, callers still wait or were dropped: \
             {writes} of 50 writes have an answer, and the reads {wait:?}"
        );
        f.finish();
    });
}
