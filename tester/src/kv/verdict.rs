//! Checks a recorded key/value history for linearizability, with porcupine.
//!
//! Each recorded [`Op`] is first translated into an operation of porcupine's model of its service.
//! The `judge` functions then give the verdict. After a failure, [`find_contradiction`] searches
//! for a few operations that the report can show as the reason.

use std::borrow::{Borrow, Cow};
use std::collections::BTreeMap;
use std::sync::Arc;

use kvapi::Error;
use porcupine::models::append_kv::{self, AppendKv};
use porcupine::models::versioned_kv::{Input, Output, VersionedKv};
use porcupine::{Model, Operation, Options, Step, Verdict, check_operations};
use runner::ReportBudget;

use super::op_log::{Answer, Op, Request};
use super::text::Text;
use crate::recording::{self, CHECKER_STEP, Contradiction};

/// Whether a service that executes one operation at a time could have produced the history.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Legality {
    /// The history is linearizable.
    Legal,
    /// The history is not linearizable. The text says what is wrong, or for which key.
    Illegal(String),
    /// The check was inconclusive, for the given reason. This does not count as a pass.
    Undecided(String),
}

/// Checks a history of the versioned service for linearizability.
pub fn judge_history(ops: &[Op]) -> Legality {
    judge_with(&VersionedKv, ops, translate_versioned)
}

/// Checks a history of the service with Put, Append and Get for linearizability.
pub fn judge_append_history(ops: &[Op]) -> Legality {
    let mut ops_by_key: BTreeMap<&str, Vec<&Op>> = BTreeMap::new();
    for op in ops {
        ops_by_key.entry(op.request.key()).or_default().push(op);
    }

    let mut result = Legality::Legal;
    for (key, ops) in ops_by_key {
        let model = LookAheadModel { model: AppendKv::new(), final_value: final_value(&ops) };
        let key = Arc::from(key);
        match judge_with(&model, &ops, |index, op| translate_unversioned(index, op, &key)) {
            Legality::Legal => {}
            illegal @ Legality::Illegal(_) => return illegal,
            undecided @ Legality::Undecided(_) => result = undecided,
        }
    }
    result
}

/// The contradiction in a history, if any. The kind of service is inferred from the operations.
pub(crate) fn find_contradiction(ops: &[Op], budget: &ReportBudget) -> Option<Contradiction> {
    let is_unversioned = |op: &Op| {
        matches!(op.request, Request::Set { .. } | Request::Append { .. })
            || matches!(op.returned, Some((_, Answer::Text(_))))
    };
    if !ops.iter().any(is_unversioned) {
        let all = ops.iter().enumerate().collect();
        return find_contradiction_with(
            &VersionedKv,
            all,
            budget,
            CHECKER_STEP,
            translate_versioned,
        );
    }

    let mut ops_by_key: BTreeMap<&str, Vec<(usize, &Op)>> = BTreeMap::new();
    for (index, op) in ops.iter().enumerate() {
        ops_by_key.entry(op.request.key()).or_default().push((index, op));
    }
    ops_by_key.into_iter().find_map(|(key, ops)| {
        let value_bytes = |(_, op): &(usize, &Op)| match &op.returned {
            Some((_, Answer::Text(text))) => text.with(str::len) as u64,
            _ => 0,
        };
        let longest = ops.iter().map(value_bytes).max().unwrap_or(0);

        // `LookAheadModel` relies on the answer of the last Get, but the search for a contradiction
        // must be able to ignore any answer. So this uses porcupine's own model.
        let key = Arc::from(key);
        let translate =
            |index, op: &Op| Ok(translate_unversioned(index, op, &key)?.map(with_own_value));
        let step_cost = CHECKER_STEP + longest / BYTES_PER_STEP;
        find_contradiction_with(&AppendKv::new(), ops, budget, step_cost, translate)
    })
}

/// A step of the checker copies and hashes a value. This many bytes cost one step of a
/// [`ReportBudget`].
const BYTES_PER_STEP: u64 = 200;

/// Copies the shared text of an answer, as porcupine's own model needs it.
fn with_own_value(
    operation: Operation<append_kv::Input, AppendAnswer>,
) -> Operation<append_kv::Input, append_kv::Output> {
    let answer = operation.return_time().zip(operation.output().map(AppendAnswer::output));
    let Operation { client, call, input, .. } = operation;
    match answer {
        Some((at, output)) => Operation::new(client, call, input, at, output),
        None => Operation::pending(client, call, input),
    }
}

