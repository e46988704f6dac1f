//! Checks that the disk of a killed server stays as it was.
//!
//! A test may notice a write long after it was made. So when a failed run is repeated for its
//! report, the disk is also compared after each step of the server's tasks, which dates the write.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use labrt::Persister;
use tester::safety::Findings;
use tester::timeline::run_time;
use tester::{Facts, ServerName};

use super::{Fixture, ms};

/// What a test can cheaply see of a disk.
#[derive(Clone, PartialEq)]
struct DiskSummary {
    header: Vec<u8>,
    raft_state_bytes: usize,
    snapshot_bytes: usize,
}

impl DiskSummary {
    fn read(disk: &Persister) -> DiskSummary {
        DiskSummary {
            header: disk.header(),
            raft_state_bytes: disk.raft_state_size(),
            snapshot_bytes: disk.snapshot_size(),
        }
    }
}

/// What the disks of some killed servers hold, before requests reach them.
pub struct SavedStates(Vec<(Persister, DiskSummary)>);

impl SavedStates {
    pub fn read(fixture: &Fixture, servers: &[usize]) -> SavedStates {
        let mut states = Vec::new();
        for &server in servers {
            let disk = fixture.peers.disk(server);
            let summary = DiskSummary::read(&disk);
            states.push((disk, summary));
        }
        SavedStates(states)
    }

    /// Call this before failing a test because a vote or a copy of one of these servers has
    /// counted. That violates safety if none of them has saved anything since. Otherwise they have
    /// merely ignored `kill`, and the majority was real. Empty disks prove nothing before part 3C.
    pub fn mark_if_unchanged(&self) {
        let is_unchanged = |(disk, before): &(Persister, DiskSummary)| {
            before.raft_state_bytes > 0 && DiskSummary::read(disk) == *before
        };
        if self.0.iter().all(is_unchanged) {
            Findings::of_run().breaks_safety();
        }
    }
}

/// The disk of a server that has been killed, but that requests still reach.
#[derive(Clone)]
pub struct KilledDisk {
    server: ServerName,
    disk: Persister,
    killed_at: Duration,
    expected: DiskSummary,
    /// The time and the description of the first write, if that was seen as it happened.
    first_write: Arc<OnceLock<(Duration, String)>>,
}

impl KilledDisk {
    /// Kills the server's Raft, and begins to watch its disk.
    pub fn kill(fixture: &Fixture, server: usize) -> KilledDisk {
        let raft = fixture.raft(server);
        let disk = fixture.disk(server);
        raft.kill();
        let killed_at = run_time();
        labrt::sleep(ms(100)); // for a save that was in progress

        let killed = KilledDisk {
            server: ServerName::new(0, server),
            expected: DiskSummary::read(&disk),
            disk,
            killed_at,
            first_write: Arc::default(),
        };
        let watcher = killed.clone();
        raft.node().enter(|| {
            labrt::sim::look_between_steps(move |_| {
                watcher.maybe_note_write("in one of its handlers or tasks");
                watcher.first_write.get().is_none()
            });
        });
        killed
    }

    /// Calls a method of the server, so that the report can name it if it writes.
    pub fn call<R>(&self, method: &str, call: impl FnOnce() -> R) -> R {
        let result = call();
        self.maybe_note_write(&format!("during a call of `{method}`"));
        result
    }

    /// Fails the test if the disk has changed.
    #[track_caller]
    pub fn check_unchanged(&self) {
        if DiskSummary::read(&self.disk) == self.expected {
            return;
        }

        let nodes = [self.server];
        let index = self.server.index;
        let mut facts = Facts::default().step(self.killed_at, nodes, format!("S{index} is killed"));
        if let Some((written_at, description)) = self.first_write.get() {
            facts = facts.step(*written_at, nodes, description);
        }
        facts.fatal(format!("S{index} has written to its disk after it was killed"));
    }

    fn maybe_note_write(&self, occasion: &str) {
        let found = DiskSummary::read(&self.disk);
        if found == self.expected {
            return;
        }

        let has_same_snapshot = found.snapshot_bytes == self.expected.snapshot_bytes;
        let part = if has_same_snapshot { "Raft state" } else { "snapshot" };
        let index = self.server.index;
        let description = format!("S{index} writes to its disk {occasion}, and changes its {part}");
        self.first_write.get_or_init(|| (run_time(), description));
    }
}
