//! The event sink of the run to which an OS thread belongs. Tasks and timer callbacks inherit it.
//!
//! The sink is a thread-local, so that tests that run in parallel do not see each other's events.
//! A simulation has only one thread, and needs nothing more. On threads, whoever starts a task or
//! a timer passes the sink on as an [`InheritedSink`].

use std::cell::{Cell, RefCell};
use std::fmt;
use std::sync::Arc;

use events::{Parts, Sink};

thread_local! {
    /// The kinds of events that `SINK` wants to receive. They are checked before every event, so
    /// they are cached in a thread-local without a destructor, which is faster to read.
    pub(crate) static WANTED_PARTS: Cell<Parts> = const { Cell::new(Parts::NONE) };
    static SINK: RefCell<Option<Arc<dyn Sink>>> = const { RefCell::new(None) };
}

/// Keeps the sink registered until dropped. Then the previous sink is registered again.
#[must_use = "listening ends when this is dropped"]
pub struct Listening {
    previous: Option<Arc<dyn Sink>>,
}

impl Listening {
    /// Makes `sink` the sink of the calling thread. With `None`, the thread has no sink.
    pub(crate) fn start(sink: Option<Arc<dyn Sink>>) -> Listening {
        Listening { previous: replace_sink(sink) }
    }

    /// Keeps the sink registered until the calling OS thread exits.
    pub fn until_the_thread_ends(self) {
        std::mem::forget(self);
    }
}

impl Drop for Listening {
    fn drop(&mut self) {
        drop(replace_sink(self.previous.take()));
    }
}

impl fmt::Debug for Listening {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Listening").finish_non_exhaustive()
    }
}

/// Replaces the sink of the calling thread, and returns the previous one.
fn replace_sink(sink: Option<Arc<dyn Sink>>) -> Option<Arc<dyn Sink>> {
    let wanted = sink.as_ref().map_or(Parts::NONE, |sink| sink.parts());
    // This fails while the thread is exiting, when its sink has already been dropped.
    let previous = SINK.try_with(|cell| cell.replace(sink));
    WANTED_PARTS.set(if previous.is_ok() { wanted } else { Parts::NONE });
    previous.ok().flatten()
}

/// The sink of the calling thread's run.
pub(crate) fn current() -> Option<Arc<dyn Sink>> {
    SINK.try_with(|cell| cell.borrow().clone()).ok().flatten()
}

/// The sink of the calling thread's run, to be passed to another thread.
pub(crate) struct InheritedSink(Option<Arc<dyn Sink>>);

impl InheritedSink {
    #[inline]
    pub(crate) fn capture() -> InheritedSink {
        if WANTED_PARTS.get() == Parts::NONE {
            return InheritedSink(None);
        }
        InheritedSink(current())
    }

    /// Registers the sink on the calling thread. The thread is from a pool, so this also removes
    /// the sink of an earlier task. Returns `None` if there is nothing to register or remove.
    #[inline]
    pub(crate) fn enter(self) -> Option<Listening> {
        if self.0.is_none() && WANTED_PARTS.get() == Parts::NONE {
            return None;
        }
        Some(Listening::start(self.0))
    }
}
