//! The worker, which asks the coordinator for tasks and executes them one at a time.

use labrpc::ClientEnd;

use crate::{App, Files};

/// Executes tasks until the job is finished or the coordinator stops answering.
///
/// # Errors
/// If a file cannot be read or written. The coordinator then gives the task to another worker.
pub fn work(coordinator: &ClientEnd, files: &dyn Files, app: &dyn App) -> std::io::Result<()> {
    todo!("1: ask for a task, execute it, and ask again")
}
