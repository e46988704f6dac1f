//! The messages between the workers and the coordinator. The coordinator never calls a worker.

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

/// The coordinator's answer.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Task {
    /// There is nothing to do now. Ask again soon.
    Wait,
    // 1: further variants, each with what the worker needs to know about its task.
}

// 1: a second RPC, with which a worker reports that it has finished a task.
