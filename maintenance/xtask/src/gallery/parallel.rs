//! Spreads independent pieces of work, such as runs of tests, over several threads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Context as _, Result};

/// Calls `work` for all items on `jobs` threads, and returns the results in the items' order.
///
/// A thread takes the next item whenever it is free, and stops at its first error.
pub fn in_parallel<T: Send + Sync + 'static, R: Send + 'static>(
    items: Vec<T>,
    jobs: usize,
    work: impl Fn(&T) -> Result<R> + Send + Sync + 'static,
) -> Result<Vec<R>> {
    let items = Arc::new(items);
    let work = Arc::new(work);
    let next_index = Arc::new(AtomicUsize::new(0));

    let mut threads = Vec::new();
    for _ in 0..jobs {
        let items = Arc::clone(&items);
        let work = Arc::clone(&work);
        let next_index = Arc::clone(&next_index);
        threads.push(labrt::spawn(move || -> Result<BTreeMap<usize, R>> {
            let mut results = BTreeMap::new();
            loop {
                let index = next_index.fetch_add(1, Ordering::Relaxed);
                let Some(item) = items.get(index) else { return Ok(results) };
                results.insert(index, work(item)?);
            }
        }));
    }

    let mut results = BTreeMap::new();
    for thread in threads {
        let thread_results = thread.join().ok().context("a thread has panicked")?;
        results.extend(thread_results?);
    }
    Ok(results.into_values().collect())
}
