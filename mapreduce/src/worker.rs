//! The worker, which asks the coordinator for one task after another and executes it.
//!
//! A worker may crash at any point, and a slow one may still be at a task that another has taken
//! over. So each file gets its final name only when it is complete, and a task is reported only
//! when all its files have theirs.

use std::collections::BTreeMap;
use std::io::Result;
use std::time::Duration;

use labrpc::{ClientEnd, Method};

use crate::rpc::{Finish, GetTask, Task};
use crate::{App, Files};

/// The pause before a worker asks again.
const BETWEEN_CALLS: Duration = Duration::from_millis(100);

/// If the coordinator does not answer for this long, the worker assumes that it has exited.
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(10);

/// Executes tasks until the job or the coordinator has ended.
///
/// # Errors
/// If a file cannot be read or written. The coordinator then gives the task to another worker.
pub fn work(coordinator: &ClientEnd, files: &dyn Files, app: &dyn App) -> Result<()> {
    while let Some(task) = call::<GetTask>(coordinator, &()) {
        match &task {
            Task::Map { number, file, reduces } => map(files, app, *number, file, *reduces)?,
            Task::Reduce { number, maps } => reduce(files, app, *number, *maps)?,
            Task::Wait => {
                labrt::sleep(BETWEEN_CALLS);
                continue;
            }
            Task::Exit => break,
        }
        // If the coordinator is gone, the next call for a task fails too, and ends the loop.
        call::<Finish>(coordinator, &task);
    }
    Ok(())
}

/// Repeats a call until there is an answer. `None` if the coordinator has ended.
fn call<M: Method>(coordinator: &ClientEnd, args: &M::Args) -> Option<M::Reply> {
    let deadline = labrt::now() + COORDINATOR_TIMEOUT;
    while labrt::now() < deadline {
        match coordinator.call::<M>(args) {
            Ok(reply) => return Some(reply),
            Err(_) => labrt::sleep(BETWEEN_CALLS),
        }
    }
    None
}

/// Executes map task `number`. It divides the pairs of an input file into one part for each of the
/// `reduces` reduce tasks, and writes them to `mr-<number>-<part>`.
fn map(files: &dyn Files, app: &dyn App, number: usize, file: &str, reduces: usize) -> Result<()> {
    let mut parts = vec![Vec::new(); reduces];
    for (key, value) in app.map(file, &files.read(file)?) {
        // All workers must send a key to the same reduce task.
        let part = crc32fast::hash(key.as_bytes()) as usize % reduces;
        parts[part].push((key, value));
    }

    // Empty parts are written too, so that a reduce task can treat a missing file as an error.
    for (part, pairs) in parts.iter().enumerate() {
        publish(files, &format!("mr-{number}-{part}"), &serde_json::to_string(pairs)?)?;
    }
    Ok(())
}

/// Executes reduce task `number`. It collects its part from each of the `maps` map tasks, and
/// writes the result for each key to `mr-out-<number>`, sorted by key.
fn reduce(files: &dyn Files, app: &dyn App, number: usize, maps: usize) -> Result<()> {
    let mut values: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for map_number in 0..maps {
        let text = files.read(&format!("mr-{map_number}-{number}"))?;
        for (key, value) in serde_json::from_str::<Vec<(String, String)>>(&text)? {
            values.entry(key).or_default().push(value);
        }
    }

    let lines =
        values.into_iter().map(|(key, group)| format!("{key} {}\n", app.reduce(&key, group)));
    publish(files, &format!("mr-out-{number}"), &lines.collect::<String>())
}

/// Writes a file that others see only when it is complete.
fn publish(files: &dyn Files, name: &str, content: &str) -> Result<()> {
    // Two workers may have the same task, so each writes a file of its own.
    let temporary_name = format!("mr-tmp-{:016x}", labrt::random_u64());
    files.write(&temporary_name, content)?;
    files.rename(&temporary_name, name)
}
