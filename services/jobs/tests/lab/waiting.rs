//! Workers that wait cost no entries, and get their jobs at once.

use std::sync::Arc;
use std::time::Duration;

use jobs::machine::{Jobs, Query, Request};
use labrpc::servers::NEVER;
use labrt::future::block_on;
use labrt::{Instant, Mutex};
use rsm::exactly_once::{CallError, Clerk};
use tester::{assert_eq, lab_test};

use crate::harness::{Harness, log_length, punctual};

/// For each job that was done: the time from its put to its take.
type Delays = Arc<Mutex<Vec<Duration>>>;

/// Starts workers that do jobs until `end`. The body of a job is the time of its put.
fn start_workers(harness: &Harness, count: usize, end: Instant) -> Delays {
    let delays = Delays::default();
    for _ in 0..count {
        let (clerk, delays) = (harness.clerk(), Arc::clone(&delays));
        tester::spawn(move || {
            while let Ok(job) = jobs::take(&clerk, 5000, end) {
                delays.lock().push(Instant::from_nanos(job.body.parse().unwrap()).elapsed());
                clerk.call(Request::Ack { receipt: job.receipt }).unwrap();
            }
        });
    }
    delays
}

fn put(clerk: &jobs::Clerk) {
    clerk.call(Request::Put { body: labrt::now().as_nanos().to_string() }).unwrap();
}

#[test]
fn a_job_wakes_one_of_twenty_workers_at_once() {
    lab_test!(|| {
        let harness = punctual("Test: twenty workers wait");
        let producer = harness.clerk();
        assert_eq!(producer.query(Query::Count), Ok(Some(0)));
        let end = labrt::now() + Duration::from_secs(25);
        let delays = start_workers(&harness, 20, end);
        for _ in 0..60 {
            labrt::sleep(Duration::from_millis(370));
            put(&producer);
        }
        labrt::sleep_until(end + Duration::from_secs(1));
        let (delays, entries) = (delays.lock().clone(), log_length(&harness));
        assert_eq!(delays.len(), 60, "a wake-up is lost: the number of jobs that are done");
        let mean = delays.iter().sum::<Duration>() / 60;
        println!("{entries} entries; a job waits {mean:?} on average");
        assert!(mean < Duration::from_millis(10), "a wake-up is lost or late: jobs wait {mean:?}");
        assert!(entries < 200, "{entries} entries for 60 jobs: a job wakes several workers");
        harness.end();
    });
}

#[test]
fn a_burst_of_jobs_waits_for_no_claim() {
    lab_test!(|| {
        let harness = punctual("Test: a burst of jobs");
        let producer = harness.clerk();
        assert_eq!(producer.query(Query::Count), Ok(Some(0)));
        let end = labrt::now() + Duration::from_secs(3);
        let delays = start_workers(&harness, 5, end);
        labrt::sleep(Duration::from_millis(100));
        (0..40).for_each(|_| put(&producer));
        assert_eq!(producer.wait_until(end, Query::Empty), Ok(0));
        let longest = delays.lock().iter().copied().max().unwrap();
        assert!(longest < Duration::from_millis(100), "a wake-up is lost: a job waits {longest:?}");
        labrt::sleep_until(end + Duration::from_secs(1));
        harness.end();
    });
}

#[test]
fn a_worker_that_dies_when_it_is_woken_passes_the_job_on() {
    lab_test!(|| {
        let harness = punctual("Test: a woken worker dies");
        let (producer, dying, second) = (harness.clerk(), harness.clerk(), harness.clerk());
        assert_eq!(producer.query(Query::Count), Ok(Some(0)));
        let dying = tester::spawn(move || dying.wait(Query::Ready));
        labrt::sleep(Duration::from_millis(50));
        let second = tester::spawn(move || jobs::take(&second, 5000, NEVER));
        labrt::sleep(Duration::from_millis(50));
        put(&producer);
        labrt::sleep(Duration::from_millis(100));
        assert!(
            dying.is_finished() && !second.is_finished(),
            "100 ms after one job has arrived, the wake-up has reached {}",
            match (dying.is_finished(), second.is_finished()) {
                (true, _) => "both waiters",
                (false, true) => "the second waiter instead of the one that came first",
                (false, false) => "no waiter",
            }
        );
        labrt::sleep(Duration::from_millis(300));
        assert!(second.is_finished(), "a wake-up is lost with the worker that got it");
        harness.end();
    });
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
        let (producer, worker) = (harness.clerk(), harness.clerk());
        let submitted = tester::spawn(move || block_on(submit(&producer, "bake".to_owned())));
        let job = jobs::take(&worker, 30_000, NEVER).unwrap();
        labrt::sleep(Duration::from_secs(2));
        assert!(!submitted.is_finished(), "the job is not done yet");
        worker.call(Request::Ack { receipt: job.receipt }).unwrap();
        assert_eq!(submitted.join().unwrap(), Ok(()));
        harness.end();
    });
}
