//! The destructors of other crates use labrt, so it must work wherever a value can be dropped.
//!
//! The hardest place is the destructor of a thread-local, because labrt's own thread-locals may
//! already be gone by then.

use std::any::Any;
use std::cell::RefCell;
use std::mem::DropGuard;
use std::sync::Arc;

use labrt::events::{self, Record, Sink};
use labrt::sim::{self, Config};
use labrt::{Mutex, Node, channel, oneshot};

use crate::ms;

/// Calls `action` when the calling OS thread destroys its thread-locals.
fn at_thread_exit(action: impl FnOnce() + 'static) {
    thread_local! {
        static ON_EXIT: RefCell<Option<Box<dyn Any>>> = const { RefCell::new(None) };
    }
    ON_EXIT.set(Some(Box::new(DropGuard::new((), |()| action()))));
}

struct NullSink;

impl Sink for NullSink {
    fn record(&self, _: &Record) {}
}

/// Touches each of labrt's thread-locals.
fn use_everything() {
    let _listening = events::listen(Arc::new(NullSink));
    events::emit(|| events::Mark { name: "here".into() });

    Node::new("other").enter(|| labrt::spawn(labrt::random_u64)).join().unwrap();

    let (sender, fired) = oneshot::channel();
    labrt::after(ms(1), move || _ = sender.send(Node::current()));
    *Mutex::new(0).lock() = labrt::random_u64();
    fired.recv().unwrap();
}

/// Thread-locals are destroyed in the reverse order of their first use, so labrt's go first here.
/// A panic would abort this whole program.
#[test]
#[expect(clippy::disallowed_methods, reason = "a thread of labrt's pool outlives its task")]
fn labrt_works_while_a_thread_ends() {
    let (done, has_ended) = channel::unbounded();
    std::thread::spawn(|| {
        at_thread_exit(move || {
            use_everything();
            done.send(()).unwrap();
        });
        use_everything();
    });
    has_ended.recv().unwrap();
}

/// The thread of a simulation destroys its thread-locals after the run has ended.
#[test]
fn values_of_a_simulation_can_be_dropped_when_its_thread_ends() {
    let (done, has_ended) = channel::unbounded();
    let run = sim::run(Config::new(1), || {
        let values = (
            channel::bounded::<()>(1),
            oneshot::channel::<()>(),
            Mutex::new(Node::current()),
            labrt::spawn(|| labrt::sleep(ms(1000))),
            events::listen(Arc::new(NullSink)),
        );
        at_thread_exit(move || {
            drop(values);
            use_everything();
            done.send(()).unwrap();
        });
    });

    run.result.unwrap();
    has_ended.recv().unwrap();
}
