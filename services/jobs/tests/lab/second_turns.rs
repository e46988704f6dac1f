//! A worker or a leader comes back, and nothing of its first turn may be in the way.

use std::time::Duration;

use jobs::machine::{Query, Reply, Request};
use labrpc::servers::NEVER;
use labrt::sleep;
use tester::{assert_eq, lab_test};

use crate::harness::punctual;

/// A wake-up takes less than this. A claim that is not used lasts 250 ms.
const AT_ONCE: Duration = Duration::from_millis(100);

fn put(clerk: &jobs::Clerk) {
    clerk.call(Request::Put { body: "job".into() }).unwrap();
}

/// Each worker is busy with its job, and does not wait again.
#[test]
fn a_worker_that_has_its_job_holds_up_no_other() {
    lab_test!(|| {
        let harness = punctual("Test: busy workers");
        let producer = harness.clerk();
        assert_eq!(producer.query(Query::Count), Ok(Some(0)));
        let workers = [(); 3].map(|()| {
            let clerk = harness.clerk();
            let worker = tester::spawn(move || jobs::take(&clerk, 60_000, NEVER));
            sleep(AT_ONCE);
            worker
        });
        for jobs in 1..=workers.len() {
            put(&producer);
            sleep(AT_ONCE);
            let busy = workers.iter().filter(|worker| worker.is_finished()).count();
            assert_eq!(busy, jobs, "a wake-up is late: the workers that have got one of the jobs");
        }
        harness.end();
    });
}

#[test]
fn a_worker_that_leaves_a_job_and_waits_again_is_woken_again() {
    lab_test!(|| {
        let harness = punctual("Test: a worker waits again");
        let worker = harness.clerk();
        put(&worker);
        for _ in 0..3 {
            let ready = worker.wait_until(labrt::now() + AT_ONCE, Query::Ready);
            assert_eq!(ready, Ok(1), "a job is ready, and a worker that waits again is not woken");
        }
        harness.end();
    });
}

/// The producer takes its own job, and races the worker that the job has woken.
#[test]
fn a_worker_that_loses_a_job_to_another_waits_for_the_next() {
    lab_test!(|| {
        let harness = punctual("Test: a worker comes too late");
        let producer = harness.clerk();
        assert_eq!(producer.query(Query::Count), Ok(Some(0)));
        for _ in 0..5 {
            let clerk = harness.clerk();
            let worker = tester::spawn(move || jobs::take(&clerk, 60_000, NEVER));
            sleep(AT_ONCE);
            put(&producer);
            if producer.call(Request::Take { hide_ms: 60_000 }) != Ok(Reply::NoJob) {
                sleep(AT_ONCE);
                put(&producer);
            }
            assert!(worker.join().unwrap().is_ok(), "a worker gives up before its deadline");
        }
        harness.end();
    });
}

/// The leader is cut off just before a deadline, so its tick is lost. No client writes afterwards.
#[test]
fn a_leader_whose_tick_was_lost_writes_ticks_in_its_next_term() {
    lab_test!(|| {
        let harness = punctual("Test: a lost tick");
        let (clerk, group) = (harness.clerk(), harness.cluster().group(0));
        for hide_ms in [6000, 100] {
            put(&clerk);
            jobs::take(&clerk, hide_ms, NEVER).unwrap();
        }
        let old = harness.leader(0).unwrap();
        group.disconnect_all(old);
        sleep(Duration::from_secs(2));
        group.connect_one(old);
        sleep(Duration::from_secs(1));
        let servers = harness.servers(0);
        if let Some(next) = harness.leader(0).filter(|next| *next != old) {
            let id = servers[old].rsm().raft().inspect(|node| node.id());
            servers[next].rsm().transfer_leadership(Some(id)).unwrap();
        }
        sleep(Duration::from_secs(8));
        let ready = clerk.query(Query::Ready);
        assert_eq!(ready, Ok(Some(2)), "a job never returns: S{old} leads again, and time stands");
        harness.end();
    });
}
