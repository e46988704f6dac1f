//! A hidden job returns at its time, and not before, whatever happens to the servers.

use std::time::Duration;

use jobs::machine::{Jobs, MAX_BODY_BYTES, Query, Reply, Request};
use labrpc::servers::NEVER;
use tester::{assert_eq, lab_test};

use crate::harness::{Harness, log_length, punctual};

/// Hides a job for `hide`, and runs `meanwhile`. Returns how late the job is ready again.
fn delay_of_return(harness: &Harness, hide: Duration, meanwhile: impl FnOnce()) -> Duration {
    let (worker, other) = (harness.clerk(), harness.clerk());
    worker.call(Request::Put { body: "job".into() }).unwrap();
    let begun = labrt::now();
    let first = jobs::take(&worker, hide.as_millis() as u64, NEVER).unwrap();
    let waits = tester::spawn(move || {
        let second = jobs::take(&other, 60_000, begun + 10 * hide);
        (second.expect("the job never returns to the queue"), begun.elapsed())
    });
    meanwhile();
    let (second, hidden) = waits.join().unwrap();
    assert!(hidden >= hide, "the job returns early: after {hidden:?} of {hide:?}");
    assert!(second.id == first.id && second.receipt > first.receipt, "{first:?}, {second:?}");
    assert_eq!(worker.call(Request::Ack { receipt: first.receipt }), Ok(Reply::TooLate));
    assert_eq!(worker.call(Request::Ack { receipt: second.receipt }), Ok(Reply::Done));
    hidden - hide
}

fn restart(harness: &Harness, servers: &[usize]) {
    let group = harness.cluster().group(0);
    servers.iter().for_each(|server| group.shutdown_server(*server));
    servers.iter().for_each(|server| group.start_server(*server));
    group.connect_all();
}

#[test]
fn a_job_returns_at_its_time_and_an_idle_queue_writes_nothing() {
    lab_test!(|| {
        let harness = punctual("Test: a deadline");
        let late = delay_of_return(&harness, Duration::from_millis(10_300), || ());
        assert!(late < Duration::from_millis(100), "the job returns {late:?} late");
        let entries = log_length(&harness);
        assert!(entries < 30, "{entries} entries for a deadline of 10 s");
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
        let start = |host: &labrpc::Host| {
            let (peers, me, persister) = (host.peers(), host.index(), host.disk());
            let (max_raft_state, tuning) = (None, Default::default());
            let options = rsm::Options { peers, me, persister, max_raft_state, tuning };
            let node = labrt::Node::new(format!("S{me}"));
            node.restart_clock();
            node.enter(|| {
                let server = jobs::Server::start(options, Jobs::default()).unwrap();
                host.serve(server.services());
                server
            })
        };
        let before: Vec<_> = group.hosts().iter().map(start).collect();
        let clerk = rsm::exactly_once::Clerk::<Jobs>::new(group.ends()).unwrap();
        clerk.call(Request::Put { body: "job".into() }).unwrap();
        labrt::sleep(Duration::from_secs(20)); // so that the clocks go far back
        jobs::take(&clerk, 3000, NEVER).unwrap();
        before.iter().for_each(jobs::Server::kill);
        let servers: Vec<_> = group.hosts().iter().map(start).collect();
        let ready = || -> Vec<Option<usize>> {
            use rsm::queries::Queries as _;
            servers
                .iter()
                .map(|it| it.rsm().with_machine(|it| it.machine().query(&Query::Ready)))
                .collect()
        };
        labrt::sleep(Duration::from_millis(2900));
        assert_eq!(ready(), [None; 3], "the job returns early");
        labrt::sleep(Duration::from_secs(4));
        assert_eq!(ready(), [Some(1); 3], "the job never returns to the queue");
        servers.iter().for_each(jobs::Server::kill);
    });
}

#[test]
fn time_passes_although_no_leader_lasts_a_second() {
    lab_test!(|| {
        let harness = punctual("Test: a deadline under changing leaders");
        delay_of_return(&harness, Duration::from_secs(3), || {
            let now =
                || harness.servers(0).iter().map(|it| it.rsm().with_machine(|it| it.now())).max();
            let before = now().unwrap();
            for _ in 0..8 {
                labrt::sleep(Duration::from_millis(700));
                if let Some(leader) = harness.leader(0) {
                    let _ = harness.servers(0)[leader].rsm().transfer_leadership(None);
                }
            }
            let passed = now().unwrap() - before;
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
        let harness = punctual("Test: a deadline with different clocks");
        let group = harness.cluster().group(0);
        for server in 0..3 {
            group.jump_clock(server, Duration::from_secs(1000 * server as u64));
        }
        delay_of_return(&harness, Duration::from_secs(5), || {
            let leader = harness.leader(0).unwrap();
            group.jump_clock(leader, Duration::from_secs(100));
            labrt::sleep(Duration::from_millis(500));
            // The election takes longer than the jump may count.
            restart(&harness, &[leader]);
        });
        harness.end();
    });
}

#[test]
fn a_snapshot_has_the_time() {
    lab_test!(|| {
        let harness = punctual("Test: the time in a snapshot");
        let (clerk, group) = (harness.clerk(), harness.cluster().group(0));
        group.shutdown_server(2);
        for _ in 0..30 {
            labrt::sleep(Duration::from_millis(100));
            clerk.call(Request::Put { body: "x".repeat(100) }).unwrap();
        }
        let body = "x".repeat(MAX_BODY_BYTES + 1);
        assert_eq!(clerk.call(Request::Put { body }), Ok(Reply::NoRoom));
        group.start_server(2);
        group.connect_one(2);
        labrt::sleep(Duration::from_secs(1));
        clerk.call(Request::Take { hide_ms: 0 }).unwrap();
        labrt::sleep(Duration::from_secs(1));
        let state = |it: &jobs::Server| it.rsm().with_machine(|state| format!("{state:?}"));
        let states: Vec<String> = harness.servers(0).iter().map(state).collect();
        assert!(
            states.iter().all(|state| *state == states[0]),
            "the states of the servers differ after S2 has missed 30 jobs and returned\n{states:#?}"
        );
        harness.end();
    });
}
