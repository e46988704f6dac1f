//! Records a history while clients call an object, from any number of threads.
//!
//! A [`Recorder`] hands out [`Client`]s, and a client hands out one [`Call`] at a time. The call is
//! stored as pending when it starts, and completed when its outcome is reported. So if a thread
//! panics or hangs, the history still shows an operation that may have taken effect.

use std::fmt;
use std::sync::{Arc, PoisonError};

use crate::history::{Event, EventKind, Operation, Returned};

#[expect(
    clippy::disallowed_types,
    reason = "held for a few instructions, never across a wait; simulated clients take turns"
)]
type Mutex<T> = std::sync::Mutex<T>;

/// Records the operations of many clients.
///
/// Clones are handles to the same recording. Each client has its own [`Client`], which makes one
/// call at a time.
///
/// ```
/// # extern crate porcupine_core as porcupine;
/// let recorder = porcupine::Recorder::new();
/// let mut client = recorder.client();
///
/// let call = client.call("read");
/// call.returned(5); // once the real object has answered
/// client.call("write 6").unknown(); // after a timeout
///
/// let history = recorder.history();
/// assert_eq!(history[0].output(), Some(&5));
/// assert_eq!(history[1].output(), None);
/// ```
pub struct Recorder<I, O> {
    shared: Arc<Shared<I, O>>,
}

/// What all handles of one recorder share.
struct Shared<I, O> {
    clock: Box<dyn Fn() -> u64 + Send + Sync>,
    recording: Mutex<Recording<I, O>>,
}

/// The part of a recorder that is under its lock.
struct Recording<I, O> {
    /// The operations in the order of their calls, with `None` for those that failed without
    /// effect. The id of a call is its position here.
    operations: Vec<Option<Operation<I, O>>>,
    next_client: i64,
    listener: Option<Listener<I, O>>,
}

type Listener<I, O> = Box<dyn FnMut(Heard<'_, I, O>) + Send>;

/// An event passed to a listener. The order of the events is consistent with real time.
#[derive(Debug)]
pub enum Heard<'a, I, O> {
    /// A call or a return.
    Event(Event<&'a I, &'a O>),
    /// The outcome of a call will never be known.
    Unknown { client: i64, id: u64 },
    /// A call did not happen.
    DidNotHappen { client: i64, id: u64 },
}

impl<I, O> Clone for Recorder<I, O> {
    fn clone(&self) -> Self {
        Recorder { shared: self.shared.clone() }
    }
}

impl<I, O> fmt::Debug for Recorder<I, O> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Recorder").field("operations", &self.len()).finish()
    }
}

impl<I, O> Default for Recorder<I, O> {
    fn default() -> Self {
        Recorder::new()
    }
}

