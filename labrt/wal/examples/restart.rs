//! Measures the time and the memory that a restart needs to read its entries and its snapshot.
//!
//! ```console
//! cargo run --release -p wal --example restart -- 1000000 100 1024
//! ```
//! The arguments are the number of entries, the size of each in bytes, and the size of the snapshot
//! in MiB. Files go to a directory under the system's temporary directory (`TMPDIR`), which is
//! removed. docs/reference/limits.md has results.

use std::error::Error;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use labrt::{StoredSnapshot, Write, now};

/// The program runs itself again with this variable set to the directory to read. The restart needs
/// a process of its own, so that its peak memory does not include the writing.
const READ_VARIABLE: &str = "WAL_RESTART_READ";

const ENTRIES_PER_WRITE: usize = 100;

fn main() -> Result<(), Box<dyn Error>> {
    let numbers: Vec<usize> =
        std::env::args().skip(1).map(|arg| arg.parse()).collect::<Result<_, _>>()?;
    let [entries, entry_bytes, snapshot_mib] = numbers[..] else {
        return Err("usage: restart ENTRIES BYTES SNAPSHOT_MIB".into());
    };
    if let Some(dir) = std::env::var_os(READ_VARIABLE) {
        return restart(Path::new(&dir), entries);
    }

    let dir = std::env::temp_dir().join(format!("wal-restart-{}", std::process::id()));
    let began = now();
    fill(&dir, entries, entry_bytes, snapshot_mib)?;
    report(&format!("{entries} entries, {snapshot_mib} MiB written"), began.elapsed());

    // Run this program again, which then takes the branch to `restart` above.
    let status = Command::new(std::env::current_exe()?)
        .args(std::env::args().skip(1))
        .env(READ_VARIABLE, &dir)
        .status()?;
    std::fs::remove_dir_all(&dir)?;
    if status.success() { Ok(()) } else { Err("the restart failed".into()) }
}

/// Creates a data directory with the entries, and with a snapshot unless its size is 0.
fn fill(
    dir: &Path,
    entries: usize,
    entry_bytes: usize,
    snapshot_mib: usize,
) -> Result<(), Box<dyn Error>> {
    let disk = wal::open(dir, wal::Options::default())?;
    let entry: Arc<[u8]> = vec![7; entry_bytes].into();
    for written in (0..entries).step_by(ENTRIES_PER_WRITE) {
        let append = vec![Arc::clone(&entry).into(); (entries - written).min(ENTRIES_PER_WRITE)];
        disk.write(Write { append, ..Write::default() })?;
    }

    if snapshot_mib > 0 {
        let data = Arc::new(vec![9; snapshot_mib << 20]);
        let snapshot = Some(StoredSnapshot { meta: vec![1], data });
        disk.write(Write { snapshot, ..Write::default() })?;
    }
    Ok(())
}

/// Reads the directory as a starting server does.
fn restart(dir: &Path, expected_entries: usize) -> Result<(), Box<dyn Error>> {
    let began = now();
    let disk = wal::open(dir, wal::Options::default())?;
    report("opened", began.elapsed());

    let records = disk.take_records().ok_or("taken twice")?;
    assert_eq!(records.len(), expected_entries);
    drop(records);
    report("after the server has taken the records", began.elapsed());
    Ok(())
}

/// Prints the time of a step, with the current and the peak resident memory (0 except on Linux).
fn report(step: &str, took: Duration) {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let current = mebibytes_in(&status, "VmRSS:").unwrap_or(0);
    let peak = mebibytes_in(&status, "VmHWM:").unwrap_or(0);
    let millis = took.as_secs_f64() * 1e3;
    println!("{step:<44} {millis:>9.1} ms   memory {current:>5} MiB, at most {peak:>5} MiB");
}

/// Finds a line such as `VmRSS:  2048 kB`, and returns its value in MiB.
fn mebibytes_in(status: &str, label: &str) -> Option<u64> {
    let value = status.lines().find_map(|line| line.strip_prefix(label))?;
    let kibibytes: u64 = value.split_whitespace().next()?.parse().ok()?;
    Some(kibibytes / 1024)
}
