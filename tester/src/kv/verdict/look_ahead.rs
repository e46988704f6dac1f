//! A model of Put, Append and Get that keeps the linearizability check of many Appends fast.
//!
//! Overlapping appends can be linearized in any order, each order gives a different value, and only
//! a later Get shows the right one. Without further knowledge, the search would try all orders. If
//! all Puts of a key end before its Appends begin, and a later Get returns the result of all of
//! them, then every value in between must be a prefix of that result. The model rejects all other
//! values. This changes no verdict, because no other value can lead to the result of that Get.
//!
//! For example, if Appends of "a", "b" and "c" overlap, and the last Get returns "bca", every order
//! that does not begin with "b" is rejected at its first step.

use std::borrow::Cow;
use std::sync::Arc;

use labrt::Instant;
use porcupine::models::append_kv::{self, AppendKv};
use porcupine::{Model, Step};

use crate::kv::op_log::{Answer, Op, Request};
use crate::kv::text::Text;

/// The answer to a client of the service with Put, Append and Get. Like porcupine's output, but
/// without copies of the values.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum AppendAnswer {
    Text(Text),
    Done,
}

impl AppendAnswer {
    pub(super) fn output(&self) -> append_kv::Output {
        match self {
            AppendAnswer::Text(text) => text.with(append_kv::Output::value),
            AppendAnswer::Done => append_kv::Output::Done,
        }
    }
}

/// Porcupine's model of Put, Append and Get, with knowledge of the final value.
pub(super) struct LookAheadModel {
    model: AppendKv,
    /// See [`final_value`]. With `None`, this model is the same as porcupine's.
    final_value: Option<Arc<str>>,
}

impl LookAheadModel {
    /// The model for `ops`, which are all the operations on one key.
    pub(super) fn for_key(ops: &[&Op]) -> LookAheadModel {
        LookAheadModel { model: AppendKv::new(), final_value: final_value(ops) }
    }
}

/// The value that the last Get of a key returned, if the Get followed all writes and all Puts
/// preceded the Appends.
fn final_value(ops: &[&Op]) -> Option<Arc<str>> {
    let last = ops.iter().max_by_key(|op| op.call)?;
    let Some((_, Answer::Text(value))) = &last.returned else { return None };

    let mut puts_end = Instant::from_nanos(0);
    let mut appends_begin = last.call;
    for write in ops.iter().filter(|op| !matches!(op.request, Request::Get { .. })) {
        // A write without a definite answer may take effect at any time, even after the Get.
        let Some((returned_at, Answer::Done)) = write.returned else { return None };
        if returned_at >= last.call {
            return None;
        }

        if matches!(write.request, Request::Append { .. }) {
            appends_begin = appends_begin.min(write.call);
        } else {
            puts_end = puts_end.max(returned_at);
        }
    }
    (puts_end < appends_begin).then(|| value.with(|value| Arc::from(value)))
}

impl Model for LookAheadModel {
    type State = append_kv::State;
    type Input = append_kv::Input;
    type Output = AppendAnswer;

    fn init(&self) -> Self::State {
        self.model.init()
    }

    fn step(
        &self,
        state: &Self::State,
        input: &Self::Input,
        output: Option<&Self::Output>,
    ) -> Step<Self::State> {
        // Compare a Get's answer in place, because porcupine's model would need a copy of it.
        if let (append_kv::Input::Get { key }, Some(AppendAnswer::Text(seen))) = (input, output) {
            let legal = seen.with(|seen| seen == state.get(key));
            return if legal { Step::Unchanged } else { Step::Illegal };
        }

        // Reject an Append whose result cannot grow into the final value.
        let step = self.model.step(state, input, output.map(AppendAnswer::output).as_ref());
        if let (Step::To(after), append_kv::Input::Append { key, .. }) = (&step, input)
            && let Some(final_value) = &self.final_value
            && !final_value.starts_with(after.get(key))
        {
            return Step::Illegal;
        }
        step
    }

    fn read_only(&self, input: &Self::Input, _output: Option<&Self::Output>) -> bool {
        matches!(input, append_kv::Input::Get { .. })
    }

    fn partition<'a>(&self, input: &'a Self::Input) -> Cow<'a, str> {
        self.model.partition(input)
    }

    fn describe_operation(&self, input: &Self::Input, output: Option<&Self::Output>) -> String {
        self.model.describe_operation(input, output.map(AppendAnswer::output).as_ref())
    }

    fn describe_state(&self, state: &Self::State) -> String {
        self.model.describe_state(state)
    }
}
