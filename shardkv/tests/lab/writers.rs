//! Clients that write one key while the configuration changes.
//!
//! The tests of the course take no snapshots, and a simple Raft saves its whole log for each entry.
//! So the cost of a run grows with the square of its operations. On a reliable network, clients
//! without pauses would make tens of thousands of operations. These clients therefore pause, except
//! while their shard moves.

use std::sync::Arc;
use std::time::Duration;

use kvapi::Version;
use labrt::channel::{Receiver, TryRecvError};
use labrt::{Condvar, Mutex, oneshot};
use tester::kv::{KvHarness, TestClerk, full_load};

use crate::harness::Fixture;

/// The key that all clients write, as in the course.
pub const KEY: &str = "k0";

/// The longest pause of a client between two writes, in ms.
const LONGEST_PAUSE_MS: u64 = 1000;

/// How quickly a client's writes follow each other.
#[derive(Clone, Copy, PartialEq)]
pub enum Pace {
    WithPauses,
    FullSpeed,
}

/// What the clients share with each other and with the test.
struct Workload {
    kv: KvHarness,
    /// Whether the clients pause at all. An unreliable network slows them down by itself, and the
    /// user may have asked for the course's full load.
    may_pause: bool,
    pace: Mutex<Pace>,
    /// Ends the pauses when `pace` becomes [`Pace::FullSpeed`].
    sped_up: Condvar,
}

impl Workload {
    /// Writes until the client gets a token from `stop`. Returns the number of successful Puts.
    fn run_client(&self, client: usize, clerk: &TestClerk, stop: &Receiver<()>) -> u64 {
        let mut version = Version::ZERO;
        let mut successes = 0;
        while stop.try_recv() == Err(TryRecvError::Empty) {
            let (new_version, is_written) = self.kv.one_put(client as i64, clerk, KEY, version);
            version = new_version;
            if is_written {
                successes += 1;
            }
            self.maybe_pause();
        }
        successes
    }

    /// Waits for a random time, or until the test asks for full speed.
    fn maybe_pause(&self) {
        let mut pace = self.pace.lock();
        if self.may_pause && *pace == Pace::WithPauses {
            let pause = Duration::from_millis(labrt::random_range(0..LONGEST_PAUSE_MS));
            self.sped_up.wait_timeout(&mut pace, pause);
        }
    }
}

/// A handle to clients that write in the background.
pub struct Writers {
    workload: Arc<Workload>,
    /// Gets the sum of their successful Puts when all clients have ended.
    successes: oneshot::Receiver<u64>,
}

impl Writers {
    /// Starts clients that write for at least `time`, at first with pauses.
    pub fn start(fixture: &Fixture, clients: usize, time: Duration) -> Writers {
        let workload = Arc::new(Workload {
            kv: fixture.kv.clone(),
            pace: Mutex::new(Pace::WithPauses),
            sped_up: Condvar::default(),
            may_pause: fixture.cluster().is_reliable() && !full_load(),
        });

        let run_client = {
            let workload = Arc::clone(&workload);
            move |client, clerk: &TestClerk, stop: &Receiver<()>| {
                workload.run_client(client, clerk, stop)
            }
        };
        let successes = fixture.spawn(move |fixture| {
            fixture.kv.spawn_clients_and_wait(clients, time, run_client).iter().sum()
        });
        Writers { workload, successes }
    }

    /// Changes the pace of all clients. Full speed also ends the pauses that have begun.
    pub fn set_pace(&self, pace: Pace) {
        *self.workload.pace.lock() = pace;
        if pace == Pace::FullSpeed {
            self.workload.sped_up.notify_all();
        }
    }

    /// Waits for the clients. Returns the number of Puts that certainly took effect.
    pub fn finish(self) -> u64 {
        self.successes.recv().expect("the clients end")
    }
}
