//! The event sink of the run to which an OS thread belongs. Tasks and timer callbacks inherit it.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::sync::Arc;

use events::{Parts, Sink};

thread_local! {
    /// The kinds of events that `SINK` wants to receive. They are cached in a thread-local of their
    /// own because one without a destructor is faster to read, which keeps `listening` cheap.
    pub(crate) static WANTED: Cell<Parts> = const { Cell::new(Parts::NONE) };
    static SINK: RefCell<Option<Arc<dyn Sink>>> = const { RefCell::new(None) };
}

/// Keeps the sink registered until dropped. Then the previous sink is registered again.
#[must_use = "listening ends when this is dropped"]
pub struct Listening(pub(crate) Option<Arc<dyn Sink>>);

impl Listening {
    /// Keeps the sink registered until the calling OS thread exits.
    pub fn until_the_thread_ends(self) {
        std::mem::forget(self);
    }
}

impl Drop for Listening {
    fn drop(&mut self) {
        drop(install(self.0.take()));
    }
}

impl fmt::Debug for Listening {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Listening").finish_non_exhaustive()
    }
}

pub(crate) fn install(sink: Option<Arc<dyn Sink>>) -> Option<Arc<dyn Sink>> {
    let wanted = sink.as_ref().map_or(Parts::NONE, |sink| sink.parts());
    // This fails while the thread is exiting, when its sink has already been dropped.
    let before = SINK.try_with(|cell| cell.replace(sink));
    WANTED.set(if before.is_ok() { wanted } else { Parts::NONE });
    before.ok().flatten()
}

/// The sink of the calling thread's run.
pub(crate) fn current() -> Option<Arc<dyn Sink>> {
    SINK.try_with(|cell| cell.borrow().clone()).ok().flatten()
}

/// The sink of the calling thread's run, to be passed to another thread.
pub(crate) struct Inherited(Option<Arc<dyn Sink>>);

impl Inherited {
    #[inline]
    pub(crate) fn capture() -> Inherited {
        if WANTED.get() == Parts::NONE {
            return Inherited(None);
        }
        Inherited(current())
    }

    /// Registers the sink on the calling thread. The thread is from a pool, so this also removes
    /// the sink of an earlier task.
    #[inline]
    pub(crate) fn enter(self) -> Option<Listening> {
        if self.0.is_none() && WANTED.get() == Parts::NONE {
            return None;
        }
        Some(Listening(install(self.0)))
    }
}
