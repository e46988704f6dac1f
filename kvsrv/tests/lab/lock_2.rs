//! Lab 2, the lock.

use std::time::Duration;

use kvapi::{Clerk, Error, Version};
use kvsrv::Lock;
use labrt::channel::{Receiver, TryRecvError};
use tester::kv::TestClerk;
use tester::{fatal, lab_test};

use crate::harness::set_up;
use crate::lock_story::{Event, LockJournal, WatchedClerk};

const CLIENTS: usize = 10;
const TIME: Duration = Duration::from_secs(2);
/// The key that the lock protects. Its value is empty unless a client holds the lock.
const GUARDED: &str = "l0";

fn one_client(clerk: &TestClerk, journal: &LockJournal, done: &Receiver<()>) -> u64 {
    let (me, watched) = (clerk.number(), WatchedClerk::new(clerk, journal));
    let lock = Lock::new(watched.clone(), "l");
    // Many clients try this. Afterwards the key exists.
    let _ = clerk.put(GUARDED, "", Version::ZERO);
    let mut rounds = 0;
    while done.try_recv() == Err(TryRecvError::Empty) {
        lock.acquire();
        watched.record(Event::Acquired);
        let version = match clerk.get(GUARDED) {
            Ok((value, version)) if value.is_empty() => version,
            Ok((other, _)) if watched.has_rival() => watched
                .story()
                .fatal(format!("two clients acquired the lock, clerk {other} and clerk {me}")),
            Ok((other, _)) => watched.story().fatal(format!(
                "Get({GUARDED}) gave {other:?}, but each holder of the lock puts \"\" there before \
                 its release\n\
                 hint: has that Put returned without taking effect?"
            )),
            Err(error) => fatal!("Get({GUARDED}) gave {error}"),
        };
        guarded_put(clerk, &watched, &me.to_string(), version);
        labrt::sleep(Duration::from_millis(10));
        guarded_put(clerk, &watched, "", version.next());
        watched.record(Event::Releases);
        if let Err(error) = lock.release() {
            let message = format!("clerk {me} has acquired the lock, but release gives {error:?}");
            watched.story().fatal(message);
        }
        watched.record(Event::Released);
        rounds += 1;
    }
    rounds
}

/// No other client writes at the same time. A rejection shows that two clients held the lock.
fn guarded_put(clerk: &TestClerk, watched: &WatchedClerk, value: &str, version: Version) {
    match clerk.put(GUARDED, value, version) {
        Ok(()) | Err(Error::Maybe) => {}
        Err(Error::Version) => watched.story().fatal(format!(
            "the holder of the lock got ErrVersion for Put({GUARDED}, version {version})\n\
             hint: two clients hold it, by a mistake of the lock or of the server's Put; or this \
             Put was sent twice, and the result must be ErrMaybe"
        )),
        Err(error) => fatal!("Put({GUARDED}, version {version}) gave {error}"),
    }
}

fn run_clients(clients: usize, reliable: bool) {
    let h = set_up(&format!("Test: {clients} lock clients"), reliable);
    let journal = LockJournal::default();
    let client = move |_, clerk: &TestClerk, done: &Receiver<()>| one_client(clerk, &journal, done);
    let rounds: Vec<u64> = h.spawn_clients_and_wait(clients, TIME, client);
    assert!(rounds.iter().sum::<u64>() > 0, "nobody ever held the lock");
    h.cleanup();
}

/// One client acquires and releases the lock.
#[test]
fn one_client_reliable_2() {
    lab_test!(|| run_clients(1, true));
}

/// Ten clients, of which only one may hold the lock at a time.
#[test]
fn many_clients_reliable_2() {
    lab_test!(|| run_clients(CLIENTS, true));
}

/// One client, which must find out whether its Puts took effect.
#[test]
fn one_client_unreliable_2() {
    lab_test!(|| run_clients(1, false));
}

/// Ten clients, which must find out whether their Puts took effect.
#[test]
fn many_clients_unreliable_2() {
    lab_test!(|| run_clients(CLIENTS, false));
}
