//! Collects what the machines and the callers of one group have seen.
//!
//! A panic in a machine or a callback would not fail a test on threads, so they report their
//! problems here.

use std::collections::BTreeMap;

use parking_lot::Mutex;

/// Identifies a request or a read.
pub type CallId = u64;

#[derive(Default)]
pub struct Witness {
    record: Mutex<Record>,
}

#[derive(Default)]
struct Record {
    /// The requests, in the order in which the fastest machine has executed them.
    log: Vec<CallId>,
    last_id: CallId,
    /// The kind of each call that has not been answered.
    open_calls: BTreeMap<CallId, &'static str>,
    first_problem: Option<String>,
}

impl Witness {
    pub fn new_id(&self) -> CallId {
        let mut record = self.record.lock();
        record.last_id += 1;
        record.last_id
    }

    pub fn begin_call(&self, kind: &'static str) -> CallId {
        let id = self.new_id();
        self.record.lock().open_calls.insert(id, kind);
        id
    }

    pub fn end_call(&self, id: CallId) {
        self.record.lock().open_calls.remove(&id);
    }

    /// Waits until every call has been answered.
    #[track_caller]
    pub fn await_answers(&self) {
        let oldest =
            || self.record.lock().open_calls.first_key_value().map(|(id, kind)| (*id, *kind));
        while let Some((id, kind)) = oldest() {
            let is_answered = || !self.record.lock().open_calls.contains_key(&id);
            crate::wait_until(&format!("call {id}, a {kind}, is answered"), is_answered);
        }
    }

    /// Checks that all machines execute the same request at this `position`, counted from 0.
    pub fn record_execution(&self, position: usize, id: CallId) {
        let mut record = self.record.lock();
        if position == record.log.len() {
            record.log.push(id);
        }
        let expected = record.log[position];
        drop(record);

        if id != expected {
            self.report(format!("one machine executes request {id}, where another has {expected}"));
        }
    }

    /// The requests that any machine has executed, in order.
    pub fn log(&self) -> Vec<CallId> {
        self.record.lock().log.clone()
    }

    pub fn request_at(&self, position: usize) -> Option<CallId> {
        self.record.lock().log.get(position).copied()
    }

    pub fn report(&self, problem: String) {
        self.record.lock().first_problem.get_or_insert(problem);
    }

    #[track_caller]
    pub fn assert_no_problem(&self) {
        let problem = self.record.lock().first_problem.clone();
        if let Some(problem) = problem {
            panic!("{problem}");
        }
    }
}
