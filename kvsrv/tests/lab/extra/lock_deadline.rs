//! A client (the *waiter*) loses the network while it waits for a lock that another client holds.
//! Its `acquire_until` must still return at its deadline, whichever of its Gets and Puts hangs.
//!
//! The guide sets the deadline only for a lock that is held. A free lock needs no cases of its own,
//! because a client that gets no replies cannot tell the difference.
//!
//! To make a Put hang, the waiter must first see a free lock, and then lose the race for it:
//!
//! ```text
//!   time         the test, as the holder      the waiter
//!   0                                         Get: the lock is free
//!                                             its Put waits at a gate in `FailingClerk`
//!   HEAD_START   acquires, opens the gate     the outage begins, at this Put or the next Get
//!   TIMEOUT                                   gives up; the outage ends; `release` fails
//!   afterwards   releases the lock
//! ```
//!
//! In the cases without a race, the holder has the lock before the waiter starts.

use std::sync::Arc;
use std::time::Duration;

use kvapi::{Clerk, Error, Version};
use kvsrv::{NotAcquired, NotHeld};
use labrpc::LinkFaults;
use labrt::Instant;
use labrt::channel::{self, Receiver};
use parking_lot::Mutex;
use tester::kv::{KvHarness, TestClerk};
use tester::{fatal, lab_test};

use crate::harness::logged_lock::{LoggedLock, latest_calls};
use crate::harness::{Network, set_up};

/// The time from the call of `acquire_until` to its deadline.
const TIMEOUT: Duration = Duration::from_secs(3);
/// How far the return may be from the deadline. A lock may give up instead of pausing beyond its
/// deadline, or finish a pause and an attempt.
const MARGIN: Duration = Duration::from_secs(2);
/// Enough time for the waiter to see that the lock is free.
const HEAD_START: Duration = Duration::from_millis(300);

/// One point of `acquire_until` at which the outage begins.
#[derive(Clone, Copy)]
struct Case {
    /// Each case has a lock of its own.
    lock_name: &'static str,
    /// Whether the lock is free at first. The other client then takes it just before the first Put.
    is_race: bool,
    /// How many calls of the waiter's clerk are answered before the outage.
    answered_calls: u32,
    /// What the waiter is told about a Put that the server rejects for its version.
    rejection: Error,
}

/// Each case is named after the call that hangs in a typical lock, which begins with a Get.
const CASES: [Case; 5] =
    [FIRST_GET, POLLING_GET, PUT, GET_AFTER_REJECTED_PUT, GET_AFTER_UNCERTAIN_PUT];

const FIRST_GET: Case =
    Case { lock_name: "a", is_race: false, answered_calls: 0, rejection: Error::Version };
const POLLING_GET: Case =
    Case { lock_name: "b", is_race: false, answered_calls: 1, rejection: Error::Version };
const PUT: Case =
    Case { lock_name: "c", is_race: true, answered_calls: 1, rejection: Error::Version };
const GET_AFTER_REJECTED_PUT: Case =
    Case { lock_name: "d", is_race: true, answered_calls: 2, rejection: Error::Version };
const GET_AFTER_UNCERTAIN_PUT: Case =
    Case { lock_name: "e", is_race: true, answered_calls: 2, rejection: Error::Maybe };

/// Catches: an `acquire_until` that makes any of its calls without the deadline, or that takes
/// `Error::TimedOut` for success, and a `release` that frees the lock after a failed attempt.
#[test]
fn acquire_until_returns_at_its_deadline_2() {
    lab_test!(|| {
        let harness = set_up("Test: an outage while a client waits for a lock", Network::Reliable);
        for case in CASES {
            run_case(&harness, case);
        }
        harness.cleanup();
    });
}

fn run_case(harness: &KvHarness, case: Case) {
    let Case { lock_name, is_race, rejection, .. } = case;
    let holder = LoggedLock::new(&harness.make_clerk(), lock_name);
    if !is_race {
        holder.acquire();
    }

    // The waiter starts, but its Puts are blocked until the other client holds the lock.
    let (put_blocker, put_gate) = channel::unbounded::<()>();
    let progress = Arc::new(Mutex::new(Progress::default()));
    let clerk = FailingClerk {
        clerk: harness.make_clerk(),
        rejection,
        put_gate,
        progress: Arc::clone(&progress),
    };
    let deadline = labrt::now() + TIMEOUT;
    let waiter = tester::spawn(move || run_waiter(&clerk, case, deadline));
    if is_race {
        labrt::sleep(HEAD_START);
        holder.acquire();
    }
    drop(put_blocker); // opens the gate

    // It must give up in time, and leave the lock with its holder.
    wait_for_return(&progress, lock_name, deadline);
    check_waiter(&KvHarness::join(waiter), lock_name);
    if let Err(error) = holder.release() {
        let message =
            format!("the holder of the lock {lock_name} calls release, and gets {error:?}");
        latest_calls(lock_name).fatal(message);
    }
}

/// What the waiter's calls have returned.
struct WaiterResults {
    acquired: Result<(), NotAcquired>,
    /// How long before its deadline `acquire_until` returned.
    time_left: Duration,
    released: Result<(), NotHeld>,
}