/// The contradiction in some of the operations, with their indexes in the history.
fn find_contradiction_with<M: Model<Input: Clone, Output: Clone>>(
    model: &M,
    ops: Vec<(usize, &Op)>,
    budget: &ReportBudget,
    step_cost: u64,
    mut translate: impl FnMut(usize, &Op) -> Translated<M>,
) -> Option<Contradiction> {
    let mut indexes = Vec::new();
    let mut history = Vec::new();
    for (index, op) in ops {
        if let Some(operation) = translate(index, op).ok()? {
            indexes.push(index);
            history.push(operation);
        }
    }

    let found = Contradiction::find(model, &history, budget, step_cost)?;
    Some(Contradiction { ops: found.ops.iter().map(|index| indexes[*index]).collect(), ..found })
}

/// An operation converted to a model's types. It is `None` if the operation proves nothing, and an
/// error if the model's service has no such operation.
type Translated<M> = Result<Option<Operation<<M as Model>::Input, <M as Model>::Output>>, String>;

/// Checks `ops` against `model`. `translate` gets each operation with its index.
fn judge_with<M: Model>(
    model: &M,
    ops: &[impl Borrow<Op>],
    mut translate: impl FnMut(usize, &Op) -> Translated<M>,
) -> Legality {
    let mut history = Vec::with_capacity(ops.len());
    for (index, op) in ops.iter().map(Borrow::borrow).enumerate() {
        match translate(index, op) {
            Ok(operation) => history.extend(operation),
            Err(why) => return Legality::Undecided(format!("not a history: {why}")),
        }
    }
    judge(model, &history)
}

fn judge<M: Model>(model: &M, history: &[Operation<M::Input, M::Output>]) -> Legality {
    let options = Options { budget: recording::budget(), ..Options::default() };
    let report = match check_operations(model, history, &options) {
        Ok(report) => report,
        Err(error) => return Legality::Undecided(format!("not a history: {error}")),
    };

    match report.verdict() {
        Verdict::Ok => Legality::Legal,
        Verdict::Unknown => Legality::Undecided(match report.limit() {
            Some(limit) => format!("after {} operations: {limit}", history.len()),
            None => format!("after {} operations", history.len()),
        }),
        Verdict::Illegal => Legality::Illegal(match report.first_illegal() {
            None => "no order explains it".to_owned(),
            Some(part) => format!("no order of the operations on key {:?} explains it", part.name),
        }),
    }
}

/// The error for an operation that belongs to the other kind of service.
fn foreign_operation<T>(op: &Op) -> Result<T, String> {
    Err(format!("{:?} is not an operation of this service", op.request))
}

/// Converts the write at this index of the history, whose effect is unknown. Its client has gone on
/// to other calls, so the write becomes an operation that never returned and is assigned to a
/// separate client.
fn unanswered<I, O>(index: usize, call: u64, input: I) -> Operation<I, O> {
    // Real clients count from 0, so negative numbers are free.
    let separate_client = i64::try_from(index).map_or(i64::MIN, |index| -1 - index);
    Operation::pending(separate_client, call, input)
}

/// Translates an operation of the versioned service. A Get that never returned proves nothing, and
/// is left out.
fn translate_versioned(index: usize, op: &Op) -> Translated<VersionedKv> {
    let input = match &op.request {
        Request::Get { key } => Input::get(key),
        Request::Put { key, value, version } => Input::put(key, value, version.get()),
        Request::Set { .. } | Request::Append { .. } => return foreign_operation(op),
    };

    let call = op.call.as_nanos();
    let is_get = matches!(op.request, Request::Get { .. });
    let Some((returned, answer)) = &op.returned else {
        return Ok((!is_get).then(|| Operation::pending(op.client, call, input)));
    };

    let output = match answer {
        Answer::Value(value, version) => Output::value(value, version.get()),
        Answer::Text(_) => return foreign_operation(op),
        Answer::Done => Output::Done,
        Answer::Failed(Error::NoKey) => Output::NoKey,
        Answer::Failed(Error::Version) => Output::Version,
        Answer::Failed(Error::Maybe) => Output::Maybe,
        Answer::Failed(Error::TooLarge) => return Ok(None), // certainly not done
        Answer::Failed(Error::TimedOut) if is_get => return Ok(None),
        Answer::Failed(Error::TimedOut) => return Ok(Some(unanswered(index, call, input))),
        // A clerk must never return these errors, and the model has no equivalent. Substitute an
        // answer that is always illegal for this kind of operation.
        Answer::Failed(Error::WrongLeader | Error::WrongGroup) if is_get => Output::Done,
        Answer::Failed(Error::WrongLeader | Error::WrongGroup) => Output::value("", 0),
    };
    Ok(Some(Operation::new(op.client, call, input, returned.as_nanos(), output)))
}

