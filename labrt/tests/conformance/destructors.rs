//! The destructors of other crates use labrt, so it must work wherever a value can be dropped.

use std::cell::RefCell;
use std::sync::Arc;

use labrt::events::{self, Record, Sink};
use labrt::sim::{self, Config};
use labrt::{Mutex, Node, channel, oneshot};

use crate::ms;

struct OnDrop(Option<Box<dyn FnOnce()>>);

impl Drop for OnDrop {
    fn drop(&mut self) {
        self.0.take().unwrap()();
    }
}

thread_local! {
    static KEPT: RefCell<Option<OnDrop>> = const { RefCell::new(None) };
}

struct Deaf;

impl Sink for Deaf {
    fn record(&self, _: &Record) {}
}

/// Touches each of labrt's thread-locals.
fn use_everything() {
    let _listening = events::listen(Arc::new(Deaf));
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
        KEPT.set(Some(OnDrop(Some(Box::new(move || {
            use_everything();
            done.send(()).unwrap();
        })))));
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
            (channel::bounded::<()>(1), oneshot::channel::<()>(), Mutex::new(Node::current())),
            (labrt::spawn(|| labrt::sleep(ms(1000))), events::listen(Arc::new(Deaf))),
        );
        KEPT.set(Some(OnDrop(Some(Box::new(move || {
            drop(values);
            use_everything();
            done.send(()).unwrap();
        })))));
    });
    run.result.unwrap();
    has_ended.recv().unwrap();
}
