//! Lab 2, the lock: at most one client may hold it at a time.
//!
//! The clients use the lock to protect a second key. Each holder expects that key to be empty,
//! writes its own number into it, waits a little, and empties it again. Two holders at the same
//! time therefore find each other's number, or have a Put rejected.

use std::time::Duration;

use kvapi::{Clerk, Error, Version};
use labrt::channel::{Receiver, TryRecvError};
use tester::kv::TestClerk;
use tester::{fatal, lab_test};

use crate::harness::logged_lock::LoggedLock;
use crate::harness::{Network, set_up};
use crate::lock_story::{Event, LockJournal, WatchedClerk};

const ONE_CLIENT: usize = 1;
const MANY_CLIENTS: usize = 10;
/// For how long the clients compete.
const RUN_TIME: Duration = Duration::from_secs(2);
/// For how long a holder leaves its number in the guarded key, so that a rival can see it.
const HOLD_TIME: Duration = Duration::from_millis(10);

const LOCK_NAME: &str = "l";
/// The key that the lock protects. Its value is empty unless a client holds the lock.
const GUARDED_KEY: &str = "l0";

/// One client acquires and releases the lock.
#[test]
fn one_client_reliable_2() {
    lab_test!(|| run_clients(ONE_CLIENT, Network::Reliable));
}

/// Ten clients, of which only one may hold the lock at a time.
#[test]
fn many_clients_reliable_2() {
    lab_test!(|| run_clients(MANY_CLIENTS, Network::Reliable));
}

/// One client, which must find out whether its Puts took effect.
#[test]
fn one_client_unreliable_2() {
    lab_test!(|| run_clients(ONE_CLIENT, Network::Unreliable));
}

/// Ten clients, which must find out whose Put took effect.
#[test]
fn many_clients_unreliable_2() {
    lab_test!(|| run_clients(MANY_CLIENTS, Network::Unreliable));
}

fn run_clients(clients: usize, network: Network) {
    let harness = set_up(&format!("Test: {clients} lock clients"), network);
    let journal = LockJournal::default();

    let rounds = harness.spawn_clients_and_wait(clients, RUN_TIME, move |_, clerk, stop| {
        LockClient { clerk, watched: WatchedClerk::new(clerk, &journal) }.run(stop)
    });

    assert!(rounds.iter().sum::<u64>() > 0, "nobody ever held the lock");
    harness.cleanup();
}

/// One of the clients that compete for the lock.
struct LockClient<'a> {
    /// Reads and writes the guarded key.
    clerk: &'a TestClerk,
    /// The same clerk for the lock itself. It records the *story* that a failure report tells.
    watched: WatchedClerk,
}

impl LockClient<'_> {
    /// Takes turns at the lock until a token arrives on `stop`. Returns the number of turns.
    fn run(&self, stop: &Receiver<()>) -> u64 {
        let lock = LoggedLock::with_clerk(self.watched.clone(), self.clerk.client(), LOCK_NAME);
        // All clients try to create the key, and it does not matter which one succeeds.
        let _ = self.clerk.put(GUARDED_KEY, "", Version::ZERO);

        let mut rounds = 0;
        while stop.try_recv() == Err(TryRecvError::Empty) {
            lock.acquire();
            self.watched.record(Event::AcquireReturned);

            let version = self.check_guarded_key_is_empty();
            self.write_guarded_key(&self.clerk.number().to_string(), version);
            labrt::sleep(HOLD_TIME);
            self.write_guarded_key("", version.next());

            self.release(&lock);
            rounds += 1;
        }
        rounds
    }

    /// Reads the guarded key, which the previous holder must have emptied. Returns its version.
    fn check_guarded_key_is_empty(&self) -> Version {
        let value = match self.clerk.get(GUARDED_KEY) {
            Ok((value, version)) if value.is_empty() => return version,
            Ok((value, _)) => value,
            Err(error) => fatal!("Get({GUARDED_KEY}) gave {error}"),
        };

        // Without a second holder, the fault is not the lock's, but the clerk's or the server's.
        let message = if self.watched.has_rival() {
            let number = self.clerk.number();
            format!("two clients acquired the lock, clerk {value} and clerk {number}")
        } else {
            format!(
                "Get({GUARDED_KEY}) gave {value:?}, but each holder of the lock puts \"\" there \
                 before its release\n\
                 hint: has that Put returned without taking effect?"
            )
        };
        self.watched.story().fatal(message)
    }

    /// Writes the guarded key. No other client may write at the same time, so `ErrMaybe` means that
    /// the Put has taken effect, and a rejection shows that two clients hold the lock.
    fn write_guarded_key(&self, value: &str, version: Version) {
        match self.clerk.put(GUARDED_KEY, value, version) {
            Ok(()) | Err(Error::Maybe) => {}
            Err(Error::Version) => self.watched.story().fatal(format!(
                "the holder of the lock got ErrVersion for Put({GUARDED_KEY}, version {version})\n\
                 hint: two clients hold it, by a mistake of the lock or of the server's Put; or \
                 this Put was sent twice, and the result must be ErrMaybe"
            )),
            Err(error) => fatal!("Put({GUARDED_KEY}, version {version}) gave {error}"),
        }
    }

    /// Releases the lock, which must succeed for its holder.
    fn release(&self, lock: &LoggedLock) {
        self.watched.record(Event::ReleaseCalled);
        if let Err(error) = lock.release() {
            let number = self.clerk.number();
            let message =
                format!("clerk {number} has acquired the lock, but release gives {error:?}");
            self.watched.story().fatal(message);
        }
        self.watched.record(Event::ReleaseReturned);
    }
}
