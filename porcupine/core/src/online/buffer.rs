//! Delays the events of a partition until the online check can process them.
//!
//! The model needs a call's response to tell what the call did, and that arrives only with the
//! return. So a call waits in the [`Buffer`] until its outcome is known, and later events queue up
//! behind it:
//!
//! ```text
//!   call a, call b, return b              nothing is ready, because the outcome of a is unknown
//!   call a, call b, return b, return a    all four events are ready
//! ```

use std::collections::{BTreeMap, VecDeque};

/// The position of a call among all events. It identifies the call, whereas the user's id may be
/// used again while the call is still buffered or pending.
pub(super) type Position = usize;

/// A call, as the user reported it.
#[derive(Debug)]
pub(super) struct Call<I> {
    pub(super) id: u64,
    pub(super) client: i64,
    pub(super) input: I,
}

/// How a call ended.
#[derive(Debug)]
pub(super) enum Outcome<O> {
    Returned(O),
    /// The call may take effect at any later time, or never.
    Pending,
    DidNotHappen,
}

/// An event, with the position of its call.
#[derive(Debug)]
pub(super) enum Buffered<I> {
    Call(Position, Call<I>),
    Return(Position),
}

/// The events that have not been checked yet.
#[derive(Debug)]
pub(super) struct Buffer<I, O> {
    /// The events, oldest first.
    events: VecDeque<Buffered<I>>,
    /// The outcome of each buffered call, or `None` while it is not known.
    outcomes: BTreeMap<Position, Option<Outcome<O>>>,
}

impl<I, O> Buffer<I, O> {
    pub(super) fn new() -> Self {
        Buffer { events: VecDeque::new(), outcomes: BTreeMap::new() }
    }

    pub(super) fn len(&self) -> usize {
        self.events.len()
    }

    pub(super) fn add_call(&mut self, position: Position, call: Call<I>) {
        self.events.push_back(Buffered::Call(position, call));
        self.outcomes.insert(position, None);
    }

    /// Records how the call at `position` ended, and adds its return if it has one.
    pub(super) fn add_outcome(&mut self, position: Position, outcome: Outcome<O>) {
        // A call that is no longer buffered is already being treated as one that never returns.
        let Some(entry) = self.outcomes.get_mut(&position) else { return };
        if let Outcome::Returned(_) = outcome {
            self.events.push_back(Buffered::Return(position));
        }
        *entry = Some(outcome);
    }

    /// Removes the oldest event, unless it is a call that awaits its outcome. To bound the memory,
    /// even such a call is released once more than `window` events are buffered.
    pub(super) fn pop_ready(&mut self, window: usize) -> Option<Buffered<I>> {
        let awaits_outcome = match self.events.front()? {
            Buffered::Call(position, _) => self.outcomes[position].is_none(),
            Buffered::Return(_) => false,
        };
        if awaits_outcome && self.events.len() <= window {
            return None;
        }
        self.events.pop_front()
    }

    /// Removes the outcome of a call that [`Buffer::pop_ready`] has released. If the outcome is
    /// still unknown, the call counts as pending.
    pub(super) fn take_outcome(&mut self, position: Position) -> Outcome<O> {
        self.outcomes.remove(&position).flatten().unwrap_or(Outcome::Pending)
    }
}
