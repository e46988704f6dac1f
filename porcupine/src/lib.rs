//! A linearizability checker. It decides whether a single correct object, executing one operation
//! at a time, could have given the responses that your clients saw. [`porcupine_core`] explains
//! this with diagrams.
//!
//! Record the calls with a [`Recorder`], and pass its history and a [`Model`] of the object to
//! [`check_operations`]. If the [`Verdict`] is `Illegal`, [`explain()`] finds a minimal set of
//! operations that contradict each other.
//!
//! ```
//! use std::sync::Mutex;
//!
//! use porcupine::models::register::{Input, Output, Register};
//! use porcupine::{Options, Recorder, Verdict, check_operations, explain};
//!
//! let object = Mutex::new(0); // the object under test
//! let recorder = Recorder::new();
//! std::thread::scope(|scope| {
//!     for number in 1..=3 {
//!         let (mut client, object) = (recorder.client(), &object);
//!         scope.spawn(move || {
//!             let call = client.call(Input::Write(number));
//!             *object.lock().unwrap() = number;
//!             call.returned(Output::Done);
//!
//!             let call = client.call(Input::Read);
//!             let seen = *object.lock().unwrap();
//!             call.returned(Output::Value(Some(seen)));
//!         });
//!     }
//! });
//! let history = recorder.history();
//! let report = check_operations(&Register::new(), &history, &Options::default()).unwrap();
//! if report.verdict() == Verdict::Illegal {
//!     let found = explain(&Register::new(), &history, &Options::default()).unwrap();
//!     panic!("{}", found.map_or("not linearizable".to_owned(), |found| found.text));
//! }
//! assert_eq!(report.verdict(), Verdict::Ok); // `Unknown` is no pass either
//! ```
//!
//! # Where to go next
//!
//! | to | use |
//! |---|---|
//! | check a store, register, counter, set, queue, bank, lock or lease | [`models`], [`workloads`] |
//! | check many independent objects, one for each key | [`models::Keyed`] |
//! | decide long histories of `ListAppend`, `MultiRegister` or `Counter` quickly | [`workloads::Direct`] |
//! | describe an object of your own | [`Model`], and [`modelling`] for more |
//! | draw a history as an HTML page | [`picture()`] |
//! | limit a check, which may take exponential time | [`Budget`]; never treat the verdict `Unknown` as a pass |
//! | report a violation while the test is still running | [`Online`] |
//! | find out which weaker guarantee still holds | [`check_sequential`] |
//! | check the files of Jepsen, Maelstrom or your own recorder | the module `formats`, or the command `porcupine`, whose manual is `docs/testing/porcupine.md` |
//!
//! With `default-features = false`, the library depends only on the standard library. The `formats`
//! feature adds the parsers for history files, and `cli` adds the command.
#![forbid(unsafe_code)]

#[cfg(feature = "formats")]
pub mod formats;
pub mod workloads;

// Rustdoc would list even the hidden items of a glob, so the visible ones are named.
#[doc(hidden)]
pub use porcupine_core::*;
pub use porcupine_core::{
    Budget, Call, Client, Explanation, Heard, HistoryError, Model, NondeterministicModel, Online,
    Operation, Options, PictureOptions, PowerSet, Recorder, Report, Returned, Step, Verdict,
    Violation, check_monotonic_reads, check_operations, check_read_your_writes, check_sequential,
    details, event_history, explain, modelling, models, picture,
};