impl<I, O> Recorder<I, O> {
    /// Creates a recorder that uses the system's monotonic clock, in nanoseconds from now.
    #[expect(
        clippy::disallowed_methods,
        reason = "a recorder of real clients reads the real clock"
    )]
    pub fn new() -> Self {
        let begin = std::time::Instant::now();
        Recorder::with_clock(move || u64::try_from(begin.elapsed().as_nanos()).unwrap_or(u64::MAX))
    }

    /// Creates a recorder that uses your clock, such as that of a simulation. The clock must be the
    /// same for all clients, and monotonic.
    pub fn with_clock(clock: impl Fn() -> u64 + Send + Sync + 'static) -> Self {
        let recording = Recording { operations: Vec::new(), next_client: 0, listener: None };
        let shared = Shared { clock: Box::new(clock), recording: Mutex::new(recording) };
        Recorder { shared: Arc::new(shared) }
    }

    /// Calls `listener` at each call and return, for an `Online` checker. A call is
    /// reported before it is made and a return after it arrives, so each operation lies within its
    /// events. The listener runs under the lock of the recorder: it should be fast and must not
    /// call the recorder.
    pub fn listen(&self, listener: impl FnMut(Heard<'_, I, O>) + Send + 'static) {
        self.lock().listener = Some(Box::new(listener));
    }

    /// Creates a client with a unique number.
    pub fn client(&self) -> Client<I, O> {
        let number = self.lock().new_client();
        Client { recorder: self.clone(), number }
    }

    /// The number of calls so far.
    pub fn len(&self) -> usize {
        self.lock().operations.len()
    }

    /// Whether no call was made so far.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The history so far, in the order of the calls. Calls in progress appear as pending.
    pub fn history(&self) -> Vec<Operation<I, O>>
    where
        I: Clone,
        O: Clone,
    {
        self.lock().operations.iter().flatten().cloned().collect()
    }

    fn now(&self) -> u64 {
        (self.shared.clock)()
    }

    fn lock(&self) -> impl std::ops::DerefMut<Target = Recording<I, O>> + '_ {
        // Poisoning can be ignored, because a panic in a listener leaves the recording consistent.
        self.shared.recording.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<I, O> Recording<I, O> {
    fn new_client(&mut self) -> i64 {
        let number = self.next_client;
        self.next_client += 1;
        number
    }

    fn notify(&mut self, heard: Heard<'_, I, O>) {
        if let Some(listener) = &mut self.listener {
            listener(heard);
        }
    }
}

/// One client of a [`Recorder`]. It makes one call at a time.
#[derive(Debug)]
pub struct Client<I, O> {
    recorder: Recorder<I, O>,
    /// The client's number in the history. It changes after a call with an unknown outcome, which
    /// may still take effect and so is concurrent with the client's later calls.
    number: i64,
}

impl<I, O> Client<I, O> {
    /// Records the start of a call. Do this just before you make it, and report the outcome through
    /// the returned [`Call`]. If you drop that instead, the outcome counts as unknown.
    pub fn call(&mut self, input: I) -> Call<'_, I, O> {
        let number = self.number;
        let mut recording = self.recorder.lock();
        let id = recording.operations.len() as u64;
        let kind = EventKind::Call(&input);
        recording.notify(Heard::Event(Event { client: number, id, kind }));

        // Read the clock last, so that the listener's time does not count towards the operation.
        let time = self.recorder.now();
        recording.operations.push(Some(Operation::pending(number, time, input)));
        drop(recording);
        Call { client: self, id, is_open: true }
    }
}

/// A call of a [`Client`] that is in progress.
#[derive(Debug)]
#[must_use = "a call that is dropped at once has an unknown outcome"]
pub struct Call<'c, I, O> {
    client: &'c mut Client<I, O>,
    id: u64,
    /// Whether no outcome has been recorded yet.
    is_open: bool,
}

impl<I, O> Call<'_, I, O> {
    /// Records the response. Call this as soon as the response arrives.
    pub fn returned(mut self, output: O) {
        let time = self.client.recorder.now();
        self.is_open = false;
        let mut recording = self.client.recorder.lock();
        let kind = EventKind::Return(&output);
        recording.notify(Heard::Event(Event { client: self.client.number, id: self.id, kind }));
        if let Some(operation) = &mut recording.operations[self.id as usize] {
            operation.returned = Some(Returned { time, output });
        }
    }

    /// Records that the call definitely had no effect, which removes it from the history.
    pub fn did_not_happen(mut self) {
        self.is_open = false;
        let mut recording = self.client.recorder.lock();
        recording.notify(Heard::DidNotHappen { client: self.client.number, id: self.id });
        recording.operations[self.id as usize] = None;
    }

    /// Records that the call may or may not take effect, for example after a lost
    /// connection or a timeout.
    pub fn unknown(self) {
        drop(self);
    }
}

impl<I, O> Drop for Call<'_, I, O> {
    /// Leaves a call without an outcome pending. The operations of one client must not overlap, so
    /// the client continues under a new number.
    fn drop(&mut self) {
        if self.is_open {
            let mut recording = self.client.recorder.lock();
            recording.notify(Heard::Unknown { client: self.client.number, id: self.id });
            let number = recording.new_client();
            drop(recording);
            self.client.number = number;
        }
    }
}
