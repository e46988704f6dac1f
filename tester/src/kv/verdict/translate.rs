//! Translates recorded operations into those of porcupine, the linearizability checker.
//!
//! The subtle cases are calls without a definite answer. Such a Get has neither changed nor shown
//! anything, so it is left out. Such a write may take effect at any later time, or never, which
//! porcupine calls a *pending* operation. `index` is an operation's position in its history.

use std::sync::Arc;

use kvapi::Error;
use porcupine::models::append_kv;
use porcupine::models::versioned_kv::{Input, Output, VersionedKv};
use porcupine::{Model, Operation};

use super::look_ahead::{AppendAnswer, LookAheadModel};
use crate::kv::op_log::{Answer, Op, Request};

/// An operation converted to a model's types. It is `None` if the operation proves nothing, and an
/// error if the model's service has no such operation.
pub(super) type Translated<M> =
    Result<Option<Operation<<M as Model>::Input, <M as Model>::Output>>, String>;

/// Translates an operation of the versioned service. A Get that never returned proves nothing, and
/// is left out.
pub(super) fn translate_versioned(index: usize, op: &Op) -> Translated<VersionedKv> {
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
pub(super) fn translate_unversioned(
    index: usize,
    op: &Op,
    key: &Arc<str>,
) -> Translated<LookAheadModel> {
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
