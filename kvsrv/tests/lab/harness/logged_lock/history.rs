//! The calls of all objects of one lock. They show who holds the lock and whether it is stuck,
//! whatever values the solution stores.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use kvapi::Error;
use tester::Facts;
use tester::safety::Finding;
use tester::timeline::run_time;
use tester::verdicts::TIME_LIMIT;

use super::call::{Call, Method, Operation};

const PROGRESS_RULE: &str = "a lock waits only for another holder";

/// A history keeps as many finished calls as a report has room for.
const MAX_FINISHED_CALLS: usize = 4;

/// A lock is stuck if no call has returned for this long, although nobody holds it, and every
/// waiting call has made [`STUCK_OPERATIONS`] meanwhile.
const STUCK_TIME: Duration = Duration::from_secs(10);
/// The guide does not limit a lock's pauses, so time alone proves nothing. But a lock that nobody
/// holds takes only a few Gets and Puts to acquire, because the clerk hides all lost messages.
const STUCK_OPERATIONS: u64 = 30;

struct OpenCall {
    call: Call,
    /// Its Gets and Puts since [`LockHistory::progress_at`].
    futile_operations: u64,
}

struct FinishedCall {
    call: Call,
    returned_at: Duration,
    error: Option<&'static str>,
}

impl FinishedCall {
    /// The text of the step in which this call returns.
    fn describe_return(&self) -> String {
        let Call { node, method, .. } = &self.call;
        let result = match method {
            Method::New | Method::Acquire => "returns".to_owned(),
            _ => format!("returns {}", self.error.unwrap_or("Ok")),
        };
        format!("{node}'s {method} {result}, {}", self.call.describe_last_operations())
    }
}

/// The keys of the maps are the numbers of lock objects.
#[derive(Default)]
pub struct LockHistory {
    object_count: usize,
    open: BTreeMap<usize, OpenCall>,
    /// In the order in which they returned.
    finished: VecDeque<Arc<FinishedCall>>,
    /// The call with which each holder has acquired the lock. It is removed when `release` begins.
    holders: BTreeMap<usize, Arc<FinishedCall>>,
    /// When a call last began or returned.
    progress_at: Duration,
    has_reported_stuck_call: bool,
}

impl LockHistory {
    /// Returns the number for a new lock object.
    pub fn add_object(&mut self) -> usize {
        self.object_count += 1;
        self.object_count
    }

    pub fn begin_call(&mut self, object: usize, node: &str, method: Method) {
        if method == Method::Release {
            self.holders.remove(&object);
        }
        self.open.insert(object, OpenCall { call: Call::new(node, method), futile_operations: 0 });
        self.note_progress();
    }

    pub fn add_operation(&mut self, object: usize, operation: Operation) {
        if let Some(open) = self.open.get_mut(&object) {
            open.call.add(operation);
            open.futile_operations += 1;
        }
    }

    pub fn end_call(&mut self, object: usize, error: Option<&'static str>) {
        let Some(OpenCall { call, .. }) = self.open.remove(&object) else { return };
        self.note_progress();
        let method = call.method;
        if method == Method::New && !call.has_used_clerk() {
            return;
        }

        let finished = Arc::new(FinishedCall { call, returned_at: run_time(), error });
        if error.is_none() && matches!(method, Method::Acquire | Method::AcquireUntil) {
            self.holders.insert(object, Arc::clone(&finished));
        }
        if self.finished.len() == MAX_FINISHED_CALLS {
            self.finished.pop_front();
        }
        self.finished.push_back(finished);
    }

    fn note_progress(&mut self) {
        self.progress_at = run_time();
        for open in self.open.values_mut() {
            open.futile_operations = 0;
        }
    }

    /// A step for each of the calls that have returned last.
    pub fn latest_calls(&self) -> Facts {
        let mut story = Facts::default();
        for finished in &self.finished {
            story =
                story.step(finished.returned_at, [&finished.call.node], finished.describe_return());
        }
        story
    }

    /// A guess at why two objects hold the lock, if they do and their Puts suggest a reason.
    pub fn hint_for_two_holders(&self) -> Option<&'static str> {
        let mut holders = self.holders.values();
        let writes = [holders.next()?, holders.next()?].map(|holder| holder.call.last_write());
        let [Some(first), Some(second)] = writes else {
            return Some(
                "a client has acquired the lock without writing it. Does it ignore a rejected Put, \
                 or can two `Lock` objects have the same identifier?",
            );
        };

        let is_uncertain = first.result.is_err() || second.result.is_err();
        (is_uncertain && first.version == second.version).then_some(
            "after ErrMaybe or ErrTimedOut, how does the lock know whose Put has won? The version \
             rises in either case",
        )
    }

    /// The open calls that have no deadline, and no holder to wait for.
    fn due_calls(&self) -> impl Iterator<Item = &OpenCall> {
        self.open.values().filter(|open| match open.call.method {
            Method::Acquire => self.holders.is_empty(),
            Method::Release => true,
            Method::New | Method::AcquireUntil => false,
        })
    }

    fn is_stuck(&self) -> bool {
        let now = run_time();
        if now < self.progress_at + STUCK_TIME {
            return false;
        }

        // After the time limit the test fails anyway, however few attempts the lock has made.
        let fewest_operations = self.due_calls().map(|open| open.futile_operations).min();
        fewest_operations.is_some_and(|count| count >= STUCK_OPERATIONS || now > TIME_LIMIT)
    }

    /// The first time that the lock is stuck, describes the call that most likely holds up the
    /// others, and what happened before that call began to repeat itself.
    pub fn take_stuck_call(&mut self) -> Option<Finding> {
        if self.has_reported_stuck_call || !self.is_stuck() {
            return None;
        }
        self.has_reported_stuck_call = true;

        let calls = self.due_calls().map(|open| &open.call);
        let call =
            calls.max_by_key(|call| (call.method == Method::Release, call.sees_own_write()))?;
        let mut finding = Finding::new(PROGRESS_RULE, self.describe_stuck_call(call))
            .not_safety()
            .stuck_since(self.progress_at);

        if let Some(hint) = hint_for_stuck_call(call) {
            finding = finding.hint(hint);
        }
        if let Some(last) = self.finished.back() {
            finding = finding.step(last.returned_at, [&last.call.node], last.describe_return());
        }
        Some(call.with_retries(finding))
    }

    fn describe_stuck_call(&self, call: &Call) -> String {
        let waited = (run_time() - call.called_at).as_secs_f64();
        let mut message =
            format!("the lock is stuck: {} has not returned after {waited:.1} s", call.method);
        if call.method == Method::Acquire {
            let idle = (run_time() - self.progress_at).as_secs_f64();
            message += &format!(", although no caller has had the lock for {idle:.1} s");
        }
        message
    }
}

fn hint_for_stuck_call(call: &Call) -> Option<&'static str> {
    let is_uncertain = call.last_write().is_some_and(|put| put.result == Err(Error::Maybe));
    if is_uncertain && call.method == Method::Release {
        Some(
            "its Put has returned ErrMaybe, and may have freed the lock. Does `release` end even \
             if another client has acquired it since?",
        )
    } else if is_uncertain && call.sees_own_write() {
        Some(
            "its Put has returned ErrMaybe, and the key has that value. Can the lock tell that it \
             waits for itself?",
        )
    } else {
        None
    }
}
