//! Keys with a value and a version. A put names the version that it replaces.
//!
//! ```text
//!   get(k)         the value and its version; ErrNoKey while nothing was put (version 0)
//!   put(k, x, v)   version is v:      x is the value, v + 1 the version   OK, or ErrMaybe
//!                  version is not v:  nothing happens                     ErrVersion, or ErrMaybe;
//!                                     (no value yet, and v is not 0:      ErrNoKey as well)
//! ```
//!
//! A client returns `ErrMaybe` if it had to repeat a put and the server rejected the second copy.
//! It cannot know whether the first copy took effect.

use std::borrow::Cow;
use std::cmp::Ordering::{Equal, Greater, Less};
use std::sync::Arc;

use crate::model::{Model, Outlook, Step, Written};

/// The model of a key/value store with versions.
///
/// Histories are partitioned by key.
#[derive(Clone, Copy, Debug, Default)]
pub struct VersionedKv;

/// A request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    Get { key: Arc<str> },
    Put { version: u64, value: Arc<str>, key: Arc<str> },
}

/// An answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// A get found the key.
    Value { version: u64, value: Arc<str> },
    /// `OK`: a put took effect.
    Done,
    /// `ErrNoKey`: the key does not exist.
    NoKey,
    /// `ErrVersion`: a put was rejected, because the key has another version.
    Version,
    /// `ErrMaybe`: a put may or may not have taken effect.
    Maybe,
}

impl Input {
    /// Creates a get.
    pub fn get(key: &str) -> Input {
        Input::Get { key: key.into() }
    }

    /// Creates a put.
    pub fn put(key: &str, value: &str, version: u64) -> Input {
        Input::Put { version, value: value.into(), key: key.into() }
    }

    /// The key.
    pub fn key(&self) -> &str {
        match self {
            Input::Get { key } | Input::Put { key, .. } => key,
        }
    }
}

impl Output {
    /// Creates the answer of a successful get.
    pub fn value(value: &str, version: u64) -> Output {
        Output::Value { version, value: value.into() }
    }
}

/// The state of one key.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    /// The number of puts that took effect; 0 while the key does not exist.
    pub version: u64,
    pub value: Arc<str>,
}

impl Model for VersionedKv {
    type State = State;
    type Input = Input;
    type Output = Output;

    fn init(&self) -> State {
        State { version: 0, value: "".into() }
    }

    fn step(&self, state: &State, input: &Input, output: Option<&Output>) -> Step<State> {
        self.outlook(state, input, output).into_step(|| match input {
            Input::Put { value, version, .. } => {
                State { version: version + 1, value: value.clone() }
            }
            Input::Get { .. } => state.clone(),
        })
    }

    /// Gets and rejected puts change nothing. `ErrMaybe` is not among them: that put may have taken
    /// effect.
    fn read_only(&self, input: &Input, output: Option<&Output>) -> bool {
        match input {
            Input::Get { .. } => true,
            Input::Put { .. } => matches!(output, Some(Output::Version | Output::NoKey)),
        }
    }

    /// The rules of the store, from which `step` is derived. Versions never decrease, so once the
    /// version in an answer has passed, that answer is no longer possible.
    ///
    /// An illegal operation is `NotYet` legal if a later version may allow it, and otherwise
    /// `Never`. A legal one `Moves` if it changes the key now, is `Idle` if it may do so later, and
    /// is `Spent` if it never will.
    #[inline]
    fn outlook(&self, state: &State, input: &Input, output: Option<&Output>) -> Outlook {
        match input {
            Input::Get { .. } => get_outlook(state, output),
            Input::Put { version, .. } => put_outlook(state, *version, output),
        }
    }

    fn partition<'a>(&self, input: &'a Input) -> Cow<'a, str> {
        Cow::Borrowed(input.key())
    }

    /// An explanation lists this operation if a contradicting answer returns a value that it wrote.
    fn written(&self, input: &Self::Input, found: &[(&Self::Input, &Self::Output)]) -> Written {
        let Input::Put { value, .. } = input else { return Written::Unseen };
        let shows_value =
            |answer: &Output| matches!(answer, Output::Value { value: seen, .. } if seen == value);
        Written::if_returned(found.iter().any(|(_, answer)| shows_value(answer)))
    }

    fn describe_operation(&self, input: &Input, output: Option<&Output>) -> String {
        let answer = match output {
            Some(Output::Value { version, value }) => format!("('{value}', '{version}', 'OK')"),
            Some(Output::NoKey) if matches!(input, Input::Get { .. }) => {
                "('', '0', 'ErrNoKey')".into()
            }
            Some(Output::Done) => "('OK')".into(),
            Some(Output::NoKey) => "('ErrNoKey')".into(),
            Some(Output::Version) => "('ErrVersion')".into(),
            Some(Output::Maybe) => "('ErrMaybe')".into(),
            None => "no answer".into(),
        };
        match input {
            Input::Get { key } => format!("get('{key}') -> {answer}"),
            Input::Put { version, value, key } => {
                format!("put('{key}', '{value}', '{version}') -> {answer}")
            }
        }
    }

    fn describe_state(&self, state: &State) -> String {
        match state.version {
            0 => "no value".into(),
            version => format!("'{}' at version {version}", state.value),
        }
    }
}

/// The outlook of a get with this output.
#[inline]
fn get_outlook(state: &State, output: Option<&Output>) -> Outlook {
    let key_exists = state.version > 0;
    match output {
        Some(Output::Value { version, value }) => match state.version.cmp(version) {
            Less => Outlook::NotYet,
            Equal if key_exists && state.value == *value => Outlook::Spent,
            Equal | Greater => Outlook::Never,
        },
        Some(Output::NoKey) if !key_exists => Outlook::Spent,
        None => Outlook::Spent,
        // A key is never deleted, and the other answers are those of a put.
        Some(_) => Outlook::Never,
    }
}

/// The outlook of a put that replaces `put_version`, and has this output.
#[inline]
fn put_outlook(state: &State, put_version: u64, output: Option<&Output>) -> Outlook {
    match output {
        Some(Output::Done) => match state.version.cmp(&put_version) {
            Less => Outlook::NotYet,
            Equal => Outlook::Moves,
            Greater => Outlook::Never,
        },
        Some(Output::Maybe) | None => match state.version.cmp(&put_version) {
            Less => Outlook::Idle,
            Equal => Outlook::Moves,
            Greater => Outlook::Spent,
        },
        Some(Output::Version) if state.version == put_version => Outlook::NotYet,
        Some(Output::Version) => Outlook::Spent,
        // A put of version 0 would have created the missing key.
        Some(Output::NoKey) if state.version == 0 && put_version > 0 => Outlook::Spent,
        Some(Output::NoKey | Output::Value { .. }) => Outlook::Never,
    }
}
