//! Workers that wait cost no log entries, and get their jobs immediately.
//!
//! A job wakes only one worker, which gets a *claim* on it. If that worker does not take the job
//! within 250 ms, the claim expires and the next one is woken.

use std::sync::Arc;
use std::time::Duration;

use jobs::machine::{Jobs, Query, Request};
use labrpc::NEVER;
use labrt::future::block_on;
use labrt::{Instant, Mutex};
use rsm::exactly_once::{CallError, Clerk};
use tester::{assert_eq, lab_test};

use crate::harness::{Harness, await_leader, log_length, start_without_pauses};

/// The time for which workers take a job. They need far less, so no job returns.
const HIDE_MS: u64 = 5000;

/// For each job that was done: the time from its put to its take.
type Delays = Arc<Mutex<Vec<Duration>>>;

/// Starts workers that do jobs until `end`. The body of a job is the time of its put.
fn start_workers(harness: &Harness, count: usize, end: Instant) -> Delays {
    let delays = Delays::default();
    for _ in 0..count {
        let clerk = harness.clerk();
        let delays = Arc::clone(&delays);
        tester::spawn(move || {
            while let Ok(job) = jobs::take(&clerk, HIDE_MS, end) {
                let put_at = Instant::from_nanos(job.body.parse().unwrap());
                delays.lock().push(put_at.elapsed());
                clerk.call(Request::Ack { receipt: job.receipt }).unwrap();
            }
        });
    }
    delays
}

fn put_timestamped_job(clerk: &jobs::Clerk) {
    clerk.call(Request::Put { body: labrt::now().as_nanos().to_string() }).unwrap();
}

#[test]
fn a_job_wakes_one_of_twenty_workers_at_once() {
    const JOBS: u32 = 60;
    /// A job needs three entries: its put, its take and its acknowledgement. The rest is a margin.
    const MAX_ENTRIES: u64 = 3 * JOBS as u64 + 20;

    lab_test!(|| {
        let harness = start_without_pauses("Test: twenty workers wait");
        let producer = harness.clerk();
        await_leader(&producer);

        // The jobs arrive within about 22 s, so far apart that each finds all workers waiting.
        let end = labrt::now() + Duration::from_secs(25);
        let delays = start_workers(&harness, 20, end);
        for _ in 0..JOBS {
            labrt::sleep(Duration::from_millis(370));
            put_timestamped_job(&producer);
        }
        labrt::sleep_until(end + Duration::from_secs(1));

        let delays = delays.lock().clone();
        let entries = log_length(&harness);
        assert_eq!(
            delays.len(),
            JOBS as usize,
            "a wake-up is lost: the number of jobs that are done"
        );
        let mean = delays.iter().sum::<Duration>() / JOBS;
        println!("{entries} entries; a job waits {mean:?} on average");
        assert!(mean < Duration::from_millis(10), "a wake-up is lost or late: jobs wait {mean:?}");
        assert!(
            entries < MAX_ENTRIES,
            "{entries} entries for {JOBS} jobs: a job wakes several workers"
        );
        harness.end();
    });
}

#[test]
fn a_burst_of_jobs_waits_for_no_claim() {
    lab_test!(|| {
        let harness = start_without_pauses("Test: a burst of jobs");
        let producer = harness.clerk();
        await_leader(&producer);
        let end = labrt::now() + Duration::from_secs(3);
        let delays = start_workers(&harness, 5, end);
        labrt::sleep(Duration::from_millis(100));

        // With eight jobs for each worker, all are woken again and again.
        for _ in 0..40 {
            put_timestamped_job(&producer);
        }
        assert_eq!(producer.wait_until(end, Query::Empty), Ok(0));

        // A job that had waited for a claim to expire would take much longer than this.
        let longest = delays.lock().iter().copied().max().unwrap();
        assert!(longest < Duration::from_millis(100), "a wake-up is lost: a job waits {longest:?}");
        labrt::sleep_until(end + Duration::from_secs(1));
        harness.end();
    });
}

#[test]
fn a_worker_that_dies_when_it_is_woken_passes_the_job_on() {
    lab_test!(|| {
        let harness = start_without_pauses("Test: a woken worker dies");
        let producer = harness.clerk();
        let dying_clerk = harness.clerk();
        let second_clerk = harness.clerk();
        await_leader(&producer);

        // Two workers queue up. The first only waits, and never takes the job.
        let dying = tester::spawn(move || dying_clerk.wait(Query::Ready));
        labrt::sleep(Duration::from_millis(50));
        let second = tester::spawn(move || jobs::take(&second_clerk, HIDE_MS, NEVER));
        labrt::sleep(Duration::from_millis(50));

        put_timestamped_job(&producer);
        labrt::sleep(Duration::from_millis(100));
        assert!(
            dying.is_finished() && !second.is_finished(),
            "100 ms after one job has arrived, the wake-up has reached {}",
            describe_wrong_wake_up(dying.is_finished(), second.is_finished())
        );

        // Let the first worker's claim expire.
        labrt::sleep(Duration::from_millis(300));
        assert!(second.is_finished(), "a wake-up is lost with the worker that got it");
        harness.end();
    });
}

/// Says who was woken, given that it was not the first waiter alone.
fn describe_wrong_wake_up(is_first_woken: bool, is_second_woken: bool) -> &'static str {
    match (is_first_woken, is_second_woken) {
        (true, _) => "both waiters",
        (false, true) => "the second waiter instead of the one that came first",
        (false, false) => "no waiter",
    }
}

/// Adds a job, and waits until the workers have emptied the queue.
async fn submit(clerk: &Clerk<Jobs>, body: String) -> Result<(), CallError> {
    clerk.call_async_within(Duration::from_secs(20), Request::Put { body }).await?;
    clerk.wait_async_within(Duration::from_secs(60), Query::Empty).await?;
    Ok(())
}

#[test]
fn an_async_producer_waits_until_its_job_is_done() {
    lab_test!(|| {
        let harness = Harness::timed(3, |_group| Jobs::default());
        let producer = harness.clerk();
        let worker = harness.clerk();

        let submitted = tester::spawn(move || block_on(submit(&producer, "bake".to_owned())));
        let job = jobs::take(&worker, 30_000, NEVER).unwrap();
        labrt::sleep(Duration::from_secs(2));
        assert!(!submitted.is_finished(), "the job is not done yet");

        worker.call(Request::Ack { receipt: job.receipt }).unwrap();
        assert_eq!(submitted.join().unwrap(), Ok(()));
        harness.end();
    });
}
