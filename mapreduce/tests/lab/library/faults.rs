//! Tests beyond the course: messages that arrive twice or never, and a coordinator that is gone.

use labrpc::LinkFaults;
use mapreduce::WordCount;
use tester::lab_test;

use crate::job::{Conditions, Job, run};

/// If the reply that assigns a task is lost, the task is assigned again after ten seconds. A
/// duplicate report must not finish another task, even if the next phase has begun.
#[test]
fn lost_and_repeated_messages_change_nothing() {
    lab_test!(|| {
        let links = LinkFaults { duplicate: 0.3, loss: 0.1, ..LinkFaults::default() };
        run("Test: lost messages", WordCount, Conditions { links, ..Conditions::default() });
    });
}

#[test]
fn workers_end_after_their_coordinator() {
    lab_test!(|| {
        let mut job = Job::new("Test: no coordinator", WordCount, Conditions::default());
        job.start_worker();
        job.start_worker();
        job.end_coordinator();
        job.cluster.end();
    });
}
