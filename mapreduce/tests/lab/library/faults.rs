//! Tests beyond the course: messages that arrive twice or never, and a coordinator that is gone.
//!
//! [`run_job`] runs a whole job, and checks that its output is that of a sequential run.

use labrpc::LinkFaults;
use mapreduce::WordCount;
use tester::lab_test;

use crate::conditions::Conditions;
use crate::job::{Job, run_job};

/// If the reply that assigns a task is lost, the task is assigned again after ten seconds. A
/// duplicate report must not finish another task, even if the next phase has begun.
#[test]
fn lost_and_repeated_messages_change_nothing() {
    lab_test!(|| {
        // Losses are rarer than duplicates, because each can delay the job by ten seconds.
        let links = LinkFaults { duplicate: 0.3, loss: 0.1, ..LinkFaults::default() };
        run_job("Test: lost messages", WordCount, Conditions { links, ..Conditions::default() });
    });
}

/// The coordinator disappears before the job is done, so nobody tells the workers to exit. They
/// must conclude that from its silence.
#[test]
fn workers_end_after_their_coordinator() {
    lab_test!(|| {
        let mut job = Job::new("Test: no coordinator", WordCount, Conditions::default());
        job.start_worker();
        job.start_worker();

        // This fails the test unless both workers exit in time.
        job.stop_coordinator();
        job.cluster.end();
    });
}
