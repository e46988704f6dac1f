//! Decides whether a failed check has seen a *wrong result*, which violates safety.
//!
//! A result is wrong if it claims something false about the data. A value, `OK`, `ErrNoKey` and
//! `ErrVersion` make such claims, and are called *answers* here. Any other error may be a mistake
//! of the clerk, but it misleads nobody about what a key holds.

use std::fmt::Debug;
use std::sync::atomic::Ordering;

use kvapi::Error;

use super::harness::{Api, Harness};
use super::op_log::{Answer, Op, OpLog};
use super::verdict::Legality;

/// Whether the result claims something about the data.
pub fn is_answer<T>(result: &Result<T, Error>) -> bool {
    matches!(result, Ok(_) | Err(Error::NoKey | Error::Version))
}

/// Fails the test unless `call` has had the `expected` result. Any other answer violates safety, so
/// use this only where no other answer can be true.
#[track_caller]
pub fn check_result<T: PartialEq + Debug>(
    call: &str,
    result: Result<T, Error>,
    expected: Result<T, Error>,
) {
    if result != expected {
        runner::current().concerns_safety(is_answer(&result));
        crate::fatal!("{call} gave {result:?}, expected {expected:?}");
    }
}

impl<A: Api> Harness<A> {
    /// Lets the history of `key` decide whether the coming failure violates safety. Call this if a
    /// recorded call has had an unexpected answer, which may be true all the same: the expectation
    /// may rest on an `ErrMaybe` that the clerk had no reason to return.
    #[doc(hidden)]
    pub fn classify_failure(&self, key: &str) {
        let mut ops = self.log().ops();
        ops.retain(|op| op.request.key() == key);
        let is_wrong = self.may_lack_writes.load(Ordering::SeqCst) || has_wrong_result::<A>(ops);
        runner::current().concerns_safety(is_wrong);
    }
}

/// Whether no order of `ops` explains their answers, even if a Put that has returned `ErrMaybe` may
/// take effect later or never. The checker is stricter, because a correct clerk returns that error
/// only once the Put's version is used up.
pub(super) fn has_wrong_result<A: Api>(ops: Vec<Op>) -> bool {
    judge_answers::<A>(ops) != Legality::Legal
}

/// Describes a wrong result in the history of a run that has failed for another reason.
pub(super) fn find_wrong_result<A: Api>(log: &OpLog) -> Option<String> {
    match judge_answers::<A>(log.with_checked_ops(<[Op]>::to_vec)) {
        Legality::Illegal(why) => Some(format!("history is not linearizable: {why}")),
        Legality::Legal | Legality::Undecided(_) => None,
    }
}

/// Checks a history as if each error that claims nothing about the data were a timeout.
fn judge_answers<A: Api>(mut ops: Vec<Op>) -> Legality {
    for (_, answer) in ops.iter_mut().filter_map(|op| op.returned.as_mut()) {
        if let Answer::Failed(Error::Maybe | Error::WrongLeader | Error::WrongGroup) = answer {
            *answer = Answer::Failed(Error::TimedOut);
        }
    }
    A::judge(&ops)
}
