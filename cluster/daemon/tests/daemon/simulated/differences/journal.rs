//! Builds of a journal, to which each write appends a number. No reply shows that number, so only a
//! checkpoint can notice an edit. The state has a hash table and floats, too.

use std::marker::PhantomData;
use std::time::Duration;

use daemon::{App, Exit, Process};
use rsm::StateMachine;
use rsm::exactly_once::Service;
use rsm::queries::Queries;
use serde::{Deserialize, Serialize, Serializer};

use crate::simulated::fixture::arguments;

/// How long it takes to serialize a state after [`Request::Fill`].
pub const SERIALIZING_TIME: Duration = Duration::from_secs(5);

/// What a build does. The defaults are those of the [`First`] one.
pub trait Behaviour: 'static {
    /// What a write appends while no version is active.
    const NUMBER: u64 = 1;
    /// From version 1 on, a write appends 2, and the notes are all [`CODE`].
    const VERSION: u32 = 0;
    const ERROR: &str = "not enuogh";

    /// What [`Request::Note`] stores.
    fn note() -> String {
        Self::ERROR.to_owned()
    }
}

const CODE: &str = "E1";

pub struct First;
impl Behaviour for First {}

/// Another program with the behaviour of the first, but for the text of its error.
pub struct Reworded;
impl Behaviour for Reworded {
    const ERROR: &str = "not enough";
}

pub struct Edited;
impl Behaviour for Edited {
    const NUMBER: u64 = 2;
}

/// Each `BUILD` is another program with the same behaviour.
pub struct Versioned<const BUILD: u8>;
impl<const BUILD: u8> Behaviour for Versioned<BUILD> {
    const VERSION: u32 = 1;

    fn note() -> String {
        CODE.to_owned()
    }
}

pub struct VersionedAndEdited;
impl Behaviour for VersionedAndEdited {
    const NUMBER: u64 = 3;
    const VERSION: u32 = 1;
}

/// Each `BUILD` is another program that stores the time of its server.
pub struct Clock<const BUILD: u8>;
impl<const BUILD: u8> Behaviour for Clock<BUILD> {
    fn note() -> String {
        format!("{:?}", labrt::now())
    }
}

#[derive(Clone, Serialize, Deserialize)]
pub enum Request {
    Write,
    /// Replies with the error's text.
    Fail,
    Note,
    /// Replies with the notes, as an error.
    ReadNotes,
    Fill,
}

/// Stands for a large state, once it has the value [`Ballast::HEAVY`].
#[derive(Default, Deserialize)]
#[serde(transparent)]
struct Ballast(u64);

impl Ballast {
    /// No sample of a type check has this value.
    const HEAVY: u64 = 100_000_000;
}

impl Serialize for Ballast {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.0 == Ballast::HEAVY {
            labrt::sleep(SERIALIZING_TIME);
        }
        self.0.serialize(serializer)
    }
}

#[expect(clippy::disallowed_types, reason = "its order must raise no alarm")]
type Unordered<V> = std::collections::HashMap<usize, V>;

/// Defines the machine. With a `new` field, its types have grown.
macro_rules! journal {
    ($name:ident, $item:ident $(, new $new:ident)?) => {
        #[derive(Default, Serialize, Deserialize)]
        #[serde(rename = "Item")]
        struct $item {
            weight: f64,
            $(#[serde(default)] $new: u64,)?
        }

        #[derive(Serialize, Deserialize)]
        #[serde(rename = "Journal", bound = "")]
        pub struct $name<B> {
            history: Vec<u64>,
            notes: Vec<String>,
            items: Unordered<$item>,
            ballast: Ballast,
            version: u32,
            #[serde(skip)]
            behaviour: PhantomData<fn(B)>,
        }

        impl<B> Default for $name<B> {
            fn default() -> Self {
                $name {
                    history: Vec::new(),
                    notes: Vec::new(),
                    items: Unordered::new(),
                    ballast: Ballast(0),
                    version: 0,
                    behaviour: PhantomData,
                }
            }
        }

        impl<B: Behaviour> StateMachine for $name<B> {
            type Request = Request;
            type Reply = Result<(), String>;

            const VERSION: u32 = B::VERSION;

            fn upgraded(&mut self, versions: std::ops::RangeInclusive<u32>) {
                self.version = *versions.end();
                self.notes.fill(CODE.to_owned());
            }

            fn do_op(&mut self, request: Request) -> Result<(), String> {
                match request {
                    Request::Write => {
                        self.history.push(if self.version >= 1 { 2 } else { B::NUMBER });
                        let item = self.items.entry(self.history.len() % 16).or_default();
                        item.weight += 0.1;
                        $(item.$new += 1;)?
                    }
                    Request::Fail => return Err(B::ERROR.to_owned()),
                    Request::Note => self.notes.push(B::note()),
                    Request::ReadNotes => return Err(self.notes.join(" ")),
                    Request::Fill => self.ballast = Ballast(Ballast::HEAVY),
                }
                Ok(())
            }
        }

        impl<B: Behaviour> Service for $name<B> {
            const NAME: &'static str = "Sum"; // the fixture looks for this name in the metrics
        }

        impl<B: Behaviour> Queries for $name<B> {
            type Query = ();
            type Answer = Vec<u64>;

            fn query(&self, (): &()) -> Option<Vec<u64>> {
                Some(self.history.clone())
            }
        }
    };
}

journal!(Journal, Item);
journal!(Grown, GrownItem, new visits);

/// The program of the machine `M`.
pub fn program<M: Queries + Default>(line: &str, process: &Process) -> Exit {
    App::with_queries(M::default()).run(arguments(line), process)
}

/// A program whose `restore` turns the backup's log into a snapshot.
pub fn with_after_restore<M: Queries + Default>(line: &str, process: &Process) -> Exit {
    App::with_queries(M::default()).after_restore(|_| ()).run(arguments(line), process)
}
