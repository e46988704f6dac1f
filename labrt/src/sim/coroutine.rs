//! The stack of a task. This is the only file of the workspace with `unsafe` code.
//!
//! A [`Coroutine`] is a task's stack. The scheduler [`resume`](Coroutine::resume)s it, and the code
//! on it [`suspend`]s itself. In between, the thread-local [`RUNNING`] identifies the stack on
//! which this OS thread runs.
//!
//! ```text
//!            resume                     suspend
//!   scheduler ─────▶ task's own stack ─────────▶ scheduler
//!        ▲                                          │
//!        └────────────── Suspended | Finished ◀─────┘
//! ```
//!
//! A coroutine never changes its OS thread: it is created, resumed and dropped by one simulation,
//! which runs on one.
//!
//! Tasks are not killed here. A task that must die is resumed like any other and unwinds itself
//! (`executor.rs`). A stack that cannot be unwound is abandoned with [`Coroutine::leak`].
//!
//! The second half of the file reports stack overflows. The guard page below each stack turns an
//! overflow into SIGSEGV, which would otherwise end the process without a message.
#![allow(unsafe_code)]

use std::cell::Cell;
use std::mem::ManuallyDrop;
use std::ptr;
use std::sync::{Once, OnceLock};

use corosensei::stack::{DefaultStack, Stack};
use corosensei::{CoroutineResult, Yielder};
use parking_lot::Mutex;

/// The state of the coroutine that this OS thread is running.
#[derive(Clone, Copy)]
struct Running {
    /// How to get back to the scheduler; null while the scheduler itself runs.
    yielder: *const Yielder<(), ()>,
    /// Lowest address of the stack's mapping (its guard page).
    limit: usize,
    /// One past the highest address.
    base: usize,
}

const NO_TASK: Running = Running { yielder: ptr::null(), limit: 0, base: 0 };

thread_local! {
    static RUNNING: Cell<Running> = const { Cell::new(NO_TASK) };
}

/// The result of [`Coroutine::resume`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Outcome {
    /// The task called [`suspend`] and waits to be resumed.
    Suspended,
    /// The task's function returned; its stack can be used again.
    Finished,
}

/// A task's stack with the function that runs on it.
pub(super) struct Coroutine {
    inner: ManuallyDrop<corosensei::Coroutine<(), (), (), DefaultStack>>,
    /// Set by the first resume, valid until the function returns.
    yielder: *const Yielder<(), ()>,
    /// The bounds of the stack, as in [`Running`].
    limit: usize,
    base: usize,
    /// The size that was requested, under which the stack returns to the pool.
    size: usize,
}

impl Coroutine {
    /// A coroutine that will run `body` on a pooled stack of at least `stack_size` bytes. `body`
    /// must not unwind.
    pub(super) fn new(stack_size: usize, body: impl FnOnce() + 'static) -> Coroutine {
        let stack = take_stack(stack_size);
        let limit = stack.limit().get();
        let base = stack.base().get();

        let inner =
            corosensei::Coroutine::with_stack(stack, move |yielder: &Yielder<(), ()>, ()| {
                RUNNING.with(|running| running.set(Running { yielder, ..running.get() }));
                body();
            });
        Coroutine {
            inner: ManuallyDrop::new(inner),
            yielder: ptr::null(),
            limit,
            base,
            size: stack_size,
        }
    }

    /// Runs the task until it suspends itself or ends. Must not be called on a finished coroutine.
    #[inline]
    pub(super) fn resume(&mut self) -> Outcome {
        let this_task = Running { yielder: self.yielder, limit: self.limit, base: self.base };
        RUNNING.with(|running| running.set(this_task));
        let result = self.inner.resume(());
        self.yielder = RUNNING.with(|running| running.replace(NO_TASK)).yielder;
        match result {
            CoroutineResult::Yield(()) => Outcome::Suspended,
            CoroutineResult::Return(()) => Outcome::Finished,
        }
    }

    /// Returns the stack of a finished coroutine to the pool. An unfinished coroutine unwinds
    /// first.
    pub(super) fn recycle(self) {
        let size = self.size;
        let mut this = ManuallyDrop::new(self);
        // SAFETY: `this` is never used again and its own `Drop` does not run, so `inner` is taken
        // exactly once.
        let inner = unsafe { ManuallyDrop::take(&mut this.inner) };
        release_stack(size, inner.into_stack());
    }

