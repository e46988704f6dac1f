//! Keys with a value and a version. A put names the version that it replaces.
//!
//! ```text
//!   get(k)         the value and its version; ErrNoKey while nothing was put (version 0)
//!   put(k, x, v)   version is v:      x is the value, v + 1 the version     OK, or ErrMaybe
//!                  version is not v:  nothing happens                       ErrVersion, or ErrMaybe;
//!                                     (no value yet, and v is not 0:        ErrNoKey as well)
//! ```
//!
//! A client returns `ErrMaybe` if it had to repeat a put and the server rejected the second copy.
//! It cannot know whether the first copy took effect.

use std::borrow::Cow;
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
        self.outlook(state, input, output).step(|| match input {
            Input::Put { value, version, .. } => {
                Some(State { version: version + 1, value: value.clone() })
            }
            Input::Get { .. } => None,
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
    #[inline]
    fn outlook(&self, state: &State, input: &Input, output: Option<&Output>) -> Outlook {
        use std::cmp::Ordering::{Equal, Greater, Less};
        match (input, output) {
            (Input::Get { .. }, Some(Output::Value { version, value })) => {
                match state.version.cmp(version) {
                    Less => Outlook::NotYet,
                    Equal if *version > 0 && state.value == *value => Outlook::Spent,
                    Equal | Greater => Outlook::Never,
                }
            }
            (Input::Get { .. }, Some(Output::NoKey)) if state.version == 0 => Outlook::Spent,
            (Input::Get { .. }, None) => Outlook::Spent,
            (Input::Put { version, .. }, Some(Output::Done)) => match state.version.cmp(version) {
                Less => Outlook::NotYet,
                Equal => Outlook::Moves,
                Greater => Outlook::Never,
            },
            (Input::Put { version, .. }, Some(Output::Version)) if state.version == *version => {
                Outlook::NotYet
            }
            (Input::Put { .. }, Some(Output::Version)) => Outlook::Spent,
            (Input::Put { version: 1.., .. }, Some(Output::NoKey)) if state.version == 0 => {
                Outlook::Spent
            }
            (Input::Put { version, .. }, Some(Output::Maybe) | None) => {
                match state.version.cmp(version) {
                    Less => Outlook::Idle,
                    Equal => Outlook::Moves,
                    Greater => Outlook::Spent,
                }
            }
            // The remaining answers can never become legal: for example, `ErrNoKey` for a key that
            // exists, or an answer of the other kind of operation.
            _ => Outlook::Never,
        }
    }

    fn partition<'a>(&self, input: &'a Input) -> Cow<'a, str> {
        Cow::Borrowed(input.key())
    }

    fn written(&self, input: &Self::Input, found: &[(&Self::Input, &Self::Output)]) -> Written {
        let Input::Put { value, .. } = input else { return Written::Unseen };
        Written::if_returned(found.iter().any(
            |(_, answer)| matches!(answer, Output::Value { value: seen, .. } if seen == value),
        ))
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
