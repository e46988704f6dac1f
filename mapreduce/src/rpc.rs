//! The messages between workers and coordinator. The coordinator never calls a worker.
//!
//! A worker calls [`GetTask`], executes the task, reports it with [`Finish`], and starts over. Each
//! method is an empty enum, because it only ties a name to the types of its arguments and reply.

use labrpc::Method;
use serde::{Deserialize, Serialize};

/// A worker asks for a task.
pub(crate) enum GetTask {}

impl Method for GetTask {
    const SERVICE: &'static str = "Coordinator";
    const METHOD: &'static str = "GetTask";
    type Args = ();
    type Reply = Task;
}

/// The coordinator's answer. Tasks of each phase are numbered from 0.
#[derive(Serialize, Deserialize)]
pub(crate) enum Task {
    /// Map the input file `file`, and divide its pairs among `reduces` reduce tasks.
    Map { number: usize, file: String, reduces: usize },
    /// Reduce the pairs that `maps` map tasks have written for this task.
    Reduce { number: usize, maps: usize },
    /// All tasks are with other workers. One of these may fail, so ask again.
    Wait,
    /// The job has ended.
    Exit,
}

/// A worker reports that it has written the files of this task. It is safe to repeat the call.
pub(crate) enum Finish {}

impl Method for Finish {
    const SERVICE: &'static str = "Coordinator";
    const METHOD: &'static str = "Finish";
    type Args = Task;
    type Reply = ();
}