    /// Abandons a suspended stack. Nothing on it is dropped, and its memory is never used again.
    pub(super) fn leak(self) {
        let mut this = ManuallyDrop::new(self);
        // SAFETY: the coroutine is suspended (the scheduler runs), and forgetting its stack below
        // keeps everything on it alive for ever, so no reference into the stack can dangle.
        unsafe { this.inner.force_reset() };
        // SAFETY: as in `recycle`: taken once, `this` is not used again.
        let inner = unsafe { ManuallyDrop::take(&mut this.inner) };
        std::mem::forget(inner.into_stack());
    }
}

impl Drop for Coroutine {
    fn drop(&mut self) {
        // SAFETY: `recycle` and `leak` forget `self`, so whoever gets here still owns `inner`.
        unsafe { ManuallyDrop::drop(&mut self.inner) }
    }
}

/// Switches from the running task's stack to the scheduler's. Returns when the task is resumed.
///
/// # Panics
/// If no coroutine runs on this OS thread.
#[inline]
pub(super) fn suspend() {
    let running = RUNNING.with(Cell::get);
    assert!(!running.yielder.is_null(), "suspend outside a task");
    // SAFETY: the yielder lies at the bottom of the stack we are running on, which lives until its
    // function returns; `resume` set it for this very coroutine and nobody else runs in between.
    unsafe { (*running.yielder).suspend(()) };
}

// ---- stacks ------------------------------------------------------------------------------------

/// A stack that no task uses, with the size that was requested for it.
struct IdleStack {
    size: usize,
    stack: DefaultStack,
}

/// The stacks of finished tasks of all simulations in the process. Allocating a stack takes three
/// system calls, whereas reusing one takes none.
static POOL: Mutex<Vec<IdleStack>> = Mutex::new(Vec::new());

/// The maximum number of idle stacks in a pool. Any others are unmapped.
const POOL_LIMIT: usize = 1024;

/// How many stacks a thread takes from [`POOL`] when it has none left.
const REFILL_BATCH: usize = 64;

thread_local! {
    /// This OS thread's part of the pool, so that most accesses take no lock.
    static IDLE: Cell<Vec<IdleStack>> = const { Cell::new(Vec::new()) };
}

/// Takes an idle stack of this size, or allocates a new one.
fn take_stack(size: usize) -> DefaultStack {
    let mut idle = IDLE.with(Cell::take);
    if idle.is_empty() {
        let mut pool = POOL.lock();
        let batch_start = pool.len().saturating_sub(REFILL_BATCH);
        idle.extend(pool.drain(batch_start..));
    }

    // Nearly all tasks use the same size, so the search usually ends at the last stack.
    let position = idle.iter().rposition(|candidate| candidate.size == size);
    let reused = position.map(|position| idle.swap_remove(position));
    IDLE.with(|cell| cell.set(idle));

    match reused {
        Some(IdleStack { stack, .. }) => stack,
        None => DefaultStack::new(size)
            .expect("no memory (or no mapping) left for another task's stack"),
    }
}

/// Keeps a stack for reuse by this OS thread, or unmaps it if there are enough.
fn release_stack(size: usize, stack: DefaultStack) {
    let mut idle = IDLE.with(Cell::take);
    if idle.len() < POOL_LIMIT {
        idle.push(IdleStack { size, stack });
    }
    IDLE.with(|cell| cell.set(idle));
}

/// Moves this OS thread's idle stacks to the pool of the process, when its simulation has ended.
pub(super) fn return_stacks() {
    let idle = IDLE.with(Cell::take);
    let mut pool = POOL.lock();
    let free_space = POOL_LIMIT.saturating_sub(pool.len());
    pool.extend(idle.into_iter().take(free_space));
}

// ---- stack overflow ----------------------------------------------------------------------------

static INSTALL: Once = Once::new();

/// The signals for an access to a guard page: Linux sends the first, macOS the second.
const FAULT_SIGNALS: [libc::c_int; 2] = [libc::SIGSEGV, libc::SIGBUS];

