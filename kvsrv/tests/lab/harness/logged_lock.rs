//! Logs the calls of the solution's lock with their Gets and Puts, for the report of a failure.
//!
//! ```text
//!   test ──▶ LoggedLock ──▶ the solution's lock ──▶ LoggedClerk ──▶ the test's clerk
//! ```
//!
//! A lock that is stuck retries until the run's time limit, and thousands of requests then hide the
//! one that matters. So the log counts retries instead of listing them, and records a finding
//! once they seem to be in vain. That finding explains a later failure, but fails no test, because
//! the guide sets no time for `acquire`.

mod call;
mod history;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use kvapi::{Clerk, Error, Version};
use kvsrv::{Lock, NotAcquired, NotHeld};
use labrt::Instant;
use parking_lot::Mutex;
use tester::kv::TestClerk;
use tester::safety::Findings;
use tester::{Client, Facts};

pub use self::call::Method;
use self::call::{Operation, Put};
use self::history::LockHistory;
use crate::harness::node_name;

/// The history of each lock of a simulated run, by the lock's name.
type Histories = Mutex<BTreeMap<String, Arc<Mutex<LockHistory>>>>;

/// On threads, where reports have no story, each caller gets a new history.
fn history_of(name: &str) -> Arc<Mutex<LockHistory>> {
    let histories = labrt::sim::local::<Histories>().unwrap_or_default();
    Arc::clone(histories.lock().entry(name.to_owned()).or_default())
}

/// The latest calls of the lock with this name, as the steps of a report.
pub fn latest_calls(name: &str) -> Facts {
    history_of(name).lock().latest_calls()
}

/// Fails the test with the [`latest_calls`] of a lock, unless `result` is the expected one.
#[track_caller]
pub fn check_result<R: PartialEq + fmt::Debug>(name: &str, result: R, expected: R, context: &str) {
    if result != expected {
        latest_calls(name).fatal(format!("{context}: got {result:?}, expected {expected:?}"));
    }
}

/// The solution's lock, with the same methods. All objects of one name must be of this type,
/// because a wait for an unknown holder would look like a stuck lock.
pub struct LoggedLock {
    lock: Lock<LoggedClerk>,
    clerk: LoggedClerk,
}

impl LoggedLock {
    pub fn new(clerk: &TestClerk, name: &str) -> LoggedLock {
        LoggedLock::with_clerk(clerk.clone(), clerk.client(), name)
    }

    /// A lock with a special `clerk`, which belongs to `client`.
    pub fn with_clerk(
        clerk: impl Clerk + Send + Sync + 'static,
        client: &Client,
        name: &str,
    ) -> Self {
        let clerk = LoggedClerk::new(clerk, client, name);
        clerk.begin_call(Method::New);
        let lock = Lock::new(clerk.clone(), name);
        clerk.end_call(None);
        LoggedLock { lock, clerk }
    }

    pub fn acquire(&self) {
        self.clerk.begin_call(Method::Acquire);
        self.lock.acquire();
        self.clerk.end_call(None);
    }

    pub fn acquire_until(&self, deadline: Instant) -> Result<(), NotAcquired> {
        self.clerk.begin_call(Method::AcquireUntil);
        let result = self.lock.acquire_until(deadline);
        self.clerk.end_call(result.is_err().then_some("NotAcquired"));
        result
    }

    pub fn release(&self) -> Result<(), NotHeld> {
        self.clerk.begin_call(Method::Release);
        let result = self.lock.release();
        self.clerk.end_call(result.is_err().then_some("NotHeld"));
        result
    }
}

/// The clerk of one lock object.
#[derive(Clone)]
pub struct LoggedClerk {
    clerk: Arc<dyn Clerk + Send + Sync>,
    node: String,
    /// The number of the lock object in the history.
    object: usize,
    /// The simulator cannot see this lock, so it is never held during a call into the network.
    history: Arc<Mutex<LockHistory>>,
}

impl LoggedClerk {
    pub fn new(clerk: impl Clerk + Send + Sync + 'static, client: &Client, name: &str) -> Self {
        let history = history_of(name);
        let object = history.lock().add_object();
        LoggedClerk { clerk: Arc::new(clerk), node: node_name(client), object, history }
    }

    /// Logs that the test calls a method of the lock.
    pub fn begin_call(&self, method: Method) {
        self.history.lock().begin_call(self.object, &self.node, method);
    }

    /// Logs that the method has returned, with this error if it has failed.
    pub fn end_call(&self, error: Option<&'static str>) {
        let mut history = self.history.lock();
        history.end_call(self.object, error);
        if let Some(hint) = history.hint_for_two_holders() {
            Findings::of_run().hint_unless_explained(hint);
        }
    }

    /// Logs a Get or Put that has returned, and records a finding if the lock is stuck.
    fn record(&self, operation: Operation) {
        // On threads, a busy machine can hold up a correct lock for any length of time.
        if !labrt::is_simulated() {
            return;
        }

        let mut history = self.history.lock();
        history.add_operation(self.object, operation);
        if let Some(finding) = history.take_stuck_call() {
            drop(history);
            Findings::of_run().record(finding);
        }
    }
}

impl Clerk for LoggedClerk {
    fn get_until(&self, deadline: Instant, key: &str) -> Result<(String, Version), Error> {
        let result = self.clerk.get_until(deadline, key);
        self.record(Operation::Get { key: key.to_owned(), result: result.clone() });
        result
    }

    fn put_until(
        &self,
        deadline: Instant,
        key: &str,
        value: &str,
        version: Version,
    ) -> Result<(), Error> {
        let result = self.clerk.put_until(deadline, key, value, version);
        let put = Put { key: key.to_owned(), value: value.to_owned(), version, result };
        self.record(Operation::Put(put));
        result
    }
}