/// Tries to acquire the lock, and then calls `release` on a healthy network, as a caller should
/// after a failed attempt.
fn run_waiter(clerk: &FailingClerk, case: Case, deadline: Instant) -> WaiterResults {
    let lock = LoggedLock::with_clerk(clerk.clone(), clerk.clerk.client(), case.lock_name);
    clerk.progress.lock().calls_until_outage = Some(case.answered_calls);
    let acquired = lock.acquire_until(deadline);
    let time_left = deadline - labrt::now();

    // Tell the test that the call has returned, and end the outage.
    *clerk.progress.lock() = Progress { has_returned: true, ..Progress::default() };
    clerk.repair_link();
    WaiterResults { acquired, time_left, released: lock.release() }
}

/// Waits until `acquire_until` has returned, and fails the test if that takes too long.
fn wait_for_return(progress: &Mutex<Progress>, lock_name: &str, deadline: Instant) {
    const POLL_INTERVAL: Duration = Duration::from_millis(100);
    /// On threads, the task may be late through no fault of the lock.
    const MARGIN_ON_THREADS: Duration = Duration::from_secs(30);

    let latest = deadline + if labrt::is_simulated() { MARGIN } else { MARGIN_ON_THREADS };
    while !progress.lock().has_returned && labrt::now() < latest {
        labrt::sleep(POLL_INTERVAL);
    }
    let Progress { has_returned, unanswered_call, .. } = *progress.lock();
    if has_returned {
        return;
    }

    let hint = match unanswered_call {
        Some(call) if call.deadline > deadline => format!(
            "\nhint: the client's messages are lost, and the lock has called {} with a later \
             deadline or with none",
            call.method
        ),
        _ => String::new(),
    };
    fatal!(
        "`acquire_until` still waits {} s after its deadline, while another client holds the lock \
         {lock_name}{hint}",
        (labrt::now() - deadline).as_secs()
    );
}

/// Checks that the waiter has tried until its deadline, and never believed that it held the lock.
fn check_waiter(results: &WaiterResults, name: &str) {
    if results.acquired.is_ok() {
        latest_calls(name).fatal(format!(
            "two clients acquired the lock {name}: `acquire_until` returned Ok while it was held"
        ));
    }
    if results.time_left > MARGIN {
        let seconds = results.time_left.as_secs_f64();
        latest_calls(name).fatal(format!(
            "`acquire_until` gave up on the lock {name} {seconds:.1} s before its deadline"
        ));
    }
    if results.released != Err(NotHeld) {
        latest_calls(name).fatal(format!(
            "`release` returned Ok for a client whose `acquire_until` has returned NotAcquired, \
             while another client held the lock {name}"
        ));
    }
}

/// A call that the lock has made to its clerk.
#[derive(Clone, Copy)]
struct ClerkCall {
    method: &'static str,
    deadline: Instant,
}

/// How far the waiter's `acquire_until` has got. [`run_waiter`] starts the countdown to the outage,
/// the [`FailingClerk`] advances it, and the test's own task watches in [`wait_for_return`].
#[derive(Default)]
struct Progress {
    /// `None` before and after `acquire_until`, when no outage may begin.
    calls_until_outage: Option<u32>,
    /// The latest call during the outage, which a hint names if the waiter is stuck.
    unanswered_call: Option<ClerkCall>,
    has_returned: bool,
}

/// The clerk of the waiter. It cuts its own link after a number of calls.
#[derive(Clone)]
struct FailingClerk {
    clerk: TestClerk,
    /// See [`Case::rejection`].
    rejection: Error,
    /// Nothing is ever sent on this channel. Puts wait until its sender is dropped.
    put_gate: Receiver<()>,
    /// The simulator cannot see this lock, so it is never held during a call into the network.
    progress: Arc<Mutex<Progress>>,
}

impl FailingClerk {
    /// Counts a call, and cuts the link if the outage is due.
    fn on_call(&self, call: ClerkCall) {
        let mut progress = self.progress.lock();
        match progress.calls_until_outage {
            None => {}
            Some(0) => {
                progress.unanswered_call = Some(call);
                drop(progress);
                let outage = LinkFaults { cut_requests: true, ..LinkFaults::default() };
                self.clerk.client().set_links(&outage);
            }
            Some(calls) => progress.calls_until_outage = Some(calls - 1),
        }
    }

    fn repair_link(&self) {
        self.clerk.client().set_links(&LinkFaults::default());
    }
}

impl Clerk for FailingClerk {
    fn get_until(&self, deadline: Instant, key: &str) -> Result<(String, Version), Error> {
        self.on_call(ClerkCall { method: "Get", deadline });
        self.clerk.get_until(deadline, key)
    }

    fn put_until(
        &self,
        deadline: Instant,
        key: &str,
        value: &str,
        version: Version,
    ) -> Result<(), Error> {
        let _ = self.put_gate.recv();
        self.on_call(ClerkCall { method: "Put", deadline });
        let result = self.clerk.put_until(deadline, key, value, version);
        if result == Err(Error::Version) { Err(self.rejection) } else { result }
    }
}
