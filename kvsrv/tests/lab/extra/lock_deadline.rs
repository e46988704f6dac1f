//! A client loses the network while it waits for a lock that another client holds.
//!
//! The guide sets the deadline only for a lock that is held. A free lock needs no cases of its own,
//! because a client that gets no replies cannot tell the difference.

use std::sync::Arc;
use std::time::Duration;

use kvapi::{Clerk, Error, Version};
use kvsrv::{Lock, NotHeld};
use labrpc::LinkFaults;
use labrt::Instant;
use labrt::channel::{self, Receiver};
use parking_lot::Mutex;
use tester::kv::{KvHarness, TestClerk};
use tester::{fatal, lab_test};

use crate::harness::set_up;

/// The time from the call of `acquire_until` to its deadline.
const TIME: Duration = Duration::from_secs(3);
/// A lock may give up instead of pausing beyond its deadline, or finish a pause and an attempt.
const SLACK: Duration = Duration::from_secs(2);
/// Enough time for a client to see that the lock is free.
const HEAD_START: Duration = Duration::from_millis(300);

#[derive(Clone, Copy)]
struct Case {
    /// The name of the lock.
    name: &'static str,
    /// Whether the lock is free at first. The other client then takes it just before the first Put.
    is_race: bool,
    /// How many calls of the clerk are answered before the outage.
    answered: u32,
    /// The result of a Put that the server rejects for its version.
    rejection: Error,
}

const CASES: [Case; 5] = [
    // For a lock that begins with a Get, the outage begins at that Get,
    Case { name: "a", is_race: false, answered: 0, rejection: Error::Version },
    // at a Get that waits for the holder,
    Case { name: "b", is_race: false, answered: 1, rejection: Error::Version },
    // at the Put,
    Case { name: "c", is_race: true, answered: 1, rejection: Error::Version },
    // and at the Get after a Put that has failed, or may have.
    Case { name: "d", is_race: true, answered: 2, rejection: Error::Version },
    Case { name: "e", is_race: true, answered: 2, rejection: Error::Maybe },
];

#[derive(Default)]
struct Progress {
    /// The number of calls until the outage. It is set only while `acquire_until` runs.
    calls_left: Option<u32>,
    /// The method and the deadline of the latest call during the outage.
    unanswered: Option<(&'static str, Instant)>,
    has_returned: bool,
}

/// The clerk of the waiting client. It cuts its own link after a number of calls.
#[derive(Clone)]
struct FailingClerk {
    clerk: TestClerk,
    rejection: Error,
    /// Closed once the other client holds the lock. Puts wait for that, so they never win the race.
    until_held: Receiver<()>,
    /// The simulator cannot see this lock, so it is never held during a call into the network.
    progress: Arc<Mutex<Progress>>,
}

impl FailingClerk {
    fn begin_call(&self, method: &'static str, deadline: Instant) {
        let mut progress = self.progress.lock();
        if progress.calls_left != Some(0) {
            progress.calls_left = progress.calls_left.map(|left| left - 1);
            return;
        }
        progress.unanswered = Some((method, deadline));
        drop(progress);
        self.clerk.client().set_links(&LinkFaults { cut_requests: true, ..LinkFaults::default() });
    }

    fn end_outage(&self) {
        *self.progress.lock() = Progress { has_returned: true, ..Progress::default() };
        self.clerk.client().set_links(&LinkFaults::default());
    }
}

impl Clerk for FailingClerk {
    fn get_until(&self, deadline: Instant, key: &str) -> Result<(String, Version), Error> {
        self.begin_call("Get", deadline);
        self.clerk.get_until(deadline, key)
    }

    fn put_until(
        &self,
        deadline: Instant,
        key: &str,
        value: &str,
        version: Version,
    ) -> Result<(), Error> {
        let _ = self.until_held.recv();
        self.begin_call("Put", deadline);
        let result = self.clerk.put_until(deadline, key, value, version);
        if result == Err(Error::Version) { Err(self.rejection) } else { result }
    }
}

/// Catches: an `acquire_until` that makes any of its calls without the deadline, or that takes
/// `Error::TimedOut` for success, and a `release` that frees the lock after a failed attempt.
#[test]
fn acquire_until_returns_at_its_deadline_2() {
    lab_test!(|| {
        let h = set_up("Test: an outage while a client waits for a lock", true);
        for case in CASES {
            wait_in_vain(&h, case);
        }
        h.cleanup();
    });
}

fn wait_in_vain(h: &KvHarness, case: Case) {
    let Case { name, is_race, answered, rejection } = case;
    let holder = Lock::new(h.make_clerk(), name);
    if !is_race {
        holder.acquire();
    }
    let (not_held, until_held) = channel::unbounded::<()>();
    let progress = Arc::new(Mutex::new(Progress::default()));
    let clerk =
        FailingClerk { clerk: h.make_clerk(), rejection, until_held, progress: progress.clone() };
    let deadline = labrt::now() + TIME;
    let waiter = tester::spawn(move || {
        let lock = Lock::new(clerk.clone(), name);
        clerk.progress.lock().calls_left = Some(answered);
        let acquired = lock.acquire_until(deadline);
        let early = deadline - labrt::now();
        clerk.end_outage();
        (acquired, early, lock.release())
    });
    if is_race {
        labrt::sleep(HEAD_START);
        holder.acquire();
    }
    drop(not_held);

    // On threads, the task may be late through no fault of the lock.
    let latest = deadline + if labrt::is_simulated() { SLACK } else { 15 * SLACK };
    while !progress.lock().has_returned && labrt::now() < latest {
        labrt::sleep(SLACK / 20);
    }
    check_returned(&progress, name, deadline);
    let (acquired, early, released) = KvHarness::join(waiter);
    if acquired.is_ok() {
        fatal!("two clients acquired the lock {name}: `acquire_until` returns Ok while it is held");
    }
    if early > SLACK {
        let early = early.as_secs_f64();
        fatal!("`acquire_until` gives up on the lock {name} {early:.1} s before its deadline");
    }
    if released != Err(NotHeld) {
        fatal!(
            "`release` returns Ok for a client whose `acquire_until` has returned NotAcquired, \
             while another client holds the lock {name}"
        );
    }
    if let Err(error) = holder.release() {
        fatal!("the holder of the lock {name} calls release, and gets {error:?}");
    }
}

fn check_returned(progress: &Mutex<Progress>, name: &str, deadline: Instant) {
    let Progress { has_returned, unanswered, .. } = *progress.lock();
    if has_returned {
        return;
    }
    let hint = match unanswered {
        Some((method, until)) if until > deadline => format!(
            "\nhint: the client's messages are lost, and the lock has called {method} with a later \
             deadline or with none"
        ),
        _ => String::new(),
    };
    fatal!(
        "`acquire_until` still waits {} s after its deadline, while another client holds the lock \
         {name}{hint}",
        (labrt::now() - deadline).as_secs()
    );
}
