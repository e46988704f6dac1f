//! A hidden job returns at its time, and not before, whatever happens to the servers.
//!
//! A job that a worker takes is *hidden* from other workers until a deadline. Unless the worker
//! acknowledges it by then, it returns to the queue, and the next worker gets a new *receipt*.
//!
//! Deadlines are in *log time*, which the leader advances by writing entries. It stands still while
//! there is no leader, so a job may return late, but never early.

use std::time::Duration;

use jobs::machine::{Jobs, MAX_BODY_BYTES, Query, Reply, Request};
use labrpc::NEVER;
use rsm::queries::Queries as _;
use rsm::timed::LogTime;
use tester::{assert_eq, lab_test};

use crate::harness::{GROUP, Harness, LONG_HIDE_MS, log_length, put_job, start_without_pauses};

/// Hides a job for `hide`, runs `meanwhile`, and checks that the job passes to another worker, but
/// not early. Returns how late that happens.
fn check_job_returns(harness: &Harness, hide: Duration, meanwhile: impl FnOnce()) -> Duration {
    let worker = harness.clerk();
    let other_worker = harness.clerk();
    put_job(&worker);
    let taken_at = labrt::now();
    let first = jobs::take(&worker, hide.as_millis() as u64, NEVER).unwrap();

    let waiter = tester::spawn(move || {
        let second = jobs::take(&other_worker, LONG_HIDE_MS, taken_at + 10 * hide);
        (second.expect("the job never returns to the queue"), taken_at.elapsed())
    });
    meanwhile();
    let (second, hidden) = waiter.join().unwrap();

    assert!(hidden >= hide, "the job returns early: after {hidden:?} of {hide:?}");
    assert!(second.id == first.id && second.receipt > first.receipt, "{first:?}, {second:?}");
    assert_eq!(worker.call(Request::Ack { receipt: first.receipt }), Ok(Reply::TooLate));
    assert_eq!(worker.call(Request::Ack { receipt: second.receipt }), Ok(Reply::Done));
    hidden - hide
}

/// The latest log time that any server has reached.
fn log_time(harness: &Harness) -> LogTime {
    let time_of = |server: &jobs::Server| server.rsm().with_machine(|state| state.now());
    harness.servers(GROUP).iter().map(time_of).max().unwrap()
}

/// Starts a server without a harness. Its clock begins at 0, as in a new process.
fn start_server(host: &labrpc::Host) -> jobs::Server {
    let options = rsm::Options {
        peers: host.peers(),
        me: host.index(),
        persister: host.disk(),
        max_raft_state: None,
        tuning: Default::default(),
    };
    let node = labrt::Node::new(format!("S{}", options.me));
    node.restart_clock();
    node.enter(|| {
        let server = jobs::Server::start(options, Jobs::default()).unwrap();
        host.serve(server.services());
        server
    })
}

/// The number of ready jobs in each server's state, if it has any. No request is sent.
fn ready_jobs(servers: &[jobs::Server]) -> Vec<Option<usize>> {
    servers
        .iter()
        .map(|server| server.rsm().with_machine(|state| state.machine().query(&Query::Ready)))
        .collect()
}

#[test]
fn a_late_worker_loses_its_job() {
    lab_test!(|| {
        let harness = Harness::timed(3, |_group| Jobs::default()); // three servers
        let clerk = harness.clerk();
        clerk.call(Request::Put { body: "bake".into() }).unwrap();

        let began = labrt::now();
        let job = jobs::take(&clerk, 3000, began + Duration::from_secs(30)).unwrap();
        assert_eq!(clerk.wait_within(Duration::from_secs(30), Query::Ready), Ok(1));
        assert!(began.elapsed() >= Duration::from_secs(3), "the job has returned early");

        assert_eq!(clerk.call(Request::Ack { receipt: job.receipt }), Ok(Reply::TooLate));
        harness.end();
    });
}

#[test]
fn a_job_returns_at_its_time_and_an_idle_queue_writes_nothing() {
    lab_test!(|| {
        let harness = start_without_pauses("Test: a deadline");

        // A deadline between two whole seconds must be met too, and cost few entries.
        let late = check_job_returns(&harness, Duration::from_millis(10_300), || ());
        assert!(late < Duration::from_millis(100), "the job returns {late:?} late");
        let entries = log_length(&harness);
        assert!(entries < 30, "{entries} entries for a deadline of 10 s");

        // Without a deadline, the time need not advance at all.
        labrt::sleep(Duration::from_secs(10));
        assert_eq!(log_length(&harness), entries, "entries of an idle queue");
        harness.end();
    });
}

