//! One call in the journal, and its line in a report.
//!
//! A line has the outcome that the caller has seen. Where that could mislead, the effect on the
//! group follows in brackets:
//!
//! ```text
//! 1.2000 s  clerk 0 to G1: Deposit(5) → Ok(12)
//! 1.3000 s  operator 1 to G1: Freeze(3) → TimedOut [executed]
//! 1.9000 s  delayed copy to G1: Freeze(3) → Ok(()) [changes nothing]
//! ```
//!
//! The journal does not know the types of a service. So rsm gives it each reply as a [`Value`],
//! which has its bytes and its text, and each request or query as a [`Question`], which is such a
//! value together with a function that executes it.

use std::fmt;

use rsm::exactly_once::CallError;
use rsm::internal::witness::{Question, Value};
use rsm::sessions::RequestId;
use tester::ServerName;

/// The most characters that a report shows of one value.
const MAX_VALUE_CHARS: usize = 160;

/// A time since the start of the run, or a duration.
pub(super) type Seconds = f64;
pub(super) type GroupId = u64;
/// The simulator's number of a task.
pub(super) type TaskId = u64;

/// A request or a query to a group, however many RPCs it has taken.
pub(super) struct Call {
    /// When it was executed, or else when it began.
    pub(super) time: Seconds,
    pub(super) task: TaskId,
    pub(super) caller: Caller,
    pub(super) group: GroupId,
    pub(super) request: Question,
    /// `None` for a query, and until a request is sent.
    pub(super) id: Option<RequestId>,
    pub(super) effect: Effect,

    /// What the caller has got; `None` while it waits.
    pub(super) outcome: Option<Result<Value, CallError>>,
    /// When it got that; 0 while it waits.
    pub(super) ended: Seconds,
    /// A flaky clerk has failed the call on purpose.
    pub(super) has_injected_timeout: bool,
}

/// Who has made a call.
pub(super) enum Caller {
    /// A clerk in an operation of the history, with its number there.
    Clerk(i64),
    /// The test itself, outside of any history.
    Test,
    /// A background task of the test, such as one that moves shards, with its name.
    Operator(String),
    /// A server that calls another group.
    Server(ServerName),
    /// A flaky clerk delivers a request late, after it has reported a timeout.
    DelayedCopy,
    /// The request has not come from a clerk of the harness.
    Unknown,
}

/// What a call has done to the state of its group.
pub(super) enum Effect {
    /// It is a query, or a request that no server has executed.
    NotExecuted,
    NoChange,
    Change(Snapshots),
}

/// The state of a group around a request. Both are empty if the journal had no space for them.
#[derive(Default)]
pub(super) struct Snapshots {
    pub(super) before: Vec<u8>,
    pub(super) after: Vec<u8>,
}

impl Call {
    /// A call that begins at `time`.
    pub(super) fn new(
        time: Seconds,
        task: TaskId,
        caller: Caller,
        group: GroupId,
        request: Question,
    ) -> Call {
        Call {
            time,
            task,
            caller,
            group,
            request,
            id: None,
            effect: Effect::NotExecuted,
            outcome: None,
            ended: 0.0,
            has_injected_timeout: false,
        }
    }

    /// What two calls have in common if one repeats the other: the group and the request.
    pub(super) fn repeat_key(&self) -> (GroupId, &Value) {
        (self.group, &self.request.value)
    }

    /// The service's reply, unless the call has failed or still waits.
    pub(super) fn answer(&self) -> Option<&Value> {
        self.outcome.as_ref()?.as_ref().ok()
    }

    pub(super) fn has_changed_state(&self) -> bool {
        matches!(self.effect, Effect::Change(_))
    }

    /// Whether the caller uses the service, as opposed to running it in the background.
    pub(super) fn is_from_client(&self) -> bool {
        matches!(self.caller, Caller::Clerk(_) | Caller::Test)
    }

    /// Whether a flaky clerk has failed or delayed the call.
    pub(super) fn is_disturbed(&self) -> bool {
        self.has_injected_timeout || matches!(self.caller, Caller::DelayedCopy)
    }

    /// The text of the request's first field, such as the 3 of `Freeze {shard: 3, number: 7}`. It
    /// often names a shard, but that is a guess, which may only choose the calls to show.
    pub(super) fn first_field(&self) -> Option<&str> {
        self.request.value.text.split([':', ',', '}']).nth(1)
    }
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let request = abridged(&self.request.value);
        write!(f, "{:.4} s  {} to G{}: {request} → ", self.time, self.caller, self.group)?;

        match &self.outcome {
            Some(Ok(answer)) => f.write_str(&abridged(answer))?,
            Some(Err(error)) if self.has_injected_timeout => {
                write!(f, "{error:?}, from a flaky clerk")?;
            }
            Some(Err(error)) => write!(f, "{error:?}")?,
            None => f.write_str("no outcome seen")?,
        }

        match self.effect {
            Effect::NoChange => f.write_str(" [changes nothing]"),
            Effect::Change(_) if self.answer().is_none() => f.write_str(" [executed]"),
            Effect::Change(_) | Effect::NotExecuted => Ok(()),
        }
    }
}

impl fmt::Display for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Caller::Clerk(number) => write!(f, "clerk {number}"),
            Caller::Test => f.write_str("the test"),
            Caller::Operator(name) => f.write_str(name),
            Caller::Server(name) => write!(f, "G{}.S{}", name.group, name.index),
            Caller::DelayedCopy => f.write_str(crate::background::DELAYED_COPY),
            Caller::Unknown => f.write_str("another caller"),
        }
    }
}

/// The text of a value, of limited length. If anything is left out, here or already by rsm, the
/// size is added, because that may be all that shows a difference.
pub(super) fn abridged(Value { bytes, text }: &Value) -> String {
    let mut short = format!("{text:.MAX_VALUE_CHARS$}");
    if short.len() < text.len() {
        short.push('…');
    }
    if short.contains('…') { format!("{short} ({} bytes)", bytes.len()) } else { short }
}