/// Translates an operation of the service with Put, Append and Get. A Get that never returned is
/// left out, and a write with an uncertain answer counts as [`unanswered`].
fn translate_unversioned(index: usize, op: &Op, key: &Arc<str>) -> Translated<LookAheadModel> {
    let key = Arc::clone(key);
    let input = match &op.request {
        Request::Get { .. } => append_kv::Input::Get { key },
        Request::Set { value, .. } => append_kv::Input::Put { key, value: value.as_str().into() },
        Request::Append { value, .. } => {
            append_kv::Input::Append { key, value: value.as_str().into() }
        }
        Request::Put { .. } => return foreign_operation(op),
    };

    let call = op.call.as_nanos();
    let is_get = matches!(op.request, Request::Get { .. });
    let Some((returned, answer)) = &op.returned else {
        return Ok((!is_get).then(|| Operation::pending(op.client, call, input)));
    };

    let output = match answer {
        Answer::Text(text) => AppendAnswer::Text(text.clone()),
        Answer::Done => AppendAnswer::Done,
        Answer::Failed(Error::TooLarge) => return Ok(None), // certainly not done
        Answer::Failed(Error::TimedOut) if is_get => return Ok(None),
        Answer::Failed(Error::Maybe | Error::TimedOut) if !is_get => {
            return Ok(Some(unanswered(index, call, input)));
        }
        Answer::Value(..) | Answer::Failed(_) => return foreign_operation(op),
    };
    Ok(Some(Operation::new(op.client, call, input, returned.as_nanos(), output)))
}

/// The answer to a client of the service with Put, Append and Get. Like porcupine's output, but
/// without copies of the values.
#[derive(Clone, PartialEq, Debug)]
enum AppendAnswer {
    Text(Text),
    Done,
}

impl AppendAnswer {
    fn output(&self) -> append_kv::Output {
        match self {
            AppendAnswer::Text(text) => text.with(append_kv::Output::value),
            AppendAnswer::Done => append_kv::Output::Done,
        }
    }
}

/// Porcupine's model of Put, Append and Get, with knowledge of the final value.
///
/// Overlapping appends can be linearized in any order, each order gives a different value, and only
/// a later Get shows the right one. Without further knowledge, the search would try all orders. If
/// all Puts of a key end before its Appends begin, and a later Get returns the result of all of
/// them, then every value in between must be a prefix of that result. The model rejects all other
/// values. This changes no verdict, because no other value can lead to the result of that Get.
struct LookAheadModel {
    model: AppendKv,
    /// The value that the last Get returned.
    final_value: Option<Arc<str>>,
}

/// The value that the last Get of a key returned, if the Get followed all writes and all Puts
/// preceded the Appends.
fn final_value(ops: &[&Op]) -> Option<Arc<str>> {
    let last = ops.iter().max_by_key(|op| op.call)?;
    let Some((_, Answer::Text(value))) = &last.returned else { return None };
    let returned = |op: &Op| match op.returned {
        Some((at, Answer::Done)) => Some(at),
        _ => None, // may take effect at any time
    };

    let mut puts_end = labrt::Instant::from_nanos(0);
    let mut appends_begin = last.call;
    for op in ops {
        match op.request {
            Request::Get { .. } => continue,
            Request::Append { .. } => appends_begin = appends_begin.min(op.call),
            Request::Set { .. } | Request::Put { .. } => puts_end = puts_end.max(returned(op)?),
        }
        if returned(op)? >= last.call {
            return None;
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
        if let (append_kv::Input::Get { key }, Some(AppendAnswer::Text(seen))) = (input, output) {
            let legal = seen.with(|seen| seen == state.get(key));
            return if legal { Step::Unchanged } else { Step::Illegal };
        }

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
