//! The calls on one link that wait for their reply.
//!
//! A call ends when it is removed from the table. So every call ends once: with its reply, at its
//! deadline, or with its connection.

use std::collections::BTreeMap;
use std::time::Duration;

use labrpc::{Answer, CallError};
use labrt::events::rpc;
use labrt::{Instant, Mutex};

use crate::station::Way;

pub(crate) struct Calls {
    way: Way,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    last: u64,
    waiting: BTreeMap<u64, Waiting>,
}

struct Waiting {
    answer: Answer,
    /// The longest wait after the request was sent.
    patience: Duration,
    /// `None` while a long request is being sent.
    deadline: Option<Instant>,
}

impl Calls {
    pub(crate) fn new(way: Way) -> Calls {
        Calls { way, state: Mutex::default() }
    }

    /// Adds a call and returns its id. If there are too many calls, returns the answer.
    pub(crate) fn add(
        &self,
        answer: Answer,
        patience: Duration,
        is_long: bool,
        limit: usize,
    ) -> Result<u64, Answer> {
        let mut state = self.state.lock();
        if state.waiting.len() >= limit {
            return Err(answer);
        }
        state.last += 1;
        let id = state.last;
        let deadline = (!is_long).then(|| labrt::now() + patience);
        state.waiting.insert(id, Waiting { answer, patience, deadline });
        Ok(id)
    }

    /// Records that requests have been sent completely, which starts their deadlines.
    pub(crate) fn sent(&self, ids: &[u64]) {
        let mut state = self.state.lock();
        for id in ids {
            if let Some(waiting) = state.waiting.get_mut(id)
                && waiting.deadline.is_none()
            {
                waiting.deadline = Some(labrt::now() + waiting.patience);
            }
        }
    }

    pub(crate) fn end(&self, id: u64, outcome: Result<Vec<u8>, CallError>) {
        // The lock is released first, because the caller may make another call.
        let ended = self.state.lock().waiting.remove(&id);
        if let Some(waiting) = ended {
            match &outcome {
                Ok(reply) => {
                    self.way.emit(id, || rpc::What::Answered { bytes: reply.len() as u64 });
                }
                Err(_) => self.way.failed(id),
            }
            waiting.answer.give(outcome);
        }
    }

    /// Ends all calls whose deadline has passed. First passes their number to `count`. Returns the
    /// next deadline.
    pub(crate) fn expire(&self, count: impl FnOnce(u64)) -> Option<Instant> {
        let now = labrt::now();
        let is_over = |_: &u64, waiting: &mut Waiting| {
            waiting.deadline.is_some_and(|deadline| deadline <= now)
        };
        let mut state = self.state.lock();
        let ended: Vec<_> = state.waiting.extract_if(.., is_over).collect();
        let next = state.waiting.values().filter_map(|waiting| waiting.deadline).min();
        drop(state);
        count(ended.len() as u64);
        for (id, waiting) in ended {
            self.way.failed(id);
            waiting.answer.give(Err(CallError::NoReply));
        }
        next
    }

    /// Ends all calls: their connection is lost.
    pub(crate) fn end_all(&self) {
        let ended = std::mem::take(&mut self.state.lock().waiting);
        for (id, waiting) in ended {
            self.way.failed(id);
            waiting.answer.give(Err(CallError::NoReply));
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.state.lock().waiting.len()
    }
}
