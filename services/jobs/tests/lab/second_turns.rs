//! A worker waits for a second time, or a server leads for a second time. What the servers remember
//! of the first time must not hold up a job.
//!
//! A worker that is woken gets a *claim*, which keeps the same job from waking others. A *tick* is
//! an entry with which the leader advances the time of the log.

use std::time::Duration;

use jobs::machine::{Query, Reply, Request};
use labrpc::NEVER;
use labrt::sleep;
use tester::{assert_eq, lab_test};

use crate::harness::{GROUP, LONG_HIDE_MS, await_leader, put_job, start_without_pauses};

/// A wake-up takes less than this. A claim that is not used lasts 250 ms.
const WAKE_UP_TIME: Duration = Duration::from_millis(100);

/// Taking a job must end the worker's claim, even if that worker never waits again.
#[test]
fn a_worker_that_has_its_job_holds_up_no_other() {
    lab_test!(|| {
        let harness = start_without_pauses("Test: busy workers");
        let producer = harness.clerk();
        await_leader(&producer);

        let mut workers = Vec::new();
        for _ in 0..3 {
            let clerk = harness.clerk();
            workers.push(tester::spawn(move || jobs::take(&clerk, LONG_HIDE_MS, NEVER)));
            sleep(WAKE_UP_TIME);
        }

        // Each job arrives before the previous worker's claim would expire.
        for jobs_put in 1..=workers.len() {
            put_job(&producer);
            sleep(WAKE_UP_TIME);
            let busy = workers.iter().filter(|worker| worker.is_finished()).count();
            assert_eq!(
                busy, jobs_put,
                "a wake-up is late: the workers that have got one of the jobs"
            );
        }
        harness.end();
    });
}

/// A worker's own unused claim must not keep it from being woken.
#[test]
fn a_worker_that_leaves_a_job_and_waits_again_is_woken_again() {
    lab_test!(|| {
        let harness = start_without_pauses("Test: a worker waits again");
        let worker = harness.clerk();
        put_job(&worker);
        for _ in 0..3 {
            let ready = worker.wait_until(labrt::now() + WAKE_UP_TIME, Query::Ready);
            assert_eq!(ready, Ok(1), "a job is ready, and a worker that waits again is not woken");
        }

        // With a near deadline, the clerk soon asks a second time, which can hide a missed wake-up.
        // With a distant one, the leader holds the first call.
        for _ in 0..3 {
            let began = labrt::now();
            let ready = worker.wait_until(began + Duration::from_secs(10), Query::Ready);
            let waited = labrt::now() - began;
            assert!(waited <= WAKE_UP_TIME, "a job is ready, but a worker has waited {waited:?}");
            assert_eq!(ready, Ok(1), "the number of jobs that are ready");
        }
        harness.end();
    });
}

/// The producer takes its own job, and races the worker that the job has woken.
#[test]
fn a_worker_that_loses_a_job_to_another_waits_for_the_next() {
    lab_test!(|| {
        let harness = start_without_pauses("Test: a worker comes too late");
        let producer = harness.clerk();
        await_leader(&producer);

        // Either of them may win, so race several times.
        for _ in 0..5 {
            let clerk = harness.clerk();
            let worker = tester::spawn(move || jobs::take(&clerk, LONG_HIDE_MS, NEVER));
            sleep(WAKE_UP_TIME);

            put_job(&producer);
            let producer_won =
                producer.call(Request::Take { hide_ms: LONG_HIDE_MS }) != Ok(Reply::NoJob);
            if producer_won {
                sleep(WAKE_UP_TIME);
                put_job(&producer);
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
        let harness = start_without_pauses("Test: a lost tick");
        let clerk = harness.clerk();
        let group = harness.cluster().group(GROUP);

        // The long deadline falls into the leader's next term, and the short one causes the tick.
        for hide_ms in [6000, 100] {
            put_job(&clerk);
            jobs::take(&clerk, hide_ms, NEVER).unwrap();
        }

        // Cut the leader off for long enough that another is elected, and let it catch up.
        let old_leader = harness.leader(GROUP).unwrap();
        group.disconnect_all(old_leader);
        sleep(Duration::from_secs(2));
        group.connect_one(old_leader);
        sleep(Duration::from_secs(1));

        // Make it the leader again, and wait until both deadlines have passed.
        let servers = harness.servers(GROUP);
        if let Some(successor) = harness.leader(GROUP).filter(|leader| *leader != old_leader) {
            let id = servers[old_leader].rsm().raft().inspect(|node| node.id());
            servers[successor].rsm().transfer_leadership(Some(id)).unwrap();
        }
        sleep(Duration::from_secs(8));

        let ready = clerk.query(Query::Ready);
        assert_eq!(
            ready,
            Ok(Some(2)),
            "a job never returns: S{old_leader} leads again, and time stands"
        );
        harness.end();
    });
}