/// No client calls after the restart, so the leader must learn of the deadline by itself. The test
/// does without a harness, which would give the new leader an entry.
#[test]
fn a_deadline_survives_a_restart_of_all_servers() {
    lab_test!(|| {
        labrt::sim::set_pauses(Some(labrt::sim::Pauses::NONE));
        let group = labrpc::Group::new(3);
        let old_servers: Vec<_> = group.hosts().iter().map(start_server).collect();
        let clerk = jobs::Clerk::new(group.ends()).unwrap();
        put_job(&clerk);
        labrt::sleep(Duration::from_secs(20)); // so that the restart sets the clocks far back

        // Hide the job for 3 s, and restart all servers immediately.
        jobs::take(&clerk, 3000, NEVER).unwrap();
        for server in &old_servers {
            server.kill();
        }
        let servers: Vec<_> = group.hosts().iter().map(start_server).collect();

        // Look just before the deadline, and again with ample time for an election.
        labrt::sleep(Duration::from_millis(2900));
        assert_eq!(ready_jobs(&servers), [None; 3], "the job returns early");
        labrt::sleep(Duration::from_secs(4));
        assert_eq!(ready_jobs(&servers), [Some(1); 3], "the job never returns to the queue");

        for server in &servers {
            server.kill();
        }
    });
}

#[test]
fn time_passes_although_no_leader_lasts_a_second() {
    lab_test!(|| {
        let harness = start_without_pauses("Test: a deadline under changing leaders");
        check_job_returns(&harness, Duration::from_secs(3), || {
            // Change the leader every 0.7 s, for 5.6 s in all.
            let before = log_time(&harness);
            for _ in 0..8 {
                labrt::sleep(Duration::from_millis(700));
                if let Some(leader) = harness.leader(GROUP) {
                    let _ = harness.servers(GROUP)[leader].rsm().transfer_leadership(None);
                }
            }

            let passed = log_time(&harness) - before;
            assert!(
                passed >= Duration::from_secs(3),
                "only {passed:?} of log time have passed in 5.6 s"
            );
        });
        harness.end();
    });
}

#[test]
fn clocks_that_differ_or_jump_end_no_job_early() {
    lab_test!(|| {
        let harness = start_without_pauses("Test: a deadline with different clocks");
        let group = harness.cluster().group(GROUP);
        for server in 0..3 {
            group.jump_clock(server, Duration::from_secs(1000 * server as u64));
        }

        // The leader's clock jumps far past the deadline. Then a server takes over whose clock may
        // differ by 1000 s or more.
        check_job_returns(&harness, Duration::from_secs(5), || {
            let leader = harness.leader(GROUP).unwrap();
            group.jump_clock(leader, Duration::from_secs(100));
            labrt::sleep(Duration::from_millis(500));

            // A jump may add a little log time, but less than this election loses.
            group.shutdown_server(leader);
            group.start_server(leader);
            group.connect_all();
        });
        harness.end();
    });
}

/// A server that catches up from a snapshot must get the log time with it.
#[test]
fn a_snapshot_has_the_time() {
    lab_test!(|| {
        let harness = start_without_pauses("Test: the time in a snapshot");
        let clerk = harness.clerk();
        let group = harness.cluster().group(GROUP);

        // S2 misses 3 s and 3,000 bytes of jobs, which is enough for the others to take a snapshot.
        group.shutdown_server(2);
        for _ in 0..30 {
            labrt::sleep(Duration::from_millis(100));
            clerk.call(Request::Put { body: "x".repeat(100) }).unwrap();
        }

        // It also misses a request that is refused, which must leave all states equal too.
        let body = "x".repeat(MAX_BODY_BYTES + 1);
        assert_eq!(clerk.call(Request::Put { body }), Ok(Reply::NoRoom));

        // It catches up from that snapshot, and then executes a request that depends on the time.
        group.start_server(2);
        group.connect_one(2);
        labrt::sleep(Duration::from_secs(1));
        clerk.call(Request::Take { hide_ms: 0 }).unwrap();
        labrt::sleep(Duration::from_secs(1));

        let state = |server: &jobs::Server| server.rsm().with_machine(|state| format!("{state:?}"));
        let states: Vec<String> = harness.servers(GROUP).iter().map(state).collect();
        assert!(
            states.iter().all(|state| *state == states[0]),
            "the states of the servers differ after S2 has missed 30 jobs and returned\n{states:#?}"
        );
        harness.end();
    });
}
