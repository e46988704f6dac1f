//! The coordinator hands out tasks, and reassigns those that are not finished in time.
//! docs/labs/1-mapreduce.md explains the design, and lists what the tests require.

use labrpc::Service;

/// The coordinator of one job. Clones are handles to the same coordinator.
#[derive(Clone, Debug)]
pub struct Coordinator {
    // 1: the state of the job behind a `labrt::Mutex`, shared by the clones.
}

impl Coordinator {
    /// A job with one map task for each of these files, and `reduces` reduce tasks.
    pub fn new(files: Vec<String>, reduces: usize) -> Coordinator {
        todo!("1: a job in which no task is done")
    }

    /// The RPC handlers that workers call.
    pub fn service(&self) -> Service {
        todo!("1: a labrpc::Service with the methods of rpc.rs")
    }

    /// Whether the job is finished, meaning that all output files have been written.
    pub fn done(&self) -> bool {
        todo!("1: whether all tasks are done")
    }
}