/// For each of [`FAULT_SIGNALS`], the handler that was there before ours.
static mut PREVIOUS: [Option<libc::sigaction>; 2] = [None; 2];

/// Describes the task whose stack overflowed; the number is the size of the stack in bytes. Called
/// in a signal handler, so it must not allocate.
type Describe = fn(&mut dyn std::fmt::Write, usize);

static DESCRIBE: OnceLock<Describe> = OnceLock::new();

/// Installs the handler that names the task whose stack overflowed. Only the first call in a
/// process has an effect.
pub(super) fn report_stack_overflows(describe: Describe) {
    DESCRIBE.get_or_init(|| describe);
    // SAFETY: `sigaction` is called with a zeroed, then fully filled structure, and PREVIOUS is
    // written here only, before the handler that reads it can run for a coroutine (none exists yet:
    // the first simulation calls this first).
    INSTALL.call_once(|| unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        action.sa_sigaction = on_fault as *const () as usize;
        // The alternate stack is the one that std gives to every thread it starts.
        action.sa_flags = libc::SA_SIGINFO | libc::SA_ONSTACK;
        libc::sigemptyset(&mut action.sa_mask);
        PREVIOUS = FAULT_SIGNALS.map(|signal| {
            let mut previous: libc::sigaction = std::mem::zeroed();
            (libc::sigaction(signal, &action, &mut previous) == 0).then_some(previous)
        });
    });
}

/// A fault within this many bytes of the running stack's guard page counts as a stack overflow.
const GUARD_BYTES: usize = 64 * 1024;

/// The signal handler. If a task has overflowed its stack, names the task and aborts the process.
extern "C" fn on_fault(
    signal: libc::c_int,
    info: *mut libc::siginfo_t,
    context: *mut libc::c_void,
) {
    let running = RUNNING.try_with(Cell::get).unwrap_or(NO_TASK);
    // SAFETY: the kernel passes a valid siginfo to an SA_SIGINFO handler.
    let address = unsafe { (*info).si_addr() } as usize;
    let is_overflow = !running.yielder.is_null()
        && address >= running.limit.saturating_sub(GUARD_BYTES)
        && address < running.limit + GUARD_BYTES.min(running.base - running.limit);
    if is_overflow {
        let mut text = FixedText { bytes: [0; 512], len: 0 };
        if let Some(describe) = DESCRIBE.get() {
            describe(&mut text, running.base - running.limit);
        }
        // SAFETY: write(2) and abort(3) may be called in a signal handler; the buffer is ours and
        // initialised.
        unsafe {
            libc::write(libc::STDERR_FILENO, text.bytes.as_ptr().cast(), text.len);
            libc::abort();
        }
    }

    // This is not a stack overflow, so pass it to the previous handler. If there was none, let the
    // fault happen again without a handler.
    // SAFETY: PREVIOUS was written before this handler was installed and never since, and the
    // previous handler's flags determine its type.
    unsafe {
        let previous = &raw const PREVIOUS;
        match (*previous)[usize::from(signal == FAULT_SIGNALS[1])] {
            Some(previous)
                if previous.sa_sigaction != libc::SIG_DFL
                    && previous.sa_sigaction != libc::SIG_IGN =>
            {
                if previous.sa_flags & libc::SA_SIGINFO != 0 {
                    type Handler =
                        extern "C" fn(libc::c_int, *mut libc::siginfo_t, *mut libc::c_void);
                    let handler: Handler = std::mem::transmute(previous.sa_sigaction);
                    handler(signal, info, context);
                } else {
                    let handler: extern "C" fn(libc::c_int) =
                        std::mem::transmute(previous.sa_sigaction);
                    handler(signal);
                }
            }
            _ => {
                libc::signal(signal, libc::SIG_DFL);
            }
        }
    }
}

/// A text buffer that does not allocate, for use in a signal handler. Excess text is cut off.
struct FixedText {
    bytes: [u8; 512],
    len: usize,
}

impl std::fmt::Write for FixedText {
    fn write_str(&mut self, text: &str) -> std::fmt::Result {
        let free_space = self.bytes.len() - self.len;
        let taken = text.len().min(free_space);
        self.bytes[self.len..self.len + taken].copy_from_slice(&text.as_bytes()[..taken]);
        self.len += taken;
        Ok(())
    }
}
