//! Cuts the power of a server while it works on a request, for a test in `regressions.rs`.
//!
//! The server takes a snapshot after every command, so each request goes through three saves:
//!
//! ```text
//!   append it to the log ──▶ save a snapshot with it ──▶ save the log without it
//! ```
//!
//! None of this takes virtual time, so a test cannot sleep until the right moment. It yields to the
//! server's tasks instead, and tells from the sizes on the disk how far they have got.

use std::time::Duration;

use kvraft::append::{Machine, Reply, Request};
use tester::Group;

use crate::harness::Running;

/// The number of the group's only server.
const SERVER: usize = 0;

/// When a server crashes while it works on a request.
#[derive(Clone, Copy)]
pub enum CrashPoint {
    /// When the request is in the new snapshot, and has not yet been trimmed from the log.
    BetweenSaves,
    /// After a random number of task switches.
    Random,
}

/// The bytes on the server's disk.
pub struct DiskSizes {
    log: usize,
    snapshot: usize,
}

/// Where a request was on the disk when the server crashed.
pub struct SavedIn {
    pub log: bool,
    pub snapshot: bool,
}

/// A group of one server, which commits a request as soon as it has saved it.
pub struct SingleServer {
    /// Reaches the server without the network.
    pub replicas: Running<Machine>,
    /// Stops and starts the server, and measures its disk.
    pub group: Group,
}

impl SingleServer {
    pub fn disk_sizes(&self) -> DiskSizes {
        DiskSizes { log: self.group.log_size(), snapshot: self.group.snapshot_size() }
    }

    /// How many writes the state machine has seen, including duplicates. That is its logical time.
    pub fn count_writes(&self) -> u64 {
        self.replicas.with_machine(SERVER, |machine| machine.sessions().now().get())
    }

    /// Submits a request that makes the state larger, and crashes the server at `crash_point`.
    pub fn crash_during(
        &self,
        request: Request,
        crash_point: CrashPoint,
        disk_before: &DiskSizes,
    ) -> SavedIn {
        // Run on the server's node, so that the request ends with the power cut.
        let server = self.replicas.server(SERVER);
        self.replicas.node(SERVER).spawn_detached("append", move || {
            let _ = server.rsm().submit(request);
        });

        match crash_point {
            CrashPoint::BetweenSaves => self.yield_until_between_saves(disk_before),
            CrashPoint::Random => yield_randomly(),
        }

        // Only the simulator can kill tasks. On threads, an orderly shutdown has to do.
        if self.group.crash_server(SERVER).is_err() {
            self.group.shutdown_server(SERVER);
        }

        let disk = self.disk_sizes();
        SavedIn { log: disk.log > disk_before.log, snapshot: disk.snapshot > disk_before.snapshot }
    }

    /// Waits until the snapshot includes the whole log.
    pub fn await_snapshot(&self) {
        let raft = self.replicas.raft(SERVER);
        loop {
            labrt::sleep(Duration::from_millis(10));
            if raft.inspect(|node| node.base() == node.last()) {
                return;
            }
        }
    }

    /// Restarts the server, and submits the write until the server leads again and accepts it.
    pub fn restart_and_retry(&self, write: &Request) {
        const RETRY_INTERVAL: Duration = Duration::from_millis(20);

        self.group.start_server(SERVER);
        self.group.connect_one(SERVER);
        while self.replicas.server(SERVER).rsm().submit(write.clone()) != Ok(Reply::Write(Ok(()))) {
            labrt::sleep(RETRY_INTERVAL);
        }
    }

    /// Lets other tasks run until both the log and the snapshot are larger than `before`.
    fn yield_until_between_saves(&self, before: &DiskSizes) {
        /// This task may miss the moment between the saves, so its wait needs a bound.
        const MAX_SWITCHES: i32 = 60;

        for _ in 0..MAX_SWITCHES {
            if self.group.log_size() > before.log && self.group.snapshot_size() > before.snapshot {
                return;
            }
            labrt::yield_now();
        }
    }
}

/// Lets other tasks run for a random number of task switches.
fn yield_randomly() {
    const MAX_SWITCHES: i32 = 25;

    for _ in 0..labrt::random_range(0..MAX_SWITCHES) {
        labrt::yield_now();
    }
}
